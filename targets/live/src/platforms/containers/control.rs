//! Controls nodes in containers.
//!
//! The nodes' processes are controlled like others on this machine, but only if they were verified to belong
//! to the container and are still running. A container's process is not a child of this one, so its PID can
//! be reused at any time.

use super::process::ContainerProcess;
use crate::control::local_control::LocalControl;
use crate::control::node_control::NodeControl;
use agent::Group;
use agent::protocol::{Answer, Request};
use history::NodeId;
use linux::cgroup::{CgroupError, Limit, SavedSettings};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Injects faults into nodes in containers, but only into processes that were verified to belong to the
/// container.
#[derive(Debug, Default)]
pub struct ContainerControl {
    /// Executes all requests except limits, which apply to the cgroup that the container already has.
    local: LocalControl,
    processes: Mutex<BTreeMap<NodeId, Arc<ContainerProcess>>>,
}

impl ContainerControl {
    /// Registers the init process of a node's container. Only registered processes are signalled or changed.
    pub fn register(&self, node: NodeId, process: &Arc<ContainerProcess>) {
        self.processes.lock().insert(node, Arc::clone(process));
    }

    /// Returns the process of a node's container, which must have this PID.
    ///
    /// # Errors
    /// If it has ended, or was never verified to be the container's.
    pub fn process(&self, node: NodeId, pid: Pid) -> Result<Arc<ContainerProcess>, String> {
        let process = self.registered(node, pid).ok().filter(|process| process.is_alive());
        process.ok_or_else(|| format!("process {pid} is no longer the process of {node}'s container"))
    }

    /// Like [`ContainerControl::process`], but the process may have ended.
    pub(super) fn registered(&self, node: NodeId, pid: Pid) -> io::Result<Arc<ContainerProcess>> {
        let process = self.processes.lock().get(&node).filter(|process| process.pid() == pid).cloned();
        process.ok_or_else(|| {
            io::Error::other(format!("process {pid} was not verified to be in the container of {node}"))
        })
    }

    /// Limits one resource of a node's processes, in place of an earlier limit of any resource, and returns
    /// the kernel's statistics of their cgroup. Before the change, `note` is called with the group's
    /// current settings, so that the caller can record how to restore them.
    ///
    /// # Errors
    /// If the process has ended, its cgroup is not the container's own, the kernel refuses, or `note`
    /// fails.
    pub fn limit_resource_with(
        &self,
        node: NodeId,
        pid: Pid,
        limit: Limit,
        note: impl Fn(&SavedSettings) -> Result<(), CgroupError>,
    ) -> Result<Answer, String> {
        let process = self.process(node, pid)?;
        let group = Group::Existing(&|before| {
            process.check_own_group(before)?;
            note(before)
        });
        self.local.faults(node).limit(pid.as_raw().cast_unsigned(), limit, group)
    }
}

impl NodeControl for ContainerControl {
    fn request(&self, node: NodeId, request: Request, data: Option<&Path>) -> Result<Answer, String> {
        match request {
            Request::LimitResources { pid, limit } => {
                self.limit_resource_with(node, Pid::from_raw(pid.cast_signed()), limit, |_| Ok(()))
            }
            Request::ChangeClock { pid, .. } => {
                let _verified = self.process(node, Pid::from_raw(pid.cast_signed()))?;
                self.local.request(node, request, data)
            }
            _ => self.local.request(node, request, data),
        }
    }

    fn signal(&self, node: NodeId, pid: Pid, signal: Signal) -> io::Result<()> {
        // The signal is sent through a pidfd, so it cannot reach another process.
        self.registered(node, pid)?.signal(signal)
    }

    fn is_stopped(&self, node: NodeId, pid: Pid) -> Option<bool> {
        let _alive = self.process(node, pid).ok()?;
        self.local.is_stopped(node, pid)
    }

    fn unmount_disks(&self) -> Vec<String> {
        self.local.unmount_disks()
    }
}
