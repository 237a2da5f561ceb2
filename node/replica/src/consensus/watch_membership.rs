//! Watches whether this node is still a member, and whether its configuration lists the same nodes as the membership.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::ServerState;
use seawall_host::probe::{mutant, sometimes};
use seawall_host::{disk, process, random, time};
use seawall_proto::node_name::own_name;
use seawall_proto::{cluster_uuid, v1};
use tonic::{Code, Status};

use super::ConfiguredNode;
use super::identity::Identity;
use super::live_state::LiveState;
use super::network::{Network, Purpose};
use crate::membership::{Listed, Member, differences};

/// Marks the data directory of a node that was removed.
const REMOVED_FILE: &str = "removed";
/// Marks the data directory of a node without which the cluster was recovered.
const LEFT_BEHIND_FILE: &str = "left-behind";
/// How often the list and the members are compared. Only a difference that is seen twice in a row is logged, because a
/// node that is about to be added is listed before it answers.
const COMPARE_EVERY: Duration = Duration::from_secs(30);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The details of a refusal that tell a node of its removal. The status code is not enough, because proxies and other
/// servers use it too; but they do not know the cluster's uuid and the node's Raft id. Where only the certificate
/// identifies the caller, the notice may name several nodes.
pub(super) fn removal_notice(identity: &Identity, removed: impl IntoIterator<Item = u64>) -> Bytes {
    let cluster = identity.cluster().unwrap_or_default();
    let nodes = removed.into_iter().flat_map(u64::to_le_bytes);
    REMOVED.iter().copied().chain(cluster).chain(nodes).collect()
}

/// The details of a refusal that tell a node of the old cluster that it was left behind. The uuid of the recovered
/// cluster proves it.
pub(super) fn recovery_notice(identity: &Identity) -> Bytes {
    Bytes::from([RECOVERED, &identity.cluster().unwrap_or_default()].concat())
}

const RECOVERED: &[u8] = b"recovered";
const REMOVED: &[u8] = b"removed";

/// Why a node is no longer a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dismissal {
    /// It was removed.
    Removed,
    /// The cluster had lost its majority, and was recovered from what another node had.
    Recovered,
}

impl Dismissal {
    /// A message about `node`.
    pub(super) fn of(self, node: u64) -> String {
        let node = own_name(node);
        match self {
            Self::Removed => format!("{node} was removed from the cluster"),
            Self::Recovered => format!("the cluster was recovered without {node}"),
        }
    }
}

/// Whether a member's refusal says that this node is no longer a member, and why.
pub(super) fn dismissal(identity: &Identity, status: &Status) -> Option<Dismissal> {
    if status.code() != Code::PermissionDenied {
        return None;
    }
    let own = identity.cluster().unwrap_or_default();
    let removed = status.details().strip_prefix(REMOVED).and_then(|notice| notice.split_at_checked(own.len()));
    // A recovered cluster has also removed all other nodes.
    let successor = status.details().strip_prefix(RECOVERED).or(removed.map(|(cluster, _)| cluster));
    if successor.is_some_and(|successor| cluster_uuid::continues(successor, &own)) {
        return Some(Dismissal::Recovered);
    }
    let is_own = |raft_id: &[u8]| raft_id == identity.raft_id().to_le_bytes();
    let is_meant = removed.is_some_and(|(cluster, nodes)| cluster == own && nodes.chunks(8).any(is_own));
    (is_meant || mutant("removal-believed-of-anybody")).then_some(Dismissal::Removed)
}

/// Whether the node of a data directory is no longer a member, and why.
pub(super) async fn dismissed(data_dir: &Path) -> std::io::Result<Option<Dismissal>> {
    for (file, why) in [(REMOVED_FILE, Dismissal::Removed), (LEFT_BEHIND_FILE, Dismissal::Recovered)] {
        if disk::exists(&data_dir.join(file)).await? {
            return Ok(Some(why));
        }
    }
    Ok(None)
}

/// Records in the data directory when a voter says that this node is no longer a member. From then on the node never
/// stands for election again with this directory.
pub(super) async fn retire_when_removed(identity: Arc<Identity>, live: Arc<LiveState>, data_dir: PathBuf) {
    let mut seen = 0;
    let why = loop {
        if let Some(why) = live.lock().dismissed {
            break why;
        }
        seen = live.status_changes.after(seen).await;
    };
    let file = match why {
        Dismissal::Removed => {
            sometimes("removed node told of its removal");
            REMOVED_FILE
        }
        Dismissal::Recovered => LEFT_BEHIND_FILE,
    };
    let message = why.of(identity.configured_id());
    let note = Bytes::from(format!("{message} ({})\n", identity.name()));
    if let Err(error) = disk::replace_file(&data_dir.join(file), note).await {
        tracing::warn!(%error, "cannot record in the data directory that this node is no longer a member");
    }
    // The nodes that were presumed lost may in fact be a majority that was only cut off by a partition. None of them
    // takes leadership away from this node, but everything that it acknowledges is lost.
    if why == Dismissal::Recovered && live.lock().raft_status.role == ServerState::Leader {
        process::halt(&format!("{message}, but it still led the nodes that were presumed lost"));
    }
}

/// Logs where the configured list and the members differ.
pub(super) async fn compare_listing(
    identity: Arc<Identity>,
    live: Arc<LiveState>,
    network: Network,
    listed: Vec<ConfiguredNode>,
) {
    let listed: Vec<Listed> = listed.into_iter().map(|node| Listed { id: node.id, address: node.address }).collect();
    let (mut last, mut logged) = (Vec::new(), Vec::new());
    loop {
        time::sleep(random::jitter(COMPARE_EVERY)).await;
        let members: Vec<Member> = {
            let inner = live.lock();
            let member = |(raft_id, member): (&u64, &super::types::Member)| Member {
                raft_id: *raft_id,
                id: member.configured_id,
                address: member.address.clone(),
                witness: member.witness,
            };
            inner.membership.nodes().map(member).collect()
        };
        if members.iter().all(|member| member.raft_id != identity.raft_id()) {
            continue;
        }
        let mut joining = Vec::new();
        for one in listed.iter().filter(|one| members.iter().all(|member| member.id != one.id)) {
            let mut peer = network.peer(&one.address, Purpose::Control);
            let asking = peer.identify(v1::IdentifyRequest { cluster: identity.name().to_owned() });
            if let Ok(Ok(answer)) = time::timeout(RESPONSE_TIMEOUT, asking).await
                && answer.into_inner().configured_id == one.id
            {
                joining.push(one.id);
            }
        }
        let differ = differences(identity.configured_id(), &listed, &members, &joining);
        for one in differ.iter().filter(|one| last.contains(*one) && !logged.contains(*one)) {
            tracing::warn!("{one}");
        }
        logged = differ.iter().filter(|one| last.contains(*one)).cloned().collect();
        last = differ;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::log;

    #[test]
    fn only_a_member_of_the_cluster_can_say_that_a_node_was_removed() {
        let identity = |cluster, raft_id| Identity::new("prod".to_owned(), 3, &log::Identity { cluster, raft_id });
        let (own, member) = (identity([7; 16], 300), identity([7; 16], 100));
        let refusal = |notice| Status::with_details(Code::PermissionDenied, "removed", notice);
        assert_eq!(dismissal(&own, &refusal(removal_notice(&member, [300]))), Some(Dismissal::Removed));
        assert_eq!(dismissal(&own, &refusal(removal_notice(&member, [200, 300]))), Some(Dismissal::Removed));
        // Another machine with its id, which has replaced it.
        assert_eq!(dismissal(&own, &refusal(removal_notice(&member, [200]))), None);
        assert_eq!(dismissal(&own, &refusal(removal_notice(&identity([8; 16], 100), [300]))), None);
        // A proxy's.
        assert_eq!(dismissal(&own, &Status::permission_denied("RBAC: access denied")), None);
    }

    #[test]
    fn only_a_cluster_that_continues_its_own_says_that_it_was_left_behind() {
        let identity = |cluster| Identity::new("prod".to_owned(), 3, &log::Identity { cluster, raft_id: 300 });
        let before = cluster_uuid::begun_by(300, [7; 6]);
        let after = cluster_uuid::recovered_by(100, before).unwrap();
        let refusal = |notice| Status::with_details(Code::PermissionDenied, "recovered", notice);
        assert_eq!(
            dismissal(&identity(before), &refusal(recovery_notice(&identity(after)))),
            Some(Dismissal::Recovered)
        );
        let removed = refusal(removal_notice(&identity(after), [300]));
        assert_eq!(dismissal(&identity(before), &removed), Some(Dismissal::Recovered));
        assert_eq!(dismissal(&identity(after), &refusal(recovery_notice(&identity(before)))), None);
        assert_eq!(dismissal(&identity(after), &refusal(recovery_notice(&identity(after)))), None);
    }
}
