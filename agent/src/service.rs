//! The service of an agent on its unix socket.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use seawall_host::net::{self, Address, ServeOptions, Server};
use seawall_host::time;
use seawall_proto::v1::agent_server::{self, AgentServer};
use seawall_proto::v1::{SyncRequest, SyncResponse};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use crate::fleet::FleetHandle;
use crate::{DatabaseHandle, Databases, Placement, SyncError};

/// How long a sync may take if the caller does not say.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// How many databases are named if the requested one does not exist.
const NAMES_SHOWN: usize = 10;

struct Service {
    databases: Databases,
    fleet: FleetHandle,
    placement: Placement,
}

/// Answers at `path` until the server is dropped.
pub(crate) async fn serve(
    path: PathBuf,
    databases: Databases,
    fleet: FleetHandle,
    placement: Placement,
) -> io::Result<Server> {
    let routes = Routes::new(AgentServer::new(Service { databases, fleet, placement }));
    net::serve(Address::Unix(path), routes, ServeOptions::default()).await
}

impl Service {
    /// The database with this `name`, or the only one if that is empty.
    async fn database(&self, name: &str, deadline: time::Instant) -> Result<DatabaseHandle, Status> {
        let named = || name.parse().ok().and_then(|name| self.databases.get(&name));
        if let Some(database) = named() {
            return Ok(database);
        }
        // A file may have been created a moment ago.
        let _ = time::timeout_at(deadline, self.fleet.search()).await;
        let all = self.databases.all();
        let mut names: Vec<&str> = all.iter().take(NAMES_SHOWN).map(|database| database.name().as_str()).collect();
        names.extend((all.len() > NAMES_SHOWN).then_some("…"));
        let names = names.join(", ");
        match (name, &all[..]) {
            ("", [only]) => Ok(only.clone()),
            (_, []) => Err(Status::not_found("no database is backed up here: check `databases` in the configuration")),
            ("", _) => Err(Status::invalid_argument(format!("there are several databases, name one: {names}"))),
            _ => named().ok_or_else(|| Status::not_found(format!("`{name}` is not backed up here, only: {names}"))),
        }
    }
}

#[tonic::async_trait]
impl agent_server::Agent for Service {
    async fn sync(&self, request: Request<SyncRequest>) -> Result<Response<SyncResponse>, Status> {
        let request = request.into_inner();
        let timeout = match request.timeout_ms {
            0 => DEFAULT_TIMEOUT,
            milliseconds => Duration::from_millis(u64::from(milliseconds)),
        };
        let deadline = time::Instant::now() + timeout;
        let database = self.database(&request.database, deadline).await?;
        let receipt = match time::timeout_at(deadline, database.sync()).await {
            Ok(Ok(receipt)) => {
                let left = deadline - time::Instant::now();
                match request.receipt.as_str() {
                    // The majority may be this machine alone.
                    "" if self.placement != Placement::Apart => Ok(database.await_safety(receipt, left).await),
                    "" | "quorum" => Ok(Ok(receipt)),
                    "all" => Ok(database.await_receipt(receipt, &[], left).await),
                    destination => Ok(database.await_receipt(receipt, &[destination.to_owned()], left).await),
                }
            }
            other => other,
        };
        let receipt = match receipt {
            Ok(Ok(receipt)) => receipt,
            Ok(Err(error @ SyncError::Fenced)) => return Err(Status::failed_precondition(error.to_string())),
            // Not `unavailable`: callers get that if they cannot reach the agent.
            Ok(Err(error)) => return Err(Status::aborted(error.to_string())),
            Err(time::Elapsed) => {
                let status = database.status();
                let cause = status.last_error.map_or(String::new(), |error| format!(": {error}"));
                let message = format!(
                    "`{}` was not acknowledged within {timeout:?} (shipped {}, acknowledged {}){cause}",
                    database.name(),
                    status.shipped,
                    status.head.txid
                );
                return Err(Status::deadline_exceeded(message));
            }
        };
        Ok(Response::new(SyncResponse {
            database: database.name().to_string(),
            epoch: receipt.epoch.0,
            txid: receipt.position.txid.0,
            checksum: receipt.position.checksum.0,
            quorum: receipt.position.txid.0,
            voters: if self.placement == Placement::SingleMachine { 1 } else { receipt.voters },
            destinations: receipt.destinations.into_iter().map(|(name, txid)| (name, txid.0)).collect(),
        }))
    }
}
