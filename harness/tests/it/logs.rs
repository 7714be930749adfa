//! What a run shows of the logs of its nodes: lines at the times of their writes, and panics.

use crate::project::Project;
use crate::test_program::meta_of_page;

/// A store whose fifteenth read logs a traceback. With the bug `stale`, that read also returns nothing. With
/// the bug `writer`, the thread that applies writes ends at the twentieth.
const SERVER: &str = r#"
import itertools, queue, socket, sys, threading, traceback
values, reads, writes, bug = {}, 0, queue.Queue(), sys.argv[2]

def answer(peer, body):
    with peer:
        peer.sendall(f"HTTP/1.0 200 OK\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())

def apply_writes():
    for count in itertools.count():
        peer, key, value = writes.get()
        assert bug != "writer" or count < 20, "the journal is full"
        values[key] = value
        answer(peer, "true")

threading.Thread(target=apply_writes).start()
server = socket.create_server((sys.argv[1], 7000))
while True:
    peer = server.accept()[0]
    words = peer.recv(4096).decode().split()
    if not words:
        peer.close()
        continue
    path = words[1].split("/")[1:]
    print("request for", words[1], flush=True)
    if words[0] == "PUT":
        writes.put((peer, *path))
        continue
    reads += 1
    body = values.get(path[0], "null")
    try:
        assert reads != 15, "cache miss"
    except AssertionError:
        traceback.print_exc()
        body = "null" if bug == "stale" else body
    answer(peer, body)
"#;
const TEST: &str =
    "test app.toml --on sim --seed 1 --rate 40 --keys 1 --concurrency 1 --time-limit 2s --nemesis none";

fn store() -> Project {
    let project = Project::votes(
        r#"name = "app"
        nodes = 1
        settings.bug = "none"
        guarantees = { atomic = "linearizable", faults = ["pause"] }
        [[process]]
        name = "server"
        start = ["python3", "-S", "store.py", "{{ ip }}", "{{ settings.bug }}"]
        ports.client = 7000
        [client]
        driver = "http"
        write.request = "PUT /{{ key }}/{{ value }}"
        read.request = "GET /{{ key }}""#,
    );
    project.write("store.py", SERVER);
    project
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_traceback_of_a_living_process_is_shown_within_the_operation_that_it_has_spoilt() {
    let project = store();
    let printed = project.expect(1, &format!("{TEST} --set bug=stale")).out;
    let traceback = ["    Traceback (most recent call last):\n", "    AssertionError: cache miss\n"];
    assert!(traceback.iter().all(|line| printed.contains(line)), "{printed}");

    let meta = meta_of_page(&project.read("store/latest/report.html"));
    let rows = meta["anomalies"][0]["logs"].as_array().expect("the anomaly has logs");
    let texts: Vec<&str> = rows.iter().filter_map(|row| row["text"].as_str()).collect();
    let [.., call, request, panic, result] = texts[..] else { panic!("{texts:?}") };
    assert!(call.contains(" read ") && request.starts_with("request for") && result.ends_with("ok nil"));
    assert_eq!(panic, "AssertionError: cache miss");
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_valid_run_names_a_traceback_in_one_line() {
    let printed = store().expect(0, TEST).out;
    assert_eq!(printed.matches("cache miss").count(), 1, "{printed}");
    assert!(printed.contains("\nlogs:       n1 logged a traceback at "), "{printed}");
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn writes_that_never_succeed_again_quote_the_thread_that_has_ended() {
    let project = store();
    project.expect(1, &format!("{TEST} --set bug=writer"));
    let reports = project.reports();
    let story = reports["the system recovers"]["anomalies"][0]["story"].as_str().expect("it has a story");
    assert!(story.contains("in apply_writes") && story.contains("the journal is full"), "{story}");
}
