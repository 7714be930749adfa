//! Compares the results of `tribunal compare` with those of an earlier comparison, the *baseline*.
//!
//! The new comparison inherits the load and the scenarios of the baseline. A *cell* is one system in one
//! scenario. A cell has regressed if its verdict has become invalid, or if its best new value of a metric is
//! clearly worse than its worst old one.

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
        request.scenarios = baseline
            .scenarios
            .iter()
            .map(|row| row.name.clone())
            .filter(|name| scenario::is_built_in(name))
            .collect();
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
    for row in baseline.scenarios.iter().filter(|row| plan.outline.row(&row.name).is_none()) {
        warnings
            .push(format!("the scenario {} of the baseline is not run; name it in --scenarios", row.name));
    }
    for row in plan.outline.scenarios.iter().filter(|row| measurements(baseline, row).is_empty()) {
        let mut warning = format!("the baseline has no values of the scenario {}", row.name);
        if let Some(before) = baseline.row(&row.name).filter(|before| has_changed(before, row)) {
            warning.push_str(&format!(", which was another failure then: {:?}", before.title));
        }
        warnings.push(warning);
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

/// Returns the cells that have become unsafe, and the metrics that are worse in every run than in any run of
/// the baseline, by more than `TOLERANCE`.
pub fn regressions(baseline: &Comparison, now: &Comparison) -> Vec<String> {
    let mut found = Vec::new();
    for (row, cell) in now.scenarios.iter().flat_map(|row| row.cells.iter().map(move |cell| (row, cell))) {
        let system = &cell.measured.system;
        let Some(before) = measurements(baseline, row).into_iter().find(|before| before.system == *system)
        else {
            continue;
        };
        let place = if row.name == RANDOM { system.clone() } else { format!("{system} in {}", row.name) };

        let [earlier, current] = [before, &cell.measured].map(SystemMeasurement::worst_verdict);
        if current == Some(Verdict::Invalid) && earlier.is_some_and(|verdict| verdict != Verdict::Invalid) {
            found.push(format!("{place}: {} instead of {}", cell.measured.verdict, before.verdict));
        }

        let metrics = if baseline.counts_only_ok { &cell.values_of_ok } else { &cell.measured.values };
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
                found.push(format!("{place}: {}: {median} instead of {old_median}", metric.name()));
            }
        }
    }
    found
}

/// Returns the cells of which it is not known whether they are as safe as in the baseline.
pub fn promises(baseline: &Comparison, now: &Comparison) -> Promises {
    let mut promises = Promises::default();
    for row in &now.scenarios {
        for Cell { measured, untested, .. } in &row.cells {
            let earlier = measurements(baseline, row).into_iter().find(|cell| cell.system == measured.system);
            let why = match (earlier.and_then(SystemMeasurement::worst_verdict), measured.worst_verdict()) {
                (Some(Verdict::Valid), None) => untested.clone().unwrap_or("no run has a verdict".to_owned()),
                (Some(Verdict::Valid), Some(Verdict::Unknown)) => measured.verdict.clone(),
                (None, Some(Verdict::Invalid)) => {
                    format!("{}, and the baseline has no verdict of it", measured.verdict)
                }
                _ => continue,
            };
            promises.add(
                format!("{} in {} is as safe as before", measured.system, row.name),
                Standing::NotTested(why),
            );
        }
    }
    promises
}

impl SystemMeasurement {
    /// Returns `None` if no run has a verdict.
    fn worst_verdict(&self) -> Option<Verdict> {
        let mut all = [Verdict::Valid, Verdict::Unknown, Verdict::Invalid].into_iter();
        all.find(|verdict| self.verdict.starts_with(&verdict.to_string()))
    }
}

/// Returns what the baseline has measured in the scenario of this row.
fn measurements<'b>(baseline: &'b Comparison, row: &Row) -> Vec<&'b SystemMeasurement> {
    if row.name == RANDOM {
        return baseline.systems.iter().collect();
    }
    let Some(before) = baseline.row(&row.name).filter(|before| !has_changed(before, row)) else {
        return Vec::new();
    };
    before.cells.iter().map(|cell| &cell.measured).collect()
}

/// Returns whether a built-in scenario had another failure in the baseline. Its title changes with its
/// failure.
fn has_changed(before: &Row, now: &Row) -> bool {
    now.name != RANDOM && scenario::is_built_in(&now.name) && before.title != now.title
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
        let scenarios =
            vec![Row { name: RANDOM.to_owned(), title: String::new(), about: String::new(), cells }];
        Comparison { systems: vec![system], scenarios, ..Comparison::default() }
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
