//! Coverage: did the run exercise enough for a *valid* of the other checkers to mean something?
//!
//! A checker that found no anomaly may have had nothing to check. This one never returns *invalid*; it
//! returns *unknown* for each of these reasons:
//!
//! * The run never began, or was interrupted: the rest might have shown a violation.
//! * Fewer than [`MIN_SUCCESSES`] calls succeeded in the main phase. Ten is not many: this rejects a cluster
//!   that hardly served, and does not prescribe a load, which is among the measures.
//! * Some kind of call that the workload makes never succeeded, so it was not tested.
//! * No operation on some key of the final phase succeeded. Whether acknowledged writes were lost for good
//!   shows only in reads after all faults were repaired.
//! * Most operations had no answer although no fault was active (`progress/`).
//! * Every node is down at the end. This follows from the above, and is reported because it explains it.

use crate::faults::{FaultSpan, expected_exits, fault_spans};
use crate::run::progress::Monitor;
use crate::{Budget, Checker, Report};
use history::{Call, CallKind, CallName, Event, Fault, FaultKind, History, Injection, NodeId, Phase};
use std::collections::{BTreeMap, BTreeSet};

pub use crate::checker::early_end::{ended_early, withhold};
pub use crate::run::few_successes::{OutcomeCount, hardly_succeeded};

/// How many calls must succeed in the main phase, in which clients operate while faults are injected. With
/// fewer, [`Coverage`] returns the verdict unknown.
pub const MIN_SUCCESSES: usize = 10;

/// Checks whether a run exercised enough for a valid verdict of other checkers to mean something. Returns
/// unknown if not, and never invalid.
#[derive(Debug, Clone, Default)]
pub struct Coverage {
    /// The kinds of call that the workload makes. Each must have succeeded at least once.
    pub calls: Vec<CallKind>,
}

/// What to do if operations fail after the last fault.
const NOT_RECOVERED: &str = " (the system did not recover: see the nodes' logs, and limit --nemesis to what it tolerates with this number of nodes)";

const ENDED_EARLY: &str = "the run ended early (let it finish)";

/// The number of characters of a failure that a report shows.
const FAILURE_LENGTH: usize = 200;

/// Describes how most of the `selected` operations that did not succeed ended; `None` if all succeeded. The
/// second commonest way is named too, because the refusals of followers outnumber the error of their leader.
pub(super) fn commonest_failure(history: &History, selected: impl Fn(&Call) -> bool) -> Option<String> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for op in history.ops().filter(|op| !op.outcome.is_ok() && selected(op.call)) {
        *counts.entry(op.outcome.to_string().chars().take(FAILURE_LENGTH).collect()).or_default() += 1;
    }
    let mut counts: Vec<(String, usize)> = counts.into_iter().collect();
    counts.sort_by_key(|(_, count)| *count);
    let (failure, count) = counts.pop()?;
    let second = counts.pop().map(|(failure, count)| format!(", and {count} with {failure:?}"));
    Some(format!("{count} ended with {failure:?}{}", second.unwrap_or_default()))
}

/// Says what to do if too few operations succeeded, of this kind or of any kind. Begins with a space.
fn remedy(history: &History, kind: Option<CallKind>) -> String {
    match commonest_failure(history, |call| kind.is_none_or(|kind| kind == call.kind())) {
        Some(failure) => {
            format!(" ({failure}: see the nodes' logs, and try `tribunal doctor` with the system)")
        }
        None => " (raise --time-limit or --rate)".to_owned(),
    }
}

/// Returns the name of a custom operation.
fn custom_name(call: &Call) -> Option<String> {
    match CallName::of(call) {
        CallName::Own(name) => Some(name),
        _ => None,
    }
}

/// The number of faults of one kind with each result.
#[derive(Default)]
struct FaultCounts {
    installed: usize,
    skipped: usize,
    doubtful: usize,
}

/// What the events of a run cover.
#[derive(Default)]
struct Summary {
    phases: BTreeSet<Phase>,
    /// The number of calls that succeeded in each phase.
    ok: BTreeMap<Phase, usize>,
    /// The kinds of call that succeeded at least once.
    kinds: BTreeSet<CallKind>,
    /// For each key of the final phase, whether an operation on it succeeded there.
    final_keys: BTreeMap<history::Key, bool>,
    faults: BTreeMap<FaultKind, FaultCounts>,
    nodes: BTreeSet<NodeId>,
    /// The nodes that exited unexpectedly and were not started again, with the kind of fault that must be
    /// repaired to start them.
    exited: BTreeMap<NodeId, FaultKind>,
    /// The nodes that a fault stopped and that were not started again.
    stopped: BTreeSet<NodeId>,
    /// The nodes that may exit because of an injected fault, with its kind: its repair starts them again.
    may_exit: BTreeMap<NodeId, FaultKind>,
}

impl Summary {
    fn of(history: &History) -> Summary {
        let mut summary = Summary::default();
        let mut phases = Vec::new();
        for (index, entry) in history.entries().iter().enumerate() {
            match &entry.event {
                Event::Phase(phase) => phases.push((index, *phase)),
                Event::Invoke { node, .. } => {
                    summary.nodes.insert(*node);
                }
                Event::Injected { fault, result } => summary.injected(fault, result),
                Event::Died { node, .. } => {
                    summary.nodes.insert(*node);
                    let by = summary.may_exit.get(node).copied().unwrap_or(FaultKind::Kill);
                    summary.exited.insert(*node, by);
                }
                Event::Inject(fault) => summary.expect_exits(fault),
                Event::Stamped { .. }
                | Event::Complete { .. }
                | Event::Noticed { .. }
                | Event::Violated(_)
                | Event::Step(_)
                | Event::LeftOut => {}
            }
        }

        let spans = fault_spans(history);
        let stopped = spans.iter().filter(|span| {
            span.is_installed()
                && matches!(span.fault, Fault::Kill { .. } | Fault::Terminate { .. } | Fault::Crash { .. })
        });
        summary.stopped = stopped.flat_map(FaultSpan::unrepaired_nodes).collect();
        summary.phases = phases.iter().map(|(_, phase)| *phase).collect();

        for op in history.ops() {
            if op.outcome.is_ok() {
                summary.kinds.insert(op.call.kind());
            }
            let begun = phases.partition_point(|(began, _)| *began <= op.invoked);
            let Some(&(_, phase)) = phases[..begun].last() else { continue };
            // A phase with operations gets an entry, even if none of them succeeded.
            let successes = summary.ok.entry(phase).or_default();
            if op.outcome.is_ok() {
                *successes += 1;
            }
            if phase == Phase::Final
                && let Some(key) = op.call.key()
            {
                *summary.final_keys.entry(key).or_default() |= op.outcome.is_ok();
            }
        }
        summary
    }

    /// Records the nodes that may exit because of this fault.
    fn expect_exits(&mut self, fault: &Fault) {
        if let Some((_, nodes)) = expected_exits(fault) {
            self.may_exit.extend(nodes.iter().map(|node| (*node, fault.kind())));
        }
    }

    /// Records the result of a fault or a repair: which nodes exist, the counts, and which nodes run again.
    fn injected(&mut self, fault: &Fault, result: &Injection) {
        if let Fault::Kill { nodes }
        | Fault::Terminate { nodes }
        | Fault::Crash { nodes, .. }
        | Fault::Start { nodes } = fault
        {
            self.nodes.extend(nodes);
        }
        let is_installed = matches!(result, Injection::Installed(_));
        if is_installed && let Fault::Members { join, leave } = fault {
            self.nodes.extend(join);
            self.nodes.retain(|node| !leave.contains(node));
        }

        let kind = fault.kind();
        if !fault.is_repair() {
            let counts = self.faults.entry(kind).or_default();
            match result {
                Injection::Installed(_) => counts.installed += 1,
                Injection::Skipped(_) => counts.skipped += 1,
                Injection::Doubtful(_) => counts.doubtful += 1,
            }
        }

        match fault {
            Fault::Start { nodes } if is_installed => self.exited.retain(|node, _| !nodes.contains(node)),
            // These repairs start every node that is down.
            Fault::Repair { kind: FaultKind::Kill | FaultKind::Crash } if is_installed => self.exited.clear(),
            Fault::Repair { kind } if is_installed => self.exited.retain(|_, by| by != kind),
            _ => {}
        }
    }

    fn is_down(&self, node: NodeId) -> bool {
        self.exited.contains_key(&node) || self.stopped.contains(&node)
    }

    fn installed_faults(&self) -> usize {
        self.faults.values().map(|counts| counts.installed).sum()
    }

    fn count(&self, phase: Phase) -> usize {
        self.ok.get(&phase).copied().unwrap_or(0)
    }
}

impl Coverage {
    /// Returns the reasons why the run is no evidence, the most important first.
    fn unknown_reasons(&self, history: &History, summary: &Summary) -> Vec<String> {
        let mut unknown_reasons = Vec::new();
        if !summary.phases.contains(&Phase::Main) {
            unknown_reasons.push("the run never began: there is no main phase".to_owned());
            return unknown_reasons;
        }
        if !summary.nodes.is_empty() && summary.nodes.iter().all(|node| summary.is_down(*node)) {
            // The history names only the nodes that got a call or a fault, so the cluster may have more.
            let names: Vec<String> = summary.nodes.iter().map(NodeId::to_string).collect();
            unknown_reasons.push(match &names[..] {
                [only] => format!("{only} was down and was not started again, and no other node got a call"),
                _ => format!("{} were all down and were not started again", names.join(", ")),
            });
        }
        match summary.count(Phase::Main) {
            0 => {
                unknown_reasons.push(format!("nothing succeeded in the main phase{}", remedy(history, None)))
            }
            few if few < MIN_SUCCESSES => unknown_reasons.push(format!(
                "only {few} {} succeeded in the main phase; at least {MIN_SUCCESSES} are needed{}",
                if few == 1 { "call" } else { "calls" },
                remedy(history, None)
            )),
            _ => {}
        }
        for kind in self.calls.iter().filter(|kind| !summary.kinds.contains(kind)) {
            let remedy = if summary.count(Phase::Main) < MIN_SUCCESSES {
                String::new()
            } else {
                remedy(history, Some(*kind))
            };
            unknown_reasons.push(format!("no {kind} operation succeeded{remedy}"));
        }
        self.check_final_phase(summary, &mut unknown_reasons);
        unknown_reasons
    }

    fn check_final_phase(&self, summary: &Summary, unknown_reasons: &mut Vec<String>) {
        let failed: Vec<_> = summary.final_keys.iter().filter(|(_, succeeded)| !**succeeded).collect();
        if !summary.phases.contains(&Phase::Done) {
            unknown_reasons.push(ENDED_EARLY.to_owned());
        } else if !summary.phases.contains(&Phase::Final) {
            unknown_reasons.push("there was no final phase, so the final state was not read".to_owned());
        } else if !summary.ok.contains_key(&Phase::Final) {
            unknown_reasons.push("nothing succeeded in the final phase, which had no operations".to_owned());
        } else if summary.count(Phase::Final) == 0 {
            unknown_reasons.push(format!(
                "nothing succeeded in the final phase, so the final state was not read{NOT_RECOVERED}"
            ));
        } else if let Some((key, _)) = failed.first() {
            unknown_reasons.push(format!(
                "no operation succeeded in the final phase on {} of {} keys, such as {key}{NOT_RECOVERED}",
                failed.len(),
                summary.final_keys.len()
            ));
        }
    }
}

/// The coverage of a run whose operations are not counted, such as one of a test suite. It is unknown if the
/// run has ended early.
#[derive(Debug, Clone)]
pub struct Completion;

impl Checker for Completion {
    fn name(&self) -> &'static str {
        "coverage"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let summary = Summary::of(history);
        if !summary.phases.contains(&Phase::Done) {
            return Report::unknown(self.name(), ENDED_EARLY);
        }
        let made = summary.installed_faults();
        let faults = if made == 1 { "fault" } else { "faults" };
        Report::valid(self.name(), format!("{made} {faults}"))
    }
}

/// Checks that each of these operations of the user ([`Call::own`]) has succeeded, and not only as a rare
/// exception. Returns unknown if not.
#[derive(Debug, Clone)]
pub struct EachSucceeds(pub Vec<String>);

impl Checker for EachSucceeds {
    fn name(&self) -> &'static str {
        "operations"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut successes: BTreeMap<String, usize> = self.0.iter().map(|name| (name.clone(), 0)).collect();
        for name in history.ops().filter(|op| op.outcome.is_ok()).filter_map(|op| custom_name(op.call)) {
            *successes.entry(name).or_default() += 1;
        }
        let reason = successes.iter().find(|(_, count)| **count == 0).map(|(missing, _)| {
            let failure = commonest_failure(history, |call| custom_name(call).as_ref() == Some(missing));
            format!(
                "no {missing} succeeded ({})",
                failure.as_deref().unwrap_or("raise --time-limit or its weight")
            )
        });
        let reason = reason.or_else(|| hardly_succeeded(history));
        let counts: Vec<String> = successes.iter().map(|(name, count)| format!("{count} {name}")).collect();
        Report::conclude(self.name(), Vec::new(), reason, format!("successes: {}", counts.join(", ")))
    }
}

impl Checker for Coverage {
    fn name(&self) -> &'static str {
        "coverage"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let summary = Summary::of(history);
        let mut unknown_reasons = self.unknown_reasons(history, &summary);
        if let Some(reason) = Monitor::of(history).overload() {
            unknown_reasons.push(reason);
        }

        let main = summary.count(Phase::Main);
        let last = summary.count(Phase::Final);
        let mut report = if unknown_reasons.is_empty() {
            let made = summary.installed_faults();
            let faults = if made == 1 { "fault" } else { "faults" };
            let successes = if last == 1 { "success" } else { "successes" };
            Report::valid(
                self.name(),
                format!("{main} successes in the main phase, {made} {faults}, {last} final {successes}"),
            )
        } else {
            Report::unknown(self.name(), unknown_reasons.join("; "))
        };
        report =
            report.measure("successes in the main phase", main).measure("successes in the final phase", last);
        for (kind, FaultCounts { installed, skipped, doubtful }) in &summary.faults {
            let name = format!("{kind} faults");
            report =
                report.measure(&name, format!("{installed} made, {skipped} skipped, {doubtful} doubtful"));
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::installed;
    use history::{Call, Key, Outcome, ProcessId, Reply, Time, UnknownReason};

    /// Builds the history of a run step by step.
    #[derive(Clone)]
    struct Run {
        history: History,
        process: u32,
    }

    impl Run {
        fn new() -> Run {
            Run { history: History::new(), process: 0 }
        }

        fn event(mut self, event: Event) -> Run {
            self.history.push(Time(self.history.len() as u64), event).unwrap();
            self
        }

        fn phase(self, phase: Phase) -> Run {
            self.event(Event::Phase(phase))
        }

        fn read(mut self, key: u64, ok: bool) -> Run {
            self.process += 1;
            let process = ProcessId(self.process);
            let node = NodeId(1 + (self.process % 3) as u16);
            let outcome = match ok {
                true => Outcome::Ok(Reply::Read(None)),
                false => Outcome::Unknown(UnknownReason::Timeout),
            };
            let run = self.event(Event::Invoke { process, node, call: Call::Read { key: Key(key) } });
            run.event(Event::Complete { process, outcome })
        }

        fn reads(self, count: usize) -> Run {
            (0..count).fold(self, |run, i| run.read(i as u64, true))
        }

        fn fault(self, fault: Fault, result: Injection) -> Run {
            self.event(Event::Injected { fault: Box::new(fault), result: Box::new(result) })
        }

        fn good_end(self) -> Run {
            self.phase(Phase::Heal).phase(Phase::Final).reads(3).phase(Phase::Done)
        }

        fn checked(&self) -> (Verdict, String) {
            let coverage = Coverage { calls: vec![CallKind::Read] };
            let report = coverage.report(&self.history);
            (report.verdict, report.summary)
        }

        fn assert_unknown(&self, why: &str) {
            let (verdict, summary) = self.checked();
            assert_eq!(verdict, Verdict::Unknown);
            assert!(summary.contains(why), "{summary}");
        }
    }

    fn main() -> Run {
        Run::new().phase(Phase::Main)
    }

    #[test]
    fn an_ordinary_run_is_valid() {
        assert_eq!(main().reads(10).good_end().checked().0, Verdict::Valid);
        let kill = Fault::Kill { nodes: vec![NodeId(1)] };
        let run = main().reads(10).fault(kill, installed()).good_end();
        assert_eq!(run.checked().0, Verdict::Valid);
    }

    #[test]
    fn a_run_that_never_began_or_was_interrupted_is_unknown() {
        Run::new().assert_unknown("never began");
        Run::new().reads(20).assert_unknown("never began");
        main().reads(20).assert_unknown("ended early");
        main().reads(20).phase(Phase::Heal).phase(Phase::Final).reads(3).assert_unknown("ended early");
        main().reads(20).phase(Phase::Done).assert_unknown("no final phase");
    }

    #[test]
    fn too_few_successes_are_unknown() {
        main().read(0, false).good_end().assert_unknown("nothing succeeded in the main phase");
        let timeout = Outcome::Unknown(UnknownReason::Timeout);
        main()
            .read(0, false)
            .read(1, false)
            .good_end()
            .assert_unknown(&format!("2 ended with \"{timeout}\""));
        main().reads(9).good_end().assert_unknown("only 9 calls");
        assert_eq!(main().reads(10).read(3, false).good_end().checked().0, Verdict::Valid);
    }

    #[test]
    fn every_kind_of_call_must_succeed() {
        let run = main().reads(20).good_end();
        let coverage = Coverage { calls: vec![CallKind::Read, CallKind::Cas] };
        let report = coverage.report(&run.history);
        assert_eq!(
            (report.verdict, report.summary.as_str()),
            (Verdict::Unknown, "no cas operation succeeded (raise --time-limit or --rate)")
        );
    }

    #[test]
    fn every_key_of_the_final_phase_needs_a_success() {
        let end = main().reads(20).phase(Phase::Heal).phase(Phase::Final);
        end.clone().phase(Phase::Done).assert_unknown("nothing succeeded in the final phase");
        end.clone().read(0, true).read(7, false).phase(Phase::Done).assert_unknown("on 1 of 2 keys");
        let again = end.read(7, false).read(7, true).phase(Phase::Done);
        assert_eq!(again.checked().0, Verdict::Valid);
    }

    #[test]
    fn nodes_that_were_started_again_run_whatever_was_reported_first() {
        let nodes = || NodeId::all(3);
        let end = Fault::Terminate { nodes: nodes() };
        let repair = |kind| Fault::Repair { kind };
        let order = |fault: &Fault| Event::Inject(Box::new(fault.clone()));
        let run = main().reads(20).event(order(&end)).event(order(&repair(FaultKind::Kill)));
        let run = run.fault(repair(FaultKind::Kill), installed()).fault(end, installed());
        assert_eq!(run.good_end().checked().0, Verdict::Valid);
        // The first of two repairs starts all nodes, and the second finds them running.
        let crash = Fault::Crash { nodes: nodes(), unsynced: None };
        let run = main().reads(20).fault(crash, installed()).fault(repair(FaultKind::Kill), installed());
        let idle = Injection::Skipped("n1 runs already".to_owned());
        let run = run.fault(repair(FaultKind::Crash), idle);
        assert_eq!(run.good_end().checked().0, Verdict::Valid);
    }

    #[test]
    fn all_nodes_killed_and_never_started_again_is_unknown() {
        let nodes = || NodeId::all(3);
        for end in [Fault::Kill { nodes: nodes() }, Fault::Terminate { nodes: nodes() }] {
            let run = main().reads(20).fault(end, installed());
            let failed = run.clone().phase(Phase::Final).read(0, false).phase(Phase::Done);
            failed.assert_unknown("n1, n2, n3 were all down");
            let repair = Fault::Repair { kind: FaultKind::Kill };
            assert_eq!(run.fault(repair, installed()).good_end().checked().0, Verdict::Valid);
        }
    }
}
