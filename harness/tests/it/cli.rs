//! Invalid arguments and files give one clear message and the right exit code, without a panic.

use crate::stale_read;
use crate::test_program::{Finish, json_file, latest_digest, run, run_line, tribunal};
use history::FaultKind;
use std::fs;
use std::process::Command;
use tempfile::TempDir;

/// Runs with `args`, which must fail with `code` and `what` on standard error, and leave nothing in the
/// store.
fn refused(args: &[&str], code: i32, what: &str) {
    let store = TempDir::new().expect("there is a temporary directory");
    let ended = run(args, store.path());
    assert_eq!(ended.code, Some(code), "{args:?}: {}", ended.transcript());
    assert!(ended.err.contains(what), "{args:?} should say {what:?}: {}", ended.transcript());
    assert!(!ended.err.contains("panicked"), "{args:?}: {}", ended.transcript());
    let left: Vec<_> = fs::read_dir(store.path()).expect("it is ours").flatten().collect();
    assert!(left.is_empty(), "{args:?}: {left:?}");
}

#[test]
fn bad_arguments_are_refused_with_a_reason() {
    for (args, what) in [
        (&["test"][..], "<SYSTEM>"),
        (&["test", "rafd"], "there is no such system"),
        (&["test", "raft", "--workload", "frob"], "there is no such workload: use one of register"),
        (&["test", "raft", "--workload", "bank", "--keys", "3"], "its keys cannot be chosen"),
        (&["test", "raft", "--workload", "set", "--txn-length", "3"], "the length of its transactions"),
        (&["test", "raft", "--workload", "append", "--txn-length", "4-2"], "is not a transaction length"),
        (&["test", "raft", "--workload", "append", "--key-dist", "even"], "use one of uniform, zipf"),
        (
            &["test", "raft", "--workload", "append", "--expect", "linearizable"],
            "use one of strict-serializable",
        ),
        (&["test", "raft", "--keys", "0"], "invalid value"),
        (&["test", "raft", "--nodes", "0"], "1 to 99 nodes"),
        (&["test", "raft", "--nodes", "many"], "invalid value"),
        (&["test", "raft", "--concurrency", "0"], "1 to 10000 clients"),
        (&["test", "raft", "--rate", "-1"], "use a number of operations per second"),
        (&["test", "raft", "--time-limit", "soon"], "is not a duration"),
        (&["test", "raft", "--nemesis", "meteor"], "partition, kill, "),
        (&["test", "raft", "--bug", "nope"], "; bugs of raft: "),
        (&["test", "raft", "--on", "moon"], "invalid value"),
        (&["test", "raft", "--plan", "/nonexistent.json"], "No such file"),
        (&["compare", "raft", "--", "--workload", "frob"], "there is no such workload"),
        (&["check", "/nonexistent"], "No such file"),
        (&["list", "everything"], "invalid value"),
        (&["judge"], "unrecognized subcommand"),
        (&[], "Usage"),
    ] {
        refused(args, 254, what);
    }
}

#[test]
fn a_store_that_cannot_be_written_is_refused_before_anything_runs() {
    refused(&["test", "raft", "--on", "sim", "--store", "/proc/nowhere"], 254, "--store DIR");
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("file");
    fs::write(&file, "in the way").unwrap();
    refused(&["test", "raft", "--on", "sim", "--store", file.to_str().unwrap()], 254, "--store DIR");
}

#[test]
fn a_full_disk_is_reported_and_the_recorded_events_are_checked() {
    let store = TempDir::new().unwrap();
    // A limit on the file size makes writes fail like a full disk, without root privileges.
    let program = env!("CARGO_BIN_EXE_tribunal");
    let script =
        format!("trap '' XFSZ; ulimit -f 256; exec {program} test raft --on sim --seed 1 --nemesis none");
    let ended = Command::new("bash").args(["-c", &script]).env("TRIBUNAL_STORE", store.path()).result();
    ended.assert_err(255, &["cannot write the history"]);
    assert!(
        ended.out.contains("was cut off") && ended.out.contains("linearizable"),
        "{}",
        ended.transcript()
    );
    let latest = store.path().join("latest");
    let again = run(&["check", latest.to_str().unwrap()], store.path());
    assert_eq!(again.code, Some(2), "cut short, so unknown: {}", again.transcript());
}

#[test]
fn a_malformed_history_is_reported_with_its_line() {
    let directory = TempDir::new().unwrap();
    let run_directory = directory.path().join("run");
    run(&["test", "raft", "--on", "sim", "--time-limit", "3s", "--seed", "3"], &run_directory).assert_code(0);
    let history = fs::read(run_directory.join("latest/history.jsonl")).unwrap();
    let file = directory.path().join("history.jsonl");
    let path = file.to_str().unwrap();
    let text = String::from_utf8(history.clone()).unwrap();

    for (bytes, what) in [
        (Vec::new(), "the file is empty"),
        (b"PK\x03\x04\x00\xff".to_vec(), "in no known format"),
        (text.replacen("tribunal_history\":1", "tribunal_history\":7", 1).into_bytes(), "format version 7"),
        (text.replacen("\"invoke\"", "\"invoke", 1).into_bytes(), "is invalid"),
        (text.replacen("{\"time\":", "{\"tim\":", 1).into_bytes(), "line 2 is invalid"),
        (
            text.lines()
                .filter(|line| !line.contains("invoke"))
                .map(|line| format!("{line}\n"))
                .collect::<String>()
                .into_bytes(),
            "never made",
        ),
    ] {
        fs::write(&file, &bytes).unwrap();
        refused(&["check", path], 254, what);
    }

    fs::write(&file, &history[..history.len() - 7]).unwrap();
    let ended = run(&["check", path], directory.path());
    assert_eq!(ended.code, Some(2), "a torn last line is no error, and no pass: {}", ended.transcript());
    assert!(ended.out.contains("was cut off"), "but it is reported: {}", ended.transcript());
    assert!(!directory.path().join("verdict.json").exists(), "only runs get a verdict.json");
}

#[test]
fn the_doctor_finds_every_kind_of_fault_in_the_simulator() {
    let store = TempDir::new().unwrap();
    let doctor = run(&["doctor", "--on", "sim"], store.path());
    doctor.assert_code(0);
    for kind in FaultKind::BASIC {
        let row = doctor.out.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let mut row = row.filter(|cells| cells.first() == Some(&"sim") && cells.get(1) == Some(&kind.name()));
        let supported = row.next().and_then(|cells| cells.get(2).copied());
        assert_eq!(supported, Some("yes"), "{kind}: {}", doctor.transcript());
    }
}

#[test]
fn a_violation_is_explained_and_can_be_reproduced() {
    let store = TempDir::new().unwrap();
    let ended = run(&stale_read::test(), store.path());
    ended.assert_code(1);
    for what in ["stale read on k", "\nINVALID\n", "reproduce:  tribunal test raft --on sim"] {
        assert!(ended.out.contains(what), "no {what:?}: {}", ended.transcript());
    }
    let page = ended.out.lines().find_map(|line| line.strip_prefix("report:     ")).unwrap();
    assert!(
        fs::read_to_string(page).unwrap().contains("<title>invalid: raft with the bug reads-without-quorum")
    );
    let again = ended.out.lines().find_map(|line| line.strip_prefix("reproduce:  tribunal ")).unwrap();
    let words: Vec<&str> = again.split_whitespace().collect();
    let digest = latest_digest(store.path());
    let repeated = run(&words, store.path());
    assert_eq!(
        (repeated.code, latest_digest(store.path())),
        (Some(1), digest),
        "the printed command repeats it"
    );
}

#[test]
fn the_expected_level_is_checked_and_stored() {
    let store = TempDir::new().unwrap();
    let args =
        ["test", "raft", "--on", "sim", "--seed", "1", "--bug", "stale-local-reads", "--time-limit", "10s"];
    let options = ["--workload", "append", "--keys", "5", "--key-dist", "zipf", "--txn-length", "2-3"];
    let strict = run(&[&args[..], &options].concat(), store.path());
    strict.assert_out(1, &["strict-serializable"]);
    for (option, value) in [("--keys", "5"), ("--key-dist", "zipf"), ("--txn-length", "2-3")] {
        assert!(
            strict.out.contains(&format!("{option} {value}")),
            "it can be repeated: {}",
            strict.transcript()
        );
    }
    // Every node applies the same log in order, so stale reads are still reads of a snapshot.
    let weak = run(&[&args[..], &options, &["--expect", "snapshot-isolation"]].concat(), store.path());
    weak.assert_out(0, &["--expect snapshot-isolation"]);
    let latest = store.path().join("latest");
    let path = latest.to_str().unwrap();
    assert_eq!(run(&["check", path], store.path()).code, Some(0), "what was expected is expected again");
    run(&["check", path, "--workload", "append"], store.path()).assert_code(1);
}

#[test]
fn options_without_effect_on_the_target_are_refused() {
    for (args, what) in [
        (&["--ssh-config", "none"][..], "it requires --on ssh, but this run uses --on sim"),
        (&["--hosts", "nofile"], "it requires --on ssh"),
        (&["--password", "open sesame"], "it requires --on ssh"),
        (&["--docker-command", "podman"], "it requires --on docker"),
        (&["--plan", "p.json", "--nemesis-interval", "2s"], "cannot use --nemesis-interval"),
        (&["--compose", "compose.yaml"], "it requires --on docker"),
        (&["--containers", "a,b"], "it requires --on docker"),
        (&["--timeout", "1,000ms"], "write 1000ms for a thousand"),
        (&["--seed", "-1"], "invalid value '-1' for '--seed"),
        (&["--bug", "stale-local-read"], "did you mean \"stale-local-reads\"?"),
        (&["--workload", "registre"], "did you mean \"register\"?"),
    ] {
        refused(&[&["test", "raft", "--on", "sim"], args].concat(), 254, what);
    }
    for (args, what) in [
        (&["doctor", "--ssh-config", "none"][..], "it requires --on ssh and --hosts FILE"),
        (&["doctor", "--on", "sim", "--compose", "compose.yaml"], "it requires --on docker"),
        (&["doctor", "./kv.toml", "--containers", "a,b"], "it requires --on docker"),
        (&["doctor", "--image", "kv"], "it requires the definition of a system"),
        (&["doctor", "--on", "sim", "--ssh-user", "me"], "it requires --on ssh"),
        (&["doctor", "--on", "sim", "--nodes", "3"], "it requires --hosts FILE"),
        (&["clean", "--ssh-config", "none"], "it requires --hosts FILE"),
        (&["compare", "raft", "--", "--store", "elsewhere"], "Write --store DIR before the `--`"),
        (&["compare", "raft", "--", "--ssh-port", "2222"], "it requires --on ssh"),
        (&["sweep", "--combinations", "suite.toml", "--", "--swarm"], "cannot use --swarm with suite.toml"),
        (&["sweep", "--combinations", "all.toml", "--on=sim"], "cannot use --on with all.toml"),
        (&["search", "--resume", "earlier", "--rate", "5"], "cannot use --rate with --resume"),
        (&["sweep", "--resume", "earlier", "--", "pytest"], "cannot use a command after -- with --resume"),
        (&["sweep", "raft", "--kube-context", "staging"], "it requires --on kubernetes"),
        (&["sweep", "raft", "--seed", "7"], "Choose the seeds with --seeds"),
        (&["sweep", "--combinations", "suite.toml", "--seeds", "5"], "cannot be used with"),
    ] {
        refused(args, 254, what);
    }
    refused(&["test", "Rafd"], 254, "did you mean \"raft\"?");
    refused(&["test", "cassandra"], 254, "tribunal init DIR");
    refused(&["test", "etcd", "--on", "sim", "--black-box"], 254, "it applies to protocols");
}

#[test]
fn a_dry_run_of_a_compose_file_is_refused_before_the_file_is_read() {
    let args = ["test", "--compose", "/nonexistent/compose.yaml", "--dry-run"];
    refused(&args, 254, "cannot use --dry-run: it requires --on kubernetes");

    let directory = TempDir::new().unwrap();
    let file = directory.path().join("compose.yaml");
    fs::write(&file, "services: nothing that can be read").unwrap();
    let args = ["test", "--compose", file.to_str().unwrap(), "--dry-run", "--on", "kubernetes"];
    refused(&args, 254, "cannot run a Compose file on kubernetes");
}

#[test]
fn a_relative_directory_on_hosts_is_refused_before_they_are_contacted() {
    for command in [&["test", "raft", "--on", "ssh"][..], &["clean"], &["doctor"]] {
        for path in ["tribunal", "~/tribunal", ""] {
            let what = format!("cannot use --remote-dir {path:?}: it is no absolute path");
            refused(&[command, &["--hosts", "/nonexistent", "--remote-dir", path]].concat(), 254, &what);
        }
    }
}

#[test]
fn a_hidden_password_is_taken_from_the_environment() {
    let args = ["test", "raft", "--on", "sim", "--client-option", "password=…"];
    refused(&args, 254, "set the environment variable TRIBUNAL_CLIENT_PASSWORD");
    let store = TempDir::new().unwrap();
    let ended = tribunal(&args, store.path()).env("TRIBUNAL_CLIENT_PASSWORD", "sesame").result();
    assert!(ended.err.starts_with("tribunal: cannot set password: protocols"), "{}", ended.transcript());
}

#[test]
fn harmless_options_without_effect_cause_a_warning() {
    let store = TempDir::new().unwrap();
    let args = ["test", "raft", "--on", "sim", "--time-limit", "1s", "--seed", "1"];
    let ended = run(&[&args[..], &["--keep-data", "--static-binary", "/bin/true"]].concat(), store.path());
    ended.assert_code(0);
    for flag in ["--keep-data", "--static-binary"] {
        let warning = format!("{flag} has no effect with --on sim: ");
        assert!(ended.err.contains(&warning), "{}", ended.transcript());
    }
    // The variable is set for all runs, whether they need the program or not.
    let ended = tribunal(&args, store.path()).env("TRIBUNAL_STATIC", "/bin/true").result();
    assert_eq!((ended.code, ended.err.as_str()), (Some(0), ""), "{}", ended.transcript());
    assert!(!ended.out.contains("--static-binary"), "{}", ended.transcript());
}

#[test]
fn empty_environment_variables_count_as_unset() {
    let directory = TempDir::new().unwrap();
    let ended = Command::new(env!("CARGO_BIN_EXE_tribunal"))
        .args(["test", "raft", "--on", "sim", "--time-limit", "1s", "--seed", "1"])
        .envs([("TRIBUNAL_STORE", ""), ("TRIBUNAL_STATIC", ""), ("CI", "false")])
        .current_dir(directory.path())
        .result();
    ended.assert_code(0);
    assert!(directory.path().join("store/latest/verdict.json").exists());
}

#[test]
fn checking_another_level_does_not_change_the_stored_verdict() {
    let store = TempDir::new().unwrap();
    stale_read::record(store.path());
    let latest = store.path().join("latest");
    let path = latest.to_str().unwrap();
    for (args, code) in [
        (&["--workload", "register", "--expect", "sequential"][..], 0),
        (&["--expect", "sequential"], 0),
        (&[], 1),
    ] {
        let ended = run(&[&["check", path], args].concat(), store.path());
        assert_eq!(ended.code, Some(code), "{args:?}: {}", ended.transcript());
        assert_eq!(json_file(&latest.join("verdict.json"))["verdict"], "invalid", "{args:?}");
    }
    fs::remove_file(latest.join("verdict.json")).unwrap();
    run(&["check", path], store.path());
    assert_eq!(
        json_file(&latest.join("verdict.json"))["verdict"],
        "invalid",
        "a run that was killed gets its verdict so"
    );
    let history = latest.join("history.jsonl");
    assert!(Command::new("gzip").arg(&history).status().unwrap().success());
    let ended = run(&["check", path, "--json"], store.path());
    let line: serde_json::Value = serde_json::from_str(&ended.out).unwrap();
    assert_eq!((&line["verdict"], &line["judgement"]["verdict"]), (&"invalid".into(), &"invalid".into()));
}

#[test]
fn a_directory_named_latest_is_reported_and_not_replaced() {
    let store = TempDir::new().unwrap();
    fs::create_dir(store.path().join("latest")).unwrap();
    let ended = run_line("test raft --on sim --seed 1 --time-limit 1s", store.path());
    ended.assert_err(0, &["it is not a link but a file or directory"]);
}

#[test]
fn the_command_that_reproduces_a_run_uses_the_copy_of_its_plan() {
    let store = TempDir::new().unwrap();
    let plan = store.path().join("typed.json");
    fs::write(&plan, "[[1, {\"kill\": \"all\"}], [2, {\"repair\": \"kill\"}]]").unwrap();
    let args = ["test", "raft", "--on", "sim", "--seed", "1", "--time-limit", "4s", "--plan"];
    let ended = run(&[&args[..], &[plan.to_str().unwrap()]].concat(), store.path());
    ended.assert_code(0);
    let again = ended.out.lines().find_map(|line| line.strip_prefix("reproduce:  tribunal ")).unwrap();
    assert!(again.contains("plan.json"), "{again}");
    fs::remove_file(plan).unwrap();
    let digest = latest_digest(store.path());
    let repeated = run_line(again, store.path());
    assert_eq!((repeated.code, latest_digest(store.path())), (Some(0), digest), "{}", repeated.transcript());
}

#[test]
fn a_failed_write_of_the_result_is_an_error() {
    let directory = TempDir::new().unwrap();
    fs::write(directory.path().join("fine.txt"), "A:w1[0,1]; B:r1[2,3]").unwrap();
    let full = fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let ended = Command::new(env!("CARGO_BIN_EXE_tribunal"))
        .args(["check", "fine.txt", "--json"])
        .current_dir(directory.path())
        .stdout(full)
        .result();
    ended.assert_err(255, &["standard output"]);
}
