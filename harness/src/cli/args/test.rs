//! The command line of `tribunal test` and `tribunal up`.

use super::commands::{self, Command, Output};
use super::store;
use super::targets::{InfrastructureArgs, MachineArgs, TargetName, TargetOptions};
use clap::ArgMatches;
use clap::parser::ValueSource;
use linux::disk::DiskModel;
use live::FirstStart;
use runner::spec::{
    Branch, ChosenDefaults, DEFAULT_RATE, DEFAULT_TIME_LIMIT, STORE, TxnLength, passwords, values,
};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;
use workloads::KeyDistribution;

/// Arguments of `tribunal test`.
#[derive(Debug, Clone, PartialEq, clap::Args)]
#[command(after_help = "--help shows all options and examples.")]
#[command(after_long_help = "Examples:
  tribunal test raft
      five real processes in network namespaces; 30 seconds of partitions, crashes, clock skew and other faults
  tribunal test raft --on sim --time-limit 60s --seed 7
      the same in the simulator; the same seed repeats the run exactly
  tribunal test raft --on sim --bug stale-local-reads
      a cluster with a planted bug: exit code 1 and an explanation of the anomaly
  tribunal test raft --nemesis kill --nodes 3 --rate 1000 --time-limit 2m
  tribunal test raft --nemesis partition:ring,kill:loop:primaries,kill@new-leader,clock:strobe
      ring partitions, crash loops of the leader, kills of each newly elected leader, clocks that jump back and forth
  tribunal test raft --on sim --swarm
      each seed injects a different mix of faults")]
pub struct TestArgs {
    /// System under test (see `tribunal list systems`), a definition such as ./kv.toml, a Compose file, or
    /// Kubernetes manifests
    pub system: String,
    // This field must come before `rate` and `time_limit`, whose sources it reads, because clap removes each
    // option from the matches when it fills its field.
    #[command(flatten)]
    pub chosen_defaults: TypedDefaults,
    /// Change the setting KEY in the `[settings]` section of the system's definition, or one of a protocol,
    /// to VALUE; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = passwords::setting, help_heading = "System", hide_short_help = true)]
    pub set: Vec<String>,
    /// Set the option KEY in the `[client]` section of the system's definition to VALUE; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = passwords::client_option, help_heading = "System", hide_short_help = true)]
    pub client_option: Vec<String>,
    /// Enable a planted bug in the system (see `tribunal list bugs`)
    #[arg(long, value_name = "NAME", help_heading = "System")]
    pub bug: Option<String>,
    /// Workload to run (see `tribunal list workloads`) [default: `commit` for atomic commitment protocols,
    /// otherwise the first that the system supports]
    #[arg(long, short, help_heading = "Workload")]
    pub workload: Option<String>,
    /// Consistency model to check (see `tribunal list workloads`), or `recovery` for a test suite that may
    /// fail during faults but must pass after them [default: the system's documented guarantee]
    #[arg(long, value_name = "LEVEL", help_heading = "Workload")]
    pub expect: Option<String>,
    /// Start only these services of a Compose file, and those that they depend on
    #[arg(
        long,
        alias = "service",
        value_name = "LIST",
        value_delimiter = ',',
        help_heading = "Workload",
        hide_short_help = true
    )]
    pub services: Vec<String>,
    /// Time between two starts of a test runner such as pytest in the simulator [default: 15s; 0s with --plan
    /// or --nemesis-file]
    #[arg(long, value_parser = nemesis::duration, value_name = "DURATION", help_heading = "Workload", hide_short_help = true)]
    pub suite_interval: Option<Duration>,
    /// What a search has learned from the passes of the suite without faults, which are then left out
    #[arg(long, hide = true)]
    pub suite_baseline: Option<runner::spec::suite::Baseline>,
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
    /// Share of the operations that only read, such as 90% [default: the workload's]
    #[arg(long, value_name = "PERCENT", value_parser = |text: &str| values::share(text, 1000), conflicts_with = "operations", help_heading = "Workload", hide_short_help = true)]
    pub reads: Option<u16>,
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
    /// Time after which a client gives up on one operation, and records its outcome as `info`. --time-limit
    /// is the length of the test [default: 1s]
    #[arg(long, value_parser = nemesis::duration, value_name = "DURATION", allow_negative_numbers = true, help_heading = "Workload", hide_short_help = true)]
    pub timeout: Option<Duration>,
    /// Retry refused operations until --timeout, and disconnected ones too if the system recognises a
    /// repeated operation
    #[arg(long, help_heading = "Workload", hide_short_help = true)]
    pub retry: bool,
    /// Faults to inject: a list such as `partition,kill`; `none`; or `all` for every kind that the target
    /// supports and the system tolerates, except `damage` [default: the faults that the system promises to
    /// tolerate; without such a promise, at least partition, kill, pause and packets]
    ///
    /// After `:` an item can name a variant or the affected nodes: `partition:ring`, `kill:loop`,
    /// `pause:primaries`, `partition:mute:n1+n3`. After `@` it can name the event that triggers it:
    /// `kill@new-leader`. See `tribunal list nemeses` and docs/reference/faults.md.
    #[arg(long, aliases = ["faults", "fault"], value_name = "LIST", help_heading = "Faults")]
    pub nemesis: Option<String>,
    /// Read faults, weights, times and limits from this file (see docs/reference/scenarios.md)
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nemesis", "plan"], help_heading = "Faults", hide_short_help = true)]
    pub nemesis_file: Option<PathBuf>,
    /// Delay single threads of the nodes at random moments, so that others overtake them: shows races between
    /// threads (with --on sim, vm, netns or local)
    #[arg(long, help_heading = "Faults", hide_short_help = true)]
    pub delay_threads: bool,
    /// Show this many CPUs to each server of --on sim [default: 1, 2 or 4, by the seed]
    #[arg(long, value_name = "N", help_heading = "Faults", hide_short_help = true)]
    pub processors: Option<u32>,
    /// Inject these faults once, each when a node reaches its place after its time, such as
    /// 2s:kill:held=150ms@function:flush (see docs/reference/faults.md)
    #[arg(
        long = "strike",
        value_name = "LIST",
        value_delimiter = ',',
        help_heading = "Faults",
        hide_short_help = true
    )]
    pub strikes: Vec<String>,
    /// Run the command once, and let these of its requests fail, such as 7:request:lose; `tribunal steps`
    /// prints such commands
    #[arg(
        long = "step",
        value_name = "LIST",
        value_delimiter = ',',
        help_heading = "Faults",
        hide_short_help = true
    )]
    pub steps: Vec<String>,
    /// Continue without requested faults that the target cannot inject, or that find nothing to hit under a
    /// test suite; the report lists them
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
    /// Follow a scenario in place of random calls and faults; `classic` runs all
    ///
    /// The value is a file (see docs/reference/scenarios.md), or a name from `tribunal list scenarios`.
    #[arg(long, value_name = "FILE", help_heading = "Faults")]
    pub scenario: Option<PathBuf>,
    /// Average duration of a fault, and of the pause before the next fault of its kind [default: 5s]
    #[arg(long, value_parser = nemesis::duration, value_name = "DURATION", allow_negative_numbers = true, help_heading = "Faults", hide_short_help = true)]
    pub nemesis_interval: Option<Duration>,
    /// Do not repair faults before the final reads
    #[arg(long, help_heading = "Faults", hide_short_help = true)]
    pub no_heal: bool,
    /// Random seed [default: random]
    #[arg(long, value_name = "N", allow_negative_numbers = true, help_heading = "Randomness")]
    pub seed: Option<u64>,
    /// Let the seed choose faults, workload, and the numbers of nodes, clients and keys, except where other
    /// flags set them
    #[arg(long, conflicts_with = "plan", help_heading = "Randomness")]
    pub swarm: bool,
    /// From a time of the test on, continue with another seed: for faults, and for random delays of the
    /// simulator or random numbers of the kernel (with --on sim or vm). `tribunal replay --branches` uses
    /// this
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
    pub on: TargetName,
    /// Number of nodes [default: as the definition says, or 5; with --on ssh, all hosts]. Remaining hosts are
    /// spares that can join the cluster. With roles, such as app=3
    #[arg(
        long,
        alias = "node-count",
        value_name = "N",
        allow_negative_numbers = true,
        help_heading = "Where it runs"
    )]
    pub nodes: Option<u16>,
    /// Zones, round trips and hardware: one-zone, three-regions, a file, or items such as leader=oregon (see
    /// docs/guides/compare.md); can be repeated [default: drawn by the seed; one-zone in a comparison]
    #[arg(long, value_name = "ITEMS", help_heading = "Where it runs", hide_short_help = true)]
    pub environment: Vec<String>,
    #[command(flatten)]
    pub machine: MachineArgs,
    /// Stop the main phase as soon as the verdict is certain to be invalid. Also called --stop-early, which
    /// is its name in a sweep or a search [default: only in CI]
    #[arg(long, alias = "stop-early", value_name = "YES", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Checking and output", hide_short_help = true)]
    pub fail_fast: Option<bool>,
    /// Directory for run directories
    #[arg(long, default_value = STORE, value_name = "DIR", env = "TRIBUNAL_STORE", value_parser = store(), help_heading = "Checking and output")]
    pub store: PathBuf,
    /// Time limit for checking the history, which begins when --time-limit is over; after it the verdict is
    /// `unknown`. Also called --check-budget, which is its name in a sweep or a search
    #[arg(long, alias = "check-budget", default_value = "60s", value_parser = nemesis::duration, value_name = "DURATION", allow_negative_numbers = true, help_heading = "Checking and output", hide_short_help = true)]
    pub time_budget: Duration,
    /// Keep the nodes' data directories even if the verdict is valid
    #[arg(long, help_heading = "Checking and output", hide_short_help = true)]
    pub keep_data: bool,
    /// Print nothing if the verdict is valid
    #[arg(long, short, help_heading = "Checking and output", hide_short_help = true)]
    pub quiet: bool,
    #[command(flatten)]
    pub infrastructure: InfrastructureArgs,
    /// Print what the run would create, change and leave out in the cluster, and exit
    #[arg(long, help_heading = "Kubernetes")]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: Output,
    /// Test suite or job that must succeed under faults, in place of a workload
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
    /// Keep an operation open for this time after --timeout while its client goes on, and record an answer
    /// that still comes [default: 0s; with --swarm, some seconds]
    #[arg(long, value_parser = nemesis::duration, value_name = "DURATION", allow_negative_numbers = true, help_heading = "Workload", hide_short_help = true)]
    pub late_answers: Option<Duration>,
    /// What a disk keeps in a power cut: ext4, or posix for only what was synced [default: ext4, unless the
    /// definition chooses]
    #[arg(long, value_parser = str::parse::<DiskModel>, value_name = "MODEL", help_heading = "Faults", hide_short_help = true)]
    pub disk_model: Option<DiskModel>,
    /// Sync the files of a server's first start (synced), leave them to power cuts (unsynced), or kill a
    /// simulated server at the Nth write, sync or rename of that start (killed:N) [default: synced in 80 % of
    /// runs; unsynced with --plan]
    #[arg(long, value_parser = str::parse::<FirstStart>, value_name = "STATE", help_heading = "Faults", hide_short_help = true)]
    pub first_start: Option<FirstStart>,
}

impl TestArgs {
    /// Parses the words after `tribunal`, as suites and recorded runs have them.
    ///
    /// # Errors
    /// If they are invalid, or those of another command.
    pub fn parse(words: impl IntoIterator<Item = impl AsRef<str>>) -> Result<TestArgs, String> {
        let words = words.into_iter().map(|word| OsString::from(word.as_ref()));
        let line = ["tribunal".into()].into_iter().chain(words);
        match commands::parse(line).map_err(|error| error.to_string())? {
            Command::Test(args) => Ok(*args),
            _ => Err("they are not options of `tribunal test`".to_owned()),
        }
    }

    /// Returns the options of all targets.
    pub fn target_options(&self) -> TargetOptions {
        TargetOptions { machine: self.machine.clone(), infrastructure: self.infrastructure.clone() }
    }
}

/// The options that were typed with their default values.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct TypedDefaults(pub ChosenDefaults);

impl clap::FromArgMatches for TypedDefaults {
    fn from_arg_matches(matches: &ArgMatches) -> Result<TypedDefaults, clap::Error> {
        Ok(TypedDefaults(ChosenDefaults {
            rate: is_typed(matches, "rate") && matches.get_one("rate") == Some(&DEFAULT_RATE),
            time_limit: is_typed(matches, "time_limit")
                && matches.get_one("time_limit") == Some(&DEFAULT_TIME_LIMIT),
            others: false,
        }))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = TypedDefaults::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Returns whether the value of an option is from the command line, and not its default.
fn is_typed(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(id) == Some(ValueSource::CommandLine)
}

// `TypedDefaults` adds no options: it only observes others.
impl clap::Args for TypedDefaults {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

/// Turns the options of `test` into those of `up`, which plans no faults.
pub fn for_up(up: clap::Command) -> clap::Command {
    let command = "Command to run where clients run, such as a test suite that calls `tribunal fault`; the cluster ends with it";

    // `mut_arg` also moves an option to the end, where the manual lists it.
    up.after_long_help(None::<&str>)
        .mut_args(|option| match option.get_help_heading() {
            Some("Faults" | "Randomness") => option.hide(true),
            _ => option,
        })
        .mut_arg("time_limit", |option| option.default_value("24h").help("Time after which the cluster ends"))
        .mut_arg("workload", |option| option.help("Workload to run meanwhile [default: none]"))
        .mut_arg("command", |option| option.help(command))
        .mut_arg("late_answers", |option| option)
        .mut_arg("dry_run", |option| option.hide(true))
        .mut_arg("json", |option| option)
}

/// Turns the options of `test` into those of `steps`, which runs one command many times.
pub fn for_steps(steps: clap::Command) -> clap::Command {
    let ways = "Ways in which each request fails [default: request:lose,request:lose-reply,request:status]";
    for_up(steps)
        .mut_arg("seed", |option| option.hide(false))
        .mut_arg("nemesis", |option| option.hide(false).help(ways).long_help(None::<&str>))
        .mut_arg("command", |option| option.required(true).help("Scenario or test to run where clients run"))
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
