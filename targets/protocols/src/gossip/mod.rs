//! # Gossip: highly available, eventually consistent counters and sets
//!
//! Every node responds at once from its own state, whether or not it can reach other nodes, and propagates
//! changes after the response. Nothing is linearizable. The guarantee is *strong eventual consistency*
//! (Shapiro, Preguiça, Baquero and Zawirski, *Conflict-free Replicated Data Types*, SSS 2011; the types are
//! from the same authors' *A comprehensive study of Convergent and Commutative Replicated Data Types*, INRIA
//! RR-7506, 2011: "the report"): nodes that have received the same changes are in the same state, and once
//! all nodes can communicate for a while, all have received all changes.
//!
//! ## States with a join
//!
//! The states of an object form a semilattice: any two have a *join*, and every change moves up. Joining is
//! commutative, associative and idempotent, so the order, the path and the number of deliveries do not
//! matter: messages may be lost, duplicated and reordered.
//!
//! * **Counters** (`counter.rs`): each node counts its own increments and decrements, and stores copies of
//!   the other nodes' counts. The join takes the larger number of each; the value is the sum.
//! * **Sets** (`set.rs`): each addition has a unique *dot*; a removal deletes the dots that the removing node
//!   has. So an addition wins over a concurrent removal.
//!
//! ## Anti-entropy
//!
//! At regular intervals a node chooses another at random and pushes the objects that have changed since the
//! other last acknowledged a push. It sends the whole state of each object, which the receiver joins with its
//! own (compare Almeida, Shoker and Baquero, *Delta State Replicated Data Types*, 2018, algorithm 2; here the
//! objects are the deltas). Received changes are passed on like the node's own, so changes also spread
//! through a third node.
//!
//! ## What is persisted, and when
//!
//! A node persists its own change before it responds to the client, and a received state before it sends
//! [`Message::Ack`], after which the sender does not push it again. So the two numbers that must never
//! decrease are durable before they are used: the node's own slot in a counter, and the number of its last
//! dot in a set. If a node lost one that others had received, they would take its next changes for old ones
//! and ignore them.
//!
//! [`Record::Boot`] numbers the node's incarnations, because changes are counted in memory: an
//! acknowledgement of a push from an earlier incarnation must be ignored. When there are many records, they
//! are replaced by the current state.
//!
//! ## Where to look
//!
//! `counter.rs`, `set.rs` the types · `objects.rs` all objects, and the order of their changes · `message.rs`
//! messages and records · `invariants.rs` the invariants. Comments that begin with `Planted bug` mark every
//! branch where a [`Bug`] can be planted. `testscripts/gossip/` has examples of all this.
//!
//! ## What we left out
//!
//! * Registers: of two concurrent writes either one is dropped (last writer wins) or both are kept
//!   (multi-value), and neither is what readers of a register expect.
//! * Recognising retried calls: a second node may not have received the first attempt, so an increment may
//!   count twice.
//! * Membership changes: a slot or a dot belongs to its node permanently.
//! * Session guarantees: a client that switches to another node may see an older state.

mod counter;
mod invariants;
mod message;
mod objects;
mod set;

pub use counter::{PnCounter, Slot};
pub use invariants::Invariants;
pub use message::{Message, ObjectId, ObjectState, Record};
pub use objects::Objects;
pub use set::{Dot, OrSet};

use crate::catalog::ProtocolInfo;
use crate::{Bug, Effect, Input, Options, Protocol, RequestId, Role, Status};
use history::{Call, CallKind, FailReason, Key, NodeId, Outcome, Reply, Rng, Time, Value};
use std::collections::BTreeMap;

/// The effects that a node requests.
type Output = Vec<Effect<Message, Record>>;

/// The maximum number of objects in a push.
const MAX_PUSHED_OBJECTS: usize = 32;

/// A node of the gossip protocol. It answers clients from its own counters and sets, and exchanges changes
/// with the other nodes afterwards.
#[derive(Debug)]
pub struct Gossip {
    me: NodeId,
    others: Vec<NodeId>,
    options: Options,
    rng: Rng,
    /// Durable: the number of this incarnation.
    boot: u64,
    boot_persisted: bool,
    /// Durable before any message about them is sent.
    objects: Objects,
    /// The number of records on its disk.
    records: u64,
    /// For each other node, the number of the latest change that it has acknowledged.
    acked: BTreeMap<NodeId, u64>,
    /// When the next push is due.
    next_push: Time,
    stopping: bool,
    /// Planted bug dots-reused: the number of the last dot, in memory only.
    last_dot: u64,
    /// The objects that the last step changed, for the invariants.
    last: Vec<ObjectId>,
}

impl Protocol for Gossip {
    type Message = Message;
    type Record = Record;
    type Invariants = Invariants;

    const INFO: ProtocolInfo = ProtocolInfo {
        name: "gossip",
        about: "gossip: highly available, eventually consistent counters and sets; never linearizable",
        serves: &[
            CallKind::Increment,
            CallKind::Count,
            CallKind::Add,
            CallKind::Remove,
            CallKind::Contains,
            CallKind::Elements,
        ],
        guarantees: &["eventual"],
        tolerates: &["partition", "kill", "crash", "pause", "packets", "clock", "disk", "pressure"],
        detects_retries: false,
    };

    fn boot(
        me: NodeId,
        founders: &[NodeId],
        disk: Vec<Record>,
        options: Options,
        now: Time,
        rng: Rng,
    ) -> Gossip {
        let mut boot = 0;
        let mut objects = Objects::default();
        let records = disk.len() as u64;
        for record in disk {
            match record {
                Record::Boot { number } => boot = number,
                record => objects.apply(me, record),
            }
        }
        let last = objects.all().map(|(name, _)| name).collect();
        Gossip {
            me,
            others: founders.iter().copied().filter(|node| *node != me).collect(),
            options,
            rng,
            boot: boot + 1,
            boot_persisted: false,
            objects,
            records,
            acked: BTreeMap::new(),
            next_push: now,
            stopping: false,
            last_dot: 0,
            last,
        }
    }

    fn handle(&mut self, now: Time, input: Input<Message>, out: &mut Output) {
        self.last.clear();
        if !std::mem::replace(&mut self.boot_persisted, true) {
            self.persist(Record::Boot { number: self.boot }, out);
        }
        match input {
            Input::Message { from, message: Message::Push { boot, change, states } } => {
                for (name, state) in states {
                    self.merge_received(name, state, out);
                }
                out.push(Effect::Send { to: from, message: Message::Ack { boot, change } });
            }
            Input::Message { from, message: Message::Ack { boot, change } } => {
                // Planted bug ack-covers-later-changes: it counts for all changes up to its arrival.
                let later = self.has(Bug::AckCoversLaterChanges);
                let change = if later { self.objects.changes } else { change };
                if boot == self.boot {
                    let known = self.acked.entry(from).or_default();
                    *known = change.max(*known);
                }
            }
            Input::Request { id, call, .. } => self.request(id, &call, out),
            Input::Wake if now >= self.next_push => self.push(now, out),
            Input::Stop => self.stopping = true,
            Input::Wake | Input::Change(_) => {}
        }
    }

    fn alarm(&self) -> Option<Time> {
        Some(self.next_push)
    }

    /// Every node responds to all calls, so each of them counts as a leader, and its incarnations as terms.
    fn status(&self) -> Status {
        Status {
            role: Role::Leader,
            term: self.boot,
            leader: Some(self.me),
            committed: 0,
            stopped: self.stopping,
        }
    }
}

impl Gossip {
    /// Returns the counters and sets that this node stores.
    pub fn objects(&self) -> &Objects {
        &self.objects
    }

    /// Returns whether this bug is planted.
    fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    /// Pushes recent changes to a random node.
    fn push(&mut self, now: Time, out: &mut Output) {
        self.next_push = now + self.options.timing.heartbeat;
        let Some(to) = self.rng.pick(&self.others).copied() else { return };
        let (states, change) =
            self.objects.changed_since(self.acked.get(&to).copied().unwrap_or(0), MAX_PUSHED_OBJECTS);
        if !states.is_empty() {
            out.push(Effect::Send { to, message: Message::Push { boot: self.boot, change, states } });
        }
    }

    /// Merges a received state.
    fn merge_received(&mut self, name: ObjectId, state: ObjectState, out: &mut Output) {
        // Planted bug removal-needs-addition: a set in which no addition is new is taken for the same set.
        let same = self.has(Bug::RemovalNeedsAddition) && self.objects.has_seen_additions(name, &state);
        if same || self.objects.has_state(name, &state) {
            return;
        }
        // Planted bug merge-adds: the counts of another node are added instead of merged.
        let known = if self.has(Bug::MergeAdds) { self.objects.state(name) } else { None };
        match (known, &state) {
            (Some(ObjectState::Counter(mut sum)), ObjectState::Counter(theirs)) => {
                sum.add(theirs);
                self.objects.replace(name, ObjectState::Counter(sum));
            }
            // Planted bug merge-overwrites: the received state replaces the node's own.
            _ if self.has(Bug::MergeOverwrites) => self.objects.replace(name, state.clone()),
            _ => return self.change(Record::Joined { name, state }, out),
        }
        self.last.push(name);
        self.persist(Record::Joined { name, state }, out);
    }

    /// Handles a client's call.
    fn request(&mut self, id: RequestId, call: &Call, out: &mut Output) {
        let done = match *call {
            _ if self.stopping => Err(FailReason::Stopping),
            Call::Increment { key, by } => self.increment(key, by, out),
            Call::Count { key } => Ok(Reply::Count(self.count(key))),
            Call::Add { key, value } => Ok(self.add(key, value, out)),
            Call::Remove { key, value } => Ok(self.remove(key, value, out)),
            Call::Contains { key, value } => Ok(Reply::Is(self.contains(key, value))),
            Call::Elements { key } => {
                Ok(Reply::List(self.objects.sets.get(&key).map(|set| set.elements()).unwrap_or_default()))
            }
            _ => Err(FailReason::Unserved),
        };
        out.push(Effect::Reply { id, outcome: done.map_or_else(Outcome::Fail, Outcome::Ok) });
    }

    fn count(&self, key: Key) -> i64 {
        self.objects.counters.get(&key).map_or(0, PnCounter::value)
    }

    fn contains(&self, key: Key, value: Value) -> bool {
        self.objects.sets.get(&key).is_some_and(|set| set.contains(value))
    }

    fn increment(&mut self, key: Key, by: i64, out: &mut Output) -> Result<Reply, FailReason> {
        let slots = self.objects.counters.get(&key).map(|counter| &counter.slots);
        let slot = slots.and_then(|slots| slots.get(&self.me)).copied().unwrap_or_default();
        let slot =
            slot.count(by).ok_or_else(|| FailReason::Other("the counter would overflow".to_owned()))?;
        let record = Record::Counted { key, slot };
        // Planted bug slot-not-durable: the increment is not persisted.
        if self.has(Bug::SlotNotDurable) {
            self.objects.apply(self.me, record);
            self.last.push(ObjectId::Counter(key));
        } else {
            self.change(record, out);
        }
        Ok(Reply::Count(self.count(key)))
    }

    fn add(&mut self, key: Key, value: Value, out: &mut Output) -> Reply {
        let new = !self.contains(key, value);
        let first = Dot { node: self.me, number: 1 };
        let mut dot = self.objects.sets.get(&key).map_or(first, |set| set.next(self.me));
        // Planted bug dots-reused: dots are numbered in memory, starting from one after each boot.
        if self.has(Bug::DotsReused) {
            self.last_dot += 1;
            dot.number = self.last_dot;
        }
        self.change(Record::Added { key, value, dot }, out);
        Reply::Is(new)
    }

    fn remove(&mut self, key: Key, value: Value, out: &mut Output) -> Reply {
        let there = self.contains(key, value);
        if there {
            self.change(Record::Removed { key, value }, out);
            // Planted bug remove-by-value: the removal concerns the value and not its known additions.
            if self.has(Bug::RemoveByValue) {
                self.objects.set_mut(key).remove_for_ever(value);
            }
        }
        Reply::Is(there)
    }

    /// Applies a record and persists it.
    fn change(&mut self, record: Record, out: &mut Output) {
        self.last.push(match &record {
            Record::Boot { .. } => return,
            Record::Counted { key, .. } => ObjectId::Counter(*key),
            Record::Added { key, .. } | Record::Removed { key, .. } => ObjectId::Set(*key),
            Record::Joined { name, .. } => *name,
        });
        self.objects.apply(self.me, record.clone());
        self.persist(record, out);
    }

    /// Persists a record; from time to time, replaces all records with the current state.
    fn persist(&mut self, record: Record, out: &mut Output) {
        self.records += 1;
        let needed = (self.objects.counters.len() + self.objects.sets.len()) as u64 + 1;
        if self.records <= self.options.compaction.every.max(2 * needed) {
            return out.push(Effect::Persist(record));
        }
        let all = self.objects.all().map(|(name, state)| Record::Joined { name, state });
        let records = [Record::Boot { number: self.boot }].into_iter().chain(all).collect();
        self.records = needed;
        out.push(Effect::Rewrite(records));
    }
}
