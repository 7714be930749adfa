//! Helpers shared by the tests of several checkers.

pub(crate) mod cases;
mod prefixes;
pub(crate) mod script;

use crate::catalog::Guess;
use crate::{Checker, Isolation, ListAppend, OnlineChecker, Report, RwRegister, Verdict};
use history::wording::joined;
use history::{Event, Evidence, FailReason, Fault, History, Injection, Outcome, Time};

/// Returns a history in the compact notation, for the message of a failed assertion.
pub(crate) fn shown(history: &History) -> String {
    joined(history.ops().map(|op| history::text::show(&op)), "; ")
}

/// Returns the names of the anomalies of a report, separated by commas.
pub(crate) fn anomaly_names(report: &Report) -> String {
    joined(report.anomalies.iter().map(|anomaly| &anomaly.name), ",")
}

/// Asserts the verdict on a [script](script::script), and the names of its anomalies.
#[track_caller]
pub(crate) fn assert_checked(checker: &dyn Checker, text: &str, verdict: Verdict, names: &str) {
    let report = checker.report(&script::script(text));
    assert_eq!((report.verdict, anomaly_names(&report).as_str()), (verdict, names), "{text}: {report}");
}

/// Returns whether a report shows no violation, and asserts that the check came to an end.
#[track_caller]
pub(crate) fn is_accepted(report: &Report) -> bool {
    // A history without a certain effect is unknown, but no violation.
    let vacuous = report.summary.starts_with("vacuous");
    assert!(vacuous || report.verdict != Verdict::Unknown, "{}", report.summary);
    vacuous || report.verdict == Verdict::Valid
}

pub(crate) fn measure<'r>(report: &'r Report, name: &str) -> Option<&'r str> {
    report.measures.iter().find(|(measure, _)| measure == name).map(|(_, value)| value.as_str())
}

/// Returns the checker of a level for transactions on lists, or else on registers.
pub(crate) fn txn_checker(level: Isolation, lists: bool) -> Box<dyn Checker> {
    if lists { Box::new(ListAppend::new(level)) } else { Box::new(RwRegister::new(level)) }
}

/// Returns the fields of each row of a table in `testscripts/`.
pub(crate) fn table_rows(table: &str) -> impl Iterator<Item = Vec<&str>> {
    let lines = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split(" | ").collect())
}

pub(crate) fn events_of(history: &History) -> Vec<Event> {
    history.entries().iter().map(|entry| entry.event.clone()).collect()
}

/// Returns the history of these events, each at its time in milliseconds.
pub(crate) fn at_millis(events: impl IntoIterator<Item = (u64, Event)>) -> History {
    let mut history = History::new();
    for (millis, event) in events {
        history.push(Time::from_millis(millis), event).unwrap();
    }
    history
}

/// Returns the history of these events, the first at time zero and each other `nanos` after the last.
pub(crate) fn spaced(nanos: u64, events: impl IntoIterator<Item = Event>) -> History {
    let mut history = History::new();
    for event in events {
        history.push(Time(nanos * history.len() as u64), event).unwrap();
    }
    history
}

/// Returns a copy of the history in which `edit` has changed each event, given its index.
pub(crate) fn edited(history: &History, mut edit: impl FnMut(usize, &mut Event)) -> History {
    let mut copy = History::new();
    for (index, entry) in history.entries().iter().enumerate() {
        let mut event = entry.event.clone();
        edit(index, &mut event);
        copy.push(entry.time, event).unwrap();
    }
    copy
}

/// Returns a copy of the history in which each failure has this reason.
pub(crate) fn failing_with(history: &History, reason: &str) -> History {
    edited(history, |_, event| {
        if let Event::Complete { outcome: Outcome::Fail(old), .. } = event {
            *old = FailReason::Other(reason.to_owned());
        }
    })
}

/// Returns the request of a fault, and its result.
pub(crate) fn fault_events(fault: Fault, result: Injection) -> [Event; 2] {
    let request = Event::Inject(Box::new(fault.clone()));
    [request, Event::Injected { fault: Box::new(fault), result: Box::new(result) }]
}

/// Returns the result of a fault that took effect.
pub(crate) fn installed() -> Injection {
    Injection::Installed(Evidence::from("seen".to_owned()))
}

/// Returns an online check that has observed all events of a history.
pub(crate) fn observed<'c>(checker: &'c dyn Checker, history: &History) -> Box<dyn OnlineChecker + 'c> {
    let mut online = crate::online(checker);
    for (index, entry) in history.entries().iter().enumerate() {
        online.observe(index, entry);
    }
    online
}

/// Returns the guess of the models of a history.
pub(crate) fn guessed(history: &History) -> Guess {
    let mut guess = Guess::default();
    for entry in history.entries() {
        guess.observe(&entry.event);
    }
    guess
}
