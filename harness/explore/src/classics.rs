//! Runs all classic scenarios that apply to a system.

use super::Listener;
use super::parallel::{self, Workers};
use super::sweep::classics::is_built_in;
use super::sweep::{self, one_test};
use crate::Conclusion;
use checkers::Verdict;
use cluster::HarnessError;
use history::Rng;
use runner::check::promises::{Promises, Standing};
use runner::check::scenario::NOT_TESTED;
use runner::report::count::counted;
use runner::report::junit::{self, Case, Outcome, Suite};
use runner::report::promises;
use runner::spec::scenario::classics::{self, Classic};
use runner::spec::scenario::interruptions;
use runner::spec::{TestSpec, command, passwords, setup};
use runner::store::run_directory::create_numbered;
use runner::store::{files, in_use};
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use systems::SystemSpec;

/// The value of `--scenario` that stands for all classic scenarios.
pub const ALL: &str = "classic";
/// The file with the results for CI systems.
pub const JUNIT_FILE: &str = "junit.xml";
/// The number of seeds with which a scenario is tried until it comes about.
pub(crate) const ATTEMPTS: u64 = 3;

/// The number of interruptions that each operation gets, in the simulator and elsewhere.
const SAMPLE_OF_PROTOCOL: usize = 10;
const SAMPLE_OF_SERVER: usize = 2;
const SAMPLE_IN_REAL_TIME: usize = 1;

/// The classic scenarios of one test.
pub struct Classics {
    /// The test, without a scenario.
    spec: TestSpec,
    /// The seed of the first attempt at each scenario.
    pub seed: u64,
    /// The directory with a store for each scenario that has not passed.
    pub directory: PathBuf,
    /// Each scenario, with the reason if it is left out.
    scenarios: Vec<(&'static Classic, Option<String>)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    Passed,
    Failed,
    NotTested,
    LeftOut,
}

/// The result of one scenario.
#[derive(Debug, Serialize)]
pub struct ScenarioResult {
    pub scenario: &'static str,
    pub status: Status,
    /// The anomaly, the step that has not come about, why the scenario is left out, or the interruptions that
    /// it has passed.
    pub reason: Option<String>,
    /// What its title suggests but a pass does not show, and why.
    #[serde(skip)]
    pub limit: Option<(&'static str, &'static str)>,
    pub likely_mistake: Option<String>,
    /// The directory of its last run, unless that has passed.
    pub run: Option<PathBuf>,
    /// The arguments that repeat its last run.
    pub reproduce: Option<Vec<String>>,
}

impl ScenarioResult {
    fn new(classic: &Classic, status: Status, reason: Option<String>) -> ScenarioResult {
        ScenarioResult {
            scenario: classic.name,
            status,
            reason,
            limit: None,
            likely_mistake: None,
            run: None,
            reproduce: None,
        }
    }

    /// Returns the lines that say where to look, each with its label.
    pub fn details(&self) -> Vec<String> {
        let mut lines = Vec::new();
        lines.extend(self.likely_mistake.iter().map(|mistake| format!("likely mistake: {mistake}")));
        if let Some(run) = &self.run {
            lines.push(format!("stored in: {}", run.display()));
            let replay = command::quote_for_shell(&["replay".to_owned(), run.display().to_string()]);
            lines.push(format!("next: `tribunal {replay}` repeats the run, and explains its result"));
        }
        lines
    }

    /// Returns the [details](ScenarioResult::details), and the command that repeats its last run.
    fn explanation(&self) -> String {
        let mut lines = self.details();
        lines.extend(
            self.reproduce.iter().map(|words| format!("tribunal {}", command::quote_for_shell(words))),
        );
        lines.join("\n")
    }
}

impl Classics {
    /// Chooses the scenarios for a test whose target is resolved, and creates their directory.
    ///
    /// # Errors
    /// If the test is invalid, or its store cannot be written.
    pub fn prepare(spec: TestSpec) -> Result<Classics, HarnessError> {
        let system = setup::system(&spec)?;
        let mut scenarios = Vec::new();
        for classic in classics::ALL {
            TestSpec { scenario: Some(classic.source()), ..spec.clone() }.refuse_without_effect()?;
            scenarios.push((classic, classic.check_applies(&spec, &system).err()));
        }

        let name = format!("{ALL}-{}", jiff::ZonedDateTime::now().strftime("%Y%m%dT%H%M%S%.3f"));
        let directory = files::create_directory(&spec.store, "")
            .and_then(|_| create_numbered(&spec.store, &name))
            .map_err(|why| {
                HarnessError::new(format!("create a directory in {}", spec.store.display()), why)
            })?;
        in_use::hold(&directory);
        let seed = spec.seed.unwrap_or_else(runner::run::random_seed);
        Ok(Classics { spec, seed, directory, scenarios })
    }

    /// Runs the scenarios, and passes their results to `report` in their order.
    ///
    /// # Errors
    /// If an option of the test is refused.
    pub fn run(
        &self,
        stop: &AtomicBool,
        listener: &dyn Listener,
        report: impl Fn(&ScenarioResult) + Sync,
    ) -> Result<Vec<ScenarioResult>, HarnessError> {
        let threads = parallel::job_count(None, self.spec.on.properties().runs_in_parallel);
        parallel::try_map(
            Workers::Threads(threads),
            &self.scenarios,
            |(classic, obstacle)| match obstacle {
                Some(why) => Ok(ScenarioResult::new(classic, Status::LeftOut, Some(why.clone()))),
                None => self.run_one(classic, stop, listener),
            },
            report,
        )
    }

    /// Runs a scenario, with further seeds if it does not come about.
    fn run_one(
        &self,
        classic: &Classic,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) -> Result<ScenarioResult, HarnessError> {
        let mut result = ScenarioResult::new(classic, Status::NotTested, Some("interrupted".to_owned()));
        for attempt in 0..ATTEMPTS {
            if stop.load(Ordering::Relaxed) {
                break;
            }
            let seed = Some(self.seed.wrapping_add(attempt));
            let repeated = TestSpec { scenario: Some(classic.source()), seed, ..self.spec.clone() };
            let spec = TestSpec { store: self.directory.join(classic.name), ..repeated.clone() };
            let ended =
                match one_test::complete(&spec, one_test::preview(&spec, stop), |_| false, stop, listener) {
                    Ok(ended) => ended,
                    Err(refusal) => {
                        let why = one_test::missing_fault(&refusal).ok_or(refusal)?;
                        let _ = std::fs::remove_dir_all(&spec.store);
                        let status =
                            if is_built_in(&spec.system) { Status::LeftOut } else { Status::NotTested };
                        return Ok(ScenarioResult::new(classic, status, Some(why)));
                    }
                };

            result.run = ended.run;
            result.reproduce = Some(passwords::hide(&command::words(&repeated)));
            match ended.verdict {
                Some(Verdict::Valid) => {
                    let limit = classic.limit(&spec, &setup::system(&spec)?);
                    let passed = ScenarioResult { status: Status::Passed, reason: None, limit, ..result };
                    let Some(steps) = ended.signs.operation_steps else { return Ok(passed) };
                    return self.interrupt(classic, &repeated, steps, passed, stop, listener);
                }
                Some(Verdict::Invalid) => {
                    return Ok(ScenarioResult {
                        status: Status::Failed,
                        reason: ended.reason,
                        likely_mistake: ended.signs.likely_mistake,
                        ..result
                    });
                }
                Some(Verdict::Unknown) => result.reason = ended.reason.as_deref().map(without_verdict),
                // Another seed does not help a cluster that does not start.
                None => return Ok(ScenarioResult { reason: ended.error.or(result.reason), ..result }),
            }
        }
        Ok(result)
    }

    /// Runs a sample of the interruptions of an operation, whose test `base` has had so many steps. Returns
    /// the first failure, or else `passed` with the size of the sample.
    fn interrupt(
        &self,
        classic: &Classic,
        base: &TestSpec,
        steps: u32,
        passed: ScenarioResult,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) -> Result<ScenarioResult, HarnessError> {
        let system = setup::system(base)?;
        let mut names = Vec::new();
        for interruption in classic.interruptions_for(&self.spec, &system) {
            names.extend((1..=steps).map(|step| interruptions::name(classic.name, step, interruption)));
        }
        Rng::new(self.seed).split(classic.name).shuffle(&mut names);
        let is_simulated = self.spec.on.name() == "sim";
        let sample = match system {
            _ if !is_simulated => SAMPLE_IN_REAL_TIME,
            SystemSpec::Protocol(_) => SAMPLE_OF_PROTOCOL,
            SystemSpec::Defined(_) => SAMPLE_OF_SERVER,
        };

        let mut shown = 0;
        for name in names.iter().take(sample).take_while(|_| !stop.load(Ordering::Relaxed)) {
            let repeated = TestSpec { scenario: interruptions::find(name), ..base.clone() };
            let spec = TestSpec { store: self.directory.join(classic.name), ..repeated.clone() };
            let line = sweep::classics::run(&command::words(&repeated), spec, stop, listener)?;
            shown += usize::from(line.verdict == Conclusion::Valid);
            if line.verdict == Conclusion::Invalid {
                let reproduce = Some(passwords::hide(&command::words(&repeated)));
                let reason = Some(format!("{name}: {}", line.what));
                return Ok(ScenarioResult {
                    status: Status::Failed,
                    reason,
                    run: line.run,
                    reproduce,
                    ..passed
                });
            }
        }
        let steps = counted(steps, "step", "steps");
        let reason = if is_simulated {
            format!("also with {shown} of the {} interruptions at its {steps}", names.len())
        } else {
            format!("also with {} at a random moment", counted(shown, "interruption", "interruptions"))
        };
        Ok(ScenarioResult { reason: Some(reason), ..passed })
    }

    /// Writes the results for CI systems, and returns the path of the file.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn write_junit(&self, results: &[ScenarioResult]) -> Result<PathBuf, HarnessError> {
        let system = &self.spec.system;
        let mut cases: Vec<Case> = promises::cases(system, &promises_of(results));
        for case in &mut cases {
            if let Outcome::Failure { details, .. } | Outcome::Error { details, .. } = &mut case.outcome {
                let result = results.iter().find(|result| result.scenario == case.name);
                *details = result.map(ScenarioResult::explanation);
            }
        }

        let suite = Suite { name: "classic scenarios".to_owned(), seconds: None, cases };
        let path = self.directory.join(JUNIT_FILE);
        files::replace(&self.directory, JUNIT_FILE, junit::document(&[suite]))
            .map_err(|why| HarnessError::new(format!("write {}", path.display()), why))?;
        Ok(path)
    }
}

/// Returns the reason of a run without the words that only say that it has tested nothing.
fn without_verdict(reason: &str) -> String {
    reason.split_once(&format!("{NOT_TESTED}: ")).map_or(reason, |(_, step)| step).to_owned()
}

/// Returns a promise for each scenario that applies.
pub fn promises_of(results: &[ScenarioResult]) -> Promises {
    let mut promises = Promises::default();
    for ScenarioResult { scenario, status, reason, .. } in results {
        let reason = reason.clone().unwrap_or_default();
        match status {
            Status::Passed => promises.add(*scenario, Standing::Held("each step has happened".to_owned())),
            Status::Failed => promises.add(*scenario, Standing::Violated(reason)),
            Status::NotTested => promises.add(*scenario, Standing::NotTested(reason)),
            Status::LeftOut => promises.leave_out(*scenario, reason),
        }
    }

    let limits: BTreeSet<_> = results.iter().filter_map(|result| result.limit).collect();
    for (what, why) in limits {
        promises.leave_out(what, why);
    }
    if promises.is_empty() {
        promises.add(ALL, Standing::NotTested("no classic scenario applies".to_owned()));
    }
    promises
}

/// Returns the number of scenarios with a status.
pub fn count(results: &[ScenarioResult], status: Status) -> usize {
    results.iter().filter(|result| result.status == status).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use Status::{Failed, LeftOut, NotTested, Passed};

    #[test]
    fn a_pass_needs_a_scenario_that_has_passed_and_none_that_is_not_tested() {
        for (statuses, expected) in [
            ([Passed, LeftOut], Verdict::Valid),
            ([LeftOut, LeftOut], Verdict::Unknown),
            ([Passed, NotTested], Verdict::Unknown),
            ([NotTested, Failed], Verdict::Invalid),
        ] {
            let results = statuses.map(|status| ScenarioResult::new(&classics::ALL[0], status, None));
            assert_eq!(promises_of(&results).verdict(), expected, "{statuses:?}");
        }
    }
}
