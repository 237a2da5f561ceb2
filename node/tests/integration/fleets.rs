//! Many databases of one agent, most of which are not open, with real processes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use crate::support::application::{self, Contents};
use crate::support::{Cluster, wait_for};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster with an agent that ships all databases in a directory with `eu/acme.db`, and in another one that does not
/// exist yet.
fn start() -> Cluster {
    let mut cluster = Cluster::new(3, "");
    fs::create_dir_all(cluster.path("tenants/eu")).unwrap();
    application::create(&cluster.path("tenants/eu/acme.db"));
    cluster.searches.push("{ dir: tenants, pattern: \"**/*.db\", name: \"tenants/{path}\" }".to_owned());
    cluster.searches.push("{ dir: later, pattern: \"*.db\", name: \"{stem}\" }".to_owned());
    cluster.start_nodes();
    cluster.wait_for_leader();
    cluster.start_agent();
    cluster
}

/// The entry of a database in `seawall status`.
fn status(cluster: &Cluster, name: &str) -> Option<Value> {
    let databases = cluster.status()?["databases"].as_array()?.clone();
    databases.into_iter().find(|database| database["name"] == name)
}

fn wait_for_agent(cluster: &Cluster, name: &str, state: &str) {
    let is_so = || status(cluster, name).is_some_and(|status| status["agent"]["state"] == state);
    wait_for(&format!("the agent of {name} is {state}"), TIMEOUT, is_so);
}

/// How many files in a directory the agent has open.
fn open_files(agent: u32, directory: &Path) -> usize {
    let descriptors = fs::read_dir(format!("/proc/{agent}/fd")).unwrap();
    let files = descriptors.filter_map(|descriptor| fs::read_link(descriptor.ok()?.path()).ok());
    files.filter(|file| file.starts_with(directory)).count()
}

#[test]
fn databases_are_found_and_dropped_as_their_files_come_and_go() {
    let cluster = start();
    wait_for_agent(&cluster, "tenants/eu/acme.db", "attached");
    fs::create_dir(cluster.path("tenants/us")).unwrap();
    let new = cluster.path("tenants/us/new.db");
    application::create(&new);
    wait_for_agent(&cluster, "tenants/us/new.db", "attached");
    cluster.sync_until_done("tenants/us/new.db", "quorum", TIMEOUT);

    fs::rename(&new, cluster.path("tenants/renamed.db")).unwrap();
    wait_for_agent(&cluster, "tenants/us/new.db", "stopped");
    wait_for_agent(&cluster, "tenants/renamed.db", "attached");

    let says = |problem: &str| cluster.ask_agent("/shipping").contains(problem);
    wait_for("the agent's health says which directory is missing", TIMEOUT, || says("later is not shipped: "));
    fs::create_dir(cluster.path("later")).unwrap();
    application::create(&cluster.path("later/app.db"));
    wait_for_agent(&cluster, "app", "attached");
    fs::remove_dir_all(cluster.path("later")).unwrap();
    wait_for_agent(&cluster, "app", "stopped");
    fs::create_dir(cluster.path("later")).unwrap();
    application::create(&cluster.path("later/second.db"));
    wait_for_agent(&cluster, "second", "attached");

    application::create(&cluster.path("tenants/not a name.db"));
    wait_for("the agent's health says what is not shipped", TIMEOUT, || says("tenants/not a name.db is not shipped: "));
    assert!(!says("later is not shipped: "));
}

#[test]
fn what_nobody_has_open_is_closed_and_shipped_again_when_somebody_writes() {
    let mut cluster = start();
    let (name, path) = ("tenants/eu/acme.db", cluster.path("tenants/eu/acme.db"));
    cluster.sync_until_done(name, "quorum", TIMEOUT);
    let agent = cluster.agent().id();
    let tenants = cluster.path("tenants").canonicalize().unwrap();
    wait_for("the agent has no database open", TIMEOUT, || open_files(agent, &tenants) == 0);
    wait_for_agent(&cluster, name, "attached");

    // One connection writes and closes at once, as a command does, and one stays open.
    for commits in [3, 5] {
        application::write(&path, 1, Some(commits));
        cluster.sync_until_done(name, "quorum", TIMEOUT);
        let restored = cluster.restore(&cluster.sources(name)[0], &[]).unwrap();
        Contents::read(&restored).unwrap().assert_equals(&Contents::read(&path).unwrap(), "what was restored");
        fs::remove_file(restored).unwrap();
        wait_for("the agent has closed it again", TIMEOUT, || open_files(agent, &tenants) == 0);
    }
    assert!(cluster.take_agent().terminate(TIMEOUT).success());
    wait_for_agent(&cluster, name, "stopped");
}
