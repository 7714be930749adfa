//! `tribunal steps`: one fault at each step of a test.

use super::args::TestArgs;
use super::exit::Exit;
use super::terminal::{self, signals};
use crate::explore::steps::{self, Finding, LeftOut, Row, Runner, Step, Steps, WAYS};
use crate::report::count::counted;
use crate::spec::faults::registry;
use crate::spec::secrets::Secrets;
use crate::spec::{Faults, TestSpec, setup};
use cluster::{HarnessError, Roles};
use rayon::prelude::*;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Prints a row for each request and way of failing. Returns `Exit::Invalid` if one breaks a rule.
pub fn steps(args: TestArgs, tries_pairs: bool) -> Exit {
    terminal::start_logging();
    let (ways, roles, runner) = match setting(args, tries_pairs) {
        Ok(found) => found,
        Err(error) => return terminal::fail(&error, Exit::Usage),
    };

    let is_simulated = runner.is_exact();
    let explored = signals::stop_flag()
        .and_then(|stop| explore(&Steps { runner, roles, stop: &stop }, &ways, tries_pairs));
    match explored {
        Ok((rows, left_out)) => conclude(&rows, &left_out, is_simulated),
        Err(error) => terminal::fail(&error, signals::exit_after_error()),
    }
}

/// Returns the ways in which requests are to fail, the roles of the system, and how the command is run.
fn setting(args: TestArgs, tries_pairs: bool) -> Result<(Vec<String>, Roles, Runner), HarnessError> {
    let command = args.command.clone();
    let (spec, _) = super::test::spec_of(TestArgs { command: Vec::new(), ..args })?;
    let refused = |why: String| HarnessError::new("use these ways of failing", why);
    let list = match &spec.faults {
        Faults::Default => WAYS,
        Faults::List(list) => list,
        _ => return Err(refused("name them with --nemesis".to_owned())),
    };

    let system = setup::system(&spec)?;
    let seed = if spec.on.clone().for_system(&system).properties().has_crash_points {
        Some(spec.seed.unwrap_or(1))
    } else {
        None
    };
    if tries_pairs && seed.is_none() {
        return Err(HarnessError::new("use --pairs", "it needs --on sim"));
    }
    for way in list.split(',') {
        let requests = registry(&system).parse(way).map_err(|error| refused(error.to_string()))?;
        if requests.iter().any(|it| it.intent.kind.name() != "request" || it.intent.variant.is_none()) {
            return Err(refused(format!(
                "{way} is no variant of `request`; use such faults as request:lose-reply"
            )));
        }
    }

    let ways = list.split(',').map(|way| way.trim().to_owned()).collect();
    let options = options_of_runs(std::env::args().skip(2), seed.is_some());
    let secrets = Secrets::of(&TestSpec { command: command.clone(), ..spec }, &system);
    Ok((ways, system.application().roles.clone(), Runner { options, command, seed, secrets }))
}

/// Returns the words that the user has typed before the command, without those that are for `steps` itself.
fn options_of_runs(words: impl Iterator<Item = String>, is_exact: bool) -> Vec<String> {
    let mut words = words.take_while(|word| word != "--");
    let mut options = Vec::new();
    while let Some(word) = words.next() {
        match &*word {
            "--nemesis" => drop(words.next()),
            "--json" | "--pairs" => {}
            "--seed" if is_exact => drop(words.next()),
            _ if is_exact && word.starts_with("--seed=") => {}
            _ if word.starts_with("--nemesis=") => {}
            _ => options.push(word),
        }
    }
    // The run ends with its command.
    if is_exact && !options.iter().any(|it| it.replace('_', "-").starts_with("--time-limit")) {
        options.push("--time-limit=10m".to_owned());
    }
    options
}

/// A request, and how it fails.
type Failure<'f> = (&'f Step, &'f str);

/// Returns the failures to try for these requests, and adds the others to `left_out`.
fn failures<'f>(
    requests: &'f [Step],
    ways: &'f [String],
    is_exact: bool,
    left_out: &mut Vec<LeftOut>,
) -> Vec<Failure<'f>> {
    let mut all: Vec<_> = requests
        .iter()
        .flat_map(|step| ways.iter().filter(|way| step.can_fail(way)).map(move |way| (step, &**way)))
        .collect();
    left_out.extend(requests.iter().filter(|step| !ways.iter().any(|way| step.can_fail(way))).map(|step| {
        LeftOut {
            name: step.name.clone(),
            count: 1,
            why: "these ways of failing need plain HTTP".to_owned(),
            is_repetition: false,
        }
    }));

    let is_lost = is_exact && ways.iter().any(|way| way == "request:lose");
    let count = all
        .extract_if(.., |(step, way)| is_lost && step.leaves_nothing && *way == "request:lose-reply")
        .count();
    if count > 0 {
        left_out.push(LeftOut {
            name: "lost replies of reads, and inside transactions".to_owned(),
            count,
            why: "no change remains, so they are the same as lost requests".to_owned(),
            is_repetition: true,
        });
    }
    all
}

fn explore(
    steps: &Steps<'_>,
    ways: &[String],
    tries_pairs: bool,
) -> Result<(Vec<Row>, Vec<LeftOut>), HarnessError> {
    let (requests, mut left_out) = steps.learn()?;
    let more: usize = left_out.iter().map(|it| it.count).sum();
    let more = if more > 0 { format!(", and {more} more that are left out") } else { String::new() };
    let single = failures(&requests, ways, steps.runner.is_exact(), &mut left_out);
    let count = counted(requests.len(), "request", "requests");
    let runs = counted(single.len(), "run", "runs");
    terminal::print(&format!("{count} between nodes{more}; {runs}\n\n"));

    let mut rows = try_all(steps, &single.iter().map(|it| (None, *it)).collect::<Vec<_>>())?;
    if tries_pairs {
        let mut pairs = Vec::new();
        let mut further = Vec::new();
        for (first, row) in single.iter().zip(&rows).filter(|(_, row)| row.result == Finding::Holds) {
            pairs.extend(
                failures(&row.later.0, ways, true, &mut further)
                    .into_iter()
                    .map(|second| (Some(*first), second)),
            );
            further.extend(row.later.1.iter().cloned());
        }
        left_out.extend(further.into_iter().filter(|it| !it.is_repetition));
        terminal::print(&format!("\n{}\n\n", counted(pairs.len(), "pair", "pairs")));
        rows.extend(try_all(steps, &pairs)?);
    }
    Ok((rows, left_out))
}

/// Tries failures, each perhaps after an earlier one, and prints their rows in order. Exact runs use all
/// processors.
fn try_all(steps: &Steps<'_>, all: &[(Option<Failure<'_>>, Failure<'_>)]) -> Result<Vec<Row>, HarnessError> {
    let width = all.iter().map(|(_, (step, _))| step.name.chars().count()).max().unwrap_or(0);
    let way_width =
        all.iter().map(|(_, (_, way))| way.trim_start_matches("request:").len()).max().unwrap_or(0);
    let rows = Mutex::new((Vec::new(), BTreeMap::new()));

    let try_out = |place: usize| {
        let (earlier, (step, way)) = all[place];
        let row = steps.try_out(earlier, step, way)?;
        let (printed, early) = &mut *rows.lock().unwrap_or_else(PoisonError::into_inner);
        early.insert(place, row);

        while let Some(row) = early.remove(&printed.len()) {
            let result = match &row.result {
                Finding::Holds => "holds".to_owned(),
                Finding::Breaks(rules) => format!("BREAKS: {}", rules.join("; ")),
                Finding::Unknown(why) => format!("unknown: {why}"),
                Finding::Skipped(why) => format!("skipped: {why}"),
            };
            terminal::print(&format!("{:width$}  {:way_width$}  {result}\n", row.request, row.way));
            terminal::data(|| json!(row));
            printed.push(row);
        }
        Ok::<(), HarnessError>(())
    };
    if steps.runner.is_exact() {
        (0..all.len()).par_bridge().try_for_each(try_out)
    } else {
        (0..all.len()).try_for_each(try_out)
    }?;
    Ok(rows.into_inner().unwrap_or_else(PoisonError::into_inner).0)
}

/// Prints what was left out, how to repeat each failure, and the verdict.
fn conclude(rows: &[Row], left_out: &[LeftOut], is_simulated: bool) -> Exit {
    for (place, requests @ LeftOut { name, count, why, .. }) in left_out.iter().enumerate() {
        let gap = if place == 0 { "\n" } else { "" };
        let count = counted(*count, "request", "requests");
        terminal::print(&format!("{gap}left out:  {name} ({count}): {why}\n"));
        terminal::data(|| json!(requests));
    }

    let broken: Vec<_> = rows.iter().filter(|row| matches!(row.result, Finding::Breaks(_))).collect();
    for Row { request, way, reproduce, run, .. } in &broken {
        let stored = run.as_ref().map(|run| format!("  stored in:  {}\n", run.display())).unwrap_or_default();
        terminal::print(&format!("\n{request}, {way}\n  reproduce:  {reproduce}\n{stored}"));
    }

    if !broken.is_empty() {
        terminal::print("\nINVALID\n");
        return Exit::Invalid;
    }

    let claims = steps::claims(rows, left_out, is_simulated);
    terminal::print("\n");
    for (label, text) in claims.lines() {
        terminal::print(&format!("{:11}{text}\n", format!("{label}:")));
    }
    terminal::print(&format!("\n{}\n", claims.verdict().to_string().to_uppercase()));
    Exit::from(claims.verdict())
}
