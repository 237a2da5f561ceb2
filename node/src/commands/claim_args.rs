//! What an agent insists on, although the cluster would refuse it.

use clap::Args;
use seawall_agent::{BackupAccess, ClaimOptions};
use seawall_history::GenerationId;

#[derive(Args, Default)]
pub(super) struct ClaimArgs {
    /// Take over databases that another agent is still shipping, or that another cluster with `takeover: manual` writes
    /// to the destinations. The other one gets no more receipts.
    #[arg(long)]
    take_over: bool,
    /// Make this machine's files the newest state, although they do not continue that of GENERATION. A refusal names it.
    /// Earlier states can still be restored. Can be given several times.
    #[arg(long, value_name = "GENERATION")]
    make_newest: Vec<GenerationId>,
}

impl ClaimArgs {
    /// The agent's options, before anything is restored.
    pub(super) fn options(self, access: BackupAccess) -> ClaimOptions {
        ClaimOptions { is_forced: self.take_over, make_newest: self.make_newest, access, ..ClaimOptions::default() }
    }
}
