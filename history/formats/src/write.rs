//! Writes histories as Jepsen EDN, for its checkers and other tools that read it.

use history::{
    Call, Event, Mop, MopResult, Outcome, PartialResults, ProcessId, Reply, Resume, Stamp, TimedEvent, Value,
};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::io::{self, Write};

/// A writer that converts a history to the EDN of Jepsen, one operation a line. Values are `[key value]`, as
/// in `jepsen.independent`.
pub struct Edn<W: Write> {
    sink: W,
    /// The open call of each process. Its completion repeats the function and the arguments.
    open: BTreeMap<ProcessId, Call>,
    /// The timestamps of open calls, which are written with their completions.
    stamps: BTreeMap<ProcessId, Stamp>,
    index: u64,
    line: String,
}

impl<W: Write> Edn<W> {
    /// Creates a writer that writes to `sink`.
    pub fn new(sink: W) -> Edn<W> {
        Edn { sink, open: BTreeMap::new(), stamps: BTreeMap::new(), index: 0, line: String::new() }
    }

    /// Writes the next event. Events without a client, such as faults, become operations of the nemesis.
    ///
    /// # Errors
    /// If writing fails.
    pub fn add(&mut self, entry: &TimedEvent) -> io::Result<()> {
        let (process, kind, f, value) = match &entry.event {
            Event::Invoke { process, call, .. } => {
                self.open.insert(*process, call.clone());
                (process.0.to_string(), "invoke", function(call), argument(call))
            }
            Event::Stamped { process, stamp } => {
                self.stamps.insert(*process, *stamp);
                return Ok(());
            }
            Event::Complete { process, outcome } => {
                let Some(call) = self.open.remove(process) else { return Ok(()) };
                let stamp = self.stamps.remove(process).map(stamped).unwrap_or_default();
                let (kind, value) = match outcome {
                    Outcome::Ok(reply) => ("ok", result_value(&call, reply) + &stamp),
                    Outcome::Fail(reason) => ("fail", unfinished_value(&call, outcome) + &error(reason)),
                    Outcome::Unknown(reason) => ("info", unfinished_value(&call, outcome) + &error(reason)),
                };
                (process.0.to_string(), kind, function(&call), value)
            }
            other => (":nemesis".to_owned(), "info", ":event".to_owned(), quoted(other)),
        };
        let index = self.index;
        let time = entry.time.0;
        self.line.clear();
        let _ = writeln!(
            self.line,
            "{{:index {index}, :type :{kind}, :process {process}, :time {time}, :f {f}, :value {value}}}"
        );
        self.index += 1;
        self.sink.write_all(self.line.as_bytes())
    }

    /// Ends the history: flushes the sink and returns it.
    ///
    /// # Errors
    /// If flushing fails.
    pub fn finish(mut self) -> io::Result<W> {
        self.sink.flush()?;
        Ok(self.sink)
    }
}

/// Returns the fields `:start-ts` and `:commit-ts`, each after a comma.
fn stamped(stamp: Stamp) -> String {
    let start = stamp.start.map(|start| format!(", :start-ts {start}")).unwrap_or_default();
    format!("{start}, :commit-ts {}", stamp.commit)
}

/// Returns the field `:error` after a comma.
fn error(reason: impl Display) -> String {
    format!(", :error {}", quoted(reason))
}

/// Returns the `:f` of a call.
fn function(call: &Call) -> String {
    match call {
        Call::Read { .. } | Call::Elements { .. } | Call::Count { .. } | Call::Balances => ":read".to_owned(),
        Call::Increment { .. } => ":add".to_owned(),
        Call::NextId { .. } => ":generate".to_owned(),
        Call::Assign { shared: true, .. } => ":subscribe".to_owned(),
        Call::Custom(custom) => keyword(&custom.name),
        _ => format!(":{}", call.kind()),
    }
}

/// Returns the `:value` of an invocation. For a lock with a lease, the field `:lease-ms` follows.
fn argument(call: &Call) -> String {
    match call {
        Call::Write { key, value }
        | Call::Add { key, value }
        | Call::Remove { key, value }
        | Call::Contains { key, value }
        | Call::Append { key, value }
        | Call::Enqueue { key, value } => format!("[{} {value}]", key.0),
        Call::Cas { key, expected, new } => format!("[{} [{} {new}]]", key.0, value_or_nil(*expected)),
        Call::Increment { key, by } => format!("[{} {by}]", key.0),
        Call::Guarded { key, value, token } => format!("[{} [{value} {token}]]", key.0),
        Call::Watch { key, after } => format!("[{} {after}]", key.0),
        Call::Txn { mops } => format!("[{}]", joined(mops, |mop| self::mop(mop, None))),
        Call::Transfer { from, to, amount } => {
            format!("{{:from {}, :to {}, :amount {amount}}}", from.0, to.0)
        }
        Call::Ledger { after } => after.to_string(),
        Call::Read { key }
        | Call::Elements { key }
        | Call::Count { key }
        | Call::Dequeue { key }
        | Call::Drain { key }
        | Call::Acquire { key, lease_ms: None }
        | Call::Release { key }
        | Call::NextId { key } => format!("[{} nil]", key.0),
        Call::Acquire { key, lease_ms: Some(lease) } => format!("[{} nil], :lease-ms {lease}", key.0),
        Call::Assign { keys, .. } => format!("[{}]", joined(keys, |key| key.0)),
        Call::Custom(custom) => of_json(&custom.arguments.to_value()),
        Call::Balances | Call::Leader => "nil".to_owned(),
    }
}

/// Returns the value of a completion that is no success: the arguments, with the results that the client had
/// received.
fn unfinished_value(call: &Call, outcome: &Outcome) -> String {
    let (Call::Txn { mops }, Some(PartialResults { results, rebalanced })) =
        (call, outcome.partial_results())
    else {
        return argument(call);
    };
    let parts = joined(mops.iter().enumerate(), |(index, mop)| self::mop(mop, results.get(index)));
    format!("[{parts}], :rebalance-log [{{:keys [{}]}}]", joined(rebalanced, |key| key.0))
}

/// Returns the `:value` of a successful completion, which further fields may follow.
fn result_value(call: &Call, reply: &Reply) -> String {
    if let Call::Assign { .. } = call {
        let seek = match Resume::of(reply) {
            Resume::Kept => "",
            Resume::Beginning => ", :seek-to-beginning? true",
            Resume::Committed | Resume::Rebalanced => ", :seek-to-committed? true",
        };
        return argument(call) + seek;
    }

    let value = match reply {
        Reply::Done | Reply::Resumed(_) => return argument(call),
        Reply::Custom { value } => return of_json(&value.to_value()),
        Reply::Txn(results) => {
            let Call::Txn { mops } = call else { return argument(call) };
            let parts = joined(mops.iter().zip(results), |(mop, result)| self::mop(mop, Some(result)));
            return format!("[{parts}]");
        }
        Reply::Balances(all) => {
            let balances =
                joined(all, |(key, balance)| format!("{} {}", key.0, value_or_nil(balance.map(Value))));
            return format!("{{{balances}}}");
        }
        Reply::Leader(None) => return "nil".to_owned(),
        Reply::Leader(Some((node, term))) => return format!("[{} {term}]", quoted(node)),
        Reply::Term(term) => return format!("[nil {term}]"),
        // EDN has no form for the records of a log, so the page is a string that contains JSON.
        Reply::Ledger(page) => {
            let json = serde_json::to_string(page).expect("a page is always writable as JSON");
            return quoted(json);
        }
        Reply::Read(value) => value_or_nil(*value),
        Reply::List(values) => format!("[{}]", joined(values, Value::to_string)),
        Reply::Count(count) => count.to_string(),
        Reply::Is(yes) => yes.to_string(),
        Reply::Held(Some(token)) => token.to_string(),
        Reply::Held(None) => "nil".to_owned(),
        Reply::Changes(changes) => {
            format!("[{}]", joined(changes, |(revision, value)| format!("[{revision} {value}]")))
        }
        // A reply that has no form in Jepsen is written as its text.
        other => quoted(other),
    };
    format!("[{} {value}]", call.key().unwrap_or(history::Key(0)).0)
}

/// Returns a micro-operation of a transaction, such as `[:r 1 5]`, with its result if there is one.
fn mop(mop: &Mop, result: Option<&MopResult>) -> String {
    match (mop, result) {
        (Mop::Write { key, value }, _) => format!("[:w {} {value}]", key.0),
        (Mop::Append { key, value }, _) => format!("[:append {} {value}]", key.0),
        (Mop::Send { key, value }, Some(MopResult::Offset(Some(offset)))) => {
            format!("[:send {} [{offset} {value}]]", key.0)
        }
        (Mop::Send { key, value }, _) => format!("[:send {} {value}]", key.0),
        (Mop::Read { key }, Some(MopResult::List(values))) => {
            format!("[:r {} [{}]]", key.0, joined(values, Value::to_string))
        }
        (Mop::Read { key }, Some(MopResult::Value(value))) => {
            format!("[:r {} {}]", key.0, value_or_nil(*value))
        }
        (Mop::Read { key }, _) => format!("[:r {} nil]", key.0),
        (Mop::Poll, Some(MopResult::Messages(all))) => {
            let mut logs: BTreeMap<u64, Vec<String>> = BTreeMap::new();
            for (key, offset, value) in all {
                logs.entry(key.0).or_default().push(format!("[{offset} {value}]"));
            }
            let logs = joined(logs, |(key, messages)| format!("{key} [{}]", messages.join(" ")));
            format!("[:poll {{{logs}}}]")
        }
        (Mop::Poll, _) => "[:poll]".to_owned(),
    }
}

/// Converts the JSON arguments or result of a custom operation to EDN.
fn of_json(json: &Json) -> String {
    match json {
        Json::Null => "nil".to_owned(),
        Json::Array(items) => format!("[{}]", joined(items, of_json)),
        Json::Object(fields) => {
            let fields = fields.iter().map(|(name, value)| format!("{} {}", keyword(name), of_json(value)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
        }
        Json::Bool(_) | Json::Number(_) | Json::String(_) => json.to_string(),
    }
}

/// Returns a name as a keyword, or as a string if no keyword can have its characters.
fn keyword(name: &str) -> String {
    let is_keyword = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_?!".contains(c));
    if is_keyword { format!(":{name}") } else { quoted(name) }
}

/// Returns a text as a string. JSON's escape sequences are valid in EDN, too; those of Rust are not.
fn quoted(text: impl Display) -> String {
    serde_json::to_string(&text.to_string()).expect("a text is always writable as JSON")
}

fn value_or_nil(value: Option<Value>) -> String {
    value.map_or_else(|| "nil".to_owned(), |value| value.to_string())
}

fn joined<T, D: Display>(items: impl IntoIterator<Item = T>, show: impl FnMut(T) -> D) -> String {
    history::wording::joined(items.into_iter().map(show), " ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{NodeId, UnknownReason};
    use serde_json::json;

    #[test]
    fn an_operation_of_the_user_has_its_name_arguments_and_result() {
        let process = ProcessId(0);
        let node = NodeId(1);
        let buy = Call::own("buy", &json!({"row 2": [null, 1.5], "seat": "A\"7"}));
        let events = [
            Event::Invoke { process, node, call: buy },
            Event::Complete { process, outcome: Outcome::Ok(Reply::own(&json!({"sold": true}))) },
            Event::Invoke { process, node, call: Call::own("list all", &json!({})) },
            Event::Complete { process, outcome: Outcome::Unknown(UnknownReason::Timeout) },
        ];

        let written = crate::tests::written_edn(events);
        let ends: Vec<&str> = written.lines().map(|line| line.split_once(":time 1, ").unwrap().1).collect();
        assert_eq!(ends[0], r#":f :buy, :value {"row 2" [nil 1.5], :seat "A\"7"}}"#);
        assert_eq!(ends[1], ":f :buy, :value {:sold true}}");
        assert_eq!(ends[2], r#":f "list all", :value {}}"#);
        assert!(ends[3].starts_with(r#":f "list all", :value {}, :error "#), "{}", ends[3]);
    }
}
