//! Reads the commands that a refusal prints.

/// The option that makes a file the newest state.
pub(crate) const KEEPING: &str = "--make-newest";

/// The options with which `refusal` says to keep the refused file. They count only if they are printed as a command,
/// between backticks.
pub(crate) fn options_to_keep_file(refusal: &str) -> Option<Vec<String>> {
    let (_, advice) = refusal.split_once("To keep the file's")?;
    let command = advice.split('`').nth(1).filter(|command| command.contains(KEEPING))?;
    Some(command.split_whitespace().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_command_that_keeps_the_file() {
        let refusal = "run `seawall restore --force`, then start once with `--make-newest 9c3a1f20bc4de019`. To keep \
                       the file's instead, start once with `--take-over --make-newest 00000000000000ff`. Then go on";
        assert_eq!(options_to_keep_file(refusal).unwrap(), ["--take-over", "--make-newest", "00000000000000ff"]);
    }

    #[test]
    fn prose_is_no_command() {
        assert_eq!(options_to_keep_file("To keep the file's instead, start once with --make-newest"), None);
    }
}
