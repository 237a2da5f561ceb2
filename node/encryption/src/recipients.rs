//! The public keys that objects are encrypted for.

use std::fmt;

use age::x25519::Recipient;

/// How many recipients fit into a header, see [`HEADER_BYTES`](crate::HEADER_BYTES).
pub const MAX_RECIPIENTS: usize = 8;

/// Public keys. The identity of any one of them opens everything that is encrypted for them. There is at least one.
#[derive(Clone, PartialEq, Eq)]
pub struct Recipients(Vec<Recipient>);

/// Why a list of recipients is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRecipients {
    /// It is empty.
    #[error("without recipients nobody could decrypt anything: name at least one (`age-keygen` creates a key)")]
    None,
    /// There are more than [`MAX_RECIPIENTS`].
    #[error("{0} recipients are too many: at most {MAX_RECIPIENTS} are allowed")]
    TooMany(usize),
    /// One is a private key. The message does not show it.
    #[error(
        "this is an identity, a private key: only restores need it, and no node should have it. Use the recipient that \
         `age-keygen -y FILE` prints, and create a new key if anyone else has seen this file"
    )]
    Identity,
    /// One is something else.
    #[error(
        "`{0}` is not a recipient: use a public key from `age-keygen` (age1…); other keys, such as SSH keys, are not \
         supported"
    )]
    Unknown(String),
    /// One is listed twice.
    #[error("`{0}` is listed twice")]
    Twice(String),
}

impl Recipients {
    /// Parses public keys (`age1…`).
    ///
    /// # Errors
    /// [`InvalidRecipients`], with the index of the invalid key.
    pub fn parse<'a>(keys: impl IntoIterator<Item = &'a str>) -> Result<Self, (usize, InvalidRecipients)> {
        let mut recipients: Vec<Recipient> = Vec::new();
        for (index, key) in keys.into_iter().enumerate() {
            let key = key.trim();
            if key.to_ascii_uppercase().starts_with("AGE-SECRET-KEY-") {
                return Err((index, InvalidRecipients::Identity));
            }
            let recipient = key.parse().map_err(|_| (index, InvalidRecipients::Unknown(key.to_owned())))?;
            if recipients.contains(&recipient) {
                return Err((index, InvalidRecipients::Twice(key.to_owned())));
            }
            recipients.push(recipient);
        }
        match recipients.len() {
            0 => Err((0, InvalidRecipients::None)),
            count if count > MAX_RECIPIENTS => Err((MAX_RECIPIENTS, InvalidRecipients::TooMany(count))),
            _ => Ok(Self(recipients)),
        }
    }

    /// The public keys, as [`Recipients::parse`] takes them.
    pub fn keys(&self) -> Vec<String> {
        self.0.iter().map(ToString::to_string).collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Recipient> {
        self.0.iter()
    }
}

impl fmt::Debug for Recipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use age::secrecy::ExposeSecret;
    use age::x25519::Identity;

    use super::*;

    fn parse(keys: &[String]) -> Result<Recipients, (usize, InvalidRecipients)> {
        Recipients::parse(keys.iter().map(String::as_str))
    }

    #[test]
    fn takes_public_keys_alone_and_names_what_is_wrong() {
        let keys: Vec<String> = (0..9).map(|_| Identity::generate().to_public().to_string()).collect();
        assert!(parse(&keys[..1]).is_ok() && parse(&keys[..8]).is_ok());
        assert_eq!(parse(&[]), Err((0, InvalidRecipients::None)));
        assert_eq!(parse(&keys), Err((8, InvalidRecipients::TooMany(9))));
        let twice = [keys[0].clone(), keys[1].clone(), keys[0].clone()];
        assert_eq!(parse(&twice), Err((2, InvalidRecipients::Twice(keys[0].clone()))));
        let mut misspelt = keys[0].clone();
        misspelt.replace_range(10..11, if misspelt.as_bytes()[10] == b'q' { "p" } else { "q" });
        for unknown in ["", "age1", "ssh-ed25519 AAAA", misspelt.as_str()] {
            let found = parse(&[keys[1].clone(), unknown.to_owned()]);
            assert_eq!(found, Err((1, InvalidRecipients::Unknown(unknown.to_owned()))), "{unknown}");
        }
    }

    #[test]
    fn never_repeats_a_private_key() {
        let secret = Identity::generate().to_string().expose_secret().to_owned();
        for key in [secret.clone(), secret.to_lowercase()] {
            let (_, error) = parse(&[key]).unwrap_err();
            assert!(!format!("{error} {error:?}").to_uppercase().contains(&secret[16..]), "{error}");
        }
    }
}
