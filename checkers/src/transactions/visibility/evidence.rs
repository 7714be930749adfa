//! Turns a violation in the graph into dependencies between transactions, each with the accesses that show
//! it.

use super::accesses::{Access, Accesses, INITIAL, VersionOrder};
use super::view_graph::{COMMIT, ViewGraph};
use super::violations::Walk;
use crate::transactions::explainer::Explainer;
use crate::transactions::graph::cycle_finder::Cycle;
use crate::transactions::graph::kind;
use crate::transactions::search::polygraph::Choice;
use crate::transactions::txn_table::TxnTable;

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
        let mut ends: Vec<usize> = (0..walk.len()).filter(|at| graph.txn_of(walk[*at].0).is_some()).collect();
        ends.push(walk.len());

        let mut dependencies: Vec<Dependency> = Vec::new();
        for pair in ends.windows(2) {
            let from = walk[pair[0]].0;
            let to = walk[pair[1] % walk.len()].0;
            if graph.txn_of(from) == graph.txn_of(to) {
                continue;
            }
            let mut kinds = walk[pair[0]..pair[1]].iter().map(|(_, kind)| *kind);
            let kind = kinds.find(|kind| ![kind::CONTINUATION, COMMIT].contains(kind))?;
            let mut dependency = look_up(graph, order, (from, to), kind)?;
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
fn look_up(
    graph: &ViewGraph<'_>,
    order: &VersionOrder,
    (from, to): (u32, u32),
    kind: u32,
) -> Option<Dependency> {
    let accesses = graph.accesses;
    let one = graph.txn_of(from)?;
    let other = graph.txn_of(to)?;
    if kind == kind::PROCESS {
        return Some(Dependency { from: one, to: other, kind, accesses: None, choice: None });
    }

    let indexes = |vertex, txn| graph.access_of(vertex).map_or(accesses.span(txn), |index| index..index + 1);
    let pairs = indexes(from, one).flat_map(|first| indexes(to, other).map(move |second| (first, second)));
    let shows = |(first, second): &(usize, usize)| {
        let earlier = accesses.all[*first];
        let later = accesses.all[*second];
        let comes_before = || order.after(accesses, earlier) <= order.end_before(accesses, later);
        match (kind, earlier.is_write, later.is_write) {
            _ if earlier.key != later.key => false,
            (kind::WW, true, true) => comes_before(),
            (kind::RW, false, true) => {
                (graph.rule.others_see_all || graph.is_ordered(*first)) && comes_before()
            }
            (kind::WR, true, false) if accesses.are_lists => {
                later.version != INITIAL && earlier.version <= later.version
            }
            (kind::WR, true, false) => earlier.version == later.version,
            _ => false,
        }
    };
    let between = |(first, second): (usize, usize)| {
        dependency(accesses, order, kind, (accesses.all[first], accesses.all[second]))
    };
    pairs.filter(shows).map(between).min_by_key(|one| one.choice.is_some())
}

fn dependency(
    accesses: &Accesses<'_>,
    order: &VersionOrder,
    kind: u32,
    (earlier, later): (Access, Access),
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
    let joined = dependency(graph.accesses, order, kind, (earlier, later));
    let is_less_certain = joined.choice.is_some() && first.choice.is_none() && second.choice.is_none();
    if !is_less_certain { Some(joined) } else { None }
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

    fn because(&self, from: (u32, &str), to: (u32, &str), kind: u32) -> Option<(u32, String)> {
        let mut all = self.evidence.dependencies.iter();
        let dependency = all.find(|one| (one.from, one.to, one.kind) == (from.0, to.0, kind))?;
        let (earlier, later) = dependency.accesses?;
        let describe = |access: Access| self.describe_mop(access.txn, access.at as usize);
        let one = from.1;
        let other = to.1;
        let first = describe(earlier);
        let second = describe(later);
        let is_unread =
            self.accesses.are_lists && later.version >= self.accesses.unordered[later.key as usize];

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
