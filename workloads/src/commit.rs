//! Distributed transactions that write keys of several nodes: each must commit on all of them or on none.
//!
//! Four in five transactions write a unique value to two or three keys; the others read one key. In the final
//! phase, after nodes had time to decide, every key is read, and then the transaction log of every node. So
//! all the evidence is in the history, and can be checked again later.
//!
//! A system without such logs gets the same transactions. At the level `all-or-nothing`, only the final reads
//! are compared with them. It can also be checked against an isolation level, so that a replicated log can be
//! compared with a commit protocol.

use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::combinators::{UntilOk, until_ok};
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use crate::txns::read_txn;
use crate::{Context, Edge, Generator, GeneratorStep};
use checkers::{Atomicity, TornCommit};
use history::ledger::Step;
use history::{Call, CallKind, Event, Key, Mop, NodeId, Outcome, Phase, ProcessId, Reply, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "commit",
    about: "transactions over several nodes, which commit on all of them or on none",
    calls: &[CallKind::Txn, CallKind::Ledger],
    edges: &[Edge::UnwrittenKey],
    options: SupportedSettings::Keys,
    levels: || {
        let isolation = ["strict-serializable", "strong-session-serializable", "serializable"];
        [&ATOMIC_LEVELS[..], &isolation, &[ALL_OR_NOTHING]].concat()
    },
    main: |settings, level, rng| {
        let keys = if level == ALL_OR_NOTHING { SHORT_LIVED_KEYS } else { KEYS };
        main_phase(DistributedWrites, keys, settings, rng)
    },
    finale: |level| Box::new(FinalReads { skips_ledgers: !reads_ledgers(level), ..FinalReads::default() }),
    checkers: |level| {
        if level == ALL_OR_NOTHING {
            return vec![Box::new(TornCommit)];
        }
        if !reads_ledgers(level) {
            return vec![Box::new(checkers::RwRegister::new(crate::txns::isolation(level)))];
        }
        let atomicity = Atomicity {
            nonblocking: level.starts_with(NONBLOCKING),
            grace: GRACE,
            may_abort: level.ends_with(MAY_ABORT),
            ..Atomicity::default()
        };
        vec![Box::new(atomicity), Box::new(TornCommit)]
    },
};

/// The levels that are checked in the transaction logs of the nodes.
const ATOMIC_LEVELS: [&str; 4] = [NONBLOCKING, "atomic", "atomic-nonblocking-may-abort", "atomic-may-abort"];
/// No node aborts once another has passed the point after which it can only commit.
const NONBLOCKING: &str = "atomic-nonblocking";

/// The level at which the final reads must show each transaction as a whole or not at all.
const ALL_OR_NOTHING: &str = "all-or-nothing";

/// The end of the levels at which a transaction may abort although no fault was injected.
const MAY_ABORT: &str = "-may-abort";

/// The time that nodes have to decide open transactions after all faults are repaired.
const GRACE: Duration = Duration::from_secs(5);

/// The pause before another request to a node that did not respond.
const PAUSE: Duration = Duration::from_millis(200);

/// The time without a response after which a node's log is given up.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);

/// With 15 keys, transactions conflict on some keys, but seldom on all of them.
const KEYS: KeyUse = KeyUse { count: Some(15), calls: 256, ..KeyUse::DEFAULT };

/// Without logs, a later write of a key hides a torn commit. So each key gets only two calls, which still
/// lets transactions conflict.
const SHORT_LIVED_KEYS: KeyUse = KeyUse { calls: 2, ..KEYS };

/// Returns whether the final phase reads the transaction logs at this level.
pub(crate) fn reads_ledgers(level: &str) -> bool {
    ATOMIC_LEVELS.contains(&level)
}

struct DistributedWrites;

impl MainCalls for DistributedWrites {
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        if inputs.wants_read.unwrap_or_else(|| inputs.rng.below(5) == 0) {
            let key = inputs.key();
            let key = inputs.key_to_read(key);
            return Some((inputs.free_process(), read_txn(&[key])));
        }
        let wanted = inputs.rng.between(2, 3);
        let mut keys = BTreeSet::new();
        for _ in 0..wanted {
            if let Some(key) = inputs.key_except(&keys) {
                keys.insert(key);
            }
        }
        let value = inputs.value();
        let mut keys: Vec<Key> = keys.into_iter().collect();
        // The first key determines the coordinator.
        let first = inputs.rng.below(keys.len() as u64) as usize;
        keys.rotate_left(first);
        let mops = keys.into_iter().map(|key| Mop::Write { key, value }).collect();
        Some((inputs.free_process(), Call::Txn { mops }))
    }
}

/// Waits until nodes had time to decide, then reads every key and every node's transaction log.
#[derive(Default)]
struct FinalReads {
    skips_ledgers: bool,
    keys: BTreeSet<Key>,
    ledgers: BTreeMap<NodeId, NodeLog>,
    begins: Option<Time>,
    reads: Option<UntilOk>,
    open: BTreeMap<ProcessId, NodeId>,
    is_final: bool,
}

/// The progress of reading one node's log.
#[derive(Default)]
struct NodeLog {
    /// The number of records that have been read. The next page begins after them.
    after: u64,
    done: bool,
    /// Whether a request to the node is open.
    pending: bool,
    /// The earliest time of the next request.
    due: Time,
    /// Whether the last request failed; the pause begins with the next call to `next`, which receives the
    /// time.
    failed: bool,
    /// The time from which a failed request ends the reading. Each page that arrives resets it.
    give_up: Option<Time>,
}

impl Generator for FinalReads {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        self.is_final = true;
        // Participants may be nodes that no client contacted.
        for node in context.nodes {
            self.ledgers.entry(*node).or_default();
        }
        let begins = *self.begins.get_or_insert(context.now + GRACE);
        if context.now < begins {
            return GeneratorStep::Wait(begins);
        }
        let keys = &self.keys;
        let reads = self.reads.get_or_insert_with(|| until_ok(keys.iter().map(|key| read_txn(&[*key]))));
        match reads.next(context) {
            GeneratorStep::Done if !self.skips_ledgers => self.request_log(context),
            step => step,
        }
    }

    fn observe(&mut self, event: &Event) {
        if let Some(reads) = &mut self.reads {
            reads.observe(event);
        }
        match event {
            Event::Phase(Phase::Final) => self.is_final = true,
            Event::Invoke { node, call, .. } if !self.is_final => {
                self.keys.extend(call.keys());
                self.ledgers.entry(*node).or_default();
            }
            Event::Complete { process, outcome } => {
                let ledger = self.open.remove(process).and_then(|node| self.ledgers.get_mut(&node));
                if let Some(ledger) = ledger {
                    ledger.completed(outcome);
                }
                self.add_participants(outcome);
            }
            _ => {}
        }
    }
}

impl FinalReads {
    /// Adds the participants that a page of a log names. They may have a role that serves no other calls.
    fn add_participants(&mut self, outcome: &Outcome) {
        let Outcome::Ok(Reply::Ledger(page)) = outcome else { return };
        for record in &page.records {
            let Step::Began(participants) = &record.step else { continue };
            for node in participants {
                self.ledgers.entry(*node).or_default();
            }
        }
    }

    /// Requests the next page of a node's transaction log (its *ledger*), or waits until a request is due.
    fn request_log(&mut self, context: &Context<'_>) -> GeneratorStep {
        let now = context.now;
        for ledger in self.ledgers.values_mut().filter(|ledger| !ledger.done) {
            let give_up = *ledger.give_up.get_or_insert(now + GIVE_UP_AFTER);
            if std::mem::take(&mut ledger.failed) {
                ledger.due = now + PAUSE;
                ledger.done = now >= give_up;
            }
        }
        let mut waiting = self.ledgers.iter_mut().filter(|(_, ledger)| !ledger.done && !ledger.pending);
        if let Some((node, ledger)) = waiting.find(|(_, ledger)| ledger.due <= now) {
            let process = *context.free.first().expect("a process is free");
            ledger.pending = true;
            self.open.insert(process, *node);
            return GeneratorStep::Call {
                process,
                call: Call::Ledger { after: ledger.after },
                node: Some(*node),
            };
        }
        let waiting = self.ledgers.values().filter(|ledger| !ledger.done);
        match waiting.map(|ledger| if ledger.pending { Time::NEVER } else { ledger.due }).min() {
            Some(due) => GeneratorStep::Wait(due),
            None => GeneratorStep::Done,
        }
    }
}

impl NodeLog {
    fn completed(&mut self, outcome: &Outcome) {
        self.pending = false;
        match outcome {
            Outcome::Ok(Reply::Ledger(page)) => {
                self.after += page.records.len() as u64;
                // An empty page that is not the last one means that the node cannot show its whole log.
                self.done = !page.more || page.records.is_empty();
                self.give_up = None;
            }
            _ => self.failed = true,
        }
    }
}
