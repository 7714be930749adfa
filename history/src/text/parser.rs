//! Parses one operation of the compact notation.
//!
//! This is a recursive descent parser. An operation is a process, a colon, a call with its result, optionally
//! the indexes of its invocation and completion, and `!` if it failed:
//!
//! ```text
//! p0:w k1 5[3,7]    process 0 writes 5 to key 1, from event 3 to event 7
//! A:wx1[4,?]        process 0 writes 1 to key 0, with an unknown outcome
//! T1:rx1 wy2!       a transaction that reads key 0 and writes key 1 is aborted
//! ```

use crate::{Call, FailReason, Key, Mop, MopResult, NodeId, Outcome, ProcessId, Reply, UnknownReason, Value};

/// A parsed operation. The kind of its object may depend on other operations (see `resolve`).
pub(super) struct Parsed {
    pub process: ProcessId,
    pub call: Call,
    /// The result in the text. It has a meaning only if the operation succeeded.
    pub reply: Reply,
    pub end: End,
    /// The indexes of the invocation and the completion; the second is `None` if the outcome is unknown
    /// (`[4,?]`). `None` if the text has no indexes: the operation follows all those before it.
    pub interval: Option<(u64, Option<u64>)>,
    /// The positions in a transaction of reads with one value, such as `rx1`. Whether each returned a
    /// register's value or a list with one element depends on the other operations (see `resolve`).
    pub single: Vec<usize>,
}

/// How the operation completed.
pub(super) enum End {
    Ok,
    Fail,
    /// A compare-and-set failed, because the register held this value; `None` if it was never written.
    Found(Option<Value>),
    Unknown,
}

type Parse<T> = Result<T, &'static str>;

/// The process numbers of T1, T2, … start after this one, so that they differ from those of letters.
const TXN_PROCESS_BASE: u32 = 100;

/// Parses one operation, such as `p0:w k1 5[3,7]`.
pub(super) fn op(text: &str) -> Parse<Parsed> {
    Parser { rest: text, single: Vec::new() }.op()
}

impl Parsed {
    /// Returns the outcome that the text gives the operation.
    pub fn outcome(&self) -> Outcome {
        match (&self.end, &self.call) {
            (End::Ok, _) => Outcome::Ok(self.reply.clone()),
            (End::Unknown, _) => Outcome::Unknown(UnknownReason::Timeout),
            (End::Found(found), _) => Outcome::Fail(FailReason::Mismatch { found: *found }),
            (End::Fail, Call::Txn { .. }) => Outcome::Fail(FailReason::Aborted),
            (End::Fail, Call::Acquire { .. } | Call::Release { .. }) => Outcome::Fail(FailReason::NotHeld),
            (End::Fail, _) => Outcome::Fail(FailReason::Unreachable),
        }
    }
}

struct Parser<'t> {
    rest: &'t str,
    single: Vec<usize>,
}

impl Parser<'_> {
    fn op(mut self) -> Parse<Parsed> {
        let (process, bare) = self.process()?;
        self.expect(":", "a process must be followed by ':'")?;
        let (call, reply) = if bare { self.txn()? } else { self.call()? };
        self.take(" ");
        let interval = if self.take("[") { Some(self.interval()?) } else { None };
        let doubtful = interval.is_some_and(|(_, completed)| completed.is_none());
        let has_failed = self.take("!");
        let end = if has_failed && self.rest.is_empty() {
            End::Fail
        } else if has_failed {
            End::Found(self.value_or_nil()?)
        } else if doubtful {
            End::Unknown
        } else {
            End::Ok
        };
        if !self.rest.is_empty() {
            return Err("unexpected text after the operation");
        }
        Ok(Parsed { process, call, reply, end, interval, single: self.single })
    }

    fn interval(&mut self) -> Parse<(u64, Option<u64>)> {
        let invoked = self.natural()?;
        self.expect(",", "two indexes must be separated by ','")?;
        let completed = if self.take("?") { None } else { Some(self.natural()?) };
        self.expect("]", "the indexes must end with ']'")?;
        if completed.is_some_and(|completed| completed <= invoked) {
            return Err("the completion must have a larger index than the invocation");
        }
        Ok((invoked, completed))
    }

    /// Returns the process, and whether a transaction without brackets follows.
    fn process(&mut self) -> Parse<(ProcessId, bool)> {
        if self.take("p") {
            return Ok((ProcessId(self.process_number()?), false));
        }
        if let [b'T', b'0'..=b'9', ..] = self.rest.as_bytes() {
            self.take("T");
            let number = self
                .process_number()?
                .checked_add(TXN_PROCESS_BASE)
                .ok_or("the process number is too large")?;
            let process = if self.take("@") { self.letter()? } else { ProcessId(number) };
            return Ok((process, true));
        }
        Ok((self.letter()?, false))
    }

    fn letter(&mut self) -> Parse<ProcessId> {
        let letter = self.rest.bytes().next().filter(u8::is_ascii_uppercase);
        let letter = letter.ok_or("an operation must begin with a process: p0, p1, … or A, B, …")?;
        self.rest = &self.rest[1..];
        Ok(ProcessId(u32::from(letter - b'A')))
    }

    fn call(&mut self) -> Parse<(Call, Reply)> {
        if self.take("[") {
            let txn = self.txn()?;
            self.expect("]", "a transaction must end with ']'")?;
            return Ok(txn);
        }
        // In `wx1` and `deqnil` no space ends the name. So a name comes before those that it begins with.
        const NAMES: &str = "subscribe balances leader assign count drain guard watch move \
                             cas add rem has app inc enq deq acq rel id w r";
        let name = NAMES.split(' ').find(|name| self.take(name));
        let name = name.ok_or("unknown call: use w, r, cas, add, … or [a transaction]")?;
        match name {
            "w" | "add" | "rem" | "app" | "enq" | "guard" => self.change(name),
            "r" | "has" | "count" | "deq" | "drain" | "id" => self.read_call(name),
            _ => self.other(name),
        }
    }

    fn change(&mut self, name: &str) -> Parse<(Call, Reply)> {
        let key = self.key()?;
        let value = Value(self.number()?);
        let call = match name {
            "w" => Call::Write { key, value },
            "add" => Call::Add { key, value },
            "rem" => Call::Remove { key, value },
            "app" => Call::Append { key, value },
            "enq" => Call::Enqueue { key, value },
            _ => {
                self.expect("@", "guard must be followed by 'value@token'")?;
                Call::Guarded { key, value, token: self.natural()? }
            }
        };
        Ok((call, Reply::Done))
    }

    fn read_call(&mut self, name: &str) -> Parse<(Call, Reply)> {
        let key = self.key()?;
        Ok(match name {
            "r" if self.take("{") => {
                let values = if self.take("?") { Vec::new() } else { self.values()? };
                self.expect("}", "the elements must end with '}'")?;
                (Call::Elements { key }, Reply::List(values))
            }
            "r" => (Call::Read { key }, self.value_read()?),
            "has" => {
                let value = Value(self.number()?);
                let yes = self.take(" yes");
                if !yes && !self.take(" no") && !self.take("?") {
                    return Err("has must end with yes, no or ?");
                }
                (Call::Contains { key, value }, Reply::Is(yes))
            }
            "count" => (Call::Count { key }, Reply::Count(if self.take("?") { 0 } else { self.number()? })),
            "deq" if self.take("∅") => (Call::Dequeue { key }, Reply::Read(None)),
            "deq" => (Call::Dequeue { key }, self.value_read()?),
            "drain" if self.take("?") => (Call::Drain { key }, Reply::List(Vec::new())),
            "drain" => {
                self.expect("[", "drain must be followed by '[values]' or ?")?;
                let values = self.values()?;
                self.expect("]", "the values of drain must end with ']'")?;
                (Call::Drain { key }, Reply::List(values))
            }
            _ => (Call::NextId { key }, self.value_read()?),
        })
    }

    /// Parses a value, `nil` or `?` as the reply to a read.
    fn value_read(&mut self) -> Parse<Reply> {
        Ok(Reply::Read(if self.take("?") { None } else { self.value_or_nil()? }))
    }

    fn other(&mut self, name: &str) -> Parse<(Call, Reply)> {
        Ok(match name {
            "cas" => {
                let key = self.key()?;
                self.expect("(", "cas must be followed by '(expected,new)'")?;
                let expected = self.value_or_nil()?;
                self.expect(",", "cas must be followed by '(expected,new)'")?;
                let new = Value(self.number()?);
                self.expect(")", "cas must be followed by '(expected,new)'")?;
                (Call::Cas { key, expected, new }, Reply::Done)
            }
            "inc" => {
                let key = self.key()?;
                let by = if self.number_follows() { self.number()? } else { 1 };
                (Call::Increment { key, by }, Reply::Done)
            }
            "acq" => {
                let key = self.key()?;
                let lease_ms = if self.take("for ") { Some(self.natural()?) } else { None };
                let token = if self.take("@") { Some(self.natural()?) } else { None };
                (Call::Acquire { key, lease_ms }, Reply::Held(token))
            }
            "rel" => (Call::Release { key: self.key()? }, Reply::Done),
            "move" => {
                let from = self.key()?;
                let to = self.key()?;
                (Call::Transfer { from, to, amount: self.number()? }, Reply::Done)
            }
            "balances" => (Call::Balances, Reply::Balances(self.list_or_unknown("{", Self::balance, "}")?)),
            "leader" => {
                self.take(" ");
                let none = self.take("nil") || self.take("?");
                let reply = if !none {
                    Reply::Leader(Some(self.leader()?))
                } else if self.take("@") {
                    Reply::Term(self.natural()?)
                } else {
                    Reply::Leader(None)
                };
                (Call::Leader, reply)
            }
            "watch" => {
                let key = self.key()?;
                self.expect("@", "watch must be followed by 'key@revision'")?;
                let after = self.natural()?;
                (Call::Watch { key, after }, Reply::Changes(self.list_or_unknown("{", Self::revision, "}")?))
            }
            _ => {
                self.take(" ");
                let keys = self.list_or_unknown("[", Self::key, "]")?;
                (Call::Assign { keys, shared: name == "subscribe" }, Reply::Done)
            }
        })
    }

    /// Parses `account:balance` or `account:nil`.
    fn balance(&mut self) -> Parse<(Key, Option<i64>)> {
        Ok((self.key()?, self.after(":")?.value_or_nil()?.map(|balance| balance.0)))
    }

    /// Parses `revision:value`.
    fn revision(&mut self) -> Parse<(u64, Value)> {
        Ok((self.natural()?, Value(self.after(":")?.number()?)))
    }

    /// Parses `key@offset:value`.
    fn message(&mut self) -> Parse<(Key, u64, Value)> {
        let key = self.key()?;
        let offset = self.after("@")?.natural()?;
        Ok((key, offset, Value(self.after(":")?.number()?)))
    }

    fn leader(&mut self) -> Parse<(NodeId, u64)> {
        self.expect("n", "a leader must be written as node@term")?;
        let node = self.natural()?.try_into().map_err(|_| "the node number is too large")?;
        Ok((NodeId(node), self.after("@")?.natural()?))
    }

    fn txn(&mut self) -> Parse<(Call, Reply)> {
        let mut mops = Vec::new();
        let mut results = Vec::new();
        loop {
            while self.take(" ") {}
            if self.rest.is_empty() || self.rest.starts_with(['[', ']', '!']) {
                return Ok((Call::Txn { mops }, Reply::Txn(results)));
            }
            let (mop, result) = self.mop(mops.len())?;
            mops.push(mop);
            results.push(result);
        }
    }

    fn mop(&mut self, place: usize) -> Parse<(Mop, MopResult)> {
        if self.take("poll") {
            return Ok((Mop::Poll, MopResult::Messages(self.list_or_unknown("{", Self::message, "}")?)));
        }
        let name = self.rest.chars().next().filter(|name| "rwas".contains(*name));
        let name = name.ok_or("unknown micro-operation: use r, w, a, s or poll")?;
        self.rest = &self.rest[1..];
        let key = self.key_of_mop()?;
        if name == 'r' {
            return Ok((Mop::Read { key }, self.result(place)?));
        }
        self.take("=");
        let value = Value(self.number()?);
        Ok(match name {
            'w' => (Mop::Write { key, value }, MopResult::Done),
            'a' => (Mop::Append { key, value }, MopResult::Done),
            _ => {
                let offset = if self.take("@") { Some(self.natural()?) } else { None };
                (Mop::Send { key, value }, MopResult::Offset(offset))
            }
        })
    }

    fn result(&mut self, place: usize) -> Parse<MopResult> {
        if self.take("=") {
            return Ok(MopResult::Value(self.value_or_nil()?));
        }
        if self.take("[") {
            let values = self.values()?;
            self.expect("]", "a list must end with ']'")?;
            return Ok(MopResult::List(values));
        }
        if self.take("nil") || self.take("?") {
            return Ok(MopResult::Value(None));
        }
        let values = self.values()?;
        if values.len() == 1 {
            self.single.push(place);
        }
        Ok(MopResult::List(values))
    }

    /// Parses a list between these brackets, or `?`.
    fn list_or_unknown<I>(
        &mut self,
        open: &str,
        item: impl Fn(&mut Self) -> Parse<I>,
        close: &str,
    ) -> Parse<Vec<I>> {
        let mut items = Vec::new();
        if self.take("?") {
            return Ok(items);
        }
        self.expect(open, "a list in brackets or ? is missing")?;
        while !self.take(close) {
            if !items.is_empty() {
                self.expect(",", "the items of a list must be separated by ','")?;
            }
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn key(&mut self) -> Parse<Key> {
        self.take(" ");
        let key = self.key_of_mop()?;
        self.take(" ");
        Ok(key)
    }

    /// In a transaction a space ends the micro-operation instead of the key.
    fn key_of_mop(&mut self) -> Parse<Key> {
        for (name, key) in [("x", 0), ("y", 1), ("z", 2)] {
            if self.take(name) {
                return Ok(Key(key));
            }
        }
        if self.take("k") { Ok(Key(self.natural()?)) } else { Ok(Key(0)) }
    }

    fn values(&mut self) -> Parse<Vec<Value>> {
        let mut values = Vec::new();
        while self.number_follows() {
            values.push(Value(self.number()?));
            if !self.take(",") {
                break;
            }
        }
        Ok(values)
    }

    fn value_or_nil(&mut self) -> Parse<Option<Value>> {
        if self.take("nil") { Ok(None) } else { Ok(Some(Value(self.number()?))) }
    }

    fn number_follows(&self) -> bool {
        self.rest.starts_with(|c: char| c.is_ascii_digit() || c == '-')
    }

    fn number<N: std::str::FromStr>(&mut self) -> Parse<N> {
        let end = self.rest.find(|c: char| !c.is_ascii_digit() && c != '-').unwrap_or(self.rest.len());
        let number = self.rest[..end].parse().map_err(|_| "a number is missing or too large")?;
        self.rest = &self.rest[end..];
        Ok(number)
    }

    fn natural(&mut self) -> Parse<u64> {
        if self.rest.starts_with('-') {
            return Err("indexes, keys, tokens, terms, revisions and offsets must not be negative");
        }
        self.number()
    }

    fn process_number(&mut self) -> Parse<u32> {
        self.number().map_err(|_| "the process number is too large")
    }

    /// Consumes `token` if the remaining text begins with it, and returns whether it did.
    fn take(&mut self, token: &str) -> bool {
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn after(&mut self, token: &str) -> Parse<&mut Self> {
        if self.take(token) { Ok(self) } else { Err("'@' or ':' is missing") }
    }

    fn expect(&mut self, token: &str, otherwise: &'static str) -> Parse<()> {
        if self.take(token) { Ok(()) } else { Err(otherwise) }
    }
}
