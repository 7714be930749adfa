//! Clusters in network namespaces, as root and as an unprivileged user.

use crate::fault_plan::one_at_a_time;
use crate::test_program::{ProgramResult, install, processes_of};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// The id of a user without rights, which exists on every Linux.
const UNPRIVILEGED: u32 = 65_534;

/// The faults that need no privileges.
const FAULTS: [&str; 7] = ["cut", "kill", "terminate", "pause", "impair", "skew", "members"];

/// Returns the links, mounts and nodes that a cluster has left on the host.
fn traces(store: &Path) -> Vec<String> {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let place = store.to_str().expect("temporary paths are text");
    let links = read("/proc/net/dev");
    let links = links.lines().filter_map(|line| Some(line.split_once(':')?.0.trim()));
    let links = links.filter(|name| name.starts_with(linux::net::BRIDGE_NAME)).map(str::to_owned);
    let mounts = read("/proc/self/mountinfo");
    let mounts = mounts.lines().filter(|line| line.contains(place)).map(str::to_owned);
    links.chain(mounts).chain(processes_of(store)).collect()
}

fn run_with_faults(store: &Path, user: Option<u32>) -> ProgramResult {
    // An unprivileged user may not have access to the build directory.
    let program = store.join("tribunal");
    install(Path::new(env!("CARGO_BIN_EXE_tribunal")), &program);
    fs::set_permissions(store, fs::Permissions::from_mode(0o777)).expect("the store is ours");
    let args = ["test", "raft", "--on", "netns", "--rate", "100", "--seed", "11"];
    let mut command = Command::new(&program);
    command.args(args).args(one_at_a_time(&FAULTS, store)).env("TRIBUNAL_STORE", store.join("runs"));
    command.current_dir(store);
    if let Some(user) = user {
        command.uid(user).gid(user);
    }
    ProgramResult::of(command.output().expect("the program starts"))
}

fn run_five_namespaces_under_faults(user: Option<u32>) {
    let store = TempDir::new().expect("there is a temporary directory");
    let ended = run_with_faults(store.path(), user);
    assert_eq!(ended.code, Some(0), "{}", ended.transcript());
    let history =
        fs::read_to_string(store.path().join("runs/latest/history.jsonl")).expect("it was recorded");
    for kind in FAULTS {
        let installed =
            |line: &str| line.contains(&format!(r#""fault":{{"{kind}""#)) && line.contains("installed");
        assert!(history.lines().any(installed), "{kind} was never installed\n{}", ended.transcript());
    }
    assert_eq!(traces(store.path()), Vec::<String>::new(), "the host is as it was");
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_root_can_test_in_five_namespaces() {
    run_five_namespaces_under_faults(None);
}

#[test]
#[ignore = "real: needs root and network namespaces"]
fn an_unprivileged_user_can_test_in_five_namespaces() {
    run_five_namespaces_under_faults(Some(UNPRIVILEGED));
}
