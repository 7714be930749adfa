//! Search for an order of versions that explains a history.
//!
//! If several transactions wrote the same object and no read shows the order of their versions, every order is
//! possible, and each adds dependencies. The question is whether some choice leaves no cycle. That is NP-complete
//! (Papadimitriou, *The Serializability of Concurrent Database Updates*, 1979).
//!
//! First every order is guessed by time. If that leaves a cycle, at least one of the choices on it is wrong, which is
//! a clause for a SAT solver. The solver proposes other choices, until no cycle is left or the clauses contradict
//! each other. Only choices that lay on a cycle become variables. If the first guess fails, all consequences of what
//! is known are derived before the search ([`saturate`](super::saturate)), which leaves few choices.
//!
//! A positive answer comes with an order, which is then executed. The cycles of a negative answer are checked by
//! [`refutation`](super::refutation), which also removes those that are not needed.

use super::refutation;
use super::saturate::{CycleRule, ExecutionKind, ForbiddenCycle, Saturated};
use super::snapshots::{self, ExecutionStep};
use crate::Budget;
use crate::transactions::graph::cycle_finder::{Cycle, CycleFinder};
use crate::transactions::graph::cycles::{CycleFinding, mask};
use crate::transactions::graph::{Components, CyclicPart, Edge, Graph, kind};
use crate::transactions::phenomenon::{Class, Order};
use batsat::{BasicSolver, Lit, SolverInterface, Var, lbool};
use rustc_hash::{FxHashMap, FxHashSet};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The most cycles that are looked for in each component before the solver runs again.
const MAX_CYCLES: usize = 64;

/// The most bytes of the matrix with which consequences are derived, if a quarter of the memory budget is not less.
const BYTES: usize = 1 << 29;

/// The versions of one object, for which the search has to find an order.
#[derive(Debug, Clone, Default)]
pub(crate) struct VersionGroup {
    /// The versions of the object in any order, without its initial version.
    pub versions: Vec<Version>,
    /// The pairs with a known order: the positions in `versions` of the earlier and the later version. Sorted.
    pub certain: Vec<(u32, u32)>,
}

/// A version of an object, with its writer, its presumed time and its readers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Version {
    /// The number of the transaction that wrote the version.
    pub writer: u32,
    /// The presumed place of the version among the others of its object: a sort key without a unit. The search first
    /// tries the versions in ascending order of it.
    pub guessed_time: u64,
    /// The numbers of the transactions that read the version.
    pub readers: Vec<u32>,
}

/// The search for an order of versions that explains a history: the known dependencies, and the pairs of versions for
/// which an order has to be chosen.
pub(crate) struct Polygraph<'p> {
    vertices: usize,
    /// The known dependencies.
    edges: &'p [Edge],
    groups: &'p [VersionGroup],
    execution: ExecutionKind,
    order: Order,
    /// For each group, the pairs with a known or derived order, and whether it is known without a derivation.
    certain: Vec<Vec<(u32, u32, bool)>>,
    /// The choices that were derived.
    derived: FxHashSet<Choice>,
    /// The variable of each choice on some cycle: the group and two positions in the guessed order. True means the
    /// opposite order.
    variables: FxHashMap<Choice, Var>,
    /// The same, by group.
    chosen: FxHashMap<u32, Vec<(u32, u32, Var)>>,
    solver: BasicSolver,
    refuted: Vec<ForbiddenCycle>,
    /// Cycles of versions of one object that the search excluded, as cycles of their writers.
    version_cycles: Vec<ForbiddenCycle>,
}

/// The result of the search for an order of versions that explains a history.
#[derive(Debug)]
pub(crate) enum PolygraphResult {
    /// An order of the versions explains the history: the transactions can run one after another in the order given
    /// here. It also contains the auxiliary vertices of the dependency graph, which are to be ignored.
    Serial(Vec<u32>),
    /// An order of the versions explains the history if transactions read from snapshots: they can begin and commit in
    /// this sequence.
    Snapshots(Vec<ExecutionStep>),
    /// No order of the versions explains the history: each order closes at least one of these cycles. The simplest
    /// cycles come first.
    NoVersionOrder(Vec<Cycle>),
    /// The checker has a bug: the known orders of versions form a cycle, or its own verification rejected the cycles
    /// that should rule out every order.
    CheckerBug,
    /// The search ended without an answer, usually because the time was used up. `choices` is the number of pairs of
    /// versions for which it had to choose an order.
    LimitReached { choices: usize },
}

impl<'p> Polygraph<'p> {
    /// Prepares the search in a dependency graph with `vertices` vertices and the known `edges`. `groups` contains the
    /// versions to be ordered. The expected consistency model requires an execution of the kind `execution` that
    /// respects `order`.
    pub fn new(
        vertices: usize,
        edges: &'p [Edge],
        groups: &'p [VersionGroup],
        execution: ExecutionKind,
        order: Order,
    ) -> Self {
        let known = |(one, other): &(u32, u32)| (*one, *other, true);
        let certain = groups.iter().map(|group| group.certain.iter().map(known).collect()).collect();
        Polygraph {
            vertices,
            edges,
            groups,
            execution,
            order,
            certain,
            derived: FxHashSet::default(),
            variables: FxHashMap::default(),
            chosen: FxHashMap::default(),
            solver: BasicSolver::default(),
            refuted: Vec::new(),
            version_cycles: Vec::new(),
        }
    }

    /// Returns the rule by which the expected model forbids cycles.
    fn cycle_rule(&self) -> CycleRule {
        CycleRule { mask: mask(Class::G2Item, self.order), execution: self.execution }
    }

    /// Looks for an order of the versions that explains the history. Returns [`PolygraphResult::LimitReached`] if the
    /// time of `budget` is used up before.
    pub fn solve(mut self, budget: &Budget) -> PolygraphResult {
        let mut orders: Vec<Vec<u32>> = vec![Vec::new(); self.groups.len()];
        for group in 0..self.groups.len() as u32 {
            match self.arrange(group) {
                Ok(order) => orders[group as usize] = order,
                Err(_) => return PolygraphResult::CheckerBug,
            }
        }
        match self.evaluate(&orders) {
            Ok(answer) => return answer,
            Err(cycles) if cycles.is_empty() => return PolygraphResult::LimitReached { choices: 0 },
            Err(_) => {}
        }
        let limit = budget.at_most(budget.left() / 2, BYTES.min(budget.bytes / 4));
        let over = || limit.is_over();
        let saturated =
            Saturated::of(self.vertices, self.edges, self.groups, self.cycle_rule(), limit.bytes, &over);
        if let Some(saturated) = &saturated {
            if saturated.contradiction.is_some() {
                return self.refute(Some(saturated), budget);
            }
            for (group, one, other) in saturated.derived_orders.keys() {
                self.certain[*group as usize].push((*one, *other, false));
                self.derived.insert((*group, *one, *other));
            }
            for certain in &mut self.certain {
                certain.sort_unstable_by_key(|(one, other, known)| (*one, *other, !known));
                certain.dedup_by_key(|(one, other, _)| (*one, *other));
            }
        }
        match self.search(&mut orders, budget) {
            Some(answer) => answer,
            None => self.refute(saturated.as_ref(), budget),
        }
    }

    /// Tries choices until there is an answer. Returns `None` if they contradict each other.
    fn search(&mut self, orders: &mut [Vec<u32>], budget: &Budget) -> Option<PolygraphResult> {
        let mut stale: Vec<u32> = (0..self.groups.len() as u32).collect();
        loop {
            if budget.is_over() {
                return Some(PolygraphResult::LimitReached { choices: self.variables.len() });
            }
            let mut contradictory = false;
            for group in stale.drain(..) {
                match self.arrange(group) {
                    Ok(order) => orders[group as usize] = order,
                    Err(cycle) => {
                        contradictory = true;
                        self.forbid(&cycle.choices);
                        self.version_cycles.push(cycle);
                    }
                }
            }
            if !contradictory {
                let cycles = match self.evaluate(orders) {
                    Ok(answer) => return Some(answer),
                    Err(cycles) => cycles,
                };
                if cycles.is_empty() {
                    return Some(PolygraphResult::LimitReached { choices: self.variables.len() });
                }
                let edge_choices = self.edge_choices(orders);
                for cycle in cycles {
                    let choices = self.choices(&edge_choices, &cycle);
                    self.forbid(&choices);
                    self.refuted.push(ForbiddenCycle { cycle, choices });
                }
            }
            if self.solver.solve_limited(&[]) != lbool::TRUE {
                return None;
            }
            stale.extend(self.chosen.keys());
            stale.sort_unstable();
        }
    }

    /// Returns the cycles that rule out every order, if they do.
    fn refute(self, saturated: Option<&Saturated<'_>>, budget: &Budget) -> PolygraphResult {
        let rule = self.cycle_rule();
        let mut all = self.refuted;
        if let Some(saturated) = saturated {
            let wanted = all.iter().chain(&self.version_cycles).flat_map(|one| &one.choices).copied();
            let wanted: Vec<Choice> = wanted.filter(|choice| self.derived.contains(choice)).collect();
            // The contradiction may have been found at the end of the budget.
            let limit = Budget::new(budget.left().max(std::time::Duration::from_secs(2)), budget.bytes);
            let Some(mut reasons) = saturated.reasons(wanted, &|| limit.is_over()) else {
                return PolygraphResult::LimitReached { choices: self.variables.len() };
            };
            all.append(&mut reasons);
        }
        let core = refutation::core(self.edges, self.groups, rule, &all).or_else(|| {
            // For objects with many versions, the verification excludes no cycles of versions by itself.
            all.extend(self.version_cycles);
            refutation::core(self.edges, self.groups, rule, &all)
        });
        match core {
            Some(mut core) => {
                core.sort_by_key(|one| (one.choices.len(), one.cycle.len()));
                PolygraphResult::NoVersionOrder(core.into_iter().map(|one| one.cycle).collect())
            }
            None => PolygraphResult::CheckerBug,
        }
    }

    /// Adds the clause that at least one of these choices is wrong. Each is a group and two positions, the first of
    /// which comes first. Derived choices are left out, because they cannot be wrong.
    fn forbid(&mut self, choices: &[Choice]) {
        let mut clause: Vec<Lit> = Vec::new();
        for (group, one, other) in choices.iter().filter(|choice| !self.derived.contains(choice)) {
            let versions = &self.groups[*group as usize].versions;
            let guess = |place: u32| (versions[place as usize].guessed_time, place);
            let as_guessed = guess(*one) < guess(*other);
            let (first, second) = if as_guessed { (*one, *other) } else { (*other, *one) };
            let solver = &mut self.solver;
            let chosen = &mut self.chosen;
            let variable = *self.variables.entry((*group, first, second)).or_insert_with(|| {
                let variable = solver.new_var_default();
                chosen.entry(*group).or_default().push((first, second, variable));
                variable
            });
            clause.push(Lit::new(variable, as_guessed));
        }
        self.solver.add_clause_reuse(&mut clause);
    }

    /// Orders the versions of a group by the known and chosen pairs, otherwise as guessed.
    ///
    /// # Errors
    /// A cycle, if the known and chosen pairs form one.
    fn arrange(&self, number: u32) -> Result<Vec<u32>, ForbiddenCycle> {
        let group = &self.groups[number as usize];
        let count = group.versions.len();
        let mut after: Vec<Vec<(u32, bool)>> = vec![Vec::new(); count];
        let mut waits = vec![0u32; count];
        let mut link = |one: u32, other: u32, certain: bool| {
            after[one as usize].push((other, certain));
            waits[other as usize] += 1;
        };
        self.certain[number as usize].iter().for_each(|(one, other, known)| link(*one, *other, *known));
        for (one, other, variable) in self.chosen.get(&number).into_iter().flatten() {
            match self.solver.value_var(*variable) {
                value if value == lbool::TRUE => link(*other, *one, false),
                value if value == lbool::FALSE => link(*one, *other, false),
                _ => {}
            }
        }
        let guess = |place: u32| Reverse((group.versions[place as usize].guessed_time, place));
        let free = (0..count as u32).filter(|place| waits[*place as usize] == 0);
        let mut ready: BinaryHeap<_> = free.map(guess).collect();
        let mut order = Vec::with_capacity(count);
        while let Some(Reverse((_, place))) = ready.pop() {
            order.push(place);
            for (next, _) in &after[place as usize] {
                waits[*next as usize] -= 1;
                if waits[*next as usize] == 0 {
                    ready.push(guess(*next));
                }
            }
        }
        if order.len() == count { Ok(order) } else { Err(waiting_cycle(number, group, &after, &waits)) }
    }

    /// Returns all dependencies under these orders of versions.
    fn edges_under(&self, orders: &[Vec<u32>]) -> Vec<Edge> {
        let mut edges = self.edges.to_vec();
        for (group, order) in self.groups.iter().zip(orders) {
            for pair in order.windows(2) {
                let (one, next) = (&group.versions[pair[0] as usize], &group.versions[pair[1] as usize]);
                edges.push(Edge::new(one.writer, next.writer, kind::WW));
                let readers = one.readers.iter().filter(|reader| **reader != next.writer);
                edges.extend(readers.map(|reader| Edge::new(*reader, next.writer, kind::RW)));
            }
        }
        edges
    }

    /// Returns the answer under these orders of versions if it is positive.
    ///
    /// # Errors
    /// Some forbidden cycles.
    fn evaluate(&self, orders: &[Vec<u32>]) -> Result<PolygraphResult, Vec<Cycle>> {
        let edges = self.edges_under(orders);
        let graph = Graph::new(self.vertices, &edges);
        let all = graph.components(mask(Class::G2Item, self.order));
        if all.is_acyclic() {
            return Ok(PolygraphResult::Serial(all.topological_order()));
        }
        let run = || snapshots::find_execution(self.vertices, &edges, self.cycle_rule(), MAX_CYCLES);
        if self.execution == ExecutionKind::Prefixes {
            return run().map(PolygraphResult::Snapshots);
        }
        let cyclic = graph.cyclic_part(&all);
        let with_snapshots = self.execution == ExecutionKind::Snapshots;
        let class = if with_snapshots { Class::GNonadjacent } else { Class::G2Item };
        let mut bad = vec![true; cyclic.components];
        if with_snapshots {
            bad = forbidden_components(&cyclic, &cyclic.graph.doubled_components(mask(class, self.order)));
        }
        if !bad.contains(&true) {
            return Ok(run().map_or(PolygraphResult::CheckerBug, PolygraphResult::Snapshots));
        }
        let mut finder = CycleFinder::new(&cyclic);
        let finding = |component: u32| CycleFinding {
            component,
            class,
            order: self.order,
            hint: None,
            limit_reached: false,
        };
        let bad = (0..cyclic.components as u32).filter(|component| bad[*component as usize]);
        Err(bad.flat_map(|component| finder.several(&finding(component), MAX_CYCLES)).collect())
    }

    /// Returns the choices on which the edges of a cycle depend.
    fn choices(&self, edge_choices: &EdgeChoices, cycle: &Cycle) -> Vec<Choice> {
        let pair = |place: usize| {
            let ((from, kind), (to, _)) = (cycle[place], cycle[(place + 1) % cycle.len()]);
            edge_choices.get(&(from, to, kind)).copied()
        };
        let mut choices: Vec<Choice> = (0..cycle.len()).filter_map(pair).collect();
        choices.sort_unstable();
        choices.dedup();
        choices
    }

    /// Returns, for each edge that is not known, the pair of versions that must be in order for it.
    fn edge_choices(&self, orders: &[Vec<u32>]) -> EdgeChoices {
        let mut edge_choices = EdgeChoices::default();
        // An edge that is also known depends on no choice.
        for known in [false, true] {
            for (number, (group, order)) in self.groups.iter().zip(orders).enumerate() {
                for pair in order.windows(2) {
                    if group.certain.binary_search(&(pair[0], pair[1])).is_ok() != known {
                        continue;
                    }
                    let choice = (number as u32, pair[0], pair[1]);
                    let (one, next) = (&group.versions[pair[0] as usize], &group.versions[pair[1] as usize]);
                    let readers = one.readers.iter().map(|reader| (*reader, next.writer, kind::RW));
                    for edge in readers.chain([(one.writer, next.writer, kind::WW)]) {
                        if known {
                            edge_choices.remove(&edge);
                        } else {
                            edge_choices.insert(edge, choice);
                        }
                    }
                }
            }
        }
        for edge in self.edges {
            edge_choices.remove(&edge.ends());
        }
        edge_choices
    }
}

/// The choice that one version of an object comes before another: the index of the [`VersionGroup`], and the positions of the
/// earlier and the later version in it.
pub(crate) type Choice = (u32, u32, u32);

/// For each edge, by its ends and kind, the choice on which it depends.
type EdgeChoices = FxHashMap<(u32, u32, u32), Choice>;

/// Returns which components have a vertex on a cycle of the doubled graph.
fn forbidden_components(cyclic: &CyclicPart, doubled: &Components) -> Vec<bool> {
    let mut bad = vec![false; cyclic.components];
    for (vertex, component) in cyclic.component.iter().enumerate() {
        bad[*component as usize] |=
            doubled.is_on_cycle(2 * vertex as u32) || doubled.is_on_cycle(2 * vertex as u32 + 1);
    }
    bad
}

/// Returns some cycle of versions that wait for one another, as a cycle of their writers.
fn waiting_cycle(
    number: u32,
    group: &VersionGroup,
    after: &[Vec<(u32, bool)>],
    waits: &[u32],
) -> ForbiddenCycle {
    let waiting = |place: usize| waits[place] > 0;
    let mut before = vec![None; after.len()];
    for place in (0..after.len()).filter(|place| waiting(*place)) {
        for (next, certain) in after[place].iter().filter(|(next, _)| waiting(*next as usize)) {
            before[*next as usize] = Some((place as u32, *certain));
        }
    }
    let mut at = (0..after.len()).find(|place| waiting(*place)).unwrap_or(0) as u32;
    let back = |at: u32| before[at as usize].unwrap_or((at, true));
    // After this many steps back, any waiting version has led to a cycle.
    for _ in 0..after.len() {
        at = back(at).0;
    }
    let (begin, mut cycle, mut choices) = (at, Vec::new(), Vec::new());
    loop {
        let (previous, certain) = back(at);
        cycle.push((group.versions[previous as usize].writer, kind::WW));
        if !certain {
            choices.push((number, previous, at));
        }
        at = previous;
        if at == begin {
            cycle.reverse();
            return ForbiddenCycle { cycle, choices };
        }
    }
}
