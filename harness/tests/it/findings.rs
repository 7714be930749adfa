//! The commands of the pages on findings give the results that they state.

use crate::test_program::{ProgramResult, tribunal};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const KNOWN: &str = include_str!("../../../docs/findings.md");
const NEW: &str = include_str!("../../../docs/new-findings.md");

/// Returns the lines of all code blocks of a page that have this label.
fn lines_of(page: &'static str, label: &str) -> Vec<&'static str> {
    let blocks = page.split("```sh ").skip(1);
    let blocks = blocks.filter_map(|rest| rest.strip_prefix(label)?.strip_prefix('\n')?.split("```").next());
    blocks.flat_map(str::lines).collect()
}

/// Returns the directory in which commands run. It stands for the top of the repository.
fn home() -> &'static Path {
    let home = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let _exists = symlink(concat!(env!("CARGO_MANIFEST_DIR"), "/../targets"), home.join("targets"));
    home
}

/// Installs the systems of a page once, in a directory that is named after one of their programs. Returns the `PATH` with them.
fn install(page: &'static str, program: &str) -> String {
    let prefix = format!("./for-{program}");
    let programs = home().join(&prefix).join("bin");
    let mark = home().join(&prefix).join("installed");
    for line in lines_of(page, "install").into_iter().filter(|_| !mark.exists()) {
        let mut shell = Command::new("sh");
        shell.args(["-c", &line.replace("./systems", &prefix)]).current_dir(home());
        assert!(shell.status().is_ok_and(|status| status.success()), "{line}");
    }
    std::fs::write(mark, "").expect("the directory is ours");
    format!("{}:{}", programs.display(), std::env::var("PATH").expect("there is a PATH"))
}

/// Runs the commands with this `PATH`. Returns the numbers of valid and of invalid runs.
fn run_documented(page: &'static str, label: &str, path: &str) -> [u32; 2] {
    let store = TempDir::new().expect("there is a temporary directory");
    let mut verdicts = [0, 0];
    for line in lines_of(page, label) {
        let (command, expected) = line.split_once('#').expect("the expected result is in a comment");
        let words = |(index, part): (usize, &'static str)| {
            if index % 2 == 0 { part.split_whitespace().collect() } else { vec![part] }
        };
        let args: Vec<&str> = command.split('"').enumerate().flat_map(words).skip(1).collect();
        let output = tribunal(&args, store.path()).env("PATH", path).current_dir(home()).output();
        let ended = ProgramResult::of(output.expect("the program starts"));
        let (code, anomaly) = match expected.trim().split_once(": ") {
            Some(("INVALID", anomaly)) => (1, anomaly),
            _ if args[0] == "sweep" => (0, " 0 invalid"),
            _ => (0, "VALID"),
        };
        assert_eq!(ended.code, Some(code), "{line}: {}", ended.transcript());
        assert!(ended.out.contains(anomaly), "{line}: {}", ended.transcript());
        verdicts[code as usize] += 1;
    }
    verdicts
}

#[test]
#[ignore = "soak: runs every documented finding with Debian's packages"]
fn soak_documented_findings_are_found() {
    assert_eq!(run_documented(KNOWN, "findings", &std::env::var("PATH").unwrap()), [15, 14]);
}

#[test]
#[ignore = "soak: installs four systems with micromamba, and runs their findings"]
fn soak_documented_findings_are_found_in_the_systems_of_conda_forge() {
    assert_eq!(run_documented(KNOWN, "conda-forge", &install(KNOWN, "spark-class")), [4, 4]);
}

#[test]
#[ignore = "soak: installs seven systems, and runs the new findings with their controls"]
fn soak_new_findings_are_found_and_their_controls_are_valid() {
    assert_eq!(run_documented(NEW, "examples", &install(NEW, "omnipaxos-node")), [12, 12]);
}
