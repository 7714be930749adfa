//! # Sans-IO protocol cores
//!
//! A core receives inputs (messages, requests, timer ticks) and returns an ordered list of effects. It uses
//! no clock, thread, socket, disk or source of randomness except what the caller passes in. So the simulator
//! and the reference node run the same code, and every run can be reproduced exactly.

pub mod abd;
mod bug;
pub mod catalog;
pub mod commit;
#[cfg(test)]
mod commit_costs;
pub mod gossip;
mod journal;
pub mod multipaxos;
mod names;
pub mod notation;
pub mod paxos;
pub mod paxos_commit;
pub mod primary_backup;
mod protocol;
mod quorum;
pub mod raft;
pub mod rpc;
pub mod sharded;
mod store;
pub mod stored;
pub mod three_phase;
pub mod two_phase;
mod variant;
pub mod viewstamped;
pub mod wire;
pub mod zab;

pub use bug::Bug;
pub use journal::Journal;
pub use names::{commits_across_nodes, is_leaderless, name_in_catalog};
pub use protocol::{
    ClusterInvariants, Compaction, Effect, Input, LockChange, Options, Protocol, RequestId, Role, Status,
    Timing,
};
pub use quorum::majority;
pub use store::{Bank, ClockReading, Store};
pub use variant::Variant;
