//! `tribunal test --scenario classic`: runs all classic scenarios, and prints the result of each.

use super::args::{TargetName, TestArgs};
use super::exit::Exit;
use super::terminal::{self, Terminal, github, signals};
use super::{junit, test};
use checkers::Verdict;
use cluster::HarnessError;
use explore::classics::{self, Classics, ScenarioResult, Status};
use runner::check::promises::LeftOut;
use runner::spec::scenario::classics::ALL;
use runner::spec::{compose, setup};
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Returns whether the arguments of a test stand for all classic scenarios.
pub fn are_requested(args: &TestArgs) -> bool {
    args.scenario.as_ref().is_some_and(|file| file.as_os_str() == classics::ALL && !file.is_file())
}

/// Runs the classic scenarios that apply to a test, and returns the exit code for all of them.
pub fn run(args: TestArgs) -> Result<Exit, HarnessError> {
    let quiet = args.quiet;
    let (spec, auto_reason) = test::spec_of(preferring_simulator(TestArgs { scenario: None, ..args }))?;
    if let Some(why) = auto_reason {
        terminal::warn(&format!("--on auto chose local: {why}"));
    }
    let subject = format!("{} on {}", spec.system, spec.on.name());
    let store = spec.store.clone();
    let scenarios = Classics::prepare(spec)?;
    if !quiet {
        terminal::print(&format!("classic scenarios of {subject}, from seed {}\n", scenarios.seed));
    }

    let results = scenarios.run(&*signals::stop_flag()?, &Terminal, |result| {
        let is_shown = match result.status {
            Status::Passed => !quiet,
            Status::Failed | Status::NotTested => true,
            Status::LeftOut => false,
        };
        if is_shown {
            terminal::print(&lines(result));
        }
        terminal::data(|| json!(result));
    })?;

    let verdict = classics::promises_of(&results).verdict();
    let written = scenarios.write_junit(&results);
    if !quiet || verdict != Verdict::Valid {
        terminal::print(&summary(&results));
    }
    annotate(&results);

    // An anomaly decides the exit code even if the results cannot be written.
    let published = match written {
        Ok(file) => junit::publish(&store, junit::TEST, &file),
        Err(error) => terminal::fail(&error, Exit::Harness),
    };
    Ok(Exit::from(verdict).max(published))
}

/// Chooses the simulator if the target is open and the system can run there.
fn preferring_simulator(args: TestArgs) -> TestArgs {
    if args.on != TargetName::Auto || compose::is_project(&args.system) {
        return args;
    }
    let simulated = TestArgs { on: TargetName::Sim, ..args.clone() };
    if simulated.spec().is_ok_and(|spec| setup::system(&spec).is_ok()) { simulated } else { args }
}

fn label(status: Status) -> &'static str {
    match status {
        Status::Passed => "valid",
        Status::Failed => "INVALID",
        Status::NotTested => "not tested",
        Status::LeftOut => "left out",
    }
}

/// Returns the line of a scenario, and below it where to look if it has not passed.
fn lines(result: &ScenarioResult) -> String {
    let width = ALL.iter().map(|classic| classic.name.len()).max().unwrap_or(0);
    let reason = result.reason.as_deref().and_then(|reason| reason.lines().next()).unwrap_or_default();
    let line = format!("{:10}  {:width$}  {reason}", label(result.status), result.scenario);
    let mut text = format!("{}\n", line.trim_end());
    for detail in result.details() {
        let _ = writeln!(text, "{:14}{detail}", "");
    }
    text
}

/// Returns all that is left out, by its reasons, and the verdict with the counts.
fn summary(results: &[ScenarioResult]) -> String {
    let promises = classics::promises_of(results);
    let mut left_out: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for LeftOut { what, why } in promises.left_out() {
        left_out.entry(why).or_default().push(what);
    }
    let mut text = String::new();
    for (why, names) in left_out {
        let _ = writeln!(text, "{:10}  {}: {why}", label(Status::LeftOut), names.join(", "));
    }

    let counts = [Status::Passed, Status::Failed, Status::NotTested, Status::LeftOut]
        .map(|status| format!("{} {}", classics::count(results, status), label(status).to_lowercase()));
    let verdict = promises.verdict().to_string().to_uppercase();
    format!("{text}\n{verdict}: {}\n", counts.join(", "))
}

/// Publishes the results in GitHub Actions.
fn annotate(results: &[ScenarioResult]) {
    let mut groups = Vec::new();
    let mut page = String::new();
    for result in results {
        let exit = match result.status {
            Status::Failed => Exit::Invalid,
            Status::NotTested => Exit::Unknown,
            Status::Passed | Status::LeftOut => continue,
        };
        groups.push((format!("{}  {}", label(result.status), result.scenario), exit, lines(result)));
        page.push_str(&lines(result));
    }
    github::publish_groups(groups.into_iter(), &(page + &summary(results)));
}
