//! The kinds of faults, and their names.

use super::interned;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use std::fmt;

/// A kind of fault, as `--nemesis` selects it. A repair undoes all faults of one kind.
///
/// Requested faults are sorted by kind before a plan is drawn, so the order of the variants decides which
/// plan a seed gives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FaultKind {
    /// Links between nodes are cut.
    Partition,
    /// Processes are killed. Data that they wrote survives, even if it was not synced to disk.
    Kill,
    /// Nodes lose power; data that was not synced to disk may be lost, torn or reordered.
    Crash,
    /// Processes are frozen and later continue.
    Pause,
    /// Links delay, lose, duplicate, reorder, corrupt or hold messages.
    Packets,
    /// The clock of a node jumps, or runs fast or slow.
    Clock,
    /// A node's disk fails, is full or is slow.
    Disk,
    /// A node has little CPU time or memory, or is frozen by its cgroup.
    Pressure,
    /// Files in the data directory of a node are corrupted while it is down. No protocol survives all of
    /// these faults.
    Damage,
    /// Nodes join and leave the cluster while it runs.
    Members,
    /// TCP connections are reset, refused or stalled.
    Connection,
    /// Names fail to resolve, or resolve late.
    Dns,
    /// One thread of a node is held at a place in its program.
    Hold,
    /// Kubernetes terminates pods, and replaces them.
    Pod,
    /// Single requests or their replies are lost, late or repeated.
    Request,
    /// One thread of a node is paused before a system call.
    Thread,
    /// A fault that the user has defined, with its name. Each is a kind of its own.
    Custom(&'static str),
}

impl FaultKind {
    /// The kinds that act on whole machines and their links, whatever programs run there.
    pub const BASIC: [FaultKind; 10] = [
        FaultKind::Partition,
        FaultKind::Kill,
        FaultKind::Crash,
        FaultKind::Pause,
        FaultKind::Packets,
        FaultKind::Clock,
        FaultKind::Disk,
        FaultKind::Pressure,
        FaultKind::Damage,
        FaultKind::Members,
    ];

    /// The other built-in kinds. They act on parts of a service: its connections, threads or pods.
    pub const OF_SERVICES: [FaultKind; 6] = [
        FaultKind::Connection,
        FaultKind::Request,
        FaultKind::Dns,
        FaultKind::Thread,
        FaultKind::Pod,
        FaultKind::Hold,
    ];

    /// Returns every kind but the custom ones, in display order.
    pub fn built_in() -> impl Iterator<Item = FaultKind> {
        FaultKind::BASIC.into_iter().chain(FaultKind::OF_SERVICES)
    }

    /// Returns the built-in kind with this name.
    pub fn named(name: &str) -> Option<FaultKind> {
        FaultKind::built_in().find(|kind| kind.name() == name)
    }

    /// Returns the kind of the custom fault with this name. It differs from a built-in kind of the same name.
    pub fn custom(name: &str) -> FaultKind {
        FaultKind::Custom(interned(name))
    }

    /// Returns whether this kind is among [`FaultKind::BASIC`].
    pub fn is_basic(self) -> bool {
        FaultKind::BASIC.contains(&self)
    }

    /// Returns whether the user has defined this kind.
    pub fn is_custom(self) -> bool {
        matches!(self, FaultKind::Custom(_))
    }

    /// Returns the name of this kind on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            FaultKind::Partition => "partition",
            FaultKind::Kill => "kill",
            FaultKind::Crash => "crash",
            FaultKind::Pause => "pause",
            FaultKind::Packets => "packets",
            FaultKind::Clock => "clock",
            FaultKind::Disk => "disk",
            FaultKind::Pressure => "pressure",
            FaultKind::Damage => "damage",
            FaultKind::Members => "members",
            FaultKind::Connection => "connection",
            FaultKind::Dns => "dns",
            FaultKind::Hold => "hold",
            FaultKind::Pod => "pod",
            FaultKind::Request => "request",
            FaultKind::Thread => "thread",
            FaultKind::Custom(name) => name,
        }
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl Serialize for FaultKind {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        output.serialize_str(self.name())
    }
}

/// Reads only built-in kinds, because a name alone does not show that a kind is custom.
impl<'de> Deserialize<'de> for FaultKind {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<FaultKind, D::Error> {
        let name = String::deserialize(input)?;
        FaultKind::named(&name).ok_or_else(|| {
            let known: Vec<&str> = FaultKind::built_in().map(FaultKind::name).collect();
            D::Error::custom(format!("unknown kind of fault {name:?}; known: {}", known.join(", ")))
        })
    }
}
