//! Ballots: the numbers of proposals in *Paxos Made Simple* (PMS).

use history::NodeId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A ballot, the number of a proposal: a round, then the node that created it. No two nodes ever create the
/// same ballot, and no node creates one twice (*Paxos Made Simple* §2.5).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ballot {
    /// The round: higher than every round that the node had received.
    pub round: u64,
    /// The node that created the ballot.
    pub node: NodeId,
}

impl Ballot {
    /// Stands for no ballot: it is lower than every ballot that a node creates.
    pub const NONE: Ballot = Ballot { round: 0, node: NodeId(0) };

    /// Returns the ballot as a single number with the same order, for [`crate::Status::term`]. The last five
    /// digits are the node.
    pub fn number(self) -> u64 {
        self.round.saturating_mul(100_000).saturating_add(u64::from(self.node.0))
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.round, self.node)
    }
}

impl fmt::Debug for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ballots_are_ordered_by_round_and_then_by_node() {
        let ballot = |round, node| Ballot { round, node: NodeId(node) };
        let ascending = [Ballot::NONE, ballot(1, 1), ballot(1, 2), ballot(1, u16::MAX), ballot(2, 1)];
        assert!(ascending.is_sorted_by(|a, b| a < b && a.number() < b.number()));
        assert_eq!((ballot(2, 3).number(), ballot(2, 3).to_string().as_str()), (200_003, "2.n3"));
    }
}
