//! Commands in messages.

/// `text` as a single word of a command line, so that a suggested command can be pasted into a shell.
pub fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/:.,_-+=@%".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_shell_would_take_apart_is_quoted() {
        assert_eq!(shell_word("s3://bucket/prefix"), "s3://bucket/prefix");
        assert_eq!(shell_word("s3://b?region=r&endpoint=e"), "'s3://b?region=r&endpoint=e'");
        assert_eq!(shell_word("/srv/it's here"), r"'/srv/it'\''s here'");
    }
}
