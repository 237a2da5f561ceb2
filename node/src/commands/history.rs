//! `seawall history`.

use clap::Args;
use schemars::JsonSchema;
use seawall_host::time::UnixMillis;
use seawall_proto::position::{Lineage, show_txids};
use seawall_proto::v1;
use seawall_server::restore::{Gap, History, LevelTotal, LineageHistory, TimedRun, history, show_beginner, show_time};
use serde::Serialize;

use super::error::CommandError;
use super::source_args::SourceArgs;
use super::{counted, print, print_json};

/// List what can be restored: transactions, times, levels and sizes, and what is lost in between.
///
/// This only looks at the names of objects; `seawall verify` reads them.
#[derive(Args)]
pub(super) struct HistoryArgs {
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    source: SourceArgs,
}

impl HistoryArgs {
    pub(super) async fn run(self) -> Result<(), CommandError> {
        let (database, source) = self.source.open().await?;
        let found = history(source.as_ref()).await.map_err(|error| CommandError::failure(error.to_string()))?;
        found.warnings.iter().for_each(|warning| eprintln!("seawall: {warning}"));
        if found.lineages.is_empty() && found.head.is_none() {
            let (location, advice) = (source.describe(), self.source.advice().await);
            return Err(CommandError::failure(format!("{location} has no backup of {database}; {advice}")));
        }
        if self.json {
            return print_json(&HistoryView::new(database.as_str(), &found));
        }
        show_history(database.as_str(), source.describe(), &found).iter().try_for_each(|line| print(line))
    }
}

/// A history, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct HistoryView<'a> {
    database: &'a str,
    /// The newest state, where the source knows it.
    newest: Option<NewestView>,
    lineages: Vec<LineageView>,
}

#[derive(Serialize, JsonSchema)]
struct NewestView {
    lineage: String,
    txid: u64,
    checksum: String,
}

/// A lineage, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct LineageView {
    lineage: String,
    /// Where it comes from, for people.
    origin: Option<String>,
    /// The lineage whose objects it needs, because it, or a lineage that builds on it, has no snapshot yet.
    needs: Option<String>,
    ranges: Vec<RangeView>,
    gaps: Vec<GapView>,
    levels: Vec<LevelView>,
}

#[derive(Serialize, JsonSchema)]
struct RangeView {
    first: u64,
    last: u64,
    states: u64,
    from: Option<String>,
    to: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct GapView {
    first: u64,
    last: u64,
}

#[derive(Serialize, JsonSchema)]
struct LevelView {
    source: String,
    level: &'static str,
    objects: u64,
    size_bytes: u64,
}

impl<'a> HistoryView<'a> {
    fn new(database: &'a str, history: &History) -> Self {
        let newest = history.head.map(|head| NewestView {
            lineage: head.lineage.to_string(),
            txid: head.txid.0,
            checksum: head.checksum.to_string(),
        });
        Self { database, newest, lineages: history.lineages.iter().map(Into::into).collect() }
    }
}

impl From<&LineageHistory> for LineageView {
    fn from(history: &LineageHistory) -> Self {
        let range = |TimedRun { run, from, to }: &TimedRun| RangeView {
            first: run.first.0,
            last: run.last.0,
            states: run.states,
            from: from.map(show_time),
            to: to.map(show_time),
        };
        let level = |total: &LevelTotal| LevelView {
            source: total.origin.to_string(),
            level: total.level.as_str(),
            objects: total.objects,
            size_bytes: total.bytes,
        };
        Self {
            lineage: history.lineage.to_string(),
            origin: history.origin.as_ref().map(show_origin),
            needs: history.needs.map(|lineage| lineage.to_string()),
            ranges: history.runs.iter().map(range).collect(),
            gaps: history.gaps.iter().map(|gap| GapView { first: gap.first.0, last: gap.last.0 }).collect(),
            levels: history.levels.iter().map(level).collect(),
        }
    }
}

/// A history for people.
pub(super) fn show_history(database: &str, source: &str, history: &History) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(head) = history.head {
        lines.push(format!("{database}: the newest state is {head}"));
    }
    if history.lineages.is_empty() {
        lines.push(format!("{source} has no backup of {database}"));
    }
    for LineageHistory { lineage, origin, needs, runs, gaps, levels } in &history.lineages {
        let origin = origin.as_ref().map_or_else(String::new, |origin| format!(", {}", show_origin(origin)));
        lines.push(format!("{database} lineage {lineage}{origin}"));
        let runs = runs.iter().map(|timed| (timed.run.first, show_run(timed)));
        let gaps = gaps.iter().map(|gap| (gap.first, show_gap(gap)));
        let mut parts: Vec<_> = runs.chain(gaps).collect();
        parts.sort();
        if parts.is_empty() {
            lines.push(
                "  nothing can be restored: there is no snapshot, and the first transactions are missing".to_owned(),
            );
        }
        lines.extend(parts.into_iter().map(|(_, line)| line));
        lines.extend(needs.map(|needed| {
            format!("  needs the objects of {needed} until it has a snapshot, and so has any lineage that needs it")
        }));
        lines.extend(levels.iter().map(|LevelTotal { origin, level, objects, bytes }| {
            let name = if level.as_str() == "snapshot" { "snapshots".to_owned() } else { format!("level {level}") };
            format!("  {name} in {origin}: {}, {bytes} bytes", counted(*objects, "object"))
        }));
    }
    lines
}

/// Where a lineage comes from, for people.
fn show_origin(origin: &v1::Origin) -> String {
    let v1::Origin { parent, time_ms, reason, .. } = origin;
    let parent = parent.as_ref().map_or_else(String::new, |parent| {
        format!("continues {} after txid {}, ", Lineage(parent.lineage), parent.txid)
    });
    let (time, by) = (show_time(UnixMillis(*time_ms)), show_beginner(origin));
    format!("{parent}started {time} by {by}: {reason}")
}

fn show_run(TimedRun { run, from, to }: &TimedRun) -> String {
    let time = |time: &Option<UnixMillis>| time.map_or_else(|| "an unknown time".to_owned(), show_time);
    if run.states == 1 {
        return format!("  txid {} of {}", run.first, time(to));
    }
    let which =
        if run.has_every_transaction() { "every transaction".to_owned() } else { format!("{} states", run.states) };
    format!("  txid {} to {}, {which}, of {} to {}", run.first, run.last, time(from), time(to))
}

fn show_gap(Gap { first, last }: &Gap) -> String {
    format!("  lost: {}, {}", show_txids(*first, *last), counted(last.0 - first.0 + 1, "transaction"))
}
