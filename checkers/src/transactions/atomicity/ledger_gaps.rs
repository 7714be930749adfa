//! Finds the reasons why the ledgers that clients have read allow no verdict.
//!
//! The author of a system writes the code that returns its records. A mistake in that code must not look like
//! a violation, and too few records must not look like a pass.

use super::{Attempt, AttemptId, NodeLogs, Step};
use history::wording::listed;
use history::{Call, History, NodeId, Outcome, Reply};
use std::collections::{BTreeMap, BTreeSet};

const WITHOUT_RECORDS: &str = "a system without records can be checked with --expect all-or-nothing";
const NAMING: &str = "`txn` must be a value that the transaction writes, and not an id of the system";

/// Returns why the records cannot be matched with the transactions of the clients, if that is so.
pub(super) fn misnamed_transaction(
    logs: &NodeLogs<'_>,
    attempts: &BTreeMap<AttemptId, Attempt<'_>>,
) -> Option<String> {
    // Records from a file may belong to a history that lacks some clients.
    logs.read_at.as_ref()?;
    for ((txn, _), attempt) in attempts {
        if !logs.txn_ids.contains_key(txn) {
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

/// Returns what the ledgers lack for a pass. `unread` are the participants without a complete ledger.
pub(super) fn first_gap(
    logs: &NodeLogs<'_>,
    attempts: &BTreeMap<AttemptId, Attempt<'_>>,
    unread: &BTreeSet<NodeId>,
    history: &History,
) -> Option<String> {
    logs.read_at.as_ref()?;
    let mut last_outcomes = BTreeMap::new();
    for op in history.ops().filter(|op| matches!(op.call, Call::Ledger { .. })) {
        last_outcomes.insert(op.node, op.outcome);
    }

    let mut committed = attempts.values().filter(|attempt| !attempt.nodes(&Step::Committed).is_empty());
    let has_commit = committed.clone().next().is_some();
    let has_participants = committed.any(|attempt| !attempt.participants.is_empty());
    let has_acknowledged = history.ops().any(|op| op.outcome.is_ok() && super::txn_id(op.call).is_some());

    // Without a record `began`, any node may be a participant.
    for (node, outcome) in last_outcomes {
        if has_participants && !unread.contains(&node) {
            continue;
        }
        match outcome {
            // A driver sets `more` until the node's records show a whole commit, even if it has no others.
            Outcome::Ok(Reply::Ledger(page)) if page.more && page.records.is_empty() && has_acknowledged => {
                return Some(format!(
                    "the records of {node} do not show both `voted_yes` and `committed`, so they may be \
                     incomplete; return all records of the run, also after a restart; {WITHOUT_RECORDS}"
                ));
            }
            Outcome::Ok(_) => {}
            _ => {
                return Some(format!(
                    "the records of {node} could not be read ({outcome}); {WITHOUT_RECORDS}"
                ));
            }
        }
    }

    if has_commit && !has_participants {
        return Some(
            "no committed transaction has a record `began` with its participants, so its votes cannot be \
             checked; let the coordinator return that record"
                .to_owned(),
        );
    }
    None
}
