//! Runs every node in a container of its own.
//!
//! The container engine's command line creates and removes the containers. Faults are injected from the host,
//! through a container's processes and its network namespace. The container's main process is the node, so
//! killing it stops the container, and `docker run` exits with its status.
//!
//! If this process is killed, the engine does not notice. Its [`crate::warden`] removes the containers, the
//! network and the image. Without a warden, nodes exit by themselves if their status was not read for some
//! time ([`LEASE_MS`]). That ends their containers, and the network and the image remain for
//! `tribunal clean`.

use super::external::{self, ExternalContainers, NO_CLOCK_FAULTS, NO_DATA_FAULTS, NO_MEMBER_CHANGES};
use crate::control::node_control::NodeControl;
use crate::network::Network;
use crate::platform::{ChildProcess, Hosts, PORTS, Placement, Platform};
use crate::platforms::containers::control::ContainerControl;
use crate::platforms::docker::{
    self, Attachment, Container, ContainerNetwork, ContainerProcess, DockerResources, Engine,
};
use crate::platforms::runtime;
use crate::run_id::RunId;
use cluster::{Framing, HarnessError, NodeCommand, NodeConfig};
use history::{FaultKind, NodeId, Rng};
use linux::portable_program;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// The path of this program in containers with the image of another system.
const PROGRAM: &str = "/.tribunal";
/// After how many milliseconds without a status request a node must exit.
const LEASE_MS: u32 = 7000;

/// Which container engine to use, and which containers to create or to use.
#[derive(Debug, Clone)]
pub struct DockerOptions {
    /// The container engine's command: `docker`, or one that takes the same arguments.
    pub command: String,
    /// The program to put into the nodes' image; if not set, this program.
    pub program: Option<PathBuf>,
    /// Existing containers in which nodes already run, in the order of the nodes; empty if containers are to
    /// be created.
    pub existing: Vec<String>,
    /// The system that runs in the containers; `None` for Tribunal's built-in reference node.
    pub system: Option<ContainerizedSystem>,
}

/// What containers need to run a system under test that a definition file describes.
#[derive(Debug, Clone)]
pub struct ContainerizedSystem {
    /// The image with its programs; `None` if containers exist already.
    pub image: Option<String>,
    /// The directory of the definition file, which is mounted under the same path; `None` if the definition
    /// is part of this program.
    pub directory: Option<PathBuf>,
    /// The port at which clients reach each node.
    pub client_port: u16,
}

impl Default for DockerOptions {
    fn default() -> DockerOptions {
        DockerOptions { command: "docker".to_owned(), program: None, existing: Vec::new(), system: None }
    }
}

impl DockerOptions {
    /// Checks whether this machine can run the nodes in these containers and inject faults into them.
    ///
    /// # Errors
    /// If they cannot: why, and what to do about it.
    pub fn check_support(&self) -> Result<(), String> {
        let engine = Engine::new(&self.command);
        engine.check_support()?;
        if !self.existing.is_empty() {
            return external::check(&engine, &self.existing, &self.ports());
        }
        docker::program(self.program.as_deref()).map(|_| ()).map_err(|why| why.to_string())
    }

    /// Returns the names of the running containers that Docker Compose has started from this file, in the
    /// order of their services. If the environment variable `COMPOSE_PROJECT_NAME` names a project, as for
    /// Compose itself, only its containers count.
    ///
    /// # Errors
    /// If there are none, or one of them does not run.
    pub fn compose_containers(&self, file: &Path) -> Result<Vec<String>, HarnessError> {
        let project = std::env::var("COMPOSE_PROJECT_NAME").ok().filter(|name| !name.is_empty());
        docker::compose_containers(&Engine::new(&self.command), file, project.as_deref())
            .map_err(|why| HarnessError::new(format!("find the containers of {}", file.display()), why))
    }

    /// Returns the program that runs in containers, however it is linked.
    pub fn program_file(&self) -> Result<PathBuf, HarnessError> {
        docker::program(self.program.as_deref())
    }

    /// Unpacks all files of an image into the empty directory `to`, except devices, and returns the
    /// environment variables that its containers have. Pulls the image if the engine does not have it.
    ///
    /// # Errors
    /// If the engine has no such image, or the files cannot be written.
    pub fn unpack_image(&self, image: &str, to: &Path) -> Result<Vec<(String, String)>, HarnessError> {
        let engine = Engine::new(&self.command);
        docker::pull_if_missing(&engine, image)?;
        docker::unpack(&engine, image, to)
            .map_err(|why| HarnessError::new(format!("unpack the image {image}"), why))
    }

    /// Returns the ports on which the node in an existing container must listen.
    fn ports(&self) -> Vec<u16> {
        match &self.system {
            Some(system) => vec![system.client_port],
            None => vec![PORTS.peers, PORTS.clients, PORTS.control],
        }
    }

    /// Removes the containers, networks and images that ended runs have left in the engine, and returns their
    /// names; `None` if the engine is not installed.
    ///
    /// # Errors
    /// If the engine refuses, or is not running. Then something may be left.
    pub fn clean(&self) -> Result<Option<Vec<String>>, HarnessError> {
        let engine = Engine::new(&self.command);
        if !engine.is_installed() {
            return Ok(None);
        }
        let doing = "remove what killed runs have left in the container engine";
        docker::remove(&engine, RunId::is_over).map(Some).map_err(|why| HarnessError::new(doing, why))
    }
}

/// Runs every node in a container, on one network. Needs root, and a container engine on this machine.
#[derive(Debug, Clone, Default)]
pub struct DockerPlatform(pub DockerOptions);

impl Platform for DockerPlatform {
    fn set_up(
        &self,
        nodes: &[NodeId],
        _: Framing,
        rng: &Rng,
    ) -> Result<(Runtime, Arc<dyn Hosts>), HarnessError> {
        let engine = Engine::new(&self.0.command);
        engine.check_support().map_err(|why| HarnessError::new("create containers", why))?;
        if !self.0.existing.is_empty() {
            let external = ExternalContainers::find(engine, nodes, &self.0.existing, self.0.ports(), rng)?;
            return Ok((runtime()?, Arc::new(external)));
        }

        let program = docker::program(self.0.program.as_deref())?;
        if let Some(ContainerizedSystem { image: Some(image), .. }) = &self.0.system {
            docker::pull_if_missing(&engine, image)?;
        }
        let runtime = runtime()?;
        let resources = DockerResources::create(engine, &program, nodes.len())?;

        let attachments = nodes.iter().enumerate().map(|(index, node)| {
            (*node, vec![Attachment { network: resources.name(), address: resources.address(index).into() }])
        });
        let network = ContainerNetwork::new(attachments.collect(), rng.split("network").bits());
        let hosts = ContainerHosts {
            nodes: nodes.to_vec(),
            program,
            program_copy: Mutex::default(),
            system: self.0.system.clone(),
            resources,
            network,
            data_dirs: Mutex::default(),
            control: Arc::default(),
        };
        Ok((runtime, Arc::new(hosts)))
    }

    fn check_fault(&self, kind: FaultKind) -> Result<(), String> {
        match kind {
            FaultKind::Crash | FaultKind::Disk | FaultKind::Damage if !self.0.existing.is_empty() => {
                Err(NO_DATA_FAULTS.to_owned())
            }
            FaultKind::Members if !self.0.existing.is_empty() => Err(NO_MEMBER_CHANGES.to_owned()),
            FaultKind::Clock if !self.0.existing.is_empty() && self.0.system.is_some() => {
                Err(NO_CLOCK_FAULTS.to_owned())
            }
            FaultKind::Kill => external::check_addresses(&Engine::new(&self.0.command), &self.0.existing),
            FaultKind::Partition | FaultKind::Packets => linux::net::check_input_filter(),
            _ => Ok(()),
        }
    }
}

/// The containers of a running cluster.
#[derive(Debug)]
struct ContainerHosts {
    nodes: Vec<NodeId>,
    program: PathBuf,
    /// The program with its libraries, for the containers of another image.
    program_copy: Mutex<Option<TempDir>>,
    system: Option<ContainerizedSystem>,
    resources: DockerResources,
    network: ContainerNetwork,
    /// The path of each node's data directory on the host.
    data_dirs: Mutex<BTreeMap<NodeId, PathBuf>>,
    control: Arc<ContainerControl>,
}

impl ContainerHosts {
    fn address(&self, node: NodeId) -> std::net::Ipv4Addr {
        let index = self.nodes.iter().position(|known| *known == node);
        self.resources.address(index.expect("only members have a host"))
    }

    /// Installs the link faults of a container that has just started, and checks that it sees its lossy disk.
    fn on_start(&self, node: NodeId, process: &Arc<ContainerProcess>) -> io::Result<()> {
        self.network.register(node, process)?;
        self.control.register(node, process);
        let data = self.data_dirs.lock().get(&node).cloned().unwrap_or_default();
        match linux::disk::is_visible_to(process.identity().pid, &data) {
            Ok(true) => Ok(()),
            Ok(false) => Err(io::Error::other(format!(
                "the file system for crash and disk faults at {} is not visible in its container, because \
                 the container engine runs in a mount namespace of its own: leave out these faults",
                data.display()
            ))),
            Err(why) => Err(io::Error::other(why)),
        }
    }

    /// Returns the arguments by which a container executes the command of a node: in the image of this
    /// program or, for another system, in its image with this program mounted into it.
    fn image(&self, node_directory: &Path) -> io::Result<Vec<String>> {
        let Some(ContainerizedSystem { image: Some(image), directory, .. }) = &self.system else {
            return Ok(vec![self.resources.name()]);
        };

        let mut args = Vec::new();
        for (from, to) in self.program_mounts(node_directory)? {
            args.extend(read_only_mount(&from, to));
        }
        if let Some(directory) = directory {
            args.extend(read_only_mount(directory, &directory.display().to_string()));
        }
        args.extend(["--entrypoint", PROGRAM, image].map(str::to_owned));
        Ok(args)
    }

    /// Returns the paths of the program and its libraries on this machine and in a container. A dynamically
    /// linked program is copied into the directory of the first node, because the engine may have a `/tmp` of
    /// its own.
    fn program_mounts(&self, node_directory: &Path) -> io::Result<Vec<(PathBuf, &'static str)>> {
        if docker::image::is_static_program(&self.program) {
            return Ok(vec![(std::path::absolute(&self.program)?, PROGRAM)]);
        }

        let mut kept = self.program_copy.lock();
        let copy = match kept.take() {
            Some(copy) => copy,
            None => {
                let copy = TempDir::with_prefix_in(".program-", node_directory)?;
                tar::Archive::new(&docker::image::archive(&self.program, PROGRAM)?[..]).unpack(&copy)?;
                copy
            }
        };
        let root = kept.insert(copy).path();
        let mounts =
            [PROGRAM, portable_program::FOLDER].map(|to| (root.join(to.trim_start_matches('/')), to));
        Ok(mounts.into_iter().filter(|(from, _)| from.exists()).collect())
    }
}

impl Hosts for ContainerHosts {
    fn node_control(self: Arc<Self>) -> Arc<dyn NodeControl> {
        Arc::clone(&self.control) as Arc<dyn NodeControl>
    }

    fn placement(&self, node: NodeId) -> Placement {
        Placement::direct(node, &self.nodes, PORTS, |node| self.address(node).into())
    }

    /// Runs the program in the image. The node's directory is mounted into the container under the same path.
    fn command_on_host(&self, config: &NodeConfig, launch: NodeCommand) -> io::Result<NodeCommand> {
        let directory = std::path::absolute(config.data.parent().unwrap_or(&config.data))?;
        let image = self.image(&directory)?;
        let directory = directory.display();
        self.data_dirs.lock().insert(config.node, std::path::absolute(&config.data)?);
        let owner = format!("{}:{}", nix::unistd::geteuid(), nix::unistd::getegid());

        let mut options = vec![
            // The image exists only locally.
            ("pull", "never".to_owned()),
            ("name", self.resources.container(config.node)),
            ("hostname", config.node.to_string()),
            ("label", self.resources.label()),
            ("network", self.resources.name()),
            ("ip", self.address(config.node).to_string()),
            ("user", owner),
            ("workdir", directory.to_string()),
            ("mount", bind(&directory, &directory)),
            ("log-driver", "none".to_owned()),
            ("env", format!("TRIBUNAL_LEASE_MS={LEASE_MS}")),
            ("env", format!("{}=1", cluster::OWN_HOSTS_FILE)),
        ];
        // The values may have passwords, so the engine's command takes them from its own environment.
        for (name, _) in &launch.env {
            options.push(("env", name.clone()));
        }

        let mut args = vec!["run".to_owned(), "--rm".to_owned()];
        if let Some(unconfined) = docker::selinux_args() {
            args.extend(unconfined.map(str::to_owned));
        }
        for (name, value) in options {
            args.extend([format!("--{name}"), value]);
        }
        args.extend(image);
        args.extend(launch.args);
        Ok(NodeCommand { program: self.resources.engine().command().into(), args, env: launch.env })
    }

    fn spawn(&self, node: NodeId, command: Command) -> io::Result<Box<dyn ChildProcess>> {
        let engine = self.resources.engine();
        let name = self.resources.container(node);
        let started = self.network.start_node(node, || {
            Container::run(engine, &name, command, |process| self.on_start(node, process)).inspect_err(|_| {
                // The start's error is the one to report; what is left of the container is removed at the end
                // of the run.
                let _gone = engine.run(&["rm", "--force", &name]);
            })
        });
        Ok(Box::new(started?))
    }

    fn network(&self) -> &dyn Network {
        &self.network
    }

    /// Nothing has to undo this, because the next container of the node has a new network namespace.
    fn silence(&self, node: NodeId) -> Result<(), String> {
        self.network.silence(node)
    }

    fn has_own_networks(&self) -> bool {
        true
    }

    fn clean_up(&self) -> Result<(), String> {
        self.program_copy.lock().take();
        self.resources.clean_up()
    }
}

/// Returns the arguments that mount a path of this machine into a container, which cannot change it.
fn read_only_mount(from: &Path, to: &str) -> [String; 2] {
    ["--mount".to_owned(), bind(from.display(), to) + ",readonly"]
}

/// Returns the value of `--mount`. It is a row of CSV, and a path may contain commas.
fn bind(source: impl std::fmt::Display, target: impl std::fmt::Display) -> String {
    let fields = [format!("source={source}"), format!("target={target}")];
    format!("type=bind,{}", fields.map(csv_field).join(","))
}

fn csv_field(text: String) -> String {
    if text.contains([',', '"']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_engine_has_certainly_nothing_left() {
        let clean =
            |command: &str| DockerOptions { command: command.to_owned(), ..DockerOptions::default() }.clean();
        assert_eq!(clean("no-such-engine"), Ok(None));
        let place = tempfile::tempdir().unwrap();
        let refusing = Engine::of_script(place.path(), "echo permission denied >&2; exit 1");
        let error = clean(refusing.command()).unwrap_err().to_string();
        assert!(error.contains("permission denied"), "{error}");
        let empty = Engine::of_script(place.path(), "");
        assert_eq!(clean(empty.command()), Ok(Some(Vec::new())));
    }

    #[test]
    fn a_comma_stays_in_the_path_of_a_mount() {
        assert_eq!(bind("/a,\"b", "/c"), r#"type=bind,"source=/a,""b",target=/c"#);
    }
}
