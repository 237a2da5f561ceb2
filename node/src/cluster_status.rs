//! Asks a cluster for its status.

use std::time::Duration;

use seawall_host::net::{Address, Channel, ChannelOptions};
use seawall_host::time;
use seawall_proto::MAX_MESSAGE_BYTES;
use seawall_proto::v1::cluster_client::ClusterClient;
use seawall_proto::v1::{GetStatusRequest, GetStatusResponse};
use seawall_server::health::whole_status;
use tonic::{Code, Response, Status};

/// How long a node may take to answer; it waits for its peers in that time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// No node has given its status: why, and what to do.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NoStatus(String);

/// The status of a cluster from the first of these nodes that answers.
pub(crate) async fn status_of(nodes: &[Address], options: &ChannelOptions) -> Result<GetStatusResponse, NoStatus> {
    let mut failures = Vec::new();
    for address in nodes {
        match status_at(address, options).await {
            Ok(status) => return Ok(with_databases(status, options).await),
            Err(cause) => failures.push((address, cause)),
        }
    }
    Err(NoStatus(no_status(&failures)))
}

async fn status_at(address: &Address, options: &ChannelOptions) -> Result<GetStatusResponse, Status> {
    let channel = Channel::new(address, options.clone());
    let client = ClusterClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let ask = |from| {
        let mut client = client.clone();
        async move {
            let request = GetStatusRequest { local_only: false, from };
            match time::timeout(ANSWER_TIMEOUT, client.get_status(request)).await {
                Ok(answer) => answer.map(Response::into_inner),
                Err(_) => Err(Status::deadline_exceeded(format!("no answer within {ANSWER_TIMEOUT:?}"))),
            }
        }
    };
    whole_status(ask).await
}

/// A node that is still to be added has no databases, and members do not tell it theirs. So if `status` may come from
/// such a node, this takes them from the node that is furthest.
async fn with_databases(status: GetStatusResponse, options: &ChannelOptions) -> GetStatusResponse {
    let is_doubtful =
        status.databases.is_empty() && status.nodes.iter().any(|node| node.reachable && node.applied == 0);
    let furthest = status.nodes.iter().filter(|node| is_doubtful && node.applied > 0).max_by_key(|node| node.applied);
    let Some(address) = furthest.and_then(|node| node.address.parse().ok()) else { return status };
    match status_at(&address, options).await {
        Ok(GetStatusResponse { databases, .. }) => GetStatusResponse { databases, ..status },
        Err(_) => status,
    }
}

/// What the role of a machine means to somebody who need not know Raft.
pub(crate) fn plain_role(role: &str) -> &'static str {
    match role {
        "unreachable" => "down",
        "learner" => "joining",
        "witness" => "up (witness)",
        _ => "up",
    }
}

/// Why none of these nodes has given its status, and what to do.
fn no_status(failures: &[(&Address, Status)]) -> String {
    let causes: Vec<String> =
        failures.iter().map(|(address, cause)| format!("{address}: {}", cause.message())).collect();
    let causes = causes.join("; ");
    if failures.iter().any(|(_, cause)| matches!(cause.code(), Code::Unauthenticated | Code::PermissionDenied)) {
        format!("access is denied ({causes}): check your credentials")
    } else {
        format!("no node answers ({causes}): check the addresses, and that a node is running")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_denies_access_has_answered() {
        let node: Address = "a:1".parse().unwrap();
        let (down, denies) = ((&node, Status::unavailable("down")), (&node, Status::unauthenticated("unknown token")));
        assert!(no_status(std::slice::from_ref(&down)).starts_with("no node answers (a:1: down)"));
        assert_eq!(
            no_status(&[down, denies]),
            "access is denied (a:1: down; a:1: unknown token): check your credentials"
        );
    }
}
