//! A fast path for the lines that make up most of a history.
//!
//! [`Writer`](super::Writer) always writes events without white space and with their fields in the same
//! order. This parser accepts the common calls and completions in exactly that form. Every other line, even a
//! valid one, is parsed as JSON. Tests compare the results of both.

use crate::{
    Call, Event, FailReason, Key, Mop, MopResult, NodeId, Outcome, ProcessId, Reply, Time, TimedEvent,
    UnknownReason, Value,
};

/// The number of decimal digits that always fit into an `i64`.
const DIGITS: usize = 18;

/// Parses lines. Values are collected in buffers that are reused, so that the vectors in the events have no
/// spare capacity.
#[derive(Debug, Default)]
pub(super) struct FastParser {
    values: Vec<Value>,
    mops: Vec<Mop>,
    results: Vec<MopResult>,
}

impl FastParser {
    /// Parses the first line of a text with its line end. Returns its event and the rest of the text; `None`
    /// if the line does not have exactly the expected form.
    pub fn entry<'t>(&mut self, text: &'t [u8]) -> Option<(TimedEvent, &'t [u8])> {
        let mut rest = Rest(text);
        rest.token(b"{\"time\":")?;
        let time = Time(rest.natural()?);
        rest.token(b",\"event\":{\"")?;
        let event = match rest.name()? {
            b"invoke" => {
                rest.token(b"{\"process\":")?;
                let process = rest.process()?;
                rest.token(b",\"node\":")?;
                let node = NodeId(u16::try_from(rest.natural()?).ok()?);
                rest.token(b",\"call\":{\"")?;
                Event::Invoke { process, node, call: self.call(&mut rest)? }
            }
            b"complete" => {
                rest.token(b"{\"process\":")?;
                let process = rest.process()?;
                rest.token(b",\"outcome\":{\"")?;
                let outcome = match rest.name()? {
                    b"ok" => Outcome::Ok(self.reply(&mut rest)?),
                    b"fail" => Outcome::Fail(rest.fail_reason()?),
                    b"unknown" => Outcome::Unknown(rest.unknown_reason()?),
                    _ => return None,
                };
                Event::Complete { process, outcome }
            }
            _ => return None,
        };
        // The braces close the call or outcome, the fields of the event, the event, and the whole line.
        rest.token(b"}}}}\n")?;
        Some((TimedEvent { time, event }, rest.0))
    }

    /// Parses a call without its last brace.
    fn call(&mut self, rest: &mut Rest<'_>) -> Option<Call> {
        let name = rest.name()?;
        if name == b"txn" {
            rest.token(b"{\"mops\":")?;
            rest.list(&mut self.mops, Rest::mop)?;
            rest.token(b"}")?;
            return Some(Call::Txn { mops: take_exact(&mut self.mops) });
        }
        let key = rest.key()?;
        let call = match name {
            b"read" => Call::Read { key },
            b"elements" => Call::Elements { key },
            b"count" => Call::Count { key },
            b"dequeue" => Call::Dequeue { key },
            b"acquire" => {
                rest.token(b",\"lease_ms\":")?;
                let lease_ms = if rest.token(b"null").is_some() { None } else { Some(rest.natural()?) };
                Call::Acquire { key, lease_ms }
            }
            b"release" => Call::Release { key },
            b"cas" => {
                rest.token(b",\"expected\":")?;
                let expected = rest.optional_value()?;
                rest.token(b",\"new\":")?;
                Call::Cas { key, expected, new: rest.value()? }
            }
            b"increment" => {
                rest.token(b",\"by\":")?;
                Call::Increment { key, by: rest.value()?.0 }
            }
            _ => {
                rest.token(b",\"value\":")?;
                let value = rest.value()?;
                match name {
                    b"write" => Call::Write { key, value },
                    b"append" => Call::Append { key, value },
                    b"add" => Call::Add { key, value },
                    b"remove" => Call::Remove { key, value },
                    b"contains" => Call::Contains { key, value },
                    b"enqueue" => Call::Enqueue { key, value },
                    _ => return None,
                }
            }
        };
        rest.token(b"}")?;
        Some(call)
    }

    /// Parses a reply with its braces.
    fn reply(&mut self, rest: &mut Rest<'_>) -> Option<Reply> {
        if rest.token(b"\"done\"").is_some() {
            return Some(Reply::Done);
        }
        rest.token(b"{\"")?;
        let reply = match rest.name()? {
            b"read" => Reply::Read(rest.optional_value()?),
            b"count" => Reply::Count(rest.value()?.0),
            b"list" => {
                rest.list(&mut self.values, Rest::value)?;
                Reply::List(take_exact(&mut self.values))
            }
            b"txn" => {
                rest.list(&mut self.results, |rest| rest.result(&mut self.values))?;
                Reply::Txn(take_exact(&mut self.results))
            }
            _ => return None,
        };
        rest.token(b"}")?;
        Some(reply)
    }
}

/// Moves the elements into a vector without spare capacity.
fn take_exact<T>(items: &mut Vec<T>) -> Vec<T> {
    let mut taken = Vec::with_capacity(items.len());
    taken.append(items);
    taken
}

/// A cursor over the unparsed rest of a text. Each method consumes what it parses, and returns `None` if the
/// text has another form.
struct Rest<'l>(&'l [u8]);

impl<'l> Rest<'l> {
    /// Skips exactly this text.
    fn token<const LENGTH: usize>(&mut self, token: &[u8; LENGTH]) -> Option<()> {
        let (first, rest) = self.0.split_first_chunk::<LENGTH>()?;
        if first != token {
            return None;
        }
        self.0 = rest;
        Some(())
    }

    /// Parses the rest of a field name after its opening quote, and the colon after it.
    fn name(&mut self) -> Option<&'l [u8]> {
        let end = self.0.iter().position(|byte| *byte == b'"')?;
        let (name, rest) = self.0.split_at(end);
        self.0 = rest.strip_prefix(b"\":")?;
        Some(name)
    }

    /// Parses a comma-separated list in brackets.
    fn list<T>(&mut self, items: &mut Vec<T>, mut one: impl FnMut(&mut Rest<'l>) -> Option<T>) -> Option<()> {
        items.clear();
        self.token(b"[")?;
        if self.token(b"]").is_some() {
            return Some(());
        }
        loop {
            items.push(one(self)?);
            if self.token(b",").is_none() {
                return self.token(b"]");
            }
        }
    }

    /// Parses an unsigned integer of at most `DIGITS` digits.
    fn natural(&mut self) -> Option<u64> {
        let mut number = 0;
        let mut digits = 0;
        while let Some(digit) =
            self.0.get(digits).map(|byte| byte.wrapping_sub(b'0')).filter(|digit| *digit < 10)
        {
            number = number * 10 + u64::from(digit);
            digits += 1;
            if digits > DIGITS {
                return None;
            }
        }
        // JSON numbers have no leading zeros.
        let is_number = digits == 1 || (digits > 1 && self.0[0] != b'0');
        if !is_number {
            return None;
        }
        self.0 = &self.0[digits..];
        Some(number)
    }

    /// Parses a string without escape sequences.
    fn string(&mut self) -> Option<&'l [u8]> {
        self.token(b"\"")?;
        let end = self.0.iter().position(|byte| *byte == b'"')?;
        let (string, rest) = self.0.split_at(end);
        self.0 = &rest[1..];
        Some(string)
    }

    fn fail_reason(&mut self) -> Option<FailReason> {
        if self.token(b"{\"mismatch\":{\"found\":").is_some() {
            let found = self.optional_value()?;
            self.token(b"}}")?;
            return Some(FailReason::Mismatch { found });
        }
        match self.string()? {
            b"unreachable" => Some(FailReason::Unreachable),
            b"aborted" => Some(FailReason::Aborted),
            b"not_held" => Some(FailReason::NotHeld),
            _ => None,
        }
    }

    fn unknown_reason(&mut self) -> Option<UnknownReason> {
        match self.string()? {
            b"timeout" => Some(UnknownReason::Timeout),
            b"disconnected" => Some(UnknownReason::Disconnected),
            b"deposed" => Some(UnknownReason::Deposed),
            _ => None,
        }
    }

    fn process(&mut self) -> Option<ProcessId> {
        u32::try_from(self.natural()?).ok().map(ProcessId)
    }

    fn value(&mut self) -> Option<Value> {
        if self.token(b"-").is_none() {
            return Some(Value(self.natural()? as i64));
        }
        // `-0` is not an integer in JSON.
        let number = self.natural().filter(|number| *number > 0)?;
        Some(Value(-(number as i64)))
    }

    fn optional_value(&mut self) -> Option<Option<Value>> {
        if self.token(b"null").is_some() { Some(None) } else { self.value().map(Some) }
    }

    /// Parses the first field of a call on one object.
    fn key(&mut self) -> Option<Key> {
        self.token(b"{\"key\":")?;
        self.natural().map(Key)
    }

    fn mop(&mut self) -> Option<Mop> {
        self.token(b"{\"")?;
        let name = self.name()?;
        let key = self.key()?;
        if name == b"read" {
            self.token(b"}}")?;
            return Some(Mop::Read { key });
        }
        self.token(b",\"value\":")?;
        let value = self.value()?;
        self.token(b"}}")?;
        match name {
            b"append" => Some(Mop::Append { key, value }),
            b"write" => Some(Mop::Write { key, value }),
            _ => None,
        }
    }

    fn result(&mut self, values: &mut Vec<Value>) -> Option<MopResult> {
        if self.token(b"\"done\"").is_some() {
            return Some(MopResult::Done);
        }
        self.token(b"{\"")?;
        let result = match self.name()? {
            b"value" => MopResult::Value(self.optional_value()?),
            b"list" => {
                self.list(values, Rest::value)?;
                MopResult::List(take_exact(values))
            }
            _ => return None,
        };
        self.token(b"}")?;
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls as the writer writes them.
    const CALLS: [&str; 18] = [
        r#"{"read":{"key":3}}"#,
        r#"{"write":{"key":3,"value":-41}}"#,
        r#"{"cas":{"key":3,"expected":null,"new":42}}"#,
        r#"{"cas":{"key":0,"expected":41,"new":42}}"#,
        r#"{"txn":{"mops":[{"read":{"key":1}},{"append":{"key":1,"value":8}},{"write":{"key":2,"value":9}}]}}"#,
        r#"{"txn":{"mops":[]}}"#,
        r#"{"add":{"key":3,"value":41}}"#,
        r#"{"remove":{"key":3,"value":41}}"#,
        r#"{"contains":{"key":3,"value":41}}"#,
        r#"{"elements":{"key":3}}"#,
        r#"{"append":{"key":3,"value":41}}"#,
        r#"{"increment":{"key":3,"by":-5}}"#,
        r#"{"count":{"key":3}}"#,
        r#"{"enqueue":{"key":3,"value":41}}"#,
        r#"{"dequeue":{"key":3}}"#,
        r#"{"acquire":{"key":3,"lease_ms":null}}"#,
        r#"{"acquire":{"key":3,"lease_ms":500}}"#,
        r#"{"release":{"key":3}}"#,
    ];

    /// Lines with calls and replies of every kind. Those that the fast path accepts start with `+`, the
    /// others, some of them nearly right, with `-`.
    fn lines() -> Vec<String> {
        let others = [
            r#""balances""#,
            r#"{"drain":{"key":3}}"#,
            r#"{"acquire":{"key":3}}"#,
            r#"{"watch":{"key":3,"after":17}}"#,
            r#"{"guarded":{"key":3,"value":41,"token":6}}"#,
            r#"{"txn":{"mops":[{"send":{"key":3,"value":10}},"poll"]}}"#,
            r#"{"read":{"key": 3}}"#,
            r#"{"read":{"key":03}}"#,
            r#"{"read":{"key":12345678901234567890}}"#,
            r#"{"write":{"key":3,"value":-0}}"#,
            r#"{"write":{"value":1,"key":3}}"#,
            r#"{"rea\u0064":{"key":3}}"#,
        ];
        let replies = [
            r#"{"ok":"done"}"#,
            r#"{"ok":{"read":null}}"#,
            r#"{"ok":{"read":-7}}"#,
            r#"{"ok":{"count":7}}"#,
            r#"{"ok":{"list":[]}}"#,
            r#"{"ok":{"list":[1,-2,3]}}"#,
            r#"{"ok":{"txn":[{"list":[4,5]},"done",{"value":null},{"value":6},{"list":[]}]}}"#,
            r#"{"fail":{"mismatch":{"found":8}}}"#,
            r#"{"fail":{"mismatch":{"found":null}}}"#,
            r#"{"fail":"unreachable"}"#,
            r#"{"fail":"aborted"}"#,
            r#"{"fail":"not_held"}"#,
            r#"{"unknown":"timeout"}"#,
            r#"{"unknown":"disconnected"}"#,
            r#"{"unknown":"deposed"}"#,
        ];
        let other_replies = [
            r#"{"ok":{"is":true}}"#,
            r#"{"ok":{"txn":[{"offset":4}]}}"#,
            r#"{"ok":{"list":[1,]}}"#,
            r#"{"ok":{"list":[1 ,2]}}"#,
            r#"{"fail":{"not_leader":{"hint":2}}}"#,
            r#"{"fail":{"other":"aborted"}}"#,
            r#"{"unknown":"unfinished"}"#,
            r#"{"unknown":"time\u006fut"}"#,
            r#"{"unknown":null}"#,
        ];
        let call = |call: &&str| {
            format!("{{\"time\":17,\"event\":{{\"invoke\":{{\"process\":4,\"node\":1,\"call\":{call}}}}}}}\n")
        };
        let reply_line = |reply_line: &&str| {
            format!("{{\"time\":0,\"event\":{{\"complete\":{{\"process\":4,\"outcome\":{reply_line}}}}}}}\n")
        };
        let plain = CALLS.iter().map(call).chain(replies.iter().map(reply_line));
        let other = others.iter().map(call).chain(other_replies.iter().map(reply_line));
        let marked = |mark: &'static str| move |line: String| format!("{mark}{line}");
        plain.map(marked("+")).chain(other.map(marked("-"))).collect()
    }

    /// Parses the first line of a text and checks that JSON gives the same event. Returns whether the fast
    /// path accepted it.
    fn agrees_with_json(text: &[u8]) -> bool {
        let Some((entry, rest)) = FastParser::default().entry(text) else { return false };
        let line = text.split_inclusive(|byte| *byte == b'\n').next().unwrap();
        assert_eq!(&[line, rest].concat(), text, "exactly one line is parsed");
        let shown = String::from_utf8_lossy(line);
        assert_eq!(serde_json::from_slice::<TimedEvent>(line).ok(), Some(entry), "{shown}");
        true
    }

    #[test]
    fn exactly_the_expected_lines_are_accepted() {
        for line in lines() {
            let (mark, line) = line.split_at(1);
            assert_eq!(agrees_with_json(line.as_bytes()), mark == "+", "{line}");
            assert!(!agrees_with_json(line.trim_end().as_bytes()));
            assert_eq!(agrees_with_json(format!("{line}{line}").as_bytes()), mark == "+");
        }
    }

    #[test]
    fn altered_lines_mean_the_same_as_in_json() {
        let few = b"019-,:[]{}\" \nx";
        let mut read = 0;
        for line in lines() {
            let line = &line.as_bytes()[1..];
            for at in 0..line.len() {
                let (before, after) = line.split_at(at);
                read += u32::from(agrees_with_json(&[before, &after[1..]].concat()));
                for byte in few {
                    read += u32::from(agrees_with_json(&[before, &[*byte], &after[1..]].concat()));
                    read += u32::from(agrees_with_json(&[before, &[*byte], after].concat()));
                }
            }
        }
        assert!(read > 1000, "most changes of digits must be accepted: {read}");
    }

    #[test]
    fn a_rejected_line_leaves_nothing_in_the_buffers() {
        let mut plain = FastParser::default();
        let line = |list: &str| {
            format!(
                "{{\"time\":0,\"event\":{{\"complete\":{{\"process\":4,\"outcome\":{{\"ok\":{{\"txn\":[{list}]}}}}}}}}}}\n"
            )
        };
        assert_eq!(plain.entry(line(r#"{"list":[1,2]},{"list":[3,x"#).as_bytes()), None);
        let line = line(r#"{"list":[4]}"#);
        let (entry, _) = plain.entry(line.as_bytes()).unwrap();
        let reply = Reply::Txn(vec![MopResult::List(vec![Value(4)])]);
        assert_eq!(entry.event, Event::Complete { process: ProcessId(4), outcome: Outcome::Ok(reply) });
    }
}
