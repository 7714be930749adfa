//! Finds the times in which a protocol that does not block must decide without some nodes.

use crate::faults::{FaultSpan, fault_spans};
use history::{End, Event, Fault, History, Link, LinkFault, NodeId, Pressure, Time};
use std::collections::BTreeSet;

/// The longest delay of a link with which its nodes still count as connected, in milliseconds.
const HARMLESS_DELAY_MS: u32 = 100;

/// A time in which some nodes were stopped or cut off, and a majority ran undisturbed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Outage {
    pub began: Time,
    pub ended: Time,
    /// The event with which it began.
    pub event: usize,
    /// The nodes of the majority. They all reach each other, and have no link with any other running node.
    pub majority: BTreeSet<NodeId>,
    /// The other nodes.
    pub absent: BTreeSet<NodeId>,
}

/// Returns the outages of a cluster of these nodes, in order.
pub(super) fn outages(history: &History, nodes: &BTreeSet<NodeId>) -> Vec<Outage> {
    let entries = history.entries();
    let spans = fault_spans(history);
    let mut changes = Vec::new();
    for (index, entry) in entries.iter().enumerate() {
        // The history does not show which nodes run after an unexpected exit, nor what a majority is after a
        // change of the members.
        let is_last = match &entry.event {
            Event::Inject(fault) => matches!(**fault, Fault::Members { .. }),
            event => matches!(event, Event::Died { .. }),
        };
        if is_last
            || index + 1 == entries.len()
            || matches!(entry.event, Event::Inject(_) | Event::Injected { .. })
        {
            changes.push(index);
        }
        if is_last {
            break;
        }
    }

    let mut outages: Vec<Outage> = Vec::new();
    for pair in changes.windows(2) {
        let began = entries[pair[0]].time;
        let ended = entries[pair[1]].time;
        if began == ended {
            continue;
        }
        let Some(majority) = majority_after(pair[0], history, &spans, nodes) else { continue };
        let absent = nodes - &majority;
        match outages.last_mut() {
            Some(last) if last.ended == began && last.majority == majority => last.ended = ended,
            _ if absent.is_empty() => {}
            _ => outages.push(Outage { began, ended, event: pair[0], majority, absent }),
        }
    }
    outages
}

/// Returns the nodes that form an undisturbed majority just after an event; `None` if there are none, or if
/// the history leaves that open.
fn majority_after(
    event: usize,
    history: &History,
    spans: &[FaultSpan<'_>],
    nodes: &BTreeSet<NodeId>,
) -> Option<BTreeSet<NodeId>> {
    let mut running = nodes.clone();
    let mut cut = BTreeSet::new();
    let mut others = Vec::new();
    for span in spans.iter().filter(|span| !span.is_skipped() && span.requested_at <= event) {
        let has_result = span.result.is_some_and(|(at, _)| at <= event);
        if has_result && span.ended.is_some_and(|(_, reported)| reported <= event) {
            continue;
        }
        let is_certain =
            has_result && span.is_installed() && span.ended.is_none_or(|(requested, _)| requested > event);
        match span.fault {
            Fault::Cut { links, .. } if is_certain => cut.extend(links.iter().copied()),
            Fault::Kill { nodes }
            | Fault::Terminate { nodes }
            | Fault::Crash { nodes, .. }
            | Fault::Pause { nodes }
            | Fault::Press { nodes, pressure: Pressure::Freeze }
                if is_certain && !is_partly_repaired(span, event, history) =>
            {
                running.retain(|node| !nodes.contains(node));
            }
            fault => others.push(fault),
        }
    }

    let majority = running.iter().find_map(|node| closed_group(*node, &running, &cut, nodes.len()))?;
    let is_undisturbed = !cut.iter().any(|link| is_within(*link, &majority))
        && !others.iter().any(|fault| disturbs(fault, &majority));
    is_undisturbed.then_some(majority)
}

/// Returns whether one of the nodes that a fault has stopped was started or resumed up to an event.
fn is_partly_repaired(span: &FaultSpan<'_>, event: usize, history: &History) -> bool {
    let victims = span.fault.victims();
    history.entries()[span.requested_at..=event].iter().any(|entry| match &entry.event {
        Event::Inject(fault) => {
            matches!(**fault, Fault::Start { .. } | Fault::Resume { .. })
                && fault.victims().iter().any(|node| victims.contains(node))
        }
        _ => false,
    })
}

/// Returns a node with its neighbours, if they are more than half of a cluster of this `size`, and no link
/// connects one of them with another running node. Such a link would let that node disturb their ballots.
fn closed_group(
    node: NodeId,
    running: &BTreeSet<NodeId>,
    cut: &BTreeSet<Link>,
    size: usize,
) -> Option<BTreeSet<NodeId>> {
    let group = neighbours(node, running, cut);
    let is_closed = group.iter().all(|member| neighbours(*member, running, cut) == group);
    (is_closed && 2 * group.len() > size).then_some(group)
}

/// Returns a node and the running nodes with which it has a link in at least one direction.
fn neighbours(node: NodeId, running: &BTreeSet<NodeId>, cut: &BTreeSet<Link>) -> BTreeSet<NodeId> {
    let mut neighbours = running.clone();
    neighbours.retain(|other| {
        !cut.contains(&Link::between(node, *other)) || !cut.contains(&Link::between(*other, node))
    });
    neighbours
}

/// Returns whether a link connects two of these nodes, or one of them with the clients.
fn is_within(link: Link, nodes: &BTreeSet<NodeId>) -> bool {
    link.ends().into_iter().filter_map(End::node).all(|node| nodes.contains(&node))
}

/// Returns whether a fault may keep these nodes from deciding.
fn disturbs(fault: &Fault, nodes: &BTreeSet<NodeId>) -> bool {
    if let Fault::Impair { links, trouble } = fault {
        let LinkFault { delay_ms, jitter_ms, .. } = *trouble;
        let is_harmless = *trouble == LinkFault { delay_ms, jitter_ms, ..LinkFault::default() }
            && delay_ms.saturating_add(jitter_ms) <= HARMLESS_DELAY_MS;
        return !is_harmless && links.iter().any(|link| is_within(*link, nodes));
    }
    let victims = fault.victims();
    victims.is_empty() || victims.iter().any(|node| nodes.contains(node))
}
