//! # ABD: registers without a leader
//!
//! Registers that any node can read and write, and that never block while a majority of the nodes is up,
//! without a leader and without consensus. After Attiya, Bar-Noy and Dolev, *Sharing Memory Robustly in
//! Message-Passing Systems* (Journal of the ACM, 1995), extended to many writers as by Lynch and Shvartsman
//! (*Robust emulation of shared memory using dynamic quorum-acknowledged broadcasts*, FTCS 1997).
//!
//! ## Two phases
//!
//! Every node stores the newest [`Version`] of each register that it has received: a value and the [`Tag`] of
//! its write. Tags are totally ordered, and no two writes have the same tag. The node that receives a
//! client's call executes it in two rounds:
//!
//! 1. **Query.** It requests the versions of all nodes and waits for a majority of responses. Let *m* be the
//!    newest of them.
//! 2. **Propagate.** A write creates a new version with a tag greater than that of *m*; a read takes *m*
//!    itself. The node sends this version to all nodes and waits until a majority stores it or a newer one.
//!    Then it responds to the client.
//!
//! Two majorities share a node. So a query that starts after some call has ended receives that call's version
//! or a newer one: tags never decrease from a call to one that starts after its end, and they increase if the
//! latter is a write. This order of tags is a linearization (Lynch, *Distributed Algorithms*, 1996, lemma
//! 13.16).
//!
//! It is essential that a *read also writes*. A version that a slow or crashed writer has brought to a
//! minority may be found by one read and not by the next, so the first read must bring it to a majority
//! before it returns. Nodes that responded to the query with this version store it already; if they are a
//! majority, the second round is skipped. Reads of registers that are not being written take one round.
//!
//! ## Why not everything is built like this
//!
//! There is no election and no outage after one; a node that is slow, paused or partitioned delays no other;
//! nothing depends on clocks. The price is that registers can be read and written and *nothing else*: a
//! compare-and-set needs consensus, which is impossible in this way (Herlihy, *Wait-Free Synchronization*,
//! 1991; Fischer, Lynch and Paterson, 1985), so it is rejected. For the same reason a retried call is
//! executed again: no node can reliably recognise it. A write that is executed twice may undo writes in
//! between.
//!
//! ## Calls that find no majority
//!
//! The node repeats its requests and gives up after a time limit. A read, or a write in its first phase, has
//! certainly had no effect: it *fails*. A write in its second phase may be stored at some node, and a later
//! read may complete it: its outcome is *unknown*.
//!
//! ## What is persisted, and when
//!
//! The paper's nodes never restart; ours do. [`Record::Version`] is persisted before the
//! [`Message::StoreReply`] that depends on it: an acknowledgement must survive a crash. A node may report a
//! version that it holds only in memory, because effects are performed in order, so the report waits for the
//! disk. A node counts itself only by its own response, which it sends to itself like to all others.
//!
//! [`Record::Boot`] numbers the node's incarnations and is durable before any message is sent. It makes an
//! [`ExecutionId`] identify one call for ever: a response to an earlier incarnation is ignored, and a writer
//! that crashed after it had brought a tag to a few nodes does not reuse this tag for another value. When
//! there are many records, they are replaced by the current state.
//!
//! ## Where to look
//!
//! `calls.rs` the two phases · `tag.rs` tags, executions, versions · `message.rs` messages and records ·
//! `invariants.rs` the invariants. Comments that begin with `Planted bug` mark every branch where a [`Bug`]
//! can be planted. `testscripts/abd/` has examples of all this.
//!
//! ## What we left out
//!
//! * Membership changes (Lynch and Shvartsman, *RAMBO*, 2002).
//! * Quorums that are no majorities; the paper's bounded tags.
//! * Recognising retried calls, see above.

mod calls;
mod invariants;
mod message;
mod tag;

pub use invariants::Invariants;
pub use message::{Message, Record};
pub use tag::{ExecutionId, Tag, Version};

use crate::catalog::{ProtocolInfo, TOLERATED_BY_QUORUMS};
use crate::{Bug, Effect, Input, Options, Protocol, Role, Status};
use calls::Pending;
use history::{CallKind, Key, NodeId, Rng, Time};
use std::collections::BTreeMap;

/// The effects that a node requests.
type Output = Vec<Effect<Message, Record>>;

/// A node of the ABD protocol (Attiya, Bar-Noy and Dolev): registers replicated by majorities, without a
/// leader.
#[derive(Debug)]
pub struct Abd {
    me: NodeId,
    nodes: Vec<NodeId>,
    options: Options,
    /// Durable: the number of this incarnation.
    boot: u64,
    /// Whether that number has been persisted.
    boot_persisted: bool,
    /// Durable before any message about them is sent.
    versions: BTreeMap<Key, Version>,
    /// The number of records on its disk.
    records: u64,
    /// The calls in progress, by number.
    calls: BTreeMap<u64, Pending>,
    last_call: u64,
    stopping: bool,
    /// Records that planted bug tag-not-persisted holds back.
    held_back: Vec<Record>,
    last: Last,
}

/// The result of the last step, for the invariants.
#[derive(Debug, Default)]
struct Last {
    /// The register that was read or written.
    stored: Option<Key>,
    /// The write that completed.
    written: Option<(Key, Tag)>,
}

impl Protocol for Abd {
    type Message = Message;
    type Record = Record;
    type Invariants = Invariants;

    const INFO: ProtocolInfo = ProtocolInfo {
        name: "abd",
        about: "ABD: registers replicated by majorities, without a leader; no compare-and-set",
        serves: &[CallKind::Read, CallKind::Write],
        // Linearizability is a local property: if it holds for each register, it holds for all of them, as
        // long as each call is about one register.
        guarantees: &["linearizable", "strict-serializable"],
        tolerates: TOLERATED_BY_QUORUMS,
        detects_retries: false,
    };

    fn boot(me: NodeId, founders: &[NodeId], disk: Vec<Record>, options: Options, _: Time, _: Rng) -> Abd {
        let mut boot = 0;
        let mut versions = BTreeMap::new();
        let records = disk.len() as u64;
        for record in disk {
            match record {
                Record::Boot { number } => boot = number,
                Record::Version { key, version } => {
                    versions.insert(key, version);
                }
            }
        }
        Abd {
            me,
            nodes: founders.to_vec(),
            options,
            boot: boot + 1,
            boot_persisted: false,
            versions,
            records,
            calls: BTreeMap::new(),
            last_call: 0,
            stopping: false,
            held_back: Vec::new(),
            last: Last::default(),
        }
    }

    fn handle(&mut self, now: Time, input: Input<Message>, out: &mut Output) {
        self.last = Last::default();
        if !std::mem::replace(&mut self.boot_persisted, true) {
            self.persist(Record::Boot { number: self.boot }, out);
        }
        out.extend(self.held_back.drain(..).map(Effect::Persist));
        match input {
            Input::Message { from, message } if self.nodes.contains(&from) => {
                self.receive(now, from, message, out);
            }
            Input::Request { id, call, .. } => self.request(now, id, &call, out),
            Input::Wake => self.wake(now, out),
            Input::Stop => self.stopping = true,
            Input::Message { .. } | Input::Change(_) => {}
        }
    }

    fn alarm(&self) -> Option<Time> {
        if !self.boot_persisted {
            return Some(Time::ZERO);
        }
        self.calls.values().map(Pending::due).min()
    }

    /// Every node executes the calls that it receives, so each of them counts as a leader, and its
    /// incarnations as terms.
    fn status(&self) -> Status {
        Status {
            role: Role::Leader,
            term: self.boot,
            leader: Some(self.me),
            committed: 0,
            stopped: self.stopping && self.calls.is_empty(),
        }
    }
}

impl Abd {
    /// Returns the version of a register that this node stores; the initial version if it has received none.
    pub fn version(&self, key: Key) -> Version {
        self.versions.get(&key).copied().unwrap_or_default()
    }

    /// Returns whether this bug is planted.
    fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    fn receive(&mut self, now: Time, from: NodeId, message: Message, out: &mut Output) {
        match message {
            Message::Query { execution, key } => {
                let version = self.version(key);
                self.last.stored = Some(key);
                out.push(Effect::Send { to: from, message: Message::QueryReply { execution, version } });
            }
            Message::Store { execution, key, version } => {
                // A read writes back the version of another call.
                let written_back = (version.tag.writer, version.tag.execution) != (Some(from), execution);
                self.store(key, version, written_back, out);
                out.push(Effect::Send { to: from, message: Message::StoreReply { execution } });
            }
            Message::QueryReply { execution, version } => {
                self.count_query_reply(now, from, execution, version, out)
            }
            Message::StoreReply { execution } => self.count_store_reply(from, execution, out),
        }
    }

    /// Stores a version, unless a newer one is stored already. `written_back` means that it comes from a
    /// read.
    fn store(&mut self, key: Key, version: Version, written_back: bool, out: &mut Output) {
        let stored = self.version(key).tag;
        let newer = match self.options.bug {
            // Planted bug ties-not-broken: of two writes with the same number, the first to arrive is kept.
            Some(Bug::TiesNotBroken) => version.tag.number > stored.number,
            // Planted bug read-repair-overwrites: what a read writes back replaces even a newer version.
            Some(Bug::ReadRepairOverwrites) if written_back => version.tag != stored,
            _ => version.tag > stored,
        };
        if !newer {
            return;
        }
        self.versions.insert(key, version);
        self.last.stored = Some(key);
        let record = Record::Version { key, version };
        // Planted bug tag-not-persisted: the record is persisted only with the next step.
        if self.has(Bug::TagNotPersisted) { self.held_back.push(record) } else { self.persist(record, out) }
    }

    /// Persists a record; from time to time, replaces all records with the current state.
    fn persist(&mut self, record: Record, out: &mut Output) {
        self.records += 1;
        let needed = self.versions.len() as u64 + 1;
        if self.records <= self.options.compaction.every.max(2 * needed) {
            return out.push(Effect::Persist(record));
        }
        let versions =
            self.versions.iter().map(|(key, version)| Record::Version { key: *key, version: *version });
        let records = [Record::Boot { number: self.boot }].into_iter().chain(versions).collect();
        self.records = needed;
        out.push(Effect::Rewrite(records));
    }
}
