//! How a restore ended, for people and programs.

use std::path::Path;

use indicatif::BinaryBytes;
use schemars::JsonSchema;
use seawall_server::restore::{Estimate, Outcome, PlannedObject, Restored, show_time};
use serde::Serialize;

use super::counted;
use super::restore_sources::show_place;

/// An outcome, as printed.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum OutcomeView {
    Restored {
        database: String,
        /// The generation that committed the state.
        generation: String,
        txid: u64,
        checksum: String,
        time: String,
        size_bytes: u64,
        sources: Vec<String>,
        duration_seconds: f64,
    },
    /// With --dry-run.
    Planned { database: String, txid: u64, objects: Vec<ObjectView>, size_bytes: u64, estimate: Option<EstimateView> },
    /// Nothing was to be restored.
    Nothing { database: String, restored: bool, reason: &'static str },
    /// One of many that failed.
    Failed { database: String, restored: bool, error: String },
}

/// How long a restore would take, and the sample that this estimate is based on.
#[derive(Serialize, JsonSchema)]
pub(super) struct EstimateView {
    duration_seconds: f64,
    bytes_per_second: u64,
    sampled_bytes: u64,
}

impl From<&Estimate> for EstimateView {
    fn from(estimate: &Estimate) -> Self {
        Self {
            duration_seconds: estimate.duration.as_secs_f64(),
            bytes_per_second: estimate.bytes_per_second,
            sampled_bytes: estimate.sampled,
        }
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ObjectView {
    source: String,
    object: String,
    size_bytes: u64,
    /// The txid of the state that it leads to.
    until: u64,
}

impl From<&PlannedObject> for ObjectView {
    fn from(planned: &PlannedObject) -> Self {
        Self {
            source: planned.object.origin.to_string(),
            object: planned.object.name.to_string(),
            size_bytes: planned.object.size,
            until: planned.until.0,
        }
    }
}

const DATABASE_EXISTS: &str = "the output exists";
const NOTHING_THERE: &str = "the source has no backup of this database";

impl OutcomeView {
    pub(super) fn new(database: &str, outcome: &Outcome) -> Self {
        let database = database.to_owned();
        match outcome {
            Outcome::Restored(Restored { position, note, time, size, sources, duration }) => Self::Restored {
                database,
                generation: note.generation().unwrap_or_default().to_string(),
                txid: position.txid.0,
                checksum: position.checksum.to_string(),
                time: show_time(*time),
                size_bytes: *size,
                sources: sources.clone(),
                duration_seconds: duration.as_secs_f64(),
            },
            Outcome::Planned { txid, objects, estimate } => Self::Planned {
                database,
                txid: txid.0,
                objects: objects.iter().map(Into::into).collect(),
                size_bytes: objects.iter().map(|planned| planned.object.size).sum(),
                estimate: estimate.as_ref().map(Into::into),
            },
            Outcome::DatabaseExists => Self::Nothing { database, restored: false, reason: DATABASE_EXISTS },
            Outcome::NothingToRestore => Self::Nothing { database, restored: false, reason: NOTHING_THERE },
        }
    }

    /// One that failed, among others.
    pub(super) fn failed(database: &str, error: &str) -> Self {
        Self::Failed { database: database.to_owned(), restored: false, error: error.to_owned() }
    }
}

/// An outcome in lines for people.
pub(super) fn show(database: &str, output: &Path, outcome: &Outcome) -> Vec<String> {
    match outcome {
        Outcome::Restored(Restored { position, time, size, sources, duration, .. }) => vec![format!(
            "{database} restored to {}: txid {} from {} ({}, read from {} in {:.1} s)",
            output.display(),
            position.txid,
            show_time(*time),
            BinaryBytes(*size),
            sources.iter().map(|source| show_place(source)).collect::<Vec<_>>().join(" and "),
            duration.as_secs_f64(),
        )],
        Outcome::Planned { txid, objects, estimate } => {
            let bytes: u64 = objects.iter().map(|planned| planned.object.size).sum();
            let count = counted(objects.len() as u64, "object");
            let head = format!("{database} txid {txid}: {count}, {bytes} bytes");
            let lines = objects.iter().map(|planned| {
                let object = &planned.object;
                format!(
                    "  {} from {} up to txid {}, {} bytes",
                    object.name,
                    show_place(&object.origin),
                    planned.until,
                    object.size
                )
            });
            let tail = estimate.map(|Estimate { sampled, bytes_per_second, duration, .. }| {
                let (seconds, rate) = (duration.as_secs_f64(), bytes_per_second as f64 / 1e6);
                format!("about {seconds:.1} s: the first {sampled} bytes came at {rate:.1} MB/s")
            });
            std::iter::once(head).chain(lines).chain(tail).collect()
        }
        Outcome::DatabaseExists => vec![format!("{database}: nothing restored, {DATABASE_EXISTS}")],
        Outcome::NothingToRestore => vec![format!("{database}: nothing restored, {NOTHING_THERE}")],
    }
}
