//! Defines isolation levels as rules of visibility.
//!
//! A transaction *sees* another if the writes of the other are visible to it. Every transaction sees the
//! writers of the values that it read. A [`Rule`] says which further transactions it sees, and what follows
//! if a read *missed* a write, that is, returned an older version of the object. Normally a read must not
//! miss a write that it sees. For example, under read atomic, a transaction that read `x` from T1 sees T1,
//! and so must not read a version of `y` that T1 replaced.
//!
//! Each constant below is the rule of one level. It is written as its differences from another rule, which
//! follows the `..`. The module `view_graph` turns a rule into a graph.

use crate::transactions::Isolation;
use crate::transactions::phenomenon::{Class, Order, Phenomenon};

/// What the reads of a transaction must see. It always sees the writers of what it read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rule {
    /// The anomaly that is reported if the rule is violated.
    pub finding: Phenomenon,
    /// Whether a transaction sees the earlier transactions of its process.
    pub sessions: bool,
    /// Whether visibility is transitive: if T3 sees T2 and T2 sees T1, then T3 sees T1.
    pub transitive: bool,
    /// Whether a transaction sees the earlier writers of the objects that it writes.
    pub writes_see: bool,
    /// Whether the view of a transaction grows as it runs: what one micro-operation sees must be seen only by
    /// the later micro-operations. If false, the whole transaction has one view.
    pub gradual: bool,
    /// The reads that get an anti-dependency (`rw`) edge: in one order of all transactions, each of these
    /// reads must come before the commit of every write that it missed.
    pub ordered: Reads,
    /// Whether the reads that `ordered` does not select are forbidden to miss a visible write. If false, they
    /// may miss any write.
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

/// The base of all rules: a transaction sees only the writers of the values that it read.
const DIRECT: Rule = Rule {
    finding: Phenomenon::VanishedTransaction,
    sessions: false,
    transitive: false,
    writes_see: false,
    gradual: false,
    ordered: Reads::None,
    others_see_all: true,
};

// Monotonic atomic view is from Bailis and others (VLDB 2014), and the rule after it from Biswas and Enea
// (OOPSLA 2019). The only difference is that Biswas and Enea require the order of commits to contain session
// order. That is checked elsewhere, as the absence of G1c-process.
const ATOMIC_VIEW: Rule = Rule { gradual: true, ..DIRECT };
const MONOTONIC_READS: Rule = Rule { finding: Phenomenon::NonMonotonicRead, ..ATOMIC_VIEW };

// The next four levels are from Cerone, Bernardi and Gotsman (CONCUR 2015), with session order.
const READ_ATOMIC: Rule = Rule { finding: Phenomenon::FracturedRead, sessions: true, ..DIRECT };
const UPDATE_ATOMIC: Rule = Rule { finding: Phenomenon::WriteConflict, writes_see: true, ..READ_ATOMIC };
const CAUSAL: Rule = Rule { finding: Phenomenon::CausalityViolation, transitive: true, ..READ_ATOMIC };
const PREFIX: Rule = Rule { finding: Phenomenon::NoPrefixes, ordered: Reads::All, ..CAUSAL };

// The remaining levels are from Adya (1999). A transaction sees every transaction on which it depends through
// a path of write-write and write-read dependencies.
const CONSISTENT_VIEW: Rule = Rule {
    finding: Phenomenon::Cycle(Class::GSingle, Order::Plain),
    transitive: true,
    writes_see: true,
    ..DIRECT
};
const CURSOR: Rule = Rule {
    finding: Phenomenon::GCursor,
    ordered: Reads::BeforeUpdate,
    others_see_all: false,
    ..CONSISTENT_VIEW
};
const UPDATES: Rule = Rule { finding: Phenomenon::GUpdate, ordered: Reads::OfWriters, ..CONSISTENT_VIEW };
const MONOTONIC_VIEW: Rule = Rule { finding: Phenomenon::GMonotonic, gradual: true, ..CONSISTENT_VIEW };
const SNAPSHOT_READS: Rule = Rule { finding: Phenomenon::GMsr, ordered: Reads::All, ..MONOTONIC_VIEW };

/// Returns the rules for a level, the weakest first. The last rule defines the level. The weaker rules only
/// serve to report a violation as an anomaly that is easier to understand.
///
/// The result is empty for the levels that are decided without such a rule: by the absence of cycles of
/// dependencies, or by finding an execution.
pub(super) fn ladder(level: Isolation) -> &'static [Rule] {
    match level {
        Isolation::MonotonicView => &[MONOTONIC_VIEW],
        Isolation::MonotonicSnapshotRead => &[SNAPSHOT_READS],
        Isolation::MonotonicAtomicView => &[ATOMIC_VIEW],
        Isolation::RcAtomicVisibility => &[MONOTONIC_READS],
        Isolation::ReadAtomic => &[MONOTONIC_READS, READ_ATOMIC],
        Isolation::UpdateAtomic => &[MONOTONIC_READS, READ_ATOMIC, UPDATE_ATOMIC],
        Isolation::Causal => &[MONOTONIC_READS, READ_ATOMIC, CAUSAL],
        Isolation::PrefixConsistency => &[MONOTONIC_READS, READ_ATOMIC, CAUSAL, PREFIX],
        Isolation::CursorStability => &[CURSOR],
        // These three levels differ in how a database chooses versions and start times, which a history does
        // not show.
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
