//! The status of a replica, with the state that exists only in each status.

use super::message::Tail;
use history::{NodeId, Time};
use std::collections::BTreeMap;

/// A replica's status.
#[derive(Debug)]
pub(super) enum ReplicaStatus {
    /// The replica has just started, and takes no part in the protocol until the record of this start is
    /// durable.
    Starting,
    /// The replica is a backup in its current view (status "normal" in the paper).
    Backup,
    /// The replica is the primary of its current view (status "normal" in the paper).
    Primary(Primary),
    /// The replica takes part in a view change and executes no operations until the new view starts.
    Changing(ViewChange),
    /// The replica has lost its state in a crash, and requests the state of the other replicas.
    Recovering(Recovery),
    /// The replica has stopped for ever and rejects all requests: more replicas have lost their state than
    /// may fail at a time.
    Unrecoverable,
    /// The replica has shut down on request, and sends no more messages.
    Stopped,
}

/// The state of a primary.
#[derive(Debug, Default)]
pub(super) struct Primary {
    /// The progress of each backup.
    pub(super) backups: BTreeMap<NodeId, Backup>,
    /// When it became primary.
    pub(super) since: Time,
}

/// The primary's view of a backup.
#[derive(Debug, Clone, Copy)]
pub(super) struct Backup {
    /// The backup's number of starts when it sent its last acknowledgement.
    pub(super) starts: u64,
    /// The number of operations that the backup has acknowledged.
    pub(super) op: usize,
    pub(super) last_contact: Time,
}

/// The state of a view change.
#[derive(Debug, Default)]
pub(super) struct ViewChange {
    /// For each replica that has announced this view change: its number of starts, and its commit number.
    pub(super) announcements: BTreeMap<NodeId, (u64, usize)>,
    /// The DoViewChange messages received by the new primary.
    pub(super) logs: BTreeMap<NodeId, DoViewChange>,
}

/// The contents of a DoViewChange message.
#[derive(Debug)]
pub(super) struct DoViewChange {
    /// The sender's number of starts when it sent the message.
    pub(super) starts: u64,
    pub(super) last_normal: u64,
    pub(super) log: Tail,
    pub(super) commit: usize,
}

/// The state of a recovery.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    /// The number of the current round of recovery requests.
    pub(super) round: u64,
    /// The latest reply of each replica with normal status.
    pub(super) responses: BTreeMap<NodeId, Response>,
    /// The replicas that were recovering in earlier rounds of requests, each with its number of starts.
    pub(super) earlier_rounds: BTreeMap<NodeId, u64>,
    /// The replicas that were recovering in the current round, each with its number of starts.
    pub(super) current_round: BTreeMap<NodeId, u64>,
}

/// A reply to a recovering replica.
#[derive(Debug)]
pub(super) struct Response {
    /// The sender's number of starts when it sent the reply.
    pub(super) starts: u64,
    pub(super) view: u64,
    /// From the primary: its log, and the number of committed operations. `None` from a backup.
    pub(super) state: Option<(Tail, usize)>,
}
