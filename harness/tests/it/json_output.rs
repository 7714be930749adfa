//! `--json`: every command that reports something prints only lines of JSON to standard output.

use crate::test_program::{json_lines, run, run_line};
use serde_json::{Value, json};

#[test]
fn results_and_errors_are_lines_of_json() {
    let store = tempfile::tempdir().unwrap();
    let lines = |command: &str, code: i32| -> Vec<Value> {
        let ended = run_line(command, store.path());
        ended.assert_code(code);
        json_lines(&ended.out)
    };
    let column =
        |lines: &[Value], field: &str| Value::from_iter(lines.iter().map(|line| line[field].clone()));
    let quick = "--nodes 3 --time-limit 1s --nemesis none";
    let tested = lines(&format!("test raft --json --on sim --seed 1 {quick} --bug stale-local-reads"), 1);
    assert_eq!(column(&tested, "verdict"), json!(["invalid"]));
    let path = tested[0]["run"].as_str().unwrap();
    assert_eq!(column(&lines("runs --json", 0), "run"), json!([path]));
    assert_eq!(
        lines(&format!("replay {path} --json"), 1)[0]["analysis"]["digest"],
        tested[0]["analysis"]["digest"]
    );
    assert_eq!(lines(&format!("replay {path} --json --until 1s --branches 2"), 1).len(), 2);
    let events = |lines: &[Value]| lines[0]["analysis"]["events"].as_u64().unwrap();
    assert!(events(&lines(&format!("shrink {path} --json"), 1)) < events(&tested));
    let swept = lines(&format!("sweep raft --json --seeds 2 -- {quick}"), 0);
    assert_eq!(column(&swept, "verdict"), json!(["valid", "valid"]));
    let compared = lines(&format!("compare raft zab --json --runs 1 -- {quick}"), 0);
    assert_eq!(column(compared[0]["systems"].as_array().unwrap(), "system"), json!(["raft", "zab"]));
    assert!(lines("list targets --json", 0).iter().any(|line| line["name"] == "sim"));
    assert!(
        lines("doctor --on sim --json", 0)
            .iter()
            .any(|line| line["fault"] == "kill" && line["supported"] == true)
    );
    assert!(
        lines("test nothing --json --on sim", 254)[0]["error"].as_str().unwrap().contains("no such system")
    );
}

#[test]
fn the_short_help_of_a_test_fits_on_one_screen() {
    let store = tempfile::tempdir().unwrap();
    let [short, long] = ["-h", "--help"].map(|flag| run(&["test", flag], store.path()).out);
    assert!(short.lines().count() <= 50 && !short.contains("--ssh-user"), "{short}");
    assert!(
        long.contains("\nSSH:\n") && long.contains("\nFaults:\n") && long.contains("--ssh-user"),
        "{long}"
    );
}
