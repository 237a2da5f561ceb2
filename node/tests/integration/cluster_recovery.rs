//! `seawall cluster recover` with real processes: a majority of the nodes is lost, and a remaining one continues, or a
//! new one with what the destinations have.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::Txid;
use seawall_proto::segment::{SegmentEncoder, SegmentHeader, SegmentIndex, SegmentKind};

use crate::support::application::{self, Contents};
use crate::support::{Cluster, seawall, stdout, wait_for};

pub const SEED: u64 = 23;
const TIMEOUT: Duration = Duration::from_secs(120);

pub fn recover(cluster: &Cluster, index: usize, arguments: &[&str]) -> Output {
    let config = cluster.path(&format!("node{}.yml", index + 1));
    let mut all = vec!["cluster", "recover", "--config", config.to_str().unwrap()];
    all.extend(arguments);
    seawall(all)
}

pub fn refused(output: &Output, words: &str) {
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && message.contains(words), "{output:?}");
}

/// Starts a recovery and kills it after a while. Returns whether it had already finished.
fn interrupted(cluster: &Cluster, index: usize, after: Duration) -> bool {
    let config = cluster.path(&format!("node{}.yml", index + 1));
    let mut command = Command::new(env!("CARGO_BIN_EXE_seawall"));
    command.args(["cluster", "recover", "--yes", "--config"]).arg(config);
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    std::thread::sleep(after);
    let ended = child.try_wait().unwrap().is_some();
    let _ = child.kill();
    child.wait().unwrap();
    ended
}

/// Checks that every source restores exactly what the application has.
pub fn compare(cluster: &Cluster, database: &Path) {
    let commits = application::read_commits(database);
    cluster.sync_until_done("app", "all", TIMEOUT);
    for source in cluster.sources("app") {
        let restored = cluster.restore(&source, &["--integrity-check", "full"]).unwrap();
        let contents = Contents::read(&restored).unwrap();
        contents.assert_equals(&Contents::after(SEED, contents.commits), &source);
        assert_eq!(contents.commits, commits, "{source}");
    }
}

pub fn says(cluster: &Cluster, name: &str, words: &str) {
    wait_for(&format!("{name} says `{words}`"), TIMEOUT, || cluster.log_of(name).contains(words));
}

#[test]
fn a_cluster_goes_on_from_the_one_node_that_is_left() {
    let (mut cluster, database) = Cluster::shipping("");
    application::write(&database, SEED, Some(50));
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    refused(&recover(&cluster, 0, &["--yes"]), "is in use by another process");

    cluster.kill_node(0);
    refused(&recover(&cluster, 0, &["--yes"]), "there is a majority as soon as this node is started");
    cluster.kill_node(1);
    cluster.kill_node(2);
    fs::remove_dir_all(cluster.path("n2")).unwrap();
    application::write(&database, SEED, Some(50));

    refused(&recover(&cluster, 1, &["--yes"]), "has no data of a cluster");
    refused(&recover(&cluster, 0, &[]), "confirm that these nodes are shut down for good: node 2 at ");
    let shown = stdout(&recover(&cluster, 0, &["--dry-run"]));
    assert!(shown.contains("NEWEST AT") && shown.contains("app "), "{shown}");
    for step in 0..12 {
        if interrupted(&cluster, 0, Duration::from_millis(4 * step * step)) {
            break;
        }
    }
    let done = stdout(&recover(&cluster, 0, &["--yes"]));
    assert!(done.contains("node 1 is the only member of the cluster test"), "{done}");
    assert!(stdout(&recover(&cluster, 0, &["--yes"])).starts_with("already: "));

    // The agent has been running all the time, and finds the recovered node.
    cluster.start_node_again(0);
    compare(&cluster, &database);

    // One of the other nodes was not lost after all.
    cluster.start_node_again(2);
    says(&cluster, "node3", "the cluster was recovered without node 3");
    wait_for("it is noted in the data directory", TIMEOUT, || cluster.path("n3").join("left-behind").exists());
    cluster.take_node(2).kill();
    cluster.start_node_again(2);
    assert!(!cluster.take_node(2).wait(TIMEOUT).success());
    says(&cluster, "node3", "so its data directory");
    refused(&recover(&cluster, 2, &["--yes"]), "the cluster was recovered without node 3");

    fs::remove_dir_all(cluster.path("n3")).unwrap();
    cluster.start_node_again(2);
    let (leader, third) = (cluster.address(0), cluster.address(2));
    stdout(&seawall(["cluster", "add-node", "3", &third, "--cluster", &leader]));
    stdout(&seawall(["cluster", "promote", "3", "--cluster", &leader]));
    application::write(&database, SEED, Some(20));
    // An agent that starts only now also finds the right cluster.
    cluster.take_agent().kill();
    cluster.start_agent();
    compare(&cluster, &database);
}

/// A cluster whose first node was killed after `seen` commits, and lacks the `missed` ones that destinations have. Also
/// returns the database and its last txid.
pub fn first_node_behind(seen: i64, missed: i64) -> (Cluster, PathBuf, u64) {
    let (mut cluster, database) = Cluster::shipping("");
    application::write(&database, SEED, Some(seen));
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.kill_node(0);
    application::write(&database, SEED, Some(missed));
    let last = cluster.sync_until_done("app", "all", TIMEOUT);
    (cluster, database, last)
}

#[test]
fn a_node_that_is_behind_the_destinations_goes_on_past_them() {
    let (mut cluster, database, before) = first_node_behind(20, 50);
    let then = jiff::Timestamp::now().to_string();

    // They are running, but cannot be reached.
    for index in [1, 2] {
        cluster.node(index).signal("-STOP");
    }
    let message = stdout(&recover(&cluster, 0, &["--yes"]));
    assert!(message.contains(&format!("txid {before}")), "{message}");
    cluster.start_node_again(0);
    cluster.wait_until_it_answers(0);
    for index in [1, 2] {
        cluster.node(index).signal("-CONT");
    }
    for name in ["node2", "node3"] {
        says(&cluster, name, "the cluster was recovered without node");
    }
    for index in [1, 2] {
        cluster.kill_node(index);
    }
    application::write(&database, SEED, Some(20));
    assert!(cluster.sync_until_done("app", "all", TIMEOUT) > before);
    compare(&cluster, &database);
    // What the other nodes had acknowledged can still be restored.
    let lost = format!("file://{}/app", cluster.path("one").display());
    let restored = cluster.restore(&lost, &["--txid", &before.to_string()]).unwrap();
    assert!(Contents::read(&restored).unwrap().commits >= 70);
    for source in cluster.sources("app") {
        let restored = cluster.restore(&source, &["--timestamp", &then]).unwrap();
        assert!(Contents::read(&restored).unwrap().commits >= 70, "{source}");
    }
    stdout(&seawall(["verify", "--deep", &lost]));
}

/// Continues the history of `app` in the directory of a destination by `txids`, as lost nodes would have. Returns the
/// last txid before that.
fn advance(destination: &Path, txids: u64) -> u64 {
    let folder = destination.join("app");
    let entries = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path());
    let files = entries(folder.clone()).flat_map(entries);
    let names = files.filter_map(|path| path.strip_prefix(&folder).ok()?.to_str()?.parse::<ObjectName>().ok());
    let newest = names.filter(|name| name.level == Level::Log).max_by_key(|name| name.last).unwrap();
    let bytes = fs::read(folder.join(newest.to_string())).unwrap();
    let end = *SegmentIndex::parse(&bytes).unwrap().summary();
    let (first, last, checksum) = (newest.last.next(), Txid(newest.last.0 + txids), end.checksum_after);
    let header = SegmentHeader { first, last, checksum_before: checksum, kind: SegmentKind::Log, ..end.header };
    let mut encoder = SegmentEncoder::new(header);
    for _ in 0..txids {
        encoder.commit(end.page_count, end.last_commit_time_ms, checksum).unwrap();
    }
    let name = ObjectName { first, last, ..newest };
    fs::write(folder.join(name.to_string()), encoder.finish().unwrap().0.concat()).unwrap();
    newest.last.0
}

#[test]
fn a_node_that_has_missed_very_many_commits_skips_their_txids() {
    const MISSED: u64 = 300_000;
    let (mut cluster, database) = Cluster::shipping("");
    application::write(&database, SEED, Some(20));
    let last = cluster.sync_until_done("app", "all", TIMEOUT);
    wait_for("every node has all commits", TIMEOUT, || {
        let nodes = cluster.status().and_then(|status| status["nodes"].as_array().cloned()).unwrap_or_default();
        nodes.len() == 3 && nodes.iter().all(|node| node["applied"] == nodes[0]["applied"])
    });
    (0..3).for_each(|index| cluster.kill_node(index));
    // Only one of the two destinations is ahead, so the other one gets the skip itself.
    assert_eq!(advance(&cluster.path("one"), MISSED), last);
    stdout(&recover(&cluster, 0, &["--yes"]));
    cluster.start_node_again(0);
    // The file has the content of the newest state, so the skip ends at its txid.
    wait_for("the skip", TIMEOUT, || cluster.sync_until_done("app", "all", TIMEOUT) == last + MISSED);
    application::write(&database, SEED, Some(20));
    compare(&cluster, &database);

    let [ahead, other] = ["one", "two"].map(|name| format!("file://{}/app", cluster.path(name).display()));
    let at = |source: &str, txid: u64| cluster.restore(source, &["--txid", &txid.to_string()]);
    for source in [&other, &format!("seawall://{}/app", cluster.address(0))] {
        assert_eq!(application::read_commits(&at(source, last + MISSED).unwrap()), 20);
    }
    let refusal = at(&other, last + 5).unwrap_err();
    assert!(refusal.contains(&format!("the nearest that can are {last} and {}", last + MISSED)), "{refusal}");
    at(&ahead, last + 5).unwrap();
    for source in [&ahead, &other] {
        stdout(&seawall(["verify", "--deep", source]));
    }
}

#[test]
fn the_older_state_of_a_recovered_node_does_not_become_the_newest_at_destinations() {
    let (mut cluster, _, last) = first_node_behind(5, 5);
    cluster.take_agent().kill();
    cluster.kill_node(1);
    cluster.kill_node(2);
    stdout(&recover(&cluster, 0, &["--yes"]));
    cluster.start_node_again(0);
    let node = cluster.address(0);
    wait_for("the status says why nothing is uploaded", TIMEOUT, || {
        let status = seawall(["status", "--cluster", &node]);
        String::from_utf8_lossy(&status.stdout).contains(&format!(" has txid {last} of app, which the cluster lost"))
    });
    // The node knows that it may lag, so it gives what the destinations have.
    let newest = cluster.restore(&format!("seawall://{node}/app"), &[]).unwrap();
    assert_eq!(application::read_commits(&newest), 10);

    // The database's file is lost too.
    let restored = cluster.restore(&format!("file://{}/app", cluster.path("one").display()), &[]).unwrap();
    assert_eq!(application::read_commits(&restored), 10);
    cluster.move_database(restored.clone());
    cluster.start_agent();
    compare(&cluster, &restored);

    // A node that is still to be added shows the databases too.
    fs::remove_dir_all(cluster.path("n2")).unwrap();
    cluster.start_node_again(1);
    wait_for("the list of databases", TIMEOUT, || {
        String::from_utf8_lossy(&seawall(["databases", "--cluster", &cluster.address(1)]).stdout).contains("\napp ")
    });
}

#[test]
fn a_recovery_names_databases_that_its_node_has_never_heard_of() {
    let (mut cluster, _) = Cluster::shipping("");
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.kill_node(0);
    cluster.take_agent().kill();
    let later = cluster.path("later.db");
    application::create(&later);
    cluster.add_database(later, "later");
    cluster.start_agent();
    cluster.sync_until_done("later", "all", TIMEOUT);
    (1..3).for_each(|index| cluster.kill_node(index));
    let plan = stdout(&recover(&cluster, 0, &["--dry-run", "--json"]));
    let plan: serde_json::Value = serde_json::from_str(&plan).unwrap();
    let database = &plan["databases"][1];
    assert!(database["name"] == "later" && database["txid"] == 0 && database["newest_at"] == "one", "{plan}");
}

#[test]
fn without_any_node_agents_follow_the_cluster_that_continues_from_its_destinations() {
    let (mut cluster, database) = Cluster::shipping("");
    application::write(&database, SEED, Some(50));
    cluster.sync_until_done("app", "all", TIMEOUT);
    let away = cluster.path("away");
    fs::create_dir(&away).unwrap();
    for index in 0..3 {
        cluster.kill_node(index);
        let name = format!("n{}", index + 1);
        fs::rename(cluster.path(&name), away.join(&name)).unwrap();
    }
    // Only the database's file has these.
    application::write(&database, SEED, Some(20));

    refused(&recover(&cluster, 0, &["--yes"]), "with --from-destinations if none is left");
    refused(&recover(&cluster, 0, &["--from-destinations"]), "are shut down for good: all that the cluster had");
    let shown = stdout(&recover(&cluster, 0, &["--from-destinations", "--dry-run"]));
    assert!(shown.contains("NEWEST AT") && shown.contains("app "), "{shown}");
    assert!(!cluster.path("n1").exists());
    let done = stdout(&recover(&cluster, 0, &["--from-destinations", "--yes"]));
    assert!(done.contains("node 1 is the only member of the cluster test"), "{done}");
    assert!(stdout(&recover(&cluster, 0, &["--from-destinations", "--yes"])).starts_with("already: "));
    cluster.start_node_again(0);
    compare(&cluster, &database);
    refused(&recover(&cluster, 1, &["--from-destinations", "--yes"]), "node 1 at ");

    // The other nodes were not lost after all.
    for index in [1, 2] {
        let name = format!("n{}", index + 1);
        fs::rename(away.join(&name), cluster.path(&name)).unwrap();
        cluster.start_node_again(index);
    }
    for name in ["node2", "node3"] {
        says(&cluster, name, "the cluster was recovered without node");
    }
    for index in [1, 2] {
        cluster.kill_node(index);
    }
    application::write(&database, SEED, Some(10));
    compare(&cluster, &database);
}

#[test]
fn databases_that_only_the_destinations_have_are_restored_through_the_new_cluster() {
    let mut cluster = Cluster::new(1, "");
    let database = cluster.ship();
    application::write(&database, SEED, Some(30));
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().kill();
    cluster.lose_nodes();
    for end in ["", "-wal", "-shm"] {
        let _ = fs::remove_file(cluster.path(&format!("app.db{end}")));
    }

    let config = cluster.path("node1.yml");
    let yaml = fs::read_to_string(&config).unwrap();
    fs::write(&config, yaml.replace("name: test", "name: another")).unwrap();
    refused(&recover(&cluster, 0, &["--from-destinations", "--yes"]), "not from the cluster another, but from test");
    fs::write(&config, yaml).unwrap();
    stdout(&recover(&cluster, 0, &["--from-destinations", "--yes"]));
    cluster.start_node_again(0);
    cluster.wait_for_leader();
    let all = cluster.path("all");
    stdout(&seawall(["restore", "--all", "-o", all.to_str().unwrap(), &format!("seawall://{}", cluster.address(0))]));
    fs::rename(all.join("app.db"), &database).unwrap();
    assert_eq!(application::read_commits(&database), 30);
    cluster.start_agent();
    application::write(&database, SEED, Some(10));
    compare(&cluster, &database);
}

/// Loses the only node, and continues from the destinations. The new node is not started.
fn lose_and_recover(cluster: &mut Cluster) {
    cluster.lose_nodes();
    stdout(&recover(cluster, 0, &["--from-destinations", "--yes"]));
}

#[test]
fn a_recovered_cluster_does_not_take_directories_that_are_not_mounted_for_empty() {
    let mut cluster = Cluster::new(1, "");
    let database = cluster.ship();
    application::write(&database, SEED, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().kill();
    lose_and_recover(&mut cluster);
    let unmount = |name: &str| fs::rename(cluster.path(name), cluster.path(&format!("{name}.away"))).unwrap();
    let copy = cluster.path("copy.db");
    let restore = |sources: &[String]| {
        let options = ["restore", "--force", "--if-replica-exists", "-o", copy.to_str().unwrap()];
        seawall(options.into_iter().chain(sources.iter().map(String::as_str)))
    };

    unmount("one");
    let directories = ["one", "two"].map(|name| format!("file://{}/app", cluster.path(name).display()));
    let output = restore(&directories);
    assert!(output.status.success() && String::from_utf8_lossy(&output.stderr).contains("mounted?"), "{output:?}");

    unmount("two");
    cluster.start_node_again(0);
    cluster.wait_for_leader();
    refused(&restore(&[format!("seawall://{}/app", cluster.address(0))]), "mount it again");
    cluster.start_agent();
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    assert!(cluster.sync("app", "all", "2s").is_err() && !cluster.path("one").exists());
}

/// Ships a database, moves it to another file, and ships more from there. Returns both files; no agent runs.
fn ship_and_move(cluster: &mut Cluster) -> (PathBuf, PathBuf) {
    let old = cluster.ship();
    application::write(&old, SEED, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().kill();
    let moved = cluster.path("moved.db");
    fs::rename(cluster.restore(&format!("seawall://{}/app", cluster.address(0)), &[]).unwrap(), &moved).unwrap();
    application::write(&moved, SEED, Some(5));
    cluster.move_database(moved.clone());
    cluster.start_agent();
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().terminate(TIMEOUT);
    (old, moved)
}

#[test]
fn the_destinations_tell_a_new_cluster_that_a_database_had_moved() {
    let mut cluster = Cluster::new(1, "");
    let (old, moved) = ship_and_move(&mut cluster);
    lose_and_recover(&mut cluster);
    cluster.start_node_again(0);
    cluster.move_database(old.clone());
    cluster.start_agent();
    says(&cluster, "agent", &format!("{}. The file ", moved.display()));
    cluster.take_agent().kill();
    // As the message says.
    let source = format!("seawall://{}/app", cluster.address(0));
    stdout(&seawall(["restore", "--force", "-o", old.to_str().unwrap(), &source]));
    assert_eq!(application::read_commits(&old), 10);
    cluster.start_agent();
    compare(&cluster, &old);
}

#[test]
fn a_copy_from_before_one_loss_is_still_out_of_date_after_the_next() {
    let mut cluster = Cluster::new(1, "");
    let old = cluster.ship();
    application::write(&old, SEED, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().kill();
    lose_and_recover(&mut cluster);
    cluster.start_node_again(0);
    let moved = cluster.path("moved.db");
    fs::rename(cluster.restore(&format!("file://{}/app", cluster.path("one").display()), &[]).unwrap(), &moved)
        .unwrap();
    application::write(&moved, SEED, Some(5));
    cluster.move_database(moved.clone());
    cluster.start_agent();
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().kill();

    lose_and_recover(&mut cluster);
    cluster.start_node_again(0);
    cluster.move_database(old);
    cluster.start_agent();
    says(&cluster, "agent", &format!("{}. The file ", moved.display()));
    cluster.take_agent().kill();
    cluster.move_database(moved.clone());
    cluster.start_agent();
    compare(&cluster, &moved);
}

#[test]
fn a_copy_that_was_refused_does_not_become_the_newest_by_the_loss_of_the_cluster() {
    let mut cluster = Cluster::new(1, "");
    let (old, moved) = ship_and_move(&mut cluster);
    cluster.move_database(old);
    cluster.start_agent();
    says(&cluster, "agent", "does not continue the newest state");

    lose_and_recover(&mut cluster);
    // Only the agent knows now that there was a history.
    ["one/app", "two/app"].iter().for_each(|backups| fs::remove_dir_all(cluster.path(backups)).unwrap());
    cluster.start_node_again(0);
    wait_for("the new cluster refuses it too", TIMEOUT, || {
        cluster.sync("app", "quorum", "1s").unwrap_err().contains("an earlier cluster refused")
    });
    cluster.take_agent().kill();
    cluster.move_database(moved.clone());
    cluster.start_agent();
    compare(&cluster, &moved);
}
