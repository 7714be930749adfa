//! Python programs in virtual time.

use crate::virtual_time::Supervisor;
use crate::virtual_time::{Clocks, Output, Program, State, abandon_on};
use history::Rng;

const SECOND: u64 = 1_000_000_000;

/// Runs a program to its end. Returns its output, the virtual seconds that it took, and whether it was exact.
fn run(seed: u64, code: &str) -> (String, u64, bool) {
    let data = tempfile::tempdir().unwrap();
    let code =
        format!("import ctypes, fcntl, os, random, select, signal, subprocess, threading, time\n{code}");
    let ending = run_command(seed, &["/usr/bin/python3", "-u", "-c", &code], data.path());
    (ending.text, ending.seconds, ending.inexact.is_none() && ending.differences.is_empty())
}

#[derive(Debug, PartialEq, Eq)]
pub struct Ending {
    pub text: String,
    pub seconds: u64,
    pub inexact: Option<String>,
    pub differences: std::collections::BTreeSet<String>,
}

pub fn run_command(seed: u64, command: &[&str], data: &std::path::Path) -> Ending {
    let command = command.iter().map(Into::into).collect();
    let mut supervisor = Supervisor::new().unwrap();
    let program = Program { command, data: data.to_owned(), pid: 300, ..Program::default() };
    let mut sandbox = supervisor.spawn(&program, &Rng::new(seed)).unwrap();
    let mut output = Output::default();
    let mut clocks = Clocks { monotonic: SECOND, wall_offset: 1_000_000 * SECOND };
    while let State::Waiting(until) = sandbox.run(clocks, &mut output).unwrap() {
        assert!(until < 100_000 * SECOND, "it waits for ever: {}", String::from_utf8_lossy(&output.errors));
        clocks.monotonic = until;
    }
    let text = String::from_utf8([output.data, output.errors].concat()).unwrap();
    Ending {
        text: text.trim_end().to_owned(),
        seconds: clocks.monotonic / SECOND - 1,
        inexact: sandbox.inexact().or(supervisor.inexact()),
        differences: sandbox.take_differences(),
    }
}

#[test]
#[ignore = "real: needs ptrace and namespaces"]
fn only_an_abandoned_sandbox_fails_while_its_program_computes() {
    let data = tempfile::tempdir().unwrap();
    let count = "n=0; while [ $n -lt 500000 ]; do n=$((n + 1)); done";
    let command = ["/bin/sh", "-c", count].map(Into::into).to_vec();
    let program = Program { command, data: data.path().to_owned(), pid: 300, ..Program::default() };
    let errors = [false, true].map(|is_abandoned| {
        let mut sandbox = Supervisor::new().unwrap().spawn(&program, &Rng::new(1)).unwrap();
        abandon_on(&is_abandoned.into(), || sandbox.run(Clocks::default(), &mut Output::default())).err()
    });
    assert_eq!(errors, [None, Some("it was interrupted".to_owned())]);
}

#[test]
#[ignore = "real: needs Python, ptrace and namespaces"]
fn each_way_to_wait_takes_virtual_time() {
    let timerfd = "c = ctypes.CDLL(None); fd = c.timerfd_create(1, 0); c.timerfd_settime(fd, 0, (ctypes.c_long * 4)(5, 0, 20, 0), 0)";
    let timer = "c = ctypes.CDLL(None); t = ctypes.c_void_p(); c.timer_create(1, 0, ctypes.byref(t))";
    for (code, expected, seconds) in [
        ("time.sleep(3600); print(int(time.time()), int(time.monotonic()))", "1003601 3601", 3600),
        ("print(threading.Event().wait(70), select.select([0], [], [], 2)[0])", "False []", 72),
        (
            "p, e = select.poll(), select.epoll(); p.register(0); e.register(0, 1); print(p.poll(2000), e.poll(3))",
            "[] []",
            5,
        ),
        ("print(subprocess.run('sleep 9; echo a | cat; exit 3', shell=True).returncode)", "a\n3", 9),
        ("p = subprocess.Popen(['sleep', '99']); time.sleep(2); p.kill(); print(p.wait())", "-9", 2),
        ("p = subprocess.Popen(['sleep', '99']); time.sleep(2); p.terminate(); print(p.wait())", "-15", 2),
        ("signal.signal(14, lambda *_: print('alarm')); signal.alarm(4); signal.pause()", "alarm", 4),
        ("signal.signal(14, lambda *_: os._exit(0)); signal.setitimer(0, 6); os.read(0, 1)", "", 6),
        (&format!("{timerfd}\nprint(os.read(fd, 8)[0], os.read(fd, 8)[0])"), "1 1", 25),
        (
            &format!("{timer}\nc.timer_settime(t, 0, (ctypes.c_long * 4)(0, 0, 8, 0), 0); time.sleep(99)"),
            "",
            8,
        ),
        // Loops that never wait.
        ("while time.monotonic() < 2: pass", "", 1),
        ("threading.Timer(2, os._exit, [0]).start()\nwhile True: select.select([0], [], [], 0)", "", 2),
        // Calls that sleep in the kernel.
        ("print(subprocess.getoutput('head -c 200000 /dev/zero | (sleep 0.02; wc -c)'))", "200000", 0),
        (
            "a, b = open('l', 'w'), open('l'); fcntl.flock(a, 2); threading.Timer(0.01, a.close).start(); print(fcntl.flock(b, 2))",
            "None",
            0,
        ),
        ("print(len(subprocess.getoutput('head -c 999999 /dev/zero')))", "999999", 0),
    ] {
        assert_eq!(run(1, code), (expected.to_owned(), seconds, true), "{code}");
    }
    assert_eq!(run(1, "print('x' * 3_000_000)").0.len(), 3_000_000);
}

#[test]
#[ignore = "real: needs Python, ptrace and namespaces"]
fn only_the_seed_decides_what_a_program_sees() {
    let machine = "print(os.getpid(), os.cpu_count(), os.listdir('/tmp'), os.getcwd(), id(object()), time.process_time(), os.times())
print([open('/proc/' + name).read() for name in ['self/stat', 'self/status', 'self/mountinfo', 'loadavg', 'meminfo']])";
    assert_eq!(
        run(1, machine).0.split_whitespace().take(3).collect::<Vec<_>>(),
        ["300", "1", "['tribunal-data']"]
    );
    assert_eq!(run(1, machine), run(1, machine));
    let threads = "go = threading.Event()
for n in range(9): threading.Thread(target=lambda n=n: (go.wait(), print(n))).start()
time.sleep(1); go.set()";
    let listing = "[os.mkdir(str(n).zfill(200)) for n in range(400)]; print([(int(it.name), it.inode()) for it in os.scandir()])";
    for code in [
        "print(random.random())",
        "print(open('/dev/urandom', 'rb').read(8))",
        "print(hash('a'))",
        threads,
        listing,
        "print(os.pread(os.open('/dev/random', 0), 8, 0))",
        "print(open('/proc/sys/kernel/random/uuid').read())",
    ] {
        assert_eq!(run(1, code), run(1, code), "{code}");
        assert_ne!(run(1, code), run(2, code), "{code}");
    }
}

#[test]
#[ignore = "real: needs Python, ptrace and namespaces"]
fn an_interpreter_that_spins_lets_its_other_threads_run() {
    let code =
        "done = []; threading.Timer(0.1, done.append, [1]).start()\nwhile not done: pass\nprint('done')";
    assert_eq!(run(1, code), ("done".to_owned(), 0, true));
}

#[test]
#[ignore = "real: needs Python, ptrace and namespaces"]
fn a_loop_that_never_waits_makes_few_rounds_but_sees_an_event_at_once() {
    let code = "\
reader, writer = os.pipe()
sent, rounds = [], 0
threading.Timer(100.003, lambda: (sent.append(time.monotonic()), os.write(writer, b'x'))).start()
while not select.select([reader], [], [], 0)[0]: rounds += 1
print(rounds < 10000, time.monotonic() - sent[0] < 0.001)";
    assert_eq!(run(1, code), ("True True".to_owned(), 100, true));
}

#[test]
#[ignore = "real: needs Python, ptrace and namespaces"]
fn a_loop_that_polls_between_pieces_of_work_is_not_held_up() {
    let code = "for _ in range(1400): select.select([], [], [], 0)\nprint('done')";
    assert_eq!(run(1, code), ("done".to_owned(), 1, true));
}

#[test]
#[ignore = "real: needs Python, ptrace and namespaces"]
fn two_readings_of_the_clock_are_never_equal() {
    let rises = "rises = lambda times: all(a < b for a, b in zip(times, times[1:]))
micros = lambda: time.monotonic_ns() // 1000";
    for code in [
        "print(rises([micros() for _ in range(3000)]))",
        "print(rises([int(time.time() * 1e6) for _ in range(3000)]))",
        // By the system call `gettimeofday`.
        "c, t = ctypes.CDLL(None), (ctypes.c_long * 2)(); print(rises([c.syscall(96, t, 0) or tuple(t) for _ in range(300)]))",
        "times, lock = [], threading.Lock()
def read():
    for _ in range(200):
        with lock: times.append(micros())
threads = [threading.Thread(target=read) for _ in range(3)]
[it.start() for it in threads]; [it.join() for it in threads]; print(rises(times))",
        "now = lambda: time.time_ns() // 1000
print(rises([now() for _ in range(50)] + [int(subprocess.getoutput('date +%s%6N')), now()]))",
        // A wait is not shortened by the readings before it.
        "last = [micros() for _ in range(50)][-1]; select.select([], [], [], 0.001); print(micros() - last >= 1000)",
    ] {
        assert_eq!(run(1, &format!("{rises}\n{code}")), ("True".to_owned(), 0, true), "{code}");
    }
    let many = "print([time.monotonic_ns() for _ in range(3000)][-1])";
    assert_eq!(run(1, many), run(1, many));
}
