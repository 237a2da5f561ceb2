//! The status for people. Without --details, it only has the terms that a user of `seawall run` needs.

use indicatif::BinaryBytes;

use super::StatusView;
use crate::cluster_status::plain_role;
use crate::commands::cluster_call::{DatabaseView, DestinationView, NodeView, table};
use crate::commands::counted;
use crate::commands::holdings_view::HoldingsView;
use crate::commands::quota_view::quota_rows;

/// A column: its heading, whether it is shown, and the cell for an item.
type Column<'a, T> = (&'a str, bool, &'a dyn Fn(&T) -> String);

/// The lines of a table with the columns that are shown.
fn columns<T>(items: &[T], columns: &[Column<'_, T>]) -> Vec<String> {
    let shown = || columns.iter().filter(|(_, is_shown, _)| *is_shown);
    let heading = shown().map(|(heading, ..)| (*heading).to_owned()).collect();
    let rows = items.iter().map(|item| shown().map(|(.., cell)| cell(item)).collect());
    table(&std::iter::once(heading).chain(rows).collect::<Vec<_>>())
}

fn or_dash(text: Option<&str>) -> String {
    text.unwrap_or("-").to_owned()
}

pub(super) fn show(status: &StatusView, details: bool) -> Vec<String> {
    let mut first = status.safety.lines();
    first.extend(status.warnings.iter().map(|warning| format!("WARNING: {warning}")));
    let stored: Vec<Stored<'_>> = status
        .databases
        .iter()
        .flat_map(|database| database.destinations.iter().map(move |it| (database, it)))
        .collect();
    let paragraphs = [
        first,
        databases(&status.databases, details),
        if stored.is_empty() { Vec::new() } else { destinations(&stored, details) },
        if status.quotas.is_empty() { Vec::new() } else { table(&quota_rows(&status.quotas)) },
        if details { verifications(&stored) } else { Vec::new() },
        nodes(status, details),
        status.outlook.clone(),
    ];
    paragraphs.into_iter().filter(|lines| !lines.is_empty()).collect::<Vec<_>>().join(&String::new())
}

fn databases(databases: &[DatabaseView], details: bool) -> Vec<String> {
    let mut lines = columns(
        databases,
        &[
            ("DATABASE", true, &|it| it.name.clone()),
            ("GENERATION", details, &|it| or_dash(it.generation.as_deref())),
            ("EPOCH", details, &|it| it.epoch.to_string()),
            ("TXID", true, &|it| it.txid.to_string()),
            ("CHECKSUM", details, &|it| it.checksum.clone()),
            ("NEWEST COMMIT", true, &|it| or_dash(it.time.as_deref())),
            ("WAL", details, &|it| it.agent.wal_cell()),
            ("WRITER", true, &|it| it.agent.cell()),
        ],
    );
    for DatabaseView { name, removal, .. } in databases {
        lines.extend(
            removal.iter().map(|time| format!("{name} will be removed at {time}, unless it is backed up again")),
        );
    }
    lines
}

/// A database at a destination.
type Stored<'a> = (&'a DatabaseView, &'a DestinationView);

fn destinations(stored: &[Stored<'_>], details: bool) -> Vec<String> {
    let has_errors = stored.iter().any(|(_, it)| it.last_error.is_some());
    let is_verified = stored.iter().any(|(_, it)| it.verification.is_some());
    let verified = |(_, it): &Stored<'_>| {
        or_dash(it.verification.as_ref().map(|found| if found.ok { &found.time } else { "found a problem" }))
    };
    columns(
        stored,
        &[
            ("DATABASE", true, &|(database, _)| database.name.clone()),
            ("DESTINATION", true, &|(_, it)| it.name.clone()),
            ("STATE", true, &|(_, it)| it.state.clone()),
            (if details { "WATERMARK" } else { "TXID" }, true, &|(_, it)| it.watermark.to_string()),
            ("BEHIND", true, &|(_, it)| format!("{} ({:.1} s)", it.lag_txids, it.lag_seconds)),
            ("BACKLOG", details, &|(_, it)| BinaryBytes(it.backlog_bytes).to_string()),
            ("LAST SUCCESS", details, &|(_, it)| or_dash(it.last_success.as_deref())),
            ("VERIFIED", is_verified && !details, &verified),
            ("LAST ERROR", details || has_errors, &|(_, it)| or_dash(it.last_error.as_deref())),
        ],
    )
}

/// What verifications have found, if there were any.
fn verifications(stored: &[Stored<'_>]) -> Vec<String> {
    let found = stored.iter().filter_map(|(database, it)| Some((&database.name, &it.name, it.verification.as_ref()?)));
    let found: Vec<_> = found.collect();
    if found.is_empty() {
        return Vec::new();
    }
    columns(
        &found,
        &[
            ("DATABASE", true, &|(database, ..)| (*database).clone()),
            ("DESTINATION", true, &|(_, destination, _)| (*destination).clone()),
            ("VERIFIED", true, &|(.., it)| it.time.clone()),
            ("TXID", true, &|(.., it)| or_dash(it.txid.map(|txid| txid.to_string()).as_deref())),
            ("HEALED", true, &|(.., it)| it.healed_objects.to_string()),
            ("DAMAGED", true, &|(.., it)| it.damaged_objects.to_string()),
            ("LOST TXIDS", true, &|(.., it)| it.lost_transactions.to_string()),
            ("RESULT", true, &|(.., it)| it.problem.as_deref().unwrap_or("ok").to_owned()),
        ],
    )
}

/// The machines by address. Operators of separate nodes need their ids and roles for `seawall cluster`.
fn nodes(status: &StatusView, details: bool) -> Vec<String> {
    let are_machines = status.nodes.iter().any(|node| node.name().is_machine());
    let (is_plain, has_holdings) = (are_machines && !details, !status.outlook.is_empty());
    let mut nodes: Vec<&NodeView> = status.nodes.iter().collect();
    if are_machines {
        nodes.sort_by_key(|node| &node.address);
    }
    let leader = nodes.iter().find(|node| Some(node.id) == status.leader);
    let title = match leader {
        _ if is_plain => format!("cluster of {}", counted(nodes.len() as u64, "machine")),
        Some(leader) => format!("cluster {}, leader {}", status.cluster, leader.name().short()),
        None => format!("cluster {}, leader none", status.cluster),
    };
    let free = |it: &&NodeView| or_dash(it.reachable.then(|| BinaryBytes(it.disk_free_bytes).to_string()).as_deref());
    let holdings = |it: &NodeView, cell: usize| HoldingsView::cells(it.holdings.as_ref())[cell].clone();
    let table = columns(
        &nodes,
        &[
            ("MACHINE", are_machines, &|it| it.name().to_string()),
            ("NODE", !are_machines, &|it| it.id.to_string()),
            ("ADDRESS", !are_machines, &|it| it.address.clone()),
            ("STATE", is_plain, &|it| plain_role(&it.role).to_owned()),
            ("ROLE", !is_plain, &|it| it.role.clone()),
            ("TERM", !is_plain, &|it| it.term.to_string()),
            ("APPLIED", !is_plain, &|it| it.applied.to_string()),
            ("DISK FREE", true, &free),
            ("VERSION", true, &|it| or_dash(it.version.as_deref())),
            (HoldingsView::HEADINGS[0], has_holdings, &|it| holdings(it, 0)),
            (HoldingsView::HEADINGS[1], has_holdings, &|it| holdings(it, 1)),
        ],
    );
    std::iter::once(title).chain(table).collect()
}
