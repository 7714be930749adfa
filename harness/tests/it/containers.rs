//! Clusters in containers, created by Tribunal or by the user.

use crate::fault_plan::one_at_a_time;
use crate::ssh_hosts::{check_both_power_cuts, check_valid, installed, run_membership_changes};
use crate::test_program::{command_lines, history_so_far, run, tribunal, wait_until};
use linux::clock::Skew;
use linux::process::Process;
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::mem::ManuallyDrop;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// Returns the static program for containers. Panics if there is none, or no container engine.
pub fn static_program() -> PathBuf {
    let program = std::env::var_os("TRIBUNAL_STATIC").expect("TRIBUNAL_STATIC is set: see .ci/static");
    let options = live::DockerOptions { program: Some(program.clone().into()), ..Default::default() };
    options.check_support().expect("containers can be used");
    program.into()
}

/// Runs a `docker` command and returns its output.
pub fn docker(args: &[&str]) -> String {
    let output = Command::new("docker").args(args).output().expect("there is docker");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "docker {args:?}: {text}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
#[ignore = "real: needs root, Docker and .ci/static"]
fn five_containers_are_valid_under_every_fault() {
    static_program();
    let store = TempDir::new().expect("there is a temporary directory");
    // Membership changes have a test of their own, because they take longer.
    let faults = ["cut", "kill", "terminate", "crash", "pause", "impair", "skew", "sicken", "press"];
    let [plan, time] = one_at_a_time(&faults, store.path());
    let ended =
        run(&["test", "raft", "--on", "docker", "--rate", "100", "--seed", "3", &plan, &time], store.path());
    check_valid(&ended, store.path(), &faults);
    check_both_power_cuts(store.path());
    let filter = format!("label={}", live::DOCKER_LABEL);
    for list in [&["ps", "--all", "--quiet"][..], &["network", "ls", "--quiet"]] {
        assert_eq!(docker(&[list, &["--filter", &filter]].concat()), "", "docker {list:?}");
    }
    let mounts = fs::read_to_string("/proc/self/mountinfo").expect("there is /proc");
    assert!(!mounts.contains(store.path().to_str().expect("temporary paths are text")), "{mounts}");
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_containers_join_and_leave() {
    static_program();
    let store = TempDir::new().expect("there is a temporary directory");
    run_membership_changes(&["--on", "docker"], store.path());
}

/// Five containers created by a user, as in docs/compose.yaml. They are removed on drop.
struct UserContainers {
    name: String,
}

impl UserContainers {
    /// Creates the containers; `more` returns additional arguments for a node.
    fn make(program: PathBuf, more: impl Fn(u32) -> &'static [&'static str]) -> UserContainers {
        let containers = UserContainers { name: format!("their-raft-{}", std::process::id()) };
        let folder = program.parent().expect("it is in a folder");
        let mut tar = Command::new("tar");
        let tar = tar.arg("-c").arg("-C").arg(folder).arg("tribunal").stdout(Stdio::piped()).spawn();
        let mut tar = tar.expect("there is tar");
        let import = ["import", "--change", r#"ENTRYPOINT ["/tribunal"]"#, "-", &containers.name];
        let packed = tar.stdout.take().expect("it is piped");
        let imported = Command::new("docker").args(import).stdin(packed).stdout(Stdio::null()).status();
        assert!(imported.expect("there is docker").success() && tar.wait().expect("it ends").success());
        let third = std::process::id() % 250;
        let address = |node: u32| format!("10.83.{third}.{}", 10 + node);
        docker(&["network", "create", "--subnet", &format!("10.83.{third}.0/24"), &containers.name]);
        for node in 1..=5 {
            let container = containers.container(node);
            let ip = address(node);
            let id = format!("n{node}");
            let mut args = vec!["run", "--detach", "--pull", "never", "--name", &container];
            args.extend(more(node));
            args.extend(["--network", &containers.name, "--ip", &ip, "--volume", "/data", &containers.name]);
            args.extend(["node", "--id", &id, "--listen", &ip, "--ports", "7001,7002,7003"]);
            args.extend(["--data", "/data", "--ready", "/data/ready"]);
            let peers = (1..=5).filter(|peer| *peer != node);
            let peers: Vec<String> = peers.map(|peer| format!("n{peer}={}:7001", address(peer))).collect();
            for peer in peers.iter() {
                args.extend(["--peer", peer]);
            }
            docker(&args);
        }
        containers
    }

    fn container(&self, node: u32) -> String {
        format!("{}-n{node}", self.name)
    }

    fn all(&self) -> Vec<String> {
        (1..=5).map(|node| self.container(node)).collect()
    }

    fn states(&self) -> Vec<BTreeMap<String, String>> {
        self.all().iter().map(|name| state(name)).collect()
    }

    /// Returns the number of running containers.
    fn running(&self) -> usize {
        let state = |name: &String| docker(&["inspect", "--format", "{{.State.Running}}", name]) == "true";
        self.all().iter().filter(|name| state(name)).count()
    }
}

impl Drop for UserContainers {
    fn drop(&mut self) {
        let mut remove = Command::new("docker");
        let _gone = remove.args(["rm", "--force", "--volumes"]).args(self.all()).output();
        let _gone = Command::new("docker").args(["network", "rm", &self.name]).output();
        let _gone = Command::new("docker").args(["rmi", &self.name]).output();
    }
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_containers_of_a_user_are_repaired_and_left_running() {
    let program = static_program();
    let store = TempDir::new().expect("there is a temporary directory");
    let containers = UserContainers::make(program, |_| &[]);
    let names = containers.all().join(",");
    let args =
        ["test", "raft", "--on", "docker", "--containers", &names, "--time-limit", "12s", "--seed", "2"];
    let kinds = "partition,kill,kill:terminate,pause,packets,clock,pressure";
    let kinds = ["--nemesis", kinds, "--nemesis-interval", "1s"];
    let ended = run(&[&args[..], &kinds].concat(), store.path());
    check_valid(&ended, store.path(), &["cut", "kill", "terminate", "pause", "impair", "skew", "press"]);
    assert_eq!(containers.running(), 5);
    // The history would not begin with an empty state.
    let again = run(&[&args[..6], &["--nemesis", "none", "--time-limit", "2s"]].concat(), store.path());
    assert!(again.code != Some(0) && again.err.contains("data of an earlier run"), "{}", again.transcript());
    assert_eq!(containers.running(), 5, "{}", again.transcript());

    let data = run(&[&args[..6], &["--nemesis", "crash"]].concat(), store.path());
    data.assert_err(254, &["data faults are not injected into existing containers"]);
    let members = run(&[&args[..6], &["--nemesis", "members"]].concat(), store.path());
    members.assert_err(254, &["fixed by their configuration"]);
    let missing =
        ["test", "raft", "--on", "docker", "--containers", "no-such-container", "--nemesis", "none"];
    let missing = run(&missing, store.path());
    assert!(missing.err.contains("use the container no-such-container as n1"), "{}", missing.transcript());
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_containers_of_a_user_survive_a_signal_to_every_process_of_the_run() {
    let program = static_program();
    let store = TempDir::new().expect("there is a temporary directory");
    let containers = UserContainers::make(program, |_| &[]);
    let started = || {
        let names = containers.all();
        let args = ["inspect", "--format", "{{.State.Running}} {{.State.StartedAt}}"];
        docker(&args.into_iter().chain(names.iter().map(String::as_str)).collect::<Vec<_>>())
    };
    let before = started();
    let names = containers.all().join(",");
    let args = ["test", "raft", "--on", "docker", "--containers", &names, "--nemesis", "none"];
    let mut command = tribunal(&[&args[..], &["--time-limit", "10m"]].concat(), store.path());
    let mut controller = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts");
    wait_until("operations are invoked", || history_so_far(store.path()).contains(r#""invoke""#));
    // As systemd stops a service.
    for process in linux::process::tree(controller.id()) {
        let _ended = process.signal(nix::sys::signal::Signal::SIGTERM as i32);
    }
    controller.wait().expect("it is our child");
    assert_eq!(started(), before);
}

/// Returns whether one container reaches another. A connection to a closed port is refused; with a partition
/// it times out.
fn reaches(from: &str, address: &str) -> bool {
    let pid: u32 = docker(&["inspect", "--format", "{{.State.Pid}}", from]).parse().expect("a number");
    let to: SocketAddr = SocketAddr::new(address.parse().expect("an address"), 9);
    let network = linux::net::Namespace::of_process(pid).expect("it runs");
    let connected = network.inside(|| TcpStream::connect_timeout(&to, Duration::from_millis(300)));
    let why = connected.expect("we are root").expect_err("nothing listens there");
    why.kind() == ErrorKind::ConnectionRefused
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_a_partition_cuts_both_networks_of_a_container() {
    let program = static_program();
    let store = TempDir::new().expect("there is a temporary directory");
    let containers = UserContainers::make(program, |_| &[]);
    let second = SecondNetwork::connect(&containers);
    assert!(second.connections().iter().all(|(from, to)| reaches(from, to)), "nothing is cut yet");

    let plan = store.path().join("plan.json");
    fs::write(&plan, r#"[["1s", {"partition": {"isolate": {"these": [1]}}}]]"#).expect("it can be written");
    let plan = plan.to_str().expect("temporary paths are text");
    let names = containers.all().join(",");
    let args =
        ["test", "raft", "--on", "docker", "--containers", &names, "--time-limit", "12s", "--plan", plan];
    let mut command = tribunal(&args, store.path());
    let mut controller = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts");
    wait_until("n1 is cut off on both networks", || {
        second.connections().iter().all(|(from, to)| !reaches(from, to))
    });
    assert_eq!(controller.wait().expect("it is our child").code(), Some(0));
    let cuts = installed(store.path(), "cut");
    // How many links carry traffic depends on whether n1 was the leader.
    assert_eq!(cuts.len(), 1, "{cuts:?}");
    assert!(second.connections().iter().all(|(from, to)| reaches(from, to)), "everything is open again");
}

/// A second network of the containers, with IPv4 and IPv6 addresses.
struct SecondNetwork<'a> {
    containers: &'a UserContainers,
    name: String,
}

impl SecondNetwork<'_> {
    fn connect(containers: &UserContainers) -> SecondNetwork<'_> {
        let name = format!("{}-second", containers.name);
        let third = std::process::id() % 250;
        let four = format!("10.84.{third}.0/24");
        let six = format!("fd84:{third:x}::/64");
        docker(&["network", "create", "--ipv6", "--subnet", &four, "--subnet", &six, &name]);
        for container in containers.all().iter() {
            drop(docker(&["network", "connect", &name, container]));
        }
        SecondNetwork { containers, name }
    }

    /// Returns the connections from n1 to both addresses of n2, and from n2 to those of n1.
    fn connections(&self) -> Vec<(String, String)> {
        let addresses = |node| {
            let of = |field| format!("{{{{(index .NetworkSettings.Networks {:?}).{field}}}}}", self.name);
            let query = format!("{} {}", of("IPAddress"), of("GlobalIPv6Address"));
            docker(&["inspect", "--format", &query, &self.containers.container(node)])
        };
        let connections = [(1, 2), (2, 1)].into_iter().flat_map(|(from, to)| {
            let from = self.containers.container(from);
            addresses(to).split(' ').map(|to| (from.clone(), to.to_owned())).collect::<Vec<_>>()
        });
        connections.collect()
    }
}

impl Drop for SecondNetwork<'_> {
    fn drop(&mut self) {
        for container in self.containers.all() {
            let disconnect = ["network", "disconnect", "--force", &self.name, &container];
            let _gone = Command::new("docker").args(disconnect).output();
        }
        let _gone = Command::new("docker").args(["network", "rm", &self.name]).output();
    }
}

#[test]
#[ignore = "real: needs root, Docker and .ci/static"]
fn containers_without_a_node_are_refused_with_instructions() {
    let program = static_program();
    let store = TempDir::new().expect("there is a temporary directory");
    let containers = UserContainers::make(program, |_| &[]);
    // Runs the same program, but with other ports.
    let name = format!("{}-other", containers.name);
    let args = [
        "run",
        "--detach",
        "--pull",
        "never",
        "--name",
        &name,
        "--network",
        &containers.name,
        &containers.name,
    ];
    let node =
        ["node", "--id", "n1", "--listen", "0.0.0.0", "--ports", "80,81,82", "--data", "/", "--ready", "/r"];
    docker(&[&args[..], &node].concat());
    let refused = run(&["test", "raft", "--on", "docker", "--containers", &name], store.path());
    docker(&["rm", "--force", "--volumes", &name]);
    for words in ["--ports 7001,7002,7003", "0.0.0.0:80", "docs/compose.yaml"] {
        refused.assert_err(255, &[words]);
    }
}

/// n3 and n5 have resource limits of the user, which are higher than those that we inject. The engine
/// restarts n4 after an exit.
fn resource_limits(node: u32) -> &'static [&'static str] {
    match node {
        3 => &["--cpu-period", "50000", "--cpu-quota", "40000"],
        4 => &["--restart", "always"],
        5 => &["--memory", "512m"],
        _ => &[],
    }
}

/// A different fault on each container, so that each repair can be verified.
const PLAN: &str = r#"[
    [100000000, {"pause": {"these": [1]}}],
    [100000001, {"pressure": {"of": {"these": [2]}, "pressure": "freeze"}}],
    [100000002, {"pressure": {"of": {"these": [3]}, "pressure": {"cpu": {"permille": 100}}}}],
    [100000003, {"clock": {"of": {"these": [3]}, "jump_ms": -4096, "rate_ppm": 1050000}}],
    [100000004, {"kill": {"these": [4]}}],
    [100000005, {"pressure": {"of": {"these": [5]}, "pressure": {"memory": {"spare_kib": 65536}}}}]
]"#;

/// Returns the observable state of a container, without its process id: running or stopped, control groups
/// and clocks.
fn state(name: &str) -> BTreeMap<String, String> {
    let pid: u32 = docker(&["inspect", "--format", "{{.State.Pid}}", name]).parse().expect("a number");
    let restart = docker(&["inspect", "--format", "{{.HostConfig.RestartPolicy.Name}}", name]);
    let runs = (pid != 0).to_string();
    let mut state = BTreeMap::from([("runs".to_owned(), runs), ("restart policy".to_owned(), restart)]);
    let Ok(groups) = fs::read_to_string(format!("/proc/{pid}/cgroup")) else { return state };
    for line in groups.lines() {
        let (_, rest) = line.split_once(':').expect("a number, controllers, a group");
        let (controllers, group) = rest.split_once(':').expect("a number, controllers, a group");
        for mount in [controllers, "", "unified"] {
            let place = Path::new("/sys/fs/cgroup").join(mount).join(group.trim_start_matches('/'));
            for file in
                ["cpu.cfs_period_us", "cpu.cfs_quota_us", "cpu.max", "memory.limit_in_bytes", "memory.max"]
                    .into_iter()
                    .chain(["freezer.state", "cgroup.freeze"])
            {
                state.extend(fs::read_to_string(place.join(file)).map(|text| (file.to_owned(), text)));
            }
        }
    }
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let stopped = stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T'));
    state.insert("stopped".to_owned(), stopped.to_string());
    let frozen = ["freezer.state", "cgroup.freeze"].map(|file| state.get(file).map(|text| text.trim()));
    if !frozen.contains(&Some("FROZEN")) && !frozen.contains(&Some("1")) {
        // Detaching would reset the clocks, so the handle is never dropped.
        let skew = Skew::attach(pid.cast_signed()).map(ManuallyDrop::new);
        let wrong = skew.and_then(|skew| skew.shifts()).map(|reading| reading.wall.ahead_ns < -1_000_000_000);
        state.insert(
            "wrong clocks".to_owned(),
            wrong.map_or_else(|why| why.to_string(), |wrong| wrong.to_string()),
        );
    }
    state
}

/// Containers of a user with a different fault on each.
struct FaultyContainers {
    containers: UserContainers,
    before: Vec<BTreeMap<String, String>>,
    controller: Child,
    store: TempDir,
}

impl FaultyContainers {
    fn make(program: PathBuf) -> FaultyContainers {
        let store = TempDir::new().expect("there is a temporary directory");
        let containers = UserContainers::make(program, resource_limits);
        let before = containers.states();
        let plan = store.path().join("plan.json");
        fs::write(&plan, PLAN).expect("it can be written");
        let plan = plan.to_str().expect("temporary paths are text");
        let names = containers.all().join(",");
        let args =
            ["test", "raft", "--on", "docker", "--containers", &names, "--time-limit", "10m", "--plan", plan];
        let mut command = tribunal(&args, store.path());
        let controller =
            command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the program starts");
        let faulty = FaultyContainers { containers, before, controller, store };
        // Reading the state traces the containers. A process has only one tracer, so the clock fault would be
        // skipped meanwhile.
        wait_until("the clock fault has a result", || {
            history_so_far(faulty.store.path()).contains(r#""injected":{"fault":{"skew""#)
        });
        let faults =
            [(1, "stopped"), (2, "freeze"), (3, "cpu."), (3, "wrong clocks"), (4, "runs"), (5, "memory.")];
        for (node, what) in faults {
            wait_until(&format!("n{node} differs in {what:?}"), || faulty.differs(node, what));
        }
        faulty
    }

    /// Returns for each container which parts of its state differ from the initial one.
    fn differences(&self) -> Vec<Vec<String>> {
        let now = self.containers.states();
        let each = self.before.iter().zip(&now);
        let each = each.map(|(before, now)| {
            let names = before.keys().chain(now.keys().filter(|name| !before.contains_key(*name)));
            names.filter(|name| before.get(*name) != now.get(*name)).cloned().collect()
        });
        each.collect()
    }

    /// Returns whether a part of the state with this text in its name differs from the initial one.
    fn differs(&self, node: usize, what: &str) -> bool {
        self.differences()[node - 1].iter().any(|name| name.contains(what))
    }

    fn wait_until_restored(&self) {
        let prefix = format!("tribunal-{}-", self.controller.id());
        // It is removed after the last repair. Until then, reading the state could keep the warden from
        // tracing a container.
        wait_until("the undo log is removed", || {
            let mut undo_logs = fs::read_dir("/var/lib/tribunal").into_iter().flatten().flatten();
            !undo_logs.any(|undo_log| undo_log.file_name().to_string_lossy().starts_with(&prefix))
        });
        wait_until("everything is as it was before", || self.differences().concat().is_empty());
        wait_until("no process reads the output of a container", || {
            processes(&[" logs --follow ", &self.containers.name]).is_empty()
        });
    }
}

impl Drop for FaultyContainers {
    fn drop(&mut self) {
        // The controller is still running if the test has failed.
        let _gone = self.controller.kill().and_then(|()| self.controller.wait());
    }
}

/// Returns the processes with all of these texts in their command lines.
fn processes(texts: &[&str]) -> Vec<u32> {
    let found = command_lines().into_iter().filter(|(_, line)| texts.iter().all(|text| line.contains(text)));
    found.map(|(pid, _)| pid).collect()
}

#[test]
#[ignore = "soak: needs root, Docker and .ci/static, and takes long"]
fn soak_containers_of_a_user_are_restored_after_the_controller_is_killed() {
    let program = static_program();
    let mut faulty = FaultyContainers::make(program);
    faulty.controller.kill().expect("it can be killed");
    faulty.wait_until_restored();
    faulty.controller.wait().expect("it is our child");
    assert!(!faulty.store.path().join("latest/warden.log").exists());
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_containers_with_remaining_faults_are_refused_until_they_are_cleaned() {
    let program = static_program();
    let mut faulty = FaultyContainers::make(program);
    let number = faulty.controller.id().to_string();
    let wardens = processes(&[" warden ", &format!("--controller {number} ")]);
    assert_eq!(wardens.len(), 1);
    let warden = Process::of(wardens[0]).expect("it runs");
    let killed = Command::new("kill").args(["-KILL", &wardens[0].to_string(), &number]).status();
    assert!(killed.expect("there is kill").success());
    faulty.controller.wait().expect("it is our child");
    wait_until("its warden is gone", || warden.is_gone());
    // Killing both processes must leave the faults in place.
    assert!(faulty.differences().iter().all(|what| !what.is_empty()), "{:?}", faulty.differences());
    // n1 is paused and n4 is killed. A container that is only slow must be refused, too.
    let slow = faulty.containers.container(3);
    let args = ["test", "raft", "--on", "docker", "--containers", &slow, "--nemesis", "none"];
    run(&args, faulty.store.path()).assert_err(255, &["has left", &slow, "`tribunal clean`"]);
    let cleaned = run(&["clean"], faulty.store.path());
    cleaned.assert_code(0);
    for name in faulty.containers.all() {
        assert!(
            cleaned.out.contains(&format!("reverted the faults in the container {name}")),
            "{}",
            cleaned.transcript()
        );
    }
    faulty.wait_until_restored();
}
