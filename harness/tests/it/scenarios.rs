//! Scenarios: files of steps, which `test --scenario` follows.

use crate::containers::static_program;
use crate::project::Project;
use crate::saboteurs;
use crate::ssh_hosts::SshHosts;
use crate::test_program::json_file;
use serde_json::{Value, json};
use std::fs;

const OLD_LEADER: &str = "\
# A deposed leader must not serve old data
# Likely mistake: the leader reads without a quorum.
old = leader
old: write x -> ok
partition:isolate:old
new = leader except old
new: write x -> ok
old: read x
";

/// Follows the file `steps` with Raft in the simulator.
const SIMULATED: &str = "test raft --on sim --seed 1 --scenario steps";

fn project_with(steps: &str) -> Project {
    let project = Project::empty();
    project.write("steps", steps);
    project
}

fn course(project: &Project) -> Value {
    json_file(&project.path("store/latest/scenario.json"))
}

/// Asserts that clients see the stale read with the planted bug, and that the test passes without it.
#[track_caller]
fn check_old_leader(options: &str) {
    let project = project_with(OLD_LEADER);
    let test = format!("test raft --scenario steps {options}");

    let failed = project.expect(1, &format!("{test} --bug reads-without-quorum"));
    let anomaly = &project.reports()["linearizable"]["anomalies"][0];
    assert_eq!(anomaly["name"], "stale read", "{}", failed.transcript());
    assert!(failed.out.contains("\nLikely mistake: the leader reads without a quorum.\n"), "{}", failed.out);

    let passed = project.expect(0, &test);
    assert_eq!(course(&project)["taken"], 6);
    assert!(!passed.out.contains("ikely mistake"), "{}", passed.out);
}

#[test]
fn the_read_from_the_old_leader_is_stale_only_with_the_bug() {
    for seed in 1..=tiers::scaled(2, 20) {
        check_old_leader(&format!("--on sim --seed {seed}"));
    }
}

#[test]
#[ignore = "soak: needs root, Docker and .ci/static, and takes long"]
fn soak_the_read_from_the_old_leader_is_stale_in_containers() {
    static_program();
    check_old_leader("--on docker --nodes 3 --seed 1");
}

#[test]
#[ignore = "soak: needs root, FUSE and sshd, and takes long"]
fn soak_the_read_from_the_old_leader_is_stale_on_ssh_hosts() {
    let directory = tempfile::tempdir().unwrap();
    let hosts = SshHosts::up(directory.path());
    check_old_leader(&format!("--on ssh --nodes 3 --seed 1 {}", hosts.args().join(" ")));
}

#[test]
fn a_run_is_checked_and_replayed_without_the_file_of_its_scenario() {
    let project = project_with(OLD_LEADER);
    project.expect(1, &format!("{SIMULATED} --bug reads-without-quorum"));
    let reports = project.reports();
    assert_eq!(project.read("store/latest/steps.scenario"), OLD_LEADER);
    fs::remove_file(project.path("steps")).unwrap();

    project.expect(1, "check store/latest");
    assert_eq!(project.reports()["scenario"]["summary"], reports["scenario"]["summary"]);

    project.run("replay store/latest").assert_out(1, &["the history is the same"]);
}

#[test]
fn a_step_that_does_not_come_about_is_named_and_is_no_pass() {
    let project = project_with("old = leader\npartition:isolate:old\n\nold: write x -> ok\nrepair\n");
    let said = project.expect(2, SIMULATED).out;
    assert!(said.contains("not tested: line 4, `old: write x -> ok`"), "{said}");
    assert_eq!(course(&project)["taken"], 2);

    let events = project.read("store/latest/history.jsonl").lines().count();
    assert!(events < 200, "the attempts have left {events} events");
    project.expect(2, "check store/latest");
}

#[test]
fn a_scenario_in_which_no_call_succeeds_is_no_pass() {
    let project = project_with("kill:n1\nn1: write x\n");
    project.expect(2, SIMULATED);
    assert_eq!(project.reports()["coverage"]["verdict"], "unknown");
}

#[test]
fn another_outcome_is_an_anomaly_only_after_must() {
    for (expectation, code) in
        [("must be 1", 0), ("must be 2", 1), ("must not be 1", 1), ("-> 2, within 1s", 2)]
    {
        let project = project_with(&format!("leader: write x 1 -> ok\nleader: read x {expectation}\n"));
        project.expect(code, SIMULATED);
        let violated_line = if code == 1 { json!(2) } else { Value::Null };
        assert_eq!(course(&project)["violated"][0]["line"], violated_line, "{expectation}");
    }
}

#[test]
fn the_calls_choose_the_workload() {
    for (steps, workload) in [
        ("leader: add x 1 -> ok\nleader: add x 2 -> ok\nleader: elements x must be [2, 1]", "set"),
        ("leader: add x 1 -> ok\nleader: remove x 1 -> ok\nleader: elements x must be []", "set-remove"),
        ("leader: enqueue x 1 -> ok\nleader: dequeue x must be 1", "queue"),
        ("leader: txn write x 1 -> ok\nleader: txn read x; read y must be [1, nil]", "rw"),
    ] {
        let project = project_with(steps);
        project.expect(0, SIMULATED);
        assert_eq!(json_file(&project.path("store/latest/test.json"))["workload"], workload);
    }
}

#[test]
fn a_mistake_is_refused_with_its_line_before_anything_starts() {
    for (steps, expected) in [
        ("old = leader\n\nold: wirte x 1", r#"line 3: unknown call "wirte" (did you mean "write"?)"#),
        ("old = leader\nkill:odl", "line 2: "),
        ("n1: write x\nn1: add x", r#"line 2: the workload register has no operation "add""#),
        (&"# A comment\n".repeat(30_000), "larger than 256 KiB"),
    ] {
        let project = project_with(steps);
        let said = project.expect(254, SIMULATED).err;
        assert!(said.contains(expected), "{said}");
        assert!(!project.path("store/latest").exists());
    }
}

#[test]
fn files_from_editors_on_windows_are_read() {
    let text = format!("\u{feff}{}", OLD_LEADER.replace('\n', "\r\n"));
    let utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let project = Project::empty();
    for bytes in [text.into_bytes(), utf_16] {
        fs::write(project.path("steps"), bytes).unwrap();
        project.expect(0, SIMULATED);
    }
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn custom_operations_are_called_and_their_results_compared() {
    let project = saboteurs::project();
    let steps = r#"
        n1: deposit {"account": 0} -> ok, 2 times
        kill:n1
        start n1
        n1: show {"account": 0} must be {"number": 2}"#;
    project.write("steps", steps);
    let test = "test service.toml --on sim --seed 1 --scenario steps";
    project.expect(0, test);

    project.write("sabotage", "forgets");
    project.expect(1, test);
    assert_eq!(course(&project)["violated"][0]["line"], 5);

    project.write("steps", "n1: depost {}");
    let said = project.expect(254, test).err;
    assert!(said.contains(r#"no operation "depost" (did you mean "deposit"?)"#), "{said}");
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_wait_for_a_log_sees_only_what_follows_the_last_call() {
    // This copy of the service logs each number that it stores.
    let project = saboteurs::project();
    let storing = "        self.numbers[key] = number\n";
    let logging = format!("{storing}        print('stored', number, flush=True)\n");
    project.write("service.py", &project.read("service.py").replace(storing, &logging));
    let test = "test service.toml --on sim --seed 1 --scenario steps";

    project.write("steps", "n1: write x 41 &\nwait log \"stored 41\" of n1\nn1: read x must be 41");
    project.expect(0, test);

    project.write("steps", "n1: write x 41 -> ok\nn1: read x\nwait log \"stored 41\", within 1s");
    project.expect(2, test);
    assert_eq!(course(&project)["stuck"]["line"], 3);
}

#[test]
fn a_fault_in_the_background_that_never_comes_has_not_happened() {
    let steps = "leader: write x -> ok\nkill:n1\nrepair\nleader: read x -> ok\n";
    project_with(steps).expect(0, SIMULATED);

    let project = project_with(&format!("{steps}kill@new-leader &\nwait 1ms"));
    project.expect(2, SIMULATED);
    assert_eq!(course(&project)["stuck"]["line"], 5);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_step_whose_command_fails_has_not_happened() {
    let project = saboteurs::project();
    let faults = r#"
        [[fault]]
        name = "backup"
        inject = ["mkdir", "{{ data }}/backup"]
        [[fault]]
        name = "drain"
        inject = ["true"]
        repair = ["false"]
        "#;
    project.write("service.toml", &(project.read("service.toml") + faults));

    for (steps, stuck_line) in [
        ("backup\nn1: read x -> ok", None),
        ("backup\nbackup\nn1: read x -> ok", Some(3)),
        ("backup\nn1: read x -> ok\nbackup &", Some(4)),
        ("drain\nrepair\nn1: read x -> ok", Some(3)),
    ] {
        project.write("steps", &format!("n1: write x -> ok\n{steps}"));
        let code = if stuck_line.is_some() { 2 } else { 0 };
        project.expect(code, "test service.toml --on sim --seed 1 --scenario steps");
        assert_eq!(course(&project)["stuck"]["line"].as_u64(), stuck_line, "{steps}");
    }
}

/// The leader drops the commands that the follower has missed, and the last write needs that follower.
#[test]
fn a_follower_of_multipaxos_catches_up_from_a_snapshot() {
    let steps = "nodes 3\nload\nold = leader\nlagging = one except old\nkill:lagging\nwait 6s\nrepair\n\
                 wait 500ms\nkill:old\nwait write\n";
    let project = Project::with(&[("lag.scenario", steps)]);
    let load = "--workload set --rate 1500 --retry --concurrency 60";
    project.expect(0, &format!("test multipaxos --on sim --seed 1 {load} --scenario lag.scenario"));
}
