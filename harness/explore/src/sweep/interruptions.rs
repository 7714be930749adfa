//! The interruptions that a sweep tries. Once the classic scenario of an operation has passed and counted its
//! steps, each interruption is due at each of them, with the same seed.
//!
//! Each pair of an operation and an interruption gets one random step before any gets a second, so that a
//! short sweep has a sample of all. Those that earlier sweeps in the same store have tried come last.

use super::classics::SystemScenarios;
use super::results::{self, TestLine, combination};
use crate::Conclusion;
use history::Rng;
use runner::check::promises::{Promises, Standing};
use runner::report::count::counted;
use runner::spec::scenario::interruptions::{name, operation_of};
use runner::spec::{command, passwords};
use runner::store::files;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The number of earlier sweeps whose results are read.
const REMEMBERED_SWEEPS: usize = 50;

/// How often earlier sweeps have tried each scenario, by its system and its name.
pub type Tried = BTreeMap<String, BTreeMap<String, usize>>;

/// The runs with interruptions that a sweep has before it.
#[derive(Clone, Default)]
pub struct Interruptions {
    systems: Vec<SystemScenarios>,
    tried: Tried,
    /// The number of seeds with which each operation has passed, by its test.
    rounds: BTreeMap<Vec<String>, usize>,
    /// The arguments of the runs, by their round, their earlier tries, their turn within their pair, and a
    /// random number.
    due: BTreeMap<(usize, usize, usize, u64), Vec<String>>,
}

/// Returns the arguments of a test without its seed, and without the interruption of its scenario.
pub fn operation_test(test: &[String]) -> Vec<String> {
    let mut words = combination(test).to_vec();
    if let [.., option, scenario] = &mut words[..]
        && option == "--scenario"
    {
        *scenario = operation_of(scenario).to_owned();
    }
    words
}

/// Returns the system whose classic scenario a result is.
fn system_of<'s>(systems: &'s [SystemScenarios], line: &TestLine) -> Option<&'s SystemScenarios> {
    let scenario = line.classic.as_ref()?;
    systems.iter().find(|system| passwords::hide(&system.combination(scenario)) == combination(&line.test))
}

/// Returns the runs that interrupt the operation of a result, if that has passed.
fn runs_of(systems: &[SystemScenarios], line: &TestLine) -> Vec<Vec<String>> {
    let (Conclusion::Valid, Some(operation), Some(steps), Some(seed)) =
        (line.verdict, &line.classic, line.signs.operation_steps, line.subject.seed)
    else {
        return Vec::new();
    };
    let Some(system) = system_of(systems, line) else { return Vec::new() };

    let mut runs = Vec::new();
    for interruption in system.interruptions.get(operation).into_iter().flatten() {
        for step in 1..=steps {
            let mut words = system.combination(&name(operation, step, interruption));
            words.extend(["--seed".to_owned(), seed.to_string()]);
            runs.push(words);
        }
    }
    runs
}

/// Returns what the earlier sweeps beside this directory have tried, if the systems have interruptions.
pub fn tried_before(systems: &[SystemScenarios], directory: &Path) -> Tried {
    let mut tried = Tried::new();
    if systems.iter().all(|system| system.interruptions.is_empty()) {
        return tried;
    }
    let store = directory.parent().unwrap_or(directory);
    let mut sweeps = files::list(store, "").unwrap_or_default();
    sweeps.retain(|name| name.to_string_lossy().starts_with("sweep-") && store.join(name) != directory);
    sweeps.sort();
    for sweep in sweeps.iter().rev().take(REMEMBERED_SWEEPS) {
        for line in results::read(&store.join(sweep)).unwrap_or_default() {
            if let Some(scenario) = line.classic {
                *tried.entry(line.subject.system).or_default().entry(scenario).or_default() += 1;
            }
        }
    }
    tried
}

impl Interruptions {
    /// Creates an empty queue.
    pub fn new(systems: &[SystemScenarios], tried: Tried) -> Interruptions {
        Interruptions { systems: systems.to_vec(), tried, ..Interruptions::default() }
    }

    /// Adds the runs that a result makes due.
    pub fn follow(&mut self, line: &TestLine) {
        let runs = runs_of(&self.systems, line);
        if runs.is_empty() {
            return;
        }
        let round = self.rounds.entry(combination(&line.test).to_vec()).or_default();
        *round += 1;
        let rng = Rng::new(line.subject.seed.unwrap_or_default());
        let shuffled: BTreeMap<u64, Vec<String>> =
            runs.into_iter().map(|words| (rng.split(&words.join(" ")).bits(), words)).collect();
        let mut turns: BTreeMap<(String, usize), usize> = BTreeMap::new();
        for (place, words) in shuffled {
            let scenario = command::value_of(&words, "--scenario").unwrap_or_default().to_owned();
            let interruption = scenario.rsplit(':').next().unwrap_or_default().to_owned();
            let of_system = self.tried.get(&line.subject.system);
            let tried = of_system.and_then(|tried| tried.get(&scenario)).copied().unwrap_or(0);
            let turn = turns.entry((interruption, tried)).or_default();
            *turn += 1;
            self.due.insert((*round, tried, *turn, place), words);
        }
    }

    /// Takes the arguments of the next run.
    pub fn take(&mut self) -> Option<Vec<String>> {
        self.due.pop_first().map(|(_, words)| words)
    }
}

/// What the interruptions of some operations have shown.
#[derive(Default)]
struct Count {
    possible: usize,
    tried: usize,
    passed: usize,
}

/// Adds what the interruptions have shown to the promises of a sweep. A failure is a finding of its own.
pub fn add_claims(systems: &[SystemScenarios], lines: &[TestLine], promises: &mut Promises) {
    let verdicts: BTreeMap<&[String], Conclusion> =
        lines.iter().map(|line| (&line.test[..], line.verdict)).collect();
    let mut seen = BTreeSet::new();
    let mut samples: BTreeMap<&str, Count> = BTreeMap::new();
    for line in lines {
        let runs = runs_of(systems, line);
        let (Some(operation), Some(steps)) = (&line.classic, line.signs.operation_steps) else { continue };
        if runs.is_empty() || !seen.insert(combination(&line.test)) {
            continue;
        }
        let ended: Vec<Conclusion> =
            runs.iter().filter_map(|run| verdicts.get(&passwords::hide(run)[..]).copied()).collect();
        let passed = ended.iter().filter(|verdict| **verdict == Conclusion::Valid).count();
        let system = &line.subject.system;
        if passed == runs.len() && system_of(systems, line).is_some_and(|system| system.has_steps) {
            let kinds = counted(runs.len() / steps as usize, "interruption", "interruptions");
            let steps = match steps {
                1 => "its only step".to_owned(),
                history::steps::MAX_STEPS => format!("each of its first {steps} steps"),
                _ => format!("each of its {steps} steps"),
            };
            let statement = format!("{system} passes `{operation}` after any one of {kinds} at {steps}");
            promises.add(statement, Standing::Held(format!("all {passed} came about")));
        } else {
            let count = samples.entry(system).or_default();
            count.possible += runs.len();
            count.tried += ended.len();
            count.passed += passed;
        }
    }

    for (system, Count { possible, tried, passed }) in samples {
        if passed > 0 {
            let statement = format!("{system} passes {passed} of {possible} interruptions of operations");
            promises.add(statement, Standing::Held(format!("{tried} were tried")));
        }
        if tried < possible {
            let what = format!("{} interruptions of {system}", possible - tried);
            promises.leave_out(what, "the next sweep with this store begins with them");
        }
    }
}
