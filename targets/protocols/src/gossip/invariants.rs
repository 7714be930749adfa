//! Invariants of the protocol, checked after every step of every node.
//!
//! They are checked on a node's memory, which may be ahead of its disk. That causes no false alarm: a node
//! sends only what is durable.

use super::{Gossip, ObjectId};
use crate::ClusterInvariants;
use history::{InvariantViolation, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Checks the gossip protocol's invariants in simulations, from the states of all nodes: while a node is up,
/// it loses no change that it has received, and only a node itself changes its own part of a counter or set.
#[derive(Debug, Default)]
pub struct Invariants {
    up: BTreeSet<NodeId>,
    /// By node, object and contributor: the last observed copy of that contribution on the node.
    known: BTreeMap<(NodeId, ObjectId, NodeId), Counts>,
    /// For each object and node, the largest copy of its contribution on another node, and that node.
    received: BTreeMap<(ObjectId, NodeId), (Counts, NodeId)>,
}

/// A node's contribution (*part*): `[increments, decrements]` for a counter, `[additions, 0]` for a set.
type Counts = [u64; 2];

type CheckResult = Result<(), Box<InvariantViolation>>;

impl ClusterInvariants<Gossip> for Invariants {
    fn observe(&mut self, node: NodeId, state: Option<&Gossip>) -> CheckResult {
        let Some(gossip) = state else {
            self.up.remove(&node);
            return Ok(());
        };
        if self.up.insert(node) {
            // Its current state was recovered from disk.
            self.known.retain(|(of, _, _), _| *of != node);
            let own = self.received.iter().filter(|((_, of), _)| *of == node);
            for ((name, _), (received, by)) in own {
                let knows = parts(gossip, *name).into_iter().find(|(of, _)| *of == node);
                check_own_part(node, *name, knows.map_or([0; 2], |(_, part)| part), *received, *by)?;
            }
        }
        for name in &gossip.last {
            for (of, part) in parts(gossip, *name) {
                self.check_part(node, *name, of, part)?;
            }
        }
        Ok(())
    }
}

fn parts(gossip: &Gossip, name: ObjectId) -> Vec<(NodeId, Counts)> {
    let objects = gossip.objects();
    match name {
        ObjectId::Counter(key) => {
            let slots = objects.counters.get(&key).into_iter().flat_map(|counter| &counter.slots);
            slots.map(|(of, slot)| (*of, [slot.up, slot.down])).collect()
        }
        ObjectId::Set(key) => {
            let seen = objects.sets.get(&key).into_iter().flat_map(|set| &set.seen);
            seen.map(|(of, number)| (*of, [*number, 0])).collect()
        }
    }
}

/// Returns whether `one` contains everything in `other`.
fn covers(one: Counts, other: Counts) -> bool {
    one[0] >= other[0] && one[1] >= other[1]
}

/// Checks that `node` has (`knows`) at least as much of its own part as the node `by` has `received`.
fn check_own_part(node: NodeId, name: ObjectId, knows: Counts, received: Counts, by: NodeId) -> CheckResult {
    if covers(knows, received) {
        return Ok(());
    }
    Err(violation(
        "only a node itself changes its part of the state",
        "Shapiro and others, RR-7506 (2011), specification 6: a replica increments its own entry and no other",
        format!("for {name:?}, {by} has counts {received:?} of {node}, but {node} itself has {knows:?}"),
    ))
}

impl Invariants {
    fn check_part(&mut self, node: NodeId, name: ObjectId, of: NodeId, part: Counts) -> CheckResult {
        let before = self.known.insert((node, name, of), part).unwrap_or_default();
        if !covers(part, before) {
            return Err(violation(
                "states only grow",
                "Shapiro and others (2011), definition 2.3: a state-based object's state never decreases",
                format!("for {name:?}, {node} had counts {before:?} of {of}, and now has {part:?}"),
            ));
        }
        if node == of {
            let received = self.received.get(&(name, of)).copied();
            return received.map_or(Ok(()), |(received, by)| check_own_part(of, name, part, received, by));
        }
        let received = self.received.entry((name, of)).or_insert((part, node));
        if !covers(received.0, part) {
            *received = ([received.0[0].max(part[0]), received.0[1].max(part[1])], node);
        }
        let own = self.known.get(&(of, name, of)).copied().unwrap_or_default();
        // For a node that is down, the last known state is that before its crash, so it is not compared.
        if self.up.contains(&of) { check_own_part(of, name, own, part, node) } else { Ok(()) }
    }
}

fn violation(property: &str, source: &str, explanation: String) -> Box<InvariantViolation> {
    Box::new(InvariantViolation {
        property: property.to_owned(),
        source: source.to_owned(),
        story: explanation,
    })
}
