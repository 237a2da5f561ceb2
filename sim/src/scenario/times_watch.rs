//! Checks the commit times in the nodes' position logs.

use parking_lot::Mutex;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Position, Txid};
use seawall_replica::state::{DatabaseView, SegmentRecord};

use crate::fault_family::FaultFamily;
use crate::oracles::commit_times::{self, CommitTimes, Truth};
use crate::random::Stream;
use crate::stage::Stage;
use crate::world;

const PROPERTY: &str = "commit times belong to the cluster";

/// Observed commit times.
#[derive(Default)]
pub(super) struct TimesWatch {
    times: Mutex<CommitTimes>,
    /// Whether earlier clusters may have commits with the same times.
    has_skew: bool,
}

impl TimesWatch {
    /// See [`PositionWatch::following`](super::positions::PositionWatch::following).
    pub(super) fn following(has_skew: bool) -> Self {
        Self { has_skew, ..Self::default() }
    }

    /// Checks records of `observer`'s position log.
    pub(super) fn take(
        &self,
        stage: &Stage,
        (name, view): (&DatabaseName, &DatabaseView),
        records: &[SegmentRecord],
        observer: &str,
    ) {
        let world = world::current();
        // The destinations may have the same state from an earlier cluster, with the time that it had there.
        for record in records.iter().filter(|record| !record.is_skip) {
            let generation = view.state().ancestry.cut(record.last).generation().unwrap_or_default();
            let time = record.commit_time_ms;
            let judged = match self.times.lock().observe(name, (generation, record.last), time) {
                Ok(false) => continue,
                Ok(true) => {
                    let truth = truth(stage, name, record);
                    let text = |error| format!("txid {} of `{name}`: {error}", record.last);
                    commit_times::check(world.since_beginning(time), &truth).map_err(text)
                }
                Err(error) => Err(error),
            };
            if let Err(error) = judged {
                world.violate(PROPERTY, format!("{error} (on {observer})"));
            }
        }
    }

    /// A random time within the observed history of a database.
    pub(super) fn pick(&self, name: &DatabaseName) -> Option<i64> {
        let times = self.times.lock().of(name);
        world::current().draw(Stream::Oracles, |random| {
            let (txid, time) = *random.pick(&times)?;
            let next = times.iter().find(|(later, _)| *later > txid);
            let ahead = next.map_or(1_000, |(_, next)| next.abs_diff(time));
            // Half of the times are exactly that of a commit.
            Some(time + if random.chance(0.5) { 0 } else { random.below(ahead + 1) as i64 })
        })
    }

    /// Checks the result of a restore to `time`.
    pub(super) fn judge(&self, name: &DatabaseName, time: i64, given: &Position, may_lack: bool, from: &str) {
        let times = self.times.lock();
        let first = times.of(name).first().map_or(Txid::NONE, |(txid, _)| *txid);
        if let Err(error) = times.judge(name, time, given.txid, may_lack || self.has_skew && given.txid < first) {
            let text = format!("`{name}` from {from}: {error}");
            world::current().violate("a restore to a time gives the last commit at or before it", text);
        }
    }
}

fn truth(stage: &Stage, name: &DatabaseName, record: &SegmentRecord) -> Truth {
    let world = world::current();
    let sources = stage.all_hosts().flat_map(|host| host.application.sources());
    let committed = sources.filter(|source| source.name() == name).find_map(|source| {
        source.with_history(|history| Some(history.states()[*history.find(record.checksum_after).first()?].time))
    });
    let mut moved: Vec<_> = stage.cluster.nodes().iter().map(|node| world.wall_clock_moved(node.machine)).collect();
    let wrong = moved.iter().filter(|moved| **moved != (0..=0)).count();
    if stage.configuration.has(FaultFamily::Membership) && wrong > stage.configuration.expendable_nodes() {
        // Any of the nodes may have been in the majority at some time.
        let (least, most) = (moved.iter().map(|it| *it.start()).min(), moved.iter().map(|it| *it.end()).max());
        moved = vec![least.unwrap_or(0)..=most.unwrap_or(0)];
    }
    Truth { committed, seen: world.time(), moved }
}
