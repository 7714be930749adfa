//! Only `store/files.rs` opens the files of runs, so that no reader or writer can forget links and pipes.

use std::fs;
use std::path::{Path, PathBuf};

/// The folders and files of `harness` that handle runs which were recorded earlier.
const GUARDED: [&str; 14] = [
    "runner/src/store",
    "runner/src/stored.rs",
    "runner/src/recorded",
    "runner/src/check",
    "runner/src/report",
    "explore/src",
    "src/cli/serve",
    "src/cli/check.rs",
    "src/cli/runs.rs",
    "src/cli/replay.rs",
    "src/cli/shrink.rs",
    "src/cli/sweep.rs",
    "src/cli/sweep_plan.rs",
    "src/cli/recorded.rs",
];

/// What may open files itself, and why that is safe.
const EXEMPT: [(&str, &str); 10] = [
    ("runner/src/store/files.rs", "it is the one place"),
    ("runner/src/store/masking.rs", "it changes the run that has just ended, and skips links"),
    (
        "runner/src/check/rules/hidden_failures.rs",
        "it reads a temporary directory, and scripts that are about to run",
    ),
    ("runner/src/check/rules/answers.rs", "it reads the run in progress"),
    ("runner/src/check/rules/progress.rs", "it reads the run in progress"),
    ("runner/src/check/rules/look.rs", "it belongs to commands that need consent"),
    ("runner/src/check/rules/operations.rs", "it writes into a temporary directory"),
    ("runner/src/check/stalls/machine.rs", "it reads only /proc/loadavg"),
    ("explore/src/steps", "it writes into the runs that it has just made"),
    ("explore/src/sweep/kubernetes", "it works in pods, in new directories, and in a sweep that was vetted"),
];

/// The calls that follow links to open or create something.
const CALLS: [&str; 13] = [
    "fs::read(",
    "fs::read)",
    "fs::read_to_string",
    "fs::read_dir",
    "fs::write",
    "fs::copy",
    "fs::create_dir_all",
    ".read_dir(",
    "File::open",
    "File::create",
    "File::options",
    "OpenOptions",
    "fcntl::open",
];

/// Returns the numbers of the lines that open files, apart from tests.
fn direct_calls(source: &str) -> Vec<usize> {
    let code = source.split("#[cfg(test)]\nmod ").next().unwrap_or_default();
    // `ResultsFile::open` is another function.
    let is_call =
        |line: &str, at: usize| line[at..].starts_with('.') || !line[..at].ends_with(char::is_alphabetic);
    let opens =
        |line: &str| CALLS.iter().any(|call| line.match_indices(call).any(|(at, _)| is_call(line, at)));
    code.lines().zip(1..).filter(|(line, _)| opens(line)).map(|(_, number)| number).collect()
}

fn sources(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries.flat_map(|entry| sources(entry.expect("it can be read").path())).collect(),
        Err(_) => Vec::from_iter(path.extension().is_some_and(|it| it == "rs").then_some(path)),
    }
}

#[test]
fn the_files_of_runs_are_opened_in_one_place() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let exempt: Vec<PathBuf> = EXEMPT.iter().map(|(name, _)| root.join(name)).collect();
    let mut guarded: Vec<PathBuf> = GUARDED.iter().flat_map(|name| sources(root.join(name))).collect();
    guarded.retain(|path| !path.ends_with("tests.rs") && !exempt.iter().any(|it| path.starts_with(it)));
    assert!(guarded.len() > 50 && exempt.iter().all(|path| path.exists()), "the lists are out of date");

    let mut found = Vec::new();
    for path in guarded {
        let lines = direct_calls(&fs::read_to_string(&path).expect("it can be read"));
        found.extend(lines.iter().map(|line| format!("{}:{line}", path.display())));
    }
    assert!(found.is_empty(), "use store::files in\n{}", found.join("\n"));
}

#[test]
fn a_direct_call_is_found_outside_of_tests() {
    let source =
        "files::read(run, FILE);\nstd::fs::read(path);\n#[cfg(test)]\nmod tests { File::open(path) }";
    assert_eq!(direct_calls(source), [2]);
}
