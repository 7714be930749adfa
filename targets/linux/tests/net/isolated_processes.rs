//! Processes in their own namespaces.

use crate::KILLED_CONTROLLER;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;
use tiers::wait_until;
use tribunal_linux::net::{IsolatedProcess, Namespace, VirtualNetwork};
use tribunal_linux::process;

fn shell(script: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script]).stdin(Stdio::null()).stderr(Stdio::null());
    command
}

/// Runs a script to its end in its own namespaces.
fn run(script: &str) -> ExitStatus {
    let network = Namespace::create().unwrap();
    let command = shell(script);
    thread::spawn(move || IsolatedProcess::start(command, "n7", &network).unwrap().wait().unwrap())
        .join()
        .unwrap()
}

/// Returns how many processes have this argument on their command line.
fn running(what: &str) -> usize {
    let says = |entry: &fs::DirEntry| {
        let line = fs::read(entry.path().join("cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&line).split('\0').any(|word| word == what)
    };
    fs::read_dir("/proc").unwrap().flatten().filter(says).count()
}

pub fn own_namespaces() {
    let place = tempfile::tempdir().unwrap();
    let out = place.path().join("out");
    let network = VirtualNetwork::build(1, 7).unwrap();
    let script = "cat /proc/sys/kernel/hostname; echo $$; ls -d /proc/[0-9]* | wc -l; grep -c eth0 /proc/net/dev; \
                  cat /proc/1/comm; grep CapEff /proc/self/status; id -u";
    let mut command = shell(script);
    command.stdout(fs::File::create(&out).unwrap());
    let here = fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    thread::scope(|scope| {
        let network = &network.machines()[0].network;
        scope.spawn(move || {
            assert!(IsolatedProcess::start(command, "n7", network).unwrap().wait().unwrap().success())
        });
    });
    let output = fs::read_to_string(&out).unwrap();
    let output: Vec<&str> = output.lines().collect();
    assert_eq!((output[0], output[1], output[3], output[4]), ("n7", "2", "1", "first"), "{output:?}");
    assert!(output[2].parse::<usize>().unwrap() <= 5, "it sees only its own processes: {output:?}");
    assert_eq!(output[6], crate::user().to_string());
    if crate::user() != 0 {
        assert!(
            output[5].ends_with("0000000000000000"),
            "an ordinary user's node has no capabilities: {output:?}"
        );
    }
    assert_eq!(fs::read_to_string("/proc/sys/kernel/hostname").unwrap(), here);
}

pub fn ends() {
    assert_eq!(run("exit 7").code(), Some(7));
    assert_eq!(run("kill -SEGV $$").signal(), Some(11));
    assert_eq!(run("kill -KILL $$").signal(), Some(9));
    // Orphans are killed when the program ends.
    assert_eq!(run(&format!("sleep {} & exit 0", own_sleep())).code(), Some(0));
    wait_until(|| running(&own_sleep()) == 0);
    let network = Namespace::create().unwrap();
    let missing = || IsolatedProcess::start(Command::new("/no/such/program"), "n7", &network).map(|_| ());
    let error = thread::scope(|scope| scope.spawn(missing).join()).unwrap().unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::NotFound);
}

pub fn kill() {
    let (sender, first) = mpsc::channel();
    let cell = thread::spawn(move || {
        let network = Namespace::create().unwrap();
        let script = format!("setsid sleep {0} & sleep {0} & sleep {0}", own_sleep());
        let mut cell = IsolatedProcess::start(shell(&script), "n7", &network).unwrap();
        sender.send(cell.id()).unwrap();
        cell.wait().unwrap()
    });
    wait_until(|| running(&own_sleep()) == 3);
    let first = first.recv().unwrap().to_string();
    assert!(Command::new("/bin/kill").args(["-KILL", &first]).status().unwrap().success());
    assert_eq!(cell.join().unwrap().signal(), Some(9));
    assert_eq!(running(&own_sleep()), 0, "every process has ended before the init is reaped");
}

pub fn kill_from_its_thread() {
    let killed = thread::spawn(|| {
        let network = Namespace::create().unwrap();
        let script = format!("sleep {}; exit", own_sleep());
        let mut cell = IsolatedProcess::start(shell(&script), "n7", &network).unwrap();
        process::signal_all(cell.id(), 9).expect("the thread should see the process that it started");
        cell.wait().unwrap()
    });
    assert_eq!(killed.join().unwrap().signal(), Some(9));
    assert_eq!(running(&own_sleep()), 0);
}

pub fn thread() {
    let start = || {
        let network = Namespace::create().unwrap();
        let script = format!("sleep {}; exit", own_sleep());
        let cell = IsolatedProcess::start(shell(&script), "n7", &network).unwrap();
        wait_until(|| running(&own_sleep()) == 1);
        cell
    };
    let mut cell = thread::spawn(start).join().unwrap();
    assert_eq!(cell.wait().unwrap().signal(), Some(9));
    assert_eq!(running(&own_sleep()), 0);
}

pub fn controller() {
    let place = tempfile::tempdir().unwrap();
    let mut controller = Command::new(std::env::current_exe().unwrap());
    let mut controller = controller.env(KILLED_CONTROLLER, place.path()).spawn().unwrap();
    wait_until(|| place.path().join("up").exists());
    wait_until(|| running(&sleep_of(controller.id())) == 3);
    controller.kill().unwrap();
    controller.wait().unwrap();
    wait_until(|| running(&sleep_of(controller.id())) == 0);
}

/// Returns the argument of `sleep` by which the processes of this controller differ from those of other
/// tests.
fn sleep_of(controller: u32) -> String {
    format!("97534.{controller}")
}

/// Returns that argument for the processes that this test starts.
fn own_sleep() -> String {
    sleep_of(std::process::id())
}

/// Runs in the subprocess that the test before starts and kills.
pub fn wait_to_be_killed(directory: &Path) {
    let mut network = VirtualNetwork::build(3, 7).unwrap();
    let pairs = network.pairs();
    network.cut(&pairs).unwrap();
    let seconds = own_sleep();
    thread::scope(|scope| {
        for machine in network.machines() {
            scope.spawn(|| {
                IsolatedProcess::start(shell(&format!("exec setsid sleep {seconds}")), "n7", &machine.network)
                    .unwrap()
                    .wait()
            });
        }
        wait_until(|| running(&seconds) == 3);
        fs::write(directory.join("up"), "").unwrap();
        thread::sleep(Duration::from_secs(60));
    });
}
