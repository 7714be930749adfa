//! Converts the value of a completion into the reply to its call.
//!
//! The invocation decides how the value is read: as the content of a register, a list, a count, and so on.
//! For a call without a result, the value must repeat the arguments of the invocation.
//!
//! A record is parsed onto a [`Tape`], a flat array of EDN or JSON nodes. A `usize` named `place`, `at` or
//! `value` is an index into that array.

use super::calls::{CallParser, Invocation, ParseResult, Request};
use super::record::{Record, natural};
use crate::names::NameKind;
use crate::syntax::lexer::{Node, Syntax, Tape};
use crate::{Naming, forms};
use history::{Call, Key, Mop, MopResult, NodeId, Reply, Value};
use std::sync::Arc;

/// The possible names of the field with a fencing token.
const TOKENS: [&[u8]; 7] =
    [b"fence", b"token", b"fencing-token", b"fencing_token", b"fencingToken", b"fence-token", b"fence_token"];

/// Whether this field has a meaning in the value of a transfer, or of a call on a lock.
pub(crate) fn is_read_in_value(name: &[u8]) -> bool {
    matches!(name, b"from" | b"to" | b"amount" | b"client") || TOKENS.contains(&name)
}

impl CallParser {
    /// Returns the reply to a call that took effect, from the value of its completion.
    pub fn reply(&mut self, invocation: &Invocation, tape: &Tape, record: &Record) -> ParseResult<Reply> {
        // EDN keeps the types of the client, so there it is the system that returned "1" for 1.
        self.names.expect_any_type(self.syntax == Syntax::Edn);
        let reply = self.parse_reply(invocation, tape, record);
        self.names.expect_any_type(false);
        reply
    }

    fn parse_reply(&mut self, invocation: &Invocation, tape: &Tape, record: &Record) -> ParseResult<Reply> {
        let value = tape.non_nil(record.value);
        let call = &invocation.call;
        let inner = if invocation.keyed && !matches!(call, Call::Cas { .. }) {
            self.without_key(call, tape, value)?
        } else {
            value
        };
        if let Some(sum) = self.new_sum(call, tape, record, inner) {
            return Ok(Reply::Count(sum));
        }
        Ok(match call {
            Call::Txn { .. } if invocation.echo => self.echoed(tape, value)?,
            Call::Txn { mops } => return self.txn_reply(mops, tape, record),
            Call::Read { .. } => {
                let seen = self.register(tape, inner)?;
                Reply::Read(self.content(seen)?)
            }
            Call::Dequeue { .. } | Call::NextId { .. } => match inner {
                Some(inner) => Reply::Read(self.value(tape, inner)?),
                None => Reply::Read(None),
            },
            Call::Elements { .. } => match inner.map(|inner| (inner, tape.node(inner))) {
                Some((inner, Node::Text { .. })) => Reply::List(self.pieces_of(&tape.text(inner)?)?),
                Some((inner, Node::Items { .. })) => Reply::List(self.values(tape, inner)?),
                None => Reply::List(Vec::new()),
                Some(_) => return Err("the result of this read must be a list, a set or a string".to_owned()),
            },
            Call::Drain { .. } => match inner {
                Some(inner) => Reply::List(self.values(tape, inner)?),
                None => Reply::List(Vec::new()),
            },
            Call::Count { .. } => {
                // A counter that does not exist yet is 0.
                let count = inner.map_or(Some(0), |inner| forms::integer(tape, inner));
                Reply::Count(count.ok_or("the value of a counter must be a 64-bit integer")?)
            }
            Call::Contains { .. } => match inner.map(|inner| tape.node(inner)) {
                Some(Node::Bool(yes)) => Reply::Is(yes),
                _ => return Err("the result of contains must be true or false".to_owned()),
            },
            Call::Acquire { .. } => {
                let in_field = token(tape, record.token, None).filter(|token| *token > 0);
                Reply::Held(in_field.or_else(|| token(tape, inner, invocation.number)))
            }
            // The value does not matter: an acknowledged release has no result.
            Call::Release { .. } => Reply::Done,
            Call::Watch { .. } => Reply::Changes(self.changes(tape, inner)?),
            Call::Leader => leader(tape, inner)?,
            Call::Balances => Reply::Balances(self.balances(tape, inner)?),
            Call::Ledger { .. } => {
                let json = tape.text(inner.ok_or("the result of a read of a ledger is missing")?)?;
                let page = serde_json::from_str(&json);
                let wrong = "the result of :ledger must be JSON in a string, with node, records and more";
                Reply::Ledger(page.map_err(|why| format!("{wrong}: {why}"))?)
            }
            _ => {
                self.check_same_call(invocation, tape, record)?;
                Reply::Done
            }
        })
    }

    /// Returns the sum with which an increment completes, as in Jepsen's test of Dgraph. Most clients repeat
    /// the amount instead, so a number that equals it is a sum only after the file has had one that does not.
    /// `value` is that of the completion, without its key.
    fn new_sum(&mut self, call: &Call, tape: &Tape, record: &Record, value: Option<usize>) -> Option<i64> {
        let Call::Increment { by, .. } = *call else { return None };
        let number = forms::integer(tape, value?)?;

        let is_decrement = record.function(tape).starts_with(b"dec");
        let amount = if is_decrement { by.wrapping_neg() } else { by };
        if number != amount {
            self.increments_return_sums = true;
        }
        self.increments_return_sums.then_some(number)
    }

    /// Returns whether a read outside of transactions returned nil, and nil stands for an unknown result.
    pub fn is_unknown_read(&self, invocation: &Invocation, tape: &Tape, record: &Record) -> bool {
        let call = &invocation.call;
        if !self.nil_is_unknown || !call.is_read() || matches!(call, Call::Txn { .. }) {
            return false;
        }
        record.value.is_none_or(|value| {
            let result = match tape.pair(value) {
                Some((_key, result)) if invocation.keyed => result,
                _ => value,
            };
            tape.node(self.unversioned(tape, result)) == Node::Nil
        })
    }

    fn register(&mut self, tape: &Tape, place: Option<usize>) -> ParseResult<Option<Value>> {
        let Some(place) = place else { return Ok(None) };
        let place = self.unversioned(tape, place);
        if self.dialect.zero_is_initial && tape.node(place) == Node::Int(0) {
            return Ok(None);
        }
        // Many stores return the empty string for a key that they do not have.
        if matches!(tape.node(place), Node::Text { start, end, .. } if start == end) {
            return Ok(self.names.known_value(NameKind::Text, ""));
        }
        self.value(tape, place)
    }

    /// Removes the key from the result. The elements of a set may come without a key: elle-cli has such
    /// files.
    fn without_key(&mut self, call: &Call, tape: &Tape, value: Option<usize>) -> ParseResult<Option<usize>> {
        let Some(value) = value else { return Ok(None) };
        let named = tape.pair(value);
        match (call, named) {
            (Call::Elements { .. }, None) => return Ok(Some(value)),
            (Call::Elements { .. }, Some((_, inner)))
                if !matches!(tape.node(inner), Node::Items { .. } | Node::Text { .. } | Node::Nil) =>
            {
                return Ok(Some(value));
            }
            // Each bank is one object, and its accounts have names of their own.
            (Call::Balances, Some((_, inner))) => return Ok(Some(inner)),
            _ => {}
        }
        let (key, inner) = named.ok_or("the result does not name the object of the call: [key value]")?;
        if call.key() != Some(self.key(tape, key)?) {
            return Err("the result names another object than the call".to_owned());
        }
        Ok(tape.non_nil(Some(inner)))
    }

    /// Checks that a completion repeats the arguments of the invocation.
    fn check_same_call(&mut self, invocation: &Invocation, tape: &Tape, record: &Record) -> ParseResult<()> {
        let Some(value) = tape.non_nil(record.value) else { return Ok(()) };
        // A completed transfer may describe its accounts, where the invocation named them.
        if matches!(invocation.call, Call::Transfer { .. })
            && tape
                .pairs(value)
                .any(|(_, field)| matches!(tape.node(field), Node::Items { .. } | Node::Map { .. }))
        {
            return Ok(());
        }
        match self.request(tape, record)? {
            Request::Call(repeated) if repeated.call != invocation.call => Err(self.last_error(|| {
                format!("the completion of {} names another call: {}", invocation.call, repeated.call)
            })),
            _ => Ok(()),
        }
    }

    /// Returns a message with the names of the file. It uses up the names, so reading must end with it.
    fn last_error(&mut self, message: impl FnOnce() -> String) -> String {
        Arc::new(Naming { names: std::mem::take(&mut self.names), ..Naming::default() }).scope(message)
    }

    /// Parses what was echoed: the value itself, or the field `echo` of the whole message.
    fn echoed(&mut self, tape: &Tape, value: Option<usize>) -> ParseResult<Reply> {
        let echo = match value {
            Some(value) => self.value(tape, tape.field(value, b"echo").unwrap_or(value))?,
            None => None,
        };
        Ok(Reply::Txn(vec![MopResult::Done, MopResult::Value(echo)]))
    }

    fn txn_reply(&mut self, mops: &[Mop], tape: &Tape, record: &Record) -> ParseResult<Reply> {
        let value = record.value.ok_or("the completion of the transaction has no :value")?;
        let value = self.enter_txn(tape, value)?;
        let mut results = Vec::with_capacity(mops.len());
        let mut parts = tape.inside(value);
        for mop in mops {
            let at = parts.next().ok_or("the completion has fewer micro-operations than the invocation")?;
            let again = self.mop(tape, at)?;
            if again != *mop {
                return Err(self.last_error(|| {
                    format!("the completion of {mop} names another micro-operation: {again}")
                }));
            }
            // The result is the last item: `[:poll messages]`, or else as in `[:r key value]`.
            let place = tape.inside(at).nth(if *mop == Mop::Poll { 1 } else { 2 });
            results.push(self.result(mop, tape, place)?);
        }
        if parts.next().is_some() {
            return Err("the completion has more micro-operations than the invocation".to_owned());
        }
        Ok(Reply::Txn(results))
    }

    /// Parses the result of a micro-operation, which is at this place of the tape.
    pub(super) fn result(&mut self, mop: &Mop, tape: &Tape, place: Option<usize>) -> ParseResult<MopResult> {
        let place = tape.non_nil(place);
        Ok(match mop {
            Mop::Write { .. } | Mop::Append { .. } => MopResult::Done,
            Mop::Read { .. } => match place.map(|place| (place, tape.node(place))) {
                None if self.nil_is_unknown => MopResult::Done,
                None if self.dialect.lists => MopResult::List(Vec::new()),
                None => MopResult::Value(None),
                Some((place, Node::Items { .. })) if self.dialect.lists => {
                    MopResult::List(self.values(tape, place)?)
                }
                Some((place, _)) => MopResult::Value(self.value(tape, place)?),
            },
            Mop::Send { .. } => {
                let offset = place.and_then(|place| tape.pair(place)).map(|(offset, _)| offset);
                MopResult::Offset(natural(tape, offset))
            }
            Mop::Poll => MopResult::Messages(self.messages(tape, place)?),
        })
    }

    fn messages(&mut self, tape: &Tape, place: Option<usize>) -> ParseResult<Vec<(Key, u64, Value)>> {
        let mut messages = Vec::new();
        let Some(place) = place else { return Ok(messages) };
        for (log, list) in tape.pairs(place) {
            let key = self.log_key(tape, log)?;
            for message in tape.inside(list) {
                let (offset, value) = tape.pair(message).ok_or("a message must be [offset value]")?;
                let Node::Int(offset) = tape.node(offset) else {
                    return Err("an offset must be an integer".to_owned());
                };
                let offset = u64::try_from(offset).map_err(|_| "an offset must not be negative")?;
                messages.push((key, offset, self.element(tape, value)?));
            }
        }
        Ok(messages)
    }

    /// Parses balances by account, or as a list.
    fn balances(&mut self, tape: &Tape, place: Option<usize>) -> ParseResult<Vec<(Key, Option<i64>)>> {
        let mut balances = Vec::new();
        let Some(place) = place else { return Ok(balances) };
        let accounts: Vec<(Option<usize>, usize)> = match tape.node(place) {
            Node::Map { .. } => {
                tape.pairs(place).map(|(account, balance)| (Some(account), balance)).collect()
            }
            Node::Items { .. } => tape.inside(place).map(|balance| (None, balance)).collect(),
            _ => return Err("the result must be the balances of all accounts".to_owned()),
        };
        for (number, (account, balance)) in accounts.into_iter().enumerate() {
            let key = match account {
                Some(account) => self.key(tape, account)?,
                None => self.names.number_key(number as i64)?,
            };
            let balance = match tape.node(balance) {
                Node::Nil => None,
                _ => Some(forms::integer(tape, balance).ok_or("a balance must be a 64-bit integer")?),
            };
            balances.push((key, balance));
        }
        Ok(balances)
    }

    fn changes(&mut self, tape: &Tape, place: Option<usize>) -> ParseResult<Vec<(u64, Value)>> {
        let mut changes = Vec::new();
        let Some(place) = place else { return Ok(changes) };
        for change in tape.inside(place) {
            let (revision, value) = tape.pair(change).ok_or("a change must be [revision value]")?;
            let revision = natural(tape, Some(revision)).ok_or("a revision must be an integer from 0 on")?;
            changes.push((revision, self.element(tape, value)?));
        }
        Ok(changes)
    }
}

/// Parses `["n3" 7]`: a node, and the term in which it is leader. `[nil 7]` is a term without a leader.
fn leader(tape: &Tape, place: Option<usize>) -> ParseResult<Reply> {
    let Some(place) = place else { return Ok(Reply::Leader(None)) };
    let wrong = "a leader must be [node term] or [nil term], and nodes are n1, n2, …";
    let (node, term) = tape.pair(place).ok_or(wrong)?;
    let term = natural(tape, Some(term)).ok_or(wrong)?;
    if tape.node(node) == Node::Nil {
        return Ok(Reply::Term(term));
    }
    let node: NodeId = tape.text(node)?.parse().map_err(|_| wrong)?;
    Ok(Reply::Leader(Some((node, term))))
}

/// Returns the fencing token of an acquired lock: a number, or a field of a map. A number that was sent with
/// the request is not a token, and in a map only positive numbers are.
fn token(tape: &Tape, place: Option<usize>, invocation: Option<i64>) -> Option<u64> {
    let place = place?;
    if let Node::Map { .. } = tape.node(place) {
        let (_, token) = tape
            .pairs(place)
            .find(|(field, _)| tape.word(*field).is_some_and(|name| TOKENS.contains(&name)))?;
        return forms::integer(tape, token)
            .and_then(|token| u64::try_from(token).ok())
            .filter(|token| *token > 0);
    }
    let token = forms::integer(tape, place).filter(|token| Some(*token) != invocation)?;
    u64::try_from(token).ok()
}
