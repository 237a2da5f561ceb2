//! Copies of a database's file, and what a cluster does with them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use seawall_host::local;
use seawall_proto::FILE_NOTE;
use seawall_proto::v1::FileNote;

use super::application::{self, Contents};
use super::{Cluster, stdout, wait_for};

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

pub fn note_of(database: &Path) -> FileNote {
    FileNote::from_attribute(local::attribute(database, FILE_NOTE))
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
        error.contains("is not shipped")
    });
    cluster.take_agent().kill();
    error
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
    assert_eq!(note_of(&mounted).inode, local::stat(&mounted).unwrap().unwrap().identity.inode);
    mounted
}

/// Loses the cluster, and begins another with `database` while the directory of the destination "one" is not mounted,
/// and "two" is empty. Returns what a restore from "one" does after it is back.
pub fn restore_after_a_blind_start(cluster: &mut Cluster, database: &Path) -> Result<PathBuf, String> {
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
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.restore(&format!("file://{}/app", cluster.path("mount/point/one").display()), &[])
}
