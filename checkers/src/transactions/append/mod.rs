//! Checks transactions of reads and appends of lists.
//!
//! After Kingsbury and Alvaro, *Elle: Inferring Isolation Anomalies from Experimental Observations* (VLDB 14(3),
//! 2020). A list contains its whole history: a read of `[1 2 3]` shows that 2 was appended after 1 and 3 after 2. So
//! the longest read of a list gives the order of its versions, and every other read must be a prefix of it. One pass
//! over the elements and one over the transactions find:
//!
//! * anomalies that need no cycle: `duplicate-elements`, `garbage-read`, `incompatible-order`, `cyclic-versions`,
//!   `dirty-update`, `G1a`, `G1b`, `internal`, `future-read`, `lost-update`;
//! * dependencies: `ww` from the writer of an element to the writer of the next, `wr` from the writer of the last
//!   element read to the reader, `rw` from the reader to the writer of the next element. Appends that were never read
//!   come after all that were;
//! * the order of each process, and real time by a chain of moments: three edges a transaction, whatever the
//!   concurrency.
//!
//! Tarjan's algorithm (in Pearce's form) finds the components with cycles. Only in those are the classes of cycles
//! decided, each by another run in linear time: `G0` on `ww`; `G1c` on `ww` and `wr`; snapshot isolation on the
//! *doubled* graph, in which no two `rw` may follow one another; `G2-item` on all edges; each without order, with
//! process order and with real time. Where snapshot isolation is violated, `G-single` is distinguished from
//! `G-nonadjacent` by a search between the ends of each `rw` edge, which has a limit of 50 million steps. Beyond it,
//! and only if the expected model depends on it, the verdict is unknown. Then a short cycle is found for each anomaly
//! reported, and every edge of it is explained.
//!
//! If a history has snapshots but no serial order, the order of appends that were never read may matter. It is
//! searched for, which is NP-complete ([`polygraph`](super::search::polygraph)).

mod explain_lists;
mod lists;
mod recorded;
mod replay;
mod scan;
mod versions;

use super::Isolation;
use super::cycle_analysis::CycleAnalysis;
use super::direct_anomalies::DirectAnomalies;
use super::graph::Edge;
use super::graph::order;
use super::phenomenon::Phenomenon;
use super::recorder::{OnlineTxnChecker, TxnChecker, TxnRecorder};
use super::search::polygraph::{Polygraph, PolygraphResult, Version, VersionGroup};
use super::search::saturate::ExecutionKind;
use super::timestamp_check::TimestampCheck;
use super::txn_report::{ReportBuilder, checker_bug_message};
use super::{explainer, weaker_level};
use crate::explanation::hints;
use crate::{Anomaly, Budget, Checker, OnlineChecker, Report};
use explain_lists::ListExplainer;
use history::{EventNumber, History};
use recorded::RecordedLists;
use scan::Scan;
use versions::ListVersions;

/// The bytes that the check takes for a transaction or a micro-operation.
const BYTES: usize = 70;

/// Checks transactions of reads and appends of lists against a consistency model.
///
/// Every value must be appended at most once to each list. The verdict is invalid if and only if an anomaly was found
/// that the model forbids. What the verdict valid means depends on the model:
/// * For serializable models (plain, strong-session or strict), a serial order was found, executed again, and explains
///   every read.
/// * For models of snapshot isolation, an execution with snapshots was found and verified likewise.
/// * For every other model, no anomaly was found that it forbids. This decides `read-uncommitted`, `read-committed` and
///   `consistent-view` as Adya defines them, except for the order among appends that were never read.
///   For causal models, a history without such anomalies may still be a violation: check registers instead
///   ([`RwRegister`](crate::RwRegister)).
///
/// ```
/// # use tribunal_checkers as checkers;
/// use checkers::{Budget, Checker, Isolation, ListAppend, Verdict};
/// use history::{Call, Event, History, Key, Mop, MopResult, NodeId, Outcome, ProcessId, Reply, Time, Value};
///
/// // Two concurrent transactions: each reads the list that the other appends to, and both find it empty.
/// let (x, y) = (Key(0), Key(1));
/// let skew = |read, append| Call::Txn { mops: vec![Mop::Read { key: read }, Mop::Append { key: append, value: Value(1) }] };
/// let empty = Outcome::Ok(Reply::Txn(vec![MopResult::List(vec![]), MopResult::Done]));
/// let mut history = History::new();
/// for (process, call) in [(0, skew(x, y)), (1, skew(y, x))] {
///     history.push(Time(0), Event::Invoke { process: ProcessId(process), node: NodeId(1), call }).unwrap();
/// }
/// for process in [0, 1] {
///     history.push(Time(1), Event::Complete { process: ProcessId(process), outcome: empty.clone() }).unwrap();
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
        if let Some((event, why)) = &recorded.unsupported {
            return Report::unknown(self.name(), format!("event {}: {why}", EventNumber(*event)));
        }
        let needed = BYTES * (recorded.table.len() + recorded.table.all_mops().len());
        if needed > budget.bytes {
            let (txns, needed, have) = (recorded.table.len(), needed >> 20, budget.bytes >> 20);
            let why = format!("{txns} transactions need {needed} MiB, but --memory-budget allows {have} MiB");
            return Report::unknown(self.name(), why);
        }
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
        let mut found = direct.counts.clone();
        found.extend(&analysis.counts);
        let mut report_builder =
            ReportBuilder { checker: self.name(), expect: self.expect, table: &recorded.table, found };
        let explainer = ListExplainer { recorded, versions: &versions };
        let (execution, respects) = (self.expect.execution(), self.expect.respects());
        let lists = replay::ListLengths::new(recorded);
        let stamps = TimestampCheck::check_order(&explainer, &versions.committed, execution, respects, lists);
        let mut report = if report_builder.is_violated() {
            let direct = direct.kept.iter().filter(|anomaly| anomaly.what.forbidden_by(self.expect));
            let cycles = analysis.cycles.iter().filter(|(what, _)| what.forbidden_by(self.expect));
            let cycles = cycles.map(|(what, cycle)| explainer::cycle(&explainer, *what, cycle));
            report_builder
                .report(direct.map(|anomaly| explainer.explain_direct(anomaly)).chain(cycles).collect(), None)
        } else {
            match self.confirm(&explainer, &analysis, stamps.is_proof(), (vertices, &edges), budget) {
                Ok(()) => report_builder.report(Vec::new(), None),
                Err(Failure::Undecided(unknown_reason)) => {
                    report_builder.report(Vec::new(), Some(unknown_reason))
                }
                Err(Failure::Violated(what, anomaly)) => {
                    report_builder.found.insert(what, 1);
                    report_builder.report(vec![anomaly], None)
                }
            }
        };
        if report_builder.is_violated() && versions.ambiguous.is_empty() {
            let proves = |level: Isolation, budget: &Budget| {
                let confirm = || {
                    ListAppend::new(level).confirm(&explainer, &analysis, false, (vertices, &edges), budget)
                };
                level.implies(Isolation::SnapshotIsolation) && confirm().is_ok()
            };
            report = weaker_level::add_to(report, self.expect, &report_builder.found, budget, proves);
        }
        stamps.measure(report).measure("committed appends never read", versions.unseen_appends)
    }
}

impl ListAppend {
    /// Creates a checker that expects this consistency model.
    pub fn new(expect: Isolation) -> ListAppend {
        ListAppend { expect }
    }

    /// Confirms the expected model after no anomaly was found that it forbids.
    fn confirm(
        self,
        explainer: &ListExplainer<'_>,
        analysis: &CycleAnalysis,
        is_proved: bool,
        (vertices, edges): (u32, &[Edge]),
        budget: &Budget,
    ) -> Result<(), Failure> {
        let (recorded, versions) = (explainer.recorded, explainer.versions);
        if let Some(unknown_reason) = unknown_reason(recorded, versions, analysis, self.expect) {
            return Err(Failure::Undecided(unknown_reason));
        }
        if is_proved || !self.expect.implies(Isolation::SnapshotIsolation) {
            return Ok(());
        }
        let respects = self.expect.respects();
        if let Some(order) = analysis.order(&recorded.table, &versions.committed, respects) {
            let explains = replay::explains(recorded, &order, respects);
            return if explains { Ok(()) } else { Err(Failure::Undecided(checker_bug_message())) };
        }
        // There is no serial order, so the order of appends that were never read may matter.
        let groups = unseen(recorded, versions);
        match Polygraph::new(vertices as usize, edges, &groups, ExecutionKind::Snapshots, respects)
            .solve(budget)
        {
            PolygraphResult::Serial(_) | PolygraphResult::CheckerBug => {
                Err(Failure::Undecided(checker_bug_message()))
            }
            PolygraphResult::Snapshots(mut steps) => {
                let is_txn = |v: u32| (v as usize) < recorded.table.len() && versions.committed[v as usize];
                steps.retain(|step| is_txn(step.txn()));
                let explains = replay::explains_snapshots(recorded, &steps, respects);
                if explains { Ok(()) } else { Err(Failure::Undecided(checker_bug_message())) }
            }
            PolygraphResult::NoVersionOrder(cycles) => {
                let what = Phenomenon::NoSnapshots(respects);
                Err(Failure::Violated(what, explainer::no_version_order(explainer, what, &cycles)))
            }
            PolygraphResult::LimitReached { choices } => Err(Failure::Undecided(format!(
                "the search for an order of the appends that were never read was given up after {choices} choices; a last \
                 read of every key would show that order"
            ))),
        }
    }
}

/// Why the expected model could not be confirmed, although no anomaly that it forbids was found at first.
enum Failure {
    /// The verdict is unknown, for this reason.
    Undecided(String),
    /// A search found this anomaly, which the expected model forbids.
    Violated(Phenomenon, Anomaly),
}

/// Returns why the verdict must be unknown, although no forbidden anomaly was found.
fn unknown_reason(
    recorded: &RecordedLists,
    versions: &ListVersions,
    analysis: &CycleAnalysis,
    expect: Isolation,
) -> Option<String> {
    let table = &recorded.table;
    if let Some((key, one, other)) = versions.ambiguous.first() {
        let event = |append: &u32| EventNumber::from(table.invoked(recorded.txn_of_append[*append as usize]));
        return Some(format!(
            "duplicate appends: {} was appended to {} at event {} and again at event {}; every value must be appended once \
             at most to each list",
            recorded.values[*one as usize],
            table.key(*key),
            event(one),
            event(other)
        ));
    }
    if !(0..table.len() as u32).any(|txn| table.has_result(txn)) {
        return Some(hints::too_little(
            "vacuous: no transaction that is known to have committed read anything",
        ));
    }
    let what = analysis.uncertain_class(expect)?;
    Some(format!(
        "{what} was found, which may be G-single: the search that decides this reached its fixed limit; expect \
         snapshot-isolation, which forbids both, or record a shorter history"
    ))
}

/// Returns the appends that were never read, by list. Their order is unknown.
fn unseen(recorded: &RecordedLists, versions: &ListVersions) -> Vec<VersionGroup> {
    let several = (0..recorded.table.keys() as u32).filter(|key| versions.unseen(*key).len() > 1);
    let group = |key: u32| {
        let guess = |txn: u32| u64::from(recorded.table.completed(txn)) << 32 | u64::from(txn);
        let version = |txn: &u32| Version { writer: *txn, guessed_time: guess(*txn), readers: Vec::new() };
        VersionGroup { versions: versions.unseen(key).iter().map(version).collect(), certain: Vec::new() }
    };
    several.map(group).collect()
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
