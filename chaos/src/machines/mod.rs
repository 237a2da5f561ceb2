//! Machines with `seawall run`, which is node and agent in one process and starts the application (`docs/machines.md`).
//! They are what comes and goes here; what was promised has to outlast them.

mod deploys;
mod lists;
mod machine;
mod mistakes;
mod views;

use std::fs;
use std::io;
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::history::{Event, Wanted};
use crate::journal::{self, SourceCopy};
use crate::logs::{Said, said};
use crate::play::Say;
use crate::restoration::Restore;
use crate::scenario::Machines;
use crate::stage::Stage;
use crate::tool::Source;

use deploys::Deploys;
use lists::Lists;
pub(crate) use lists::{are_members, keys_of};
use machine::Machine;

/// Where their disks and logs are in a run's directory.
const DIRECTORY: &str = "machines";

/// Changes the machines for as long as `span`, as the scenario says and `seed` decides, and compares what they leave
/// with what can be restored.
///
/// # Errors
/// The harness itself fails at something.
pub(crate) fn play(stage: &Stage, machines: Machines, seed: u64, span: Duration, say: Say<'_>) -> anyhow::Result<()> {
    let (rng, began) = (StdRng::seed_from_u64(seed), Instant::now());
    let (last, others) = match machines {
        Machines::Deployed => {
            let mut deploys = Deploys::begin(stage, rng)?;
            while began.elapsed() < span {
                deploys.deploy(say)?;
            }
            (deploys.finish(say)?, Vec::new())
        }
        Machines::Listed => {
            let mut lists = Lists::begin(stage, rng)?;
            while began.elapsed() < span {
                lists.step(say)?;
            }
            lists.finish(say)?
        }
        Machines::Mistaken => (mistakes::play(stage, span, say)?, Vec::new()),
    };
    say("restoring");
    restore(stage, &last, &others)?;
    others.iter().for_each(|machine| machine.service.stop());
    drop((last, others));
    Ok(read_logs(stage)?)
}

/// Restores the newest state from each destination, and from the machines that still run, and compares it with what the
/// `last` one left that wrote.
fn restore(stage: &Stage, last: &Machine, others: &[Machine]) -> anyhow::Result<()> {
    let database = &last.syncs.database;
    let copy = SourceCopy::new(&last.database(), stage.scratch())?;
    let journal = journal::inspect(copy.path())?;
    let chains = (1..=journal.seq).filter_map(|seq| journal.chain_at(seq)).collect();
    stage.recorder().record(Event::JournalAtRest { database: database.clone(), chains });
    let mut sources: Vec<(String, Source)> = stage
        .destinations()
        .iter()
        .map(|destination| (destination.name().to_owned(), destination.source(database)))
        .collect();
    if let Some(machine) = others.first() {
        let arguments = vec!["--config".into(), machine.configuration().into(), "--database".into(), database.into()];
        sources.push(("any".to_owned(), Source { arguments, environment: Vec::new() }));
    }
    for (origin, source) in sources {
        let (database, copy) = (database.clone(), Some(copy.path().to_owned()));
        Restore { database, origin, source, wanted: Wanted::default(), at_rest: true, copy }.carry_out(stage)?;
    }
    Ok(())
}

/// What programs said in their logs that they must never say.
fn read_logs(stage: &Stage) -> io::Result<()> {
    for entry in fs::read_dir(stage.directory().join(DIRECTORY))? {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != "log") {
            continue;
        }
        let process = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        for line in String::from_utf8_lossy(&fs::read(&path)?).lines() {
            if let Some(Said::Complaint(line)) = said(line) {
                stage.recorder().record(Event::Complained { process: process.clone(), line });
            }
        }
    }
    Ok(())
}
