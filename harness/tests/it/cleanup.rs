//! After a crash, a signal or a panic in the middle of its faults, a run leaves nothing behind.

use crate::containers::static_program;
use crate::inventory::{Inventory, are_gone, processes_in_namespaces};
use crate::ssh_hosts::SshHosts;
use crate::test_program::{ProgramResult, history_so_far, run_line, send, tribunal, wait_until};
use nix::sys::signal::Signal;
use runner::store::clocks::ClockRecord;
use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;
use tempfile::TempDir;
use tribunal::spec::Input;
use tribunal::{Faults, Reporter, Target, Test};

/// Faults of several kinds that outlast a test.
const PLAN: &str = r#"[
    [100000000, {"disk": {"of": "all", "illness": {"slow_syncs": {"delay_ms": 5}}}}],
    [500000000, {"partition": "halves"}],
    [500000001, {"clock": {"of": "minority", "jump_ms": 4096, "rate_ppm": 1050000}}],
    ["10m", {"repair": "partition"}]
]"#;

/// A run with faults in force.
struct FaultyRun {
    child: Child,
    inventory: Inventory,
    before: BTreeSet<String>,
    store: TempDir,
}

/// Starts a run and waits until these faults are in force.
fn run_with_faults(on: &str, more: &[&str], kinds: &[&str], inventory: Inventory) -> FaultyRun {
    let store = TempDir::new().expect("there is a temporary directory");
    let plan = store.path().join("plan.json");
    fs::write(&plan, PLAN).expect("it can be written");
    let place = store.path().to_str().expect("temporary paths are text").to_owned();
    let plan = plan.to_str().expect("temporary paths are text");
    let args = ["test", "raft", "--on", on, "--time-limit", "10m", "--allow-missing", "--plan", plan];
    let mut inventory = Inventory { names: [vec![place], inventory.names.clone()].concat(), ..inventory };
    let before = inventory.take();
    let mut command = tribunal(&[&args[..], more].concat(), store.path());
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program starts");
    inventory.controller = child.id();
    let mut run = FaultyRun { child, inventory, before, store };
    wait_until("the faults are in force", || {
        let ended = run.child.try_wait().expect("it is our child");
        assert!(ended.is_none(), "it ended too soon: {ended:?}\n{}", run.transcript());
        let observed = !kinds.contains(&"skew") || run.reports_wrong_clock();
        observed && kinds.iter().all(|kind| run.is_in_force(kind))
    });
    run
}

impl FaultyRun {
    /// Returns whether a fault of this kind was injected. The effect of a clock or disk fault is awaited for
    /// only two seconds. If the nodes stall for that long, the fault is doubtful, but still has to be
    /// removed.
    fn is_in_force(&self, kind: &str) -> bool {
        let made = format!(r#""injected":{{"fault":{{"{kind}""#);
        let counts = |line: &str| line.contains("installed") || kind != "cut" && line.contains("doubtful");
        history_so_far(self.store.path()).lines().any(|line| line.contains(&made) && counts(line))
    }

    /// Returns whether a node has reported the clock offset that was injected.
    fn reports_wrong_clock(&self) -> bool {
        let text = fs::read_to_string(self.store.path().join("latest/clocks.jsonl")).unwrap_or_default();
        let mut rows = text.lines().filter_map(|line| serde_json::from_str::<ClockRecord>(line).ok());
        rows.any(|row| (4_000_000_000..6_000_000_000).contains(&row.ahead_ns))
    }

    fn transcript(&mut self) -> String {
        use std::io::Read;
        let mut text = String::new();
        if let Some(out) = &mut self.child.stderr {
            let _incomplete = out.read_to_string(&mut text);
        }
        text
    }

    /// Kills the controller, and waits until everything that the run created is gone.
    fn kill_controller(mut self) {
        // Network namespaces of other owners remain, with their processes.
        let nodes = if self.inventory.networks.is_empty() { self.inventory.processes() } else { Vec::new() };
        let processes_in_namespaces = processes_in_namespaces(&nodes);
        let during = self.inventory.take();
        assert!(during.len() >= self.before.len() + 5, "there is something to be removed: {during:?}");
        self.child.kill().expect("it can be killed");
        wait_until("everything that the run created is gone", || {
            self.inventory.take().is_subset(&self.before) && are_gone(&processes_in_namespaces)
        });
        // Reaped only now: the warden must recognise a zombie as exited.
        self.child.wait().expect("it is our child");
        assert!(!self.store.path().join("latest/warden.log").exists());
    }

    /// Ends the controller with a signal. It must repair all faults, check the history and leave nothing
    /// behind.
    fn terminate(self, signal: Signal) {
        send(self.child.id(), signal);
        let FaultyRun { child, inventory, before, store } = self;
        let ended = ProgramResult::of(child.wait_with_output().expect("it is our child"));
        assert_eq!(ended.code, Some(2), "{signal}: {}", ended.transcript());
        let now = inventory.take();
        assert_eq!(now.difference(&before).collect::<Vec<_>>(), Vec::<&String>::new(), "{signal}");
        assert!(ended.out.contains("report:     "), "{signal}: {}", ended.transcript());
        assert!(store.path().join("latest/report.html").exists(), "{signal}");
        let history = fs::read_to_string(store.path().join("latest/history.jsonl")).expect("it was recorded");
        for kind in ["partition", "clock", "disk"] {
            let place = |what: &str| history.find(&format!(r#""{what}":{{"kind":"{kind}"}}"#));
            let ordered = place("repair");
            let made = history.rfind(&format!(r#"{{"repair":{{"kind":"{kind}"}}}},"result""#));
            assert!(
                ordered < made && ordered.is_some(),
                "{signal}: {kind} was repaired: {}",
                ended.transcript()
            );
        }
    }
}

fn no_resources() -> Inventory {
    Inventory { names: Vec::new(), controller: 0, engine: false, networks: Vec::new() }
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn local_processes_are_cleaned_up_after_the_controller_is_killed() {
    run_with_faults("local", &[], &["cut", "skew", "sicken"], no_resources()).kill_controller();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn namespaces_are_cleaned_up_after_the_controller_is_killed() {
    run_with_faults("netns", &[], &["cut", "skew", "sicken"], no_resources()).kill_controller();
}

#[test]
#[ignore = "real: needs root, FUSE, Docker and .ci/static"]
fn containers_are_cleaned_up_after_the_controller_is_killed() {
    static_program();
    let inventory = Inventory { engine: true, ..no_resources() };
    run_with_faults("docker", &[], &["cut", "skew"], inventory).kill_controller();
}

#[test]
#[ignore = "soak: needs root, FUSE and sshd, and takes long"]
fn soak_ssh_hosts_are_cleaned_up_after_the_controller_is_killed() {
    let directory = TempDir::new().expect("there is a temporary directory");
    let machines = SshHosts::up(directory.path());
    let remote_dir = format!("/var/tmp/tribunal-promise-{}", std::process::id());
    let mut args = machines.args();
    args.extend(["--remote-dir", &remote_dir]);
    let networks = (1..=5).map(|number| format!("/run/netns/tribssh{number}").into()).collect();
    let inventory = Inventory { names: vec![remote_dir.clone()], networks, ..no_resources() };
    run_with_faults("ssh", &args, &["cut", "skew", "sicken"], inventory).kill_controller();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn ctrl_c_and_sigterm_repair_all_faults() {
    for signal in [Signal::SIGINT, Signal::SIGTERM] {
        run_with_faults("local", &[], &["cut", "skew", "sicken"], no_resources()).terminate(signal);
    }
}

/// Runs a cluster on lossy disks and panics during a partition.
fn panic_during_partition(directory: &Path) {
    struct Panics;

    impl Reporter for Panics {
        fn progress(&mut self, _: history::Time, tally: &tribunal::Tally) {
            assert!(!tally.has_faults, "a planted panic");
        }
    }

    let text = r#"[["0.1s", "partition:halves"], ["20s", "crash:one"]]"#.to_owned();
    let test = Test::new("raft").on(Target::Local).nodes(3).with(|spec| {
        spec.faults = Faults::Plan(Input::Text { file: "plan.json".into(), text });
        spec.store = directory.to_owned();
    });
    test.run_with(&mut Panics).expect("it starts");
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_panic_leaves_nothing_behind() {
    let directory = TempDir::new().expect("there is a temporary directory");
    let place = directory.path().to_str().expect("temporary paths are text").to_owned();
    let inventory = Inventory { names: vec![place], ..no_resources() };
    let before = inventory.take();
    let panic =
        catch_unwind(AssertUnwindSafe(|| panic_during_partition(directory.path()))).expect_err("it panics");
    assert!(
        panic.downcast_ref::<String>().is_some_and(|text| text.contains("planted"))
            || panic.downcast_ref::<&str>().is_some_and(|text| text.contains("planted"))
    );

    // After a panic the warden stays, and acts only when this process has ended.
    let mut left = inventory.take();
    left.retain(|thing| !thing.contains(" warden --controller "));
    assert_eq!(left, before);
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn the_next_run_or_clean_removes_the_mounts_of_a_run_without_a_warden() {
    remove_mounts_with("test raft --on local --nodes 1 --time-limit 1s --nemesis none");
    remove_mounts_with("clean");
}

/// Kills a run and its warden, and checks that this command removes the mounts.
fn remove_mounts_with(command: &str) {
    let FaultyRun { mut child, inventory, before, store } =
        run_with_faults("local", &[], &["sicken"], no_resources());
    let wardens: Vec<u32> = inventory
        .processes()
        .into_iter()
        .filter(|(_, line)| line.contains(" warden "))
        .map(|(number, _)| number)
        .collect();
    assert_eq!(wardens.len(), 1, "{wardens:?}");
    for victim in [wardens[0], child.id()] {
        send(victim, Signal::SIGKILL);
    }
    child.wait().expect("it is our child");
    let mounts = || inventory.take().iter().filter(|thing| thing.starts_with("mount")).count();
    wait_until("every node is gone", || inventory.take().len() == mounts());
    assert_eq!(mounts(), 5);
    let next = TempDir::new().expect("there is a temporary directory");
    let ended = run_line(command, next.path());
    assert!(matches!(ended.code, Some(0 | 2)), "{}", ended.transcript());
    assert_eq!(inventory.take(), before, "{}", store.path().display());
}

/// Starts a small run with disk faults, which probes for FUSE and control groups first.
fn start_small_run(on: &str, store: &Path) -> Child {
    let options =
        "--nodes 2 --rate 5 --time-limit 10m --nemesis crash,pause,pressure --nemesis-interval 100ms";
    let args = ["test", "raft", "--on", on, "--allow-missing"].into_iter().chain(options.split(' '));
    let mut command = tribunal(&args.collect::<Vec<_>>(), store);
    command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the program starts")
}

/// Returns the processes, mounts, control groups and directories of probes that these controllers have in
/// this store.
fn remains(store: &Path, controllers: &[u32]) -> Vec<String> {
    let names = vec![store.to_str().expect("temporary paths are text").to_owned()];
    let mut left: Vec<String> = Inventory { names, ..no_resources() }.take().into_iter().collect();
    let entries =
        |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let runs = entries(&store.join("raft-register")).flat_map(|run| entries(&run));
    let paths = entries(store).chain(runs).chain(linux::cgroup::find("tribunal"));
    let is_own = |path: &String| {
        path.contains("disk-probe")
            || controllers.iter().any(|pid| path.contains(&format!("/tribunal-{pid}-")))
    };
    left.extend(paths.map(|path| path.display().to_string()).filter(is_own));
    left
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_controller_that_is_killed_while_it_probes_leaves_nothing() {
    let store = TempDir::new().expect("there is a temporary directory");
    let mut child = start_small_run("local", store.path());
    let place = store.path().to_string_lossy();
    let mounts = || fs::read_to_string("/proc/self/mounts");
    // A probe takes only milliseconds.
    while !mounts().expect("there is /proc").contains(&*place) {
        assert_eq!(child.try_wait().expect("it is our child"), None);
    }
    child.kill().and_then(|()| child.wait()).expect("it is our child");
    wait_until("nothing is left", || remains(store.path(), &[child.id()]).is_empty());
}

#[test]
#[ignore = "soak: kills 200 controllers"]
fn soak_controllers_that_are_killed_at_random_moments_leave_nothing() {
    let mut rng = history::Rng::new(1);
    let mut longest = Duration::ZERO;
    for number in 0..200 {
        let store = TempDir::new().expect("there is a temporary directory");
        let delay = if number % 2 == 0 { rng.bits() % 300 } else { 300 + rng.bits() % 900 };
        let mut child = start_small_run(if number % 4 < 2 { "local" } else { "netns" }, store.path());
        std::thread::sleep(Duration::from_millis(delay));
        assert_eq!(child.try_wait().expect("it is our child"), None, "run {number} did not start");
        child.kill().and_then(|()| child.wait()).expect("it is our child");
        let killed = std::time::Instant::now();
        // No other run is started meanwhile, since it would remove what is left.
        wait_until(&format!("nothing is left of run {number}"), || {
            remains(store.path(), &[child.id()]).is_empty()
        });
        longest = longest.max(killed.elapsed());
    }
    println!("everything was gone after at most {longest:?}");
    let store = TempDir::new().expect("there is a temporary directory");
    run_line("test raft --nodes 1 --time-limit 3s --nemesis none", store.path()).assert_code(0);
}

#[test]
fn a_warden_cleans_up_although_another_process_holds_its_pipe() {
    let store = TempDir::new().expect("there is a temporary directory");
    let mut controller = std::process::Command::new("sleep").arg("600").spawn().expect("there is sleep");
    let probe = store.path().join(format!(".tribunal-disk-probe-{}-1", controller.id()));
    fs::create_dir(&probe).expect("the directory is ours");
    let mut warden = std::process::Command::new(env!("CARGO_BIN_EXE_tribunal"));
    warden.args(["warden", "--controller", &controller.id().to_string(), "--directory"]).arg(store.path());
    let mut warden = warden.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the program starts");
    let mut ready = warden.stdout.take().expect("it is piped");
    std::io::Read::read_exact(&mut ready, &mut [0]).expect("it gets ready");
    controller.kill().and_then(|()| controller.wait()).expect("it is our child");
    wait_until("the directory of the probe is gone", || !probe.exists());
    assert!(warden.wait().expect("it is our child").success());
}
