//! `seawall databases remove`, with real processes.

use std::time::Duration;

use serde_json::Value;

use crate::support::{Cluster, application, seawall, stdout, wait_for};

const TIMEOUT: Duration = Duration::from_secs(60);

fn remove(cluster: &Cluster, more: &[&str]) -> Result<Value, String> {
    let addresses = cluster.addresses();
    let arguments = ["databases", "remove", "app", "--cluster", &addresses, "--json"];
    let output = seawall(arguments.iter().chain(more));
    match output.status.success() {
        true => Ok(serde_json::from_str(&stdout(&output)).unwrap()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}

fn databases(cluster: &Cluster) -> Vec<String> {
    let status = cluster.status().unwrap();
    let names = status["databases"].as_array().unwrap().iter();
    names.map(|database| database["name"].as_str().unwrap().to_owned()).collect()
}

/// All files in a directory, at any depth.
fn files(directory: &std::path::Path) -> Vec<std::path::PathBuf> {
    let Ok(entries) = std::fs::read_dir(directory) else { return Vec::new() };
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

fn images(cluster: &Cluster, index: usize) -> Vec<std::path::PathBuf> {
    files(&cluster.path(&format!("n{}/images", index + 1)))
}

#[test]
fn a_removed_database_leaves_nothing_behind_and_can_come_again() {
    let (mut cluster, database) = Cluster::shipping("");
    application::write(&database, 1, Some(20));
    cluster.sync_until_done("app", "all", TIMEOUT);
    let refused = remove(&cluster, &[]).unwrap_err();
    assert!(refused.contains("ships `app`"), "{refused}");
    cluster.take_agent().terminate(TIMEOUT);

    // The removal is scheduled and then cancelled, once by a command, and once because an agent ships the database
    // again.
    assert!(remove(&cluster, &["--after", "1h"]).unwrap()["removal"].is_string());
    let shown = cluster.status().unwrap();
    assert!(shown["databases"][0]["removal"].is_string(), "{shown}");
    assert!(remove(&cluster, &["--cancel"]).unwrap()["removal"].is_null());
    remove(&cluster, &["--after", "1h"]).unwrap();
    cluster.start_agent();
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    assert!(cluster.status().unwrap()["databases"][0]["removal"].is_null());
    cluster.take_agent().terminate(TIMEOUT);

    // One node is down, and learns of the removal when it comes back.
    let away = (cluster.wait_for_leader() + 1) % 3;
    cluster.take_node(away).terminate(TIMEOUT);
    assert!(!images(&cluster, away).is_empty());
    wait_for("the removal", TIMEOUT, || remove(&cluster, &["--after", "0s", "--at-destinations"]).is_ok());
    wait_for("no database", TIMEOUT, || databases(&cluster).is_empty());
    cluster.start_node(away);
    wait_for("no image", TIMEOUT, || (0..3).all(|index| images(&cluster, index).is_empty()));
    // The record of the removal stays for a minute, in case an upload arrives late.
    wait_for("no object", 3 * TIMEOUT, || {
        ["one", "two"].iter().all(|destination| files(&cluster.path(destination).join("app")).is_empty())
    });
    let metrics = cluster.http_get(cluster.wait_for_leader(), "/metrics");
    assert!(metrics.contains("seawall_raft_term") && !metrics.contains("database=\"app\""), "{metrics}");

    // The same file then becomes a new database.
    cluster.start_agent();
    cluster.sync_until_done("app", "all", TIMEOUT);
    for source in cluster.sources("app") {
        let restored = cluster.restore(&source, &[]).unwrap();
        assert_eq!(application::read_commits(&restored), 20, "{source}");
    }
}

#[test]
fn a_removed_database_is_not_among_all_of_the_cluster_although_its_backups_stay() {
    let mut cluster = Cluster::new(1, "");
    cluster.ship();
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().terminate(TIMEOUT);
    wait_for("the removal", TIMEOUT, || remove(&cluster, &["--after", "0s"]).is_ok());
    wait_for("no database", TIMEOUT, || databases(&cluster).is_empty());
    let all = cluster.path("all");
    let restore_all = |source: &str| seawall(["restore", "--all", "-o", all.to_str().unwrap(), source]);
    let output = restore_all(&format!("seawall://{}", cluster.address(0)));
    assert!(String::from_utf8_lossy(&output.stderr).contains("no database found"), "{output:?}");
    assert!(restore_all(&format!("file://{}", cluster.path("one").display())).status.success());
}
