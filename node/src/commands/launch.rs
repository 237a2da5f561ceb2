//! How `seawall run` starts the application.

use std::ffi::OsString;
use std::io::ErrorKind;

use clap::Args;
use seawall_host::real::{Inheritance, become_program};

use super::error::CommandError;

/// The exit code of shells if a program does not exist …
const NOT_FOUND: u8 = 127;
/// … or can't be run.
const NOT_RUN: u8 = 126;

#[derive(Args)]
pub(super) struct LaunchArgs {
    /// The process that has started this one.
    parent: i32,
    /// The umask it gets.
    umask: u32,
    /// Its soft limit of open files.
    open_files: Option<u64>,
    /// The program and its arguments.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl LaunchArgs {
    /// The command line of `seawall launch`.
    pub(super) fn command_line(inheritance: Inheritance, command: Vec<OsString>) -> Vec<OsString> {
        let Inheritance { parent, umask, open_files } = inheritance;
        let mut line: Vec<OsString> = vec!["launch".into(), parent.to_string().into(), umask.to_string().into()];
        line.extend(open_files.map(|limit| limit.to_string().into()));
        line.push("--".into());
        line.extend(command);
        line
    }

    /// Becomes the application; returns only if that fails.
    pub(super) fn run(self) -> CommandError {
        let inheritance = Inheritance { parent: self.parent, umask: self.umask, open_files: self.open_files };
        let error = become_program(inheritance, &self.command);
        let code = if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { NOT_RUN };
        let program = self.command.first().cloned().unwrap_or_default();
        CommandError::failure(format!("cannot run {}: {error}", program.display())).with_exit_code(code)
    }
}
