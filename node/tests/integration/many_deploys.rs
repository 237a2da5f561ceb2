//! Each container begins with an empty disk. What earlier ones have done must not make later ones slower, dearer or wrong.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::one_machine::{SEED, TIMEOUT, run, sync};
use crate::one_machine_losses::files_below;
use crate::support::s3_server::{BUCKET, KEY, S3Server, SECRET};
use crate::support::{Advice, application, seawall_in, stdout, wait_for};

const BACKUPS: &str = "\"file://../backups\"";

/// The disk with this `number` in `root`, with a configuration that has this `destination`.
fn disk(root: &Path, number: usize, destination: &str) -> PathBuf {
    let disk = root.join(format!("disk-{number}"));
    fs::create_dir_all(&disk).unwrap();
    let yaml = format!("databases: [ {{ path: app.db, name: app }} ]\ndestinations: [ {destination} ]\n");
    fs::write(disk.join("seawall.yml"), yaml).unwrap();
    disk
}

/// Runs a container on `disk`, with this `environment`. Its application commits once.
fn deploy(disk: &Path, environment: &[(&str, &str)]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args(["run", "--", "env", "-u", "LD_PRELOAD"])
        .arg(std::env::current_exe().unwrap())
        .args(application::arguments())
        .envs(application::environment(&disk.join("app.db"), SEED, Some(1)))
        .envs(environment.iter().copied())
        .current_dir(disk)
        .output()
        .unwrap()
}

/// Passes requests on to `server`, and counts them. Returns its own endpoint.
fn count_requests(server: &S3Server, requests: &Arc<AtomicUsize>) -> String {
    const END_OF_REQUEST_LINE: &[u8] = b" HTTP/1.1\r\n";
    let pass_on = |mut from: TcpStream, mut to: TcpStream, requests: Arc<AtomicUsize>| {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let lines = buffer[..length].windows(END_OF_REQUEST_LINE.len()).filter(|it| *it == END_OF_REQUEST_LINE);
            requests.fetch_add(lines.count(), Ordering::SeqCst);
            let _ = to.write_all(&buffer[..length]);
        }
        let _ = to.shutdown(Shutdown::Both);
    };
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let (address, requests) = (server.endpoint().replace("http://", ""), Arc::clone(requests));
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(&address).unwrap();
            for (from, to) in [(&client, &server), (&server, &client)] {
                let (from, to, requests) = (from.try_clone().unwrap(), to.try_clone().unwrap(), Arc::clone(&requests));
                std::thread::spawn(move || pass_on(from, to, requests));
            }
        }
    });
    endpoint
}

#[tokio::test]
#[cfg_attr(not(feature = "remote"), ignore = "needs S3")]
async fn a_start_costs_as_many_requests_after_many_deploys_as_after_a_few() {
    seawall_host::real::install();
    let Some(server) = S3Server::start().await else { return };
    let (root, requests) = (tempfile::tempdir().unwrap(), Arc::default());
    let bucket = format!(
        "{{ url: \"s3://{BUCKET}/deploys\", endpoint: \"{}\", region: us-east-1, access-key-id: {KEY}, \
         secret-access-key: {SECRET} }}",
        count_requests(&server, &requests)
    );
    let cost = |number: usize| {
        stdout(&deploy(&disk(root.path(), number, &bucket), &[]));
        requests.swap(0, Ordering::SeqCst)
    };
    let costs: Vec<usize> = (0..25).map(cost).collect();
    // The cost goes up and down with the chain since the last snapshot. One more request for each deploy would show.
    let (early, late): (usize, usize) = (costs[1..9].iter().sum(), costs[17..].iter().sum());
    assert!(early > 0 && late < early + 8 * 8, "{costs:?}");

    // Only the configuration says how to reach the bucket.
    let old = disk(root.path(), 0, &bucket);
    Advice::of(&String::from_utf8(deploy(&old, &[]).stderr).unwrap()).restore(root.path());
    assert_eq!(application::read_commits(&old.join("app.db")), 25);
}

#[test]
fn what_earlier_containers_left_expires_and_nothing_piles_up() {
    let root = tempfile::tempdir().unwrap();
    let backups = root.path().join("backups/app");
    stdout(&deploy(&disk(root.path(), 0, BACKUPS), &[]));
    for number in 1..=8 {
        // What was stored since the last time becomes older than the retention, but stays in order.
        let time = format!("{} days ago", 100 - number);
        let options = ["-type", "f", "-mtime", "-1", "-exec", "touch", "-d", &time, "{}", "+"];
        stdout(&Command::new("find").arg(&backups).args(options).output().unwrap());
        let disk = disk(root.path(), number, BACKUPS);
        let container = run(&disk, &["--", "sh", "-c", "trap exit TERM; echo > started; while :; do sleep 0.05; done"]);
        wait_for("the application runs", TIMEOUT, || disk.join("started").exists());
        application::write(&disk.join("app.db"), SEED, Some(1));
        sync(&disk);
        // Two records, the last state from before the retention, and its own objects.
        wait_for("the expiry", TIMEOUT, || files_below(&backups).len() <= 8);
        assert!(container.terminate(TIMEOUT).success());
    }
    assert_eq!(files_below(&backups.join("@generations")).len(), 2);
    stdout(&seawall_in(root.path(), &["restore", "-o", "copy.db", "file://backups/app"]));
    assert_eq!(application::read_commits(&root.path().join("copy.db")), 9);
}

/// The library that gives a program another clock. If it is missing, the test is skipped, but fails in CI.
fn libfaketime() -> Option<String> {
    let mut libraries =
        fs::read_dir("/usr/lib").unwrap().map(|it| it.unwrap().path().join("faketime/libfaketimeMT.so.1"));
    let found = libraries.find(|library| library.exists());
    if found.is_none() {
        let advice = "libfaketime is needed: `apt-get install libfaketime`";
        assert!(std::env::var("CI").as_deref() != Ok("true"), "{advice}");
        eprintln!("SKIPPED: {advice}");
    }
    found.map(|library| library.display().to_string())
}

#[test]
fn one_start_with_a_wrong_clock_does_not_spoil_restores_to_other_times() {
    let Some(library) = libfaketime() else { return };
    for (offset, keeps_its_disk) in [("+3650d", false), ("+3650d", true), ("-3650d", false), ("-3650d", true)] {
        let root = tempfile::tempdir().unwrap();
        let wrong =
            [("LD_PRELOAD", &*library), ("FAKETIME", offset), ("DONT_FAKE_MONOTONIC", "1"), ("NO_FAKE_STAT", "1")];
        let times = [0, 1, 2, 3].map(|number| {
            let disk = disk(root.path(), if keeps_its_disk { 0 } else { number }, BACKUPS);
            stdout(&deploy(&disk, if number == 1 { &wrong } else { &[] }));
            jiff::Timestamp::now().to_string()
        });
        for number in [0, 2, 3] {
            let restore = ["restore", "--force", "--timestamp", &times[number], "-o", "copy.db", "file://backups/app"];
            stdout(&seawall_in(root.path(), &restore));
            let commits = application::read_commits(&root.path().join("copy.db"));
            assert_eq!(commits, number as i64 + 1, "{offset}, keeps its disk: {keeps_its_disk}");
        }
    }
}
