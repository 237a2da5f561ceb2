//! Clusters that share a destination have one history there, and only its owner deletes.
//!
//! Source: ADR 34, "whoever has started last owns the whole history", and "the newest state includes all the others. If
//! none does, a restore names them and fails".

use std::time::Duration;

use seawall_history::GenerationId;
use seawall_proto::object_name::{ObjectName, number_of_record};
use seawall_proto::position::Position;

use crate::destination::{Change, JournalEntry};
use crate::world::Machine;

/// How long it may take from a check of the records to the last deletion.
const UNDER_WAY: Duration = Duration::from_secs(2);

/// Checks that the `nodes` of a cluster have deleted no segment in `folder` while another cluster had started after their
/// last record. The `journal` is that of the destination.
///
/// # Errors
/// Names the segment.
pub fn check_deletions(journal: &[JournalEntry], folder: &str, nodes: &[Machine]) -> Result<(), String> {
    let (mut own, mut ousted) = (0, None);
    for JournalEntry { at, by, name, change } in journal {
        let Some(object) = name.strip_prefix(folder) else { continue };
        match (change, nodes.contains(by), object.parse::<ObjectName>(), number_of_record(object)) {
            (Change::Created { .. } | Change::Replaced { .. }, true, _, Some(number)) => (own, ousted) = (number, None),
            (Change::Created { .. }, false, Ok(segment), _) if segment.start > own => ousted = ousted.or(Some(*at)),
            (Change::Deleted { .. }, true, Ok(_), _) if ousted.is_some_and(|since| since + UNDER_WAY < *at) => {
                return Err(format!(
                    "{by} deleted {name} at {at:?}, but another cluster had started after record {own}"
                ));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks the restore of the newest state from destinations that have diverged: it must fail with an error that names
/// `both` generations.
///
/// # Errors
/// If it returned something else.
pub fn check_diverged(answer: &Result<Position, String>, both: [GenerationId; 2]) -> Result<(), String> {
    let [one, other] = both;
    match answer {
        Err(error) if both.iter().all(|it| error.contains(&it.to_string())) => Ok(()),
        Err(error) => Err(format!("{one} and {other} have diverged, but the error is: {error}")),
        Ok(given) => Err(format!("{one} and {other} have diverged, but the restore returned {given}")),
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::checksum::Checksum;
    use seawall_proto::object_name::{Level, record_name};
    use seawall_proto::position::Txid;

    use super::*;
    use crate::oracles::testing::position;

    #[test]
    fn a_cluster_deletes_only_until_another_one_starts() {
        let (own, other, created) = (Machine(1), Machine(2), Change::Created { size: 1, hash: 1 });
        let entry = |at, by, name: String, change| JournalEntry {
            at: Duration::from_secs(at),
            by,
            name: format!("app/{name}"),
            change,
        };
        let segment = |start| {
            ObjectName { level: Level::Log, first: Txid(1), last: Txid(1), start, checksum_after: Checksum(1) }
                .to_string()
        };
        let check = |start, at| {
            let deletion = entry(at, own, segment(2), Change::Deleted { size: 1 });
            let journal = [entry(1, own, record_name(4), created), entry(2, other, segment(start), created), deletion];
            check_deletions(&journal, "app/", &[own])
        };
        assert_eq!((check(2, 9), check(6, 3)), (Ok(()), Ok(())));
        assert!(check(6, 9).unwrap_err().contains("after record 4"));
    }

    #[test]
    fn diverged_states_are_an_error_that_names_both() {
        let both = [GenerationId(2), GenerationId(3)];
        assert_eq!(check_diverged(&Err(format!("{} or {}", both[0], both[1])), both), Ok(()));
        assert!(check_diverged(&Err(both[0].to_string()), both).is_err());
        assert!(check_diverged(&Ok(position(1, 1)), both).is_err());
    }
}
