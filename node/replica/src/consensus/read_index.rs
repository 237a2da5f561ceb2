//! Read indexes, for linearizable reads.

use std::time::Duration;

use openraft::ReadPolicy;
use openraft::errors::{LinearizableReadError, RaftError};
use seawall_host::probe::{mutant, sometimes};
use seawall_host::time;
use seawall_proto::v1;

use super::Raft;
use super::network::Purpose;
use super::propose_error::ProposeError;
use super::replica::{Replica, leader};

/// The pause after a failed attempt to learn a read index.
const READ_INDEX_PAUSE: Duration = Duration::from_millis(100);

impl Replica {
    /// The read index: a node that has applied the log up to it sees everything that was acknowledged before this call.
    /// A follower asks the leader for it.
    ///
    /// # Errors
    /// [`ProposeError::NotLeader`] if no leader is known, [`ProposeError::Unknown`] if it did not answer in time.
    pub async fn read_index(&self, limit: Duration) -> Result<u64, ProposeError> {
        if mutant("read-index-without-leader") {
            return Ok(self.parts.live.lock().last_applied.map_or(0, |id| id.index));
        }
        let deadline = time::Instant::now() + limit;
        let asked = time::timeout_at(deadline, own_read_index(&self.parts.raft)).await;
        match asked.unwrap_or_else(|elapsed| Err(ProposeError::Unknown(elapsed.to_string()))) {
            Err(ProposeError::NotLeader { leader_address: Some(_) }) => {}
            answer => return answer,
        }
        let Some((raft_id, member)) = leader(&self.parts.live.lock()) else {
            return Err(ProposeError::NotLeader { leader_address: None });
        };
        if raft_id == self.parts.identity.raft_id() {
            return Err(ProposeError::Unknown("leadership just changed".to_owned()));
        }
        let timeout_ms = u32::try_from((deadline - time::Instant::now()).as_millis()).unwrap_or(u32::MAX);
        let request = v1::ReadIndexRequest { envelope: Some(self.parts.identity.envelope(raft_id)), timeout_ms };
        let mut peer = self.parts.network.peer(&member.address, Purpose::Control);
        let answer = time::timeout_at(deadline, peer.read_index(request)).await;
        let answer = answer
            .map_err(|elapsed| ProposeError::Unknown(elapsed.to_string()))?
            .map_err(|status| ProposeError::Unknown(format!("{member}: {}", status.message())))?;
        match answer.into_inner().outcome {
            Some(v1::read_index_response::Outcome::Index(index)) => {
                sometimes("read index had from the leader by another node");
                Ok(index)
            }
            Some(v1::read_index_response::Outcome::NotLeader(other)) => {
                let address = Some(other.leader_address).filter(|address| !address.is_empty());
                Err(ProposeError::NotLeader { leader_address: address })
            }
            Some(v1::read_index_response::Outcome::Failed(cause)) => Err(ProposeError::Unknown(cause)),
            None => Err(ProposeError::Unknown(format!("{member} sent an empty answer"))),
        }
    }

    /// Waits until this node has everything that was acknowledged before this call. Returns whether it has, after `limit`
    /// at the latest.
    pub async fn catch_up(&self, limit: Duration) -> bool {
        let caught_up = async {
            loop {
                if let Ok(index) = self.read_index(limit).await
                    && self.wait_applied(index, limit).await
                {
                    return;
                }
                time::sleep(READ_INDEX_PAUSE).await;
            }
        };
        time::timeout(limit, caught_up).await.is_ok()
    }
}

/// A read index, if this node leads.
pub(super) async fn own_read_index(raft: &Raft) -> Result<u64, ProposeError> {
    match raft.get_read_log_id(ReadPolicy::ReadIndex).await {
        Ok((read, _applied)) => Ok(read.index()),
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(leader))) => {
            Err(ProposeError::NotLeader { leader_address: leader.leader_node.map(|node| node.address) })
        }
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(few))) => {
            // This node is among them.
            Err(ProposeError::Unknown(match few.got.len().saturating_sub(1) {
                0 => "no other node answers".to_owned(),
                1 => "only one other node answers".to_owned(),
                others => format!("only {others} other nodes answer"),
            }))
        }
        Err(error) => Err(ProposeError::Unknown(error.to_string())),
    }
}
