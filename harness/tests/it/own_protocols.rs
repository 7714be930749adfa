//! The workloads `commit` and `election` on servers with a definition.

use crate::project::Project;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/systems/examples");
const COMMIT: &str = "test twopc.toml --on sim -w commit --rate 20 --time-limit 6s --nemesis-interval 1s";

fn two_phase_commit() -> Project {
    let project = Project::empty();
    project.shell(&format!("cp {EXAMPLES}/twopc/twopc.* ."));
    project
}

/// Returns the explanation of the first anomaly with this name in the latest run.
fn explanation(project: &Project, checker: &str, name: &str) -> String {
    let report = &project.reports()[checker];
    let anomaly =
        report["anomalies"].as_array().into_iter().flatten().find(|anomaly| anomaly["name"] == name);
    anomaly.unwrap_or_else(|| panic!("no {name}: {report}"))["story"].to_string()
}

#[test]
fn a_definition_without_records_is_pointed_to_all_or_nothing() {
    let project = two_phase_commit();
    project.replace("twopc.toml", "ledger = ", "# ");
    assert!(project.expect(254, COMMIT).err.contains("all-or-nothing"));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_sound_two_phase_commit_passes_with_records_and_without() {
    let project = two_phase_commit();
    for seed in 1..=tiers::scaled(1, 3) {
        project.expect(0, &format!("{COMMIT} --nemesis partition,crash --seed {seed}"));
        assert_eq!(project.reports()["atomicity"]["verdict"], "valid");
    }
    project.replace("twopc.toml", "ledger = ", "# ");
    project.replace("twopc.toml", "\"atomic\"", "\"all-or-nothing\"");
    project.expect(0, &format!("{COMMIT} --nemesis partition,crash --seed 1"));
}

#[test]
#[ignore = "soak: takes minutes, and needs ptrace, namespaces and Python"]
fn soak_mistakes_in_two_phase_commit_are_named_with_their_transaction() {
    let project = two_phase_commit();
    for (options, checker, anomaly) in [
        ("--scenario coordinator-forgets --set mistake=decision-forgotten", "atomicity", "AC1"),
        ("--scenario votes-lost --set mistake=missing-vote-is-yes", "atomicity", "AC3"),
        ("--scenario decision-lost --set mistake=never-queries", "atomicity", "AC5"),
    ] {
        project.expect(1, &format!("test twopc.toml --on sim --seed 1 {options}"));
        assert!(explanation(&project, checker, anomaly).contains("Transaction "));
    }

    let options = "--nemesis partition --seed 1 --set mistake=missing-vote-is-yes --expect all-or-nothing";
    project.expect(1, &format!("{COMMIT} {options}"));
    assert!(explanation(&project, "torn commit", "torn commit").contains("Transaction "));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn presumed_decisions_pruned_records_and_slow_recovery_are_valid() {
    for (old, new) in [
        ("list(records)", "[r for r in records if r['step'] not in ('committed', 'aborted')]"),
        ("list(records)", "records[-20:]"),
        ("QUERY_INTERVAL = 0.2", "QUERY_INTERVAL = 45"),
    ] {
        let project = two_phase_commit();
        project.replace("twopc.py", old, new);
        project.expect(0, &format!("{COMMIT} --nemesis partition,crash --seed 1"));
    }
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn the_scenario_of_the_guide_shows_that_a_server_blocks() {
    let project = two_phase_commit();
    let guide = include_str!("../../../docs/guides/own-system.md");
    let (_, rest) = guide.split_once("```text\n").expect("the guide has a scenario");
    project.write("down.scenario", rest.split("```").next().unwrap_or_default());
    project
        .expect(1, "test twopc.toml --on sim --seed 1 --expect atomic-nonblocking --scenario down.scenario");
    assert!(explanation(&project, "atomicity", "NB").contains("n2 voted yes"));
}

#[test]
#[ignore = "soak: needs ptrace, namespaces and Python, and takes long"]
fn soak_wrong_records_of_a_sound_system_give_no_verdict() {
    for (ledger, reason) in [
        ("[]", "a record `began`"),
        ("[] if options.name == 'n2' else records", "the records of n2 have no `voted_yes`"),
        ("[r for r in records if r['step'] != 'voted_yes']", "have no `voted_yes`"),
        ("[r for r in records if isinstance(r['step'], str)]", "a record `began`"),
        ("[{**r, 'txn': int(r['id'][:8], 16)} for r in records]", "which no client sent"),
        ("[{**r, 'step': 'done'} for r in records]", "no valid `step`"),
    ] {
        let project = two_phase_commit();
        project.replace("twopc.py", "list(records)", ledger);
        project.expect(
            2,
            "test twopc.toml --on sim -w commit --rate 20 --time-limit 2s --nemesis none --seed 1",
        );
        let summary = project.reports()["atomicity"]["summary"].to_string();
        assert!(summary.contains(reason), "{ledger}: {summary}");
    }
}

#[test]
#[ignore = "soak: takes minutes, and needs ptrace, namespaces and a C compiler"]
fn soak_a_raft_with_two_leaders_in_a_term_fails_the_workload_election() {
    let project = Project::raft_in_c();
    let raft = format!("{EXAMPLES}/mistakes/raft");
    let test = "test raft.toml --on sim -w election --expect all --rate 100 --time-limit 6s --nemesis kill \
                --nemesis-interval 1s --seed 1";
    project.expect(0, test);

    // Each node that has voted now claims to lead.
    project.shell(&format!("cp -r {raft} {raft}/../runtime ."));
    project.replace(
        "raft/http.c",
        "raft.role == LEADER ? \"true\" : \"false\", raft.term",
        "raft.voted_for ? \"true\" : \"false\", raft.term",
    );
    project.shell("cc raft/*.c runtime/*.c -o server");
    project.expect(1, test);
    assert!(explanation(&project, "election", "two leaders in one term").contains("In term "));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_scenario_tells_a_torn_commit_from_a_late_write_before_it_overwrites_them() {
    // This copy has no records, and its reads return the old value of a key that is in doubt.
    let project = two_phase_commit();
    project.replace("twopc.toml", "rw = ", "# ");
    project.replace("twopc.toml", "ledger = ", "# ");
    project.replace("twopc.toml", "\"atomic\"", "\"all-or-nothing\"");
    project.replace(
        "twopc.py",
        "any(key in locked for _, key, _",
        "any(f == 'w' and key in locked for f, key, _",
    );
    project.replace("twopc.py", "QUERY_INTERVAL = 0.2", "QUERY_INTERVAL = 4");
    let steps = "packets:delay=20ms:all
        n1: txn write x 1; write y 2 -> ok
        wait 200ms
        n1: txn write x 3; write y 4 &
        wait 30ms
        partition:drop=n1/n2
        wait 200ms
        kill:n1
        repair
        n1: txn read x; read y -> [3, 2]
        n1: txn write x 5; write y 6 -> ok";
    project.write("steps", steps);

    let test = "test twopc.toml --on sim --seed 1 --scenario steps";
    project.expect(0, test);
    project.expect(1, &format!("{test} --set mistake=decision-forgotten"));
    assert!(explanation(&project, "torn commit", "torn commit").contains("Transaction 3 "));
}
