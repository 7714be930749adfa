//! What a run leaves behind and what it reports if it is killed or cut off, or its store fails.

use super::Project;
use crate::test_program::{Finish, ProgramResult, processes_with, terminate, wait_until};
use linux::process::Process;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::fs;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

const PROGRAM: &str = env!("CARGO_BIN_EXE_tribunal");
/// Two nodes that only listen.
const IDLE: &str = r#"
name = "idle"
nodes = 2
[[process]]
name = "idle"
start = ["python3", "-u", "-m", "http.server", "--bind", "{{ ip }}", "{{ port.client }}"]
ports = { client = 7312 }
[[check]]
name = "no panic"
log = "PANIC"
"#;

/// Starts `up` with a shell script, in which `$0` is the program.
fn up(project: &Project, options: &str, script: &str) -> Child {
    let mut command = project.command(&format!("up app.toml {options} -- sh -c"));
    command
        .args([script, PROGRAM])
        .process_group(0)
        .stdout(Stdio::null())
        .spawn()
        .expect("the program starts")
}

fn kill_group(mut leader: Child) {
    killpg(Pid::from_raw(leader.id().cast_signed()), Signal::SIGKILL).expect("it leads a group");
    leader.wait().expect("it is our child");
}

/// Waits until a file of the project has a PID, and returns that process.
fn process_in(project: &Project, file: &str) -> Process {
    let read = || Process::of(fs::read_to_string(project.path(file)).ok()?.trim().parse().ok()?);
    wait_until(file, || read().is_some());
    read().expect("it keeps running")
}

/// Starts a daemon without parent, session and environment that ignores SIGTERM, and waits for the file `go`.
const DAEMON: &str = r#"(env -i setsid sh -c 'trap "" TERM; echo $$ >daemon; exec sleep 600' &)
    until test -e go; do sleep 0.1; done"#;

/// A fault whose injection does not end on the second node.
const ENDLESS: &str = r#"
[[fault]]
name = "maintenance"
inject = ["sh", "-c", "touch $0.flag; while test $0 = n2; do touch $0.flag; sleep 0.01; done", "{{ name }}"]
repair = ["rm", "{{ name }}.flag"]
"#;

fn flags(project: &Project) -> [bool; 2] {
    ["n1.flag", "n2.flag"].map(|flag| project.path(flag).exists())
}

/// Starts a run with a daemon, and waits until it is in the middle of an injection.
fn injecting(options: &str) -> (Project, Child, Process) {
    let project = Project::votes(&format!("{IDLE}{ENDLESS}"));
    let run = up(&project, options, &format!("$0 fault maintenance:all & {DAEMON}"));
    let daemon = process_in(&project, "daemon");
    wait_until("both nodes have the fault", || flags(&project) == [true, true]);
    (project, run, daemon)
}

#[test]
#[ignore = "real: needs namespaces and Python"]
fn a_kill_of_the_process_group_during_an_injection_leaves_neither_the_fault_nor_a_daemon() {
    let (project, run, daemon) = injecting("--on netns");
    kill_group(run);

    wait_until("the warden has ended", || processes_with(project.0.path(), " warden ").is_empty());
    assert_eq!(flags(&project), [false, false]);
    assert!(daemon.is_gone() && !project.path("store/latest/warden.log").exists());
}

#[test]
#[ignore = "real: needs Python"]
fn clean_removes_the_faults_and_daemons_of_a_run_without_a_warden() {
    let (project, run, daemon) = injecting("--on local");
    let is_warden = |child: &Process| {
        fs::read(format!("/proc/{}/cmdline", child.pid))
            .is_ok_and(|line| line.split(|it| *it == 0).nth(1) == Some(b"warden"))
    };
    let warden = linux::process::children(run.id()).into_iter().find(is_warden).unwrap();
    warden.signal(Signal::SIGKILL as i32).unwrap();
    wait_until("the warden is gone", || warden.is_gone());
    kill_group(run);
    assert_eq!((flags(&project), daemon.is_gone()), ([true, true], false));

    let cleaned = project.expect(0, "clean --docker-command no-such-engine");
    assert!(cleaned.out.contains("repaired the fault maintenance of n1"), "{}", cleaned.out);
    assert_eq!((flags(&project), daemon.is_gone()), ([false, false], true));
}

#[test]
#[ignore = "real: needs Python"]
fn up_ends_the_daemons_of_its_command_and_repairs_faults_that_were_not_healed() {
    let project = Project::votes(&format!("{IDLE}{ENDLESS}"));
    let mut run = up(&project, "--on local --no-heal", &format!("$0 fault maintenance:n1; {DAEMON}"));
    let daemon = process_in(&project, "daemon");
    assert_eq!(flags(&project), [true, false]);

    project.write("go", "");
    assert_eq!(run.wait().unwrap().code(), Some(0));
    assert_eq!((flags(&project), daemon.is_gone()), ([false, false], true));
}

#[test]
#[ignore = "real: needs Python"]
fn a_command_of_up_that_is_cut_off_has_not_passed_even_if_it_exits_with_0() {
    let script = "trap 'exit 0' INT TERM; echo $$ >suite; while :; do sleep 0.1; done";
    let interrupt = |run: &Child| killpg(Pid::from_raw(run.id().cast_signed()), Signal::SIGINT).unwrap();
    for end in [terminate as fn(&Child), interrupt] {
        let project = Project::votes(IDLE);
        let mut run = up(&project, "--on local", script);
        let suite = process_in(&project, "suite");
        end(&run);
        assert_eq!((run.wait().unwrap().code(), suite.is_gone()), (Some(2), true));
    }

    let project = Project::votes(IDLE);
    assert_eq!(up(&project, "--on local --time-limit 300ms", script).wait().unwrap().code(), Some(2));
}

#[test]
#[ignore = "real: needs Python"]
fn a_fault_is_installed_only_if_its_evidence_differs_from_that_without_it() {
    let faults = r#"
        [settings]
        unused = 1
        [[fault]]
        name = "typo"
        inject = ["sed", "-i", "s/readonly=0/readonly=1/", "state"]
        evidence = ["cat", "state"]
        [[fault]]
        name = "silent"
        inject = ["true"]
        evidence = ["test", "-e", "state"]
        [[fault]]
        name = "upgrade"
        restart_with = { unused = 2 }
        evidence = ["cat", "state"]
        [[fault]]
        name = "shared"
        inject = ["sed", "-i", "s/read_only=0/read_only=1/", "state"]
        evidence = ["sh", "-c", "seq 1000; cat state"]
        [[fault]]
        name = "by-status"
        inject = ["touch", "flag"]
        evidence = ["test", "-e", "flag"]
        [[fault]]
        name = "roll"
        restart_with = {}
        evidence = ["true"]"#;
    let project = Project::votes(&format!("{IDLE}{faults}"));
    project.write("state", "read_only=0\n");

    let script = "for name in typo silent upgrade:n1 shared:all shared:all by-status roll:n1; do
        $0 fault $name >>results; echo $? >>codes; done";
    up(&project, "--on local", script).wait().unwrap();
    let [codes, results] = ["codes", "results"].map(|name| project.read(name));
    assert_eq!(codes.replace('\n', " "), "2 2 2 0 0 0 0 ", "{results}");
    assert_eq!(results.matches("the same result as without the fault").count(), 3, "{results}");
}

/// A check that sees a violation once the file `sold` exists.
const OVERSOLD: &str = r#"
[[check]]
name = "nothing is oversold"
command = ["sh", "-c", "if test -e sold; then echo oversold by 3; touch seen; fi"]
"#;

/// Runs a shell script, in which `$0` is the program, with a store of 2 MiB.
fn with_small_store(project: &Project, script: &str) -> ProgramResult {
    let script = format!("mkdir store; mount -t tmpfs -o size=2m small store; {script}");
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-ec", &script, PROGRAM]).current_dir(project.0.path());
    command.env("TMPDIR", project.0.path()).env("TRIBUNAL_STORE", project.path("store"));
    command.result()
}

#[test]
#[ignore = "real: needs root and Python"]
fn a_sweep_reports_a_violation_that_its_store_has_no_room_for() {
    let check = r#"
        [[check]]
        name = "nothing is oversold"
        command = ["sh", "check.sh"]"#;
    let project = Project::votes(&format!("{IDLE}{check}"));
    let script = r#"grep -rq '"phase":"main"' store || exit 0; head -c 4M /dev/zero >store/filler 2>/dev/null; echo oversold"#;
    project.write("check.sh", script);

    let ended = with_small_store(
        &project,
        "$0 sweep app.toml --seeds 1-1 --no-swarm -- --on local --nemesis none --time-limit 2s -- true",
    );
    ended.assert_out(1, &["nothing is oversold"]);
}

#[test]
#[ignore = "real: needs root and Python"]
fn a_violation_is_reported_and_kept_if_the_store_fills_up_or_vanishes() {
    let fill = "head -c 4M /dev/zero >store/filler";
    let record_more =
        format!("{fill}; for round in $(seq 30); do $0 fault pause:n1; $0 fault heal; done; true");
    for damage in [&format!("{fill}; true"), &record_more, "rm -r store/*"] {
        let project = Project::votes(&format!("{IDLE}{OVERSOLD}"));
        let steps = format!("touch sold; until test -e seen; do sleep 0.1; done; {damage}");
        let up = format!("$0 up app.toml --on local -- sh -c '{steps}' $0");
        let script = format!("{up} || code=$?; cp -r store/latest/. stored || true; exit $code");
        let ended = with_small_store(&project, &script);
        ended.assert_out(1, &["oversold by 3"]);

        // If no event was lost, the room that the run has held back is enough for the rest.
        let rescued = ended.out.split("the whole history is in ").nth(1).and_then(|rest| rest.lines().next());
        assert!(rescued.is_some() || !ended.err.contains("history.jsonl"), "{}", ended.transcript());
        let copy = rescued.unwrap_or("stored");
        let checked = project.expect(1, &format!("check {copy}")).out;
        let digest = ended.out.lines().find(|line| line.starts_with("history:")).expect("it is printed");
        assert!(checked.contains("oversold by 3") && checked.contains(digest), "{checked}");
    }
}
