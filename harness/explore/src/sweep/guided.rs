//! The tests of a search. A search is a sweep with a guide, which adds strikes to each test.
//!
//! A *strike* is a fault that waits until a node reaches a given place in its code. For each test, the guide
//! chooses strikes among the faults that the system promises to tolerate, and afterwards learns which places
//! the run has reached. The combinations of a system and options share the [work](crate::work): the next test
//! belongs to the combination that was charged the least so far.

use super::results::{self, TestLine};
use super::{Shared, one_test, result_line};
use crate::Conclusion;
use crate::Listener;
use crate::search::{self, Guide, Ledger, Promise, Record};
use checkers::Verdict;
use cluster::HarnessError;
use parking_lot::Mutex;
use runner::run::Test;
use runner::spec::faults::strikes::NONE;
use runner::spec::{TestSpec, passwords, preset, setup};
use std::sync::atomic::AtomicBool;
use std::time::Instant;

/// The guide of a search, and the records with which it has begun.
pub struct Guidance {
    pub(super) records: Vec<Record>,
    guide: Mutex<Guide>,
}

impl Guidance {
    pub fn new(records: Vec<Record>, tuning: search::Tuning) -> Guidance {
        let mut guide = Guide::new(Ledger::of(&records));
        guide.tuning = tuning;
        Guidance { guide: Mutex::new(guide), records }
    }

    /// Skips tests, so that the next one is of the combination that was charged the least. It considers as
    /// many tests as there are `combinations`.
    pub(super) fn balance(&self, state: &mut Shared, combinations: usize, max_anomalies: u32) {
        let guide = self.guide.lock();
        let next = state.left.iter().take(combinations).enumerate();
        let wanted = next.filter(|(_, test)| state.is_wanted(&passwords::hide(&test.words), max_anomalies));
        let times = wanted.map(|(index, test)| {
            (index, guide.seconds_of(&search::scope(results::combination(&test.words))))
        });
        let skipped = times.min_by(|(_, one), (_, other)| one.total_cmp(other)).map_or(0, |(index, _)| index);
        state.left.drain(..skipped);
    }

    /// Returns the combination that was charged the least.
    pub(super) fn least_searched<'c>(
        &self,
        combinations: impl Iterator<Item = &'c Vec<String>>,
    ) -> Option<&'c [String]> {
        let guide = self.guide.lock();
        let charged = combinations.map(|words| (guide.seconds_of(&search::scope(words)), words.as_slice()));
        Some(charged.min_by(|(one, _), (other, _)| one.total_cmp(other))?.1)
    }

    /// Runs one test with the strikes that the guide chooses, and lets the guide learn from the run.
    pub(super) fn test(
        &self,
        test: &[String],
        spec: TestSpec,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) -> Result<TestLine, HarnessError> {
        let begun = Instant::now();
        let scope = search::scope(results::combination(test));
        let mut spec = TestSpec { strikes: vec![NONE.to_owned()], ..spec };
        spec.suite.baseline = self.guide.lock().baseline(&scope);
        let system = setup::system(&spec).ok();
        let stock_roles = system.as_ref().map(runner::spec::compose::stock_services).unwrap_or_default();
        let seed = spec.seed.unwrap_or_default();
        let promise = promise_of(&spec, seed, stock_roles, listener);
        let aim = self.guide.lock().aim(&scope, seed, promise);

        let spec =
            TestSpec { seed: Some(aim.seed), strikes: aim.strikes.clone(), survey: Some(aim.depth), ..spec };
        let mut ended = one_test::complete(
            &spec,
            one_test::preview(&spec, stop),
            |anomaly| spec.bug.is_some() && !self.guide.lock().is_first(&scope, anomaly),
            stop,
            listener,
        )?;

        // A strike that has not hit has changed nothing, so the command that repeats the run leaves it out.
        let explored = ended.explored.take();
        let mut strikes = aim.strikes.clone();
        if let Some(explored) = &explored {
            strikes.retain(|strike| explored.hits.contains(strike));
        }
        if strikes.is_empty() {
            strikes.push(NONE.to_owned());
        }
        let has_killed_first_start =
            explored.as_ref().is_some_and(|explored| explored.survey.first_start.is_some());

        // Compute the work that is charged to this combination. A system with a higher weight is charged
        // less, and a run that only repeats known symptoms is charged more. A run without a result is charged
        // its whole time, so that a system that never starts cannot crowd out the others.
        let weight = system.and_then(|system| preset::of(&system)?.weight);
        let work = ended.work.unwrap_or(spec.time_limit);
        let mut seconds = work.as_secs_f64() / weight.map_or(1.0, |weight| weight.get().into());
        let mut has_new_symptom = false;
        for symptom in ended.signs.symptoms.keys() {
            has_new_symptom |= self.guide.lock().is_first(&scope, &format!("symptom {symptom}"));
        }
        if ended.verdict == Some(Verdict::Invalid) && !has_new_symptom {
            seconds *= self.guide.lock().tuning.cost_of_repeats;
        }
        let learned = self.guide.lock().learn(&spec.system, &scope, &aim, explored, seconds);

        let baseline = spec.suite.baseline.as_ref().map(ToString::to_string);
        let mut line =
            TestLine { has_killed_first_start, learned, ..result_line(test, spec, ended, begun.elapsed()) };
        if line.verdict != Conclusion::Valid {
            line.strikes = strikes;
            line.baseline = baseline;
        }
        Ok(line)
    }
}

/// Returns what the system tolerates in the run with a seed.
fn promise_of(
    spec: &TestSpec,
    seed: u64,
    stock_roles: Vec<String>,
    listener: &dyn Listener,
) -> Option<Promise> {
    let promised = spec.clone().with_files_read().and_then(|spec| Test::from(spec).seed(seed).promised());
    let (faults, roles, drawn) =
        promised.inspect_err(|why| listener.warning(&format!("a run gets no strikes: {why}"))).ok()?;
    let milliseconds = drawn.time_limit.as_millis() as u64;
    let has_servers = !drawn.on.properties().is_simulated;

    let mut promise = Promise::new(faults, roles, drawn.nodes?, milliseconds, has_servers);
    promise.stock_roles = stock_roles;
    if let Some(baseline) = drawn.suite.baseline
        && drawn.suite.interval.is_some_and(|interval| !interval.is_zero())
    {
        promise.requests = baseline.requests;
    }
    Some(promise)
}
