//! Runs the workload against counters in memory, whose server restarts right after the last writes.

use super::*;
use checkers::own_model::{Outline, WRITTEN_BEFORE};
use history::{Fault, FaultKind, Injection};

pub fn is_announcement(event: &Event) -> bool {
    let Event::Invoke { call, .. } = event else { return false };
    Outline::of(call).is_some_and(|outline| outline.last_spaces.is_some())
}

/// Returns the events of a kill and of its repair.
pub fn restart() -> Vec<Event> {
    let mut events = Vec::new();
    for fault in [Fault::Kill { nodes: NodeId::all(2) }, Fault::Repair { kind: FaultKind::Kill }] {
        let fault = Box::new(fault);
        let result = Box::new(Injection::Installed(String::new().into()));
        events.extend([Event::Inject(fault.clone()), Event::Injected { fault, result }]);
    }
    events
}

/// Returns the report of a server that stores a write only `lag` after its answer. Background work counts
/// each write again after 30 ms, unless a restart comes first. If the machine `slows_down` for the last
/// writes, that work overtakes their reads.
fn report(lag: Duration, mut slows_down: bool) -> Report {
    const BACKGROUND: Duration = Duration::from_millis(30);
    let time_limit = Duration::from_secs(1);
    let conditions = Conditions { time_limit, last_writes: Some(time_limit), ..Conditions::default() };
    let options = json!({"writes": ["POST /{{ space }}/add"], "reads": ["GET /{{ space }}"]});

    // The times of the writes of each space, and those at which their background work ends.
    let mut writes = BTreeMap::<String, [Vec<Time>; 2]>::new();
    let (report, _) = serve_under(conditions, options, 1, |requests, now| {
        let mut answers = Vec::new();
        for (request, _) in requests {
            // Only an outline has no request, and only the last one comes after the time limit.
            if request.sent.line.is_empty() && now > Time::ZERO + time_limit {
                slows_down = false;
                for [written, indexed] in writes.values_mut() {
                    written.retain(|time| *time + lag < now);
                    indexed.retain(|time| *time < now);
                }
            }
            let [written, indexed] = writes.entry(request.space.clone()).or_default();
            if request.sent.line.starts_with("POST") {
                written.push(now);
                indexed.push(now + BACKGROUND);
            } else if slows_down && now > Time::ZERO + time_limit {
                indexed.fill(Time::ZERO);
            }
            let indexed = indexed.iter().filter(|time| **time < now).count();
            let body = json!({"count": written.len(), "is_indexed": indexed == written.len()});
            answers.push(json!({"status": 200, "body": body.to_string()}));
        }
        answers
    });
    report
}

#[test]
fn a_write_that_is_lost_within_a_moment_is_found_but_unfinished_background_work_is_excused() {
    let sound = report(Duration::ZERO, false);
    assert_eq!(sound.verdict, Verdict::Valid, "{sound}");
    assert!(
        sound.measures.contains(&(WRITTEN_BEFORE.to_owned(), "kill: 2".to_owned())),
        "{:?}",
        sound.measures
    );

    let lossy = report(Duration::from_millis(1), false);
    let names: Vec<&str> = lossy.anomalies.iter().map(|anomaly| anomaly.name.as_str()).collect();
    assert_eq!(names, ["lost after acknowledgement in GET /{space} .count"], "{lossy}");
}

#[test]
fn background_work_is_excused_also_if_only_earlier_reads_have_come_before_it() {
    let sound = report(Duration::ZERO, true);
    assert_eq!(sound.verdict, Verdict::Valid, "{sound}");

    let lossy = report(Duration::from_millis(1), true);
    let names: Vec<&str> = lossy.anomalies.iter().map(|anomaly| anomaly.name.as_str()).collect();
    assert_eq!(names, ["lost after acknowledgement in GET /{space} .count"], "{lossy}");
}
