//! Records at a destination that a lineage went on from another copy of the database, usually on another host:
//! `<database>/@<lineage>/handovers/<epoch>-<from>-<to>`.
//!
//! A cluster knows which copy it follows. If all of its nodes are lost, these names tell the next cluster which copies
//! are out of date. The object holds the label of the new copy's agent, for people.

use std::fmt;
use std::str::FromStr;

use crate::position::{Epoch, Lineage};

/// The name of a handover, below its database. Copies are known by [their numbers](crate::v1::FileNote::copy).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Handover {
    /// The lineage, which is the same before and after.
    pub lineage: Lineage,
    /// Orders the handovers: usually an epoch in which the new copy was followed.
    pub epoch: Epoch,
    /// The copy that was followed before; 0 if that is not known.
    pub from: u64,
    /// The copy that is followed now.
    pub to: u64,
}

/// The text is not the name of a handover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a handover: expected @LINEAGE/handovers/EPOCH-FROM-TO")]
pub struct InvalidHandover;

impl Handover {
    /// The prefix of a lineage's handovers, below their database.
    pub fn prefix(lineage: Lineage) -> String {
        format!("@{lineage}/handovers/")
    }

    /// Whether `copy` was given up in one of a lineage's `handovers`, and has not been followed again.
    pub fn is_given_up(handovers: &[Self], copy: u64) -> bool {
        let is_last = handovers.iter().max().is_some_and(|last| last.to == copy);
        copy != 0 && !is_last && handovers.iter().any(|handover| handover.from == copy)
    }
}

impl fmt::Display for Handover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{:016x}-{:016x}-{:016x}", Self::prefix(self.lineage), self.epoch.0, self.from, self.to)
    }
}

impl FromStr for Handover {
    type Err = InvalidHandover;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (lineage, numbers) = text.strip_prefix('@')?.split_once("/handovers/")?;
            let mut numbers = numbers.split('-');
            let mut hex = || u64::from_str_radix(numbers.next()?, 16).ok();
            let name = Self { lineage: lineage.parse().ok()?, epoch: Epoch(hex()?), from: hex()?, to: hex()? };
            // Accept only the exact spelling that this module writes.
            (name.to_string() == text).then_some(name)
        };
        parse().ok_or(InvalidHandover)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn handover(epoch: u64, from: u64, to: u64) -> Handover {
        Handover { lineage: Lineage(7), epoch: Epoch(epoch), from, to }
    }

    #[test]
    fn a_name_has_one_spelling() {
        let name = "@7/handovers/0000000000000002-000000000000000a-000000000000000b";
        assert_eq!(name.parse(), Ok(handover(2, 10, 11)));
        for (from, to) in [("0a-", "0A-"), ("/0000", "/"), ("0b", "0b-0"), ("handovers", "hashes")] {
            assert_eq!(name.replacen(from, to, 1).parse::<Handover>(), Err(InvalidHandover), "{to}");
        }
    }

    #[test]
    fn a_copy_is_out_of_date_until_it_is_followed_again() {
        let (away, on, back) = (handover(2, 10, 11), handover(5, 11, 12), handover(9, 12, 10));
        assert_eq!([10, 11, 12].map(|copy| Handover::is_given_up(&[on, away], copy)), [true, true, false]);
        assert!(!Handover::is_given_up(&[back, on, away], 10));
        assert!(!Handover::is_given_up(&[on, away], 13), "it may have taken over just before the loss");
        assert!(!Handover::is_given_up(&[handover(2, 0, 11)], 0), "a file without a number");
    }
}
