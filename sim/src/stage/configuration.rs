//! What the seed chooses before a run starts.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use seawall_agent::AgentSizes;
use seawall_destination::{Deletion, Retention, Windows};
use seawall_replica::store::image::ImageOptions;
use seawall_replica::store::log::LogOptions;
use seawall_server::config::DiskConfig;
use seawall_server::fanout::FanoutOptions;
use seawall_server::node::NodeSizes;

use crate::fault_family::FaultFamily::{
    self, BitRot, Crowd, DiskErrors, LostClusters, Membership, OldCopies, RottingPlaces, ShortHistory, SlowLinks,
    SmallBudgets, Witness,
};
use crate::random::{Random, Stream};
use crate::report::RunOptions;

/// The number of spare machines if members change.
const SPARE_MACHINES: usize = 2;

/// The share of runs with a crowd, which take several times as long as others.
const CROWDS: f64 = 0.04;

/// The least that a configuration allows, so that many faults last longer than the stated lag.
const LAG_MARGIN: Duration = Duration::from_secs(20);

/// Families that depend on the other families of a run.
const DRAWN_LAST: [FaultFamily; 8] =
    [SmallBudgets, RottingPlaces, Membership, OldCopies, LostClusters, SlowLinks, Witness, Crowd];

/// The configuration of a run.
#[derive(Clone, Debug)]
pub struct Configuration {
    /// The number of nodes.
    pub nodes: usize,
    /// The number of application hosts, each with an agent.
    pub hosts: usize,
    /// The number of databases on each host.
    pub databases: usize,
    /// The number of databases on each further host, if there is a crowd.
    pub crowd: Vec<usize>,
    /// How each destination cuts history into objects.
    pub windows: Vec<Windows>,
    /// How long history is kept at all destinations.
    pub retention: Retention,
    /// Which destinations do not support conditional creation, so that the last creator wins.
    pub unconditional: Vec<bool>,
    /// The fault families that are on.
    pub families: BTreeSet<FaultFamily>,
    /// Buffer and batch sizes of nodes.
    pub sizes: NodeSizes,
    /// Buffer and batch sizes of agents.
    pub agent_sizes: AgentSizes,
    /// The size of each node's disk in bytes.
    pub disk_bytes: u64,
    /// How much of it each node's data may use.
    pub disk: DiskConfig,
    /// How often destinations are verified.
    pub verify_interval: Duration,
}

impl Configuration {
    /// Draws the configuration for `options` and their seed.
    pub fn draw(options: &RunOptions) -> Self {
        let random = &mut Stream::Configuration.of(options.seed);
        let nodes = *random.pick(&[3, 3, 3, 3, 5, 1]).unwrap_or(&3);
        let hosts = if random.chance(0.25) { 2 } else { 1 };
        let databases = if random.chance(0.3) { 2 } else { 1 };
        let destinations = random.range(1..4) as usize;
        // Some runs are almost quiet, others have nearly all faults at once.
        let share = *random.pick(&[0.1, 0.25, 0.4, 0.6]).unwrap_or(&0.3);
        let is_drawn = |family: &FaultFamily| !DRAWN_LAST.contains(family) && !FaultFamily::ENDINGS.contains(family);
        let mut chosen: BTreeSet<FaultFamily> =
            FaultFamily::all().iter().copied().filter(|it| is_drawn(it) && random.chance(share)).collect();
        if random.chance(0.15) {
            // Together, these cause what is otherwise rare: interrupted transactions of several parts, and nodes so far
            // behind that they need the remains of these. Message loss is needed because otherwise all parts arrive at
            // the same moment.
            use FaultFamily::{Agents, Crashes, Loss, SmallSizes, Snapshots};
            chosen.extend([Agents, Crashes, Loss, SmallSizes, Snapshots]);
        }
        let intervals: Vec<u64> = (0..destinations).map(|_| random.range(100..4_000)).collect();
        let unconditional = (0..destinations).map(|_| random.chance(0.2)).collect();
        let mut families: BTreeSet<FaultFamily> = chosen.difference(&options.without).copied().collect();
        let small = families.contains(&FaultFamily::SmallSizes);
        let often = families.contains(&FaultFamily::Snapshots);
        let mut sizes = sizes(random, small, often);
        let agent_sizes = agent_sizes(random, small || often);
        let short = families.contains(&ShortHistory);
        let windows = intervals.into_iter().map(|interval| windows(random, interval, small, often, short)).collect();
        let retention = if short { short_retention(random) } else { Retention::default() };
        if short {
            sizes.fanout.sweep_interval = Duration::from_millis(random.range(500..4_000));
        }
        let ample = ample_disk();
        let mut disk = ample.clone();
        if random.chance(0.3) && !options.without.contains(&SmallBudgets) {
            families.insert(SmallBudgets);
            disk = small_budget(random, &mut sizes);
            if random.chance(0.5) {
                // Otherwise, delays could rarely be attributed to anything.
                families.retain(|family| !FaultFamily::DELAYING.contains(family));
                if random.chance(0.4) {
                    families.retain(|family| FaultFamily::ABOUT_DESTINATIONS.contains(family));
                    disk = ample;
                }
            }
        }
        let verify_interval = Duration::from_millis(random.range(5_000..20_000));
        let only_destinations = families.iter().all(|family| FaultFamily::ABOUT_DESTINATIONS.contains(family));
        let rots = random.chance(0.25) && !options.without.contains(&RottingPlaces);
        let only_destinations = families.contains(&SmallBudgets) && only_destinations;
        if rots && !only_destinations {
            families.insert(RottingPlaces);
        }
        let changes = random.chance(0.3) && !options.without.contains(&Membership);
        // The checks of small budgets depend on a fixed set of voters.
        let is_judged =
            families.contains(&SmallBudgets) && !FaultFamily::DELAYING.iter().any(|it| families.contains(it));
        if changes && !is_judged {
            families.insert(Membership);
        }
        if random.chance(0.2) && !options.without.contains(&OldCopies) && !only_destinations {
            families.insert(OldCopies);
        }
        if random.chance(0.15) && !options.without.contains(&LostClusters) && !only_destinations {
            families.insert(LostClusters);
        }
        let drawn = Self {
            nodes: options.nodes.unwrap_or(nodes),
            hosts,
            databases,
            crowd: Vec::new(),
            windows,
            retention,
            unconditional,
            families,
            sizes,
            agent_sizes,
            disk_bytes: 256 << 20,
            disk,
            verify_interval,
        };
        let slow = random.chance(0.2) && !options.without.contains(&SlowLinks) && !is_judged && !only_destinations;
        let drawn = if slow { drawn.with_slow_links(random) } else { drawn };
        let drawn =
            if random.chance(0.25) && !options.without.contains(&Witness) { drawn.with_witness() } else { drawn };
        if random.chance(CROWDS) && !options.without.contains(&Crowd) { drawn.with_crowd(random) } else { drawn }
    }

    /// Two nodes keep the databases then. So no image of theirs rots: the other one may be the one that is behind.
    fn with_witness(mut self) -> Self {
        // These count on every node having everything.
        let unfit = [Membership, LostClusters, SmallBudgets, SlowLinks];
        if self.nodes == 3 && !unfit.iter().any(|family| self.has(*family)) {
            self.families.retain(|family| ![BitRot, DiskErrors].contains(family));
            self.families.insert(Witness);
        }
        self
    }

    /// In half of the runs with slow links, these are the only fault, so that their cost becomes visible.
    fn with_slow_links(mut self, random: &mut Random) -> Self {
        if random.chance(0.5) && !self.families.is_empty() {
            self.families.insert(SlowLinks);
            return self;
        }
        let mut sizes = sizes(random, false, false);
        // Either the log is enough for all nodes, or a wiped node needs images.
        (sizes.snapshot_bytes, sizes.keep_entries) = if random.chance(0.6) { (64 << 20, 200) } else { (256 << 10, 0) };
        Self {
            nodes: self.nodes.max(3),
            databases: 2,
            windows: self.plain_windows(),
            retention: Retention::default(),
            families: BTreeSet::from([SlowLinks]),
            sizes,
            agent_sizes: agent_sizes(random, false),
            disk: ample_disk(),
            ..self
        }
    }

    /// The same upload intervals, and nothing else that makes objects often.
    pub fn plain_windows(&self) -> Vec<Windows> {
        let plain = |it: &Windows| Windows {
            upload_interval: it.upload_interval,
            lag_margin: LAG_MARGIN,
            ..Windows::default()
        };
        self.windows.iter().map(plain).collect()
    }

    /// Whether a family is on.
    pub fn has(&self, family: FaultFamily) -> bool {
        self.families.contains(&family)
    }

    /// Whether only destinations are failing. Then they must be the cause of any other delay.
    pub fn is_about_destinations(&self) -> bool {
        self.families.contains(&SmallBudgets)
            && self.families.iter().all(|it| FaultFamily::ABOUT_DESTINATIONS.contains(it))
    }

    /// Whether slow links are the only fault.
    pub fn is_about_links(&self) -> bool {
        self.families == BTreeSet::from([SlowLinks])
    }

    /// How many of the initial nodes may be lost or wrong without harm.
    pub fn expendable_nodes(&self) -> usize {
        (self.nodes - 1) / 2
    }

    /// The number of machines on which an operator may install further nodes.
    pub fn spare_machines(&self) -> usize {
        if self.has(Membership) { SPARE_MACHINES } else { 0 }
    }
}

/// A budget that no run exceeds.
pub fn ample_disk() -> DiskConfig {
    DiskConfig { budget: None, reserve: Some(4 << 20), destination_share: 25 }
}

pub(super) fn sizes(random: &mut Random, small: bool, snapshots_often: bool) -> NodeSizes {
    let piece_bytes = random.range(8 << 10..64 << 10);
    let log = LogOptions {
        piece_bytes: if small { piece_bytes } else { 1 << 20 },
        cache_bytes: if small { 16 << 10 } else { 4 << 20 },
        zeros_ahead: if random.chance(0.5) { random.range(1 << 10..32 << 10) } else { 0 },
    };
    // With the smallest sizes, there is a snapshot every second, whatever is in progress.
    let snapshot_bytes = if random.chance(0.5) { 256..4 << 10 } else { 4 << 10..128 << 10 };
    let (snapshot_bytes, keep_entries) = (random.range(snapshot_bytes), random.range(0..30));
    let images = ImageOptions {
        checkpoint_interval: Duration::from_millis(random.range(200..5_000)),
        fold_bytes: if small { 4 << 10 } else { 1 << 20 },
        concurrent_folds: random.range(1..4) as usize,
        open_images: if small { random.range(1..4) as usize } else { 100 },
        ..ImageOptions::default()
    };
    let window_segments = random.range(1..20) as usize;
    let fanout = FanoutOptions {
        window_segments: if small { window_segments } else { 1_000 },
        memory_bytes: if small { 64 << 10 } else { 8 << 20 },
        retry_first: Duration::from_millis(200),
        retry_most: Duration::from_secs(5),
        ..FanoutOptions::default()
    };
    NodeSizes {
        log,
        snapshot_bytes: if snapshots_often { snapshot_bytes } else { 4 << 20 },
        keep_entries: if snapshots_often { keep_entries } else { 200 },
        images,
        blob_piece_bytes: if small || snapshots_often { piece_bytes as usize / 64 } else { 256 << 10 },
        fanout,
    }
}

/// Windows of `interval_ms`. `often` causes many snapshots, `short` a merged object every few seconds.
fn windows(random: &mut Random, interval_ms: u64, small: bool, often: bool, short: bool) -> Windows {
    let (upload_bytes, min_bytes) = (random.range(1 << 10..64 << 10), random.range(4 << 10..128 << 10));
    let snapshots = Duration::from_secs(random.range(3..60));
    let one = Duration::from_millis(random.range(500..6_000));
    let two = one + Duration::from_millis(random.range(500..15_000));
    let default = Windows::default();
    Windows {
        upload_interval: Duration::from_millis(interval_ms),
        lag_margin: LAG_MARGIN,
        upload_bytes: if small { upload_bytes } else { 1 << 20 },
        // If there are no merged objects, those of level 0 trigger snapshots.
        level_one_interval: if short { one } else { Duration::ZERO },
        level_two_interval: if short { two } else { Duration::ZERO },
        snapshot_interval: if often {
            snapshots
        } else if short {
            two + snapshots / 2
        } else {
            default.snapshot_interval
        },
        snapshot_min_bytes: if often { min_bytes } else { 1 << 20 },
    }
}

/// A retention that expires within a run.
fn short_retention(random: &mut Random) -> Retention {
    let seconds = |random: &mut Random, most: u64| Duration::from_millis(random.range(0..most * 1_000));
    let transactions = Duration::from_secs(1) + seconds(random, 12);
    let level_one = transactions + seconds(random, 10);
    Retention {
        age: level_one + seconds(random, 20),
        snapshots: random.range(1..4) as usize,
        transactions,
        level_one,
        grace: Duration::from_secs(1) + seconds(random, 8),
        deletion: if random.chance(0.1) { Deletion::Never } else { Deletion::Expired },
    }
}

/// The share of destinations is a small part of what a run writes, and the log can shrink during the run.
fn small_budget(random: &mut Random, sizes: &mut NodeSizes) -> DiskConfig {
    sizes.log.piece_bytes = sizes.log.piece_bytes.min(random.range(8 << 10..32 << 10));
    sizes.snapshot_bytes = sizes.snapshot_bytes.min(random.range(16 << 10..64 << 10));
    sizes.keep_entries = sizes.keep_entries.min(random.range(0..30));
    DiskConfig {
        budget: Some(random.range(12 << 20..24 << 20)),
        reserve: Some(random.range(512 << 10..2 << 20)),
        destination_share: random.range(1..4) as u8,
    }
}

/// With small sizes, transactions have many parts, and some parts are not kept for resending.
pub(super) fn agent_sizes(random: &mut Random, small: bool) -> AgentSizes {
    // What is captured in one step is sent in one network message.
    let step_bytes = if random.chance(0.5) { 512..8 << 10 } else { 1 << 10..128 << 10 };
    let sizes = AgentSizes {
        part_bytes: random.range(64..2 << 10) as usize,
        kept_bytes: random.range(4 << 10..256 << 10) as usize,
        in_flight_bytes: random.range(16 << 10..1 << 20) as usize,
        in_flight_segments: random.range(1..64) as usize,
        wal_bytes: random.range(8 << 10..1 << 20),
        step_bytes: random.range(step_bytes) as usize,
    };
    // No run writes as much as the default limit.
    if small { sizes } else { AgentSizes { wal_bytes: sizes.wal_bytes, ..AgentSizes::default() } }
}

impl fmt::Display for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let families: Vec<String> = self.families.iter().map(ToString::to_string).collect();
        let bucket = |(windows, unconditional): (&Windows, &bool)| {
            let Windows { upload_interval, upload_bytes, level_one_interval, level_two_interval, .. } = windows;
            format!(
                "{upload_interval:?} or {upload_bytes} bytes, merged every {level_one_interval:?} and \
                 {level_two_interval:?}, snapshots from {} bytes or {:?}{}",
                windows.snapshot_min_bytes,
                windows.snapshot_interval,
                if *unconditional { ", unconditional" } else { "" }
            )
        };
        let buckets: Vec<String> = self.windows.iter().zip(&self.unconditional).map(bucket).collect();
        let sizes = &self.sizes;
        let crowd =
            if self.crowd.is_empty() { String::new() } else { format!(", a crowd of {:?} databases", self.crowd) };
        write!(
            f,
            "{} nodes, {} hosts with {} databases each{crowd}, destinations [{}], log pieces of {} bytes, a Raft snapshot each \
             {} bytes with {} entries kept, windows of up to {} segments, retention {:?}; \
             parts of {} bytes, segments above {} bytes sent once; a disk budget of {}, {}% of it for destinations, verified each {:?}; faults: {}",
            self.nodes,
            self.hosts,
            self.databases,
            buckets.join(", "),
            sizes.log.piece_bytes,
            sizes.snapshot_bytes,
            sizes.keep_entries,
            sizes.fanout.window_segments,
            self.retention,
            self.agent_sizes.part_bytes,
            self.agent_sizes.kept_bytes,
            self.disk.budget.unwrap_or(self.disk_bytes),
            self.disk.destination_share,
            self.verify_interval,
            if families.is_empty() { "none".to_owned() } else { families.join(", ") },
        )
    }
}
