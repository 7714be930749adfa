//! Edges from one vertex to every transaction of a set except itself, in linear space.
//!
//! If each of m transactions comes before each of n others, direct edges would number m × n. Instead, the n
//! *members* get two chains of auxiliary vertices, which stand for no transaction. The vertex `up[i]` leads
//! to member `i` and all later members, and `down[i]` to member `i` and all earlier ones. A transaction
//! outside the set needs one edge, to `up[0]`. Member `i` needs two, to `up[i + 1]` and `down[i - 1]`, and so
//! gets no path to itself, which would be a false cycle.

use super::{Edge, kind};

/// Sets of at most this size are linked directly, larger ones through chains of auxiliary vertices.
const ONE_BY_ONE: usize = 8;

/// A set of transactions that others come before in the dependency graph. For a large set, two chains of
/// auxiliary vertices replace an edge to every member: an edge to the rest of the ascending chain and one to
/// the rest of the descending chain reach all members except the transaction itself.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FanOut<'m> {
    /// The transactions, ascending.
    members: &'m [u32],
    /// The first auxiliary vertex, if there are any.
    chains: Option<u32>,
}

impl<'m> FanOut<'m> {
    /// Creates a set of transactions, to which [`FanOut::link`] then adds edges. `members` contains their
    /// numbers, ascending. `vertices` is the number of vertices of the graph so far. If there are more than
    /// [`ONE_BY_ONE`] members, it is increased by the auxiliary vertices, and the edges of these are added to
    /// `edges`.
    pub fn new(members: &'m [u32], vertices: &mut u32, edges: &mut Vec<Edge>) -> FanOut<'m> {
        if members.len() <= ONE_BY_ONE {
            return FanOut { members, chains: None };
        }
        let begin = *vertices;
        let count = members.len() as u32;
        *vertices += 2 * count;
        for (place, txn) in members.iter().enumerate() {
            let up = begin + place as u32;
            let down = begin + count + place as u32;
            edges.push(Edge::new(up, *txn, kind::CONTINUATION));
            edges.push(Edge::new(down, *txn, kind::CONTINUATION));
            if place > 0 {
                edges.push(Edge::new(up - 1, up, kind::CONTINUATION));
                edges.push(Edge::new(down, down - 1, kind::CONTINUATION));
            }
        }
        FanOut { members, chains: Some(begin) }
    }

    /// Adds edges of this [`kind`] to `edges`, so that `from` comes before every member except itself.
    pub fn link(&self, from: u32, kind: u32, edges: &mut Vec<Edge>) {
        let Some(begin) = self.chains else {
            let others = self.members.iter().filter(|txn| **txn != from);
            edges.extend(others.map(|txn| Edge::new(from, *txn, kind)));
            return;
        };
        let count = self.members.len() as u32;
        match self.members.binary_search(&from) {
            Err(_) => edges.push(Edge::new(from, begin, kind)),
            Ok(place) => {
                let place = place as u32;
                if place + 1 < count {
                    edges.push(Edge::new(from, begin + place + 1, kind));
                }
                if place > 0 {
                    edges.push(Edge::new(from, begin + count + place - 1, kind));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transactions::graph::Graph;

    /// Returns the transactions that `from` comes before.
    fn after(graph: &Graph, from: u32, txns: u32) -> Vec<u32> {
        let mut stack = vec![from];
        let mut reached = Vec::new();
        while let Some(vertex) = stack.pop() {
            for (to, kind) in graph.out(vertex) {
                assert_eq!(
                    kind == kind::CONTINUATION,
                    vertex >= txns,
                    "only auxiliary vertices have further edges"
                );
                if to < txns { reached.push(to) } else { stack.push(to) }
            }
        }
        reached.sort_unstable();
        reached
    }

    #[test]
    fn a_linked_vertex_comes_before_all_other_members() {
        let txns = 60;
        for count in 0..20 {
            let members: Vec<u32> = (0..count).map(|member| 3 * member + 1).collect();
            for from in 0..txns {
                let mut vertices = txns;
                let mut edges = Vec::new();
                let fan = FanOut::new(&members, &mut vertices, &mut edges);
                fan.link(from, kind::RW, &mut edges);
                let graph = Graph::new(vertices as usize, &edges);
                let others: Vec<u32> = members.iter().copied().filter(|member| *member != from).collect();
                assert_eq!(after(&graph, from, txns), others, "{count} members, from {from}");
            }
        }
    }
}
