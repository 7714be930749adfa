//! # The interface between the harness and a cluster under test
//!
//! The harness invokes operations and injects faults; the targets run the cluster, simulated or real. Both
//! depend on this crate and not on each other.

mod abilities;
mod cluster;
mod error;
#[doc(hidden)]
pub mod internal;
mod membership;
mod redirect;
mod roles;
mod system;

pub use abilities::Abilities;
pub use cluster::{ClockReading, Cluster, ClusterEvent, Orchestration, Records, ResourceUsage, SentMessage};
pub use error::HarnessError;
pub use membership::{MembershipController, MembershipInterface, MembershipStep, Roster};
pub use redirect::Redirect;
pub use roles::Roles;
pub use system::{
    Addresses, BoxFuture, CLIENT_LOG, Client, ClockTimes, Connecting, Framing, NodeCommand, NodeConfig,
    NodeStatus, OWN_HOSTS_FILE, OwnRestart, OwnStep, Ports, System,
};
#[doc(hidden)]
pub use system::{HOSTS_FILE, RESOLVER_FILE};
