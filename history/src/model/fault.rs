//! Faults and their repairs.

use super::interned;
use crate::wording::joined;
use crate::{
    ConnectionFault, Connections, DnsFault, End, FaultKind, Link, MessageKind, NodeId, PodFault,
    RequestFault, Requests, StrikeHit,
};
use serde::{Deserialize, Serialize};
use std::fmt;

/// What happens to the messages on an impaired link, such as delay or loss. Rates are out of a thousand.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LinkFault {
    /// Extra delay of every message, in milliseconds.
    pub delay_ms: u32,
    /// Random additional delay of each message, up to this many milliseconds. Messages stay in order unless
    /// `reorder` is set.
    pub jitter_ms: u32,
    /// The rate of lost messages, out of a thousand.
    pub loss: u16,
    /// The rate of duplicated messages, out of a thousand.
    pub duplicate: u16,
    /// The rate of messages that later ones overtake, out of a thousand.
    pub reorder: u16,
    /// The rate of messages in which one bit is flipped, out of a thousand. Checksums detect the change, so
    /// that the receiver drops the message.
    #[serde(skip_serializing_if = "is_zero")]
    pub corrupt: u16,
    /// The bandwidth limit in bytes per second; zero is no limit.
    pub bytes_per_second: u32,
    /// Whether all messages are held back until the fault is repaired, and delivered then.
    pub hold: bool,
    /// Affects only messages of this kind, if set. Only the simulator can distinguish kinds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only: Option<MessageKind>,
}

/// Lets Serde omit a rate of zero.
fn is_zero(number: &u16) -> bool {
    *number == 0
}

/// A fault of the disk on which a node stores its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskFault {
    /// Every read that reaches the disk fails (EIO).
    ReadErrors,
    /// Every write fails (EIO).
    WriteErrors,
    /// Every sync fails (EIO).
    SyncErrors,
    /// No file can be created or grow (ENOSPC).
    Full,
    /// Every sync takes longer.
    SlowSyncs {
        /// The additional time of each sync, in milliseconds.
        delay_ms: u32,
    },
}

/// A limit on a resource of a node: CPU time or memory, or a complete stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pressure {
    /// CPU time: all threads of the node together are limited to a part of one CPU.
    Cpu {
        /// The limit, in thousandths of one CPU.
        permille: u16,
    },
    /// Memory: the node is limited to its current use and a reserve. If it needs more, the kernel kills it.
    Memory {
        /// How much memory the node may use in addition to its current use, in KiB.
        spare_kib: u32,
    },
    /// All processes of the node are stopped by its cgroup. Unlike a signal, they can neither detect
    /// nor prevent that.
    Freeze,
}

/// What happens to data that was not synced when a node loses power.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unsynced {
    /// All unsynced data is lost: the system had written none of it to disk before the power failed.
    Lost,
    /// An arbitrary part of the unsynced data survives: the power failed while the system was writing it to
    /// disk.
    Torn,
}

/// A corruption of files of a node while it is down.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileCorruption {
    /// One random bit of a data file is flipped.
    FlipBit {
        /// The file, relative to the data directory. If not set, a random one, with a probability
        /// proportional to its size.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        file: Option<String>,
    },
    /// One bit is flipped before the end of a file, where a node cannot mistake the damage for a last write
    /// that a crash interrupted. The bit is never flipped back.
    Rot {
        /// The file, relative to the data directory; if not set, a random one that is large enough.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        file: Option<String>,
    },
    /// The end of a file is cut off.
    Truncate {
        /// The file, relative to the data directory; the one that was written last if not set.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        file: Option<String>,
        /// The part to cut off, in thousandths of the file; at least one byte.
        permille: u16,
    },
    /// The data of the node is copied now; later the node is killed and gets the copy, so that it loses what
    /// it wrote in between.
    Rollback {
        /// The time between the copy and the kill, in milliseconds.
        after_ms: u32,
    },
}

/// A fault or a repair. It names the affected nodes, so that the history is exact.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// Cuts these links between nodes (a network partition), in addition to those that are cut already.
    Cut {
        /// The name of the partition's shape, for display: `halves`, `bridge`, ….
        shape: String,
        /// The links to cut.
        links: Vec<Link>,
    },
    /// Kills the processes of these nodes (SIGKILL).
    Kill {
        /// The affected nodes.
        nodes: Vec<NodeId>,
    },
    /// Terminates the processes of these nodes gracefully (SIGTERM).
    Terminate {
        /// The affected nodes.
        nodes: Vec<NodeId>,
    },
    /// Stops these nodes as a power failure does: data that was not synced may be lost.
    Crash {
        /// The affected nodes.
        nodes: Vec<NodeId>,
        /// What happens to data that was not synced; chosen at random if not set.
        unsynced: Option<Unsynced>,
    },
    /// Starts these nodes again; running ones are left alone.
    Start {
        /// The affected nodes.
        nodes: Vec<NodeId>,
    },
    /// Freezes the processes of these nodes (SIGSTOP).
    Pause {
        /// The affected nodes.
        nodes: Vec<NodeId>,
    },
    /// Resumes the processes of these nodes (SIGCONT); running ones are left alone.
    Resume {
        /// The affected nodes.
        nodes: Vec<NodeId>,
    },
    /// Delays, drops or changes the messages on these links; replaces earlier impairments of them.
    Impair {
        /// The links to impair.
        links: Vec<Link>,
        /// What happens to the messages on these links.
        trouble: LinkFault,
    },
    /// Changes the clocks of these nodes.
    Skew {
        /// The affected nodes.
        nodes: Vec<NodeId>,
        /// How far the wall clock jumps now, in milliseconds. A node's monotonic clock never jumps.
        jump_ms: i64,
        /// The clock's rate from now on, in parts per million; 1,000,000 is correct.
        rate_ppm: u32,
    },
    /// Injects a disk fault on these nodes; replaces their earlier disk faults.
    Sicken {
        /// The affected nodes.
        nodes: Vec<NodeId>,
        /// Which disk operations fail or are slow.
        illness: DiskFault,
    },
    /// Limits a resource of these nodes; replaces their earlier limits.
    Press {
        /// The affected nodes.
        nodes: Vec<NodeId>,
        /// The resource and its limit.
        pressure: Pressure,
    },
    /// Corrupts the data of these nodes: each is killed, its files are changed, and it is started again.
    Damage {
        /// The affected nodes.
        nodes: Vec<NodeId>,
        /// How the files are changed.
        damage: FileCorruption,
    },
    /// Changes the membership of the cluster through the system's own interface.
    Members {
        /// The nodes that join.
        join: Vec<NodeId>,
        /// The nodes that leave; they are stopped afterwards.
        leave: Vec<NodeId>,
    },
    /// Resets, refuses or stalls TCP connections.
    Connection {
        /// The servers.
        nodes: Vec<NodeId>,
        /// What happens to the connections.
        variant: ConnectionFault,
        /// The affected connections.
        connections: Connections,
    },
    /// Loses, delays, answers or repeats single requests.
    Request {
        /// The servers.
        nodes: Vec<NodeId>,
        /// What happens to a request.
        variant: RequestFault,
        /// The connections that carry the requests.
        connections: Connections,
        /// The affected requests.
        requests: Box<Requests>,
    },
    /// Disturbs the lookups of names.
    Dns {
        /// The nodes that look names up.
        nodes: Vec<NodeId>,
        /// What happens to a lookup.
        variant: DnsFault,
    },
    /// Pauses one thread of each of these nodes before a system call.
    Thread {
        /// The affected nodes.
        nodes: Vec<NodeId>,
    },
    /// Holds a thread at a place in its program. A history has one for each strike that hits a server.
    Hold {
        /// The affected nodes.
        nodes: Vec<NodeId>,
        /// The strike and its place; `None` if no thread has reached the place.
        hit: Option<StrikeHit>,
    },
    /// Lets Kubernetes end the pods of these nodes, and replace them.
    Pod {
        /// The affected nodes.
        nodes: Vec<NodeId>,
        /// How the pods are ended.
        variant: PodFault,
    },
    /// A fault that the user has defined.
    Custom {
        /// Its name in the definition, such as `compact`.
        name: &'static str,
        /// The affected nodes.
        nodes: Vec<NodeId>,
    },
    /// Repairs one fault of connections or requests. The others of its kind stay in force.
    RepairOne {
        /// The fault to repair.
        fault: Box<Fault>,
    },
    /// Repairs every fault of this kind.
    Repair {
        /// The kind of faults to repair.
        kind: FaultKind,
    },
}

impl Fault {
    /// Creates a fault that the user has defined.
    pub fn custom(name: &str, nodes: Vec<NodeId>) -> Fault {
        Fault::Custom { name: interned(name), nodes }
    }

    /// Returns the kind of this fault; a repair belongs to the kind that it undoes.
    pub fn kind(&self) -> FaultKind {
        match self {
            Fault::Cut { .. } => FaultKind::Partition,
            Fault::Kill { .. } | Fault::Terminate { .. } | Fault::Start { .. } => FaultKind::Kill,
            Fault::Crash { .. } => FaultKind::Crash,
            Fault::Pause { .. } | Fault::Resume { .. } => FaultKind::Pause,
            Fault::Impair { .. } => FaultKind::Packets,
            Fault::Skew { .. } => FaultKind::Clock,
            Fault::Sicken { .. } => FaultKind::Disk,
            Fault::Press { .. } => FaultKind::Pressure,
            Fault::Damage { .. } => FaultKind::Damage,
            Fault::Members { .. } => FaultKind::Members,
            Fault::Connection { .. } => FaultKind::Connection,
            Fault::Request { .. } => FaultKind::Request,
            Fault::Dns { .. } => FaultKind::Dns,
            Fault::Thread { .. } => FaultKind::Thread,
            Fault::Hold { .. } => FaultKind::Hold,
            Fault::Pod { .. } => FaultKind::Pod,
            Fault::Custom { name, .. } => FaultKind::Custom(name),
            Fault::RepairOne { fault } => fault.kind(),
            Fault::Repair { kind } => *kind,
        }
    }

    /// Returns a short description of this fault, for lines with little room.
    pub fn brief(&self) -> String {
        match self {
            Fault::Cut { shape, .. } => format!("cut {shape}"),
            Fault::Impair { links, trouble } => format!("{} links {trouble}", links.len()),
            other => other.to_string(),
        }
    }

    /// Returns the nodes that this fault names, directly or as ends of links, ascending and without
    /// duplicates.
    pub fn victims(&self) -> Vec<NodeId> {
        let mut victims = match self {
            Fault::Cut { links, .. } | Fault::Impair { links, .. } => {
                links.iter().flat_map(Link::ends).filter_map(End::node).collect()
            }
            Fault::Members { join, leave } => [join.as_slice(), leave].concat(),
            other => other.nodes().to_vec(),
        };
        victims.sort_unstable();
        victims.dedup();
        victims
    }

    /// Returns the one list of nodes that this fault has. Faults of links and of members have none.
    pub(crate) fn nodes(&self) -> &[NodeId] {
        match self {
            Fault::Kill { nodes }
            | Fault::Terminate { nodes }
            | Fault::Crash { nodes, .. }
            | Fault::Start { nodes }
            | Fault::Pause { nodes }
            | Fault::Resume { nodes }
            | Fault::Skew { nodes, .. }
            | Fault::Sicken { nodes, .. }
            | Fault::Press { nodes, .. }
            | Fault::Damage { nodes, .. }
            | Fault::Connection { nodes, .. }
            | Fault::Request { nodes, .. }
            | Fault::Dns { nodes, .. }
            | Fault::Thread { nodes }
            | Fault::Hold { nodes, .. }
            | Fault::Pod { nodes, .. }
            | Fault::Custom { nodes, .. } => nodes,
            Fault::RepairOne { fault } => fault.nodes(),
            Fault::Cut { .. } | Fault::Impair { .. } | Fault::Members { .. } | Fault::Repair { .. } => &[],
        }
    }

    /// Whether this undoes faults instead of injecting one.
    pub fn is_repair(&self) -> bool {
        matches!(
            self,
            Fault::Start { .. } | Fault::Resume { .. } | Fault::Repair { .. } | Fault::RepairOne { .. }
        )
    }

    /// Returns the repair of all faults like this one.
    #[must_use]
    pub fn repair(&self) -> Fault {
        Fault::Repair { kind: self.kind() }
    }
}

/// Groups links by sender, `n1→n2,n3`, so that a partition of nine nodes stays readable.
fn paths(links: &[Link]) -> String {
    let mut senders: Vec<End> = links.iter().map(|link| link.from).collect();
    senders.sort_unstable();
    senders.dedup();
    let all = senders.len() > 2 && links.len() == senders.len() * (senders.len() - 1);
    if all {
        return format!("every link of {}", names(&senders));
    }

    let mut groups = Vec::new();
    for sender in senders {
        let to = links.iter().filter(|link| link.from == sender).map(|link| link.to);
        groups.push(format!("{sender}→{}", joined(to, ",")));
    }
    groups.join(" ")
}

/// Returns ` of FILE`, or nothing if no file is named.
fn of_file(file: Option<&str>) -> String {
    file.map(|file| format!(" of {file}")).unwrap_or_default()
}

pub(super) fn names<T: fmt::Display>(items: &[T]) -> String {
    joined(items, " ")
}

impl fmt::Display for LinkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        if self.delay_ms > 0 || self.jitter_ms > 0 {
            parts.push(format!("delay {}+{} ms", self.delay_ms, self.jitter_ms));
        }
        for (name, permille) in [
            ("loss", self.loss),
            ("duplicate", self.duplicate),
            ("reorder", self.reorder),
            ("corrupt", self.corrupt),
        ] {
            if permille > 0 {
                parts.push(format!("{name} {permille}‰"));
            }
        }
        if self.bytes_per_second > 0 {
            parts.push(format!("at most {} B/s", self.bytes_per_second));
        }
        if self.hold {
            parts.push("hold".to_owned());
        }
        if parts.is_empty() {
            parts.push("nothing".to_owned());
        }
        if let Some(only) = self.only {
            parts.push(format!("of {only} only"));
        }
        f.write_str(&parts.join(", "))
    }
}

impl DiskFault {
    /// Whether this fault makes writes or syncs fail.
    pub fn fails_writing(self) -> bool {
        matches!(self, DiskFault::WriteErrors | DiskFault::SyncErrors | DiskFault::Full)
    }

    /// Whether this fault makes disk operations fail, so that a node may exit. A slow disk is no reason to
    /// exit.
    pub fn is_failure(self) -> bool {
        !matches!(self, DiskFault::SlowSyncs { .. })
    }
}

impl fmt::Display for DiskFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DiskFault::ReadErrors => f.write_str("reads fail"),
            DiskFault::WriteErrors => f.write_str("writes fail"),
            DiskFault::SyncErrors => f.write_str("syncs fail"),
            DiskFault::Full => f.write_str("full"),
            DiskFault::SlowSyncs { delay_ms } => write!(f, "syncs take {delay_ms} ms longer"),
        }
    }
}

impl fmt::Display for Unsynced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Unsynced::Lost => "lost",
            Unsynced::Torn => "torn",
        })
    }
}

impl fmt::Display for Pressure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Pressure::Cpu { permille } => write!(f, "at most {permille}‰ of a CPU"),
            Pressure::Memory { spare_kib } => write!(f, "at most {spare_kib} KiB more memory"),
            Pressure::Freeze => f.write_str("frozen"),
        }
    }
}

impl fmt::Display for FileCorruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FileCorruption::FlipBit { file } => write!(f, "a bit{} flipped", of_file(file.as_deref())),
            FileCorruption::Rot { file } => {
                write!(f, "a bit{} flipped, before the file's end", of_file(file.as_deref()))
            }
            FileCorruption::Truncate { file, permille } => {
                write!(f, "the last {permille}‰{} cut off", of_file(file.as_deref()))
            }
            FileCorruption::Rollback { after_ms } => {
                write!(f, "the writes of the last {after_ms} ms rolled back")
            }
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Cut { shape, links } => write!(f, "cut {shape}: {}", paths(links)),
            Fault::Kill { nodes } => write!(f, "kill {}", names(nodes)),
            Fault::Terminate { nodes } => write!(f, "terminate {}", names(nodes)),
            Fault::Crash { nodes, unsynced: None } => write!(f, "crash {}", names(nodes)),
            Fault::Crash { nodes, unsynced: Some(fate) } => {
                write!(f, "crash {}: unsynced data is {fate}", names(nodes))
            }
            Fault::Start { nodes } => write!(f, "start {}", names(nodes)),
            Fault::Pause { nodes } => write!(f, "pause {}", names(nodes)),
            Fault::Resume { nodes } => write!(f, "resume {}", names(nodes)),
            Fault::Impair { links, trouble } => write!(f, "impair {}: {trouble}", paths(links)),
            Fault::Skew { nodes, jump_ms, rate_ppm } => {
                write!(f, "skew {}: jump {jump_ms} ms, rate {:.3}", names(nodes), f64::from(*rate_ppm) / 1e6)
            }
            Fault::Sicken { nodes, illness } => write!(f, "disk fault on {}: {illness}", names(nodes)),
            Fault::Press { nodes, pressure } => write!(f, "pressure on {}: {pressure}", names(nodes)),
            Fault::Damage { nodes, damage } => write!(f, "damage {}: {damage}", names(nodes)),
            Fault::Members { join, leave } => {
                let mut changes = Vec::new();
                for (verb, nodes) in [("join", join), ("leave", leave)] {
                    if !nodes.is_empty() {
                        changes.push(format!("{verb} {}", names(nodes)));
                    }
                }
                write!(f, "members: {}", changes.join(", "))
            }
            Fault::Connection { .. }
            | Fault::Request { .. }
            | Fault::Dns { .. }
            | Fault::Thread { .. }
            | Fault::Hold { .. }
            | Fault::Pod { .. }
            | Fault::Custom { .. } => self.write_settings(f),
            Fault::RepairOne { fault } => write!(f, "repair {fault}"),
            Fault::Repair { kind } => write!(f, "repair {kind}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_grouped_by_sender() {
        let link = |from, to| Link::between(NodeId(from), NodeId(to));
        let cut = |links| Fault::Cut { shape: "mute".to_owned(), links }.to_string();
        assert_eq!(cut(vec![link(1, 2), link(1, 3), link(2, 3)]), "cut mute: n1→n2,n3 n2→n3");
        let nodes = [1, 2, 3];
        let all = nodes.iter().flat_map(|from| nodes.iter().map(|to| link(*from, *to)));
        let all = all.filter(|link| link.from != link.to).collect();
        assert_eq!(cut(all), "cut mute: every link of n1 n2 n3");
    }

    #[test]
    fn the_longest_delays_can_be_displayed() {
        let longest = LinkFault { delay_ms: u32::MAX, jitter_ms: u32::MAX, ..LinkFault::default() };
        assert_eq!(longest.to_string(), "delay 4294967295+4294967295 ms");
        assert_eq!(LinkFault { jitter_ms: 1, ..LinkFault::default() }.to_string(), "delay 0+1 ms");
        assert_eq!(LinkFault::default().to_string(), "nothing");
    }
}
