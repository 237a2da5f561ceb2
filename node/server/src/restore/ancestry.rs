//! Which lineage of a database continues which. Pure.

use std::collections::{BTreeMap, BTreeSet};

use seawall_host::probe::mutant;
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1;

use super::source::SourceObject;

/// The origins of lineages, as far as they are known.
pub type Origins = BTreeMap<Lineage, v1::Origin>;

/// Adds the origins at another destination. One that was behind names an earlier state of a lineage's parent, an
/// earlier ancestor, or an earlier handover.
pub(crate) fn add_origins(known: &mut Origins, more: Origins) {
    let rank =
        |origin: &v1::Origin| (origin.parent.map(|parent| (parent.txid, origin.ancestor)), origin.handover_epoch);
    for (lineage, mut origin) in more {
        if let Some(mut other) = known.remove(&lineage) {
            if rank(&other) > rank(&origin) {
                std::mem::swap(&mut other, &mut origin);
            }
            origin.outlived_by = origin.outlived_by.max(other.outlived_by);
            let is_parent = |found: &v1::State| origin.parent.is_some_and(|parent| parent.lineage == found.lineage);
            origin.found = other.found.into_iter().chain(origin.found).max_by_key(|it| (is_parent(it), it.txid));
            origin.key = origin.key.or(other.key);
        }
        known.insert(lineage, origin);
    }
}

/// Names the parents that clusters could not find among the `segments` of one destination, because these are encrypted
/// and the file had no note: the newest lineage at that time, if one of its states was their first.
pub(super) fn find_parents(origins: &mut Origins, segments: &[(ObjectName, u64)]) {
    for origin in origins.values_mut().filter(|origin| origin.parent.is_none() && origin.first_checksum != 0) {
        let (found, checksum) = (origin.found.unwrap_or_default(), origin.first_checksum);
        let same =
            segments.iter().filter(|(name, _)| (name.lineage.0, name.checksum_after.0) == (found.lineage, checksum));
        let txid = same.map(|(name, _)| name.last.0).filter(|txid| *txid <= found.txid).max();
        origin.parent = txid.map(|txid| v1::State { txid, checksum, ..found });
    }
}

/// Notes in the `origins` of one destination which lineages have gone on there after the next one had begun. `ends` has
/// their last txids. No clock has a say in this.
pub(super) fn find_survivors(origins: &mut Origins, ends: &BTreeMap<Lineage, Txid>) {
    let has_gone_on = |found: &v1::State| ends.get(&Lineage(found.lineage)).is_some_and(|end| end.0 > found.txid);
    for origin in origins.values_mut() {
        origin.outlived_by = origin.found.filter(has_gone_on).map_or(0, |found| found.lineage);
    }
}

/// Names the ancestors in the `origins` of one destination, which has segments of the lineages in `uploaded`. Those in
/// `moved` were handed over to another copy.
///
/// A cluster may be lost before its first upload. The next lineage then continues the one before the gap, if that
/// followed the very same file from beginning to end. That is the one that it found there, unless that descends from
/// the missing one: a lower id may also belong to a later lineage, whose clocks were behind.
pub(super) fn bridge_gaps(origins: &mut Origins, uploaded: &BTreeSet<Lineage>, moved: &BTreeSet<Lineage>) {
    let ancestor_of = |origin: &v1::Origin| {
        let parent = origin.parent.filter(|parent| parent.txid == 0)?;
        let earlier = uploaded.get(&Lineage(origin.found?.lineage)).filter(|earlier| earlier.0 < parent.lineage)?;
        let began = origins.get(earlier).filter(|_| !moved.contains(earlier))?;
        let is_same_file = origin.copy != 0 && (origin.copy, &origin.agent_label) == (began.copy, &began.agent_label);
        (is_same_file && !descends(*earlier, Lineage(parent.lineage), origins)).then_some(earlier.0)
    };
    let ancestors: Vec<_> = origins.values().map(ancestor_of).collect();
    for (origin, ancestor) in origins.values_mut().zip(ancestors) {
        origin.ancestor = ancestor.unwrap_or(0);
    }
}

/// Whether the parents that `origins` name lead from `lineage` to `ancestor`.
fn descends(lineage: Lineage, ancestor: Lineage, origins: &Origins) -> bool {
    let parent = |lineage: &Lineage| Some(Lineage(origins.get(lineage)?.parent?.lineage));
    // They may form a circle.
    std::iter::successors(parent(&lineage), parent).take(origins.len()).any(|it| it == ancestor)
}

/// Whether the first lineage of a `line` claims to continue one of those after it. Then the order is a guess.
pub(super) fn is_circle(line: &[Lineage], origins: &Origins) -> bool {
    let all = line.iter().copied().collect();
    line.first().and_then(|first| parent(*first, origins, &all)).is_some_and(|parent| all.contains(&parent))
}

/// At one destination, the number of the record with which each lineage began.
pub type RecordNumbers = BTreeMap<Lineage, u64>;

/// What a source says about the origins of its lineages.
#[derive(Clone, Copy)]
pub(super) struct Ancestry<'a> {
    pub(super) objects: &'a [SourceObject],
    pub(super) origins: &'a Origins,
    pub(super) records: &'a [RecordNumbers],
}

impl Ancestry<'_> {
    /// The lineages that have objects, each after the one that it continues and after those with lower records, and
    /// otherwise in the order in which they began.
    pub(super) fn in_order(&self) -> Vec<Lineage> {
        let all: BTreeSet<Lineage> = self.objects.iter().map(|object| object.name.lineage).collect();
        let mut left = all.clone();
        // The records of these at each destination, the lowest first. That is usually the one of the oldest lineage.
        let numbers_of = |at: &RecordNumbers| left.iter().filter_map(|it| Some((*at.get(it)?, *it))).collect();
        let mut records: Vec<BTreeSet<(u64, Lineage)>> = self.records.iter().map(numbers_of).collect();
        let mut order = Vec::with_capacity(left.len());
        while let Some(oldest) = left.first().copied() {
            let has_lowest = |lineage: Lineage| {
                let places = self.records.iter().zip(&records);
                let mut numbers = places.filter_map(|(at, all)| Some((at.get(&lineage)?, all.first()?)));
                numbers.all(|(own, (lowest, _))| own == lowest)
            };
            let is_free = |lineage: &&Lineage| {
                parent(**lineage, self.origins, &all).is_none_or(|parent| !left.contains(&parent))
                    && (has_lowest(**lineage) || !left.iter().any(|other| self.has_lower_record(*other, **lineage)))
            };
            // Ignore origins that form a circle.
            let next = left.iter().find(is_free).copied().unwrap_or(oldest);
            left.remove(&next);
            for (at, all) in self.records.iter().zip(&mut records) {
                if let Some(number) = at.get(&next) {
                    all.remove(&(*number, next));
                }
            }
            order.push(next);
        }
        order
    }

    /// Whether the writer of `later` took over from that of `earlier`, and continued with everything that was
    /// acknowledged until then. Whatever else `earlier` has was never acknowledged. Or an operator chose `later`.
    pub(super) fn is_settled(&self, earlier: Lineage, later: Lineage) -> bool {
        let settles = |origin: &v1::Origin| origin.is_chosen || origin.parent.is_some_and(|parent| parent.fenced);
        self.origins.get(&later).is_some_and(settles) && self.has_lower_record(earlier, later)
    }

    /// Whether `lineage` has not started: it only has the state that it restored after its take. Its parent has that
    /// too, perhaps with newer ones.
    pub(super) fn is_unchanged_copy(&self, lineage: Lineage) -> bool {
        let parent = self.origins.get(&lineage).and_then(|origin| origin.parent);
        let Some(parent) = parent.filter(|parent| parent.fenced) else {
            return false;
        };
        let continues = |other: &v1::Origin| other.parent.is_some_and(|parent| parent.lineage == lineage.0);
        let mut own = self.objects.iter().map(|object| object.name).filter(|name| name.lineage == lineage);
        let has_it = |name: ObjectName| name.lineage.0 == parent.lineage && name.last.0 >= parent.txid;
        // Most lineages are continued by another one, which is quick to see.
        !self.origins.values().any(continues)
            // Without its origin, the parent may be encrypted for others.
            && self.origins.contains_key(&Lineage(parent.lineage))
            && self.objects.iter().any(|object| has_it(object.name))
            && own.all(|name| (name.last, name.checksum_after.0) == (Txid(1), parent.checksum))
    }

    /// Whether `lineage` has the lower record at every destination that knows both, and at least one does.
    fn has_lower_record(&self, lineage: Lineage, than: Lineage) -> bool {
        let mut both = self.records.iter().filter_map(|at| Some((at.get(&lineage)?, at.get(&than)?))).peekable();
        both.peek().is_some() && both.all(|(lower, higher)| lower < higher)
    }
}

/// `newest`, and before it the lineages in `order` that it continues.
pub(super) fn line_of(newest: Lineage, order: &[Lineage], origins: &Origins) -> Vec<Lineage> {
    let (mut line, all) = (vec![newest], order.iter().copied().collect());
    for lineage in order.iter().rev() {
        let Some(first) = line.last() else { break };
        // Clusters that numbered their lineages had one after the other, and did not record origins.
        let was_counted = first.began_ms() == 0 && lineage < first;
        if parent(*first, origins, &all) == Some(*lineage) || was_counted {
            line.push(*lineage);
        }
    }
    line.reverse();
    line
}

/// The lineage that `lineage` continues, or the one before that if it is not among `all` that have objects.
fn parent(lineage: Lineage, origins: &Origins, all: &BTreeSet<Lineage>) -> Option<Lineage> {
    let origin = origins.get(&lineage).filter(|_| !mutant("origins-ignored"))?;
    let parent = Lineage(origin.parent?.lineage);
    Some(if origin.ancestor == 0 || all.contains(&parent) { parent } else { Lineage(origin.ancestor) })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use seawall_proto::checksum::Checksum;
    use seawall_proto::object_name::Level;

    use super::*;

    fn origins(parents: &[(u64, u64)]) -> Origins {
        let origin = |(child, lineage): &(u64, u64)| {
            let parent = v1::State { lineage: *lineage, ..v1::State::default() };
            (Lineage(*child), v1::Origin { parent: Some(parent), ..v1::Origin::default() })
        };
        parents.iter().map(origin).collect()
    }

    fn object(lineage: u64, last: u64, checksum: u64) -> SourceObject {
        let (first, last, checksum_after) = (Txid(1), Txid(last), Checksum(checksum));
        let name = ObjectName { lineage: Lineage(lineage), level: Level::Log, first, last, checksum_after, base: None };
        SourceObject::listed(&Arc::from("here"), name, 1)
    }

    fn order(lineages: &[u64], parents: &[(u64, u64)]) -> Vec<u64> {
        recorded_order(lineages, parents, &[])
    }

    fn recorded_order(lineages: &[u64], parents: &[(u64, u64)], records: &[RecordNumbers]) -> Vec<u64> {
        let objects: Vec<_> = lineages.iter().map(|lineage| object(*lineage, 1, 1)).collect();
        let ancestry = Ancestry { objects: &objects, origins: &origins(parents), records };
        ancestry.in_order().into_iter().map(|lineage| lineage.0).collect()
    }

    fn records(numbers: &[(u64, u64)]) -> RecordNumbers {
        numbers.iter().map(|(lineage, number)| (Lineage(*lineage), *number)).collect()
    }

    #[test]
    fn an_ancestor_stands_in_for_a_parent_only_where_that_is_missing() {
        let mut skipping = origins(&[(3, 2)]);
        skipping.entry(Lineage(3)).and_modify(|origin| origin.ancestor = 1);
        add_origins(&mut skipping, origins(&[(3, 2), (2, 1)]));
        let (gap, whole) = ([1, 3].map(Lineage), [1, 2, 3].map(Lineage));
        assert_eq!(line_of(Lineage(3), &gap, &skipping), gap);
        assert_eq!(line_of(Lineage(3), &whole, &skipping), whole);
    }

    #[test]
    fn a_lineage_has_survived_if_it_has_grown_since_the_next_one_found_it() {
        let at = |last| {
            let found = Some(v1::State { lineage: 1, txid: 5, ..v1::State::default() });
            let mut origins = [(Lineage(2), v1::Origin { found, ..v1::Origin::default() })].into();
            find_survivors(&mut origins, &[(Lineage(1), Txid(last)), (Lineage(2), Txid(9))].into());
            origins
        };
        assert_eq!([at(4), at(5), at(6)].map(|it| it[&Lineage(2)].outlived_by), [0, 0, 1]);
        for [mut one, other] in [[at(5), at(7)], [at(7), at(5)]] {
            add_origins(&mut one, other);
            assert_eq!(one[&Lineage(2)].outlived_by, 1, "one destination is enough");
        }
    }

    #[test]
    fn a_reader_finds_the_parent_by_content_among_what_was_there_before() {
        let segments = [(1, 3, 30), (1, 5, 30), (1, 6, 60), (1, 7, 70), (2, 1, 30), (3, 1, 30)];
        let segments = segments.map(|(lineage, last, checksum)| (object(lineage, last, checksum).name, 1));
        let parent = |first_checksum| {
            let found = Some(v1::State { lineage: 1, txid: 6, ..v1::State::default() });
            let mut origins = [(Lineage(2), v1::Origin { found, first_checksum, ..v1::Origin::default() })].into();
            find_parents(&mut origins, &segments);
            origins[&Lineage(2)].parent.map(|parent| (parent.lineage, parent.txid))
        };
        assert_eq!([30, 60, 70, 99].map(parent), [Some((1, 5)), Some((1, 6)), None, None]);
    }

    #[test]
    fn a_gap_is_bridged_only_by_a_lineage_that_followed_the_same_file_throughout() {
        let ancestor = |found: Option<u64>, moved: &[u64], (copy, label): (u64, &str)| {
            let mut origins = origins(&[(1, 0), (2, 0), (4, 0), (5, 3)]);
            for (lineage, copy, label) in [(1, 7, "one"), (2, 8, "two"), (4, 7, "one"), (5, copy, label)] {
                let origin = origins.get_mut(&Lineage(lineage)).unwrap();
                (origin.copy, origin.agent_label) = (copy, label.to_owned());
            }
            let found = found.map(|lineage| v1::State { lineage, txid: 9, ..v1::State::default() });
            origins.entry(Lineage(5)).and_modify(|origin| origin.found = found);
            let moved = moved.iter().copied().map(Lineage).collect();
            bridge_gaps(&mut origins, &[1, 2, 4, 5].map(Lineage).into(), &moved);
            origins[&Lineage(5)].ancestor
        };
        assert_eq!(ancestor(Some(1), &[], (7, "one")), 1);
        assert_eq!(ancestor(Some(1), &[1], (7, "one")), 0, "another copy had taken over");
        assert_eq!(ancestor(Some(1), &[], (9, "one")), 0, "another file");
        assert_eq!(ancestor(Some(1), &[], (7, "two")), 0, "a duplicate");
        assert_eq!(ancestor(Some(2), &[], (7, "one")), 0, "somebody else came in between");
        assert_eq!(ancestor(Some(4), &[], (7, "one")), 0, "somebody else came after the gap");
    }

    #[test]
    fn a_later_lineage_whose_clocks_were_behind_bridges_no_gap() {
        // The destination has nothing of 5, which came first. 6 may have stored its origin after 1 had uploaded.
        let ancestor = |parents: &[(u64, u64)], found: Option<u64>| {
            let mut origins = origins(parents);
            origins.values_mut().for_each(|origin| origin.copy = 7);
            let found = found.map(|lineage| v1::State { lineage, ..v1::State::default() });
            origins.entry(Lineage(6)).and_modify(|origin| origin.found = found);
            bridge_gaps(&mut origins, &[1, 2, 6].map(Lineage).into(), &BTreeSet::new());
            origins[&Lineage(6)].ancestor
        };
        assert_eq!(ancestor(&[(6, 5), (1, 0)], Some(1)), 1, "an earlier one");
        assert_eq!(ancestor(&[(6, 5), (1, 4)], None), 0, "it was not there yet");
        assert_eq!(ancestor(&[(6, 5), (1, 6)], Some(1)), 0, "its child");
        assert_eq!(ancestor(&[(6, 5), (1, 2), (2, 5)], Some(1)), 0, "the child of its sibling");
    }

    #[test]
    fn lineages_that_continue_each_other_are_a_circle() {
        let line = [1, 2].map(Lineage);
        assert!(is_circle(&line, &origins(&[(1, 2), (2, 1)])));
        assert!(!is_circle(&line, &origins(&[(1, 9), (2, 1)])));
    }

    #[test]
    fn who_took_over_last_comes_last_whatever_clocks_said() {
        assert_eq!(recorded_order(&[1, 2, 3], &[(2, 1), (3, 1)], &[records(&[(1, 1), (2, 3), (3, 2)])]), [1, 3, 2]);
        let undecided = [records(&[(2, 3), (3, 2)]), records(&[(2, 2), (3, 3)])];
        assert_eq!(recorded_order(&[1, 2, 3], &[(2, 1), (3, 1)], &undecided), [1, 2, 3], "destinations disagree");
        assert_eq!(
            recorded_order(&[3, 1, 2], &[], &[records(&[(1, 2)]), records(&[(2, 1)])]),
            [1, 2, 3],
            "others' numbers"
        );
    }

    #[test]
    fn only_who_read_after_its_take_settles_what_was_there() {
        let objects = [object(1, 9, 9), object(2, 1, 7), object(3, 4, 4)];
        let parent = |fenced| v1::State { lineage: 1, txid: 7, checksum: 7, fenced };
        let origin = |fenced| v1::Origin { parent: Some(parent(fenced)), ..v1::Origin::default() };
        let origins = Origins::from([
            (Lineage(1), v1::Origin::default()),
            (Lineage(2), origin(true)),
            (Lineage(3), origin(false)),
        ]);
        let records = [records(&[(1, 1), (2, 2), (3, 3)])];
        let ancestry = Ancestry { objects: &objects, origins: &origins, records: &records };
        assert!(ancestry.is_settled(Lineage(1), Lineage(2)));
        assert!(!ancestry.is_settled(Lineage(2), Lineage(1)));
        assert!(!ancestry.is_settled(Lineage(1), Lineage(3)), "it had a file of its own");
        assert!(
            !Ancestry { records: &[], ..ancestry }.is_settled(Lineage(1), Lineage(2)),
            "without the numbers of records"
        );

        assert!(ancestry.is_unchanged_copy(Lineage(2)));
        assert!(!ancestry.is_unchanged_copy(Lineage(1)) && !ancestry.is_unchanged_copy(Lineage(3)));
        let unreadable = Origins::from([(Lineage(2), origin(true))]);
        assert!(!Ancestry { origins: &unreadable, ..ancestry }.is_unchanged_copy(Lineage(2)));
        let changed = [object(1, 9, 9), object(2, 2, 7)];
        assert!(!Ancestry { objects: &changed, ..ancestry }.is_unchanged_copy(Lineage(2)));
        assert!(!Ancestry { objects: &objects[1..], ..ancestry }.is_unchanged_copy(Lineage(2)), "its parent is gone");
        let only_on_nodes = [object(1, 6, 6), object(2, 1, 7)];
        assert!(
            !Ancestry { objects: &only_on_nodes, ..ancestry }.is_unchanged_copy(Lineage(2)),
            "its parent ends before it"
        );
    }

    #[test]
    fn a_lineage_comes_after_the_one_that_it_continues_whatever_clocks_said() {
        assert_eq!(order(&[3, 1, 2], &[]), [1, 2, 3]);
        assert_eq!(order(&[3, 1, 2], &[(1, 3)]), [2, 3, 1]);
        assert_eq!(order(&[3, 1, 2], &[(1, 3), (2, 9)]), [2, 3, 1], "9 is not there");
        assert_eq!(order(&[3, 2, 1], &[(1, 2), (2, 1), (3, 3)]), [1, 2, 3], "nonsense");
    }

    #[test]
    fn a_line_has_no_lineage_that_nothing_in_it_continues() {
        let unique = |number: i64| Lineage::new(1_800_000_000_000 + number, 0);
        let line = |lineages: &[Lineage], parents: &[(u64, u64)]| {
            line_of(*lineages.last().unwrap(), lineages, &origins(parents))
        };
        let [first, second, third] = [1, 2, 3].map(unique);
        assert_eq!(line(&[first, second, third], &[(third.0, first.0)]), [first, third]);
        assert_eq!(line(&[first, second], &[]), [second]);
        assert_eq!(line(&[Lineage(1), Lineage(2)], &[]), [Lineage(1), Lineage(2)], "counted");
        assert_eq!(line(&[Lineage(1), Lineage(2), first], &[(first.0, 2)]), [Lineage(1), Lineage(2), first]);
        assert_eq!(line(&[first, second], &[(first.0, second.0), (second.0, first.0)]), [first, second], "nonsense");
    }
}
