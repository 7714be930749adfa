//! Turns the output of a violated check into anomalies, with the operations that it names and the faults
//! during them.

use super::operations::{argument, as_json};
use super::suite::failures::UNNAMED;
use super::suite::log::OF_SUITE;
use crate::spec::rules::OF_COMMAND;
use crate::spec::rules::{Check, Method};
use checkers::{Anomaly, Report, fault_spans};
use history::{History, Time};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The largest number of lines of an output that are used, and of characters of each.
const MAX_LINES: usize = 50;
const MAX_CHARACTERS: usize = 1_000;
/// The largest number of operations that one line names.
const MAX_OPERATIONS: usize = 100;
/// How long after an operation faults are shown with it.
pub const AFTERMATH: std::time::Duration = std::time::Duration::from_secs(5);

/// What the first line of an explanation has if the output of a check follows.
pub const PRINTED: &str = " check printed";

/// Creates an anomaly of a rule of the user.
pub fn anomaly(name: &str, story: String, events: impl IntoIterator<Item = usize>) -> Anomaly {
    let events = Vec::from_iter(BTreeSet::from_iter(events));
    Anomaly { name: name.to_owned(), key: None, story, events, circles: Vec::new() }
}

/// Returns the events of the faults that were in force between two times.
pub fn faults_between(history: &History, begin: Time, end: Time) -> Vec<usize> {
    faults_during(
        history,
        &[[begin, end].map(|time| history.entries().partition_point(|entry| entry.time < time)).into()],
    )
}

/// Returns the report of a check with this output. `period` is when its command ran, if the system was
/// running.
pub fn report(check: &Check, output: &str, period: Option<(Time, Time)>, history: &History) -> Report {
    let all: Vec<&str> = output.lines().filter(|line| !line.trim().is_empty()).collect();
    let lines: Vec<String> =
        all.iter().take(MAX_LINES).map(|line| line.chars().take(MAX_CHARACTERS).collect()).collect();
    let when = period.map_or_else(|| "The".to_owned(), |(_, end)| format!("At {end} the"));
    if let Some((begin, end)) = period.filter(|_| check.is_load()) {
        // The first line has the status, and the last ones the reason.
        let shown = all.iter().take(1).chain(all.iter().skip(all.len().saturating_sub(MAX_LINES).max(1)));
        let shown = Vec::from_iter(shown.map(|line| line.chars().take(MAX_CHARACTERS).collect::<String>()));
        let story = format!("{OF_SUITE} {begin} to {end}, and ended with {}", shown.join("\n    "));
        let name = if check.name == OF_COMMAND { UNNAMED } else { &check.name };
        let found = anomaly(name, story, faults_between(history, begin, end));
        return Report::invalid(&check.name, format!("failed at {end}"), vec![found]);
    }
    let expected = if let Method::Output(_, expected) = &check.method { expected.trim() } else { "" };
    let instead = if expected.is_empty() { String::new() } else { format!(", instead of {expected:?}") };
    let mut anomalies = Vec::new();
    let mut others = Vec::new();
    for (line, spans) in lines.iter().zip(named_operations(&lines, history)) {
        let events = spans
            .iter()
            .flat_map(|(invoked, completed)| [*invoked, *completed])
            .filter(|event| *event < history.len());
        match spans.is_empty() {
            true => others.push(line.as_str()),
            false => {
                let story = format!("{when}{PRINTED}{instead}:\n{line}");
                // A queue acknowledges an operation before a worker executes it, so the cause may come later.
                let later = spans.iter().map(|(first, last)| (*first, aftermath(history, *last, period)));
                let faults = faults_during(history, &later.collect::<Vec<_>>());
                anomalies.push(anomaly(&check.name, story, events.chain(faults)));
            }
        }
    }
    if anomalies.is_empty() || !others.is_empty() {
        let text = if others.is_empty() { "nothing".to_owned() } else { others.join("\n") };
        anomalies.push(anomaly(&check.name, format!("{when}{PRINTED}{instead}:\n{text}"), []));
    }
    let at = period.map(|(_, end)| format!(" at {end}")).unwrap_or_default();
    Report::invalid(&check.name, format!("violated{at}; lines of output: {}", all.len()), anomalies)
}

/// Returns for each line the first and the last event of the operations that it names by words such as
/// `seat=3` or `op=17`. Words with the same name are alternatives. Names that no operation has are only text.
fn named_operations(lines: &[String], history: &History) -> Vec<Vec<(usize, usize)>> {
    let mut conditions: Vec<BTreeMap<&str, Vec<&str>>> = vec![BTreeMap::new(); lines.len()];
    for (line, conditions) in lines.iter().zip(&mut conditions) {
        let words = line.split(|c: char| c.is_whitespace() || ",;|()".contains(c));
        for (name, value) in words.filter_map(|word| word.split_once('=')) {
            conditions
                .entry(name)
                .or_default()
                .push(value.trim_end_matches(['.', ':']).trim_matches(['"', '\'']));
        }
    }
    let mut unknown: BTreeSet<&str> = conditions.iter().flat_map(BTreeMap::keys).copied().collect();
    let mut named = vec![Vec::new(); lines.len()];
    if unknown.is_empty() {
        return named;
    }
    let text = |json: &Value, name: &str| {
        let value = argument(json, name).or_else(|| (name == "op").then(|| &json["op"]))?;
        Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    };
    for op in history.ops() {
        let json = as_json(&op, history);
        unknown.retain(|name| text(&json, name).is_none());
        if unknown.is_empty() {
            break;
        }
    }
    for conditions in conditions.iter_mut() {
        conditions.retain(|name, _| !unknown.contains(name));
    }
    for op in history.ops() {
        let json = as_json(&op, history);
        let is_met =
            |(name, values): (&&str, &Vec<&str>)| text(&json, name).is_some_and(|it| values.contains(&&*it));
        for (conditions, named) in conditions.iter().zip(&mut named) {
            if !conditions.is_empty() && named.len() < MAX_OPERATIONS && conditions.iter().all(is_met) {
                named.push((op.invoked, op.completed.unwrap_or(history.len())));
            }
        }
    }
    named
}

/// Returns the index of the event that is [`AFTERMATH`] after this one, or at the end of the check's `period`
/// if that is earlier.
fn aftermath(history: &History, event: usize, period: Option<(Time, Time)>) -> usize {
    let Some(entry) = history.entries().get(event) else { return event };
    let end = (entry.time + AFTERMATH).min(period.map_or(Time::NEVER, |(_, end)| end));
    history.entries().partition_point(|entry| entry.time < end).max(event)
}

/// Returns the events that begin and end the faults that were active at some time from the first of these
/// events to the last.
fn faults_during(history: &History, spans: &[(usize, usize)]) -> Vec<usize> {
    let first = spans.iter().map(|span| span.0).min();
    let last = spans.iter().map(|span| span.1).max();
    let faults = fault_spans(history).into_iter().filter(|fault| {
        !fault.is_skipped()
            && Some(fault.requested_at) < last
            && fault.ended.is_none_or(|(_, end)| Some(end) > first)
    });
    faults.flat_map(|fault| [Some(fault.requested_at), fault.ended.map(|(end, _)| end)]).flatten().collect()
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
            assert_eq!(named.iter().map(|span| span.0).collect::<Vec<_>>(), invoked, "{line}");
        }
    }
}
