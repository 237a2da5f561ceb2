//! The service that agents call: claims, appends, page hashes, heads and receipts.

mod append;
mod attend;
mod attendance;
mod claim;
mod head_vector;
mod judgement;
mod orphans;
mod page_hashes;
mod peer_hashes;
mod receipt;
mod release;
mod report;
mod streams;
#[cfg(test)]
mod tests;
mod times;
mod too_large;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use seawall_host::net::Credentials;
use seawall_host::probe::sometimes;
use seawall_host::random;
use seawall_host::task::{self, OwnedTask};
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Incarnation;
use seawall_proto::v1::{self, claim_response, get_head_response};
use seawall_proto::{MAX_MESSAGE_BYTES, v1::ingest_server::IngestServer};
use seawall_replica::consensus::{ProposeError, Replica};
use seawall_replica::state::{Applied, DatabaseView};
use seawall_replica::store::image::ImageStore;
use tonic::{Request, Response, Status, Streaming};

use self::claim::{Holder, Situation};
use self::judgement::{Judgement, Silences, shown_label};
pub(crate) use self::receipt::receipt;
use self::receipt::{invalid, not_leader};
pub(crate) use self::report::Report;
pub use self::streams::Streams;
use self::too_large::TooLarge;
use crate::fanout::FanoutHandle;
use crate::security::Caller;
use crate::service::admission::Admission;
use crate::service::quota::Quotas;

/// Hashes in one message, and read from an image at a time.
const HASHES_AT_ONCE: usize = 8192;
/// How long a linearizable read may take, or the commits that are under way.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The service that agents call.
pub struct IngestService {
    shared: Arc<Shared>,
    _tasks: [OwnedTask; 2],
}

struct Shared {
    replica: Replica,
    images: ImageStore,
    admission: Arc<Admission>,
    quotas: Arc<Quotas>,
    fanout: FanoutHandle,
    /// This node's credentials for other nodes.
    credentials: Option<Arc<dyn Credentials>>,
    streams: Arc<Streams>,
    /// Multi-part transactions for which there was no space.
    too_large: Mutex<BTreeMap<DatabaseName, TooLarge>>,
    silences: Mutex<Silences>,
}

impl IngestService {
    /// The service, ready to be added to a server's routes.
    pub fn new(
        replica: Replica,
        images: ImageStore,
        (admission, quotas): (Arc<Admission>, Arc<Quotas>),
        fanout: FanoutHandle,
        credentials: Option<Arc<dyn Credentials>>,
        streams: Arc<Streams>,
    ) -> IngestServer<Self> {
        streams.observe(&replica.leadership());
        let (too_large, silences) = Default::default();
        let shared =
            Arc::new(Shared { replica, images, admission, quotas, fanout, credentials, streams, too_large, silences });
        let tasks = [
            task::spawn_owned(watch_leadership(Arc::clone(&shared))),
            task::spawn_owned(orphans::discard_parts(Arc::clone(&shared))),
        ];
        IngestServer::new(Self { shared, _tasks: tasks })
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }
}

/// Ends the streams of earlier terms, and tells agents who leads.
async fn watch_leadership(shared: Arc<Shared>) {
    let mut seen = 0;
    loop {
        seen = shared.replica.raft_status_changed(seen).await;
        let leadership = shared.replica.leadership();
        shared.streams.observe(&leadership);
        shared.streams.connected_agents.tell(leadership);
    }
}

impl Shared {
    async fn claim(&self, request: v1::ClaimRequest, caller: &Caller) -> Result<claim_response::Outcome, Status> {
        let database: DatabaseName = request.database.parse().map_err(|error| invalid(&error))?;
        if let Some(outcome) = self.judge_and_claim(database.clone(), request.clone(), caller).await? {
            return Ok(outcome);
        }
        // A busy agent could overtake every attempt, so its commits wait during the second one.
        let overtaken = || Status::unavailable(format!("`{database}` has changed during the claim; claim again"));
        let _turn = time::timeout(READ_TIMEOUT, self.streams.interrupt(&database)).await.map_err(|_| overtaken())?;
        self.judge_and_claim(database.clone(), request, caller).await?.ok_or_else(overtaken)
    }

    /// `None` if the database has changed between the judgement and the claim. Then nothing was granted.
    async fn judge_and_claim(
        &self,
        database: DatabaseName,
        request: v1::ClaimRequest,
        caller: &Caller,
    ) -> Result<Option<claim_response::Outcome>, Status> {
        use claim_response::{Granted, Held, Outcome};
        let leadership = self.replica.leadership();
        let leading_for = self.streams.observe(&leadership);
        if !leadership.is_leader {
            return Ok(Some(Outcome::NotLeader(not_leader(leadership.leader_address))));
        }
        let now = self.wait_for_clocks().await?;
        let view = self.replica.database(&database);
        // This takes time. If the database changes meanwhile, the claim is overtaken.
        let judgement = self.judge(&database, view.as_ref(), &request).await?;
        let (streaming, granted) = self.streams.holder(&database);
        let judged = view.as_ref().map(DatabaseView::judged);
        // `None` if that agent stopped cleanly.
        let recorded = view.as_ref().filter(|view| view.agent_id != 0);
        let recorded =
            recorded.map(|it| Holder { agent_id: it.agent_id, label: it.agent_label.clone(), epoch: it.epoch });
        let attends =
            |holder: &Holder| self.streams.connected_agents.last_seen(holder.agent_id, &database).since.is_some();
        let situation = Situation {
            agent_id: request.agent_id,
            take_over: request.take_over,
            present: streaming.or_else(|| recorded.clone().filter(attends)),
            recorded,
            leading_for,
            granted_ago: granted.map(Instant::elapsed),
        };
        if let Some(holder) = claim::held_by(&situation) {
            sometimes("claim refused because another agent ships");
            let has_shipped = view.as_ref().is_some_and(|view| view.head.txid > 0);
            let is_provisional = situation.present.is_none() || !has_shipped;
            let held = Held { agent_label: holder.label.clone(), epoch: holder.epoch.0, is_provisional };
            return Ok(Some(Outcome::Held(held)));
        }
        let ousted = claim::held_by(&Situation { take_over: false, ..situation }).cloned();
        let generation = match judgement {
            Judgement::Granted(generation) => generation,
            Judgement::Refused(refused) => return Ok(Some(Outcome::Refused(refused))),
        };
        if view.is_none() {
            self.quotas.admit_new(&database).map_err(|error| Status::resource_exhausted(error.to_string()))?;
        }
        // If another file was put in its place, an old WAL may still be there.
        let is_same_file = view.is_none_or(|view| view.file == request.file);
        let label = shown_label(&request.agent_label);
        let claim = v1::ClaimCommand {
            database: request.database,
            agent_id: request.agent_id,
            agent_label: label.clone(),
            incarnation: Incarnation::new(now.0, random::u64()).0,
            file: request.file,
            generation,
            judged,
        };
        let command = v1::Command { command: Some(v1::command::Command::Claim(claim)) };
        match self.replica.propose(command, Bytes::new()).await {
            Ok(Applied::Claimed { epoch, head, generation }) => {
                self.streams.granted(&database, epoch);
                match ousted {
                    Some(other) => {
                        let details = format!("epoch {epoch}: agent {label} instead of agent {}", other.label);
                        caller.audit("take-over", Some(&database), &details);
                    }
                    None => caller.audit("claim", Some(&database), &format!("epoch {epoch}: agent {label}")),
                }
                // The cluster's time may be unknown by now, but the agent needs one.
                let cluster_time_ms = self.replica.cluster_time().unwrap_or(now).0;
                let nodes = self.replica.member_addresses();
                let generation = Some(v1::Generation::clone(&generation));
                let head = Some(v1::Head { wal: head.wal.filter(|_| is_same_file), ..head });
                let key = self.key_for(&database, request.note.and_then(|note| note.key)).await?;
                Ok(Some(Outcome::Granted(Granted { epoch: epoch.0, head, cluster_time_ms, nodes, generation, key })))
            }
            Ok(Applied::Overtaken) => Ok(None),
            Ok(Applied::Refused { message, .. }) => Err(Status::failed_precondition(message)),
            Ok(applied) => Err(Status::internal(format!("a claim was answered with {applied:?}"))),
            Err(ProposeError::NotLeader { leader_address }) => Ok(Some(Outcome::NotLeader(not_leader(leader_address)))),
            Err(error @ ProposeError::Unknown(_)) => Err(Status::unavailable(format!("{error}; claim again"))),
        }
    }

    async fn get_head(&self, request: v1::GetHeadRequest) -> Result<get_head_response::Outcome, Status> {
        use get_head_response::{Found, Outcome};
        let database: DatabaseName = request.database.parse().map_err(|error| invalid(&error))?;
        let mut log_index = 0;
        if !request.allow_stale {
            let leadership = self.replica.leadership();
            if !leadership.is_leader {
                return Ok(Outcome::NotLeader(not_leader(leadership.leader_address)));
            }
            log_index = match self.replica.read_index(READ_TIMEOUT).await {
                Ok(index) => index,
                Err(ProposeError::NotLeader { leader_address }) => {
                    return Ok(Outcome::NotLeader(not_leader(leader_address)));
                }
                Err(ProposeError::Unknown(cause)) => {
                    return Err(Status::unavailable(format!("the newest state cannot be read: {cause}")));
                }
            };
            if !self.replica.wait_applied(log_index, READ_TIMEOUT).await {
                return Err(Status::unavailable(format!("log index {log_index} is not applied yet; try again")));
            }
        }
        Ok(match self.replica.database(&database) {
            Some(view) => {
                let (head, cluster_time_ms) = (Some(view.head), self.time_ms());
                let nodes = self.replica.member_addresses();
                Outcome::Found(Found { head, epoch: view.epoch.0, log_index, cluster_time_ms, nodes })
            }
            None => Outcome::Absent(true),
        })
    }
}

#[tonic::async_trait]
impl v1::ingest_server::Ingest for IngestService {
    type PageHashesStream = BoxStream<'static, Result<v1::PageHashesChunk, Status>>;
    type AppendStream = BoxStream<'static, Result<v1::AppendResponse, Status>>;
    type AttendStream = BoxStream<'static, Result<v1::AttendResponse, Status>>;

    async fn claim(&self, request: Request<v1::ClaimRequest>) -> Result<Response<v1::ClaimResponse>, Status> {
        check(&request, |request| &request.database)?;
        let caller = Caller::of(&request)?;
        let outcome = self.shared.claim(request.into_inner(), &caller).await?;
        Ok(Response::new(v1::ClaimResponse { outcome: Some(outcome), cluster: self.shared.replica.cluster_uuid() }))
    }

    async fn page_hashes(
        &self,
        request: Request<v1::PageHashesRequest>,
    ) -> Result<Response<Self::PageHashesStream>, Status> {
        check(&request, |request| &request.database)?;
        Ok(Response::new(self.shared.page_hashes(request.into_inner()).await?))
    }

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let caller = Caller::of(&request)?;
        let answers = append::serve(Arc::clone(&self.shared), caller, request.into_inner());
        Ok(Response::new(answers))
    }

    async fn get_head(&self, request: Request<v1::GetHeadRequest>) -> Result<Response<v1::GetHeadResponse>, Status> {
        check(&request, |request| &request.database)?;
        let outcome = self.shared.get_head(request.into_inner()).await?;
        Ok(Response::new(v1::GetHeadResponse { outcome: Some(outcome), cluster: self.shared.replica.cluster_uuid() }))
    }

    async fn await_receipt(
        &self,
        request: Request<v1::AwaitReceiptRequest>,
    ) -> Result<Response<v1::AwaitReceiptResponse>, Status> {
        check(&request, |request| &request.database)?;
        let outcome = self.shared.await_receipt(request.into_inner()).await?;
        Ok(Response::new(v1::AwaitReceiptResponse {
            outcome: Some(outcome),
            cluster: self.shared.replica.cluster_uuid(),
        }))
    }

    async fn get_cluster_time(
        &self,
        _request: Request<v1::GetClusterTimeRequest>,
    ) -> Result<Response<v1::GetClusterTimeResponse>, Status> {
        let outcome = self.shared.get_cluster_time();
        let (nodes, cluster) = (self.shared.replica.member_addresses(), self.shared.replica.cluster_uuid());
        Ok(Response::new(v1::GetClusterTimeResponse { outcome, nodes, cluster }))
    }

    async fn release(&self, request: Request<v1::ReleaseRequest>) -> Result<Response<v1::ReleaseResponse>, Status> {
        check(&request, |request| &request.database)?;
        let outcome = self.shared.release(request.into_inner()).await?;
        Ok(Response::new(v1::ReleaseResponse { outcome: Some(outcome), cluster: self.shared.replica.cluster_uuid() }))
    }

    async fn attend(&self, request: Request<v1::AttendRequest>) -> Result<Response<Self::AttendStream>, Status> {
        let (caller, request) = (Caller::of(&request)?, request.into_inner());
        if request.agent_id == 0 {
            return Err(Status::invalid_argument("the id of an agent must not be 0"));
        }
        Ok(Response::new(attend::serve(Arc::clone(&self.shared), caller, request)))
    }

    async fn report(&self, request: Request<v1::AttendRequest>) -> Result<Response<v1::ReportResponse>, Status> {
        self.shared.streams.connected_agents.report(request.into_inner())?;
        Ok(Response::new(v1::ReportResponse {}))
    }
}

/// Checks whether the caller may make this call for the database.
fn check<T>(request: &Request<T>, database: impl FnOnce(&T) -> &str) -> Result<(), Status> {
    let name: DatabaseName = database(request.get_ref()).parse().map_err(|error| invalid(&error))?;
    Caller::of(request)?.check(&name)
}
