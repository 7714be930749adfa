//! The fields of one record: an operation in a Jepsen history, with its type, process, function and value.
//!
//! A record is parsed onto a [`Tape`], a flat array of EDN or JSON nodes. [`Record`] stores the index of each
//! field's value in that array, or `None` if the field is missing.

use crate::forms;
use crate::syntax::lexer::{Node, Tape};
use history::Stamp;

/// The type of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordType {
    Invoke,
    Ok,
    Fail,
    Info,
}

/// The process of a record, as the file names it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum SourceProcess {
    /// The nemesis, which injects faults and is not a client.
    Nemesis,
    Integer(i64),
    Name(String),
}

/// The positions of a record's fields on its tape.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Record {
    kind: Option<usize>,
    pub process: Option<usize>,
    pub f: Option<usize>,
    pub value: Option<usize>,
    pub key: Option<usize>,
    pub time: Option<usize>,
    pub index: Option<usize>,
    pub error: Option<usize>,
    /// The field `:rebalance-log`: the partitions that a consumer lost or gained during the call.
    pub rebalance: Option<usize>,
    /// The fields `:seek-to-beginning?` and `:seek-to-committed?` of an assignment.
    pub seek_to_beginning: Option<usize>,
    pub seek_to_committed: Option<usize>,
    final_flag: Option<usize>,
    start: Option<usize>,
    commit: Option<usize>,
    pub lease: Option<usize>,
    /// The field `:fencing-token`.
    pub token: Option<usize>,
    /// When a log wrote the operation. It is only displayed, because threads log late.
    logged: Option<usize>,
    /// Whether the record has fields that Jepsen does not define.
    pub has_others: bool,
}

impl Record {
    /// Finds the fields of the record on this tape.
    pub fn of(tape: &Tape) -> Record {
        let mut record = Record::default();
        for (field, value) in tape.pairs(tape.root()) {
            match tape.word(field).unwrap_or_default() {
                b"type" => record.kind = Some(value),
                b"process" => record.process = Some(value),
                b"f" => record.f = Some(value),
                b"value" => record.value = Some(value),
                b"key" => record.key = Some(value),
                b"time" => record.time = Some(value),
                b"index" => record.index = Some(value),
                b"error" => record.error = Some(value),
                b"rebalance-log" | b"rebalance_log" => record.rebalance = Some(value),
                b"seek-to-beginning?" => record.seek_to_beginning = Some(value),
                b"seek-to-committed?" => record.seek_to_committed = Some(value),
                b"final?" => record.final_flag = Some(value),
                b"start-ts" => record.start = Some(value),
                b"commit-ts" => record.commit = Some(value),
                b"lease-ms" => record.lease = Some(value),
                b"fencing-token" => {
                    record.token = Some(value);
                    record.has_others = true;
                }
                b"logged-at" => record.logged = Some(value),
                b"node" => {}
                _ => record.has_others = true,
            }
        }
        record
    }

    /// Whether the value at this place of the tape belongs to a field that Jepsen defines.
    pub fn is_defined(&self, place: usize) -> bool {
        let defined = [
            self.kind,
            self.process,
            self.f,
            self.value,
            self.key,
            self.time,
            self.index,
            self.error,
            self.rebalance,
            self.final_flag,
            self.start,
            self.commit,
            self.lease,
            self.logged,
            self.seek_to_beginning,
            self.seek_to_committed,
        ];
        defined.contains(&Some(place))
    }

    /// Returns the type of the record.
    pub fn kind(&self, tape: &Tape) -> Result<RecordType, String> {
        match self.kind.and_then(|kind| tape.word(kind)).ok_or("the record has no :type")? {
            b"invoke" => Ok(RecordType::Invoke),
            b"ok" => Ok(RecordType::Ok),
            b"fail" => Ok(RecordType::Fail),
            b"info" => Ok(RecordType::Info),
            other => {
                let other = String::from_utf8_lossy(other);
                Err(format!("there is no type {other:?}: use invoke, ok, fail or info"))
            }
        }
    }

    /// Returns the name in the field `:f`; an empty one if there is none.
    pub fn function<'t>(&self, tape: &'t Tape) -> &'t [u8] {
        self.f.and_then(|f| tape.word(f)).unwrap_or_default()
    }

    /// Returns the process of the record. The program that wrote the file may have changed the type of its
    /// number, so `"0"` and `0.0` are process 0.
    pub fn source_process(&self, tape: &Tape) -> Result<SourceProcess, String> {
        let process = tape.non_nil(self.process).ok_or("the record has no :process")?;
        if let Some(number) = forms::integer(tape, process) {
            return Ok(SourceProcess::Integer(number));
        }
        let name = forms::name(tape, process)?;
        let word = name.strip_prefix(':').unwrap_or(&name);
        Ok(match forms::digits(&name) {
            Some(number) => SourceProcess::Integer(number),
            None if word.eq_ignore_ascii_case("nemesis") => SourceProcess::Nemesis,
            None => SourceProcess::Name(name),
        })
    }

    /// Whether the record belongs to the final phase of a test, after all changes.
    pub fn is_final(&self, tape: &Tape) -> bool {
        is_true(tape, self.final_flag)
    }

    /// Returns when a log wrote the operation, in nanoseconds since 1970.
    pub fn logged_time(&self, tape: &Tape) -> Option<i64> {
        forms::integer(tape, self.logged?)
    }

    /// Returns the timestamps of the transaction, if the system reported them as numbers.
    pub fn stamp(&self, tape: &Tape) -> Option<Stamp> {
        Some(Stamp { start: natural(tape, self.start), commit: natural(tape, self.commit)? })
    }

    /// Returns the requested lease of a lock in milliseconds, if there is one.
    pub fn lease(&self, tape: &Tape) -> Option<u64> {
        natural(tape, self.lease)
    }
}

/// Whether this place of the tape has the value true.
pub(crate) fn is_true(tape: &Tape, at: Option<usize>) -> bool {
    at.is_some_and(|at| tape.node(at) == Node::Bool(true))
}

/// Returns the integer at this place of the tape; `None` if there is no integer, or a negative one.
pub(crate) fn natural(tape: &Tape, at: Option<usize>) -> Option<u64> {
    match tape.node(at?) {
        Node::Int(number) => u64::try_from(number).ok(),
        _ => None,
    }
}
