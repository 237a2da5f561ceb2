//! Raft. No openraft type leaves this folder.

mod backlog;
mod blobs;
mod bootstrap;
mod change_counter;
mod changes;
mod clocks;
mod cluster_health;
mod cluster_time;
mod committed_marks;
mod confirmed_entries;
mod driver;
mod election_timeout;
mod elections;
#[cfg(fuzzing)]
pub mod fuzzing;
mod holdings;
mod identity;
mod inspect;
mod joint_change;
mod leader_transfer;
mod lent_stream;
mod live_state;
mod log_adapter;
mod log_pin;
mod membership;
mod network;
mod node_ids;
mod own_entry;
mod payloads;
mod peer_service;
mod position_pruner;
mod propose_error;
mod proposer;
mod read_index;
mod recover;
mod refound;
mod refusals;
mod replica;
pub mod runtime;
mod snapshot;
mod space;
mod start;
mod state_machine;
mod transfers;
pub mod types;
mod watch_membership;
mod wire;
mod witness;

pub use changes::Changes;
pub use inspect::{Ballot, InspectedMembership, RaftInspection};
pub use log_pin::LogPin;
pub use membership::{KnownMembership, MemberProgress, StepError};
pub use node_ids::{IdStatus, NodeIds};
pub use propose_error::ProposeError;
pub use recover::{RecoverError, Survivor};
pub use refound::{nodes_with_data, refound};
pub use replica::{DatabaseSizes, Replica};
pub use space::{ClusterSpace, Report};
pub use start::{ConfiguredNode, Consensus, ConsensusOptions, ReleasedLog, StartError, Started};

/// openraft, as Seawall runs it.
type Raft = openraft::Raft<types::TypeConfig, state_machine::StateMachine>;
