//! The command line.

mod child;
mod judge;
mod mutants;
mod operate;
mod play;
mod previous;
mod progress;
mod run;
mod scenarios;
mod seawall;
mod soak;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Runs real clusters, applications and destinations on separate hosts, injects faults, and checks that every promise
/// was kept.
#[derive(Parser)]
#[command(name = "chaos", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Run(run::Run),
    Soak(soak::Soak),
    Operate(operate::Operate),
    Scenarios(scenarios::Scenarios),
    /// Judge a recorded history again.
    Judge {
        /// The history file.
        history: PathBuf,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    Mutants(mutants::Mutants),
    #[command(hide = true)]
    Play(play::Play),
}

pub(crate) use judge::verdict;

/// Parses the arguments and runs the command. Exits with 0 if everything held, 1 if something failed, 2 for wrong
/// arguments.
pub fn main() -> ExitCode {
    let result = match Cli::parse().command {
        Command::Run(command) => command.run(),
        Command::Soak(command) => command.run(),
        Command::Operate(command) => command.run(),
        Command::Scenarios(command) => command.run(),
        Command::Judge { history, json } => judge::judge(&history, json),
        Command::Mutants(command) => command.run(),
        Command::Play(command) => command.run(),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
