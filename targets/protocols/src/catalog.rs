//! The list of all protocols, and lookup by name. To add a protocol, add its type to the list at the end of
//! this file.

use crate::Protocol;
use crate::abd::Abd;
use crate::gossip::Gossip;
use crate::multipaxos::MultiPaxos;
use crate::paxos::Paxos;
use crate::paxos_commit::PaxosCommit;
use crate::primary_backup::{Asynchronous, Synchronous};
use crate::raft::Raft;
use crate::sharded::Sharded;
use crate::three_phase::ThreePhase;
use crate::two_phase::TwoPhase;
use crate::viewstamped::Viewstamped;
use crate::zab::Zab;
use history::CallKind;

/// The description of a protocol that the reference node can run: its name, calls, guarantees and tolerated
/// faults.
#[derive(Debug, Clone, Copy)]
pub struct ProtocolInfo {
    /// The protocol's name on the command line, such as `raft`.
    pub name: &'static str,
    /// A description in one line.
    pub about: &'static str,
    /// The kinds of clients' calls that the protocol supports. A node rejects all others.
    pub serves: &'static [CallKind],
    /// The guarantees that the protocol documents: names of consistency models, for single objects and for
    /// transactions.
    pub guarantees: &'static [&'static str],
    /// The faults (names as for `--nemesis`) under which these guarantees hold. They are the default for
    /// tests of this protocol, except damage to stored data, which has to be requested.
    pub tolerates: &'static [&'static str],
    /// Whether a call that a client sends twice is executed only once, as `--retry` requires.
    pub detects_retries: bool,
}

/// The faults (names as for `--nemesis`) that a quorum of nodes with persistent logs tolerates, as long as
/// the membership does not change.
pub const TOLERATED_BY_QUORUMS: &[&str] =
    &["partition", "kill", "crash", "pause", "packets", "clock", "disk", "pressure", "damage:rot"];

/// An operation that is generic over the type of a protocol, for callers that have only the protocol's name.
/// [`visit`] runs it.
pub trait Visitor {
    /// The result of the operation.
    type Out;

    /// Runs the operation on protocol `P`.
    fn visit<P: Protocol>(self) -> Self::Out;
}

/// Returns the description of the protocol with this name, if there is one.
pub fn lookup(name: &str) -> Option<&'static ProtocolInfo> {
    PROTOCOLS.iter().find(|entry| entry.name == name)
}

/// Turns the list below into the table of protocols, and into a function from each name to its type.
macro_rules! protocols {
    ($($protocol:ty),+ $(,)?) => {
        /// The descriptions of all protocols, in the order in which they are listed to users.
        pub const PROTOCOLS: &[ProtocolInfo] = &[$(<$protocol>::INFO),+];

        /// Runs the visitor on the protocol with this name. Returns `None` if there is none.
        pub fn visit<V: Visitor>(name: &str, visitor: V) -> Option<V::Out> {
            $(if name == <$protocol>::INFO.name {
                return Some(visitor.visit::<$protocol>());
            })+
            None
        }
    };
}

protocols![
    Raft,
    MultiPaxos,
    Paxos,
    Sharded,
    Abd,
    Synchronous,
    Asynchronous,
    Gossip,
    TwoPhase,
    ThreePhase,
    PaxosCommit,
    Zab<false>,
    Zab<true>,
    Viewstamped,
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Input, Options};
    use history::{NodeId, Rng, Time};
    use std::collections::BTreeSet;

    struct Name;

    impl Visitor for Name {
        type Out = &'static str;

        fn visit<P: Protocol>(self) -> &'static str {
            P::INFO.name
        }
    }

    /// Stops a node, and wakes it at each of its alarms.
    struct StoppedNode;

    impl Visitor for StoppedNode {
        type Out = ();

        fn visit<P: Protocol>(self) {
            let mut now = Time::from_secs(1);
            let mut effects = Vec::new();
            let nodes = NodeId::all(3);
            let mut node = P::boot(NodeId(2), &nodes, Vec::new(), Options::default(), now, Rng::new(1));
            node.handle(now, Input::Stop, &mut effects);
            for _ in 0..20 {
                let Some(due) = node.alarm() else { return };
                now = now.max(due);
                node.handle(now, Input::Wake, &mut effects);
            }
            let next = node.alarm();
            assert!(next.is_none_or(|due| due > now), "{} is woken for ever at {now}", P::INFO.name);
        }
    }

    #[test]
    fn a_node_that_shuts_down_is_not_woken_for_ever() {
        for entry in PROTOCOLS.iter() {
            visit(entry.name, StoppedNode).unwrap();
        }
    }

    #[test]
    fn every_protocol_is_found_by_its_name_and_unknown_names_are_not() {
        let names: BTreeSet<_> = PROTOCOLS.iter().map(|entry| entry.name).collect();
        assert_eq!(names.len(), PROTOCOLS.len());
        for name in names {
            assert_eq!(visit(name, Name), Some(name));
        }
        assert_eq!(visit("rafd", Name), None);
    }
}
