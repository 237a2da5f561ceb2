//! Clusters that share a destination do not touch each other's lineages there.
//!
//! Source: ADR 20: a cluster leaves the lineages of others alone, and no two clusters have the same one.

use std::collections::BTreeSet;

use seawall_proto::object_name::GENERATIONS;
use seawall_proto::position::{Lineage, Position};

/// Checks that none of a cluster's lineages belonged to another cluster before.
///
/// # Errors
/// Names the lineage that did.
pub fn check_unique(own: &BTreeSet<Lineage>, others: &BTreeSet<Lineage>) -> Result<(), String> {
    match own.intersection(others).next() {
        None => Ok(()),
        Some(lineage) => Err(format!("lineage {lineage} belonged to another cluster before")),
    }
}

/// Checks that the object `name`, which a cluster has created, replaced or deleted, belongs to one of its `own`
/// lineages, or is a record.
///
/// # Errors
/// If it belongs to another one.
pub fn check_touched(name: &str, own: &BTreeSet<Lineage>) -> Result<(), String> {
    let lineage = name.split_once("/@").and_then(|(_, object)| object.split('/').next()?.parse::<Lineage>().ok());
    match lineage {
        Some(lineage) if own.contains(&lineage) => Ok(()),
        None if name.contains(GENERATIONS) => Ok(()),
        _ => Err(format!("{name} was touched by a cluster that has only the lineages {own:?}")),
    }
}

/// Checks the restore of the newest state if two lineages continued in parallel: it must fail with an error that names
/// `both` and how to choose one.
///
/// # Errors
/// If it returned something else.
pub fn check_fork(answer: &Result<Position, String>, both: [Lineage; 2]) -> Result<(), String> {
    match answer {
        Err(error) if error.contains("--lineage") && both.iter().all(|it| error.contains(&it.to_string())) => Ok(()),
        Err(error) => Err(format!("{} and {} continued in parallel, but the error is: {error}", both[0], both[1])),
        Ok(given) => {
            Err(format!("{} and {} continued in parallel, but the restore returned {given}", both[0], both[1]))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracles::testing::position;

    fn lineages(numbers: &[u64]) -> BTreeSet<Lineage> {
        numbers.iter().copied().map(Lineage).collect()
    }

    #[test]
    fn a_lineage_has_one_cluster() {
        assert_eq!(check_unique(&lineages(&[3, 4]), &lineages(&[1, 2])), Ok(()));
        assert!(check_unique(&lineages(&[2, 3]), &lineages(&[1, 2])).unwrap_err().contains("lineage 2"));
    }

    #[test]
    fn a_cluster_touches_objects_of_its_own_lineages_only() {
        let own = lineages(&[2]);
        assert_eq!(check_touched("host/app/@2/origin", &own), Ok(()));
        assert_eq!(check_touched("app/@2/0/1-2-3.seg", &own), Ok(()));
        assert!(check_touched("app/@1/0/1-2-3.seg", &own).is_err());
        assert!(check_touched("something", &own).is_err());
    }

    #[test]
    fn a_fork_is_an_error_that_names_both_sides() {
        let both = [Lineage(2), Lineage(3)];
        let refused = |text: &str| check_fork(&Err(text.to_owned()), both);
        assert_eq!(refused("choose one with --lineage: 2, 3"), Ok(()));
        assert!(refused("choose one with --lineage: 2").is_err());
        assert!(refused("2 and 3 are damaged").is_err());
        assert!(check_fork(&Ok(position(3, 1, 1)), both).is_err());
    }
}
