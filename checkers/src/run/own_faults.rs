//! Checks that each custom fault, one that a user has defined, was installed at least once.
//! [`Coverage`](crate::Coverage) counts only kinds of faults, so it cannot distinguish custom faults by name.

use crate::faults::fault_spans;
use crate::{Budget, Checker, Report};
use history::History;

/// Returns valid if each custom fault with one of these names was installed, and unknown otherwise.
#[derive(Debug, Clone)]
pub struct OwnFaultCoverage(pub Vec<String>);

impl Checker for OwnFaultCoverage {
    fn name(&self) -> &'static str {
        "own-faults"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let spans = fault_spans(history);
        let mut counts = Vec::new();
        for name in &self.0 {
            let attempts = spans.iter().filter(|span| span.fault.kind().name() == name);
            let installed = attempts.clone().filter(|span| span.is_installed()).count();
            if installed == 0 {
                let why = match attempts.rev().find_map(|span| span.result) {
                    Some((_, last_result)) => last_result.to_string(),
                    None => "it was never attempted, or did not end; raise --time-limit".to_owned(),
                };
                let summary = format!("{name} was planned, but never confirmed to be in force ({why})");
                return Report::unknown(self.name(), summary);
            }
            counts.push(format!("{name} {installed}"));
        }
        Report::valid(self.name(), format!("installed: {}", counts.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::installed;
    use history::{Event, Fault, Injection, NodeId, Time};

    #[test]
    fn each_fault_must_be_installed_and_a_skipped_one_does_not_end_an_equal_one() {
        let fault = || Box::new(Fault::custom("restore", vec![NodeId(1)]));
        let result = |result| Event::Injected { fault: fault(), result: Box::new(result) };
        let mut history = History::new();
        let skipped = result(Injection::Skipped("busy".to_owned()));
        let verdict = |history: &History, name: &str| {
            OwnFaultCoverage(vec![name.to_owned()])
                .check(history, &Budget::new(std::time::Duration::MAX, 0))
                .verdict
        };
        for (event, at) in [Event::Inject(fault()), Event::Inject(fault()), skipped].into_iter().zip(0..) {
            history.push(Time(at), event).unwrap();
        }
        assert_eq!(verdict(&history, "restore"), Verdict::Unknown);
        history.push(Time(3), result(installed())).unwrap();
        assert_eq!(
            [verdict(&history, "restore"), verdict(&history, "compact")],
            [Verdict::Valid, Verdict::Unknown]
        );
        assert_eq!(fault_spans(&history).iter().find(|span| span.is_installed()).unwrap().requested_at, 0);
    }
}
