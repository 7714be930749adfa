//! Availability: throughput, latency, outages, and how soon the system recovered from each fault.
//!
//! This checker only measures, and never returns *invalid*: no availability was promised. The cost of a fault
//! is its recovery time: from when the fault was confirmed to be in force until the first success of a call
//! that was made *after* that. A call that was already under way proves nothing.

use crate::explanation::hints;
use crate::faults::fault_spans;
use crate::run::progress::{Monitor, SUSPICION};
use crate::{Budget, Checker, Report};
use history::wording::joined;
use history::{CallName, Event, Fault, FaultKind, History, Injection, Op, Outcome, Phase, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Measures throughput, latency, outages, and the time to recover from each fault. Never returns invalid.
#[derive(Debug, Clone, Copy, Default)]
pub struct Availability;

/// A fault or repair that came into force.
struct FaultChange<'h> {
    index: usize,
    time: Time,
    fault: &'h Fault,
}

/// A history with its fault changes and the bounds of its main phase.
struct MeasuredRun<'h> {
    history: &'h History,
    changes: Vec<FaultChange<'h>>,
    /// When the main phase began.
    begin: Time,
    end: Time,
}

/// A part of the main phase in which no call succeeded. It begins only when a client waits for an answer.
#[derive(Clone, Copy)]
struct Outage {
    from: Time,
    to: Time,
}

impl Outage {
    fn length(self) -> Duration {
        self.to.since(self.from)
    }

    /// Replaces this outage by the one from `from` to `to`, if that is longer.
    fn keep_longer(&mut self, from: Time, to: Time) {
        let other = Outage { from, to };
        if to > from && other.length() > self.length() {
            *self = other;
        }
    }
}

impl<'h> MeasuredRun<'h> {
    /// Returns `None` if there was no main phase.
    fn of(history: &'h History) -> Option<MeasuredRun<'h>> {
        let begin = history.began(Phase::Main)?;
        let later = history.entries().iter().find(|entry| match entry.event {
            Event::Phase(phase) => phase > Phase::Main,
            _ => false,
        });
        let end = later.or(history.entries().last()).map_or(begin, |entry| entry.time);

        let mut changes = Vec::new();
        for (index, entry) in history.entries().iter().enumerate() {
            // A doubtful fault may be in force.
            if let Event::Injected { fault, result } = &entry.event
                && !matches!(**result, Injection::Skipped(_))
            {
                changes.push(FaultChange { index, time: entry.time, fault });
            }
        }
        Some(MeasuredRun { history, changes, begin, end })
    }

    fn time(&self, index: usize) -> Time {
        self.history.entries()[index].time
    }

    /// Returns every successful operation with the index of its completion.
    fn successes(&self) -> impl Iterator<Item = (Op<'h>, usize)> {
        self.history.ops().filter(|op| op.outcome.is_ok()).filter_map(|op| Some((op, op.completed?)))
    }

    fn longest_outage(&self) -> Outage {
        let mut longest = Outage { from: self.begin, to: self.begin };
        // Since when a client has been waiting, without any success in between.
        let mut waiting_since: Option<Time> = None;
        let mut open = 0usize;
        for entry in self.history.entries().iter().take_while(|entry| entry.time <= self.end) {
            match &entry.event {
                Event::Invoke { .. } => {
                    waiting_since.get_or_insert(entry.time);
                    open += 1;
                }
                Event::Complete { outcome, .. } => {
                    open = open.saturating_sub(1);
                    if outcome.is_ok() {
                        if let Some(since) = waiting_since {
                            longest.keep_longer(since.max(self.begin), entry.time);
                        }
                        waiting_since = if open > 0 { Some(entry.time) } else { None };
                    }
                }
                _ => {}
            }
        }
        if let Some(since) = waiting_since {
            longest.keep_longer(since.max(self.begin), self.end);
        }
        longest
    }

    /// Returns a remark if most operations after the main phase did not succeed, because the longest outage
    /// does not show them.
    fn failures_after_main_phase(&self) -> Option<String> {
        let later = self.history.ops().filter(|op| self.time(op.invoked) >= self.end);
        let (ok, failed): (Vec<_>, Vec<_>) = later.partition(|op| op.outcome.is_ok());
        let all = ok.len() + failed.len();
        let has_later_phase = self.history.began(Phase::Final).is_some();
        (has_later_phase && failed.len() > ok.len().max(1))
            .then(|| format!("; after the main phase, {} of {all} operations did not succeed", failed.len()))
    }

    /// Lists the faults that were in force at some instant of the gap.
    fn faults_during(&self, gap: Outage) -> String {
        let spans = fault_spans(self.history);
        let active = spans.iter().filter(|span| {
            let over = span.ended.is_some_and(|(_, repaired)| self.time(repaired) <= gap.from);
            // A fault can be in force long before its evidence is reported.
            let begun = self.time(span.requested_at) <= gap.to;
            !span.is_skipped() && begun && !over
        });
        let active: BTreeSet<String> = active.map(|span| span.fault.brief()).collect();
        if active.is_empty() {
            return "no active faults".to_owned();
        }
        format!("active faults: {}", joined(active, ", "))
    }

    /// Returns the recovery time of each change: until the first success of a call made after it; `None` if
    /// there was none.
    fn recoveries(&self) -> Vec<Option<Duration>> {
        // In the end, `first[k]` is the earliest successful completion of a call invoked after at least `k`
        // changes, or `usize::MAX` if there is none.
        let mut first = vec![usize::MAX; self.changes.len() + 1];
        for (op, completed) in self.successes() {
            // A success shows that the system had recovered from all changes before the call.
            let before = self.changes.partition_point(|change| change.index < op.invoked);
            first[before] = first[before].min(completed);
        }
        for at in (1..first.len()).rev() {
            first[at - 1] = first[at - 1].min(first[at]);
        }
        let successes = self.changes.iter().zip(&first[1..]);
        successes
            .map(|(change, &at)| if at == usize::MAX { None } else { Some(self.time(at).since(change.time)) })
            .collect()
    }

    /// Returns the latencies of successful calls by kind of call, ascending.
    fn latencies(&self) -> BTreeMap<CallName, Vec<Duration>> {
        let mut latencies: BTreeMap<CallName, Vec<Duration>> = BTreeMap::new();
        for (op, completed) in self.successes() {
            let latency = self.time(completed).since(self.time(op.invoked));
            latencies.entry(CallName::of(op.call)).or_default().push(latency);
        }
        for latencies in latencies.values_mut() {
            latencies.sort_unstable();
        }
        latencies
    }
}

fn format_duration(span: Duration) -> String {
    match span.as_secs_f64() {
        long if long >= 1.0 => format!("{long:.2} s"),
        short => format!("{:.1} ms", short * 1e3),
    }
}

/// Formats the median and the maximum, and how often there was no recovery at all.
fn format_recoveries(recoveries: &[Option<Duration>]) -> String {
    let mut known: Vec<Duration> = recoveries.iter().flatten().copied().collect();
    known.sort_unstable();
    let never = recoveries.len() - known.len();
    let mut parts = Vec::new();
    if let Some(longest) = known.last() {
        parts.push(format!(
            "median {}, longest {}",
            format_duration(history::quantile(&known, 0.5).unwrap_or_default()),
            format_duration(*longest)
        ));
    }
    if never > 0 {
        parts.push(format!("no recovery after {never} of {}", recoveries.len()));
    }
    parts.join(", ")
}

fn measure_outcomes(report: Report, run: &MeasuredRun<'_>) -> Report {
    let mut ok = 0_usize;
    let mut fail = 0_usize;
    let mut unknown = 0_usize;
    let mut ok_in_main = 0_usize;
    for op in run.history.ops() {
        match op.outcome {
            Outcome::Ok(_) => ok += 1,
            Outcome::Fail(_) => fail += 1,
            Outcome::Unknown(_) => unknown += 1,
        }
        let in_main = op.completed.is_some_and(|at| run.time(at) <= run.end);
        if op.outcome.is_ok() && in_main {
            ok_in_main += 1;
        }
    }

    let seconds = run.end.since(run.begin).as_secs_f64();
    let rate = if seconds > 0.0 { ok_in_main as f64 / seconds } else { 0.0 };
    let mut report = report.measure("successes a second in the main phase", format!("{rate:.1}"));
    let all = (ok + fail + unknown).max(1) as f64;
    for (name, count) in [("ok", ok), ("fail", fail), ("unknown", unknown)] {
        report = report.measure(name, format!("{count} ({:.1} %)", 100.0 * count as f64 / all));
    }
    report
}

fn measure_recoveries(mut report: Report, run: &MeasuredRun<'_>) -> Report {
    let mut recoveries: BTreeMap<(FaultKind, bool), Vec<Option<Duration>>> = BTreeMap::new();
    for (change, recovery) in run.changes.iter().zip(run.recoveries()) {
        recoveries.entry((change.fault.kind(), change.fault.is_repair())).or_default().push(recovery);
    }
    for ((kind, repair), recoveries) in &recoveries {
        let name = format!("recovery after {}{kind}", if *repair { "repair of " } else { "" });
        report = report.measure(&name, format_recoveries(recoveries));
    }
    report
}

impl Checker for Availability {
    fn name(&self) -> &'static str {
        "availability"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let Some(run) = MeasuredRun::of(history) else {
            return Report::unknown(
                self.name(),
                "there was no main phase to measure; let the run get beyond its setup",
            );
        };
        if history.ops().len() == 0 {
            return Report::unknown(self.name(), hints::NO_CALLS);
        }
        let mut gap = run.longest_outage();
        let mut of_class = String::new();
        // The successes of other calls must not hide that one class of them was stuck.
        if let Some(outage) = Monitor::of(history).longest_outage()
            && outage.to.since(outage.from) > gap.length() + SUSPICION
        {
            gap = Outage { from: outage.from, to: outage.to };
            of_class = format!("of {}, ", outage.class);
        }
        let gap_text = format!(
            "{} ({of_class}from {} to {}; {})",
            format_duration(gap.length()),
            gap.from,
            gap.to,
            run.faults_during(gap)
        );
        let later = run.failures_after_main_phase().unwrap_or_default();
        let mut report = Report::valid(self.name(), format!("longest outage: {gap_text}{later}"));
        report = measure_outcomes(report, &run).measure("longest outage", gap_text);
        for (kind, latencies) in run.latencies() {
            let [p50, p99, max] = [0.5, 0.99, 1.0]
                .map(|share| format_duration(history::quantile(&latencies, share).unwrap_or_default()));
            report =
                report.measure(&format!("latency of {kind}"), format!("p50 {p50}, p99 {p99}, max {max}"));
        }
        measure_recoveries(report, &run)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::{at_millis, installed};
    use history::{Call, FaultKind, Key, NodeId, ProcessId, Reply, UnknownReason};

    fn read(process: u32) -> Event {
        Event::Invoke { process: ProcessId(process), node: NodeId(1), call: Call::Read { key: Key(0) } }
    }

    fn ok(process: u32) -> Event {
        Event::Complete { process: ProcessId(process), outcome: Outcome::Ok(Reply::Read(None)) }
    }

    fn injected(fault: Fault) -> Event {
        Event::Injected { fault: Box::new(fault), result: Box::new(installed()) }
    }

    fn measured(history: &History) -> BTreeMap<String, String> {
        Availability.report(history).measures.into_iter().collect()
    }

    #[test]
    fn a_short_outage_does_not_hide_that_the_last_operations_failed() {
        let timeout = Outcome::Unknown(UnknownReason::Timeout);
        for (outcome, is_named) in [(timeout, true), (Outcome::Ok(Reply::Read(None)), false)] {
            let mut events = vec![(0, Event::Phase(Phase::Main)), (1, read(0)), (2, ok(0))];
            events.extend([(3, Event::Phase(Phase::Final)), (4, read(1)), (4, read(2))]);
            for process in [ProcessId(1), ProcessId(2)] {
                events.push((5, Event::Complete { process, outcome: outcome.clone() }));
            }

            let summary = Availability.report(&at_millis(events)).summary;

            let remark = "; after the main phase, 2 of 2 operations did not succeed";
            assert_eq!(summary.ends_with(remark), is_named, "{summary}");
        }
    }

    /// One success at 100 ms; a kill at 200 ms while a call is under way that then succeeds; a call that
    /// times out; a repair at 900 ms; and a successful call from 1000 to 1500 ms.
    fn outage() -> History {
        at_millis([
            (0, Event::Phase(Phase::Main)),
            (90, read(0)),
            (100, ok(0)),
            (190, read(0)),
            (200, injected(Fault::Kill { nodes: vec![NodeId(1)] })),
            (210, ok(0)),
            (300, read(0)),
            (
                800,
                Event::Complete { process: ProcessId(0), outcome: Outcome::Unknown(UnknownReason::Timeout) },
            ),
            (900, injected(Fault::Repair { kind: FaultKind::Kill })),
            (1000, read(1)),
            (1500, ok(1)),
            (2000, Event::Phase(Phase::Heal)),
        ])
    }

    #[test]
    fn an_outage_is_measured() {
        let measures = measured(&outage());
        assert_eq!(measures["longest outage"], "1.20 s (from 0.300s to 1.500s; active faults: kill n1)");
        assert_eq!(measures["successes a second in the main phase"], "1.5");
        assert_eq!(measures["ok"], "3 (75.0 %)");
        assert_eq!(measures["unknown"], "1 (25.0 %)");
        assert_eq!(measures["latency of read"], "p50 20.0 ms, p99 500.0 ms, max 500.0 ms");
    }

    #[test]
    fn a_fault_is_active_before_its_evidence_is_reported() {
        let fault = Fault::Kill { nodes: vec![NodeId(1)] };
        let history = at_millis([
            (0, Event::Phase(Phase::Main)),
            (100, Event::Inject(Box::new(fault.clone()))),
            (200, read(0)),
            (500, ok(0)),
            (550, injected(fault)),
            (600, Event::Phase(Phase::Heal)),
        ]);
        assert!(measured(&history)["longest outage"].ends_with("active faults: kill n1)"));
    }

    #[test]
    fn a_time_in_which_no_client_waits_is_no_outage() {
        let history = at_millis([
            (0, Event::Phase(Phase::Main)),
            (3000, read(0)),
            (3010, read(1)),
            (3020, ok(0)),
            (3070, ok(1)),
            (6000, read(0)),
            (6010, ok(0)),
            (9000, Event::Phase(Phase::Heal)),
        ]);
        assert_eq!(measured(&history)["longest outage"], "50.0 ms (from 3.020s to 3.070s; no active faults)");
    }

    #[test]
    fn reads_that_succeed_do_not_hide_an_outage_of_writes() {
        let mut events = vec![(0, Event::Phase(Phase::Main))];
        for second in 0..10 {
            let process = ProcessId(1 + second as u32);
            let call = Call::Write { key: Key(0), value: history::Value(1) };
            let outcome = Outcome::Unknown(UnknownReason::Timeout);
            events.push((1000 * second + 100, Event::Invoke { process, node: NodeId(1), call }));
            events.extend([(1000 * second + 200, read(0)), (1000 * second + 300, ok(0))]);
            events.push((1000 * second + 900, Event::Complete { process, outcome }));
        }
        let outage = &measured(&at_millis(events))["longest outage"];
        assert_eq!(outage, "9.80 s (of writes, from 0.100s to 9.900s; no active faults)");
    }

    #[test]
    fn recovery_counts_only_calls_made_after_the_fault() {
        let measures = measured(&outage());
        assert_eq!(measures["recovery after kill"], "median 1.30 s, longest 1.30 s");
        assert_eq!(measures["recovery after repair of kill"], "median 600.0 ms, longest 600.0 ms");
        let mut history = outage();
        let pause = Fault::Pause { nodes: vec![NodeId(2)] };
        history.push(Time::from_millis(2100), injected(pause)).unwrap();
        assert_eq!(measured(&history)["recovery after pause"], "no recovery after 1 of 1");
    }

    #[test]
    fn availability_is_never_invalid_and_unknown_without_calls() {
        let verdict = |history: &History| Availability.report(history).verdict;
        assert_eq!(verdict(&outage()), Verdict::Valid);
        assert_eq!(verdict(&History::new()), Verdict::Unknown);
        let main = || (0, Event::Phase(Phase::Main));
        assert_eq!(verdict(&at_millis([main()])), Verdict::Unknown);
        assert_eq!(verdict(&at_millis([main(), (5, read(0))])), Verdict::Valid);
    }
}
