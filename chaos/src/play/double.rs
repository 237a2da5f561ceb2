//! Two clusters that ship different histories of the same database to the same destinations.

use std::time::Duration;

use anyhow::Context;

use super::Player;
use super::strike::Undo;
use super::victims::Victim;
use crate::history::{Event, Wanted};
use crate::journal::{SourceCopy, same_pages};
use crate::restoration::arguments;
use crate::stage::{Agent, Double, Stage};

/// The time limit for restoring a small database, or for a sync to all destinations.
const TIMEOUT: Duration = Duration::from_secs(30);

impl<'a> Player<'a> {
    /// Starts another cluster with the same configuration and a copy of the agent's database, as if someone had
    /// forgotten that both use the same destinations. At the end of the fault, each destination is asked for both
    /// histories.
    ///
    /// # Errors
    /// If the harness fails, or the other cluster does not start to work.
    pub(super) fn begin_double(&mut self, fault: u32, victims: &[Victim<'a>]) -> anyhow::Result<Vec<Undo<'a>>> {
        let (stage, victim) = (self.stage, victims.first().copied());
        let Some(Victim::Agent(agent, _)) = victim else {
            anyhow::bail!("only the database of an agent can be doubled")
        };
        let double = stage.double(agent, fault)?;
        double.sync(stage, TIMEOUT).context("the other cluster does not start to work")?;
        // The first cluster now continues after the other has started, so a restore must name a lineage.
        stage.syncs_of(agent).once("all", TIMEOUT)?;
        double.application.start()?;
        Ok(vec![Box::new(move || {
            double.application.stop();
            let outcome = ask_for_both(stage, agent, &double);
            double.end(fault);
            outcome
        })])
    }
}

/// Asks each destination for the newest state without naming a lineage, and then for the other cluster's history.
fn ask_for_both(stage: &Stage, agent: &Agent, double: &Double) -> anyhow::Result<()> {
    let lineage = double.sync(stage, TIMEOUT).context("the other cluster does not continue")?.position.lineage;
    let copy = SourceCopy::new(&double.agent.path, stage.scratch())?;
    let others = Wanted { lineage: Some(lineage), ..Wanted::default() };
    for destination in stage.destinations() {
        let restore = |wanted: Wanted| -> anyhow::Result<Result<Option<u64>, String>> {
            let directory = tempfile::tempdir_in(stage.scratch())?;
            let (mut source, output) = (destination.source(&agent.database), directory.path().join("restored.db"));
            source.arguments.extend(arguments(wanted, stage.recorder()));
            if let Err(error) = stage.tool().restore(stage.operator(), &source, &output, TIMEOUT) {
                return Ok(Err(error.to_string()));
            }
            Ok(Ok(same_pages(&output, copy.path())?))
        };
        let (database, source) = (agent.database.clone(), destination.name().to_owned());
        let refusal = restore(Wanted::default())?.err();
        let problem = match restore(others)? {
            Ok(difference) => difference.map(|page| format!("page {page} differs")),
            Err(error) => Some(error),
        };
        stage.recorder().record(Event::BothHistoriesAsked { database, source, refusal, problem });
    }
    Ok(())
}
