//! Finds a short scenario that shows the anomaly of a run.
//!
//! The first steps are those of the run's own scenario, or else a `transcript` of the run. Steps are then
//! left out as long as nearly as many seeds show the anomaly. A scenario that fails with only one seed would
//! pass after any change of the system.

use super::budget::Budget;
use super::minimize::minimize;
use super::transcript::{self, Naming, SUCCEEDS};
use super::trials::Trials;
use super::{Limits, first_anomaly};
use crate::variants::{Files, Then, Variants, WantedAnomaly};
use checkers::own_model;
use cluster::HarnessError;
use runner::backends::Cost;
use runner::check::{self, rules};
use runner::recorded::code::Code;
use runner::recorded::run::RecordedRun;
use runner::recorded::scenario_file::SHRUNK_COMMENT;
use runner::report::count::counted;
use runner::run::{RunResult, Test};
use runner::spec::scenario::{Line, Scenario, Source, Step};
use runner::spec::{
    DEFAULT_RATE, DEFAULT_TIME_LIMIT, Faults, Operations, STORE, TestSpec, command, passwords, secrets,
};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The name of the file in the directory of the smallest run.
pub const FILE: &str = "bug.scenario";
/// The budget for turning a run into a scenario.
pub const BUDGET_OF_TRANSCRIPT: Duration = Duration::from_secs(60);
/// The step that repairs all faults. A transcript has only repairs of one kind.
const REPAIR: &str = "repair";
/// How often the last scenario is run with files, until the anomaly shows.
const LAST_TRIES: u64 = 5;
/// The number of seeds with which each of several scenarios is tried, until one shows the anomaly.
const FIRST_TRIES: u64 = 2;

/// The search for a short scenario.
pub struct ScenarioShrinker {
    wanted: WantedAnomaly,
    /// What all runs share.
    base: Test,
    /// The system as the file names it.
    system: String,
    /// The comments that begin the file.
    comments: Vec<String>,
    /// The steps of the shortest scenario so far.
    pub steps: Vec<String>,
    /// The nodes that begin stopped.
    stopped: Vec<String>,
    /// The steps that are never left out.
    kept: Vec<String>,
    /// The scenarios that too few seeds have failed. They are not run again.
    rejected: BTreeSet<Vec<String>>,
    /// The first seed with which `steps` show the anomaly.
    seed: u64,
    /// How many seeds a scenario is tried with, and how many of them must show the anomaly.
    seeds: u32,
    needed: u32,
    pub runs: u32,
    /// The number of runs after which the search ends.
    most_runs: u32,
    pub(super) budget: Budget,
    pub stop: Arc<AtomicBool>,
    /// Why the last run did not take place, if it failed.
    pub last_error: Option<HarnessError>,
}

impl ScenarioShrinker {
    /// Prepares to leave out steps of the scenario that a run has followed. Returns `None` if it has followed
    /// none, or one with `load`, whose operations must be shrunk too.
    ///
    /// # Errors
    /// If the run cannot be read, has no anomaly, or its target is not available.
    pub fn of_recorded(
        run: &RecordedRun,
        path: &Path,
        store: PathBuf,
        limits: &Limits,
    ) -> Result<Option<ScenarioShrinker>, HarnessError> {
        let Some(source) = &run.spec.scenario else { return Ok(None) };
        let scenario = Source::read(&source.file)?.parse()?;
        if scenario.has_load {
            return Ok(None);
        }

        let analysis =
            rules::analyze_run(&run.run_directory, &run.test, &run.history()?, run.spec.time_budget)?;
        let Some((report, anomaly)) = first_anomaly(&analysis.reports, None) else {
            let why = format!("its verdict is {}, so there is no anomaly to keep", analysis.verdict);
            return Err(HarnessError::new(format!("shrink {}", path.display()), why));
        };
        let (on, _) = run.spec.on.clone().resolve()?;
        let test = Test::from(TestSpec { on, store, nodes: Some(run.test.nodes), ..run.spec.clone() });
        let mut shrinker =
            ScenarioShrinker::new(test, WantedAnomaly::new(report, anomaly, None), run, limits);

        shrinker.take_comments(&scenario);
        shrinker.stopped.clone_from(&scenario.stopped);
        let violated = scenario
            .lines
            .iter()
            .find(|line| anomaly.story.contains(&format!("line {}, `{}`", line.number, line.text)));
        match violated {
            Some(violated) if report.checker == check::scenario::NAME => {
                shrinker.steps = scenario.written.iter().map(|line| line.indent(&line.text)).collect();
                shrinker.kept = premises(&scenario, violated);
                shrinker.wanted.step = Some(violated.text.clone());
            }
            _ => shrinker.steps = without_musts(&scenario),
        }
        Ok(Some(shrinker))
    }

    /// Turns the `smallest` run that shrinking has made of the `recorded` one into a scenario.
    ///
    /// # Errors
    /// Why no scenario shows its anomaly.
    pub fn of_smallest(
        smallest: &RunResult,
        wanted: WantedAnomaly,
        recorded: &RecordedRun,
        limits: &Limits,
    ) -> Result<ScenarioShrinker, String> {
        let spec = &smallest.test.spec;
        if wanted.checker == own_model::NAME || !spec.command.is_empty() || !spec.strikes.is_empty() {
            return Err("scenarios have no experiments on an API, no command and no strikes".to_owned());
        }
        let test = smallest.test.clone().nodes(smallest.file.nodes).with(|spec| spec.concurrency = None);
        let mut shrinker = ScenarioShrinker::new(test, wanted, recorded, limits);

        let mut forms = Vec::new();
        for naming in [Naming::Roles, Naming::Numbers] {
            // Without a leader, and with roles of the definition, the numbers say what the nodes are.
            let has_leader = smallest.observations.leaders.iter().any(|(_, leaders)| leaders.len() == 1);
            if naming == Naming::Numbers || has_leader && smallest.file.application.nodes.is_empty() {
                forms.push(with_success(transcript::steps(smallest, naming)?, &smallest.file.workload));
            }
        }
        // The write that `with_success` adds needs its repair.
        shrinker.kept = vec![REPAIR.to_owned()];
        if shrinker.shrink_best_of(forms) {
            return Ok(shrinker);
        }
        Err(match &shrinker.last_error {
            Some(error) => error.to_string(),
            None => format!(
                "as steps, the run did not show the anomaly in {}",
                counted(shrinker.runs, "run", "runs")
            ),
        })
    }

    /// Prepares to look for a scenario in place of the `recorded` run, with the budget left to its `trials`.
    pub(super) fn of_trials(trials: &Trials, recorded: &RecordedRun) -> ScenarioShrinker {
        let limits = Limits { stop: Arc::clone(&trials.stop), ..Limits::default() };
        let test = trials.base.clone().with(|spec| spec.concurrency = None);
        ScenarioShrinker {
            budget: trials.budget,
            ..ScenarioShrinker::new(test, trials.wanted.clone(), recorded, &limits)
        }
    }

    /// Takes the steps of the first of these scenarios that shows the anomaly, and returns its name.
    pub(super) fn begin_with_any(
        &mut self,
        scenarios: &[(&'static str, Scenario)],
        status: fn(&str),
    ) -> Option<&'static str> {
        for number in 0..FIRST_TRIES {
            let seed = self.seed.wrapping_add(number);
            for (name, scenario) in scenarios {
                if self.is_over() {
                    return None;
                }
                status(&format!("trying the classic scenario {name}"));
                self.base.spec.nodes = scenario.nodes;
                let steps = without_musts(scenario);
                self.runs += 1;
                let variants = Variants::new(Files::ForTarget, Some(&self.wanted), &self.stop);
                let Ok(rerun) = variants.run(self.test(&steps, seed)) else { continue };
                self.budget.spend(rerun.work());
                if rerun.shows_anomaly {
                    self.steps = steps;
                    self.seed = seed;
                    self.take_comments(scenario);
                    return Some(name);
                }
            }
        }
        None
    }

    fn take_comments(&mut self, scenario: &Scenario) {
        if let Some(title) = &scenario.title {
            self.comments = vec![title.clone()];
        }
        self.comments
            .extend(scenario.likely_mistake.iter().map(|mistake| format!("Likely mistake: {mistake}.")));
    }

    fn new(test: Test, wanted: WantedAnomaly, recorded: &RecordedRun, limits: &Limits) -> ScenarioShrinker {
        let cost = test.spec.on.properties().cost;
        let (seeds, most_runs) = match cost {
            Cost::Low => (20, 2_000),
            Cost::Moderate => (4, 100),
            Cost::RealTime | Cost::High => (2, 30),
        };
        let system = match recorded.code() {
            Code::Packed { original, .. } => original,
            _ => from_working_directory(&recorded.spec.system),
        };
        ScenarioShrinker {
            comments: vec![format!("{} in {}", wanted.name, recorded.test.system)],
            wanted,
            system,
            steps: Vec::new(),
            stopped: Vec::new(),
            kept: Vec::new(),
            rejected: BTreeSet::new(),
            seed: test.spec.seed.unwrap_or(recorded.test.seed),
            base: test.with(without_steps),
            seeds: limits.tries.unwrap_or(seeds),
            needed: 1,
            runs: 0,
            most_runs,
            budget: Budget::new(limits.time, limits.usual.unwrap_or(super::trials::USUAL_BUDGET), cost),
            stop: Arc::clone(&limits.stop),
            last_error: None,
        }
    }

    /// Returns the name of the anomaly.
    pub fn anomaly(&self) -> &str {
        &self.wanted.name
    }

    /// Returns whether no further run may begin.
    pub fn is_over(&self) -> bool {
        self.runs >= self.most_runs || self.budget.is_over() || self.stop.load(Ordering::Relaxed)
    }

    /// Leaves out steps. Returns whether the anomaly has occurred again.
    pub fn minimize(&mut self) -> bool {
        self.shrink_best_of(vec![self.steps.clone()])
    }

    /// Shrinks the form that fails with the most seeds, or the earlier of two. Returns whether any fails.
    fn shrink_best_of(&mut self, forms: Vec<Vec<String>>) -> bool {
        let mut most = 0;
        // A rare anomaly gets more seeds in a second round, where they are cheap.
        for factor in [1, 10] {
            if most > 0 || factor > 1 && self.base.spec.on.properties().cost != Cost::Low {
                break;
            }
            self.seeds = self.seeds.saturating_mul(factor);
            for form in &forms {
                if most == self.seeds {
                    break;
                }
                let shown = self.failing_seeds(form, most + 1, self.seeds);
                if shown.len() as u32 > most {
                    most = shown.len() as u32;
                    self.steps.clone_from(form);
                    self.seed = shown[0];
                }
            }
        }
        if most == 0 {
            return false;
        }

        // A shorter scenario must still fail with three quarters as many seeds.
        self.needed = (3 * most).div_ceil(4);
        for index in 0..self.steps.len() {
            self.lower_repetitions(index);
        }
        let steps = self.steps.clone();
        minimize(&steps, |rest| self.accept(rest));
        true
    }

    /// Finds the fewest repetitions of the step at this index, by bisection.
    fn lower_repetitions(&mut self, index: usize) {
        let step = self.steps[index].clone();
        let Some((before, mut enough, after)) = split_repetitions(&step) else { return };
        let is_block = before.trim_start() == "repeat";
        let mut too_few = 0;
        while too_few + 1 < enough {
            let count = too_few + (enough - too_few) / 2;
            let mut steps = self.steps.clone();
            steps[index] = if is_block {
                format!("{before} {count}:")
            } else if count == 1 {
                format!("{before}{after}")
            } else {
                format!("{before}, {count} times{after}")
            };
            if self.accept(&steps) {
                enough = count;
            } else {
                too_few = count;
            }
        }
    }

    /// Makes these steps the best ones if enough seeds show the anomaly, and returns whether they do.
    fn accept(&mut self, steps: &[String]) -> bool {
        // A scenario without a successful call could never pass.
        let loses_success = has_success(&self.steps) && !has_success(steps);
        let loses_premise = self
            .kept
            .iter()
            .any(|kept| count(steps, kept) < count(&self.kept, kept).min(count(&self.steps, kept)));
        if loses_success || loses_premise || self.rejected.contains(steps) {
            return false;
        }
        let shown = self.failing_seeds(steps, self.needed, self.needed);
        if (shown.len() as u32) < self.needed {
            self.rejected.insert(steps.to_vec());
            return false;
        }
        self.steps = steps.to_vec();
        self.seed = shown[0];
        true
    }

    /// Returns seeds with which some steps show the anomaly. It stops when it has `enough`, or can no longer
    /// get the `least` that are of use.
    fn failing_seeds(&mut self, steps: &[String], least: u32, enough: u32) -> Vec<u64> {
        if self.is_over() || self.seeds < least {
            return Vec::new();
        }
        let seed_of = |number: u32| self.seed.wrapping_add(number.into());
        let tests = (0..self.seeds).map(|number| self.test(steps, seed_of(number)));
        let mut budget = self.budget;
        let mut last_error = None;

        let variants = Variants::new(Files::ForTarget, Some(&self.wanted), &self.stop);
        let Ok(tally) = variants.run_each::<Infallible>(tests, |result, tally| {
            match result {
                Ok(rerun) => budget.spend(rerun.work()),
                Err(error) => last_error = Some(error),
            }
            let shown = tally.shown.len() as u32;
            let is_decided = shown >= enough || shown + (self.seeds - tally.runs) < least;
            let is_over = self.runs + tally.runs >= self.most_runs || budget.is_over();
            // A mistake, such as a name whose step was left out, is the same with every seed.
            Ok(if is_decided || is_over || last_error.is_some() { Then::Stop } else { Then::Next })
        });

        let shown = tally.shown.into_iter().map(seed_of).collect();
        self.runs += tally.runs - u32::from(last_error.is_some());
        self.budget = budget;
        self.last_error = last_error;
        shown
    }

    fn test(&self, steps: &[String], seed: u64) -> Test {
        let source = Source { file: FILE.into(), text: self.text_of(steps, seed) };
        self.base.clone().seed(seed).with(|spec| spec.scenario = Some(source))
    }

    /// Returns the file of the shortest scenario.
    pub fn text(&self) -> String {
        secrets::known().hidden_in_scenario(&self.text_of(&self.steps, self.seed))
    }

    fn text_of(&self, steps: &[String], seed: u64) -> String {
        let spec = TestSpec {
            system: self.system.clone(),
            seed: Some(seed),
            nodes: None,
            store: STORE.into(),
            ..self.base.spec.clone()
        };
        let test = command::quote_for_shell(&passwords::hide(&command::words(&spec)));

        let mut text = String::new();
        for comment in &self.comments {
            text += &format!("# {}\n", comment.replace('\n', " "));
        }
        text += &format!("{SHRUNK_COMMENT}\n");
        text += &format!("{test}\n");
        if let Some(nodes) = self.base.spec.nodes {
            text += &format!("nodes {nodes}\n");
        }
        if !self.stopped.is_empty() {
            text += &format!("stopped {}\n", self.stopped.join("+"));
        }
        format!("{text}\n{}\n", steps.join("\n"))
    }

    /// Runs the shortest scenario in a run directory. Returns `None` if the anomaly has not occurred again,
    /// as can happen on a real cluster. The results are not yet written.
    ///
    /// # Errors
    /// If the run cannot take place.
    pub fn finish(&self) -> Result<Option<RunResult>, HarnessError> {
        // A signal has ended the search, not these runs.
        let never = AtomicBool::new(false);
        let variants = Variants::new(Files::Always, Some(&self.wanted), &never);
        let tests = (0..LAST_TRIES).map(|number| self.test(&self.steps, self.seed.wrapping_add(number)));
        let mut found = None;
        variants.run_each::<HarnessError>(tests, |result, _| {
            let rerun = result?;
            if rerun.shows_anomaly {
                found = Some(rerun.keep());
            }
            Ok(if found.is_some() || self.stop.load(Ordering::Relaxed) { Then::Stop } else { Then::Next })
        })?;
        Ok(found)
    }
}

/// Removes the calls and faults of a test, and the options that a scenario does not use.
fn without_steps(spec: &mut TestSpec) {
    *spec = TestSpec {
        operations: None,
        allow_missing: false,
        rate: DEFAULT_RATE,
        time_limit: DEFAULT_TIME_LIMIT,
        ..spec.clone().following(Operations::default(), Faults::Default)
    };
    spec.chosen_defaults.rate = false;
    spec.chosen_defaults.time_limit = false;
}

/// Returns a path below the working directory as a relative one, which also holds in another checkout.
fn from_working_directory(system: &str) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    Path::new(system).strip_prefix(here).map_or(system.to_owned(), |path| path.display().to_string())
}

/// Splits a line such as `n1: read x, 3 times &` or `repeat 3:` at the number of its repetitions.
fn split_repetitions(step: &str) -> Option<(&str, u32, &str)> {
    if let Some((before, count)) = step.strip_suffix(':').and_then(|header| header.rsplit_once(' ')) {
        return Some((before, count.parse().ok()?, ":"));
    }
    let (start, after) = step.rsplit_once(" times")?;
    let (before, count) = start.rsplit_once(',')?;
    Some((before, count.trim().parse().ok()?, after))
}

fn count(steps: &[String], step: &str) -> usize {
    steps.iter().filter(|other| *other == step).count()
}

fn has_success(steps: &[String]) -> bool {
    steps.iter().any(|step| step.contains(SUCCEEDS))
}

/// Ends some steps with a write that must succeed, unless they have such a call.
fn with_success(mut steps: Vec<String>, workload: &str) -> Vec<String> {
    let write = match workload {
        _ if has_success(&steps) => return steps,
        "register" => "write x",
        "set" => "add x",
        "list" => "append x",
        "rw" | "commit" => "txn write x",
        "append" => "txn append x",
        _ => return steps,
    };
    steps.extend([REPAIR.to_owned(), format!("n1: {write}{SUCCEEDS}")]);
    steps
}

/// Returns the lines of a scenario without their `must`, which even a correct system may violate once other
/// steps are left out.
fn without_musts(scenario: &Scenario) -> Vec<String> {
    let mut steps = Vec::new();
    for written in &scenario.written {
        let line = scenario.lines.iter().find(|line| line.number == written.number);
        steps.push(written.indent(&line.map_or(written.text.clone(), Line::without_must)));
    }
    steps
}

/// Returns the steps on which a violated `must` may rest. Without its write, any system would violate
/// `read x must be 1`, and without its partition, `write x must be fail`.
fn premises(scenario: &Scenario, violated: &Line) -> Vec<String> {
    let demands_success = violated.text.contains(" must be ok");
    let mut kept = Vec::new();
    for written in &scenario.written {
        // The last step of a restart is its start, and a line with `repeat` has none.
        let Some(line) = scenario.lines.iter().rfind(|line| line.number == written.number) else {
            kept.extend((written.number < violated.number).then(|| written.indent(&written.text)));
            continue;
        };
        let is_premise = match &line.step {
            _ if line.number > violated.number => violated.in_background || written.depth > 0,
            _ if line.number == violated.number => true,
            Step::Call { call, expectation, .. } => !call.shape().is_read() || expectation.is_some(),
            Step::Fault(fault) => !demands_success || fault.starts_with("repair:"),
            // A name that another step uses cannot be left out anyway.
            Step::Name { .. } => line.step.awaits_new_leader(),
            _ => true,
        };
        if is_premise {
            kept.push(written.indent(&line.text));
        }
    }
    kept
}
