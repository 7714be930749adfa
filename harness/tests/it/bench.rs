//! `tribunal bench`.

use crate::test_program::{processes_with, wait_until};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output, Stdio};
use tempfile::TempDir;

fn bench(args: &[&str]) -> (Option<i32>, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tribunal"));
    command.args(["bench", "checkers", "--quick"]).args(args);
    let output: Output = command.output().expect("the program was built");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

#[test]
fn a_row_is_printed_as_text_and_json() {
    let (code, out, err) = bench(&["--filter", "862", "--json"]);
    assert_eq!(code, Some(0), "{out}{err}");
    let lines: Vec<Value> =
        out.lines().map(|line| serde_json::from_str(line).expect("one object a line")).collect();
    let [machine, row] = &lines[..] else { panic!("{out}") };
    assert!(machine["machine"]["cores"].as_u64().is_some_and(|cores| cores > 0), "{machine}");
    let measured = &row["measured"];
    assert_eq!((&measured["events"], &measured["verdict"]), (&Value::from(1730), &Value::from("invalid")));
    assert!(measured["whole"]["memory"].as_u64().is_some_and(|bytes| bytes > 1 << 20), "{row}");

    let (code, out, err) = bench(&["--filter", "862"]);
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(out.contains("register: 862") && out.contains("1 row, 0 with a wrong verdict"), "{out}");
    let (code, _, err) = bench(&["--filter", "frob"]);
    assert_eq!(code, Some(254), "{err}");
}

#[test]
fn a_peer_is_measured_on_the_same_history_and_no_ratio_is_claimed_without_one() {
    let place = TempDir::new().unwrap();
    let row = |script: &str| {
        let program = place.path().join("peer");
        fs::write(&program, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
        bench(&["--filter", "862", "--peer", program.to_str().unwrap()])
    };

    // It reports the lines of the history as its seconds.
    let (code, out, err) =
        row(r#"printf '{"name":"wc","verdict":"unknown","seconds":%d,"memory":2097152}' $(wc -l <"$1")"#);
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(out.contains("wc: gave up after 1731.00 s, 2 MiB (more than ×"), "{out}");

    for (script, cause) in [("echo linearizable", "must print one JSON object"), ("exit 3", "it failed")] {
        let (code, _, err) = row(script);
        assert!(code == Some(255) && err.contains(cause), "{code:?}: {err}");
    }

    let (_, _, err) = bench(&["--filter", "lists: 10k, one", "--peer", "absent"]);
    assert!(err.contains("--peer has no effect"), "{err}");

    let (_, out, _) = bench(&["--filter", "862", "--json"]);
    assert!(out.contains(r#""peer":null"#) && out.contains(r#""ratio":null"#), "{out}");
}

#[test]
fn a_terminated_bench_leaves_nothing_behind() {
    let place = TempDir::new().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_tribunal"));
    command.args(["bench", "checkers", "--filter", "register: 88k"]).env("TMPDIR", place.path());
    let mut bench =
        command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the program was built");
    let measuring = || processes_with(place.path(), " --measure ").len();
    wait_until("something is measured", || measuring() > 0);
    kill(Pid::from_raw(bench.id() as i32), Signal::SIGTERM).expect("it is our child");
    assert_eq!(bench.wait().expect("it is our child").code(), Some(143));
    assert_eq!(fs::read_dir(place.path()).unwrap().count(), 0, "something is left");
    wait_until("nothing is measured any more", || measuring() == 0);
}

#[test]
#[ignore = "soak: keeps all processors busy"]
fn soak_clients_are_measured_with_a_system_that_answers_at_once() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tribunal"));
    let output =
        command.args(["bench", "clients", "--quick", "--json"]).output().expect("the program was built");
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    let rows: Vec<Value> =
        text.lines().map(|line| serde_json::from_str(line).expect("one object a line")).collect();
    assert_eq!(rows.len(), 2, "{text}");
    for row in rows {
        let rate = row["measured"]["operations_per_second"].as_f64();
        assert!(rate.is_some_and(|rate| rate > 0.0), "{row}");
    }
}

#[test]
fn measurements_of_protocols_are_repeatable() {
    let bench = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tribunal"));
        command.args(["bench", "protocols", "--filter", "raft", "--json"]);
        let output: Output = command.output().expect("the program was built");
        assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
        let mut row: Value = serde_json::from_slice(&output.stdout).expect("one object");
        // Depends on the speed of this machine.
        assert!(row["storm"]["virtual_per_second"].take().as_f64().is_some_and(|rate| rate > 0.0), "{row}");
        row
    };
    let row = bench();
    assert!(row["peace"]["ok_per_second"].as_f64().is_some_and(|rate| rate > 100.0), "{row}");
    assert!(row["storm"]["ok_percent"].as_f64().is_some_and(|part| (10.0..100.0).contains(&part)), "{row}");
    assert_eq!(row["storm"]["verdict"], "valid");
    assert_eq!(row, bench());
}
