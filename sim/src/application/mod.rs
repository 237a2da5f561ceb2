//! Applications: random workloads on real SQLite databases, their true history, and the ways in which their machines
//! die.

pub mod copying;
pub mod directory;
pub(crate) mod files;
pub mod history;
mod life;
pub mod machine;
pub mod profile;
mod program;
pub mod replacement;
pub mod source;
pub mod sqlite;
mod transactions;
mod undisturbed;
pub mod unsynced;
mod workload;

pub use program::{Application, ApplicationOptions, ApplicationRemains};

#[cfg(test)]
mod capture_tests;
