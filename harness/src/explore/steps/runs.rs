//! Runs the command of `steps` once, in another process of this program.

use super::{Finding, Step};
use crate::backends::nodes::program;
use crate::explore::sweep::child::run_until_stopped;
use crate::spec::command::quote_for_shell;
use crate::spec::faults::steps::NONE;
use crate::spec::passwords;
use crate::spec::rules::OF_COMMAND;
use crate::spec::secrets::Secrets;
use crate::store::evidence;
use cluster::HarnessError;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

/// The file in a run directory with what the command has printed.
pub const OUTPUT_FILE: &str = "command.log";

/// How the command is run: by `tribunal up`, or in the simulator by `tribunal test --step`.
pub struct Runner {
    /// The arguments of Tribunal before the command.
    pub options: Vec<String>,
    pub command: Vec<String>,
    /// The seed of all runs in the simulator.
    pub seed: Option<u64>,
    /// What the command may print, but no file may keep.
    pub secrets: Secrets,
}

/// A run that has ended.
pub struct Ended {
    pub finding: Finding,
    pub run: PathBuf,
    /// The facts about the requests that its fault has listed, hit and left alone.
    pub listed: Vec<Value>,
    pub hits: Vec<Value>,
    pub spared: Vec<Value>,
    /// How many were listed or hit, also beyond those that have a fact.
    pub count: usize,
}

impl Runner {
    /// Returns whether all runs are equal up to their first failure.
    pub fn is_exact(&self) -> bool {
        self.seed.is_some()
    }

    /// Returns the text that lets these requests fail or, without any, lists them.
    pub(super) fn fault(&self, failures: &[(&Step, &str)]) -> String {
        let text = |(step, way): &(&Step, &str)| {
            if self.is_exact() {
                format!("{}:{way}", step.number)
            } else {
                format!("{way}:{}", step.selection)
            }
        };
        match failures {
            [] => if self.is_exact() { NONE } else { "request:list" }.to_owned(),
            _ => failures.iter().map(text).collect::<Vec<_>>().join(","),
        }
    }

    pub(super) fn command(&self, fault: &str) -> String {
        format!("tribunal {}", quote_for_shell(&passwords::hide(&self.words("tribunal", fault))))
    }

    /// Returns the arguments of a run with this fault. `program` is how the command in it calls Tribunal.
    fn words(&self, program: &str, fault: &str) -> Vec<String> {
        let (first, between) = match self.seed {
            Some(seed) => ("test", ["--seed", &seed.to_string(), "--step", fault, "--"].map(str::to_owned)),
            None => ("up", ["--", program, "fault", fault, "--"].map(str::to_owned)),
        };
        [&[first.to_owned()][..], &self.options, &between, &self.command].concat()
    }

    pub(super) fn run(&self, fault: &str, stop: &AtomicBool) -> Result<Ended, HarnessError> {
        let program = program::find()?;
        let failed = |why: String| HarnessError::new(format!("run the command under {fault}"), why);
        let mut words = self.words(&program.to_string_lossy(), fault);
        words.insert(1, "--json".to_owned());

        let mut command = Command::new(&program);
        let output = run_until_stopped(command.args(words).env_remove("GITHUB_ACTIONS"), stop);
        let output = output.map_err(|error| failed(error.to_string()))?;
        if stop.load(Ordering::Relaxed) {
            return Err(failed("it was interrupted".to_owned()));
        }

        // The command prints to the same stream, but the lines of `up` come last.
        let printed = String::from_utf8_lossy(&output.stdout);
        let last = |key: &str| {
            let objects = printed
                .lines()
                .rev()
                .filter_map(|line| serde_json::from_str::<Value>(&line[line.find('{')?..]).ok());
            objects.into_iter().find(|line| line.get(key).is_some())
        };
        let Some(result) = last("analysis") else {
            let errors = String::from_utf8_lossy(&output.stderr);
            return Err(failed(errors.rsplit("tribunal: ").next().unwrap_or_default().trim().to_owned()));
        };

        let run = PathBuf::from(
            result["run"].as_str().ok_or_else(|| failed("it has no run directory".to_owned()))?,
        );
        let whole = format!("{printed}{}", String::from_utf8_lossy(&output.stderr));
        let _only_for_reading = fs::write(run.join(OUTPUT_FILE), self.secrets.masked(&whole));
        let [hits, spared, repairs] =
            ["hit", "spared", "repaired"].map(|fact| evidence::read_repairs(&run, fact));
        let count = repairs.iter().filter_map(|it| it["count"].as_u64()).sum::<u64>() as usize;

        // `tribunal fault` exits with 2 after a command that has passed, unless its fault was installed.
        let is_installed = hits.iter().any(|hit| hit["doubt"].is_null());
        let has_passed = last("command").and_then(|line| {
            Some(line["command"]["passed"].as_bool()? || !is_installed && line["command"]["code"] == 2)
        });
        // In the simulator, the command is one of the checks.
        let finding = finding(&result, has_passed.or(self.is_exact().then_some(true)));
        let (listed, hits) = hits.into_iter().partition(|hit| hit["listed"] == true);
        Ok(Ended { finding, run, listed, hits, spared, count })
    }
}

/// Returns what a run has found. `has_passed` is the result of its command, if that has ended by itself.
fn finding(result: &Value, has_passed: Option<bool>) -> Finding {
    let reports = result["analysis"]["reports"].as_array().into_iter().flatten();
    let with = |verdict: &'static str| reports.clone().filter(move |report| report["verdict"] == verdict);
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();

    let failure = if has_passed == Some(false) { Some(OF_COMMAND.to_owned()) } else { None };
    let broken: Vec<_> = with("invalid")
        .map(|report| text(&report["checker"]))
        .chain(failure)
        .map(|it| it.replace(OF_COMMAND, "the command fails"))
        .collect();
    let doubt = with("unknown")
        .next()
        .map(|report| format!("{}: {}", text(&report["checker"]), text(&report["summary"])));

    match (broken.is_empty(), result["error"].as_str().map(str::to_owned).or(doubt), has_passed) {
        (false, ..) => Finding::Breaks(broken),
        (true, Some(why), _) => Finding::Unknown(why),
        (true, None, None) => Finding::Unknown("the command was cut off".to_owned()),
        (true, None, Some(_)) => Finding::Holds,
    }
}
