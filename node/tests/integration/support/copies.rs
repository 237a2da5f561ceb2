//! Copies of a database's file, and what a cluster does with them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use seawall_history::{Inode, Note};
use seawall_host::local;
use seawall_proto::FILE_NOTE;

use super::application::{self, Contents};
use super::{Advice, Cluster, options_to_start_with, stdout, wait_for, words};

/// The seed of the application's commits.
pub const SEED: u64 = 31;
const TIMEOUT: Duration = Duration::from_secs(120);

/// A single node that has a database with some commits, whose agent has stopped cleanly.
pub fn stopped() -> (Cluster, PathBuf) {
    let mut cluster = Cluster::new(1, "");
    let database = cluster.ship();
    application::write(&database, SEED, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().terminate(TIMEOUT);
    (cluster, database)
}

/// Copies a database with its note. A file at `copy` keeps its inode.
pub fn duplicate(original: &Path, copy: PathBuf) -> PathBuf {
    let wal = |database: &Path| PathBuf::from(format!("{}-wal", database.display()));
    if wal(original).exists() {
        fs::copy(wal(original), wal(&copy)).unwrap();
    }
    stdout(&Command::new("cp").args(["-a", "--no-preserve=links"]).args([original, &copy]).output().unwrap());
    copy
}

pub fn note_of(database: &Path) -> Note {
    Note::from_attribute(local::attribute(database, FILE_NOTE))
}

pub fn set_note(database: &Path, note: &Note) {
    local::set_attribute(database, FILE_NOTE, &note.to_attribute()).unwrap();
}

/// The txid in the note of `database`; 0 if it has none.
pub fn noted_txid(database: &Path) -> u64 {
    note_of(database).state.map_or(0, |state| state.txid().0)
}

/// The note of `database` as it was while its agent ran, and as a crash would have left it.
pub fn note_in_use(database: &Path) -> Note {
    let stat = local::stat(database).unwrap().unwrap();
    Note { inode: Some(Inode { number: stat.identity.inode, created_ns: stat.created_ns }), ..note_of(database) }
}

/// Starts the agent with `database` after some more commits, and checks that the cluster follows it.
pub fn ship(cluster: &mut Cluster, database: &Path, commits: i64) {
    application::write(database, SEED, Some(commits));
    cluster.move_database(database.to_owned());
    cluster.start_agent();
    cluster.sync_until_done("app", "all", TIMEOUT);
    compare(cluster, database);
}

/// Returns the reason.
pub fn assert_refused(cluster: &mut Cluster, database: &Path) -> String {
    cluster.move_database(database.to_owned());
    cluster.start_agent();
    let mut error = String::new();
    wait_for("the refusal", TIMEOUT, || {
        error = cluster.sync("app", "quorum", "1s").unwrap_err();
        error.contains("does not continue the newest state")
    });
    cluster.take_agent().kill();
    error
}

/// Follows the advice in the `refusal` of `database` that takes the backup's state, which has so many `commits`.
pub fn take_the_backup(cluster: &mut Cluster, database: &Path, refusal: &str, commits: i64) {
    let advice = Advice::of(refusal);
    advice.restore(cluster.directory.path());
    assert_eq!(application::read_commits(database), commits);
    application::write(database, SEED, Some(1));
    cluster.start_agent_with(&words(&advice.then));
    cluster.sync_until_done("app", "all", TIMEOUT);
    compare(cluster, database);
}

/// Follows the advice that keeps the file's state.
pub fn keep_the_file(cluster: &mut Cluster, database: &Path, refusal: &str) {
    cluster.start_agent_with(&words(&Advice::of(refusal).keep));
    cluster.sync_until_done("app", "all", TIMEOUT);
    compare(cluster, database);
}

/// Checks that the cluster's destinations restore exactly what the application has.
pub fn compare(cluster: &Cluster, database: &Path) {
    let commits = application::read_commits(database);
    for destination in ["one", "two"] {
        let source = format!("file://{}/app", cluster.path(destination).display());
        let restored = Contents::read(&cluster.restore(&source, &[]).unwrap()).unwrap();
        restored.assert_equals(&Contents::after(SEED, commits), &source);
    }
}

/// Turns the file at `original` into one on a disk in another machine: it keeps its inode, but has another path, and
/// the content and the note of `snapshot`.
pub fn mount(original: &Path, snapshot: &Path, name: &str) -> PathBuf {
    let mounted = original.with_file_name(name);
    fs::hard_link(original, &mounted).unwrap();
    let mounted = duplicate(snapshot, mounted);
    assert!(note_of(&mounted).inode.is_none_or(|noted| Some(noted) == note_in_use(&mounted).inode));
    mounted
}

/// Loses the cluster, and begins another with `database` while the directory of the destination "one" is not mounted,
/// and "two" is empty. Then "one" comes back.
pub fn start_blind(cluster: &mut Cluster, database: &Path) {
    cluster.lose_nodes();
    fs::create_dir(cluster.path("away")).unwrap();
    for name in ["one", "two"] {
        fs::rename(cluster.path(name), cluster.path(&format!("away/{name}"))).unwrap();
    }
    cluster.replace_destination("/one\"", "/mount/point/one\"");
    application::write(database, SEED, Some(3));
    cluster.move_database(database.to_owned());
    cluster.start_nodes();
    cluster.start_agent();
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    fs::create_dir(cluster.path("mount")).unwrap();
    fs::rename(cluster.path("away"), cluster.path("mount/point")).unwrap();
}

/// The number of commits that "one" restores after [`start_blind`].
pub fn commits_at_the_mount(cluster: &Cluster) -> i64 {
    let source = format!("file://{}/app", cluster.path("mount/point/one").display());
    application::read_commits(&cluster.restore(&source, &[]).unwrap())
}

/// Checks that "one" keeps its `commits` after [`start_blind`], until the advice replaces them with `database`.
pub fn assert_the_mount_needs_a_choice(cluster: &mut Cluster, database: &Path, commits: i64) {
    let mut error = String::new();
    wait_for("the refusal", TIMEOUT, || {
        error = cluster.sync("app", "all", "10s").unwrap_err();
        error.contains("--make-newest")
    });
    assert!(cluster.status().unwrap()["summary"].as_str().unwrap().contains("--make-newest"));
    assert_eq!(commits_at_the_mount(cluster), commits);
    cluster.take_agent().terminate(TIMEOUT);
    cluster.start_agent_with(&words(&options_to_start_with(&error)));
    wait_for("the choice", TIMEOUT, || cluster.sync("app", "all", "10s").is_ok());
    assert_eq!(commits_at_the_mount(cluster), application::read_commits(database));
}
