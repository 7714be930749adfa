//! Finds the violations in a [`ViewGraph`]: cycles, and paths from missed writes to the reads that missed
//! them.
//!
//! A read *missed* a write if it returned an older version. A path from that write to the view of the read
//! means that the write was visible, which violates the rule. Cycles are looked for first. Only a graph
//! without cycles is searched for such paths, because that search needs a topological order. A *place* is a
//! position in that order. The graph stores its edges reversed, so all searches run backwards.

use super::view_graph::ViewGraph;
use crate::Budget;
use crate::transactions::graph::{Components, kind};
use rustc_hash::FxHashMap;
use std::collections::VecDeque;

/// The most vertices that the search for a cycle visits, while there is hope for a short one.
const NEARBY: usize = 400;

/// A closed walk: each vertex with the kind of the edge to the next one.
pub(super) type Walk = Vec<(u32, u32)>;

/// Receives a violation, and returns whether more are wanted.
type Visitor<'v> = dyn FnMut(Walk) -> bool + 'v;

/// Passes violations to `visit`: at least one, if there is any. Returns false if it stopped early, because of
/// `visit` or the time.
pub(super) fn find(graph: &ViewGraph<'_>, budget: &Budget, visit: &mut Visitor<'_>) -> bool {
    let components = graph.predecessors.components(u32::MAX);
    if components.is_acyclic() {
        // The edges are reversed, so each vertex has a higher component number than its predecessors: the
        // numbers are a topological order. Where the edges leave it open, it follows the invocations.
        visible_misses(graph, &components.of, budget, visit)
    } else {
        cycles(graph, &components, budget, visit)
    }
}

/// Finds short cycles that share no vertex, or else one long cycle.
fn cycles(graph: &ViewGraph<'_>, components: &Components, budget: &Budget, visit: &mut Visitor<'_>) -> bool {
    let vertices = 0..graph.predecessors.len() as u32;
    let mut starts =
        vertices.filter(|vertex| components.is_on_cycle(*vertex) && graph.txn_of(*vertex).is_some());
    let mut taken = vec![false; graph.predecessors.len()];
    let mut any = false;
    for start in starts.clone() {
        if taken[start as usize] {
            continue;
        }
        if budget.is_over() {
            return false;
        }
        let Some(walk) = cycle_through(graph, components, start, NEARBY) else { continue };
        for (vertex, _) in &walk {
            taken[*vertex as usize] = true;
        }
        any = true;
        if !visit(walk) {
            return false;
        }
    }
    if any {
        return true;
    }
    let Some(start) = starts.next() else { return false };
    cycle_through(graph, components, start, usize::MAX).is_some_and(visit)
}

/// Returns a shortest cycle through `start`. Gives up after `limit` vertices.
fn cycle_through(graph: &ViewGraph<'_>, components: &Components, start: u32, limit: usize) -> Option<Walk> {
    let component = components.of[start as usize];
    path(graph, start, start, u32::MAX, &|vertex| components.of[vertex as usize] == component, limit)
}

/// The places of a missed write and of the view that missed it, in a topological order.
#[derive(Clone, Copy)]
struct MissPlaces {
    from: u32,
    to: u32,
}

/// Returns whether the missed write with this `bit` reaches a place. The first entry of `reached` is for the
/// place `begin`.
fn is_reached(reached: &[u128], begin: u32, place: u32, bit: usize) -> bool {
    place >= begin && reached.get((place - begin) as usize).is_some_and(|bits| bits >> bit & 1 == 1)
}

/// Finds the reads that missed a visible write. `rank` is the place of each vertex in a topological order.
///
/// A path leads only to later places, so most misses need no search. For the others, one pass over the places
/// between their ends follows many missed writes at once, each as one bit.
fn visible_misses(graph: &ViewGraph<'_>, rank: &[u32], budget: &Budget, visit: &mut Visitor<'_>) -> bool {
    let places = graph
        .misses
        .iter()
        .map(|miss| MissPlaces { from: rank[miss.writes as usize], to: rank[miss.view as usize] });
    let mut open: Vec<MissPlaces> = places.filter(|miss| miss.from < miss.to).collect();
    open.sort_unstable_by_key(|miss| miss.from);
    let mut vertex_at = vec![0; rank.len()];
    for (vertex, place) in (0..).zip(rank) {
        vertex_at[*place as usize] = vertex;
    }

    let kinds = graph.visible_kinds();
    let by_source: Vec<&[MissPlaces]> = open.chunk_by(|one, other| one.from == other.from).collect();
    let mut reached: Vec<u128> = Vec::new();
    for batch in by_source.chunks(u128::BITS as usize) {
        if budget.is_over() {
            return false;
        }
        // A batch has up to 128 missed writes. Each sets its own bit at its own place.
        let begin = batch[0][0].from;
        let end = batch.iter().copied().flatten().map(|miss| miss.to).max().unwrap_or(begin);
        reached.clear();
        reached.resize((end - begin) as usize + 1, 0);
        for (bit, misses) in batch.iter().enumerate() {
            reached[(misses[0].from - begin) as usize] = 1 << bit;
        }

        // Propagate the bits along the edges that make writes visible.
        for place in begin..=end {
            for (before, kind) in graph.predecessors.out(vertex_at[place as usize]) {
                let before = rank[before as usize];
                if before >= begin && kinds >> kind & 1 == 1 {
                    reached[(place - begin) as usize] |= reached[(before - begin) as usize];
                }
            }
        }

        // A view with the bit of a write that it missed is a violation. An `rw` edge closes the path.
        for (bit, misses) in batch.iter().enumerate() {
            for miss in misses.iter().filter(|miss| is_reached(&reached, begin, miss.to, bit)) {
                let writes = vertex_at[miss.from as usize];
                let view = vertex_at[miss.to as usize];
                let walk = path(
                    graph,
                    writes,
                    view,
                    kinds,
                    &|vertex| is_reached(&reached, begin, rank[vertex as usize], bit),
                    usize::MAX,
                );
                let Some(mut walk) = walk else { return false };
                walk.insert(0, (view, kind::RW));
                if !visit(walk) || budget.is_over() {
                    return false;
                }
            }
        }
    }
    true
}

/// Returns a shortest path of at least one edge, without its last vertex. It follows edges of these `kinds`
/// between vertices that are inside, and gives up after `limit` vertices.
fn path(
    graph: &ViewGraph<'_>,
    from: u32,
    to: u32,
    kinds: u32,
    is_inside: &dyn Fn(u32) -> bool,
    limit: usize,
) -> Option<Walk> {
    // The breadth-first search runs backwards from `to`. For each vertex found, `next` has the following
    // vertex on the path and the kind of the edge to it.
    let mut next: FxHashMap<u32, (u32, u32)> = FxHashMap::default();
    let mut queue = VecDeque::from([to]);
    while !next.contains_key(&from) {
        if next.len() >= limit {
            return None;
        }
        let vertex = queue.pop_front()?;
        for (before, kind) in graph.predecessors.out(vertex) {
            if kinds >> kind & 1 == 1 && is_inside(before) {
                next.entry(before).or_insert_with(|| {
                    queue.push_back(before);
                    (vertex, kind)
                });
            }
        }
    }

    let mut walk = Vec::new();
    let mut vertex = from;
    while walk.is_empty() || vertex != to {
        let (after, kind) = next[&vertex];
        walk.push((vertex, kind));
        vertex = after;
    }
    Some(walk)
}
