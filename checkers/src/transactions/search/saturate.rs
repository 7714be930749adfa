//! Derives which orders of versions follow from the known dependencies.
//!
//! Of two versions of one object either may have come first, unless one of the two orders closes a cycle.
//! Then the other order is known too, and more may follow from that. This is repeated until nothing more
//! follows, as in Cobra (Tan and others, OSDI 2020) and PolySI (Huang and others, VLDB 2023).
//!
//! Reachability is kept as a matrix of bits. If that would be too large, it is kept for one window of the
//! history after another, each of which overlaps the one before. What follows from a part of the dependencies
//! follows from all of them, so nothing wrong is derived, but something may be missed. With real time that is
//! rare: transactions that are far apart have a known order, and only those close to each other depend on
//! what is unknown.
//!
//! A [`Choice`] is one order of two versions. It is *open* while neither it nor its opposite closes a cycle.
//! A *round* computes the matrix once and tests all open choices of the window. Paths consist of *nodes*, two
//! for each vertex (see [`CycleRule::next_node`]): `node / 2` is the vertex, and `node & 1` is the *layer*.

use super::polygraph::{Choice, VersionGroup};
use crate::transactions::graph::cycle_finder::{Cycle, edges_of, shortest_cycle};
use crate::transactions::graph::{Edge, Graph, kind};
use rustc_hash::FxHashMap;

/// The most pairs of versions that are examined.
const MAX_PAIRS: usize = 4_000_000;

/// The number of vertices in a window, if the matrix of the whole history is too large.
const WINDOW: usize = 1 << 13;

/// A cycle that the expected model forbids, and the assumptions on which it depends. At least one of them
/// must be wrong.
#[derive(Debug, Clone)]
pub(crate) struct ForbiddenCycle {
    /// The transactions of the cycle, with the kinds of the edges between them.
    pub cycle: Cycle,
    /// The assumptions on which edges of the cycle depend. Each is that one version of an object came before
    /// another.
    pub choices: Vec<Choice>,
}

/// The rule by which a consistency model forbids cycles: which edges count, and which of them may follow each
/// other.
///
/// For snapshots, every vertex is doubled: it is reached at its commit, by an `rw` edge, or at its beginning.
/// An `rw` edge leaves from the beginning, so no second one may follow it directly (see
/// [`Graph::doubled_components`]). For serial orders only the first copy counts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CycleRule {
    /// The kinds of edges that count, as a bit mask (see `graph::mask_of`).
    pub mask: u32,
    /// The kind of execution that the model requires. It decides which edges may follow each other.
    pub execution: ExecutionKind,
}

/// The kind of execution that must exist if a history satisfies a consistency model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExecutionKind {
    /// The transactions run one after another.
    Serial,
    /// Snapshot isolation: every transaction reads from the snapshot of its beginning, and cannot commit a
    /// write to an object to which another has committed a write since.
    Snapshots,
    /// Prefix consistency: every transaction reads from the snapshot of its beginning, and can always commit.
    Prefixes,
}

impl CycleRule {
    /// Returns the node that a path reaches from `node` by an edge, given by its target and [`kind`], or
    /// `None` if the rule forbids this step. Node `2v + 1` is vertex `v` reached at its commit, `2v` is `v`
    /// reached at its beginning.
    pub fn next_node(self, node: u32, (to, kind): (u32, u32)) -> Option<u32> {
        let layer = node & 1;
        match kind {
            _ if self.mask >> kind & 1 == 0 => None,
            kind::RW if layer == 1 => None,
            kind::RW => Some(to << 1 | u32::from(self.execution != ExecutionKind::Serial)),
            kind::WW if self.execution == ExecutionKind::Prefixes => Some(to << 1 | 1),
            kind::CONTINUATION => Some(to << 1 | layer),
            _ => Some(to << 1),
        }
    }

    /// Returns the nodes that a path reaches from `node` in one step, each with the kind of the edge.
    fn out(self, graph: &Graph, node: u32) -> impl Iterator<Item = (u32, u32)> + '_ {
        graph.out(node / 2).filter_map(move |(to, kind)| Some((self.next_node(node, (to, kind))?, kind)))
    }
}

/// An edge that follows from a derived order of two versions.
struct DerivedEdge {
    edge: Edge,
    /// The order on which the edge depends.
    choice: Choice,
    /// The round in which that order was derived.
    round: u32,
}

/// The known dependencies, and all orders of versions that were derived from them.
pub(crate) struct Saturated<'g> {
    vertices: usize,
    known: &'g [Edge],
    groups: &'g [VersionGroup],
    rule: CycleRule,
    added: Vec<DerivedEdge>,
    /// The orders of versions that were derived, each with the round of its derivation. Each depends only on
    /// those of earlier rounds.
    pub derived_orders: FxHashMap<Choice, u32>,
    /// Two versions neither of which can come first, and the round in which this was found. `None` if there
    /// are none.
    pub contradiction: Option<(Choice, u32)>,
}

impl<'g> Saturated<'g> {
    /// Derives which orders of versions follow from the `known` dependencies, since the model forbids cycles
    /// by `rule`. Uses a matrix of at most `bytes` bytes. When `over` returns true, it returns what was
    /// derived so far. Returns `None` if more than [`MAX_PAIRS`] pairs of versions would have to be examined.
    pub fn of(
        vertices: usize,
        known: &'g [Edge],
        groups: &'g [VersionGroup],
        rule: CycleRule,
        bytes: usize,
        over: &dyn Fn() -> bool,
    ) -> Option<Saturated<'g>> {
        let mut saturated = Saturated {
            vertices,
            known,
            groups,
            rule,
            added: Vec::new(),
            derived_orders: FxHashMap::default(),
            contradiction: None,
        };
        let graph = Graph::new(vertices, known);
        // If the known dependencies already contain a cycle, the search will find it.
        let Some(nodes) = reverse_topological_order(&graph, rule) else { return Some(saturated) };
        // `order` lists the vertices in topological order, and `position` is the position of each in it.
        let order: Vec<u32> = nodes.iter().rev().filter(|node| *node % 2 == 0).map(|node| node / 2).collect();
        let mut position = vec![0; vertices];
        for (vertex, at) in order.iter().zip(0..) {
            position[*vertex as usize] = at;
        }

        // Shrink the window until its matrix fits. Each window starts half a window after the previous one.
        let mut size = vertices;
        while size > 2 && Reachability::bytes(size) > bytes {
            size = WINDOW.min(size / 2);
        }
        let half = if size == vertices { vertices } else { size / 2 }.max(1);
        let mut open = open_choices(groups, &position, half)?;

        let mut round = 0;
        let mut added_before_previous = 0;
        for number in 0..open.len() {
            let window = Window { position: &position, begin: number * half, len: 2 * half };
            let mut choices = std::mem::take(&mut open[number]);
            if let Some(next) = open.get_mut(number + 1) {
                choices.extend(std::mem::take(next));
            }
            // Only the previous window overlaps this one, so edges that were derived before it are skipped.
            let begin = std::mem::replace(&mut added_before_previous, saturated.added.len());
            if choices.is_empty() {
                continue;
            }
            // Derive orders until a round finds no new one.
            loop {
                let inside = window.graph(&order, &graph, &saturated.added[begin..]);
                // If the derived edges close a cycle, the search for an order will find it too.
                let Some(reach) = Reachability::of(&inside, window, rule) else { return Some(saturated) };
                let before = saturated.derived_orders.len();
                choices.retain(|choice| saturated.is_open(*choice, round, &reach));
                round += 1;
                if saturated.contradiction.is_some() || over() {
                    return Some(saturated);
                }
                if saturated.derived_orders.len() == before {
                    break;
                }
            }
            // The open choices of the second half are tested again in the next window.
            if let Some(next) = open.get_mut(number + 1) {
                choices.retain(|choice| first_position(groups, &position, *choice) >= window.begin + half);
                *next = choices;
            }
        }
        Some(saturated)
    }

    /// Returns the graph of the known edges and those derived before this round.
    fn graph(&self, round: u32) -> Graph {
        let added = self.added.iter().filter(|derived| derived.round < round).map(|derived| derived.edge);
        let edges: Vec<Edge> = self.known.iter().copied().chain(added).collect();
        Graph::new(self.vertices, &edges)
    }

    /// Whether either version may still come first. If not, the derived order is recorded.
    fn is_open(&mut self, choice: Choice, round: u32, reach: &Reachability<'_>) -> bool {
        let certain = match (self.closes_cycle(choice, reach), self.closes_cycle(choice.opposite(), reach)) {
            (false, false) => return true,
            (true, true) => {
                self.contradiction = Some((choice, round));
                return false;
            }
            (true, false) => choice.opposite(),
            (false, true) => choice,
        };
        let new_edges = self.edges(certain).filter(|edge| !reach.implies(*edge, self.rule));
        let new_edges: Vec<_> = new_edges.map(|edge| DerivedEdge { edge, choice: certain, round }).collect();
        self.added.extend(new_edges);
        self.derived_orders.insert(certain, round);
        false
    }

    /// Returns whether one of the edges that a choice adds would close a cycle.
    fn closes_cycle(&self, choice: Choice, reach: &Reachability<'_>) -> bool {
        self.edges(choice).any(|edge| reach.closes(edge, self.rule))
    }

    /// Returns the edges that a choice adds.
    fn edges(&self, choice: Choice) -> impl Iterator<Item = Edge> + '_ {
        self.groups[choice.group as usize].edges(choice.earlier, choice.later)
    }

    /// Returns the evidence for derived orders of versions: for each in `wanted`, and for each on which it
    /// depends, a cycle that the opposite order closes. If there is a contradiction, both its cycles are
    /// included. Returns `None` if `over` returns true before all are found.
    pub fn reasons(
        &self,
        wanted: impl IntoIterator<Item = Choice>,
        over: &dyn Fn() -> bool,
    ) -> Option<Vec<ForbiddenCycle>> {
        let mut wanted: FxHashMap<Choice, u32> = wanted
            .into_iter()
            .filter_map(|choice| Some((choice, *self.derived_orders.get(&choice)?)))
            .collect();
        let mut last = wanted.values().copied().max().unwrap_or(0);
        if let Some((choice, round)) = self.contradiction {
            wanted.extend([(choice, round), (choice.opposite(), round)]);
            last = last.max(round);
        }
        let mut reasons = Vec::new();
        // An order depends only on earlier rounds, so going backwards also reaches the orders that are added
        // to `wanted` on the way.
        for round in (0..=last).rev() {
            let mut now: Vec<Choice> =
                wanted.iter().filter(|(_, found)| **found == round).map(|(choice, _)| *choice).collect();
            if now.is_empty() {
                continue;
            }
            now.sort_unstable();
            let graph = self.graph(round);
            let earlier = self.added.iter().filter(|derived| derived.round < round);
            let mut choice_of_edge: FxHashMap<(u32, u32, u32), Choice> =
                earlier.map(|derived| (derived.edge.ends(), derived.choice)).collect();
            for edge in self.known {
                choice_of_edge.remove(&edge.ends());
            }
            for choice in now {
                if over() {
                    return None;
                }
                let opposite = choice.opposite();
                let Some(cycle) = self.edges(opposite).find_map(|edge| self.shortest_cycle(&graph, edge))
                else {
                    continue;
                };
                // Edge 0 comes from the opposite order itself. The other edges may depend on derived orders.
                let mut choices: Vec<Choice> =
                    edges_of(&cycle).skip(1).filter_map(|edge| choice_of_edge.get(&edge).copied()).collect();
                wanted.extend(choices.iter().map(|choice| (*choice, self.derived_orders[choice])));
                choices.push(opposite);
                choices.sort_unstable();
                choices.dedup();
                reasons.push(ForbiddenCycle { cycle, choices });
            }
        }
        Some(reasons)
    }

    /// Returns the shortest cycle that an edge closes, beginning with it.
    fn shortest_cycle(&self, graph: &Graph, edge: Edge) -> Option<Cycle> {
        let (from, to, first) = edge.ends();
        let start = self.rule.next_node(from << 1, (to, first))?;
        let rule = self.rule;
        shortest_cycle(from, first, start, |node| rule.out(graph, node), |node| closes_at(node, from, first))
    }
}

/// Returns whether a path that has reached `node` closes a cycle that began with an edge of this `kind` from
/// the vertex `from`. An `rw` edge cannot leave layer 1.
fn closes_at(node: u32, from: u32, kind: u32) -> bool {
    node / 2 == from && (node & 1 == 0 || kind != kind::RW)
}

/// Returns the pairs of versions that fit into one window. The topological order is cut into blocks of `half`
/// vertices, and the writers of a pair must be in the same block or in neighbouring blocks. The result has a
/// list for each block, with the pairs whose first writer is in it. Returns `None` if there are too many
/// pairs.
fn open_choices(groups: &[VersionGroup], position: &[u32], half: usize) -> Option<Vec<Vec<Choice>>> {
    let mut open = vec![Vec::new(); position.len().div_ceil(half)];
    let mut count = 0;
    for (number, group) in (0..).zip(groups) {
        let mut versions: Vec<u32> = (0..group.versions.len() as u32).collect();
        versions.sort_by_key(|at| writer_position(group, position, *at));
        for (at, one) in versions.iter().enumerate() {
            let first = writer_position(group, position, *one) / half;
            let near = versions[at + 1..]
                .iter()
                .take_while(|other| writer_position(group, position, **other) / half <= first + 1);
            let before = open[first].len();
            open[first].extend(near.map(|other| Choice {
                group: number,
                earlier: *one.min(other),
                later: *one.max(other),
            }));
            count += open[first].len() - before;
            if count > MAX_PAIRS {
                return None;
            }
        }
    }
    Some(open)
}

/// Returns the position of the writer of a version in the topological order.
fn writer_position(group: &VersionGroup, position: &[u32], version: u32) -> usize {
    position[group.versions[version as usize].writer as usize] as usize
}

/// Returns the position of the first writer of the two versions.
fn first_position(groups: &[VersionGroup], position: &[u32], choice: Choice) -> usize {
    let group = &groups[choice.group as usize];
    writer_position(group, position, choice.earlier).min(writer_position(group, position, choice.later))
}

/// Some consecutive vertices of a topological order of the known dependencies.
#[derive(Debug, Clone, Copy)]
struct Window<'p> {
    /// The position of each vertex in that order.
    position: &'p [u32],
    begin: usize,
    len: usize,
}

impl Window<'_> {
    /// Returns the number of a vertex in the window, if it is inside.
    fn number(self, vertex: u32) -> Option<u32> {
        let number = (self.position[vertex as usize] as usize).checked_sub(self.begin)?;
        (number < self.len).then_some(number as u32)
    }

    /// Returns the number of a node of the doubled graph in the window, if its vertex is inside.
    fn node_number(self, node: u32) -> Option<usize> {
        Some((self.number(node / 2)? << 1 | node & 1) as usize)
    }

    /// Returns the graph of the edges inside.
    fn graph(self, order: &[u32], known: &Graph, added: &[DerivedEdge]) -> Graph {
        let inside = &order[self.begin..order.len().min(self.begin + self.len)];
        let known = inside.iter().flat_map(|from| known.out(*from).map(|(to, kind)| (*from, to, kind)));
        let all = known.chain(added.iter().map(|derived| derived.edge.ends()));
        let edges: Vec<Edge> = all
            .filter_map(|(from, to, kind)| Some(Edge::new(self.number(from)?, self.number(to)?, kind)))
            .collect();
        Graph::new(inside.len(), &edges)
    }
}

/// The nodes of a window that each of its nodes reaches.
struct Reachability<'p> {
    window: Window<'p>,
    /// The number of words in a row of `bits`.
    words: usize,
    /// The matrix: a row for each node, with a bit for each node that it reaches.
    bits: Vec<u64>,
}

impl<'p> Reachability<'p> {
    /// Returns the size in bytes of the matrix for a window of this many vertices.
    fn bytes(vertices: usize) -> usize {
        let nodes = 2 * vertices;
        nodes.div_ceil(64) * 8 * nodes
    }

    /// Computes the transitive closure of `graph`, the part inside `window`. Returns `None` if it has a
    /// cycle.
    fn of(graph: &Graph, window: Window<'p>, rule: CycleRule) -> Option<Reachability<'p>> {
        let nodes = 2 * graph.len();
        let order = reverse_topological_order(graph, rule)?;
        let words = nodes.div_ceil(64);
        let mut reach = Reachability { window, words, bits: vec![0; words * nodes] };
        let mut row = vec![0u64; words];
        for node in order {
            row.fill(0);
            for (next, _) in rule.out(graph, node) {
                // If a node is reached already, so is everything that it reaches.
                if row[next as usize / 64] >> (next % 64) & 1 == 1 {
                    continue;
                }
                row[next as usize / 64] |= 1 << (next % 64);
                let next_row = &reach.bits[next as usize * words..][..words];
                for (word, next_word) in row.iter_mut().zip(next_row) {
                    *word |= next_word;
                }
            }
            reach.bits[node as usize * words..][..words].copy_from_slice(&row);
        }
        Some(reach)
    }

    /// Whether there is a path inside the window.
    fn has(&self, from: u32, to: u32) -> bool {
        if from == to {
            return true;
        }
        let (Some(from), Some(to)) = (self.window.node_number(from), self.window.node_number(to)) else {
            return false;
        };
        self.bits[from * self.words + to / 64] >> (to % 64) & 1 == 1
    }

    /// Whether an edge would close a cycle.
    fn closes(&self, edge: Edge, rule: CycleRule) -> bool {
        let (from, to, kind) = edge.ends();
        let Some(start) = rule.next_node(from << 1, (to, kind)) else { return false };
        (0..2).any(|layer| closes_at(from << 1 | layer, from, kind) && self.has(start, from << 1 | layer))
    }

    /// Whether an edge adds no new path.
    fn implies(&self, edge: Edge, rule: CycleRule) -> bool {
        let (from, to, kind) = edge.ends();
        let mut ways = (0..2)
            .filter_map(|layer| Some((from << 1 | layer, rule.next_node(from << 1 | layer, (to, kind))?)));
        ways.all(|(from, to)| self.has(from, to))
    }
}

/// Returns all nodes, each after those that it leads to; `None` if there is a cycle.
fn reverse_topological_order(graph: &Graph, rule: CycleRule) -> Option<Vec<u32>> {
    let nodes = 2 * graph.len() as u32;
    // This is Kahn's algorithm. The in-degree of a node counts only the edges from nodes not yet visited.
    let mut in_degree = vec![0u32; nodes as usize];
    for node in 0..nodes {
        for (next, _) in rule.out(graph, node) {
            in_degree[next as usize] += 1;
        }
    }
    let mut order: Vec<u32> = (0..nodes).filter(|node| in_degree[*node as usize] == 0).collect();
    let mut at = 0;
    while let Some(node) = order.get(at).copied() {
        at += 1;
        for (next, _) in rule.out(graph, node) {
            in_degree[next as usize] -= 1;
            if in_degree[next as usize] == 0 {
                order.push(next);
            }
        }
    }
    order.reverse();
    (order.len() == nodes as usize).then_some(order)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transactions::search::polygraph::Version;
    use std::cell::Cell;

    /// Returns a thousand transactions of one process, of which two wrote the same object.
    fn chain() -> (Vec<Edge>, [VersionGroup; 1]) {
        let edges = (0..999).map(|txn| Edge::new(txn, txn + 1, kind::PROCESS)).collect();
        let version = |writer| Version { writer, ..Version::default() };
        (edges, [VersionGroup { versions: vec![version(500), version(501)], certain: Vec::new() }])
    }

    const FIRST_BEFORE_SECOND: Choice = Choice { group: 0, earlier: 0, later: 1 };
    const SERIAL: CycleRule = CycleRule { mask: u32::MAX, execution: ExecutionKind::Serial };

    #[test]
    fn only_windows_with_open_choices_are_examined() {
        let (known, groups) = chain();
        let examined = Cell::new(0);
        let count = || {
            examined.set(examined.get() + 1);
            false
        };
        let saturated = Saturated::of(1_000, &known, &groups, SERIAL, 1 << 10, &count).unwrap();
        assert_eq!(saturated.derived_orders.keys().collect::<Vec<_>>(), [&FIRST_BEFORE_SECOND]);
        assert!((1..=2).contains(&examined.get()), "{} matrices", examined.get());
    }

    #[test]
    fn the_search_for_reasons_ends_in_time() {
        let (known, groups) = chain();
        let saturated = Saturated::of(1_000, &known, &groups, SERIAL, 1 << 20, &|| false).unwrap();
        let reasons = |over| saturated.reasons([FIRST_BEFORE_SECOND], &|| over);
        assert_eq!(reasons(false).map(|reasons| reasons.len()), Some(1));
        assert!(reasons(true).is_none());
    }
}
