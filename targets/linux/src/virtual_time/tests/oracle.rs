//! Compares a world with the kernel: small programs must print the same in both.

use crate::virtual_time::Output;
use crate::virtual_time::layout::{Layout, PROJECT};
use crate::virtual_time::table::{Policy, ROWS};
use crate::virtual_time::world::World;
use history::Rng;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

const PYTHON: &str = "/usr/bin/python3";

fn programs() -> PathBuf {
    // Tests run in the directory of their crate.
    Path::new("tests/programs").canonicalize().unwrap()
}

fn on_kernel(file: &str, argument: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let output = Command::new(PYTHON)
        .arg("-uB")
        .arg(programs().join(file))
        .arg(argument)
        .current_dir(&directory)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn in_world(file: &str, argument: &str, seed: u64) -> String {
    let directory = tempfile::tempdir().unwrap();
    let layout = Layout {
        run: directory.path().to_owned(),
        program: PYTHON.into(),
        project: Some(programs()),
        controller_environment: vec![("PATH".into(), "/usr/bin:/bin".into())],
        epoch: 1_893_456_000_000_000_000,
        ..Layout::default()
    };
    let command = [PYTHON, "-uB", &format!("{PROJECT}/{file}"), argument].map(Into::into).to_vec();

    let mut world = World::start(layout, command, Rng::new(seed)).unwrap();
    let mut output = Output::default();
    let end = loop {
        match world.advance(&mut output) {
            Ok(None) if world.elapsed().as_secs() < 60 => {}
            Ok(Some(status)) if status.success() => {
                break world.inexact().unwrap_or_default() + &world.differences().concat();
            }
            other => break format!("{other:?}: {}", String::from_utf8_lossy(&output.errors)),
        }
    };
    String::from_utf8(output.data).unwrap() + &end
}

/// Returns the handled calls that the programs have made.
fn compare(file: &str, argument: &str, at_least: usize) -> BTreeSet<&'static str> {
    let (expected, found) = std::thread::scope(|scope| {
        let expected = scope.spawn(|| on_kernel(file, argument));
        let found = in_world(file, argument, 1);
        (expected.join().unwrap(), found)
    });
    assert!(expected.matches("## ").count() >= at_least && !expected.contains("Traceback"), "{expected}");

    let pairs = expected.split("## ").zip(found.split("## ")).filter(|(expected, found)| expected != found);
    let differences: Vec<String> =
        pairs.map(|(expected, found)| format!("kernel: {expected}world: {found}")).collect();
    assert!(expected == found, "{}", differences.concat());
    super::REACHED.take()
}

#[test]
#[ignore = "real: needs Python, ptrace and namespaces"]
fn each_handled_call_behaves_as_that_of_the_kernel() {
    let files =
        ["sockets.py", "files.py", "file_times.py", "times.py", "signals.py", "waiting.py", "processes.py"];
    let reached = std::thread::scope(|scope| {
        let tests = files.map(|file| scope.spawn(|| compare(file, "", 20)));
        tests.into_iter().flat_map(|test| test.join().unwrap()).collect::<BTreeSet<_>>()
    });

    // The tests of images compare the calls of containers with an engine.
    let handled = ROWS
        .iter()
        .filter(|row| matches!(row.policy, Policy::Handled(_)) && !row.needs_users)
        .map(|row| row.name);
    // Linux has no counterpart of the controller's requests, nor of the reports of interpreters.
    assert_eq!(Vec::from_iter(handled.filter(|name| !reached.contains(name))), ["tuxcall", "security"]);
}

#[test]
#[ignore = "real: needs Python, ptrace and namespaces"]
fn a_power_cut_leaves_exactly_what_was_synced() {
    for seed in 0..tiers::scaled(1, 200) {
        assert_eq!(in_world("disk.py", "40", seed), "had something to lose\n", "seed {seed}");
    }
}

#[test]
#[ignore = "real: needs Python, ptrace and namespaces"]
fn random_calls_on_sockets_get_the_answers_of_the_kernel() {
    let seeds = tiers::scaled(40, 2_000);
    compare("socket_sequences.py", &seeds.to_string(), seeds as usize);
}

#[test]
#[ignore = "real: needs Python, ptrace and namespaces"]
fn each_way_to_change_and_sync_a_file_reaches_the_disk() {
    assert_eq!(in_world("durability.py", "", 1), "done\n");
}
