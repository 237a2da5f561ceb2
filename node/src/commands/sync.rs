//! `seawall sync`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use schemars::JsonSchema;
use seawall_host::net::{Address, Channel, ChannelOptions};
use seawall_host::{disk, time};
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::agent_client::AgentClient;
use seawall_proto::v1::{SyncRequest, SyncResponse};
use serde::Serialize;
use tonic::Code;

use super::beside::find_socket;
use super::error::CommandError;
use super::run::DEFAULT_CONFIG;
use super::{print, print_json};
use crate::config::{DEFAULT_SOCKET, RunConfig, process_environment};

/// How much longer than its time-out the agent may take, to say that it has passed.
const ANSWER_MARGIN: Duration = Duration::from_secs(2);
/// How long to look for an agent that may have been started here a moment ago.
const START_TIME: Duration = Duration::from_secs(10);
const START_POLL: Duration = Duration::from_millis(50);

/// Make the local agent ship everything committed so far, and wait for a receipt.
#[derive(Args)]
pub(super) struct SyncArgs {
    /// The agent's unix socket [default: agent.sock, or the socket of the `seawall run` in this directory].
    #[arg(long, value_name = "PATH")]
    socket: Option<PathBuf>,
    /// The database's name in the cluster.
    database: DatabaseName,
    /// What to wait for: `quorum` (a majority of nodes), `all` destinations too, or one destination's name
    /// [default: quorum; on a single machine, any one destination].
    #[arg(long, value_name = "quorum|all|DESTINATION")]
    receipt: Option<String>,
    /// How long to wait, such as 500ms, 30s, 5m.
    #[arg(long, value_parser = humantime::parse_duration, default_value = "30s")]
    timeout: Duration,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// A receipt, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct SyncView {
    database: String,
    epoch: u64,
    txid: u64,
    checksum: String,
    receipt: ReceiptView,
}

#[derive(Serialize, JsonSchema)]
struct ReceiptView {
    quorum: u64,
    destinations: BTreeMap<String, u64>,
}

impl From<SyncResponse> for SyncView {
    fn from(answer: SyncResponse) -> Self {
        Self {
            database: answer.database,
            epoch: answer.epoch,
            txid: answer.txid,
            checksum: Checksum(answer.checksum).to_string(),
            receipt: ReceiptView { quorum: answer.quorum, destinations: answer.destinations.into_iter().collect() },
        }
    }
}

impl SyncArgs {
    pub(super) async fn run(self) -> Result<(), CommandError> {
        let timeout_ms = u32::try_from(self.timeout.as_millis())
            .map_err(|_| CommandError::usage("--timeout: must be at most 49 days"))?;
        let receipt = self.receipt.unwrap_or_default();
        let request = SyncRequest { database: self.database.to_string(), receipt, timeout_ms };
        let started_by = time::Instant::now() + self.timeout.min(START_TIME);
        let (shown, answer) = loop {
            let socket = match &self.socket {
                Some(socket) => socket.clone(),
                None => own_socket().await?,
            };
            let socket = std::path::absolute(&socket).unwrap_or(socket);
            let shown = socket.display().to_string();
            let mut client = AgentClient::new(Channel::new(&Address::Unix(socket), ChannelOptions::default()));
            let answer = time::timeout(self.timeout + ANSWER_MARGIN, client.sync(request.clone())).await;
            let is_absent = matches!(&answer, Ok(Err(status)) if status.code() == Code::Unavailable);
            if !is_absent || self.socket.is_some() || time::Instant::now() >= started_by {
                break (shown, answer);
            }
            time::sleep(START_POLL).await;
        };
        let answer = match answer {
            Ok(Ok(answer)) => SyncView::from(answer.into_inner()),
            Ok(Err(status)) if status.code() == Code::Unavailable => {
                let advice = "check that it runs and that --socket is the `socket` of its configuration";
                let message = format!("cannot reach the agent at {shown}: {}; {advice}", status.message());
                return Err(CommandError::failure(message));
            }
            Ok(Err(status)) => return Err(CommandError::failure(format!("{}: {}", self.database, status.message()))),
            Err(_) => {
                let message = format!("the agent at {shown} did not answer within {:?}", self.timeout + ANSWER_MARGIN);
                return Err(CommandError::failure(message));
            }
        };
        if self.json { print_json(&answer) } else { print(&show(&answer)) }
    }
}

/// The socket of the agent in the working directory, or the one that the configuration there names.
async fn own_socket() -> Result<PathBuf, CommandError> {
    if let Some(socket) = find_socket(DEFAULT_SOCKET, "--socket").await? {
        return Ok(socket);
    }
    let file = Path::new(DEFAULT_CONFIG);
    if disk::exists(file).await.unwrap_or(false) {
        return Ok(RunConfig::load(file, &process_environment).await?.agent.socket);
    }
    Ok(DEFAULT_SOCKET.into())
}

fn show(answer: &SyncView) -> String {
    let SyncView { database, epoch, txid, checksum, receipt } = answer;
    let mut line = format!("{database} epoch {epoch} txid {txid} checksum {checksum}");
    line.push_str(&format!(" quorum {}", receipt.quorum));
    for (destination, txid) in &receipt.destinations {
        line.push_str(&format!(" {destination} {txid}"));
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_has_the_promised_keys() {
        let answer = SyncResponse {
            database: "app".to_owned(),
            epoch: 2,
            txid: 3,
            checksum: 0xc0ffee,
            quorum: 3,
            destinations: [("s3".to_owned(), 2)].into_iter().collect(),
        };
        let view = SyncView::from(answer);
        let expected = serde_json::json!({
            "database": "app", "epoch": 2, "txid": 3, "checksum": "0000000000c0ffee",
            "receipt": { "quorum": 3, "destinations": { "s3": 2 } },
        });
        assert_eq!(serde_json::to_value(&view).unwrap(), expected);
        assert_eq!(show(&view), "app epoch 2 txid 3 checksum 0000000000c0ffee quorum 3 s3 2");
    }
}
