//! Clusters in network namespaces, as root and as an unprivileged user.

use crate::fault_plan::one_at_a_time;
use crate::project::Project;
use crate::ssh_hosts::check_valid;
use crate::test_program::{
    Finish, ProgramResult, install, json_file, processes_of, run, run_line, terminate, wait_until,
};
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
    command.result()
}

fn run_five_namespaces_under_faults(user: Option<u32>) {
    let store = TempDir::new().expect("there is a temporary directory");
    let ended = run_with_faults(store.path(), user);
    check_valid(&ended, &store.path().join("runs"), &FAULTS);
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

/// Two nodes of `netns/machine.py`, and a client for which every register is empty.
const MACHINES: &str = r#"
name = "machines"
nodes = 2
[[process]]
name = "machine"
start = ["python3", "machine.py", "notes"]
ports = { client = 7000 }
[client]
command = ["python3", "-uc", """
import json, sys
for line in sys.stdin:
    operation = json.loads(line)
    print(json.dumps({"id": operation["id"], "type": "ok", "value": None}))
"""]
[guarantees]
register = "linearizable"
faults = ["kill", "crash"]
"#;

/// Injects this fault into n1 and repairs it, and returns the notes of the nodes when the connection of n2 to
/// it has ended.
fn notes_after(intent: &str, kind: &str) -> Vec<String> {
    let plan = format!(r#"[["2s", {intent}], ["3s", "repair:{kind}"]]"#);
    let program = include_str!("netns/machine.py");
    let project = Project::with(&[
        ("machines.toml", MACHINES),
        ("machine.py", program),
        ("plan.json", &plan),
        ("notes", ""),
    ]);

    // Faults wait for the first acknowledged write, so the client pretends that all succeeds.
    let args = "test machines.toml --on netns --plan plan.json --time-limit 120s --rate 1 --concurrency 1 \
                --fail-fast=false";
    let mut test = project.command(args).spawn().expect("the program starts");
    let notes = || project.read("notes");
    wait_until("the connection has ended", || notes().contains("closed") || notes().contains("reset"));
    terminate(&test);
    test.wait().expect("it ends");
    notes().lines().map(str::to_owned).collect()
}

#[test]
#[ignore = "real: needs root, FUSE and python3"]
fn nodes_resolve_their_names_and_a_power_cut_leaves_connections_half_open() {
    let mut notes = notes_after(r#"{"power_cut": {"of": {"these": [1]}, "unsynced": "lost"}}"#, "crash");
    notes[..2].sort();
    let first = "n1 is 10.77.0.1 n1 n1; its peer is 10.77.0.2 n2";
    assert_eq!(notes, [first, "n2 is 10.77.0.2 n2 n2; its peer is 10.77.0.1 n1", first, "reset"]);
}

#[test]
#[ignore = "real: needs root and python3"]
fn a_kill_closes_connections() {
    assert_eq!(notes_after(r#"{"kill": {"these": [1]}}"#, "kill")[2], "closed");
}

#[test]
#[ignore = "real: needs root and python3"]
fn the_peer_of_a_reset_connection_gets_econnreset() {
    assert_eq!(notes_after(r#""connection:reset:n1""#, "connection")[2], "reset");
}

#[test]
#[ignore = "real: needs root and network namespaces"]
fn raft_survives_resets_of_the_connections_of_nodes_and_of_clients() {
    let steps =
        r#"[[1, "connection:reset:all"], [2, "connection:reset-clients:all"], [3, "repair:connection"]]"#;
    let project = Project::with(&[("plan.json", steps)]);
    let ended = project.run("test raft --on netns --nodes 3 --time-limit 4s --plan=plan.json");
    assert!(ended.transcript().contains("VALID under connection"), "{}", ended.transcript());

    let verdict = json_file(&project.path("store/latest/verdict.json"));
    let results: Vec<&serde_json::Value> =
        verdict["faults"].as_array().unwrap().iter().map(|it| &it["result"]).collect();
    assert_eq!((&verdict["verdict"], results), (&"valid".into(), vec![&"installed".into(); 2]));
}

#[test]
fn resets_are_refused_where_nodes_have_no_network_of_their_own() {
    let store = TempDir::new().expect("there is a temporary directory");
    for (target, why) in [("local", "use --on netns or docker"), ("sim", "does not support it")] {
        let ended = run(&["test", "raft", "--on", target, "--nemesis", "connection:reset"], store.path());
        let output = ended.transcript();
        assert!(output.contains("cannot inject connection") && output.contains(why), "{output}");
    }

    let line = "test raft --on sim --time-limit 3s --nemesis kill,connection --allow-missing";
    let output = run_line(line, store.path()).transcript();
    assert!(output.contains("VALID under kill\n") && output.contains("left out:   connection: "), "{output}");
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_power_cut_without_namespaces_tells_that_it_closes_connections() {
    let project = Project::with(&[("plan.json", r#"[["0.5s", {"crash": "one"}]]"#)]);
    let ended = project.run("test raft --on local --nodes 3 --time-limit 1s --plan=plan.json");
    assert!(ended.transcript().contains("were closed as by a kill"), "{}", ended.transcript());
}
