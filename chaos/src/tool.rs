//! Calls the program under test like an operator. Returns its JSON output, or its error output.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::Value;

use crate::history::{Position, Promise};
use crate::logs::error_message;
use crate::net::Host;

/// The exit code of `status`, `run` and `agent` if commits are not known to be safe.
pub(crate) const NOT_SAFE: i32 = 3;

/// The `seawall` program.
#[derive(Clone)]
pub struct Tool {
    program: PathBuf,
    previous: Option<PathBuf>,
    environment: Vec<(OsString, OsString)>,
    client: Vec<OsString>,
    directory: Option<PathBuf>,
}

/// The arguments and variables with which `seawall restore` reads from an origin.
#[derive(Clone, Debug)]
pub struct Source {
    /// The arguments.
    pub arguments: Vec<OsString>,
    /// The environment variables.
    pub environment: Vec<(OsString, OsString)>,
}

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    /// It could not be started, or its output could not be read.
    #[error("cannot run seawall: {0}")]
    Io(#[from] io::Error),
    /// It took too long, and was killed.
    #[error("seawall gave no answer within {0:?}")]
    Timeout(Duration),
    /// It panicked or was killed by a signal. Contains its error output.
    #[error("seawall crashed: {0}")]
    Crashed(String),
    /// It failed. Contains its error output.
    #[error("{0}")]
    Failed(String),
    /// It succeeded, but printed something unexpected.
    #[error("seawall printed something unexpected: {0}")]
    Unexpected(String),
}

impl Tool {
    /// This program, always with these environment variables. It calls nodes without encryption.
    pub fn new(program: PathBuf, environment: Vec<(OsString, OsString)>) -> Self {
        Self { program, previous: None, environment, client: vec!["--insecure".into()], directory: None }
    }

    /// Adds environment variables.
    #[must_use]
    pub fn with(mut self, environment: impl IntoIterator<Item = (OsString, OsString)>) -> Self {
        self.environment.extend(environment);
        self
    }

    /// Adds arguments with credentials, for commands that call nodes.
    #[must_use]
    pub fn known_by(self, client: Vec<OsString>) -> Self {
        Self { client, ..self }
    }

    /// The same, called in this directory, where a configuration may lie.
    #[must_use]
    pub fn within(self, directory: PathBuf) -> Self {
        Self { directory: Some(directory), ..self }
    }

    /// The arguments with credentials, for commands that call nodes.
    pub fn client(&self) -> &[OsString] {
        &self.client
    }

    /// Sets the version with which nodes and agents start.
    #[must_use]
    pub fn after(self, previous: Option<PathBuf>) -> Self {
        Self { previous, ..self }
    }

    /// The path of the program.
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// The version with which nodes and agents start, if it is another one.
    pub fn previous(&self) -> Option<&Path> {
        self.previous.as_deref()
    }

    /// The environment variables.
    pub fn environment(&self) -> &[(OsString, OsString)] {
        &self.environment
    }

    /// The output of `seawall version`.
    ///
    /// # Errors
    /// [`ToolError`]
    pub fn version(&self) -> Result<String, ToolError> {
        let mut command = Command::new(&self.program);
        let output = command.arg("version").envs(self.environment.iter().cloned()).output()?;
        let said = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        if output.status.success() && said.contains("seawall") {
            return Ok(said);
        }
        Err(ToolError::Unexpected(format!("{} is not seawall: it printed {said:?}", self.program.display())))
    }

    /// Runs a command that needs no network on this machine, and parses its JSON output.
    ///
    /// # Errors
    /// [`ToolError`]
    pub fn call_here(&self, arguments: &[OsString]) -> Result<Value, ToolError> {
        let mut command = Command::new(&self.program);
        parse(&command.args(arguments).envs(self.environment.iter().cloned()).stdin(Stdio::null()).output()?, &[0])
    }

    /// Runs a command on `host`, and parses its JSON output. It is killed after `limit`.
    ///
    /// # Errors
    /// [`ToolError`]
    pub fn call(&self, host: &Host, arguments: &[OsString], limit: Duration) -> Result<Value, ToolError> {
        parse(&self.run(host, arguments, limit)?, &[0])
    }

    /// The same for a command without JSON output.
    ///
    /// # Errors
    /// [`ToolError`]
    pub fn tell(&self, host: &Host, arguments: &[OsString], limit: Duration) -> Result<String, ToolError> {
        let output = self.run(host, arguments, limit)?;
        check(&output, &[0])?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn run(&self, host: &Host, arguments: &[OsString], limit: Duration) -> Result<Output, ToolError> {
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--"]).arg(&self.program).args(arguments);
        command.envs(self.environment.iter().cloned()).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        let child = host.within(move || command.spawn())?;
        let group = Pid::from_raw(child.id().cast_signed());
        let (answer, outcome) = channel();
        thread::spawn(move || answer.send(child.wait_with_output()));
        match outcome.recv_timeout(limit) {
            Ok(output) => Ok(output?),
            Err(_) => {
                // It may have just ended.
                let _ = killpg(group, Signal::SIGKILL);
                Err(ToolError::Timeout(limit))
            }
        }
    }

    /// Runs `seawall sync`, and returns its promise.
    ///
    /// # Errors
    /// [`ToolError`]. In this case, nothing is promised.
    pub fn sync(
        &self,
        host: &Host,
        socket: &Path,
        database: &str,
        receipt: &str,
        limit: Duration,
    ) -> Result<Promise, ToolError> {
        let timeout = format!("{}ms", limit.as_millis());
        let arguments = ["sync", "--json", "--receipt", receipt, "--timeout", &timeout, "--socket"];
        let mut arguments: Vec<OsString> = arguments.iter().map(Into::into).collect();
        arguments.extend([socket.into(), database.into()]);
        let answer = self.call(host, &arguments, limit + Duration::from_secs(5))?;
        promise(&answer).ok_or_else(|| ToolError::Unexpected(answer.to_string()))
    }

    /// Runs `seawall status` for the nodes at these addresses.
    ///
    /// # Errors
    /// [`ToolError`]
    pub fn status(&self, host: &Host, cluster: &str, limit: Duration) -> Result<Value, ToolError> {
        let arguments = ["status", "--json", "--cluster", cluster].map(Into::into);
        self.ask_status(host, &[&arguments, &self.client[..]].concat(), limit)
    }

    /// The same, with what each node lacks if there is a leader.
    ///
    /// # Errors
    /// [`ToolError`]
    pub fn details(&self, host: &Host, cluster: &str, limit: Duration) -> Result<Value, ToolError> {
        let arguments = ["status", "--details", "--json", "--cluster", cluster].map(Into::into);
        self.ask_status(host, &[&arguments, &self.client[..]].concat(), limit)
    }

    /// Runs `seawall status` with these arguments. It also answers if health is not green.
    ///
    /// # Errors
    /// [`ToolError`]
    pub fn ask_status(&self, host: &Host, arguments: &[OsString], limit: Duration) -> Result<Value, ToolError> {
        parse(&self.run(host, arguments, limit)?, &[0, NOT_SAFE])
    }

    /// Runs `seawall status --json` with these further arguments, and returns its exit code too.
    ///
    /// # Errors
    /// [`ToolError`]
    pub fn health(&self, host: &Host, arguments: &[OsString], limit: Duration) -> Result<(i32, Value), ToolError> {
        let output = self.run(host, &[&["status".into(), "--json".into()], arguments].concat(), limit)?;
        Ok((output.status.code().unwrap_or_default(), parse(&output, &[0, NOT_SAFE])?))
    }

    /// Runs `seawall cluster …` through the nodes at these addresses. What was done before `limit` is not undone.
    ///
    /// # Errors
    /// [`ToolError`]
    pub fn operate(
        &self,
        host: &Host,
        cluster: &str,
        arguments: &[String],
        limit: Duration,
    ) -> Result<Value, ToolError> {
        let mut all = vec![OsString::from("cluster")];
        all.extend(arguments.iter().map(Into::into));
        let timeout = format!("{}ms", limit.as_millis());
        all.extend(["--json", "--timeout", &timeout, "--cluster", cluster].map(Into::into));
        all.extend(self.client.iter().cloned());
        self.call(host, &all, limit + Duration::from_secs(10))
    }

    /// Runs `seawall restore`, and returns the position that it printed.
    ///
    /// # Errors
    /// [`ToolError`]
    pub fn restore(&self, host: &Host, source: &Source, output: &Path, limit: Duration) -> Result<Position, ToolError> {
        let mut arguments: Vec<OsString> = ["restore", "--json", "--no-resume", "-o"].iter().map(Into::into).collect();
        arguments.push(output.into());
        arguments.extend_from_slice(&source.arguments);
        let answer = self.clone().with(source.environment.clone()).call(host, &arguments, limit)?;
        position(&answer).ok_or_else(|| ToolError::Unexpected(answer.to_string()))
    }
}

/// Checks whether it ended with one of these exit codes.
fn check(output: &Output, expected: &[i32]) -> Result<(), ToolError> {
    if output.status.code().is_some_and(|code| expected.contains(&code)) {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    let last = || said.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or("nothing");
    let what = format!("{}: {}", output.status, error_message(&said).unwrap_or_else(last).trim());
    // A panic exits with 101.
    let crashed = output.status.code().is_none_or(|code| code == 101);
    Err(if crashed { ToolError::Crashed(what) } else { ToolError::Failed(what) })
}

fn parse(output: &Output, expected: &[i32]) -> Result<Value, ToolError> {
    check(output, expected)?;
    serde_json::from_slice(&output.stdout)
        .map_err(|error| ToolError::Unexpected(format!("{error}: {}", String::from_utf8_lossy(&output.stdout))))
}

fn position(answer: &Value) -> Option<Position> {
    Some(Position { txid: answer.get("txid")?.as_u64()?, checksum: answer.get("checksum")?.as_str()?.to_owned() })
}

fn promise(answer: &Value) -> Option<Promise> {
    let destinations = answer.get("receipt")?.get("destinations")?.as_object()?;
    let destinations = destinations.iter().map(|(name, txid)| Some((name.clone(), txid.as_u64()?)));
    Some(Promise {
        position: position(answer)?,
        epoch: answer.get("epoch")?.as_u64()?,
        destinations: destinations.collect::<Option<_>>()?,
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    use super::*;

    #[test]
    fn only_status_succeeds_while_health_is_not_green() {
        let output = Output { status: ExitStatus::from_raw(3 << 8), stdout: b"{}".to_vec(), stderr: Vec::new() };
        assert!(parse(&output, &[0, NOT_SAFE]).is_ok());
        assert!(matches!(parse(&output, &[0]), Err(ToolError::Failed(_))));
    }

    #[test]
    fn reads_what_sync_prints_and_nothing_less() {
        let mut answer = serde_json::json!({
            "database": "app", "epoch": 2, "txid": 3, "checksum": "0000000000c0ffee",
            "receipt": { "quorum": 3, "destinations": { "s3": 2 } },
        });
        let promised = promise(&answer).unwrap();
        assert_eq!((promised.epoch, promised.position.txid, promised.destinations["s3"]), (2, 3, 2));
        answer["receipt"]["destinations"]["s3"] = "2".into();
        assert_eq!(promise(&answer), None);
    }
}
