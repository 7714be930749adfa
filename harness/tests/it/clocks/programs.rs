//! Clock faults under programs of a user: a node has one time of day, for its waits and for the programs that
//! it starts.

use crate::project::Project;
use std::fs;

const DEFINITION: &str = r#"
name = "clocks"
nodes = 1
[[process]]
name = "clocks"
start = ["python3", "node.py", "{{ ip }}", "{{ port.client }}"]
ports = { client = 7000 }
[[check]]
name = "no mistake"
log = "Traceback"
"#;

/// Runs `work.py` once its clock is wrong. The kernel stamps files with the true time.
const NODE: &str = r#"
import ctypes, os, socket, subprocess, sys, threading, time
libc = ctypes.CDLL(None)
def error():
    with open("stamp", "w") as file: file.write("."); file.flush(); return time.time() - os.fstat(file.fileno()).st_mtime
def wait_for(condition):
    while not condition(): time.sleep(0.02)
def note(*words):
    with open("notes", "a") as file: print(*words, file=file)
def timespec(seconds): return (ctypes.c_long * 2)(int(seconds), int(seconds % 1 * 1e9))
server = socket.create_server((sys.argv[1], int(sys.argv[2])))
threading.Thread(target=lambda: [server.accept()[0].close() for _ in range(10**6)]).start()
wait_for(lambda: abs(error()) > 1000)
exec(open("work.py").read())
"#;

/// Notes for each way to wait whether it has ended at its deadline or later, and whether the clock was still
/// wrong then.
const WAITS: &str = r#"
semaphore, condition, mutex = (ctypes.create_string_buffer(64) for _ in range(3))
libc.sem_init(semaphore, 0, 0)
libc.pthread_mutex_lock(mutex)
def signalled(end):
    while libc.pthread_cond_timedwait(condition, mutex, end) == 0: pass
for name, wait in [
    ("semaphore", lambda end: libc.sem_timedwait(semaphore, end)),
    ("condition", signalled),
    ("sleep", lambda end: libc.clock_nanosleep(0, 1, end, None)),
]:
    end = time.time() + 0.2
    wait(timespec(end))
    note(name, time.time() >= end - 1e-6, abs(error()) > 1000)
threading.Timer(0.1, libc.sem_post, [semaphore]).start()
note("posted", libc.sem_timedwait(semaphore, timespec(time.time() + 600)) == 0, abs(error()) > 1000)
"#;

/// Starts a program through a shell, which reads its clock during the fault and after the repair.
const PROGRAMS: &str = r#"
child = subprocess.Popen("while read line; do date +%s; done | cat", shell=True, stdin=-1, stdout=-1, text=True, bufsize=1)
lasting = subprocess.Popen([sys.executable, "-uc", "import time\nwhile input(): print(time.time())"], stdin=-1, stdout=-1, text=True, bufsize=1)
def compare():
    for program in child, lasting:
        print("?", file=program.stdin)
        note(abs(float(program.stdout.readline()) - time.time()) < 1000, abs(error()) > 1000)
compare()
wait_for(lambda: abs(error()) < 1000)
time.sleep(0.5)
compare()
"#;

/// Runs this work under a jump of the clock and its repair, and returns its notes.
fn notes(work: &str, jump_ms: i64) -> String {
    let project = Project::with(&[("clocks.toml", DEFINITION), ("node.py", NODE), ("work.py", work)]);
    let plan = format!(
        r#"[["0.2s", {{"clock": {{"of": "all", "jump_ms": {jump_ms}, "rate_ppm": 1000000}}}}], ["5s", {{"repair": "clock"}}]]"#
    );
    project.write("plan.json", &plan);

    let test = "test clocks.toml --on netns --plan plan.json --time-limit 8s --workload none";
    let ended = project.run(test);
    fs::read_to_string(project.path("notes")).unwrap_or_else(|_| panic!("{}", ended.transcript()))
}

#[test]
#[ignore = "real: needs root and Python"]
fn a_wait_for_a_time_of_day_ends_when_the_changed_clock_shows_it() {
    for jump_ms in [-3_600_000, 3_600_000] {
        let expected = "semaphore True True\ncondition True True\nsleep True True\nposted True True\n";
        assert_eq!(notes(WAITS, jump_ms), expected, "after a jump by {jump_ms} ms");
    }
}

#[test]
#[ignore = "real: needs root and Python"]
fn a_program_that_starts_during_a_fault_has_the_clock_of_its_node_also_after_the_repair() {
    assert_eq!(notes(PROGRAMS, -3_600_000), "True True\nTrue True\nTrue False\nTrue False\n");
}
