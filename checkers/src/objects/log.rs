//! Checks partitioned logs, such as Kafka's.
//!
//! Transactions send messages to logs and poll for new ones; every message has an offset in its log. The
//! semantics are those of Jepsen's `kafka` workload. A transaction has *committed* if it succeeded, or if its
//! outcome is unknown and a successful poll returned one of its messages. The offsets of sends count if they
//! have committed. Those of polls always count, because a consumer may receive only committed messages,
//! whatever becomes of its own transaction.
//!
//! * *inconsistent offset*: one offset holds several messages; *duplicate*: one message is at several
//!   offsets;
//! * *aborted read* (G1a): a committed transaction polled a message although sending it had certainly failed;
//!   *unsent message*: it was never sent;
//! * *precommitted read*: a transaction polled its own message; *G1c*: transactions polled each other's
//!   messages; *future read*: a transaction ended before one began on whose message it depends;
//! * *lost write*: no successful poll returned a committed message, although one returned a higher offset;
//! * *skipped*, *went back*: the polls of one process skip an offset that has a message, or do not ascend;
//! * *sends out of order*: the messages of one process do not ascend in their log.
//!
//! The sends of different transactions may interleave (G0). Unlike Jepsen, this checker accuses no system of
//! what the end of the history or a crash of a consumer can explain. The verdict is unknown if an
//! acknowledged message at the end of a log was never polled, which Jepsen calls *unseen*: an empty poll does
//! not prove that a log has no more. The same holds for a lost write that a poll of unknown outcome may have
//! taken. Takes O(n log n).

mod clients;
mod contents;
mod cycles;
mod operations;
#[cfg(test)]
mod tests;

use crate::explanation::hints;
use crate::{Budget, Checker, Report};
use contents::{Contents, Logs, Message};
use history::{History, Key, Mop, Value};
use operations::Operation;

/// Checks partitioned logs, such as Kafka's, for lost, duplicate, skipped and reordered messages, and for
/// transactions that poll uncommitted ones.
#[derive(Debug, Clone, Copy, Default)]
pub struct Log;

/// The number of unpolled messages that a summary names.
const NAMED: usize = 4;

impl Checker for Log {
    fn name(&self) -> &'static str {
        "log"
    }

    /// Most anomalies remain violations whatever events follow. `is_final` lists the exceptions: a message
    /// may still be polled or sent later, and a later subscription may excuse what a subscriber polled within
    /// a transaction.
    fn supports_online(&self) -> bool {
        true
    }

    fn is_final(&self, anomaly: &str) -> bool {
        let open = ["lost write", "unsent message", "went back in a transaction", "skipped in a transaction"];
        !open.contains(&anomaly)
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut ops: Vec<Operation<'_>> = history.ops().map(Operation::of).collect();
        let logs = contents::gather(&mut ops);

        let mut anomalies = Vec::new();
        for (key, log) in &logs {
            anomalies.extend(log.contradictions(*key, &ops));
            anomalies.extend(log.unwritten(*key, &ops));
        }
        anomalies.extend(cycles::find(&ops, &logs));
        let followed = clients::follow(&ops, &logs, &mut anomalies);
        anomalies.extend(contents::losses(&ops, &logs, &followed.passed));

        let polled = messages(&logs).filter(|(.., message)| message.is_received()).count();
        let unseen: Vec<_> = messages(&logs).filter(|(.., message)| message.is_unseen(&ops)).collect();
        let unknown_reason = if !unseen.is_empty() {
            Some(describe_unseen(&unseen, &ops))
        } else if polled == 0 {
            Some(hints::too_little("no poll returned a message"))
        } else {
            None
        };
        let summary = summary(polled, &ops, &logs, followed.has_subscribers);
        Report::conclude(self.name(), anomalies, unknown_reason, summary)
            .measure("logs", logs.len())
            .measure("known offsets", logs.values().map(Contents::offsets).sum::<usize>())
            .measure("messages polled", polled)
            .measure("messages acknowledged, but not polled", unseen.len())
            .with_results(history)
    }
}

fn messages(logs: &Logs) -> impl Iterator<Item = (Key, Value, &Message)> {
    logs.iter().flat_map(|(key, log)| log.messages.iter().map(|(value, message)| (*key, *value, message)))
}

/// Says what holds in a valid history, and what the rules leave open.
fn summary(polled: usize, ops: &[Operation<'_>], logs: &Logs, has_subscribers: bool) -> String {
    let mut summary = format!("{polled} messages polled, among them all acknowledged ones");
    if has_subscribers {
        summary += "; the order of a subscriber's polls was checked only within transactions";
    }

    let unreceived: Vec<&Message> =
        messages(logs).map(|(.., message)| message).filter(|message| !message.is_received()).collect();
    let missing = unreceived.iter().filter(|message| message.committed_by(ops).is_some()).count();
    if missing > 0 {
        summary +=
            &format!("; {missing} messages of committed transactions of unknown outcome were not polled");
    }
    let aborted =
        unreceived.iter().filter(|message| message.senders.is_empty() && message.polled_by.is_some()).count();
    if aborted > 0 {
        summary += &format!("; {aborted} aborted messages were polled, but by no committed transaction");
    }
    summary
}

/// Names acknowledged messages that no successful poll returned, and says whether consumers have tried.
fn describe_unseen(unseen: &[(Key, Value, &Message)], ops: &[Operation<'_>]) -> String {
    let mut names = Vec::new();
    for (key, value, message) in unseen.iter().take(NAMED) {
        names.push(match message.lowest_offset() {
            Some(offset) => format!("{value} at offset {offset} of {key}"),
            None => format!("{value} of {key}"),
        });
    }
    let more = if unseen.len() > NAMED { ", …" } else { "" };
    let what =
        format!("{} acknowledged messages were never polled ({}{more})", unseen.len(), names.join(", "));

    // Count the successful polls that began after the first of these messages was acknowledged.
    let senders = unseen.iter().flat_map(|(.., message)| &message.senders).map(|sender| &ops[*sender].op);
    let first = senders.filter(|op| op.outcome.is_ok()).filter_map(|op| op.completed).min();
    let later_polls = ops.iter().filter(|Operation { op, mops, .. }| {
        op.outcome.is_ok() && Some(op.invoked) > first && mops.contains(&Mop::Poll)
    });
    match later_polls.count() {
        0 => hints::ends_early(format!("{what}, and no poll succeeded after them")),
        polls => format!(
            "{what}, although {polls} later polls succeeded; they are lost (Jepsen's :unseen) unless the consumers stopped \
             too early: repair all faults at the end, and poll all logs from the beginning until they have caught up"
        ),
    }
}
