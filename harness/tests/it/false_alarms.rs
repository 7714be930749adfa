//! A sound system is valid whatever became of single faults, and the verdict says which faults it holds for.

mod early_ends;
mod rules;

use crate::test_program::{ProgramResult, json_file, latest_digest, run, run_line};
use std::fs;
use std::path::Path;
use tempfile::TempDir;

/// Runs a short simulated test with these further options.
fn simulate(system: &str, options: &str, store: &Path) -> ProgramResult {
    run_line(&format!("test {system} --on sim --rate 20 --time-limit 2s {options}"), store)
}

fn verdict_line(ended: &ProgramResult) -> &str {
    let is_verdict = |line: &&str| line.starts_with("VALID") || line.starts_with("UNKNOWN");
    ended.out.lines().find(is_verdict).unwrap_or_else(|| panic!("{}", ended.transcript()))
}

/// Returns the steps of the latest plan that are due within the time limit, and how many others it has.
fn planned_steps(store: &Path) -> (Vec<serde_json::Value>, usize) {
    let mut steps = json_file(&store.join("latest/plan.json")).as_array().expect("a plan is a list").clone();
    let all = steps.len();
    steps.retain(|step| step[0].as_u64().expect("times are nanoseconds") < 2_000_000_000);
    let later = all - steps.len();
    (steps, later)
}

#[test]
fn a_fault_that_others_prevented_is_made_up_for() {
    let store = TempDir::new().unwrap();
    let store = store.path();
    let mut extended = 0;
    for seed in 1..=4 {
        let options = format!("--nodes 3 --seed {seed}");
        let ended =
            simulate("raft", &format!("{options} --nemesis kill:all,pressure:freeze:primaries"), store);
        assert_eq!((ended.code, verdict_line(&ended)), (Some(0), "VALID under kill, pressure"));
        let (steps, later) = planned_steps(store);
        if later == 0 || extended > 0 {
            continue;
        }
        extended += 1;
        let digest = latest_digest(store);
        assert_eq!(run(&["replay", store.join("latest").to_str().unwrap()], store).code, Some(0));
        assert_eq!(latest_digest(store), digest);
        // A given plan is followed as it is.
        let plan = store.join("short.json");
        fs::write(&plan, serde_json::to_string(&steps).unwrap()).unwrap();
        let short = simulate("raft", &format!("{options} --plan {}", plan.display()), store);
        assert_eq!((short.code, planned_steps(store).1), (Some(2), 0), "{}", short.transcript());
    }
    assert_eq!(extended, 1, "no seed needs an extension");
}

#[test]
fn a_requested_fault_that_cannot_take_effect_ends_unknown_with_a_remedy() {
    let store = TempDir::new().unwrap();
    let ended = simulate("raft", "--nodes 2 --seed 1 --nemesis pause,kill:minority", store.path());
    assert_eq!((ended.code, verdict_line(&ended)), (Some(2), "UNKNOWN under pause"));
    assert!(
        ended.out.contains("too small for a minority") && ended.out.contains("--nemesis"),
        "{}",
        ended.out
    );
}

#[test]
fn a_fault_that_only_the_seed_chose_need_not_take_effect() {
    let store = TempDir::new().unwrap();
    simulate("raft", "--nodes 3 --seed 1 --swarm --workload register", store.path());
    let latest = store.path().join("latest");
    let file = store.path().join("latest/test.json");
    let mut test = json_file(&file);
    assert_eq!(test["nemesis_optional"], true);
    test["nemesis"] = serde_json::to_value(history::FaultKind::BASIC).unwrap();
    for (is_optional, code, label) in [(true, 0, "left out:   "), (false, 2, "not tested: tolerates ")] {
        test["nemesis_optional"] = is_optional.into();
        fs::write(&file, test.to_string()).unwrap();
        let checked = run(&["check", latest.to_str().unwrap()], store.path());
        checked.assert_code(code);
        assert!(checked.out.contains(&format!("{label}damage: ")), "{}", checked.out);
    }
}

#[test]
fn default_faults_that_the_cluster_cannot_take_are_left_out_and_named() {
    let store = TempDir::new().unwrap();
    for (system, nodes, line, reason) in [
        ("viewstamped", 2, "VALID under partition, pause, packets, clock", "no majority of 2 nodes"),
        ("raft", 1, "VALID under kill, crash, pause, clock", "a single node has no links"),
        ("three-phase", 3, "VALID under kill, crash", "documents to tolerate"),
    ] {
        let ended = simulate(system, &format!("--nodes {nodes} --seed 1"), store.path());
        assert_eq!((ended.code, verdict_line(&ended)), (Some(0), line));
        assert!(ended.out.contains(reason), "{}", ended.out);
    }
    let chosen = simulate("raft", "--nodes 1 --seed 1 --nemesis none", store.path());
    assert_eq!(verdict_line(&chosen), "VALID without faults");
}

#[test]
fn a_skipped_corruption_leaves_room_for_the_next() {
    let store = TempDir::new().unwrap();
    let plan = store.path().join("plan.json");
    let rot = |node| format!(r#"{{"damage": {{"of": {{"these": [{node}]}}, "damage": {{"rot": {{}}}}}}}}"#);
    fs::write(&plan, format!(r#"[[0, {}], [0.1, {{"repair": "damage"}}], [1.5, {}]]"#, rot(1), rot(2)))
        .unwrap();
    let ended =
        simulate("multipaxos", &format!("--nodes 3 --seed 1 --plan {}", plan.display()), store.path());
    let counts = &json_file(&store.path().join("latest/verdict.json"))["fault_counts"]["damage"];
    assert_eq!((&counts["skipped"], &counts["installed"]), (&1.into(), &1.into()), "{}", ended.transcript());
}

#[test]
fn a_plan_beyond_the_limit_is_refused() {
    let store = TempDir::new().unwrap();
    let line = "test raft --on sim --time-limit 1000h --nemesis-interval 100ms";
    run_line(line, store.path()).assert_err(254, &["200000 faults"]);
}

/// A server for the example of `init` that finds no key, and never talks to other nodes.
const LONER: &str = r#"
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(404)
        self.send_header("Content-Length", "0")
        self.end_headers()
    do_PUT = do_POST = do_GET
http.server.ThreadingHTTPServer((sys.argv[2].split(":")[0], 7000), Handler).serve_forever()
"#;

#[test]
#[ignore = "real: needs root and Python"]
fn link_faults_that_meet_no_traffic_of_the_system_are_not_installed() {
    let store = TempDir::new().unwrap();
    let project = store.path().join("kv");
    run(&["init", project.to_str().unwrap()], store.path());
    fs::write(project.join("kv.py"), LONER).unwrap();
    let plan = store.path().join("plan.json");
    // At this time the kernels of the nodes still report their multicast groups.
    let steps = r#"[[0, {"partition": "halves"}], [0.6, {"repair": "partition"}],
        [0.6, {"packets": {"of": "all", "trouble": {"delay_ms": 5}}}]]"#;
    fs::write(&plan, steps).unwrap();
    let definition = project.join("kv.toml");
    let plan = plan.to_str().unwrap();
    let options = ["--on", "netns", "--nodes", "2", "--time-limit", "2s", "--rate", "20", "--plan", plan];
    let ended = run(&[&["test", definition.to_str().unwrap()], &options[..]].concat(), store.path());
    assert_eq!(verdict_line(&ended), "UNKNOWN without faults");
    assert!(ended.out.contains("the system sent nothing over the 2 cut links"), "{}", ended.transcript());
}
