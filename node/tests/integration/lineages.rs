//! Which history of a database continues after the loss of a cluster, or next to another one. With real processes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use prost::Message;
use seawall_host::local;
use seawall_proto::FILE_NOTE;
use seawall_proto::v1::FileNote;

use crate::support::application::{self, Contents};
use crate::support::copies::{SEED, compare, duplicate, note_of, ship, stopped};
use crate::support::encryption::IDENTITY;
use crate::support::{Cluster, seawall, stdout, wait_for};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Moves the lineages of a database to another directory, without their records.
fn move_lineages(from: &Path, to: &Path) {
    for lineage in fs::read_dir(from).unwrap().map(Result::unwrap).filter(|it| it.file_name() != "@generations") {
        fs::rename(lineage.path(), to.join(lineage.file_name())).unwrap();
    }
}

#[test]
fn a_new_cluster_continues_at_the_same_destinations() {
    let (mut cluster, database) = Cluster::shipping("");
    application::write(&database, SEED, Some(40));
    cluster.sync_until_done("app", "all", TIMEOUT);
    let before = application::read_commits(&database);
    let source = format!("file://{}/app", cluster.path("one").display());
    let lineage_before = cluster.sync("app", "quorum", "10s").unwrap()["lineage"].clone();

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

    // The earlier history is still there, and is reported as continued.
    let lineage_before = lineage_before.as_str().unwrap();
    let old = cluster.restore(&source, &["--lineage", lineage_before]).unwrap();
    Contents::read(&old).unwrap().assert_equals(&Contents::after(SEED, before), "the first lineage");
    let history = stdout(&seawall(["history", &source]));
    assert!(history.contains(&format!("continues {lineage_before} after txid")), "{history}");
}

#[test]
fn a_cluster_that_is_lost_before_it_uploads_anything_leaves_no_gap_in_the_line_of_descent() {
    let mut cluster = Cluster::new(1, "");
    let database = cluster.ship();
    application::write(&database, SEED, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    let lose = |cluster: &mut Cluster| {
        cluster.take_agent().kill();
        cluster.lose_nodes();
    };
    let start = |cluster: &mut Cluster| {
        cluster.start_nodes();
        cluster.start_agent();
        application::write(&database, SEED, Some(5));
        cluster.sync_until_done("app", "all", TIMEOUT);
    };
    lose(&mut cluster);
    start(&mut cluster);
    let lineage = cluster.sync("app", "all", "10s").unwrap()["lineage"].as_str().unwrap().to_owned();
    let meanwhile = jiff::Timestamp::now().to_string();
    lose(&mut cluster);
    // One destination got nothing from that cluster.
    fs::remove_dir_all(cluster.path(&format!("one/app/@{lineage}"))).unwrap();
    start(&mut cluster);
    compare(&cluster, &database);

    let warnings_of = |destination: &str| {
        let source = format!("file://{}/app", cluster.path(destination).display());
        let output = cluster.path(&format!("{destination}.db")).display().to_string();
        let restored = seawall(["restore", "--timestamp", &meanwhile, "-o", &output, &source]);
        stdout(&restored);
        String::from_utf8(restored.stderr).unwrap()
    };
    assert!(warnings_of("one").contains(&format!("has nothing of lineage {lineage}")));
    assert!(!warnings_of("two").contains("has nothing of"));
}

#[test]
fn a_restore_from_an_encrypted_destination_bridges_such_a_gap_too() {
    let mut cluster = Cluster::new(1, "");
    cluster.encrypt_destinations();
    let database = cluster.ship();
    for round in 0..3 {
        application::write(&database, SEED, Some(5));
        cluster.sync_until_done("app", "all", TIMEOUT);
        let lineage = cluster.sync("app", "all", "10s").unwrap()["lineage"].as_str().unwrap().to_owned();
        cluster.take_agent().kill();
        cluster.lose_nodes();
        if round == 1 {
            fs::remove_dir_all(cluster.path(&format!("one/app/@{lineage}"))).unwrap();
        }
        if round < 2 {
            cluster.start_nodes();
            cluster.start_agent();
        }
    }
    let (key, source) = (cluster.path("key.txt"), format!("file://{}/app", cluster.path("one").display()));
    fs::write(&key, IDENTITY).unwrap();
    let restored = cluster.restore(&source, &["--identity", key.to_str().unwrap()]).unwrap();
    Contents::read(&restored).unwrap().assert_equals(&Contents::after(SEED, 15), &source);
}

#[test]
fn a_parent_that_arrives_late_is_a_fork_unless_the_same_file_went_on() {
    for is_copy in [true, false] {
        let (mut cluster, original) = stopped();
        let copy = duplicate(&original, cluster.path("copy.db"));
        let lagging = FileNote { stopped_at: 0, ..note_of(&original) };
        ship(&mut cluster, &original, 5);
        cluster.take_agent().kill();
        local::set_attribute(&original, FILE_NOTE, &lagging.encode_to_vec()).unwrap();
        cluster.lose_nodes();
        fs::rename(cluster.path("one/app"), cluster.path("late")).unwrap();
        fs::remove_dir_all(cluster.path("two/app")).unwrap();
        cluster.start_nodes();
        ship(&mut cluster, if is_copy { &copy } else { &original }, 3);
        move_lineages(&cluster.path("late"), &cluster.path("one/app"));
        let restored = cluster.restore(&format!("file://{}/app", cluster.path("one").display()), &[]);
        if is_copy {
            assert!(restored.unwrap_err().contains("with --lineage:"));
        } else {
            assert_eq!(application::read_commits(&restored.unwrap()), 13);
        }
    }
}

#[test]
fn a_cluster_that_shares_a_place_is_not_taken_for_a_successor() {
    let (ours, database) = Cluster::shipping("");
    application::write(&database, SEED, Some(20));
    ours.sync_until_done("app", "all", TIMEOUT);
    let (theirs, junk) = Cluster::shipping("");
    application::write(&junk, SEED + 1, Some(5));
    theirs.sync_until_done("app", "all", TIMEOUT);
    move_lineages(&theirs.path("one/app"), &ours.path("one/app"));

    let source = format!("file://{}/app", ours.path("one").display());
    let asked = ours.restore(&source, &[]).unwrap_err();
    assert!(asked.contains("with --lineage:"), "{asked}");
    // A request to the cluster means that cluster's own history.
    let node = format!("seawall://{}/app", ours.addresses());
    let restored = ours.restore(&node, &["--timestamp", "2100-01-01T00:00:00Z"]).unwrap();
    Contents::read(&restored)
        .unwrap()
        .assert_equals(&Contents::after(SEED, application::read_commits(&database)), &node);
}

#[test]
fn of_two_clusters_at_an_encrypted_destination_the_later_one_takes_over_and_both_say_so() {
    let shared = tempfile::tempdir().unwrap();
    let mut both = [(); 2].map(|()| Cluster::new(1, ""));
    let databases = both.each_mut().map(|cluster| {
        // So the objects are listed every three seconds, but verified only once in this test.
        cluster.replace_destination("name: one,", "name: one, verify-interval: 5m,");
        std::os::unix::fs::symlink(shared.path(), cluster.path("one")).unwrap();
        cluster.encrypt_destinations();
        let database = cluster.ship();
        cluster.sync_until_done("app", "all", TIMEOUT);
        database
    });
    wait_for("the later one reports the other", TIMEOUT, || {
        databases.iter().for_each(|database| application::write(database, SEED, Some(1)));
        assert!(both[0].sync("app", "all", "60s").unwrap_err().contains("another machine took over"));
        both[1].sync_until_done("app", "all", TIMEOUT);
        both[1].log_of("node1").contains("another cluster has also uploaded")
    });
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
