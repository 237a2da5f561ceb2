//! Restores a database as an operator does, and records the result.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::history::{Event, Recorder, RestoredContent, Wanted};
use crate::journal;
use crate::stage::Stage;
use crate::tool::{Source, ToolError};

/// How long restoring a small database may take.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// A restore to carry out.
pub(crate) struct Restore {
    /// The name of the database.
    pub(crate) database: String,
    /// The name of the origin in the history.
    pub(crate) origin: String,
    /// Where to restore from.
    pub(crate) source: Source,
    /// The requested state.
    pub(crate) wanted: Wanted,
    /// Whether shipping has stopped, so that everything promised must be there.
    pub(crate) at_rest: bool,
    /// A copy of the source at rest, to compare with.
    pub(crate) copy: Option<PathBuf>,
}

impl Restore {
    /// Restores the database, examines the result, and records it.
    ///
    /// # Errors
    /// If the harness fails.
    pub(crate) fn carry_out(&self, stage: &Stage) -> anyhow::Result<()> {
        let directory = tempfile::tempdir_in(stage.scratch())?;
        self.carry_out_to(stage, &directory.path().join("restored.db")).map(drop)
    }

    /// The same, with the given `output`. Returns whether the restore succeeded.
    ///
    /// # Errors
    /// If the harness fails.
    pub(crate) fn carry_out_to(&self, stage: &Stage, output: &Path) -> anyhow::Result<bool> {
        let (database, source, at_rest) = (self.database.clone(), self.origin.clone(), self.at_rest);
        let (wanted, mut from) = (self.wanted, self.source.clone());
        from.arguments.extend(arguments(wanted, stage.recorder()));
        let outcome = stage.tool().restore(stage.operator(), &from, output, TIMEOUT);
        let is_given = outcome.is_ok();
        let event = match outcome {
            Err(error) => {
                let message = error.to_string();
                if matches!(error, ToolError::Crashed(_)) {
                    let process = "seawall restore".to_owned();
                    stage.recorder().record(Event::Complained { process, line: message.clone() });
                }
                Event::RestoreFailed { database, source, wanted, at_rest, message }
            }
            Ok(position) => {
                let found = journal::inspect(output)?;
                let equals_source = match &self.copy {
                    Some(copy) => Some(journal::same_pages(output, copy)?.is_none()),
                    None => None,
                };
                let (seq, chain, problem) = (found.seq, found.chain, found.problem);
                let content = RestoredContent { position, seq, chain, problem, equals_source };
                Event::Restored { database, source, wanted, at_rest, content }
            }
        };
        stage.recorder().record(event);
        Ok(is_given)
    }
}

/// The arguments of `seawall restore` that select the state.
fn arguments(wanted: Wanted, recorder: &Recorder) -> impl Iterator<Item = OsString> {
    let time = |as_of_ms| {
        let ago = Duration::from_millis(recorder.elapsed_ms().saturating_sub(as_of_ms));
        humantime::format_rfc3339_millis(SystemTime::now() - ago).to_string()
    };
    let told = [("--txid", wanted.txid.map(|txid| txid.to_string())), ("--timestamp", wanted.as_of_ms.map(time))];
    told.into_iter().filter_map(|(flag, value)| Some([flag.into(), value?.into()])).flatten()
}
