//! The tasks of an application on one database: writers, and readers with long transactions.

use std::sync::Arc;
use std::time::Duration;

use rusqlite::Connection;
use seawall_host::time::sleep;

use super::files;
use super::life::Life;
use super::profile::Action;
use super::source::Source;
use super::sqlite::{self, SourceError};
use super::transactions;
use super::undisturbed;
use crate::random::Random;
use crate::world;

/// The pause before a writer retries after it found the database locked.
const RETRY: std::ops::Range<Duration> = Duration::from_micros(200)..Duration::from_millis(3);
/// How often it retries before it does something else.
const ATTEMPTS: u32 = 50;
/// One in this many commits is followed by an operator's backup.
const BACKUPS: u64 = 25;
/// Writers that flood do so once in their life, after one in this many transactions.
const FLOODS: u64 = 150;
const FLOOD: std::ops::Range<u64> = 30..60;
/// The maximum pause between two transactions of a flood.
const FLOOD_PAUSE: Duration = Duration::from_millis(10);

/// Of databases that are mostly idle, one in this many is ever written.
const USED: usize = 10;
/// The pause before the next one is opened. The agent waits up to 20 ms of real time each time that a file has changed.
const VISIT_PAUSE: std::ops::Range<Duration> = Duration::from_secs(1)..Duration::from_secs(6);
/// The pause after each transaction in an open one.
const OPEN_FOR: std::ops::Range<Duration> = Duration::ZERO..Duration::from_millis(300);

/// Opens the database and applies its profile. Waits as long as the database is locked.
async fn open(source: &Source, random: &mut Random) -> Result<Connection, SourceError> {
    loop {
        let connection = source.open()?;
        match transactions::prepare(&connection, source.profile()) {
            Ok(()) => {
                source.found(&connection)?;
                return Ok(connection);
            }
            Err(SourceError::Busy) => {
                drop(connection);
                let pause = random.duration(RETRY);
                sleep(pause).await;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Writes until the life ends.
pub(super) async fn write(source: Arc<Source>, life: Arc<Life>, mut random: Random) {
    if let Err(error) = write_on(&source, &life, &mut random).await {
        failed(&source, &error);
    }
}

/// Reads for long times until the life ends.
pub(super) async fn read(source: Arc<Source>, life: Arc<Life>, mut random: Random) {
    if let Err(error) = read_on(&source, &life, &mut random).await {
        failed(&source, &error);
    }
}

/// Writes to one database after another until the life ends, and closes each before it opens the next.
pub(super) async fn write_in_turns(sources: Vec<Arc<Source>>, life: Arc<Life>, mut random: Random) {
    let used = sources.len().div_ceil(USED);
    while !life.is_ending() {
        let source = &sources[random.index(used)];
        if let Err(error) = visit(source, &life, &mut random).await {
            return failed(source, &error);
        }
        let pause = random.duration(VISIT_PAUSE);
        life.rest(pause).await;
    }
}

async fn visit(source: &Source, life: &Life, random: &mut Random) -> Result<(), SourceError> {
    let mut connection = open(source, random).await?;
    for _ in 0..random.range(1..4) {
        match step(source.profile().choose(random), &mut connection, source, random).await {
            Ok(()) | Err(SourceError::Busy) => {}
            Err(error) => return Err(error),
        }
        let pause = random.duration(OPEN_FOR);
        life.rest(pause).await;
    }
    drop(connection);
    // Closing it has merged the WAL into the file.
    world::current().touched(source.path());
    Ok(())
}

/// The application is part of the simulator, so a failure is a defect of the simulator, or of something that an agent
/// did to the database.
pub(super) fn failed(source: &Source, error: &SourceError) {
    disturbed(source, &format!("an application failed: {error}"));
}

fn disturbed(source: &Source, what: &str) {
    world::current().violate("the application is left alone", format!("`{}`: {what}", source.name()));
}

async fn write_on(source: &Source, life: &Life, random: &mut Random) -> Result<(), SourceError> {
    let mut connection = open(source, random).await?;
    let profile = source.profile();
    let (mut floods, mut flood) = (profile.floods, 0);
    loop {
        let (pause, action) = if flood > 0 {
            flood -= 1;
            (random.duration(Duration::ZERO..FLOOD_PAUSE), Action::Rewrite)
        } else {
            if floods && random.below(FLOODS) == 0 {
                (floods, flood) = (false, random.range(FLOOD));
            }
            (profile.draw_pause(random), profile.choose(random))
        };
        life.rest(pause).await;
        if life.is_ending() {
            break;
        }
        for _ in 0..ATTEMPTS {
            match step(action, &mut connection, source, random).await {
                Ok(()) => break,
                Err(SourceError::Busy) => {
                    undisturbed::check_locked(profile, action).unwrap_or_else(|error| disturbed(source, &error));
                    let pause = random.duration(RETRY);
                    sleep(pause).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
    sqlite::checkpoint_on_close(&connection, life.ends_in_order())?;
    drop(connection);
    // The last connection may have checkpointed when it closed.
    world::current().touched(source.path());
    Ok(())
}

async fn step(
    action: Action,
    connection: &mut Connection,
    source: &Source,
    random: &mut Random,
) -> Result<(), SourceError> {
    if action == Action::LongTransaction {
        transactions::begin(connection)?;
        let outcome = long_transaction(connection, random).await;
        if !matches!(outcome, Ok(true)) {
            transactions::roll_back(connection);
            return outcome.map(|_| ());
        }
        committed(source, connection)?;
    } else if transactions::run(action, connection, source.profile(), random)? {
        committed(source, connection)?;
    } else {
        world::current().touched(source.path());
        return Ok(());
    }
    if random.below(BACKUPS) == 0 {
        source.back_up(connection)?;
    }
    Ok(())
}

fn committed(source: &Source, connection: &Connection) -> Result<(), SourceError> {
    source.committed(connection)?;
    let wal = files::length(&files::sidecar(source.path(), "-wal"))?;
    let judged = undisturbed::check_wal(source.profile(), wal, source.wal_limit());
    judged.unwrap_or_else(|error| disturbed(source, &error));
    Ok(())
}

/// Makes changes in several steps inside an open transaction, and usually commits in the last one. Returns whether it
/// did.
async fn long_transaction(connection: &mut Connection, random: &mut Random) -> Result<bool, SourceError> {
    for _ in 0..random.range(2..6) {
        for _ in 0..random.range(1..6) {
            transactions::change(connection, random)?;
        }
        let pause = random.duration(Duration::from_millis(1)..Duration::from_millis(120));
        sleep(pause).await;
    }
    if random.chance(0.2) {
        return Ok(false);
    }
    transactions::commit(connection)?;
    Ok(true)
}

async fn read_on(source: &Source, life: &Life, random: &mut Random) -> Result<(), SourceError> {
    let connection = open(source, random).await?;
    while !life.is_ending() {
        let pause = random.duration(Duration::from_millis(100)..Duration::from_secs(8));
        life.rest(pause).await;
        match connection.execute_batch("BEGIN; SELECT count(*) FROM item").map_err(SourceError::from) {
            Ok(()) | Err(SourceError::Busy) => {}
            Err(error) => return Err(error),
        }
        let longest = if random.chance(0.1) { 10_000 } else { 500 };
        let held = random.duration(Duration::from_millis(1)..Duration::from_millis(longest));
        life.rest(held).await;
        transactions::roll_back(&connection);
    }
    sqlite::checkpoint_on_close(&connection, life.ends_in_order())
}
