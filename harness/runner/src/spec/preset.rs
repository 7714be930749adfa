//! Applies the `[[scenario]]` sections of a definition. Such a scenario is a named preset of test options and
//! settings, each with a value or a range of values.
//!
//! For a single test, [`draw`] lets the seed choose from these ranges whatever the user has left open. For a
//! sweep, [`for_sweep`] selects the scenarios that can run on this machine.

use super::environment::nodes_in_place_of;
use super::{DEFAULT_RATE, DEFAULT_TIME_LIMIT, Setting, TestSpec, TxnLength, setup};
use cluster::HarnessError;
use history::{Rng, typed};
use linux::virtual_time::Supervisor;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use systems::{Definition, SCENARIO_SETTING, Scenario, ScenarioFor, SettingRange, SystemSpec, command};

/// The options of a test that a scenario can have.
const OPTIONS: &str = "nodes, workload, expect, rate, concurrency, keys, ops_per_key, txn_length, timeout, time_limit, nemesis_interval, disk_model";
/// How long the command `needs` may take.
const NEEDS_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the scenario of a system, if its settings select one.
pub fn of(system: &SystemSpec) -> Option<&Scenario> {
    if let SystemSpec::Defined(definition) = system { definition.scenario() } else { None }
}

/// Fills in what a test leaves open with values of its scenario, if it has one. They become part of the
/// command that repeats the run.
///
/// # Errors
/// If the scenario has an unknown option or an invalid value.
pub fn draw(mut spec: TestSpec, system: &SystemSpec, seed: u64) -> Result<TestSpec, HarnessError> {
    let Some(scenario) = of(system) else { return Ok(spec) };
    if spec.operations.is_some() {
        return Ok(spec);
    }

    let given = spec.clone();
    spec.chosen_defaults.others = true;
    for (name, range) in &scenario.options {
        let value = draw_value(name, range, seed);
        fill_in(&mut spec, name, value.trim_matches('"')).map_err(|why| {
            HarnessError::new(format!("use `options.{name}` of the scenario {}", scenario.name), why)
        })?;
    }
    draw_settings(&mut spec.set, &scenario.set, seed);
    draw_settings(&mut spec.client_option, &scenario.client, seed);
    Ok(without_refused_shape(spec, &given, system))
}

/// Draws the value with this name. Each name has a separate random stream, so that giving or adding one value
/// does not change the others.
fn draw_value(name: &str, range: &SettingRange, seed: u64) -> String {
    range.draw(&mut Rng::new(seed).split("scenario").split(name))
}

/// Adds a drawn setting for each range whose name the settings lack.
fn draw_settings(settings: &mut Vec<Setting>, ranges: &BTreeMap<String, SettingRange>, seed: u64) {
    for (name, range) in ranges {
        if !settings.iter().any(|setting| setting.key() == name) {
            settings.push(Setting::new(format!("{name}={}", draw_value(name, range, seed))));
        }
    }
}

/// Reverts the drawn `txn_length`, `keys` and `ops_per_key` if the workload does not accept them, so that one
/// scenario can mix all workloads.
fn without_refused_shape(drawn: TestSpec, given: &TestSpec, system: &SystemSpec) -> TestSpec {
    // An option that no workload would accept is a mistake, which the run reports.
    let has_zero = drawn.keys == Some(0)
        || drawn.ops_per_key == Some(0)
        || matches!(drawn.txn_length, Some(TxnLength(_, 0)));
    if drawn.workload.is_none() || has_zero || setup::is_workload_valid(&drawn, system) {
        return drawn;
    }

    let without_length = TestSpec { txn_length: given.txn_length, ..drawn.clone() };
    if setup::is_workload_valid(&without_length, system) {
        return without_length;
    }
    let without_keys = TestSpec { keys: given.keys, ops_per_key: given.ops_per_key, ..without_length };
    if setup::is_workload_valid(&without_keys, system) { without_keys } else { drawn }
}

/// Gives an option this value, unless the user has chosen one.
fn fill_in(spec: &mut TestSpec, option: &str, text: &str) -> Result<(), String> {
    fn number<N: std::str::FromStr>(text: &str) -> Result<N, String> {
        text.parse().map_err(|_| format!("{text:?} is no suitable number"))
    }
    fn set_if_open<T>(option: &mut Option<T>, value: T) {
        option.get_or_insert(value);
    }

    match &*typed::name(option) {
        "nodes" => {
            let drawn = number(text)?;
            let nodes = nodes_in_place_of(spec, drawn).unwrap_or(drawn);
            set_if_open(&mut spec.nodes, nodes);
        }
        "workload" => set_if_open(&mut spec.workload, text.to_owned()),
        "expect" => set_if_open(&mut spec.expect, text.to_owned()),
        "concurrency" => set_if_open(&mut spec.concurrency, text.to_owned()),
        "keys" => set_if_open(&mut spec.keys, number(text)?),
        "ops-per-key" => set_if_open(&mut spec.ops_per_key, number(text)?),
        "txn-length" => set_if_open(&mut spec.txn_length, TxnLength(1, number(text)?)),
        "timeout" => set_if_open(&mut spec.timeout, nemesis::duration(text)?),
        // These faults have their own times.
        "nemesis-interval" if spec.faults.is_written() => {}
        "nemesis-interval" => set_if_open(&mut spec.nemesis_interval, nemesis::duration(text)?),
        "disk-model" => {
            let model = serde_json::from_value(text.into()).map_err(|why| why.to_string())?;
            set_if_open(&mut spec.disk_model, model);
        }
        "rate" if spec.rate == DEFAULT_RATE && !spec.chosen_defaults.rate => spec.rate = number(text)?,
        "time-limit" if spec.time_limit == DEFAULT_TIME_LIMIT && !spec.chosen_defaults.time_limit => {
            spec.time_limit = nemesis::duration(text)?
        }
        "rate" | "time-limit" => {}
        _ => return Err(format!("a scenario has no such option; its options: {OPTIONS}")),
    }
    Ok(())
}

/// Returns the further options of a sweep's tests for each scenario that can run here, and warns of the
/// others. `on` is the value of `--on`, if it was given.
pub fn for_sweep(definition: &Definition, on: Option<&str>, is_search: bool) -> Vec<Vec<String>> {
    let command = if is_search { ScenarioFor::Search } else { ScenarioFor::Sweep };
    let mut all = Vec::new();
    for scenario in &definition.scenarios {
        if scenario.only.is_some_and(|only| only != command) {
            continue;
        }
        if let Err(why) = check_needs(scenario, definition, on) {
            tracing::warn!("the preset {} of {} is left out: {why}", scenario.name, definition.name);
            continue;
        }

        let mut options = Vec::new();
        if scenario.simulated && on.is_none() {
            options.extend(["--on".to_owned(), "sim".to_owned()]);
        }
        options.extend(["--set".to_owned(), format!("{SCENARIO_SETTING}={}", scenario.name)]);
        all.push(options);
    }
    all
}

/// Checks that a scenario can run here: on its target, and with its command `needs` succeeding.
fn check_needs(scenario: &Scenario, definition: &Definition, on: Option<&str>) -> Result<(), String> {
    if scenario.simulated {
        if on.is_some_and(|on| on != "sim") {
            return Err("it needs --on sim".to_owned());
        }
        Supervisor::check_support()?;
    }
    if scenario.needs.is_empty() {
        return Ok(());
    }

    let command = command::prepare(&scenario.needs, definition.home.as_deref().unwrap_or(Path::new(".")))?;
    let finished = command::run(command, NEEDS_TIMEOUT, None).and_then(command::Finished::success);
    finished.map_err(|why| format!("its command `needs` has failed: {why}"))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::sync::Arc;

    const DEFINITION: &str = "name = 'a'
        settings.sync = 'never'
        process = [{ name = 'a', start = ['a'] }]
        scenario = [
            { name = 'single', set.sync = 'always', options = { nodes = 1, rate = [0, 50], time_limit = '5s' } },
            { name = 'points', simulated = true, options.nodse = 1 },
            { name = 'missing', needs = ['false'] },
        ]";

    fn drawn(spec: TestSpec, name: &str, seed: u64) -> Result<TestSpec, HarnessError> {
        let system = SystemSpec::Defined(Arc::new(Definition::parse(DEFINITION, None).unwrap()));
        draw(spec, &system.with_options(&[format!("scenario={name}")], &[])?, seed)
    }

    #[test]
    fn a_scenario_fills_in_what_the_test_leaves_open() {
        let all: Vec<_> = (0..20).map(|seed| drawn(TestSpec::new("a"), "single", seed).unwrap()).collect();
        assert!(all.iter().all(|it| it.nodes == Some(1)
            && it.time_limit.as_secs() == 5
            && it.set[0].0 == "sync=\"always\""));
        assert_eq!(BTreeSet::from_iter(all.iter().map(|it| it.rate as u32)), [0, 50].into());

        let given =
            TestSpec { nodes: Some(3), rate: 7.0, set: vec![Setting::new("sync=x")], ..TestSpec::new("a") };
        let filled = drawn(given.clone(), "single", 1).unwrap();
        let time_limit = Duration::from_secs(5);
        let chosen_defaults = filled.chosen_defaults;
        assert_eq!(filled, TestSpec { time_limit, chosen_defaults, ..given });
    }

    #[test]
    fn mistakes_are_named_and_a_sweep_leaves_out_what_cannot_run() {
        let error = |name| drawn(TestSpec::new("a"), name, 1).unwrap_err().to_string();
        assert!(
            error("points").contains("`options.nodse`")
                && error("singel").contains("scenarios: missing, points, single")
        );

        let definition = Definition::parse(DEFINITION, None).unwrap();
        assert_eq!(for_sweep(&definition, Some("netns"), false), [["--set", "scenario=single"]]);
    }

    #[test]
    fn each_workload_gets_only_those_options_of_its_scenario_that_it_has() {
        let has_keys = |workload: &str| {
            let spec = TestSpec {
                set: vec![Setting::new("scenario=contended")],
                workload: Some(workload.to_owned()),
                ..TestSpec::new("postgres")
            };
            let spec = draw(spec.clone(), &setup::system(&spec).unwrap(), 1).unwrap();
            (spec.keys.is_some(), spec.txn_length.is_some())
        };
        assert_eq!(
            ["append", "counter", "write-skew"].map(has_keys),
            [(true, true), (true, false), (false, false)]
        );
    }
}
