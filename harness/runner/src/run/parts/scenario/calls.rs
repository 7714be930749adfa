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
    /// Whether an optional call that changes data has not come about. Later expectations may rest on it, so
    /// they no longer count.
    has_lost_premise: bool,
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
    pub last_attempt: Option<Remark>,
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
        Calls { open: BTreeMap::new(), last_value: values.fold(0, i64::max), has_lost_premise: false }
    }

    pub fn are_answered(&self, state: &State<'_>) -> bool {
        self.open.is_empty() && state.requests.calls.is_empty()
    }

    pub fn has_open_expectations(&self) -> bool {
        self.open.values().any(|call| call.line.expectation().is_some())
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
            if progress.last_attempt.is_some() {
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
            let timeout = timeout.map_or(usual + line.patience, |limit| {
                (limit + line.patience).saturating_sub(now.since(began)).max(RETRY_PAUSE)
            });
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
                    self.complete(&call, outcome, index, progress, course);
                }
            }
            _ => {}
        }
    }

    fn complete(
        &mut self,
        call: &OpenCall<'_>,
        outcome: &Outcome,
        index: usize,
        progress: &mut CallProgress,
        course: &mut Course,
    ) {
        let line = call.line;
        let remark = Remark {
            line: line.number,
            step: line.text.clone(),
            what: format!("the outcome at {} was `{outcome}`", call.node),
            events: vec![call.invoked, index],
        };
        match line.expectation().map(|expectation| (expectation, expectation.is_met_by(outcome))) {
            None | Some((_, Some(true))) => {}
            Some((expectation, Some(false))) if expectation.is_required && !self.has_lost_premise => {
                course.violated.push(remark);
            }
            Some((expectation, _)) if call.may_retry(expectation, outcome) => {
                progress.is_open = false;
                progress.retry_at = None;
                progress.last_attempt = Some(remark);
                return;
            }
            Some(_) => {
                if !self.give_up(line, remark, course) {
                    return;
                }
            }
        }
        if !line.in_background {
            progress.next_call();
        }
    }

    /// Notes that the last `attempt` of a call has missed its expectation. Returns whether the scenario goes
    /// on.
    pub fn give_up(&mut self, line: &Line, attempt: Remark, course: &mut Course) -> bool {
        if line.is_optional || self.has_lost_premise {
            self.has_lost_premise |= matches!(&line.step, Step::Call { call, .. } if !call.shape().is_read());
        } else if line.demands_result() {
            course.violated.push(attempt);
        } else {
            course.stuck.get_or_insert(attempt);
            return false;
        }
        true
    }
}

impl OpenCall<'_> {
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
