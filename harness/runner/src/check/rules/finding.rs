//! Turns the output of a violated check into anomalies, with the operations that it names and the faults
//! during them.
//!
//! A line of output can refer to operations by words of the form `NAME=VALUE`. For example, `sold twice:
//! seat=3` refers to all operations with 3 as their argument `seat`, and `op=17` to the operation with that
//! number. Each such line becomes one anomaly. All other lines together become one more anomaly.

use super::clock::Period;
use super::operations::{argument, as_json};
use super::suite::explanation::OF_SUITE;
use super::suite::failures::UNNAMED;
use crate::spec::rules::{Check, Method, OF_COMMAND};
use checkers::{Anomaly, Report, fault_spans};
use history::{History, Time};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The largest number of lines of an output that are used.
const MAX_LINES: usize = 50;
/// The largest number of characters of a line that are used.
const MAX_CHARACTERS: usize = 1_000;
/// The largest number of operations that one line names.
const MAX_OPERATIONS: usize = 100;
/// A fault that begins within this time after an operation has completed is still shown with the operation.
pub const AFTERMATH: std::time::Duration = std::time::Duration::from_secs(5);

/// The words in the first line of an explanation that announce the output of a check.
pub const PRINTED: &str = " check printed";

/// Maps each argument name in a line to its accepted values. The line `seat=3 seat=4 order=a` matches the
/// operations that have the seat 3 or 4, and the order `a`.
type Conditions<'l> = BTreeMap<&'l str, Vec<&'l str>>;

/// Creates an anomaly of a custom rule. Its events are sorted, and each is named once.
pub fn anomaly(name: &str, story: String, events: impl IntoIterator<Item = usize>) -> Anomaly {
    let events: BTreeSet<usize> = events.into_iter().collect();
    Anomaly {
        name: name.to_owned(),
        key: None,
        story,
        events: events.into_iter().collect(),
        circles: Vec::new(),
    }
}

/// Returns the events that request the faults of a history, except for skipped faults.
pub fn fault_requests(history: &History) -> Vec<usize> {
    fault_spans(history).iter().filter(|fault| !fault.is_skipped()).map(|fault| fault.requested_at).collect()
}

/// Returns the events of the faults that were in force between two times.
pub fn faults_between(history: &History, begin: Time, end: Time) -> Vec<usize> {
    faults_during(history, first_event_since(history, begin), first_event_since(history, end))
}

fn first_event_since(history: &History, time: Time) -> usize {
    history.entries().partition_point(|entry| entry.time < time)
}

/// Returns the report of a check with this output. `period` is when its command ran, if the system was
/// running.
pub fn report(check: &Check, output: &str, period: Option<Period>, history: &History) -> Report {
    let all: Vec<&str> = output.lines().filter(|line| !line.trim().is_empty()).collect();
    if let Some(period) = period
        && check.is_load()
    {
        return report_of_suite(check, &all, period, history);
    }

    let when = match period {
        Some(Period { end, .. }) => format!("At {end} the"),
        None => "The".to_owned(),
    };
    let expected = if let Method::Output(_, expected) = &check.method { expected.trim() } else { "" };
    let instead = if expected.is_empty() { String::new() } else { format!(", instead of {expected:?}") };
    let heading = format!("{when}{PRINTED}{instead}:");

    // Each line that names operations is an anomaly. All other lines together are one more.
    let lines: Vec<String> = all.iter().take(MAX_LINES).map(|line| shortened(line)).collect();
    let mut anomalies = Vec::new();
    let mut others = Vec::new();
    for (line, operations) in lines.iter().zip(named_operations(&lines, history)) {
        if operations.is_empty() {
            others.push(line.as_str());
        } else {
            let events = events_with_faults(&operations, period, history);
            anomalies.push(anomaly(&check.name, format!("{heading}\n{line}"), events));
        }
    }
    if anomalies.is_empty() || !others.is_empty() {
        let text = if others.is_empty() { "nothing".to_owned() } else { others.join("\n") };
        anomalies.push(anomaly(&check.name, format!("{heading}\n{text}"), []));
    }

    let at = period.map(|period| format!(" at {}", period.end)).unwrap_or_default();
    Report::invalid(&check.name, format!("violated{at}; lines of output: {}", all.len()), anomalies)
}

/// Returns the report of a command that loads the system, and has failed with these lines.
fn report_of_suite(check: &Check, lines: &[&str], period: Period, history: &History) -> Report {
    let Period { begin, end } = period;
    // The first line has the status, and the last ones the reason.
    let start_of_reason = lines.len().saturating_sub(MAX_LINES).max(1);
    let shown = lines.iter().take(1).chain(lines.iter().skip(start_of_reason));
    let shown: Vec<String> = shown.map(|line| shortened(line)).collect();

    let story = format!("{OF_SUITE} {begin} to {end}, and ended with {}", shown.join("\n    "));
    let name = if check.name == OF_COMMAND { UNNAMED } else { &check.name };
    let found = anomaly(name, story, faults_between(history, begin, end));
    Report::invalid(&check.name, format!("failed at {end}"), vec![found])
}

fn shortened(line: &str) -> String {
    line.chars().take(MAX_CHARACTERS).collect()
}

/// The indexes of the events of an operation.
#[derive(Clone, Copy)]
struct Span {
    invoked: usize,
    /// The length of the history if the operation has never completed.
    completed: usize,
}

/// Returns the events of some operations, and of the faults during them and soon after them.
fn events_with_faults(operations: &[Span], period: Option<Period>, history: &History) -> Vec<usize> {
    let mut events: Vec<usize> = operations.iter().flat_map(|span| [span.invoked, span.completed]).collect();
    events.retain(|event| *event < history.len());

    let first = operations.iter().map(|span| span.invoked).min();
    // A queue acknowledges an operation before a worker executes it, so the cause may come later.
    let last = operations.iter().map(|span| aftermath(history, span.completed, period)).max();
    if let (Some(first), Some(last)) = (first, last) {
        events.extend(faults_during(history, first, last));
    }
    events
}

/// Returns for each line the operations that it names by words such as `seat=3` or `op=17`. Words with the
/// same name are alternatives. Names that no operation has are only text.
fn named_operations(lines: &[String], history: &History) -> Vec<Vec<Span>> {
    let mut conditions: Vec<Conditions<'_>> = lines.iter().map(|line| conditions_of(line)).collect();
    let mut unknown: BTreeSet<&str> = conditions.iter().flat_map(BTreeMap::keys).copied().collect();
    let mut named = vec![Vec::new(); lines.len()];
    if unknown.is_empty() {
        return named;
    }

    // Drop the names that are no argument of any operation, such as `count` in `seat=3 count=2`.
    for op in history.ops() {
        let json = as_json(&op, history);
        unknown.retain(|name| field_as_text(&json, name).is_none());
        if unknown.is_empty() {
            break;
        }
    }
    for conditions in &mut conditions {
        conditions.retain(|name, _| !unknown.contains(name));
    }

    for op in history.ops() {
        let json = as_json(&op, history);
        for (conditions, named) in conditions.iter().zip(&mut named) {
            if !conditions.is_empty() && named.len() < MAX_OPERATIONS && meets(&json, conditions) {
                named.push(Span { invoked: op.invoked, completed: op.completed.unwrap_or(history.len()) });
            }
        }
    }
    named
}

fn conditions_of(line: &str) -> Conditions<'_> {
    let mut conditions = Conditions::new();
    let words = line.split(|character: char| character.is_whitespace() || ",;|()".contains(character));
    for (name, value) in words.filter_map(|word| word.split_once('=')) {
        let value = value.trim_end_matches(['.', ':']).trim_matches(['"', '\'']);
        conditions.entry(name).or_default().push(value);
    }
    conditions
}

fn meets(operation: &Value, conditions: &Conditions<'_>) -> bool {
    conditions.iter().all(|(name, values)| {
        field_as_text(operation, name).is_some_and(|text| values.contains(&text.as_str()))
    })
}

/// Returns an argument of an operation, or its number for the name `op`, as a check would print it.
fn field_as_text(operation: &Value, name: &str) -> Option<String> {
    let value = match argument(operation, name) {
        Some(value) => value,
        None if name == "op" => &operation["op"],
        None => return None,
    };
    match value {
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}

/// Returns the index of the event that is [`AFTERMATH`] after this one, or at the end of the check's `period`
/// if that is earlier.
fn aftermath(history: &History, event: usize, period: Option<Period>) -> usize {
    let Some(entry) = history.entries().get(event) else { return event };
    let end = (entry.time + AFTERMATH).min(period.map_or(Time::NEVER, |period| period.end));
    first_event_since(history, end).max(event)
}

/// Returns the events that begin and end the faults that were active at some time between two events.
fn faults_during(history: &History, first: usize, last: usize) -> Vec<usize> {
    let mut events = Vec::new();
    for fault in fault_spans(history) {
        if fault.is_skipped() || fault.requested_at >= last {
            continue;
        }
        match fault.ended {
            None => events.push(fault.requested_at),
            Some((ordered, repaired)) if repaired > first => events.extend([fault.requested_at, ordered]),
            Some(_) => {}
        }
    }
    events
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Call, Operation, Outcome, Reply};
    use serde_json::json;

    #[test]
    fn words_of_a_line_name_operations_by_their_arguments() {
        let operations =
            (0..).zip([(3, "a"), (3, "b"), (4, "a"), (3, "c")]).map(|(at, (seat, order))| Operation {
                client: 0,
                call: Call::own("buy", &json!({"seat": seat, "order": order})),
                outcome: Outcome::Ok(Reply::Done),
                start: Time(10 * at),
                end: Time(10 * at + 1),
            });
        let history = History::of_operations(operations).unwrap();
        for (line, invoked) in [
            ("seat=3", &[0, 2, 6][..]),
            ("sold twice: seat=3, order=a|order='c'. count=2", &[0, 6]),
            ("op=4 op=2", &[2, 4]),
            ("seat=33", &[]),
            ("count=2 3|4", &[]),
        ] {
            let named = named_operations(&[line.to_owned()], &history).swap_remove(0);
            assert_eq!(named.iter().map(|span| span.invoked).collect::<Vec<_>>(), invoked, "{line}");
        }
    }
}
