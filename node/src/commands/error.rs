//! The error of a failed command.

use std::fmt;
use std::io;

use schemars::JsonSchema;
use serde::Serialize;

use crate::config::ConfigError;
use crate::run::StartError;

/// The exit code for a wrong command line or configuration file.
const USAGE: u8 = 2;
/// The exit code if commits are not safe, or something else needs attention.
pub(super) const NOT_SAFE: u8 = 3;
/// What shells report of a program whose output nobody reads any more: it was ended by SIGPIPE.
const BROKEN_PIPE: u8 = 141;

/// A failed command: one message with cause and advice, and how the process ends.
#[derive(Debug)]
pub(super) struct CommandError {
    message: String,
    exit_code: u8,
    has_result: bool,
}

/// A failed command, as printed with `--json`.
#[derive(Serialize, JsonSchema)]
pub(super) struct FailureView {
    error: ErrorView,
}

#[derive(Serialize, JsonSchema)]
struct ErrorView {
    /// `usage` if the command line or a configuration file is wrong, otherwise `failure`.
    kind: &'static str,
    /// What is wrong, and what to do.
    message: String,
}

impl CommandError {
    /// Something failed: exit code 1.
    pub(super) fn failure(message: impl Into<String>) -> Self {
        Self { message: message.into(), exit_code: 1, has_result: false }
    }

    /// The command line or a configuration file is wrong: exit code 2.
    pub(super) fn usage(message: impl Into<String>) -> Self {
        Self { message: message.into(), exit_code: USAGE, has_result: false }
    }

    /// The program stops while commits are unprotected, for this `cause`: exit code 3.
    pub(super) fn unprotected(cause: impl fmt::Display) -> Self {
        Self::failure(format!("not all commits are backed up: {cause}")).with_exit_code(NOT_SAFE)
    }

    /// Standard output cannot be written. There is nothing to say if its reader has seen enough, such as `head`.
    pub(super) fn output(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self { message: String::new(), exit_code: BROKEN_PIPE, has_result: true },
            _ => Self::failure(format!("cannot write to standard output: {error}")),
        }
    }

    /// The same, with an exit code that has a meaning of its own.
    pub(super) fn with_exit_code(self, exit_code: u8) -> Self {
        Self { exit_code, ..self }
    }

    /// The same, after a result was printed that shows what is wrong.
    pub(super) fn after_result(self) -> Self {
        Self { has_result: true, ..self }
    }

    /// Tells the user, if there is anything to say.
    pub(super) fn report(&self) {
        if !self.message.is_empty() {
            eprintln!("seawall: {self}");
        }
    }

    pub(super) fn exit_code(&self) -> u8 {
        self.exit_code
    }

    /// What `--json` prints of it; `None` if there is a result.
    pub(super) fn view(&self) -> Option<FailureView> {
        let kind = if self.exit_code == USAGE { "usage" } else { "failure" };
        let error = ErrorView { kind, message: self.message.clone() };
        (!self.has_result).then_some(FailureView { error })
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<ConfigError> for CommandError {
    fn from(error: ConfigError) -> Self {
        Self::usage(error.to_string())
    }
}

impl From<StartError> for CommandError {
    fn from(error: StartError) -> Self {
        Self::failure(error.to_string())
    }
}
