//! `tribunal steps`: one fault at each step of a test.

use super::args::TestArgs;
use super::exit::Exit;
use super::terminal::{self, signals};
use crate::explore::steps::{Finding, LeftOut, Row, Step, Steps, WAYS};
use crate::report::count::counted;
use crate::spec::faults::registry;
use crate::spec::{Faults, setup};
use cluster::{HarnessError, Roles};
use serde_json::json;

/// Prints a row for each request and way of failing. Returns `Exit::Invalid` if one breaks a rule.
pub fn steps(args: TestArgs) -> Exit {
    terminal::start_logging();
    let command = args.command.clone();
    let (ways, roles) = match ways_and_roles(args) {
        Ok(found) => found,
        Err(error) => return terminal::fail(&error, Exit::Usage),
    };

    let explored = signals::stop_flag().and_then(|stop| {
        let options = options_of_up(std::env::args().skip(2));
        explore(&Steps { options, command, roles, stop: &stop }, &ways)
    });
    match explored {
        Ok((rows, left_out)) => conclude(&rows, &left_out),
        Err(error) => terminal::fail(&error, signals::exit_after_error()),
    }
}

/// Returns the ways in which requests are to fail, and the roles of the system.
fn ways_and_roles(args: TestArgs) -> Result<(Vec<String>, Roles), HarnessError> {
    let (spec, _) = super::test::spec_of(TestArgs { command: Vec::new(), ..args })?;
    let refused = |why: String| HarnessError::new("use these ways of failing", why);
    let list = match &spec.faults {
        Faults::Default => WAYS,
        Faults::List(list) => list,
        _ => return Err(refused("name them with --nemesis".to_owned())),
    };

    let system = setup::system(&spec)?;
    for way in list.split(',') {
        let requests = registry(&system).parse(way).map_err(|error| refused(error.to_string()))?;
        if requests.iter().any(|it| it.intent.kind.name() != "request" || it.intent.variant.is_none()) {
            return Err(refused(format!(
                "{way} is no variant of `request`; use such faults as request:lose-reply"
            )));
        }
    }
    Ok((list.split(',').map(|way| way.trim().to_owned()).collect(), system.application().roles.clone()))
}

/// Returns the words that the user has typed before the command, without those that are for `steps` itself.
fn options_of_up(words: impl Iterator<Item = String>) -> Vec<String> {
    let (mut words, mut options) = (words.take_while(|word| word != "--"), Vec::new());
    while let Some(word) = words.next() {
        match &*word {
            "--nemesis" => drop(words.next()),
            "--json" => {}
            _ if word.starts_with("--nemesis=") => {}
            _ => options.push(word),
        }
    }
    options
}

fn explore(steps: &Steps<'_>, ways: &[String]) -> Result<(Vec<Row>, Vec<LeftOut>), HarnessError> {
    let (requests, mut left_out) = steps.learn()?;
    let applies = |step: &Step, way: &str| {
        step.is_http() || !["status", "twice"].iter().any(|of_http| way.contains(of_http))
    };
    let pairs = requests.iter().flat_map(|step| ways.iter().map(move |way| (step, way)));
    let pairs = Vec::from_iter(pairs.filter(|(step, way)| applies(step, way)));

    let more: usize = left_out.iter().map(|it| it.count).sum();
    let more = if more > 0 { format!(", and {more} more that are left out") } else { String::new() };
    left_out.extend(requests.iter().filter(|step| !ways.iter().any(|way| applies(step, way))).map(|step| {
        LeftOut {
            name: step.name.clone(),
            count: 1,
            why: "these ways of failing need plain HTTP".to_owned(),
            is_repetition: false,
        }
    }));
    let (count, runs) = (counted(requests.len(), "request", "requests"), counted(pairs.len(), "run", "runs"));
    terminal::print(&format!("{count} between nodes{more}; {runs}\n\n"));

    let width = requests.iter().map(|step| step.name.chars().count()).max().unwrap_or(0);
    let way_width = ways.iter().map(|way| way.trim_start_matches("request:").len()).max().unwrap_or(0);
    let try_out = |(step, way): (&Step, &String)| {
        let row = steps.try_out(step, way)?;
        let result = match &row.result {
            Finding::Holds => "holds".to_owned(),
            Finding::Breaks(rules) => format!("BREAKS: {}", rules.join("; ")),
            Finding::Unknown(why) => format!("unknown: {why}"),
            Finding::Skipped(why) => format!("skipped: {why}"),
        };
        terminal::print(&format!("{:width$}  {:way_width$}  {result}\n", row.request, row.way));
        terminal::data(|| json!(row));
        Ok(row)
    };
    Ok((pairs.into_iter().map(try_out).collect::<Result<_, _>>()?, left_out))
}

/// Prints what was left out, how to repeat each failure, and the verdict.
fn conclude(rows: &[Row], left_out: &[LeftOut]) -> Exit {
    for (place, requests @ LeftOut { name, count, why, .. }) in left_out.iter().enumerate() {
        let (gap, count) = (if place == 0 { "\n" } else { "" }, counted(*count, "request", "requests"));
        terminal::print(&format!("{gap}left out:  {name} ({count}): {why}\n"));
        terminal::data(|| json!(requests));
    }

    let broken = Vec::from_iter(rows.iter().filter(|row| matches!(row.result, Finding::Breaks(_))));
    for Row { request, way, reproduce, run, .. } in &broken {
        let stored = run.as_ref().map(|run| format!("  stored in:  {}\n", run.display())).unwrap_or_default();
        terminal::print(&format!("\n{request}, {way}\n  reproduce:  {reproduce}\n{stored}"));
    }

    let is_complete =
        rows.iter().all(|row| row.result.is_harmless()) && left_out.iter().all(|it| it.is_repetition);
    let (verdict, exit) = match rows.iter().any(|row| row.result == Finding::Holds) {
        _ if !broken.is_empty() => ("INVALID", Exit::Invalid),
        true if is_complete => ("VALID", Exit::Valid),
        _ => ("UNKNOWN", Exit::Unknown),
    };
    terminal::print(&format!("\n{verdict}\n"));
    exit
}
