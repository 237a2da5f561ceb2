//! Real processes for tests: nodes, agents, an application, and commands.

mod advice;
pub mod application;
mod cluster;
pub mod copies;
pub mod encryption;
pub mod fanout_double;
pub mod nodes;
pub mod pki;
pub mod s3_server;
pub mod secured;
pub mod slow_s3;

use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

pub use advice::{Advice, options_to_start_with, words};
pub use cluster::{Cluster, Security};

/// The arguments that make this program run only one test. `module` is the `module_path!()` of that test. The caller
/// must check that it did something, because without a test of that name, the program succeeds without doing anything.
pub fn alone(module: &str, test: &str) -> [String; 3] {
    let (_program, module) = module.split_once("::").unwrap();
    [format!("{module}::{test}"), "--exact".to_owned(), "--nocapture".to_owned()]
}

/// Whether to run a test that needs `unshare` with these options. Most containers do not allow it, but CI must.
pub fn may_unshare(options: &[&str]) -> bool {
    let probe = Command::new("unshare").args(options).arg("true").output();
    let may = probe.is_ok_and(|output| output.status.success()) || std::env::var_os("CI").is_some();
    if !may {
        eprintln!("skipped: `unshare {}` is not allowed here", options.join(" "));
    }
    may
}

/// A process that is killed when dropped.
pub struct Process {
    child: Child,
    pub name: String,
}

impl Process {
    pub fn new(child: Child, name: impl Into<String>) -> Self {
        Self { child, name: name.into() }
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGKILL, and waits for the end.
    pub fn kill(mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Sends SIGTERM, and waits for the end.
    pub fn terminate(mut self, limit: Duration) -> std::process::ExitStatus {
        self.signal("-TERM");
        let deadline = Instant::now() + limit;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status;
            }
            assert!(Instant::now() < deadline, "{} did not end within {limit:?} of SIGTERM", self.name);
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub fn signal(&self, signal: &str) {
        assert!(Command::new("kill").args([signal, &self.id().to_string()]).status().unwrap().success());
    }

    /// Waits for the process to end by itself.
    pub fn wait(&mut self, limit: Duration) -> std::process::ExitStatus {
        let mut status = None;
        let what = format!("{} ends", self.name);
        wait_for(&what, limit, || {
            status = self.child.try_wait().unwrap();
            status.is_some()
        });
        status.unwrap()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Waits until `condition` holds.
pub fn wait_for(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + limit;
    while !condition() {
        assert!(Instant::now() < deadline, "this did not happen within {limit:?}: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Runs `seawall` with `arguments`, with the keys of the tests' S3 server in its environment.
pub fn seawall<I: AsRef<std::ffi::OsStr>>(arguments: impl IntoIterator<Item = I>) -> Output {
    Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args(arguments)
        .env("LITESTREAM_ACCESS_KEY_ID", "testkey")
        .env("LITESTREAM_SECRET_ACCESS_KEY", "testsecret")
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

/// Runs the program in `directory`, which is created if necessary, until it ends.
pub fn seawall_in(directory: &Path, arguments: &[&str]) -> Output {
    std::fs::create_dir_all(directory).unwrap();
    Command::new(env!("CARGO_BIN_EXE_seawall")).args(arguments).current_dir(directory).output().unwrap()
}

/// The standard output of a command that must succeed. `status` may also report that something needs attention.
pub fn stdout(output: &Output) -> String {
    let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let is_status = out.starts_with("PROBLEM: ") || out.starts_with("{\"verdict\":");
    assert!(
        output.status.success() || is_status && output.status.code() == Some(3),
        "exit {:?}\nstdout: {out}\nstderr: {err}",
        output.status.code()
    );
    out.into_owned()
}
