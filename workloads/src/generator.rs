//! The interface of generators, which decide when a workload makes which call.

use history::{Call, Event, NodeId, ProcessId, Time};
use std::collections::BTreeMap;

/// Decides which client of a workload makes which call, and when. It does no input or output, so unit tests
/// can run it in virtual time without a cluster.
pub trait Generator: Send {
    /// Returns what to do next: make a call, wait, or end. The harness makes every returned call, and asks
    /// for the next step after every event and after every wait.
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep;

    /// Receives an event of the run, on which later calls may depend. Every generator receives every call and
    /// completion, including those of other generators.
    fn observe(&mut self, event: &Event) {
        let _ = event;
    }

    /// Makes this many of a thousand calls reads, if the generator is one that allows this.
    fn set_share_of_reads(&mut self, _permille: u16) {}

    /// Learns that the faults wait for the system, and that they and the end of the main phase come this much
    /// later. It is called again and again while they wait.
    fn postpone(&mut self, _by: std::time::Duration) {}
}

/// The state of the run from which a generator decides its next step.
#[derive(Debug, Clone, Copy)]
pub struct Context<'c> {
    /// The current time, counted from the beginning of the run.
    pub now: Time,
    /// The processes without an open call. Never empty.
    pub free: &'c [ProcessId],
    /// The number of workers: clients that make calls concurrently. After an unknown outcome a worker
    /// continues as a new process. The worker of a process is the number of the process modulo `workers`.
    pub workers: u32,
    /// The members of the cluster, as far as they are known.
    pub nodes: &'c [NodeId],
    /// In the final phase, the node that each worker usually calls, by the number of the worker. It is empty
    /// in the main phase, and if clients follow the leader.
    pub homes: &'c [NodeId],
}

impl Context<'_> {
    /// Returns the node that a process usually calls, if that is known.
    pub(crate) fn home_of(&self, process: ProcessId) -> Option<NodeId> {
        self.homes.get((process.0 % self.workers) as usize).copied()
    }
}

/// The workers that have last called another node than their usual one.
#[derive(Default)]
pub(crate) struct Visits(BTreeMap<u32, NodeId>);

impl Visits {
    /// Returns the process that makes the next call of a free process, to `node` or else to its usual node.
    /// Guarantees for sessions end at a change of the node, so the worker then continues as a new process.
    pub fn caller(&mut self, free: ProcessId, node: Option<NodeId>, context: &Context<'_>) -> ProcessId {
        let worker = free.0 % context.workers;
        let visited = node.filter(|node| context.home_of(free) != Some(*node));
        let earlier = match visited {
            Some(node) => self.0.insert(worker, node),
            None => self.0.remove(&worker),
        };
        if earlier == visited { free } else { ProcessId(free.0 + context.workers) }
    }
}

/// What a generator wants to do next: make a call, wait, or end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GeneratorStep {
    /// Make this call now.
    Call {
        /// The client that makes the call. It is a free process, or the next process of the worker of one.
        process: ProcessId,
        /// What the client requests, with all arguments.
        call: Call,
        /// The node that receives the call; `None` for the one that the process usually contacts.
        node: Option<NodeId>,
    },
    /// Make no call now. [`Generator::next`] is called again at this time, or earlier if an event happens.
    Wait(Time),
    /// Make no more calls. Open calls may still complete.
    Done,
}
