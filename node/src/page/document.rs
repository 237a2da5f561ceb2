//! The whole page.

use std::path::Path;

use indicatif::{BinaryBytes, HumanCount};
use seawall_host::time::UnixMillis;
use seawall_proto::node_name::NodeName;
use seawall_proto::v1::{GetStatusResponse, NodeStatus};
use seawall_server::health::{Health, Problem};

use super::agents::agents;
use super::databases::databases;
use super::destinations::destinations;
use super::html::Html;
use super::query::Query;
use super::table::Column;
use super::units::clock;
use crate::cluster_status::plain_role;

/// How the page looks.
pub(super) const STYLE: &str = include_str!("style.css");
/// Adds buttons that copy commands.
pub(super) const SCRIPT: &str = include_str!("copy.js");

const MACHINES: [Column<'static>; 4] = [("Machine", ""), ("State", ""), ("Disk", ""), ("Version", "")];
const NODES: [Column<'static>; 6] =
    [("Node", ""), ("Address", ""), ("Role", ""), ("Log", ""), ("Disk", ""), ("Version", "")];

/// The page with `status`, as the node with the id `own` and the configuration file `config` saw it `now`.
pub(super) fn document(
    status: &GetStatusResponse,
    query: &Query,
    (own, config): (u64, &Path),
    now: UnixMillis,
) -> String {
    let health = Health::of(status);
    let mut html = Html::default();
    html.raw("<!doctype html><html lang=\"en\"><head><meta charset=\"utf-8\">");
    html.raw("<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\"><title>");
    html.text(health.verdict().in_words()).raw(": ");
    html.text(&status.cluster).raw(" – Seawall</title><link rel=\"icon\" href=\"data:,\">");
    html.raw("<style>").raw(STYLE).raw("</style></head><body><header>");
    verdict(&mut html, &health);
    let seen = clock(now, "%H:%M:%S UTC");
    html.raw("<p class=\"quiet\">");
    match (status.nodes.iter().find(|node| node.id == own).map(name_of), status.leader) {
        (Some(own), _) if own.is_machine() => html.text(format_args!("As {own} saw it at {seen}. ")),
        (_, 0) => {
            html.text(format_args!("Cluster {}. No node leads, as node {own} saw it at {seen}. ", status.cluster))
        }
        (_, leader) => {
            html.text(format_args!("Cluster {}. Node {leader} leads, as node {own} saw it at {seen}. ", status.cluster))
        }
    };
    html.raw("<a href=\"").text(Query::link(&query.search, query.page)).raw("\">Refresh</a></p></header><main>");
    destinations(&mut html, status, &health, now);
    databases(&mut html, &status.databases, &health, query, config, now);
    html.raw("<div class=\"beside\">");
    if status.nodes.iter().any(|node| name_of(node).is_machine()) {
        machines(&mut html, status, health.problems());
    } else {
        nodes(&mut html, status, own, health.problems());
    }
    agents(&mut html, &status.databases, &health);
    html.raw("</div></main><script>").raw(SCRIPT).raw("</script></body></html>");
    html.into_string()
}

/// Begins the page as `seawall status` begins.
fn verdict(html: &mut Html, health: &Health) {
    let (heading, summary) = (health.verdict().in_words(), health.summary());
    html.raw("<h1 class=\"").text(health.verdict().as_str()).raw("\"><strong>").text(heading).raw("</strong>");
    html.text(summary.strip_prefix(heading).unwrap_or(&summary)).raw("</h1>");
    if let [_, others @ ..] = health.problems()
        && !others.is_empty()
    {
        html.raw("<ul class=\"problems\">");
        for problem in others {
            html.raw("<li>").bad(problem.heading()).raw(": ").text(problem).raw("</li>");
        }
        html.raw("</ul>");
    }
    if let Some(reassurance) = health.reassurance() {
        html.raw("<p>").text(reassurance).raw("</p>");
    }
}

fn name_of(node: &NodeStatus) -> NodeName<'_> {
    NodeName::new(node.id, &node.address)
}

fn machines(html: &mut Html, status: &GetStatusResponse, problems: &[Problem]) {
    let mut machines = status.nodes.clone();
    machines.sort_by(|one, other| one.address.cmp(&other.address));
    html.raw("<section><h2 id=\"nodes\">Machines</h2>");
    html.table("nodes", &MACHINES, &machines, |row, node| {
        row.name(|html| html.text(name_of(node)));
        row.cell(|html| if node.reachable { html.text(plain_role(&node.role)) } else { html.bad("does not answer") });
        row.cell(|html| disk(html, node, problems));
        row.cell(|html| html.text(&node.version));
    });
    html.raw("</section>");
}

fn nodes(html: &mut Html, status: &GetStatusResponse, own: u64, problems: &[Problem]) {
    let leader = status.nodes.iter().find(|node| node.id == status.leader);
    html.raw("<section><h2 id=\"nodes\">Nodes</h2>");
    html.table("nodes", &NODES, &status.nodes, |row, node| {
        row.name(|html| {
            html.text(node.id);
            if node.id == own { html.quiet(" (this one)") } else { html }
        });
        row.cell(|html| html.text(&node.address));
        row.cell(|html| if node.reachable { html.text(&node.role) } else { html.bad("does not answer") });
        row.cell(|html| html.text(log(node, leader)));
        row.cell(|html| disk(html, node, problems));
        row.cell(|html| html.text(&node.version));
    });
    html.raw("</section>");
}

/// How much of the leader's log a node has applied.
fn log(node: &NodeStatus, leader: Option<&NodeStatus>) -> String {
    match leader.filter(|leader| leader.id != node.id && node.reachable) {
        None => String::new(),
        Some(leader) if leader.applied <= node.applied => "up to date".to_owned(),
        Some(leader) => format!("{} entries behind", HumanCount(leader.applied - node.applied)),
    }
}

fn disk<'h>(html: &'h mut Html, node: &NodeStatus, problems: &[Problem]) -> &'h mut Html {
    if !node.reachable {
        return html;
    }
    let (about, free) = (format!("disk/{}", node.id), format!("{} free", BinaryBytes(node.disk_free)));
    if problems.iter().any(|problem| problem.about == about) { html.bad(free) } else { html.text(free) }
}

#[cfg(test)]
mod tests {
    use seawall_proto::v1::{
        AgentStatus, ConfiguredDestination, DatabaseStatus, DestinationLag, DestinationStatus, Head,
    };

    use super::*;

    const NOW: UnixMillis = UnixMillis(1_700_000_000_000);

    fn database(name: &str, state: &str) -> DatabaseStatus {
        let commit_time_ms = NOW.0 - 12_000;
        DatabaseStatus {
            name: name.to_owned(),
            head: Some(Head { txid: 7, page_size: 4096, page_count: 256, commit_time_ms, ..Head::default() }),
            agent: "web1:/srv/app.db".to_owned(),
            agent_status: Some(AgentStatus {
                state: state.to_owned(),
                seconds: 180,
                confirmed_ms_ago: Some(0),
                ..AgentStatus::default()
            }),
            destinations: vec![DestinationStatus {
                name: "s3".to_owned(),
                state: "healthy".to_owned(),
                lag_txids: 2,
                lag_seconds: 4.25,
                proven_ms_ago: Some(5000),
                oldest_ms: NOW.0 - 60_000,
                newest_ms: NOW.0 - 20_000,
                ..DestinationStatus::default()
            }],
            ..DatabaseStatus::default()
        }
    }

    fn status(databases: Vec<DatabaseStatus>) -> GetStatusResponse {
        let node = |id, applied| {
            let address = format!("10.0.0.{id}:7400");
            NodeStatus { id, address, applied, reachable: true, disk_free: 1 << 30, ..NodeStatus::default() }
        };
        GetStatusResponse {
            cluster: "prod".to_owned(),
            leader: 1,
            nodes: vec![node(1, 1300), node(2, 96)],
            databases,
            lags: vec![DestinationLag { destination: "s3".to_owned(), seconds: vec![0.0, 130.0, 9.0] }],
            destinations: vec![ConfiguredDestination {
                name: "s3".to_owned(),
                url: "s3://shop-backups".to_owned(),
                is_encrypted: false,
                max_lag_ms: 31_000,
                node: 1,
            }],
            time_ms: NOW.0,
            ..GetStatusResponse::default()
        }
    }

    fn shown(status: &GetStatusResponse, query: &str) -> String {
        document(status, &Query::parse(query), (2, Path::new("/etc/node.yml")), NOW)
    }

    #[test]
    fn it_says_what_is_safe_where() {
        let page = shown(&status(vec![database("app", "attached")]), "");
        for part in [
            "<title>Safe: prod – Seawall</title>",
            "Node 1 leads, as node 2 saw it at 22:13:20 UTC",
            "<header><h1 class=\"safe\"><strong>Safe</strong>: 1 database, last commit in s3://shop-backups 20 s ago; ",
            "s3://shop-backups <span class=\"quiet\">not encrypted</span>",
            "2<span class=\"quiet\"> (this one)</span>",
            "1,204 entries behind",
            "Lag since 22:10 UTC",
            "2 min, 60 s ago",
            "12 s ago",
            "<span>s3 4.2 s behind</span>",
            "1.00 MiB",
            "seawall restore -o app.db --config /etc/node.yml --database app",
            "1 database<",
        ] {
            assert!(page.contains(part), "{part}\n---\n{page}");
        }
    }

    #[test]
    fn whatever_others_say_is_text() {
        const EVIL: &str = "\"><script>alert(1)</script>";
        let evil = || EVIL.to_owned();
        let mut database = database(EVIL, "gone");
        database.agent = format!("{EVIL}:{EVIL}");
        database.agent_status.as_mut().unwrap().refused = evil();
        let destination = &mut database.destinations[0];
        (destination.name, destination.last_error, destination.state) = (evil(), evil(), "failing".to_owned());
        let mut status = status(vec![database]);
        (status.cluster, status.problem, status.lags[0].destination) = (evil(), evil(), evil());
        (status.destinations[0].name, status.destinations[0].url) = (evil(), evil());
        let node = &mut status.nodes[0];
        (node.address, node.role) = (evil(), evil());
        let page = shown(&status, "database=%22%3E%3Cscript");
        assert!(page.matches("&quot;&gt;&lt;script&gt;alert(1)").count() > 10, "{page}");
        assert_eq!(page.matches("<script").count(), 1, "its own: {page}");
    }

    #[test]
    fn thousands_of_databases_are_pages_that_begin_with_those_in_trouble() {
        let named =
            |index: usize| database(&format!("tenants/{index:04}"), if index == 2345 { "gone" } else { "attached" });
        let status = status((0..3000).map(named).collect());
        let has = |page: &str, index: usize| page.contains(&format!("--database tenants/{index:04}<"));
        let first = shown(&status, "");
        assert!(first.len() < 100_000, "{}", first.len());
        assert!(has(&first, 2345) && has(&first, 48) && !has(&first, 49));
        assert!(first.contains("1 to 50 of 3,000 databases") && first.contains("href=\"?page=2#databases\""));
        let last = shown(&status, "page=99");
        assert!(
            last.contains("2,951 to 3,000 of 3,000 databases") && has(&last, 2999) && !last.contains("rel=\"next\"")
        );
        let found = shown(&status, "database=ts/234&page=1");
        assert!(found.contains("10 databases<") && has(&found, 2340) && !has(&found, 48));
        assert!(shown(&status, "database=none").contains("No database found"));
    }
}
