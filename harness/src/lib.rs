//! # Tribunal
//!
//! Deploys a cluster, runs a workload and a nemesis against it, records the history and checks it. The program is
//! this library and a `main` of one line; tests and benchmarks use the library directly.

pub mod analyze;
mod anomaly_plots;
pub mod args;
mod args_of_runs;
mod bench;
mod branch;
mod byte_size;
mod check;
mod check_file;
mod clean;
pub mod clocks;
mod compare;
mod definitions;
mod doctor;
mod duration;
pub mod exit;
mod extension;
mod extra_input;
mod fault_coverage;
pub mod fault_results;
mod faults;
mod generate;
mod github;
mod guarantees;
mod history_file;
mod junit;
mod list;
mod mapping_args;
mod markup;
mod node_logs;
pub mod observations;
mod online_check;
pub mod operations;
mod original_names;
mod page;
mod passwords;
mod portable;
mod progress;
mod read_ahead;
mod read_history;
mod readings;
mod recorded_run;
mod repeated_runs;
mod replay;
mod report;
mod reproduce;
mod results;
pub mod run;
mod run_directory;
mod runs;
mod serve;
mod setup;
mod shrink;
mod signals;
mod statistics;
mod stop_time;
mod suggest;
mod swarm;
mod sweep;
mod system_check;
pub mod tally;
pub mod target;
mod terminal_text;
mod test;
pub mod trial;
mod trust;
mod typed_args;
mod vm;
mod warden;

use args::Command;
use exit::Exit;
use std::process::ExitCode;

/// Parses the command line, runs the subcommand and returns the exit code.
pub fn main() -> ExitCode {
    let (args, mapping, matches) = match mapping_args::parse(typed_args::normalized(std::env::args_os())) {
        Ok(parsed) => parsed,
        Err(error) => {
            let usage = error.use_stderr();
            let _ = error.print();
            return if usage { Exit::Usage } else { Exit::Valid }.into();
        }
    };
    match args.command {
        Command::Test(options) => test::test(*options).into(),
        Command::Record(options) => test::record(*options).into(),
        Command::Machine => vm::run_guest(),
        Command::Check(options) => check::check(&options, &mapping).into(),
        Command::Bench(options) => bench::bench(&options).into(),
        Command::List(options) => list::list(&options).into(),
        Command::Init(options) => definitions::init(&options).into(),
        Command::Show(options) => definitions::show(&options).into(),
        Command::Doctor(options) => warden::watching(|| doctor::doctor(&options)).into(),
        Command::Runs(options) => runs::runs(&options).into(),
        Command::Sweep(options) => sweep::sweep(&options, trust::is_given(&matches)).into(),
        Command::Merge(options) => sweep::merge(&options).into(),
        Command::Compare(options) => compare::compare(&options).into(),
        Command::Serve(options) => serve::serve(&options).into(),
        Command::Replay(options) => replay::replay(&options, trust::is_given(&matches)).into(),
        Command::Shrink(options) => shrink::shrink(&options, trust::is_given(&matches)).into(),
        Command::Clean(options) => clean::clean(&options).into(),
        Command::Generate { directory } => generate::generate(&directory).into(),
        Command::Agent(options) => agent::run(&options),
        Command::Warden(options) => warden::watch(options),
        Command::Supervise(options) => systems::supervisor::supervise(&options),
        Command::Unit(options) => systems::supervisor::run_unit(&options),
        Command::Node(options) => target::node(*options),
    }
}
