//! One pass over all transactions: finds contradictions within each, and the dependencies between them.
//!
//! The order of the versions of each list is known by now. Successive writers get a write-write edge. A read
//! of a list gets a write-read edge from the writer of its last element, and a read-write edge to the writer
//! of the next element. If no next element was ever read, that edge leads to every transaction with an
//! *unseen* append, one that no read returned.
//!
//! A read is *external* if it shows the work of other transactions. That is normally the first access of a
//! transaction to a list; later reads must agree with its own earlier reads and appends.

use super::lists::ListReadResult;
use super::recorded::RecordedLists;
use super::versions::ListVersions;
use crate::transactions::direct_anomalies::{DirectAnomalies, DirectAnomaly, NONE};
use crate::transactions::graph::fan_out::FanOut;
use crate::transactions::graph::{Edge, kind};
use crate::transactions::phenomenon::Phenomenon;
use crate::transactions::txn_table::{TxnOutcome, UNREAD};

/// The state of one list within the transaction that is being scanned.
#[derive(Debug, Clone, Copy)]
struct ListState {
    /// The last micro-operation that used the list. If that is older than the transaction, nothing is known.
    touched: u32,
    /// The length that the list must have now; [`NONE`] if the transaction's own appends are not at their
    /// expected positions.
    now: u32,
    /// The length of the longest read within the transaction.
    longest: u32,
    /// The length read before the transaction appended anything; [`NONE`] if it did not read before.
    external: u32,
}

/// Scans the committed transactions one by one, for contradictions within each and for dependencies between
/// them.
pub(crate) struct Scan<'h> {
    recorded: &'h RecordedLists,
    versions: &'h ListVersions,
    /// The state of each list. It is not reset between transactions: see `ListState::touched`.
    known: Vec<ListState>,
    /// For each version, the first transaction that read it and then appended to the list.
    updater: Vec<u32>,
    /// For each key, the transactions with appends that were never read.
    unseen: Vec<FanOut<'h>>,
    /// The dependencies found.
    pub edges: Vec<Edge>,
    /// The number of vertices of the dependency graph so far: the transactions, and auxiliary vertices that
    /// replace many edges by a few (see [`FanOut`]).
    pub vertices: u32,
}

impl<'h> Scan<'h> {
    /// Starts the scan with the dependencies that follow from the order of the versions alone.
    pub fn new(recorded: &'h RecordedLists, versions: &'h ListVersions) -> Scan<'h> {
        let nothing = ListState { touched: NONE, now: NONE, longest: 0, external: NONE };
        let keys = recorded.table.keys();
        let mut scan = Scan {
            recorded,
            versions,
            known: vec![nothing; keys],
            updater: vec![NONE; versions.slots()],
            unseen: Vec::with_capacity(keys),
            edges: Vec::with_capacity(recorded.table.all_mops().len() * 2 + recorded.table.len() * 3),
            vertices: recorded.table.len() as u32,
        };
        for key in 0..keys as u32 {
            scan.link_key(key);
        }
        scan
    }

    /// Adds `ww` edges between successive versions, and from the last one to appends that were never read.
    fn link_key(&mut self, key: u32) {
        let unseen = self.versions.unseen(key);
        self.unseen.push(FanOut::new(unseen, &mut self.vertices, &mut self.edges));
        if self.versions.is_ambiguous(key) {
            return;
        }
        let mut last = NONE;
        for append in self.versions.writers(key) {
            if *append == NONE || self.recorded.outcome_of_append(*append) == TxnOutcome::Fail {
                continue;
            }
            let txn = self.recorded.txn_of_append[*append as usize];
            if last != NONE && last != txn {
                self.edges.push(Edge::new(last, txn, kind::WW));
            }
            last = txn;
        }
        if last != NONE {
            self.link_unseen(last, key, kind::WW);
        }
    }

    /// Adds edges from `from` to every other transaction with an append to `key` that was never read.
    fn link_unseen(&mut self, from: u32, key: u32, kind: u32) {
        self.unseen[key as usize].link(from, kind, &mut self.edges);
    }

    /// Scans one committed transaction: adds the anomalies within it to `direct`, and its dependencies to
    /// `edges`.
    pub fn scan_txn(&mut self, txn: u32, direct: &mut DirectAnomalies) {
        let table = &self.recorded.table;
        let span = table.span(txn);
        let first = span.start as u32;
        let ok = table.outcome_of(txn) == TxnOutcome::Ok;
        for at in span {
            let mop = table.all_mops()[at];
            if self.versions.is_ambiguous(mop.key()) {
                continue;
            }
            if mop.is_write() {
                self.write(txn, first, at as u32, direct);
            } else if ok && mop.arg != UNREAD {
                self.read(txn, first, at as u32, direct);
            }
        }
    }

    /// Handles the append at the index `at` of all micro-operations. Those of its transaction begin at
    /// `first`.
    fn write(&mut self, txn: u32, first: u32, at: u32, direct: &mut DirectAnomalies) {
        let mop = self.recorded.table.all_mops()[at as usize];
        let key = mop.key();
        let position = self.versions.position[mop.arg as usize];
        let known = &mut self.known[key as usize];
        let is_first_access = known.touched == NONE || known.touched < first;
        if is_first_access {
            let now = if position == NONE { NONE } else { position + 1 };
            *known = ListState { touched: at, now, longest: 0, external: NONE };
            return;
        }
        known.touched = at;
        known.now = if position != NONE && position == known.now { position + 1 } else { NONE };
        if position != NONE && position < known.longest {
            direct.add(DirectAnomaly { what: Phenomenon::FutureRead, key, txns: [txn, NONE], at });
        }
        let external = std::mem::replace(&mut known.external, NONE);
        if external != NONE && self.is_update(key, external, txn) {
            let updater = &mut self.updater[self.versions.slot(key, external)];
            if *updater == NONE {
                *updater = txn;
            } else if *updater != txn {
                let txns = [*updater, txn];
                direct.add(DirectAnomaly { what: Phenomenon::LostUpdate, key, txns, at: external });
            }
        }
    }

    /// Whether a transaction that read a version of a list and appended to it replaced that version. It did
    /// not if it read its own append, which is reported as such.
    fn is_update(&self, key: u32, length: u32, txn: u32) -> bool {
        let last = self.versions.last(self.recorded, key, length);
        last.is_none_or(|last| self.recorded.txn_of_append[last as usize] != txn)
    }

    /// Handles a read. The arguments are those of [`Scan::write`].
    fn read(&mut self, txn: u32, first: u32, at: u32, direct: &mut DirectAnomalies) {
        let mop = self.recorded.table.all_mops()[at as usize];
        let key = mop.key();
        let seen = ListReadResult::of(mop.arg);
        let known = self.known[key as usize];
        let is_first_access = known.touched == NONE || known.touched < first;
        let length = if let ListReadResult::Length(length) = seen { length } else { NONE };
        // A read that is no prefix of the longest one is reported as such.
        let disagrees = !is_first_access && length != NONE && length != known.now;
        if disagrees {
            direct.add(DirectAnomaly { what: Phenomenon::Internal, key, txns: [txn, NONE], at });
        }
        let longest = if length == NONE { 0 } else { length };
        self.known[key as usize] = ListState {
            touched: at,
            now: length,
            longest: if is_first_access { longest } else { known.longest.max(longest) },
            external: if is_first_access { length } else { known.external },
        };
        if is_first_access || disagrees {
            let appended = !is_first_access && known.external == NONE;
            self.external(txn, at, seen, appended, direct);
        }
    }

    /// Handles a read of a version of other transactions: the reader depends on the writer of the last
    /// element, and the writer of the next one depends on the reader. The latter is left out if the reader
    /// had `appended` to the list: then it should have read its own version, which is reported.
    fn external(
        &mut self,
        txn: u32,
        at: u32,
        seen: ListReadResult,
        appended: bool,
        direct: &mut DirectAnomalies,
    ) {
        let recorded = self.recorded;
        let versions = self.versions;
        let key = recorded.table.all_mops()[at as usize].key();
        let last = match seen {
            ListReadResult::Length(length) => versions.last(recorded, key, length),
            ListReadResult::Divergent(divergent) => match versions.divergent_last[divergent as usize] {
                NONE => None,
                append => Some(append),
            },
            ListReadResult::NotKept | ListReadResult::Unknown => None,
        };
        if let Some(last) = last {
            let writer = recorded.txn_of_append[last as usize];
            if writer != txn {
                self.edges.push(Edge::new(writer, txn, kind::WR));
                if !versions.is_final[last as usize] {
                    let what = Phenomenon::IntermediateRead;
                    direct.add(DirectAnomaly { what, key, txns: [txn, writer], at });
                    // The next version is the writer's own. It was missed for that reason, which is reported
                    // already.
                    return;
                }
            }
        }

        let ListReadResult::Length(length) = seen else { return };
        if appended {
            return;
        }
        match versions.next(recorded, key, length) {
            Some(next) => {
                let writer = recorded.txn_of_append[next as usize];
                if writer != txn {
                    self.edges.push(Edge::new(txn, writer, kind::RW));
                }
            }
            None => self.link_unseen(txn, key, kind::RW),
        }
    }
}
