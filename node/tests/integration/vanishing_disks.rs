//! A single machine whose disk vanishes: what it promised before, and what the next one starts with.

use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use seawall_host::real::free_port;

use crate::one_machine::run;
use crate::support::application::{self, Contents};
use crate::support::encryption::{IDENTITY, RECIPIENT};
use crate::support::{Advice, seawall_in, stdout, wait_for};

const SEED: u64 = 23;
const TIMEOUT: Duration = Duration::from_secs(90);

/// Why the application, which would create a file called `started`, was not started.
fn refusal(directory: &Path, output: Output) -> String {
    let log = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && !directory.join("started").exists(), "{log}");
    log
}

#[test]
fn a_plain_sync_waits_until_one_destination_has_the_commits() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let yaml = "databases: [ { path: app.db, name: app } ]\n\
                destinations: [ { name: broken, url: \"file://file/backups\" },\n  \
                { name: slow, url: \"file://backups\", upload-interval: 1h } ]\n";
    std::fs::write(path("seawall.yml"), yaml).unwrap();
    std::fs::write(path("file"), "this is no directory").unwrap();
    application::create(&path("app.db"));
    let process = run(directory.path(), &[]);
    for _ in 0..2 {
        application::write(&path("app.db"), SEED, Some(5));
        // The first one may come before the agent has its socket.
        stdout(&seawall_in(directory.path(), &["sync", "app"]));
    }
    process.kill();
    stdout(&seawall_in(directory.path(), &["restore", "-o", "copy.db", "file://backups/app"]));
    Contents::read(&path("copy.db")).unwrap().assert_equals(&Contents::after(SEED, 10), "what the last sync promised");
}

#[test]
fn the_application_does_not_start_empty_next_to_a_replica_of_litestream() {
    let directory = tempfile::tempdir().unwrap();
    let (kept, machine) =
        (Path::new(env!("CARGO_MANIFEST_DIR")).join("litestream/tests"), directory.path().join("new"));
    let replica = directory.path().join("app");
    assert!(Command::new("cp").arg("-r").arg(kept.join("replica")).arg(&replica).status().unwrap().success());
    let url = format!("file://{}", replica.display());
    let start = || seawall_in(&machine, &["run", "app.db", &url, "--", "touch", "started"]);

    let log = refusal(&machine, start());
    let advice = log.lines().find_map(|line| line.split_once("start again: seawall ")).expect(&log).1;
    stdout(&seawall_in(&machine, &advice.split(' ').collect::<Vec<_>>()));
    stdout(&start());
    assert!(std::fs::read(machine.join("app.db")).unwrap() == std::fs::read(kept.join("restored/19.db")).unwrap());
}

#[test]
fn the_application_does_not_start_empty_because_its_database_got_another_name() {
    let directory = tempfile::tempdir().unwrap();
    let (old, new) = (directory.path().join("old"), directory.path().join("new"));
    for machine in [&old, &new] {
        std::fs::create_dir(machine).unwrap();
    }
    application::create(&old.join("app.db"));
    application::write(&old.join("app.db"), SEED, Some(5));
    stdout(&seawall_in(&old, &["run", "app.db", "file://../backups/app", "--", "true"]));
    let start = |databases: &str| {
        let yaml = format!("databases: [ {databases} ]\ndestinations: [ \"file://../backups\" ]\n");
        std::fs::write(new.join("seawall.yml"), yaml).unwrap();
        seawall_in(&new, &["run", "--", "touch", "started"])
    };

    let log = refusal(&new, start("app.db"));
    assert!(log.contains("call the database `app` and not `app.db`"), "{log}");
    stdout(&start("{ path: app.db, name: app }"));
    Contents::read(&new.join("app.db")).unwrap().assert_equals(&Contents::after(SEED, 5), "under its old name");
}

#[test]
fn a_plain_sync_fails_once_another_machine_has_taken_over_at_any_destination() {
    let directory = tempfile::tempdir().unwrap();
    let (old, new) = (directory.path().join("old"), directory.path().join("new"));
    std::fs::create_dir(&old).unwrap();
    application::create(&old.join("app.db"));
    let _process = run(&old, &["app.db", "file://../one/app", "file://../two/app"]);
    stdout(&seawall_in(&old, &["sync", "--receipt", "all", "app"]));
    // It is killed, so it does not give the database back.
    seawall_in(&new, &["run", "app.db", "file://../one/app", "--", "sh", "-c", "kill -9 $PPID"]);
    application::write(&old.join("app.db"), SEED, Some(1));
    assert!(!seawall_in(&old, &["sync", "--receipt", "all", "app"]).status.success());
    stdout(&seawall_in(&old, &["sync", "--receipt", "quorum", "app"]));
    wait_for("the other destination has the commit", TIMEOUT, || {
        seawall_in(&old, &["restore", "--force", "-o", "copy.db", "file://../two/app"]).status.success()
            && application::read_commits(&old.join("copy.db")) == 1
    });
    let refused = seawall_in(&old, &["sync", "app"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("took over"), "{refused:?}");
}

#[test]
fn the_application_does_not_start_on_an_old_disk_once_another_has_committed() {
    let directory = tempfile::tempdir().unwrap();
    let machine = |name: &str| directory.path().join(name);
    let start = |name: &str, command: &[&str]| {
        seawall_in(&machine(name), &[&["run", "app.db", "file://../backups/app", "--"], command].concat())
    };
    std::fs::create_dir(machine("old")).unwrap();
    application::create(&machine("old/app.db"));
    application::write(&machine("old/app.db"), SEED, Some(5));
    stdout(&start("old", &["true"]));
    // A deploy that fails before its first commit changes nothing.
    stdout(&start("failed", &["true"]));
    stdout(&start("old", &["true"]));

    stdout(&start("new", &["true"]));
    application::write(&machine("new/app.db"), SEED, Some(2));
    stdout(&start("new", &["true"]));
    let log = refusal(&machine("old"), start("old", &["touch", "started"]));
    assert!(log.contains("new/app.db. The file is at the earlier txid"), "{log}");
    std::fs::remove_dir_all(machine("old/.app.db-seawall")).unwrap();
    let log = refusal(&machine("old"), start("old", &["touch", "started"]));
    assert!(log.contains("app.db does not continue the newest state of"), "{log}");
    Advice::of(&log).restore(&machine("old"));
    stdout(&start("old", &["true"]));
    assert_eq!(application::read_commits(&machine("old/app.db")), 7);
}

#[test]
fn what_a_recovered_machine_lacks_is_restored_from_the_destination() {
    let directory = tempfile::tempdir().unwrap();
    let addresses = [free_port(), free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
    let machines = ["one", "two", "three"].map(|name| directory.path().join(name));
    let yaml =
        format!("databases: [ \"*.db\" ]\ndestinations: [ \"file://{}/backups\" ]\n", directory.path().display());
    let [first, second, third] = [0, 1, 2].map(|number| {
        std::fs::create_dir(&machines[number]).unwrap();
        let yaml = format!("{yaml}machines: [ {} ]\n", addresses.join(", "));
        std::fs::write(machines[number].join("seawall.yml"), yaml).unwrap();
        run(&machines[number], &["--machine", &addresses[number]])
    });
    let commit = |name: &str, commits| {
        application::write(&machines[0].join(name), SEED, Some(commits));
        wait_for("a receipt", TIMEOUT, || {
            seawall_in(&machines[0], &["sync", "--receipt", "all", name]).status.success()
        });
    };
    application::create(&machines[0].join("app.db"));
    commit("app.db", 5);
    let alone = format!("seawall://{}/app.db", addresses[2]);
    wait_for("the third machine has it", TIMEOUT, || {
        seawall_in(directory.path(), &["restore", "--force", "-o", "copy", &alone]).status.success()
    });
    third.kill();
    commit("app.db", 2);
    application::create(&machines[0].join("new.db"));
    commit("new.db", 3);
    first.kill();
    second.kill();

    let own = ["--machine", addresses[2].as_str()];
    stdout(&seawall_in(
        &machines[2],
        &[&["cluster", "recover", "--yes", "--config", "seawall.yml"], &own[..]].concat(),
    ));
    stdout(&seawall_in(&machines[2], &[&["run"], &own[..], &["--", "true"]].concat()));
    assert_eq!(["app.db", "new.db"].map(|name| application::read_commits(&machines[2].join(name))), [7, 3]);
}

#[test]
fn a_new_disk_is_filled_from_an_encrypted_destination() {
    let directory = tempfile::tempdir().unwrap();
    let (old, new) = (directory.path().join("old"), directory.path().join("new"));
    let destination =
        format!("{{ name: safe, url: \"file://../backups\", encrypt: {{ recipients: [ {RECIPIENT} ] }} }}");
    for machine in [&old, &new] {
        std::fs::create_dir(machine).unwrap();
        let yaml = format!("databases: [ app.db ]\ndestinations: [ {destination} ]\n");
        std::fs::write(machine.join("seawall.yml"), yaml).unwrap();
    }
    application::create(&old.join("app.db"));
    application::write(&old.join("app.db"), SEED, Some(5));
    stdout(&seawall_in(&old, &["run", "--", "true"]));
    std::fs::write(new.join("key"), IDENTITY).unwrap();
    stdout(&seawall_in(&new, &["run", "--identity", "key", "--", "true"]));
    Contents::read(&new.join("app.db")).unwrap().assert_equals(&Contents::after(SEED, 5), "decrypted");
}
