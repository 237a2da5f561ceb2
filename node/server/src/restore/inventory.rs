//! Which databases a destination holds.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use seawall_destination::{Destination, DestinationError};
use seawall_host::time::UnixMillis;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::{Lineage, Txid};

use super::destination_source::DestinationSource;
use super::fork::{competing_lineages, last_object};
use super::options::When;
use super::source::{RestoreSource, SearchScope, SourceObject};
use super::times::{self, NoSummary};

/// How many objects to read at a time.
const READS_AT_ONCE: usize = 16;

/// What a destination holds of a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// An object that leads to the newest state. Among several lineages, that is the one that began last until
    /// [`order_lineages`] or [`newest_states`] has read which one continues the others.
    pub newest: ObjectName,
    /// Its length in bytes.
    newest_bytes: u64,
    /// The last transaction of each lineage.
    ends: BTreeMap<Lineage, Txid>,
    /// Describes the lineages that continued at the same time, once their origins have been read.
    competing: Vec<String>,
    /// Number of objects.
    pub objects: u64,
    /// Their total size in bytes.
    pub bytes: u64,
}

/// The newest state of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewestState {
    /// When it was committed.
    pub time: UnixMillis,
    /// The size of the database then, in bytes.
    pub size: u64,
}

impl Stored {
    /// What people have to know if several lineages continued at the same time, so that none is clearly the newest.
    pub fn fork(&self) -> Option<String> {
        (!self.competing.is_empty()).then(|| {
            let lineages = self.competing.join("; ");
            format!("none of its lineages is clearly the newest, and this shows the one that began last: {lineages}")
        })
    }

    /// The last transaction of `lineage`, if there is any.
    pub fn last_of(&self, lineage: Lineage) -> Option<Txid> {
        self.ends.get(&lineage).copied()
    }

    /// Whether this destination has a newer state of the database than `txid` of `lineage`.
    pub fn is_beyond(&self, lineage: Lineage, txid: Txid) -> bool {
        let is_continued = self.newest.lineage != lineage && self.ends.contains_key(&lineage);
        is_continued || (self.newest.lineage, self.newest.last) > (lineage, txid)
    }

    /// Whether this destination has a newer state of the database than an `other` one.
    pub fn is_ahead_of(&self, other: &Self) -> bool {
        let (own, theirs) = (self.newest, other.newest);
        // Whoever has both lineages knows their order. Ids only tell what clocks said.
        match (self.ends.contains_key(&theirs.lineage), other.ends.contains_key(&own.lineage)) {
            (true, false) => true,
            (false, true) => false,
            _ => (own.lineage, own.last) > (theirs.lineage, theirs.last),
        }
    }

    /// Among several lineages, finds the one that a restore chooses, and those that compete with it.
    async fn read_origins(&mut self, source: &DestinationSource) -> Result<(), String> {
        if self.ends.len() > 1 {
            let listing = source.list(SearchScope::Narrow).await.map_err(|error| error.to_string())?;
            self.competing = competing_lineages(source, &listing, When::Newest).await;
            if let Some(newest) = listing.newest(When::Newest).and_then(|lineage| last_object(&listing, lineage)) {
                (self.newest, self.newest_bytes) = (newest.name, newest.size);
            }
        }
        Ok(())
    }

    fn add(&mut self, name: ObjectName, bytes: u64) {
        let end = self.ends.entry(name.lineage).or_default();
        *end = name.last.max(*end);
        if (name.lineage, name.last) > (self.newest.lineage, self.newest.last) {
            (self.newest, self.newest_bytes) = (name, bytes);
        }
        self.objects += 1;
        self.bytes = self.bytes.saturating_add(bytes);
    }
}

/// Adds the databases at `destination` to `found`, whose size depends on the number of lineages, not of objects.
///
/// # Errors
/// The destination's.
pub async fn find_databases(
    destination: &dyn Destination,
    found: &mut BTreeMap<DatabaseName, Stored>,
) -> Result<(), DestinationError> {
    let mut see = |object: seawall_destination::ListedObject| {
        // No part of a database's name begins with an `@`, and every object's name does.
        let Some((database, name)) = object.name.split_once("/@") else { return };
        let (Ok(database), Ok(name)) = (database.parse::<DatabaseName>(), format!("@{name}").parse()) else { return };
        let nothing = Stored {
            newest: name,
            newest_bytes: object.size,
            ends: BTreeMap::new(),
            competing: Vec::new(),
            objects: 0,
            bytes: 0,
        };
        found.entry(database).or_insert(nothing).add(name, object.size);
    };
    destination.visit("", &mut see).await
}

/// Finds the newest lineage of each database that has several, without reading its state.
///
/// # Errors
/// Why a database could not be listed.
pub async fn order_lineages(
    destination: &Arc<dyn Destination>,
    databases: &mut BTreeMap<DatabaseName, Stored>,
) -> Result<(), String> {
    let reads = databases.iter_mut().map(async |(database, stored)| {
        stored.read_origins(&DestinationSource::new(Arc::clone(destination), database.clone())).await
    });
    stream::iter(reads).buffer_unordered(READS_AT_ONCE).try_collect().await
}

/// Reads the newest state of each database from the end of an object, several at a time. It is the state that a restore
/// chooses. The results are in the order of the names; an error says why a state could not be read.
pub async fn newest_states(
    destination: &Arc<dyn Destination>,
    databases: &mut BTreeMap<DatabaseName, Stored>,
) -> Vec<Result<NewestState, String>> {
    let reads = databases.iter_mut().map(|(database, stored)| async move {
        let source = DestinationSource::new(Arc::clone(destination), database.clone());
        stored.read_origins(&source).await?;
        let object = SourceObject::listed(&Arc::from(destination.url()), stored.newest, stored.newest_bytes);
        match times::summary(&source, &object).await {
            Ok(Some(summary)) => Ok(NewestState {
                time: UnixMillis(summary.last_commit_time_ms),
                size: u64::from(summary.page_count) * u64::from(summary.header.page_size.bytes()),
            }),
            Ok(None) => Err("it does not support reading parts of objects".to_owned()),
            Err(NoSummary::Source(error)) => Err(error.to_string()),
            Err(NoSummary::Damaged(cause)) => Err(format!("{database}/{}: {cause}", stored.newest)),
        }
    });
    stream::iter(reads).buffered(READS_AT_ONCE).collect().await
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use prost::Message;
    use seawall_destination::FileDestination;
    use seawall_proto::object_name::Level;
    use seawall_proto::v1;
    use testkit::history::History;

    use super::*;

    #[tokio::test]
    async fn names_the_databases_and_when_each_was_last_written() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let destination: Arc<dyn Destination> = Arc::new(FileDestination::new(directory.path()));
        let history = History::random(30, 1);
        let objects = [
            ("app", history.log(1, 20)),
            ("app", history.squashed(Level::One, 1, 10)),
            ("tenants/acme", history.snapshot(12)),
            ("tenants", history.log(1, 3)),
        ];
        for (database, (name, bytes)) in &objects {
            destination.create(&format!("{database}/{name}"), vec![bytes.clone()]).await.unwrap();
        }
        for odd in ["app/notes.txt", "@1/0/x.seg", "x y/@1/0/0000000000000001-0000000000000001-0000000000000000.seg"] {
            destination.create(odd, Vec::new()).await.unwrap();
        }
        let (damaged, _) = history.log(1, 5);
        destination.create(&format!("damaged/{damaged}"), vec![Bytes::from_static(b"x")]).await.unwrap();
        let mut found = BTreeMap::new();
        find_databases(&*destination, &mut found).await.unwrap();
        let names: Vec<&str> = found.keys().map(DatabaseName::as_str).collect();
        assert_eq!(names, ["app", "damaged", "tenants", "tenants/acme"]);
        let app = &found[&"app".parse().unwrap()];
        let bytes = (objects[0].1.1.len() + objects[1].1.1.len()) as u64;
        assert_eq!((app.newest, app.objects, app.bytes), (objects[0].1.0, 2, bytes));
        let states = newest_states(&destination, &mut found).await;
        let state = |txid: usize| {
            let time = UnixMillis(1_700_000_000_000 + txid as i64 * 1000);
            Ok(NewestState { time, size: history.states[txid].file().len() as u64 })
        };
        assert_eq!([&states[0], &states[2], &states[3]], [&state(20), &state(3), &state(12)]);
        assert!(states[1].as_ref().unwrap_err().contains("damaged/@1/0/"), "{:?}", states[1]);
    }

    #[tokio::test]
    async fn the_newest_lineage_is_the_one_that_continues_the_others() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let destination: Arc<dyn Destination> = Arc::new(FileDestination::new(directory.path()));
        // By a wrong clock, the first lineage began after the one that continues it.
        let (first, next) = (History { lineage: 9, ..History::random(5, 1) }, History::random(7, 2));
        for (name, bytes) in [first.log(1, 5), next.log(1, 7)] {
            destination.create(&format!("app/{name}"), vec![bytes]).await.unwrap();
        }
        let parent = Some(v1::State { lineage: 9, txid: 5, ..v1::State::default() });
        let origin = v1::Origin { parent, ..v1::Origin::default() };
        destination.create("app/@1/origin", vec![origin.encode_to_vec().into()]).await.unwrap();
        let mut found = BTreeMap::new();
        find_databases(&*destination, &mut found).await.unwrap();
        let states = newest_states(&destination, &mut found).await;
        assert_eq!(states[0].as_ref().unwrap().time, UnixMillis(next.states[7].time));
        let app = "app".parse().unwrap();
        assert_eq!((found[&app].newest, found[&app].fork()), (next.name(Level::Log, 1, 7), None));

        let (name, _) = first.log(1, 5);
        let behind = Stored { newest: name, ends: [(name.lineage, name.last)].into(), ..found[&app].clone() };
        assert!(found[&app].is_ahead_of(&behind) && !behind.is_ahead_of(&found[&app]) && !behind.is_ahead_of(&behind));
        assert!(found[&app].is_beyond(name.lineage, Txid(99)), "it has continued that lineage, whose id is higher");
        assert!(behind.is_beyond(name.lineage, Txid(4)) && !behind.is_beyond(name.lineage, Txid(5)));

        let (name, bytes) = History { lineage: 1 << 40, ..History::random(3, 3) }.log(1, 3);
        destination.create(&format!("app/{name}"), vec![bytes]).await.unwrap();
        newest_states(&destination, &mut found).await;
        assert!(found[&app].fork().is_some_and(|fork| fork.contains("10000000000: last commit")), "{found:?}");
    }
}
