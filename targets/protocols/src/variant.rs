//! The variants of protocols between which users choose, such as reads under a lease.

use std::time::Duration;

/// The optional parts of Raft and Multi-Paxos that are in use.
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
        }
    }
}

// The environment variables of a reference node, whose released arguments cannot grow.
const NO_PRE_VOTE: &str = "TRIBUNAL_NO_PRE_VOTE";
const NO_CHECK_QUORUM: &str = "TRIBUNAL_NO_CHECK_QUORUM";
const LEASE_DRIFT: &str = "TRIBUNAL_LEASE_DRIFT";
const ELECTION_QUORUM: &str = "TRIBUNAL_ELECTION_QUORUM";
const WRITE_QUORUM: &str = "TRIBUNAL_WRITE_QUORUM";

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

    /// Returns the environment of a reference node with this variant.
    pub fn environment(self) -> Vec<(String, String)> {
        let variables = [
            (NO_PRE_VOTE, if self.pre_vote { None } else { Some(1) }),
            (NO_CHECK_QUORUM, if self.check_quorum { None } else { Some(1) }),
            (LEASE_DRIFT, if self.lease_reads { Some(self.lease_drift) } else { None }),
            (ELECTION_QUORUM, self.election_quorum),
            (WRITE_QUORUM, self.write_quorum),
        ];
        variables
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?.to_string())))
            .collect()
    }

    /// Reads the variant from such an environment.
    pub fn of_environment(variable: impl Fn(&str) -> Option<String>) -> Variant {
        let number = |name: &str| variable(name)?.parse::<u16>().ok();
        Variant {
            pre_vote: variable(NO_PRE_VOTE).is_none(),
            check_quorum: variable(NO_CHECK_QUORUM).is_none(),
            lease_reads: number(LEASE_DRIFT).is_some(),
            lease_drift: number(LEASE_DRIFT).unwrap_or(Variant::default().lease_drift),
            election_quorum: number(ELECTION_QUORUM),
            write_quorum: number(WRITE_QUORUM),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_real_node_gets_the_variant_of_its_test() {
        let unusual = Variant {
            pre_vote: false,
            check_quorum: false,
            lease_reads: true,
            lease_drift: 0,
            election_quorum: Some(4),
            write_quorum: Some(2),
        };
        for variant in [Variant::default(), unusual] {
            let environment: std::collections::BTreeMap<_, _> = variant.environment().into_iter().collect();
            assert_eq!(Variant::of_environment(|name| environment.get(name).cloned()), variant);
        }
    }
}
