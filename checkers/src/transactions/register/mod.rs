//! Checks transactions of reads and writes of registers.
//!
//! A read returns only the last value of a register, so the order of its versions is known in part: the
//! initial version was first, and a transaction that read a version and then wrote the register wrote a later
//! one. The known dependencies are `wr`, and `rw` to the writer that replaced the initial version or one that
//! it had read itself. Both hold under read committed and every stronger model. Anomalies and cycles of those
//! are found as for lists, in linear time. The rest depends on the expected model:
//!
//! * `rc-atomic-visibility`, `read-atomic` and `causal` are the read committed, read atomic and causal
//!   consistency of Biswas and Enea (OOPSLA 2019), with session order. They are decided exactly, in
//!   polynomial time ([`weak`]). This read committed is stronger than Adya's `read-committed`: within a
//!   transaction, it forbids to read a new state and then an old one. `monotonic-atomic-view` is the same
//!   without session order.
//! * `prefix` is the prefix consistency of Biswas and Enea, with session order: like snapshot isolation,
//!   except that concurrent writers of one object may all commit. NP-complete, like snapshot isolation and
//!   serializability (each plain, with session order or with real time). A serial order is looked for by
//!   execution first ([`serial_order`]), in little more time than it takes to read the history. If none is
//!   found, the order of the versions is searched for ([`polygraph`](super::search::polygraph)) within the
//!   budget, beyond which the verdict is unknown. Every order found is executed again as a proof, and every
//!   negative answer is verified ([`refutation`](super::search::refutation)).
//! * Adya's `read-committed` and `read-uncommitted` hold if the known dependencies have no forbidden cycle,
//!   because the versions can then be in the order of these dependencies.
//! * Every other model is proved by a serial order, or else decided by its rule of [`visibility`] within the
//!   budget.

mod accesses;
mod explain_registers;
mod recorded;
mod repeated_values;
mod replay;
mod serial_order;
mod versions;
mod weak;

use super::Isolation;
use super::cycle_analysis::{CycleAnalysis, is_committed};
use super::direct_anomalies::{DirectAnomalies, NONE};
use super::graph::fan_out::FanOut;
use super::graph::order;
use super::graph::{Edge, kind};
use super::phenomenon::{Failure, Order, Phenomenon};
use super::recorder::{OnlineTxnChecker, TxnChecker, TxnRecorder};
use super::search::heuristic_order;
use super::search::polygraph::{Polygraph, PolygraphResult, Version, VersionGroup};
use super::search::saturate::ExecutionKind;
use super::search::version_index::VersionIndex;
use super::timestamp_check::TimestampCheck;
use super::txn_report::{ReportBuilder, checker_bug, verified};
use super::txn_table::{NEVER, TxnOutcome, TxnTable};
use super::{explainer, own_writes, visibility, weaker_level};
use crate::explanation::phrase;
use crate::{Budget, Checker, OnlineChecker, Report};
use explain_registers::RegisterExplainer;
use history::History;
use recorded::RecordedRegisters;
use versions::{RegisterVersions, Update};
use weak::WeakResult;

/// The bytes that the check takes for a micro-operation.
const BYTES_PER_MOP: usize = 200;

/// Checks transactions of reads and writes of registers against a consistency model.
///
/// Every value should be written at most once to each register, and the initial one never; otherwise a search
/// decides strict serializability, and with it every model if it finds an order. The verdict is invalid if an
/// anomaly was found that the model forbids, valid if some order of the versions satisfies the definition of
/// the model, and unknown if neither could be shown. Registers begin with the value that
/// [`ProcessId::INITIAL_VALUES`](history::ProcessId::INITIAL_VALUES) wrote, or else with nil.
///
/// ```
/// # use tribunal_checkers as checkers;
/// use checkers::{Budget, Checker, Isolation, RwRegister, Verdict};
/// use history::text;
///
/// // p1 reads nil after p0's write has returned: not strictly serializable, but serializable.
/// let history = text::parse("p0:w k5 1[0,1]; p1:r k5 nil[2,3]").unwrap();
/// let report = RwRegister::new(Isolation::StrictSerializable).check(&history, &Budget::default());
/// assert_eq!((report.verdict, report.anomalies[0].name.as_str()), (Verdict::Invalid, "G-single-realtime"));
/// let report = RwRegister::new(Isolation::Serializable).check(&history, &Budget::default());
/// assert_eq!(report.verdict, Verdict::Valid);
/// ```
#[derive(Debug, Clone, Copy)]
pub struct RwRegister {
    /// The consistency model that the database should satisfy.
    pub expect: Isolation,
}

impl Default for RwRegister {
    /// Returns a checker of strict serializability.
    fn default() -> RwRegister {
        RwRegister::new(Isolation::StrictSerializable)
    }
}

impl TxnChecker for RwRegister {
    type Recorded = RecordedRegisters;

    fn check_recorded(self, recorded: &RecordedRegisters, budget: &Budget) -> Report {
        let needed = BYTES_PER_MOP * recorded.table.all_mops().len();
        if let Some(why) = recorded.table.refusal(needed, budget) {
            return Report::unknown(self.name(), why);
        }

        // Find the anomalies that do not depend on the unknown order of the versions.
        let mut direct = DirectAnomalies::default();
        let versions = RegisterVersions::of(recorded, &mut direct);
        let known = KnownDependencies::of(recorded, &versions);
        let analysis = CycleAnalysis::of(known.vertices as usize, &known.edges);
        let mut report_builder =
            ReportBuilder::new(self.name(), self.expect, &recorded.table, [&direct.counts, &analysis.counts]);
        let explainer = RegisterExplainer { recorded, versions: &versions };
        let execution = self.expect.execution();
        let respects = self.expect.respects();
        let registers = replay::Registers::new(recorded);
        let stamps =
            TimestampCheck::check_order(&explainer, &versions.committed, execution, respects, registers);

        // If none of these is forbidden, the reported timestamps or a search must decide.
        let mut report = if report_builder.is_violated() {
            report_builder.report_violations(&explainer, &direct, &analysis, |anomaly| {
                explainer.explain_direct(anomaly)
            })
        } else if let Some(why) = recorded.table.vacuity() {
            report_builder.conclude(Err(Failure::Undecided(why)))
        } else if let Some(version) = versions.ambiguous.first() {
            report_builder.conclude(self.search_with_repeated_value(&explainer, *version, budget))
        } else if stamps.is_proof() {
            report_builder.conclude(Ok(()))
        } else {
            drop(analysis);
            report_builder.conclude(self.search(&explainer, &known, budget))
        };

        if !report_builder.is_violated() {
            return stamps.measure(report);
        }
        // If the initial value of the registers was not given and seems to be missing, hints say so.
        if recorded.initial.is_none() {
            explainer.add_hints(&mut report.anomalies);
        }
        if versions.ambiguous.is_empty() {
            report =
                weaker_level::add_to(report, self.expect, &report_builder.found, budget, |expect, budget| {
                    is_candidate(expect) && RwRegister { expect }.search(&explainer, &known, budget).is_ok()
                });
        }
        stamps.measure(report)
    }
}

/// Returns whether an invalid report may name this model as the one that holds instead.
fn is_candidate(model: Isolation) -> bool {
    use Isolation::{Causal, RcAtomicVisibility, ReadAtomic};
    model.execution().is_some() || matches!(model, RcAtomicVisibility | ReadAtomic | Causal)
}

impl RwRegister {
    /// Creates a checker that expects this consistency model.
    pub fn new(expect: Isolation) -> RwRegister {
        RwRegister { expect }
    }

    /// Decides a history in which this version was written twice. Only strict serializability can be decided
    /// then; if it holds, so does every model.
    fn search_with_repeated_value(
        self,
        explainer: &RegisterExplainer<'_>,
        version: u32,
        budget: &Budget,
    ) -> Result<(), Failure> {
        let why = match repeated_values::find_order(explainer, budget) {
            Err(Failure::Undecided(why)) => why,
            Err(Failure::Violated(..)) if self.expect != Isolation::StrictSerializable => {
                "the history is not strict-serializable, and no other level can be decided then".to_owned()
            }
            decided => return decided,
        };
        let (key, value) = explainer.recorded.versions[version as usize];
        let value = phrase::value(value);
        Err(Failure::Undecided(format!(
            "{value} was written to {} more than once, or is its initial value: {why}; write every value once at most to \
             each register",
            explainer.recorded.table.key(key)
        )))
    }

    /// Decides what the known dependencies leave open.
    fn search(
        self,
        explainer: &RegisterExplainer<'_>,
        known: &KnownDependencies,
        budget: &Budget,
    ) -> Result<(), Failure> {
        if !self.expect.requires_own_writes() {
            return Ok(());
        }
        if !Phenomenon::Internal.forbidden_by(self.expect) {
            own_writes::check(explainer, |read, write| read.arg == write.arg)?;
        }

        // The checks in polynomial time come first, so that a violation is reported as that of the weakest
        // model that is violated. They decide all these models but two.
        let until = match self.expect {
            Isolation::MonotonicAtomicView => Phenomenon::VanishedTransaction,
            Isolation::RcAtomicVisibility => Phenomenon::NonMonotonicRead,
            Isolation::ReadAtomic | Isolation::UpdateAtomic => Phenomenon::FracturedRead,
            Isolation::Causal | Isolation::PrefixConsistency => Phenomenon::CausalityViolation,
            _ => return self.find_version_order(explainer, known, budget),
        };
        RwRegister::check_weak(explainer, until, budget)?;
        if matches!(self.expect, Isolation::UpdateAtomic | Isolation::PrefixConsistency) {
            self.find_version_order(explainer, known, budget)?;
        }
        Ok(())
    }

    /// Runs the checks that take polynomial time, from the weakest to the one that finds `until`.
    fn check_weak(
        explainer: &RegisterExplainer<'_>,
        until: Phenomenon,
        budget: &Budget,
    ) -> Result<(), Failure> {
        match weak::check_recorded(explainer.recorded, explainer.versions, until, budget) {
            WeakResult::Valid => Ok(()),
            WeakResult::Invalid(what, cycles, forced) => {
                let anomalies =
                    cycles.iter().map(|cycle| explainer.explain_commit_cycle(what, cycle, &forced));
                Err(Failure::Violated(what, anomalies.collect()))
            }
            WeakResult::TooLarge => {
                let sessions = explainer.recorded.table.processes();
                Err(Failure::Undecided(format!(
                    "the vector clocks of {sessions} sessions do not fit in the memory budget of {} MiB (--memory-budget)",
                    budget.bytes >> 20
                )))
            }
        }
    }

    /// Looks for an order of all versions.
    fn find_version_order(
        self,
        explainer: &RegisterExplainer<'_>,
        known: &KnownDependencies,
        budget: &Budget,
    ) -> Result<(), Failure> {
        let recorded = explainer.recorded;
        let versions = explainer.versions;
        let respects = self.expect.respects();
        let index = serial_order::build_version_index(recorded, versions);
        if serial_order::order(recorded, versions, &index, respects, budget).is_some() {
            return Ok(());
        }
        let Some(execution) = self.expect.execution() else {
            let places = guess_places(&recorded.table, &index, known, ExecutionKind::Snapshots, &[]);
            let accesses = accesses::of(recorded, versions);
            return visibility::decide(
                self.expect,
                &accesses,
                explainer,
                &|txn| u64::from(places[txn as usize]),
                budget,
            );
        };

        let mut groups = groups(recorded, versions);
        // Snapshots that respect real time keep the guess of `groups`, which follows the times of events.
        if execution == ExecutionKind::Serial || respects != Order::Realtime {
            let places = guess_places(&recorded.table, &index, known, execution, &groups);
            for version in groups.iter_mut().flat_map(|group| &mut group.versions) {
                version.guessed_time = u64::from(places[version.writer as usize]);
            }
        }
        let vertices = known.vertices as usize;
        let polygraph =
            Polygraph { vertices, edges: &known.edges, groups: &groups, execution, order: respects };
        match polygraph.solve(budget) {
            PolygraphResult::Serial(mut order) => {
                order.retain(|vertex| is_committed(&versions.committed, *vertex));
                verified(replay::explains(recorded, &order, respects))
            }
            PolygraphResult::Snapshots(mut steps) => {
                steps.retain(|step| is_committed(&versions.committed, step.txn()));
                verified(replay::explains_snapshots(recorded, &steps, (execution, respects)))
            }
            PolygraphResult::CheckerBug => Err(checker_bug()),
            PolygraphResult::NoVersionOrder(cycles) => {
                let what = match execution {
                    ExecutionKind::Serial => Phenomenon::NoOrder(respects),
                    ExecutionKind::Snapshots => Phenomenon::NoSnapshots(respects),
                    ExecutionKind::Prefixes => Phenomenon::NoPrefixes,
                };
                Err(Failure::Violated(what, vec![explainer::no_version_order(explainer, what, &cycles, &[])]))
            }
            PolygraphResult::LimitReached { choices } => Err(Failure::Undecided(format!(
                "the search for an order of the versions was abandoned after {choices} choices between two versions; a \
                 larger --time-budget may decide it"
            ))),
        }
    }
}

/// Whether an execution with snapshots explains a history of registers.
#[cfg(test)]
pub(super) fn explains_snapshots(
    history: &History,
    steps: &[super::search::snapshots::ExecutionStep],
    promised: (ExecutionKind, Order),
) -> bool {
    let recorded = RecordedRegisters::of(history);
    replay::explains_snapshots(&recorded, steps, promised)
}

/// Whether a serial order is found by execution for a history of registers.
#[cfg(test)]
pub(super) fn runs(history: &History, respects: Order) -> bool {
    let recorded = RecordedRegisters::of(history);
    let versions = RegisterVersions::of(&recorded, &mut DirectAnomalies::default());
    let index = serial_order::build_version_index(&recorded, &versions);
    serial_order::order(&recorded, &versions, &index, respects, &Budget::default()).is_some()
}

/// The dependencies that hold under read committed and every stronger model.
struct KnownDependencies {
    edges: Vec<Edge>,
    vertices: u32,
}

impl KnownDependencies {
    fn of(recorded: &RecordedRegisters, versions: &RegisterVersions) -> KnownDependencies {
        let table = &recorded.table;
        let mut edges = Vec::new();
        let mut vertices = table.len() as u32;
        // `later` pairs each version with the transactions that are known to have replaced it: the writers
        // that had read it, or all writers of the register for the initial version.
        let mut later: Vec<(u32, u32)> = Vec::new();
        let initial = versions.initial_versions(recorded);
        for (version, (key, _)) in recorded.versions.iter().enumerate() {
            if versions.counts(version as u32) && initial[*key as usize] != NONE {
                later.push((initial[*key as usize], versions.writer[version]));
            }
        }
        let updates = versions.updates.iter().filter(|update| !versions.is_initial[update.old as usize]);
        later.extend(updates.map(|update| (update.old, update.txn)));
        later.sort_unstable();
        later.dedup();

        // Each reader of a version comes after its writer, and before the transactions that replaced it.
        let mut reads: Vec<(u32, u32)> = versions.reads.clone();
        reads.sort_unstable();
        reads.dedup();
        let mut later = later.as_slice();
        for of_version in reads.chunk_by(|(one, _), (other, _)| one == other) {
            let (version, _) = of_version[0];
            let writer = versions.writer[version as usize];
            let skip = later.partition_point(|(old, _)| *old < version);
            let count = later[skip..].iter().take_while(|(old, _)| *old == version).count();
            let members: Vec<u32> = later[skip..skip + count].iter().map(|(_, txn)| *txn).collect();
            later = &later[skip + count..];
            let fan = FanOut::new(&members, &mut vertices, &mut edges);
            for (_, reader) in of_version {
                if writer != NONE && !versions.is_initial[version as usize] {
                    edges.push(Edge::new(writer, *reader, kind::WR));
                }
                fan.link(*reader, kind::RW, &mut edges);
            }
        }

        let after_writes = versions.reads_after_writes.iter();
        edges.extend(after_writes.map(|(writer, reader)| Edge::new(*writer, *reader, kind::WR)));
        let vertices = order::add_order_edges(table, &versions.committed, vertices, &mut edges);
        KnownDependencies { edges, vertices }
    }
}

/// Returns the versions of each register, with the times that suggest their order.
fn groups(recorded: &RecordedRegisters, versions: &RegisterVersions) -> Vec<VersionGroup> {
    let table = &recorded.table;
    let mut groups = vec![VersionGroup::default(); table.keys()];
    let mut place = vec![NONE; recorded.versions.len()];
    for (version, (key, _)) in recorded.versions.iter().enumerate() {
        if versions.counts(version as u32) && !versions.is_ambiguous(*key) {
            let of_key = &mut groups[*key as usize].versions;
            place[version] = of_key.len() as u32;
            of_key.push(Version { writer: versions.writer[version], ..Version::default() });
        }
    }
    for (version, reader) in versions.reads.iter().filter(|(version, _)| place[*version as usize] != NONE) {
        let key = recorded.key_of(*version);
        groups[key as usize].versions[place[*version as usize] as usize].readers.push(*reader);
    }
    for Update { old, new, .. } in &versions.updates {
        let from = place[*old as usize];
        let to = place[*new as usize];
        if from != NONE && to != NONE {
            let key = recorded.key_of(*old);
            groups[key as usize].certain.push((from, to));
        }
    }
    for group in &mut groups {
        group.certain.sort_unstable();
        group.certain.dedup();
        for version in &mut group.versions {
            // A version certainly existed from the first completion to the last invocation of the
            // transactions that used it (Gibbons and Korach 1997). That orders versions with disjoint spans.
            let mut first = NEVER;
            let mut last = 0;
            for &txn in version.readers.iter().chain([&version.writer]) {
                if table.outcome_of(txn) == TxnOutcome::Ok {
                    first = first.min(table.completed(txn));
                }
                last = last.max(table.invoked(txn));
            }
            // The number of the writer, in the low bits, breaks ties.
            version.guessed_time = u64::from(first.min(last)) << 32 | u64::from(version.writer);
        }
    }
    groups.retain(|group| group.versions.len() > 1);
    groups
}

/// Returns the place of each transaction in an order in which the transactions may have run: by time, or by
/// the position in the session if times do not show an order.
fn guess_places(
    table: &TxnTable,
    index: &VersionIndex,
    known: &KnownDependencies,
    execution: ExecutionKind,
    groups: &[VersionGroup],
) -> Vec<u32> {
    let places = serial_order::session_places(table);
    let mut rank: Vec<u64> = (0..table.len() as u32)
        .map(|txn| match &places {
            Some(places) => u64::from(places[txn as usize]),
            None => u64::from(table.completed(txn).max(table.invoked(txn))),
        })
        .collect();
    let mut edges: Vec<Edge> =
        known.edges.iter().copied().filter(|edge| binds_guess(*edge, execution)).collect();
    if places.is_none() && execution == ExecutionKind::Serial {
        let mut timed = known.edges.clone();
        add_evident_write_order(table, index, groups, &mut timed);
        if let Some(deadlines) = heuristic_order::deadlines(known.vertices as usize, &timed, &rank) {
            edges = timed;
            rank = deadlines;
        }
    }
    heuristic_order::places(known.vertices as usize, &edges, &rank, index)
}

/// Returns whether a guessed order must respect an edge.
fn binds_guess(edge: Edge, execution: ExecutionKind) -> bool {
    let (_, _, edge_kind) = edge.ends();
    match edge_kind {
        kind::REALTIME => false,
        // With snapshots, a replaced version may still be read.
        kind::RW => execution == ExecutionKind::Serial,
        _ => true,
    }
}

/// The most concurrent writers with which each version is compared. The limit affects only a guess.
const MAX_CONCURRENT_WRITERS: usize = 64;

/// Adds write-write edges that are evident in a serial order. Another writer of the object must precede the
/// writer of a version if it precedes a reader of that version: it completed before the reader was invoked,
/// or the reader read from it, directly or through one other transaction.
fn add_evident_write_order(
    table: &TxnTable,
    index: &VersionIndex,
    groups: &[VersionGroup],
    edges: &mut Vec<Edge>,
) {
    for group in groups {
        let mut writers: Vec<u32> = group.versions.iter().map(|version| version.writer).collect();
        writers.sort_unstable();
        let ok = writers.iter().filter(|writer| table.outcome_of(**writer) == TxnOutcome::Ok);
        let mut ended: Vec<(u32, u32)> = ok.map(|writer| (table.completed(*writer), *writer)).collect();
        ended.sort_unstable();
        for version in &group.versions {
            let last = version.readers.iter().map(|reader| table.invoked(*reader)).max().unwrap_or(0);
            let before = ended.partition_point(|(end, _)| *end < last);
            let overlap = ended[..before].iter().rev().take(MAX_CONCURRENT_WRITERS);
            let overlap = overlap.take_while(|(end, _)| *end > table.invoked(version.writer));
            let early = overlap.map(|(_, writer)| *writer);
            let direct = version.readers.iter().flat_map(|reader| index.sources(*reader));
            let indirect = direct.clone().flat_map(|writer| index.sources(writer));
            let seen = direct.chain(indirect).filter(|writer| writers.binary_search(writer).is_ok());
            let others = early.chain(seen).filter(|writer| *writer != version.writer);
            edges.extend(others.map(|writer| Edge::new(writer, version.writer, kind::WW)));
        }
    }
}

impl Checker for RwRegister {
    fn name(&self) -> &'static str {
        "rw-register"
    }

    fn supports_online(&self) -> bool {
        self.expect.supports_online()
    }

    fn is_final(&self, anomaly: &str) -> bool {
        self.expect.is_final(anomaly)
    }

    fn check(&self, history: &History, budget: &Budget) -> Report {
        self.check_recorded(&TxnRecorder::of(history), budget)
    }

    fn online(&self) -> Option<Box<dyn OnlineChecker + '_>> {
        Some(Box::new(OnlineTxnChecker::new(*self)))
    }
}
