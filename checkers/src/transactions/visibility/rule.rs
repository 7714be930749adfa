//! The definitions of the levels, as rules of what a read must see.

use crate::transactions::Isolation;
use crate::transactions::finding::Finding;
use crate::transactions::level::Level;
use crate::transactions::phenomenon::{Class, Order, Phenomenon};

/// What the reads of a transaction must see. It always sees the writers of what it read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rule {
    /// The anomaly that a violation of the rule is.
    pub finding: Finding,
    /// Whether a transaction sees the earlier ones of its process.
    pub sessions: bool,
    /// Whether a transaction sees all that the transactions which it sees have seen.
    pub transitive: bool,
    /// Whether a transaction sees the earlier writers of the objects that it writes.
    pub writes_see: bool,
    /// Whether what a micro-operation sees binds only the later ones, instead of the whole transaction.
    pub gradual: bool,
    /// The reads that must come before the commits which they missed, in one order for all transactions.
    pub ordered: Reads,
    /// Whether the other reads must return all writes that are visible to them.
    pub others_see_all: bool,
}

/// A selection of reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reads {
    None,
    /// The reads of an object that the transaction writes afterwards.
    BeforeUpdate,
    /// The reads of transactions that write anything.
    OfWriters,
    All,
}

const DIRECT: Rule = Rule {
    finding: Finding::VanishedTransaction,
    sessions: false,
    transitive: false,
    writes_see: false,
    gradual: false,
    ordered: Reads::None,
    others_see_all: true,
};

// Bailis and others (VLDB 2014), and Biswas and Enea (OOPSLA 2019). The two differ only in that the order of
// commits of the latter contains session order, which is checked as G1c-process.
const ATOMIC_VIEW: Rule = Rule { gradual: true, ..DIRECT };
const MONOTONIC_READS: Rule =
    Rule { finding: Finding::Phenomenon(Phenomenon::NonMonotonicRead), ..ATOMIC_VIEW };

// Cerone, Bernardi and Gotsman (CONCUR 2015), with session order.
const READ_ATOMIC: Rule =
    Rule { finding: Finding::Phenomenon(Phenomenon::FracturedRead), sessions: true, ..DIRECT };
const UPDATE_ATOMIC: Rule = Rule { finding: Finding::WriteConflict, writes_see: true, ..READ_ATOMIC };
const CAUSAL: Rule =
    Rule { finding: Finding::Phenomenon(Phenomenon::CausalityViolation), transitive: true, ..READ_ATOMIC };
const PREFIX: Rule =
    Rule { finding: Finding::Phenomenon(Phenomenon::NoPrefixes), ordered: Reads::All, ..CAUSAL };

// Adya (1999): a transaction sees all on which it depends by `ww` and `wr`.
const CONSISTENT_VIEW: Rule = Rule {
    finding: Finding::Phenomenon(Phenomenon::Cycle(Class::GSingle, Order::Plain)),
    transitive: true,
    writes_see: true,
    ..DIRECT
};
const CURSOR: Rule = Rule {
    finding: Finding::GCursor,
    ordered: Reads::BeforeUpdate,
    others_see_all: false,
    ..CONSISTENT_VIEW
};
const UPDATES: Rule = Rule { finding: Finding::GUpdate, ordered: Reads::OfWriters, ..CONSISTENT_VIEW };
const MONOTONIC_VIEW: Rule = Rule { finding: Finding::GMonotonic, gradual: true, ..CONSISTENT_VIEW };
const SNAPSHOT_READS: Rule = Rule { finding: Finding::GMsr, ordered: Reads::All, ..MONOTONIC_VIEW };

/// Returns the rule of a level, after weaker rules whose violations are easier to understand. Returns none if
/// the absence of cycles or an execution decides the level.
pub(super) fn ladder(level: Level) -> &'static [Rule] {
    let model = match level {
        Level::MonotonicView => return &[MONOTONIC_VIEW],
        Level::MonotonicSnapshotRead => return &[SNAPSHOT_READS],
        Level::Isolation(model) => model,
    };
    match model {
        Isolation::MonotonicAtomicView => &[ATOMIC_VIEW],
        Isolation::RcAtomicVisibility => &[MONOTONIC_READS],
        Isolation::ReadAtomic => &[MONOTONIC_READS, READ_ATOMIC],
        Isolation::UpdateAtomic => &[MONOTONIC_READS, READ_ATOMIC, UPDATE_ATOMIC],
        Isolation::Causal => &[MONOTONIC_READS, READ_ATOMIC, CAUSAL],
        Isolation::PrefixConsistency => &[MONOTONIC_READS, READ_ATOMIC, CAUSAL, PREFIX],
        Isolation::CursorStability => &[CURSOR],
        // The three differ in how a database chooses versions and start times, which a history does not show.
        Isolation::ConsistentView
        | Isolation::ForwardConsistentView
        | Isolation::ParallelSnapshotIsolation => &[CONSISTENT_VIEW],
        Isolation::UpdateSerializable => &[UPDATES],
        Isolation::ReadUncommitted
        | Isolation::ReadCommitted
        | Isolation::StrongSessionReadUncommitted
        | Isolation::StrongSessionReadCommitted
        | Isolation::StrongReadUncommitted
        | Isolation::StrongReadCommitted
        | Isolation::RepeatableRead
        | Isolation::SnapshotIsolation
        | Isolation::Serializable
        | Isolation::StrongSessionSnapshotIsolation
        | Isolation::StrongSnapshotIsolation
        | Isolation::StrongSessionSerializable
        | Isolation::StrictSerializable => &[],
    }
}
