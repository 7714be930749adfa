//! Servers and client programs that flood their log, their answers, their headers and their disk. With 2 GB
//! of address space, each run must end by itself, name the cause, and store its history.

use crate::project::Project;
use crate::test_program::Finish;
use std::process::Command;

/// The time in which each run must end, as `docs/reference/limits.md` states it.
const DEADLINE_SECONDS: u32 = 120;
const TARGETS: [&str; 2] = ["sim", "local"];

const HTTP: &str = r#"
    driver = "http"
    read.request = "GET /{{ key }}"
    write.request = "PUT /{{ key }}?value={{ value }}""#;

/// Returns a project whose server floods something at its first read, with this `[client]`.
fn project(flood: &str, client: &str) -> Project {
    let project = Project::empty();
    project.write("server.py", include_str!("floods/server.py"));
    let definition = r#"
        name = "kv"
        nodes = 1
        guarantees = { atomic = "linearizable" }
        [[process]]
        name = "kv"
        start = ["python3", "-S", "server.py", "{{ ip }}", "{{ data }}", "FLOOD"]
        ports.client = 7000
        [client]"#;
    project.write("kv.toml", &format!("{}\n{client}", definition.replace("FLOOD", flood)));
    project
}

/// Returns a project whose client program runs a command at the first read, and finds every register empty.
fn with_client_program(flood: &str) -> Project {
    let project = project("none", r#"command = ["sh", "client.sh"]"#);
    let script = r#"
        id=0
        while read request; do
            if [ $id = 1 ] && [ ! -e flooded ]; then touch flooded; FLOOD; fi
            echo "{\"id\":$id,\"type\":\"ok\",\"value\":null}"
            id=$((id + 1))
        done"#;
    project.write("client.sh", &script.replace("FLOOD", flood));
    project
}

/// Runs a read that may take this many seconds, with the store on a disk of this size. Returns the output
/// after a check that the stored history has that read.
#[track_caller]
fn run(project: &Project, on: &str, seconds: u32, disk: &str) -> String {
    project.write("read.scenario", &format!("n1: read x, within {seconds}s\n"));
    let script = format!(
        "rm -f flooded verdict.json; mkdir -p store; mount -t tmpfs -o size={disk} none store; ulimit -c 0 -v 2000000
        timeout -s KILL {DEADLINE_SECONDS} $0 test kv.toml --on {on} --seed 1 --scenario read.scenario --store store
        code=$?; cp store/latest/history.jsonl store/latest/verdict.json .; exit $code"
    );
    let mut command = Command::new("unshare");
    command.args(["--mount", "bash", "-c", &script, env!("CARGO_BIN_EXE_tribunal")]);
    command.current_dir(project.path("")).env("TMPDIR", project.path(""));
    let ended = command.result();

    let printed = format!("on {on}: {}", ended.transcript());
    assert!(matches!(ended.code, Some(0..=2 | 255)), "{printed}");
    assert!(project.path("verdict.json").exists(), "{printed}");
    let stored = project.read("history.jsonl");
    let history = history::jsonl::read(stored.as_bytes()).expect("the history is readable").history;
    assert!(history.entries().iter().any(|entry| matches!(entry.event, history::Event::Invoke { .. })));
    printed
}

/// Checks that a flood is named on each target. A log that is not limited fills the disk instead.
#[track_caller]
fn expect_cause(project: &Project, seconds: u32, cause: &str) {
    for on in TARGETS {
        let printed = run(project, on, seconds, "768m");
        assert!(printed.contains(cause) && !printed.contains("No space left"), "{printed}");
    }
}

#[test]
#[ignore = "real: needs root and Python"]
fn a_flooded_log_is_shortened() {
    expect_cause(&project("log", HTTP), 10, "nodes/n1/node.log was flooded with more than 256 MiB");
}

#[test]
#[ignore = "real: needs root and Python"]
fn a_flood_of_tiny_lines_lets_virtual_time_pass() {
    let printed = run(&project("lines", HTTP), "sim", 1, "16m");
    assert!(printed.contains("on n1, a thread has flooded its log"), "{printed}");
}

#[test]
#[ignore = "real: needs root and Python"]
fn floods_of_a_client_program_are_limited() {
    let logging = with_client_program("dd if=/dev/zero bs=1M count=300 >&2; sleep 1");
    expect_cause(&logging, 60, "nodes/n1/client.log was flooded with more than 256 MiB");
    let answering = with_client_program("exec cat /dev/zero");
    expect_cause(&answering, 60, "the response is too large: it has more than 64 MiB");
}

#[test]
#[ignore = "real: needs root and Python"]
fn an_endless_list_of_redis_is_refused() {
    let printed = run(&project("resp", r#"driver = "redis""#), "sim", 60, "8m");
    assert!(printed.contains("the response is too large: it has more than 64 MiB"), "{printed}");
}

#[test]
#[ignore = "real: needs root and Python"]
fn flooded_answers_are_refused() {
    expect_cause(&project("items", HTTP), 60, "its JSON would take more than 128 MiB");
    expect_cause(&project("body", HTTP), 60, "the response is too large: it has more than 64 MiB");
    expect_cause(&project("chunks", HTTP), 60, "tiny chunks");
}

#[test]
#[ignore = "real: needs root and Python"]
fn flooded_headers_are_refused() {
    expect_cause(&project("continue", HTTP), 60, "100 Continue");
    expect_cause(&project("headers", HTTP), 60, "more than 100 headers");
    expect_cause(&project("trailers", HTTP), 60, "the response is too large: chunk trailers");
}

#[test]
#[ignore = "real: needs root and Python"]
fn a_full_disk_is_named_with_what_has_filled_it() {
    for (flood, part) in [("disk", "nodes/n1/data"), ("log", "nodes/n1/node.log")] {
        for on in TARGETS {
            let printed = run(&project(flood, HTTP), on, 2, "8m");
            let advice = format!("The disk of the store is full. The largest part of this run is {part}");
            assert!(printed.contains(&advice) && !printed.contains("limit of the simulator"), "{printed}");
        }
    }
}

#[test]
#[ignore = "real: needs root and Python"]
fn a_server_without_a_flood_gets_no_warning() {
    for on in TARGETS {
        let printed = run(&project("none", HTTP), on, 60, "8m");
        assert!(printed.contains("VALID") && !printed.contains("warning"), "{printed}");
    }
}
