//! What messages tell people to do.

use std::path::Path;
use std::process::Command;

use super::stdout;

/// The two ways out that the refusal of a file names.
pub struct Advice {
    /// The arguments of the command that takes the backup's state, as a shell reads them.
    arguments: String,
    /// The options for the start after that command.
    pub then: Vec<String>,
    /// The options for a start that keeps the file's state instead.
    pub keep: Vec<String>,
}

impl Advice {
    /// That of the last refusal in `log`, which must name both states.
    pub fn of(log: &str) -> Self {
        let refusal = log.rsplit_once(" does not continue the newest state of ").expect(log).1.lines().next().unwrap();
        assert!(refusal.contains(", which is txid ") && refusal.contains(". The file "), "{refusal}");
        let (take, keep) = refusal.split_once(" To keep the file's instead").expect(refusal);
        let arguments = take.split('`').find_map(|quoted| quoted.strip_prefix("seawall ")).expect(refusal).to_owned();
        let then = if take.contains("start once with") { options_to_start_with(take) } else { Vec::new() };
        Self { arguments, then, keep: options_to_start_with(keep) }
    }

    /// Takes the backup's state, with a shell in `directory`. A private key is in its file `KEY_FILE`.
    pub fn restore(&self, directory: &Path) {
        let shell = ["-c", &format!("\"$0\" {}", self.arguments), env!("CARGO_BIN_EXE_seawall")];
        stdout(&Command::new("sh").args(shell).current_dir(directory).output().unwrap());
    }
}

/// The first options that `message` tells people to start with.
pub fn options_to_start_with(message: &str) -> Vec<String> {
    let quoted = message.split_once(" with `").expect(message).1.split('`').next().unwrap();
    quoted.split(' ').map(str::to_owned).collect()
}

/// `options` as helpers take them.
pub fn words(options: &[String]) -> Vec<&str> {
    options.iter().map(String::as_str).collect()
}
