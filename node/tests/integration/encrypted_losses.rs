//! A history at encrypted destinations goes on after the loss of its cluster, although nodes have no private key.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use seawall_node::destination::{Destination, FileDestination, ListedObject};

use crate::support::application::{self, Contents};
use crate::support::copies::SEED;
use crate::support::encryption::{IDENTITY, RECIPIENT};
use crate::support::{Cluster, seawall, seawall_in, stdout, wait_for};

const TIMEOUT: Duration = Duration::from_secs(120);
/// Another key pair from the tests of the `age` project: its private key is 32 times the byte 0x42.
const NEW_RECIPIENT: &str = "age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj";
const NEW_IDENTITY: &str = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX";
/// Enough for the database to have page hashes at its destinations.
const FILLER_BYTES: u64 = 5_000_000;

/// A node with encrypted destinations, which have a database with `filler` bytes of noise.
fn shipped(filler: u64) -> (Cluster, PathBuf) {
    let mut cluster = Cluster::new(1, "");
    cluster.replace_destination("name: one,", "name: one, verify-interval: 2s,");
    cluster.encrypt_destinations();
    fs::write(cluster.path("key.txt"), IDENTITY).unwrap();
    let database = cluster.ship();
    let fill = format!("CREATE TABLE filler (bytes BLOB); INSERT INTO filler VALUES (randomblob({filler}))");
    rusqlite::Connection::open(&database).unwrap().execute_batch(&fill).unwrap();
    cluster.sync_until_done("app", "all", TIMEOUT);
    (cluster, database)
}

/// Loses the cluster, and starts a new one for `database`, after some `commits`.
fn lose(cluster: &mut Cluster, database: &Path, commits: i64) {
    cluster.take_agent().kill();
    cluster.lose_nodes();
    application::write(database, SEED, Some(commits));
    cluster.move_database(database.to_owned());
    cluster.start_nodes();
}

/// The same, and ships the database. Returns what the first destination had before.
fn lose_and_continue(cluster: &mut Cluster, database: &Path, commits: i64) -> Vec<ListedObject> {
    lose(cluster, database, commits);
    let before = stored(cluster, "app/@");
    cluster.start_agent();
    cluster.sync_until_done("app", "all", TIMEOUT);
    before
}

/// What the first destination stores below `prefix`.
fn stored(cluster: &Cluster, prefix: &str) -> Vec<ListedObject> {
    seawall_host::real::install();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(FileDestination::new(&cluster.path("one")).list(prefix)).unwrap()
}

/// Waits until the page hashes are stored, and returns where.
fn hashes(cluster: &Cluster) -> PathBuf {
    let mut digest = None;
    wait_for("the page hashes", TIMEOUT, || {
        let lists = stored(cluster, "app/@hashes/").into_iter();
        digest = lists.filter_map(|object| Some(object.name.strip_suffix(".sha256")?.to_owned())).next_back();
        digest.is_some()
    });
    cluster.path("one").join(digest.unwrap())
}

/// How many bytes the first destination has got since it had these objects.
fn uploaded_bytes(cluster: &Cluster, before: &[ListedObject]) -> u64 {
    let is_new = |object: &ListedObject| before.iter().all(|known| known.name != object.name);
    stored(cluster, "app/@").into_iter().filter(is_new).map(|object| object.size).sum()
}

/// Restores from the first destination, and checks that this gives that many `commits`.
fn restore(cluster: &Cluster, commits: i64) -> PathBuf {
    let source = format!("file://{}/app", cluster.path("one").display());
    let restored = cluster.restore(&source, &["--identity", cluster.path("key.txt").to_str().unwrap()]).unwrap();
    Contents::read(&restored).unwrap().assert_equals(&Contents::after(SEED, commits), &source);
    restored
}

#[test]
fn only_the_difference_is_uploaded_unless_the_page_hashes_are_damaged() {
    let (mut cluster, database) = shipped(FILLER_BYTES);
    hashes(&cluster);
    let before = lose_and_continue(&mut cluster, &database, 5);
    // The nodes verify the objects of the lost cluster by their digests, and would upload a snapshot if that failed.
    wait_for("a verification", TIMEOUT, || {
        let status = stdout(&seawall(["status", "--json", "--cluster", &cluster.addresses()]));
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        let verification = &status["databases"][0]["destinations"][0]["verification"];
        verification["ok"] == true && verification["txid"].as_u64() > Some(0)
    });
    assert!(uploaded_bytes(&cluster, &before) < FILLER_BYTES / 10);

    // A restore passes the key on too.
    let restored = cluster.path("restored-app.db");
    fs::rename(restore(&cluster, 5), &restored).unwrap();
    let before = lose_and_continue(&mut cluster, &restored, 5);
    assert!(uploaded_bytes(&cluster, &before) < FILLER_BYTES / 10);
    restore(&cluster, 10);

    let list = hashes(&cluster);
    let mut damaged = fs::read(&list).unwrap();
    *damaged.last_mut().unwrap() ^= 1;
    fs::remove_file(&list).unwrap();
    fs::write(&list, damaged).unwrap();
    let before = lose_and_continue(&mut cluster, &restored, 5);
    assert!(uploaded_bytes(&cluster, &before) > FILLER_BYTES);
    restore(&cluster, 15);
}

#[test]
fn after_the_loss_of_the_private_key_a_new_one_is_enough_to_restore() {
    let (mut cluster, database) = shipped(FILLER_BYTES);
    hashes(&cluster);
    lose_and_continue(&mut cluster, &database, 5);
    cluster.replace_destination(RECIPIENT, NEW_RECIPIENT);
    lose_and_continue(&mut cluster, &database, 5);
    // The old key must not give an old state.
    let source = format!("file://{}/app", cluster.path("one").display());
    let error = cluster.restore(&source, &["--identity", cluster.path("key.txt").to_str().unwrap()]).unwrap_err();
    assert!(error.contains("encrypted for other recipients"), "{error}");
    fs::write(cluster.path("key.txt"), NEW_IDENTITY).unwrap();
    restore(&cluster, 10);
}

#[test]
fn a_database_for_other_recipients_does_not_keep_the_others_from_being_restored() {
    let (cluster, database) = shipped(1);
    application::write(&database, SEED, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    let mut other = Cluster::new(1, "");
    other.encrypt_destinations();
    other.replace_destination(RECIPIENT, NEW_RECIPIENT);
    other.ship();
    other.sync_until_done("app", "all", TIMEOUT);
    fs::rename(other.path("one/app"), cluster.path("one/another")).unwrap();

    let [place, key, all] = ["one", "key.txt", "all"].map(|name| cluster.path(name).display().to_string());
    let (url, text) = (format!("file://{place}"), |bytes| String::from_utf8(bytes).unwrap());
    let listed = text(seawall(["databases", "--identity", &key, &url]).stdout);
    assert!(listed.contains("\napp ") && listed.contains("\nanother "), "{listed}");
    let error = text(seawall(["restore", "--all", "-o", &all, "--identity", &key, &url]).stderr);
    assert!(error.contains("1 of 2 databases") && error.contains("encrypted for other recipients"), "{error}");
    assert_eq!(application::read_commits(&cluster.path("all/app.db")), 5);
}

#[test]
fn the_page_hashes_of_an_earlier_generation_help_if_the_last_one_has_none() {
    let (mut cluster, database) = shipped(FILLER_BYTES);
    let first = hashes(&cluster);
    lose_and_continue(&mut cluster, &database, 5);
    assert_eq!(hashes(&cluster), first);
    let before = lose_and_continue(&mut cluster, &database, 5);
    assert!(uploaded_bytes(&cluster, &before) < FILLER_BYTES / 10);
    restore(&cluster, 10);
}

#[test]
fn a_copy_without_a_note_has_no_key_to_compare_and_is_refused_until_it_is_chosen() {
    let (mut cluster, database) = shipped(1);
    application::write(&database, SEED, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    let copy = cluster.path("copy.db");
    fs::write(&copy, fs::read(restore(&cluster, 5)).unwrap()).unwrap();
    lose(&mut cluster, &copy, 0);
    cluster.start_agent();
    let advice = "start once with `";
    wait_for("the refusal", TIMEOUT, || cluster.log_of("agent").contains(advice));
    let said = cluster.log_of("agent");
    let (flags, _) = said.split_once(advice).unwrap().1.split_once('`').unwrap();
    cluster.take_agent().kill();
    cluster.start_agent_with(&flags.split(' ').collect::<Vec<_>>());
    application::write(&copy, SEED, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    restore(&cluster, 10);
}

#[test]
fn a_missing_private_key_is_not_taken_for_a_destination_that_is_away() {
    let plain = "{ name: plain, url: \"file://../plain\" }";
    let safe = format!("{{ name: safe, url: \"file://../safe\", encrypt: {{ recipients: [ {RECIPIENT} ] }} }}");
    let both = format!("{plain}, {safe}");
    let directory = tempfile::tempdir().unwrap();
    let machine = |name: &str, databases: &str, destinations: &str| {
        let machine = directory.path().join(name);
        fs::create_dir_all(&machine).unwrap();
        let yaml = format!("databases: [ \"{databases}\" ]\ndestinations: [ {destinations} ]\n");
        fs::write(machine.join("seawall.yml"), yaml).unwrap();
        machine
    };
    // Only the encrypted destination gets the last commits. A machine that has its files needs no key.
    application::create(&machine("old", "app.db", &both).join("app.db"));
    for destinations in [&both, &safe] {
        let old = machine("old", "app.db", destinations);
        application::write(&old.join("app.db"), SEED, Some(3));
        stdout(&seawall_in(&old, &["run", "--", "true"]));
    }

    for (name, databases) in [("listed", "app.db"), ("found", "*.db")] {
        let new = machine(name, databases, &both);
        fs::write(new.join("wrong"), NEW_IDENTITY).unwrap();
        fs::write(new.join("right"), IDENTITY).unwrap();
        let start = |flags: &[&str]| seawall_in(&new, &[&["run"], flags, &["--", "touch", "started"]].concat());
        for flags in [&[][..], &["--identity", "wrong"]] {
            let restore = ["restore", "-o", "app.db", "file://../plain/app.db", "file://../safe/app.db"];
            let restore_all = ["restore", "--all", "-o", "all", "file://../plain", "file://../safe"];
            let command = |arguments: &[&str]| seawall_in(&new, &[arguments, flags].concat());
            for refused in [start(flags), command(&restore), command(&restore_all)] {
                let said = String::from_utf8_lossy(&refused.stderr);
                let error = said.lines().last().unwrap();
                assert_eq!(refused.status.code(), Some(1), "{said}");
                assert!(error.contains("private key") && error.contains("--identity"), "{said}");
                assert!(!said.contains("waiting for a"), "{said}");
                assert!(!new.join("started").exists() && !new.join("app.db").exists());
            }
        }
        stdout(&start(&["--identity", "right"]));
        assert_eq!(application::read_commits(&new.join("app.db")), 6);
    }
}
