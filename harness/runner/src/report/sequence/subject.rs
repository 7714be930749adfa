//! What an anomaly is about, as the words by which messages and records name it.
//!
//! A trace has only text, so that any protocol and any Maelstrom node can be drawn. A write is known by its
//! unique value. A violated invariant has only its explanation, which names terms, ballots, indexes and slots
//! as messages do.

use crate::report::course::Sources;
use checkers::Anomaly;
use cluster::{Activity, Traced};
use history::{Call, Event, Mop, Op, Outcome, Reply, Time, Value};
use regex::Regex;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

/// The largest number of operations that are followed.
const MAX_OPERATIONS: usize = 4;
/// How many of the first entries of a trace show whether its protocol is Paxos with an instance for each key.
const SAMPLE_FOR_PAXOS: usize = 1_000;
/// How many of the first entries show whether its nodes are Maelstrom nodes.
const SAMPLE_FOR_MAELSTROM: usize = 100;

/// A message or record concerns a topic if it has all of the `words`, and its time is in the `period`.
#[derive(Debug, Clone)]
pub struct Topic {
    pub words: Vec<String>,
    pub period: RangeInclusive<Time>,
    /// Whether it is a term, a ballot or the like. Every message has one, but only its election matters.
    pub is_round: bool,
}

/// An operation of the anomaly.
pub struct Served<'h> {
    pub op: Op<'h>,
    /// The node that has received it last, and when.
    pub node: String,
    pub period: RangeInclusive<Time>,
}

/// What the diagram of an anomaly must show.
pub struct Subject<'h> {
    pub anomaly: &'h Anomaly,
    pub ops: Vec<Served<'h>>,
    pub topics: Vec<Topic>,
    /// The nodes that serve its operations, or that its explanation names.
    pub nodes: BTreeSet<String>,
    /// The invariant that was violated.
    pub violation: Option<&'h str>,
    /// When the anomaly has become visible.
    pub end: Time,
    /// Whether the nodes are servers of which only bytes are known. Faults and leaders must then explain
    /// more.
    pub is_of_servers: bool,
}

impl Topic {
    fn new(word: String, period: RangeInclusive<Time>) -> Topic {
        Topic { words: vec![word], period, is_round: false }
    }

    pub fn is_in(&self, text: &str) -> bool {
        self.words.iter().all(|word| has_word(text, word))
    }

    pub fn concerns(&self, entry: &Traced) -> bool {
        self.period.contains(&entry.time) && self.is_in(&entry.text)
    }
}

/// Returns whether a text has a word, and not just a longer number or name with it.
pub fn has_word(text: &str, word: &str) -> bool {
    // A word such as `42@` is a prefix, which any text may follow.
    let is_open = !word.ends_with(char::is_alphanumeric);
    text.match_indices(word).any(|(at, _)| {
        let before = &text[..at];
        let after = &text[at + word.len()..];
        // The term in `8@3` is not the word `3`. And `after 8@3` does not concern the index 8: it only names
        // the entry that the new ones follow.
        !before.ends_with(|character: char| character.is_alphanumeric() || ".@".contains(character))
            && !before.ends_with("after ")
            && (is_open || !after.starts_with(char::is_alphanumeric))
    })
}

impl<'h> Subject<'h> {
    pub fn of(anomaly: &'h Anomaly, sources: Sources<'h>, trace: &[Traced]) -> Option<Subject<'h>> {
        let last = sources.history.entries().get(*anomaly.events.last()?)?;
        let violation = if let Event::Violated(violation) = &last.event { Some(&**violation) } else { None };

        let mut ops = sources.ops_of(&anomaly.events);
        ops.retain(|op| !matches!(op.call, Call::Ledger { .. }));
        let ops = ops.split_off(ops.len().saturating_sub(MAX_OPERATIONS));
        let ops: Vec<_> = ops.into_iter().map(|op| served(op, sources, trace)).collect();

        let mut topics = match violation {
            Some(violation) => of_explanation(&violation.story, last.time),
            None => Vec::new(),
        };
        for served in &ops {
            let mut names = names_of(served, last.time, trace).into_iter();
            if let Some(topic) = names.find(|topic| trace.iter().any(|entry| topic.concerns(entry))) {
                topics.push(topic);
            }
        }

        let mut nodes: BTreeSet<String> = ops.iter().map(|served| served.node.clone()).collect();
        if ops.len() < 2 {
            let all: BTreeSet<&String> = trace.iter().map(|entry| &entry.node).collect();
            nodes.extend(all.into_iter().filter(|node| has_word(&anomaly.story, node)).cloned());
        }

        let violation = violation.map(|violation| &*violation.property);
        Some(Subject { anomaly, ops, topics, nodes, violation, end: last.time, is_of_servers: false })
    }

    /// If the operations are only reads, adds the write of the last value read. It may be one of another key.
    pub fn add_write_that_was_read(&mut self, sources: Sources<'h>) {
        let Some(Outcome::Ok(Reply::Read(Some(value)))) = self.ops.last().map(|served| served.op.outcome)
        else {
            return;
        };
        if self.ops.iter().all(|served| served.op.call.is_read())
            && let Some(write) = sources.history.ops().find(|op| written_values(op.call).contains(value))
            && *sources.period(&write).start() <= self.end
        {
            self.ops.insert(0, served(write, sources, &[]));
        }
    }
}

fn served<'h>(op: Op<'h>, sources: Sources<'_>, trace: &[Traced]) -> Served<'h> {
    let period = sources.period(&op);
    let last_receipt = trace
        .iter()
        .rfind(|entry| entry.activity == Activity::Served(op.process) && period.contains(&entry.time));
    match last_receipt {
        Some(entry) => Served { op, node: entry.node.clone(), period: entry.time..=*period.end() },
        None => Served { op, node: op.node.to_string(), period },
    }
}

/// Returns the values that a call writes.
pub fn written_values(call: &Call) -> Vec<Value> {
    match call {
        Call::Write { value, .. }
        | Call::Cas { new: value, .. }
        | Call::Add { value, .. }
        | Call::Append { value, .. }
        | Call::Enqueue { value, .. } => vec![*value],
        Call::Txn { mops } => {
            let values = mops.iter().filter_map(|mop| match mop {
                Mop::Write { value, .. } | Mop::Append { value, .. } | Mop::Send { value, .. } => {
                    Some(*value)
                }
                _ => None,
            });
            values.collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the ways in which a protocol may name an operation, the most exact first.
fn names_of(Served { op, period, .. }: &Served<'_>, end: Time, trace: &[Traced]) -> Vec<Topic> {
    let written = written_values(op.call).first().copied();
    // A write may be replicated long after its operation.
    let lifetime = if written.is_some() { *period.start()..=end } else { period.clone() };

    let mut names = Vec::new();
    if let Some(value) = written {
        names.push(Topic::new(format!("t{value}"), lifetime.clone()));
    }
    names.push(Topic::new(op.call.to_string(), lifetime.clone()));

    if let Some(key) = op.call.key() {
        let name = key.to_string();
        if has_instance(trace, &name) {
            // Such an instance of Paxos decides only once, perhaps before this operation.
            let is_paxos =
                trace.iter().take(SAMPLE_FOR_PAXOS).any(|entry| entry.text.starts_with("promise k"));
            names.push(Topic::new(name, if is_paxos { Time::ZERO..=*period.end() } else { period.clone() }));
        }

        let field = format!("key={}", key.0);
        if let Some(value) = written {
            let words = vec![field.clone(), value.to_string()];
            names.push(Topic { words, period: lifetime.clone(), is_round: false });
        }
        names.push(Topic::new(field, period.clone()));
    }

    // Only Maelstrom nodes write fields with `=`.
    let is_maelstrom = trace.iter().take(SAMPLE_FOR_MAELSTROM).any(|entry| entry.text.contains('='));
    if is_maelstrom && let Some(value) = written {
        names.push(Topic::new(value.to_string(), lifetime));
    }
    names
}

/// Returns whether the protocol has an instance for this key. Its messages then name the key right after
/// their kind. A key in a list of log entries belongs to other calls.
fn has_instance(trace: &[Traced], key: &str) -> bool {
    trace.iter().any(|entry| {
        !entry.text.contains('[')
            && matches!(entry.activity, Activity::Sent { .. })
            && has_word(&entry.text, key)
    })
}

/// Returns the topics that the explanation of a violated invariant names.
fn of_explanation(story: &str, end: Time) -> Vec<Topic> {
    static NAMED: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(
            r"(?-u)\b(?:(term|epoch|view|index|slot|[Tt]ransaction) (\d+)|(\d+\.n\d+)|k\d+|\d+\.\d+)\b",
        )
        .expect("the pattern is constant")
    });
    let topics = NAMED.captures_iter(story).map(|found| {
        // Translate to the notation of messages: `index 8` is `8@`, `slot 8` is `8:`, and `transaction 5` is
        // `t5`. Terms, epochs, views and ballots such as `3.n2` are rounds.
        let (word, is_round) = match found.get(1).map(|noun| noun.as_str()) {
            Some("index") => (format!("{}@", &found[2]), false),
            Some("slot") => (format!("{}:", &found[2]), false),
            Some("transaction" | "Transaction") => (format!("t{}", &found[2]), false),
            noun => (found[0].to_owned(), noun.is_some() || found.get(3).is_some()),
        };
        Topic { is_round, ..Topic::new(word, Time::ZERO..=end) }
    });

    // An explanation that names a key is about a protocol in which each key has its own ballots. Each topic
    // then joins the first key with one ballot. Without ballots, the keys are the topics.
    let (keys, others): (Vec<Topic>, Vec<Topic>) = topics.partition(|topic| topic.words[0].starts_with('k'));
    let Some(key) = keys.first() else { return others };
    let mut ballots = Vec::new();
    for ballot in others.iter().filter(|topic| topic.is_round) {
        ballots.push(Topic { words: [&key.words[..], &ballot.words].concat(), ..key.clone() });
    }
    if ballots.is_empty() { keys } else { ballots }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_no_part_of_a_longer_one() {
        assert!(has_word("Commit t5", "t5") && has_word("append [42@3 no-op]", "42@"));
        for (text, word) in
            [("Commit t51", "t5"), ("[142@3 no-op]", "42@"), ("after 42@3", "42@"), ("by 7.n2", "n2")]
        {
            assert!(!has_word(text, word), "{text}");
        }
    }
}
