//! Checks that there is at most one leader in each term.
//!
//! Clients request the current leader and its term from nodes. All responses about one term must name the
//! same leader (Raft §5.2, election safety). A node may still report the leader of an old term. A node that
//! has reported a term must not report an older one later, because terms are durable. That also holds for
//! responses without a leader, with two exceptions:
//!
//! * A node may report a new term while it is still storing it, as etcd does. If the node is stopped at that
//!   moment, an older term after the restart proves nothing.
//! * A node that has lost its data to damage, or joins again as a new member, begins with an older term.
//!
//! Takes O(n log n).

use crate::explanation::hints;
use crate::objects::sweep::with_greatest_before;
use crate::{Anomaly, Budget, Checker, FaultSpan, Report, fault_spans};
use history::{Call, FaultKind, History, NodeId, Outcome, Reply, Time};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time that a node may need to store a new term, unless a fault slows it down.
const TIME_TO_STORE: Duration = Duration::from_millis(250);

/// Checks that nodes report at most one leader in each term, and never return to an older term.
#[derive(Debug, Clone, Copy, Default)]
pub struct Election;

/// A call in which a node reported a term.
#[derive(Clone, Copy)]
struct Response {
    invoked: usize,
    completed: usize,
    term: u64,
    has_leader: bool,
    /// The request of the fault that may have stopped the node before it had stored this term.
    interrupted_at: Option<usize>,
}

impl Response {
    fn events(&self) -> [usize; 2] {
        [self.invoked, self.completed]
    }
}

impl Checker for Election {
    fn name(&self) -> &'static str {
        "election"
    }

    /// Later events cannot change what a node has reported about a term.
    fn supports_online(&self) -> bool {
        true
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut anomalies = Vec::new();
        // For each term, the first leader that was reported, and the invocation of that call.
        let mut leaders: BTreeMap<u64, (NodeId, usize)> = BTreeMap::new();
        let mut responses: BTreeMap<NodeId, Vec<Response>> = BTreeMap::new();
        for op in history.ops() {
            let (leader, term) = match (op.call, op.outcome) {
                (Call::Leader, Outcome::Ok(Reply::Leader(Some((leader, term))))) => (Some(*leader), *term),
                (Call::Leader, Outcome::Ok(Reply::Term(term))) => (None, *term),
                _ => continue,
            };
            let Some(completed) = op.completed else { continue };
            if let Some(leader) = leader {
                let (first, at) = *leaders.entry(term).or_insert((leader, op.invoked));
                if first != leader {
                    let explanation = format!(
                        "In term {term}, one response names {first} as the leader, and another {leader}."
                    );
                    let events = [at, op.invoked, completed];
                    anomalies.push(Anomaly::new("two leaders in one term", None, explanation, events));
                }
            }
            // Node 0 means that the history does not name the node that answered, as in files of other tools.
            // Such responses are not compared, because another node may still report an old term.
            if op.node != NodeId(0) {
                responses.entry(op.node).or_default().push(Response {
                    invoked: op.invoked,
                    completed,
                    term,
                    has_leader: leader.is_some(),
                    interrupted_at: None,
                });
            }
        }

        let mut unknown_reason = leaders.is_empty().then(|| hints::too_little("no node reported a leader"));
        let spans = fault_spans(history);
        for (node, mut responses) in responses {
            let faults: Vec<&FaultSpan<'_>> = spans
                .iter()
                .filter(|span| !span.is_skipped() && span.fault.victims().contains(&node))
                .collect();
            mark_interrupted(&mut responses, &faults, history);

            let resets = faults.iter().filter(|span| may_lose_data(span.fault.kind()));
            let reset = resets.map(|span| span.requested_at).min().unwrap_or(usize::MAX);
            let before_reset: Vec<Response> =
                responses.iter().copied().filter(|response| response.completed < reset).collect();
            responses.retain(|response| response.has_leader);

            let mut found = Regressions::default();
            found.search(node, &responses);
            found.search(node, &before_reset);
            anomalies.extend(found.anomalies.into_values());
            unknown_reason = unknown_reason.or(found.doubt);
        }
        let summary = format!("clients saw {} terms, and one leader in each", leaders.len());
        Report::conclude(self.name(), anomalies, unknown_reason, summary)
            .measure("terms with a leader", leaders.len())
    }
}

fn may_lose_data(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::Damage | FaultKind::Members)
}

fn may_stop(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::Kill | FaultKind::Crash | FaultKind::Pod | FaultKind::Custom(_))
}

fn may_delay_writes(kind: FaultKind) -> bool {
    use FaultKind::{Disk, Hold, Pause, Pressure, Thread};
    matches!(kind, Disk | Hold | Pause | Pressure | Thread)
}

/// Marks the responses without a leader that a node gave just before one of its `faults` stopped it.
fn mark_interrupted(responses: &mut [Response], faults: &[&FaultSpan<'_>], history: &History) {
    let entries = history.entries();
    for stop in faults.iter().filter(|span| may_stop(span.fault.kind())) {
        let stopped = entries[stop.requested_at].time;
        let delays = faults.iter().filter(|span| {
            may_delay_writes(span.fault.kind()) && span.effects_end(history) + TIME_TO_STORE >= stopped
        });
        let last_chance = delays.map(|span| entries[span.requested_at].time).fold(stopped, Time::min);

        // The node may still answer between the request of the fault and its result.
        let reported = stop.result.map_or(usize::MAX, |(event, _)| event);
        let earlier = responses.partition_point(|response| response.invoked < reported);
        for response in &mut responses[..earlier] {
            if !response.has_leader && entries[response.completed].time + TIME_TO_STORE >= last_chance {
                response.interrupted_at.get_or_insert(stop.requested_at);
            }
        }
    }
}

/// The responses of a node with an older term than one that it had reported before the call.
#[derive(Default)]
struct Regressions {
    /// The certain ones, by the invocation of the call with the older term.
    anomalies: BTreeMap<usize, Anomaly>,
    /// The description of the first one in which the node may not have stored the newer term yet.
    doubt: Option<String>,
}

impl Regressions {
    /// Adds the regressions among these responses, which are sorted by invocation.
    fn search(&mut self, node: NodeId, responses: &[Response]) {
        // Of several responses with the highest term, the last one is cited.
        let highest = with_greatest_before(responses, Response::events, |one| (one.term, one.completed));
        let highest_stored = with_greatest_before(responses, Response::events, |one| {
            (one.interrupted_at.is_none(), one.term, one.completed)
        });
        for (later, earlier) in highest_stored.chain(highest) {
            if earlier.term <= later.term {
                continue;
            }
            let what =
                format!("{node} reported term {}, and later the older term {}", earlier.term, later.term);
            if earlier.interrupted_at.is_some_and(|stop| stop < later.completed) {
                self.doubt.get_or_insert_with(|| {
                    format!("{what}, but it was stopped when it may still have been storing the newer one; report only stored terms")
                });
            } else {
                let events = [earlier.completed, later.invoked, later.completed];
                self.anomalies
                    .entry(later.invoked)
                    .or_insert_with(|| Anomaly::new("term went backwards", None, format!("{what}."), events));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::script::script;
    use crate::testing::{at_millis, events_of, fault_events, installed};
    use history::{DiskFault, Fault};

    #[test]
    fn there_is_one_leader_in_a_term() {
        for (text, verdict) in [
            ("A leader n1@1; B leader n2@2; A leader n2@2", Verdict::Valid),
            ("A leader n1@1; B leader n2@1", Verdict::Invalid),
            ("A leader n2@2; B leader n1@1", Verdict::Invalid),
            // Another node may still report an old term.
            ("A leader n2@2; B#2 leader n1@1", Verdict::Valid),
            ("A#1 leader n2@2; B#2 leader n3@2", Verdict::Invalid),
            // It is unknown whether the same node answered.
            ("A#0 leader n2@2; B#0 leader n1@1", Verdict::Valid),
            ("A#0 leader n2@2; B#0 leader n3@2", Verdict::Invalid),
            ("A leader n1@1 (; B leader n2@2; A )", Verdict::Valid),
            ("A leader n1@1; A leader nil@2; A leader nil@2; A leader n2@2", Verdict::Valid),
            ("A leader n1@2; A leader nil@1", Verdict::Invalid),
            ("A leader nil@2; A leader n1@1", Verdict::Invalid),
            ("A leader nil@2; A leader nil@0", Verdict::Invalid),
            ("A leader nil@2; B#2 leader n1@1; A leader nil", Verdict::Valid),
            ("A leader nil@2", Verdict::Unknown),
            ("A leader nil", Verdict::Unknown),
            ("A leader ?", Verdict::Unknown),
        ] {
            let report = Election.report(&script(text));
            assert_eq!(report.verdict, verdict, "{text}: {}", report.summary);
        }
    }

    #[test]
    fn a_term_without_a_leader_must_survive_a_restart_once_there_was_time_to_store_it() {
        let nodes = vec![NodeId(1)];
        let kill = Fault::Kill { nodes: nodes.clone() };
        let kill_of_other = Fault::Kill { nodes: vec![NodeId(2)] };
        let slow = Fault::Sicken { nodes: nodes.clone(), illness: DiskFault::SlowSyncs { delay_ms: 900 } };
        let join = Fault::Members { join: nodes, leave: Vec::new() };
        // The node reports term 5 at 1,000 ms, and term 4 after the faults.
        for (first, faults, verdict) in [
            ("nil@5", vec![(2_000, &kill)], Verdict::Invalid),
            ("nil@5", vec![(1_010, &kill)], Verdict::Unknown),
            ("n1@5", vec![(1_010, &kill)], Verdict::Invalid),
            ("nil@5", vec![(1_010, &kill_of_other)], Verdict::Invalid),
            ("nil@5", vec![(1_010, &slow), (2_000, &kill)], Verdict::Unknown),
            ("nil@5", vec![(2_000, &join)], Verdict::Valid),
        ] {
            let mut events = Vec::new();
            for event in events_of(&script(&format!("B#3 leader n3@1; A leader {first}"))) {
                events.push((1_000, event));
            }
            for (time, fault) in &faults {
                events.extend(fault_events((*fault).clone(), installed()).map(|event| (*time, event)));
            }
            events.extend(events_of(&script("A leader nil@4")).into_iter().map(|event| (3_000, event)));
            let report = Election.report(&at_millis(events));
            assert_eq!(report.verdict, verdict, "{first} {faults:?}: {}", report.summary);
        }
    }
}
