//! A copy that `restore --follow` keeps current while other programs read it. With real processes: nodes, an agent, and
//! a follower that is killed.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rusqlite::{Connection, OpenFlags};

use crate::support::{Cluster, Process, seawall, wait_for};

const TIMEOUT: Duration = Duration::from_secs(60);
const ACCOUNTS: i64 = 200;
const EACH: i64 = 100;

fn open(path: &Path) -> rusqlite::Result<Connection> {
    let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    connection.busy_timeout(Duration::from_secs(10))?;
    Ok(connection)
}

/// A bank that moves money between accounts, and counts the moves in `moves`.
struct Bank(Connection);

impl Bank {
    fn new(cluster: &Cluster) -> Self {
        let connection = open(&cluster.path("app.db")).unwrap();
        let schema = format!(
            "BEGIN; CREATE TABLE accounts (id INTEGER PRIMARY KEY, money INTEGER, remark BLOB); CREATE TABLE moves (count INTEGER);
             INSERT INTO moves VALUES (0);
             WITH RECURSIVE c(i) AS (VALUES(0) UNION ALL SELECT i + 1 FROM c LIMIT {ACCOUNTS})
             INSERT INTO accounts SELECT i, {EACH}, NULL FROM c; COMMIT"
        );
        connection.execute_batch(&schema).unwrap();
        Self(connection)
    }

    fn moves(&self) -> u64 {
        moves(&self.0).unwrap()
    }

    /// Makes one move. Now and then, the database also grows, shrinks or changes its schema.
    fn next(&self) {
        let number = self.moves() + 1;
        let (from, to) = (number as i64 * 7 % ACCOUNTS, number as i64 * 13 % ACCOUNTS);
        let remark = if number.is_multiple_of(10) { 20_000 } else { 10 };
        let sql = format!(
            "BEGIN IMMEDIATE; UPDATE accounts SET money = money - 1, remark = randomblob({remark}) WHERE id = {from};
             UPDATE accounts SET money = money + 1 WHERE id = {to}; UPDATE moves SET count = {number}; COMMIT"
        );
        self.0.execute_batch(&sql).unwrap();
        match number % 50 {
            20 => self.0.execute_batch("CREATE INDEX rich ON accounts (money)").unwrap(),
            30 => self.0.execute_batch("DROP INDEX IF EXISTS rich").unwrap(),
            40 => self.0.execute_batch("UPDATE accounts SET remark = NULL; VACUUM").unwrap(),
            _ => {}
        }
    }
}

fn moves(connection: &Connection) -> rusqlite::Result<u64> {
    connection.query_row("SELECT count FROM moves", [], |row| row.get(0)).map(i64::cast_unsigned)
}

/// Reads the copy until `end`. Every state must be consistent, and none may be older than the previous one.
fn read(copy: &Path, end: &AtomicBool, reads: &AtomicU64) {
    let mut connection = open(copy).unwrap();
    let mut last = 0;
    while !end.load(Ordering::Relaxed) {
        let state = connection.transaction().unwrap();
        let sum = || state.query_row("SELECT sum(money) FROM accounts", [], |row| row.get::<_, i64>(0)).unwrap();
        assert_eq!(sum(), ACCOUNTS * EACH);
        let count = moves(&state).unwrap();
        assert!(count >= last, "{count} after {last}");
        last = count;
        if count.is_multiple_of(10) {
            let check: String = state.query_row("PRAGMA integrity_check", [], |row| row.get(0)).unwrap();
            assert_eq!(check, "ok");
        }
        assert_eq!((sum(), moves(&state).unwrap()), (ACCOUNTS * EACH, count));
        drop(state);
        if reads.fetch_add(1, Ordering::Relaxed).is_multiple_of(100) {
            connection = open(copy).unwrap();
        }
    }
}

/// A copy, and the follower that keeps it current.
struct Copy {
    path: PathBuf,
    log: PathBuf,
    source: String,
}

impl Copy {
    fn new(cluster: &Cluster, source: String) -> Self {
        Self { path: cluster.path("copy.db"), log: cluster.path("follower.log"), source }
    }

    fn follow(&self) -> Process {
        let log = std::fs::OpenOptions::new().create(true).append(true).open(&self.log).unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_seawall"))
            .args(["restore", "--follow", "--interval", "100ms", "-o"])
            .arg(&self.path)
            .arg(&self.source)
            .stdin(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        Process::new(child, "follower")
    }

    fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    fn wait_for_moves(&self, count: u64) {
        let seen = || open(&self.path).and_then(|connection| moves(&connection)).unwrap_or_default();
        wait_for(&format!("the copy has {count} moves\n{}", self.log()), TIMEOUT, || seen() >= count);
    }
}

/// Follows a busy bank while there are readers, and while the follower is killed repeatedly.
fn torture(cluster: &mut Cluster, source: String, kills_leaders: bool) {
    let bank = Bank::new(cluster);
    bank.next();
    cluster.sync_until_done("app", "all", TIMEOUT);
    let copy = Copy::new(cluster, source);
    let mut follower = copy.follow();
    copy.wait_for_moves(1);
    // SIGHUP does not end it.
    follower.signal("-HUP");
    bank.next();
    copy.wait_for_moves(2);
    let (end, reads) = (AtomicBool::new(false), AtomicU64::new(0));
    let follower = std::thread::scope(|scope| {
        let readers: Vec<_> = (0..3).map(|_| scope.spawn(|| read(&copy.path, &end, &reads))).collect();
        // Keeps a single state open for a long time.
        let patient = open(&copy.path).unwrap();
        patient.execute_batch("BEGIN").unwrap();
        let seen = moves(&patient).unwrap();
        for round in 0..8 {
            let until = bank.moves() + 60 + round * 7;
            while bank.moves() < until {
                bank.next();
            }
            follower.kill();
            bank.next();
            if kills_leaders && round == 4 {
                let leader = cluster.wait_for_leader();
                follower = copy.follow();
                cluster.kill_node(leader);
                bank.next();
                copy.wait_for_moves(bank.moves());
                cluster.start_node(leader);
            } else {
                follower = copy.follow();
            }
            if round % 2 == 1 {
                copy.wait_for_moves(bank.moves());
            }
            assert!(readers.iter().all(|reader| !reader.is_finished()), "a reader failed");
        }
        assert_eq!(moves(&patient).unwrap(), seen);
        drop(patient);
        copy.wait_for_moves(bank.moves());
        end.store(true, Ordering::Relaxed);
        follower
    });
    assert!(reads.load(Ordering::Relaxed) > 100);
    assert!(follower.terminate(TIMEOUT).success());
    let log = copy.log();
    assert!(!log.contains("replacing what differs"), "it went on from where it was: {log}");
    assert!(!copy.path.with_extension("db-wal").exists(), "a copy that is not followed to is one file");
    let rows = |path: &Path| -> Vec<(i64, i64, Option<Vec<u8>>)> {
        let connection = open(path).unwrap();
        let mut rows = connection.prepare("SELECT * FROM accounts").unwrap();
        rows.query_map([], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?))).unwrap().map(Result::unwrap).collect()
    };
    assert!(rows(&copy.path) == rows(&cluster.path("app.db")));
}

#[test]
fn readers_see_whole_states_of_a_cluster_whoever_is_killed() {
    let (mut cluster, _) = Cluster::shipping("");
    let source = format!("seawall://{}/app", cluster.addresses());
    torture(&mut cluster, source, true);
}

#[test]
fn readers_see_whole_states_of_a_destination_though_the_follower_is_killed() {
    let (mut cluster, _) = Cluster::shipping("");
    let source = format!("file://{}/app", cluster.path("one").display());
    torture(&mut cluster, source, false);
}

#[test]
fn a_copy_is_current_at_once_and_survives_mistakes_outages_and_new_generations() {
    let (mut cluster, _) = Cluster::shipping("");
    let bank = Bank::new(&cluster);
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    let copy = Copy::new(&cluster, format!("seawall://{}/app", cluster.addresses()));

    // An existing file is not a copy that may be overwritten.
    std::fs::write(&copy.path, "mine").unwrap();
    let refused = seawall(["restore", "--follow", "-o", copy.path.to_str().unwrap(), &copy.source]);
    assert!(!refused.status.success());
    assert!(String::from_utf8_lossy(&refused.stderr).contains("`restore --follow` did not create it"));
    std::fs::remove_file(&copy.path).unwrap();

    let follower = copy.follow();
    copy.wait_for_moves(0);
    wait_for("the copy is there", TIMEOUT, || copy.log().contains("is current"));
    let reader = open(&copy.path).unwrap();
    let mut waits: Vec<Duration> = (0..50)
        .map(|_| {
            bank.next();
            let (made, count) = (Instant::now(), bank.moves());
            while moves(&reader).unwrap() < count {
                assert!(made.elapsed() < TIMEOUT);
            }
            made.elapsed()
        })
        .collect();
    waits.sort_unstable();
    eprintln!("a commit is read from the copy after {:?}, at most {:?}", waits[25], waits[49]);
    assert!(waits[25] < Duration::from_millis(500), "{waits:?}");

    // Another program writes to the copy by mistake.
    open(&copy.path).unwrap().execute_batch("CREATE TABLE mistake (a); UPDATE accounts SET money = 0").unwrap();
    let is_whole = || {
        let sum: i64 = reader.query_row("SELECT sum(money) FROM accounts", [], |row| row.get(0)).unwrap();
        let mistakes = "SELECT count(*) FROM sqlite_schema WHERE name = 'mistake'";
        (sum, reader.query_row(mistakes, [], |row| row.get::<_, i64>(0)).unwrap()) == (ACCOUNTS * EACH, 0)
    };
    wait_for("the mistake is undone", TIMEOUT, is_whole);
    assert!(copy.log().contains("another program has written to it"), "{}", copy.log());

    // For a while, no node answers. The follower must log this once.
    for node in 0..3 {
        cluster.kill_node(node);
    }
    wait_for("the outage is noticed", TIMEOUT, || copy.log().contains("no node could answer"));
    bank.next();
    assert!(is_whole());
    (0..3).for_each(|node| cluster.start_node(node));
    copy.wait_for_moves(bank.moves());
    assert_eq!(copy.log().matches("no node could answer").count(), 1, "{}", copy.log());

    // Another generation begins.
    cluster.take_agent().terminate(TIMEOUT);
    bank.next();
    cluster.start_agent_with(&["--take-over"]);
    bank.next();
    copy.wait_for_moves(bank.moves());
    assert!(is_whole());
    assert!(follower.terminate(TIMEOUT).success());
}
