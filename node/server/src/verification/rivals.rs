//! Notices other clusters that upload a database to the same destination.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall_host::time::Instant;
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1;

/// How the lineages of others have changed at a destination, while this node leads. Names are enough for that, so it
/// works where nodes cannot read the objects.
#[derive(Debug, Default)]
pub(super) struct Rivals {
    /// The cluster's own, which changes if the database is removed and comes back.
    own: Option<Lineage>,
    /// The last txid of each; `None` before the first listing.
    seen: Option<BTreeMap<Lineage, Txid>>,
    /// When each was last seen to have grown.
    grown: BTreeMap<Lineage, Instant>,
}

impl Rivals {
    /// Takes in the `names` of a listing, and says whether any lineage but the cluster's `own` has changed.
    pub(super) fn observe(&mut self, names: &[ObjectName], own: Lineage, now: Instant) -> bool {
        if self.own != Some(own) {
            *self = Self { own: Some(own), ..Self::default() };
        }
        let mut others = BTreeMap::new();
        for name in names.iter().filter(|name| name.lineage != own) {
            let last = others.entry(name.lineage).or_insert(name.last);
            *last = name.last.max(*last);
        }
        if let Some(seen) = &self.seen {
            let grown = others.iter().filter(|(lineage, last)| seen.get(lineage) < Some(last));
            self.grown.extend(grown.map(|(lineage, _)| (*lineage, now)));
        }
        self.grown.retain(|lineage, _| others.contains_key(lineage));
        let has_changed = self.seen.take().unwrap_or_default() != others;
        self.seen = Some(others);
        has_changed
    }

    /// Those that seem to be in the way of the cluster's own lineage, which continues `parent`: they are earlier,
    /// have grown within `period`, and the cluster did not restore their newest state. The records tell of later ones.
    pub(super) fn in_the_way(&self, parent: Option<v1::State>, period: Duration, now: Instant) -> Vec<Lineage> {
        let parent = parent.unwrap_or_default();
        let is_in_the_way = |other: &Lineage| {
            let is_alive = self.grown.get(other).is_some_and(|at| now - *at <= period);
            is_alive && !parent.fenced && Some(*other) < self.own
        };
        self.seen.iter().flat_map(BTreeMap::keys).copied().filter(is_in_the_way).collect()
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::checksum::Checksum;
    use seawall_proto::object_name::Level;

    use super::*;

    /// Shows `rivals` these lineages and txids. The cluster's own lineage is 5, and continues 2. Returns whether others
    /// have changed, and which are in the way.
    fn look(rivals: &mut Rivals, seconds: u64, fenced: bool, objects: &[(u64, u64)]) -> (bool, Vec<u64>) {
        let name = |&(lineage, txid): &(u64, u64)| {
            let (lineage, txid, checksum_after) = (Lineage(lineage), Txid(txid), Checksum(0));
            ObjectName { lineage, level: Level::Log, first: txid, last: txid, checksum_after, base: None }
        };
        let now = Instant::from_nanos(seconds * 1_000_000_000);
        let has_changed = rivals.observe(&objects.iter().map(name).collect::<Vec<_>>(), Lineage(5), now);
        let parent = Some(v1::State { lineage: 2, fenced, ..v1::State::default() });
        (has_changed, rivals.in_the_way(parent, Duration::from_secs(10), now).iter().map(|other| other.0).collect())
    }

    #[test]
    fn an_ancestor_is_in_the_way_for_a_while_after_it_has_grown() {
        let rivals = &mut Rivals::default();
        assert_eq!(look(rivals, 0, false, &[(1, 9), (2, 3), (2, 4), (5, 1)]), (true, vec![]));
        assert_eq!(look(rivals, 1, false, &[(1, 9), (2, 4), (5, 2)]), (false, vec![]));
        assert_eq!(look(rivals, 2, false, &[(1, 9), (2, 5)]), (true, vec![2]));
        assert_eq!(look(rivals, 13, false, &[(1, 9), (2, 5)]), (false, vec![]));
    }

    #[test]
    fn a_machine_that_has_not_taken_over_minds_only_earlier_lineages_that_grow() {
        let rivals = &mut Rivals::default();
        look(rivals, 0, false, &[(2, 4), (3, 1), (7, 1)]);
        look(rivals, 1, false, &[(2, 5), (3, 1), (7, 2)]);
        let parent = Some(v1::State { lineage: 2, ..v1::State::default() });
        assert_eq!(
            rivals.in_the_way(parent, Duration::from_secs(10), Instant::from_nanos(2_000_000_000)),
            [Lineage(2)]
        );
    }

    #[test]
    fn no_lineage_is_in_the_way_of_one_that_restored_its_newest_state() {
        let rivals = &mut Rivals::default();
        look(rivals, 0, true, &[(2, 4), (3, 1), (7, 1)]);
        assert_eq!(look(rivals, 1, true, &[(2, 5), (3, 2), (7, 1)]).1, [0; 0]);
        assert_eq!(look(rivals, 20, false, &[(2, 5)]), (true, vec![]), "somebody has deleted them");
    }
}
