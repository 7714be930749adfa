//! `shrink` for runs of servers, and real runs that are repeated in the simulator.

use crate::project::Project;
use crate::test_program::json_file;

#[test]
fn a_run_of_real_processes_is_replayed_and_shrunk_in_the_simulator() {
    let project = Project::empty();
    project.write(
        "steps",
        "old = leader\nold: write x -> ok\npartition:isolate:old\nnew = leader except old\nnew: write x -> ok\nold: read x",
    );
    project.expect(1, "test raft --on local --nodes 3 --seed 1 --bug reads-without-quorum --scenario steps");

    for command in ["replay", "shrink"] {
        project.expect(1, &format!("{command} store/latest --on sim --store {command}"));
        assert_eq!(json_file(&project.path(&format!("{command}/latest/test.json")))["target"], "sim");
    }
    project.expect(254, "replay store/latest --on docker");
}

#[test]
#[ignore = "soak: shrinks a run of servers, which takes minutes"]
fn soak_the_needed_faults_of_a_server_are_stored_with_its_run_and_with_the_smallest() {
    let project = Project::raft_in_c();
    project.write(
        "plan.json",
        r#"[["1s", "partition:isolate:leader"], ["3s", "repair:partition"], ["4s", "kill:n1"]]"#,
    );
    let options = "--set mistake=read-without-quorum --keys 1 --rate 20 --time-limit 6s --plan plan.json";
    project.expect(1, &format!("test raft.toml --on sim --seed 1 {options}"));
    project.expect(1, "shrink store/latest --store small");

    let first_fault = &json_file(&project.path("store/latest/verdict.json"))["faults"][0];
    let needed = json_file(&project.path("store/latest/needed-faults.json"));
    assert_eq!(needed["requested"], serde_json::json!([first_fault["at"]]), "{first_fault}");
    assert!(project.path("small/latest/needed-faults.json").is_file());
    assert!(!project.read("small/latest/history.jsonl").contains("\"kill\""));
}
