//! Cluster configurations (thesis, chapter 4).

use crate::majority;
use history::wording::joined;
use history::{Membership, MembershipChange, NodeId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A cluster configuration: the voters, which elect leaders and commit entries, and the learners, which only
/// receive the log.
///
/// * Both lists are sorted, and no node is in both.
/// * There is at least one voter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Members {
    voters: Vec<NodeId>,
    learners: Vec<NodeId>,
}

impl Members {
    /// Returns the initial configuration of a cluster: all these nodes are voters.
    pub fn founders(nodes: &[NodeId]) -> Members {
        let mut voters = nodes.to_vec();
        voters.sort_unstable();
        Members { voters, learners: Vec::new() }
    }

    /// Returns the nodes that count towards majorities.
    pub fn voters(&self) -> &[NodeId] {
        &self.voters
    }

    /// Returns the nodes that only receive the log, until they have caught up.
    pub fn learners(&self) -> &[NodeId] {
        &self.learners
    }

    /// Returns whether `node` is a voter.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node)
    }

    /// Returns the number of voters in a majority.
    pub fn quorum(&self) -> usize {
        majority(self.voters.len())
    }

    /// Returns all members: the nodes that receive the log.
    pub(super) fn all(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.voters.iter().chain(&self.learners).copied()
    }

    /// Whether every majority of one configuration shares a node with every majority of the other.
    pub(super) fn overlaps(&self, other: &Members) -> bool {
        // Two majorities must share a node if together they are larger than the union of all voters.
        let additional = other.voters.iter().filter(|node| !self.is_voter(**node)).count();
        self.quorum() + other.quorum() > self.voters.len() + additional
    }

    /// Returns the configuration after this change; `None` if it changes nothing or would leave no voter. A
    /// new node starts as a learner.
    pub(super) fn after(&self, change: MembershipChange) -> Option<Members> {
        let mut after = self.clone();
        match change {
            MembershipChange::Add(node) if self.all().any(|known| known == node) => return None,
            MembershipChange::Add(node) => insert(&mut after.learners, node),
            MembershipChange::Remove(node) => {
                after.voters.retain(|known| *known != node);
                after.learners.retain(|known| *known != node);
            }
        }
        if after != *self && !after.voters.is_empty() { Some(after) } else { None }
    }

    /// Returns the configuration in which this learner is a voter.
    pub(super) fn promoting(&self, node: NodeId) -> Members {
        let mut after = self.clone();
        after.learners.retain(|known| *known != node);
        insert(&mut after.voters, node);
        after
    }

    /// Returns the membership as reported to administrators. `version` is the index of the configuration's
    /// log entry.
    pub(super) fn as_membership(&self, version: u64) -> Membership {
        Membership { version, voters: self.voters.clone(), learners: self.learners.clone() }
    }
}

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&joined(&self.voters, " "))?;
        if self.learners.is_empty() {
            Ok(())
        } else {
            write!(f, ", learning {}", joined(&self.learners, " "))
        }
    }
}

fn insert(nodes: &mut Vec<NodeId>, node: NodeId) {
    if let Err(position) = nodes.binary_search(&node) {
        nodes.insert(position, node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(voters: &[u16]) -> Members {
        Members::founders(&voters.iter().copied().map(NodeId).collect::<Vec<_>>())
    }

    #[test]
    fn a_new_node_is_a_learner_first() {
        let learning = members(&[1, 3]).after(MembershipChange::Add(NodeId(2))).unwrap();
        assert_eq!((learning.quorum(), learning.learners()), (2, &[NodeId(2)][..]));
        assert_eq!(learning.after(MembershipChange::Add(NodeId(2))), None);
        assert_eq!(learning.promoting(NodeId(2)), members(&[1, 2, 3]));
        assert_eq!(learning.after(MembershipChange::Remove(NodeId(2))), Some(members(&[1, 3])));
    }

    #[test]
    fn the_last_voter_cannot_be_removed() {
        assert_eq!(members(&[1]).after(MembershipChange::Remove(NodeId(1))), None);
        assert_eq!(members(&[1]).after(MembershipChange::Remove(NodeId(2))), None);
    }

    /// Thesis, figure 4.3: the majorities of two clusters overlap if these differ by one node.
    #[test]
    fn configurations_that_differ_by_one_voter_overlap() {
        for size in 1..9 {
            let some: Vec<u16> = (1..=size).collect();
            assert!(members(&some).overlaps(&members(&some[..some.len().max(2) - 1])), "{size}");
        }
        assert!(!members(&[1, 2, 3]).overlaps(&members(&[1, 2, 3, 4, 5])));
        assert!(!members(&[1, 2, 3, 4, 5]).overlaps(&members(&[1, 2, 3])));
        assert!(!members(&[1, 2, 3]).overlaps(&members(&[2, 3, 4])), "a swap in one step");
    }

    /// Compares the formula with an exhaustive search over all pairs of majorities.
    #[test]
    fn overlaps_agrees_with_an_exhaustive_search() {
        let subset = |mask: u16| (1..=5).filter(|node| mask & (1 << node) != 0).collect::<Vec<u16>>();
        let all: Vec<Vec<u16>> = (2u16..64).step_by(2).map(subset).collect();
        let majorities = |of: &[u16]| {
            let quorum = of.len() / 2 + 1;
            let inside = |some: &&Vec<u16>| some.len() >= quorum && some.iter().all(|node| of.contains(node));
            all.iter().filter(inside).cloned().collect::<Vec<_>>()
        };
        for (one, other) in all.iter().flat_map(|one| all.iter().map(move |other| (one, other))) {
            let meets = |a: &Vec<u16>, b: &Vec<u16>| a.iter().any(|node| b.contains(node));
            let others = majorities(other);
            let always = majorities(one).iter().all(|a| others.iter().all(|b| meets(a, b)));
            assert_eq!(members(one).overlaps(&members(other)), always, "{one:?} {other:?}");
        }
    }
}
