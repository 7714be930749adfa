//! Creates the cluster for a target.

use super::own_client::{Connect, WithOwnClient};
use super::program;
use crate::spec::protocol_settings::ProtocolSettings;
use crate::spec::{SimOptions, Target, compose};
use cluster::{Abilities, Cluster, HarnessError, System};
use history::{CallKind, NodeId, Rng};
use linux::disk::internal::DiskModel;
use live::{
    ComposePlatform, ComposeRun, DockerOptions, DockerPlatform, LiveCluster, LocalCluster, NetnsCluster,
    Platform, ServiceNode,
};
use protocols::catalog::{self, Visitor};
use protocols::{Bug, Compaction, Options, Protocol};
use sim::Simulation;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use systems::drivers::RunFacts;
use systems::internal::SystemSpec;
use systems::{DefinedSystem, ReferenceSystem};

/// Creates the simulation of one protocol.
pub type Simulator = fn(&Deployment, SimOptions) -> Box<dyn Cluster>;

/// The configuration of a cluster: what runs where, and with which options.
pub struct Deployment {
    /// Where the cluster runs.
    pub target: Target,
    /// The system under test.
    pub system: SystemSpec,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of spare nodes that can join.
    pub spares: u16,
    /// The directory for the files of the cluster, such as the nodes' logs; in a test the run directory.
    pub home: PathBuf,
    /// The known bug to enable in the system, if any.
    pub bug: Option<Bug>,
    /// Whether clients retry unanswered operations.
    pub retry: bool,
    /// The settings of a protocol.
    pub settings: ProtocolSettings,
    /// Whether each random delay of a message in the simulator depends only on its nodes and time, not on earlier messages. So
    /// a run stays similar when some of its operations are left out.
    pub steady: bool,
    /// The source of all randomness.
    pub rng: Rng,
    /// Whether nodes use disks that can lose unsynced writes. These slow down every sync a little, so they are used only for
    /// disk faults and power cuts.
    pub lossy_disks: bool,
    /// What these disks keep in a power cut; `None` for what the system's definition says.
    pub disk_model: Option<DiskModel>,
    /// Whether the clocks of nodes may be changed.
    pub clock_faults: bool,
    /// How long single threads of the nodes are delayed at random moments, from the start of the cluster on.
    pub thread_delays: Option<Duration>,
    /// The simulator of a protocol that is not in the catalogue.
    pub simulator: Option<Simulator>,
    /// The client that replaces that of the system, and the calls that it gets.
    pub client: Option<(Connect, Vec<CallKind>)>,
    /// What client programs learn about the run.
    pub run: RunFacts,
    /// The options of containers, if they do not follow from the target.
    pub engine: Option<DockerOptions>,
}

impl Deployment {
    /// Describes a cluster without bugs and without special disks.
    pub fn new(target: Target, system: SystemSpec, nodes: u16, spares: u16, home: PathBuf) -> Deployment {
        Deployment {
            target,
            system,
            nodes,
            spares,
            home,
            bug: None,
            retry: false,
            settings: ProtocolSettings::default(),
            steady: false,
            rng: Rng::new(0),
            lossy_disks: false,
            disk_model: None,
            clock_faults: false,
            thread_delays: None,
            simulator: None,
            client: None,
            run: RunFacts::default(),
            engine: None,
        }
    }

    /// Creates the cluster without starting its nodes.
    ///
    /// # Errors
    /// If the cluster cannot be prepared.
    pub fn prepare(&self) -> Result<Box<dyn Cluster>, HarnessError> {
        let refused = |why: &str| Err(HarnessError::new(format!("use --on {}", self.target.name()), why));
        let uses_systemd =
            matches!(&self.system, SystemSpec::Defined(definition) if definition.uses_systemd());
        compose::check_target(&self.system, &self.target)?;
        match &self.target {
            Target::Docker(engine) if self.system.application().compose.is_some() => {
                self.composed(&engine.command)
            }
            Target::Sim(_) | Target::Vm(_) if self.client.is_some() => {
                refused("a client of your own runs in this process, so it needs real nodes on another target")
            }
            Target::Sim(options) if !uses_systemd => self.simulated(*options),
            _ if self.simulator.is_some() => refused("a protocol of your own runs only in the simulator"),
            Target::Ssh(hosts) => self.remote(hosts),
            Target::Sim(_) => refused(NEEDS_HOSTS),
            _ if uses_systemd => refused(NEEDS_HOSTS),
            Target::Local => self.real(program::find()?, LocalCluster::new),
            Target::Netns if !vm::is_guest() => self.real(program::find()?, NetnsCluster::new),
            // In a virtual machine all faults are possible. On the host, this cluster is only for the plan.
            Target::Netns | Target::Vm(_) => self.real(program::find()?, |system, nodes, home, seed| {
                NetnsCluster::new(system, nodes, home, seed).without_fault_checks()
            }),
            Target::Docker(engine) => {
                let mut engine =
                    self.engine.clone().map_or_else(|| engine.for_system(&self.system, true), Ok)?;
                engine.program = engine.program.or(program::of_library()?);
                self.real(program::find()?, |system, nodes, home, seed| {
                    LiveCluster::with_platform(DockerPlatform(engine), system, nodes, home, seed)
                })
            }
            Target::Auto => refused("no target was chosen; please report this bug"),
        }
    }

    /// Returns the operations and faults that a prepared cluster supports.
    pub fn abilities(&self, cluster: &dyn Cluster) -> Abilities {
        if self.target.is_vm() { vm::abilities(cluster.abilities()) } else { cluster.abilities() }
    }

    fn simulated(&self, options: SimOptions) -> Result<Box<dyn Cluster>, HarnessError> {
        let simulator = self.simulator.or_else(|| catalog::visit(self.system.name(), SimulatorOfProtocol));
        simulator.map(|simulator| simulator(self, options)).ok_or_else(|| {
            let why = "the simulator runs only protocols of the reference node, such as raft";
            HarnessError::new(format!("simulate {}", self.system.name()), why)
                .advise("Use --on netns or --on local.")
        })
    }

    /// The services of a Compose file, in the engine with this command.
    fn composed(&self, command: &str) -> Result<Box<dyn Cluster>, HarnessError> {
        let application = self.system.application();
        let port = if let SystemSpec::Defined(it) = &self.system {
            it.ports().get(&it.client.port).copied()
        } else {
            None
        };
        let node = |node: NodeId| ServiceNode {
            service: application.roles.of(node).unwrap_or_default().to_owned(),
            client_port: port.filter(|_| application.serves_clients(node)),
        };
        let (nodes, file) =
            (NodeId::all(self.nodes).into_iter().map(node).collect(), application.compose.clone());
        self.real(program::find()?, |system, count, home, seed| {
            let (command, file, start_timeout) =
                (command.to_owned(), file.unwrap_or_default(), system.start_timeout());
            let run = ComposeRun {
                platform: ComposePlatform { command, file, nodes, start_timeout },
                overrides: application.compose_overrides.clone(),
                logs: Some(self.home.join("nodes/services")),
            };
            LiveCluster::with_platform(run, system, count, home, seed)
        })
    }

    /// Processes on the user's hosts, to which the program is copied.
    #[cfg(feature = "ssh")]
    fn remote(&self, hosts: &crate::spec::HostOptions) -> Result<Box<dyn Cluster>, HarnessError> {
        let (mut lines, mut options) = (hosts.lines()?, hosts.for_connection());
        options.program = options.program.map_or_else(program::of_library, |given| Ok(Some(given)))?;
        // Hosts that are not needed are not contacted.
        lines.truncate(usize::from(self.nodes + self.spares));
        self.real(options.program.clone().map_or_else(program::find, Ok)?, |system, nodes, home, seed| {
            LiveCluster::with_platform(live::SshPlatform::new(lines, options), system, nodes, home, seed)
        })
    }

    #[cfg(not(feature = "ssh"))]
    fn remote(&self, _: &crate::spec::HostOptions) -> Result<Box<dyn Cluster>, HarnessError> {
        Err(crate::spec::target::without_ssh())
    }

    /// Processes of `program` on a platform.
    fn real<G: Platform + 'static>(
        &self,
        program: PathBuf,
        create: impl FnOnce(Arc<dyn System>, u16, PathBuf, u64) -> LiveCluster<G>,
    ) -> Result<Box<dyn Cluster>, HarnessError> {
        let is_external = !self.target.containers().is_empty() || self.system.application().compose.is_some();
        let inner: Arc<dyn System> = match &self.system {
            SystemSpec::Defined(definition) => Arc::new(
                DefinedSystem::described(Arc::clone(definition), program, &self.run)?
                    .external(is_external)
                    .expecting_clock_faults(self.clock_faults),
            ),
            SystemSpec::Protocol(info) => Arc::new(
                ReferenceSystem::new(
                    program,
                    info.name.to_owned(),
                    self.bug.map(|bug| bug.name().to_owned()),
                )
                .retrying(self.retry)
                .with_timing(self.settings.timing),
            ),
        };
        let system = match self.client.clone() {
            Some((connect, calls)) => Arc::new(WithOwnClient { inner, connect, calls }),
            None => inner,
        };
        // Nodes run in their own directories, so the path must be absolute.
        let missing = |error| HarnessError::new(format!("find the directory {}", self.home.display()), error);
        let home = self.home.canonicalize().map_err(missing)?;
        let cluster = create(system, self.nodes, home, self.rng.split("nodes").bits());
        let disk_model = self.disk_model.unwrap_or_else(|| self.system.application().disk_model);
        let cluster = cluster.with_spares(self.spares).with_disk_model(disk_model);
        let cluster = if self.lossy_disks { cluster.with_lossy_disks() } else { cluster };
        Ok(Box::new(match self.thread_delays {
            Some(time) => cluster.with_thread_delays(time),
            None => cluster,
        }))
    }
}

/// Why a system with services of systemd cannot run on this machine.
const NEEDS_HOSTS: &str =
    "the system's definition starts services of systemd (`unit`), which requires --on ssh";

/// Creates a simulation of the protocol `P`.
pub fn simulate<P: Protocol>(deployment: &Deployment, options: SimOptions) -> Box<dyn Cluster> {
    let Deployment { nodes, spares, bug, retry, steady, rng, settings, .. } = deployment;
    let (ProtocolSettings { timing, conditions }, usual) = (*settings, Compaction::default());
    let compaction =
        options.snapshot_every.map_or(usual, |every| Compaction { every, keep: every / 2, ..usual });
    let cluster = Simulation::<P>::new(*nodes, *spares, Options { bug: *bug, compaction, timing }, rng)
        .under(conditions);
    let cluster = if *steady { cluster.with_stable_delays(rng) } else { cluster };
    let cluster = if options.black_box { cluster.without_invariants() } else { cluster };
    Box::new(if *retry { cluster.retrying() } else { cluster })
}

/// Returns the simulator of the protocol that the catalogue passes to it.
struct SimulatorOfProtocol;

impl Visitor for SimulatorOfProtocol {
    type Out = Simulator;

    fn visit<P: Protocol>(self) -> Simulator {
        simulate::<P>
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_run_directory_is_named() {
        program::use_own();
        let raft = systems::internal::find("raft").unwrap();
        let deployment = Deployment::new(Target::Local, raft, 3, 0, PathBuf::from("/nonexistent/run"));
        let error = deployment.prepare().err().unwrap().to_string();
        assert!(error.starts_with("cannot find the directory /nonexistent/run: No such file"), "{error}");
    }
}
