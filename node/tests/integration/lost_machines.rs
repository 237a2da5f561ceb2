//! `seawall run` on a machine whose others are down, lost, or no longer on its list.

use std::fs;
use std::process::Command;

use rusqlite::Connection;

use crate::machines::{APPLICATION, Machines, SEED, TIMEOUT};
use crate::support::application::{self, Contents};
use crate::support::{stdout, wait_for};

/// So many machines, of which the first has made 20 commits. They are at the destination too.
fn running(count: usize) -> Machines {
    let machines = Machines::new(count);
    machines.list(count);
    started(machines)
}

/// The same with two machines and a witness, which keeps little.
fn running_with_a_witness() -> Machines {
    let machines = Machines::new(3);
    let [one, two, three] = &machines.addresses[..] else { panic!("there are three") };
    machines.list_as(&format!("\"{one}\", \"{two}\", {{ address: \"{three}\", witness: true }}"));
    edit(&machines, 2, |yaml| format!("{yaml}disk: {{ budget: 64MiB }}\n"));
    started(machines)
}

fn started(mut machines: Machines) -> Machines {
    let all: Vec<usize> = (0..machines.running.len()).collect();
    all.iter().for_each(|index| machines.start(*index));
    machines.wait_for_voters(0, &all);
    machines.write(20);
    upload(&machines, 0);
    machines
}

fn upload(machines: &Machines, index: usize) {
    stdout(&machines.command(index, &["sync", "--receipt", "all", "--timeout", "60s", "app"]));
}

fn edit(machines: &Machines, index: usize, change: impl Fn(&str) -> String) {
    let file = machines.folder(index).join("seawall.yml");
    fs::write(&file, change(&fs::read_to_string(&file).unwrap())).unwrap();
}

fn kill(machines: &mut Machines, indexes: &[usize]) {
    indexes.iter().for_each(|index| machines.running[*index].take().unwrap().kill());
}

fn has_started(machines: &Machines, index: usize) -> bool {
    machines.folder(index).join("started").exists()
}

fn start_application(machines: &mut Machines, index: usize) {
    machines.start_with(index, &APPLICATION);
    wait_for("the application runs", TIMEOUT, || has_started(machines, index));
}

/// Starts the application, which must wait for this `reason`. Returns the line that says so.
fn waits(machines: &mut Machines, index: usize, reason: &str) -> String {
    let before = machines.log_text(index).len();
    machines.start_with(index, &APPLICATION);
    let is_it = |line: &&str| line.contains("the application has not started yet") && line.contains(reason);
    let line = || machines.log_text(index)[before..].lines().find(is_it).map(str::to_owned);
    wait_for(&format!("the log says: {reason}"), TIMEOUT, || line().is_some() || has_started(machines, index));
    assert!(!has_started(machines, index));
    line().unwrap()
}

/// Stops a machine, and runs the command that a `line` of its log gives.
fn recover_as_told(machines: &mut Machines, index: usize, line: &str) {
    machines.stop(index);
    let arguments = line.split('`').find_map(|quoted| quoted.strip_prefix("seawall cluster recover ")).expect(line);
    let shell = ["-c", &format!("\"$0\" cluster recover {arguments} --yes"), env!("CARGO_BIN_EXE_seawall")];
    stdout(&Command::new("sh").args(shell).output().unwrap());
}

#[test]
fn the_writer_starts_without_a_majority_and_is_backed_up_once_that_is_back() {
    let mut machines = running(2);
    kill(&mut machines, &[1, 0]);
    start_application(&mut machines, 0);
    let log = machines.log_text(0);
    assert!(log.contains("the application has not started yet: it waits for the other machines"), "{log}");
    assert!(log.contains("starting the application without a majority"), "{log}");
    assert_eq!(machines.command(0, &["status"]).status.code(), Some(3));

    application::write(&machines.database(), SEED, Some(5));
    machines.start(1);
    upload(&machines, 0);
    machines.restored(1, &[&machines.source()]).assert_equals(&Contents::after(SEED, 25), "from the destination");
}

#[test]
fn a_former_writer_does_not_start_without_a_majority_if_a_destination_is_newer() {
    let mut machines = running(3);
    kill(&mut machines, &[0, 1]);
    start_application(&mut machines, 1);
    application::write(&machines.folder(1).join("app.db"), SEED, Some(5));
    upload(&machines, 1);
    kill(&mut machines, &[1, 2]);
    waits(&mut machines, 0, "backups has a newer state of `app`");
}

#[test]
fn a_former_writer_does_not_start_without_a_majority_if_another_machine_is_newer() {
    let mut machines = running(5);
    kill(&mut machines, &[0, 1]);
    start_application(&mut machines, 1);
    // The three that run are the least majority, so each of them has these commits.
    kill(&mut machines, &[4]);
    application::write(&machines.folder(1).join("app.db"), SEED, Some(5));
    upload(&machines, 1);
    // If it still led, it would bring the first machine up to date.
    kill(&mut machines, &[1, 2, 3]);
    machines.start(3);
    let backups = machines.folder(0).with_file_name("backups");
    fs::rename(&backups, backups.with_file_name("unmounted")).unwrap();
    let reason = format!("{} has a newer state of `app`", machines.addresses[3]);
    waits(&mut machines, 0, &reason);
}

#[test]
fn another_machine_does_not_start_without_a_majority_and_says_how_to_go_on_alone() {
    let mut machines = running(2);
    // A good file is no reason: the writer may still be using its own.
    stdout(&machines.command(1, &["restore", "-o", "restored.db", &machines.source()]));
    machines.stop(1);
    kill(&mut machines, &[0]);
    fs::rename(machines.folder(1).join("restored.db"), machines.folder(1).join("app.db")).unwrap();
    let line = waits(&mut machines, 1, "`app` was last written at");
    recover_as_told(&mut machines, 1, &line);
    start_application(&mut machines, 1);
    assert_eq!(application::read_commits(&machines.folder(1).join("app.db")), 20);
}

#[test]
fn a_new_machine_says_how_to_start_from_the_destination_and_a_witness_does_not_prevent_that() {
    let mut machines = running_with_a_witness();
    kill(&mut machines, &[0, 1]);
    fs::remove_dir_all(machines.folder(1).join("seawall-data")).unwrap();
    let line = waits(&mut machines, 1, "--from-destinations");
    recover_as_told(&mut machines, 1, &line);
    start_application(&mut machines, 1);
    application::write(&machines.folder(1).join("app.db"), SEED, Some(5));
    upload(&machines, 1);
    machines.restored(1, &[&machines.source()]).assert_equals(&Contents::after(SEED, 25), "from the destination");
}

#[test]
fn a_machine_that_lost_its_vote_recovers_the_cluster_while_the_witness_runs() {
    let mut machines = running_with_a_witness();
    let recover = ["cluster", "recover", "--config", "seawall.yml", "--yes"];
    kill(&mut machines, &[1]);
    let refused = machines.command(1, &recover);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("no recovery is needed"), "{refused:?}");

    let database = Connection::open(machines.database()).unwrap();
    database.execute_batch("CREATE TABLE noise (bytes); INSERT INTO noise VALUES (0)").unwrap();
    for _ in 0..14 {
        database.execute("UPDATE noise SET bytes = randomblob(1500000)", []).unwrap();
        stdout(&machines.command(0, &["sync", "--timeout", "60s", "app"]));
    }
    wait_for("the second machine loses its vote", TIMEOUT, || machines.log_text(0).contains("has no vote any more"));
    machines.write(5);
    upload(&machines, 0);
    kill(&mut machines, &[0]);

    stdout(&machines.command(1, &recover));
    start_application(&mut machines, 1);
    assert_eq!(application::read_commits(&machines.folder(1).join("app.db")), 25);
}

#[test]
fn one_machines_list_removes_nobody_and_machines_cannot_be_deleted_until_the_others_are_gone() {
    let mut machines = running(2);
    let (list, own) = (fs::read_to_string(machines.folder(0).join("seawall.yml")).unwrap(), &machines.addresses[0]);
    let only_own = list.replace(&format!("\"{own}\", \"{}\"", machines.addresses[1]), &format!("\"{own}\""));
    let without = list.split_once("machines:").unwrap().0.to_owned();

    machines.stop(0);
    edit(&machines, 0, |_| without.clone());
    let refused = machines.command(0, &["run", "--", "touch", "started"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("`machines` is missing"), "{refused:?}");
    assert!(refused.status.code() == Some(2) && !has_started(&machines, 0));

    edit(&machines, 0, |_| only_own.clone());
    machines.start(0);
    // Only a leader compares the lists.
    wait_for("the first machine says that the lists differ", TIMEOUT, || {
        let nodes = machines.status(1, &[])["nodes"].as_array().cloned().unwrap_or_default();
        if let Some(first) = nodes.iter().find(|node| node["address"] == machines.addresses[0].as_str()) {
            machines.command(1, &["cluster", "transfer-leader", "--to", &first["id"].to_string()]);
        }
        machines.log_text(0).contains("the machines have different lists")
    });
    assert_eq!(machines.voters(0).len(), 2);

    machines.stop(1);
    edit(&machines, 1, |_| only_own.clone());
    machines.start(1);
    wait_for("the first machine is alone", TIMEOUT, || {
        machines.status(0, &[])["nodes"].as_array().is_some_and(|nodes| nodes.len() == 1)
    });
    machines.stop(0);
    edit(&machines, 0, |_| without.clone());
    start_application(&mut machines, 0);
    machines.write(5);
    machines.restored(0, &[&machines.source()]).assert_equals(&Contents::after(SEED, 25), "from the destination");
}
