//! Which node a client tries next when a node refuses a call or the connection is lost.

use history::{FailReason, NodeId, Outcome, UnknownReason};
use std::collections::BTreeMap;
use std::time::Duration;

/// Which calls a client sends again until its timeout.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Retry {
    /// None. It only follows hints at the leader.
    #[default]
    Never,
    /// Refused calls, to the node that the client called first. This is for guarantees that hold only while a
    /// client stays with its node.
    RefusalsAtNode,
    /// Refused calls, to each node in turn. They had no effect, so none is executed twice.
    Refusals,
    /// Also calls that may have taken effect, which the system must recognise.
    All,
}

impl Retry {
    /// Returns the state of a call that a client sends to `node` first.
    pub fn begin(self, node: NodeId, members: impl FnOnce() -> Vec<NodeId>) -> Redirect {
        let round = match self {
            Retry::Never => Vec::new(),
            Retry::RefusalsAtNode => vec![node],
            Retry::Refusals | Retry::All => members(),
        };
        Redirect { visited: vec![node], round, repeats_unknown: self == Retry::All, unknown_reason: None }
    }
}

/// Decides to which node a client sends a call next, after a node has refused it or the connection was lost.
/// There is one for each call.
///
/// A follower refuses a call before doing anything, so sending the call to the leader that it names is safe.
/// Only a few nodes are tried in this way, and none twice. A client that *retries* continues after that:
/// until its timeout it tries one node after the other, even if the connection was lost while the call was in
/// progress. That needs a system that recognises a call by its [`CallId`](history::CallId) and executes it
/// only once.
#[derive(Debug, Clone)]
pub struct Redirect {
    /// The nodes that were tried since the last pause, in order.
    visited: Vec<NodeId>,
    /// The nodes that a retrying client tries in turn; empty if it does not retry.
    round: Vec<NodeId>,
    /// Whether a retrying client also repeats a call that may have taken effect.
    repeats_unknown: bool,
    /// Why an earlier attempt may have taken effect, if one may.
    unknown_reason: Option<UnknownReason>,
}

impl Redirect {
    /// How many nodes are tried for one call without retries.
    const LIMIT: usize = 3;
    /// How long a retrying client waits before the next attempt. An election takes longer, so several
    /// attempts may fail.
    pub const PAUSE: Duration = Duration::from_millis(50);

    /// Returns the node to which the client sends the call after an attempt with this outcome, and how long
    /// it waits before. `None` if there is no further attempt: then [`Redirect::conclude`] returns the
    /// outcome of the call.
    pub fn next(&mut self, outcome: &Outcome) -> Option<(NodeId, Duration)> {
        // Follow a hint at the leader at once.
        if let Some(hint) = outcome.redirect()
            && self.visited.len() < Self::LIMIT
            && !self.visited.contains(&hint)
        {
            self.visited.push(hint);
            return Some((hint, Duration::ZERO));
        }
        // Only a refusal, a lost connection or a deposed leader allows a retry. After the last two, the call
        // may have taken effect.
        match outcome {
            Outcome::Unknown(unknown_reason @ (UnknownReason::Disconnected | UnknownReason::Deposed))
                if self.repeats_unknown =>
            {
                self.unknown_reason.get_or_insert_with(|| unknown_reason.clone());
            }
            outcome if is_refusal(outcome) => {}
            _ => return None,
        }
        // Go on with the next node of the round. The round is empty if the client does not retry.
        let last = self.visited.last().and_then(|last| self.round.iter().position(|node| node == last));
        let next = *self.round.get(last.map_or(0, |last| (last + 1) % self.round.len().max(1)))?;
        self.visited = vec![next];
        Some((next, Self::PAUSE))
    }

    /// Returns the outcome of the whole call, given the outcome of the last attempt. The two are equal,
    /// except that the outcome of the call is unknown if the last attempt was refused and an earlier one may
    /// have taken effect.
    pub fn conclude(&self, last: Outcome) -> Outcome {
        // A node may also have another reason to refuse every call, such as the loss of its state.
        let may_be_refusal =
            is_refusal(&last) || matches!(last, Outcome::Fail(FailReason::Unserved | FailReason::Other(_)));
        match &self.unknown_reason {
            Some(unknown_reason) if may_be_refusal => Outcome::Unknown(unknown_reason.clone()),
            _ => last,
        }
    }
}

/// Where clients begin their calls: at the node that has served their last one, as real clients do. Otherwise
/// each call would pay for the way to a follower, or for the attempt at a node that is down.
#[derive(Debug, Default)]
pub struct Memory {
    /// The node that has last served the clients of each usual node.
    servers: BTreeMap<NodeId, NodeId>,
}

impl Memory {
    /// Returns whether clients that retry in this way may stay with another node than their usual one.
    pub fn suits(retry: Retry) -> bool {
        matches!(retry, Retry::Refusals | Retry::All)
    }

    /// Returns the node to which a client of the node `usual` sends a call first.
    pub fn first_node(&self, usual: NodeId) -> NodeId {
        self.servers.get(&usual).copied().unwrap_or(usual)
    }

    /// Notes how the last attempt of a call has ended, which went to `last`.
    pub fn learn(&mut self, usual: NodeId, last: NodeId, outcome: &Outcome) {
        if outcome.is_ok() {
            self.servers.insert(usual, last);
        } else if outcome.is_unknown() && self.first_node(usual) == last {
            self.servers.remove(&usual);
        }
    }
}

/// Returns whether the node refused the call before doing anything.
fn is_refusal(outcome: &Outcome) -> bool {
    use FailReason::{NotLeader, Stopping, Unreachable};
    matches!(outcome, Outcome::Fail(NotLeader { .. } | Unreachable | Stopping))
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Reply;

    const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    fn hint(node: u16) -> Outcome {
        Outcome::Fail(FailReason::NotLeader { hint: Some(NodeId(node)) })
    }

    fn lost() -> Outcome {
        Outcome::Unknown(UnknownReason::Disconnected)
    }

    #[test]
    fn clients_stay_with_their_server_until_it_hangs() {
        let [usual, leader, former] = NODES;
        let timeout = Outcome::Unknown(UnknownReason::Timeout);
        let mut memory = Memory::default();
        memory.learn(usual, leader, &Outcome::Ok(Reply::Done));
        memory.learn(usual, former, &timeout);
        assert_eq!([usual, former].map(|node| memory.first_node(node)), [leader, former]);
        memory.learn(usual, leader, &timeout);
        assert_eq!(memory.first_node(usual), usual);
    }

    #[test]
    fn a_hint_is_followed_to_three_nodes_and_to_none_twice() {
        let mut redirect = Retry::Never.begin(NodeId(1), || NODES.to_vec());
        assert_eq!(redirect.next(&hint(2)), Some((NodeId(2), Duration::ZERO)));
        assert_eq!(redirect.next(&hint(1)), None);
        assert_eq!(redirect.next(&hint(3)), Some((NodeId(3), Duration::ZERO)));
        assert_eq!(redirect.next(&hint(4)), None);
        assert_eq!(redirect.next(&lost()), None);
        assert_eq!(redirect.conclude(lost()), lost());
    }

    #[test]
    fn a_retrying_client_tries_each_node_until_one_answers() {
        let mut redirect = Retry::All.begin(NodeId(2), || NODES.to_vec());
        let unreachable = Outcome::Fail(FailReason::Unreachable);
        assert_eq!(redirect.next(&unreachable), Some((NodeId(3), Redirect::PAUSE)));
        assert_eq!(redirect.conclude(unreachable.clone()), unreachable, "no attempt can have taken effect");
        assert_eq!(redirect.next(&hint(1)), Some((NodeId(1), Duration::ZERO)));
        assert_eq!(redirect.next(&lost()), Some((NodeId(2), Redirect::PAUSE)));
        assert_eq!(
            redirect.conclude(unreachable.clone()),
            lost(),
            "the second attempt may have taken effect"
        );
        for end in [
            Outcome::Ok(Reply::Done),
            Outcome::Fail(FailReason::NotHeld),
            Outcome::Unknown(UnknownReason::Timeout),
        ] {
            assert_eq!(redirect.next(&end), None);
            assert_eq!(redirect.conclude(end.clone()), end);
        }
        let lost_state = Outcome::Fail(FailReason::Other("unrecoverable".to_owned()));
        assert_eq!(redirect.next(&lost_state), None);
        assert_eq!(redirect.conclude(lost_state), lost(), "the second attempt may have taken effect");
    }

    #[test]
    fn without_deduplication_only_refusals_are_repeated() {
        let unreachable = Outcome::Fail(FailReason::Unreachable);
        for (retry, next) in [(Retry::Refusals, NodeId(3)), (Retry::RefusalsAtNode, NodeId(2))] {
            let mut redirect = retry.begin(NodeId(2), || NODES.to_vec());
            assert_eq!(redirect.next(&unreachable), Some((next, Redirect::PAUSE)));
            assert_eq!(redirect.next(&lost()), None);
            assert_eq!(redirect.next(&Outcome::Unknown(UnknownReason::Deposed)), None);
            assert_eq!(redirect.conclude(lost()), lost());
        }
    }

    #[test]
    fn a_client_that_starts_at_another_node_continues_with_the_first_of_the_round() {
        let mut redirect = Retry::All.begin(NodeId(9), || NODES.to_vec());
        assert_eq!(redirect.next(&lost()), Some((NodeId(1), Redirect::PAUSE)));
    }
}
