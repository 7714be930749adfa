//! Decides whether a system is stuck.
//!
//! During a run, a [`Watch`] feeds the monitor of progress (`checkers::progress`), and `run/parts/service.rs`
//! lets faults wait while that has suspects. After the history has ended, an [`Inquiry`] makes calls that no
//! history records, until each class of calls has worked or the patience is over. Its [`Finding`] becomes a
//! report, which the run stores.

mod exits;
mod inquiry;
pub(super) mod logs;
mod machine;
mod probes;
mod report;
#[cfg(test)]
mod tests;

pub use exits::late_exits;
pub use inquiry::Inquiry;
pub use probes::{FreshValues, first_write, is_simple_write};
pub use report::{is_logged_late, is_only_stuck, retried_line, without_retries};

use checkers::progress::{Answer, Class, Monitor, Suspect};
use checkers::{Budget, Checker, Report, UnexpectedExits};
use cluster::Cluster;
use history::{Call, Event, History, NodeId, Outcome, ProcessId, Time};
use std::time::Duration;

/// The name of the report. Only runs that have not shown their progress have it.
pub const NAME: &str = "the system recovers";
/// How long a system may fail in the simulator and on other targets, unless its nodes may take longer to
/// start.
pub const VIRTUAL_PATIENCE: Duration = Duration::from_secs(300);
pub const REAL_PATIENCE: Duration = Duration::from_secs(60);

const SHORTEST_PAUSE: Duration = Duration::from_millis(50);

/// How the progress of one run is checked.
#[derive(Debug, Clone)]
pub struct Terms {
    /// How long a system may fail without a fault.
    pub patience: Duration,
    /// The timeout of the workload's calls.
    pub timeout: Duration,
    /// Whether time is virtual, and so does not depend on the load of the machine.
    pub is_simulated: bool,
    /// Whether the nodes run on this machine.
    pub is_local: bool,
    /// Whether the faults are repaired at the end.
    pub is_healed: bool,
    /// Whether no later check compares the data with the history.
    pub may_write: bool,
    /// The names of the custom operations that only read. Their arguments can be used again.
    pub custom_reads: Vec<String>,
}

impl Terms {
    /// Returns the pause between two rounds of probes, after waiting for this long. It grows, so that a long
    /// wait costs little.
    pub fn pause(&self, waited: Duration) -> Duration {
        (waited / 4).min(self.patience / 30).max(SHORTEST_PAUSE)
    }

    /// Returns the timeout of a probe. It grows, so that a system that is only slow gets to answer.
    pub fn timeout_of_probe(&self, waited: Duration) -> Duration {
        waited.min(self.patience / 15).max(self.timeout)
    }

    /// Returns the least time for which a subject is probed before it counts as stalled, however long it had
    /// failed before.
    pub fn least_wait(&self) -> Duration {
        self.patience / 4
    }

    /// Returns whether an [`Inquiry`] can decide whether a class works. It has no new arguments for a custom
    /// operation, and a system may reject the old ones in any way.
    pub fn can_decide(&self, class: &Class) -> bool {
        self.is_healed && !class.is_custom() && (self.may_write || class.only_reads())
    }

    fn is_custom_read(&self, class: &Class) -> bool {
        matches!(class, Class::Custom(name) if self.custom_reads.contains(name))
    }

    /// Returns whether the last failure of a suspect cannot be the rejection of a repeated custom operation.
    fn is_telling(&self, suspect: &Suspect) -> bool {
        let class = &suspect.subject.class;
        let last = &suspect.last_failure;
        !class.is_custom()
            || last.answer == Answer::Silent
            || self.is_custom_read(class) && last.is_unavailable()
    }
}

/// What a run has seen of the progress of its system.
#[derive(Debug)]
pub struct Watch {
    pub terms: Terms,
    pub monitor: Monitor,
    /// The suspect for which the main phase has waited in vain.
    pub overdue: Option<Overdue>,
    values: FreshValues,
    last_process: ProcessId,
    /// The faults and the exits so far, including the exits during the inquiry.
    faults: History,
}

/// A suspect that has outlasted the patience.
#[derive(Debug)]
pub struct Overdue {
    pub suspect: Suspect,
    /// Whether it has then failed on each node.
    pub has_stalled: bool,
}

impl Watch {
    pub fn new(terms: Terms, monitor: Monitor) -> Watch {
        Watch {
            terms,
            monitor,
            overdue: None,
            values: FreshValues::above(0),
            last_process: ProcessId(0),
            faults: History::new(),
        }
    }

    /// Follows the next event of the history.
    pub fn observe(&mut self, now: Time, event: &Event) {
        if let Event::Invoke { process, call, .. } = event {
            self.last_process = self.last_process.max(*process);
            self.values.avoid(call);
        }
        self.note_fault(now, event);
        self.monitor.observe(now, event);
    }

    fn note_fault(&mut self, now: Time, event: &Event) {
        if matches!(event, Event::Inject(_) | Event::Injected { .. } | Event::Died { .. }) {
            // Only a time that goes back would be refused, and the real history reports that.
            let _refused = self.faults.push(now, event.clone());
        }
    }

    /// Returns the last change of members that has not completed, unless a later request has completed it.
    fn unfinished_change(&self) -> Option<history::Fault> {
        let mut completed = Vec::new();
        for entry in self.faults.entries().iter().rev() {
            match &entry.event {
                Event::Injected { fault, .. } if fault.kind() != history::FaultKind::Members => {}
                Event::Injected { fault, result } if matches!(**result, history::Injection::Doubtful(_)) => {
                    if !completed.contains(&fault) {
                        return Some((**fault).clone());
                    }
                }
                Event::Injected { fault, .. } => completed.push(fault),
                _ => {}
            }
        }
        None
    }

    /// Returns the report on the exits so far. It is valid if faults explain all of them.
    fn exits(&self) -> Report {
        UnexpectedExits.check(&self.faults, &Budget::default())
    }

    /// Returns whether a node has exited and is still down, which may explain each call that fails.
    pub fn has_lost_node(&self, cluster: &dyn Cluster) -> bool {
        if !self.monitor.has_exit() {
            return false;
        }
        let view = cluster.view();
        view.nodes.iter().any(|node| self.monitor.is_excused(*node) && !view.serving.contains(node))
    }
}

/// One way in which a system does not work, or may not work.
#[derive(Debug)]
enum Stall {
    NotReady(NodeId),
    Failing(Suspect),
    /// The write was acknowledged, but the read through this node has this outcome.
    Unread {
        write: Call,
        read: Call,
        node: NodeId,
        outcome: Outcome,
    },
    /// The node reports the failures with these patterns again and again.
    Retrying(NodeId, Vec<String>),
    /// The change of members does not complete, for this reason.
    Unfinished(Box<history::Fault>, String),
    /// The nodes have violated an invariant during the inquiry.
    Violated(history::InvariantViolation),
    /// The inquiry has shown neither a stall nor that the system works, for this reason.
    Unshown(String),
}

/// A stall, as the result of an [`Inquiry`].
#[derive(Debug)]
pub struct Finding {
    stall: Stall,
    /// The nodes that do not work.
    nodes: Vec<NodeId>,
    /// How long no fault had been in force.
    calm: Duration,
    /// Why the stall may be no bug of the system.
    doubt: Option<String>,
    /// How a node has exited during the inquiry.
    exit: Option<String>,
    /// What is left open if endless retries turn out to be usual.
    rest: Option<Box<Finding>>,
}
