//! The simulations of the built-in protocols.
//!
//! They are instantiated here, so that their speed depends on the optimisation level of this crate, and not
//! on the level of the crates that use it.

use crate::{Conditions, Hardware, Simulation, Tracer};
use cluster::{Cluster, Retry};
use history::Rng;
use protocols::catalog::{self, Visitor};
use protocols::{Options, Protocol};

/// All that distinguishes the simulations of one protocol, except the seed.
#[derive(Debug, Clone, Default)]
pub struct Setup {
    pub nodes: u16,
    pub spares: u16,
    pub options: Options,
    pub conditions: Conditions,
    pub has_stable_delays: bool,
    pub skips_invariants: bool,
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
    let mut cluster =
        Simulation::<P>::new(setup.nodes, setup.spares, setup.options, rng).under(setup.conditions);
    cluster.retry = setup.retry;
    if let Some(hardware) = setup.hardware {
        cluster.use_hardware(hardware);
    }
    if setup.records_messages || setup.tracer.is_some() {
        cluster.network.recorded = Some(Vec::new());
    }
    cluster.tracer = setup.tracer;
    let cluster = if setup.has_stable_delays { cluster.with_stable_delays(rng) } else { cluster };
    Box::new(if setup.skips_invariants { cluster.without_invariants() } else { cluster })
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
