//! Compares the results of `tribunal compare` with those of an earlier comparison, the *baseline*.
//!
//! The new comparison inherits the load and the scenarios of the baseline. A *cell* is one system in one
//! scenario. A cell has regressed if its verdict has become invalid, or if its best new value of a metric is
//! clearly worse than its worst old one. Each cell of the baseline is a promise of the new comparison, unless
//! its command line leaves out that system or scenario.

use super::measure::{Metric, quantile};
use super::output::number;
use super::plan::{CompareOptions, ComparePlan};
use super::recorded_options::choose_faults;
use super::scenario::{self, NO_FAULT, RANDOM};
use super::{Cell, Comparison, Row, SystemMeasurement};
use checkers::Verdict;
use cluster::HarnessError;
use formats::read_text;
use runner::check::promises::{Promises, Standing};
use runner::report::count::counted;
use runner::spec::command::{has_option, value_of};
use runner::spec::environment::{Environment, ONE_ZONE, without_replaced};
use runner::stored;
use std::path::Path;

/// The share by which a value may be worse than the baseline before it counts.
const TOLERANCE: f64 = 0.05;

/// The options that a comparison takes from its baseline, unless they are given. They describe the load. A
/// baseline may come from a stranger, so it chooses no program, file or host.
const INHERITED: [&str; 14] = [
    "--reads",
    "--workload",
    "--expect",
    "--keys",
    "--key-dist",
    "--ops-per-key",
    "--txn-length",
    "--rate",
    "--concurrency",
    "--timeout",
    "--time-limit",
    "--nodes",
    "--seed",
    "--lease",
];

/// The options that give the random mix faults which a comparison does not inherit.
const UNINHERITED_FAULTS: [&str; 3] = ["--nemesis-file", "--plan", "--swarm"];

/// An earlier comparison, as the promises of a new one.
pub struct Baseline {
    pub comparison: Comparison,
    /// Whether `--scenarios` has chosen the rows of the new comparison.
    pub has_chosen_rows: bool,
}

/// Completes a request by the options and the scenarios that its baseline records.
pub fn inherit(baseline: &Comparison, request: &mut CompareOptions) {
    let given = &request.test_options;
    let recorded = &baseline.options;
    let has_other_workload = value_of(given, "--workload")
        .is_some_and(|workload| Some(workload) != value_of(recorded, "--workload"));
    let faults = if choose_faults(given) || baseline.systems.is_empty() {
        &[][..]
    } else {
        &["--nemesis", "--nemesis-interval"]
    };

    let mut options = Vec::new();
    for flag in INHERITED.iter().chain(faults) {
        if !has_other_workload
            && !has_option(given, flag)
            && let Some(value) = value_of(recorded, flag)
        {
            options.push(format!("{flag}={value}"));
        }
    }

    // Valid items name no file.
    let environment = environment_of(baseline);
    if !has_option(given, "--environment")
        && environment != ONE_ZONE
        && Environment::parse(environment).is_ok()
    {
        options.push(format!("--environment={}", without_replaced(environment)));
    }

    request.test_options.splice(0..0, options);

    if request.scenarios.is_empty() {
        for row in &baseline.scenarios {
            if let Some(steps) = &row.steps {
                request.recorded.insert(row.name.clone(), steps.clone());
            }
            if row.steps.is_some() || scenario::is_built_in(&row.name) {
                request.scenarios.push(row.name.clone());
            }
        }
    }
    if request.scenarios.is_empty() {
        request.scenarios.push(RANDOM.to_owned());
    }
}

/// Returns the items of the environment that all columns of a comparison have.
fn environment_of(comparison: &Comparison) -> &str {
    if comparison.environment.is_empty() { ONE_ZONE } else { &comparison.environment }
}

/// Reads the baseline of a comparison.
///
/// # Errors
/// If it cannot be read.
pub fn read(path: &Path) -> Result<Comparison, HarnessError> {
    let baseline = read_text(path).and_then(|text| {
        stored::parse(text.as_bytes(), stored::comparison).map_err(|error| error.to_string())
    });
    baseline.map_err(|why| HarnessError::new(format!("read the baseline {}", path.display()), why))
}

/// Returns what the baseline lacks or measured differently from this plan, as warnings. The caller compares
/// their options.
///
/// # Errors
/// If it has none of the systems, so that nothing could be worse.
pub fn differences(baseline: &Comparison, plan: &ComparePlan) -> Result<Vec<String>, HarnessError> {
    let systems = plan.outline.column_names();
    let measured = baseline.column_names();
    let missing: Vec<&str> =
        systems.iter().filter(|system| !measured.contains(system)).map(String::as_str).collect();
    if missing.len() == systems.len() {
        let why = format!("it has values of {}, but not of {}", measured.join(", "), missing.join(", "));
        return Err(HarnessError::new("compare with the baseline", why));
    }

    let mut warnings = Vec::new();
    if !missing.is_empty() {
        warnings.push(format!("the baseline has no values of {}", missing.join(", ")));
    }
    for row in plan.outline.scenarios.iter().filter(|row| measurements(baseline, &row.name).is_empty()) {
        warnings.push(format!("the baseline has no values of the scenario {}", row.name));
    }
    for SystemMeasurement { system, level, .. } in plan.outline.columns() {
        let before = baseline.columns().into_iter().find(|before| before.system == *system);
        if let Some(before) = before.filter(|before| before.level != *level) {
            let before = &before.level;
            warnings.push(format!("the baseline has values of {system} for {before}, not for {level}"));
        }
    }

    let [before, now] = [baseline, &plan.outline].map(environment_of);
    if Environment::parse(before).ok() != Environment::parse(now).ok() {
        warnings.push(format!("the baseline was measured in the environment {before}, and not in {now}"));
    }
    Ok(warnings)
}

impl Baseline {
    /// Returns all that is worse in a new comparison, each with its system and its scenario.
    pub fn regressions(&self, now: &Comparison) -> Vec<String> {
        let mut found = Vec::new();
        for row in now.scenarios.iter().filter(|row| self.other_failure(row, now).is_none()) {
            for cell in &row.cells {
                let worse = self.regressions_of(row, cell);
                found.extend(worse.iter().map(|what| format!("{}: {what}", cell.place(row))));
            }
        }
        found
    }

    /// Adds the promise that a cell of the comparison `now` is no worse than before.
    pub(super) fn add_promise(&self, row: &Row, cell: &Cell, now: &Comparison, promises: &mut Promises) {
        let verdict = cell.measured.worst_verdict();
        let statement = format!("{} is no worse than before", cell.place(row));
        let Some(earlier) = self.earlier(row, cell).and_then(SystemMeasurement::worst_verdict) else {
            if verdict == Some(Verdict::Invalid) {
                let why = format!("{}, and the baseline has no verdict of it", cell.measured.verdict);
                promises.add(statement, Standing::NotTested(why));
            } else {
                cell.add_measurement(row, promises);
            }
            return;
        };

        let worse = self.regressions_of(row, cell);
        let standing = if let Some(why) = self.other_failure(row, now) {
            Standing::NotTested(why)
        } else if !worse.is_empty() {
            Standing::Violated(worse.join("; "))
        } else if verdict.is_none() {
            Standing::NotTested(cell.why_untested())
        } else if earlier == Verdict::Valid && verdict == Some(Verdict::Unknown) {
            Standing::NotTested(cell.measured.verdict.clone())
        } else {
            Standing::Held(counted(cell.verdicts.len(), "run", "runs"))
        };
        promises.add(statement, standing);
    }

    /// Adds the rows and the columns of the baseline that a new comparison lacks.
    pub(super) fn add_missing(&self, now: &Comparison, promises: &mut Promises) {
        for row in self.comparison.scenarios.iter().filter(|row| now.row(&row.name).is_none()) {
            let name = &row.name;
            if self.has_chosen_rows {
                promises.leave_out(format!("the scenario {name}"), "--scenarios does not name it");
            } else {
                let why = "the baseline lacks its steps; name all scenarios in --scenarios, or record a new baseline";
                promises.add(format!("{name} is no worse than before"), Standing::NotTested(why.to_owned()));
            }
        }
        let systems = now.column_names();
        for system in self.comparison.column_names().into_iter().filter(|system| !systems.contains(system)) {
            promises.leave_out(system, "the command does not name it");
        }
    }

    /// Returns what the baseline has measured for the system and the scenario of a cell.
    fn earlier(&self, row: &Row, cell: &Cell) -> Option<&SystemMeasurement> {
        measurements(&self.comparison, &row.name)
            .into_iter()
            .find(|before| before.system == cell.measured.system)
    }

    /// Says how the failure of a row of the comparison `now` differs from that in the baseline; `None` if it
    /// is the same.
    fn other_failure(&self, row: &Row, now: &Comparison) -> Option<String> {
        if row.name == RANDOM {
            let flag = UNINHERITED_FAULTS
                .into_iter()
                .find(|flag| has_option(&self.comparison.options, flag) && !has_option(&now.options, flag))?;
            return Some(format!("the baseline was measured with {flag}; repeat that option"));
        }
        let before = self.comparison.row(&row.name)?;
        let has_changed = match (&before.steps, &row.steps) {
            (Some(earlier), Some(steps)) => earlier.lines() != steps.lines(),
            // The title of a built-in scenario changes with its failure.
            _ => scenario::is_built_in(&row.name) && before.title != row.title,
        };
        has_changed
            .then(|| format!("it was another failure in the baseline, {:?}; record a new one", before.title))
    }

    /// Returns the verdict of a cell if it has become unsafe, and the metrics that are worse in every run
    /// than in any run of the baseline, by more than `TOLERANCE`.
    fn regressions_of(&self, row: &Row, cell: &Cell) -> Vec<String> {
        let mut found = Vec::new();
        let Some(before) = self.earlier(row, cell) else { return found };
        let [earlier, current] = [before, &cell.measured].map(SystemMeasurement::worst_verdict);
        if current == Some(Verdict::Invalid) && earlier.is_some_and(|verdict| verdict != Verdict::Invalid) {
            found.push(format!("{} instead of {}", cell.measured.verdict, before.verdict));
        }

        let metrics = if self.comparison.counts_only_ok { &cell.values_of_ok } else { &cell.measured.values };
        for (metric, values) in metrics {
            let old = before.values(*metric);
            let Some(noise) = noise(*metric, &row.name) else { continue };
            if old.is_empty() {
                continue;
            }

            // With this sign, larger is always worse.
            let sign = if metric.is_better_larger() { -1.0 } else { 1.0 };
            let worst_before = old.iter().map(|value| sign * value).fold(f64::MIN, f64::max);
            let best_now = values.iter().map(|value| sign * value).fold(f64::MAX, f64::min);
            if best_now - worst_before > noise.max(TOLERANCE * worst_before.abs()) {
                let [median, old_median] = [values.as_slice(), old]
                    .map(|values| number(quantile(values.to_vec(), 0.5).unwrap_or_default()));
                found.push(format!("{}: {median} instead of {old_median}", metric.name()));
            }
        }
        found
    }
}

impl SystemMeasurement {
    /// Returns `None` if no run has a verdict.
    fn worst_verdict(&self) -> Option<Verdict> {
        let mut all = [Verdict::Valid, Verdict::Unknown, Verdict::Invalid].into_iter();
        all.find(|verdict| self.verdict.starts_with(&verdict.to_string()))
    }
}

/// Returns what the baseline has measured in the scenario with this name.
fn measurements<'b>(baseline: &'b Comparison, scenario: &str) -> Vec<&'b SystemMeasurement> {
    if scenario == RANDOM {
        return baseline.systems.iter().collect();
    }
    let cells = baseline.row(scenario).into_iter().flat_map(|row| &row.cells);
    cells.map(|cell| &cell.measured).collect()
}

/// Returns the absolute amount, in the unit of the metric, by which it may always be worse; `None` if it is
/// not compared in this scenario. If all metrics were compared in all scenarios, some would be worse by
/// chance.
fn noise(metric: Metric, scenario: &str) -> Option<f64> {
    let is_named = scenario != RANDOM;
    match metric {
        Metric::UnavailableMs | Metric::BlockedMs if is_named => Some(500.0),
        Metric::ServedPercent if is_named => Some(10.0),
        Metric::UnavailableMs | Metric::BlockedMs | Metric::ServedPercent => None,
        Metric::AbortedPercent | Metric::TimeoutPercent | Metric::RefusedPercent => None,
        Metric::BlockedInMinorityMs | Metric::LostWrites => None,
        Metric::ReadP50Ms | Metric::ReadP99Ms | Metric::WriteP50Ms | Metric::WriteP99Ms => None,
        Metric::CalmP50Ms | Metric::MessagesPerOk | Metric::BytesPerOk | Metric::SyncsPerOk
            if scenario == NO_FAULT =>
        {
            Some(0.0)
        }
        _ if is_named => None,
        _ => Some(0.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::{Cell, Row, SystemMeasurement};
    use std::collections::BTreeMap;

    fn comparison(ok: &[f64], outage: &[f64]) -> Comparison {
        let values =
            BTreeMap::from([(Metric::OkPerSecond, ok.to_vec()), (Metric::OutageMs, outage.to_vec())]);
        let system = SystemMeasurement {
            system: "raft".to_owned(),
            level: String::new(),
            verdict: "valid".to_owned(),
            faults: BTreeMap::new(),
            reasons: BTreeMap::new(),
            values,
        };
        let cells = vec![Cell { measured: system.clone(), ..Cell::default() }];
        let scenarios = vec![Row {
            name: RANDOM.to_owned(),
            title: String::new(),
            about: String::new(),
            steps: None,
            cells,
        }];
        Comparison { systems: vec![system], scenarios, ..Comparison::default() }
    }

    fn regressions(before: &Comparison, now: &Comparison) -> Vec<String> {
        Baseline { comparison: before.clone(), has_chosen_rows: false }.regressions(now)
    }

    /// Returns a comparison that also has the row of a scenario with this text.
    fn with_steps(text: &str) -> Comparison {
        let mut comparison = comparison(&[100.0], &[500.0]);
        let steps = Some(scenario::Steps::Scenario(text.to_owned()));
        let own = Row { name: "own.scenario".to_owned(), steps, ..comparison.scenarios[0].clone() };
        comparison.scenarios.push(own);
        comparison
    }

    /// Returns the verdict of a comparison whose baseline has a scenario with a kill.
    fn verdict(now: Comparison, has_chosen_rows: bool) -> Verdict {
        let baseline = Baseline { comparison: with_steps("load\nkill:n1"), has_chosen_rows };
        now.promises(Some(&baseline)).verdict()
    }

    #[test]
    fn each_row_of_a_baseline_is_a_promise_unless_the_user_chooses_others() {
        assert_eq!(verdict(with_steps("# A title\nload\nkill:n1"), false), Verdict::Valid);
        assert_eq!(verdict(with_steps("load\npause:n1"), true), Verdict::Unknown);
        assert_eq!(verdict(comparison(&[100.0], &[500.0]), false), Verdict::Unknown);
        assert_eq!(verdict(comparison(&[100.0], &[500.0]), true), Verdict::Valid);
        assert_eq!(verdict(comparison(&[10.0], &[500.0]), false), Verdict::Invalid);
    }

    #[test]
    fn only_differences_beyond_the_noise_are_regressions() {
        let before = comparison(&[100.0, 110.0], &[500.0, 700.0]);
        assert_eq!(regressions(&before, &comparison(&[99.0, 104.0], &[650.0, 900.0])), Vec::<String>::new());
        let worse = regressions(&before, &comparison(&[70.0, 80.0], &[900.0, 1000.0]));
        assert_eq!(worse.len(), 2, "{worse:?}");
        assert_eq!(worse[0], "raft: successful operations per second: 75.0 instead of 105");
        assert_eq!(regressions(&before, &comparison(&[200.0, 210.0], &[5.0, 7.0])), Vec::<String>::new());
    }

    #[test]
    fn a_baseline_of_other_tests_is_no_silent_success() {
        let before = comparison(&[100.0], &[500.0]);
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let plan = |systems: &str, level: &str| {
            let measured = |system| SystemMeasurement {
                system,
                level: level.to_owned(),
                ..SystemMeasurement::default()
            };
            let mut outline = before.clone();
            outline.scenarios[0].cells = words(systems)
                .into_iter()
                .map(|it| Cell { measured: measured(it), ..Cell::default() })
                .collect();
            ComparePlan { outline, tests: Vec::new() }
        };
        let differences = |systems, level| differences(&before, &plan(systems, level));
        assert_eq!(differences("raft", ""), Ok(Vec::new()));
        assert_eq!(differences("raft etcd", "").unwrap().len(), 1);
        let other = differences("raft", "atomic: linearizable").unwrap();
        assert!(other[0].ends_with("not for atomic: linearizable"), "{other:?}");
        let refused = differences("./raft.toml", "").unwrap_err().to_string();
        assert!(refused.contains("it has values of raft, but not of ./raft.toml"), "{refused}");
    }
}
