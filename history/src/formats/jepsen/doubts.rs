//! Notes signs that a file does not mean what its records would mean in Jepsen.
//!
//! A stream is read with the meaning that its first records suggest. If later ones contradict it, or fields with other
//! names seem to matter, the file needs a [`Mapping`](crate::formats::Mapping) that is guessed from all of it.

use super::dialect::Survey;
use super::record::{Record, RecordType};
use crate::formats::syntax::lexer::{Node, Tape};
use crate::formats::syntax::times::TimeOrder;
use crate::formats::vocabulary::{self, Role};

/// The number of unknown field names that are remembered. Others are examined each time.
const MAX_NAMES: usize = 64;

/// The signs that were seen so far.
#[derive(Debug, Default)]
pub(crate) struct Doubts {
    pub times: TimeOrder,
    /// The names of the fields that were examined.
    seen: Vec<Box<[u8]>>,
    /// The first field that seems to have a role.
    field: Option<(String, Role)>,
    /// Whether a successful read has fields that Jepsen does not define.
    reads_have_others: bool,
    /// Whether an invocation or a success has such fields, or a `:key` beside a value that may name objects itself.
    pub calls_have_others: bool,
}

impl Doubts {
    /// Notes a `:time` that is no integer.
    pub fn unread_time(&mut self, tape: &Tape, time: usize) {
        if tape.node(time) != Node::Nil {
            self.field.get_or_insert_with(|| ("time".to_owned(), Role::Time));
        }
    }

    /// Examines an invocation that has a `:key`.
    pub fn keyed_call(&mut self, tape: &Tape, record: &Record) {
        self.calls_have_others |= record.f.and_then(|f| tape.word(f)) != Some(b"cas")
            && record.value.is_some_and(|value| matches!(tape.node(value), Node::Items { .. }));
    }

    /// Examines a client's record that has fields that Jepsen does not define.
    pub fn fields(&mut self, tape: &Tape, record: &Record, kind: RecordType) {
        if self.field.is_some() {
            return;
        }
        self.calls_have_others |= matches!(kind, RecordType::Invoke | RecordType::Ok);
        self.reads_have_others |=
            kind == RecordType::Ok && matches!(record.f.and_then(|f| tape.word(f)), Some(b"read" | b"get"));
        for (field, value) in tape.pairs(tape.root()) {
            let name = tape.word(field).unwrap_or_default();
            if tape.node(value) == Node::Nil || self.seen.iter().any(|seen| **seen == *name) {
                continue;
            }
            if self.seen.len() < MAX_NAMES {
                self.seen.push(name.into());
            }
            let name = String::from_utf8_lossy(name);
            let is_open = |role: &Role| match role {
                Role::Result | Role::Found => true,
                Role::Type => tape.node(value) == Node::Bool(false) || tape.node(value) == Node::Bool(true),
                Role::Key => record.key.is_none(),
                Role::Value => record.value.is_none(),
                Role::Time => record.time.is_none(),
                Role::Process => record.process.is_none(),
                _ => false,
            };
            let mut roles = Role::ALL.into_iter().filter(is_open);
            if let Some(role) = roles.find(|role| vocabulary::rank(&name, *role).is_some()) {
                self.field.get_or_insert((name.into_owned(), role));
            }
        }
    }

    /// Returns a warning for each sign. `has_changed` is whether the whole file suggests another dialect than its beginning.
    pub fn finish(&self, survey: &Survey, has_changed: bool) -> Vec<String> {
        let mut doubts = Vec::new();
        if let Some(line) = self.times.contradiction {
            doubts.push(format!("the time on line {line} contradicts the order of the file, which was used"));
        }
        if let Some((field, role)) = &self.field {
            doubts.push(format!(
                "the field {field:?} was not read, but may be the {} of an operation",
                role.name()
            ));
        }
        if self.reads_have_others && !survey.has_results() {
            doubts.push("all reads returned nil, but have other fields, which were not read".to_owned());
        }
        if has_changed {
            doubts.push(
                "later records suggest another kind of object than the first ones, which decided".to_owned(),
            );
        }
        doubts
    }
}
