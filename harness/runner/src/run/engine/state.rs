//! The state of a run, which the engine shares with its parts.
//!
//! The engine is the main loop of a run. A part (`Part`) is a plug-in that the loop calls, for example to log
//! waits or to adjust the fault plan. Calls and faults are first recorded in the journal, and wait in the
//! outbox until they are passed to the cluster.

use super::clients::Clients;
use super::config::RunConfig;
use super::faults::Faults;
use super::journal::Journal;
use cluster::Cluster;
use history::{Call, Fault, NodeId, ProcessId, StepNote, Time};
use nemesis::Executor;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The longest wait between two checks of the stop flag.
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The cluster, and what the run has done to it so far.
pub struct State<'r> {
    pub cluster: &'r mut dyn Cluster,
    pub config: RunConfig,
    pub clients: Clients,
    pub faults: Faults,
    pub journal: Journal<'r>,
    /// The calls and faults that are recorded, and not yet passed to the cluster.
    pub outbox: Vec<Action>,
    pub requests: Requests,
    pub service: Service,
    /// Becomes true when the user interrupts the run.
    pub stop: &'r AtomicBool,
    /// Whether a simulated protocol has violated one of its invariants.
    pub is_violated: bool,
    /// Whether nodes report which of them is the leader.
    has_leader: bool,
}

/// What parts request for the current iteration of the loop.
pub struct Requests {
    /// Calls that are sent before those of the workload.
    pub calls: Vec<CallRequest>,
    /// What a scenario has done or seen, for the history. It is recorded before the due faults and calls.
    pub notes: Vec<StepNote>,
    /// When the next iteration must begin at the latest.
    pub wake_up: Time,
    /// Whether the workload makes no calls in the main phase until this changes.
    pub is_load_stopped: bool,
    /// How many calls the workload may make until a part allows more; `None` for any number.
    pub allowed_calls: Option<u32>,
}

/// How the run waits until its system serves. `parts/service.rs` decides that.
#[derive(Default)]
pub struct Service {
    /// How long a system may fail without a fault.
    pub patience: Duration,
    /// Whether a fault of the scenario would have to wait.
    pub is_suspected: bool,
    /// Is set by the scenario if its next step is such a fault.
    pub has_due_fault: bool,
    /// Whether the plan is waiting.
    pub is_awaited: bool,
    /// How many calls the workload may still make, if the wait has slowed it down.
    pub calls_left: Option<u32>,
    /// The time of a wait that is still to be added to the main phase.
    pub delay: Duration,
    /// Whether the system has stalled, so that the final reads need not wait for it again.
    pub has_given_up: bool,
}

/// A call to send for a client process that has no call in progress.
pub struct CallRequest {
    pub process: ProcessId,
    pub node: NodeId,
    pub call: Call,
    pub timeout: Duration,
}

/// A call or a fault that is executed once its record has been written.
pub enum Action {
    Call(CallRequest),
    Fault(Fault),
}

impl<'r> State<'r> {
    /// Creates the state of a run on a cluster that has started.
    pub fn new(
        cluster: &'r mut dyn Cluster,
        config: RunConfig,
        clients: Clients,
        journal: Journal<'r>,
        stop: &'r AtomicBool,
    ) -> State<'r> {
        State {
            has_leader: cluster.facts().has_leader,
            cluster,
            config,
            clients,
            faults: Faults::default(),
            journal,
            outbox: Vec::new(),
            requests: Requests {
                calls: Vec::new(),
                notes: Vec::new(),
                wake_up: Time::NEVER,
                is_load_stopped: false,
                allowed_calls: None,
            },
            service: Service::default(),
            stop,
            is_violated: false,
        }
    }

    pub fn now(&self) -> Time {
        self.cluster.now()
    }

    /// Returns the current time as plans count it: from the beginning of the main phase.
    pub fn plan_time(&self, executor: &Executor) -> Time {
        Time::ZERO + self.now().since(executor.start_time())
    }

    /// Returns whether the workload may make another call.
    pub fn may_call(&self) -> bool {
        !self.clients.free.is_empty()
            && self.service.calls_left != Some(0)
            && self.requests.allowed_calls != Some(0)
    }

    pub fn is_interrupted(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Returns whether the system elects a leader, and currently has none.
    pub fn is_leaderless(&self) -> bool {
        self.has_leader && self.cluster.primaries().is_empty()
    }
}
