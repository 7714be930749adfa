//! The replicated state machine, to which committed calls are applied.
//!
//! Its state is a function of the applied calls and their order alone: it uses no clock but the readings in
//! the log (`clock.rs`), no randomness and no hash maps. An object is created by its first change; before
//! that it reads as empty. Objects of different kinds are independent, even if their keys are equal. A call
//! that may concern two of them returns both: the elements of the list and then those of the set, or the
//! changes of the register and of the set in their order. Only a read in a transaction has a single result:
//! the list, if there is one, otherwise the register.

mod bank;
mod clock;
mod lock;
mod planted_bugs;
mod register;
mod sessions;
mod set;

pub use bank::Bank;
pub use clock::ClockReading;

use crate::Bug;
use clock::Clock;
use history::{Call, CallId, CallKind, FailReason, Key, Mop, MopResult, Outcome, Reply, Time, Value};
use lock::Lock;
use register::Register;
use serde::{Deserialize, Serialize};
use sessions::Sessions;
use set::Set;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The state that the reference protocols replicate: registers, lists, sets, counters, queues, locks, id
/// generators and a bank. It executes committed calls.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Store {
    registers: BTreeMap<Key, Register>,
    lists: BTreeMap<Key, Vec<Value>>,
    sets: BTreeMap<Key, Set>,
    counters: BTreeMap<Key, i64>,
    queues: BTreeMap<Key, VecDeque<Value>>,
    locks: BTreeMap<Key, Lock>,
    /// The last number that each id generator returned.
    id_generators: BTreeMap<Key, i64>,
    bank: Bank,
    /// The number of writes to registers and additions to sets.
    revision: u64,
    /// The time by which leases expire.
    clock: Clock,
    sessions: Sessions,
    /// The planted bug. It is not part of the state, and must be set again after loading a snapshot.
    #[serde(skip)]
    bug: Option<Bug>,
}

/// Planted bug first-page-only: the number of elements in a page.
const PAGE: usize = 256;
/// Planted bug ids-wrap: the number of ids before a generator starts again.
const NUMBERS: i64 = 256;
/// Planted bug retry-cache-full: the number of clients whose last call is stored.
const CACHED_CLIENTS: usize = 4;
/// Planted bug spilled-first: the number of queue elements kept in memory.
const IN_MEMORY: usize = 4;

impl Store {
    /// The clients' calls that a store can execute.
    pub const SERVES: [CallKind; 21] = [
        CallKind::Read,
        CallKind::Write,
        CallKind::Cas,
        CallKind::Txn,
        CallKind::Add,
        CallKind::Remove,
        CallKind::Contains,
        CallKind::Elements,
        CallKind::Append,
        CallKind::Increment,
        CallKind::Count,
        CallKind::Enqueue,
        CallKind::Dequeue,
        CallKind::Drain,
        CallKind::Acquire,
        CallKind::Release,
        CallKind::Guarded,
        CallKind::NextId,
        CallKind::Transfer,
        CallKind::Balances,
        CallKind::Watch,
    ];

    /// The clients' calls that a protocol with a store and an elected leader supports: [`Store::SERVES`], and
    /// [`CallKind::Leader`], which returns the current leader.
    pub const SERVES_WITH_LEADER: [CallKind; Store::SERVES.len() + 1] = {
        let mut serves = [CallKind::Leader; Store::SERVES.len() + 1];
        let mut at = 0;
        while at < Store::SERVES.len() {
            serves[at] = Store::SERVES[at];
            at += 1;
        }
        serves
    };

    /// Returns the same state with this bug planted, or with none.
    pub fn with_bug(self, bug: Option<Bug>) -> Store {
        Store { bug, ..self }
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// Returns the state as it is written to a snapshot: all of it, unless the planted bug omits a part.
    pub fn for_snapshot(mut self, bug: Option<Bug>) -> Store {
        match bug {
            // Planted bug snapshot-forgets-sessions, -tokens, -ids, -revision, -changes, -accounts: a part of
            // the state is missing in the snapshot.
            Some(Bug::SnapshotForgetsSessions) => self.sessions = Sessions::default(),
            Some(Bug::SnapshotForgetsTokens) => {
                for lock in self.locks.values_mut() {
                    lock.forget_token();
                }
            }
            Some(Bug::SnapshotForgetsIds) => self.id_generators.clear(),
            Some(Bug::SnapshotForgetsRevision) => self.revision = 0,
            Some(Bug::SnapshotForgetsChanges) => {
                for register in self.registers.values_mut() {
                    register.forget_changes();
                }
            }
            Some(Bug::SnapshotForgetsAccounts) => self.bank.forget_half(),
            _ => {}
        }
        self
    }

    /// Executes a call, once: if it was executed before, returns the same outcome again. `at` is the reading
    /// of the leader's clock in the log; `None` if the call does not depend on time.
    pub fn apply(&mut self, call_id: CallId, call: &Call, at: Option<ClockReading>) -> Outcome {
        self.advance_clock(at);
        if let Some(outcome) = self.sessions.recall(call_id) {
            return match call {
                // Planted bug retried-dequeue-empty: the element is gone, so the retry finds none.
                Call::Dequeue { .. } if self.has(Bug::RetriedDequeueEmpty) => Outcome::Ok(Reply::Read(None)),
                _ => outcome,
            };
        }
        let outcome = self.execute(call_id, call);
        self.sessions.remember(call_id, &outcome);
        // Planted bug retry-cache-full: only the last calls of a few clients are stored.
        if self.has(Bug::RetryCacheFull) {
            self.sessions.forget_clients(CACHED_CLIENTS);
        }
        outcome
    }

    /// Advances the clock by which leases expire to a reading in the log, if there is one.
    pub fn advance_clock(&mut self, at: Option<ClockReading>) {
        if let Some(reading) = at {
            self.clock.advance(reading);
        }
    }

    /// Executes a call, even if it was executed before. [`Store::apply`] calls it only once for each call.
    pub fn execute(&mut self, call_id: CallId, call: &Call) -> Outcome {
        let done = match call {
            call if call.is_read() => self.query(call),
            Call::Txn { mops } => self.transact(mops),
            call => self.change(call_id, call),
        };
        done.map_or_else(Outcome::Fail, Outcome::Ok)
    }

    /// Executes a call that changes nothing, such as a read, without a log entry.
    pub fn read(&self, call: &Call) -> Outcome {
        self.query(call).map_or_else(Outcome::Fail, Outcome::Ok)
    }

    fn query(&self, call: &Call) -> Result<Reply, FailReason> {
        Ok(match call {
            Call::Read { key } => Reply::Read(self.value(*key)),
            Call::Contains { key, value } => {
                Reply::Is(self.sets.get(key).is_some_and(|set| set.contains(*value)))
            }
            Call::Elements { key } => {
                let list = self.lists.get(key).map(|list| self.list_as_read(list)).unwrap_or_default();
                let set = self.sets.get(key).map(|set| self.elements(set)).unwrap_or_default();
                Reply::List([list, set].concat())
            }
            Call::Count { key } => Reply::Count(self.counters.get(key).copied().unwrap_or(0)),
            Call::Balances => Reply::Balances(self.bank.balances()),
            Call::Watch { key, after } => {
                let mut changes = Vec::new();
                if let Some(register) = self.registers.get(key) {
                    // Planted bug watch-skips-dropped: a watch from a revision that is no longer stored
                    // begins later.
                    let skips = self.has(Bug::WatchSkipsDropped);
                    let first = if skips { register.forgotten().max(*after) } else { *after };
                    changes.extend(register.changes(first)?);
                }
                if let Some(set) = self.sets.get(key) {
                    changes.extend(set.additions(*after));
                }
                changes.sort_unstable_by_key(|(revision, _)| *revision);
                Reply::Changes(changes)
            }
            Call::Txn { mops } => {
                let mut results = Vec::with_capacity(mops.len());
                for mop in mops {
                    let Mop::Read { key } = mop else { return Err(FailReason::Unserved) };
                    results.push(self.get(&self.lists, *key));
                }
                Reply::Txn(results)
            }
            _ => return Err(FailReason::Unserved),
        })
    }

    fn change(&mut self, CallId { process, .. }: CallId, call: &Call) -> Result<Reply, FailReason> {
        Ok(match *call {
            Call::Write { key, value } => self.write(key, value),
            Call::Cas { key, expected, new } => match self.value(key) {
                found if found == expected => self.write(key, new),
                // Planted bug cas-compares-old: the previous value is accepted as well.
                _ if self.has(Bug::CasComparesOld) && self.held_before(key, expected) => self.write(key, new),
                found => return Err(FailReason::Mismatch { found }),
            },
            Call::Guarded { key, value, token } => {
                self.registers.entry(key).or_default().check_token(token)?;
                self.write(key, value)
            }
            Call::Add { key, value } => {
                self.revision += 1;
                // Planted bug stamps-of-signed-bytes: the last byte is taken for a signed number, so 128 and
                // above come first.
                let sign = if self.has(Bug::StampsOfSignedBytes) { 0x80 } else { 0 };
                Reply::Is(self.sets.entry(key).or_default().add(self.revision ^ sign, value))
            }
            Call::Remove { key, value } => Reply::Is(self.sets.entry(key).or_default().remove(value)),
            Call::Append { key, value } => {
                self.lists.entry(key).or_default().push(value);
                Reply::Done
            }
            Call::Increment { key, by } => {
                // Planted bug counter-stops-at-zero: the counter does not become negative.
                let least = if self.has(Bug::CounterStopsAtZero) { 0 } else { i64::MIN };
                let counter = self.counters.entry(key).or_default();
                let sum = counter.checked_add(by).map(|sum| sum.max(least));
                *counter = sum.ok_or_else(|| FailReason::Other("the counter would overflow".to_owned()))?;
                Reply::Count(*counter)
            }
            Call::Enqueue { key, value } => {
                self.queues.entry(key).or_default().push_back(value);
                Reply::Done
            }
            Call::Dequeue { key } => Reply::Read(self.dequeue(key)),
            Call::Drain { key } => Reply::List(self.queues.remove(&key).unwrap_or_default().into()),
            Call::Acquire { key, lease_ms } => {
                let mut lease = lease_ms.map(Duration::from_millis);
                let now = self.clock.now();
                // Planted bug lease-from-whole-second: the time at which the lease begins is rounded down to
                // seconds.
                if self.has(Bug::LeaseFromWholeSecond) {
                    let fraction = now.since(Time::from_secs(now.since(Time::ZERO).as_secs()));
                    lease = lease.map(|lease| lease.saturating_sub(fraction));
                }
                Reply::Held(Some(self.locks.entry(key).or_default().acquire(process, lease, now)?))
            }
            Call::Release { key } => {
                let gone = self.has(Bug::TokenGoesWithLock);
                let lock = self.locks.entry(key).or_default();
                lock.release(process)?;
                // Planted bug token-goes-with-lock: the fencing token is deleted with the lock.
                if gone {
                    lock.forget_token();
                }
                Reply::Done
            }
            Call::NextId { key } => {
                // Planted bug ids-wrap: the last id is followed by the first.
                let numbers = if self.has(Bug::IdsWrap) { NUMBERS } else { i64::MAX };
                let last = self.id_generators.entry(key).or_default();
                *last = *last % numbers + 1;
                Reply::Read(Some(Value(*last)))
            }
            Call::Transfer { from, to, amount } => {
                self.bank.transfer(from, to, amount, self.bug)?;
                Reply::Done
            }
            _ => return Err(FailReason::Unserved),
        })
    }

    /// Executes all operations in order and without interruption; or none, if one of them is not served.
    fn transact(&mut self, mops: &[Mop]) -> Result<Reply, FailReason> {
        if mops.iter().any(|mop| matches!(mop, Mop::Send { .. } | Mop::Poll)) {
            return Err(FailReason::Unserved);
        }
        // Planted bug own-appends-unseen: reads return the state from before the transaction.
        let before = if self.has(Bug::OwnAppendsUnseen) { Some(self.lists.clone()) } else { None };
        let mut over = false;
        let results = mops.iter().enumerate().map(|(at, mop)| match *mop {
            Mop::Write { key, value } => {
                // Planted bug unchanged-ends-transaction: a write of the current value ends the transaction.
                over |= self.has(Bug::UnchangedEndsTransaction) && self.value(key) == Some(value);
                // Planted bug first-write-stays: later writes to the same key are ignored.
                let again = self.has(Bug::FirstWriteStays) && mops[..at].iter().any(|mop| writes(mop, key));
                if !over && !again {
                    self.write(key, value);
                }
                MopResult::Done
            }
            Mop::Append { key, value } => {
                self.lists.entry(key).or_default().push(value);
                MopResult::Done
            }
            Mop::Read { key } => self.get(before.as_ref().unwrap_or(&self.lists), key),
            Mop::Send { .. } | Mop::Poll => MopResult::Done,
        });
        Ok(Reply::Txn(results.collect()))
    }

    /// Returns what a transaction reads: a list, if `lists` has one, otherwise the value of the register.
    fn get(&self, lists: &BTreeMap<Key, Vec<Value>>, key: Key) -> MopResult {
        match lists.get(&key) {
            Some(list) => MopResult::List(list.clone()),
            None => MopResult::Value(self.value(key)),
        }
    }

    /// Returns a list as a read of the whole list returns it.
    fn list_as_read(&self, list: &[Value]) -> Vec<Value> {
        let mut list = list.to_vec();
        // Planted bug list-by-call: the list is sorted, and values chosen later by a client are larger.
        if self.has(Bug::ListByCall) {
            list.sort_unstable();
        }
        list
    }

    /// Returns the elements of a set as a client reads them.
    fn elements(&self, set: &Set) -> Vec<Value> {
        let mut elements = set.elements();
        let grown = elements.len().checked_ilog2().map_or(0, |power| elements.len() - (1 << power));
        match self.bug {
            // Planted bug first-page-only: only the first page is returned.
            Some(Bug::FirstPageOnly) => elements.truncate(PAGE),
            // Planted bug growth-hides: an element is missing just after the hash table has doubled.
            Some(Bug::GrowthHides) if elements.len() >= 16 && grown < 4 => {
                elements.remove(0);
            }
            _ => {}
        }
        elements
    }

    fn dequeue(&mut self, key: Key) -> Option<Value> {
        // Planted bug spilled-first: elements that did not fit into memory are dequeued before those that
        // did.
        let from = if self.has(Bug::SpilledFirst) { IN_MEMORY } else { 0 };
        let queue = self.queues.get_mut(&key)?;
        queue.remove(from).or_else(|| queue.pop_front())
    }

    fn value(&self, key: Key) -> Option<Value> {
        self.registers.get(&key).and_then(Register::value)
    }

    /// Planted bug cas-compares-old: returns whether a register had this value before its last write.
    fn held_before(&self, key: Key, expected: Option<Value>) -> bool {
        expected.is_some() && self.registers.get(&key).and_then(Register::before) == expected
    }

    fn write(&mut self, key: Key, value: Value) -> Reply {
        self.revision += 1;
        self.registers.entry(key).or_default().write(self.revision, value);
        Reply::Done
    }
}

fn writes(mop: &Mop, wanted: Key) -> bool {
    matches!(mop, Mop::Write { key, .. } if *key == wanted)
}

#[cfg(test)]
mod tests;
