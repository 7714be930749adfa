//! Makes the containers of a Compose project the hosts of a cluster.
//!
//! The run has created the containers and removes them at the end, so no fault needs an undo log. Faults are
//! injected through an [`Access`]. Compose has already started the containers, so the command that stands for
//! a node is `docker logs --follow`, which ends when the container exits.

use super::project::Project;
use crate::control::namespaces::NamespaceRequest;
use crate::control::node_control::NodeControl;
use crate::network::Network;
use crate::platform::{ChildProcess, Endpoint, Hosts, PORTS, Placement};
use crate::platforms::containers::helper_link::{Mirror, report_loss};
use crate::platforms::containers::site::SiteRequest;
use crate::platforms::docker::access::Access;
use crate::platforms::docker::container::output_command;
use crate::platforms::docker::{
    AttachedCommand, Attachment, Container, ContainerInfo, Engine, published_ports,
};
use agent::protocol::{Answer, Request};
use cluster::{Addresses, ClockTimes, HarnessError, NodeCommand, NodeConfig};
use history::NodeId;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;

/// The services of a running project.
pub struct ComposeHosts {
    engine: Engine,
    access: Arc<Access>,
    /// Forwards connections to the containers through the helper, if this process cannot reach them.
    mirror: Option<Mirror>,
    services: BTreeMap<NodeId, Service>,
    /// The commands that read the output of the containers until they exit.
    attached_commands: Mutex<BTreeMap<NodeId, AttachedCommand>>,
    project: Project,
}

/// The container of a node.
struct Service {
    name: String,
    attachments: Vec<Attachment>,
    /// The address that commands and client programs get.
    address: IpAddr,
    restart_policy: Option<String>,
    /// The signal that `docker stop` sends to it, and how long that waits for its exit.
    stop: (Signal, Duration),
}

impl Service {
    fn has_address(&self, address: IpAddr) -> bool {
        self.address == address || self.attachments.iter().any(|attachment| attachment.address == address)
    }
}

impl ComposeHosts {
    /// Takes over the containers of a project. `seed` is the random seed for link faults.
    ///
    /// # Errors
    /// If one has exited, or the engine refuses.
    pub fn new(
        engine: Engine,
        access: Arc<Access>,
        project: Project,
        seed: u64,
    ) -> Result<ComposeHosts, String> {
        let mirror = access.helper_in_other_network().map(Mirror::new);
        let mut services = BTreeMap::new();
        let mut unreachable = Vec::new();

        for (node, service, name) in project.nodes() {
            let info = ContainerInfo::of(&engine, &name)?;
            let attachments = info.attachments();
            let (Some(sockets), Some(first)) = (access.sockets(&info)?, attachments.first()) else {
                return Err(format!("{service} has just exited"));
            };

            let ports: BTreeSet<u16> =
                sockets.listening.iter().filter(|at| !at.ip().is_loopback()).map(SocketAddr::port).collect();
            let mut address = first.address;
            if let Some(mirror) = &mirror {
                mirror.set_destination(node.0 as u8, Some(first.address));
                let (mirrored, reasons) = mirror.forward_ports(node.0 as u8, &ports);
                address = mirrored;
                unreachable.extend(reasons.iter().map(|reason| format!("{service} {reason}")));
            }

            // A killed container must stay down until it is started here.
            let restart_policy = info.restart_policy();
            let stop = info.graceful_stop();
            if restart_policy.is_some() {
                engine.run(&["update", "--restart", "no", &name])?;
            }
            services.insert(node, Service { name, attachments, address, restart_policy, stop });
        }

        unreachable.dedup();
        if !unreachable.is_empty() {
            tracing::warn!(
                "commands and client programs must use published ports to reach {}",
                unreachable.join(", and ")
            );
        }
        let attachments =
            services.iter().map(|(node, service)| (*node, service.attachments.clone())).collect();
        access.ask::<()>(SiteRequest::Attach(attachments, seed))?;
        Ok(ComposeHosts { engine, access, mirror, services, attached_commands: Mutex::default(), project })
    }

    fn service(&self, node: NodeId) -> &Service {
        self.services.get(&node).expect("only members have a host")
    }

    /// Starts the container of a node, and runs `command`, which follows its output.
    fn run(&self, node: NodeId, mut command: Command) -> io::Result<Container> {
        let name = &self.service(node).name;
        // If the container is running already, this has no effect.
        self.engine.run(&["start", name]).map_err(io::Error::other)?;

        linux::process::kill_on_parent_exit(&mut command);
        let container = Container::run_and_find(&self.engine, name, command, |info: ContainerInfo| {
            self.access.register(node, &info).map_err(io::Error::other)
        })?;
        Ok(container.with_engine_status())
    }

    fn block_replies(&self, node: NodeId, is_blocked: bool) -> io::Result<()> {
        self.access.ask(SiteRequest::BlockReplies(node, is_blocked)).map_err(io::Error::other)
    }
}

impl Hosts for ComposeHosts {
    fn node_control(self: Arc<Self>) -> Arc<dyn NodeControl> {
        self
    }

    fn placement(&self, node: NodeId) -> Placement {
        Placement::direct(node, self.services.keys(), PORTS, |node| self.service(node).address)
    }

    fn known_addresses(&self, node: NodeId) -> Option<Addresses> {
        let clients =
            SocketAddr::new(self.service(node).address, self.project.client_port(node).unwrap_or_default());
        if !self.project.is_ready(node) {
            return None;
        }
        Some(Addresses { peers: clients, clients, control: clients })
    }

    fn address_for_commands(&self, node: NodeId) -> Option<IpAddr> {
        Some(self.service(node).address)
    }

    fn exec_command(&self, node: NodeId) -> Option<Vec<String>> {
        Some([self.engine.command(), "exec", &self.service(node).name].map(str::to_owned).to_vec())
    }

    fn fetch_ready_file(&self, config: &NodeConfig) -> io::Result<()> {
        self.project.observe(config.node);
        Ok(())
    }

    fn report_lost_hosts(&self, lost: UnboundedSender<NodeId>) {
        let (Access::Helper(_), Some(node)) = (&*self.access, self.services.keys().next().copied()) else {
            return;
        };
        let access = Arc::downgrade(&self.access);
        report_loss(node, lost, move || access.upgrade().map(|access| access.loss().is_some()));
    }

    fn is_connected(&self, _: NodeId) -> bool {
        self.access.loss().is_none()
    }

    fn reconnect(&self, _: NodeId) -> Result<(), HarnessError> {
        Err(HarnessError::new("go on injecting faults", self.access.loss().unwrap_or_default()))
    }

    fn relay_failure(&self) -> Option<String> {
        let loss = self.access.loss();
        if self.mirror.is_some() { loss } else { None }
    }

    fn graceful_stop(&self, node: NodeId) -> Option<(Signal, Duration)> {
        Some(self.service(node).stop)
    }

    fn restarts(&self, node: NodeId, has_failed: bool) -> bool {
        self.service(node)
            .restart_policy
            .as_ref()
            .is_some_and(|policy| has_failed || !policy.starts_with("on-failure"))
    }

    fn command_on_host(&self, config: &NodeConfig, _: NodeCommand) -> io::Result<NodeCommand> {
        // The first command reads the output from its beginning, because all of it belongs to the run. After
        // a restart, it reads from now on, by the clock of the engine's machine, which may differ from ours.
        let is_new = !self.attached_commands.lock().contains_key(&config.node);
        let now = if is_new { 0 } else { self.wall_clock(config.node).map_err(io::Error::other)? };
        Ok(output_command(
            &self.engine,
            &self.service(config.node).name,
            Duration::from_nanos(now.cast_unsigned()),
        ))
    }

    fn spawn(&self, node: NodeId, command: Command) -> io::Result<Box<dyn ChildProcess>> {
        self.project.record_start(node);

        let started = match self.block_replies(node, true).and_then(|()| self.run(node, command)) {
            Ok(started) => started,
            Err(why) => {
                self.block_replies(node, false)?;
                return Err(why);
            }
        };
        self.attached_commands.lock().insert(node, started.attached_command()?);
        Ok(Box::new(started))
    }

    fn open_endpoint(&self, at: SocketAddr) -> io::Result<Endpoint> {
        let service = self.services.iter().find(|(_, service)| service.has_address(at.ip()));
        let address = match (&self.mirror, service) {
            (Some(mirror), Some((node, _))) => mirror.local_address(node.0 as u8, at.port())?,
            _ => at,
        };
        Ok(Endpoint { address, proxy: None })
    }

    fn network(&self) -> &dyn Network {
        &*self.access
    }

    fn in_namespaces(&self, request: &NamespaceRequest) -> Option<Result<serde_json::Value, String>> {
        Some(self.access.ask(SiteRequest::InNamespaces(request.clone())))
    }

    fn has_name_server(&self) -> bool {
        true
    }

    fn observe_clocks(&self, node: NodeId) -> Option<ClockTimes> {
        let (wall_ns, monotonic_ns) = self.access.ask::<Option<_>>(SiteRequest::Clocks(node)).ok()??;
        Some(ClockTimes { wall_ns, monotonic_ns })
    }

    fn unaffected_connections(&self) -> Vec<String> {
        let names = self.services.iter().map(|(node, service)| (*node, &*service.name)).collect();
        published_ports::warnings(&self.engine, &names, self.access.ask(SiteRequest::Addresses), |info| {
            Ok(self.access.sockets(&info)?.map(|sockets| sockets.connected).unwrap_or_default())
        })
    }

    fn are_external(&self) -> bool {
        true
    }

    /// Ends only the command that reads the container's output.
    fn detach(&self, node: NodeId) {
        if let Some(command) = self.attached_commands.lock().remove(&node) {
            command.detach();
        }
    }

    fn clean_up(&self) -> Result<(), String> {
        let closed = self.access.close();
        self.project.keep_other_logs();
        self.project.remove().and(closed)
    }
}

impl NodeControl for ComposeHosts {
    fn request(&self, node: NodeId, request: Request, _: Option<&Path>) -> Result<Answer, String> {
        self.access.ask(SiteRequest::Control(node, request))
    }

    fn signal(&self, node: NodeId, pid: Pid, signal: Signal) -> io::Result<()> {
        // Like `docker stop`, a graceful stop sends the container's stop signal to its init process only.
        let only_first = signal == Signal::SIGTERM;
        let (stop_signal, _) = self.service(node).stop;
        let signal = if only_first { stop_signal } else { signal };
        self.access
            .ask(SiteRequest::Signal { node, pid: pid.as_raw(), signal: signal as i32, only_first })
            .map_err(io::Error::other)
    }

    fn is_stopped(&self, node: NodeId, pid: Pid) -> Option<bool> {
        self.access.ask(SiteRequest::HasStopped(node, pid.as_raw())).ok().flatten()
    }
}
