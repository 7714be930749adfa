//! Presets of definitions (`[[scenario]]`), and checks that compare replicas.

use crate::project::Project;

/// Three nodes that only have a file. The check exists in the second preset.
const FILES: &str = r#"name = "files"
    settings.first = "a"
    scenario = [{ name = "plain" }, { name = "compared", set.first = "b" }, { name = "missing", needs = ["false"] }]

    [[process]]
    name = "idle"
    setup = ["sh", "-c", "echo {{ settings.first }} > {{ data }}/state"]
    start = ["sleep", "600"]

    [[check]]
    name = "all files are equal"
    scenarios = ["compared"]
    replicas = ["cat", "{{ data }}/state"]
    within = "1s""#;

#[test]
fn a_replica_that_differs_is_an_anomaly_in_the_preset_that_compares_them() {
    let project = Project::votes(FILES);
    project.write("differ.sh", "echo c > $TRIBUNAL_RUN/nodes/n2/data/state");
    let up =
        |preset: &str, command: &str| format!("up app.toml --on local --set scenario={preset} -- {command}");

    assert!(project.expect(0, &up("compared", "true")).out.contains("same state after the repairs: 3"));
    project.expect(0, &up("plain", "sh differ.sh"));

    project.expect(1, &up("compared", "sh differ.sh"));
    let story = project.reports()["all files are equal"]["anomalies"][0]["story"].clone();
    let expected =
        "n2 differs from n1, n3.\nLines that it lacks (1):\n  b\nLines that it has instead (1):\n  c";
    assert!(story.as_str().is_some_and(|story| story.ends_with(expected)), "{story}");
}

#[test]
fn a_sweep_has_each_preset_that_can_run_unless_the_user_has_chosen_settings() {
    // Without a client or a suite, each test is refused at once.
    let project = Project::votes(FILES);
    let sweep = |options: &str| {
        project.command(&format!("sweep app.toml --seeds 3 -- --on local{options}")).output().unwrap()
    };

    let all = sweep("");
    assert!(all.stdout.starts_with(b"6 tests"), "{all:?}");
    assert!(
        String::from_utf8_lossy(&all.stderr).contains("the preset missing of files is left out"),
        "{all:?}"
    );
    assert!(sweep(" --set first=x").stdout.starts_with(b"3 tests"));
}

#[test]
fn a_run_is_not_extended_for_a_fault_after_a_node_has_failed() {
    let project = Project::votes(
        r#"name = "brief"
        nodes = 1
        process = [{ name = "brief", start = ["sh", "-c", "until test -e {{ dir }}/end; do sleep 0.1; done; exit 3"] }]
        fault = [{ name = "end", inject = ["sh", "-c", "touch {{ dir }}/end; false"] }]"#,
    );
    let ended = project.expect(
        1,
        "test app.toml --on local --nemesis end:lasting=9s --nemesis-interval 400ms --time-limit 4s -- true",
    );
    assert!(ended.out.contains("end 1 doubtful"), "{}", ended.transcript());
}

#[test]
#[ignore = "real: needs Redis and namespaces"]
fn a_run_is_extended_if_its_faults_have_left_hardly_an_answer() {
    // Thirty operations succeed before the kill, and the other 1,500 of the time limit find no node.
    let line = "test redis --on sim --set scenario=durable --nodes 1 --workload register --rate 100 --time-limit 15s --seed 1 \
                --nemesis kill:lasting=30s --nemesis-interval 600ms";
    let summary = Project::empty().expect(0, line).out;
    assert!(
        summary.contains("VALID under kill") && summary.contains("extended:   from 15 s to "),
        "{summary}"
    );
}

#[test]
#[ignore = "real: needs etcd and namespaces"]
fn a_run_is_extended_until_an_operation_of_the_definition_has_enough_successes() {
    // Thirty of about 780 operations succeed within the time limit, which would be enough only for a built-in
    // workload.
    let line = "test etcd-admin --on sim --nodes 1 --workload backup --rate 50 --time-limit 15s --seed 1 \
                --nemesis kill:lasting=30s --nemesis-interval 1200ms";
    assert!(Project::empty().expect(0, line).out.contains("VALID under kill"));
}

#[test]
#[ignore = "real: needs Redis and namespaces"]
fn a_single_redis_server_keeps_its_writes_in_power_cuts_and_a_replica_catches_up() {
    let project = Project::empty();
    for (scenario, shown) in [("durable", "crash"), ("replica", "same state after the repairs: 3")] {
        let line = format!(
            "test redis --swarm --set scenario={scenario} --on sim --seed 2 --time-limit 6s --rate 20 --disk-model posix"
        );
        assert!(project.expect(0, &line).out.contains(shown), "{scenario}");
    }
}

#[test]
#[ignore = "soak: needs ZooKeeper and namespaces"]
fn soak_the_znodes_of_zookeeper_are_compared_after_a_follower_has_caught_up() {
    let line = "test zookeeper --set scenario=replicas --on netns --workload set --rate 20 --time-limit 5s --timeout 3s \
                --seed 1 --nemesis kill:one --nemesis-interval 2s";
    assert!(Project::empty().expect(0, line).out.contains("same state after the repairs: 3"));
}
