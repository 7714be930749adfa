//! The program `tribunal`: one file or folder for each command, and what they share.

pub mod args;
mod bench;
mod check;
mod clean;
mod compare;
mod consent;
mod definitions;
mod doctor;
mod execute;
pub mod exit;
mod generate;
mod list;
mod maelstrom;
mod pod;
mod replay;
mod runs;
mod serve;
mod shrink;
mod sweep;
pub mod syntax;
mod system_check;
mod terminal;
mod test;
mod up;

use crate::run::{program, warden};
use crate::store::masking;
use crate::store::run_directory::RunDirectory;
use args::mapping::{MoreTestArgs, Parsed};
use args::{Command, WardenArgs, mapping, typed};
use exit::Exit;
use linux::process::Process;
use live::warden::WatchedRun;
use std::process::ExitCode;

/// Parses the command line, runs the subcommand and returns the exit code.
pub fn main() -> ExitCode {
    program::use_own();
    let arguments: Vec<_> = std::env::args_os().collect();
    if let Some(exit) = execute::execute(&arguments).or_else(|| pod::execute(&arguments)) {
        return exit.into();
    }
    let (parsed, matches) = match mapping::parse(typed::normalized(maelstrom::as_command(arguments))) {
        Ok(parsed) => parsed,
        Err(error) => {
            let usage = error.use_stderr();
            let _ = error.print();
            return if usage { Exit::Usage } else { Exit::Valid }.into();
        }
    };
    if mapping::wants_json(&matches) {
        terminal::use_json();
    }
    let (args, mapping) = match parsed {
        Parsed::Known(args, mapping) => (*args, mapping),
        Parsed::Up(options) => return up::up(*options, MoreTestArgs::of(&matches)).into(),
        Parsed::Maelstrom(options) => return maelstrom::test(&options).into(),
        Parsed::Sweep(options, more) => {
            return sweep::sweep(&options, &more, args::is_trusted(&matches)).into();
        }
        Parsed::Fault(options) => return up::fault(&options).into(),
    };
    match args.command {
        Command::Test(options) => test::test(*options, MoreTestArgs::of(&matches)).into(),
        Command::Record(options) => test::record(options.spec()).into(),
        Command::Machine => vm::run_guest(),
        Command::Check(options) => check::check(&options, &mapping, args::is_trusted(&matches)).into(),
        Command::Bench(options) => bench::bench(&options).into(),
        Command::List(options) => list::list(&options).into(),
        Command::Init(options) => match mapping::compose_of(&matches) {
            Some(file) => definitions::init_for_compose(&options, file).into(),
            None => definitions::init(&options, mapping::example_of(&matches)).into(),
        },
        Command::Show(options) => definitions::show(&options).into(),
        Command::Doctor(options) => warden::watching(|| doctor::doctor(&options)).into(),
        Command::Runs(options) => runs::runs(&options).into(),
        Command::Sweep(_) => unreachable!("it is parsed with its other options"),
        Command::Merge(options) => sweep::merge(&options).into(),
        Command::Compare(options) => compare::compare(&options).into(),
        Command::Serve(options) => serve::serve(&options).into(),
        Command::Replay(options) => replay::replay(&options, args::is_trusted(&matches)).into(),
        Command::Shrink(options) => shrink::shrink(&options, args::is_trusted(&matches)).into(),
        Command::Clean(options) => clean::clean(&options).into(),
        Command::Generate { directory } => generate::generate(&directory).into(),
        Command::Agent(options) => agent::run(&options),
        Command::Warden(options) => watch(options),
        Command::Supervise(options) => systems::supervisor::supervise(&options),
        Command::Unit(options) => systems::supervisor::run_unit(&options),
        Command::Node(options) => node(*options),
    }
}

/// Runs one reference node, the built-in implementation of protocols such as Raft, until it is stopped. Returns the exit code
/// of this process.
pub fn node(args: node::NodeArgs) -> ExitCode {
    match node::run(args, linux::clock::kernel_time) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            terminal::warn(&error.to_string());
            ExitCode::from(error.exit_code())
        }
    }
}

/// Runs as the warden: waits until the controller, the process that runs the test, has exited, and removes what it left
/// behind. Returns a failure if something remains.
fn watch(WardenArgs { controller, directory, docker_command }: WardenArgs) -> ExitCode {
    let (run, owner) = (RunDirectory { path: directory.clone() }, Process::of(controller));
    let repair = |controller| {
        let results = systems::repair_faults(|owner| owner == controller);
        results.into_iter().filter_map(Result::err).collect()
    };
    let watched =
        live::warden::watch_and_repair(&WatchedRun { controller, directory, engine: docker_command }, repair);

    let was_killed = owner.is_none_or(|owner| owner.is_gone());
    let is_masked = !was_killed || masking::mask(&run, &warden::secrets()).is_ok();
    if watched.is_ok() && is_masked { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns the test that the words after `tribunal test` describe, without reading files.
#[cfg(test)]
pub fn spec_of_words(words: &[&str]) -> crate::TestSpec {
    program::use_own();
    let (args, more) = args::TestArgs::parse(["test"].iter().chain(words)).unwrap();
    more.added_to(args.outline())
}
