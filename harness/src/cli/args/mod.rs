//! The command line as typed: flags, values and help texts.

mod byte_size;
pub mod commands;
mod help;
pub mod maelstrom;
pub mod mapping;
pub mod of_runs;
mod spec;
pub mod targets;
mod test;
pub mod test_options;
#[cfg(test)]
mod tests;
pub mod typed;
pub mod without_effect;

pub use commands::{Command, command};
pub use of_runs::{
    CompareArgs, CorpusArgs, MergeArgs, ReplayArgs, RunsArgs, ServeArgs, ShrinkArgs, SweepArgs,
};
pub use targets::{EngineArgs, TargetName};
pub use test::TestArgs;

use clap::ValueEnum;
use clap::builder::{OsStringValueParser, TypedValueParser};
use commands::Output;
use mapping::MappingArgs;
use runner::run::by_hand;
use runner::spec::STORE;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use targets::ExaminedArgs;

/// Arguments of `tribunal check`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = "Examples:
  tribunal check store/latest
      check a run again with the checkers of its workload
  tribunal check store/raft-register/latest/history.jsonl --model register
  tribunal check *.edn --json
      Jepsen histories: the model is guessed from the operations; prints one JSON line per file
  tribunal check history.edn.gz --model list-append --expect snapshot-isolation
  tribunal check good/*.edn --model register --initial 0 --nil-is-unknown
      interpret nil as Knossos does in its own test data

With several files the exit code is the worst one: 1 before 255, 254, 2 and 0.
docs/guides/check.md describes the supported formats.")]
pub struct CheckArgs {
    /// Run directories, or histories in any supported format, optionally compressed with gzip or zstd
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Use the checkers of this workload (see `tribunal list workloads`) [default: the workload in test.json]
    #[arg(long, short, conflicts_with = "model")]
    pub workload: Option<String>,
    /// Check the history against this model (see `tribunal list models`) [default: guessed from the
    /// operations]
    #[arg(long)]
    pub model: Option<String>,
    /// Consistency model to check (see `tribunal list models`) [default: the strongest of the model or
    /// workload]
    #[arg(long, value_name = "LEVEL")]
    pub expect: Option<String>,
    /// Time limit for checking one history; after it the verdict is `unknown`
    #[arg(long, default_value = "60s", value_parser = nemesis::duration, value_name = "DURATION", allow_negative_numbers = true)]
    pub time_budget: Duration,
    /// Memory limit for checking one history; beyond it the verdict is `unknown` [default: half of the memory
    /// that the machine or the cgroup has left]
    #[arg(long, value_parser = byte_size::parse, value_name = "BYTES")]
    pub memory_budget: Option<usize>,
    /// Input format: auto, jsonl, compact, edn, json, csv, log, dbcop, plume or awdit
    #[arg(long, default_value = "auto", value_parser = format)]
    pub format: FileFormat,
    /// Initial value of every register, if the format is edn, json or log [default: nil, which means never
    /// written]
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    pub initial: Option<i64>,
    /// Treat nil as an unknown result when it is read, instead of an unwritten register or an empty list or
    /// set
    #[arg(long)]
    pub nil_is_unknown: bool,
    /// Transaction records of the nodes, for --model atomicity (see docs/reference/models.md)
    #[arg(long, value_name = "FILE")]
    pub records: Option<PathBuf>,
    /// Regular expression that no log line may match, for --model log-pattern [default: panics, races, failed
    /// assertions]
    #[arg(long, value_name = "REGEX")]
    pub pattern: Option<String>,
    /// Write a full explanation of each history, and a plot of each anomaly, to this directory
    #[arg(long, value_name = "DIR")]
    pub explain: Option<PathBuf>,
    /// Print the result of each file as one line of JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub mapping: MappingArgs,
    /// Run the checks that the definition of a downloaded or copied run names
    #[arg(long)]
    pub trust: bool,
}

/// The value of `--format`: the format of a history file, or `None` to detect it from the file.
pub type FileFormat = Option<formats::Format>;

fn format(name: &str) -> Result<FileFormat, String> {
    match name {
        // A table is recognised by its header.
        "auto" | "csv" | "tsv" => Ok(None),
        name => name.parse().map(Some),
    }
}

/// The environment variable for `--histories`.
pub const CORPUS_VARIABLE: &str = "TRIBUNAL_CORPUS";

/// Returns the parser for the value of `--store`. An empty `TRIBUNAL_STORE`, as CI files set it, counts as
/// unset.
pub fn store() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new()
        .map(|path| if path.is_empty() { PathBuf::from(STORE) } else { PathBuf::from(path) })
}

/// Arguments of `tribunal bench`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = "Examples:
  tribunal bench checkers
      the whole table: several minutes, up to 3 GiB of memory
  tribunal bench checkers --quick --filter register
      only the quick benchmarks with \"register\" in their name
  tribunal bench checkers --json
      one JSON object per line: the hardware, then each benchmark
  tribunal bench protocols
      every protocol in the simulator: operations per second, latency, messages, and availability under faults
  tribunal bench clients
      how many operations a second clients execute and record if the system answers at once; needs Python 3

Missed goals are marked. Exit code 1 means that a verdict was wrong, 2 that a checker reached none.")]
pub struct BenchArgs {
    /// What to measure
    #[arg(value_enum)]
    pub what: BenchTarget,
    /// Run only benchmarks with this text in their name
    #[arg(long, value_name = "TEXT")]
    pub filter: Option<String>,
    /// Run only benchmarks that take about a second; for clients, run each once instead of three times
    #[arg(long, conflicts_with = "large")]
    pub quick: bool,
    /// Also run benchmarks that take minutes and about 10 GiB of memory
    #[arg(long)]
    pub large: bool,
    /// Print the result of each benchmark as one line of JSON
    #[arg(long)]
    pub json: bool,
    /// Directory of recorded histories with their MANIFEST.tsv [default: shared/corpus in or above the
    /// current directory]
    #[arg(long = "histories", alias = "corpus", value_name = "DIR", env = CORPUS_VARIABLE, value_parser = OsStringValueParser::new().map(PathBuf::from))]
    pub corpus: Option<PathBuf>,
    /// Run this benchmark in this process (started by `bench` for each one)
    #[arg(long, hide = true, requires = "file")]
    pub measure: Option<String>,
    /// History to check for --measure
    #[arg(long, hide = true)]
    pub file: Option<PathBuf>,
    /// Answer clients at this address (started by `bench clients`)
    #[arg(long, hide = true)]
    pub answer: Option<SocketAddr>,
    /// Also measure this program, another checker, on the generated histories of registers.
    ///
    /// It gets the path of a history.jsonl, and prints a JSON object with its "name", its "verdict"
    /// (valid, invalid or unknown), the "seconds" that it took to check the parsed history, and its peak
    /// "memory" in bytes.
    #[arg(long, value_name = "PROGRAM")]
    pub peer: Option<PathBuf>,
}

/// What `tribunal bench` can measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum BenchTarget {
    /// Speed of reading and checking histories
    Checkers,
    /// Speed of the protocols in the simulator, and their availability under faults
    Protocols,
    /// Speed of clients, with a system that answers at once
    Clients,
}

/// Arguments of `tribunal warden`, the process that cleans up if the controller, which runs the test, is
/// killed.
#[derive(Debug, Clone, clap::Args)]
pub struct WardenArgs {
    /// Id of the process that runs the test
    #[arg(long, value_name = "PID")]
    pub controller: u32,
    /// Run directory of the test
    #[arg(long, value_name = "DIR")]
    pub directory: PathBuf,
    /// Command of the container engine, if the run creates containers
    #[arg(long, value_name = "COMMAND")]
    pub docker_command: Option<String>,
}

/// Arguments of `tribunal doctor`.
#[derive(Debug, Clone, clap::Args)]
#[command(
    after_help = "Exit codes: 0 if every target selected by --on, --hosts, --containers, --compose, --docker-command, --kube-context or --namespace can be \
        used, or without these flags at least one target; 2 otherwise. A target can be used even if it does not support every fault."
)]
pub struct DoctorArgs {
    /// Definition to try: starts a cluster and executes the operations of each workload
    pub system: Option<String>,
    #[command(flatten)]
    pub targets: ExaminedArgs,
    /// Number of hosts to use as nodes; the others are spares [default: all]
    #[arg(long)]
    pub nodes: Option<u16>,
    #[command(flatten)]
    pub output: Output,
}

/// Arguments of `tribunal fault`.
#[derive(Debug, clap::Args)]
pub struct FaultArgs {
    /// Faults as for --nemesis, such as partition:app/db; `heal` repairs all
    #[arg(required = true, value_name = "FAULT")]
    pub faults: Vec<String>,
    /// Command during which the faults last; its exit code is passed on
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
    /// Run directory of the cluster [default: the latest run]
    #[arg(long, value_name = "DIR", env = by_hand::RUN_VARIABLE)]
    pub run: Option<PathBuf>,
    /// Directory for run directories
    #[arg(long, default_value = STORE, value_name = "DIR", env = "TRIBUNAL_STORE", value_parser = store())]
    pub store: PathBuf,
    #[command(flatten)]
    pub output: Output,
}

/// Arguments of `tribunal init`.
#[derive(Debug, Clone, clap::Args)]
pub struct InitArgs {
    /// Directory for the files. If it has a Compose file, they are for that project; otherwise they are an
    /// example [default: .]
    #[arg(value_name = "DIR")]
    pub directory: Option<PathBuf>,
    /// Example to write: a key-value service, a shop with PostgreSQL, Redis and a load balancer, or nodes for
    /// Maelstrom's protocol [default: kv]
    #[arg(long, value_name = "NAME", value_parser = ["kv", "shop", "maelstrom"], requires = "directory")]
    pub example: Option<String>,
    /// Write a definition and a job for CI for this Compose file
    #[arg(long, value_name = "FILE", conflicts_with = "example")]
    pub compose: Option<PathBuf>,
    /// Write a definition for this file or directory of manifests for Kubernetes; can be repeated
    #[arg(long, value_name = "PATH", conflicts_with_all = ["example", "compose"])]
    pub manifests: Vec<PathBuf>,
    /// Write a definition for the pods that run in this namespace of Kubernetes
    #[arg(long, value_name = "NAME", value_parser = targets::namespace, conflicts_with_all = ["example", "compose", "manifests"])]
    pub namespace: Option<String>,
    /// Write a definition for the service that this OpenAPI document describes
    #[arg(long, value_name = "FILE", conflicts_with_all = ["example", "manifests", "namespace"])]
    pub openapi: Option<PathBuf>,
    /// Labels of the pods in --namespace that become nodes, such as app=shop [default: all pods]
    #[arg(long, value_name = "LABELS", requires = "namespace")]
    pub selector: Option<String>,
    /// Context of kubectl for --namespace [default: the current one]
    #[arg(long, value_name = "NAME", requires = "namespace")]
    pub kube_context: Option<String>,
}

/// Arguments of `tribunal show`.
#[derive(Debug, Clone, clap::Args)]
pub struct ShowArgs {
    /// System or classic scenario (see `tribunal list systems` and `tribunal list scenarios`)
    pub system: String,
}

/// What `tribunal list` can list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Topic {
    /// Systems that can be tested
    Systems,
    /// Workloads that clients can run, and the consistency models that each can check
    Workloads,
    /// Faults that can be injected, and the events that can trigger them
    #[value(alias = "faults")]
    Nemeses,
    /// Where clusters can run
    Targets,
    /// Planted bugs that can be enabled in a system
    Bugs,
    /// Models that recorded histories can be checked against
    Models,
    /// Classic scenarios, which look for well-known mistakes
    Scenarios,
}
