//! A generation whose first upload was only a difference needs the objects of the generation before it.
//!
//! The test waits up to a minute for a verification. Tests start in alphabetical order, so others run meanwhile.

use std::time::Duration;

use crate::one_machine::run;
use crate::support::{application, seawall_in, stdout, wait_for};

const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn what_a_new_generation_builds_on_is_missed_long_before_the_next_verification() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    // It is verified within the first minute, and then listed every three seconds.
    let yaml = "databases: [ { path: app.db, name: app } ]\n\
                destinations: [ { name: backups, url: \"file://backups\", verify-interval: 5m } ]\n";
    std::fs::write(path("seawall.yml"), yaml).unwrap();
    application::create(&path("app.db"));
    let fill = "CREATE TABLE filler (bytes BLOB); INSERT INTO filler VALUES (randomblob(5000000))";
    rusqlite::Connection::open(path("app.db")).unwrap().execute_batch(fill).unwrap();
    let objects = |level: &str| std::fs::read_dir(path("backups/app").join(level)).into_iter().flatten().flatten();
    let process = run(directory.path(), &[]);
    wait_for("the hashes of its pages are there", TIMEOUT, || objects("@hashes").count() > 0);
    assert!(process.terminate(TIMEOUT).success());
    let first: Vec<_> = objects("@0").chain(objects("@snapshot")).collect();
    application::write(&path("app.db"), 1, Some(1));
    std::fs::remove_dir_all(path("seawall-data")).unwrap();

    let _process = run(directory.path(), &[]);
    stdout(&seawall_in(directory.path(), &["sync", "app"]));
    wait_for("the first verification", TIMEOUT, || {
        let status = seawall_in(directory.path(), &["status", "--json"]).stdout;
        let status: serde_json::Value = serde_json::from_slice(&status).unwrap();
        status["databases"][0]["destinations"][0]["verification"]["ok"] == true
    });
    first.iter().for_each(|object| std::fs::remove_file(object.path()).unwrap());
    assert_eq!(objects("@snapshot").count(), 0);
    let restore = || seawall_in(directory.path(), &["restore", "-o", "copy.db", "file://backups/app"]);
    wait_for("a snapshot replaces it", TIMEOUT, || restore().status.success());
    assert_eq!(objects("@snapshot").count(), 1);
}
