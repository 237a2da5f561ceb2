//! A database whose configuration changes does not begin a second backup next to its first one.

use std::fs;
use std::path::PathBuf;
use std::process::Output;

use crate::one_machine::SEED;
use crate::support::application::{self, Contents};
use crate::support::encryption::RECIPIENT;
use crate::support::{seawall_in, stdout};

/// The machine `old` has a database with five commits. The machine `new` has nothing.
struct Move(tempfile::TempDir);

impl Move {
    fn new() -> Self {
        let this = Self(tempfile::tempdir().unwrap());
        ["old", "new"].into_iter().for_each(|machine| fs::create_dir(this.path(machine)).unwrap());
        application::create(&this.path("old/app.db"));
        application::write(&this.path("old/app.db"), SEED, Some(5));
        this
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn start_with_url(&self, machine: &str, url: &str) -> Output {
        seawall_in(&self.path(machine), &["run", "app.db", url, "--", "touch", "started"])
    }

    fn start_with_file(&self, machine: &str, database: &str, destination: &str) -> Output {
        let yaml = format!("databases: [ {database} ]\ndestinations: [ {destination} ]\n");
        fs::write(self.path(machine).join("seawall.yml"), yaml).unwrap();
        let _ = fs::remove_file(self.path(machine).join("started"));
        seawall_in(&self.path(machine), &["run", "--", "touch", "started"])
    }

    /// The error of a start that must have been refused.
    fn refusal(&self, machine: &str, output: &Output) -> String {
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && !self.path(machine).join("started").exists(), "{log}");
        assert!(!self.path("new/app.db").exists(), "nothing is restored");
        log.lines().last().unwrap().to_owned()
    }

    fn assert_has_arrived(&self) {
        Contents::read(&self.path("new/app.db")).unwrap().assert_equals(&Contents::after(SEED, 5), "after the move");
    }
}

/// What a `message` has in backticks after these `words`.
fn quoted<'a>(message: &'a str, words: &str) -> &'a str {
    message.split_once(&format!("{words} `")).expect(message).1.split('`').next().unwrap()
}

#[test]
fn a_url_that_ends_with_the_files_name_is_the_same_as_the_shortest_configuration() {
    let moving = Move::new();
    stdout(&moving.start_with_url("old", "file://../backups/app.db"));
    stdout(&moving.start_with_file("new", "app.db", "file://../backups"));
    moving.assert_has_arrived();
}

#[test]
fn the_url_of_the_command_line_is_refused_as_a_destination_and_the_advice_works() {
    let moving = Move::new();
    stdout(&moving.start_with_url("old", "file://../backups/shop"));
    for (machine, database) in [("old", "app.db"), ("new", "\"*.db\"")] {
        let refusal = moving.refusal(machine, &moving.start_with_file(machine, database, "file://../backups/shop"));
        assert!(refusal.contains("has the backups of a database called `shop`"), "{refusal}");
    }
    let refusal = moving.refusal("new", &moving.start_with_file("new", "app.db", "file://../backups/shop"));
    stdout(&moving.start_with_file("new", quoted(&refusal, "database as"), quoted(&refusal, "destination to")));
    moving.assert_has_arrived();
}

#[test]
fn a_destination_is_refused_as_the_url_of_the_command_line() {
    let moving = Move::new();
    stdout(&moving.start_with_file("old", "app.db", "file://../backups"));
    let refusal = moving.refusal("new", &moving.start_with_url("new", "file://../backups"));
    stdout(&moving.start_with_url("new", &format!("file://{}", moving.path("backups/app.db").display())));
    assert!(refusal.contains("backups/app.db has backups of a file of that name"), "{refusal}");
    moving.assert_has_arrived();
}

#[test]
fn a_file_that_stays_does_not_get_a_second_backup_under_its_other_name() {
    let moving = Move::new();
    stdout(&moving.start_with_url("old", "file://../backups/app"));
    for (machine, database) in [("new", "\"*.db\""), ("old", "\"*.db\""), ("old", "app.db")] {
        let refusal = moving.refusal(machine, &moving.start_with_file(machine, database, "file://../backups"));
        assert!(refusal.contains("would begin a new backup as `app.db`"), "{refusal}");
    }
    let without_application = moving.refusal("old", &seawall_in(&moving.path("old"), &["run"]));
    assert!(!moving.path("backups/app.db").exists());
    stdout(&moving.start_with_file("old", quoted(&without_application, "list it as"), "file://../backups"));
}

#[test]
fn the_other_name_is_found_at_an_encrypted_destination_without_its_key() {
    let moving = Move::new();
    let destination = format!("{{ url: \"file://../backups\", encrypt: {{ recipients: [ {RECIPIENT} ] }} }}");
    stdout(&moving.start_with_file("old", "{ path: app.db, name: app }", &destination));
    let refusal = moving.refusal("old", &moving.start_with_file("old", "app.db", &destination));
    assert!(refusal.contains("call the database `app` and not `app.db`"), "{refusal}");
}
