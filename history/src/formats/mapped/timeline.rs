//! Pairs records into operations, and puts their invocations and completions in order.

use super::super::mapping::{Order, option, quoted};
use super::super::vocabulary::{Kind, Role};
use super::super::{Mapping, OtherReading, ReadError};
use super::fields::Fields;
use super::meaning::Entry;
use super::{Notes, spans, unclear};
use crate::Malformed;
use crate::formats::jepsen::order::IndexOrder;
use crate::formats::jepsen::record::SourceProcess;
use crate::formats::syntax::times::{Moment, TimeOrder};
use rustc_hash::{FxHashMap, FxHashSet};
use std::borrow::Cow;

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
        fields.cell(self.first.row, role).or_else(|| fields.cell(self.done?.row, role))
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

/// Returns the time of an invocation or a completion that has a record of its own.
fn time_of(entry: &Entry<'_>, fields: &Fields<'_>) -> Option<Moment> {
    let own = if entry.kind == Kind::Invoke { Role::Start } else { Role::End };
    entry.time(fields, Role::Time).or_else(|| entry.time(fields, own))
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
        } else if let Some(time) = fields.path(Role::Time).filter(|_| fields.has(Role::Duration)) {
            let [start, end] = ["start", "end"].map(|role| option(&[format!("{role}={}", quoted(time))]));
            return Err(unclear(format!(
                "add {start} if that is the time when an operation began, or {end} if it ended then"
            )));
        } else if let Some(error) = spans::unreadable_field(entries, fields, mapping) {
            return Err(error);
        } else {
            let why = "no record is an invocation, so each needs a start and an end";
            let roles = [Role::Start, Role::End];
            return Err(match entries.first().filter(|_| fields.path(Role::Type) == Some("type")) {
                Some(first) => impossible(
                    first,
                    &format!("completes a call that it never made; {why}: {}", fields.advice(&roles)),
                ),
                None => fields.missing(why, &roles),
            });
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
        let spans = spans::of(&entries, fields, mapping)?.into_iter().zip(entries);
        let spans = spans.map(|((start, end), entry)| {
            (Operation { done: end.map(|_| entry), ..alone(entry, fields) }, start, end)
        });
        Timeline::by_time(spans.collect())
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
        let is_stated = entries.iter().all(|entry| entry.index.is_some())
            && entries.is_sorted_by(|a, b| a.index < b.index);
        let contradiction = match (&in_file, &index) {
            (Ok(timeline), Ok(_)) => timeline.contradiction(is_stated),
            _ => entries
                .windows(2)
                .find(|two| time_of(&two[0], fields) > time_of(&two[1], fields))
                .map(|two| two[1].row.line),
        };
        let by_time = || Timeline::sorted(entries, fields);
        let timeline = match (mapping.order, contradiction) {
            (Some(Order::Time), _) => by_time()?,
            (Some(Order::File), _) => in_file?,
            (None, None) => {
                let timeline = in_file?;
                notes.warnings.extend(index?.map(str::to_owned));
                timeline
            }
            (None, Some(line)) => {
                let other = |chosen, entry| Some(OtherReading { chosen, entry, is_as_likely: is_stated });
                let in_file = in_file.and_then(|timeline| index.map(|_| timeline));
                // Sorting must not turn a completion into that of a call before the file.
                let by_time = by_time()
                    .ok()
                    .filter(|sorted| in_file.as_ref().map_or(true, |file| sorted.cut() <= file.cut()));
                let (timeline, used) = match (in_file, by_time) {
                    (Ok(timeline), Some(_)) if is_stated => {
                        notes.other = other("order=file", "order=time");
                        (timeline, "that of the file (--map order=file)")
                    }
                    (in_file, Some(timeline)) => {
                        notes.other = other("order=time", "order=file").filter(|_| in_file.is_ok());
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
        if timeline.cut() > 0 {
            notes.is_excerpt = true;
            let cut = timeline.cut();
            notes
                .warnings
                .push(format!("the file is an excerpt: {cut} of its calls began before its first record"));
        }
        Ok(timeline)
    }

    /// Returns the number of operations whose invocation was cut off.
    fn cut(&self) -> usize {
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
        let mut early = Vec::new();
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
            let operation = match (open.insert(entry.client, is_call.then_some(next)), is_call) {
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
            let (Some(time), operation) = (step.time, &self.operations[step.operation]) else { continue };
            match operation.done.filter(|_| !step.is_call) {
                Some(done) => {
                    order.completion(done.row.line, starts[step.operation].unwrap_or(time), time, is_stated)
                }
                None => order.invocation(operation.first.row.line, time, is_stated),
            }
            starts[step.operation] = Some(time);
        }
        order.contradiction
    }

    /// Pairs and orders records by their times.
    fn sorted(entries: &'e [Entry<'e>], fields: &Fields<'_>) -> Result<Timeline<'e>, ReadError> {
        let timed = |entry: &'e Entry<'e>| match time_of(entry, fields) {
            Some(time) => Ok((time, entry)),
            None => Err(ReadError::Garbled {
                line: entry.row.line,
                why: "the record has no time to order it by".to_owned(),
            }),
        };
        let mut timed = entries.iter().map(timed).collect::<Result<Vec<_>, _>>()?;
        // Exports often have the newest record first.
        if timed.is_sorted_by(|a, b| a.0 >= b.0) && !timed.is_sorted_by_key(|(time, _)| *time) {
            timed.reverse();
        }
        timed.sort_by_key(|(time, _)| *time);
        let first = timed.first().map_or(0, |(time, _)| *time);
        let paired = Timeline::in_order(timed.into_iter().map(|(_, entry)| entry), fields)?;
        let span = |operation: Operation<'e>| {
            let start = time_of(operation.first, fields).filter(|_| operation.has_call()).unwrap_or(first);
            let end = operation.done.and_then(|done| time_of(done, fields));
            (operation, start, end)
        };
        Timeline::by_time(paired.operations.into_iter().map(span).collect())
    }

    /// Orders operations by their start and end. Those that touch at one time are concurrent, as in
    /// Porcupine.
    ///
    /// A client has one lane for each of its calls that overlap, and each lane is a process. At any time only
    /// one lane may end a call and begin the next: with two, any order of the four steps would put a call of
    /// one before a call of the other.
    fn by_time(mut spans: Vec<(Operation<'e>, Moment, Option<Moment>)>) -> Result<Timeline<'e>, ReadError> {
        spans.sort_by(|a, b| {
            a.1.cmp(&b.1).then_with(|| a.2.unwrap_or(Moment::MAX).cmp(&b.2.unwrap_or(Moment::MAX)))
        });
        let mut lanes: FxHashMap<&str, Vec<Moment>> = FxHashMap::default();
        let mut turns: FxHashMap<Moment, (&str, usize)> = FxHashMap::default();
        let mut operations = Vec::with_capacity(spans.len());
        let mut places = Vec::with_capacity(spans.len());
        let has_locks = spans
            .iter()
            .any(|(operation, ..)| matches!(operation.first.function.as_bytes(), b"acquire" | b"lock"));
        for (number, (mut operation, start, end)) in spans.into_iter().enumerate() {
            let lane = operation.first.client.map(|client| {
                let ends = lanes.entry(client).or_default();
                let mut is_free = |lane: &usize| {
                    ends[*lane] < start
                        || ends[*lane] == start
                            && *turns.entry(start).or_insert((client, *lane)) == (client, *lane)
                };
                let lane = (0..ends.len()).find(&mut is_free).unwrap_or(ends.len());
                ends.resize(ends.len().max(lane + 1), start);
                ends[lane] = end.unwrap_or(start);
                (client, lane)
            });
            match lane {
                Some((_, 0)) => {}
                _ if has_locks => {
                    return Err(impossible(
                        operation.first,
                        "has no name, or calls that overlap, so the holder of a lock is unknown",
                    ));
                }
                Some((client, lane)) => operation.process = Some(format!("\"{client}#{}\"", lane + 1).into()),
                None => operation.process = Some(number.to_string().into()),
            }
            // A call that never returned gets a completion of unknown outcome, which frees its lane.
            places.push((start, end.unwrap_or(start), lane));
            operations.push(operation);
        }

        // At one time, calls come first, then the steps of the lane that has the turn, and then completions.
        let mut steps = Vec::with_capacity(2 * places.len());
        for (operation, (start, end, lane)) in places.into_iter().enumerate() {
            let mut add = |time: Moment, is_call: bool| {
                let has_turn = !turns.is_empty() && lane.is_some() && turns.get(&time) == lane.as_ref();
                let rank = if has_turn { 1 } else { 2 * u8::from(!is_call) };
                steps.push((time, rank, operation, is_call));
            };
            add(start, true);
            add(end, false);
        }
        sort_nearly_sorted(&mut steps, |a, b| a.0 < b.0 || a.0 == b.0 && a.1 < b.1);

        let steps = steps.into_iter().map(|(time, _, operation, is_call)| Step {
            operation,
            is_call,
            time: Some(time),
        });
        Ok(Timeline { operations, steps: steps.collect() })
    }
}

/// Sorts stably. Few calls are open at a time, so most steps are only a few places away from theirs, which a
/// merge sort cannot use.
fn sort_nearly_sorted<T: Copy>(items: &mut [T], is_less: impl Fn(&T, &T) -> bool) {
    let mut moves_left = 16 * items.len();
    for next in 1..items.len() {
        let item = items[next];
        let mut at = next;
        while at > 0 && moves_left > 0 && is_less(&item, &items[at - 1]) {
            items[at] = items[at - 1];
            (at, moves_left) = (at - 1, moves_left - 1);
        }
        items[at] = item;
    }

    if moves_left == 0 {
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
    Ok(order.is_per_process().then_some(IndexOrder::PER_PROCESS))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Rng;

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
