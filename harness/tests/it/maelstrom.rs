//! Programs that speak Maelstrom's protocol.

use crate::project::Project;
use crate::test_program::{
    Finish, ProgramResult, install, install_script, json_file, latest_digest, processes_with, wait_until,
};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

const STORE: &str = include_str!("maelstrom/store.py");
const ECHO: &str = include_str!("../../../targets/maelstrom/nodes/echo.py");
const SHELL_ECHO: &str = r#"while read -r line; do
    printf '%s\n' "$line" | sed 's/"src":\("[^"]*"\),"dest":\("[^"]*"\)/"src":\2,"dest":\1/; s/"msg_id"/"in_reply_to"/; s/"type":"[a-z]*/&_ok/'
done"#;

impl Project {
    /// Returns a project whose program `node` is this script.
    fn of_script(text: &str) -> Project {
        let project = Project::with(&[]);
        install_script(&text.replace("/usr/bin/env python3", "/usr/bin/python3"), &project.path("node"));
        project
    }

    /// The Raft node of `tribunal init`, which `cargo test` builds as an example.
    fn raft_node() -> Project {
        let project = Project::with(&[]);
        let example = Path::new(env!("CARGO_BIN_EXE_tribunal")).with_file_name("examples/raft-node");
        install(&example, &project.path("node"));
        project
    }

    /// Runs a command that must have this exit code and print each of these texts.
    #[track_caller]
    fn expect_words(&self, code: i32, line: &str, texts: &[&str]) -> ProgramResult {
        let ended = self.run(line);
        let words = format!("{} {}", ended.out, ended.err).split_whitespace().collect::<Vec<_>>().join(" ");
        let missing = texts.iter().find(|text| !words.contains(*text));
        assert!(ended.code == Some(code) && missing.is_none(), "{line}: {missing:?}: {}", ended.transcript());
        ended
    }
}

#[test]
fn mistakes_on_the_command_line_are_refused_before_anything_runs() {
    let project = Project::of_script("#!/bin/sh\ntouch ran");
    project.write("notes", "text");
    for (options, expected) in [
        ("-w bank", "use one of lin-kv, txn-list-append"),
        ("--topology ring", "expected one of `line`, `grid`"),
        ("--availability 90", "from 0 to 1"),
        ("--nodes a,c1", "cannot be called \"c1\""),
        ("--nemesis disk", "have faults only with --on sim"),
        ("--nemesis pressure", "get partition, packets, kill, pause, clock, crash"),
        ("--max-latency 5", "only the workloads broadcast and g-set"),
        ("-w echo --key-count 2", "does not apply"),
        (
            "-w txn-rw-register --consistency-models snapshot-isolation,repeatable-read",
            "none of them implies all others",
        ),
        ("--time-limit soon", "positive number of seconds"),
        ("--bin notes", "no program for Linux"),
        ("--on docker", "use sim or local"),
    ] {
        project.expect_words(254, &format!("maelstrom test --bin node --on local {options}"), &[expected]);
    }
    project.expect_words(254, "test ./node --on netns", &["--on sim or --on local"]);
    project.expect_words(254, "test ./node --on local --set latency=5ms", &["without a unit"]);
}

#[test]
fn a_node_runs_as_an_ordinary_process_also_through_a_link() {
    let project = Project::of_script(&format!("#!/bin/sh\n{SHELL_ECHO}"));
    symlink(env!("CARGO_BIN_EXE_tribunal"), project.path("maelstrom")).unwrap();
    let line = "test -w echo --bin node --node-count 2 --time-limit 3 --rate 50 --on local --log-net-send";
    let ended =
        Command::new(project.path("maelstrom")).args(line.split(' ')).current_dir(&project.0).result();
    ended.assert_out(0, &[r#""node_ids":["n0","n1"]"#]);
}

#[test]
fn a_program_that_cannot_be_executed_gets_the_advice_that_helps() {
    for (text, mode, expected) in [
        ("#!/bin/sh\n", 0o644, "chmod +x"),
        ("#!/bin/sh\r\n", 0o755, "carriage return"),
        ("#! /no/such/ruby -w\n", 0o755, "/no/such/ruby: No such file"),
    ] {
        let project = Project::of_script(text);
        fs::set_permissions(project.path("node"), fs::Permissions::from_mode(mode)).unwrap();
        let ended =
            project.expect_words(255, "maelstrom test -w echo --bin node --node-count 1", &[expected]);
        assert!(!ended.err.contains("--on local"), "{}", ended.transcript());
    }
}

#[test]
#[ignore = "real: needs ptrace"]
fn a_launcher_without_an_interpreter_runs_in_the_shell_with_its_arguments() {
    for on in ["sim", "local"] {
        let project =
            Project::of_script(&format!("# Starts the node.\n[ \"$1\" = fast ] || exit 3\n{SHELL_ECHO}"));
        let line =
            format!("maelstrom test -w echo --bin node --node-count 1 --time-limit 3 --rate 20 --on {on}");
        project.expect(0, &format!("{line} fast"));
        project.expect_words(255, &line, &["exit status: 3"]);
    }
}

#[test]
#[ignore = "real: needs ptrace"]
fn nodes_inherit_the_environment_and_a_replay_names_what_has_changed_in_it() {
    let project = Project::of_script(&format!(
        "#!/bin/sh\n[ -z \"$TRIBUNAL_SSH_PASSWORD\" ] || exit 4\n[ \"$MODE\" = a ] || sleep 0.5\n{SHELL_ECHO}"
    ));
    let with = |line: &str, variables: &[(&str, &str)]| {
        let ended = project.command(line).envs(variables.iter().copied()).result();
        ended.assert_code(0);
        ended.transcript().split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let variables =
        [("MODE", "a"), ("API_TOKEN", "hunter-2-secret"), ("TRIBUNAL_SSH_PASSWORD", "x"), ("OLDPWD", "/a")];

    with("maelstrom test -w echo --bin node --node-count 1 --time-limit 3 --rate 10 --seed 1", &variables);
    let same = with("replay store/latest", &variables[..2]);
    assert!(same.contains("the same, event for event") && !same.contains("environment"), "{same}");
    let found =
        Command::new("grep").args(["-r", "hunter-2-secret"]).arg(project.path("store")).output().unwrap();
    assert_eq!(found.status.code(), Some(1), "{found:?}");

    let other = with("replay store/latest", &[("MODE", "b"), ("VERBOSE", "1")]);
    assert!(other.contains("changed: MODE; missing: API_TOKEN; new: VERBOSE"), "{other}");
}

#[test]
#[ignore = "real: needs Python and ptrace"]
fn each_workload_passes_a_sound_node_and_finds_a_planted_bug() {
    let project = Project::of_script(STORE);
    for (workload, sound, bug, anomaly) in [
        ("echo", "", "shouts", "wrong echo"),
        ("unique-ids", "", "alone", "duplicate id"),
        ("broadcast", "", "alone", "lost element"),
        ("g-set", "", "alone", "diverged"),
        ("g-counter", "counter", "alone-counter", "wrong count"),
        ("pn-counter", "counter", "alone-counter", "diverged"),
        ("lin-kv", "", "alone", "stale read"),
        ("txn-list-append", "", "alone", "incompatible-order"),
        ("txn-rw-register", "", "alone", "not strict-serializable"),
        ("kafka", "", "alone", "inconsistent offset"),
        ("kafka", "", "hides-the-last", "lost write"),
    ] {
        let line = format!(
            "maelstrom test -w {workload} --bin node --node-count 2 --time-limit 5 --rate 30 --seed 1"
        );
        project.expect_words(
            0,
            &format!("{line} --nemesis partition,kill:one,pause,clock --nemesis-interval 1 {sound}"),
            &["on sim"],
        );
        project.expect_words(1, &format!("{line} {bug}"), &[anomaly]);
        project.expect_words(1, "check store/latest", &[anomaly, "messages for each operation"]);
    }
}

#[test]
#[ignore = "real: needs Python and ptrace"]
fn each_fault_of_disks_passes_a_sound_node_and_finds_a_planted_bug() {
    let project = Project::of_script(include_str!("maelstrom/journal.py"));
    let line = "maelstrom test -w g-set --bin node --node-count 1 --rate 20 --time-limit 6 --nemesis-interval 1 --seed 1";
    for (faults, bug) in [
        ("crash:lost", "no-sync"),
        ("disk:write-errors,kill", "ignores-errors"),
        ("damage:flip-bit", "skips-damage"),
    ] {
        project.expect_words(0, &format!("{line} --nemesis {faults}"), &["installed"]);
        project.expect_words(1, &format!("{line} --nemesis {faults} {bug}"), &["lost element"]);
        project.expect_words(1, "replay store/latest", &["the same, event for event"]);
    }
    project.expect(0, &format!("{line} --nemesis kill no-sync"));
}

#[test]
#[ignore = "real: needs ptrace"]
fn a_power_cut_of_nodes_without_files_is_doubtful() {
    let project = Project::of_script(&format!("#!/bin/sh\n{SHELL_ECHO}"));
    let line = "maelstrom test -w echo --bin node --node-count 2 --rate 20 --time-limit 4 --seed 1";
    // A node that is down sends no echo, which this workload does not allow.
    let expected = ["had nothing to act on", "doubtful: "];
    project.expect_words(1, &format!("{line} --nemesis-interval 1 --nemesis crash"), &expected);
}

#[test]
#[ignore = "soak: needs Python and ptrace, and takes long"]
fn soak_a_lost_broadcast_shrinks_to_the_broadcast_and_its_reads() {
    let project = Project::of_script(include_str!("maelstrom/gossip.py"));
    let line = "maelstrom test -w broadcast --bin node --node-count 2 --rate 20 --time-limit 4 --seed 1";
    project.expect(1, &format!("{line} --nemesis partition --nemesis-interval 1"));
    let diagram = project.read("store/latest/sequence.txt");
    assert!(diagram.lines().any(|it| it.contains("copy message=") && it.ends_with("(LOST)")), "{diagram}");
    project.expect_words(1, "shrink store/latest", &["3 operations, 1 fault"]);
}

#[test]
#[ignore = "real: needs Python and ptrace"]
fn limits_make_a_correct_run_invalid() {
    let project = Project::of_script(STORE);
    let line = "maelstrom test -w broadcast --bin node --node-count 1 --time-limit 9 --seed 1";
    project.expect_words(
        0,
        &format!("{line} --max-messages-per-op 4 --max-latency 0 --availability total"),
        &["100 % succeeded"],
    );
    project.expect_words(1, &format!("{line} --max-messages-per-op 2"), &["too many messages"]);
    project.expect_words(1, "check store/latest", &["the limit is 2"]);
    project.expect_words(
        1,
        &format!("{line} --availability 0.99 --nemesis kill --nemesis-interval 2"),
        &["unavailable"],
    );
}

#[test]
#[ignore = "real: needs Python and ptrace"]
fn a_node_keeps_its_data_after_a_kill_and_has_its_own_clock() {
    let project = Project::of_script(STORE);
    let plan = r#"[[1, {"fault": {"clock": {"nodes": [1], "jump_ms": 3600000, "rate_ppm": 1000000}}}],
        [2, {"fault": {"kill": {"nodes": [1]}}}], [3, {"repair": "kill"}]]"#;
    project.write("plan.json", plan);
    project.expect_words(
        0,
        "test ./node -w echo --nodes 2 --plan plan.json --time-limit 4s --rate 20 --keep-data",
        &["n1, n0 (n2)"],
    );
    assert_eq!(
        project.read("store/latest/nodes/n1/data/starts"),
        "started at 1893456000\nstarted at 1893459603\n"
    );
    assert_eq!(project.read("store/latest/nodes/n2/data/starts"), "started at 1893456000\n");
    assert!(project.read("store/latest/nodes/n2/node.log").starts_with("2030-01-01T00:00:00.00"));
}

#[test]
#[ignore = "soak: needs Python and ptrace, and takes long"]
fn soak_a_mistake_of_a_learner_is_named_with_the_node_the_line_and_the_rule() {
    let after_init = |code: &str| format!("{ECHO}    if body['type'] == 'echo':\n        {code}\n");
    let stray = r#"print('{"src":"n0","dest":"c1","body":{"type":"hello"}}', flush=True)"#;
    for (text, code, expected) in [
        (
            after_init("print('got it', flush=True)"),
            1,
            &["line 3 of the output of n0", "got it", "logs go to standard error"][..],
        ),
        (after_init("1/0"), 1, &["unexpected exit", "n0", "ZeroDivisionError"]),
        (after_init(stray), 0, &["answer no request", "n0 sent c1 {\"type\":\"hello\"}"]),
        (after_init(&stray.replace("c1", "n7")), 1, &["there is no \"n7\""]),
        (
            after_init(&format!("while True: {}", stray.replace("c1", "n0"))),
            255,
            &["n0", "floods its output", "200000 lines"],
        ),
        (after_init("while True: print('x' * 9999, end='')"), 255, &["a line may have 16 MiB"]),
        (ECHO.replace("reply[\"echo\"]", "reply[\"text\"]"), 1, &["malformed reply", "`echo` is missing"]),
        (ECHO.replace(", flush=True", ""), 255, &["n0 did not answer init", "not flushed", "init_ok"]),
        (ECHO.replace("flush=True", "end='', flush=True"), 255, &["ends with a line break"]),
        (ECHO.replace("in_reply_to", "msg_id"), 255, &["did not answer init", "`in_reply_to` must be"]),
        (ECHO.replace("+ \"_ok\"", ""), 255, &["has the type init_ok"]),
        (
            ECHO.replace("import sys", "import sis"),
            255,
            &["has ended before it answered init", "No module named 'sis'"],
        ),
        ("#!/no/such/python\n".to_owned(), 255, &["No such file", "must name its interpreter"]),
    ] {
        Project::of_script(&text).expect_words(
            code,
            "maelstrom test -w echo --bin node --node-count 1 --time-limit 5 --seed 1",
            expected,
        );
    }
}

#[test]
#[ignore = "real: needs root and ptrace"]
fn a_seed_gives_the_same_run_in_another_directory_and_for_another_user() {
    let line = "test ./node --nodes 3 --rate 20 --time-limit 8s --nemesis partition,kill,pause,packets,clock --seed 2 --set env={MENDED='1'}";
    let first = Project::raft_node();
    let second = Project::raft_node();
    first.expect(0, line);
    first.expect_words(0, "replay store/latest", &["the same, event for event"]);
    install(Path::new(env!("CARGO_BIN_EXE_tribunal")), &second.path("tribunal"));
    fs::set_permissions(second.0.path(), fs::Permissions::from_mode(0o777)).unwrap();
    let mut as_nobody = Command::new(second.path("tribunal"));
    as_nobody
        .args(line.split(' '))
        .current_dir(second.0.path())
        .env_clear()
        .env("RUST_BACKTRACE", "1")
        .uid(65534)
        .gid(65534);
    let ended = as_nobody.result();
    assert!(ended.code == Some(0) && !ended.err.contains("may differ"), "{}", ended.transcript());
    assert_eq!(latest_digest(&first.path("store")), latest_digest(&second.path("store")));
    assert!(first.read("store/latest/messages.jsonl") == second.read("store/latest/messages.jsonl"));

    install_script(STORE, &first.path("node"));
    first.expect_words(0, "replay store/latest", &["differs from the recorded one", " was: ", "now it is:"]);
}

#[test]
#[ignore = "real: needs ptrace"]
fn faults_can_aim_at_one_type_of_message() {
    let project = Project::raft_node();
    let line = "test ./node --nodes 3 --rate 20 --time-limit 20s --seed 1 --set env={MENDED='1'} --nemesis";
    project.expect_words(
        0,
        &format!("{line} kill@received:accepted,packets:duplicate=append"),
        &["VALID under kill, packets"],
    );
    assert!(project.read("store/latest/history.jsonl").contains(r#""moment":{"received":"accepted"}"#));
    assert!(
        json_file(&project.path("store/latest/observations.json"))["messages"].as_array().unwrap().len()
            > 100
    );
    project.expect_words(
        0,
        &format!("{line} packets:loss=apend"),
        &["names the message apend", "accepted, append"],
    );
}

/// Otherwise `shrink` could not repeat a rare anomaly.
#[test]
#[ignore = "real: needs ptrace"]
fn a_run_with_given_operations_meets_the_delays_of_its_seed() {
    let project = Project::raft_node();
    project.write("none.json", r#"{"main": [], "final": []}"#);
    let [generated, given] = ["--rate 1", "--operations none.json"].map(|calls| {
        let latency = "--set latency=20 --set latency_dist=exponential";
        let line = format!("test ./node --nodes 3 --time-limit 3s --nemesis none --seed 1 {latency} {calls}");
        project.command(&line).output().unwrap();
        let journal = project.read("store/latest/messages.jsonl");
        journal.lines().find(|line| line.contains(r#""type":"vote""#)).unwrap().to_owned()
    });
    assert_eq!(generated, given);
}

#[test]
#[ignore = "soak: needs Chromium and ptrace"]
fn soak_the_page_has_the_body_of_each_arrow() {
    let project = Project::raft_node();
    project.expect(0, "test ./node --nodes 3 --rate 20 --time-limit 5s --nemesis none --seed 1");
    let journal = project.read("store/latest/messages.jsonl");
    let vote: serde_json::Value =
        serde_json::from_str(journal.lines().find(|line| line.contains(r#""type":"vote""#)).unwrap())
            .unwrap();
    let sender = vote["src"].as_str().unwrap();
    let time = vote["sent"].as_f64().unwrap() / 1e9;
    let script = format!("return report.bodiesAt(report.meta.names.indexOf('{sender}') + 1, {time}, 1e-5)");
    let shown = crate::page::opened(&project.path("store/latest/report.html"), &script);
    let expected = format!("{sender} → {}  {}", vote["dest"].as_str().unwrap(), vote["body"]);
    assert!(shown.as_array().unwrap().contains(&expected.into()), "{shown}");
}

#[test]
#[ignore = "real: needs Python and ptrace"]
fn no_process_is_left_when_the_harness_is_killed() {
    for target in ["sim", "local"] {
        let project = Project::of_script(
            &ECHO.replace("import sys", "import os, sys, time\nos.fork() or time.sleep(1e6)"),
        );
        let mut harness = project
            .command(&format!("test ./node -w echo --on {target} --time-limit 9h --rate 1 --nemesis none"));
        let mut harness = harness.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let count = || processes_with(&project.path("node"), "python3").len();
        wait_until("five nodes have a child", || count() == 10 && project.path("store/latest").exists());
        let _killed = (harness.kill(), harness.wait());
        wait_until("they are gone", || count() == 0);
    }
}

#[test]
#[ignore = "soak: sweeps the mended Raft node"]
fn soak_the_mended_raft_node_is_valid_under_all_faults() {
    let faults = "--swarm --nemesis partition,kill,pause,packets,clock --rate 10 --time-limit 20s --set env={MENDED='1'}";
    let ended = Project::raft_node().run(&format!("sweep ./node --seeds 200 -- {faults}"));
    assert!(ended.out.contains(" 0 invalid") && ended.out.contains(" 0 errors"), "{}", ended.transcript());
}
