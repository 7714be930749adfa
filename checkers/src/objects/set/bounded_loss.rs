//! Checks a set of a system that syncs only now and then: it may lose what it has acknowledged shortly before it was stopped.

use crate::{Budget, Checker, FinalSet, Report};
use history::{Event, Fault, History, Injection, Time};
use std::time::Duration;

/// Like [`FinalSet`], but allows the loss of elements that were acknowledged at most this long before a kill or a power cut.
#[derive(Debug, Clone, Copy)]
pub struct BoundedLoss(pub Duration);

impl Checker for BoundedLoss {
    fn name(&self) -> &'static str {
        FinalSet.name()
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        // A fault takes effect between its request and its result. An acknowledgement may still be on its way then.
        let (mut stops, mut open) = (Vec::new(), Vec::new());
        for entry in history.entries() {
            match &entry.event {
                Event::Inject(fault) if matches!(**fault, Fault::Kill { .. } | Fault::Crash { .. }) => {
                    open.push((fault, entry.time))
                }
                Event::Injected { fault, result } => {
                    let requested =
                        open.iter().position(|(other, _)| *other == fault).map(|at| open.remove(at).1);
                    stops.extend(
                        requested
                            .filter(|_| !matches!(**result, Injection::Skipped(_)))
                            .map(|begin| (begin, entry.time)),
                    );
                }
                _ => {}
            }
        }
        stops.extend(open.into_iter().map(|(_, begin)| (begin, Time::NEVER)));

        let time = |event: usize| history.entries()[event].time;
        FinalSet.check_with(history, &|called, acked| {
            stops.iter().any(|(begin, end)| *begin <= time(acked) + self.0 && time(called) <= *end)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use history::{Call, Evidence, Key, NodeId, Outcome, ProcessId, Reply, Value};

    #[test]
    fn only_what_was_acknowledged_shortly_before_a_stop_may_be_lost() {
        let verdict = |stopped_at: u64, result: Injection| {
            let (process, node, key) = (ProcessId(0), NodeId(1), Key(0));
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

            let mut history = History::new();
            events
                .into_iter()
                .for_each(|(time, event)| history.push(Time::from_millis(time), event).unwrap());
            BoundedLoss(Duration::from_secs(1)).check(&history, &Budget::default()).verdict
        };

        let is_valid = [990, 998, 1_050, 2_100, 2_101]
            .map(|at| verdict(at, Injection::Installed(Evidence(String::new()))) == Verdict::Valid);
        assert_eq!(is_valid, [false, true, true, true, false]);
        assert_eq!(verdict(1_500, Injection::Skipped(String::new())), Verdict::Invalid);
    }
}
