//! Merges the logs of the nodes around an anomaly, and folds their repetitions.
//!
//! The events of the anomaly and the faults of its course are *marks*, which divide the time into *sections*.
//! Within a section, the lines of a node that differ only in numbers are folded into the last of them. So the
//! heartbeats of a long pause take one row, and the few lines during an operation all stay.

use super::seconds;
use crate::report::course::{Course, Sources};
use crate::report::fault_words;
use crate::store::node_logs::{self, LogLine};
use checkers::Anomaly;
use history::wording::shortened;
use history::{NodeId, Time};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long before the first mark the logs begin.
const LEAD: Duration = Duration::from_millis(500);
/// How many of the first events of an anomaly are marks, and how many of its last.
const MARKS_AT_EACH_END: usize = 6;
/// The largest number of rows with lines in one section.
const MAX_ROWS: usize = 25;
/// The smallest number of lines that are folded.
const FEWEST_FOLDED: usize = 3;
/// The largest number of different lines that are kept of one section while the logs are read.
const MAX_DIFFERENT: usize = 5_000;

/// A row of the merged logs.
#[derive(Debug, Serialize)]
#[serde(tag = "row", rename_all = "lowercase")]
pub enum Row {
    /// An event of the anomaly, or a fault.
    Mark { time: f64, text: String },
    /// A line. It stands for `count` lines, of which the first was written at `since`.
    Line { time: f64, node: NodeId, text: String, count: usize, since: f64, is_panic: bool },
    /// The number of lines of a section that are left out.
    Gap { count: usize },
}

struct Mark {
    time: Time,
    text: String,
}

/// A line, and its number among the lines that were read.
#[derive(Clone)]
struct Numbered {
    number: usize,
    line: LogLine,
}

/// The lines of one node in one section that differ only in numbers.
struct Repetitions {
    first: Numbered,
    last: Numbered,
    count: usize,
    is_panic: bool,
}

/// The lines up to a mark.
#[derive(Default)]
struct Section {
    /// The lines by their node, and by their text without numbers.
    lines: BTreeMap<(NodeId, String), Repetitions>,
    left_out: usize,
}

/// Returns the merged logs of these nodes around an anomaly; nothing if they have no lines then.
pub fn rows(sources: Sources<'_>, anomaly: &Anomaly, course: Option<&Course>, nodes: &[NodeId]) -> Vec<Row> {
    let marks = marks(sources, anomaly, course);
    let (Some(run), Some(epoch_ns)) = (sources.run, sources.observations.epoch_ns) else { return Vec::new() };
    let (Some(first), Some(last)) = (marks.first(), marks.last()) else { return Vec::new() };

    // The last section has the lines that were noticed only after the last mark.
    let mut sections: Vec<Section> = (0..=marks.len()).map(|_| Section::default()).collect();
    let mut number = 0;
    let period = first.time - LEAD..=last.time + node_logs::delay(run);
    for node in nodes {
        node_logs::visit(run, epoch_ns, *node, |line, panic| {
            if period.contains(&line.time) && !line.text.is_empty() {
                number += 1;
                let section = marks.partition_point(|mark| mark.time < line.time);
                sections[section].add(Numbered { number, line }, panic.is_some());
            }
        });
    }
    if number == 0 {
        return Vec::new();
    }

    let mut rows = Vec::new();
    let mut marks = marks.into_iter();
    for section in sections {
        rows.extend(section.rows());
        rows.extend(marks.next().map(|Mark { time, text }| Row::Mark { time: seconds(time), text }));
    }
    rows
}

fn marks(sources: Sources<'_>, anomaly: &Anomaly, course: Option<&Course>) -> Vec<Mark> {
    let mut events = anomaly.events.clone();
    if events.len() > 2 * MARKS_AT_EACH_END {
        events.drain(MARKS_AT_EACH_END..events.len() - MARKS_AT_EACH_END);
    }

    let mut marks = Vec::new();
    for event in sources.analysis.anomaly_events.iter().filter(|event| events.contains(&event.index)) {
        if let Some(entry) = sources.history.entries().get(event.index) {
            let text = shortened(fault_words::of_event(&event.event), node_logs::MAX_CHARACTERS);
            marks.push(Mark { time: entry.time, text });
        }
    }
    let moments = course.iter().flat_map(|course| &course.moments);
    for fault in moments.filter(|moment| moment.evidence.is_some()) {
        if marks.iter().all(|mark| mark.time != fault.time) {
            marks.push(Mark { time: fault.time, text: fault.text.clone() });
        }
    }
    marks.sort_by_key(|mark| mark.time);
    marks
}

impl Repetitions {
    /// Orders repetitions by how much they are likely to explain: panics, then rare lines, then late ones.
    fn importance(&self) -> (bool, bool, Time, usize) {
        (self.is_panic, self.count < FEWEST_FOLDED, self.last.line.time, self.last.number)
    }
}

impl Section {
    fn add(&mut self, numbered: Numbered, is_panic: bool) {
        let key = (numbered.line.node, node_logs::without_numbers(&numbered.line.text));
        if let Some(repetitions) = self.lines.get_mut(&key) {
            repetitions.last = numbered;
            repetitions.count += 1;
            return;
        }
        self.lines.insert(key, Repetitions { first: numbered.clone(), last: numbered, count: 1, is_panic });
        if self.lines.len() > MAX_DIFFERENT {
            self.keep(MAX_DIFFERENT / 2);
        }
    }

    /// Leaves out all but this number of different lines.
    fn keep(&mut self, most: usize) {
        let mut lines: Vec<_> = std::mem::take(&mut self.lines).into_iter().collect();
        lines.sort_by_key(|(_, repetitions)| repetitions.importance());
        for (_, repetitions) in lines.drain(..lines.len().saturating_sub(most)) {
            self.left_out += repetitions.count;
        }
        self.lines = lines.into_iter().collect();
    }

    fn rows(mut self) -> Vec<Row> {
        self.keep(MAX_ROWS);
        let mut shown = Vec::new();
        for Repetitions { first, last, count, is_panic } in self.lines.into_values() {
            if count == 1 || count >= FEWEST_FOLDED {
                shown.push(Repetitions { first, last, count, is_panic });
                continue;
            }
            for line in [first, last] {
                shown.push(Repetitions { first: line.clone(), last: line, count: 1, is_panic });
            }
        }
        shown.sort_by_key(|repetitions| (repetitions.last.line.time, repetitions.last.number));

        let mut rows = Vec::new();
        if self.left_out > 0 {
            rows.push(Row::Gap { count: self.left_out });
        }
        for Repetitions { first, last, count, is_panic } in shown {
            let LogLine { time, node, text } = last.line;
            let since = seconds(first.line.time);
            rows.push(Row::Line { time: seconds(time), node, text, count, since, is_panic });
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the rows of a section in which n1 and n2 take turns to log these lines.
    fn folded(texts: impl IntoIterator<Item = String>) -> Vec<String> {
        let mut section = Section::default();
        for (number, text) in texts.into_iter().enumerate() {
            let line = LogLine { time: Time(number as u64), node: NodeId(number as u16 % 2 + 1), text };
            section.add(Numbered { number, line }, false);
        }
        let rows = section.rows().into_iter().map(|row| match row {
            Row::Line { node, text, count, .. } => format!("{count} × {node} {text}"),
            other => format!("{other:?}"),
        });
        rows.collect()
    }

    #[test]
    fn heartbeats_are_folded_although_other_lines_come_between_them() {
        let mut texts: Vec<String> =
            (0..100).map(|beat| format!("beat {beat} [{}]", "7 ".repeat(beat + 1))).collect();
        texts[10] = "term 2".to_owned();
        texts[20] = "term 3".to_owned();
        let rows = folded(texts);
        assert_eq!(rows[..2], ["1 × n1 term 2", "1 × n1 term 3"]);
        assert!(rows.len() == 4 && rows[2].starts_with("48 × n1 beat 98 ") && rows[3].starts_with("50 × n2"));
    }

    #[test]
    fn a_full_section_keeps_its_last_lines_and_counts_the_others() {
        let rows = folded((1..=MAX_ROWS + 7).map(|length| "x".repeat(length)));
        assert_eq!((rows.len(), rows[0].as_str()), (MAX_ROWS + 1, "Gap { count: 7 }"));
        assert!(rows[1].ends_with(" xxxxxxxx"));
    }
}
