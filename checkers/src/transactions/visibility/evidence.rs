//! Turns a violation in the graph into dependencies between transactions, each with the accesses that show
//! it.
//!
//! A violation arrives as a closed walk through commits, views and auxiliary vertices. The walk is cut at the
//! vertices that belong to a transaction. For each piece between two transactions, the accesses of both are
//! searched for a pair that causes the edge. If the pair relies on a guessed order of two versions, that
//! [`Choice`] is recorded: the violation is certain only if it has no choices.

use super::accesses::{Access, Accesses, INITIAL, VersionOrder};
use super::view_graph::{COMMIT, ViewGraph};
use super::violations::Walk;
use crate::transactions::explainer::{Explainer, NamedTxn};
use crate::transactions::graph::cycle_finder::Cycle;
use crate::transactions::graph::kind;
use crate::transactions::search::polygraph::Choice;
use crate::transactions::txn_table::TxnTable;
use std::ops::Range;

/// A dependency between two transactions.
#[derive(Debug, Clone, Copy)]
struct Dependency {
    from: u32,
    to: u32,
    kind: u32,
    /// An access of each that shows the dependency; `None` for the order of a process.
    accesses: Option<(Access, Access)>,
    /// The order of two versions on which it depends, if the history does not show that order.
    choice: Option<Choice>,
}

/// A cycle of dependencies that violates a rule if its choices are made.
#[derive(Debug)]
pub(super) struct Evidence {
    dependencies: Vec<Dependency>,
    pub choices: Vec<Choice>,
}

impl Evidence {
    /// Looks up the accesses behind each step of a walk. Returns `None` if there are none, which is a bug.
    pub fn of(graph: &ViewGraph<'_>, order: &VersionOrder, mut walk: Walk) -> Option<Evidence> {
        // An `rw` edge continues in the `ww` edges after it, so the walk should not end between them.
        let first = walk.iter().position(|(_, kind)| *kind == kind::RW).unwrap_or(0);
        walk.rotate_left(first);
        let mut ends = Vec::new();
        for (at, (vertex, _)) in walk.iter().enumerate() {
            if graph.txn_of(*vertex).is_some() {
                ends.push(at);
            }
        }
        ends.push(walk.len());

        let mut dependencies: Vec<Dependency> = Vec::new();
        for pair in ends.windows(2) {
            let (from, _) = walk[pair[0]];
            let (to, _) = walk[pair[1] % walk.len()];
            if graph.txn_of(from) == graph.txn_of(to) {
                continue;
            }
            let mut kinds = walk[pair[0]..pair[1]].iter().map(|(_, kind)| *kind);
            let kind = kinds.find(|kind| ![kind::CONTINUATION, COMMIT].contains(kind))?;
            let mut dependency = look_up(graph, order, from, to, kind)?;
            while let Some(longer) =
                dependencies.last().and_then(|last| join(graph, order, *last, dependency))
            {
                dependencies.pop();
                dependency = longer;
            }
            dependencies.push(dependency);
        }

        let earliest = (0..dependencies.len()).min_by_key(|at| dependencies[*at].from)?;
        dependencies.rotate_left(earliest);
        let mut choices: Vec<Choice> = dependencies.iter().filter_map(|one| one.choice).collect();
        choices.sort_unstable();
        choices.dedup();
        Some(Evidence { dependencies, choices })
    }

    pub fn cycle(&self) -> Cycle {
        self.dependencies.iter().map(|one| (one.from, one.kind)).collect()
    }
}

/// Returns the dependency of this kind between two vertices, if possible one that depends on no choice.
fn look_up(graph: &ViewGraph<'_>, order: &VersionOrder, from: u32, to: u32, kind: u32) -> Option<Dependency> {
    let accesses = graph.accesses;
    let one = graph.txn_of(from)?;
    let other = graph.txn_of(to)?;
    if kind == kind::PROCESS {
        return Some(Dependency { from: one, to: other, kind, accesses: None, choice: None });
    }

    let mut first_chosen = None;
    for first in accesses_of(graph, from, one) {
        for second in accesses_of(graph, to, other) {
            if !shows_dependency(graph, order, kind, first, second) {
                continue;
            }
            let found = dependency(accesses, order, kind, accesses.all[first], accesses.all[second]);
            if found.choice.is_none() {
                return Some(found);
            }
            first_chosen.get_or_insert(found);
        }
    }
    first_chosen
}

/// Returns the indexes of the accesses that a vertex stands for: one access, or all of its transaction `txn`.
fn accesses_of(graph: &ViewGraph<'_>, vertex: u32, txn: u32) -> Range<usize> {
    match graph.access_of(vertex) {
        Some(index) => index..index + 1,
        None => graph.accesses.span(txn),
    }
}

/// Returns whether the accesses with the indexes `first` and `second` show a dependency of this kind.
fn shows_dependency(
    graph: &ViewGraph<'_>,
    order: &VersionOrder,
    kind: u32,
    first: usize,
    second: usize,
) -> bool {
    let accesses = graph.accesses;
    let earlier = accesses.all[first];
    let later = accesses.all[second];
    if earlier.key != later.key {
        return false;
    }
    match (kind, earlier.is_write, later.is_write) {
        (kind::RW, false, true) if !graph.rule.others_see_all && !graph.is_ordered(first) => false,
        (kind::WW, true, true) | (kind::RW, false, true) => {
            order.after(accesses, earlier) <= order.end_before(accesses, later)
        }
        (kind::WR, true, false) if accesses.are_lists => {
            later.version != INITIAL && earlier.version <= later.version
        }
        (kind::WR, true, false) => earlier.version == later.version,
        _ => false,
    }
}

fn dependency(
    accesses: &Accesses<'_>,
    order: &VersionOrder,
    kind: u32,
    earlier: Access,
    later: Access,
) -> Dependency {
    let choice = if kind == kind::WR { None } else { order.choice(accesses, earlier, later) };
    Dependency { from: earlier.txn, to: later.txn, kind, accesses: Some((earlier, later)), choice }
}

/// Returns one dependency for two consecutive ones on the same object, if the transaction between them does
/// not matter. That shortens the explanation, and rules out more orders at once.
fn join(
    graph: &ViewGraph<'_>,
    order: &VersionOrder,
    first: Dependency,
    second: Dependency,
) -> Option<Dependency> {
    let (earlier, _) = first.accesses?;
    let (_, later) = second.accesses?;
    let kind = match (first.kind, second.kind) {
        _ if earlier.key != later.key || earlier.txn == later.txn => return None,
        (kind::WW, kind::WW) => kind::WW,
        // Under a gradual rule, `rw` leads to the commit of a transaction, but `ww` to one of its accesses.
        (kind::RW, kind::WW) if !graph.rule.gradual => kind::RW,
        (kind::WW, kind::WR) if graph.accesses.are_lists => kind::WR,
        _ => return None,
    };
    let joined = dependency(graph.accesses, order, kind, earlier, later);
    let is_less_certain = joined.choice.is_some() && first.choice.is_none() && second.choice.is_none();
    if is_less_certain { None } else { Some(joined) }
}

/// Explains the dependencies of some evidence by its accesses, which `explainer` describes.
pub(super) struct EvidenceExplainer<'e> {
    pub explainer: &'e dyn Explainer,
    pub accesses: &'e Accesses<'e>,
    pub evidence: &'e Evidence,
}

impl Explainer for EvidenceExplainer<'_> {
    fn table(&self) -> &TxnTable {
        self.explainer.table()
    }

    fn describe_mop(&self, txn: u32, at: usize) -> String {
        self.explainer.describe_mop(txn, at)
    }

    fn because(&self, from: NamedTxn<'_>, to: NamedTxn<'_>, kind: u32) -> Option<(u32, String)> {
        let mut all = self.evidence.dependencies.iter();
        let dependency = all.find(|one| (one.from, one.to, one.kind) == (from.number, to.number, kind))?;
        let (earlier, later) = dependency.accesses?;
        let one = from.name;
        let other = to.name;
        let first = self.describe_mop(earlier.txn, earlier.at as usize);
        let second = self.describe_mop(later.txn, later.at as usize);
        let is_unread =
            self.accesses.are_lists && later.version >= self.accesses.first_unordered[later.key as usize];

        let why = match (kind, dependency.choice) {
            (kind::WR, _) => format!("{other} saw {one}'s {first} in its part {}, {second}", later.at + 1),
            (kind::RW, None) => {
                format!("{one} missed {other}'s {second} in its part {}, {first}", earlier.at + 1)
            }
            (kind::RW, Some(_)) => {
                format!(
                    "if {other}'s {second} came after what {one} saw in its part {}, {first}",
                    earlier.at + 1
                )
            }
            (_, Some(_)) => format!("if {other}'s {second} came after {one}'s {first}"),
            _ if is_unread => {
                format!("{other}'s {second}, which no read returned, came after {one}'s {first}")
            }
            _ => format!("{other}'s {second} came after {one}'s {first}"),
        };
        Some((earlier.key, why))
    }
}
