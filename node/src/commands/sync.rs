//! `seawall sync`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use super::local::{LocalArgs, Part, not_found};
use clap::Args;
use schemars::JsonSchema;
use seawall_host::net::{Address, Channel, ChannelOptions};
use seawall_host::time;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::agent_client::AgentClient;
use seawall_proto::v1::{SyncRequest, SyncResponse};
use seawall_replica::membership::majority;
use serde::Serialize;
use tonic::Code;

use super::error::CommandError;
use super::{print, print_json};

/// How much longer than its time-out the agent may take, to say that it has passed.
const ANSWER_MARGIN: Duration = Duration::from_secs(2);
/// How long to look for an agent that may have been started here a moment ago.
const START_TIME: Duration = Duration::from_secs(10);
const START_POLL: Duration = Duration::from_millis(50);
const NO_AGENT: &str = "--config: that is the file of a node: name the agent.yml, on the machine that has the database";
const STARTING: &str = "Seawall is still starting: its log says what it waits for";

/// Wait until everything that is committed so far is safe.
#[derive(Args)]
pub(super) struct SyncArgs {
    /// The database's name [default: the only one].
    database: Option<DatabaseName>,
    #[command(flatten)]
    local: LocalArgs,
    /// What to wait for: `all` destinations, one destination by its name, or only a majority of the machines (`quorum`)
    /// [default: a majority; on a single machine, any one destination].
    #[arg(long, value_name = "all|DESTINATION|quorum")]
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
        let socket = self.socket().await?;
        let (shown, limit) = (socket.display().to_string(), self.timeout + ANSWER_MARGIN);
        let database = self.database.as_ref().map(ToString::to_string).unwrap_or_default();
        let about = self.database.map(|database| format!("{database}: ")).unwrap_or_default();
        let request = SyncRequest { database, receipt: self.receipt.unwrap_or_default(), timeout_ms };
        let mut client = AgentClient::new(Channel::new(&Address::Unix(socket), ChannelOptions::default()));
        let answer = match time::timeout(limit, client.sync(request)).await {
            Ok(Ok(answer)) => answer.into_inner(),
            Ok(Err(status)) if status.code() == Code::Unavailable => {
                let message = format!("cannot reach Seawall at {shown}: {}; see its log", status.message());
                return Err(CommandError::failure(message));
            }
            Ok(Err(status)) if status.code() == Code::InvalidArgument => {
                return Err(CommandError::usage(status.message()));
            }
            Ok(Err(status)) => return Err(CommandError::failure(format!("{about}{}", status.message()))),
            Err(_) => return Err(CommandError::failure(format!("Seawall did not answer at {shown} within {limit:?}"))),
        };
        if self.json { print_json(&SyncView::from(answer)) } else { print(&show(&answer)) }
    }

    /// The agent's socket, once it answers.
    async fn socket(&self) -> Result<PathBuf, CommandError> {
        let started_by = time::Instant::now() + self.timeout.min(START_TIME);
        loop {
            let may_wait = !self.local.has_socket() && time::Instant::now() < started_by;
            match self.local.find(Part::Agent).await? {
                Some(local) => match local.check(Part::Agent).await {
                    Ok(()) => return local.socket(Part::Agent).ok_or_else(|| CommandError::usage(NO_AGENT)),
                    Err(absent) if absent.is_stopped() && may_wait => {}
                    Err(absent) if absent.is_stopped() && local.check(Part::Node).await.is_ok() => {
                        return Err(CommandError::failure(STARTING));
                    }
                    Err(absent) => return Err(absent.into()),
                },
                None if may_wait => {}
                None => return Err(not_found("Or name its socket with --socket PATH")),
            }
            time::sleep(START_POLL).await;
        }
    }
}

/// Such as `app.db: txid 7 is safe on at least 2 of 3 machines and in backups`.
fn show(answer: &SyncResponse) -> String {
    let SyncResponse { database, txid, voters, destinations, .. } = answer;
    let machines = match *voters as usize {
        0 => Some("on a majority of the machines".to_owned()),
        1 => None,
        2 => Some("on both machines".to_owned()),
        voters => Some(format!("on at least {} of {voters} machines", majority(voters))),
    };
    let having: BTreeSet<&String> = destinations.iter().filter(|(_, has)| *has >= txid).map(|(name, _)| name).collect();
    let places: Vec<String> = machines.into_iter().chain(having.iter().map(|name| format!("in {name}"))).collect();
    if places.is_empty() {
        return format!("{database}: txid {txid} is on this machine's disk");
    }
    format!("{database}: txid {txid} is safe {}", places.join(" and "))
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
            voters: 3,
            destinations: [("s3".to_owned(), 2)].into_iter().collect(),
        };
        let view = SyncView::from(answer);
        let expected = serde_json::json!({
            "database": "app", "epoch": 2, "txid": 3, "checksum": "0000000000c0ffee",
            "receipt": { "quorum": 3, "destinations": { "s3": 2 } },
        });
        assert_eq!(serde_json::to_value(&view).unwrap(), expected);
    }

    #[test]
    fn the_text_only_names_places_that_have_the_txid() {
        for (voters, destinations, expected) in [
            (1, &[("s3", 7), ("nas", 6)][..], "is safe in s3"),
            (1, &[], "is on this machine's disk"),
            (2, &[], "is safe on both machines"),
            (3, &[("s3", 8), ("nas", 7)], "is safe on at least 2 of 3 machines and in nas and in s3"),
            (0, &[], "is safe on a majority of the machines"),
        ] {
            let destinations = destinations.iter().map(|(name, txid)| ((*name).to_owned(), *txid)).collect();
            let answer =
                SyncResponse { database: "app".to_owned(), txid: 7, voters, destinations, ..Default::default() };
            assert_eq!(show(&answer), format!("app: txid 7 {expected}"));
        }
    }
}
