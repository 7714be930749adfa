//! # The interface between the harness and a cluster under test
//!
//! The harness invokes operations and injects faults; the targets run the cluster, simulated or real. Both
//! depend on this crate and not on each other.

mod abilities;
mod cache;
mod cluster;
mod colours;
mod commands;
mod error;
mod life_cycle;
mod membership;
mod redirect;
mod responses;
mod roles;
mod status;
mod system;
mod trace;
mod zones;

pub use abilities::Abilities;
pub use cache::cache_folder;
pub use cluster::{
    Attention, ClockReading, Cluster, ClusterEvent, ClusterView, Facts, Orchestration, Readings, Records,
    ResourceUsage, SentMessage,
};
pub use colours::without_colours;
pub use commands::{
    Answer, Command, Commands, Content, Ending, Execution, Request, Session, SharedAnswer, StartChange,
};
pub use error::HarnessError;
pub use life_cycle::{AdminRequest, Manner};
pub use membership::{MembershipController, MembershipInterface, MembershipStep, Roster};
pub use redirect::{Memory, Redirect, Retry};
pub use responses::{CAS_MISMATCH, GRPC_FAILURES, TOO_LARGE, grpc_code, http_headers};
pub use roles::Roles;
pub use status::{Numbers, StatusRules};
pub use system::{
    AFTER_INIT, Addresses, BoxFuture, CLIENT_LOG, Calling, Client, ClockTimes, Connecting, Framing,
    HOSTS_FILE, NodeCommand, NodeConfig, NodeStatus, OWN_HOSTS_FILE, OwnRestart, OwnStep, Ports,
    RESOLVER_FILE, StatusLines, System, TASK_VARIABLE,
};
pub use trace::{Activity, Traced, mark_synced};
pub use zones::{Layout, Zone, Zones};
