//! Waits for a step of the operation that a scenario has begun, or for its end.
//!
//! A simulator counts the steps. On other targets they cannot be seen, so each [`TICK`] counts as one.

use super::Poll;
use crate::run::engine::State;
use history::steps::{Counting, MAX_STEPS};
use history::{NodeId, Time};
use std::time::Duration;

/// An operation is over when its requests are answered, and the nodes have made no step for this long.
const QUIET: Duration = Duration::from_secs(2);
/// It is over in any case this long after the answers, because some systems never become quiet.
const AFTERMATH: Duration = Duration::from_secs(3);
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
const TICK: Duration = Duration::from_millis(20);
/// The ticks after the answers that still belong to an operation, because other nodes finish later.
const TICKS_AFTER_ANSWERS: u32 = 5;
/// How long after its step a fault is sure to find the nodes still stopped.
const LATEST_NOTICE: Duration = Duration::from_millis(10);

/// An operation whose steps are being counted.
pub struct Operation {
    began: Time,
    stop_at: Option<u32>,
    is_counted: bool,
    /// Whether the step that waits for it has looked at it.
    is_awaited: bool,
    /// The steps of all nodes so far, and when the last one was noticed.
    activity: (u32, Time),
    answered: Option<Time>,
}

/// How the wait has ended.
pub enum Reached {
    /// The node that has stopped at the step and what it was about to do, if that can be seen.
    Step(Option<(NodeId, String)>),
    /// The operation is over, after so many steps.
    End(u32),
}

impl Operation {
    /// Begins to count the steps of these nodes, or of all if there are none.
    pub fn begin(of: Vec<NodeId>, stop_at: Option<u32>, now: Time, state: &mut State<'_>) -> Operation {
        let is_counted = state.cluster.count_steps(Counting::Steps { of, stop_at });
        Operation { began: now, stop_at, is_counted, is_awaited: false, activity: (0, now), answered: None }
    }

    /// Returns whether ticks stand for its steps.
    pub fn has_ticks(&self) -> bool {
        !self.is_counted
    }

    /// Looks at the operation. `is_answered` is whether nothing that has begun it is still open, and `limit`
    /// how long it may take.
    pub fn poll(
        &mut self,
        is_answered: bool,
        limit: Duration,
        now: Time,
        state: &mut State<'_>,
    ) -> Result<Reached, Poll> {
        let is_late = now >= self.began + limit;
        if !self.is_counted {
            let due = self.stop_at.map_or(Time::NEVER, |step| self.began + TICK * step - TICK / 2);
            let ticks = now.since(self.began).div_duration_f64(TICK) as u32 + TICKS_AFTER_ANSWERS;
            return match now >= due {
                _ if is_answered || is_late => Ok(Reached::End(ticks.min(MAX_STEPS))),
                true => Ok(Reached::Step(None)),
                false => Err(Poll::Waiting(due.min(now + LOOK_INTERVAL), "")),
            };
        }

        let counted = state.cluster.counted_steps();
        let is_first_look = !std::mem::replace(&mut self.is_awaited, true);
        if counted.stopped.is_some() && is_first_look && now > self.began + LATEST_NOTICE {
            return Err(Poll::Stuck(
                "that step came during the line before; end that line with `&`".to_owned(),
            ));
        }
        if counted.stopped.is_some() {
            return Ok(Reached::Step(counted.stopped));
        }
        if counted.of_all > self.activity.0 {
            self.activity = (counted.of_all, now);
        }
        let is_quiet = now >= self.activity.1 + QUIET || counted.steps == MAX_STEPS;
        if is_answered && (now >= *self.answered.get_or_insert(now) + AFTERMATH || is_quiet) || is_late {
            state.cluster.count_steps(Counting::Off);
            return Ok(Reached::End(counted.steps));
        }
        Err(Poll::Waiting(now + LOOK_INTERVAL, ""))
    }
}
