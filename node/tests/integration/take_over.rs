//! Two machines write the same database to the same destination. The earlier one must be told, and nothing acknowledged
//! may be lost.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::one_machine::run;
use crate::support::application::{self, Contents, read_commits};
use crate::support::{Process, seawall, wait_for};

const SEED: u64 = 17;
const TIMEOUT: Duration = Duration::from_secs(60);
/// An application that does nothing until it is stopped.
const IDLE: &str = "trap exit TERM; echo > started; while :; do sleep 0.05; done";

/// Destinations, and machines that use them.
struct Deployment {
    directory: tempfile::TempDir,
    destinations: &'static [&'static str],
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
        let disk = self.disk(name);
        let _ = fs::remove_file(disk.join("started"));
        let log = File::options().create(true).append(true).open(disk.join("run.log")).unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_seawall"))
            .args(["run", "app.db"])
            .args(self.destinations.iter().map(|destination| self.url_at(destination)))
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

    /// The number of commits in a restore without a lineage, or its error.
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
    assert!(old.log().contains("ERROR") && old.log().contains("Stop this process"), "{}", old.log());
    // The restore needs no `--lineage`, and reports what only the old machine has.
    assert_eq!(deployment.restore(&[]), Ok(15));

    // The old machine still uploads what it has, and then ends.
    assert_eq!(old.process.terminate(Duration::from_secs(15)).code(), Some(3));
    let history = String::from_utf8(seawall(["history", &deployment.url()]).stdout).unwrap();
    let lineage = history.split_whitespace().nth(2).unwrap().trim_end_matches(',');
    assert_eq!(deployment.restore(&["--lineage", lineage]), Ok(12), "{history}");
    new.sync().unwrap();
    new.process.kill();
    let next = deployment.join("third");
    assert_eq!(read_commits(&next.database()), 15);
    next.write(1);
    next.sync().unwrap();
    assert_eq!(deployment.restore(&[]), Ok(16));
}

#[test]
fn who_takes_over_and_dies_before_it_writes_leaves_everything_as_it_was() {
    let deployment = Deployment::new();
    let old = deployment.begin(10);
    let mut broken = deployment.start("second", "kill -9 $PPID");
    broken.process.wait(TIMEOUT);
    old.write(3);
    assert!(old.sync().unwrap_err().contains("took over"));
    // A restart changes nothing, because the other machine may have started to write.
    old.process.kill();
    let old = deployment.join("first");
    old.write(1);
    assert!(old.sync().unwrap_err().contains("took over"));
    assert_eq!(old.process.terminate(TIMEOUT).code(), Some(3));

    let next = deployment.join("third");
    assert_eq!(read_commits(&next.database()), 14, "everything that is there, promised or not");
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
    let kept = match &synced {
        [Ok(()), Err(error)] if error.contains("took over") => 11,
        [Err(error), Ok(())] if error.contains("took over") => 12,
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
    let fences = deployment.path("backups/app/@fence");
    assert_eq!(fs::read_dir(fences).unwrap().count(), 1);
}

#[test]
fn a_copy_of_a_machine_takes_over_and_the_original_uploads_nothing_more() {
    let deployment = Deployment::new();
    assert!(deployment.begin(10).process.terminate(TIMEOUT).success());
    let [original, copy] = ["first", "copy"].map(|name| deployment.path(name));
    assert!(Command::new("cp").arg("-a").args([&original, &copy]).status().unwrap().success());
    let old = deployment.join("first");
    old.write(1);
    old.sync().unwrap();
    let copy = deployment.join("copy");
    copy.write(3);
    copy.sync().unwrap();

    old.write(5);
    let error = old.sync().unwrap_err();
    assert!(error.contains("copy/app.db was started with a copy of this machine's data"), "{error}");
    assert_eq!(deployment.restore(&[]), Ok(13));

    // The owner decides for the original.
    copy.process.kill();
    old.process.kill();
    let old = deployment.join("first");
    old.write(1);
    old.sync().unwrap();
    assert_eq!(deployment.restore(&[]), Ok(17));
}

#[test]
fn who_brings_a_file_of_its_own_settles_nothing() {
    let deployment = Deployment::new();
    let old = deployment.begin(10);
    let copy = deployment.disk("second").join("app.db");
    assert_eq!(deployment.restore(&[]), Ok(10));
    fs::copy(deployment.path("copy.db"), &copy).unwrap();
    old.write(1);
    old.sync().unwrap();
    let other = deployment.join("second");
    other.write(3);
    other.sync().unwrap();
    old.write(1);
    assert!(old.sync().unwrap_err().contains("took over"));
    // The eleventh commit was acknowledged, but the other machine never had it.
    assert!(deployment.restore(&[]).unwrap_err().contains("--lineage"));
}

#[test]
fn two_databases_at_one_url_are_noticed() {
    let deployment = Deployment::new();
    let shop = deployment.begin(10);
    let blog = deployment.disk("second").join("app.db");
    application::create(&blog);
    application::write(&blog, SEED + 1, Some(3));
    let blog = deployment.join("second");
    blog.sync().unwrap();
    let log = blog.log();
    assert!(log.contains("first/app.db") && log.contains("give it another name or URL"), "{log}");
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
