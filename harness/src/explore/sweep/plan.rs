//! The tests of a sweep: all combinations of seeds, systems, workloads and bugs, and the part of them for one
//! machine.
//!
//! A test is a list of arguments for `tribunal`, and a *combination* is such a list without the seed. The
//! tests are numbered seed by seed, with all combinations for each seed. A *shard* is the part for one
//! machine: of `n` shards, shard `i` runs the tests whose number is `i` modulo `n`.

use super::classics::{self, SystemScenarios};
use super::shard;
use crate::spec::command::{has_option, value_of};
use crate::spec::syntax::Syntax;
use crate::spec::{Target, TestSpec, compose, passwords, preset, programs};
use cluster::HarnessError;
use history::formats::read_text;
use history::internal::{Access, CallTrigger};
use protocols::Bug;
use protocols::catalog::PROTOCOLS;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;
use systems::internal::SystemSpec;

/// The largest number of tests.
const MAX_TESTS: u64 = 10_000_000;

/// The choices from which the plan of a new sweep follows.
#[derive(Debug, Clone, Default)]
pub struct PlanOptions {
    /// The file with the seeds and combinations. It takes the place of all fields down to `no_swarm`.
    pub suite: Option<PathBuf>,
    /// As [`Suite::seeds`].
    pub seeds: String,
    /// The systems; if there are none, each bug is tested in a protocol that can have it.
    pub systems: Vec<String>,
    pub workloads: Vec<String>,
    /// The names of planted bugs, or `all`.
    pub bugs: Vec<String>,
    /// Further options of `tribunal test` for each test.
    pub test_options: Vec<String>,
    /// Whether tests that name no faults or operations get the default ones, instead of those that their seed
    /// draws.
    pub no_swarm: bool,
    /// The part to run, such as `2/5` or `auto`.
    pub shard: Option<String>,
    /// As [`SweepPlan::max_anomalies`].
    pub max_anomalies: Option<u32>,
    /// For a search, its time and the last seed in its corpus. These choose the seeds if they are
    /// [`AUTO_SEEDS`].
    pub search: Option<(Duration, u64)>,
    /// Whether the sweep may add the classic scenarios to the tests of its seeds.
    pub allows_scenarios: bool,
}

/// Everything that determines the tests of a sweep, as in `sweep.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SweepPlan {
    /// The combinations of seeds, systems, workloads and bugs.
    pub suite: Suite,
    /// The part of the tests that this sweep runs, counted from 0, and the number of parts.
    pub shard: (u64, u64),
    /// The number of anomalies after which a combination is tested with no further seed; `None` for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_anomalies: Option<u32>,
    /// For a search, the name of its file in a corpus.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub search: Option<String>,
    /// The classic scenarios that run beside the tests of the seeds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scenarios: Vec<SystemScenarios>,
}

/// The seeds and combinations of tests of a sweep, as in the file of `--combinations`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Suite {
    /// The seeds with which each combination is tested: a range such as `1001-2000`, or a number such as
    /// `200` for `1-200`.
    #[serde(default = "default_seeds")]
    pub seeds: String,
    /// The combinations of systems, workloads and bugs.
    #[serde(rename = "test")]
    pub tests: Vec<Combination>,
}

/// A `[[test]]` of a file of combinations: each of its systems is tested with each workload and each bug.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Combination {
    /// The names of the systems to test.
    pub systems: Vec<String>,
    /// The names of the workloads; if there are none, each system is tested with its default one.
    #[serde(default)]
    pub workloads: Vec<String>,
    /// The planted bugs to enable, one at a time; if there are none, correct systems are tested.
    #[serde(default)]
    pub bugs: Vec<String>,
    /// Further options of `tribunal test` for each test.
    #[serde(default)]
    pub options: Vec<String>,
}

/// The seeds of a search that follow those in its corpus.
pub const AUTO_SEEDS: &str = "auto";

const SWARM: &str = "--swarm";

/// The value of `--bug` that stands for every planted bug.
const ALL_BUGS: &str = "all";

/// The tests of combinations by their arguments.
pub type Specs = BTreeMap<Vec<String>, Result<TestSpec, HarnessError>>;

fn refused(why: String) -> HarnessError {
    HarnessError::new("use the options of the tests", why)
}

fn default_seeds() -> String {
    "100".to_owned()
}

impl SweepPlan {
    /// Creates the plan of a new sweep.
    ///
    /// # Errors
    /// If the suite cannot be read, a value is invalid, there is no such system, or `tribunal test` refuses
    /// an option.
    pub fn of(args: &PlanOptions, syntax: &dyn Syntax) -> Result<SweepPlan, HarnessError> {
        let suite = match &args.suite {
            Some(path) => Suite::read(path, syntax)?,
            None => Suite { seeds: args.seeds.clone(), tests: combinations(args, &options(args)?)? },
        };
        let shard = match &args.shard {
            Some(text) => shard::parse(text, |name| env::var(name).ok())
                .map_err(|why| HarnessError::new("use --shard", why))?,
            None => (0, 1),
        };
        let mut plan = SweepPlan {
            suite,
            shard,
            max_anomalies: args.max_anomalies,
            search: None,
            scenarios: Vec::new(),
        };
        if let Some((time, last_seed)) = args.search {
            plan.make_search(time, last_seed, syntax)?;
        }

        // A mistake is reported before the sweep has a directory.
        plan.seeds()?;
        for system in plan.suite.tests.iter().flat_map(|combination| &combination.systems) {
            compose::find(system, &Target::Auto)?;
        }
        for combination in &plan.suite.tests {
            combination.check_options(syntax)?;
        }

        let mut announced = BTreeSet::new();
        for spec in plan.specs(syntax).values().flatten() {
            if announced.insert(spec.system.clone()) {
                compose::announce(spec)?;
            }
        }
        plan.scenarios = scenarios(args, syntax)?;
        Ok(plan)
    }

    /// Makes it the plan of a search for this time.
    fn make_search(
        &mut self,
        time: Duration,
        last_seed: u64,
        syntax: &dyn Syntax,
    ) -> Result<(), HarnessError> {
        // These rates are upper bounds for any machine. A longer list of seeds would only fill the memory.
        const PROTOCOL_TESTS_PER_SECOND: u64 = 500;
        const SERVER_TESTS_PER_SECOND: u64 = 20;
        const MOST_TESTS: u64 = 1_000_000;

        let specs: Vec<_> = self.specs(syntax).into_values().flatten().collect();
        if let Some(spec) = specs.iter().find(|spec| spec.on.name() != "sim") {
            let error = HarnessError::new(
                format!("search on the target {}", spec.on.name()),
                "only the simulator has places",
            );
            return Err(error.advise("Use --on sim, or `tribunal sweep`."));
        }
        if specs.iter().any(|spec| !spec.strikes.is_empty()) {
            return Err(HarnessError::new("use --strike for the tests", "the search chooses their strikes"));
        }

        if self.suite.seeds == AUTO_SEEDS {
            let has_protocol = specs.iter().any(|spec| programs::is_simulated(&spec.system));
            let rate = if has_protocol { PROTOCOL_TESTS_PER_SECOND } else { SERVER_TESTS_PER_SECOND };
            let count = time
                .as_secs()
                .max(1)
                .saturating_mul(rate)
                .saturating_mul(self.shard.1)
                .min(MOST_TESTS / specs.len().max(1) as u64);
            self.suite.seeds = format!("{}-{}", last_seed + 1, last_seed + count);
        }
        self.search =
            Some(format!("{}-{}", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%6f"), self.shard.0 + 1));
        Ok(())
    }

    /// Returns the plan as it is stored. A sweep that is resumed takes its passwords from the environment.
    pub fn without_passwords(&self) -> SweepPlan {
        let mut plan = self.clone();
        for combination in &mut plan.suite.tests {
            combination.options = passwords::hide(&combination.options);
        }
        for system in &mut plan.scenarios {
            system.test = passwords::hide(&system.test);
        }
        plan
    }

    /// Returns the test of each combination by its arguments, without a seed, or why they are refused.
    pub fn specs(&self, syntax: &dyn Syntax) -> Specs {
        specs(self.combinations(), syntax)
    }

    /// Returns the arguments of each combination, which is a test without its seed.
    pub fn combinations(&self) -> impl Iterator<Item = Vec<String>> {
        self.suite.tests.iter().flat_map(Combination::tests)
    }

    /// Returns the arguments of each scenario, without a seed.
    pub fn scenario_combinations(&self) -> Vec<Vec<String>> {
        classics::combinations(&self.scenarios)
    }

    pub(super) fn seeds(&self) -> Result<RangeInclusive<u64>, HarnessError> {
        let text = self.suite.seeds.as_str();
        let range = match text.split_once('-') {
            Some((first, last)) => first.trim().parse().ok().zip(last.trim().parse().ok()),
            None => text.trim().parse().ok().map(|count: u64| (1, count)),
        };
        let per_seed: usize = self.suite.tests.iter().map(|combination| combination.tests().len()).sum();
        let why = match range {
            Some((first, last)) if first > last => "there is no seed in this range".to_owned(),
            Some((first, last)) if (last - first) < MAX_TESTS / (per_seed as u64).max(1) => {
                return Ok(first..=last);
            }
            Some(_) => {
                format!("the sweep would have more than {MAX_TESTS} tests; use fewer seeds or combinations")
            }
            None => "use a number such as 100, or a range such as 1-200".to_owned(),
        };
        Err(HarnessError::new(format!("use the seeds {text:?}"), why))
    }

    /// Returns the arguments of each test that this sweep runs, without `--store`.
    ///
    /// # Errors
    /// If the seeds are invalid.
    pub fn tests(&self) -> Result<Vec<Vec<String>>, HarnessError> {
        let (part, parts) = self.shard;
        let combinations: Vec<Vec<String>> = self.combinations().collect();

        // All systems are tested with a seed before the next one, so that an early end leaves none out.
        let all = self.seeds()?.flat_map(|seed| {
            combinations
                .iter()
                .map(move |test| [test.as_slice(), &["--seed".to_owned(), seed.to_string()]].concat())
        });
        Ok(all.zip(0..).filter(|(_, number)| number % parts == part).map(|(test, _)| test).collect())
    }
}

impl Suite {
    fn read(path: &Path, syntax: &dyn Syntax) -> Result<Suite, HarnessError> {
        let suite = read_text(path).and_then(|text| {
            toml::from_str::<Suite>(&text.replace("\r\n", "\n")).map_err(|error| error.to_string())
        });
        let mut suite = suite
            .map_err(|why| HarnessError::new(format!("read the combinations in {}", path.display()), why))?;
        for combination in &mut suite.tests {
            combination.normalize(syntax);
        }
        Ok(suite)
    }
}

/// Returns the tests that these arguments describe, as [`SweepPlan::specs`] does.
pub fn specs(combinations: impl Iterator<Item = Vec<String>>, syntax: &dyn Syntax) -> Specs {
    combinations.map(|words| (words.clone(), spec(&words, syntax))).collect()
}

/// Returns the test that these arguments describe, without reading its files.
///
/// # Errors
/// If they are refused.
pub fn spec(words: &[String], syntax: &dyn Syntax) -> Result<TestSpec, HarnessError> {
    syntax.outline(words).map_err(refused)
}

/// Returns these options of tests with those of `--crash-points`. The given ones take precedence, and their
/// faults are added.
pub fn with_crash_points(given: &[String]) -> Vec<String> {
    let faults = Access::ALL.map(|access| format!("crash@{}", CallTrigger { access, nth: None })).join(",")
        + ",sparse";
    let usual = [("--on", "sim"), ("--nemesis-interval", "2s"), ("--time-limit", "20s"), ("--rate", "50")];

    let added =
        usual.into_iter().filter(|(flag, _)| !has_option(given, flag)).chain([("--nemesis", &*faults)]);
    added.flat_map(|(flag, value)| [flag.to_owned(), value.to_owned()]).chain(given.iter().cloned()).collect()
}

/// Returns the options of all tests: the given ones, and `--swarm` unless they say which faults or operations
/// to run.
fn options(args: &PlanOptions) -> Result<Vec<String>, HarnessError> {
    let given = &args.test_options;
    if args.no_swarm && has_option(given, SWARM) {
        return Err(HarnessError::new(
            "use --no-swarm",
            "the options of the tests have --swarm; remove one of them",
        ));
    }

    let mut options = Vec::new();
    if args.search.is_some() && !has_option(given, "--on") {
        options.extend(["--on".to_owned(), "sim".to_owned()]);
    }
    let choices =
        [SWARM, "--nemesis", "--nemesis-file", "--nemesis-interval", "--plan", "--operations", "--scenario"];
    if !args.no_swarm && !choices.iter().any(|flag| has_option(given, flag)) {
        options.push(SWARM.to_owned());
    }
    options.extend(given.iter().cloned());
    Ok(options)
}

/// Returns the classic scenarios of the systems, if the options leave open what the runs do.
fn scenarios(args: &PlanOptions, syntax: &dyn Syntax) -> Result<Vec<SystemScenarios>, HarnessError> {
    let has_choice = args.suite.is_some()
        || args.no_swarm
        || has_option(&args.test_options, SWARM)
        || !args.workloads.is_empty()
        || !args.bugs.is_empty();
    if has_choice || !args.allows_scenarios {
        return Ok(Vec::new());
    }
    let mut options = options(args)?;
    options.retain(|option| option != SWARM);
    let plain =
        Combination { systems: args.systems.clone(), workloads: Vec::new(), bugs: Vec::new(), options };
    Ok(plain.tests().into_iter().filter_map(|test| SystemScenarios::of(test, syntax)).collect())
}

/// Returns the combinations that the options request. Without systems, each bug is tested in the first
/// protocol that can have it.
fn combinations(args: &PlanOptions, options: &[String]) -> Result<Vec<Combination>, HarnessError> {
    let given = Combination {
        systems: args.systems.clone(),
        workloads: args.workloads.clone(),
        bugs: args.bugs.clone(),
        options: options.to_vec(),
    };
    let has_systems = !args.systems.is_empty();
    let has_all_bugs = args.bugs.iter().any(|name| name == ALL_BUGS);
    if has_systems && !has_all_bugs {
        return Ok(by_scenario(given, args.search.is_some()));
    }

    let bugs: Vec<Bug> = if has_all_bugs {
        Bug::ALL.to_vec()
    } else {
        let parsed = args.bugs.iter().map(|name| name.parse()).collect::<Result<_, _>>();
        parsed.map_err(|why: String| HarnessError::new("use --bug", why))?
    };
    let systems: Vec<&str> = if has_systems {
        args.systems.iter().map(String::as_str).collect()
    } else {
        PROTOCOLS.iter().map(|protocol| protocol.name).collect()
    };

    let mut combinations = Vec::new();
    for system in systems {
        let tested = bugs.iter().filter(|bug| {
            if has_systems { bug.protocols().contains(&system) } else { bug.protocols()[0] == system }
        });
        let bugs: Vec<_> = tested.map(|bug| bug.name().to_owned()).collect();
        if !bugs.is_empty() {
            combinations.push(Combination { systems: vec![system.to_owned()], bugs, ..given.clone() });
        }
    }
    if combinations.is_empty() {
        return Err(HarnessError::new("use --bug all", "these systems have no planted bugs"));
    }
    Ok(combinations)
}

/// Gives each scenario of the systems a combination of its own, unless the options say what to test. A
/// scenario's faults may be too harsh for other nodes or settings than its own.
fn by_scenario(mut all: Combination, is_search: bool) -> Vec<Combination> {
    let choices = [
        "--nodes",
        "--set",
        "--client-option",
        "--workload",
        "-w",
        "--expect",
        "--nemesis",
        "--nemesis-file",
        "--plan",
        "--operations",
        "--manifests",
        "--namespace",
        "--",
    ];
    let flags: Vec<_> = all.options.iter().filter_map(|option| option.split('=').next()).collect();
    let has_choice = choices.iter().any(|choice| flags.contains(choice));
    if !flags.contains(&SWARM) || has_choice || !all.workloads.is_empty() || !all.bugs.is_empty() {
        return vec![all];
    }

    let on = value_of(&all.options, "--on");
    let mut combinations = Vec::new();
    for system in std::mem::take(&mut all.systems) {
        let scenarios = match systems::internal::find(&system) {
            Ok(SystemSpec::Defined(definition)) => preset::for_sweep(&definition, on, is_search),
            _ => Vec::new(),
        };
        for scenario in &scenarios {
            combinations.push(Combination {
                systems: vec![system.clone()],
                options: [&scenario[..], &all.options].concat(),
                ..all.clone()
            });
        }
        if scenarios.is_empty() {
            all.systems.push(system);
        }
    }

    // The systems without scenarios stay together.
    if !all.systems.is_empty() {
        combinations.push(all);
    }
    combinations
}

/// Returns the arguments for each of these values of an option. Without values, there is one empty choice.
fn choices(flag: &str, values: &[String]) -> Vec<Vec<String>> {
    if values.is_empty() {
        return vec![Vec::new()];
    }
    values.iter().map(|value| vec![flag.to_owned(), value.clone()]).collect()
}

impl Combination {
    /// Brings names and numbers into the form that they have after the command line was read.
    fn normalize(&mut self, syntax: &dyn Syntax) {
        self.systems = syntax.normalize(&self.systems);
        for bug in &mut self.bugs {
            *bug = history::typed::name(bug);
        }
        self.options = syntax.normalize(&self.options);
    }

    /// Returns the arguments of its tests without the seed.
    fn tests(&self) -> Vec<Vec<String>> {
        let mut tests = Vec::new();
        for system in &self.systems {
            // Options of the user come later and so take precedence.
            let target = if programs::is_simulated(system) { "sim" } else { "auto" };
            let chosen = has_option(&self.options, "--on");
            let on = if chosen { Vec::new() } else { vec!["--on".to_owned(), target.to_owned()] };
            for workload in choices("--workload", &self.workloads) {
                for bug in choices("--bug", &self.bugs) {
                    let words = [vec!["test".to_owned(), system.clone()], on.clone(), workload.clone(), bug];
                    tests.push([words.concat(), self.options.clone()].concat());
                }
            }
        }
        tests
    }

    /// Checks the options of its tests, so that a mistake is reported before the sweep begins.
    fn check_options(&self, syntax: &dyn Syntax) -> Result<(), HarnessError> {
        for (flag, advice) in [
            ("--seed", "Choose the seeds with --seeds, or in the file of --combinations."),
            ("--store", "Use the option --store of `tribunal sweep`."),
        ] {
            if has_option(&self.options, flag) {
                let why = "the sweep sets it for each of them";
                return Err(HarnessError::new(format!("use {flag} for the tests"), why).advise(advice));
            }
        }

        if let Some(test) = self.tests().first() {
            syntax.parse(test).map_err(refused)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(seeds: &str, shard: (u64, u64)) -> SweepPlan {
        let text = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
        let first = Combination {
            systems: text(&["raft", "etcd"]),
            workloads: text(&["register", "append"]),
            bugs: Vec::new(),
            options: text(&["--swarm"]),
        };
        SweepPlan {
            suite: Suite { seeds: seeds.to_owned(), tests: vec![first] },
            shard,
            max_anomalies: None,
            search: None,
            scenarios: Vec::new(),
        }
    }

    #[test]
    fn every_combination_is_tested_once_by_the_parts_together() {
        let whole = plan("3-5", (0, 1)).tests().unwrap();
        assert_eq!(whole.len(), 3 * 2 * 2);
        assert_eq!(whole[0].join(" "), "test raft --on sim --workload register --swarm --seed 3");
        assert_eq!(whole[3].join(" "), "test etcd --on auto --workload append --swarm --seed 3");
        let mut parts: Vec<_> = (0..5).flat_map(|part| plan("3-5", (part, 5)).tests().unwrap()).collect();
        let mut expected = whole;
        parts.sort();
        expected.sort();
        assert_eq!(parts, expected);
        for (wrong, why) in [
            ("", "use a number"),
            ("many", "use a number"),
            ("5-3", "there is no seed"),
            ("0", "there is no seed"),
            ("1-99999999999", "more than 10000000 tests"),
        ] {
            let refused = plan(wrong, (0, 1)).tests().unwrap_err().to_string();
            assert!(refused.contains(why), "{wrong}: {refused}");
        }
    }
}
