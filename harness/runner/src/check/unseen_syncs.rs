//! Does not blame a system for a power cut that may have discarded more than a real one does.
//!
//! That happens if Tribunal could not install the seccomp filter that brings sync(2) and syncfs(2) to the
//! disk of a node. A system that passes nevertheless has shown more than it promises, so it stays valid.

use checkers::{Anomaly, Report, Verdict};
use history::{Event, Evidence, History, Injection};

/// Makes each invalid report unknown, unless one of its anomalies has ended before the first such power cut.
pub fn withhold_blame(reports: &mut [Report], history: &History) {
    let Some(cut) = history.entries().iter().position(|entry| has_unseen_syncs(&entry.event)) else { return };
    let is_earlier = |anomaly: &Anomaly| anomaly.events.iter().max().is_some_and(|last| *last < cut);
    for report in reports {
        if report.verdict == Verdict::Invalid && !report.anomalies.iter().any(is_earlier) {
            report.verdict = Verdict::Unknown;
            report.summary += &format!(", but {}; test with --on sim", Evidence::of_unseen_syncs());
        }
    }
}

fn has_unseen_syncs(event: &Event) -> bool {
    let Event::Injected { result, .. } = event else { return false };
    matches!(&**result, Injection::Installed(evidence) if evidence.has_unseen_syncs())
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{FaultKind, NodeId, Time};
    use nemesis::Intent;

    /// Returns the verdict of an anomaly with these events, after a power cut whose result is the event 1.
    fn verdict(evidence: Evidence, events: &[usize]) -> Verdict {
        let fault = Box::new(Intent::new(FaultKind::Crash).record(vec![NodeId(1)]));
        let result = Box::new(Injection::Installed(evidence));
        let mut history = History::new();
        history.push(Time(0), Event::Inject(fault.clone())).unwrap();
        history.push(Time(1), Event::Injected { fault, result }).unwrap();

        let anomaly = Anomaly {
            name: "lost element".to_owned(),
            key: None,
            story: String::new(),
            events: events.to_vec(),
            circles: Vec::new(),
        };
        let mut reports = [Report::invalid("set", "1 × lost element", vec![anomaly])];
        withhold_blame(&mut reports, &history);
        reports[0].verdict
    }

    #[test]
    fn only_an_anomaly_after_a_power_cut_with_unseen_syncs_is_unknown() {
        let lost = || Evidence::from("data lost in log".to_owned());
        let unseen = || lost().and("; ", Evidence::of_unseen_syncs());
        assert_eq!(verdict(unseen(), &[0, 2]), Verdict::Unknown);
        assert_eq!(verdict(unseen(), &[]), Verdict::Unknown);
        assert_eq!(verdict(unseen(), &[0]), Verdict::Invalid);
        assert_eq!(verdict(lost(), &[0, 2]), Verdict::Invalid);
    }
}
