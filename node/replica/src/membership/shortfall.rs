//! Whether a node has enough to vote, and to lead.

use std::collections::BTreeMap;

use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};

/// What the cluster has of one database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseNeed {
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// The newest state.
    pub head: Txid,
    /// The txid after which the leader's log has everything.
    pub held_after: Txid,
    /// The watermark of each destination that is not detached, by name.
    pub watermarks: BTreeMap<String, Txid>,
}

/// What a node reports about one database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedDatabase {
    /// The incarnation that it knows.
    pub incarnation: Incarnation,
    /// How far its image is folded.
    pub image: Txid,
    /// The txid after which its log has everything.
    pub held_after: Txid,
}

/// What a node lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shortfall {
    /// Databases that it cannot rebuild, and why.
    pub missing: Vec<String>,
    /// Log that destinations still need, but this node does not have.
    pub gaps: Vec<String>,
    /// How many databases it can rebuild.
    pub held: usize,
}

/// What a node lacks of `needs`.
///
/// An image and the log after it are enough to rebuild a database, however far the image is folded. A destination
/// continues from its watermark: a leader should have the log from there on, unless the current one does not have it
/// either.
pub fn shortfall(
    needs: &BTreeMap<DatabaseName, DatabaseNeed>,
    held: &BTreeMap<DatabaseName, ReportedDatabase>,
) -> Shortfall {
    let mut shortfall = Shortfall::default();
    for (name, need) in needs {
        let Some(held) = held.get(name).filter(|held| held.incarnation == need.incarnation) else {
            shortfall.missing.push(format!("{name}: the node does not know it yet"));
            continue;
        };
        if held.image < held.held_after && need.head > Txid::NONE {
            let (image, after) = (held.image, held.held_after);
            shortfall.missing.push(format!("{name}: its image is at txid {image}, but its log begins after {after}"));
        } else {
            shortfall.held += 1;
        }
        for (destination, watermark) in &need.watermarks {
            let needed = (*watermark).max(need.held_after);
            if held.held_after > needed && need.head > needed {
                shortfall.gaps.push(format!(
                    "{name}: destination {destination} is at txid {watermark}, but the node's log begins after {}",
                    held.held_after
                ));
            }
        }
    }
    shortfall
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shortfall_of(image: u64, held_after: u64, watermark: u64, leader_after: u64) -> Shortfall {
        let name: DatabaseName = "app".parse().unwrap();
        let need = DatabaseNeed {
            incarnation: Incarnation(1),
            head: Txid(100),
            held_after: Txid(leader_after),
            watermarks: BTreeMap::from([("s3".to_owned(), Txid(watermark))]),
        };
        let held = ReportedDatabase { incarnation: Incarnation(1), image: Txid(image), held_after: Txid(held_after) };
        shortfall(&BTreeMap::from([(name.clone(), need)]), &BTreeMap::from([(name, held)]))
    }

    #[test]
    fn an_image_and_the_log_after_it_rebuild_a_database() {
        assert_eq!(shortfall_of(60, 60, 100, 0), Shortfall { held: 1, ..Shortfall::default() });
        assert_eq!(shortfall_of(0, 0, 100, 0), Shortfall { held: 1, ..Shortfall::default() });
        let behind = shortfall_of(59, 60, 100, 0);
        assert_eq!((behind.held, behind.missing.len(), behind.gaps.len()), (0, 1, 0));
    }

    #[test]
    fn a_destination_that_is_behind_needs_the_log_from_its_watermark_on() {
        assert_eq!(shortfall_of(60, 60, 60, 0).gaps, Vec::<String>::new());
        assert_eq!(shortfall_of(60, 60, 59, 0).gaps.len(), 1);
        // The leader does not have it either.
        assert_eq!(shortfall_of(60, 60, 59, 60).gaps, Vec::<String>::new());
    }

    #[test]
    fn a_database_of_an_older_history_is_missing() {
        let name: DatabaseName = "app".parse().unwrap();
        let need = DatabaseNeed {
            incarnation: Incarnation(2),
            head: Txid::NONE,
            held_after: Txid::NONE,
            watermarks: BTreeMap::new(),
        };
        let held = ReportedDatabase { incarnation: Incarnation(1), image: Txid(9), held_after: Txid::NONE };
        let needs = BTreeMap::from([(name.clone(), need)]);
        assert_eq!(shortfall(&needs, &BTreeMap::from([(name.clone(), held)])).missing.len(), 1);
        let held = ReportedDatabase { incarnation: Incarnation(2), image: Txid::NONE, ..held };
        assert_eq!(shortfall(&needs, &BTreeMap::from([(name, held)])), Shortfall { held: 1, ..Shortfall::default() });
        assert_eq!(shortfall(&needs, &BTreeMap::new()).missing.len(), 1);
    }
}
