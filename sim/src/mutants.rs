//! Deliberate defects in the agent and the node, which the simulator must find. `seawall_host::probe::mutant` turns
//! them on.

/// A deliberate defect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mutant {
    /// The name that the product passes to `mutant`.
    pub name: &'static str,
    /// What it does, in one sentence.
    pub what: &'static str,
    /// The promise or property that it breaks.
    pub breaks: &'static str,
}

const fn mutant(name: &'static str, what: &'static str, breaks: &'static str) -> Mutant {
    Mutant { name, what, breaks }
}

/// All mutants, by component: log file, consensus and position log, the cluster's service, images, fan-out, restore,
/// verification, agent, health.
pub const MUTANTS: &[Mutant] = &[
    mutant(
        "ack-before-fsync",
        "The log file tells Raft that a batch is durable before it is written and synced.",
        "No acknowledged write is lost",
    ),
    mutant(
        "payload-not-synced",
        "A batch with payloads is written to the log file but not synced.",
        "No acknowledged write is lost",
    ),
    mutant(
        "failed-fsync-ignored",
        "A failed write or sync of the log file counts as successful.",
        "No acknowledged write is lost",
    ),
    mutant(
        "unsynced-vote",
        "A vote counts as saved before it is written.",
        "No acknowledged write is lost (a node votes twice in a term)",
    ),
    mutant(
        "zeros-left-after-the-seal",
        "A piece of the log file keeps the zeros that were written ahead of its batches.",
        "A node ends itself only when its disk fails",
    ),
    mutant(
        "new-piece-name-not-synced",
        "A new piece of the log file is used before its name in the directory is durable.",
        "No acknowledged write is lost",
    ),
    mutant(
        "rot-taken-for-torn-write",
        "Damage in the middle of the newest piece is truncated as if it were a torn write.",
        "No acknowledged write is lost",
    ),
    mutant(
        "log-crc-ignored",
        "Checksums of payloads in the log file are not verified, neither at start-up nor on reads.",
        "Never a wrong database; no acknowledged write is lost",
    ),
    mutant(
        "pinned-piece-deleted",
        "Pieces of the log file are deleted although a pin needs them.",
        "No acknowledged write is lost; destinations are independent",
    ),
    mutant(
        "unproven-tail-kept",
        "Entries that are not known to be committed stay readable at indexes that a snapshot covers.",
        "Never a wrong database",
    ),
    mutant(
        "purge-before-snapshot",
        "The log is purged up to a snapshot that is not on disk yet.",
        "No acknowledged write is lost",
    ),
    mutant(
        "apply-not-atomic",
        "A snapshot names an older log index than the one its state was taken at.",
        "State machine safety: nodes disagree",
    ),
    mutant(
        "snapshot-without-membership",
        "A snapshot does not contain the cluster's membership.",
        "State machine safety: nodes disagree about the voters",
    ),
    mutant(
        "snapshot-without-its-blobs",
        "A snapshot of the Raft state is installed without the images and payloads that belong to it.",
        "No acknowledged write is lost while a majority survives",
    ),
    mutant(
        "leader-restore-on",
        "A leader that restarts quickly continues its term without the log tail that it lost.",
        "Election safety; state machine safety",
    ),
    mutant(
        "identity-not-checked",
        "A node accepts messages for another data directory, so a wiped node votes as its former self.",
        "No acknowledged write is lost",
    ),
    mutant(
        "emptied-node-taken-for-its-former-self",
        "Replacing a node by itself after it lost its disk counts as done at once, because its id is a member's.",
        "The cluster recovers once all faults have ended: the node never comes back",
    ),
    mutant(
        "vote-given-before-hydrated",
        "A newly added node gets a vote, whatever data it holds.",
        "A new voter could lead without a gap",
    ),
    mutant(
        "removal-without-a-majority-left",
        "A node is removed although no majority of the others is alive.",
        "No membership change leaves the cluster without a live majority",
    ),
    mutant(
        "change-of-voters-left-half-done",
        "If the leader dies during a change of voters, the change stays unfinished until an operator's next command.",
        "Every membership change finishes once all faults have ended",
    ),
    mutant(
        "snapshot-older-than-its-sender",
        "A leader offers a snapshot from before it was a member, which all nodes refuse, and writes no other.",
        "Every membership change finishes once all faults have ended",
    ),
    mutant(
        "removal-believed-of-anybody",
        "A node takes any refusal on the way to another node as a sign that it was removed.",
        "The cluster recovers once all faults have ended: the node stays away",
    ),
    mutant(
        "read-index-without-leader",
        "A node returns what it has applied as the newest state, without asking the leader.",
        "No acknowledged write is lost: a restore misses it",
    ),
    mutant(
        "heartbeats-behind-entries",
        "Heartbeats share a connection with log entries.",
        "A slow link does not depose the leader",
    ),
    mutant(
        "slow-link-taken-for-silence",
        "A node has the same time to answer, however much it was sent, and then is sent it again.",
        "Data passes a slow link in the time that its size requires",
    ),
    mutant(
        "silent-leader-trusted-for-long",
        "Nodes wait for a silent leader for three seconds, even if its heartbeats were always on time.",
        "A lost leader is replaced soon",
    ),
    mutant(
        "position-log-not-rebuilt",
        "After an unclean stop, the map of the position log counts as complete.",
        "No acknowledged write is lost: uploads and images miss it",
    ),
    mutant(
        "retry-without-dedupe",
        "The agent resends what may already be committed, and the checked append accepts what the head covers.",
        "Never a wrong database: a history goes back",
    ),
    mutant(
        "stale-epoch-accepted",
        "An append of an older epoch is accepted although it is ordered after a newer claim.",
        "One writer",
    ),
    mutant(
        "last-part-ignored",
        "A transaction in several parts is recorded without its last one.",
        "No acknowledged write is lost",
    ),
    mutant(
        "open-transaction-not-pinned",
        "The first parts of an incomplete transaction may be deleted from the log.",
        "No acknowledged write is lost",
    ),
    mutant(
        "node-acknowledges-before-quorum",
        "The leader acknowledges an append as soon as it is proposed.",
        "No acknowledged write is lost",
    ),
    mutant(
        "old-copy-followed",
        "The leader grants a database to an agent with any copy of it.",
        "An old copy from another host does not become the newest state",
    ),
    mutant(
        "destinations-not-asked",
        "A new or recovered cluster judges a file without asking the destinations what they have.",
        "An old copy from another host does not become the newest state",
    ),
    mutant(
        "txids-not-skipped",
        "A cluster does not go on after the txids that the history has used outside it.",
        "The cluster recovers once all faults have ended: no destination accepts its uploads",
    ),
    mutant(
        "note-written-before-sync",
        "An agent notes a commit in its file before that is on disk, and the disk moves after a power cut.",
        "An old copy from another host does not become the newest state",
    ),
    mutant(
        "agent-left-in-the-dark",
        "The leader reports no progress to the agent until a whole transaction is committed, however long that takes.",
        "Data that has passed a slow link is not sent again",
    ),
    mutant(
        "new-leader-not-told",
        "Nodes tell agents once who leads, but not when the leader changes.",
        "A lost leader is replaced soon",
    ),
    mutant(
        "admission-ignores-space",
        "The leader accepts appends regardless of the free space on its disk.",
        "Disk full is not data loss",
    ),
    mutant(
        "admission-ignores-peers",
        "The leader accepts appends although no majority of the nodes has free space for them.",
        "Disk full is not data loss",
    ),
    mutant(
        "cluster-time-from-one-clock",
        "A leader uses its own wall clock as the cluster's time.",
        "Commit times are the cluster's",
    ),
    mutant(
        "leader-without-room-stays",
        "A leader with a full disk refuses appends, although a majority without it has free space.",
        "Disk full is not data loss",
    ),
    mutant(
        "fold-skips-a-page",
        "Folding records the hashes of some pages, but does not write the pages.",
        "Never a wrong database: images become unusable",
    ),
    mutant(
        "overwritten-pages-not-kept",
        "Folding overwrites pages that a reader still needs in their old state.",
        "Never a wrong database: intact images count as damaged",
    ),
    mutant(
        "image-not-synced",
        "An image says that it is durable before its pages are synced.",
        "No acknowledged write is lost: the log was deleted",
    ),
    mutant(
        "image-reach-not-written",
        "An image's files change before its metadata records how far they may be ahead.",
        "Never a wrong database: images are damaged after a crash",
    ),
    mutant(
        "success-before-put-completed",
        "An upload with an unknown outcome counts as successful.",
        "A destination can restore up to its watermark",
    ),
    mutant(
        "existing-object-not-read-back",
        "An object that already exists counts as uploaded, whatever it contains.",
        "A destination can restore up to its watermark",
    ),
    mutant(
        "watermark-before-upload",
        "The watermark is reported before the upload.",
        "A destination can restore up to its watermark",
    ),
    mutant(
        "gap-counted-as-uploaded",
        "Transactions that left the log before they were uploaded count as uploaded.",
        "A destination can restore up to its watermark",
    ),
    mutant(
        "merged-keeps-a-page-beyond-the-size",
        "A merged object states a database size that is one page too large.",
        "Never a wrong database; every destination can restore every database",
    ),
    mutant(
        "merged-from-the-wrong-state",
        "A merged object lacks the pages of its first transaction.",
        "Never a wrong database; every destination can restore every database",
    ),
    mutant(
        "others-history-expires",
        "A cluster goes on deleting at a destination after another one has started there.",
        "Only the owner of a history deletes",
    ),
    mutant(
        "changes-forgotten",
        "Once a destination has everything of a database, uploaders no longer notice changes to it.",
        "The cluster recovers once all faults have ended: later commits are never uploaded",
    ),
    mutant(
        "removed-image-kept",
        "Nodes keep their images of removed databases.",
        "A removed database leaves nothing behind",
    ),
    mutant(
        "removed-objects-kept",
        "Objects of a removed database are reported as deleted, but are not.",
        "A removed database leaves nothing behind",
    ),
    mutant(
        "floor-past-the-last-snapshot",
        "Retention raises the floor of snapshots past the newest one.",
        "A destination can restore up to its watermark",
    ),
    mutant(
        "deleted-before-decreed",
        "Expired objects are deleted as soon as they are found, whether or not the floor is decreed.",
        "A stale leader does no harm: only what lies below a decreed floor is deleted",
    ),
    mutant(
        "diverged-state-continued",
        "An uploader starts at a destination although its cluster has not gone on from the newest state there.",
        "One cluster gets the receipts of a destination",
    ),
    mutant(
        "record-numbers-skip",
        "A take leaves a number out, so the generation before it finds no next record.",
        "No acknowledged write is lost: the other one never read it",
    ),
    mutant(
        "numbers-in-names-ignored",
        "Once the records are lost, their numbers are used again, although objects have them in their names.",
        "Every destination can restore every database",
    ),
    mutant(
        "takeover-ignored",
        "A machine gives receipts of destinations although another one has taken its database over there.",
        "No acknowledged write is lost: the other one never read it",
    ),
    mutant(
        "own-record-unchecked",
        "An upload counts if the next record is absent, even if the machine's own is gone too.",
        "No acknowledged write is lost: the other one never read it",
    ),
    mutant(
        "record-overwritten",
        "A record replaces the one that another machine has created with the same number.",
        "No acknowledged write is lost: the other one never read it",
    ),
    mutant(
        "start-not-listed",
        "A machine does not list again after its start, whose number may only be free because it was deleted.",
        "No acknowledged write is lost: the other one never read it",
    ),
    mutant(
        "clone-keeps-generation",
        "A single machine goes on in the generation that it finds on its disk, which may be a copy.",
        "One cluster gets the receipts of a destination",
    ),
    mutant(
        "fenced-machine-deletes",
        "A machine goes on deleting after another one has taken over, until that one starts.",
        "Only the owner of a history deletes",
    ),
    mutant(
        "ancestry-not-cut",
        "A destination is said to have all that its last start has gone on from, whether that was uploaded or not.",
        "Every destination can restore every database",
    ),
    mutant("destinations-take-turns", "All destinations upload one after the other.", "Destinations are independent"),
    mutant(
        "append-waits-for-destinations",
        "The leader accepts no appends to a database while one of its uploads is failing.",
        "Destinations are independent",
    ),
    mutant(
        "detached-pin-kept",
        "The log is kept for a detached destination.",
        "Destinations are independent: one that is unreachable fills the disks",
    ),
    mutant(
        "detached-on-an-old-watermark",
        "A decree that detaches a destination is applied although the destination has caught up since the decision.",
        "A destination can restore up to its watermark",
    ),
    mutant(
        "timeline-ignored",
        "Readers guess from the names of objects where each generation was continued.",
        "Every node and every destination can restore every database",
    ),
    mutant(
        "higher-txid-is-newest",
        "Of destinations that have diverged, a restore takes the one with the highest txid.",
        "Destinations that have diverged are reported",
    ),
    mutant(
        "no-listing-after-the-take",
        "A machine that takes over goes on with what it had listed before its take.",
        "No acknowledged write is lost: the new machine never read it",
    ),
    mutant(
        "damaged-object-ends-restore",
        "A restore ends at a damaged object as if the history ended there.",
        "Never a wrong database: the restored txid is not the requested one",
    ),
    mutant(
        "verification-trusts-names",
        "A verification counts objects as intact without comparing their content.",
        "Damaged objects are found and replaced: a destination loses the newest state",
    ),
    mutant(
        "healing-from-a-damaged-source",
        "The replacement of a lost or damaged object is copied without being verified.",
        "Objects that a node creates at a destination are intact",
    ),
    mutant(
        "resume-on-changed-salts",
        "The agent continues although the WAL was restarted while it was away.",
        "Never a wrong database; no acknowledged write is lost",
    ),
    mutant(
        "lost-tail-not-noticed",
        "The agent continues although the source lost transactions that were already shipped.",
        "Never a wrong database",
    ),
    mutant(
        "replaced-database-not-noticed",
        "The agent continues although there is another file at the database's path.",
        "Never a wrong database; no acknowledged write is lost",
    ),
    mutant(
        "wal-released-before-captured",
        "The agent releases its guard between two reads, and takes a restarted WAL for captured.",
        "Never a wrong database; no acknowledged write is lost",
    ),
    mutant(
        "wal-never-let-go",
        "The agent prevents a restart of the WAL although it has captured all of it.",
        "The application is left alone: its disk fills up",
    ),
    mutant(
        "wal-limit-ignored",
        "While the cluster is unreachable, the agent keeps every transaction in the WAL, however long it gets.",
        "The application is left alone: its disk fills up",
    ),
    mutant(
        "timestamp-from-the-agents-clock",
        "The agent stamps transactions with its machine's wall clock.",
        "Commit times are the cluster's",
    ),
    mutant(
        "agent-acknowledges-before-quorum",
        "The agent treats what it has sent as acknowledged.",
        "No acknowledged write is lost",
    ),
    mutant(
        "fenced-file-is-fine",
        "An agent does not report a file that another agent has taken over.",
        "Green means safe",
    ),
    mutant("refused-file-is-fine", "An agent does not report a file that the cluster refuses.", "Green means safe"),
    mutant(
        "unusable-file-is-fine",
        "An agent does not report a file that it cannot use, such as one that is not in WAL mode.",
        "Green means safe",
    ),
    mutant(
        "fenced-uploads-count",
        "What a fenced uploader uploads counts as safe, and its state as healthy.",
        "Green means safe",
    ),
    mutant("absent-machines-are-fine", "Listed machines that never joined are no problem.", "Green means safe"),
    mutant(
        "first-agent-hides-others",
        "The status names 50 unshipped files in all, first those of the agent with the lowest id.",
        "Green means safe",
    ),
    mutant(
        "no-destination-is-fine",
        "Without a destination, health is green, and there are receipts of all destinations.",
        "Green means safe",
    ),
    mutant(
        "wait-at-agent-not-counted",
        "The time that commits wait at the agent does not count towards the lag.",
        "Green means safe",
    ),
];

/// Mutants that only the chaos harness looks for, because they need an operator, tokens or alerts
/// (`chaos/src/cli/mutants.rs`).
#[cfg(test)]
const OF_CHAOS: [&str; 4] =
    ["alerts-miss-files", "removed-node-still-heard", "streams-outlive-their-token", "token-for-any-database"];

/// Mutants that a test next to their code finds, if `SEAWALL_MUTANTS` names them: the simulator's databases are too small.
#[cfg(test)]
const OF_TESTS: [&str; 1] = ["difference-from-any-state"];

/// Finds a mutant by name.
pub fn find(name: &str) -> Option<&'static Mutant> {
    MUTANTS.iter().find(|mutant| mutant.name == name)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::rare_paths::tests::names_in_sources;

    #[test]
    fn the_list_is_what_the_sources_name() {
        let names = MUTANTS.iter().map(|mutant| mutant.name).chain(OF_CHAOS).chain(OF_TESTS);
        let listed: BTreeSet<String> = names.map(str::to_owned).collect();
        assert_eq!(listed, names_in_sources("mutant"));
        assert_eq!(listed.len(), MUTANTS.len() + OF_CHAOS.len() + OF_TESTS.len());
        assert!(find("ack-before-fsync").is_some() && find("none").is_none());
    }
}
