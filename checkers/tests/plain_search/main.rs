//! Compares the checkers with a plain search on random histories of many shapes: 1 to 200 clients, one value
//! to unique ones, many or no unknown outcomes, valid and damaged. Wherever the plain search finds the answer
//! in a limited number of steps, the checkers must find the same one.
//!
//! Each object is checked with the model of `tribunal check`, and as an object of the user with a
//! [`Specification`]. `TRIBUNAL_CASES=5000 cargo test --release -p tribunal-checkers --test plain_search --
//! --nocapture` checks more histories, and prints those on which a checker takes much longer than the plain
//! search.

mod generator;
mod objects;
mod search;

use generator::{Shape, generate};
use history::{Call, History, Outcome, ProcessId, Rng};
use objects::{OBJECTS, Object, State};
use std::time::{Duration, Instant};
use tribunal_checkers::{Budget, OperationLog, Report, Specification, Verdict, catalog};

/// The limits of the checkers: far more time than the plain search needs, and the least memory that
/// `tribunal check` uses by default.
const LIMITS: (Duration, usize) = (Duration::from_secs(120), 2 << 30);

/// A checker is slow if it takes more than this, and ten times as long as the plain search.
const SLOW: Duration = Duration::from_millis(20);

/// Returns the number of histories.
fn cases() -> u64 {
    std::env::var("TRIBUNAL_CASES")
        .ok()
        .and_then(|cases| cases.parse().ok())
        .unwrap_or(tiers::scaled(40, 160))
}

fn by_model(object: &Object, history: &History) -> Report {
    let (model, level) = object.model;
    let checker =
        catalog::lookup(model).and_then(|model| model.checker(level, true)).expect("there is such a model");
    checker.check(history, &Budget::new(LIMITS.0, LIMITS.1))
}

/// Checks the history as that of an object which only the user knows.
fn by_specification(object: &'static Object, history: &History) -> Report {
    let log = OperationLog::new();
    for op in history.ops() {
        let input = (op.process, op.call.clone());
        match op.outcome {
            Outcome::Fail(reason) if !matches!(reason, history::FailReason::Mismatch { .. }) => {}
            Outcome::Unknown(_) => log.add_unknown(input, op.invoked as u64),
            known => {
                let end = op.completed.expect("its outcome is known") as u64;
                log.add(input, known.clone(), (op.invoked as u64, end));
            }
        }
    }
    let step = move |state: &State, (process, call): &(ProcessId, Call), outcome: Option<&Outcome>| {
        search::step(object, state, *process, call, outcome)
    };
    Specification::nondeterministic(State::new(), step).check(&log, &Budget::new(LIMITS.0, LIMITS.1))
}

/// Returns what is wrong with the report of a checker, if anything is.
fn fault(report: &Report, expected: bool) -> Option<String> {
    // Without any known effect or result there is nothing to check.
    let vacuous = ["vacuous", "no dequeue succeeded"].iter().any(|words| report.summary.starts_with(words));
    let right = report.verdict == if expected { Verdict::Valid } else { Verdict::Invalid };
    if !right && !vacuous {
        Some(format!("{}, although an order exists: {expected}", report.summary))
    } else {
        None
    }
}

#[test]
fn the_checkers_find_what_a_plain_search_finds() {
    // The steps of the plain search. A limit of few leaves only small histories for the checkers.
    let steps = if cases() > 100 { 200_000 } else { 300 };
    let mut faults = Vec::new();
    let mut decided = [0; 2];
    for seed in 0..cases() {
        let mut rng = Rng::new(seed).split("plain search");
        let object = &OBJECTS[seed as usize % OBJECTS.len()];
        let shape = Shape::random(object, &mut rng);
        let history = generate(object, &shape, &mut rng);
        let begin = Instant::now();
        let Some(expected) = search::explains(object, &history, steps) else { continue };
        let plain = begin.elapsed();
        decided[usize::from(expected)] += 1;
        let checkers: [(&str, &dyn Fn() -> Report); 2] = [
            ("model", &|| by_model(object, &history)),
            ("specification", &|| by_specification(object, &history)),
        ];
        for (name, check) in checkers {
            let begin = Instant::now();
            let report = check();
            let took = begin.elapsed();
            let case = format!("seed {seed}, {:?}, {shape:?}, {name}", object.model);
            if took > SLOW && took > 10 * plain {
                println!("{case}: {took:?}, the plain search {plain:?}");
            }
            faults.extend(fault(&report, expected).map(|fault| format!("{case}: {fault}")));
        }
    }
    println!("{decided:?} histories were invalid and valid");
    assert!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));
    assert!(decided.iter().all(|count| *count > cases() / 20), "{decided:?}");
}
