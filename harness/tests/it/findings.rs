//! The commands of the page on findings give the results that it states.

use crate::test_program::{ProgramResult, tribunal};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// Returns the lines of all code blocks of the page that have this label.
fn lines_of(label: &str) -> Vec<&'static str> {
    let blocks = include_str!("../../../docs/findings.md").split("```sh ").skip(1);
    let blocks = blocks.filter_map(|rest| rest.strip_prefix(label)?.strip_prefix('\n')?.split("```").next());
    blocks.flat_map(str::lines).collect()
}

/// Runs the commands with this `PATH`. Returns the numbers of valid and of invalid runs.
fn run_documented(label: &str, path: &str) -> [u32; 2] {
    let store = TempDir::new().expect("there is a temporary directory");
    let mut verdicts = [0, 0];
    for line in lines_of(label) {
        let (command, expected) = line.split_once('#').expect("the expected result is in a comment");
        let args: Vec<&str> = command.split_whitespace().skip(1).collect();
        let output = tribunal(&args, store.path()).env("PATH", path).output();
        let ended = ProgramResult::of(output.expect("the program starts"));
        let (code, anomaly) = match expected.trim().split_once(": ") {
            Some(("INVALID", anomaly)) => (1, anomaly),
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
    assert_eq!(run_documented("findings", &std::env::var("PATH").unwrap()), [11, 9]);
}

#[test]
#[ignore = "soak: installs four systems with micromamba, and runs their findings"]
fn soak_documented_findings_are_found_in_the_systems_of_conda_forge() {
    let home = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let (install, programs) = (lines_of("install")[0], home.join("systems/bin"));
    if !programs.join("spark-class").exists() {
        assert!(Command::new("sh").args(["-c", install]).current_dir(home).status().unwrap().success());
    }
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    assert_eq!(run_documented("conda-forge", &path), [4, 4]);
}
