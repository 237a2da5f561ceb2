//! Captures and ships real databases, written by real applications.
#![allow(clippy::disallowed_methods, clippy::unwrap_used, unreachable_pub)]

mod capture;
mod generations;
mod interference;
mod lives;
mod resuming;
mod shipping;
mod support;
mod torture;
mod two_clusters;
