//! `tribunal bench`.

use crate::project::Project;
use crate::test_program::{
    ProgramResult, install_script, json_lines, processes_with, run, terminate, wait_until,
};
use serde_json::Value;
use std::fs;
use std::process::{Command, Stdio};
use tempfile::TempDir;

fn bench(line: &str) -> ProgramResult {
    Project::empty().run(&format!("bench {line}"))
}

#[test]
fn a_row_is_printed_as_text_and_json() {
    let ended = bench("checkers --quick --filter 862 --json");
    ended.assert_code(0);
    let [machine, row] = &json_lines(&ended.out)[..] else { panic!("{}", ended.out) };
    assert!(machine["machine"]["cores"].as_u64().is_some_and(|cores| cores > 0), "{machine}");
    let measured = &row["measured"];
    assert_eq!((&measured["events"], &measured["verdict"]), (&Value::from(1730), &Value::from("invalid")));
    assert!(measured["whole"]["memory"].as_u64().is_some_and(|bytes| bytes > 1 << 20), "{row}");

    bench("checkers --quick --filter 862").assert_out(0, &["register: 862", "1 row, 0 with a wrong verdict"]);
    bench("checkers --quick --filter frob").assert_code(254);
}

#[test]
fn a_peer_is_measured_on_the_same_history_and_no_ratio_is_claimed_without_one() {
    let place = TempDir::new().unwrap();
    let row = |script: &str| {
        let program = place.path().join("peer");
        install_script(&format!("#!/bin/sh\n{script}\n"), &program);
        bench(&format!("checkers --quick --filter 862 --peer {}", program.display()))
    };

    // It reports the lines of the history as its seconds.
    let ended =
        row(r#"printf '{"name":"wc","verdict":"unknown","seconds":%d,"memory":2097152}' $(wc -l <"$1")"#);
    ended.assert_out(0, &["wc: gave up after 1731.00 s, 2 MiB (more than ×"]);

    for (script, cause) in [("echo linearizable", "must print one JSON object"), ("exit 3", "it failed")] {
        row(script).assert_err(255, &[cause]);
    }

    let args = ["bench", "checkers", "--quick", "--filter", "lists: 10k, one", "--peer", "absent"];
    let err = run(&args, place.path()).err;
    assert!(err.contains("--peer has no effect"), "{err}");

    let out = bench("checkers --quick --filter 862 --json").out;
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
    terminate(&bench);
    assert_eq!(bench.wait().expect("it is our child").code(), Some(143));
    assert_eq!(fs::read_dir(place.path()).unwrap().count(), 0, "something is left");
    wait_until("nothing is measured any more", || measuring() == 0);
}

#[test]
#[ignore = "soak: keeps all processors busy"]
fn soak_clients_are_measured_with_a_system_that_answers_at_once() {
    let ended = bench("clients --quick --json");
    ended.assert_code(0);
    let rows = json_lines(&ended.out);
    assert_eq!(rows.len(), 2, "{}", ended.out);
    for row in rows {
        let rate = row["measured"]["operations_per_second"].as_f64();
        assert!(rate.is_some_and(|rate| rate > 0.0), "{row}");
    }
}

#[test]
fn measurements_of_protocols_are_repeatable() {
    let measure = || {
        let ended = bench("protocols --filter raft --json");
        ended.assert_code(0);
        let mut row: Value = serde_json::from_str(&ended.out).expect("one object");
        // Depends on the speed of this machine.
        assert!(row["storm"]["virtual_per_second"].take().as_f64().is_some_and(|rate| rate > 0.0), "{row}");
        row
    };
    let row = measure();
    assert!(row["peace"]["ok_per_second"].as_f64().is_some_and(|rate| rate > 100.0), "{row}");
    assert!(row["storm"]["ok_percent"].as_f64().is_some_and(|part| (10.0..100.0).contains(&part)), "{row}");
    assert_eq!(row["storm"]["verdict"], "valid");
    assert_eq!(row, measure());
}
