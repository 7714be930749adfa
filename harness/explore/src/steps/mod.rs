//! One fault at each step: runs a command without faults to learn its requests, and then once for each
//! request and way of failing.
//!
//! Each run has a cluster of its own, so no fault leaves anything behind for the next, and each has a command
//! that repeats it.
//!
//! A *step* is one request between two nodes, such as an SQL statement or an HTTP call. A *way* is how it
//! fails: for example, the request is lost, or its reply is. Each run yields a [`Row`]. The row *holds* if
//! the fault has hit the intended request, and the command and all checks have passed anyway. What the fault
//! has done is read from its *facts*: the JSON records, one for each request, in the evidence of its repair.
//!
//! # How a request is found again
//!
//! Take the second COMMIT from `web` to `db`, which is request 17 of the run without faults.
//!
//! * In the simulator, runs are *exact*: they are equal up to the first failure. The fault names the request
//!   by its place in the run, `17:request:lose`, and its fact has the number 17.
//! * Elsewhere, other requests may come in between. The fault selects by content,
//!   `request:lose:links=web/db:port=5432:command=COMMIT:nth=2`. It counts only the requests that it selects,
//!   so its fact has the number 2.
//!
//! The first number is a step's `place_in_run`. Its `number_in_facts` is whichever of the two applies.

mod failures;
mod requests;
mod results;
mod runs;

pub use failures::{failures, single_failures};
pub use requests::{LeftOut, Step};
pub use results::publish;
pub use runs::Runner;

use cluster::{HarnessError, Roles};
use runner::check::promises::{Promises, Standing};
use runner::check::rules::live::time_for_retries;
use runner::report::count::counted;
use runs::Ended;
use serde::Serialize;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// The time limit of a simulated run. It can be generous, because a run ends as soon as its command does.
pub const TIME_LIMIT: Duration = Duration::from_mins(10);

/// The default ways in which a request fails.
pub const WAYS: &str = "request:lose,request:lose-reply,request:status";

/// The statement of the only promise.
pub const PROMISE: &str = "any one request may fail";

/// The runs of one command.
pub struct Steps<'s> {
    pub runner: Runner,
    pub roles: Roles,
    pub stop: &'s AtomicBool,
}

/// A request, and the way in which it fails.
#[derive(Clone, Copy)]
pub struct Failure<'f> {
    pub step: &'f Step,
    /// The fault, such as `request:lose`.
    pub way: &'f str,
}

impl Failure<'_> {
    /// Returns the way as a row shows it, such as `lose`.
    pub fn short_way(&self) -> &str {
        self.way.trim_start_matches("request:")
    }

    /// Returns it as a value of `--step`.
    fn as_step(&self) -> String {
        format!("{}:{}", self.step.place_in_run, self.way)
    }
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
    /// The run directory; `None` if it was deleted because the failure was harmless.
    pub run: Option<PathBuf>,
    pub reproduce: String,
    /// In the simulator, the requests that have followed the failure.
    #[serde(skip)]
    pub later_steps: Vec<Step>,
    /// The requests after the failure that are left out.
    #[serde(skip)]
    pub later_left_out: Vec<LeftOut>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase", tag = "result", content = "why")]
pub enum Finding {
    /// The command and all checks have passed.
    Holds,
    /// The command has failed in this outage, and has passed when it was repeated. All checks have passed.
    Excused(String),
    /// These rules are violated.
    Breaks(Vec<String>),
    /// The run decides nothing, for this reason.
    Unknown(String),
    /// The request has no reply that could fail, for this reason.
    Skipped(String),
}

impl Steps<'_> {
    /// Runs the command without faults, and returns its requests between nodes: those to try, and those that
    /// are left out.
    ///
    /// # Errors
    /// If it does not pass, or causes no such request.
    pub fn learn(&self) -> Result<(Vec<Step>, Vec<LeftOut>), HarnessError> {
        let ended = self.runner.run(&self.runner.fault(&[]), self.stop)?;
        let (steps, left_out) = self.steps_after(&ended, 0);
        let Ended { finding, run, .. } = ended;

        let why = match finding {
            Finding::Breaks(rules) => format!("it breaks this without any fault: {}", rules.join("; ")),
            _ if steps.is_empty() => "no node has sent a request to another one while it ran".to_owned(),
            Finding::Unknown(why) | Finding::Skipped(why) => why,
            Finding::Excused(outage) => format!("it fails without any fault, after {outage}"),
            Finding::Holds => {
                let _kept = fs::remove_dir_all(&run);
                return Ok((steps, left_out));
            }
        };
        let advice = format!("Its output is in {}.", run.join(runs::OUTPUT_FILE).display());
        Err(HarnessError::new("list the requests of the command", why).advise(advice))
    }

    /// Returns the steps among the listed requests after the one at this place in the run.
    fn steps_after(&self, ended: &Ended, place_in_run: u32) -> (Vec<Step>, Vec<LeftOut>) {
        let later: Vec<_> = ended
            .listed
            .iter()
            .filter(|fact| fact["number"].as_u64() > Some(place_in_run.into()))
            .cloned()
            .collect();
        let (mut steps, mut left_out) = requests::steps(&later, &self.roles);
        left_out.extend(LeftOut::unlisted(ended.listed.len() + ended.hits.len(), ended.count));

        if self.runner.is_exact() {
            for step in &mut steps {
                step.number_in_facts = step.place_in_run as usize;
            }
        }
        (steps, left_out)
    }

    /// Runs the command with a failure, perhaps after an earlier one. The row is about the last failure.
    ///
    /// # Errors
    /// If the cluster cannot be started, or the search is stopped.
    pub fn try_out(&self, earlier: Option<Failure<'_>>, failure: Failure<'_>) -> Result<Row, HarnessError> {
        let Failure { step, way } = failure;
        let failures: Vec<_> = earlier.into_iter().chain([failure]).collect();
        let fault = self.runner.fault(&failures);
        let ended = self.runner.run(&fault, self.stop)?;
        let (later_steps, later_left_out) = self.steps_after(&ended, step.place_in_run);
        let Ended { finding, run, mut hits, spared, listed, .. } = ended;
        if self.runner.is_exact() {
            // The earlier failure has a hit, too.
            hits.retain(|hit| step.is_subject_of(hit));
        }

        // The request was sent, but the fault has neither hit nor spared it: it still waited for the reply.
        // That cannot explain a miss of `request:twice`, which does not act on the reply.
        let is_unanswered =
            hits.is_empty() && spared.is_empty() && listed.iter().any(|fact| step.is_subject_of(fact));
        let result = match finding {
            Finding::Holds if is_unanswered && !repeats_request(way) => {
                Finding::Skipped("it gets no reply while the command runs".to_owned())
            }
            finding => finding_of_step(step, finding, &hits, &spared),
        };
        let is_deleted = result.is_harmless() && fs::remove_dir_all(&run).is_ok();

        let request = match earlier {
            Some(first) => format!("{}, {}; then {}", first.step.name, first.short_way(), step.name),
            None => step.name.clone(),
        };
        Ok(Row {
            request,
            way: failure.short_way().to_owned(),
            reproduce: self.runner.command(&fault),
            fault,
            result,
            run: if is_deleted { None } else { Some(run) },
            later_steps,
            later_left_out,
        })
    }
}

impl Finding {
    /// Returns the finding as a row shows it.
    pub fn text(&self) -> String {
        match self {
            Finding::Holds => "valid".to_owned(),
            Finding::Excused(outage) => format!("valid, after an outage: {outage}"),
            Finding::Breaks(rules) => format!("INVALID: {}", rules.join("; ")),
            Finding::Unknown(why) => format!("not tested: {why}"),
            Finding::Skipped(why) => format!("left out: {why}"),
        }
    }

    /// Returns whether the request has failed without harm, or cannot fail in this way.
    pub fn is_harmless(&self) -> bool {
        matches!(self, Finding::Holds | Finding::Excused(_) | Finding::Skipped(_))
    }
}

/// Returns the [`PROMISE`] with the standing that the rows give it, and the requests that are left out.
pub fn promises(rows: &[Row], left_out: &[LeftOut], is_simulated: bool) -> Promises {
    let broken = rows.iter().filter(|row| matches!(row.result, Finding::Breaks(_))).count();
    let held = rows.iter().filter(|row| row.result == Finding::Holds).count();
    let excused = rows.iter().filter(|row| matches!(row.result, Finding::Excused(_))).count();
    let unknown = rows.iter().filter(|row| !row.result.is_harmless()).count();
    let untried: usize =
        left_out.iter().filter(|requests| !requests.is_repetition).map(|requests| requests.count).sum();

    let standing = if broken > 0 {
        Standing::Violated(format!("{} a rule", counted(broken, "row breaks", "rows break")))
    } else if unknown > 0 {
        Standing::NotTested(format!(
            "{}; each says why",
            counted(unknown, "row is unknown", "rows are unknown")
        ))
    } else if untried > 0 {
        let requests = counted(untried, "request was", "requests were");
        Standing::NotTested(format!("{requests} left out; choose a shorter test"))
    } else if held + excused == 0 {
        Standing::NotTested("no request could be failed; choose other ways with --nemesis".to_owned())
    } else {
        let seconds = time_for_retries(is_simulated).as_secs();
        let repeated = match excused {
            0 => String::new(),
            _ => format!("; in {excused} of them it has met an outage first"),
        };
        Standing::Held(format!(
            "in {}, the command has passed, and so have any checks {seconds} s later{repeated}",
            counted(held + excused, "run", "runs")
        ))
    };
    let mut promises = Promises::default();
    promises.add(PROMISE, standing);
    for LeftOut { name, count, why, .. } in left_out {
        promises.leave_out(format!("{name} ({})", counted(*count, "request", "requests")), why);
    }
    promises
}

/// Returns what a run shows about a step. The step holds only if the fault has certainly affected its
/// request. `hits` and `spared` are the facts about the requests that the fault has hit and has left alone.
fn finding_of_step(step: &Step, of_run: Finding, hits: &[Value], spared: &[Value]) -> Finding {
    let spared = spared.iter().find(|fact| fact["number"] == step.number_in_facts);

    match (of_run, hits.first(), spared) {
        (breaks @ Finding::Breaks(_), Some(_), _) => breaks,
        (Finding::Breaks(rules), None, _) => {
            Finding::Unknown(format!("the fault has hit nothing, and yet this breaks: {}", rules.join("; ")))
        }
        (_, _, Some(fact)) => Finding::Skipped(text(&fact["why"])),
        (_, None, None) => {
            Finding::Unknown("the request was not sent this time, or has got no reply".to_owned())
        }
        (_, Some(hit), None) if !step.is_subject_of(hit) => {
            Finding::Unknown("another request was hit this time".to_owned())
        }
        (_, Some(hit), None) if !hit["doubt"].is_null() => {
            Finding::Unknown(format!("the fault is doubtful: {}", text(&hit["doubt"])))
        }
        (of_run, Some(_), None) => of_run,
    }
}

/// Returns whether a way is `request:twice`, which delivers an HTTP request a second time.
fn repeats_request(way: &str) -> bool {
    way.contains("twice")
}

/// Returns the text of a JSON string; for any other value, an empty one.
fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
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
