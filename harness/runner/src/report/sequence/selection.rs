//! Finds the entries of a trace that concern the subject of a diagram.
//!
//! A *trace* lists, as text, the messages that nodes have sent and the records that they have written. A
//! *topic* is a set of words by which entries refer to the anomaly, such as the log index `8@` or the
//! transaction `t5`. A *round* is a topic such as a term or a ballot, of which only the election is shown.
//!
//! The selection has the entries that mention a topic, without retries and routine messages. Replies seldom
//! repeat the topic, so they are matched to their requests by node and time. Finally, the items of a batch
//! that belong to other operations are replaced by `…`.

use super::subject::{Subject, Topic};
use cluster::{Activity, Traced};
use history::{Time, wording};
use std::collections::BTreeSet;
use std::time::Duration;

/// Parts of the names of the messages that elect a leader.
const OF_ELECTIONS: [&str; 8] =
    ["vote", "prepare", "promise", "refuse", "epoch", "viewchange", "startview", "leader"];
/// Parts of the names of replies, which seldom repeat what they answer.
const OF_REPLIES: [&str; 9] =
    ["ack", "accepted", "reject", "refuse", "stale", "reply", "ok", "_res", "error"];
/// How long a reply is looked for.
const SLOWEST_REPLY: Duration = Duration::from_millis(200);
/// How many of the last entries are shown of a violation whose topics occur nowhere.
const LAST_ENTRIES: usize = 14;
/// How many of the last lost messages are shown for reads whose topics occur nowhere.
const LAST_LOSSES: usize = 4;
/// The largest number of characters of a label.
const LONGEST: usize = 90;
/// A list with more items is shortened to its ends, unless one of them belongs to the anomaly.
const LONGEST_LIST: usize = 3;
/// The longest time in the simulator between the arrival of a message and the check of the invariants.
const STEP: Duration = Duration::from_nanos(100);

/// Returns the entries in their order, with shortened texts. Of the retries of a message, only the first that
/// was lost and the first that arrived are kept.
pub fn select(subject: &Subject<'_>, trace: &[Traced]) -> Vec<Traced> {
    let trace = &trace[..trace.partition_point(|entry| entry.time <= subject.end)];
    let mut selected = of_topics(&subject.topics, trace);

    if subject.violation.is_some() {
        if selected.is_empty() {
            let involved = (0..trace.len()).rev().filter(|index| involves(&trace[*index], &subject.nodes));
            selected.extend(involved.take(LAST_ENTRIES));
        }
        // The invariants are checked after each step, so the message of that step has decided.
        if let Some(index) = trace.iter().rposition(|entry| arrives_just_before(entry, subject.end)) {
            selected.insert(index);
        }
    }

    // Final reads of a counter name no change, but they may lack what was lost on the way to their nodes.
    if selected.is_empty() && subject.ops.iter().all(|served| served.op.call.is_read()) {
        let lost = (0..trace.len()).rev().filter(|index| is_lost_for(&trace[*index], &subject.nodes));
        selected.extend(lost.take(LAST_LOSSES));
    }

    let entries = selected.into_iter().map(|index| &trace[index]);
    entries.map(|entry| Traced { text: shortened(&entry.text, &subject.topics), ..entry.clone() }).collect()
}

/// Returns the indexes of the entries that name one of the topics, and of the replies to them.
fn of_topics(topics: &[Topic], trace: &[Traced]) -> BTreeSet<usize> {
    let mut selected = BTreeSet::new();
    let mut seen = BTreeSet::new();
    for (index, entry) in trace.iter().enumerate() {
        let topic =
            topics.iter().find(|topic| topic.concerns(entry) && (!topic.is_round || is_of_election(entry)));
        let Some(topic) = topic else { continue };

        if let Activity::Sent { to, arrives } = &entry.activity {
            if is_routine(entry) {
                continue;
            }
            let is_retry = !seen.insert((&entry.node, to, arrives.is_some(), gist(&entry.text, topic)));
            if is_retry {
                continue;
            }
            if let Some(reply) = reply(trace, entry, topic) {
                selected.insert(reply);
            }
        } else {
            // A node writes its term again with each snapshot.
            let is_repeated = !seen.insert((&entry.node, &entry.node, false, entry.text.clone()));
            if is_repeated && topic.is_round {
                continue;
            }
        }
        selected.insert(index);
    }
    selected
}

/// Returns whether one of these nodes sends, receives or writes an entry.
fn involves(entry: &Traced, nodes: &BTreeSet<String>) -> bool {
    match &entry.activity {
        Activity::Sent { to, .. } => nodes.contains(to) || nodes.contains(&entry.node),
        Activity::Wrote { .. } => nodes.contains(&entry.node),
        Activity::Served(_) => false,
    }
}

fn is_lost_for(entry: &Traced, nodes: &BTreeSet<String>) -> bool {
    matches!(&entry.activity, Activity::Sent { to, arrives: None } if nodes.contains(to))
}

fn arrives_just_before(entry: &Traced, time: Time) -> bool {
    let Activity::Sent { arrives: Some(arrival), .. } = entry.activity else { return false };
    arrival <= time && time.since(arrival) < STEP
}

/// Returns the type of a message or record: its first word, in lower case and without hyphens.
fn kind(entry: &Traced) -> String {
    entry.text.split(' ').next().unwrap_or_default().to_lowercase().replace('-', "")
}

/// Returns whether a message changes nothing, and is sent again and again.
fn is_routine(entry: &Traced) -> bool {
    let kind = kind(entry);
    ["prevote", "ping", "notify"].iter().any(|name| kind.starts_with(name))
}

fn is_reply(entry: &Traced) -> bool {
    let kind = kind(entry);
    OF_REPLIES.iter().any(|name| kind.contains(name))
}

/// Returns whether an entry is a message of an election, or a record without a list of log entries.
fn is_of_election(entry: &Traced) -> bool {
    match entry.activity {
        Activity::Sent { .. } => OF_ELECTIONS.iter().any(|name| kind(entry).contains(name)),
        _ => !entry.text.contains('['),
    }
}

/// Returns the part of a message that stays the same in a retry, even if the retry has further log entries.
/// Of a message with a list, that is the text up to its first `,` or `=`, and the item with the topic.
fn gist(text: &str, topic: &Topic) -> String {
    let Some(list) = split_list(text) else { return text.to_owned() };
    let start = list.head.split([',', '=']).next().unwrap_or(list.head);
    format!("{start}{}", list.item_of(topic).unwrap_or_default())
}

/// Returns the index of the reply to a `request`. Returns `None` if there is none, and for replies that name
/// their own topic: those in elections, and those with a transaction or a key.
fn reply(trace: &[Traced], request: &Traced, topic: &Topic) -> Option<usize> {
    let Activity::Sent { to: receiver, arrives: Some(arrival) } = &request.activity else { return None };
    if topic.is_round || is_reply(request) || kind(request).contains("vote") {
        return None;
    }

    // Until the record is synced, the receiver answers earlier messages.
    let mut earliest = *arrival;
    for (_, entry) in soon_after(trace, *arrival, receiver) {
        if let Activity::Wrote { synced } = entry.activity
            && topic.concerns(entry)
        {
            earliest = synced.unwrap_or(*arrival);
            break;
        }
    }
    let answers: Vec<_> = soon_after(trace, earliest, receiver)
        .filter(|(_, entry)| is_answer_for(entry, &request.node))
        .collect();
    let (_, first) = answers.first()?;

    // One sync releases the replies to a whole batch. The right one has the number of the log entry, or else
    // is the last of that batch.
    let numbered = number_in_log(request, topic)
        .and_then(|number| answers.iter().find(|(_, answer)| acknowledges(&answer.text, number)));
    let last_of_batch =
        answers.iter().rfind(|(_, answer)| answer.time == first.time && !answer.text.contains('['));
    let (index, answer) = numbered.or(last_of_batch)?;
    if answer.text.split(' ').any(is_transaction_or_key) { None } else { Some(*index) }
}

/// Returns the entries of a node from a time on, for as long as a reply is looked for, with their indexes.
fn soon_after<'t>(trace: &'t [Traced], time: Time, node: &str) -> impl Iterator<Item = (usize, &'t Traced)> {
    let first = trace.partition_point(|entry| entry.time < time);
    let later = trace.iter().enumerate().skip(first);
    later
        .take_while(move |(_, entry)| entry.time <= time + SLOWEST_REPLY)
        .filter(move |(_, entry)| entry.node == node)
}

fn is_answer_for(entry: &Traced, requester: &str) -> bool {
    let is_for_requester = matches!(&entry.activity, Activity::Sent { to, .. } if to == requester);
    is_for_requester && is_reply(entry) && !is_routine(entry) && !kind(entry).starts_with("heartbeat")
}

/// Returns the index or the slot that a request gives to its topic, such as the 8 in `[8@2 write k0 5]`.
fn number_in_log<'t>(request: &'t Traced, topic: &Topic) -> Option<&'t str> {
    let item = split_list(&request.text)?.item_of(topic)?;
    item.split(['@', ':']).next().filter(|number| number.starts_with(char::is_numeric))
}

/// Returns whether an answer names this index or slot.
fn acknowledges(answer: &str, number: &str) -> bool {
    match split_list(answer) {
        Some(list) => list.items.contains(&number),
        None => answer.contains(&format!("up to {number},")),
    }
}

/// Returns whether a word is like `t5` or `k3`.
fn is_transaction_or_key(word: &str) -> bool {
    word.strip_prefix(['t', 'k']).is_some_and(|rest| rest.starts_with(char::is_numeric))
}

/// A text of the form `HEAD[ITEM, ITEM]TAIL`.
struct List<'t> {
    head: &'t str,
    items: Vec<&'t str>,
    tail: &'t str,
}

impl<'t> List<'t> {
    fn item_of(&self, topic: &Topic) -> Option<&'t str> {
        self.items.iter().copied().find(|item| topic.is_in(item))
    }
}

/// Splits a text at its first list in brackets.
fn split_list(text: &str) -> Option<List<'_>> {
    let (head, list) = text.split_once('[')?;
    let mut items = Vec::new();
    let mut begin = 0;
    let mut depth = 0;
    for (at, letter) in list.char_indices() {
        match letter {
            '[' | '(' | '{' => depth += 1,
            ',' | ']' if depth == 0 => {
                items.push(list[begin..at].trim());
                begin = at + 1;
                if letter == ']' {
                    return Some(List { head, items, tail: &list[begin..] });
                }
            }
            ']' | ')' | '}' => depth -= 1,
            _ => {}
        }
    }
    Some(List { head, items, tail: "" })
}

/// Returns whether a text names a topic other than a term or a ballot.
fn names_topic(text: &str, topics: &[Topic]) -> bool {
    topics.iter().any(|topic| !topic.is_round && topic.is_in(text))
}

/// Leaves out the items of lists that belong to other operations, and the counter of heartbeats.
fn shortened(text: &str, topics: &[Topic]) -> String {
    let mut rest = text.split(", round ").next().unwrap_or(text);
    let mut short = String::new();
    while let Some(List { head, mut items, tail }) = split_list(rest) {
        // Drop a final list whose head names the topic. It has the operations of a transaction, which the row
        // with the request of the client already shows.
        if names_topic(head, topics) && tail.is_empty() && !head.contains("txn") {
            rest = head.trim_end();
            break;
        }

        let count = items.len();
        if items.iter().any(|item| names_topic(item, topics)) {
            for item in items.iter_mut().filter(|item| !names_topic(item, topics)) {
                *item = "…";
            }
        } else if count > LONGEST_LIST {
            items[1..count - 1].fill("…");
        }
        items.dedup();
        short += &format!("{head}[{}]", items.join(", "));
        rest = tail;
    }
    short += rest;
    wording::shortened(short, LONGEST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_shows_only_the_entry_of_the_anomaly() {
        let topic = Topic { words: vec!["8@".to_owned()], period: Time::ZERO..=Time::NEVER, is_round: false };
        let text = "append term 2, after 5@1 [6@2 no-op, 7@2 txn [a, b], 8@2 write k0 5, 9@2 no-op], commit 5, round 9";
        assert_eq!(shortened(text, &[topic]), "append term 2, after 5@1 […, 8@2 write k0 5, …], commit 5");
    }
}
