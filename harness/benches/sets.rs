//! The processor time that `tribunal check` needs for each byte of a set with many lost elements, relative to
//! registers.
//!
//! It fails if a set costs more than [`LIMIT`] times as much.

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use std::fmt::Write;
use std::process::{Command, ExitCode, Stdio};

const OPERATIONS: u64 = 100_000;
const LIMIT: f64 = 5.0;

/// Returns a history in Jepsen's EDN. Each operation has a function, an argument and a result.
fn edn(operations: impl Iterator<Item = (&'static str, String, String)>) -> String {
    let mut text = String::new();
    for (number, (f, argument, result)) in operations.enumerate() {
        for (index, kind, value) in [(2 * number, "invoke", argument), (2 * number + 1, "ok", result)] {
            let process = number % 5;
            let time = 1_000 * index;
            let _ = writeln!(
                text,
                "{{:type :{kind}, :f :{f}, :value {value}, :process {process}, :time {time}, :index {index}}}"
            );
        }
    }
    text
}

fn registers() -> String {
    edn((0..OPERATIONS).map(|number| match number % 2 {
        0 => ("write", number.to_string(), number.to_string()),
        _ => ("read", "nil".to_owned(), (number - 1).to_string()),
    }))
}

/// Returns the history of a set that keeps one element in `keeps`, and is read so many times.
fn set(keeps: usize, reads: u64) -> String {
    edn((1..=OPERATIONS).map(|number| match number % (OPERATIONS / reads) {
        0 => {
            let added = (1..number).step_by(keeps).filter(|element| element % (OPERATIONS / reads) != 0);
            let elements = Vec::from_iter(added.map(|element| element.to_string()));
            ("read", "nil".to_owned(), format!("#{{{}}}", elements.join(" ")))
        }
        _ => ("add", number.to_string(), number.to_string()),
    }))
}

/// Checks a history, which must give this exit code. Returns the nanoseconds of processor time for each byte.
fn cost(history: &str, model: &str, code: i32) -> f64 {
    let used = || {
        let usage = getrusage(UsageWho::RUSAGE_CHILDREN).expect("the kernel counts it");
        (usage.user_time() + usage.system_time()).num_nanoseconds()
    };
    let file = tempfile::Builder::new().suffix(".edn").tempfile().expect("there is a temporary directory");
    std::fs::write(&file, history).expect("the file is ours");

    let before = used();
    let mut check = Command::new(env!("CARGO_BIN_EXE_tribunal"));
    let status = check.args(["check", "--model", model]).arg(file.path()).stdout(Stdio::null()).status();
    assert_eq!(status.expect("the program starts").code(), Some(code));
    (used() - before) as f64 / history.len() as f64
}

fn main() -> ExitCode {
    let usual = cost(&registers(), "register", 0);
    println!("registers: {usual:.1} ns for each byte");

    let mut worst: f64 = 0.0;
    for (keeps, reads) in [(2, 1), (2, 20), (100, 100), (usize::MAX, 10_000)] {
        let ratio = cost(&set(keeps, reads), "set-full", 1) / usual;
        let lost = 100.0 - 100.0 / keeps as f64;
        println!("set-full, {lost:.0} % lost, {reads} reads: {ratio:.1} times as much");
        worst = worst.max(ratio);
    }
    if worst <= LIMIT { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
