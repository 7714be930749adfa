//! The time to check 100,000 transactions on lists at each level, as a multiple of the time at the default
//! level. `cargo bench -p tribunal-checkers --bench levels`; the exit code is 1 if a multiple is above 2.
//!
//! Each column is one history. Only the first is serializable, so the others show what the weak levels cost.

use history::History;
use std::process::ExitCode;
use std::time::Instant;
use tribunal_checkers::synthetic::replicated::{self, Lag};
use tribunal_checkers::synthetic::transactions::{Database, Objects, Shape, simulate};
use tribunal_checkers::{Checker, Isolation, ListAppend, Verdict};

const TXNS: usize = 100_000;
const MOST: f64 = 2.0;

/// Returns the verdict and the seconds of the fastest of some checks. Under `cargo test` there is only one.
fn measure(level: Isolation, history: &History) -> (Verdict, f64) {
    let once = |_| {
        let begin = Instant::now();
        let report = ListAppend::new(level).report(history);
        assert_ne!(report.verdict, Verdict::Unknown, "{level}: {}", report.summary);
        (report.verdict, begin.elapsed().as_secs_f64())
    };
    let runs = if std::env::args().any(|arg| arg == "--bench") { 5 } else { 1 };
    (0..runs).map(once).min_by(|one, other| one.1.total_cmp(&other.1)).expect("there is a run")
}

fn main() -> ExitCode {
    let objects = Objects::Lists;
    let single = [Database::Strict, Database::Snapshot].map(|database| {
        (format!("{database:?}"), simulate(Shape { txns: TXNS, objects, database, planted: false }, 1))
    });
    let lagging =
        Lag::ALL.map(|lag| (format!("{lag:?}"), replicated::simulate(TXNS as u64, objects, lag, 1)));
    let histories: Vec<(String, History)> = single.into_iter().chain(lagging).collect();

    let default = |(_, history): &(String, History)| measure(Isolation::StrictSerializable, history).1;
    let defaults: Vec<f64> = histories.iter().map(default).collect();
    let row = |name: &str, cells: Vec<String>| {
        println!("{name:34}{}", cells.iter().map(|cell| format!("{cell:>16}")).collect::<String>());
    };
    row("", histories.iter().map(|(name, _)| name.clone()).collect());
    row("the default level", defaults.iter().map(|seconds| format!("{:.0} ms", 1000.0 * seconds)).collect());

    let mut worst: f64 = 0.0;
    for level in Isolation::ALL {
        let cell = |((_, history), default): (&(String, History), &f64)| {
            let (verdict, seconds) = measure(level, history);
            worst = worst.max(seconds / default);
            format!("{verdict} {:.2}", seconds / default)
        };
        row(level.name(), histories.iter().zip(&defaults).map(cell).collect());
    }
    println!("The largest multiple is {worst:.2}; at most {MOST} is allowed.");
    if worst <= MOST { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
