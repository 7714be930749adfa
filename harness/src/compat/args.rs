//! The types of arguments of earlier versions. The program parses into others, which can grow.

pub use super::with_targets::{DoctorArgs, TestArgs};
pub use crate::cli::args::*;

use crate::cli::args::TargetName;
use clap::{Parser, Subcommand, ValueEnum};
use std::path::PathBuf;

/// Tests distributed systems: deploys a cluster, injects faults, records operations and checks their
/// consistency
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
    /// Show which faults each target can inject here, and how to enable the others. With a definition: start
    /// its cluster and execute the operations of each workload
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
    /// Start a systemd unit, copy its log to standard output and exit when the unit ends (started by
    /// `supervise`)
    #[command(hide = true)]
    Unit(systems::supervisor::UnitArgs),
    /// Wait for the process of `test` to exit and remove what it leaves behind (started by `test`)
    #[command(hide = true)]
    Warden(WardenArgs),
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

/// Where a cluster can run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Target {
    /// Network namespaces if available, otherwise local processes
    Auto,
    /// Deterministic simulation in virtual time
    Sim,
    /// Local processes; partitions and packet faults only for protocols of the built-in reference node, such
    /// as raft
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

    /// Returns whether runs on this target are deterministic: the same arguments give the same history, event
    /// for event.
    pub fn is_deterministic(self) -> bool {
        matches!(self, Target::Sim | Target::Vm)
    }

    /// Returns whether nodes on this target run a copy of the program, which `--static-binary` can name.
    pub fn copies_program(self) -> bool {
        matches!(self, Target::Docker | Target::Ssh)
    }

    pub(super) fn to_current(self) -> TargetName {
        TargetName::from_str(&self.name(), false).expect("no target is ever removed")
    }

    /// Returns `Auto` for a newer target.
    pub(super) fn from_current(name: TargetName) -> Target {
        Target::from_str(&name.name(), false).unwrap_or(Target::Auto)
    }
}
