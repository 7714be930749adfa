//! Search for an order of versions that explains a history.
//!
//! If several transactions wrote the same object and no read shows the order of their versions, every order
//! is possible, and each adds dependencies. The question is whether some choice leaves no cycle. That is
//! NP-complete (Papadimitriou, *The Serializability of Concurrent Database Updates*, 1979).
//!
//! First every order is guessed by time. If that leaves a cycle, all consequences of what is known are
//! derived ([`saturate`](super::saturate)), which leaves few choices. Then other orders are tried
//! ([`order_chooser`](super::order_chooser)).
//!
//! A positive answer comes with an order, which is then executed. The cycles of a negative answer are checked
//! by [`refutation`](super::refutation), which also removes those that are not needed.
//!
//! A *polygraph* is Papadimitriou's name for the input: a graph of known dependencies, together with pairs of
//! alternative edges. Here each alternative is a [`Choice`]: one version of an object comes before another.

use super::order_chooser::{OrderChooser, Searched};
use super::refutation;
use super::saturate::{CycleRule, ExecutionKind, ForbiddenCycle, Saturated};
use super::snapshots::{self, ExecutionStep};
use crate::Budget;
use crate::transactions::graph::cycle_finder::{Cycle, CycleFinder, edges_of};
use crate::transactions::graph::cycles::{CycleFinding, mask};
use crate::transactions::graph::{Components, CyclicPart, Edge, Graph, kind};
use crate::transactions::phenomenon::{Class, Order};
use rustc_hash::FxHashMap;
use std::time::{Duration, Instant};

/// The most cycles that are looked for in each component before the solver runs again.
const MAX_CYCLES: usize = 64;

/// The largest size of the reachability matrix with which orders are derived. The matrix is also limited to a
/// quarter of the memory budget.
const MAX_MATRIX_BYTES: usize = 1 << 29;

/// The versions of one object, for which the search has to find an order.
#[derive(Debug, Clone, Default)]
pub(crate) struct VersionGroup {
    /// The versions of the object in any order, without its initial version.
    pub versions: Vec<Version>,
    /// The pairs with a known order: the positions in `versions` of the earlier and the later version.
    /// Sorted.
    pub certain: Vec<(u32, u32)>,
}

impl VersionGroup {
    /// Returns the dependencies that follow if the version at the position `earlier` comes before that at
    /// `later`: the writer of the later version comes after the writer and the readers of the earlier one.
    pub fn edges(&self, earlier: u32, later: u32) -> impl Iterator<Item = Edge> + '_ {
        let old = &self.versions[earlier as usize];
        let new = self.versions[later as usize].writer;
        let readers = old.readers.iter().filter(move |reader| **reader != new);
        let readers = readers.map(move |reader| Edge::new(*reader, new, kind::RW));
        std::iter::once(Edge::new(old.writer, new, kind::WW)).chain(readers)
    }
}

/// A version of an object, with its writer, its presumed time and its readers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Version {
    /// The number of the transaction that wrote the version.
    pub writer: u32,
    /// The presumed place of the version among the others of its object: a sort key without a unit. The
    /// search first tries the versions in ascending order of it.
    pub guessed_time: u64,
    /// The numbers of the transactions that read the version.
    pub readers: Vec<u32>,
}

/// The search for an order of versions that explains a history: the known dependencies, and the pairs of
/// versions for which an order has to be chosen.
pub(crate) struct Polygraph<'p> {
    /// The number of vertices of the dependency graph.
    pub vertices: usize,
    /// The known dependencies.
    pub edges: &'p [Edge],
    /// The versions to be ordered.
    pub groups: &'p [VersionGroup],
    /// The expected model requires an execution of this kind that respects `order`.
    pub execution: ExecutionKind,
    pub order: Order,
}

/// The result of the search for an order of versions that explains a history.
#[derive(Debug)]
pub(crate) enum PolygraphResult {
    /// An order of the versions explains the history: the transactions can run one after another in the order
    /// given here. It also contains the auxiliary vertices of the dependency graph, which are to be ignored.
    Serial(Vec<u32>),
    /// An order of the versions explains the history if transactions read from snapshots: they can begin and
    /// commit in this sequence.
    Snapshots(Vec<ExecutionStep>),
    /// No order of the versions explains the history: each order closes at least one of these cycles. The
    /// simplest cycles come first.
    NoVersionOrder(Vec<Cycle>),
    /// The checker has a bug: the known orders of versions form a cycle, or its own verification rejected the
    /// cycles that should rule out every order.
    CheckerBug,
    /// The search ended without an answer, usually because the time was used up. `choices` is the number of
    /// pairs of versions for which it had to choose an order.
    LimitReached { choices: usize },
}

impl Polygraph<'_> {
    /// Returns the rule by which the expected model forbids cycles.
    fn cycle_rule(&self) -> CycleRule {
        CycleRule { mask: mask(Class::G2Item, self.order), execution: self.execution }
    }

    /// Looks for an order of the versions that explains the history. Returns
    /// [`PolygraphResult::LimitReached`] if the time of `budget` is used up before.
    pub fn solve(self, budget: &Budget) -> PolygraphResult {
        let mut chooser = OrderChooser::new(self.groups);
        // First try the order that the times suggest.
        let Some(orders) = chooser.first_guess() else { return PolygraphResult::CheckerBug };
        match self.evaluate(&orders, budget) {
            Ok(answer) => return answer,
            Err(cycles) if cycles.is_empty() => return PolygraphResult::LimitReached { choices: 0 },
            Err(_) => {}
        }

        // Derive the orders that are forced, in at most half of the remaining time.
        let limit = budget.at_most(budget.left() / 2, MAX_MATRIX_BYTES.min(budget.bytes / 4));
        let saturated =
            Saturated::of(self.vertices, self.edges, self.groups, self.cycle_rule(), limit.bytes, &|| {
                limit.is_over()
            });
        if let Some(saturated) = &saturated {
            if saturated.contradiction.is_some() {
                return self.refute(chooser, Vec::new(), Some(saturated), budget);
            }
            chooser.add_derived(saturated.derived_orders.keys().copied());
        }

        // Try other orders. Each forbidden cycle rules out the combination of choices on which it depends.
        let mut refuted = Vec::new();
        let searched = chooser.search(budget, |orders| {
            let cycles = match self.evaluate(orders, budget) {
                Ok(answer) => return Ok(answer),
                Err(cycles) => cycles,
            };
            let edge_choices = self.edge_choices(orders);
            let mut conflicts = Vec::with_capacity(cycles.len());
            for cycle in cycles {
                let mut choices: Vec<Choice> =
                    edges_of(&cycle).filter_map(|edge| edge_choices.get(&edge).copied()).collect();
                choices.sort_unstable();
                choices.dedup();
                conflicts.push(choices.clone());
                refuted.push(ForbiddenCycle { cycle, choices });
            }
            Err(conflicts)
        });
        match searched {
            Searched::Found(answer) => answer,
            Searched::LimitReached => PolygraphResult::LimitReached { choices: chooser.choices() },
            Searched::Contradiction => self.refute(chooser, refuted, saturated.as_ref(), budget),
        }
    }

    /// Builds the negative answer: a verified set of cycles that rules out every order. It is selected from
    /// `all`, the cycles that the search met, and from the cycles that justify the derived orders.
    fn refute(
        &self,
        chooser: OrderChooser<'_>,
        mut all: Vec<ForbiddenCycle>,
        saturated: Option<&Saturated<'_>>,
        budget: &Budget,
    ) -> PolygraphResult {
        let rule = self.cycle_rule();
        if let Some(saturated) = saturated {
            let wanted = all.iter().chain(&chooser.version_cycles).flat_map(|one| &one.choices).copied();
            let wanted: Vec<Choice> = wanted.filter(|choice| chooser.is_derived(*choice)).collect();
            // The contradiction may have been found at the end of the budget, so its evidence gets at least
            // two seconds.
            let mut limit = budget.clone();
            limit.deadline = limit.deadline.max(Instant::now() + Duration::from_secs(2));
            let Some(mut reasons) = saturated.reasons(wanted, &|| limit.is_over()) else {
                return PolygraphResult::LimitReached { choices: chooser.choices() };
            };
            all.append(&mut reasons);
        }
        let core = refutation::core(self.edges, self.groups, rule, &all).or_else(|| {
            // For objects with many versions, the verification excludes no cycles of versions by itself.
            all.extend(chooser.version_cycles);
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

    /// Returns all dependencies under these orders of versions.
    fn edges_under(&self, orders: &[Vec<u32>]) -> Vec<Edge> {
        let mut edges = self.edges.to_vec();
        for (group, order) in self.groups.iter().zip(orders) {
            for pair in order.windows(2) {
                edges.extend(group.edges(pair[0], pair[1]));
            }
        }
        edges
    }

    /// Returns the positive answer under these orders of versions, or as the error some forbidden cycles.
    fn evaluate(&self, orders: &[Vec<u32>], budget: &Budget) -> Result<PolygraphResult, Vec<Cycle>> {
        let edges = self.edges_under(orders);
        budget.spend(edges.len());
        let graph = Graph::new(self.vertices, &edges);
        let all = graph.components(mask(Class::G2Item, self.order));
        if all.is_acyclic() {
            return Ok(PolygraphResult::Serial(all.topological_order()));
        }
        if self.execution == ExecutionKind::Prefixes {
            return self.find_snapshots(&edges);
        }

        // A serial execution allows no cycle. Snapshot isolation allows those with two `rw` edges in a row.
        let cyclic = graph.cyclic_part(&all);
        let with_snapshots = self.execution == ExecutionKind::Snapshots;
        let class = if with_snapshots { Class::GNonadjacent } else { Class::G2Item };
        let mut bad = vec![true; cyclic.components];
        if with_snapshots {
            bad = forbidden_components(&cyclic, &cyclic.graph.doubled_components(mask(class, self.order)));
        }
        if !bad.contains(&true) {
            return Ok(self.find_snapshots(&edges).unwrap_or(PolygraphResult::CheckerBug));
        }

        let mut finder = CycleFinder::new(&cyclic);
        let mut cycles = Vec::new();
        for component in (0..cyclic.components as u32).filter(|component| bad[*component as usize]) {
            let finding = CycleFinding { component, class, order: self.order, hint: None };
            cycles.extend(finder.several(&finding, MAX_CYCLES));
        }
        Err(cycles)
    }

    /// Returns an execution with snapshots that has these dependencies, or else some forbidden cycles.
    fn find_snapshots(&self, edges: &[Edge]) -> Result<PolygraphResult, Vec<Cycle>> {
        snapshots::find_execution(self.vertices, edges, self.cycle_rule(), MAX_CYCLES)
            .map(PolygraphResult::Snapshots)
    }

    /// Returns, for each edge that is not known, the pair of versions that must be in order for it.
    fn edge_choices(&self, orders: &[Vec<u32>]) -> EdgeChoices {
        let mut edge_choices = EdgeChoices::default();
        // The first pass adds the edges of the chosen pairs. The second removes the edges that a pair of
        // known order also causes, because they depend on no choice.
        for known in [false, true] {
            for (number, (group, order)) in self.groups.iter().zip(orders).enumerate() {
                for pair in order.windows(2) {
                    if group.certain.binary_search(&(pair[0], pair[1])).is_ok() != known {
                        continue;
                    }
                    let choice = Choice { group: number as u32, earlier: pair[0], later: pair[1] };
                    for edge in group.edges(pair[0], pair[1]).map(Edge::ends) {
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

/// The choice that one version of an object comes before another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Choice {
    /// The index of the [`VersionGroup`].
    pub group: u32,
    /// The position of the earlier version in the group.
    pub earlier: u32,
    /// The position of the later version in the group.
    pub later: u32,
}

impl Choice {
    /// Returns the choice that the two versions come in the other order.
    pub fn opposite(self) -> Choice {
        Choice { group: self.group, earlier: self.later, later: self.earlier }
    }
}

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
