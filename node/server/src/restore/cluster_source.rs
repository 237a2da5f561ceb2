//! Restores from a cluster: from any node's image and log, and through the node from the destinations.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryFutureExt, stream};
use seawall_history::{GenerationId, State};
use seawall_host::net::{Address, Channel, ChannelOptions};
use seawall_host::time;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::{Position, Txid};
use seawall_proto::v1::restore_client::RestoreClient;
use seawall_proto::v1::{Chunk, DescribeRequest, DescribeResponse, ReadObjectRequest, RestoreObject};
use seawall_proto::{MAX_MESSAGE_BYTES, v1};
use tonic::{Code, Status, Streaming};

use super::merge::{Named, merge};
use super::source::{ByteStream, GenerationSummary, Listing, RestoreSource, SearchScope, SourceError, SourceObject};

/// How long a node may take to say what it has; longer if it also lists the destinations.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(15);
const DESCRIBE_WIDE_TIMEOUT: Duration = Duration::from_secs(120);

/// Give up on a node that sends nothing for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The name under which a node offers its own image and log.
const NODE: &str = "node";

/// A database in a cluster.
pub struct ClusterSource {
    nodes: Vec<(Address, Channel)>,
    database: DatabaseName,
    allow_stale: bool,
    shown: String,
    /// The transaction that is being restored; 0 if none is.
    restoring: AtomicU64,
    /// The node that answered the last request for new transactions.
    informant: AtomicUsize,
}

impl ClusterSource {
    /// `database` in the cluster of these `nodes`. With `allow_stale`, nodes without a leader answer from their own
    /// state. `options` are for the connections to them.
    pub fn new(nodes: Vec<Address>, database: DatabaseName, allow_stale: bool, options: ChannelOptions) -> Self {
        let addresses: Vec<String> = nodes.iter().map(ToString::to_string).collect();
        let shown = format!("seawall://{}/{database}", addresses.join(","));
        let connect = |address: Address| {
            let channel = Channel::new(&address, options.clone());
            (address, channel)
        };
        Self {
            nodes: nodes.into_iter().map(connect).collect(),
            database,
            allow_stale,
            shown,
            restoring: AtomicU64::new(0),
            informant: AtomicUsize::new(0),
        }
    }

    fn client(&self, node: usize) -> RestoreClient<Channel> {
        let channel = self.nodes[node].1.clone();
        RestoreClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    async fn describe_node(
        &self,
        node: usize,
        wide: bool,
        after: Option<Position>,
    ) -> Result<DescribeResponse, Status> {
        let mut client = self.client(node);
        let request = DescribeRequest {
            database: self.database.to_string(),
            allow_stale: self.allow_stale,
            include_destinations: wide,
            after: after.map(Into::into),
        };
        let limit = if wide { DESCRIBE_WIDE_TIMEOUT } else { DESCRIBE_TIMEOUT };
        let answer = time::timeout(limit, client.describe(request)).await;
        answer.map_err(|_| Status::deadline_exceeded("no answer"))?.map(tonic::Response::into_inner)
    }

    /// Lists what the nodes have; with `after`, what the first one that answers has after that state.
    async fn list_nodes(&self, scope: SearchScope, after: Option<Position>) -> Result<Listing, SourceError> {
        let mut listing = Listing::default();
        let (mut answers, mut failures) = (Vec::new(), Vec::new());
        let mut answered = 0;
        let mut destinations_seen = false;
        let first = if after.is_some() { self.informant.load(Ordering::Relaxed) } else { 0 };
        for node in (first..self.nodes.len()).chain(0..first) {
            let wide = scope == SearchScope::Wide && !destinations_seen;
            let address = &self.nodes[node].0;
            let answer = match self.describe_node(node, wide, after).await {
                Ok(answer) => answer,
                // The node does not have the database: that is an answer, not a failure.
                Err(status) if status.code() == Code::NotFound => {
                    answered += 1;
                    destinations_seen |= wide;
                    listing.unlisted.clear();
                    continue;
                }
                Err(status) => {
                    failures.push(format!("{address}: {}", status.message()));
                    continue;
                }
            };
            answered += 1;
            destinations_seen |= wide && answer.unreachable.is_empty();
            let unreachable = answer.unreachable.iter().map(|(name, cause)| format!("destination {name}: {cause}"));
            listing.warnings.extend(unreachable.clone());
            if answer.head.is_none() {
                // One node that reaches all destinations is enough.
                listing.unlisted = unreachable.collect();
            }
            answers.push(Named { name: format!("node {address}"), listing: self.listing(node, answer) });
            if after.is_some() {
                self.informant.store(node, Ordering::Relaxed);
                break;
            }
            if scope == SearchScope::Narrow && !self.allow_stale {
                break;
            }
        }
        if answered == 0 {
            let advice = if self.allow_stale { "" } else { " (--allow-stale restores from a node without a leader)" };
            let cause = format!("no node could answer{advice}: {}", failures.join("; "));
            return Err(SourceError::Unusable { origin: self.shown.clone(), cause });
        }
        listing.warnings.extend(failures);
        answers.push(Named { name: self.shown.clone(), listing });
        let mut merged = merge(answers).map_err(|cause| SourceError::Unusable { origin: self.shown.clone(), cause })?;
        // A destination is the same whichever node reads it.
        let mut known = BTreeSet::new();
        merged.objects.retain(|object| known.insert((Arc::clone(&object.origin), object.name.to_string())));
        Ok(merged)
    }

    /// What the `answer` of a node says.
    fn listing(&self, node: usize, answer: DescribeResponse) -> Listing {
        let (address, head) = (&self.nodes[node].0, answer.head.map(Position::from));
        let newest = State { ancestry: answer.ancestry[..].into(), checksum: head.map(|head| head.checksum) };
        let generation = |it: v1::GenerationSummary| GenerationSummary {
            id: GenerationId(it.generation),
            last: Txid(it.last),
            holder: it.holder,
        };
        let mut listing = Listing {
            newest: newest.ancestry.generation().map(|_| newest),
            head,
            head_is_stale: answer.stale,
            writer: answer.writer,
            generations: answer.generations.into_iter().map(generation).collect(),
            warnings: answer.warnings,
            ..Listing::default()
        };
        if let Some(head) = head.filter(|_| answer.stale) {
            listing.warnings.push(format!("{address} has no leader: its own newest state is txid {}", head.txid));
        }
        for described in &answer.objects {
            let Some(name) = parse_name(described) else { continue };
            let origin = if described.source == NODE { format!("node {address}") } else { described.source.clone() };
            let commit_time_ms = (described.commit_time_ms != 0).then_some(described.commit_time_ms);
            let object = SourceObject {
                origin: Arc::from(origin),
                route: node as u32,
                name,
                size: described.size,
                commit_time_ms,
            };
            match described.left_by {
                0 => listing.objects.push(object),
                generation => listing.left_behind.push((GenerationId(generation), object)),
            }
        }
        listing
    }
}

/// The name of an object as a node describes it; `None` if it is invalid.
pub(crate) fn parse_name(object: &RestoreObject) -> Option<ObjectName> {
    let (first, last, checksum_after) = (Txid(object.first), Txid(object.last), Checksum(object.checksum_after));
    let name = ObjectName { level: object.level.parse().ok()?, first, last, start: object.start, checksum_after };
    (Txid::NONE < first && first <= last && last.0 < u64::MAX).then_some(name)
}

/// The message that describes `object`.
pub(crate) fn describe_object(object: &SourceObject, source: &str) -> RestoreObject {
    let ObjectName { level, first, last, start, checksum_after } = object.name;
    RestoreObject {
        source: source.to_owned(),
        start,
        first: first.0,
        last: last.0,
        checksum_after: checksum_after.0,
        level: level.to_string(),
        left_by: 0,
        size: object.size,
        commit_time_ms: object.commit_time_ms.unwrap_or_default(),
    }
}

impl RestoreSource for ClusterSource {
    fn describe(&self) -> &str {
        &self.shown
    }

    fn list(&self, scope: SearchScope) -> BoxFuture<'_, Result<Listing, SourceError>> {
        self.list_nodes(scope, None).boxed()
    }

    fn list_after(&self, reached: Position) -> BoxFuture<'_, Result<Listing, SourceError>> {
        self.list_nodes(SearchScope::Narrow, Some(reached)).boxed()
    }

    fn announce(&self, txid: Txid) {
        self.restoring.store(txid.0, Ordering::Relaxed);
    }

    fn read(&self, object: &SourceObject) -> ByteStream {
        let own = object.origin.starts_with("node ");
        let request = ReadObjectRequest {
            database: self.database.to_string(),
            object: Some(describe_object(object, if own { NODE } else { &object.origin })),
            offset: 0,
            length: 0,
            restoring: self.restoring.load(Ordering::Relaxed),
        };
        let mut client = self.client(object.route as usize);
        let origin = Arc::clone(&object.origin);
        let shown = object.name.to_string();
        let error = move |status: Status| {
            let (origin, object, cause) = (origin.to_string(), shown.clone(), status.message().to_owned());
            match status.code() {
                Code::FailedPrecondition => SourceError::Changed { origin, cause },
                Code::Unavailable if own => SourceError::Unusable { origin, cause },
                // Otherwise, its other objects would time out too, one by one.
                Code::DeadlineExceeded => SourceError::Unusable { origin, cause },
                _ => SourceError::Object { origin, object, cause },
            }
        };
        let on_open = error.clone();
        let open = async move {
            let opened = time::timeout(IDLE_TIMEOUT, client.read_object(request)).await;
            opened.map_err(|_| late())?.map(tonic::Response::into_inner)
        };
        open.map_ok(move |stream| pieces(stream).map(move |piece| piece.map_err(&error)).boxed())
            .unwrap_or_else(move |status| stream::iter([Err(on_open(status))]).boxed())
            .flatten_stream()
            .boxed()
    }
}

fn late() -> Status {
    Status::deadline_exceeded(format!("no data for {IDLE_TIMEOUT:?}"))
}

/// The bytes of a stream of chunks, each within [`IDLE_TIMEOUT`].
fn pieces(chunks: Streaming<Chunk>) -> impl futures::Stream<Item = Result<Bytes, Status>> + Send {
    stream::try_unfold(chunks, |mut chunks| async move {
        let next = time::timeout(IDLE_TIMEOUT, chunks.message()).await;
        match next.map_err(|_| late())?? {
            Some(chunk) => Ok(Some((chunk.data, chunks))),
            None => Ok(None),
        }
    })
}
