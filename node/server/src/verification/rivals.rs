//! Notices other clusters that upload a database to the same destination.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall_host::time::Instant;
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::{Lineage, Txid};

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

    /// Those that have grown within `period`.
    pub(super) fn alive(&self, period: Duration, now: Instant) -> impl Iterator<Item = Lineage> {
        self.grown.iter().filter(move |(_, at)| now - **at <= period).map(|(lineage, _)| *lineage)
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::checksum::Checksum;
    use seawall_proto::object_name::Level;

    use super::*;

    #[test]
    fn a_lineage_is_alive_for_a_while_after_it_has_grown() {
        let mut rivals = Rivals::default();
        let mut look = |seconds: u64, objects: &[(u64, u64)]| {
            let name = |&(lineage, txid): &(u64, u64)| {
                let (lineage, txid, checksum_after) = (Lineage(lineage), Txid(txid), Checksum(0));
                ObjectName { lineage, level: Level::Log, first: txid, last: txid, checksum_after, base: None }
            };
            let now = Instant::from_nanos(seconds * 1_000_000_000);
            let has_changed = rivals.observe(&objects.iter().map(name).collect::<Vec<_>>(), Lineage(5), now);
            (has_changed, rivals.alive(Duration::from_secs(10), now).map(|lineage| lineage.0).collect::<Vec<_>>())
        };
        assert_eq!(look(0, &[(1, 3), (1, 4), (5, 1)]), (true, vec![]), "what was there before");
        assert_eq!(look(1, &[(1, 4), (5, 2)]), (false, vec![]));
        assert_eq!(look(2, &[(1, 5), (7, 1)]), (true, vec![1, 7]));
        assert_eq!(look(3, &[(1, 5)]), (true, vec![1]), "somebody has deleted the other");
        assert_eq!(look(13, &[(1, 5)]), (false, vec![]));
    }
}
