//! Compares the messages and disk writes of one commit with the formulas of Gray and Lamport's *Consensus on
//! Transaction Commit*, for N participants and F tolerated failures. Their figures for processes that share
//! nodes apply, so a message to oneself is free.
//!
//! | | Messages | In the paper | Synced records | In the paper |
//! |---|---|---|---|---|
//! | 2PC | 4N − 4 | 3N − 3 | 2N + 2 | N + 1 |
//! | Paxos Commit | N(4F + 3) − 3 | N(F + 3) − 3 | N(2F + 3) | N + F + 1 |
//!
//! The paper stops counting when the participants know the decision. Ours then record it, and in 2PC they
//! acknowledge it. Our Paxos Commit also uses all 2F + 1 acceptors instead of F + 1, does not bundle their
//! replies, and returns the values read in a further message. Without these parts, both protocols meet the
//! formulas exactly. Under load, several records share one sync.

use crate::paxos_commit::PaxosCommit;
use crate::two_phase::TwoPhase;
use crate::{Effect, Input, Options, Protocol, RequestId};
use history::{Call, CallId, Key, MessageKind, Mop, NodeId, ProcessId, Rng, Time, Value};
use std::collections::VecDeque;

#[derive(Default)]
struct Costs {
    /// Each message between two nodes, with its sender and its receiver.
    messages: Vec<(String, NodeId, NodeId)>,
    /// Each synced record, with its node.
    records: Vec<(String, NodeId)>,
}

/// Commits a transaction of the first `participants` nodes on a perfect network.
fn commit<P: Protocol>(nodes: usize, participants: usize) -> Costs {
    let ids = NodeId::all(nodes as u16);
    let mut cores: Vec<_> = ids
        .iter()
        .map(|id| P::boot(*id, &ids, Vec::new(), Options::default(), Time::ZERO, Rng::new(1)))
        .collect();
    for core in &mut cores {
        core.handle(Time::ZERO, Input::Wake, &mut Vec::new());
    }

    let call = Call::Txn {
        mops: (0..participants as u64).map(|key| Mop::Write { key: Key(key), value: Value(1) }).collect(),
    };
    let request =
        Input::Request { id: RequestId(1), call_id: CallId { process: ProcessId(0), number: 0 }, call };
    let mut inputs = VecDeque::from([(ids[0], request)]);
    let mut costs = Costs::default();
    let mut is_committed = false;
    while let Some((from, input)) = inputs.pop_front() {
        let mut effects = Vec::new();
        cores[usize::from(from.0 - 1)].handle(Time::ZERO, input, &mut effects);
        for effect in effects {
            match effect {
                Effect::Send { to, message } => {
                    costs.messages.push((MessageKind::of(&message).to_string(), from, to));
                    inputs.push_back((to, Input::Message { from, message }));
                }
                Effect::Persist(record) => costs.records.push((format!("{record:?}"), from)),
                Effect::Reply { outcome, .. } => is_committed = outcome.is_ok(),
                Effect::Rewrite(_) => panic!("commit protocols only append"),
            }
        }
    }

    assert!(is_committed);
    costs.messages.retain(|(_, from, to)| from != to);
    costs
}

#[test]
fn two_phase_commit_costs_the_published_amount_and_its_acknowledgements() {
    for n in 2..=7 {
        let Costs { mut messages, mut records } = commit::<TwoPhase>(7, n);

        // The paper stops counting when the participants know the outcome. They then record it, and
        // acknowledge it.
        assert_eq!(messages.extract_if(.., |(kind, ..)| kind == "ack").count(), n - 1);
        assert_eq!(
            records
                .extract_if(.., |(text, _)| text.starts_with("committed")
                    || text.starts_with("all acknowledged"))
                .count(),
            n + 1
        );

        assert_eq!((messages.len(), records.len()), (3 * n - 3, n + 1));
    }
}

#[test]
fn paxos_commit_costs_the_published_amount_once_it_is_counted_with_the_optimisations_of_the_paper() {
    for (n, f) in [(2, 1), (3, 1), (3, 2), (5, 2), (4, 3), (7, 3)] {
        let Costs { mut messages, mut records } = commit::<PaxosCommit>(2 * f + 1, n);
        assert_eq!(
            (messages.len(), records.len()),
            (n * (4 * f + 3) - 3, n * (2 * f + 3)),
            "the figures of the manual"
        );

        // The paper uses only F + 1 acceptors while none fails, returns no values, and does not count the
        // record of the outcome.
        let is_spare = |node: &NodeId| usize::from(node.0) > f + 1;
        messages.retain(|(kind, from, to)| {
            !(kind == "prepared" || kind == "propose" && is_spare(to) || kind == "accepted" && is_spare(from))
        });
        records.retain(|(text, node)| {
            !(text.starts_with("committed") || text.starts_with("accepted") && is_spare(node))
        });

        // Each of its acceptors writes and reports the votes of all participants at once.
        let bundled_messages: std::collections::BTreeSet<_> = messages.into_iter().collect();
        let bundled_records: std::collections::BTreeSet<_> =
            records.iter().map(|(text, node)| (text.split(' ').next(), node)).collect();
        assert_eq!((bundled_messages.len(), bundled_records.len()), (n * (f + 3) - 3, n + f + 1));
    }
}
