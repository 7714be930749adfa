//! Pairs records into operations, and puts their invocations and completions in order.
//!
//! A step is the invocation or the completion of an operation. Files have one of three layouts. With a record
//! for each step, records are paired by client, and the order of the file counts unless the times contradict
//! it. With one record that has the start and the end of an operation (a span), the steps are sorted by time.
//! With only the completions of transactions, the order of the file is all that is known.
//!
//! A process of a history has at most one open call. So when steps are sorted by time, a client whose calls
//! overlap is split into several processes, called lanes.

use super::super::mapping::{Order, option, quoted};
use super::super::vocabulary::{Kind, Role};
use super::super::{Mapping, OtherReading, ReadError};
use super::fields::Fields;
use super::meaning::Entry;
use super::spans::Span;
use super::{Notes, spans, unclear};
use crate::jepsen::order::IndexOrder;
use crate::jepsen::record::SourceProcess;
use crate::syntax::times::{Moment, TimeOrder};
use history::Malformed;
use rustc_hash::{FxHashMap, FxHashSet};
use std::borrow::Cow;

/// The other reading of a file whose `:index` and times give different orders.
const INSTEAD_OF_FILE_ORDER: OtherReading =
    OtherReading { chosen: "order=file", entry: "order=time", is_as_likely: true };
/// The other reading of a file that was sorted by its times, because nothing states its order.
const INSTEAD_OF_TIME_ORDER: OtherReading =
    OtherReading { chosen: "order=time", entry: "order=file", is_as_likely: false };

/// The records of one operation.
pub(super) struct Operation<'e> {
    /// The invocation, or the only record.
    pub first: &'e Entry<'e>,
    /// The completion, which may be the only record.
    pub done: Option<&'e Entry<'e>>,
    /// The cell that names the process.
    pub process: Option<Cow<'e, str>>,
}

impl<'e> Operation<'e> {
    /// Returns the cell with this role, of the invocation or else of the completion.
    pub fn cell(&self, fields: &Fields<'_>, role: Role) -> Option<&'e str> {
        fields.cell(self.first.row, role).or_else(|| self.completion_cell(fields, role))
    }

    /// Returns the cell of the completion that has this role.
    pub fn completion_cell(&self, fields: &Fields<'_>, role: Role) -> Option<&'e str> {
        fields.cell(self.done?.row, role)
    }

    /// Returns the cell in this column, of the invocation or else of the completion.
    pub fn field(&self, column: usize) -> Option<&'e str> {
        self.first.row.cell(column).or_else(|| self.done?.row.cell(column))
    }

    /// Whether the file has a record for the invocation alone.
    pub fn has_call(&self) -> bool {
        self.first.kind == Kind::Invoke
    }
}

/// An invocation or a completion.
pub(super) struct Step {
    /// The position of its operation in the timeline.
    pub operation: usize,
    pub is_call: bool,
    pub time: Option<Moment>,
}

/// The operations of a file, and their steps in the order of events.
pub(super) struct Timeline<'e> {
    pub operations: Vec<Operation<'e>>,
    pub steps: Vec<Step>,
}

/// A client, and the number of one of its lanes. See [`Timeline::by_time`].
#[derive(Clone, Copy, PartialEq, Eq)]
struct Lane<'e> {
    client: &'e str,
    number: usize,
}

/// The start, the end and the lane of an operation.
struct Placement<'e> {
    start: Moment,
    end: Moment,
    lane: Option<Lane<'e>>,
}

/// The order of steps that have the same time.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Rank {
    Invocation,
    /// A step of the lane that ends a call and begins the next at this time.
    Turn,
    Completion,
}

/// A step, with what sorts it.
#[derive(Clone, Copy)]
struct RankedStep {
    time: Moment,
    rank: Rank,
    operation: usize,
    is_call: bool,
}

/// Returns the time of an invocation or a completion that has a record of its own.
fn time_of(entry: &Entry<'_>, fields: &Fields<'_>) -> Option<Moment> {
    let role = if entry.kind == Kind::Invoke { Role::Start } else { Role::End };
    entry.time(fields, Role::Time).or_else(|| entry.time(fields, role))
}

fn impossible(entry: &Entry<'_>, what: &str) -> ReadError {
    let why =
        format!("{} {what}", entry.client.map_or("the process".to_owned(), |name| format!("process {name}")));
    ReadError::Malformed { line: entry.row.line, source: Malformed { index: entry.row.number, why } }
}

impl<'e> Timeline<'e> {
    /// Pairs and orders the records of a file.
    ///
    /// # Errors
    /// If the file does not say when calls began, or its records do not form operations in any order.
    pub fn of(
        entries: &'e [Entry<'e>],
        fields: &Fields<'_>,
        mapping: &Mapping,
        notes: &mut Notes,
    ) -> Result<Timeline<'e>, ReadError> {
        let has_calls = entries.iter().any(|entry| entry.kind == Kind::Invoke);
        let is_jepsen = has_calls
            && fields.path(Role::Type) == Some("type")
            && fields.path(Role::Function).is_none_or(|path| path == "f");
        if is_jepsen {
            fields.note_possible_keys(entries, notes);
        } else if has_calls || spans::are_known(fields) {
            fields.note_unused(entries, notes);
        }

        let mut timeline = if has_calls {
            if !fields.has(Role::Process) && !is_jepsen {
                return Err(
                    fields.missing("no field is known to name the client of a record", &[Role::Process])
                );
            }
            Timeline::of_events(entries, fields, mapping, notes)?
        } else if spans::are_known(fields) {
            Timeline::of_spans(entries, fields, mapping)?
        } else if fields.has(Role::Type) && entries.iter().all(|entry| entry.function == "txn") {
            let steps = (0..entries.len()).map(|operation| Step { operation, is_call: false, time: None });
            Timeline {
                operations: entries.iter().map(|entry| alone(entry, fields)).collect(),
                steps: steps.collect(),
            }
        } else if fields.has(Role::Duration)
            && let Some(time) = fields.path(Role::Time)
        {
            let [start, end] = ["start", "end"].map(|role| option(&[format!("{role}={}", quoted(time))]));
            return Err(unclear(format!(
                "add {start} if that is the time when an operation began, or {end} if it ended then"
            )));
        } else if let Some(error) = spans::unreadable_field(entries, fields, mapping) {
            return Err(error);
        } else {
            let why = "no record is an invocation, so each needs a start and an end";
            let roles = [Role::Start, Role::End];
            if fields.path(Role::Type) == Some("type")
                && let Some(first) = entries.first()
            {
                let what = format!("completes a call that it never made; {why}: {}", fields.advice(&roles));
                return Err(impossible(first, &what));
            }
            return Err(fields.missing(why, &roles));
        };

        if entries.iter().any(|entry| entry.function.is_empty()) {
            timeline.steps.retain(|step| !timeline.operations[step.operation].first.function.is_empty());
        }
        Ok(timeline)
    }

    /// Orders a file in which each record is a whole operation.
    fn of_spans(
        entries: &'e [Entry<'e>],
        fields: &Fields<'_>,
        mapping: &Mapping,
    ) -> Result<Timeline<'e>, ReadError> {
        if mapping.order == Some(Order::File) {
            return Err(unclear(
                "order=file needs one record for each invocation and each completion".to_owned(),
            ));
        }
        let entries: Vec<&Entry<'_>> = entries.iter().filter(|entry| !entry.function.is_empty()).collect();
        let spans = spans::of(&entries, fields, mapping)?;
        let mut operations = Vec::with_capacity(entries.len());
        for (entry, span) in entries.into_iter().zip(spans) {
            let done = if span.end.is_some() { Some(entry) } else { None };
            operations.push((Operation { done, ..alone(entry, fields) }, span));
        }
        Timeline::by_time(operations)
    }

    /// Orders a file with one record for each invocation and each completion.
    fn of_events(
        entries: &'e [Entry<'e>],
        fields: &Fields<'_>,
        mapping: &Mapping,
        notes: &mut Notes,
    ) -> Result<Timeline<'e>, ReadError> {
        let in_file = Timeline::in_order(entries.iter(), fields);
        let index = check_index(entries);
        // Whether ascending `:index` fields state the order of the file explicitly.
        let is_stated = entries.iter().all(|entry| entry.index.is_some())
            && entries.is_sorted_by(|a, b| a.index < b.index);
        // Find the first line whose time contradicts the order of the file.
        let contradiction = match (&in_file, &index) {
            (Ok(timeline), Ok(_)) => timeline.contradiction(is_stated),
            _ => entries
                .windows(2)
                .find(|two| time_of(&two[0], fields) > time_of(&two[1], fields))
                .map(|two| two[1].row.line),
        };
        // An order that the user gave wins. Otherwise the order of the file counts. After a contradiction,
        // the times count instead, unless `:index` states a valid order or the times give none.
        let timeline = match (mapping.order, contradiction) {
            (Some(Order::Time), _) => Timeline::sorted(entries, fields)?,
            (Some(Order::File), _) => in_file?,
            (None, None) => {
                let timeline = in_file?;
                if let Some(warning) = index? {
                    notes.warnings.push(warning.to_owned());
                }
                timeline
            }
            (None, Some(line)) => {
                let in_file = in_file.and_then(|timeline| index.map(|_| timeline));
                // Sorting must not turn a completion into that of a call before the file.
                let by_time = Timeline::sorted(entries, fields).ok().filter(|sorted| {
                    in_file
                        .as_ref()
                        .map_or(true, |file| sorted.missing_invocations() <= file.missing_invocations())
                });
                let (timeline, used) = match (in_file, by_time) {
                    (Ok(timeline), Some(_)) if is_stated => {
                        notes.other = Some(INSTEAD_OF_FILE_ORDER);
                        (timeline, "that of the file (--map order=file)")
                    }
                    (in_file, Some(timeline)) => {
                        notes.other = in_file.is_ok().then_some(INSTEAD_OF_TIME_ORDER);
                        (timeline, "that of the times, as if all came from one clock (--map order=time)")
                    }
                    (in_file, None) => {
                        (in_file?, "that of the file, because the times are missing or impossible")
                    }
                };
                notes.warnings.push(format!(
                    "the time on line {line} contradicts the order of the file; the order of events is {used}"
                ));
                timeline
            }
        };

        let cut = timeline.missing_invocations();
        if cut > 0 {
            notes.is_excerpt = true;
            notes
                .warnings
                .push(format!("the file is an excerpt: {cut} of its calls began before its first record"));
        }
        Ok(timeline)
    }

    /// Returns the number of operations whose invocation was cut off.
    fn missing_invocations(&self) -> usize {
        self.operations.iter().filter(|operation| !operation.has_call()).count()
    }

    /// Pairs records in the given order. The first record of a process may complete a call that began before
    /// all others.
    fn in_order(
        entries: impl Iterator<Item = &'e Entry<'e>>,
        fields: &Fields<'_>,
    ) -> Result<Timeline<'e>, ReadError> {
        let mut operations = Vec::<Operation<'e>>::new();
        let mut steps = Vec::new();
        // The invocations that are added for completions whose invocation is not in the file.
        let mut early = Vec::new();
        // The open call of each client that has had a record, if there is one.
        let mut open: FxHashMap<Option<&str>, Option<usize>> = FxHashMap::default();
        for entry in entries {
            let is_call = entry.kind == Kind::Invoke;
            let time = time_of(entry, fields);
            let next = operations.len();
            if entry.client.is_none() && fields.has(Role::Process) {
                return Err(ReadError::Garbled {
                    line: entry.row.line,
                    why: "the record has no :process".to_owned(),
                });
            }
            let now_open = if is_call { Some(next) } else { None };
            let was_open = open.insert(entry.client, now_open);
            // `was_open` is `None` at a client's first record, and `Some(None)` if the client has no open
            // call.
            let operation = match (was_open, is_call) {
                (Some(Some(call)), true) => {
                    let line = operations[call].first.row.line;
                    let advice = "complete that one first, with the type info if its outcome is unknown";
                    return Err(impossible(
                        entry,
                        &format!("makes a call while its call of line {line} is open: {advice}"),
                    ));
                }
                (Some(None), false) => {
                    return Err(impossible(
                        entry,
                        "completes a call that it never made, or completed already",
                    ));
                }
                (Some(Some(call)), false) => {
                    let is_named = fields.cell(entry.row, Role::Function).is_some();
                    if is_named
                        && entry.function != operations[call].first.function
                        && entry.function != "txn"
                    {
                        return Err(impossible(entry, "completes another function than it called"));
                    }
                    operations[call].done = Some(entry);
                    call
                }
                (_, true) => {
                    operations.push(Operation { done: None, ..alone(entry, fields) });
                    next
                }
                (None, false) => {
                    operations.push(alone(entry, fields));
                    early.push(Step { operation: next, is_call: true, time: None });
                    next
                }
            };
            steps.push(Step { operation, is_call, time });
        }
        early.extend(steps);
        Ok(Timeline { operations, steps: early })
    }

    /// Returns the first line with a time that contradicts the order of the steps.
    fn contradiction(&self, is_stated: bool) -> Option<usize> {
        let mut order = TimeOrder::default();
        let mut starts = vec![None; self.operations.len()];
        for step in &self.steps {
            let Some(time) = step.time else { continue };
            let operation = &self.operations[step.operation];
            match operation.done {
                Some(done) if !step.is_call => {
                    order.completion(done.row.line, starts[step.operation].unwrap_or(time), time, is_stated)
                }
                _ => order.invocation(operation.first.row.line, time, is_stated),
            }
            starts[step.operation] = Some(time);
        }
        order.contradiction
    }

    /// Pairs and orders records by their times.
    fn sorted(entries: &'e [Entry<'e>], fields: &Fields<'_>) -> Result<Timeline<'e>, ReadError> {
        let mut timed = Vec::with_capacity(entries.len());
        for entry in entries {
            let Some(time) = time_of(entry, fields) else {
                let why = "the record has no time to order it by".to_owned();
                return Err(ReadError::Garbled { line: entry.row.line, why });
            };
            timed.push((time, entry));
        }

        // Exports often have the newest record first.
        if timed.is_sorted_by(|(earlier, _), (later, _)| earlier >= later)
            && !timed.is_sorted_by_key(|(time, _)| *time)
        {
            timed.reverse();
        }
        timed.sort_by_key(|(time, _)| *time);
        let first = timed.first().map_or(0, |(time, _)| *time);
        let paired = Timeline::in_order(timed.into_iter().map(|(_, entry)| entry), fields)?;

        let mut operations = Vec::with_capacity(paired.operations.len());
        for operation in paired.operations {
            // A call that was cut off began before all others.
            let start =
                if operation.has_call() { time_of(operation.first, fields).unwrap_or(first) } else { first };
            let end = operation.done.and_then(|done| time_of(done, fields));
            operations.push((operation, Span { start, end }));
        }
        Timeline::by_time(operations)
    }

    /// Orders operations by their start and end. Those that touch at one time are concurrent, as in
    /// Porcupine.
    ///
    /// A client has one lane for each of its calls that overlap, and each lane is a process. At any time only
    /// one lane may end a call and begin the next: with two, any order of the four steps would put a call of
    /// one before a call of the other.
    fn by_time(mut spans: Vec<(Operation<'e>, Span)>) -> Result<Timeline<'e>, ReadError> {
        spans.sort_by_key(|(_, span)| (span.start, span.end.unwrap_or(Moment::MAX)));

        // The end of the last call in each lane of each client.
        let mut lanes: FxHashMap<&str, Vec<Moment>> = FxHashMap::default();
        // The lane that ends a call and begins the next at each time.
        let mut turns: FxHashMap<Moment, Lane<'_>> = FxHashMap::default();
        let mut operations = Vec::with_capacity(spans.len());
        let mut places = Vec::with_capacity(spans.len());
        let has_locks = spans
            .iter()
            .any(|(operation, ..)| matches!(operation.first.function.as_bytes(), b"acquire" | b"lock"));
        for (number, (mut operation, Span { start, end })) in spans.into_iter().enumerate() {
            // Take the client's first free lane, or add one. A lane whose last call ends exactly at `start`
            // is free only if it gets the turn for that time.
            let lane = operation.first.client.map(|client| {
                let ends = lanes.entry(client).or_default();
                let free = (0..ends.len()).find(|&number| {
                    let lane = Lane { client, number };
                    ends[number] < start
                        || ends[number] == start && *turns.entry(start).or_insert(lane) == lane
                });
                let number = free.unwrap_or(ends.len());
                ends.resize(ends.len().max(number + 1), start);
                ends[number] = end.unwrap_or(start);
                Lane { client, number }
            });
            // Lane 0 keeps the client's name. Further lanes are named `CLIENT#2` and so on, and an operation
            // without a client gets its own process.
            match lane {
                Some(Lane { number: 0, .. }) => {}
                _ if has_locks => {
                    return Err(impossible(
                        operation.first,
                        "has no name, or calls that overlap, so the holder of a lock is unknown",
                    ));
                }
                Some(lane) => {
                    operation.process = Some(format!("\"{}#{}\"", lane.client, lane.number + 1).into())
                }
                None => operation.process = Some(number.to_string().into()),
            }
            // A call that never returned gets a completion of unknown outcome, which frees its lane.
            places.push(Placement { start, end: end.unwrap_or(start), lane });
            operations.push(operation);
        }

        let mut steps = Vec::with_capacity(2 * places.len());
        for (operation, Placement { start, end, lane }) in places.into_iter().enumerate() {
            for (time, usual_rank) in [(start, Rank::Invocation), (end, Rank::Completion)] {
                let is_call = usual_rank == Rank::Invocation;
                let has_turn = !turns.is_empty() && lane.is_some() && turns.get(&time) == lane.as_ref();
                let rank = if has_turn { Rank::Turn } else { usual_rank };
                steps.push(RankedStep { time, rank, operation, is_call });
            }
        }
        sort_nearly_sorted(&mut steps, |a, b| a.time < b.time || a.time == b.time && a.rank < b.rank);

        let steps = steps.into_iter().map(|RankedStep { time, operation, is_call, .. }| Step {
            operation,
            is_call,
            time: Some(time),
        });
        Ok(Timeline { operations, steps: steps.collect() })
    }
}

/// Sorts stably by insertion sort. Few calls are open at a time, so most steps are only a few positions away
/// from their final one. After 16 moves per item on average, this falls back to the standard sort.
fn sort_nearly_sorted<T: Copy>(items: &mut [T], is_less: impl Fn(&T, &T) -> bool) {
    let mut moves_left = 16 * items.len();
    for next in 1..items.len() {
        let item = items[next];
        let mut at = next;
        while at > 0 && moves_left > 0 && is_less(&item, &items[at - 1]) {
            items[at] = items[at - 1];
            at -= 1;
            moves_left -= 1;
        }
        items[at] = item;
    }

    if moves_left == 0 {
        // Comparing the two bools gives `Less` if a < b, `Greater` if b < a, and `Equal` otherwise.
        items.sort_by(|a, b| is_less(b, a).cmp(&is_less(a, b)));
    }
}

/// Returns the operation that has only this record.
fn alone<'e>(entry: &'e Entry<'e>, fields: &Fields<'_>) -> Operation<'e> {
    Operation {
        first: entry,
        done: Some(entry),
        process: fields.cell(entry.row, Role::Process).map(Cow::Borrowed),
    }
}

/// Checks that `:index` agrees with the order of the file. Returns a warning if it says nothing about that
/// order.
fn check_index(entries: &[Entry<'_>]) -> Result<Option<&'static str>, ReadError> {
    let indexes: FxHashSet<i64> = entries.iter().filter_map(|entry| entry.index).collect();
    if indexes.len() == 1 && entries.iter().filter(|entry| entry.index.is_some()).count() > 1 {
        return Ok(Some("all records have the same :index, so their order is taken as the order of events"));
    }
    let mut order = IndexOrder::default();
    for entry in entries {
        let Some(index) = entry.index else { continue };
        let checked = order.check(index, &SourceProcess::Name(entry.client.unwrap_or_default().to_owned()));
        checked.map_err(|why| ReadError::Garbled { line: entry.row.line, why })?;
    }
    if order.is_per_process() { Ok(Some(IndexOrder::PER_PROCESS)) } else { Ok(None) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    #[test]
    fn steps_are_sorted_stably_however_far_they_are_from_their_places() {
        let mut rng = Rng::new(1);
        for spread in [1, 4, 40, 4_000] {
            let mut items: Vec<(u64, u64)> = (0..500).map(|at| (at / 3 + rng.below(spread), at)).collect();
            let mut expected = items.clone();
            expected.sort_unstable();
            sort_nearly_sorted(&mut items, |a, b| a.0 < b.0);
            assert_eq!(items, expected, "{spread}");
        }
    }
}
