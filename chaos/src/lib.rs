//! The chaos harness. It runs real processes on separate hosts, with real SQLite applications and real destinations,
//! and injects faults. It records everything that is promised, and judges the history at the end.
//!
//! `cargo run --release -p chaos -- run` plays scenarios; `docs/chaos.md` says what they do and how to read a verdict.

#![forbid(unsafe_code)]

mod advice;
pub mod application;
pub mod cli;
pub mod destination;
pub mod disk;
mod finale;
pub mod history;
pub mod journal;
mod logs;
mod machines;
pub mod net;
mod operate;
mod operator;
mod play;
pub mod process;
mod process_table;
mod restoration;
pub mod run;
pub mod scenario;
pub mod service;
pub mod stage;
pub mod tool;
mod tools;
pub mod verdict;
pub mod watch;
