//! Decides whether a system has promised to recover by itself from the faults of a run.

use super::tolerated::documented_faults;
use crate::spec::scenario;
use checkers::{FaultSpan, fault_spans};
use cluster::internal::FaultSupport;
use history::internal::{HOLD, Kind};
use history::{Fault, FaultKind, History, NodeId};
use nemesis::Selector;
use nemesis::internal::Intent;
use std::collections::BTreeSet;
use systems::internal::SystemSpec;

/// After these faults, a system that keeps its data safe may still wait for an operator, or for its clock.
const LASTING: [FaultKind; 4] = [FaultKind::Damage, FaultKind::Disk, FaultKind::Members, FaultKind::Clock];

/// Returns the first fault of a history from which a system of so many nodes need not recover.
pub fn beyond_promise(
    history: &History,
    system: &SystemSpec,
    support: &FaultSupport,
    nodes: u16,
) -> Option<String> {
    let documented = documented_faults(system, support).unwrap_or_default();
    let of_scenario = scenario::of(system).and_then(|it| it.faults.as_ref());
    let documented = match of_scenario.map(|faults| super::registry(system).parse_list(&faults.join(","))) {
        Some(list) => list.map(|it| it.faults.or_all(&documented).to_vec()).unwrap_or_default(),
        None => documented,
    };

    let spans: Vec<_> = fault_spans(history).into_iter().filter(|it| !it.is_skipped()).collect();
    let is_promised = |span: &FaultSpan<'_>| {
        let kind = Kind::of(span.fault);
        let victims = stopped_with(span, &spans);
        let mut intents = documented.iter().map(|it| &it.intent).filter(|it| it.kind == kind);
        kind.name() == HOLD
            || LASTING.iter().all(|it| kind != *it)
                && intents.any(|it| allows(it, span.fault, &victims, nodes.into()))
    };
    spans.iter().find(|it| !is_promised(it)).map(|it| it.fault.to_string())
}

/// Returns the nodes that are down when a fault has stopped its own; none for a fault that stops no node.
fn stopped_with(span: &FaultSpan<'_>, all: &[FaultSpan<'_>]) -> BTreeSet<NodeId> {
    let stops = |it: &FaultSpan<'_>| {
        matches!(it.fault, Fault::Kill { .. } | Fault::Terminate { .. } | Fault::Crash { .. })
    };
    let is_in_force = |it: &FaultSpan<'_>| {
        it.requested_at <= span.requested_at && it.ended.is_none_or(|(end, _)| end > span.requested_at)
    };
    all.iter()
        .filter(|it| stops(span) && stops(it) && is_in_force(it))
        .flat_map(|it| it.fault.victims())
        .collect()
}

fn allows(intent: &Intent, fault: &Fault, down: &BTreeSet<NodeId>, nodes: usize) -> bool {
    let is_harsher = match (intent.variant.map(|it| it.name), fault) {
        (Some("lost"), Fault::Crash { unsynced, .. }) => *unsynced != Some(history::Unsynced::Lost),
        (Some("terminate"), Fault::Kill { .. }) => true,
        _ => false,
    };
    !is_harsher
        && match &intent.of {
            _ if down.is_empty() => true,
            Some(Selector::One | Selector::Primaries) => down.len() == 1,
            Some(Selector::Minority) => 2 * down.len() < nodes,
            Some(Selector::MinorityThird) => 3 * down.len() < nodes,
            Some(Selector::Majority) => down.len() <= nodes / 2 + 1,
            Some(Selector::These(named)) => fault.victims().iter().all(|it| named.contains(it)),
            Some(Selector::All | Selector::Subject) | None => true,
        }
}
