//! The state of the process of one node.

use super::wall_clock_offset::WallClockOffset;
use crate::platform::Endpoint;
use cluster::NodeStatus;
use nix::unistd::Pid;
use std::io;
use std::net::SocketAddr;
use std::process::ExitStatus;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// The state of a node's process.
#[derive(Debug, Default)]
pub struct ProcessState {
    /// Whether no process may be started any more, because the run is ending.
    pub refuses_starts: bool,
    /// Whether the node begins stopped or has exited with permission, and was not started since.
    pub is_withheld: bool,
    /// Whether a process is being started.
    pub starting: bool,
    /// The node's process; `None` before it is started and after it was reaped.
    pub process: Option<NodeProcess>,
    /// Whether this program killed or terminated the node's last process, so that the node is down on
    /// purpose.
    pub killed: bool,
    /// Whether this program sent SIGTERM to the node's last process, so that a regular exit is expected.
    pub terminated: bool,
    /// Whether this program stopped the node's process (SIGSTOP).
    pub paused: bool,
    /// Whether the node could not be started again after a fault, so that the next repair has to start it.
    pub start_failed: bool,
    /// The node's addresses and last status; `None` until it serves clients.
    pub serving: Option<Serving>,
    /// The exit status of the node's last process; `None` if that has not exited, or if its status is
    /// unknown.
    pub exit_status: Option<ExitStatus>,
}

/// A handle of one process of a node. After that process has exited, the handle still refers to it and not to
/// the next.
#[derive(Debug, Clone)]
pub struct NodeProcess {
    /// The PID of the process, which is also the id of its process group.
    pub pid: Pid,
    /// The exit status, as soon as it is known.
    pub(super) end: watch::Receiver<Option<ExitStatus>>,
}

/// The addresses and the last status of a node that serves clients.
#[derive(Debug)]
pub struct Serving {
    /// The endpoint for clients. It closes when the process ends.
    pub(super) clients: Endpoint,
    /// The address at which it reports its status.
    pub(super) control: SocketAddr,
    /// The node's last status; `None` if the node did not answer the last request for it.
    pub status: Option<NodeStatus>,
    /// How far the node's wall clock was ahead of this machine's when the node last reported it; `None` if it
    /// never did.
    pub wall_clock_offset: Option<WallClockOffset>,
}

impl ProcessState {
    /// Whether the node has a process that this program did not kill.
    pub fn runs(&self) -> bool {
        self.process.is_some() && !self.killed
    }

    /// Returns the PID of the node's process; `None` if there is none, or this program has killed it.
    pub fn running_pid(&self) -> Option<Pid> {
        if self.killed {
            return None;
        }
        self.process.as_ref().map(|process| process.pid)
    }

    /// Whether the node's process has this PID.
    pub fn is(&self, pid: Pid) -> bool {
        self.process.as_ref().is_some_and(|process| process.pid == pid)
    }

    /// Signals the process by `send`, if there is one and `mark` returns true; `mark` also updates this
    /// state. Returns the process, or `None` if it was not signalled.
    ///
    /// # Errors
    /// If `send` fails. Then this state is as before.
    pub fn signal(
        &mut self,
        mark: impl FnOnce(&mut ProcessState) -> bool,
        send: impl FnOnce(Pid) -> io::Result<()>,
    ) -> io::Result<Option<NodeProcess>> {
        let ProcessState { killed, terminated, paused, .. } = *self;
        let Some(process) = self.process.clone() else { return Ok(None) };
        if !mark(self) {
            return Ok(None);
        }

        match send(process.pid) {
            Ok(()) => Ok(Some(process)),
            Err(error) => {
                self.killed = killed;
                self.terminated = terminated;
                self.paused = paused;
                Err(error)
            }
        }
    }
}

impl NodeProcess {
    /// Waits until the process exits, and returns its exit status; `None` if that takes longer than `limit`,
    /// or if the status is unknown.
    pub async fn wait_for_exit(mut self, limit: Duration) -> Option<ExitStatus> {
        let ended = timeout(limit, self.end.wait_for(Option::is_some)).await;
        *ended.ok()?.ok()?
    }
}
