//! When a driver turns WAL mode on.
//!
//! That takes an exclusive lock. The driver never waits for it in SQLite's way, which would keep new transactions out.
//! But even a lock of some microseconds fails a statement of an application without a busy timeout. So the driver
//! prefers a moment in which the application is idle.

use std::time::Duration;

use seawall_host::random;
use seawall_host::time::{self, Instant};

use super::Driver;
use super::opening::{Opened, with_file};
use crate::capture::{Capture, RollbackFile, Switch};
use crate::ship::end::End;
use crate::ship::local_copy::LocalCopy;
use crate::status::DatabaseState;

/// An application is idle if it has not used the database for this long.
const IDLE: Duration = Duration::from_millis(100);
/// After this long, any gap between two transactions will do.
const PATIENCE: Duration = Duration::from_secs(5);
/// After this long, the wait is a problem.
const TOO_LONG: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_millis(5);
/// The pause while only the application's next start can help.
const SLOW_POLL: Duration = Duration::from_secs(1);

impl Driver {
    /// Turns WAL mode on, however long that takes, and opens the database again. `file` is what has been claimed.
    pub(super) async fn turn_on_wal(&mut self, database: RollbackFile, file: &LocalCopy) -> Result<Capture, End> {
        let (began, path) = (Instant::now(), self.config.path.display().to_string());
        self.set(DatabaseState::Opening, "Seawall is waiting for a pause in its use, to turn WAL mode on".to_owned());
        let (mut before, mut idle_since) = (None, began);
        loop {
            let (looked_at, claimed, place) = (database.clone(), file.clone(), self.config.path.clone());
            let (header, is_gone) =
                with_file(move || Ok((looked_at.idle_header()?, claimed.is_gone_from(&place)))).await?;
            if is_gone {
                return Err(End::OtherCopy);
            }
            if header.is_none() || header != before {
                (before, idle_since) = (header, Instant::now());
            }
            let is_due = idle_since.elapsed() >= IDLE || began.elapsed() >= PATIENCE;
            let switched = database.clone();
            match if is_due { with_file(move || switched.switch()).await? } else { Switch::Locked } {
                Switch::Done => {
                    tracing::info!(database = %self.config.name, path, "turned WAL mode on, which backups need");
                    break;
                }
                Switch::Unnecessary => break,
                Switch::HotJournal => {
                    self.wait_to_switch(&path, "a crash has left a transaction unfinished. Start the application");
                    time::sleep(SLOW_POLL).await;
                }
                Switch::Locked if began.elapsed() >= TOO_LONG => self.wait_to_switch(
                    &path,
                    "it is locked all the time. Wait until the application's transaction ends, or restart Seawall \
                     before the application. `PRAGMA locking_mode=EXCLUSIVE` cannot be used",
                ),
                Switch::Locked => {}
            }
            time::sleep(random::jitter(POLL)).await;
        }
        self.seen_in_wal_mode = Some(file.inode());
        match self.open().await? {
            (Opened::Wal(capture), now) if now.inode() == file.inode() => Ok(*capture),
            _ => Err(End::OtherCopy),
        }
    }

    /// Reports the `obstacle`, and lets other databases start.
    fn wait_to_switch(&self, path: &str, obstacle: &str) {
        let problem = format!("{path} is not in WAL mode, and Seawall cannot turn it on yet: {obstacle}");
        self.set(DatabaseState::Unusable, problem);
        self.shared.end_turn();
    }
}
