//! A compact directed graph whose edges have kinds, and its strongly connected components.
//!
//! Components are computed here instead of by petgraph, because every check of transactions needs them
//! several times on graphs of millions of vertices. petgraph's Tarjan is recursive and overflows the stack on
//! long chains. Its Kosaraju is five times as slow (a test prints the ratio), and the tests compare the
//! results.

pub(crate) mod cycle_finder;
pub(crate) mod cycles;
pub(crate) mod fan_out;
pub(crate) mod order;

use super::rows::Rows;

/// The kinds of edges in a dependency graph: why the later transaction comes after the earlier one. They are
/// numbers, which take three bits of an edge; [`mask_of`] makes bit masks of them.
pub(crate) mod kind {
    /// The later transaction replaced a version that the earlier one wrote (write-write).
    pub const WW: u32 = 0;
    /// The later transaction read what the earlier one wrote (write-read).
    pub const WR: u32 = 1;
    /// The later transaction replaced what the earlier one read (read-write, an anti-dependency).
    pub const RW: u32 = 2;
    /// The later transaction followed the earlier one in the same process.
    pub const PROCESS: u32 = 3;
    /// The later transaction was invoked after the earlier one had completed.
    pub const REALTIME: u32 = 4;
    /// The edge leaves an auxiliary vertex, which stands for no transaction and only saves edges (see
    /// `FanOut`). A path through such vertices has the kind of its first edge.
    pub const CONTINUATION: u32 = 5;
}

/// Returns these kinds of edges as a bit mask, for algorithms that follow only some edges. It always includes
/// [`kind::CONTINUATION`].
pub(crate) fn mask_of(kinds: &[u32]) -> u32 {
    kinds.iter().fold(1 << kind::CONTINUATION, |mask, kind| mask | 1 << kind)
}

/// The number of low bits of a packed edge that contain its [`kind`]. The other bits contain its target.
const KIND_BITS: u32 = 3;

/// Selects the [`kind`] of a packed edge.
const KIND_MASK: u32 = (1 << KIND_BITS) - 1;

/// The largest number of vertices that a graph can have: a target and a [`kind`] must fit into 32 bits.
pub(crate) const MAX_VERTICES: usize = 1 << 29;

/// A directed graph with a [`kind`] for each edge. It is stored in compressed sparse rows: the edges of one
/// vertex after those of another.
#[derive(Debug, Clone, Default)]
pub(crate) struct Graph {
    /// The edges of vertex `v` are `edges[row[v]..row[v + 1]]`.
    row: Vec<u32>,
    /// The edges, packed like [`Edge::to`].
    edges: Vec<u32>,
}

/// The strongly connected components of a graph, numbered so that every edge between two of them leads to the
/// lower number.
#[derive(Debug, Clone)]
pub(crate) struct Components {
    /// For each vertex, the number of its component.
    pub of: Vec<u32>,
    /// For each component, the number of its vertices.
    pub sizes: Vec<u32>,
}

/// An edge from which a graph is to be built, with source, target and [`kind`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Edge {
    from: u32,
    /// The target, above the three bits of the kind.
    to: u32,
}

impl Edge {
    /// Creates an edge of this [`kind`] from one vertex to another.
    pub fn new(from: u32, to: u32, kind: u32) -> Edge {
        Edge { from, to: to << KIND_BITS | kind }
    }

    /// Returns the source, the target and the [`kind`] of the edge.
    pub fn ends(self) -> (u32, u32, u32) {
        (self.from, self.to >> KIND_BITS, self.to & KIND_MASK)
    }
}

impl Graph {
    /// Builds the graph with `vertices` vertices and these edges, in time linear in both.
    pub fn new(vertices: usize, edges: &[Edge]) -> Graph {
        let rows = Rows::of(vertices, edges.iter().map(|edge| (edge.from, edge.to)));
        Graph { row: rows.starts, edges: rows.items }
    }

    /// Returns the number of vertices.
    pub fn len(&self) -> usize {
        self.row.len() - 1
    }

    /// Returns the target and the [`kind`] of each edge that leaves a vertex.
    pub fn out(&self, vertex: u32) -> impl DoubleEndedIterator<Item = (u32, u32)> + '_ {
        let from = self.row[vertex as usize] as usize;
        let to = self.row[vertex as usize + 1] as usize;
        self.edges[from..to].iter().map(|edge| (edge >> KIND_BITS, edge & KIND_MASK))
    }

    /// Returns the strongly connected components, using only edges whose kind is in `mask` (see [`mask_of`]).
    ///
    /// Tarjan's algorithm in Pearce's form (*A space-efficient algorithm for finding strongly connected
    /// components*, 2016), without recursion: it stores one number per vertex.
    pub fn components(&self, mask: u32) -> Components {
        components(self.len(), |vertex| self.row[vertex as usize], |vertex, at| self.step(vertex, at, mask))
    }

    /// Returns the first edge of `vertex`, from position `at` on, whose kind is in `mask`, and the position
    /// after it.
    fn step(&self, vertex: u32, mut at: u32, mask: u32) -> Option<(u32, u32)> {
        let end = self.row[vertex as usize + 1];
        while at < end {
            let edge = self.edges[at as usize];
            at += 1;
            if mask >> (edge & KIND_MASK) & 1 == 1 {
                return Some((edge >> KIND_BITS, at));
            }
        }
        None
    }

    /// Returns the strongly connected components of the doubled graph, using only edges whose kind is in
    /// `mask` (see [`mask_of`]). Its cycles have no two consecutive read-write edges: these are the cycles
    /// that snapshot isolation forbids. Vertex `v` exists twice there: as `2v + 1` when it is reached by a
    /// read-write edge, else as `2v`. No read-write edge leaves `2v + 1`.
    pub fn doubled_components(&self, mask: u32) -> Components {
        components(
            2 * self.len(),
            |vertex| self.row[vertex as usize / 2],
            |vertex, at| self.doubled_step(vertex, at, mask),
        )
    }

    /// Like [`Graph::step`], for a vertex of the doubled graph.
    fn doubled_step(&self, vertex: u32, mut at: u32, mask: u32) -> Option<(u32, u32)> {
        let end = self.row[vertex as usize / 2 + 1];
        // The layer is 1 if the vertex was reached by a read-write edge.
        let layer = vertex & 1;
        while at < end {
            let edge = self.edges[at as usize];
            let to = edge >> KIND_BITS;
            let kind = edge & KIND_MASK;
            at += 1;
            if mask >> kind & 1 == 0 {
                continue;
            }
            match kind {
                kind::RW if layer == 1 => {}
                kind::RW => return Some((to << 1 | 1, at)),
                kind::CONTINUATION => return Some((to << 1 | layer, at)),
                _ => return Some((to << 1, at)),
            }
        }
        None
    }

    /// Returns the part of this graph that lies on cycles: the vertices of `components` with more than one
    /// vertex, and the edges inside them.
    pub fn cyclic_part(&self, components: &Components) -> CyclicPart {
        // Give new numbers to the vertices that lie on cycles.
        let mut new = vec![u32::MAX; self.len()];
        let mut original = Vec::new();
        for (vertex, component) in components.of.iter().enumerate() {
            if components.sizes[*component as usize] > 1 {
                new[vertex] = original.len() as u32;
                original.push(vertex as u32);
            }
        }

        // Copy the edges that stay inside a component.
        let mut row = Vec::with_capacity(original.len() + 1);
        let mut edges = Vec::new();
        row.push(0);
        for vertex in &original {
            let component = components.of[*vertex as usize];
            let inside = self.out(*vertex).filter(|(to, _)| components.of[*to as usize] == component);
            edges.extend(inside.map(|(to, kind)| new[to as usize] << KIND_BITS | kind));
            row.push(edges.len() as u32);
        }

        // Number the remaining components without gaps.
        let mut new_components = vec![u32::MAX; components.sizes.len()];
        let mut count = 0;
        let mut component = Vec::with_capacity(original.len());
        for vertex in &original {
            let number = &mut new_components[components.of[*vertex as usize] as usize];
            if *number == u32::MAX {
                *number = count;
                count += 1;
            }
            component.push(*number);
        }
        CyclicPart { graph: Graph { row, edges }, original, component, components: count as usize }
    }
}

/// The part of a graph that lies on cycles. Its vertices have new numbers.
#[derive(Debug, Clone)]
pub(crate) struct CyclicPart {
    /// The vertices on cycles, with the edges inside their components.
    pub graph: Graph,
    /// For each vertex, its number in the whole graph.
    pub original: Vec<u32>,
    /// For each vertex, the number of its component. Components are numbered from 0 in the order of their
    /// first vertices.
    pub component: Vec<u32>,
    /// The number of components.
    pub components: usize,
}

/// The search marks the vertices of the complete component `c` with `DONE - c`. These marks are larger than
/// all visit numbers, so an edge into a complete component never lowers a low-link.
const DONE: u32 = u32::MAX;

/// A vertex on the current path of the depth-first search.
#[derive(Clone, Copy)]
struct Frame {
    vertex: u32,
    /// The position of the next edge to follow.
    next_edge: u32,
    /// The number of the vertex in the order of the visits, from 1.
    number: u32,
}

/// Finds strongly connected components. `first` returns the position of the first edge of a vertex, and
/// `step` works like [`Graph::step`].
fn components(
    vertices: usize,
    first: impl Fn(u32) -> u32,
    step: impl Fn(u32, u32) -> Option<(u32, u32)>,
) -> Components {
    // The low-link of each vertex: 0 before its visit, then the lowest visit number that it reaches, and
    // `DONE - c` once its component `c` is complete.
    let mut low = vec![0u32; vertices];
    let mut sizes: Vec<u32> = Vec::new();
    let mut frames: Vec<Frame> = Vec::new();
    let mut stack: Vec<u32> = Vec::new();
    let mut number = 0u32;
    for root in 0..vertices as u32 {
        if low[root as usize] != 0 {
            continue;
        }
        number += 1;
        low[root as usize] = number;
        frames.push(Frame { vertex: root, next_edge: first(root), number });
        while let Some(frame) = frames.last_mut() {
            let vertex = frame.vertex;
            if let Some((to, next)) = step(vertex, frame.next_edge) {
                frame.next_edge = next;
                let seen = low[to as usize];
                if seen == 0 {
                    number += 1;
                    low[to as usize] = number;
                    frames.push(Frame { vertex: to, next_edge: first(to), number });
                } else if seen < low[vertex as usize] {
                    low[vertex as usize] = seen;
                }
                continue;
            }

            // All edges of the vertex were followed. If it reaches no lower number, its component is
            // complete.
            let visited_as = frame.number;
            frames.pop();
            let lowest = low[vertex as usize];
            if lowest == visited_as {
                let done = DONE - sizes.len() as u32;
                let mut size = 1;
                low[vertex as usize] = done;
                while let Some(member) = stack.pop_if(|member| low[*member as usize] >= visited_as) {
                    low[member as usize] = done;
                    size += 1;
                }
                sizes.push(size);
            } else {
                stack.push(vertex);
            }
            if let Some(parent) = frames.last() {
                let parent = parent.vertex as usize;
                low[parent] = low[parent].min(low[vertex as usize]);
            }
        }
    }
    for low in &mut low {
        *low = DONE - *low;
    }
    Components { of: low, sizes }
}

impl Components {
    /// Returns whether the edges that were used to find the components form no cycle.
    pub fn is_acyclic(&self) -> bool {
        self.sizes.len() == self.of.len()
    }

    /// Returns whether a vertex lies on a cycle.
    pub fn is_on_cycle(&self, vertex: u32) -> bool {
        self.sizes[self.of[vertex as usize] as usize] > 1
    }

    /// Returns the vertices in topological order. The graph must have no cycle.
    pub fn topological_order(&self) -> Vec<u32> {
        let mut order = vec![0; self.of.len()];
        for (vertex, component) in self.of.iter().enumerate() {
            let place = self.sizes.len() - 1 - *component as usize;
            order[place] = vertex as u32;
        }
        order
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;
    use petgraph::algo::kosaraju_scc;
    use petgraph::graph::DiGraph;
    use std::collections::BTreeSet;

    /// Returns a random graph, and the same one for the algorithms of petgraph.
    fn random(vertices: u64, count: usize, rng: &mut Rng) -> (Graph, DiGraph<(), ()>) {
        let mut oracle = DiGraph::new();
        let nodes: Vec<_> = (0..vertices).map(|_| oracle.add_node(())).collect();
        let mut edges = Vec::new();
        for _ in 0..count {
            let from = rng.below(vertices) as u32;
            let to = rng.below(vertices) as u32;
            edges.push(Edge::new(from, to, kind::WW));
            oracle.add_edge(nodes[from as usize], nodes[to as usize], ());
        }
        (Graph::new(vertices as usize, &edges), oracle)
    }

    #[test]
    fn components_are_those_of_petgraph() {
        for seed in 0..500 {
            let mut rng = Rng::new(seed);
            let vertices = 1 + rng.below(20);
            let edges = rng.below(40) as usize;
            let (graph, oracle) = random(vertices, edges, &mut rng);
            let components = graph.components(u32::MAX);
            let mut sets = vec![BTreeSet::new(); components.sizes.len()];
            for (vertex, component) in components.of.iter().enumerate() {
                sets[*component as usize].insert(vertex as u32);
            }
            let expected: BTreeSet<BTreeSet<u32>> = kosaraju_scc(&oracle)
                .into_iter()
                .map(|one| one.into_iter().map(|node| node.index() as u32).collect())
                .collect();
            assert_eq!(sets.iter().cloned().collect::<BTreeSet<_>>(), expected, "seed {seed}");
            let downwards = |from: u32| {
                graph.out(from).all(|(to, _)| components.of[to as usize] <= components.of[from as usize])
            };
            assert!((0..vertices as u32).all(downwards), "seed {seed}");
        }
    }

    #[test]
    fn large_graphs_have_as_many_components_as_petgraph_finds() {
        let (graph, oracle) = random(200_000, 400_000, &mut Rng::new(1));
        assert_eq!(graph.components(u32::MAX).sizes.len(), kosaraju_scc(&oracle).len());
    }
}
