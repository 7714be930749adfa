//! Generates histories of transactions on lists or registers, executed by a simulated database.
//!
//! In each step, a random client advances by one state: it invokes a transaction, the database executes it,
//! or the client receives the outcome. So transactions overlap, and each executes at one instant.

use super::{EventEmitter, Listener, collect};
use history::{
    Call, Event, FailReason, History, Key, Mop, MopResult, NodeId, Outcome, ProcessId, Reply, Rng, Value,
};
use rustc_hash::FxHashMap;

const CLIENTS: u64 = 20;
/// The number of keys in use at a time.
const ACTIVE_KEYS: u64 = 10;
/// The number of appends after which a new key replaces a key.
const APPENDS_PER_KEY: u64 = 32;

/// The key of the deliberate lost update. No other transaction uses it.
const PLANTED: Key = Key(1 << 40);

/// How the simulated database executes transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Database {
    /// Strict serializability: each transaction takes effect at one instant between its invocation and its
    /// completion.
    Strict,
    /// Snapshot isolation: each transaction reads from a snapshot taken at its invocation, and the first
    /// committer wins.
    Snapshot,
    /// No isolation level: reads may miss up to this many of the latest appends.
    Stale(u64),
}

/// The kind of objects that the simulated transactions read and change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Objects {
    /// Lists with appends.
    Lists,
    /// Registers with writes. The transactions are those for lists, but appends are writes, and reads return
    /// only the last value.
    Registers,
}

/// The parameters of the history that [`simulate`] generates.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    /// The number of transactions, without those of a deliberate lost update.
    pub txns: usize,
    /// The kind of objects that the transactions read and change.
    pub objects: Objects,
    /// How the database executes transactions.
    pub database: Database,
    /// Whether two transactions lose an update near the end of the history: both read an object that no
    /// others use while it is empty, and both change it. A third one reads it.
    pub planted: bool,
}

enum Client {
    Idle,
    /// The transaction that was invoked, and the lengths of its lists at that time.
    Invoked(Vec<Mop>, FxHashMap<Key, usize>),
    Done(Outcome),
}

struct DatabaseSimulation<'t> {
    rng: Rng,
    clients: u64,
    shape: Shape,
    /// The committed values of each key.
    lists: FxHashMap<Key, Vec<Value>>,
    /// For each key in `keys`, the number of appends generated so far, which is also the last value.
    appended: Vec<u64>,
    /// The keys in use.
    keys: Vec<u64>,
    next_key: u64,
    events: EventEmitter<'t>,
}

/// Simulates a database with concurrent clients, and returns the history. [`Shape::database`] and
/// [`Shape::planted`] decide which anomalies it may contain. The same seed gives the same history.
pub fn simulate(shape: Shape, seed: u64) -> History {
    collect(|listener| generate(shape, seed, listener))
}

/// Returns a history with these parameters and this many clients.
#[cfg(test)]
pub(crate) fn simulate_clients(clients: u64, shape: Shape, seed: u64) -> History {
    collect(|listener| generate_clients(clients, shape, seed, listener))
}

/// Generates the same history as [`simulate`], but passes each event to `listener` instead of collecting
/// them.
pub fn generate<'l>(shape: Shape, seed: u64, listener: &'l mut Listener<'l>) {
    generate_clients(CLIENTS, shape, seed, listener);
}

fn generate_clients<'l>(count: u64, shape: Shape, seed: u64, listener: &'l mut Listener<'l>) {
    let mut simulation = DatabaseSimulation {
        rng: Rng::new(seed),
        clients: count,
        shape,
        lists: FxHashMap::default(),
        appended: vec![0; ACTIVE_KEYS as usize],
        keys: (0..ACTIVE_KEYS).collect(),
        next_key: ACTIVE_KEYS,
        events: EventEmitter::new(listener),
    };
    let mut clients: Vec<Client> = (0..count).map(|_| Client::Idle).collect();
    let mut invoked = 0;
    while invoked < shape.txns || clients.iter().any(|client| !matches!(client, Client::Idle)) {
        let number = simulation.rng.below(count);
        let client = &mut clients[number as usize];
        let process = ProcessId(number as u32);
        match std::mem::replace(client, Client::Idle) {
            Client::Idle if invoked == shape.txns => {}
            Client::Idle => {
                if shape.planted && invoked == shape.txns / 10 * 9 {
                    simulation.lose_an_update();
                }
                invoked += 1;
                let mops = simulation.call();
                let lengths = mops.iter().filter_map(key).map(|key| (key, simulation.length(key))).collect();
                simulation.invoke(process, mops.clone());
                *client = Client::Invoked(mops, lengths);
            }
            Client::Invoked(mops, lengths) => *client = Client::Done(simulation.execute(&mops, &lengths)),
            Client::Done(outcome) => simulation.events.push(Event::Complete { process, outcome }),
        }
    }
}

fn key(mop: &Mop) -> Option<Key> {
    match mop {
        Mop::Read { key } | Mop::Append { key, .. } => Some(*key),
        _ => None,
    }
}

impl DatabaseSimulation<'_> {
    fn length(&self, key: Key) -> usize {
        self.lists.get(&key).map_or(0, Vec::len)
    }

    fn invoke(&mut self, process: ProcessId, mut mops: Vec<Mop>) {
        if self.shape.objects == Objects::Registers {
            for mop in &mut mops {
                if let Mop::Append { key, value } = *mop {
                    *mop = Mop::Write { key, value };
                }
            }
        }
        self.events.push(Event::Invoke { process, node: NodeId(1), call: Call::Txn { mops } });
    }

    /// Generates the micro-operations of a random transaction.
    fn call(&mut self) -> Vec<Mop> {
        let mut mops = Vec::new();
        for _ in 0..self.rng.between(1, 4) {
            let slot = self.rng.below(ACTIVE_KEYS) as usize;
            let key = Key(self.keys[slot]);
            if self.rng.permille(500) {
                mops.push(Mop::Read { key });
                continue;
            }
            self.appended[slot] += 1;
            mops.push(Mop::Append { key, value: Value(self.appended[slot] as i64) });
            if self.appended[slot] == APPENDS_PER_KEY {
                self.keys[slot] = self.next_key;
                self.next_key += 1;
                self.appended[slot] = 0;
            }
        }
        mops
    }

    /// Executes a transaction atomically. `lengths` has the length of each of its lists at the invocation.
    fn execute(&mut self, mops: &[Mop], lengths: &FxHashMap<Key, usize>) -> Outcome {
        // The first committer wins: abort if a list to append to has grown since the snapshot.
        if self.shape.database == Database::Snapshot {
            let appends = mops.iter().filter(|mop| matches!(mop, Mop::Append { .. }));
            if appends.filter_map(key).any(|key| self.length(key) != lengths[&key]) {
                return Outcome::Fail(FailReason::Aborted);
            }
        }
        let mut pending: FxHashMap<Key, Vec<Value>> = FxHashMap::default();
        let mut results = Vec::with_capacity(mops.len());
        for mop in mops {
            match mop {
                Mop::Append { key, value } => {
                    pending.entry(*key).or_default().push(*value);
                    results.push(MopResult::Done);
                }
                Mop::Read { key } => {
                    let seen = self.seen(*key, lengths[key], pending.contains_key(key));
                    let list = self.lists.get(key).map_or(&[][..], |list| &list[..seen]);
                    results.push(self.read_result(list, pending.get(key).map_or(&[], Vec::as_slice)));
                }
                _ => {}
            }
        }
        for (key, values) in pending {
            self.lists.entry(key).or_default().extend(values);
        }
        Outcome::Ok(Reply::Txn(results))
    }

    /// Returns how many elements of a list a read returns. `began` is the length of the list when the
    /// transaction began.
    fn seen(&mut self, key: Key, began: usize, has_appended: bool) -> usize {
        let now = self.length(key);
        match self.shape.database {
            Database::Strict => now,
            Database::Snapshot => began,
            Database::Stale(_) if has_appended => now,
            Database::Stale(by) => now - self.rng.below(by + 1).min(now as u64) as usize,
        }
    }

    /// Returns the result of a read of the `committed` values, followed by the transaction's `pending` ones.
    fn read_result(&self, committed: &[Value], pending: &[Value]) -> MopResult {
        match self.shape.objects {
            Objects::Lists => MopResult::List([committed, pending].concat()),
            Objects::Registers => MopResult::Value(pending.last().or(committed.last()).copied()),
        }
    }

    /// Emits the deliberate lost update, with three processes that no client uses.
    fn lose_an_update(&mut self) {
        let one = ProcessId(self.clients as u32);
        let other = ProcessId(u32::MAX - 2);
        let third = ProcessId(u32::MAX - 1);
        let key = PLANTED;
        let read = Mop::Read { key };
        self.invoke(one, vec![read.clone(), Mop::Append { key, value: Value(1) }]);
        self.invoke(other, vec![read.clone(), Mop::Append { key, value: Value(2) }]);
        for process in [one, other] {
            let outcome = Outcome::Ok(Reply::Txn(vec![self.read_result(&[], &[]), MopResult::Done]));
            self.events.push(Event::Complete { process, outcome });
        }
        self.invoke(third, vec![read]);
        let outcome = Outcome::Ok(Reply::Txn(vec![self.read_result(&[Value(1), Value(2)], &[])]));
        self.events.push(Event::Complete { process: third, outcome });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::txn_checker;
    use crate::{Isolation, Verdict};

    fn checked(database: Database, objects: Objects, planted: bool, promise: Isolation) -> Verdict {
        let history = simulate(Shape { txns: 1_500, objects, database, planted }, 3);
        txn_checker(promise, matches!(objects, Objects::Lists)).report(&history).verdict
    }

    #[test]
    fn each_database_satisfies_its_isolation_level_only() {
        use Isolation::{ReadCommitted, Serializable, SnapshotIsolation, StrictSerializable};
        let valid = Verdict::Valid;
        let invalid = Verdict::Invalid;
        for (database, promise, verdict) in [
            (Database::Strict, StrictSerializable, valid),
            (Database::Snapshot, SnapshotIsolation, valid),
            (Database::Snapshot, Serializable, invalid),
            (Database::Stale(3), Serializable, invalid),
        ] {
            assert_eq!(checked(database, Objects::Lists, false, promise), verdict, "{database:?}");
        }
        for objects in [Objects::Lists, Objects::Registers] {
            assert_eq!(checked(Database::Strict, objects, false, Serializable), valid, "{objects:?}");
            assert_eq!(checked(Database::Strict, objects, true, Serializable), invalid, "{objects:?}");
            assert_eq!(checked(Database::Strict, objects, true, SnapshotIsolation), invalid, "{objects:?}");
            assert_eq!(checked(Database::Strict, objects, true, ReadCommitted), valid, "{objects:?}");
        }
    }
}
