//! The rules of a database's history. Pure: no I/O, no clock, no randomness.
//!
//! A database has one history, whose txids only grow. Each stretch of it was shipped in one
//! [generation](GenerationId), and a [`State`] lists the generations that led to it. Three functions decide everything:
//!
//! | question | function |
//! | --- | --- |
//! | Which state is the newest? | [`newest`] |
//! | Which file may continue it? | [`may_continue`] |
//! | Who may upload to a destination? | [`who_may_write`] |
//!
//! Generations write down their order at each destination as numbered [records](Record). The highest record has the
//! destination's [`Timeline`], which says which objects belong to the history.

mod claim;
mod file;
mod generation;
mod newest;
mod note;
mod record;
mod state;
mod succession;
mod timeline;

pub use claim::{Claim, Known, Refusal, judge_claim};
pub use file::{File, Newest, Verdict, may_continue};
pub use generation::{Generation, GenerationId, InvalidGeneration, InvalidTakeover, Takeover, Writer};
pub use newest::{Diverged, newest};
pub use note::{Inode, Note};
pub use record::{Record, RecordError, RecordKind};
pub use state::{Ancestry, State};
pub use succession::{Contender, Highest, Mandate, Right, who_may_write};
pub use timeline::{Place, Span, Starter, Timeline};
