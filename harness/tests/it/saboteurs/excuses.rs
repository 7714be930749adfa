//! Variants of the service, each of which needs one kind of evidence that the table does not reach.

use super::{REGISTER, RESTART, SUITE, project, shrink, simulated};
use crate::project::Project;

const API: &str = "--workload api --time-limit 2s";
const REPLAY: &str = "replay bug.tribunal --trust";
const ANSWER: &str = r#"json.dumps({"number": self.numbers[key]})"#;
const SYNC: &str = "os.fsync(self.log.fileno())";

/// Lets two requests lose an update.
fn plant_race(project: &Project) {
    let write = "        self.put(key, earlier";
    project.replace(
        "service.py",
        write,
        &format!("        self.lock.release(); time.sleep(0.005); self.lock.acquire()\n{write}"),
    );
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_generated_id_does_not_hide_the_numbers_in_a_text() {
    let project = project();
    project.replace("service.py", ANSWER, r#"f"<a id='x{key[::-1]}' number='{self.numbers[key]}'/>""#);
    project.expect(0, &simulated(API));

    plant_race(&project);
    assert!(project.expect(1, &simulated(API)).out.contains("with itself in GET /numbers/{space} .number"));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_write_whose_effect_is_masked_is_not_tested() {
    let project = project();
    project.replace(
        "service.toml",
        "[workloads.api]",
        "[workloads.api]\nsetup = ['PUT /numbers/{{ space }}/1']",
    );
    project.replace("service.py", ANSWER, r#"json.dumps({"tag": f"{self.numbers[key]}-{key[::-1]}"})"#);
    plant_race(&project);
    assert!(project.expect(2, &simulated(API)).out.contains("has changed only fields that are masked"));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_space_logs_in_again_if_its_session_ends_with_the_restart() {
    let project = project();
    let login = "setup = ['PUT /login/{{ space }}']\nheaders = { Token = '{{ token }}' }";
    project.replace("service.toml", "[workloads.api]", &format!("[workloads.api]\n{login}"));
    let sessions = r#"status, body = STORE.answer(self.command, self.path) if self.headers["Token"] == TOKEN else (302, "")
            if "login" in self.path:
                status, body = 200, json.dumps({"token": TOKEN})"#;
    project.replace("service.py", "status, body = STORE.answer(self.command, self.path)", sessions);
    project.replace("service.py", "STORE = Store()", "STORE = Store()\nTOKEN = f'of-{time.time()}'");
    project.replace("service.py", r#"kind == "ledger""#, r#"kind == "login""#);
    assert!(project.expect(0, &simulated(API)).out.contains("tolerates kill"));

    project.write("sabotage", "forgets");
    assert!(project.expect(2, &simulated(API)).out.contains("differs after a new login"));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn frequent_kills_leave_an_api_without_evidence() {
    let project = project();
    project.write("sabotage", "forgets");
    project.replace("service.toml", "300ms", "3s");
    let said = project
        .expect(2, &simulated("--workload api --time-limit 9s --nemesis kill --nemesis-interval 1s"))
        .out;
    assert!(said.contains("not tested: tolerates kill: no data that was written before"), "{said}");
}

#[test]
#[ignore = "soak: shrinks a run"]
fn soak_a_race_is_fixed_only_while_its_field_is_compared() {
    let project = project();
    let sound = project.read("service.py");
    plant_race(&project);
    shrink(&project, API);

    let racing = project.read("service.py");
    for other in [r#"json.dumps({"total": 0})"#, r#"json.dumps({"number": time.time() % 1})"#] {
        project.write("service.py", &racing.replace(ANSWER, other));
        assert!(project.expect(2, REPLAY).out.contains(".number is not read any more, or not compared"));
    }
    project.write("service.py", &sound);
    project.expect(0, REPLAY);
}

#[test]
#[ignore = "soak: shrinks a run"]
fn soak_a_longer_timeout_is_no_fix() {
    let project = project();
    project.write("sabotage", "forgets");
    project.replace(
        "service.py",
        "if was_restarted or",
        "if was_restarted and time.time() - path.stat().st_mtime > 0.1 or",
    );
    shrink(&project, &format!("{RESTART} {REGISTER}"));

    project.replace("service.py", "st_mtime > 0.1", "st_mtime > 60");
    assert!(project.expect(1, REPLAY).out.contains("still there"));
    project.write("sabotage", "none");
    assert!(project.expect(0, REPLAY).out.contains("faults that last 70 s longer"));
}

#[test]
#[ignore = "soak: shrinks a run"]
fn soak_a_bug_is_fixed_only_if_its_test_passes() {
    let project = project();
    project.write("sabotage", "forgets");
    shrink(&project, &format!("{RESTART} --workload none --expect recovery -- {SUITE}"));
    project.write("sabotage", "none");

    let suite = project.read("suite.py");
    let test = "    def test_the_first_number_lasts";
    for (changed, why) in [
        (suite.replace(r#""first", 7"#, r#""first", 8"#), "was set aside"),
        (suite.replace(test, &format!("    @unittest.skip('later')\n{test}")), "only 2 of once 3 tests"),
        (suite.replace(test, "    def removed"), "only 2 of once 3 tests"),
    ] {
        project.write("suite.py", &changed);
        let said = project.expect(2, REPLAY).out;
        assert!(said.contains(why), "{said}");
    }
}

#[test]
#[ignore = "soak: shrinks a run"]
fn soak_a_write_that_is_refused_or_does_nothing_is_no_fix() {
    let project = project();
    project.replace(
        "service.toml",
        "[workloads.api]",
        "[workloads.api]\nsetup = ['PUT /numbers/{{ space }}/1']",
    );
    project.write("sabotage", "miscounts");
    shrink(&project, API);
    project.write("sabotage", "none");
    project.expect(0, REPLAY);

    let sound = project.read("service.py");
    let write = "        earlier = self.numbers";
    for status in [405, 200] {
        let answer = format!("        if method == 'POST':\n            return {status}, 'true'\n{write}");
        project.write("service.py", &sound.replace(write, &answer));
        project.expect(2, REPLAY);
    }
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn old_data_of_an_api_is_read_after_the_new_writes() {
    let project = project();
    let overwrites = "if self.sabotage:\n            self.numbers[min(self.numbers)] = number\n        self.numbers[key] = number";
    project.replace("service.py", "self.numbers[key] = number", overwrites);
    project.replace(
        "service.py",
        "min(self.numbers)",
        "min(name for name in self.numbers if name != 'first' and self.numbers[name] > number)",
    );
    project.replace(
        "service.py",
        "if self.sabotage:\n            self.numbers[",
        "if self.sabotage and number == 20000:\n            self.numbers[",
    );
    assert!(project.expect(1, &simulated(API)).out.contains("changed at rest"));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_key_that_can_never_be_written_is_noticed() {
    let project = project();
    project.replace("service.py", r#"== "read-only":"#, r#"== "read-only" and key not in self.numbers:"#);
    project.write("sabotage", "read-only");
    let said =
        project.expect(1, &simulated(&format!("{RESTART} {REGISTER} --ops-per-key 6 --late-answers 0s"))).out;
    assert!(said.contains("writes never succeed again"), "{said}");
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn each_node_must_serve_custom_operations_again() {
    let project = project();
    // Final reads would go through each node anyway.
    project.replace("service.toml", r#"final = ["show"]"#, "");
    project.replace("service.toml", r#", show = { weight = 0, account = "key" }"#, "");
    project.replace("service.toml", "show = { request", "# show = { request");
    let test = simulated(&format!("{RESTART} --nodes 2 --workload deposits --rate 30"));
    project.write("restart.json", r#"[["1500ms", "kill:n2"], ["2s", "repair:kill"]]"#);
    project.expect(0, &test);
    project.write("sabotage", "500");
    assert!(project.expect(2, &test).out.contains("through n2"));
}

#[test]
#[ignore = "soak: makes five sweeps"]
fn soak_a_finding_excuses_only_under_its_fault_and_while_its_run_fails() {
    let project = project();
    let sweep = |code, fault: &str| {
        let kind = fault.trim_end_matches(":lost");
        project.write("restart.json", &format!(r#"[["1500ms", "{fault}"], ["2s", "repair:{kind}"]]"#));
        project
            .expect(
                code,
                &format!(
                    "sweep service.toml --seeds 2 -- --on sim {RESTART} {REGISTER} --first-start synced"
                ),
            )
            .out
    };
    project.replace("service.py", SYNC, "pass  # unsynced");
    sweep(1, "crash:lost");
    project.shell("cp $(ls store/sweep-*/smallest/*/2*/bug.tribunal | head -1) .");
    let accept = r#"sed -e 's/^reason.*/reason = "no sync"/' -e 's/^#* *run *=.*/run = "bug.tribunal"/'"#;
    project.shell(&format!("{accept} store/sweep-*/new-findings.toml >known-findings.toml"));
    assert!(project.read("known-findings.toml").contains(r#"needs = ["crash"]"#));
    sweep(0, "crash:lost");

    // The second bug shows only with more data than the stored run has.
    project.replace("service.py", "if was_restarted or", "if len(path.read_text().splitlines()) > 9 or");
    project.write("sabotage", "forgets");
    sweep(1, "kill");

    project.replace("service.py", "pass  # unsynced", SYNC);
    assert!(sweep(1, "crash:lost").contains("no sync: gone"));
    project.write("sabotage", "none");
    sweep(0, "crash:lost");
}

#[test]
fn a_baseline_notices_a_slower_system() {
    let project = Project::empty();
    let compare = "compare raft --scenarios no-fault --runs 1";
    project.expect(0, &format!("{compare} -- --rate 20 --time-limit 2s"));
    let mut baseline: serde_json::Value = serde_json::from_str(&project.read("store/compare.json")).unwrap();
    project.write("before.json", &baseline.to_string());
    project.expect(0, &format!("{compare} --baseline before.json"));

    baseline["scenarios"][0]["cells"][0]["values"]["calm_p50_ms"] = serde_json::json!([0.01]);
    project.write("before.json", &baseline.to_string());
    project.run(&format!("{compare} --baseline before.json")).assert_out(1, &["latency without faults"]);
}
