//! One fault at each step: runs a command without faults to learn its requests, and then once for each request and way of failing.
//!
//! Each run is `tribunal up` with a cluster of its own, so no fault leaves anything behind for the next, and each has a command
//! that repeats it.

mod requests;

pub use requests::{LeftOut, Step};

use super::sweep::child::run_until_stopped;
use crate::backends::nodes::program;
use crate::spec::command::quote_for_shell;
use crate::store::evidence;
use cluster::{HarnessError, Roles};
use serde::Serialize;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

/// The default ways in which a request fails.
pub const WAYS: &str = "request:lose,request:lose-reply,request:status";
/// The file in a run directory with what the command has printed.
const OUTPUT_FILE: &str = "command.log";

/// The runs of one command.
pub struct Steps<'s> {
    /// The arguments of `tribunal up`, without the command.
    pub options: Vec<String>,
    pub command: Vec<String>,
    pub roles: Roles,
    pub stop: &'s AtomicBool,
}

/// What one failure of one request has led to.
#[derive(Debug, Serialize)]
pub struct Row {
    pub request: String,
    /// The fault, with all that selects the request.
    pub fault: String,
    pub way: String,
    #[serde(flatten)]
    pub result: Finding,
    /// The run directory, unless all held.
    pub run: Option<PathBuf>,
    pub reproduce: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase", tag = "result", content = "why")]
pub enum Finding {
    Holds,
    /// With the rules that are violated.
    Breaks(Vec<String>),
    Unknown(String),
    /// The request has no reply that could fail, for this reason.
    Skipped(String),
}

/// A run that has ended.
struct Ended {
    finding: Finding,
    run: PathBuf,
    /// The facts about the requests that its fault has hit, and about those that it has left alone.
    hits: Vec<Value>,
    spared: Vec<Value>,
}

impl Steps<'_> {
    /// Runs the command without faults, and returns its requests between nodes: those to try, and those that are left out.
    ///
    /// # Errors
    /// If it does not pass, or causes no such request.
    pub fn learn(&self) -> Result<(Vec<Step>, Vec<LeftOut>), HarnessError> {
        let Ended { finding, run, hits, .. } = self.run("request:list")?;
        let (steps, mut left_out) = requests::steps(&hits, &self.roles);
        let all: u64 =
            evidence::read_repairs(&run, "repaired").iter().filter_map(|it| it["count"].as_u64()).sum();
        left_out.extend(LeftOut::unlisted(hits.len(), all as usize));
        let failed = |why: String| {
            let advice = format!("Its output is in {}.", run.join(OUTPUT_FILE).display());
            HarnessError::new("list the requests of the command", why).advise(advice)
        };

        match finding {
            Finding::Breaks(rules) => {
                Err(failed(format!("it breaks this without any fault: {}", rules.join("; "))))
            }
            _ if steps.is_empty() => {
                Err(failed("no node has sent a request to another one while it ran".to_owned()))
            }
            Finding::Unknown(why) | Finding::Skipped(why) => Err(failed(why)),
            Finding::Holds => {
                let _kept = fs::remove_dir_all(&run);
                Ok((steps, left_out))
            }
        }
    }

    /// Runs the command with one request failing in one way, such as `request:lose`.
    ///
    /// # Errors
    /// If the cluster cannot be started, or the search is stopped.
    pub fn try_out(&self, step: &Step, way: &str) -> Result<Row, HarnessError> {
        let fault = format!("{way}:{}", step.selection);
        let Ended { finding, run, hits, spared } = self.run(&fault)?;

        let result = finding_of_step(step, finding, &hits, &spared);
        let run = Some(run).filter(|run| !result.is_harmless() || fs::remove_dir_all(run).is_err());
        let reproduce = format!("tribunal {}", quote_for_shell(&self.words("tribunal", &fault)));
        Ok(Row {
            request: step.name.clone(),
            way: way.trim_start_matches("request:").to_owned(),
            fault,
            result,
            run,
            reproduce,
        })
    }

    /// Returns the arguments of a run with this fault. `program` is how the command in it calls Tribunal.
    fn words(&self, program: &str, fault: &str) -> Vec<String> {
        let between = ["--", program, "fault", fault, "--"].map(str::to_owned);
        [&["up".to_owned()][..], &self.options, &between, &self.command].concat()
    }

    fn run(&self, fault: &str) -> Result<Ended, HarnessError> {
        let (program, failed) = (program::find()?, |why: String| {
            HarnessError::new(format!("run the command under {fault}"), why)
        });
        let mut words = self.words(&program.to_string_lossy(), fault);
        words.insert(1, "--json".to_owned());

        let mut command = Command::new(&program);
        let output = run_until_stopped(command.args(words).env_remove("GITHUB_ACTIONS"), self.stop);
        let output = output.map_err(|error| failed(error.to_string()))?;
        if self.stop.load(Ordering::Relaxed) {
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
        let _only_for_reading =
            fs::write(run.join(OUTPUT_FILE), [&output.stdout[..], &output.stderr].concat());
        let [hits, spared] = ["hit", "spared"].map(|fact| evidence::read_repairs(&run, fact));

        // `tribunal fault` exits with 2 after a command that has passed, unless its fault was installed.
        let is_installed = hits.iter().any(|hit| hit["doubt"].is_null());
        let has_passed = last("command").and_then(|line| {
            Some(line["command"]["passed"].as_bool()? || !is_installed && line["command"]["code"] == 2)
        });
        Ok(Ended { finding: finding(&result, has_passed), hits, spared, run })
    }
}

impl Finding {
    /// Returns whether the request has failed without harm, or cannot fail in this way.
    pub fn is_harmless(&self) -> bool {
        matches!(self, Finding::Holds | Finding::Skipped(_))
    }
}

/// Returns what a run shows about a step. It holds only if the fault has certainly had its effect on that request.
fn finding_of_step(step: &Step, of_run: Finding, hits: &[Value], spared: &[Value]) -> Finding {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let spared = spared.iter().find(|fact| fact["number"] == step.nth);

    match (of_run, hits.first(), spared) {
        (breaks @ Finding::Breaks(_), Some(_), _) => breaks,
        (Finding::Breaks(rules), None, _) => {
            Finding::Unknown(format!("the fault has hit nothing, and yet this breaks: {}", rules.join("; ")))
        }
        (_, _, Some(fact)) => Finding::Skipped(text(&fact["why"])),
        (_, None, None) => {
            Finding::Unknown("the request was not sent this time, or has got no reply".to_owned())
        }
        (_, Some(hit), None) if !step.is_hit_by(hit) => {
            Finding::Unknown("another request was hit this time".to_owned())
        }
        (_, Some(hit), None) if !hit["doubt"].is_null() => {
            Finding::Unknown(format!("the fault is doubtful: {}", text(&hit["doubt"])))
        }
        (of_run, Some(_), None) => of_run,
    }
}

/// Returns what a run has found. `has_passed` is the result of its command, if that has ended by itself.
fn finding(result: &Value, has_passed: Option<bool>) -> Finding {
    let reports = result["analysis"]["reports"].as_array().into_iter().flatten();
    let with = |verdict: &'static str| reports.clone().filter(move |report| report["verdict"] == verdict);
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();

    let failure = (has_passed == Some(false)).then(|| "the command fails".to_owned());
    let broken = Vec::from_iter(with("invalid").map(|report| text(&report["checker"])).chain(failure));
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_step_holds_only_if_its_own_request_was_certainly_hit() {
        let hit = |number: u32, table: &str, doubt: Option<&str>| {
            let request = json!({"protocol": "sql", "verb": "INSERT", "subject": table});
            json!({"caller": 1, "server": 2, "port": 80, "request": request, "number": number, "doubt": doubt})
        };
        let step = requests::steps(&[hit(1, "charges", None)], &Roles::default()).0.remove(0);
        let found = |hits: &[Value], spared: &[Value]| {
            json!(finding_of_step(&step, Finding::Holds, hits, spared))["result"].clone()
        };

        assert_eq!(found(&[hit(1, "charges", None)], &[]), "holds");
        assert_eq!(found(&[], &[json!({"number": 1, "why": "it has no reply"})]), "skipped");
        for hits in [
            vec![],
            vec![hit(2, "charges", None)],
            vec![hit(1, "audit", None)],
            vec![hit(1, "charges", Some("TLS"))],
        ] {
            assert_eq!(found(&hits, &[]), "unknown", "{hits:?}");
        }

        let breaks = Finding::Breaks(vec!["a rule".to_owned()]);
        assert_eq!(finding_of_step(&step, breaks.clone(), &[hit(1, "charges", Some("TLS"))], &[]), breaks);
    }
}
