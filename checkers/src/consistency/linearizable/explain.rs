//! Explains violations of linearizability in sentences that name the operations involved.
//!
//! The checkers report a violation as event indexes. This module looks up the operations of these events,
//! names the anomaly (stale read, lost update, and so on), and writes its text.
//!
//! For registers with unique values, a violation is given by [`Zone`]s. A *block* is a write with the
//! compare-and-sets and reads that depend on it, and its zone is the time between the first return and the
//! last invocation of these operations. If that return comes first, the zone is *forward*: the register must
//! hold the values of the block for all that time. In a zone, event 0 stands for the initial value.

use crate::explanation::times::shown_times;
use crate::explanation::{hints, phrase};
use crate::objects::register::unique::{RegisterViolation, Zone};
use crate::objects::violation::{ExplanationPart, ViolationKind};
use crate::{Anomaly, Violation};
use history::{
    Call, Event, EventNumber, FailReason, History, Key, NodeId, Op, Outcome, ProcessId, Reply, Value,
};

/// The largest number of operations that an explanation lists.
const MAX_LISTED: usize = 16;

/// Explains violations on one object in sentences that name the operations involved.
pub(crate) struct OpExplainer<'h> {
    /// The history that contains the violation.
    pub history: &'h History,
    /// The key of the object that the violation is on.
    pub key: Key,
    /// The initial value of the object, as text.
    pub beginning: String,
    /// Whether to name the object of each operation, because a violation is on several objects together.
    pub names_objects: bool,
}

/// Returns the value that an operation read, if that is known.
fn saw(op: &Op<'_>) -> Option<Option<Value>> {
    match (op.call, op.outcome) {
        (Call::Read { .. }, Outcome::Ok(Reply::Read(value))) => Some(*value),
        (Call::Cas { .. }, Outcome::Fail(FailReason::Mismatch { found })) => Some(*found),
        (Call::Cas { expected, .. }, outcome) if !outcome.is_fail() => Some(*expected),
        _ => None,
    }
}

/// Returns the value that an operation was to write, whatever its outcome.
fn written_value(op: &Op<'_>) -> Option<Value> {
    match op.call {
        Call::Write { value, .. }
        | Call::Cas { new: value, .. }
        | Call::Add { value, .. }
        | Call::Append { value, .. }
        | Call::Enqueue { value, .. }
        | Call::Guarded { value, .. } => Some(*value),
        _ => None,
    }
}

/// Returns the value that an operation wrote, or may have written.
fn wrote(op: &Op<'_>) -> Option<Value> {
    if op.outcome.is_fail() { None } else { written_value(op) }
}

/// Returns whether an event is an invocation or a completion by this process.
fn is_of_process(event: &Event, process: ProcessId) -> bool {
    match event {
        Event::Invoke { process: other, .. } | Event::Complete { process: other, .. } => *other == process,
        _ => false,
    }
}

/// Returns whether an operation that had begun before `read` completed may have written this value. A failed
/// write counts, because it is already part of the explanation. A failed compare-and-set is normal.
fn may_explain(write: &Op<'_>, read: &Op<'_>, value: Value) -> bool {
    let is_refused = write.outcome.is_fail() && matches!(write.call, Call::Cas { .. });
    written_value(write) == Some(value) && Some(write.invoked) < read.completed && !is_refused
}

/// Says which value an operation read from an object.
fn describe_read(op: &Op<'_>, key: Key) -> String {
    format!("{} read {} from {key}", op.process, phrase::value(saw(op).flatten()))
}

impl<'h> OpExplainer<'h> {
    /// Returns an explainer for violations on the object `key` alone, whose initial value is `beginning`.
    pub fn new(history: &'h History, key: Key, beginning: String) -> OpExplainer<'h> {
        OpExplainer { history, key, beginning, names_objects: false }
    }

    /// Returns the operation that an event belongs to, its invocation or its return.
    fn op(&self, event: u32) -> Op<'h> {
        let entries = self.history.entries();
        let at = event as usize;
        let invoked = match &entries[at].event {
            Event::Complete { process, .. } => {
                entries[..at].iter().rposition(|entry| is_of_process(&entry.event, *process))
            }
            _ => Some(at),
        };
        invoked.and_then(|at| self.history.invoked_by(at)).expect("violations refer to events of operations")
    }

    /// Describes an operation with its node.
    fn with_node(&self, op: &Op<'_>) -> String {
        let named = op.call.key().filter(|key| self.names_objects || *key != self.key);
        let other = named.map(|key| key.to_string());
        format!("{}'s {}{}", op.process, phrase::operation(op, other.as_deref()), op.node.location_suffix())
    }

    /// Describes an operation with its node, its events and its times.
    fn full(&self, op: &Op<'_>) -> String {
        let from = EventNumber(op.invoked);
        let began = self.times(&[self.time(op.invoked)]);
        let when = match op.completed {
            Some(at) if op.outcome.is_unknown() => {
                format!(
                    "event {from}{began}, unknown since event {}{}",
                    EventNumber(at),
                    self.times(&[self.time(at)])
                )
            }
            Some(at) => {
                format!(
                    "{}{}",
                    phrase::events(from, EventNumber(at)),
                    self.times(&[self.time(op.invoked), self.time(at)])
                )
            }
            None => format!("event {from}{began}, never completed"),
        };
        format!("{} ({when})", self.with_node(op))
    }

    fn time(&self, event: usize) -> history::Time {
        self.history.entries()[event].time
    }

    fn times(&self, times: &[history::Time]) -> String {
        self.history.entries().last().map_or_else(String::new, |last| shown_times(times, last.time))
    }

    /// Describes an event with its time.
    fn at(&self, event: u32) -> String {
        match self.history.entries().get(event as usize) {
            Some(entry) if self.times(&[entry.time]).is_empty() => {
                format!("event {}", EventNumber(event as usize))
            }
            Some(entry) => format!("event {} ({})", EventNumber(event as usize), entry.time),
            None => "the end".to_owned(),
        }
    }

    fn anomaly(&self, name: &str, explanation: String, ops: &[Op<'_>]) -> Anomaly {
        let events = ops.iter().flat_map(|op| [Some(op.invoked), op.completed]).flatten();
        Anomaly::new(name, self.key, explanation, events)
    }

    /// Explains a violation of a register with unique values.
    fn register_violation(&self, violation: &RegisterViolation) -> Anomaly {
        match *violation {
            RegisterViolation::Unwritten { seen_by } => {
                let reader = self.op(seen_by);
                self.phantom(&reader, saw(&reader).flatten())
            }
            RegisterViolation::ReplacedTwice { one, other } => {
                self.replaced_twice(&self.op(one), &self.op(other))
            }
            RegisterViolation::Circular { at } => self.circular(self.op(at)),
            RegisterViolation::Disordered { later, earlier } => {
                self.disordered(&self.op(later), &self.op(earlier))
            }
            RegisterViolation::Overlap { one, other } => self.overlap(one, other),
            RegisterViolation::Within { inner, outer } => self.within(inner, outer),
        }
    }

    /// Appends the hint to use `--initial` to the explanation of an anomaly, if the object is initially nil
    /// and the anomaly contains a read that no write explains and that began before any write had completed.
    pub fn hinted(&self, mut anomaly: Anomaly) -> Anomaly {
        if self.beginning != "nil" {
            return anomaly;
        }
        let first_write = self.writes().filter(|op| op.outcome.is_ok()).filter_map(|op| op.completed).min();
        if let Some(value) =
            anomaly.events.iter().find_map(|event| self.unexplained_value(*event, first_write))
        {
            anomaly.story += &hints::initial(value);
        }
        anomaly
    }

    /// Returns the operations that were to write to the object, whatever their outcomes.
    fn writes(&self) -> impl Iterator<Item = Op<'h>> {
        self.history.ops().filter(|op| op.call.key() == Some(self.key) && written_value(op).is_some())
    }

    /// Returns the value of the read that `event` invokes, if no write explains the value and the read began
    /// before the event `first_write`.
    fn unexplained_value(&self, event: usize, first_write: Option<usize>) -> Option<Value> {
        let Event::Invoke { call: Call::Read { .. } | Call::Cas { .. }, .. } =
            self.history.entries()[event].event
        else {
            return None;
        };
        let read = self.op(event as u32);
        if read.outcome.is_unknown() {
            return None;
        }
        let value = saw(&read).flatten()?;
        let is_first = first_write.is_none_or(|completed| read.invoked < completed);
        (is_first && !self.writes().any(|write| may_explain(&write, &read, value))).then_some(value)
    }

    /// Creates an anomaly with this name about the operations to which `events` belong, given as event
    /// indexes. `explanation` gets the number of the operations and a list of them, and returns the text of
    /// the anomaly.
    pub fn listing(
        &self,
        name: &str,
        events: &[u32],
        explanation: impl FnOnce(usize, &str) -> String,
    ) -> Anomaly {
        let ops: Vec<Op<'h>> = events.iter().map(|event| self.op(*event)).collect();
        let mut lines: Vec<String> = ops.iter().take(MAX_LISTED).map(|op| self.full(op)).collect();
        if ops.len() > MAX_LISTED {
            lines.push(format!("and {} more", ops.len() - MAX_LISTED));
        }
        self.anomaly(name, explanation(ops.len(), &lines.join("; ")), &ops)
    }

    /// Creates the anomaly for a violation that a fast algorithm found, with its explanation.
    pub fn violation(&self, violation: &Violation) -> Anomaly {
        match &violation.0 {
            ViolationKind::Register(violation) => self.register_violation(violation),
            ViolationKind::Phantom { seen_by, value } => self.phantom(&self.op(*seen_by), Some(*value)),
            ViolationKind::Described { name, parts } => {
                let mut explanation = String::new();
                let mut ops = Vec::new();
                for part in parts {
                    match part {
                        ExplanationPart::Text(words) => explanation.push_str(words),
                        ExplanationPart::At(event) => explanation.push_str(&self.at(*event)),
                        ExplanationPart::Op(event) | ExplanationPart::Brief(event) => {
                            let op = self.op(*event);
                            let brief = matches!(part, ExplanationPart::Brief(_));
                            explanation.push_str(&if brief { self.with_node(&op) } else { self.full(&op) });
                            ops.push(op);
                        }
                    }
                }
                self.anomaly(name, explanation, &ops)
            }
        }
    }

    /// Creates the anomaly that the operations on an object have no linearizable order. `core` contains the
    /// invocations of a few operations that rule out every order, and `stuck` is the event index of the first
    /// return that no order explains.
    pub fn no_order(&self, core: &[u32], stuck: u32) -> Anomaly {
        let last = self.op(stuck);
        self.listing("not linearizable", core, |count, list| {
            format!(
                "Everything on {} before {} can be explained. Then {} returned, and no order of the operations \
                 explains all results any more. These {count} operations alone rule out every order, whether the \
                 other changes took effect or not, given that {} was initially {}: {list}.",
                self.key,
                self.at(stuck),
                self.with_node(&last),
                self.key,
                self.beginning,
            )
        })
    }

    /// An operation returned a value that was never written, or only by operations that certainly failed.
    fn phantom(&self, reader: &Op<'h>, value: Option<Value>) -> Anomaly {
        let writer = self.writes().find(|op| {
            op.outcome.is_fail() && written_value(op) == value && Some(op.invoked) < reader.completed
        });
        let process = reader.process;
        let key = self.key;
        let value = phrase::value(value);
        match writer {
            Some(writer) => {
                let explanation = format!(
                    "{process} read {value} from {key}. {} was to write that, and what failed must never be seen.{}",
                    self.full(&writer),
                    hints::misrecorded(hints::ambiguous_failure(writer.outcome))
                );
                self.anomaly("aborted read", explanation, &[writer, *reader])
            }
            None => {
                let explanation = format!(
                    "{process} read {value} from {key}, which was initially {}. But {value} was never written to it.",
                    self.beginning
                );
                self.anomaly("phantom value", explanation, &[*reader])
            }
        }
    }

    /// Describes a write that took effect. If its outcome is unknown, says how that is known.
    fn proven(&self, op: &Op<'_>) -> String {
        if op.outcome.is_unknown() {
            format!("{}, whose value was read,", self.full(op))
        } else {
            self.full(op)
        }
    }

    fn replaced_twice(&self, one: &Op<'_>, other: &Op<'_>) -> Anomaly {
        let value = phrase::value(saw(one).flatten());
        let explanation = format!(
            "{} held {value} for one stretch of time only. Yet both {} and {} replaced it. The second of them \
             should have found the value of the first: one of the two updates is lost.",
            self.key,
            self.proven(one),
            self.proven(other)
        );
        self.anomaly("lost update", explanation, &[*one, *other])
    }

    /// Explains a cycle of compare-and-sets, each of which expects the value that the next one writes.
    fn circular(&self, start: Op<'h>) -> Anomaly {
        let mut chain = vec![start];
        while chain.len() < MAX_LISTED {
            let wanted = saw(&chain[chain.len() - 1]).flatten();
            let writer = self.history.ops().find(|op| {
                op.call.key() == Some(self.key) && !op.outcome.is_fail() && written_value(op) == wanted
            });
            match writer {
                Some(op) if chain.iter().all(|known| known.invoked != op.invoked) => chain.push(op),
                _ => break,
            }
        }
        let listed: Vec<String> = chain.iter().map(|op| self.full(op)).collect();
        let explanation = format!(
            "Each of these compare-and-sets expects a value that only the next one writes, and the last expects \
             that of one before it, so none can have been the first: {}.",
            listed.join("; ")
        );
        self.anomaly("circular updates", explanation, &chain)
    }

    /// Explains that `later` had returned when `earlier` was invoked, but must come after it.
    fn disordered(&self, later: &Op<'_>, earlier: &Op<'_>) -> Anomaly {
        let key = self.key;
        let (name, lead) = match wrote(earlier) {
            Some(value) if saw(later).flatten() == Some(value) => {
                ("future read", format!("{} before {value} was written.", describe_read(later, key)))
            }
            Some(value) => (
                "future read",
                format!(
                    "{}, which was made from {value} by compare-and-set, before {value} was written.",
                    describe_read(later, key)
                ),
            ),
            None => {
                let newer = phrase::value(wrote(later).or(saw(later).flatten()));
                (
                    "stale read",
                    format!("{}, although {newer} had already replaced it.", describe_read(earlier, key)),
                )
            }
        };
        let explanation = format!(
            "{lead} {} had returned by {}, before {} was invoked at {}.",
            self.with_node(later),
            self.at(later.completed.unwrap_or(later.invoked) as u32),
            self.with_node(earlier),
            self.at(earlier.invoked as u32)
        );
        self.anomaly(name, explanation, &[*earlier, *later])
    }

    /// Explains that the initial value was read after `newer` had replaced it.
    fn stale_initial(&self, initial: Zone, newer: Zone) -> Option<Anomaly> {
        let read = self.op(initial.last);
        // Compare-and-sets may have made other values from the initial one.
        let (seen, _) = self.last_seen(initial);
        let is_initial = seen == self.beginning;
        let is_read = initial.first == 0 && is_initial && matches!(read.call, Call::Read { .. });
        if !is_read {
            return None;
        }
        Some(self.disordered(&self.op(newer.first), &read))
    }

    /// Explains that two forward zones overlap, so the register would have to hold two values at once.
    fn overlap(&self, one: Zone, other: Zone) -> Anomaly {
        if let Some(anomaly) = self.stale_initial(one, other).or_else(|| self.stale_initial(other, one)) {
            return anomaly;
        }
        let ops = self.ops(&[one.first, one.last, other.first, other.last]);
        if let Some(explanation) = self.overtaken(one, other).or_else(|| self.overtaken(other, one)) {
            return self.anomaly("stale read", explanation, &ops);
        }
        let [(saw_one, by_one), (saw_other, by_other)] = [one, other].map(|zone| self.last_seen(zone));
        let lead = match (one.first, other.first) {
            (0, _) => self.replaced(one, other),
            (_, 0) => self.replaced(other, one),
            _ => format!(
                "{by_one} read {saw_one} and {by_other} read {saw_other} from {}, but no order of the writes allows both.",
                self.key
            ),
        };
        let explanation = format!("{lead} {} {} It cannot do both.", self.holds(one), self.holds(other));
        self.anomaly(self.stale_name(one), explanation, &ops)
    }

    /// Explains two overlapping zones by the last read of `older`, if each has only one value, and their
    /// writes came one after the other.
    fn overtaken(&self, older: Zone, newer: Zone) -> Option<String> {
        let [first_write, second_write] = [self.op(older.root?), self.op(newer.root?)];
        let [read, witness] = [self.op(older.last), self.op(newer.first)];
        let (Call::Write { value: old, .. }, Call::Write { value: new, .. }, Call::Read { .. }) =
            (first_write.call, second_write.call, read.call)
        else {
            return None;
        };
        let is_in_order = first_write.outcome.is_ok() && first_write.completed? < second_write.invoked;
        let is_acknowledgement = witness.invoked == second_write.invoked;
        let is_plain = saw(&read) == Some(Some(*old))
            && matches!(self.op(newer.last).call, Call::Read { .. })
            && (is_acknowledgement || saw(&witness) == Some(Some(*new)));
        if !is_in_order || !is_plain {
            return None;
        }

        let mut explanation = match (read.node, witness.node) {
            (NodeId(0), _) | (_, NodeId(0)) => {
                format!("{}, although {new} had replaced it.", describe_read(&read, self.key))
            }
            (reader, other) => {
                let verb = if is_acknowledgement { "acknowledged" } else { "returned" };
                format!("{reader} returned {old} for {} after {other} had {verb} {new}.", self.key)
            }
        };
        explanation +=
            &format!(" First came {}, and then {}", self.full(&first_write), self.full(&second_write));
        if !is_acknowledgement {
            explanation += &format!(", which {} had seen", self.full(&witness));
        }
        Some(format!("{explanation}. Only after that began {}.", self.full(&read)))
    }

    /// Explains that the block of `inner` had to take effect while the register held the values of `outer`.
    fn within(&self, inner: Zone, outer: Zone) -> Anomaly {
        if let Some(anomaly) = self.stale_initial(outer, inner) {
            return anomaly;
        }
        let first = self.op(inner.first);
        let last = self.op(inner.last);
        let between = if first.invoked == last.invoked {
            format!("Yet {} took effect entirely in between.", self.full(&first))
        } else {
            format!(
                "Yet {} was invoked within that time, at {}, and {} returned within that time, at {}: both are \
                 about {}, so the register held that in between.",
                self.with_node(&last),
                self.at(inner.last),
                self.with_node(&first),
                self.at(inner.first),
                self.values(inner)
            )
        };
        let ops = [Some(outer.first), Some(outer.last), inner.root, Some(inner.first), Some(inner.last)];
        let ops: Vec<u32> = ops.into_iter().flatten().collect();
        let lead = self.replaced(outer, inner);
        self.anomaly(
            self.stale_name(outer),
            format!("{lead} {} {between}", self.holds(outer)),
            &self.ops(&ops),
        )
    }

    /// Returns a sentence: the last operation of `zone` read a value although the first one of `other` had
    /// replaced it.
    fn replaced(&self, zone: Zone, other: Zone) -> String {
        let (saw, process) = self.last_seen(zone);
        let key = self.key;
        let [first, other] = [zone, other].map(|zone| self.first_value(zone));
        if saw == first {
            return format!("{process} read {saw} from {key}, although {other} had replaced it.");
        }
        format!(
            "{process} read {saw} from {key}, which was made from {first} by compare-and-set, although {other} had been \
             written in between."
        )
    }

    /// Returns the value with which a block begins. Compare-and-sets make the later values of the block from
    /// this one. If the block is a single read of a value that was written several times, returns that value.
    fn first_value(&self, zone: Zone) -> String {
        match zone.root {
            Some(root) => phrase::value(written_value(&self.op(root))),
            None if zone.first == 0 => self.beginning.clone(),
            None => phrase::value(saw(&self.op(zone.last)).flatten()),
        }
    }

    /// Returns the value that the last operation of `zone` saw, and its process.
    fn last_seen(&self, zone: Zone) -> (String, ProcessId) {
        let last = self.op(zone.last);
        (phrase::value(saw(&last).flatten()), last.process)
    }

    /// Returns the operations of these events, without event 0, which stands for the initial value.
    fn ops(&self, events: &[u32]) -> Vec<Op<'h>> {
        events.iter().filter(|event| **event > 0).map(|event| self.op(*event)).collect()
    }

    /// Returns the name of the anomaly in which the last operation of `zone` saw a value that had been
    /// replaced.
    fn stale_name(&self, zone: Zone) -> &'static str {
        if wrote(&self.op(zone.last)).is_some() { "lost update" } else { "stale read" }
    }

    /// Describes the values of a block, as far as they are known from its first and last operation.
    fn values(&self, zone: Zone) -> String {
        let begin = self.first_value(zone);
        let end = match zone.last {
            0 => begin.clone(),
            last => saw(&self.op(last)).map_or_else(|| begin.clone(), phrase::value),
        };
        if begin == end { begin } else { format!("{begin}, and then {end} by compare-and-set,") }
    }

    /// Describes the time in which a forward zone must hold the register, as a sentence.
    fn holds(&self, zone: Zone) -> String {
        let key = self.key;
        let values = self.values(zone);
        let last = self.op(zone.last);
        let until = format!("until {}, when {} was invoked", self.at(zone.last), self.with_node(&last));
        match zone.first {
            0 => format!("{key} must hold its initial {values} {until}."),
            first => {
                let began = self.with_node(&self.op(first));
                format!("{key} must hold {values} from {}, when {began} returned, {until}.", self.at(first))
            }
        }
    }
}
