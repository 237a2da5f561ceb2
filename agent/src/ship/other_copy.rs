//! Which copy of a database an agent has, and what it says if the cluster follows another one.

use std::path::Path;

use prost::Message;
use seawall_host::local;
use seawall_proto::FILE_NOTE;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{PageNumber, Position};
use seawall_proto::v1::claim_response::OtherCopy;
use seawall_proto::v1::{FileId, FileNote, Head, State};

/// Which file it is, and the state in its note.
pub(super) type IdentifiedFile = (Option<FileId>, Option<State>);

/// Which file is at `path`, and the state in its note.
pub(super) fn identify(path: &Path) -> IdentifiedFile {
    let FileNote { copy, state, stopped_at } = read_note(path);
    let (Ok(Some(stat)), Ok(file_system)) = (local::stat(path), local::file_system(path)) else {
        return (None, state);
    };
    let (inode, machine) = (stat.identity.inode, machine());
    (Some(FileId { file_system, inode, copy, machine, former_copy: 0, stopped_at }), state)
}

fn read_note(path: &Path) -> FileNote {
    local::attribute(path, FILE_NOTE).and_then(|note| FileNote::decode(&*note).ok()).unwrap_or_default()
}

/// Distinguishes this machine from others with the same name; 0 if it has no id. The id itself must stay on the machine
/// (machine-id(5)).
fn machine() -> u64 {
    local::machine_id().map_or(0, |id| Checksum::of_page(PageNumber(1), &id).0)
}

/// Records in an attribute of the file at `path` that the cluster follows it from now on, as number `copy` and in
/// `lineage`. On file systems without attributes, its location has to identify it.
pub(super) fn note(path: &Path, copy: u64, lineage: u64) {
    let note = FileNote { copy, state: Some(State { lineage, ..State::default() }), stopped_at: 0 };
    if read_note(path) != note {
        let _ = local::set_attribute(path, FILE_NOTE, &note.encode_to_vec());
    }
}

/// Records in the file at `path` that it was shipped up to `head` when the agent stopped, so that a copy made from now on
/// can take its place.
pub(crate) fn note_stop(path: &Path, head: Position) {
    let note = read_note(path);
    if note.state == Some(State { lineage: head.lineage.0, ..State::default() }) {
        let _ = local::set_attribute(path, FILE_NOTE, &FileNote { stopped_at: head.txid.0, ..note }.encode_to_vec());
    }
}

/// Why the copy is not shipped, and what to do.
pub(super) fn describe(database: &DatabaseName, other: &OtherCopy) -> String {
    let Some(newest) = &other.head else {
        let label = if other.agent_label.is_empty() { String::new() } else { format!(", {}", other.agent_label) };
        return format!(
            "this cluster has no state of `{database}`, and the last time it was shipped, it was from another \
             file{label}. This one is not shipped. Either start the agent of the other one, or replace this file from \
             a destination (`seawall restore --force`), or make it the newest state: start this agent once with \
             `--new-lineage {database}`"
        );
    };
    let is = match &other.found {
        Some(Head { txid, commit_time_ms, .. }) => {
            let seconds = newest.commit_time_ms.saturating_sub(*commit_time_ms).max(0) / 1000;
            let count = newest.txid.saturating_sub(*txid);
            let plural = if count == 1 { "" } else { "s" };
            format!("is at txid {txid}, {count} transaction{plural} and {seconds} s behind")
        }
        None => "matches no state in the cluster, so it is older, or has commits that were never shipped".to_owned(),
    };
    format!(
        "the newest state of `{database}` is txid {} of {}, but this file {is}. It is not shipped. Either replace the \
         file with the newest state (`seawall restore --force`), which discards its own changes, or make it the newest \
         state: start this agent once with `--new-lineage {database}`. Earlier states can be restored either way",
        newest.txid, other.agent_label
    )
}
