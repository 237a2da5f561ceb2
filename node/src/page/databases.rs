//! The databases: what is safe where, and how to restore them.

use std::path::Path;

use indicatif::{BinaryBytes, HumanCount};
use seawall_host::time::UnixMillis;
use seawall_proto::v1::{DatabaseStatus, DestinationStatus};
use seawall_server::health::Health;

use super::agents::{machine, trouble, unusual};
use super::html::Html;
use super::query::Query;
use super::restore_command::restore_command;
use super::table::Column;
use super::units::{ago, behind, count, lasting};

/// How many are on a page.
const ON_A_PAGE: usize = 50;

const COLUMNS: [Column<'static>; 8] = [
    ("Database", ""),
    ("Newest commit", "wide"),
    ("Uploaded to", "wide free"),
    ("Size", ""),
    ("WAL", ""),
    ("Agent", "free"),
    ("Verified", ""),
    ("Restore", "restore"),
];

/// Shows the databases that a visitor looks for, those that need attention first. `config` is the configuration file of
/// this machine.
pub(super) fn databases(
    html: &mut Html,
    databases: &[DatabaseStatus],
    health: &Health,
    query: &Query,
    config: &Path,
    now: UnixMillis,
) {
    let mut found: Vec<&DatabaseStatus> = databases.iter().filter(|database| query.finds(database)).collect();
    // They come sorted by name, and stay so.
    found.sort_by_cached_key(|database| !health.needs_attention(&database.name));
    let last_page = found.len().div_ceil(ON_A_PAGE).max(1);
    let page = query.page.clamp(1, last_page);
    let before = (page - 1) * ON_A_PAGE;
    let shown = &found[before..found.len().min(before + ON_A_PAGE)];

    html.raw("<section><h2 id=\"databases\">Databases</h2><form role=\"search\" action=\"#databases\">");
    html.raw("<label for=\"find\">Name or machine</label>");
    html.raw("<input type=\"search\" id=\"find\" name=\"database\" value=\"").text(&query.search);
    html.raw("\"><button>Find</button></form>");
    if !shown.is_empty() {
        html.table("databases", &COLUMNS, shown, |row, database| {
            row.name(|html| name(html, database, now));
            row.cell(|html| newest(html, database, now));
            row.cell(|html| {
                for destination in &database.destinations {
                    uploaded(html, destination, health.is_behind(&database.name, &destination.name), now);
                }
                html
            });
            row.cell(|html| size(html, database));
            row.cell(|html| wal(html, database));
            row.cell(|html| agent(html, database, health));
            row.cell(|html| verified(html, database, health, now));
            row.cell(|html| restore(html, &database.name, config));
        });
    }
    html.raw("<nav aria-label=\"Pages of databases\"><span class=\"quiet\">");
    let (all, last) = (count(found.len() as u64, "database"), before + shown.len());
    match found.len() {
        0 => html.raw("No database found"),
        _ if last_page == 1 => html.text(all),
        _ => html.text(format_args!("{} to {} of {all}", HumanCount(before as u64 + 1), HumanCount(last as u64))),
    };
    html.raw("</span>");
    if page > 1 {
        html.raw("<a rel=\"prev\" href=\"").text(Query::link(&query.search, page - 1)).raw("#databases\">Previous</a>");
    }
    if page < last_page {
        html.raw("<a rel=\"next\" href=\"").text(Query::link(&query.search, page + 1)).raw("#databases\">Next</a>");
    }
    html.raw("</nav></section>");
}

fn name<'h>(html: &'h mut Html, database: &DatabaseStatus, now: UnixMillis) -> &'h mut Html {
    html.text(&database.name);
    if database.removal_ms != 0 {
        let seconds = database.removal_ms.saturating_sub(now.0).max(0) / 1000;
        html.quiet(format_args!(" will be removed in {}", lasting(seconds as f64)));
    }
    html
}

fn newest<'h>(html: &'h mut Html, database: &DatabaseStatus, now: UnixMillis) -> &'h mut Html {
    match database.head.as_ref().filter(|head| head.txid > 0) {
        Some(head) => html.text(ago(UnixMillis(head.commit_time_ms), now)),
        None => html.quiet("none"),
    }
}

/// How much of a database is at a destination: all, since the last upload, or all but what is behind.
fn uploaded(html: &mut Html, destination: &DestinationStatus, is_in_trouble: bool, now: UnixMillis) {
    html.raw("<span>").text(&destination.name).raw(" ");
    let is_behind = destination.lag_txids > 0;
    if is_in_trouble {
        html.bad(if destination.state == "healthy" { "lagging" } else { &destination.state });
        if is_behind {
            html.raw(", ");
        }
    }
    if is_behind {
        html.text(behind(destination.lag_seconds));
    } else if destination.last_success_ms > 0 {
        html.quiet(ago(UnixMillis(destination.last_success_ms), now));
    }
    html.raw("</span> ");
}

fn size<'h>(html: &'h mut Html, database: &DatabaseStatus) -> &'h mut Html {
    let bytes = database.head.as_ref().map_or(0, |head| u64::from(head.page_size) * u64::from(head.page_count));
    html.text(BinaryBytes(bytes))
}

fn wal<'h>(html: &'h mut Html, database: &DatabaseStatus) -> &'h mut Html {
    match database.agent_status.as_ref().filter(|agent| agent.state == "attached") {
        Some(agent) => html.text(BinaryBytes(agent.wal_bytes)),
        None => html,
    }
}

fn agent<'h>(html: &'h mut Html, database: &DatabaseStatus, health: &Health) -> &'h mut Html {
    html.text(machine(&database.agent));
    let Some(agent) = &database.agent_status else { return html };
    match unusual(agent) {
        _ if health.is_unshipped(&database.name) => html.raw(", ").bad(trouble(agent)),
        Some(state) => html.raw(", ").text(state),
        None => html,
    }
}

/// When any destination was last verified, and whether a problem remains at one of them.
fn verified<'h>(html: &'h mut Html, database: &DatabaseStatus, health: &Health, now: UnixMillis) -> &'h mut Html {
    let last = database.destinations.iter().filter_map(|destination| destination.verification.as_ref());
    let Some(last) = last.map(|result| result.time_ms).max() else { return html.quiet("not yet") };
    if database.destinations.iter().any(|destination| health.is_damaged(&database.name, &destination.name)) {
        html.bad("problem").raw(", ");
    }
    html.text(ago(UnixMillis(last), now))
}

fn restore<'h>(html: &'h mut Html, database: &str, config: &Path) -> &'h mut Html {
    html.raw("<details name=\"restore\"><summary aria-label=\"Restore ").text(database).raw("\">Restore</summary>");
    html.raw("<div class=\"command\"><p>On this machine, as the user that runs Seawall:</p><code>");
    html.text(restore_command(config, database)).raw("</code></div></details>")
}
