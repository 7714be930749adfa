//! Blocking: the time for which a running participant stays in doubt, although it is part of an undisturbed
//! majority ([`Outage`]).
//!
//! Only participants count that have run since their vote. Three-phase commit promises no more: a restarted
//! participant waits for the others, because they may have decided without it.
//!
//! If the records of a participant have times, these show when it was in doubt. Otherwise the writes of its
//! key do, because they fail until it has decided.

use super::attempt::Attempt;
use super::keys::{KeyCalls, Keys, written_keys};
use super::logs::Logs;
use super::outages::{Outage, outages};
use super::{Step, txn_id};
use crate::Anomaly;
use crate::faults::{FaultSpan, fault_spans};
use history::wording::listed;
use history::{Fault, FaultKind, History, Key, NodeId, Op, Time, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A participant that is in doubt for this long during one outage is blocked. Shorter times may be timeouts.
const BLOCKED: Duration = Duration::from_secs(30);

/// A doubt of this length prevents a pass if it ends only with its outage, unless decisions take half as long
/// in other outages.
const SUSPICIOUS: Duration = Duration::from_secs(4);

/// For this long after the beginning of an outage, messages of the absent nodes may still arrive.
const IN_FLIGHT: Duration = Duration::from_millis(150);

/// The number of failed writes, without a success between them, that show a lock and no mere conflict.
const FAILED_WRITES: usize = 3;

/// What a run shows about blocking.
pub(super) enum Blocking {
    Found(Vec<Anomaly>),
    /// Participants have decided where two-phase commit cannot. The string describes that.
    Absent(String),
    /// The string says what is missing.
    NotTested(String),
}

/// The time for which a participant was in doubt during an outage.
struct Doubt<'a> {
    attempt: &'a Attempt<'a>,
    node: NodeId,
    outage: &'a Outage,
    began: Time,
    /// The last time in the outage at which the participant is known to have been in doubt.
    until: Time,
    /// Whether it decided during the outage.
    is_decided: bool,
    /// The key that shows the doubt, and the invocation of its last failed write; `None` if records show it.
    lock: Option<(Key, usize)>,
}

/// Returns what a run shows about blocking.
pub(super) fn check(logs: &Logs<'_>, keys: &Keys<'_, '_>) -> Blocking {
    let history = logs.history;
    let spans = fault_spans(history);
    let outages = outages(history, &all_nodes(logs, &spans));
    let mut doubts = Vec::new();
    if !outages.is_empty() {
        doubts = recorded_doubts(logs, &spans, &outages);
    }
    for outage in &outages {
        doubts.extend(keys.calls.keys().filter_map(|key| locked_key(*key, outage, logs, keys)));
    }
    doubts.retain(|doubt| !doubt.has_restarted(history, &spans));

    let mut blocked = BTreeMap::new();
    for doubt in doubts.iter().filter(|doubt| doubt.length() >= BLOCKED) {
        blocked.entry((doubt.attempt.txn, doubt.node)).or_insert_with(|| doubt.anomaly());
    }
    if !blocked.is_empty() {
        return Blocking::Found(blocked.into_values().collect());
    }

    let overcome = doubts.iter().filter(|doubt| doubt.is_overcome(&doubts));
    let slowest = overcome.max_by_key(|doubt| doubt.length());
    let usual = slowest.map_or(Duration::ZERO, Doubt::length);
    let longest_open = doubts.iter().filter(|doubt| !doubt.is_decided).max_by_key(|doubt| doubt.length());
    match (longest_open, slowest) {
        (Some(open), _) if open.length() >= SUSPICIOUS.max(2 * usual) => Blocking::NotTested(open.advice()),
        (_, Some(slowest)) => Blocking::Absent(format!(
            "participants in doubt decided without their coordinator, as {} did in transaction {} after {:.1} s",
            slowest.node,
            slowest.attempt.txn,
            usual.as_secs_f64()
        )),
        (_, None) => Blocking::NotTested(
            "no participants were seen to be in doubt and to decide while their coordinator had failed; let a \
             scenario stop it after the votes (docs/guides/own-system.md), and lengthen its wait \
             before the kill if it is too early, or use --expect atomic"
                .to_owned(),
        ),
    }
}

/// Returns the nodes that calls, records or faults name.
fn all_nodes(logs: &Logs<'_>, spans: &[FaultSpan<'_>]) -> BTreeSet<NodeId> {
    // The histories of other tools have node 0 in place of each node.
    let mut nodes: BTreeSet<NodeId> =
        logs.history.ops().map(|op| op.node).filter(|node| node.0 > 0).collect();
    nodes.extend(logs.records.iter().map(|record| record.node));
    nodes.extend(logs.attempts.values().flat_map(|attempt| &attempt.participants));
    nodes.extend(spans.iter().flat_map(|span| span.fault.victims()));
    nodes
}

/// Returns the doubts that records with times show.
///
/// The clock of a node has another origin than the history, and stands still while the node is down. So each
/// record gets the earliest time that fits: it follows the invocation of its transaction, and it follows the
/// node's previous record by as long as the node's clock says.
fn recorded_doubts<'a>(logs: &'a Logs<'a>, spans: &[FaultSpan<'_>], outages: &'a [Outage]) -> Vec<Doubt<'a>> {
    let history = logs.history;
    let skews: Vec<&FaultSpan<'_>> =
        spans.iter().filter(|span| span.fault.kind() == FaultKind::Clock).collect();
    let mut previous: BTreeMap<NodeId, (Time, Time)> = BTreeMap::new();
    let mut votes: BTreeMap<(Value, u64, NodeId), Time> = BTreeMap::new();
    let mut doubts = Vec::new();
    for record in &logs.records {
        let node = record.node;
        let Some(attempt) = logs.attempts.get(&(logs.txn_of(record), record.attempt)) else { continue };
        let (Some(clock), Some(op)) = (record.time, attempt.op) else { continue };
        let mut time = history.entries()[op.invoked].time;
        if let Some((last_clock, last_time)) = previous.get(&node) {
            time =
                time.max(*last_time + real_time(clock.since(*last_clock), node, *last_time, &skews, history));
        }
        previous.insert(node, (clock, time));

        let vote = (attempt.txn, record.attempt, node);
        if record.step == Step::VotedYes {
            votes.entry(vote).or_insert(time);
        } else if matches!(record.step, Step::Committed | Step::Aborted)
            && let Some(voted) = votes.remove(&vote)
        {
            for outage in outages.iter().filter(|outage| outage.majority.contains(&node)) {
                let began = voted.max(outage.began);
                let until = time.min(outage.ended);
                if began + IN_FLIGHT < until {
                    // The time of the decision may be too early by the delay of a message.
                    let is_decided = time + IN_FLIGHT < outage.ended;
                    doubts.push(Doubt { attempt, node, outage, began, until, is_decided, lock: None });
                }
            }
        }
    }
    doubts
}

/// Returns the least time in which the clock of a node can advance by `measured`, from the time `from` on.
fn real_time(
    measured: Duration,
    node: NodeId,
    from: Time,
    skews: &[&FaultSpan<'_>],
    history: &History,
) -> Duration {
    let mut fastest = 1.0_f64;
    for skew in skews {
        if let Fault::Skew { nodes, rate_ppm, .. } = skew.fault
            && nodes.contains(&node)
            && overlaps(skew, from, from + measured, history)
        {
            fastest = fastest.max(f64::from(*rate_ppm) / 1e6);
        }
    }
    measured.div_f64(fastest)
}

/// Returns whether a fault may have been in force between two times.
fn overlaps(span: &FaultSpan<'_>, from: Time, until: Time, history: &History) -> bool {
    !span.is_skipped()
        && history.entries()[span.requested_at].time < until
        && span.repaired_at(history) > from
}

/// Returns the doubt that the writes of a key show: a participant has voted on a transaction that the outage
/// has interrupted, and the writes of the transaction's key fail from then on.
fn locked_key<'a>(
    key: Key,
    outage: &'a Outage,
    logs: &'a Logs<'a>,
    keys: &Keys<'_, '_>,
) -> Option<Doubt<'a>> {
    let history = logs.history;
    let calls = keys.calls.get(&key)?;
    let (attempt, node) = last_vote(calls, outage, logs)?;

    let mut failures = Vec::new();
    let mut is_decided = false;
    for op in writes_during(calls, outage, history) {
        if op.outcome.is_ok() {
            is_decided = true;
            break;
        }
        if fails_for(key, op, outage, logs, keys) {
            failures.push(op.invoked);
        }
    }
    if failures.len() < FAILED_WRITES {
        return None;
    }
    let last = *failures.last()?;
    let until = history.entries()[last].time;
    Some(Doubt { attempt, node, outage, began: outage.began, until, is_decided, lock: Some((key, last)) })
}

/// Returns the vote without a time that may hold the lock of a key when an outage begins, with its node.
fn last_vote<'a>(
    calls: &KeyCalls<'_>,
    outage: &Outage,
    logs: &'a Logs<'a>,
) -> Option<(&'a Attempt<'a>, NodeId)> {
    let earlier = &calls.writes[..calls.writes.partition_point(|op| op.invoked < outage.event)];
    for op in earlier.iter().rev() {
        let ended = op.completed.map_or(Time::NEVER, |event| logs.history.entries()[event].time);
        // The client may receive its result before the participants receive the decision.
        if ended + IN_FLIGHT > outage.began {
            for attempt in logs.attempts_at(txn_id(op.call)?) {
                let mut voters = outage.majority.iter().filter(|node| calls.may_be_on(**node));
                let voter =
                    voters.find(|node| attempt.vote_of(**node).is_some_and(|vote| vote.time.is_none()));
                if let Some(voter) = voter {
                    return Some((attempt, *voter));
                }
            }
        }
        if op.outcome.is_ok() {
            break;
        }
    }
    None
}

/// Returns the writes of a key that began and ended during an outage.
fn writes_during<'h>(calls: &KeyCalls<'h>, outage: &Outage, history: &History) -> Vec<Op<'h>> {
    let entries = history.entries();
    let later = &calls.writes[calls.writes.partition_point(|op| op.invoked < outage.event)..];
    let begun = later.iter().copied().take_while(|op| entries[op.invoked].time < outage.ended);
    begun.filter(|op| op.completed.is_some_and(|event| entries[event].time <= outage.ended)).collect()
}

/// Returns whether only `key` can explain that a write has failed during an outage: the majority has
/// processed the write, stores all its keys, and has written the other ones.
fn fails_for(key: Key, write: Op<'_>, outage: &Outage, logs: &Logs<'_>, keys: &Keys<'_, '_>) -> bool {
    let history = logs.history;
    let is_processed = txn_id(write.call).is_some_and(|txn| logs.attempts_at(txn).next().is_some())
        || written_keys(write.call).len() > 1;
    let has_usable_keys = write.call.keys().all(|other| {
        let Some(calls) = keys.calls.get(&other) else { return false };
        calls
            .holders
            .as_ref()
            .is_some_and(|holders| !holders.is_empty() && holders.is_subset(&outage.majority))
            && (other == key || writes_during(calls, outage, history).iter().any(|op| op.outcome.is_ok()))
    });
    history.entries()[write.invoked].time > outage.began + IN_FLIGHT
        && outage.majority.contains(&write.node)
        && is_processed
        && has_usable_keys
}

impl Doubt<'_> {
    fn length(&self) -> Duration {
        self.until.since(self.began)
    }

    /// Returns whether the participant was stopped at any time since the transaction began.
    fn has_restarted(&self, history: &History, spans: &[FaultSpan<'_>]) -> bool {
        let invoked = self.attempt.op.map_or(Time::ZERO, |op| history.entries()[op.invoked].time);
        spans.iter().any(|span| {
            matches!(
                span.fault.kind(),
                FaultKind::Kill | FaultKind::Crash | FaultKind::Damage | FaultKind::Pod
            ) && overlaps(span, invoked, self.until, history)
                && span.fault.victims().contains(&self.node)
        })
    }

    /// Returns whether the participant has decided where two-phase commit cannot: the coordinator was absent,
    /// and no participant of the majority knew the decision. `all` are the doubts of the run.
    fn is_overcome(&self, all: &[Doubt<'_>]) -> bool {
        let attempt = self.attempt;
        let is_orphan = attempt.coordinator().is_some_and(|node| self.outage.absent.contains(&node));
        let mut present = attempt.participants.intersection(&self.outage.majority);
        self.is_decided
            && is_orphan
            && present.all(|node| {
                all.iter().any(|other| {
                    other.node == *node && std::ptr::eq(other.attempt, attempt) && other.outage == self.outage
                })
            })
    }

    /// Returns how to find out whether a doubt that has not ended during its outage was blocking.
    fn advice(&self) -> String {
        let writes = self.lock.map(|(key, _)| format!(", and keep writing {key} (--ops-per-key)"));
        format!(
            "{} was in doubt about transaction {} for {:.1} s without {}, and was not seen to decide before the \
             repair; let the fault last more than {} s{}",
            self.node,
            self.attempt.txn,
            self.length().as_secs_f64(),
            listed(&self.outage.absent),
            BLOCKED.as_secs(),
            writes.unwrap_or_default()
        )
    }

    fn anomaly(&self) -> Anomaly {
        let mut what = format!(
            "{} voted yes, and was still in doubt after {} s without {}. It ran all the time, and was connected \
             with a majority of the nodes: {}.",
            self.node,
            self.length().as_secs(),
            listed(&self.outage.absent),
            listed(&self.outage.majority)
        );
        let mut events = vec![self.outage.event];
        if let Some((key, write)) = self.lock {
            what += &format!(" Each write of {key} failed in that time.");
            events.push(write);
        }
        self.attempt.anomaly_with("NB", &what, events)
    }
}

#[cfg(test)]
mod tests;
