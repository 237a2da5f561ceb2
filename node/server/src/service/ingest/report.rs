//! What an agent has last said about its files.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message;
use seawall_host::time::Instant;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::unshipped_file::Kind;
use seawall_proto::{MAX_REPORT_BYTES, v1};
use seawall_replica::state::shorten;

use crate::health::Moment;
use crate::security::Caller;

/// How many unusable databases an agent may name, to limit what a call takes.
const MAX_UNUSABLE: usize = 50;
/// How long the name of a file may be, and the text that says what is wrong with it, in bytes.
const MAX_TEXT_BYTES: usize = 1000;
/// What each file counts at least, in bytes, so that empty ones are limited too. A real one has more.
const MIN_FILE_BYTES: usize = 16;

/// An agent's report, with all numbers and texts bounded, and only about databases that the agent may ship.
pub(crate) struct Report {
    /// Who sent it.
    pub(crate) caller: Caller,
    /// When this node asked for it. The agent has made it later.
    pub(crate) asked: Instant,
    /// The databases for which the agent does not count as attached.
    pub(super) unusable: BTreeSet<DatabaseName>,
    /// The files that are unprotected or missing.
    pub(crate) unshipped: Vec<v1::UnshippedFile>,
    /// How many more there are.
    pub(crate) more_unshipped: u64,
    /// The databases that `confirmed` does not speak for: the late ones, and with `None` those among `unshipped`.
    exceptions: BTreeMap<String, Option<v1::UnshippedFile>>,
    confirmed: Option<Moment>,
}

impl Report {
    /// Reads what `caller` says. This node `asked` for it, or else has just received it.
    pub(super) fn new(request: v1::AttendRequest, caller: Caller, asked: Instant) -> Self {
        let unusable = request.unusable.iter().take(MAX_UNUSABLE).filter_map(|name| name.parse().ok()).collect();
        let (sent, mut bytes) = (request.unshipped.len(), 0);
        let fits = |file: &v1::UnshippedFile| {
            bytes += file.encoded_len().max(MIN_FILE_BYTES);
            bytes <= MAX_REPORT_BYTES
        };
        let files: Vec<_> = request.unshipped.into_iter().take_while(fits).collect();
        let left_out = (sent - files.len()) as u64;
        // Only the answer to a roll call has a date, and only a whole report names all exceptions.
        let confirmed_ms_ago = request.confirmed_ms_ago.filter(|_| request.roll_call.is_some() && left_out == 0);
        let (mut unshipped, mut exceptions) = (Vec::new(), BTreeMap::new());
        for file in files.into_iter().filter_map(|file| bounded(file, &caller)) {
            if file.kind() == Kind::Late {
                exceptions.entry(file.name.clone()).or_insert(request.roll_call.and(Some(file)));
            } else {
                exceptions.insert(file.name.clone(), None);
                unshipped.push(file);
            }
        }
        Self {
            caller,
            asked,
            unusable,
            unshipped,
            more_unshipped: request.more_unshipped.saturating_add(left_out),
            exceptions,
            confirmed: confirmed_ms_ago.map(|ago| Moment::before(asked, Duration::from_millis(ago))),
        }
    }

    /// A moment before which all commits to `database` are acknowledged; `None` if the report gives no evidence.
    pub(crate) fn confirmed(&self, database: &DatabaseName) -> Option<Moment> {
        if !self.caller.is_for(database) {
            return None;
        }
        match self.exceptions.get(database.as_str()) {
            None => self.confirmed,
            Some(late) => Some(Moment::before(self.asked, Duration::from_millis(late.as_ref()?.waited_ms))),
        }
    }

    /// What the commits of a late database wait for, as text.
    pub(crate) fn waits_for(&self, database: &DatabaseName) -> Option<&str> {
        Some(&self.exceptions.get(database.as_str())?.as_ref()?.problem)
    }

    /// Only what tells whether the agent was attached to a database.
    pub(super) fn without_files(&self) -> Self {
        let unusable = self.unusable.clone();
        Self { unusable, ..Self::new(v1::AttendRequest::default(), self.caller.clone(), self.asked) }
    }
}

/// What is kept of a file that an agent names; `None` if the agent may not ship its database.
fn bounded(file: v1::UnshippedFile, caller: &Caller) -> Option<v1::UnshippedFile> {
    let is_allowed = file.name.is_empty() || file.name.parse().is_ok_and(|name| caller.is_for(&name));
    // A terminal would obey control characters.
    let short = |text: &str| shorten(text, MAX_TEXT_BYTES).replace(char::is_control, " ");
    is_allowed.then(|| v1::UnshippedFile { file: short(&file.file), problem: short(&file.problem), ..file })
}
