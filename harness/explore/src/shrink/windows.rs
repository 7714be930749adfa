//! Builds candidates for shrinking the violation of a custom check: short time windows around the anomaly.
//!
//! Each run of an application takes seconds, and Tribunal does not know which of its operations belong
//! together. But operations and faults that happened at the same time probably do. A window has the
//! operations that the anomaly names, some others, and the faults in force, all shifted to the start of the
//! run.

use super::candidate::Candidate;
use checkers::{Anomaly, Report, fault_spans};
use history::{Event, History, Phase, Time};
use nemesis::Step;
use runner::spec::operations::Operations;
use std::collections::BTreeSet;
use std::time::Duration;

/// The number of anomalies that are tried.
const ANOMALIES: usize = 2;
/// The largest number of operations that are kept before the first named one. They can decide which server a
/// balancer chooses.
const NEIGHBOURS: usize = 2;
/// How long the main phase goes on around the first and the last event.
const MARGIN: Duration = Duration::from_millis(300);
/// A wider margin, which leaves time for work that the system does in the background.
const WIDE_MARGIN: Duration = Duration::from_secs(3);

/// Which operations a window has, besides those that its anomaly names.
#[derive(Clone, Copy)]
enum Others {
    /// This number of operations before the first named one.
    Preceding(usize),
    /// All that begin in the window.
    All,
}

/// Returns parts of the `whole` run that may suffice for the anomalies of a report, the smallest first.
pub fn around(whole: &Candidate, report: &Report, history: &History) -> Vec<Candidate> {
    let with_events = report.anomalies.iter().filter(|anomaly| !anomaly.events.is_empty());
    let anomalies: Vec<_> = with_events.take(ANOMALIES).collect();

    let mut windows = Vec::new();
    for anomaly in &anomalies {
        for count in 0..=NEIGHBOURS {
            windows.push(window(whole, history, anomaly, Others::Preceding(count), MARGIN));
        }
    }
    if let Some(first) = anomalies.first() {
        windows.push(window(whole, history, first, Others::Preceding(0), WIDE_MARGIN));
        windows.push(window(whole, history, first, Others::All, MARGIN));
        windows.push(window(whole, history, first, Others::All, WIDE_MARGIN));
    }

    let mut parts: Vec<Candidate> = windows.into_iter().flatten().collect();
    parts.dedup();
    parts.push(whole.clone());
    parts
}

/// Returns what happened from `margin` before an anomaly to as long after it, moved to the beginning: the
/// faults, the named operations, and some `others`.
fn window(
    whole: &Candidate,
    history: &History,
    anomaly: &Anomaly,
    others: Others,
    margin: Duration,
) -> Option<Candidate> {
    let entries = history.entries();
    let begin = history.began(Phase::Main)?;
    let end = history.began(Phase::Heal).unwrap_or(Time::NEVER);
    let first_named = history.ops().map(|op| op.invoked).find(|event| anomaly.events.contains(event));
    let first = first_named.unwrap_or(*anomaly.events.first()?);
    let from = Time(entries[first].time.0.saturating_sub(margin.as_nanos() as u64)).max(begin);
    let to = (entries[*anomaly.events.last()?].time + margin).min(end);

    let earlier: Vec<usize> = history.ops().map(|op| op.invoked).take_while(|event| *event < first).collect();
    let mut operations = Operations::select(history, whole.clients, |op| {
        let is_other = match others {
            Others::Preceding(count) => earlier[earlier.len().saturating_sub(count)..].contains(&op.invoked),
            Others::All => (from..to).contains(&entries[op.invoked].time),
        };
        is_other || anomaly.events.contains(&op.invoked)
    });
    for call in &mut operations.main {
        call.time = Time(call.time.0.saturating_sub(from.0 - begin.0));
    }

    let faults = faults_between(history, from, to);
    let time = Duration::from_millis(to.since(from).as_millis() as u64);
    if time.is_zero() {
        return None;
    }
    Some(Candidate { operations, faults, time, skipped: from.since(begin), ..whole.clone() })
}

/// Returns the faults that are in force during a period, and their repairs in it. Their times count from its
/// beginning.
fn faults_between(history: &History, from: Time, to: Time) -> Vec<Step> {
    let entries = history.entries();
    let mut events = BTreeSet::new();
    for span in fault_spans(history) {
        let is_in_force = !span.is_skipped()
            && entries[span.requested_at].time < to
            && span.ended.is_none_or(|(repair, _)| entries[repair].time > from);
        if is_in_force {
            events.insert(span.requested_at);
            if let Some((repair, _)) = span.ended {
                events.insert(repair);
            }
        }
    }

    let mut steps = Vec::new();
    for entry in events.into_iter().map(|event| &entries[event]) {
        if let Event::Inject(fault) = &entry.event
            && entry.time < to
        {
            steps.push(Step::exact(Time::ZERO + entry.time.since(from), (**fault).clone()));
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Call, Evidence, Fault, Injection, NodeId, Outcome, ProcessId, Reply};

    #[test]
    fn the_first_part_has_the_named_operations_and_the_faults_in_force_from_the_beginning() {
        let mut history = History::new();
        let process = ProcessId(0);
        let fault = |fault: Fault| {
            let result = Box::new(Injection::Installed(Evidence::from(String::new())));
            vec![Event::Inject(Box::new(fault.clone())), Event::Injected { fault: Box::new(fault), result }]
        };
        let buy = |seat: u32| {
            let call = Call::own("buy", &seat.into());
            vec![
                Event::Invoke { process, node: NodeId(1), call },
                Event::Complete { process, outcome: Outcome::Ok(Reply::Done) },
            ]
        };
        let kill = Fault::Kill { nodes: vec![NodeId(1)] };
        let pause = Fault::Pause { nodes: vec![NodeId(2)] };
        let seconds = [
            vec![Event::Phase(Phase::Main)],
            fault(kill.clone()),
            fault(kill.repair()),
            fault(pause.clone()),
        ];
        for (events, second) in
            seconds.into_iter().chain([buy(1), buy(2), buy(3), fault(pause.repair())]).zip(0..)
        {
            for (event, at) in events.into_iter().zip(0..) {
                history.push(Time::from_millis(1000 * second + at), event).unwrap();
            }
        }
        let operations = Operations::of(&history, 1);
        let time = Duration::from_secs(8);
        let whole = Candidate { seed: 1, nodes: 2, clients: 1, time, operations, ..Candidate::default() };
        let anomaly = Anomaly {
            name: String::new(),
            key: None,
            story: String::new(),
            events: vec![9, 10],
            circles: Vec::new(),
        };
        let parts = around(&whole, &Report::invalid("rule", "", vec![anomaly]), &history);
        assert_eq!(parts[0].faults, [Step::exact(Time::ZERO, pause)]);
        assert_eq!(
            (parts[0].times()[1], parts[0].time),
            (Time::from_millis(300), Duration::from_millis(601))
        );
        assert_eq!((parts[0].size(), parts[1].size(), parts.last()), ((1, 1), (2, 1), Some(&whole)));
    }
}
