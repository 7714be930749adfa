//! Explains anomalies of transactions in sentences, for lists and registers alike.
//!
//! An explanation names its transactions T1, T2 and so on. It gives the reasons first, then the models that
//! the anomaly rules out, and then a line for each transaction. Only the reason for a dependency and the text
//! of a micro-operation differ between lists and registers; the trait [`Explainer`] supplies these.

use super::Isolation;
use super::graph::cycle_finder::{Cycle, edges_of};
use super::graph::kind;
use super::phenomenon::{Order, Phenomenon};
use super::txn_table::{NEVER, TxnOutcome, TxnTable};
use crate::explanation::times::shown_times;
use crate::explanation::{hints, phrase};
use crate::{Anomaly, CycleStep};
use history::{EventNumber, Key};
use std::collections::BTreeSet;

/// The number of micro-operations of a transaction that an explanation lists.
const LISTED: usize = 8;

/// The number of cycles that an explanation lists if several together rule out every order.
const MAX_CYCLES: usize = 4;

/// A transaction in an explanation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NamedTxn<'n> {
    /// The number of the transaction in the [`TxnTable`].
    pub number: u32,
    /// The name of the transaction in the explanation, such as `T1`.
    pub name: &'n str,
}

/// Describes the transactions of a history and the dependencies between them. Lists and registers each have
/// an implementation.
pub(crate) trait Explainer {
    /// Returns the transactions of the history.
    fn table(&self) -> &TxnTable;

    /// Describes the micro-operation at position `at` of the transaction `txn`, with its result:
    /// `read k0 [1 2]`.
    fn describe_mop(&self, txn: u32, at: usize) -> String;

    /// Explains why `from` must come before `to`, by a dependency of this [`kind`]. Returns the number of the
    /// object concerned and the reason, or `None` if there is no such dependency.
    fn because(&self, from: NamedTxn<'_>, to: NamedTxn<'_>, kind: u32) -> Option<(u32, String)>;
}

/// Describes the transaction with this number: its process, node, micro-operations, events and times.
pub(crate) fn txn(explainer: &dyn Explainer, number: u32) -> String {
    let table = explainer.table();
    let mops = describe_mops(explainer, number).join(", ");
    let process = table.process_name(number);
    let node = table.node(number).location_suffix();
    format!("{process}{node}: {mops} ({})", when(table, number))
}

/// Describes the first micro-operations of a transaction.
fn describe_mops(explainer: &dyn Explainer, number: u32) -> Vec<String> {
    let span = explainer.table().span(number);
    let mut mops: Vec<String> =
        span.clone().take(LISTED).map(|at| explainer.describe_mop(number, at - span.start)).collect();
    if span.len() > LISTED {
        mops.push(format!("and {} more", span.len() - LISTED));
    }
    mops
}

/// Describes when a transaction ran.
fn when(table: &TxnTable, number: u32) -> String {
    let ended = table.completed(number);
    let from = EventNumber::from(table.invoked(number));
    let to = EventNumber::from(ended);
    let (begin, end) = table.times(number);
    let (last_begin, _) = table.times(table.len() as u32 - 1);
    let late = last_begin.max(if ended == NEVER { begin } else { end });
    let [both, begin, end] = [&[begin, end][..], &[begin], &[end]].map(|times| shown_times(times, late));
    match (table.outcome_of(number), ended) {
        (_, NEVER) => format!("event {from}{begin}, never completed"),
        (TxnOutcome::Ok, _) => format!("{}{both}", phrase::events(from, to)),
        (TxnOutcome::Fail, _) => format!("{}{both}, failed", phrase::events(from, to)),
        (TxnOutcome::Unknown, _) => format!("event {from}{begin}, unknown since event {to}{end}"),
    }
}

/// Returns a transaction as one step of a cycle that is to be drawn. `name` is its name in the explanation
/// (`T1`). `kind` and `why` describe the dependency that leads to the next transaction.
pub(crate) fn link(explainer: &dyn Explainer, number: u32, name: &str, kind: u32, why: String) -> CycleStep {
    let table = explainer.table();
    let process = table.process_name(number);
    let node = table.node(number).location_suffix();
    let description = format!("{process}{node}, {}", when(table, number));
    let kind = match kind {
        kind::WW => "ww",
        kind::WR => "wr",
        kind::RW => "rw",
        kind::PROCESS => "process",
        _ => "realtime",
    };
    CycleStep { name: name.to_owned(), who: description, parts: describe_mops(explainer, number), kind, why }
}

/// Returns the indexes of the events that invoked and completed these transactions.
pub(crate) fn events(table: &TxnTable, txns: &[u32]) -> Vec<usize> {
    let ends = txns.iter().flat_map(|txn| [table.invoked(*txn), table.completed(*txn)]);
    ends.filter(|event| *event != NEVER).map(|event| event as usize).collect()
}

/// Returns the names that an explanation uses for two transactions: `T1` for the one that was invoked first,
/// `T2` for the other.
pub(crate) fn names(table: &TxnTable, [one, other]: [u32; 2]) -> [&'static str; 2] {
    match [one, other] {
        _ if one == other => ["T1", "T1"],
        [NEVER, _] | [_, NEVER] => ["T1", "T2"],
        _ if table.invoked(other) < table.invoked(one) => ["T2", "T1"],
        _ => ["T1", "T2"],
    }
}

/// Creates the anomaly of kind `what` on `key` that is visible without a cycle. Its text consists of `reason`
/// and a description of each transaction in `both`, one of which may be `NEVER`.
pub(crate) fn direct_anomaly(
    explainer: &dyn Explainer,
    key: Key,
    what: Phenomenon,
    reason: &str,
    both: [u32; 2],
) -> Anomaly {
    let table = explainer.table();
    let mut txns: Vec<u32> = both.into_iter().filter(|txn| *txn != NEVER).collect();
    txns.sort_by_key(|txn| table.invoked(*txn));
    txns.dedup();
    let hint = hints::misrecorded(txns.iter().find_map(|txn| table.unclear(*txn)));
    anomaly(explainer, what, Some(key), vec![format!("{reason}{hint}")], &txns)
}

/// Creates an anomaly of the kind `what`. Its text has these `lines`, then the weakest consistency models
/// that forbid it, and then a line for each of `txns`, which are called `T1`, `T2` and so on.
pub(crate) fn anomaly(
    explainer: &dyn Explainer,
    what: Phenomenon,
    key: Option<Key>,
    mut lines: Vec<String>,
    txns: &[u32],
) -> Anomaly {
    let models: Vec<&str> = what.refutes().iter().map(|model| model.name()).collect();
    lines.push(format!("{what} is not allowed by {} or anything stronger.", models.join(", ")));
    for (at, number) in txns.iter().enumerate() {
        lines.push(format!("T{} is {}.", at + 1, txn(explainer, *number)));
    }
    Anomaly::new(&what.to_string(), key, lines.join("\n"), events(explainer.table(), txns))
}

/// Explains that the micro-operation with this `index` in [`TxnTable::all_mops`] disagrees with an earlier
/// one of its transaction `txn`. `writes` is the word for the writes of this kind of object.
pub(crate) fn disagreement(explainer: &dyn Explainer, txn: u32, index: u32, writes: &str) -> String {
    let mops = explainer.table().mops(txn);
    let at = index as usize - explainer.table().span(txn).start;
    let mop = explainer.describe_mop(txn, at);
    match (0..at).rfind(|before| mops[*before].key() == mops[at].key()) {
        Some(before) => format!(
            "T1's part {} ({mop}) disagrees with its part {} ({}): a transaction sees its own {writes}, and \
             no changes by others in between.",
            at + 1,
            before + 1,
            explainer.describe_mop(txn, before)
        ),
        None => format!("T1's part {} ({mop}) disagrees with what it did before.", at + 1),
    }
}

/// Creates the anomaly for a cycle of dependent transactions of the class `what`. The text explains why each
/// transaction must come before the next one.
pub(crate) fn cycle(explainer: &dyn Explainer, what: Phenomenon, cycle: &Cycle) -> Anomaly {
    let table = explainer.table();
    let names: Vec<String> = (1..=cycle.len()).map(|number| format!("T{number}")).collect();
    let mut explanation: Vec<String> = Vec::new();
    let mut links = Vec::new();
    let mut keys = BTreeSet::new();
    for (at, (from, to, kind)) in edges_of(cycle).enumerate() {
        let one = &names[at];
        let other = &names[(at + 1) % cycle.len()];
        let why = match kind {
            kind::PROCESS => format!("both are of {}, one after the other", table.process_name(to)),
            kind::REALTIME => {
                let completed = EventNumber::from(table.completed(from));
                let invoked = EventNumber::from(table.invoked(to));
                format!(
                    "{one} had completed at event {completed} before {other} was invoked at event {invoked}"
                )
            }
            kind => {
                let from = NamedTxn { number: from, name: one };
                let to = NamedTxn { number: to, name: other };
                match explainer.because(from, to, kind) {
                    Some((number, why)) => {
                        keys.insert(number);
                        why
                    }
                    None => "the data show it".to_owned(),
                }
            }
        };
        let step = link(explainer, from, one, kind, why);
        let kind_name = if kind == kind::REALTIME { "real time" } else { step.kind };
        explanation.push(format!("{one} must come before {other}: {} ({kind_name}).", step.why));
        links.push(step);
    }
    let consequence = match what {
        Phenomenon::Cycle(_, Order::Plain) => ": no order of them is possible",
        Phenomenon::Cycle(_, Order::Process) => {
            ": no order of them is possible that respects the order of each process"
        }
        Phenomenon::Cycle(_, Order::Realtime) => ": no order of them is possible that respects real time",
        _ => "",
    };
    explanation.push(format!("So each would have to come before itself{consequence}."));
    let txns: Vec<u32> = cycle.iter().map(|(txn, _)| *txn).collect();
    let key = if keys.len() == 1 { keys.first().map(|key| table.key(*key)) } else { None };
    Anomaly { circles: vec![links], ..anomaly(explainer, what, key, explanation, &txns) }
}

/// Returns the name of a transaction by its position among the sorted `txns` of an explanation.
pub(crate) fn name_among(txns: &[u32], number: u32) -> String {
    format!("T{}", txns.partition_point(|txn| *txn < number) + 1)
}

/// Creates the anomaly that no order of the versions explains the history. Whatever the order, at least one
/// of `cycles` closes; the text explains the first few of them. A cycle is explained by the entry of
/// `of_cycles` with the same index if there is one, else by `explainer`.
pub(crate) fn no_version_order(
    explainer: &dyn Explainer,
    what: Phenomenon,
    cycles: &[Cycle],
    of_cycles: &[&dyn Explainer],
) -> Anomaly {
    let (cycles, more) = cycles.split_at(cycles.len().min(MAX_CYCLES));
    let mut txns: Vec<u32> = cycles.iter().flatten().map(|(txn, _)| *txn).collect();
    txns.sort_unstable();
    txns.dedup();
    let mut explanation = Vec::new();
    let mut drawn = Vec::new();
    for (number, cycle) in cycles.iter().enumerate() {
        let explainer = of_cycles.get(number).copied().unwrap_or(explainer);
        let mut edges = Vec::new();
        let mut links = Vec::new();
        for (from, to, kind) in edges_of(cycle) {
            let one = name_among(&txns, from);
            let other = name_among(&txns, to);
            let why = match kind {
                kind::PROCESS => Some("the same process".to_owned()),
                kind::REALTIME => Some("completed before the other was invoked".to_owned()),
                kind => explainer
                    .because(
                        NamedTxn { number: from, name: &one },
                        NamedTxn { number: to, name: &other },
                        kind,
                    )
                    .map(|(_, why)| why),
            };
            let why = why.unwrap_or_else(|| "if its version came first".to_owned());
            edges.push(format!("{one} before {other} ({why})"));
            links.push(link(explainer, from, &one, kind, why));
        }
        drawn.push(links);
        explanation.push(format!("A cycle: {}.", edges.join(", ")));
    }
    if !more.is_empty() {
        explanation.push(format!("There are {} more such cycles, and all of them are needed.", more.len()));
    }
    explanation.push(
        "Whatever the order of the versions, one of these cycles closes: no order explains all reads."
            .to_owned(),
    );
    Anomaly { circles: drawn, ..anomaly(explainer, what, None, explanation, &txns) }
}

/// Returns the strongest consistency models that allow all these anomalies.
pub(crate) fn strongest_allowed(found: impl Iterator<Item = Phenomenon> + Clone) -> Vec<Isolation> {
    let left: Vec<Isolation> =
        Isolation::common().filter(|model| !found.clone().any(|what| what.forbidden_by(*model))).collect();
    Isolation::strongest(&left)
}

/// Returns the weakest consistency models that forbid at least one of these anomalies.
pub(crate) fn weakest_forbidding(found: impl Iterator<Item = Phenomenon> + Clone) -> Vec<Isolation> {
    let refuted: Vec<Isolation> =
        Isolation::common().filter(|model| found.clone().any(|what| what.forbidden_by(*model))).collect();
    Isolation::weakest(&refuted)
}
