//! Configuration files: what is accepted, and how everything else is refused.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use seawall_host::net::Address;
use seawall_node::config::{
    AgentConfig, AlertsConfig, ClientConfig, ConfigError, DiskConfig, NodeConfig, RunConfig, parse_node,
};
use seawall_node::destination::{Deletion, Retention, VerificationOptions, Windows};
use seawall_node::restore::IntegrityCheck;
use seawall_node::security::{Action, NodeSecurity, StoredToken, TokenFrom};

const NODE: &str = r#"node: { id: 1, data-dir: ./n1, listen: 127.0.0.1:7400, http: 127.0.0.1:7480 }
cluster:
  name: prod
  nodes: [ { id: 1, address: 127.0.0.1:7400 }, { id: 2, address: 127.0.0.1:7401 }, { id: 3, address: 127.0.0.1:7402 } ]
destinations:
  - { name: local, url: "file:///backups", upload-interval: 10s }
  - { name: s3, url: "s3://bucket/prefix", endpoint: "http://127.0.0.1:8333", region: us-east-1, access-key-id: "${KEY}", secret-access-key: "${SECRET}" }
"#;

const AGENT: &str = "cluster: [ 127.0.0.1:7400, 127.0.0.1:7401, 127.0.0.1:7402 ]
socket: ./agent.sock
dbs: [ { path: /data/app.db, name: app } ]
";

fn environment(name: &str) -> Option<String> {
    match name {
        "KEY" => Some("key-id".to_owned()),
        "SECRET" => Some("hunter2".to_owned()),
        "ID" => Some("1".to_owned()),
        _ => None,
    }
}

fn node(text: &str) -> Result<NodeConfig, ConfigError> {
    parse_node(Path::new("/etc/seawall/node.yml"), text, &environment)
}

fn agent(text: &str) -> Result<AgentConfig, ConfigError> {
    AgentConfig::parse(Path::new("/etc/seawall/agent.yml"), text, &environment)
}

/// The line and text of an error.
fn refusal<T: std::fmt::Debug>(outcome: Result<T, ConfigError>) -> (u64, String) {
    match outcome.unwrap_err() {
        ConfigError::Invalid { line, problem, .. } => (line, problem),
        other => panic!("{other}"),
    }
}

#[test]
fn takes_the_documented_node_file() {
    let config = node(NODE).unwrap();
    assert_eq!(config.id, 1);
    assert_eq!(config.data_dir, PathBuf::from("/etc/seawall/n1"));
    assert_eq!(config.listen, "127.0.0.1:7400".parse().unwrap());
    assert_eq!(config.http, Some("127.0.0.1:7480".parse().unwrap()));
    assert_eq!(config.cluster_name, "prod");
    let members: Vec<(u64, &Address)> = config.members.iter().map(|member| (member.id, &member.address)).collect();
    let addresses: Vec<Address> = (7400..7403).map(|port| format!("127.0.0.1:{port}").parse().unwrap()).collect();
    assert_eq!(members, [(1, &addresses[0]), (2, &addresses[1]), (3, &addresses[2])]);
    assert_eq!(config.destinations[0].url, "file:///backups");
    assert_eq!(config.destinations[0].windows.upload_interval, Duration::from_secs(10));
    let s3 = &config.destinations[1];
    let options = &s3.options;
    assert_eq!((s3.url.as_str(), options.get("endpoint")), ("s3://bucket/prefix", Some("http://127.0.0.1:8333")));
    assert_eq!(options.get("access-key-id"), Some("key-id"));
    assert_eq!(options.get("secret-access-key"), Some("hunter2"));
}

#[test]
fn takes_the_documented_agent_file() {
    let config = agent(AGENT).unwrap();
    assert_eq!(config.cluster.len(), 3);
    assert_eq!(config.socket, PathBuf::from("/etc/seawall/agent.sock"));
    assert_eq!(config.databases.len(), 1);
    assert_eq!(config.databases[0].path, PathBuf::from("/data/app.db"));
    assert_eq!(config.databases[0].name.as_str(), "app");
    assert_eq!(config.http, None);
}

#[test]
fn an_agent_shows_its_health_to_everybody_only_if_it_is_told_to() {
    let http = |more: &str| agent(&format!("{AGENT}{more}\n"));
    assert_eq!(http("http: 127.0.0.1:7490").unwrap().http, Some("127.0.0.1:7490".parse().unwrap()));
    let (_, problem) = refusal(http("http: 0.0.0.0:7490"));
    assert!(problem.contains("is reachable from other machines") && problem.contains("http-insecure"), "{problem}");
    assert!(http("http: 0.0.0.0:7490\nhttp-insecure: true").unwrap().http.is_some());
    assert!(refusal(http("http-insecure: true")).1.contains("without `http`"));
}

#[test]
fn the_wal_limit_is_a_size_that_leaves_sqlite_room() {
    let limit = |more: &str| agent(&format!("{AGENT}{more}\n"));
    assert_eq!(limit("").unwrap().wal_limit, 256 << 20);
    assert_eq!(limit("wal-limit: 1 GiB").unwrap().wal_limit, 1 << 30);
    let (_, problem) = refusal(limit("wal-limit: 1 MiB"));
    assert!(problem.contains("wal-limit") && problem.contains("16"), "{problem}");
}

#[test]
fn takes_every_kind_of_destination() {
    let more = r#"  - { name: gcs, url: "gs://bucket/x", credentials-file: gcs.json, storage-class: NEARLINE, timeout: 30s }
  - { name: azure, url: "abs://acc@box/x", account-key: "aHVudGVyMg==" }
  - { name: signed, url: "abs://acc@other/x", sas-token: "sv=1&sig=hunter2", ca-file: ca.pem }
  - { name: connected, url: "abs://third/x", connection-string: "AccountName=acc;AccountKey=aHVudGVyMg==" }
  - { name: host, url: "sftp://me@host:2222/x", key-file: id, key-passphrase: "${SECRET}", known-hosts: hosts }
  - { name: print, url: "sftp://me@host/y", password: "${SECRET}", host-key: "SHA256:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU" }
  - { name: dav, url: "webdavs://me@host/remote.php/dav/files/me", password: "${SECRET}" }
"#;
    let config = node(&format!("{NODE}{more}")).unwrap();
    let [gcs, azure, signed, connected, host, print, dav] = &config.destinations[2..] else { panic!("{config:?}") };
    for (destination, key, value) in [
        (gcs, "credentials-file", "/etc/seawall/gcs.json"),
        (gcs, "timeout", "30s"),
        (gcs, "storage-class", "NEARLINE"),
        (azure, "account-key", "aHVudGVyMg=="),
        (connected, "connection-string", "AccountName=acc;AccountKey=aHVudGVyMg=="),
        (signed, "ca-file", "/etc/seawall/ca.pem"),
        (host, "key-file", "/etc/seawall/id"),
        (host, "known-hosts", "/etc/seawall/hosts"),
        (print, "password", "hunter2"),
        (dav, "password", "hunter2"),
    ] {
        assert_eq!(destination.options.get(key), Some(value), "{key}");
    }
    assert!(!format!("{config:?}").contains("hunter2"));
}

#[test]
fn alerts_go_to_one_url_or_several_which_show_nowhere() {
    let alerts = |section: &str| node(&format!("{NODE}alerts: {{ {section} }}\n"));
    let config = alerts("webhook: \"https://chat/${SECRET}\", heartbeat: [ \"https://a\", \"https://b\" ]").unwrap();
    assert!(!format!("{config:?}").contains("hunter2"));
    let AlertsConfig { webhooks, heartbeats, after, reminder_interval } = config.alerts;
    assert_eq!((webhooks.len(), webhooks[0].reveal(), heartbeats.len()), (1, "https://chat/hunter2", 2));
    assert_eq!((after, reminder_interval), (Duration::from_secs(120), Some(Duration::from_secs(24 * 3600))));
    assert_eq!(alerts("reminder-interval: 0s").unwrap().alerts.reminder_interval, None);
    let (_, problem) = refusal(alerts("webhook: \"chat/${SECRET}\""));
    assert!(problem.contains("alerts.webhook") && !problem.contains("hunter2"), "{problem}");
    assert!(refusal(alerts("after: 0s")).1.contains("use 1s to 24h"));
}

#[test]
fn secrets_show_nowhere() {
    let config = node(NODE).unwrap();
    assert!(!format!("{config:?}").contains("hunter2"));
    let broken = NODE.replace("\"${SECRET}\"", "hunter2, secret-acess-key: hunter2");
    let error = node(&broken).unwrap_err();
    assert!(!error.to_string().contains("hunter2"), "{error}");
    assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
}

#[test]
fn values_are_expanded_before_they_are_parsed() {
    assert_eq!(node(&NODE.replace("{ id: 1, data-dir", "{ id: \"${ID}\", data-dir")).unwrap().id, 1);
    let (line, problem) = refusal(node(&NODE.replace("${KEY}", "${NO_SUCH_KEY}")));
    assert_eq!(line, 7);
    assert!(problem.contains("NO_SUCH_KEY"), "{problem}");
}

#[test]
fn destinations_are_verified_once_a_day_unless_told() {
    let verification =
        |key: &str| node(&NODE.replace("upload-interval: 10s", key)).unwrap().destinations[0].verification.clone();
    let default = verification("upload-interval: 10s");
    assert_eq!(default, VerificationOptions::default());
    assert_eq!((default.interval, default.bandwidth), (Some(Duration::from_hours(24)), 16 << 20));
    assert_eq!(verification("verify-interval: 0s").interval, None);
    let chosen = verification("verify-interval: 6h, verify-bandwidth: 2MiB, verify-integrity-check: full");
    let expected = VerificationOptions {
        interval: Some(Duration::from_hours(6)),
        bandwidth: 2 << 20,
        integrity_check: IntegrityCheck::Full,
    };
    assert_eq!(chosen, expected);
}

#[test]
fn relative_file_urls_start_at_the_configuration_file() {
    let config = node(&NODE.replace("file:///backups", "file://./backups/a")).unwrap();
    assert_eq!(config.destinations[0].url, "file:///etc/seawall/backups/a");
}

#[test]
fn unknown_keys_are_refused_with_line_and_nearest_key() {
    for (from, to, line, nearest) in [
        ("data-dir:", "data_dir:", 1, "`data-dir`"),
        ("listen:", "lisen:", 1, "`listen`"),
        ("  nodes:", "  node:", 4, "`nodes`"),
        ("destinations:", "destination:", 5, "`destinations`"),
        ("upload-interval", "upload-intervall", 6, "`upload-interval`"),
        ("endpoint", "end-point", 7, "`endpoint`"),
    ] {
        let (found, problem) = refusal(node(&NODE.replacen(from, to, 1)));
        assert_eq!(found, line, "{problem}");
        assert!(problem.contains(&format!("did you mean {nearest}")), "{problem}");
    }
    let (line, problem) = refusal(agent(&AGENT.replace("dbs", "databases")));
    assert_eq!(line, 3, "{problem}");
}

#[test]
fn history_is_cut_and_kept_as_each_destination_says() {
    let config = node(NODE).unwrap();
    assert_eq!(config.destinations[0].windows, Windows::default());
    assert_eq!(config.destinations[0].retention, Retention::default());
    let text = NODE.replacen(
        "upload-interval: 10s",
        "upload-size: 1MiB, level-1-interval: 1m, level-2-interval: 0s, snapshot-interval: 12h, snapshot-size: 1GB, \
         max-lag: 1m, retention: 48h, retention-snapshots: 3, retention-grace: 30m, delete: never",
        1,
    );
    let hours = Duration::from_hours;
    let config = node(&text).unwrap();
    let windows = Windows {
        upload_interval: Duration::from_secs(10),
        upload_bytes: 1 << 20,
        lag_margin: Duration::from_secs(50),
        level_one_interval: Duration::from_mins(1),
        level_two_interval: Duration::ZERO,
        snapshot_interval: hours(12),
        snapshot_min_bytes: 1_000_000_000,
    };
    assert_eq!(config.destinations[0].windows, windows);
    let retention = Retention {
        age: hours(48),
        snapshots: 3,
        transactions: hours(24),
        level_one: hours(48),
        grace: Duration::from_mins(30),
        deletion: Deletion::Never,
    };
    assert_eq!(config.destinations[0].retention, retention);
}

#[test]
fn contradictions_are_refused() {
    for (from, to, line, says) in [
        ("node: { id: 1", "node: { id: 4", 1, "not in cluster.nodes (1, 2, 3)"),
        ("node: { id: 1", "node: { id: 0", 1, "not a whole number of at least 1"),
        ("listen: 127.0.0.1:7400", "listen: 127.0.0.1:7401", 1, "address of node 2"),
        ("http: 127.0.0.1:7480", "http: 127.0.0.1:7400", 1, "already used by node.listen"),
        ("listen: 127.0.0.1:7400", "listen: nowhere", 1, "HOST:PORT"),
        ("{ id: 2, ", "{ id: 1, ", 4, "used twice"),
        ("address: 127.0.0.1:7401", "address: 127.0.0.1:7402", 4, "already the address of node 2"),
        ("name: s3", "name: local", 7, "on line 6"),
        ("name: s3", "name: all", 7, "`all`, `node` and `quorum` are reserved"),
        ("name: s3", "name: \"a b\"", 7, "letters"),
        ("upload-interval: 10s", "upload-interval: 1ms", 6, "use 100ms to 1day"),
        ("upload-interval: 10s", "upload-interval: 25h", 6, "use 100ms to 1day"),
        ("upload-interval: 10s", "upload-interval: soon", 6, "10s"),
        ("upload-interval: 10s", "upload-size: 16", 6, "from 64KiB to 1GiB"),
        ("upload-interval: 10s", "upload-size: 2GiB", 6, "from 64KiB to 1GiB"),
        ("upload-interval: 10s", "level-1-interval: 2h", 6, "not longer than level-1-interval, 2h"),
        ("upload-interval: 10s", "level-2-interval: 5m", 6, "not longer than level-1-interval, 5m"),
        ("upload-interval: 10s", "snapshot-interval: 30m", 6, "not longer than level-2-interval, 1h"),
        ("upload-interval: 10s", "snapshot-interval: 1s", 6, "use 1m to"),
        ("upload-interval: 10s", "snapshot-size: much", 6, "is not a size"),
        ("upload-interval: 10s", "retention: for ever", 6, "retention"),
        ("upload-interval: 10s", "retention: 1h, retention-level-1: 2h", 6, "longer than retention"),
        (
            "upload-interval: 10s",
            "retention-level-1: 1h, retention-transactions: 2h",
            6,
            "longer than retention-level-1",
        ),
        ("upload-interval: 10s", "retention-snapshots: 0", 6, "always kept"),
        ("upload-interval: 10s", "retention-grace: 1s", 6, "use 1m to"),
        ("upload-interval: 10s", "delete: perhaps", 6, "use expired or never"),
        ("upload-interval: 10s", "verify-interval: 2000000h", 6, "use 1s to a year, or 0s for never"),
        ("upload-interval: 10s", "verify-interval: 10ms", 6, "use 1s to a year"),
        (
            "upload-interval: 10s",
            "verify-bandwidth: 1KiB",
            6,
            "verify-bandwidth: `1KiB` is too small: use at least 64KiB",
        ),
        ("upload-interval: 10s", "verify-bandwidth: fast", 6, "such as 512MiB"),
        ("upload-interval: 10s", "verify-integrity-check: deep", 6, "use none, quick or full"),
        ("upload-interval: 10s", "region: eu", 6, "`region` is not an option of file://: remove it"),
        ("region: us-east-1", "host-key: x", 7, "`host-key` is not an option of s3://"),
        ("region: us-east-1", "timeout: soon", 7, "timeout"),
        ("region: us-east-1", "timeout: 2h", 7, "between 100ms and 1h"),
        ("region: us-east-1", "sse: rot13", 7, "use AES256, aws:kms"),
        ("http://127.0.0.1:8333", "127.0.0.1:8333", 7, "is not a URL"),
        ("s3://bucket/prefix", "ftp://bucket/prefix", 7, "is not a destination"),
        (", secret-access-key: \"${SECRET}\"", "", 7, "needs a secret-access-key"),
        ("s3://bucket/prefix", "bucket/prefix", 7, "not a URL"),
        ("  name: prod", "  name: \"\"", 3, "1 to 100"),
    ] {
        let text = NODE.replacen(from, to, 1);
        assert_ne!(text, NODE, "{from}");
        let (found, problem) = refusal(node(&text));
        assert!(problem.contains(says), "{to}: {problem}");
        assert_eq!(found, line, "{to}: {problem}");
    }
    let twice = format!("{NODE}  - {{ name: again, url: \"file:///backups/\" }}\n");
    assert!(refusal(node(&twice)).1.contains("same place as `local`"));
    for (from, to, says) in [
        ("127.0.0.1:7401", "127.0.0.1:7400", "listed twice"),
        ("name: app", "name: ../app", "not a database name"),
        (" } ]", " }, { path: /data/app.db, name: b } ]", "already listed as `app`"),
        (" } ]", " }, { path: /data/b.db, name: app } ]", "used twice"),
        ("[ { path: /data/app.db, name: app } ]", "[]", "at least one database"),
    ] {
        let (_, problem) = refusal(agent(&AGENT.replacen(from, to, 1)));
        assert!(problem.contains(says), "{to}: {problem}");
    }
}

#[test]
fn takes_what_the_disk_section_says() {
    assert_eq!(node(NODE).unwrap().disk, DiskConfig { budget: None, reserve: None, destination_share: 25 });
    let with = |disk: &str| node(&NODE.replacen("destinations:", &format!("disk: {disk}\ndestinations:"), 1));
    let disk = with("{ budget: 100GiB, reserve: 512 MB, destination-share: 40% }").unwrap().disk;
    assert_eq!(disk, DiskConfig { budget: Some(100 << 30), reserve: Some(512_000_000), destination_share: 40 });
    for (disk, says) in [
        ("{ budget: 100 }", "such as 512MiB"),
        ("{ budget: lots }", "such as 512MiB"),
        ("{ budget: 63MiB }", "disk.budget: `63MiB` is too small: use at least 64MiB"),
        ("{ reserve: 1MiB }", "at least 4MiB"),
        ("{ budget: 64MiB, reserve: 40MiB }", "more than half of disk.budget (64MiB)"),
        ("{ destination-share: 25 }", "such as 25%"),
        ("{ destination-share: 0% }", "not a percentage from 5% to 90%"),
        ("{ destination-share: 95% }", "not a percentage from 5% to 90%"),
        ("{ destinations-share: 25% }", "did you mean `destination-share`"),
    ] {
        let (line, problem) = refusal(with(disk));
        assert!(problem.contains(says), "{disk}: {problem}");
        assert_eq!(line, 5, "{disk}: {problem}");
    }
}

#[test]
fn a_witness_needs_two_other_machines() {
    let run = |machines: &str| {
        let text = format!("databases: [ app.db ]\nmachines: [ {machines} ]\n");
        RunConfig::parse(Path::new("/etc/seawall/seawall.yml"), &text, &environment)
    };
    let [full, other] = ["127.0.0.1:7401", "{ address: 127.0.0.1:7402 }"];
    let [witness, second] = [3, 4].map(|number| format!("{{ address: 127.0.0.1:740{number}, witness: true }}"));
    let config = run(&format!("{witness}, {full}, {other}")).unwrap();
    let machines = config.machines.unwrap();
    assert_eq!((machines.addresses.len(), machines.witness), (3, Some("127.0.0.1:7403".parse().unwrap())));
    assert_eq!(config.agent.cluster.last().unwrap().to_string(), "127.0.0.1:7403", "it has nothing to restore");
    let (line, problem) = refusal(run(&format!("{full}, {witness}")));
    assert!(line == 2 && problem.contains("a witness only helps 2 or more other machines"), "{line}: {problem}");
    let (_, problem) = refusal(run(&format!("{full}, {other}, {witness}, {second}")));
    assert!(problem.contains("127.0.0.1:7403 and 127.0.0.1:7404 are both witnesses"), "{problem}");

    let text = NODE.replacen("id: 1, data-dir", "id: 1, witness: true, data-dir", 1);
    assert!(node(&text).unwrap().witness && !node(NODE).unwrap().witness);
    let (_, problem) = refusal(node(&text.replacen(", { id: 3, address: 127.0.0.1:7402 }", "", 1)));
    assert!(problem.contains("a witness only helps 2 or more other nodes"), "{problem}");
}

#[test]
fn missing_keys_broken_yaml_and_wrong_kinds_are_refused() {
    assert!(refusal(node(&NODE.replace("  name: prod\n", ""))).1.contains("`name` is missing"));
    // Its first closing brace ends the destination.
    let (line, problem) = refusal(node(&NODE.replace("\"${KEY}\"", "${KEY}")));
    assert!(
        line == 7 && problem.contains("in quotes, such as \"${KEY}\"") && !problem.contains("at line"),
        "{problem}"
    );
    for text in ["", "node", "[]", "node: {", "a: b: c", "node: [1]\n", "\u{0}", "--- 1\n--- 2\n"] {
        assert!(node(text).is_err(), "{text:?}");
        assert!(agent(text).is_err(), "{text:?}");
    }
    let doubled = NODE.replace("  name: prod", "  name: prod\n  name: other");
    assert!(node(&doubled).is_err());
}

const HASH: &str = "sha256:802fb67ee7617e7a5d088e3c89bd3e3c9a95026292816a8eec7ec00860b8a438";
const TLS: &str = "tls: { cert: node.pem, key: pki/node.key, ca: /ca.pem }\n";

#[test]
fn takes_certificates_tokens_and_limits() {
    let text = format!(
        "{NODE}{TLS}tokens:\n  - {{ name: app, hash: \"{HASH}\", databases: [ app, \"tenants/*\" ], actions: [ write, restore ] }}\n  \
         - {{ name: ops, token-file: ops.token, databases: [ \"**\" ], actions: [ admin ] }}\n\
         limits: {{ connections: 100, connections-waiting: 5, handshake-timeout: 3s, \
         idle-timeout: 1h, header-size: 8KiB, streams-per-connection: 16, failures-per-minute: 7 }}\n"
    );
    let security = node(&text).unwrap().security;
    let files = security.tls.as_ref().unwrap();
    let path = |text: &str| PathBuf::from(text);
    assert_eq!(
        (&files.cert, &files.key, &files.ca),
        (&path("/etc/seawall/node.pem"), &path("/etc/seawall/pki/node.key"), &path("/ca.pem"))
    );
    assert!(!security.http_tls, "the loopback address is plain text");
    let [app, ops] = &security.tokens[..] else { panic!("{security:?}") };
    assert_eq!(app.token, StoredToken::Hash(HASH.parse().unwrap()));
    assert_eq!(app.actions, BTreeSet::from([Action::Write, Action::Restore]));
    assert!(app.databases.iter().any(|pattern| pattern.matches(&"tenants/acme".parse().unwrap())));
    assert_eq!(ops.token, StoredToken::File(path("/etc/seawall/ops.token")));
    let limits = &security.limits;
    assert_eq!((limits.connections, limits.connections_waiting), (100, 5));
    assert_eq!((limits.header_bytes, limits.streams, limits.failures_per_minute), (8 << 10, 16, 7));
    assert_eq!((limits.handshake_timeout, limits.idle_timeout), (Duration::from_secs(3), Duration::from_hours(1)));
    assert!(!format!("{security:?}").contains("802fb67ee"), "hashes show nowhere");
    assert_eq!(node(NODE).unwrap().security, NodeSecurity::default());
}

#[test]
fn plain_text_stays_on_this_machine_unless_told_otherwise() {
    for (from, to, says) in [
        ("listen: 127.0.0.1:7400", "listen: 10.0.0.1:7400", "node.listen: 10.0.0.1:7400 is not a loopback address"),
        ("listen: 127.0.0.1:7400", "listen: 0.0.0.0:7400", "add tls: { cert, key, ca }"),
        ("listen: 127.0.0.1:7400", "listen: \"[::]:7400\"", "set `insecure: true`"),
        ("listen: 127.0.0.1:7400", "listen: node1:7400", "not a loopback address"),
        ("address: 127.0.0.1:7401", "address: 10.0.0.2:7401", "cluster.nodes: 10.0.0.2:7401 is not a loopback address"),
        ("http: 127.0.0.1:7480", "http: 0.0.0.0:7480", "node.http: 0.0.0.0:7480 is reachable from other machines"),
    ] {
        let text = NODE.replacen(from, to, 1);
        assert_ne!(text, NODE);
        let (_, problem) = refusal(node(&text));
        assert!(problem.contains(says), "{to}: {problem}");
        assert!(node(&format!("{text}insecure: true\n")).is_ok(), "{to}");
        let secured = node(&format!("{text}{TLS}")).unwrap();
        assert_eq!(secured.security.http_tls, to.starts_with("http"), "{to}");
    }
    for local in ["localhost:7400", "\"[::1]:7400\"", "127.8.9.1:7400", "LOCALHOST:7400"] {
        assert!(node(&NODE.replacen("listen: 127.0.0.1:7400", &format!("listen: {local}"), 1)).is_ok(), "{local}");
    }
    let open = NODE.replacen("http: 127.0.0.1:7480", "http: 0.0.0.0:7480, http-insecure: true", 1);
    assert!(!node(&format!("{open}{TLS}")).unwrap().security.http_tls);
    assert!(node(&open).is_ok());

    let away = AGENT.replacen("127.0.0.1:7401", "10.0.0.2:7401", 1);
    let (line, problem) = refusal(agent(&away));
    assert!(line == 1 && problem.contains("10.0.0.2:7401 is not a loopback address"), "{line}: {problem}");
    assert!(agent(&format!("{away}insecure: true\n")).unwrap().client.security.is_none());
    let secured = agent(&format!("{away}{TLS}token-file: t\n")).unwrap().client.security.unwrap();
    assert_eq!(secured.token, Some(TokenFrom::File("/etc/seawall/t".into())));
}

#[test]
fn what_opens_everything_by_mistake_is_refused() {
    let token = format!("{{ name: a, hash: \"{HASH}\", databases: [ a ], actions: [ write ] }}");
    let with = |more: &str| node(&format!("{NODE}{more}\n"));
    for (more, says) in [
        ("tokens: null", "without `tls`"),
        ("tokens: ~", "without `tls`"),
        ("tokens:", "without `tls`"),
        ("tokens: []", "without `tls`"),
        ("tls: null", ""),
        ("tls:", ""),
        ("insecure: null", ""),
        ("insecure: maybe", "insecure"),
        ("tls: { cert: a, key: b }", "`ca` is missing"),
        ("tls: { cert: a, key: b, ca: \"\" }", "tls.ca: the path is empty"),
        ("tls: { cert: a, key: b, ca: c, verify: false }", "unknown key `verify`"),
    ] {
        let (_, problem) = refusal(with(more));
        assert!(problem.contains(says), "{more}: {problem}");
        if more.starts_with("tokens") {
            // This is what remains after the last token was removed.
            assert!(node(&format!("{NODE}{TLS}{more}\n")).unwrap().security.tokens.is_empty(), "with tls, {more}");
        }
    }
    assert!(refusal(with(&format!("tokens: [ {token} ]"))).1.contains("without `tls`"));
    let http = |flag: &str| NODE.replacen("http: 127.0.0.1:7480", flag, 1);
    assert!(refusal(node(&http("http-insecure: true"))).1.contains("without `node.http`"));
    let contradicting = http("http: 127.0.0.1:7480, http-insecure: false") + "insecure: true\n";
    assert!(refusal(node(&contradicting)).1.contains("everything is in plain text"));
    assert!(refusal(node(&format!("{NODE}{TLS}insecure: true\n"))).1.contains("remove one of them"));
    let tokens = |tokens: &str| node(&format!("{NODE}{TLS}tokens: [ {tokens} ]\n"));
    assert!(tokens(&token).is_ok());
    let secret = format!("swt_{}", "0".repeat(64));
    for (wrong, says) in [
        (format!("{token}, {token}"), "`a` is used twice"),
        (format!("{token}, {}", token.replace("name: a", "name: b")), "`a` and `b` are the same token"),
        (token.replace("databases: [ a ]", "databases: []"), "has no databases"),
        (token.replace("databases: [ a ]", "databases: [ \"a b\" ]"), "not a pattern"),
        (token.replace("databases: [ a ]", "databases: [ \"***\" ]"), "not a pattern"),
        (token.replace("actions: [ write ]", "actions: []"), "has no actions"),
        (token.replace("actions: [ write ]", "actions: [ read ]"), "none of write, restore, admin"),
        (token.replace(", actions: [ write ]", ""), "`actions` is missing"),
        (token.replace(&format!("hash: \"{HASH}\", "), ""), "needs a `hash`"),
        (token.replace("name: a", "token-file: t, name: a"), "remove one of them"),
        (token.replace("name: a", "name: \"\""), "1 to 100"),
        (token.replace(HASH, "sha256:12"), "not the hash of a token"),
        (token.replace(HASH, &secret), "not the hash of a token"),
    ] {
        let (_, problem) = refusal(tokens(&wrong));
        assert!(problem.contains(says), "{wrong}: {problem}");
        assert!(!problem.contains(&secret), "{problem}");
    }
    for (limit, says) in [
        ("connections: 0", "use 1 to"),
        ("connections: many", "limits.connections"),
        ("connections: 10, connections-waiting: 11", "at most limits.connections"),
        ("handshake-timeout: 0s", "use 1s to 24h"),
        ("header-size: 1KiB", "from 4KiB to 1MiB"),
        ("streams-per-connection: 1", "use 16 to"),
        ("connection: 10", "did you mean `connections`"),
    ] {
        let (_, problem) = refusal(with(&format!("limits: {{ {limit} }}")));
        assert!(problem.contains(says), "{limit}: {problem}");
    }
    for (more, says) in [
        (TLS.to_owned(), "require a token"),
        ("token-file: t\n".to_owned(), "without `tls`"),
        (format!("{TLS}token: hunter2\n"), "it is not a token"),
        (format!("{TLS}token: {secret}\ntoken-file: t\n"), "remove one of them"),
        (format!("{TLS}token-file: t\ninsecure: true\n"), "remove one of them"),
        ("tls: null\n".to_owned(), ""),
    ] {
        let (_, problem) = refusal(agent(&format!("{AGENT}{more}")));
        assert!(problem.contains(says), "{more}: {problem}");
        assert!(!problem.contains("hunter2") && !problem.contains(&secret), "{problem}");
    }
    let by_value = agent(&format!("{AGENT}{TLS}token: {secret}\n")).unwrap();
    assert!(!format!("{by_value:?}").contains(&secret));
}

#[test]
fn commands_are_told_by_a_file_what_to_show() {
    let client = |text: &str| ClientConfig::parse(Path::new("/etc/seawall/client.yml"), text, &environment);
    assert!(client(TLS).unwrap().security.unwrap().token.is_none());
    assert!(client("insecure: true").unwrap().insecure);
    for text in ["", "{}", "insecure: false", "tls: null", "token-file: t", "cluster: [ a ]"] {
        assert!(client(text).is_err(), "{text}");
    }
}
