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
use crate::intent::Intent;
use crate::parameters::{Parameter, Unit};
use history::internal::{HOLD, Kind};

/// Every kind of fault, in the order in which they are listed.
pub static FAULT_TYPES: &[FaultType] = &[
    partition::PARTITION,
    processes::KILL,
    processes::CRASH,
    processes::PAUSE,
    packets::PACKETS,
    clock::CLOCK,
    resources::DISK,
    resources::PRESSURE,
    damage::DAMAGE,
    members::MEMBERS,
    requests::CONNECTION,
    requests::REQUEST,
    names::NAMES,
    FaultType::new(
        "thread",
        Effect::Processes,
        "one thread of a node is paused before a system call, while its others go on; not in `all`",
    ),
    pods::PODS,
    FaultType::new(
        HOLD,
        Effect::Resources,
        "one thread of a node is held at a place in its program, while its others go on; not in `all`",
    ),
];

/// The description that all custom faults share. They affect one node unless the user chooses others.
const CUSTOM: FaultType = FaultType {
    draw: |draw, _| draw.intent("").of(if draw.is_open { Selector::One } else { draw.of.clone() }),
    ..FaultType::new("own", Effect::Unknown, "a fault of the system's definition")
};

/// The number of repetitions in a series.
const TIMES: Parameter = Parameter::new("times", Unit::Count, "the number of repetitions").within(1, 10_000);

/// Returns the description of a kind. An unknown kind, as a later version may record it, is treated like a
/// custom one.
pub fn describe(kind: &Kind) -> &'static FaultType {
    let built_in = FAULT_TYPES.iter().find(|description| !kind.is_own() && description.name == kind.name());
    built_in.unwrap_or(&CUSTOM)
}

/// Returns an intent of this kind that leaves the variant, the nodes and the parameters open.
pub(crate) fn any(kind: Kind) -> Intent {
    let description = describe(&kind);
    Intent::of_kind(kind, description)
}
