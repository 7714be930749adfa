//! Decides whether a node that has logged no work had any work to do. The progress checks use this.
//!
//! The *load* is the number of successful operations of each name, and the number of runs of each test suite.
//! A *silence* is a time in which the log of a node gets no line that shows work.
//!
//! It is not known which part of the load gives a node work, or how often. But it is known how much load it
//! took to produce the earlier lines. Suppose that each unit of load is equally likely to cause a line. Then
//! the probability that all `n` lines fall before the silence is `(before / (before + during))^n`. A silence
//! counts as evidence only if that probability is at most [`CHANCE`] for every part of the load.

use history::CallName;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Without a suite, at least this many operations for each node must succeed during a silence.
const OPERATIONS_PER_NODE: u64 = 10;
/// At least this many runs of each suite must begin and pass during a silence.
const SUITE_RUNS: u64 = 3;
/// The largest accepted probability that a node has got no work by luck.
const CHANCE: f64 = 0.001;

/// Counts the runs of a suite, so that other threads can read the counts.
#[derive(Default)]
pub struct SuiteRuns {
    begun: AtomicU64,
    passed: AtomicU64,
    /// Whether the latest finished run has failed.
    has_failed: AtomicBool,
}

impl SuiteRuns {
    pub fn begin(&self) {
        self.begun.fetch_add(1, Ordering::Relaxed);
    }

    /// Records the end of a run.
    pub fn end(&self, has_passed: bool) {
        if has_passed {
            self.passed.fetch_add(1, Ordering::Relaxed);
        }
        self.has_failed.store(!has_passed, Ordering::Relaxed);
    }

    fn read(&self) -> Runs {
        Runs {
            begun: self.begun.load(Ordering::Relaxed),
            passed: self.passed.load(Ordering::Relaxed),
            has_failed: self.has_failed.load(Ordering::Relaxed),
        }
    }
}

/// The load of a run, while it goes on.
#[derive(Default)]
pub struct LoadMeter {
    pub successes: BTreeMap<CallName, u64>,
    pub suites: Vec<Arc<SuiteRuns>>,
}

impl LoadMeter {
    pub fn read(&self) -> Load {
        Load {
            successes: self.successes.clone(),
            suites: self.suites.iter().map(|runs| runs.read()).collect(),
        }
    }
}

/// The load of a run up to some moment.
#[derive(Clone, Default)]
pub struct Load {
    successes: BTreeMap<CallName, u64>,
    suites: Vec<Runs>,
}

impl Load {
    fn successes_of(&self, name: &CallName) -> u64 {
        self.successes.get(name).copied().unwrap_or(0)
    }
}

/// The counts of [`SuiteRuns`] at some moment.
#[derive(Clone, Copy)]
struct Runs {
    begun: u64,
    passed: u64,
    has_failed: bool,
}

/// A time in which a node has logged no work.
pub struct Silence<'l> {
    /// The number of lines of work that the node has logged before the silence.
    pub lines: u64,
    /// The load when the last of these lines was found.
    pub before: &'l Load,
    /// The load at the beginning and at the end of the silence.
    pub begin: &'l Load,
    pub end: &'l Load,
    /// The number of nodes that share the work.
    pub nodes: usize,
}

impl Silence<'_> {
    /// Returns how many operations have succeeded during the silence.
    pub fn successes(&self) -> u64 {
        self.end.successes.keys().map(|name| self.successes_of(name)).sum()
    }

    fn successes_of(&self, name: &CallName) -> u64 {
        self.end.successes_of(name) - self.begin.successes_of(name)
    }

    /// Returns how many runs of each suite have begun and passed during the silence.
    pub fn suite_runs(&self) -> impl Iterator<Item = u64> {
        self.begin
            .suites
            .iter()
            .zip(&self.end.suites)
            .map(|(begin, end)| end.passed.saturating_sub(begin.begun))
    }

    /// Returns whether so few operations have succeeded that a longer wait is pointless.
    pub fn is_starved(&self) -> bool {
        self.end.suites.is_empty() && self.successes() < OPERATIONS_PER_NODE * self.nodes as u64
    }

    /// Returns a message if too few operations have succeeded during the silence to show that the node had
    /// work. The counts are multiplied by `factor`, so that a caller can ask whether a longer wait would
    /// help.
    pub fn doubt_of_operations(&self, factor: f64) -> Option<String> {
        let which = if self.is_starved() {
            format!("{} operations", self.successes())
        } else {
            let (name, _) = self
                .before
                .successes
                .iter()
                .filter(|(name, before)| self.may_be_luck(**before, factor * self.successes_of(name) as f64))
                .min_by_key(|(name, _)| self.successes_of(name))?;
            format!("{} {name} operations", self.successes_of(name))
        };
        Some(format!("only {which} succeeded after the last repair; raise --rate or `within`"))
    }

    /// Returns why the suites may have given the node no work.
    pub fn doubt_of_suites(&self) -> Option<String> {
        for (before, runs) in self.before.suites.iter().zip(self.suite_runs()) {
            // A suite does the same in each run. But of several nodes, any may get that work.
            let is_regular = self.nodes == 1 && self.lines >= before.begun;
            if runs < SUITE_RUNS || !is_regular && self.may_be_luck(before.begun, runs as f64) {
                return Some(format!(
                    "only {runs} runs of the suite passed after the last repair; raise `within`"
                ));
            }
        }
        None
    }

    /// Returns whether to wait for more runs of the suites. That is so if no suite is failing, and either the
    /// caller `has_time` or a suite has passed fewer than [`SUITE_RUNS`] times.
    pub fn awaits_suites(&self, has_time: bool) -> bool {
        let go_on = self.end.suites.iter().all(|runs| !runs.has_failed);
        go_on && (has_time || self.suite_runs().any(|runs| runs < SUITE_RUNS))
    }

    /// Returns whether all lines may by luck have come from the load `before` the silence, and none from the
    /// load `during` it.
    fn may_be_luck(&self, before: u64, during: f64) -> bool {
        (before as f64 / (before as f64 + during)).powf(self.lines as f64) > CHANCE
    }
}
