//! Every kind of anomaly that the checkers of transactions report, and why a level could not be confirmed.

use super::Isolation::{
    CursorStability, MonotonicAtomicView, ParallelSnapshotIsolation, RcAtomicVisibility, RepeatableRead,
    UpdateAtomic, UpdateSerializable,
};
use super::level::Level;
use super::phenomenon::Phenomenon;
use crate::Anomaly;
use std::fmt;

/// A kind of anomaly. It extends [`Phenomenon`], which cannot get new variants without breaking the public
/// API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Finding {
    /// A kind that [`Phenomenon`] has.
    Phenomenon(Phenomenon),
    /// A transaction wrote an object, and then read it without that write.
    MissedOwnWrite,
    /// A transaction saw one effect of another and afterwards missed one (Bailis's "observed transaction
    /// vanishes").
    VanishedTransaction,
    /// Another transaction wrote an object between a read of it and the reader's write.
    GCursor,
    /// A transaction missed something on which one of its earlier reads or writes depends.
    GMonotonic,
    /// No order of commits lets each read return a snapshot that is at least as new as that of the previous
    /// read of its transaction.
    GMsr,
    /// Two transactions wrote one object, and neither saw all effects of the other.
    WriteConflict,
    /// The transactions that write, with at most one that only reads, have no serial order.
    GUpdate,
}

impl Finding {
    /// Returns the weakest levels that forbid this anomaly.
    pub fn refutes(self) -> Vec<Level> {
        let models = match self {
            Finding::Phenomenon(what) => what.refutes(),
            Finding::MissedOwnWrite => &[RcAtomicVisibility, CursorStability, MonotonicAtomicView],
            Finding::VanishedTransaction => &[MonotonicAtomicView],
            Finding::GCursor => &[CursorStability, UpdateAtomic, ParallelSnapshotIsolation],
            Finding::GMonotonic => return vec![Level::MonotonicView],
            Finding::GMsr => return vec![Level::MonotonicSnapshotRead],
            Finding::WriteConflict => &[UpdateAtomic],
            Finding::GUpdate => &[UpdateSerializable, RepeatableRead],
        };
        models.iter().copied().map(Level::from).collect()
    }

    /// Returns whether a level forbids this anomaly.
    pub fn forbidden_by(self, level: impl Into<Level>) -> bool {
        let level = level.into();
        match self {
            Finding::Phenomenon(what) => what.forbidden_by(level.base()),
            _ => self.refutes().into_iter().any(|weakest| level.implies(weakest)),
        }
    }
}

impl From<Phenomenon> for Finding {
    fn from(what: Phenomenon) -> Finding {
        Finding::Phenomenon(what)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Finding::Phenomenon(what) => return what.fmt(f),
            Finding::MissedOwnWrite => "missed-own-write",
            Finding::VanishedTransaction => "vanished-transaction",
            Finding::GCursor => "G-cursor",
            Finding::GMonotonic => "G-monotonic",
            Finding::GMsr => "G-MSR",
            Finding::WriteConflict => "write-conflict",
            Finding::GUpdate => "G-update",
        })
    }
}

/// Why the expected level could not be confirmed, although no anomaly that it forbids was found at first.
pub(crate) enum Failure {
    /// The verdict is unknown, for this reason.
    Undecided(String),
    /// There are these anomalies of one kind, which the expected level forbids.
    Violated(Finding, Vec<Anomaly>),
}
