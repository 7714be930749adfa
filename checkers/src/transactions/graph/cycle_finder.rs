//! Finds short cycles of dependent transactions, as evidence for each class of cycles in a history.

use super::cycles::{CycleFinding, mask};
use super::{Components, CyclicPart, kind};
use crate::transactions::phenomenon::{Class, Order};
use std::collections::VecDeque;

/// The most edges that one search for a shorter cycle may follow, once there is one.
const STEPS: usize = 1_000_000;

/// A cycle of dependent transactions: the number of each, with the [`kind`] of the edge to the next one. The
/// last edge leads to the first transaction.
pub(crate) type Cycle = Vec<(u32, u32)>;

/// Finds short cycles of transactions in a dependency graph.
pub(crate) struct CycleFinder<'t> {
    cyclic: &'t CyclicPart,
    /// The vertices of each component, ascending: where they begin, and all of them.
    starts: Vec<u32>,
    members: Vec<u32>,
    /// By vertex and layer: the search that reached it, the distance, and the previous vertex with the kind
    /// of edge.
    reached: Vec<(u32, u32, u32, u32)>,
    search: u32,
    cache: Option<((Class, Order), Components)>,
}

impl<'t> CycleFinder<'t> {
    /// Prepares the search in the part of a dependency graph that lies on cycles.
    pub fn new(cyclic: &'t CyclicPart) -> CycleFinder<'t> {
        let mut starts = vec![0; cyclic.components + 2];
        for component in cyclic.component.iter() {
            starts[*component as usize + 2] += 1;
        }
        for component in 2..starts.len() {
            starts[component] += starts[component - 1];
        }
        let mut members = vec![0; cyclic.component.len()];
        for (vertex, component) in cyclic.component.iter().enumerate() {
            let place = &mut starts[*component as usize + 1];
            members[*place as usize] = vertex as u32;
            *place += 1;
        }
        starts.pop();
        let reached = vec![(0, 0, 0, 0); 2 * cyclic.graph.len()];
        CycleFinder { cyclic, starts, members, reached, search: 0, cache: None }
    }

    /// Returns the shortest cycle of this finding's class, or a short one if its component is large. Returns
    /// `None` if there is none.
    pub fn find(&mut self, finding: &CycleFinding) -> Option<Cycle> {
        let doubled = finding.class == Class::GNonadjacent;
        let mut best: Option<Cycle> = None;
        let mut steps = STEPS;
        if let Some((from, to)) = finding.hint {
            best = self.cycle(finding, (from, to, kind::RW), u32::MAX, &mut usize::MAX.clone());
        }
        let wanted = match finding.class {
            Class::G0 => kind::WW,
            Class::G1c => kind::WR,
            _ => kind::RW,
        };
        for (from, to) in self.candidates(finding, wanted, doubled) {
            let shortest = best.as_ref().map_or(u32::MAX, |best| best.len() as u32);
            if shortest == 2 || steps == 0 {
                break;
            }
            let mut unlimited = usize::MAX;
            let left = if best.is_some() { &mut steps } else { &mut unlimited };
            let cycle = self.cycle(finding, (from, to, wanted), shortest, left);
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
        let candidates: Vec<(u32, u32, u32)> = [kind::RW, kind::WW, kind::WR]
            .into_iter()
            .flat_map(|kind| {
                let of_kind = self.candidates(finding, kind, finding.class == Class::GNonadjacent);
                of_kind.into_iter().map(move |(from, to)| (from, to, kind))
            })
            .collect();
        let mut steps = STEPS;
        for (from, to, first) in candidates {
            if cycles.len() == limit || (steps == 0 && !cycles.is_empty()) {
                break;
            }
            if taken[from as usize] || taken[to as usize] {
                continue;
            }
            let mut unlimited = usize::MAX;
            let left = if cycles.is_empty() { &mut unlimited } else { &mut steps };
            if let Some(cycle) = self.cycle(finding, (from, to, first), u32::MAX, left) {
                for (vertex, _) in cycle.iter() {
                    taken[*vertex as usize] = true;
                }
                cycles.push(self.without_auxiliary(cycle));
            }
        }
        cycles
    }

    /// Returns the edges of a kind on which a cycle of the class may lie.
    fn candidates(&mut self, finding: &CycleFinding, wanted: u32, doubled: bool) -> Vec<(u32, u32)> {
        let graph = &self.cyclic.graph;
        let wanted_for = (finding.class, finding.order);
        if self.cache.as_ref().is_none_or(|(known, _)| *known != wanted_for) {
            let components = match finding.class {
                Class::GSingle | Class::GNonadjacent => {
                    graph.doubled_components(mask(Class::GNonadjacent, finding.order))
                }
                class => graph.components(mask(class, finding.order)),
            };
            self.cache = Some((wanted_for, components));
        }
        let Some((_, components)) = &self.cache else { return Vec::new() };
        let doubled = doubled || finding.class == Class::GSingle;
        let together = |from: u32, to: u32| match doubled {
            true if wanted == kind::RW => {
                components.of[2 * from as usize] == components.of[2 * to as usize + 1]
            }
            true => {
                (0..2).any(|layer| components.of[2 * from as usize + layer] == components.of[2 * to as usize])
            }
            false => components.of[from as usize] == components.of[to as usize],
        };
        let component = finding.component as usize;
        let inside = self.members[self.starts[component] as usize..self.starts[component + 1] as usize]
            .iter()
            .copied();
        let out =
            |from: u32| graph.out(from).filter(move |edge| edge.1 == wanted).map(move |edge| (from, edge.0));
        inside.flat_map(out).filter(|(from, to)| together(*from, *to)).collect()
    }

    /// Returns the shortest cycle through an edge, if it has fewer than `shortest` transactions.
    fn cycle(
        &mut self,
        finding: &CycleFinding,
        (from, to, first): (u32, u32, u32),
        shortest: u32,
        steps: &mut usize,
    ) -> Option<Cycle> {
        let doubled = finding.class == Class::GNonadjacent;
        let mask = match finding.class {
            Class::GSingle => mask(Class::G1c, finding.order),
            class => mask(class, finding.order),
        };
        let graph = &self.cyclic.graph;
        self.search += 1;
        let start = 2 * to + u32::from(doubled && first == kind::RW);
        let mut queue = VecDeque::from([start]);
        self.reached[start as usize] = (self.search, 1, start, first);
        while let Some(at) = queue.pop_front() {
            let (_, far, _, _) = self.reached[at as usize];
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
                let cost = u32::from(kind != kind::CONTINUATION);
                let (search, known, _, _) = self.reached[next as usize];
                let far = far + cost;
                if far >= shortest || (search == self.search && known <= far) {
                    continue;
                }
                self.reached[next as usize] = (self.search, far, at, kind);
                if cost == 0 { queue.push_front(next) } else { queue.push_back(next) }
            }
            if *steps == 0 {
                return None;
            }
        }
        None
    }

    /// Follows a search back from its end to its beginning, and returns the path in forward order.
    fn back(&self, end: u32, start: u32, from: u32, first: u32) -> Cycle {
        let mut cycle = Vec::new();
        let mut at = end;
        while at != start {
            let (_, _, before, kind) = self.reached[at as usize];
            cycle.push((before / 2, kind));
            at = before;
        }
        cycle.push((from, first));
        cycle.reverse();
        cycle
    }

    /// Returns the cycle by the transactions' own numbers, without auxiliary vertices, beginning with the
    /// first transaction.
    fn without_auxiliary(&self, cycle: Cycle) -> Cycle {
        let own = cycle.iter().filter(|(_, kind)| *kind != kind::CONTINUATION);
        let mut own: Cycle = own.map(|(v, kind)| (self.cyclic.original[*v as usize], *kind)).collect();
        let first = own.iter().enumerate().min_by_key(|(_, (vertex, _))| *vertex).map_or(0, |(at, _)| at);
        own.rotate_left(first);
        own
    }
}
