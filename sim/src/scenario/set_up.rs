//! Sets up a run, and the clusters that follow a lost one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::slow_links;
use crate::application::directory::TemporaryDirectory;
use crate::application::{Application, ApplicationOptions};
use crate::destination::Bucket;
use crate::fault_family::FaultFamily;
use crate::stage::{Administrator, CROWD, Cluster, Configuration, ForeignHost, Host, Operator, Stage};
use crate::world;

/// Sets up everything in `configuration`. The directory holds the databases and must outlive the run.
///
/// # Errors
/// If a database cannot be created.
pub fn set_up(configuration: &Configuration, directory: &TemporaryDirectory) -> anyhow::Result<Arc<Stage>> {
    let buckets: Vec<Arc<Bucket>> =
        (1..=configuration.windows.len()).map(|number| Bucket::new(&format!("place-{number}"))).collect();
    for (bucket, unconditional) in buckets.iter().zip(&configuration.unconditional) {
        bucket.change_faults(|faults| {
            faults.unconditional = *unconditional;
            faults.latency = Duration::from_millis(1)..Duration::from_millis(8);
        });
    }
    // The newest transaction may still be in the WAL, after the previous one.
    let loads = if configuration.is_about_links() { 2 * u64::from(slow_links::LARGEST) } else { 0 };
    put_up(configuration, Cluster::new(configuration, buckets, "node"), |number| {
        let machine = world::current().add_machine(&format!("application-{number}"));
        let crowd = number.checked_sub(configuration.hosts + 1).map(|index| configuration.crowd[index]);
        let (prefix, count) = crowd.map_or(("host-", configuration.databases), |count| (CROWD, count));
        let names = (1..=count).map(|database| format!("{prefix}{number}/app-{database}").parse());
        let options = ApplicationOptions {
            databases: names.collect::<Result<_, _>>()?,
            disruptive: configuration.has(FaultFamily::Applications),
            in_turns: crowd.is_some(),
            wal_limit: configuration.agent_sizes.wal_bytes + loads,
        };
        Ok(Arc::new(Application::new(machine, directory, &options)?))
    })
}

/// Sets up another cluster with the same configuration in place of `lost`. The addresses of its nodes start with
/// `nodes`. `application` creates its applications from the previous ones. No faults strike it.
///
/// # Errors
/// The error of `application`.
pub(super) fn set_up_again(
    lost: &Stage,
    nodes: &str,
    application: impl Fn(&Host) -> anyhow::Result<Arc<Application>>,
) -> anyhow::Result<Arc<Stage>> {
    let sizes = BTreeSet::from([FaultFamily::SmallSizes, FaultFamily::ShortHistory]);
    let families = lost.configuration.families.intersection(&sizes).copied().collect();
    let configuration = Configuration { families, crowd: Vec::new(), ..lost.configuration.clone() };
    let cluster = Cluster::new(&configuration, lost.cluster.buckets().to_vec(), nodes);
    let stage = put_up(&configuration, cluster, |number| application(&lost.hosts[number - 1]))?;
    Ok(with_liar_of(lost, stage))
}

/// Sets up other hosts for the cluster of `stage`, with copies of its databases.
///
/// # Errors
/// If a database cannot be copied.
pub(super) fn set_up_other_hosts(stage: &Stage, directory: &TemporaryDirectory) -> anyhow::Result<Arc<Stage>> {
    let other = put_up(&stage.configuration, stage.cluster.clone(), |number| {
        let machine = world::current().add_machine("other-application");
        Ok(Arc::new(stage.hosts[number - 1].application.copy(machine, directory)?))
    })?;
    Ok(with_liar_of(stage, other))
}

/// The history goes on at the same destinations, with whatever one of them has lost of it.
fn with_liar_of(earlier: &Stage, stage: Arc<Stage>) -> Arc<Stage> {
    (0..earlier.cluster.buckets().len())
        .filter(|index| earlier.is_liar(*index))
        .for_each(|index| stage.set_liar(index));
    stage
}

fn put_up(
    configuration: &Configuration,
    cluster: Arc<Cluster>,
    application: impl Fn(usize) -> anyhow::Result<Arc<Application>>,
) -> anyhow::Result<Arc<Stage>> {
    let world = world::current();
    let mut hosts = Vec::new();
    for number in 1..=configuration.hosts + configuration.crowd.len() {
        let application = application(number)?;
        hosts.push(Host::new(application, cluster.clone(), configuration.agent_sizes.clone(), number));
    }
    let crowd = hosts.split_off(configuration.hosts);
    let operator = Operator::new(world.add_machine("operator"), world.add_machine("operator-interrupted"));
    let administrator = Administrator::new(world.add_machine("administrator"));
    let foreign_host = ForeignHost::new(world.add_machine("stranger"));
    Ok(Stage::new(configuration.clone(), cluster, hosts, crowd, operator, administrator, foreign_host))
}
