//! The families of faults that a seed turns on or off.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// A family of faults. A seed turns on a random subset of them; options can turn off some of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[value(rename_all = "kebab-case")]
pub enum FaultFamily {
    /// Calls and frames that never arrive.
    Loss,
    /// Calls that arrive twice.
    Duplication,
    /// Calls that overtake one another.
    Reordering,
    /// Spikes of latency.
    Delays,
    /// Symmetric, one-way and ring partitions.
    Partitions,
    /// Nodes that crash and restart.
    Crashes,
    /// The whole cluster loses power at once.
    PowerCuts,
    /// Machines that are paused for a while.
    Pauses,
    /// Failed fsyncs and writes.
    DiskErrors,
    /// Disks without free space.
    DiskFull,
    /// Writes that take a long time.
    DiskStalls,
    /// Bytes that change on disk, never more than a quorum can repair.
    BitRot,
    /// Clocks that drift and jump.
    Clocks,
    /// Nodes that lose their data directory.
    Wipes,
    /// Destinations that are slow, full or unreachable, refuse requests, or keep only part of an upload.
    Destinations,
    /// A destination that acknowledges objects and then loses them.
    LyingDestination,
    /// Agents that crash, restart and compete.
    Agents,
    /// Applications that checkpoint, vacuum, or write while no agent runs.
    Applications,
    /// Application hosts that die together with their agent.
    Machines,
    /// Leadership transfers.
    LeaderMoves,
    /// Raft snapshots and purges at bad moments.
    Snapshots,
    /// Tiny limits: windows, payloads, pieces, queues.
    SmallSizes,
    /// Merged objects every few seconds, and history that expires a few seconds later.
    ShortHistory,
    /// A small disk budget: destinations stay away until they exceed their share of it, and followers run out of space.
    SmallBudgets,
    /// Destinations that now and then lose or damage an object, but are otherwise honest.
    RottingPlaces,
    /// An operator who adds, promotes, replaces and removes nodes, and whose commands are killed halfway.
    Membership,
    /// Hosts whose disk is rolled back to a snapshot, and other hosts that ship old copies of databases.
    OldCopies,
    /// After the final comparison, the whole cluster is lost, and new clusters continue at the same destinations.
    LostClusters,
    /// Links with a low bandwidth.
    SlowLinks,
    /// One of three nodes is a witness, which keeps no databases.
    Witness,
    /// Hundreds of small databases next to the ordinary ones. Now and then, an agent claims all of its own at once.
    Crowd,
    /// An ending: commits are unprotected, although every program runs.
    Unprotected,
    /// An ending: single machines take over from one another, while applications are busy.
    TakeOvers,
    /// An ending: an operator makes random moves with `seawall run`.
    Operator,
}

impl FaultFamily {
    /// Families that can cause delays which an observer cannot attribute to a fault.
    pub const DELAYING: [Self; 10] = [
        Self::Loss,
        Self::Delays,
        Self::Reordering,
        Self::Partitions,
        Self::Pauses,
        Self::Clocks,
        Self::DiskStalls,
        Self::DiskErrors,
        Self::BitRot,
        Self::SlowLinks,
    ];

    /// The families that may be on while only destinations are failing.
    pub const ABOUT_DESTINATIONS: [Self; 2] = [Self::SmallSizes, Self::SmallBudgets];

    /// Scenarios at the end of a run. Each decides by itself whether it is played, unless it is turned off.
    pub const ENDINGS: [Self; 3] = [Self::Unprotected, Self::TakeOvers, Self::Operator];

    /// All families, in order.
    pub fn all() -> &'static [Self] {
        Self::value_variants()
    }
}

impl fmt::Display for FaultFamily {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no family is hidden").get_name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_family_has_one_name_on_the_command_line_in_reports_and_in_json() {
        for family in FaultFamily::all() {
            assert_eq!(FaultFamily::from_str(&family.to_string(), false), Ok(*family));
            assert_eq!(serde_json::to_string(family).unwrap(), format!("\"{family}\""));
        }
        assert_eq!(FaultFamily::LyingDestination.to_string(), "lying-destination");
    }
}
