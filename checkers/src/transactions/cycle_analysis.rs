//! Finds the cycles of dependent transactions in a history: how many there are of each class, and examples
//! for the report.
//!
//! The strongly connected components are computed on all edges, including process order and real time. If
//! there is no cycle, a topological order is a serial order that respects real time. Otherwise only the
//! components with cycles are classified (`G0`, `G1c`, `G-single` and so on), and searched for examples.

use super::graph::cycle_finder::{Cycle, CycleFinder};
use super::graph::cycles::{CycleFinding, classify, mask};
use super::graph::{Edge, Graph};
use super::phenomenon::{Class, Order, Phenomenon};
use std::collections::BTreeMap;

/// The number of cycles that are looked for as explanations.
const MAX_CYCLES: usize = 20;

/// The cycles of dependent transactions in a history, by class.
#[derive(Debug)]
pub(crate) struct CycleAnalysis {
    /// The number of strongly connected components of the graph, by the worst class of cycles in them. A
    /// component is counted again if process order or real time shows a worse class.
    pub counts: BTreeMap<Phenomenon, usize>,
    /// A few cycles as evidence for the report, each with its class, the worst first.
    pub cycles: Vec<(Phenomenon, Cycle)>,
    graph: Graph,
    /// An order of all transactions that respects real time, if there is one.
    real_time_order: Option<Vec<u32>>,
}

impl CycleAnalysis {
    /// Finds and classifies the cycles in the graph with `vertices` vertices and these edges. The first
    /// vertices are the transactions, by number; the others are auxiliary: they replace many edges by a few.
    pub fn of(vertices: usize, edges: &[Edge]) -> CycleAnalysis {
        let graph = Graph::new(vertices, edges);
        let all = graph.components(mask(Class::G2Item, Order::Realtime));
        if all.is_acyclic() {
            let real_time_order = Some(all.topological_order());
            return CycleAnalysis { counts: BTreeMap::new(), cycles: Vec::new(), graph, real_time_order };
        }

        let cyclic = graph.cyclic_part(&all);
        let findings = classify(&cyclic);
        let mut counts = BTreeMap::new();
        for finding in &findings {
            *counts.entry(Phenomenon::Cycle(finding.class, finding.order)).or_default() += 1;
        }

        let mut finder = CycleFinder::new(&cyclic);
        let mut cycles = Vec::new();
        for finding in choose(&findings) {
            if let Some(cycle) = finder.find(&finding) {
                cycles.push((Phenomenon::Cycle(finding.class, finding.order), cycle));
            }
        }
        CycleAnalysis { counts, cycles, graph, real_time_order: None }
    }

    /// Returns the numbers of the `committed` transactions in a serial order that agrees with all
    /// dependencies and with the order that `respects` adds, or `None` if there is no such order.
    pub fn order(&self, committed: &[bool], respects: Order) -> Option<Vec<u32>> {
        let mut order = match &self.real_time_order {
            Some(order) => order.clone(),
            None => {
                let components = self.graph.components(mask(Class::G2Item, respects));
                if !components.is_acyclic() {
                    return None;
                }
                components.topological_order()
            }
        };
        order.retain(|vertex| is_committed(committed, *vertex));
        Some(order)
    }
}

/// Returns whether a vertex is one of the `committed` transactions, and not an auxiliary vertex.
pub(crate) fn is_committed(committed: &[bool], vertex: u32) -> bool {
    committed.get(vertex as usize) == Some(&true)
}

/// Selects the findings to show: [`MAX_CYCLES`] is shared equally among the pairs of order and class that
/// occur.
fn choose(findings: &[CycleFinding]) -> Vec<CycleFinding> {
    let mut kinds: BTreeMap<(Order, Class), Vec<CycleFinding>> = BTreeMap::new();
    for finding in findings {
        kinds.entry((finding.order, finding.class)).or_default().push(*finding);
    }
    let each = MAX_CYCLES.checked_div(kinds.len()).unwrap_or(0).max(1);
    kinds.into_values().flat_map(|of_kind| of_kind.into_iter().take(each)).collect()
}
