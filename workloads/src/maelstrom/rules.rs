//! The rules of Maelstrom's workloads that no other checker has.

use super::kafka::is_empty_poll;
use checkers::{Anomaly, Budget, Checker, Report, SetFull, Verdict};
use history::{Call, Event, FaultKind, History, Key, Mop, MopResult, Op, Outcome, Phase, Reply, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A read counts as final this long after the final phase began: a little less than the pause before the
/// final reads.
pub const GRACE: Duration = Duration::from_millis(9_900);

fn anomaly(name: &str, key: Option<Key>, story: String, ops: &[&Op<'_>]) -> Anomaly {
    let events: BTreeSet<_> = ops.iter().flat_map(|op| [Some(op.invoked), op.completed]).flatten().collect();
    Anomaly { name: name.to_owned(), key, story, events: events.into_iter().collect(), circles: Vec::new() }
}

fn report(checker: &str, anomalies: Vec<Anomaly>, valid: String) -> Report {
    match anomalies.first() {
        Some(first) => Report::invalid(
            checker,
            format!("{} anomalies, such as {}", anomalies.len(), first.name),
            anomalies,
        ),
        None => Report::valid(checker, valid),
    }
}

/// Returns a predicate on event indices: whether the event happened at least [`GRACE`] after the final phase
/// began, so that the nodes had time to converge. It is always false if the history has no heal phase.
fn is_settled(history: &History) -> impl Fn(usize) -> bool {
    let repaired = history.began(Phase::Heal).and(history.began(Phase::Final));
    move |event| history.entries()[event].time >= repaired.map_or(Time::NEVER, |time| time + GRACE)
}

/// Checks that each echo is the text of its request. Unless nodes were killed or paused, each must be
/// answered.
pub struct Echo;

impl Checker for Echo {
    fn name(&self) -> &'static str {
        "echo"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let must_answer = !history.entries().iter().any(|entry| stops_node(&entry.event));
        let anomalies = history.ops().filter_map(|op| echo_anomaly(&op, must_answer)).collect();
        let answered = history.ops().filter(|op| op.outcome.is_ok()).count();
        report(self.name(), anomalies, format!("{answered} texts were sent back"))
    }
}

fn stops_node(event: &Event) -> bool {
    let Event::Inject(fault) = event else { return false };
    [FaultKind::Kill, FaultKind::Pause].contains(&fault.kind())
}

fn echo_anomaly(op: &Op<'_>, must_answer: bool) -> Option<Anomaly> {
    let text = op.call.as_own()?.arguments.to_value()["echo"].take();
    let (name, result) = match op.outcome {
        Outcome::Ok(reply) if reply.as_own().as_ref() != Some(&text) => ("wrong echo", reply.to_string()),
        other if !other.is_ok() && must_answer && op.completed.is_some() => {
            ("missing echo", other.to_string())
        }
        _ => return None,
    };
    Some(anomaly(name, None, format!("The request {text} ended with {result}."), &[op]))
}

/// Checks that no id, which may be any JSON, is returned twice.
pub struct DistinctIds;

impl Checker for DistinctIds {
    fn name(&self) -> &'static str {
        "unique-ids"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut first = BTreeMap::new();
        let mut anomalies = Vec::new();
        for op in history.ops() {
            let Outcome::Ok(id) = op.outcome else { continue };
            let earlier = *first.entry(id.to_string()).or_insert(op);
            if earlier.invoked != op.invoked {
                anomalies.push(anomaly(
                    "duplicate id",
                    None,
                    format!("The id {id} was returned twice."),
                    &[&earlier, &op],
                ));
            }
        }
        report(self.name(), anomalies, format!("{} different ids", first.len()))
    }
}

/// `set-full` for a set that may be stale for long: an element is lost only if a final read lacks it.
pub struct SettledSet;

impl Checker for SettledSet {
    fn name(&self) -> &'static str {
        "set-full"
    }

    fn check(&self, history: &History, budget: &Budget) -> Report {
        let mut report = SetFull { linearizable: false }.check(history, budget);
        let is_settled = is_settled(history);
        report.anomalies.retain(|anomaly| {
            anomaly.name != "lost element" || anomaly.events.last().is_some_and(|last| is_settled(*last))
        });
        if report.verdict == Verdict::Invalid && report.anomalies.is_empty() {
            let why = "elements are missing, but no read succeeded after the nodes had time to agree";
            return Report::unknown(self.name(), why);
        }
        report
    }
}

/// Checks that each acknowledged message was polled, if a client has read its log from the beginning to the
/// end in the final phase.
pub struct Unseen;

impl Checker for Unseen {
    fn name(&self) -> &'static str {
        "unseen"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let is_settled = is_settled(history);
        // Collect the keys assigned to each process, the settled empty poll that shows that the end of a
        // key's log was reached, and all messages that were polled.
        let mut assigned = BTreeMap::new();
        let mut ends = BTreeMap::new();
        let mut polled = BTreeSet::new();
        for op in history.ops().filter(|op| op.outcome.is_ok()) {
            if let Call::Assign { keys, shared } = op.call {
                assigned.insert(op.process, if *shared { &[] } else { keys.as_slice() });
            } else if is_empty_poll(op.outcome) && is_settled(op.invoked) {
                for key in assigned.get(&op.process).copied().unwrap_or_default() {
                    ends.insert(*key, op);
                }
            } else if let Outcome::Ok(Reply::Txn(results)) = op.outcome {
                for result in results {
                    if let MopResult::Messages(messages) = result {
                        polled.extend(messages.iter().map(|(key, _, value)| (*key, *value)));
                    }
                }
            }
        }

        // An acknowledged message that was never polled is lost if a later poll reached the end of its log.
        // Otherwise nothing is known about it.
        let mut anomalies = Vec::new();
        let mut unread = 0;
        for op in history.ops().filter(|op| op.outcome.is_ok()) {
            let Call::Txn { mops } = op.call else { continue };
            let [Mop::Send { key, value }] = mops[..] else { continue };
            if polled.contains(&(key, value)) {
                continue;
            }
            match ends.get(&key).filter(|end| op.completed < Some(end.invoked)) {
                Some(end) => {
                    let story = format!(
                        "{value} was acknowledged, but no poll returned it, although one reached the end of {key}."
                    );
                    anomalies.push(anomaly("lost write", Some(key), story, &[&op, end]));
                }
                None => unread += 1,
            }
        }

        if unread > 0 && anomalies.is_empty() {
            let why =
                format!("{unread} messages were not polled, and no final poll reached the end of their logs");
            return Report::unknown(self.name(), why);
        }
        report(self.name(), anomalies, "every acknowledged message was polled".to_owned())
    }
}
