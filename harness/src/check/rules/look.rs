//! Runs the command of a check once.

use crate::spec::rules::{Check, Method};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use systems::{Variables, command};

/// The number of lines that are shown of each stream of a suite that has failed: its last ones.
const SUITE_LINES: usize = 24;
/// Outputs by which a command probably reports success.
const AGREEMENTS: [&str; 9] = ["ok", "true", "t", "yes", "pass", "passed", "valid", "success", "0"];

/// What one run of a check has shown.
#[derive(Debug, PartialEq, Eq)]
pub enum Look {
    Holds,
    /// With the output that shows it.
    Violated(String),
    /// It could not look, for this reason.
    Blind(String),
}

/// Runs the command of a check until it exits, its time is over, or `stop` becomes true.
pub fn look(check: &Check, variables: &Variables, history: Option<&Path>, stop: &AtomicBool) -> Look {
    let finished =
        prepare(check, variables, history).and_then(|it| command::run(it, check.timeout, Some(stop)));
    match (finished, &check.method) {
        (Err(why), _) => Look::Blind(why),
        (Ok(finished), Method::Output(_, expected)) => {
            finished.success().map_or_else(Look::Blind, |output| compare(&output, expected))
        }
        (Ok(finished), _) if finished.status.success() => Look::Holds,
        // A signal, or a shell that found no program.
        (Ok(finished), _) if finished.status.code().is_none_or(|code| (126..=192).contains(&code)) => {
            Look::Blind(finished.success().err().unwrap_or_default())
        }
        (Ok(finished), _) => {
            let lines = [last_lines(&finished.output), last_lines(&finished.errors)].concat();
            Look::Violated(format!("{}\n{}", finished.status, lines.join("\n")))
        }
    }
}

/// Returns the last lines of a stream. Of a line that was written over, such as a progress bar, only its last state counts.
fn last_lines(stream: &str) -> Vec<&str> {
    let mut lines: Vec<&str> =
        stream.lines().filter_map(|line| line.rsplit('\r').find(|state| !state.trim().is_empty())).collect();
    lines.split_off(lines.len().saturating_sub(SUITE_LINES))
}

fn compare(output: &str, expected: &str) -> Look {
    let (output, expected) = (output.trim(), expected.trim());
    if output.lines().map(str::trim_end).eq(expected.lines().map(str::trim_end)) {
        Look::Holds
    } else if expected.is_empty() && AGREEMENTS.contains(&&*output.to_lowercase()) {
        Look::Blind(format!(
            "it printed {output:?}; if that means that the rule holds, add output = {output:?}"
        ))
    } else {
        Look::Violated(output.to_owned())
    }
}

/// Returns the command of a check, with the addresses of nodes and roles in its environment.
pub fn prepare(check: &Check, variables: &Variables, history: Option<&Path>) -> Result<Command, String> {
    let is_typed = check.method == Method::Suite { is_typed: true };
    let directory = if is_typed { Path::new(".") } else { &variables.home };
    let mut command = command::prepare(&variables.render_check(&check.command, history)?, directory)?;
    command.envs(environment(variables).into_iter().filter(|_| check.is_live()));
    Ok(command)
}

/// Returns the environment variables with the addresses of nodes and roles.
pub fn environment(variables: &Variables) -> Vec<(String, String)> {
    let plain = |name: &str| name.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    let (name, mut all) = (|what: &str, name: &str| format!("TRIBUNAL_{what}_{}", plain(name)), Vec::new());
    for (role, nodes) in variables.roles() {
        let hosts: Vec<String> = nodes.iter().map(|node| node.ip.to_string()).collect();
        all.extend([(name("HOST", role), hosts[0].clone()), (name("HOSTS", role), hosts.join(","))]);
        all.extend(nodes.iter().map(|node| name("HOST", &node.name)).zip(hosts));
    }
    all
}

/// Returns why an output shows no violation, if the command printed the same, apart from numbers, when nothing had happened.
/// It may be a header, or a sentence of success.
pub fn is_usual(output: &str, at_first: &str) -> Option<String> {
    let words = |text: &str| {
        let letters: String = text.chars().map(|c| if c.is_ascii_digit() { '0' } else { c }).collect();
        let mut letters: Vec<char> = letters.split_whitespace().flat_map(str::chars).collect();
        letters.dedup();
        letters
    };
    let (shown, first) = (|text: &str| text.chars().take(200).collect::<String>(), at_first.trim());
    (words(output) == words(first)).then(|| {
        let remedy = "print only violations, or set `output` to what it prints if the rule holds";
        format!("it printed {:?}, and {:?} without any operation; {remedy}", shown(output), shown(first))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_of_a_failure_is_not_hidden_by_earlier_lines_or_a_progress_bar() {
        let stream = format!("{}10 %\r90 %\r   \r1 test failed\r\n\n", "noise\n".repeat(99));
        assert_eq!(last_lines(&stream), [vec!["noise"; SUITE_LINES - 1], vec!["1 test failed"]].concat());
    }

    #[test]
    fn only_another_output_is_a_violation() {
        assert_eq!(
            [compare(" \n", ""), compare("a \r\nb\r\n", "a\nb"), compare("0\n", "0")],
            [Look::Holds, Look::Holds, Look::Holds]
        );
        assert_eq!(
            [compare("3|2\n", ""), compare("", "0")],
            [Look::Violated("3|2".into()), Look::Violated(String::new())]
        );
        assert!(matches!(compare("OK\n", ""), Look::Blind(why) if why.contains("output = \"OK\"")));
        assert!(is_usual("checked 1234 operations", "checked 0 operations").is_some());
        assert!(is_usual("seat\n---\n3\n(1 row)", "seat\n---\n(0 rows)").is_none());
    }
}
