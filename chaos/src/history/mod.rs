//! The history of a run, as observed from outside. It is written line by line during the run, and judged afterwards.

mod event;
mod generation;
mod limits;
mod live;
mod reader;
mod recorder;
mod trails;

pub use event::{Event, Found, Position, Promise, Recorded, RestoredContent, Row, Wanted};
pub(crate) use generation::Generation;
pub use limits::{Growth, Limits};
pub use live::Seen;
pub use reader::{ReadError, Reader};
pub use recorder::Recorder;
