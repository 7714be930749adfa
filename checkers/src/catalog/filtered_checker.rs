//! Passes to a checker only the operations of its model, in a history about several kinds of objects.
//!
//! For example, if a history has both register and queue operations, the register checker must not get the
//! enqueues. A read that may belong to several kinds of objects is passed to no checker, and turns a valid
//! verdict into an unknown one.

use crate::catalog::CallFilter;
use crate::{Budget, Checker, OnlineChecker, Report, Verdict, weight};
use history::{Event, History, ProcessId, TimedEvent};
use rustc_hash::FxHashSet;

/// A checker that gets only some of the operations. Events of the others are replaced by [`Event::LeftOut`].
pub(crate) struct FilteredChecker {
    checker: Box<dyn Checker>,
    calls: CallFilter,
}

/// Selects the events that belong to the checker.
struct EventFilter {
    calls: CallFilter,
    /// The processes with an open call that belongs to another checker.
    foreign: FxHashSet<ProcessId>,
    /// The number of reads that no checker gets.
    dropped: usize,
}

impl FilteredChecker {
    pub fn new(checker: Box<dyn Checker>, calls: CallFilter) -> FilteredChecker {
        FilteredChecker { checker, calls }
    }

    fn filter(&self) -> EventFilter {
        EventFilter { calls: self.calls.clone(), foreign: FxHashSet::default(), dropped: 0 }
    }
}

impl EventFilter {
    /// Returns the event, or [`Event::LeftOut`] in its place if it belongs to another checker.
    fn pass(&mut self, entry: &TimedEvent) -> TimedEvent {
        let is_included = match &entry.event {
            Event::Invoke { process, call, .. } => {
                let is_included = self.calls.includes(call);
                if !is_included {
                    self.foreign.insert(*process);
                    if self.calls.drops(call) {
                        self.dropped += 1;
                    }
                }
                is_included
            }
            Event::Stamped { process, .. } => !self.foreign.contains(process),
            Event::Complete { process, .. } => !self.foreign.remove(process),
            _ => true,
        };
        if is_included { entry.clone() } else { TimedEvent { time: entry.time, event: Event::LeftOut } }
    }

    /// Makes a valid report unknown if reads were left out, because they may show an anomaly.
    fn qualify(&self, mut report: Report) -> Report {
        if self.dropped > 0 && report.verdict == Verdict::Valid {
            report.verdict = Verdict::Unknown;
            report.summary += &format!(
                "; not checked: {} reads that may be of another kind of object; check each kind in a file of its own",
                self.dropped
            );
        }
        report
    }
}

impl Checker for FilteredChecker {
    fn name(&self) -> &'static str {
        self.checker.name()
    }

    fn check(&self, history: &History, budget: &Budget) -> Report {
        let mut filter = self.filter();
        let mut filtered = History::new();
        let mut bytes = 0;
        for entry in history.entries() {
            let entry = filter.pass(entry);
            bytes += weight(&entry.event);
            if let Err(malformed) = filtered.push(entry.time, entry.event) {
                return Report::unknown(self.name(), malformed.to_string());
            }
        }
        filtered.set_id_info(history.id_info().clone());
        // The checker cannot use the memory that the copy takes.
        let budget = budget.with_bytes(budget.bytes.saturating_sub(bytes));
        filter.qualify(self.checker.check(&filtered, &budget))
    }

    fn supports_online(&self) -> bool {
        self.checker.supports_online()
    }

    fn is_final(&self, anomaly: &str) -> bool {
        self.checker.is_final(anomaly)
    }

    fn online(&self) -> Option<Box<dyn OnlineChecker + '_>> {
        let online = self.checker.online()?;
        Some(Box::new(FilteredOnline { online, filter: self.filter() }))
    }
}

struct FilteredOnline<'c> {
    online: Box<dyn OnlineChecker + 'c>,
    filter: EventFilter,
}

impl OnlineChecker for FilteredOnline<'_> {
    fn observe(&mut self, index: usize, entry: &TimedEvent) {
        self.online.observe(index, &self.filter.pass(entry));
    }

    fn violation(&mut self, budget: &Budget) -> Option<String> {
        self.online.violation(budget)
    }

    fn finish(self: Box<Self>, budget: &Budget) -> Report {
        self.filter.qualify(self.online.finish(budget))
    }
}

#[cfg(test)]
mod tests {
    use crate::catalog::lookup;
    use crate::testing::{guessed, observed};
    use crate::{Budget, Report, Verdict};
    use history::{History, text};

    /// Checks the history with the checker of each model, at once and event by event, and returns the
    /// reports.
    fn checked(history: &History) -> Vec<(&'static str, Report)> {
        let guess = guessed(history);
        let checked = |model: &'static str| {
            let checker = guess.only(model, lookup(model).unwrap().checker(None, true).unwrap());
            let report = checker.report(history);
            assert_eq!(observed(&*checker, history).finish(&Budget::default()), report, "{model}");
            (model, report)
        };
        guess.models().into_iter().map(checked).collect()
    }

    #[test]
    fn each_checker_gets_its_own_operations_with_their_original_indexes() {
        use Verdict::{Invalid, Unknown, Valid};
        for (script, verdicts) in [
            ("A:w3; B:rnil; A:enq1; B:deq1; B:deq∅", vec![("queue", Valid), ("register", Invalid)]),
            ("A:w3; B:r3; A:enq1; B:deq∅", vec![("queue", Invalid), ("register", Valid)]),
            ("A:w1; A:rk0 1; A:add5; A:rk0{5}", vec![("set", Valid), ("register", Valid)]),
            ("A:w1; A:rk0 1; A:add5; A:rk0{}", vec![("set", Invalid), ("register", Valid)]),
            ("A:acq; B:acq; A:idk0 7; A:idk0 8", vec![("lock", Invalid), ("unique-ids", Valid)]),
            (
                "A:[ax1]; A:[rx1 ay1]; A:[wz1]; A:[rz1 wz2]",
                vec![("rw-register", Valid), ("list-append", Valid)],
            ),
            (
                "A:[wx1]; A:[rxnil wx2]; A:inck5 1; A:countk5 1",
                vec![("rw-register", Invalid), ("counter", Valid)],
            ),
            ("A:balances{x:5}; A:leader n1@1; A:leader n2@1", vec![("bank", Valid), ("election", Invalid)]),
            // The read may be of a list or of a set, so neither checker gets it.
            ("A:appk0 1; A:addk1 2; A:rk0{1}; A:rk1{2}", vec![("list", Unknown), ("set-full", Unknown)]),
            ("A:[ax1]; A:[wz1]; A:[rznil]", vec![("rw-register", Unknown), ("list-append", Unknown)]),
        ] {
            let history = text::parse(script).unwrap_or_else(|error| panic!("{script}: {error}"));
            let reports = checked(&history);
            let found: Vec<_> = reports.iter().map(|(model, report)| (*model, report.verdict)).collect();
            assert_eq!(found, verdicts, "{script}: {reports:?}");
        }
        let history = text::parse("A:enq1; A:w3; A:deq1; A:deq∅; B:rnil").unwrap();
        let reports = checked(&history);
        assert_eq!(reports[1].1.anomalies[0].events, [2, 3, 8, 9], "as in the whole history");
    }
}
