//! Searches for a seed with which a test fails.

use checkers::Verdict;
use cluster::HarnessError;
use rayon::prelude::*;
use runner::run::{Executor, RunResult, Test};
use runner::store::runs::remove_if_empty;
use std::fs;
use std::sync::atomic::AtomicBool;

/// The number of seeds that are divided among the CPUs at a time.
const BATCH: usize = 64;

/// Runs the test with each of `seeds`, and returns the first run that is not valid; `None` if all are.
/// Only that run keeps its directory. Simulated runs use all processors.
///
/// # Errors
/// Those of [`Test::run`].
pub fn first_failure(
    test: &Test,
    seeds: impl IntoIterator<Item = u64>,
) -> Result<Option<RunResult>, HarnessError> {
    let mut seeds = seeds.into_iter().peekable();
    let stop = AtomicBool::new(false);
    let executor = Executor::new(&stop);

    while seeds.peek().is_some() {
        let batch: Vec<u64> = seeds.by_ref().take(BATCH).collect();
        let passed_in_preview: Vec<bool> = batch
            .par_iter()
            .map(|seed| executor.preview(&test.clone().seed(*seed)).is_some_and(|run| run.has_passed()))
            .collect();

        for (seed, has_passed) in batch.into_iter().zip(passed_in_preview) {
            if has_passed {
                continue;
            }
            let result = test.clone().seed(seed).run()?;
            if result.verdict() != Verdict::Valid || result.failure.is_some() {
                return Ok(Some(result));
            }
            let _ = fs::remove_dir_all(&result.run_directory.path);
            for parent in result.run_directory.path.ancestors().skip(1).take(2) {
                remove_if_empty(parent);
            }
        }
    }
    Ok(None)
}
