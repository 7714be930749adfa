//! Builds the first candidate for shrinking an anomaly of a workload for any API.
//!
//! Such a workload has no model: it compares the system with itself, in many small experiments. An anomaly
//! comes from a single experiment. So the candidate keeps only the requests of that experiment, the logins
//! and the outlines (`Outline`), with the faults and holds that affected the experiment.
//!
//! A strike is a fault at a point in a program, and a hold is a strike that pauses one thread. `settle` is
//! the time that the system is given to come to rest.

use super::candidate::Candidate;
use checkers::Anomaly;
use checkers::own_model::{Outline, Request, Role};
use history::{Call, Event, History, Phase, Time};
use runner::spec::{Operations, TestSpec, api, setup};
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

    // Keep only the holds that hit shortly after the racing pair of requests was sent. The requests now start
    // at time zero, so these holds are armed from the beginning.
    let begin = history.began(Phase::Main)?;
    let entries = anomaly.events.iter().map(|event| &history.entries()[*event]);
    let pair_sent = entries
        .clone()
        .find(|entry| matches!(&entry.event, Event::Invoke { call, .. } if has_role(call, Role::Subject)))
        .map(|entry| entry.time);
    // The hits are in the same order as the strikes.
    let mut hits = runner::spec::faults::strikes::of_hits(history).map(|(time, ..)| time);
    part.strikes.retain(|strike| {
        let (Some(hit), Some(sent)) = (hits.next(), pair_sent) else { return false };
        (sent..sent + settle / 8).contains(&hit) && strike.is_hold()
    });
    for strike in &mut part.strikes {
        strike.from = Duration::ZERO;
        strike.at.nth = None;
    }

    // Keep the faults that the anomaly names. They belong to a comparison of the system at rest, so they are
    // moved to the time when the first reads are over.
    let fault_times: Vec<_> = entries
        .filter(|entry| matches!(entry.event, Event::Inject(_)))
        .map(|entry| Time::ZERO + entry.time.since(begin))
        .collect();
    if let (Some(&first), Some(&last)) = (fault_times.first(), fault_times.last()) {
        // A fault that has waited for an event, such as the last writes, has its step before that event.
        let waiting = part.faults.iter().rfind(|step| step.at <= first).filter(|step| step.when.is_some());
        let first = waiting.map_or(first, |step| step.at);
        part.faults.retain(|step| (first..=last).contains(&step.at));
        for step in &mut part.faults {
            step.at = Time::ZERO + part.time + step.at.since(first);
        }
    } else {
        part.faults.clear();
    }

    // A race keeps the faults, such as delays, that were in force when its requests were sent. An interrupted
    // request does not need them: the workload itself requests the failure of the database.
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
