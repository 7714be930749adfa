//! Checks a set of a system that syncs only now and then: it may lose what it has acknowledged shortly before
//! it was stopped.

use crate::{Budget, Checker, FaultSpan, FinalSet, Report, fault_spans};
use history::{Fault, History, Time};
use std::collections::BTreeSet;
use std::time::Duration;

/// Like [`FinalSet`], but allows the loss of elements that were acknowledged at most this long before a kill
/// or a power cut.
///
/// The time in which the victim was down or paused does not count, since it could not sync. If the system is
/// a single node, a fault does not excuse an element that a later read has still returned. With replicas,
/// another node may have had the element then.
#[derive(Debug, Clone, Copy)]
pub struct BoundedLoss(pub Duration);

impl Checker for BoundedLoss {
    fn name(&self) -> &'static str {
        FinalSet.name()
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        // A *halt* is any fault during which a node cannot sync. Only kills and power cuts lose data.
        let mut halts = fault_spans(history);
        halts.retain(|halt| {
            !halt.is_skipped()
                && (can_lose(halt) || matches!(halt.fault, Fault::Pause { .. } | Fault::Terminate { .. }))
        });
        halts.sort_by_key(|halt| halt.requested_at);
        let nodes = history.ops().map(|op| op.node).chain(halts.iter().flat_map(|halt| halt.fault.victims()));
        let is_single = nodes.collect::<BTreeSet<_>>().len() == 1;

        // The closure decides whether an element may be lost; its arguments give event indexes. A fault can
        // have lost the element only if the fault's result came after `existed`. That is at least the
        // invocation of the addition (`called`), because the acknowledgement may still be on its way.
        FinalSet.check_with(history, &|called, acked, last_seen| {
            let existed = if is_single { last_seen().unwrap_or(called).max(called) } else { called };
            let mut later = halts
                .iter()
                .filter(|halt| can_lose(halt) && halt.result.is_none_or(|(end, _)| existed < end));
            later.any(|stop| running_time(history, &halts, history.entries()[acked].time, stop) <= self.0)
        })
    }
}

fn can_lose(span: &FaultSpan<'_>) -> bool {
    matches!(span.fault, Fault::Kill { .. } | Fault::Crash { .. })
}

/// Returns how long all victims of a stop have certainly run between the time `from` and that stop, which is
/// one of the `halts`.
fn running_time(
    history: &History,
    halts: &[FaultSpan<'_>],
    mut from: Time,
    stop: &FaultSpan<'_>,
) -> Duration {
    let victims = stop.fault.victims();
    let mut running = Duration::ZERO;
    for halt in halts.iter().take_while(|halt| halt.requested_at <= stop.requested_at) {
        if halt.fault.victims().iter().any(|node| victims.contains(node)) {
            running += history.entries()[halt.requested_at].time.since(from);
            from = from.max(halt.repaired_at(history));
        }
    }
    running
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::{at_millis, fault_events, installed};
    use history::{Call, Event, Injection, Key, NodeId, Outcome, ProcessId, Reply, Value};

    /// Returns the history in which an element is added, these steps follow, and a last read lacks it. The
    /// steps are a second of running (`t`), a read that returns it (`r`), and five seconds of a kill (`k`), a
    /// power cut (`c`) or a pause (`p`).
    fn losing(steps: &[char]) -> History {
        let process = ProcessId(0);
        let node = NodeId(1);
        let key = Key(0);
        let nodes = || vec![NodeId(1)];
        let op = |call, reply| {
            [Event::Invoke { process, node, call }, Event::Complete { process, outcome: Outcome::Ok(reply) }]
        };
        let fault = |fault| fault_events(fault, installed());
        let mut history = History::new();
        let mut now = Time::ZERO;
        let mut add = |seconds, events: &[Event]| {
            now = now + Duration::from_secs(seconds);
            for event in events.iter() {
                history.push(now, event.clone()).unwrap();
            }
        };

        add(0, &op(Call::Add { key, value: Value(7) }, Reply::Done));
        for step in steps {
            match step {
                't' => add(1, &[]),
                'r' => add(0, &op(Call::Elements { key }, Reply::List(vec![Value(7)]))),
                'p' => add(0, &fault(Fault::Pause { nodes: nodes() })),
                'k' => add(0, &fault(Fault::Kill { nodes: nodes() })),
                _ => add(0, &fault(Fault::Crash { nodes: nodes(), unsynced: None })),
            }
            match step {
                'p' => add(5, &fault(Fault::Resume { nodes: nodes() })),
                'k' | 'c' => add(5, &fault(Fault::Start { nodes: nodes() })),
                _ => {}
            }
        }
        add(0, &op(Call::Elements { key }, Reply::List(Vec::new())));
        history
    }

    /// Tries all that a store can do which syncs an element when it has run for more than a second with it.
    fn can_end_without(steps: &[char], age: u32, has: bool) -> bool {
        match steps.split_first() {
            None => !has,
            Some(('t', rest)) => can_end_without(rest, age + 1, has),
            Some(('r', rest)) => has && can_end_without(rest, age, has),
            Some((step, rest)) => {
                can_end_without(rest, age, has)
                    || *step != 'p' && age <= 1 && can_end_without(rest, age, false)
            }
        }
    }

    #[test]
    fn a_loss_is_excused_exactly_if_a_store_with_that_promise_can_have_it() {
        for number in 0..5_usize.pow(5) {
            let steps: Vec<_> =
                (0..5).map(|place| ['t', 'r', 'k', 'c', 'p'][number / 5_usize.pow(place) % 5]).collect();
            let report = BoundedLoss(Duration::from_secs(1)).report(&losing(&steps));
            assert_eq!(report.verdict == Verdict::Valid, can_end_without(&steps, 0, true), "{steps:?}");
        }
    }

    #[test]
    fn only_what_was_acknowledged_shortly_before_a_stop_may_be_lost() {
        let verdict = |stopped_at: u64, result: Injection| {
            let process = ProcessId(0);
            let node = NodeId(1);
            let key = Key(0);
            let fault = Box::new(Fault::Crash { nodes: vec![node], unsynced: None });
            let mut events = [
                (1_000, Event::Invoke { process, node, call: Call::Add { key, value: Value(7) } }),
                (1_100, Event::Complete { process, outcome: Outcome::Ok(Reply::Done) }),
                (stopped_at, Event::Inject(fault.clone())),
                (stopped_at + 5, Event::Injected { fault, result: Box::new(result) }),
                (9_000, Event::Invoke { process, node, call: Call::Elements { key } }),
                (9_100, Event::Complete { process, outcome: Outcome::Ok(Reply::List(Vec::new())) }),
            ];
            events.sort_by_key(|(time, _)| *time);

            BoundedLoss(Duration::from_secs(1)).report(&at_millis(events)).verdict
        };

        let is_valid = [990, 998, 1_050, 2_100, 2_101].map(|at| verdict(at, installed()) == Verdict::Valid);
        assert_eq!(is_valid, [false, true, true, true, false]);
        assert_eq!(verdict(1_500, Injection::Skipped(String::new())), Verdict::Invalid);
    }
}
