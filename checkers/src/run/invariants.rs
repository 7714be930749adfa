//! Invariants of a protocol, such as election safety.
//!
//! The simulator checks the state of all nodes after every step. A violation that it records proves a bug,
//! whether or not a client could notice it.

use crate::checker::SelectiveChecker;
use crate::{Anomaly, Budget, Checker, OnlineChecker, Report};
use history::{Event, History};

/// Reports an anomaly for every [`Event::Violated`]: a violation of a protocol's invariant that the simulator
/// recorded.
#[derive(Debug, Clone, Copy, Default)]
pub struct Invariants;

impl Checker for Invariants {
    fn name(&self) -> &'static str {
        "invariants"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut anomalies = Vec::new();
        for (index, entry) in history.entries().iter().enumerate() {
            let Event::Violated(violation) = &entry.event else { continue };
            let what = sentence(&violation.story);
            let explanation = format!("{}: {what} This violates {}.", entry.time, violation.source);
            anomalies.push(Anomaly::new(&violation.property, None, explanation, [index]));
        }
        match anomalies.first() {
            None => Report::valid(self.name(), "no invariant was violated"),
            Some(first) => Report::invalid(self.name(), format!("{} was violated", first.name), anomalies),
        }
    }

    fn online(&self) -> Option<Box<dyn OnlineChecker + '_>> {
        Some(Box::new(SelectiveChecker::new(self, |event| matches!(event, Event::Violated(_)))))
    }
}

/// Returns the text with one full stop at its end.
fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end().trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use history::{InvariantViolation, Phase, Time};

    #[test]
    fn a_violation_is_reported_with_its_source() {
        let mut history = History::new();
        history.push(Time(1), Event::Phase(Phase::Main)).unwrap();
        assert_eq!(Invariants.report(&history).verdict, Verdict::Valid);
        let violation = InvariantViolation {
            property: "election safety".to_owned(),
            source: "Raft §5.2".to_owned(),
            story: "n1 and n2 both lead term 3".to_owned(),
        };
        history.push(Time::from_secs(2), Event::Violated(Box::new(violation))).unwrap();
        let report = Invariants.report(&history);
        assert_eq!((report.verdict, report.anomalies.len()), (Verdict::Invalid, 1));
        let anomaly = &report.anomalies[0];
        assert_eq!(anomaly.story, "2.000s: n1 and n2 both lead term 3. This violates Raft §5.2.");
        assert_eq!(anomaly.events, [1]);
    }
}
