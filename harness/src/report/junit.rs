//! Results in JUnit's XML format, which CI systems display: a suite for each history, a test case for each
//! checker.

use crate::check::analyze::Analysis;
use crate::report::markup::escaped;
use checkers::{Report, Verdict};
use cluster::HarnessError;
use std::fmt::Write;

/// The last line of a document.
const END: &str = "</testsuites>\n";

/// Returns the JUnit document (XML) for the results of some histories, each with its name.
pub fn document(results: &[(String, &Analysis)]) -> String {
    let mut page =
        String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites name=\"tribunal\">\n");
    for (name, analysis) in results {
        let count =
            |verdict| analysis.reports.iter().filter(|report: &&Report| report.verdict == verdict).count();
        let _ = writeln!(
            page,
            "  <testsuite name=\"{}\" tests=\"{}\" failures=\"{}\" errors=\"{}\" time=\"{:.3}\">",
            escaped(name),
            analysis.reports.len(),
            count(Verdict::Invalid),
            count(Verdict::Unknown),
            analysis.numbers.seconds,
        );
        for report in analysis.reports.iter() {
            push_case(&mut page, name, report);
        }
        page.push_str("  </testsuite>\n");
    }
    page + END
}

/// Returns the document for a run in which the harness failed: a test case for the error, after those of the
/// checkers.
pub fn with_error(name: &str, analysis: Option<&Analysis>, error: &HarnessError) -> String {
    let checked = document(analysis.map(|analysis| (name.to_owned(), analysis)).as_slice());
    let name = escaped(name);
    let text = escaped(&error.to_string());
    format!(
        "{}  <testsuite name=\"{name}\" tests=\"1\" failures=\"0\" errors=\"1\">\n    \
         <testcase classname=\"{name}\" name=\"harness\">\n      <error message=\"{}\">{text}</error>\n    \
         </testcase>\n  </testsuite>\n{END}",
        checked.trim_end_matches(END),
        text.lines().next().unwrap_or_default(),
    )
}

/// Adds a checker. A checker that could not decide is an error, so that it never counts as passed.
fn push_case(page: &mut String, suite: &str, report: &Report) {
    let checker = escaped(&report.checker);
    let summary = escaped(&report.summary);
    let _ = write!(page, "    <testcase classname=\"{}\" name=\"{checker}\"", escaped(suite));
    let text: Vec<String> = report
        .anomalies
        .iter()
        .map(|anomaly| {
            let key = anomaly.key.map(|key| format!(" on {key}")).unwrap_or_default();
            format!("{}{key}\n{}", anomaly.name, anomaly.story)
        })
        .collect();
    let text = escaped(&text.join("\n\n"));
    let _ = match report.verdict {
        Verdict::Valid => writeln!(page, "/>"),
        Verdict::Invalid => {
            writeln!(page, ">\n      <failure message=\"{summary}\">{text}</failure>\n    </testcase>")
        }
        Verdict::Unknown => writeln!(page, ">\n      <error message=\"{summary}\"/>\n    </testcase>"),
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::analyze::{self, CheckSpec};
    use history::text;
    use std::time::Duration;

    #[test]
    fn each_checker_is_a_test_case_and_unknown_is_an_error() {
        let history = text::parse("A:wx1[0,1]; B:wx2[2,3]; C:rx1[4,5]").unwrap();
        let spec = CheckSpec { check_coverage: true, ..CheckSpec::for_plain_history() };
        let analysis =
            analyze::analyze_history(&history, &spec, Duration::from_secs(9), analyze::DEFAULT_MEMORY_LIMIT)
                .unwrap();
        let document = document(&[("a \"b\" <c>\u{1}".to_owned(), &analysis)]);
        for part in [
            "name=\"a &quot;b&quot; &lt;c&gt;\u{fffd}\"",
            "failures=\"1\" errors=\"2\"",
            "<failure message=\"stale read",
            "stale read on k0\n",
            "<error message=\"",
            "name=\"deaths\"/>",
        ] {
            assert!(document.contains(part), "{part}: {document}");
        }
    }
}
