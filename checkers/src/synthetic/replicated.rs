//! Generates histories of databases whose reads lag behind the commits, so that they satisfy only weak
//! levels.
//!
//! Transactions run one after the other, and are numbered by their commits. A *snapshot* is a number too: a
//! read from the snapshot `n` sees the commits before `n`. So the snapshot `now + 1` includes the writes of
//! the current transaction.

use super::transactions::Objects;
use super::{EventEmitter, collect};
use crate::Isolation;
use history::{Call, Event, History, Key, Mop, MopResult, NodeId, Outcome, ProcessId, Reply, Rng, Value};

const CLIENTS: u64 = 20;
/// The number of objects in use at a time.
const ACTIVE_KEYS: u64 = 10;
/// The number of writes after which a new object replaces an object.
const APPENDS: usize = 32;

/// The most commits by which a read lags.
const LAG: u64 = 20;

/// How the reads of a simulated database lag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lag {
    /// Two sites each write half of the objects, and learn the commits of the other late.
    Sites,
    /// A transaction reads from one old snapshot, before it writes, and its writes never conflict.
    PerTransaction,
    /// Each read has its own old snapshot, which is not older than what the transaction has seen or replaced.
    PerRead,
}

impl Lag {
    /// All kinds.
    pub const ALL: [Lag; 3] = [Lag::Sites, Lag::PerTransaction, Lag::PerRead];

    /// Returns whether the database guarantees a level.
    pub fn guarantees(self, level: Isolation) -> bool {
        use Isolation::*;
        let strongest: &[Isolation] = match self {
            Lag::Sites => &[Causal, UpdateAtomic, ForwardConsistentView, ParallelSnapshotIsolation],
            Lag::PerTransaction => &[PrefixConsistency, MonotonicSnapshotRead],
            Lag::PerRead => &[MonotonicSnapshotRead, RcAtomicVisibility],
        };
        strongest.iter().chain(&[StrongReadCommitted]).any(|one| one.implies(level))
    }
}

struct Database {
    rng: Rng,
    lag: Lag,
    objects: Objects,
    /// For each object, the number of the commit that wrote each value. The values are 0, 1, 2 and so on.
    commits: Vec<Vec<u64>>,
    /// The objects in use. The object in the slot `s` belongs to the site `s % 2`.
    active: Vec<usize>,
    /// For each site or client, the number of commits that it sees at least.
    horizons: Vec<u64>,
}

/// Returns a history of this many transactions. The same seed gives the same history.
pub fn simulate(txns: u64, objects: Objects, lag: Lag, seed: u64) -> History {
    let mut database = Database {
        rng: Rng::new(seed),
        lag,
        objects,
        commits: vec![Vec::new(); ACTIVE_KEYS as usize],
        active: (0..ACTIVE_KEYS as usize).collect(),
        horizons: vec![0; CLIENTS as usize],
    };
    collect(|listener| {
        // The emitter needs a listener that lives as long as its reference.
        let mut forward = |entry| listener(entry);
        let mut events = EventEmitter::new(&mut forward);
        for now in 0..txns {
            let client = database.rng.below(CLIENTS);
            let (mops, results) = database.execute(client, now).into_iter().unzip();
            let process = ProcessId(client as u32);
            events.push(Event::Invoke { process, node: NodeId(1), call: Call::Txn { mops } });
            events.push(Event::Complete { process, outcome: Outcome::Ok(Reply::Txn(results)) });
        }
    })
}

impl Database {
    /// Executes a random transaction as the commit with the number `now`.
    fn execute(&mut self, client: u64, now: u64) -> Vec<(Mop, MopResult)> {
        let site = client % 2;
        let horizon = if self.lag == Lag::Sites { site } else { client } as usize;
        let mut snapshot = self.horizons[horizon].max(now.saturating_sub(self.rng.below(LAG)));
        // Later snapshots never go back. With `PerTransaction`, they also include this commit.
        self.horizons[horizon] = if self.lag == Lag::PerTransaction { now + 1 } else { snapshot };

        let mut writes: Vec<bool> = (0..self.rng.between(1, 4)).map(|_| self.rng.permille(500)).collect();
        // A read after a write would show the writes that the snapshot lacks.
        if self.lag == Lag::PerTransaction {
            writes.sort_unstable();
        }
        let mut mops = Vec::new();
        for is_write in writes {
            let slot = self.rng.below(ACTIVE_KEYS);
            if is_write {
                // A site writes only its own objects, so the slot is moved to the parity of the site.
                mops.push(self.write(if self.lag == Lag::Sites { slot / 2 * 2 + site } else { slot }, now));
            } else {
                let is_local = self.lag == Lag::Sites && slot % 2 == site;
                mops.push(self.read(slot, if is_local { now + 1 } else { snapshot }));
            }
            if self.lag == Lag::PerRead {
                snapshot = if is_write { now + 1 } else { (now + 1).min(snapshot + self.rng.below(LAG)) };
            }
        }
        mops
    }

    fn write(&mut self, slot: u64, now: u64) -> (Mop, MopResult) {
        let object = self.active[slot as usize];
        let key = Key(object as u64);
        let value = Value(self.commits[object].len() as i64);
        self.commits[object].push(now);
        if self.commits[object].len() == APPENDS {
            self.active[slot as usize] = self.commits.len();
            self.commits.push(Vec::new());
        }

        let is_list = self.objects == Objects::Lists;
        (if is_list { Mop::Append { key, value } } else { Mop::Write { key, value } }, MopResult::Done)
    }

    fn read(&self, slot: u64, snapshot: u64) -> (Mop, MopResult) {
        let object = self.active[slot as usize];
        let count = self.commits[object].partition_point(|commit| *commit < snapshot);
        let mut values = (0..count as i64).map(Value);
        let result = match self.objects {
            Objects::Lists => MopResult::List(values.collect()),
            Objects::Registers => MopResult::Value(values.next_back()),
        };
        (Mop::Read { key: Key(object as u64) }, result)
    }
}
