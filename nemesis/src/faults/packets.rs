//! Links that delay, lose or change messages.

use super::partition::one_way;
use crate::description::{Draw, Effect, FaultType, Need, Series, Variant};
use crate::intent::Intent;
use crate::parameters::{Parameter, Parameters, Setting, Unit};
use crate::{ResolveContext, Selector};
use history::{End, Fault, FaultKind, Link, LinkFault, MessageKind, Rng};
use std::time::Duration;

pub const PACKETS: FaultType = FaultType {
    needs: &[Need::Peers],
    variants: &[
        Variant::new("delay", "messages are delayed").with(&ONLY),
        Variant::new("loss", "messages are lost").with(&ONLY),
        Variant::new("duplicate", "messages are duplicated").with(&ONLY),
        Variant::new("reorder", "messages are reordered").with(&ONLY),
        Variant::new("corrupt", "one bit of a message is flipped, which checksums detect").with(&ONLY),
        Variant::new("narrow", "links have little bandwidth").with(&ONLY),
        Variant::new("hold", "messages are held back until the repair").with(&ONLY),
    ],
    parameters: &[DELAY, JITTER, LOSS, DUPLICATE, REORDER, CORRUPT, BANDWIDTH, HOLD, ONLY],
    check,
    draw,
    resolve,
    is_in_all: true,
    ..FaultType::new(
        FaultKind::Packets,
        Effect::Network,
        |intent, _| impair(intent, Vec::new()),
        "links delay, lose, duplicate, reorder, corrupt or hold messages",
    )
};

const DELAY: Parameter = exact("delay", Unit::Milliseconds, "the extra delay of every message");
const JITTER: Parameter = exact("jitter", Unit::Milliseconds, "the largest random delay on top of that");
pub const LOSS: Parameter = share("loss", "the share of messages that are lost");
const DUPLICATE: Parameter = share("duplicate", "the share of messages that arrive twice");
const REORDER: Parameter = share("reorder", "the share of messages that later ones overtake");
const CORRUPT: Parameter = share("corrupt", "the share of messages with a flipped bit");
const BANDWIDTH: Parameter = exact("bandwidth", Unit::Count, "the most bytes per second");
const HOLD: Parameter = exact("hold", Unit::Flag, "whether all messages are held back until the repair");
pub const ONLY: Parameter =
    Parameter::new("only", Unit::Message, "the kind of messages to affect, in the simulator").of(&[
        "",
        "delay",
        "loss",
        "duplicate",
        "reorder",
        "corrupt",
        "narrow",
        "hold",
    ]);

/// Describes a parameter that takes the place of a variant. Several of them can be combined.
const fn exact(name: &'static str, unit: Unit, help: &'static str) -> Parameter {
    Parameter::new(name, unit, help).of(&[""])
}

const fn share(name: &'static str, help: &'static str) -> Parameter {
    exact(name, Unit::Permille, help).within(0, 1000)
}

/// Returns whether the parameters say what happens to messages.
fn is_exact(parameters: &Parameters) -> bool {
    parameters.iter().any(|(name, _)| name != ONLY.name)
}

fn check(intent: &Intent) -> Result<(), String> {
    let has_effect = intent
        .parameters
        .iter()
        .any(|(_, setting)| matches!(setting, Setting::Numbers(range) if range.high > 0));
    if intent.variant.is_none() && !intent.parameters.is_empty() && !has_effect {
        return Err(
            "the packet fault has no effect: name a variant, or set a parameter as in packets:loss=20%"
                .to_owned(),
        );
    }
    Ok(())
}

fn draw(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    let given = &draw.given.parameters;
    let parameters = if is_exact(given) {
        given.clone().drawn(rng)
    } else {
        parameters_of(draw_link_fault(draw.given.variant_name(), given.message(), rng))
    };

    // A single node may have no traffic. So a fault that must take effect (`is_sure`) hits all nodes, unless
    // the nodes are given (`!is_open`).
    let of = if draw.is_sure && draw.is_open { Selector::All } else { draw.of.clone() };
    Intent { parameters, ..draw.intent("").of(of) }
}

/// Draws the link fault of a variant. An empty name draws the variant too, perhaps a mix of several. Shares
/// are in thousandths, and 200 is the default of Jepsen's packet nemesis. A loss that affects only one kind
/// of message is total in half of the cases.
fn draw_link_fault(variant: &str, only: Option<MessageKind>, rng: &mut Rng) -> LinkFault {
    let none = LinkFault { only, ..LinkFault::default() };
    let delay_ms = rng.between(10, 100) as u32;
    let slow = LinkFault { delay_ms, jitter_ms: delay_ms, ..none };

    let variant = match variant {
        "" => ["delay", "loss", "duplicate", "reorder", "hold", "mixed"][rng.below(6) as usize],
        given => given,
    };
    match variant {
        "delay" => slow,
        "loss" => LinkFault { loss: if only.is_some() && rng.coin(0.5) { 1000 } else { 200 }, ..none },
        "duplicate" => LinkFault { duplicate: 200, ..none },
        "reorder" => LinkFault { reorder: 200, ..slow },
        "hold" => LinkFault { hold: true, ..none },
        "narrow" => LinkFault { bytes_per_second: 1_000 << rng.below(5), ..none },
        "corrupt" => LinkFault { corrupt: 200, ..none },
        _ => LinkFault { loss: 100, duplicate: 100, reorder: 100, corrupt: 100, ..slow },
    }
}

/// Returns the parameters that describe a link fault. Those that are zero are left out.
pub fn parameters_of(fault: LinkFault) -> Parameters {
    let numbers: [(&Parameter, i64); 8] = [
        (&DELAY, fault.delay_ms.into()),
        (&JITTER, fault.jitter_ms.into()),
        (&LOSS, fault.loss.into()),
        (&DUPLICATE, fault.duplicate.into()),
        (&REORDER, fault.reorder.into()),
        (&CORRUPT, fault.corrupt.into()),
        (&BANDWIDTH, fault.bytes_per_second.into()),
        (&HOLD, fault.hold.into()),
    ];

    let mut parameters = Parameters::default();
    for (parameter, number) in numbers.into_iter().filter(|(_, number)| *number != 0) {
        parameters.set(parameter, number);
    }
    if let Some(kind) = fault.only {
        parameters.set(&ONLY, Setting::Message(kind));
    }
    parameters
}

/// Returns the link fault that drawn parameters describe.
fn link_fault(parameters: &Parameters) -> LinkFault {
    LinkFault {
        delay_ms: parameters.number(&DELAY),
        jitter_ms: parameters.number(&JITTER),
        loss: parameters.number(&LOSS),
        duplicate: parameters.number(&DUPLICATE),
        reorder: parameters.number(&REORDER),
        corrupt: parameters.number(&CORRUPT),
        bytes_per_second: parameters.number(&BANDWIDTH),
        hold: parameters.number::<u8>(&HOLD) > 0,
        only: parameters.message(),
    }
}

fn impair(intent: &Intent, links: Vec<Link>) -> Fault {
    Fault::Impair { links, trouble: link_fault(&intent.parameters) }
}

/// Impairs every link from or to the chosen nodes.
fn resolve(intent: &Intent, context: &ResolveContext<'_>, rng: &mut Rng) -> Result<Series, String> {
    let chosen = intent.nodes(context, rng)?;
    let mut links = one_way(context.nodes, context.nodes);
    links.retain(|link| chosen.iter().any(|node| link.ends().contains(&End::Node(*node))));

    if links.is_empty() {
        return Err("a single node has no links".to_owned());
    }
    Ok(vec![(Duration::ZERO, impair(intent, links))])
}
