//! What to test, where, and under which faults: a value that can be changed, compared and serialised.
//!
//! [`TestSpec`] is that value. The submodules derive the parts of a run from it, and validate them. They use
//! these terms: a *definition* is the TOML file that describes a system under test, and a *protocol* is a
//! built-in reference system, which has no definition. The *target* is where the nodes run (`--on`). A *plan*
//! lists faults with their times. In a *swarm*, the seed chooses the options that the user left open. A
//! *place* is a point in the execution of a node at which a fault can be injected, and a *strike* is a single
//! fault at a place. A *hold* pauses one thread.

pub mod api;
pub mod command;
pub mod compose;
pub mod environment;
pub mod faults;
pub mod first_start;
pub mod guarantees;
mod input;
pub mod manifests;
pub mod named_files;
pub mod operations;
mod operations_file;
pub mod passwords;
pub mod preset;
pub mod programs;
pub mod protocol_settings;
pub mod rules;
pub mod scenario;
pub mod secret_forms;
pub mod secrets;
pub mod setup;
pub mod suite;
pub mod swarm;
mod target;
pub mod themes;
mod toml_text;
pub mod values;

pub use crate::backends::Target;
pub use crate::backends::docker::EngineOptions;
pub use crate::backends::kubernetes::KubernetesOptions;
pub use crate::backends::sim::SimOptions;
pub use crate::backends::ssh::{HostOptions, Secret};
pub use crate::backends::vm::VmOptions;
pub use input::read as read_faults;
pub use input::{Faults, Input};
pub use operations::Operations;
pub use passwords::Setting;
pub use values::{Branch, TxnLength};

use crate::backends::Disks;
use cluster::HarnessError;
use history::Rng;
use linux::disk::DiskModel;
use linux::virtual_time::Depth;
use live::FirstStart;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use workloads::KeyDistribution;

/// The default number of clients: twice the number of nodes.
pub const DEFAULT_CONCURRENCY: &str = "2n";

/// The default time after which a client gives up on an operation.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(1);

/// The default rate, in operations per second.
pub const DEFAULT_RATE: f64 = 200.0;

/// The default duration of the main phase.
pub const DEFAULT_TIME_LIMIT: Duration = Duration::from_secs(30);

/// The default time limit for checking.
const DEFAULT_TIME_BUDGET: Duration = Duration::from_secs(60);

/// The default directory in which each run gets a directory of its own.
pub const STORE: &str = "store";

/// The description of a test. Its fields are the options of `tribunal test`, and errors name them so.
///
/// What is `None` gets a default, or with `swarm` a value that the seed chooses. The result of a run has the
/// description with these choices filled in.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TestSpec {
    /// The system under test: a name such as `raft` or `etcd`, or the path of a definition.
    pub system: String,
    /// Changes of the section `[settings]` of its definition, or of the settings of a protocol.
    pub set: Vec<Setting>,
    /// Changes of the section `[client]` of its definition.
    pub client_option: Vec<Setting>,
    /// The planted bug to enable in the system.
    pub bug: Option<String>,
    /// Where the nodes run.
    pub on: Target,
    /// The number of nodes.
    pub nodes: Option<u16>,
    /// The items of `--environment`, with commas between them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<String>,
    /// The name of the workload.
    pub workload: Option<String>,
    /// A test suite or a job that must succeed under faults. Unless `workload` is set, it replaces the
    /// operations.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// The consistency model to check.
    pub expect: Option<String>,
    /// The number of keys in use at a time.
    pub keys: Option<u32>,
    /// The distribution of operations over keys.
    pub key_dist: Option<KeyDistribution>,
    /// The number of operations on a key before a new key replaces it.
    pub ops_per_key: Option<u32>,
    /// The number of operations in a transaction.
    pub txn_length: Option<TxnLength>,
    /// How many of a thousand operations only read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads: Option<u16>,
    /// The lease of a lock; zero for locks that do not expire.
    pub lease: Option<Duration>,
    /// The operations to repeat instead of generated ones.
    pub operations: Option<Input<Operations>>,
    /// The steps that replace generated operations and faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scenario: Option<scenario::Source>,
    /// The number of clients, or a multiple of the number of nodes such as `2n`.
    pub concurrency: Option<String>,
    /// The operations per second of all clients together; 0 for no limit.
    pub rate: f64,
    /// The time after which a client records an unanswered operation as unknown.
    pub timeout: Option<Duration>,
    /// How long an operation stays open after its timeout, while its client goes on; an answer in this time
    /// is recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub late_answers: Option<Duration>,
    /// Whether clients retry unanswered and rejected operations on other nodes.
    pub retry: bool,
    /// The duration of the main phase.
    pub time_limit: Duration,
    /// The options that have their defaults by choice.
    #[serde(default, skip_serializing_if = "ChosenDefaults::is_empty")]
    pub chosen_defaults: ChosenDefaults,
    /// The faults to inject.
    pub faults: Faults,
    /// The average duration of a fault, and of the pause before the next fault of its kind.
    pub nemesis_interval: Option<Duration>,
    /// What disks keep in a power cut; `None` for what the definition says, or else ext4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_model: Option<DiskModel>,
    /// How many processors a server in the simulator sees; `None` if the seed draws that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub processors: Option<u32>,
    /// Whether the disks of servers are synced when the cluster is ready; `None` lets the seed choose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_start: Option<FirstStart>,
    /// The single faults that are injected when a node reaches a place (`--strike`), in addition to `faults`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub strikes: Vec<String>,
    /// The requests of the command that fail in its one run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<String>,
    /// The services of a Compose file that run, with their dependencies; empty for all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    #[serde(default, skip_serializing_if = "suite::SuiteOptions::is_usual")]
    pub suite: suite::SuiteOptions,
    /// Which places the run records, so that a search can aim faults at them. Recording does not change the
    /// history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survey: Option<Depth>,
    /// Whether single threads of the nodes are delayed at random moments.
    pub delay_threads: bool,
    /// Whether the test continues without requested faults that the target cannot inject.
    pub allow_missing: bool,
    /// Whether faults stay during the final reads.
    pub no_heal: bool,
    /// The seed of all random choices.
    pub seed: Option<u64>,
    /// Whether the seed chooses what is left open.
    pub swarm: bool,
    /// The moments at which the run continues with another seed.
    pub branch: Vec<Branch>,
    /// Whether the main phase ends as soon as the verdict is certain to be invalid; by default only in CI.
    pub fail_fast: Option<bool>,
    /// The time limit for checking.
    pub time_budget: Duration,
    /// The directory for run directories.
    pub store: PathBuf,
    /// Whether the nodes' data directories are kept even if the verdict is valid.
    pub keep_data: bool,
    /// What the test owes because it repeats a recorded run. `test.json` has that among its promises.
    #[serde(skip)]
    pub inherited: Inherited,
}

/// The promises of a recorded run that the options which repeat it do not state. These options name only the
/// faults that it has planned, and on a real cluster they give its operations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inherited {
    /// The faults that its definition lists and that it could not inject, each with the remedy.
    pub unplanned_faults: BTreeMap<String, String>,
    /// Whether the given operations are all that its workload has drawn, so that the test owes as much
    /// evidence as one that draws them.
    pub whole_load: bool,
}

/// The options that count as chosen even if they have their default. A scenario does not replace these, and
/// the command that repeats the run has them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ChosenDefaults {
    pub rate: bool,
    pub time_limit: bool,
    /// Whether the other options that a scenario can set count as chosen, as far as they are not `None`.
    pub others: bool,
}

impl ChosenDefaults {
    fn is_empty(&self) -> bool {
        *self == ChosenDefaults::default()
    }
}

impl TestSpec {
    /// Describes the test that `tribunal test SYSTEM` runs.
    pub fn new(system: impl Into<String>) -> TestSpec {
        let store = std::env::var_os("TRIBUNAL_STORE").filter(|store| !store.is_empty());
        TestSpec {
            system: system.into(),
            set: Vec::new(),
            client_option: Vec::new(),
            bug: None,
            on: Target::Auto,
            nodes: None,
            environment: None,
            workload: None,
            command: Vec::new(),
            expect: None,
            keys: None,
            key_dist: None,
            ops_per_key: None,
            txn_length: None,
            reads: None,
            lease: None,
            operations: None,
            scenario: None,
            concurrency: None,
            rate: DEFAULT_RATE,
            timeout: None,
            late_answers: None,
            retry: false,
            time_limit: DEFAULT_TIME_LIMIT,
            chosen_defaults: ChosenDefaults::default(),
            faults: Faults::Default,
            nemesis_interval: None,
            disk_model: None,
            processors: None,
            first_start: None,
            strikes: Vec::new(),
            steps: Vec::new(),
            services: Vec::new(),
            suite: suite::SuiteOptions::default(),
            survey: None,
            delay_threads: false,
            allow_missing: false,
            no_heal: false,
            seed: None,
            swarm: false,
            branch: Vec::new(),
            fail_fast: None,
            time_budget: DEFAULT_TIME_BUDGET,
            store: store.map_or_else(|| PathBuf::from(STORE), PathBuf::from),
            keep_data: false,
            inherited: Inherited::default(),
        }
    }

    /// Returns the number of clients as it was written, or its default.
    pub fn concurrency(&self) -> &str {
        self.concurrency.as_deref().unwrap_or(DEFAULT_CONCURRENCY)
    }

    /// Returns the timeout of operations, or its default.
    pub fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(DEFAULT_TIMEOUT)
    }

    /// Returns the test with these operations and faults, and without the options that generate others.
    #[must_use]
    pub fn following(self, operations: Operations, faults: Faults) -> TestSpec {
        TestSpec {
            operations: Some(Input::Value(operations)),
            scenario: None,
            faults,
            keys: None,
            key_dist: None,
            ops_per_key: None,
            txn_length: None,
            reads: None,
            lease: None,
            nemesis_interval: None,
            swarm: false,
            branch: Vec::new(),
            inherited: Inherited { whole_load: false, ..self.inherited },
            ..self
        }
    }

    /// Returns whether the user or shrinking has picked the operations. They may be too few for the evidence
    /// that a workload would provide.
    pub fn has_picked_operations(&self) -> bool {
        self.operations.is_some() && !self.inherited.whole_load
    }

    /// Returns whether a plan or a scenario says which faults come when.
    pub fn has_written_steps(&self) -> bool {
        self.faults.is_plan() || self.scenario.is_some()
    }

    /// Returns the operations per second of all clients together; `None` for no limit.
    pub fn rate_limit(&self) -> Option<f64> {
        if self.rate > 0.0 { Some(self.rate) } else { None }
    }

    /// Returns whether the user, a preset or a swarm has chosen the rate.
    pub fn has_chosen_rate(&self) -> bool {
        self.rate != DEFAULT_RATE || self.chosen_defaults.rate
    }

    /// Returns whether its nodes are servers in the simulator. The target must have been fitted to the
    /// system.
    pub fn has_simulated_servers(&self) -> bool {
        self.on.properties().disks == Disks::Traced && !self.on.properties().is_simulated
    }

    /// Returns whether there is an option for the keys, the transactions or the locks of generated
    /// operations.
    pub fn shapes_operations(&self) -> bool {
        self.keys.is_some()
            || self.ops_per_key.is_some()
            || self.key_dist.is_some()
            || self.txn_length.is_some()
            || self.reads.is_some()
            || self.lease.is_some()
    }

    /// Returns whether test suites may fail during faults (`--expect recovery`).
    pub fn expects_recovery(&self) -> bool {
        self.expect.as_deref().is_some_and(|level| history::typed::name(level) == suite::RECOVERY)
    }

    /// Returns the number of log entries between two snapshots, if this is a test of a simulated protocol.
    pub fn snapshot_every(&self) -> Option<u64> {
        let Target::Sim(options) = &self.on else { return None };
        let is_protocol = matches!(crate::spec::setup::system(self), Ok(systems::SystemSpec::Protocol(_)));
        if !is_protocol {
            return None;
        }
        Some(options.snapshot_every.unwrap_or(protocols::Compaction::default().every))
    }

    /// Changes what [`TestSpec::snapshot_every`] returns.
    pub fn set_snapshot_every(&mut self, every: Option<u64>) {
        if let (Target::Sim(options), Some(every)) = (&mut self.on, every) {
            let is_default = every == protocols::Compaction::default().every;
            options.snapshot_every = if is_default { None } else { Some(every) };
        }
    }

    /// Returns how many processors the seed draws for each node; `None` without a seed, or if the target
    /// cannot choose them.
    pub fn drawn_processors(&self) -> Option<u32> {
        // Runtimes start threads for each CPU, which slows the run down. So small counts are drawn more
        // often.
        const COUNTS: [u32; 8] = [1, 1, 1, 2, 2, 2, 2, 4];
        let seed = self.seed?;
        if self.on.properties().disks != Disks::Traced {
            return None;
        }
        let count = COUNTS[Rng::new(seed).split("processors").below(COUNTS.len() as u64) as usize];

        // With one processor, Go runs nothing else while a thread is held.
        Some(if self.holds_threads() { count.max(2) } else { count })
    }

    /// Returns whether a strike or a listed fault may hold a thread.
    fn holds_threads(&self) -> bool {
        let list = self.faults.list().unwrap_or_default();
        !self.strikes.is_empty()
            || list.contains("held")
            || list.split(',').any(|fault| fault.starts_with("hold"))
    }

    /// Returns whether the test is only a command in the simulator, as `--step` requires.
    pub fn can_have_steps(&self) -> bool {
        // `shrink` writes the list of requests as a plan.
        let lacks_faults =
            self.faults == Faults::Default || self.faults.list() == Some("none") || self.operations.is_some();
        let lacks_workload = self.workload.as_ref().is_none_or(|name| name == workloads::own::NONE);
        let is_alone = lacks_faults && lacks_workload && !self.swarm;
        is_alone && !self.command.is_empty() && self.on.properties().has_crash_points
    }

    /// Refuses options that the run would ignore although they change what is tested.
    pub fn refuse_without_effect(&self) -> Result<(), HarnessError> {
        let on = self.on.properties();
        if !self.steps.is_empty() && !self.can_have_steps() {
            let why = "it requires --on sim and a command after --, and excludes other faults and workloads";
            return refuse("--step", why);
        }
        let has_other_faults =
            self.faults != Faults::Default || self.nemesis_interval.is_some() || self.swarm;
        if self.scenario.is_some() && has_other_faults {
            return refuse(
                "--scenario",
                "it has its own faults; leave out --nemesis, --nemesis-interval, --plan and --swarm",
            );
        }
        if !self.branch.is_empty() && !on.replays_exactly {
            return refuse("--branch", "it requires --on sim or --on vm");
        }
        if !self.command.is_empty() && on.has_copies {
            let why =
                "the machine has only what the definition names: write it there, as `suite` of a [[check]]";
            return refuse("a command after --", why);
        }
        if self.branch.len() > 1 && on.has_copies {
            return refuse("--branch", "a run in a virtual machine can only branch once");
        }
        if !self.branch.is_sorted_by_key(|branch| branch.at) {
            return refuse("--branch", "the times must be in order");
        }
        if self.disk_model.is_some() && on.disks == Disks::Simulated && !programs::is_program(&self.system) {
            return refuse("--disk-model", "simulated nodes have no file system");
        }
        if self.processors.is_some() && on.disks != Disks::Traced {
            return refuse("--processors", "it requires --on sim, and a system with a definition");
        }
        if self.processors.is_some_and(|count| !(1..=64).contains(&count)) {
            return refuse("--processors", "a node has from 1 to 64");
        }
        if self.delay_threads && !on.delays_threads {
            return refuse("--delay-threads", "it requires --on vm, netns or local, or a definition on sim");
        }
        if self.faults.is_plan() && self.nemesis_interval.is_some() {
            return refuse("--nemesis-interval", "the plan defines the times of its faults");
        }
        Ok(())
    }
}

/// Returns the error for an option that a test cannot use.
fn refuse(option: &str, why: &str) -> Result<(), HarnessError> {
    Err(HarnessError::new(format!("use {option}"), why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listed_operations_and_faults_are_repeated_without_branches() {
        let branch = vec![Branch { at: Duration::from_secs(5), seed: 1 }];
        let spec = TestSpec { branch, ..TestSpec::new("raft") };
        assert!(spec.following(Operations::default(), Faults::Default).branch.is_empty());
    }
}
