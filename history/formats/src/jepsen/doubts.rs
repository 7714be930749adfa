//! Notes signs that a file does not mean what its records would mean in Jepsen.
//!
//! A stream is read with the meaning that its first records suggest. If later ones contradict it, or fields
//! with other names seem to matter, the file needs a [`Mapping`](crate::Mapping) that is guessed
//! from all of it.
//!
//! Such a sign is called a *doubt*. A *role* is what a field says about an operation, such as its key or its
//! result. For example, an unknown field `bucket` may be a part of the key, and `swapped: false` in a
//! successful `cas` may mean that the call had no effect. [`Doubts::finish`] turns the doubts into warnings.

use super::dialect::Survey;
use super::record::{Record, RecordType};
use super::replies::is_read_in_value;
use crate::syntax::lexer::{Node, Tape};
use crate::syntax::times::TimeOrder;
use crate::vocabulary::{self, Role};
use crate::{forms, mapping};
use rustc_hash::FxHashSet;

/// The number of unknown field names that are remembered. Others are examined each time.
const MAX_NAMES: usize = 64;
/// The number of unread fields that a warning names.
const SHOWN_NAMES: usize = 20;

/// The number of different arguments of acquisitions that are remembered.
const MAX_LOCKS: usize = 1_000;

/// The signs that were seen so far.
#[derive(Debug, Default)]
pub(crate) struct Doubts {
    pub times: TimeOrder,
    /// The fields that were examined.
    seen: Vec<SeenField>,
    /// The first field that seems to have a role, and the name of that role.
    field: Option<(String, &'static str)>,
    /// The other fields of invocations and successes that were not read, unless they are harmless.
    unread: Vec<String>,
    /// The arguments of acquisitions, which may name locks.
    acquired: FxHashSet<String>,
    /// Whether a read returned a map around its value.
    reads_have_maps: bool,
    /// Whether a lock has a lease, whose unit must be compared with that of the times.
    pub has_leases: bool,
    /// Whether a successful read has fields that Jepsen does not define.
    reads_have_others: bool,
    /// Whether an invocation or a success has such fields, or a `:key` beside a value that may name objects
    /// itself.
    pub calls_have_others: bool,
}

/// A field that was examined.
#[derive(Debug)]
struct SeenField {
    name: Box<[u8]>,
    /// Whether it was in an invocation or a success. Fields of other records matter less.
    in_call_or_success: bool,
}

impl Doubts {
    /// Notes a `:time` that is no integer.
    pub fn unread_time(&mut self, tape: &Tape, time: usize) {
        if tape.node(time) != Node::Nil {
            self.field.get_or_insert_with(|| ("time".to_owned(), "time"));
        }
    }

    /// Examines an invocation that has a `:key`.
    pub fn keyed_call(&mut self, tape: &Tape, record: &Record) {
        self.calls_have_others |= record.function(tape) != b"cas"
            && record.value.is_some_and(|value| matches!(tape.node(value), Node::Items { .. }));
    }

    /// Examines a client's record that has fields that Jepsen does not define.
    pub fn fields(&mut self, tape: &Tape, record: &Record, kind: RecordType) {
        if self.field.is_some() {
            return;
        }
        self.calls_have_others |= matches!(kind, RecordType::Invoke | RecordType::Ok);
        self.reads_have_others |= kind == RecordType::Ok && matches!(record.function(tape), b"read" | b"get");
        for (field, value) in tape.pairs(tape.root()).filter(|(_, value)| !record.is_defined(*value)) {
            self.unread_field(tape, record, kind, tape.word(field).unwrap_or_default(), value);
        }
    }

    /// Examines the `:value` of a record where it may be more than data: the value of a call on a lock, or a
    /// map around the data of a read or a transfer.
    pub fn value(&mut self, tape: &Tape, record: &Record, kind: RecordType) {
        self.has_leases |= record.lease.is_some();
        let Some(value) = record.value else { return };
        let f = record.function(tape);
        let is_of_lock = matches!(f, b"acquire" | b"lock" | b"release" | b"unlock");
        if !is_of_lock && !matches!(f, b"read" | b"get" | b"transfer") {
            return;
        }

        let inner = tape.pair(value).map_or(value, |(_, inner)| inner);
        match tape.node(inner) {
            Node::Map { .. } => {
                for (name, value) in tape.pairs(inner) {
                    let Some(name) = tape.word(name) else { continue };
                    if matches!(f, b"read" | b"get") {
                        self.reads_have_maps |= matches!(name, b"value" | b"val");
                    } else if !is_read_in_value(name) {
                        self.calls_have_others = true;
                        self.unread_field(tape, record, kind, &[b"value.", name].concat(), value);
                    }
                }
            }
            Node::Nil => {}
            // The values may name locks if acquisitions have had several, and a release repeats one of them.
            _ if is_of_lock && kind == RecordType::Invoke && record.key.is_none() => {
                self.calls_have_others = true;
                let name = forms::name(tape, value).unwrap_or_default();
                if matches!(f, b"acquire" | b"lock") && self.acquired.len() < MAX_LOCKS {
                    self.acquired.insert(name);
                } else if self.acquired.len() > 1 && self.acquired.contains(&name) {
                    self.field.get_or_insert_with(|| ("value".to_owned(), "lock"));
                }
            }
            _ => {}
        }
    }

    /// Examines one field that Jepsen does not define, and the fields inside it.
    fn unread_field(&mut self, tape: &Tape, record: &Record, kind: RecordType, name: &[u8], value: usize) {
        let node = tape.node(value);
        let f = str::from_utf8(record.function(tape)).unwrap_or_default();
        let is_answer = kind == RecordType::Ok && vocabulary::is_conditional(f);
        let in_call_or_success = matches!(kind, RecordType::Invoke | RecordType::Ok);
        // A conditional call may have had no effect although its type is `:ok`. Signs of that are a number
        // that is not positive, an HTTP error status, `false`, or a word such as "conflict".
        let may_deny = is_answer
            && match node {
                Node::Int(code) => code <= 0 || (400..600).contains(&code),
                Node::Bool(truth) => !truth,
                _ => {
                    tape.word(value).is_some_and(|word| vocabulary::may_deny(&String::from_utf8_lossy(word)))
                }
            };
        if node == Node::Nil {
            return;
        }
        // A value that may deny a success is examined each time, any other once for each field.
        if !may_deny
            && self
                .seen
                .iter()
                .any(|seen| *seen.name == *name && (seen.in_call_or_success || !in_call_or_success))
        {
            return;
        }
        if self.seen.len() < MAX_NAMES && !may_deny {
            self.seen.push(SeenField { name: name.into(), in_call_or_success });
        }

        // Examine the fields of a nested map, down to paths of four names.
        let path = String::from_utf8_lossy(name);
        if let Node::Map { .. } = node
            && in_call_or_success
            && path.matches('.').count() < 3
        {
            for (inner, value) in tape.pairs(value) {
                let Some(inner) = tape.word(inner) else { continue };
                self.unread_field(tape, record, kind, &[name, b".", inner].concat(), value);
            }
        }

        // Only a role that the record leaves open can belong to this field.
        let mut roles = Role::ALL.into_iter().chain(Role::DETAILS).filter(|role| match role {
            Role::Result | Role::Found => true,
            Role::Type => matches!(node, Node::Bool(_)),
            Role::Key => record.key.is_none(),
            Role::Value => record.value.is_none(),
            Role::Time => record.time.is_none(),
            Role::Process => record.process.is_none(),
            Role::Version | Role::Token => {
                in_call_or_success && (vocabulary::is_of_register(f) || vocabulary::is_of_lock(f))
            }
            Role::Applied | Role::Lease => in_call_or_success,
            _ => false,
        });
        let role = roles.find(|role| vocabulary::rank(&path, *role).is_some());
        let is_harmless = !in_call_or_success || vocabulary::is_harmless(&path);
        let meaning = match role {
            Some(Role::Applied) => Some("outcome"),
            Some(role) => Some(role.name()),
            None if is_harmless => None,
            None if may_deny => Some("outcome"),
            None if vocabulary::names_object(&path) || vocabulary::names_lock(&path) => Some("key"),
            None if is_answer && vocabulary::is_counter(&path) => Some("token"),
            None => None,
        };

        if let Some(meaning) = meaning {
            self.field.get_or_insert((path.into_owned(), meaning));
        } else if !is_harmless && !matches!(node, Node::Map { .. }) && self.unread.len() < SHOWN_NAMES {
            let name = mapping::quoted(&path);
            if !self.unread.contains(&name) {
                self.unread.push(name);
            }
        }
    }

    /// Returns the warning that names the fields which were not read, and seem to have no role.
    pub fn unread_warning(&self) -> Option<String> {
        (!self.unread.is_empty()).then(|| vocabulary::unread_warning(&self.unread))
    }

    /// Returns a warning for each sign. `has_changed` is whether the whole file suggests another dialect than
    /// its beginning.
    pub fn finish(&self, survey: &Survey, has_changed: bool) -> Vec<String> {
        let mut doubts = Vec::new();
        if let Some(line) = self.times.contradiction {
            doubts.push(format!("the time on line {line} contradicts the order of the file, which was used"));
        }
        if let Some((field, role)) = &self.field {
            doubts.push(format!("the field {field:?} was not read, but may be the {role} of an operation"));
        }
        if self.reads_have_maps && survey.writes_atoms() {
            doubts.push("reads return maps with a :value, which count as a whole".to_owned());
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
