//! Disks that fail or are slow, and nodes that get little CPU time or memory.
//!
//! A *sure* fault (`Draw::is_sure`) is one that must take effect in any cluster, whatever other faults are
//! active. A *swarm* is a random subset of the requested faults.

use crate::description::{Draw, Effect, FaultType, Need, Variant};
use crate::intent::Intent;
use crate::parameters::{Parameter, Unit};
use history::{DiskFault, Fault, FaultKind, NodeId, Pressure, Rng};

pub const DISK: FaultType = FaultType {
    needs: &[Need::LossyDisks],
    variants: &[
        // Reads may all be served from the page cache.
        Variant::new("read-errors", "reads fail").not_in_swarms(),
        Variant::new("write-errors", "writes fail"),
        Variant::new("sync-errors", "syncs fail"),
        Variant::new("full", "the disk is full"),
        Variant::new("slow", "syncs are slow").with(&DELAY),
    ],
    parameters: &[DELAY],
    draw: draw_disk_fault,
    is_in_all: true,
    ..FaultType::new(
        FaultKind::Disk,
        Effect::Resources,
        disk_fault,
        "disks fail to read, write or sync, are full, or sync slowly",
    )
};

pub const PRESSURE: FaultType = FaultType {
    needs: &[Need::ControlGroups],
    variants: &[
        Variant::new("cpu", "little CPU time").with(&LIMIT),
        // Not every target can limit memory.
        Variant::new("memory", "little memory").with(&SPARE).not_in_swarms(),
        Variant::new("freeze", "frozen by the cgroup"),
    ],
    parameters: &[LIMIT, SPARE],
    draw: draw_pressure,
    is_in_all: true,
    ..FaultType::new(
        FaultKind::Pressure,
        Effect::Resources,
        pressure,
        "nodes get little CPU time or memory, or are frozen, by their cgroups",
    )
};

pub const DELAY: Parameter =
    Parameter::new("delay", Unit::Milliseconds, "the extra time of each sync").of(&["slow"]);
pub const LIMIT: Parameter = Parameter::new("limit", Unit::Permille, "the share of one CPU that a node gets")
    .within(1, u16::MAX as i64)
    .of(&["cpu"]);
pub const SPARE: Parameter =
    Parameter::new("spare", Unit::Kibibytes, "how much more memory than now a node may use").of(&["memory"]);

/// Draws a disk fault. Half of the faults are slow syncs, which a node survives; the errors may make it exit.
/// A sure fault is always a slow sync: a node that has exited cannot be paused, and the first pause has to be
/// sure too.
fn draw_disk_fault(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    let usual = ["write-errors", "sync-errors", "full", "slow", "slow", "slow"];
    let drawn = if draw.is_sure { "slow" } else { usual[rng.below(6) as usize] };
    // The default delay is a power of two from 16 to 1024 ms.
    let exponent = rng.between(4, 10);
    let delay_ms = draw.given(&DELAY, rng).unwrap_or(1 << exponent);

    match draw.given.variant.map_or(drawn, |given| given.name) {
        "slow" => draw.intent("slow").with(&DELAY, delay_ms),
        variant => draw.intent(variant),
    }
}

fn disk_fault(intent: &Intent, nodes: Vec<NodeId>) -> Fault {
    let illness = match intent.variant_name() {
        "read-errors" => DiskFault::ReadErrors,
        "write-errors" => DiskFault::WriteErrors,
        "sync-errors" => DiskFault::SyncErrors,
        "full" => DiskFault::Full,
        _ => DiskFault::SlowSyncs { delay_ms: intent.parameters.number(&DELAY) },
    };
    Fault::Sicken { nodes, illness }
}

/// Draws resource pressure, most often a CPU limit, as on an overcommitted machine. A sure one is the
/// lowest limit, which affects even an idle node.
fn draw_pressure(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    let variant = match draw.given.variant_name() {
        "" if draw.is_sure => "cpu",
        "" => ["cpu", "cpu", "cpu", "cpu", "memory", "freeze"][rng.below(6) as usize],
        given => given,
    };

    let intent = draw.intent(variant);
    match variant {
        "cpu" => {
            // The default limit is 0.5% to 8% of one CPU.
            let given = draw.given(&LIMIT, rng);
            intent.with(&LIMIT, given.unwrap_or_else(|| if draw.is_sure { 5 } else { 5 << rng.below(5) }))
        }
        // By default, the node may use 128 KiB to 1 MiB more than now.
        "memory" => intent.with(&SPARE, draw.given(&SPARE, rng).unwrap_or_else(|| 128 << rng.below(4))),
        _ => intent,
    }
}

fn pressure(intent: &Intent, nodes: Vec<NodeId>) -> Fault {
    let pressure = match intent.variant_name() {
        "cpu" => Pressure::Cpu { permille: intent.parameters.number(&LIMIT) },
        "memory" => Pressure::Memory { spare_kib: intent.parameters.number(&SPARE) },
        _ => Pressure::Freeze,
    };
    Fault::Press { nodes, pressure }
}
