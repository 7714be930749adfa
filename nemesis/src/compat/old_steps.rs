//! The steps of plans as the releases up to 4db06a49 wrote them: `["3s", "new_leader", {"partition":
//! {"isolate": "subject"}}]`.

use super::intent::{FLAP, Flap};
use super::typed_json::normalized;
use crate::selector::check_node;
use crate::{Intent, PlanStep, Selector, Shape};
use history::{AwaitedEvent, Fault, FileCorruption, LinkFault, NodeId};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

/// An intent as plans have it, if [`Intent`] has no variant for it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum OwnIntent {
    Own { name: String, of: Selector },
    RepairOwn(String),
    Flap(Flap),
}

/// Serialises any intent as plans have it.
pub(crate) struct Written<'i>(pub &'i Intent);

impl Serialize for Written<'_> {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        if let Some(flap) = self.0.as_flap() {
            return OwnIntent::Flap(flap).serialize(output);
        }
        let Some(name) = self.0.own_name().map(str::to_owned) else { return self.0.serialize(output) };
        match self.0 {
            Intent::Damage { of, .. } => OwnIntent::Own { name, of: of.clone() },
            Intent::Fault(fault) if !fault.is_repair() => {
                OwnIntent::Own { name, of: Selector::These(fault.victims()) }
            }
            _ => OwnIntent::RepairOwn(name),
        }
        .serialize(output)
    }
}

/// Reads any intent of a plan.
pub(crate) fn read_intent(value: Value) -> Result<Intent, serde_json::Error> {
    // From here on, names have `_` in place of hyphens.
    let value = normalized(value);
    if value.get("own").or(value.get("repair_own")).or(value.get(FLAP)).is_none() {
        return Intent::deserialize(value);
    }
    Ok(match OwnIntent::deserialize(value)? {
        OwnIntent::Own { name, of } => {
            Intent::Damage { of, damage: FileCorruption::own(&name.replace('_', "-")) }
        }
        OwnIntent::Flap(flap) => flap.into(),
        OwnIntent::RepairOwn(name) => Intent::Fault(Fault::own_repair(&name.replace('_', "-"))),
    })
}

/// Reads the event for which a step waits.
pub(crate) fn awaited_event(value: Value) -> Result<AwaitedEvent, String> {
    let value = normalized(value);
    let wrong = value.to_string();
    AwaitedEvent::deserialize(value).map_err(|_| {
        format!("unknown event {wrong}; known: \"new_leader\", \"started\", {{\"received\": \"MESSAGE\"}}")
    })
}

/// The largest number of repetitions in a series.
const MAX_REPETITIONS: u32 = 10_000;

/// Checks a step of a plan.
///
/// # Errors
/// If the step is invalid in a cluster of `nodes` nodes, with the reason.
pub(crate) fn check(step: &PlanStep, nodes: u16) -> Result<(), String> {
    if let Some(flap) = step.intent.as_flap() {
        check_times("times", flap.times)?;
        return check_times("every_ms", flap.every_ms);
    }

    let waits = step.when.is_some();
    if let Some(of) = selector(&step.intent) {
        check_selector(of, waits, nodes)?;
    }
    let is_at_call = matches!(step.when, Some(AwaitedEvent::Received(name)) if history::internal::CallTrigger::named(&name.to_string()).is_some());
    match &step.intent {
        Intent::Partition(Shape::Grudge(grudge)) => {
            if grudge.values().all(Vec::is_empty) {
                return Err("the grudge cuts no link: list senders to cut off for some node".to_owned());
            }
            let named = grudge.keys().chain(grudge.values().flatten());
            check_nodes(named.copied().filter(|node| *node != NodeId::CLIENTS), nodes)
        }
        Intent::Restart { times, .. } => check_times("times", *times),
        Intent::Packets { trouble, .. } => check_link_fault(trouble),
        Intent::Clock { jump_ms: 0, rate_ppm: 1_000_000, .. } => {
            Err("the clock does not change: set jump_ms, or a rate_ppm other than 1000000".to_owned())
        }
        Intent::Clock { rate_ppm, .. } => check_rate(*rate_ppm),
        Intent::Strobe { jump_ms: 0, .. } => Err("jump_ms must not be 0".to_owned()),
        Intent::Strobe { every_ms, times, .. } => {
            check_times("times", *times)?;
            check_times("every_ms", *every_ms)
        }
        // A shrunk run has exact faults at its crash points.
        Intent::Fault(_) if waits && !is_at_call => {
            Err("the intent `fault` cannot wait for an event: remove the event".to_owned())
        }
        // Nodes may join before the step is due, so its nodes cannot be validated here.
        Intent::Members(_) | Intent::Fault(Fault::Members { .. }) => Ok(()),
        Intent::Fault(fault) => check_nodes(fault.victims(), nodes),
        Intent::Repair(_) if waits => Err("a repair cannot wait for an event".to_owned()),
        _ => Ok(()),
    }
}

/// Returns the selector that must be checked in an intent.
fn selector(intent: &Intent) -> Option<&Selector> {
    match intent {
        // A fault that changes no clock is refused for that reason, whatever its nodes are.
        Intent::Clock { jump_ms: 0, rate_ppm: 1_000_000, .. } | Intent::Strobe { jump_ms: 0, .. } => None,
        Intent::Partition(Shape::Isolate(of) | Shape::Apart(of) | Shape::Mute(of) | Shape::Deaf(of))
        | Intent::Kill(of)
        | Intent::Terminate(of)
        | Intent::Crash(of)
        | Intent::Pause(of)
        | Intent::PowerCut { of, .. }
        | Intent::Disk { of, .. }
        | Intent::Pressure { of, .. }
        | Intent::Damage { of, .. }
        | Intent::Restart { of, .. }
        | Intent::Packets { of, .. }
        | Intent::Clock { of, .. }
        | Intent::Strobe { of, .. } => Some(of),
        Intent::Partition(_) | Intent::Members(_) | Intent::Fault(_) | Intent::Repair(_) => None,
    }
}

/// Checks a selector for a cluster of `nodes` nodes. `waits` is whether its step waits for an event.
fn check_selector(of: &Selector, waits: bool, nodes: u16) -> Result<(), String> {
    match of {
        Selector::Subject if !waits => {
            Err("the selector subject needs an event to wait for: [time, \"new_leader\", …]".to_owned())
        }
        Selector::These(these) if these.is_empty() => Err("the list of nodes is empty".to_owned()),
        Selector::These(these) => check_nodes(these.iter().copied(), nodes),
        _ => Ok(()),
    }
}

fn check_nodes(named: impl IntoIterator<Item = NodeId>, nodes: u16) -> Result<(), String> {
    for node in named {
        check_node(node, nodes)?;
    }
    Ok(())
}

fn check_times(name: &str, number: u32) -> Result<(), String> {
    let in_range = (1..=MAX_REPETITIONS).contains(&number);
    if in_range { Ok(()) } else { Err(format!("{name} must be 1 to {MAX_REPETITIONS}, not {number}")) }
}

fn check_rate(rate_ppm: u32) -> Result<(), String> {
    if rate_ppm > 0 { Ok(()) } else { Err("rate_ppm is 0, but a clock cannot stand still".to_owned()) }
}

/// Checks the parameters of a link fault.
///
/// # Errors
/// If the link fault has no effect, or is out of range.
pub(crate) fn check_link_fault(trouble: &LinkFault) -> Result<(), String> {
    if *trouble == (LinkFault { only: trouble.only, ..LinkFault::default() }) {
        return Err(
            "the packet fault has no effect: set delay_ms, loss, duplicate, reorder, corrupt, bytes_per_second or hold"
                .to_owned(),
        );
    }
    let shares = [
        ("loss", trouble.loss),
        ("duplicate", trouble.duplicate),
        ("reorder", trouble.reorder),
        ("corrupt", trouble.corrupt),
    ];
    match shares.iter().find(|(_, share)| *share > 1000) {
        Some((name, share)) => Err(format!("{name} must be 0 to 1000 thousandths of messages, not {share}")),
        None => Ok(()),
    }
}
