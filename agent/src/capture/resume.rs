//! Continues from where an earlier run of the agent ended.

use seawall_host::probe::mutant;
use seawall_proto::state::PageVector;
use seawall_proto::v1::WalPosition;

use super::error::{CaptureError, OpenError};
use super::following::Capture;
use crate::wal::FRAME_HEADER_BYTES;

/// What [`Capture::resume`] found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resumption {
    /// The WAL continues from the recorded frame: nothing is missing.
    Continued,
    /// It is another WAL by now: compare.
    OtherWal,
    /// The same WAL, but without the recorded frame: the source lost its tail, as after a power cut with
    /// `synchronous=NORMAL`. Compare.
    LostTail,
}

impl Capture {
    /// Continues from where an earlier run of the agent ended, if the WAL proves that nothing is missing: it has the
    /// same salts, and exactly the recorded frame. `vector` is the state recorded there.
    ///
    /// # Errors
    /// [`CaptureError`].
    pub fn resume(&mut self, recorded: &WalPosition, vector: &PageVector) -> Result<Resumption, CaptureError> {
        let page_size = self.page_size();
        let (Some(open_wal), true) = (&mut self.open_wal, vector.page_size() == page_size) else {
            return Ok(Resumption::OtherWal);
        };
        let mut salts = [0; 8];
        salts[..4].copy_from_slice(&recorded.salt1.to_be_bytes());
        salts[4..].copy_from_slice(&recorded.salt2.to_be_bytes());
        if salts == [0; 8] {
            // Each WAL has these before its first commit, so this may be a later one.
            return Ok(Resumption::OtherWal);
        }
        let Some(chain) = &open_wal.frames.chain else {
            // SQLite syncs the header of a WAL before its first frame, so a power cut may leave nothing else.
            let header = open_wal.frames.wal.header().map_err(|cause| OpenError::io(&self.paths.wal, cause))?;
            let has_lost_all = recorded.frame > 0 && header.is_ok_and(|header| header.salts == salts);
            return Ok(if has_lost_all { Resumption::LostTail } else { Resumption::OtherWal });
        };
        if chain.salts != salts {
            if mutant("resume-on-changed-salts") {
                self.vector = vector.clone();
                return Ok(Resumption::Continued);
            }
            return Ok(Resumption::OtherWal);
        }
        if recorded.frame > chain.frame {
            if mutant("lost-tail-not-noticed") {
                self.vector = vector.clone();
                return Ok(Resumption::Continued);
            }
            return Ok(Resumption::LostTail);
        }
        if recorded.frame == 0 {
            open_wal.frames.restart(salts);
        } else {
            let Ok(header) = <[u8; FRAME_HEADER_BYTES]>::try_from(&recorded.frame_header[..]) else {
                return Ok(Resumption::OtherWal);
            };
            let found = open_wal.frames.wal.frame_header_bytes(page_size, recorded.frame);
            if found.map_err(|cause| OpenError::io(&self.paths.wal, cause))? != Some(header) {
                return Ok(Resumption::LostTail);
            }
            open_wal.frames.rewind_to(recorded.frame, header);
        }
        self.vector = vector.clone();
        Ok(Resumption::Continued)
    }
}
