//! A simulated machine: a node's protocol core with its clock and disk.

use crate::clock::Clock;
use crate::disk::Disk;
use crate::termination::Termination;
use crate::throttle::Throttle;
use history::{DiskFault, Fault, NodeId, Outcome, Time};
use protocols::{Bug, Effect, Protocol, RequestId, Role};
use std::collections::BTreeSet;

/// A simulated machine: the protocol core of a node ([`Protocol`]), while its process runs, and what survives
/// a restart, such as the disk.
pub struct Machine<P: Protocol> {
    pub id: NodeId,
    /// The protocol core: the state machine that runs the protocol on this node. `None` while the process is
    /// down.
    pub core: Option<P>,
    /// The number of starts and stops of the process so far. Events that were scheduled for an earlier
    /// incarnation of the process are ignored.
    pub incarnation: u32,
    /// The node's clock, which runs even while the process is down.
    pub clock: Clock,
    pub disk: Disk<P::Record>,
    /// The fault of the node's disk; `None` if the disk works.
    pub disk_fault: Option<DiskFault>,
    /// The limit of the node's processor time; `None` if there is none.
    pub throttle: Option<Throttle>,
    /// When the CPU has finished the messages so far. It is used only with stated hardware.
    pub busy_until: Time,
    /// Whether the node is paused because its control group is frozen.
    pub frozen: bool,
    /// Whether the process was started but does not run the protocol yet ([`Event::Boot`]).
    pub starting: bool,
    /// Whether the node exited because of a disk fault. The repair of disk faults starts it again.
    pub disk_failed: bool,
    /// Whether the node has received SIGTERM and has not exited yet.
    pub terminating: bool,
    /// Whether the node is to be started again as soon as it has terminated.
    pub restart: bool,
    /// The events that arrived while the node is paused, which it handles when it is resumed. `None` if it is
    /// not paused.
    pub paused: Option<Vec<Event<P>>>,
    /// The client requests that the node has received and not answered.
    pub open_requests: BTreeSet<RequestId>,
    /// The virtual time at which the core's alarm will next be checked ([`Event::Wake`]); `None` if no check
    /// is scheduled.
    pub wake: Option<Time>,
    /// The effects that the core requested while a sync was in progress.
    outbox: Vec<Effect<P::Message, P::Record>>,
    /// The effects that are performed when the current sync is complete.
    after_sync: Vec<Effect<P::Message, P::Record>>,
    /// Whether a sync of the disk is in progress.
    syncing: bool,
}

/// A scheduled event of the simulation. One with an `incarnation` is ignored if that process has ended.
pub enum Event<P: Protocol> {
    /// A message from one node arrives at another. `number` is its index among the recorded messages; `None`
    /// if it is not recorded.
    Deliver { to: NodeId, from: NodeId, message: P::Message, number: Option<usize> },
    /// A client's request arrives at a node.
    Request { to: NodeId, id: RequestId },
    /// The CPU of a node has read a message or a request, which is this event.
    Received(Box<Event<P>>),
    /// The response to a request arrives at its client.
    Response { id: RequestId, outcome: Outcome },
    /// The time limit of a client's call has passed. Calls are numbered from 0 over the whole run.
    Timeout { call: u64 },
    /// The alarm of a node's protocol core may have expired, so the core's timeouts have to be checked.
    Wake { node: NodeId, incarnation: u32 },
    /// A node that has stopped at a step performs the rest of its effects.
    Perform { node: NodeId, incarnation: u32, effects: Vec<Effect<P::Message, P::Record>> },
    /// The disk of a node has completed a sync.
    Synced { node: NodeId, incarnation: u32 },
    /// The simulation checks whether the nodes that have received SIGTERM have finished their work.
    Terminate(Box<Termination>),
    /// The membership controller, which adds and removes nodes, takes its next steps. The event is ignored if
    /// a later change has begun.
    ChangeMembers { change_number: u64 },
    /// A process that was started reads its disk and begins to run the protocol.
    Boot { node: NodeId, incarnation: u32 },
    /// The disks of some nodes are rolled back to earlier copies of them. Then the result of `fault` is
    /// reported.
    Rollback { copies: Vec<(NodeId, Vec<P::Record>)>, fault: Box<Fault> },
}

impl<P: Protocol> Machine<P> {
    /// Creates the machine of the node `id`: with this clock, an empty disk and no running process.
    pub fn new(id: NodeId, clock: Clock) -> Machine<P> {
        Machine {
            id,
            core: None,
            incarnation: 0,
            clock,
            disk: Disk::new(),
            disk_fault: None,
            throttle: None,
            busy_until: Time::ZERO,
            frozen: false,
            starting: false,
            disk_failed: false,
            terminating: false,
            restart: false,
            paused: None,
            open_requests: BTreeSet::new(),
            wake: None,
            outbox: Vec::new(),
            after_sync: Vec::new(),
            syncing: false,
        }
    }

    /// Returns whether the node runs, is not paused, and is leader.
    pub fn is_leader(&self) -> bool {
        self.paused.is_none() && self.core.as_ref().is_some_and(|core| core.status().role == Role::Leader)
    }

    /// Returns whether a node that has received SIGTERM may exit: the protocol core has stopped, and
    /// everything that it requested, such as disk writes and messages, is done.
    pub fn has_stopped(&self) -> bool {
        let stopped = self.paused.is_none() && self.core.as_ref().is_some_and(|core| core.status().stopped);
        stopped && !self.syncing && self.outbox.is_empty()
    }

    /// Returns whether the node has no process, not even one that is starting.
    pub fn is_down(&self) -> bool {
        self.core.is_none() && !self.starting
    }

    /// Ends the process and drops all its unfinished work. The caller decides what happens to the disk.
    pub fn stop(&mut self) {
        self.incarnation += 1;
        self.core = None;
        self.starting = false;
        self.terminating = false;
        self.restart = false;
        self.paused = None;
        self.frozen = false;
        self.wake = None;
        self.outbox.clear();
        self.after_sync.clear();
        self.syncing = false;
    }

    /// Takes the new `effects` of the core, the disk writes, messages and replies that it requests. Writes
    /// the records to the disk, and moves to `ready` the messages and replies that need not wait for a sync,
    /// because no record comes before them. Returns whether a sync has to start now. `bug` is the planted bug
    /// of this run; `None` if there is none.
    ///
    /// This is group commit: one sync covers all records that are waiting, and everything requested after
    /// them waits for it.
    pub fn accept_effects(
        &mut self,
        effects: &mut Vec<Effect<P::Message, P::Record>>,
        ready: &mut Vec<Effect<P::Message, P::Record>>,
        bug: Option<Bug>,
    ) -> bool {
        self.outbox.append(effects);
        if self.syncing {
            return false;
        }
        for effect in self.outbox.drain(..) {
            match effect {
                // Planted bug no-sync: written records are treated as durable.
                Effect::Persist(record) => {
                    self.disk.write(record);
                    self.syncing = bug != Some(Bug::NoSync);
                }
                Effect::Rewrite(records) => {
                    self.disk.rewrite(records);
                    self.syncing = bug != Some(Bug::NoSync);
                }
                effect if self.syncing => self.after_sync.push(effect),
                effect => ready.push(effect),
            }
        }
        self.syncing
    }

    /// Returns the records that [`Machine::accept_effects`] would write now.
    pub fn next_records<'m>(
        &'m self,
        effects: &'m [Effect<P::Message, P::Record>],
    ) -> impl Iterator<Item = &'m P::Record> {
        // During a sync, further records wait.
        let written = if self.syncing { 0 } else { usize::MAX };
        self.outbox.iter().chain(effects).take(written).filter_map(|effect| match effect {
            Effect::Persist(record) => Some(record),
            // The records after the snapshot were written before.
            Effect::Rewrite(records) => records.first(),
            _ => None,
        })
    }

    /// Completes a sync: the written records are durable now, and the effects that waited for them are moved
    /// to `ready`.
    pub fn complete_sync(&mut self, ready: &mut Vec<Effect<P::Message, P::Record>>) {
        self.disk.sync();
        self.syncing = false;
        ready.append(&mut self.after_sync);
    }
}
