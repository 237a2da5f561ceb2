//! Shipping: one task per database, from its capture to the leader's acknowledgement.

mod answers;
mod attend;
mod cluster;
mod cluster_error;
mod config;
mod driver;
mod end;
mod keeper;
mod local_copy;
mod note;
mod outbox;
mod refresh_clock;
mod refusal;
mod report;
mod resting_file;
mod session;
mod shared;
mod source;
mod waiting;

pub(crate) use attend::attend;
pub(crate) use cluster::Cluster;
pub(crate) use config::DriverConfig;
pub(crate) use driver::Driver;
pub(crate) use keeper::Keeper;
pub(crate) use refresh_clock::refresh_clock;
pub(crate) use resting_file::RestingFile;
pub(crate) use shared::Shared;
