//! The kinds of faults: one table row for each, with its name, description and properties.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A kind of fault, as `--nemesis` selects it. A repair undoes all faults of one kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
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
}

/// The name, description and properties of one kind of fault.
struct Row {
    kind: FaultKind,
    name: &'static str,
    about: &'static str,
    /// See [`FaultKind::is_survivable`].
    survivable: bool,
    /// Whether the fault kills or freezes processes. Two such kinds are never active at the same time.
    disables_processes: bool,
}

/// All kinds, in the order of their declaration, which is also the display order.
const TABLE: [Row; 10] = [
    row(
        FaultKind::Partition,
        "partition",
        "links between nodes are cut: halves, isolate, ring, bridge, one-way",
    ),
    Row {
        disables_processes: true,
        ..row(
            FaultKind::Kill,
            "kill",
            "processes are killed with SIGKILL, or terminated with SIGTERM, and started again later",
        )
    },
    Row {
        disables_processes: true,
        ..row(FaultKind::Crash, "crash", "nodes lose power: unsynced data is lost, torn or reordered")
    },
    Row {
        disables_processes: true,
        ..row(FaultKind::Pause, "pause", "processes are frozen with SIGSTOP and resumed later")
    },
    row(FaultKind::Packets, "packets", "links delay, lose, duplicate, reorder, corrupt or hold messages"),
    row(FaultKind::Clock, "clock", "clocks jump, or run fast or slow"),
    row(FaultKind::Disk, "disk", "disks fail to read, write or sync, are full, or sync slowly"),
    row(
        FaultKind::Pressure,
        "pressure",
        "nodes get little CPU time or memory, or are frozen, by their cgroups",
    ),
    Row {
        survivable: false,
        disables_processes: true,
        ..row(
            FaultKind::Damage,
            "damage",
            "files of stopped nodes are corrupted: a bit flipped, an end cut off, old data restored; not in `all`, \
             because no protocol survives all of it (some survive damage:rot)",
        )
    },
    row(FaultKind::Members, "members", "nodes join, leave and are replaced while the cluster runs"),
];

const fn row(kind: FaultKind, name: &'static str, about: &'static str) -> Row {
    Row { kind, name, about, survivable: true, disables_processes: false }
}

impl FaultKind {
    /// Every kind, in display order.
    pub const ALL: [FaultKind; TABLE.len()] = {
        let mut all = [FaultKind::Partition; TABLE.len()];
        let mut index = 0;
        while index < TABLE.len() {
            all[index] = TABLE[index].kind;
            index += 1;
        }
        all
    };

    const fn row(self) -> &'static Row {
        &TABLE[self as usize]
    }

    /// Whether a correct system survives faults of this kind, so that a violation is a bug of the system.
    /// Other kinds are injected only if the user names them.
    pub fn is_survivable(self) -> bool {
        self.row().survivable
    }

    /// Returns every kind that a correct system survives. `--nemesis all` selects no others.
    pub fn survivable() -> impl Iterator<Item = FaultKind> {
        FaultKind::ALL.into_iter().filter(|kind| kind.is_survivable())
    }

    /// Whether faults of both kinds must not be active at the same time: a killed process cannot be paused,
    /// and restarting killed nodes also restarts crashed ones.
    pub fn conflicts_with(self, other: FaultKind) -> bool {
        self == other || self.row().disables_processes && other.row().disables_processes
    }

    /// Returns the name of this kind on the command line.
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// Returns the description of this kind in `tribunal list nemeses`.
    pub const fn about(self) -> &'static str {
        self.row().about
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
