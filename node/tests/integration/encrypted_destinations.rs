//! Encrypted destinations of whole clusters: what is stored there, what nodes can do without an identity, and what a
//! reader with the identity can restore.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use seawall_node::destination::{FileDestination, NamedDestination};
use seawall_node::fanout::{Fanout, FanoutOptions};
use seawall_node::node::NodeSizes;
use seawall_node::restore::{DestinationSource, Outcome, RestoreOptions, Silent, restore};
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::Txid;
use seawall_proto::v1;
use testkit::history::History;

use crate::support::application::{self, Contents};
use crate::support::encryption::{IDENTITY, RECIPIENT, reader, writer};
use crate::support::fanout_double::{Behaviour, TestDestination, TestLog, name, rebuild, until};
use crate::support::{self, nodes, seawall, stdout};

const TIMEOUT: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(20);
const SEED: u64 = 11;

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    // A file that is just being replaced may not exist for a moment.
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(files(&path));
        } else if let Ok(content) = fs::read(&path) {
            found.insert(path, content);
        }
    }
    found
}

fn contains(content: &[u8], wanted: &[u8]) -> bool {
    content.windows(wanted.len()).any(|window| window == wanted)
}

#[test]
fn what_is_stored_betrays_no_content_and_comes_back_with_the_identity_alone() {
    let mut cluster = support::Cluster::new(3, "");
    cluster.replace_destination("name: one,", &format!("name: one, encrypt: {{ recipients: [ {RECIPIENT} ] }},"));
    let database = cluster.ship();
    for _ in 0..3 {
        application::write(&database, SEED, Some(100));
        cluster.sync_until_done("app", "all", TIMEOUT);
    }

    // The other destination has the same objects unencrypted, which shows that the searched content is in them.
    let (encrypted, plain) = (files(&cluster.path("one/app")), files(&cluster.path("two/app")));
    let named = plain.keys().filter_map(|path| {
        let path = path.strip_prefix(cluster.path("two/app")).unwrap();
        path.to_str()?.parse::<ObjectName>().ok()
    });
    let checksums: Vec<u64> = named.map(|name| name.checksum_after.0).collect();
    let (header, zstd) = (b"SEAWSEG\0", [0x28, 0xb5, 0x2f, 0xfd]);
    assert!(checksums.len() >= 3 && plain.values().any(|it| contains(it, header) && contains(it, &zstd)));
    assert!(encrypted.len() >= 6);
    for (path, content) in &encrypted {
        let shown = path.display();
        assert!(!contains(content, header) && !contains(content, b"SQLite format 3"), "{shown}");
        for checksum in &checksums {
            let forms = [checksum.to_le_bytes(), checksum.to_be_bytes()];
            assert!(!shown.to_string().contains(&format!("{checksum:016x}")), "{shown}");
            assert!(forms.iter().all(|form| !contains(content, form)), "{shown}");
        }
        if path.extension().is_some_and(|extension| extension == "sha256") {
            let mut check = Command::new("sha256sum");
            let check = check.args(["--check", "--status"]).arg(path).current_dir(path.parent().unwrap());
            assert!(check.status().unwrap().success(), "{shown}");
        } else if shown.to_string().contains("/@generations/") {
            assert!(!contains(content, b"app.db"), "{shown}");
        } else if !shown.to_string().ends_with(".seawall") {
            assert!(content.starts_with(b"age-encryption.org/v1\n") && shown.to_string().ends_with(".age"), "{shown}");
        }
    }

    let source = format!("file://{}/app", cluster.path("one").display());
    let url = format!("file://{}", cluster.path("one").display());
    let key = |name: &str, text: &str| {
        fs::write(cluster.path(name), text).unwrap();
        cluster.path(name).display().to_string()
    };
    let own = key("key.txt", &format!("# public key: {RECIPIENT}\n{IDENTITY}\n"));
    let error = cluster.restore(&source, &[]).unwrap_err();
    assert!(error.contains("--identity FILE"), "{error}");
    let error = cluster.restore(&source, &["--identity", &key("none.txt", "# nothing\n")]).unwrap_err();
    assert!(error.contains("it contains no identity"), "{error}");
    let restored = cluster.restore(&source, &["--identity", &own, "--integrity-check", "full"]).unwrap();
    let contents = Contents::read(&restored).unwrap();
    contents.assert_equals(&Contents::after(SEED, 300), "with the identity");

    stdout(&seawall(["verify", "--deep", "--identity", &own, &source]));
    let history = stdout(&seawall(["history", "--identity", &own, &source]));
    assert!(history.contains("every transaction") && !history.contains("unknown time"), "{history}");
    assert!(stdout(&seawall(["databases", "--identity", &own, &url])).contains("app"));
    let all = cluster.path("all").display().to_string();
    stdout(&seawall(["restore", "--all", "-o", &all, "--identity", &own, &url]));
    assert_eq!(application::read_commits(&cluster.path("all/app.db")), 300);
    let config = cluster.node_config(0).display().to_string();
    stdout(&seawall(["retention", "--config", &config, "--identity", &own]));
    for command in [&["history", &source][..], &["databases", &url], &["retention", "--config", &config]] {
        let refused = seawall(command);
        let error = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(!refused.status.success() && error.contains("--identity FILE"), "{command:?}: {error}");
    }
}

#[test]
fn a_cluster_without_nodes_is_recovered_with_the_identity() {
    let mut cluster = support::Cluster::new(1, "");
    cluster.encrypt_destinations();
    let database = cluster.ship();
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.lose_nodes();
    let (config, key) = (cluster.path("node1.yml").display().to_string(), cluster.path("key.txt"));
    fs::write(&key, IDENTITY).unwrap();
    let recover = ["cluster", "recover", "--from-destinations", "--yes", "--config", &config];
    let refused = seawall(recover);
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && error.contains("--identity FILE"), "{error}");
    stdout(&seawall([&recover[..], &["--identity", key.to_str().unwrap()]].concat()));
    cluster.start_node_again(0);
    application::write(&database, SEED, Some(10));
    cluster.sync_until_done("app", "all", TIMEOUT);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_find_and_replace_what_is_damaged_or_lost_without_an_identity() {
    let destination = format!(
        "{{ name: a, url: \"file://a\", upload-interval: 100ms, verify-interval: 1s, encrypt: {{ recipients: [ {RECIPIENT} ] }} }}"
    );
    let cluster = nodes::Cluster::start(&destination, NodeSizes::default()).await;
    let history = History::random(60, 5);
    let found = |status: &v1::GetStatusResponse| {
        let uploaded = status.databases.first().and_then(|database| database.destinations.first().cloned());
        uploaded.map(|uploaded| (uploaded.watermark, uploaded.verification.unwrap_or_default())).unwrap_or_default()
    };
    for last in [20, 40, 60] {
        cluster.ship(&history, last).await;
        cluster.wait(0, |status| found(status).0 >= last).await;
    }
    let root = cluster.directory.path().join("a");
    let is_log = |path: &&PathBuf| {
        path.parent().is_some_and(|level| level.ends_with("@0")) && path.extension().unwrap() == "age"
    };
    let log: Vec<PathBuf> = files(&root).keys().filter(is_log).cloned().collect();
    assert!(log.len() >= 3, "{log:?}");
    let mut content = fs::read(&log[0]).unwrap();
    let middle = content.len() / 2;
    content[middle] ^= 1;
    fs::remove_file(&log[0]).unwrap();
    fs::write(&log[0], content).unwrap();
    fs::remove_file(&log[1]).unwrap();
    let is_healed = |status: &v1::GetStatusResponse| {
        let (_, found) = found(status);
        (found.txid, found.healed, found.problems, found.damaged) == (60, 2, 0, 0)
    };
    cluster.wait(1, is_healed).await;

    let source = DestinationSource::new(Arc::new(reader(Arc::new(FileDestination::new(&root)))), name("app"));
    let options = RestoreOptions::new(cluster.directory.path().join("restored.db"));
    let outcome = restore(&source, &options, &Silent).await.unwrap();
    assert!(matches!(&outcome, Outcome::Restored(restored) if restored.position.txid == Txid(60)), "{outcome:?}");
}

fn start(log: &TestLog, store: &TestDestination) -> Fanout {
    seawall_host::real::install();
    let options = FanoutOptions {
        progress_interval: SHORT,
        retry_first: Duration::from_millis(10),
        retry_most: Duration::from_millis(50),
        ..FanoutOptions::default()
    };
    let destination = Arc::new(writer(Arc::new(store.clone())));
    let store = NamedDestination { destination, ..store.named("a", SHORT) };
    Fanout::start(options, vec![store], Arc::new(log.clone()), Arc::new(log.clone()))
}

async fn arrives(log: &TestLog, store: &TestDestination, txid: Txid) {
    until("the watermark", || log.watermark(&name("app"), "a") >= txid).await;
    let (rebuilt, checksum, _) = rebuild(&reader(Arc::new(store.clone())), &name("app")).await;
    assert!(rebuilt >= txid);
    assert_eq!(checksum, log.checksum(&name("app"), rebuilt));
}

fn commit(log: &TestLog, count: usize, pages: u32) -> Txid {
    (0..count).fold(Txid::NONE, |_, _| log.commit(&name("app"), 1, pages))
}

#[tokio::test]
async fn the_next_leader_goes_on_with_what_is_there_already() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    store.behave(Behaviour::FailsAfterwards);
    let first = start(&log, &store);
    commit(&log, 10, 5);
    until("there is an object", || store.objects().keys().any(|name| name.contains("/@0/"))).await;
    drop(first);
    store.behave(Behaviour::Works);
    let _second = start(&log, &store);
    let head = commit(&log, 5, 5);
    arrives(&log, &store, head).await;
}

#[tokio::test]
async fn a_cluster_that_lost_its_newest_state_goes_on_behind_what_it_cannot_read_after_a_claim() {
    let (before, store) = (TestLog::leader(), TestDestination::new());
    let head = commit(&before, 10, 5);
    let first = start(&before, &store);
    arrives(&before, &store, head).await;
    drop(first);
    let there = store.objects();

    // All nodes were restored from backups that are older than the agreement on a key for names.
    let log = TestLog::leader();
    commit(&log, 3, 7);
    let fanout = start(&log, &store);
    until("the refusal", || fanout.handle().last_error(&name("app"), "a").is_some()).await;
    let error = fanout.handle().last_error(&name("app"), "a").unwrap();
    assert!(error.contains("--make-newest") && store.objects() == there, "{error}");
    log.claim_after(&name("app"), &before);
    commit(&log, 1, 7);
    until("uploads continue", || log.watermark(&name("app"), "a") > head).await;
    let now = store.objects();
    assert!(there.iter().all(|(path, content)| now.get(path) == Some(content)));
    let head = commit(&log, 2, 7);
    arrives(&log, &store, head).await;
}
