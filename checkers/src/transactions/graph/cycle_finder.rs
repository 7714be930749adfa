//! Finds short cycles of dependent transactions, as evidence for each class of cycles in a history.
//!
//! The module `cycles` has already decided which class of cycles a strongly connected component contains.
//! This module takes the edges of the kind that the class needs (`ww` for G0, `wr` for G1c, else `rw`), and
//! searches breadth-first from the target of each back to its source.
//!
//! The search runs on *nodes*: each vertex `v` has the two nodes `2v` and `2v + 1`, so `node / 2` is the
//! vertex and `node & 1` is called the layer. Only G-nonadjacent uses layer 1, to record that the last edge
//! was `rw` and that the next one must not be. *Auxiliary* vertices stand for no transaction (see
//! [`kind::CONTINUATION`]) and do not count towards the length of a cycle.

use super::cycles::{CycleFinding, mask};
use super::{Components, CyclicPart, Edge, kind};
use crate::transactions::phenomenon::{Class, Order};
use crate::transactions::rows::Rows;
use rustc_hash::FxHashMap;
use std::collections::VecDeque;

/// The most edges that one search for a shorter cycle may follow, once there is one.
const STEPS: usize = 1_000_000;

/// A cycle of dependent transactions: the number of each, with the [`kind`] of the edge to the next one. The
/// last edge leads to the first transaction.
pub(crate) type Cycle = Vec<(u32, u32)>;

/// Returns the source, the target and the [`kind`] of each edge of a cycle.
pub(crate) fn edges_of(cycle: &Cycle) -> impl Iterator<Item = (u32, u32, u32)> + '_ {
    let following = cycle.iter().cycle().skip(1);
    cycle.iter().zip(following).map(|(&(from, kind), &(to, _))| (from, to, kind))
}

/// Returns the shortest cycle that begins with an edge of `first_kind` from the vertex `from` to the node
/// `start`. `out` returns the successors of a node with the kinds of their edges, and `closes` whether a path
/// that has reached a node is back at `from`.
pub(crate) fn shortest_cycle<I: Iterator<Item = (u32, u32)>>(
    from: u32,
    first_kind: u32,
    start: u32,
    out: impl Fn(u32) -> I,
    closes: impl Fn(u32) -> bool,
) -> Option<Cycle> {
    // For each node found, the previous node on its path and the kind of the edge between them.
    let mut before: FxHashMap<u32, (u32, u32)> = FxHashMap::default();
    let mut queue = VecDeque::from([start]);
    let mut at = loop {
        let at = queue.pop_front()?;
        if closes(at) {
            break at;
        }
        for (next, kind) in out(at) {
            if next != start && !before.contains_key(&next) {
                before.insert(next, (at, kind));
                queue.push_back(next);
            }
        }
    };

    let mut cycle = Vec::new();
    while let Some(&(previous, kind)) = before.get(&at) {
        cycle.push((previous / 2, kind));
        at = previous;
    }
    cycle.push((from, first_kind));
    cycle.reverse();
    cycle.retain(|(_, kind)| *kind != kind::CONTINUATION);
    Some(cycle)
}

/// How a search reached a node. Node `2v + 1` is the vertex `v` reached by an `rw` edge that no other may
/// follow, and node `2v` is `v` reached in any other way.
#[derive(Clone, Copy, Default)]
struct Visit {
    /// The number of the search. The visits of earlier searches count as none, so they need not be cleared.
    search: u32,
    /// The number of transactions on the path to the node.
    distance: u32,
    /// The node before this one on the path.
    previous: u32,
    /// The [`kind`] of the edge from `previous`.
    edge_kind: u32,
}

/// The strongly connected components that the edges of one class of cycles form.
struct CachedComponents {
    class: Class,
    order: Order,
    components: Components,
}

/// Finds short cycles of transactions in a dependency graph.
pub(crate) struct CycleFinder<'t> {
    cyclic: &'t CyclicPart,
    /// The vertices of each component, ascending.
    members: Rows,
    /// The last visit of each node.
    reached: Vec<Visit>,
    /// The number of the current search, from 1.
    search: u32,
    cache: Option<CachedComponents>,
}

impl<'t> CycleFinder<'t> {
    /// Prepares the search in the part of a dependency graph that lies on cycles.
    pub fn new(cyclic: &'t CyclicPart) -> CycleFinder<'t> {
        let members = Rows::of(cyclic.components, cyclic.component.iter().copied().zip(0..));
        let reached = vec![Visit::default(); 2 * cyclic.graph.len()];
        CycleFinder { cyclic, members, reached, search: 0, cache: None }
    }

    /// Returns the shortest cycle of this finding's class, or a short one if its component is large. Returns
    /// `None` if there is none.
    pub fn find(&mut self, finding: &CycleFinding) -> Option<Cycle> {
        let mut best: Option<Cycle> = None;
        let mut steps = STEPS;
        // No limit applies until a first cycle is found.
        let mut unlimited = usize::MAX;
        if let Some((from, to)) = finding.hint {
            best = self.cycle(finding, Edge::new(from, to, kind::RW), u32::MAX, &mut unlimited);
        }
        let wanted = match finding.class {
            Class::G0 => kind::WW,
            Class::G1c => kind::WR,
            _ => kind::RW,
        };
        for edge in self.candidates(finding, wanted) {
            let shortest = best.as_ref().map_or(u32::MAX, |best| best.len() as u32);
            // No cycle has fewer than two transactions.
            if shortest == 2 || steps == 0 {
                break;
            }
            let left = if best.is_some() { &mut steps } else { &mut unlimited };
            let cycle = self.cycle(finding, edge, shortest, left);
            best = cycle.or(best);
        }
        best.map(|cycle| self.without_auxiliary(cycle))
    }

    /// Returns up to `limit` short cycles in the component of `finding` that share no transaction. If the
    /// class of `finding` is [`Class::G2Item`], these are any cycles; if it is [`Class::GNonadjacent`],
    /// cycles without two adjacent `rw` edges.
    pub fn several(&mut self, finding: &CycleFinding, limit: usize) -> Vec<Cycle> {
        let mut cycles = Vec::new();
        let mut taken = vec![false; self.cyclic.graph.len()];
        let mut candidates = Vec::new();
        for kind in [kind::RW, kind::WW, kind::WR] {
            candidates.extend(self.candidates(finding, kind));
        }

        let mut steps = STEPS;
        // No limit applies until a first cycle is found.
        let mut unlimited = usize::MAX;
        for edge in candidates {
            let (from, to, _) = edge.ends();
            if cycles.len() == limit || (steps == 0 && !cycles.is_empty()) {
                break;
            }
            if taken[from as usize] || taken[to as usize] {
                continue;
            }
            let left = if cycles.is_empty() { &mut unlimited } else { &mut steps };
            if let Some(cycle) = self.cycle(finding, edge, u32::MAX, left) {
                for (vertex, _) in &cycle {
                    taken[*vertex as usize] = true;
                }
                cycles.push(self.without_auxiliary(cycle));
            }
        }
        cycles
    }

    /// Returns the edges of a kind on which a cycle of the class may lie.
    fn candidates(&mut self, finding: &CycleFinding, wanted: u32) -> Vec<Edge> {
        let CycleFinding { class, order, .. } = *finding;
        let graph = &self.cyclic.graph;
        let doubled = matches!(class, Class::GSingle | Class::GNonadjacent);
        if self.cache.as_ref().is_none_or(|cached| cached.class != class || cached.order != order) {
            let components = if doubled {
                graph.doubled_components(mask(Class::GNonadjacent, order))
            } else {
                graph.components(mask(class, order))
            };
            self.cache = Some(CachedComponents { class, order, components });
        }
        let Some(CachedComponents { components, .. }) = &self.cache else { return Vec::new() };

        let mut candidates = Vec::new();
        for &from in self.members.row(finding.component) {
            for (to, _) in graph.out(from).filter(|(_, kind)| *kind == wanted) {
                let edge = Edge::new(from, to, wanted);
                if is_inside_component(components, edge, doubled) {
                    candidates.push(edge);
                }
            }
        }
        candidates
    }

    /// Returns the shortest cycle through an edge, if it has fewer than `shortest` transactions. Each edge
    /// that the search examines is subtracted from `steps`, and the search gives up at 0.
    fn cycle(
        &mut self,
        finding: &CycleFinding,
        edge: Edge,
        shortest: u32,
        steps: &mut usize,
    ) -> Option<Cycle> {
        let (from, to, first) = edge.ends();
        let doubled = finding.class == Class::GNonadjacent;
        // The given edge is the only `rw` edge of a G-single cycle, so the path back must have none.
        let mask = match finding.class {
            Class::GSingle => mask(Class::G1c, finding.order),
            class => mask(class, finding.order),
        };
        let graph = &self.cyclic.graph;

        // A breadth-first search from the target of the edge back to its source.
        self.search += 1;
        let start = 2 * to + u32::from(doubled && first == kind::RW);
        let mut queue = VecDeque::from([start]);
        self.reached[start as usize] =
            Visit { search: self.search, distance: 1, previous: start, edge_kind: first };
        while let Some(at) = queue.pop_front() {
            let distance = self.reached[at as usize].distance;
            // The path ends at the source, unless closing the cycle would put two `rw` edges in a row.
            if at / 2 == from && (at & 1 == 0 || first != kind::RW) {
                return Some(self.back(at, start, from, first));
            }
            for (next, kind) in graph.out(at / 2) {
                *steps = steps.saturating_sub(1);
                if mask >> kind & 1 == 0 || (doubled && kind == kind::RW && at & 1 == 1) {
                    continue;
                }
                let layer = match kind {
                    kind::RW => u32::from(doubled),
                    kind::CONTINUATION => at & 1,
                    _ => 0,
                };
                let next = 2 * next + layer;
                // An edge that leaves an auxiliary vertex adds no transaction.
                let is_free = kind == kind::CONTINUATION;
                let distance = if is_free { distance } else { distance + 1 };
                let known = self.reached[next as usize];
                if distance >= shortest || (known.search == self.search && known.distance <= distance) {
                    continue;
                }
                self.reached[next as usize] =
                    Visit { search: self.search, distance, previous: at, edge_kind: kind };
                if is_free { queue.push_front(next) } else { queue.push_back(next) }
            }
            if *steps == 0 {
                return None;
            }
        }
        None
    }

    /// Returns the cycle that the last search found: the edge of kind `first` that leaves the vertex `from`,
    /// and then the path from the node `start` to the node `end`.
    fn back(&self, end: u32, start: u32, from: u32, first: u32) -> Cycle {
        let mut cycle = Vec::new();
        let mut at = end;
        while at != start {
            let Visit { previous, edge_kind, .. } = self.reached[at as usize];
            cycle.push((previous / 2, edge_kind));
            at = previous;
        }
        cycle.push((from, first));
        cycle.reverse();
        cycle
    }

    /// Removes the auxiliary vertices from a cycle, and translates the others to their numbers in the whole
    /// graph. The result begins with the transaction that has the lowest number.
    fn without_auxiliary(&self, cycle: Cycle) -> Cycle {
        let txns = cycle.iter().filter(|(_, kind)| *kind != kind::CONTINUATION);
        let mut txns: Cycle =
            txns.map(|(vertex, kind)| (self.cyclic.original[*vertex as usize], *kind)).collect();
        let first = txns.iter().enumerate().min_by_key(|(_, (txn, _))| *txn).map_or(0, |(at, _)| at);
        txns.rotate_left(first);
        txns
    }
}

/// Returns whether both ends of an edge are in one of the `components`, which may be of the `doubled` graph.
fn is_inside_component(components: &Components, edge: Edge, doubled: bool) -> bool {
    let (from, to, kind) = edge.ends();
    let from = from as usize;
    let to = to as usize;
    if !doubled {
        components.of[from] == components.of[to]
    } else if kind == kind::RW {
        components.of[2 * from] == components.of[2 * to + 1]
    } else {
        (0..2).any(|layer| components.of[2 * from + layer] == components.of[2 * to])
    }
}
