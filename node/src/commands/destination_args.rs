//! Options for destinations on the command line.

use std::path::{Path, PathBuf};

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, value_parser};
use seawall_destination::{DestinationOption, DestinationOptions, Identities, KINDS, Kind, OptionValue};
use seawall_host::{disk, shell_word};

use super::error::CommandError;

/// Options that say how new objects are stored: nothing is written here.
const FOR_NEW_OBJECTS: [&str; 3] = ["storage-class", "sse", "sse-kms-key-id"];

/// Every option that a kind of destination declares, as a flag. Secrets come from the environment, because every user
/// of the machine can see command lines.
#[derive(Clone, Debug, Default)]
pub(super) struct DestinationArgs {
    options: Vec<(&'static str, String)>,
    identity: Option<PathBuf>,
}

/// The flag for the key that decrypts objects.
const IDENTITY: &str = "identity";
/// The longest file with identities, in bytes.
const MAX_IDENTITY_BYTES: usize = 64 << 10;

/// Each option once, with the schemes that have it.
fn flags() -> Vec<(&'static DestinationOption, Vec<&'static str>)> {
    let mut flags: Vec<(&DestinationOption, Vec<&str>)> = Vec::new();
    for kind in KINDS {
        for option in kind.options {
            if option.value == OptionValue::Secret || FOR_NEW_OBJECTS.contains(&option.key) {
                continue;
            }
            match flags.iter_mut().find(|(known, _)| known.key == option.key) {
                Some((_, schemes)) => schemes.push(kind.schemes[0]),
                None => flags.push((option, vec![kind.schemes[0]])),
            }
        }
    }
    flags
}

fn value_name(value: OptionValue) -> &'static str {
    match value {
        OptionValue::Text | OptionValue::Secret | OptionValue::OneOf(_) => "TEXT",
        OptionValue::File => "FILE",
        OptionValue::Url => "URL",
        OptionValue::Flag => "true|false",
        OptionValue::Time => "TIME",
    }
}

impl Args for DestinationArgs {
    fn augment_args(command: Command) -> Command {
        let identity = Arg::new(IDENTITY).long(IDENTITY).value_name("FILE").value_parser(value_parser!(PathBuf));
        let help = "A file with the private key that decrypts the backups, as age-keygen writes it";
        let command = command.arg(identity.help(help));
        flags().into_iter().fold(command, |command, (option, schemes)| {
            let default = option.default.replace('`', "");
            let help = format!("{} ({}) [default: {default}]", option.meaning.replace('`', ""), schemes.join(", "));
            let check = |text: &str| option.check(text).map(|()| text.to_owned());
            let flag = Arg::new(option.key).long(option.key).value_name(value_name(option.value)).value_parser(check);
            command.arg(flag.help(help).help_heading("Options for destinations, which override their URLs"))
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for DestinationArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let value =
            |(option, _): (&DestinationOption, _)| Some((option.key, matches.get_one::<String>(option.key)?.clone()));
        let identity = matches.get_one::<PathBuf>(IDENTITY).cloned();
        Ok(Self { options: flags().into_iter().filter_map(value).collect(), identity })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

fn kind_of(url: &str) -> Option<&'static Kind> {
    let (scheme, _) = url.split_once("://")?;
    KINDS.iter().find(|kind| kind.schemes.contains(&scheme))
}

fn takes(url: &str, key: &str) -> bool {
    kind_of(url).is_some_and(|kind| kind.options.iter().any(|option| option.key == key))
}

/// The identities in `file`, if one was named.
pub(super) async fn read_identities(file: Option<&Path>) -> Result<Option<Identities>, CommandError> {
    let Some(file) = file else { return Ok(None) };
    let refused = |cause: String| CommandError::usage(format!("--identity {}: {cause}", file.display()));
    let text = disk::read_file(file, MAX_IDENTITY_BYTES).await.map_err(|error| refused(error.to_string()))?;
    // A file that is encrypted with a passphrase need not be text.
    Identities::parse(&String::from_utf8_lossy(&text)).map(Some).map_err(|error| refused(error.to_string()))
}

impl DestinationArgs {
    /// The keys that decrypt objects, if a file with them was given.
    pub(super) async fn identities(&self) -> Result<Option<Identities>, CommandError> {
        read_identities(self.identity.as_deref()).await
    }

    /// The options that apply to the destination at `url`.
    pub(super) fn of(&self, url: &str) -> DestinationOptions {
        let own = self.options.iter().filter(|(key, _)| takes(url, key));
        own.fold(DestinationOptions::default(), |options, (key, value)| options.with(key, value))
    }

    /// `url` with the flags that apply to it, for a suggested command.
    pub(super) fn command_line(&self, url: &str) -> String {
        let mut words = vec![shell_word(url)];
        let own = self.options.iter().filter(|(key, _)| takes(url, key));
        words.extend(own.map(|(key, value)| format!("--{key} {}", shell_word(value))));
        words.extend(self.identity.iter().map(|file| format!("--{IDENTITY} {}", shell_word(&file.to_string_lossy()))));
        words.join(" ")
    }

    /// Refuses options that apply to none of the `urls`.
    pub(super) fn check(&self, urls: &[String]) -> Result<(), CommandError> {
        match self.options.iter().find(|(key, _)| !urls.iter().any(|url| takes(url, key))) {
            Some((key, _)) => Err(CommandError::usage(format!(
                "--{key} does not apply to these sources: remove it, or add the URL of a destination that has this \
                 option"
            ))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
#[cfg(feature = "remote")]
mod tests {
    use super::*;

    fn parse(arguments: &[&str]) -> Result<DestinationArgs, clap::Error> {
        let command = DestinationArgs::augment_args(Command::new("x"));
        DestinationArgs::from_arg_matches(&command.try_get_matches_from([&["x"], arguments].concat())?)
    }

    #[test]
    fn each_destination_gets_what_it_knows() {
        let given = parse(&["--region", "eu", "--endpoint", "http://here", "--known-hosts", "keys"]).unwrap();
        let s3 = given.of("s3://bucket/x");
        assert_eq!(
            (s3.get("region"), s3.get("endpoint"), s3.get("known-hosts")),
            (Some("eu"), Some("http://here"), None)
        );
        assert_eq!(given.of("sftp://host/x").get("known-hosts"), Some("keys"));
        assert_eq!(given.of("file:///x"), DestinationOptions::default());
        let urls = ["s3://bucket/x", "sftp://host/x"].map(str::to_owned);
        assert!(given.check(&urls).is_ok());
        assert!(given.check(&urls[..1]).unwrap_err().to_string().contains("--known-hosts does not apply"));
    }

    #[test]
    fn a_suggested_command_keeps_the_flags_of_its_destination() {
        let given = parse(&["--endpoint", "http://here", "--known-hosts", "keys", "--identity", "my key"]).unwrap();
        assert_eq!(given.command_line("s3://bucket/x"), "s3://bucket/x --endpoint http://here --identity 'my key'");
    }

    #[test]
    fn takes_no_secrets_and_no_nonsense() {
        for arguments in
            [["--password", "x"], ["--secret-access-key", "x"], ["--timeout", "soon"], ["--path-style", "x"]]
        {
            assert!(parse(&arguments).is_err(), "{arguments:?}");
        }
    }
}
