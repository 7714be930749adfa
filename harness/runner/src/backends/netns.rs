//! `--on netns`: processes on this machine, in one network namespace each.

use super::nodes::processes::{self, StartedBy};
use super::nodes::program;
use super::{Backend, Created, Properties, Request};
use cluster::{Cluster, HarnessError};
use live::NetnsCluster;

/// The backend of network namespaces.
pub struct Netns;

impl Backend for Netns {
    fn name(&self) -> &'static str {
        "netns"
    }

    fn properties(&self) -> Properties {
        Properties {
            delays_threads: true,
            cuts_client_links: true,
            needs_namespaces: true,
            ..Properties::PROCESSES
        }
    }

    fn create(&self, request: &Request<'_>) -> Result<Created, HarnessError> {
        // In a virtual machine all faults are possible.
        let cluster = if vm::is_guest() {
            without_fault_checks(request)
        } else {
            processes::cluster(request, program::find()?, StartedBy::Tribunal, NetnsCluster::new)
        };
        cluster.map(Created::Cluster)
    }
}

/// Makes network namespaces usable. An unprivileged user enters a new user namespace, which only a process
/// with a single thread can do.
///
/// # Errors
/// Why this machine does not allow them.
pub fn enable() -> Result<(), String> {
    linux::net::enter_user_namespace().and_then(|()| linux::net::check_support())
}

/// Returns a cluster that does not probe which faults this machine allows.
///
/// # Errors
/// If it cannot be prepared.
pub fn without_fault_checks(request: &Request<'_>) -> Result<Box<dyn Cluster>, HarnessError> {
    processes::cluster(request, program::find()?, StartedBy::Tribunal, |system, nodes, home, seed| {
        NetnsCluster::new(system, nodes, home, seed).without_fault_checks()
    })
}
