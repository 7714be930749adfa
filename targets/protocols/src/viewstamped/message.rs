//! The messages between replicas. § refers to *Viewstamped Replication Revisited*.

use super::crash_vector::CrashVector;
use crate::{ClockReading, Store};
use history::{Call, CallId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// An entry of the replicated log: an operation that a client has requested.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LogEntry {
    /// The client and the number of its call.
    pub call_id: CallId,
    /// The requested operation.
    pub call: Call,
    /// The reading of the primary's clock, if the call depends on time.
    pub at: Option<ClockReading>,
}

/// A message between replicas. Its crash vector reveals whether the sender has restarted since.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// How often each replica has started, as the sender has last received it.
    pub crash_vector: CrashVector,
    /// The request, reply or announcement itself.
    pub body: Body,
}

/// The end of a log, without the first `after` operations, which the receiver has unless there is a
/// checkpoint.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    /// The number of operations left out.
    pub after: usize,
    /// The operations after them.
    pub entries: Vec<LogEntry>,
    /// The state after the operations left out, if the sender has dropped some that the receiver may lack.
    pub checkpoint: Option<Box<Store>>,
}

impl Tail {
    /// Returns the length of the whole log, including the operations left out.
    pub fn length(&self) -> usize {
        self.after + self.entries.len()
    }
}

/// The content of a [`Message`]. `op` is the number of an operation in the log, from 1, or the number of
/// operations up to there; `commit` is the number of committed operations. § refers to *Viewstamped
/// Replication Revisited*.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// From the primary: replicates operation number `op` (§4.1).
    Prepare {
        /// The primary's view.
        view: u64,
        /// The operation's number.
        op: usize,
        /// The operation.
        entry: LogEntry,
        /// The number of committed operations.
        commit: usize,
    },
    /// From a backup: acknowledges all operations of this view up to `op`.
    PrepareOk {
        /// The backup's view.
        view: u64,
        /// The number of operations that the backup has.
        op: usize,
    },
    /// From the primary, as a heartbeat: the number of committed operations.
    Commit {
        /// The primary's view.
        view: u64,
        /// The number of committed operations.
        commit: usize,
        /// The number of operations in the primary's log.
        op: usize,
    },
    /// Announces that the sender has left its view for `view` (§4.2).
    StartViewChange {
        /// The new view.
        view: u64,
        /// The sender's commit number.
        commit: usize,
    },
    /// To the primary of the new view: a quorum has left the old view, and this is the sender's log.
    DoViewChange {
        /// The new view.
        view: u64,
        /// The last view in which the sender's status was normal.
        last_normal: u64,
        /// The sender's log.
        log: Tail,
        /// The sender's commit number.
        commit: usize,
    },
    /// From the primary of the new view: the view has started with this log.
    StartView {
        /// The number of the new view.
        view: u64,
        /// The log with which the view starts; the receiver adopts it.
        log: Tail,
        /// The number of committed operations.
        commit: usize,
    },
    /// Requests the state of the other replicas after a restart (§4.3).
    Recovery {
        /// A number that this replica has never used before.
        nonce: u64,
        /// The number of this request since the last start.
        round: u64,
    },
    /// The reply to a [`Body::Recovery`] from a replica with normal status, that is, one that takes part in
    /// its view. It contains the view, and if the replica is the primary, also the log.
    RecoveryResponse {
        /// The sender's view.
        view: u64,
        /// The nonce of the request.
        nonce: u64,
        /// From the primary only: its log, and the number of committed operations. `None` from a backup.
        state: Option<(Tail, usize)>,
    },
    /// The reply to a [`Body::Recovery`] from a replica that is recovering, too. By these replies a replica
    /// detects that too many have lost their state.
    AlsoRecovering {
        /// The nonce of the request.
        nonce: u64,
        /// The number of the request.
        round: u64,
    },
    /// Announces that too many replicas have lost their state at the same time, so committed operations may
    /// be lost. The receiver stops serving clients permanently.
    Unrecoverable,
    /// Requests the operations that the sender lacks (§5.2).
    GetState {
        /// The view whose log is requested.
        view: u64,
        /// The number of operations that the sender has.
        op: usize,
    },
    /// The reply to a [`Body::GetState`]: the requested operations.
    NewState {
        /// The view that the log belongs to.
        view: u64,
        /// The log without the operations that the receiver has.
        log: Tail,
        /// The number of committed operations.
        commit: usize,
    },
    /// The primary stops: its backups should start the next view at once.
    Stopping {
        /// The view of that primary.
        view: u64,
    },
    /// From a replica to itself: the record of its start is durable. Now it may take part, or after a restart
    /// begin its recovery.
    Started,
}

impl fmt::Debug for Tail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.after, self.entries.len()) {
            (after, 0) => write!(f, "log of {after}"),
            (0, count) => write!(f, "log 1–{count}"),
            (after, _) => write!(f, "log {}–{}", after + 1, self.length()),
        }
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}{}", self.body, self.crash_vector)
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Body::Prepare { view, op, entry, commit } => {
                write!(f, "Prepare view {view}: {op} is {}, commit {commit}", entry.call)
            }
            Body::PrepareOk { view, op } => write!(f, "PrepareOk view {view}: up to {op}"),
            Body::Commit { view, commit, op } => write!(f, "Commit view {view}: {commit} of {op}"),
            Body::StartViewChange { view, .. } => write!(f, "StartViewChange to view {view}"),
            Body::DoViewChange { view, last_normal, log, commit } => {
                write!(f, "DoViewChange to view {view}: {log:?} of view {last_normal}, commit {commit}")
            }
            Body::StartView { view, log, commit } => {
                write!(f, "StartView {view}: {log:?}, commit {commit}")
            }
            Body::Recovery { nonce, .. } => write!(f, "Recovery nonce {nonce}"),
            Body::RecoveryResponse { view, nonce, state: None } => {
                write!(f, "RecoveryResponse nonce {nonce}: view {view}")
            }
            Body::RecoveryResponse { view, nonce, state: Some((log, commit)) } => {
                write!(
                    f,
                    "RecoveryResponse nonce {nonce}: view {view}, log of {}, commit {commit}",
                    log.length()
                )
            }
            Body::AlsoRecovering { nonce, .. } => write!(f, "AlsoRecovering (nonce {nonce})"),
            Body::Unrecoverable => write!(f, "Unrecoverable"),
            Body::GetState { view, op } => write!(f, "GetState view {view}: after {op}"),
            Body::NewState { view, log, commit } => {
                write!(f, "NewState view {view}: {log:?}, commit {commit}")
            }
            Body::Stopping { view } => write!(f, "Stopping view {view}"),
            Body::Started => write!(f, "Started"),
        }
    }
}
