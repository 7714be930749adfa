//! The claims of one run: that it has tested each of its faults, and that the system has recovered from them.
//!
//! Each kind of fault that took effect needs evidence that it was tested. For a kill or a crash, that is data
//! which was written before the fault and read after it. For other faults, operations that were in progress
//! during the fault suffice. Missing evidence makes the verdict unknown only if the user has asked for that
//! fault, as [`Demands`] records.

use super::faults::{self, CustomSuccesses, Installed};
use super::{DataAcross, NAME, NOT_SHOWN, Promises, SHOWN, Standing, measures};
use crate::store::files;
use crate::store::run_directory::{RunDirectory, TestFile};
use checkers::coverage::ended_early;
use checkers::own_model::{NOT_RECOVERED, RECOVERED};
use checkers::{FaultSpan, Report, fault_spans, own_model};
use history::{FaultKind, History};
use linux::disk::outside::{self, OutsideFile};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The names of the measures with a kind of fault that took effect, and that has its evidence or lacks it.
pub(super) const WITH_EVIDENCE: &str = "with evidence";
pub(super) const WITHOUT_EVIDENCE: &str = "without evidence";

/// What the user has asked a run to show.
#[derive(Debug, Clone, Default)]
pub struct Demands {
    /// The kinds of faults. Those that only the seed has chosen are not among them.
    pub faults: Vec<String>,
    /// Whether the faults were repaired, and the workload could then choose its own calls.
    pub recovery: bool,
    /// Whether the operations are those of the user.
    pub has_custom_operations: bool,
    /// A file outside the data directories that a node has read again after a restart. No fault of a disk has
    /// reached it.
    pub unreachable_file: Option<PathBuf>,
}

impl Demands {
    pub fn of(run: &RunDirectory, test: &TestFile) -> Demands {
        let mut faults = test.application.faults.clone();
        if !test.nemesis_optional {
            faults.extend(test.nemesis.iter().map(FaultKind::to_string));
        }
        // A scenario passes if its steps have happened. It need not read what it has written.
        if test.spec().is_some_and(|spec| spec.scenario.is_some()) {
            faults.clear();
        }
        let outside: Vec<OutsideFile> = files::optional_json(&run.path, outside::FILE).unwrap_or_default();
        Demands {
            faults,
            unreachable_file: outside.into_iter().find(|file| file.is_read_again).map(|file| file.path),
            recovery: test.spec().is_some_and(|spec| !spec.no_heal && spec.operations.is_none()),
            has_custom_operations: test.application.operations.is_some(),
        }
    }
}

/// Returns the report with the claims of a run; `None` if no fault took effect. `reports` are those of its
/// checkers.
pub fn of_run(history: &History, reports: &[Report], demands: &Demands) -> Option<Report> {
    let spans = fault_spans(history);
    let mut kinds: BTreeMap<&str, Installed<'_, '_>> = BTreeMap::new();
    for span in spans.iter().filter(|span| span.is_installed()) {
        let installed =
            kinds.entry(span.fault.kind().name()).or_insert(Installed { history, spans: Vec::new() });
        installed.spans.push(span);
    }
    if kinds.is_empty() {
        return None;
    }

    let mut promises = Promises::default();
    let mut evidence = Vec::new();
    let mut met = Vec::new();
    let of_api = reports.iter().find(|report| report.checker == own_model::NAME);
    for (kind, installed) in &mut kinds {
        installed.spans.sort_by_key(|span| span.requested_at);
        let is_of_disk = [FaultKind::Crash, FaultKind::Disk, FaultKind::Damage]
            .iter()
            .any(|of_disk| of_disk.name() == *kind);
        let tested = match (&demands.unreachable_file, of_api) {
            (Some(file), _) if is_of_disk => Tested::Not(format!(
                "a node keeps data in {}, where this fault does not act; keep it in {{{{ data }}}}",
                file.display()
            )),
            (_, Some(report)) => of_api_across(kind, report),
            (_, None) => of_operations(kind, installed, demands),
        };
        let is_required = demands.faults.iter().any(|demanded| demanded == kind) && !ended_early(history);
        let measure = if matches!(tested, Tested::Not(_)) { WITHOUT_EVIDENCE } else { WITH_EVIDENCE };
        evidence.push((measure, *kind));

        match tested {
            Tested::Across(shown) => promises.add(statement(kind, demands, of_api), Standing::Held(shown)),
            Tested::Not(why) if is_required => {
                promises.add(statement(kind, demands, of_api), Standing::NotTested(why))
            }
            Tested::Not(why) => promises.leave_out(statement(kind, demands, of_api), why),
            Tested::During(count) => met.push(format!("{count} during {kind}")),
            Tested::ByItsChecker => {}
        }
    }
    if !met.is_empty() {
        promises.add("operations have met the faults", Standing::Held(met.join(", ")));
    }

    let mut obstacles = Vec::new();
    for (statement, evidence) in recovery(history, &spans, reports, demands) {
        if let Err(why) = &evidence {
            obstacles.push(why.clone());
        }
        match evidence {
            Err(why) if !demands.recovery || ended_early(history) => promises.leave_out(statement, why),
            evidence => promises.add(statement, evidence.into()),
        }
    }

    let mut report = match promises.missing() {
        Some(why) => Report::unknown(NAME, why),
        None => Report::valid(NAME, "each claim has its evidence"),
    };
    for (label, text) in promises.lines() {
        report = report.measure(if label == "held" { SHOWN } else { NOT_SHOWN }, text);
    }
    for why in obstacles {
        report = report.measure(NOT_RECOVERED, why);
    }
    for (name, kind) in evidence {
        report = report.measure(name, kind);
    }
    Some(report)
}

/// Returns the kinds of faults that took effect in a run with these reports, but were not tested.
pub fn faults_without_evidence(reports: &[Report]) -> Vec<&str> {
    let promises = reports.iter().filter(|report| report.checker == NAME);
    promises.flat_map(|report| measures(report, WITHOUT_EVIDENCE)).collect()
}

/// How a kind of fault was tested.
enum Tested {
    /// Data was written before the fault, and compared after it. The string describes that data.
    Across(String),
    /// The number of operations that were in progress during the fault. That suffices for a fault that does
    /// not stop nodes.
    During(usize),
    /// The report of a suite, or of the experiments that this fault belongs to, says whether it has tested
    /// anything.
    ByItsChecker,
    /// The fault was not tested. The string says what is missing.
    Not(String),
}

/// Returns the sentence that a pass claims for a kind of fault. `of_api` is the report of the checker
/// `own_model`, if the run has one.
fn statement(kind: &str, demands: &Demands, of_api: Option<&Report>) -> String {
    // Only the checks of the user know what the results of custom operations must be.
    if of_api.is_some() {
        // The data of an experiment (its *space*) is compared only after the time `settle`, so a write that
        // is lost at once goes unnoticed.
        format!("data older than `settle` survives {kind}")
    } else if demands.has_custom_operations {
        format!("the checks hold across {kind}")
    } else {
        format!("data survives {kind}")
    }
}

/// Returns how the operations of the history have tested a kind of fault.
fn of_operations(kind: &str, installed: &Installed<'_, '_>, demands: &Demands) -> Tested {
    if demands.has_custom_operations && installed.history.ops().len() == 0 {
        return Tested::ByItsChecker;
    }

    let stops_nodes = [FaultKind::Kill, FaultKind::Crash].iter().any(|stopping| stopping.name() == kind);
    if !stops_nodes || !faults::has_writes(installed.history) {
        let count = installed.operations_during();
        if count > 0 {
            return Tested::During(count);
        }
    }
    match DataAcross::find(installed.history, kind) {
        Some(evidence) => Tested::Across(evidence),
        None => Tested::Not(format!(
            "no data that was written before a {kind} was read after it; let the fault come later, or raise --time-limit or --keys"
        )),
    }
}

/// Returns how a kind of fault was tested, according to the measures in the `report` of the checker
/// `own_model`.
fn of_api_across(kind: &str, report: &Report) -> Tested {
    let mut counts = measures(report, own_model::COMPARED_ACROSS);
    let Some(count) = counts.find_map(|count| count.strip_prefix(kind)?.strip_prefix(": ")) else {
        return Tested::ByItsChecker;
    };
    match (measures(report, own_model::NOT_COMPARED).next(), count) {
        (Some(why), _) => Tested::Not(why.to_owned()),
        (None, "0") => Tested::Not(format!(
            "no data that was written before a {kind} was read after it; leave several times `settle` between faults, as with \
             --nemesis-interval 20s"
        )),
        (None, "1") => Tested::Across("1 space was at rest before it, and compared after it".to_owned()),
        (None, count) => {
            Tested::Across(format!("{count} spaces were at rest before it, and compared after it"))
        }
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
