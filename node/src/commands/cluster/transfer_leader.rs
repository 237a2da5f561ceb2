//! `seawall cluster transfer-leader`.

use clap::Args;
use seawall_host::time::Instant;
use seawall_proto::node_name::machine_id;
use seawall_proto::v1::TransferLeaderGoal;
use seawall_proto::v1::change_membership_request::Goal;

use super::membership_client::MembershipClient;
use super::operation::OperationArgs;
use crate::commands::error::CommandError;
use crate::config::machine;

/// Transfer leadership to another node, and wait until it leads.
#[derive(Args)]
pub(super) struct TransferLeaderArgs {
    #[command(flatten)]
    operation: OperationArgs,
    /// The new leader [default: any other voter].
    #[arg(long, value_name = "ID|HOST", value_parser = node_id)]
    to: Option<u64>,
    /// Only do so if this node leads, so that the command can be repeated [default: the current leader].
    #[arg(long, value_name = "ID|HOST", conflicts_with = "to", value_parser = node_id)]
    from: Option<u64>,
}

/// The id of a separate node, or that of the machine with this entry in `machines`.
fn node_id(text: &str) -> Result<u64, String> {
    match text.parse() {
        Ok(0) => Err("the id of a node is a number from 1".to_owned()),
        Ok(id) => Ok(id),
        Err(_) => machine(text).map(|address| machine_id(&address.to_string())),
    }
}

impl TransferLeaderArgs {
    pub(super) async fn run(self) -> Result<(), CommandError> {
        let from = match (self.from, self.to) {
            (Some(from), _) => from,
            // The new leader is given: it does not matter which node leads now.
            (None, Some(_)) => 0,
            (None, None) => {
                let deadline = Instant::now() + self.operation.timeout;
                MembershipClient::connect(&self.operation.cluster).await?.membership(deadline).await?.leader
            }
        };
        let goal = TransferLeaderGoal { to: self.to.unwrap_or_default(), from };
        self.operation.run("transfer-leader", Goal::Transfer(goal), false).await
    }
}
