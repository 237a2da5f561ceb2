//! Lost and damaged objects at destinations must be found, replaced by identical ones from elsewhere, and reported.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use seawall_host::time::{self, Instant};
use seawall_node::destination::FileDestination;
use seawall_node::node::NodeSizes;
use seawall_node::restore::{DestinationSource, Outcome, RestoreOptions, Silent, restore};
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;
use testkit::history::History;

use crate::support::nodes::{Cluster, TEST_TIMEOUT};

const PLACES: [&str; 2] = ["a", "b"];

/// Two destinations that are verified every second.
fn destinations(more: &str) -> String {
    let folder = |name: &str| {
        format!("{{ name: {name}, url: \"file://{name}\", upload-interval: 100ms, verify-interval: 1s{more} }}")
    };
    PLACES.map(folder).join(", ")
}

/// Sizes that make the log drop everything unnecessary soon.
fn short_log() -> NodeSizes {
    let mut sizes = NodeSizes { snapshot_bytes: 4 << 10, keep_entries: 0, ..NodeSizes::default() };
    sizes.log.piece_bytes = 8 << 10;
    sizes.images.checkpoint_interval = Duration::from_millis(100);
    sizes
}

/// The objects of `app` at a destination, by name.
fn objects(cluster: &Cluster, folder: &str) -> BTreeMap<String, Vec<u8>> {
    fn walk(directory: &Path, found: &mut Vec<PathBuf>) {
        // A file that is just being replaced may not exist for a moment.
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() { walk(&path, found) } else { found.push(path) }
        }
    }
    let root = cluster.directory.path().join(folder).join("app");
    let mut paths = Vec::new();
    walk(&root, &mut paths);
    let content = |path: PathBuf| {
        let name = path.strip_prefix(&root).unwrap().to_str()?.to_owned();
        name.parse::<ObjectName>().ok()?;
        Some((name, fs::read(&path).ok()?))
    };
    paths.into_iter().filter_map(content).collect()
}

fn path(cluster: &Cluster, folder: &str, object: &str) -> PathBuf {
    cluster.directory.path().join(folder).join("app").join(object)
}

/// Flips one bit in the middle of an object.
fn damage(cluster: &Cluster, folder: &str, object: &str) {
    let path = path(cluster, folder, object);
    let mut content = fs::read(&path).unwrap();
    let middle = content.len() / 2;
    content[middle] ^= 1;
    // A new file, because the old one may be hard-linked elsewhere. A verification must not see it half written.
    let damaged = cluster.directory.path().join("damaged");
    fs::write(&damaged, content).unwrap();
    fs::rename(damaged, path).unwrap();
}

fn destination<'a>(status: &'a v1::GetStatusResponse, folder: &str) -> Option<&'a v1::DestinationStatus> {
    status.databases.first()?.destinations.iter().find(|it| it.name == folder)
}

/// The result of the last verification of a destination.
fn found(status: &v1::GetStatusResponse, folder: &str) -> v1::VerificationResult {
    destination(status, folder).and_then(|it| it.verification.clone()).unwrap_or_default()
}

/// Ships in steps, so that each destination gets the same objects, one for each step.
async fn ship_in_steps(cluster: &Cluster, history: &History, from: u64, to: u64) {
    let (name, mut txid) = ("app".parse().unwrap(), from);
    while txid < to {
        txid = (txid + 10).min(to);
        cluster.ship_at_once(history, txid).await;
        // A new leader that did not know would upload it again, together with the next step.
        until("every node knows that it is uploaded", || {
            cluster.nodes.iter().flatten().all(|node| {
                let Some(view) = node.replica().database(&name) else { return false };
                PLACES.iter().all(|place| view.destinations.get(*place).is_some_and(|it| it.watermark >= txid))
            })
        })
        .await;
    }
}

async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "{what}");
        time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until a destination has the objects from `before` again. It may have a snapshot too: a verification asks for
/// one if an object vanishes after it was listed.
async fn until_back(cluster: &Cluster, folder: &str, before: &BTreeMap<String, Vec<u8>>) {
    until("everything is back", || {
        let now = objects(cluster, folder);
        let is_snapshot = |name: &str| name.parse::<ObjectName>().unwrap().level == Level::Snapshot;
        before.iter().all(|(name, content)| now.get(name) == Some(content))
            && now.keys().all(|name| before.contains_key(name) || is_snapshot(name))
    })
    .await;
}

/// Waits until no node's log has the transactions up to `txid`.
async fn until_gone_from_logs(cluster: &Cluster, txid: u64) {
    let name = "app".parse().unwrap();
    until("the log to drop what is at all destinations", || {
        let mut nodes = cluster.nodes.iter().flatten();
        nodes.all(|node| {
            let incarnation = node.replica().database(&name).map_or(0, |database| database.head.incarnation);
            node.replica().held_after(&name, Incarnation(incarnation)) >= Txid(txid)
        })
    })
    .await;
}

/// The level 0 objects at a destination, in order.
fn log_objects(objects: &BTreeMap<String, Vec<u8>>) -> Vec<String> {
    let is_log = |name: &&String| name.parse::<ObjectName>().unwrap().level == Level::Log;
    objects.keys().filter(is_log).cloned().collect()
}

async fn newest_from(cluster: &Cluster, folder: &str) -> Result<Txid, String> {
    let root = FileDestination::new(&cluster.directory.path().join(folder));
    let source = DestinationSource::new(Arc::new(root), "app".parse().unwrap());
    let options = RestoreOptions { force: true, ..RestoreOptions::new(cluster.directory.path().join("restored.db")) };
    match restore(&source, &options, &Silent).await {
        Ok(Outcome::Restored(restored)) => Ok(restored.position.txid),
        other => Err(format!("{other:?}")),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_one_destination_loses_and_damages_is_replaced_from_the_other() {
    let cluster = Cluster::start(&destinations(""), short_log()).await;
    let history = History::random(120, 3);
    ship_in_steps(&cluster, &history, 0, 120).await;
    until_gone_from_logs(&cluster, 40).await;
    let before = objects(&cluster, "a");
    let log = log_objects(&before);
    assert!(log.len() >= 6 && before.keys().eq(objects(&cluster, "b").keys()), "{log:?}");
    fs::remove_file(path(&cluster, "a", &log[0])).unwrap();
    damage(&cluster, "a", &log[1]);
    until_back(&cluster, "a", &before).await;
    let is_told = |status: &v1::GetStatusResponse| {
        let (a, b) = (found(status, "a"), found(status, "b"));
        (a.txid, a.healed, a.problems, b.txid) == (120, 2, 0, 120)
    };
    let status = cluster.wait(1, is_told).await;
    let (a, b) = (found(&status, "a"), found(&status, "b"));
    assert_eq!((a.damaged, a.lost_transactions, b.healed, b.problems), (0, 0, 0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn where_nobody_has_it_any_more_a_fresh_snapshot_makes_the_newest_restorable_again() {
    let mut cluster = Cluster::start(&destinations(""), short_log()).await;
    let history = History::random(120, 4);
    ship_in_steps(&cluster, &history, 0, 120).await;
    until_gone_from_logs(&cluster, 40).await;
    // The nodes must not have it in memory either, nor repair it before the damage is seen to matter.
    for index in 0..3 {
        cluster.nodes[index].take().unwrap().shutdown(TEST_TIMEOUT).await;
    }
    let log = log_objects(&objects(&cluster, "a"));
    for folder in PLACES {
        damage(&cluster, folder, &log[0]);
        fs::remove_file(path(&cluster, folder, &log[1])).unwrap();
        assert!(newest_from(&cluster, folder).await.is_err());
    }
    for index in 0..3 {
        cluster.start_node(index).await;
    }
    let is_told = |status: &v1::GetStatusResponse| {
        PLACES.iter().map(|folder| found(status, folder)).all(|it| {
            // The newest state is verified again. What no node has stays lost, and is reported.
            (it.txid, it.damaged) == (120, 1) && it.lost_transactions > 0 && it.text.contains("could not be replaced")
        })
    };
    cluster.wait(2, is_told).await;
    for folder in PLACES {
        assert_eq!(newest_from(&cluster, folder).await, Ok(Txid(120)));
        let snapshots = objects(&cluster, folder).into_keys().filter(|name| name.contains("@snapshot/"));
        assert_eq!(snapshots.count(), 1, "one is enough");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_all_destinations_lost_is_replaced_from_the_log_as_long_as_that_has_it() {
    let cluster = Cluster::start(&destinations(", verify-integrity-check: quick"), NodeSizes::default()).await;
    let history = History::random(60, 5);
    ship_in_steps(&cluster, &history, 0, 60).await;
    let before = objects(&cluster, "a");
    let log = log_objects(&before);
    for folder in PLACES {
        damage(&cluster, folder, &log[1]);
        fs::remove_file(path(&cluster, folder, &log[3])).unwrap();
    }
    for folder in PLACES {
        until_back(&cluster, folder, &before).await;
    }
    // These pages are no real database, so SQLite reports errors.
    let is_told = |status: &v1::GetStatusResponse| {
        let found = PLACES.map(|folder| found(status, folder));
        found.iter().all(|it| it.healed == 2 && it.txid == 60 && it.text.contains("integrity check of txid 60 failed"))
    };
    cluster.wait(0, is_told).await;
    // Only leaders have the directory, and a check may be under way.
    let is_clean = |node| {
        let left = fs::read_dir(cluster.directory.path().join(format!("n{node}/verify")));
        left.is_ok_and(|left| left.count() == 0)
    };
    until("nothing is left of what was rebuilt", || (1..=3).any(is_clean)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_deleted_from_a_directory_is_back_before_the_next_verification_is_due() {
    let destinations = "{ name: a, url: \"file://a\", upload-interval: 100ms, verify-interval: 40s }";
    let cluster = Cluster::start(destinations, NodeSizes::default()).await;
    let history = History::random(20, 1);
    cluster.ship(&history, 20).await;
    let verified = cluster.wait(0, |status| found(status, "a").txid >= 20).await;
    let there = objects(&cluster, "a");
    there.keys().for_each(|name| fs::remove_file(path(&cluster, "a", name)).unwrap());
    until("what was deleted is back", || objects(&cluster, "a").len() >= there.len()).await;
    let healed = cluster.wait(0, |status| found(status, "a").healed > 0).await;
    let [before, after] = [verified, healed].map(|status| found(&status, "a").time_ms);
    assert!(after - before < 30_000, "it waited for its regular turn: {} ms", after - before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_left_behind_is_neither_judged_nor_touched() {
    let cluster = Cluster::start(&destinations(""), NodeSizes::default()).await;
    ship_in_steps(&cluster, &History::random(20, 7), 0, 20).await;
    // It is of a start before the cluster's own.
    let left = path(&cluster, "a", "@0/0000000000000001-0000000000000002-00000001-00000000000000ff.seg");
    fs::write(&left, "no segment").unwrap();
    // A verification that is under way may have listed the objects before.
    for _ in 0..3 {
        let before = found(&cluster.wait(0, |_| true).await, "a").time_ms;
        let status = cluster.wait(0, |status| found(status, "a").time_ms > before).await;
        let found = found(&status, "a");
        assert_eq!((found.damaged, found.problems), (0, 0), "{}", found.text);
    }
    assert_eq!(newest_from(&cluster, "a").await, Ok(Txid(20)));
    assert_eq!(fs::read(&left).unwrap(), b"no segment");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commits_that_only_a_destination_still_has_are_a_problem_although_nobody_writes() {
    let history = History::random(40, 8);
    let mut cluster = Cluster::start(&destinations(""), NodeSizes::default()).await;
    let root = cluster.directory.path().to_owned();
    for last in [20, 40] {
        ship_in_steps(&cluster, &history, last - 20, last).await;
        for index in 0..3 {
            cluster.nodes[index].take().unwrap().shutdown(TEST_TIMEOUT).await;
        }
        for node in ["n1", "n2", "n3"] {
            let (data, earlier) = (root.join(node), root.join(format!("{node}-earlier")));
            if last == 20 {
                let copied = Command::new("cp").arg("-a").args([&data, &earlier]).status();
                assert!(copied.unwrap().success());
            } else {
                fs::remove_dir_all(&data).unwrap();
                fs::rename(&earlier, &data).unwrap();
            }
        }
        for index in 0..3 {
            cluster.start_node(index).await;
        }
    }
    let status = cluster.wait(0, |status| found(status, "a").problems > 0).await;
    let text = found(&status, "a").text;
    assert!(text.contains("it has txid 40, but the cluster only has txid 20"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn objects_of_a_later_start_are_noticed_although_its_records_are_missing() {
    let history = History::random(40, 7);
    let cluster = Cluster::start(&destinations(""), NodeSizes::default()).await;
    ship_in_steps(&cluster, &history, 0, 20).await;
    let (name, content) = History { start: 9, ..History::random(10, 8) }.log(1, 10);
    fs::write(path(&cluster, "a", &name.to_string()), content).unwrap();
    cluster.wait(0, |status| found(status, "a").problems > 0).await;
    // Neither repairs nor later uploads hide it.
    cluster.ship_at_once(&history, 40).await;
    let mut status = cluster.wait(0, |status| found(status, "b").txid == 40).await;
    for _ in 0..2 {
        let before = found(&status, "a").time_ms;
        status = cluster.wait(0, |status| found(status, "a").time_ms > before).await;
        assert!(found(&status, "a").problems > 0 && found(&status, "b").problems == 0, "{status:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_records_are_replaced_with_the_next_upload() {
    let (cluster, history) = (Cluster::start(&destinations(""), NodeSizes::default()).await, History::random(20, 7));
    ship_in_steps(&cluster, &history, 0, 10).await;
    let records = path(&cluster, "a", "@generations");
    fs::remove_dir_all(&records).unwrap();
    assert_eq!(newest_from(&cluster, "a").await, Ok(Txid(10)));
    ship_in_steps(&cluster, &history, 10, 20).await;
    assert!(records.exists());
    assert_eq!(newest_from(&cluster, "a").await, Ok(Txid(20)));
    cluster.wait(0, |status| (found(status, "a").txid, found(status, "a").problems) == (20, 0)).await;
}
