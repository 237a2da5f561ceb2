//! Alerts reach people: a tiny server is their webhook.

use std::collections::HashSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;

use crate::one_machine::run;
use crate::support::{Cluster, application, stdout, wait_for};

const TIMEOUT: Duration = Duration::from_secs(90);

/// What a receiver was sent: the path, and the JSON of an alert.
type Calls = Arc<Mutex<Vec<(String, Value)>>>;

/// Takes alerts and heartbeats, but each kind of alert only at the second attempt. Those to `/moved` are redirected.
pub struct Receiver {
    pub url: String,
    taken: Calls,
}

impl Receiver {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let taken = Calls::default();
        let calls = Arc::clone(&taken);
        std::thread::spawn(move || {
            let mut refused = HashSet::new();
            for stream in listener.incoming() {
                // A node that is killed does not finish what it says.
                let _ = answer(&stream.unwrap(), &mut refused, &calls);
            }
        });
        Self { url, taken }
    }

    pub fn heartbeats(&self) -> usize {
        self.taken.lock().unwrap().iter().filter(|(path, _)| path == "/beat").count()
    }

    /// The texts of the alerts about something.
    fn texts(&self, about: &str, state: &str) -> Vec<String> {
        let taken = self.taken.lock().unwrap();
        let alerts = taken.iter().map(|(_, alert)| alert).filter(|alert| {
            alert["state"] == state && alert["id"].as_str().is_some_and(|id| id.ends_with(&format!("/{about}")))
        });
        alerts.map(|alert| alert["text"].as_str().unwrap().to_owned()).collect()
    }

    fn ids(&self, state: &str) -> HashSet<String> {
        let taken = self.taken.lock().unwrap();
        let alerts = taken.iter().map(|(_, alert)| alert).filter(|alert| alert["state"] == state);
        alerts.map(|alert| alert["id"].to_string()).collect()
    }

    pub fn wait_for(&self, about: &str, state: &str, says: &str) {
        let what = format!("`{says}` is told, {state}");
        wait_for(&what, TIMEOUT, || self.texts(about, state).iter().any(|text| text.contains(says)));
    }
}

fn answer(mut stream: &TcpStream, refused: &mut HashSet<String>, calls: &Calls) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut request = String::new();
    reader.read_line(&mut request)?;
    let path = request.split(' ').nth(1).unwrap_or_default().to_owned();
    let mut length = 0;
    loop {
        let mut header = String::new();
        reader.read_line(&mut header)?;
        match header.trim().split_once(':') {
            Some((name, value)) if name.eq_ignore_ascii_case("content-length") => {
                length = value.trim().parse().unwrap()
            }
            Some(_) => {}
            None => break,
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    let alert: Value = serde_json::from_slice(&body).unwrap_or_default();
    let is_taken = alert.is_null() || !refused.insert(format!("{} {}", alert["id"], alert["state"]));
    let status = match path.as_str() {
        "/moved" => "302 Found\r\nLocation: /login",
        _ if is_taken => "200 OK",
        _ => "503 Service Unavailable",
    };
    write!(stream, "HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")?;
    if is_taken {
        calls.lock().unwrap().push((path, alert));
    }
    Ok(())
}

#[test]
fn people_learn_what_is_wrong_and_when_it_is_over_whoever_leads() {
    let receiver = Receiver::start();
    let url = &receiver.url;
    let alerts = format!(
        "alerts: {{ webhook: \"{url}/hush-hush\", heartbeat: \"{url}/beat\", after: 1s, reminder-interval: 1s }}\n"
    );
    let (mut cluster, _database) = Cluster::shipping(&alerts);
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    wait_for("a heartbeat arrives", TIMEOUT, || receiver.heartbeats() > 0);

    cluster.take_agent().kill();
    receiver.wait_for("agents-gone", "open", "the agent of `app` ");
    // Between an alert and the next, the cluster notes it.
    receiver.wait_for("agents-gone", "open", "] still, after ");
    cluster.kill_node(cluster.wait_for_leader());
    cluster.start_agent();
    receiver.wait_for("agents-gone", "resolved", "the agent of `app` ");

    let other = (0..3).find(|index| cluster.is_up(*index)).unwrap();
    cluster.kill_node(other);
    receiver.wait_for("cluster", "open", "no majority: 1 of 3 nodes answer");
    let left = (0..3).find(|index| cluster.is_up(*index)).unwrap();
    wait_for("the log of the node that is left says so, too", TIMEOUT, || {
        cluster.log_of(&format!("node{}", left + 1)).contains("no majority: 1 of 3 nodes answer")
    });
    let logs: String = (1..=3).map(|id| cluster.log_of(&format!("node{id}"))).collect();
    assert!(logs.contains("a webhook did not take an alert") && !logs.contains("hush-hush"), "{logs}");
}

#[test]
fn a_node_that_was_restarted_says_that_there_is_a_majority_again() {
    let receiver = Receiver::start();
    let mut cluster = Cluster::new(3, &format!("alerts: {{ webhook: \"{}/hush-hush\", after: 2s }}\n", receiver.url));
    cluster.start_nodes();
    cluster.wait_for_leader();
    cluster.kill_node(0);
    cluster.kill_node(1);
    receiver.wait_for("cluster", "open", "no majority: 1 of 3 nodes answer");
    wait_for("the node notes it", TIMEOUT, || cluster.path("n3").join("alerts").exists());
    // The others are a majority before it is back, and never told anything.
    cluster.kill_node(2);
    (0..3).for_each(|index| cluster.start_node_again(index));
    receiver.wait_for("cluster", "resolved", "no majority");
    assert!(receiver.ids("resolved").is_subset(&receiver.ids("open")), "{:?}", receiver.taken);
}

#[test]
fn what_was_told_before_the_cluster_formed_is_over_under_the_same_id() {
    let receiver = Receiver::start();
    let url = &receiver.url;
    let mut cluster = Cluster::new(3, &format!("alerts: {{ webhook: \"{url}/hush-hush\", after: 1s }}\n"));
    cluster.start_node(0);
    receiver.wait_for("cluster", "open", "the cluster starts once all its nodes answer");
    (1..3).for_each(|index| cluster.start_node(index));
    receiver.wait_for("cluster", "resolved", "the cluster starts once all its nodes answer");
    assert!(receiver.ids("resolved").is_subset(&receiver.ids("open")), "{:?}", receiver.taken);
}

/// Runs `seawall alerts test` for the configuration in `directory`.
fn send_test(directory: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_seawall")).args(["alerts", "test"]).current_dir(directory).output().unwrap()
}

#[test]
fn a_redirect_neither_takes_an_alert_nor_shows_its_url_to_others() {
    let receiver = Receiver::start();
    let directory = tempfile::tempdir().unwrap();
    let yaml = format!("databases: [ app.db ]\nalerts: {{ webhook: \"{}/moved\" }}\n", receiver.url);
    std::fs::write(directory.path().join("seawall.yml"), yaml).unwrap();
    let output = send_test(directory.path());
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{message}");
    assert!(message.contains("it answered 302"), "{message}");
    assert!(receiver.taken.lock().unwrap().is_empty(), "another page was called");
}

#[test]
fn the_command_line_or_the_environment_says_where_alerts_go() {
    let receiver = Receiver::start();
    let directory = tempfile::tempdir().unwrap();
    application::create(&directory.path().join("app.db"));
    let (webhook, heartbeat) = (format!("{}/hush-hush", receiver.url), format!("{}/beat", receiver.url));
    let process = run(directory.path(), &["app.db", "file://copies/app", "--heartbeat", &heartbeat]);
    wait_for("a heartbeat arrives", TIMEOUT, || receiver.heartbeats() > 0);
    process.kill();

    let seawall = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_seawall"));
        command.args(arguments).env("SEAWALL_ALERT_URL", &webhook).current_dir(directory.path()).output().unwrap()
    };
    // The receiver takes it at the second attempt.
    assert_eq!(seawall(&["alerts", "test"]).status.code(), Some(1));
    assert_eq!(stdout(&seawall(&["alerts", "test"])), "webhook at 127.0.0.1: ok\n");
    let refused = seawall(&["run", "app.db", "file://copies/app", "--alert", "hush-hush"]);
    let message = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(2), "{message}");
    assert!(message.contains("--alert") && !message.contains("hush-hush"), "{message}");

    // This replaces the webhook in the file.
    let yaml = "databases: [ app.db ]\ndestinations: [ \"file://backups\" ]\n\
                alerts: { webhook: \"http://127.0.0.1:1\", after: 1s }\n";
    std::fs::write(directory.path().join("seawall.yml"), yaml).unwrap();
    std::fs::write(directory.path().join("backups"), "a file where the directory should be").unwrap();
    let _process = run(directory.path(), &["--alert", &webhook]);
    receiver.wait_for("destination/backups", "open", "backups has no backup of `app.db` yet: ");
}

#[test]
fn a_restart_that_mends_a_destination_ends_its_alert() {
    let receiver = Receiver::start();
    let directory = tempfile::tempdir().unwrap();
    let yaml = format!(
        "databases: [ app.db ]\ndestinations: [ \"file://backups\" ]\n\
         alerts: {{ webhook: [ \"{}/hush-hush\" ], after: 1s, reminder-interval: 1s }}\n",
        receiver.url
    );
    std::fs::write(directory.path().join("seawall.yml"), yaml).unwrap();
    let in_the_way = directory.path().join("backups");
    std::fs::write(&in_the_way, "a file where the directory should be").unwrap();

    let failed = send_test(directory.path());
    let message = String::from_utf8_lossy(&failed.stderr);
    assert_eq!(failed.status.code(), Some(1), "{message}");
    assert!(message.contains("webhook at 127.0.0.1: it answered 503") && !message.contains("hush-hush"), "{message}");
    assert_eq!(stdout(&send_test(directory.path())), "webhook at 127.0.0.1: ok\n");
    receiver.wait_for("test", "test", "this is a test");

    application::create(&directory.path().join("app.db"));
    let process = run(directory.path(), &[]);
    receiver.wait_for("destination/backups", "open", "backups has no backup of `app.db` yet: ");
    receiver.wait_for("destination/backups", "open", "] still, after ");
    process.kill();
    std::fs::remove_file(in_the_way).unwrap();
    let _process = run(directory.path(), &[]);
    receiver.wait_for("destination/backups", "resolved", "backups has no backup");
}
