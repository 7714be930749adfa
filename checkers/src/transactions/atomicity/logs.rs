//! Collects the records of all nodes, and groups them by attempt.

use super::attempt::Attempt;
use super::{Record, Step, txn_id, written_values};
use history::{Call, History, NodeId, Outcome, Reply, Value};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// The records of a run, with its history.
pub(super) struct Logs<'h> {
    pub history: &'h History,
    /// The records of all nodes. The records of each node are in the order of its log.
    pub records: Vec<&'h Record>,
    /// The attempts, by their transaction and their number.
    pub attempts: BTreeMap<(Value, u64), Attempt<'h>>,
    /// The nodes with a ledger that was read to its end; `None` if the history has no ledger reads.
    pub read_nodes: Option<BTreeSet<NodeId>>,
    /// For each value that a client wrote in a transaction, the value that identifies this transaction.
    txn_ids: BTreeMap<Value, Value>,
}

/// What clients have read of the ledger of one node. They may read it several times from its beginning, and
/// the node may have pruned it in between.
#[derive(Default)]
struct Ledger<'h> {
    /// The records of the earlier readings.
    earlier: Vec<&'h Record>,
    /// The records of the current reading, by their position, because pages may overlap.
    current: BTreeMap<u64, &'h Record>,
    /// Whether a reading has reached the end, and has missed no page.
    is_read: bool,
}

impl Ledger<'_> {
    /// Ends the current reading, and keeps the records that no earlier one has returned.
    fn end_reading(&mut self) {
        let known: HashSet<&Record> = self.earlier.iter().copied().collect();
        let current = std::mem::take(&mut self.current);
        self.earlier.extend(current.into_values().filter(|record| !known.contains(*record)));
    }
}

impl<'h> Logs<'h> {
    /// Combines the `given` records with the pages of ledgers that clients read in the `history`.
    pub fn collect(given: &'h [Record], history: &'h History) -> Logs<'h> {
        let mut logs = Logs {
            history,
            records: given.iter().collect(),
            attempts: BTreeMap::new(),
            read_nodes: None,
            txn_ids: txn_ids(history),
        };
        let last_reads = logs.add_ledgers();

        for record in &logs.records {
            let txn = logs.txn_of(record);
            let attempt = logs.attempts.entry((txn, record.attempt)).or_insert_with(|| Attempt::new(txn));
            if let Step::Began(participants) = &record.step {
                attempt.participants.extend(participants);
            }
            attempt.steps.push(record);
        }

        // The client does not know about attempts, so its call is added to every attempt at its transaction.
        for op in history.ops() {
            let Some(txn) = txn_id(op.call) else { continue };
            for (_, attempt) in logs.attempts.range_mut((txn, 0)..=(txn, u64::MAX)) {
                attempt.op = Some(op);
                attempt.last_read = last_reads.get(&txn).copied();
            }
        }
        logs
    }

    /// Adds the records of the ledgers in the history. Returns, for each transaction, the event that
    /// completed the last read with one of its records.
    fn add_ledgers(&mut self) -> BTreeMap<Value, usize> {
        let history = self.history;
        let mut ledgers: BTreeMap<NodeId, Ledger<'h>> = BTreeMap::new();
        let mut last_reads = BTreeMap::new();
        for op in history.ops() {
            let Call::Ledger { after } = *op.call else { continue };
            self.read_nodes.get_or_insert_default();
            let Outcome::Ok(Reply::Ledger(page)) = op.outcome else { continue };
            let ledger = ledgers.entry(page.node).or_default();
            if after == 0 {
                ledger.end_reading();
            }
            ledger.current.extend((after..).zip(&page.records));
            let is_last_page = !page.more || page.records.is_empty();
            let length = after + page.records.len() as u64;
            ledger.is_read |= is_last_page && ledger.current.len() as u64 >= length;
            for record in &page.records {
                last_reads.insert(self.txn_of(record), op.completed.unwrap_or(op.invoked));
            }
        }

        for (node, mut ledger) in ledgers {
            ledger.end_reading();
            self.records.extend(ledger.earlier);
            if ledger.is_read {
                self.read_nodes.get_or_insert_default().insert(node);
            }
        }
        last_reads
    }

    /// Returns the value that identifies the transaction of a record.
    pub fn txn_of(&self, record: &Record) -> Value {
        self.txn_ids.get(&record.txn).copied().unwrap_or(record.txn)
    }

    /// Returns the attempts at a transaction.
    pub fn attempts_at(&self, txn: Value) -> impl Iterator<Item = &Attempt<'h>> {
        self.attempts.range((txn, 0)..=(txn, u64::MAX)).map(|(_, attempt)| attempt)
    }

    /// Returns whether the log of this node is known to its end.
    pub fn is_read(&self, node: NodeId) -> bool {
        self.read_nodes.as_ref().is_none_or(|nodes| nodes.contains(&node))
    }
}

/// Maps each value that a transaction writes to the value that identifies the transaction. A participant may
/// know only its own writes.
fn txn_ids(history: &History) -> BTreeMap<Value, Value> {
    let mut ids = BTreeMap::new();
    for op in history.ops() {
        let Some(txn) = txn_id(op.call) else { continue };
        ids.insert(txn, txn);
        for value in written_values(op.call) {
            ids.entry(value).or_insert(txn);
        }
    }
    ids
}
