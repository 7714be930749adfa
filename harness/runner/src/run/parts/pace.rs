//! Lets the faults of a plan follow the pace of the system: `--nemesis …,paced`.
//!
//! A system that takes longer to elect a leader than faults take to follow each other serves no client, and
//! so shows no anomaly. Here each step waits until the system has recovered from the one before: until it has
//! acknowledged a write that was sent after it.

use crate::run::engine::{Notice, Part, State};
use cluster::HarnessError;
use history::{Event, FaultKind, ProcessId, Time};
use nemesis::Executor;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a step is postponed at a time.
const STEP: Duration = Duration::from_millis(50);

/// How long a repair waits until a recovery under a fault has been measured.
const FIRST_LIMIT: Duration = Duration::from_secs(5);

/// The recovery of a system from the last fault or repair.
#[derive(Debug, Default)]
pub struct Pace {
    /// How long a fault waits at most.
    limit: Duration,
    /// Whether a repair waits for a recovery under its fault. A system without replicas has none.
    holds_repairs: bool,
    /// The time of the last fault or repair, unless the system has recovered from it.
    changed: Option<Time>,
    /// Whether the last change was a fault, and not a repair.
    is_fault: bool,
    /// The clients that have sent a call since the last change whose success would show a recovery.
    callers: BTreeSet<ProcessId>,
    /// Whether clients have made any call.
    has_calls: bool,
    /// Whether clients have made any write. A node without a leader may serve reads, so a read shows a
    /// recovery only in a workload without writes.
    has_writes: bool,
    /// The longest time that the system took to recover while a fault was in force, as by an election.
    longest: Duration,
}

impl Part for Pace {
    fn notice(&mut self, notice: &Notice<'_>, _: &State<'_>) -> Result<(), HarnessError> {
        if let Notice::Recorded { now, event } = notice {
            self.observe(*now, event);
        }
        Ok(())
    }

    fn adjust_plan(&mut self, executor: &mut Executor, now: Time, state: &mut State<'_>) {
        if executor.next_due() <= now {
            self.hold(executor, now, state.is_leaderless());
        }
    }
}

impl Pace {
    /// Creates the pace of a run in which a fault waits at most for `limit`.
    pub fn new(limit: Duration, holds_repairs: bool) -> Pace {
        Pace { limit, holds_repairs, ..Pace::default() }
    }

    /// Follows an event of the run.
    fn observe(&mut self, now: Time, event: &Event) {
        match event {
            Event::Inject(fault) if fault.kind() != FaultKind::Hold => {
                self.changed = Some(now);
                self.is_fault = !fault.is_repair();
                self.callers.clear();
            }
            Event::Invoke { process, call, .. } => {
                self.has_calls = true;
                self.has_writes |= !call.is_read();
                // Only writes count if the workload has any, and otherwise reads.
                if self.changed.is_some() && call.is_read() != self.has_writes {
                    self.callers.insert(*process);
                }
            }
            Event::Complete { process, outcome } if self.callers.remove(process) && outcome.is_ok() => {
                if let Some(changed) = self.changed.take()
                    && self.is_fault
                {
                    self.longest = self.longest.max(now.since(changed));
                }
            }
            _ => {}
        }
    }

    /// Postpones the plan if a step is due and the system has not recovered. Without clients, only a missing
    /// leader shows that.
    fn hold(&self, executor: &mut Executor, now: Time, is_leaderless: bool) {
        // Separate a due fault from the repairs that are due before it, so that it can wait for their effect.
        executor.part_fault_from_repairs(now);

        let Some(step) = executor.next_step().filter(|step| step.at <= now) else { return };
        let Some(changed) = self.changed else { return };

        let waited = now.since(changed);
        // The limit depends on whether the due step is a repair, and whether the last change was a fault.
        let limit = match (step.action.is_repair(), self.is_fault) {
            (true, true) if !self.holds_repairs => Duration::ZERO,
            // The system may not recover at all under this fault. A short recovery was no election.
            (true, true) if self.longest < 2 * STEP => FIRST_LIMIT,
            (true, true) => 2 * self.longest,
            (false, false) => self.limit,
            // Two faults in a row, or two repairs, belong together.
            _ => Duration::ZERO,
        };
        if waited < limit.min(self.limit) && (self.has_calls || is_leaderless) {
            executor.postpone(now.since(step.at) + STEP);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::ClusterView;
    use history::{FaultKind, NodeId, Rng};
    use nemesis::{Due, Plan, Snapshot, Step};

    #[test]
    fn a_fault_waits_for_the_recovery_from_a_repair_that_was_due_with_it() {
        let kill = history::Fault::Kill { nodes: vec![NodeId(1)] };
        let plan = Plan(vec![Step::repair(Time(1), FaultKind::Kill), Step::exact(Time(2), kill)]);
        let mut executor = Executor::new(plan, Time::ZERO, Rng::new(0));
        let mut pace = Pace::new(Duration::from_secs(15), true);

        let mut injected_at = |now: Time| {
            pace.hold(&mut executor, now, true);
            let cluster = ClusterView { nodes: NodeId::all(1), ..ClusterView::default() };
            let view = Snapshot { now, cluster, received: Vec::new() };

            let due = executor.due_actions(&view);
            for action in &due {
                let Due::Inject(fault) = action else { panic!("{action:?}") };
                pace.observe(now, &Event::Inject(Box::new(fault.clone())));
            }
            due.len()
        };
        assert_eq!([1, 2, 14, 17].map(|seconds| injected_at(Time::from_secs(seconds))), [1, 0, 0, 1]);
    }
}
