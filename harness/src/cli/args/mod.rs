//! The command line as typed: flags, values and help texts.

mod byte_size;
mod help;
pub(crate) mod maelstrom;
pub(crate) mod mapping;
mod of_runs;
pub(crate) mod spec;
pub(crate) mod target_options;
pub(crate) mod typed;

pub use crate::spec::passwords::SSH_PASSWORD_VARIABLE;
pub use crate::spec::target::{REMOTE_DIR, STATIC_BINARY_VARIABLE};
pub use crate::spec::{DEFAULT_CONCURRENCY, DEFAULT_RATE, DEFAULT_TIMEOUT, STORE, TxnLength};
pub use mapping::command;
pub use of_runs::{CompareArgs, MergeArgs, ReplayArgs, RunsArgs, ServeArgs, ShrinkArgs, SweepArgs};
pub(crate) use of_runs::{MoreSweepArgs, is_trusted};

use crate::spec::{Branch, passwords};
use clap::builder::{OsStringValueParser, StringValueParser, TypedValueParser};
use clap::{FromArgMatches, Parser, Subcommand, ValueEnum};
use mapping::MoreTestArgs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use workloads::KeyDistribution;

/// Tests distributed systems: deploys a cluster, injects faults, records operations and checks their consistency
#[derive(Debug, Parser)]
#[command(name = "tribunal", version)]
pub struct Args {
    /// The subcommand to run, with its arguments.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands of the program `tribunal`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Deploy a system, run a workload while faults are injected, and check the history
    Test(Box<TestArgs>),
    /// Check recorded runs and histories
    Check(CheckArgs),
    /// Measure the speed of checkers or protocols
    Bench(BenchArgs),
    /// List systems, workloads, faults, targets, bugs and models
    List(ListArgs),
    /// Show which faults each target can inject here, and how to enable the others. With a definition: start its cluster
    /// and execute the operations of each workload
    Doctor(DoctorArgs),
    /// Write an example of a system with its definition and its client, to replace by your own
    Init(InitArgs),
    /// Print the definition of a system
    Show(ShowArgs),
    /// Repeat a recorded run: exactly on sim and vm, with the same operations and faults elsewhere
    Replay(ReplayArgs),
    /// Find the smallest run that still shows the anomaly of a recorded one
    Shrink(ShrinkArgs),
    /// Run many tests: seeds, systems, workloads and bugs in all combinations
    Sweep(SweepArgs),
    /// Compare systems under the same operations and faults
    Compare(CompareArgs),
    /// Combine the results of the shards of a sweep
    Merge(MergeArgs),
    /// List recorded runs with their verdicts and sizes, and delete old ones
    Runs(RunsArgs),
    /// Show all runs as web pages, also those in progress
    Serve(ServeArgs),
    /// Remove what killed runs left behind: mounts, containers, networks, images and files on hosts
    Clean(CleanArgs),
    /// Run a test without checking its history (started in the virtual machines of `test --on vm`)
    #[command(hide = true)]
    Record(Box<TestArgs>),
    /// Run as the first process of a virtual machine (started by `test --on vm`)
    #[command(hide = true)]
    Machine,
    /// Run one reference node: the built-in implementation of protocols such as raft (started by `test`)
    #[command(hide = true)]
    Node(Box<node::NodeArgs>),
    /// Run one node on this host and inject its faults (started by `test --on ssh` on another machine)
    #[command(hide = true)]
    Agent(agent::AgentArgs),
    /// Write shell completions and manual pages into a directory (used by scripts/package)
    #[command(hide = true)]
    Generate {
        /// Directory for the files
        directory: PathBuf,
    },
    /// Run the processes of one node of a defined system (started by `test`)
    #[command(hide = true)]
    Supervise(systems::supervisor::SuperviseArgs),
    /// Start a systemd unit, copy its log to standard output and exit when the unit ends (started by `supervise`)
    #[command(hide = true)]
    Unit(systems::supervisor::UnitArgs),
    /// Wait for the process of `test` to exit and remove what it leaves behind (started by `test`)
    #[command(hide = true)]
    Warden(WardenArgs),
}

/// Arguments of `tribunal test`.
#[derive(Debug, Clone, PartialEq, clap::Args)]
#[command(after_help = "--help shows all options and examples.")]
#[command(after_long_help = "Examples:
  tribunal test raft
      five real processes in network namespaces; 30 seconds of partitions, kills, pauses and packet faults
  tribunal test raft --on sim --time-limit 60s --seed 7
      the same in the simulator; the same seed repeats the run exactly
  tribunal test raft --on sim --bug stale-local-reads
      a cluster with a known bug: exit code 1 and an explanation of the anomaly
  tribunal test raft --nemesis kill --nodes 3 --rate 1000 --time-limit 2m
  tribunal test raft --nemesis partition:ring,kill:loop:primaries,kill@new-leader,clock:strobe
      ring partitions, crash loops of the leader, kills of each newly elected leader, clocks that jump back and forth
  tribunal test raft --on sim --swarm
      each seed injects a different mix of faults")]
pub struct TestArgs {
    /// System under test (see `tribunal list systems`), a definition such as ./kv.toml, or a Compose file
    pub system: String,
    /// Change the setting KEY in the `[settings]` section of the system's definition, or one of a protocol, to VALUE; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = passwords::setting, help_heading = "System", hide_short_help = true)]
    pub set: Vec<String>,
    /// Set the option KEY in the `[client]` section of the system's definition to VALUE; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = passwords::client_option, help_heading = "System", hide_short_help = true)]
    pub client_option: Vec<String>,
    /// Enable a known bug in the system (see `tribunal list bugs`)
    #[arg(long, alias = "flaw", value_name = "NAME", help_heading = "System")]
    pub bug: Option<String>,
    /// Workload to run (see `tribunal list workloads`) [default: `commit` for atomic commitment protocols, otherwise the
    /// first that the system supports]
    #[arg(long, short, help_heading = "Workload")]
    pub workload: Option<String>,
    /// Consistency model to check (see `tribunal list workloads`) [default: the system's documented guarantee]
    #[arg(long, value_name = "LEVEL", help_heading = "Workload")]
    pub expect: Option<String>,
    /// Number of keys in use at a time [default: the workload's]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000), allow_negative_numbers = true, help_heading = "Workload", hide_short_help = true)]
    pub keys: Option<u32>,
    /// Distribution of operations over keys: uniform, zipf or exponential [default: the workload's]
    #[arg(long, value_name = "NAME", help_heading = "Workload", hide_short_help = true)]
    pub key_dist: Option<KeyDistribution>,
    /// Operations per key before a new key replaces it [default: the workload's]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..), allow_negative_numbers = true, help_heading = "Workload", hide_short_help = true)]
    pub ops_per_key: Option<u32>,
    /// Number of operations in a transaction: a number or a range such as 2-6 [default: 1-4]
    #[arg(long, value_name = "N", value_parser = txn_length, help_heading = "Workload", hide_short_help = true)]
    pub txn_length: Option<TxnLength>,
    /// Lease of a lock; `0s` for locks that do not expire [default: 500ms]
    #[arg(long, value_parser = lease, value_name = "DURATION", allow_negative_numbers = true, help_heading = "Workload", hide_short_help = true)]
    pub lease: Option<Duration>,
    /// Repeat these operations (operations.json of another run) instead of generating new ones
    #[arg(long, value_name = "FILE", conflicts_with_all = ["keys", "key_dist", "ops_per_key", "txn_length", "lease"], help_heading = "Workload", hide_short_help = true)]
    pub operations: Option<PathBuf>,
    /// Number of concurrent clients, or a multiple of the number of nodes such as 2n [default: 2n]
    #[arg(
        long,
        value_name = "N",
        allow_negative_numbers = true,
        help_heading = "Workload",
        hide_short_help = true
    )]
    pub concurrency: Option<String>,
    /// Operations per second of all clients together; 0 for no limit
    #[arg(long, default_value_t = DEFAULT_RATE, value_name = "OPS", allow_negative_numbers = true, help_heading = "Workload", hide_short_help = true)]
    pub rate: f64,
    /// Duration of the main phase, in which clients send operations and faults are injected
    #[arg(long, default_value = "30s", value_parser = nemesis::duration, value_name = "DURATION", allow_negative_numbers = true, help_heading = "Workload")]
    pub time_limit: Duration,
    /// Time after which a client gives up on one operation, and records its outcome as `info`. --time-limit is the length of
    /// the test [default: 1s]
    #[arg(long, value_parser = nemesis::duration, value_name = "DURATION", allow_negative_numbers = true, help_heading = "Workload", hide_short_help = true)]
    pub timeout: Option<Duration>,
    /// Retry unanswered and rejected operations on other nodes until --timeout
    #[arg(long, help_heading = "Workload", hide_short_help = true)]
    pub retry: bool,
    /// Faults to inject: a list such as `partition,kill`; `none`; or `all` for every kind that the target supports and the
    /// system tolerates, except `damage` [default: those of partition, kill, pause and packets that `all` includes]
    ///
    /// After `:` an item can name a variant or the affected nodes: `partition:ring`, `kill:loop`, `pause:primaries`,
    /// `partition:mute:n1+n3`. After `@` it can name the event that triggers it: `kill@new-leader`. See `tribunal
    /// list nemeses` and docs/reference/faults.md.
    #[arg(long, value_name = "LIST", help_heading = "Faults")]
    pub nemesis: Option<String>,
    /// Read faults, weights, times and limits from this file (see docs/reference/nemesis-file.md)
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nemesis", "plan"], help_heading = "Faults", hide_short_help = true)]
    pub nemesis_file: Option<PathBuf>,
    /// Delay single threads of the nodes at random moments, so that others overtake them: shows races between threads (with
    /// --on vm, netns or local)
    #[arg(long, help_heading = "Faults", hide_short_help = true)]
    pub delay_threads: bool,
    /// Continue without requested faults that the target cannot inject; the report lists them
    #[arg(long, help_heading = "Faults", hide_short_help = true)]
    pub allow_missing: bool,
    /// Follow this fault plan (plan.json of another run, or your own) instead of generating one
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with = "nemesis",
        help_heading = "Faults",
        hide_short_help = true
    )]
    pub plan: Option<PathBuf>,
    /// Average duration of a fault, and of the pause before the next fault of its kind [default: 5s]
    #[arg(long, value_parser = nemesis::duration, value_name = "DURATION", allow_negative_numbers = true, help_heading = "Faults", hide_short_help = true)]
    pub nemesis_interval: Option<Duration>,
    /// Do not repair faults before the final reads
    #[arg(long, help_heading = "Faults", hide_short_help = true)]
    pub no_heal: bool,
    /// Random seed [default: random]
    #[arg(long, value_name = "N", allow_negative_numbers = true, help_heading = "Randomness")]
    pub seed: Option<u64>,
    /// Let the seed choose faults, workload, and the numbers of nodes, clients and keys, except where other flags set them
    #[arg(long, conflicts_with = "plan", help_heading = "Randomness")]
    pub swarm: bool,
    /// From a time of the test on, continue with another seed: for faults, and for random delays of the simulator or random
    /// numbers of the kernel (with --on sim or vm). `tribunal replay --branches` uses this
    #[arg(
        long,
        value_name = "TIME:SEED",
        value_delimiter = ',',
        help_heading = "Randomness",
        hide_short_help = true
    )]
    pub branch: Vec<Branch>,
    /// Where to run the nodes
    #[arg(long, value_enum, default_value = "auto", value_name = "TARGET", help_heading = "Where it runs")]
    pub on: Target,
    /// Number of nodes [default: 5; with --on ssh, all hosts]. Remaining hosts are spares that can join the cluster. With roles, such as app=3
    #[arg(
        long,
        alias = "node-count",
        value_name = "N",
        allow_negative_numbers = true,
        help_heading = "Where it runs"
    )]
    pub nodes: Option<u16>,
    /// Linux kernel for --on vm [default: TRIBUNAL_KERNEL, or the newest in /boot]
    #[arg(long, value_name = "FILE", help_heading = "Where it runs", hide_short_help = true)]
    pub kernel: Option<PathBuf>,
    /// Log entries after which a node takes the next snapshot (with --on sim) [default: 1000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), allow_negative_numbers = true, help_heading = "Where it runs", hide_short_help = true)]
    pub snapshot_every: Option<u64>,
    /// Check only what clients observe, not the protocol's invariants (with --on sim)
    #[arg(long, help_heading = "Where it runs", hide_short_help = true)]
    pub black_box: bool,
    /// Stop the main phase as soon as the verdict is certain to be invalid [default: only in CI]
    #[arg(long, value_name = "YES", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Checking and output", hide_short_help = true)]
    pub fail_fast: Option<bool>,
    /// Directory for run directories
    #[arg(long, default_value = STORE, value_name = "DIR", env = "TRIBUNAL_STORE", value_parser = store(), help_heading = "Checking and output")]
    pub store: PathBuf,
    /// Time limit for checking the history, which begins when --time-limit is over; after it the verdict is `unknown`
    #[arg(long, default_value = "60s", value_parser = nemesis::duration, value_name = "DURATION", allow_negative_numbers = true, help_heading = "Checking and output", hide_short_help = true)]
    pub time_budget: Duration,
    /// Keep the nodes' data directories even if the verdict is valid
    #[arg(long, help_heading = "Checking and output", hide_short_help = true)]
    pub keep_data: bool,
    /// Print nothing if the verdict is valid
    #[arg(long, short, help_heading = "Checking and output", hide_short_help = true)]
    pub quiet: bool,
    /// Options for nodes in containers (`--on docker`).
    #[command(flatten)]
    pub engine: EngineArgs,
    /// Options for nodes on other hosts (`--on ssh`).
    #[command(flatten)]
    pub ssh: SshArgs,
}

impl TestArgs {
    /// Parses the words after `tribunal`, as suites and recorded runs have them.
    pub(crate) fn parse(
        words: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<(TestArgs, MoreTestArgs), String> {
        let words =
            ["tribunal".into()].into_iter().chain(words.into_iter().map(|word| word.as_ref().to_owned()));
        let matches = command().try_get_matches_from(words).map_err(|error| error.to_string())?;
        let options = matches.subcommand_matches("test").ok_or("they are not options of `tribunal test`")?;
        let args = TestArgs::from_arg_matches(options).map_err(|error| error.to_string())?;
        Ok((args, MoreTestArgs::of(&matches)))
    }

    /// Returns the value of `--concurrency`, or its default.
    pub fn concurrency(&self) -> &str {
        self.concurrency.as_deref().unwrap_or(DEFAULT_CONCURRENCY)
    }

    /// Returns the value of `--timeout`, or its default.
    pub fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(DEFAULT_TIMEOUT)
    }
}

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
docs/reference/other-histories.md describes the supported formats.")]
pub struct CheckArgs {
    /// Run directories, or histories in any supported format, optionally compressed with gzip or zstd
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Use the checkers of this workload (see `tribunal list workloads`) [default: the workload in test.json]
    #[arg(long, short, conflicts_with = "model")]
    pub workload: Option<String>,
    /// Check the history against this model (see `tribunal list models`) [default: guessed from the operations]
    #[arg(long)]
    pub model: Option<String>,
    /// Consistency model to check (see `tribunal list models`) [default: the strongest of the model or workload]
    #[arg(long, value_name = "LEVEL")]
    pub expect: Option<String>,
    /// Time limit for checking one history; after it the verdict is `unknown`
    #[arg(long, default_value = "60s", value_parser = nemesis::duration, value_name = "DURATION", allow_negative_numbers = true)]
    pub time_budget: Duration,
    /// Memory limit for checking one history; beyond it the verdict is `unknown` [default: half of the available memory,
    /// at least 2GiB]
    #[arg(long, value_parser = byte_size::parse, value_name = "BYTES")]
    pub memory_budget: Option<usize>,
    /// Input format: auto, jsonl, compact, edn, json, csv, log, dbcop, plume or awdit
    #[arg(long, default_value = "auto", value_parser = format)]
    pub format: FileFormat,
    /// Initial value of every register, if the format is edn, json or log [default: nil, which means never written]
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    pub initial: Option<i64>,
    /// Treat nil as an unknown result when it is read, instead of an unwritten register or an empty list or set
    #[arg(long)]
    pub nil_is_unknown: bool,
    /// Transaction records of the nodes, for --model atomicity (see docs/reference/transactions.md)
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
}

/// The value of `--format`: the format of a history file, or `None` to detect it from the file.
pub type FileFormat = Option<history::formats::Format>;

fn format(name: &str) -> Result<FileFormat, String> {
    match name {
        // A table is recognised by its header.
        "auto" | "csv" | "tsv" => Ok(None),
        name => name.parse().map(Some),
    }
}

/// The environment variable for `--corpus`.
pub const CORPUS_VARIABLE: &str = "TRIBUNAL_CORPUS";

/// Returns the parser for the value of `--store`. An empty `TRIBUNAL_STORE`, as CI files set it, counts as unset.
pub fn store() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new()
        .map(|path| if path.is_empty() { PathBuf::from(STORE) } else { PathBuf::from(path) })
}

/// Reads `4` or `1-4`.
fn txn_length(text: &str) -> Result<TxnLength, String> {
    let (least, most) = text.split_once('-').unwrap_or((text, text));
    match (least.parse(), most.parse()) {
        (Ok(least), Ok(most)) if 1 <= least && least <= most && most <= 100 => Ok(TxnLength(least, most)),
        _ => Err(format!(
            "{text:?} is not a transaction length: use a number or a range from 1 to 100, such as 4 or 1-4"
        )),
    }
}

/// Reads a duration in whole milliseconds.
fn lease(text: &str) -> Result<Duration, String> {
    let lease = nemesis::duration(text)?;
    match lease.subsec_nanos() % 1_000_000 {
        0 => Ok(lease),
        _ => Err(format!("{text:?} is not a lease: use whole milliseconds, such as 500ms or 2s")),
    }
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
    /// Directory of recorded histories with their MANIFEST.tsv [default: shared/corpus in or above the current directory]
    #[arg(long, value_name = "DIR", env = CORPUS_VARIABLE, value_parser = OsStringValueParser::new().map(PathBuf::from))]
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

/// Arguments of `tribunal list`.
#[derive(Debug, Clone, clap::Args)]
pub struct ListArgs {
    /// What to list [default: everything]
    #[arg(value_enum)]
    pub what: Option<Topic>,
}

/// Makes the path of a command absolute, because other processes that clean up run it in other directories. A name without
/// a slash stays as it is, and is looked up in `PATH`.
fn absolute(command: String) -> String {
    match std::path::absolute(&command) {
        Ok(path) if command.contains('/') => path.display().to_string(),
        _ => command,
    }
}

/// Options for nodes in containers (`--on docker`).
#[derive(Debug, Clone, PartialEq, clap::Args)]
pub struct EngineArgs {
    /// Command of the container engine: docker, or one that accepts the same arguments
    #[arg(
        long,
        default_value = "docker",
        value_name = "COMMAND",
        value_parser = StringValueParser::new().map(absolute), help_heading = "Containers")]
    pub docker_command: String,
    /// Static build of this program to run in containers, if this one is linked dynamically (see docs/guides/install.md)
    #[arg(long, value_name = "FILE", env = STATIC_BINARY_VARIABLE, value_parser = OsStringValueParser::new().map(PathBuf::from), help_heading = "Containers")]
    pub static_binary: Option<PathBuf>,
    /// Use these running containers for --on docker, one per node, in this order. They get faults and repairs, but
    /// are not created or removed (see docs/guides/docker.md)
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help_heading = "Containers")]
    pub containers: Vec<String>,
    /// Without a system: start the services of this Compose file and test them. With a system: use its running containers for
    /// --on docker, as with --containers
    #[arg(long, value_name = "FILE", conflicts_with = "containers", help_heading = "Containers")]
    pub compose: Option<PathBuf>,
    /// Image of the system under test for --on docker, instead of the one that its definition names, or for --on vm, instead
    /// of the programs of this machine
    #[arg(long, value_name = "NAME", help_heading = "Containers")]
    pub image: Option<String>,
}

/// Options for nodes on other hosts (`--on ssh`).
#[derive(Debug, Clone, PartialEq, clap::Args)]
pub struct SshArgs {
    /// File that lists the hosts for --on ssh, one per line (see docs/guides/ssh.md)
    #[arg(long, alias = "nodes-file", value_name = "FILE", help_heading = "SSH")]
    pub hosts: Option<PathBuf>,
    /// Login name for hosts without one in the file [default: from ssh_config, or your own]
    #[arg(long, value_name = "USER", help_heading = "SSH")]
    pub ssh_user: Option<String>,
    /// Port of sshd for hosts without one in the file [default: from ssh_config, or 22]
    #[arg(long, value_name = "PORT", help_heading = "SSH")]
    pub ssh_port: Option<u16>,
    /// SSH client configuration; `none` for no file [default: ~/.ssh/config, then /etc/ssh/ssh_config]
    #[arg(long, value_name = "FILE", help_heading = "SSH")]
    pub ssh_config: Option<PathBuf>,
    /// Private key to try first [default: keys of ssh-agent, then those in ~/.ssh]. The passphrase is read from the
    /// terminal or TRIBUNAL_SSH_PASSPHRASE
    #[arg(long, value_name = "FILE", help_heading = "SSH")]
    pub key: Option<PathBuf>,
    /// Password to try if no key is accepted
    #[arg(long, env = SSH_PASSWORD_VARIABLE, hide_env_values = true, value_parser = passwords::ssh_password, help_heading = "SSH")]
    pub password: Option<String>,
    /// File of known host keys [default: ~/.ssh/known_hosts]
    #[arg(long, value_name = "FILE", help_heading = "SSH")]
    pub known_hosts: Option<PathBuf>,
    /// Accept unknown host keys and add them to the known hosts; a changed key is still refused
    #[arg(long, help_heading = "SSH")]
    pub accept_new_hosts: bool,
    /// Become root on the hosts with `sudo -n`
    #[arg(long, help_heading = "SSH")]
    pub sudo: bool,
    /// Directory for Tribunal's files on each host, as an absolute path
    #[arg(long, default_value = REMOTE_DIR, value_name = "DIR", help_heading = "SSH")]
    pub remote_dir: String,
}

/// Arguments of `tribunal warden`, the process that cleans up if the controller, which runs the test, is killed.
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

/// Arguments of `tribunal clean`.
#[derive(Debug, Clone, clap::Args)]
pub struct CleanArgs {
    /// Options for nodes in containers (`--on docker`).
    #[command(flatten)]
    pub engine: EngineArgs,
    /// Options for nodes on other hosts (`--on ssh`).
    #[command(flatten)]
    pub ssh: SshArgs,
}

/// Arguments of `tribunal doctor`.
#[derive(Debug, Clone, clap::Args)]
#[command(
    after_help = "Exit codes: 0 if every target selected by --on, --hosts, --containers, --compose or --docker-command can be \
        used, or without these flags at least one target; 2 otherwise. A target can be used even if it does not support every fault."
)]
pub struct DoctorArgs {
    /// Definition to try: starts a cluster and executes the operations of each workload
    pub system: Option<String>,
    /// Options for nodes on other hosts (`--on ssh`).
    #[command(flatten)]
    pub ssh: SshArgs,
    /// Options for nodes in containers (`--on docker`).
    #[command(flatten)]
    pub engine: EngineArgs,
    /// Examine only this target
    #[arg(long, value_enum, value_name = "TARGET")]
    pub on: Option<Target>,
    /// Linux kernel for --on vm [default: TRIBUNAL_KERNEL, or the newest in /boot]
    #[arg(long, value_name = "FILE")]
    pub kernel: Option<PathBuf>,
    /// Number of hosts to use as nodes; the others are spares [default: all]
    #[arg(long)]
    pub nodes: Option<u16>,
}

/// Arguments of `tribunal init`.
#[derive(Debug, Clone, clap::Args)]
pub struct InitArgs {
    /// New directory for the files
    #[arg(value_name = "DIR")]
    pub directory: PathBuf,
}

/// Arguments of `tribunal show`.
#[derive(Debug, Clone, clap::Args)]
pub struct ShowArgs {
    /// System (see `tribunal list systems`)
    pub system: String,
}

/// Where a cluster can run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Target {
    /// Network namespaces if available, otherwise local processes
    Auto,
    /// Deterministic simulation in virtual time
    Sim,
    /// Local processes; partitions and packet faults only for protocols of the built-in reference node, such as raft
    Local,
    /// Local processes in one network namespace each; the kernel injects partitions and packet faults
    Netns,
    /// As netns, but in a virtual machine in which time and randomness depend only on the seed
    Vm,
    /// Processes in one container each
    Docker,
    /// Processes on your hosts (--hosts)
    Ssh,
}

impl Target {
    /// Returns the target's name as `--on` accepts it, such as `netns`.
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// Returns whether runs on this target are deterministic: the same arguments give the same history, event for
    /// event.
    pub fn is_deterministic(self) -> bool {
        matches!(self, Target::Sim | Target::Vm)
    }

    /// Returns whether nodes on this target run a copy of the program, which `--static-binary` can name.
    pub fn copies_program(self) -> bool {
        matches!(self, Target::Docker | Target::Ssh)
    }
}

/// What `tribunal list` can list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Topic {
    /// Systems that can be tested
    Systems,
    /// Workloads that clients can run, and the consistency models that each can check
    Workloads,
    /// Faults that can be injected, and the events that can trigger them
    Nemeses,
    /// Where clusters can run
    Targets,
    /// Known bugs that can be enabled in a system
    #[value(alias = "flaws")]
    Bugs,
    /// Models that recorded histories can be checked against
    Models,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_container_engine_is_found_from_every_directory() {
        let here = std::env::current_dir().unwrap().join("bin/podman").display().to_string();
        for (typed, command) in [("./bin/podman", here.as_str()), ("podman", "podman")] {
            let words = ["tribunal", "test", "raft", "--docker-command", typed];
            let Command::Test(args) = Args::try_parse_from(words).unwrap().command else { unreachable!() };
            assert_eq!(args.engine.docker_command, command);
        }
    }
}
