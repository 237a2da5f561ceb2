//! What an application gets from `seawall run`: signals, limits, and files that it can open.

use std::fs;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::one_machine::{SEED, TIMEOUT};
use crate::support::{Process, application, seawall_in, stdout, wait_for};

const SEAWALL: &str = env!("CARGO_BIN_EXE_seawall");

/// Counts each SIGINT in the file `got`, and ends with SIGUSR1. The file `started` has the pid of its parent.
const COUNTS: &str = "trap 'echo INT >> got' INT; trap exit USR1; echo $PPID > pid; mv pid started
                      while :; do sleep 0.05 & wait; done";

fn lines(file: &Path) -> usize {
    fs::read_to_string(file).map_or(0, |text| text.lines().count())
}

#[test]
fn on_a_terminal_the_application_gets_each_signal_once() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    fs::write(path("application"), COUNTS).unwrap();
    // `script`, of util-linux, runs a command on a terminal, and types what it reads.
    let command = format!("exec {SEAWALL} run app.db file://backups/app -- sh application");
    let mut script = Command::new("script");
    script.args(["--quiet", "--return", "--command", &command, "/dev/null"]).env("SHELL", "/bin/sh");
    let mut child = script.current_dir(&directory).stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut keyboard = child.stdin.take().unwrap();
    let mut terminal = Process::new(child, "a terminal");
    wait_for("the application runs", TIMEOUT, || path("started").exists());
    let seawall = fs::read_to_string(path("started")).unwrap();
    let send = |signal: &str| {
        stdout(&Command::new("sh").args(["-c", &format!("kill -{signal} {seawall}")]).output().unwrap());
    };

    send("INT");
    wait_for("the supervisor's signal arrives", TIMEOUT, || lines(&path("got")) == 1);
    keyboard.write_all(b"\x03").unwrap();
    wait_for("Ctrl-C arrives", TIMEOUT, || lines(&path("got")) >= 2);
    send("USR1");
    terminal.wait(TIMEOUT);
    assert_eq!(lines(&path("got")), 2);
}

#[test]
fn the_application_gets_the_limit_of_open_files_that_seawall_was_given() {
    let directory = tempfile::tempdir().unwrap();
    let line = format!("ulimit -Sn 777; exec {SEAWALL} run app.db file://backups/app -- sh -c 'ulimit -Sn'");
    let output = Command::new("sh").args(["-c", &line]).current_dir(&directory).output().unwrap();
    assert_eq!(stdout(&output).trim(), "777");
}

#[test]
fn what_root_restores_belongs_to_the_owner_of_its_folder() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    fs::create_dir(path("data")).unwrap();
    if chown(path("data"), Some(1001), Some(1002)).is_err() {
        return eprintln!("skipped: only root can give files away");
    }
    application::create(&path("app.db"));
    application::write(&path("app.db"), SEED, Some(1));
    let start = |file: &str| stdout(&seawall_in(directory.path(), &["run", file, "file://backups/app", "--", "true"]));
    start("app.db");
    stdout(&seawall_in(directory.path(), &["restore", "-o", "data/copy.db", "file://backups/app"]));
    let config = "databases: [ { path: data/new/app.db, name: app } ]\ndestinations: [ 'file://backups' ]\n";
    fs::write(path("seawall.yml"), config).unwrap();
    stdout(&seawall_in(directory.path(), &["run", "--", "true"]));
    for name in ["data/copy.db", "data/new", "data/new/app.db"] {
        let found = fs::metadata(path(name)).unwrap();
        assert_eq!((found.uid(), found.gid()), (1001, 1002), "{name}");
    }
}
