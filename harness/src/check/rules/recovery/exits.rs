//! Finds the nodes that exit during the last passes of a test suite, when the history has already ended. A
//! service often meets its broken connection only then.

use super::NAME;
use checkers::{Budget, Checker, Report, UnexpectedExits, Verdict};
use cluster::{Cluster, ClusterEvent};
use history::{Event, History, Phase};

/// Returns a report if a node has exited since the end of a history, and no fault explains that.
pub fn late_exits(history: &History, cluster: &mut dyn Cluster) -> Option<Report> {
    let mut exits = Vec::new();
    while let Ok(Some(event)) = cluster.next(cluster.now()) {
        if let ClusterEvent::Exited { node, how } = event {
            exits.push((cluster.now(), Event::Died { node, how }));
        }
    }
    if exits.is_empty() {
        return None;
    }

    let before = history.entries().iter().take_while(|it| it.event != Event::Phase(Phase::Done));
    let end = before.clone().count();
    let mut longer = History::new();
    for (time, event) in before.map(|it| (it.time, it.event.clone())).chain(exits) {
        longer.push(time, event).ok()?;
    }

    let mut report = UnexpectedExits.check(&longer, &Budget::default());
    report.anomalies.retain(|it| it.events.iter().all(|event| *event >= end));
    for anomaly in &mut report.anomalies {
        // Only the time at which it was noticed is known.
        (anomaly.story, anomaly.events) =
            (anomaly.story.replacen(" exited at ", " exited before ", 1), vec![end]);
    }
    match report.verdict {
        Verdict::Unknown => Some(Report::unknown(NAME, report.summary)),
        _ if report.anomalies.is_empty() => None,
        _ => Some(Report::invalid(NAME, "a node has exited after the repairs", report.anomalies)),
    }
}
