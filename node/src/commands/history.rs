//! `seawall history`.

use clap::Args;
use schemars::JsonSchema;
use seawall_host::time::UnixMillis;
use seawall_proto::position::{Txid, show_txids};
use seawall_server::restore::{Gap, GenerationSummary, History, LeftBehind, LevelTotal, TimedRun, history, show_time};
use serde::Serialize;

use super::error::CommandError;
use super::restore_sources::show_place;
use super::source_args::SourceArgs;
use super::{counted, print, print_json};

/// List the states that can be restored, with their txids and times.
///
/// This only looks at the names of objects; `seawall verify` reads them.
#[derive(Args)]
pub(super) struct HistoryArgs {
    /// Also list where the states are stored, and the generations: which machine has written which of them.
    #[arg(long)]
    details: bool,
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
        if found.newest.is_none() && found.left_behind.is_empty() {
            let (location, advice) = (show_place(source.describe()), self.source.advice().await);
            return Err(CommandError::failure(format!("{location} has no backup of {database}; {advice}")));
        }
        if self.json {
            return print_json(&HistoryView { database: database.as_str(), contents: (&found).into() });
        }
        let details = if self.details { show_details(&found) } else { Vec::new() };
        show_history(database.as_str(), source.describe(), &found)
            .iter()
            .chain(&details)
            .try_for_each(|line| print(line))
    }
}

/// A history, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct HistoryView<'a> {
    database: &'a str,
    #[serde(flatten)]
    contents: ContentsView,
}

/// What a history has, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct ContentsView {
    /// The newest state; `None` if there is none.
    newest: Option<NewestView>,
    /// What can be restored, ascending.
    ranges: Vec<RangeView>,
    /// What is lost between the ranges.
    gaps: Vec<GapView>,
    levels: Vec<LevelView>,
    /// Who has shipped which transactions, oldest first.
    generations: Vec<GenerationView>,
    /// Transactions that are not part of the history, because another generation took over without them.
    left_behind: Vec<LeftBehindView>,
}

#[derive(Serialize, JsonSchema)]
struct NewestView {
    /// The generation that committed it.
    generation: String,
    txid: u64,
    /// `None` if the object that has this state is lost.
    checksum: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct GenerationView {
    generation: String,
    /// Its first transaction; `None` for the oldest generation that is still known. Above `last` if it has none.
    first: Option<u64>,
    /// The last transaction that the history has of it.
    last: u64,
    /// The host and the path of its database; `None` if that is not known.
    holder: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct LeftBehindView {
    /// `seawall restore --generation` with this restores them.
    generation: String,
    first: u64,
    last: u64,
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

impl From<&History> for ContentsView {
    fn from(history: &History) -> Self {
        let newest = history.newest.as_ref().map(|newest| NewestView {
            generation: newest.generation().to_string(),
            txid: newest.txid().0,
            checksum: newest.checksum.map(|checksum| checksum.to_string()),
        });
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
        let left = |LeftBehind { generation, first, last }: &LeftBehind| LeftBehindView {
            generation: generation.to_string(),
            first: first.0,
            last: last.0,
        };
        Self {
            newest,
            ranges: history.runs.iter().map(range).collect(),
            gaps: history.gaps.iter().map(|gap| GapView { first: gap.first.0, last: gap.last.0 }).collect(),
            levels: history.levels.iter().map(level).collect(),
            generations: generations(history),
            left_behind: history.left_behind.iter().map(left).collect(),
        }
    }
}

/// The generations that destinations name, and those that only the newest state remembers.
fn generations(history: &History) -> Vec<GenerationView> {
    let mut all = history.generations.clone();
    let ancestry = history.newest.as_ref().map(|newest| newest.ancestry.clone()).unwrap_or_default();
    for &(id, last) in ancestry.generations() {
        // After `--make-newest`, the ancestry also has the txids that were left behind.
        let is_cut = history.left_behind.iter().any(|left| left.generation == id);
        match all.iter_mut().find(|known| known.id == id) {
            Some(_) if is_cut => {}
            // A destination may lag behind the cluster.
            Some(known) => known.last = last,
            None => all.push(GenerationSummary { id, last, holder: String::new() }),
        }
    }
    // If one generation has uploaded what another one committed, the transactions are those of the second.
    all.sort_by_key(|generation| (generation.last, ancestry.reach(generation.id) != Some(generation.last)));
    let mut before: Option<Txid> = None;
    let view = |GenerationSummary { id, last, holder }| GenerationView {
        generation: id.to_string(),
        first: before.replace(last).map(|before| before.next().0),
        last: last.0,
        holder: Some(holder).filter(|holder| !holder.is_empty()),
    };
    all.into_iter().map(view).collect()
}

/// A history for people.
pub(super) fn show_history(database: &str, source: &str, history: &History) -> Vec<String> {
    let mut lines = vec![match &history.newest {
        Some(newest) => format!("{database}: the newest state is txid {}. You can restore:", newest.txid()),
        None => format!("{} has no history of {database}", show_place(source)),
    }];
    let runs = history.runs.iter().map(|timed| (timed.run.first, show_run(timed)));
    let mut parts: Vec<_> = runs.chain(history.gaps.iter().map(|gap| (gap.first, show_gap(gap)))).collect();
    parts.sort();
    if parts.is_empty() && history.newest.is_some() {
        lines
            .push("  nothing can be restored: there is no snapshot, and the first transactions are missing".to_owned());
    }
    lines.extend(parts.into_iter().map(|(_, line)| line));
    lines.extend(history.left_behind.iter().map(|LeftBehind { generation, first, last }| {
        let txids = show_txids(*first, *last);
        format!("  left behind: {txids}, which `seawall restore --generation {generation}` restores")
    }));
    lines
}

/// Where a history is stored, and who has written it.
fn show_details(history: &History) -> Vec<String> {
    let levels = history.levels.iter().map(|LevelTotal { origin, level, objects, bytes }| {
        let name = if level.as_str() == "snapshot" { "snapshots".to_owned() } else { format!("level {level}") };
        format!("  {name} in {}: {}, {bytes} bytes", show_place(origin), counted(*objects, "object"))
    });
    let mut lines = vec!["Stored as:".to_owned()];
    lines.extend(levels);
    lines.push("Written by:".to_owned());
    lines.extend(generations(history).iter().map(show_generation));
    lines
}

fn show_generation(GenerationView { generation, first, last, holder }: &GenerationView) -> String {
    let txids = match *first {
        Some(first) if first <= *last => show_txids(Txid(first), Txid(*last)),
        None if *last > 0 => format!("up to txid {last}"),
        _ => "no transactions".to_owned(),
    };
    let holder = holder.as_ref().map_or_else(String::new, |holder| format!(", from {holder}"));
    format!("  generation {generation}: {txids}{holder}")
}

fn show_run(TimedRun { run, from, to }: &TimedRun) -> String {
    let time = |time: &Option<UnixMillis>| time.map_or_else(|| "an unknown time".to_owned(), show_time);
    if run.states == 1 {
        return format!("  txid {}, from {}", run.first, time(to));
    }
    let which =
        if run.has_every_transaction() { "every transaction".to_owned() } else { format!("{} states", run.states) };
    format!("  txid {} to {}, {which}, from {} to {}", run.first, run.last, time(from), time(to))
}

fn show_gap(Gap { first, last }: &Gap) -> String {
    format!(
        "  (not {}: no backup has {})",
        show_txids(*first, *last),
        if first == last { "that state" } else { "these states" }
    )
}
