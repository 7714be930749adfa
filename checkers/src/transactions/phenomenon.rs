//! The anomalies of transactions, and which consistency models they rule out.

use super::Isolation::{self, *};
use crate::Anomaly;
use std::fmt;

/// A kind of anomaly that transactions can show. Each is forbidden by some consistency models.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Phenomenon {
    /// An element is in a list twice, although it was appended once.
    DuplicateElements,
    /// A value was read that was never written.
    GarbageRead,
    /// The versions of one object would have to follow each other in a cycle.
    CyclicVersions,
    /// A committed transaction changed a version that a failed transaction wrote.
    DirtyUpdate,
    /// Two reads of one list contradict each other: neither is a prefix of the other.
    IncompatibleOrder,
    /// A transaction read a value that a failed transaction wrote (G1a).
    AbortedRead,
    /// A transaction read a version that the writing transaction then overwrote itself (G1b).
    IntermediateRead,
    /// A transaction read its own later write.
    FutureRead,
    /// A transaction's reads disagree with its own earlier reads and writes.
    Internal,
    /// Two transactions read the same version and both replaced it.
    LostUpdate,
    /// A read within a transaction returned an older state than an earlier read showed.
    NonMonotonicRead,
    /// A transaction saw one effect of another and missed a second one.
    FracturedRead,
    /// A transaction saw an effect and missed one on which it depends.
    CausalityViolation,
    /// Dependencies between transactions form a cycle of this class. With [`Order::Process`] or
    /// [`Order::Realtime`], the cycle also uses process order or real time.
    Cycle(Class, Order),
    /// No execution under snapshot isolation explains all reads and respects this [`Order`], although no
    /// single cycle shows it. The search for an order of the versions reports this.
    NoSnapshots(Order),
    /// No order of commits lets every transaction read from a prefix of it, as prefix consistency requires.
    /// The search for an order of the versions reports this.
    NoPrefixes,
    /// No serial order of the transactions explains all reads and respects this [`Order`], although no single
    /// cycle shows it. The search for an order of the versions reports this.
    NoOrder(Order),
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

/// Classes of cycles of dependent transactions, the worst first: each rules out every model that a later one
/// rules out. A transaction depends on another if it replaced a version that the other wrote (`ww`), read
/// what the other wrote (`wr`), or replaced what the other read (`rw`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// Cycles of `ww` dependencies only: transactions overwrite each other's writes in opposite orders.
    G0,
    /// Cycles of `ww` and `wr` dependencies: transactions depend on each other's writes.
    G1c,
    /// Cycles with exactly one `rw` dependency, such as read skew.
    GSingle,
    /// Cycles with several `rw` dependencies, never two in a row. Snapshot isolation forbids them.
    GNonadjacent,
    /// Cycles with several `rw` dependencies, two of them in a row, such as write skew. Snapshot isolation
    /// allows them.
    G2Item,
}

/// The order that transactions must respect in addition to the dependencies between their reads and writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Order {
    /// No other order: only dependencies between reads and writes count.
    Plain,
    /// Process order: the transactions of each process come in the order in which it invoked them.
    Process,
    /// Real time: a transaction that completed before another was invoked comes before it.
    Realtime,
}

/// Why the expected level could not be confirmed, although no anomaly that it forbids was found at first.
pub(crate) enum Failure {
    /// The verdict is unknown, for this reason.
    Undecided(String),
    /// There are these anomalies of one kind, which the expected level forbids.
    Violated(Phenomenon, Vec<Anomaly>),
}

impl Class {
    /// All classes, the worst first.
    pub const ALL: [Class; 5] = [Class::G0, Class::G1c, Class::GSingle, Class::GNonadjacent, Class::G2Item];
}

impl Order {
    /// All orders; each includes the ones before it.
    pub const ALL: [Order; 3] = [Order::Plain, Order::Process, Order::Realtime];
}

impl Phenomenon {
    /// Returns the weakest models that forbid this anomaly. The anomaly rules out these models and every
    /// stronger one.
    pub fn refutes(self) -> &'static [Isolation] {
        match self {
            Phenomenon::DuplicateElements | Phenomenon::GarbageRead | Phenomenon::CyclicVersions => {
                &[ReadUncommitted]
            }
            Phenomenon::DirtyUpdate
            | Phenomenon::IncompatibleOrder
            | Phenomenon::AbortedRead
            | Phenomenon::IntermediateRead
            | Phenomenon::FutureRead => &[ReadCommitted],
            Phenomenon::Internal => &[ReadAtomic, ConsistentView, RepeatableRead, ParallelSnapshotIsolation],
            Phenomenon::LostUpdate => &[CursorStability, UpdateAtomic, ParallelSnapshotIsolation],
            Phenomenon::NonMonotonicRead => &[RcAtomicVisibility],
            Phenomenon::FracturedRead => &[ReadAtomic],
            Phenomenon::CausalityViolation => &[Causal],
            Phenomenon::Cycle(class, order) => cycle_refutes(class, order),
            Phenomenon::NoSnapshots(Order::Plain) => &[SnapshotIsolation],
            Phenomenon::NoSnapshots(Order::Process) => &[StrongSessionSnapshotIsolation],
            Phenomenon::NoSnapshots(Order::Realtime) => &[StrongSnapshotIsolation],
            Phenomenon::NoPrefixes => &[PrefixConsistency],
            Phenomenon::NoOrder(Order::Plain) => &[RepeatableRead],
            Phenomenon::NoOrder(Order::Process) => &[StrongSessionSerializable],
            Phenomenon::NoOrder(Order::Realtime) => &[StrictSerializable],
            Phenomenon::MissedOwnWrite => &[RcAtomicVisibility, CursorStability, MonotonicAtomicView],
            Phenomenon::VanishedTransaction => &[MonotonicAtomicView],
            Phenomenon::GCursor => &[CursorStability, UpdateAtomic, ParallelSnapshotIsolation],
            Phenomenon::GMonotonic => &[MonotonicView],
            Phenomenon::GMsr => &[MonotonicSnapshotRead],
            Phenomenon::WriteConflict => &[UpdateAtomic],
            Phenomenon::GUpdate => &[UpdateSerializable, RepeatableRead],
        }
    }

    /// Returns whether a model forbids this anomaly.
    pub fn forbidden_by(self, model: Isolation) -> bool {
        self.refutes().iter().any(|weakest| model.implies(*weakest))
    }
}

fn cycle_refutes(class: Class, order: Order) -> &'static [Isolation] {
    match (class, order) {
        (Class::G0, Order::Plain) => &[ReadUncommitted],
        (Class::G1c, Order::Plain) => &[ReadCommitted],
        (Class::GSingle, Order::Plain) => &[ConsistentView, RepeatableRead, ParallelSnapshotIsolation],
        (Class::GNonadjacent, Order::Plain) => &[SnapshotIsolation, RepeatableRead],
        (Class::G2Item, Order::Plain) => &[RepeatableRead],
        (Class::G0, Order::Process) => &[StrongSessionReadUncommitted],
        (Class::G1c, Order::Process) => &[StrongSessionReadCommitted],
        (Class::GSingle | Class::GNonadjacent, Order::Process) => &[StrongSessionSnapshotIsolation],
        (Class::G2Item, Order::Process) => &[StrongSessionSerializable],
        (Class::G0, Order::Realtime) => &[StrongReadUncommitted],
        (Class::G1c, Order::Realtime) => &[StrongReadCommitted],
        (Class::GSingle | Class::GNonadjacent, Order::Realtime) => &[StrongSnapshotIsolation],
        (Class::G2Item, Order::Realtime) => &[StrictSerializable],
    }
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Class::G0 => "G0",
            Class::G1c => "G1c",
            Class::GSingle => "G-single",
            Class::GNonadjacent => "G-nonadjacent",
            Class::G2Item => "G2-item",
        })
    }
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Order::Plain => "",
            Order::Process => "-process",
            Order::Realtime => "-realtime",
        })
    }
}

impl fmt::Display for Phenomenon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Phenomenon::DuplicateElements => "duplicate-elements",
            Phenomenon::GarbageRead => "garbage-read",
            Phenomenon::CyclicVersions => "cyclic-versions",
            Phenomenon::DirtyUpdate => "dirty-update",
            Phenomenon::IncompatibleOrder => "incompatible-order",
            Phenomenon::AbortedRead => "G1a",
            Phenomenon::IntermediateRead => "G1b",
            Phenomenon::FutureRead => "future-read",
            Phenomenon::Internal => "internal",
            Phenomenon::LostUpdate => "lost-update",
            Phenomenon::NonMonotonicRead => "non-monotonic-read",
            Phenomenon::FracturedRead => "fractured-read",
            Phenomenon::CausalityViolation => "causality-violation",
            Phenomenon::Cycle(class, order) => return write!(f, "{class}{order}"),
            Phenomenon::NoPrefixes => "no-prefixes",
            Phenomenon::NoSnapshots(order) => return write!(f, "no-snapshots{order}"),
            Phenomenon::NoOrder(order) => return write!(f, "no-order{order}"),
            Phenomenon::MissedOwnWrite => "missed-own-write",
            Phenomenon::VanishedTransaction => "vanished-transaction",
            Phenomenon::GCursor => "G-cursor",
            Phenomenon::GMonotonic => "G-monotonic",
            Phenomenon::GMsr => "G-MSR",
            Phenomenon::WriteConflict => "write-conflict",
            Phenomenon::GUpdate => "G-update",
        })
    }
}
