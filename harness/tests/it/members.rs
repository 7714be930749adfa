//! Membership changes of systems with a definition.

use crate::project::Project;
use crate::ssh_hosts::{SshHosts, check_valid, installed};
use crate::test_program::run;
use std::fs;
use tempfile::TempDir;

/// Nodes join and leave, and n2 returns after it has left. n1 refuses to be removed. Each change may take 15
/// s.
const CHANGES: &str = r#"[
    [1, {"fault": {"members": {"join": [4], "leave": []}}}],
    [17, {"fault": {"members": {"join": [5], "leave": [2]}}}],
    [33, {"fault": {"members": {"join": [2], "leave": [4]}}}],
    [49, {"fault": {"members": {"join": [], "leave": [1]}}}]
]"#;

/// The only node refuses to be removed, and then another one joins.
const REFUSED_REMOVAL: &str = r#"[
    [1, {"fault": {"members": {"join": [], "leave": [1]}}}],
    [4, {"fault": {"members": {"join": [2], "leave": []}}}]
]"#;

const TEST: &str = "test kv.toml --plan plan.json --seed 1";

/// Returns a project with a system that has commands for its members, and with a plan of changes.
fn project(plan: &str) -> Project {
    let project = Project::empty();
    project.write("kv.toml", include_str!("members/kv.toml"));
    project.write("kv.py", include_str!("members/kv.py"));
    project.write("client.py", include_str!("../../../targets/systems/examples/kv/client.py"));
    project.write("plan.json", plan);
    project
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_a_refused_removal_does_not_block_later_changes() {
    let project = project(REFUSED_REMOVAL);
    // The repair at the end would supersede the second change, which may take 15 s.
    let ended = project.run(&format!("{TEST} --on local --rate 50 --time-limit 20s --nodes 1"));
    let made = installed(&project.path("store"), "members");
    assert!(made.len() == 1 && made[0].contains(r#""join":[2]"#), "{made:?}\n{}", ended.transcript());
}

/// n3 refuses to be removed, and then another node joins.
const REFUSED_REMOVAL_OF_N3: &str = r#"[
    [1, {"fault": {"members": {"join": [], "leave": [3]}}}],
    [2, {"fault": {"members": {"join": [4], "leave": []}}}]
]"#;

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_a_crash_after_a_refused_removal_is_reported_at_once() {
    let project = project(REFUSED_REMOVAL_OF_N3);
    let serve = "ThreadingHTTPServer((host";
    let crash = format!("if name == 'n3':\n    threading.Timer(8, os._exit, [3]).start()\n{serve}");
    project.replace("kv.py", serve, &crash);
    let ended = project.run(&format!("{TEST} --on local --rate 50 --time-limit 14s"));
    let history = project.read("store/latest/history.jsonl");
    let before_repair = history.split(r#"{"phase":"heal"}"#).next().unwrap_or_default();
    assert!(before_repair.contains(r#"{"died":"#), "{}", ended.transcript());
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_a_joining_node_may_exit_but_not_crash() {
    for (end, is_reported) in [("sys.exit(3)", false), ("os.kill(os.getpid(), 11)", true)] {
        let project = project(r#"[[1, {"fault": {"members": {"join": [4], "leave": []}}}]]"#);
        let serve = "ThreadingHTTPServer((host";
        let once = format!(
            "if name == 'n4' and not os.path.exists('ended'):\n    os.mkdir('ended'); {end}\n{serve}"
        );
        project.replace("kv.py", serve, &once);
        let ended = project.run(&format!("{TEST} --on local --rate 50 --time-limit 8s"));
        let history = project.read("store/latest/history.jsonl");
        assert!(project.path("ended").exists(), "{}", ended.transcript());
        assert_eq!(history.contains(r#"{"died":"#), is_reported, "{end}: {}", ended.transcript());
    }
}

#[test]
#[ignore = "soak: starts Python many times in the simulator"]
fn soak_commands_of_a_definition_add_and_remove_nodes() {
    let project = project(CHANGES);
    let store = project.path("store");
    project.run("doctor kv.toml --on local").assert_out(0, &["the system reports: members n1 n2 n3 n4"]);

    // Every change must end within its 15 s, which only virtual time guarantees on a busy machine.
    let ended = project.run(&format!("{TEST} --on sim --rate 5 --time-limit 58s"));
    // The system refuses the last change for ever.
    ended.assert_out(1, &["a change of members never completes", "n1 has to stay"]);
    let made = installed(&store, "members");
    let changes = [r#""join":[4],"leave":[]"#, r#""join":[5],"leave":[2]"#, r#""join":[2],"leave":[4]"#];
    assert_eq!(made.len(), changes.len(), "{made:?}\n{}", ended.transcript());
    assert!(made.iter().zip(changes).all(|(line, change)| line.contains(change)), "{made:?}");
    let history = fs::read_to_string(store.join("latest/history.jsonl")).expect("it was recorded");
    let refused = |line: &&str| line.contains("doubtful") && line.contains("n1 has to stay");
    assert!(history.lines().any(|line| refused(&line)), "{}", ended.transcript());
    let repaired =
        |line: &&str| line.contains(r#"{"repair":{"kind":"members"}}"#) && line.contains("installed");
    assert!(history.lines().any(|line| repaired(&line)), "{}", ended.transcript());
}

/// A node is replaced.
const REPLACEMENT: &str = r#"[[1, {"fault": {"members": {"join": [4], "leave": [2]}}}]]"#;

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_members_change_on_ssh_hosts() {
    let project = project(REPLACEMENT);
    let hosts = SshHosts::up(project.0.path());
    let options = format!("--on ssh --rate 100 --time-limit 17s --nodes 3 {}", hosts.args().join(" "));
    check_valid(&project.run(&format!("{TEST} {options}")), &project.path("store"), &["members"]);
}

#[test]
#[ignore = "soak: runs etcd for half a minute"]
fn soak_etcd_keeps_its_guarantees_while_its_members_change() {
    let store = TempDir::new().expect("there is a temporary directory");
    let faults = ["--nemesis", "members,kill", "--nemesis-interval", "4s", "--time-limit", "30s"];
    let ended = run(&[&["test", "etcd", "--on", "netns", "--seed", "2"], &faults[..]].concat(), store.path());
    check_valid(&ended, store.path(), &["members", "kill"]);
}
