//! Measures a run for comparison with others.
//!
//! `measure` computes each `Metric` from the history and the observations of one run. An operation is
//! "faulty" if it began while a fault was active, and "calm" otherwise. `Spread` summarises the values of a
//! metric over several runs.

use super::latencies::Latencies;
use super::successes::Successes;
use super::waiting;
use history::{Call, FailReason, FaultKind, History, Outcome, Time, UnknownReason};
use regex::Regex;
use runner::check::fault_results::{FaultAttempt, FaultResult};
use runner::check::statistics::{longest_outage, main_phase};
use runner::run::RunResult;
use runner::spec::environment::Environment;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

/// A measured property of a run, by which `tribunal compare` compares systems. Only operations that began
/// before the end of the main phase count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    /// The share of all operations that succeeded, in percent. Operations with an unknown outcome did not
    /// succeed.
    OkPercent,
    /// The number of successful operations per second of the main phase.
    OkPerSecond,
    /// The share of successes among the operations that began under a fault, in percent. Without faults, all
    /// operations count.
    ServedPercent,
    /// The share of all operations that the system aborted, in percent.
    AbortedPercent,
    /// The share of all operations that got no answer in time, in percent.
    TimeoutPercent,
    /// The share of all operations that were refused or lost their connection, in percent.
    RefusedPercent,
    /// The total time in the main phase in which no write succeeded, in milliseconds.
    UnavailableMs,
    /// The longest time for which a participant held its locks without knowing the decision, in milliseconds.
    BlockedMs,
    /// The same on the smaller side of the partition of `leader-in-minority`, which `BlockedMs` leaves out.
    BlockedInMinorityMs,
    /// The number of acknowledged writes that an invalid run has provably lost.
    LostWrites,
    /// The median latency of successful operations that began without an active fault, in milliseconds.
    CalmP50Ms,
    /// The 99th percentile of the latency of successful operations that began without an active fault, in
    /// milliseconds.
    CalmP99Ms,
    /// The median latency of successful operations that began under a fault, in milliseconds.
    FaultyP50Ms,
    /// The 99th percentile of the latency of successful operations that began under a fault, in milliseconds.
    FaultyP99Ms,
    /// The longest outage: the longest time in the main phase without a successful operation, in
    /// milliseconds.
    OutageMs,
    /// The median time from a fault to the first success of an operation that began after it, or to the end
    /// of the run if none succeeded, in milliseconds.
    RecoveryMs,
    /// The number of messages between nodes per successful operation, both in the main phase. Missing if no
    /// messages were recorded.
    MessagesPerOk,
    /// The size of the messages between nodes per successful operation in bytes, both in the main phase.
    /// Missing if it was not measured.
    BytesPerOk,
    /// How often nodes synced a file to disk per successful operation, both in the main phase. Missing if it
    /// was not counted.
    SyncsPerOk,
    /// The median and the 99th percentile of the latency of all successful reads, and of all other successful
    /// operations, in milliseconds. They include the wait for a free client.
    ReadP50Ms,
    ReadP99Ms,
    WriteP50Ms,
    WriteP99Ms,
}

impl Metric {
    /// The metrics in the table of a scenario, in display order.
    pub const IN_TABLE: [Metric; 23] = [
        Metric::OkPercent,
        Metric::AbortedPercent,
        Metric::TimeoutPercent,
        Metric::RefusedPercent,
        Metric::ServedPercent,
        Metric::OkPerSecond,
        Metric::WriteP50Ms,
        Metric::WriteP99Ms,
        Metric::ReadP50Ms,
        Metric::ReadP99Ms,
        Metric::CalmP50Ms,
        Metric::CalmP99Ms,
        Metric::FaultyP50Ms,
        Metric::FaultyP99Ms,
        Metric::OutageMs,
        Metric::UnavailableMs,
        Metric::BlockedMs,
        Metric::BlockedInMinorityMs,
        Metric::LostWrites,
        Metric::RecoveryMs,
        Metric::MessagesPerOk,
        Metric::BytesPerOk,
        Metric::SyncsPerOk,
    ];

    /// Returns the metric's name with its unit, as the table shows it, such as `longest outage, ms`.
    pub fn name(self) -> &'static str {
        match self {
            Metric::OkPercent => "successful operations, %",
            Metric::AbortedPercent => "aborted operations, %",
            Metric::TimeoutPercent => "operations that timed out, %",
            Metric::RefusedPercent => "refused or disconnected operations, %",
            Metric::ServedPercent => "successful operations under faults, %",
            Metric::UnavailableMs => "unavailable for writes, total, ms",
            Metric::BlockedMs => "longest time in doubt (blocked), ms",
            Metric::BlockedInMinorityMs => "longest time in doubt in the minority, ms",
            Metric::LostWrites => "lost writes, at least",
            Metric::OkPerSecond => "successful operations per second",
            Metric::CalmP50Ms => "latency without faults, median, ms",
            Metric::CalmP99Ms => "latency without faults, 99 %, ms",
            Metric::FaultyP50Ms => "latency under faults, median, ms",
            Metric::FaultyP99Ms => "latency under faults, 99 %, ms",
            Metric::ReadP50Ms => "latency of reads, median, ms",
            Metric::ReadP99Ms => "latency of reads, 99 %, ms",
            Metric::WriteP50Ms => "latency of writes, median, ms",
            Metric::WriteP99Ms => "latency of writes, 99 %, ms",
            Metric::OutageMs => "longest outage, ms",
            Metric::RecoveryMs => "recovery after a fault, median, ms",
            Metric::MessagesPerOk => "messages per successful operation",
            Metric::BytesPerOk => "bytes between nodes per successful operation",
            Metric::SyncsPerOk => "disk syncs per successful operation",
        }
    }

    /// Returns whether larger values are better; otherwise smaller ones are.
    pub fn is_better_larger(self) -> bool {
        matches!(self, Metric::OkPercent | Metric::OkPerSecond | Metric::ServedPercent)
    }
}

/// Returns the function that says whether the system has executed an operation of this history.
pub fn answers_in(history: &History) -> fn(&Outcome) -> bool {
    // A service may use the status 409 for other refusals too, such as "not the leader". Then other calls
    // get it as well.
    let mut conflicts = history.ops().filter(|op| is_conflict(op.outcome));
    if conflicts.all(|op| matches!(op.call, Call::Cas { .. }) && op.outcome.is_fail()) {
        return |outcome| is_answered(outcome) || is_conflict(outcome);
    }
    is_answered
}

/// Returns whether an HTTP service has responded with 409.
fn is_conflict(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Fail(FailReason::Other(why)) | Outcome::Unknown(UnknownReason::Other(why)) => {
            why.starts_with("status 409")
        }
        _ => false,
    }
}

/// Returns whether the system has executed an operation. A compare-and-set that found another value has got
/// its answer, too.
fn is_answered(outcome: &Outcome) -> bool {
    match outcome {
        // HTTP services report a failed condition in the body of a success, or as 412.
        Outcome::Fail(FailReason::Other(why)) => {
            [cluster::CAS_MISMATCH, "status 2", "status 412"].iter().any(|prefix| why.starts_with(prefix))
        }
        _ => matches!(
            outcome,
            Outcome::Ok(_) | Outcome::Fail(FailReason::Mismatch { .. } | FailReason::NotHeld)
        ),
    }
}

/// Returns the metric that counts an operation without success.
fn kind_of_failure(outcome: &Outcome) -> Metric {
    match outcome {
        Outcome::Fail(FailReason::Aborted) => Metric::AbortedPercent,
        Outcome::Unknown(UnknownReason::Timeout | UnknownReason::Unfinished) => Metric::TimeoutPercent,
        _ => Metric::RefusedPercent,
    }
}

/// Returns the time of the event with this index.
pub fn time_of(history: &History, event: usize) -> Time {
    history.entries()[event].time
}

/// Returns the metrics of a run. A metric is missing if there was nothing to measure, such as no operation
/// under a fault.
pub fn measure(result: &RunResult, is_success: fn(&Outcome) -> bool) -> BTreeMap<Metric, f64> {
    let history = &result.history;
    let (begin, end) = main_phase(history);
    let mut faults: Vec<&FaultAttempt> =
        result.analysis.faults.iter().filter(|attempt| attempt.result != FaultResult::Skipped).collect();
    faults.sort_by_key(|fault| fault.at);

    // For each fault, when the last of it and the earlier ones ends.
    let mut ends_so_far = Vec::new();
    let mut latest = Time::ZERO;
    for fault in &faults {
        latest = latest.max(fault.until.unwrap_or(Time::NEVER));
        ends_so_far.push(latest);
    }

    // Count the failures by kind, and collect the latencies and completion times of the successes.
    let mut calls = 0_u64;
    let mut failures = BTreeMap::from([
        (Metric::AbortedPercent, 0_u64),
        (Metric::TimeoutPercent, 0),
        (Metric::RefusedPercent, 0),
    ]);
    let environment = Environment::of(&result.test.spec).ok().flatten().unwrap_or_default();
    let mut calm = Latencies::new(environment.client_entries(), result.file.concurrency);
    let mut faulty = calm.clone();
    let mut reads = calm.clone();
    let mut writes = calm.clone();
    let mut successes = Vec::new();
    let waits = waiting::times(history, result.file.concurrency, result.file.rate);
    for op in history.ops().filter(|op| time_of(history, op.invoked) < end) {
        calls += 1;
        if !is_success(op.outcome) {
            *failures.entry(kind_of_failure(op.outcome)).or_default() += 1;
        } else if let Some(completed) = op.completed {
            let from = time_of(history, op.invoked);
            let to = time_of(history, completed);
            successes.push(to);
            let begun = faults.partition_point(|fault| fault.at <= from);
            let is_under_fault = ends_so_far[..begun].last().is_some_and(|until| from < *until);
            let latencies = if is_under_fault { &mut faulty } else { &mut calm };
            let latency = to.since(from).as_secs_f64() * 1e3;
            latencies.add(op.process, latency);
            let of_kind = if op.call.is_read() { &mut reads } else { &mut writes };
            let wait = waits.get(&op.invoked).map_or(0.0, |wait| wait.as_secs_f64() * 1e3);
            of_kind.add(op.process, latency + wait);
        }
    }

    let seconds = end.since(begin).as_secs_f64().max(1e-9);
    let ok = successes.len() as f64;
    let outage = longest_outage(successes.iter().copied(), (begin, end));
    let mut measures = BTreeMap::from([
        (Metric::OkPercent, 100.0 * ok / calls.max(1) as f64),
        (Metric::OkPerSecond, ok / seconds),
        (Metric::OutageMs, outage.as_secs_f64() * 1e3),
    ]);
    for (metric, count) in failures {
        measures.insert(metric, 100.0 * count as f64 / calls.max(1) as f64);
    }

    let in_force: Vec<Time> = faults.iter().map(|fault| in_force_from(fault, result)).collect();
    let recoveries = recoveries(history, &in_force, is_success);
    let recoveries = recoveries.iter().map(|time| time.as_secs_f64() * 1e3).collect();
    let [calm, faulty, reads, writes] = [calm, faulty, reads, writes].map(Latencies::balanced);
    for (metric, value) in [
        (Metric::CalmP50Ms, quantile(calm.clone(), 0.5)),
        (Metric::CalmP99Ms, quantile(calm, 0.99)),
        (Metric::FaultyP50Ms, quantile(faulty.clone(), 0.5)),
        (Metric::FaultyP99Ms, quantile(faulty, 0.99)),
        (Metric::ReadP50Ms, quantile(reads.clone(), 0.5)),
        (Metric::ReadP99Ms, quantile(reads, 0.99)),
        (Metric::WriteP50Ms, quantile(writes.clone(), 0.5)),
        (Metric::WriteP99Ms, quantile(writes, 0.99)),
        (Metric::RecoveryMs, quantile(recoveries, 0.5)),
    ] {
        if let Some(value) = value {
            measures.insert(metric, value);
        }
    }

    // The costs per successful operation.
    let observations = &result.observations;
    let messages = observations.messages_sent(&(begin..end)) as u64;
    for (metric, used) in [
        (Metric::MessagesPerOk, if messages > 0 { Some(messages) } else { None }),
        (Metric::BytesPerOk, observations.bytes_sent),
        (Metric::SyncsPerOk, observations.syncs),
    ] {
        if let Some(used) = used
            && ok > 0.0
        {
            measures.insert(metric, used as f64 / ok);
        }
    }
    measures
}

/// Returns the median latency of the writes in each zone that the environment gives clients.
pub fn write_ms_by_zone(result: &RunResult) -> BTreeMap<String, f64> {
    let layout = Environment::of(&result.test.spec).ok().flatten().and_then(|stated| stated.layout);
    let Some(layout) = layout.filter(|layout| !layout.clients.is_empty()) else { return BTreeMap::new() };
    let history = &result.history;
    let mut latencies: BTreeMap<usize, Vec<f64>> = BTreeMap::new();
    for op in history.ops().filter(|op| op.outcome.is_ok() && !op.call.is_read()) {
        let Some(completed) = op.completed else { continue };
        let entry = (op.process.0 % result.file.concurrency.max(1)) as usize % layout.clients.len();
        let latency = time_of(history, completed).since(time_of(history, op.invoked));
        latencies.entry(layout.clients[entry]).or_default().push(latency.as_secs_f64() * 1e3);
    }
    let median =
        |(zone, latencies): (usize, _)| Some((layout.names[zone].clone(), quantile(latencies, 0.5)?));
    latencies.into_iter().filter_map(median).collect()
}

/// Returns when a fault of this run came into force.
fn in_force_from(fault: &FaultAttempt, result: &RunResult) -> Time {
    // The simulator applies a fault of the network at once, although its evidence may come later.
    let is_of_network = [FaultKind::Partition, FaultKind::Packets].contains(&fault.kind);
    if is_of_network && result.test.spec.on.properties().is_simulated { fault.at } else { fault.seen }
}

/// Returns the time from each fault to the first success of an operation that began after it. If none
/// succeeded, also not after the repair of all faults, this is the time to the end of the history. A fault is
/// left out if no operation of the main phase began after it, so that nothing shows its effect.
fn recoveries(history: &History, faults: &[Time], is_success: fn(&Outcome) -> bool) -> Vec<Duration> {
    let (_, end) = main_phase(history);
    let last_call = history.ops().map(|op| time_of(history, op.invoked)).filter(|time| *time < end).max();
    let last_event = history.entries().last().map_or(Time::ZERO, |entry| entry.time);

    let succeeded = history.ops().filter(|op| is_success(op.outcome));
    let successes = Successes::new(
        succeeded.filter_map(|op| Some((time_of(history, op.invoked), time_of(history, op.completed?)))),
    );
    let shown = faults.iter().filter(|fault| Some(**fault) <= last_call);
    shown.map(|fault| successes.first_begun_from(*fault).unwrap_or(last_event).since(*fault)).collect()
}

/// Returns the time from a fault to the first node that leads and did not lead before the first fault; `None`
/// if there is no such node before the repair.
pub fn failover(result: &RunResult) -> Option<Duration> {
    let faults = &result.analysis.faults;
    let first = faults.first()?.at;
    let changes = &result.observations.leaders;
    let (_, old) = changes.iter().rfind(|(since, _)| *since < first)?;
    let mut later = changes.iter().filter(|(since, _)| *since >= first);
    let (elected, _) = later.find(|(_, leaders)| leaders.iter().any(|leader| !old.contains(leader)))?;

    let cause =
        faults.iter().rfind(|fault| (fault.at..fault.until.unwrap_or(Time::NEVER)).contains(elected))?;
    Some(elected.since(cause.at))
}

/// The smallest of some values, their median and the largest.
#[derive(Debug, Clone, Copy, Default)]
pub struct Spread {
    pub least: f64,
    pub median: f64,
    pub most: f64,
}

impl Spread {
    /// Returns `None` if there are no values.
    pub fn of(values: &[f64]) -> Option<Spread> {
        Some(Spread {
            least: quantile(values.to_vec(), 0.0)?,
            median: quantile(values.to_vec(), 0.5)?,
            most: quantile(values.to_vec(), 1.0)?,
        })
    }
}

/// Returns the quantile at `share`; `None` if there are no values. 0.5 gives the median, which lies midway
/// between the two middle values of an even number: the lower one alone would favour whatever is worst in one
/// of two runs.
pub fn quantile(mut values: Vec<f64>, share: f64) -> Option<f64> {
    values.sort_unstable_by(f64::total_cmp);
    let lower = history::quantile(&values, share)?;
    Some(if share == 0.5 { lower.midpoint(values[values.len() / 2]) } else { lower })
}

/// Counts the operations that failed or have an unknown outcome, by their outcome in words. Digits are left
/// out of the words, so that the same reason on two nodes counts as one.
pub fn count_failures(history: &History) -> BTreeMap<String, usize> {
    let mut reasons = BTreeMap::new();
    let is_answered = answers_in(history);
    for op in history.ops().filter(|op| !is_answered(op.outcome)) {
        *reasons.entry(without_numbers(&op.outcome.to_string())).or_default() += 1;
    }
    reasons
}

/// Removes numbers, such as those of nodes and values, which would make every reason different. Codes of
/// errors stay.
fn without_numbers(reason: &str) -> String {
    static NUMBER: LazyLock<Regex> =
        LazyLock::new(|| Regex::new("((?:status|error) [0-9]+)|[0-9]+").expect("the pattern is valid"));
    NUMBER.replace_all(reason, "$1").into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Event, Key, NodeId, Phase, ProcessId, Reply, Value};

    /// Returns a history with a read in seconds 1, 3 and 6 of the main phase, and one in the final phase.
    /// Each takes a second; `successes` says which of them succeed.
    fn history(successes: [bool; 4]) -> History {
        let mut history = History::new();
        let mut push = |second, event| history.push(Time::from_secs(second), event).unwrap();
        push(0, Event::Phase(Phase::Main));
        for (begin, succeeds) in [1, 3, 6, 12].into_iter().zip(successes) {
            if begin == 12 {
                push(10, Event::Phase(Phase::Final));
            }
            let process = ProcessId(0);
            let node = NodeId(1);
            let call = Call::Read { key: Key(0) };
            push(begin, Event::Invoke { process, node, call });
            let failure = Outcome::Fail(FailReason::Unreachable);
            let outcome = if succeeds { Outcome::Ok(Reply::Read(None)) } else { failure };
            push(begin + 1, Event::Complete { process, outcome });
        }
        push(20, Event::Phase(Phase::Done));
        history
    }

    #[test]
    fn a_conflict_answers_a_compare_and_set_unless_other_calls_get_one_too() {
        let (process, node, key) = (ProcessId(0), NodeId(1), Key(0));
        let conflict = Outcome::Fail(FailReason::Other("status 409: {}".to_owned()));
        let mut history = History::new();
        for (call, failures) in
            [(Call::Cas { key, expected: None, new: Value(1) }, 0), (Call::Write { key, value: Value(2) }, 2)]
        {
            history.push(Time::ZERO, Event::Invoke { process, node, call }).unwrap();
            history.push(Time::ZERO, Event::Complete { process, outcome: conflict.clone() }).unwrap();
            assert_eq!(count_failures(&history).values().sum::<usize>(), failures);
        }
    }

    #[test]
    fn failures_differ_by_their_codes_but_not_by_other_numbers() {
        assert_eq!(without_numbers("fail: status 409: seat 12 is sold"), "fail: status 409: seat  is sold");
        assert_eq!(without_numbers("fail: error 11: ask n3"), "fail: error 11: ask n");
    }

    #[test]
    fn a_system_that_does_not_recover_counts_as_down_until_the_end() {
        let after = |successes, fault| {
            recoveries(&history(successes), &[Time::from_secs(fault)], is_answered)
                .pop()
                .map(|time| time.as_secs())
        };
        assert_eq!(after([true; 4], 2), Some(2));
        assert_eq!(after([true, false, true, true], 2), Some(5));
        assert_eq!(after([true, false, false, true], 2), Some(11), "only after the repair");
        assert_eq!(after([true, false, false, false], 2), Some(18));
        assert_eq!(after([false; 4], 8), None, "no operation of the main phase shows it");
    }

    #[test]
    fn the_median_of_an_even_number_lies_between_the_middle_values() {
        let medians = [vec![], vec![3.0], vec![4.0, 1.0], vec![9.0, 1.0, 2.0], vec![9.0, 1.0, 4.0, 2.0]]
            .map(|it| quantile(it, 0.5));
        assert_eq!(medians, [None, Some(3.0), Some(2.5), Some(2.0), Some(3.0)]);
        assert_eq!([0.0, 0.99].map(|share| quantile(vec![4.0, 1.0], share)), [Some(1.0), Some(4.0)]);
    }
}
