//! Adds process order and real-time order to a dependency graph of transactions.

use super::{Edge, kind};
use crate::transactions::txn_table::{NEVER, TxnOutcome, TxnTable};

/// Adds edges for the process order and the real-time order of the `committed` transactions to `edges`. They
/// use auxiliary vertices for moments, numbered from `vertices`; returns the first number after them.
///
/// Instead of an edge for every two transactions of which one completed before the other was invoked, there
/// is a chain of moments: a transaction leads to the moment of its completion, each moment leads to the next
/// one, and to the transactions that were invoked before that. That is three edges a transaction, whatever
/// the concurrency. A transaction of unknown outcome may take effect at any later time, so nothing comes
/// after it.
pub(crate) fn add_order_edges(
    table: &TxnTable,
    committed: &[bool],
    mut vertices: u32,
    edges: &mut Vec<Edge>,
) -> u32 {
    let first_moment = vertices;
    let mut completions = table.completions().iter().peekable();
    let mut last = vec![NEVER; table.processes()];
    for txn in (0..table.len() as u32).filter(|txn| committed[*txn as usize]) {
        // The transactions that have completed since the last invocation share a new moment.
        let moment = vertices;
        while let Some(done) = completions.next_if(|done| table.completed(**done) < table.invoked(txn)) {
            edges.push(Edge::new(*done, moment, kind::REALTIME));
            vertices = moment + 1;
        }
        let is_used = vertices > moment;
        if is_used && moment > first_moment {
            edges.push(Edge::new(moment - 1, moment, kind::CONTINUATION));
        }
        if vertices > first_moment {
            edges.push(Edge::new(vertices - 1, txn, kind::CONTINUATION));
        }

        // Process order links each `ok` transaction to the next committed one of its process.
        let last = &mut last[table.process(txn) as usize];
        if *last != NEVER {
            edges.push(Edge::new(*last, txn, kind::PROCESS));
        }
        *last = if table.outcome_of(txn) == TxnOutcome::Ok { txn } else { NEVER };
    }
    vertices
}
