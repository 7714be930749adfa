//! Short parts of a run around the violation of a rule of the user. Each run of an application takes seconds,
//! and Tribunal does not know which of its operations belong together. But what happened at the same time
//! probably does.

use super::candidate::Candidate;
use crate::spec::operations::Operations;
use checkers::{Anomaly, Report, fault_spans};
use history::{Event, History, Op, Phase, Time};
use nemesis::internal::Step;
use std::time::Duration;

/// The number of anomalies that are tried.
const ANOMALIES: usize = 2;
/// The largest number of operations that are kept before the first named one. They can decide which server a
/// balancer chooses.
const NEIGHBOURS: usize = 2;
/// How long the main phase goes on around the first and the last event.
const MARGIN: Duration = Duration::from_millis(300);
/// The same for work that the system does in the background.
const WIDE_MARGIN: Duration = Duration::from_secs(3);

/// Returns parts of the `whole` run that may suffice for the anomalies of a report, the smallest first.
pub fn around(whole: &Candidate, report: &Report, history: &History) -> Vec<Candidate> {
    let anomalies = || report.anomalies.iter().filter(|anomaly| !anomaly.events.is_empty()).take(ANOMALIES);
    let narrow = anomalies().flat_map(|it| (0..=NEIGHBOURS).map(move |count| (it, Some(count), MARGIN)));
    let wide = anomalies()
        .take(1)
        .flat_map(|it| [(it, Some(0), WIDE_MARGIN), (it, None, MARGIN), (it, None, WIDE_MARGIN)]);
    let mut parts: Vec<Candidate> =
        narrow.chain(wide).filter_map(|part| window(whole, history, part)).collect();
    parts.dedup();
    parts.push(whole.clone());
    parts
}

/// Returns what happened from `margin` before an anomaly to as long after it, moved to the beginning: the
/// faults, and the named operations with some of those before them, or else all.
fn window(
    whole: &Candidate,
    history: &History,
    part: (&Anomaly, Option<usize>, Duration),
) -> Option<Candidate> {
    let (anomaly, neighbours, margin) = part;
    let time = |event: usize| history.entries()[event].time;
    let begin = history.began(Phase::Main)?;
    let end = history.began(Phase::Heal).unwrap_or(Time::NEVER);
    let is_named = |op: &Op<'_>| anomaly.events.contains(&op.invoked);
    let first = history.ops().find(is_named).map_or(*anomaly.events.first()?, |op| op.invoked);
    let from = Time(time(first).0.saturating_sub(margin.as_nanos() as u64)).max(begin);
    let to = (time(*anomaly.events.last()?) + margin).min(end);
    let earlier: Vec<usize> = history.ops().map(|op| op.invoked).take_while(|event| *event < first).collect();
    let earlier = &earlier[earlier.len().saturating_sub(neighbours.unwrap_or(0))..];
    let is_kept = |op: &Op<'_>| match neighbours {
        Some(_) => is_named(op) || earlier.contains(&op.invoked),
        None => is_named(op) || (from..to).contains(&time(op.invoked)),
    };
    let mut operations = Operations::select(history, whole.clients, is_kept);
    for call in operations.main.iter_mut() {
        call.time = Time(call.time.0.saturating_sub(from.0 - begin.0));
    }
    let spans = fault_spans(history).into_iter().filter(|span| {
        !span.is_skipped()
            && time(span.requested_at) < to
            && span.ended.is_none_or(|(repair, _)| time(repair) > from)
    });
    let mut events: Vec<usize> =
        spans.flat_map(|it| [Some(it.requested_at), it.ended.map(|(repair, _)| repair)]).flatten().collect();
    events.sort_unstable();
    events.dedup();
    let step = |event: usize| match &history.entries()[event].event {
        Event::Inject(fault) if time(event) < to => {
            Some(Step::exact(Time::ZERO + time(event).since(from), (**fault).clone().into()))
        }
        _ => None,
    };
    let faults = events.into_iter().filter_map(step).collect();
    let time = Duration::from_millis(to.since(from).as_millis() as u64);
    if time.is_zero() {
        return None;
    }
    Some(Candidate { operations, faults, time, ..whole.clone() })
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
            let result = Box::new(Injection::Installed(Evidence(String::new())));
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
        assert_eq!(parts[0].faults, [Step::exact(Time::ZERO, pause.into())]);
        assert_eq!(
            (parts[0].times()[1], parts[0].time),
            (Time::from_millis(300), Duration::from_millis(601))
        );
        assert_eq!((parts[0].size(), parts[1].size(), parts.last()), ((1, 1), (2, 1), Some(&whole)));
    }
}
