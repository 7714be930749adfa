//! Runs the command of a custom check once, and classifies the result as a [`Look`].
//!
//! There are two kinds of commands. A *query* must exit with 0 and print the expected output, which is empty
//! by default; any other output is a violation. A *suite* runs the user's tests, and reports a violation by
//! its exit code.
//!
//! A mistake in the check must count neither as a violation nor as a pass. So this file also detects a query
//! that has failed inside a pipe, a suite that was aborted or ran no test, and an empty data directory.

use super::hidden_failures::{self, Wrappers};
use super::suite;
use crate::spec::passwords::variable;
use crate::spec::rules::{Check, Method};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};
use systems::command::{self, Finished};
use systems::{NodeVariables, Variables};

/// The number of lines that are shown from the end of stdout and of stderr when a suite has failed.
const SUITE_LINES: usize = 24;
/// Outputs by which a command probably reports success.
const AGREEMENTS: [&str; 9] = ["ok", "true", "t", "yes", "pass", "passed", "valid", "success", "0"];
/// The exit codes by which a shell reports that it found no program, or that a signal has ended the program.
const ABORTED: std::ops::RangeInclusive<i32> = 126..=192;
/// The exit code of pytest if it finds no test.
const PYTEST_NO_TESTS: i32 = 5;
/// What is added to the reason if a command has used up its time.
pub const RAISE_TIMEOUT: &str = "; if it only needs more time, raise the `timeout` of its [[check]]";

/// What one run of a check has shown.
#[derive(Debug, PartialEq, Eq)]
pub enum Look {
    /// The rule holds.
    Holds,
    /// The rule is violated. The string is the output that shows the violation.
    Violated(String),
    /// The command gave no usable result, for example because it failed or timed out. The string is the
    /// reason.
    Blind(String),
    /// The command exited with 0, but had no data to examine, for example because a table is missing. That is
    /// normal before the first operation. The string is the reason.
    Hollow(String),
}

/// Runs the command of a check until it exits, its time is over, or `stop` becomes true.
pub fn look(check: &Check, variables: &Variables, history: Option<&Path>, stop: &AtomicBool) -> Look {
    let begin = Instant::now();
    let look = match &check.method {
        Method::Output(_, expected) => look_at_output(check, variables, history, expected, stop),
        _ => run_suite(check, variables, check.timeout, stop).map(of_suite),
    };

    let is_late = begin.elapsed() >= check.timeout;
    match look {
        Ok(look) => look,
        Err(why) if is_late => Look::Blind(why + RAISE_TIMEOUT),
        Err(why) => Look::Blind(why),
    }
}

/// Runs the query of a check. Its output does not count if the query reads an empty data directory.
fn look_at_output(
    check: &Check,
    variables: &Variables,
    history: Option<&Path>,
    expected: &str,
    stop: &AtomicBool,
) -> Result<Look, String> {
    let command = prepare(check, variables, history)?;
    let look = query(command, expected, check.timeout, stop)?;
    match empty_data(check, variables) {
        Some(why) => Ok(Look::Hollow(why)),
        None => Ok(look),
    }
}

/// Runs a command that must print `expected`.
fn query(mut command: Command, expected: &str, timeout: Duration, stop: &AtomicBool) -> Result<Look, String> {
    let wrappers = Wrappers::install(&mut command);
    let finished = command::run(command, timeout, Some(stop))?;
    let errors = finished.errors.clone();
    let look = compare(&finished.success()?, expected);
    if hidden_failures::has_broken_pipe(&errors) {
        return Ok(look);
    }

    // An error on stderr is ignored if the check expects no output and has printed some: a check may describe
    // its violations as errors. If it expects an output, a failed query can be why `wc -l` prints another
    // number.
    let is_finding = matches!(look, Look::Violated(_)) && expected.trim().is_empty();
    let error = hidden_failures::error_line(&errors).map(command::cause);
    Ok(match (wrappers.and_then(|wrappers| wrappers.failure()), error) {
        (Some(failure), error) => {
            let error = error.map(|error| format!(" ({error})")).unwrap_or_default();
            Look::Hollow(format!("{failure}{error}; correct the query"))
        }
        (None, Some(error)) if !is_finding => Look::Hollow(format!(
            "it exited with 0, but printed the error {error:?}; correct the query, or discard this line if it is harmless"
        )),
        (None, _) => look,
    })
}

/// Returns each node that has its data directory in the command of the check.
pub fn data_owners<'v>(check: &Check, variables: &'v Variables) -> Vec<&'v NodeVariables> {
    let words =
        variables.render_check(&check.command, Some(Path::new("history"))).unwrap_or_default().concat();
    variables
        .nodes
        .iter()
        .filter(|node| words.contains(&*variables.data_of(node).to_string_lossy()))
        .collect()
}

/// Returns why a check has nothing to read, if it names the data directory of a node that has no files.
pub fn empty_data(check: &Check, variables: &Variables) -> Option<String> {
    let owners = data_owners(check, variables);
    let name = &owners.into_iter().find(|node| !has_files(&variables.data_of(node)))?.name;
    Some(format!(
        "the data directory of {name} has no files on this machine; query the node, or read another one"
    ))
}

fn has_files(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|mut files| files.next().is_some())
}

/// Runs a suite once, for at most `limit`.
pub fn run_suite(
    check: &Check,
    variables: &Variables,
    limit: Duration,
    stop: &AtomicBool,
) -> Result<Finished, String> {
    match &check.in_service {
        Some(service) => service.run(variables, limit, stop),
        None => command::run(prepare(check, variables, None)?, limit, Some(stop)),
    }
}

/// Classifies one execution of a suite. The text of a violation has the exit status in its first line,
/// followed by the whole output.
pub fn of_suite(finished: Finished) -> Look {
    let Finished { status, output, errors, .. } = &finished;
    if status.code().is_none_or(|code| ABORTED.contains(&code)) {
        let why = finished.success().err().unwrap_or_default();
        return Look::Blind(format!(
            "it was aborted with {why}; let it report a failure by an exit code from 1 to 125"
        ));
    }

    let may_be_idle = matches!(status.code(), Some(0 | PYTEST_NO_TESTS));
    if may_be_idle && let Some(why) = suite::ran_no_test(&format!("{output}\n{errors}")) {
        return Look::Blind(why);
    }

    if status.success() {
        return match suite::hides_failure(output).or_else(|| suite::hides_failure(errors)) {
            Some(why) => Look::Blind(why),
            None => Look::Holds,
        };
    }

    let shown = suite::failures::as_shown(&format!("{status}\n{}\n{errors}", output.trim_end()));
    Look::Violated(shown.trim_end().to_owned())
}

/// Returns the last lines of a stream. Of a line that was written over, such as a progress bar, only its last
/// state counts.
pub fn last_lines(stream: &str) -> Vec<&str> {
    let mut lines: Vec<&str> =
        stream.lines().filter_map(|line| line.rsplit('\r').find(|state| !state.trim().is_empty())).collect();
    lines.split_off(lines.len().saturating_sub(SUITE_LINES))
}

fn compare(output: &str, expected: &str) -> Look {
    let output = output.trim();
    let expected = expected.trim();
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
    let mut command = match check.method {
        // Words of the command line are no templates: `{{.Name}}` and `${#list}` are meant for the suite.
        Method::Suite { is_typed: true } | Method::Scenario => {
            command::prepare(&check.command, Path::new("."))?
        }
        _ => command::prepare(&variables.render_check(&check.command, history)?, &variables.home)?,
    };

    if check.is_live() {
        command.envs(environment(variables));
    }
    command.envs(check.environment.iter().cloned());
    if check.is_load() {
        let of_assertions = systems::assertions::of_client(&variables.dir);
        command.envs(of_assertions.map_err(|why| format!("cannot create a file for its assertions: {why}"))?);
    }
    Ok(command)
}

/// Returns the environment variables with the addresses of nodes and roles, such as `TRIBUNAL_HOST_DB_1`
/// for the node `db-1`.
pub fn environment(variables: &Variables) -> Vec<(String, String)> {
    let mut all = Vec::new();
    for (role, nodes) in variables.roles() {
        let hosts: Vec<String> = nodes.iter().map(|node| node.ip.to_string()).collect();
        all.push((variable("TRIBUNAL_HOST", role), hosts[0].clone()));
        all.push((variable("TRIBUNAL_HOSTS", role), hosts.join(",")));
        for (node, host) in nodes.iter().zip(hosts) {
            all.push((variable("TRIBUNAL_HOST", &node.name), host));
        }
    }
    all
}

/// Compares the `output` of a check with `at_first`, its output before any operation. If they are equal apart
/// from numbers, the output is probably a header or a message of success, and no violation. Returns the
/// message for the user in that case.
pub fn is_usual(output: &str, at_first: &str) -> Option<String> {
    const SHOWN_CHARACTERS: usize = 200;
    let at_first = at_first.trim();
    if shape(output) != shape(at_first) {
        return None;
    }

    let output: String = output.chars().take(SHOWN_CHARACTERS).collect();
    let at_first: String = at_first.chars().take(SHOWN_CHARACTERS).collect();
    let remedy = "print only violations, or set `output` to what it prints if the rule holds";
    Some(format!("it printed {output:?}, and {at_first:?} without any operation; {remedy}"))
}

/// Returns the characters of a text without whitespace and repetitions, and with `0` for each number.
fn shape(text: &str) -> Vec<char> {
    let mut characters: Vec<char> = text
        .chars()
        .filter(|character| !character.is_whitespace())
        .map(|character| if character.is_ascii_digit() { '0' } else { character })
        .collect();
    characters.dedup();
    characters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_of_a_failure_is_not_hidden_by_earlier_lines_or_a_progress_bar() {
        let stream = format!("{}10 %\r90 %\r   \r1 test failed\r\n\n", "noise\n".repeat(99));
        assert_eq!(last_lines(&stream), [vec!["noise"; SUITE_LINES - 1], vec!["1 test failed"]].concat());
    }

    fn of_script(script: &str, expected: &str) -> Look {
        let words = ["sh", "-c", script].map(str::to_owned);
        let command = command::prepare(&words, Path::new("/")).unwrap();
        query(command, expected, Duration::from_secs(600), &AtomicBool::new(false)).unwrap()
    }

    #[test]
    fn a_query_that_fails_within_a_script_neither_holds_nor_is_violated() {
        for (script, expected, why) in [
            ("cat /none 2>/dev/null | sort | uniq -d", "", "cat exited with 1"),
            ("rows=$(cat /none 2>&-); other=$(cat /dev/null); echo $rows", "", "cat exited with 1"),
            ("timeout 0.01 sleep 600 | sort", "", "timeout exited with 124"),
            ("grep -s a /none | sort", "", "grep exited with 2"),
            ("cat /none 2>&- | wc -l", "7", "cat exited with 1"),
            ("no-such-client | sort", "", "not found"),
            ("echo 'ERROR: no table' >&2", "", "ERROR: no table"),
        ] {
            let look = of_script(script, expected);
            assert!(matches!(&look, Look::Hollow(it) if it.contains(why)), "{script}: {look:?}");
        }
    }

    #[test]
    fn usual_pipes_and_warnings_are_no_failures() {
        for script in [
            "seq 3 | grep 7 | sort",
            "seq 999999 | head -n 1 | grep -v 1; true",
            "echo /dev/null | xargs grep a | cat",
            "for limit in 0.01 60.0; do slept=$(timeout $limit sleep 0.3) && break; done",
            "cat /none 2>/dev/null || true",
            "echo 'warning: could not read the options' >&2",
        ] {
            assert_eq!(of_script(script, ""), Look::Holds, "{script}");
        }
        let found = of_script("echo 'error: sold twice' >&2; seq 2 | tail -n 1", "");
        assert_eq!(found, Look::Violated("2".to_owned()));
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
