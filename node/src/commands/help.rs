//! `seawall --help`, with the commands grouped by task.

use std::fmt::Write;

use clap::Command;

/// The everyday commands come first.
const GROUPS: [(&str, &[&str]); 5] = [
    ("Everyday commands", &["run", "status", "sync", "history", "restore"]),
    ("Commands for checks and repairs", &["verify", "health", "alerts", "databases", "retention", "cluster"]),
    ("Commands for getting started", &["demo", "import"]),
    ("Commands for separate nodes and agents", &["node", "agent", "cert", "token"]),
    ("Other commands", &["schema", "completions", "version"]),
];

const FIRST_STEPS: &str = "\
To begin:
  seawall run app.db s3://bucket/app.db -- COMMAND
  seawall status
  seawall restore -o restored.db

`seawall COMMAND --help` explains a command.";

/// `program` with a help that groups its commands. Clap would list them in one block.
pub(super) fn grouped(program: Command) -> Command {
    let width = program.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or_default();
    let mut groups = String::new();
    for (heading, names) in GROUPS {
        // Writing to a string cannot fail.
        let _ = writeln!(groups, "{heading}:");
        // A build without TLS has no `cert`.
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(groups, "  {:width$}  {about}", command.get_name());
        }
        groups.push('\n');
    }
    program.help_template(format!("{{about}}\n\nUsage: {{usage}}\n\n{groups}{FIRST_STEPS}\n\nOptions:\n{{options}}"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn each_command_is_in_one_group() {
        for command in crate::commands::Cli::command().get_subcommands().filter(|command| !command.is_hide_set()) {
            let groups = GROUPS.iter().filter(|(_, names)| names.contains(&command.get_name()));
            assert_eq!(groups.count(), 1, "{}", command.get_name());
        }
    }
}
