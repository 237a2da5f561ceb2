//! Machines that take over from one another, as containers with `seawall run` do: each is a cluster of one node with an
//! agent and an application. The next one begins with an empty disk and takes the databases over, while
//! the one before still writes, hangs, or is gone.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall_agent::ClaimOptions;
use seawall_destination::Retention;
use seawall_host::task::{OwnedTask, spawn_owned};
use seawall_host::{local, time};
use seawall_node::run::Files;
use seawall_proto::FILE_NOTE;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::GENERATIONS;
use seawall_server::config::DiskConfig;
use seawall_server::fanout::FanoutOptions;
use seawall_server::node::NodeSizes;
use tokio::sync::oneshot;

use super::finale;
use super::health_watch::{self, HealthWatch};
use super::legacy;
use super::set_up::{set_up, set_up_again};
use super::succession::{is_followed, lose};
use crate::application::directory::TemporaryDirectory;
use crate::application::source::Source;
use crate::oracles::taken_over;
use crate::random::{Random, Stream};
use crate::stage::{Configuration, Host, Stage, prepare_files};
use crate::world;

/// How often that happens at the end of a run.
const SHARE: f64 = 0.15;

/// How often a fenced machine goes on for longer than the stated lag, and for how long.
const LINGERS: f64 = 0.3;
const LONG_OVERLAP: Duration = Duration::from_secs(30);

/// How often a console is opened before a takeover, and how often a lifecycle rule has deleted all records.
const CONSOLE: f64 = 0.5;
const RECORDS_LOST: f64 = 0.4;
/// How long it may take to restore the databases.
const TIMEOUT: Duration = Duration::from_secs(300);

const BEGINS: &str = "the simulator can begin a machine";
const GOES_ON: &str = "a machine goes on with databases from the destinations";
const KEPT: &str = "nothing is lost that a machine was promised before another took over";

/// What happens to a machine when the next one takes over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Writes,
    /// Its node stands still until the next one writes.
    Hangs,
    /// It is gone with its disk.
    Gone,
}

/// The states of each source that its machine got receipts for, of all destinations.
type Receipts = Arc<Mutex<Vec<(DatabaseName, usize)>>>;

/// The sources of the machine before, and the state of each that a machine began with.
type Inheritance = Vec<(Arc<Source>, Checksum)>;

/// If the run is one of those, ends its cluster, and has machines take its place, one after another. The directory
/// holds the databases.
pub async fn take_over(last: &Stage, directory: &TemporaryDirectory) {
    let world = world::current();
    let (happens, successors) = world.draw(Stream::Faults, |random| (random.chance(SHARE), random.range(1..3)));
    if !happens {
        return;
    }
    lose(last);
    for host in &last.hosts {
        host.application.kill().await;
    }
    let mut configuration = configuration(&last.configuration);
    let may_lose_records = world.draw(Stream::Faults, |random| random.chance(RECORDS_LOST));
    if may_lose_records {
        // Without records, nothing shows that one destination has an earlier state of another. A restore refuses then.
        configuration.windows.truncate(1);
    }
    let mut machine = match set_up(&configuration, directory) {
        Ok(first) => first,
        Err(error) => return world.violate(BEGINS, error.to_string()),
    };
    if !keeps_notes(&machine) {
        return;
    }
    last.fault_counts.note("machines-take-over", || format!("{successors} times"));
    machine.cluster.launch(0);
    finale::heals(&machine).await;
    match prepare(&machine).await {
        Ok(files) => begin(&machine, &files).await,
        Err(error) => return world.violate(BEGINS, error),
    }
    finale::takes_a_fresh_write(&machine).await;
    let mut inherited = Inheritance::new();
    for number in 0..successors {
        let has_console = world.draw(Stream::Faults, |random| random.chance(CONSOLE));
        if has_console && let Err(error) = open_console(&machine, number, directory).await {
            return world.violate(GOES_ON, error);
        }
        // Until a machine has started, only its record says that it has taken over.
        let loses_records = may_lose_records && (number == 0 || has_console);
        (machine, inherited) = match replace(&machine, &inherited, (number + 2, loses_records), directory).await {
            Ok(next) => next,
            Err(error) => return world.violate(GOES_ON, error),
        };
    }
    for host in &machine.hosts {
        host.application.stop().await;
    }
    finale::takes_a_fresh_write(&machine).await;
    finale::destinations_give_back(&machine).await;
    health_watch::turns_green(&machine).await;
}

/// A single machine without faults. Everything else is as in the run before.
fn configuration(last: &Configuration) -> Configuration {
    let fanout = FanoutOptions { is_single_machine: true, ..last.sizes.fanout.clone() };
    Configuration {
        sizes: NodeSizes { fanout, ..last.sizes.clone() },
        nodes: 1,
        hosts: 1,
        crowd: Vec::new(),
        retention: Retention::default(),
        unconditional: vec![false; last.windows.len()],
        families: BTreeSet::new(),
        disk: DiskConfig { budget: None, reserve: Some(4 << 20), destination_share: 25 },
        ..last.clone()
    }
}

/// Whether the file system of the databases has attributes: without them, nobody can tell what a file was restored
/// from.
fn keeps_notes(stage: &Stage) -> bool {
    let mut sources = stage.hosts.iter().flat_map(|host| host.application.sources());
    sources.all(|source| local::set_attribute(source.path(), FILE_NOTE, &[]).is_ok())
}

/// Starts the agent, and the application once all files are claimed.
async fn begin(stage: &Stage, files: &Files) {
    let host = &stage.hosts[0];
    host.start_agent_with(ClaimOptions { restored: files.restored.clone(), ..ClaimOptions::default() });
    let databases = finale::within(TIMEOUT, || host.databases().ok_or_else(|| "no agent runs".to_owned())).await;
    let Some(databases) = databases else { return };
    if files.wait_for_claims(&databases).await.is_err() {
        is_followed(stage).await;
    }
    host.start_application();
}

/// Another machine takes over from `old`, which `began_with` these states and is gone in the end. Returns the new one.
async fn replace(
    old: &Arc<Stage>,
    began_with: &Inheritance,
    (number, loses_records): (u64, bool),
    directory: &TemporaryDirectory,
) -> Result<(Arc<Stage>, Inheritance), String> {
    let world = world::current();
    let (fate, before, overlap) = world.draw(Stream::Faults, |random| {
        let fates = [Fate::Writes, Fate::Writes, Fate::Hangs, Fate::Gone];
        let fate = *random.pick(&fates).unwrap_or(&Fate::Writes);
        let pause = |random: &mut Random, most| random.duration(Duration::from_millis(500)..Duration::from_secs(most));
        (fate, pause(random, 5), pause(random, 10))
    });
    let receipts = Receipts::default();
    let asking = ask_for_receipts(old, &receipts);
    time::sleep(before).await;
    let node = old.cluster.nodes()[0].machine;
    match fate {
        Fate::Writes => {}
        Fate::Hangs => world.pause(node),
        Fate::Gone => leave(old).await,
    }
    let new = set_up_again(old, &format!("machine-{number}"), |host| {
        let machine = world::current().add_machine(&format!("application-of-{number}"));
        Ok(Arc::new(host.application.replacement(machine, directory)?))
    });
    let new = new.map_err(|error| error.to_string())?;
    new.cluster.launch(0);
    finale::heals(&new).await;
    if loses_records {
        old.fault_counts.note("records-lost", String::new);
        old.cluster.buckets().iter().for_each(|bucket| bucket.expire(GENERATIONS));
    }
    let files = prepare(&new).await?;
    let mut inherited = Vec::new();
    for ((_, source), (_, replacement)) in old.sources().zip(new.sources()) {
        inherited.push((source.clone(), inherited_by(replacement, &files)?));
    }
    begin(&new, &files).await;
    if fate == Fate::Hangs {
        world.resume(node);
    }
    let watches = [HealthWatch::new(old).with_copies_of(&new), HealthWatch::new(&new)];
    let watching = watches.map(|watch| spawn_owned(watch.run()));
    let lingers = fate != Fate::Gone && health_watch::draw(|random| random.chance(LINGERS));
    time::sleep(if lingers { LONG_OVERLAP } else { overlap }).await;
    drop((asking, watching));
    let receipts = receipts.lock().clone();
    for (index, &(ref source, restored)) in inherited.iter().enumerate() {
        let promised = receipts.iter().filter(|(name, _)| name == source.name()).map(|(_, state)| *state);
        if promised.clone().all(|state| state == 0)
            && let Some((earlier, first)) = began_with.get(index)
            && earlier.with_history(|history| taken_over::continues_inherited(*first, restored, history))
        {
            continue;
        }
        if let Err(error) = source.with_history(|history| taken_over::check(promised, restored, history)) {
            world.violate(KEPT, format!("`{}`, {fate:?}: {error}", source.name()));
        }
    }
    legacy::only_the_owner_deletes(old);
    leave(old).await;
    Ok((new, inherited))
}

/// Another machine restores the databases of `running`, changes nothing, and gives them back. Then `running` must get
/// receipts again, with nobody's help.
async fn open_console(running: &Arc<Stage>, number: u64, directory: &TemporaryDirectory) -> Result<(), String> {
    running.fault_counts.note("console-opened", String::new);
    let console = set_up_again(running, &format!("console-{number}"), |host| {
        let machine = world::current().add_machine(&format!("application-of-console-{number}"));
        Ok(Arc::new(host.application.replacement(machine, directory)?))
    });
    let console = console.map_err(|error| error.to_string())?;
    // Only a machine that has started is sure to get the databases back.
    finale::takes_a_fresh_write(running).await;
    console.cluster.launch(0);
    finale::heals(&console).await;
    let files = prepare(&console).await?;
    console.sources().try_for_each(|(_, source)| inherited_by(source, &files).map(drop))?;
    time::sleep(
        world::current().draw(Stream::Faults, |random| random.duration(Duration::ZERO..Duration::from_secs(5))),
    )
    .await;
    let node = &console.cluster.nodes()[0];
    let successor = node.node().ok_or("the console's node does not run")?.successor();
    let (answer, answered) = oneshot::channel();
    world::current().spawn_on(node.machine, async move {
        successor.give_back().await;
        let _ = answer.send(());
    });
    answered.await.map_err(|_| "the console's machine died".to_owned())?;
    leave(&console).await;
    finale::takes_a_fresh_write(running).await;
    Ok(())
}

/// Nothing runs on a machine any more, and its disk is gone.
pub(super) async fn leave(stage: &Stage) {
    lose(stage);
    for host in &stage.hosts {
        host.application.kill().await;
    }
}

/// Asks for receipts of all destinations until the answer is dropped.
fn ask_for_receipts(stage: &Stage, receipts: &Receipts) -> Vec<OwnedTask> {
    let buckets: Vec<String> = stage.cluster.buckets().iter().map(|bucket| bucket.name().to_owned()).collect();
    let mut asking = Vec::new();
    for host in &stage.hosts {
        for source in host.application.sources() {
            asking.push(spawn_owned(ask(host.clone(), source.clone(), buckets.clone(), receipts.clone())));
        }
    }
    asking
}

async fn ask(host: Arc<Host>, source: Arc<Source>, buckets: Vec<String>, receipts: Receipts) {
    loop {
        let pause = |random: &mut Random| random.duration(Duration::from_millis(20)..Duration::from_secs(1));
        time::sleep(world::current().draw(Stream::Application, pause)).await;
        let state = source.with_history(|history| history.newest().map_or(0, |(number, _)| number));
        let Some(handle) = host.handle(source.name()) else { continue };
        if handle.sync_to(&buckets).await.is_ok() {
            receipts.lock().push((source.name().clone(), state));
        }
    }
}

/// Runs the start-up of `seawall run`, which restores the databases that are missing.
async fn prepare(stage: &Stage) -> Result<Files, String> {
    let machine = &stage.cluster.nodes()[0];
    let node = machine.node().ok_or("the node does not run")?;
    let agent = stage.hosts[0].agent_config(false, ClaimOptions::default());
    let destinations = stage.cluster.buckets().iter().map(|bucket| bucket.destination()).collect();
    let preparing = async move { time::timeout(TIMEOUT, Box::pin(prepare_files(&node, &agent, destinations))).await };
    let prepared = world::current().run_on(machine.machine, preparing).await.ok_or("the machine died")?;
    prepared.map_err(|_elapsed| format!("no answer after {TIMEOUT:?}"))?.map_err(|error| format!("{error:#}"))
}

/// The checksum of a database that must be among the restored `files`.
fn inherited_by(replacement: &Source, files: &Files) -> Result<Checksum, String> {
    let note = files.restored.get(replacement.name());
    let state = note.and_then(|note| note.state.as_ref()).ok_or(format!("`{}` is not restored", replacement.name()))?;
    let checksum = replacement.restored().map_err(|error| error.to_string())?;
    if state.checksum == Some(checksum) {
        Ok(checksum)
    } else {
        Err(format!("{state:?} was restored, and is {checksum}"))
    }
}
