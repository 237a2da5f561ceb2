//! `seawall completions`.

use std::io::{self, Write};
use std::path::PathBuf;

use clap::{Args, Command};
use clap_complete::Shell;
use seawall_host::{disk, process};

use super::error::CommandError;

/// Print shell completions, or write manual pages.
#[derive(Args)]
#[group(required = true, multiple = false)]
pub(super) struct CompletionsArgs {
    /// The shell. To enable them in the current one: `source <(seawall completions bash)`.
    #[arg(value_enum, value_name = "SHELL")]
    shell: Option<Shell>,
    /// Write a manual page for each command into this directory instead.
    #[arg(long, value_name = "DIR")]
    man: Option<PathBuf>,
}

impl CompletionsArgs {
    pub(super) async fn run(self, umask: u32, mut program: Command) -> Result<(), CommandError> {
        if let Some(directory) = self.man {
            process::restore_umask(umask);
            let created = disk::create_unsynced_directories(&directory).await;
            created.map_err(|error| CommandError::failure(error.to_string()))?;
            return clap_mangen::generate_to(program, &directory).map_err(|error| {
                CommandError::failure(format!("cannot write manual pages into {}: {error}", directory.display()))
            });
        }
        let mut script = Vec::new();
        if let Some(shell) = self.shell {
            clap_complete::generate(shell, &mut program, "seawall", &mut script);
        }
        io::stdout().write_all(&script).map_err(|error| CommandError::output(&error))
    }
}
