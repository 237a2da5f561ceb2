//! `seawall run` on several machines with the same file. Machines join and leave as the list in it says.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use seawall_host::real::free_port;
use serde_json::Value;

use crate::support::application::{self, Contents};
use crate::support::{Advice, Process, stdout, wait_for, words};

pub const SEED: u64 = 23;
pub const TIMEOUT: Duration = Duration::from_secs(90);
/// The arguments for an application that only says that it was started.
pub const APPLICATION: [&str; 4] = ["--", "sh", "-c", "trap exit TERM; echo > started; while :; do sleep 0.05; done"];

/// Simulated machines, each with its own directory. The application is on the first one.
pub struct Machines {
    directory: tempfile::TempDir,
    pub addresses: Vec<String>,
    pub running: Vec<Option<Process>>,
}

/// A test that fails shows what the machines have logged.
impl Drop for Machines {
    fn drop(&mut self) {
        for index in (0..self.running.len()).filter(|_| std::thread::panicking()) {
            eprintln!("machine {index}:\n{}", std::fs::read_to_string(self.log(index)).unwrap_or_default());
        }
    }
}

impl Machines {
    pub fn new(count: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let addresses = (0..count).map(|_| format!("127.0.0.1:{}", free_port())).collect();
        let machines = Self { directory, addresses, running: (0..count).map(|_| None).collect() };
        (0..count).for_each(|index| std::fs::create_dir(machines.folder(index)).unwrap());
        application::create(&machines.database());
        machines
    }

    pub fn folder(&self, index: usize) -> PathBuf {
        self.directory.path().join(format!("machine-{index}"))
    }

    pub fn database(&self) -> PathBuf {
        self.folder(0).join("app.db")
    }

    pub fn source(&self) -> String {
        format!("file://{}/backups/app", self.directory.path().display())
    }

    /// Writes the configuration of every machine, with the keys in `more`.
    pub fn configure(&self, more: &str) {
        let backups = self.directory.path().join("backups");
        let yaml = format!(
            "databases: [ {{ path: app.db, name: app }} ]\ndestinations: [ \"file://{}\" ]\n{more}",
            backups.display()
        );
        (0..self.running.len())
            .for_each(|index| std::fs::write(self.folder(index).join("seawall.yml"), &yaml).unwrap());
    }

    /// Lists the first `count` machines in the configuration.
    pub fn list(&self, count: usize) {
        self.list_as(&format!("\"{}\"", self.addresses[..count].join("\", \"")));
    }

    pub fn list_as(&self, machines: &str) {
        self.configure(&format!("machines: [ {machines} ]\nsecret: 0123456789abcdef0123456789abcdef\n"));
    }

    pub fn start(&mut self, index: usize) {
        self.start_with(index, &[]);
    }

    pub fn start_with(&mut self, index: usize, arguments: &[&str]) {
        let log = std::fs::File::options().create(true).append(true).open(self.log(index)).unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_seawall"))
            .arg("run")
            .args(arguments)
            .env("SEAWALL_MACHINE", &self.addresses[index])
            .current_dir(self.folder(index))
            .stdin(Stdio::null())
            .stderr(log)
            .spawn();
        self.running[index] = Some(Process::new(child.unwrap(), format!("machine {index}")));
    }

    pub fn stop(&mut self, index: usize) {
        assert!(self.running[index].take().unwrap().terminate(TIMEOUT).success(), "{}", self.log_text(index));
    }

    /// Starts the application on a machine, where it must be refused. Returns the error.
    pub fn refusal(&mut self, index: usize, flags: &[&str]) -> String {
        self.start_with(index, &[flags, &APPLICATION].concat());
        assert_eq!(self.running[index].take().unwrap().wait(TIMEOUT).code(), Some(1), "{}", self.log_text(index));
        assert!(!self.folder(index).join("started").exists());
        self.log_text(index).lines().last().unwrap().to_owned()
    }

    fn log(&self, index: usize) -> PathBuf {
        self.directory.path().join(format!("{index}.log"))
    }

    pub fn log_text(&self, index: usize) -> String {
        std::fs::read_to_string(self.log(index)).unwrap()
    }

    /// Runs a command on a machine, which finds everything else in its configuration.
    pub fn command(&self, index: usize, arguments: &[&str]) -> std::process::Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_seawall"));
        command.args(arguments).current_dir(self.folder(index)).output().unwrap()
    }

    /// What `seawall status` prints on machine `index`.
    pub fn status(&self, index: usize, arguments: &[&str]) -> Value {
        let output = self.command(index, &[&["status", "--json"], arguments].concat());
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    /// The addresses of the voters, as reported by machine `index`.
    pub fn voters(&self, index: usize) -> Vec<String> {
        let status = self.status(index, &[]);
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let voters = nodes.filter(|node| node["reachable"] == true && node["role"] != "learner");
        let mut voters: Vec<String> = voters.map(|node| node["address"].as_str().unwrap().to_owned()).collect();
        voters.sort();
        voters
    }

    pub fn wait_for_voters(&self, index: usize, wanted: &[usize]) {
        let mut wanted: Vec<String> = wanted.iter().map(|index| self.addresses[*index].clone()).collect();
        wanted.sort();
        wait_for(&format!("{wanted:?} vote"), TIMEOUT, || self.voters(index) == wanted);
    }

    /// Makes this many commits, and returns the txid with which they are acknowledged.
    pub fn write(&self, commits: i64) -> String {
        application::write(&self.database(), SEED, Some(commits));
        let synced = stdout(&self.command(0, &["sync", "--json", "--timeout", "60s", "app"]));
        serde_json::from_str::<Value>(&synced).unwrap()["txid"].to_string()
    }

    /// Checks that the history is still the same: at the destination, `txid` has so many `commits`.
    fn assert_history_has(&self, txid: &str, commits: i64) {
        self.restored(0, &["--txid", txid, &self.source()]).assert_equals(&Contents::after(SEED, commits), txid);
    }

    pub fn restored(&self, index: usize, arguments: &[&str]) -> Contents {
        let copy = self.folder(index).join("copy.db");
        let arguments = [&["restore", "--force", "-o", "copy.db"], arguments].concat();
        stdout(&self.command(index, &arguments));
        Contents::read(Path::new(&copy)).unwrap()
    }
}

#[test]
fn one_machine_grows_to_three_loses_one_and_shrinks_again() {
    let mut machines = Machines::new(3);
    machines.configure("");
    machines.start(0);
    wait_for("the agent runs", TIMEOUT, || machines.command(0, &["sync", "app"]).status.success());
    let first = machines.write(20);
    machines.stop(0);

    machines.list(3);
    (0..3).for_each(|index| machines.start(index));
    machines.wait_for_voters(0, &[0, 1, 2]);
    machines.write(20);

    // Its disk is lost too, and replaced by an empty one.
    machines.running[2].take().unwrap().kill();
    machines.write(5);
    std::fs::remove_dir_all(machines.folder(2).join("seawall-data")).unwrap();
    machines.start(2);
    machines.wait_for_voters(1, &[0, 1, 2]);
    wait_for("the new disk holds everything", TIMEOUT, || {
        let status = machines.status(1, &["--details"]);
        let holds_all = |node: &Value| node["holdings"]["databases_held"] == 1;
        status["nodes"].as_array().is_some_and(|nodes| nodes.len() == 3 && nodes.iter().all(holds_all))
    });
    let expected = Contents::after(SEED, 45);
    machines
        .restored(2, &["--config", "seawall.yml", "--database", "app"])
        .assert_equals(&expected, "from the machines");

    // All machines get the same file again, and are restarted one after another, while the application keeps writing.
    let writing = Process::new(application::spawn(&machines.database(), SEED), "application");
    machines.list(1);
    for index in [1, 2, 0] {
        machines.stop(index);
        machines.start(index);
    }
    machines.wait_for_voters(0, &[0]);
    // They have nothing left to do.
    machines.stop(1);
    machines.stop(2);
    writing.kill();
    machines.write(5);
    stdout(&machines.command(0, &["sync", "--receipt", "all", "--timeout", "60s", "app"]));
    let expected = Contents::after(SEED, application::read_commits(&machines.database()));
    machines.restored(0, &[&machines.source()]).assert_equals(&expected, "from the destination");
    machines.assert_history_has(&first, 20);
    assert!(!machines.directory.path().join("backups/app/@snapshot").exists(), "nothing is uploaded again");
}

#[test]
fn the_machine_that_is_left_recovers_the_cluster_and_the_others_join_it() {
    let mut machines = Machines::new(3);
    machines.list(3);
    (0..3).for_each(|index| machines.start(index));
    machines.wait_for_voters(0, &[0, 1, 2]);
    let first = machines.write(20);
    (0..3).for_each(|index| machines.running[index].take().unwrap().kill());
    for index in [1, 2] {
        std::fs::remove_dir_all(machines.folder(index).join("seawall-data")).unwrap();
    }
    let recovered = stdout(&machines.command(0, &["cluster", "recover", "--config", "seawall.yml", "--yes"]));
    assert!(recovered.contains("they join by themselves"), "{recovered}");
    (0..3).for_each(|index| machines.start(index));
    machines.wait_for_voters(0, &[0, 1, 2]);
    machines.write(5);
    stdout(&machines.command(0, &["sync", "--receipt", "all", "--timeout", "60s", "app"]));
    let arguments = ["--config", "seawall.yml", "--database", "app"];
    machines.restored(1, &arguments).assert_equals(&Contents::after(SEED, 25), "from the machines");
    // The history at the destination continues, too.
    machines.assert_history_has(&first, 20);
}

#[test]
fn an_application_finds_its_databases_on_whichever_machine_it_starts() {
    let mut machines = Machines::new(3);
    machines.list(3);
    // A pattern: the machine has to ask which databases there are.
    for index in 0..3 {
        let file = machines.folder(index).join("seawall.yml");
        let pattern = "{ dir: ., pattern: \"*.db\", name: \"{stem}\" }";
        let yaml = std::fs::read_to_string(&file).unwrap().replace("{ path: app.db, name: app }", pattern);
        std::fs::write(&file, yaml).unwrap();
        machines.start(index);
    }
    machines.wait_for_voters(0, &[0, 1, 2]);
    machines.write(20);

    machines.running[0].take().unwrap().kill();
    machines.running[1].take().unwrap().kill();
    machines.start_with(1, &APPLICATION);
    wait_for("the application runs on the second", TIMEOUT, || machines.folder(1).join("started").exists());
    assert_eq!(application::read_commits(&machines.folder(1).join("app.db")), 20);

    // Back on the first, which has a new disk. The second keeps running, with its file.
    machines.running[1].take().unwrap().kill();
    machines.start(1);
    let file = machines.folder(0).join("seawall.yml");
    let yaml = std::fs::read(&file).unwrap();
    std::fs::remove_dir_all(machines.folder(0)).unwrap();
    std::fs::create_dir(machines.folder(0)).unwrap();
    std::fs::write(file, yaml).unwrap();
    machines.start_with(0, &[&["--take-over"], &APPLICATION[..]].concat());
    wait_for("the application runs on the first", TIMEOUT, || machines.folder(0).join("started").exists());
    assert_eq!(application::read_commits(&machines.database()), 20);
}

#[test]
fn a_dead_machine_is_not_waited_for_again_for_each_database() {
    // With a wait for each of them, the start would take several times the limit of this test.
    let names: Vec<String> = (0..20).map(|number| format!("{number}.db")).collect();
    let mut machines = Machines::new(3);
    machines.list(3);
    names.iter().for_each(|name| application::create(&machines.folder(0).join(name)));
    for index in 0..3 {
        let file = machines.folder(index).join("seawall.yml");
        let yaml = std::fs::read_to_string(&file).unwrap().replace("{ path: app.db, name: app }", "\"*.db\"");
        std::fs::write(&file, yaml).unwrap();
        machines.start(index);
    }
    machines.wait_for_voters(0, &[0, 1, 2]);
    names.iter().for_each(|name| _ = stdout(&machines.command(0, &["sync", "--timeout", "60s", name])));

    // It neither answers nor refuses, like a machine without power.
    machines.running[0].as_ref().unwrap().signal("-STOP");
    machines.running[1].take().unwrap().kill();
    machines.start_with(1, &APPLICATION);
    wait_for("the application runs on the second", TIMEOUT, || machines.folder(1).join("started").exists());
    names.iter().for_each(|name| assert_eq!(application::read_commits(&machines.folder(1).join(name)), 0));
}

#[test]
fn an_application_takes_its_databases_along_and_does_not_start_on_what_it_left_behind() {
    let mut machines = Machines::new(3);
    machines.list(3);
    (0..3).for_each(|index| machines.start(index));
    machines.wait_for_voters(0, &[0, 1, 2]);
    machines.write(20);

    // The first keeps running, with its file.
    machines.stop(1);
    machines.start_with(1, &[&["--take-over"], &APPLICATION[..]].concat());
    wait_for("the application runs on the second", TIMEOUT, || machines.folder(1).join("started").exists());
    application::write(&machines.folder(1).join("app.db"), SEED, Some(5));
    stdout(&machines.command(1, &["sync", "--timeout", "60s", "app"]));

    machines.running[0].take().unwrap().kill();
    let refusal = machines.refusal(0, &["--take-over"]);
    assert!(refusal.contains("app.db does not continue the newest state of"), "{refusal}");

    Advice::of(&refusal).restore(&machines.folder(0));
    assert_eq!(application::read_commits(&machines.database()), 25);
    for end in ["", "-wal", "-shm"] {
        let _ = std::fs::remove_file(machines.folder(0).join(format!("app.db{end}")));
    }
    // An agent that is gone keeps nothing.
    machines.running[1].take().unwrap().kill();
    machines.start_with(0, &APPLICATION);
    wait_for("the application runs on the first", TIMEOUT, || machines.folder(0).join("started").exists());
    assert_eq!(application::read_commits(&machines.database()), 25);
    machines.write(1);
}

#[test]
fn a_connected_agent_keeps_its_databases_until_somebody_takes_them_over() {
    let mut machines = Machines::new(3);
    machines.list(3);
    (0..3).for_each(|index| machines.start(index));
    machines.wait_for_voters(0, &[0, 1, 2]);
    machines.write(20);
    let writing = Process::new(application::spawn(&machines.database(), SEED), "application");

    machines.stop(1);
    let refusal = machines.refusal(1, &[]);
    assert!(refusal.contains("`app` is shipped by another agent") && refusal.contains("machine-0"), "{refusal}");
    assert!(refusal.contains("stop it there, and start it here once with --take-over"), "{refusal}");
    assert!(!machines.folder(1).join("app.db").exists(), "nothing was restored");

    writing.kill();
    machines.write(1);
    machines.start_with(1, &[&["--take-over"], &APPLICATION[..]].concat());
    wait_for("the application runs on the second", TIMEOUT, || machines.folder(1).join("started").exists());
    application::write(&machines.folder(1).join("app.db"), SEED, Some(5));
    stdout(&machines.command(1, &["sync", "--timeout", "60s", "app"]));
    let expected = Contents::after(SEED, application::read_commits(&machines.database()) + 5);
    machines.restored(2, &["--config", "seawall.yml", "--database", "app"]).assert_equals(&expected, "after the move");
}

#[test]
fn an_application_that_is_taken_from_a_busy_one_is_backed_up_or_not_started() {
    let mut machines = Machines::new(3);
    machines.list(3);
    (0..3).for_each(|index| machines.start(index));
    machines.wait_for_voters(0, &[0, 1, 2]);
    machines.write(20);
    let _writing = Process::new(application::spawn(&machines.database(), SEED), "application");

    machines.stop(1);
    machines.start_with(1, &[&["--take-over"], &APPLICATION[..]].concat());
    let is_started = || machines.folder(1).join("started").exists();
    wait_for("the application runs, or is refused", TIMEOUT, || {
        is_started() || machines.log_text(1).contains("the application was not started")
    });
    if is_started() {
        application::write(&machines.folder(1).join("app.db"), SEED, Some(1));
        stdout(&machines.command(1, &["sync", "--timeout", "60s", "app"]));
    }
}

#[test]
fn with_a_witness_either_of_two_machines_may_be_lost_and_the_other_has_everything() {
    let mut machines = Machines::new(3);
    let [one, two, three] = &machines.addresses[..] else { panic!("there are three") };
    machines.list_as(&format!("\"{one}\", \"{two}\", {{ address: \"{three}\", witness: true }}"));
    (0..3).for_each(|index| machines.start(index));
    machines.wait_for_voters(0, &[0, 1, 2]);
    machines.write(20);

    // While the second machine stands still, commits are acknowledged that only the first and the witness have.
    machines.running[1].as_ref().unwrap().signal("-STOP");
    machines.write(20);
    machines.running[0].take().unwrap().kill();
    std::fs::remove_dir_all(machines.folder(0)).unwrap();
    // It may not have uploaded anything yet.
    let _ = std::fs::remove_dir_all(machines.directory.path().join("backups/app"));
    machines.running[1].as_ref().unwrap().signal("-CONT");

    let restore = ["restore", "--force", "-o", "copy.db", "--config", "seawall.yml", "--database", "app"];
    // If the second machine led, it uploads what it had. Until the election is over, a restore warns and takes that.
    wait_for("the second machine gives the database back", TIMEOUT, || {
        let restored = machines.command(1, &restore);
        restored.status.success() && !String::from_utf8_lossy(&restored.stderr).contains("no node could answer")
    });
    let copy = Contents::read(&machines.folder(1).join("copy.db")).unwrap();
    copy.assert_equals(&Contents::after(SEED, 40), "from the machine that is left");

    let role = |index: usize| {
        let nodes = machines.status(1, &[])["nodes"].as_array().cloned().unwrap_or_default();
        let node = nodes.into_iter().find(|node| node["address"] == machines.addresses[index].as_str());
        node.map(|node| node["role"].as_str().unwrap().to_owned())
    };
    wait_for("the witness hands over", TIMEOUT, || {
        role(1).as_deref() == Some("leader") && role(2).as_deref() == Some("witness")
    });
    let images = |index: usize| std::fs::read_dir(machines.folder(index).join("seawall-data/images")).unwrap().count();
    assert!(images(1) > 0 && images(2) == 0);
}

#[test]
fn the_copy_of_another_machine_becomes_the_newest_state_only_if_somebody_says_so() {
    let mut machines = Machines::new(2);
    machines.list(2);
    (0..2).for_each(|index| machines.start(index));
    machines.wait_for_voters(0, &[0, 1]);
    machines.write(20);
    let other = machines.folder(1).join("app.db");
    application::create(&other);
    application::write(&other, SEED, Some(3));
    let sync = |machines: &Machines| machines.command(1, &["sync", "--timeout", "2s", "app"]);
    wait_for("it is said what to do", TIMEOUT, || {
        String::from_utf8_lossy(&sync(&machines).stderr).contains("start this one with --take-over")
    });
    machines.running[1].take().unwrap().kill();
    let advice = Advice::of(&machines.refusal(1, &["--take-over"]));
    machines.start_with(1, &[vec!["--take-over"], words(&advice.keep)].concat());
    wait_for("the second machine ships its copy", TIMEOUT, || sync(&machines).status.success());
    let restored = machines.restored(0, &["--config", "seawall.yml", "--database", "app"]);
    restored.assert_equals(&Contents::after(SEED, 3), "from the machines");
}

#[test]
fn a_machine_that_cannot_write_is_not_configured_wrong() {
    let machines = Machines::new(1);
    machines.list(1);
    // Where a file is to be written.
    std::fs::create_dir_all(machines.folder(0).join("seawall-data/machine.tmp")).unwrap();
    let failed = machines.command(0, &["run"]);
    assert_eq!(failed.status.code(), Some(1), "systemd does not restart what ends with 2: {failed:?}");
}

#[test]
fn machines_without_the_secret_stay_outside() {
    let mut machines = Machines::new(2);
    machines.list(2);
    let file = machines.folder(1).join("seawall.yml");
    let other = std::fs::read_to_string(&file).unwrap().replace("secret: 0", "secret: 9");
    std::fs::write(file, other).unwrap();
    (0..2).for_each(|index| machines.start(index));
    wait_for("it is said why nothing begins", TIMEOUT, || {
        let output = machines.command(0, &["status"]);
        String::from_utf8_lossy(&output.stdout).contains("certificate")
    });
    assert!(machines.voters(0).is_empty());
    assert!(machines.log_text(0).contains("with two machines"), "{}", machines.log_text(0));
}
