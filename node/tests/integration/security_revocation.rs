//! Revoked certificates, and the entries of the audit log about them.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use seawall_host::time::{self, Instant};
use seawall_node::security::{Role, TlsFiles, Token};
use serde_json::Value;

use crate::support::application::{self, Contents};
use crate::support::pki::secure;
use crate::support::secured::{Secured, TEST_TIMEOUT, entry};
use crate::support::{Cluster, Process, seawall, stdout, wait_for};

const TIMEOUT: Duration = Duration::from_secs(90);
const SEED: u64 = 31;

#[tokio::test]
async fn a_revoked_certificate_is_refused_and_its_streams_end_at_once() {
    seawall_host::real::install();
    let (lost, kept) = (Token::generate(), Token::generate());
    let it = Secured::start(&[entry("lost", &lost, "lost", "write"), entry("kept", &kept, "kept", "write")], "").await;
    let (lost_files, kept_files) = (it.issue(Role::Agent, "lost"), it.issue(Role::Agent, "kept"));
    let (caller, other) = (it.call_as(&lost_files, Some(&lost)).await, it.call_as(&kept_files, Some(&kept)).await);
    let (mut stream, mut stays) = (caller.open_append("lost").await, other.open_append("kept").await);

    it.revoke(&lost_files).await;
    // Before the next regular check of the files, even without notifications.
    let ended = time::timeout(Duration::from_secs(15), stream.message()).await.expect("the stream is cut off");
    assert!(ended.is_err(), "{ended:?}");
    let refused = async || {
        let refused = it.call_as(&lost_files, Some(&lost)).await.databases().await.unwrap_err();
        refused.message().to_owned()
    };
    // Sometimes, the client writes to the closed connection before it has read the reason.
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !refused().await.contains("evoked") {
        assert!(Instant::now() < deadline, "no reason was given");
    }

    // An unreadable revocation list changes nothing.
    let list = it.directory.path().join("crl.pem");
    fs::write(&list, "nothing").unwrap();
    time::sleep(Duration::from_millis(1_500)).await;
    refused().await;
    let still = time::timeout(Duration::from_millis(200), stays.message()).await;
    assert!(still.is_err(), "{still:?}");
    assert!(it.call_as(&kept_files, Some(&kept)).await.databases().await.is_ok());
}

#[tokio::test]
async fn who_has_the_list_does_not_believe_a_revoked_node() {
    seawall_host::real::install();
    let token = Token::generate();
    let it = Secured::start(&[entry("a", &token, "a", "write")], "").await;
    let files = it.issue(Role::Agent, "a");
    let node = TlsFiles { cert: it.directory.path().join("node-1.pem"), ..files.clone() };
    let list = it.directory.path().join("agents-crl.pem");
    fs::copy(it.directory.path().join("crl.pem"), &list).unwrap();
    let files = TlsFiles { crl: Some(list.clone()), ..files };
    let caller = it.call_as(&files, Some(&token)).await;
    let mut stream = caller.open_append("a").await;
    fs::copy(it.revoke(&node).await, &list).unwrap();
    let ended = time::timeout(TEST_TIMEOUT, stream.message()).await.expect("the stream stays open");
    assert!(ended.is_err(), "{ended:?}");
    let refused = it.call_as(&files, Some(&token)).await.databases().await.unwrap_err();
    assert!(refused.message().contains("evoked"), "{}", refused.message());
}

// ---- with real processes

/// The entries in the audit logs of all nodes.
fn audit(cluster: &Cluster) -> Vec<Value> {
    let logs = (1..=4).map(|id| fs::read_to_string(cluster.path(&format!("audit-{id}.log"))).unwrap_or_default());
    let logs: String = logs.collect();
    logs.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))).collect()
}

/// Whether there is an entry with these fields.
fn has(lines: &[Value], fields: &[(&str, &str)]) -> bool {
    lines.iter().any(|line| fields.iter().all(|(name, value)| line[name].as_str().is_some_and(|it| it.contains(value))))
}

fn operate(cluster: &Cluster, arguments: &[&str]) {
    let (addresses, client) = (cluster.addresses(), cluster.client_arguments());
    let all = ["cluster"].iter().chain(arguments).copied().chain(["--cluster", &addresses, "--timeout", "120s"]);
    stdout(&seawall(all.chain(client.iter().map(String::as_str))));
}

#[test]
fn the_certificate_of_a_removed_node_is_refused_and_the_audit_log_tells_of_all() {
    let mut cluster = Cluster::new(3, "");
    let tokens = secure(&mut cluster);
    let database = cluster.ship();
    application::write(&database, SEED, Some(20));
    let txid = cluster.sync_until_done("app", "quorum", TIMEOUT);

    // An intruder has copied the credentials of node 3.
    let pki = cluster.path("pki");
    let of = |file: &str| pki.join(file).display().to_string();
    let stolen = [of("ca.pem"), of("node-3.pem"), of("node-3.key")];
    let output = cluster.path("stolen.db");
    let steal = |from: &str| {
        let [ca, cert, key] = &stolen;
        let source = format!("seawall://{from}/app");
        let target = output.display().to_string();
        let stolen = seawall([
            "restore",
            "--force",
            "-o",
            &target,
            "--tls-ca",
            ca,
            "--tls-cert",
            cert,
            "--tls-key",
            key,
            &source,
        ]);
        if stolen.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&stolen.stderr).into_owned()) }
    };
    steal(&cluster.address(0)).unwrap();
    assert_eq!(Contents::read(&output).unwrap(), Contents::read(&database).unwrap());

    // Another node joins with a new certificate.
    let four = cluster.add_place();
    cluster.start_node(four);
    operate(&cluster, &["add-node", "4", &cluster.address(four)]);
    operate(&cluster, &["promote", "4"]);
    operate(&cluster, &["remove-node", "3"]);
    for index in [0, 1, four] {
        wait_for(&format!("node {} refuses the removed one", index + 1), Duration::from_secs(10), || {
            steal(&cluster.address(index)).is_err_and(|error| error.contains("node 3 was removed from the cluster"))
        });
    }
    wait_for("the removed node is told", TIMEOUT, || {
        cluster.log_of("node3").contains("node 3 was removed from the cluster: stop it")
    });
    cluster.take_node(2).kill();

    // Another agent takes over.
    let config = cluster.path("second.yml");
    fs::write(&config, cluster.config_of_another_agent("second.sock")).unwrap();
    let second = std::process::Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args(["agent", "--take-over", "--config", config.to_str().unwrap()])
        .stderr(fs::File::create(cluster.path("second.log")).unwrap())
        .spawn();
    let _second = Process::new(second.unwrap(), "second agent");
    let restored = format!("txid {txid}");
    let expected: [&[(&str, &str)]; 6] = [
        &[("event", "claim"), ("result", "done"), ("token", "app"), ("certificate", "seawall://test/agent/app")],
        &[("event", "restore"), ("result", "done"), ("certificate", "seawall://test/node/3"), ("details", &restored)],
        &[("event", "change-members"), ("token", "ops"), ("address", "127.0.0.1"), ("details", "add-node 4")],
        &[("event", "change-members"), ("result", "done"), ("details", "remove-node 3")],
        &[("event", "restore"), ("result", "refused"), ("certificate", "seawall://test/node/3")],
        &[("event", "take-over"), ("database", "app"), ("token", "app"), ("details", "instead of agent")],
    ];
    for fields in expected {
        wait_for(&format!("the audit log has {fields:?}"), TIMEOUT, || has(&audit(&cluster), fields));
    }
    let lines = audit(&cluster);
    assert!(lines.iter().all(|line| tokens.iter().all(|token| !line.to_string().contains(token))));

    // If the log file is renamed, later entries go to a new one.
    let leader = cluster.wait_for_leader() + 1;
    let log = cluster.path(&format!("audit-{leader}.log"));
    fs::rename(&log, cluster.path("audit.old")).unwrap();
    let back = cluster.address(cluster.wait_for_leader());
    cluster.restore(&format!("seawall://{back}/app"), &["--txid", &txid.to_string()]).unwrap();
    assert!(fs::read_to_string(&log).unwrap().contains(&restored));
}

/// The last applied index of each node, by id, except for nodes that do not answer.
fn applied(cluster: &Cluster) -> BTreeMap<u64, u64> {
    let status = cluster.status().unwrap_or_default();
    let nodes = status["nodes"].as_array().cloned().unwrap_or_default().into_iter();
    let nodes = nodes.filter(|node| node["reachable"] == true);
    nodes.filter_map(|node| Some((node["id"].as_u64()?, node["applied"].as_u64()?))).collect()
}

#[test]
fn a_node_that_was_away_follows_a_leader_whose_id_was_a_removed_ones() {
    let mut cluster = Cluster::new(4, "");
    secure(&mut cluster);
    cluster.ship();
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    operate(&cluster, &["remove-node", "3"]);
    cluster.take_node(2).kill();
    fs::remove_dir_all(cluster.path("n3")).unwrap();
    let heard = |cluster: &Cluster| {
        let applied = applied(cluster);
        applied.len() == 3 && applied.values().all(|index| Some(index) == applied.values().next())
    };
    wait_for("everybody heard of it", TIMEOUT, || heard(&cluster));

    // While node 1 is down, another machine gets its id, and becomes the leader.
    cluster.take_node(0).kill();
    cluster.start_node(2);
    operate(&cluster, &["add-node", "3", &cluster.address(2)]);
    operate(&cluster, &["promote", "3"]);
    operate(&cluster, &["transfer-leader", "--to", "3"]);
    cluster.start_node_again(0);
    wait_for("node 1 follows node 3", TIMEOUT, || {
        let (status, applied) = (cluster.status().unwrap_or_default(), applied(&cluster));
        status["leader"] == 3 && applied.contains_key(&1) && applied.get(&1) == applied.get(&3)
    });
}
