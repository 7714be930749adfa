//! Maps events back to their numbers in the file that they were read from.
//!
//! The index of an event in the history differs from its position in the file: records of the nemesis are
//! left out, and one record may yield two events. So each event has a label: the `:index` of its record, or
//! the record's line, or its number. Which of the three applies is known only at the end of the file, so all
//! are recorded. To save memory, they are run-length encoded: a *run* is a range of events with consecutive
//! labels.

use history::Malformed;
use history::jsonl::ReadError;

/// What the label of an event counts, such as lines. By its label, a user finds the event in the file that
/// was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LabelUnit {
    /// Events of the history, from 0, because the file has no numbers of its own.
    #[default]
    Event,
    /// The field `:index` of each record of a Jepsen history.
    Index,
    /// Lines of the file, from 1.
    Line,
    /// Records of the file, from 0, as Jepsen numbers them.
    Record,
}

/// The label of every event of a history: the number by which a user finds the event in the file that was
/// read. Labels that ascend by one are stored together, so that long histories need little memory.
#[derive(Debug, Clone, Default)]
pub struct Labels {
    unit: LabelUnit,
    runs: Runs,
}

impl Labels {
    /// Returns what the labels count: lines of the file, its records, their `:index`, or events.
    pub fn unit(&self) -> LabelUnit {
        self.unit
    }

    /// Returns the number in the file of the event at `position` in the history. An event that the reader
    /// added, such as the write of an initial value, has the number of the event after it.
    pub fn of_event(&self, position: usize) -> u64 {
        match self.unit {
            LabelUnit::Event => position as u64,
            _ => self.runs.label(position),
        }
    }
}

/// The possible labels of one record.
#[derive(Debug, Clone, Copy)]
pub(super) struct RecordLabels {
    /// The `:index` field, if it is a non-negative integer.
    pub index: Option<u64>,
    /// The line on which the record begins, from 1.
    pub line: u64,
}

/// The position of a record in the file.
#[derive(Debug, Clone, Copy)]
pub(super) struct SourceRecord {
    place: RecordLabels,
    record: u64,
}

/// Adds the number of a record, from 0, to an error.
pub(super) fn in_record(record: u64, mut error: ReadError) -> ReadError {
    if let ReadError::Garbled { why, .. } | ReadError::Malformed { source: Malformed { why, .. }, .. } =
        &mut error
    {
        *why = format!("record {record}: {why}");
    }
    error
}

/// Collects the labels of a file while it is read.
#[derive(Debug, Default)]
pub(super) struct Numbering {
    /// The number of records so far.
    records: u64,
    /// The possible labels of the current record.
    place: Option<RecordLabels>,
    /// Set to `None` once the labels turn out not to ascend.
    by_index: Option<Runs>,
    by_line: Option<Runs>,
    by_record: Runs,
    /// What the labels count, if each record brings its label as its index.
    given: Option<LabelUnit>,
}

impl Numbering {
    pub fn new() -> Numbering {
        Numbering { by_index: Some(Runs::default()), by_line: Some(Runs::default()), ..Numbering::default() }
    }

    /// Collects labels that are given as the index of each record, in any order.
    pub fn given(unit: LabelUnit) -> Numbering {
        Numbering { given: Some(unit), ..Numbering::default() }
    }

    /// Starts the next record, also for one of the nemesis. `place` has the labels that its events may get.
    pub fn record(&mut self, place: RecordLabels) {
        let before = self.place.replace(place);
        self.records += 1;
        if before.is_some_and(|before| before.index >= place.index) || place.index.is_none() {
            self.by_index = None;
        }
        if before.is_some_and(|before| before.line >= place.line) {
            self.by_line = None;
        }
    }

    /// Adds the number of the current record to an error, if several records are on one line.
    pub fn locate(&self, error: ReadError) -> ReadError {
        match self.source_record() {
            Some(SourceRecord { record, .. }) if self.shares_lines() => in_record(record, error),
            _ => error,
        }
    }

    fn shares_lines(&self) -> bool {
        match self.given {
            Some(unit) => unit == LabelUnit::Record,
            None => self.by_line.is_none(),
        }
    }

    /// Returns the current record, for events that are added later; `None` before the first record.
    pub fn source_record(&self) -> Option<SourceRecord> {
        let place = self.place?;
        // A label that is given takes the place of the record's number.
        let record = match place.index {
            Some(index) if self.given.is_some() => index,
            _ => self.records - 1,
        };
        Some(SourceRecord { place, record })
    }

    /// Adds an event that gets the label of `source_record`; does nothing if that is `None`.
    pub fn event(&mut self, source_record: Option<SourceRecord>) {
        let Some(SourceRecord { place, record }) = source_record else { return };
        if let (Some(runs), Some(index)) = (&mut self.by_index, place.index) {
            runs.push(index);
        }
        if let Some(runs) = &mut self.by_line {
            runs.push(place.line);
        }
        self.by_record.push(record);
    }

    /// Returns the labels of all events.
    pub fn finish(self) -> Labels {
        let (unit, runs) = match (self.by_index, self.by_line) {
            (Some(runs), _) => (LabelUnit::Index, runs),
            (None, Some(runs)) => (LabelUnit::Line, runs),
            (None, None) => (self.given.unwrap_or(LabelUnit::Record), self.by_record),
        };
        Labels { unit, runs }
    }
}

/// Labels by position, as runs of labels that ascend by one.
#[derive(Debug, Clone, Default)]
struct Runs {
    runs: Vec<Run>,
    events: usize,
}

/// A run of events from `from` on: their labels ascend by one after every `each` events.
#[derive(Debug, Clone, Copy)]
struct Run {
    /// The position of the first event of the run.
    from: usize,
    label: u64,
    /// The number of events per label; zero while all events of the run have the same label.
    each: u32,
}

impl Run {
    fn label(&self, position: usize) -> u64 {
        let after = (position - self.from) as u64;
        self.label + if self.each == 0 { 0 } else { after / u64::from(self.each) }
    }

    /// Whether the event at `position` continues the run. The second label of a run fixes the number of
    /// events per label.
    fn takes(&mut self, position: usize, label: u64) -> bool {
        if self.each == 0 && self.label.checked_add(1) == Some(label) {
            self.each = u32::try_from(position - self.from).unwrap_or(0);
        }
        self.label(position) == label
    }
}

impl Runs {
    fn push(&mut self, label: u64) {
        let position = self.events;
        self.events += 1;
        if self.runs.last_mut().is_none_or(|run| !run.takes(position, label)) {
            self.runs.push(Run { from: position, label, each: 0 });
        }
    }

    fn label(&self, position: usize) -> u64 {
        match self.runs.partition_point(|run| run.from <= position) {
            0 => position as u64,
            after => self.runs[after - 1].label(position),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the labels of records with this many events each, from their indexes and lines.
    fn labels(records: &[(Option<u64>, u64, usize)]) -> (LabelUnit, Vec<u64>, usize) {
        let mut numbering = Numbering::new();
        for (index, line, events) in records {
            numbering.record(RecordLabels { index: *index, line: *line });
            for _ in 0..*events {
                numbering.event(numbering.source_record());
            }
        }
        let labels = numbering.finish();
        let events = records.iter().map(|(_, _, events)| events).sum();
        (
            labels.unit(),
            (0..events).map(|position| labels.of_event(position)).collect(),
            labels.runs.runs.len(),
        )
    }

    #[test]
    fn labels_are_indexes_or_lines_or_numbers() {
        let indexed = [(Some(3), 1, 1), (Some(4), 1, 1), (Some(7), 2, 0), (Some(8), 3, 1)];
        assert_eq!(labels(&indexed), (LabelUnit::Index, vec![3, 4, 8], 2));
        let lines = [(Some(3), 2, 1), (Some(3), 3, 0), (Some(4), 5, 1), (None, 6, 1)];
        assert_eq!(labels(&lines), (LabelUnit::Line, vec![2, 5, 6], 2));
        let one_line = [(None, 1, 1), (None, 1, 0), (None, 1, 1), (None, 1, 1)];
        assert_eq!(labels(&one_line), (LabelUnit::Record, vec![0, 2, 3], 2));
        assert_eq!(labels(&[]), (LabelUnit::Index, vec![], 0));
        assert_eq!(Labels::default().of_event(5), 5);
    }

    #[test]
    fn memory_grows_with_the_gaps_only() {
        let records: Vec<_> = (0..10_000).map(|at| (Some(at), at + 1, 1)).collect();
        let (_, found, runs) = labels(&records);
        assert_eq!((found, runs), ((0..10_000).collect(), 1));
        let pairs: Vec<_> = (0..10_000).map(|at| (Some(at), at + 1, 2)).collect();
        let (_, found, runs) = labels(&pairs);
        assert_eq!((found, runs), ((0..20_000).map(|at| at / 2).collect(), 1));
    }

    #[test]
    fn every_sequence_of_labels_is_restored() {
        let mut rng = history::Rng::new(7);
        for _ in 0..500 {
            let mut index = rng.below(3);
            let mut expected = Vec::new();
            let records: Vec<_> = (0..rng.below(40))
                .map(|line| {
                    index += 1 + rng.below(5) / 4;
                    let events = (rng.below(6) as usize).min(3) % 3;
                    expected.extend(std::iter::repeat_n(index, events));
                    (Some(index), line + 1, events)
                })
                .collect();
            assert_eq!(labels(&records).1, expected, "{records:?}");
        }
    }
}
