//! A whole node, without its configuration file: what it does with the replicated log ([`fanout`], [`restore`],
//! [`verification`]), whether the databases are safe ([`health`]), its interfaces ([`service`], [`http`]), and who may
//! use them ([`security`]).

pub mod backup;
pub mod config;
mod failures;
pub mod fanout;
mod gauges;
pub mod health;
pub mod http;
pub mod node;
mod readiness;
pub mod restore;
pub mod security;
pub mod service;
mod socket;
pub mod verification;
