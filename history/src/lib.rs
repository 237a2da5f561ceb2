//! Who may add to a database's history at a destination. Pure: no I/O, no clock, no randomness.
//!
//! Writers settle their order when they take over, and write it down as numbered [records](Record). Whoever
//! [holds](who_may_write) the highest record may upload.

mod generation;
mod record;
mod succession;

pub use generation::{Generation, InvalidTakeover, Takeover};
pub use record::{Record, RecordError, RecordKind};
pub use succession::{Contender, Highest, Mandate, Verdict, who_may_write};
