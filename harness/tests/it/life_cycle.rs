//! The life cycle of a cluster: its operations, their interruptions, and the status of its nodes.

use crate::project::Project;
use crate::test_program::json_lines;
use std::collections::BTreeSet;

/// A definition of `members.py`, whose first node keeps all state.
const MEMBERS: &str = r#"
name = "members"
settings = { mistake = "none" }
guarantees = { atomic = "linearizable", faults = ["members"] }
[[process]]
name = "node"
start = ["python3", "-S", "{{ home }}/members.py", "{{ name }}", "{{ ip }}", "{{ first.ip }}", "{{ settings.mistake }}",
    "{{ args(nodes | map(attribute='name') | list) }}"]
directory = "{{ data }}"
ports = { client = 7000 }
[status]
http = "http://{{ ip }}:7000/status"
fields = { leader = "role == 'L'", applied = "index", digest = "digest" }
[members]
list = ["curl", "-sf", "http://{{ ip }}:7000/members"]
add = ["curl", "-sf", "http://{{ ip }}:7000/add/{{ node.name }}"]
remove = ["curl", "-sf", "http://{{ ip }}:7000/remove/{{ node.name }}"]
[lifecycle]
snapshot = { http = "POST /snapshot" }
hand_over = { http = "POST /hand-over/{{ node.name }}" }
add_learner = ["curl", "-sf", "http://{{ ip }}:7000/learner/{{ node.name }}"]
promote = { http = "POST /promote/{{ node.name }}" }
rejoins_empty = true
[client]
driver = "http"
read = { request = "GET /read/{{ key }}", missing = [404] }
write = { request = "GET /write/{{ key }}/{{ value }}" }
"#;

fn members() -> Project {
    Project::with(&[("members.py", include_str!("saboteurs/members.py")), ("members.toml", MEMBERS)])
}

/// Returns the rows of the table: a scenario, a system and a bug.
fn planted() -> Vec<[&'static str; 3]> {
    let rows = include_str!("../seeds/scenarios.tsv").lines().skip(1);
    rows.map(|row| row.split('\t').collect::<Vec<_>>().try_into().expect("a row has three columns")).collect()
}

/// Returns how many of the first seeds of a test fail.
fn failures(project: &Project, test: &str, seeds: u32) -> usize {
    project.run(&format!("sweep {test} --on sim --seeds {seeds} --no-shrink --store counted"));
    let results = json_lines(&project.shell("cat counted/sweep-*/results.jsonl; rm -r counted"));
    results.iter().filter(|result| result["verdict"] == "invalid").count()
}

#[test]
fn each_classic_scenario_has_a_planted_bug_and_finds_that_of_a_protocol() {
    let project = Project::empty();
    let mut names: BTreeSet<&str> =
        planted().iter().filter_map(|[name, ..]| name.split('@').next()).collect();
    // No protocol has these operations. `members.py` has their mistakes.
    names.extend(["promotion", "promotion-from-one", "come-back-empty"]);
    let listed = project.expect(0, "list scenarios").out;
    assert_eq!(
        listed.lines().filter_map(|line| line.split_whitespace().next()).collect::<BTreeSet<_>>(),
        names
    );

    for [scenario, system, bug] in planted().into_iter().filter(|[_, system, _]| !system.starts_with("c-")) {
        project.expect(1, &format!("test {system} --on sim --seed 1 --bug {bug} --scenario {scenario}"));
    }
}

#[test]
#[ignore = "soak: runs each classic scenario with twenty seeds"]
fn soak_each_classic_scenario_finds_its_planted_bug_in_19_of_20_seeds() {
    let project = Project::empty();
    let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/systems/examples/mistakes");
    project.shell(&format!(
        "cp -r {examples}/* . && for kind in raft commit; do cc -O2 $kind/*.c runtime/*.c -o $kind/server; done"
    ));
    let mut missed = Vec::new();
    for [scenario, system, bug] in planted() {
        let test = match system.strip_prefix("c-") {
            Some(server) => format!("{server}/{server}.toml --set mistake={bug} --scenario {scenario}"),
            None => format!("{system} --bug {bug} --scenario {scenario}"),
        };
        let found = failures(&project, &test, 20);
        missed.extend((found < 19).then(|| format!("{test}: {found}")));
    }
    assert!(missed.is_empty(), "{missed:#?}");
}

#[test]
fn an_interruption_names_its_step_and_is_not_tested_beyond_the_last_one() {
    let project = Project::empty();
    let test = "test raft --on sim --seed 1 --scenario";
    project.run(&format!("{test} write")).assert_out(0, &["the operation had 11 sends, syncs and renames"]);
    project.expect(0, &format!("{test} write@11:crash"));
    assert!(project.read("store/latest/history.jsonl").contains("is about to send "));
    project.run(&format!("{test} write@12:crash")).assert_out(2, &["the operation ended before that step"]);

    // The file of a failed interruption is an ordinary scenario.
    let bug = "--bug hand-over-never-ends";
    project.run(&format!("{test} write@1:hand-over {bug}")).assert_out(1, &["cannot write"]);
    project.write("copy.scenario", &project.read("store/latest/steps.scenario"));
    project.expect(1, &format!("{test} copy.scenario {bug}"));
}

#[test]
fn an_anomaly_says_what_is_not_whole() {
    let project = Project::empty();
    project.expect(1, "test raft --on sim --seed 1 --bug snapshot-edge-missed --scenario snapshot-edge");
    let verdict = project.read("store/latest/verdict.json");
    assert!(verdict.contains(r#""a member does not catch up without a new write""#), "{verdict}");
}

#[test]
#[ignore = "soak: takes long"]
fn soak_the_next_sweep_goes_on_with_other_interruptions() {
    let project = Project::empty();
    for _ in 0..2 {
        let swept = project.expect(0, "sweep two-phase --seeds 1 --jobs 1").out;
        assert!(swept.contains(" interruptions of operations: 12 were tried"), "{swept}");
    }
    let results = json_lines(&project.shell("cat store/sweep-*/results.jsonl"));
    let names =
        results.iter().filter_map(|result| result["classic"].as_str()).filter(|name| name.contains('@'));
    assert_eq!(names.collect::<BTreeSet<_>>().len(), 24);
}

#[test]
#[ignore = "soak: tries each interruption of each protocol"]
fn soak_the_protocols_pass_all_interruptions() {
    let seeds = [
        ("raft", 290),
        ("multipaxos", 60),
        ("zab", 70),
        ("viewstamped", 40),
        ("two-phase", 40),
        ("paxos-commit", 70),
    ];
    for (system, seeds) in seeds {
        let project = Project::empty();
        // An operation gets that claim only if each of its interruptions has come about.
        let claim = if system == "raft" { "after any one of " } else { " interruptions " };
        project.run(&format!("sweep {system} --seeds {seeds}")).assert_out(0, &[claim]);
        let mut results = json_lines(&project.shell("cat store/sweep-*/results.jsonl"));
        results.retain(|result| result["classic"].as_str().is_some_and(|name| name.contains('@')));
        let passed = results.iter().filter(|result| result["verdict"] == "valid").count();
        assert!(passed * 10 >= results.len() * 9, "{system}: {passed} of {}", results.len());
    }
}

#[test]
#[ignore = "soak: needs ptrace, namespaces, Python and curl, and takes long"]
fn soak_each_operation_of_a_definition_must_complete() {
    let project = members();
    let test = "test members.toml --on sim --seed 1 --scenario a.scenario";
    let mistakes = [
        (
            "never-promotes",
            "new = spare\njoin new as learner must complete, within 1s",
            "the join never completes",
        ),
        ("keeps-lead", "leader: hand over to n2 must be ok", "it was accepted, but after 3s n1 led"),
        (
            "stays-empty",
            "wipe n2\nstart n2\nall must be current, within 2s",
            "n2 was at index 0, and the leader at 2",
        ),
        ("diverges", "n1: write y -> ok\nwait 1s", "state machine safety"),
    ];
    let scenario = |steps: &str| format!("n1: write x -> ok\nn2: snapshot\n{steps}\nn1: write x -> ok");
    project.write("a.scenario", &scenario(&mistakes.map(|(_, steps, _)| steps).join("\n")));
    project.expect(0, test);
    for (mistake, steps, said) in mistakes {
        project.write("a.scenario", &scenario(steps));
        project.run(&format!("{test} --set mistake={mistake}")).assert_out(1, &[said]);
    }
}

#[test]
#[ignore = "soak: waits for two changes of members that never complete"]
fn soak_a_system_may_refuse_to_remove_its_leader() {
    let project = members();
    let test = "test members.toml --on sim --seed 1 --scenario a.scenario --set mistake=keeps-leader";
    project.write("a.scenario", "n1: write x -> ok\nremove n1 must complete");
    project.run(test).assert_out(2, &["because the node still leads"]);

    // The cluster returns to its size without the removal of its leader.
    project.write("a.scenario", "new = spare\njoin new\nleader: hand over to new\nn1: write x -> ok");
    project.expect(0, test);
}

#[test]
#[ignore = "soak: requests a join for more than a virtual minute"]
fn soak_a_run_ends_by_repeating_a_join_that_has_not_completed() {
    let project = members();
    project.write("plan.json", r#"[["1s", "members:grow"], ["3s", "members:grow"]]"#);
    let test = "test members.toml --on sim --seed 1 --rate 10 --time-limit 6s --plan plan.json";
    project.expect(0, test);
    project
        .run(&format!("{test} --set mistake=refuses-n5"))
        .assert_out(1, &["a change of members never completes"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces, Python and curl"]
fn a_line_of_the_log_shows_what_polling_misses() {
    let project = members();
    project.write("a.scenario", "n1: write x -> ok, 3 times\nwait 1s");
    let test = "test members.toml --on sim --seed 1 --scenario a.scenario";
    project.expect(0, &format!("{test} --set mistake=flickers"));

    project.replace(
        "members.toml",
        "http = \"http://{{ ip }}:7000/status\"",
        r"log = 'applied (?<index>\d+)'",
    );
    project.replace(
        "members.toml",
        r#"leader = "role == 'L'", applied = "index", digest = "digest""#,
        "applied = 'index'",
    );
    project.expect(0, test);
    let flickering = project.run(&format!("{test} --set mistake=flickers"));
    flickering.assert_out(1, &["n1 reported the applied index 1, and then 0"]);

    project.replace("members.toml", "applied = 'index'", "applied = 'indx'");
    project.run(test).assert_err(255, &["it has no `indx` for `applied`"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces, Python and curl"]
fn a_node_may_keep_calling_one_that_was_removed() {
    let project = members();
    project.write("a.scenario", "remove n3\nwait 8s\nn1: write x -> ok");
    let test = "test members.toml --on sim --seed 1 --scenario a.scenario --set mistake=keeps-calling";
    let ended = project.expect(0, test);
    assert!(!ended.err.contains("keeps logging"), "{}", ended.err);
}

#[test]
#[ignore = "real: needs root, Python and curl"]
fn doctor_tries_each_operation() {
    let project = members();
    let tried = project.run("doctor members.toml");
    tried.assert_out(
        0,
        &[r#""leader":true"#, "has accepted the request", "has handed over to n2", "promote ", "empty "],
    );
}

#[test]
#[ignore = "soak: runs the life cycle of etcd and Consul"]
fn soak_etcd_and_consul_pass_the_classic_scenarios() {
    for system in ["etcd", "consul"] {
        Project::empty().expect(0, &format!("test {system} --scenario classic --seed 1"));
    }
}

#[test]
#[ignore = "soak: builds the crate raft"]
fn soak_a_library_behind_maelstroms_protocol_gets_the_life_cycle() {
    let project = Project::empty();
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/systems/examples/raft-rs");
    project.shell(&format!("cp {example}/*.* . && cargo build -q --target-dir target"));
    let test = "test raft-rs.toml -w lin-kv --seed 1 --scenario";
    project.run(&format!("{test} classic")).assert_out(0, &["valid       hand-over "]);

    // A node that installs a snapshot keeps its old registers.
    project.replace("node.rs", "self.registers = serde_json::from_slice(&snapshot.data)?;", "");
    project.shell("cargo build -q --target-dir target");
    project.run(&format!("{test} old-leader-gets-snapshot")).assert_out(1, &["state machine safety"]);
}

/// These protocols take a snapshot after 5,000 commands, and keep only the last 1,000.
#[test]
#[ignore = "soak: makes 10,000 operations in each run"]
fn soak_a_node_that_has_missed_a_whole_log_catches_up_by_a_snapshot() {
    let project = Project::empty();
    for fault in ["kill", "partition:isolate"] {
        let steps = [
            "load\nold = leader\nwait write",
            &format!("{fault}:old\nwait write\nwait 4s\nrepair\nwait 1s\nstop load"),
            // Only the node that was away can now complete a quorum.
            "new = leader\nkill:new\nwait 2s\nstart load\nwait write\nwait 200ms",
        ];
        project.write("away.scenario", &steps.join("\n"));
        for protocol in ["multipaxos", "zab-sync", "viewstamped"] {
            let options =
                "--nodes 3 --workload counter --rate 2500 --concurrency 50 --scenario away.scenario";
            project.expect(0, &format!("test {protocol} --on sim --seed 1 {options}"));
        }
    }
}
