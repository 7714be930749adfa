//! Sends the calls of a scenario, and collects their outcomes.

use crate::run::engine::{CallRequest, State};
use crate::spec::scenario::{CallTemplate, Scenario, Step};
use history::{Event, NodeId, Outcome, ProcessId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The values that are filled in beside a load begin here, which its own values do not reach.
const FIRST_VALUE_BESIDE_LOAD: i64 = 500_000_000;

/// The number of calls whose lines are remembered for the explanation.
const MAX_WITH_LINES: usize = 10_000;

/// The number of a call among those of its scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallNumber(u64);

pub struct Calls {
    open: BTreeMap<ProcessId, OpenCall>,
    completed: BTreeMap<CallNumber, Completed>,
    sent: u64,
    /// The last value that was filled in. All are larger than those that the scenario names.
    last_value: i64,
    /// Whether each call has a client of its own: beside a load, or while the nodes for clients change.
    has_guests: bool,
    /// The line of each call, by the index of its invocation.
    pub lines: BTreeMap<usize, usize>,
}

struct OpenCall {
    number: CallNumber,
    line: usize,
    /// The index of its invocation in the history.
    invoked: usize,
}

pub struct Completed {
    process: ProcessId,
    pub outcome: Outcome,
    /// The indexes of its invocation and its completion.
    pub events: Vec<usize>,
}

impl Calls {
    pub fn new(scenario: &Scenario) -> Calls {
        let values = scenario.lines.iter().filter_map(|line| match &line.step {
            Step::Call { call, .. } => call.largest_value(),
            _ => None,
        });
        Calls {
            open: BTreeMap::new(),
            completed: BTreeMap::new(),
            sent: 0,
            last_value: values.fold(if scenario.has_load { FIRST_VALUE_BESIDE_LOAD } else { 0 }, i64::max),
            has_guests: scenario.has_load || scenario.changes_members(),
            lines: BTreeMap::new(),
        }
    }

    pub fn are_answered(&self) -> bool {
        self.open.is_empty()
    }

    /// Sends the call of a line to a node, unless no client is free.
    pub fn send(
        &mut self,
        line: usize,
        call: &CallTemplate,
        node: NodeId,
        timeout: Duration,
        state: &mut State<'_>,
    ) -> Option<CallNumber> {
        // A process stays with its node, because guarantees for sessions end at a change of the node.
        let process = match self.has_guests {
            true => state.clients.reserve_guest(call.shape())?,
            false => state.clients.free_at(node).find(|process| !self.open.contains_key(process))?,
        };
        let call = call.fill(&mut self.last_value);
        state.requests.calls.push(CallRequest { process, node, call, timeout });

        self.sent += 1;
        self.open.insert(process, OpenCall { number: CallNumber(self.sent), line, invoked: 0 });
        Some(CallNumber(self.sent))
    }

    /// Follows the event with this index in the history.
    pub fn follow(&mut self, event: &Event, index: usize) {
        match event {
            Event::Invoke { process, .. } if let Some(call) = self.open.get_mut(process) => {
                call.invoked = index;
                if self.lines.len() < MAX_WITH_LINES {
                    self.lines.insert(index, call.line);
                }
            }
            Event::Complete { process, outcome } if let Some(call) = self.open.remove(process) => {
                let completed = Completed {
                    process: *process,
                    outcome: outcome.clone(),
                    events: vec![call.invoked, index],
                };
                self.completed.insert(call.number, completed);
            }
            _ => {}
        }
    }

    /// Returns the outcome of a call once, if it has one.
    pub fn take(&mut self, number: CallNumber, state: &mut State<'_>) -> Option<Completed> {
        let completed = self.completed.remove(&number)?;
        if self.has_guests {
            state.cluster.retire(completed.process);
        }
        Some(completed)
    }
}
