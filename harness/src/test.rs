//! A test as users of the library describe and run it.

use crate::RunResult;
use cluster::HarnessError;
use history::{Call, Outcome, Rng};
use protocols::Protocol;
use runner::run::Reporter;
use runner::spec::{Target, TestSpec};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use workloads::{Settings, Workload};

/// A test: a system, a workload with its checkers, and faults. It can be cloned, changed, and run any number
/// of times.
///
/// The methods set the most common options; [`Test::with`] reaches all of them.
#[derive(Clone)]
pub struct Test(runner::run::Test);

impl From<TestSpec> for Test {
    fn from(spec: TestSpec) -> Test {
        Test(spec.into())
    }
}

impl Test {
    /// Creates the test that `tribunal test SYSTEM` runs. `system` is a name such as `raft` or `etcd`, or the
    /// path of a definition.
    pub fn new(system: impl Into<String>) -> Test {
        Test(runner::run::Test::new(system))
    }

    /// Creates a test of a protocol of your own in the simulator.
    pub fn of_protocol<P: Protocol>() -> Test {
        Test(runner::run::Test::of_protocol::<P>())
    }

    /// Changes the description.
    #[must_use]
    pub fn with(self, change: impl FnOnce(&mut TestSpec)) -> Test {
        Test(self.0.with(change))
    }

    /// Sets where the nodes run.
    #[must_use]
    pub fn on(self, target: Target) -> Test {
        Test(self.0.on(target))
    }

    /// Sets the number of nodes.
    #[must_use]
    pub fn nodes(self, nodes: u16) -> Test {
        Test(self.0.nodes(nodes))
    }

    /// Sets the faults: a list such as `partition,kill`, or `all` or `none`.
    #[must_use]
    pub fn nemesis(self, list: &str) -> Test {
        Test(self.0.nemesis(list))
    }

    /// Sets the duration of the main phase.
    #[must_use]
    pub fn time_limit(self, limit: Duration) -> Test {
        Test(self.0.time_limit(limit))
    }

    /// Sets the seed of all random choices.
    #[must_use]
    pub fn seed(self, seed: u64) -> Test {
        Test(self.0.seed(seed))
    }

    /// Chooses one of Tribunal's workloads, such as `register` or `append`.
    #[must_use]
    pub fn workload(self, name: &str) -> Test {
        Test(self.0.workload(name))
    }

    /// Uses generators and checkers of your own. `make` gets the rate and the other settings of the test, and
    /// the source of randomness. It may be called several times for one run.
    #[must_use]
    pub fn own_workload(self, make: impl Fn(&Settings, Rng) -> Workload + Send + Sync + 'static) -> Test {
        Test(self.0.own_workload(make))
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
        Test(self.0.own_client(connect))
    }

    /// Runs the test, checks its history, and writes the same run directory as `tribunal test`. Prints
    /// nothing.
    ///
    /// # Errors
    /// If the description is invalid, or the harness failed before there was anything to check.
    pub fn run(&self) -> Result<RunResult, HarnessError> {
        self.0.run().map(RunResult::of)
    }

    /// Like [`Test::run`], but passes progress and warnings to `reporter`.
    ///
    /// # Errors
    /// Those of [`Test::run`].
    pub fn run_with(&self, reporter: &mut dyn Reporter) -> Result<RunResult, HarnessError> {
        self.0.run_with(reporter).map(RunResult::of)
    }

    /// Runs the test with each of `seeds`, and returns the first run that is not valid; `None` if all are.
    /// Only that run keeps its directory. Simulated runs use all processors.
    ///
    /// # Errors
    /// Those of [`Test::run`].
    pub fn sweep(&self, seeds: impl IntoIterator<Item = u64>) -> Result<Option<RunResult>, HarnessError> {
        let failed = explore::seeds::first_failure(&self.0, seeds)?;
        Ok(failed.map(RunResult::of))
    }
}
