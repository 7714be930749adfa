//! Executes the controller's requests.
//!
//! The controller is the process that runs the test. `RequestHandler` dispatches each of its requests to the
//! node's process (`node.rs`), to the packet filter, or to the faults of clocks, disks and resources
//! (`faults/`).

use crate::faults::disk;
use crate::faults::node_faults::NodeFaults;
use crate::faults::packet_faults::PacketFaults;
use crate::faults::resource_limit::{self, Group};
use crate::faults::source_addresses;
use crate::node::Node;
use crate::protocol::{Answer, ProcessExit, ProcessState, Request};
use crate::{earlier_runs, ports, probe};
use linux::disk::DiskFaults;
use std::net::{IpAddr, TcpListener};
use std::path::PathBuf;

/// Executes the requests of the controller, the process that runs the test and has started this agent. The
/// handler owns the node and its clocks, disk and limits, so it can also remove all faults.
#[derive(Debug)]
pub struct RequestHandler {
    own_program: PathBuf,
    node: Node,
    packets: PacketFaults,
    faults: NodeFaults,
    home: PathBuf,
    /// The ports that are open so that the controller and other agents can try them.
    listeners: Vec<TcpListener>,
}

impl RequestHandler {
    /// Creates a handler without faults and without a running node. `home` is the directory for the node's
    /// data, log and list of addresses; it need not exist yet. `spared` are the controller's addresses, from
    /// which packets are never dropped.
    ///
    /// # Errors
    /// If the path of this program cannot be determined.
    pub fn new(home: PathBuf, spared: &[IpAddr]) -> Result<RequestHandler, String> {
        let own_program = std::env::current_exe()
            .map_err(|why| format!("cannot determine the path of this program: {why}"))?;
        let node = Node::new(home.clone());
        let packets = PacketFaults::new(spared.to_vec());
        Ok(RequestHandler {
            own_program,
            node,
            packets,
            faults: NodeFaults::default(),
            home,
            listeners: Vec::new(),
        })
    }

    /// Executes a request, and returns its result.
    pub fn run(&mut self, request: Request) -> Result<Answer, String> {
        match request {
            Request::Silence { peers } => {
                let process = self.node.status();
                let pid = self.node.check_pid(process.pid)?;
                self.packets.silence(pid.cast_unsigned(), peers)?;
                Ok(Answer::Done)
            }
            Request::EndSilence => {
                self.packets.end_silence()?;
                Ok(Answer::Done)
            }
            Request::Listen { address, ports } => match ports::listen(address, &ports) {
                Ok(listeners) => {
                    self.listeners = listeners;
                    let open = self.listeners.iter().filter_map(|listener| listener.local_addr().ok());
                    Ok(Answer::Listening(open.collect()))
                }
                Err(own_addresses) => Ok(Answer::OtherAddresses(own_addresses)),
            },
            Request::StopListening => {
                self.listeners.clear();
                Ok(Answer::Done)
            }
            Request::Connect { from, to } => Ok(Answer::ClosedPorts(ports::closed_ports(Some(from), &to))),
            Request::Ping => Ok(Answer::Done),
            Request::Start(line) => {
                // What stays belongs to another user, and is not in the way.
                let _others = linux::disk::remove_leftovers();
                resource_limit::remove_leftover_groups()?;
                self.node.start(&self.own_program, &line).map(Answer::Started)
            }
            Request::Ready => self.node.read_ready_file().map(Answer::Ready),
            Request::Kill => {
                // A frozen process cannot be killed.
                let thawed = self.faults.thaw();
                // If only the removal of the cgroup failed, the node can be killed.
                self.node.kill().map(Answer::Process).map_err(|why| thawed.err().unwrap_or(why))
            }
            Request::Terminate => {
                self.faults.thaw()?;
                self.node.terminate().map(Answer::Process)
            }
            Request::Pause => self.node.set_stopped(true).map(Answer::Process),
            Request::Resume => self.node.set_stopped(false).map(Answer::Process),
            Request::Status => Ok(Answer::Process(self.node.status())),
            Request::Paths { conditions, seed } => self.packets.set(&conditions, seed).map(|()| Answer::Done),
            Request::SendProbes { from, at, port } => {
                let node_runs = self.node.status().state == ProcessState::Runs;
                match source_addresses::check_source(from, &at, port, node_runs) {
                    Ok(()) => Ok(Answer::Done),
                    Err(why) => Ok(Answer::WrongSource(why)),
                }
            }
            Request::Counts => self.packets.counts().map(Answer::Counts),
            Request::ChangeClock { pid, .. } => self.node.check_pid(pid).and_then(|_| self.fault(request)),
            Request::Damage { .. } | Request::RestoreData => {
                self.node.check_down().and_then(|()| self.fault(request))
            }
            Request::LimitResources { pid, limit } => {
                self.node.check_pid(pid)?;
                self.faults.limit(pid, limit, Group::New(resource_limit::name("node")?))
            }
            Request::Log(begin) => self.node.read_log(begin).map(|(text, next)| Answer::Log { text, next }),
            Request::Probe => Ok(Answer::Abilities(probe::abilities(&self.home))),
            Request::Wipe => self.wipe().map(|()| Answer::Done),
            Request::RemoveRuns => self.remove_runs().map(|()| Answer::Done),
            _ => self.fault(request),
        }
    }

    fn fault(&self, request: Request) -> Result<Answer, String> {
        self.faults.run(request, &self.home.join("data"))
    }

    /// Unmounts the lossy disk, and those that killed agents have left.
    fn unmount(&self) -> Result<(), String> {
        self.faults.unmount().and(disk::unmount_leftovers(&self.home))
    }

    fn wipe(&mut self) -> Result<(), String> {
        self.fault(Request::Release).and(resource_limit::remove_leftover_groups())?;
        self.unmount()?;
        self.node.wipe()
    }

    fn remove_runs(&self) -> Result<(), String> {
        resource_limit::remove_leftover_groups()?;
        disk::unmount_leftovers(&self.home)?;
        earlier_runs::remove(&self.home)
    }

    /// Returns the exits of the node's processes since the last call, including processes that a request has
    /// killed.
    pub fn take_exits(&mut self) -> Vec<ProcessExit> {
        self.node.take_exits()
    }

    /// Keeps the node's log within its limit.
    pub fn limit_log(&mut self) {
        self.node.limit_log();
    }

    /// Removes every fault, kills the node and unmounts its disk. The node's files stay. If one step fails,
    /// the others are still tried.
    ///
    /// # Errors
    /// If the node cannot be killed, or its disk or cgroup cannot be removed.
    pub fn repair(&mut self) -> Result<(), String> {
        self.packets.remove_all();
        // A frozen process cannot be killed.
        let released = self.fault(Request::Release);
        // A process that waits for a slow disk cannot exit. Without a lossy disk this fails, and nothing is
        // to be done.
        let _repaired = self.fault(Request::SetDiskFaults(DiskFaults::default()));
        let killed = self.node.kill().map(|_| ());
        let unmounted = self.unmount();
        released.and(killed).and(unmounted)
    }
}
