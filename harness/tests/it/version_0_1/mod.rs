//! What version 0.1 (commit 2d56524) wrote still works: run directories, plans, nemesis files and command
//! lines. The files are in `harness/tests/version-0.1`.

use crate::test_program::{json_file, run};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

const RUNS: [&str; 5] = ["append", "commit", "file", "invalid", "valid"];

fn stored(run: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/version-0.1").join(run)
}

/// Returns the verdict, the digest and each report's checker, verdict and names of anomalies.
fn results(verdict: &Value) -> Value {
    let report = |report: &Value| {
        let anomalies = report["anomalies"].as_array().expect("it is a list").iter();
        let names: Vec<&Value> = anomalies.map(|anomaly| &anomaly["name"]).collect();
        serde_json::json!([report["checker"], report["verdict"], names])
    };
    // Version 0.1 did not list the claims of a run.
    let reports = verdict["reports"].as_array().expect("it is a list").iter();
    let reports: Vec<Value> = reports.filter(|report| report["checker"] != "evidence").map(report).collect();
    serde_json::json!([verdict["verdict"], verdict["digest"], reports])
}

#[test]
fn stored_runs_get_the_same_verdicts() {
    for name in RUNS {
        let directory = TempDir::new().unwrap();
        for file in ["history.jsonl", "test.json", "plan.json"] {
            fs::copy(stored(name).join(file), directory.path().join(file)).unwrap();
        }
        let path = directory.path().to_str().unwrap();
        let checked = run(&["check", path], directory.path());
        let before = json_file(&stored(name).join("verdict.json"));
        let now = json_file(&directory.path().join("verdict.json"));
        assert_eq!(results(&now), results(&before), "{name}: {}", checked.transcript());
        let code = if before["verdict"] == "valid" { 0 } else { 1 };
        assert_eq!(checked.code, Some(code), "{name}: {}", checked.transcript());
    }
}

#[test]
fn stored_command_lines_repeat_the_runs() {
    for name in RUNS {
        let directory = TempDir::new().unwrap();
        let test = json_file(&stored(name).join("test.json"));
        let argument = |value: &Value| match value.as_str().expect("it is text") {
            "nemesis.toml" => stored(name).join("nemesis.toml").to_str().unwrap().to_owned(),
            // The upgrade step for a line that is typed.
            "--flaw" => "--bug".to_owned(),
            other => other.to_owned(),
        };
        let args: Vec<String> = test["again"].as_array().unwrap().iter().map(argument).collect();
        let again = run(&args.iter().map(String::as_str).collect::<Vec<_>>(), directory.path());
        let code = if name == "invalid" { 1 } else { 0 };
        assert_eq!(again.code, Some(code), "{name}: {}", again.transcript());

        let replayed = run(&["replay", stored(name).to_str().unwrap()], directory.path());
        assert_eq!(replayed.code, Some(code), "{name}: {}", replayed.transcript());
    }
}

#[test]
fn stored_plans_can_be_followed() {
    for name in RUNS {
        let directory = TempDir::new().unwrap();
        let plan = stored(name).join("plan.json");
        let args =
            ["test", "raft", "--on", "sim", "--seed", "1", "--nodes", "3", "--time-limit", "2s", "--plan"];
        let followed = run(&[&args[..], &[plan.to_str().unwrap()]].concat(), directory.path());
        assert!(matches!(followed.code, Some(0 | 2)), "{name}: {}", followed.transcript());
        let run_directory = fs::read_link(directory.path().join("latest")).unwrap();
        let copy = directory.path().join(run_directory).join("plan.json");

        // The copy is in today's notation.
        let steps = |file: &Path| nemesis::Plan::read_stored(&fs::read_to_string(file).unwrap()).unwrap();
        assert_eq!(steps(&copy), steps(&plan), "{name}: the stored plan has the steps that were read");
    }
}

/// The file is the example in the manual of that version.
#[test]
fn a_hosts_file_is_read() {
    let hosts = live::ssh::HostLine::read(&stored("hosts")).unwrap();
    let [_, _, host] = &hosts[..] else { panic!("{hosts:?}") };
    assert_eq!((host.name.as_str(), host.control.as_str()), ("m3", "db3.example"));
    assert_eq!(host.data, Some([10, 56, 0, 3].into()));
    assert_eq!((host.user.as_deref(), host.port), (Some("admin"), Some(2222)));
}
