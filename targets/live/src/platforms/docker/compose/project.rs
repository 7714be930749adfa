//! The containers, networks, volumes and images that a run creates from a Compose file. All have its name and
//! label, so they are removed like its other objects, also after a kill.
//!
//! The user's file is not run as it is. It is resolved, reduced to the selected services, isolated from the
//! user's data (`isolation.rs`), and given the run's names and networks. The result goes to `docker compose
//! up` on standard input. A node is ready when its container is healthy and listens on the ports that are
//! expected of it.

use super::file::ComposeFile;
use super::output::ServiceContainer;
use crate::platforms::docker::access::Access;
use crate::platforms::docker::container_info::ContainerInfo;
use crate::platforms::docker::engine::Engine;
use crate::platforms::docker::{leftovers, resources};
use crate::run_id::{LABEL, RunId};
use history::NodeId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The time limit for pulling and building images, and for the start of services that wait for each other.
const UP_TIMEOUT: Duration = Duration::from_secs(1800);
/// How long a service may take to listen if the file declares no port of it. It may be a worker, which never
/// listens.
const GRACE: Duration = Duration::from_secs(3);
/// How long a service may take to listen if only its image declares a port.
const GRACE_WITH_PORT: Duration = Duration::from_secs(15);
/// The pause after a service was found not to be ready.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A node that is a container of a service.
#[derive(Debug, Clone)]
pub struct ServiceNode {
    /// The name of the service.
    pub service: String,
    /// The port to which clients connect, if they do.
    pub client_port: Option<u16>,
}

/// A running project. Dropping this removes it.
#[derive(Debug)]
pub struct Project {
    engine: Engine,
    access: Arc<Access>,
    run: RunId,
    nodes: BTreeMap<NodeId, ServiceNode>,
    /// The nodes that are ready only when they listen on some port.
    listeners: BTreeSet<NodeId>,
    /// The nodes that were ready since their last start.
    ready: Mutex<BTreeSet<NodeId>>,
    /// The directory for the output of containers that are no nodes, or of all if the start fails.
    logs: Option<PathBuf>,
}

/// The Compose file of the run, beside the output of its services. It exists only during a run whose suite is
/// started by Compose.
pub const FILE_FOR_SUITES: &str = "compose.json";

/// What a test uses of a Compose file.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    /// The services; empty for all.
    pub services: Vec<String>,
    /// Whether the suite runs in one of them.
    pub has_suite: bool,
}

impl Project {
    fn write_file_for_suites(&self, mut file: serde_json::Value) -> std::io::Result<()> {
        use std::os::unix::fs::OpenOptionsExt;
        let Some(logs) = &self.logs else { return Ok(()) };

        // A further container cannot have the address or the names of its service.
        for (_, service) in super::json::fields_mut(&mut file, "services") {
            for (_, endpoint) in super::json::fields_mut(service, "networks") {
                *endpoint = serde_json::Value::Null;
            }
        }
        std::fs::create_dir_all(logs)?;
        let private = std::fs::File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(logs.join(FILE_FOR_SUITES))?;
        Ok(serde_json::to_writer(private, &file)?)
    }

    /// Starts all services of these files, and waits at most `limit` until those of the `nodes` are ready.
    /// The output of services is kept in `logs`.
    ///
    /// # Errors
    /// If that fails: why. Nothing is left then.
    pub fn up(
        engine: Engine,
        access: Arc<Access>,
        files: &[PathBuf],
        selection: &Selection,
        nodes: BTreeMap<NodeId, ServiceNode>,
        limit: Duration,
        logs: Option<PathBuf>,
    ) -> Result<Project, String> {
        let file = ComposeFile::read(engine.command(), files)?
            .selected(&selection.services)?
            .isolated(engine.command())?;
        file.check(nodes.values().map(|node| &node.service))?;
        // What killed runs have left may hold the published ports.
        let _kept = leftovers::remove(&engine, RunId::is_over);

        let services = file.services();
        let mut listeners = BTreeSet::new();
        for (id, node) in &nodes {
            if services.iter().any(|service| service.name == node.service && !service.ports.is_empty()) {
                listeners.insert(*id);
            }
        }
        let run = RunId::new().map_err(|why| why.to_string())?;
        let mut project = Project { engine, access, run, nodes, listeners, ready: Mutex::default(), logs };

        let mut containers = BTreeMap::<String, Vec<String>>::new();
        for (id, node) in &project.nodes {
            containers.entry(node.service.clone()).or_default().push(project.container(*id));
        }
        let name = run.to_string();
        let changed = file.for_run(&name, &containers, &project.create_networks(&file)?)?;
        if selection.has_suite {
            project
                .write_file_for_suites(changed.clone())
                .map_err(|why| format!("cannot write {FILE_FOR_SUITES}: {why}"))?;
        }

        let directory = files[0].with_file_name(".").display().to_string();
        let up = [
            "compose",
            "--project-name",
            &name,
            "--project-directory",
            &directory,
            "--progress",
            "quiet",
            "--file",
            "-",
        ];
        // The file is passed on standard input, because it has the values of all variables, including
        // passwords.
        let input = Cursor::new(changed.to_string());
        let started =
            project.engine.run_tethered(&[&up[..], &["up", "--detach"]].concat(), input, UP_TIMEOUT);
        match started.map_err(|why| project.with_failures(why)).and_then(|_| project.await_nodes(limit)) {
            Ok(()) => Ok(project),
            Err(why) => Err(project.with_logs(why)),
        }
    }

    /// Adds the services that have failed to an error of Compose, which has only their names.
    fn with_failures(&self, mut why: String) -> String {
        for container in ServiceContainer::all(&self.engine, self.run) {
            if let Some(failure) = container.failure() {
                why += &format!("; {failure}; its log ends: {}", self.engine.log_tail(container.name()));
            }
        }
        why
    }

    /// Keeps the output of all services after a failed start, and adds its place to the error.
    fn with_logs(&self, why: String) -> String {
        let all = ServiceContainer::all(&self.engine, self.run);
        let Some(logs) = &self.logs else { return why };
        if all.is_empty() {
            return why;
        }

        for container in &all {
            if let Err(error) = container.keep(&self.engine, logs) {
                return format!(
                    "{why}; cannot keep the output of the services in {}: {error}",
                    logs.display()
                );
            }
        }
        format!("{why}; the output of all services is in {}", logs.display())
    }

    /// Keeps the output of the services that are no nodes, and warns of those that have failed, which nothing
    /// else shows.
    pub fn keep_other_logs(&self) {
        let Some(logs) = &self.logs else { return };
        let nodes = self.containers();
        let all = ServiceContainer::all(&self.engine, self.run);
        for container in all.iter().filter(|container| !nodes.iter().any(|node| node == container.name())) {
            if let Err(error) = container.keep(&self.engine, logs) {
                tracing::warn!("cannot keep the output of {}: {error}", container.service());
            }
            if let Some(failure) = container.failure() {
                tracing::warn!("{failure}; its output is in {}", logs.display());
            }
        }
    }

    /// Creates the networks of a file, and returns the range of addresses of each. Only such a network allows
    /// fixed addresses.
    fn create_networks(&self, file: &ComposeFile) -> Result<BTreeMap<String, String>, String> {
        let mut subnets = BTreeMap::new();
        for network in file.networks()? {
            let name = self.run.object_name(&network.key);
            let label = format!("{LABEL}={}", self.run);
            let options: Vec<&str> = network.options.iter().map(String::as_str).collect();
            let subnet = if let Some(subnet) = network.subnet {
                let create = ["network", "create", "--label", &label, "--subnet", &subnet, &name];
                self.engine.run(&[&create[..], &options].concat())?;
                subnet
            } else {
                let [a, b, c] = resources::create_network(&self.engine, self.run, &name, &options)?;
                format!("{a}.{b}.{c}.0/24")
            };
            subnets.insert(network.key, subnet);
        }
        Ok(subnets)
    }

    /// Waits until all nodes are ready at the same time. The engine still restarts those that exit because
    /// others are not.
    fn await_nodes(&mut self, limit: Duration) -> Result<(), String> {
        let begin = Instant::now();
        let names = self.containers();
        loop {
            let infos =
                ContainerInfo::of_all(&self.engine, &names.iter().map(String::as_str).collect::<Vec<_>>())?;
            let mut are_all_ready = true;
            let mut listening = Vec::new();
            for ((id, ServiceNode { service, .. }), info) in self.nodes.iter().zip(infos) {
                match info.exit_code() {
                    Some(0) => {
                        return Err(format!(
                            "{service} has ended; if it is a job, leave it out of [roles] (`tribunal init --compose`)"
                        ));
                    }
                    Some(code) => {
                        return Err(format!(
                            "{service} has exited with {code}; its log ends: {}",
                            self.log_tail(*id)
                        ));
                    }
                    None => {}
                }
                // A node without a health check that listens on no port may still be starting. It counts as
                // ready only after a grace period.
                let grace = if info.has_ports() { GRACE_WITH_PORT } else { GRACE }.min(limit);
                let may_listen = info.health().is_none() && begin.elapsed() < grace;
                match self.listens_if_ready(*id, &info) {
                    Ok(true) => listening.push(*id),
                    Ok(false) if !may_listen => {}
                    Err(why) if begin.elapsed() >= limit => {
                        let limit = limit.as_secs();
                        return Err(format!(
                            "{service} {why} after {limit} s (see `start_seconds`); its log ends: {}",
                            self.log_tail(*id)
                        ));
                    }
                    _ => are_all_ready = false,
                }
            }

            if let Some(loss) = self.access.loss() {
                return Err(loss);
            }
            if are_all_ready {
                self.listeners.extend(listening);
                return Ok(());
            }
            sleep(POLL_INTERVAL);
        }
    }

    fn log_tail(&self, node: NodeId) -> String {
        self.engine.log_tail(&self.container(node))
    }

    /// Returns whether a node listens on some port. The error says why it is not ready.
    fn listens_if_ready(&self, node: NodeId, info: &ContainerInfo) -> Result<bool, String> {
        if info.health().is_some_and(|health| health != "healthy") {
            return Err("is not healthy".to_owned());
        }
        let mut ports = self.access.sockets(info)?.ok_or("is not running")?.listening;
        ports.retain(|address| !address.ip().is_loopback());
        match self.client_port(node) {
            Some(port) if !ports.iter().any(|address| address.port() == port) => {
                Err(format!("does not listen on port {port}"))
            }
            _ if ports.is_empty() && self.listeners.contains(&node) => Err("listens on no port".to_owned()),
            _ => Ok(!ports.is_empty()),
        }
    }

    /// Finds out whether a node has become ready, for [`Project::is_ready`]. It blocks for a moment.
    pub fn observe(&self, node: NodeId) {
        let info = ContainerInfo::of(&self.engine, &self.container(node));
        if info.and_then(|info| self.listens_if_ready(node, &info)).is_ok() {
            self.ready.lock().insert(node);
        } else {
            sleep(POLL_INTERVAL);
        }
    }

    /// Returns whether a node was seen to be ready since its last start.
    pub fn is_ready(&self, node: NodeId) -> bool {
        self.ready.lock().contains(&node)
    }

    /// Records that a node is started.
    pub fn record_start(&self, node: NodeId) {
        self.ready.lock().remove(&node);
    }

    /// Returns the port of a node to which clients connect, if they do.
    pub fn client_port(&self, node: NodeId) -> Option<u16> {
        self.nodes.get(&node)?.client_port
    }

    fn container(&self, node: NodeId) -> String {
        self.run.object_name(format!("n{}", node.0))
    }

    /// Returns each node with the names of its service and of its container.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, &str, String)> {
        self.nodes.iter().map(|(id, node)| (*id, &*node.service, self.container(*id)))
    }

    /// Returns the names of the containers of the nodes, in their order.
    fn containers(&self) -> Vec<String> {
        self.nodes.keys().map(|node| self.container(*node)).collect()
    }

    /// Removes everything.
    ///
    /// # Errors
    /// If something is left: what.
    pub fn remove(&self) -> Result<(), String> {
        leftovers::remove(&self.engine, |run| run == self.run).map(drop)
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        if let Some(logs) = &self.logs {
            // This file has the values of all variables, also of passwords.
            let _missing = std::fs::remove_file(logs.join(FILE_FOR_SUITES));
        }
        if let Err(left) = self.remove() {
            tracing::error!("{left}; `tribunal clean` removes it once this program has ended");
        }
    }
}
