//! Results where GitHub Actions shows them: an annotation, and a summary of the step.
//!
//! GitHub reads commands from standard output (`::error title=…::text`) and a file in Markdown that it names
//! in `GITHUB_STEP_SUMMARY`.

use crate::cli::exit::Exit;
use crate::cli::terminal;
use crate::cli::terminal::escape;
use checkers::{Report, Verdict};
use cluster::HarnessError;
use runner::check::analyze::Analysis;
use runner::check::promises::{LEFT_OUT, LeftOut, Promise};
use std::env;
use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::io::Write as _;

/// Shows the result of the run `name` in GitHub Actions, if this program runs there: in the summary of the
/// step, and as an annotation unless the verdict is valid. `reproduce` is the command that repeats the run;
/// `None` leaves it out.
pub fn publish(name: &str, analysis: &Analysis, reproduce: Option<&str>) {
    if is_in_github_actions() {
        terminal::print_unescaped(&annotation(name, analysis));
        append(&summary(name, analysis, reproduce));
    }
}

/// Shows the results of many runs in GitHub Actions, if this program runs there: an annotation for each group
/// of equal anomalies (its name, its exit code, and its text), and the plain text `page` as a summary.
pub fn publish_groups(groups: impl Iterator<Item = (String, Exit, String)>, page: &str) {
    if is_in_github_actions() {
        for (name, exit, text) in groups {
            let level = match exit {
                Exit::Valid => "notice",
                Exit::Unknown => "warning",
                _ => "error",
            };
            terminal::print_unescaped(&line(level, &name, &text));
        }
        append(&code_block(page));
    }
}

/// Shows an error of the harness in the run `name` in GitHub Actions, if this program runs there.
pub fn publish_error(name: &str, error: &HarnessError) {
    if is_in_github_actions() {
        let text = error.to_string();
        terminal::print_unescaped(&line("error", &format!("error: {name}"), &text));
        append(&format!("### ⚠️ error: {}\n\n{}\n", plain(name), code_block(&text)));
    }
}

/// Returns whether this program runs in GitHub Actions.
fn is_in_github_actions() -> bool {
    env::var("GITHUB_ACTIONS").as_deref() == Ok("true")
}

/// Adds text to the summary of the step.
fn append(text: &str) {
    if let Some(path) = env::var_os("GITHUB_STEP_SUMMARY").filter(|path| !path.is_empty()) {
        let written = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&path)
            .and_then(|mut file| file.write_all(escape::without_controls(text).as_bytes()));
        if let Err(error) = written {
            terminal::warn(&format!("cannot write the step summary {}: {error}", path.display()));
        }
    }
}

/// Returns the command for an annotation; empty if the verdict is valid.
fn annotation(name: &str, analysis: &Analysis) -> String {
    let level = match analysis.verdict {
        Verdict::Valid => return String::new(),
        Verdict::Invalid => "error",
        Verdict::Unknown => "warning",
    };
    let text: Vec<String> = worst(analysis).map(text_of).collect();
    line(level, &format!("{}: {name}", analysis.verdict), &text.join("\n"))
}

/// Returns the command for an annotation.
fn line(level: &str, title: &str, text: &str) -> String {
    let title = escaped(title).replace(':', "%3A").replace(',', "%2C");
    format!("::{level} title={title}::{}\n", escaped(text))
}

/// Returns the reports that decide the verdict.
fn worst(analysis: &Analysis) -> impl Iterator<Item = &Report> {
    analysis.reports.iter().filter(|report| report.verdict == analysis.verdict)
}

fn text_of(report: &Report) -> String {
    let anomaly = report.anomalies.first().map(|anomaly| format!("\n{}", anomaly.story)).unwrap_or_default();
    format!("{}: {}{anomaly}", report.checker, report.summary)
}

/// Escapes the text of a command.
fn escaped(text: &str) -> String {
    escape::without_controls(text).replace('%', "%25").replace('\n', "%0A")
}

/// Returns the summary in Markdown.
fn summary(name: &str, analysis: &Analysis, reproduce: Option<&str>) -> String {
    let mark = match analysis.verdict {
        Verdict::Valid => "✅",
        Verdict::Invalid => "❌",
        Verdict::Unknown => "❔",
    };
    let mut page = format!("### {mark} {}: {}\n\n", analysis.verdict, plain(name));
    page.push_str("| Promise | Result | Reason |\n|---|---|---|\n");
    for Promise { statement, standing } in analysis.promises.iter() {
        let _ =
            writeln!(page, "| {} | {} | {} |", plain(statement), standing.label(), plain(standing.reason()));
    }
    for LeftOut { what, why } in analysis.promises.left_out() {
        let _ = writeln!(page, "| {} | {LEFT_OUT} | {} |", plain(what), plain(why));
    }
    for report in worst(analysis).filter(|report| !report.anomalies.is_empty()) {
        let _ = write!(page, "\n{}", code_block(&text_of(report)));
    }
    if let Some(command) = reproduce {
        let _ = writeln!(page, "\nReproduce: {}", code_span(command));
    }
    page.push('\n');
    page
}

/// Returns text as a Markdown code block. The fence is longer than any run of backticks in the text.
fn code_block(text: &str) -> String {
    let longest = text.split(|letter| letter != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest.max(2) + 1);
    format!("{fence}text\n{}\n{fence}\n", text.trim_end_matches('\n'))
}

/// Returns text as code within a line, or as a block if it has a character that would end such a span.
fn code_span(text: &str) -> String {
    if text.contains(['\n', '`']) { format!("\n\n{}", code_block(text)) } else { format!("`{text}`") }
}

/// Escapes text for a heading or a cell of a table.
fn plain(text: &str) -> String {
    let mut safe = String::new();
    for letter in text.chars() {
        match letter {
            '\n' | '\r' => safe.push(' '),
            '<' => safe.push_str("&lt;"),
            '\\' | '|' | '`' | '*' | '_' | '[' | '~' | '&' | '$' => safe.extend(['\\', letter]),
            _ => safe.push(letter),
        }
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::text;
    use runner::check::analyze::{self, CheckSpec};
    use std::time::Duration;

    fn analysis(written: &str) -> Analysis {
        let history = text::parse(written).unwrap();
        let spec = CheckSpec::for_plain_history();
        analyze::analyze_history(&history, &spec, Duration::from_secs(9), analyze::DEFAULT_MEMORY_LIMIT)
            .unwrap()
    }

    #[test]
    fn only_results_that_are_not_valid_are_annotated() {
        let valid = Analysis { verdict: Verdict::Valid, ..analysis("A:wx1[0,1]; B:rx1[2,3]") };
        assert_eq!(annotation("a", &valid), "");
        let found = annotation("raft, at 5:30", &analysis("A:wx1[0,1]; B:wx2[2,3]; C:rx1[4,5]"));
        assert!(
            found.starts_with("::error title=invalid%3A raft%2C at 5%3A30::linearizable: stale read"),
            "{found}"
        );
        assert_eq!(found.lines().count(), 1, "line breaks are escaped: {found}");
    }

    #[test]
    fn the_summary_is_markdown() {
        let page =
            summary("a|b", &analysis("A:wx1[0,1]; B:wx2[2,3]; C:rx1[4,5]"), Some("tribunal test raft"));
        for part in
            ["### ❌ invalid: a\\|b\n", "| linearizable | invalid |", "```text\n", "`tribunal test raft`"]
        {
            assert!(page.contains(part), "{part}: {page}");
        }
    }

    #[test]
    fn text_cannot_leave_its_code_or_cell() {
        assert_eq!(code_span("a`b``"), "\n\n```text\na`b``\n```\n");
        assert_eq!(code_span("a\n\n# b"), "\n\n```text\na\n\n# b\n```\n");
        assert_eq!(code_block("````\n"), "`````text\n````\n`````\n");
        assert_eq!(plain("![a](b) `c` \\|"), "!\\[a](b) \\`c\\` \\\\\\|");
    }
}
