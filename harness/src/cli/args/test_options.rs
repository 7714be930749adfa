//! The options of `tribunal test` on the command lines of `sweep`, `search` and `compare`.
//!
//! These commands pass the options on to each of their runs, and store them as words. clap therefore does not
//! parse them with the command's own options: [`super::typed`] moves them behind `--`, where users can also
//! write them. If both commands have a flag, such as `--time-budget`, it is the command's own before `--`,
//! and the test's after it.

use super::typed::option_named;
use clap::{Arg, Command};

/// Returns whether a command passes options of `tribunal test` on to its runs.
pub fn are_taken_by(command: &Command) -> bool {
    ["sweep", "search", "compare"].contains(&command.get_name())
}

/// Returns the option of `test` that `command` passes on for this flag, such as `--on` or `-q`.
pub fn passed_on<'t>(command: &Command, test: &'t Command, flag: &str) -> Option<&'t Arg> {
    if are_taken_by(command) && option_named(command, flag).is_none() {
        option_named(test, flag)
    } else {
        None
    }
}

/// Returns the command line of the program, in which commands also have the options that they pass on. It
/// serves hints and shell completions, and not for parsing.
pub fn listed_in(program: Command) -> Command {
    let Some(test) = program.find_subcommand("test").cloned() else { return program };
    program.mut_subcommands(|command| {
        let flags = test.get_arguments().filter_map(Arg::get_long).map(|long| format!("--{long}"));
        let options: Vec<Arg> = flags.filter_map(|flag| passed_on(&command, &test, &flag)).cloned().collect();
        command.args(options)
    })
}
