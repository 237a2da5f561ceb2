//! Tests the crate and its program from outside, with real processes, real servers and whole clusters.
//!
//! All tests are in one program, because each program must be compiled and linked with the whole node, which takes half
//! a minute on a slow machine.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::unwrap_used, unreachable_pub)]
// Without the feature `remote`, helpers of some destinations' tests are unused.
#![cfg_attr(not(feature = "remote"), allow(dead_code))]

mod agents_watched;
mod alerts;
mod backup_verification;
mod bad_input;
mod base_objects;
mod brief_connections;
mod cli_commands;
mod cluster_hydration;
mod cluster_operations;
mod cluster_recovery;
mod cluster_recovery_returns;
mod config_files;
mod config_schema;
mod consensus_cluster;
mod copies;
mod copies_at_start;
mod database_removal;
mod destination_contract;
#[cfg(feature = "remote")]
mod destination_odd_stores;
mod disaster_page;
mod disk_space;
mod encrypted_destinations;
mod encrypted_golden;
mod encrypted_losses;
mod end_to_end;
mod end_to_end_s3;
mod fanout_detach;
mod fanout_difference;
mod fanout_history;
#[cfg(feature = "remote")]
mod fanout_s3;
mod fanout_uploads;
mod fleets;
mod good_parent;
mod greedy_callers;
mod health;
mod json_output;
mod litestream_import;
mod local_commands;
mod log_crash;
mod log_file;
mod lost_machines;
mod machines;
mod many_deploys;
mod new_clusters;
mod one_machine;
mod one_machine_losses;
mod patterns;
mod quotas;
mod reload;
mod renamed_databases;
mod restore_follow;
mod restore_from_cluster;
#[cfg(feature = "remote")]
mod restore_memory;
mod restore_sources;
mod restored_copies;
mod security_limits;
mod security_revocation;
mod security_tls;
mod security_tokens;
mod status_page;
mod support;
mod take_over;
mod vanishing_disks;
mod wal_mode;
mod which_cluster;
mod whole_destinations;
mod witness;
