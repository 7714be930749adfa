//! How the test suite of a user is run: where, how often, and what is already known about it.
//!
//! One execution of the suite is called a *pass*, whether or not its tests succeed.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

/// The value of `--expect` with which a suite may fail during faults.
pub const RECOVERY: &str = "recovery";
/// The default of `--suite-interval`.
pub const INTERVAL: Duration = Duration::from_secs(15);

/// The options of a test that apply to its suite.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SuiteOptions {
    /// The time between two starts of a test runner; `None` to repeat it without a pause.
    pub interval: Option<Duration>,
    /// What an earlier run has learned in its passes without faults. If it is given, these passes are
    /// skipped.
    pub baseline: Option<Baseline>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub control: Option<Control>,
}

/// A run without faults, which shows whether a suite is flaky, or what it leaves behind if it is interrupted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Control {
    /// The name of the suite's check.
    pub check: String,
    /// The times after which its first passes are killed.
    pub interruptions: Vec<Duration>,
    /// The number of passes that run to their end. One follows each interruption.
    #[serde(default)]
    pub whole_passes: usize,
}

/// How a suite behaves without faults. It is written as `MILLISECONDS/ENDING;REQUEST,REQUEST…;TEST;TEST…`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    /// How long a pass takes.
    pub milliseconds: u64,
    /// For a test runner in the simulator, the times that divide the network requests of a pass into equal
    /// shares, in milliseconds since the beginning of the pass.
    pub requests: Vec<u64>,
    /// The full names of the tests that fail.
    pub failing: BTreeSet<String>,
    /// How a pass ends. If it is `None`, `failing` has short names.
    #[serde(default)]
    pub ending: Option<Ending>,
}

/// What the exit code and the output of a pass show besides the names of failed tests. It is written as five
/// numbers with commas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ending {
    pub code: u32,
    /// The numbers of tests that the runner has not skipped, and of the failures among them.
    pub executed: u32,
    pub failed: u32,
    /// Hashes of the lines before the first failure and after the runner's summary; 0 if they vary without
    /// faults.
    pub leading: u32,
    pub trailing: u32,
}

impl SuiteOptions {
    pub fn is_usual(&self) -> bool {
        *self == SuiteOptions::default()
    }
}

impl Display for Baseline {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.milliseconds)?;
        if let Some(Ending { code, executed, failed, leading, trailing }) = self.ending {
            write!(f, "/{code},{executed},{failed},{leading},{trailing}")?;
        }
        let requests: Vec<String> = self.requests.iter().map(u64::to_string).collect();
        write!(f, ";{}", requests.join(","))?;
        for test in &self.failing {
            write!(f, ";{}", test.replace('%', "%25").replace(';', "%3B"))?;
        }
        Ok(())
    }
}

impl FromStr for Baseline {
    type Err = String;

    fn from_str(text: &str) -> Result<Baseline, String> {
        const ADVICE: &str = "copy it from a command that a search has printed";
        fn numbers(list: &str) -> Result<Vec<u32>, &'static str> {
            list.split_terminator(',').map(|number| number.parse().map_err(|_| ADVICE)).collect()
        }

        let mut parts = text.split(';');
        let first = parts.next().unwrap_or_default();
        let (milliseconds, ending) = first.split_once('/').unwrap_or((first, ""));
        let ending = match numbers(ending)?[..] {
            [] => None,
            [code, executed, failed, leading, trailing] => {
                Some(Ending { code, executed, failed, leading, trailing })
            }
            _ => return Err(ADVICE.to_owned()),
        };
        Ok(Baseline {
            milliseconds: milliseconds.parse::<u32>().map_err(|_| ADVICE)?.into(),
            requests: numbers(parts.next().unwrap_or_default())?.into_iter().map(u64::from).collect(),
            ending,
            failing: parts.map(|test| test.replace("%3B", ";").replace("%25", "%")).collect(),
        })
    }
}

/// A suite that is started with `docker compose exec` or `docker compose run`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct InService {
    pub service: String,
    /// Whether it gets a new container, as with `run`.
    pub has_own_container: bool,
    pub command: systems::supervisor::test_commands::Execution,
    /// The words up to `compose`.
    pub program: Vec<String>,
    /// The words after `exec` or `run`.
    pub arguments: Vec<String>,
}

impl InService {
    /// Reads a command; `None` if it does not start Compose.
    ///
    /// # Errors
    /// If it would do something else with Compose, or has an option that is not supported.
    pub fn of(words: &[String]) -> Result<Option<InService>, String> {
        let (program, rest) = match words {
            [first, ..] if Path::new(first).ends_with("docker-compose") => words.split_at(1),
            [first, second, ..] if Path::new(first).ends_with("docker") && second == "compose" => {
                words.split_at(2)
            }
            _ => return Ok(None),
        };
        let Some((verb, arguments)) =
            rest.split_first().filter(|(verb, _)| ["exec", "run"].contains(&verb.as_str()))
        else {
            return Err("Tribunal starts the services and names their file, so `exec` or `run` must follow `docker compose`".to_owned());
        };
        let mut found = InService {
            has_own_container: verb == "run",
            program: program.to_vec(),
            arguments: arguments.to_vec(),
            ..InService::default()
        };
        found.command.uses_entry_point = found.has_own_container;

        let mut words = arguments.iter();
        while let Some(word) = words.next() {
            let (option, joined) = match word.split_once('=') {
                Some((option, value)) => (option, Some(value)),
                None => (word.as_str(), None),
            };
            match option {
                "--rm" | "--no-deps" | "-T" | "--no-TTY" | "--no-tty" | "-i" | "-it" | "--interactive" => {}
                "-w" | "--workdir" => {
                    found.command.directory = Some(value_of(option, joined, &mut words)?.into())
                }
                "-u" | "--user" => found.command.user = Some(value_of(option, joined, &mut words)?),
                "--entrypoint" => {
                    let entry_point = value_of(option, joined, &mut words)?;
                    found.command.words =
                        shlex::split(&entry_point).ok_or("--entrypoint has an open quotation mark")?;
                    found.command.uses_entry_point = false;
                }
                "-e" | "--env" => {
                    let given = value_of(option, joined, &mut words)?;
                    if let Some((name, value)) = given.split_once('=') {
                        found.command.environment.push((name.to_owned(), value.to_owned()));
                    } else if let Ok(inherited) = std::env::var(&given) {
                        found.command.environment.push((given, inherited));
                    }
                }
                _ if word.starts_with('-') => {
                    return Err(format!(
                        "{option} is not supported; use only --entrypoint, --env, --user and --workdir"
                    ));
                }
                _ => {
                    found.command.words.extend(words.cloned());
                    return Ok(Some(InService { service: word.clone(), ..found }));
                }
            }
        }
        Err(format!("`docker compose {verb}` needs a service"))
    }
}

/// Returns the value of an option: the one that was `joined` to it by `=`, or else the next word.
fn value_of(
    option: &str,
    joined: Option<&str>,
    words: &mut std::slice::Iter<'_, String>,
) -> Result<String, String> {
    match joined {
        Some(value) => Ok(value.to_owned()),
        None => words.next().cloned().ok_or_else(|| format!("{option} needs a value")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_of_compose_are_read_as_teams_write_them() {
        let read = |text: &str| InService::of(&shlex::split(text).unwrap());
        let run = read("docker-compose run --rm --no-deps --entrypoint=pytest -e A=b=c api -x /tests")
            .unwrap()
            .unwrap();
        assert_eq!(
            (&*run.service, run.command.words.join(" "), run.has_own_container),
            ("api", "pytest -x /tests".to_owned(), true)
        );
        assert_eq!(run.command.environment, [("A".to_owned(), "b=c".to_owned())]);
        assert_eq!(read("pytest docker compose"), Ok(None));
        for refused in ["docker compose down -v", "docker compose exec -d api x", "docker compose run --rm"] {
            assert!(read(refused).is_err(), "{refused}");
        }
    }

    #[test]
    fn a_baseline_is_read_as_it_was_written() {
        let failing = ["a.py::b[x;%3B]".to_owned(), "c".to_owned()].into();
        let ending = Some(Ending { code: 1, executed: 7, failed: 2, leading: 0, trailing: 99 });
        for baseline in
            [Baseline::default(), Baseline { milliseconds: 9, requests: vec![1, 5], failing, ending }]
        {
            assert_eq!(baseline.to_string().parse(), Ok(baseline));
        }
    }
}
