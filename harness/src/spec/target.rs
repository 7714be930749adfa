//! Where the nodes of a test run, with the options of each place.

use super::passwords::Secret;
use crate::backends::{Cost, Disks, Properties};
use cluster::HarnessError;
#[cfg(feature = "ssh")]
use live::ssh::{HostLine, Route, SshOptions};
use live::{ContainerizedSystem, DockerOptions};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use systems::internal::SystemSpec;

/// The number of spare nodes for membership changes. Only with `--on ssh` all remaining hosts are spare nodes.
pub const SPARES: u16 = 3;

/// The default of `--remote-dir`.
pub const REMOTE_DIR: &str = "/var/tmp/tribunal";

/// The environment variable for `--static-binary`.
pub const STATIC_BINARY_VARIABLE: &str = "TRIBUNAL_STATIC";

/// Where a cluster runs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Target {
    /// Network namespaces if available, otherwise local processes. Without root, only a process with a single thread gets them.
    #[default]
    Auto,
    /// A deterministic simulation in virtual time.
    Sim(SimOptions),
    /// Local processes; partitions and packet faults only for protocols of the reference node.
    Local,
    /// Local processes in one network namespace each.
    Netns,
    /// Network namespaces in a virtual machine in which time and randomness depend only on the seed.
    Vm(VmOptions),
    /// Processes in one container each.
    Docker(EngineOptions),
    /// Processes on other hosts. It needs the feature `ssh`.
    Ssh(HostOptions),
}

/// The options of the simulator.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SimOptions {
    /// Whether only what clients observe is checked, and not the protocol's invariants.
    pub black_box: bool,
    /// The number of log entries after which a node takes the next snapshot; `None` for 1000.
    pub snapshot_every: Option<u64>,
}

/// The options of a virtual machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VmOptions {
    /// The kernel; `None` for the one that `TRIBUNAL_KERNEL` names, or else the newest one in `/boot`.
    pub kernel: Option<PathBuf>,
    /// The container image that takes the place of this machine's programs, if it names one.
    pub engine: EngineOptions,
}

/// The options of containers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EngineOptions {
    /// The command of the container engine.
    pub command: String,
    /// A static build of the program `tribunal`, if the one in use is linked dynamically.
    pub program: Option<PathBuf>,
    /// The image of the system, instead of the one that its definition names.
    pub image: Option<String>,
    /// Running containers to use, one for each node.
    pub containers: Vec<String>,
    /// A Docker Compose file whose running containers to use.
    pub compose: Option<PathBuf>,
}

/// The options of nodes on other hosts. What is `None` comes from the configuration of OpenSSH.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HostOptions {
    /// The file that lists the hosts.
    pub hosts: Option<PathBuf>,
    /// The login name for hosts without one in the file.
    pub user: Option<String>,
    /// The port for hosts without one in the file.
    pub port: Option<u16>,
    /// The configuration of OpenSSH; `none` for no file.
    pub config: Option<PathBuf>,
    /// The private key to try first.
    pub key: Option<PathBuf>,
    /// The password to try if no key is accepted.
    pub password: Option<Secret>,
    /// The file of known host keys.
    pub known_hosts: Option<PathBuf>,
    /// Whether unknown host keys are accepted and added to it.
    pub accept_new_hosts: bool,
    /// Whether the agent becomes root with `sudo -n`.
    pub sudo: bool,
    /// The directory for Tribunal's files on each host, as an absolute path.
    pub remote_dir: String,
    /// The build of the program `tribunal` to copy to the hosts, instead of the one in use.
    pub program: Option<PathBuf>,
}

impl Target {
    /// Returns the simulator with its default options.
    pub fn sim() -> Target {
        Target::Sim(SimOptions::default())
    }

    /// Returns the target's name as `--on` accepts it, such as `netns`.
    pub fn name(&self) -> &'static str {
        match self {
            Target::Auto => "auto",
            Target::Sim(_) => "sim",
            Target::Local => "local",
            Target::Netns => "netns",
            Target::Vm(_) => "vm",
            Target::Docker(_) => "docker",
            Target::Ssh(_) => "ssh",
        }
    }

    /// Returns whether the same test gives the same history there, event for event.
    pub fn is_deterministic(&self) -> bool {
        self.properties().replays_exactly
    }

    /// Returns what the target can do.
    pub(crate) fn properties(&self) -> Properties {
        let real = Properties::PROCESSES;
        let exact = Properties { replays_exactly: true, runs_in_parallel: true, ..real };
        match self {
            Target::Auto => real,
            Target::Sim(_) => Properties {
                is_simulated: true,
                runs_without_files: true,
                cost: Cost::Low,
                disks: Disks::Simulated,
                ..exact
            },
            Target::Local => Properties { delays_threads: true, ..real },
            Target::Netns => {
                Properties { delays_threads: true, cuts_client_links: true, needs_namespaces: true, ..real }
            }
            Target::Vm(_) => Properties {
                is_enclosed: true,
                cost: Cost::High,
                delays_threads: true,
                cuts_client_links: true,
                ..exact
            },
            Target::Docker(engine) => Properties {
                disks: if engine.containers.is_empty() { Disks::Local } else { Disks::Foreign },
                cuts_client_links: true,
                uses_infrastructure: true,
                ..real
            },
            Target::Ssh(_) => {
                Properties { disks: Disks::Remote, has_live_logs: false, uses_infrastructure: true, ..real }
            }
        }
    }

    pub(crate) fn is_sim(&self) -> bool {
        matches!(self, Target::Sim(_))
    }

    pub(crate) fn is_vm(&self) -> bool {
        matches!(self, Target::Vm(_))
    }

    /// Returns the options of the container engine, if the target can use one.
    pub(crate) fn engine(&mut self) -> Option<&mut EngineOptions> {
        match self {
            Target::Docker(engine) | Target::Vm(VmOptions { engine, .. }) => Some(engine),
            _ => None,
        }
    }

    /// Returns the containers of the user in which the nodes run, if any.
    pub(crate) fn containers(&self) -> &[String] {
        if let Target::Docker(engine) = self { &engine.containers } else { &[] }
    }

    /// Like [`Target::resolve`], but chooses containers for a system with a Compose file.
    pub(crate) fn resolve_for(self, system: &str) -> Result<(Target, Option<String>), HarnessError> {
        if self == Target::Auto && super::programs::is_program(system) {
            return Ok(super::programs::default_target());
        }
        let needs_engine = self == Target::Auto && super::compose::is_project(system);
        if needs_engine { Ok((Target::Docker(EngineOptions::default()), None)) } else { self.resolve() }
    }

    /// Chooses the target for [`Target::Auto`], and makes network namespaces usable. The text is the reason for local processes.
    /// An unprivileged user enters a new user namespace, which only a process with a single thread can do.
    pub(crate) fn resolve(self) -> Result<(Target, Option<String>), HarnessError> {
        if !matches!(self, Target::Auto | Target::Netns) {
            return Ok((self, None));
        }
        let able = linux::net::enter_user_namespace().and_then(|()| linux::net::check_support());
        match (self, able) {
            (_, Ok(())) => Ok((Target::Netns, None)),
            (Target::Netns, Err(why)) => Err(HarnessError::new("run on netns", why).advise(
                "Use `--on local`, which needs no privileges. There, partitions and packet faults work only for \
                 protocols of the reference node, such as raft.",
            )),
            (_, Err(why)) => Ok((Target::Local, Some(why))),
        }
    }
}

impl Default for EngineOptions {
    fn default() -> EngineOptions {
        let command = "docker".to_owned();
        EngineOptions { command, program: None, image: None, containers: Vec::new(), compose: None }
    }
}

impl EngineOptions {
    /// Replaces the Docker Compose file by the names of its running containers.
    pub(crate) fn list_containers(&mut self) -> Result<(), HarnessError> {
        if let Some(file) = self.compose.take() {
            self.containers = self.for_engine().compose_containers(&file)?;
        }
        Ok(())
    }

    /// Converts the options for the crate that runs containers.
    pub(crate) fn for_engine(&self) -> DockerOptions {
        DockerOptions {
            command: self.command.clone(),
            program: self.program.clone().filter(|path| !path.as_os_str().is_empty()),
            existing: self.containers.clone(),
            system: None,
        }
    }

    /// Converts the options for a run of `system`, which `needs_image` if its containers are to be created.
    pub(crate) fn for_system(
        &self,
        system: &SystemSpec,
        needs_image: bool,
    ) -> Result<DockerOptions, HarnessError> {
        let options = self.for_engine();
        let refused = |why: &str| HarnessError::new("use --image", why);
        let definition = match system {
            SystemSpec::Protocol(_) if self.image.is_some() => {
                return Err(refused("protocols of the reference node run in an image that Tribunal creates"));
            }
            SystemSpec::Protocol(_) => return Ok(options),
            SystemSpec::Defined(definition) => definition,
        };
        if self.image.is_some() && !options.existing.is_empty() {
            return Err(refused("the containers of --containers and --compose exist already"));
        }
        let image = self.image.clone().or_else(|| definition.image.clone());
        if needs_image && image.is_none() && options.existing.is_empty() {
            let error = HarnessError::new(
                format!("run {} in containers", definition.name),
                "its definition names no image with its programs",
            );
            return Err(error.advise("Name one: --image NAME, or image = \"NAME\" in the definition."));
        }
        let client_port = definition.ports().get(&definition.client.port).copied().unwrap_or_default();
        let system = ContainerizedSystem { image, directory: definition.home.clone(), client_port };
        Ok(DockerOptions { system: Some(system), ..options })
    }
}

impl Default for HostOptions {
    fn default() -> HostOptions {
        HostOptions {
            hosts: None,
            user: None,
            port: None,
            config: None,
            key: None,
            password: None,
            known_hosts: None,
            accept_new_hosts: false,
            sudo: false,
            remote_dir: REMOTE_DIR.to_owned(),
            program: None,
        }
    }
}

impl HostOptions {
    /// Reads the hosts, and refuses those for which `ssh_config` has an unsupported setting.
    #[cfg(feature = "ssh")]
    pub(crate) fn lines(&self) -> Result<Vec<HostLine>, HarnessError> {
        let file = self.hosts.as_deref().ok_or_else(|| {
            HarnessError::new("connect to hosts", "no hosts are given")
                .advise("List them in a file and use --hosts FILE (docs/guides/ssh.md).")
        })?;
        // Logins, agents and nodes have different working directories.
        if !self.remote_dir.starts_with('/') {
            let why = "it is no absolute path, so it would mean several directories on each host";
            let error = HarnessError::new(format!("use --remote-dir {:?}", self.remote_dir), why);
            return Err(error.advise("Write the whole path, such as /var/tmp/tribunal."));
        }
        let (hosts, options) = (HostLine::read(file)?, self.for_connection());
        hosts.iter().try_for_each(|host| Route::find(host, &options).map(drop))?;
        Ok(hosts)
    }

    #[cfg(not(feature = "ssh"))]
    pub(crate) fn lines(&self) -> Result<Vec<()>, HarnessError> {
        Err(without_ssh())
    }

    /// Returns the number of hosts that remain as spares if `nodes` of them are nodes.
    pub(crate) fn spares(&self, nodes: u16) -> Result<u16, HarnessError> {
        let count = self.lines()?.len();
        let left = count.checked_sub(usize::from(nodes)).and_then(|left| u16::try_from(left).ok());
        left.ok_or_else(|| {
            let why = format!("{nodes} nodes need {nodes} hosts, but there are {count}");
            HarnessError::new("place the nodes", why)
                .advise("Add hosts to the file of --hosts, or reduce --nodes.")
        })
    }

    /// Converts the options for the crate that connects to hosts.
    #[cfg(feature = "ssh")]
    pub(crate) fn for_connection(&self) -> SshOptions {
        SshOptions {
            user: self.user.clone(),
            port: self.port,
            config: self.config.clone(),
            key: self.key.clone(),
            // Not a command-line option, because every user of the machine can read those.
            passphrase: std::env::var("TRIBUNAL_SSH_PASSPHRASE").ok(),
            password: self.password.as_ref().and_then(Secret::reveal),
            known_hosts: self.known_hosts.clone(),
            accept_new_hosts: self.accept_new_hosts,
            sudo: self.sudo,
            remote_dir: self.remote_dir.clone(),
            program: self.program.clone().filter(|path| !path.as_os_str().is_empty()),
            ..SshOptions::default()
        }
    }
}

/// Returns the error for a test on hosts.
#[cfg(not(feature = "ssh"))]
pub fn without_ssh() -> HarnessError {
    HarnessError::new("connect to hosts", "the crate `tribunal` was built without SSH")
        .advise("Enable its feature `ssh`.")
}
