//! # Hosts that are reached over SSH
//!
//! The program is copied to each host once. One SSH channel runs it there as the agent, which starts the node
//! and injects its faults. The agent repairs everything if it loses its controller. Clients connect to the
//! nodes directly.
//!
//! A lost connection is an error of the harness, not of the system under test: the agent kills the node and
//! repairs the host, and after a reconnect everything is restored.

mod agent_connection;
mod clean;
mod config;
mod deploy;
mod host_line;
pub(crate) mod keys;
mod login;
mod options;
mod pattern;
pub(crate) mod platform;
mod probe;
mod reachability;
mod remote_host;
mod route;
mod session;

/// The reason why no node can join a cluster on hosts over SSH if all hosts are in use, and what to do about
/// it.
pub const NEEDS_SPARES: &str =
    "needs spare hosts: list more hosts in the file than nodes, and set the number of nodes with --nodes";

pub use clean::clean;
pub use deploy::AgentProgram;
pub use host_line::HostLine;
pub use options::SshOptions;
pub use probe::{HostAbility, probe};
pub use reachability::NodePorts;
pub use remote_host::{RemoteHost, RemoteProcess};
pub use route::Route;
