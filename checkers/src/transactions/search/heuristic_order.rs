//! Guesses an order in which the transactions may have run, for histories with times that do not show it. The
//! search for an order of versions starts from this guess.
//!
//! The guess is a topological sort of the known dependencies that also simulates the objects. A transaction
//! that would replace a version which others have still to read is *parked*. If only parked transactions are
//! left, the one with the least rank is *forced* to run anyway. Nothing is ever undone.

use super::version_index::VersionIndex;
use crate::transactions::direct_anomalies::NONE;
use crate::transactions::graph::{Edge, Graph};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Guesses an order of the transactions, and returns the place of each vertex in it. The order follows the
/// edges as far as they form no cycle, and replaces a version after all its reads as far as possible. Of
/// several candidates, the one with the least `rank` comes first.
pub(crate) fn places(vertices: usize, edges: &[Edge], rank: &[u64], index: &VersionIndex) -> Vec<u32> {
    let readers_left = (0..index.object.len() as u32).map(|version| index.readers.row(version).len() as u32);
    let current = index.initial_versions.clone();
    let mut objects = CurrentVersions { index, readers_left: readers_left.collect(), current };
    let graph = Graph::new(vertices, edges);
    let mut waits = vec![0u32; vertices];
    for edge in edges {
        let (_, to, _) = edge.ends();
        waits[to as usize] += 1;
    }

    let free = (0..vertices as u32).filter(|vertex| waits[*vertex as usize] == 0);
    let mut ready: BinaryHeap<_> = free.map(|vertex| ranked(rank, vertex)).collect();
    // The parked transactions wait only for the readers of a version. `waiting_for` lists them by that
    // version, and they are tried again when it has at most one reader left.
    let mut parked: BinaryHeap<Reverse<(u64, u32)>> = BinaryHeap::new();
    let mut waiting_for: Vec<Vec<u32>> = vec![Vec::new(); index.object.len()];
    let mut places = vec![u32::MAX; vertices];
    let mut next = 0;
    loop {
        let (vertex, forced) = match ready.pop() {
            Some(Reverse((_, vertex))) => (vertex, false),
            None => match parked.pop() {
                Some(Reverse((_, vertex))) => (vertex, true),
                None => return places,
            },
        };
        if places[vertex as usize] != u32::MAX {
            continue;
        }
        if !forced && let Some(version) = objects.blocked(vertex) {
            waiting_for[version as usize].push(vertex);
            parked.push(ranked(rank, vertex));
            continue;
        }

        places[vertex as usize] = next;
        next += 1;
        for version in objects.run(vertex) {
            for again in std::mem::take(&mut waiting_for[version as usize]) {
                ready.push(ranked(rank, again));
            }
        }
        for (to, _) in graph.out(vertex) {
            waits[to as usize] -= 1;
            if waits[to as usize] == 0 {
                ready.push(ranked(rank, to));
            }
        }
    }
}

/// Returns the entry of a vertex in a heap that yields the least rank first. Auxiliary vertices have rank 0.
fn ranked(rank: &[u64], vertex: u32) -> Reverse<(u64, u32)> {
    Reverse((rank.get(vertex as usize).copied().unwrap_or(0), vertex))
}

/// Returns the latest rank that each vertex can have: the least of its own `rank` and the ranks of all
/// vertices that must come after it. Returns `None` if the edges form a cycle.
pub(crate) fn deadlines(vertices: usize, edges: &[Edge], rank: &[u64]) -> Option<Vec<u64>> {
    let graph = Graph::new(vertices, edges);
    let components = graph.components(u32::MAX);
    if !components.is_acyclic() {
        return None;
    }
    let mut deadlines = rank.to_vec();
    deadlines.resize(vertices, u64::MAX);
    for vertex in components.topological_order().into_iter().rev() {
        for (to, _) in graph.out(vertex) {
            deadlines[vertex as usize] = deadlines[vertex as usize].min(deadlines[to as usize]);
        }
    }
    Some(deadlines)
}

/// The contents of the objects while transactions run.
struct CurrentVersions<'n> {
    index: &'n VersionIndex,
    /// The number of transactions that have still to read each version.
    readers_left: Vec<u32>,
    /// The version that each object holds.
    current: Vec<u32>,
}

impl CurrentVersions<'_> {
    fn is_txn(&self, vertex: u32) -> bool {
        (vertex as usize) < self.index.reads.len()
    }

    /// Returns a version that others have still to read before this transaction may replace it.
    fn blocked(&self, txn: u32) -> Option<u32> {
        if !self.is_txn(txn) {
            return None;
        }
        let reads = self.index.reads.row(txn);
        let current = self.index.changes(txn).map(|(_, object)| self.current[object as usize]);
        let mut current = current.filter(|version| *version != NONE);
        // If the transaction reads the version itself, it does not wait for that read.
        current.find(|version| self.readers_left[*version as usize] > u32::from(reads.contains(version)))
    }

    /// Runs a transaction. Returns the versions with at most one reader left.
    fn run(&mut self, txn: u32) -> Vec<u32> {
        if !self.is_txn(txn) {
            return Vec::new();
        }
        let mut read = Vec::new();
        for version in self.index.reads.row(txn) {
            let left = &mut self.readers_left[*version as usize];
            *left -= 1;
            if *left <= 1 {
                read.push(*version);
            }
        }
        for (version, object) in self.index.changes(txn) {
            self.current[object as usize] = version;
        }
        read
    }
}
