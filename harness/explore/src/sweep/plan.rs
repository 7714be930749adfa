//! The tests of a sweep: all combinations of seeds, systems, workloads and bugs, and the part of them for one
//! machine.
//!
//! The files of a sweep name a test by its arguments for `tribunal`, and a *combination* is such a list
//! without the seed. The program parses each combination once, into [`Specs`]. The tests are numbered seed by
//! seed, with all combinations for each seed. A *shard* is the part for one machine: of `n` shards, shard `i`
//! runs the tests whose number is `i` modulo `n`.

use super::classics::{self, SystemScenarios};
use super::guarantees::Guarantee;
use cluster::HarnessError;
use runner::check::promises::LeftOut;
use runner::spec::command::has_option;
use runner::spec::{TestSpec, passwords, programs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The largest number of tests.
const MAX_TESTS: u64 = 10_000_000;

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
    /// The search that is a part of a sweep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub searched: Option<Searched>,
    /// The time budget of a sweep that has more seeds than it can run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_budget: Option<Duration>,
    /// The classic scenarios that run beside the tests of the seeds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scenarios: Vec<SystemScenarios>,
    /// The guarantees that the runs have to test.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guarantees: Vec<Guarantee>,
    /// The workloads and classic scenarios of the systems that are no promises of this sweep.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<LeftOut>,
}

/// A search within a sweep.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Searched {
    /// The name of its file in a corpus.
    pub name: String,
    /// It lies above the seeds of the sweep, and above those in the corpus.
    pub first_seed: u64,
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
    /// The names of the workloads; if there are none, the sweep covers all guarantees of each system.
    #[serde(default)]
    pub workloads: Vec<String>,
    /// The planted bugs to enable, one at a time; if there are none, correct systems are tested.
    #[serde(default)]
    pub bugs: Vec<String>,
    /// Further options of `tribunal test` for each test.
    #[serde(default)]
    pub options: Vec<String>,
}

/// The test of each combination by its arguments, or why they are refused.
pub type Specs = BTreeMap<Vec<String>, Result<TestSpec, HarnessError>>;

pub fn default_seeds() -> String {
    "100".to_owned()
}

impl SweepPlan {
    /// Creates the plan of a whole sweep that has only the tests of its seeds.
    pub fn new(suite: Suite) -> SweepPlan {
        SweepPlan {
            suite,
            shard: (0, 1),
            max_anomalies: None,
            search: None,
            searched: None,
            time_budget: None,
            scenarios: Vec::new(),
            guarantees: Vec::new(),
            left_out: Vec::new(),
        }
    }

    /// Returns whether it is not meant to use up its seeds.
    pub fn is_endless(&self) -> bool {
        self.search.is_some() || self.time_budget.is_some()
    }

    /// Returns the name of its file in a corpus, if it is a search or has one.
    pub fn name_in_corpus(&self) -> Option<&str> {
        self.search.as_deref().or(self.searched.as_ref().map(|searched| searched.name.as_str()))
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
        for guarantee in &mut plan.guarantees {
            guarantee.test = passwords::hide(&guarantee.test);
        }
        plan
    }

    /// Returns the arguments of each combination, which is a test without its seed.
    pub fn combinations(&self) -> impl Iterator<Item = Vec<String>> {
        self.suite.tests.iter().flat_map(Combination::tests)
    }

    /// Returns the arguments of each test that the sweep may add to those of its seeds, without a seed: the
    /// scenarios, and the plain tests of the guarantees.
    pub fn added_combinations(&self) -> Vec<Vec<String>> {
        let mut added = classics::combinations(&self.scenarios);
        added.extend(self.guarantees.iter().map(|guarantee| guarantee.test.clone()));
        added
    }

    /// Returns the seeds of the whole sweep.
    ///
    /// # Errors
    /// If they are malformed, or too many.
    pub fn seeds(&self) -> Result<RangeInclusive<u64>, HarnessError> {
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

/// Returns the arguments for each of these values of an option. Without values, there is one empty choice.
fn choices(flag: &str, values: &[String]) -> Vec<Vec<String>> {
    if values.is_empty() {
        return vec![Vec::new()];
    }
    values.iter().map(|value| vec![flag.to_owned(), value.clone()]).collect()
}

impl Combination {
    /// Returns the arguments of its tests without the seed.
    pub fn tests(&self) -> Vec<Vec<String>> {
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
        SweepPlan { shard, ..SweepPlan::new(Suite { seeds: seeds.to_owned(), tests: vec![first] }) }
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
