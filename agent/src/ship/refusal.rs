//! What an agent says if its file does not continue the newest state: both states, and both ways out.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use jiff::Timestamp;
use seawall_history::GenerationId;
use seawall_host::shell_word;
use seawall_proto::v1::claim_response::{Newest, Place, Refused};

use super::config::DriverConfig;
use super::local_copy::LocalCopy;
use crate::BackupAccess;

/// The refusal of a file, for people.
pub(super) struct Refusal<'a> {
    pub(super) config: &'a DriverConfig,
    pub(super) file: &'a LocalCopy,
    pub(super) refused: &'a Refused,
    /// The addresses of the nodes, separated by commas.
    pub(super) nodes: &'a str,
}

impl Refusal<'_> {
    fn show_file(&self) -> String {
        match (self.refused.found, &self.file.note().state) {
            _ if self.file.is_blank() => "has no tables".to_owned(),
            (0, None) => "is at no known state".to_owned(),
            (0, Some(noted)) => format!(
                "was last seen at txid {} of generation {}, and may have commits that no backup has",
                noted.txid(),
                noted.generation()
            ),
            (txid, _) if self.refused.diverged.is_empty() => format!("is at the earlier txid {txid}"),
            (txid, _) => format!("is at txid {txid}, and may have commits that the backup lacks"),
        }
    }

    /// The arguments with which `seawall restore` finds `newest`.
    fn source(&self, newest: &Newest) -> String {
        let (BackupAccess { config, queries, identity }, database) = (&self.config.claims.access, &self.config.name);
        let mut source = match (config, &newest.destination) {
            (Some(config), place) => {
                let only = place.as_ref().map(|place| format!(" --destination {}", place.name)).unwrap_or_default();
                format!("--config {} --database {}{only}", word(config), shell_word(database.as_str()))
            }
            (None, Some(Place { name, url, .. })) => {
                let query = queries.get(name).map_or("", String::as_str);
                shell_word(&format!("{}/{database}{query}", url.trim_end_matches('/')))
            }
            (None, None) => shell_word(&format!("seawall://{}/{database}", self.nodes)),
        };
        if identity.is_some() || newest.destination.as_ref().is_some_and(|place| place.is_encrypted) {
            source += &format!(" --identity {}", identity.as_deref().map_or_else(|| "KEY_FILE".to_owned(), word));
        }
        source
    }

    /// The options for a start that replaces the states of these `generations`.
    fn replacing(&self, generations: impl Iterator<Item = u64>) -> String {
        let take_over =
            self.refused.newest.iter().any(|newest| newest.needs_take_over).then(|| "--take-over".to_owned());
        let chosen =
            BTreeSet::from_iter(generations).into_iter().map(|id| format!("--make-newest {}", GenerationId(id)));
        take_over.into_iter().chain(chosen).collect::<Vec<_>>().join(" ")
    }
}

impl fmt::Display for Refusal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (database, path, all) = (&self.config.name, self.config.path.to_string_lossy(), &self.refused.newest);
        let Some(first) = all.first() else {
            return write!(
                f,
                "an earlier cluster refused {path}, and this one finds no history of `{database}` to compare it with. \
                 Start the agent of the right file. If this is the right one, restart its agent"
            );
        };
        let states: Vec<String> = all.iter().map(show_newest).collect();
        let then = match self.replacing(self.refused.diverged.iter().copied()) {
            options if options.is_empty() => options,
            options => format!(", then start once with `{options}`"),
        };
        write!(
            f,
            "{path} does not continue the newest state of `{database}`, which is {}. The file {}. To take the backup's \
             state, and discard the file's, stop the application and run `seawall restore --force -o {} {}`{then}. To \
             keep the file's instead, start once with `{}`. The backup's state can still be restored then",
            states.join(", or "),
            self.show_file(),
            shell_word(&path),
            self.source(first),
            self.replacing(all.iter().map(|newest| newest.generation))
        )?;
        if self.refused.found == 0 && !self.file.is_blank() {
            f.write_str(". If these are two databases, give one of them another name or URL")?;
        }
        Ok(())
    }
}

fn word(path: &Path) -> String {
    shell_word(&path.to_string_lossy())
}

fn show_newest(newest: &Newest) -> String {
    let time = Timestamp::from_millisecond(newest.time_ms).ok().filter(|_| newest.time_ms != 0);
    let time = time.map(|time| format!(" ({time:.3})")).unwrap_or_default();
    let writer = if newest.writer.is_empty() { String::new() } else { format!(", shipped from {}", newest.writer) };
    format!("txid {} of generation {}{time}{writer}", newest.txid, GenerationId(newest.generation))
}
