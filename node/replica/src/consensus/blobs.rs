//! What a snapshot needs besides its manifest: images of databases, and parts of incomplete segments.
//!
//! A node that lags too far fetches them from the peer that sends the manifest, before it installs the manifest,
//! because nothing can be appended during the installation. It keeps what has arrived, and resumes after a failure.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use seawall_host::probe::sometimes;
use seawall_host::time;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::{MAX_PART_BYTES, v1};
use tonic::{Code, Status};

use super::identity::Identity;
use super::network::{Network, Peer, Purpose};
use super::payloads::Payloads;
use super::types::Member;
use crate::state::ClusterState;
use crate::store::image_blobs::{BlobStream, ImageBlobs, RequiredState};

/// How long a peer may take to list what it has, or to start sending it. If that takes longer, the peer still finishes
/// its preparations.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);
/// How long the next bytes of a blob may take.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// Prefix of the ids of payloads that belong to a snapshot; the log index follows.
const PAYLOAD_PREFIX: &str = "payload/";
/// Prefix of the ids of payloads that replace a damaged one; the log id follows.
pub(super) const ENTRY_PREFIX: &str = "entry/";

/// Reads the blob `id`, which a peer requested.
pub(super) async fn read(
    payloads: &Payloads,
    blobs: Option<&Arc<ImageBlobs>>,
    id: String,
    offset: u64,
) -> io::Result<BlobStream> {
    if let Some(index) = id.strip_prefix(PAYLOAD_PREFIX).and_then(|index| index.parse().ok()) {
        let payload = payloads.get(index).await?.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, id.clone()))?;
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(payload.len());
        return Ok(futures::stream::iter([Ok(payload.slice(start..))]).boxed());
    }
    if let Some(entry) = id.strip_prefix(ENTRY_PREFIX).and_then(|entry| entry.parse().ok()) {
        let payload = payloads.held(entry).await?.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, id.clone()))?;
        return Ok(futures::stream::iter([Ok(payload)]).boxed());
    }
    match blobs {
        Some(blobs) => blobs.read(id, offset).await,
        None => Err(io::Error::new(io::ErrorKind::NotFound, id)),
    }
}

/// A peer to fetch from.
pub(super) struct BlobPeer {
    /// Its configured id.
    pub(super) id: u64,
    pub(super) peer: Peer,
    pub(super) envelope: v1::Envelope,
}

impl BlobPeer {
    /// The other members of a cluster, ordered by Raft id, except that `last` comes last.
    pub(super) fn all<'a>(
        members: impl Iterator<Item = (&'a u64, &'a Member)>,
        identity: &Identity,
        network: &Network,
        last: Option<u64>,
    ) -> Vec<Self> {
        let mut others: Vec<_> = members.filter(|(id, _)| **id != identity.raft_id()).collect();
        others.sort_by_key(|(id, _)| (Some(**id) == last, **id));
        let source = |(id, member): (&u64, &Member)| Self {
            id: member.configured_id,
            peer: network.peer(&member.address, Purpose::Snapshot),
            envelope: identity.envelope(*id),
        };
        others.into_iter().map(source).collect()
    }
}

/// Fetches everything that belongs to a manifest's state. The first of `sources` is the peer that sent the manifest;
/// the others are asked for images that it does not have.
pub(super) async fn fetch_all(
    sources: &mut [BlobPeer],
    cluster: &ClusterState,
    payloads: &Payloads,
    blobs: Option<&Arc<ImageBlobs>>,
) -> io::Result<()> {
    let Some(BlobPeer { peer, envelope, .. }) = sources.first_mut() else {
        return Err(io::Error::other("there is no peer to fetch from"));
    };
    for (name, database) in cluster.databases() {
        for &index in database.open.iter().flat_map(|open| &open.entries) {
            // The local log may have another, uncommitted entry with this index.
            if !payloads.holds(index).await? {
                let request = v1::ReadBlobRequest {
                    envelope: Some(envelope.clone()),
                    id: format!("{PAYLOAD_PREFIX}{index}"),
                    offset: 0,
                };
                let mut bytes = Vec::new();
                let mut chunks = fetch(peer, request).await?;
                while let Some(chunk) = chunks.try_next().await? {
                    bytes.extend_from_slice(&chunk);
                    if bytes.len() > MAX_PART_BYTES {
                        return Err(io::Error::other(format!("a peer's part of a segment of {name} is too large")));
                    }
                }
                sometimes("payload of an open transaction fetched from a peer");
                payloads.put(index, bytes.into()).await?;
            }
        }
    }
    let Some(blobs) = blobs else { return Ok(()) };
    // One at a time, because a peer copies an image on its disk before it sends it.
    for (name, database) in cluster.databases() {
        let (incarnation, txid) = (Incarnation(database.head.incarnation), Txid(database.head.txid));
        if txid > blobs.folded(name, incarnation) {
            fetch_image(&RequiredState { database: name.clone(), incarnation, txid }, sources, blobs, |_| Ok(()))
                .await?;
        }
    }
    Ok(())
}

/// Fetches an image from the first of `sources` that has it and whose image `accept` approves.
pub(super) async fn fetch_image(
    need: &RequiredState,
    sources: &mut [BlobPeer],
    blobs: &ImageBlobs,
    accept: impl Fn(&v1::Head) -> Result<(), String>,
) -> io::Result<()> {
    let mut errors = Vec::new();
    for BlobPeer { id, peer, envelope } in sources {
        match pull_from(need, peer, envelope, blobs, &accept).await {
            Ok(()) => return Ok(()),
            // This node's disk is full: the next peer would copy the image for nothing.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => return Err(error),
            Err(error) => errors.push(format!("node {id}: {error}")),
        }
    }
    let errors = if errors.is_empty() { "there is no other node".to_owned() } else { errors.join("; ") };
    Err(io::Error::other(errors))
}

async fn pull_from(
    need: &RequiredState,
    peer: &mut Peer,
    envelope: &v1::Envelope,
    blobs: &ImageBlobs,
    accept: impl Fn(&v1::Head) -> Result<(), String>,
) -> io::Result<()> {
    let fits = |blob: &v1::Blob| {
        let head = blob.head.as_ref().filter(|head| head.incarnation == need.incarnation.0 && head.txid >= need.txid.0);
        blob.database == need.database.as_str() && head.is_some()
    };
    let listed = list(peer, envelope.clone(), vec![need.clone()]).await?;
    let blob = listed.into_iter().find(fits).ok_or_else(|| io::Error::other("it has no such image"))?;
    accept(&blob.head.clone().unwrap_or_default()).map_err(io::Error::other)?;
    take(peer, envelope.clone(), blob, blobs).await
}

/// Lists the blobs that `peer` offers for `needs`.
async fn list(peer: &mut Peer, envelope: v1::Envelope, needs: Vec<RequiredState>) -> io::Result<Vec<v1::Blob>> {
    let needs = needs.into_iter().map(|need| v1::BlobNeed {
        database: need.database.to_string(),
        incarnation: need.incarnation.0,
        txid: need.txid.0,
    });
    let request = v1::ListBlobsRequest { envelope: Some(envelope), needs: needs.collect() };
    let listed = time::timeout(RESPONSE_TIMEOUT, peer.list_blobs(request)).await.map_err(io::Error::other)?;
    Ok(listed.map_err(refused)?.into_inner().blobs)
}

/// Fetches the missing part of a blob.
async fn take(peer: &mut Peer, envelope: v1::Envelope, blob: v1::Blob, blobs: &ImageBlobs) -> io::Result<()> {
    let offset = blobs.held(blob.clone()).await?;
    if offset >= blob.size {
        return Ok(());
    }
    sometimes("image fetched from a peer");
    if offset > 0 {
        sometimes("fetching an image resumed");
    }
    tracing::info!(blob = blob.id, size = blob.size, offset, "fetching an image from a peer");
    let request = v1::ReadBlobRequest { envelope: Some(envelope), id: blob.id.clone(), offset };
    let bytes = fetch(peer, request).await?;
    blobs.write(blob, offset, bytes).await
}

/// Streams a blob from `peer`.
pub(super) async fn fetch(peer: &mut Peer, request: v1::ReadBlobRequest) -> io::Result<BlobStream> {
    let answered = time::timeout(RESPONSE_TIMEOUT, peer.read_blob(request)).await.map_err(io::Error::other)?;
    let chunks = answered.map_err(refused)?.into_inner();
    let bytes = stream::try_unfold(chunks, |mut chunks| async move {
        let next = time::timeout(IDLE_TIMEOUT, chunks.try_next()).await.map_err(io::Error::other)?;
        Ok(next.map_err(refused)?.map(|chunk| (chunk.data, chunks)))
    });
    Ok(bytes.boxed())
}

/// Converts a peer's refusal, and keeps its message. `NotFound` if the peer does not have the blob, or its identity has
/// changed.
fn refused(status: Status) -> io::Error {
    let kind = match status.code() {
        Code::NotFound | Code::FailedPrecondition => io::ErrorKind::NotFound,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, status.message().to_owned())
}
