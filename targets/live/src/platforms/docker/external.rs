//! Existing containers: nodes already run in them, and their owner has configured them.
//!
//! This program neither creates nor removes them. It injects faults from the host as into any other
//! container, starts containers again that it has killed, and leaves them running in their original state.
//! Every change is first written to an undo log, so that it can be reverted even if this process is killed.

use super::container::output_command;
use super::published_ports;
use crate::control::node_control::NodeControl;
use crate::network::{Network, local_addresses};
use crate::platform::{ChildProcess, Hosts, PORTS, Placement};
use crate::platforms::containers::control::ContainerControl;
use crate::platforms::docker::{
    self, AttachedCommand, Attachment, Container, ContainerChanges, ContainerInfo, ContainerNetwork,
    ContainerProcess, Engine, UndoLog,
};
use agent::protocol::{Answer, Request};
use cluster::{Addresses, HarnessError, NodeCommand, NodeConfig, Ports};
use history::wording::joined;
use history::{NodeId, Rng};
use linux::cgroup::{CgroupError, Limit};
use linux::process::{self, Process};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The message why disk and data faults are not available if the nodes run in existing containers
/// (`--containers`).
pub const NO_DATA_FAULTS: &str =
    "data faults are not injected into existing containers; to use them, leave out --containers or --compose";

/// The message why membership changes are not available if the nodes run in existing containers
/// (`--containers`).
pub const NO_MEMBER_CHANGES: &str = "the members of a cluster in existing containers are fixed by their \
                                     configuration; to change them, leave out --containers or --compose";

/// The message why clock faults are not available if a system other than Tribunal's built-in reference node
/// runs in existing containers (`--containers`).
pub const NO_CLOCK_FAULTS: &str = "the clocks of systems in existing containers cannot be observed; to \
                                   change them, leave out --containers or --compose";

/// The advice if a node in an existing container (`--containers`) does not start. The end of the node's log
/// follows it.
const CONTAINERS_RUN_NODES: &str =
    "each container of --containers must run `tribunal node` of the same version; ";

/// How long the program in a container may take to listen, if the container has just started.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(3);

/// The containers that a run uses but did not create. Nodes run in them already, and keep running after the
/// test.
#[derive(Debug)]
pub struct ExternalContainers {
    engine: Engine,
    containers: BTreeMap<NodeId, ExternalContainer>,
    /// The ports on which each node listens.
    ports: Vec<u16>,
    network: ContainerNetwork,
    control: ContainerControl,
    /// The undo log: what must be reverted in them.
    undo_log: UndoLog,
    /// The commands that read their output until they exit.
    attached_commands: Mutex<BTreeMap<NodeId, AttachedCommand>>,
}

#[derive(Debug)]
struct ExternalContainer {
    name: String,
    /// The address on which its node listens.
    address: IpAddr,
    /// All its addresses that the engine reports.
    attachments: Vec<Attachment>,
    restart_policy: Option<String>,
    /// The signal that `docker stop` sends to it, and how long that waits for its exit.
    stop: (Signal, Duration),
}

/// Checks whether these containers can be used, without changing them. In each of them, a node must listen on
/// all of `ports`.
///
/// # Errors
/// If one cannot: why, and what to do about it.
pub fn check(engine: &Engine, names: &[String], ports: &[u16]) -> Result<(), String> {
    for name in names {
        inspect(engine, name, ports).map_err(|why| format!("{name}: {why}"))?;
    }
    Ok(())
}

/// Checks whether these containers keep their addresses if they are killed and started again.
///
/// # Errors
/// If one may not: why, and what to do about it.
pub fn check_addresses(engine: &Engine, names: &[String]) -> Result<(), String> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    // A container that is missing, or does not run on this machine, is reported when the cluster starts.
    let mut infos = ContainerInfo::of_all(engine, &names).unwrap_or_default();
    infos.retain(|info| info.clone().runs_here(engine) == Ok(true));
    let Some((name, at)) = infos.iter().find_map(|info| Some((info.name(), info.changing_address()?))) else {
        return Ok(());
    };
    Err(format!(
        "the address {} of the container {name} on the network {} is not fixed, so containers may swap addresses after a kill: \
         set it with `docker run --ip` or `--ip6`, or with `ipv4_address` or `ipv6_address` in Compose",
        at.address, at.network
    ))
}

impl ExternalContainers {
    /// Inspects these containers, one for each node in this order, and removes their restart policies until
    /// the end of the run. In each, a node must listen on all of `ports`: the client port of a system, or the
    /// three ports of Tribunal's built-in reference node. The random seed for link faults comes from `rng`.
    ///
    /// # Errors
    /// If one does not exist, is not running, contains no node, cannot be reached from this machine, is used
    /// by another run, or still has faults of an earlier one. None of them was changed then.
    pub fn find(
        engine: Engine,
        nodes: &[NodeId],
        names: &[String],
        ports: Vec<u16>,
        rng: &Rng,
    ) -> Result<ExternalContainers, HarnessError> {
        let (undo_log, containers) = inspect_all(&engine, nodes, names, &ports, UndoLog::open)?;
        let attachments =
            containers.iter().map(|(node, container)| (*node, container.attachments.clone())).collect();
        let network = ContainerNetwork::new(attachments, rng.split("network").bits());
        let containers = ExternalContainers {
            engine,
            containers,
            ports,
            network,
            control: ContainerControl::default(),
            undo_log,
            attached_commands: Mutex::default(),
        };
        containers.remove_restart_policies()?;
        Ok(containers)
    }

    /// Removes the restart policies, because a killed container must stay down until it is started here.
    fn remove_restart_policies(&self) -> Result<(), HarnessError> {
        for ExternalContainer { name, restart_policy, .. } in self.containers.values() {
            let Some(policy) = restart_policy else { continue };
            let doing = format!("remove the restart policy {policy} of the container {name}");
            let recorded = self.undo_log.record(name, |changes| changes.restart = Some(policy.clone()));
            recorded.map_err(|why| HarnessError::new(&doing, why))?;
            let Err(why) = self.engine.run(&["update", "--restart", "no", name]) else { continue };
            // The container still has its policy, so there is nothing to restore.
            self.undo_log
                .record(name, |changes| changes.restart = None)
                .map_err(|why| HarnessError::new(&doing, why))?;
            let error = HarnessError::new(&doing, why);
            return Err(error.advise(
                "with this policy the engine restarts killed containers: create the container without it",
            ));
        }
        Ok(())
    }

    fn container(&self, node: NodeId) -> &ExternalContainer {
        self.containers.get(&node).expect("only members have a host")
    }

    /// Starts the container of a node, runs `command`, which follows its output, and installs its link
    /// faults. Fails if the container's addresses have changed.
    fn run(&self, node: NodeId, mut command: Command) -> io::Result<Container> {
        let ExternalContainer { name, attachments: known, .. } = self.container(node);
        // This starts the program that the owner has configured. If the container is running already, it has
        // no effect.
        self.engine.run(&["start", name]).map_err(io::Error::other)?;
        // The command must not outlive this process; the container does.
        process::kill_on_parent_exit(&mut command);
        let container = Container::run(&self.engine, name, command, |process| {
            let now = ContainerInfo::of(&self.engine, name).map_err(io::Error::other)?.attachments();
            if now != *known {
                let [known, now] = [known, &now].map(|attachments| join_addresses(attachments));
                return Err(io::Error::other(format!(
                    "the address of the container {name} has changed from {known} to {now}: give it a fixed one (docker run --ip)"
                )));
            }
            self.network.register(node, process)?;
            self.control.register(node, process);
            Ok(())
        });
        container.map(Container::with_engine_status)
    }

    /// Updates what must be reverted in a node's container, in the undo log.
    fn record(&self, node: NodeId, change: impl FnOnce(&mut ContainerChanges)) -> io::Result<()> {
        self.undo_log.record(&self.container(node).name, change)
    }

    /// Returns the PID and start time of a container's process, for the undo log.
    fn identity(&self, node: NodeId, pid: Pid) -> Result<Option<Process>, String> {
        self.control.process(node, pid).map(|process| Some(process.identity()))
    }
}

fn join_addresses(attachments: &[Attachment]) -> String {
    if attachments.is_empty() {
        "none".to_owned()
    } else {
        joined(attachments.iter().map(|at| at.address), ", ")
    }
}

/// Opens the undo log by `open`, and inspects these containers, one for each node in this order. The log
/// comes first: if a run that was killed is still being cleaned up, `open` waits until that is done. Only
/// then do the containers have the state that this run has to restore.
fn inspect_all(
    engine: &Engine,
    nodes: &[NodeId],
    names: &[String],
    ports: &[u16],
    open: impl FnOnce(Engine, &[(&str, &str)]) -> Result<UndoLog, HarnessError>,
) -> Result<(UndoLog, BTreeMap<NodeId, ExternalContainer>), HarnessError> {
    let mut known = Vec::<(String, String)>::new();
    for (node, name) in nodes.iter().zip(names) {
        let info = query(engine, name).map_err(|why| unusable(*node, name, why))?;
        if let Some(index) = known.iter().position(|(_, id)| id == info.id()) {
            return Err(unusable(*node, name, format!("it is already used as {}", nodes[index])));
        }
        known.push((info.name().to_owned(), info.id().to_owned()));
    }
    let names_and_ids: Vec<(&str, &str)> =
        known.iter().map(|(name, id)| (name.as_str(), id.as_str())).collect();
    let undo_log = open(engine.clone(), &names_and_ids)?;

    let mut containers = BTreeMap::<NodeId, ExternalContainer>::new();
    for (node, name) in nodes.iter().zip(names) {
        let container = inspect(engine, name, ports).map_err(|why| unusable(*node, name, why))?;
        if let Some((other, _)) = containers.iter().find(|(_, other)| other.address == container.address) {
            let why = format!(
                "it shares its network with {other}, so the link between them cannot be cut: put each node into a pod of \
                 its own"
            );
            return Err(unusable(*node, name, why));
        }
        containers.insert(*node, container);
    }
    Ok((undo_log, containers))
}

/// Returns the error for a container that cannot be this node.
fn unusable(node: NodeId, name: &str, why: String) -> HarnessError {
    HarnessError::new(format!("use the container {name} as {node}"), why)
}

/// Queries the engine for a container.
fn query(engine: &Engine, name: &str) -> Result<ContainerInfo, String> {
    ContainerInfo::of(engine, name).map_err(|why| format!("{why}; {}", how_to_list(engine)))
}

fn how_to_list(engine: &Engine) -> String {
    format!("`{} ps` lists the running containers", engine.command())
}

/// Inspects a container, which must run on this machine and contain a node.
fn inspect(engine: &Engine, name: &str, ports: &[u16]) -> Result<ExternalContainer, String> {
    let info = query(engine, name)?;
    if !info.is_running() {
        return Err(format!("it is not running; {}", how_to_list(engine)));
    }
    if info.is_paused() {
        return Err(format!("it is paused; `{} unpause {name}` resumes it", engine.command()));
    }
    if let Some(reason) = info.why_not_restartable() {
        return Err(reason);
    }
    let reported_name = info.name().to_owned();
    let attachments = info.attachments();
    let restart_policy = info.restart_policy();
    let stop = info.graceful_stop();
    let process = info.process(engine)?.ok_or("it has just exited")?;
    if attachments.is_empty() {
        return Err(format!(
            "it has no address on any network of the engine, so its links cannot be cut; `{} network connect NETWORK {name}` \
             adds one",
            engine.command()
        ));
    }
    let address = find_node_address(&process, &attachments, ports)?;
    Ok(ExternalContainer { name: reported_name, address, attachments, restart_policy, stop })
}

/// Returns the address on which the node in a container listens.
fn find_node_address(
    process: &ContainerProcess,
    attachments: &[Attachment],
    ports: &[u16],
) -> Result<IpAddr, String> {
    let deadline = Instant::now() + LISTEN_TIMEOUT;
    loop {
        let listeners = docker::listening(process)?;
        for Attachment { address, .. } in attachments {
            if ports.iter().all(|port| docker::reaches(&listeners, *address, *port)) {
                return Ok(*address);
            }
        }
        if Instant::now() >= deadline {
            return Err(missing_node(&listeners, attachments, ports));
        }
        sleep(Duration::from_millis(50));
    }
}

/// Returns the error message for a container in which no node listens on `ports`.
fn missing_node(listeners: &[SocketAddr], attachments: &[Attachment], ports: &[u16]) -> String {
    let Ports { peers, clients, control } = PORTS;
    let found = if listeners.is_empty() { "nothing".to_owned() } else { joined(listeners, ", ") };
    if let [port] = ports {
        let addresses = join_addresses(attachments);
        return format!(
            "nothing accepts clients on port {port} of its addresses ({addresses}). Listening in it: {found}"
        );
    }
    format!(
        "no Tribunal node is listening in it. Each container of --containers must run `tribunal node --listen ADDRESS --ports \
         {peers},{clients},{control}` (for peers, clients and control) at one of its addresses ({}). Listening \
         in this one: {found}. docs/compose.yaml shows three such containers",
        join_addresses(attachments)
    )
}

impl Hosts for ExternalContainers {
    fn node_control(self: Arc<Self>) -> Arc<dyn NodeControl> {
        self
    }

    fn placement(&self, node: NodeId) -> Placement {
        Placement::direct(node, self.containers.keys(), PORTS, |node| self.container(node).address)
    }

    fn known_addresses(&self, node: NodeId) -> Option<Addresses> {
        let address = self.container(node).address;
        let ports = match self.ports[..] {
            [peers, clients, control] => [peers, clients, control],
            [clients, ..] => [clients; 3],
            [] => return None,
        };
        let [peers, clients, control] = ports.map(|port| SocketAddr::new(address, port));
        Some(Addresses { peers, clients, control })
    }

    fn graceful_stop(&self, node: NodeId) -> Option<(Signal, Duration)> {
        Some(self.container(node).stop)
    }

    fn command_on_host(&self, config: &NodeConfig, _: NodeCommand) -> io::Result<NodeCommand> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(output_command(&self.engine, &self.container(config.node).name, now))
    }

    fn spawn(&self, node: NodeId, command: Command) -> io::Result<Box<dyn ChildProcess>> {
        let started = self.network.start_node(node, || self.run(node, command))?;
        self.attached_commands.lock().insert(node, started.attached_command()?);
        // Entries for the previous process are obsolete, but the new cgroup has the same name, so its
        // limits stay recorded.
        self.record(node, |changes| {
            let limits = changes.limits.take();
            let restart = changes.restart.take();
            *changes = ContainerChanges { limits, restart, ..ContainerChanges::default() };
        })?;
        Ok(Box::new(started))
    }

    fn network(&self) -> &dyn Network {
        &self.network
    }

    fn unaffected_connections(&self) -> Vec<String> {
        let names = self.containers.iter().map(|(node, container)| (*node, &*container.name)).collect();
        let host = local_addresses().map_err(|why| why.to_string());
        published_ports::warnings(&self.engine, &names, host, |info| match info.process(&self.engine)? {
            Some(process) => docker::connections(&process),
            None => Ok(Vec::new()),
        })
    }

    fn has_own_networks(&self) -> bool {
        true
    }

    fn has_name_server(&self) -> bool {
        true
    }

    fn are_external(&self) -> bool {
        true
    }

    fn reference_node_advice(&self) -> &'static str {
        CONTAINERS_RUN_NODES
    }

    /// Ends only the command that reads the container's output; the container keeps running.
    fn detach(&self, node: NodeId) {
        if let Some(command) = self.attached_commands.lock().remove(&node) {
            command.detach();
        }
    }

    fn clean_up(&self) -> Result<(), String> {
        self.undo_log.close()
    }
}

/// Every change that would outlive this process is recorded before it is made.
impl NodeControl for ExternalContainers {
    fn request(&self, node: NodeId, request: Request, _: Option<&Path>) -> Result<Answer, String> {
        match request {
            Request::Wall | Request::Pressure => self.control.request(node, request, None),
            Request::ChangeClock { pid, .. } => {
                let process = self.identity(node, Pid::from_raw(pid.cast_signed()))?;
                self.record(node, |changes| changes.skewed = process).map_err(|why| why.to_string())?;
                self.control.request(node, request, None)
            }
            Request::Restore => {
                // If it fails, the change stays recorded, unless the process has ended.
                let answer = self.control.request(node, request, None)?;
                if answer != Answer::Done {
                    self.record(node, |changes| changes.skewed = None).map_err(|why| why.to_string())?;
                }
                Ok(answer)
            }
            Request::LimitResources { pid, limit } => {
                self.remove_limit(node)?;
                let pid = Pid::from_raw(pid.cast_signed());
                let process = self.identity(node, pid)?;
                let starved = if matches!(limit, Limit::Memory { .. }) { process } else { None };
                self.control.limit_resource_with(node, pid, limit, |before| {
                    let recorded = self.record(node, |changes| {
                        changes.limits = Some(before.clone());
                        changes.starved = starved;
                    });
                    recorded.map_err(|source| CgroupError {
                        doing: "record its current limits".to_owned(),
                        source,
                    })
                })
            }
            Request::Release => {
                self.control.remove_limit(node)?;
                let recorded = self.record(node, |changes| {
                    changes.limits = None;
                    changes.killed |= changes.starved.take().is_some_and(Process::is_gone);
                });
                recorded.map(|()| Answer::Done).map_err(|why| why.to_string())
            }
            _ => Err(NO_DATA_FAULTS.to_owned()),
        }
    }

    fn signal(&self, node: NodeId, pid: Pid, signal: Signal) -> io::Result<()> {
        match signal {
            Signal::SIGKILL | Signal::SIGTERM => self.record(node, |changes| changes.killed = true)?,
            Signal::SIGSTOP => {
                let process = self.identity(node, pid).map_err(io::Error::other)?;
                self.record(node, |changes| changes.paused = process)?;
            }
            _ => {}
        }

        let (stop_signal, _) = self.container(node).stop;
        if signal == Signal::SIGTERM && stop_signal != signal {
            return self.control.process(node, pid).map_err(io::Error::other)?.signal_init(stop_signal);
        }

        self.control.signal(node, pid, signal)?;
        if signal == Signal::SIGCONT { self.record(node, |changes| changes.paused = None) } else { Ok(()) }
    }

    fn is_stopped(&self, node: NodeId, pid: Pid) -> Option<bool> {
        self.control.is_stopped(node, pid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn containers_are_inspected_after_a_killed_run_was_cleaned_up() {
        let directory = tempfile::tempdir().unwrap();
        let restored = directory.path().join("restored");
        let answer = r#"[{"Id": "1", "Name": "/a", "State": {"Running": true, "Paused": '$paused'}}]"#;
        let script = format!("paused=true\ntest -e {} && paused=false\necho '{answer}'", restored.display());
        let engine = Engine::of_script(directory.path(), &script);
        let names = ["a".to_owned()];
        let ports = [7001];
        let found = inspect_all(&engine, &[NodeId(1)], &names, &ports, |engine, containers| {
            assert_eq!(containers, [("a", "1")]);
            fs::write(&restored, "").unwrap();
            UndoLog::open_in(&directory.path().join("logs"), engine, containers)
        });
        let why = found.unwrap_err().to_string();
        assert!(why.contains("it has just exited"), "it is no longer paused: {why}");
    }
}
