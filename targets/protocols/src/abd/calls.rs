//! Execution of clients' calls: two requests to all nodes, each completed by a majority of responses.

use super::message::Message;
use super::tag::{ExecutionId, Tag, Version};
use super::{Abd, Output};
use crate::{Bug, Effect, RequestId, majority};
use history::{Call, FailReason, Key, NodeId, Outcome, Reply, Time, UnknownReason, Value};
use std::collections::BTreeMap;
use std::collections::BTreeSet;

/// A call in progress.
#[derive(Debug)]
pub(super) struct Pending {
    /// The client's request.
    id: RequestId,
    key: Key,
    /// The value to write; `None` for a read.
    write: Option<Value>,
    phase: Phase,
    /// When nodes that have not responded are sent the request again.
    repeat_at: Time,
    /// When the call is given up.
    deadline: Time,
}

#[derive(Debug)]
enum Phase {
    /// First phase: all nodes are requested to send their versions. The map contains those received so far.
    Query(BTreeMap<NodeId, Version>),
    /// Second phase: all nodes are requested to store this version. The set contains the nodes that have
    /// confirmed that they store it or a newer one.
    Propagate(Version, BTreeSet<NodeId>),
}

impl Pending {
    /// Returns when the call has to be processed again: to repeat its requests, or to give it up.
    pub(super) fn due(&self) -> Time {
        self.repeat_at.min(self.deadline)
    }

    /// Returns the request of the current phase, and the nodes that have responded to it.
    fn request(&self, execution: ExecutionId) -> (Message, Vec<NodeId>) {
        let key = self.key;
        match &self.phase {
            Phase::Query(versions) => (Message::Query { execution, key }, versions.keys().copied().collect()),
            Phase::Propagate(version, holders) => {
                (Message::Store { execution, key, version: *version }, holders.iter().copied().collect())
            }
        }
    }

    /// Returns the outcome if the call ends now. Only a write that was sent to other nodes can still take
    /// effect.
    fn outcome_at_time_limit(&self) -> Outcome {
        match (self.write, &self.phase) {
            (Some(_), Phase::Propagate(..)) => {
                Outcome::Unknown(UnknownReason::Other("no majority of nodes confirmed the write".to_owned()))
            }
            _ => Outcome::Fail(FailReason::Other("no majority of nodes answered".to_owned())),
        }
    }
}

impl Abd {
    /// Starts a client's call.
    pub(super) fn request(&mut self, now: Time, id: RequestId, call: &Call, out: &mut Output) {
        let (key, write) = match *call {
            _ if self.stopping => return refuse(id, FailReason::Stopping, out),
            Call::Read { key } => (key, None),
            Call::Write { key, value } => (key, Some(value)),
            _ => return refuse(id, FailReason::Unserved, out),
        };
        self.last_call += 1;
        let deadline = now + 3 * self.options.timing.election;
        let phase = Phase::Query(BTreeMap::new());
        self.calls.insert(self.last_call, Pending { id, key, write, phase, repeat_at: now, deadline });
        // Planted bug own-counter: the node's own version is assumed to be the newest.
        if self.has(Bug::OwnCounter) && write.is_some() {
            let version = self.version(key);
            return self.propagate(now, self.last_call, version.tag, version, out);
        }
        self.send_request(now, self.last_call, out);
    }

    /// Sends the current request to all nodes that have not responded.
    fn send_request(&mut self, now: Time, call: u64, out: &mut Output) {
        let execution = ExecutionId { boot: self.boot, call };
        let Some(pending) = self.calls.get_mut(&call) else { return };
        pending.repeat_at = now + self.options.timing.heartbeat;
        let (request, answered) = pending.request(execution);
        let missing = self.nodes.iter().filter(|node| !answered.contains(node));
        out.extend(missing.map(|to| Effect::Send { to: *to, message: request.clone() }));
    }

    /// Returns the number of nodes in a majority.
    pub(crate) fn majority(&self) -> usize {
        // Planted bug half-answers: one node less than a majority is enough.
        let less = usize::from(self.has(Bug::HalfAnswers));
        (majority(self.nodes.len()) - less).max(1)
    }

    /// Returns the call with this execution id, if it is in progress. Responses to an earlier incarnation
    /// match no call.
    fn pending(&mut self, execution: ExecutionId) -> Option<(u64, &mut Pending)> {
        if execution.boot != self.boot {
            return None;
        }
        Some((execution.call, self.calls.get_mut(&execution.call)?))
    }

    /// Counts a response to a query. The newest version of a majority is at least as new as anything written
    /// or read by a call that ended before this one started.
    pub(super) fn count_query_reply(
        &mut self,
        now: Time,
        from: NodeId,
        execution: ExecutionId,
        version: Version,
        out: &mut Output,
    ) {
        let majority = self.majority();
        let Some((call, pending)) = self.pending(execution) else { return };
        let Phase::Query(versions) = &mut pending.phase else { return };
        versions.insert(from, version);
        if versions.len() < majority {
            return;
        }
        let newest = versions.values().copied().max_by_key(|version| version.tag).unwrap_or_default();
        self.propagate(now, call, newest.tag, newest, out);
    }

    /// Starts the second phase: a write propagates its value with a tag newer than `newest`, a read the
    /// version that it will return, so that no later read returns an older one.
    fn propagate(&mut self, now: Time, call: u64, newest: Tag, read: Version, out: &mut Output) {
        let no_write_back = self.has(Bug::ReadWithoutWriteBack);
        let majority = self.majority();
        let writer = Some(self.me);
        let execution = ExecutionId { boot: self.boot, call };
        let Some(pending) = self.calls.get_mut(&call) else { return };
        let version = match pending.write {
            Some(_) => {
                Version { tag: Tag { number: newest.number + 1, writer, execution }, value: pending.write }
            }
            None => read,
        };
        // Nodes that responded with this version store it already. If they are a majority, there is nothing
        // to write back.
        let holders: BTreeSet<NodeId> = match &pending.phase {
            Phase::Query(versions) => {
                versions.iter().filter(|(_, theirs)| **theirs == version).map(|(from, _)| *from).collect()
            }
            Phase::Propagate(..) => return,
        };
        // Planted bug read-without-write-back: a read returns the newest version without propagating it.
        let done = holders.len() >= majority || (no_write_back && pending.write.is_none());
        pending.phase = Phase::Propagate(version, holders);
        if done { self.finish(call, out) } else { self.send_request(now, call, out) }
    }

    /// Counts `from` as a node that stores the propagated version of the call `execution`, or a newer one.
    /// Completes the call when a majority does.
    pub(super) fn count_store_reply(&mut self, from: NodeId, execution: ExecutionId, out: &mut Output) {
        let majority = self.majority();
        // Planted bug any-answer-counts: an acknowledgement is counted for the call that has waited longest.
        let found = if self.has(Bug::AnyAnswerCounts) {
            let waiting =
                self.calls.iter_mut().find(|(_, pending)| matches!(pending.phase, Phase::Propagate(..)));
            waiting.map(|(call, pending)| (*call, pending))
        } else {
            self.pending(execution)
        };
        let Some((call, pending)) = found else { return };
        let Phase::Propagate(_, holders) = &mut pending.phase else { return };
        holders.insert(from);
        if holders.len() >= majority {
            self.finish(call, out);
        }
    }

    fn finish(&mut self, call: u64, out: &mut Output) {
        let Some(Pending { id, key, write, phase: Phase::Propagate(version, _), .. }) =
            self.calls.remove(&call)
        else {
            return;
        };
        let reply = if write.is_some() { Reply::Done } else { Reply::Read(version.value) };
        out.push(Effect::Reply { id, outcome: Outcome::Ok(reply) });
        self.last.written = write.map(|_| (key, version.tag));
    }

    /// Repeats requests, and gives up calls that have reached their time limit.
    pub(super) fn wake(&mut self, now: Time, out: &mut Output) {
        let reports_failure = self.has(Bug::TimeoutReportedAsFailure);
        let due = self.calls.iter().filter(|(_, pending)| pending.due() <= now);
        for call in due.map(|(call, _)| *call).collect::<Vec<u64>>() {
            match self.calls.get(&call) {
                Some(pending) if pending.deadline <= now => {
                    let outcome = match pending.outcome_at_time_limit() {
                        // Planted bug timeout-reported-as-failure: a write that some nodes may store counts
                        // as failed.
                        Outcome::Unknown(UnknownReason::Other(why)) if reports_failure => {
                            Outcome::Fail(FailReason::Other(why))
                        }
                        outcome => outcome,
                    };
                    out.push(Effect::Reply { id: pending.id, outcome });
                    self.calls.remove(&call);
                }
                _ => self.send_request(now, call, out),
            }
        }
    }
}

fn refuse(id: RequestId, refusal: FailReason, out: &mut Output) {
    out.push(Effect::Reply { id, outcome: Outcome::Fail(refusal) });
}
