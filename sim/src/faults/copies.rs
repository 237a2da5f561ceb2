//! Old copies of databases: a host's disk is rolled back to a snapshot, or another host has an old copy.

use std::sync::Arc;

use seawall_agent::DatabaseConfig;

use super::hosts::any_host;
use super::{draw, strike, wait};
use crate::application::copying::Copying;
use crate::application::machine::MachineDeath;
use crate::application::source::Source;
use crate::application::sqlite::SourceError;
use crate::application::unsynced::Unsynced;
use crate::stage::{Host, Stage};
use crate::world;

/// Introduces one old copy after another.
pub(super) async fn turn_up(stage: Arc<Stage>) {
    loop {
        wait(2_000..12_000).await;
        let host = any_host(&stage);
        let turned_up = if draw(|random| random.chance(0.5)) {
            at_home(&stage, &host).await
        } else {
            elsewhere(&stage, &host).await
        };
        if let Err(error) = turned_up {
            world::current().violate("the simulator can copy a database", error.to_string());
        }
    }
}

/// Rolls a virtual machine back to a snapshot. The cluster must follow it without help.
async fn at_home(stage: &Stage, host: &Host) -> Result<(), SourceError> {
    let snapshot = host.application.remains(MachineDeath::Rollback)?;
    wait(500..15_000).await;
    let _alone = host.at_work.lock().await;
    strike(stage, "host-rolled-back", || host.application.machine().to_string());
    host.leave(&snapshot)?;
    wait(100..5_000).await;
    host.start_application();
    host.start_agent(false);
    Ok(())
}

/// Another host ships an old copy, with or without the original host's agent running.
async fn elsewhere(stage: &Stage, host: &Host) -> Result<(), SourceError> {
    let sources = host.application.sources();
    let source = &sources[draw(|random| random.index(sources.len()))];
    let name = source.name().clone();
    // The first copy that a cluster sees is as good as any other.
    if !host.acknowledgements.all().iter().any(|acknowledged| acknowledged.database == name) {
        return Ok(());
    }
    let ways = [Copying::Plain, Copying::Duplicate, Copying::Snapshot, Copying::Snapshot];
    let (mut alone, copying) = draw(|random| (random.chance(0.5), ways[random.index(ways.len())]));
    // A copy is as good as its original until that goes on, and again if a fault takes the original back.
    let _at_work = host.at_work.lock().await;
    stage.foreign_host.kill_agent();
    let path = host.application.copy_elsewhere(source)?;
    // Not every file system has attributes.
    let _ = copying.note(source.path(), &path);
    let unsynced = Unsynced::from_now(source.path());
    if !has_gone_on(host, source).await {
        return Ok(());
    }
    // A power cut at this moment may leave the same content, with a later note.
    if copying == Copying::Snapshot && unsynced.is_some_and(Unsynced::is_still) {
        let _ = copying.note(source.path(), &path);
        alone = true;
    }
    strike(stage, "old-copy-elsewhere", || format!("`{name}`, alone: {alone}, {copying:?}"));
    if alone {
        host.kill_agent();
        host.kill_second_agent();
    }
    stage.ship_elsewhere(DatabaseConfig { path, name, take_over: draw(|random| random.chance(0.7)) });
    wait(500..8_000).await;
    stage.foreign_host.kill_agent();
    if alone {
        host.start_agent(false);
    }
    Ok(())
}

/// Waits a while for the acknowledgement of a state that `source` has not had so far, and says whether there was one.
async fn has_gone_on(host: &Host, source: &Source) -> bool {
    let states = source.with_history(|history| history.states().len());
    let is_new = |checksum| source.with_history(|history| history.find(checksum).first().copied()) >= Some(states);
    for _ in 0..50 {
        wait(50..150).await;
        if host.handle(source.name()).is_some_and(|database| is_new(database.status().head.checksum)) {
            return true;
        }
    }
    false
}
