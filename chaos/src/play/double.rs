//! A second cluster that is started with a copy of a database, and with the same destinations.

use anyhow::Context;

use super::Player;
use super::machine::ask_for_refusal;
use super::strike::Undo;
use super::victims::Victim;

impl<'a> Player<'a> {
    /// Starts another cluster with the same configuration and a copy of the agent's database, as if someone had
    /// forgotten that both use the same destinations. It must refuse the copy for as long as the fault lasts, and the
    /// first cluster must keep its receipts.
    ///
    /// # Errors
    /// If the harness fails, or the first cluster gets no receipts.
    pub(super) fn begin_double(&mut self, fault: u32, victims: &[Victim<'a>]) -> anyhow::Result<Vec<Undo<'a>>> {
        let (stage, victim) = (self.stage, victims.first().copied());
        let Some(Victim::Agent(agent, _)) = victim else {
            anyhow::bail!("only the database of an agent can be doubled")
        };
        let get_receipt = move || stage.syncs_of(agent).insist("all", stage.scenario().recovery_limit);
        get_receipt().context("the destinations do not catch up")?;
        let double = stage.double(agent, fault)?;
        ask_for_refusal(stage, &double.agent);
        double.application.start()?;
        Ok(vec![Box::new(move || {
            ask_for_refusal(stage, &double.agent);
            let outcome = get_receipt().map(drop).context("the first cluster has lost its destinations");
            double.end(fault);
            outcome
        })])
    }
}
