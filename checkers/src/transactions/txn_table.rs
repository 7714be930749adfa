//! Stores the transactions of a history compactly, with one column for each of their properties.
//!
//! Transactions, objects and processes get consecutive numbers from 0, which the checkers use as indexes into
//! their own vectors. A *micro-operation* (`mop`) is one read or write within a transaction. The
//! micro-operations of all transactions are in one vector, and each transaction has a range of it.

use crate::Budget;
use crate::explanation::hints;
use history::{EventNumber, Key, NodeId, Outcome, ProcessId, Stamp, Time};
use rustc_hash::FxHashMap;

/// Stands for the index of an event that does not exist, such as the completion of a transaction that never
/// completed.
pub(crate) const NEVER: u32 = u32::MAX;

/// The value of [`MicroOp::arg`] for a read whose result is not known.
pub(crate) const UNREAD: u32 = u32::MAX;

/// The outcome of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TxnOutcome {
    /// It is not known whether the transaction took effect.
    Unknown,
    /// The transaction took effect.
    Ok,
    /// The transaction did not take effect and never will.
    Fail,
}

/// All transactions of a history with their micro-operations. Transactions are numbered in the order of their
/// invocations; objects and processes have numbers, too. Takes about 37 bytes a transaction and 8 a
/// micro-operation.
#[derive(Debug, Clone, Default)]
pub(crate) struct TxnTable {
    /// Where the micro-operations of each transaction begin in `mops`.
    first: Vec<u32>,
    invoked: Vec<u32>,
    completed: Vec<u32>,
    times: Vec<(Time, Time)>,
    process: Vec<u32>,
    node: Vec<NodeId>,
    outcomes: Vec<TxnOutcome>,
    mops: Vec<MicroOp>,
    /// The transactions that are ok, in the order of their completions.
    completions: Vec<u32>,
    /// The timestamps that the system reported, each with the number of its transaction.
    stamps: Vec<(u32, Stamp)>,
    keys: Vec<Key>,
    key_numbers: FxHashMap<Key, u32>,
    processes: FxHashMap<ProcessId, u32>,
    process_names: Vec<ProcessId>,
    /// The open transaction of each process, or [`NEVER`].
    open: Vec<u32>,
    /// The failed transactions that may have taken effect all the same, each with an index into `reasons`.
    unclear: Vec<(u32, u32)>,
    reasons: Vec<String>,
    /// The index of the first event that cannot be checked, with the reason. Later events are not recorded.
    pub unsupported: Option<(usize, String)>,
}

/// A micro-operation of a transaction: a read or a write of one object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MicroOp {
    key_and_kind: u32,
    /// The number of the version that was read or written. Each checker numbers versions in its own way.
    pub arg: u32,
}

/// The bit of [`MicroOp::key_and_kind`] that marks a write.
const WRITE: u32 = 1 << 31;

/// The most different reasons of failures that are kept.
const MAX_REASONS: usize = 32;

impl MicroOp {
    /// Creates a write of the version `arg` to the object with the number `key`.
    pub(crate) fn write(key: u32, arg: u32) -> MicroOp {
        MicroOp { key_and_kind: key | WRITE, arg }
    }

    /// Returns the number of the object.
    pub(crate) fn key(self) -> u32 {
        self.key_and_kind & !WRITE
    }

    /// Returns whether this is a write or an append, and not a read.
    pub(crate) fn is_write(self) -> bool {
        self.key_and_kind & WRITE != 0
    }
}

impl TxnTable {
    /// Returns the number of transactions.
    pub fn len(&self) -> usize {
        self.invoked.len()
    }

    /// Returns the number of different objects in the history.
    pub fn keys(&self) -> usize {
        self.keys.len()
    }

    /// Returns the key of the object with this number.
    pub fn key(&self, number: u32) -> Key {
        self.keys[number as usize]
    }

    /// Returns the number of the object with this key. At its first use, the object gets the next free
    /// number.
    pub fn key_number(&mut self, key: Key) -> u32 {
        let keys = &mut self.keys;
        *self.key_numbers.entry(key).or_insert_with(|| {
            keys.push(key);
            keys.len() as u32 - 1
        })
    }

    /// Records the invocation of a transaction, which is the event at `index`. The caller then adds the
    /// micro-operations with `push`.
    pub fn begin(&mut self, index: usize, time: Time, process_name: ProcessId, node: NodeId) {
        let number = self.len() as u32;
        let names = &mut self.process_names;
        let process = *self.processes.entry(process_name).or_insert_with(|| {
            names.push(process_name);
            names.len() as u32 - 1
        });
        self.open.resize(self.process_names.len(), NEVER);
        self.open[process as usize] = number;
        self.first.push(self.mops.len() as u32);
        self.invoked.push(index as u32);
        self.completed.push(NEVER);
        self.times.push((time, time));
        self.process.push(process);
        self.node.push(node);
        self.outcomes.push(TxnOutcome::Unknown);
    }

    /// Adds a micro-operation to the transaction that was invoked last.
    pub fn push(&mut self, mop: MicroOp) {
        self.mops.push(mop);
    }

    /// Adds a read, whose result is not known yet, to the transaction that was invoked last.
    pub fn push_read(&mut self, key: Key) {
        let key = self.key_number(key);
        self.push(MicroOp { key_and_kind: key, arg: UNREAD });
    }

    /// Returns why the transactions cannot be checked by a checker that needs this many bytes.
    pub fn refusal(&self, needed: usize, budget: &Budget) -> Option<String> {
        if let Some((event, why)) = &self.unsupported {
            return Some(format!("event {}: {why}", EventNumber(*event)));
        }
        if needed <= budget.bytes {
            return None;
        }
        let needed = needed >> 20;
        let have = budget.bytes >> 20;
        Some(format!("{} transactions need {needed} MiB, but --memory-budget allows {have} MiB", self.len()))
    }

    /// Records the timestamps that the system reported for the open transaction of this process.
    pub fn stamp(&mut self, process: ProcessId, stamp: Stamp) {
        let Some(process) = self.processes.get(&process) else { return };
        let txn = self.open[*process as usize];
        if txn != NEVER {
            self.stamps.push((txn, stamp));
        }
    }

    /// Records the completion of this process's open transaction. Returns the transaction's number, or `None`
    /// if the process has no open transaction.
    pub fn end(&mut self, index: usize, time: Time, process: ProcessId, outcome: &Outcome) -> Option<u32> {
        let process = *self.processes.get(&process)?;
        let number = std::mem::replace(&mut self.open[process as usize], NEVER);
        if number == NEVER {
            return None;
        }
        let at = number as usize;
        self.completed[at] = index as u32;
        let (_, end) = &mut self.times[at];
        *end = time;
        self.outcomes[at] = match outcome {
            Outcome::Ok(_) => TxnOutcome::Ok,
            Outcome::Fail(_) => TxnOutcome::Fail,
            Outcome::Unknown(_) => TxnOutcome::Unknown,
        };
        if outcome.is_ok() {
            self.completions.push(number);
        }
        if let Some(reason) = hints::ambiguous_failure(outcome) {
            let known = self.reasons.iter().position(|other| other == reason);
            // If there are too many different reasons, the last one stands for the rest.
            if known.is_none() && self.reasons.len() < MAX_REASONS {
                self.reasons.push(reason.to_owned());
            }
            self.unclear.push((number, known.unwrap_or(self.reasons.len() - 1) as u32));
        }
        Some(number)
    }

    /// Returns the positions of a transaction's micro-operations in [`TxnTable::all_mops`].
    pub fn span(&self, txn: u32) -> std::ops::Range<usize> {
        let from = self.first[txn as usize] as usize;
        let to = self.first.get(txn as usize + 1).map_or(self.mops.len(), |to| *to as usize);
        from..to
    }

    /// Returns the micro-operations of a transaction, in order.
    pub fn mops(&self, txn: u32) -> &[MicroOp] {
        &self.mops[self.span(txn)]
    }

    /// Returns why no verdict is possible, if no `ok` transaction has a read with a known result.
    pub fn vacuity(&self) -> Option<String> {
        let mut mops = self.completions.iter().flat_map(|txn| self.mops(*txn));
        if mops.any(|mop| !mop.is_write() && mop.arg != UNREAD) {
            return None;
        }
        Some(hints::too_little("vacuous: no transaction that is known to have committed read anything"))
    }

    /// Returns the micro-operations of a transaction, to fill in what was read.
    pub fn mops_mut(&mut self, txn: u32) -> &mut [MicroOp] {
        let span = self.span(txn);
        &mut self.mops[span]
    }

    /// Returns the micro-operations of all transactions, one transaction after another.
    pub fn all_mops(&self) -> &[MicroOp] {
        &self.mops
    }

    /// Returns the outcome of a transaction.
    pub fn outcome_of(&self, txn: u32) -> TxnOutcome {
        self.outcomes[txn as usize]
    }

    /// Returns the reason of a transaction that was recorded as failed, if it may have taken effect all the
    /// same, as after a timeout; otherwise `None`.
    pub fn unclear(&self, txn: u32) -> Option<&str> {
        // They are in the order of their completions.
        let (_, reason) = self.unclear.iter().find(|(number, _)| *number == txn)?;
        self.reasons.get(*reason as usize).map(String::as_str)
    }

    /// Returns the event index of a transaction's invocation.
    pub fn invoked(&self, txn: u32) -> u32 {
        self.invoked[txn as usize]
    }

    /// Returns the event index of a transaction's completion, or [`NEVER`].
    pub fn completed(&self, txn: u32) -> u32 {
        self.completed[txn as usize]
    }

    /// Returns the times of a transaction's invocation and completion; the former twice if it never
    /// completed.
    pub fn times(&self, txn: u32) -> (Time, Time) {
        self.times[txn as usize]
    }

    /// Returns the number of the process that invoked a transaction. Processes are numbered from 0 in the
    /// order of their first invocations.
    pub fn process(&self, txn: u32) -> u32 {
        self.process[txn as usize]
    }

    /// Returns the id of the process that invoked a transaction.
    pub fn process_name(&self, txn: u32) -> ProcessId {
        self.process_names[self.process(txn) as usize]
    }

    /// Returns the node to which a transaction was first sent.
    pub fn node(&self, txn: u32) -> NodeId {
        self.node[txn as usize]
    }

    /// Returns the number of different processes in the history.
    pub fn processes(&self) -> usize {
        self.process_names.len()
    }

    /// Returns the transactions that certainly took effect, in the order of their completions.
    pub fn completions(&self) -> &[u32] {
        &self.completions
    }

    /// Returns the timestamps that the system reported, each with the number of its transaction.
    pub fn stamps(&self) -> &[(u32, Stamp)] {
        &self.stamps
    }

    /// Returns whether there is room for another transaction, invoked by the event at `index`, with this many
    /// micro-operations. The numbers used here limit the length of a history.
    pub fn fits(&self, index: usize, mops: usize) -> bool {
        index < NEVER as usize - 1
            && self.mops.len() + mops < UNREAD as usize / 2
            && self.keys.len() + mops < super::graph::MAX_VERTICES
            && self.len() < super::graph::MAX_VERTICES / 4
    }
}
