//! `seawall status`.

mod text;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use schemars::JsonSchema;
use seawall_host::time::{self, Instant};
use seawall_proto::v1::{GetStatusResponse, MembershipReport};
use serde::Serialize;

use self::text::show;
use super::cluster::MembershipClient;
use super::cluster_call::{ClusterArgs, DatabaseView, NodeView};
use super::error::{CommandError, NOT_SAFE};
use super::health_view::SafetyView;
use super::holdings_view::HoldingsView;
use super::quota_view::QuotaView;
use super::{print, print_json};

/// How long to wait for the leader's details.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// How often `--watch` refreshes.
const WATCH_EVERY: Duration = Duration::from_secs(2);
/// Clears a terminal.
const CLEAR: &str = "\x1b[2J\x1b[H";

/// Show whether the databases are safe, and if not, what to do.
///
/// Databases, destinations and machines follow. Exits with 0 if all is safe, and with 3 if anything needs attention.
#[derive(Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Also show the inner workings: generations, checksums, which machine leads, what each one lacks, and how many may
    /// fail. With tokens, this needs `admin`.
    #[arg(long)]
    details: bool,
    /// Refresh every two seconds, until you stop it.
    #[arg(long, conflicts_with = "json")]
    watch: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// The cluster, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct StatusView {
    #[serde(flatten)]
    safety: SafetyView,
    cluster: String,
    /// The leader's id; `None` if there is none.
    leader: Option<u64>,
    nodes: Vec<NodeView>,
    /// How many nodes may fail, and what adding or removing one would do; only with --details.
    outlook: Vec<String>,
    /// An unfinished change of the members, and where they differ from a node.yml; only with --details.
    warnings: Vec<String>,
    databases: Vec<DatabaseView>,
    /// The quotas and their use; only for administrators of the cluster.
    quotas: Vec<QuotaView>,
}

impl From<GetStatusResponse> for StatusView {
    fn from(status: GetStatusResponse) -> Self {
        Self {
            safety: SafetyView::of(&status),
            cluster: status.cluster,
            leader: (status.leader != 0).then_some(status.leader),
            nodes: status.nodes.into_iter().map(Into::into).collect(),
            outlook: Vec::new(),
            warnings: Vec::new(),
            databases: status.databases.into_iter().map(Into::into).collect(),
            quotas: status.quotas.into_iter().map(Into::into).collect(),
        }
    }
}

impl StatusView {
    fn with_details(self, report: MembershipReport) -> Self {
        let MembershipReport { members, warnings, outlook, leader: _ } = report;
        let mut holdings: BTreeMap<u64, HoldingsView> =
            members.into_iter().map(|member| (member.id, member.into())).collect();
        let nodes = self.nodes.into_iter().map(|node| NodeView { holdings: holdings.remove(&node.id), ..node });
        Self { nodes: nodes.collect(), outlook, warnings, ..self }
    }
}

impl StatusArgs {
    pub(super) async fn run(self) -> Result<ExitCode, CommandError> {
        let mut client = MembershipClient::connect(&self.cluster).await?;
        if self.watch {
            self.watch(&mut client).await?;
        }
        let status = self.ask(&mut client).await?;
        if self.json {
            print_json(&status)?
        } else {
            show(&status, self.details).iter().try_for_each(|line| print(line))?
        }
        Ok(if status.safety.is_green() { ExitCode::SUCCESS } else { NOT_SAFE.into() })
    }

    async fn ask(&self, client: &mut MembershipClient) -> Result<StatusView, CommandError> {
        let status = client.status().await?;
        // Only a leader knows the details. If there is none, the status says why.
        if !self.details || status.leader == 0 {
            return Ok(status.into());
        }
        let report = client.membership(Instant::now() + LEADER_TIMEOUT).await?;
        Ok(StatusView::from(status).with_details(report))
    }

    /// Shows it until nobody reads it any more.
    async fn watch(&self, client: &mut MembershipClient) -> Result<Infallible, CommandError> {
        loop {
            let lines = match self.ask(client).await {
                Ok(status) => show(&status, self.details),
                Err(error) => vec![error.to_string()],
            };
            print(&format!("{CLEAR}{}", lines.join("\n")))?;
            time::sleep(WATCH_EVERY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::v1::{
        AgentStatus, ConfiguredDestination, DatabaseStatus, DestinationStatus, Head, MemberReport, NodeStatus,
        VerificationResult,
    };

    use super::*;

    fn status() -> StatusView {
        let node = NodeStatus {
            id: 1,
            address: "127.0.0.1:7400".to_owned(),
            role: "leader".to_owned(),
            term: 3,
            applied: 17,
            reachable: true,
            disk_free: 1 << 30,
            disk_reserve: 1 << 20,
            silent_ms: 0,
            version: "0.1.0".to_owned(),
        };
        let destination = DestinationStatus {
            name: "local".to_owned(),
            state: "healthy".to_owned(),
            watermark: 8,
            lag_txids: 1,
            lag_seconds: 0.25,
            last_error: String::new(),
            last_success_ms: 1_700_000_000_123,
            backlog_bytes: 3 << 20,
            proven_ms_ago: Some(1500),
            oldest_ms: 1_700_000_000_000,
            newest_ms: 1_700_000_000_100,
            verification: Some(VerificationResult {
                txid: 7,
                time_ms: 1_700_000_000_123,
                problems: 1,
                text: "an object is damaged".to_owned(),
                damaged: 1,
                healed: 3,
                ..VerificationResult::default()
            }),
        };
        let head = Head { txid: 9, checksum: 0xab, commit_time_ms: 1_700_000_000_123, ..Head::default() };
        let database = DatabaseStatus {
            name: "app".to_owned(),
            head: Some(head),
            epoch: 2,
            agent: "web1:/srv/app.db".to_owned(),
            destinations: vec![destination],
            agent_status: Some(AgentStatus {
                state: "attached".to_owned(),
                seconds: 60,
                wal_bytes: 4152,
                confirmed_ms_ago: Some(1000),
                ..AgentStatus::default()
            }),
            removal_ms: 0,
            generation: 0xc1,
        };
        let (nodes, databases) = (vec![node], vec![database]);
        let (name, url) = ("local".to_owned(), "file:///backups".to_owned());
        let destinations = vec![ConfiguredDestination { name, url, is_encrypted: true, max_lag_ms: 31_000, node: 1 }];
        let status = GetStatusResponse { cluster: "prod".to_owned(), leader: 1, ..GetStatusResponse::default() };
        GetStatusResponse { nodes, databases, destinations, ..status }.into()
    }

    #[test]
    fn json_has_the_promised_keys() {
        let json = serde_json::to_value(status()).unwrap();
        let advice = "an object is damaged; `seawall verify` shows what can still be restored";
        let problem = format!("verification found a problem with `app` at local: {advice}");
        let database = serde_json::json!({
            "name": "app", "generation": "00000000000000c1", "epoch": 2, "txid": 9, "checksum": "00000000000000ab",
            "time": "2023-11-14T22:13:20.123Z",
            "agent": {
                "name": "web1:/srv/app.db", "state": "attached", "state_seconds": 60, "wal_bytes": 4152,
                "behind_seconds": 0, "gathering": false, "refused": null,
            },
            "removal": null,
            "destinations": [{
                "name": "local", "state": "healthy", "watermark": 8, "lag_txids": 1, "lag_seconds": 0.25,
                "proven_seconds_ago": 1.5,
                "restorable_from": "2023-11-14T22:13:20.000Z", "restorable_to": "2023-11-14T22:13:20.100Z",
                "last_error": null, "last_success": "2023-11-14T22:13:20.123Z", "backlog_bytes": 3_145_728,
                "verification": {
                    "time": "2023-11-14T22:13:20.123Z", "txid": 7, "ok": false, "problem": "an object is damaged",
                    "damaged_objects": 1, "healed_objects": 3, "lost_transactions": 0,
                },
            }],
        });
        let expected = serde_json::json!({
            "verdict": "not-safe", "summary": format!("Not safe since 2023-11-14T22:13:20.123Z: {problem}"),
            "problem": problem,
            "problems": [{
                "about": "verification/local", "verdict": "not-safe",
                "what": "verification found a problem with `app` at local",
                "advice": advice,
                "since": "2023-11-14T22:13:20.123Z", "databases": ["app"],
            }],
            "unshipped": [],
            "destinations": [{ "name": "local", "url": "file:///backups", "encrypted": true, "max_lag_seconds": 31.0 }],
            "cluster": "prod", "leader": 1,
            "nodes": [{
                "id": 1, "address": "127.0.0.1:7400", "role": "leader", "term": 3, "applied": 17, "reachable": true,
                "disk_free_bytes": 1_073_741_824, "disk_reserve_bytes": 1_048_576, "version": "0.1.0",
                "holdings": null,
            }],
            "outlook": [], "warnings": [],
            "databases": [database],
            "quotas": [],
        });
        assert_eq!(json, expected);
    }

    #[test]
    fn details_show_what_each_node_lacks_and_what_operations_would_do() {
        let member = MemberReport {
            id: 1,
            databases_held: 1,
            databases: 2,
            missing: vec!["b: it has no image".to_owned()],
            gaps: vec!["a: txid 3 to 4".to_owned()],
        };
        let report = MembershipReport {
            members: vec![member],
            warnings: vec!["node 2 is not listed".to_owned()],
            outlook: vec!["none may fail".to_owned()],
            leader: 1,
        };
        let mut status = status();
        let silent = NodeStatus { id: 2, role: "unreachable".to_owned(), ..NodeStatus::default() };
        status.nodes.push(silent.into());
        let status = status.with_details(report);
        let text = show(&status, true).join("\n");
        for part in [
            "\nWARNING: node 2 is not listed\n",
            "  DATABASES  LACKS\n",
            "  1.00 GiB   0.1.0    1 of 2     b: it has no image; a: txid 3 to 4\n",
            "  -          -        -          unknown\n\nnone may fail",
        ] {
            assert!(text.contains(part), "{part}\n---\n{text}");
        }
        let holdings = serde_json::json!({
            "databases_held": 1, "databases": 2, "missing": ["b: it has no image"], "gaps": ["a: txid 3 to 4"],
        });
        let json = serde_json::to_value(&status).unwrap();
        assert_eq!(
            (&json["nodes"][0]["holdings"], &json["nodes"][1]["holdings"]),
            (&holdings, &serde_json::Value::Null)
        );
    }

    #[test]
    fn text_shows_problems_and_lags() {
        let mut status = status();
        let text = show(&status, true).join("\n");
        assert!(text.starts_with("PROBLEM: Not safe since 2023-11-14T22:13:20.123Z: verification found"), "{text}");
        assert!(text.find("\nDATABASE ") < text.find("\ncluster prod, leader node 1\nNODE "), "{text}");
        assert!(
            text.contains(
                "app       local        healthy  8          1 (0.2 s)  3.00 MiB  2023-11-14T22:13:20.123Z  -"
            ),
            "{text}"
        );
        let verified =
            "app       local        2023-11-14T22:13:20.123Z  7     3       1        0           an object is damaged";
        assert!(text.contains(verified), "{text}");
        status.databases[0].destinations[0].verification = None;
        assert!(!show(&status, true).join("\n").contains("VERIFIED"));
    }

    #[test]
    fn machines_are_shown_by_address_and_without_the_terms_of_raft() {
        let mut status = status();
        status.nodes[0].id = seawall_proto::node_name::machine_id("127.0.0.1:7400");
        let expected = [
            "",
            "DATABASE  TXID  NEWEST COMMIT             WRITER",
            "app       9     2023-11-14T22:13:20.123Z  web1",
            "",
            "DATABASE  DESTINATION  STATE    TXID  BEHIND     VERIFIED",
            "app       local        healthy  8     1 (0.2 s)  found a problem",
            "",
            "cluster of 1 machine",
            "MACHINE    STATE  DISK FREE  VERSION",
            "127.0.0.1  up     1.00 GiB   0.1.0",
        ];
        assert_eq!(show(&status, false)[1..], expected);
    }
}
