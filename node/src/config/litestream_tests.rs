use super::*;

fn environment(name: &str) -> Option<String> {
    let known = [("HOME", "/home/me"), ("SECRET", "hunter2"), ("BUCKET", "backups")];
    known.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
}

fn parse(text: &str) -> Result<LitestreamConfig, String> {
    LitestreamConfig::parse(Path::new("/etc/litestream.yml"), text, &environment).map_err(|error| error.to_string())
}

/// The URL and the options of a single replica, `options` being those that are looked at.
fn replica(text: &str, options: &[&str]) -> (String, Vec<String>) {
    let parsed = parse(&format!("dbs: [ {{ path: /app.db, replica: {text} }} ]")).unwrap();
    let [database] = &parsed.databases[..] else { panic!("{parsed:?}") };
    let shown = options.iter().map(|key| database.options.get(key).unwrap_or("-").to_owned());
    (database.url.clone(), shown.collect())
}

#[test]
fn reads_what_the_documentation_of_litestream_shows() {
    let parsed = parse(
        "access-key-id: 0123\nsecret-access-key: ${SECRET}\naddr: \":9090\"\n\
         snapshot: { interval: 24h, retention: 168h }\nlevels: [ { interval: 30s } ]\n\
         dbs:\n  - path: ~/app.db\n    monitor-interval: 1s\n    replica: { url: \"s3://$BUCKET/app\", sync-interval: 1m30s }\n  \
         - dir: tenants\n    pattern: '*.db'\n    recursive: true\n    replicas: [ { type: s3, bucket: b, path: all, part-size: 5MB } ]\n",
    )
    .unwrap();
    let [app, tenants] = &parsed.databases[..] else { panic!("{parsed:?}") };
    assert_eq!(
        (app.path.to_str(), &app.pattern, app.url.as_str()),
        (Some("/home/me/app.db"), &None, "s3://backups/app")
    );
    assert_eq!(
        (app.options.get("access-key-id"), app.options.get("secret-access-key")),
        (Some("0123"), Some("hunter2"))
    );
    assert_eq!(app.upload_interval, Some(Duration::from_secs(90)));
    assert_eq!((tenants.path.to_str(), tenants.pattern.as_deref()), (Some("/etc/tenants"), Some("**/*.db")));
    assert_eq!((tenants.url.as_str(), tenants.options.get("access-key-id")), ("s3://b/all", Some("0123")));
    assert_eq!(parsed.retention, Some(Duration::from_hours(168)));
    let unsupported = ["addr", "levels", "dbs[0].monitor-interval", "dbs[1].replica.part-size"];
    assert_eq!(parsed.unsupported, unsupported);
}

#[test]
fn knows_the_places_that_replicas_may_have() {
    for (text, options, url, expected) in [
        ("{ path: /backups }", &[][..], "file:///backups", &[][..]),
        ("{ url: \"file:///backups/app\" }", &[], "file:///backups/app", &[]),
        ("{ type: gs, bucket: b, path: /x/ }", &[], "gs://b/x", &[]),
        (
            "{ url: \"s3://b/x?endpoint=localhost:9000&forcePathStyle=true\" }",
            &["endpoint", "path-style"],
            "s3://b/x",
            &["http://localhost:9000", "true"],
        ),
        (
            "{ url: \"s3://b.nyc3.digitaloceanspaces.com/x\" }",
            &["endpoint"],
            "s3://b/x",
            &["https://nyc3.digitaloceanspaces.com"],
        ),
        ("{ type: abs, account-name: me, bucket: b, account-key: k }", &["account-key"], "abs://me@b", &["k"]),
        ("{ url: \"abs://b/x\", account-name: me }", &[], "abs://me@b/x", &[]),
        (
            "{ url: \"sftp://me:secret@host:22/x\", key-path: ~/key }",
            &["password", "key-file"],
            "sftp://me@host:22/x",
            &["secret", "/home/me/key"],
        ),
        ("{ type: sftp, user: me, host: \"host:22\", path: /x }", &[], "sftp://me@host:22/x", &[]),
        (
            "{ type: webdav, webdav-url: \"https://host/dav/\", webdav-username: me, path: x }",
            &[],
            "webdavs://me@host/dav/x",
            &[],
        ),
    ] {
        let expected = (url.to_owned(), expected.iter().map(|it| (*it).to_owned()).collect());
        assert_eq!(replica(text, options), expected, "{text}");
    }
}

#[test]
fn says_what_cannot_be_meant() {
    for (text, says) in [
        ("dbs: [ { path: a.db } ]", "litestream.yml:1: dbs: each database needs one `replica`"),
        ("dbs:\n  - dir: x\n    replica: { path: y }", "litestream.yml:2: dbs: use either"),
        ("dbs: [ { path: a.db, replica: { type: s3 } } ]", "`bucket` is missing"),
        ("dbs: [ { path: a.db, replica: { url: \"nats://x\" } } ]", "does not support the type `nats`"),
        ("dbs: [ { path: a.db, replica: { path: x, sync-interval: soon } } ]", "sync-interval: `soon`"),
    ] {
        let error = parse(text).unwrap_err();
        assert!(error.contains(says), "{text}: {error}");
    }
}

#[test]
fn exec_points_to_what_replaces_it() {
    let parsed = parse("exec: app\ndbs:\n  - path: /a.db\n    replica:\n      url: s3://bucket/a\n").unwrap();
    assert_eq!(parsed.unsupported, ["exec (use `seawall run -- COMMAND`)"]);
}
