//! `tribunal doctor SYSTEM --on sim`: tries whether a definition runs in the simulator, and repeats exactly
//! there.

use crate::cli::checklist::{Checklist, step};
use crate::cli::system_check::DEFINITION;
use crate::cli::terminal::signals;
use checkers::Verdict;
use cluster::HarnessError;
use runner::report::count::counted;
use runner::run::{Reporter, RunResult, Test};
use runner::spec::rules::Rules;
use runner::spec::{Faults, Target, TestSpec, api, setup};
use std::time::{Duration, Instant};
use systems::SystemSpec;

const REPETITION: &str = "the repetition";
/// The length and the rate of the tests.
const TIME: Duration = Duration::from_secs(5);
const RATE: f64 = 20.0;

/// Keeps the warnings of a run.
#[derive(Default)]
struct Warnings(Vec<String>);

impl Reporter for Warnings {
    fn warning(&mut self, text: &str) {
        self.0.push(text.to_owned());
    }
}

/// Runs a short test without faults twice, and then one for each other workload. Prints the result of each
/// step.
///
/// # Errors
/// At the first step that fails.
pub fn try_twice(
    name: &str,
    system: &SystemSpec,
    nodes: Option<u16>,
    list: &mut Checklist,
) -> Result<(), HarnessError> {
    let store =
        tempfile::tempdir().map_err(|error| HarnessError::new("create a temporary directory", error))?;
    let mut spec = TestSpec {
        on: Target::SimulatedServers,
        nodes,
        faults: Faults::List("none".to_owned()),
        seed: Some(1),
        store: store.path().to_owned(),
        ..TestSpec::new(name)
    };
    // A workload for any API (`api::of_test`) keeps the default length and rate, because it needs a whole
    // test to make enough comparisons. It gets one client: a race is no mistake in the definition, and users
    // are told to ignore the fields that differ in this test.
    if api::of_test(&spec, system).is_some() {
        spec.concurrency = Some("1".to_owned());
    } else {
        spec.time_limit = TIME;
        spec.rate = RATE;
    }
    let mut warnings = Warnings::default();

    let rules = Rules::of_system(system).unwrap_or_default();
    let default = setup::default_workload(&spec, system, &rules);
    let documented = workloads::WORKLOADS.iter().filter(|workload| setup::supports(system, workload));
    let mut others: Vec<&str> = documented.map(|workload| workload.name).collect();
    others.extend(rules.workloads.keys().map(String::as_str));
    others.retain(|name| *name != default);
    list.require(REPETITION);
    for name in &others {
        list.require(*name);
    }

    let begin = Instant::now();
    let first = run_successfully(&spec, &mut warnings)?;
    step("definition", "valid");
    list.tick(DEFINITION);
    let nodes = counted(first.file.nodes, "node", "nodes");
    let tally = &first.analysis.tally;
    step("cluster", &format!("{nodes} on sim; {} of {} operations succeeded", tally.ok, tally.calls));
    let simulated = first.history.entries().last().map_or(0.0, |last| last.time.0 as f64 / 1e9);
    step("speed", &format!("{simulated:.1} s simulated in {:.1} s", begin.elapsed().as_secs_f64()));

    let second_digest = run_successfully(&spec, &mut warnings)?.analysis.digest;
    if second_digest != first.analysis.digest {
        let usual = "a program may use something that differs from run to run, such as a file outside its data directory";
        let why = warnings.0.first().map_or(usual, String::as_str);
        return Err(HarnessError::new("repeat the test exactly", why).advise("Use --on vm for exact runs."));
    }
    step("repetition", "the same seed gives the same history");
    list.tick(REPETITION);

    for name in others {
        let run =
            run_successfully(&TestSpec { workload: Some(name.to_owned()), ..spec.clone() }, &mut warnings)
                .map_err(|error| HarnessError {
                    doing: format!("{} with the workload {name}", error.doing),
                    ..error
                })?;
        step(
            name,
            &format!("{} of {} operations succeeded", run.analysis.tally.ok, run.analysis.tally.calls),
        );
        list.tick(name);
    }
    for name in rules.apis.keys().filter(|name| **name != default) {
        list.leave_out(
            name,
            &format!("not tried; use `tribunal test` with --workload {name} --concurrency 1"),
        );
    }
    Ok(())
}

/// Runs the test. Returns an error if the harness fails, or if the verdict is not valid.
fn run_successfully(spec: &TestSpec, warnings: &mut Warnings) -> Result<RunResult, HarnessError> {
    let mut run = Test::from(spec.clone()).prepare()?.run(warnings, &*signals::stop_flag()?)?;
    if let Some(error) = run.failure.take() {
        return Err(error);
    }
    if let Some(why) = run.reason()
        && run.verdict() != Verdict::Valid
    {
        return Err(HarnessError::new("pass a test without faults", why)
            .advise("Try the same without --on sim, which checks the definition step by step."));
    }
    Ok(run)
}
