//! Reads the commands that a refusal prints.

/// The option that makes a file the newest state.
const KEEPING: &str = "--new-lineage";

/// The options of `seawall run` with which `refusal` says to keep the refused file. They count only if they are printed
/// as a command: between backticks, or on a line of their own.
pub(super) fn options_to_keep_file(refusal: &str) -> Option<Vec<String>> {
    let quoted = refusal.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
    let commands = quoted.chain(refusal.lines()).map(str::trim);
    commands
        .filter(|command| command.starts_with("seawall run ") || command.starts_with("--"))
        .map(options)
        .find(|options| options.iter().any(|option| option == KEEPING))
}

/// The directory that `refusal` says to delete before the refused file can be kept, if any.
pub(super) fn directory_to_delete(refusal: &str) -> Option<&str> {
    Some(refusal.split_once("delete only ")?.1.split_once(", ")?.0)
}

/// The words from the first option up to the application's command.
fn options(command: &str) -> Vec<String> {
    let words = command.split_whitespace().take_while(|word| *word != "--");
    words.skip_while(|word| !word.starts_with("--")).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_command_that_keeps_the_file() {
        for refusal in [
            "`app` is out of date. Run `seawall restore --force`, or start once with `--new-lineage app`",
            "it is out of date:\n  seawall restore --force -o app.db\n  seawall run --new-lineage app -- ./shop --fast\n",
        ] {
            assert_eq!(options_to_keep_file(refusal).unwrap(), ["--new-lineage", "app"]);
        }
    }

    #[test]
    fn prose_is_no_command() {
        assert_eq!(options_to_keep_file("`app` is out of date: start once with --new-lineage for each database"), None);
    }
}
