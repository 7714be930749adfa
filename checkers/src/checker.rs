//! The traits for checkers, and functions that run several of them.
//!
//! A [`Checker`] gets a whole history and returns a [`Report`] with the verdict valid, invalid or unknown. An
//! [`OnlineChecker`] gets the events one by one, so it can stop a run at the first violation and need not
//! keep the history. An anomaly is *final* if no later event can explain it; only final anomalies stop a run.

pub(crate) mod early_end;

use crate::{Budget, Report, Verdict};
use history::{Event, History, Malformed, TimedEvent};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A checker: it decides whether a history, the recorded operations and faults of a run, satisfies one
/// consistency model or other guarantee.
pub trait Checker: Send + Sync {
    /// Returns the checker's name in reports, such as `linearizable`.
    fn name(&self) -> &'static str;

    /// Checks a history and returns the verdict with its reasons. Must not panic on a well-formed history.
    /// Must return soon after `budget` is used up, with the verdict unknown.
    fn check(&self, history: &History, budget: &Budget) -> Report;

    /// Checks a history within a minute and 2 GiB of memory, and returns the verdict with its reasons.
    fn report(&self, history: &History) -> Report {
        self.check(history, &Budget::default())
    }

    /// Returns whether the checker can find violations before a run is over, so that the run can be stopped
    /// early. If so, an anomaly that [`Checker::is_final`] accepts remains a violation whatever events
    /// follow, as long as they meet the preconditions of the checker, such as unique values.
    fn supports_online(&self) -> bool {
        false
    }

    /// Returns whether an anomaly of this name, such as `lost element`, remains a violation whatever events
    /// follow; false if a later event may explain it. Only used if [`Checker::supports_online`] returns true.
    /// In a run that ended early, [`check_all`] reports the other anomalies as unknown.
    fn is_final(&self, _anomaly: &str) -> bool {
        true
    }

    /// Starts a check that reads the history event by event and keeps only what it needs. Returns `None` if
    /// this checker needs the whole history; [`online`] works with every checker.
    fn online(&self) -> Option<Box<dyn OnlineChecker + '_>> {
        None
    }
}

/// A check in progress that receives a history event by event, during a run or while a file is read. What it
/// keeps may be much smaller than the history.
pub trait OnlineChecker {
    /// Processes the next event. `index` is its position in the history, from 0. Events must come in order
    /// and without gaps, from a well-formed history (see [`History::push`]).
    fn observe(&mut self, index: usize, entry: &TimedEvent);

    /// Returns whether the check ignores all operations, so that their events need not be passed to it.
    fn ignores_operations(&self) -> bool {
        false
    }

    /// Returns a one-line reason if the events so far are a violation whatever events follow, or `None` if no
    /// such violation is known (see [`Checker::supports_online`]). May take as long as a full check of those
    /// events.
    fn violation(&mut self, _: &Budget) -> Option<String> {
        None
    }

    /// Ends the check, and returns the verdict on all events received with its reasons.
    fn finish(self: Box<Self>, budget: &Budget) -> Report;
}

/// Starts a check that reads the history event by event, with any checker. If `Checker::online` returns
/// `None`, the history is collected and checked at the end. The check does not get the
/// [`IdInfo`](history::IdInfo) of a file: read the files of other tools with a
/// [`CheckerSet`](crate::CheckerSet).
pub fn online<'c>(checker: &'c dyn Checker) -> Box<dyn OnlineChecker + 'c> {
    checker
        .online()
        .unwrap_or_else(|| Box::new(BufferedChecker { checker, history: History::new(), malformed: None }))
}

/// An online check for a checker that needs the whole history: it collects the events and checks them at the
/// end.
struct BufferedChecker<'c> {
    checker: &'c dyn Checker,
    history: History,
    /// Why an event does not fit into the history, if one did not. Later events are ignored.
    malformed: Option<Malformed>,
}

impl OnlineChecker for BufferedChecker<'_> {
    fn observe(&mut self, _: usize, entry: &TimedEvent) {
        if self.malformed.is_none() {
            self.malformed = self.history.push(entry.time, entry.event.clone()).err();
        }
    }

    fn violation(&mut self, budget: &Budget) -> Option<String> {
        if !self.checker.supports_online() || self.malformed.is_some() {
            return None;
        }
        violation(self.checker, self.checker.check(&self.history, budget))
    }

    fn finish(self: Box<Self>, budget: &Budget) -> Report {
        match &self.malformed {
            Some(malformed) => Report::unknown(self.checker.name(), malformed.to_string()),
            None => self.checker.check(&self.history, budget),
        }
    }
}

/// Returns one line with the names of the checker and of the first anomaly in its report that remains a
/// violation whatever events follow. Returns `None` if there is no such anomaly.
pub(crate) fn violation(checker: &dyn Checker, report: Report) -> Option<String> {
    if !checker.supports_online() || report.verdict != Verdict::Invalid {
        return None;
    }
    let anomaly = report.anomalies.iter().find(|anomaly| checker.is_final(&anomaly.name))?;
    let key = anomaly.key.map(|key| format!(" on {key}")).unwrap_or_default();
    Some(format!("{}: {}{key}", checker.name(), anomaly.name))
}

/// An online check for a checker that needs only some events: the others are dropped.
pub(crate) struct SelectiveChecker<'c> {
    checker: &'c dyn Checker,
    is_relevant: fn(&Event) -> bool,
    history: History,
    /// The index in the whole history of each event that was kept.
    indexes: Vec<usize>,
}

impl<'c> SelectiveChecker<'c> {
    /// Creates an online check for a checker that uses no operations. It keeps only the events for which
    /// `matters` returns true. `matters` must return false for the invocations, timestamps and completions of
    /// calls.
    pub fn new(checker: &'c dyn Checker, matters: fn(&Event) -> bool) -> SelectiveChecker<'c> {
        SelectiveChecker { checker, is_relevant: matters, history: History::new(), indexes: Vec::new() }
    }
}

impl OnlineChecker for SelectiveChecker<'_> {
    fn observe(&mut self, index: usize, entry: &TimedEvent) {
        if (self.is_relevant)(&entry.event) && self.history.push(entry.time, entry.event.clone()).is_ok() {
            self.indexes.push(index);
        }
    }

    fn ignores_operations(&self) -> bool {
        true
    }

    fn finish(self: Box<Self>, budget: &Budget) -> Report {
        let mut report = self.checker.check(&self.history, budget);
        for event in report.anomalies.iter_mut().flat_map(|anomaly| &mut anomaly.events) {
            *event = self.indexes[*event];
        }
        report
    }
}

/// Runs one checker after the other on the history, and returns their reports in the same order. All share
/// the deadline of `budget`, but each may use all of its memory. If a checker panics, its report is `unknown`
/// and contains the panic message. If the history is that of a run that ended early, anomalies that its rest
/// might have cleared make a report `unknown`.
pub fn check_all(checkers: &[&dyn Checker], history: &History, budget: &Budget) -> Vec<Report> {
    let is_early = early_end::ended_early(history);
    let mut reports = Vec::with_capacity(checkers.len());
    for &checker in checkers {
        let report = catch_panic(checker, || checker.check(history, budget)).unwrap_or_else(|report| report);
        reports.push(if is_early { early_end::proven(checker, report) } else { report });
    }
    reports
}

/// Returns the result of `check`, or a report of verdict `unknown` if the checker panics.
pub(crate) fn catch_panic<T>(checker: &dyn Checker, check: impl FnOnce() -> T) -> Result<T, Report> {
    catch_unwind(AssertUnwindSafe(check)).map_err(|panic| {
        let why = panic.downcast_ref::<String>().map(String::as_str);
        let why = why.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        Report::unknown(checker.name(), format!("the checker panicked: {why}; please report this bug"))
    })
}
