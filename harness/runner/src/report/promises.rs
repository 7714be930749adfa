//! Shows a list of promises as lines of text, as JUnit test cases, and as an HTML table.

use super::junit::{Case, Outcome};
use super::text::checker_name;
use crate::check::analyze::Analysis;
use crate::check::promises::{LEFT_OUT, LeftOut, OF_FAULT, OF_STEP, Promise, Promises, Standing};
use checkers::Verdict;
use checkers::markup::escaped;
use std::fmt::Write;

/// Returns a line for each promise, and for all that is left out.
pub fn text(promises: &Promises) -> String {
    let mut text = String::new();
    for (label, line) in promises.lines() {
        let _ = writeln!(text, "{:12}{line}", format!("{label}:"));
    }
    text
}

/// Returns the promises of a run in few lines. The promises of checkers are only named, because each checker
/// has its own line, and that of `scenario` stands for its steps. A violation is all that is shown.
pub(super) fn of_run(analysis: &Analysis) -> String {
    let mut held = Vec::new();
    let mut violated = Vec::new();
    let mut undecided = Vec::new();
    let mut untested: Vec<(Vec<&str>, &str)> = Vec::new();
    for Promise { statement, standing } in analysis.promises.iter() {
        let checker = analysis.reports.iter().find(|report| report.checker == *statement).map(checker_name);
        match (checker, standing) {
            (Some(name), Standing::Held(_)) => held.push(name),
            (Some(name), Standing::Violated(_)) => violated.push(name),
            (Some(name), Standing::NotTested(_)) => undecided.push(name),
            (None, Standing::NotTested(why)) if !statement.starts_with(OF_STEP) => {
                match untested.iter_mut().find(|(_, other)| other == why) {
                    Some((statements, _)) => {
                        let follows_fault = statements.iter().any(|other| other.starts_with(OF_FAULT));
                        let kind = if follows_fault { statement.strip_prefix(OF_FAULT) } else { None };
                        statements.push(kind.unwrap_or(statement));
                    }
                    None => untested.push((vec![statement], why)),
                }
            }
            (None, Standing::Held(_))
                if !statement.starts_with(OF_STEP) && !statement.starts_with(OF_FAULT) =>
            {
                held.push(statement.clone());
            }
            (None, _) => {}
        }
    }
    if analysis.verdict == Verdict::Invalid {
        return format!("invalid:    {}\n", violated.join(", "));
    }

    let tolerated = tolerated_faults(analysis);
    if !tolerated.is_empty() {
        held.push(format!("{OF_FAULT}{}", tolerated.join(", ")));
    }
    let mut text = String::new();
    if !held.is_empty() {
        let _ = writeln!(text, "valid:      {}", held.join(", "));
    }
    if !undecided.is_empty() {
        let _ = writeln!(text, "not tested: {}: see above", undecided.join(", "));
    }
    for (statements, why) in untested {
        let _ = writeln!(text, "not tested: {}: {why}", statements.join(", "));
    }
    for LeftOut { what, why } in analysis.promises.left_out() {
        let _ = writeln!(text, "left out:   {what}: {why}");
    }
    text
}

/// Returns the kinds of faults whose promises have held in a run.
pub(super) fn tolerated_faults(analysis: &Analysis) -> Vec<&str> {
    let mut kinds = Vec::new();
    for Promise { statement, standing } in analysis.promises.iter() {
        let is_of_checker = analysis.reports.iter().any(|report| report.checker == *statement);
        if !is_of_checker && matches!(standing, Standing::Held(_)) {
            kinds.extend(statement.strip_prefix(OF_FAULT));
        }
    }
    kinds
}

/// Returns a test case for each promise, and a skipped one for all that is left out.
pub fn cases(classname: &str, promises: &Promises) -> Vec<Case> {
    let mut cases = Vec::new();
    for Promise { statement, standing } in promises.iter() {
        let message = standing.reason().to_owned();
        let (outcome, output) = match standing {
            Standing::Held(_) => (Outcome::Passed, Some(message)),
            Standing::Violated(_) => (Outcome::Failure { message, details: None }, None),
            // A CI system would count a skipped case as a pass.
            Standing::NotTested(_) => (Outcome::Error { message, details: None }, None),
        };
        cases.push(Case { output, ..Case::new(classname, statement, outcome) });
    }
    for LeftOut { what, why } in promises.left_out() {
        cases.push(Case::new(classname, what, Outcome::Skipped { message: why.clone() }));
    }
    cases
}

/// Returns a table with a row for each promise, and for all that is left out. Its texts are escaped.
pub fn table(promises: &Promises) -> String {
    let mut rows = String::new();
    for Promise { statement, standing } in promises.iter() {
        let label = format!(r#"<span class="verdict {}">{}</span>"#, standing.verdict(), standing.label());
        rows += &row(&label, statement, standing.reason());
    }
    for LeftOut { what, why } in promises.left_out() {
        rows += &row(LEFT_OUT, what, why);
    }
    format!("<table class=\"promises\">\n{rows}</table>\n")
}

/// Returns a row of the table. `label` is HTML.
fn row(label: &str, statement: &str, reason: &str) -> String {
    format!("<tr><td>{label}</td><td>{}</td><td>{}</td></tr>\n", escaped(statement), escaped(reason))
}
