//! Sends the calls of a scenario, and compares their outcomes with its expectations.

use super::names::Names;
use super::{LOOK_INTERVAL, Poll};
use crate::check::scenario::{Course, Remark};
use crate::run::engine::{CallRequest, State};
use crate::spec::scenario::{Expectation, Line, Scenario, Step, Target};
use history::{Event, NodeId, Outcome, ProcessId, Time};
use std::collections::BTreeMap;
use std::time::Duration;

/// The timeout of a call in the background, which is meant to outlast the following steps.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest pause before a call is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub struct Calls<'r> {
    open: BTreeMap<ProcessId, OpenCall<'r>>,
    /// The last value that was filled in. All are larger than those that the scenario names.
    last_value: i64,
}

struct OpenCall<'r> {
    line: &'r Line,
    node: NodeId,
    /// The index of its invocation in the history.
    invoked: usize,
}

/// How far the calls of the current step are.
#[derive(Default)]
pub struct CallProgress {
    /// The number of calls that are done, or in the background.
    done: usize,
    /// Whether the present call was sent, and has no outcome yet.
    pub is_open: bool,
    /// When the first attempt of the present call was due.
    pub began: Option<Time>,
    /// How its last attempt has missed the expectation.
    pub obstacle: Option<String>,
    /// When the next attempt is due; `None` until the pause before it has begun.
    retry_at: Option<Time>,
}

impl CallProgress {
    fn next_call(&mut self) {
        *self = CallProgress { done: self.done + 1, ..CallProgress::default() };
    }
}

impl<'r> Calls<'r> {
    pub fn new(scenario: &Scenario) -> Calls<'r> {
        let values = scenario.lines.iter().filter_map(|line| match &line.step {
            Step::Call { call, .. } => call.largest_value(),
            _ => None,
        });
        Calls { open: BTreeMap::new(), last_value: values.fold(0, i64::max) }
    }

    pub fn are_answered(&self, state: &State<'_>) -> bool {
        self.open.is_empty() && state.requests.calls.is_empty()
    }

    pub fn has_open_expectations(&self) -> bool {
        self.open.values().any(|call| expectation_of(call.line).is_some())
    }

    /// Sends the next calls of a step. `timeout` is the limit that its line gives.
    pub fn poll(
        &mut self,
        line: &'r Line,
        timeout: Option<Duration>,
        progress: &mut CallProgress,
        names: &mut Names<'_>,
        now: Time,
        state: &mut State<'_>,
    ) -> Poll {
        let Step::Call { to, call, times, .. } = &line.step else { return Poll::Done };
        let nodes = match to {
            Target::Leader { of, except } => names.resolve_except(of, except, state),
            Target::Nodes(words) => names.resolve(words, state),
        };
        let receivers = if matches!(to, Target::Leader { .. }) { 1 } else { nodes.len() };

        while progress.done < receivers * *times as usize {
            if progress.is_open {
                return Poll::Waiting(Time::NEVER, "the call had no outcome");
            }
            let began = *progress.began.get_or_insert(now);
            if progress.obstacle.is_some() {
                // The pauses grow, so that a call that never succeeds does not fill the history.
                let pause = RETRY_PAUSE.max(now.since(began) / 10);
                let retry_at = *progress.retry_at.get_or_insert(now + pause);
                if now < retry_at {
                    return Poll::Waiting(retry_at, "");
                }
            }

            let node = match to {
                Target::Leader { .. } => names.leader_among(&nodes, now, state),
                Target::Nodes(_) => Some(nodes[progress.done % receivers]),
            };
            let Some(node) = node else { return Poll::Waiting(now + LOOK_INTERVAL, "there was no leader") };
            if !state.clients.nodes.contains(&node) {
                return Poll::Stuck(format!("{node} serves no clients"));
            }
            // A process stays with its node, because guarantees for sessions end at a change of the node.
            let Some(process) = state.clients.free_at(node).find(|process| !self.open.contains_key(process))
            else {
                return Poll::Waiting(Time::NEVER, "no client of the node was free (raise --concurrency)");
            };

            let usual = if line.in_background { BACKGROUND_TIMEOUT } else { state.config.timeout };
            let timeout =
                timeout.map_or(usual, |limit| limit.saturating_sub(now.since(began)).max(RETRY_PAUSE));
            let call = call.fill(&mut self.last_value);
            state.requests.calls.push(CallRequest { process, node, call, timeout });
            self.open.insert(process, OpenCall { line, node, invoked: 0 });
            if line.in_background {
                progress.next_call();
            } else {
                progress.is_open = true;
            }
        }
        Poll::Done
    }

    /// Follows the event with this index in the history.
    pub fn follow(&mut self, event: &Event, index: usize, progress: &mut CallProgress, course: &mut Course) {
        match event {
            Event::Invoke { process, .. } => {
                if let Some(call) = self.open.get_mut(process) {
                    call.invoked = index;
                }
            }
            Event::Complete { process, outcome } => {
                if let Some(call) = self.open.remove(process) {
                    call.complete(outcome, index, progress, course);
                }
            }
            _ => {}
        }
    }
}

fn expectation_of(line: &Line) -> Option<&Expectation> {
    match &line.step {
        Step::Call { expectation, .. } => expectation.as_ref(),
        _ => None,
    }
}

impl OpenCall<'_> {
    fn complete(&self, outcome: &Outcome, index: usize, progress: &mut CallProgress, course: &mut Course) {
        let remark = Remark {
            line: self.line.number,
            step: self.line.text.clone(),
            what: format!("the outcome at {} was `{outcome}`", self.node),
            events: vec![self.invoked, index],
        };
        match expectation_of(self.line).map(|expectation| (expectation, expectation.is_met_by(outcome))) {
            None | Some((_, Some(true))) => {}
            Some((expectation, Some(false))) if expectation.is_required => course.violated.push(remark),
            Some((expectation, _)) if self.may_retry(expectation, outcome) => {
                progress.is_open = false;
                progress.retry_at = None;
                progress.obstacle = Some(format!("{}, and no attempt did better", remark.what));
                return;
            }
            Some(_) => {
                course.stuck.get_or_insert(remark);
                return;
            }
        }
        if !self.line.in_background {
            progress.next_call();
        }
    }

    /// Returns whether the call may be made again, because a later attempt can meet the expectation and does
    /// no harm.
    fn may_retry(&self, expectation: &Expectation, outcome: &Outcome) -> bool {
        let Step::Call { call, .. } = &self.line.step else { return false };
        let is_harmless = match outcome {
            Outcome::Fail(_) => true,
            Outcome::Unknown(_) => call.is_repeatable(),
            Outcome::Ok(_) => call.shape().is_read(),
        };
        !self.line.in_background && expectation.needs_success() && is_harmless
    }
}
