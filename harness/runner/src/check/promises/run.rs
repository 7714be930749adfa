//! The promises of one run: one for each checker and custom check, for its progress, for each step of its
//! scenario, and for each of its faults.
//!
//! The [`Demands`] give the list, and the run only answers it. So a fault that was never injected, or a step
//! that was never reached, is not tested.

use super::demands::{Choice, Demands};
use super::faults::{self, CustomSuccesses};
use super::{NAME, Promises, Standing, measures};
use crate::check::scenario::Course;
use crate::check::stalls;
use checkers::coverage::ended_early;
use checkers::own_model::{NOT_RECOVERED, RECOVERED};
use checkers::transactions::atomicity::BLOCKING_NOT_TESTED;
use checkers::{Checker, FaultSpan, Report, UnexpectedExits, Verdict, fault_spans, own_model};
use history::History;
use std::collections::BTreeMap;

/// The names of the measures with a kind of fault that took effect, and that has its evidence or lacks it.
pub(super) const WITH_EVIDENCE: &str = "with evidence";
pub(super) const WITHOUT_EVIDENCE: &str = "without evidence";

/// How the statement of a fault begins, as in "tolerates kill".
pub const OF_FAULT: &str = "tolerates ";
/// How the statement of a step begins, as in "step in line 3, `kill:n1`".
pub const OF_STEP: &str = "step in line ";

/// Returns a promise for each of these reports, under the name of its checker.
pub fn of_reports(reports: &[Report]) -> Promises {
    let mut promises = Promises::default();
    for report in reports {
        let summary = report.summary.clone();
        let standing = match report.verdict {
            Verdict::Valid => Standing::Held(summary),
            Verdict::Invalid => Standing::Violated(summary),
            Verdict::Unknown => Standing::NotTested(summary),
        };
        promises.add(&report.checker, standing);
        for why in measures(report, BLOCKING_NOT_TESTED) {
            promises.leave_out("blocking", why);
        }
    }
    promises
}

/// Returns the promises of a run. `reports` are those of its checkers, and `course` is how far it has
/// followed its scenario.
///
/// Appends the report [`NAME`] with the evidence for the faults, which sweeps and regression tests read. With
/// it, the worst verdict of the reports is that of the promises.
pub fn of_run(
    history: &History,
    reports: &mut Vec<Report>,
    demands: &Demands,
    course: Option<&Course>,
) -> Promises {
    let mut promises = of_reports(reports);
    if demands.promised.progress && reports.iter().all(|report| report.checker != stalls::NAME) {
        promises.add(stalls::NAME, progress(history, reports, course).into());
    }
    promises.extend(of_steps(&demands.promised.steps, course));

    let spans = fault_spans(history);
    let evidence = faults::evidence(history, &spans, reports, demands);
    let mut of_faults = of_faults(history, &spans, &evidence, demands);
    let mut obstacles = Vec::new();
    if !evidence.is_empty() {
        for (statement, evidence) in recovery(history, &spans, reports, demands) {
            if let Err(why) = &evidence {
                obstacles.push(why.clone());
            }
            if demands.recovery && !ended_early(history) {
                of_faults.add(statement, evidence.into());
            }
        }
    }

    let mut report = match of_faults.missing() {
        Some(why) => Report::unknown(NAME, why),
        None => Report::valid(NAME, "each promised fault was tested"),
    };
    for why in obstacles {
        report = report.measure(NOT_RECOVERED, why);
    }
    for (kind, found) in &evidence {
        report = report.measure(if found.is_ok() { WITH_EVIDENCE } else { WITHOUT_EVIDENCE }, kind);
    }
    if !evidence.is_empty() || !of_faults.is_empty() {
        reports.push(report);
    }

    // A run does not show which of its faults have caused a violation, so none of them has held.
    if promises.verdict() == Verdict::Invalid {
        of_faults.withdraw_held("the run has a violation; `tribunal shrink` finds the faults that it needs");
    }
    promises.extend(of_faults);
    leave_out(&mut promises, demands);
    promises
}

/// Returns the evidence for the progress of a run that has no report of a stall, or what is missing.
fn progress(history: &History, reports: &[Report], course: Option<&Course>) -> Result<String, String> {
    if ended_early(history) {
        Err("the run ended early; let it finish".to_owned())
    } else if reports.iter().any(|report| report.verdict == Verdict::Invalid) {
        Err("the run has a violation".to_owned())
    } else if course.is_some_and(|course| course.stuck.is_some()) {
        Err("the scenario has not come to its end".to_owned())
    } else if reports
        .iter()
        .any(|report| report.checker == UnexpectedExits.name() && report.verdict != Verdict::Valid)
    {
        Err("a node has exited; see its log".to_owned())
    } else {
        Ok("no kind of call was stuck on any node or key".to_owned())
    }
}

/// Returns a promise for each step of a scenario. `steps` has their texts by the numbers of their lines.
fn of_steps(steps: &BTreeMap<usize, String>, course: Option<&Course>) -> Promises {
    let unrecorded = Course::default();
    let course = course.unwrap_or(&unrecorded);
    let mut promises = Promises::default();
    for (index, (line, text)) in steps.iter().enumerate() {
        let standing = if let Some(remark) = course.violated.iter().find(|remark| remark.line == *line) {
            Standing::Violated(remark.what.clone())
        } else if let Some(remark) = course.stuck.as_ref().filter(|remark| remark.line == *line) {
            Standing::NotTested(remark.what.clone())
        } else if index < course.taken {
            Standing::Held("it happened".to_owned())
        } else {
            Standing::NotTested("the run ended before this step".to_owned())
        };
        promises.add(format!("{OF_STEP}{line}, `{text}`"), standing);
    }
    promises
}

/// Returns the promises about faults. `evidence` has an entry for each kind that took effect.
fn of_faults(
    history: &History,
    spans: &[FaultSpan<'_>],
    evidence: &BTreeMap<&str, Result<String, String>>,
    demands: &Demands,
) -> Promises {
    // A strike, or a fault that was injected by hand, is in no plan.
    let mut kinds: Vec<&str> = demands.faults.iter().map(String::as_str).collect();
    for kind in evidence.keys() {
        if !kinds.contains(kind) {
            kinds.push(kind);
        }
    }

    let mut promises = Promises::default();
    for kind in kinds {
        let is_planned = demands.faults.iter().any(|planned| planned == kind);
        let is_promised = is_planned
            && matches!(demands.choice, Choice::User | Choice::Scenario)
            && !faults::is_only_an_aid(kind, history, spans, demands);
        let found = match evidence.get(kind) {
            None => Err(faults::why_without_effect(history, spans, kind, demands.choice)),
            Some(Err(_))
                if demands.choice == Choice::Scenario && !faults::is_hollow(kind, spans, demands) =>
            {
                Ok("it took effect as a step of the scenario".to_owned())
            }
            Some(found) => found.clone(),
        };
        match found {
            Err(why) if !is_promised => promises.leave_out(kind, why),
            found => promises.add(format!("{OF_FAULT}{kind}"), found.into()),
        }
    }

    let advice = match demands.choice {
        Choice::Scenario => "",
        _ => "; raise --time-limit, or test it alone with --nemesis",
    };
    for variant in faults::variants_without_effect(spans, demands) {
        promises.leave_out(variant, format!("this variant never took effect{advice}"));
    }
    for (kind, why) in &demands.promised.unplanned_faults {
        promises.add(format!("{OF_FAULT}{kind}"), Standing::NotTested(why.clone()));
    }
    if demands.choice == Choice::Suite && !demands.faults.is_empty() && evidence.is_empty() {
        let why = "no fault has taken effect; raise --time-limit, or choose others with --nemesis";
        promises.add(format!("{OF_FAULT}faults"), Standing::NotTested(why.to_owned()));
    }
    promises
}

/// Names the faults and the guarantees that are no promises of this run.
fn leave_out(promises: &mut Promises, demands: &Demands) {
    let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (kind, why) in &demands.left_out {
        if !demands.promised.unplanned_faults.contains_key(kind.name()) {
            by_reason.entry(why).or_default().push(kind.name());
        }
    }
    for (why, kinds) in by_reason {
        promises.leave_out(kinds.join(", "), why);
    }

    let others = &demands.promised.other_guarantees;
    if !others.is_empty() {
        promises
            .leave_out(others.join(", "), "a test has one workload; `tribunal sweep` tests all guarantees");
    }
}

/// Returns the statements that what has worked before the faults works again, each with its evidence or with
/// what is missing. For built-in operations, the checker `coverage` demands the final reads, and the check of
/// the recovery tries the writes.
fn recovery(
    history: &History,
    spans: &[FaultSpan<'_>],
    reports: &[Report],
    demands: &Demands,
) -> Vec<(&'static str, Result<String, String>)> {
    let mut statements = Vec::new();
    let mut is_api = false;
    for report in reports {
        is_api |= report.checker == own_model::NAME;
        let statement = if report.checker == own_model::NAME {
            "writes to new data work again"
        } else {
            "the tests pass again"
        };
        statements.extend(measures(report, RECOVERED).map(|evidence| (statement, Ok(evidence.to_owned()))));
        statements.extend(measures(report, NOT_RECOVERED).map(|why| (statement, Err(why.to_owned()))));
    }
    if is_api || !demands.has_custom_operations {
        return statements;
    }

    let successes = CustomSuccesses::of(history, spans);
    if successes.names.is_empty() {
        return statements;
    }
    let evidence = if let Some(name) = successes.names.difference(&successes.names_again).next() {
        Err(format!("no {name} has succeeded since the last fault; see the nodes' logs"))
    } else if let Some(node) = successes.lacking_node() {
        Err(format!("no operation has succeeded through {node} since the last fault; see its log"))
    } else {
        let names: Vec<String> = successes.names.into_iter().collect();
        Ok(format!("{} succeeded after the last repair", names.join(", ")))
    };
    statements.push(("the operations work again", evidence));
    statements
}

/// Returns why a run with these reports has not shown that its system recovers, even if that was not
/// demanded.
pub fn why_not_recovered(reports: &[Report]) -> Option<&str> {
    let report = reports.iter().find(|report| report.checker == NAME)?;
    measures(report, NOT_RECOVERED).next()
}
