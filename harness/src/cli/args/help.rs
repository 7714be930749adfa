//! The layout of the help: commands in groups, and a `-h` of each that fits on a screen.

use clap::{Arg, Command};
use std::fmt::Write as _;

/// The commands by purpose, each with a summary of one line. clap can list commands only under one heading.
const GROUPS: [(&str, &[(&str, &str)]); 5] = [
    (
        "Find and understand a bug",
        &[
            ("test", "Deploy a system, inject faults while clients use it, and check the history"),
            ("check", "Check a recorded run, or a history of Jepsen or another tool"),
            ("replay", "Repeat a recorded run"),
            ("shrink", "Find the smallest run that still shows an anomaly"),
        ],
    ),
    (
        "Run many tests",
        &[
            ("search", "Find races and crash bugs by injecting faults inside your program"),
            ("sweep", "Run many seeds, systems and workloads"),
            ("compare", "Compare systems under the same operations and faults"),
            ("merge", "Combine the results of a sweep that ran on several machines"),
        ],
    ),
    (
        "Test your own system",
        &[
            ("init", "Write a definition for the project in this directory, or an example"),
            ("show", "Print the definition of a system"),
            ("doctor", "Try a definition, or show which faults work on this machine"),
            ("up", "Start a system and keep it running"),
            ("fault", "Inject or repair a fault in the system that `up` has started"),
            ("steps", "Fail each request of one test in turn, and show which failure breaks what"),
            ("maelstrom", "Test a node with the command line of Maelstrom"),
        ],
    ),
    (
        "Manage runs",
        &[
            ("runs", "List recorded runs, and delete old ones"),
            ("serve", "Show all runs as web pages"),
            ("clean", "Remove what killed runs have left behind"),
        ],
    ),
    (
        "Learn more",
        &[
            ("list", "List systems, workloads, faults, targets, planted bugs and models"),
            ("bench", "Measure the speed of checkers, protocols or clients"),
        ],
    ),
];

const AFTER_COMMANDS: &str =
    "`tribunal COMMAND -h` shows the common options of a command, and --help shows all of them.

Exit codes: 0 valid, 1 invalid, 2 unknown, 254 usage error, 255 harness error

Examples:
  tribunal test raft
      tests five real Raft nodes under partitions, crashes, clock skew and other faults
  tribunal test raft --on sim --bug stale-local-reads
      finds a planted bug in the simulator, and explains it
  tribunal check history.edn
      checks a history that Jepsen has recorded";

/// The headings of the options that only `--help` shows.
const RARE_HEADINGS: [&str; 3] = ["Containers", "SSH", "Kubernetes"];

/// Further options that only `--help` shows, by command.
const RARE_OPTIONS: [(&str, &[&str]); 4] = [
    (
        "search",
        &["max-anomalies", "no-shrink", "no-swarm", "trust", "seeds", "combinations", "crash-points", "bug"],
    ),
    ("test", &["json", "store"]),
    ("check", &["memory-budget", "initial", "nil-is-unknown", "records", "pattern", "map-file"]),
    ("sweep", &["max-anomalies", "no-shrink", "no-swarm", "trust"]),
];

/// The options that a command accepts only because it shares them with others.
const UNUSED_OPTIONS: [(&str, &[&str]); 2] = [
    ("clean", &["containers", "compose", "image", "manifests", "selector", "allow", "unprivileged"]),
    (
        "steps",
        &[
            "workload",
            "expect",
            "keys",
            "key-dist",
            "ops-per-key",
            "txn-length",
            "lease",
            "rate",
            "concurrency",
            "bug",
            "retry",
            "operations",
        ],
    ),
];

/// Returns the command line of the program with its help laid out.
pub fn laid_out(program: Command) -> Command {
    let mut template = "{about}\n\n{usage-heading} {usage}\n\n".to_owned();
    for (heading, commands) in GROUPS {
        let _ = writeln!(template, "{heading}:");
        for (name, summary) in commands {
            let _ = writeln!(template, "  {name:11}{summary}");
        }
        template.push('\n');
    }
    template.push_str("Options:\n{options}{after-help}");

    program
        .help_template(template)
        .after_help(AFTER_COMMANDS)
        .mut_subcommands(|command| shortened(with_search_defaults(command)))
}

/// Gives `search` its own defaults for the options that it shares with `sweep`.
fn with_search_defaults(command: Command) -> Command {
    if command.get_name() != "search" {
        return command;
    }
    command.mut_args(|option| match option.get_id().as_str() {
        "seeds" => option.help("Seeds: a number of them, a range, or auto for those after the corpus"),
        "time_budget" => {
            option.help("End after this time, shrinking included [default: 10m, or none with --seeds]")
        }
        "jobs" => option.help("Number of tests at the same time [default: one per CPU]"),
        _ => option,
    })
}

/// Returns the options that a table such as [`RARE_OPTIONS`] lists for a command.
fn listed_for<'t>(table: &[(&str, &'t [&'t str])], command: &Command) -> &'t [&'t str] {
    match table.iter().find(|(name, _)| *name == command.get_name()) {
        Some((_, options)) => options,
        None => &[],
    }
}

fn is_among(option: &Arg, names: &[&str]) -> bool {
    option.get_long().is_some_and(|name| names.contains(&name))
}

/// Leaves the rare options and the examples of a command to `--help`, and hides its unused options.
fn shortened(command: Command) -> Command {
    let rare = listed_for(&RARE_OPTIONS, &command);
    let command = command.mut_args(|option| {
        let has_rare_heading =
            option.get_help_heading().is_some_and(|heading| RARE_HEADINGS.contains(&heading));
        if has_rare_heading || is_among(&option, rare) { option.hide_short_help(true) } else { option }
    });

    let unused = listed_for(&UNUSED_OPTIONS, &command);
    let command =
        command.mut_args(|option| if is_among(&option, unused) { option.hide(true) } else { option });

    let after = command.get_after_help().map(ToString::to_string);
    let has_examples = after.as_ref().is_some_and(|text| text.starts_with("Examples:"));
    match after {
        Some(examples) if has_examples => {
            command.after_long_help(examples).after_help("--help shows all options and examples.")
        }
        None if command.get_arguments().any(Arg::is_hide_short_help_set) => {
            command.after_long_help("").after_help("--help shows all options.")
        }
        _ => command,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::command;
    use std::collections::BTreeSet;

    #[test]
    fn the_groups_have_every_command() {
        let program = command();
        let shown = program.get_subcommands().filter(|command| !command.is_hide_set()).map(Command::get_name);
        let grouped = GROUPS.iter().flat_map(|(_, commands)| commands.iter().map(|(name, _)| *name));
        assert_eq!(BTreeSet::from_iter(grouped), BTreeSet::from_iter(shown));
    }

    #[test]
    fn the_short_help_of_every_command_fits_on_a_screen() {
        for command in command().get_subcommands().filter(|command| !command.is_hide_set()) {
            let help = command.clone().term_width(100).render_help().to_string();
            assert!(help.lines().count() <= 45, "{help}");
        }
    }
}
