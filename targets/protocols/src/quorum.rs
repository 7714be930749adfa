//! Majority quorums, used by every protocol here that does not wait for all nodes.

/// Returns the smallest number of nodes that is more than half of `nodes`: any two sets of this size share a
/// node.
pub const fn majority(nodes: usize) -> usize {
    nodes / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::abd::Abd;
    use crate::multipaxos::MultiPaxos;
    use crate::paxos::Paxos;
    use crate::paxos_commit::PaxosCommit;
    use crate::raft::Members;
    use crate::viewstamped::Viewstamped;
    use crate::zab::Zab;
    use crate::{Options, Protocol};
    use history::{NodeId, Rng, Time};

    fn boot<P: Protocol>(nodes: u16) -> P {
        P::boot(NodeId(1), &NodeId::all(nodes), Vec::new(), Options::default(), Time::ZERO, Rng::new(0))
    }

    /// Returns how many nodes each protocol counts as a quorum in a cluster of `nodes`.
    fn quorums(nodes: u16) -> [(&'static str, usize); 8] {
        [
            ("majority", majority(usize::from(nodes))),
            ("abd", boot::<Abd>(nodes).majority()),
            ("multipaxos", boot::<MultiPaxos>(nodes).quorum()),
            ("paxos", boot::<Paxos>(nodes).quorum()),
            ("paxos-commit", boot::<PaxosCommit>(nodes).majority()),
            ("raft", Members::founders(&NodeId::all(nodes)).quorum()),
            ("viewstamped", boot::<Viewstamped>(nodes).quorum()),
            ("zab", boot::<Zab<true>>(nodes).quorum()),
        ]
    }

    #[test]
    fn any_two_quorums_overlap_and_a_minority_may_fail() {
        for nodes in 1..=7 {
            for (name, quorum) in quorums(nodes) {
                let sets = (0..1_u32 << nodes).filter(|set| set.count_ones() as usize == quorum);
                let sets: Vec<u32> = sets.collect();
                let meet = sets.iter().all(|one| sets.iter().all(|other| one & other != 0));
                assert!(meet, "{name}: two sets of {quorum} of {nodes} nodes may be disjoint");
                let minority = usize::from(nodes - 1) / 2;
                assert!(
                    quorum + minority <= usize::from(nodes),
                    "{name}: {quorum} of {nodes} nodes is no quorum if a minority fails"
                );
            }
        }
    }
}
