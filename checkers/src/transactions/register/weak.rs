//! Read committed, read atomic and causal consistency, as Biswas and Enea define them.
//!
//! *On the Complexity of Checking Transactional Consistency* (OOPSLA 2019): there must be an order of commits
//! that contains session order and the order of writers and their readers. If a transaction reads a version,
//! no other writer of that register that the reader should have seen may stand after the version's writer in
//! that order. The models differ in what a reader should have seen. Only the edges that every such order must
//! have are built, as in *AWDIT* (Møldrup and Pavlogiannis, PLDI 2025); an order exists if and only if they
//! form no cycle. Takes polynomial time.

use super::recorded::RecordedRegisters;
use super::versions::RegisterVersions;
use crate::Budget;
use crate::transactions::graph::cycle_finder::{Cycle, CycleFinder};
use crate::transactions::graph::cycles::{CycleFinding, mask};
use crate::transactions::graph::{Edge, Graph, kind};
use crate::transactions::phenomenon::{Class, Order, Phenomenon};
use rustc_hash::FxHashMap;

/// The most cycles that are looked for as evidence.
const MAX_CYCLES: usize = 20;

/// An order of two commits that the expected model requires: `first` must have committed before `second`,
/// because `reader` should have seen the write of `first` to `key`, and read the version that `second` wrote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ForcedOrder {
    /// The number of the transaction that committed first.
    pub first: u32,
    /// The number of the transaction that committed later.
    pub second: u32,
    /// The number of the transaction with the read that shows this order.
    pub reader: u32,
    /// The number of the register that was read.
    pub key: u32,
}

/// The result of checking a history for read committed, read atomic or causal consistency.
#[derive(Debug)]
pub(crate) enum WeakResult {
    /// The history satisfies all models that were checked.
    Valid,
    /// The anomaly that was found, with cycles of commits that show it and the reasons for the order of these
    /// commits.
    Invalid(Phenomenon, Vec<Cycle>, Vec<ForcedOrder>),
    /// The check needs more memory than the budget allows.
    TooLarge,
}

/// Checks read committed, then read atomic, then causal consistency, and returns the first violation. `until`
/// is the anomaly that the last model to check forbids. If it is a vanished transaction, only monotonic
/// atomic view is checked, which is read committed without session order. In cycles, the number after the
/// last transaction stands for the initial state, which wrote every register.
pub(crate) fn check_recorded(
    recorded: &RecordedRegisters,
    versions: &RegisterVersions,
    until: Phenomenon,
    budget: &Budget,
) -> WeakResult {
    let mut index = AccessIndex::of(recorded, versions);
    let mut weakest = Phenomenon::NonMonotonicRead;
    if until == Phenomenon::VanishedTransaction {
        weakest = until;
        index.previous.fill(index.initial);
    }
    for what in [weakest, Phenomenon::FracturedRead, Phenomenon::CausalityViolation] {
        let forced = match what {
            _ if what == weakest => index.monotonic(),
            Phenomenon::FracturedRead => index.atomic(),
            _ => match index.causal(budget) {
                Some(forced) => forced,
                None => return WeakResult::TooLarge,
            },
        };
        let cycles = index.cycles(&forced);
        if !cycles.is_empty() {
            return WeakResult::Invalid(what, cycles, forced);
        }
        if what == until {
            break;
        }
    }
    WeakResult::Valid
}

/// The reads and writes of a history, indexed by transaction, session and register.
struct AccessIndex<'h> {
    recorded: &'h RecordedRegisters,
    versions: &'h RegisterVersions,
    /// The number that stands for the initial state, as a transaction that wrote every register. It is also
    /// the number of real transactions.
    initial: u32,
    /// The reads of each transaction, in its order: register and writer.
    reads: Vec<Vec<(u32, u32)>>,
    /// The previous transaction in the session of each, or the initial state.
    previous: Vec<u32>,
    /// The position of each transaction in its session.
    position: Vec<u32>,
    /// For each pair of a register and a session, the writers of the register, in the order of the session.
    writers: FxHashMap<(u32, u32), Vec<u32>>,
    /// The sessions in which each register was written.
    sessions: FxHashMap<u32, Vec<u32>>,
}

impl<'h> AccessIndex<'h> {
    fn of(recorded: &'h RecordedRegisters, versions: &'h RegisterVersions) -> AccessIndex<'h> {
        let table = &recorded.table;
        let count = table.len();
        let initial = table.len() as u32;
        let mut index = AccessIndex {
            recorded,
            versions,
            initial,
            reads: vec![Vec::new(); count],
            previous: vec![initial; count],
            position: vec![0; count],
            writers: FxHashMap::default(),
            sessions: FxHashMap::default(),
        };
        for (version, reader) in &versions.reads {
            let writer = if versions.is_initial[*version as usize] {
                initial
            } else {
                versions.writer[*version as usize]
            };
            index.reads[*reader as usize].push((recorded.key_of(*version), writer));
        }

        // The last transaction of each session so far, and the number of its transactions.
        let mut last = vec![initial; table.processes()];
        let mut lengths = vec![0; table.processes()];
        for txn in (0..initial).filter(|txn| versions.committed[*txn as usize]) {
            let session = table.process(txn);
            index.previous[txn as usize] = last[session as usize];
            index.position[txn as usize] = lengths[session as usize];
            last[session as usize] = txn;
            lengths[session as usize] += 1;
            for mop in table.mops(txn).iter().filter(|mop| mop.is_write()) {
                let writers = index.writers.entry((mop.key(), session)).or_default();
                if writers.is_empty() {
                    index.sessions.entry(mop.key()).or_default().push(session);
                }
                if writers.last() != Some(&txn) {
                    writers.push(txn);
                }
            }
        }
        index
    }

    fn readers(&self) -> impl Iterator<Item = u32> + '_ {
        (0..self.initial).filter(|txn| !self.reads[*txn as usize].is_empty())
    }

    fn writes(&self, txn: u32, key: u32) -> bool {
        txn == self.initial
            || self.recorded.table.mops(txn).iter().any(|mop| mop.is_write() && mop.key() == key)
    }

    /// Read committed: after a read from a transaction, no later read returns a version from before it.
    fn monotonic(&self) -> Vec<ForcedOrder> {
        let mut forced = Vec::new();
        for reader in self.readers() {
            let mut seen: Vec<u32> = Vec::new();
            for (key, second) in &self.reads[reader as usize] {
                for first in seen.iter().filter(|first| *first != second && self.writes(**first, *key)) {
                    forced.push(ForcedOrder { first: *first, second: *second, reader, key: *key });
                }
                if !seen.contains(second) {
                    seen.push(*second);
                }
            }
        }
        forced
    }

    /// Read atomic: all writes of the previous transactions of the session, and of those read from, are
    /// visible.
    fn atomic(&self) -> Vec<ForcedOrder> {
        let mut forced = Vec::new();
        for reader in self.readers() {
            let reads = &self.reads[reader as usize];
            let mut seen: Vec<u32> = reads.iter().map(|(_, writer)| *writer).collect();
            seen.sort_unstable();
            seen.dedup();
            let session = self.recorded.table.process(reader);
            for (key, second) in reads {
                let before = self.writers.get(&(*key, session)).and_then(|writers| {
                    let earlier = writers.partition_point(|writer| *writer < reader);
                    earlier.checked_sub(1).map(|last| writers[last])
                });
                let others = seen.iter().copied().filter(|first| self.writes(*first, *key));
                for first in others.chain(before).filter(|first| first != second && *first != reader) {
                    forced.push(ForcedOrder { first, second: *second, reader, key: *key });
                }
            }
        }
        forced
    }

    /// Causal consistency: everything on which a transaction depends, by sessions and reads over any number
    /// of steps, is visible.
    fn causal(&self, budget: &Budget) -> Option<Vec<ForcedOrder>> {
        let sessions = self.recorded.table.processes();
        if self.recorded.table.len() * sessions * size_of::<u32>() > budget.bytes {
            return None;
        }
        let order = self.graph(&[]).components(mask(Class::G1c, Order::Process)).topological_order();
        // The vector clock of each transaction: for each session, how many of its transactions are in the
        // causal past, which includes the transaction itself.
        let mut clocks = vec![0u32; self.recorded.table.len() * sessions];
        let mut forced = Vec::new();
        for txn in
            order.into_iter().filter(|txn| *txn < self.initial && self.versions.committed[*txn as usize])
        {
            let row = txn as usize * sessions;
            let sources = self.reads[txn as usize].iter().map(|(_, writer)| *writer);
            for before in
                sources.chain([self.previous[txn as usize]]).filter(|before| *before != self.initial)
            {
                for session in 0..sessions {
                    let theirs = clocks[before as usize * sessions + session];
                    clocks[row + session] = clocks[row + session].max(theirs);
                }
            }
            // In each session, the last visible writer of the register must precede the one that was read.
            for (key, second) in &self.reads[txn as usize] {
                for session in self.sessions.get(key).into_iter().flatten() {
                    let known = clocks[row + *session as usize];
                    let writers = &self.writers[&(*key, *session)];
                    let count = writers.partition_point(|writer| self.position[*writer as usize] < known);
                    if let Some(first) = count.checked_sub(1).map(|last| writers[last])
                        && first != *second
                    {
                        forced.push(ForcedOrder { first, second: *second, reader: txn, key: *key });
                    }
                }
            }
            clocks[row + self.recorded.table.process(txn) as usize] = self.position[txn as usize] + 1;
        }
        Some(forced)
    }

    /// Returns the graph of session order, write-read dependencies and the `forced` orders. The forced orders
    /// are stored as edges of the kind `RW`.
    fn graph(&self, forced: &[ForcedOrder]) -> Graph {
        let mut edges = Vec::new();
        for txn in (0..self.initial).filter(|txn| self.versions.committed[*txn as usize]) {
            edges.push(Edge::new(self.previous[txn as usize], txn, kind::PROCESS));
            if self.previous[txn as usize] != self.initial {
                edges.push(Edge::new(self.initial, txn, kind::PROCESS));
            }
            let read = self.reads[txn as usize].iter().filter(|(_, writer)| *writer != self.initial);
            edges.extend(read.map(|(_, writer)| Edge::new(*writer, txn, kind::WR)));
        }
        edges.extend(forced.iter().map(|forced| Edge::new(forced.first, forced.second, kind::RW)));
        Graph::new(self.initial as usize + 1, &edges)
    }

    /// Returns short cycles of that graph, if there are any.
    fn cycles(&self, forced: &[ForcedOrder]) -> Vec<Cycle> {
        let class = Class::G2Item;
        let order = Order::Process;
        let graph = self.graph(forced);
        let all = graph.components(mask(class, order));
        if all.is_acyclic() {
            return Vec::new();
        }
        let cyclic = graph.cyclic_part(&all);
        let mut finder = CycleFinder::new(&cyclic);
        let mut cycles = Vec::new();
        for component in 0..cyclic.components.min(MAX_CYCLES) as u32 {
            cycles.extend(finder.several(&CycleFinding { component, class, order, hint: None }, 1));
        }
        cycles
    }
}
