//! How long the steps of a scenario may take.

use super::task::Times;
use crate::spec::scenario::{Line, Scenario, Step};
use std::time::Duration;
use systems::SystemSpec;

/// How long a step may take until a failover is measured.
pub const FIRST_LIMIT: Duration = Duration::from_secs(30);
/// How many failovers a step may take afterwards, and the least time that this gives it.
const FAILOVERS_OF_LIMIT: u32 = 20;
const SHORTEST_LIMIT: Duration = Duration::from_secs(5);
/// How much longer than a node a step waits for a start, so that it can tell why the node was not ready.
const START_MARGIN: Duration = Duration::from_secs(2);
/// How many times the limit of a start each part of `cluster must be whole` gets. A node that is cut off in
/// the middle of an election may first wait for its old leader, and the others then for that node.
const STARTS_OF_WHOLE: u32 = 3;

#[derive(Clone, Copy)]
pub struct Limits {
    /// The least time that the system has taken to replace a leader.
    pub failover: Option<Duration>,
    /// The patience with a system that fails without a fault, while it does. It may only be starting.
    pub patience: Option<Duration>,
    /// The limit of steps that start nodes.
    pub start: Duration,
    /// The time that the longer steps of the scenario add to each limit.
    pub added: Duration,
}

impl Limits {
    pub fn new(scenario: &Scenario, system: &SystemSpec) -> Limits {
        let start_seconds = match system {
            SystemSpec::Defined(definition) => definition.cluster.start_seconds.unwrap_or(0),
            _ => 0,
        };
        let start = Duration::from_secs(start_seconds).max(FIRST_LIMIT);
        Limits { failover: None, patience: None, start, added: scenario.added_time() }
    }

    pub fn of(&self, line: &Line) -> Times {
        let failover = self.failover.unwrap_or_default();
        let within = line.limit.map(|limit| limit.duration(failover));
        // The time of an election says nothing about a start, a command, or what must happen eventually.
        let may_be_slow =
            line.step.is_fault() || matches!(line.step, Step::Command { .. }) || line.is_eventual();
        let demands_whole =
            !line.meaning.is_empty() && line.expectation().is_some_and(|expected| expected.is_required());
        let usual = match self.failover {
            _ if demands_whole => STARTS_OF_WHOLE * self.start + self.added,
            // The measured failover may include a longer step.
            Some(_) if self.added.is_zero() && !may_be_slow => {
                (FAILOVERS_OF_LIMIT * failover).max(SHORTEST_LIMIT)
            }
            _ if line.step.is_fault() => self.start + START_MARGIN + self.added,
            _ => self.start + self.added,
        };
        let limit = within.map_or(usual.max(self.patience.unwrap_or_default()), |within| within + self.added);
        Times { limit, within, lasting: line.lasting.map(|lasting| lasting.duration(failover)) }
    }
}
