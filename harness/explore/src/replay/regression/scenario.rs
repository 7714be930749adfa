//! Decides whether the bug of a scenario is fixed.
//!
//! A scenario waits for what it needs, so its neighbours are just other seeds. A valid run is evidence,
//! because it claims that every step has happened.

use super::{RUNS_PER_TESTED, Status, pass_all};
use crate::Listener;
use cluster::HarnessError;
use runner::backends::Cost;
use runner::run::Test;
use runner::spec::TestSpec;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// The fewest runs in which every step must have happened.
const FEWEST_TESTED: usize = 3;

/// Runs a test with a scenario, with its seed and the following ones, until a run has an anomaly.
///
/// # Errors
/// If a run cannot take place, for example because the scenario has a mistake.
pub fn run(spec: &TestSpec, stop: &AtomicBool, listener: &dyn Listener) -> Result<Status, HarnessError> {
    let has_load =
        spec.scenario.as_ref().is_some_and(|source| source.parse().is_ok_and(|parsed| parsed.has_load));
    let count: usize = match spec.on.properties().cost {
        Cost::Low if !has_load => 300,
        Cost::Low | Cost::Moderate => 12,
        Cost::RealTime | Cost::High => 6,
    };

    let mut tested = 0;
    let mut doubt = String::new();
    let first_seed = spec.seed.unwrap_or(1);
    let tests =
        (0..count as u64).map(|number| Test::from(spec.clone()).seed(first_seed.wrapping_add(number)));
    let passed = pass_all(tests.collect(), stop, listener, |rerun| match rerun.reason() {
        Some(why) => doubt = why,
        None => tested += 1,
    });
    if let Err(ended) = passed {
        return ended.into_result();
    }

    Ok(if tested >= FEWEST_TESTED && RUNS_PER_TESTED * tested >= count {
        Status::Fixed { runs: tested as u32, longer_by: Duration::ZERO }
    } else {
        Status::Undecided(format!("{} of {count} runs were undecided, the last by {doubt}", count - tested))
    })
}
