//! The records in which a destination orders the generations of a database.
//!
//! A record is stored as [`MAGIC`], one byte for the [`VERSION`], a [`v1::GenerationRecord`], and the CRC32C of all
//! that, little-endian.

use prost::Message;
use seawall_proto::position::Txid;
use seawall_proto::v1;
use seawall_proto::v1::generation_record::Kind;

use crate::generation::{Generation, GenerationId, Takeover};
use crate::timeline::Timeline;

const MAGIC: &[u8] = b"SEAWGEN";
const VERSION: u8 = 1;

/// What a generation says with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// From here on, earlier generations get no receipts.
    Take,
    /// It is about to upload. This directly follows a take of its cluster.
    Start,
    /// It gives the database back without having changed it. This directly follows its take, instead of a start.
    End,
    /// The database was removed. All earlier objects may be deleted.
    Removal,
}

/// One record. It is created only if its number is free, and never changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// What it says.
    pub kind: RecordKind,
    /// Who says it.
    pub generation: Generation,
    /// In the second of two takes: the txid that was the newest after the first. Nothing later has a receipt.
    pub settled: Option<Txid>,
    /// The starts so far, with this record.
    pub timeline: Timeline,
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
    pub const MAX_BYTES: u64 = 256 << 10;

    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        let Generation { id, cluster, index, takeover } = self.generation;
        let kind = match self.kind {
            RecordKind::Take => Kind::Take,
            RecordKind::Start => Kind::Start,
            RecordKind::End => Kind::End,
            RecordKind::Removal => Kind::Removal,
        };
        let message = v1::GenerationRecord {
            kind: kind.into(),
            cluster: cluster.to_vec().into(),
            generation: id.0,
            index,
            is_manual: takeover == Takeover::Manual,
            settled: self.settled.map(|settled| settled.0),
            timeline: Some(self.timeline.to_message()),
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
            Kind::Removal => RecordKind::Removal,
        };
        let generation = Generation {
            cluster: message.cluster[..].try_into().ok()?,
            id: GenerationId(message.generation),
            index: message.index,
            takeover: if message.is_manual { Takeover::Manual } else { Takeover::Auto },
        };
        let (settled, timeline) = (message.settled.map(Txid), Timeline::from_message(&message.timeline?)?);
        let holder = message.holder.replace(char::is_control, " ");
        Some(Self { kind, generation, settled, timeline, holder, time_ms: message.time_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeline::tests::deployed;

    /// Stored records have to stay readable, so these bytes never change.
    const GOLDEN: &[u8] = include_bytes!("../golden/v1/start.record");

    fn start() -> Record {
        let generation = Generation { id: GenerationId(40), cluster: [7; 16], index: 9, takeover: Takeover::Manual };
        let (timeline, holder) = (deployed(), "host:/srv/app.db".to_owned());
        Record { kind: RecordKind::Start, generation, settled: None, timeline, holder, time_ms: 1_700_000_000_000 }
    }

    #[test]
    fn the_stored_format_stays_the_same() {
        assert_eq!(Record::decode(GOLDEN), Ok(start()));
        assert_eq!(start().encode(), GOLDEN);
    }

    #[test]
    fn every_kind_is_read_back() {
        for kind in [RecordKind::Take, RecordKind::Start, RecordKind::End, RecordKind::Removal] {
            let record = Record { kind, settled: Some(Txid(0)), ..start() };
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
