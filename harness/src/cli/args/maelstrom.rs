//! The command line of Maelstrom, with its names, units and defaults.

use crate::cli::args::{STORE, TargetName, store};
use checkers::Isolation;
use cluster::HarnessError;
use runner::spec::{self, Faults, Input, Operations, Setting, TestSpec, TxnLength};
use std::path::PathBuf;
use std::time::Duration;

/// Test a node that speaks Maelstrom's protocol, with Maelstrom's options
#[derive(Debug, clap::Args)]
#[command(
    args_override_self = true,
    after_long_help = "Example:
  tribunal maelstrom test -w broadcast --bin ./node --node-count 5 --time-limit 20 --rate 10 --nemesis partition

`tribunal test ./node`, `sweep` and `compare` take the same program; see docs/reference/maelstrom.md."
)]
pub struct MaelstromArgs {
    /// Program of each node
    #[arg(long, value_name = "FILE")]
    bin: String,
    /// Arguments of the program
    #[arg(value_name = "ARGUMENT")]
    pub arguments: Vec<String>,
    /// Workload: echo, unique-ids, broadcast, g-set, g-counter, pn-counter, lin-kv, kafka, txn-list-append or
    /// txn-rw-register
    #[arg(long, short, default_value = "lin-kv", value_name = "NAME")]
    workload: String,
    /// Number of nodes, named from n0 [default: five, named from n1]
    #[arg(long, value_name = "N")]
    node_count: Option<u16>,
    /// Names of the nodes
    #[arg(long, value_name = "NAMES", value_delimiter = ',', conflicts_with = "node_count")]
    nodes: Vec<String>,
    /// Duration of the main phase
    #[arg(long, default_value = "60", value_name = "SECONDS", value_parser = seconds)]
    time_limit: Duration,
    /// Requests per second of all clients together; 0 for none
    #[arg(long, default_value = "5", value_name = "N")]
    rate: f64,
    /// Number of clients, or a multiple of the number of nodes such as 2n
    #[arg(long, default_value = "1n", value_name = "N")]
    concurrency: String,
    /// Mean delay of a message between nodes
    #[arg(long, value_name = "MS")]
    latency: Option<f64>,
    /// Distribution of the delays: constant (the default), uniform or exponential
    #[arg(long, value_name = "NAME")]
    latency_dist: Option<String>,
    /// Faults: partition, kill, pause, or others of `tribunal list nemeses`
    #[arg(long, default_value = "none", value_name = "LIST")]
    nemesis: Vec<String>,
    /// Mean time between the start and the end of a fault
    #[arg(long, default_value = "10", value_name = "SECONDS", value_parser = seconds)]
    nemesis_interval: Duration,
    /// Share of the operations that must succeed: total, or a number up to 1
    #[arg(long, value_name = "SHARE")]
    availability: Option<String>,
    /// Neighbours for broadcast: grid (the default), line, tree2, tree3, tree4 or total
    #[arg(long, value_name = "NAME")]
    topology: Option<String>,
    /// Isolation levels that transactions must have [default: strict-serializable]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    consistency_models: Vec<String>,
    /// Number of keys in use at a time
    #[arg(long, value_name = "N")]
    key_count: Option<u32>,
    /// Largest number of steps of a transaction [default: 4]
    #[arg(long, value_name = "N")]
    max_txn_length: Option<u32>,
    /// About how often a key is written before another replaces it [default: 16]
    #[arg(long, value_name = "N")]
    max_writes_per_key: Option<u32>,
    /// Print the logs of the nodes after the run
    #[arg(long)]
    pub log_stderr: bool,
    /// Print the messages that were sent, after the run
    #[arg(long)]
    pub log_net_send: bool,
    /// Print the messages that arrived, after the run
    #[arg(long)]
    pub log_net_recv: bool,
    /// Number of tests; the first that is not valid is the last
    #[arg(long, default_value = "1", value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub test_count: u32,
    /// Limit the messages between nodes and services for each operation
    #[arg(long, value_name = "N", help_heading = BEYOND)]
    max_messages_per_op: Option<f64>,
    /// Limit the median time until all reads have a broadcast
    #[arg(long, value_name = "MS", help_heading = BEYOND)]
    max_median_latency: Option<f64>,
    /// Limit the longest such time
    #[arg(long, value_name = "MS", help_heading = BEYOND)]
    max_latency: Option<f64>,
    /// Where the nodes run: sim, in virtual time, or local [default: sim if it works here]
    #[arg(long, default_value = "auto", value_name = "TARGET", hide_possible_values = true, hide_default_value = true, help_heading = BEYOND)]
    on: TargetName,
    /// Random seed of the first test [default: random]
    #[arg(long, value_name = "N", help_heading = BEYOND)]
    seed: Option<u64>,
    /// Directory for run directories
    #[arg(long, default_value = STORE, value_name = "DIR", env = "TRIBUNAL_STORE", value_parser = store(), help_heading = BEYOND)]
    store: PathBuf,
}

/// The heading of the options that Maelstrom does not have.
const BEYOND: &str = "Beyond Maelstrom";

/// The number of nodes if no option names or counts them.
const DEFAULT_NODES: u16 = 5;

/// Durations must be shorter than this many seconds, about 34 years.
const MAX_SECONDS: u64 = 1 << 30;

/// Parses a positive number of seconds, such as `20` or `0.5s`.
fn seconds(text: &str) -> Result<Duration, String> {
    if let Ok(seconds) = text.trim().trim_end_matches('s').parse()
        && let Ok(duration) = Duration::try_from_secs_f64(seconds)
        && !duration.is_zero()
        && duration.as_secs() < MAX_SECONDS
    {
        return Ok(duration);
    }
    Err("use a positive number of seconds".to_owned())
}

/// Returns words as an array in TOML; `None` if there are no words.
fn toml_array(words: &[String]) -> Option<String> {
    if words.is_empty() {
        return None;
    }
    Some(toml::Value::from(words.to_vec()).to_string())
}

fn isolation_error(why: impl std::fmt::Display) -> HarnessError {
    HarnessError::new("use --consistency-models", why)
}

impl MaelstromArgs {
    /// Returns the test. Its target may still be [`spec::Target::Auto`].
    ///
    /// # Errors
    /// If `--bin` names no program, or the isolation levels cannot be checked together.
    pub fn spec(&self) -> Result<TestSpec, HarnessError> {
        let mut spec = TestSpec::new(self.program()?);
        let names = self.node_names();
        spec.set = self.settings(&names);
        spec.nodes = Some(self.node_count.unwrap_or(names.len() as u16));

        let workload = history::typed::name(&self.workload);
        spec.timeout = Some(self.timeout(&workload));
        spec.workload = Some(workload);
        spec.expect = self.isolation()?;
        spec.time_limit = self.time_limit;
        spec.concurrency = Some(self.concurrency.clone());
        if self.rate == 0.0 {
            // For Maelstrom this rate means no requests, but for Tribunal it means no limit.
            spec.operations = Some(Input::Value(Operations::default()));
        } else {
            spec.rate = self.rate;
        }
        spec.keys = self.key_count;
        spec.ops_per_key = self.max_writes_per_key.map(|writes| writes.saturating_mul(2));
        spec.txn_length = self.max_txn_length.map(|most| TxnLength(1, most));

        spec.faults = Faults::List(super::typed::names(&self.nemesis.join(",")));
        spec.nemesis_interval = Some(self.nemesis_interval);

        spec.on = match self.on {
            TargetName::Auto => spec::Target::Auto,
            TargetName::Sim => spec::Target::sim(),
            TargetName::Local => spec::Target::Local,
            other => return Err(HarnessError::new(format!("use --on {}", other.name()), "use sim or local")),
        };
        spec.seed = self.seed;
        spec.store = self.store.clone();
        Ok(spec)
    }

    /// Returns the path of `--bin`, with a slash so that it is not taken for the name of a system.
    fn program(&self) -> Result<String, HarnessError> {
        let path = if self.bin.contains('/') { self.bin.clone() } else { format!("./{}", self.bin) };
        if spec::programs::is_program(&path) {
            return Ok(path);
        }
        let why = match std::fs::metadata(&path) {
            Ok(_) => "it is no program for Linux".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(HarnessError::new(format!("run {}", self.bin), why)
            .advise("Name an executable for Linux, or a script that is executable (chmod +x)."))
    }

    /// Returns the names of the nodes. With `--node-count`, the list is empty.
    fn node_names(&self) -> Vec<String> {
        if self.node_count.is_none() && self.nodes.is_empty() {
            return history::NodeId::all(DEFAULT_NODES).iter().map(ToString::to_string).collect();
        }
        self.nodes.iter().map(|name| name.trim().to_owned()).collect()
    }

    /// Returns the options that `tribunal test` takes as `--set NAME=VALUE`.
    fn settings(&self, node_names: &[String]) -> Vec<Setting> {
        let values = [
            ("args", toml_array(&self.arguments)),
            ("names", toml_array(node_names)),
            ("latency", self.latency.map(|ms| ms.to_string())),
            ("latency_dist", self.latency_dist.clone()),
            ("topology", self.topology.clone()),
            ("availability", self.availability.clone()),
            ("max_messages_per_op", self.max_messages_per_op.map(|count| count.to_string())),
            ("max_median_latency", self.max_median_latency.map(|ms| ms.to_string())),
            ("max_latency", self.max_latency.map(|ms| ms.to_string())),
        ];
        let mut settings = Vec::new();
        for (name, value) in values {
            if let Some(value) = value {
                settings.push(Setting::new(format!("{name}={value}")));
            }
        }
        settings
    }

    /// Returns the timeout of an operation: for `lin-kv` ten mean delays but at least a second, and otherwise
    /// five seconds.
    fn timeout(&self, workload: &str) -> Duration {
        if workload != "lin-kv" {
            return Duration::from_secs(5);
        }
        let timeout_ms = (10.0 * self.latency.unwrap_or(0.0)).clamp(1e3, 1e9);
        Duration::from_millis(timeout_ms as u64)
    }

    /// Returns the level of `--consistency-models` that implies all others.
    fn isolation(&self) -> Result<Option<String>, HarnessError> {
        let mut levels = Vec::new();
        for name in &self.consistency_models {
            levels.push(history::typed::name(name).parse::<Isolation>().map_err(isolation_error)?);
        }
        if levels.is_empty() {
            return Ok(None);
        }

        match levels.iter().find(|level| levels.iter().all(|other| level.implies(*other))) {
            Some(strongest) => Ok(Some(strongest.name().to_owned())),
            None => Err(isolation_error("none of them implies all others: run a test for each")),
        }
    }
}
