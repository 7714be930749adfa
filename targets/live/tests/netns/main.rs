//! Runs clusters of the toy system with every node in its own namespaces. All tests run twice: as root, and
//! as an ordinary user.
//!
//! A process can enter a user namespace only while it has a single thread. So this program runs its tests
//! itself, one after the other.

#![expect(clippy::unwrap_used, reason = "a failed test should report the line")]

#[path = "../toy/mod.rs"]
mod toy;
mod trials;

use std::ffi::OsStr;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use tempfile::TempDir;

type Test = (&'static str, fn());

const TESTS: &[Test] = &[
    ("every_node_has_its_own_namespaces_and_nothing_is_left", trials::own_namespaces),
    ("a_cluster_that_is_dropped_during_faults_leaves_nothing_behind", trials::dropped),
    ("nothing_survives_a_controller_that_is_killed", trials::killed_controller),
    ("a_cut_link_drops_frames_and_a_repaired_one_carries_them", trials::cut_and_mend),
    ("an_impairment_is_installed_when_frames_met_it", trials::impaired),
    ("a_killed_node_refuses_connections_until_it_is_restarted", trials::killed),
    ("a_paused_node_is_stopped_with_all_its_threads", trials::paused),
    ("an_unexpected_exit_is_reported", trials::unexpected_exit),
    ("a_cluster_that_cannot_start_reports_why_and_leaves_nothing_behind", trials::cannot_start),
];

/// Set for the copy that waits to be killed: its directory.
const CONTROLLER: &str = "TRIBUNAL_TEST_CONTROLLER";

fn main() -> ExitCode {
    let able = linux::net::enter_user_namespace().and_then(|()| tribunal_live::netns_ability());
    if let Some(directory) = std::env::var_os(CONTROLLER) {
        trials::wait_to_be_killed(Path::new(&directory));
    }
    let mut tests: Vec<tiers::NamedTest> = Vec::new();
    for (name, test) in TESTS {
        let able = able.clone();
        tests.push(((*name).to_owned(), Box::new(move || able.map(|()| test()).unwrap())));
        tests.push((format!("unprivileged::{name}"), Box::new(|| run_as_ordinary_user(name))));
    }
    tiers::run_in_main_thread("needs root and network namespaces", tests)
}

/// Runs a test as an ordinary user, with copies of this program and of the toy, because the originals may not
/// be readable.
fn run_as_ordinary_user(test: &str) {
    const NOBODY: u32 = 65534;
    let place = TempDir::new().unwrap();
    let copy = |from: &Path, directory: &str| {
        let directory = place.path().join(directory);
        fs::create_dir_all(&directory).unwrap();
        let to = directory.join(from.file_name().unwrap_or(OsStr::new("program")));
        fs::copy(from, &to).unwrap();
        to
    };
    copy(&toy::toy(), "examples");
    let program = copy(&std::env::current_exe().unwrap(), "build/live/copy/out");
    std::os::unix::fs::chown(place.path(), Some(NOBODY), Some(NOBODY)).unwrap();
    let mut command = Command::new(program);
    command.args(["--ignored", "--exact", test]).uid(NOBODY).gid(NOBODY).current_dir("/");
    assert!(command.status().unwrap().success());
}
