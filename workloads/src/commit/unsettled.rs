//! Follows a run, to find the keys on which a participant may still be in doubt.
//!
//! A key is *unsettled* while it has no final read, while its final read lacks a transaction that has taken
//! effect, or while a vote on it has no record of a decision and no write has shown that its lock is free.

use history::ledger::{Record, Step};
use history::{Call, Event, Key, Mop, MopResult, NodeId, Outcome, Phase, ProcessId, Reply, Value};
use std::collections::{BTreeMap, BTreeSet};

/// What the calls and the ledgers of a run have shown so far.
#[derive(Default)]
pub(super) struct Unsettled {
    is_final: bool,
    /// The number of events so far.
    events: usize,
    /// The keys that the main phase has used.
    keys: BTreeSet<Key>,
    /// The transactions of the main phase that write.
    txns: Vec<Txn>,
    /// For each value of the main phase, the index of its transaction in `txns`.
    writers: BTreeMap<Value, usize>,
    /// The largest value that was written.
    last_value: i64,
    open: BTreeMap<ProcessId, OpenCall>,
    /// What the last final read of each key has returned.
    found: BTreeMap<Key, Option<Value>>,
    /// The participants of acknowledged transactions, according to the ledgers.
    participants: BTreeSet<NodeId>,
    /// The nodes with a record of any yes vote.
    voters: BTreeSet<NodeId>,
    /// The keys that must be written once more.
    unwritten: BTreeSet<Key>,
}

/// A transaction that writes. Its times are numbers of events.
struct Txn {
    keys: Vec<Key>,
    invoked: usize,
    acknowledged: Option<usize>,
    /// Whether a read has returned one of its writes.
    is_visible: bool,
    /// The records of yes votes, and of decisions. `true` stands for a commit.
    votes: Vec<Voter>,
    decisions: Vec<(Voter, bool)>,
}

/// A node in one attempt at a transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Voter {
    node: NodeId,
    attempt: u64,
}

struct OpenCall {
    mops: Vec<Mop>,
    /// The index of the transaction in [`Unsettled::txns`], if it is there.
    txn: Option<usize>,
    is_final: bool,
}

impl Unsettled {
    pub fn end_main_phase(&mut self) {
        self.is_final = true;
    }

    pub fn keys(&self) -> impl Iterator<Item = Key> {
        self.keys.iter().copied()
    }

    /// Returns a value that no call has written.
    pub fn new_value(&mut self) -> Value {
        self.last_value = self.last_value.wrapping_add(1);
        Value(self.last_value)
    }

    /// Returns whether the ledgers have a commit and an abort of one attempt. Waiting would then add nothing.
    pub fn has_contradiction(&self) -> bool {
        self.txns.iter().any(|txn| {
            txn.decisions.iter().any(|(one, commits)| {
                txn.decisions.iter().any(|(other, too)| other.attempt == one.attempt && too != commits)
            })
        })
    }

    /// Notes the keys that must be written once more, after the ledgers were read. If a ledger has no votes,
    /// these are all keys: it may just have been pruned, and new transactions then add records to it.
    pub fn note_open_votes(&mut self) {
        let lacks_votes = self.participants.is_empty() || !self.participants.is_subset(&self.voters);
        for txn in &self.txns {
            let is_open = txn.votes.iter().any(|vote| txn.decisions.iter().all(|(voter, _)| voter != vote));
            if is_open || lacks_votes {
                self.unwritten.extend(&txn.keys);
            }
        }
    }

    /// Returns all unsettled keys.
    pub fn to_read(&self) -> BTreeSet<Key> {
        &self.without_final_value() | &self.unwritten
    }

    /// Returns the unsettled keys that only lack a write.
    pub fn to_write(&self) -> BTreeSet<Key> {
        &self.unwritten - &self.without_final_value()
    }

    /// Returns the keys that have no final read, or one that lacks a transaction that has taken effect.
    fn without_final_value(&self) -> BTreeSet<Key> {
        let mut keys: BTreeSet<Key> = self.keys().filter(|key| !self.found.contains_key(key)).collect();
        for txn in self.txns.iter().filter(|txn| txn.acknowledged.is_some() || txn.is_visible) {
            keys.extend(txn.keys.iter().filter(|key| self.is_older(**key, txn)));
        }
        keys
    }

    /// Returns whether the final read of a key has returned a value from before a transaction began.
    fn is_older(&self, key: Key, txn: &Txn) -> bool {
        let Some(found) = self.found.get(&key) else { return false };
        let Some(value) = found else { return true };
        let acknowledged = self.writers.get(value).and_then(|writer| self.txns[*writer].acknowledged);
        acknowledged.is_some_and(|acknowledged| acknowledged < txn.invoked)
    }

    pub fn observe(&mut self, event: &Event) {
        self.events += 1;
        match event {
            Event::Phase(Phase::Final) => self.end_main_phase(),
            Event::Invoke { process, call, .. } => self.invoked(*process, call),
            Event::Complete { process, outcome } => match (self.open.remove(process), outcome) {
                (Some(call), Outcome::Ok(Reply::Txn(results))) => self.succeeded(&call, results),
                (_, Outcome::Ok(Reply::Ledger(page))) => {
                    for record in &page.records {
                        self.add_record(record);
                    }
                }
                _ => {}
            },
            _ => {}
        }
    }

    fn invoked(&mut self, process: ProcessId, call: &Call) {
        let Call::Txn { mops } = call else { return };
        let mut written = Vec::new();
        for mop in mops {
            let (Mop::Write { key, value } | Mop::Append { key, value }) = mop else { continue };
            self.last_value = self.last_value.max(value.0);
            if !self.is_final {
                self.writers.insert(*value, self.txns.len());
                written.push(*key);
            }
        }
        if !self.is_final {
            self.keys.extend(call.keys());
        }

        let mut txn = None;
        if !written.is_empty() {
            txn = Some(self.txns.len());
            self.txns.push(Txn {
                keys: written,
                invoked: self.events,
                acknowledged: None,
                is_visible: false,
                votes: Vec::new(),
                decisions: Vec::new(),
            });
        }
        self.open.insert(process, OpenCall { mops: mops.clone(), txn, is_final: self.is_final });
    }

    fn succeeded(&mut self, call: &OpenCall, results: &[MopResult]) {
        if let Some(txn) = call.txn {
            self.txns[txn].acknowledged = Some(self.events);
        }
        for (mop, result) in call.mops.iter().zip(results) {
            match (mop, result) {
                (Mop::Write { key, .. }, _) => {
                    self.unwritten.remove(key);
                }
                (Mop::Read { key }, MopResult::Value(found)) => {
                    if let Some(writer) = found.and_then(|value| self.writers.get(&value)) {
                        self.txns[*writer].is_visible = true;
                    }
                    if call.is_final {
                        self.found.insert(*key, *found);
                    }
                }
                // A key that is no register has no value to wait for.
                (Mop::Read { key }, _) if call.is_final => {
                    self.keys.remove(key);
                }
                _ => {}
            }
        }
    }

    fn add_record(&mut self, record: &Record) {
        let Some(txn) = self.writers.get(&record.txn).map(|index| &mut self.txns[*index]) else { return };
        let voter = Voter { node: record.node, attempt: record.attempt };
        match &record.step {
            Step::Began(participants) if txn.acknowledged.is_some() => self.participants.extend(participants),
            Step::VotedYes => {
                self.voters.insert(record.node);
                txn.votes.push(voter);
            }
            Step::Committed => txn.decisions.push((voter, true)),
            Step::Aborted => txn.decisions.push((voter, false)),
            _ => {}
        }
    }
}
