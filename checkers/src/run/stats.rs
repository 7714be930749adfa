//! Number of calls by kind and outcome.
//!
//! A kind of call that never succeeded was not tested, whatever the other checkers return. Jepsen's `stats`
//! returns invalid then, although its description says unknown; this one returns unknown.

use crate::explanation::hints;
use crate::{Budget, Checker, Report};
use history::{CallName, History, Outcome};
use std::collections::BTreeMap;

/// Counts calls by kind and outcome. Returns unknown if some kind of call never succeeded, and never invalid.
#[derive(Debug, Clone, Copy, Default)]
pub struct Stats;

#[derive(Default)]
struct Count {
    ok: usize,
    fail: usize,
    unknown: usize,
}

impl Checker for Stats {
    fn name(&self) -> &'static str {
        "stats"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut counts: BTreeMap<CallName, Count> = BTreeMap::new();
        for op in history.ops() {
            let count = counts.entry(CallName::of(op.call)).or_default();
            match op.outcome {
                Outcome::Ok(_) => count.ok += 1,
                Outcome::Fail(_) => count.fail += 1,
                Outcome::Unknown(_) => count.unknown += 1,
            }
        }

        let never = counts.iter().filter(|(_, count)| count.ok == 0).map(|(kind, _)| kind.to_string());
        let never: Vec<String> = never.collect();
        let calls: usize = counts.values().map(|count| count.ok + count.fail + count.unknown).sum();
        let mut report = if calls == 0 {
            Report::unknown(self.name(), hints::NO_CALLS)
        } else if never.is_empty() {
            Report::valid(self.name(), format!("{calls} calls, at least one success of every kind"))
        } else {
            let why = format!("no call succeeded of: {}; --model errors shows why", never.join(", "));
            Report::unknown(self.name(), why)
        };
        for (kind, Count { ok, fail, unknown }) in &counts {
            report = report.measure(&kind.to_string(), format!("{ok} ok, {fail} fail, {unknown} unknown"));
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::script::script;

    #[test]
    fn a_kind_of_call_that_never_succeeded_was_not_tested() {
        for (text, verdict, summary) in [
            ("", Verdict::Unknown, "the history contains no calls; record one with operations of clients"),
            ("A add 1 ok; A add 2 fail; A add 3 ?", Verdict::Valid, "3 calls"),
            ("A add 1 fail; A elements [1]; B deq ?", Verdict::Unknown, "no call succeeded of: add, dequeue"),
        ] {
            let report = Stats.report(&script(text));
            assert_eq!(report.verdict, verdict, "{text}: {}", report.summary);
            assert!(report.summary.contains(summary), "{text}: {}", report.summary);
        }
        let report = Stats.report(&script("A add 1 ok; A add 2 fail; A add 3 ?"));
        assert_eq!(report.measures, [("add".to_owned(), "1 ok, 1 fail, 1 unknown".to_owned())]);
    }
}
