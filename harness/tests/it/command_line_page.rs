//! The reference of the command line in the manual matches the options of the program.

use clap::{Arg, Command};
use regex::Regex;
use std::collections::BTreeMap;
use std::fmt::Write;

const HEAD: &str = "# Command line

This page is generated from the program, whose `--help` prints the same: `just renew-outputs`.

";

/// Returns help text as one line of Markdown, in which pages of the manual are links.
fn markdown(help: &str) -> String {
    let escaped = |(place, part): (usize, &str)| match place % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*").replace('~', "\\~"),
        _ => part.to_owned(),
    };
    let line = help.split_whitespace().collect::<Vec<_>>().join(" ");
    let line = line.split('`').enumerate().map(escaped).collect::<Vec<_>>().join("`");
    let page = Regex::new(r"docs/([a-z/-]+\.md)").expect("it is valid");
    page.replace_all(&line, "[$1](../$1)").into_owned()
}

fn option(arg: &Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let short = arg.get_short().map(|letter| format!("`-{letter}`, ")).unwrap_or_default();
    let mut text = format!("* {short}`{arg}`: {}", markdown(&help));
    if let Some(variable) = arg.get_env() {
        let _ = write!(text, " [env: `{}`]", variable.display());
    }
    if arg.get_action().takes_values() {
        for default in arg.get_default_values().iter().filter(|_| !arg.is_hide_default_value_set()) {
            let _ = write!(text, " [default: `{}`]", default.display());
        }
        for value in arg
            .get_possible_values()
            .iter()
            .filter(|it| !it.is_hide_set() && !arg.is_hide_possible_values_set())
        {
            let help = value.get_help().map(|help| format!(": {}", markdown(&help.to_string())));
            let _ = write!(text, "\n  * `{}`{}", value.get_name(), help.unwrap_or_default());
        }
    }
    text + "\n"
}

/// Describes a command. `described` has the command at which each option stands, so that later ones only
/// refer to it.
fn section<'c>(command: &'c Command, described: &mut BTreeMap<String, &'c str>) -> String {
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string);
    // `maelstrom` has only `test`.
    let name = command.get_name();
    let command = command.get_subcommands().next().unwrap_or(command);
    let usage = command.clone().render_usage().to_string().replacen("Usage: ", "", 1);
    let mut text =
        format!("\n## {name}\n\n{}\n\n```text\n{usage}\n```\n\n", markdown(&about.unwrap_or_default()));

    let mut shared: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for arg in command.get_arguments().filter(|arg| !arg.is_hide_set() && arg.get_id() != "help") {
        let first = *described.entry(option(arg)).or_insert(name);
        match arg.get_long().filter(|_| first != name) {
            Some(long) => shared.entry(first).or_default().push(format!("`--{long}`")),
            None => text += &option(arg),
        }
    }
    for (first, options) in shared {
        let _ = writeln!(text, "* As for [{first}](#{first}): {}", options.join(", "));
    }

    if let Some(after) = command.get_after_long_help().or(command.get_after_help()) {
        let _ = write!(text, "\n```text\n{}\n```\n", after.to_string().trim_end());
    }
    text
}

#[test]
fn the_golden_page_has_every_option() {
    let mut program = tribunal::command().disable_help_subcommand(true);
    program.build();
    let commands = || program.get_subcommands().filter(|command| !command.is_hide_set());
    let links: Vec<String> = commands().map(|command| format!("[{0}](#{0})", command.get_name())).collect();
    let mut described = BTreeMap::new();
    let sections: String = commands().map(|command| section(command, &mut described)).collect();
    let exit_codes = "[Exit codes](verdicts.md#exit-codes): 0 valid, 1 invalid, 2 unknown, 254 usage error, 255 harness error.";
    let page = format!("{HEAD}{}\n\n{exit_codes}\n{sections}", links.join(" · "));
    crate::golden::compare("../../docs/reference/command-line.md", &page);
}
