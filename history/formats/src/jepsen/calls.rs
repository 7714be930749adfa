//! Converts the function (`:f`) and the value of a Jepsen operation into a call.
//!
//! For example, `:f :cas, :value [3 [1 2]]` becomes a compare-and-set of key 3 from 1 to 2. The same text can
//! mean different things in different files, so the [`Dialect`] that was inferred for the file decides.
//!
//! A record is parsed onto a [`Tape`], a flat array of EDN or JSON nodes. A `usize` named `place`, `at` or
//! `value` is an index into that array.

use super::dialect::{Dialect, Object, is_txn, keyed_txn};
use super::record::{Record, natural};
use crate::forms::{self, Form};
use crate::names::{NameKind, Names};
use crate::syntax::lexer::{Node, Syntax, Tape};
use history::{Call, Key, Mop, Value};
use std::collections::BTreeSet;
use std::ops::Bound;

/// Converts functions and values into calls, by the dialect of the file.
#[derive(Debug)]
pub(crate) struct CallParser {
    /// The file's names for keys, values and processes, which are numbers in the history.
    pub names: Names,
    /// What the functions and values of this file mean, such as which kind of object `:read` reads.
    pub dialect: Dialect,
    /// Whether a read that returned nil has an unknown result.
    pub nil_is_unknown: bool,
    /// Whether an increment has completed with another number than its amount.
    pub increments_return_sums: bool,
    /// The syntax of the file: EDN or JSON.
    pub syntax: Syntax,
    /// The strings that were appended to texts, to split later reads of these texts.
    pieces: BTreeSet<Box<str>>,
    /// The number of requests of an echo test so far. Each writes a register of its own.
    echoes: u64,
    /// The key around the current transaction, if it has one. Each such key has registers of its own.
    scope: Option<String>,
}

/// A parsed value, or the reason why it cannot be parsed.
pub(crate) type ParseResult<T> = Result<T, String>;

/// What an invocation requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Request {
    /// Makes a call on an object, which becomes an operation of the history.
    Call(Invocation),
    /// Reads the next messages of a stream that several clients read in batches. The history gets one
    /// operation that reads the messages of all batches.
    Fetch,
    /// Adds a row to a table, or reads all rows. The history gets operations in the order that the rows show.
    Rows,
    /// Configures the client, or inspects the system from outside. The history leaves such operations out.
    Ignored,
}

/// A call, with what is needed to parse its response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Invocation {
    pub call: Call,
    /// Whether the value names the object, as in `[key value]`.
    pub keyed: bool,
    /// Whether this is a request of an echo test, whose response repeats the value that was sent.
    pub echo: bool,
    /// The number in a request for a lock, if it has one. The same number in the response is not a fencing
    /// token.
    pub number: Option<i64>,
}

impl Invocation {
    /// Creates the invocation of a call whose value does not name its object.
    fn of(call: Call) -> Invocation {
        Invocation { call, keyed: false, echo: false, number: None }
    }
}

/// The positions of the object and of the value of a record.
#[derive(Debug, Clone, Copy)]
struct Target {
    key: Option<usize>,
    value: Option<usize>,
    /// As [`Invocation::keyed`].
    keyed: bool,
}

impl CallParser {
    pub fn new(syntax: Syntax, nil_is_unknown: bool) -> CallParser {
        CallParser {
            names: Names::default(),
            dialect: Dialect::default(),
            nil_is_unknown,
            increments_return_sums: false,
            syntax,
            pieces: BTreeSet::new(),
            echoes: 0,
            scope: None,
        }
    }

    /// Converts the function and the value of an invocation into a request. `tape` holds the parsed record,
    /// and `record` the positions of its fields.
    pub fn request(&mut self, tape: &Tape, record: &Record) -> ParseResult<Request> {
        let f = match tape.non_nil(record.f) {
            Some(f) => tape.word(f).ok_or("the :f of the record is not a name")?,
            None => b"txn",
        };
        let invocation = match f {
            b"add" | b"read" if self.dialect.rows => return Ok(Request::Rows),
            b"txn" | b"send" | b"poll" => self.txn(tape, record)?,
            _ if record.value.is_some_and(|value| self.has_txn(tape, value)) => self.txn(tape, record)?,
            b"read" | b"read-init" | b"get" => self.read(f, tape, record)?,
            b"dequeue" | b"drain" | b"release" | b"unlock" | b"generate" => {
                self.read_call(f, tape, record)?
            }
            b"acquire" | b"lock" => {
                let number = record.value.and_then(|value| forms::integer(tape, value));
                Invocation { number, ..self.read_call(f, tape, record)? }
            }
            b"write" | b"add" | b"broadcast" | b"remove" | b"contains" | b"append" | b"put" | b"enqueue" => {
                self.change(f, tape, record)?
            }
            b"inc" | b"increment" | b"dec" | b"decrement" => self.count(f, tape, record)?,
            b"delete" if self.dialect.deletes => self.delete(tape, record)?,
            b"delete" if self.dialect.object == Object::Set => self.change(b"remove", tape, record)?,
            b"publish" if self.dialect.publishes_to_queue => self.change(b"enqueue", tape, record)?,
            b"fetch" if self.dialect.publishes_to_queue => self.read_call(b"drain", tape, record)?,
            b"next-message" if self.dialect.publishes_to_queue => self.read_call(b"dequeue", tape, record)?,
            b"cas" => self.cas(tape, record)?,
            b"insert" => self.insert(tape, record)?,
            b"transfer" => Invocation::of(self.transfer(tape, record)?),
            b"assign" | b"subscribe" => {
                let keys = record.value.into_iter().flat_map(|value| tape.inside(value));
                let keys = keys.map(|key| self.log_key(tape, key)).collect::<ParseResult<_>>()?;
                Invocation::of(Call::Assign { keys, shared: f == b"subscribe" })
            }
            b"echo" => self.echo(tape, record)?,
            b"watch" | b"guarded" => {
                Invocation { keyed: true, ..Invocation::of(self.of_revision(f, tape, record)?) }
            }
            b"leader" => Invocation::of(Call::Leader),
            b"ledger" => {
                let after =
                    natural(tape, record.value).ok_or("a read of a ledger needs a number of records")?;
                Invocation::of(Call::Ledger { after })
            }
            // NATS: every published message is fetched by some consumer in the end.
            b"publish" => {
                let value = record.value.ok_or("the record has no :value")?;
                Invocation::of(Call::Add { key: Key(0), value: self.written(tape, value)? })
            }
            b"fetch" | b"next-message" => return Ok(Request::Fetch),
            b"crash" | b"debug-topic-partitions" | b"topology" => return Ok(Request::Ignored),
            other => {
                let other = String::from_utf8_lossy(other);
                return Err(format!(
                    "there is no function {other:?}: docs/guides/check.md lists those that can be read"
                ));
            }
        };
        Ok(Request::Call(invocation))
    }

    /// Whether a value is a transaction, which may have a key around it.
    fn has_txn(&self, tape: &Tape, value: usize) -> bool {
        is_txn(tape, value) || (self.dialect.keyed_txns && keyed_txn(tape, value).is_some())
    }

    /// Splits the value of a record into the key of the object and the value itself. `keyed` says whether the
    /// values of this file are `[key value]`. If that is unknown (`None`), any pair is taken as such.
    fn target(&self, tape: &Tape, record: &Record, keyed: Option<bool>) -> ParseResult<Target> {
        let pair = record.value.and_then(|value| tape.pair(value));
        match (record.key, pair, keyed) {
            (None, Some((key, value)), None | Some(true)) => {
                Ok(Target { key: Some(key), value: Some(value), keyed: true })
            }
            (None, None, Some(true)) => {
                Err("the :value does not name an object, unlike others: write [key value]".to_owned())
            }
            _ => Ok(Target { key: record.key, value: record.value, keyed: false }),
        }
    }

    fn read(&mut self, f: &[u8], tape: &Tape, record: &Record) -> ParseResult<Invocation> {
        let target = match f {
            b"get" => self.read_target(tape, record),
            _ => self.target(tape, record, self.dialect.keyed)?,
        };
        let key = self.key_or_first(tape, target.key)?;
        let call = match self.dialect.object {
            _ if f == b"get" && !self.dialect.plain_get => Call::Elements { key },
            Object::Register => Call::Read { key },
            Object::Counter => Call::Count { key },
            Object::Set => Call::Elements { key },
            Object::Bank => Call::Balances,
        };
        Ok(Invocation { keyed: target.keyed, ..Invocation::of(call) })
    }

    /// Returns the object of a read: `[key nil]`.
    fn read_target(&self, tape: &Tape, record: &Record) -> Target {
        let pair = record.value.and_then(|value| tape.pair(value));
        match pair.filter(|(_, inner)| tape.node(*inner) == Node::Nil) {
            Some((key, inner)) if record.key.is_none() => {
                Target { key: Some(key), value: Some(inner), keyed: true }
            }
            _ => Target { key: record.key, value: record.value, keyed: false },
        }
    }

    fn read_call(&mut self, f: &[u8], tape: &Tape, record: &Record) -> ParseResult<Invocation> {
        let target = self.read_target(tape, record);
        let key = self.key_or_first(tape, target.key)?;
        let call = match f {
            b"dequeue" => Call::Dequeue { key },
            b"drain" => Call::Drain { key },
            b"acquire" | b"lock" => Call::Acquire { key, lease_ms: record.lease(tape) },
            b"release" | b"unlock" => Call::Release { key },
            _ => Call::NextId { key },
        };
        Ok(Invocation { keyed: target.keyed, ..Invocation::of(call) })
    }

    fn change(&mut self, f: &[u8], tape: &Tape, record: &Record) -> ParseResult<Invocation> {
        if f == b"add" && self.dialect.object == Object::Counter {
            return self.count(f, tape, record);
        }
        let keyed = if f == b"enqueue" { self.dialect.keyed_queue } else { self.dialect.keyed };
        let target = self.target(tape, record, keyed)?;
        let key = self.key_or_first(tape, target.key)?;
        let place = self.unversioned(tape, target.value.ok_or("the record has no :value")?);
        let is_piece_of_text = !self.dialect.plain_get && matches!(f, b"append" | b"put");
        if is_piece_of_text && let Node::Text { .. } = tape.node(place) {
            self.piece(&tape.text(place)?)?;
        }
        let value = self.written(tape, place)?;
        let call = match f {
            b"write" if self.dialect.object == Object::Set => Call::Add { key, value },
            b"write" | b"put" => Call::Write { key, value },
            b"add" | b"broadcast" => Call::Add { key, value },
            b"remove" => Call::Remove { key, value },
            b"contains" => Call::Contains { key, value },
            b"append" => Call::Append { key, value },
            _ => Call::Enqueue { key, value },
        };
        Ok(Invocation { keyed: target.keyed, ..Invocation::of(call) })
    }

    /// A deletion writes the value that stands for nil.
    fn delete(&mut self, tape: &Tape, record: &Record) -> ParseResult<Invocation> {
        // The value is the key, or a pair that begins with it.
        let value = tape.non_nil(record.value);
        let key_in_value = value.map(|value| tape.pair(value).map_or(value, |(key, _)| key));
        let key = record.key.or(key_in_value);
        Ok(Invocation::of(Call::Write { key: self.key_or_first(tape, key)?, value: self.absent()? }))
    }

    /// Returns the value that stands for nil where nil is an ordinary value.
    pub(crate) fn absent(&mut self) -> ParseResult<Value> {
        self.names.named_value(NameKind::Other, "nil")
    }

    /// Returns the content of a register, given what a client saw in it.
    pub(crate) fn content(&mut self, seen: Option<Value>) -> ParseResult<Option<Value>> {
        if seen.is_none() && self.dialect.deletes { self.absent().map(Some) } else { Ok(seen) }
    }

    fn count(&mut self, f: &[u8], tape: &Tape, record: &Record) -> ParseResult<Invocation> {
        let keyed = if tape.non_nil(record.value).is_some() { self.dialect.keyed } else { Some(false) };
        let target = self.target(tape, record, keyed)?;
        let by = match tape.non_nil(target.value) {
            None => 1,
            Some(place) => forms::integer(tape, place).ok_or("the increment must be a 64-bit integer")?,
        };
        let by =
            if f.starts_with(b"dec") { by.checked_neg().ok_or("the decrement is too small")? } else { by };
        let call = Call::Increment { key: self.key_or_first(tape, target.key)?, by };
        Ok(Invocation { keyed: target.keyed, ..Invocation::of(call) })
    }

    /// `[old new]`, `[key [old new]]`, `[key old new]`, and with a version `[key [version [old new]]]`.
    fn cas(&mut self, tape: &Tape, record: &Record) -> ParseResult<Invocation> {
        let wrong = "cas needs [old new], [key [old new]] or [key old new]";
        let value = record.value.ok_or(wrong)?;
        let parts: Vec<usize> = tape.inside(value).take(4).collect();
        let may_name = record.key.is_none() && self.dialect.keyed != Some(false);
        let (key, old, new) = match parts[..] {
            [key, old, new] if may_name => (Some(key), old, new),
            [key, pair] if may_name && tape.pair(self.unversioned(tape, pair)).is_some() => {
                let (old, new) = tape.pair(self.unversioned(tape, pair)).ok_or(wrong)?;
                (Some(key), old, new)
            }
            [_, pair] if self.dialect.versioned => {
                let (old, new) = tape.pair(pair).ok_or(wrong)?;
                (None, old, new)
            }
            [old, new] => (None, old, new),
            _ => return Err(wrong.to_owned()),
        };
        let expected = self.value(tape, old)?;
        let expected = self.content(expected)?;
        let new = self.value(tape, new)?.ok_or("cas cannot write nil")?;
        let call = Call::Cas { key: self.key_or_first(tape, key.or(record.key))?, expected, new };
        Ok(Invocation { keyed: key.is_some(), ..Invocation::of(call) })
    }

    /// Jepsen's G2 test inserts `[key [a b]]`, one of which is nil, if there is nothing for the key yet.
    fn insert(&mut self, tape: &Tape, record: &Record) -> ParseResult<Invocation> {
        let wrong = "insert needs [key [a b]], of which a or b is nil";
        let (key, rows) = record.value.and_then(|value| tape.pair(value)).ok_or(wrong)?;
        let (a, b) = tape.pair(rows).ok_or(wrong)?;
        let new = match (self.value(tape, a)?, self.value(tape, b)?) {
            (Some(new), None) | (None, Some(new)) => new,
            _ => return Err(wrong.to_owned()),
        };
        let call = Call::Cas { key: self.key(tape, key)?, expected: None, new };
        Ok(Invocation { keyed: true, ..Invocation::of(call) })
    }

    /// Parses `[key revision]` of a watch, and `[key [value token]]` of a write with a fencing token.
    fn of_revision(&mut self, f: &[u8], tape: &Tape, record: &Record) -> ParseResult<Call> {
        let wrong = match f {
            b"watch" => "a watch needs [key revision], and each of its changes is [revision value]",
            _ => "a write with a fencing token needs [key [value token]]",
        };
        let (key, inner) = record.value.and_then(|value| tape.pair(value)).ok_or(wrong)?;
        let key = self.key(tape, key)?;
        if f == b"watch" {
            return Ok(Call::Watch { key, after: natural(tape, Some(inner)).ok_or(wrong)? });
        }
        let (value, token) = tape.pair(inner).ok_or(wrong)?;
        let token = natural(tape, Some(token)).ok_or(wrong)?;
        Ok(Call::Guarded { key, value: self.written(tape, value)?, token })
    }

    fn transfer(&mut self, tape: &Tape, record: &Record) -> ParseResult<Call> {
        let mut from = None;
        let mut to = None;
        let mut amount = None;
        for (field, value) in record.value.into_iter().flat_map(|value| tape.pairs(value)) {
            match tape.word(field).unwrap_or_default() {
                b"from" => from = Some(self.key(tape, value)?),
                b"to" => to = Some(self.key(tape, value)?),
                b"amount" => amount = forms::integer(tape, value),
                _ => {}
            }
        }
        match (from, to, amount) {
            (Some(from), Some(to), Some(amount)) => Ok(Call::Transfer { from, to, amount }),
            _ => Err("a transfer needs :from, :to and :amount".to_owned()),
        }
    }

    /// An echo is modelled as a transaction that writes a register of its own and reads it back.
    fn echo(&mut self, tape: &Tape, record: &Record) -> ParseResult<Invocation> {
        let value = self.written(tape, record.value.ok_or("the record has no :value")?)?;
        let key = Key(self.echoes);
        self.echoes += 1;
        let call = Call::Txn { mops: vec![Mop::Write { key, value }, Mop::Read { key }] };
        Ok(Invocation { echo: true, ..Invocation::of(call) })
    }

    fn txn(&mut self, tape: &Tape, record: &Record) -> ParseResult<Invocation> {
        let value = record.value.ok_or("the record of the transaction has no :value")?;
        let value = self.enter_txn(tape, value)?;
        let mut mops = Vec::with_capacity(tape.inside(value).count());
        for mop in tape.inside(value) {
            mops.push(self.mop(tape, mop)?);
        }
        Ok(Invocation::of(Call::Txn { mops }))
    }

    /// Returns the position of the micro-operations in a transaction, and notes the key around them.
    pub(crate) fn enter_txn(&mut self, tape: &Tape, value: usize) -> ParseResult<usize> {
        if !self.dialect.keyed_txns {
            return Ok(value);
        }
        let Some((key, txn)) = keyed_txn(tape, value) else {
            self.scope = None;
            return Ok(value);
        };
        self.scope = Some(forms::name(tape, key)?);
        Ok(txn)
    }

    /// Parses the micro-operation at position `at` of the tape.
    pub(crate) fn mop(&mut self, tape: &Tape, at: usize) -> ParseResult<Mop> {
        let mut parts = tape.inside(at);
        let name = parts.next().and_then(|name| tape.word(name)).ok_or("a micro-operation has no name")?;
        if name == b"poll" {
            return Ok(Mop::Poll);
        }
        let key = parts.next().ok_or("a micro-operation has no key")?;
        let key = match &self.scope {
            Some(scope) => {
                self.names.named_key(NameKind::Other, &format!("{scope}/{}", forms::name(tape, key)?))?
            }
            None => self.key(tape, key)?,
        };
        if matches!(name, b"r" | b"read") {
            return Ok(Mop::Read { key });
        }
        let mut place = parts.next().ok_or("a micro-operation has no value")?;
        if name == b"send"
            && let Some((_, value)) = tape.pair(place)
        {
            place = value;
        }
        let value = self.written(tape, place)?;
        match name {
            b"w" | b"write" => Ok(Mop::Write { key, value }),
            b"append" => Ok(Mop::Append { key, value }),
            b"send" => Ok(Mop::Send { key, value }),
            other => {
                let other = String::from_utf8_lossy(other);
                Err(format!("unknown micro-operation {other:?}: use r, w, append, send or poll"))
            }
        }
    }

    /// Returns the position of the value in `[version value]`, if values have versions in this file, or else
    /// `place` itself.
    pub(crate) fn unversioned(&self, tape: &Tape, place: usize) -> usize {
        match tape.pair(place) {
            Some((_, value)) if self.dialect.versioned => value,
            _ => place,
        }
    }

    /// Returns the key at `place`, or key 0 if the record names no object.
    fn key_or_first(&mut self, tape: &Tape, place: Option<usize>) -> ParseResult<Key> {
        match place {
            Some(place) => self.key(tape, place),
            None => Ok(Key(0)),
        }
    }

    /// Returns the key that the file names at this place of the tape. The keys of JSON maps are always
    /// strings, so in JSON a string of digits is a number.
    pub(crate) fn key(&mut self, tape: &Tape, place: usize) -> ParseResult<Key> {
        if let Node::Int(key) = tape.node(place) {
            return self.names.number_key(key);
        }
        match forms::form(tape, place, self.syntax)? {
            Form::Integer(key) => self.names.number_key(key),
            Form::Nil => self.names.named_key(NameKind::Other, "nil"),
            Form::Name(kind, name) => match forms::digits(&name) {
                Some(key) if kind == NameKind::Text && self.syntax == Syntax::Json => {
                    self.names.number_key(key)
                }
                _ => self.names.named_key(kind, &name),
            },
        }
    }

    /// Returns the log that a consumer names. Maelstrom names logs by strings of digits, but assigns them by
    /// integers at the end of a test.
    pub(crate) fn log_key(&mut self, tape: &Tape, place: usize) -> ParseResult<Key> {
        match tape.node(place) {
            Node::Int(key) if self.names.has_digit_keys() => {
                self.names.named_key(NameKind::Text, &key.to_string())
            }
            _ => self.key(tape, place),
        }
    }

    /// Returns the value at this place of the tape; `None` for nil.
    pub(crate) fn value(&mut self, tape: &Tape, place: usize) -> ParseResult<Option<Value>> {
        if let Node::Int(value) = tape.node(place) {
            return self.names.number_value(value).map(Some);
        }
        match forms::form(tape, place, self.syntax)? {
            Form::Integer(value) => self.names.number_value(value).map(Some),
            Form::Nil => Ok(None),
            Form::Name(kind, name) => self.names.named_value(kind, &name).map(Some),
        }
    }

    fn written(&mut self, tape: &Tape, place: usize) -> ParseResult<Value> {
        self.value(tape, place)?.ok_or_else(|| "nil cannot be written".to_owned())
    }

    /// Returns the element of a collection at this place of the tape. Nil is an ordinary value there.
    pub(crate) fn element(&mut self, tape: &Tape, place: usize) -> ParseResult<Value> {
        match self.value(tape, place)? {
            Some(value) => Ok(value),
            None => self.absent(),
        }
    }

    /// Returns the elements of the collection at this place of the tape.
    pub(crate) fn values(&mut self, tape: &Tape, place: usize) -> ParseResult<Vec<Value>> {
        // There are at most as many values as nodes.
        let mut values = Vec::with_capacity(tape.after(place) - place - 1);
        for place in tape.inside(place) {
            let value = match tape.node(place) {
                Node::Int(value) => self.names.number_value(value)?,
                _ => self.element(tape, place)?,
            };
            values.push(value);
        }
        Ok(values)
    }

    /// Adds a string from which texts are built. None may be a prefix of another, or a text could be split in
    /// two ways.
    fn piece(&mut self, text: &str) -> ParseResult<()> {
        if self.pieces.contains(text) {
            return Ok(());
        }
        // No known string is a prefix of another, so only the two neighbours in sorted order can conflict.
        let before = (Bound::Unbounded, Bound::Excluded(text));
        let before =
            self.pieces.range::<str, _>(before).next_back().filter(|before| text.starts_with(&***before));
        let after = (Bound::Excluded(text), Bound::Unbounded);
        let after = self.pieces.range::<str, _>(after).next().filter(|after| after.starts_with(text));
        if let Some(other) = before.or(after) {
            return Err(format!(
                "one of the strings {text:?} and {other:?} is a prefix of the other, so reads cannot be \
                 split into them: end each string with a character that occurs nowhere else"
            ));
        }
        self.pieces.insert(text.into());
        Ok(())
    }

    /// Splits a text that was read into the strings that were appended to it, each as a value. A rest that
    /// was never appended becomes a value of its own.
    pub(crate) fn pieces_of(&mut self, text: &str) -> ParseResult<Vec<Value>> {
        let mut rest = text;
        let mut values = Vec::new();
        while !rest.is_empty() {
            let upto = (Bound::Unbounded, Bound::Included(rest));
            let piece =
                self.pieces.range::<str, _>(upto).next_back().filter(|piece| rest.starts_with(&***piece));
            let known =
                piece.and_then(|piece| Some((self.names.known_value(NameKind::Text, piece)?, piece.len())));
            let (value, length) = match known {
                Some(known) => known,
                None => (self.names.named_value(NameKind::Text, rest)?, rest.len()),
            };
            values.push(value);
            rest = &rest[length..];
        }
        Ok(values)
    }
}
