//! Watches a run: requests promises, asks for health, samples resources, and supervises processes.

mod health;
mod samples;
mod stopper;
mod supervisor;
mod syncs;

pub(crate) use health::{HealthWatch, Question};
pub use samples::sample;
pub use stopper::Stopper;
pub use supervisor::supervise;
pub use syncs::Syncs;
