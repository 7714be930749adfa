//! The description of a cluster that a backend gets.

use super::Form;
use crate::backends::nodes::own_client::Connect;
use cluster::{Retry, Zones};
use history::{Call, CallKind, MessageKind, Rng};
use linux::disk::DiskModel;
use live::FirstStart;
use protocols::{Bug, Timing, Variant};
use sim::{Conditions, Hardware, Simulator};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use systems::SystemSpec;
use systems::drivers::RunFacts;
use workloads::Generator;

/// What a cluster runs, and with which options.
#[derive(Clone)]
pub struct Request<'r> {
    /// The system under test.
    pub system: SystemSpec,
    /// The number of nodes.
    pub nodes: u16,
    /// The names of the nodes, if the system does not use the default names.
    pub names: &'r [String],
    /// The number of spare nodes that can join.
    pub spares: u16,
    /// The directory for the files of the cluster, such as the nodes' logs; in a test the run directory. It
    /// is empty in a run without files.
    pub home: PathBuf,
    /// The planted bug to enable in the system, if any.
    pub bug: Option<Bug>,
    pub retry: Retry,
    /// The zones of the nodes and the clients, if there are several.
    pub zones: Option<Arc<Zones>>,
    /// The hardware of a simulated protocol; `None` if the seed draws it.
    pub hardware: Option<Hardware>,
    /// The timeouts of a protocol.
    pub timing: Timing,
    pub variant: Variant,
    /// How a simulated network treats messages without any fault.
    pub conditions: Conditions,
    /// Whether each random delay of a message in the simulator depends only on its nodes and time, not on
    /// earlier messages. So a run stays similar when some of its operations are left out.
    pub steady: bool,
    /// The source of all randomness.
    pub rng: Rng,
    /// Whether nodes use disks that can lose unsynced writes. These slow down every sync a little, so they
    /// are used only for disk faults and power cuts.
    pub lossy_disks: bool,
    /// What lossy disks keep in a power cut; `None` for the model in the system's definition.
    pub disk_model: Option<DiskModel>,
    /// Whether lossy disks are synced when the cluster is ready.
    pub first_start: FirstStart,
    /// Whether the clocks of nodes may be changed.
    pub clock_faults: bool,
    /// How long single threads of the nodes are delayed at random moments, from the start of the cluster on.
    pub thread_delays: Option<Duration>,
    /// The nodes that begin stopped.
    pub stopped: Vec<history::NodeId>,
    /// How long a node may take to exit after SIGTERM, if that is not the usual time.
    pub stop_time: Option<Duration>,
    /// Whether a scenario runs command lines on the nodes.
    pub has_command_lines: bool,
    /// The simulator of a protocol that is not in the catalogue.
    pub simulator: Option<Simulator>,
    /// A custom client that replaces the system's client, and the kinds of calls that it receives.
    pub client: Option<(Connect, Vec<CallKind>)>,
    /// What client programs learn about the run.
    pub run: RunFacts,
    /// The number of clients to get ready during the start.
    pub clients: u32,
    /// A read that must find nothing during the start, since nodes of the user may have data of an earlier
    /// run.
    pub first_read: Option<Call>,
    /// Whether the messages between nodes are recorded, as far as they can be observed.
    pub records_messages: bool,
    /// The Compose service in which the test suite runs, and whether the suite gets a new container.
    pub suite_service: Option<(String, bool)>,
    /// Receives the contents of the messages and records of a simulated protocol.
    pub tracer: Option<sim::Tracer>,
    /// Whether the cluster measures what its nodes use, although that costs them time.
    pub measures_resources: bool,
    /// The test, if the cluster is for one.
    pub details: Option<&'r dyn Details>,
}

/// Facts about a test that few backends need, and that are therefore computed only on demand.
pub trait Details {
    /// Returns the kinds of messages that the faults of the test name.
    fn named_messages(&self) -> Vec<MessageKind>;

    /// Returns whether a fault of the test acts on disks or files, and was chosen by name, not through `all`.
    fn names_fault_of_files(&self) -> bool;

    /// Returns operations that are the same for all seeds, if the seed draws faults that can aim at the
    /// messages they cause.
    fn sample_operations(&self) -> Option<Box<dyn Generator>>;

    /// Returns the files below a directory that the definition names, and the scripts that these import.
    fn scripts_in(&self, directory: &Path) -> Vec<PathBuf>;
}

impl Request<'_> {
    /// Describes a cluster without bugs and without special disks.
    pub fn new(system: SystemSpec, nodes: u16, spares: u16, home: PathBuf) -> Self {
        Request {
            system,
            nodes,
            names: &[],
            spares,
            home,
            bug: None,
            retry: Retry::Never,
            zones: None,
            hardware: None,
            timing: Timing::default(),
            variant: Variant::default(),
            conditions: Conditions::default(),
            steady: false,
            rng: Rng::new(0),
            lossy_disks: false,
            disk_model: None,
            first_start: FirstStart::default(),
            clock_faults: false,
            thread_delays: None,
            stopped: Vec::new(),
            stop_time: None,
            has_command_lines: false,
            simulator: None,
            client: None,
            run: RunFacts::default(),
            clients: 0,
            first_read: None,
            records_messages: false,
            suite_service: None,
            tracer: None,
            measures_resources: false,
            details: None,
        }
    }

    /// Returns the form of the system, or `None` for plain processes and for protocols of the reference node.
    pub fn form(&self) -> Option<Form> {
        let SystemSpec::Defined(definition) = &self.system else {
            return self.simulator.map(|_| Form::OwnProtocol);
        };

        // A client of the user connects to a socket, so it makes such a program a plain process.
        if definition.speaks_maelstrom() && self.client.is_none() {
            Some(Form::Maelstrom)
        } else if definition.application().compose.is_some() {
            Some(Form::Compose)
        } else if definition.application().manifests.is_some() {
            Some(Form::Manifests)
        } else if definition.uses_systemd() {
            Some(Form::Systemd)
        } else {
            None
        }
    }
}
