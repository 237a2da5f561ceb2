//! The memory of a restore, with the allocator that the program brings.

use std::process::{Command, Stdio};

use rusqlite::Connection;

use crate::support::{seawall_in, stdout};

const DATABASE_MIB: u64 = 600;

/// The most memory that a process has had so far, in MiB; `None` once it has ended.
fn peak_mib(process: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?.split_whitespace().next()?;
    Some(kib.parse::<u64>().ok()? >> 10)
}

#[test]
fn a_restore_takes_much_less_memory_than_its_database() {
    let directory = tempfile::tempdir().unwrap();
    let connection = Connection::open(directory.path().join("app.db")).unwrap();
    connection.execute_batch("PRAGMA synchronous = OFF; CREATE TABLE t (v)").unwrap();
    for _ in 0..DATABASE_MIB {
        connection.execute_batch("INSERT INTO t VALUES (zeroblob(1 << 20))").unwrap();
    }
    connection.execute_batch("PRAGMA journal_mode = WAL").unwrap();
    drop(connection);
    let seawall = env!("CARGO_BIN_EXE_seawall");
    let back_up = ["run", "app.db", "file://backups/app", "--", seawall, "sync", "--timeout", "5m", "app"];
    stdout(&seawall_in(directory.path(), &back_up));

    let mut restore = Command::new(seawall);
    restore.args(["restore", "-o", "copy.db", "file://backups/app"]).current_dir(directory.path());
    let mut restore = restore.stdout(Stdio::null()).spawn().unwrap();
    let mut peak = 0;
    while let Some(now) = peak_mib(restore.id()) {
        peak = now;
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    assert!(restore.wait().unwrap().success());
    assert!(peak > 0 && peak < DATABASE_MIB / 2, "{peak} MiB");
}
