//! Counts the runs of a regression test in which the situation of the bug came about, and names the others.

use history::wording::first_few;
use runner::report::count::counted;
use std::collections::BTreeSet;

/// At least one in this number of runs must have come about.
const RUNS_PER_TESTED: usize = 5;
/// The fewest runs that must have come about, unless that is more than half of all.
const FEWEST_TESTED: usize = 3;
/// How many seeds a result names.
const NAMED_SEEDS: usize = 5;

/// Why the situation of the bug has not come about in a run without an anomaly.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Miss {
    /// The run took another course, which says nothing against the system.
    Chance(String),
    /// The system has not done what the run waited for. That may be the bug itself.
    Stall(String),
}

/// The runs without an anomaly, by their seeds.
#[derive(Default)]
pub struct Tally {
    pub tested: Vec<u64>,
    by_chance: Vec<(u64, String)>,
    stalled: Vec<(u64, String)>,
}

impl Tally {
    pub fn add(&mut self, seed: u64, miss: Option<Miss>) {
        match miss {
            None => self.tested.push(seed),
            Some(Miss::Chance(why)) => self.by_chance.push((seed, why)),
            Some(Miss::Stall(why)) => self.stalled.push((seed, why)),
        }
    }

    fn runs(&self) -> usize {
        self.tested.len() + self.by_chance.len() + self.stalled.len()
    }

    /// Returns whether enough runs have come about for their seeds to be representative.
    pub fn has_enough(&self) -> bool {
        let tested = self.tested.len();
        RUNS_PER_TESTED * tested >= self.runs() && tested >= FEWEST_TESTED.min(self.runs() / 2)
    }

    /// Describes the runs that took another course, if there are any.
    pub fn misses(&self) -> Option<String> {
        let (runs, why) = self.described(&self.by_chance)?;
        Some(format!("{runs} did not come about: {why}"))
    }

    /// Describes the runs in which the system has failed to act, if there are any.
    pub fn stalls(&self) -> Option<String> {
        let (runs, why) = self.described(&self.stalled)?;
        Some(format!("in {runs} the system failed to act, which may be the bug itself: {why}"))
    }

    /// Returns the number and the seeds of some runs, and the reason of the first.
    fn described<'r>(&self, runs: &'r [(u64, String)]) -> Option<(String, &'r str)> {
        let (_, why) = runs.first()?;
        let seeds: BTreeSet<u64> = runs.iter().map(|(seed, _)| *seed).collect();
        let noun = if seeds.len() == 1 { "seed" } else { "seeds" };
        let all = counted(self.runs(), "run", "runs");
        Some((format!("{} of {all} ({noun} {})", runs.len(), first_few(seeds, NAMED_SEEDS)), why))
    }
}
