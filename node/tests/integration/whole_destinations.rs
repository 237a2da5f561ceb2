//! Only the backups remain: lists the databases in them, and restores all at once.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use seawall_history::{Generation, GenerationId, Record, RecordKind, Takeover, Timeline};
use seawall_proto::object_name::{ObjectName, record_name};
use serde_json::{Value, json};
use testkit::history::History;

use crate::support::{application, seawall, stdout, wait_for};

/// Creates a directory with backups of these databases.
fn write_destination(directory: &Path, databases: &[(&str, Vec<(ObjectName, Bytes)>)]) -> String {
    for (database, objects) in databases {
        for (name, bytes) in objects {
            let path = directory.join("backups").join(database).join(name.to_string());
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, bytes).unwrap();
        }
    }
    format!("file://{}/backups", directory.display())
}

fn fails(arguments: &[&str], code: i32, says: &[&str]) {
    let output = seawall(arguments);
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(code), "{message}");
    assert!(says.iter().all(|text| message.contains(text)), "{message}");
}

#[test]
fn a_directory_tells_which_databases_it_holds() {
    let directory = tempfile::tempdir().unwrap();
    let history = History::random(30, 1);
    let url = write_destination(
        directory.path(),
        &[("app", vec![history.log(1, 20), history.snapshot(10)]), ("tenants/acme", vec![history.log(1, 5)])],
    );
    let listed: Value = serde_json::from_str(&stdout(&seawall(["databases", "--json", &url]))).unwrap();
    let stored = history.log(1, 20).1.len() + history.snapshot(10).1.len();
    let expected = json!({
        "name": "app", "generation": "0000000000000002", "txid": 20,
        "checksum": history.states[20].checksum().to_string(),
        "time": "2023-11-14T22:13:40.000Z", "size_bytes": history.states[20].file().len(),
        "stored_bytes": stored,
        "source": url, "problem": null,
    });
    assert_eq!((&listed[0], &listed[1]["name"]), (&expected, &json!("tenants/acme")));
    let shown = stdout(&seawall(["databases", &url]));
    assert!(shown.starts_with("DATABASE ") && shown.contains("2023-11-14T22:13:25.000Z"), "{shown}");

    // If a URL with several databases is used like that of a single one, the error lists them.
    for command in ["history", "verify"] {
        fails(&[command, &url], 1, &["has several databases", "app, tenants/acme"]);
    }
    let output = directory.path().join("x.db").display().to_string();
    fails(&["restore", "-o", &output, &url], 1, &["has several databases", "app, tenants/acme"]);
    fails(&["history", &format!("{url}/ap")], 1, &["has no backup of", &format!("seawall databases {url}`")]);
    fails(&["history", "s3://bucket"], 2, &["`seawall databases s3://bucket`"]);
    fails(&["databases", &format!("{url}/nope")], 1, &["no database found at"]);
    fails(&["databases", "--region", "eu", &url], 2, &["--region does not apply"]);
}

#[test]
fn all_databases_are_restored_and_what_fails_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let history = History::random(30, 1);
    let url = write_destination(
        directory.path(),
        &[
            ("app", vec![history.log(1, 20)]),
            ("tenants/acme", vec![history.log(1, 5)]),
            ("x.db", vec![history.log(1, 30)]),
            ("broken", vec![history.log(9, 10)]),
        ],
    );
    let out = directory.path().join("out");
    let whole = ["restore", "--all", "-o", out.to_str().unwrap(), &url];
    let restored = |name: &str, txid: usize| {
        let file = std::fs::read(out.join(name)).unwrap_or_default();
        assert!(file == history.states[txid].file(), "{name}");
    };
    fails(&whole, 1, &["1 of 4 databases were not restored", "\nbroken: ", "--if-db-not-exists"]);
    restored("app.db", 20);
    restored("tenants/acme.db", 5);
    restored("x.db", 30);

    // After the repair, a second run keeps the existing files and restores the rest.
    write_destination(directory.path(), &[("broken", vec![history.log(1, 8)])]);
    std::fs::remove_file(out.join("app.db")).unwrap();
    std::fs::write(out.join("x.db"), "in use by now").unwrap();
    fails(&whole, 1, &["2 of 4 databases", "x.db exists"]);
    restored("app.db", 20);
    restored("broken.db", 10);
    std::fs::remove_file(out.join("app.db")).unwrap();
    let again: Value =
        serde_json::from_str(&stdout(&seawall([&whole[..], &["--if-db-not-exists", "--json"]].concat()))).unwrap();
    assert_eq!((&again[0]["txid"], &again[3]["restored"]), (&json!(20), &json!(false)), "{again}");
    restored("app.db", 20);
    assert_eq!(std::fs::read(out.join("x.db")).unwrap(), b"in use by now");

    stdout(&seawall([&whole[..], &["--force", "--timestamp", "2023-11-14T22:13:23Z"]].concat()));
    ["app.db", "tenants/acme.db", "x.db", "broken.db"].iter().for_each(|name| restored(name, 3));
    let planned = stdout(&seawall(["restore", "--all", "--dry-run", &url]));
    assert!(planned.contains("tenants/acme txid 5: 1 object,"), "{planned}");

    fails(&[&whole[..], &["--txid", "3"]].concat(), 2, &["cannot be used with"]);
    fails(&["restore", "--all", "-o", "out", &format!("{url}/nope")], 1, &["no database found at"]);
}

#[test]
fn a_database_whose_history_has_ended_with_a_removal_is_left_out() {
    let directory = tempfile::tempdir().unwrap();
    let history = History::random(3, 1);
    let url = write_destination(directory.path(), &["app", "removed"].map(|name| (name, vec![history.log(1, 3)])));
    let generation = Generation { id: GenerationId(7), cluster: [1; 16], index: 1, takeover: Takeover::Auto };
    let (kind, timeline) = (RecordKind::Removal, Timeline::removed(3));
    let removal = Record { kind, generation, settled: None, timeline, holder: String::new(), time_ms: 0 };
    let path = directory.path().join("backups/removed").join(record_name(3));
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, removal.encode()).unwrap();

    let listed = stdout(&seawall(["databases", &url]));
    assert!(listed.contains("\napp ") && !listed.contains("\nremoved "), "{listed}");
    let out = directory.path().join("out");
    stdout(&seawall(["restore", "--all", "-o", out.to_str().unwrap(), &url]));
    assert!(out.join("app.db").exists() && !out.join("removed.db").exists());
    fails(&["history", &format!("{url}/removed")], 1, &["has no backup of removed"]);
}

#[test]
fn a_planted_link_leads_nowhere() {
    let directory = tempfile::tempdir().unwrap();
    let history = History::random(3, 1);
    let url = write_destination(directory.path(), &[("tenants/acme", vec![history.log(1, 3)])]);
    let (out, elsewhere) = (directory.path().join("out"), directory.path().join("elsewhere"));
    std::fs::create_dir(&out).unwrap();
    std::fs::create_dir(&elsewhere).unwrap();
    std::os::unix::fs::symlink(&elsewhere, out.join("tenants")).unwrap();
    fails(&["restore", "--all", "-o", out.to_str().unwrap(), &url], 1, &["out/tenants is a symbolic link"]);
    assert_eq!(std::fs::read_dir(&elsewhere).unwrap().count(), 0);
}

#[cfg(feature = "remote")]
#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_is_found_by_flags_and_keys_of_the_environment() {
    use crate::support::s3_server::{BUCKET, S3Server};
    use seawall_node::destination::open_url;

    seawall_host::real::install();
    let Some(server) = S3Server::start().await else { return };
    let url = format!("s3://{BUCKET}/left");
    let bucket = open_url(&url, &server.options(), &|_| None).unwrap();
    let history = History::random(9, 1);
    for (database, last) in [("app", 9), ("tenants/acme", 4)] {
        let (name, bytes) = history.log(1, last);
        bucket.create(&format!("{database}/{name}"), vec![bytes]).await.unwrap();
    }
    let endpoint = server.endpoint();
    let there = ["--endpoint", &endpoint, "--region", "us-east-1", &url];
    let listed: Value =
        serde_json::from_str(&stdout(&seawall([&["databases", "--json"], &there[..]].concat()))).unwrap();
    let found: Vec<_> = listed.as_array().unwrap().iter().map(|it| (&it["name"], &it["txid"], &it["time"])).collect();
    let expected = [
        (&json!("app"), &json!(9), &json!("2023-11-14T22:13:29.000Z")),
        (&json!("tenants/acme"), &json!(4), &json!("2023-11-14T22:13:24.000Z")),
    ];
    assert_eq!(found, expected);
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().to_str().unwrap();
    stdout(&seawall([&["restore", "--all", "-o", out], &there[..]].concat()));
    assert!(std::fs::read(directory.path().join("tenants/acme.db")).unwrap() == history.states[4].file());
    let one = format!("{url}/app");
    let history = stdout(&seawall(["history", "--endpoint", &endpoint, "--region", "us-east-1", &one]));
    assert!(history.contains("txid 1 to 9, every transaction"), "{history}");
}

#[test]
fn a_directory_that_is_not_mounted_gets_nothing() {
    let (cluster, database) = crate::support::Cluster::shipping("");
    application::write(&database, 1, Some(10));
    const TIMEOUT: Duration = Duration::from_secs(60);
    cluster.sync_until_done("app", "all", TIMEOUT);
    let (there, away) = (cluster.path("one"), cluster.path("away"));
    std::fs::rename(&there, &away).unwrap();
    let refused = || {
        let error = cluster.sync("app", "all", "2s").unwrap_err();
        error.contains("mount it again")
    };
    application::write(&database, 1, Some(10));
    wait_for("the missing directory is named", TIMEOUT, refused);
    assert!(!there.exists(), "created anew");
    // A mount point without its file system is an empty directory.
    std::fs::create_dir(&there).unwrap();
    wait_for("the empty directory is named", TIMEOUT, refused);
    assert_eq!(std::fs::read_dir(&there).unwrap().count(), 0);
    std::fs::remove_dir(&there).unwrap();
    std::fs::rename(&away, &there).unwrap();
    cluster.sync_until_done("app", "all", TIMEOUT);
}
