//! The classic scenarios all together: in `test --scenario classic`, and in sweeps.

use crate::project::Project;
use crate::test_program::json_lines;
use serde_json::Value;

/// The scenario that shows the planted bug `reads-without-quorum`.
const OLD_LEADER: &str = "old-leader-reads";

fn result_of<'r>(results: &'r [Value], scenario: &str) -> &'r Value {
    results.iter().find(|result| result["scenario"] == scenario).expect("each scenario has a result")
}

/// Returns the results of the sweep in a store.
fn results_in(project: &Project, store: &str) -> Vec<Value> {
    json_lines(&project.shell(&format!("cat {store}/sweep-*/results.jsonl")))
}

#[test]
fn a_sound_protocol_passes_and_leaves_no_run() {
    let project = Project::empty();
    let results = json_lines(&project.expect(0, "test two-phase --scenario classic --seed 1 --json").out);
    assert_eq!(results.len(), project.expect(0, "list scenarios").out.lines().count());
    assert_eq!(result_of(&results, "coordinator-crashes")["status"], "passed");
    assert_eq!(result_of(&results, OLD_LEADER)["reason"], "two-phase elects no leader");
    assert_eq!(project.shell("ls store/classic-*"), "junit.xml\n");
}

#[test]
fn a_scenario_kills_the_nodes_of_a_system_that_promises_no_power_cut() {
    let project = Project::empty();
    for (system, fault) in [("viewstamped", "kill"), ("raft", "crash")] {
        project.run(&format!("test {system} --on sim --seed 1 --scenario leader-loses-power"));
        assert!(project.read("store/latest/steps.scenario").contains(&format!(" {fault}:")), "{system}");
    }
}

/// Zab's guarantee holds for a session with one node, so a client that moved would see a false anomaly.
#[test]
fn each_process_of_a_scenario_stays_with_one_node() {
    let project = Project::empty();
    project.expect(0, "test zab --on sim --seed 9 --scenario diverged-logs");
    let mut homes = std::collections::BTreeMap::new();
    for line in json_lines(&project.read("store/latest/history.jsonl")) {
        let call = &line["event"]["invoke"];
        if let (Some(process), Some(node)) = (call["process"].as_u64(), call["node"].as_u64()) {
            assert_eq!(*homes.entry(process).or_insert(node), node, "{line}");
        }
    }
    assert!(homes.len() > 3, "{homes:?}");
}

#[test]
fn a_failed_scenario_names_the_likely_mistake_and_can_be_copied() {
    let project = Project::empty();
    let options = "--bug reads-without-quorum --seed 1";
    let ended = project.expect(1, &format!("test raft --scenario classic {options} --json"));
    let results = json_lines(&ended.out);
    let failed = result_of(&results, OLD_LEADER);
    assert_eq!(failed["status"], "failed");
    assert!(ended.err.contains(failed["likely_mistake"].as_str().unwrap()), "{}", ended.err);
    project.expect(1, &format!("check {}", failed["run"].as_str().unwrap()));
    assert!(project.shell("cat store/classic-*/junit.xml").contains("<failure message="));
    project.shell("cmp store/classic-*/junit.xml store/test.xml");

    project.write("copy.scenario", &project.expect(0, &format!("show {OLD_LEADER}")).out);
    project.expect(1, &format!("test raft --on sim --scenario copy.scenario {options}"));
}

#[test]
#[ignore = "soak: takes long"]
fn soak_nothing_passes_without_answers_or_without_a_scenario_that_applies() {
    let project = Project::empty();
    let line = "test raft --scenario classic --seed 1 --timeout 1ms --set election_timeout=2s --json";
    let results = json_lines(&project.expect(2, line).out);
    let untested = result_of(&results, OLD_LEADER);
    assert_eq!(untested["status"], "not-tested");
    assert!(untested["reason"].as_str().unwrap().starts_with("line "), "{untested}");
    assert!(untested["reproduce"].to_string().contains(r#""--seed","3""#), "{untested}");

    assert!(project.expect(2, "test gossip --scenario classic").out.contains("0 valid"));
    project.expect(254, "test raft --scenario classic --nemesis kill");
}

#[test]
#[ignore = "soak: runs the scenarios three times"]
fn soak_a_service_that_stays_stuck_does_not_pass() {
    let project = Project::with(&[
        ("store.py", include_str!("saboteurs/stalls/store.py")),
        ("server.py", include_str!("saboteurs/stalls/server.py")),
        ("service.toml", include_str!("saboteurs/stalls/service.toml")),
        ("totals.py", include_str!("saboteurs/totals.py")),
    ]);
    // The scenario `all-restart` needs three nodes and a leader.
    project.replace("service.toml", "nodes = 1", "nodes = 3");
    let leader = r#"cluster = { leader = { command = ["test", "{{ id }}", "=", "1"] },"#;
    project.replace("service.toml", "cluster = {", leader);
    // With slow starts, the stall begins after the last write of that scenario, and before its end.
    project.replace("service.toml", "start = [", r#"start = ["sh", "-c", 'sleep 2; exec "$@"', "sh", "#);

    for (design, code) in [("writes hang", 1), ("writes fail", 1), ("plain", 0)] {
        project.write("design", design);
        project.expect(code, "test service.toml --on sim --seed 1 --scenario classic");
    }
}

#[test]
fn a_sweep_begins_with_the_scenarios_and_its_seeds_keep_their_tests() {
    let project = Project::empty();
    let ended = project.expect(0, "sweep raft --seeds 2 --nodes 3 --jobs 1 --store whole");
    assert!(ended.out.contains("2 runs: 2 valid") && ended.out.contains("scenarios:  "), "{}", ended.out);
    let results = results_in(&project, "whole");
    assert!(results[0]["classic"].is_string());
    assert!(
        results.iter().any(|line| line["classic"].as_str().is_some_and(|name| name.ends_with(":varied")))
    );

    let directory = project.shell("echo whole/sweep-*");
    project.expect(0, &format!("sweep --resume {}", directory.trim()));
    assert_eq!(results_in(&project, "whole"), results);

    project.expect(0, "sweep raft --seeds 1 --nodes 3 --time-limit 4s --rate 20 --store chosen");
    assert!(results_in(&project, "chosen").iter().all(|line| line["classic"].is_null()));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and a C compiler"]
fn a_sweep_of_a_server_finds_a_classic_mistake_with_its_scenarios() {
    let project = Project::raft_in_c();
    let said = project
        .expect(
            1,
            "sweep raft.toml --on sim --set mistake=read-without-quorum --fail-fast --no-shrink --jobs 1",
        )
        .out;
    assert!(said.contains("0 runs: ") && said.contains("likely mistake: "), "{said}");
    assert!(said.contains("0 errors; scenarios FAILED\n"), "{said}");

    let command = said.lines().find_map(|line| line.strip_prefix("  reproduce:  tribunal ")).unwrap();
    project.expect(1, command);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and a C compiler"]
fn a_server_that_never_syncs_passes_where_a_slow_disk_only_helps_a_kill() {
    let project = Project::raft_in_c();
    project.write("no-sync.c", "int fsync(int file) { return 0; }");
    project.shell("cc -shared no-sync.c -o no-sync.so");
    project.replace("raft.toml", "ports = ", "env = { LD_PRELOAD = \"./no-sync.so\" }\nports = ");
    let test = "test raft.toml --on sim --seed 1 --scenario";
    project.expect(1, &format!("{test} followers-lose-power"));

    project.replace("raft.toml", "\"crash\", ", "");
    project.expect(0, &format!("{test} followers-lose-power"));
    project.run(&format!("{test} catch-up@1:slow-sync")).assert_out(2, &["disk never took effect"]);

    for steps in ["kill n1", "leader: write x -> ok\nkill n2"] {
        let scenario = format!("leader: write x -> ok\nwait 1s\ndisk:slow=50ms:n1\n{steps}\nrepair");
        project.write("idle.scenario", &scenario);
        project.run(&format!("{test} idle.scenario")).assert_out(2, &["disk never took effect"]);
    }
}
