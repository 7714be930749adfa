//! Recorded runs: their results, lists of them, and repetitions.

use crate::stale_read;
use crate::test_program::{Finish, json_file, run, run_line, terminate, tribunal};
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Stdio;
use tempfile::TempDir;

fn store() -> TempDir {
    TempDir::new().expect("there is a temporary directory")
}

#[test]
fn runs_are_listed_and_deleted_by_verdict_and_age() {
    let store = store();
    assert_eq!(run(&stale_read::valid_twin(), store.path()).code, Some(0));
    stale_read::record(store.path());
    // A directory without a run is neither listed nor deleted.
    let other = store.path().join("notes/today");
    fs::create_dir_all(&other).expect("the store is ours");
    let listed = |args: &[&str]| {
        let ended = run(&[&["runs"], args].concat(), store.path());
        ended.assert_code(0);
        ended.out
    };
    let all = listed(&[]);
    assert!(all.contains("invalid ") && all.contains("raft") && all.ends_with("MB\n"), "{all}");
    assert_eq!(all.lines().count(), 3, "{all}");
    assert!(listed(&["--older-than", "1d"]).starts_with("0 runs"));
    assert!(listed(&["--delete", "--verdict", "valid"]).starts_with("deleted 1 run,"));
    let left = listed(&[]);
    assert!(left.starts_with("invalid") && left.lines().count() == 2, "{left}");
    assert!(listed(&["--delete"]).starts_with("deleted 1 run,"));
    assert!(other.exists() && !store.path().join("latest").is_symlink());
}

#[test]
fn a_simulated_run_is_replayed_event_for_event() {
    let store = store();
    stale_read::record(store.path());
    let latest = fs::canonicalize(store.path().join("latest")).expect("there is a run");
    let again = run(&["replay", latest.to_str().expect("it is text")], store.path());
    again.assert_out(1, &["the history is the same, event for event"]);
    run(&["replay", latest.to_str().expect("it is text"), "--times", "3"], store.path()).assert_code(254);
    run(&["replay", "/proc/self/status"], store.path()).assert_code(254);
}

#[test]
fn a_simulated_run_branches_several_times_and_each_branch_repeats_exactly() {
    let store = store();
    let test = |branches: &[&str]| {
        let args =
            ["test", "raft", "--on", "sim", "--seed", "6", "--time-limit", "10s", "--swarm", "--rate", "50"];
        run(&[&args[..], branches].concat(), store.path()).assert_code(0);
        fs::read_to_string(store.path().join("latest/history.jsonl")).unwrap()
    };
    let original = test(&[]);
    let branch = test(&["--branch", "4s:1"]);
    let other = test(&["--branch", "4s:2"]);
    let later = test(&["--branch", "4s:1,7s:5"]);
    let latest = store.path().join("latest");
    let replay = ["replay", latest.to_str().unwrap()];
    let replayed = run(&replay, store.path());
    assert!(replayed.out.contains("the history is the same, event for event"), "{}", replayed.transcript());
    let time = |line: &str| {
        let time = line.strip_prefix("{\"time\":").and_then(|rest| rest.split(',').next()?.parse().ok());
        time.unwrap_or(0_u64)
    };
    for (a, b, until) in [(&original, &branch, 4), (&branch, &other, 4), (&branch, &later, 7)] {
        let same = a.lines().zip(b.lines()).take_while(|(a, b)| a == b).count();
        let before = a.lines().take_while(|line| time(line) < until * 1_000_000_000).count();
        assert!(same >= before && a != b, "{same} events are equal, {before} must be");
    }
    let ended = run(&[&replay[..], &["--until", "8s", "--branches", "3"]].concat(), store.path());
    assert!(ended.out.contains("an anomaly in 0 of 3 branches"), "{}", ended.transcript());
    assert!(latest.exists(), "it is still the run that was repeated");
    let junit = std::fs::read_to_string(store.path().join("test.xml")).unwrap();
    assert_eq!(junit.matches("<testsuite name=\"branch ").count(), 3, "{junit}");
    let refused = run(&[&replay[..], &["--until", "10m", "--branches", "3"]].concat(), store.path());
    assert!(refused.err.contains("it ended at"), "{}", refused.transcript());
}

#[test]
fn a_run_branches_just_before_an_anomaly_a_new_leader_or_a_fault() {
    let store = store();
    stale_read::record(store.path());
    let latest = store.path().join("latest");
    let branch = |until: &str| {
        let replay = ["replay", latest.to_str().expect("it is text"), "--until", until, "--branches", "1"];
        run(&replay, store.path())
    };
    let stop = |until: &str| -> f64 {
        let ended = branch(until);
        assert!(ended.out.contains(" of 1 branch\n"), "{}", ended.transcript());
        let time = ended.err.split("stopping at ").nth(1).and_then(|rest| rest.split('s').next());
        time.and_then(|time| time.parse().ok()).unwrap_or_else(|| panic!("{}", ended.transcript()))
    };
    let second_fault = json_file(&latest.join("verdict.json"))["faults"][1]["at"].as_f64();
    for (until, event, lead) in [
        ("anomaly-2s", stale_read::time_of_anomaly(&latest), 2.0),
        ("new-leader", stale_read::time_of_new_leader(&latest).expect("there was one"), 0.1),
        ("fault:2", second_fault.expect("there was one") / 1e9, 0.1),
    ] {
        assert!((event - lead - stop(until)).abs() < 0.002, "{until}: {event}");
    }
    let missing = branch("fault:999");
    assert!(missing.err.contains("faults in its history"), "{}", missing.transcript());
}

#[test]
fn an_error_in_a_branch_does_not_prevent_the_others() {
    let store = store();
    assert_eq!(run(&stale_read::valid_twin(), store.path()).code, Some(0));
    let latest = store.path().join("latest");
    let file = store.path().join("file");
    fs::write(&file, "in the way").expect("the store is ours");
    let replay = ["replay", latest.to_str().expect("it is text"), "--until", "9s", "--branches", "2"];
    let ended = run(&[&replay[..], &["--store", file.to_str().expect("it is text")]].concat(), store.path());
    ended.assert_code(255);
    let lines = "branch 1: no verdict\nbranch 2: no verdict\nan anomaly in 0 of 0 branches; errors: 2\n";
    assert!(ended.out.ends_with(lines), "{}", ended.transcript());
}

#[test]
fn interrupted_repetitions_are_not_valid() {
    let store = store();
    assert_eq!(run(&stale_read::valid_twin(), store.path()).code, Some(0));
    let latest = store.path().join("latest");
    // Together they would take many minutes.
    let replay = ["replay", latest.to_str().expect("it is text"), "--until", "9s", "--branches", "10000"];
    let mut child = tribunal(&replay, store.path()).stdout(Stdio::piped()).spawn().expect("it starts");
    let mut output = BufReader::new(child.stdout.take().expect("it is piped"));
    let mut first = String::new();
    let mut others = String::new();
    output.skip_until(b'\n').expect("it names the code first");
    output.read_line(&mut first).expect("it is text");
    terminate(&child);
    output.read_to_string(&mut others).expect("it is text");
    assert_eq!(first, "branch 1: valid\n");
    assert_eq!(child.wait().expect("it is our child").code(), Some(2), "{others}");
}

#[test]
fn a_file_from_another_machine_cannot_choose_programs_files_or_hosts() {
    let store = store();
    assert_eq!(run(&stale_read::valid_twin(), store.path()).code, Some(0));
    let text = |name: &str| {
        fs::read_to_string(store.path().join("latest").join(name)).expect("the run has this file")
    };
    let mut test: Value = serde_json::from_str(&text("test.json")).expect("it is JSON");
    let file = store.path().join("bug.tribunal");
    let in_image = ["postgres", "--on", "vm", "--image", "postgres"];
    for (arguments, what) in [
        (&["./kv.toml", "--set", "program=/bin/false"][..], "--set"),
        (&["postgres", "--client-option", "program=/bin/false"], "--client-option"),
        (&["raft", "--on", "docker", "--docker-command", "/bin/false"], "containers or hosts"),
        (&[&in_image[..], &["--docker-command", "/bin/false"]].concat(), "--docker-command"),
        (&[&in_image[..], &["--static-binary", "/bin/false"]].concat(), "--static-binary"),
        (&in_image, "--image"),
        (&["kv.TOML"], "the definition kv.TOML"),
        (&["notes"], "the definition notes"),
        (&["raft", "--on", "sim", "--plan", "/etc/hostname"], "the file /etc/hostname"),
        (&["../other/kv.toml"], "the definition ../other/kv.toml"),
        (&["/tmp/kv.toml"], "the definition /tmp/kv.toml"),
    ] {
        test["again"] = [&["test"], arguments].concat().into();
        let files = json!({"test.json": test.to_string(), "history.jsonl": text("history.jsonl")});
        fs::write(&file, json!({"tribunal_run": 1, "files": files}).to_string()).expect("the store is ours");
        let refused = run(&["replay", file.to_str().expect("it is text")], store.path());
        let expected = format!("it uses {what}, and was copied or changed");
        refused.assert_err(254, &[&expected]);
    }
}

#[test]
fn an_anomaly_is_shrunk_to_a_few_operations_that_fail_on_any_machine() {
    let store = store();
    // Each attempt of the search repeats the run, so the default tier begins with a small one.
    let args = tiers::scaled(stale_read::SMALL.split(' ').collect(), stale_read::test());
    assert_eq!(run(&args, store.path()).code, Some(1));
    let shrunk = run(&["shrink", store.path().to_str().expect("it is text")], store.path());
    shrunk.assert_code(1);
    let smallest = json_file(&store.path().join("latest/verdict.json"));
    let operations = smallest["numbers"]["operations"].as_u64().expect("they are counted");
    let faults = smallest["faults"].as_array().expect("they are listed").len();
    assert!(operations <= 20 && faults <= 3, "{}", shrunk.transcript());

    let elsewhere = self::store();
    let file = elsewhere.path().join("bug.tribunal");
    fs::rename(store.path().join("latest/bug.tribunal"), &file).expect("there is a portable file");
    drop(store);
    let again = run(&["replay", file.to_str().expect("it is text")], elsewhere.path());
    again.assert_out(1, &["the history is the same"]);
}

#[test]
fn a_valid_run_shrinks_to_nothing() {
    let store = store();
    assert_eq!(run(&stale_read::valid_twin(), store.path()).code, Some(0));
    let refused = run(&["shrink", store.path().to_str().expect("it is text")], store.path());
    refused.assert_err(254, &["its verdict is valid"]);
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_real_runs_are_repeated_with_the_same_operations_and_faults() {
    let store = store();
    let args = ["test", "raft", "--on", "local", "--nodes", "3", "--time-limit", "3s", "--nemesis", "kill"];
    let interval = ["--nemesis-interval", "500ms", "--quiet"];
    let first = run(&[&args[..], &interval].concat(), store.path());
    assert_eq!((first.code, first.out.as_str()), (Some(0), ""), "quiet: {}", first.transcript());
    let latest = fs::canonicalize(store.path().join("latest")).expect("there is a run");
    let node = latest.join("nodes/n1");
    assert!(node.join("node.log").exists() && !node.join("data").exists(), "only its log is kept");
    let again = run(&["replay", latest.to_str().expect("it is text"), "--times", "2"], store.path());
    again.assert_out(0, &["an anomaly in 0 of 2 runs: 0 %"]);
    let calls = |run: &Path| {
        let history = fs::read_to_string(run.join("history.jsonl")).expect("there is a history");
        let calls = history.lines().filter_map(|line| line.split_once("\"call\":"));
        let mut calls: Vec<String> = calls.map(|(_, call)| call.to_owned()).collect();
        // Final reads are repeated until they succeed.
        calls.sort();
        calls.dedup();
        calls
    };
    let repeated = fs::canonicalize(store.path().join("latest")).expect("there is a run");
    assert!(repeated != latest && calls(&latest) == calls(&repeated), "the same calls are made");
    run(&[&args[..], &interval, &["--keep-data"]].concat(), store.path()).assert_code(0);
    assert!(store.path().join("latest/nodes/n1/data").exists());
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_a_run_on_real_processes_is_shrunk_and_kept() {
    let store = store();
    // Every node answers reads itself, so almost any run shows it.
    let args =
        ["test", "raft", "--on", "local", "--nodes", "3", "--time-limit", "3s", "--bug", "stale-local-reads"];
    assert_eq!(run(&[&args[..], &["--nemesis", "kill"]].concat(), store.path()).code, Some(1));
    let place = store.path().to_str().expect("it is text");
    let shrunk = run(&["shrink", place, "--time-budget", "25s", "--tries", "2"], store.path());
    shrunk.assert_out(1, &["portable:   "]);
    // The first run and the smallest one are left.
    let listed = run(&["runs"], store.path());
    assert!(listed.out.contains("2 runs, "), "{}", listed.transcript());
}

#[test]
#[ignore = "real: runs clusters of processes"]
fn a_search_without_a_result_leaves_the_links_to_the_latest_run() {
    let store = store();
    // A recorded stale read, which nodes without a bug do not repeat.
    let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/version-0.1/invalid");
    let original = store.path().join("raft-register/20261219T023529.003");
    fs::create_dir_all(&original).expect("the store is ours");
    fs::copy(recorded.join("history.jsonl"), original.join("history.jsonl")).expect("the store is ours");
    let mut test = json_file(&recorded.join("test.json"));
    test["again"] = json!(["test", "raft", "--on", "local", "--nodes", "3", "--time-limit", "2s"]);
    fs::write(original.join("test.json"), test.to_string()).expect("the store is ours");
    let latest = store.path().join("latest");
    symlink("raft-register/20261219T023529.003", &latest).expect("the store is ours");
    let shrunk = run(&["shrink", latest.to_str().expect("it is text"), "--time-budget", "5s"], store.path());
    shrunk.assert_err(2, &["did not lead to the anomaly again"]);
    assert!(latest.join("history.jsonl").exists(), "{:?}", fs::read_link(latest));
}

#[test]
fn ci_systems_get_annotations_a_summary_and_junit() {
    let store = store();
    let summary = store.path().join("summary.md");
    let mut command = tribunal(&stale_read::test(), store.path());
    command.env("GITHUB_ACTIONS", "true").env("GITHUB_STEP_SUMMARY", &summary);
    let ended = command.result();
    ended.assert_code(1);
    let annotation =
        "\n::error title=invalid%3A raft with the bug reads-without-quorum on sim%2C workload register::";
    assert!(ended.out.contains(annotation), "{}", ended.transcript());
    let summary = fs::read_to_string(summary).expect("it was written");
    assert!(
        summary.contains("### ❌ invalid") && summary.contains("Reproduce: `tribunal test raft"),
        "{summary}"
    );
    let mut command = tribunal(&stale_read::sweep(), &store.path().join("sweep"));
    command.env("GITHUB_ACTIONS", "true");
    let ended = command.result();
    let annotation =
        "\n::error title=invalid  raft with reads-without-quorum%3A linearizable%3A stale read::";
    assert_eq!(ended.out.matches(annotation).count(), 1, "{}", ended.transcript());
    let junit = fs::read_to_string(store.path().join("latest/junit.xml")).expect("it was written");
    assert!(junit.contains("failures=\"1\"") && junit.contains("<failure message=\"stale read"), "{junit}");
}

#[test]
fn a_link_of_the_user_stays_and_a_named_pipe_does_not_hold_up_the_list() {
    let store = tempfile::tempdir().unwrap();
    let latest = store.path().join("latest");
    let stranger = store.path().join("other/run");
    symlink("/mnt/releases/v2", &latest).unwrap();
    fs::create_dir_all(&stranger).unwrap();
    nix::unistd::mkfifo(&stranger.join("test.json"), nix::sys::stat::Mode::S_IRWXU).unwrap();

    let ended = run_line("test raft --on sim --time-limit 2s --nemesis none", store.path());
    ended.assert_err(0, &["which is no run"]);
    assert_eq!(fs::read_link(&latest).unwrap().to_str(), Some("/mnt/releases/v2"));
    assert!(run(&["runs"], store.path()).out.contains("raft"));
}
