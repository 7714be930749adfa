//! The edge cases that each workload declares occur in its operations, and no others.

use crate::workloads::run_on;
use history::{Call, CallId, FailReason, Key, Mop, Outcome, ProcessId, Reply};
use protocols::Store;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use workloads::{Edge, ServiceProfile, Settings, WORKLOADS, WorkloadInfo};

/// Finds edge cases in calls, by the state of the store before each.
#[derive(Default)]
struct Finder {
    found: BTreeSet<Edge>,
    changed: BTreeSet<Key>,
    holders: BTreeMap<Key, ProcessId>,
    /// The client that has released each lock last.
    released: BTreeMap<Key, ProcessId>,
}

impl Finder {
    fn observe(&mut self, store: &Store, CallId { process, .. }: CallId, call: &Call) {
        let value = |key: &Key| match store.read(&Call::Read { key: *key }) {
            Outcome::Ok(Reply::Read(value)) => value,
            other => panic!("{other:?}"),
        };
        let has = |key, value| store.read(&Call::Contains { key, value }) == Outcome::Ok(Reply::Is(true));
        let mut note = |edge, is: bool| self.found.extend(is.then_some(edge));
        match call {
            Call::Cas { key, expected, new } => {
                note(Edge::UnwrittenCas, value(key).is_none());
                note(Edge::EqualCas, *expected == Some(*new));
            }
            Call::Txn { mops } => {
                let keys: BTreeSet<Key> = call.keys().collect();
                note(Edge::EmptyTransaction, mops.is_empty());
                note(Edge::RepeatedKey, keys.len() < mops.len());
                for mop in mops {
                    match mop {
                        Mop::Write { key, value: new } => note(Edge::EqualWrite, value(key) == Some(*new)),
                        Mop::Read { key } => note(Edge::UnwrittenKey, !self.changed.contains(key)),
                        _ => {}
                    }
                }
            }
            Call::Transfer { from, to, amount } => {
                note(Edge::SameAccount, from == to);
                note(Edge::ZeroAmount, *amount == 0);
                note(Edge::NegativeAmount, *amount < 0);
            }
            Call::Increment { by, .. } => note(Edge::ZeroAmount, *by == 0),
            Call::Add { key, value } => note(Edge::RepeatedElement, has(*key, *value)),
            Call::Remove { key, value } => note(Edge::MissingElement, !has(*key, *value)),
            Call::Release { key } => {
                let holder = self.holders.get(key);
                note(Edge::ForeignRelease, holder.is_some_and(|holder| *holder != process));
                note(Edge::RepeatedRelease, holder.is_none() && self.released.get(key) == Some(&process));
            }
            call if call.is_read() => {
                note(Edge::UnwrittenKey, call.key().is_some_and(|key| !self.changed.contains(&key)));
            }
            _ => {}
        }
    }

    fn completed(&mut self, process: ProcessId, call: &Call, outcome: &Outcome) {
        match (call, outcome) {
            (Call::Dequeue { .. }, Outcome::Ok(Reply::Read(None))) => {
                self.found.insert(Edge::EmptyQueue);
            }
            (Call::Acquire { key, .. }, Outcome::Ok(_)) => {
                self.holders.insert(*key, process);
            }
            (Call::Release { key }, Outcome::Ok(_)) => {
                self.holders.remove(key);
                self.released.insert(*key, process);
            }
            (Call::Release { .. }, outcome) => assert_eq!(*outcome, Outcome::Fail(FailReason::NotHeld)),
            _ => {}
        }
        match call {
            Call::Txn { mops } => {
                self.changed.extend(mops.iter().filter_map(|mop| match mop {
                    Mop::Write { key, .. } | Mop::Append { key, .. } => Some(*key),
                    _ => None,
                }));
            }
            call if !call.is_read() && !matches!(call, Call::Acquire { .. } | Call::Release { .. }) => {
                self.changed.extend(call.key().filter(|_| outcome.is_ok()));
            }
            _ => {}
        }
    }
}

/// The edge cases that are left out if the system may not support them. Locks of other clients are released
/// in any case, after a lease has expired.
const OPTIONAL: [Edge; 4] =
    [Edge::EmptyTransaction, Edge::SameAccount, Edge::NegativeAmount, Edge::RepeatedRelease];

fn found(entry: &WorkloadInfo, all_edges: bool) -> BTreeSet<Edge> {
    let time_limit = Duration::from_secs(tiers::scaled(15, 60));
    let settings = Settings { rate: Some(200.0), time_limit, all_edges, ..Settings::default() };
    let mut store = Store::default();
    let mut finder = Finder::default();
    run_on(entry, settings, ServiceProfile::PERFECT, 1, &mut |call_id, call, at| {
        finder.observe(&store, call_id, call);
        let outcome = store.apply(call_id, call, at);
        finder.completed(call_id.process, call, &outcome);
        outcome
    });
    finder.found
}

#[test]
fn each_workload_generates_the_edge_cases_that_it_declares() {
    for entry in WORKLOADS {
        let declared: BTreeSet<Edge> = entry.edges.iter().copied().collect();
        assert!(entry.edges.is_sorted(), "{}", entry.name);
        assert_eq!(found(entry, true), declared, "{}", entry.name);
        // A set whose elements are removed again needs repeated additions.
        let is_optional = |edge: &Edge| {
            OPTIONAL.contains(edge) || (*edge == Edge::RepeatedElement && entry.name != "set-remove")
        };
        let others: BTreeSet<Edge> = declared.into_iter().filter(|edge| !is_optional(edge)).collect();
        assert_eq!(found(entry, false), others, "{} without optional edge cases", entry.name);
    }
}
