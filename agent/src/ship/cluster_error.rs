//! Why a call to the cluster failed.

use crate::leader_client::{Leaderless, Refusal};

/// Why the cluster did not answer.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum ClusterError {
    /// There is no leader, or it could not be reached.
    #[error("no leader answers: {0}")]
    Leaderless(String),
    /// A node refuses the agent's token or certificate.
    #[error("the cluster refuses this agent: {0}")]
    Denied(String),
    /// The listed nodes belong to several clusters, each of which would acknowledge by itself.
    #[error(
        "the listed nodes belong to different clusters ({0}): one may have been started with an empty data directory, \
         and a list of nodes that only contains itself. Nothing is shipped until this is fixed"
    )]
    Divided(String),
    /// The nodes that answer may have started a cluster of their own.
    #[error("waiting for {0}: the nodes that answer belong to a cluster without them, which may be the wrong one")]
    Doubtful(String),
    /// Nodes answer, but none of them belongs to the cluster that this agent has shipped to.
    #[error(
        "the nodes that answer belong to another cluster, not to the one that this agent has shipped to: restart the \
         agent if the other one replaces it, but not if these are nodes that a recovery gave up. Tried {0}"
    )]
    Foreign(String),
    /// No node has the page hashes.
    #[error("no node can send the page hashes of the head: {0}")]
    HashesMissing(String),
    /// Every node has found its copy to be wrong.
    #[error("every node has found its copy to be wrong: {0}")]
    CopiesLost(String),
}

impl From<Leaderless> for ClusterError {
    fn from(error: Leaderless) -> Self {
        let refusals = || error.0.values();
        let is_known = refusals().any(|refusal| matches!(refusal, Refusal::NotLeader(_)));
        if refusals().any(Refusal::is_denied) {
            Self::Denied(error.to_string())
        } else if !is_known && refusals().any(|refusal| matches!(refusal, Refusal::OtherCluster)) {
            Self::Foreign(error.to_string())
        } else {
            Self::Leaderless(error.to_string())
        }
    }
}

impl ClusterError {
    /// Whether it takes an operator to fix it.
    pub(super) fn is_lasting(&self) -> bool {
        matches!(self, Self::Denied(_) | Self::Divided(_) | Self::Foreign(_))
    }
}
