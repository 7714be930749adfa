//! Runs the command of a check once.

use crate::spec::rules::{Check, Method};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use systems::{Variables, command};

/// The number of lines that are shown of a suite that has failed: its last ones.
const SUITE_LINES: usize = 40;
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
            let lines: Vec<&str> = finished.output.lines().chain(finished.errors.lines()).collect();
            Look::Violated(format!(
                "{}\n{}",
                finished.status,
                lines[lines.len().saturating_sub(SUITE_LINES)..].join("\n")
            ))
        }
    }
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
    let name =
        |what: &str, name: &str| format!("TRIBUNAL_{what}_{}", name.to_ascii_uppercase().replace('-', "_"));
    for (role, nodes) in variables.roles().into_iter().filter(|_| check.is_live()) {
        let hosts: Vec<String> = nodes.iter().map(|node| node.ip.to_string()).collect();
        command.env(name("HOST", role), &hosts[0]).env(name("HOSTS", role), hosts.join(","));
        command.envs(nodes.iter().map(|node| name("HOST", &node.name)).zip(hosts));
    }
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;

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
    }
}
