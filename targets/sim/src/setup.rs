//! The simulations of the built-in protocols.
//!
//! They are instantiated here, so that their speed depends on the optimisation level of this crate, and not
//! on the level of the crates that use it.

use crate::{Conditions, DelaySeed, Hardware, Simulation, Tracer};
use cluster::{Cluster, Retry};
use history::Rng;
use protocols::catalog::{self, Visitor};
use protocols::{Options, Protocol};

/// All that distinguishes the simulations of one protocol, except the seed.
#[derive(Debug, Clone, Default)]
pub struct Setup {
    /// The number of nodes that are members at the start.
    pub nodes: u16,
    /// The number of further nodes that may join.
    pub spares: u16,
    /// The options of the protocol.
    pub options: Options,
    /// Makes the network harsher than the seed has drawn it.
    pub conditions: Conditions,
    /// Makes each random delay depend only on the nodes and the time, not on earlier messages. So a run can
    /// be repeated without some of its operations, to find the smallest one with an anomaly.
    pub has_stable_delays: bool,
    /// Lets the run go on if the protocol violates an invariant, so that only clients can notice it.
    pub skips_invariants: bool,
    /// Which calls clients send again.
    pub retry: Retry,
    /// `None` if the seed draws the environment.
    pub hardware: Option<Hardware>,
    /// Whether the messages between nodes are recorded.
    pub records_messages: bool,
    /// Receives the contents of messages and records. The history stays the same.
    pub tracer: Option<Tracer>,
}

/// Creates the simulation of one protocol.
pub type Simulator = fn(Setup, &Rng) -> Box<dyn Cluster>;

/// Creates a simulation of the protocol `P`.
pub fn simulate<P: Protocol>(setup: Setup, rng: &Rng) -> Box<dyn Cluster> {
    let mut cluster = Simulation::<P>::new(setup.nodes, setup.spares, setup.options, rng);
    cluster.network.conditions = setup.conditions;
    cluster.checks_invariants = !setup.skips_invariants;
    cluster.retry = setup.retry;
    if let Some(hardware) = setup.hardware {
        cluster.use_hardware(hardware);
    }
    if setup.records_messages || setup.tracer.is_some() {
        cluster.network.recorded = Some(Vec::new());
    }
    cluster.tracer = setup.tracer;
    if setup.has_stable_delays {
        cluster.network.delay_seed = DelaySeed::from_rng(rng);
    }
    Box::new(cluster)
}

/// Returns the simulator of a protocol in the catalogue.
#[inline(never)]
pub fn built_in(name: &str) -> Option<Simulator> {
    catalog::visit(name, SimulatorOfProtocol)
}

struct SimulatorOfProtocol;

impl Visitor for SimulatorOfProtocol {
    type Out = Simulator;

    fn visit<P: Protocol>(self) -> Simulator {
        simulate::<P>
    }
}
