//! The options that stand beside the public structs of arguments, whose fields are fixed: those for a mapping, and `--json`.

use crate::cli::args::Args;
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

/// Returns whether one of those commands has `--json`.
pub fn wants_json(matches: &ArgMatches) -> bool {
    matches.subcommand().is_some_and(|(name, options)| REPORTING.contains(&name) && options.get_flag(JSON))
}

/// Returns the whole command line of the program: that of [`Args`], the options of `check` for a mapping, and `--json`.
pub fn command() -> clap::Command {
    Args::command().mut_subcommands(|command| match command.get_name() {
        "check" => <MappingArgs as clap::Args>::augment_args(command),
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
