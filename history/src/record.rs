//! The records in which a destination orders the generations of a database.
//!
//! A record is stored as [`MAGIC`], one byte for the [`VERSION`], a [`v1::GenerationRecord`], and the CRC32C of all
//! that, little-endian.

use prost::Message;
use seawall_proto::position::{Epoch, Lineage};
use seawall_proto::v1;
use seawall_proto::v1::generation_record::Kind;

use crate::generation::{Generation, Takeover};

const MAGIC: &[u8] = b"SEAWGEN";
const VERSION: u8 = 1;

/// What a generation says with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// From here on, earlier generations get no receipts.
    Take,
    /// It is about to change the newest state. This directly follows its take.
    Start,
    /// It gives the database back without having changed it. This directly follows its take, instead of a start.
    End,
}

/// One record. It is created only if its number is free, and never changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// What it says.
    pub kind: RecordKind,
    /// Who says it.
    pub generation: Generation,
    /// The lineage of the last start, in this record or before it. So the highest record is the only one to read.
    pub started: Option<Lineage>,
    /// The host and the path of the database, for people. Empty at encrypted destinations.
    pub holder: String,
    /// When it was written, in milliseconds since 1970, for people. No decision depends on it.
    pub time_ms: i64,
}

/// Why some bytes are no record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// They are damaged, or Seawall did not write them.
    #[error("it is damaged, or Seawall did not write it")]
    Unreadable,
    /// They have this later version.
    #[error("a newer Seawall wrote it, in version {0} of the format: upgrade this one")]
    Newer(u8),
}

impl Record {
    /// No record is longer than this, in bytes.
    pub const MAX_BYTES: u64 = 4 << 10;

    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        let Generation { cluster, place, takeover, forced_in } = self.generation;
        let kind = match self.kind {
            RecordKind::Take => Kind::Take,
            RecordKind::Start => Kind::Start,
            RecordKind::End => Kind::End,
        };
        let message = v1::GenerationRecord {
            kind: kind.into(),
            cluster: cluster.to_vec().into(),
            place,
            is_manual: takeover == Takeover::Manual,
            forced_in: forced_in.0,
            started: self.started.unwrap_or_default().0,
            holder: self.holder.clone(),
            time_ms: self.time_ms,
        };
        let mut bytes = [MAGIC, &[VERSION], &message.encode_to_vec()].concat();
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    /// Reads what [`Record::encode`] wrote. The holder is safe to show in a terminal.
    ///
    /// # Errors
    /// [`RecordError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let (checked, crc) = bytes.split_last_chunk().ok_or(RecordError::Unreadable)?;
        let content = checked.strip_prefix(MAGIC).filter(|_| crc32c::crc32c(checked) == u32::from_le_bytes(*crc));
        match content.and_then(<[u8]>::split_first) {
            Some((&VERSION, message)) => Self::from_message(message).ok_or(RecordError::Unreadable),
            Some((&version, _)) if version > VERSION => Err(RecordError::Newer(version)),
            _ => Err(RecordError::Unreadable),
        }
    }

    fn from_message(bytes: &[u8]) -> Option<Self> {
        let message = v1::GenerationRecord::decode(bytes).ok()?;
        let kind = match Kind::try_from(message.kind).ok()? {
            Kind::Take => RecordKind::Take,
            Kind::Start => RecordKind::Start,
            Kind::End => RecordKind::End,
        };
        let generation = Generation {
            cluster: message.cluster[..].try_into().ok()?,
            place: message.place,
            takeover: if message.is_manual { Takeover::Manual } else { Takeover::Auto },
            forced_in: Epoch(message.forced_in),
        };
        let started = (message.started != 0).then_some(Lineage(message.started));
        let holder = message.holder.replace(char::is_control, " ");
        Some(Self { kind, generation, started, holder, time_ms: message.time_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stored records have to stay readable, so these bytes never change.
    const GOLDEN: &[u8] = include_bytes!("../golden/v1/start.record");

    fn start() -> Record {
        let generation = Generation { cluster: [7; 16], place: 9, takeover: Takeover::Manual, forced_in: Epoch(3) };
        let (started, holder) = (Some(Lineage(5)), "host:/srv/app.db".to_owned());
        Record { kind: RecordKind::Start, generation, started, holder, time_ms: 1_700_000_000_000 }
    }

    #[test]
    fn the_stored_format_stays_the_same() {
        assert_eq!(Record::decode(GOLDEN), Ok(start()));
        assert_eq!(start().encode(), GOLDEN);
    }

    #[test]
    fn every_kind_is_read_back() {
        for kind in [RecordKind::Take, RecordKind::Start, RecordKind::End] {
            let record = Record { kind, started: None, ..start() };
            assert_eq!(Record::decode(&record.encode()), Ok(record));
        }
    }

    #[test]
    fn damage_is_never_read_as_another_record() {
        for length in 0..GOLDEN.len() {
            assert_eq!(Record::decode(&GOLDEN[..length]), Err(RecordError::Unreadable));
        }
        for bit in 0..GOLDEN.len() * 8 {
            let mut damaged = GOLDEN.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Record::decode(&damaged), Err(RecordError::Unreadable));
        }
    }

    #[test]
    fn a_later_version_is_not_taken_for_damage() {
        let mut newer = [MAGIC, &[VERSION + 1], b"anything"].concat();
        newer.extend(crc32c::crc32c(&newer).to_le_bytes());
        assert_eq!(Record::decode(&newer), Err(RecordError::Newer(VERSION + 1)));
    }
}
