//! Names of objects at a destination: `<database>/@<level>/<first>-<last>-<start>-<checksum after>.seg`.

use std::fmt;
use std::str::FromStr;

use crate::checksum::Checksum;
use crate::position::{Position, Txid};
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
    /// How it was made.
    pub level: Level,
    /// The first transaction inside; 1 for a snapshot.
    pub first: Txid,
    /// The last transaction inside.
    pub last: Txid,
    /// The number of the record with which its uploader started at the destination; 0 for what a node has itself.
    pub start: u64,
    /// The database's checksum after the last transaction.
    pub checksum_after: Checksum,
}

/// The path is not the name of an object in this layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not an object name: expected @LEVEL/FIRST-LAST-START-CHECKSUM.seg")]
pub struct InvalidObjectName;

/// How an object's content contradicts its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectMismatch {
    /// It has other transactions.
    #[error("it holds transactions {first} to {last}")]
    Transactions {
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
        let SegmentHeader { first, last, kind, .. } = *header;
        if (first, last) != (self.first, self.last) {
            return Err(ObjectMismatch::Transactions { first, last });
        }
        let fits = match self.level {
            Level::Log => kind != SegmentKind::Squashed,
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
        self.check_state(summary.header.last, summary.checksum_after)
    }

    /// The state that it leads to.
    pub const fn position(&self) -> Position {
        Position { txid: self.last, checksum: self.checksum_after }
    }

    /// Whether `other` has the same content, perhaps from another uploader.
    pub fn has_content_of(&self, other: &Self) -> bool {
        *self == Self { start: self.start, ..*other }
    }
}

/// The prefix of objects that contain every transaction from `first` on, below their database.
pub fn log_prefix(first: Txid) -> String {
    format!("@{}/{:016x}-", Level::Log, first.0)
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

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { level, first, last, start, checksum_after } = self;
        write!(f, "@{level}/{:016x}-{:016x}-{start:08x}-{checksum_after}.seg", first.0, last.0)
    }
}

impl FromStr for ObjectName {
    type Err = InvalidObjectName;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (level, file) = text.strip_prefix('@')?.split_once('/')?;
            let mut numbers = file.strip_suffix(".seg")?.split('-');
            let mut hex = || u64::from_str_radix(numbers.next()?, 16).ok();
            let (first, last, start, checksum_after) = (Txid(hex()?), Txid(hex()?), hex()?, Checksum(hex()?));
            let name = Self { level: level.parse().ok()?, first, last, start, checksum_after };
            let is_range = Txid::NONE < first && first <= last && last.0 < u64::MAX;
            // Accept only the exact spelling that this module writes: no plus signs, capitals or more zeros.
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
        fn names_read_back(start: u64, first in 1..u64::MAX - 1000, more in 0..1000_u64, checksum: u64, level in 0..4) {
            let level = [Level::Log, Level::One, Level::Two, Level::Snapshot][level as usize];
            let (last, checksum_after) = (Txid(first + more), Checksum(checksum));
            let name = ObjectName { level, first: Txid(first), last, start, checksum_after };
            prop_assert_eq!(name.to_string().parse(), Ok(name));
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
        for odd in ["@generations/1", "@generations/+00000000000000f", "@generations/000000000000001F", "@1/other"] {
            assert_eq!(number_of_record(odd), None, "{odd}");
        }
    }

    #[test]
    fn refuses_other_spellings() {
        let good = "@0/0000000000000001-000000000000000a-0000001f-00000000000000ff.seg";
        let (first, last, checksum_after) = (Txid(1), Txid(10), Checksum(255));
        assert_eq!(good.parse(), Ok(ObjectName { level: Level::Log, first, last, start: 31, checksum_after }));
        assert!(good.starts_with(&log_prefix(first)));
        let changes = [
            ("@0", "@00"),
            ("@0", "0"),
            ("@0", "@3"),
            ("0a-", "0A-"),
            ("-0", "-+"),
            ("1f-", "01f-"),
            ("0000001f-", ""),
            (".seg", "-0.seg"),
            (".seg", ".tmp"),
            ("01-", "00-"),
            ("01-", "0b-"),
            ("000000000000000a", "ffffffffffffffff"),
        ];
        for (from, to) in changes {
            let bad = good.replacen(from, to, 1);
            assert_eq!(bad.parse::<ObjectName>(), Err(InvalidObjectName), "{bad}");
        }
    }
}
