//! Why a restore failed.

use seawall_history::GenerationId;
use seawall_host::time::UnixMillis;
use seawall_proto::position::{Position, Txid};

use super::plan::PlanError;
use super::source::SourceError;
use super::target::TargetError;

/// Why a restore failed. It leaves no files, except with [`RestoreError::Kept`].
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The output cannot be written.
    #[error(transparent)]
    Target(#[from] TargetError),
    /// The source cannot be read.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The source has nothing.
    #[error("{0} has nothing to restore. Check the database's name, or use --if-replica-exists if that is fine")]
    Empty(String),
    /// No chain of objects leads to the requested state.
    #[error("{origin}: {cause}{}", list(damage))]
    NoChain {
        /// The source.
        origin: String,
        /// Why there is none.
        cause: PlanError,
        /// What was found damaged or unreadable on the way.
        damage: Vec<String>,
    },
    /// The newest state is known, but the objects do not lead to it.
    #[error("{origin}: the newest state is {head}, but the objects there only lead to txid {reached}{}", list(damage))]
    BehindHead {
        /// The source.
        origin: String,
        /// The newest state.
        head: Position,
        /// The newest txid that can be restored.
        reached: Txid,
        /// What was found damaged or unreadable on the way.
        damage: Vec<String>,
    },
    /// The last transaction before the requested time may be unreadable.
    #[error(
        "{origin}: the last transaction before that time may be in {hidden}, which cannot be restored. The last one \
        before it is txid {txid}: if that is good enough, restore it with --txid{}",
        list(damage)
    )]
    TimeHidden {
        /// The source.
        origin: String,
        /// The last state known to be old enough.
        txid: Txid,
        /// The object that may contain a later one.
        hidden: String,
        /// What was found damaged or unreadable on the way.
        damage: Vec<String>,
    },
    /// The source has nothing of the requested generation.
    #[error("{origin} has nothing of generation {generation}: `seawall history` lists those that it has")]
    NoGeneration {
        /// The source.
        origin: String,
        /// The generation.
        generation: GenerationId,
    },
    /// Everything is newer than the requested time.
    #[error("nothing that old can be restored{}", oldest(*.0))]
    TooEarly(Option<UnixMillis>),
    /// The source kept changing.
    #[error("{0}. This keeps happening: try again later, or choose a --txid")]
    KeepsChanging(SourceError),
    /// The restored state is not the one the source named.
    #[error("the restored state is {reached}, but the source says {head}: one of its copies is wrong")]
    WrongState {
        /// What was restored.
        reached: Position,
        /// What the source says.
        head: Position,
    },
    /// The disk does not return what was written.
    #[error("{0} does not read back as it was written: check the disk")]
    DiskLies(String),
    /// SQLite reports an error in the restored database.
    #[error("the restored database matches the source's checksum, but SQLite finds errors in it: {0}")]
    Integrity(String),
    /// The temporary file.
    #[error(transparent)]
    Disk(std::io::Error),
    /// The program was asked to stop.
    #[error("interrupted")]
    Interrupted,
    /// The restore failed partway, and another one can continue.
    #[error(
        "{cause}\nwhat was restored so far is kept in {file} and {state}. Run the same command again to continue. To \
        start over, remove both files, or use --no-resume"
    )]
    Kept {
        /// Why it failed.
        cause: Box<RestoreError>,
        /// The temporary file.
        file: String,
        /// The checkpoint, which describes its content.
        state: String,
    },
}

impl RestoreError {
    /// Whether the same restore may get further another time. False if the restored content itself is wrong.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Source(_)
            | Self::NoChain { .. }
            | Self::BehindHead { .. }
            | Self::TimeHidden { .. }
            | Self::KeepsChanging(_)
            | Self::Disk(_)
            | Self::Target(_)
            | Self::Interrupted => true,
            Self::Empty(_)
            | Self::NoGeneration { .. }
            | Self::TooEarly(_)
            | Self::WrongState { .. }
            | Self::DiskLies(_)
            | Self::Integrity(_)
            | Self::Kept { .. } => false,
        }
    }
}

fn list(damage: &[String]) -> String {
    damage.iter().fold(String::new(), |text, one| text + "\n  " + one)
}

fn oldest(time: Option<UnixMillis>) -> String {
    time.map_or_else(String::new, |time| format!("; the oldest state is from {}", super::show_time(time)))
}
