//! The command line of Maelstrom, with its names, units and defaults.

use crate::cli::args::{STORE, TargetName, store};
use crate::spec::{self, Faults, Input, Operations, Setting, TestSpec, TxnLength};
use checkers::transactions::internal::Level;
use cluster::HarnessError;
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

const BEYOND: &str = "Beyond Maelstrom";

fn seconds(text: &str) -> Result<Duration, String> {
    let seconds = text
        .trim()
        .trim_end_matches('s')
        .parse()
        .ok()
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds
        .filter(|it| !it.is_zero() && it.as_secs() < 1 << 30)
        .ok_or_else(|| "use a positive number of seconds".to_owned())
}

impl MaelstromArgs {
    /// Returns the test. Its target may still be [`spec::Target::Auto`].
    ///
    /// # Errors
    /// If the program is none, or the isolation levels cannot be checked together.
    pub fn spec(&self) -> Result<TestSpec, HarnessError> {
        let system = if self.bin.contains('/') { self.bin.clone() } else { format!("./{}", self.bin) };
        if !spec::programs::is_program(&system) {
            let why = std::fs::metadata(&system)
                .map_or_else(|error| error.to_string(), |_| "it is no program for Linux".to_owned());
            return Err(HarnessError::new(format!("run {}", self.bin), why)
                .advise("Name an executable for Linux, or a script that is executable (chmod +x)."));
        }
        let mut spec = TestSpec::new(system);
        let names = match self.node_count {
            None if self.nodes.is_empty() => {
                history::NodeId::all(5).iter().map(ToString::to_string).collect()
            }
            _ => self.nodes.iter().map(|name| name.trim().to_owned()).collect::<Vec<_>>(),
        };
        let list =
            |words: &[String]| (!words.is_empty()).then(|| toml::Value::from(words.to_vec()).to_string());
        let number = |number: Option<f64>| number.map(|number| number.to_string());
        let settings = [
            ("args", list(&self.arguments)),
            ("names", list(&names)),
            ("latency", number(self.latency)),
            ("latency_dist", self.latency_dist.clone()),
            ("topology", self.topology.clone()),
            ("availability", self.availability.clone()),
            ("max_messages_per_op", number(self.max_messages_per_op)),
            ("max_median_latency", number(self.max_median_latency)),
            ("max_latency", number(self.max_latency)),
        ];
        spec.set = settings
            .into_iter()
            .filter_map(|(name, value)| Some(Setting::new(format!("{name}={}", value?))))
            .collect();
        spec.nodes = self.node_count.or(Some(names.len() as u16));
        (spec.workload, spec.expect) = (Some(history::typed::name(&self.workload)), self.isolation()?);
        let timeout_ms = if spec.workload.as_deref() == Some("lin-kv") {
            (10.0 * self.latency.unwrap_or(0.0)).clamp(1e3, 1e9)
        } else {
            5e3
        };
        spec.timeout = Some(Duration::from_millis(timeout_ms as u64));
        (spec.time_limit, spec.concurrency) = (self.time_limit, Some(self.concurrency.clone()));
        match self.rate == 0.0 {
            true => spec.operations = Some(Input::Value(Operations::default())),
            false => spec.rate = self.rate,
        }
        spec.faults = Faults::List(super::typed::names(&self.nemesis.join(",")));
        spec.nemesis_interval = Some(self.nemesis_interval);
        (spec.keys, spec.ops_per_key) =
            (self.key_count, self.max_writes_per_key.map(|writes| writes.saturating_mul(2)));
        spec.txn_length = self.max_txn_length.map(|most| TxnLength(1, most));
        spec.on = match self.on {
            TargetName::Auto => spec::Target::Auto,
            TargetName::Sim => spec::Target::sim(),
            TargetName::Local => spec::Target::Local,
            other => return Err(HarnessError::new(format!("use --on {}", other.name()), "use sim or local")),
        };
        (spec.seed, spec.store) = (self.seed, self.store.clone());
        Ok(spec)
    }

    /// Returns the level of `--consistency-models` that implies all others.
    fn isolation(&self) -> Result<Option<String>, HarnessError> {
        let refused = |why: String| HarnessError::new("use --consistency-models", why);
        let parse = |name: &String| {
            history::typed::name(name).parse::<Level>().map_err(|why| refused(why.to_string()))
        };
        let levels: Vec<Level> = self.consistency_models.iter().map(parse).collect::<Result<_, _>>()?;
        match levels.iter().find(|level| levels.iter().all(|other| level.implies(*other))) {
            None if !levels.is_empty() => {
                Err(refused("none of them implies all others: run a test for each".to_owned()))
            }
            strongest => Ok(strongest.map(|level| level.name().to_owned())),
        }
    }
}
