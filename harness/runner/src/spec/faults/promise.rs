//! Decides whether a system has promised to recover by itself from the faults of a run.
//!
//! The *promise* is the list of faults that the system documents to tolerate, or that its scenario lists. A
//! fault of the run is covered if the list has its kind, its variant is not harsher, and no more nodes are
//! down at once than the list allows. For example, `kill:minority` does not cover two overlapping kills in a
//! cluster of three nodes.

use super::tolerated::documented_faults;
use crate::spec::preset;
use checkers::{FaultSpan, fault_spans};
use cluster::Abilities;
use history::{Fault, FaultKind, History, NodeId};
use nemesis::{Intent, Request, Selector};
use std::collections::BTreeSet;
use systems::SystemSpec;

/// Describes the first fault of a history from which the system need not recover. `nodes` is the size of the
/// cluster.
pub fn beyond_promise(
    history: &History,
    system: &SystemSpec,
    support: &Abilities,
    nodes: u16,
) -> Option<String> {
    let promised = promised_faults(system, support);
    let spans: Vec<_> = fault_spans(history).into_iter().filter(|span| !span.is_skipped()).collect();
    let first = spans.iter().find(|span| !is_promised(span, &spans, &promised, nodes))?;
    Some(first.fault.to_string())
}

/// Returns the faults that the scenario of a system lists, or else those that the system documents.
fn promised_faults(system: &SystemSpec, support: &Abilities) -> Vec<Request> {
    let documented = documented_faults(system, support).unwrap_or_default();
    let Some(listed) = preset::of(system).and_then(|scenario| scenario.faults.as_ref()) else {
        return documented;
    };
    match super::registry(system).parse_list(&listed.join(",")) {
        Ok(list) => list.faults.or_all(&documented).to_vec(),
        Err(_) => Vec::new(),
    }
}

/// Returns whether a system must recover from the fault of `span`, which is one of `all` faults of the run.
fn is_promised(span: &FaultSpan<'_>, all: &[FaultSpan<'_>], promised: &[Request], nodes: u16) -> bool {
    let kind = span.fault.kind();
    if kind == FaultKind::Hold {
        return true;
    }
    // A node that finds its data damaged keeps it safe by waiting for an operator.
    if kind == FaultKind::Damage {
        return false;
    }
    let down = stopped_with(span, all);
    promised.iter().any(|request| {
        request.intent.kind == kind && allows(&request.intent, span.fault, &down, nodes.into())
    })
}

/// Returns all nodes that are down once the fault of `span` has stopped its victims; none for a fault that
/// stops no node.
fn stopped_with(span: &FaultSpan<'_>, all: &[FaultSpan<'_>]) -> BTreeSet<NodeId> {
    let mut down = BTreeSet::new();
    if !stops_nodes(span.fault) {
        return down;
    }
    for other in all {
        let is_in_force = other.requested_at <= span.requested_at
            && other.ended.is_none_or(|(end, _)| end > span.requested_at);
        if is_in_force && stops_nodes(other.fault) {
            down.extend(other.fault.victims());
        }
    }
    down
}

fn stops_nodes(fault: &Fault) -> bool {
    matches!(fault, Fault::Kill { .. } | Fault::Terminate { .. } | Fault::Crash { .. })
}

/// Returns whether a promised `intent` covers a fault after which these nodes are `down`.
fn allows(intent: &Intent, fault: &Fault, down: &BTreeSet<NodeId>, nodes: usize) -> bool {
    let is_harsher = match (intent.variant.map(|variant| variant.name), fault) {
        (Some("lost"), Fault::Crash { unsynced, .. }) => *unsynced != Some(history::Unsynced::Lost),
        (Some("terminate"), Fault::Kill { .. }) => true,
        _ => false,
    };
    if is_harsher {
        return false;
    }
    if down.is_empty() {
        return true;
    }

    match &intent.of {
        Some(Selector::These(named)) => fault.victims().iter().all(|victim| named.contains(victim)),
        // The history does not show which nodes these names stood for.
        Some(Selector::Relative(_)) => false,
        selector => allows_count(selector.as_ref(), down.len(), nodes),
    }
}

/// Returns whether a selector may choose `count` nodes of a cluster of this size.
pub fn allows_count(selector: Option<&Selector>, count: usize, nodes: usize) -> bool {
    match selector {
        Some(Selector::One | Selector::Primaries) => count == 1,
        Some(Selector::Minority) => 2 * count < nodes,
        Some(Selector::MinorityThird) => 3 * count < nodes,
        Some(Selector::Majority) => count <= nodes / 2 + 1,
        Some(Selector::These(named)) => count <= named.len(),
        Some(Selector::Relative(named)) => count <= named.len(),
        Some(Selector::All | Selector::Subject) | None => true,
    }
}
