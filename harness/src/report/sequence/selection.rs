//! Finds the entries of a trace that concern the subject of a diagram.

use super::subject::{Subject, Topic};
use cluster::internal::{Activity, Traced};
use history::Time;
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

/// Returns the entries in their order, with shortened texts. Of the retries of a message, only the first that
/// was lost and the first that arrived are kept.
pub fn select(subject: &Subject<'_>, trace: &[Traced]) -> Vec<Traced> {
    let trace = &trace[..trace.partition_point(|it| it.time <= subject.end)];
    let mut places = BTreeSet::new();
    let mut seen = BTreeSet::new();
    for (place, entry) in trace.iter().enumerate() {
        let concerns = |it: &&Topic| it.concerns(entry) && (!it.is_round || is_of_election(entry));
        let Some(topic) = subject.topics.iter().find(concerns) else { continue };

        if let Activity::Sent { to, arrives } = &entry.activity {
            let gist = gist(&entry.text, topic);
            if is_routine(entry) || !seen.insert((&entry.node, to, arrives.is_some(), gist)) {
                continue;
            }
            places.extend(reply(trace, place, topic));
        } else if !seen.insert((&entry.node, &entry.node, false, entry.text.clone())) && topic.is_round {
            // A node writes its term again with each snapshot.
            continue;
        }
        places.insert(place);
    }

    if subject.violation.is_some() {
        let is_involved = |place: &usize| match &trace[*place].activity {
            Activity::Sent { to, .. } => {
                subject.nodes.contains(to) || subject.nodes.contains(&trace[*place].node)
            }
            Activity::Wrote { .. } => subject.nodes.contains(&trace[*place].node),
            Activity::Served(_) => false,
        };
        let count = if places.is_empty() { LAST_ENTRIES } else { 0 };
        places.extend((0..trace.len()).rev().filter(is_involved).take(count));

        // The invariants are checked after each step, so the message of that step has decided.
        let has_decided =
            |at: &Time| *at <= subject.end && subject.end.since(*at) < Duration::from_nanos(100);
        places.extend(trace.iter().rposition(
            |it| matches!(&it.activity, Activity::Sent { arrives: Some(at), .. } if has_decided(at)),
        ));
    }

    // Final reads of a counter name no change, but they may lack what was lost on the way to their nodes.
    if places.is_empty() && subject.ops.iter().all(|it| it.op.call.is_read()) {
        let is_lost = |place: &usize| matches!(&trace[*place].activity, Activity::Sent { to, arrives: None } if subject.nodes.contains(to));
        places.extend((0..trace.len()).rev().filter(is_lost).take(LAST_LOSSES));
    }

    let shortened = |place: usize| Traced {
        text: shortened(&trace[place].text, &subject.topics),
        ..trace[place].clone()
    };
    places.into_iter().map(shortened).collect()
}

fn kind(entry: &Traced) -> String {
    entry.text.split(' ').next().unwrap_or_default().to_lowercase().replace('-', "")
}

/// Returns whether a message changes nothing, and is sent again and again.
fn is_routine(entry: &Traced) -> bool {
    ["prevote", "ping", "notify"].iter().any(|it| kind(entry).starts_with(it))
}

fn is_of_election(entry: &Traced) -> bool {
    match entry.activity {
        Activity::Sent { .. } => OF_ELECTIONS.iter().any(|it| kind(entry).contains(it)),
        _ => !entry.text.contains('['),
    }
}

/// Returns what stays the same when a message is sent again, perhaps with further entries.
fn gist(text: &str, topic: &Topic) -> String {
    let Some((head, items, _)) = split_list(text) else { return text.to_owned() };
    let own = items.into_iter().find(|item| topic.is_in(item)).unwrap_or_default();
    format!("{}{own}", head.split([',', '=']).next().unwrap_or(head))
}

/// Returns the place of the reply to the message at `place`, unless replies name their topics themselves.
fn reply(trace: &[Traced], place: usize, topic: &Topic) -> Option<usize> {
    let request = &trace[place];
    let Activity::Sent { to: receiver, arrives: Some(arrival) } = &request.activity else { return None };
    let is_reply = |it: &Traced| OF_REPLIES.iter().any(|name| kind(it).contains(name));
    if topic.is_round || is_reply(request) || kind(request).contains("vote") {
        return None;
    }
    let from = |time: Time| {
        let later = trace.iter().enumerate().skip(trace.partition_point(|it| it.time < time));
        later
            .take_while(move |(_, it)| it.time <= time + SLOWEST_REPLY)
            .filter(|(_, it)| it.node == *receiver)
    };

    // Until the record is synced, the receiver answers earlier messages.
    let synced = from(*arrival).find_map(|(_, it)| match it.activity {
        Activity::Wrote { synced } if topic.concerns(it) => Some(synced),
        _ => None,
    });
    let is_answer = |it: &Traced| {
        let is_back = matches!(&it.activity, Activity::Sent { to, .. } if *to == request.node);
        is_back && is_reply(it) && !is_routine(it) && !kind(it).starts_with("heartbeat")
    };
    let answers = Vec::from_iter(from(synced.flatten().unwrap_or(*arrival)).filter(|(_, it)| is_answer(it)));
    let first = answers.first()?.1.time;

    // One sync releases the replies to a whole batch. The right one has the number of the entry, or else is
    // the last of that batch.
    let entry =
        split_list(&request.text).and_then(|(_, items, _)| items.into_iter().find(|it| topic.is_in(it)));
    let number =
        entry.and_then(|it| it.split(['@', ':']).next()).filter(|it| it.starts_with(char::is_numeric));
    let has_number = |text: &str| {
        number.is_some_and(|number| {
            split_list(text)
                .map_or(text.contains(&format!("up to {number},")), |(_, items, _)| items.contains(&number))
        })
    };
    let named = answers.iter().find(|(_, it)| has_number(&it.text));
    let (place, answer) =
        named.or(answers.iter().rfind(|(_, it)| it.time == first && !it.text.contains('[')))?;

    let names_topic =
        |word: &str| word.strip_prefix(['t', 'k']).is_some_and(|it| it.starts_with(char::is_numeric));
    if !answer.text.split(' ').any(names_topic) { Some(*place) } else { None }
}

/// Splits a text at its first list in brackets: what precedes it, its items, and the rest.
fn split_list(text: &str) -> Option<(&str, Vec<&str>, &str)> {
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
                    return Some((head, items, &list[begin..]));
                }
            }
            ']' | ')' | '}' => depth -= 1,
            _ => {}
        }
    }
    Some((head, items, ""))
}

/// Leaves out the items of lists that belong to other operations, and the counter of heartbeats.
fn shortened(text: &str, topics: &[Topic]) -> String {
    let mut rest = text.split(", round ").next().unwrap_or(text);
    let mut short = String::new();
    while let Some((head, mut items, tail)) = split_list(rest) {
        let is_own = |item: &str| topics.iter().any(|topic| !topic.is_round && topic.is_in(item));
        // The request of the client has shown what a transaction does.
        if is_own(head) && tail.is_empty() && !head.contains("txn") {
            rest = head.trim_end();
            break;
        }
        let has_own = items.iter().any(|it| is_own(it));
        let count = items.len();
        for (place, item) in items.iter_mut().enumerate() {
            if if has_own { !is_own(item) } else { count > 3 && (1..count - 1).contains(&place) } {
                *item = "…";
            }
        }
        items.dedup();
        short += &format!("{head}[{}]", items.join(", "));
        rest = tail;
    }
    short += rest;
    super::cut(short, LONGEST)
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
