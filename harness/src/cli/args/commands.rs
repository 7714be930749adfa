//! The commands of the program, each with all its options. Only [`parse`] reads a command line.

use super::maelstrom::MaelstromArgs;
use super::targets::InfrastructureArgs;
use super::{
    BenchArgs, CheckArgs, CompareArgs, CorpusArgs, DoctorArgs, FaultArgs, InitArgs, MergeArgs, ReplayArgs,
    RunsArgs, ServeArgs, ShowArgs, ShrinkArgs, SweepArgs, TestArgs, Topic, WardenArgs, help, test,
    test_options,
};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, CommandFactory, FromArgMatches, Parser, Subcommand};
use history::suggest;
use std::ffi::OsString;
use std::path::PathBuf;

/// Tests distributed systems: deploys a cluster, injects faults, records operations and checks their
/// consistency
#[derive(Debug, Parser)]
#[command(name = "tribunal", version = concat!(env!("CARGO_PKG_VERSION"), env!("TRIBUNAL_COMMIT")))]
struct Program {
    #[command(subcommand)]
    command: Command,
}

/// The subcommands of the program `tribunal`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Deploy a system, run a workload while faults are injected, and check the history
    #[command(alias = "run")]
    Test(Box<TestArgs>),
    /// Check recorded runs and histories
    Check(CheckArgs),
    /// Measure the speed of checkers or protocols
    Bench(BenchArgs),
    /// List systems, workloads, faults, targets, planted bugs, models and classic scenarios
    List {
        /// What to list [default: everything]
        #[arg(value_enum)]
        what: Option<Topic>,
        #[command(flatten)]
        output: Output,
    },
    /// Show which faults each target can inject here, and how to enable the others. With a definition: start
    /// its cluster and execute the operations of each workload
    Doctor(DoctorArgs),
    /// Write a definition and a job for CI for your project, or an example of a system to replace by your own
    Init(InitArgs),
    /// Print the definition of a system, or a classic scenario
    Show(ShowArgs),
    /// Repeat a recorded run: exactly on sim and vm, with the same operations and faults elsewhere
    Replay(ReplayArgs),
    /// Find the smallest run that still shows the anomaly of a recorded one
    Shrink(ShrinkArgs),
    /// Run many tests: seeds, systems, workloads and planted bugs in all combinations. The options of
    /// `tribunal test`, such as --on and --nemesis, apply to every run
    Sweep(SweepArgs),
    /// Find races and crash bugs by injecting faults inside your program, in the simulator. The options of
    /// `tribunal test`, such as --nemesis, apply to every run
    #[command(after_help = "Examples:
  tribunal search ./kv.toml --time-budget 30m
  tribunal search --compose compose.yaml -- pytest
  tribunal search --compose compose.yaml --nemesis kill,crash -- pytest")]
    Search {
        #[command(flatten)]
        args: SweepArgs,
        #[command(flatten)]
        corpus: CorpusArgs,
    },
    /// Compare systems under the same operations and faults. The options of `tribunal test`, such as --on and
    /// --nemesis, apply to every run
    Compare(CompareArgs),
    /// Combine the results of the shards of a sweep or a search
    Merge(MergeArgs),
    /// List recorded runs with their verdicts and sizes, and delete old ones
    Runs(RunsArgs),
    /// Show all runs as web pages, also those in progress
    Serve(ServeArgs),
    /// Remove what killed runs left behind: mounts, containers, networks, images and files on hosts.
    ///
    /// It also removes their volumes and their objects in Kubernetes, runs the repairs of their faults, and
    /// deletes the saved virtual machines and unpacked images in your cache.
    Clean {
        #[command(flatten)]
        args: InfrastructureArgs,
        #[command(flatten)]
        output: Output,
    },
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
    #[command(flatten)]
    Helper(Helper),
    /// Start a system, print its addresses, and keep it running for `tribunal fault` until Ctrl-C
    Up(Box<TestArgs>),
    /// Run a test once for each request that it causes between services and each way in which that can fail
    Steps {
        #[command(flatten)]
        args: Box<TestArgs>,
        /// After each failure that does no harm, also fail each later request (needs --on sim)
        #[arg(long, help_heading = "Steps")]
        pairs: bool,
    },
    /// Inject faults into the cluster of `tribunal up`, or repair them
    Fault(FaultArgs),
    /// Run the command line of Maelstrom, as does a link of that name
    Maelstrom {
        #[command(subcommand)]
        command: MaelstromCommand,
    },
}

// The commands that a run starts for itself. Each would spend half of its start on building the options of
// all others. A doc comment would replace the description of the program.
#[derive(Debug, Subcommand)]
pub enum Helper {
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

// A doc comment here or on the variant would replace the description in the help.
#[derive(Debug, Subcommand)]
pub enum MaelstromCommand {
    Test {
        #[command(flatten)]
        args: Box<MaelstromArgs>,
        #[command(flatten)]
        output: Output,
    },
}

// The option of every command that reports something. A doc comment would replace the description of the
// command.
#[derive(Debug, Clone, Copy, Default, PartialEq, clap::Args)]
pub struct Output {
    /// Print results as lines of JSON, and the usual text to standard error
    #[arg(long)]
    pub json: bool,
}

impl Command {
    /// Returns whether standard output is reserved for lines of JSON.
    pub fn wants_json(&self) -> bool {
        match self {
            Command::Test(args) | Command::Up(args) | Command::Steps { args, .. } => args.output.json,
            Command::Sweep(args) | Command::Search { args, .. } => args.output.json,
            Command::List { output, .. }
            | Command::Clean { output, .. }
            | Command::Doctor(DoctorArgs { output, .. })
            | Command::Replay(ReplayArgs { output, .. })
            | Command::Shrink(ShrinkArgs { output, .. })
            | Command::Compare(CompareArgs { output, .. })
            | Command::Merge(MergeArgs { output, .. })
            | Command::Runs(RunsArgs { output, .. })
            | Command::Fault(FaultArgs { output, .. })
            | Command::Maelstrom { command: MaelstromCommand::Test { output, .. } } => output.json,
            _ => false,
        }
    }
}

/// Returns the whole command line of the program.
pub fn command() -> clap::Command {
    let program = Program::command().mut_subcommands(|command| match command.get_name() {
        "up" => test::for_up(command),
        "steps" => test::for_steps(command),
        _ => command,
    });
    help::laid_out(program)
}

/// Parses the words of a command line, which begin with the name of the program.
///
/// # Errors
/// If they are invalid, or request help or the version.
pub fn parse(words: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> Result<Command, clap::Error> {
    let words: Vec<OsString> = words.into_iter().map(Into::into).collect();
    let is_helper = words.get(1).and_then(|word| word.to_str()).is_some_and(Helper::has_subcommand);
    let program =
        if is_helper { Helper::augment_subcommands(clap::Command::new("tribunal")) } else { command() };
    let matches = program
        .try_get_matches_from(&words)
        .map_err(with_public_hint)
        .map_err(|error| with_hints_for_option(error, &words))?;
    Ok(Program::from_arg_matches(&matches)?.command)
}

/// Replaces the hints about an unknown option on the command line `words`. clap knows neither the synonyms of
/// options, nor the options of other commands, nor those that a command passes on to its tests.
fn with_hints_for_option(mut error: clap::Error, words: &[OsString]) -> clap::Error {
    let (ErrorKind::UnknownArgument, Some(typed)) = (error.kind(), error.get(ContextKind::InvalidArg)) else {
        return error;
    };
    let typed = typed.to_string();
    let Some(long) = typed.strip_prefix("--") else { return error };
    let program = test_options::listed_in(command());
    let Some(used) = words.get(1).and_then(|name| program.find_subcommand(name)) else { return error };

    if let Some(meant) = suggest::closest(long, shown_options(used)) {
        error.insert(ContextKind::SuggestedArg, ContextValue::String(format!("--{meant}")));
        // clap's line of usage has the option that clap would have suggested.
        error.remove(ContextKind::Usage);
    }
    // clap suggests to write the option after `--`, which is the place of the user's command.
    if used.get_arguments().any(Arg::is_last_set) {
        error.remove(ContextKind::Suggested);
    }

    let owners: Vec<&str> = program
        .get_subcommands()
        .filter(|command| !command.is_hide_set() && shown_options(command).any(|option| option == long))
        .map(clap::Command::get_name)
        .collect();
    if !owners.is_empty() {
        let mut hint = format!("only these commands have '{typed}': {}", owners.join(", "));
        if used.get_name() == "replay" && owners.contains(&"test") {
            hint += "; a regression scenario takes it in its line `test`";
        }
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
    }
    error
}

/// Returns the long names, such as `jobs`, of the options that a command does not hide.
fn shown_options(command: &clap::Command) -> impl Iterator<Item = &str> {
    command.get_arguments().filter(|option| !option.is_hide_set()).filter_map(Arg::get_long)
}

/// Replaces the hint about an unknown command, for which clap also considers the hidden ones.
fn with_public_hint(mut error: clap::Error) -> clap::Error {
    let (ErrorKind::InvalidSubcommand, Some(typed)) =
        (error.kind(), error.get(ContextKind::InvalidSubcommand))
    else {
        return error;
    };
    let meant = match &*typed.to_string() {
        "report" | "view" | "open" => Some("serve"),
        "reproduce" | "repro" => Some("replay"),
        "minimize" | "reduce" => Some("shrink"),
        "analyze" | "verify" => Some("check"),
        _ => None,
    };

    let program = command();
    let mut names = match error.remove(ContextKind::SuggestedSubcommand) {
        Some(ContextValue::Strings(names)) => names,
        _ => Vec::new(),
    };
    names.retain(|name| {
        program.get_subcommands().any(|command| command.get_name() == name && !command.is_hide_set())
    });
    if let Some(meant) = meant {
        names = vec![meant.to_owned()];
    }
    if !names.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(names));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Command {
        parse(["tribunal"].into_iter().chain(line.split(' '))).unwrap()
    }

    #[test]
    fn an_option_of_other_commands_is_refused_with_their_names() {
        let refusal = parse(["tribunal", "shrink", "store/latest", "--jobs", "2"]).err().unwrap().to_string();
        assert!(refusal.contains("have '--jobs': s") && !refusal.contains("as a value"), "{refusal}");
    }

    #[test]
    fn an_unknown_option_gets_the_name_that_was_meant() {
        for (line, meant) in [
            ("test raft --clients 5", "--concurrency"),
            ("compare raft --clients=5", "--concurrency"),
            ("sweep raft --time-limt 1s", "--time-limit"),
            ("sweep raft --time-bugdet 1s", "--time-budget"),
        ] {
            let refusal = parse(["tribunal"].into_iter().chain(line.split(' '))).err().unwrap().to_string();
            assert!(refusal.contains(&format!("exists: '{meant}'")), "{refusal}");
            assert!(!refusal.contains("as a value") && !refusal.contains("Usage"), "{refusal}");
        }
    }

    #[test]
    fn every_command_that_has_the_option_prints_json() {
        let lines = "test a,up a,fault a,list,doctor,replay a,shrink a,sweep a,compare a,merge a,runs,clean,maelstrom test --bin a";
        for line in lines.split(',') {
            assert!(!parsed(line).wants_json() && parsed(&format!("{line} --json")).wants_json(), "{line}");
        }
    }

    #[test]
    fn trust_is_given_only_by_its_option() {
        let is_trusted = |line: &str| match parsed(line) {
            Command::Check(args) => args.trust,
            Command::Replay(args) => args.trust,
            Command::Shrink(args) => args.trust,
            Command::Sweep(args) => args.trust,
            other => panic!("{other:?}"),
        };
        for name in ["check", "replay", "shrink", "sweep"] {
            assert!(!is_trusted(&format!("{name} a")) && is_trusted(&format!("{name} a --trust")), "{name}");
        }
    }
}
