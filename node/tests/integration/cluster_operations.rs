//! `seawall cluster` with real processes: nodes are added and removed under a running application.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use crate::support::application::{self, Contents};
use crate::support::{Cluster, Process, seawall, wait_for};

const SEED: u64 = 11;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Runs `seawall cluster …`, and returns its output or its error.
fn operate(cluster: &Cluster, arguments: &[&str]) -> Result<Value, String> {
    let addresses = cluster.addresses();
    let mut all = vec!["cluster"];
    all.extend(arguments);
    all.extend(["--cluster", &addresses, "--timeout", "120s", "--json"]);
    let output = seawall(&all);
    if output.status.success() {
        return Ok(serde_json::from_slice(&output.stdout).unwrap());
    }
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    Err(String::from_utf8_lossy(&output.stderr).into_owned())
}

fn outcome(cluster: &Cluster, arguments: &[&str]) -> String {
    let done = operate(cluster, arguments).unwrap_or_else(|error| panic!("{arguments:?}: {error}"));
    done["outcome"].as_str().unwrap().to_owned()
}

fn refused(cluster: &Cluster, arguments: &[&str], words: &str) {
    let error = operate(cluster, arguments).expect_err("it should be refused");
    assert!(error.contains("refused") && error.contains(words), "{arguments:?}: {error}");
}

/// The same in the background, with its output in a log.
fn begin(cluster: &Cluster, name: &str, arguments: &[&str]) -> Process {
    cluster.spawn(name, &[&["cluster"], arguments].concat(), &["--cluster", &cluster.addresses(), "--timeout", "120s"])
}

fn says(cluster: &Cluster, name: &str, words: &str) {
    wait_for(&format!("{name} says `{words}`"), TIMEOUT, || cluster.log_of(name).contains(words));
}

/// Waits until `seawall status --details` shows what is wanted, and returns all of it.
fn wait_for_status(cluster: &Cluster, what: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let mut status = Value::Null;
    wait_for(what, TIMEOUT, || {
        let output = seawall(["status", "--details", "--json", "--cluster", &cluster.addresses()]);
        status = serde_json::from_slice(&output.stdout).unwrap_or_default();
        is_wanted(&status)
    });
    status
}

/// Waits until the leader describes what operations would do.
fn wait_for_details(cluster: &Cluster) -> Value {
    wait_for_status(cluster, "the leader's details", |status| status["outlook"][0].is_string())
}

/// Waits until these are the members, with these roles. A leader counts as a follower: both vote.
fn wait_for_members(cluster: &Cluster, expected: &[(u64, &str)]) {
    wait_for_status(cluster, &format!("the members {expected:?}"), |status| {
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let member = |node: &Value| Some((node["id"].as_u64()?, node["role"].as_str()?.replace("leader", "follower")));
        let members: Vec<(u64, String)> = nodes.filter_map(member).collect();
        members.iter().map(|(id, role)| (*id, role.as_str())).eq(expected.iter().copied())
    });
}

fn wait_for_voters(cluster: &Cluster, ids: &[u64]) {
    let expected: Vec<(u64, &str)> = ids.iter().map(|id| (*id, "follower")).collect();
    wait_for_members(cluster, &expected);
}

fn wait_for_member_count(cluster: &Cluster, count: usize) {
    let has_so_many = |status: &Value| status["nodes"].as_array().is_some_and(|nodes| nodes.len() == count);
    wait_for_status(cluster, &format!("{count} members"), has_so_many);
}

/// Checks that every running node restores exactly what the application has.
fn compare(cluster: &Cluster, database: &Path) {
    // After a writer was killed, its last commit may be visible only once a reader has recovered the WAL.
    let commits = application::read_commits(database);
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    for source in cluster.sources("app").into_iter().filter(|source| source.starts_with("seawall://")) {
        let restored = cluster.restore(&source, &["--integrity-check", "full"]).unwrap();
        let contents = Contents::read(&restored).unwrap();
        contents.assert_equals(&Contents::after(SEED, contents.commits), &source);
        assert_eq!(contents.commits, commits, "{source}");
    }
}

fn writer(database: &Path) -> Process {
    Process::new(application::spawn(database, SEED), "application")
}

#[test]
fn a_cluster_grows_from_three_to_five_and_moves_to_its_new_nodes_under_a_writer() {
    let (mut cluster, database) = Cluster::shipping("");
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    let writing = writer(&database);

    // The node is not running yet, so the command waits for it, and refuses other changes meanwhile.
    let four = cluster.add_place();
    let address = cluster.address(four);
    let mut adding = begin(&cluster, "adding", &["add-node", "4", &address]);
    says(&cluster, "adding", "node 4 does not answer at");
    refused(&cluster, &["remove-node", "2"], "another operation is in progress (`add-node 4");
    cluster.start_node(four);
    assert!(adding.wait(TIMEOUT).success(), "{}", cluster.log_of("adding"));
    let log = cluster.log_of("adding");
    assert!(log.contains("becomes a member without a vote\n") && log.contains("\ndone: node 4 at "), "{log}");
    assert_eq!(outcome(&cluster, &["add-node", "4", &address]), "already");
    wait_for_members(&cluster, &[(1, "follower"), (2, "follower"), (3, "follower"), (4, "learner")]);
    assert_eq!(outcome(&cluster, &["promote", "4"]), "done");
    assert_eq!(outcome(&cluster, &["promote", "4"]), "already");

    let five = cluster.add_place();
    let address = cluster.address(five);
    cluster.start_node(five);
    assert_eq!(outcome(&cluster, &["add-node", "5", &address, "--wait", "false"]), "done");
    refused(&cluster, &["add-node", "6", &address], "is already the address of node 5");
    assert_eq!(outcome(&cluster, &["promote", "5"]), "done");
    wait_for_voters(&cluster, &[1, 2, 3, 4, 5]);
    let status = wait_for_details(&cluster);
    assert!(status["outlook"][0].as_str().unwrap().starts_with("2 of the 5 voters"), "{status}");

    // Two of the five nodes may fail, and the new ones count like the others.
    cluster.kill_node(0);
    cluster.kill_node(1);
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    cluster.start_node_again(0);
    cluster.start_node_again(1);
    cluster.wait_until_it_answers(0);
    cluster.wait_until_it_answers(1);

    // All initial nodes are removed. The agent knows only these, but must follow.
    for id in ["1", "2", "3"] {
        assert_eq!(outcome(&cluster, &["remove-node", id]), "done");
        assert_eq!(outcome(&cluster, &["remove-node", id]), "already");
        says(&cluster, &format!("node{id}"), &format!("node {id} was removed from the cluster"));
        cluster.kill_node(id.parse::<usize>().unwrap() - 1);
        cluster.sync_until_done("app", "quorum", TIMEOUT);
    }
    wait_for_voters(&cluster, &[4, 5]);
    writing.kill();
    compare(&cluster, &database);

    // After a restart, the members come from the log, not from node.yml.
    for index in [four, five] {
        assert!(cluster.take_node(index).terminate(TIMEOUT).success());
    }
    for index in [four, five] {
        cluster.start_node_again(index);
    }
    cluster.wait_for_leader();
    wait_for_voters(&cluster, &[4, 5]);
    compare(&cluster, &database);
}

#[test]
fn a_dead_node_is_replaced_by_a_command_that_is_killed_and_run_again() {
    let (mut cluster, database) = Cluster::shipping("");
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    let writing = writer(&database);
    cluster.kill_node(2);

    let four = cluster.add_place();
    let address = cluster.address(four);
    let replace = ["replace-node", "3", "--with", "4", &address];
    let replacing = begin(&cluster, "first", &replace);
    says(&cluster, "first", "node 4 does not answer at");
    replacing.kill();
    cluster.start_node(four);
    let replacing = begin(&cluster, "second", &replace);
    says(&cluster, "second", "becomes a member without a vote");
    replacing.kill();
    // The remaining steps take a few milliseconds, so the kill may have come after the last one.
    operate(&cluster, &replace).unwrap();
    assert_eq!(outcome(&cluster, &replace), "already");
    wait_for_voters(&cluster, &[1, 2, 4]);

    // The dead node comes back. It learns that it was removed, and its data directory is not admitted again.
    cluster.start_node_again(2);
    says(&cluster, "node3", "node 3 was removed from the cluster");
    let three = cluster.address(2);
    refused(&cluster, &["add-node", "3", &three], "cannot be added again");
    let noted = cluster.path("n3").join("removed");
    wait_for("the removal is noted in the data directory", TIMEOUT, || noted.exists());
    assert!(cluster.http_get(2, "/readyz").contains("was removed from the cluster"));
    let asked = seawall(["status", "--cluster", &three, "--json"]);
    let asked: Value = serde_json::from_slice(&asked.stdout).unwrap();
    assert!(asked["problem"].as_str().unwrap().contains("node 3 was removed from the cluster"), "{asked}");
    cluster.kill_node(2);
    cluster.start_node_again(2);
    assert_eq!(cluster.take_node(2).wait(TIMEOUT).code(), Some(1));
    for advice in ["cannot be used again", "empty the directory", "add-node 3 ADDRESS"] {
        assert!(cluster.log_of("node3").contains(advice), "{}", cluster.log_of("node3"));
    }
    wait_for_voters(&cluster, &[1, 2, 4]);

    // A node that has lost its directory is replaced by itself.
    cluster.kill_node(four);
    fs::remove_dir_all(cluster.path("n4")).unwrap();
    cluster.start_node_again(four);
    says(&cluster, "node4", "seawall cluster replace-node 4 --with 4");
    refused(&cluster, &["add-node", "4", &address], "replace-node 4 --with 4");
    let again = ["replace-node", "4", "--with", "4", &address];
    assert_eq!(outcome(&cluster, &again), "done");
    assert_eq!(outcome(&cluster, &again), "already");
    wait_for_voters(&cluster, &[1, 2, 4]);

    // It has everything, and can serve it without the others.
    cluster.kill_node(0);
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    writing.kill();
    compare(&cluster, &database);
}

#[test]
fn leaders_that_die_in_the_middle_of_an_operation_leave_nothing_that_the_next_does_not_finish() {
    let (mut cluster, database) = Cluster::shipping("");
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    let writing = writer(&database);
    let four = cluster.add_place();
    let address = cluster.address(four);
    let mut old = (cluster.wait_for_leader() + 1) % 3;
    let (old_id, old_address) = ((old + 1).to_string(), cluster.address(old));
    // Replaces the node and reverses that, each time with a leader change in between.
    for (out, into, place, place_address) in [(&*old_id, "4", four, &address), ("4", &*old_id, old, &old_address)] {
        let _ = fs::remove_dir_all(cluster.path(&format!("n{into}")));
        cluster.start_node(place);
        let name = format!("replacing-{out}");
        let mut replacing = begin(&cluster, &name, &["replace-node", out, "--with", into, place_address]);
        says(&cluster, &name, "becomes a member without a vote");
        let leader = cluster.wait_for_leader();
        if leader != old {
            cluster.kill_node(leader);
            cluster.start_node_again(leader);
        }
        assert!(replacing.wait(TIMEOUT).success(), "{}", cluster.log_of(&name));
        cluster.kill_node(old);
        cluster.sync_until_done("app", "quorum", TIMEOUT);
        wait_for_member_count(&cluster, 3);
        old = place;
    }
    wait_for_voters(&cluster, &[1, 2, 3]);
    writing.kill();
    compare(&cluster, &database);
}

#[test]
fn leadership_goes_where_it_is_sent_and_what_would_lose_data_is_refused() {
    let (mut cluster, database) = Cluster::shipping("");
    cluster.sync_until_done("app", "all", TIMEOUT);
    for to in ["1", "2", "3", "1", "2", "3"] {
        // The first time, it may already be the leader. Leadership must never pass through the third node.
        let done = operate(&cluster, &["transfer-leader", "--to", to]).unwrap();
        assert!(done["steps"].as_array().unwrap().len() <= 1, "{done}");
    }
    let leader = cluster.wait_for_leader();
    let other = ((leader + 1) % 3 + 1).to_string();
    assert_eq!(outcome(&cluster, &["transfer-leader", "--to", &other]), "done");
    assert_eq!(cluster.wait_for_leader() + 1, other.parse::<usize>().unwrap());
    assert_eq!(outcome(&cluster, &["transfer-leader", "--to", &other]), "already");
    assert_eq!(outcome(&cluster, &["transfer-leader"]), "done");
    assert_ne!(cluster.wait_for_leader() + 1, other.parse::<usize>().unwrap());
    refused(&cluster, &["transfer-leader", "--to", "9"], "node 9 is not a member");
    refused(&cluster, &["promote", "9"], "add it first");

    // From here on, no destination accepts uploads.
    for name in ["one", "two"] {
        fs::rename(cluster.path(name), cluster.path(&format!("{name}.away"))).unwrap();
        fs::write(cluster.path(name), "").unwrap();
    }
    application::write(&database, SEED, Some(50));
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    wait_for_status(&cluster, "both destinations are behind", |status| {
        let destinations = status["databases"][0]["destinations"].as_array();
        let is_behind = |destination: &Value| destination["lag_txids"].as_u64() > Some(0);
        destinations.is_some_and(|two| two.len() == 2 && two.iter().all(is_behind))
    });

    // With one of three nodes down, removing another is refused, even with `--force`.
    let down = (cluster.wait_for_leader() + 1) % 3;
    let up = (down + 1) % 3;
    let (down_id, up_id) = ((down + 1).to_string(), (up + 1).to_string());
    cluster.kill_node(down);
    cluster.wait_for_leader();
    for arguments in [&["remove-node", &up_id][..], &["remove-node", &up_id, "--force"]] {
        refused(&cluster, arguments, &format!("First bring back, replace or remove node {down_id}"));
    }
    assert_eq!(outcome(&cluster, &["remove-node", &down_id]), "done");
    wait_for_member_count(&cluster, 2);

    // Of the last two nodes, removing the leader needs `--force`, because data that is at no destination could then be
    // lost with the other node.
    let leader = cluster.wait_for_leader();
    let leader_id = (leader + 1).to_string();
    refused(&cluster, &["remove-node", &leader_id], "on 1 of the 2 current voters");
    let forced = operate(&cluster, &["remove-node", &leader_id, "--force"]).unwrap();
    assert_eq!(forced["outcome"], "done");
    assert!(forced["steps"][0].as_str().unwrap().starts_with("leadership goes to node"), "{forced}");
    assert!(forced["risks"].to_string().contains("risk losing it with those voters"), "{forced}");
    cluster.kill_node(leader);
    let last = cluster.wait_for_leader();
    refused(&cluster, &["remove-node", &(last + 1).to_string(), "--force"], "the last voter");
    application::write(&database, SEED, Some(20));
    compare(&cluster, &database);

    // It restarts alone, although its node.yml lists three nodes.
    cluster.kill_node(last);
    cluster.start_node_again(last);
    cluster.wait_for_leader();
    let warned = wait_for_details(&cluster)["warnings"].to_string();
    assert!(
        warned.contains(&format!("node {down_id} is listed in the configuration of node {}", last + 1)),
        "{warned}"
    );
    compare(&cluster, &database);
}
