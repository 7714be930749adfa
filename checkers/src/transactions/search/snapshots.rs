//! Executions with snapshots: finds when each transaction begins and commits, and verifies an execution
//! independently of how it was found.
//!
//! Each transaction is split into two nodes, its beginning and its commit. The dependencies become edges
//! between these nodes, and any topological order of the nodes is an execution. To verify an execution,
//! [`explains`] runs it: each transaction reads at its beginning, and writes at its commit.

use super::saturate::{CycleRule, ExecutionKind};
use crate::transactions::graph::cycle_finder::{Cycle, shortest_cycle};
use crate::transactions::graph::{Edge, Graph, kind};
use crate::transactions::phenomenon::Order;
use crate::transactions::txn_table::{NEVER, TxnOutcome, TxnTable};

/// A step of an execution in which transactions read from snapshots. It contains the number of the
/// transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExecutionStep {
    /// A transaction takes its snapshot.
    Begin(u32),
    /// The writes of a transaction become visible to all transactions that begin later.
    Commit(u32),
}

impl ExecutionStep {
    /// Returns the step that a node of the graph of [`moments`] stands for.
    fn of_node(node: u32) -> ExecutionStep {
        if node.is_multiple_of(2) { ExecutionStep::Begin(node / 2) } else { ExecutionStep::Commit(node / 2) }
    }

    /// Returns the number of the transaction that begins or commits.
    pub fn txn(self) -> u32 {
        match self {
            ExecutionStep::Begin(txn) | ExecutionStep::Commit(txn) => txn,
        }
    }
}

/// Returns the graph in which vertex `v` begins at node `2v` and commits at node `2v + 1`. An `rw` edge
/// starts at the beginning of its reader, and any other dependency at a commit. `rule` decides whether an
/// edge ends at the beginning or the commit of its target. Auxiliary vertices are no transactions, but get
/// two nodes too.
fn moments(vertices: usize, edges: &[Edge], rule: CycleRule) -> Graph {
    let mut is_auxiliary = vec![false; vertices];
    let mut links: Vec<Edge> = Vec::with_capacity(edges.len() + vertices);
    for (from, to, kind) in edges.iter().map(|edge| edge.ends()) {
        if kind == kind::CONTINUATION {
            is_auxiliary[from as usize] = true;
            links.extend((0..2).map(|layer| Edge::new(2 * from + layer, 2 * to + layer, kind)));
        } else if let Some(node) = rule.next_node(2 * from, (to, kind)) {
            links.push(Edge::new(2 * from + u32::from(kind != kind::RW), node, kind));
        }
    }
    let txns = (0..vertices as u32).filter(|vertex| !is_auxiliary[*vertex as usize]);
    links.extend(txns.map(|txn| Edge::new(2 * txn, 2 * txn + 1, kind::CONTINUATION)));
    Graph::new(2 * vertices, &links)
}

/// Finds an execution that follows all edges: the beginnings and commits of the vertices, in order. `rule` is
/// the rule by which the expected model forbids cycles. The steps of auxiliary vertices are meaningless.
///
/// # Errors
/// Some cycles that share no vertex, at most `limit`, if there is no such order.
pub(crate) fn find_execution(
    vertices: usize,
    edges: &[Edge],
    rule: CycleRule,
    limit: usize,
) -> Result<Vec<ExecutionStep>, Vec<Cycle>> {
    let graph = moments(vertices, edges, rule);
    let all = graph.components(u32::MAX);
    if all.is_acyclic() {
        return Ok(all.topological_order().into_iter().map(ExecutionStep::of_node).collect());
    }

    let mut cycles = Vec::new();
    let mut taken = vec![false; vertices];
    for from in 0..graph.len() as u32 {
        for (to, kind) in graph.out(from).filter(|(_, kind)| *kind != kind::CONTINUATION) {
            let inside = all.of[from as usize] == all.of[to as usize];
            if cycles.len() == limit || !inside || taken[from as usize / 2] || taken[to as usize / 2] {
                continue;
            }
            if let Some(cycle) =
                shortest_cycle(from / 2, kind, to, |node| graph.out(node), |node| node == from)
            {
                for (vertex, _) in &cycle {
                    taken[*vertex as usize] = true;
                }
                cycles.push(cycle);
            }
        }
    }
    Err(cycles)
}

/// The contents of all objects while an execution is verified. Lists and registers each have an
/// implementation.
pub(crate) trait ObjectState {
    /// Returns the position in a transaction of the first read that would return another result than the
    /// recorded one if the transaction began now, or `None` if there is no such read.
    fn mismatch(&self, txn: u32) -> Option<usize>;
    /// Applies the writes of a transaction. Returns the position in the transaction of the first write that
    /// contradicts a recorded read, or `None` if there is none.
    fn apply(&mut self, txn: u32) -> Option<usize>;
}

/// Why an execution does not explain a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SnapshotError {
    /// The micro-operation at position `at` of a transaction would have read or written something else than
    /// was recorded.
    WrongResult { txn: u32, at: usize },
    /// The transaction writes the object with the number `key`, but another has committed a write of it since
    /// this one began.
    Conflict { txn: u32, key: u32 },
    /// The transaction had completed before another one was invoked, but commits only after that one has
    /// begun.
    OutOfOrder { txn: u32 },
    /// The execution contains the transaction although it failed, or does not contain it as one beginning
    /// followed by one commit (directly, if a serial order is required).
    Malformed { txn: u32 },
}

/// Verifies an execution: executes the steps, and checks that every read returns its recorded result; that no
/// transaction commits an object that was committed since it began, unless only prefixes are required; that
/// nothing comes between its beginning and commit, if a serial order is required; that no `ok` transaction is
/// missing; and that processes or real time are respected.
pub(crate) fn explains(
    table: &TxnTable,
    steps: &[ExecutionStep],
    (execution, respects): (ExecutionKind, Order),
    mut objects: impl ObjectState,
) -> Result<(), SnapshotError> {
    let mut begun = vec![NEVER; table.len()];
    let mut committed = vec![false; table.len()];
    // The last commit of each object, and the latest invocation of the transactions that have begun, overall
    // and by process.
    let mut last_commit = vec![0; table.keys()];
    let mut latest_call = 0;
    let mut last_call = vec![0; table.processes()];
    for (now, step) in (1..).zip(steps) {
        match *step {
            ExecutionStep::Begin(txn) => {
                if begun[txn as usize] != NEVER || table.outcome_of(txn) == TxnOutcome::Fail {
                    return Err(SnapshotError::Malformed { txn });
                }
                if let Some(at) = objects.mismatch(txn) {
                    return Err(SnapshotError::WrongResult { txn, at });
                }
                begun[txn as usize] = now;
                latest_call = latest_call.max(table.invoked(txn));
                let last_call = &mut last_call[table.process(txn) as usize];
                *last_call = (*last_call).max(table.invoked(txn));
            }
            ExecutionStep::Commit(txn) => {
                let end = if table.outcome_of(txn) == TxnOutcome::Ok { table.completed(txn) } else { NEVER };
                let late = match respects {
                    Order::Plain => false,
                    Order::Process => end < last_call[table.process(txn) as usize],
                    Order::Realtime => end < latest_call,
                };
                let began = begun[txn as usize];
                let apart = execution == ExecutionKind::Serial && began != NEVER && began + 1 != now;
                if began == NEVER || apart || committed[txn as usize] {
                    return Err(SnapshotError::Malformed { txn });
                }
                committed[txn as usize] = true;
                if late {
                    return Err(SnapshotError::OutOfOrder { txn });
                }
                for mop in table.mops(txn).iter().filter(|mop| mop.is_write()) {
                    let last = &mut last_commit[mop.key() as usize];
                    // The first committer wins. If the last commit is `now`, this transaction wrote twice.
                    if *last > began && *last != now && execution != ExecutionKind::Prefixes {
                        return Err(SnapshotError::Conflict { txn, key: mop.key() });
                    }
                    *last = now;
                }
                if let Some(at) = objects.apply(txn) {
                    return Err(SnapshotError::WrongResult { txn, at });
                }
            }
        }
    }

    for txn in 0..table.len() as u32 {
        let must_commit = table.outcome_of(txn) == TxnOutcome::Ok || begun[txn as usize] != NEVER;
        if committed[txn as usize] != must_commit {
            return Err(SnapshotError::Malformed { txn });
        }
    }
    Ok(())
}
