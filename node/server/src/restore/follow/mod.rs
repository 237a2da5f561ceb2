//! Keeps a copy current: restores it once, and then applies new transactions while others read it.

mod copy;
mod copy_file;
mod first_page;
mod notes;
mod once_logger;

use std::io;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use futures::future::{BoxFuture, Either, select};
use seawall_history::Note;
use seawall_host::backoff::Backoff;
use seawall_host::time::{self, Instant};
use seawall_host::{disk, local, process, task};
use seawall_proto::position::{Position, Txid};

use self::copy::LiveCopy;
use self::notes::Noted;
pub(super) use self::notes::Notes;
use self::once_logger::OnceLogger;
use super::error::RestoreError;
use super::file_note::{read_note, write_note};
use super::options::RestoreOptions;
use super::outcome::{Outcome, Progress};
use super::run::restore_copy;
use super::search::Search;
use super::show_time;
use super::source::RestoreSource;
use super::target::TargetError;

/// How long to wait after a failure: at first, and at most.
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(30));
/// How often to log the copy's state, if it has changed.
const LOG_INTERVAL: Duration = Duration::from_secs(600);
/// How often the file's note is renewed, at most. Each time costs a sync.
const NOTE_INTERVAL: Duration = Duration::from_secs(1);

/// Restores a database and keeps the copy current until the program is told to stop. Others read it meanwhile.
///
/// `options` name the file, and the generation to stay in, if any. A source that does not report new transactions by
/// itself is listed every `interval`. `progress` reports on the first restore; everything later goes to the log.
///
/// # Errors
/// [`RestoreError`] if there is no copy yet and none can be restored, or if the file at its path is not a copy.
pub fn follow<'a>(
    source: &'a dyn RestoreSource,
    options: &'a RestoreOptions,
    interval: Duration,
    progress: &'a dyn Progress,
) -> BoxFuture<'a, Result<(), RestoreError>> {
    Box::pin(async move {
        let path = &options.output;
        let is_there = disk::exists(path).await.map_err(RestoreError::Disk)?;
        let notes = Notes::open(path).await?;
        let is_copy = is_there && !notes.read().await.map_err(RestoreError::Disk)?.is_empty();
        let (copy, once_logger) = (None, OnceLogger::default());
        let mut follower = Follower {
            source,
            options,
            interval,
            notes: &notes,
            copy,
            is_unfit: false,
            once_logger,
            logged: None,
            noted: None,
            note: read_note(path).await,
        };
        if !is_copy {
            let restored = if is_there && !options.force {
                Err(TargetError::NoCopy(path.display().to_string()).into())
            } else {
                follower.restore(options, Some(progress)).await
            };
            if let Err(error) = restored {
                notes.remove().await;
                return if matches!(error, RestoreError::Interrupted) { Ok(()) } else { Err(error) };
            }
        }
        let ended = {
            let work = pin!(follower.run());
            let termination = pin!(process::termination());
            match select(work, termination).await {
                Either::Left((error, _)) => Err(error),
                Either::Right(((), _)) => Ok(()),
            }
        };
        follower.end().await;
        ended
    })
}

struct Follower<'a> {
    source: &'a dyn RestoreSource,
    options: &'a RestoreOptions,
    interval: Duration,
    notes: &'a Notes,
    copy: Option<LiveCopy<'a>>,
    /// SQLite cannot bring this file to the source's state: a new file must replace it.
    is_unfit: bool,
    once_logger: OnceLogger,
    /// When the copy's state was last logged, and which one that was.
    logged: Option<(Instant, Position)>,
    /// The same for the file's note.
    noted: Option<(Instant, Position)>,
    /// What that should say.
    note: Note,
}

impl Follower<'_> {
    /// Restores the whole file, which nobody may have open. Without `progress`, that goes to the log.
    async fn restore(&mut self, options: &RestoreOptions, progress: Option<&dyn Progress>) -> Result<(), RestoreError> {
        match restore_copy(self.source, options, progress.unwrap_or(&self.once_logger), self.notes).await {
            Ok(Outcome::Restored(restored)) => {
                self.note = restored.note;
                Ok(())
            }
            Err(RestoreError::Kept { cause, .. }) if matches!(*cause, RestoreError::Interrupted) => Err(*cause),
            // Only a dry run or a condition leads here, and nobody requested either.
            Ok(_) => Err(RestoreError::Interrupted),
            Err(error) => Err(error),
        }
    }

    /// Keeps the copy current until that is impossible. Returns the reason.
    async fn run(&mut self) -> RestoreError {
        // From now on, reads are not for one transaction in particular.
        self.source.announce(Txid::NONE);
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        loop {
            let began = Instant::now();
            let caught_up = self.catch_up().await;
            if self.noted.is_none_or(|(at, _)| at.elapsed() >= NOTE_INTERVAL) {
                self.renew_note().await;
            }
            match caught_up {
                Ok(is_new) => {
                    backoff.reset();
                    self.tell();
                    if !is_new {
                        time::sleep_until(began + self.interval).await;
                    }
                }
                Err(error @ RestoreError::Target(TargetError::Shipped(_))) => return error,
                Err(error) => {
                    self.once_logger.failed(&error);
                    self.doubt(&error).await;
                    time::sleep(backoff.next_wait()).await;
                }
            }
        }
    }

    /// Brings the copy to the newest state. False if it had that already.
    async fn catch_up(&mut self) -> Result<bool, RestoreError> {
        let path = &self.options.output;
        if !disk::exists(path).await.map_err(RestoreError::Disk)? {
            // Somebody has deleted it.
            self.close().await;
            self.is_unfit = true;
        }
        if self.is_unfit {
            self.restore(&RestoreOptions { force: true, ..self.options.clone() }, None).await?;
            self.is_unfit = false;
        }
        let copy = match &mut self.copy {
            Some(copy) => copy,
            None => {
                if read_note(path).await.claimed_in.is_some() {
                    return Err(TargetError::Shipped(path.display().to_string()).into());
                }
                let opened = LiveCopy::open(path, self.notes).await;
                let opened = opened.inspect_err(|error| self.is_unfit = error.kind() == io::ErrorKind::InvalidData);
                let copy = self.copy.insert(opened.map_err(RestoreError::Disk)?);
                if copy.shown().is_none() {
                    let path = path.display();
                    self.once_logger.warn(&format!("{path} matches no state of the database; replacing what differs"));
                }
                copy
            }
        };
        copy.file().check().await.map_err(RestoreError::Disk)?;
        let mut search = Search::new(self.source, &self.once_logger, self.options);
        // The note may be older than the copy, if this process was killed.
        let shown = copy.shown().map(|shown| shown.position.txid);
        let ancestry =
            self.note.state.as_ref().filter(|noted| Some(noted.txid()) == shown).map(|noted| &noted.ancestry);
        let is_new = copy.catch_up(&mut search, ancestry).await?;
        if let Some(shown) = copy.shown().filter(|shown| shown.position.txid == search.listing.newest_txid()) {
            let note = search.note(shown.position);
            self.note = Note { key: note.key.or(self.note.key), ..note };
        }
        Ok(is_new)
    }

    /// Whether the copy is still good after `error`; if not, it is closed.
    async fn doubt(&mut self, error: &RestoreError) {
        let Some(copy) = &mut self.copy else { return };
        if let RestoreError::Disk(error) = error {
            self.is_unfit = error.kind() == io::ErrorKind::InvalidData;
        } else if !copy.is_between() {
            return;
        }
        self.close().await;
    }

    async fn close(&mut self) {
        if let Some(mut copy) = self.copy.take() {
            copy.close().await;
        }
    }

    /// Logs the copy's state: at first, after a failure, and now and then.
    fn tell(&mut self) {
        let Some(Noted { position, time, .. }) = self.copy.as_ref().and_then(LiveCopy::shown) else { return };
        let is_due = self.logged.is_none_or(|(at, logged)| at.elapsed() >= LOG_INTERVAL && logged != position);
        if self.once_logger.succeeded() || is_due {
            self.logged = Some((Instant::now(), position));
            let (path, time) = (self.options.output.display(), show_time(time));
            tracing::info!("{path} is current: txid {} of {time}", position.txid);
        }
    }

    /// Notes in the copy which state it has, so that a cluster can judge it even if this process is killed. A note never
    /// runs ahead of the disk.
    async fn renew_note(&mut self) {
        let Some(Noted { position, .. }) = self.copy.as_ref().and_then(LiveCopy::shown) else { return };
        let path = &self.options.output;
        if self.noted.is_none_or(|(_, noted)| noted != position) && sync_wal_of(path).await.is_ok() {
            self.noted = Some((Instant::now(), position));
            let is_current = self.note.state.as_ref().is_some_and(|noted| noted.txid() == position.txid);
            if is_current && read_note(path).await.claimed_in.is_none() {
                let _ = write_note(path, &self.note).await;
            }
        }
    }

    /// Closes the copy, which leaves a single file with its note.
    async fn end(&mut self) {
        self.renew_note().await;
        self.close().await;
    }
}

/// Puts the commits of the database at `path` on disk.
async fn sync_wal_of(path: &Path) -> io::Result<()> {
    let path = path.to_owned();
    let sync = move || {
        let mut wal = local::resolve(&path)?.into_os_string();
        wal.push("-wal");
        local::sync_wal(Path::new(&wal))
    };
    task::blocking(sync).await.map_err(io::Error::other)?
}
