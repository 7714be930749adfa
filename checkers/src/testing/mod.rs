//! Helpers shared by the tests of several checkers.

pub(crate) mod cases;
mod prefixes;
pub(crate) mod script;

use crate::catalog::Guess;
use crate::{Checker, OnlineChecker, Report};
use history::wording::joined;
use history::{Evidence, History, Injection};

/// Returns a history in the compact notation, for the message of a failed assertion.
pub(crate) fn shown(history: &History) -> String {
    joined(history.ops().map(|op| history::text::show(&op)), "; ")
}

/// Returns the names of the anomalies of a report, separated by commas.
pub(crate) fn anomaly_names(report: &Report) -> String {
    joined(report.anomalies.iter().map(|anomaly| &anomaly.name), ",")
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
