//! Imports a replica of Litestream, as a generation like any other.

mod content;
mod state;
mod target;
mod writer;

use std::fmt;
use std::io;
use std::sync::Arc;

use futures::{StreamExt, stream};
use seawall_destination::{Destination, DestinationError};
use seawall_history::GenerationId;
use seawall_host::task;
use seawall_host::time::UnixMillis;
use seawall_litestream::{LtxFile, NoReplica, Replica};
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Position, Txid};
use seawall_proto::segment::MergeError;
use seawall_proto::state::PageVector;
use seawall_server::backup::Backup;
use seawall_server::restore::Progress;

use self::content::{Content, ReadError, SegmentEnd};
use self::state::{Changes, State};
use self::target::Target;
use self::writer::{Object, Writer};

/// How many files are fetched ahead.
const FILES_AHEAD: usize = 8;
/// How often a replica is listed again if its files are merged meanwhile.
const MAX_LISTINGS: usize = 100;

/// What was imported.
#[derive(Clone, Debug)]
pub struct Imported {
    /// The generation that the replica is in the history.
    pub generation: GenerationId,
    /// The newest state.
    pub newest: Position,
    /// When it was captured.
    pub time: UnixMillis,
    /// The oldest state.
    pub oldest: Txid,
    /// When that was captured.
    pub since: UnixMillis,
    /// How many states were found.
    pub states: u64,
    /// How many objects were created; those that were there already are not counted.
    pub created: u64,
    /// The last transaction of the replica, if it cannot be restored.
    pub lost: Option<Txid>,
}

/// Why a replica was not imported. What is at the destination by then does no harm: the next attempt continues with it.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// There is none.
    #[error("{0}: {1}")]
    NoReplica(String, NoReplica),
    /// There is one, but nothing of it can be used.
    #[error("{0}: no state can be restored: there is no intact snapshot")]
    NoStart(String),
    /// A cluster has its own history there.
    #[error(
        "a cluster already ships {database} to {destination}, and the import would be a second history of it: \
         import to another name, such as {database}-litestream"
    )]
    Occupied {
        /// The database.
        database: DatabaseName,
        /// Where.
        destination: String,
    },
    /// The replica does not go on from an earlier import.
    #[error(
        "an earlier import to {destination} has come to txid {imported}, and this replica, which begins at txid {first}, \
         does not continue that. It is of another database, or Litestream has begun counting again. A database has only \
         one history: import to another name, such as {database}-2"
    )]
    Unrelated {
        /// The database.
        database: DatabaseName,
        /// Where.
        destination: String,
        /// The last transaction of the earlier import.
        imported: Txid,
        /// The oldest state of the replica.
        first: Txid,
    },
    /// An earlier import has another state with the same txid.
    #[error(
        "an earlier import to {destination} has another state at txid {txid}: import to another name than {database}"
    )]
    Contradiction {
        /// The database.
        database: DatabaseName,
        /// Where.
        destination: String,
        /// The transaction.
        txid: Txid,
    },
    /// A place could not be read or written.
    #[error(transparent)]
    Place(#[from] DestinationError),
    /// A segment could not be made.
    #[error("cannot write a file as a segment: {0}")]
    Segment(#[from] io::Error),
    /// Segments could not be joined.
    #[error("cannot merge transactions: {0}")]
    Join(#[from] MergeError),
    /// The machine is stopping.
    #[error(transparent)]
    Stopped(#[from] task::JoinError),
}

/// Imports the replica at `source` as `database` at `destination`: every state that can be restored from it, with its
/// txid and its time. Warns about what is damaged or missing.
///
/// Snapshots are created last. Until then nothing can be restored, so that nobody takes a part for the whole. Needs 8
/// bytes of memory per page, twice that while a snapshot is compared, and some for the changes of a file.
///
/// # Errors
/// [`ImportError`].
pub async fn import(
    source: Arc<dyn Destination>,
    destination: Arc<dyn Destination>,
    database: DatabaseName,
    progress: &dyn Progress,
) -> Result<Imported, ImportError> {
    let replica = Replica::default();
    let backup = Backup::read(&*destination, &database).await?;
    let mut import = Import { source, destination, database, progress, replica, listings: 0, backup, course: None };
    import.list().await?;
    import.run().await
}

struct Import<'a> {
    source: Arc<dyn Destination>,
    destination: Arc<dyn Destination>,
    database: DatabaseName,
    progress: &'a dyn Progress,
    replica: Replica,
    /// How often it was listed.
    listings: usize,
    /// What the destination had before.
    backup: Backup,
    course: Option<Course>,
}

/// How far the import has come.
struct Course {
    state: State,
    writer: Writer,
    oldest: Txid,
    since: UnixMillis,
    states: u64,
}

/// What a file gives.
enum Step {
    /// A state that rests on nothing.
    Snapshot(Changes, PageVector),
    /// Changes of the state that was reached, and the checksum to which they lead.
    Changes(Changes, Checksum),
}

impl Import<'_> {
    /// Lists the current files.
    async fn list(&mut self) -> Result<(), ImportError> {
        let listed = self.source.list("").await?.into_iter().map(|object| (object.name, object.size));
        let replica = std::mem::take(&mut self.replica).again(listed);
        self.replica = replica.map_err(|error| ImportError::NoReplica(self.source.url().to_owned(), error))?;
        self.listings += 1;
        Ok(())
    }

    async fn run(mut self) -> Result<Imported, ImportError> {
        loop {
            let at = self.course.as_ref().map_or(Txid::NONE, |course| course.state.txid);
            let path: Vec<_> =
                self.replica.path(at).into_iter().map(|index| (index, self.replica.file(index).clone())).collect();
            if path.is_empty() {
                break;
            }
            self.progress.planned(path.iter().map(|(_, file)| file.size).sum());
            let source = Arc::clone(&self.source);
            let fetch = |(index, file): (usize, LtxFile)| {
                let content = Content::fetch(Arc::clone(&source), file.clone());
                async move { (index, file, content.await) }
            };
            let mut ahead = stream::iter(path).map(fetch).buffered(FILES_AHEAD);
            while let Some((index, file, content)) = ahead.next().await {
                let step = match content {
                    Ok(content) => self.read(&file, &content).await.map(|step| (step, content)),
                    Err(error) => Err(error.into()),
                };
                match step {
                    Ok((step, content)) => self.take(step, content).await?,
                    Err(ReadError::Source(error)) => return Err(error.into()),
                    Err(ReadError::Gone) if self.listings < MAX_LISTINGS => {
                        self.list().await?;
                        break;
                    }
                    Err(cause) => {
                        self.give_up(index, &cause);
                        break;
                    }
                }
            }
        }
        let Some(last) = self.course.as_ref().map(|course| course.state.txid) else {
            return Err(ImportError::NoStart(self.source.url().to_owned()));
        };
        self.take_snapshots(last.next(), None).await?;
        let lost = Some(self.replica.newest()).filter(|newest| *newest > last);
        let Some(Course { state, writer, oldest, since, states }) = self.course else {
            return Err(ImportError::NoStart(self.source.url().to_owned()));
        };
        let (generation, newest) = (writer.generation(), state.position());
        let created = writer.finish(self.progress).await?;
        Ok(Imported { generation, newest, time: UnixMillis(state.time_ms), oldest, since, states, created, lost })
    }

    /// Skips a file; others may replace it.
    fn give_up(&mut self, index: usize, cause: &dyn fmt::Display) {
        let url = self.source.url().trim_end_matches('/');
        self.progress.warn(&format!("{url}/{}: {cause}", self.replica.file(index).name));
        self.replica.give_up(index);
    }

    /// Reads a file, and finds out which state it leads to.
    async fn read(&self, file: &LtxFile, content: &Content) -> Result<Step, ReadError> {
        let Some(course) = self.course.as_ref().filter(|_| !file.is_snapshot()) else {
            let (changes, pages) = content.snapshot(file, self.progress).await?;
            return Ok(Step::Snapshot(changes, pages));
        };
        let changes = content.changes(file, self.progress).await?;
        let checksum = course.state.checksum_with(&changes);
        let checksum = checksum.map_err(|misfit| ReadError::Unusable(misfit.to_string()))?;
        Ok(Step::Changes(changes, checksum))
    }

    async fn take(&mut self, step: Step, content: Content) -> Result<(), ImportError> {
        match step {
            Step::Snapshot(changes, pages) => self.begin(changes, pages, content).await,
            Step::Changes(changes, checksum) => {
                self.take_snapshots(changes.header.last, Some((&changes, checksum, &content))).await?;
                let Some(course) = &mut self.course else { return Ok(()) };
                course.write(None, &changes, checksum, content).await?;
                course.state.apply(&changes).map_err(io::Error::other)?;
                course.states += 1;
                Ok(())
            }
        }
    }

    /// Starts at a snapshot, or starts again after what is missing.
    async fn begin(&mut self, changes: Changes, pages: PageVector, content: Content) -> Result<(), ImportError> {
        let state = State { txid: changes.header.last, time_ms: changes.header.time_ms, pages };
        let course = match self.course.take() {
            Some(course) => {
                let (first, last) = (course.state.txid.next(), Txid(state.txid.0 - 1));
                if first <= last {
                    self.progress.warn(&format!("transactions {first} to {last} are lost: no intact file has them"));
                }
                let time_ms = state.time_ms.max(course.state.time_ms);
                Course { state: State { time_ms, ..state }, states: course.states + 1, ..course }
            }
            None => {
                let target = Target::choose(&self.backup, self.source.url(), &state).map_err(|imported| {
                    let (database, destination) = (self.database.clone(), self.destination.url().to_owned());
                    ImportError::Unrelated { database, destination, imported, first: state.txid }
                })?;
                let writer = Writer::new(Arc::clone(&self.destination), self.database.clone(), target);
                let (oldest, since) = (state.txid, UnixMillis(state.time_ms));
                Course { state, writer, oldest, since, states: 1 }
            }
        };
        let course = self.course.insert(course);
        course.writer.write(snapshot(&course.state, &changes, content)).await
    }

    /// Imports the snapshots of the states from the one that was reached to the one before `until`, to which `next`
    /// leads. With them, restores of later states need not start at the oldest one.
    ///
    /// A snapshot within a merged file is a state of its own: the file also leads on from there.
    async fn take_snapshots(
        &mut self,
        until: Txid,
        next: Option<(&Changes, Checksum, &Content)>,
    ) -> Result<(), ImportError> {
        let Some(at) = self.course.as_ref().map(|course| course.state.txid) else { return Ok(()) };
        for index in self.replica.snapshots(at..until) {
            let file = self.replica.file(index).clone();
            let Some(course) = self.course.as_mut().filter(|course| !course.writer.has_snapshot(file.last)) else {
                continue;
            };
            let read = match Content::fetch(Arc::clone(&self.source), file.clone()).await {
                Ok(content) => content.snapshot(&file, self.progress).await.map(|read| (read, content)),
                Err(error) => Err(error.into()),
            };
            let ((changes, pages), content) = match read {
                Ok(read) => read,
                Err(ReadError::Source(error)) => return Err(error.into()),
                // It has expired, and other files lead to the same state.
                Err(ReadError::Gone) => continue,
                Err(cause) => {
                    self.give_up(index, &cause);
                    continue;
                }
            };
            let (earliest, within) = (course.state.time_ms, next.filter(|_| file.last > at));
            let latest = within.map_or(earliest, |(next, ..)| next.header.time_ms.max(earliest));
            let time_ms = changes.header.time_ms.clamp(earliest, latest);
            let state = State { txid: file.last, time_ms, pages };
            let is_same = state.txid > at || state.checksum() == course.state.checksum();
            let leads_on = next.is_none_or(|(changes, checksum, _)| state.checksum_with(changes) == Ok(checksum));
            if !is_same || !leads_on {
                self.give_up(index, &"it contradicts the files around it");
                continue;
            }
            course.writer.write(snapshot(&state, &changes, content)).await?;
            if let Some((changes, checksum, content)) = within {
                course.write(Some(&state), changes, checksum, content.clone()).await?;
                course.states += 1;
            }
        }
        Ok(())
    }
}

/// The object of a snapshot that has this state.
fn snapshot(state: &State, changes: &Changes, content: Content) -> Object {
    let (last, page_count) = (state.txid, changes.header.page_count);
    let end = SegmentEnd { page_count, time_ms: state.time_ms, checksum: state.checksum(), digest: changes.digest };
    Object::new(Position::default(), last, changes.header.page_size, end, content)
}

impl Course {
    /// Writes the changes behind the state `from`, or the one that was reached.
    async fn write(
        &mut self,
        from: Option<&State>,
        changes: &Changes,
        checksum: Checksum,
        content: Content,
    ) -> Result<(), ImportError> {
        let before = from.unwrap_or(&self.state).position();
        let Changes { header, digest, .. } = *changes;
        let time_ms = header.time_ms.max(self.state.time_ms);
        let end = SegmentEnd { page_count: header.page_count, time_ms, checksum, digest };
        self.writer.write(Object::new(before, header.last, header.page_size, end, content)).await
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use parking_lot::Mutex;
    use seawall_destination::FileDestination;

    use super::*;

    /// Runs a hook once the replica is listed, and records the warnings.
    struct Meanwhile<'a> {
        happens: Mutex<Option<Box<dyn FnOnce() + Send + 'a>>>,
        warnings: Mutex<Vec<String>>,
    }

    impl Progress for Meanwhile<'_> {
        fn planned(&self, _bytes: u64) {
            if let Some(happens) = self.happens.lock().take() {
                happens();
            }
        }

        fn read(&self, _bytes: u64) {}

        fn warn(&self, message: &str) {
            self.warnings.lock().push(message.to_owned());
        }
    }

    #[tokio::test]
    #[allow(clippy::disallowed_methods)]
    async fn files_that_are_merged_meanwhile_are_looked_for_again() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("litestream/tests/replica/ltx");
        let copy = |name: &str| {
            let target = directory.path().join("replica/ltx").join(name);
            std::fs::create_dir_all(target.parent().unwrap()).unwrap();
            std::fs::copy(kept.join(name), &target).unwrap();
            target
        };
        copy("9/0000000000000001-0000000000000002.ltx");
        let single =
            ["3-0000000000000004", "5-0000000000000006"].map(|txids| copy(&format!("1/000000000000000{txids}.ltx")));
        let merge = || {
            copy("2/0000000000000003-0000000000000006.ltx");
            single.iter().for_each(|file| std::fs::remove_file(file).unwrap());
        };
        let progress = Meanwhile { happens: Mutex::new(Some(Box::new(merge))), warnings: Mutex::default() };
        let destination_at = |name: &str| Arc::new(FileDestination::new(&directory.path().join(name)));
        let imported = import(destination_at("replica"), destination_at("there"), "app".parse().unwrap(), &progress)
            .await
            .unwrap();
        assert_eq!((imported.newest.txid, imported.states, imported.lost), (Txid(6), 2, None));
        assert_eq!(*progress.warnings.lock(), Vec::<String>::new());
    }
}
