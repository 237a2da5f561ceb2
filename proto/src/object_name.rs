//! Names of objects at a destination: `<database>/@<lineage>/<folder>/<first>-<last>-<checksum after>.seg`.
//!
//! The folder is the level, or names the state of another lineage that the object continues:
//! `after-<lineage>-<txid>`.

use std::fmt;
use std::str::FromStr;

use crate::checksum::Checksum;
use crate::cluster_uuid::Uuid;
use crate::position::{Lineage, Txid};
use crate::segment::{SegmentHeader, SegmentKind, SegmentSummary};

/// How an object was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// Every transaction, as it was logged.
    Log,
    /// Merged: the last version of each page.
    One,
    /// Merged further.
    Two,
    /// Every page as of one txid.
    Snapshot,
}

impl Level {
    /// Its name in paths.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Log => "0",
            Self::One => "1",
            Self::Two => "2",
            Self::Snapshot => "snapshot",
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Level {
    type Err = InvalidObjectName;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "0" => Ok(Self::Log),
            "1" => Ok(Self::One),
            "2" => Ok(Self::Two),
            "snapshot" => Ok(Self::Snapshot),
            _ => Err(InvalidObjectName),
        }
    }
}

/// The name of an object below its database. It describes the content, so objects are immutable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ObjectName {
    /// The history it belongs to.
    pub lineage: Lineage,
    /// How it was made.
    pub level: Level,
    /// The first transaction inside; 1 for a snapshot.
    pub first: Txid,
    /// The last transaction inside.
    pub last: Txid,
    /// The database's checksum after the last transaction.
    pub checksum_after: Checksum,
    /// The state of another lineage that this object continues, as lineage and txid. Only an object of level 0 with the
    /// first transaction has one: it then contains only the pages that differ from that state.
    pub base: Option<(Lineage, Txid)>,
}

/// The path is not the name of an object in this layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not an object name: expected @LINEAGE/LEVEL/FIRST-LAST-CHECKSUM.seg")]
pub struct InvalidObjectName;

/// How an object's content contradicts its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectMismatch {
    /// It has other transactions.
    #[error("it holds transactions {first} to {last} of lineage {lineage}")]
    Transactions {
        /// Their lineage.
        lineage: Lineage,
        /// The first.
        first: Txid,
        /// The last.
        last: Txid,
    },
    /// It has another level.
    #[error("its content is not of level {0}")]
    Level(Level),
    /// It leads to another state.
    #[error("it has checksum {found} after txid {last}, but its name says {named}")]
    Checksum {
        /// The last transaction.
        last: Txid,
        /// The checksum after it.
        found: Checksum,
        /// The checksum in the name.
        named: Checksum,
    },
}

impl ObjectName {
    /// Checks the header of an object against this name.
    ///
    /// # Errors
    /// They contradict each other.
    pub fn check_header(&self, header: &SegmentHeader) -> Result<(), ObjectMismatch> {
        let SegmentHeader { lineage, first, last, kind, .. } = *header;
        if (lineage, first, last) != (self.lineage, self.first, self.last) {
            return Err(ObjectMismatch::Transactions { lineage, first, last });
        }
        let fits = match self.level {
            // It has every transaction, or is a skip. Only the footer shows that a skip has no pages.
            Level::Log => !header.is_snapshot(),
            Level::One | Level::Two => kind == SegmentKind::Squashed,
            Level::Snapshot => header.is_snapshot(),
        };
        if fits { Ok(()) } else { Err(ObjectMismatch::Level(self.level)) }
    }

    /// Checks the checksum after one of the object's transactions: this name has that of the last one.
    ///
    /// # Errors
    /// They contradict each other.
    pub fn check_state(&self, txid: Txid, checksum: Checksum) -> Result<(), ObjectMismatch> {
        if txid == self.last && checksum != self.checksum_after {
            return Err(ObjectMismatch::Checksum { last: txid, found: checksum, named: self.checksum_after });
        }
        Ok(())
    }

    /// Checks a whole object against this name.
    ///
    /// # Errors
    /// They contradict each other.
    pub fn check(&self, summary: &SegmentSummary) -> Result<(), ObjectMismatch> {
        self.check_header(&summary.header)?;
        if self.level == Level::Log && summary.header.kind == SegmentKind::Squashed && summary.pages > 0 {
            return Err(ObjectMismatch::Level(self.level));
        }
        self.check_state(summary.header.last, summary.checksum_after)
    }

    /// The folder that the object is in, within its lineage.
    pub fn folder(&self) -> String {
        match self.base {
            None => self.level.to_string(),
            Some((lineage, txid)) => format!("{AFTER}{lineage}-{:016x}", txid.0),
        }
    }

    /// The level of the objects in a folder, and the state that they continue; `None` if it has another name.
    pub fn parse_folder(folder: &str) -> Option<(Level, Option<(Lineage, Txid)>)> {
        let Some(base) = folder.strip_prefix(AFTER) else { return Some((folder.parse().ok()?, None)) };
        let (lineage, txid) = base.split_once('-')?;
        let txid = u64::from_str_radix(txid, 16).ok().filter(|txid| *txid > 0)?;
        Some((Level::Log, Some((lineage.parse().ok()?, Txid(txid)))))
    }
}

/// What the folder of objects that continue another lineage begins with.
const AFTER: &str = "after-";

/// The name of a lineage's [`crate::v1::Origin`], below its database.
pub fn origin_name(lineage: Lineage) -> String {
    format!("@{lineage}/origin")
}

/// The prefix of objects that contain every transaction from `first` on, below their database.
pub fn log_prefix(lineage: Lineage, first: Txid) -> String {
    format!("@{lineage}/{}/{:016x}-", Level::Log, first.0)
}

/// The prefix of the records of generations, below their database.
pub const GENERATIONS: &str = "@generations/";

/// The name of the record with this number, below its database.
pub fn record_name(number: u64) -> String {
    format!("{GENERATIONS}{number:016x}")
}

/// The number of a record, by its name.
pub fn number_of_record(name: &str) -> Option<u64> {
    let number = u64::from_str_radix(name.strip_prefix(GENERATIONS)?, 16).ok()?;
    (record_name(number) == name).then_some(number)
}

/// How the names of recovery marks begin. They are at the root of a destination.
pub const RECOVERY_MARKS: &str = ".seawall-recovery-";

/// The name of the empty object which says that a recovery has given up the nodes with this uuid. It leaves out which
/// node began or recovered the cluster, so that the name of the next one follows from it.
pub fn recovery_mark_name(cluster: &[u8]) -> String {
    format!("{RECOVERY_MARKS}{:016x}", cluster.last_chunk().copied().map_or(0, u64::from_be_bytes))
}

/// A uuid that the recovery mark with this name applies to.
pub fn cluster_of_recovery_mark(name: &str) -> Option<Uuid> {
    let cluster = u128::from_str_radix(name.strip_prefix(RECOVERY_MARKS)?, 16).ok()?.to_be_bytes();
    (recovery_mark_name(&cluster) == name).then_some(cluster)
}

/// The lineage of an origin, by its name.
pub fn lineage_of_origin(name: &str) -> Option<Lineage> {
    name.strip_prefix('@')?.strip_suffix("/origin")?.parse().ok()
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { lineage, first, last, checksum_after, .. } = self;
        write!(f, "@{lineage}/{}/{:016x}-{:016x}-{checksum_after}.seg", self.folder(), first.0, last.0)
    }
}

impl FromStr for ObjectName {
    type Err = InvalidObjectName;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (lineage, rest) = text.strip_prefix('@')?.split_once('/')?;
            let (folder, file) = rest.split_once('/')?;
            let (level, base) = Self::parse_folder(folder)?;
            let mut numbers = file.strip_suffix(".seg")?.split('-');
            let mut hex = || {
                let digits = numbers.next().filter(|digits| digits.len() == 16)?;
                u64::from_str_radix(digits, 16).ok()
            };
            let (first, last, checksum) = (hex()?, hex()?, hex()?);
            let name = Self {
                lineage: lineage.parse().ok()?,
                level,
                first: Txid(first),
                last: Txid(last),
                checksum_after: Checksum(checksum),
                base,
            };
            // Accept only the exact spelling that this module writes: no plus signs, capitals or leading zeros.
            let is_range = 1 <= first && first <= last && (base.is_none() || first == 1);
            (name.to_string() == text && is_range).then_some(name)
        };
        parse().ok_or(InvalidObjectName)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn names_read_back(lineage in 1..u64::MAX, first in 1..u64::MAX, more in 0..1000_u64, checksum: u64, level in 0..4) {
            let level = [Level::Log, Level::One, Level::Two, Level::Snapshot][level as usize];
            let (last, checksum_after) = (Txid(first.saturating_add(more)), Checksum(checksum));
            let name = ObjectName { lineage: Lineage(lineage), level, first: Txid(first), last, checksum_after, base: None };
            prop_assert_eq!(name.to_string().parse(), Ok(name));
            let base = Some((Lineage(first), last));
            let continued = ObjectName { level: Level::Log, first: Txid(1), base, ..name };
            prop_assert_eq!(continued.to_string().parse(), Ok(continued));
        }

        #[test]
        fn any_text_parses_or_is_refused(text in ".{0,80}") {
            if let Ok(name) = text.parse::<ObjectName>() {
                prop_assert_eq!(name.to_string(), text);
            }
        }
    }

    #[test]
    fn records_are_numbered_and_sort_by_number() {
        assert_eq!(record_name(0x1f), "@generations/000000000000001f");
        assert_eq!(number_of_record(&record_name(0x1f)), Some(0x1f));
        assert!(record_name(0xff) < record_name(0x100));
        for odd in ["@generations/1", "@generations/+00000000000000f", "@generations/000000000000001F", "@1/origin"] {
            assert_eq!(number_of_record(odd), None, "{odd}");
        }
    }

    #[test]
    fn refuses_other_spellings() {
        let good = "@1/0/0000000000000001-000000000000000a-00000000000000ff.seg";
        assert!(good.parse::<ObjectName>().is_ok());
        for (from, to) in [("@1", "@01"), ("@1", "1"), ("/0/", "/3/"), ("0a-", "0A-"), (".seg", ".tmp"), ("01-", "0b-")]
        {
            let bad = good.replacen(from, to, 1);
            assert_eq!(bad.parse::<ObjectName>(), Err(InvalidObjectName), "{bad}");
        }
        let continued = "@1/after-7-000000000000001f/0000000000000001-0000000000000001-00000000000000ff.seg";
        assert_eq!(continued.parse::<ObjectName>().map(|name| name.base), Ok(Some((Lineage(7), Txid(31)))));
        for (from, to) in [("7-", "07-"), ("-0", "-+"), ("1f", "1F"), ("01-", "02-"), ("1f/", "1f/0/"), ("7-", "0-")] {
            let bad = continued.replacen(from, to, 1);
            assert_eq!(bad.parse::<ObjectName>(), Err(InvalidObjectName), "{bad}");
        }
    }
}
