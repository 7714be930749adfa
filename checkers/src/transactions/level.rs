//! Every level that `--expect` accepts for transactions, and the checkers for it.

use super::isolation::{Isolation, MONOTONIC_SNAPSHOT_READ, MONOTONIC_VIEW};
use super::recorder::{OnlineTxnChecker, TxnChecker, TxnRecorder};
use super::{ListAppend, RwRegister};
use crate::names::normalize;
use crate::{Budget, Checker, OnlineChecker, Report};
use history::History;
use std::fmt;
use std::str::FromStr;

/// An isolation level. It extends [`Isolation`], which cannot get new variants without breaking the public
/// API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Level {
    /// A level that [`Isolation`] has.
    Isolation(Isolation),
    /// Monotonic view (PL-2L): after a transaction has read or replaced a version, it misses nothing on which
    /// that version depends.
    MonotonicView,
    /// Monotonic snapshot reads (PL-MSR): each read returns a snapshot of one order of commits, and no
    /// snapshot is older than an earlier one of the same transaction.
    MonotonicSnapshotRead,
}

impl Level {
    /// Returns all levels, no stronger one before a weaker one.
    pub fn all() -> Vec<Level> {
        let mut all = Vec::new();
        for model in Isolation::ALL {
            all.push(model.into());
            if model == Isolation::MonotonicAtomicView {
                all.extend([Level::MonotonicView, Level::MonotonicSnapshotRead]);
            }
        }
        all
    }

    /// Returns the name of the level on the command line and in reports.
    pub fn name(self) -> &'static str {
        match self {
            Level::Isolation(model) => model.name(),
            Level::MonotonicView => MONOTONIC_VIEW[0],
            Level::MonotonicSnapshotRead => MONOTONIC_SNAPSHOT_READ[0],
        }
    }

    /// Returns whether every history that satisfies this level also satisfies `other`.
    pub fn implies(self, other: impl Into<Level>) -> bool {
        use Isolation::{ConsistentView, ParallelSnapshotIsolation, RepeatableRead, SnapshotIsolation};
        let other = other.into();
        let base = self.base();
        match other {
            _ if self == other => true,
            Level::Isolation(model) => base.implies(model),
            Level::MonotonicView => {
                self.implies(Level::MonotonicSnapshotRead)
                    || base.implies(ConsistentView)
                    || base.implies(ParallelSnapshotIsolation)
            }
            Level::MonotonicSnapshotRead => base.implies(SnapshotIsolation) || base.implies(RepeatableRead),
        }
    }

    /// Returns the strongest [`Isolation`] that this level implies.
    pub(crate) fn base(self) -> Isolation {
        match self {
            Level::Isolation(model) => model,
            Level::MonotonicView | Level::MonotonicSnapshotRead => Isolation::MonotonicAtomicView,
        }
    }

    /// Returns whether a transaction must read its own writes. As in Elle, read committed and read
    /// uncommitted do not require it.
    pub(crate) fn requires_own_writes(self) -> bool {
        !Level::from(Isolation::StrongReadCommitted).implies(self)
    }

    /// Returns the checker of this level for transactions that read and append to lists.
    pub fn list_checker(self) -> Box<dyn Checker> {
        Box::new(AtLevel { checker: ListAppend::new(self.base()), level: self })
    }

    /// Returns the checker of this level for transactions that read and write registers.
    pub fn register_checker(self) -> Box<dyn Checker> {
        Box::new(AtLevel { checker: RwRegister::new(self.base()), level: self })
    }
}

impl From<Isolation> for Level {
    fn from(model: Isolation) -> Level {
        Level::Isolation(model)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Level {
    type Err = String;

    /// Parses any known name, in any case, with or without the colon of a keyword.
    fn from_str(text: &str) -> Result<Level, String> {
        match &*normalize(text) {
            plain if MONOTONIC_VIEW.contains(&plain) => Ok(Level::MonotonicView),
            plain if MONOTONIC_SNAPSHOT_READ.contains(&plain) => Ok(Level::MonotonicSnapshotRead),
            _ => text.parse().map(Level::Isolation),
        }
    }
}

/// A checker of transactions that expects `level`. The field `expect` of the inner checker is the
/// [base](Level::base) of that level.
struct AtLevel<C> {
    checker: C,
    level: Level,
}

impl<C: TxnChecker> Checker for AtLevel<C> {
    fn name(&self) -> &'static str {
        self.checker.name()
    }

    fn supports_online(&self) -> bool {
        self.checker.supports_online()
    }

    fn is_final(&self, anomaly: &str) -> bool {
        self.checker.is_final(anomaly)
    }

    fn check(&self, history: &History, budget: &Budget) -> Report {
        self.checker.check_recorded(self.level, &TxnRecorder::of(history), budget)
    }

    fn online(&self) -> Option<Box<dyn OnlineChecker + '_>> {
        Some(Box::new(OnlineTxnChecker::new(self.checker, self.level)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_stands_for_a_weaker_level() {
        for level in Level::all() {
            assert_eq!(level.name().parse(), Ok(level));
        }
        for (name, level) in [(":PL-2L", Level::MonotonicView), ("PL_MSR", Level::MonotonicSnapshotRead)] {
            assert_eq!(name.parse(), Ok(level));
            assert!(name.parse::<Isolation>().unwrap_err().contains("catalog::lookup"));
        }
    }

    #[test]
    fn stronger_levels_come_later() {
        let all = Level::all();
        for (place, level) in all.iter().enumerate() {
            assert!(all[place + 1..].iter().all(|later| !level.implies(*later)), "{level}");
        }
    }
}
