//! A cluster of real processes, with its agent.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use seawall_host::real::free_port;
use serde_json::Value;

use super::encryption::RECIPIENT;
use super::{Process, application, seawall, wait_for};

/// Requests a path with these additional headers. Returns the whole response with its status line.
fn http_get(port: u16, path: &str, headers: &str) -> String {
    use std::io::{Read, Write};
    // A program that is just starting does not answer.
    let Ok(mut stream) = std::net::TcpStream::connect(("127.0.0.1", port)) else { return String::new() };
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

/// A cluster of node processes, an agent and a database, in a temporary directory.
pub struct Cluster {
    pub directory: tempfile::TempDir,
    ports: Vec<u16>,
    http_ports: Vec<u16>,
    agent_http_port: u16,
    destinations: String,
    nodes: Vec<Option<Process>>,
    agent: Option<Process>,
    databases: Vec<(PathBuf, String)>,
    /// Further entries of the agent's `dbs`.
    pub searches: Vec<String>,
    /// Further lines of the agent's configuration.
    pub agent_keys: &'static str,
    security: Option<Security>,
}

/// Additional configuration and arguments of a secured cluster. In the nodes' part, `ID` stands for a node's id.
pub struct Security {
    pub node: String,
    pub node_arguments: Vec<String>,
    pub agent: String,
    pub client: Vec<String>,
}

impl Cluster {
    /// A cluster of `size` nodes with the directories `one` and `two` as destinations. `more` has lines of YAML for
    /// others. The nodes are not started yet.
    pub fn new(size: usize, more: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().display();
        let destinations = format!(
            "  - {{ name: one, url: \"file://{root}/one\", upload-interval: 1s }}\n  - {{ name: two, url: \"file://{root}/two\", upload-interval: 2s }}\n{more}"
        );
        let ports = (0..size).map(|_| free_port()).collect();
        let http_ports = (0..size).map(|_| free_port()).collect();
        let nodes = (0..size).map(|_| None).collect();
        Self {
            directory,
            ports,
            http_ports,
            agent_http_port: free_port(),
            destinations,
            nodes,
            agent: None,
            databases: Vec::new(),
            searches: Vec::new(),
            agent_keys: "",
            security: None,
        }
    }

    /// A running cluster of three with an agent that ships the application's database as `app`. Returns the path of the
    /// database too.
    pub fn shipping(more: &str) -> (Self, PathBuf) {
        let mut cluster = Self::new(3, more);
        let database = cluster.ship();
        (cluster, database)
    }

    /// Starts everything, creates the application's database, and starts an agent that ships it as `app`. Returns the
    /// path of the database.
    pub fn ship(&mut self) -> PathBuf {
        let database = self.path("app.db");
        application::create(&database);
        self.add_database(database.clone(), "app");
        self.start_nodes();
        self.wait_for_leader();
        self.start_agent();
        database
    }

    /// Uses this security configuration for commands, and for nodes and agents that are started from now on.
    pub fn secure(&mut self, security: Security) {
        self.security = Some(security);
    }

    /// The arguments of commands in addition to the addresses.
    pub fn client_arguments(&self) -> Vec<String> {
        self.security.as_ref().map(|security| security.client.clone()).unwrap_or_default()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.ports[index])
    }

    pub fn addresses(&self) -> String {
        (0..self.ports.len()).map(|index| self.address(index)).collect::<Vec<_>>().join(",")
    }

    /// Where a node serves its health.
    pub fn http_address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.http_ports[index])
    }

    /// Requests a path from a node's HTTP server. Returns the whole response with its status line.
    pub fn http_get(&self, index: usize, path: &str) -> String {
        http_get(self.http_ports[index], path, "")
    }

    /// The same, as a browser does when somebody enters this password.
    pub fn http_get_with(&self, index: usize, path: &str, password: &str) -> String {
        let credentials = BASE64_STANDARD.encode(format!("me:{password}"));
        http_get(self.http_ports[index], path, &format!("Authorization: Basic {credentials}\r\n"))
    }

    /// The same for the agent.
    pub fn ask_agent(&self, path: &str) -> String {
        http_get(self.agent_http_port, path, "")
    }

    /// Runs `seawall` in the background, with its output in the log `name`.
    pub fn spawn(&self, name: &str, command: &[&str], arguments: &[&str]) -> Process {
        let log = fs::OpenOptions::new().create(true).append(true).open(self.path(&format!("{name}.log"))).unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_seawall"))
            .args(command)
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        Process::new(child, name)
    }

    pub fn node_config(&self, index: usize) -> PathBuf {
        let id = index + 1;
        let members: Vec<String> = self
            .ports
            .iter()
            .enumerate()
            .map(|(i, port)| format!("{{ id: {}, address: \"127.0.0.1:{port}\" }}", i + 1))
            .collect();
        let yaml = format!(
            "node: {{ id: {id}, data-dir: ./n{id}, listen: \"127.0.0.1:{}\", http: \"127.0.0.1:{}\" }}\ncluster:\n  name: test\n  nodes: [ {} ]\ndestinations:\n{}",
            self.ports[index],
            self.http_ports[index],
            members.join(", "),
            self.destinations
        );
        let security = self.security.as_ref().map(|security| security.node.replace("ID", &id.to_string()));
        let yaml = format!("{}{yaml}", security.unwrap_or_default());
        let path = self.path(&format!("node{id}.yml"));
        fs::write(&path, yaml).unwrap();
        path
    }

    pub fn start_node(&mut self, index: usize) {
        self.node_config(index);
        self.start_node_again(index);
    }

    pub fn start_nodes(&mut self) {
        for index in 0..self.nodes.len() {
            self.start_node(index);
        }
    }

    /// Adds a node to the configurations that are written from now on. It is not started yet.
    pub fn add_place(&mut self) -> usize {
        self.ports.push(free_port());
        self.http_ports.push(free_port());
        self.nodes.push(None);
        self.nodes.len() - 1
    }

    /// Starts a node with its existing configuration.
    pub fn start_node_again(&mut self, index: usize) {
        let config = self.path(&format!("node{}.yml", index + 1));
        assert!(config.exists());
        let arguments = self.security.as_ref().map(|security| security.node_arguments.clone()).unwrap_or_default();
        let arguments: Vec<String> = arguments.iter().map(|it| it.replace("ID", &(index + 1).to_string())).collect();
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        self.nodes[index] = Some(self.spawn(
            &format!("node{}", index + 1),
            &["node", "--config", config.to_str().unwrap()],
            &arguments,
        ));
    }

    /// Replaces `old` by `new` in the destinations of nodes that are started from now on.
    pub fn replace_destination(&mut self, old: &str, new: &str) {
        assert!(self.destinations.contains(old));
        self.destinations = self.destinations.replace(old, new);
    }

    /// Encrypts the destinations `one` and `two`, from the next start of the nodes.
    pub fn encrypt_destinations(&mut self) {
        for name in ["one", "two"] {
            let encrypted = format!("name: {name}, encrypt: {{ recipients: [ {RECIPIENT} ] }},");
            self.replace_destination(&format!("name: {name},"), &encrypted);
        }
    }

    pub fn log_of(&self, name: &str) -> String {
        fs::read_to_string(self.path(&format!("{name}.log"))).unwrap_or_default()
    }

    pub fn kill_node(&mut self, index: usize) {
        self.nodes[index].take().unwrap().kill();
    }

    /// Kills every node, and deletes its data.
    pub fn lose_nodes(&mut self) {
        for index in 0..self.nodes.len() {
            self.kill_node(index);
            fs::remove_dir_all(self.path(&format!("n{}", index + 1))).unwrap();
        }
    }

    pub fn node(&self, index: usize) -> &Process {
        self.nodes[index].as_ref().unwrap()
    }

    pub fn take_node(&mut self, index: usize) -> Process {
        self.nodes[index].take().unwrap()
    }

    pub fn is_up(&self, index: usize) -> bool {
        self.nodes[index].is_some()
    }

    pub fn add_database(&mut self, path: PathBuf, name: &str) {
        self.databases.push((path, name.to_owned()));
    }

    /// Makes the next agent ship only the database at `path`, as `app`.
    pub fn move_database(&mut self, path: PathBuf) {
        self.databases = vec![(path, "app".to_owned())];
    }

    pub fn start_agent(&mut self) {
        self.start_agent_with(&[]);
    }

    pub fn start_agent_with(&mut self, arguments: &[&str]) {
        let databases: Vec<String> = self
            .databases
            .iter()
            .map(|(path, name)| format!("{{ path: \"{}\", name: {name} }}", path.display()))
            .chain(self.searches.iter().cloned())
            .collect();
        let nodes: Vec<String> = (0..self.ports.len()).map(|index| format!("\"{}\"", self.address(index))).collect();
        let yaml = format!(
            "cluster: [ {} ]\nsocket: ./agent.sock\nhttp: 127.0.0.1:{}\ndbs: [ {} ]\n",
            nodes.join(", "),
            self.agent_http_port,
            databases.join(", ")
        );
        let security = self.security.as_ref().map(|security| security.agent.clone()).unwrap_or_default();
        let config = self.path("agent.yml");
        fs::write(&config, format!("{security}{yaml}{}", self.agent_keys)).unwrap();
        self.agent = Some(self.spawn("agent", &["agent", "--config", config.to_str().unwrap()], arguments));
    }

    /// Writes a configuration for another agent with the same databases, but with this socket. Returns its path.
    pub fn config_of_another_agent(&self, socket: &str) -> String {
        let own = fs::read_to_string(self.path("agent.yml")).unwrap();
        let lines = own.lines().filter(|line| !line.starts_with("http:")).map(|line| format!("{line}\n"));
        lines.collect::<String>().replace("agent.sock", socket)
    }

    pub fn agent(&self) -> &Process {
        self.agent.as_ref().unwrap()
    }

    pub fn take_agent(&mut self) -> Process {
        self.agent.take().unwrap()
    }

    /// Runs `seawall sync`, and returns its JSON output, or its error output.
    pub fn sync(&self, database: &str, receipt: &str, timeout: &str) -> Result<Value, String> {
        let socket = self.path("agent.sock");
        let output = seawall([
            "sync".as_ref(),
            "--socket".as_ref(),
            socket.as_os_str(),
            database.as_ref(),
            "--receipt".as_ref(),
            receipt.as_ref(),
            "--timeout".as_ref(),
            timeout.as_ref(),
            "--json".as_ref(),
        ]);
        if output.status.success() {
            Ok(serde_json::from_slice(&output.stdout).unwrap())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    }

    /// Repeats `seawall sync` until it succeeds. Returns the txid.
    pub fn sync_until_done(&self, database: &str, receipt: &str, limit: Duration) -> u64 {
        let deadline = Instant::now() + limit;
        loop {
            match self.sync(database, receipt, "10s") {
                Ok(answer) => return answer["txid"].as_u64().unwrap(),
                Err(error) => assert!(Instant::now() < deadline, "no receipt within {limit:?}: {error}"),
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    pub fn status(&self) -> Option<Value> {
        let mut arguments = vec!["status".to_owned(), "--cluster".to_owned(), self.addresses(), "--json".to_owned()];
        arguments.extend(self.client_arguments());
        let output = seawall(arguments);
        // The exit code 3 means that something needs attention.
        matches!(output.status.code(), Some(0 | 3)).then(|| serde_json::from_slice(&output.stdout).unwrap())
    }

    /// The index of the leader among the running nodes.
    pub fn leader(&self) -> Option<usize> {
        let leader = self.status()?["leader"].as_u64().filter(|id| *id != 0)?;
        Some(leader as usize - 1).filter(|index| self.is_up(*index))
    }

    pub fn wait_for_leader(&self) -> usize {
        let mut leader = None;
        wait_for("a leader is elected", Duration::from_secs(40), || {
            leader = self.leader();
            leader.is_some()
        });
        leader.unwrap()
    }

    /// Waits until a node accepts connections.
    pub fn wait_until_it_answers(&self, index: usize) {
        let address = self.address(index);
        wait_for(&format!("node {} answers", index + 1), Duration::from_secs(40), || {
            std::net::TcpStream::connect(&address).is_ok()
        });
    }

    /// Restores from `source` with these arguments to a new file.
    pub fn restore(&self, source: &str, arguments: &[&str]) -> Result<PathBuf, String> {
        static NUMBER: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
        let number = NUMBER.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let path = self.path(&format!("restored-{number}.db"));
        let mut all = vec!["restore", "-o", path.to_str().unwrap()];
        let client = self.client_arguments();
        all.extend(client.iter().map(String::as_str));
        all.extend(arguments);
        all.push(source);
        let output = seawall(&all);
        if output.status.success() {
            assert!(path.exists());
            Ok(path)
        } else {
            assert!(!path.exists(), "a failed restore left a file");
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    }

    /// All sources of a database: each running node, and the two directories.
    pub fn sources(&self, database: &str) -> Vec<String> {
        let nodes = (0..self.nodes.len()).filter(|index| self.is_up(*index));
        let mut sources: Vec<String> =
            nodes.map(|index| format!("seawall://{}/{database}", self.address(index))).collect();
        for name in ["one", "two"] {
            sources.push(format!("file://{}/{database}", self.path(name).display()));
        }
        sources
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for entry in fs::read_dir(self.directory.path()).unwrap().flatten() {
                if entry.path().extension().is_some_and(|extension| extension == "log") {
                    let text = fs::read_to_string(entry.path()).unwrap_or_default();
                    let tail: Vec<&str> = text.lines().rev().take(40).collect();
                    eprintln!("--- end of {}", entry.file_name().to_string_lossy());
                    tail.iter().rev().for_each(|line| eprintln!("{line}"));
                }
            }
        }
    }
}
