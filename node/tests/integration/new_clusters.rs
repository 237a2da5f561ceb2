//! How the history of a database goes on after the loss of a cluster, or next to another one. With real processes.

use std::fs;
use std::time::Duration;

use testkit::history::History;

use crate::support::application::{self, Contents};
use crate::support::copies::{SEED, assert_refused, compare, duplicate, stopped};
use crate::support::encryption::IDENTITY;
use crate::support::{Advice, Cluster, seawall, stdout, wait_for, words};

const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn a_new_cluster_continues_at_the_same_destinations() {
    let (mut cluster, database) = Cluster::shipping("");
    application::write(&database, SEED, Some(40));
    cluster.sync_until_done("app", "all", TIMEOUT);
    let before = application::read_commits(&database);
    let source = format!("file://{}/app", cluster.path("one").display());
    let txid = cluster.sync_until_done("app", "quorum", TIMEOUT);

    // Everything except the destinations is lost.
    cluster.take_agent().kill();
    cluster.lose_nodes();
    let restored = cluster.restore(&source, &[]).unwrap();
    for suffix in ["-wal", "-shm"] {
        let _ = fs::remove_file(cluster.path(&format!("app.db{suffix}")));
    }
    fs::rename(restored, &database).unwrap();
    cluster.start_nodes();
    cluster.wait_for_leader();
    cluster.start_agent();
    application::write(&database, SEED, Some(10));
    // The lost cluster had several nodes.
    wait_for("the refusal", TIMEOUT, || {
        cluster.sync("app", "all", "10s").unwrap_err().contains("once with `--take-over`")
    });
    cluster.take_agent().terminate(TIMEOUT);
    cluster.start_agent_with(&["--take-over"]);
    cluster.sync_until_done("app", "all", TIMEOUT);
    assert!(application::read_commits(&database) > before);
    compare(&cluster, &database);

    // The txids go on, and the earlier ones still mean the same.
    assert!(cluster.sync_until_done("app", "quorum", TIMEOUT) > txid);
    let old = cluster.restore(&source, &["--txid", &txid.to_string()]).unwrap();
    Contents::read(&old).unwrap().assert_equals(&Contents::after(SEED, before), "the first cluster's last state");
    let history = stdout(&seawall(["history", "--details", &source]));
    assert_eq!(history.matches("/app.db").count(), 2, "both generations: {history}");
}

#[test]
fn a_destination_that_has_missed_a_whole_cluster_is_continued_by_the_next() {
    for is_encrypted in [false, true] {
        let mut cluster = Cluster::new(1, "");
        if is_encrypted {
            cluster.encrypt_destinations();
        }
        let database = cluster.ship();
        let (one, saved, key) = (cluster.path("one"), cluster.path("saved"), cluster.path("key.txt"));
        let commit_and_lose = |cluster: &mut Cluster| {
            application::write(&database, SEED, Some(5));
            cluster.sync_until_done("app", "all", TIMEOUT);
            cluster.take_agent().kill();
            cluster.lose_nodes();
        };
        commit_and_lose(&mut cluster);
        duplicate(&one, saved.clone());
        cluster.start_nodes();
        cluster.start_agent();
        commit_and_lose(&mut cluster);
        let meanwhile = jiff::Timestamp::now().to_string();
        fs::remove_dir_all(&one).unwrap();
        fs::rename(saved, one).unwrap();
        cluster.start_nodes();
        cluster.start_agent();
        cluster.sync_until_done("app", "quorum", TIMEOUT);
        commit_and_lose(&mut cluster);

        fs::write(&key, IDENTITY).unwrap();
        let restore = |destination: &str, options: &[&str]| {
            let source = format!("file://{}/app", cluster.path(destination).display());
            let identity = if is_encrypted { vec!["--identity", key.to_str().unwrap()] } else { Vec::new() };
            Contents::read(&cluster.restore(&source, &[options, &identity].concat()).unwrap()).unwrap()
        };
        for destination in ["one", "two"] {
            restore(destination, &[]).assert_equals(&Contents::after(SEED, 15), destination);
        }
        assert_eq!(restore("two", &["--timestamp", &meanwhile]).commits, 10);
    }
}

#[test]
fn a_cluster_does_not_take_the_objects_of_another_one_for_its_history() {
    let (ours, database) = Cluster::shipping("");
    application::write(&database, SEED, Some(20));
    ours.sync_until_done("app", "all", TIMEOUT);
    let (theirs, junk) = Cluster::shipping("");
    application::write(&junk, SEED + 1, Some(5));
    theirs.sync_until_done("app", "all", TIMEOUT);
    for object in fs::read_dir(theirs.path("one/app/@0")).unwrap().map(Result::unwrap) {
        fs::rename(object.path(), ours.path("one/app/@0").join(object.file_name())).unwrap();
    }

    // Nothing at the destination tells whose they are, but a request to the cluster means its own history.
    let node = format!("seawall://{}/app", ours.addresses());
    let restored = ours.restore(&node, &["--timestamp", "2100-01-01T00:00:00Z"]).unwrap();
    Contents::read(&restored).unwrap().assert_equals(&Contents::after(SEED, 20), &node);
}

#[test]
fn a_forged_snapshot_at_one_destination_does_not_overrule_the_cluster() {
    let (cluster, _) = stopped();
    let (name, bytes) = History::random(100, SEED).snapshot(100);
    let forged = cluster.path(&format!("two/app/{name}"));
    fs::create_dir_all(forged.parent().unwrap()).unwrap();
    fs::write(forged, bytes).unwrap();

    let config = cluster.path("node1.yml").display().to_string();
    let restore = |more: &[&str]| cluster.restore("app", &[more, &["--config", &config, "--database"]].concat());
    let error = restore(&[]).unwrap_err();
    assert!(error.contains("Restore from the one that you trust"), "{error}");
    assert_eq!(application::read_commits(&restore(&["--destination", "one"]).unwrap()), 5);
    assert!(restore(&["--destination", "three"]).unwrap_err().contains("choose one of [one, two]"));
}

#[test]
fn of_two_clusters_at_an_encrypted_destination_the_later_one_is_refused_until_somebody_chooses_it() {
    let shared = tempfile::tempdir().unwrap();
    let [mut earlier, mut later] = [(); 2].map(|()| {
        let mut cluster = Cluster::new(1, "");
        std::os::unix::fs::symlink(shared.path(), cluster.path("one")).unwrap();
        cluster.encrypt_destinations();
        cluster
    });
    let (database, other) = (earlier.ship(), later.path("app.db"));
    earlier.sync_until_done("app", "all", TIMEOUT);
    application::create(&other);
    application::write(&other, SEED + 1, Some(3));
    later.start_nodes();
    let refusal = assert_refused(&mut later, &other);
    application::write(&database, SEED, Some(1));
    earlier.sync("app", "all", "60s").unwrap();

    later.start_agent_with(&words(&Advice::of(&refusal).keep));
    later.sync_until_done("app", "all", TIMEOUT);
    application::write(&database, SEED, Some(1));
    assert!(earlier.sync("app", "all", "60s").unwrap_err().contains("another machine took over"));
}

#[test]
fn a_new_cluster_does_not_continue_in_a_directory_that_is_not_mounted() {
    let mut cluster = Cluster::new(1, "");
    cluster.replace_destination("/one\"", "/mount/seawall/one\"");
    let database = cluster.ship();
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().kill();
    cluster.lose_nodes();
    let (mounted, away) = (cluster.path("mount/seawall"), cluster.path("away"));
    fs::rename(&mounted, &away).unwrap();
    application::write(&database, SEED, Some(5));
    cluster.start_nodes();
    cluster.start_agent();
    wait_for("the warning", TIMEOUT, || cluster.log_of("node1").contains("does not exist: mount it"));
    assert!(!mounted.exists());
    fs::rename(&away, &mounted).unwrap();
    cluster.sync_until_done("app", "all", TIMEOUT);
    let restored = cluster.restore(&format!("file://{}/one/app", mounted.display()), &[]).unwrap();
    assert_eq!(application::read_commits(&restored), 5);
}
