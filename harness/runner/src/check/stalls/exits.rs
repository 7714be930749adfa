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

    // The checker of exits needs a history that has the late exits before its end.
    let mut longer = History::new();
    for entry in history.entries() {
        if entry.event == Event::Phase(Phase::Done) {
            break;
        }
        longer.push(entry.time, entry.event.clone()).ok()?;
    }
    let end = longer.len();
    for (time, exit) in exits {
        longer.push(time, exit).ok()?;
    }

    let mut report = UnexpectedExits.check(&longer, &Budget::default());
    report.anomalies.retain(|anomaly| anomaly.events.iter().all(|event| *event >= end));
    for anomaly in &mut report.anomalies {
        // Only the time at which the exit was noticed is known.
        anomaly.story = anomaly.story.replacen(" exited at ", " exited before ", 1);
        anomaly.events = vec![end];
    }
    match report.verdict {
        Verdict::Unknown => Some(Report::unknown(NAME, report.summary)),
        _ if report.anomalies.is_empty() => None,
        _ => Some(Report::invalid(NAME, "a node has exited after the repairs", report.anomalies)),
    }
}
