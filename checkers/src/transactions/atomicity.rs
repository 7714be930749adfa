//! Atomic commitment: every transaction commits on all participants or on none.
//!
//! Checks the properties of atomic commitment (Bernstein, Hadzilacos and Goodman, *Concurrency Control and
//! Recovery in Database Systems*, 1987, §7.3) against the logs of the nodes and the results that clients got.
//! The logs are given, or they are in the history: a client can read the ledger of a node ([`Call::Ledger`]),
//! which contains what the node logged.
//!
//! * **AC1** all decisions on a transaction are equal, including the result that the client got;
//! * **AC2** a node never reverses its decision;
//! * **AC3** a transaction commits only if every participant had voted yes before;
//! * **AC4** if all vote yes and nothing fails, it commits; a fault counts until its repair and [`SETTLING`]
//!   after it;
//! * **AC5** once everything is repaired, every participant decides within [`PATIENCE`].
//!
//! A protocol that promises not to block must also satisfy **NB** (§7.4): a running participant decides
//! without the nodes that have failed. One more anomaly is a commit that was applied twice, or committed
//! twice because its client retried (*duplicate effect*).
//!
//! A record that exists can prove a violation (`attempt.rs`). A missing one proves nothing, because sound
//! protocols presume decisions and prune their logs. Where a record is missing, the behaviour of the
//! transaction's keys decides: what reads return, and whether the keys can be written again (`keys.rs`).
//!
//! An *attempt* is one run of the commit protocol for a transaction; a retry is a new attempt. A transaction
//! is identified by the first value that it writes, and a record may name it by any of its values. A node is
//! *in doubt* from its yes vote until its decision.

mod attempt;
mod blocking;
mod keys;
mod ledger_gaps;
mod logs;
mod outages;

use crate::explanation::hints;
use crate::faults::fault_spans;
use crate::{Anomaly, Budget, Checker, Report, Verdict};
use attempt::Attempt;
use blocking::Blocking;
pub use history::ledger::{Record, Step};
use history::{Call, Event, History, Mop, Time, Value};
use keys::Keys;
use logs::Logs;
use std::collections::BTreeMap;
use std::time::Duration;

/// Checks atomic commitment: every transaction commits on all participants or on none.
#[derive(Debug, Clone, Default)]
pub struct Atomicity {
    /// Votes and decisions that the nodes logged, in addition to the logs that clients read during the run.
    pub records: Vec<Record>,
    /// Whether to check also that no running participant waits for a node that has failed.
    pub nonblocking: bool,
    /// Whether a transaction may abort without a reason, against AC4. That suits a network that delays
    /// messages beyond the timeouts without any fault.
    pub may_abort: bool,
    /// Whether the history leaves out the faults of its run, so that an abort may have had an unknown reason.
    pub lacks_faults: bool,
}

/// How long the effects of a fault may outlast its repair: nodes start, elect a leader, retry lost requests
/// and work off their backlog. A transaction that aborts in this time is no anomaly.
pub const SETTLING: Duration = Duration::from_secs(5);

/// How long a participant may stay in doubt after the last repair. Only a run in virtual time waits as long,
/// so a busy machine cannot cause a violation.
pub const PATIENCE: Duration = Duration::from_secs(300);

/// A node that is in doubt for more than this many milliseconds counts as blocked in the measurements.
const BLOCKED_MS: u64 = 1000;

const NAME: &str = "atomicity";

/// How a summary begins if all that the report lacks is evidence against blocking.
pub const BLOCKING_NOT_TESTED: &str = "blocking is not tested";

const UNRECORDED_FAULTS: &str = "a transaction aborted although all voted yes, and this format does not say whether \
                                 a fault was the reason (AC4); check the history.jsonl of the run";

impl Checker for Atomicity {
    fn name(&self) -> &'static str {
        NAME
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let logs = Logs::collect(&self.records, history);
        if let Some(why) = ledger_gaps::misnamed_transaction(&logs) {
            return Report::unknown(NAME, why);
        }
        let keys = Keys::collect(&logs);

        let mut anomalies = self.contradictions(&logs);
        anomalies.extend(keys.lost_writes());
        let open_votes = keys.open_votes();
        anomalies.extend(open_votes.anomalies);

        let transactions = logs.attempts.len();
        let committed = logs.attempts.values().filter(|attempt| attempt.is_committed()).count();
        let mut summary =
            format!("{transactions} transactions, {committed} committed, each everywhere or nowhere");
        if self.may_abort {
            summary += "; whether each abort had a reason (AC4) is not checked at this level";
        }

        // Without an anomaly, the verdict is still unknown if the run shows too little.
        let mut unknown_reason = ledger_gaps::first_gap(&logs);
        if unknown_reason.is_none() && open_votes.count > 0 {
            unknown_reason = Some(hints::ends_early(format!(
                "{} votes have no record of a decision, and their keys were not written again",
                open_votes.count
            )));
        }
        if self.lacks_faults && anomalies.extract_if(.., |anomaly| anomaly.name == "AC4").count() > 0 {
            unknown_reason.get_or_insert(UNRECORDED_FAULTS.to_owned());
        }
        if self.nonblocking {
            match blocking::check(&logs, &keys) {
                Blocking::Found(found) => anomalies.extend(found),
                Blocking::Absent(evidence) => summary += &format!("; {evidence}"),
                Blocking::NotTested(why) => {
                    unknown_reason.get_or_insert(format!("{BLOCKING_NOT_TESTED}: {why}"));
                }
            }
        }

        let report = Report::conclude(NAME, anomalies, unknown_reason, summary)
            .measure("transactions", transactions)
            .measure("committed", committed)
            .measure("votes undecided at the end", open_votes.count)
            .with_results(history);
        with_times_in_doubt(report, &logs)
    }
}

impl Atomicity {
    /// Returns the violations that the records prove by themselves.
    fn contradictions(&self, logs: &Logs<'_>) -> Vec<Anomaly> {
        let disturbances =
            if self.may_abort { vec![(Time::ZERO, Time::NEVER)] } else { disturbances(logs.history) };
        let mut anomalies = Vec::new();
        let mut commits: BTreeMap<Value, Vec<&Attempt<'_>>> = BTreeMap::new();
        for attempt in logs.attempts.values() {
            let is_rejected = logs.attempts_at(attempt.txn).all(|other| other.has(&Step::Aborted));
            anomalies.extend(attempt.agreement(is_rejected));
            anomalies.extend(attempt.stability());
            anomalies.extend(attempt.validity());
            anomalies.extend(attempt.repeated_effects());
            if attempt.is_undisturbed(logs.history, &disturbances) {
                anomalies.extend(attempt.nontriviality());
            }
            if attempt.has(&Step::Committed) {
                commits.entry(attempt.txn).or_default().push(attempt);
            }
        }

        for attempts in commits.values().filter(|attempts| attempts.len() > 1) {
            let what = format!("{} attempts at it committed.", attempts.len());
            anomalies.push(attempts[0].anomaly("duplicate effect", &what));
        }
        anomalies
    }
}

/// Makes a report valid if it lacks only the evidence that the protocol does not block, and moves the reason
/// to the measure [`BLOCKING_NOT_TESTED`]. That is for runs in which blocking is no promise of the test.
pub fn leave_out_blocking(report: &mut Report) {
    let Some(why) = report.summary.strip_prefix(BLOCKING_NOT_TESTED) else { return };
    let why = why.trim_start_matches(": ").to_owned();
    report.measures.push((BLOCKING_NOT_TESTED.to_owned(), why));
    report.verdict = Verdict::Valid;
    report.summary = "each transaction committed everywhere or nowhere".to_owned();
}

/// Adds the measures of how long the nodes were in doubt, if their records have times.
fn with_times_in_doubt(report: Report, logs: &Logs<'_>) -> Report {
    if logs.records.iter().all(|record| record.time.is_none()) {
        return report;
    }
    let mut times: Vec<u64> =
        logs.attempts.values().flat_map(|attempt| attempt.times_in_doubt(|_| true)).collect();
    times.sort_unstable();
    let [median, high, longest] = [0.5, 0.99, 1.0].map(|share| history::quantile(&times, share).unwrap_or(0));
    let blocked = times.iter().filter(|time_in_doubt| **time_in_doubt > BLOCKED_MS).count();
    report
        .measure("votes that were in doubt for more than a second", blocked)
        .measure("time in doubt, 50/99/100 %, in ms", format!("{median} {high} {longest}"))
}

/// Returns the longest time for which a running node that `counts` had voted yes and lacked the decision;
/// `None` if the history has no such votes.
pub fn longest_time_in_doubt(
    history: &History,
    counts: impl Fn(history::NodeId) -> bool,
) -> Option<Duration> {
    let logs = Logs::collect(&[], history);
    let decided = logs.attempts.values().flat_map(|attempt| attempt.times_in_doubt(&counts));
    let mut longest = decided.max().map(Duration::from_millis);

    // A vote without a decision was in doubt at least until the last record of its node.
    let mut last_times = BTreeMap::new();
    for record in &logs.records {
        last_times.insert(record.node, record.time);
    }
    for attempt in logs.attempts.values() {
        for node in attempt.undecided() {
            if counts(node)
                && let Some(Some(last)) = last_times.get(&node)
                && let Some(voted) = attempt.vote_of(node).and_then(|vote| vote.time)
            {
                longest = longest.max(Some(last.since(voted)));
            }
        }
    }
    longest
}

/// Returns the values that a transaction writes, in order.
fn written_values(call: &Call) -> impl Iterator<Item = Value> {
    let mops = if let Call::Txn { mops } = call { mops.as_slice() } else { &[] };
    mops.iter().filter_map(|mop| match mop {
        Mop::Write { value, .. } | Mop::Append { value, .. } => Some(*value),
        _ => None,
    })
}

/// Returns the first value that a transaction writes, if any: it identifies the transaction.
pub(crate) fn txn_id(call: &Call) -> Option<Value> {
    written_values(call).next()
}

/// Returns the time spans in which a fault was in force or its effects might have lasted.
fn disturbances(history: &History) -> Vec<(Time, Time)> {
    let spans = fault_spans(history);
    // A fault that was skipped before it was requested was never attempted.
    let attempted = spans.iter().filter(|span| span.result.is_none_or(|(at, _)| at > span.requested_at));
    let faults = attempted
        .map(|span| (history.entries()[span.requested_at].time, span.effects_end(history) + SETTLING));
    // An unexpected exit of a node disturbs the rest of the run.
    let exits = history.entries().iter().filter(|entry| matches!(entry.event, Event::Died { .. }));
    faults.chain(exits.map(|entry| (entry.time, Time::NEVER))).collect()
}

#[cfg(test)]
mod tests;
