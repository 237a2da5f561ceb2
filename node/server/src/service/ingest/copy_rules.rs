//! Decides which copy of a database the cluster follows, so that an older copy that turns up elsewhere does not become
//! the newest state by itself. No I/O.

use seawall_host::probe::mutant;
use seawall_host::random;
use seawall_proto::position::Txid;
use seawall_proto::v1;
use seawall_replica::state::DatabaseView;

use crate::fanout::shown_label;

/// The copy that the cluster has followed so far is acceptable, whatever happened to it. Another one must have the
/// newest state, or must have been restored from it. After a recovery, that state may be only at a destination.
pub(super) fn is_acceptable(
    view: &DatabaseView,
    last_change: Txid,
    claim: &v1::ClaimRequest,
    is_shipping: bool,
) -> bool {
    let ahead = view.lost_txid();
    let last_change = last_change.max(ahead.unwrap_or_default());
    // The lost nodes may have followed a copy that this one has never heard of.
    let has_lost_commits = |state: &v1::Head| {
        claim.followed_in().is_some()
            && state.lineage == view.head.lineage
            && ahead.is_some_and(|ahead| state.txid >= ahead.0)
    };
    let is_newest = |noted: v1::State| {
        noted.lineage == view.head.lineage && (last_change.0.max(1)..=view.head.txid).contains(&noted.txid)
    };
    view.head.txid == 0
        || claim.new_lineage
        || mutant("old-copy-followed")
        // The application has replaced the file while the agent was running.
        || view.agent_id == claim.agent_id && view.agent_id != 0
        || claim.checksum == Some(view.head.checksum) && ahead.is_none()
        || claim.last_state.as_ref().is_some_and(has_lost_commits)
        || claim.noted.is_some_and(is_newest)
        || claim.file.is_some_and(|file| file.copy != 0 && file.copy == view.displaced_copy)
        || is_followed(view, last_change, claim, is_shipping)
}

/// Whether the claimed file is the one that the cluster has followed so far, or has taken its place.
fn is_followed(view: &DatabaseView, last_change: Txid, claim: &v1::ClaimRequest, is_shipping: bool) -> bool {
    // Early agents did not say which file they ship.
    let (Some(known), Some(claimed)) = (view.file, claim.file) else { return true };
    let is_place = is_same_place(view, claim) && !mutant("host-known-by-its-file-alone");
    if known.copy == 0 || claimed.copy == 0 {
        // Some file systems cannot store the number in the file. Then the location decides.
        return is_place || is_same_file(view.file, claim.file);
    }
    // A machine may be reset to a state before its file was replaced. Another machine may have the same name.
    if is_place && (known.machine != 0 && known.machine == claimed.machine || lacks_new_number(known, claimed)) {
        return true;
    }
    // Duplicates and snapshots have the number too. They do not replace an original that is still in use.
    let is_of_earlier = claim.followed_in().is_some_and(|lineage| lineage.0 != view.head.lineage);
    let has_rival = (is_shipping || is_of_earlier) && is_elsewhere(known, claimed);
    let is_stale = |moved: v1::Move| {
        if moved.is_duplicate {
            // Its note may be newer than its content, unless it was made after the agent had stopped.
            let is_early = Txid(moved.stopped_at) < last_change && !mutant("stale-duplicate-taken-for-a-move");
            is_early || claim.is_superseded
        } else {
            // A disk usually moves because its machine has died.
            claim.reached != Some(view.head.checksum) && !mutant("snapshot-taken-for-its-disk")
        }
    };
    // The txids and times of another lineage say nothing.
    let is_outdated = move_of(view, claim).is_some_and(|moved| is_of_earlier || is_stale(moved));
    has_number(known, claimed) && !has_rival && !is_outdated
}

/// How the claimed file has moved from where the known one is: mostly, as its note says.
fn move_of(view: &DatabaseView, claim: &v1::ClaimRequest) -> Option<v1::Move> {
    let (known, claimed) = (view.file?, claim.file?);
    let [known_path, path] =
        [&view.agent_label, &claim.agent_label].map(|label| label.split_once(':').map(|(_, path)| path));
    if known.boot != 0 && known.boot == claimed.boot && known_path == path && is_same_file(view.file, claim.file) {
        // A new container has another host name, but a backup that was put back there has not moved.
        return None;
    }
    if claim.noted.is_some_and(|noted| noted.txid > 0 && noted.lineage != view.head.lineage) {
        // Somebody has restored another history over it.
        return None;
    }
    // The original or a snapshot of it may have moved instead, or the note may be too old to name a place.
    let is_left_behind = !is_same_place(view, claim) && claim.followed_in().is_some();
    let is_duplicate = known.inode != claimed.inode;
    claim.moved.or(is_left_behind.then(|| v1::Move { is_duplicate, ..v1::Move::default() }))
}

/// Whether the claimed file has the host name and the path of the known one.
pub fn is_same_place(view: &DatabaseView, claim: &v1::ClaimRequest) -> bool {
    view.agent_label == shown_label(&claim.agent_label)
}

/// Whether the claimed file is another one than the known, or on another machine.
fn is_elsewhere(known: v1::FileId, claimed: v1::FileId) -> bool {
    (known.machine, known.file_system, known.inode) != (claimed.machine, claimed.file_system, claimed.inode)
}

/// Whether the claimed file is the known one, whose note has missed the number that it got after a move.
fn lacks_new_number(known: v1::FileId, claimed: v1::FileId) -> bool {
    claimed.copy != 0 && claimed.copy == known.former_copy && !is_elsewhere(known, claimed)
}

/// Whether the claimed file has the number of the known one, or should have.
fn has_number(known: v1::FileId, claimed: v1::FileId) -> bool {
    known.copy == claimed.copy || lacks_new_number(known, claimed)
}

/// The claimed file, with the number that identifies it from now on, wherever it turns up. It gets a new one if it has
/// none, or is not where the last one was: a file with the old number may be left behind, even on a disk that looks
/// the same. And only a new number shows destinations that the original is followed again, after a clone that
/// committed nothing.
pub(super) fn numbered(view: Option<&DatabaseView>, claim: &v1::ClaimRequest) -> Option<v1::FileId> {
    let claimed = claim.file?;
    let has_new_place = view.is_some_and(|view| !is_same_place(view, claim) && move_of(view, claim).is_some());
    let (copy, former_copy) = match view.and_then(|view| view.file) {
        _ if claimed.copy == 0 => (random::u64(), 0),
        // The next cluster must not take it for the file that it has replaced.
        None if claim.followed_in().is_none() => (random::u64(), claimed.copy),
        Some(known) if has_new_place || has_number(known, claimed) && is_elsewhere(known, claimed) => {
            (random::u64(), claimed.copy)
        }
        Some(known) if lacks_new_number(known, claimed) => (known.copy, known.former_copy),
        _ => (claimed.copy, 0),
    };
    Some(v1::FileId { copy, former_copy, ..claimed })
}

/// The copy that may come back if `claim` is granted; 0 if there is none. An old copy that still has the newest state
/// is followed like any other. But nobody has chosen it, and the application may go on with the one that it displaces.
pub(super) fn displaced_by(view: &DatabaseView, claim: &v1::ClaimRequest) -> u64 {
    let (Some(known), Some(claimed)) = (view.file, claim.file) else { return 0 };
    let was_followed = claim.followed_in().is_some();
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use seawall_proto::position::Epoch;

    use super::*;

    /// The newest state is txid 9, after a skip.
    fn may_follow(view: &DatabaseView, claim: &v1::ClaimRequest, is_shipping: bool) -> bool {
        is_acceptable(view, Txid(8), claim, is_shipping)
    }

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
            forced_in: Epoch(0),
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
    fn the_newest_state_of_a_recovered_cluster_may_be_at_a_destination() {
        let ahead = Some(v1::Ahead { txid: 8, head: 9, epoch: 1 });
        let destinations = [("s3".to_owned(), v1::DestinationProgress { ahead, ..Default::default() })].into();
        let view = DatabaseView { destinations, ..view(7) };
        let accepts = |noted_txid, shipped_txid, checksum| {
            let noted = Some(v1::State { lineage: 5, txid: noted_txid, ..v1::State::default() });
            let last_state = Some(v1::Head { lineage: 5, txid: shipped_txid, ..v1::Head::default() });
            let claim = v1::ClaimRequest { noted, last_state, checksum, ..claim("two:/app.db", file(2, 8)) };
            is_acceptable(&view, Txid(3), &claim, false)
        };
        assert!(accepts(0, 8, None) && !accepts(0, 7, None), "a copy that the lost nodes followed");
        assert!(accepts(8, 8, None) && !accepts(3, 3, None), "a restored one");
        assert!(!accepts(0, 3, Some(99)), "it only has what this node has");
    }

    #[test]
    fn the_copy_that_was_followed_may_be_whatever_it_holds() {
        let may_follow = |known, agent_label, file| may_follow(&view(known), &claim(agent_label, file), false);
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
        let may_follow = |agent_label, file| may_follow(&view(7), &claim(agent_label, file), true);
        assert!(!may_follow("two:/app.db", file(4, 7)));
        assert!(may_follow("other-container:/app.db", file(1, 7)), "the same file");
        assert!(may_follow("one:/app.db", file(4, 7)), "it was put in the place of the original");
        let noted = Some(v1::State { lineage: 4, ..v1::State::default() });
        let of_earlier_lineage = v1::ClaimRequest { noted, ..claim("two:/app.db", file(4, 7)) };
        assert!(!self::may_follow(&view(7), &of_earlier_lineage, false));
        let noted = Some(v1::State { lineage: 4, txid: 3, ..v1::State::default() });
        let restored_in_place = v1::ClaimRequest { noted, ..claim("two:/app.db", file(4, 7)) };
        assert!(self::may_follow(&view(7), &restored_in_place, false));
    }

    #[test]
    fn a_file_that_has_moved_must_not_be_older_than_the_last_change() {
        let moved = |is_duplicate, stopped_at, reached| v1::ClaimRequest {
            noted: Some(v1::State { lineage: 5, ..v1::State::default() }),
            moved: Some(v1::Move { is_duplicate, stopped_at }),
            reached: Some(reached),
            ..claim("two:/app.db", file(1, 7))
        };
        assert!(may_follow(&view(7), &moved(true, 8, 0), false));
        assert!(!may_follow(&view(7), &moved(true, 7, 99), false));
        assert!(may_follow(&view(7), &moved(false, 0, 99), false), "its disk has outlived its machine");
        assert!(!may_follow(&view(7), &moved(false, 9, 98), false), "a snapshot of that disk");
        let noted = Some(v1::State { lineage: 4, ..v1::State::default() });
        let before_a_loss = v1::ClaimRequest { noted, ..moved(true, 500, 0) };
        assert!(!may_follow(&view(7), &before_a_loss, false), "txids of another lineage say nothing");
        let booted = file(1, 7).map(|file| v1::FileId { boot: 3, ..file });
        let put_back = v1::ClaimRequest { file: booted, ..moved(false, 0, 0) };
        assert!(may_follow(&DatabaseView { file: booted, ..view(7) }, &put_back, false), "in a new container");
        let mounted = v1::ClaimRequest { agent_label: "two:/mnt/app.db".to_owned(), ..put_back };
        assert!(!may_follow(&DatabaseView { file: booted, ..view(7) }, &mounted, false), "a snapshot next to its disk");
        let unaware = v1::ClaimRequest { file: file(4, 7), moved: None, ..moved(true, 0, 0) };
        assert!(!may_follow(&view(7), &unaware, false), "a duplicate at the place that the original has left");
        let left = |reached| v1::ClaimRequest { moved: None, ..moved(false, 0, reached) };
        assert!(!may_follow(&view(7), &left(98), false), "a disk whose snapshot has gone on");
        assert!(may_follow(&view(7), &left(99), false), "a disk whose snapshot has committed nothing");
        let waited = v1::ClaimRequest { is_superseded: true, ..moved(true, 9, 0) };
        assert!(!may_follow(&view(7), &waited, false), "the original's agent is only restarting");
    }

    #[test]
    fn a_moved_file_is_known_even_if_its_new_number_does_not_reach_it() {
        seawall_host::real::install();
        let (left_behind, moved) = (file(1, 7), file(4, 7));
        let known = numbered(Some(&view(7)), &claim("one:/app.db", moved));
        assert_ne!(known.unwrap().copy, 7);
        let view = DatabaseView { file: known, ..view(7) };
        assert_eq!(numbered(Some(&view), &claim("one:/app.db", moved)), known);
        assert!(may_follow(&view, &claim("three:/app.db", moved), false));
        assert!(!may_follow(&view, &claim("three:/app.db", left_behind), false));
    }

    #[test]
    fn a_clone_with_the_same_machine_id_gets_its_own_number() {
        seawall_host::real::install();
        let noted = Some(v1::State { lineage: 5, ..v1::State::default() });
        let original = v1::ClaimRequest { noted, ..claim("one:/app.db", file(1, 7)) };
        assert_eq!(numbered(Some(&view(7)), &original), file(1, 7));
        let clone = v1::ClaimRequest { noted, moved: Some(v1::Move::default()), ..claim("two:/app.db", file(1, 7)) };
        let known = numbered(Some(&view(7)), &clone);
        assert_ne!(known.unwrap().copy, 7);
        let view = DatabaseView { file: known, agent_label: clone.agent_label.clone(), ..view(7) };
        assert!(may_follow(&view, &clone, false), "the new number has not reached it");
        assert!(!may_follow(&view, &original, false));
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
        let other = claim("two:/app.db", file(2, 8));
        let restored = |lineage, txid| {
            let noted = Some(v1::State { lineage, txid, ..v1::State::default() });
            may_follow(&view(7), &v1::ClaimRequest { noted, ..other.clone() }, true)
        };
        assert_eq!([7, 8, 9, 10].map(|txid| restored(5, txid)), [false, true, true, false]);
        assert!(!restored(4, 9));
        assert!(may_follow(&view(7), &v1::ClaimRequest { checksum: Some(99), ..other.clone() }, true));
        assert!(!may_follow(&view(7), &v1::ClaimRequest { checksum: Some(98), ..other.clone() }, true));
        assert!(may_follow(&view(7), &v1::ClaimRequest { new_lineage: true, ..other.clone() }, true));
        assert!(may_follow(&view(7), &v1::ClaimRequest { agent_id: 1, ..other.clone() }, true));
        let released = DatabaseView { agent_id: 0, ..view(7) };
        assert!(!may_follow(&released, &v1::ClaimRequest { agent_id: 0, ..other.clone() }, false));
        let empty = DatabaseView { head: v1::Head { lineage: 5, ..v1::Head::default() }, ..view(7) };
        assert!(may_follow(&empty, &other, false), "nothing was shipped yet");
    }
}
