//! Continues a cluster of which no node is left, on a node without data.
//!
//! Its data directory becomes that of the only member, and the cluster's new uuid continues the one that destinations
//! name. So agents follow it, and nodes of the old cluster that come back are refused, as after any other recovery.

use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use prost::Message;
use seawall_host::net::{Address, Channel, ChannelOptions};
use seawall_host::{disk, time};
use seawall_proto::v1::peer_client::PeerClient;
use seawall_proto::{cluster_uuid, v1};

use super::recover::{RecoverError, only_member};
use super::start::{ConfiguredNode, ConsensusOptions, StartError, lock, refuse_dismissed};
use super::types;
use crate::store::log::{LogFile, LogId};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The other listed nodes that are running and have databases. A witness has none.
pub fn nodes_with_data(options: &ConsensusOptions) -> BoxFuture<'_, Vec<ConfiguredNode>> {
    Box::pin(ask_others(options))
}

async fn ask_others(options: &ConsensusOptions) -> Vec<ConfiguredNode> {
    let others = options.nodes.iter().filter(|node| node.id != options.id);
    let asked = others.map(|node| async move {
        let credentials = ChannelOptions::with_credentials(options.credentials.clone());
        let mut peer = PeerClient::new(Channel::new(&Address::Tcp(node.address.clone()), credentials));
        let asking = peer.identify(v1::IdentifyRequest { cluster: options.cluster.clone() });
        let answer = time::timeout(RESPONSE_TIMEOUT, asking).await.ok()?.ok()?.into_inner();
        (!answer.empty && !answer.witness).then(|| node.clone())
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Makes this node, which has no data, the only member of the cluster that continues `lost`, the newest uuid that
/// destinations name. Durable when this returns.
///
/// # Errors
/// [`RecoverError`]. The node has no data then, except perhaps after an I/O error.
pub fn refound(
    options: ConsensusOptions,
    lost: [u8; cluster_uuid::LENGTH],
) -> BoxFuture<'static, Result<(), RecoverError>> {
    Box::pin(carry_out(options, lost))
}

async fn carry_out(options: ConsensusOptions, lost: [u8; cluster_uuid::LENGTH]) -> Result<(), RecoverError> {
    let ConsensusOptions { id, data_dir, nodes, log, .. } = options;
    let own = nodes.into_iter().find(|node| node.id == id).ok_or(StartError::NotListed(id))?;
    let own = types::Member { configured_id: id, address: own.address, witness: false };
    disk::create_directories(&data_dir).await?;
    let _lock = lock(&data_dir).await?;
    refuse_dismissed(&data_dir, id).await?;
    let log = LogFile::open(&data_dir.join("log"), log).await.map_err(StartError::from)?;
    let stored = log.state();
    let raft_id = stored.identity.raft_id;
    let cluster = cluster_uuid::recovered_from_destinations_by(raft_id, lost).ok_or(RecoverError::TooOften)?;
    // It may have voted for a cluster that never started.
    let vote = stored.vote.and_then(|vote| v1::Vote::decode(vote).ok()).unwrap_or_default();
    let vote = v1::Vote { term: vote.term + 1, node_id: raft_id, committed: true };
    // The log refuses this entry if it has others.
    let entry = only_member(raft_id, own, LogId { term: vote.term, node: raft_id, index: 0 })?;
    log.save_together(vec![entry], vote.encode_to_vec().into(), cluster).await?;
    log.close().await?;
    Ok(())
}
