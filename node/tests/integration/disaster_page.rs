//! Follows `docs/nodes/losses.md` after real losses.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::support::application::{self, Contents};
use crate::support::s3_server::{BUCKET, KEY, S3Server, SECRET};
use crate::support::{Cluster, seawall, stdout};

const SEED: u64 = 5;
const TIMEOUT: Duration = Duration::from_secs(90);

/// The page's commands, by heading.
fn commands() -> BTreeMap<String, Vec<String>> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/nodes/losses.md");
    let page = std::fs::read_to_string(page).unwrap();
    let (mut found, mut heading, mut inside) = (BTreeMap::<String, Vec<String>>::new(), "", false);
    for line in page.lines() {
        match line.strip_prefix("## ") {
            Some(text) if !inside => heading = text,
            _ if line.starts_with("```") => inside = line.starts_with("```sh"),
            _ if inside => found.entry(heading.to_owned()).or_default().push(line.to_owned()),
            _ => {}
        }
    }
    found
}

/// A cluster that matches the page's examples.
struct Stage {
    cluster: Cluster,
    commands: BTreeMap<String, Vec<String>>,
    /// Replacements for names and paths in the page's commands.
    words: Vec<(String, String)>,
}

impl Stage {
    /// Runs the commands under a heading in a shell. `systemctl` is simulated here.
    fn run(&mut self, heading: &str) {
        let commands = self.commands.remove(heading).unwrap_or_else(|| panic!("there are no commands under {heading}"));
        let mut script = String::new();
        for command in commands {
            let words: Vec<&str> = command.split_whitespace().take_while(|word| !word.starts_with('#')).collect();
            if words.first() == Some(&"systemctl") {
                self.shell(&std::mem::take(&mut script));
                self.control(&words[1..]);
            } else {
                let command = self.words.iter().fold(command, |text, (from, to)| text.replace(from, to));
                script += &format!("{command}\n");
            }
        }
        self.shell(&script);
    }

    fn shell(&self, script: &str) {
        let program = Path::new(env!("CARGO_BIN_EXE_seawall")).parent().unwrap().display().to_string();
        let path = std::env::var("PATH").unwrap();
        let output = Command::new("bash")
            .args(["-euxc", script])
            .env("PATH", format!("{program}:{path}"))
            .current_dir(self.cluster.directory.path())
            .output()
            .unwrap();
        stdout(&output);
    }

    fn control(&mut self, words: &[&str]) {
        match words {
            ["stop", "seawall-agent@app"] => assert!(self.cluster.take_agent().terminate(TIMEOUT).success()),
            ["start", "seawall-agent@app"] => self.cluster.start_agent(),
            ["start", "seawall-node"] => self.cluster.start_node(0),
            ["restart", "seawall-node"] => {
                for node in 0..3 {
                    assert!(self.cluster.take_node(node).terminate(TIMEOUT).success());
                    self.cluster.start_node(node);
                    self.cluster.sync_until_done("app", "quorum", TIMEOUT);
                }
            }
            // In these tests, the application writes only on request.
            ["start" | "stop", "app"] => {}
            other => panic!("what does systemctl {other:?} do?"),
        }
    }

    fn write(&self, commits: i64) {
        application::write(&self.cluster.path("app.db"), SEED, Some(commits));
        self.cluster.sync_until_done("app", "all", TIMEOUT);
    }

    #[track_caller]
    fn has(&self, file: &str, commits: i64) {
        let found = Contents::read(&self.cluster.path(file)).unwrap();
        found.assert_equals(&Contents::after(SEED, commits), file);
    }

    fn lose(&self, file: &str) {
        for end in ["", "-wal", "-shm"] {
            let _ = std::fs::remove_file(self.cluster.path(&format!("{file}{end}")));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_loss_is_made_good_by_the_commands_of_the_page() {
    seawall_host::real::install();
    let Some(server) = S3Server::start().await else { return };
    let destination = |name: &str, prefix: &str| {
        format!(
            "  - {{ name: {name}, url: \"s3://{BUCKET}/{prefix}\", endpoint: \"{}\", region: us-east-1, \
             access-key-id: {KEY}, secret-access-key: {SECRET}, upload-interval: 1s }}\n",
            server.endpoint()
        )
    };
    let (cluster, _) = Cluster::shipping(&destination("bucket", "lost"));
    let mut words = vec![
        ("s3://bucket/".to_owned(), format!("s3://{BUCKET}/")),
        ("https://s3.example".to_owned(), server.endpoint()),
        ("eu-central-1".to_owned(), "us-east-1".to_owned()),
        ("AWS_ACCESS_KEY_ID=key".to_owned(), format!("AWS_ACCESS_KEY_ID={KEY}")),
        ("AWS_SECRET_ACCESS_KEY=secret".to_owned(), format!("AWS_SECRET_ACCESS_KEY={SECRET}")),
        ("/srv".to_owned(), cluster.directory.path().display().to_string()),
        ("node.yml".to_owned(), "node1.yml --yes".to_owned()),
    ];
    words.extend((0..3).map(|node| (format!("10.0.0.{}:7400", node + 1), cluster.address(node))));
    let mut stage = Stage { cluster, commands: commands(), words };
    stage.write(20);

    stage.cluster.kill_node(2);
    std::fs::remove_dir_all(stage.cluster.path("n3")).unwrap();
    stage.cluster.start_node(2);
    stage.run("One node");
    stage.write(10);

    stage.cluster.replace_destination(&destination("bucket", "lost"), &destination("new", "prefix"));
    stage.run("A bucket");
    stage.write(10);

    stage.cluster.take_agent().kill();
    stage.lose("app.db");
    stage.run("The application's machine");
    stage.has("app.db", 40);
    stage.write(10);

    let listed = stdout(&seawall(["databases", "--json", &format!("seawall://{}", stage.cluster.addresses())]));
    let listed: Value = serde_json::from_str(&listed).unwrap();
    stage.words.push(("2026-11-22T20:00:00Z".to_owned(), listed[0]["time"].as_str().unwrap().to_owned()));
    stage.write(7);
    stage.run("A database file, or something in it");
    stage.has("app.db", 50);
    stage.write(5);

    for node in 0..3 {
        stage.cluster.kill_node(node);
        std::fs::remove_dir_all(stage.cluster.path(&format!("n{}", node + 1))).unwrap();
    }
    stage.run("Every node");
    stage.write(5);

    stage.cluster.take_agent().kill();
    stage.cluster.kill_node(0);
    stage.lose("app.db");
    for directory in ["n1", "one", "two"] {
        std::fs::remove_dir_all(stage.cluster.path(directory)).unwrap();
    }
    stage.run("Everything but a bucket");
    stage.has("restored/app.db", 60);
    assert!(stage.commands.is_empty(), "no test runs the commands under {:?}", stage.commands.keys());
}
