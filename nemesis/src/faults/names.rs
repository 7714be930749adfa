//! Faults of the resolution of names. Their nodes are those that look names up.

use crate::Selector;
use crate::description::{Draw, Effect, FaultType, Variant};
use crate::intent::Intent;
use crate::parameters::{Parameter, Unit};
use history::{DnsFault, Fault, FaultKind, NodeId, Rng};

pub const NAMES: FaultType = FaultType {
    variants: &[
        Variant::new("fail", "the name server reports a failure (SERVFAIL)"),
        Variant::new("unknown", "it reports that the name does not exist (NXDOMAIN)"),
        Variant::new("late", "it answers late").with(&DELAY),
    ],
    parameters: &[DELAY],
    draw,
    ..FaultType::new(
        FaultKind::Dns,
        Effect::Network,
        record,
        "names fail to resolve, or resolve late; in `all` only if the system lists it",
    )
};

const DELAY: Parameter =
    Parameter::new("delay", Unit::Milliseconds, "how late the answer is; by default 3 s")
        .within(1, 3_600_000)
        .of(&["late"]);

fn draw(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    let variant = draw.given.variant.or_else(|| rng.pick(NAMES.variants)).map_or("", |variant| variant.name);
    // A random node might be one that looks nothing up.
    let of = if draw.is_open { Selector::All } else { draw.of.clone() };
    Intent { parameters: draw.given.parameters.clone().drawn(rng), ..draw.intent(variant).of(of) }
}

fn record(intent: &Intent, nodes: Vec<NodeId>) -> Fault {
    let variant = match intent.variant_name() {
        "unknown" => DnsFault::Unknown,
        "late" => DnsFault::Late { delay_ms: intent.parameters.given(&DELAY) },
        _ => DnsFault::Fail,
    };
    Fault::Dns { nodes, variant }
}
