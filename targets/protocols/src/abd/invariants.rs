//! Invariants of the protocol, checked after every step of every node.
//!
//! They are checked on a node's memory, which may be ahead of its disk. That causes no false alarm: a write
//! completes only when a majority has acknowledged it from disk, and nothing else that a node loses in a
//! crash was ever counted.

use super::{Abd, Tag, Version};
use crate::ClusterInvariants;
use history::{InvariantViolation, Key, NodeId, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Checks ABD's invariants in simulations, from the states of all nodes: no node replaces a version by an
/// older one, no two writes have the same [`Tag`], and a majority stores each completed write.
#[derive(Debug, Default)]
pub struct Invariants {
    /// The last observed tag of each node and register; for a node that is down, the tag at the time of its
    /// crash.
    tags: BTreeMap<(NodeId, Key), Tag>,
    /// The nodes that are up.
    up: BTreeSet<NodeId>,
    /// The value that was written under each tag, and the first node that was observed with it.
    written: BTreeMap<(Key, Tag), (Option<Value>, NodeId)>,
}

type CheckResult = Result<(), Box<InvariantViolation>>;

impl ClusterInvariants<Abd> for Invariants {
    fn observe(&mut self, node: NodeId, state: Option<&Abd>) -> CheckResult {
        let Some(abd) = state else {
            self.up.remove(&node);
            return Ok(());
        };
        if self.up.insert(node) {
            // Its current state was recovered from disk.
            self.tags.retain(|(of, _), _| *of != node);
            for (key, version) in &abd.versions {
                self.check_version(node, *key, *version)?;
            }
        } else if let Some(key) = abd.last.stored {
            self.check_version(node, key, abd.version(key))?;
        }
        abd.last.written.map_or(Ok(()), |(key, tag)| self.majority_holds(node, abd, key, tag))
    }
}

impl Invariants {
    fn check_version(&mut self, node: NodeId, key: Key, version: Version) -> CheckResult {
        let Version { tag, value } = version;
        let before = self.tags.insert((node, key), tag).unwrap_or_default();
        if tag < before {
            return Err(violation(
                "versions only grow",
                "Lynch and Shvartsman (1997): a copy is replaced only by one with a larger tag",
                format!("for {key}, {node} replaced tag {before:?} by the smaller tag {tag:?}"),
            ));
        }
        let (first, by) = *self.written.entry((key, tag)).or_insert((value, node));
        if first != value {
            let [first, value] =
                [first, value].map(|value| value.map_or("nothing".to_owned(), |value| value.to_string()));
            return Err(violation(
                "a tag names one write",
                "Lynch and Shvartsman (1997): tags are unique, for they hold their writer's name",
                format!("{key} with tag {tag:?} is {first} on {by}, but {value} on {node}"),
            ));
        }
        Ok(())
    }

    /// When a write completes, a majority stores it or a newer version.
    fn majority_holds(&self, node: NodeId, abd: &Abd, key: Key, tag: Tag) -> CheckResult {
        let holders = abd
            .nodes
            .iter()
            .filter(|holder| self.tags.get(&(**holder, key)).is_some_and(|stored| *stored >= tag));
        let holders: Vec<String> = holders.map(ToString::to_string).collect();
        if holders.len() > abd.nodes.len() / 2 {
            return Ok(());
        }
        Err(violation(
            "a majority holds what was written",
            "Attiya, Bar-Noy and Dolev (1995): a write returns when a majority has acknowledged it",
            format!(
                "{node} completed a write of {key} with tag {tag:?}, but only {} of {} nodes store it or a newer one: {}",
                holders.len(),
                abd.nodes.len(),
                holders.join(", ")
            ),
        ))
    }
}

fn violation(property: &str, source: &str, explanation: String) -> Box<InvariantViolation> {
    Box::new(InvariantViolation {
        property: property.to_owned(),
        source: source.to_owned(),
        story: explanation,
    })
}
