//! Runs clusters of the toy system on hosts with an sshd: five network namespaces that `scripts/ssh-machines`
//! creates.

#![expect(clippy::unwrap_used, reason = "a failed test should report the line")]

mod sshd;
#[expect(dead_code, reason = "other tests use more of it")]
mod toy;

use cluster::{Cluster, ClusterEvent, Ports};
use history::{
    Call, DiskFault, FailReason, Fault, FaultKind, Injection, Key, LinkFault, NodeId, Outcome, Pressure,
    ProcessId, Reply, Value,
};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tiers::wait_until;
use toy::{CALL_TIMEOUT, SHORT_TIMEOUT, cut, halves, installed, kill, link, nodes, processes, start, toy};
use tribunal_live::ssh::{HostLine, SshOptions, clean, probe};
use tribunal_live::{LiveCluster, SshPlatform};

type Test = (&'static str, fn(&Path));

const TESTS: &[Test] = &[
    ("unknown_hosts_and_unauthorized_keys_are_refused", trust),
    ("soak_every_common_kind_of_key_logs_in", keys),
    ("a_password_an_ssh_agent_and_sudo_work", other_logins),
    ("soak_host_keys_are_looked_up_as_ssh_does", sshd::host_keys),
    ("soak_a_new_host_is_added_with_the_line_that_ssh_would_append", sshd::new_hosts),
    ("soak_all_keys_of_an_ssh_agent_are_tried", sshd::many_keys),
    ("soak_a_certificate_beside_a_key_logs_in", sshd::certificates),
    ("ssh_config_determines_the_address_of_a_host", sshd::settings),
    ("soak_a_passphrase_is_prompted_for_once", sshd::passphrases),
    ("every_host_reports_which_faults_are_available", doctor),
    ("a_cluster_serves_clients_and_leaves_nothing_behind", serves),
    ("a_partition_blocks_peers_but_not_clients", partition),
    ("killed_and_paused_nodes_are_confirmed_by_the_kernel", killed_and_paused_nodes),
    ("packet_faults_affect_only_the_given_links", packets),
    ("link_faults_apply_to_ipv6", ipv6),
    ("resource_limits_have_an_effect_and_no_control_group_is_left", pressure),
    ("a_lost_connection_is_restored_with_its_faults", lost),
    ("nothing_is_left_on_a_host_whose_connection_is_lost_at_the_end", lost_at_the_end),
    ("soak_a_killed_agent_leaves_no_mount_and_its_node_is_restarted", lossy),
    ("hosts_repair_themselves_when_the_controller_is_killed", killed_controller),
    ("soak_hosts_repair_themselves_when_the_controller_stops_responding", silent_controller),
    ("hosts_repair_themselves_when_their_agents_are_killed", killed_agents),
    ("two_runs_do_not_share_a_host", shared),
    ("leftovers_are_cleaned_unless_a_run_uses_the_host", cleaning),
];

/// Set for the copy of this program that waits to be killed: the directory of the hosts' files.
const CONTROLLER: &str = "TRIBUNAL_TEST_CONTROLLER";
/// Set for the copy that has its only key in an ssh-agent: the directory of the hosts' files.
const AGENT: &str = "TRIBUNAL_TEST_AGENT";
/// The remote directory on the hosts.
const REMOTE_DIR: &str = "/var/tmp/tribunal";

/// The hosts, which are removed when this is dropped.
struct Machines(TempDir);

impl Drop for Machines {
    fn drop(&mut self) {
        // Without the directory, `up` was refused, and the namespaces belong to another process.
        let directory = self.0.path().join("machines");
        if directory.exists() {
            script("down", &directory);
        }
    }
}

fn main() -> ExitCode {
    if let Some(machines) = std::env::var_os(CONTROLLER) {
        wait_to_be_killed(Path::new(&machines));
    }
    if let Some(machines) = std::env::var_os(AGENT) {
        let key = std::env::var_os(sshd::KEY).map(PathBuf::from);
        let with_agent = SshOptions { agent: key.is_none(), key, ..options(Path::new(&machines)) };
        let rows = probe(&hosts(Path::new(&machines))[..1], &with_agent).unwrap();
        return if rows.iter().any(|row| row.able.is_ok()) { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    let test = |(name, test): &'static Test| -> tiers::NamedTest {
        ((*name).to_owned(), Box::new(|| test(&machines().0.path().join("machines"))))
    };
    tiers::run_in_main_thread("needs root and sshd", TESTS.iter().map(test).collect())
}

fn machines() -> Machines {
    let machines = Machines(TempDir::new().unwrap());
    assert!(script("up", &machines.0.path().join("machines")), "the hosts cannot be created");
    machines
}

fn script(what: &str, directory: &Path) -> bool {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/ssh-machines");
    Command::new(script)
        .env("SSH_MACHINES_OWNER", std::process::id().to_string())
        .arg(what)
        .arg(directory)
        .status()
        .unwrap()
        .success()
}

fn hosts(machines: &Path) -> Vec<HostLine> {
    HostLine::read(&machines.join("hosts")).unwrap()
}

fn options(machines: &Path) -> SshOptions {
    SshOptions {
        user: Some("root".to_owned()),
        key: Some(machines.join("key")),
        agent: false,
        known_hosts: Some(machines.join("known_hosts")),
        program: Some(toy()),
        remote_dir: REMOTE_DIR.to_owned(),
        ports: Ports { peers: 7001, clients: 7002, control: 7003 },
        // The tests must not depend on this user's `ssh_config`.
        config: Some("none".into()),
        ..SshOptions::default()
    }
}

type Bench = toy::Bench<LiveCluster<SshPlatform>>;

fn prepare(machines: &Path) -> Bench {
    prepare_on(hosts(machines), machines)
}

fn prepare_on(hosts: Vec<HostLine>, machines: &Path) -> Bench {
    Bench::new(SshPlatform::new(hosts, options(machines)), toy(), 5, TempDir::new().unwrap())
}

impl Bench {
    /// Returns whether a write to a node gets no answer. The client must be connected to that node already.
    fn write_times_out(&mut self, node: u16) -> bool {
        self.call(node, Call::Write { key: Key(0), value: Value(8) }, SHORT_TIMEOUT).is_unknown()
    }

    fn stop(&mut self) {
        self.cluster.stop().unwrap();
        assert_eq!(count_processes(), 0, "agents and nodes exit");
    }
}

/// Returns how many agents and nodes run on all hosts: their processes are visible on this machine as well.
fn count_processes() -> usize {
    processes(Path::new(REMOTE_DIR))
}

/// Returns the PID of a host's init process on this machine. Other processes on the host come and go during
/// the search, and PIDs that wrap around may be smaller; only the init process runs as long as the host.
fn on_machine(machine: u16) -> String {
    let network = format!("tribssh{machine}");
    let pids = Command::new("ip").args(["netns", "pids", &network]).output().unwrap();
    let pids = String::from_utf8(pids.stdout).unwrap();
    // Its PID on this machine, and 1 in its own namespace.
    let first = |pid: &str| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let numbers = status.lines().find_map(|line| line.strip_prefix("NSpid:")).unwrap_or_default();
        numbers.split_whitespace().skip(1).eq(["1"])
    };
    pids.lines().find(|pid| first(pid)).expect("the namespace exists").to_owned()
}

/// Runs a command in a host's namespaces, without SSH, and returns its output.
fn on(machine: u16, command: &str) -> String {
    let first = on_machine(machine);
    let enter = ["--target", &first, "--mount", "--net", "--pid", "--", "sh", "-c", command];
    let output = Command::new("nsenter").args(enter).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

fn probe_error(host: &HostLine, options: SshOptions) -> String {
    let rows = probe(std::slice::from_ref(host), &options).unwrap();
    assert!(!rows.is_empty() && rows.iter().all(|row| row.able.is_err()), "{rows:?}");
    rows[0].able.clone().unwrap_err()
}

fn trust(machines: &Path) {
    let scratch = TempDir::new().unwrap();
    let own = scratch.path().join("known_hosts");
    let strange = SshOptions { known_hosts: Some(own.clone()), ..options(machines) };
    let host = &hosts(machines)[0];
    let why = probe_error(host, strange.clone());
    assert!(why.contains("is not in") && why.contains("--accept-new-hosts"), "{why}");
    let welcome = SshOptions { accept_new_hosts: true, ..strange.clone() };
    sshd::logs_in(host, &welcome);
    sshd::logs_in(host, &strange);

    let others = fs::read_to_string(machines.join("known_hosts")).unwrap();
    let second = others.lines().nth(1).unwrap().replacen("10.55.0.2", "10.55.0.1", 1);
    fs::write(&own, format!("{second}\n")).unwrap();
    let why = probe_error(host, SshOptions { accept_new_hosts: true, ..strange });
    assert!(why.contains("THE HOST KEY HAS CHANGED"), "a changed key is never accepted: {why}");

    let why = probe_error(host, SshOptions { key: Some(machines.join("host_2")), ..options(machines) });
    assert!(why.contains("cannot log in to m1") && why.contains("host_2"), "{why}");
    let unreachable = HostLine { control: "10.55.0.77".to_owned(), ..host.clone() };
    let brief = SshOptions { connect_timeout: Duration::from_millis(300), ..options(machines) };
    let why = probe_error(&unreachable, brief);
    assert!(why.contains("cannot connect to m1 (10.55.0.77:22)"), "{why}");
    let foreign = SshOptions { program: Some(PathBuf::from("/etc/passwd")), ..options(machines) };
    let why = probe_error(host, foreign);
    assert!(why.contains("does not run on this host") && why.contains("crt-static"), "{why}");
}

fn keys(machines: &Path) {
    let scratch = TempDir::new().unwrap();
    for (kind, phrase) in [("rsa", ""), ("ecdsa", ""), ("ed25519", "open sesame"), ("rsa", "open sesame")] {
        let key = scratch.path().join(format!("{kind}{}", phrase.len()));
        sshd::make_authorized_key(&key, kind, phrase);
        let passphrase = if !phrase.is_empty() { Some(phrase.to_owned()) } else { None };
        let key = SshOptions { key: Some(key), passphrase, ..options(machines) };
        let rows = probe(&hosts(machines)[..1], &key).unwrap();
        assert!(rows.iter().any(|row| row.able.is_ok()), "{kind} {phrase:?}: {rows:?}");
    }
}

fn other_logins(machines: &Path) {
    let scratch = TempDir::new().unwrap();
    let one = &hosts(machines)[..1];
    let usual = options(machines);
    let keyring = sshd::Keyring::start(scratch.path());
    let probe_with_agent = || {
        let mut copy = Command::new(std::env::current_exe().unwrap());
        copy.env(AGENT, machines).env("HOME", scratch.path()).env("SSH_AUTH_SOCK", &keyring.1);
        copy.status().unwrap().success()
    };
    assert!(!probe_with_agent(), "it has no key yet");
    keyring.add(&machines.join("key"));
    assert!(probe_with_agent());
    drop(keyring);

    on(1, "useradd --create-home worker; echo worker:sesame | chpasswd");
    let worker = SshOptions {
        user: Some("worker".to_owned()),
        key: Some(machines.join("host_2")),
        password: Some("sesame".to_owned()),
        remote_dir: "/home/worker/tribunal".to_owned(),
        ..usual
    };
    let why = probe_error(&one[0], SshOptions { password: Some("wrong".to_owned()), ..worker.clone() });
    assert!(why.contains("cannot log in to m1") && why.contains("the password"), "{why}");
    for row in probe(one, &worker).unwrap() {
        let can = matches!(
            row.fault,
            FaultKind::Kill | FaultKind::Pause | FaultKind::Clock | FaultKind::Damage | FaultKind::Members
        );
        // Faults that need no privileges are available to every user; the others are not available to this
        // one.
        assert!(
            row.able.is_ok() == can || row.fault == FaultKind::Disk || row.fault == FaultKind::Crash,
            "{row:?}"
        );
    }
    let why = probe_error(&one[0], SshOptions { sudo: true, ..worker.clone() });
    assert!(why.contains("configure sudo on the host"), "{why}");
    on(1, "echo 'worker ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/worker");
    let worker = SshOptions { sudo: true, ..worker };
    let rows = probe(one, &worker).unwrap();
    let row = rows.iter().find(|row| row.fault == FaultKind::Packets).unwrap();
    assert!(row.able.is_ok(), "{row:?}");
    clean(one, &worker).unwrap();
    assert_eq!(on(1, "ls -d /home/worker/tribunal"), "");
}

fn doctor(machines: &Path) {
    let rows = probe(&hosts(machines), &options(machines)).unwrap();
    assert_eq!(rows.len(), 5 * FaultKind::BASIC.len());
    assert!(rows.iter().all(|row| row.able.is_ok()), "{rows:?}");
    assert_eq!(rows[0].host, "m1");
    assert_eq!(count_processes(), 0);
}

fn serves(machines: &Path) {
    let mut bench = prepare(machines).started();
    wait_until(|| bench.cluster.primaries() == nodes([1]));
    assert_eq!(bench.write(3, 5), Outcome::Ok(Reply::Done), "n3 redirects to n1");
    assert_eq!(bench.read(5), Outcome::Ok(Reply::Read(Some(Value(5)))));
    let directories = || on(2, &format!("ls {REMOTE_DIR}/runs"));
    assert!(directories().lines().all(|name| name.ends_with("-n2")), "each node runs on its own host");
    assert_eq!(directories().lines().count(), 1);
    bench.stop();
    bench.stop();
    assert_eq!(directories(), "", "the node's directory is removed");
    assert!(bench.directory.path().join("run/nodes/n2/node.log").exists());
}

fn partition(machines: &Path) {
    let mut bench = prepare(machines).started();
    let apart = cut(vec![link(1, 2), link(1, 3), link(2, 1)]);
    let evidence = installed(bench.inject(apart));
    assert!(evidence.starts_with("3 of 3 links blocked"), "{evidence}");
    assert_eq!(bench.write(2, 6), Outcome::Ok(Reply::Done), "clients are not cut off");
    let evidence = bench.repair(FaultKind::Partition);
    assert!(evidence.starts_with("3 links were repaired, and"), "{evidence}");
    for _ in 0..5 {
        installed(bench.inject(cut(halves())));
        bench.repair(FaultKind::Partition);
    }
    bench.stop();
}

fn killed_and_paused_nodes(machines: &Path) {
    let mut bench = prepare(machines).started();
    let evidence = installed(bench.inject(kill(1)));
    assert!(evidence.starts_with("n1, process ") && evidence.contains("signal: 9"), "{evidence}");
    assert_eq!(bench.write(1, 7), Outcome::Fail(FailReason::Unreachable));
    assert!(matches!(bench.inject(kill(1)), Injection::Skipped(why) if why.contains("already down")));
    let evidence = installed(bench.inject(start(1)));
    assert!(evidence.contains("serves in term 1"), "{evidence}");
    assert_eq!(bench.write(1, 7), Outcome::Ok(Reply::Done));
    let evidence = installed(bench.inject(Fault::Pause { nodes: nodes([1]) }));
    assert!(evidence.contains("stopped (state T)"), "{evidence}");
    assert!(bench.write_times_out(1));
    bench.repair(FaultKind::Pause);
    assert_eq!(bench.write(1, 9), Outcome::Ok(Reply::Done));
    assert!(matches!(
        bench.inject(Fault::Crash { nodes: nodes([1]), unsynced: None }),
        Injection::Skipped(why) if why.contains("ordinary disk")
    ));
    assert!(bench.cluster.inject(kill(9)).is_err());

    let process = ProcessId(99);
    let write = Call::Write { key: Key(0), value: Value(666) };
    bench.cluster.invoke(process, NodeId(1), write, CALL_TIMEOUT).unwrap();
    let both = [bench.next_event(), bench.next_event()];
    let reported = both.iter().any(|arrival| {
        matches!(arrival, ClusterEvent::Exited { node: NodeId(1), how } if how.contains("exit requested by a write of 666"))
    });
    assert!(reported, "{both:?}");
    bench.stop();
}

/// Returns the control groups of agents on the hosts. They are in the same tree as this machine's, but belong
/// to other PID namespaces.
fn groups() -> String {
    let world = fs::read_link("/proc/self/ns/pid").unwrap().display().to_string();
    let here = format!("tribunal-agent-{}-*", world.replace(|letter: char| !letter.is_ascii_digit(), ""));
    let find = ["/sys/fs/cgroup", "-name", "tribunal-agent-*", "-not", "-name", &here];
    let found = Command::new("find").args(find).output().unwrap();
    String::from_utf8(found.stdout).unwrap()
}

fn pressure(machines: &Path) {
    let mut bench = prepare(machines).started();
    assert_eq!(bench.write(1, 7), Outcome::Ok(Reply::Done));
    let press = |node, pressure| Fault::Press { nodes: nodes([node]), pressure };
    // A limit of one thousandth affects even a node that does almost nothing.
    let busy = installed(bench.inject(press(1, Pressure::Cpu { permille: 1 })));
    assert!(busy.contains("and was throttled in"), "{busy}");
    assert_eq!(groups().lines().count(), 1, "{}", groups());
    // A new limit replaces the first one.
    let evidence = installed(bench.inject(press(1, Pressure::Freeze)));
    assert_eq!(evidence, "n1's cgroup is frozen");
    assert_eq!(groups().lines().count(), 1, "{}", groups());
    assert!(bench.write_times_out(1));
    let evidence = bench.repair(FaultKind::Pressure);
    assert_eq!(evidence, "n1 has no resource limit any more");
    assert_eq!(groups(), "");
    assert_eq!(bench.write(1, 9), Outcome::Ok(Reply::Done));

    installed(bench.inject(press(3, Pressure::Freeze)));
    let killed = installed(bench.inject(kill(3)));
    assert!(
        killed.starts_with("n3, process ") && killed.contains("signal: 9"),
        "a frozen node can be killed: {killed}"
    );
    // If an agent is killed, its guard kills the frozen node.
    installed(bench.inject(press(4, Pressure::Freeze)));
    let old_groups = groups();
    kill_agent(4);
    // After the reconnect the node is frozen again, in a control group of the new agent.
    wait_until(|| old_groups.lines().any(|group| !Path::new(group).exists()) && !groups().is_empty());
    // A limit has no effect on a node that happens to need no more memory.
    assert_eq!(bench.write(2, 888), Outcome::Ok(Reply::Done));
    bench.cluster.inject(press(2, Pressure::Memory { spare_kib: 16 })).unwrap();
    let starved = loop {
        // The kernel may kill it for lack of memory before the limit is observed.
        match bench.next_event() {
            ClusterEvent::Injected { result, .. } => break installed(result),
            ClusterEvent::Exited { node: NodeId(2), .. } => {}
            other => panic!("{other:?}"),
        }
    };
    assert!(starved.starts_with("n2 uses ") && starved.contains("and failed to get more"), "{starved}");
    bench.stop();
    assert_eq!(groups(), "");
}

fn packets(machines: &Path) {
    let mut bench = prepare(machines).started();
    // Packets from m1 to m2 are delayed; those in the other direction are not.
    let network = linux::net::Namespace::of_process(on_machine(1).parse().unwrap()).unwrap();
    let round_trip = |to: &str| {
        let to = format!("{to}:22");
        let connect = || {
            let begin = Instant::now();
            std::net::TcpStream::connect(&to).unwrap();
            begin.elapsed()
        };
        (0..3).map(|_| network.inside(connect).unwrap()).min().unwrap()
    };
    let trouble = LinkFault { delay_ms: 50, ..LinkFault::default() };
    let evidence = installed(bench.inject(Fault::Impair { links: vec![link(1, 2)], trouble }));
    assert!(evidence.contains("on 1 of 1 links 0 were lost"), "{evidence}");
    let late = round_trip("10.56.0.2");
    assert!(late >= Duration::from_millis(50), "{late:?}");
    assert_eq!(bench.write(2, 4), Outcome::Ok(Reply::Done), "clients are not delayed");

    let trouble = LinkFault { loss: 200, duplicate: 200, reorder: 200, corrupt: 200, ..LinkFault::default() };
    let links = [1, 2].iter().flat_map(|from| [3, 4, 5].map(|to| link(*from, to))).collect();
    let evidence = installed(bench.inject(Fault::Impair { links, trouble }));
    assert!(evidence.contains("on 6 of 6 links"), "{evidence}");
    let evidence = bench.repair(FaultKind::Packets);
    assert!(evidence.starts_with("7 links were repaired"), "{evidence}");

    // A connection that this fault affected would never be made.
    let trouble = LinkFault { hold: true, ..LinkFault::default() };
    installed(bench.inject(Fault::Impair { links: vec![link(1, 2)], trouble }));
    round_trip("10.56.0.3");
    round_trip("10.55.0.2");
    bench.repair(FaultKind::Packets);
    round_trip("10.56.0.2");
    bench.stop();
}

fn ipv6(machines: &Path) {
    let mut bench = prepare_on(HostLine::read(&machines.join("hosts6")).unwrap(), machines).started();
    let evidence = installed(bench.inject(cut(vec![link(1, 2), link(3, 2)])));
    assert!(evidence.starts_with("2 of 2 links blocked"), "{evidence}");
    let trouble = LinkFault { delay_ms: 5, ..LinkFault::default() };
    let evidence = installed(bench.inject(Fault::Impair { links: vec![link(4, 5)], trouble }));
    assert!(evidence.contains("on 1 of 1 links"), "{evidence}");
    assert_eq!(bench.write(2, 6), Outcome::Ok(Reply::Done), "clients are not cut off");
    for kind in [FaultKind::Partition, FaultKind::Packets] {
        bench.repair(kind);
    }
    bench.stop();
}

fn kill_agent(machine: u16) {
    on(machine, "kill -9 $(ps -eo pid,args | awk '/agent --stdio/ && !/awk/ { print $1 }')");
}

/// Returns how many lossy disks are mounted on a host.
fn mounts(machine: u16) -> String {
    on(machine, &format!("grep -c 'tribunal-[0-9-]* {REMOTE_DIR}' /proc/mounts")).trim().to_owned()
}

fn lossy(machines: &Path) {
    let mut bench = prepare(machines);
    bench.cluster.options.lossy_disks = true;
    bench.cluster.start().unwrap();
    assert_eq!(mounts(2), "1");
    let slow = DiskFault::SlowSyncs { delay_ms: 1 };
    // The toy never syncs, so no request is affected.
    let felt = bench.inject(Fault::Sicken { nodes: nodes([2]), illness: slow });
    assert!(matches!(&felt, Injection::Doubtful(why) if why.contains("no request was affected")), "{felt:?}");
    let evidence = installed(bench.inject(Fault::Crash { nodes: nodes([1]), unsynced: None }));
    assert!(evidence.starts_with("n1: process ") && evidence.contains("0 files lost"), "{evidence}");
    // The other nodes redirect clients to n1.
    bench.repair(FaultKind::Crash);
    assert_eq!(bench.write(2, 1), Outcome::Ok(Reply::Done));
    kill_agent(2);
    // The guard kills the node, and the new agent starts it again.
    wait_until(|| bench.write(2, 1) != Outcome::Ok(Reply::Done));
    wait_until(|| bench.write(2, 1) == Outcome::Ok(Reply::Done));
    assert_eq!(mounts(2), "1", "the old disk was unmounted, and a new one mounted");
    bench.stop();
    assert_eq!(mounts(2), "0");
}

/// Kills the sshd process of a host that serves the agent's connection.
fn disconnect(machine: u16) {
    on(machine, "kill -9 $(ps -eo pid,args | awk '/sshd: root@notty/ && !/awk/ { print $1 }')");
}

fn lost_at_the_end(machines: &Path) {
    let mut bench = prepare(machines).started();
    disconnect(2);
    bench.stop();
    assert_eq!(on(2, &format!("ls {REMOTE_DIR}/runs")), "");
}

fn lost(machines: &Path) {
    let mut bench = prepare(machines).started();
    installed(bench.inject(cut(vec![link(1, 2)])));
    // Each process of the node writes the file anew. Unlike the outage, that cannot be missed.
    let ready_since = || on(2, &format!("stat -c %y {REMOTE_DIR}/runs/*/ready"));
    let first_start = ready_since();
    assert_ne!(first_start, "");
    disconnect(2);
    wait_until(|| ready_since() != first_start);
    wait_until(|| bench.write(2, 1) == Outcome::Ok(Reply::Done));
    // The cut was installed again after the reconnect.
    let again = installed(bench.inject(cut(vec![link(1, 2)])));
    assert!(again.starts_with("1 of 1 links blocked"), "{again}");
    bench.repair(FaultKind::Partition);
    bench.stop();
}

/// Runs the controller that another test starts and kills.
fn wait_to_be_killed(machines: &Path) -> ! {
    let mut bench = prepare(machines);
    bench.cluster.options.lossy_disks = true;
    bench.cluster.start().unwrap();
    installed(bench.inject(cut(vec![link(1, 2), link(2, 1)])));
    let trouble = LinkFault { hold: true, ..LinkFault::default() };
    installed(bench.inject(Fault::Impair { links: vec![link(1, 4)], trouble }));
    installed(bench.inject(Fault::Pause { nodes: nodes([3]) }));
    installed(bench.inject(Fault::Press { nodes: nodes([5]), pressure: Pressure::Freeze }));
    fs::write(machines.join("faults-installed"), "").unwrap();
    std::thread::sleep(Duration::from_secs(60));
    std::process::exit(1)
}

/// Starts a controller and waits until it has injected its faults.
fn start_controller_with_faults(machines: &Path) -> Child {
    let mut controller = Command::new(std::env::current_exe().unwrap());
    let controller = controller.env(CONTROLLER, machines).spawn().unwrap();
    wait_until(|| machines.join("faults-installed").exists());
    controller
}

fn stop(controller: &Child) {
    let pid = nix::unistd::Pid::from_raw(controller.id().cast_signed());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGSTOP).unwrap();
}

fn killed_controller(machines: &Path) {
    let mut controller = start_controller_with_faults(machines);
    assert!(count_processes() >= 10, "five agents and five nodes");
    controller.kill().unwrap();
    controller.wait().unwrap();
    wait_until(|| count_processes() == 0);
    assert_eq!((mounts(2).as_str(), groups().as_str()), ("0", ""));
    // A packet filter or a cut that was left behind would make this cut fail or show no packets.
    let mut bench = prepare(machines).started();
    let evidence = installed(bench.inject(cut(vec![link(1, 2)])));
    assert!(evidence.starts_with("1 of 1 links blocked"), "{evidence}");
    bench.stop();
}

fn silent_controller(machines: &Path) {
    let mut controller = start_controller_with_faults(machines);
    // The connections stay open, but nothing is sent any more.
    let silent = Instant::now();
    stop(&controller);
    wait_until(|| count_processes() == 0);
    assert_eq!((mounts(2).as_str(), groups().as_str()), ("0", ""));
    assert!(silent.elapsed() > Duration::from_secs(3), "a short interruption has no effect");
    controller.kill().unwrap();
    controller.wait().unwrap();
}

fn killed_agents(machines: &Path) {
    let mut controller = start_controller_with_faults(machines);
    // It must not reconnect to the hosts.
    stop(&controller);
    (1..=5).for_each(kill_agent);
    wait_until(|| count_processes() == 0);
    for machine in 1..=5 {
        assert_eq!(mounts(machine), "0", "m{machine}");
    }
    assert_eq!(groups(), "", "the frozen node was thawed and killed");
    controller.kill().unwrap();
    controller.wait().unwrap();
}

fn shared(machines: &Path) {
    let mut bench = prepare(machines).started();
    let error = prepare(machines).cluster.start().unwrap_err().to_string();
    assert!(error.contains("another agent holds"), "{error}");
    assert_eq!(bench.write(1, 3), Outcome::Ok(Reply::Done), "the first run is not disturbed");
    bench.stop();
}

fn cleaning(machines: &Path) {
    let mut bench = prepare(machines).started();
    let error = clean(&hosts(machines)[..1], &options(machines)).unwrap_err().to_string();
    assert!(error.contains("another agent holds"), "{error}");
    assert_eq!(bench.write(1, 4), Outcome::Ok(Reply::Done), "the run was not disturbed");
    bench.stop();
    let others = format!("{REMOTE_DIR}/runs/other {REMOTE_DIR}/tribunal-notes");
    on(1, &format!("mkdir -p {REMOTE_DIR}/runs/1700000000000-77/n1/data {others}"));
    clean(&hosts(machines), &options(machines)).unwrap();
    let left = on(1, &format!("cd {REMOTE_DIR} && find . -mindepth 1 | sort"));
    assert_eq!(left, "./runs\n./runs/other\n./tribunal-notes\n", "they do not belong to a run");
    on(1, &format!("rmdir {others}"));
    clean(&hosts(machines), &options(machines)).unwrap();
    assert_eq!(on(1, &format!("ls -d {REMOTE_DIR}")), "");
}
