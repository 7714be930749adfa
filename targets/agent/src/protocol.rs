//! The protocol between the controller and an agent: one JSON value per line, in both directions.
//!
//! Every [`NumberedRequest`] is answered by one [`AgentMessage::Answer`] with its id. An agent begins with
//! [`AgentMessage::Hello`], and sends [`AgentMessage::Ended`] whenever the node's process ends. It executes
//! requests one after the other, but answers a [`Request::Ping`] at once.

use history::{FaultKind, FileCorruption, LinkFault};
use linux::cgroup::{self, Limit};
use linux::clock::{ClockChange, ClockShifts};
use linux::disk::{DiskCounters, DiskFaults, DiskModel, PowerCut};
use linux::net::FrameCounts;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The version of this protocol. Both ends are the same program, so versions differ only if an old agent was
/// left behind.
pub const VERSION: u32 = 10;

/// How long an agent that is removing the faults of a killed run may still hold its lock.
pub const LOCK_TIMEOUT: Duration = Duration::from_secs(3);

/// A request of the controller, with an id by which its answer is recognised.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NumberedRequest {
    /// The id of the request, which the answer repeats.
    pub id: u64,
    /// What the agent is to do.
    pub request: Request,
}

/// A request of the controller to the agent: what to do with the node or its faults, or what to return.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Do nothing. Like every request, it renews the lease: without requests for some seconds (`--lease`),
    /// the agent removes all faults, kills the node and exits. The answer shows that the connection works,
    /// even if the agent is busy with another request.
    Ping,
    /// Start the node's process with this command line.
    Start(Command),
    /// Return the content of the node's ready file, which lists the addresses on which the node listens.
    Ready,
    /// Kill the node's process, and wait until it has ended.
    Kill,
    /// Send SIGTERM to the node's process. Its exit is reported by [`AgentMessage::Ended`].
    Terminate,
    /// Stop the node's process group (SIGSTOP), and wait until it is stopped.
    Pause,
    /// Continue the node's process group (SIGCONT), and wait until it is running.
    Resume,
    /// Return the status of the node's process.
    Status,
    /// Set the faults of the packets that the agent's machine receives, in place of earlier ones from the
    /// same addresses.
    Paths {
        /// The faults by the source address of the packets. Those of other addresses do not change.
        conditions: BTreeMap<IpAddr, SourceFaults>,
        /// The random seed, which determines which packets random faults affect.
        seed: u64,
    },
    /// Check that packets from this machine to the other nodes have the source address by which link faults
    /// select them.
    SendProbes {
        /// The address of this machine that they must have.
        from: IpAddr,
        /// The addresses of the other nodes.
        at: Vec<IpAddr>,
        /// The port at which the other nodes accept connections of nodes.
        port: u16,
    },
    /// Return how many incoming packets were received, dropped or changed, by source address. Only addresses
    /// that a [`Request::Paths`] named are counted, from then on.
    Counts,
    /// Return the time of day on the agent's machine.
    Wall,
    /// Change the clocks of the node's process and its descendants.
    ChangeClock {
        /// The pid that the node's process must have, so that a restarted node is not affected.
        pid: u32,
        /// The change of the wall clock.
        wall: ClockChange,
        /// The change of the monotonic clock.
        monotonic: ClockChange,
    },
    /// Restore the true clocks of the processes that the last `ChangeClock` has changed.
    Restore,
    /// Mount a lossy disk, a FUSE file system that can lose unsynced data, over the node's data directory.
    Mount,
    /// Set the faults of the lossy disk, such as failing writes, in place of earlier ones.
    SetDiskFaults(DiskFaults),
    /// Return the counters of the lossy disk: requests, injected errors and unsynced data.
    Disk,
    /// Take a snapshot of the node's data for a later rollback.
    Copy,
    /// Corrupt the node's data. The node must not be running.
    Damage {
        /// The kind of corruption. A rollback restores the last snapshot that [`Request::Copy`] took.
        damage: FileCorruption,
        /// The random seed, which determines the damaged place.
        seed: u64,
    },
    /// Restore the node's data from before the last corruption. The node must not be running.
    RestoreData,
    /// Limit the CPU time or memory of the node's processes, or freeze them, in a cgroup of
    /// their own.
    LimitResources {
        /// The pid that the node's process must have, so that a restarted node is not affected.
        pid: u32,
        /// The limit, in place of an earlier one.
        limit: Limit,
    },
    /// Return the kernel's statistics of the cgroup that [`Request::LimitResources`] has created.
    Pressure,
    /// Remove the limit that [`Request::LimitResources`] has set on the node's processes.
    Release,
    /// Return a piece of the node's log from this offset (in bytes) on.
    Log(u64),
    /// Return which kinds of faults work on the agent's machine, after trying them.
    Probe,
    /// Remove the node's limit, lossy disk and directory. The node must not be running.
    Wipe,
    /// Remove what earlier runs have left: cgroups on the agent's machine, and lossy disks and run
    /// directories in the agent's directory. Other files there stay.
    RemoveRuns,
    /// Make the node as silent as a machine without power, also after it is killed.
    Silence {
        /// The addresses of the other nodes.
        peers: Vec<IpAddr>,
    },
    /// Forget the connections of the silenced node, and end its silence.
    EndSilence,
    /// Change or inspect the lossy disk.
    LossyDisk(DiskRequest),
    /// Listen on these ports, until [`Request::StopListening`].
    Listen {
        /// The address of the node.
        address: IpAddr,
        /// The ports that the node will use.
        ports: Vec<u16>,
    },
    /// Close the ports of [`Request::Listen`].
    StopListening,
    /// Try a connection to each of these addresses.
    Connect {
        /// The address of the node, from which the connections leave.
        from: IpAddr,
        /// The addresses on which other agents listen.
        to: Vec<SocketAddr>,
    },
}

/// The faults of the packets that the agent's machine receives from one address. By default there are none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct SourceFaults {
    /// Whether all of these packets are dropped.
    pub cut: bool,
    /// The other faults, such as delays and random losses.
    pub policy: LinkFault,
}

/// The command line that starts a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The program, as a path on the agent's machine.
    pub program: String,
    /// The arguments of the program.
    pub args: Vec<String>,
    /// Environment variables to set for the program, in addition to the agent's own.
    pub env: Vec<(String, String)>,
}

/// A message from an agent to the controller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AgentMessage {
    /// The first message after the agent has started: its identity and the version of its protocol.
    Hello(Hello),
    /// The answer to a request.
    Answer {
        /// The id of the request.
        id: u64,
        /// The result of the request, or why it failed.
        answer: Result<Answer, String>,
    },
    /// The node's process has ended.
    Ended(ProcessExit),
}

/// The identity of an agent, which it sends when it has started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The version of the protocol that the agent uses. The controller requires its own, [`VERSION`].
    pub version: u32,
    /// The pid of the agent, which is the parent of every node that it starts.
    pub pid: u32,
    /// The host name of the agent's machine.
    pub host: String,
    /// Whether the agent runs as root.
    pub root: bool,
}

/// The exit of a node's process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessExit {
    /// The pid that the process had.
    pub pid: u32,
    /// The status as returned by `wait(2)`; `None` if another process has reaped it.
    pub status: Option<i32>,
}

/// The result of a request that the agent has executed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// The request was executed and has no other result.
    Done,
    /// The node's connections have another source address than that of [`Request::SendProbes`], or may
    /// have one, and then faults of packets do not affect them. Contains the explanation.
    WrongSource(String),
    /// The process with this pid was started.
    Started(u32),
    /// The content of the ready file; `None` as long as there is none.
    Ready(Option<String>),
    /// The status of the node's process after the request was executed.
    Process(ProcessStatus),
    /// How many incoming packets were received, dropped or changed, by source address.
    Counts(BTreeMap<IpAddr, FrameCounts>),
    /// The time of day on the agent's machine, in nanoseconds since 1970.
    Wall(i64),
    /// The clocks of the node's process before and after a change, each as its difference from the true
    /// clock.
    Clocks((ClockShifts, ClockShifts)),
    /// The counters of the lossy disk; if the request changed its faults, those from before the change.
    Disk(DiskCounters),
    /// A description of how the node's data was corrupted.
    Damaged(String),
    /// The kernel's statistics of the node's cgroup.
    Pressure(cgroup::CgroupStats),
    /// A piece of the node's log.
    Log {
        /// The text of the piece; empty at the end of the log. Invalid UTF-8 is replaced.
        text: String,
        /// The offset of the next piece, in bytes.
        next: u64,
    },
    /// Which kinds of faults work on the agent's machine, one element for each kind.
    Abilities(Vec<Ability>),
    /// The answer of the lossy disk.
    LossyDisk(DiskAnswer),
    /// The addresses on which the agent listens now.
    Listening(Vec<SocketAddr>),
    /// The agent's machine does not have the requested address, but these.
    OtherAddresses(Vec<IpAddr>),
    /// The connections that have failed.
    ClosedPorts(Vec<ClosedPort>),
}

impl Answer {
    /// Returns the error for an answer that does not fit its request.
    pub fn unexpected(&self) -> String {
        format!("the agent returned an unexpected answer; please report this bug: {self:?}")
    }
}

/// An address to which no connection could be made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedPort {
    /// The address with its port.
    pub address: SocketAddr,
    /// How the connection has failed.
    pub why: String,
}

/// A request to the lossy disk of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskRequest {
    /// Follow this model from now on.
    SetModel(DiskModel),
    /// Begin a power cut, before the node is killed, or call it off.
    SetOff(bool),
    /// Lose all unsynced data or, with a random seed, a random part of it.
    CutPower(Option<u64>),
    /// Return whether the disk itself has failed.
    Check,
    /// Return whether the disk has a regular file.
    HoldsFiles,
}

/// The result of a [`DiskRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskAnswer {
    /// The request was executed, or the disk works.
    Done,
    /// What the power cut has destroyed.
    Cut(PowerCut),
    /// Why the disk itself has failed.
    Failed(String),
    /// Whether the disk has a regular file.
    HoldsFiles(bool),
}

/// The status of a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessStatus {
    /// The pid of the node's current or last process; zero if the node was never started.
    pub pid: u32,
    /// Whether the process is running, stopped or gone.
    pub state: ProcessState,
}

/// Whether a node's process is running, stopped by a signal or gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProcessState {
    /// The process has ended and was reaped, or was never started.
    Gone,
    /// At least one thread of the process is not stopped.
    Runs,
    /// Every thread of the process is stopped (state T).
    Stopped,
}

/// Whether one kind of fault works on the agent's machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ability {
    /// The kind of fault.
    pub fault: FaultKind,
    /// `Ok` if it works, otherwise why it does not and what to do about it.
    pub able: Result<(), String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_is_one_line_and_is_read_back() {
        let messages = [
            AgentMessage::Hello(Hello { version: VERSION, pid: 7, host: "m1".to_owned(), root: true }),
            AgentMessage::Answer {
                id: 1,
                answer: Ok(Answer::Counts([("10.56.0.1".parse().unwrap(), FrameCounts::default())].into())),
            },
            AgentMessage::Answer { id: 2, answer: Err("two\nlines".to_owned()) },
            AgentMessage::Answer { id: 3, answer: Ok(Answer::Ready(None)) },
            AgentMessage::Ended(ProcessExit { pid: 8, status: Some(9) }),
        ];
        for message in messages {
            let line = serde_json::to_string(&message).unwrap();
            assert!(!line.contains('\n'), "{line}");
            assert_eq!(serde_json::from_str::<AgentMessage>(&line).unwrap(), message);
        }
    }

    #[test]
    fn requests_with_fields_are_read_back() {
        let policy = LinkFault { loss: 100, delay_ms: 3, ..LinkFault::default() };
        let conditions = [("10.56.0.1".parse().unwrap(), SourceFaults { cut: true, policy })].into();
        for request in [
            Request::Paths { conditions, seed: 7 },
            Request::ChangeClock { pid: 9, wall: ClockChange::TRUE, monotonic: ClockChange::STEADY },
            Request::LimitResources { pid: 9, limit: Limit::Cpu { permille: 20 } },
            Request::SetDiskFaults(DiskFaults { full: true, ..DiskFaults::default() }),
            Request::LossyDisk(DiskRequest::CutPower(Some(5))),
            Request::Damage { damage: FileCorruption::FlipBit { file: None }, seed: 3 },
        ] {
            let line = serde_json::to_string(&request).unwrap();
            assert_eq!(serde_json::from_str::<Request>(&line).unwrap(), request, "{line}");
        }
    }
}
