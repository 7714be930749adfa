//! A test as a value: its description, and the parts that a program in Rust supplies.

use super::assembly::{Assembly, Simulated};
use super::{PreparedTest, Reporter, RunResult, Silent};
use crate::backends::nodes::own_client::{self, Connect};
use crate::spec::{DEFAULT_TIME_LIMIT, Faults, Target, TestSpec};
use cluster::HarnessError;
use history::{Call, Outcome, Rng};
use protocols::Protocol;
use protocols::catalog::ProtocolInfo;
use sim::internal::Simulator;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use workloads::{Settings, Workload};

type MakeWorkload = dyn Fn(&Settings, Rng) -> Workload + Send + Sync;

/// A test: a system, a workload with its checkers, and faults. It can be cloned, changed, and run any number
/// of times.
///
/// The methods set the most common options; [`Test::spec`] has all of them.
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
    pub(super) tracer: Option<sim::internal::Tracer>,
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
        let protocol: (_, Simulator) = (const { &P::INFO }, sim::internal::simulate::<P>);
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
            (spec.time_limit, spec.chosen_defaults.time_limit) = (limit, limit == DEFAULT_TIME_LIMIT)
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

    /// Uses a client of your own with real nodes. `connect` opens a connection to the node that serves
    /// clients at an address, and returns the function that executes a call on it.
    ///
    /// Each connection has a thread, so both may block. A call that takes longer than the timeout, or returns
    /// an error, has an unknown outcome, and its connection is not used again. Never retry a call that may
    /// have taken effect.
    #[must_use]
    pub fn own_client<C>(self, connect: impl Fn(SocketAddr) -> io::Result<C> + Send + Sync + 'static) -> Test
    where
        C: FnMut(&Call) -> io::Result<Outcome> + 'static,
    {
        Test { client: Some(own_client::boxed(connect)), ..self }
    }

    /// Leaves out the checks of the definition except one, if that is given.
    pub(crate) fn checking_only(self, only_check: Option<String>) -> Test {
        Test { only_check, ..self }
    }

    /// Returns whether the command line could describe the test.
    pub(super) fn is_built_in(&self) -> bool {
        self.protocol.is_none() && self.workload.is_none() && self.client.is_none()
    }

    /// Runs the test, checks its history, and writes the same run directory as `tribunal test`. Prints
    /// nothing.
    ///
    /// # Errors
    /// If the description is invalid, or the harness failed before there was anything to check.
    pub fn run(&self) -> Result<RunResult, HarnessError> {
        self.run_with(&mut Silent)
    }

    /// Like [`Test::run`], but passes progress and warnings to `reporter`.
    ///
    /// # Errors
    /// Those of [`Test::run`].
    pub fn run_with(&self, reporter: &mut dyn Reporter) -> Result<RunResult, HarnessError> {
        let (on, why) = self.spec.on.clone().resolve_for(&self.spec.system)?;
        for why in why.iter() {
            reporter.warning(&format!("--on auto chose local: {why}"));
        }
        let mut result = self.clone().on(on).prepare()?.run(reporter, &AtomicBool::new(false))?;
        if let Err(error) = result.write() {
            result.failure.get_or_insert(error);
        }
        Ok(result)
    }

    /// Runs the test in the simulator without any file, which is several times as fast. It ends early once
    /// `stop` is true.
    ///
    /// # Errors
    /// If the description is invalid, or its target is not the simulator.
    pub fn simulate(&self, stop: &AtomicBool) -> Result<Simulated, HarnessError> {
        Assembly::new(self.clone())?.simulate(stop)
    }

    /// Validates the test and creates its run directory. The target must have been resolved.
    pub(crate) fn prepare(&self) -> Result<PreparedTest, HarnessError> {
        PreparedTest::new(Assembly::new(self.clone())?)
    }
}
