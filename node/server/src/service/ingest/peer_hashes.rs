//! Gets the page hashes of a head from another node, if the leader's own image does not have them.

use std::sync::Arc;
use std::time::Duration;

use seawall_host::net::{Channel, ChannelOptions, Credentials};
use seawall_host::probe::sometimes;
use seawall_host::time;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::ingest_client::IngestClient;
use seawall_proto::{MAX_MESSAGE_BYTES, v1};
use tonic::{Code, Status};

use super::Shared;
use super::head_vector::HeadVector;

/// How long another node may take to answer, and for each message after that. Appends wait meanwhile.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Why no other node gave the hashes.
pub(super) struct NoHashes {
    /// Whether every one of them answered that its own copy is damaged, too.
    pub(super) is_lost_everywhere: bool,
    /// Their answers.
    pub(super) cause: String,
}

impl Shared {
    /// The vector at `head` from the first other node that has it. The vector's checksum proves it.
    pub(super) async fn vector_from_peers(
        &self,
        database: &DatabaseName,
        head: &v1::Head,
    ) -> Result<HeadVector, NoHashes> {
        let mut none = NoHashes { is_lost_everywhere: true, cause: String::new() };
        let members = self.replica.cluster().members.into_iter();
        for member in members.filter(|member| !member.is_self && !member.is_witness) {
            let given = match hashes_from(&member.address, self.credentials.clone(), database, head).await {
                Ok(hashes) => HeadVector::new(head, hashes),
                Err(status) => {
                    none.is_lost_everywhere &= status.code() == Code::DataLoss;
                    Err(status.message().to_owned())
                }
            };
            match given {
                Ok(vector) => {
                    sometimes("page hashes of the head had from another node");
                    return Ok(vector);
                }
                Err(cause) => none.cause.push_str(&format!("; node {}: {cause}", member.id)),
            }
        }
        Err(none)
    }
}

async fn hashes_from(
    address: &str,
    credentials: Option<Arc<dyn Credentials>>,
    database: &DatabaseName,
    head: &v1::Head,
) -> Result<Vec<u64>, Status> {
    let address = address.parse().map_err(|_| Status::internal(format!("{address} is not an address")))?;
    let options = ChannelOptions::with_credentials(credentials);
    let options = ChannelOptions { connect_timeout: RESPONSE_TIMEOUT, ..options };
    let mut client = IngestClient::new(Channel::new(&address, options)).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let late = |_: time::Elapsed| Status::deadline_exceeded("it does not answer");
    let request =
        v1::PageHashesRequest { database: database.to_string(), incarnation: head.incarnation, txid: head.txid };
    let answered = time::timeout(RESPONSE_TIMEOUT, client.page_hashes(request)).await.map_err(late)?;
    let mut chunks = answered?.into_inner();
    let mut hashes = Vec::new();
    while let Some(chunk) = time::timeout(RESPONSE_TIMEOUT, chunks.message()).await.map_err(late)?? {
        if hashes.len() + chunk.hashes.len() > head.page_count as usize {
            return Err(Status::internal(format!("it gives more hashes than the {} pages", head.page_count)));
        }
        hashes.extend(chunk.hashes);
    }
    Ok(hashes)
}
