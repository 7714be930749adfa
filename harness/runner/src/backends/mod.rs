//! The places where nodes run.
//!
//! Each [`Target`] has a module with its [`Backend`]. A backend is independent of tests: it receives a
//! [`Request`] for a cluster. The rest of the harness uses the backend or its [`Properties`], and never tests
//! for a particular target.

mod auto;
pub mod docker;
pub mod interface;
pub mod kubernetes;
mod local;
pub mod netns;
pub mod nodes;
pub mod sim;
pub mod sim_servers;
pub mod ssh;
pub mod vm;

pub use interface::{Backend, Cost, Created, Disks, Form, Properties, Request, SPARES};

use docker::EngineOptions;
use serde::{Deserialize, Serialize};
use systems::SystemSpec;

/// Where a cluster runs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Target {
    /// Network namespaces if available, otherwise local processes. Without root, only a process with a single
    /// thread gets them.
    #[default]
    Auto,
    /// A deterministic simulation in virtual time.
    Sim(sim::SimOptions),
    /// A deterministic simulation of a system with a definition. A test of such a system on [`Target::Sim`]
    /// gets this target.
    #[serde(rename = "sim-servers")]
    SimulatedServers,
    /// Local processes; partitions and packet faults only for protocols of the reference node.
    Local,
    /// Local processes in one network namespace each.
    Netns,
    /// Network namespaces in a virtual machine in which time and randomness depend only on the seed.
    Vm(vm::VmOptions),
    /// Processes in one container each.
    Docker(EngineOptions),
    /// Processes on other hosts. It needs the feature `ssh`.
    Ssh(ssh::HostOptions),
    /// Pods of a Kubernetes cluster.
    Kubernetes(kubernetes::KubernetesOptions),
}

impl Target {
    /// Returns the simulator with its default options.
    pub fn sim() -> Target {
        Target::Sim(sim::SimOptions::default())
    }

    /// Returns the target's name as `--on` accepts it, such as `netns`.
    pub fn name(&self) -> &'static str {
        self.backend().name()
    }

    /// Returns whether the same test gives the same history there, event for event.
    pub fn is_deterministic(&self) -> bool {
        self.properties().replays_exactly
    }

    /// Returns the target that runs this system. That is `self`, except that the default simulator becomes
    /// [`Target::SimulatedServers`] for a defined system that does not speak Maelstrom's protocol.
    pub fn for_system(self, system: &SystemSpec) -> Target {
        let is_server = matches!(system, SystemSpec::Defined(definition) if !definition.speaks_maelstrom());
        if is_server && self == Target::sim() { Target::SimulatedServers } else { self }
    }

    /// Returns what the target can do.
    pub fn properties(&self) -> Properties {
        self.backend().properties()
    }

    /// Returns the options of the container engine, if the target can use one.
    pub fn engine(&self) -> Option<&EngineOptions> {
        match self {
            Target::Docker(engine) => Some(engine),
            Target::Vm(options) => Some(&options.engine),
            _ => None,
        }
    }

    /// Returns the backend of the target. For a target with options, the options type implements [`Backend`].
    pub fn backend(&self) -> &dyn Backend {
        match self {
            Target::Auto => &auto::Auto,
            Target::Sim(options) => options,
            Target::SimulatedServers => &sim_servers::Servers,
            Target::Local => &local::Local,
            Target::Netns => &netns::Netns,
            Target::Vm(options) => options,
            Target::Docker(options) => options,
            Target::Ssh(options) => options,
            Target::Kubernetes(options) => options,
        }
    }

    /// Returns the backend to change its options; `None` if it has none.
    pub fn options_mut(&mut self) -> Option<&mut dyn Backend> {
        match self {
            Target::Auto | Target::SimulatedServers | Target::Local | Target::Netns => None,
            Target::Sim(options) => Some(options),
            Target::Vm(options) => Some(options),
            Target::Docker(options) => Some(options),
            Target::Ssh(options) => Some(options),
            Target::Kubernetes(options) => Some(options),
        }
    }
}
