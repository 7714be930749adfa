//! The interface of generators, which decide when a workload makes which call.

use history::{Call, Event, NodeId, ProcessId, Time};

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
}

/// What a generator wants to do next: make a call, wait, or end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GeneratorStep {
    /// Make this call now.
    Call {
        /// The client that makes the call; it must have no open call.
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
