//! The first candidate for an anomaly of a system that is its own model: its one experiment, which the
//! workload repeats many times.

use super::candidate::Candidate;
use crate::spec::{Operations, TestSpec, api, setup};
use checkers::Anomaly;
use checkers::own_model::{Outline, Request, Role};
use history::{Call, Event, History, Phase, Time};
use std::time::Duration;

/// Returns whether a call is a request with this role in its experiment.
fn has_role(call: &Call, role: Role) -> bool {
    Request::of(call).is_some_and(|request| request.role == role)
}

/// Returns the part of the `whole` run that an anomaly needs; `None` if the test has another workload.
pub fn of(whole: &Candidate, spec: &TestSpec, anomaly: &Anomaly, history: &History) -> Option<Candidate> {
    let settle = api::settle(&api::of_test(spec, &setup::system(spec).ok()?)?).ok()?;
    let Operations { main, finale, .. } = Operations::select(history, whole.clients, |op| {
        anomaly.events.contains(&op.invoked)
            || Outline::of(op.call).is_some()
            || has_role(op.call, Role::Login)
    });
    let operations = Operations { main: [main, finale].concat(), ..Operations::default() };
    let mut part = Candidate { operations, time: (5 * settle).max(api::TIMEOUT), ..whole.clone() };
    for call in &mut part.operations.main {
        call.time = Time::ZERO;
    }

    // The holds that have hit the pair of requests wait from the beginning.
    let begin = history.began(Phase::Main)?;
    let entries = anomaly.events.iter().map(|event| &history.entries()[*event]);
    let pair_sent = entries
        .clone()
        .find(|entry| matches!(&entry.event, Event::Invoke { call, .. } if has_role(call, Role::Subject)))
        .map(|entry| entry.time);
    // The hits are in the same order as the strikes.
    let mut hits = crate::spec::faults::strikes::of_hits(history).map(|(time, ..)| time);
    part.strikes.retain(|strike| {
        let (Some(hit), Some(sent)) = (hits.next(), pair_sent) else { return false };
        (sent..sent + settle / 8).contains(&hit) && strike.is_hold()
    });
    for strike in &mut part.strikes {
        strike.from = Duration::ZERO;
        strike.at.nth = None;
    }

    // The faults of a comparison at rest come when the first reads are over.
    let fault_times: Vec<_> = entries
        .filter(|entry| matches!(entry.event, Event::Inject(_)))
        .map(|entry| Time::ZERO + entry.time.since(begin))
        .collect();
    if let (Some(&first), Some(&last)) = (fault_times.first(), fault_times.last()) {
        part.faults.retain(|step| (first..=last).contains(&step.at));
        for step in &mut part.faults {
            step.at = Time::ZERO + part.time + step.at.since(first);
        }
    } else {
        part.faults.clear();
    }

    // A race keeps the delays that were in force. But the workload requests the failures of its database
    // itself.
    let mut requests = part.operations.main.iter().filter_map(|scheduled| Request::of(&scheduled.call));
    let is_interrupted = requests.any(|request| request.is_interrupted);
    if !is_interrupted && let Some(sent) = pair_sent {
        let until = Time::ZERO + sent.since(begin);
        part.faults = whole.clone().truncate_after(until).beginning_at(until).faults;
    }

    if let Some(last) = part.faults.last() {
        part.time = part.time.max(last.at.since(Time::ZERO));
    }
    part.time += settle / 4;
    Some(part)
}
