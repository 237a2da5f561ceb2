//! Decides which copy of a database the cluster follows, so that an older copy that turns up elsewhere does not become
//! the newest state by itself.

use seawall_host::probe::mutant;
use seawall_host::time::Instant;
use seawall_host::{random, task};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1;
use seawall_proto::v1::claim_response::OtherCopy;
use seawall_replica::consensus::Replica;
use seawall_replica::state::{DatabaseView, SegmentRecord};
use tonic::Status;

use super::Shared;
use crate::fanout::{CopyStatus, FollowedCopy};

/// Records to read at a time in search of a state.
const RECORDS_AT_A_TIME: usize = 1000;
/// Records to read at most.
const MAX_RECORDS: usize = 100_000;

/// Whether the cluster may follow the claimed copy. It may if this is the copy that it has followed so far, whatever
/// happened to it. Another copy must have the newest state, or must have been restored from it (`is_noted`).
///
/// Some programs copy a file with its number. Such a duplicate counts as the original only if it was made after the
/// original's agent had stopped at the newest state, and that agent has not come back: it neither `is_shipping`, nor has
/// kept the duplicate waiting.
fn may_follow(view: &DatabaseView, claim: &v1::ClaimRequest, is_noted: bool, is_shipping: bool) -> bool {
    view.head.txid == 0
        || claim.new_lineage
        || mutant("old-copy-followed")
        // The application has replaced the file while the agent was running.
        || view.agent_id == claim.agent_id
        || claim.checksum == Some(view.head.checksum)
        || is_noted
        || claim.file.is_some_and(|file| file.copy != 0 && file.copy == view.displaced_copy)
        || match (view.file, claim.file) {
            (Some(known), Some(claimed)) => {
                let is_place = view.agent_label == claim.agent_label && !mutant("host-known-by-its-file-alone");
                if known.copy != 0 && claimed.copy != 0 {
                    // A machine may be reset to a state before its file was replaced. Another machine may have the same
                    // name.
                    let is_machine = known.machine != 0 && known.machine == claimed.machine;
                    let is_of_earlier = followed_copy(claim).is_some_and(|copy| copy.lineage.0 != view.head.lineage);
                    // Some file systems have other inodes after each mount, and some containers have no machine id.
                    let has_moved = known.inode != claimed.inode && !(is_place && known.machine == claimed.machine);
                    let is_fresh = claimed.stopped_at == view.head.txid && !claim.is_superseded
                        || followed_copy(claim).is_none()
                        || mutant("stale-duplicate-taken-for-a-move");
                    let may_be_stale = has_moved && !is_fresh;
                    let is_duplicate = may_be_stale || (is_shipping || is_of_earlier) && is_elsewhere(known, claimed);
                    let has_number = known.copy == claimed.copy && !is_duplicate;
                    has_number || lacks_new_number(known, claimed) || is_place && is_machine
                } else {
                    // Some file systems cannot store the number in the file. Then the location decides.
                    is_place || (known.file_system, known.inode) == (claimed.file_system, claimed.inode)
                }
            }
            // Early agents did not say which file they ship.
            _ => true,
        }
}

/// The claimed file, if a cluster has followed it.
fn followed_copy(claim: &v1::ClaimRequest) -> Option<FollowedCopy> {
    FollowedCopy::of(v1::FileNote { copy: claim.file?.copy, state: claim.noted, stopped_at: 0 })
}

/// Whether the claimed file is another one than the known, or on another machine.
fn is_elsewhere(known: v1::FileId, claimed: v1::FileId) -> bool {
    (known.machine, known.file_system, known.inode) != (claimed.machine, claimed.file_system, claimed.inode)
}

/// Whether the claimed file is the known one, whose note has missed the number that it got after a move.
fn lacks_new_number(known: v1::FileId, claimed: v1::FileId) -> bool {
    claimed.copy != 0 && claimed.copy == known.former_copy && !is_elsewhere(known, claimed)
}

/// The claimed file, with the number that identifies it from now on, wherever it turns up. It gets a new one if it has
/// none, or has been moved: the move may have left a file with the old number behind.
pub(super) fn numbered(known: Option<v1::FileId>, claimed: v1::FileId) -> v1::FileId {
    let (copy, former_copy) = match known {
        _ if claimed.copy == 0 => (random::u64(), 0),
        Some(known) if lacks_new_number(known, claimed) => (known.copy, known.former_copy),
        Some(known) if known.copy == claimed.copy && is_elsewhere(known, claimed) => (random::u64(), claimed.copy),
        _ => (claimed.copy, 0),
    };
    v1::FileId { copy, former_copy, stopped_at: 0, ..claimed }
}

/// The copy that may come back if `claim` is granted; 0 if there is none. An old copy that still has the newest state is
/// followed like any other. But nobody has chosen it, and the application may go on with the one that it displaces.
pub(super) fn displaced_by(view: &DatabaseView, claim: &v1::ClaimRequest) -> u64 {
    let (Some(known), Some(claimed)) = (view.file, claim.file) else { return 0 };
    let was_followed = followed_copy(claim).is_some();
    if claim.take_over || claim.new_lineage || !was_followed || claimed.copy == view.displaced_copy {
        0
    } else if view.displaced_copy != 0 {
        view.displaced_copy
    } else if claim.checksum == Some(view.head.checksum) {
        // An agent sends the checksum only if nothing else speaks for its copy.
        known.copy
    } else {
        0
    }
}

/// Whether the claimed file is the one that was shipped. If another was put in its place, an old WAL may still be
/// there.
pub(super) fn is_same_file(known: Option<v1::FileId>, claimed: Option<v1::FileId>) -> bool {
    match (known, claimed) {
        (Some(known), Some(claimed)) => (known.file_system, known.inode) == (claimed.file_system, claimed.inode),
        _ => true,
    }
}

/// Whether nothing has changed since the state at `txid`, according to the records after it.
fn is_unchanged_since(txid: Txid, head: &v1::Head, records: &[SegmentRecord]) -> bool {
    records.iter().all(|record| record.checksum_before == record.checksum_after)
        && records.last().map_or(txid, |record| record.last) == Txid(head.txid)
}

/// The newest segment that leads to the state with this checksum, as a head.
fn find(replica: &Replica, database: &DatabaseName, lineage: Lineage, checksum: u64) -> Option<v1::Head> {
    let (mut found, mut after, mut read) = (None, Txid::NONE, 0);
    while read < MAX_RECORDS {
        let records = replica.segments(database, lineage, after, RECORDS_AT_A_TIME);
        let Some(last) = records.last() else { break };
        (after, read) = (last.last, read + records.len());
        if let Some(record) = records.iter().rfind(|record| record.checksum_after.0 == checksum) {
            found = Some(v1::Head {
                lineage: lineage.0,
                txid: record.last.0,
                checksum,
                commit_time_ms: record.commit_time_ms,
                ..v1::Head::default()
            });
        }
    }
    found
}

impl Shared {
    /// Whether the copy that `claim` is about may be followed. `is_shipping` says whether another agent is connected.
    pub(super) fn may_follow(
        &self,
        database: &DatabaseName,
        view: &DatabaseView,
        claim: &v1::ClaimRequest,
        is_shipping: bool,
    ) -> bool {
        let noted = claim.noted.filter(|noted| noted.lineage == view.head.lineage && noted.txid > 0);
        let is_noted = noted.is_some_and(|noted| {
            let lineage = Lineage(noted.lineage);
            let records = self.replica.segments(database, lineage, Txid(noted.txid), RECORDS_AT_A_TIME);
            is_unchanged_since(Txid(noted.txid), &view.head, &records)
        });
        may_follow(view, claim, is_noted, is_shipping)
    }

    /// If this cluster has no state of the database, and the one before it followed another copy than the claimed one: the
    /// label of that copy's agent, or an empty text. Being the first to ask must not make an old copy the newest state.
    pub(super) async fn successor_before_loss(
        &self,
        database: &DatabaseName,
        claim: &v1::ClaimRequest,
    ) -> Option<String> {
        // The right agent may have claimed the database, and been interrupted during its first transaction.
        let is_undecided = self.replica.database(database).is_none_or(|view| {
            let is_rival = followed_copy(claim).is_some() && !is_same_file(view.file, claim.file);
            view.head.txid == 0 && is_rival && !mutant("empty-lineage-open-to-old-copies")
        });
        if claim.new_lineage || mutant("old-copy-followed") || !is_undecided {
            return None;
        }
        if let Some(copy) = followed_copy(claim).filter(|_| !mutant("handovers-ignored")) {
            match copy.status(&self.fanout.destinations().list(), database, &claim.agent_label).await {
                CopyStatus::Superseded(label) => return Some(label),
                // After a loss, this concerns all databases.
                CopyStatus::Unknown if self.unanswered.lock().fail(false, Instant::now()) => tracing::warn!(
                    %database,
                    "no destination answers whether this database had moved to another host: following the first copy \
                     that an agent brings"
                ),
                CopyStatus::Unknown | CopyStatus::Current => {}
            }
        }
        claim.is_superseded.then(String::new)
    }

    /// The answer to an agent whose copy the cluster does not follow.
    pub(super) async fn other_copy(
        &self,
        database: &DatabaseName,
        view: DatabaseView,
        checksum: Option<u64>,
    ) -> Result<OtherCopy, Status> {
        let (replica, database, lineage) = (self.replica.clone(), database.clone(), Lineage(view.head.lineage));
        let found = task::blocking(move || checksum.and_then(|it| find(&replica, &database, lineage, it))).await;
        let found = found.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(OtherCopy { agent_label: view.agent_label, head: Some(view.head), found })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use seawall_proto::checksum::Checksum;
    use seawall_proto::position::{Epoch, PageSize};

    use super::*;

    fn file(inode: u64, copy: u64) -> Option<v1::FileId> {
        Some(v1::FileId { file_system: 1, inode, copy, machine: 1, ..v1::FileId::default() })
    }

    fn view(copy: u64) -> DatabaseView {
        DatabaseView {
            head: v1::Head { lineage: 5, txid: 9, checksum: 99, ..v1::Head::default() },
            is_arriving: false,
            epoch: Epoch(1),
            agent_id: 1,
            agent_label: "one:/app.db".to_owned(),
            file: file(1, copy),
            displaced_copy: 6,
            claimed_at: 1,
            destinations: BTreeMap::new(),
            verifications: BTreeMap::new(),
            origin: v1::Origin::default(),
            ages: seawall_replica::state::Ages::default(),
            removal: None,
            name_key: None,
        }
    }

    fn claim(agent_label: &str, file: Option<v1::FileId>) -> v1::ClaimRequest {
        v1::ClaimRequest { agent_id: 2, agent_label: agent_label.to_owned(), file, ..v1::ClaimRequest::default() }
    }

    #[test]
    fn the_copy_that_was_followed_may_be_whatever_it_holds() {
        let may_follow = |known, agent_label, file| may_follow(&view(known), &claim(agent_label, file), false, false);
        assert!(may_follow(7, "two:/data/app.db", file(4, 7)), "its disk was given to another host");
        assert!(may_follow(7, "one:/app.db", file(1, 8)), "its machine was put back to before the file was replaced");
        let other_machine = file(1, 8).map(|file| v1::FileId { machine: 2, ..file });
        assert!(
            !may_follow(7, "one:/app.db", other_machine),
            "another took the name, and gave its file the same number"
        );
        assert!(may_follow(7, "one:/app.db", file(2, 0)), "another file was put at its path");
        assert!(may_follow(0, "two:/app.db", file(1, 0)), "a file system without attributes");
        assert!(!may_follow(0, "two:/app.db", file(2, 0)));
        assert!(!may_follow(7, "two:/app.db", file(2, 0)));
        assert!(may_follow(7, "two:/app.db", file(2, 6)), "an old copy has displaced it");
    }

    #[test]
    fn a_file_that_was_copied_with_its_number_does_not_displace_the_original_while_that_is_shipped() {
        let may_follow = |agent_label, file| may_follow(&view(7), &claim(agent_label, file), false, true);
        assert!(!may_follow("two:/app.db", file(4, 7)));
        assert!(may_follow("other-container:/app.db", file(1, 7)), "the same file");
        assert!(may_follow("one:/app.db", file(4, 7)), "it was put in the place of the original");
        let noted = Some(v1::State { lineage: 4, ..v1::State::default() });
        let of_earlier_lineage = v1::ClaimRequest { noted, ..claim("two:/app.db", file(4, 7)) };
        assert!(!super::may_follow(&view(7), &of_earlier_lineage, false, false));
        let noted = Some(v1::State { lineage: 4, txid: 3, ..v1::State::default() });
        let restored_in_place = v1::ClaimRequest { noted, ..claim("two:/app.db", file(4, 7)) };
        assert!(super::may_follow(&view(7), &restored_in_place, false, false));
    }

    #[test]
    fn a_duplicate_is_a_move_only_if_it_was_made_after_the_last_commit_was_shipped() {
        let may_follow = |file: Option<v1::FileId>, stopped_at| {
            let file = file.map(|file| v1::FileId { stopped_at, ..file });
            let noted = Some(v1::State { lineage: 5, ..v1::State::default() });
            may_follow(&view(7), &v1::ClaimRequest { noted, ..claim("two:/app.db", file) }, false, false)
        };
        assert!(may_follow(file(4, 7), 9));
        assert!(!may_follow(file(4, 7), 8) && !may_follow(file(4, 7), 0));
        let same_disk = file(1, 7).map(|file| v1::FileId { machine: 2, file_system: 2, ..file });
        assert!(may_follow(same_disk, 0), "its machine died, and the disk was given to another");

        let noted = Some(v1::State { lineage: 5, ..v1::State::default() });
        let fresh = file(4, 7).map(|file| v1::FileId { stopped_at: 9, ..file });
        let waited = v1::ClaimRequest { noted, is_superseded: true, ..claim("two:/app.db", fresh) };
        assert!(!super::may_follow(&view(7), &waited, false, false), "the original's agent is only restarting");
        let nameless = |inode| file(inode, 7).map(|file| v1::FileId { machine: 0, ..file });
        let remounted = v1::ClaimRequest { noted, ..claim("one:/app.db", nameless(4)) };
        assert!(super::may_follow(&DatabaseView { file: nameless(1), ..view(7) }, &remounted, false, false));
    }

    #[test]
    fn a_moved_file_is_known_even_if_its_new_number_does_not_reach_it() {
        seawall_host::real::install();
        let (left_behind, moved) = (file(1, 7), file(4, 7));
        let known = numbered(left_behind, moved.unwrap());
        assert_ne!(known.copy, 7);
        assert_eq!(numbered(Some(known), moved.unwrap()), known);
        let view = DatabaseView { file: Some(known), ..view(7) };
        assert!(may_follow(&view, &claim("three:/app.db", moved), false, false));
        assert!(!may_follow(&view, &claim("three:/app.db", left_behind), false, false));
    }

    #[test]
    fn only_an_old_copy_that_nobody_has_chosen_leaves_room_for_the_one_that_it_displaces() {
        let noted = |txid| Some(v1::State { lineage: 5, txid, ..v1::State::default() });
        let old = v1::ClaimRequest { noted: noted(0), checksum: Some(99), ..claim("two:/app.db", file(2, 8)) };
        let alone = DatabaseView { displaced_copy: 0, ..view(7) };
        assert_eq!(displaced_by(&alone, &old), 7);
        assert_eq!(displaced_by(&view(7), &old), 6, "a second old copy");
        assert_eq!(displaced_by(&view(7), &v1::ClaimRequest { file: file(3, 6), ..old.clone() }), 0, "it is back");
        assert_eq!(displaced_by(&alone, &v1::ClaimRequest { take_over: true, ..old.clone() }), 0);
        assert_eq!(displaced_by(&alone, &v1::ClaimRequest { noted: noted(9), ..old }), 0, "it was restored");
    }

    #[test]
    fn a_file_put_in_place_is_another_whatever_its_number() {
        assert!(is_same_file(file(1, 0), file(1, 7)) && is_same_file(None, file(1, 7)));
        assert!(!is_same_file(file(1, 7), file(2, 7)));
    }

    #[test]
    fn another_copy_has_to_continue_the_newest_state() {
        let may_follow = |view: &_, claim: &_, is_noted| may_follow(view, claim, is_noted, true);
        let other = claim("two:/app.db", file(2, 8));
        assert!(may_follow(&view(7), &other, true));
        assert!(may_follow(&view(7), &v1::ClaimRequest { checksum: Some(99), ..other.clone() }, false));
        assert!(!may_follow(&view(7), &v1::ClaimRequest { checksum: Some(98), ..other.clone() }, false));
        assert!(may_follow(&view(7), &v1::ClaimRequest { new_lineage: true, ..other.clone() }, false));
        assert!(may_follow(&view(7), &v1::ClaimRequest { agent_id: 1, ..other.clone() }, false));
        let empty = DatabaseView { head: v1::Head { lineage: 5, ..v1::Head::default() }, ..view(7) };
        assert!(may_follow(&empty, &other, false), "nothing was shipped yet");
    }

    #[test]
    fn a_state_is_as_good_as_the_newest_if_nothing_changed_since() {
        let record = |first, last, checksum_before, checksum_after| SegmentRecord {
            lineage: Lineage(5),
            epoch: Epoch(1),
            first: Txid(first),
            last: Txid(last),
            checksum_before: Checksum(checksum_before),
            checksum_after: Checksum(checksum_after),
            commit_time_ms: 0,
            page_size: PageSize::new(4096).unwrap(),
            page_count: 1,
            bytes: 100,
            entries: vec![1],
        };
        let head = view(7).head;
        assert!(is_unchanged_since(Txid(9), &head, &[]));
        assert!(!is_unchanged_since(Txid(8), &head, &[]), "what followed is forgotten");
        assert!(!is_unchanged_since(Txid(8), &head, &[record(9, 9, 98, 99)]));
        assert!(is_unchanged_since(Txid(7), &head, &[record(4, 9, 99, 99)]), "empty transactions of a recovery");
        assert!(!is_unchanged_since(Txid(6), &head, &[record(4, 7, 99, 99)]));
    }
}
