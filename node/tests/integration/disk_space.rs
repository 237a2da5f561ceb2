//! Real nodes on real file systems that become full.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{StreamExt, stream};
use rusqlite::{Connection, params};
use seawall_host::net::{Channel, ChannelOptions};
use seawall_proto::v1;
use seawall_proto::v1::append_request::Message;
use seawall_proto::v1::ingest_client::IngestClient;
use testkit::random::Random;

use crate::one_machine::run;
use crate::support::{Cluster, Process, alone, may_unshare, seawall_in, stdout, wait_for};

const TIMEOUT: Duration = Duration::from_secs(90);
/// The size of a row in bytes.
const ROW: usize = 64 << 10;
/// The number of rows, which commits keep rewriting.
const ROWS: i64 = 32;
const NODES: usize = 3;

/// A database of two megabytes whose content cannot be compressed, so that everything written is also shipped.
struct Noise {
    db: Connection,
    path: PathBuf,
    random: Random,
    next: i64,
}

impl Noise {
    fn create(path: PathBuf) -> Self {
        let db = Connection::open(&path).unwrap();
        db.busy_timeout(Duration::from_secs(10)).unwrap();
        db.pragma_update(None, "journal_mode", "wal").unwrap();
        db.execute_batch("CREATE TABLE noise (id INTEGER PRIMARY KEY, data BLOB NOT NULL)").unwrap();
        Self { db, path, random: Random::new(42), next: 0 }
    }

    fn row(&mut self) -> Vec<u8> {
        let mut row = vec![0; ROW];
        self.random.fill(&mut row);
        row
    }

    /// Commits this many mebibytes at once.
    fn write_at_once(&mut self, mib: usize) {
        for _ in 0..mib * ((1 << 20) / ROW) {
            if self.db.is_autocommit() {
                self.db.execute_batch("BEGIN IMMEDIATE").unwrap();
            }
            let row = self.row();
            self.db.execute("INSERT INTO noise VALUES (NULL, ?)", params![row]).unwrap();
        }
        self.db.execute_batch("COMMIT").unwrap();
    }

    /// Commits this many mebibytes, one at a time.
    fn write(&mut self, mib: usize) {
        for _ in 0..mib {
            let rows: Vec<Vec<u8>> = (0..(1 << 20) / ROW).map(|_| self.row()).collect();
            let transaction = self.db.transaction().unwrap();
            for row in rows {
                self.next = (self.next + 1) % ROWS;
                transaction.execute("INSERT OR REPLACE INTO noise VALUES (?, ?)", params![self.next, row]).unwrap();
            }
            transaction.commit().unwrap();
        }
    }
}

/// All rows of a database by id.
fn contents(path: &Path) -> Vec<(i64, Vec<u8>)> {
    let db = Connection::open(path).unwrap();
    let mut statement = db.prepare("SELECT id, data FROM noise ORDER BY id").unwrap();
    let rows = statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?))).unwrap();
    rows.collect::<Result<_, _>>().unwrap()
}

fn destination<'a>(status: &'a serde_json::Value, name: &str) -> &'a serde_json::Value {
    let destinations = status["databases"][0]["destinations"].as_array();
    destinations.and_then(|all| all.iter().find(|one| one["name"] == name)).unwrap_or(&serde_json::Value::Null)
}

fn log_bytes(cluster: &Cluster, index: usize) -> u64 {
    let log = cluster.path(&format!("n{}", index + 1)).join("log");
    fs::read_dir(log).unwrap().map(|entry| entry.and_then(|entry| entry.metadata()).map_or(0, |it| it.len())).sum()
}

/// Checks that every destination has everything, and that every source restores it.
fn check_everything(cluster: &Cluster, noise: &Noise) {
    cluster.sync_until_done("app", "all", TIMEOUT);
    let truth = contents(&noise.path);
    for source in cluster.sources("app") {
        let restored = cluster.restore(&source, &[]).unwrap();
        assert!(contents(&restored) == truth, "{source} restores a different database");
    }
}

#[test]
fn a_destination_that_is_away_for_long_is_detached_and_comes_back_by_itself() {
    let mut cluster = Cluster::new(NODES, "disk: { budget: 64MiB, destination-share: 20% }\n");
    let mut noise = Noise::create(cluster.path("app.db"));
    cluster.add_database(noise.path.clone(), "app");
    // There is a file in place of its directory.
    fs::write(cluster.path("two"), "away").unwrap();
    cluster.start_nodes();
    cluster.wait_for_leader();
    cluster.start_agent();
    // Writes only as fast as the other destination accepts it.
    let write_much = |noise: &mut Noise| {
        for _ in 0..20 {
            noise.write(2);
            cluster.sync_until_done("app", "one", TIMEOUT);
        }
    };
    write_much(&mut noise);
    wait_for("it is shown as detached", TIMEOUT, || {
        cluster.status().is_some_and(|status| destination(&status, "two")["state"] == "detached")
    });
    let status = cluster.status().unwrap();
    assert!(destination(&status, "two")["last_error"].as_str().is_some_and(|error| !error.is_empty()), "{status}");
    assert_eq!(destination(&status, "one")["state"], "healthy", "{status}");
    // Only what Raft needs remains.
    let is_short = |cluster: &Cluster| (0..NODES).all(|index| log_bytes(cluster, index) < 12 << 20);
    wait_for("the log is short again everywhere", TIMEOUT, || is_short(&cluster));
    // More than fits into the budget, while the destination is still unreachable.
    write_much(&mut noise);
    wait_for("the log is short again everywhere", TIMEOUT, || is_short(&cluster));
    fs::remove_file(cluster.path("two")).unwrap();
    noise.write(1);
    check_everything(&cluster, &noise);
    let healthy = || cluster.status().is_some_and(|status| destination(&status, "two")["state"] == "healthy");
    wait_for("it is healthy again", TIMEOUT, healthy);
    noise.write(3);
    check_everything(&cluster, &noise);
}

#[test]
fn a_transaction_for_which_there_is_no_room_holds_up_nobody_else() {
    let mut cluster = Cluster::new(NODES, "disk: { budget: 64MiB, reserve: 8MiB }\n");
    let mut large = Noise::create(cluster.path("large.db"));
    let mut small = Noise::create(cluster.path("small.db"));
    cluster.add_database(large.path.clone(), "large");
    cluster.add_database(small.path.clone(), "small");
    cluster.start_nodes();
    cluster.wait_for_leader();
    cluster.start_agent();
    large.write(1);
    small.write(1);
    for name in ["large", "small"] {
        cluster.sync_until_done(name, "quorum", TIMEOUT);
    }
    large.write_at_once(100);
    wait_for("it is refused at its first part", TIMEOUT, || {
        cluster.sync("large", "quorum", "1s").is_err()
            && fs::read_to_string(cluster.path("agent.log")).unwrap().contains("too large at present")
    });
    // Nothing remains of its first parts, and other databases continue.
    wait_for("the log is short again everywhere", TIMEOUT, || {
        (0..NODES).all(|index| log_bytes(&cluster, index) < 24 << 20)
    });
    // More than there is space for. The waiting database must use none of it.
    for _ in 0..45 {
        small.write(1);
        cluster.sync_until_done("small", "quorum", TIMEOUT);
    }
    wait_for("the log is short again everywhere", TIMEOUT, || {
        (0..NODES).all(|index| log_bytes(&cluster, index) < 24 << 20)
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_never_ends_holds_up_nobody_else() {
    seawall_host::real::install();
    let mut cluster = Cluster::new(1, "disk: { budget: 64MiB, reserve: 8MiB }\n");
    let mut noise = Noise::create(cluster.path("app.db"));
    cluster.add_database(noise.path.clone(), "app");
    cluster.start_nodes();
    cluster.wait_for_leader();
    cluster.start_agent();
    noise.write(1);
    cluster.sync_until_done("app", "quorum", TIMEOUT);

    // Its first byte keeps the log from shrinking.
    let address = cluster.address(0).parse().unwrap();
    let mut client = IngestClient::new(Channel::new(&address, ChannelOptions::default()));
    let (database, agent_id) = ("other".to_owned(), 7);
    let claim = v1::ClaimRequest { database: database.clone(), agent_id, ..v1::ClaimRequest::default() };
    let granted = match client.claim(claim).await.unwrap().into_inner().outcome {
        Some(v1::claim_response::Outcome::Granted(granted)) => granted,
        other => panic!("{other:?}"),
    };
    let incarnation = granted.head.unwrap().incarnation;
    let open = v1::AppendOpen { database, incarnation, epoch: granted.epoch, agent_id, database_bytes: 0 };
    let payload = Bytes::from_static(b"S");
    let part = v1::SegmentPart { first: 1, last: 1, page_size: 4096, payload, ..v1::SegmentPart::default() };
    let messages = [Message::Open(open), Message::Part(part)].map(|it| v1::AppendRequest { message: Some(it) });
    let mut answers = client.append(stream::iter(messages).chain(stream::pending())).await.unwrap().into_inner();

    // More than there is space for.
    for _ in 0..80 {
        noise.write(1);
        cluster.sync_until_done("app", "quorum", TIMEOUT);
    }
    match answers.message().await.unwrap().unwrap().outcome {
        Some(v1::append_response::Outcome::Refused(refused)) => {
            assert_eq!(refused.reason(), v1::append_response::Reason::NoSpace, "{refused:?}");
        }
        other => panic!("{other:?}"),
    }
}

/// Runs a test in a separate namespace, in which it may mount file systems.
fn in_namespace(test: &str, body: fn()) {
    const INSIDE: &str = "SEAWALL_TEST_INSIDE_NAMESPACE";
    if std::env::var_os(INSIDE).is_some() {
        return body();
    }
    let options = ["--user", "--map-root-user", "--mount"];
    if !may_unshare(&options) {
        return;
    }
    let output = Command::new("unshare")
        .args(options)
        .stdin(Stdio::null())
        .arg(std::env::current_exe().unwrap())
        .args(alone(module_path!(), test))
        .env(INSIDE, "1")
        .output()
        .expect("unshare (util-linux) is needed for this test");
    let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(
        output.status.success() && text.contains("1 passed"),
        "either the test failed in its namespace, or user and mount namespaces are not allowed here (try \
         `unshare --user --map-root-user --mount true`):\n{text}"
    );
}

fn mount(directory: &Path, mib: u32) {
    fs::create_dir_all(directory).unwrap();
    let mounted =
        Command::new("mount").args(["-t", "tmpfs", "-o", &format!("size={mib}m"), "none"]).arg(directory).status();
    assert!(mounted.unwrap().success(), "a small file system cannot be mounted");
}

/// Starts an application on an empty volume of this size, below `directory`. Returns the volume, and the log until then.
fn deploy(directory: &Path, name: &str, mib: u32) -> (Process, PathBuf, String) {
    let volume = directory.join(name);
    mount(&volume, mib);
    let application = "cp run.log before.tmp; mv before.tmp before.log; exec sleep 600";
    let process = run(&volume, &["app.db", "file://../backups/app", "--", "sh", "-c", application]);
    wait_for("the application runs", TIMEOUT, || volume.join("before.log").exists());
    let log = fs::read_to_string(volume.join("before.log")).unwrap();
    (process, volume, log)
}

/// Adds so many megabytes that cannot be compressed, and waits until they are backed up.
fn grow(volume: &Path, megabytes: usize) {
    for _ in 0..megabytes {
        let sql =
            "PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS t (x); INSERT INTO t VALUES (randomblob(1000000))";
        Connection::open(volume.join("app.db")).unwrap().execute_batch(sql).unwrap();
        stdout(&seawall_in(volume, &["sync", "--receipt", "all", "--timeout", "90s", "app"]));
    }
}

#[test]
fn a_database_that_fitted_its_volume_is_backed_up_on_an_empty_one_and_a_smaller_one_is_announced() {
    let test = "a_database_that_fitted_its_volume_is_backed_up_on_an_empty_one_and_a_smaller_one_is_announced";
    in_namespace(test, || {
        const WARNING: &str = "too little disk space for the first copy";
        let directory = tempfile::tempdir().unwrap();
        // The file, the log and the image then leave less than the reserve of 25 MiB.
        for (name, megabytes) in [("first", 28), ("second", 1)] {
            let (process, volume, log) = deploy(directory.path(), name, 100);
            assert!(!log.contains(WARNING), "{log}");
            grow(&volume, megabytes);
            process.terminate(TIMEOUT);
        }
        let (_process, _, log) = deploy(directory.path(), "smaller", 80);
        assert!(log.contains(WARNING), "{log}");
    });
}

#[test]
fn a_database_that_has_outgrown_a_redeploy_is_announced() {
    in_namespace("a_database_that_has_outgrown_a_redeploy_is_announced", || {
        let directory = tempfile::tempdir().unwrap();
        let (_process, volume, _) = deploy(directory.path(), "volume", 100);
        // It compresses well, but nobody knows whether it always will.
        let sql = "PRAGMA journal_mode = WAL; CREATE TABLE t (x)";
        Connection::open(volume.join("app.db")).unwrap().execute_batch(sql).unwrap();
        for _ in 0..17 {
            let database = Connection::open(volume.join("app.db")).unwrap();
            database.execute("INSERT INTO t VALUES (zeroblob(2000000))", []).unwrap();
            stdout(&seawall_in(&volume, &["sync", "--timeout", "90s", "app"]));
        }
        wait_for("the log says so", TIMEOUT, || {
            fs::read_to_string(volume.join("run.log")).unwrap().contains("After a redeploy on an empty volume")
        });
    });
}

/// Fills a node's file system until only `left` bytes are free.
fn fill(cluster: &Cluster, index: usize, left: u64) {
    let path = ballast(cluster, index);
    let mut file = fs::File::create(&path).unwrap();
    let chunk = vec![1; 64 << 10];
    while file.write_all(&chunk).is_ok() {}
    let len = file.metadata().unwrap().len();
    file.set_len(len.saturating_sub(left)).unwrap();
}

fn ballast(cluster: &Cluster, index: usize) -> PathBuf {
    cluster.path(&format!("n{}", index + 1)).join("ballast")
}

fn make_room(cluster: &Cluster, index: usize) {
    fs::remove_file(ballast(cluster, index)).unwrap();
}

fn is_running(cluster: &Cluster, index: usize) -> bool {
    let stat = fs::read_to_string(format!("/proc/{}/stat", cluster.node(index).id())).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

/// Restarts nodes that have ended, like an init system.
fn restart_those_that_ended(cluster: &mut Cluster) {
    for index in 0..NODES {
        if !is_running(cluster, index) {
            drop(cluster.take_node(index));
            cluster.start_node(index);
        }
    }
}

fn problem(cluster: &Cluster) -> String {
    let status = cluster.status().unwrap_or_default();
    status["problem"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn disks_that_fill_up_lose_nothing_and_the_cluster_goes_on_when_there_is_room() {
    in_namespace("disks_that_fill_up_lose_nothing_and_the_cluster_goes_on_when_there_is_room", || {
        let mut cluster = Cluster::new(NODES, "disk: { reserve: 16MiB }\n");
        for index in 0..NODES {
            mount(&cluster.path(&format!("n{}", index + 1)), 96);
        }
        let mut noise = Noise::create(cluster.path("app.db"));
        cluster.add_database(noise.path.clone(), "app");
        cluster.start_nodes();
        let leader = cluster.wait_for_leader();
        cluster.start_agent();
        noise.write(4);
        cluster.sync_until_done("app", "quorum", TIMEOUT);

        // If no majority has free space, nothing is accepted, although the leader has plenty.
        let followers: Vec<usize> = (0..NODES).filter(|index| *index != leader).collect();
        for index in &followers {
            fill(&cluster, *index, 9 << 20);
        }
        wait_for("the leader says so", TIMEOUT, || problem(&cluster).contains("no majority is left"));
        noise.write(1);
        assert!(cluster.sync("app", "quorum", "3s").is_err());
        assert!((0..NODES).all(|index| is_running(&cluster, index)));
        make_room(&cluster, followers[0]);
        cluster.sync_until_done("app", "quorum", TIMEOUT);
        // A single full disk needs attention, but stops nothing.
        let full = format!("disk full on node {}: ", followers[1] + 1);
        assert!(problem(&cluster).starts_with(&full), "{}", problem(&cluster));
        make_room(&cluster, followers[1]);
        check_everything(&cluster, &noise);

        // If only the leader's disk is full, appends are not refused.
        let leader = cluster.wait_for_leader();
        fill(&cluster, leader, 9 << 20);
        noise.write(1);
        wait_for("another node leads", TIMEOUT, || cluster.leader().is_some_and(|now| now != leader));
        cluster.sync_until_done("app", "quorum", TIMEOUT);
        make_room(&cluster, leader);
        check_everything(&cluster, &noise);

        // With one node down, the cluster depends on the full node, so appends are refused.
        let leader = cluster.wait_for_leader();
        let [away, full] = [(leader + 1) % NODES, (leader + 2) % NODES];
        cluster.kill_node(away);
        fill(&cluster, full, 9 << 20);
        wait_for("the leader says so", TIMEOUT, || problem(&cluster).contains("no majority is left"));
        noise.write(1);
        assert!(cluster.sync("app", "quorum", "3s").is_err());
        cluster.start_node(away);
        cluster.sync_until_done("app", "quorum", TIMEOUT);
        make_room(&cluster, full);
        check_everything(&cluster, &noise);

        // During writes, the reserve of all nodes is used up as well.
        let writer = std::thread::spawn(move || {
            for _ in 0..20 {
                noise.write(1);
                std::thread::sleep(Duration::from_millis(100));
            }
            noise
        });
        for index in 0..NODES {
            fill(&cluster, index, 0);
        }
        let until = Instant::now() + Duration::from_secs(8);
        while Instant::now() < until {
            restart_those_that_ended(&mut cluster);
            std::thread::sleep(Duration::from_millis(500));
        }
        let mut noise = writer.join().unwrap();
        assert!(cluster.sync("app", "quorum", "3s").is_err());
        for index in 0..NODES {
            make_room(&cluster, index);
        }
        wait_for("the cluster continues by itself", TIMEOUT, || {
            restart_those_that_ended(&mut cluster);
            cluster.sync("app", "quorum", "3s").is_ok()
        });
        check_everything(&cluster, &noise);
        noise.write(2);
        check_everything(&cluster, &noise);
    });
}
