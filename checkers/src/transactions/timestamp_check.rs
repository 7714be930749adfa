//! Commit timestamps reported by the system, checked against the results of the transactions.
//!
//! The transactions are executed in the order of their timestamps; for snapshot isolation and prefix
//! consistency each reads as of its start timestamp, if all have one. If this explains every read, it proves
//! the history valid in linear time, without a search. If not, the timestamps are not the order, but another
//! order may still explain everything: the verdict is found as if there were no timestamps, and the measure
//! `timestamps` reports the first transaction that does not fit.

use super::explainer::{self, Explainer};
use super::phenomenon::Order;
use super::search::saturate::ExecutionKind;
use super::search::snapshots::{self, ExecutionStep, ObjectState, SnapshotError};
use super::txn_table::TxnTable;
use crate::Report;
use history::Stamp;
use std::cmp::Ordering;

/// Whether the commit timestamps that the system reported prove a history valid. The transactions are
/// executed in the order of these timestamps.
#[derive(Debug)]
pub(crate) enum TimestampCheck {
    /// There are no timestamps, or the expected model is not defined by an order of commits.
    Absent,
    /// The order of the timestamps explains all reads.
    Proof,
    /// The order of the timestamps does not explain all reads, or was not tried, for this reason.
    NoProof(String),
}

impl TimestampCheck {
    /// Executes the transactions in the order of their timestamps, and returns whether this explains all
    /// reads. `explainer` contains the transactions, `committed` for each whether it took effect, and
    /// `objects` the objects in their initial state. The expected model requires an execution of the kind
    /// `execution` that respects `respects`. If `execution` is `None`, because the model only forbids
    /// anomalies, returns [`TimestampCheck::Absent`].
    pub fn check_order(
        explainer: &dyn Explainer,
        committed: &[bool],
        execution: Option<ExecutionKind>,
        respects: Order,
        objects: impl ObjectState,
    ) -> TimestampCheck {
        let table = explainer.table();
        let Some(execution) = execution.filter(|_| !table.stamps().is_empty()) else {
            return TimestampCheck::Absent;
        };
        let stamps = Stamped::of(table);
        let without = (0..table.len()).filter(|txn| committed[*txn] && stamps.0[*txn].is_none()).count();
        if without > 0 {
            let all = committed.iter().filter(|committed| **committed).count();
            return TimestampCheck::NoProof(format!(
                "{without} of {all} transactions that took effect have no timestamp"
            ));
        }
        let begun = |txn: usize| stamps.0[txn].is_some_and(|stamp| stamp.start.is_some());
        let from =
            execution != ExecutionKind::Serial && (0..table.len()).all(|txn| !committed[txn] || begun(txn));
        let steps = stamps.steps(table, committed, from);
        match snapshots::explains(table, &steps, (execution, respects), objects) {
            Ok(()) => TimestampCheck::Proof,
            Err(_) if execution != ExecutionKind::Serial && !from => {
                let why = "they lack start times, and executing the transactions one after another does not explain the reads";
                TimestampCheck::NoProof(why.to_owned())
            }
            Err(error) => TimestampCheck::NoProof(stamps.explain(explainer, &steps, error)),
        }
    }

    /// Returns whether the timestamps prove that the history satisfies the expected model.
    pub fn is_proof(&self) -> bool {
        matches!(self, TimestampCheck::Proof)
    }

    /// Adds the result to a report as the measure `timestamps`, unless there are no timestamps.
    pub fn measure(self, report: Report) -> Report {
        match self {
            TimestampCheck::Absent => report,
            TimestampCheck::Proof => report.measure("timestamps", "their order explains everything"),
            TimestampCheck::NoProof(why) => report.measure("timestamps", why),
        }
    }
}

/// The timestamps of each transaction; `None` if the system reported none.
struct Stamped(Vec<Option<Stamp>>);

impl Stamped {
    fn of(table: &TxnTable) -> Stamped {
        let mut stamps = vec![None; table.len()];
        for (txn, stamp) in table.stamps().iter() {
            stamps[*txn as usize] = Some(*stamp);
        }
        Stamped(stamps)
    }

    /// Returns when the transactions begin and commit; both at once unless `from` is set, which uses the
    /// start timestamps. At equal timestamps those commit first that began before, then follow transactions
    /// that begin and commit at this time, writers first, then those begin that commit later.
    fn steps(&self, table: &TxnTable, committed: &[bool], from: bool) -> Vec<ExecutionStep> {
        let mut steps: Vec<(u64, u8, u32, ExecutionStep)> = Vec::new();
        for txn in (0..table.len() as u32).filter(|txn| committed[*txn as usize]) {
            let Some(stamp) = self.0[txn as usize] else { continue };
            let start = stamp.start.filter(|_| from).unwrap_or(stamp.commit);
            let writes = table.mops(txn).iter().any(|mop| mop.is_write());
            let (first, last) = match start.cmp(&stamp.commit) {
                Ordering::Equal if writes => (1, 1),
                Ordering::Equal => (2, 2),
                _ => (3, 0),
            };
            let place = table.completed(txn);
            steps.push((start, first, place, ExecutionStep::Begin(txn)));
            steps.push((stamp.commit, last, place, ExecutionStep::Commit(txn)));
        }
        // The sort is stable, so that no transaction commits before it begins.
        steps.sort_by_key(|(time, rank, place, step)| (*time, *rank, *place, step.txn()));
        steps.into_iter().map(|(.., step)| step).collect()
    }

    /// Explains why the timestamps are not the order in which the transactions took effect.
    fn explain(&self, explainer: &dyn Explainer, steps: &[ExecutionStep], error: SnapshotError) -> String {
        let table = explainer.table();
        let name = |name: &str, txn: u32| {
            let stamp = self.0[txn as usize].map_or_else(String::new, |stamp| stamp.to_string());
            format!("{name} is {}, {stamp}", explainer::txn(explainer, txn))
        };
        let one = |txn: u32| name("T1", txn);
        let before = |until: ExecutionStep| {
            let until = steps.iter().position(|step| *step == until).unwrap_or(0);
            steps[..until].iter().rev().copied()
        };
        let commits = |step: &ExecutionStep| matches!(step, ExecutionStep::Commit(_));
        let writes =
            |txn: u32, key: u32| table.mops(txn).iter().any(|mop| mop.is_write() && mop.key() == key);
        match error {
            SnapshotError::WrongResult { txn, at } => {
                let key = table.mops(txn)[at].key();
                let mut commits = before(ExecutionStep::Begin(txn)).filter(commits).map(ExecutionStep::txn);
                let last = commits.find(|other| writes(*other, key));
                let last = last.map_or_else(
                    || format!("no transaction before it wrote {}", table.key(key)),
                    |other| {
                        format!("the last one before it that wrote {}: {}", table.key(key), name("T2", other))
                    },
                );
                format!(
                    "they are not the order of commits: {}; its part {} ({}) does not fit this order; {last}",
                    one(txn),
                    at + 1,
                    explainer.describe_mop(txn, at)
                )
            }
            SnapshotError::Conflict { txn, key } => {
                let mut commits = before(ExecutionStep::Commit(txn)).filter(commits).map(ExecutionStep::txn);
                let other = commits.find(|other| writes(*other, key)).map(|other| name("T2", other));
                let key = table.key(key);
                let other = other.unwrap_or_default();
                format!(
                    "they are not the order of commits: {}; meanwhile another transaction wrote \
                     {key}: {other}",
                    one(txn)
                )
            }
            SnapshotError::OutOfOrder { txn } => {
                let later = |other: &u32| table.invoked(*other) > table.completed(txn);
                let others = || before(ExecutionStep::Commit(txn)).map(ExecutionStep::txn).filter(later);
                let own = others().find(|other| table.process(*other) == table.process(txn));
                let other = own.or_else(|| others().next()).map(|other| name("T2", other));
                let other = other.unwrap_or_default();
                format!(
                    "they are not the order of commits: {}; it had completed before a transaction that \
                     precedes it in this order was invoked: {other}",
                    one(txn)
                )
            }
            SnapshotError::Malformed { txn } => format!(
                "they are not the order of commits: {}; its start timestamp is after its commit",
                one(txn)
            ),
        }
    }
}
