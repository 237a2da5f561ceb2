//! Capture: every transaction that SQLite itself calls committed, exactly once, in order, with the checksum of the
//! whole database after it.
//!
//! The agent is not a connection. It reads the three files of a database and takes part in the locks of the wal-index
//! (`-shm`), as SQLite's documentation of its WAL format describes them; it opens nothing that SQLite would have to
//! close, and writes neither to the database nor to the WAL. So an application's last connection checkpoints and
//! deletes the WAL as if the agent were not there, and leaves one complete file.
//!
//! A lock on one of the places for readers keeps the WAL from restarting before its frames are captured, without
//! blocking checkpoints. Once everything is captured and copied into the database file, another lock replaces it, with
//! which the WAL can restart once. After a last close the deleted WAL is read to its end through the open descriptor.
//!
//! Any inconsistency (a WAL that restarted unnoticed, a file that was replaced) is a [`Discontinuity`], and all
//! surprises are handled in one way: compare the database with the last state shipped, and ship what differs.
//!
//! Two helpers make sure that there is a WAL to read, and only they change files: `RollbackFile` turns WAL mode on,
//! and `KeptOpen` keeps SQLite from deleting the WAL.
//!
//! Everything else here blocks, but each call is short and none waits for a lock: a busy lock is an outcome.

mod database;
mod error;
mod file_stamp;
mod following;
mod frames;
mod kept_open;
mod open_wal;
mod pages;
mod paths;
mod plan;
mod replaced_file;
mod resume;
mod resync;
mod rollback_file;
mod sink;
mod suspended;
mod writer;

pub use error::{CaptureError, Discontinuity, NoSwitch, OpenError};
pub use following::{Capture, Look, Progress};
pub(crate) use kept_open::KeptOpen;
pub use open_wal::Obstacle;
pub(crate) use paths::with_wal;
pub(crate) use replaced_file::ReplacedFile;
pub use resume::Resumption;
pub use resync::{Base, Resync};
pub(crate) use rollback_file::{RollbackFile, Switch};
pub use sink::Sink;
pub use suspended::SuspendedCapture;
pub use writer::known_defects;
