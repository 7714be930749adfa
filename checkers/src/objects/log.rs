//! Checks partitioned logs, such as Kafka's.
//!
//! Transactions send messages to logs and poll for new ones; every message has an offset in its log. The semantics
//! are those of Jepsen's `kafka` workload:
//!
//! * *inconsistent offset*: one offset holds several messages; *duplicate*: one message is at several offsets;
//! * *aborted read*: a message was polled although sending it had certainly failed; *unsent message*: it was never
//!   sent;
//! * *lost write*: an acknowledged message was never polled, although a higher offset was. A poll with an unknown
//!   outcome may have taken messages that no other client gets. If there is one, only messages that a client skipped
//!   are lost;
//! * *skipped*, *went back*: the polls of one process skip an offset that has a message, or do not ascend. A
//!   subscribed log may move to another client at any time. So for subscriptions this counts only within one
//!   transaction; between transactions it counts only for assigned logs, until the next assignment. Logs may also
//!   move while a transaction runs. A history shows that by a subscription of the same process directly after the
//!   transaction, without an event in between: then what the transaction polled from the logs in that subscription is
//!   allowed;
//! * *precommitted read*: a transaction polled its own message;
//! * *sends out of order*: the acknowledged messages of one process do not ascend in their log.
//!
//! Messages at the end of a log that were never polled are counted, but are no anomaly: the reader may not have
//! reached the end. Takes O(n log n).

use crate::explanation::hints;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, History, Key, Mop, MopResult, Op, Outcome, Reply, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Checks partitioned logs, such as Kafka's, for lost, duplicate, skipped and reordered messages.
#[derive(Debug, Clone, Copy, Default)]
pub struct Log;

/// What the history shows about one log.
#[derive(Default)]
struct Known<'h> {
    /// The messages seen at each offset, each with the first call that showed it.
    places: BTreeMap<u64, BTreeMap<Value, usize>>,
    sent: BTreeMap<Value, Sent<'h>>,
    polled: BTreeMap<Value, usize>,
    /// The highest offset that was polled.
    highest: Option<u64>,
}

/// What the history shows about sending one message.
#[derive(Default)]
struct Sent<'h> {
    /// Whether a send may have taken effect.
    possible: bool,
    acked: bool,
    /// The first call that sent it.
    call: usize,
    /// The number of sends that may have taken effect.
    times: usize,
    /// The failure reason, if the message may have been sent all the same.
    unclear: Option<&'h str>,
}

impl Checker for Log {
    fn name(&self) -> &'static str {
        "log"
    }

    /// All anomalies are final except some: a message may still be polled or sent later, and a later subscription may
    /// excuse what a subscriber polled within a transaction.
    fn supports_online(&self) -> bool {
        true
    }

    fn is_final(&self, anomaly: &str) -> bool {
        let open = ["lost write", "unsent message", "went back in a transaction", "skipped in a transaction"];
        !open.contains(&anomaly)
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let logs = gather(history);
        let mut anomalies = Vec::new();
        let mut unseen = 0;
        for (key, known) in &logs {
            anomalies.extend(known.contradictions(*key));
            anomalies.extend(known.unwritten(*key));
        }
        let mut passed = BTreeSet::new();
        for ops in history.by_process().values() {
            let mut client = Client::default();
            for (place, op) in ops.iter().enumerate() {
                client.follow(op, ops.get(place + 1), &logs, &mut anomalies);
            }
            passed.append(&mut client.passed);
        }
        let polls = |op: &Op<'_>| parts(op).iter().any(|(mop, _)| matches!(mop, Mop::Poll));
        let certain = !history.ops().any(|op| op.outcome.is_unknown() && polls(&op));
        for (key, known) in &logs {
            let lost = |offset: u64| certain || passed.contains(&(*key, offset));
            unseen += known.losses(*key, lost, &mut anomalies);
        }
        let polled: usize = logs.values().map(|known| known.polled.len()).sum();
        let placed: usize = logs.values().map(|known| known.places.len()).sum();
        let unknown_reason = (polled == 0).then(|| hints::too_little("no poll returned a message"));
        Report::conclude(
            self.name(),
            anomalies,
            unknown_reason,
            format!("{polled} messages polled, each at one offset and in order"),
        )
        .measure("logs", logs.len())
        .measure("known offsets", placed)
        .measure("messages polled", polled)
        .measure("messages acknowledged, but not polled at the end of a log", unseen)
        .with_results(history)
    }
}

/// Returns the micro-operations of a transaction, each with its result if that is known.
fn parts<'h>(op: &Op<'h>) -> Vec<(&'h Mop, Option<&'h MopResult>)> {
    let (Call::Txn { mops }, outcome) = (op.call, op.outcome) else { return Vec::new() };
    let results: &[MopResult] = match outcome {
        Outcome::Ok(Reply::Txn(results)) => results,
        _ => &[],
    };
    mops.iter().enumerate().map(|(place, mop)| (mop, results.get(place))).collect()
}

fn gather(history: &History) -> BTreeMap<Key, Known<'_>> {
    let mut logs: BTreeMap<Key, Known<'_>> = BTreeMap::new();
    for op in history.ops() {
        for (mop, result) in parts(&op) {
            match (mop, result) {
                (Mop::Send { key, value }, result) => {
                    let log = logs.entry(*key).or_default();
                    let sent = log
                        .sent
                        .entry(*value)
                        .or_insert_with(|| Sent { call: op.invoked, ..Sent::default() });
                    sent.possible |= !op.outcome.is_fail();
                    sent.times += usize::from(!op.outcome.is_fail());
                    sent.unclear = sent.unclear.or(hints::ambiguous_failure(op.outcome));
                    sent.acked |= op.outcome.is_ok();
                    if let Some(MopResult::Offset(Some(offset))) = result {
                        log.places.entry(*offset).or_default().entry(*value).or_insert(op.invoked);
                    }
                }
                (Mop::Poll, Some(MopResult::Messages(messages))) => {
                    for (key, offset, value) in messages {
                        let log = logs.entry(*key).or_default();
                        log.places.entry(*offset).or_default().entry(*value).or_insert(op.invoked);
                        log.polled.entry(*value).or_insert(op.invoked);
                        log.highest = log.highest.max(Some(*offset));
                    }
                }
                _ => {}
            }
        }
    }
    logs
}

impl Known<'_> {
    /// Finds offsets with several messages, and messages with several offsets.
    fn contradictions(&self, key: Key) -> Vec<Anomaly> {
        let mut found = Vec::new();
        let mut offsets: BTreeMap<Value, Vec<(u64, usize)>> = BTreeMap::new();
        for (offset, values) in &self.places {
            if values.len() > 1 {
                let all: Vec<String> = values.keys().map(Value::to_string).collect();
                let explanation = format!("Offset {offset} of {key} holds {}.", all.join(" and "));
                found.push(Anomaly::new("inconsistent offset", key, explanation, values.values().copied()));
            }
            values.iter().for_each(|(value, at)| offsets.entry(*value).or_default().push((*offset, *at)));
        }
        // A message that was sent twice may be there twice.
        let times = |value: &Value| self.sent.get(value).map_or(1, |sent| sent.times.max(1));
        for (value, places) in offsets.iter().filter(|(value, places)| places.len() > times(value)) {
            let all: Vec<String> = places.iter().map(|(offset, _)| offset.to_string()).collect();
            let explanation = format!("{value} is in {key} at the offsets {}.", all.join(" and "));
            found.push(Anomaly::new("duplicate", key, explanation, places.iter().map(|(_, at)| *at)));
        }
        found
    }

    /// Finds messages that were polled although no send can have taken effect.
    fn unwritten(&self, key: Key) -> Vec<Anomaly> {
        let anomaly = |(value, at): (&Value, &usize)| match self.sent.get(value) {
            Some(sent) if sent.possible => None,
            Some(sent) => {
                let hint = hints::misrecorded(sent.unclear);
                let explanation =
                    format!("{value} was polled from {key}, although sending it had certainly failed.{hint}");
                Some(Anomaly::new("aborted read", key, explanation, [sent.call, *at]))
            }
            None => {
                let explanation = format!("{value} was polled from {key}, but never sent.");
                Some(Anomaly::new("unsent message", key, explanation, [*at]))
            }
        };
        self.polled.iter().filter_map(anomaly).collect()
    }

    /// Adds the acknowledged messages that were never polled although a higher offset was. Returns the number of the
    /// others that were never polled.
    fn losses(&self, key: Key, lost: impl Fn(u64) -> bool, anomalies: &mut Vec<Anomaly>) -> usize {
        let mut offset_of: BTreeMap<Value, u64> = BTreeMap::new();
        for (offset, values) in &self.places {
            for value in values.keys() {
                offset_of.entry(*value).or_insert(*offset);
            }
        }
        let mut unseen = 0;
        for (value, sent) in
            self.sent.iter().filter(|(value, sent)| sent.acked && !self.polled.contains_key(value))
        {
            match (offset_of.get(value), self.highest) {
                (Some(offset), Some(highest)) if *offset < highest && lost(*offset) => {
                    let explanation = format!(
                        "The message {value}, acknowledged at offset {offset} of {key}, was never polled, although polls \
                         reached offset {highest}."
                    );
                    anomalies.push(Anomaly::new("lost write", key, explanation, [sent.call]));
                }
                _ => unseen += 1,
            }
        }
        unseen
    }

    /// Returns the first offset strictly between two others that has a message.
    fn between(&self, low: u64, high: u64) -> Option<u64> {
        self.places.range(low.checked_add(1)?..high).next().map(|(offset, _)| *offset)
    }
}

/// The last offsets that one client has polled and sent to in each log.
#[derive(Default)]
struct Client {
    read: BTreeMap<Key, u64>,
    sent: BTreeMap<Key, (u64, usize)>,
    /// Whether the logs are subscribed to, and so may move to other clients between transactions.
    shared: bool,
    /// Offsets with a message that the client skipped: it polled the one before and the one after.
    passed: BTreeSet<(Key, u64)>,
}

impl Client {
    /// Processes an operation; `next` is the next one of the same process.
    fn follow(
        &mut self,
        op: &Op<'_>,
        next: Option<&Op<'_>>,
        logs: &BTreeMap<Key, Known<'_>>,
        anomalies: &mut Vec<Anomaly>,
    ) {
        if let Call::Assign { shared, .. } = op.call {
            self.shared = *shared;
            self.read.clear();
            return;
        }
        let moved = match next.map(|next| (next.call, next.invoked)) {
            Some((Call::Assign { keys, shared: true }, at))
                if self.shared && op.completed.is_some_and(|end| end + 1 == at) =>
            {
                keys.as_slice()
            }
            _ => &[],
        };
        if self.shared {
            self.read.clear();
        }
        let mut own: BTreeSet<(Key, Value)> = BTreeSet::new();
        for (mop, result) in parts(op) {
            match (mop, result) {
                (Mop::Send { key, value }, Some(MopResult::Offset(offset))) => {
                    own.insert((*key, *value));
                    if let Some(offset) = offset {
                        anomalies.extend(self.send(op, *key, *offset));
                    }
                }
                (Mop::Poll, Some(MopResult::Messages(messages))) => {
                    for (key, offset, value) in messages {
                        if own.contains(&(*key, *value)) {
                            let explanation =
                                format!("A transaction polled {value} from {key}, which it had sent itself.");
                            anomalies.push(Anomaly::new(
                                "precommitted read",
                                *key,
                                explanation,
                                [op.invoked],
                            ));
                        }
                        if moved.contains(key) {
                            self.read.remove(key);
                        }
                        anomalies.extend(self.poll(op, *key, *offset, logs));
                    }
                }
                _ => {}
            }
        }
    }

    fn send(&mut self, op: &Op<'_>, key: Key, offset: u64) -> Option<Anomaly> {
        let before = self.sent.insert(key, (offset, op.invoked));
        let (last, at) = before.filter(|(last, _)| *last >= offset)?;
        let explanation = format!("{} sent to offset {offset} of {key} after offset {last}.", op.process);
        Some(Anomaly::new("sends out of order", key, explanation, [at, op.invoked]))
    }

    fn poll(
        &mut self,
        op: &Op<'_>,
        key: Key,
        offset: u64,
        logs: &BTreeMap<Key, Known<'_>>,
    ) -> Option<Anomaly> {
        let last = self.read.insert(key, offset)?;
        if offset <= last {
            let explanation = format!("{} polled offset {offset} of {key} after offset {last}.", op.process);
            let name = if self.shared { "went back in a transaction" } else { "went back" };
            return Some(Anomaly::new(name, key, explanation, [op.invoked]));
        }
        let log = logs.get(&key)?;
        let missed = log.between(last, offset)?;
        self.passed.extend(log.places.range(missed..offset).map(|(offset, _)| (key, *offset)));
        let explanation = format!(
            "{} polled offset {last} of {key} and then {offset}. It skipped the message at {missed}.",
            op.process
        );
        let name = if self.shared { "skipped in a transaction" } else { "skipped" };
        Some(Anomaly::new(name, key, explanation, [op.invoked]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::script::script;

    #[test]
    fn rebalances_crashes_and_unknown_sends_are_allowed() {
        let sent = "A txn s1=10@0; A txn s1=20@1; ";
        for (text, verdict, name) in [
            // The log moved during the transaction.
            ("B subscribe 1 ok; B txn p1@0=10,1@1=20 p1@0=10,1@1=20; B subscribe 1 ok", Verdict::Valid, ""),
            ("B subscribe 1 ok; B txn p1@0=10,1@1=20 p1@0=10,1@1=20", Verdict::Invalid, "went back"),
            (
                "B subscribe 1 ok; B txn p1@0=10,1@1=20 p1@0=10; B subscribe 2 ok",
                Verdict::Invalid,
                "went back",
            ),
            (
                "B subscribe 1 ok; B txn p1@0=10,1@1=20 p1@0=10; C txn s2=5; B subscribe 1 ok",
                Verdict::Invalid,
                "went back",
            ),
            // Positions may move between two transactions of a subscriber, and after a new assignment.
            ("B subscribe 1 ok; B txn p1@0=10,1@1=20; B txn p1@0=10", Verdict::Valid, ""),
            ("B assign 1 ok; B txn p1@0=10,1@1=20; B assign 1 ok; B txn p1@0=10", Verdict::Valid, ""),
            ("B assign 1 ok; B txn p1@0=10,1@1=20; B txn p1@0=10", Verdict::Invalid, "went back"),
            // The call with an unknown outcome may have taken the first message.
            ("B txn p ?; C txn p1@1=20", Verdict::Valid, ""),
            ("C txn p1@1=20", Verdict::Invalid, "lost write"),
            ("A txn s1=30@2; B txn p ?; C txn p1@0=10,1@2=30", Verdict::Invalid, "lost write,skipped"),
            // The message was sent again after an unknown outcome, so both may be there.
            ("C txn s1=30 ?; D txn s1=30@3; B txn p1@0=10,1@1=20,1@2=30,1@3=30", Verdict::Valid, ""),
            ("C txn s1=30 ?; B txn p1@0=10,1@1=20,1@2=30", Verdict::Valid, ""),
            ("D txn s1=30@3; B txn p1@0=10,1@1=20,1@2=30,1@3=30", Verdict::Invalid, "duplicate"),
        ] {
            let report = Log.check(&script(&format!("{sent}{text}")), &Budget::default());
            let names: Vec<&str> = report.anomalies.iter().map(|anomaly| anomaly.name.as_str()).collect();
            let found = names.join(",");
            assert_eq!(report.verdict, verdict, "{text}: {found} {}", report.summary);
            assert!(name.split(',').all(|name| found.contains(name)), "{text}: {found}");
        }
    }

    #[test]
    fn messages_keep_their_offset_and_are_read_in_order() {
        let sent = "A txn s1=10@0; A txn s1=20@1; A txn s1=30@2; ";
        for (text, verdict, name) in [
            ("B txn p1@0=10,1@1=20,1@2=30", Verdict::Valid, ""),
            ("B txn p1@0=10; B txn p1@1=20 p1@2=30", Verdict::Valid, ""),
            (
                "B txn p1@0=10; C txn p1@0=20",
                Verdict::Invalid,
                "inconsistent offset,inconsistent offset,duplicate",
            ),
            ("C txn p1@5=10", Verdict::Invalid, "duplicate,lost write,lost write"),
            ("C txn s1=9@3 !; B txn p1@3=9", Verdict::Invalid, "aborted read"),
            ("B txn p1@0=10,1@1=20,1@2=30,1@9=99", Verdict::Invalid, "unsent message"),
            ("B txn p1@0=10,1@2=30", Verdict::Invalid, "lost write,skipped"),
            ("B txn p1@0=10,1@2=30; C txn p1@1=20", Verdict::Invalid, "skipped"),
            ("B txn p1@0=10; B txn p1@2=30; C txn p1@1=20", Verdict::Invalid, "skipped"),
            ("B assign 1 ok; B txn p1@0=10; B assign 1 ok; B txn p1@2=30; C txn p1@1=20", Verdict::Valid, ""),
            ("B txn p1@0=10,1@1=20; B txn p1@1=20", Verdict::Invalid, "went back"),
            ("B txn p1@0=10", Verdict::Valid, ""),
            ("B txn s1=40@3 p1@3=40; C txn p1@0=10,1@1=20,1@2=30", Verdict::Invalid, "precommitted read"),
            ("A txn s1=1@0 ?; B txn r1=nil", Verdict::Unknown, ""),
            ("B txn s1=7 ?; C txn p1@0=10,1@1=20,1@2=30,1@3=7", Verdict::Valid, ""),
        ] {
            let report = Log.check(&script(&format!("{sent}{text}")), &Budget::default());
            let names: Vec<&str> = report.anomalies.iter().map(|anomaly| anomaly.name.as_str()).collect();
            let wanted = if verdict == Verdict::Invalid { name } else { "" };
            let found = names.join(",");
            assert_eq!(report.verdict, verdict, "{text}: {}", report.summary);
            assert!(wanted.split(',').all(|name| found.contains(name)), "{text}: {found}");
        }
        let report =
            Log.check(&script("A txn s1=10@4; A txn s1=20@3; B txn p1@3=20,1@4=10"), &Budget::default());
        assert_eq!(report.anomalies[0].name, "sends out of order");
    }
}
