//! Systems that never work again, and those that only seem so.

use crate::project::Project;

const STALLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/systems/examples/stalls");
const TEST: &str = "test stalls.toml --on sim --seed 1 --rate 20 --time-limit 8s --plan plan.json";
const IN_MAINTENANCE: &str = "kill:primary@before-sync";

fn stalls(fault: &str) -> Project {
    let project = Project::empty();
    project.shell(&format!("cp '{STALLS}'/* . && cc -g -pthread stalls.c -o stalls"));
    let trigger = "[triggers]\nstoring = { call = 'write', file = 'position' }";
    project.write("stalls.toml", &(project.read("stalls.toml") + trigger));
    project.write("plan.json", &format!(r#"[["2s", "{fault}"], ["4s", "repair:kill"]]"#));
    project
}

#[test]
#[ignore = "real: needs ptrace and namespaces"]
fn a_system_that_never_works_again_is_invalid_with_its_log_and_its_threads() {
    for (bug, fault, expected) in [
        ("deadlock", IN_MAINTENANCE, ["primary is still not ready", "futex in remove_marker"]),
        ("refusal", IN_MAINTENANCE, ["writes never succeed again", "maintenance is in progress"]),
        ("reconnect", "kill@storing", ["follower keeps logging", "position 0 failed"]),
    ] {
        let project = stalls(fault);
        for said in [format!("{TEST} --set bug={bug}"), "check store/latest".to_owned()]
            .map(|it| project.expect(1, &it).out)
        {
            assert!(expected.iter().all(|it| said.contains(it)), "{said}");
        }
        project.expect(0, TEST);
    }
}

#[test]
#[ignore = "soak: needs ptrace and namespaces, and takes long"]
fn soak_a_slow_recovery_a_usual_failure_and_a_fault_beyond_the_promise_are_no_anomalies() {
    let project = stalls(IN_MAINTENANCE);
    project.expect(0, &format!("{TEST} --set bug=slow"));
    assert!(project.expect(0, &format!("{TEST} --set bug=noisy")).err.contains("server of updates"));
    project.expect(0, "check store/latest");

    project.shell("sed -i 's/\"kill\"/\"kill:follower\"/' stalls.toml");
    assert!(project.expect(2, &format!("{TEST} --set bug=deadlock")).out.contains("has not promised"));
}

#[test]
#[ignore = "soak: searches and shrinks"]
fn soak_a_search_finds_and_shrinks_each_stall() {
    for bug in ["deadlock", "refusal", "reconnect"] {
        let search = format!("search stalls.toml --seeds 60 --jobs 1 --fail-fast -- --set bug={bug}");
        let said = stalls(IN_MAINTENANCE).expect(1, &search).out;
        assert!(said.contains("the system recovers: ") && said.contains("smallest:"), "{said}");
    }
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_node_that_exits_during_the_pass_after_the_repair_is_noticed() {
    let project = Project::votes(
        r#"name = "short-lived"
        nodes = 1
        settings.life = 9
        [[process]]
        name = "server"
        start = ["timeout", "{{ settings.life }}", "python3", "-m", "http.server"]
        ports.client = 8000"#,
    );
    project.write("plan.json", r#"[["100ms", "kill:n1"], ["500ms", "repair:kill"]]"#);
    project.write("suite.sh", "curl -s $TRIBUNAL_HOST_N1:8000/absent; [ $(date +%-S) -lt 2 ] || sleep 5");
    let test = |life| {
        format!(
            "test app.toml --on sim --seed 1 --time-limit 3s --plan plan.json --expect recovery --set life={life} -- sh suite.sh"
        )
    };
    assert!(project.expect(1, &test(9)).out.contains("a node has exited after the repairs"));
    project.expect(0, &test(99));
}

/// Returns a project with a register server that stalls or warms up as its setting `design` says.
fn registers() -> Project {
    let project = Project::empty();
    project.write("server.py", include_str!("recovery/server.py"));
    project.write(
        "kv.toml",
        r#"name = "kv"
        nodes = 1
        settings.design = "sound"
        guarantees = { atomic = "linearizable", faults = ["kill"] }
        [[process]]
        name = "kv"
        start = ["python3", "-SB", "server.py", "{{ ip }}", "{{ data }}", "{{ settings.design }}"]
        ports.client = 8000
        [client]
        driver = "http"
        read = { request = "GET /{{ key }}", missing = [404] }
        write = { request = "PUT /{{ key }}/{{ value }}", fail = [503] }"#,
    );
    project
}

const REGISTERS: &str = "test kv.toml --on sim --seed 1 --rate 20";

fn stall(project: &Project) -> String {
    let name = &project.reports()["the system recovers"]["anomalies"][0]["name"];
    name.as_str().expect("there is a stall").to_owned()
}

#[test]
#[ignore = "soak: needs ptrace, namespaces and Python, and takes long"]
fn soak_a_stall_without_faults_is_checked_again_shrunk_and_replayed() {
    let project = registers();
    project.expect(1, &format!("{REGISTERS} --time-limit 1s --nemesis none --set design=fills-up"));
    assert_eq!(stall(&project), "writes never succeed again");
    project.expect(1, "check store/latest");
    project.expect(1, "shrink store/latest");
    project.expect(1, "replay store/latest/bug.tribunal --trust");
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_scenario_ends_with_a_write_that_must_be_read_back() {
    let project = registers();
    project.write("restart.scenario", "n1: write x -> ok\nkill:n1\nstart n1\nn1: read x -> ok\n");
    let test = format!("{REGISTERS} --scenario restart.scenario");
    project.expect(1, &format!("{test} --set design=drops-writes"));
    assert_eq!(stall(&project), "writes are never visible again");
    project.expect(0, &test);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn random_faults_and_the_final_reads_wait_for_a_slow_start() {
    registers().expect(0, &format!("{REGISTERS} --time-limit 3s --set design=warms-up"));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_kill_never_comes_while_the_system_is_stuck() {
    let project = registers();
    project.write("plan.json", r#"[["5s", "kill:n1"], ["6s", "repair:kill"]]"#);
    project.expect(1, &format!("{REGISTERS} --time-limit 7s --plan plan.json --set design=fills-up"));
    assert_eq!(stall(&project), "writes never succeed again");
    assert!(!project.read("store/latest/history.jsonl").contains("inject"));
}
