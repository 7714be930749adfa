//! The command lines of subcommands that repeat, combine, list and show runs.

use super::commands::Output;
use super::store;
use checkers::Verdict;
use explore::replay::stop_time::StopTime;
use runner::spec::STORE;
use std::path::PathBuf;
use std::time::Duration;

/// Arguments of `tribunal compare`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = "Examples:
  tribunal compare raft multipaxos 2pc
  tribunal compare raft raft:nodes=3 raft:pre_vote=off --scenarios leader-crash,chained
  tribunal compare etcd redis --runs 5 --on netns --workload register --time-limit 60s
  tribunal compare etcd --baseline before.json

By default, the runs use the simulator if possible, and those of the faults partition, kill, pause and packets that all
systems tolerate. Exit code 1 means that a verdict or a value is worse than all of the baseline.")]
pub struct CompareArgs {
    /// Systems to compare, each perhaps with a variant, such as raft:nodes=3,election_timeout=1s
    #[arg(required = true, value_name = "SYSTEM")]
    pub systems: Vec<String>,
    /// Number of runs of each system in each scenario, with consecutive seeds
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub runs: u32,
    /// Report values that are worse than in this compare.json of an earlier comparison
    #[arg(long, value_name = "FILE")]
    pub baseline: Option<PathBuf>,
    /// Directory for the result and its runs
    #[arg(long, default_value = STORE, value_name = "DIR", env = "TRIBUNAL_STORE", value_parser = store())]
    pub store: PathBuf,
    /// Options of `tribunal test` for every run. Users can also write them before the `--`.
    #[arg(last = true, value_name = "OPTIONS", hide = true)]
    pub options: Vec<String>,
    /// Failure scenarios to run: names such as leader-crash, .scenario files, plans, random for a mix of
    /// faults, or all [default: all for the built-in protocols, unless options choose faults; otherwise
    /// random]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub scenarios: Vec<String>,
    /// Plot the results against the values of an option or a setting, such as nodes=3,5,7 or
    /// rate=100..800 (then the default scenario is no-fault)
    #[arg(long, value_name = "NAME=VALUES")]
    pub axis: Option<String>,
    /// Number of runs at the same time [default: one per CPU for simulated built-in protocols, else 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    #[command(flatten)]
    pub output: Output,
}

/// Arguments of `tribunal replay`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = "Examples:
  tribunal replay store/latest
  tribunal replay store/latest --times 20
      how often a run on real processes fails again
  tribunal replay store/latest --until 12.3s --shell
      a shell in the virtual machine of the run, 12.3 seconds after its start
  tribunal replay store/latest --until 12s --branches 100
      what else could have happened after 12 seconds
  tribunal replay store/latest --until anomaly-2s --branches 100
      how often the anomaly occurs again from two seconds before it
  tribunal replay store/latest --cause
      the moment from which the anomaly was likely
  tribunal replay bug.tribunal
      a file that `tribunal shrink` wrote, on any machine

The exit code is that of the worst run. Runs that Ctrl-C or SIGTERM prevented count as unknown.")]
pub struct ReplayArgs {
    /// Run directory, a file bug.tribunal or bug.scenario that `tribunal shrink` wrote, or a directory of
    /// such files to run as regression tests
    #[arg(value_name = "RUN")]
    pub run: PathBuf,
    /// Number of runs; only the count of anomalies is printed if there are several
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub times: u32,
    /// Repeat a run of --on vm even if QEMU, the kernel or a program has changed, so that its history will
    /// differ
    #[arg(long)]
    pub inexact: bool,
    /// Stop a run of --on vm or sim for --shell (vm only) or --branches: at a time such as 12.3s, or just
    /// before an event such as anomaly, new-leader:2 (the second one) or fault:3-1s (a second before the
    /// third fault)
    #[arg(long, value_name = "TIME")]
    pub until: Option<StopTime>,
    /// Continue N times from there with other seeds, and keep the runs with anomalies (see
    /// docs/guides/replay.md)
    #[arg(long, requires = "until", conflicts_with_all = ["times", "shell"], value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub branches: Option<u32>,
    /// Open a shell in the machine that --until stopped: with its files, processes and sockets (see
    /// docs/reference/targets.md)
    #[arg(long, requires = "until", conflicts_with = "times")]
    pub shell: bool,
    /// Directory for run directories
    #[arg(long, default_value = STORE, value_name = "DIR", env = "TRIBUNAL_STORE", value_parser = store())]
    pub store: PathBuf,
    /// Use the definition, programs, images and hosts that a downloaded or copied run names, without a
    /// question
    #[arg(long)]
    pub trust: bool,
    /// Find the moment at which the anomaly of an exact run became likely: continue the run N times with
    /// other seeds from each of up to 16 moments, and draw the result in the report [default: 8]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "8", value_name = "N", conflicts_with_all = ["until", "times"], value_parser = clap::value_parser!(u32).range(2..=1_000))]
    pub cause: Option<u32>,
    /// Leave out the planted bug of the run, as if it were fixed
    #[arg(long)]
    pub no_bug: bool,
    #[command(flatten)]
    pub target: OtherTarget,
    #[command(flatten)]
    pub output: Output,
}

// The option `--on` of the commands that repeat a run.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct OtherTarget {
    /// Use the simulator for a run of real processes [default: the target of the run]
    #[arg(long, value_name = "TARGET", value_parser = ["sim"])]
    on: Option<String>,
}

impl OtherTarget {
    pub fn is_simulator(&self) -> bool {
        self.on.is_some()
    }
}

/// Arguments of `tribunal shrink`.
#[derive(Debug, Clone, clap::Args)]
#[command(
    after_help = "Leaves out faults, operations, nodes, clients and time until nothing can be left out. The result is a run of its \
own, with a file bug.tribunal that `tribunal replay` accepts on any machine.

Exit codes: 1 if a smaller run was found or the run was minimal, 2 if the anomaly did not occur again."
)]
pub struct ShrinkArgs {
    /// Run directory, or a file bug.tribunal that `tribunal shrink` wrote
    #[arg(value_name = "RUN")]
    pub run: PathBuf,
    /// End after this time, with the smallest run so far as the result [default: 5m; 15m for runs in virtual
    /// machines; in the simulator, a fixed amount of work]
    #[arg(long, value_parser = nemesis::duration, value_name = "DURATION")]
    pub time_budget: Option<Duration>,
    /// Number of times that a smaller run is tried before it counts as free of the anomaly [default: 3; in
    /// virtual machines and for simulated servers 1; else in the simulator 1 to 640, more for smaller runs]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub tries: Option<u32>,
    /// Directory for run directories
    #[arg(long, default_value = STORE, value_name = "DIR", env = "TRIBUNAL_STORE", value_parser = store())]
    pub store: PathBuf,
    /// Use the definition, programs, images and hosts that a downloaded or copied run names, without a
    /// question
    #[arg(long)]
    pub trust: bool,
    #[command(flatten)]
    pub target: OtherTarget,
    #[command(flatten)]
    pub output: Output,
}

/// Arguments of `tribunal sweep`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = "Examples:
  tribunal sweep raft --seeds 1000
  tribunal sweep raft multipaxos --seeds 1-200 --workload register,append --time-limit 60s
  tribunal sweep --bug all --max-anomalies 5 --black-box
      how many seeds it takes until clients notice each planted bug
  tribunal sweep --combinations nightly.toml --shard auto
      one of several machines; `tribunal merge` combines their results
  tribunal sweep --resume store/sweep-20260314T092653

Built-in protocols and Maelstrom nodes run with --on sim by default. Runs with an anomaly are grouped and, in the
simulator, shrunk. Exit code 0 means that all runs have passed, and have tested each guarantee under each fault.")]
pub struct SweepArgs {
    /// Systems under test: names, definitions, or `--compose FILE` [default: with --bug, a protocol that can
    /// have the bug]
    #[arg(required_unless_present_any = ["suite", "resume", "bug"], value_name = "SYSTEM")]
    pub systems: Vec<String>,
    /// Seeds: a number of them, a range such as 1001-2000, or auto for 100 or as many as fit --time-budget
    #[arg(long, default_value = AUTO_SEEDS, value_name = "SEEDS")]
    pub seeds: String,
    /// Workloads [default: that of each system]
    #[arg(long, short, value_name = "NAMES", value_delimiter = ',')]
    pub workload: Vec<String>,
    /// Planted bugs to enable, one at a time, or `all`. The result has a table of the seeds until each was
    /// found
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub bug: Vec<String>,
    /// Read the combinations from this file (see docs/guides/sweeps.md)
    #[arg(long = "combinations", value_name = "FILE", conflicts_with_all = ["systems", "seeds", "workload", "bug"])]
    pub suite: Option<PathBuf>,
    /// Run only one part of the tests: 2/5 for the second of five parts, or auto to read this from variables
    /// of GitLab, CircleCI, Buildkite or Slurm. In your own Kubernetes Job, add the number of parts: auto/5
    #[arg(long, value_name = "PART")]
    pub shard: Option<String>,
    /// Number of tests at the same time [default: one per CPU with --on sim or vm, else 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// End after this time, shrinking included. --time-limit is the length of each test
    #[arg(long, value_parser = nemesis::duration, value_name = "DURATION")]
    pub time_budget: Option<Duration>,
    /// Start no test after the first anomaly
    #[arg(long)]
    pub fail_fast: bool,
    /// Start no test of a system, workload and bug after this number of its runs had an anomaly
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub max_anomalies: Option<u32>,
    /// Do not search for the smallest run of each anomaly
    #[arg(long)]
    pub no_shrink: bool,
    /// Continue the sweep in this directory, and repeat its tests that ended with an error instead of a
    /// verdict
    #[arg(long, value_name = "DIR", conflicts_with_all = ["systems", "seeds", "suite", "shard", "workload", "bug", "max_anomalies"])]
    pub resume: Option<PathBuf>,
    /// Directory for the sweep
    #[arg(long, default_value = STORE, value_name = "DIR", env = "TRIBUNAL_STORE", value_parser = store())]
    pub store: PathBuf,
    /// Options of `tribunal test` for every run, perhaps followed by `--` and a test suite.
    #[arg(
        last = true,
        value_name = "COMMAND",
        help = "Test suite or job that must succeed under faults, in place of a workload"
    )]
    pub options: Vec<String>,
    /// With --resume: use the definitions, programs, images and hosts that a downloaded or copied sweep
    /// names, without a question
    #[arg(long)]
    pub trust: bool,
    #[command(flatten)]
    pub output: Output,
    /// Consistency model to check, or `recovery` for a test suite that may fail during faults but must pass
    /// after them
    #[arg(long, value_name = "LEVEL", conflicts_with_all = ["suite", "resume"])]
    pub expect: Option<String>,
    /// Start only these services of a Compose file, and those that they depend on
    #[arg(long, alias = "service", value_name = "LIST", value_delimiter = ',', conflicts_with_all = ["suite", "resume"])]
    pub services: Vec<String>,
    /// Run each seed with the defaults of `tribunal test` [default: --swarm, unless the options name faults
    /// or operations]
    #[arg(long, conflicts_with_all = ["suite", "resume"])]
    pub no_swarm: bool,
    /// Cut the power of nodes just before their writes, syncs, renames and sends, in the simulator. The seeds
    /// choose the calls, and prefer rare ones (see docs/guides/sweeps.md)
    #[arg(long, conflicts_with_all = ["suite", "resume", "bug"])]
    pub crash_points: bool,
    /// Run the tests in pods of this image, as one Job. --jobs is then the number
    /// of tests in each pod, by default 1 (see docs/guides/sweeps.md)
    #[arg(long, value_name = "IMAGE", conflicts_with = "shard", help_heading = KUBERNETES, value_parser = image)]
    pub kubernetes: Option<String>,
    /// Context of kubectl for the Job, which gets the namespace of that context; without --kubernetes, for
    /// the tests of --on kubernetes [default: the current one]
    #[arg(long, value_name = "NAME", help_heading = KUBERNETES)]
    pub kube_context: Option<String>,
    /// Number of pods [default: 4]
    #[arg(long, value_name = "N", requires = "kubernetes", help_heading = KUBERNETES, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub parts: Option<u16>,
    /// Add the fields of a Pod in this YAML or JSON file to the pods, such as nodeSelector or resources
    #[arg(long, value_name = "FILE", requires = "kubernetes", help_heading = KUBERNETES)]
    pub pod: Option<PathBuf>,
    /// Print the manifest instead of submitting it
    #[arg(long, requires = "kubernetes", help_heading = KUBERNETES)]
    pub dry_run: bool,
    #[command(flatten)]
    pub known: KnownArgs,
}

#[derive(Debug, Clone, Default, clap::Args)]
pub struct KnownArgs {
    /// Fail only for findings that are not in this file [default: known-findings.toml]
    #[arg(id = "known", long = "known", value_name = "FILE")]
    pub file: Option<PathBuf>,
}

#[derive(Debug, Clone, Default, clap::Args)]
pub struct CorpusArgs {
    /// Change the shares of the strategies, as in holds=0,stops=1
    #[arg(long, hide = true)]
    pub tuning: Option<explore::search::Tuning>,
    /// Directory in which searches remember where they have struck [default: corpus in the store]
    #[arg(long, value_name = "DIR")]
    pub corpus: Option<PathBuf>,
}

/// The seeds that a sweep or a search chooses itself.
pub const AUTO_SEEDS: &str = "auto";

const KUBERNETES: &str = "Kubernetes";

fn image(text: &str) -> Result<String, &'static str> {
    let name = text.trim();
    let is_name = !name.is_empty() && !name.contains(char::is_whitespace) && !name.ends_with(".tar");
    if !is_name {
        return Err("name an image that the nodes can pull, such as registry.example/tribunal:1");
    }
    Ok(name.to_owned())
}

/// Arguments of `tribunal merge`.
#[derive(Debug, Clone, clap::Args)]
pub struct MergeArgs {
    /// Directories that `tribunal sweep --shard` created, one for each part
    #[arg(required = true, value_name = "DIR")]
    pub sweeps: Vec<PathBuf>,
    #[command(flatten)]
    pub known: KnownArgs,
    #[command(flatten)]
    pub search: CorpusArgs,
    #[command(flatten)]
    pub output: Output,
}

/// Arguments of `tribunal serve`.
#[derive(Debug, Clone, clap::Args)]
pub struct ServeArgs {
    /// Address and port. Other machines need the whole printed address, which travels unencrypted
    #[arg(long, default_value = "127.0.0.1:8474", value_name = "ADDRESS")]
    pub listen: std::net::SocketAddr,
    /// Allow runs to be deleted on the web pages
    #[arg(long)]
    pub allow_delete: bool,
    /// Directory of all runs
    #[arg(long, default_value = STORE, value_name = "DIR", env = "TRIBUNAL_STORE", value_parser = store())]
    pub store: PathBuf,
}

/// Arguments of `tribunal runs`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = "Examples:
  tribunal runs --verdict invalid
  tribunal runs --older-than 30d --delete
  tribunal runs store/sweep-* --older-than 30d --delete
      runs that sweeps have kept; the results of the sweeps remain")]
pub struct RunsArgs {
    /// Sweeps or comparisons to list or delete, such as store/sweep-20260314T092653.589 [default: all runs
    /// outside of sweeps]
    #[arg(value_name = "DIR")]
    pub sweeps: Vec<PathBuf>,
    /// Only runs with this verdict: valid, invalid or unknown
    #[arg(long, value_parser = verdict)]
    pub verdict: Option<Verdict>,
    /// Only runs of this system
    #[arg(long)]
    pub system: Option<String>,
    /// Only runs that ended longer ago than this, such as 7d or 12h
    #[arg(long, value_name = "AGE", value_parser = age)]
    pub older_than: Option<Duration>,
    /// Delete the selected runs instead of listing them
    #[arg(long)]
    pub delete: bool,
    /// Directory of all runs
    #[arg(long, default_value = STORE, value_name = "DIR", env = "TRIBUNAL_STORE", value_parser = store())]
    pub store: PathBuf,
    #[command(flatten)]
    pub output: Output,
}

fn verdict(text: &str) -> Result<Verdict, String> {
    let all = [Verdict::Valid, Verdict::Invalid, Verdict::Unknown];
    all.into_iter()
        .find(|verdict| verdict.to_string() == text)
        .ok_or_else(|| "use valid, invalid or unknown".to_owned())
}

/// Parses a duration, also in days.
fn age(text: &str) -> Result<Duration, String> {
    match text.strip_suffix('d').map(str::parse::<u32>) {
        Some(Ok(days)) => Ok(Duration::from_secs(u64::from(days) * 24 * 3600)),
        _ => nemesis::duration(text),
    }
}
