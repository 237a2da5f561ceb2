//! Every command finds the Seawall of this machine, and says in plain words what it finds.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use seawall_host::real::free_port;

use crate::support::{Process, application, may_unshare, seawall_in, stdout, wait_for};

const PROGRAM: &str = env!("CARGO_BIN_EXE_seawall");
const TIMEOUT: Duration = Duration::from_secs(90);
/// What only the service has in its environment, besides `BACKUPS`.
const SECRET: (&str, &str) = ("SEAWALL_SECRET", "8f1c0a7be2d94365a1f07c3e5b9d2a46");
const CONFIG: &str = "databases: [ app.db ]\ndestinations: [ { name: backups, url: \"file://${BACKUPS}\" } ]\n";

/// Each command, and what it prints.
const COMMANDS: [(&[&str], &str); 10] = [
    (&["status"], "\ncluster of "),
    (&["history"], "app.db: the newest state is txid 1. "),
    (&["history", "app.db"], "app.db: the newest state is txid 1. "),
    (&["restore", "--force", "-o", "restored.db"], "app.db restored to restored.db: txid 1 "),
    (&["restore", "--all", "--force", "-o", "all"], "app.db restored to all/app.db: txid 1 "),
    (&["verify"], "No damage found: read "),
    (&["health"], "ready"),
    (&["databases"], "\napp.db "),
    // Only the leader answers these two.
    (&["databases", "remove", "app.db", "--cancel"], "app.db is kept"),
    (&["cluster", "transfer-leader", "--from", "192.0.2.1"], "already: "),
];

/// Directories, and the Seawalls that run in them.
struct Stage {
    root: tempfile::TempDir,
    running: Vec<(Process, PathBuf)>,
}

/// A shell without the service's environment.
struct Shell {
    directory: PathBuf,
    /// What each command gets in addition.
    options: Vec<String>,
    /// What it sees as /etc, if that is not the machine's.
    etc: Option<PathBuf>,
    /// Whether its machine has the database.
    is_writer: bool,
}

impl Shell {
    fn at(directory: PathBuf) -> Self {
        Self { directory, options: Vec::new(), etc: None, is_writer: true }
    }

    fn run(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(if self.etc.is_some() { "unshare" } else { PROGRAM });
        if let Some(etc) = &self.etc {
            command.args(["-rm", "sh", "-c", "mount --bind \"$0\" /etc && exec \"$@\""]).arg(etc).arg(PROGRAM);
        }
        command.args(arguments).args(&self.options).current_dir(&self.directory).output().unwrap()
    }
}

impl Stage {
    fn new() -> Self {
        Self { root: tempfile::tempdir().unwrap(), running: Vec::new() }
    }

    fn directory(&self, name: &str) -> PathBuf {
        let directory = self.root.path().join(name);
        fs::create_dir_all(&directory).unwrap();
        directory
    }

    /// A directory with a database, and with `config` in a file of this `name`.
    fn configured(&self, name: &str, config: &str) -> PathBuf {
        let directory = self.directory("app");
        application::create(&directory.join("app.db"));
        fs::write(directory.join(name), config).unwrap();
        directory
    }

    fn start(&mut self, directory: &Path, arguments: &[&str]) {
        let log = self.root.path().join(format!("{}.log", self.running.len()));
        let mut command = Command::new(PROGRAM);
        command.arg("run").args(arguments).current_dir(directory).env("BACKUPS", self.root.path().join("backups"));
        let child = command.envs([SECRET]).stdin(Stdio::null()).stderr(fs::File::create(&log).unwrap()).spawn();
        self.running.push((Process::new(child.unwrap(), "seawall run"), log));
    }

    /// Starts three machines with a secret; the last is a witness. Returns their directories.
    fn start_machines(&mut self) -> Vec<PathBuf> {
        let [a, b, c] = [1, 2, 3].map(|host| format!("127.0.0.{host}:{}", free_port()));
        let machines = format!("machines: [ \"{a}\", \"{b}\", {{ address: \"{c}\", witness: true }} ]");
        let config = format!("{CONFIG}{machines}\nsecret: \"${{SEAWALL_SECRET}}\"\n");
        let directories = vec![self.configured("seawall.yml", &config), self.directory("b"), self.directory("c")];
        for (directory, address) in directories.iter().zip([a, b, c]) {
            fs::write(directory.join("seawall.yml"), &config).unwrap();
            self.start(directory, &["--machine", &address]);
        }
        directories
    }

    fn logs(&self) -> String {
        self.running.iter().map(|(_, log)| fs::read_to_string(log).unwrap()).collect()
    }
}

/// Starts Seawall, and returns the shells from which it must be found. The first is on the writer.
type Situation = fn(&mut Stage) -> Vec<Shell>;

const SITUATIONS: [(&str, Situation); 5] = [
    ("the database is in another directory", |stage| {
        let (start, data) = (stage.directory("start"), stage.directory("data"));
        application::create(&data.join("app.db"));
        stage.start(&start, &["../data/app.db", "file://../backups/app.db"]);
        vec![Shell::at(start), Shell::at(data)]
    }),
    ("the configuration has another name", |stage| {
        let directory = stage.configured("backup.conf", &format!("{CONFIG}socket: seawall-data/s.sock\n"));
        stage.start(&directory, &["--config", "backup.conf"]);
        let options = vec!["--config".to_owned(), "../app/backup.conf".to_owned()];
        vec![Shell::at(directory), Shell { options, ..Shell::at(stage.directory("elsewhere")) }]
    }),
    ("systemd runs it", |stage| {
        let (app, run) = (stage.configured("unused", ""), stage.directory("run"));
        let shipped = include_str!("../../../deploy/systemd/seawall@.service");
        let file = shipped.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/seawall run --config /"));
        let file = stage.root.path().join(file.unwrap().replace("%i", "app"));
        let config = CONFIG.replace("app.db", &format!("{}/app.db", app.display()));
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, format!("{config}data-dir: {0}/data\nsocket: {0}/agent.sock\n", run.display())).unwrap();
        stage.start(Path::new("/"), &["--config", file.to_str().unwrap()]);
        let options = vec!["--config".to_owned(), file.display().to_string()];
        let plain = Shell { etc: Some(stage.directory("etc")), ..Shell::at(stage.directory("home")) };
        let plain = may_unshare(&["-rm"]).then_some(plain);
        [Shell { options, ..Shell::at(stage.directory("home")) }].into_iter().chain(plain).collect()
    }),
    ("the list of machines was edited", |stage| {
        let directory = stage.configured("seawall.yml", CONFIG);
        stage.start(&directory, &[]);
        wait_for("it runs", TIMEOUT, || seawall_in(&directory, &["health"]).status.success());
        let list = "machines: [ 192.0.2.1, 192.0.2.2, 192.0.2.3 ]\nsecret: \"${SEAWALL_SECRET}\"\n";
        fs::write(directory.join("seawall.yml"), format!("{CONFIG}{list}")).unwrap();
        vec![Shell::at(directory)]
    }),
    ("machines share a secret", |stage| {
        let directories = stage.start_machines().into_iter().enumerate();
        directories.map(|(index, directory)| Shell { is_writer: index == 0, ..Shell::at(directory) }).collect()
    }),
];

fn wait_until_safe(shell: &Shell) {
    wait_for("the first commit is safe", TIMEOUT, || shell.run(&["sync", "--receipt", "all"]).status.success());
    wait_for("all is well", TIMEOUT, || shell.run(&["status"]).status.success());
}

/// Fails if `text` has a term of Raft, or the id of a machine.
fn assert_plain(text: &str) {
    let terms = ["leader", "leads", "follower", "learner", "quorum", "term", "epoch", "vote", "voter", "node", "nodes"];
    for word in text.split([' ', '\n', '=']).map(|word| word.trim_end_matches([',', ':', ';'])) {
        let is_id = word.len() == 6 && word.parse::<u32>().is_ok();
        assert!(!is_id && !terms.contains(&word.to_lowercase().as_str()), "`{word}` in:\n{text}");
    }
}

#[test]
fn each_command_finds_seawall_in_each_situation() {
    for (situation, set_up) in SITUATIONS {
        let mut stage = Stage::new();
        let shells = set_up(&mut stage);
        wait_until_safe(&shells[0]);
        for (number, shell) in shells.iter().enumerate() {
            let sync = shell.is_writer.then_some((&["sync"][..], "app.db: txid 1 is safe "));
            for (arguments, expected) in COMMANDS.into_iter().chain(sync) {
                let output = shell.run(arguments);
                let (said, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
                let context = format!("{situation}, shell {number}, {arguments:?}:\n{said}{errors}\n{}", stage.logs());
                assert!(output.status.success() && said.contains(expected) && errors.is_empty(), "{context}");
                if arguments[0] != "cluster" {
                    assert_plain(&said);
                }
            }
        }
        let logs = stage.logs();
        assert!(!logs.contains(" WARN ") && !logs.contains(" ERROR "), "{situation}:\n{logs}");
        assert_plain(&logs);
    }
}

#[test]
fn only_its_user_may_open_the_socket_that_needs_no_secret() {
    let mut stage = Stage::new();
    let socket = stage.start_machines()[0].join("node.sock");
    wait_for("it listens", TIMEOUT, || socket.exists());
    assert_eq!(socket.metadata().unwrap().permissions().mode() & 0o077, 0);
}

#[test]
fn a_command_that_reads_a_destination_itself_names_the_variable_that_it_lacks() {
    let mut stage = Stage::new();
    let alerts = "alerts: { webhook: \"http://127.0.0.1:1/${SEAWALL_SECRET}\" }\n";
    let directory = stage.configured("seawall.yml", &format!("{CONFIG}{alerts}"));
    stage.start(&directory, &[]);
    let shell = Shell::at(directory.clone());
    wait_until_safe(&shell);
    let errors = |arguments: &[&str]| String::from_utf8(shell.run(arguments).stderr).unwrap();
    assert!(errors(&["history", "--destination", "backups"]).contains("variable BACKUPS is not set"));
    assert!(stage.running.remove(0).0.terminate(TIMEOUT).success());
    assert!(errors(&["restore", "-o", "restored.db"]).contains("variable BACKUPS is not set"));
    assert!(errors(&["status"]).contains("Seawall is not running here"));
    // The variables of other keys are not needed.
    let mut restore = Command::new(PROGRAM);
    restore.args(["restore", "-o", "restored.db"]).current_dir(directory).env("BACKUPS", stage.directory("backups"));
    assert!(stdout(&restore.output().unwrap()).starts_with("app.db restored to restored.db: txid 1 "));
}

#[test]
fn a_command_does_not_guess_between_several_databases_or_seawalls() {
    let mut stage = Stage::new();
    let directory = stage.configured("two.yml", &CONFIG.replace("app.db", "app.db, other.db"));
    ["other.db", "third.db"].iter().for_each(|name| application::create(&directory.join(name)));
    stage.start(&directory, &["--config", "two.yml"]);
    let shell = Shell::at(directory.clone());
    for name in ["app.db", "other.db"] {
        wait_for("it is safe", TIMEOUT, || shell.run(&["sync", name]).status.success());
    }
    let is_refused = |arguments: &[&str], expected: &str| {
        let output = shell.run(arguments);
        output.status.code() == Some(2) && String::from_utf8_lossy(&output.stderr).contains(expected)
    };
    for arguments in [&["sync"][..], &["history"], &["verify"], &["restore", "-o", "x.db"]] {
        assert!(is_refused(arguments, "several databases, name one: app.db, other.db"), "{arguments:?}");
    }
    stage.start(&directory, &["third.db", "file://backups/third.db"]);
    wait_for("both are found", TIMEOUT, || is_refused(&["status"], "several Seawalls are running: add --"));
    assert!(stdout(&shell.run(&["databases", "--config", "two.yml"])).contains("\nother.db "));
}
