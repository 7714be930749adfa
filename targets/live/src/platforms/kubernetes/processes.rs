//! Presents the containers of a node's pod as the node's process. The kubelet starts them, and the run only
//! *takes them over*: it records the pod's first container as the current process of the node, and gets its
//! PID from the helper pod on its machine.
//!
//! Signals go through that helper to all running containers of the pod. The exit of the first container is
//! observed through the watch of the pods (`watch.rs`).

use super::machines::Machines;
use super::objects::{FORGOTTEN_AFTER, Pod};
use super::roster::{End, Roster};
use super::watch::Watch;
use crate::control::node_control::NodeControl;
use crate::platform::ChildProcess;
use crate::platforms::containers::site::SiteRequest;
use agent::protocol::{Answer, Request};
use history::NodeId;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitStatus;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The kubelet restarts a container at once, then after 10 s, 20 s and so on up to five minutes. So it is
/// stopped only this often in a row.
const MOST_STOPS: u64 = 3;

/// The processes of all nodes.
pub struct Processes {
    pub watch: Arc<Watch>,
    pub machines: Machines,
    /// The container that was taken over last for each node.
    latest: Mutex<BTreeMap<NodeId, Taken>>,
    /// The next made-up PID, for containers on a machine without a helper pod.
    numbers: AtomicU32,
}

/// A container that was taken over.
#[derive(Clone)]
struct Taken {
    /// The UID of the pod.
    pod: String,
    container: String,
    /// How many containers of the pod have exited in a row before it.
    exits: u64,
    since: Instant,
}

/// The first container of a node's pod.
pub struct PodProcess {
    processes: Arc<Processes>,
    node: NodeId,
    pid: Pid,
    taken: Taken,
    end: OnceLock<End>,
}

impl Processes {
    pub fn new(watch: Arc<Watch>, machines: Machines) -> Processes {
        Processes { watch, machines, latest: Mutex::default(), numbers: AtomicU32::new(1) }
    }

    /// Returns the pod of a node if it runs a container that was not taken over yet.
    pub fn new_container(&self, roster: &Roster, node: NodeId) -> Option<Pod> {
        let pod = roster.pod(node)?;
        let latest = self.latest.lock();
        if !pod.stays() || pod.addresses.is_empty() {
            return None;
        }

        let container = pod.running()?;
        let is_taken = latest.get(&node).is_some_and(|taken| taken.container == container);
        if is_taken { None } else { Some(pod.clone()) }
    }

    /// Makes the running container of this pod the process of a node.
    ///
    /// # Errors
    /// If it has exited, or cannot get its faults.
    pub fn take_over(self: &Arc<Self>, node: NodeId, pod: &Pod) -> Result<PodProcess, String> {
        let container = pod.running().unwrap_or_default().to_owned();
        let mut latest = self.latest.lock();
        let exits = match latest.get(&node).filter(|taken| taken.pod == pod.uid) {
            Some(before) if before.since.elapsed() < FORGOTTEN_AFTER => before.exits + 1,
            Some(_) => 1,
            None => pod.containers.first().map_or(0, |main| main.restarts),
        };
        let taken = Taken { pod: pod.uid.clone(), container, exits, since: Instant::now() };
        latest.insert(node, taken.clone());
        drop(latest);

        let pid = match self.machines.helper(&pod.machine).map_err(|error| error.to_string())? {
            None => self.numbers.fetch_add(1, Ordering::Relaxed),
            Some(helper) => self.machines.register(node, helper, &taken.container)?.ok_or_else(|| {
                format!(
                    "no process on {} is in the container of the pod {}: it has exited, or runs in a sandbox",
                    pod.machine, pod.name
                )
            })?,
        };
        let pid = Pid::from_raw(pid.cast_signed());
        Ok(PodProcess { processes: Arc::clone(self), node, pid, taken, end: OnceLock::new() })
    }

    /// Sends a signal to the containers of a node's pod, except the first one.
    fn signal_others(&self, node: NodeId, taken: &Taken, signal: Signal) -> Result<(), String> {
        let pod = self.watch.roster().pods().find(|pod| pod.uid == taken.pod).cloned().unwrap_or_default();
        let only_first = signal == Signal::SIGTERM;

        for container in pod.containers.into_iter().skip(1).filter(|container| container.is_running) {
            let request =
                SiteRequest::SignalContainer { container: container.id, signal: signal as i32, only_first };
            self.machines.ask::<()>(node, &request)?;
        }
        Ok(())
    }
}

impl NodeControl for Processes {
    fn request(&self, node: NodeId, request: Request, _: Option<&Path>) -> Result<Answer, String> {
        self.machines.ask(node, &SiteRequest::Control(node, request))
    }

    fn signal(&self, node: NodeId, pid: Pid, signal: Signal) -> io::Result<()> {
        let taken = self.latest.lock().get(&node).cloned().ok_or(io::ErrorKind::NotFound)?;
        let stops = matches!(signal, Signal::SIGKILL | Signal::SIGTERM);
        if stops && taken.exits >= MOST_STOPS && taken.since.elapsed() < FORGOTTEN_AFTER {
            return Err(io::Error::other(format!(
                "its container has exited {MOST_STOPS} times, so the kubelet would wait 40 s or more before it restarts it"
            )));
        }

        // As the kubelet does, SIGTERM goes only to the first process of a container.
        let only_first = signal == Signal::SIGTERM;
        let request = SiteRequest::Signal { node, pid: pid.as_raw(), signal: signal as i32, only_first };
        let sent = self.machines.ask(node, &request).and_then(|()| self.signal_others(node, &taken, signal));
        sent.map_err(io::Error::other)
    }

    fn is_stopped(&self, node: NodeId, pid: Pid) -> Option<bool> {
        self.machines.ask(node, &SiteRequest::HasStopped(node, pid.as_raw())).ok().flatten()
    }
}

impl ChildProcess for PodProcess {
    fn pid(&self) -> Pid {
        self.pid
    }

    fn await_exit(&self) -> io::Result<()> {
        let watch = &self.processes.watch;
        let Taken { pod, container, .. } = &self.taken;
        let end = watch.wait(Duration::from_secs(u32::MAX.into()), |roster| roster.end(pod, container));
        if let Some(end) = end {
            self.end.get_or_init(|| end);
            // A liveness probe ends only one container of a paused pod, and the node is then no longer
            // paused.
            let _without_helper = self.processes.signal_others(self.node, &self.taken, Signal::SIGCONT);
        }
        Ok(())
    }

    fn is_replaced(&self) -> bool {
        self.end.get().is_none_or(|end| end.is_deleted)
    }

    fn wait(&mut self) -> io::Result<ExitStatus> {
        let killed = Signal::SIGKILL as i32;
        // Kubernetes reports a signal as a shell does, as 128 + its number. A wait status has a signal in its
        // low bits, or an exit code in its second byte. An unknown exit counts as a kill.
        let code = self.end.get().and_then(|end| end.code).filter(|code| *code != 128 + killed);
        Ok(ExitStatus::from_raw(code.map_or(killed, |code| (code & 0xff) << 8)))
    }
}
