//! Checks transactions of reads and appends of lists.
//!
//! After Kingsbury and Alvaro, *Elle: Inferring Isolation Anomalies from Experimental Observations* (VLDB
//! 14(3), 2020). A list contains its whole history: a read of `[1 2 3]` shows that 2 was appended after 1 and
//! 3 after 2. So the longest read of a list gives the order of its versions, and every other read must be a
//! prefix of it. One pass over the elements and one over the transactions find:
//!
//! * anomalies that need no cycle: `duplicate-elements`, `garbage-read`, `incompatible-order`,
//!   `cyclic-versions`, `dirty-update`, `G1a`, `G1b`, `internal`, `future-read`, `lost-update`;
//! * dependencies: `ww` from the writer of an element to the writer of the next, `wr` from the writer of the
//!   last element read to the reader, `rw` from the reader to the writer of the next element. Appends that
//!   were never read come after all that were;
//! * the order of each process, and real time by a chain of moments: three edges a transaction, whatever the
//!   concurrency.
//!
//! Tarjan's algorithm (in Pearce's form) finds the components with cycles. Only in those are the classes of
//! cycles decided, each by another run in linear time: `G0` on `ww`; `G1c` on `ww` and `wr`; snapshot
//! isolation on the *doubled* graph, in which no two `rw` may follow one another; `G2-item` on all edges;
//! each without order, with process order and with real time. Where snapshot isolation is violated,
//! `G-single` is distinguished from `G-nonadjacent` by a search between the ends of each `rw` edge, which has
//! a limit of 50 million steps. Then a short cycle is found for each anomaly reported, and every edge of it
//! is explained.
//!
//! A serial order proves every level. Without one, the levels between read committed and snapshot isolation
//! are decided by their rules of [`visibility`].
//!
//! If a history has snapshots but no serial order, the order of appends that were never read may matter. It
//! is searched for, which is NP-complete ([`polygraph`](super::search::polygraph)).

mod accesses;
mod dirty_reads;
mod explain_lists;
mod lists;
mod recorded;
mod replay;
mod scan;
mod versions;

use super::Isolation;
use super::cycle_analysis::{CycleAnalysis, is_committed};
use super::direct_anomalies::{DirectAnomalies, NONE};
use super::graph::Edge;
use super::graph::order;
use super::phenomenon::{Failure, Order, Phenomenon};
use super::recorder::{OnlineTxnChecker, TxnChecker, TxnRecorder};
use super::search::polygraph::{Polygraph, PolygraphResult, Version, VersionGroup};
use super::search::saturate::ExecutionKind;
use super::search::snapshots;
use super::timestamp_check::TimestampCheck;
use super::txn_report::{ReportBuilder, checker_bug, verified};
use super::txn_table::MicroOp;
use super::{explainer, own_writes, visibility, weaker_level};
use crate::{Budget, Checker, OnlineChecker, Report, Verdict};
use explain_lists::ListExplainer;
use history::{EventNumber, History};
use lists::ListReadResult;
use recorded::RecordedLists;
use scan::Scan;
use versions::{AmbiguousList, ListVersions};

/// The bytes that the check takes for a transaction or a micro-operation.
const BYTES_PER_ENTRY: usize = 70;

/// Checks transactions of reads and appends of lists against a consistency model.
///
/// Every value must be appended at most once to each list. The verdict is invalid if an anomaly was found
/// that the model forbids, valid if some order of the versions satisfies the definition of the model, and
/// unknown if neither could be shown. For serializable models and those of snapshot isolation, the execution
/// that was found is verified.
///
/// ```
/// # use tribunal_checkers as checkers;
/// use checkers::{Budget, Checker, Isolation, ListAppend, Verdict};
/// use history::{Call, Event, History, Key, Mop, MopResult, NodeId, Outcome, ProcessId, Reply, Time, Value};
///
/// // Two concurrent transactions: each reads the list that the other appends to, and both find it empty.
/// let x = Key(0);
/// let y = Key(1);
/// fn skew(read: Key, append: Key) -> Call {
///     Call::Txn { mops: vec![Mop::Read { key: read }, Mop::Append { key: append, value: Value(1) }] }
/// }
/// let empty = Outcome::Ok(Reply::Txn(vec![MopResult::List(vec![]), MopResult::Done]));
/// let mut history = History::new();
/// for (process, call) in [(0, skew(x, y)), (1, skew(y, x))] {
///     history.push(Time(0), Event::Invoke { process: ProcessId(process), node: NodeId(1), call }).unwrap();
/// }
/// for process in [0, 1] {
///     let outcome = empty.clone();
///     history.push(Time(1), Event::Complete { process: ProcessId(process), outcome }).unwrap();
/// }
///
/// let report = ListAppend::new(Isolation::Serializable).check(&history, &Budget::default());
/// assert_eq!((report.verdict, report.anomalies[0].name.as_str()), (Verdict::Invalid, "G2-item"));
/// let report = ListAppend::new(Isolation::SnapshotIsolation).check(&history, &Budget::default());
/// assert_eq!(report.verdict, Verdict::Valid);
/// ```
#[derive(Debug, Clone, Copy)]
pub struct ListAppend {
    /// The consistency model that the database should satisfy.
    pub expect: Isolation,
}

impl Default for ListAppend {
    /// Returns a checker of strict serializability.
    fn default() -> ListAppend {
        ListAppend::new(Isolation::StrictSerializable)
    }
}

impl TxnChecker for ListAppend {
    type Recorded = RecordedLists;

    fn check_recorded(self, recorded: &RecordedLists, budget: &Budget) -> Report {
        let needed = BYTES_PER_ENTRY * (recorded.table.len() + recorded.table.all_mops().len());
        if let Some(why) = recorded.table.refusal(needed, budget) {
            return Report::unknown(self.name(), why);
        }

        // Infer the order of versions and the dependency graph, and classify its cycles. Direct anomalies,
        // which need no cycle, are collected on the way.
        let mut direct = DirectAnomalies::default();
        let versions = ListVersions::of(recorded, &mut direct);
        let mut scan = Scan::new(recorded, &versions);
        for txn in (0..recorded.table.len() as u32).filter(|txn| versions.committed[*txn as usize]) {
            scan.scan_txn(txn, &mut direct);
        }
        let vertices =
            order::add_order_edges(&recorded.table, &versions.committed, scan.vertices, &mut scan.edges);
        let edges = std::mem::take(&mut scan.edges);
        drop(scan);
        let analysis = CycleAnalysis::of(vertices as usize, &edges);

        let expect = self.expect;
        let mut report_builder =
            ReportBuilder::new(self.name(), expect, &recorded.table, [&direct.counts, &analysis.counts]);
        let explainer = ListExplainer { recorded, versions: &versions };
        let has_internal = direct.counts.contains_key(&Phenomenon::Internal);
        let execution = expect.execution();
        let respects = expect.respects();
        let lists = replay::ListLengths::new(recorded);
        let stamps = TimestampCheck::check_order(&explainer, &versions.committed, execution, respects, lists);
        let analysed =
            Analysed { explainer: &explainer, analysis: &analysis, vertices, edges: &edges, has_internal };

        // Report the forbidden anomalies. If there are none but reads contain elements of failed
        // transactions, check again without these elements. Otherwise try to prove the expected level.
        let mut report = if report_builder.is_violated() {
            report_builder.report_violations(&explainer, &direct, &analysis, |anomaly| {
                explainer.explain_direct(anomaly)
            })
        } else if let Some(clean) = dirty_reads::without_failed(recorded) {
            let clean = self.check_recorded(&clean, budget);
            match clean.verdict {
                Verdict::Valid => report_builder.conclude(Ok(())),
                Verdict::Unknown => report_builder.conclude(Err(Failure::Undecided(clean.summary))),
                Verdict::Invalid => {
                    return clean.measure("left out of the reads", "elements of failed transactions");
                }
            }
        } else {
            report_builder.conclude(analysed.confirm(expect, stamps.is_proof(), budget))
        };

        // After a violation, look for a weaker level that the history does satisfy.
        if report_builder.is_violated() && versions.ambiguous.is_empty() {
            report = weaker_level::add_to(report, expect, &report_builder.found, budget, |weaker, budget| {
                weaker.implies(Isolation::SnapshotIsolation)
                    && analysed.confirm(weaker, false, budget).is_ok()
            });
        }
        stamps.measure(report).measure("committed appends never read", versions.unseen_appends)
    }
}

impl ListAppend {
    /// Creates a checker that expects this consistency model.
    pub fn new(expect: Isolation) -> ListAppend {
        ListAppend { expect }
    }
}

/// A history of lists in which the anomalies that need no search have been looked for.
struct Analysed<'a> {
    explainer: &'a ListExplainer<'a>,
    analysis: &'a CycleAnalysis,
    /// The number of vertices of the dependency graph, and its edges.
    vertices: u32,
    edges: &'a [Edge],
    /// Whether there is an `internal` anomaly: a read that contradicts earlier reads or appends of its
    /// transaction.
    has_internal: bool,
}

impl Analysed<'_> {
    /// Confirms a level after no anomaly was found that it forbids. `is_proved` says whether timestamps prove
    /// it.
    fn confirm(&self, level: Isolation, is_proved: bool, budget: &Budget) -> Result<(), Failure> {
        let recorded = self.explainer.recorded;
        let versions = self.explainer.versions;
        if let Some(unknown_reason) = unknown_reason(recorded, versions) {
            return Err(Failure::Undecided(unknown_reason));
        }
        // A level that does not require transactions to read their own writes is defined only by cycles that
        // no order of the unread appends can add. So nothing is left to check.
        if is_proved || !level.requires_own_writes() {
            return Ok(());
        }

        let respects = level.respects();
        if self.has_internal {
            own_writes::check(self.explainer, |read: MicroOp, append: MicroOp| {
                let position = versions.position[append.arg as usize];
                position != NONE && ListReadResult::of(read.arg) == ListReadResult::Length(position + 1)
            })?;
        } else if let Some(order) = self.analysis.order(&versions.committed, respects) {
            return verified(replay::explains(recorded, &order, respects));
        }

        if visibility::has_rule(level) {
            visibility::decide(level, &accesses::of(recorded, versions), self.explainer, &u64::from, budget)
        } else {
            self.find_snapshots(respects, budget)
        }
    }

    /// Looks for an execution with snapshots, and verifies it.
    fn find_snapshots(&self, respects: Order, budget: &Budget) -> Result<(), Failure> {
        let Analysed { explainer, vertices, edges, .. } = *self;
        let recorded = explainer.recorded;
        let versions = explainer.versions;
        // There is no serial order, so the order of appends that were never read may matter.
        let groups = unseen(recorded, versions);
        let execution = ExecutionKind::Snapshots;
        let polygraph =
            Polygraph { vertices: vertices as usize, edges, groups: &groups, execution, order: respects };
        match polygraph.solve(budget) {
            PolygraphResult::Serial(_) | PolygraphResult::CheckerBug => Err(checker_bug()),
            PolygraphResult::Snapshots(mut steps) => {
                steps.retain(|step| is_committed(&versions.committed, step.txn()));
                let lists = replay::ListLengths::new(recorded);
                verified(snapshots::explains(&recorded.table, &steps, (execution, respects), lists).is_ok())
            }
            PolygraphResult::NoVersionOrder(cycles) => {
                let what = Phenomenon::NoSnapshots(respects);
                Err(Failure::Violated(what, vec![explainer::no_version_order(explainer, what, &cycles, &[])]))
            }
            PolygraphResult::LimitReached { choices } => Err(Failure::Undecided(format!(
                "the search for an order of the appends that were never read was given up after {choices} choices; a last \
                 read of every key would show that order"
            ))),
        }
    }
}

/// Returns why the verdict must be unknown, although no forbidden anomaly was found.
fn unknown_reason(recorded: &RecordedLists, versions: &ListVersions) -> Option<String> {
    let table = &recorded.table;
    if let Some(AmbiguousList { key, one, other }) = versions.ambiguous.first() {
        let [first, second] = [one, other]
            .map(|append| EventNumber::from(table.invoked(recorded.txn_of_append[*append as usize])));
        return Some(format!(
            "duplicate appends: {} was appended to {} at event {} and again at event {}; every value must be appended once \
             at most to each list",
            recorded.values[*one as usize],
            table.key(*key),
            first,
            second
        ));
    }
    if let Some(why) = table.vacuity() {
        return Some(why);
    }
    let divergent = recorded.lists.divergent_reads().first()?;
    Some(format!(
        "the reads of {} disagree on the order of its elements, first at event {}, so its versions have no known order; \
         expect read-committed, which forbids this, to see the reads",
        table.key(divergent.key),
        EventNumber::from(table.completed(divergent.txn))
    ))
}

/// Returns the appends that were never read, by list. Their order is unknown.
fn unseen(recorded: &RecordedLists, versions: &ListVersions) -> Vec<VersionGroup> {
    let mut groups = Vec::new();
    for key in 0..recorded.table.keys() as u32 {
        let writers = versions.unseen(key);
        if writers.len() > 1 {
            // Under snapshot isolation the writers of a list do not overlap, and a snapshot is taken soon
            // after the invocation.
            let versions = writers.iter().map(|&writer| Version {
                writer,
                guessed_time: u64::from(writer),
                readers: Vec::new(),
            });
            groups.push(VersionGroup { versions: versions.collect(), certain: Vec::new() });
        }
    }
    groups
}

impl Checker for ListAppend {
    fn name(&self) -> &'static str {
        "list-append"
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
