//! Agents that are killed, restart and compete, applications and hosts that die, and databases that are replaced.

use std::sync::Arc;
use std::time::Duration;

use seawall_host::net::ChannelOptions;
use seawall_host::time;
use seawall_server::restore::ClusterSource;

use super::{draw, strike, wait};
use crate::application::machine::MachineDeath;
use crate::application::replacement::Replacement;
use crate::stage::{Host, Stage};
use crate::world;

pub(super) fn any_host(stage: &Stage) -> Arc<Host> {
    stage.hosts[draw(|random| random.index(stage.hosts.len()))].clone()
}

/// Kills and restarts agents while the application keeps writing, or starts a second agent that takes over from a
/// running one.
pub(super) async fn agents(stage: Arc<Stage>) {
    loop {
        wait(500..8_000).await;
        let host = any_host(&stage);
        let kind = draw(|random| random.below(12));
        if kind == 0 {
            race_of_claims(&stage, &host).await;
        } else if kind > 9 {
            image_read_slowly(&stage, &host).await;
        } else if kind < 3 {
            strike(&stage, "agent-cut-off", || host.agent_machine().to_string());
            world::current().network().reset(host.agent_machine());
        } else if kind < 7 {
            let midway = draw(|random| random.chance(0.5)) && a_commit_is_shipped(&host).await;
            strike(&stage, "agent-killed", || format!("{}, midway: {midway}", host.agent_machine()));
            host.kill_agent();
            let range = draw(|random| if random.chance(0.3) { 2_000..10_000 } else { 0..800 });
            wait(range).await;
            host.start_agent(draw(|random| random.chance(0.3)));
        } else {
            strike(&stage, "second-agent", || host.agent_machine().to_string());
            host.start_second_agent();
            wait(200..8_000).await;
            // Either the first agent stays, and its state no longer counts, or the second one is killed.
            if draw(|random| random.chance(0.5)) {
                host.kill_second_agent();
                host.start_agent(true);
            } else {
                host.kill_agent();
                wait(0..2_000).await;
                host.start_agent(true);
                wait(0..4_000).await;
                host.kill_second_agent();
            }
        }
    }
}

/// Waits until a commit has just been made and its parts are being shipped. Returns false if there was none for a
/// while.
async fn a_commit_is_shipped(host: &Host) -> bool {
    let commits = || host.application.sources().iter().map(|source| source.commits()).sum::<u64>();
    let before = commits();
    for _ in 0..300 {
        time::sleep(Duration::from_millis(10)).await;
        if commits() > before {
            wait(0..30).await;
            return true;
        }
    }
    false
}

/// Restarts two agents that both take over the same databases, as two supervisors would.
async fn race_of_claims(stage: &Stage, host: &Host) {
    let rounds = draw(|random| random.range(3..10));
    strike(stage, "claims-race", || format!("{rounds} rounds at {}", host.agent_machine()));
    for _ in 0..rounds {
        host.start_second_agent();
        wait(0..150).await;
        host.start_agent(true);
        wait(0..150).await;
    }
    host.kill_second_agent();
    host.start_agent(true);
}

/// Reads the leader's image of a database slowly, like an operator who asks for its state and then disconnects, or like
/// slow destinations that receive snapshots. The agent's stream breaks once the head has advanced.
async fn image_read_slowly(stage: &Stage, host: &Host) {
    let Some(leader) = stage.cluster.leader() else { return };
    let sources = host.application.sources();
    let source = sources[draw(|random| random.index(sources.len()))].clone();
    let slow = draw(|random| random.chance(0.5));
    strike(stage, "image-read-slowly", || format!("`{}` on node {}, slow places: {slow}", source.name(), leader + 1));
    let slow_down = |rate| {
        stage.cluster.buckets().iter().for_each(|bucket| bucket.change_faults(|faults| faults.bytes_per_second = rate));
    };
    if slow {
        slow_down(Some(draw(|random| random.range(4 << 10..16 << 10))));
        wait(1_000..10_000).await;
    } else {
        let (address, name) = (stage.cluster.nodes()[leader].address.clone(), source.name().clone());
        let inquiry = stage
            .operator
            .plan_restore(move || Arc::new(ClusterSource::new(vec![address], name, true, ChannelOptions::default())));
        let _ = time::timeout(Duration::from_secs(3), inquiry).await;
        wait(100..1_500).await;
    }
    world::current().network().reset(host.agent_machine());
    wait(500..8_000).await;
    if slow {
        slow_down(None);
    }
}

async fn end(host: &Host, in_order: bool) {
    if in_order {
        host.application.stop().await;
    } else {
        host.application.kill().await;
    }
}

/// For a while, only short-lived connections open the databases, like programs that run for a moment. The pauses are
/// long enough for agents to close the databases.
async fn visits(host: &Host) {
    for _ in 0..draw(|random| random.range(1..4)) {
        wait(8_000..25_000).await;
        host.start_application();
        wait(0..1_000).await;
        host.application.stop().await;
    }
}

/// Kills applications, alone or with their machine, and lets operators replace databases.
pub(super) async fn machines(stage: Arc<Stage>) {
    loop {
        wait(1_000..12_000).await;
        let host = any_host(&stage);
        let _alone = host.at_work.lock().await;
        match draw(|random| random.below(6)) {
            kind @ (0 | 5) => {
                let in_order = kind == 5;
                let name = if in_order { "application-stopped" } else { "application-killed" };
                strike(&stage, name, || host.application.machine().to_string());
                end(&host, in_order).await;
                if in_order && draw(|random| random.chance(0.4)) {
                    visits(&host).await;
                }
                wait(0..2_000).await;
                host.start_application();
            }
            1 => {
                let in_order = draw(|random| random.chance(0.5));
                let replacement = Replacement::ALL[draw(|random| random.index(Replacement::ALL.len()))];
                strike(&stage, "database-replaced", || format!("{replacement:?}, in order: {in_order}"));
                end(&host, in_order).await;
                let agent_too = draw(|random| random.chance(0.5));
                if agent_too {
                    host.kill_agent();
                    host.kill_second_agent();
                }
                wait(0..1_000).await;
                let source = host.application.sources()[0].clone();
                if let Err(error) = host.application.replace(&source, replacement) {
                    world::current().violate("the simulator can replace a database", error.to_string());
                }
                host.start_application();
                if agent_too {
                    host.start_agent(false);
                }
            }
            kind => {
                let death = if kind == 2 { MachineDeath::Reset } else { MachineDeath::PowerLoss };
                // A power failure takes back commits that were shipped, but that the application had not synced.
                if draw(|random| random.chance(0.6)) && a_commit_is_shipped(&host).await {
                    wait(5..200).await;
                }
                strike(&stage, "host-dies", || format!("{death:?} of {}", host.application.machine()));
                if let Err(error) = host.die(death) {
                    world::current().violate("a database survives its machine's death", error.to_string());
                }
                wait(100..5_000).await;
                if draw(|random| random.chance(0.5)) {
                    host.start_application();
                    host.start_agent(false);
                } else {
                    // The agent starts first, so it finds a database that nobody has written to since.
                    host.start_agent(false);
                    wait(0..1_000).await;
                    host.start_application();
                }
            }
        }
    }
}

/// Now and then, restarts an agent of the crowd, which then claims all of its databases at once.
pub(super) async fn crowds_return(stage: Arc<Stage>) {
    loop {
        wait(10_000..40_000).await;
        let host = stage.crowd[draw(|random| random.index(stage.crowd.len()))].clone();
        strike(&stage, "crowd-returns", || format!("{} databases", host.application.sources().len()));
        host.kill_agent();
        wait(0..5_000).await;
        host.start_agent(draw(|random| random.chance(0.5)));
    }
}

/// Runs every application with one agent, which may take over.
pub(super) async fn heal(stage: &Stage) {
    for host in stage.all_hosts() {
        host.kill_second_agent();
        host.start_application();
        host.application.resume();
        world::current().set_clock_rate(host.agent_machine(), 0);
        world::current().resume(host.agent_machine());
        host.start_agent(true);
    }
}
