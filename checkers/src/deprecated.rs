//! The names of version 0.1, for programs that use them.

#![allow(deprecated, missing_docs, non_upper_case_globals, non_snake_case)]

use crate::checker::old_methods::case;
use crate::{
    Budget, Checker, CheckerSet, CounterBounds, CycleStep, FastPath, FinalSet, Interpretation, Report,
    TotalQueue, UnexpectedExits, Violation,
};
use history::{Event, History, TimedEvent, Value};

#[deprecated(note = "renamed to Violation")]
pub type Flaw = Violation;
#[deprecated(note = "renamed to CheckerSet")]
pub type Panel<'c> = CheckerSet<'c>;
#[deprecated(note = "renamed to CounterBounds")]
pub type Counter = CounterBounds;
#[deprecated(note = "renamed to CounterBounds")]
pub const Counter: CounterBounds = CounterBounds;
#[deprecated(note = "renamed to FinalSet")]
pub type Set = FinalSet;
#[deprecated(note = "renamed to FinalSet")]
pub const Set: FinalSet = FinalSet;
#[deprecated(note = "renamed to TotalQueue")]
pub type Queue = TotalQueue;
#[deprecated(note = "renamed to UnexpectedExits")]
pub type Deaths = UnexpectedExits;
#[deprecated(note = "renamed to UnexpectedExits")]
pub const Deaths: UnexpectedExits = UnexpectedExits;
#[deprecated(note = "renamed to CycleStep")]
pub type Link = CycleStep;

pub use crate::checker::old_methods::Case;

// Enums are exported again instead of being aliased, so that `use Quick::Unsure` works.
pub use crate::{FastPath as Quick, Interpretation as Meaning};

/// The modules for each kind of object, under their path of version 0.1.
#[deprecated(note = "moved to tribunal_checkers::objects")]
pub mod models {
    pub use crate::objects::register::fenced as guarded;
    pub use crate::objects::{counter, list, many, queue, register, set, text};

    pub mod lock {
        pub use crate::objects::lock::*;

        #[deprecated(note = "renamed to LockState")]
        pub type Held = LockState;
    }

    pub use lock::reentrant;
}

impl<A> Interpretation<A> {
    #[deprecated(note = "renamed to Interpretation::Impossible")]
    pub fn Absurd(violation: Violation) -> Interpretation<A> {
        Interpretation::Impossible(violation)
    }

    #[deprecated(note = "renamed to Interpretation::Unsupported")]
    pub const Misfit: Interpretation<A> = Interpretation::Unsupported;
}

impl FastPath {
    #[deprecated(note = "renamed to FastPath::Valid")]
    pub fn Fine(algorithm: &'static str) -> FastPath {
        FastPath::Valid(algorithm)
    }

    #[deprecated(note = "renamed to FastPath::Invalid")]
    pub fn Wrong(algorithm: &'static str, violation: Violation) -> FastPath {
        FastPath::Invalid(algorithm, violation)
    }

    #[deprecated(note = "renamed to FastPath::Undecided")]
    pub const Unsure: FastPath = FastPath::Undecided;
}

#[deprecated(note = "renamed to online")]
pub fn open<'c>(checker: &'c dyn Checker) -> Box<dyn Case + 'c> {
    case(crate::online(checker))
}

#[deprecated(note = "renamed to check_all")]
pub fn judge(checkers: &[&dyn Checker], history: &History, budget: &Budget) -> Vec<Report> {
    crate::check_all(checkers, history, budget)
}

impl CheckerSet<'_> {
    #[deprecated(note = "renamed to CheckerSet::reserve")]
    pub fn expect(&mut self, events: usize) {
        self.reserve(events);
    }

    #[deprecated(note = "renamed to CheckerSet::observe")]
    pub fn hear(&mut self, index: usize, entry: TimedEvent) {
        self.observe(index, entry);
    }

    #[deprecated(note = "renamed to CheckerSet::finish")]
    pub fn close(self, budget: &Budget) -> (Vec<Report>, Option<History>) {
        self.finish(budget)
    }
}

impl Violation {
    #[must_use]
    #[deprecated(note = "renamed to Violation::with_text")]
    pub fn say(self, words: impl Into<String>) -> Violation {
        self.with_text(words)
    }
}

impl crate::objects::register::Action {
    #[deprecated(note = "renamed to Action::written_value")]
    pub fn left(self) -> Option<Value> {
        self.written_value()
    }
}

impl crate::synthetic::objects::Kind {
    #[deprecated(note = "renamed to Kind::GrowOnlySet")]
    pub const Grown: Self = Self::GrowOnlySet;
    #[deprecated(note = "renamed to Kind::PriorityQueue")]
    pub const Largest: Self = Self::PriorityQueue;
    #[deprecated(note = "renamed to Kind::SignedCounter")]
    pub const Sum: Self = Self::SignedCounter;
}

impl crate::catalog::Guess {
    #[deprecated(note = "renamed to Guess::observe")]
    pub fn hear(&mut self, event: &Event) {
        self.observe(event);
    }
}

impl crate::catalog::ModelInfo {
    #[deprecated(note = "renamed to ModelInfo::checker")]
    pub fn judge(&self, level: Option<&str>, has_time: bool) -> Result<Box<dyn Checker>, String> {
        self.checker(level, has_time)
    }

    #[deprecated(note = "renamed to ModelInfo::checker_with")]
    pub fn judge_beside(
        &self,
        level: Option<&str>,
        has_time: bool,
        beside: crate::catalog::ExtraInput,
    ) -> Result<Box<dyn Checker>, String> {
        self.checker_with(level, has_time, beside)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Verdict, online};
    use history::text;

    /// A checker as it was written for version 0.1. It allows no more than one call.
    struct OneCall;

    impl Checker for OneCall {
        fn name(&self) -> &'static str {
            "one call"
        }

        fn check(&self, _: &History, _: &Budget) -> Report {
            unreachable!("it hears every event")
        }

        fn stands(&self) -> bool {
            true
        }

        fn open(&self) -> Option<Box<dyn Case + '_>> {
            Some(Box::new(Calls(0)))
        }
    }

    struct Calls(usize);

    impl Case for Calls {
        fn hear(&mut self, _: usize, entry: &TimedEvent) {
            self.0 += usize::from(matches!(entry.event, Event::Invoke { .. }));
        }

        fn objection(&mut self, _: &Budget) -> Option<String> {
            if self.0 > 1 { Some("there were two calls".to_owned()) } else { None }
        }

        fn close(self: Box<Self>, _: &Budget) -> Report {
            Report::unknown("one call", format!("{} calls", self.0))
        }
    }

    #[test]
    fn a_checker_with_the_old_methods_still_reads_a_history_event_by_event() {
        let history = text::parse("A:w1; A:w2").unwrap();
        let budget = Budget::default();
        let mut check = online(&OneCall);
        for (index, entry) in history.entries().iter().enumerate() {
            check.observe(index, entry);
        }
        assert_eq!(check.violation(&budget).as_deref(), Some("there were two calls"));
        assert_eq!(check.finish(&budget).summary, "2 calls");
        let mut panel = Panel::new(&[&OneCall], 1 << 20);
        for (index, entry) in history.entries().iter().enumerate() {
            panel.hear(index, entry.clone());
        }
        let reports = panel.close(&budget).0;
        assert_eq!((reports[0].verdict, reports[0].summary.as_str()), (Verdict::Unknown, "2 calls"));
    }

    #[test]
    fn the_new_checkers_have_the_old_methods() {
        let checker = crate::Linearizable::default();
        assert!(checker.stands() && checker.stands_by("stale read") && checker.open().is_none());
        assert!(crate::ListAppend::default().open().is_some());
    }
}
