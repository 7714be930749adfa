//! Operations that failed although no fault was active.
//!
//! A system that does not serve its clients can hardly show an anomaly to them, so a valid verdict would mean
//! little.
//!
//! A *disturbance* lasts from the request of a fault until the system has had time to recover from it. An
//! operation of the main phase is *quiet* if it overlaps no disturbance. The verdict becomes unknown if more
//! than half of the quiet operations got no answer.

use crate::faults::{fault_requests, fault_spans};
use history::{Event, FailReason, History, Outcome, Phase, Time, UnknownReason};
use std::time::Duration;

/// How long a system may take to recover after a fault.
const RECOVERY: Duration = Duration::from_secs(5);
/// The least number of quiet operations for which the share of failures is meaningful.
const MIN_OPERATIONS: usize = 20;

/// Returns why a valid verdict would mean little, if most operations had no answer although no fault was
/// active; else `None`.
pub(crate) fn unknown_reason(history: &History) -> Option<String> {
    let entries = history.entries();
    let begin = history.began(Phase::Main)?;
    let end = entries.iter().find(|entry| matches!(entry.event, Event::Phase(phase) if phase > Phase::Main));
    let end = end.map_or(Time::NEVER, |entry| entry.time);
    let disturbances = disturbances(history);

    let mut quiet = 0;
    let mut unanswered = 0_usize;
    for op in history.ops() {
        // A fault during the call may be what prevents its answer.
        let from = entries[op.invoked].time;
        let to = op.completed.map_or(Time::NEVER, |at| entries[at].time);
        let begun = disturbances.partition_point(|disturbance| disturbance.begin <= to);
        let is_disturbed = disturbances[..begun].last().is_some_and(|disturbance| disturbance.end >= from);
        if (begin..end).contains(&from) && !is_disturbed {
            quiet += 1;
            if is_unanswered(op.outcome) {
                unanswered += 1;
            }
        }
    }

    if quiet < MIN_OPERATIONS || 2 * unanswered <= quiet {
        return None;
    }
    Some(format!(
        "{unanswered} of {quiet} operations had no answer although no fault was active (raise --timeout or lower --rate)"
    ))
}

/// A time in which a fault may keep the system from answering.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Disturbance {
    begin: Time,
    end: Time,
}

/// Returns the disturbances, sorted by their beginning. The end of each is raised to the latest end of the
/// earlier ones, so that one binary search shows whether an operation overlaps any disturbance.
fn disturbances(history: &History) -> Vec<Disturbance> {
    let entries = history.entries();
    let mut all = Vec::new();
    for span in fault_spans(history).iter().filter(|span| !span.is_skipped()) {
        // A node that detects a corrupted log stays down for the rest of the run.
        let end = if span.is_rot() { Time::NEVER } else { span.effects_end(history) + RECOVERY };
        all.push(Disturbance { begin: entries[span.requested_at].time, end });
    }
    // Requests in progress count too: a repair reports at once that no node is down if an earlier start or
    // repair is still waiting for that node.
    for request in fault_requests(history).iter().filter(|request| !request.is_skipped()) {
        let end = request.result.map_or(Time::NEVER, |(at, _)| entries[at].time + RECOVERY);
        all.push(Disturbance { begin: entries[request.requested_at].time, end });
    }

    all.sort_unstable();
    let mut latest = Time::ZERO;
    for disturbance in &mut all {
        latest = latest.max(disturbance.end);
        disturbance.end = latest;
    }
    all
}

/// Returns whether an outcome means that no node served the call, as after a timeout or a lost connection.
pub(super) fn is_unanswered(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Unknown(UnknownReason::Timeout | UnknownReason::Disconnected)
        | Outcome::Fail(FailReason::Unreachable | FailReason::Stopping) => true,
        Outcome::Fail(FailReason::Other(why)) => why == history::PROGRAM_IS_STARTING,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{at_millis, fault_events, installed};
    use history::{Call, Fault, FileCorruption, Key, NodeId, ProcessId, Reply};

    /// Thirty operations, one per second, of which `unanswered` time out. A node has this fault, if any, from
    /// second 0 to 20.
    fn run(unanswered: usize, fault: Option<Fault>) -> History {
        let mut events = vec![(0, Event::Phase(Phase::Main))];
        if let Some(fault) = fault {
            let repair = Fault::Repair { kind: fault.kind() };
            events.extend(fault_events(fault, installed()).map(|event| (1, event)));
            events.extend(fault_events(repair, installed()).map(|event| (20_000, event)));
        }
        for number in 0..30 {
            let process = ProcessId(number as u32);
            let call = Call::Read { key: Key(0) };
            events.push((number * 1000 + 10, Event::Invoke { process, node: NodeId(1), call }));
            let outcome = match (number as usize) < unanswered {
                true => Outcome::Unknown(UnknownReason::Timeout),
                false => Outcome::Ok(Reply::Read(None)),
            };
            events.push((number * 1000 + 500, Event::Complete { process, outcome }));
        }
        events.sort_by_key(|(millis, _)| *millis);
        at_millis(events)
    }

    #[test]
    fn a_node_that_is_still_starting_after_the_repair_explains_unanswered_operations() {
        let nodes = vec![NodeId(1)];
        let kill = Fault::Kill { nodes: nodes.clone() };
        let start = Fault::Start { nodes };
        let repair = Fault::Repair { kind: kill.kind() };
        let reason = |start: &Fault, ready_ms| {
            let mut events = vec![(0, Event::Phase(Phase::Main))];
            for (fault, requested, reported) in [(&kill, 1, 2), (start, 3, ready_ms), (&repair, 4, 5)] {
                let [request, result] = fault_events(fault.clone(), installed());
                events.extend([(requested, request), (reported, result)]);
            }
            for number in 0..30 {
                let process = ProcessId(number);
                let at = 10_000 + 100 * u64::from(number);
                events
                    .push((at, Event::Invoke { process, node: NodeId(1), call: Call::Read { key: Key(0) } }));
                events
                    .push((at, Event::Complete { process, outcome: Outcome::Fail(FailReason::Unreachable) }));
            }

            events.sort_by_key(|(millis, _)| *millis);
            unknown_reason(&at_millis(events))
        };

        for start in [&start, &repair] {
            assert_eq!(reason(start, 14_000), None, "{start:?}");
            assert!(reason(start, 1_000).is_some_and(|why| why.starts_with("30 of 30")), "{start:?}");
        }
    }

    #[test]
    fn unanswered_operations_are_doubtful_only_without_faults() {
        assert_eq!(
            unknown_reason(&run(16, None)),
            Some("16 of 30 operations had no answer although no fault was active (raise --timeout or lower --rate)".to_owned())
        );
        assert_eq!(unknown_reason(&run(15, None)), None);
        let nodes = vec![NodeId(1)];
        assert_eq!(
            unknown_reason(&run(20, Some(Fault::Kill { nodes: nodes.clone() }))),
            None,
            "a node was down"
        );
        let damage = FileCorruption::Rot { file: None };
        assert_eq!(unknown_reason(&run(30, Some(Fault::Damage { nodes, damage }))), None, "it stays down");
        assert_eq!(unknown_reason(&History::new()), None);
    }
}
