//! Tests of the checkers of transactions against oracles that share no code with them, and against tables of
//! histories with known verdicts.
//!
//! The verdicts in `testscripts/` were computed by brute force, and [`oracle`] computes them again: every
//! order of every subset of the transactions of unknown outcome, every interleaving of beginnings and
//! commits, every order of commits under the axioms. All histories of three transactions of one or two
//! micro-operations on two objects (of lists, with at most five in all) and thousands of random ones are
//! compared with the oracles in every run. [`definitions`] is a second oracle, which covers every level.

mod definitions;
mod exhaustive;
mod explanations;
mod levels;
mod lists;
mod metamorphic;
mod online;
mod oracle;
mod proofs;
mod random;
mod registers;
mod repeated_values;
mod replicas;
mod reported_alone;
mod stamps;
mod table;
mod txn;
mod weaker_level;

use crate::testing::cases::cases;
use history::Rng;
use rayon::prelude::*;

/// Runs `one` for this many cases, each with its own random numbers, and adds up its counts.
fn tally<const N: usize>(cases: u64, seed: u64, one: impl Fn(u64, &mut Rng) -> [u64; N] + Sync) -> [u64; N] {
    let rng = Rng::new(seed);
    let case = |case: u64| one(case, &mut rng.split(&case.to_string()));
    let sum = |one: [u64; N], other: [u64; N]| std::array::from_fn(|at| one[at] + other[at]);
    (0..cases).into_par_iter().map(case).reduce(|| [0; N], sum)
}
