//! Runs several checkers on one history that is read event by event.
//!
//! Checkers with an online check get each event at once. All others share one copy of the history, and run at
//! the end. If that copy exceeds its memory limit, it is dropped and the checkers that need it return
//! `unknown`. A checker that panics returns `unknown` too, and does not affect the others.

use crate::checker::catch_panic;
use crate::checker::early_end::{self, Ending};
use crate::{Budget, Checker, OnlineChecker, Report};
use history::{Call, Event, History, IdInfo, MopResult, Outcome, Reply, TimedEvent};

/// Several checkers that read one history together, event by event, such as while a file is read. Those that
/// need the whole history share one copy of it.
pub struct CheckerSet<'c> {
    members: Vec<Member<'c>>,
    /// The shared copy of the history; `None` if every checker has an online check.
    whole: Option<SharedHistory>,
    /// The number of bytes that the shared copy may take.
    limit: usize,
    /// Tracks whether the run ended early.
    ending: Ending,
}

/// A checker of the set, with its state.
struct Member<'c> {
    checker: &'c dyn Checker,
    /// The online check, if the checker supports that.
    online: Option<Box<dyn OnlineChecker + 'c>>,
    /// Whether the online check ignores operations, which are most events of a history.
    ignores_operations: bool,
    /// The report if the checker panicked.
    failed: Option<Report>,
}

/// The shared copy of the history.
struct SharedHistory {
    history: History,
    bytes: usize,
    /// Why the copy is incomplete, if it is.
    incomplete_reason: Option<String>,
}

impl<'c> CheckerSet<'c> {
    /// Starts a check with each checker. `bytes` is the memory budget of all; the shared copy of the history,
    /// if one is needed, may take two thirds of it.
    pub fn new(checkers: &[&'c dyn Checker], bytes: usize) -> CheckerSet<'c> {
        let members: Vec<Member<'c>> = checkers.iter().copied().map(Member::start).collect();
        let needs_copy = members.iter().any(|member| member.online.is_none());
        let whole =
            needs_copy.then(|| SharedHistory { history: History::new(), bytes: 0, incomplete_reason: None });
        CheckerSet { members, whole, limit: bytes / 3 * 2, ending: Ending::default() }
    }

    /// Reserves memory for the copy of the history, if the number of its events is known in advance.
    pub fn reserve(&mut self, events: usize) {
        if let Some(whole) = &mut self.whole {
            whole.history.reserve(events.min(self.limit / size_of::<TimedEvent>()));
        }
    }

    /// Passes the next event to all checkers. `index` is its position in the history, from 0.
    pub fn observe(&mut self, index: usize, entry: TimedEvent) {
        self.ending.observe(&entry.event);
        let is_operation =
            matches!(entry.event, Event::Invoke { .. } | Event::Stamped { .. } | Event::Complete { .. });
        for member in self.members.iter_mut().filter(|member| member.failed.is_none()) {
            if let Some(online) = &mut member.online
                && !(is_operation && member.ignores_operations)
            {
                member.failed = catch_panic(member.checker, || online.observe(index, &entry)).err();
            }
        }
        if let Some(whole) = &mut self.whole {
            whole.observe(entry, self.limit);
        }
    }

    /// Sets what is known about the processes and values besides the events, as [`History::set_id_info`]
    /// does. The reader of a file knows that only after the last event. Checkers that do not need the whole
    /// history do not get it.
    pub fn set_id_info(&mut self, id_info: IdInfo) {
        if let Some(whole) = &mut self.whole {
            whole.history.set_id_info(id_info);
        }
    }

    /// Ends all checks within `budget`, from which the memory of the copy of the history is subtracted.
    /// Returns the reports in the order of the checkers, and that copy: `None` if no checker needed one, or
    /// if the history was too large or malformed.
    pub fn finish(self, budget: &Budget) -> (Vec<Report>, Option<History>) {
        let whole = self.whole;
        // The checkers cannot use the memory that the history takes.
        let kept = whole.as_ref().map_or(0, |whole| whole.bytes);
        let budget = budget.with_bytes(budget.bytes.saturating_sub(kept));
        let mut reports = Vec::with_capacity(self.members.len());
        for member in self.members {
            let checker = member.checker;
            let report = member.check(whole.as_ref(), &budget);
            reports.push(if self.ending.is_early() { early_end::proven(checker, report) } else { report });
        }
        (reports, whole.filter(|whole| whole.incomplete_reason.is_none()).map(|whole| whole.history))
    }
}

impl<'c> Member<'c> {
    fn start(checker: &'c dyn Checker) -> Member<'c> {
        let online = checker.online();
        let ignores_operations = online.as_ref().is_some_and(|online| online.ignores_operations());
        Member { checker, online, ignores_operations, failed: None }
    }

    fn check(self, whole: Option<&SharedHistory>, budget: &Budget) -> Report {
        let checker = self.checker;
        let checked = match (self.failed, self.online, whole) {
            (Some(report), ..) => return report,
            (None, Some(online), _) => catch_panic(checker, || online.finish(budget)),
            (None, None, Some(SharedHistory { incomplete_reason: Some(why), .. })) => {
                Ok(Report::unknown(checker.name(), why.clone()))
            }
            (None, None, Some(whole)) => catch_panic(checker, || checker.check(&whole.history, budget)),
            (None, None, None) => unreachable!("a checker without online support needs the whole history"),
        };
        checked.unwrap_or_else(|report| report)
    }
}

impl SharedHistory {
    fn observe(&mut self, entry: TimedEvent, limit: usize) {
        if self.incomplete_reason.is_some() {
            return;
        }
        self.bytes += weight(&entry.event);
        if self.bytes > limit {
            let events = self.history.len();
            let limit = limit >> 20;
            self.incomplete_reason = Some(format!(
                "the history is too large: {events} events fill the {limit} MiB that it may take, which is \
                 two thirds of the memory budget (--memory-budget)"
            ));
            self.history = History::new();
            self.bytes = 0;
        } else if let Err(malformed) = self.history.push(entry.time, entry.event) {
            self.incomplete_reason = Some(malformed.to_string());
        }
    }
}

/// Returns about how many bytes of memory an event takes in a [`History`].
pub fn weight(event: &Event) -> usize {
    let inside = match event {
        Event::Invoke { call: Call::Txn { mops }, .. } => size_of_val(&mops[..]),
        Event::Complete { outcome: Outcome::Ok(Reply::List(values)), .. } => size_of_val(&values[..]),
        Event::Complete { outcome: Outcome::Ok(Reply::Txn(results)), .. } => {
            let lists = results.iter().map(|result| {
                if let MopResult::List(values) = result { size_of_val(&values[..]) } else { 0 }
            });
            size_of_val(&results[..]) + lists.sum::<usize>()
        }
        _ => 0,
    };
    // The entry itself, and half of the record that links a call to its completion.
    size_of::<TimedEvent>() + 4 + inside
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FinalSet, Invariants, Linearizable, UnexpectedExits, Verdict};
    use history::{InvariantViolation, NodeId, Time, text};

    fn checked(script: &str, checkers: &[&dyn Checker], bytes: usize) -> Vec<Report> {
        let mut checkers = CheckerSet::new(checkers, bytes);
        let history = text::parse(script).unwrap();
        for (index, entry) in history.entries().iter().enumerate() {
            checkers.observe(index, entry.clone());
        }
        checkers.finish(&Budget::default().with_bytes(bytes)).0
    }

    #[test]
    fn each_checker_reports_the_same_as_alone() {
        let script = "A:w1[0,1]; B:rnil[2,3]";
        let checkers: [&dyn Checker; 2] = [&Linearizable::default(), &FinalSet];
        let history = text::parse(script).unwrap();
        let alone: Vec<_> = checkers.iter().map(|checker| checker.report(&history)).collect();
        let together = checked(script, &checkers, 1 << 20);
        assert_eq!(
            together.iter().map(|r| r.verdict).collect::<Vec<_>>(),
            [Verdict::Invalid, Verdict::Unknown],
            "the history has no operations on sets"
        );
        assert_eq!(together, alone);
    }

    #[test]
    fn a_checker_that_needs_few_events_reports_their_original_indexes() {
        let mut history = History::new();
        let violation = InvariantViolation {
            property: "election safety".to_owned(),
            source: "s".to_owned(),
            story: "t".to_owned(),
        };
        history.push(Time(1), text::parse("A:w1").unwrap().entries()[0].event.clone()).unwrap();
        history.push(Time(2), Event::Died { node: NodeId(1), how: "exit status 101".to_owned() }).unwrap();
        history.push(Time(3), Event::Violated(Box::new(violation))).unwrap();
        let each: [&dyn Checker; 2] = [&Invariants, &UnexpectedExits];
        let mut checkers = CheckerSet::new(&each, 1 << 20);
        for (index, entry) in history.entries().iter().enumerate() {
            checkers.observe(index, entry.clone());
        }
        assert!(checkers.whole.is_none());
        let alone = each.map(|checker| checker.report(&history));
        assert_eq!(alone.clone().map(|report| report.anomalies[0].events[0]), [2, 1]);
        assert_eq!(checkers.finish(&Budget::default()).0, alone);
    }

    #[test]
    fn a_history_that_does_not_fit_is_unknown() {
        let reports = checked("A:addx1; B:rx{}", &[&FinalSet], 300);
        assert_eq!(reports[0].verdict, Verdict::Unknown);
        assert!(reports[0].summary.contains("may take"), "{}", reports[0].summary);
    }

    /// Reports the memory budget that it is given.
    struct ReportsBudget;

    impl Checker for ReportsBudget {
        fn name(&self) -> &'static str {
            "reports-budget"
        }

        fn check(&self, _: &History, budget: &Budget) -> Report {
            Report::valid("reports-budget", budget.bytes.to_string())
        }
    }

    #[test]
    fn checkers_cannot_use_the_memory_that_the_history_takes() {
        let script = "A:w1[0,1]; B:r1[2,3]";
        let history = text::parse(script).unwrap();
        let taken: usize = history.entries().iter().map(|entry| weight(&entry.event)).sum();
        assert!(taken > 4 * size_of::<TimedEvent>());
        let reports = checked(script, &[&ReportsBudget], 4 * taken);
        assert_eq!(reports[0].summary, (3 * taken).to_string());
    }

    struct Panics;
    struct PanicsOnline;

    impl Checker for Panics {
        fn name(&self) -> &'static str {
            "panics"
        }

        fn check(&self, _: &History, _: &Budget) -> Report {
            panic!("planned panic")
        }

        fn online(&self) -> Option<Box<dyn OnlineChecker + '_>> {
            Some(Box::new(PanicsOnline))
        }
    }

    impl OnlineChecker for PanicsOnline {
        fn observe(&mut self, _: usize, _: &TimedEvent) {
            panic!("planned panic")
        }

        fn finish(self: Box<Self>, _: &Budget) -> Report {
            Report::valid("panics", "nothing")
        }
    }

    #[test]
    fn a_panicking_checker_does_not_affect_the_others() {
        let reports = checked("A:w1; B:r1", &[&Panics, &Linearizable::default()], 1 << 20);
        assert_eq!(reports[0].verdict, Verdict::Unknown);
        assert!(reports[0].summary.contains("planned panic"), "{}", reports[0].summary);
        assert_eq!(reports[1].verdict, Verdict::Valid);
    }
}
