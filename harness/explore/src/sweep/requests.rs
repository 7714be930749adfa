//! The single failed requests that a sweep tries for a test suite in the simulator, as `tribunal steps` does.
//!
//! A first run lists the requests between the nodes while the suite runs once. Each failure of each request
//! is then due, with the same seed. One further run for each role kills only its nodes, because random faults
//! rarely take one service away just when another needs it. All these runs count only if they fail.

use super::plan::Specs;
use super::results::{TestLine, as_recorded, combination};
use super::{NumberedTest, Sweep};
use crate::Conclusion;
use crate::steps::TIME_LIMIT;
use runner::check::promises::{Promises, Standing};
use runner::spec::command::{value_of, with_option, without_option};
use runner::spec::faults::steps::NONE;
use runner::spec::{Faults, TestSpec};
use std::collections::{BTreeSet, VecDeque};

/// The numbers of these runs begin here, between those of interruptions and those of a search.
pub(super) const FIRST_NUMBER: usize = 1_500_000_000;
/// How many of them a sweep without a time budget has for each test of a seed.
const RUNS_PER_TEST: usize = 3;
const STEP: &str = "--step";
const NEMESIS: &str = "--nemesis";

/// The runs that a sweep has before it.
#[derive(Default)]
pub(super) struct Queue {
    /// The arguments of the runs that list requests, and then of the others.
    due: VecDeque<Vec<String>>,
    /// The runs that have a verdict of an earlier attempt at the sweep.
    done: BTreeSet<Vec<String>>,
    /// How many runs were taken, and how many may be.
    taken: usize,
    allowed: usize,
    shard: (usize, usize),
    listings: Vec<Vec<String>>,
}

/// Returns whether a test has a suite whose requests can be failed one by one.
fn has_steps(spec: &TestSpec) -> bool {
    if !spec.swarm || !spec.strikes.is_empty() || spec.command.is_empty() {
        return false;
    }
    // Only the system says which simulator `--on sim` means.
    let Ok(system) = runner::spec::setup::system(spec) else { return false };
    TestSpec { swarm: false, on: spec.on.clone().for_system(&system), ..spec.clone() }.can_have_steps()
}

/// Returns the faults that each kill the nodes of one role, unless the system does not tolerate them.
fn outages(spec: &TestSpec) -> Vec<String> {
    let Ok(system) = runner::spec::setup::system(spec) else { return Vec::new() };
    let listed = system.survives();
    let is_tolerated = listed.is_empty() || listed.split(',').any(|fault| fault == "kill");
    if !is_tolerated || spec.faults != Faults::Default {
        return Vec::new();
    }
    system.application().roles.iter().map(|(role, _)| format!("kill:{role}")).collect()
}

/// Returns the arguments of a combination with one fault in place of its swarm.
fn words_with_fault(combination: &[String], fault: &str) -> Vec<String> {
    with_option(&without_swarm(combination), NEMESIS, fault)
}

fn without_swarm(combination: &[String]) -> Vec<String> {
    let mut words = combination.to_vec();
    if let Some(swarm) = words.iter().position(|word| word == "--swarm") {
        words.remove(swarm);
    }
    words
}

/// Returns the arguments of a combination for one value of `--step`.
fn words_with_step(combination: &[String], step: &str) -> Vec<String> {
    let words = without_option(&without_option(&without_swarm(combination), "--expect"), "--time-limit");
    let words = with_option(&words, "--time-limit", &format!("{}s", TIME_LIMIT.as_secs()));
    with_option(&words, STEP, step)
}

/// Returns the test with these arguments, whose passwords may be hidden, if it is one of these runs.
pub(super) fn spec_of(test: &[String], specs: &Specs) -> Option<TestSpec> {
    let recorded = as_recorded(combination(test));
    let Some(step) = value_of(test, STEP) else {
        let fault = value_of(test, NEMESIS)?;
        let (_, spec) =
            specs.iter().find(|(words, _)| as_recorded(&words_with_fault(words, fault)) == recorded)?;
        return Some(TestSpec { swarm: false, faults: Faults::List(fault.to_owned()), ..spec.clone().ok()? });
    };
    let (_, spec) = specs.iter().find(|(words, _)| as_recorded(&words_with_step(words, step)) == recorded)?;
    let spec = spec.clone().ok()?;
    Some(TestSpec {
        swarm: false,
        expect: None,
        time_limit: TIME_LIMIT,
        steps: vec![step.to_owned()],
        ..spec
    })
}

/// Returns the result of such a run as the sweep records it. A suite that fails without any fault has found
/// nothing, and the tests of the seeds set its tests aside.
pub(super) fn as_optional(line: TestLine) -> TestLine {
    let has_failed_anyway = value_of(&line.test, STEP) == Some(NONE) && line.verdict == Conclusion::Invalid;
    let verdict = if has_failed_anyway { Conclusion::Unknown } else { line.verdict };
    TestLine { verdict, is_optional: true, ..line }
}

impl Queue {
    /// Creates the queue of a sweep that has these results so far.
    pub fn of(sweep: &Sweep, earlier: &[TestLine]) -> Queue {
        let plan = &sweep.plan;
        if plan.search.is_some() {
            return Queue::default();
        }
        let seed = ["--seed".to_owned(), plan.seeds().map_or(1, |seeds| *seeds.start()).to_string()];
        let with_steps = sweep.specs.iter().filter(|(_, spec)| spec.as_ref().is_ok_and(has_steps));
        let listings: Vec<_> = with_steps
            .clone()
            .map(|(words, _)| [&words_with_step(words, NONE)[..], &seed].concat())
            .collect();
        let mut kills = Vec::new();
        for (words, spec) in with_steps {
            for fault in spec.iter().flat_map(outages) {
                kills.push([&words_with_fault(words, &fault)[..], &seed].concat());
            }
        }
        let kills = kills.into_iter().skip(plan.shard.0 as usize).step_by(plan.shard.1 as usize);

        let mut queue = Queue {
            due: listings.iter().cloned().chain(kills).collect(),
            done: earlier.iter().filter(|line| !line.is_error()).map(|line| line.test.clone()).collect(),
            taken: 0,
            allowed: if plan.is_endless() { usize::MAX } else { RUNS_PER_TEST * sweep.first_added },
            shard: (plan.shard.0 as usize, plan.shard.1 as usize),
            listings,
        };
        for line in earlier {
            queue.follow(line);
        }
        queue
    }

    /// Adds the runs that a result makes due.
    pub fn follow(&mut self, line: &TestLine) {
        if line.failures.is_empty() {
            return;
        }
        let Some(listing) = self.listings.iter().find(|listing| as_recorded(listing) == line.test) else {
            return;
        };
        let (options, seed) = listing.split_at(combination(listing).len());
        let (shard, shards) = self.shard;
        for failure in line.failures.iter().skip(shard).step_by(shards) {
            let words = with_option(&without_option(options, STEP), STEP, failure);
            self.due.push_back([&words[..], seed].concat());
        }
    }

    pub fn take(&mut self) -> Option<NumberedTest> {
        while self.taken < self.allowed {
            let words = self.due.pop_front()?;
            self.taken += 1;
            if !self.done.contains(&as_recorded(&words)) {
                return Some(NumberedTest { number: FIRST_NUMBER + self.taken, words });
            }
        }
        None
    }
}

/// Adds what these runs have shown to the promises of a sweep. A failure is a finding of its own.
pub(super) fn add_claims(lines: &[TestLine], promises: &mut Promises) {
    let of_steps = lines
        .iter()
        .filter(|line| line.is_optional)
        .filter_map(|line| Some((value_of(&line.test, STEP)?, line)));
    let (listings, others): (Vec<_>, Vec<_>) = of_steps.partition(|(step, _)| *step == NONE);
    for (_, listing) in listings {
        let system = &listing.subject.system;
        let tried: Vec<_> = others.iter().filter(|(_, line)| line.subject.system == *system).collect();
        let passed = tried.iter().filter(|(_, line)| line.verdict == Conclusion::Valid).count();
        let possible = listing.failures.len();
        if passed > 0 {
            let statement = format!("{system} passes {passed} of {possible} failures of single requests");
            promises.add(statement, Standing::Held(format!("{} were tried", tried.len())));
        }
        if listing.verdict != Conclusion::Valid {
            let why = format!("the suite must pass once without them: {}", listing.what);
            promises.leave_out(format!("failures of single requests of {system}"), why);
        } else if tried.len() < possible {
            let what = format!("{} failures of single requests of {system}", possible - tried.len());
            promises.leave_out(what, "a longer sweep tries them");
        }
    }
}
