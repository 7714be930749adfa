//! The rounds of a block `repeat for each …:`, whose number shows only during the run.

use crate::spec::scenario::Each;
use history::NodeId;

/// A block that is being repeated.
pub struct Rounds {
    pub each: Each,
    /// The index of its first step.
    pub first: usize,
    /// The number of the present round, from 1.
    pub number: u32,
    pub is_last: bool,
    /// Whether a wait for a numbered step of an operation has found that step in some round; `None` if there
    /// was no such wait.
    pub has_found_step: Option<bool>,
}

impl Rounds {
    pub fn new(each: Each, first: usize) -> Rounds {
        Rounds { each, first, number: 0, is_last: false, has_found_step: None }
    }

    /// Returns the smallest majority of the present round. Each round replaces one of its members.
    pub fn quorum(&mut self, members: &[NodeId]) -> Vec<NodeId> {
        let size = members.len() / 2 + 1;
        // Of two among three nodes, only the one from the last round has all writes and can lead. So one more
        // round makes each of them the leader.
        let rounds = match members.len() {
            ..=2 => 1,
            3 => 4,
            more => more,
        };
        self.is_last = self.number as usize >= rounds;
        let mut quorum: Vec<NodeId> =
            members.iter().copied().cycle().skip(self.number as usize - 1).take(size).collect();
        quorum.sort_unstable();
        quorum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_is_in_a_smallest_majority() {
        for (nodes, expected) in [(1, "1"), (2, "12"), (3, "12 23 13 12"), (4, "123 234 134 124")] {
            let mut rounds = Rounds::new(Each::Quorum, 0);
            let mut quorums = Vec::new();
            while !rounds.is_last {
                rounds.number += 1;
                let quorum = rounds.quorum(&NodeId::all(nodes));
                quorums.push(quorum.iter().map(|node| node.0.to_string()).collect::<String>());
            }
            assert_eq!(quorums.join(" "), expected);
        }
    }
}
