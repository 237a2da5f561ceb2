//! Three nodes in one process, each with its own runtime, so that shutting a runtime down simulates a crash. Disks and
//! sockets are real.

mod stage;

use std::process;
use std::time::Duration;

use bytes::Bytes;
use seawall_host::time::UnixMillis;
use seawall_node::consensus::{Consensus, Replica, StartError};
use seawall_node::state::Applied;
use seawall_node::store::log::LogOptions;
use seawall_node::store::sled_kv::SledKv;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;
use seawall_proto::v1::command::Command;

use self::stage::{Cluster, Node, name, payload, positions, wait_for};

#[test]
fn images_follow_where_many_databases_are_known_and_others_change_without_pause() {
    let mut cluster = Cluster::start(|_| {});
    cluster.claim();
    let leader = &cluster.nodes[cluster.leader()];
    let claim = |replica: &Replica, database: String| {
        let claim = v1::ClaimCommand {
            judged: replica.database(&database.parse().unwrap()).map(|view| view.judged()),
            database,
            agent_id: 2,
            agent_label: "another".to_owned(),
            ..v1::ClaimCommand::default()
        };
        replica.propose(v1::Command { command: Some(Command::Claim(claim)) }, Bytes::new())
    };
    let others = (0..1000).map(|number| claim(leader.replica(), format!("tenants/{number}")));
    leader.block_on(futures::future::join_all(others));
    let replica = leader.replica().clone();
    let change = async move {
        loop {
            let _ = claim(&replica, "tenants/0".to_owned()).await;
        }
    };
    let changing = leader.running.as_ref().unwrap().runtime.spawn(change);
    for _ in 0..20 {
        cluster.append();
    }
    cluster.assert_everyone_has_all_of_it();
    assert!(!changing.is_finished());
    changing.abort();
}

#[test]
fn with_too_many_images_open_a_node_closes_those_that_were_unused_for_longest() {
    let mut cluster = Cluster::start(|_| {});
    cluster.leader();
    let node = &mut cluster.nodes[0];
    node.stop();
    node.image_options.open_images = 2;
    node.image_options.checkpoint_interval = Duration::from_millis(20);
    node.start();
    let (images, directory) = (node.running.as_ref().unwrap().images.clone(), node.options.data_dir.join("images"));
    let is_open = |database: &str| {
        let files = std::fs::read_dir("/proc/self/fd").unwrap().filter_map(|fd| fd.ok()?.path().read_link().ok());
        files.into_iter().any(|file| file.starts_with(directory.join(database)))
    };
    let names = ["first", "second", "third"];
    for (written, expected) in
        [(0, "first"), (1, "first second"), (2, "second third"), (1, "second third"), (0, "first second")]
    {
        cluster.database = names[written].parse().unwrap();
        cluster.claim();
        cluster.append();
        wait_for("a durable image", || {
            images.get(&cluster.database, Incarnation(1)).filter(|image| image.status().durable == Txid(cluster.txid))
        });
        let open = || names.into_iter().filter(|name| is_open(name)).collect::<Vec<_>>().join(" ");
        wait_for(&format!("only {expected} to be open"), || (open() == expected).then_some(()));
    }
}

#[test]
fn three_empty_nodes_form_a_cluster_and_hold_what_is_acknowledged() {
    let mut cluster = Cluster::start(|_| {});
    cluster.claim();
    for _ in 0..50 {
        cluster.append();
    }
    cluster.assert_everyone_has_all_of_it();
    for node in cluster.running() {
        for record in node.segments() {
            let parts = node.block_on(node.replica().segment_bytes(&record)).unwrap().unwrap();
            assert_eq!(parts, [payload(record.first.0)]);
        }
        let index = node.block_on(node.replica().read_index(Duration::from_secs(5))).unwrap();
        assert!(node.block_on(node.replica().wait_applied(index, Duration::from_secs(5))));
        let view = node.replica().cluster();
        assert_eq!((view.members.len(), view.problem), (3, None));
    }
}

#[test]
fn the_time_is_known_where_the_clocks_of_a_majority_are() {
    let mut cluster = Cluster::start(|_| {});
    cluster.claim();
    for node in &cluster.nodes {
        let time = wait_for("the clocks", || node.replica().cluster_time());
        assert!(time.0.abs_diff(UnixMillis::now().0) < 10_000, "{time:?}");
    }
    for node in &mut cluster.nodes {
        node.stop();
    }
    cluster.nodes[0].start();
    assert_eq!(cluster.nodes[0].replica().cluster_time(), None, "its own clock is no majority");
    cluster.nodes[1].start();
    wait_for("the clocks of a majority", || cluster.nodes[0].replica().cluster_time());
}

#[test]
fn nothing_acknowledged_is_lost_when_the_leader_dies_again_and_again() {
    let mut cluster = Cluster::start(|_| {});
    cluster.claim();
    for _ in 0..3 {
        for _ in 0..20 {
            cluster.append();
        }
        let leader = cluster.leader();
        cluster.nodes[leader].kill();
        for _ in 0..20 {
            cluster.append();
        }
        cluster.nodes[leader].start();
        cluster.assert_everyone_has_all_of_it();
    }
    assert_eq!(cluster.acknowledged.len(), 120);
}

#[test]
fn a_witness_does_not_keep_the_log_for_ever_for_a_member_that_is_away() {
    let mut cluster = Cluster::start(|options| {
        options.witness = options.id == 3;
        options.space.budget = options.witness.then_some(200 << 10);
    });
    cluster.claim();
    let away = 1 - cluster.leader();
    cluster.nodes[away].stop();
    for _ in 0..30 {
        cluster.append();
    }
    let votes = |cluster: &Cluster| cluster.nodes[1 - away].replica().cluster().members[away].is_voter;
    wait_for("its vote to be taken", || (!votes(&cluster)).then_some(()));
    cluster.append();
    cluster.nodes[away].start();
    cluster.assert_everyone_has_all_of_it();
    assert!(!votes(&cluster), "it gets its vote from an operator");
}

#[test]
fn proposals_of_one_task_stay_in_order() {
    let mut cluster = Cluster::start(|_| {});
    cluster.claim();
    let leader = cluster.leader();
    let node = &cluster.nodes[leader];
    let answers = node.block_on(async {
        let mut answers = Vec::new();
        for txid in 1..=300 {
            let command = v1::Command { command: Some(cluster.append_command(txid)) };
            answers.push(node.replica().submit(command, payload(txid)).await);
        }
        futures::future::join_all(answers).await
    });
    for (txid, answer) in (1..).zip(answers) {
        assert!(matches!(answer, Ok(Applied::Appended { head }) if head.txid == txid));
    }
}

#[test]
fn with_two_nodes_down_nothing_is_acknowledged_and_all_arrives_once_they_are_back() {
    let mut cluster = Cluster::start(|_| {});
    cluster.claim();
    cluster.append();
    let leader = cluster.leader();
    let others: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
    for &at in &others {
        cluster.nodes[at].kill();
    }
    let answer = cluster.propose(leader, cluster.append_command(2), payload(2), Duration::from_secs(3));
    assert!(answer.is_err(), "{answer:?}");
    assert_eq!(cluster.nodes[leader].head(), 1);
    for &at in &others {
        cluster.nodes[at].start();
    }
    for _ in 0..5 {
        cluster.append();
    }
    cluster.assert_everyone_has_all_of_it();
}

#[test]
fn a_wiped_node_is_refused_as_its_old_self() {
    let mut cluster = Cluster::start(|_| {});
    cluster.claim();
    cluster.append();
    let wiped = (cluster.leader() + 1) % 3;
    cluster.nodes[wiped].kill();
    std::fs::remove_dir_all(&cluster.nodes[wiped].options.data_dir).unwrap();
    cluster.nodes[wiped].start();
    let id = cluster.nodes[wiped].options.id;
    wait_for("the refusal", || {
        let problem = cluster.nodes[wiped].replica().cluster().problem?;
        problem.contains(&format!("replace-node {id}")).then_some(())
    });
    for _ in 0..5 {
        cluster.append();
    }
    assert_eq!(cluster.nodes[wiped].head(), 0);
    // Its vote does not count, so losing one more node stops the cluster.
    let other = (0..3).find(|at| *at != wiped && *at != cluster.leader()).unwrap();
    cluster.nodes[other].kill();
    let at = (0..3).find(|at| *at != wiped && *at != other).unwrap();
    let answer = cluster.propose(at, cluster.append_command(7), payload(7), Duration::from_secs(3));
    assert!(answer.is_err(), "{answer:?}");
}

#[test]
fn a_node_with_an_older_copy_of_its_directory_gets_what_it_lost() {
    let mut cluster = Cluster::start(|_| {});
    cluster.claim();
    cluster.append();
    cluster.assert_everyone_has_all_of_it();
    let restored = (cluster.leader() + 1) % 3;
    let directory = cluster.nodes[restored].options.data_dir.clone();
    let copy = directory.with_extension("copy");
    cluster.nodes[restored].stop();
    assert!(process::Command::new("cp").arg("-a").args([&directory, &copy]).status().unwrap().success());
    cluster.nodes[restored].start();
    for _ in 0..20 {
        cluster.append();
    }
    cluster.assert_everyone_has_all_of_it();
    cluster.nodes[restored].kill();
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::rename(&copy, &directory).unwrap();
    cluster.nodes[restored].start();
    cluster.append();
    cluster.assert_everyone_has_all_of_it();
}

#[test]
fn a_node_far_behind_catches_up_by_a_snapshot() {
    let mut cluster = Cluster::start(|options| {
        options.snapshot_bytes = 64 << 10;
        options.keep_entries = 0;
    });
    cluster.claim();
    cluster.append();
    cluster.assert_everyone_has_all_of_it();
    // Tests cannot observe when the other nodes' logs have become too short, so this tries longer and longer pauses.
    let came_by_a_snapshot = (1..=8).any(|seconds| {
        let behind = (cluster.leader() + 1) % 3;
        let before = Txid(cluster.nodes[behind].head());
        cluster.nodes[behind].kill();
        for _ in 0..100 {
            cluster.append();
        }
        wait_for("the others to build a snapshot", || {
            let snapshot = |node: &Node| node.options.data_dir.join("snapshot").exists();
            (cluster.running().all(snapshot)).then_some(())
        });
        std::thread::sleep(Duration::from_secs(seconds));
        for _ in 0..30 {
            cluster.append();
        }
        cluster.nodes[behind].start();
        cluster.assert_everyone_has_all_of_it();
        let node = &cluster.nodes[behind];
        let record = node.replica().segments(&name(), Incarnation(1), before, 1).remove(0);
        node.block_on(node.replica().segment_bytes(&record)).unwrap().is_none()
    });
    assert!(came_by_a_snapshot, "the entries came by the log every time");
    cluster.append();
    cluster.assert_everyone_has_all_of_it();
}

#[test]
fn a_witness_keeps_no_log_for_a_node_that_only_the_leader_reaches() {
    let mut cluster = Cluster::start(|options| {
        options.witness = options.id == 3;
        options.snapshot_bytes = 4 << 10;
        options.keep_entries = 0;
    });
    cluster.claim();
    cluster.append();
    let unreachable = 1 - cluster.leader();
    cluster.nodes[unreachable].kill();
    cluster.nodes[unreachable].is_silent = true;
    cluster.nodes[unreachable].start();
    let inspect = |cluster: &Cluster| cluster.nodes[2].running.as_ref().unwrap().consensus.inspect(u64::MAX);
    let before = inspect(&cluster).last.map(|id| id.index);
    wait_for("the witness to purge what everybody has", || {
        cluster.append();
        (inspect(&cluster).purged.map(|id| id.index) > before).then_some(())
    });
}

#[test]
fn the_position_log_survives_orderly_stops_crashes_and_damage() {
    let mut cluster = Cluster::start(|options| options.snapshot_bytes = 16 << 10);
    cluster.claim();
    for round in 0..3 {
        for _ in 0..20 {
            cluster.append();
        }
        let at = (cluster.leader() + 1) % 3;
        match round {
            0 => cluster.nodes[at].stop(),
            1 => cluster.nodes[at].kill(),
            _ => {
                cluster.nodes[at].stop();
                std::fs::write(positions(&cluster.nodes[at].options).join("conf"), b"no sled configuration").unwrap();
            }
        }
        cluster.append();
        cluster.nodes[at].start();
        cluster.assert_everyone_has_all_of_it();
    }
}

/// Keeps no payload in memory, and splits the log into many pieces.
const FROM_DISK: LogOptions = LogOptions { piece_bytes: 32 << 10, cache_bytes: 0, zeros_ahead: 8 << 10 };

#[test]
fn a_leader_fetches_damaged_payloads_from_other_nodes_once() {
    let mut cluster = Cluster::start(|options| options.log = FROM_DISK);
    cluster.claim();
    cluster.append();
    cluster.assert_everyone_has_all_of_it();
    let leader = cluster.leader();
    let late = (leader + 1) % 3;
    cluster.nodes[late].kill();
    for _ in 0..30 {
        cluster.append();
    }
    cluster.nodes[leader].damage(1..=20);
    // The leader must send an intact payload.
    cluster.nodes[late].start();
    cluster.assert_everyone_has_all_of_it();
    cluster.nodes[late].assert_gives_all_segments();
    cluster.nodes[leader].assert_gives_all_segments();
    for other in (0..3).filter(|node| *node != leader) {
        cluster.nodes[other].kill();
    }
    cluster.nodes[leader].assert_gives_all_segments();
}

#[test]
fn a_node_starts_with_damaged_payloads_and_folds_them() {
    let mut cluster = Cluster::start(|options| options.log = FROM_DISK);
    cluster.claim();
    for _ in 0..30 {
        cluster.append();
    }
    cluster.assert_everyone_has_all_of_it();
    let damaged = (cluster.leader() + 1) % 3;
    cluster.nodes[damaged].kill();
    cluster.nodes[damaged].damage(1..=29);
    std::fs::remove_dir_all(cluster.nodes[damaged].options.data_dir.join("images")).unwrap();
    cluster.nodes[damaged].start();
    cluster.append();
    cluster.assert_everyone_has_all_of_it();
    cluster.nodes[damaged].assert_gives_all_segments();
}

#[test]
fn an_image_is_fetched_from_another_node_if_no_log_has_the_payload() {
    let mut cluster = Cluster::start(|options| options.log = FROM_DISK);
    cluster.claim();
    for _ in 0..30 {
        cluster.append();
    }
    cluster.assert_everyone_has_all_of_it();
    for node in &cluster.nodes {
        node.damage(7..=7);
    }
    let damaged = (cluster.leader() + 1) % 3;
    cluster.nodes[damaged].kill();
    std::fs::remove_dir_all(cluster.nodes[damaged].options.data_dir.join("images")).unwrap();
    cluster.nodes[damaged].start();
    cluster.append();
    cluster.assert_everyone_has_all_of_it();
    let node = &cluster.nodes[damaged];
    let record = node.replica().segments(&name(), Incarnation(1), Txid(6), 1).remove(0);
    assert!(node.block_on(node.replica().segment_bytes(&record)).unwrap().is_none());
}

#[test]
fn a_leader_that_stops_in_order_hands_over() {
    let mut cluster = Cluster::start(|_| {});
    cluster.claim();
    cluster.append();
    let leader = cluster.leader();
    let term = cluster.nodes[leader].replica().leadership().term;
    cluster.nodes[leader].stop();
    let successor = cluster.leader();
    assert_ne!(successor, leader);
    assert_eq!(cluster.nodes[successor].replica().leadership().term, term + 1);
    cluster.append();
    cluster.nodes[leader].start();
    cluster.assert_everyone_has_all_of_it();
}

#[test]
fn a_removed_log_is_no_empty_directory() {
    let mut cluster = Cluster::start(|options| options.snapshot_bytes = 1 << 10);
    cluster.claim();
    for _ in 0..10 {
        cluster.append();
    }
    let at = (cluster.leader() + 1) % 3;
    let options = cluster.nodes[at].options.clone();
    wait_for("a snapshot", || options.data_dir.join("snapshot").exists().then_some(()));
    cluster.nodes[at].stop();
    std::fs::remove_dir_all(options.data_dir.join("log")).unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let refused = runtime.block_on(Consensus::start(options, SledKv::opener()));
    assert!(matches!(refused.map(|_| ()), Err(StartError::LogMissing(_))));
}
