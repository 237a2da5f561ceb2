//! Asks for the status now and then, as an operator would. Whenever health is green, destinations must prove it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use seawall_host::time::{self, Instant};
use seawall_proto::checksum::Checksum;
use seawall_proto::v1::GetStatusResponse;
use seawall_server::health::{Health, Problem, Verdict};
use seawall_server::restore::DestinationSource;

use crate::application::source::Source;
use crate::fault_family::FaultFamily;
use crate::oracles::green_means_safe;
use crate::random::{Random, Stream};
use crate::stage::Stage;
use crate::world::{self, Machine};

pub(super) const SAFE: &str = "green means safe";
const GREEN: &str = "health is green once all is well";

/// The longest pause between two questions. A crowd's status is long, so it is asked for less often.
const PAUSE: Duration = Duration::from_secs(5);
const CROWD_PAUSE: Duration = Duration::from_secs(30);
/// How long health may take to turn green: enough for several verifications.
const RECOVERY: Duration = Duration::from_secs(90);

/// Judges the health that the nodes of a stage report.
pub(super) struct HealthWatch {
    stage: Arc<Stage>,
    /// Copies of the stage's databases, which other applications write to.
    copies: Vec<Arc<Source>>,
    /// Whether every agent reaches the cluster. Otherwise, health cannot know of a database that was never claimed.
    all_attend: bool,
    /// What was last restored, by destination and database.
    restored: BTreeMap<(usize, String), Checksum>,
}

impl HealthWatch {
    /// A watch for the applications of `stage`.
    pub(super) fn new(stage: &Arc<Stage>) -> Self {
        Self { stage: stage.clone(), copies: Vec::new(), all_attend: false, restored: BTreeMap::new() }
    }

    /// Destinations may also go on with the copies that the applications of `other` have.
    pub(super) fn with_copies_of(self, other: &Stage) -> Self {
        Self { copies: sources(other).collect(), ..self }
    }

    /// Databases count even if the cluster does not know them.
    pub(super) fn with_all_attending(self) -> Self {
        Self { all_attend: true, ..self }
    }

    /// Asks until it is dropped.
    pub(super) async fn run(mut self) {
        let most = if self.stage.crowd.is_empty() { PAUSE } else { CROWD_PAUSE };
        loop {
            time::sleep(draw(|random| random.duration(most / 5..most))).await;
            self.look().await;
        }
    }

    /// Asks any node once, and returns its answer.
    pub(super) async fn look(&mut self) -> Option<GetStatusResponse> {
        let asked = world::current().time();
        let (node, status) = ask(&self.stage).await?;
        let health = Health::of(&status);
        world::current().event("health", health.verdict() as u64, || health.summary());
        // "At risk" promises the same for the moment, and is the usual answer while a node is down.
        if health.verdict() != Verdict::NotSafe
            && let Err(error) = self.prove(&status, asked).await
        {
            let name = world::current().name_of(node);
            world::current()
                .violate(SAFE, format!("asked at {asked:?}, {name} said \"{}\"; {error}", health.summary()));
        }
        Some(status)
    }

    async fn prove(&mut self, status: &GetStatusResponse, asked: Duration) -> Result<(), String> {
        let stage = self.stage.clone();
        if stage.cluster.buckets().is_empty() {
            return Err("there is no destination".to_owned());
        }
        let of_crowd = stage.crowd.iter().filter_map(|host| draw(|random| random.pick(host.application.sources())));
        let mut sources: Vec<Arc<Source>> = sources(&stage).chain(of_crowd.cloned()).collect();
        sources.retain(|it| self.all_attend || status.databases.iter().any(|known| known.name == it.name().as_str()));
        // All destinations are copied before any time passes.
        let mut proofs = Vec::new();
        for (index, bucket) in stage.cluster.buckets().iter().enumerate() {
            for source in &sources {
                let (key, folder) = ((index, source.name().to_string()), format!("{}/", source.name()));
                let lag = lag(&stage, index);
                let Some(due) = source.with_history(|history| green_means_safe::due(history, asked, lag)) else {
                    continue;
                };
                let is_proven = self.restored.get(&key).is_some_and(|last| self.judge(source, due, *last).is_ok());
                if !is_proven && !bucket.has_damaged(&folder) {
                    proofs.push((key, source, due, bucket.copy_of(&folder)));
                }
            }
        }
        for (key, source, due, bucket) in proofs {
            let at = |error: String| format!("`{}` at {}: {error}", source.name(), bucket.name());
            let from = DestinationSource::new(bucket.destination(), source.name().clone());
            let restored = stage.inspector.restore(from).await.map_err(|error| at(error.to_string()))?;
            world::current().event("proof", restored.0, || at(format!("state {due} is due")));
            self.judge(source, due, restored).map_err(at)?;
            self.restored.insert(key, restored);
        }
        Ok(())
    }

    fn judge(&self, source: &Source, due: usize, restored: Checksum) -> Result<(), String> {
        source.with_history(|history| {
            let mut copies = self.copies.iter().filter(|copy| copy.name() == source.name());
            if copies.any(|copy| copy.with_history(|it| green_means_safe::is_inherited(due, restored, history, it))) {
                return Ok(());
            }
            green_means_safe::check(due, restored, history)
        })
    }
}

/// Waits until health is green, or has only problems for which the run gave a reason. All faults must have ended.
pub(super) async fn turns_green(stage: &Arc<Stage>) {
    // Its copy is not shipped, and that is a problem.
    stage.foreign_host.kill_agent();
    let (mut watch, deadline) = (HealthWatch::new(stage), Instant::now() + RECOVERY);
    loop {
        let left = match watch.look().await.map(|status| Health::of(&status)) {
            Some(health) => match health.problems().iter().find(|problem| !has_reason(stage, problem)) {
                Some(problem) => format!("{problem:?}"),
                None => return,
            },
            None => "no answer".to_owned(),
        };
        if Instant::now() > deadline {
            return world::current().violate(GREEN, format!("after {RECOVERY:?}: {left}"));
        }
        time::sleep(Duration::from_secs(1)).await;
    }
}

/// Whether a problem is about something that does not end with the faults.
fn has_reason(stage: &Stage, problem: &Problem) -> bool {
    let (kind, which) = problem.about.split_once('/').unwrap_or((&problem.about, ""));
    let (nodes, buckets) = (stage.cluster.nodes(), stage.cluster.buckets());
    let node = which.parse::<usize>().ok().and_then(|id| nodes.get(id.checked_sub(1)?));
    let is_lost = node.is_some_and(|node| node.lost().is_some());
    let bucket = buckets.iter().position(|bucket| bucket.name() == which);
    match kind {
        "node" => is_lost,
        "machines-absent" => problem
            .parts
            .iter()
            .all(|address| nodes.iter().any(|node| node.address.to_string() == *address && node.lost().is_some())),
        "disk" => is_lost || stage.configuration.has(FaultFamily::SmallBudgets),
        "destination" => bucket.is_some_and(|index| stage.is_liar(index)),
        // A gap at one destination stays a finding while its only source is damaged.
        "verification" => buckets.iter().any(|bucket| bucket.has_damaged("")),
        _ => false,
    }
}

/// The status according to any node that is not lost, and that node.
async fn ask(stage: &Stage) -> Option<(Machine, GetStatusResponse)> {
    let nodes: Vec<_> = stage.cluster.nodes().iter().filter(|node| node.lost().is_none()).collect();
    let node = draw(|random| random.pick(&nodes))?;
    Some((node.machine, stage.inspector.status(node.address.clone()).await?))
}

/// The stated lag of a destination in true time: clocks may be slow by a tenth.
fn lag(stage: &Stage, bucket: usize) -> Duration {
    let stated = stage.configuration.windows[bucket].max_lag();
    if stage.configuration.has(FaultFamily::Clocks) { stated * 10 / 9 } else { stated }
}

fn sources(stage: &Stage) -> impl Iterator<Item = Arc<Source>> {
    stage.hosts.iter().flat_map(|host| host.application.sources()).cloned()
}

pub(super) fn draw<T>(choose: impl FnOnce(&mut Random) -> T) -> T {
    world::current().draw(Stream::Health, choose)
}
