//! Container engines that run containers on another machine. The process ids that they report belong to
//! unrelated processes here, which must not be touched.

use crate::test_program::{ProgramResult, install_script, run};
use linux::cgroup::{AppliedLimit, Limit};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::thread::sleep;
use std::time::Duration;
use tempfile::TempDir;

/// A process that has nothing to do with containers.
struct Bystander(Child);

impl Bystander {
    fn start() -> Bystander {
        let bystander = Bystander(Command::new("sleep").arg("600").spawn().expect("there is sleep"));
        while !bystander.status().contains("Name:\tsleep\n") || !bystander.status().contains("State:\tS") {
            sleep(Duration::from_millis(5));
        }
        sleep(Duration::from_millis(50));
        bystander
    }

    fn status(&self) -> String {
        fs::read_to_string(format!("/proc/{}/status", self.0.id())).unwrap_or_default()
    }

    /// Returns its state and its number of context switches, which a signal or a tracer would change.
    fn trace(&self) -> String {
        let fields = ["State:", "TracerPid:", "SigPnd:", "ShdPnd:", "voluntary_ctxt", "nonvoluntary_ctxt"];
        let status = self.status();
        let lines = status.lines().filter(|line| fields.iter().any(|name| line.starts_with(name)));
        lines.map(|line| format!("{line}\n")).collect()
    }
}

impl Drop for Bystander {
    fn drop(&mut self) {
        let _gone = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// A mock container engine that logs requests and reports the bystander as the process of every container.
struct MockEngine {
    place: TempDir,
}

impl MockEngine {
    /// Creates an engine with additional cases in its script.
    fn new(bystander: &Bystander, cases: &str) -> MockEngine {
        let mock = MockEngine { place: TempDir::new().expect("there is a temporary directory") };
        let kernel = |file| fs::read_to_string(format!("/proc/sys/kernel/{file}")).expect("there is /proc");
        let machine = format!("{} {}", kernel("hostname").trim(), kernel("osrelease").trim());
        let log = mock.log();
        let pid = bystander.0.id();
        let script = format!(
            r#"#!/bin/sh
echo "$*" >> {log}
case "$*" in
{cases}
version*) echo 28.2.2 ;;
info*) echo {machine} ;;
inspect*)
    for name; do :; done
    id=$(printf %s "$name" | cksum | cut -d ' ' -f 1)
    printf '[{{"Id": "%064d", "Name": "/%s", "State": {{"Running": true, "Pid": {pid}}}, ' "$id" "$name"
    echo '"NetworkSettings": {{"Networks": {{"a": {{"IPAddress": "10.85.0.2"}}}}}}}}]' ;;
esac
"#,
            log = log.display()
        );
        install_script(&script, &mock.command());
        mock
    }

    fn command(&self) -> PathBuf {
        self.place.path().join("engine")
    }

    fn log(&self) -> PathBuf {
        self.place.path().join("log")
    }

    /// Runs the program with this engine.
    fn run(&self, args: &[&str], store: &Path) -> ProgramResult {
        let command = self.command();
        let command = ["--docker-command", command.to_str().expect("temporary paths are text")];
        run(&[args, &command].concat(), store)
    }

    /// Returns the logged requests that change something.
    fn changes(&self) -> Vec<String> {
        let log = fs::read_to_string(self.log()).unwrap_or_default();
        let queries = ["version", "info", "inspect", "ps", "network ls", "images"];
        log.lines()
            .filter(|line| !queries.iter().any(|query| line.starts_with(query)))
            .map(str::to_owned)
            .collect()
    }
}

#[test]
#[ignore = "real: needs root"]
fn containers_on_another_machine_are_refused_without_touching_local_processes() {
    let store = TempDir::new().expect("there is a temporary directory");
    let bystander = Bystander::start();
    let mock = MockEngine::new(&bystander, "");
    let before = bystander.trace();
    let kinds = "partition,kill,pause,packets,clock,pressure";
    let args = ["test", "raft", "--on", "docker", "--containers", "a,b,c", "--time-limit", "5s"];
    let refused = mock.run(&[&args[..], &["--nemesis", kinds]].concat(), store.path());
    refused.assert_code(255);
    let pid = format!("process {}", bystander.0.id());
    for words in [pid.as_str(), "outside of the container", "DOCKER_HOST", "No process was touched", " pause"]
    {
        assert!(refused.err.contains(words), "{words}: {}", refused.transcript());
    }
    assert_eq!(bystander.trace(), before);
    assert_eq!(mock.changes(), Vec::<String>::new());
}

#[test]
#[ignore = "real: needs root"]
fn the_doctor_detects_an_engine_on_another_machine() {
    let store = TempDir::new().expect("there is a temporary directory");
    let bystander = Bystander::start();
    let before = bystander.trace();
    let running = MockEngine::new(&bystander, "ps*) echo abc ;;");
    let idle = MockEngine::new(&bystander, "info*) echo docker-desktop 6.6.12-linuxkit ;;");
    for (mock, words) in [(running, "outside of the container"), (idle, "the machine docker-desktop")] {
        mock.run(&["doctor", "--on", "docker"], store.path()).assert_out(2, &["cannot be used", words]);
    }
    assert_eq!(bystander.trace(), before);
}

#[test]
#[ignore = "real: needs root"]
fn created_containers_on_another_machine_are_removed_without_touching_local_processes() {
    let store = TempDir::new().expect("there is a temporary directory");
    let bystander = Bystander::start();
    let mock = MockEngine::new(&bystander, "import*) cat > /dev/null ;;\nrun*) exec sleep 30 ;;");
    // A minimal ELF header for an image that is never used.
    let program = mock.place.path().join("static");
    let mut elf = vec![0; 64];
    elf[..7].copy_from_slice(b"\x7fELF\x02\x01\x01");
    fs::write(&program, elf).expect("it can be written");
    let before = bystander.trace();
    let program = program.to_str().expect("temporary paths are text");
    let args = ["test", "raft", "--on", "docker", "--static-binary", program, "--nemesis", "kill,pause"];
    mock.run(&args, store.path()).assert_err(255, &["outside of the container"]);
    assert_eq!(bystander.trace(), before);
    assert!(mock.changes().iter().any(|change| change.starts_with("rm --force")), "{:?}", mock.changes());
}

#[test]
#[ignore = "real: needs root"]
fn clean_does_not_thaw_processes_outside_of_the_container() {
    let store = TempDir::new().expect("there is a temporary directory");
    let bystander = Bystander::start();
    let group = format!("frozen-by-its-user-{}", std::process::id());
    let mut frozen =
        AppliedLimit::in_new_group(&group, &[bystander.0.id()], Limit::Freeze).expect("root can freeze it");
    let left = format!("tribunal-{}-1-1-n1", u32::MAX);
    // The container is listed until it is removed.
    let mock =
        MockEngine::new(&bystander, &format!("ps*) grep -q '^rm ' \"${{0%engine}}log\" || echo {left} ;;"));
    let cleaned = mock.run(&["clean"], store.path());
    assert!(cleaned.out.contains(&format!("removed {left}")), "{}", cleaned.transcript());
    assert!(frozen.stats().expect("the group is there").frozen, "it stays frozen");
    frozen.release().expect("it is ours");
}
