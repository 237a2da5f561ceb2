//! What an agent insists on, although the cluster would refuse it.

use clap::Args;
use seawall_proto::database_name::DatabaseName;

use super::error::CommandError;
use crate::config::AgentConfig;

#[derive(Args, Default)]
pub(super) struct ClaimArgs {
    /// Take over databases that another agent is still shipping, or that another cluster with `takeover: manual` writes
    /// to the destinations. The other one gets no more receipts.
    #[arg(long)]
    pub(super) take_over: bool,
    /// Make this machine's copy of a database the newest state, although the cluster follows another copy. Earlier
    /// states can still be restored. Can be given several times.
    #[arg(long, value_name = "DATABASE")]
    pub(super) new_lineage: Vec<DatabaseName>,
}

impl ClaimArgs {
    /// Refuses names that no database in `config` can have.
    pub(super) fn check(&self, config: &AgentConfig) -> Result<(), CommandError> {
        let Some(name) = self.new_lineage.iter().find(|name| !config.may_have(name)) else { return Ok(()) };
        Err(CommandError::usage(format!("--new-lineage {name}: no database with this name is configured")))
    }
}
