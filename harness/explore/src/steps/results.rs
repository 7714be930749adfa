//! Writes the promises of `steps` as a JUnit file and as a page.

use super::Row;
use checkers::markup::escaped;
use cluster::HarnessError;
use runner::check::promises::Promises;
use runner::report::junit::{self, Outcome, Suite};
use runner::report::{markup, promises, results};
use runner::spec::secrets;
use runner::store::result_folder::{ResultFolder, STEPS};
use std::path::Path;

/// The name of the JUnit suite.
const SUITE: &str = "steps";

/// Writes the files of [`STEPS`] into `store`. They also explain each row that breaks a rule or is unknown.
///
/// # Errors
/// If a file cannot be written.
pub fn publish(list: &Promises, rows: &[Row], store: &Path) -> Result<(), HarnessError> {
    let shown: Vec<&Row> = rows.iter().filter(|row| !row.result.is_harmless()).collect();
    let files = [junit_file(list, &shown), page(list, &shown, store)];
    ResultFolder::create(store, STEPS)?.publish(&files)
}

fn junit_file(list: &Promises, rows: &[&Row]) -> String {
    let explanations: Vec<String> = rows.iter().copied().map(explanation).collect();
    let mut cases = promises::cases(SUITE, list);
    for case in &mut cases {
        if let Outcome::Failure { details, .. } | Outcome::Error { details, .. } = &mut case.outcome {
            *details = Some(explanations.join("\n\n"));
        }
    }
    junit::document(&[Suite { name: SUITE.to_owned(), seconds: None, cases }])
}

fn page(list: &Promises, rows: &[&Row], store: &Path) -> String {
    let mut body = format!("<p>{}</p>\n{}", crate::verdict_line(list), promises::table(list));
    for row in rows {
        body += &format!("<pre>{}</pre>\n", escaped(&explanation(row)));
        if let Some(run) = &row.run {
            let report = run.strip_prefix(store).unwrap_or(run).join(results::PAGE);
            let address = markup::address(&report.display().to_string());
            body += &format!("<p><a href=\"{address}\">The run of this row</a></p>\n");
        }
    }
    markup::framed("One fault at each step", &body)
}

/// Returns a row with the command that repeats it. Secrets are masked here, because one that is quoted for
/// the shell and then escaped for the page would not be recognised any more.
fn explanation(row: &Row) -> String {
    let Row { request, way, result, reproduce, .. } = row;
    secrets::known().masked(&format!("{request}, {way}: {}\n{reproduce}", result.text()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::{Finding, LeftOut};

    #[test]
    fn the_files_have_the_promise_the_broken_row_and_what_is_left_out() {
        let directory = tempfile::tempdir().unwrap();
        let store = directory.path();
        let rows = [Row {
            request: "POST /<id>".to_owned(),
            fault: String::new(),
            way: "lose".to_owned(),
            result: Finding::Breaks(vec!["a rule".to_owned()]),
            run: Some(store.join("bank/1")),
            reproduce: "tribunal test bank.toml".to_owned(),
            later_steps: Vec::new(),
            later_left_out: Vec::new(),
        }];
        let left_out =
            LeftOut { name: "GET /".to_owned(), count: 2, why: "repeated".to_owned(), is_repetition: true };
        publish(&crate::steps::promises(&rows, &[left_out], true), &rows, store).unwrap();

        let junit = std::fs::read_to_string(store.join("steps.xml")).unwrap();
        let page = std::fs::read_to_string(store.join("steps.html")).unwrap();
        let row = "POST /&lt;id&gt;, lose: INVALID: a rule\ntribunal test bank.toml";
        for text in ["any one request may fail", "GET / (2 requests)", row] {
            assert!(junit.contains(text) && page.contains(text), "{text}: {junit}");
        }
        assert!(junit.contains(r#"tests="2" failures="1" errors="0""#), "{junit}");
        assert!(page.contains(r#"<a href="bank/1/report.html">"#));
        assert_eq!(ResultFolder::all(store).unwrap().len(), 1);
    }
}
