//! Runs in virtual machines: the same seed gives the same history, also for real systems.

use crate::test_program::{Finish, ProgramResult, run, tribunal, wait_at_most};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::fs;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// Where `.ci/tools soak` unpacks a kernel.
const UNPACKED: &str = "/opt/tribunal-kernel/boot";

/// Returns the kernel to boot.
pub fn kernel() -> String {
    let named = std::env::var("TRIBUNAL_KERNEL").ok().filter(|file| !file.is_empty());
    let unpacked = || {
        let files = [UNPACKED, "/boot"].into_iter().filter_map(|folder| fs::read_dir(folder).ok()).flatten();
        let mut files = files.flatten().map(|file| file.path());
        files.find(|path| path.to_str().is_some_and(|path| path.contains("/vmlinuz-")))
    };
    named.or_else(|| Some(unpacked()?.to_str()?.to_owned())).expect("there is a kernel: see .ci/tools")
}

/// Returns the command of a short test in a machine.
fn test_in_machine(system: &str, seed: &str, kernel: &str, store: &Path) -> Command {
    let args = ["test", system, "--on", "vm", "--kernel", kernel, "--seed", seed, "--nodes", "3"];
    let rest = ["--time-limit", "3s", "--nemesis", "kill,pause", "--nemesis-interval", "1s"];
    tribunal(&[&args[..], &rest].concat(), store)
}

/// Runs a short test in a machine. Returns its result and the run directory.
fn run_in_machine(system: &str, seed: &str, kernel: &str, store: &Path) -> (ProgramResult, PathBuf) {
    finish(&mut test_in_machine(system, seed, kernel, store), store)
}

fn finish(test: &mut Command, store: &Path) -> (ProgramResult, PathBuf) {
    let ended = test.result();
    ended.assert_code(0);
    let directory = store.join("latest").canonicalize().expect("the run was recorded");
    (ended, directory)
}

fn history(run: &Path) -> String {
    fs::read_to_string(run.join("history.jsonl")).expect("it was recorded")
}

#[test]
#[ignore = "soak: needs QEMU and a kernel"]
fn soak_a_short_run_in_a_machine_is_replayed_exactly() {
    let kernel = kernel();
    let store = TempDir::new().unwrap();
    let args = ["test", "raft", "--on", "vm", "--kernel", &kernel, "--seed", "1", "--nodes", "1"];
    let short = ["--nemesis", "none", "--time-limit", "1s", "--rate", "30"];
    let (_, first) = finish(&mut tribunal(&[&args[..], &short].concat(), store.path()), store.path());
    let (_, second) = finish(&mut tribunal(&["replay", first.to_str().unwrap()], store.path()), store.path());
    assert!(first != second && history(&first) == history(&second), "{first:?} {second:?}");
}

#[test]
#[ignore = "soak: runs virtual machines for a long time"]
fn soak_a_seed_repeats_a_run_of_the_reference_node_exactly() {
    let kernel = kernel();
    let store = TempDir::new().unwrap();
    let (first, first_run) = run_in_machine("raft", "1", &kernel, store.path());
    assert!(first.out.contains("reproduce:  tribunal test raft --on vm --seed 1"), "{}", first.transcript());
    let replayed = run(&["replay", first_run.to_str().unwrap()], store.path());
    assert!(replayed.out.contains("the history is the same, event for event"), "{}", replayed.transcript());
    let second_run = store.path().join("latest").canonicalize().unwrap();
    assert!(first_run != second_run && history(&first_run) == history(&second_run));
    let (_, other_run) = run_in_machine("raft", "2", &kernel, store.path());
    assert_ne!(history(&first_run), history(&other_run));
}

#[test]
#[ignore = "soak: runs virtual machines for a long time"]
fn soak_a_seed_repeats_runs_of_etcd_and_postgresql_exactly() {
    let kernel = kernel();
    let store = TempDir::new().unwrap();
    for (system, workload) in [("etcd", "register"), ("postgres", "append")] {
        let args = ["test", system, "--on", "vm", "--kernel", &kernel, "--seed", "1", "--workload", workload];
        let short = ["--nodes", "1", "--nemesis", "none", "--time-limit", "1s"];
        run(&[&args[..], &short].concat(), store.path()).assert_code(0);
        let replayed = run(&["replay", store.path().join("latest").to_str().unwrap()], store.path());
        assert!(
            replayed.out.contains("the history is the same, event for event"),
            "{}",
            replayed.transcript()
        );
    }
}

#[test]
#[ignore = "soak: runs virtual machines for a long time"]
fn soak_a_machine_that_is_booted_again_gives_the_same_run() {
    let kernel = kernel();
    let store = TempDir::new().unwrap();
    let (_, saved) = run_in_machine("raft", "5", &kernel, store.path());
    let mut test = test_in_machine("raft", "5", &kernel, store.path());
    let (_, booted) = finish(test.env("XDG_CACHE_HOME", "/dev/null/missing"), store.path());
    assert!(saved != booted && history(&saved) == history(&booted), "{saved:?} {booted:?}");
}

#[test]
#[ignore = "soak: runs virtual machines for a long time"]
fn soak_an_interrupted_run_is_undecided_and_keeps_its_history() {
    let kernel = kernel();
    let interrupt_at = |progress: &str| {
        let store = TempDir::new().unwrap();
        let args = ["test", "raft", "--on", "vm", "--kernel", &kernel, "--nodes", "3", "--time-limit", "10m"];
        let mut test = tribunal(&args, store.path());
        let child = test.process_group(0).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        wait_at_most(600, "the machine shows its progress", || {
            fs::read_to_string(store.path().join("latest/console.log"))
                .is_ok_and(|text| text.contains(progress))
        });
        // As a terminal does.
        killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGINT).unwrap();
        let ended = ProgramResult::of(child.wait_with_output().unwrap());
        ended.assert_code(2);
        (ended, history(&store.path().join("latest")))
    };
    let (at_once, _) = interrupt_at("");
    assert!(at_once.err.contains("interrupted"), "{}", at_once.transcript());
    let (later, history) = interrupt_at("2s of 600s");
    assert!(later.out.contains("linearizable  valid"), "{}", later.transcript());
    assert!(history.contains(r#""invoke""#) && !history.contains(r#""phase":"done""#));
}

#[test]
#[ignore = "soak: runs virtual machines for a long time"]
fn soak_a_run_branches_at_a_time_and_each_branch_repeats_exactly() {
    let kernel = kernel();
    let store = TempDir::new().unwrap();
    let (_, original) = run_in_machine("raft", "6", &kernel, store.path());
    let [first, again, other] = ["2.5s:1", "2500ms:1", "2.5s:2"].map(|branch| {
        let mut test = test_in_machine("raft", "6", &kernel, store.path());
        history(&finish(test.args(["--branch", branch]), store.path()).1)
    });
    assert!(first == again, "a branch differs from itself");
    let original = history(&original);
    let common = |a: &str, b: &str| a.lines().zip(b.lines()).take_while(|(a, b)| a == b).count();
    let before = |line: &str| {
        let time = line.strip_prefix("{\"time\":").and_then(|rest| rest.split(',').next()?.parse().ok());
        time.unwrap_or(0) < 2_500_000_000_u64
    };
    let until = original.lines().take_while(|line| before(line)).count();
    for (a, b) in [(&original, &first), (&first, &other)] {
        let same = common(a, b);
        assert!(same >= until && same < a.lines().count(), "{same} events are equal, {until} must be");
    }
    let path = store.path().join("latest");
    let args = ["replay", path.to_str().unwrap(), "--until", "2s", "--branches", "2"];
    let refused = run(&args, store.path());
    assert!(refused.err.contains("branch already"), "{}", refused.transcript());
}

#[test]
#[ignore = "soak: runs virtual machines for a long time"]
fn soak_a_shell_sees_the_recorded_run_at_the_chosen_time() {
    let kernel = kernel();
    let store = TempDir::new().unwrap();
    let (_, directory) = run_in_machine("raft", "4", &kernel, store.path());
    let args = ["replay", directory.to_str().unwrap(), "--until", "2s", "--shell"];
    let mut shell = tribunal(&args, store.path());
    let mut shell =
        shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // The state of each node, files, time that passes, and errors.
    let script = "for node in $(pgrep -f 'tribunal node'); do grep State /proc/$node/status; done\n\
                  ls; sleep 1; echo slept; ls /missing\n";
    shell.stdin.take().unwrap().write_all(script.as_bytes()).unwrap();
    let ended = ProgramResult::of(shell.wait_with_output().unwrap());
    let text = ended.transcript();
    assert!(ended.code == Some(0) && ended.err.contains("events until then are the recorded ones"), "{text}");
    let states: Vec<&str> = ended.out.lines().filter(|line| line.starts_with("State:")).collect();
    assert!(states.len() >= 2 && states.iter().all(|state| state.contains("T (stopped)")), "{text}");
    assert!(ended.out.contains("history.jsonl") && ended.out.contains("slept"), "{text}");
    assert!(ended.err.contains("/missing"), "{text}");
    let refused = run(&["replay", directory.to_str().unwrap(), "--until", "10m", "--shell"], store.path());
    refused.assert_err(255, &["it ended at"]);
    assert_eq!(store.path().join("latest").canonicalize().unwrap(), directory, "a shell leaves no run");
}

/// The command of an invalid run in `docs/reference/targets.md`, without its seed.
const LOST_WRITES: &str =
    "test redis --on vm --workload set --nemesis partition:primaries --nemesis-interval 2s --time-limit 7s";

#[test]
#[ignore = "soak: runs virtual machines for a long time"]
fn soak_a_lost_write_of_redis_is_repeated_exactly() {
    let kernel = kernel();
    let store = TempDir::new().unwrap();
    let command: Vec<&str> = LOST_WRITES.split(' ').chain(["--kernel", &kernel]).collect();
    // Another build takes another course, in which a seed may lose nothing.
    let mut runs = ["1", "2", "3", "4"]
        .iter()
        .map(|seed| run(&[&command[..], &["--seed", seed]].concat(), store.path()));
    let ended = runs.find(|ended| ended.code != Some(0)).expect("a seed shows the anomaly");
    ended.assert_out(1, &["lost element"]);
    assert_replay_is_exact(&store.path().join("latest").canonicalize().unwrap(), store.path(), &kernel);
}

/// Repeats an invalid run, from its directory or from one file, and compares the histories. The file does not
/// name the kernel.
fn assert_replay_is_exact(recorded: &Path, store: &Path, kernel: &str) {
    let mut replay = tribunal(&["replay", recorded.to_str().expect("it is text")], store);
    let replayed = replay.env("TRIBUNAL_KERNEL", kernel).output().expect("it starts");
    let replayed = ProgramResult::of(replayed);
    let text = replayed.transcript();
    let is_same = replayed.code == Some(1) && text.contains("the history is the same, event for event");
    assert!(is_same, "{text}");
}

#[test]
#[ignore = "soak: runs virtual machines for a long time"]
fn soak_the_smallest_run_with_an_anomaly_is_exact_too() {
    let kernel = kernel();
    let store = TempDir::new().unwrap();
    let args = ["test", "raft", "--on", "vm", "--kernel", &kernel, "--seed", "1", "--nodes", "1"];
    let bug =
        ["--workload", "append", "--bug", "own-appends-unseen", "--nemesis", "none", "--time-limit", "1s"];
    run(&[&args[..], &bug].concat(), store.path()).assert_code(1);
    let recorded = store.path().join("latest").canonicalize().unwrap();
    let shrunk = run(&["shrink", recorded.to_str().unwrap(), "--time-budget", "4m"], store.path());
    let text = shrunk.transcript();
    assert!(
        shrunk.code == Some(1) && text.contains("left after ") && text.contains(": 1 operation"),
        "{text}"
    );
    let portable = text.lines().find_map(|line| line.strip_prefix("portable:")?.split_whitespace().next());
    assert_replay_is_exact(Path::new(portable.expect("it names the file")), store.path(), &kernel);
}

#[test]
#[ignore = "soak: runs virtual machines for a long time"]
fn soak_delayed_threads_show_a_race_that_repeats_exactly() {
    let kernel = kernel();
    let store = TempDir::new().unwrap();
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/unlocked_counter");
    let definition = store.path().join("counter.toml");
    let program = store.path().join("counter");
    fs::copy(source.join("counter.toml"), &definition).unwrap();
    let compiled =
        Command::new("rustc").arg("-O").arg(source.join("counter.rs")).arg("-o").arg(program).result();
    compiled.assert_code(0);
    let args = ["test", definition.to_str().unwrap(), "--on", "vm", "--kernel", &kernel];
    let rest =
        ["--delay-threads", "--keys", "1", "--concurrency", "6", "--nemesis", "none", "--time-limit", "2s"];
    let runs = store.path().join("store");
    // Another build takes another course, in which a seed may not show the race.
    let mut ended =
        (1..=8).map(|seed| run(&[&args[..], &rest, &["--seed", &seed.to_string()]].concat(), &runs));
    ended.find(|ended| ended.code != Some(0)).expect("a seed shows the race").assert_code(1);
    assert_replay_is_exact(&runs.join("latest").canonicalize().unwrap(), &runs, &kernel);
}

#[test]
#[ignore = "soak: runs virtual machines for a long time"]
fn soak_a_run_of_another_machine_is_not_repeated() {
    let kernel = kernel();
    let store = TempDir::new().unwrap();
    let (_, directory) = run_in_machine("raft", "3", &kernel, store.path());
    let file = directory.join("test.json");
    let text = fs::read_to_string(&file).unwrap();
    let digest = text.split(r#""image_digest": ""#).nth(1).and_then(|rest| rest.split('"').next()).unwrap();
    fs::write(&file, text.replace(digest, "0")).unwrap();
    let refused = run(&["replay", directory.to_str().unwrap()], store.path());
    refused.assert_err(255, &["--inexact", "programs in the machine have changed"]);
}

#[test]
#[ignore = "soak: needs QEMU and a kernel"]
fn soak_a_missing_kernel_is_reported_with_advice() {
    let store = TempDir::new().unwrap();
    for args in [&["doctor", "--on", "vm"][..], &["test", "raft", "--on", "vm"]] {
        let refused = run(&[args, &["--kernel", "/missing/vmlinuz"]].concat(), store.path());
        let text = refused.transcript();
        assert!(text.contains("/missing/vmlinuz") && text.contains("dpkg-deb -x"), "{text}");
        assert_ne!(refused.code, Some(0), "{text}");
    }
}
