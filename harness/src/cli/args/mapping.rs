//! The options that stand beside the public structs of arguments, whose fields are fixed: those for a mapping, `--json`, and a few others.

use crate::cli::args::{Args, of_runs};
use clap::{Arg, ArgAction, ArgMatches, CommandFactory, FromArgMatches};
use cluster::HarnessError;
use history::formats::{Mapping, decode_text};
use std::ffi::OsString;
use std::path::PathBuf;

// A doc comment here would replace the description of `check` in its help.
#[derive(Debug, Default, clap::Args)]
pub struct MappingArgs {
    /// Say which field and which function means what, such as process=ClientId,function.Fetch=read (see
    /// docs/reference/mapping.md) [default: guessed from the whole file]
    #[arg(long, value_name = "NAME=VALUE,...")]
    map: Vec<String>,
    /// Read the entries of --map from this file, one on each line
    #[arg(long, value_name = "FILE")]
    map_file: Option<PathBuf>,
}

impl MappingArgs {
    /// Returns the mapping of the file and the options.
    ///
    /// # Errors
    /// If the file cannot be read, or an entry is invalid.
    pub fn read(&self) -> Result<Mapping, HarnessError> {
        let mut mapping = Mapping::default();
        if let Some(path) = &self.map_file {
            let text =
                std::fs::read(path).map_err(|error| error.to_string()).and_then(|bytes| decode_text(&bytes));
            let added = text.and_then(|text| mapping.add(&text));
            added.map_err(|why| HarnessError::new(format!("read {}", path.display()), why))?;
        }
        for entries in &self.map {
            mapping.add(entries).map_err(|why| HarnessError::new("use --map", why))?;
        }
        Ok(mapping)
    }
}

/// The commands that report something, and whose arguments have no field `json`.
const REPORTING: [&str; 10] =
    ["test", "list", "doctor", "replay", "shrink", "sweep", "compare", "merge", "runs", "clean"];

/// The name of their option `--json`.
const JSON: &str = "json-lines";

fn json() -> Arg {
    let help = "Print results as lines of JSON, and the usual text to standard error";
    Arg::new(JSON).long("json").action(ArgAction::SetTrue).help(help).help_heading(None::<&str>)
}

const SUITE: &str = "command";

fn suite() -> Arg {
    let help = "Test suite or job that must succeed under faults, in place of a workload";
    Arg::new(SUITE).value_name("COMMAND").num_args(1..).last(true).help(help).help_heading(None::<&str>)
}

/// Returns the command after the `--` of `test`.
pub fn suite_of(matches: &ArgMatches) -> Vec<String> {
    let words = matches.subcommand_matches("test").and_then(|options| options.get_many::<String>(SUITE));
    words.into_iter().flatten().cloned().collect()
}

const EXAMPLE: &str = "example";

fn example() -> Arg {
    let help = "Example to write: a key-value service, or a shop with PostgreSQL, Redis and a load balancer";
    Arg::new(EXAMPLE)
        .long(EXAMPLE)
        .value_name("NAME")
        .value_parser(["kv", "shop"])
        .default_value("kv")
        .help(help)
}

/// Returns the `--example` of `init`.
pub fn example_of(matches: &ArgMatches) -> &str {
    matches
        .subcommand_matches("init")
        .and_then(|options| options.get_one::<String>(EXAMPLE))
        .map_or("kv", String::as_str)
}

/// Returns whether one of those commands has `--json`.
pub fn wants_json(matches: &ArgMatches) -> bool {
    matches.subcommand().is_some_and(|(name, options)| REPORTING.contains(&name) && options.get_flag(JSON))
}

/// Returns the whole command line of the program: that of [`Args`], and the options of this module.
pub fn command() -> clap::Command {
    Args::command().mut_subcommands(|command| match command.get_name() {
        "check" => <MappingArgs as clap::Args>::augment_args(command).arg(
            of_runs::trust().help("Run the checks that the definition of a downloaded or copied run names"),
        ),
        "test" => command.arg(json()).arg(suite()),
        "init" => command.arg(example()),
        name if REPORTING.contains(&name) => command.arg(json()),
        _ => command,
    })
}

/// Parses the words of a command line.
///
/// # Errors
/// If they are invalid, or request help or the version.
pub fn parse(
    words: impl IntoIterator<Item = OsString>,
) -> Result<(Args, MappingArgs, ArgMatches), clap::Error> {
    let matches = command().try_get_matches_from(words)?;
    let mapping = matches.subcommand_matches("check").map(MappingArgs::from_arg_matches).transpose()?;
    Ok((Args::from_arg_matches(&matches)?, mapping.unwrap_or_default(), matches))
}
