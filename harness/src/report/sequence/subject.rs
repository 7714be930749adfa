//! What an anomaly is about, as the words by which messages and records name it.
//!
//! A trace has only text, so that any protocol and any Maelstrom node can be drawn. A write is known by its
//! unique value. A violated invariant has only its explanation, which names terms, ballots, indexes and slots
//! as messages do.

use crate::report::course::Sources;
use checkers::Anomaly;
use cluster::internal::{Activity, Traced};
use history::{Call, Event, Mop, Op, Time};
use regex::Regex;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

/// The largest number of operations that are followed.
const MAX_OPERATIONS: usize = 4;

/// Words that a message or a record must all have, in a period.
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
    let is_open = !word.ends_with(char::is_alphanumeric);
    text.match_indices(word).any(|(at, _)| {
        let before = &text[..at];
        let after = &text[at + word.len()..];
        // Each later entry of a log names the one that it follows.
        !before.ends_with(|it: char| it.is_alphanumeric() || ".@".contains(it))
            && !before.ends_with("after ")
            && (is_open || !after.starts_with(char::is_alphanumeric))
    })
}

impl<'h> Subject<'h> {
    pub fn of(anomaly: &'h Anomaly, sources: Sources<'h>, trace: &[Traced]) -> Option<Subject<'h>> {
        let last = sources.history.entries().get(*anomaly.events.last()?)?;
        let violation = if let Event::Violated(it) = &last.event { Some(&**it) } else { None };

        let mut ops = sources.ops_of(&anomaly.events);
        ops.retain(|op| !matches!(op.call, Call::Ledger { .. }));
        let ops = ops.split_off(ops.len().saturating_sub(MAX_OPERATIONS));
        let ops: Vec<_> = ops.into_iter().map(|op| served(op, sources, trace)).collect();

        let mut topics = violation.map(|it| of_explanation(&it.story, last.time)).unwrap_or_default();
        for served in &ops {
            let is_found =
                |topics: &Vec<Topic>| trace.iter().any(|it| topics.iter().any(|topic| topic.concerns(it)));
            topics.extend(names_of(served, last.time, trace).into_iter().find(is_found).unwrap_or_default());
        }

        let mut nodes: BTreeSet<_> = trace.iter().map(|it| &it.node).collect();
        nodes.retain(|node| ops.len() < 2 && has_word(&anomaly.story, node));
        let nodes = nodes.into_iter().chain(ops.iter().map(|it| &it.node)).cloned().collect();
        Some(Subject {
            anomaly,
            ops,
            topics,
            nodes,
            violation: violation.map(|it| &*it.property),
            end: last.time,
        })
    }
}

fn served<'h>(op: Op<'h>, sources: Sources<'_>, trace: &[Traced]) -> Served<'h> {
    let (invoked, completed) = sources.period(&op);
    let is_its = |it: &&Traced| {
        it.activity == Activity::Served(op.process) && (invoked..=completed).contains(&it.time)
    };
    let (node, begin) =
        trace.iter().rfind(is_its).map_or((op.node.to_string(), invoked), |it| (it.node.clone(), it.time));
    Served { op, node, period: begin..=completed }
}

/// Returns the ways in which a protocol may name an operation, the most exact first.
fn names_of(Served { op, period, .. }: &Served<'_>, end: Time, trace: &[Traced]) -> Vec<Vec<Topic>> {
    let writes = match op.call {
        Call::Write { key, value }
        | Call::Cas { key, new: value, .. }
        | Call::Add { key, value }
        | Call::Append { key, value }
        | Call::Enqueue { key, value } => Some((key, value)),
        Call::Txn { mops } => mops.iter().find_map(|mop| match mop {
            Mop::Write { key, value } | Mop::Append { key, value } | Mop::Send { key, value } => {
                Some((key, value))
            }
            _ => None,
        }),
        _ => None,
    };
    let own_period = if writes.is_some() { *period.start()..=end } else { period.clone() };
    let topic = |word: String| vec![Topic::new(word, own_period.clone())];

    let mut names = Vec::from_iter(writes.map(|(_, value)| topic(format!("t{value}"))));
    names.push(topic(op.call.to_string()));
    if let Some(key) = op.call.key() {
        // A protocol with an instance for each key names it right after the kind of a message. In a log it
        // means other calls.
        let name = key.to_string();
        let is_instance = |it: &Traced| {
            !it.text.contains('[')
                && matches!(it.activity, Activity::Sent { .. })
                && has_word(&it.text, &name)
        };
        if trace.iter().any(is_instance) {
            // Such an instance of Paxos decides only once, perhaps before this operation.
            let is_paxos = trace.iter().take(1_000).any(|it| it.text.starts_with("promise k"));
            names.push(vec![Topic::new(
                name,
                if is_paxos { Time::ZERO..=*period.end() } else { period.clone() },
            )]);
        }

        let key = format!("key={}", key.0);
        let with_value = |(_, value): (_, &history::Value)| Topic {
            words: vec![key.clone(), value.to_string()],
            ..Topic::new(String::new(), own_period.clone())
        };
        names.extend(writes.map(|it| vec![with_value(it)]));
        names.push(vec![Topic::new(key, period.clone())]);
    }
    // Only Maelstrom nodes write fields in this way.
    if trace.iter().take(100).any(|it| it.text.contains('=')) {
        names.extend(writes.map(|(_, value)| topic(value.to_string())));
    }
    names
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
        let (word, is_round) = match found.get(1).map(|it| it.as_str()) {
            Some("index") => (format!("{}@", &found[2]), false),
            Some("slot") => (format!("{}:", &found[2]), false),
            Some("transaction" | "Transaction") => (format!("t{}", &found[2]), false),
            noun => (found[0].to_owned(), noun.is_some() || found.get(3).is_some()),
        };
        Topic { is_round, ..Topic::new(word, Time::ZERO..=end) }
    });

    // Each key has its own ballots.
    let (keys, others): (Vec<Topic>, Vec<Topic>) = topics.partition(|it| it.words[0].starts_with('k'));
    let Some(key) = keys.first() else { return others };
    let of_key = |ballot: Topic| Topic { words: [&key.words[..], &ballot.words].concat(), ..key.clone() };
    let ballots: Vec<_> = others.into_iter().filter(|it| it.is_round).map(of_key).collect();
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
