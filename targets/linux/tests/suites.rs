//! Runs tests of CPython and Go on the kernel and in a world. `suites.tsv` says why some pass only on the
//! kernel.
//!
//! If `TRIBUNAL_SUITES` names a directory, the compiled tests and the names of those that pass on the kernel
//! are kept there. `TRIBUNAL_PYTHON` names another interpreter that has its tests.
#![cfg(test)]
#![cfg(target_arch = "x86_64")]

use history::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{self, Sender};
use std::time::Duration;
use std::{env, fs};
use tribunal_linux::virtual_time::{Layout, Output, World};

const MODULES: &str = "\
    test_select test_poll test_epoll test_selectors test_fcntl test_mmap test_time test_posix test_os \
    test_signal test_socket test_threading test_subprocess test_asyncio.test_events \
    test_asyncio.test_sendfile test_asyncio.test_server test_asyncio.test_sock_lowlevel \
    test_asyncio.test_streams test_asyncio.test_subprocess test_asyncio.test_unix_events";
const PACKAGES: &str = "net os os/signal sync time";
const ENVIRONMENT: [(&str, &str); 3] =
    [("PATH", "/usr/bin:/bin:/usr/sbin:/sbin"), ("LANG", "C.UTF-8"), ("HOME", "/tmp")];
/// A test hangs if it prints nothing for so long, in real or in virtual time.
const PATIENCE: Duration = Duration::from_secs(120);

/// A module or a package, which reports its tests as `go test -v` does.
struct Part {
    name: &'static str,
    command: Vec<String>,
    /// Returns the further arguments with which it runs only these tests.
    select: fn(Vec<String>) -> Vec<String>,
}

fn output_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// What a run has reported.
#[derive(Default)]
struct Report {
    passed: BTreeSet<String>,
    /// The output of each test that has failed, has skipped itself, or was running when the output ended.
    others: BTreeMap<String, String>,
}

impl Report {
    fn parse(output: &str) -> Report {
        let mut report = Report::default();
        let mut current = None;
        for line in output.lines() {
            match line.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>()[..] {
                ["===", "RUN" | "CONT" | "NAME", name] => current = name.split('/').next(),
                // Go puts parallel tests off until the others have run.
                ["===", word @ "PAUSE", name] | ["---", word @ "PASS:", name, ..] if !name.contains('/') => {
                    report.others.remove(name);
                    if word == "PASS:" {
                        report.passed.insert(name.to_owned());
                    }
                    current = None;
                }
                _ => {}
            }
            if let Some(name) = current {
                report.others.entry(name.to_owned()).or_default().extend([line, "\n"]);
            }
        }
        report
    }
}

/// Returns the tests that pass on the kernel, in namespaces in which they reach no service and have no power
/// over the machine.
fn passing_on_kernel(part: &Part, kept: &Path) -> BTreeSet<String> {
    let list = kept.join(part.name.replace('/', "-") + ".passed");
    if let Ok(names) = fs::read_to_string(&list) {
        return names.lines().map(str::to_owned).collect();
    }

    let namespaces = "--map-root-user --net --uts --ipc --pid --mount-proc --kill-child";
    // The shell stays, because the first process of a namespace ignores signals. As in a world, the user is
    // not root.
    let script = r#"ip link set lo up && hostname localhost && mount -t tmpfs none /run &&
        unshare --map-user=65534 --map-group=65534 "$@"; exit"#;
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new("setsid");
    command.arg("unshare").args(namespaces.split(' ')).args(["sh", "-c", script, "sh"]).args(&part.command);
    let output = command.env_clear().envs(ENVIRONMENT).current_dir(&directory).output().unwrap();

    let passed = Report::parse(&String::from_utf8_lossy(&output.stdout)).passed;
    assert!(!passed.is_empty(), "{}: {output:?}", part.name);
    fs::write(list, passed.iter().flat_map(|name| [name, "\n"]).collect::<String>()).unwrap();
    passed
}

/// Runs a command in a world, and sends what it prints, until it ends or the receiver is gone.
fn simulate(command: &[String], printed: &Sender<Vec<u8>>) {
    let directory = tempfile::tempdir().unwrap();
    let layout = Layout {
        run: directory.path().to_owned(),
        program: "/bin/sh".into(),
        visible: command.iter().map(PathBuf::from).filter(|path| path.is_absolute()).collect(),
        controller_environment: ENVIRONMENT.map(|(name, value)| (name.into(), value.into())).to_vec(),
        epoch: 1_893_456_000_000_000_000,
        ..Layout::default()
    };
    let mut world = World::start(layout, command.iter().map(Into::into).collect(), Rng::new(1)).unwrap();

    let mut deadline = PATIENCE;
    while world.elapsed() < deadline {
        let mut output = Output::default();
        let state = world.advance(&mut output);
        if !output.data.is_empty() {
            deadline = world.elapsed() + PATIENCE;
        }
        if printed.send(output.data).is_err() || state != Ok(None) {
            let errors = String::from_utf8_lossy(&output.errors);
            let _gone = printed.send(format!("\n{errors}{state:?}").into());
            return;
        }
    }
}

/// Returns what a command prints in a world. That runs in another thread, in case the supervisor itself
/// hangs.
fn in_world(command: Vec<String>) -> String {
    let (sender, printed) = mpsc::channel();
    std::thread::spawn(move || simulate(&command, &sender));

    let mut output = Vec::new();
    let mut last = std::time::Instant::now();
    while let Some(bytes) = printed.recv_timeout(PATIENCE).ok().filter(|_| last.elapsed() < PATIENCE) {
        if !bytes.is_empty() {
            last = std::time::Instant::now();
        }
        output.extend(bytes);
    }
    String::from_utf8_lossy(&output).into_owned()
}

/// Returns the output of those tests that do not pass in a world. After one that hangs or crashes, a new
/// world runs the rest.
fn failing_in_world(part: &Part, mut tests: BTreeSet<String>) -> BTreeMap<String, String> {
    let mut failing = BTreeMap::new();
    while !tests.is_empty() {
        let output = in_world([part.command.clone(), (part.select)(Vec::from_iter(tests.clone()))].concat());
        let report = Report::parse(&output);
        let before = tests.len();
        tests.retain(|name| !report.passed.contains(name));
        failing.extend(report.others.into_iter().filter(|(name, _)| tests.remove(name)));
        if tests.len() == before {
            failing.extend(std::mem::take(&mut tests).into_iter().map(|name| (name, output.clone())));
        }
    }
    failing
}

fn compare(names: &'static str, at_least: usize, prepare: impl Fn(&'static str, &Path) -> Part) {
    let directory = tempfile::tempdir().unwrap();
    let kept = env::var_os("TRIBUNAL_SUITES").map_or(directory.path().to_owned(), PathBuf::from);

    let mut total = 0;
    let mut differing = 0;
    let mut unexplained = Vec::new();
    for part in names.split(' ').map(|name| prepare(name, &kept)) {
        let tests = passing_on_kernel(&part, &kept);
        let count = tests.len();
        let failing = failing_in_world(&part, tests);
        println!("{}: {} of {count}", part.name, count - failing.len());
        (total, differing) = (total + count, differing + failing.len());

        for (name, output) in failing {
            if !include_str!("suites.tsv").contains(&format!("\n{}\t{name}\t", part.name)) {
                println!("{output}");
                unexplained.push(name);
            }
        }
    }

    println!("{} of {total} tests that pass on the kernel pass in a world", total - differing);
    assert!(unexplained.is_empty(), "suites.tsv has no reason for {unexplained:?}");
    assert!(total >= at_least && differing * 200 <= total);
}

#[test]
#[ignore = "soak: needs the tests of CPython"]
fn soak_the_tests_of_cpython_pass_in_a_world() {
    let python = env::var("TRIBUNAL_PYTHON").unwrap_or("/opt/tribunal-python/usr/bin/python3".to_owned());
    let runner = Path::new("tests/programs/cpython.py").canonicalize().unwrap().display().to_string();
    compare(MODULES, 2_000, |name, _| Part {
        name,
        command: vec![python.clone(), runner.clone(), name.to_owned()],
        select: |tests| tests,
    });
}

#[test]
#[ignore = "soak: needs Go"]
fn soak_the_tests_of_go_pass_in_a_world() {
    let root = output_of(Command::new("go").args(["env", "GOROOT"]));
    compare(PACKAGES, 600, |name, kept| {
        let program = kept.join(name.replace('/', "-")).display().to_string();
        if !Path::new(&program).exists() {
            let arguments = ["test", "-vet=off", "-c", "-o", &program, name];
            output_of(Command::new("go").args(arguments).env("CGO_ENABLED", "0"));
        }

        // With one test at a time, the last that has begun is the one that hangs.
        let source = format!("{}/src/{name}", root.trim());
        let command = ["/usr/bin/env", "-C", &source, &program, "-test.short", "-test.v", "-test.parallel=1"];
        let select = |tests: Vec<String>| vec![format!("-test.run=^({})$", tests.join("|"))];
        Part { name, command: command.map(str::to_owned).to_vec(), select }
    });
}

#[test]
fn a_report_has_the_tests_that_failed_or_hung_but_not_those_that_were_put_off() {
    let report = Report::parse(
        "=== RUN   Good\n--- PASS: Good (0.00s)\n=== RUN   Later\n=== PAUSE Later\n=== RUN   Bad\n=== RUN   Bad/part\n\
         --- FAIL: Bad (0.00s)\n    --- PASS: Bad/part (0.00s)\n=== RUN   Hung\n",
    );
    assert_eq!(Vec::from_iter(&report.passed), ["Good"]);
    assert_eq!(Vec::from_iter(report.others.keys()), ["Bad", "Hung"]);
}
