//! Runs the command of `steps` once, in another process of this program.

use super::{Failure, Finding, text};
use crate::child_process::run_until_stopped;
use cluster::HarnessError;
use runner::backends::nodes::program;
use runner::check::rules::{EXCUSED, failed_test, is_lasting};
use runner::spec::command::quote_for_shell;
use runner::spec::faults::steps::NONE;
use runner::spec::passwords;
use runner::spec::rules::OF_COMMAND;
use runner::store::{evidence, files};
use serde_json::Value;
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
}

/// A run that has ended.
pub struct Ended {
    pub finding: Finding,
    pub run: PathBuf,
    /// The facts about the requests that the fault has only listed.
    pub listed: Vec<Value>,
    /// The facts about the requests that the fault has hit.
    pub hits: Vec<Value>,
    /// The facts about the requests that the fault has left alone.
    pub spared: Vec<Value>,
    /// The number of requests that were listed or hit, including those for which no fact was recorded.
    pub count: usize,
}

impl Runner {
    /// Returns whether all runs are equal up to their first failure.
    pub fn is_exact(&self) -> bool {
        self.seed.is_some()
    }

    /// Returns the text that lets these requests fail or, without any, lists them.
    pub(super) fn fault(&self, failures: &[Failure<'_>]) -> String {
        if failures.is_empty() {
            let listing = if self.is_exact() { NONE } else { "request:list" };
            return listing.to_owned();
        }
        let faults = failures.iter().map(|failure @ Failure { step, way }| {
            if self.is_exact() { failure.as_step() } else { format!("{way}:{}", step.selection) }
        });
        faults.collect::<Vec<_>>().join(",")
    }

    pub(super) fn command(&self, fault: &str) -> String {
        format!(
            "tribunal {}",
            quote_for_shell(&passwords::hide(&self.words("tribunal", &self.options, fault)))
        )
    }

    /// Returns the arguments of a run with this fault. `program` is how the command in it calls Tribunal.
    fn words(&self, program: &str, options: &[String], fault: &str) -> Vec<String> {
        let (first, between) = match self.seed {
            Some(seed) => ("test", ["--seed", &seed.to_string(), "--step", fault, "--"].map(str::to_owned)),
            None => ("up", ["--", program, "fault", fault, "--"].map(str::to_owned)),
        };
        [&[first.to_owned()][..], options, &between, &self.command].concat()
    }

    pub(super) fn run(&self, fault: &str, stop: &AtomicBool) -> Result<Ended, HarnessError> {
        let program = program::find()?;
        let (options, secrets) = passwords::move_to_environment(&self.options);
        let mut words = self.words(&program.to_string_lossy(), &options, fault);
        words.insert(1, "--json".to_owned());

        let mut command = Command::new(&program);
        command.args(words).envs(secrets).env_remove("GITHUB_ACTIONS");
        let output = run_until_stopped(&mut command, stop);
        let output = output.map_err(|error| run_error(fault, error))?;
        if stop.load(Ordering::Relaxed) {
            return Err(run_error(fault, "it was interrupted"));
        }

        // The command prints to the same stream, but the lines of `up` come last.
        let printed = String::from_utf8_lossy(&output.stdout);
        let Some(result) = last_object_with(&printed, "analysis") else {
            let errors = String::from_utf8_lossy(&output.stderr);
            return Err(run_error(fault, errors.rsplit("tribunal: ").next().unwrap_or_default().trim()));
        };

        let Some(run) = result["run"].as_str().map(PathBuf::from) else {
            return Err(run_error(fault, "it has no run directory"));
        };
        let whole = format!("{printed}{}", String::from_utf8_lossy(&output.stderr));
        let _only_for_reading = files::replace(&run, OUTPUT_FILE, &whole);
        let [hits, spared, repairs] =
            ["hit", "spared", "repaired"].map(|fact| evidence::read_repairs(&run, fact));
        let count = repairs.iter().filter_map(|repair| repair["count"].as_u64()).sum::<u64>() as usize;

        // `tribunal fault` exits with 2 after a command that has passed, unless its fault was installed.
        let is_installed = hits.iter().any(|hit| hit["doubt"].is_null());
        let mut has_passed = last_object_with(&printed, "command").and_then(|line| {
            Some(line["command"]["passed"].as_bool()? || (!is_installed && line["command"]["code"] == 2))
        });
        // In the simulator, the command is one of the checks.
        if has_passed.is_none() && self.is_exact() {
            has_passed = Some(true);
        }
        let finding = finding(&result, has_passed);
        let (listed, hits) = hits.into_iter().partition(|hit| hit["listed"] == true);
        Ok(Ended { finding, run, listed, hits, spared, count })
    }
}

fn run_error(fault: &str, why: impl std::fmt::Display) -> HarnessError {
    HarnessError::new(format!("run the command under {fault}"), why)
}

/// Returns the last JSON object in the lines of an output that has this key.
fn last_object_with(printed: &str, key: &str) -> Option<Value> {
    let mut objects =
        printed.lines().rev().filter_map(|line| serde_json::from_str::<Value>(&line[line.find('{')?..]).ok());
    objects.find(|object| object.get(key).is_some())
}

/// Returns what a run has found. `has_passed` is the result of its command, if that has ended by itself.
fn finding(result: &Value, has_passed: Option<bool>) -> Finding {
    let reports = result["analysis"]["reports"].as_array().map_or(&[][..], Vec::as_slice);

    let invalid = reports.iter().filter(|report| report["verdict"] == "invalid");
    let mut broken: Vec<_> = invalid.map(broken_rule).collect();
    if has_passed == Some(false) {
        broken.push(OF_COMMAND.to_owned());
    }
    if !broken.is_empty() {
        return Finding::Breaks(
            broken.iter().map(|rule| rule.replace(OF_COMMAND, "the command fails")).collect(),
        );
    }

    if let Some(error) = result["error"].as_str() {
        Finding::Unknown(error.to_owned())
    } else if let Some(report) = reports.iter().find(|report| report["verdict"] == "unknown") {
        Finding::Unknown(format!("{}: {}", text(&report["checker"]), text(&report["summary"])))
    } else if has_passed.is_none() {
        Finding::Unknown("the command was cut off".to_owned())
    } else {
        let mut measures = reports.iter().filter_map(|report| report["measures"].as_array()).flatten();
        let excuse = measures.find(|measure| measure[0] == EXCUSED);
        excuse.map_or(Finding::Holds, |measure| Finding::Excused(text(&measure[1])))
    }
}

/// Returns the rule of an invalid report, and for the command also how it fails.
fn broken_rule(report: &Value) -> String {
    let rule = text(&report["checker"]);
    let anomaly = text(&report["anomalies"][0]["name"]);
    if rule != OF_COMMAND {
        return rule;
    }
    let how = if is_lasting(&anomaly) { "also when it is repeated" } else { "without an outage" };
    let test = failed_test(&anomaly).map(|test| format!(" in {test}")).unwrap_or_default();
    format!("{rule}{test}, {how}")
}
