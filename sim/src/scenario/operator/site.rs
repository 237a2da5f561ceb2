//! What all machines of an operator have in common, and their backups.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{bail, ensure};
use seawall_agent::AgentSizes;
use seawall_destination::{Deletion, Retention, Windows};
use seawall_host::time::UnixMillis;
use seawall_proto::database_name::DatabaseName;
use seawall_server::node::NodeSizes;
use seawall_server::restore::{DestinationSource, MultiSource, RestoreSource, When};

use super::file::File;
use super::model::{Expected, Rows};
use crate::destination::Bucket;
use crate::random::Random;
use crate::stage::{Configuration, Operator, RestoreFailure};
use crate::world::{self, WALL_ORIGIN_MS};

/// The destinations of one application.
pub(super) type Backups = Vec<Arc<Bucket>>;

/// What stays the same during a sequence of moves.
pub(super) struct Site {
    pub(super) database: DatabaseName,
    pub(super) sizes: NodeSizes,
    pub(super) agent_sizes: AgentSizes,
    pub(super) windows: Windows,
    /// A minute or two stand for days.
    pub(super) retention: Retention,
    /// Where the real files are.
    pub(super) directory: PathBuf,
    destinations: usize,
    /// How many stores and machines there have been.
    count: AtomicUsize,
    restorer: Operator,
}

impl Site {
    /// Draws the settings. Buffers and batches have the sizes in `configuration`.
    pub(super) fn draw(
        database: DatabaseName,
        configuration: &Configuration,
        directory: PathBuf,
        random: &mut Random,
    ) -> Self {
        let has_levels = random.chance(0.7);
        let mut seconds = |least, most| random.duration(Duration::from_secs(least)..Duration::from_secs(most));
        let mut sizes = configuration.sizes.clone();
        sizes.fanout.sweep_interval = seconds(5, 15);
        let windows = Windows {
            upload_interval: seconds(1, 20) / 10,
            level_one_interval: if has_levels { seconds(2, 8) } else { Duration::ZERO },
            level_two_interval: if has_levels { seconds(10, 30) } else { Duration::ZERO },
            snapshot_interval: seconds(10, 90),
            ..Windows::default()
        };
        let (age, grace) = (seconds(40, 120), seconds(1, 5));
        let retention =
            Retention { age, snapshots: 1, transactions: age, level_one: age, grace, deletion: Deletion::Expired };
        let world = world::current();
        Self {
            database,
            sizes,
            agent_sizes: configuration.agent_sizes.clone(),
            windows,
            retention,
            directory,
            destinations: if random.chance(0.3) { 2 } else { 1 },
            count: AtomicUsize::new(0),
            restorer: Operator::new(world.add_machine("restorer"), world.add_machine("restorer-interrupted")),
        }
    }

    /// A number that nothing else here has.
    pub(super) fn number(&self) -> usize {
        self.count.fetch_add(1, Ordering::Relaxed)
    }

    /// Empty destinations.
    pub(super) fn new_backups(&self) -> Backups {
        self.copy(&(1..=self.destinations).map(|number| Bucket::new(&format!("place-{number}"))).collect())
    }

    /// Destinations with the same names and objects, at other URLs.
    pub(super) fn copy(&self, backups: &Backups) -> Backups {
        let copy = |bucket: &Arc<Bucket>| {
            let copy = bucket.copy_at(&format!("sim://store-{}", self.number()));
            copy.change_faults(|faults| faults.latency = Duration::from_millis(1)..Duration::from_millis(30));
            copy
        };
        backups.iter().map(copy).collect()
    }

    /// Replaces `file` with the state at a `time` since the world began, or else with the newest. Returns why the
    /// restore refuses, if it does.
    pub(super) async fn restore(
        &self,
        backups: &[Arc<Bucket>],
        time: Option<Duration>,
        file: &File,
    ) -> anyhow::Result<Result<(), String>> {
        let (backups, database) = (backups.to_vec(), self.database.clone());
        let source = move || -> Arc<dyn RestoreSource> {
            let of = |bucket: &Arc<Bucket>| DestinationSource::new(bucket.destination(), database.clone());
            match &backups[..] {
                [only] => Arc::new(of(only)),
                all => Arc::new(MultiSource::new(all.iter().map(|bucket| Box::new(of(bucket)) as _).collect())),
            }
        };
        let when = time.map_or(When::Newest, |time| When::Time(UnixMillis(WALL_ORIGIN_MS + time.as_millis() as i64)));
        match self.restorer.restore(source, when, None).await {
            Ok(restored) => file.replace(&restored.image, &restored.note).map(Ok),
            Err(RestoreFailure::Refused(why)) => Ok(Err(why)),
            Err(failure) => bail!(failure),
        }
    }

    /// Checks that such a restore gives what is `expected`.
    pub(super) async fn check(
        &self,
        backups: &[Arc<Bucket>],
        time: Option<Duration>,
        expected: &Expected,
    ) -> anyhow::Result<()> {
        let file = File::at(self.directory.join("restored.db"));
        let found: Result<Rows, String> = match self.restore(backups, time, &file).await? {
            Ok(()) => Ok(file.open().and_then(|()| file.rows())?),
            Err(why) => Err(why),
        };
        let what = time.map_or_else(|| "a plain restore".to_owned(), |time| format!("a restore to {time:?}"));
        ensure!(expected.allows(found.as_ref().ok()), "{what} must give {expected}, but gives {found:?}");
        Ok(())
    }
}
