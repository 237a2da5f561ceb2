//! Two machines write the same database to the same destination. The earlier one must be told, and nothing acknowledged
//! may be lost.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::one_machine::run;
use crate::support::application::{self, Contents, read_commits};
use crate::support::{Advice, Process, options_to_start_with, seawall, wait_for, words};

const SEED: u64 = 17;
const TIMEOUT: Duration = Duration::from_secs(60);
/// An application that does nothing until it is stopped.
const IDLE: &str = "trap exit TERM; echo > started; while :; do sleep 0.05; done";

/// Destinations, and machines that use them.
struct Deployment {
    directory: tempfile::TempDir,
    destinations: &'static [&'static str],
}

/// A test that fails shows what the machines have logged.
impl Drop for Deployment {
    fn drop(&mut self) {
        for disk in fs::read_dir(self.directory.path()).unwrap().flatten().filter(|_| std::thread::panicking()) {
            if let Ok(log) = fs::read_to_string(disk.path().join("run.log")) {
                eprintln!("{}:\n{log}", disk.file_name().display());
            }
        }
    }
}

/// A machine with its own disk.
struct Machine {
    disk: PathBuf,
    process: Process,
}

impl Deployment {
    fn new() -> Self {
        Self::with(&["backups"])
    }

    fn with(destinations: &'static [&'static str]) -> Self {
        Self { directory: tempfile::tempdir().unwrap(), destinations }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn url_at(&self, destination: &str) -> String {
        format!("file://{}/app", self.path(destination).display())
    }

    /// The database at the last destination.
    fn url(&self) -> String {
        self.url_at(self.destinations[self.destinations.len() - 1])
    }

    fn disk(&self, name: &str) -> PathBuf {
        let disk = self.path(name);
        fs::create_dir_all(&disk).unwrap();
        disk
    }

    /// Starts `seawall run` on the disk `name`, with this shell script as the application.
    fn start(&self, name: &str, application: &str) -> Machine {
        self.start_with(name, &[], application)
    }

    /// The same with more `options`.
    fn start_with(&self, name: &str, options: &[&str], application: &str) -> Machine {
        let disk = self.disk(name);
        let _ = fs::remove_file(disk.join("started"));
        let log = File::options().create(true).append(true).open(disk.join("run.log")).unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_seawall"))
            .args(["run", "app.db"])
            .args(self.destinations.iter().map(|destination| self.url_at(destination)))
            .args(options)
            .args(["--", "sh", "-c", application])
            .current_dir(&disk)
            .stdin(Stdio::null())
            .stderr(log)
            .spawn();
        Machine { disk, process: Process::new(child.unwrap(), name) }
    }

    /// Starts a machine that creates the database, or continues with the existing one.
    fn join(&self, name: &str) -> Machine {
        let machine = self.start(name, IDLE);
        machine.wait_started();
        machine
    }

    /// Starts the first machine, and waits until `commits` commits are acknowledged.
    fn begin(&self, commits: i64) -> Machine {
        let machine = self.join("first");
        application::create(&machine.database());
        application::write(&machine.database(), SEED, Some(commits));
        machine.sync().unwrap();
        machine
    }

    /// Runs a console on the disk `name`, which only reads. Returns its exit code.
    fn console(&self, name: &str) -> Option<i32> {
        self.start(name, "cat app.db > /dev/null").process.wait(TIMEOUT).code()
    }

    /// Starts the application on the disk `name`, where it must be refused. Returns the log.
    fn refusal(&self, name: &str) -> String {
        let mut machine = self.start(name, IDLE);
        assert_eq!(machine.process.wait(TIMEOUT).code(), Some(1), "{}", machine.log());
        assert!(!machine.disk.join("started").exists());
        machine.log()
    }

    /// Starts a machine with the `options` that a message has advised, and waits for a receipt.
    fn join_with(&self, name: &str, options: &[String]) -> Machine {
        let machine = self.start_with(name, &words(options), IDLE);
        machine.wait_started();
        machine.sync().unwrap();
        machine
    }

    /// The records at the first destination, lowest first.
    fn records(&self) -> Vec<PathBuf> {
        let records = fs::read_dir(self.path("backups/app/@generations")).unwrap();
        let mut records: Vec<_> = records.map(|record| record.unwrap().path()).collect();
        records.sort();
        records
    }

    /// The number of commits in a restore with these `options`, or its error.
    fn restore(&self, options: &[&str]) -> Result<i64, String> {
        let copy = self.path("copy.db");
        let arguments = ["restore", "--force", &self.url(), "-o", copy.to_str().unwrap()];
        let output = seawall(arguments.iter().chain(options));
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        Ok(Contents::read(&copy).unwrap().commits)
    }
}

impl Machine {
    fn wait_started(&self) {
        wait_for("the application runs", TIMEOUT, || self.disk.join("started").exists());
    }

    fn database(&self) -> PathBuf {
        self.disk.join("app.db")
    }

    fn write(&self, commits: i64) {
        application::write(&self.database(), SEED, Some(commits));
    }

    /// Waits until everything is at the destination. Returns the reason if that cannot be promised.
    fn sync(&self) -> Result<(), String> {
        sync(&self.disk)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.disk.join("run.log")).unwrap()
    }
}

fn sync(disk: &Path) -> Result<(), String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_seawall"));
    let output = command.args(["sync", "--receipt", "all", "--timeout", "50s", "app"]).current_dir(disk).output();
    let output = output.unwrap();
    output.status.success().then_some(()).ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn a_deploy_to_another_disk_loses_nothing_acknowledged_and_the_old_machine_is_told() {
    let deployment = Deployment::new();
    let old = deployment.begin(10);
    let new = deployment.join("second");
    assert_eq!(read_commits(&new.database()), 10);
    new.write(5);
    new.sync().unwrap();
    old.write(2);
    let error = old.sync().unwrap_err();
    assert!(error.contains("second/app.db took over app at"), "{error}");
    assert!(old.log().contains("ERROR") && old.log().contains("stop this process"), "{}", old.log());
    assert_eq!(deployment.restore(&[]), Ok(15));

    // The old machine still uploads what it has, and then ends.
    assert_eq!(old.process.terminate(Duration::from_secs(15)).code(), Some(3));
    let history = String::from_utf8(seawall(["history", &deployment.url()]).stdout).unwrap();
    let generation = &error.split_once("`--generation ").unwrap().1[..16];
    assert!(history.contains("left behind") && history.contains(generation), "{history}");
    assert_eq!(deployment.restore(&["--generation", generation]), Ok(12), "{history}");
    new.sync().unwrap();
    new.process.kill();
    let next = deployment.join("third");
    assert_eq!(read_commits(&next.database()), 15);
    next.write(1);
    next.sync().unwrap();
    assert_eq!(deployment.restore(&[]), Ok(16));
}

#[test]
fn a_machine_that_is_configured_to_stop_ends_its_application_after_a_takeover() {
    let deployment = Deployment::new();
    let (disk, backups) = (deployment.disk("first"), deployment.path("backups"));
    let config = format!(
        "databases: [ {{ path: app.db, name: app }} ]\ndestinations: [ 'file://{}' ]\non-takeover: stop\n",
        backups.display()
    );
    fs::write(disk.join("seawall.yml"), config).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_seawall"));
    command.args(["run", "--", "sh", "-c", IDLE]).current_dir(&disk).stdin(Stdio::null());
    let child = command.stderr(File::create(disk.join("run.log")).unwrap()).spawn().unwrap();
    let mut old = Machine { disk, process: Process::new(child, "first") };
    old.wait_started();
    application::create(&old.database());
    old.write(3);
    old.sync().unwrap();

    let new = deployment.join("second");
    new.write(1);
    new.sync().unwrap();
    old.write(2);
    assert_eq!(old.process.wait(TIMEOUT).code(), Some(3), "{}", old.log());
    assert!(old.log().contains("stopping, because of `on-takeover: stop`"), "{}", old.log());
    assert_eq!(deployment.restore(&[]), Ok(4));
}

#[test]
fn who_takes_over_and_dies_before_it_writes_leaves_everything_as_it_was() {
    let deployment = Deployment::new();
    let old = deployment.begin(10);
    let mut broken = deployment.start("second", "kill -9 $PPID");
    broken.process.wait(TIMEOUT);
    old.write(3);
    let error = old.sync().unwrap_err();
    assert!(error.contains("took over") && error.contains("has not changed it yet"), "{error}");
    assert_eq!(old.process.terminate(TIMEOUT).code(), Some(3));
    assert_eq!(deployment.restore(&[]), Ok(13), "everything that is there, promised or not");

    let old = deployment.join_with("first", &options_to_start_with(&error));
    old.write(1);
    old.sync().unwrap();
    let next = deployment.join("third");
    assert_eq!(read_commits(&next.database()), 14);
    next.write(1);
    next.sync().unwrap();
    assert_eq!(deployment.restore(&[]), Ok(15));
}

#[test]
fn of_two_that_take_over_at_once_one_is_told() {
    let deployment = Deployment::new();
    let old = deployment.begin(10);
    let both = ["second", "third"].map(|name| deployment.start(name, IDLE));
    both.iter().for_each(Machine::wait_started);
    both[0].write(1);
    both[1].write(2);
    let synced = [both[0].sync(), both[1].sync()];
    // The words depend on how far the loser had come, but they name the winner.
    let kept = match &synced {
        [Ok(()), Err(error)] if error.contains("second/app.db") => 11,
        [Err(error), Ok(())] if error.contains("third/app.db") => 12,
        other => panic!("{other:?}"),
    };
    assert_eq!(deployment.restore(&[]), Ok(kept));
    old.write(1);
    assert!(old.sync().is_err());
    // The next machine continues with the same history, although the other one has also uploaded.
    let ended = both.map(|machine| machine.process.terminate(TIMEOUT).code());
    assert_eq!(ended, synced.map(|receipt| Some(if receipt.is_ok() { 0 } else { 3 })));
    assert_eq!(read_commits(&deployment.join("fourth").database()), kept);
}

#[test]
fn a_restart_with_its_disk_takes_nothing_over() {
    let deployment = Deployment::new();
    deployment.begin(10).process.kill();
    let machine = deployment.join("first");
    machine.write(1);
    machine.sync().unwrap();
    assert_eq!(deployment.records().len(), 2, "a take and a start");
}

#[test]
fn a_console_that_only_reads_gives_the_database_back() {
    let deployment = Deployment::with(&["backups", "second-backups"]);
    let production = deployment.begin(10);
    assert_eq!(deployment.console("laptop"), Some(0));
    production.write(1);
    production.sync().unwrap();

    // Now production notices, and has commits that the console lacks.
    let console = deployment.join("desktop");
    production.write(1);
    assert!(production.sync().unwrap_err().contains("has not changed it yet"));
    assert!(console.process.terminate(TIMEOUT).success());
    production.sync().unwrap();
    assert_eq!(deployment.restore(&[]), Ok(12));

    // A console with what it restored earlier does not start, and fences nobody.
    Advice::of(&deployment.refusal("desktop"));
    production.write(1);
    production.sync().unwrap();
    assert_eq!(deployment.restore(&[]), Ok(13));
}

#[test]
fn a_console_that_comes_back_with_an_old_state_uploads_nothing() {
    let deployment = Deployment::new();
    let production = deployment.begin(10);
    assert_eq!(deployment.console("laptop"), Some(0));
    production.write(1);
    production.sync().unwrap();
    // Without an application, nothing is refused at the start.
    let laptop = deployment.disk("laptop");
    let _running = run(&laptop, &["app.db", &deployment.url()]);
    application::write(&laptop.join("app.db"), SEED, Some(5));
    wait_for("the refusal", TIMEOUT, || sync(&laptop).unwrap_err().contains("does not continue the newest state"));
    production.write(1);
    production.sync().unwrap();
    assert_eq!(deployment.restore(&[]), Ok(12));
}

#[test]
fn the_advice_after_staging_has_written_brings_production_back() {
    let deployment = Deployment::new();
    let production = deployment.begin(10);
    let staging = deployment.join("staging");
    staging.write(5);
    assert!(staging.process.terminate(TIMEOUT).success());
    production.write(1);
    let error = production.sync().unwrap_err();
    assert_eq!(production.process.terminate(TIMEOUT).code(), Some(3));

    let production = deployment.join_with("first", &options_to_start_with(&error));
    assert_eq!(deployment.restore(&[]), Ok(11));
    production.write(1);
    production.sync().unwrap();
    assert_eq!(read_commits(&deployment.join("next").database()), 12);
}

#[test]
fn an_old_disk_with_commits_of_its_own_is_refused_and_either_advice_works() {
    for (keeps_the_file, commits) in [(true, 12), (false, 15)] {
        let deployment = Deployment::new();
        let old = deployment.begin(10);
        let new = deployment.join("second");
        new.write(5);
        assert!(new.process.terminate(TIMEOUT).success());
        old.write(2);
        assert_eq!(old.process.terminate(TIMEOUT).code(), Some(3));

        let advice = Advice::of(&deployment.refusal("first"));
        if !keeps_the_file {
            advice.restore(&old.disk);
        }
        let old = deployment.join_with("first", if keeps_the_file { &advice.keep } else { &advice.then });
        assert_eq!((read_commits(&old.database()), deployment.restore(&[])), (commits, Ok(commits)));
        // Once is enough.
        old.process.kill();
        let old = deployment.join("first");
        old.write(1);
        old.sync().unwrap();
        assert_eq!(read_commits(&deployment.join("third").database()), commits + 1);
    }
}

#[test]
fn a_refused_file_can_be_restored_while_seawall_runs() {
    let deployment = Deployment::new();
    assert!(deployment.begin(10).process.terminate(TIMEOUT).success());
    let new = deployment.join("second");
    new.write(5);
    assert!(new.process.terminate(TIMEOUT).success());
    let disk = deployment.disk("first");
    let _running = run(&disk, &["app.db", &deployment.url()]);
    let mut error = String::new();
    wait_for("the refusal", TIMEOUT, || {
        error = sync(&disk).unwrap_err();
        error.contains("does not continue the newest state")
    });
    Advice::of(&error).restore(&disk);
    application::write(&disk.join("app.db"), SEED, Some(1));
    wait_for("a receipt", TIMEOUT, || sync(&disk).is_ok());
    assert_eq!(deployment.restore(&[]), Ok(16));
}

#[test]
fn an_earlier_state_that_is_started_on_a_new_disk_stays_the_newest() {
    let deployment = Deployment::new();
    let first = deployment.begin(10);
    let history = seawall(["restore", "--dry-run", "--json", &deployment.url(), "-o", "unused.db"]);
    let txid = serde_json::from_slice::<serde_json::Value>(&history.stdout).unwrap()["txid"].to_string();
    first.write(5);
    assert!(first.process.terminate(TIMEOUT).success());
    let file = deployment.disk("second").join("app.db");
    assert!(seawall(["restore", "--txid", &txid, &deployment.url(), "-o", file.to_str().unwrap()]).status.success());
    let second = deployment.join("second");
    second.sync().unwrap();
    assert!(second.process.terminate(TIMEOUT).success());
    assert_eq!(deployment.restore(&[]), Ok(10));
    assert_eq!(read_commits(&deployment.join("third").database()), 10);
}

#[test]
fn a_rollback_to_before_the_last_deploy_stays_the_newest() {
    let deployment = Deployment::new();
    assert!(deployment.begin(10).process.terminate(TIMEOUT).success());
    let moment = humantime::format_rfc3339_millis(std::time::SystemTime::now()).to_string();
    let second = deployment.join("second");
    second.write(5);
    assert!(second.process.terminate(TIMEOUT).success());
    let file = deployment.disk("third").join("app.db");
    let restore = ["restore", "--timestamp", &moment, &deployment.url(), "-o", file.to_str().unwrap()];
    assert!(seawall(restore).status.success());
    let third = deployment.join("third");
    third.write(1);
    assert!(third.process.terminate(TIMEOUT).success());
    assert_eq!(deployment.restore(&[]), Ok(11));
}

#[test]
fn nobody_takes_over_from_a_manual_cluster_without_an_operator() {
    let deployment = Deployment::new();
    let disk = deployment.disk("first");
    let config = "databases: [{ path: app.db, name: app }]\ndestinations: [file://../backups]\ntakeover: manual\n";
    fs::write(disk.join("seawall.yml"), config).unwrap();
    application::create(&disk.join("app.db"));
    application::write(&disk.join("app.db"), SEED, Some(10));
    let _production = run(&disk, &[]);
    wait_for("the first receipt", TIMEOUT, || sync(&disk).is_ok());

    let mut refused = deployment.start("second", IDLE);
    assert_eq!(refused.process.wait(TIMEOUT).code(), Some(1));
    assert!(refused.log().contains("start once with `--take-over`"), "{}", refused.log());
    assert!(!refused.database().exists() && deployment.records().len() == 2);

    let second = deployment.start_with("second", &["--take-over"], IDLE);
    second.wait_started();
    second.write(1);
    second.sync().unwrap();
    application::write(&disk.join("app.db"), SEED, Some(5));
    assert!(sync(&disk).unwrap_err().contains("took over"));
    assert_eq!(deployment.restore(&[]), Ok(11));
}

#[test]
fn a_takeover_is_noticed_after_all_records_were_deleted() {
    let deployment = Deployment::new();
    let old = deployment.begin(10);
    deployment.records().iter().for_each(|record| fs::remove_file(record).unwrap());
    let new = deployment.join("second");
    new.write(1);
    new.sync().unwrap();
    old.write(5);
    assert!(old.sync().unwrap_err().contains("took over"));
    assert_eq!(deployment.restore(&[]), Ok(11));
}

#[test]
fn a_machine_replaces_its_own_record_if_that_is_lost_or_damaged() {
    let deployment = Deployment::new();
    let machine = deployment.begin(10);
    fs::write(deployment.records().last().unwrap(), "damaged").unwrap();
    machine.write(1);
    machine.sync().unwrap();
    deployment.records().iter().for_each(|record| fs::remove_file(record).unwrap());
    machine.write(1);
    machine.sync().unwrap();
    assert_eq!(read_commits(&deployment.join("second").database()), 12);
}

#[test]
fn a_planted_record_is_named() {
    let deployment = Deployment::new();
    let machine = deployment.begin(10);
    fs::write(deployment.path("backups/app/@generations/ffffffffffffffff"), "").unwrap();
    assert!(machine.process.terminate(TIMEOUT).success());
    let mut next = deployment.start("second", IDLE);
    assert_eq!(next.process.wait(TIMEOUT).code(), Some(1));
    assert!(next.log().contains("app/@generations/ffffffffffffffff"), "{}", next.log());
}

#[test]
fn an_old_copy_of_the_destination_gives_no_receipt_until_it_can_restore() {
    let deployment = Deployment::new();
    let machine = deployment.begin(10);
    let [backups, copy] = ["backups", "copy"].map(|name| deployment.path(name));
    assert!(Command::new("cp").arg("-a").args([&backups, &copy]).status().unwrap().success());
    machine.write(5);
    assert!(machine.process.terminate(TIMEOUT).success());
    fs::remove_dir_all(&backups).unwrap();
    fs::rename(&copy, &backups).unwrap();
    let machine = deployment.join("first");
    machine.write(1);
    machine.sync().unwrap();
    assert_eq!(deployment.restore(&[]), Ok(16));
}

#[test]
fn a_copy_of_a_machine_takes_over_only_if_it_is_chosen_and_the_original_is_told() {
    let deployment = Deployment::new();
    assert!(deployment.begin(10).process.terminate(TIMEOUT).success());
    let [original, copy] = ["first", "copy"].map(|name| deployment.path(name));
    assert!(Command::new("cp").arg("-a").args([&original, &copy]).status().unwrap().success());
    let old = deployment.join("first");
    old.write(1);
    old.sync().unwrap();
    let copy = deployment.join_with("copy", &Advice::of(&deployment.refusal("copy")).keep);
    copy.write(3);
    copy.sync().unwrap();

    old.write(5);
    let error = old.sync().unwrap_err();
    assert!(error.contains("copy/app.db took over"), "{error}");
    assert_eq!(deployment.restore(&[]), Ok(13));

    // The owner decides for the original.
    copy.process.kill();
    old.process.kill();
    let old = deployment.join_with("first", &options_to_start_with(&error));
    old.write(1);
    old.sync().unwrap();
    assert_eq!(deployment.restore(&[]), Ok(17));
}

#[test]
fn who_brings_an_old_file_is_refused_and_fences_nobody() {
    let deployment = Deployment::new();
    let old = deployment.begin(10);
    let copy = deployment.disk("second").join("app.db");
    assert_eq!(deployment.restore(&[]), Ok(10));
    fs::copy(deployment.path("copy.db"), &copy).unwrap();
    old.write(1);
    old.sync().unwrap();
    // The eleventh commit was acknowledged, but the other machine never had it.
    let log = deployment.refusal("second");
    assert!(log.contains("The file is at the earlier txid"), "{log}");
    old.write(1);
    old.sync().unwrap();

    Advice::of(&log).restore(&deployment.disk("second"));
    let other = deployment.join("second");
    other.write(3);
    other.sync().unwrap();
    assert_eq!(deployment.restore(&[]), Ok(15));
}

#[test]
fn two_databases_at_one_url_are_noticed() {
    let deployment = Deployment::new();
    let shop = deployment.begin(10);
    let blog = deployment.disk("second").join("app.db");
    application::create(&blog);
    application::write(&blog, SEED + 1, Some(3));
    let log = deployment.refusal("second");
    assert!(log.contains("first/app.db") && log.contains("give one of them another name or URL"), "{log}");
    let _blog = deployment.join_with("second", &Advice::of(&log).keep);
    shop.write(1);
    let error = shop.sync().unwrap_err();
    assert!(error.contains("second/app.db took over") && error.contains("If these are two databases"), "{error}");

    // Without a file of its own, another application gets this one.
    let disk = deployment.disk("third");
    let mut process = run(&disk, &["wiki.db", &deployment.url(), "--", "true"]);
    assert!(process.wait(TIMEOUT).success());
    let log = fs::read_to_string(disk.join("run.log")).unwrap();
    assert!(log.contains("second/app.db") && log.contains("If that is another database"), "{log}");
}

#[test]
fn a_second_process_on_one_disk_is_refused_and_the_first_goes_on() {
    let deployment = Deployment::new();
    let first = deployment.begin(10);
    let mut second = deployment.start("first", "echo > second-runs");
    assert_eq!(second.process.wait(TIMEOUT).code(), Some(1));
    assert!(second.log().contains("is in use by another process"), "{}", second.log());
    assert!(!second.disk.join("second-runs").exists());
    first.write(1);
    first.sync().unwrap();
    assert_eq!(deployment.restore(&[]), Ok(11));
}

#[test]
fn a_directory_that_is_not_mounted_is_waited_for() {
    let deployment = Deployment::with(&["backups", "mount"]);
    let old = deployment.begin(10);
    // The mount point is an empty directory.
    fs::rename(deployment.path("mount"), deployment.path("away")).unwrap();
    fs::create_dir(deployment.path("mount")).unwrap();
    let new = deployment.start("second", IDLE);
    wait_for("it says what it waits for", TIMEOUT, || new.log().contains("mount it again"));
    assert!(!new.disk.join("started").exists());
    // Only an empty directory can be replaced.
    wait_for("nothing is left where the mount hides it", TIMEOUT, || {
        fs::rename(deployment.path("away"), deployment.path("mount")).is_ok()
    });
    new.wait_started();
    new.write(1);
    new.sync().unwrap();
    old.write(1);
    assert!(old.sync().unwrap_err().contains("second/app.db took over"));
    assert_eq!(deployment.restore(&[]), Ok(11));
}

#[test]
fn an_application_is_not_started_while_the_directory_above_its_backups_is_missing() {
    let deployment = Deployment::with(&["mount/backups"]);
    let new = deployment.start("first", IDLE);
    wait_for("it says what it waits for", TIMEOUT, || {
        new.log().contains("mount does not exist: mount it, or create it")
    });
    assert!(!new.disk.join("started").exists());
    fs::create_dir(deployment.path("mount")).unwrap();
    new.wait_started();
}
