//! The consistency models of transactions, and which of them imply which.
//!
//! The models form a partial order. [`Isolation::weaker`] lists its direct edges, and [`Isolation::implies`]
//! follows them transitively. Names such as PL-2 are the portable levels of Adya's thesis.

use super::phenomenon::{Order, Phenomenon};
use super::search::saturate::ExecutionKind;
use history::{suggest, typed};
use std::fmt;
use std::str::FromStr;

/// A consistency model of transactions: an isolation level, for some models together with session order (the
/// order of the transactions of each process) or real-time order.
///
/// After Adya, *Weak Consistency* (1999), Cerone, Bernardi and Gotsman (CONCUR 2015), and the lattice that
/// Elle (Kingsbury and Alvaro, VLDB 2020) made of them. Snapshot isolation is the generalised one: a
/// transaction may read from any older snapshot. Models that include session or real-time order have it in
/// their name, except [`RcAtomicVisibility`](Isolation::RcAtomicVisibility),
/// [`ReadAtomic`](Isolation::ReadAtomic), [`Causal`](Isolation::Causal) and
/// [`PrefixConsistency`](Isolation::PrefixConsistency), which are the models of Biswas and Enea (OOPSLA 2019)
/// and include session order, and [`UpdateAtomic`](Isolation::UpdateAtomic), which builds on them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Isolation {
    /// Read uncommitted (PL-1): transactions do not overwrite each other's writes in opposite orders (no G0).
    ReadUncommitted,
    /// Read committed (PL-2): transactions read only committed data, and no intermediate versions.
    ReadCommitted,
    /// Read uncommitted (PL-1), and transactions of one process take effect in their order.
    StrongSessionReadUncommitted,
    /// Read committed (PL-2), and transactions of one process take effect in their order.
    StrongSessionReadCommitted,
    /// Read uncommitted (PL-1) in real time: a transaction takes effect before those that begin after its
    /// completion.
    StrongReadUncommitted,
    /// Read committed (PL-2) in real time: a transaction takes effect before those that begin after its
    /// completion.
    StrongReadCommitted,
    /// The read committed of Biswas and Enea: after a transaction has read from another one, its later reads
    /// return no version that is older than what the other one wrote.
    RcAtomicVisibility,
    /// Cursor stability (PL-CS): read committed, and no update through a cursor is lost.
    CursorStability,
    /// Monotonic atomic view: once a transaction has seen one effect of another, it sees all of them.
    MonotonicAtomicView,
    /// Monotonic view (PL-2L): after a transaction has read or replaced a version, it misses nothing on which
    /// that version depends.
    MonotonicView,
    /// Monotonic snapshot reads (PL-MSR): each read returns a snapshot of one order of commits, and no
    /// snapshot is older than an earlier one of the same transaction.
    MonotonicSnapshotRead,
    /// Read atomic: a transaction sees all effects of another one or none of them, and all effects of earlier
    /// ones in its session.
    ReadAtomic,
    /// Update atomic: read atomic, and of two writers of an object one sees the other, so that no update is
    /// lost.
    UpdateAtomic,
    /// Causal consistency (causal convergence): a transaction that sees an effect also sees everything on
    /// which that effect depends.
    Causal,
    /// Consistent view (PL-2+): a transaction never misses an effect on which it depends.
    ConsistentView,
    /// Forward consistent view (PL-FCV): snapshot isolation, except that a transaction may also see later
    /// commits if its view stays consistent. A history does not show the start times that the database chose,
    /// so the same histories satisfy it as [`ConsistentView`](Isolation::ConsistentView).
    ForwardConsistentView,
    /// Repeatable read (PL-2.99): serializable except for predicate reads, which these histories do not have.
    RepeatableRead,
    /// Parallel snapshot isolation (PSI): snapshot isolation, except that transactions may see independent
    /// commits in different orders, as on replicas in different data centres.
    ParallelSnapshotIsolation,
    /// Prefix consistency: every transaction sees a prefix of one order of commits, including all earlier
    /// ones of its session.
    PrefixConsistency,
    /// Snapshot isolation (PL-SI): a transaction reads from one snapshot, and of concurrent writers of an
    /// object only the first to commit succeeds.
    SnapshotIsolation,
    /// Update serializable (PL-3U): the transactions that write are serializable; those that only read may
    /// disagree on the order.
    UpdateSerializable,
    /// Serializable (PL-3): equivalent to some serial order.
    Serializable,
    /// Snapshot isolation in which every session sees its own earlier commits.
    StrongSessionSnapshotIsolation,
    /// Snapshot isolation in which every transaction sees all earlier commits.
    StrongSnapshotIsolation,
    /// Serializable, with the transactions of each process in their order.
    StrongSessionSerializable,
    /// Strictly serializable: equivalent to a serial order that respects real time. Each transaction takes
    /// effect between its invocation and its completion.
    StrictSerializable,
}

use Isolation::*;

impl Isolation {
    /// All models, no stronger one before a weaker one.
    pub const ALL: [Isolation; 26] = [
        ReadUncommitted,
        ReadCommitted,
        StrongSessionReadUncommitted,
        StrongSessionReadCommitted,
        StrongReadUncommitted,
        StrongReadCommitted,
        RcAtomicVisibility,
        CursorStability,
        MonotonicAtomicView,
        MonotonicView,
        MonotonicSnapshotRead,
        ReadAtomic,
        UpdateAtomic,
        Causal,
        ConsistentView,
        ForwardConsistentView,
        RepeatableRead,
        ParallelSnapshotIsolation,
        PrefixConsistency,
        SnapshotIsolation,
        UpdateSerializable,
        Serializable,
        StrongSessionSnapshotIsolation,
        StrongSnapshotIsolation,
        StrongSessionSerializable,
        StrictSerializable,
    ];

    /// Returns the name of the model on the command line and in reports.
    pub fn name(self) -> &'static str {
        match self {
            ReadUncommitted => "read-uncommitted",
            ReadCommitted => "read-committed",
            StrongSessionReadUncommitted => "strong-session-read-uncommitted",
            StrongSessionReadCommitted => "strong-session-read-committed",
            StrongReadUncommitted => "strong-read-uncommitted",
            StrongReadCommitted => "strong-read-committed",
            RcAtomicVisibility => "rc-atomic-visibility",
            CursorStability => "cursor-stability",
            MonotonicAtomicView => "monotonic-atomic-view",
            MonotonicView => "monotonic-view",
            MonotonicSnapshotRead => "monotonic-snapshot-read",
            ReadAtomic => "read-atomic",
            UpdateAtomic => "update-atomic",
            Causal => "causal",
            ConsistentView => "consistent-view",
            ForwardConsistentView => "forward-consistent-view",
            RepeatableRead => "repeatable-read",
            ParallelSnapshotIsolation => "parallel-snapshot-isolation",
            PrefixConsistency => "prefix",
            SnapshotIsolation => "snapshot-isolation",
            UpdateSerializable => "update-serializable",
            Serializable => "serializable",
            StrongSessionSnapshotIsolation => "strong-session-snapshot-isolation",
            StrongSnapshotIsolation => "strong-snapshot-isolation",
            StrongSessionSerializable => "strong-session-serializable",
            StrictSerializable => "strict-serializable",
        }
    }

    /// Returns the strongest of the other models that this model implies. It implies further ones through
    /// them.
    pub fn weaker(self) -> &'static [Isolation] {
        match self {
            ReadUncommitted => &[],
            ReadCommitted | StrongSessionReadUncommitted => &[ReadUncommitted],
            StrongSessionReadCommitted => &[ReadCommitted, StrongSessionReadUncommitted],
            StrongReadUncommitted => &[StrongSessionReadUncommitted],
            StrongReadCommitted => &[StrongSessionReadCommitted, StrongReadUncommitted],
            RcAtomicVisibility => &[StrongSessionReadCommitted],
            CursorStability | MonotonicAtomicView => &[ReadCommitted],
            MonotonicView => &[MonotonicAtomicView],
            MonotonicSnapshotRead => &[MonotonicView],
            ReadAtomic => &[RcAtomicVisibility, MonotonicAtomicView],
            UpdateAtomic | Causal => &[ReadAtomic],
            ConsistentView => &[CursorStability, MonotonicView],
            ForwardConsistentView => &[ConsistentView],
            RepeatableRead => &[CursorStability, MonotonicSnapshotRead],
            ParallelSnapshotIsolation => &[MonotonicView],
            PrefixConsistency => &[Causal],
            SnapshotIsolation => &[ForwardConsistentView, ParallelSnapshotIsolation, MonotonicSnapshotRead],
            UpdateSerializable => &[ForwardConsistentView],
            Serializable => &[RepeatableRead, SnapshotIsolation, UpdateSerializable],
            StrongSessionSnapshotIsolation => {
                &[SnapshotIsolation, StrongSessionReadCommitted, UpdateAtomic, PrefixConsistency]
            }
            StrongSnapshotIsolation => &[StrongSessionSnapshotIsolation, StrongReadCommitted],
            StrongSessionSerializable => &[Serializable, StrongSessionSnapshotIsolation],
            StrictSerializable => &[StrongSessionSerializable, StrongSnapshotIsolation],
        }
    }

    /// Returns whether every history that satisfies this model also satisfies `other`.
    pub fn implies(self, other: Isolation) -> bool {
        self == other || self.weaker().iter().any(|weaker| weaker.implies(other))
    }

    /// Returns the models among which a report names those that its anomalies rule out or leave possible. Few
    /// databases claim the two monotonic levels, so a report names them only if they are expected.
    pub(crate) fn common() -> impl Iterator<Item = Isolation> {
        Isolation::ALL.into_iter().filter(|model| !matches!(model, MonotonicView | MonotonicSnapshotRead))
    }

    /// Returns whether a transaction must read its own writes. As in Elle, read committed and read
    /// uncommitted do not require it.
    pub(crate) fn requires_own_writes(self) -> bool {
        !StrongReadCommitted.implies(self)
    }

    /// Returns the order of transactions that the model requires in addition to their reads and writes: none,
    /// that of each process, or real time.
    pub(crate) fn respects(self) -> Order {
        match self {
            StrongReadUncommitted | StrongReadCommitted | StrongSnapshotIsolation | StrictSerializable => {
                Order::Realtime
            }
            StrongSessionReadUncommitted
            | StrongSessionReadCommitted
            | StrongSessionSnapshotIsolation
            | StrongSessionSerializable
            | RcAtomicVisibility
            | ReadAtomic
            | UpdateAtomic
            | Causal
            | PrefixConsistency => Order::Process,
            _ => Order::Plain,
        }
    }

    /// Returns whether a violation can be reported while the history goes on. The versions that committed
    /// transactions read only accumulate. If a transaction was read before it completed and then fails, that
    /// is a dirty read, which every model from read committed on forbids.
    pub(crate) fn supports_online(self) -> bool {
        self.implies(ReadCommitted)
    }

    /// Returns whether an anomaly of this name remains a violation whatever events follow. The only exception
    /// is a garbage read, because a later transaction may still write the value. Under strong snapshot
    /// isolation and strict serializability, such a read from the future is a violation too.
    pub(crate) fn is_final(self, anomaly: &str) -> bool {
        let timely = self.respects() == Order::Realtime && self.implies(SnapshotIsolation);
        timely || anomaly != Phenomenon::GarbageRead.to_string()
    }

    /// Returns the kind of execution that must exist for a history to satisfy the model: serial or with
    /// snapshots. Returns `None` if the model is not defined by such an execution.
    pub(crate) fn execution(self) -> Option<ExecutionKind> {
        match self {
            PrefixConsistency => Some(ExecutionKind::Prefixes),
            model if model.implies(RepeatableRead) => Some(ExecutionKind::Serial),
            model if model.implies(SnapshotIsolation) => Some(ExecutionKind::Snapshots),
            _ => None,
        }
    }

    /// Returns the weakest of `models`: those that imply no other of them.
    pub fn weakest(models: &[Isolation]) -> Vec<Isolation> {
        let mut weakest: Vec<Isolation> =
            Isolation::ALL.into_iter().filter(|one| models.contains(one)).collect();
        weakest.retain(|one| !models.iter().any(|other| other != one && one.implies(*other)));
        weakest
    }

    /// Returns the strongest of `models`: those that no other of them implies.
    pub fn strongest(models: &[Isolation]) -> Vec<Isolation> {
        let mut strongest: Vec<Isolation> =
            Isolation::ALL.into_iter().filter(|one| models.contains(one)).collect();
        strongest.retain(|one| !models.iter().any(|other| other != one && other.implies(*one)));
        strongest
    }
}

impl fmt::Display for Isolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Names of these models in Adya's work, Elle, SQL, AWDIT, dbcop and Plume.
const OTHER_NAMES: &[(&str, Isolation)] = &[
    ("pl-1", ReadUncommitted),
    ("pl-2", ReadCommitted),
    ("pl-cs", CursorStability),
    ("pl-2l", MonotonicView),
    ("pl-msr", MonotonicSnapshotRead),
    ("pl-2+", ConsistentView),
    ("pl-fcv", ForwardConsistentView),
    ("pl-2.99", RepeatableRead),
    ("pl-si", SnapshotIsolation),
    ("si", SnapshotIsolation),
    ("pl-3u", UpdateSerializable),
    ("pl-3", Serializable),
    ("conflict-serializable", Serializable),
    ("view-serializable", Serializable),
    ("serialisable", Serializable),
    ("serializability", Serializable),
    ("1sr", Serializable),
    ("pl-ss", StrictSerializable),
    ("strong-serializable", StrictSerializable),
    ("strict-1sr", StrictSerializable),
    ("strict-serializability", StrictSerializable),
    ("session-serializable", StrongSessionSerializable),
    ("strong-session-pl-1", StrongSessionReadUncommitted),
    ("strong-session-pl-2", StrongSessionReadCommitted),
    ("strong-pl-1", StrongReadUncommitted),
    ("strong-pl-2", StrongReadCommitted),
    ("strong-session-si", StrongSessionSnapshotIsolation),
    ("strong-si", StrongSnapshotIsolation),
    ("psi", ParallelSnapshotIsolation),
    ("mav", MonotonicAtomicView),
    ("atomic-read", ReadAtomic),
    ("ra", ReadAtomic),
    ("committed-read", RcAtomicVisibility),
    ("causal-cerone", Causal),
    ("causal-consistency", Causal),
    ("tcc", Causal),
    ("cc", Causal),
    ("prefix-consistency", PrefixConsistency),
];

/// Names with several meanings, or with no meaning for transactions, and the names to use instead.
const AMBIGUOUS: &[(&str, &str)] = &[
    (
        "rc",
        "use read-committed for the model of Adya, Elle and SQL, or rc-atomic-visibility for that of AWDIT, Plume and dbcop",
    ),
    ("linearizable", "for transactions, use strict-serializable"),
    ("linearizability", "for transactions, use strict-serializable"),
    ("sequential", "for transactions, use strong-session-serializable"),
    ("pram", "it applies to single objects: use the model sessions"),
];

/// Returns advice on what to use instead of an ambiguous name, or `None` if the name is not known to be
/// ambiguous. `plain` is the name in normal form.
pub(crate) fn ambiguous_name_advice(plain: &str) -> Option<&'static str> {
    AMBIGUOUS.iter().find(|(name, _)| *name == plain).map(|(_, instead)| *instead)
}

/// Returns every name by which a model is known.
pub(crate) fn known_names() -> impl Iterator<Item = &'static str> {
    let others = OTHER_NAMES.iter().map(|(name, _)| *name);
    Isolation::ALL.into_iter().map(Isolation::name).chain(others)
}

impl FromStr for Isolation {
    type Err = String;

    /// Parses any known name, in any case, with or without the colon of a keyword.
    fn from_str(text: &str) -> Result<Isolation, String> {
        let plain = typed::name(text);
        if let Some(model) = Isolation::ALL.into_iter().find(|model| model.name() == plain) {
            return Ok(model);
        }
        if let Some((_, model)) = OTHER_NAMES.iter().find(|(name, _)| *name == plain) {
            return Ok(*model);
        }

        if let Some(instead) = ambiguous_name_advice(&plain) {
            return Err(format!("{text:?} is not a consistency model of transactions: {instead}"));
        }
        let names: Vec<&str> = Isolation::ALL.into_iter().map(Isolation::name).collect();
        let hint = suggest::hint(text, known_names());
        Err(format!("{text:?} is not a consistency model{hint}: there are {}", names.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn names_parse_back() {
        for model in Isolation::ALL {
            assert_eq!(model.name().parse(), Ok(model));
        }
        assert_eq!("PL-3".parse(), Ok(Serializable));
        assert!("pl-9".parse::<Isolation>().unwrap_err().contains("strict-serializable"));
    }

    #[test]
    fn names_of_elle_are_known() {
        // Every name of elle.consistency-model that is about transactions.
        for (name, model) in [
            (":PL-1", ReadUncommitted),
            (":PL-2", ReadCommitted),
            (":PL-2L", MonotonicView),
            ("PL_MSR", MonotonicSnapshotRead),
            (":PL-2+", ConsistentView),
            (":PL-2.99", RepeatableRead),
            (":PL-CS", CursorStability),
            (":PL-FCV", ForwardConsistentView),
            (":PL-SI", SnapshotIsolation),
            (":PL-3U", UpdateSerializable),
            (":PL-SS", StrictSerializable),
            (":conflict-serializable", Serializable),
            (":view-serializable", Serializable),
            (":1SR", Serializable),
            (":session-serializable", StrongSessionSerializable),
            (":strong-serializable", StrictSerializable),
            (":strong-session-PL-1", StrongSessionReadUncommitted),
            (":strong-session-PL-2", StrongSessionReadCommitted),
            (":strong-PL-1", StrongReadUncommitted),
            (":strong-PL-2", StrongReadCommitted),
            (":causal-cerone", Causal),
            (":update-atomic", UpdateAtomic),
            (":prefix", PrefixConsistency),
            ("Repeatable_Read", RepeatableRead),
            ("SI", SnapshotIsolation),
        ] {
            assert_eq!(name.parse(), Ok(model), "{name}");
        }
        let names: BTreeSet<&str> = OTHER_NAMES.iter().map(|(name, _)| *name).collect();
        assert_eq!(names.len(), OTHER_NAMES.len(), "a name is there twice");
        assert!(Isolation::ALL.into_iter().all(|model| !names.contains(model.name())));
    }

    #[test]
    fn ambiguous_and_misspelt_names_are_explained() {
        for (name, why) in [
            ("RC", "rc-atomic-visibility"),
            (":linearizable", "strict-serializable"),
            ("serialisabel", "did you mean \"serialisable\"?"),
            ("strict-serialzable", "did you mean \"strict-serializable\"?"),
        ] {
            let error = name.parse::<Isolation>().unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn stronger_models_come_later_and_imply_nothing_above_them() {
        for (place, model) in Isolation::ALL.into_iter().enumerate() {
            assert!(model.implies(ReadUncommitted) && StrictSerializable.implies(model), "{model}");
            assert!(Isolation::ALL[place + 1..].iter().all(|later| !model.implies(*later)), "{model}");
        }
        assert!(!Serializable.implies(Causal), "serializability does not include session order");
        assert!(!RepeatableRead.implies(SnapshotIsolation) && !SnapshotIsolation.implies(RepeatableRead));
    }

    #[test]
    fn the_weakest_and_strongest_of_a_set_are_found() {
        assert_eq!(Isolation::weakest(&Isolation::ALL), [ReadUncommitted]);
        assert_eq!(Isolation::strongest(&Isolation::ALL), [StrictSerializable]);
        let some = [SnapshotIsolation, RepeatableRead, CursorStability];
        assert_eq!(Isolation::weakest(&some), [CursorStability]);
        assert_eq!(Isolation::strongest(&some), [RepeatableRead, SnapshotIsolation]);
    }
}
