use std::collections::BTreeMap;

use bytes::Bytes;
use rusqlite::Connection;
use seawall_history::GenerationId;
use seawall_proto::object_name::Level;
use testkit::history::History;

use super::super::super::memory_source::MemorySource;
use super::super::super::options::RestoreOptions;
use super::super::super::outcome::Silent;
use super::super::super::run::restore_copy;
use super::super::first_page::is_incremental;
use super::*;

fn pages(connection: &Connection) -> BTreeMap<u32, Vec<u8>> {
    let mut statement = connection.prepare("SELECT pgno, data FROM sqlite_dbpage").unwrap();
    statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?))).unwrap().collect::<rusqlite::Result<_>>().unwrap()
}

/// An application's database, and what was shipped of it.
struct Application {
    connection: Connection,
    history: History,
}

impl Application {
    fn new(path: &Path, sql: &str) -> Self {
        let connection = Connection::open(path).unwrap();
        connection.execute_batch("PRAGMA page_size = 512").unwrap();
        let mut application = Self { connection, history: History::new() };
        application.commit(&format!("{sql}; PRAGMA journal_mode = WAL"));
        application
    }

    fn commit(&mut self, sql: &str) {
        self.connection.execute_batch(sql).unwrap();
        let pages = pages(&self.connection);
        let mut state = self.history.states.last().unwrap().clone();
        state.written =
            pages.iter().filter(|(page, it)| state.pages.get(page) != Some(it)).map(|(page, _)| *page).collect();
        (state.page_count, state.pages, state.time) = (pages.len() as u32, pages, state.time + 1);
        self.history.states.push(state);
    }

    /// Ships the newest transaction.
    fn ship(&self, source: &mut MemorySource) {
        source.objects.push(self.history.log(self.history.head(), self.history.head()));
    }

    fn newest(&self) -> Position {
        self.history.position(self.history.head())
    }
}

struct Fixture {
    directory: tempfile::TempDir,
    source: MemorySource,
    options: RestoreOptions,
}

impl Fixture {
    fn new() -> Self {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let options = RestoreOptions::new(directory.path().join("copy.db"));
        Self { directory, source: MemorySource::default(), options }
    }

    fn application(&self, name: &str, sql: &str) -> Application {
        Application::new(&self.directory.path().join(name), sql)
    }

    async fn restore(&self) -> Notes {
        let notes = Notes::open(&self.options.output).await.unwrap();
        restore_copy(&self.source, &self.options, &Silent, &notes).await.unwrap();
        notes
    }

    async fn open<'a>(&self, notes: &'a Notes) -> LiveCopy<'a> {
        LiveCopy::open(&self.options.output, notes).await.unwrap()
    }

    async fn catch_up(&self, copy: &mut LiveCopy<'_>) -> Result<bool, RestoreError> {
        copy.catch_up(&mut Search::new(&self.source, &Silent, &self.options), None).await
    }

    fn reader(&self) -> Connection {
        Connection::open(&self.options.output).unwrap()
    }
}

/// What a reader sees is the application's newest state.
fn compare(reader: &Connection, copy: &LiveCopy<'_>, application: &Application) {
    let (mut found, newest) = (pages(reader), application.newest());
    let shown = copy.shown().unwrap();
    assert_eq!(shown.position, newest);
    let first = shown.first_page.to_source(&found[&1]).unwrap();
    assert_eq!(is_incremental(&found[&1]), is_incremental(&first), "`auto_vacuum` at txid {}", newest.txid);
    found.insert(1, first);
    assert!(found == application.history.states.last().unwrap().pages, "txid {}", newest.txid);
    let check: String = reader.query_row("PRAGMA integrity_check", [], |row| row.get(0)).unwrap();
    assert_eq!(check, "ok");
}

const FILL: &str = "INSERT INTO t SELECT value, randomblob(300) FROM (WITH RECURSIVE c(value) AS \
                    (SELECT 1 UNION ALL SELECT value + 1 FROM c LIMIT 60) SELECT value FROM c)";

/// The copy gets the third and the fourth at once: free pages, while it is still set to vacuum with each commit.
const SWITCHES: [&str; 5] = [
    "PRAGMA auto_vacuum = FULL",
    FILL,
    "PRAGMA auto_vacuum = INCREMENTAL",
    "DELETE FROM t",
    "PRAGMA auto_vacuum = FULL",
];

#[tokio::test]
async fn readers_see_each_state_page_by_page_whatever_the_application_does() {
    for vacuum in ["NONE", "FULL", "INCREMENTAL"] {
        let mut fixture = Fixture::new();
        let mut application =
            fixture.application("app.db", &format!("PRAGMA auto_vacuum = {vacuum}; CREATE TABLE t (a, b)"));
        application.ship(&mut fixture.source);
        let notes = fixture.restore().await;
        let mut copy = fixture.open(&notes).await;
        let reader = fixture.reader();
        compare(&reader, &copy, &application);
        for (number, sql) in [
            FILL,
            "CREATE INDEX i ON t (a)",
            "DELETE FROM t WHERE a > 10",
            FILL,
            "VACUUM",
            "DROP INDEX i",
            "DELETE FROM t",
            "PRAGMA incremental_vacuum",
            "VACUUM",
            FILL,
            "CREATE TABLE u AS SELECT * FROM t",
            "DROP TABLE t",
            "ALTER TABLE u RENAME TO t",
        ]
        .into_iter()
        .chain(SWITCHES.into_iter().filter(|_| vacuum != "NONE"))
        .enumerate()
        {
            application.commit(sql);
            application.ship(&mut fixture.source);
            // Two at once, now and then.
            if number % 4 == 3 {
                continue;
            }
            assert!(fixture.catch_up(&mut copy).await.unwrap(), "{vacuum} {sql}");
            compare(&reader, &copy, &application);
            assert!(!fixture.catch_up(&mut copy).await.unwrap());
            if number % 3 == 2 {
                copy.close().await;
                copy = fixture.open(&notes).await;
                compare(&reader, &copy, &application);
            }
        }
    }
}

#[tokio::test]
async fn a_follower_that_was_killed_while_it_wrote_knows_which_state_it_left() {
    let mut fixture = Fixture::new();
    let mut application = fixture.application("app.db", "CREATE TABLE t (a, b)");
    application.ship(&mut fixture.source);
    let notes = fixture.restore().await;
    let before = fixture.open(&notes).await.shown().unwrap();
    application.commit(FILL);
    let newest = application.newest();
    // The note was written, the transaction was not.
    notes.write(Some(before), Noted { position: newest, ..before }).await.unwrap();
    let mut copy = fixture.open(&notes).await;
    assert_eq!(copy.shown(), Some(before));
    application.ship(&mut fixture.source);
    assert!(fixture.catch_up(&mut copy).await.unwrap());
    copy.close().await;
    assert_eq!(fixture.open(&notes).await.shown().unwrap().position, newest);
}

#[tokio::test]
async fn what_another_program_wrote_is_noticed_and_undone() {
    let mut fixture = Fixture::new();
    let mut application = fixture.application("app.db", "CREATE TABLE t (a, b)");
    application.commit(FILL);
    fixture.source.objects.push(application.history.snapshot(2));
    let notes = fixture.restore().await;
    let mut copy = fixture.open(&notes).await;
    copy.file().check().await.unwrap();
    let reader = fixture.reader();
    fixture.reader().execute_batch("CREATE TABLE mistake (a); DELETE FROM t").unwrap();
    let error = copy.file().check().await.unwrap_err();
    assert!(error.to_string().contains("another program has written to it"), "{error}");
    application.commit("INSERT INTO t VALUES (1, 2)");
    application.ship(&mut fixture.source);
    assert!(
        matches!(fixture.catch_up(&mut copy).await, Err(RestoreError::Disk(_))),
        "nothing is written over it unseen"
    );

    let count = "SELECT count(*) FROM sqlite_schema";
    assert_eq!(reader.query_row(count, [], |row| row.get::<_, i64>(0)).unwrap(), 2);
    copy.close().await;
    let mut copy = fixture.open(&notes).await;
    assert_eq!(copy.shown(), None);
    assert!(fixture.catch_up(&mut copy).await.unwrap());
    compare(&reader, &copy, &application);
}

#[tokio::test]
async fn another_history_takes_the_place_of_the_first_for_connections_that_are_open() {
    let mut fixture = Fixture::new();
    let mut first = fixture.application("one.db", "CREATE TABLE t (a, b); CREATE TABLE x (a)");
    first.commit(FILL);
    fixture.source.objects.push(first.history.log(1, 2));
    let notes = fixture.restore().await;
    let mut copy = fixture.open(&notes).await;
    let reader = fixture.reader();
    let sum = |reader: &Connection| {
        let mut sum = reader.prepare_cached("SELECT sum(a) FROM t").unwrap();
        sum.query_row([], |row| row.get::<_, i64>(0)).unwrap()
    };
    assert_eq!(sum(&reader), 1830);

    // As many changes of the schema, with the table at another place.
    let mut second = fixture.application("two.db", "CREATE TABLE x (a); CREATE TABLE t (b, a)");
    second.commit("INSERT INTO t VALUES (5, 7)");
    second.history.start = 5;
    fixture.source.objects = vec![second.history.log(1, 2)];
    let known = Ancestry::new([(GenerationId(first.history.start), Txid(2))]);
    assert!(copy.catch_up(&mut Search::new(&fixture.source, &Silent, &fixture.options), Some(&known)).await.unwrap());
    assert_eq!(sum(&reader), 7);
    compare(&reader, &copy, &second);
    second.commit("CREATE INDEX i ON t (a); INSERT INTO t VALUES (5, 8)");
    second.ship(&mut fixture.source);
    assert!(fixture.catch_up(&mut copy).await.unwrap());
    assert_eq!(sum(&reader), 15);
    compare(&reader, &copy, &second);
}

#[tokio::test]
async fn a_source_that_lags_behind_never_takes_a_copy_back() {
    let mut fixture = Fixture::new();
    let mut application = fixture.application("app.db", "CREATE TABLE t (a, b)");
    application.ship(&mut fixture.source);
    application.commit(FILL);
    application.ship(&mut fixture.source);
    let notes = fixture.restore().await;
    let mut copy = fixture.open(&notes).await;
    let known = Ancestry::new([(GenerationId(application.history.start), Txid(2))]);
    while fixture.source.objects.pop().is_some() {
        for known in [None, Some(&known)] {
            assert!(!copy.catch_up(&mut Search::new(&fixture.source, &Silent, &fixture.options), known).await.unwrap());
        }
    }
    compare(&fixture.reader(), &copy, &application);
}

#[tokio::test]
async fn pages_of_another_size_need_another_file() {
    let mut fixture = Fixture::new();
    let mut application = fixture.application("app.db", "CREATE TABLE t (a, b)");
    application.ship(&mut fixture.source);
    let notes = fixture.restore().await;
    let mut copy = fixture.open(&notes).await;
    application.history.change_page_size(1024, 3);
    fixture.source.objects.push(application.history.log(2, 2));
    let RestoreError::Disk(error) = fixture.catch_up(&mut copy).await.unwrap_err() else { panic!("not the copy's") };
    assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
}

#[tokio::test]
async fn a_damaged_object_is_replaced_by_another_that_leads_there() {
    let mut fixture = Fixture::new();
    let mut application = fixture.application("app.db", "CREATE TABLE t (a, b)");
    application.ship(&mut fixture.source);
    let notes = fixture.restore().await;
    let mut copy = fixture.open(&notes).await;
    application.commit(FILL);
    application.commit("DELETE FROM t WHERE a > 30");
    let (name, bytes) = application.history.log(2, 3);
    let mut damaged = bytes.to_vec();
    damaged[bytes.len() / 3] ^= 1;
    fixture.source.objects.push((name, damaged.into()));
    assert!(fixture.catch_up(&mut copy).await.is_err());
    compare_first(&fixture, &application);
    fixture.source.objects.push(application.history.squashed(Level::One, 2, 3));
    assert!(fixture.catch_up(&mut copy).await.unwrap());
    compare(&fixture.reader(), &copy, &application);
}

/// Readers still see the first state.
fn compare_first(fixture: &Fixture, application: &Application) {
    assert!(pages(&fixture.reader()) == application.history.states[1].pages);
}

#[tokio::test]
async fn a_merged_object_is_enough_while_single_transactions_have_not_got_that_far() {
    let mut fixture = Fixture::new();
    let mut application = fixture.application("app.db", "CREATE TABLE t (a, b)");
    application.ship(&mut fixture.source);
    application.commit(FILL);
    application.ship(&mut fixture.source);
    let notes = fixture.restore().await;
    let mut copy = fixture.open(&notes).await;
    application.commit("DELETE FROM t WHERE a > 30");
    application.commit("INSERT INTO t VALUES (1, 2)");
    fixture.source.objects.push(application.history.squashed(Level::One, 2, 4));
    // The copy does not begin again from here.
    fixture.source.objects[0].1 = Bytes::from_static(b"unreadable");
    assert!(fixture.catch_up(&mut copy).await.unwrap());
    compare(&fixture.reader(), &copy, &application);
}

#[tokio::test]
async fn a_copy_with_a_history_that_the_cluster_has_lost_is_replaced() {
    let mut fixture = Fixture::new();
    let mut lost = fixture.application("lost.db", &format!("CREATE TABLE t (a, b); {FILL}"));
    lost.ship(&mut fixture.source);
    lost.connection.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)").unwrap();
    let path = fixture.directory.path().join("kept.db");
    std::fs::copy(fixture.directory.path().join("lost.db"), &path).unwrap();
    let history = lost.history.continued(lost.history.start, 1);
    let mut kept = Application { connection: Connection::open(path).unwrap(), history };

    lost.commit("UPDATE t SET b = 0 WHERE a = 50");
    lost.ship(&mut fixture.source);
    let notes = fixture.restore().await;
    let mut copy = fixture.open(&notes).await;
    kept.commit("INSERT INTO t VALUES (61, 1)");
    kept.commit("INSERT INTO t VALUES (62, 2)");
    fixture.source.objects[1] = kept.history.squashed(Level::One, 2, 3);
    assert!(fixture.catch_up(&mut copy).await.unwrap());
    compare(&fixture.reader(), &copy, &kept);
}
