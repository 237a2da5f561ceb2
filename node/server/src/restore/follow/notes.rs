//! What a restore that follows a database knows about its copy, in a small file next to it: the state that the copy
//! has, and the one that it is being brought to.
//!
//! The notes prove nothing. They name states, and the checksum of the copy's pages shows which of them it has.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use seawall_host::disk::{self, File, LockGuard, OpenMode};
use seawall_host::time::UnixMillis;
use seawall_proto::checksum::{Checksum, is_intact};
use seawall_proto::position::{Position, Txid};
use seawall_proto::version::refuse_newer;

use super::super::outcome::Restored;
use super::super::target::TargetError;
use super::first_page::{FirstPage, HEADER_BYTES};

const MAGIC: [u8; 8] = *b"SEAWCPY\x01";
/// Txid, checksum, commit time, how far the schema cookie is ahead, header.
const STATE_LEN: usize = 3 * 8 + 4 + HEADER_BYTES;
const LEN: usize = MAGIC.len() + 2 * STATE_LEN + 4;
/// How much is read. The notes of a newer version may be longer.
const MAX_LEN: usize = 64 << 10;

/// A state of the source as the copy holds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Noted {
    pub(super) position: Position,
    pub(super) time: UnixMillis,
    pub(super) first_page: FirstPage,
}

/// The file next to a copy. It is locked, so that nobody else updates the same copy.
pub(in super::super) struct Notes {
    file: File,
    _alone: LockGuard,
}

impl Notes {
    /// Where the notes on the copy at `path` are.
    fn path(path: &Path) -> PathBuf {
        let mut name = std::ffi::OsString::from(".");
        name.push(path.file_name().unwrap_or_default());
        name.push(".follow");
        path.with_file_name(name)
    }

    /// Opens the notes on the copy at `path`, or creates them.
    pub(super) async fn open(path: &Path) -> Result<Self, TargetError> {
        let notes = Self::path(path);
        let alone = disk::lock(&notes).await.map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => TargetError::Restoring(path.display().to_string()),
            _ => error.into(),
        })?;
        Ok(Self { file: File::open(&notes, OpenMode::OpenOrCreate).await?, _alone: alone })
    }

    /// Notes the state of the `restored` file at `path`, which will replace the copy next. Nobody in this process may
    /// have it open.
    pub(in super::super) async fn begin(&self, path: &Path, restored: &Restored) -> io::Result<()> {
        let header = File::open(path, OpenMode::Read).await?.read_exact_at(0, HEADER_BYTES).await?;
        let Some(first_page) = FirstPage::of(&header, 0) else { return Ok(()) };
        self.write(None, Noted { position: restored.position, time: restored.time, first_page }).await
    }

    /// Deletes the notes, because there is no copy.
    pub(super) async fn remove(&self) {
        if let Err(error) = disk::remove_file(self.file.path()).await {
            tracing::warn!(%error, "cannot delete the notes on a copy");
        }
    }

    /// The states that the copy may have; none if there is no copy. Fails if a newer version has written the notes.
    pub(super) async fn read(&self) -> io::Result<Vec<Noted>> {
        let bytes = self.file.read_at(0, MAX_LEN).await?;
        refuse_newer(self.file.path(), &bytes, &MAGIC)?;
        Ok(parse(&bytes[..bytes.len().min(LEN)]))
    }

    /// Notes that the copy is being brought from one state to another. This need not be durable: after a power failure,
    /// the copy itself may have any earlier state.
    pub(super) async fn write(&self, from: Option<Noted>, to: Noted) -> io::Result<()> {
        self.file.write_at(0, vec![encode(from.unwrap_or(to), to)]).await
    }
}

fn encode(from: Noted, to: Noted) -> Bytes {
    let mut out = Vec::with_capacity(LEN);
    out.extend_from_slice(&MAGIC);
    for Noted { position: Position { txid, checksum }, time, first_page } in [from, to] {
        for number in [txid.0, checksum.0, time.0 as u64] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&first_page.ahead.to_le_bytes());
        out.extend_from_slice(&first_page.header);
    }
    let crc = crc32c::crc32c(&out);
    out.extend_from_slice(&crc.to_le_bytes());
    out.into()
}

/// The states in the notes; none if the notes are damaged.
fn parse(bytes: &[u8]) -> Vec<Noted> {
    let Some((checked, crc)) = bytes.split_last_chunk::<4>() else { return Vec::new() };
    let Some(states) = checked.strip_prefix(&MAGIC).filter(|_| is_intact(crc32c::crc32c(checked), crc)) else {
        return Vec::new();
    };
    let state = |bytes: &[u8; STATE_LEN]| {
        let number = |at: usize| u64::from_le_bytes(std::array::from_fn(|i| bytes[at * 8 + i]));
        let position = Position { txid: Txid(number(0)), checksum: Checksum(number(1)) };
        let ahead = u32::from_le_bytes(std::array::from_fn(|i| bytes[24 + i]));
        let header = std::array::from_fn(|i| bytes[28 + i]);
        Noted { position, time: UnixMillis(number(2) as i64), first_page: FirstPage { header, ahead } }
    };
    states.as_chunks().0.iter().map(state).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn noted(txid: u64, time: i64, ahead: u32) -> Noted {
        let position = Position { txid: Txid(txid), checksum: Checksum(!txid) };
        let header = std::array::from_fn(|index| index as u8 ^ ahead as u8);
        Noted { position, time: UnixMillis(time), first_page: FirstPage { header, ahead } }
    }

    proptest! {
        #[test]
        fn states_come_back_as_they_were_or_not_at_all(
            txid: u64, time: i64, ahead: u32, at in 0..LEN, bit in 0..8_u32
        ) {
            let (from, to) = (noted(txid, time, 0), noted(txid ^ 1, time, ahead));
            let mut bytes = encode(from, to).to_vec();
            prop_assert_eq!(bytes.len(), LEN);
            prop_assert_eq!(parse(&bytes), [from, to]);
            prop_assert_eq!(parse(&bytes[..at]), []);
            bytes[at] ^= 1 << bit;
            prop_assert_eq!(parse(&bytes), []);
        }
    }
}

#[cfg(test)]
#[path = "notes_golden_tests.rs"]
mod golden_tests;
