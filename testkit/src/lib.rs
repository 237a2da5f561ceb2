//! Shared test utilities.
#![allow(clippy::unwrap_used, clippy::new_without_default, reason = "this crate is only for tests")]

pub mod disk;
pub mod golden;
#[cfg(feature = "databases")]
pub mod history;
#[cfg(feature = "databases")]
pub mod model;
pub mod random;
