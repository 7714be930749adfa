//! What the runs of a regression test must show, because the stored run has shown it.
//!
//! A run without the anomaly proves a fix only if it has exercised the same behaviour: a system that refuses
//! every read has no stale reads either. So [`Needed`] collects *witnesses* from the stored run, such as "a
//! read of this key succeeded after the fault". Each run that passes removes the witnesses that it has shown.
//! A witness that remains is a reason not to trust the result.

use super::tally::Miss;
use checkers::own_model::{Answer, Request, Role};
use checkers::{Anomaly, Report, Verdict, own_model};
use history::{Call, CallName, Event, FailReason, History, Key, Mop, Op, Outcome, Phase};
use runner::check::fault_results::{FaultResult, fault_attempts};
use runner::check::promises::{self, measures};
use runner::check::rules::{self, SuiteLog};
use runner::check::scenario::Remark;
use runner::check::stalls;
use runner::spec::faults::strikes;
use runner::store::run_directory::TestFile;
use std::collections::{BTreeMap, BTreeSet};

/// A run without an anomaly.
pub struct Passed {
    pub history: History,
    pub reports: Vec<Report>,
    /// The log of the suite that has found the bug, if one has.
    pub suite: Option<SuiteLog>,
    /// The step of its scenario that has not come about.
    pub stuck: Option<Remark>,
}

/// Something that has happened in the stored run, and must happen in some run of the test.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Witness {
    /// The checker that has found the anomaly has reached a verdict.
    Verdict,
    /// A read of this key, or of any key, was executed. If a fault preceded the reads of the anomaly, only
    /// reads after the first fault count.
    Read(Option<Key>),
    FinalRead,
    Write,
    Custom(String),
    /// A serial execution has left one of these values in a field of an API, which is not masked.
    Field(String, BTreeSet<Vec<String>>),
    /// Data was compared across a fault of this kind, or operations have met one.
    TestedFault(String),
}

/// The evidence that the runs of a regression test still have to provide.
#[derive(Clone)]
pub struct Needed {
    checker: String,
    /// Whether the checker is a custom check or the checker of an API. A run then counts only if that checker
    /// has found it valid.
    is_always_needed: bool,
    /// The faults that a run must have applied in order to count. The flag says whether the fault must have
    /// been installed, and not merely have been doubtful.
    faults: BTreeMap<String, bool>,
    /// The test that has failed, and the number of tests that its suite has executed.
    test: Option<(String, u32)>,
    witnesses: BTreeSet<Witness>,
    /// Whether a correct system may stop after these faults, so that a read need not succeed after them.
    may_stop: bool,
    /// Whether a fault has preceded the reads of the anomaly.
    reads_follow_fault: bool,
}

impl Needed {
    /// Returns what a stored run with these reports has shown. `found` is the report with its anomaly.
    pub fn of(file: &TestFile, history: &History, reports: &[Report], found: &Report) -> Needed {
        let is_api = found.checker == own_model::NAME;
        let anomaly = found.anomalies.first();
        let in_anomaly: Vec<Op<'_>> =
            history.ops().filter(|op| anomaly.is_some_and(|anomaly| has_op(anomaly, op))).collect();

        let mut witnesses = BTreeSet::from([Witness::Verdict]);
        if is_api {
            let name = anomaly.map_or("", |anomaly| &anomaly.name);
            for (field, values) in own_model::compared_fields(history) {
                if name.ends_with(&format!(" in {}", field.trim_end())) {
                    witnesses.insert(Witness::Field(field, values));
                }
            }
            let writes = in_anomaly
                .iter()
                .filter(|op| Request::of(op.call).is_some_and(|request| request.role == Role::Setup));
            witnesses.extend(writes.flat_map(answers_of_op));
        } else {
            witnesses.extend(
                answers(history, 0).into_iter().filter(|answer| !matches!(answer, Witness::Read(Some(_)))),
            );
            witnesses.extend(in_anomaly.iter().flat_map(answers_of_op));
        }
        witnesses.extend(tested_faults(reports));

        let faults = applied_faults(history);
        let executed = measures(found, rules::EXECUTED).find_map(|count| count.parse().ok()).unwrap_or(0);
        let first_fault = first_fault(history);
        let mut reads = in_anomaly.iter().filter(|op| is_executed(op) && op.call.is_read());
        Needed {
            checker: found.checker.clone(),
            is_always_needed: is_api || file.application.checks.contains(&found.checker),
            test: anomaly
                .and_then(|anomaly| rules::failed_test(&anomaly.name))
                .map(|test| (test.to_owned(), executed)),
            witnesses,
            may_stop: fault_attempts(history).iter().any(|fault| ["damage", "disk"].contains(&fault.label())),
            reads_follow_fault: first_fault.is_some_and(|fault| reads.any(|op| op.invoked > fault)),
            faults,
        }
    }

    pub fn checker(&self) -> &str {
        &self.checker
    }

    /// Returns why the situation of the stored run has not come about in a run.
    pub fn miss(&self, run: &Passed) -> Option<Miss> {
        match run.stall() {
            Some(why) if !self.may_stop => Some(Miss::Stall(why.to_owned())),
            _ => self.why_untested(run).map(Miss::Chance),
        }
    }

    /// Returns why a run has not tested the bug.
    pub fn why_untested(&self, run: &Passed) -> Option<String> {
        let applied = applied_faults(&run.history);
        for (fault, is_certain) in &self.faults {
            match applied.get(fault) {
                None => return Some(format!("{fault} could not be applied")),
                Some(false) if *is_certain => return Some(format!("{fault} had no certain effect")),
                Some(_) => {}
            }
        }
        if !self.is_always_needed {
            return None;
        }

        let name = &self.checker;
        match run.report(name) {
            None => Some(format!("there was no check {name:?}")),
            Some(report) if report.verdict == Verdict::Valid => self.why_test_is_missing(run.suite.as_ref()?),
            Some(report) => Some(format!("the check {name:?} was undecided: {}", report.summary)),
        }
    }

    /// Returns why a suite that has passed may not have passed the test that has shown the bug.
    fn why_test_is_missing(&self, suite: &SuiteLog) -> Option<String> {
        let (test, executed) = self.test.as_ref()?;
        let last = suite.recovery.as_ref();
        let passed = last.map(|pass| &pass.passed).filter(|passed| !passed.is_empty());
        if suite.has_set_aside(test) {
            return Some(format!("{test} was set aside, because it fails without faults or on leftovers"));
        }
        if let Some(passed) = passed {
            return (!passed.contains(test)).then(|| format!("{test} was not among the tests that passed"));
        }

        let now = suite.baseline.ending?.executed;
        if now < *executed {
            return Some(format!(
                "the suite ran only {now} of once {executed} tests, perhaps without {test}; let the runner name each test, as with -v"
            ));
        }
        None
    }

    /// Removes the witnesses that a run with the faults has shown.
    pub fn remove_shown(&mut self, run: &Passed) {
        let since = if self.reads_follow_fault { first_fault(&run.history).unwrap_or(0) } else { 0 };
        let mut shown = answers(&run.history, since);
        shown.extend(tested_faults(&run.reports));
        if run.report(&self.checker).is_none_or(|report| report.verdict == Verdict::Valid) {
            shown.insert(Witness::Verdict);
        }
        let is_api = self.checker == own_model::NAME;
        let fields = if is_api { own_model::compared_fields(&run.history) } else { BTreeMap::new() };
        self.witnesses.retain(|witness| match witness {
            Witness::Field(field, values) => fields.get(field).is_none_or(|now| now.is_disjoint(values)),
            _ => !shown.contains(witness),
        });
    }

    /// Returns whether a fixed system may fail to show this witness in every run with the faults.
    fn may_be_refused(&self, witness: &Witness) -> bool {
        match witness {
            Witness::Write | Witness::Custom(_) | Witness::Verdict => true,
            Witness::Read(_) | Witness::TestedFault(_) => self.may_stop,
            Witness::FinalRead | Witness::Field(..) => false,
        }
    }

    pub fn may_be_shown_without_faults(&self) -> bool {
        self.witnesses.iter().any(|witness| self.may_be_refused(witness))
    }

    /// Removes the witnesses that a run without faults has shown, but only those that a fixed system may
    /// refuse under faults. No such run can show a `TestedFault`, so that witness is dropped if the system
    /// may stop.
    pub fn remove_shown_without_faults(&mut self, run: &Passed) {
        let mut rest = self.clone();
        rest.remove_shown(run);
        rest.witnesses.retain(|witness| !matches!(witness, Witness::TestedFault(_)));

        let mut witnesses = std::mem::take(&mut self.witnesses);
        witnesses.retain(|witness| !self.may_be_refused(witness) || rest.witnesses.contains(witness));
        self.witnesses = witnesses;
    }

    /// Describes the first thing that no run has shown.
    pub fn first(&self) -> Option<String> {
        let when = if self.reads_follow_fault { " after the fault" } else { "" };
        Some(match self.witnesses.first()? {
            Witness::Verdict => format!("the checker {} had nothing to compare", self.checker),
            Witness::Read(None) => format!("no read succeeds any more{when}"),
            Witness::Read(Some(key)) => format!("no read of {key} succeeds any more{when}"),
            Witness::FinalRead => "no final read succeeds any more".to_owned(),
            Witness::Write => "no write succeeds any more".to_owned(),
            Witness::Custom(name) => format!("no {name} succeeds any more"),
            Witness::Field(field, _) => {
                format!(
                    "{} is not read any more, or not compared, or serial requests leave other values in it",
                    field.trim_end()
                )
            }
            Witness::TestedFault(kind) => format!("no data was compared across the {kind}"),
        })
    }
}

impl Passed {
    fn report(&self, checker: &str) -> Option<&Report> {
        self.reports.iter().find(|report| report.checker == checker)
    }

    /// Returns how the system has stopped working, if the run cannot rule out that it has.
    pub fn stall(&self) -> Option<&str> {
        let report = self.report(stalls::NAME)?;
        if report.verdict == Verdict::Valid { None } else { Some(&report.summary) }
    }

    /// Returns whether an operation of the final phase has succeeded on each key that it has tried.
    pub fn has_read_back(&self) -> bool {
        let Some(begin) = self.history.began(Phase::Final) else { return true };
        let mut is_read = BTreeMap::<Option<Key>, bool>::new();
        for op in self.history.ops().filter(|op| self.history.entries()[op.invoked].time >= begin) {
            *is_read.entry(op.call.key()).or_default() |= is_executed(&op);
        }
        is_read.values().all(|is_read| *is_read)
    }

    /// Returns the evidence that the system has recovered in a control run, which has made these `writes`
    /// after its repairs.
    pub fn recovery(&self, writes: &[Call]) -> Result<String, String> {
        if let Some(why) = self.stall().or(promises::why_not_recovered(&self.reports)) {
            return Err(why.to_owned());
        }
        let mut last = self.history.ops().filter(|op| writes.contains(op.call)).collect::<Vec<_>>();
        last.drain(..last.len().saturating_sub(writes.len()));
        match last.last() {
            Some(op) if !last.iter().any(|op| op.outcome.is_ok()) => Err(format!(
                "after the repair, \"{}\" ends with \"{:.300}\"",
                op.call,
                op.outcome.to_string()
            )),
            _ => Ok("in a control run".to_owned()),
        }
    }
}

fn has_op(anomaly: &Anomaly, op: &Op<'_>) -> bool {
    anomaly.events.contains(&op.invoked) || op.completed.is_some_and(|event| anomaly.events.contains(&event))
}

fn first_fault(history: &History) -> Option<usize> {
    history.entries().iter().position(|entry| matches!(entry.event, Event::Inject(_)))
}

/// Returns the kinds of the faults of a run that were not skipped, and the places that its strikes have hit.
/// The flag says whether the fault had a certain effect at least once.
fn applied_faults(history: &History) -> BTreeMap<String, bool> {
    let mut applied = BTreeMap::<String, bool>::new();
    for attempt in fault_attempts(history).iter().filter(|attempt| attempt.result != FaultResult::Skipped) {
        let is_certain = applied.entry(format!("the fault {}", attempt.label())).or_default();
        *is_certain |= attempt.result == FaultResult::Installed;
    }
    for strike in strikes::recorded(history) {
        applied.insert(format!("a strike at {}", strike.at.place), false);
    }
    applied
}

fn tested_faults(reports: &[Report]) -> impl Iterator<Item = Witness> {
    let tested = promises::fault_evidence(reports).into_iter().filter(|(_, is_tested)| *is_tested);
    tested.map(|(kind, _)| Witness::TestedFault(kind))
}

/// Returns the operations that the system has executed in a run. Reads count only after the event `since`.
fn answers(history: &History, since: usize) -> BTreeSet<Witness> {
    let final_phase = history.began(Phase::Final);
    let mut answers = BTreeSet::new();
    for op in history.ops().filter(is_executed) {
        if final_phase.is_some_and(|begin| history.entries()[op.invoked].time >= begin) {
            answers.insert(Witness::FinalRead);
        }
        let counts = answers_of_op(&op).into_iter();
        answers.extend(counts.filter(|answer| op.invoked >= since || !matches!(answer, Witness::Read(_))));
    }
    answers
}

fn is_executed(op: &Op<'_>) -> bool {
    if Request::of(op.call).is_some() {
        return Answer::of(op.outcome).is_some_and(|answer| answer.is_success());
    }
    op.outcome.is_ok()
        || matches!((op.call, op.outcome), (Call::Cas { .. }, Outcome::Fail(FailReason::Mismatch { .. })))
}

/// Returns the witnesses that an operation provides; none if the system has not executed it.
fn answers_of_op(op: &Op<'_>) -> Vec<Witness> {
    if !is_executed(op) {
        return Vec::new();
    }
    if let CallName::Own(name) = CallName::of(op.call) {
        return vec![Witness::Custom(name)];
    }

    let mut answers = vec![if op.call.is_read() { Witness::Read(None) } else { Witness::Write }];
    match op.call {
        Call::Txn { mops } => {
            for step in mops {
                if let Mop::Read { key } = step {
                    answers.push(Witness::Read(Some(*key)));
                }
            }
        }
        Call::Cas { key, .. } => answers.push(Witness::Read(Some(*key))),
        call if call.is_read() => answers.push(Witness::Read(call.key())),
        _ => {}
    }
    answers
}
