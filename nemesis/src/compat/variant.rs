//! The variants of each kind of fault: the words after `partition:`, `kill:`, ….

use crate::faults;
use history::FaultKind;
use std::fmt;

/// A variant of a kind of fault, such as `ring` in `--nemesis partition:ring`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultVariant {
    /// Partition into two halves.
    Halves,
    /// Partition that isolates a group of nodes from the others.
    Isolate,
    /// Partition that isolates each of some nodes from all others.
    Apart,
    /// Partition into two halves connected by one node.
    Bridge,
    /// Partition in which each node receives from a different majority.
    Ring,
    /// Partition in one direction: messages from some nodes are dropped, or messages to them.
    OneWay,
    /// Partition in which messages of some nodes are dropped.
    Mute,
    /// Partition in which messages to some nodes are dropped.
    Deaf,
    /// Partition whose links to cut are listed in the file that `--nemesis-file` names.
    Grudge,
    /// Processes are killed and restarted once.
    Restart,
    /// Processes are killed and restarted several times (a crash loop).
    Loop,
    /// Processes are shut down gracefully (SIGTERM).
    Terminate,
    /// Nodes lose power, and with it all unsynced data.
    Lost,
    /// Nodes lose power, and an arbitrary part of their unsynced data survives.
    Torn,
    /// Messages between nodes are delayed.
    Delay,
    /// Some messages between nodes are lost.
    Loss,
    /// Some messages between nodes are delivered twice.
    Duplicate,
    /// Some messages between nodes are overtaken by later ones.
    Reorder,
    /// In some messages between nodes, one bit is flipped.
    Corrupt,
    /// Links between nodes have little bandwidth.
    Narrow,
    /// Messages between nodes are held back until the fault is repaired.
    Hold,
    /// A node's clock jumps ahead, or back if the user requests a negative jump.
    Jump,
    /// A node's clock runs fast or slow.
    Drift,
    /// A node's clock jumps ahead and back repeatedly.
    Strobe,
    /// Reads of a node's disk fail.
    ReadErrors,
    /// Writes to a node's disk fail.
    WriteErrors,
    /// Syncs of a node's disk (fsync) fail.
    SyncErrors,
    /// A node's disk is full.
    Full,
    /// Syncs of a node's disk (fsync) take longer.
    Slow,
    /// A node gets little CPU time.
    Cpu,
    /// A node gets little memory.
    Memory,
    /// A node is frozen by its cgroup.
    Freeze,
    /// One bit in a data file of a node is flipped.
    FlipBit,
    /// One bit of a node's stored data is flipped, so far before the end that the node cannot mistake it for
    /// an interrupted write. Only a minority of the nodes is affected in a whole run.
    Rot,
    /// The end of the data file that a node wrote last is cut off.
    Truncate,
    /// A node's data is replaced by an older copy.
    Rollback,
    /// A spare node joins the cluster.
    Grow,
    /// A member leaves the cluster and is stopped.
    Shrink,
    /// A spare node joins the cluster, and a member leaves it and is stopped.
    Replace,
}

/// The name of each variant in the description of its kind.
const NAMES: &[(FaultVariant, &str)] = &[
    (FaultVariant::Halves, "halves"),
    (FaultVariant::Isolate, "isolate"),
    (FaultVariant::Apart, "apart"),
    (FaultVariant::Bridge, "bridge"),
    (FaultVariant::Ring, "ring"),
    (FaultVariant::OneWay, "one-way"),
    (FaultVariant::Mute, "mute"),
    (FaultVariant::Deaf, "deaf"),
    (FaultVariant::Grudge, "grudge"),
    (FaultVariant::Restart, "restart"),
    (FaultVariant::Loop, "loop"),
    (FaultVariant::Terminate, "terminate"),
    (FaultVariant::Lost, "lost"),
    (FaultVariant::Torn, "torn"),
    (FaultVariant::Delay, "delay"),
    (FaultVariant::Loss, "loss"),
    (FaultVariant::Duplicate, "duplicate"),
    (FaultVariant::Reorder, "reorder"),
    (FaultVariant::Corrupt, "corrupt"),
    (FaultVariant::Narrow, "narrow"),
    (FaultVariant::Hold, "hold"),
    (FaultVariant::Jump, "jump"),
    (FaultVariant::Drift, "drift"),
    (FaultVariant::Strobe, "strobe"),
    (FaultVariant::ReadErrors, "read-errors"),
    (FaultVariant::WriteErrors, "write-errors"),
    (FaultVariant::SyncErrors, "sync-errors"),
    (FaultVariant::Full, "full"),
    (FaultVariant::Slow, "slow"),
    (FaultVariant::Cpu, "cpu"),
    (FaultVariant::Memory, "memory"),
    (FaultVariant::Freeze, "freeze"),
    (FaultVariant::FlipBit, "flip-bit"),
    (FaultVariant::Rot, "rot"),
    (FaultVariant::Truncate, "truncate"),
    (FaultVariant::Rollback, "rollback"),
    (FaultVariant::Grow, "grow"),
    (FaultVariant::Shrink, "shrink"),
    (FaultVariant::Replace, "replace"),
];

impl FaultVariant {
    /// Returns the variants of a kind of fault, each with its name on the command line and its description.
    /// Some kinds have none.
    pub fn of(kind: FaultKind) -> impl Iterator<Item = (FaultVariant, &'static str, &'static str)> {
        let variants = faults::describe(&kind.into()).variants.iter();
        variants.filter_map(|variant| Some((FaultVariant::named(variant.name)?, variant.name, variant.help)))
    }

    /// Returns the name of this variant on the command line.
    pub fn name(self) -> &'static str {
        NAMES.iter().find(|(variant, _)| *variant == self).map_or("", |(_, name)| name)
    }

    pub(super) fn named(name: &str) -> Option<FaultVariant> {
        NAMES.iter().find(|(_, other)| *other == name).map(|(variant, _)| *variant)
    }
}

impl fmt::Display for FaultVariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
