//! Finds the reasons why the records of the nodes allow no verdict.
//!
//! The author of a system writes the code that returns its records. A mistake in that code must not look like
//! a violation, and too few records must not look like a pass.

use super::Step;
use super::logs::Logs;
use crate::explanation::hints;
use history::wording::listed;
use history::{Call, NodeId};
use std::collections::{BTreeMap, BTreeSet};

const WITHOUT_RECORDS: &str = "a system without records can be checked with --expect all-or-nothing";
const NAMING: &str = "`txn` must be a value that the transaction writes, and not an id of the system";

/// Returns why the records cannot be matched with the transactions of the clients, if that is so.
pub(super) fn misnamed_transaction(logs: &Logs<'_>) -> Option<String> {
    // Records from a file may belong to a history that lacks some clients.
    logs.read_nodes.as_ref()?;
    for attempt in logs.attempts.values() {
        let txn = attempt.txn;
        if attempt.op.is_none() {
            let node = attempt.steps.first()?.node;
            return Some(format!("{node} has a record of transaction {txn}, which no client sent; {NAMING}"));
        }

        let beginnings = attempt.steps.iter().filter(|record| matches!(record.step, Step::Began(_)));
        let coordinators: BTreeSet<NodeId> = beginnings.map(|record| record.node).collect();
        if coordinators.len() > 1 {
            return Some(format!(
                "{} each have a record `began` of transaction {txn}; only its coordinator may have one, a \
                 retry needs another `attempt`, and {NAMING}",
                listed(&coordinators)
            ));
        }
    }
    None
}

/// Returns what the records lack for a pass.
pub(super) fn first_gap(logs: &Logs<'_>) -> Option<String> {
    let committed = logs.attempts.values().filter(|attempt| attempt.is_committed());
    let participants: BTreeSet<NodeId> =
        committed.clone().flat_map(|attempt| attempt.participants.iter().copied()).collect();
    if let Some(why) = unread_ledger(logs, participants.is_empty()) {
        return Some(why);
    }

    let has_acknowledged =
        logs.history.ops().any(|op| op.outcome.is_ok() && super::txn_id(op.call).is_some());
    if logs.read_nodes.is_some() && has_acknowledged && participants.is_empty() {
        return Some(format!(
            "no committed transaction has a record `began` with its participants; return at least the records \
             of the latest transactions; {WITHOUT_RECORDS}"
        ));
    }
    if committed.count() == 0 {
        return Some(hints::too_little("no transaction was seen to commit"));
    }

    let votes = logs.records.iter().filter(|record| record.step == Step::VotedYes);
    let voters: BTreeSet<NodeId> = votes.map(|vote| vote.node).collect();
    let silent = participants.difference(&voters).next()?;
    Some(format!(
        "the records of {silent} have no `voted_yes` at all, although it took part in a commit; return at least \
         the records of the latest transactions; {WITHOUT_RECORDS}"
    ))
}

/// Returns why the ledger of a participant is not known to its end. If no record names the participants of a
/// commit, `any_node` may be one.
fn unread_ledger(logs: &Logs<'_>, any_node: bool) -> Option<String> {
    let mut last_outcomes = BTreeMap::new();
    for op in logs.history.ops().filter(|op| matches!(op.call, Call::Ledger { .. })) {
        last_outcomes.insert(op.node, op.outcome);
    }
    let mut needed: BTreeSet<NodeId> =
        logs.attempts.values().flat_map(|attempt| attempt.participants.iter().copied()).collect();
    if any_node {
        needed.extend(last_outcomes.keys());
    }

    let node = needed.into_iter().find(|node| !logs.is_read(*node))?;
    Some(match last_outcomes.get(&node) {
        Some(outcome) if !outcome.is_ok() => {
            format!("the records of {node} could not be read ({outcome}); {WITHOUT_RECORDS}")
        }
        _ => hints::ends_early(format!("the transaction log of {node} was not read to its end")),
    })
}
