//! Runs a whole test in memory, without files or terminal. For tests and benchmarks.

use crate::backends::SPARES;
use crate::check::analyze::{Analysis, CheckSpec, analyze_history, memory_limit_of_run};
use crate::run::{Run, RunConfig, RunSummary};
use cluster::{Abilities, HarnessError};
use history::{FaultKind, History, Rng, jsonl};
use nemesis::{FaultSpec, NemesisSpec, Plan};
use protocols::{Bug, Compaction, Options, catalog};
use sim::internal::{Setup, built_in};
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use workloads::Settings;

/// The configuration of a test on a simulated cluster.
#[derive(Debug, Clone)]
pub struct Trial {
    /// The name of the protocol under test, such as `raft`, as `tribunal list systems` prints it.
    pub protocol: &'static str,
    /// The seed of all randomness. The same configuration with the same seed gives the same history.
    pub seed: u64,
    /// The planted bug that is enabled in the protocol, if any.
    pub bug: Option<Bug>,
    /// When nodes take snapshots, and how many log entries they keep.
    pub compaction: Compaction,
    /// The name of the workload, such as `register`, as `tribunal list workloads` prints it.
    pub workload: &'static str,
    /// Whether clients retry unanswered operations.
    pub retry: bool,
    /// The number of nodes that form the cluster at the start.
    pub nodes: u16,
    /// The number of further nodes, which membership changes can add to the cluster.
    pub spares: u16,
    /// Operations per second of all clients together.
    pub rate: f64,
    /// The duration of the main phase.
    pub time: Duration,
    /// The faults to inject.
    pub nemesis: Vec<FaultSpec>,
    /// The time after which a client gives up on an operation.
    pub timeout: Duration,
    /// The average duration of a fault, and of the pause before the next fault of its kind.
    pub interval: Duration,
    /// The fault plan to follow; `None` to generate one from `nemesis`.
    pub plan: Option<Plan>,
}

/// The result of a simulated test.
pub struct TrialResult {
    /// Why and when the run ended, the number of its operations and faults, and the digest of its history.
    pub summary: RunSummary,
    /// The recorded history.
    pub history: History,
    /// The fault plan that was followed.
    pub plan: Plan,
    /// The number of messages that nodes sent.
    pub messages: u64,
}

impl Trial {
    /// Creates a test of one minute of Raft under every fault, in quick succession.
    pub fn new(seed: u64) -> Trial {
        Trial::of("raft", seed)
    }

    /// Creates a test of one minute of a protocol with its first workload, under every fault that the
    /// protocol documents to tolerate, in quick succession.
    ///
    /// # Panics
    /// If there is no such protocol, or its catalogue entry is invalid; a test checks all of them.
    pub fn of(protocol: &'static str, seed: u64) -> Trial {
        let everything = FaultKind::ALL.into_iter().map(|kind| (kind, Ok(()))).collect();
        let abilities = Abilities { faults: everything, ..Abilities::default() };
        let entry = catalog::lookup(protocol).expect("trials are of known protocols");
        let tolerated = entry.tolerates.iter().map(|fault| FaultSpec::parse_list(fault, &abilities));
        let mut nemesis =
            tolerated.collect::<Result<Vec<_>, _>>().expect("the catalogue lists valid faults").concat();
        nemesis.retain(|fault| fault.kind.is_survivable());
        nemesis.sort_by_key(|fault| fault.kind);

        Trial {
            protocol,
            seed,
            bug: None,
            compaction: Compaction::default(),
            workload: workloads::default_workload(entry.serves).map_or("register", |entry| entry.name),
            retry: false,
            nodes: 5,
            spares: SPARES,
            rate: 200.0,
            time: Duration::from_secs(60),
            nemesis,
            timeout: Duration::from_secs(1),
            interval: Duration::from_millis(500),
            plan: None,
        }
    }

    /// Runs the test in the simulator, and returns its history unchecked.
    ///
    /// # Errors
    /// If there is no such protocol or workload.
    pub fn run(&self) -> Result<TrialResult, HarnessError> {
        let rng = Rng::new(self.seed);
        let simulator = built_in(self.protocol).ok_or_else(|| {
            HarnessError::new(format!("run {}", self.protocol), "there is no such protocol")
        })?;
        let options = Options { bug: self.bug, compaction: self.compaction, ..Options::default() };
        let setup = Setup {
            nodes: self.nodes,
            spares: self.spares,
            options,
            retry: if self.retry { cluster::internal::Retry::All } else { cluster::internal::Retry::Never },
            ..Setup::default()
        };
        let mut cluster = simulator(setup, &rng.split("cluster"));
        let settings = Settings { rate: Some(self.rate), time_limit: self.time, ..Settings::default() };
        let mut workload = workloads::lookup(self.workload)
            .and_then(|entry| entry.workload(&settings, self.level(), rng.split("workload")))
            .map_err(|why| HarnessError::new(format!("use the workload {:?}", self.workload), why))?;
        let plan = match &self.plan {
            Some(plan) => plan.clone(),
            None => {
                let spec = NemesisSpec::new(self.nemesis.clone(), self.interval);
                nemesis::plan(&spec, self.time, rng.split("plan"))
            }
        };
        let config = RunConfig {
            concurrency: 2 * u32::from(self.nodes),
            time: self.time,
            timeout: self.timeout,
            heal: Duration::from_secs(15),
            finale: Duration::from_secs(60),
            healing: true,
        };
        let mut written = Vec::new();
        let stop = AtomicBool::new(false);
        let on_progress = &mut |_, _: &_| {};
        cluster.start()?;
        let run = Run::new(
            cluster.as_mut(),
            &mut workload,
            plan.clone(),
            config,
            &mut written,
            on_progress,
            &stop,
            rng.split("nemesis"),
        )?;
        let summary = run.run();
        let reading =
            jsonl::read(&written[..]).map_err(|error| HarnessError::new("read the history", error))?;
        Ok(TrialResult { summary, history: reading.history, plan, messages: cluster.messages_sent() })
    }

    /// Returns the level of the workload to check: what the protocol documents, or else the strongest.
    fn level(&self) -> Option<&'static str> {
        let claims = catalog::lookup(self.protocol).map_or(&[][..], |entry| entry.guarantees);
        workloads::lookup(self.workload).ok()?.strongest_level(claims)
    }

    /// Checks the history of this test with the checkers that `tribunal test` would run. The consistency
    /// level to check is the strongest one of the workload that the protocol documents.
    ///
    /// # Errors
    /// If there is no such workload.
    pub fn check(&self, result: &TrialResult) -> Result<Analysis, HarnessError> {
        let nemesis = NemesisSpec::new(self.nemesis.clone(), self.interval).kinds();
        let workload = self.workload.to_owned();
        let expect = self.level().map(str::to_owned);
        let spec = CheckSpec { workload, expect, nemesis, check_coverage: true, check_invariants: true };
        analyze_history(&result.history, &spec, Duration::from_secs(60), memory_limit_of_run())
    }
}
