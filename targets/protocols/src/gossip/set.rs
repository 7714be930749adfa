//! A set in which an addition wins over a concurrent removal: an observed-remove set, without tombstones
//! (Bieniusa and others, *An Optimized Conflict-free Replicated Set*, 2012).
//!
//! Every addition is identified by a [`Dot`]: the node that made it, and a number that counts this node's
//! additions. An element is in the set as long as it has a dot. A removal deletes only the dots that are
//! known at that node. The set stores the highest number that it has seen of each node, so it can distinguish
//! a dot that was removed elsewhere (seen, but missing) from one that is new.

use history::{NodeId, Value};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

/// Identifies one addition of an element to a set. A removal deletes the dots that the removing node has, and
/// so no concurrent addition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Dot {
    /// The node that made the addition.
    pub node: NodeId,
    /// Which of the node's additions to this set it is, from 1.
    pub number: u64,
}

/// A replicated set (an OR-Set): its elements, and how many additions of each node it has seen.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrSet {
    /// The elements, each with the dots of all additions that were not removed. They are sorted, so that the
    /// many copies and joins of a large set take one pass each.
    entries: Vec<(Value, Dot)>,
    /// For each node, the number up to which all its additions have been seen.
    pub(super) seen: BTreeMap<NodeId, u64>,
    /// Planted bug remove-by-value: all values that were ever removed.
    removed_values: BTreeSet<Value>,
}

impl OrSet {
    /// Returns the dot of this node's next addition.
    pub(super) fn next(&self, node: NodeId) -> Dot {
        Dot { node, number: self.seen.get(&node).copied().unwrap_or(0) + 1 }
    }

    /// Adds an element. The new dot replaces the element's earlier ones.
    pub(super) fn add(&mut self, value: Value, dot: Dot) {
        self.remove(value);
        let seen = self.seen.entry(dot.node).or_default();
        *seen = dot.number.max(*seen);
        self.entries.insert(self.places(value).start, (value, dot));
    }

    /// Removes an element with all dots that are known here.
    pub(super) fn remove(&mut self, value: Value) {
        self.entries.drain(self.places(value));
    }

    /// Planted bug remove-by-value: removes the value permanently, including concurrent additions.
    pub(super) fn remove_for_ever(&mut self, value: Value) {
        self.removed_values.insert(value);
    }

    /// Merges another copy: keeps all additions that either has seen, except those that either has seen
    /// removed.
    pub(super) fn join(&mut self, other: &OrSet) {
        // Two copies mostly differ only in their latest elements.
        let common =
            self.entries.iter().zip(&other.entries).take_while(|(ours, theirs)| ours == theirs).count();
        let mut joined = Vec::new();
        let mut theirs = other.entries[common..].iter().peekable();
        for ours in &self.entries[common..] {
            while let Some(earlier) = theirs.next_if(|entry| *entry < ours) {
                joined.extend(Some(earlier).filter(|(_, dot)| !self.has_seen(*dot)));
            }
            if theirs.next_if_eq(&ours).is_some() || !other.has_seen(ours.1) {
                joined.push(*ours);
            }
        }
        joined.extend(theirs.filter(|(_, dot)| !self.has_seen(*dot)));
        self.entries.truncate(common);
        self.entries.append(&mut joined);

        for (node, number) in &other.seen {
            let seen = self.seen.entry(*node).or_default();
            *seen = (*number).max(*seen);
        }
        self.removed_values.extend(&other.removed_values);
        if !self.removed_values.is_empty() {
            self.entries.retain(|(value, _)| !self.removed_values.contains(value));
        }
    }

    fn has_seen(&self, dot: Dot) -> bool {
        self.seen.get(&dot.node).is_some_and(|seen| dot.number <= *seen)
    }

    /// Returns where the dots of an element are in `entries`, or would be.
    fn places(&self, value: Value) -> Range<usize> {
        let begin = self.entries.partition_point(|(other, _)| *other < value);
        begin..begin + self.entries[begin..].partition_point(|(other, _)| *other == value)
    }

    /// Returns whether the set contains an element.
    pub fn contains(&self, value: Value) -> bool {
        !self.places(value).is_empty()
    }

    /// Returns the elements in ascending order.
    pub fn elements(&self) -> Vec<Value> {
        let mut values: Vec<Value> = self.entries.iter().map(|(value, _)| *value).collect();
        values.dedup();
        values
    }
}

/// `n1#4`
impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.node, self.number)
    }
}

/// `{5 n1#4, 6 n2#1} seen n1#4 n2#1`
impl fmt::Debug for OrSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all: Vec<String> = self.entries.iter().map(|(value, dot)| format!("{value} {dot:?}")).collect();
        let seen =
            self.seen.iter().map(|(node, number)| format!(" {:?}", Dot { node: *node, number: *number }));
        write!(f, "{{{}}} seen{}", all.join(", "), seen.collect::<String>())
    }
}
