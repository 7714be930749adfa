//! The kinds of faults that Tribunal has. Those that need code to choose their details have a file each.

pub(crate) mod clock;
pub(crate) mod damage;
pub(crate) mod members;
mod names;
pub(crate) mod packets;
pub(crate) mod partition;
mod pods;
pub(crate) mod processes;
pub(crate) mod requests;
pub(crate) mod resources;

use crate::Selector;
use crate::description::{Effect, FaultType};
use crate::parameters::{Parameter, Unit};
use history::{Fault, FaultKind};

const THREAD: FaultType = FaultType::new(
    FaultKind::Thread,
    Effect::Processes,
    |_, nodes| Fault::Thread { nodes },
    "one thread of a node is paused before a system call, while its others go on; in `all` only if the system lists it",
);

const HOLD: FaultType = FaultType::new(
    FaultKind::Hold,
    Effect::Resources,
    |_, nodes| Fault::Hold { nodes, hit: None },
    "one thread of a node is held at a place in its program, while its others go on; in `all` only if the system lists it",
);

/// The description that all custom faults share. They affect one node unless the user chooses others.
const CUSTOM: FaultType = FaultType {
    draw: |draw, _| draw.intent("").of(if draw.is_open { Selector::One } else { draw.of.clone() }),
    ..FaultType::new(
        FaultKind::Custom("own"),
        Effect::Unknown,
        |intent, nodes| Fault::Custom { name: intent.kind.name(), nodes },
        "a fault of the system's definition",
    )
};

/// The number of repetitions in a series.
const TIMES: Parameter = Parameter::new("times", Unit::Count, "the number of repetitions").within(1, 10_000);

/// Returns the description of a kind.
pub fn describe(kind: FaultKind) -> &'static FaultType {
    match kind {
        FaultKind::Partition => &partition::PARTITION,
        FaultKind::Kill => &processes::KILL,
        FaultKind::Crash => &processes::CRASH,
        FaultKind::Pause => &processes::PAUSE,
        FaultKind::Packets => &packets::PACKETS,
        FaultKind::Clock => &clock::CLOCK,
        FaultKind::Disk => &resources::DISK,
        FaultKind::Pressure => &resources::PRESSURE,
        FaultKind::Damage => &damage::DAMAGE,
        FaultKind::Members => &members::MEMBERS,
        FaultKind::Connection => &requests::CONNECTION,
        FaultKind::Request => &requests::REQUEST,
        FaultKind::Dns => &names::NAMES,
        FaultKind::Thread => &THREAD,
        FaultKind::Pod => &pods::PODS,
        FaultKind::Hold => &HOLD,
        FaultKind::Custom(_) => &CUSTOM,
    }
}
