//! Reports acknowledged writes to the plan, for the faults that wait for one: `kill@acknowledged`.

use crate::run::engine::{Notice, Overtime, POLL_INTERVAL, Part, State};
use checkers::own_model::{Answer, Outline, Request};
use cluster::HarnessError;
use history::{Call, Event, NodeId, Outcome, ProcessId, Time};
use nemesis::Executor;
use std::collections::BTreeMap;

/// How many times `RunConfig::heal` the last writes of an API may take, with the recovery before them.
const SLOWEST_LAST_WRITES: u32 = 4;

/// The calls whose success counts as an acknowledgement.
pub enum Writes {
    /// All calls but reads. The list has the names of the custom operations that are reads.
    Calls(Vec<String>),
    /// The writes of a workload for any API.
    Requests,
    /// Only the call by which such a workload announces its last writes.
    LastOfApi,
}

/// Follows the writes of a run.
pub struct Acknowledgements {
    writes: Writes,
    /// The node of each open write.
    open: BTreeMap<ProcessId, NodeId>,
    /// The first node that has acknowledged a write since the plan was last informed.
    acknowledged_by: Option<NodeId>,
    /// Until when the main phase waits for the last writes of an API.
    limit: Option<Time>,
}

impl Acknowledgements {
    pub fn new(writes: Writes) -> Acknowledgements {
        Acknowledgements { writes, open: BTreeMap::new(), acknowledged_by: None, limit: None }
    }

    fn is_write(&self, call: &Call) -> bool {
        match &self.writes {
            Writes::Calls(reads) => {
                !call.is_read() && call.as_own().is_none_or(|custom| !reads.contains(&custom.name))
            }
            Writes::Requests => Request::of(call).is_some_and(|request| request.is_write()),
            Writes::LastOfApi => Outline::of(call).is_some_and(|outline| outline.last_spaces.is_some()),
        }
    }

    fn is_success(&self, outcome: &Outcome) -> bool {
        match self.writes {
            Writes::Calls(_) => outcome.is_ok(),
            Writes::Requests => Answer::of(outcome).is_some_and(|answer| answer.is_success()),
            // The announcement reaches no node, so its outcome says nothing.
            Writes::LastOfApi => true,
        }
    }
}

impl Part for Acknowledgements {
    fn notice(&mut self, notice: &Notice<'_>, _: &State<'_>) -> Result<(), HarnessError> {
        let Notice::Recorded { event, .. } = notice else { return Ok(()) };
        match event {
            Event::Invoke { process, node, call } if self.is_write(call) => {
                self.open.insert(*process, *node);
            }
            Event::Complete { process, outcome } => {
                if let Some(node) = self.open.remove(process)
                    && self.is_success(outcome)
                {
                    self.acknowledged_by.get_or_insert(node);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn adjust_plan(&mut self, executor: &mut Executor, _: Time, _: &mut State<'_>) {
        if let Some(node) = self.acknowledged_by.take() {
            executor.acknowledge(node);
        }
    }

    /// The last writes of an API, and the faults before them, come after the time limit.
    fn overtime(
        &mut self,
        executor: &mut Executor,
        goes_on: bool,
        state: &mut State<'_>,
    ) -> Result<Overtime, HarnessError> {
        if !goes_on || !matches!(self.writes, Writes::LastOfApi) {
            return Ok(Overtime::Over);
        }
        let now = state.now();
        let has_steps = executor.next_step().is_some();
        if has_steps
            || executor.is_waiting()
                && now < *self.limit.get_or_insert(now + state.config.heal * SLOWEST_LAST_WRITES)
        {
            return Ok(Overtime::Until(now + POLL_INTERVAL));
        }
        Ok(Overtime::Over)
    }
}
