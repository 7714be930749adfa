//! Errors that the client did not classify, grouped by kind of call and by message, the most frequent first.
//!
//! A client passes on an error that it does not recognise in the system's own words. Each is worth a look: it
//! may hide an outcome that could be known, which weakens every other checker. Like Jepsen's
//! `unhandled-exceptions`, this never returns *invalid*. Numbers in a message are replaced, so that errors
//! that differ only in an address or an identifier are counted together.

use crate::explanation::hints;
use crate::{Budget, Checker, Report};
use history::{CallName, EventNumber, FailReason, History, Op, Outcome, UnknownReason};
use std::collections::BTreeMap;

/// Counts the errors that the client did not recognise, by kind of call and message. Never returns invalid.
#[derive(Debug, Clone, Copy, Default)]
pub struct Errors;

/// The number of groups in the report.
const MAX_GROUPS: usize = 20;
/// The number of characters of a message that count.
const MAX_LENGTH: usize = 200;

/// What the errors of one group have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ErrorKind {
    call: CallName,
    /// `fail` or `unknown`.
    outcome: &'static str,
    message: String,
}

struct Occurrences {
    count: usize,
    /// The event of the first error.
    first: usize,
}

impl Checker for Errors {
    fn name(&self) -> &'static str {
        "errors"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut calls = 0;
        let mut all = 0;
        let mut groups: BTreeMap<ErrorKind, Occurrences> = BTreeMap::new();
        for op in history.ops() {
            calls += 1;
            let Some(kind) = unrecognised(&op) else { continue };
            all += 1;
            let first = op.completed.unwrap_or(op.invoked);
            groups.entry(kind).or_insert(Occurrences { count: 0, first }).count += 1;
        }

        let report = match (calls, all) {
            (0, _) => Report::unknown(self.name(), hints::NO_CALLS),
            (_, 0) => Report::valid(self.name(), format!("{calls} calls, no unrecognised errors")),
            (_, all) => {
                let summary =
                    format!("{all} of {calls} calls returned an error that the client does not recognise");
                Report::valid(self.name(), summary)
            }
        };

        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by_key(|(_, group)| (std::cmp::Reverse(group.count), group.first));
        let mut report = report.measure("kinds of errors", groups.len());
        for (ErrorKind { call, outcome, message }, group) in groups.iter().take(MAX_GROUPS) {
            let value = format!("{} ×, first at event {}", group.count, EventNumber(group.first));
            report = report.measure(&format!("{call} {outcome}: {message}"), value);
        }
        report
    }
}

/// Returns the error of an operation, if the client did not recognise it.
fn unrecognised(op: &Op<'_>) -> Option<ErrorKind> {
    if op.outcome.is_ok() {
        return None;
    }
    let (outcome, error) = match op.outcome.without_partial_results() {
        Outcome::Unknown(UnknownReason::Other(error)) => ("unknown", error),
        Outcome::Unknown(reason @ UnknownReason::AcquiredAs(_)) => ("unknown", reason.to_string()),
        Outcome::Fail(FailReason::Other(error)) => ("fail", error),
        _ => return None,
    };
    Some(ErrorKind { call: CallName::of(op.call), outcome, message: without_numbers(&error) })
}

/// Returns the message with each number replaced by `#`.
fn without_numbers(error: &str) -> String {
    let mut text = String::new();
    for c in error.chars().take(MAX_LENGTH) {
        match c {
            '0'..='9' if text.ends_with('#') => {}
            '0'..='9' => text.push('#'),
            c if c.is_control() => text.push(' '),
            c => text.push(c),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::script::script;
    use history::{Event, Time};

    #[test]
    fn errors_that_differ_only_in_numbers_are_counted_together() {
        let mut history = script("A add 1 ok (; B add 2 ok (; C add 3 ok (; D add 4 ok (; E add 5 ok (");
        let reset = |port: &str| Outcome::Unknown(UnknownReason::Other(format!("reset by 10.0.0.1:{port}")));
        for (process, outcome) in [
            reset("7001"),
            Outcome::Fail(FailReason::Other("quota".to_owned())),
            reset("80"),
            Outcome::Unknown(UnknownReason::Timeout),
        ]
        .into_iter()
        .enumerate()
        {
            let process = history::ProcessId(process as u32);
            history
                .push(Time(1_000_000_000 + u64::from(process.0)), Event::Complete { process, outcome })
                .unwrap();
        }
        let report = Errors.report(&history);
        assert_eq!(report.verdict, Verdict::Valid);
        assert_eq!(report.summary, "3 of 5 calls returned an error that the client does not recognise");
        let measures: Vec<String> =
            report.measures.iter().map(|(name, value)| format!("{name} = {value}")).collect();
        assert_eq!(
            measures,
            [
                "kinds of errors = 2",
                "add unknown: reset by #.#.#.#:# = 2 ×, first at event 5",
                "add fail: quota = 1 ×, first at event 6"
            ]
        );
        assert_eq!(Errors.report(&History::new()).verdict, Verdict::Unknown);
    }
}
