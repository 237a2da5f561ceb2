//! The agents, by machine.

use std::collections::{BTreeMap, BTreeSet};

use indicatif::{BinaryBytes, HumanCount};
use seawall_proto::v1::{AgentStatus, DatabaseStatus};
use seawall_server::health::Health;

use super::html::Html;
use super::query::Query;
use super::table::Column;
use super::units::{behind, count, lasting};

/// How many machines are shown.
const MAX_SHOWN: usize = 12;

const COLUMNS: [Column<'static>; 4] = [("Machine", ""), ("Databases", ""), ("State", ""), ("WAL", "")];

/// The machine in an agent's label, which is followed by a path.
pub(super) fn machine(label: &str) -> &str {
    label.split(':').next().unwrap_or_default()
}

/// What an agent does with its database, if it does not just ship it.
pub(super) fn unusual(agent: &AgentStatus) -> Option<String> {
    match agent.state.as_str() {
        _ if !agent.refused.is_empty() => Some("commits are refused".to_owned()),
        "attached" if agent.behind_seconds == 0 => None,
        "attached" => Some(behind(agent.behind_seconds.into())),
        "gone" => Some(format!("gone for {}", lasting(agent.seconds.into()))),
        state => Some(state.to_owned()),
    }
}

/// The same for an agent whose commits are not known to reach the cluster.
pub(super) fn trouble(agent: &AgentStatus) -> String {
    unusual(agent).unwrap_or_else(|| "not backed up".to_owned())
}

/// The agents of one machine.
#[derive(Default)]
struct Machine<'a> {
    databases: u64,
    states: BTreeSet<&'a str>,
    wal_bytes: u64,
    /// Of how many databases the commits do not arrive, and the first of them.
    in_trouble: u64,
    first: Option<&'a AgentStatus>,
}

impl<'a> Machine<'a> {
    fn add(&mut self, agent: &'a AgentStatus, is_in_trouble: bool) {
        self.databases += 1;
        self.states.insert(&agent.state);
        self.wal_bytes = self.wal_bytes.saturating_add(agent.wal_bytes);
        if is_in_trouble {
            self.in_trouble += 1;
            self.first.get_or_insert(agent);
        }
    }

    fn state<'h>(&self, html: &'h mut Html) -> &'h mut Html {
        match self.first.map(trouble) {
            Some(state) if self.databases == 1 => html.bad(state),
            Some(state) => html.bad(format!("{state} ({} of {})", self.in_trouble, self.databases)),
            None => html.text(self.states.iter().copied().collect::<Vec<_>>().join(", ")),
        }
    }
}

/// Shows which machines ship databases, those in trouble first. Only a leader knows that.
pub(super) fn agents(html: &mut Html, databases: &[DatabaseStatus], health: &Health) {
    let mut machines: BTreeMap<&str, Machine<'_>> = BTreeMap::new();
    for database in databases {
        if let Some(agent) = &database.agent_status {
            machines.entry(machine(&database.agent)).or_default().add(agent, health.is_unshipped(&database.name));
        }
    }
    let mut machines: Vec<(&str, Machine<'_>)> = machines.into_iter().collect();
    machines.sort_by_key(|(_, machine)| machine.in_trouble == 0);
    html.raw("<section><h2 id=\"agents\">Agents</h2>");
    if machines.is_empty() {
        html.raw("<p class=\"quiet\">No agent is known.</p>");
    } else {
        html.table("agents", &COLUMNS, machines.iter().take(MAX_SHOWN), |row, (name, machine)| {
            row.name(|html| {
                html.raw("<a href=\"").text(Query::link(name, 1)).raw("#databases\">").text(name).raw("</a>")
            });
            row.cell(|html| html.text(HumanCount(machine.databases)));
            row.cell(|html| machine.state(html));
            row.cell(|html| html.text(BinaryBytes(machine.wal_bytes)));
        });
    }
    if machines.len() > MAX_SHOWN {
        html.raw("<p class=\"quiet\">and ")
            .text(count((machines.len() - MAX_SHOWN) as u64, "more machine"))
            .raw("</p>");
    }
    html.raw("</section>");
}
