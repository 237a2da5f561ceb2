//! `seawall databases remove`.

use std::time::Duration;

use clap::Args;
use schemars::JsonSchema;
use seawall_host::time::{Instant, UnixMillis};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::RemoveDatabaseRequest;
use seawall_proto::v1::remove_database_response::Outcome;
use seawall_server::restore::show_time;
use serde::Serialize;

use crate::commands::cluster::MembershipClient;
use crate::commands::cluster_call::ClusterArgs;
use crate::commands::error::CommandError;
use crate::commands::{print, print_json};

/// How long to wait for a leader to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args)]
pub(super) struct RemoveArgs {
    /// The database.
    #[arg(value_name = "NAME")]
    database: DatabaseName,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// How long to wait before removing it, at most a year. Until then, --cancel or shipping it again keeps it.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, default_value = "24h")]
    after: Duration,
    /// Also delete its whole history at the destinations. Where another cluster has taken it over, only delete what
    /// this one uploaded.
    #[arg(long)]
    at_destinations: bool,
    /// Cancel the removal, and keep the database.
    #[arg(long, conflicts_with_all = ["after", "at_destinations"])]
    cancel: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// The decision, as printed.
#[derive(Serialize, JsonSchema)]
pub(in crate::commands) struct RemovalView {
    database: String,
    /// When it will be removed; `None` if it is kept.
    removal: Option<String>,
    at_destinations: bool,
}

impl RemoveArgs {
    pub(super) async fn run(self) -> Result<(), CommandError> {
        let database = self.database.to_string();
        let request = RemoveDatabaseRequest {
            database: database.clone(),
            grace_ms: u64::try_from(self.after.as_millis()).unwrap_or(u64::MAX),
            at_destinations: self.at_destinations,
            cancel: self.cancel,
        };
        let mut cluster = MembershipClient::connect(&self.cluster).await?;
        let removal = match cluster.remove_database(&request, Instant::now() + RESPONSE_TIMEOUT).await? {
            Outcome::DueMs(due) => Some(show_time(UnixMillis(due))),
            Outcome::Kept(_) | Outcome::NotLeader(_) => None,
            Outcome::Refused(reason) => return Err(CommandError::failure(reason)),
        };
        if self.json {
            return print_json(&RemovalView { database, removal, at_destinations: self.at_destinations });
        }
        match removal {
            None => print(&format!("{database} is kept")),
            Some(time) if self.after.is_zero() => print(&format!("{database} is being removed, as of {time}")),
            Some(time) => print(&format!("{database} will be removed at {time}; `--cancel` keeps it")),
        }
    }
}
