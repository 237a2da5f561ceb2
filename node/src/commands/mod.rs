//! The `seawall` command line: one file per subcommand.

mod agent;
mod agent_health;
mod agent_view;
mod alert_args;
mod alerts;
#[cfg(feature = "tls")]
mod cert;
mod check;
mod claim_args;
mod client_args;
mod cluster;
mod cluster_call;
mod completions;
mod databases;
mod demo;
mod destination_args;
mod error;
mod health;
mod health_view;
mod help;
mod history;
mod holdings_view;
mod import;
mod launch;
mod local;
mod logging;
mod node;
mod progress;
mod quota_view;
mod restore;
mod restore_all;
mod restore_outcome;
mod restore_sources;
mod retention;
mod run;
mod schema;
mod set_aside;
mod source_args;
mod status;
mod sync;
mod token;
mod used_destinations;
mod verify;
mod version;

use std::process::ExitCode;
use std::time::Duration;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use seawall_host::{probe, process};

use self::error::CommandError;
use self::logging::LoggingArgs;

const WORKERS_BESIDE_AN_APPLICATION: usize = 2;
/// How long a thread for blocking calls is kept that has nothing to do. The allocator keeps what others free of the memory that a thread
/// had asked for until that thread asks for more, or ends.
const IDLE_THREAD: Duration = Duration::from_millis(250);

/// Backs up SQLite continuously, and restores it as it was at any moment.
#[derive(Parser)]
#[command(name = "seawall", version, propagate_version = true)]
struct Cli {
    #[command(flatten)]
    logging: LoggingArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Back up databases continuously, and run the application that uses them.
    Run(run::RunArgs),
    /// Becomes another program: this is how `run` starts the application.
    #[command(hide = true)]
    Launch(launch::LaunchArgs),
    /// Watch one machine grow to three and lose one, in a temporary directory.
    Demo(demo::DemoArgs),
    /// Run a node, which keeps copies and uploads them.
    Node(node::NodeArgs),
    /// Run an agent, which ships the commits to this machine's databases to a cluster.
    Agent(agent::AgentArgs),
    /// Restore a database: its newest state, or an earlier one.
    Restore(restore::RestoreArgs),
    /// List the states that can be restored.
    History(history::HistoryArgs),
    /// Import a replica of Litestream, with its history.
    Import(import::ImportArgs),
    /// Wait until everything that is committed so far is safe.
    Sync(sync::SyncArgs),
    /// Check that the backups of a database are intact.
    Verify(verify::VerifyArgs),
    /// Show which backups have expired and will be deleted.
    Retention(retention::RetentionArgs),
    /// Show whether the databases are safe, and if not, what to do.
    Status(status::StatusArgs),
    /// Test whether alerts arrive.
    Alerts(alerts::AlertsArgs),
    /// Recover after losing most machines; add, replace and remove separate nodes.
    Cluster(cluster::ClusterOperationArgs),
    /// Check that Seawall runs and can work, for containers and service managers.
    Health(health::HealthArgs),
    /// List the databases, or remove one.
    Databases(databases::DatabasesArgs),
    /// Create or renew the certificates of a cluster.
    #[cfg(feature = "tls")]
    Cert(cert::CertArgs),
    /// Create a token for an agent or a client.
    Token(token::TokenArgs),
    /// Print the JSON Schema of a configuration file, or of a command's JSON.
    Schema(schema::SchemaArgs),
    /// Print shell completions, or write manual pages.
    Completions(completions::CompletionsArgs),
    /// Show the versions of Seawall and of the SQLite that it contains.
    Version(version::VersionArgs),
}

/// Runs the command line of this process. Exit codes: 0 success, 1 failure, 2 wrong usage or configuration.
pub fn main() -> ExitCode {
    let outcome = match parse().map_err(suggest_command) {
        Ok(cli) => run(cli).inspect_err(CommandError::report),
        Err(error) => {
            // Help and versions are no failures.
            let _ = error.print();
            if error.use_stderr() { Err(CommandError::usage(explain(&error))) } else { Ok(ExitCode::SUCCESS) }
        }
    };
    outcome.unwrap_or_else(|error| {
        if let Some(failure) = error.view().filter(|_| wants_json()) {
            // The exit code tells the rest.
            let _ = print_json(&failure);
        }
        ExitCode::from(error.exit_code())
    })
}

fn parse() -> Result<Cli, clap::Error> {
    Cli::from_arg_matches(&help::grouped(Cli::command()).try_get_matches()?)
}

/// Adds a hint if a command was looked for below another one, such as `seawall cluster status`.
fn suggest_command(mut error: clap::Error) -> clap::Error {
    if error.kind() == ErrorKind::InvalidSubcommand
        && let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand)
        && Cli::command().find_subcommand(name).is_some_and(|command| !command.is_hide_set())
    {
        let hint = format!("use `seawall {name}`");
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
    }
    error
}

/// Whether the command line asks for JSON. It may be wrong, so this does not depend on the command.
fn wants_json() -> bool {
    // The rest is the application's.
    std::env::args_os().take_while(|argument| argument != "--").any(|argument| argument == "--json")
}

/// What is wrong with the command line, without how it is used.
fn explain(error: &clap::Error) -> String {
    let text = error.to_string();
    let end = ["\n\nUsage:", "\n\nFor more information"].iter().filter_map(|usage| text.find(usage)).min();
    text[..end.unwrap_or(text.len())].trim_start_matches("error:").trim().to_owned()
}

/// A number with its noun: `1 object`, `2 objects`.
fn counted(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

fn run(cli: Cli) -> Result<ExitCode, CommandError> {
    // Files that commands write may have private data in them: only their owner may read them, unless they replace a
    // file that others can read.
    let umask = process::keep_files_private();
    // Services log what they do; other commands only print their result and problems.
    let default = match &cli.command {
        Command::Run(_) | Command::Node(_) | Command::Agent(_) => "info",
        Command::Restore(args) if args.follows() => "info",
        Command::Demo(_) => "error",
        _ => "warn",
    };
    let audit = match &cli.command {
        Command::Node(args) => args.audit_log(),
        _ => None,
    };
    cli.logging.install(default, audit, !matches!(cli.command, Command::Node(_) | Command::Agent(_)))?;
    seawall_host::real::install();
    if let Some(defects) = probe::defects() {
        tracing::warn!("{defects}");
    }
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    if matches!(&cli.command, Command::Run(_) | Command::Agent(_)) {
        // These share a machine with an application.
        process::use_small_pages();
        runtime.worker_threads(WORKERS_BESIDE_AN_APPLICATION);
    }
    let runtime = runtime.thread_keep_alive(IDLE_THREAD).enable_all().build();
    let runtime = runtime.map_err(|error| CommandError::failure(format!("cannot start: {error}")))?;
    let outcome = runtime.block_on(async {
        let done = match cli.command {
            Command::Run(args) => return args.run(umask).await,
            Command::Launch(args) => return Err(args.run()),
            Command::Status(args) => return args.run().await,
            Command::Alerts(args) => args.run().await,
            Command::Demo(args) => args.run().await,
            Command::Node(args) => args.run().await,
            Command::Agent(args) => args.run().await,
            Command::Restore(args) => args.run().await,
            Command::History(args) => args.run().await,
            Command::Import(args) => args.run().await,
            Command::Sync(args) => args.run().await,
            Command::Cluster(args) => args.run().await,
            Command::Health(args) => args.run().await,
            Command::Databases(args) => args.run().await,
            Command::Retention(args) => args.run().await,
            Command::Verify(args) => args.run().await,
            #[cfg(feature = "tls")]
            Command::Cert(args) => args.run().await,
            Command::Token(args) => args.run().await,
            Command::Schema(args) => args.run(),
            Command::Completions(args) => args.run(umask, Cli::command()).await,
            Command::Version(args) => args.run(),
        };
        done.map(|()| ExitCode::SUCCESS)
    });
    // The runtime ends with the process. Dropping it would wait for blocking calls, which hang on a dead disk. And
    // `shutdown_background` detaches threads while they exit, which can crash in glibc (its bug 19951).
    std::mem::forget(runtime);
    outcome
}

/// Prints a result as JSON.
fn print_json(value: &impl serde::Serialize) -> Result<(), CommandError> {
    let text = serde_json::to_string(value).map_err(|error| CommandError::failure(error.to_string()))?;
    print(&text)
}

/// Prints a line of a result. Fails if standard output is closed.
fn print(line: &str) -> Result<(), CommandError> {
    use std::io::Write;
    writeln!(std::io::stdout(), "{line}").map_err(|error| CommandError::output(&error))
}
