//! Decisions about disk space, without access to a disk.

use seawall_host::disk::Space;
use seawall_host::probe::mutant;

/// After a shortage, this much more than the reserve must be free before there is enough space again (a 16th of it).
const MARGIN_SHIFT: u32 = 4;

/// How much disk space a node's data may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpaceOptions {
    /// Bytes that the data directory may use; `None` for the size of the file system.
    pub budget: Option<u64>,
    /// Bytes to keep free; `None` for a twentieth of the budget, at least 256 MiB, at most 4 GiB, but never more than a
    /// quarter of the budget.
    pub reserve: Option<u64>,
    /// How much log a destination may keep on the node, in percent of the budget.
    pub destination_share: u8,
}

/// The disk space of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeSpace {
    /// Bytes that its data uses.
    pub used: u64,
    /// Bytes that its data may use.
    pub budget: u64,
    /// Bytes that it can still use, of its budget and of the file system.
    pub free: u64,
    /// Bytes that the file system has free.
    pub available: u64,
    /// With less than this free, it accepts nothing new.
    pub reserve: u64,
    /// Bytes of log that one destination may keep here.
    pub destination_limit: u64,
}

/// The free space that a voter last reported, less what was accepted since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FreeSpace {
    /// Bytes that it can still use.
    pub free: u64,
    /// With less than this free, it accepts nothing new.
    pub reserve: u64,
    /// Bytes of log that one destination may keep there.
    pub destination_limit: u64,
}

impl NodeSpace {
    /// What peers are told.
    pub fn free_space(&self) -> FreeSpace {
        FreeSpace { free: self.free, reserve: self.reserve, destination_limit: self.destination_limit }
    }

    /// Whether there is space for data that can also be written later: copies, and what can be rebuilt from the log
    /// file.
    pub fn has_space_for_copies(&self, bytes: u64) -> bool {
        self.free.saturating_sub(bytes) >= self.reserve / 2
    }

    /// Whether there is space for data that only helps another node. It must not be the reason that this node refuses
    /// appends. Once appends are refused, or nearly, that no longer matters.
    pub fn has_space_for_others(&self, bytes: u64) -> bool {
        let after = FreeSpace { free: self.free.saturating_sub(bytes), ..self.free_space() };
        if self.free_space().is_enough(true) { after.is_enough(true) } else { self.has_space_for_copies(bytes) }
    }

    /// Whether a follower can take so many bytes of log. Otherwise the rest of the disk is kept for what frees space:
    /// old log is deleted only after writing down that it is, and a node that has fallen behind needs a snapshot.
    pub fn has_space_for_log(&self, bytes: u64) -> bool {
        self.available.saturating_sub(bytes) >= self.reserve / 4
    }

    /// Whether this node can accept appends.
    pub fn has_space(&self) -> bool {
        self.free_space().is_enough(false)
    }

    /// Whether so much is free that data which others may need can stay for a while.
    pub fn has_plenty(&self) -> bool {
        self.free / 2 >= self.reserve
    }
}

impl FreeSpace {
    /// How much of the reserve the first copy of a database may use for a moment. The rest is for the log.
    pub fn lendable(self) -> u64 {
        self.reserve / 4 * 3
    }

    /// Whether new data may be accepted, or, after a shortage (`was_lacking`), may be accepted again.
    fn is_enough(self, was_lacking: bool) -> bool {
        let margin = if was_lacking { self.reserve >> MARGIN_SHIFT } else { 0 };
        self.free >= self.reserve.saturating_add(margin)
    }
}

/// The disk space on a file system where the node's data uses `used` bytes.
pub fn judge(file_system: Space, used: u64, options: &SpaceOptions) -> NodeSpace {
    let budget = options.budget.unwrap_or(file_system.total);
    let usual = (budget / 20).clamp(256 << 20, 4 << 30).min(budget / 4);
    // If others fill the disk, the data cannot grow to its budget.
    let attainable = budget.min(used.saturating_add(file_system.available));
    let reserve = options.reserve.unwrap_or(usual);
    let share = |of| percent(of, options.destination_share);
    NodeSpace {
        used,
        budget,
        free: file_system.available.min(budget.saturating_sub(used)),
        available: file_system.available,
        reserve,
        // If a node has little data, most of it is the newest log, although no destination lags.
        destination_limit: share(attainable).max(share(budget).min(reserve / 2)),
    }
}

fn percent(of: u64, percent: u8) -> u64 {
    (of / 100).saturating_mul(u64::from(percent))
}

/// Who has too little space for new appends, if anyone. The leader itself needs space, and so does a majority of the
/// voters. `others` are the last reports of the other voters, `None` for a silent one. If those with space are not a
/// majority, a full one would have to help out. If none is known to be full, appends are accepted: they are not
/// committed until a silent one answers.
pub fn find_shortage(own: FreeSpace, others: &[Option<FreeSpace>], was_lacking: bool) -> Option<Shortage> {
    if mutant("admission-ignores-space") {
        return None;
    }
    if !own.is_enough(was_lacking) {
        return Some(Shortage { is_leader: true, free_space: own });
    }
    if mutant("admission-ignores-peers") {
        return None;
    }
    let needed = others.len().div_ceil(2);
    let (with_space, full): (Vec<FreeSpace>, Vec<FreeSpace>) =
        others.iter().flatten().partition(|free_space| free_space.is_enough(was_lacking));
    if with_space.len() >= needed {
        return None;
    }
    let fullest = full.into_iter().max_by_key(|free_space| free_space.reserve.saturating_sub(free_space.free))?;
    Some(Shortage { is_leader: false, free_space: fullest })
}

/// The voters to which a leader without space may transfer leadership, by Raft id: those with space, if they are a
/// majority without it. `was_lacking` says whether it had too little space before.
pub fn transfer_candidates(
    own: FreeSpace,
    others: impl IntoIterator<Item = (u64, Option<FreeSpace>)>,
    was_lacking: bool,
) -> Vec<u64> {
    if own.is_enough(was_lacking) || mutant("leader-without-room-stays") {
        return Vec::new();
    }
    let (mut transfer_candidates, mut voters) = (Vec::new(), 1);
    for (id, free_space) in others {
        voters += 1;
        // With a margin, so that leadership does not return at once. A silent voter may be down.
        if free_space.is_some_and(|free_space| free_space.is_enough(true)) {
            transfer_candidates.push(id);
        }
    }
    if transfer_candidates.len() > voters / 2 { transfer_candidates } else { Vec::new() }
}

/// A shortage of disk space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// Whether the leader has too little space. Otherwise so many other voters have too little that no majority is
    /// left.
    pub is_leader: bool,
    /// The space of the leader, or of the fullest of those voters.
    pub free_space: FreeSpace,
}

/// How many bytes of log a destination may keep: as many as the leader and a majority of the voters can spare.
pub fn destination_limit(own: FreeSpace, others: &[Option<FreeSpace>]) -> u64 {
    let mut limits: Vec<u64> = others.iter().flatten().map(|free_space| free_space.destination_limit).collect();
    limits.sort_unstable_by(|a, b| b.cmp(a));
    // With three voters, the better of the other two; with five, the second best.
    let needed = others.len().div_ceil(2);
    let majority = needed.checked_sub(1).and_then(|last| limits.get(last)).copied();
    own.destination_limit.min(majority.unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options() -> SpaceOptions {
        SpaceOptions { budget: None, reserve: None, destination_share: 25 }
    }

    fn free_space(free: u64, reserve: u64) -> FreeSpace {
        FreeSpace { free, reserve, destination_limit: free }
    }

    #[test]
    fn what_is_free_is_within_the_budget_and_the_file_system() {
        let disk = Space { available: 60 << 30, total: 100 << 30 };
        let all = judge(disk, 10 << 30, &options());
        assert_eq!((all.budget, all.free, all.reserve), (100 << 30, 60 << 30, 4 << 30));
        let some = judge(disk, 10 << 30, &SpaceOptions { budget: Some(20 << 30), ..options() });
        assert_eq!((some.free, some.reserve), (10 << 30, 1 << 30));
        let over = judge(disk, 30 << 30, &SpaceOptions { budget: Some(20 << 30), ..options() });
        assert_eq!(over.free, 0);
        let full =
            judge(Space { available: 7, ..disk }, 10 << 30, &SpaceOptions { budget: Some(20 << 30), ..options() });
        assert_eq!(full.free, 7);
    }

    #[test]
    fn the_reserve_follows_the_budget_within_bounds() {
        let reserve = |total| judge(Space { available: 0, total }, 0, &options()).reserve;
        assert_eq!(reserve(64 << 20), 16 << 20);
        assert_eq!(reserve(1 << 30), 256 << 20);
        assert_eq!(reserve(20 << 30), 1 << 30);
        assert_eq!(reserve(10 << 40), 4 << 30);
        let own = SpaceOptions { reserve: Some(5), ..options() };
        assert_eq!(judge(Space { available: 0, total: 1 << 40 }, 0, &own).reserve, 5);
    }

    #[test]
    fn destinations_keep_their_share_of_what_the_data_can_get_to() {
        let limit = |available, used, budget| {
            let options = SpaceOptions { budget, ..options() };
            judge(Space { available, total: 100_000 }, used, &options).destination_limit
        };
        assert_eq!(limit(90_000, 10_000, None), 25_000);
        assert_eq!(limit(90_000, 10_000, Some(40_000)), 10_000);
        assert_eq!(limit(20_000, 10_000, Some(40_000)), 7_500, "others take the disk");
        assert_eq!(limit(0, 1_000, Some(40_000)), 5_000, "half of the reserve");
        let options = SpaceOptions { reserve: Some(30_000), ..options() };
        assert_eq!(judge(Space { available: 0, total: 40_000 }, 0, &options).destination_limit, 10_000);
    }

    #[test]
    fn nothing_is_let_in_below_the_reserve_and_until_there_is_a_margin_above_it() {
        let alone = |free, was| find_shortage(free_space(free, 1600), &[], was).is_some();
        assert!(!alone(1600, false));
        assert!(alone(1599, false));
        assert!(alone(1699, true));
        assert!(!alone(1700, true));
    }

    #[test]
    fn the_leader_and_a_majority_need_space() {
        let (full, free) = (Some(free_space(9, 10)), Some(free_space(11, 10)));
        let own = free_space(50, 10);
        for (others, lacks) in [
            (vec![full, free], false),
            (vec![full, full], true),
            (vec![full, None], true),
            (vec![free, None], false),
            (vec![None, None], false),
            (vec![full], true),
            (vec![free], false),
            (vec![full, full, free, free], false),
            (vec![full, full, full, free], true),
            (vec![full, None, None, free], true),
            (vec![full, free, None, free], false),
            (vec![None, None, None, free], false),
        ] {
            assert_eq!(find_shortage(own, &others, false).is_some(), lacks, "{others:?}");
        }
        let shortage = find_shortage(own, &[full, Some(free_space(3, 10))], false);
        assert_eq!(shortage, Some(Shortage { is_leader: false, free_space: free_space(3, 10) }));
        assert!(find_shortage(free_space(9, 10), &[free, free], false).unwrap().is_leader);
    }

    #[test]
    fn a_full_leader_has_successors_if_a_majority_without_it_has_space() {
        let (full, edge, free) = (Some(free_space(9, 16)), Some(free_space(16, 16)), Some(free_space(17, 16)));
        let after = |own, others: &[Option<FreeSpace>]| {
            transfer_candidates(free_space(own, 16), (1..).zip(others.iter().copied()), false)
        };
        assert_eq!(after(9, &[free, free]), [1, 2]);
        assert_eq!(after(16, &[free, free]), [0; 0], "it has room");
        assert_eq!(
            transfer_candidates(free_space(16, 16), [(1, free), (2, free)], true),
            [1, 2],
            "but none yet if it had none"
        );
        for others in [&[free, full][..], &[free, None], &[free, edge], &[full, full], &[free], &[]] {
            assert_eq!(after(9, others), [0; 0], "{others:?}");
        }
        assert_eq!(after(9, &[free, full, free, free]), [1, 3, 4]);
        assert_eq!(after(9, &[free, full, None, free]), [0; 0]);
    }

    #[test]
    fn destinations_keep_what_a_majority_can_spare() {
        let with = |limit| Some(FreeSpace { free: 0, reserve: 0, destination_limit: limit });
        let own = FreeSpace { free: 0, reserve: 0, destination_limit: 50 };
        assert_eq!(destination_limit(own, &[]), 50);
        assert_eq!(destination_limit(own, &[None, None]), 50);
        assert_eq!(destination_limit(own, &[with(10), with(40)]), 40);
        assert_eq!(destination_limit(own, &[with(10), with(20)]), 20);
        assert_eq!(destination_limit(own, &[with(10), with(20), with(30), with(40)]), 30);
        assert_eq!(destination_limit(own, &[with(90), with(90)]), 50);
    }

    #[test]
    fn copies_leave_half_of_the_reserve_and_those_for_others_all_of_it_while_there_is_that_much() {
        let space = NodeSpace { used: 0, budget: 0, free: 100, available: 100, reserve: 40, destination_limit: 0 };
        assert!(space.has_space_for_others(58) && !space.has_space_for_others(59));
        let full = NodeSpace { free: 39, ..space };
        assert!(space.has_space() && !full.has_space());
        assert!(full.has_space_for_others(19) && !full.has_space_for_others(20));
        assert!(space.has_space_for_copies(80));
        assert!(!space.has_space_for_copies(81));
        assert!(space.has_space_for_log(90) && !space.has_space_for_log(91));
        assert!(NodeSpace { free: 0, ..space }.has_space_for_log(90), "the budget is no hard limit");
        assert!(space.has_plenty() && !NodeSpace { free: 79, ..space }.has_plenty());
    }
}
