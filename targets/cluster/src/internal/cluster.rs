//! The interface between the engine of a run and Tribunal's own clusters.
//!
//! The *released* trait [`crate::Cluster`] is public API. The trait here extends it with what only the
//! built-in clusters provide, such as newer kinds of faults, and evidence as data.

use super::NamedFaults;
use crate::{ClusterEvent, HarnessError};
use history::internal::{Fact, Fault, FaultResult, ServiceTraffic};
use history::{Injection, InvariantViolation, NodeId, Outcome, ProcessId, Time};

/// A cluster that takes and reports faults in their internal form. [`Released`](super::Released) adapts a
/// cluster that has only the released methods.
pub trait Cluster: crate::Cluster {
    /// Like [`inject`](crate::Cluster::inject).
    ///
    /// # Errors
    /// If the harness itself fails.
    fn begin_fault(&mut self, fault: Fault) -> Result<(), HarnessError>;

    /// Like [`next`](crate::Cluster::next), with the evidence of faults as data.
    ///
    /// # Errors
    /// If the harness itself fails.
    fn next_reported(&mut self, until: Time) -> Result<Option<Reported>, HarnessError>;

    /// Returns the support for the kinds of faults that [`Abilities`](crate::Abilities) cannot name. Those
    /// that are missing are not supported.
    fn named_faults(&self) -> NamedFaults {
        Vec::new()
    }

    /// Begins or ends a time in which a change of the leader must be noticed at once. Returns how long it
    /// takes until [`primaries`](crate::Cluster::primaries) is up to date.
    fn watch_leaders(&self, _closely: bool) -> std::time::Duration {
        std::time::Duration::ZERO
    }

    /// Returns where the nodes are, if the name of the target does not say that.
    fn place(&self) -> Option<String> {
        None
    }

    /// Returns the details of the deployment if an orchestrator, such as Kubernetes, runs the nodes.
    fn orchestration(&self) -> Option<Orchestration> {
        None
    }

    /// Returns how the relay between the clients and the nodes has failed during the run, if it has. The
    /// system is not to blame for that.
    fn relay_failure(&self) -> Option<String> {
        None
    }

    /// Returns whether a fault or a repair was requested that is not in force yet. Its result may come much
    /// later than that.
    fn has_pending_faults(&self) -> bool {
        false
    }

    /// Returns what the connections of nodes and clients have carried so far, if that can be observed.
    fn traffic(&self) -> Vec<ServiceTraffic> {
        Vec::new()
    }

    /// Returns the longest time so far for which a replicated participant has held the locks of a
    /// transaction, if that can be observed. Other participants report it in the history.
    fn longest_time_in_doubt(&self) -> Option<std::time::Duration> {
        None
    }
}

/// The internal form of a [`ClusterEvent`].
#[derive(Debug)]
pub enum Reported {
    Completed {
        process: ProcessId,
        outcome: Outcome,
    },
    Injected {
        fault: Fault,
        result: Injection,
        /// The evidence as data, if the fault or the repair has taken effect.
        facts: Vec<Fact>,
    },
    Exited {
        node: NodeId,
        how: String,
    },
    Violated(InvariantViolation),
}

impl Reported {
    /// Reports the result of a fault or a repair.
    pub fn injected(fault: impl Into<Fault>, mut result: FaultResult) -> Reported {
        let facts = match &mut result {
            FaultResult::Installed(evidence) => std::mem::take(&mut evidence.facts),
            FaultResult::Skipped(_) | FaultResult::Doubtful(_) => Vec::new(),
        };
        Reported::Injected { fault: fault.into(), result: result.into(), facts }
    }
}

impl From<ClusterEvent> for Reported {
    fn from(event: ClusterEvent) -> Reported {
        match event {
            ClusterEvent::Completed { process, outcome } => Reported::Completed { process, outcome },
            ClusterEvent::Injected { fault, result } => {
                Reported::Injected { fault: fault.into(), result, facts: Vec::new() }
            }
            ClusterEvent::Exited { node, how } => Reported::Exited { node, how },
            ClusterEvent::Violated(violation) => Reported::Violated(violation),
        }
    }
}

impl From<Reported> for ClusterEvent {
    fn from(reported: Reported) -> ClusterEvent {
        match reported {
            Reported::Completed { process, outcome } => ClusterEvent::Completed { process, outcome },
            Reported::Injected { fault, result, .. } => {
                ClusterEvent::Injected { fault: fault.into(), result }
            }
            Reported::Exited { node, how } => ClusterEvent::Exited { node, how },
            Reported::Violated(violation) => ClusterEvent::Violated(violation),
        }
    }
}

/// What commands of the user need to know about nodes that an orchestrator runs.
#[derive(Debug, Clone, Default)]
pub struct Orchestration {
    /// The environment variables with the namespace and the addresses of Services.
    pub environment: Vec<(String, String)>,
    /// When a pod or a Service has last sent data to this machine.
    pub last_answer: std::sync::Arc<std::sync::Mutex<Option<std::time::Instant>>>,
}
