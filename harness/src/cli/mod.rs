//! The program `tribunal`: one file or folder for each command, and what they share.

mod api;
pub mod args;
mod bench;
mod check;
mod checklist;
mod classics;
mod clean;
mod compare;
mod consent;
mod definitions;
mod doctor;
mod execute;
pub mod exit;
mod generate;
mod junit;
mod life_cycle_check;
mod list;
mod maelstrom;
mod memory_watch;
mod pod;
mod project;
mod recorded;
mod regressions;
mod replay;
mod runs;
mod search;
mod serve;
mod shrink;
mod simulator_check;
mod steps;
mod sweep;
mod sweep_plan;
mod system_check;
mod terminal;
mod test;
mod trial_client;
mod up;

use args::commands::{self, Helper, MaelstromCommand};
use args::{Command, WardenArgs, typed};
use exit::Exit;
use linux::process::Process;
use live::warden::WatchedRun;
use runner::run::{program, warden};
use runner::spec::secrets;
use runner::store::masking;
use runner::store::run_directory::RunDirectory;
use std::process::ExitCode;

/// Parses the command line, runs the subcommand and returns the exit code.
pub fn main() -> ExitCode {
    program::use_own();
    let arguments: Vec<_> = std::env::args_os().collect();
    // Internal invocations, with which Tribunal starts itself as a helper, bypass the normal parser.
    if arguments.get(1..).is_some_and(|rest| rest == [live::HELPER_COMMAND]) {
        live::serve_as_helper();
        return ExitCode::SUCCESS;
    }
    if let Some(exit) = live::kubernetes::run_program(&arguments) {
        return exit;
    }
    if let Some(exit) = execute::execute(&arguments).or_else(|| pod::execute(&arguments)) {
        return exit.into();
    }

    match commands::parse(typed::normalized(maelstrom::as_command(arguments))) {
        Ok(command) => run(command),
        Err(error) => {
            // Help and the version are errors to clap, but it prints them to standard output.
            let exit = if error.use_stderr() { Exit::Usage } else { Exit::Valid };
            // A mistyped option may have a password, and the error quotes it.
            let text = error.render().to_string();
            let masked = secrets::masked_by_form(&text);
            if error.use_stderr() && masked != text {
                terminal::continue_warning(masked.trim_end());
            } else {
                let _ = error.print();
            }
            exit.into()
        }
    }
}

fn run(command: Command) -> ExitCode {
    runner::store::in_use::begin_command();
    if command.wants_json() {
        terminal::use_json();
    }

    let ended = match command {
        Command::Test(args) => test::test(*args),
        Command::Up(args) => up::up(*args),
        Command::Steps { args, pairs } => steps::steps(*args, pairs),
        Command::Maelstrom { command: MaelstromCommand::Test { args, .. } } => maelstrom::test(&args),
        Command::Check(args) => check::check(&args),
        Command::Bench(args) => bench::bench(&args),
        Command::List { what, .. } => Ok(list::list(what)),
        Command::Init(args) => definitions::init(&args),
        Command::Show(args) => definitions::show(&args),
        Command::Doctor(args) => warden::watching(|| doctor::doctor(&args)),
        Command::Runs(args) => runs::runs(&args),
        Command::Sweep(args) => sweep::sweep(&args, None),
        Command::Search { args, corpus } => sweep::sweep(&args, Some(&corpus)),
        Command::Merge(args) => sweep::merge(&args),
        Command::Compare(args) => compare::compare(&args),
        Command::Serve(args) => serve::serve(&args),
        Command::Replay(args) => replay::replay(&args),
        Command::Shrink(args) => shrink::shrink(&args),
        Command::Clean { args, .. } => clean::clean(args),
        Command::Generate { directory } => generate::generate(&directory),
        // These commands have other exit codes than those of `Exit`.
        Command::Fault(args) => return up::fault(&args),
        Command::Machine => return vm::run_guest(),
        Command::Agent(args) => return agent::run(&args),
        Command::Helper(Helper::Warden(args)) => return watch(args),
        Command::Helper(Helper::Supervise(args)) => return systems::supervisor::supervise(&args),
        Command::Helper(Helper::Unit(args)) => return systems::supervisor::run_unit(&args),
        Command::Node(args) => return node(*args),
    };
    terminal::conclude(ended).into()
}

/// Runs one reference node, the built-in implementation of protocols such as Raft, until it is stopped.
/// Returns the exit code of this process.
fn node(args: node::NodeArgs) -> ExitCode {
    match node::run(args, linux::clock::kernel_time) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            terminal::warn(&error.to_string());
            ExitCode::from(error.exit_code())
        }
    }
}

/// Runs as the warden: waits until the controller, the process that runs the test, has exited, and removes
/// what it left behind. Returns a failure if something remains.
fn watch(WardenArgs { controller, directory, docker_command }: WardenArgs) -> ExitCode {
    let run = RunDirectory { path: directory.clone() };
    let owner = Process::of(controller);
    let watched_run = WatchedRun { controller, directory, engine: docker_command };
    let watched = live::warden::watch(&watched_run, repair_faults_of);

    // A controller that was killed could not mask the secrets in its run directory, so the warden does.
    let was_killed = owner.is_none_or(|owner| owner.is_gone());
    let is_masked = !was_killed || masking::mask(&run, &warden::secrets(&run)).is_ok();
    if watched.is_ok() && is_masked { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Repairs the custom faults that a controller has left in force. Returns the errors.
fn repair_faults_of(controller: Process) -> Vec<String> {
    let results = systems::repair_faults(|owner| owner == controller, systems::RepairOutput::Quoted);
    results.into_iter().filter_map(Result::err).collect()
}
