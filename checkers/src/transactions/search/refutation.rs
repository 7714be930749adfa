//! Verifies that a set of cycles rules out every order of versions. Shares no code with the search that found
//! them.
//!
//! A *group* contains the versions of one object, and a *choice* says that one of them comes before another.
//! Each cycle exists only if all its choices are made. Every edge is looked up again, and a new SAT solver
//! decides whether the cycles leave any order. Cycles that it does not need are removed. If the cycles do not
//! rule out every order, the checker has failed and returns unknown.

use super::polygraph::{Choice, VersionGroup};
use super::saturate::{CycleRule, ForbiddenCycle};
use crate::transactions::graph::{Edge, kind};
use batsat::{BasicSolver, Lit, SolverInterface, Var, lbool};
use petgraph::algo::has_path_connecting;
use petgraph::graphmap::DiGraphMap;
use petgraph::visit::{Dfs, Walker};
use rustc_hash::{FxHashMap, FxHashSet};

/// Groups with more versions than this are checked without transitivity (a before b and b before c imply a
/// before c). Cycles of their versions must be among those to verify.
const MAX_TRANSITIVE: usize = 100;

/// Verifies that the cycles in `all` together rule out every order of the versions, and returns those that
/// are needed for this. Returns `None` if they leave an order, or if some edge of a needed cycle is neither
/// `known` nor follows from the choices of the cycle.
pub(crate) fn core(
    known: &[Edge],
    groups: &[VersionGroup],
    rule: CycleRule,
    all: &[ForbiddenCycle],
) -> Option<Vec<ForbiddenCycle>> {
    let mut edges = KnownEdges::default();
    let named: FxHashSet<u32> = all.iter().flat_map(|one| &one.cycle).map(|(txn, _)| *txn).collect();
    for (from, to, kind) in known.iter().map(|edge| edge.ends()) {
        if kind == kind::CONTINUATION {
            edges.continuations.add_edge(from, to, ());
        } else if named.contains(&from) {
            edges.out.entry(from).or_default().push((to, kind));
        }
    }
    for group in groups {
        for (one, other) in &group.certain {
            let old = &group.versions[*one as usize];
            let new = group.versions[*other as usize].writer;
            edges.out.entry(old.writer).or_default().push((new, kind::WW));
            for reader in old.readers.iter().filter(|reader| **reader != new) {
                edges.out.entry(*reader).or_default().push((new, kind::RW));
            }
        }
    }
    let core: Vec<ForbiddenCycle> =
        needed(groups, all, MAX_TRANSITIVE)?.iter().map(|at| all[*at].clone()).collect();
    // There may be many cycles, and the path for one edge of real time can be long, so only the needed cycles
    // are checked.
    core.iter().all(|one| is_forbidden(&edges, groups, rule, one)).then_some(core)
}

/// Returns the positions in `all` of cycles whose choices together leave no order of the versions, or `None`
/// if an order is left. Transitivity is assumed for groups of which at most `max_transitive` versions are
/// involved.
pub(crate) fn needed(
    groups: &[VersionGroup],
    all: &[ForbiddenCycle],
    max_transitive: usize,
) -> Option<Vec<usize>> {
    let mut order_solver = OrderSolver { solver: BasicSolver::default(), variables: FxHashMap::default() };
    // Each cycle gives the clause that one of its choices is not made. The clause applies only if its guard
    // variable is true. All guards are assumed, so the unsatisfiable core names the needed cycles.
    let mut guards = Vec::with_capacity(all.len());
    for one in all {
        let guard = order_solver.solver.new_var_default();
        let mut clause: Vec<Lit> = one.choices.iter().map(|choice| !order_solver.literal(*choice)).collect();
        clause.push(Lit::new(guard, false));
        order_solver.solver.add_clause_reuse(&mut clause);
        guards.push(Lit::new(guard, true));
    }
    order_solver.add_orders(groups, all, max_transitive);
    if order_solver.solver.solve_limited(&guards) != lbool::FALSE {
        return None;
    }
    let needed: FxHashSet<Lit> = order_solver.solver.unsat_core().iter().copied().collect();
    Some(
        (0..all.len()).filter(|at| needed.contains(&guards[*at]) || needed.contains(&!guards[*at])).collect(),
    )
}

/// The edges that are certain, whatever the order of the versions.
#[derive(Default)]
struct KnownEdges {
    /// The edges that leave each transaction, as target and kind.
    out: FxHashMap<u32, Vec<(u32, u32)>>,
    /// Edges that continue others through auxiliary vertices.
    continuations: DiGraphMap<u32, ()>,
}

impl KnownEdges {
    /// Returns whether this edge is known, directly or through auxiliary vertices.
    fn contains(&self, from: u32, to: u32, kind: u32) -> bool {
        let mut heads = self.out.get(&from).into_iter().flatten().filter(|(_, other)| *other == kind);
        heads.any(|(head, _)| *head == to || self.is_continued(*head, to))
    }

    fn is_continued(&self, from: u32, to: u32) -> bool {
        let graph = &self.continuations;
        graph.contains_node(from) && graph.contains_node(to) && has_path_connecting(graph, from, to, None)
    }
}

/// Returns whether a choice adds this edge.
fn adds_edge(groups: &[VersionGroup], choice: Choice, from: u32, to: u32, kind: u32) -> bool {
    let versions = &groups[choice.group as usize].versions;
    let old = &versions[choice.earlier as usize];
    if versions[choice.later as usize].writer != to {
        return false;
    }
    match kind {
        kind::WW => old.writer == from,
        kind::RW => old.readers.contains(&from),
        _ => false,
    }
}

/// Whether this is a forbidden cycle if its choices are made.
fn is_forbidden(
    edges: &KnownEdges,
    groups: &[VersionGroup],
    rule: CycleRule,
    ForbiddenCycle { cycle, choices }: &ForbiddenCycle,
) -> bool {
    for (place, &(from, kind)) in cycle.iter().enumerate() {
        let (to, next_kind) = cycle[(place + 1) % cycle.len()];
        if from == to || rule.mask >> kind & 1 == 0 {
            return false;
        }
        // An `rw` edge leaves from the beginning of a transaction, so it cannot follow an edge that reaches
        // the commit. `next_node` returns an odd node for such an edge, whatever its vertices are.
        let reaches_commit = rule.next_node(0, (0, kind)).is_some_and(|node| node & 1 == 1);
        if reaches_commit && next_kind == kind::RW {
            return false;
        }
        if !edges.contains(from, to, kind)
            && !choices.iter().any(|choice| adds_edge(groups, *choice, from, to, kind))
        {
            return false;
        }
    }
    !cycle.is_empty()
}

/// Orders of versions as propositional variables.
struct OrderSolver {
    solver: BasicSolver,
    /// The variable of each choice in which the version at the lesser position comes first.
    variables: FxHashMap<Choice, Var>,
}

impl OrderSolver {
    /// Returns the literal that is true if this choice is made.
    fn literal(&mut self, choice: Choice) -> Lit {
        let solver = &mut self.solver;
        let is_ascending = choice.earlier < choice.later;
        let ascending = if is_ascending { choice } else { choice.opposite() };
        let variable = *self.variables.entry(ascending).or_insert_with(|| solver.new_var_default());
        Lit::new(variable, is_ascending)
    }

    /// Adds clauses that the versions involved have an order which follows the known pairs.
    fn add_orders(&mut self, groups: &[VersionGroup], all: &[ForbiddenCycle], max_transitive: usize) {
        let mut named: FxHashMap<u32, Vec<u32>> = FxHashMap::default();
        for choice in all.iter().flat_map(|one| &one.choices) {
            named.entry(choice.group).or_default().extend([choice.earlier, choice.later]);
        }
        for (number, mut places) in named {
            places.sort_unstable();
            places.dedup();
            let certain = DiGraphMap::from_edges(groups[number as usize].certain.iter().copied());
            for one in &places {
                for later in later(&certain, *one) {
                    if places.binary_search(&later).is_ok() {
                        let certain = self.literal(Choice { group: number, earlier: *one, later });
                        self.solver.add_clause_reuse(&mut vec![certain]);
                    }
                }
            }
            if places.len() > max_transitive {
                continue;
            }
            // Transitivity: no three versions form a cycle, in either direction.
            for (at, one) in places.iter().enumerate() {
                for (other_at, other) in places.iter().enumerate().skip(at + 1) {
                    for third in &places[other_at + 1..] {
                        let [ab, bc, ac] = [(*one, *other), (*other, *third), (*one, *third)]
                            .map(|(earlier, later)| self.literal(Choice { group: number, earlier, later }));
                        self.solver.add_clause_reuse(&mut vec![!ab, !bc, ac]);
                        self.solver.add_clause_reuse(&mut vec![ab, bc, !ac]);
                    }
                }
            }
        }
    }
}

/// Returns the versions that certainly come after a version.
fn later(certain: &DiGraphMap<u32, ()>, version: u32) -> impl Iterator<Item = u32> + '_ {
    let reached = certain.contains_node(version).then(|| Dfs::new(certain, version).iter(certain));
    reached.into_iter().flatten().filter(move |other| *other != version)
}
