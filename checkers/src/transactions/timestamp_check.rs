//! Commit timestamps reported by the system, checked against the results of the transactions.
//!
//! The transactions are executed in the order of their commit timestamps. For snapshot isolation and prefix
//! consistency, each transaction reads as of its start timestamp, if all transactions have one. If this
//! execution explains every read, it proves the history valid in linear time, without a search. Otherwise
//! another order may still explain the reads. The verdict is then found as if there were no timestamps, and
//! the measure `timestamps` reports the first transaction that does not fit.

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
        let Some(execution) = execution else { return TimestampCheck::Absent };
        if table.stamps().is_empty() {
            return TimestampCheck::Absent;
        }

        let stamps = Stamped::of(table);
        let without = (0..table.len()).filter(|txn| committed[*txn] && stamps.by_txn[*txn].is_none()).count();
        if without > 0 {
            let all = committed.iter().filter(|committed| **committed).count();
            return TimestampCheck::NoProof(format!(
                "{without} of {all} transactions that took effect have no timestamp"
            ));
        }

        let uses_starts = execution != ExecutionKind::Serial
            && (0..table.len()).all(|txn| !committed[txn] || stamps.has_start(txn));
        let steps = stamps.steps(table, committed, uses_starts);
        match snapshots::explains(table, &steps, (execution, respects), objects) {
            Ok(()) => TimestampCheck::Proof,
            Err(_) if execution != ExecutionKind::Serial && !uses_starts => {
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

/// The timestamps that the system reported.
struct Stamped {
    by_txn: Vec<Option<Stamp>>,
}

/// The order of the steps that have equal timestamps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The commit of a transaction that began before.
    Commit,
    /// A transaction that begins, writes and commits at this time.
    InstantWriter,
    /// A transaction that begins and commits at this time, and only reads.
    InstantReader,
    /// The beginning of a transaction that commits later.
    Begin,
}

/// A step with the keys by which it is sorted.
struct TimedStep {
    time: u64,
    rank: Rank,
    /// The event that completed the transaction.
    completed: u32,
    step: ExecutionStep,
}

/// Returns the steps before `until`, or no steps if `until` is not among them.
fn steps_before(steps: &[ExecutionStep], until: ExecutionStep) -> &[ExecutionStep] {
    &steps[..steps.iter().position(|step| *step == until).unwrap_or(0)]
}

/// Returns the last transaction that commits a write of `key` in these steps.
fn last_writer(table: &TxnTable, steps: &[ExecutionStep], key: u32) -> Option<u32> {
    let commits = steps.iter().filter(|step| matches!(step, ExecutionStep::Commit(_)));
    commits
        .map(|step| step.txn())
        .rfind(|txn| table.mops(*txn).iter().any(|mop| mop.is_write() && mop.key() == key))
}

impl Stamped {
    fn of(table: &TxnTable) -> Stamped {
        let mut stamps = vec![None; table.len()];
        for (txn, stamp) in table.stamps().iter() {
            stamps[*txn as usize] = Some(*stamp);
        }
        Stamped { by_txn: stamps }
    }

    fn has_start(&self, txn: usize) -> bool {
        self.by_txn[txn].is_some_and(|stamp| stamp.start.is_some())
    }

    /// Returns the order in which the transactions begin and commit. Unless `uses_starts` is set, each
    /// transaction begins at its commit timestamp.
    fn steps(&self, table: &TxnTable, committed: &[bool], uses_starts: bool) -> Vec<ExecutionStep> {
        let mut steps = Vec::new();
        for txn in (0..table.len() as u32).filter(|txn| committed[*txn as usize]) {
            let Some(stamp) = self.by_txn[txn as usize] else { continue };
            let start = match stamp.start {
                Some(start) if uses_starts => start,
                _ => stamp.commit,
            };
            let writes = table.mops(txn).iter().any(|mop| mop.is_write());
            let (first, last) = match start.cmp(&stamp.commit) {
                Ordering::Equal if writes => (Rank::InstantWriter, Rank::InstantWriter),
                Ordering::Equal => (Rank::InstantReader, Rank::InstantReader),
                _ => (Rank::Begin, Rank::Commit),
            };
            let completed = table.completed(txn);
            steps.push(TimedStep { time: start, rank: first, completed, step: ExecutionStep::Begin(txn) });
            steps.push(TimedStep {
                time: stamp.commit,
                rank: last,
                completed,
                step: ExecutionStep::Commit(txn),
            });
        }
        // The sort is stable, so that no transaction commits before it begins.
        steps.sort_by_key(|timed| (timed.time, timed.rank, timed.completed, timed.step.txn()));
        steps.into_iter().map(|timed| timed.step).collect()
    }

    /// Returns a phrase that defines `name`, such as `T1`, as the transaction `txn` with its timestamps.
    fn introduce(&self, explainer: &dyn Explainer, name: &str, txn: u32) -> String {
        let stamp = self.by_txn[txn as usize].map_or_else(String::new, |stamp| stamp.to_string());
        format!("{name} is {}, {stamp}", explainer::txn(explainer, txn))
    }

    /// Explains why the timestamps are not the order in which the transactions took effect.
    fn explain(&self, explainer: &dyn Explainer, steps: &[ExecutionStep], error: SnapshotError) -> String {
        let table = explainer.table();
        match error {
            SnapshotError::WrongResult { txn, at } => {
                let key = table.mops(txn)[at].key();
                let last = match last_writer(table, steps_before(steps, ExecutionStep::Begin(txn)), key) {
                    Some(other) => format!(
                        "the last one before it that wrote {}: {}",
                        table.key(key),
                        self.introduce(explainer, "T2", other)
                    ),
                    None => format!("no transaction before it wrote {}", table.key(key)),
                };
                format!(
                    "they are not the order of commits: {}; its part {} ({}) does not fit this order; {last}",
                    self.introduce(explainer, "T1", txn),
                    at + 1,
                    explainer.describe_mop(txn, at)
                )
            }
            SnapshotError::Conflict { txn, key } => {
                let other = last_writer(table, steps_before(steps, ExecutionStep::Commit(txn)), key);
                let other = other.map(|other| self.introduce(explainer, "T2", other)).unwrap_or_default();
                let key = table.key(key);
                format!(
                    "they are not the order of commits: {}; meanwhile another transaction wrote \
                     {key}: {other}",
                    self.introduce(explainer, "T1", txn)
                )
            }
            SnapshotError::OutOfOrder { txn } => {
                let before =
                    steps_before(steps, ExecutionStep::Commit(txn)).iter().rev().map(|step| step.txn());
                let mut invoked_later = before.filter(|other| table.invoked(*other) > table.completed(txn));
                let of_same_process =
                    invoked_later.clone().find(|other| table.process(*other) == table.process(txn));
                let other = of_same_process.or_else(|| invoked_later.next());
                let other = other.map(|other| self.introduce(explainer, "T2", other)).unwrap_or_default();
                format!(
                    "they are not the order of commits: {}; it had completed before a transaction that \
                     precedes it in this order was invoked: {other}",
                    self.introduce(explainer, "T1", txn)
                )
            }
            SnapshotError::Malformed { txn } => format!(
                "they are not the order of commits: {}; its start timestamp is after its commit",
                self.introduce(explainer, "T1", txn)
            ),
        }
    }
}
