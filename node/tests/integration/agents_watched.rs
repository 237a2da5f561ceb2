//! How agents appear to operators, with real processes.

use std::time::Duration;

use serde_json::Value;

use crate::support::{Cluster, application, wait_for};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until `seawall status` reports this state for the agent of the only database. Returns the whole status.
fn wait_for_agent(cluster: &Cluster, state: &str) -> Value {
    let mut status = Value::Null;
    wait_for(&format!("the agent is {state}"), TIMEOUT, || {
        status = cluster.status().unwrap_or_default();
        status["databases"][0]["agent"]["state"] == state
    });
    status
}

#[test]
fn an_agent_is_missed_whether_it_dies_or_is_stopped() {
    let (mut cluster, database) = Cluster::shipping("");
    wait_for("all is safe", TIMEOUT, || cluster.status().is_some_and(|status| status["verdict"] == "safe"));
    let status = wait_for_agent(&cluster, "attached");
    let name = status["databases"][0]["agent"]["name"].as_str().unwrap().to_owned();
    assert!(name.ends_with(&format!(":{}", database.display())), "{name}");

    cluster.take_agent().kill();
    let status = wait_for_agent(&cluster, "gone");
    let problem = status["problem"].as_str().unwrap();
    assert!(problem.contains(&format!("the agent of `app` ({name}) is gone: ")), "{problem}");
    let leader = cluster.wait_for_leader();
    wait_for("the leader's metrics show it", TIMEOUT, || {
        let metrics = cluster.http_get(leader, "/metrics");
        let gone = metrics.lines().find_map(|line| line.strip_prefix("seawall_agent_gone_seconds{database=\"app\"} "));
        gone.is_some_and(|seconds| seconds.parse::<f64>().unwrap() > 0.0)
    });

    cluster.start_agent();
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    assert!(cluster.take_agent().terminate(TIMEOUT).success());
    let status = wait_for_agent(&cluster, "stopped");
    let problem = status["problem"].as_str().unwrap();
    assert!(problem.starts_with("nothing backs up `app` any more: "), "{problem}");
    cluster.kill_node(cluster.wait_for_leader());
    cluster.wait_for_leader();
    wait_for_agent(&cluster, "stopped");
}

#[test]
fn an_agent_says_whether_commits_get_to_the_cluster() {
    let (mut cluster, database) = Cluster::shipping("");
    wait_for("all is well", TIMEOUT, || cluster.ask_agent("/shipping").starts_with("HTTP/1.1 200"));
    wait_for("its metrics show it", TIMEOUT, || {
        cluster.ask_agent("/metrics").contains("seawall_agent_live{database=\"app\"} 1\n")
    });
    cluster.kill_node(0);
    cluster.kill_node(1);
    wait_for("the agent misses the cluster", TIMEOUT, || {
        let health = cluster.ask_agent("/shipping");
        health.starts_with("HTTP/1.1 503") && health.contains("the cluster has no leader")
    });
    application::write(&database, 1, Some(1));
    wait_for("a database with new commits reports it", TIMEOUT, || {
        cluster.ask_agent("/shipping").contains(") is not shipped: it is waiting for the cluster: ")
    });
    for probe in ["/healthz", "/readyz"] {
        assert!(cluster.ask_agent(probe).starts_with("HTTP/1.1 200"), "a restart would not help: {probe}");
    }
}

#[test]
fn a_database_that_cannot_be_shipped_is_a_problem_even_if_the_cluster_never_had_it() {
    let mut cluster = Cluster::new(1, "");
    let database = cluster.path("app.db");
    let application = rusqlite::Connection::open(&database).unwrap();
    application.execute_batch("CREATE TABLE t(a)").unwrap();
    cluster.add_database(database, "app");
    cluster.agent_keys = "turn-on-wal: false\n";
    cluster.start_nodes();
    cluster.wait_for_leader();
    cluster.start_agent();
    let problem = || cluster.status().map(|status| status["problem"].as_str().unwrap_or_default().to_owned());
    wait_for("the status says what is wrong, and what to do", TIMEOUT, || {
        let text = problem().unwrap_or_default();
        text.starts_with("`app` (") && text.contains("is not backed up: ") && text.contains("PRAGMA journal_mode=WAL")
    });
    application.execute_batch("PRAGMA journal_mode=WAL").unwrap();
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    wait_for("the problem is over", TIMEOUT, || problem().as_deref() == Some(""));
}
