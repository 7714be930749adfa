//! Calls checkers that implement the methods of version 0.1, and gives all other checkers these methods.

#![allow(deprecated, missing_docs)]

use super::{Checker, OnlineChecker};
use crate::{Budget, Report};
use history::TimedEvent;

#[deprecated(note = "renamed to OnlineChecker")]
pub trait Case {
    /// The old name of [`OnlineChecker::observe`].
    fn hear(&mut self, index: usize, entry: &TimedEvent);

    /// The old name of [`OnlineChecker::violation`].
    fn objection(&mut self, _: &Budget) -> Option<String> {
        None
    }

    /// The old name of [`OnlineChecker::finish`].
    fn close(self: Box<Self>, budget: &Budget) -> Report;
}

/// Returns an online check under its old interface.
pub(crate) fn case<'c>(online: Box<dyn OnlineChecker + 'c>) -> Box<dyn Case + 'c> {
    Box::new(Online(online))
}

/// Starts an online check, also with a checker that implements only the old method.
pub(crate) fn start<'c>(checker: &'c dyn Checker) -> Option<Box<dyn OnlineChecker + 'c>> {
    checker.online().or_else(|| Some(Box::new(OldCase(checker.open()?))))
}

/// Returns [`Checker::supports_online`], also of a checker that implements only the old method.
pub(crate) fn supports_online(checker: &dyn Checker) -> bool {
    checker.supports_online() || checker.stands()
}

/// Returns [`Checker::is_final`], also of a checker that implements only the old method.
pub(crate) fn is_final(checker: &dyn Checker, anomaly: &str) -> bool {
    checker.is_final(anomaly) && checker.stands_by(anomaly)
}

/// Adapts a check with the old interface [`Case`] to [`OnlineChecker`].
struct OldCase<'c>(Box<dyn Case + 'c>);

impl OnlineChecker for OldCase<'_> {
    fn observe(&mut self, index: usize, entry: &TimedEvent) {
        self.0.hear(index, entry);
    }

    fn violation(&mut self, budget: &Budget) -> Option<String> {
        self.0.objection(budget)
    }

    fn finish(self: Box<Self>, budget: &Budget) -> Report {
        self.0.close(budget)
    }
}

/// Adapts an [`OnlineChecker`] to the old interface [`Case`].
struct Online<'c>(Box<dyn OnlineChecker + 'c>);

impl Case for Online<'_> {
    fn hear(&mut self, index: usize, entry: &TimedEvent) {
        self.0.observe(index, entry);
    }

    fn objection(&mut self, budget: &Budget) -> Option<String> {
        self.0.violation(budget)
    }

    fn close(self: Box<Self>, budget: &Budget) -> Report {
        self.0.finish(budget)
    }
}
