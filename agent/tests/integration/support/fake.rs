//! A fake cluster in one process, with the rules for claims and appends, a model of the received data, and faults on
//! request.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{Either, select};
use parking_lot::Mutex;
use seawall_host::net::{self, Address, ServeOptions, Server};
use seawall_host::task;
use seawall_host::time::UnixMillis;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{PageNumber, PageSize, Txid};
use seawall_proto::segment::{SegmentDecoder, SegmentEvent};
use seawall_proto::v1::append_response::{Outcome, Reason, Refused};
use seawall_proto::v1::ingest_server::{Ingest, IngestServer};
use seawall_proto::v1::{
    self, append_request, await_receipt_response, claim_response, get_cluster_time_response, get_head_response,
};
use tokio::sync::{Notify, mpsc};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

/// The fault that strikes the next part.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// Nothing.
    None,
    /// The stream breaks before the part is accepted.
    Disconnect,
    /// The part is accepted, but the stream breaks before the answer.
    LoseAnswer,
    /// The part is refused.
    Refuse(Reason),
    /// The part is ignored, without an answer.
    Hang,
}

/// The state that all nodes share.
#[derive(Default)]
pub struct State {
    /// The cluster's UUID.
    pub cluster: Bytes,
    /// The addresses of its members, as it reports them.
    pub members: Vec<String>,
    /// Whether it is unreachable.
    pub is_away: bool,
    pub leader: usize,
    pub epoch: u64,
    pub agent_id: u64,
    pub head: v1::Head,
    /// The generation that claims are granted in.
    pub generation: v1::Generation,
    /// The answer to all claims, if they are refused.
    pub refusal: Option<claim_response::Refused>,
    /// The claims that the leader has got.
    pub claims: Vec<v1::ClaimRequest>,
    pub pages: BTreeMap<u32, Vec<u8>>,
    /// The checksum after every transaction.
    pub history: BTreeMap<u64, u64>,
    pub commit_times: Vec<i64>,
    pub resyncs: u32,
    /// The number of pages in the last segment.
    pub last_pages: usize,
    pub bytes: usize,
    pub segments: u32,
    pub largest_part: usize,
    pub stream_of: Option<u64>,
    pub faults: Vec<Fault>,
    /// There is no space for databases with more pages.
    pub most_pages: Option<u32>,
    pub parts: u32,
    /// How far the cluster's time is ahead of this machine's wall clock, in milliseconds.
    pub beyond_ms: i64,
    /// The term and the leader that nodes report to agents that ask to be told; `None` if the nodes do not know this
    /// call.
    pub word: Option<(u64, String)>,
    attendants: Vec<mpsc::Sender<Result<v1::AttendResponse, Status>>>,
    /// Ends waiting streams.
    cut: Arc<Notify>,
    streams: u64,
    open: Option<(u64, Vec<v1::SegmentPart>)>,
}

impl State {
    fn apply(&mut self, stream: u64, part: v1::SegmentPart) -> Result<(), (Reason, String)> {
        let adjacent = part.first == self.head.txid + 1 && part.checksum_before == self.head.checksum;
        if !adjacent {
            return Err((Reason::NotAdjacent, format!("{} does not continue {}", part.first, self.head.txid)));
        }
        self.largest_part = self.largest_part.max(part.payload.len());
        self.bytes += part.payload.len();
        self.parts += 1;
        let mut parts = match self.open.take() {
            Some((by, parts)) if by == stream && part.part > 0 => parts,
            _ => Vec::new(),
        };
        if parts.len() != part.part as usize {
            return Err((Reason::NotAdjacent, format!("part {} is not next", part.part)));
        }
        let last = part.is_last;
        parts.push(part);
        if !last {
            self.open = Some((stream, parts));
            return Ok(());
        }
        self.segment(&parts).map_err(|error| (Reason::Invalid, error))
    }

    fn segment(&mut self, parts: &[v1::SegmentPart]) -> Result<(), String> {
        let (first, last) = (&parts[0], &parts[parts.len() - 1]);
        let mut decoder = SegmentDecoder::new();
        for part in parts {
            decoder.push(part.payload.clone());
        }
        let page_size = PageSize::new(first.page_size).map_err(|error| error.to_string())?;
        if first.page_size != self.head.page_size {
            self.pages.clear();
        }
        let (mut next, mut carried) = (Txid(if first.resync { first.last } else { first.first }), 0);
        let mut open = Vec::new();
        loop {
            match decoder.next().map_err(|error| error.to_string())?.ok_or("the segment is cut off")? {
                SegmentEvent::Header(header) => {
                    assert_eq!((header.first.0, header.last.0), (first.first, first.last));
                    assert_eq!(header.checksum_before.0, first.checksum_before);
                    assert_eq!(header.page_size, page_size);
                }
                SegmentEvent::Page { page, bytes, .. } => open.push((page, bytes.to_vec())),
                SegmentEvent::Commit(transaction) => {
                    assert_eq!(transaction.txid, next);
                    next = next.next();
                    for (page, bytes) in open.drain(..) {
                        carried += 1;
                        self.pages.insert(page.0, bytes);
                    }
                    self.pages.retain(|page, _| *page <= transaction.page_count);
                    let sum = self
                        .pages
                        .iter()
                        .fold(Checksum::EMPTY, |sum, (page, bytes)| sum ^ Checksum::of_page(PageNumber(*page), bytes));
                    if sum != transaction.checksum_after {
                        return Err(format!("transaction {} gives {sum}", transaction.txid));
                    }
                    self.history.insert(transaction.txid.0, sum.0);
                    assert!(self.commit_times.last().is_none_or(|time| *time <= transaction.commit_time_ms));
                    self.commit_times.push(transaction.commit_time_ms);
                }
                SegmentEvent::End(summary) => {
                    assert_eq!(summary.checksum_after.0, last.checksum_after);
                    break;
                }
            }
        }
        assert_eq!(next.0, last.last + 1);
        match self.generation.skip.take() {
            Some(skip) => {
                let is_unchanged = (last.last, Some(last.checksum_after)) == (skip.past, skip.checksum);
                assert!(last.resync && (is_unchanged || last.last == skip.past + 1), "{} after {skip:?}", last.last);
                self.generation.ancestry = skip.ancestry;
            }
            None => assert!(!last.resync || last.first == last.last),
        }
        self.resyncs += u32::from(last.resync);
        self.last_pages = carried;
        self.segments += 1;
        self.head = v1::Head {
            incarnation: 1,
            txid: last.last,
            checksum: last.checksum_after,
            page_size: last.page_size,
            page_count: last.page_count,
            commit_time_ms: last.commit_time_ms,
            wal: last.wal.clone(),
        };
        Ok(())
    }

    pub fn cluster_time_ms(&self) -> i64 {
        UnixMillis::now().0 + self.beyond_ms
    }

    fn word(&self) -> Result<v1::AttendResponse, Status> {
        let (term, leader_address) =
            self.word.clone().ok_or_else(|| Status::unimplemented("an older version does not know this call"))?;
        Ok(v1::AttendResponse { leader_address, term, cluster: self.cluster.clone(), ..Default::default() })
    }

    fn take_fault(&mut self) -> Fault {
        if self.faults.is_empty() { Fault::None } else { self.faults.remove(0) }
    }
}

/// Nodes with a common state. One of them is the leader.
pub struct Fake {
    pub state: Arc<Mutex<State>>,
    pub addresses: Vec<Address>,
    _servers: Vec<Server>,
}

impl Fake {
    pub async fn start(nodes: usize) -> Self {
        let generation = v1::Generation { id: 8, ..v1::Generation::default() };
        let state = Arc::new(Mutex::new(State { cluster: Bytes::from_static(b"one"), generation, ..State::default() }));
        let (mut servers, mut addresses) = (Vec::new(), Vec::new());
        for number in 0..nodes {
            let node = Node { number, state: Arc::clone(&state), nodes };
            let routes = Routes::new(IngestServer::new(node).max_decoding_message_size(4 << 20));
            let server = net::serve("127.0.0.1:0".parse().unwrap(), routes, ServeOptions::default()).await.unwrap();
            addresses.push(server.address().clone());
            servers.push(server);
        }
        Self { state, addresses, _servers: servers }
    }

    /// Makes another node the leader, and ends all streams.
    pub fn lead(&self, node: usize) {
        self.with(|state| {
            state.leader = node;
            state.cut.notify_waiters();
        });
    }

    /// Makes all nodes report `node` as the leader of this term.
    pub fn say(&self, term: u64, node: usize) {
        let leader = self.addresses[node].to_string();
        self.with(|state| {
            state.word = Some((term, leader));
            let word = state.word();
            state.attendants.retain(|attendant| attendant.try_send(word.clone()).is_ok());
        });
    }

    pub fn with<T>(&self, look: impl FnOnce(&mut State) -> T) -> T {
        look(&mut self.state.lock())
    }
}

struct Node {
    number: usize,
    nodes: usize,
    state: Arc<Mutex<State>>,
}

impl Node {
    fn leads(&self) -> bool {
        self.state.lock().leader % self.nodes == self.number
    }

    fn cluster(&self) -> Bytes {
        self.state.lock().cluster.clone()
    }

    fn answers(&self) -> Result<(), Status> {
        if self.state.lock().is_away { Err(Status::unavailable("away")) } else { Ok(()) }
    }
}

type Answers<T> = ReceiverStream<Result<T, Status>>;

#[tonic::async_trait]
impl Ingest for Node {
    type PageHashesStream = Answers<v1::PageHashesChunk>;
    type AppendStream = Answers<v1::AppendResponse>;
    type AttendStream = Answers<v1::AttendResponse>;

    async fn claim(&self, request: Request<v1::ClaimRequest>) -> Result<Response<v1::ClaimResponse>, Status> {
        use claim_response::{Granted, Held, Outcome};
        self.answers()?;
        let request = request.into_inner();
        let outcome = if self.leads() {
            let mut state = self.state.lock();
            state.claims.push(request.clone());
            if let Some(refusal) = state.refusal.clone() {
                Outcome::Refused(refusal)
            } else if state.stream_of.is_some_and(|agent| agent != request.agent_id) && !request.take_over {
                Outcome::Held(Held {
                    agent_label: "another agent".to_owned(),
                    epoch: state.epoch,
                    is_provisional: false,
                })
            } else {
                state.epoch += 1;
                state.agent_id = request.agent_id;
                state.head.incarnation = 1;
                state.open = None;
                let cluster_time_ms = state.cluster_time_ms();
                Outcome::Granted(Granted {
                    epoch: state.epoch,
                    head: Some(state.head.clone()),
                    cluster_time_ms,
                    nodes: Vec::new(),
                    generation: Some(state.generation.clone()),
                    key: None,
                })
            }
        } else {
            Outcome::NotLeader(v1::NotLeader::default())
        };
        Ok(Response::new(v1::ClaimResponse { outcome: Some(outcome), cluster: self.cluster() }))
    }

    async fn page_hashes(
        &self,
        request: Request<v1::PageHashesRequest>,
    ) -> Result<Response<Self::PageHashesStream>, Status> {
        let state = self.state.lock();
        assert_eq!(request.into_inner().txid, state.head.txid);
        let hash =
            |page| state.pages.get(&page).map_or(0, |bytes: &Vec<u8>| Checksum::of_page(PageNumber(page), bytes).0);
        let hashes: Vec<u64> = (1..=state.head.page_count).map(hash).collect();
        let (sender, receiver) = mpsc::channel(hashes.len() / 1000 + 1);
        for chunk in hashes.chunks(1000) {
            sender.try_send(Ok(v1::PageHashesChunk { hashes: chunk.to_vec() })).unwrap();
        }
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let mut inbound = request.into_inner();
        let (answers, receiver) = mpsc::channel(1024);
        let (state, number, nodes) = (Arc::clone(&self.state), self.number, self.nodes);
        task::spawn(async move {
            let refuse = |reason: Reason, message: &str| {
                let refused = Refused { reason: reason.into(), message: message.to_owned(), ..Refused::default() };
                Ok(v1::AppendResponse {
                    outcome: Some(Outcome::Refused(refused)),
                    cluster_time_ms: 0,
                    nodes: Vec::new(),
                })
            };
            let Some(Ok(v1::AppendRequest { message: Some(append_request::Message::Open(open)) })) =
                inbound.next().await
            else {
                return;
            };
            let stream = {
                let mut state = state.lock();
                state.stream_of = Some(open.agent_id);
                state.streams += 1;
                state.streams
            };
            let cut = Arc::clone(&state.lock().cut);
            loop {
                let message = match select(pin!(inbound.next()), pin!(cut.notified())).await {
                    Either::Left((message, _)) => message,
                    Either::Right(_) => break,
                };
                let Some(Ok(message)) = message else { break };
                let part = match message.message {
                    Some(append_request::Message::Part(part)) => part,
                    Some(append_request::Message::Report(_)) => continue,
                    _ => break,
                };
                let answer = {
                    let mut state = state.lock();
                    if state.leader % nodes != number {
                        Some(refuse(Reason::NotLeader, "another node leads"))
                    } else if open.epoch != state.epoch {
                        Some(refuse(Reason::Fenced, "a newer epoch was claimed"))
                    } else if state.most_pages.is_some_and(|most| part.page_count > most) {
                        Some(refuse(Reason::NoSpace, "the database is too large"))
                    } else {
                        let fault = state.take_fault();
                        match fault {
                            Fault::Hang => continue,
                            Fault::Disconnect => None,
                            Fault::Refuse(reason) => Some(refuse(reason, "refused for the test")),
                            Fault::None | Fault::LoseAnswer => match state.apply(stream, part) {
                                Err((reason, message)) => Some(refuse(reason, &message)),
                                Ok(()) if matches!(fault, Fault::LoseAnswer) => None,
                                Ok(()) => {
                                    let outcome = Some(Outcome::Committed(state.head.txid));
                                    let cluster_time_ms = state.cluster_time_ms();
                                    Some(Ok(v1::AppendResponse { outcome, cluster_time_ms, nodes: Vec::new() }))
                                }
                            },
                        }
                    }
                };
                let Some(answer) = answer else { break };
                let ends = matches!(&answer, Ok(answer) if matches!(answer.outcome, Some(Outcome::Refused(_))));
                if answers.send(answer).await.is_err() || ends {
                    break;
                }
            }
            let mut state = state.lock();
            if state.stream_of == Some(open.agent_id) {
                state.stream_of = None;
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn get_head(&self, _request: Request<v1::GetHeadRequest>) -> Result<Response<v1::GetHeadResponse>, Status> {
        use get_head_response::{Found, Outcome};
        let outcome = if self.leads() {
            let state = self.state.lock();
            let (head, cluster_time_ms) = (Some(state.head.clone()), state.cluster_time_ms());
            Outcome::Found(Found { head, epoch: state.epoch, log_index: 0, cluster_time_ms, nodes: Vec::new() })
        } else {
            Outcome::NotLeader(v1::NotLeader::default())
        };
        Ok(Response::new(v1::GetHeadResponse { outcome: Some(outcome), cluster: self.cluster() }))
    }

    async fn get_cluster_time(
        &self,
        _request: Request<v1::GetClusterTimeRequest>,
    ) -> Result<Response<v1::GetClusterTimeResponse>, Status> {
        use get_cluster_time_response::Outcome;
        self.answers()?;
        let outcome = if self.leads() {
            Outcome::ClusterTimeMs(self.state.lock().cluster_time_ms())
        } else {
            Outcome::NotLeader(v1::NotLeader::default())
        };
        let nodes = self.state.lock().members.clone();
        Ok(Response::new(v1::GetClusterTimeResponse { outcome: Some(outcome), nodes, cluster: self.cluster() }))
    }

    async fn release(&self, _request: Request<v1::ReleaseRequest>) -> Result<Response<v1::ReleaseResponse>, Status> {
        let outcome = v1::release_response::Outcome::Released(true);
        Ok(Response::new(v1::ReleaseResponse { outcome: Some(outcome), cluster: self.cluster() }))
    }

    async fn report(&self, _request: Request<v1::AttendRequest>) -> Result<Response<v1::ReportResponse>, Status> {
        Ok(Response::new(v1::ReportResponse {}))
    }

    async fn attend(&self, _request: Request<v1::AttendRequest>) -> Result<Response<Self::AttendStream>, Status> {
        let (attendant, words) = mpsc::channel(16);
        let mut state = self.state.lock();
        attendant.try_send(Ok(state.word()?)).unwrap();
        state.attendants.push(attendant);
        Ok(Response::new(ReceiverStream::new(words)))
    }

    async fn await_receipt(
        &self,
        request: Request<v1::AwaitReceiptRequest>,
    ) -> Result<Response<v1::AwaitReceiptResponse>, Status> {
        let request = request.into_inner();
        let destinations = BTreeMap::from([("backup".to_owned(), request.txid)]);
        let receipt = await_receipt_response::Receipt {
            reached: true,
            destinations: destinations.into_iter().collect(),
            ..Default::default()
        };
        let outcome = await_receipt_response::Outcome::Receipt(receipt);
        Ok(Response::new(v1::AwaitReceiptResponse { outcome: Some(outcome), cluster: self.cluster() }))
    }
}
