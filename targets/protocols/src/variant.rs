//! The variants of protocols between which users choose, such as reads under a lease.

use std::time::Duration;

/// The optional parts of a protocol that are in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Variant {
    /// Whether a node begins an election only if a majority would vote for it (Ongaro's thesis, 9.6).
    pub pre_vote: bool,
    /// Whether a leader steps down if no majority replies (6.2).
    pub check_quorum: bool,
    /// Whether a leader serves reads under a lease, without a round of heartbeats (6.4.1).
    pub lease_reads: bool,
    /// By how many thousandths the leader's clock may be slower than that of a follower.
    pub lease_drift: u16,
    /// The number of nodes that elect a leader of Multi-Paxos, in phase 1.
    pub election_quorum: Option<u16>,
    /// The number of nodes that must accept a command of Multi-Paxos, in phase 2.
    pub write_quorum: Option<u16>,
    /// Whether the participant with the lowest number coordinates a transaction, instead of the node of its
    /// first key. Then the first node coordinates all of its transactions, and the last one none of others.
    pub lowest_coordinates: bool,
}

impl Default for Variant {
    fn default() -> Variant {
        Variant {
            pre_vote: true,
            check_quorum: true,
            lease_reads: false,
            lease_drift: 100,
            election_quorum: None,
            write_quorum: None,
            lowest_coordinates: false,
        }
    }
}

impl Variant {
    /// Returns how long a lease lasts by the leader's clock. Followers elect no other leader for an election
    /// timeout by their own clocks.
    pub fn lease(self, election_timeout: Duration) -> Duration {
        election_timeout * 1000_u32.saturating_sub(self.lease_drift.into()) / 1000
    }

    /// Returns the sizes of the quorums of phase 1 and phase 2; `None` for majorities. A size that is not
    /// chosen is the smallest with which any two quorums of different phases share a node.
    pub fn quorums(self, nodes: usize) -> Option<(usize, usize)> {
        let other = |chosen: u16| (nodes + 1).saturating_sub(chosen.into()).max(1);
        match (self.election_quorum, self.write_quorum) {
            (Some(election), Some(write)) => Some((election.into(), write.into())),
            (Some(election), None) => Some((election.into(), other(election))),
            (None, Some(write)) => Some((other(write), write.into())),
            (None, None) => None,
        }
    }
}
