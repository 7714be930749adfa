//! # A cluster of real processes
//!
//! Runs one process per node: on this machine, in containers, or on machines that are reached over SSH.
//!
//! * `--on local` needs no privileges. All traffic between nodes goes through proxies in this process, one
//!   for each direction between each pair. They can cut a link in one or both directions, delay, throttle and
//!   hold its traffic, and lose, duplicate and reorder single messages.
//! * `--on netns` gives every node its own network, UTS, mount and PID namespaces. The kernel drops and
//!   impairs packets between them. It needs root or user namespaces; [`netns_ability`] reports if they are
//!   missing.
//! * `--on docker` gives every node a container. A cut link drops packets on arrival, in the receiving
//!   container's network namespace. It needs root and a container engine; [`DockerOptions`] can check that.
//! * `--on kubernetes` makes pods the nodes. Helper pods inject the faults that Kubernetes does not offer
//!   itself.
//! * `--on ssh` runs one node on each of several hosts, with an agent that starts the node and injects its
//!   faults.
//!
//! Processes are killed and paused with signals. Clock faults change only what a process reads; the machine's
//! clock is never set. A fault counts as installed only when its effect was observed: packet counters, the
//! process's exit or state, the time that the node reports.
//!
//! Nothing is left behind: processes are killed and reaped, ports closed and networks removed on every way
//! out, including a panic. If this process is killed itself, the kernel kills the nodes (`PR_SET_PDEATHSIG`).
//! What the kernel does not remove, a [`warden`] does: a process that waits for the end of this one.
//!
//! The runner uses the synchronous trait [`cluster::Cluster`]; the asynchronous runtime is private to this
//! crate.

mod cluster_state;
mod commands;
mod control;
mod controller_pipe;
mod earlier_runs;
mod faults;
mod link;
mod live_cluster;
mod lost_hosts;
mod members;
mod message_logs;
mod network;
mod node;
mod platform;
mod platforms;
mod process;
pub(crate) mod run_id;
#[cfg(test)]
mod tests;
pub mod warden;
mod worker;
mod zones;

pub use control::node_control::NodeControl;
pub use earlier_runs::clean_groups;
pub use faults::first_start::FirstStart;
pub use faults::{failure_of, is_repaired_alone};
pub use live_cluster::{ClusterOptions, LiveCluster};
pub use message_logs::{TRACE_FILE, read_traces};
pub use node::cause_in_log;
pub use platform::{Hosts, Platform};
pub use platforms::docker::{
    ComposeFile, ComposePlatform, ComposeService, ContainerizedSystem, DockerOptions, DockerPlatform,
    FILE_FOR_SUITES, HELPER_COMMAND, Purpose, SUITE_DIRECTORY, ServiceNode, SimulatedProject, cached_files,
    clean_images, compose_files, serve_as_helper, unpack_any,
};
pub use platforms::kubernetes;
pub use platforms::netns::netns_ability;
pub use platforms::simulated::SimulatedPlatform;
#[cfg(feature = "ssh")]
pub use platforms::ssh::{self, platform::SshPlatform};
pub use run_id::LABEL as DOCKER_LABEL;

/// Reverts the faults that killed runs have left in containers which this program did not create, for
/// `tribunal clean`. Returns the name of each restored container.
///
/// # Errors
/// An item is an error if a run has left something that cannot be reverted: what, and why.
pub fn clean_external_containers() -> Vec<Result<String, String>> {
    platforms::docker::revert_for(run_id::RunId::is_over)
}

/// The cluster of `--on local`: processes on this machine, with a proxy on every link between them.
pub type LocalCluster = LiveCluster<platforms::local::LocalPlatform>;

/// The cluster of `--on netns`: processes on this machine, each in its own network, UTS, mount and PID
/// namespaces.
pub type NetnsCluster = LiveCluster<platforms::netns::NetnsPlatform>;

/// The cluster of `--on sim` for servers: machines in virtual time, of which this process is the controller.
pub type SimulatedCluster = LiveCluster<SimulatedPlatform>;
