//! Shows a list of promises as lines of text, as JUnit test cases, and as an HTML table.

use super::junit::{Case, Outcome};
use crate::check::promises::{LEFT_OUT, LeftOut, Promise, Promises, Standing};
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
