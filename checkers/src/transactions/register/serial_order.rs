//! Looks for a serial order that explains a history, by executing its transactions.
//!
//! This is the fast attempt before the exact search. Each `ok` transaction gets a deadline: its completion
//! or, if the history has no real times, its position in its session. The module `schedule` runs the
//! transactions by these deadlines, and `replay` verifies the order that it finds.

use super::recorded::RecordedRegisters;
use super::replay;
use super::versions::RegisterVersions;
use crate::Budget;
use crate::transactions::direct_anomalies::NONE;
use crate::transactions::phenomenon::Order;
use crate::transactions::rows::Rows;
use crate::transactions::search::schedule::{self, Due};
use crate::transactions::search::version_index::VersionIndex;
use crate::transactions::txn_table::TxnTable;

/// The number of events by which a stale read is first assumed to lag at most.
const USUAL_LAG: u32 = 4000;

/// Returns a serial order of the transactions that explains every read and respects `respects`, after
/// executing it again. `None` means that none was found, although there may be one.
pub(crate) fn order(
    recorded: &RecordedRegisters,
    versions: &RegisterVersions,
    index: &VersionIndex,
    respects: Order,
    budget: &Budget,
) -> Option<Vec<u32>> {
    let table = &recorded.table;
    let places = session_places(table);
    // Most databases respect real time even if they need not, so it is tried first. Most others lag only a
    // little. Without that assumption, each final read of an old key may undo the whole execution.
    let mut attempts = Vec::new();
    if places.is_none() || respects == Order::Realtime {
        attempts.push((Order::Realtime, Some(0)));
    }
    if respects != Order::Realtime {
        if places.is_none() && table.len() > USUAL_LAG as usize {
            attempts.push((respects, Some(USUAL_LAG)));
        }
        attempts.push((respects, None));
    }
    for (attempt, lag) in attempts {
        let mut dues = Vec::with_capacity(table.completions().len());
        for &txn in table.completions() {
            let deadline = match &places {
                Some(places) if attempt != Order::Realtime => places[txn as usize],
                _ => table.completed(txn),
            };
            dues.push(Due { txn, deadline });
        }
        dues.sort_by_key(|due| due.deadline);
        if let Some(order) = schedule::order(table, &versions.committed, index, attempt, lag, &dues, budget)
            && replay::explains(recorded, &order, respects)
        {
            return Some(order);
        }
    }
    None
}

/// Builds the index of versions: which transactions wrote and read each of them.
pub(crate) fn build_version_index(recorded: &RecordedRegisters, versions: &RegisterVersions) -> VersionIndex {
    let txns = recorded.table.len();
    let count = recorded.versions.len();
    let mut reads: Vec<(u32, u32)> = Vec::with_capacity(versions.reads.len());
    for of_txn in versions.reads.chunk_by(|(_, one), (_, other)| one == other) {
        let begin = reads.len();
        for (version, txn) in of_txn {
            if !reads[begin..].contains(&(*txn, *version)) {
                reads.push((*txn, *version));
            }
        }
    }
    let writers =
        (0..count).map(|version| if versions.is_initial[version] { NONE } else { versions.writer[version] });
    let left = (0..count as u32).filter(|version| versions.counts(*version));
    VersionIndex {
        reads: Rows::of(txns, reads.iter().copied()),
        readers: Rows::of(count, reads.iter().map(|(txn, version)| (*version, *txn))),
        final_writes: Rows::of(txns, left.map(|version| (versions.writer[version as usize], version))),
        object: recorded.versions.iter().map(|(key, _)| *key).collect(),
        writer: writers.collect(),
        initial_versions: versions.initial_versions(recorded),
    }
}

/// Returns the place of each transaction in its session, if the sessions were recorded one after another.
/// Otherwise returns `None`: then the events are in the order of time.
pub(crate) fn session_places(table: &TxnTable) -> Option<Vec<u32>> {
    let txns = 0..table.len() as u32;
    // If the process changes only once for each further process, every session is one contiguous block.
    let changes = txns.clone().skip(1).filter(|txn| table.process(*txn) != table.process(*txn - 1)).count();
    let are_sessions_contiguous = changes + 1 == table.processes() && table.len() > table.processes();
    if !are_sessions_contiguous {
        return None;
    }

    let mut done = vec![0; table.processes()];
    let mut places = Vec::with_capacity(table.len());
    for txn in txns {
        let done = &mut done[table.process(txn) as usize];
        *done += 1;
        places.push(*done);
    }
    Some(places)
}
