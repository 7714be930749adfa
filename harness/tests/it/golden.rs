//! The output of commands, word for word.
//!
//! A file in `tests/golden` is a session in a shell. Each line that begins with `$ ` is run in the same empty
//! directory, and is followed by its output and by its exit code, unless that is 0. `just renew` writes the
//! files anew.

use crate::stale_read;
use crate::test_program::{Finish, session};
use regex::Regex;
use std::fs;
use std::path::Path;
use tempfile::TempDir;

/// Patterns of what differs between runs, and their replacements.
const VARYING: [(&str, &str); 2] =
    [(r"[0-9]{8}T[0-9]{6}\.[0-9]{3}", "DATE"), (r" +[0-9.]+ [kM]B(?-u:\b)", " SIZE")];

/// Patterns of what also differs between versions of Python and between machines, and their replacements.
const VARYING_WITH_PYTHON: [(&str, &str); 5] = [
    (r"[0-9]+\.[0-9]{3}s", "TIME"),
    (r"digest [0-9a-f]+", "digest DIGEST"),
    (r#"File "[^"]*/"#, "File \""),
    (r"(?m)^ +[~^]+\n", ""),
    (r"(?m)^environment: .*\n", ""),
];

/// Compares a file with this text, or replaces it if `UPDATE_GOLDENFILES` is 1. The path is relative to
/// `tests`.
pub fn compare(file: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(file);
    let mut mint = goldenfile::Mint::new(path.parent().expect("it is in a folder"));
    let copy = mint.new_goldenpath(path.file_name().expect("it has a name")).expect("the name is relative");
    fs::write(copy, text).expect("it can be written");
}

/// Runs a command line, and returns its output with its exit code.
fn output_of(line: &str, directory: &Path) -> String {
    let mut shell = session(line, directory);
    shell.envs([("COLUMNS", "120"), ("STALE_READ", &stale_read::test().join(" "))]);
    shell.env("GOLDEN", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden"));
    let ended = shell.result();
    match ended.code.expect("it is not killed") {
        0 => ended.out,
        code => format!("{}[exit {code}]\n", ended.out),
    }
}

fn check_session(name: &str) {
    check_short_session(name, usize::MAX, &[]);
}

/// Checks a session in which no command may print more than `max_lines`, not counting its exit code.
/// `varying` has further patterns like [`VARYING`].
fn check_short_session(name: &str, max_lines: usize, varying: &[(&str, &str)]) {
    let file = format!("golden/{name}.txt");
    let stored = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(&file));
    let directory = TempDir::new().expect("there is a temporary directory");
    let lines =
        stored.as_deref().expect("the file exists").lines().filter_map(|line| line.strip_prefix("$ "));
    let commands: Vec<String> =
        lines.map(|line| format!("$ {line}\n{}", output_of(line, directory.path()))).collect();
    assert!(!commands.is_empty(), "{file} has no commands");
    for command in &commands {
        let printed = command.lines().skip(1).filter(|line| !line.starts_with("[exit "));
        assert!(printed.count() <= max_lines, "it prints more than {max_lines} lines:\n{command}");
    }
    let mut session = commands.join("\n");
    for (pattern, replacement) in VARYING.iter().chain(varying) {
        session = Regex::new(pattern).expect("it is valid").replace_all(&session, *replacement).into_owned();
    }
    compare(&file, &session);
}

#[test]
fn help_texts() {
    check_session("help");
}

#[test]
fn lists() {
    check_session("list");
}

#[test]
fn simulated_runs() {
    check_session("test");
}

#[test]
fn checks_of_histories() {
    check_session("check");
}

#[test]
fn sweeps_and_comparisons() {
    check_session("sweep");
}

#[test]
fn a_valid_sweep_or_search_prints_at_most_twelve_lines() {
    check_short_session("valid", 12, &[]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_failed_suite_prints_at_most_forty_lines_with_the_error_of_the_server() {
    check_short_session("suite", 40, &VARYING_WITH_PYTHON);
}
