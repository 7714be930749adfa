//! Runs that have tested little or nothing are not valid, and their sound twins are.

use super::{Project, QUIET, VOTES};
use crate::test_program::install_script;

/// One store of votes.
const STORE: &str = r#"name = "store"
nodes = 1
cluster.init = ["python3", "votes.py", "request", "{{ ip }}", "open"]
[[process]]
name = "store"
start = ["python3", "votes.py", "store", "{{ ip }}", "false"]
ports = { client = 7000 }
"#;

/// Returns a section for each of these checks. They are called `c0`, `c1` and so on.
fn sections(checks: &[(&str, &str, &str)]) -> String {
    checks.iter().zip(0..).map(|((check, ..), at)| format!("[[check]]\nname = 'c{at}'\n{check}\n")).collect()
}

/// Compares the latest reports with the verdict, and a part of the summary, that each check must have.
#[track_caller]
fn assert_reports(project: &Project, checks: &[(&str, &str, &str)]) {
    for ((check, verdict, words), at) in checks.iter().zip(0..) {
        let report = &project.reports()[&format!("c{at}")];
        let summary = report["summary"].as_str().unwrap_or_default();
        assert!(report["verdict"] == *verdict && summary.contains(words), "{check}: {report}");
    }
}

#[test]
#[ignore = "real: needs Python"]
fn a_suite_that_aborts_hangs_or_skips_its_tests_under_a_fault_is_no_evidence() {
    let checks = [
        ("suite = ['sh', 'suite.sh', 'kill -KILL $$']", "unknown", "SIGKILL"),
        ("suite = ['sh', 'suite.sh', 'exit 134']", "unknown", "aborted with exit status: 134"),
        ("suite = ['sh', 'suite.sh', 'sleep 600']\ntimeout = '5s'", "unknown", "did not exit within 5 s"),
        ("suite = ['sh', 'suite.sh', 'echo 2 skipped in 0.1s']", "unknown", "ran no test"),
        ("suite = ['sh', 'suite.sh', 'echo 1 failed in 0.1s']", "unknown", "it exited with 0"),
    ];
    let project = Project::votes(&(STORE.to_owned() + &sections(&checks)));
    // Only its first run after the fault goes wrong.
    let suite =
        r#"grep -qs injected store/latest/history.jsonl && mkdir "once $1" 2>/dev/null && eval "$1"; true"#;
    project.write("suite.sh", suite);
    project.write("plan.json", r#"[[0.2, {"pause": "all"}], [0.5, {"repair": "pause"}]]"#);
    project.expect(2, "test app.toml --on local --plan plan.json --time-limit 1s");
    assert_reports(&project, &checks);
}

#[test]
#[ignore = "soak: needs Python, and takes long"]
fn soak_a_suite_that_fails_before_any_fault_is_not_announced_as_a_violation() {
    let project = Project::votes(STORE);
    // It passes its two trials.
    project.write("suite.sh", "echo >> runs; test $(wc -l < runs) -le 2");

    let ended = project.expect(2, "test app.toml --on local --nemesis none --time-limit 2s -- sh suite.sh");

    let text = ended.transcript();
    assert!(text.contains("it failed before any fault"), "{text}");
    assert!(!text.contains("certain to be invalid") && !text.contains("report this bug"), "{text}");
}

#[test]
#[ignore = "real: needs namespaces and Python"]
fn a_suite_must_get_answers_from_the_nodes_under_faults() {
    let vote = "until python3 votes.py request $TRIBUNAL_HOST_STORE total; do sleep 0.1; done";
    let cached = format!("test -e cache || {{ {vote}; touch cache; }}");
    for (suite, code) in [("true", 2), (&cached, 2), (vote, 0)] {
        let project = Project::votes(VOTES.split("[client]").next().unwrap());
        project.write("suite.sh", suite);
        // The other nodes would answer.
        project.write("plan.json", r#"[[0.2, {"pause": {"these": [3]}}]]"#);
        project.expect(code, "test app.toml --on netns --plan plan.json --time-limit 2s -- sh suite.sh");
        let summary = project.reports()["the command succeeds"]["summary"].to_string();
        assert_eq!(summary.contains("without an answer of any node"), code == 2, "{suite}: {summary}");
    }
}

#[test]
#[ignore = "real: needs Python"]
fn a_suite_gets_its_words_as_they_were_typed_and_must_have_tests() {
    let project = Project::votes(STORE);
    let test = "test app.toml --on local --nemesis none --time-limit 100ms --";
    project.write("suite.sh", r#"echo "$@" > words"#);
    project.expect(0, &format!("{test} sh suite.sh {}", "{{.Name}} ${#list} {%"));
    assert_eq!(project.read("words"), "{{.Name}} ${#list} {%\n");

    let error = project.expect(255, &format!("{test} python3 -m unittest discover -p none.py")).err;
    assert!(error.contains("it ran no test"), "{error}");
}

#[test]
#[ignore = "real: needs Python"]
fn a_check_must_have_read_the_system() {
    let checks = [
        (
            "command = ['sh', '-c', 'python3 votes.py reqest {{ ip }} | sort']\nwithin = 0",
            "unknown",
            "python3 exited with 1",
        ),
        ("command = ['./check.sh']\nwithin = 0", "unknown", "cat exited with 1"),
        (
            "command = ['sh', '-c', 'python3 votes.py request {{ ip }} duplicates | grep voter | head']",
            "valid",
            "",
        ),
        // Its file does not exist before the first operation.
        ("command = ['sh', '-c', 'cat store/latest/history.jsonl | grep none; true']", "valid", ""),
        (
            "command = ['sh', '-c', 'find {{ roles.web[1].data }} -name twice']\nwithin = 0",
            "unknown",
            "web2 has no files",
        ),
        ("command = ['find', '{{ roles.store[0].data }}', '-name', '*.tmp']\nwhen = 'history'", "valid", ""),
        ("command = ['sh', '-c', 'cat {{ roles.store[0].data }}/twice']\nwhen = 'history'", "invalid", ""),
    ];
    let votes = VOTES.split("[[check]]").next().unwrap();
    let votes = votes
        .replace("ports = { data", "setup = ['sh', '-c', 'echo voter=7 > {{ data }}/twice']\nports = { data");
    let project = Project::votes(&(votes.clone() + &sections(&checks)));
    install_script("#!/bin/bash\nrows=$(cat ordres 2>/dev/null)\necho $rows\n", &project.path("check.sh"));
    project.expect(1, &format!("test app.toml {QUIET}"));
    assert_reports(&project, &checks);

    project.write("app.toml", &(votes + &sections(&[("command = ['ls', '{{ data }}']", "", "")])));
    assert!(project.expect(254, "test app.toml --on local").err.contains("roles.NAME[0].data"));
}

#[test]
#[ignore = "real: needs Python"]
fn a_process_that_exits_during_init_or_the_trial_of_a_suite_is_a_failed_start() {
    let worker = "[[process]]\nname = 'worker'\nstart = ['sh', 'worker.sh']\nready.command = ['true']\n";
    let during_init =
        STORE.replace(r#"["python3", "votes.py", "request", "{{ ip }}", "open"]"#, "['sh', 'end.sh']");
    for (definition, suite) in [(during_init.as_str(), "true"), (STORE, "sh end.sh")] {
        let project = Project::votes(&format!("{definition}{worker}"));
        project.write("worker.sh", "until test -e end; do sleep 0.1; done; echo no such table; exit 3");
        project.write("end.sh", "touch end; until grep -qs 'worker exited' store/*/*/nodes/n1/node.log; do sleep 0.1; done; sleep 1");
        let error = project.expect(255, &format!("test app.toml --on local --nemesis none -- {suite}")).err;
        assert!(error.contains("start node n1") && error.contains("no such table"), "{suite}: {error}");
    }
}

#[test]
#[ignore = "real: needs Python"]
fn a_run_in_which_an_operation_hardly_succeeds_is_unknown() {
    let project = Project::votes(&VOTES.split("[[check]]").take(2).collect::<Vec<_>>().join("[[check]]"));
    let votes = project.read("votes.py");
    let rejecting = r#"elif op["f"] == "vote" and not os.path.exists("one"):
            open("one", "w").close()
        elif op["f"] == "vote":
            result = {"type": "fail", "error": "overloaded"}
        elif op["f"] == "count" and"#;
    project.write("votes.py", &votes.replace(r#"elif op["f"] == "count" and"#, rejecting));
    project.expect(
        2,
        "test app.toml --on local --nemesis none --time-limit 4s --rate 200 --concurrency 2 --timeout 30s",
    );
    let summary = project.reports()["operations"]["summary"].to_string();
    assert!(summary.contains("vote operations succeeded") && summary.contains("overloaded"), "{summary}");
}
