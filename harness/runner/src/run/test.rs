//! A test as a value: its description, and the parts that a program in Rust supplies.

use crate::backends::nodes::own_client::{self, Connect};
use crate::spec::{DEFAULT_TIME_LIMIT, Faults, Target, TestSpec};
use history::{Call, Outcome, Rng};
use protocols::Protocol;
use protocols::catalog::ProtocolInfo;
use sim::Simulator;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use workloads::{Settings, Workload};

type MakeWorkload = dyn Fn(&Settings, Rng) -> Workload + Send + Sync;

/// A test: a system, a workload with its checkers, and faults. Users of the library get it wrapped, as
/// `tribunal::Test`.
#[derive(Clone)]
pub struct Test {
    /// The description of the test.
    pub spec: TestSpec,
    pub(super) protocol: Option<(&'static ProtocolInfo, Simulator)>,
    pub(super) workload: Option<Arc<MakeWorkload>>,
    pub(super) client: Option<Connect>,
    /// The only check of the definition that is run; `None` for all.
    pub(super) only_check: Option<String>,
    /// Whether runs measure how much the nodes send to each other and how often they sync files to disk.
    pub(super) measures_resources: bool,
    /// Receives the trace of a simulated protocol.
    pub(super) tracer: Option<sim::Tracer>,
}

impl From<TestSpec> for Test {
    fn from(spec: TestSpec) -> Test {
        Test {
            spec,
            protocol: None,
            workload: None,
            client: None,
            only_check: None,
            measures_resources: false,
            tracer: None,
        }
    }
}

impl Test {
    /// Creates the test that `tribunal test SYSTEM` runs. `system` is a name such as `raft` or `etcd`, or the
    /// path of a definition.
    pub fn new(system: impl Into<String>) -> Test {
        TestSpec::new(system).into()
    }

    /// Creates a test of a protocol of your own in the simulator.
    pub fn of_protocol<P: Protocol>() -> Test {
        let protocol: (_, Simulator) = (const { &P::INFO }, sim::simulate::<P>);
        Test { protocol: Some(protocol), ..Test::new(P::INFO.name).on(Target::sim()) }
    }

    /// Changes the description.
    #[must_use]
    pub fn with(mut self, change: impl FnOnce(&mut TestSpec)) -> Test {
        change(&mut self.spec);
        self
    }

    /// Sets where the nodes run.
    #[must_use]
    pub fn on(self, target: Target) -> Test {
        self.with(|spec| spec.on = target)
    }

    /// Sets the number of nodes.
    #[must_use]
    pub fn nodes(self, nodes: u16) -> Test {
        self.with(|spec| spec.nodes = Some(nodes))
    }

    /// Sets the faults: a list such as `partition,kill`, or `all` or `none`.
    #[must_use]
    pub fn nemesis(self, list: &str) -> Test {
        self.with(|spec| spec.faults = Faults::List(list.to_owned()))
    }

    /// Sets the duration of the main phase.
    #[must_use]
    pub fn time_limit(self, limit: Duration) -> Test {
        self.with(|spec| {
            spec.time_limit = limit;
            spec.chosen_defaults.time_limit = limit == DEFAULT_TIME_LIMIT;
        })
    }

    /// Sets the seed of all random choices.
    #[must_use]
    pub fn seed(self, seed: u64) -> Test {
        self.with(|spec| spec.seed = Some(seed))
    }

    /// Chooses one of Tribunal's workloads, such as `register` or `append`.
    #[must_use]
    pub fn workload(self, name: &str) -> Test {
        Test { workload: None, ..self.with(|spec| spec.workload = Some(name.to_owned())) }
    }

    /// Uses generators and checkers of your own. `make` gets the rate and the other settings of the test, and
    /// the source of randomness. It may be called several times for one run.
    #[must_use]
    pub fn own_workload(self, make: impl Fn(&Settings, Rng) -> Workload + Send + Sync + 'static) -> Test {
        Test { workload: Some(Arc::new(make)), ..self }
    }

    /// Uses the user's client with real nodes. `connect` opens a connection, which gets a thread.
    #[must_use]
    pub fn own_client<C>(self, connect: impl Fn(SocketAddr) -> io::Result<C> + Send + Sync + 'static) -> Test
    where
        C: FnMut(&Call) -> io::Result<Outcome> + 'static,
    {
        Test { client: Some(own_client::boxed(connect)), ..self }
    }

    /// Leaves out the checks of the definition except one, if that is given.
    pub fn checking_only(self, only_check: Option<String>) -> Test {
        Test { only_check, ..self }
    }

    /// Returns whether the command line could describe the test.
    pub(super) fn is_built_in(&self) -> bool {
        self.protocol.is_none() && self.workload.is_none() && self.client.is_none()
    }
}
