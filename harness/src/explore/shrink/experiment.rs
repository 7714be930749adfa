//! The first candidate for an anomaly of a system that is its own model: its one experiment, which the
//! workload repeats many times.

use super::candidate::Candidate;
use crate::spec::{Operations, TestSpec, api, setup};
use checkers::Anomaly;
use checkers::own_model::{Outline, Request, Role};
use history::{Event, History, Op, Phase, Time};

/// Returns the part of the `whole` run that an anomaly needs; `None` if the test has another workload.
pub fn of(whole: &Candidate, spec: &TestSpec, anomaly: &Anomaly, history: &History) -> Option<Candidate> {
    let settle = api::settle(&api::of_test(spec, &setup::system(spec).ok()?)?).ok()?;
    let is_needed = |op: &Op<'_>| {
        anomaly.events.contains(&op.invoked)
            || Outline::of(op.call).is_some()
            || Request::of(op.call).is_some_and(|it| it.role == Role::Login)
    };
    let Operations { main, finale, .. } = Operations::select(history, whole.clients, is_needed);
    let operations = Operations { main: [main, finale].concat(), ..Operations::default() };
    let mut part = Candidate { operations, time: (5 * settle).max(api::TIMEOUT), ..whole.clone() };
    for call in &mut part.operations.main {
        call.time = Time::ZERO;
    }

    // The strikes that have hit it wait from the beginning.
    let begin = history.began(Phase::Main)?;
    let entries = anomaly.events.iter().map(|it| &history.entries()[*it]);
    let is_of_pair = |event: &Event| matches!(event, Event::Invoke { call, .. } if Request::of(call).is_some_and(|it| it.role == Role::Subject));
    let sent = entries.clone().find(|it| is_of_pair(&it.event)).map(|it| it.time);
    let mut hits = crate::spec::faults::strikes::of_hits(history).map(|(time, ..)| time);
    part.strikes.retain(|it| {
        hits.next().zip(sent).is_some_and(|(hit, sent)| (sent..sent + settle / 8).contains(&hit))
            && it.is_hold()
    });
    for strike in &mut part.strikes {
        (strike.from, strike.at.nth) = (std::time::Duration::ZERO, None);
    }

    // The faults of a comparison at rest come when the first reads are over. A race keeps the delays that
    // were in force.
    let faults = Vec::from_iter(
        entries.filter(|it| matches!(it.event, Event::Inject(_))).map(|it| Time::ZERO + it.time.since(begin)),
    );
    part.faults
        .retain(|step| faults.first().is_some_and(|it| step.at >= *it) && Some(&step.at) <= faults.last());
    for step in &mut part.faults {
        step.at = Time::ZERO + part.time + step.at.since(faults[0]);
    }
    // The workload requests the failures of its database itself.
    let is_interrupted =
        part.operations.main.iter().any(|it| Request::of(&it.call).is_some_and(|it| it.is_interrupted));
    if let Some(sent) = sent.filter(|_| !is_interrupted) {
        let until = Time::ZERO + sent.since(begin);
        part.faults = whole.clone().truncate_after(until).beginning_at(until).faults;
    }
    part.time =
        part.faults.last().map_or(part.time, |it| it.at.since(Time::ZERO).max(part.time)) + settle / 4;
    Some(part)
}
