//! # Primary-backup replication, synchronous and asynchronous
//!
//! One node executes all operations and the others keep copies: the oldest way to survive a failure, after
//! Alsberg and Day, *A Principle for Resilient Sharing of Distributed Resources* (ICSE 1976), and Budhiraja,
//! Marzullo, Schneider and Toueg, *The Primary-Backup Approach* (in Mullender, *Distributed Systems*, 1993).
//! The log and its reconciliation are close to *PacificA* (Lin and others, MSR-TR-2008-25), without
//! PacificA's configuration manager.
//!
//! Both modes have the same core. They differ only in *when a write is acknowledged*:
//!
//! * `primary-backup` (synchronous): when **every** node has it on disk.
//! * `primary-backup-async`: when the primary has it on disk. The backups receive it later.
//!
//! ## Epochs
//!
//! The primary of an epoch is determined by the epoch's number, round robin, so an epoch never has two (Pb1
//! of Budhiraja and others). A backup that receives nothing for its timeout makes itself the primary of its
//! own next epoch, *without an election*. A node that learns of a later epoch becomes a backup in it,
//! persists that, and rejects messages of earlier ones.
//!
//! ## The log
//!
//! Changes are entries of the primary's log. An entry is *stable* when every node, including the primary, has
//! acknowledged that it is durable there. In a new epoch every backup makes its log a copy of the new
//! primary's: it reports up to where its log is stable, since all logs are equal up to there, and replaces
//! everything after that by the primary's entries, in one piece. After that, entries are sent as they are
//! created, and a gap is detected by the next message.
//!
//! ## Why the synchronous mode needs no elections
//!
//! Quorums must intersect. If writes go to *all* nodes, the other quorum may be *any one* node (Gifford,
//! *Weighted Voting*, 1979: write all, read one). So:
//!
//! * A new primary has everything that was ever acknowledged to a client, because it acknowledged it itself.
//! * No write can be acknowledged in an earlier epoch any more, because that would need the acknowledgement
//!   of the new primary.
//! * Therefore a primary may answer *reads* alone, without checking that it still leads: as long as it has
//!   not acknowledged a later epoch, no other node acknowledges a write. Two nodes that both consider
//!   themselves primary return the same.
//! * A new primary cannot determine which entries at the end of its log were acknowledged to clients. It
//!   brings them to all nodes before it answers its first read. If its whole log is stable, it need not wait.
//!
//! No clock is trusted: a false timeout costs time and nothing else. The price is *availability*: one node
//! that is down, slow or partitioned stops every write, where a majority protocol would continue. Clients
//! receive an error then: a primary that has received nothing from a backup for some time rejects writes at
//! once, as if it were not leader; and while some writes are being replicated, later ones wait at the primary
//! alone, where they can still be rejected. In Budhiraja and others the primary continues without the failed
//! backup. That needs either failures that can be distinguished from slowness, or a decision on the
//! membership, which is consensus. With timeouts alone, continuing without a node means losing what the
//! others have acknowledged.
//!
//! ## What the asynchronous mode loses
//!
//! The primary continues alone. It responds as soon as an entry is on its own disk and sends it to the
//! backups afterwards; a backup that receives nothing takes over with the entries that it has. The new
//! primary serves clients as soon as all nodes have joined its epoch or had time to: when a cluster starts,
//! two nodes may take over at once, and neither may serve before it learns of the other. Entries that had not
//! been replicated are *lost*, although they were acknowledged, as soon as the old primary's log is made a
//! copy of the new one's; and while the two are partitioned, both serve clients. This is not a bug in the
//! code but a property of the mode: compare Redis with Sentinel (Kingsbury, *Call me maybe: Redis*, 2013),
//! and MySQL at GitHub on 21 October 2018, where the repair after 43 seconds of partition took a day. So it
//! claims to be linearizable only while *nothing* fails, and tolerates no fault. `--nemesis partition` finds
//! the lost writes.
//!
//! ## What is persisted, and when
//!
//! [`Record::Follow`] and [`Record::Lead`] are persisted before any message is sent in the new epoch;
//! [`Record::Append`] and [`Record::Align`] before the [`Message::Ack`] that depends on them. The stable
//! prefix is persisted with them: after a boot a node may have a smaller number, and requests more than it
//! needs. A primary that restarts becomes a backup: it may have sent entries that never reached its disk, and
//! an epoch has only one log. The primary counts its own disk by a message to itself after the record.
//!
//! ## Where to look
//!
//! `primary.rs` takeover, writes, replication, reads · `backup.rs` epochs, copies, timeouts · `log.rs` ·
//! `message.rs` messages and records · `invariants.rs` the invariants. Comments that begin with `Planted bug`
//! mark every branch where a [`Bug`] can be planted. `testscripts/primary-backup/` has examples of all this.
//!
//! ## What we left out
//!
//! * Continuing without a failed node, and readmitting it (view changes, a configuration manager, chain
//!   replication).
//! * Snapshots: the log is never truncated at its beginning.
//! * Reads at backups. In the synchronous mode any node could answer them, if it had the current stable
//!   prefix.

mod backup;
mod invariants;
mod log;
mod message;
mod primary;

pub use invariants::Invariants;
pub use log::Log;
pub use message::{LogEntry, Message, Record};

use crate::catalog::ProtocolInfo;
use crate::{Bug, Effect, Input, Journal, Options, Protocol, RequestId, Role, Status, Store};
use history::{Call, CallId, FailReason, NodeId, Outcome, Rng, Time};
use primary::Primary;

/// The effects that a node requests.
type Output = Vec<Effect<Message, Record>>;

/// Synchronous primary-backup replication: a write is acknowledged when all nodes have it on disk.
pub type Synchronous = PrimaryBackup<true>;
/// Asynchronous primary-backup replication: a write is acknowledged when the primary has it on disk, and may
/// be lost.
pub type Asynchronous = PrimaryBackup<false>;

/// A node of primary-backup replication: the primary executes all operations, and the others keep copies of
/// its log. With `SYNC`, a write is acknowledged only when all nodes have it on disk.
#[derive(Debug)]
pub struct PrimaryBackup<const SYNC: bool> {
    me: NodeId,
    nodes: Vec<NodeId>,
    options: Options,
    rng: Rng,
    /// Durable before anything that depends on it is sent.
    log: Log,
    /// The number of log entries that have been applied.
    applied: u64,
    store: Store,
    /// The store and the number of its entries at the boot, when all of them were stable.
    at_boot: (Store, u64),
    /// The number of records that the boot has found, for the invariants.
    recovered_records: usize,
    role: RoleState,
    /// When a backup takes over.
    deadline: Time,
    stopping: bool,
}

/// The role of a node in its epoch.
#[derive(Debug)]
enum RoleState {
    /// The node follows the primary of its epoch.
    Backup {
        /// Planted bug deposed-primary-reads: whether the node has been a primary since it booted.
        deposed: bool,
    },
    /// The node is the primary of its epoch.
    Primary(Primary),
}

impl<const SYNC: bool> Protocol for PrimaryBackup<SYNC> {
    type Message = Message;
    type Record = Record;
    type Invariants = Invariants;

    const INFO: ProtocolInfo = if SYNC {
        ProtocolInfo {
            name: "primary-backup",
            about: "synchronous primary-backup: a write is acknowledged when every node has it",
            serves: &Store::SERVES_WITH_LEADER,
            guarantees: &["linearizable", "strict-serializable"],
            tolerates: &["partition", "kill", "crash", "pause", "packets", "clock", "disk", "pressure"],
            detects_retries: true,
        }
    } else {
        ProtocolInfo {
            name: "primary-backup-async",
            about: "asynchronous primary-backup: a write is acknowledged when the primary has it, and can be lost",
            serves: &Store::SERVES_WITH_LEADER,
            guarantees: &["linearizable", "strict-serializable"],
            tolerates: &[],
            detects_retries: true,
        }
    };

    fn boot(
        me: NodeId,
        founders: &[NodeId],
        disk: Vec<Record>,
        options: Options,
        now: Time,
        rng: Rng,
    ) -> Self {
        Self::boot_from(me, founders, &mut disk.into(), options, now, rng)
    }

    fn boot_from(
        me: NodeId,
        founders: &[NodeId],
        journal: &mut Journal<Record>,
        options: Options,
        now: Time,
        rng: Rng,
    ) -> Self {
        let initial = (Log::default(), Store::default(), 0);
        let (log, store, applied) = journal.replay(initial, |(log, store, applied), record| {
            log.apply(record.clone());
            if matches!(record, Record::Align { keep, .. } if keep < applied) {
                (*store, *applied) = (Store::default(), 0);
            }
            while *applied < log.stable
                && let Some(entry) = log.get(*applied + 1)
            {
                store.apply(entry.call_id, &entry.call, entry.at);
                *applied += 1;
            }
        });
        let mut node = PrimaryBackup {
            me,
            nodes: founders.to_vec(),
            options,
            rng,
            log,
            applied,
            at_boot: (store.clone(), applied),
            store,
            recovered_records: journal.records().len(),
            role: RoleState::Backup { deposed: false },
            deadline: now,
            stopping: false,
        };
        node.restart_timeout(now);
        node
    }

    fn handle(&mut self, now: Time, input: Input<Message>, out: &mut Output) {
        self.log.kept = self.log.end();
        match input {
            Input::Message { from, message } if self.nodes.contains(&from) => {
                self.receive(now, from, message, out);
            }
            Input::Request { id, call_id, call } => self.request(now, id, call_id, call, out),
            Input::Wake => self.wake(now, out),
            Input::Stop => self.stopping = true,
            Input::Message { .. } | Input::Change(_) => {}
        }
    }

    fn alarm(&self) -> Option<Time> {
        if self.nodes.contains(&self.me) { Some(self.due()) } else { None }
    }

    fn status(&self) -> Status {
        let (role, done) = match &self.role {
            RoleState::Primary(primary) => {
                let role = if primary.leads() { Role::Leader } else { Role::Candidate };
                (role, primary.is_done(self.log.stable, self.log.end()))
            }
            RoleState::Backup { .. } => (Role::Follower, true),
        };
        // This node is named only while it serves clients: not after a restart, and not before it has taken
        // over.
        let primary = if self.log.epoch > 0 { Some(self.primary_of(self.log.epoch)) } else { None };
        let leader = primary.filter(|primary| role == Role::Leader || *primary != self.me);
        let term = self.log.epoch;
        let committed = self.log.stable;
        let stopped = self.stopping && done;
        Status { role, term, leader, committed, stopped }
    }
}

impl<const SYNC: bool> PrimaryBackup<SYNC> {
    /// Returns this node's copy of the replicated log.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Returns whether this bug is planted.
    fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    /// Returns the primary of an epoch.
    fn primary_of(&self, epoch: u64) -> NodeId {
        self.nodes[(epoch % self.nodes.len() as u64) as usize]
    }

    /// Applies a record to the log and persists it.
    fn persist(&mut self, record: Record, out: &mut Output) {
        self.log.apply(record.clone());
        out.push(Effect::Persist(record));
    }

    /// Handles a client's call.
    fn request(&mut self, now: Time, id: RequestId, call_id: CallId, call: Call, out: &mut Output) {
        let status = self.status();
        if call == Call::Leader {
            return out.push(Effect::Reply { id, outcome: status.leader_reply() });
        }
        let deposed = matches!(self.role, RoleState::Backup { deposed: true });
        // Planted bug deposed-primary-reads: a former primary continues to answer reads.
        if deposed && self.has(Bug::DeposedPrimaryReads) && call.is_read() {
            return out.push(Effect::Reply { id, outcome: self.store.read(&call) });
        }
        let refusal = match status.role {
            _ if self.stopping => Some(FailReason::Stopping),
            Role::Leader => None,
            _ => Some(FailReason::NotLeader { hint: status.leader }),
        };
        match refusal {
            Some(refusal) => out.push(Effect::Reply { id, outcome: Outcome::Fail(refusal) }),
            None if call.is_read() => self.read(now, id, call, out),
            None => self.write(now, id, call_id, call, out),
        }
    }
}
