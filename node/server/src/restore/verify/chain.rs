//! Proves one state of a place from the hashes of its pages, along the same chain as a restore.

use seawall_host::probe::mutant;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Position, Txid};
use seawall_proto::state::StateProof;

use super::super::plan::Plan;
use super::super::read_ahead::{Broken, ReadAhead, ReadLimits};
use super::super::source::{RestoreSource, SourceError, SourceObject};
use super::prove::Reading;

/// How much to read ahead. A background verification keeps that in memory, and 8 bytes for each page.
const LIMITS: ReadLimits = ReadLimits { parts: 2, part_bytes: 1 << 20 };

/// A state that was reached and proven.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reached {
    /// The state.
    pub position: Position,
    /// The objects that were read and proven to their ends, as indexes.
    pub whole: Vec<usize>,
    /// Bytes read.
    pub bytes: u64,
}

/// Why a chain does not lead where it should.
#[derive(Clone, Debug)]
pub struct ChainFault {
    /// The object at which it breaks, as an index.
    pub object: usize,
    /// What is wrong with it.
    pub cause: FaultCause,
}

/// What is wrong with an object of a chain.
#[derive(Clone, Debug)]
pub enum FaultCause {
    /// Its content does not match its name, or does not lead to the right state.
    Damaged(String),
    /// It could not be read.
    Source(SourceError),
}

/// Follows `plan` through `objects` without writing anything. Each step must continue the state before it, and end with
/// the checksum that its transaction, its object's name and, if possible, `known` say. The last object is proven to its
/// end, even beyond the target.
///
/// # Errors
/// [`ChainFault`] with the object at fault.
pub async fn prove_chain(
    source: &dyn RestoreSource,
    objects: &[SourceObject],
    plan: &Plan,
    known: &(dyn Fn(Txid) -> Option<Checksum> + Send + Sync),
) -> Result<Reached, ChainFault> {
    if mutant("verification-trusts-names") {
        let position = Position { txid: plan.target, checksum: Checksum::EMPTY };
        return Ok(Reached { position, whole: plan.steps.iter().map(|step| step.object).collect(), bytes: 0 });
    }
    let mut reached =
        Reached { position: Position { txid: Txid::NONE, checksum: Checksum::EMPTY }, whole: Vec::new(), bytes: 0 };
    let chain = plan.steps.iter().map(|step| &objects[step.object]);
    let mut ahead = ReadAhead::start(source, chain, LIMITS);
    let mut state = StateProof::empty();
    for (number, step) in plan.steps.iter().enumerate() {
        let object = &objects[step.object];
        let fault = |cause| ChainFault { object: step.object, cause };
        let damaged = |cause: String| fault(FaultCause::Damaged(cause));
        let is_last = number + 1 == plan.steps.len();
        let leaves_early = step.until < object.name.last && !is_last;
        let mut reading = Reading::of(state);
        let mut passed = None;
        'object: loop {
            let batch = ahead.next(number).await;
            let batch = batch.ok_or_else(|| damaged("reading it stopped without an error".to_owned()))?;
            reached.bytes += batch.read as u64;
            for event in batch.events {
                let Some(transaction) = reading.take(object, event).map_err(damaged)? else { continue };
                if transaction.txid != step.until {
                    continue;
                }
                let checksum = transaction.checksum_after;
                if let Some(logged) = known(step.until).filter(|logged| *logged != checksum) {
                    let cause = format!("checksum {checksum} after txid {}, but the cluster has {logged}", step.until);
                    return Err(damaged(cause));
                }
                passed = Some(checksum);
                if leaves_early {
                    break 'object;
                }
            }
            match batch.end {
                None => {}
                Some(Ok(())) => {
                    reached.whole.push(step.object);
                    break;
                }
                Some(Err(Broken::Source(error))) => return Err(fault(FaultCause::Source(error))),
                Some(Err(Broken::Content(error))) => return Err(damaged(error.to_string())),
            }
        }
        let (Some(checksum), Some(after)) = (passed, reading.into_state()) else {
            return Err(damaged(format!("it does not lead to txid {}", step.until)));
        };
        reached.position = Position { txid: step.until, checksum };
        state = after;
    }
    Ok(reached)
}
