//! Green means safe: every view of the health agrees, and none is green while commits are unprotected.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use rusqlite::Connection;
use seawall_host::real::free_port;
use serde_json::Value;

use crate::alerts::Receiver;
use crate::machines::Machines;
use crate::one_machine::{restored, run, sync};
use crate::support::application::{self, Contents};
use crate::support::{Advice, Process, seawall_in, stdout, wait_for, words};

const SEED: u64 = 29;
const TIMEOUT: Duration = Duration::from_secs(90);
const BACKUPS: &str = "destinations: [ \"file://backups\" ]\n";
/// An application that does nothing until it is stopped.
const IDLE: [&str; 4] = ["--", "sh", "-c", "trap exit TERM; while kill -0 $PPID; do sleep 0.05; done"];

/// A single machine with a status page.
struct Machine {
    directory: tempfile::TempDir,
    http: String,
}

impl Machine {
    fn new(yaml: &str) -> Self {
        let machine = Self { directory: tempfile::tempdir().unwrap(), http: format!("127.0.0.1:{}", free_port()) };
        machine.configure(yaml);
        machine
    }

    fn configure(&self, yaml: &str) {
        std::fs::write(self.path("seawall.yml"), format!("{yaml}http: {}\n", self.http)).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn start(&self) -> Process {
        run(self.directory.path(), &[])
    }

    fn command(&self, arguments: &[&str]) -> Output {
        seawall_in(self.directory.path(), arguments)
    }

    fn get(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(&self.http).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    }

    /// Waits until every view has this `verdict`, and a summary that `says` this.
    fn wait_until(&self, verdict: &str, says: &str) {
        let (code, http, gauge) = if verdict == "safe" { (0, "200", "1") } else { (3, "503", "0") };
        wait_for(&format!("every view is {verdict}, and says `{says}`"), TIMEOUT, || {
            let (text, json) = (self.command(&["status"]), self.command(&["status", "--json"]));
            let status: Value = serde_json::from_slice(&json.stdout).unwrap_or_default();
            let first_line = String::from_utf8_lossy(&text.stdout).lines().next().unwrap_or_default().to_owned();
            let is_served = || {
                let safe = self.get("/safe");
                safe.starts_with(&format!("HTTP/1.1 {http}"))
                    && safe.contains(says)
                    && self.get("/metrics").contains(&format!("\nseawall_safe {gauge}\n"))
                    && self.get("/").contains(&format!("<header><h1 class=\"{verdict}\">"))
            };
            status["verdict"] == verdict
                && [text, json].iter().all(|output| output.status.code() == Some(code))
                && first_line.contains(says)
                && is_served()
        });
        for probe in ["/healthz", "/readyz"] {
            wait_for(&format!("{probe} does not depend on backups"), TIMEOUT, || {
                self.get(probe).starts_with("HTTP/1.1 200")
            });
        }
    }
}

fn create_without_wal(path: &Path) -> Connection {
    let connection = Connection::open(path).unwrap();
    connection.execute_batch("CREATE TABLE t(a)").unwrap();
    connection
}

/// Waits until the first line of the status on machine `index` says this. Returns that line.
fn wait_for_summary(machines: &Machines, index: usize, says: &str) -> String {
    let mut summary = String::new();
    wait_for(&format!("machine {index} says `{says}`"), TIMEOUT, || {
        summary = machines.status(index, &[])["summary"].as_str().unwrap_or_default().to_owned();
        summary.contains(says)
    });
    summary
}

#[test]
fn the_status_is_safe_right_after_a_receipt_and_its_times_can_be_restored() {
    let machine = Machine::new(&format!("databases: [ {{ path: app.db, name: app }} ]\n{BACKUPS}"));
    application::create(&machine.path("app.db"));
    let _process = machine.start();
    sync(machine.directory.path());
    application::write(&machine.path("app.db"), SEED, Some(5));
    sync(machine.directory.path());
    let status = stdout(&machine.command(&["status"]));
    let (beginning, times) = status.lines().next().unwrap().split_once(" ago; restorable from ").expect(&status);
    assert!(beginning.starts_with("Safe: 1 database, last commit in file:///"), "{status}");
    let (from, to) = times.split_once(" to ").unwrap();
    for (time, commits) in [(from, 0), (to, 5)] {
        stdout(&machine.command(&["restore", "--force", "-o", "copy.db", "--timestamp", time, "file://backups/app"]));
        assert_eq!(application::read_commits(&machine.path("copy.db")), commits, "at {time}");
    }
}

#[test]
fn a_file_that_cannot_be_shipped_turns_every_view_red_until_it_is_mended() {
    let receiver = Receiver::start();
    let alerts = format!("alerts: {{ webhook: \"{0}/hook\", heartbeat: \"{0}/beat\", after: 1s }}\n", receiver.url);
    let machine = Machine::new(&format!("databases: [ good.db, pay.db ]\nturn-on-wal: false\n{BACKUPS}{alerts}"));
    application::create(&machine.path("good.db"));
    let application = create_without_wal(&machine.path("pay.db"));
    let _process = machine.start();
    machine.wait_until("not-safe", "pay.db) is not backed up: ");
    receiver.wait_for("files-unshipped", "open", "PRAGMA journal_mode=WAL");
    assert_eq!(receiver.heartbeats(), 0);

    application.execute_batch("PRAGMA journal_mode=WAL").unwrap();
    machine.wait_until("safe", "Safe: 2 databases");
    receiver.wait_for("files-unshipped", "resolved", "not backed up");
    wait_for("a heartbeat arrives", TIMEOUT, || receiver.heartbeats() > 0);
}

#[test]
fn everything_that_the_configuration_names_or_matches_needs_evidence() {
    let machine = Machine::new(&format!("databases: [ app.db, \"tenants/*.db\", \"typo/*.db\" ]\n{BACKUPS}"));
    std::fs::create_dir(machine.path("tenants")).unwrap();
    application::create(&machine.path("tenants/a.db"));
    let _process = machine.start();
    machine.wait_until("not-safe", "app.db: no machine has this database");
    application::create(&machine.path("app.db"));
    machine.wait_until("not-safe", "typo is not backed up: cannot search it");
    std::fs::create_dir(machine.path("typo")).unwrap();
    // This link leads to a database that is shipped under its own name.
    std::os::unix::fs::symlink("a.db", machine.path("tenants/latest.db")).unwrap();
    machine.wait_until("safe", "Safe: 2 databases");

    application::create(&machine.path("elsewhere.db"));
    std::os::unix::fs::symlink("../elsewhere.db", machine.path("tenants/linked.db")).unwrap();
    machine.wait_until("not-safe", "linked.db is not backed up: it is a symbolic link");
    std::fs::remove_file(machine.path("tenants/linked.db")).unwrap();

    std::fs::remove_file(machine.path("tenants/a.db")).unwrap();
    machine.wait_until("not-safe", "run `seawall databases remove a.db`");
    stdout(&machine.command(&["databases", "remove", "a.db"]));
    machine.wait_until("safe", "Safe: 1 database");
}

#[test]
fn a_refused_file_is_not_safe_and_is_no_success_at_the_end() {
    let machine = Machine::new(&format!("databases: [ {{ path: app.db, name: app }} ]\n{BACKUPS}"));
    application::create(&machine.path("app.db"));
    std::fs::copy(machine.path("app.db"), machine.path("old.db")).unwrap();
    application::write(&machine.path("app.db"), SEED, Some(3));
    let process = machine.start();
    sync(machine.directory.path());
    assert!(process.terminate(TIMEOUT).success());

    machine.configure(&format!("databases: [ {{ path: old.db, name: app }} ]\n{BACKUPS}"));
    let process = machine.start();
    machine.wait_until("not-safe", "old.db does not continue the newest state of `app`");
    assert_eq!(process.terminate(TIMEOUT).code(), Some(3));
}

#[test]
fn without_a_destination_nothing_is_safe() {
    let machine = Machine::new("databases: [ { path: app.db, name: app } ]\n");
    application::create(&machine.path("app.db"));
    let process = machine.start();
    machine.wait_until("not-safe", "there is no destination");
    for receipt in [&["--receipt", "all"][..], &[]] {
        let refused = machine.command(&[&["sync", "app"], receipt].concat());
        let message = String::from_utf8_lossy(&refused.stderr);
        assert!(refused.status.code() == Some(1) && message.contains("no destination"), "{message}");
    }
    stdout(&machine.command(&["sync", "app", "--receipt", "quorum"]));
    assert_eq!(process.terminate(TIMEOUT).code(), Some(3));
    for (own, returned) in [(0, 3), (7, 7)] {
        assert_eq!(machine.command(&["run", "--", "sh", "-c", &format!("exit {own}")]).status.code(), Some(returned));
    }
}

#[test]
fn an_outage_of_the_destination_is_a_risk_at_first_and_not_safe_after_the_lag() {
    let destinations = "destinations: [ { url: \"file://backups\", max-lag: 21s, verify-interval: 0s } ]\n";
    let machine = Machine::new(&format!("databases: [ {{ path: app.db, name: app }} ]\n{destinations}"));
    application::create(&machine.path("app.db"));
    let _process = machine.start();
    machine.wait_until("safe", "Safe: 1 database");
    std::fs::rename(machine.path("backups"), machine.path("away")).unwrap();
    std::fs::write(machine.path("backups"), "a file where the directory should be").unwrap();
    application::write(&machine.path("app.db"), SEED, Some(1));
    machine.wait_until("not-safe", "backups lacks recent commits of `app`: ");
    std::fs::remove_file(machine.path("backups")).unwrap();
    std::fs::rename(machine.path("away"), machine.path("backups")).unwrap();
    sync(machine.directory.path());
    machine.wait_until("safe", "Safe: 1 database");
}

#[test]
fn an_application_that_writes_to_a_replaced_file_is_not_safe() {
    let machine = Machine::new(&format!("databases: [ {{ path: now/app.db, name: app }} ]\n{BACKUPS}"));
    for release in ["now", "next"] {
        std::fs::create_dir(machine.path(release)).unwrap();
        application::create(&machine.path(release).join("app.db"));
    }
    let application = Connection::open(machine.path("now/app.db")).unwrap();
    application.execute_batch("CREATE TABLE t(a)").unwrap();
    let _process = machine.start();
    sync(machine.directory.path());
    std::fs::rename(machine.path("now"), machine.path("before")).unwrap();
    std::fs::rename(machine.path("next"), machine.path("now")).unwrap();
    sync(machine.directory.path());
    machine.wait_until("safe", "Safe: 1 database");

    application.execute_batch("INSERT INTO t VALUES (1)").unwrap();
    machine.wait_until("not-safe", "an application still writes to the old file");
    drop(application);
    machine.wait_until("safe", "Safe: 1 database");
}

#[test]
fn an_idle_database_whose_backups_are_gone_is_not_safe() {
    let backups = "destinations: [ { url: \"file://backups\", verify-interval: 100s } ]\n";
    let machine = Machine::new(&format!("databases: [ {{ path: app.db, name: app }} ]\n{backups}"));
    application::create(&machine.path("app.db"));
    let _process = machine.start();
    machine.wait_until("safe", "Safe: 1 database");
    std::fs::rename(machine.path("backups"), machine.path("unmounted")).unwrap();
    machine.wait_until("not-safe", "are missing: mount it again");
    std::fs::rename(machine.path("unmounted"), machine.path("backups")).unwrap();
    machine.wait_until("safe", "Safe: 1 database");
}

#[test]
fn a_single_machine_that_was_taken_over_is_not_safe() {
    let machine = Machine::new(&format!("databases: [ {{ path: app.db, name: app }} ]\n{BACKUPS}"));
    application::create(&machine.path("app.db"));
    let process = machine.start();
    sync(machine.directory.path());
    // It is killed, so it does not give the database back.
    seawall_in(
        &machine.path("staging"),
        &["run", "app.db", "file://../backups/app", "--", "sh", "-c", "kill -9 $PPID"],
    );
    application::write(&machine.path("app.db"), SEED, Some(1));
    machine.wait_until("not-safe", "another machine has taken over `app` at backups: ");
    assert!(!stdout(&machine.command(&["status"])).contains("Backed up so far"));
    assert_eq!(process.terminate(TIMEOUT).code(), Some(3));
}

#[test]
fn a_file_that_another_machine_took_over_is_not_safe_and_the_advice_brings_it_back() {
    let mut machines = Machines::new(3);
    machines.list(3);
    machines.start_with(0, &IDLE);
    (1..3).for_each(|index| machines.start(index));
    // The standbys lack the file.
    wait_for_summary(&machines, 2, "Safe: 1 database");
    machines.stop(1);
    machines.start_with(1, &[&["--take-over"], &IDLE[..]].concat());
    wait_for("the second machine ships", TIMEOUT, || machines.command(1, &["sync", "app"]).status.success());

    application::write(&machines.database(), SEED, Some(4));
    for index in 0..3 {
        let summary = wait_for_summary(&machines, index, "another machine has taken it over");
        assert!(summary.starts_with("Not safe since ") && summary.contains("restart this one"), "{summary}");
    }
    application::write(&machines.folder(1).join("app.db"), SEED, Some(1));
    machines.stop(1);
    assert_eq!(machines.running[0].take().unwrap().terminate(TIMEOUT).code(), Some(3));
    let advice = Advice::of(&machines.refusal(0, &[]));
    machines.start_with(0, &[words(&advice.keep), IDLE.to_vec()].concat());
    wait_for("the first machine ships again", TIMEOUT, || {
        machines.command(0, &["sync", "--receipt", "all", "app"]).status.success()
    });
    restored(&machines.folder(0), &machines.source()).assert_equals(&Contents::after(SEED, 4), "after the advice");
}

#[test]
fn a_stray_file_on_a_standby_is_not_safe_until_it_is_deleted() {
    let mut machines = Machines::new(3);
    machines.list(3);
    (0..3).for_each(|index| machines.start(index));
    wait_for_summary(&machines, 0, "Safe: 1 database");
    let stray = machines.folder(1).join("app.db");
    application::create(&stray);
    wait_for_summary(&machines, 0, "is shipped by another agent");
    std::fs::remove_file(stray).unwrap();
    wait_for_summary(&machines, 0, "Safe: 1 database");
}

#[test]
fn listed_machines_that_never_answer_are_a_risk() {
    let mut machines = Machines::new(3);
    machines.configure("");
    machines.start(0);
    wait_for_summary(&machines, 0, "Safe: 1 database");
    machines.stop(0);
    machines.list(3);
    machines.start(0);
    let summary = wait_for_summary(&machines, 0, "At risk: the listed machines ");
    assert!(machines.addresses[1..].iter().all(|address| summary.contains(address)), "{summary}");
    (1..3).for_each(|index| machines.start(index));
    wait_for_summary(&machines, 0, "Safe: 1 database");
}

#[test]
fn a_machine_tells_its_own_trouble_without_a_majority() {
    let (receiver, mut machines) = (Receiver::start(), Machines::new(3));
    let list = machines.addresses.join("\", \"");
    let alerts = format!("alerts: {{ webhook: \"{}/hook\", after: 1s }}\n", receiver.url);
    machines.configure(&format!("machines: [ \"{list}\" ]\nturn-on-wal: false\n{alerts}"));
    drop(create_without_wal(&machines.folder(1).join("app.db")));
    machines.start(1);
    receiver.wait_for("cluster", "open", "PRAGMA journal_mode=WAL");
    let status = machines.status(1, &[]);
    assert!(status["leader"].is_null() && status["unshipped"][0]["name"] == "app", "{status}");
}
