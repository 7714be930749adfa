//! Infers what the functions (`:f`) in a file of Jepsen operations mean.
//!
//! The same `:read` may read a register, a set, a counter or a bank, and `[1 2]` may be a value, or a key
//! with its value. Only the responses show which. So the first records of a file are buffered until they have
//! shown it. If later records change the picture, the file needs a second reading.

use super::record::{Record, RecordType};
use super::rows::is_row;
use crate::syntax::lexer::{Node, Tape};

/// The kind of object that `read` reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Object {
    #[default]
    Register,
    Counter,
    Set,
    Bank,
}

/// How to interpret the functions and values of one file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Dialect {
    /// The kind of object that `read` reads.
    pub object: Object,
    /// Whether transactions use lists instead of registers, so that nil is an empty list.
    pub lists: bool,
    /// Whether `[a b]` is the value `b` of the object `a`, not a value that is a pair. `None` if no read in
    /// the file shows it.
    pub keyed: Option<bool>,
    /// Whether `[a b]` is the element `b` of the queue `a`, not an element that is a pair. `None` if no
    /// dequeue in the file shows it.
    pub keyed_queue: Option<bool>,
    /// Whether the value of a register is written as `[version value]`. The history contains only the value.
    pub versioned: bool,
    /// Whether `add` and `read` return rows with timestamps.
    pub rows: bool,
    /// Whether `get` reads a register. Otherwise it reads a list, or a text, which counts as the list of the
    /// strings that were appended to it.
    pub plain_get: bool,
    /// Whether 0 is the value of an unwritten register.
    pub zero_is_initial: bool,
    /// Whether the file has completions without invocations, so that it is unknown when the calls began.
    pub completions_only: bool,
    /// Whether no record names its process. Then all records belong to a single process.
    pub anonymous: bool,
    /// Whether registers are deleted. Then nil is a value like any other, which is written first and by each
    /// deletion.
    pub deletes: bool,
    /// Whether transactions are written as `[key transaction]`.
    pub keyed_txns: bool,
    /// Whether `publish` and `fetch` use a queue, not a stream.
    pub publishes_to_queue: bool,
}

/// The shapes of the values seen so far.
#[derive(Debug, Clone, Copy, Default)]
struct Shapes {
    integer: bool,
    items: bool,
    map: bool,
    other: bool,
}

impl Shapes {
    fn add(&mut self, node: Node) {
        match node {
            Node::Nil => {}
            Node::Int(_) => self.integer = true,
            Node::Items { .. } => self.items = true,
            Node::Map { .. } => self.map = true,
            _ => self.other = true,
        }
    }

    fn any(self) -> bool {
        self.integer || self.items || self.map || self.other
    }
}

/// The shapes of values in both readings, since it may be unknown yet whether `[a b]` is a key with its
/// value. `whole` has the shape of the pair, and `inner` the shape of `b`. Any other value counts for both.
#[derive(Debug, Clone, Copy, Default)]
struct ValueShapes {
    whole: Shapes,
    inner: Shapes,
}

impl ValueShapes {
    fn add(&mut self, tape: &Tape, value: Option<usize>) {
        let Some(value) = value else { return };
        self.whole.add(tape.node(value));
        self.inner.add(tape.node(tape.pair(value).map_or(value, |(_, inner)| inner)));
    }
}

/// Whether some invocations name their object (`yes`), and whether some do not (`no`). Both can be true.
#[derive(Debug, Clone, Copy, Default)]
struct ObjectNaming {
    yes: bool,
    no: bool,
}

impl ObjectNaming {
    fn known(self) -> Option<bool> {
        if self.yes || self.no { Some(self.yes) } else { None }
    }
}

/// What the records read so far show about the dialect of the file.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// Whether some record names its process.
    processes: bool,
    /// Whether there is an invocation.
    calls: bool,
    /// Whether there is a completion.
    completions: bool,
    /// Whether there are operations other than transactions: Elle accepts files without invocations only for
    /// transactions.
    single: bool,
    reads: ValueShapes,
    writes: ValueShapes,
    gets: ValueShapes,
    /// Whether the invocations of reads name their object.
    objects: ObjectNaming,
    /// Whether the values of additions are pairs.
    additions: ObjectNaming,
    /// Whether the invocations of dequeues and drains name their queue.
    queues: ObjectNaming,
    versioned: bool,
    rows: bool,
    /// Whether there is a `read-init`.
    initial: bool,
    /// Whether there is an `add`.
    adds: bool,
    /// Whether there is a `write`, `put`, `cas`, `append` or `delete`.
    changes: bool,
    /// Whether there is a `cas`.
    swaps: bool,
    /// Whether there is an increment or a decrement.
    counts: bool,
    /// Whether there is a function that only sets have: `broadcast`, `remove` or `contains`.
    removes: bool,
    transfers: bool,
    /// Whether a transaction appends.
    appends: bool,
    /// Whether a transaction has a micro-operation other than a read or an append.
    registers: bool,
    /// Whether the value of a micro-operation is a collection.
    lists: bool,
    /// Whether there is an `append` outside of transactions.
    texts: bool,
    keyed_txns: bool,
    deletes: bool,
    /// The kind of object that the user's model is about, where the records can leave it open.
    expected: Option<Expected>,
}

/// What a model says about the object of a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expected {
    Counter,
    Queue,
    Text,
}

/// The names of micro-operations.
const PARTS: [&[u8]; 7] = [b"r", b"w", b"read", b"write", b"append", b"send", b"poll"];

/// Whether the value at this place of the tape is a transaction. The function of the record does not matter:
/// Jepsen's long-fork test uses `:read`.
pub(crate) fn is_txn(tape: &Tape, value: usize) -> bool {
    let Node::Items { set: false, .. } = tape.node(value) else { return false };
    let mut parts = tape.inside(value).peekable();
    parts.peek().is_some()
        && parts.all(|part| {
            let name = tape.inside(part).next().and_then(|name| tape.word(name));
            name.is_some_and(|name| PARTS.contains(&name))
        })
}

/// Returns the key and the transaction of `[key transaction]`, as `jepsen.independent` writes it.
pub(crate) fn keyed_txn(tape: &Tape, value: usize) -> Option<(usize, usize)> {
    tape.pair(value).filter(|(_, inner)| is_txn(tape, *inner))
}

impl Survey {
    /// Starts the survey of a file that is checked against the model of this name, if one was chosen.
    pub fn for_model(model: Option<&str>) -> Survey {
        let expected = match model.unwrap_or_default() {
            "counter" | "exact-counter" => Some(Expected::Counter),
            "text" | "list" => Some(Expected::Text),
            model if model.ends_with("queue") || model == "stack" => Some(Expected::Queue),
            _ => None,
        };
        Survey { expected, ..Survey::default() }
    }

    /// Whether a read returned anything but nil, as far as the survey saw it.
    pub fn has_results(&self) -> bool {
        self.is_enough() || self.shapes(self.reads).any() || self.shapes(self.gets).any()
    }

    /// Whether values other than collections are written, as far as the survey saw it.
    pub fn writes_atoms(&self) -> bool {
        let writes = self.shapes(self.writes);
        writes.integer || writes.other
    }

    /// Returns the shapes of values without their keys.
    fn shapes(&self, shapes: ValueShapes) -> Shapes {
        if self.objects.known() == Some(false) { shapes.whole } else { shapes.inner }
    }

    /// Adds what a client's record shows about the dialect of the file. `kind` is the type of the record.
    pub fn add(&mut self, tape: &Tape, record: &Record, kind: RecordType) {
        let invoke = kind == RecordType::Invoke;
        let ok = kind == RecordType::Ok;
        self.processes |= tape.non_nil(record.process).is_some();
        self.calls |= invoke;
        self.completions |= !invoke;
        if let Some(value) = record.value
            && is_txn(tape, value)
        {
            return self.transaction(tape, value);
        }
        if let Some((_, txn)) = record.value.and_then(|value| keyed_txn(tape, value)) {
            self.keyed_txns = true;
            return self.transaction(tape, txn);
        }
        self.single |= record.f.and_then(|f| tape.word(f)).is_some_and(|f| f != b"txn");
        match record.function(tape) {
            b"read" | b"read-init" if invoke => {
                self.versioned |= names_object(tape, record, &mut self.objects);
            }
            b"dequeue" | b"drain" if invoke => {
                names_object(tape, record, &mut self.queues);
            }
            b"read" | b"read-init" if ok => self.reads.add(tape, record.value),
            b"get" if ok => self.gets.add(tape, record.value),
            b"write" | b"put" => {
                self.changes = true;
                self.writes.add(tape, record.value);
            }
            b"cas" => {
                self.changes = true;
                self.swaps = true;
            }
            b"add" => {
                self.adds = true;
                if invoke
                    && record.key.is_none()
                    && let Some(value) = record.value
                {
                    let is_pair = tape.pair(value).is_some();
                    self.additions.yes |= is_pair;
                    self.additions.no |= !is_pair;
                }
            }
            b"broadcast" | b"remove" | b"contains" => self.removes = true,
            b"inc" | b"increment" | b"dec" | b"decrement" => self.counts = true,
            b"transfer" => self.transfers = true,
            b"append" => {
                self.changes = true;
                self.texts = true;
            }
            b"delete" => {
                self.changes = true;
                self.deletes = true;
            }
            _ => {}
        }

        self.rows |= ok && record.value.is_some_and(|value| has_rows(tape, value));
        self.initial |= record.function(tape) == b"read-init";
    }

    fn transaction(&mut self, tape: &Tape, value: usize) {
        for part in tape.inside(value) {
            let last = tape.inside(part).nth(2).map(|last| tape.node(last));
            self.lists |= matches!(last, Some(Node::Items { .. }));
            match tape.inside(part).next().and_then(|name| tape.word(name)) {
                Some(b"append") => self.appends = true,
                Some(b"r" | b"read") | None => {}
                Some(_) => self.registers = true,
            }
        }
    }

    /// Whether there is enough evidence to infer the dialect. At least one invocation is necessary: a file
    /// that begins with completions may have no invocations at all.
    pub fn is_enough(&self) -> bool {
        let changes = self.changes || self.adds || self.counts || self.removes || self.transfers;
        // A string that `get` returns is that of a register, unless strings are appended.
        let gets = self.shapes(self.gets);
        let read = self.shapes(self.reads).any() || gets.integer || gets.items || (gets.any() && self.texts);
        self.calls && (self.rows || self.appends || self.registers || (changes && read))
    }

    /// Returns the dialect that the evidence suggests.
    pub fn dialect(&self) -> Dialect {
        // Reads show whether values name their object, but many sets are read only at the end. So that such a
        // file need not be read twice, the additions decide until then, if all or none of them are pairs.
        let is_uniform = self.additions.yes != self.additions.no && !self.changes;
        let keyed = match self.objects.known() {
            None if is_uniform => Some(self.additions.yes),
            known => known,
        };
        let gets = self.shapes(self.gets);
        let is_text = self.texts || gets.items || self.expected == Some(Expected::Text);
        let plain_get = gets.integer || !is_text;
        let reads = self.shapes(self.reads);
        let object =
            self.object(if plain_get && !reads.any() { gets } else { reads }, self.shapes(self.writes));
        Dialect {
            object,
            keyed_txns: self.keyed_txns,
            deletes: self.deletes && object == Object::Register && plain_get,
            publishes_to_queue: self.expected == Some(Expected::Queue),
            lists: self.appends || (self.lists && !self.registers),
            keyed,
            keyed_queue: self.queues.known(),
            versioned: self.versioned,
            rows: self.rows,
            plain_get,
            zero_is_initial: self.initial,
            completions_only: self.completions && !self.calls && !self.single,
            anonymous: !self.processes,
        }
    }

    /// Returns the kind of object. The functions that change it decide first, and then the shapes of the
    /// results.
    fn object(&self, reads: Shapes, writes: Shapes) -> Object {
        if self.transfers {
            Object::Bank
        } else if self.counts {
            Object::Counter
        } else if self.removes {
            Object::Set
        } else if self.adds {
            let may_count = reads.integer || reads.other || self.expected == Some(Expected::Counter);
            if may_count && !reads.items { Object::Counter } else { Object::Set }
        } else if self.versioned || self.swaps {
            Object::Register
        } else if self.changes {
            // Values that are written one by one and read together form a set: Jepsen's causal-reverse test.
            if reads.items && !writes.items { Object::Set } else { Object::Register }
        } else if reads.map {
            Object::Bank
        } else if reads.items {
            Object::Set
        } else {
            Object::Register
        }
    }
}

/// Whether a value is a row, or a list that begins with one.
fn has_rows(tape: &Tape, value: usize) -> bool {
    is_row(tape, value) || tape.inside(value).next().is_some_and(|first| is_row(tape, first))
}

fn is_nil(tape: &Tape, place: usize) -> bool {
    tape.node(place) == Node::Nil
}

/// Whether a value is `[nil nil]`, which stands for a version and a value.
fn is_nil_pair(tape: &Tape, place: usize) -> bool {
    tape.pair(place).is_some_and(|(version, value)| is_nil(tape, version) && is_nil(tape, value))
}

/// Records whether a read names its object, as in `[key nil]`. Returns whether it also requests a version.
fn names_object(tape: &Tape, record: &Record, naming: &mut ObjectNaming) -> bool {
    let Some(value) = record.value else {
        naming.no |= record.key.is_none();
        return false;
    };

    let inner = tape.pair(value).map(|(_, inner)| inner);
    if is_nil(tape, value) || is_nil_pair(tape, value) {
        naming.no |= record.key.is_none();
    } else {
        naming.yes |= inner.is_some_and(|inner| is_nil(tape, inner) || is_nil_pair(tape, inner));
    }
    is_nil_pair(tape, value) || inner.is_some_and(|inner| is_nil_pair(tape, inner))
}

#[cfg(test)]
mod tests {
    use crate::{Format, Options, Reader};
    use std::fmt::Write;

    #[test]
    fn a_set_that_is_read_only_at_the_end_needs_no_second_reading() {
        for (before, after, request) in [("", "", "nil"), ("[7 ", "]", "[7 nil]")] {
            let mut file = String::new();
            let mut add = |kind: &str, f: &str, value: &str| {
                writeln!(file, "{{:type :{kind} :f :{f} :value {value} :process 0}}").unwrap();
            };
            for element in 0..super::super::MAX_RECORDS {
                add("invoke", "add", &format!("{before}{element}{after}"));
                add("ok", "add", &format!("{before}{element}{after}"));
            }
            add("invoke", "read", request);
            add("ok", "read", &format!("{before}#{{1 2 3}}{after}"));

            let read = Reader::new(Format::Edn, Options::default()).scan(file.as_bytes(), |_, _| Ok(()));
            assert!(!read.unwrap().needs_mapping, "{request}");
        }
    }
}
