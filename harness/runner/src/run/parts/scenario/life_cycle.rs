//! Takes the steps that concern the life of a cluster: rounds, waits for the steps of an operation, and
//! changes of members that must complete.

use super::attempts::note;
use super::operation::{Operation, Reached};
use super::rounds::Rounds;
use super::{Poll, ScenarioSteps};
use crate::check::scenario::Remark;
use crate::report::count::counted;
use crate::run::engine::State;
use crate::spec::scenario::{
    ALL, Each, JOIN_NEVER_COMPLETES, Line, QUORUM, REMOVAL_NEVER_COMPLETES, Step, StepWait, Until, Wait,
};
use cluster::MembershipController;
use history::steps::Counting;
use history::{NodeId, Time};
use std::time::Duration;

impl ScenarioSteps<'_> {
    pub(super) fn begin_round(&mut self, each: Each, state: &State<'_>) {
        if self.rounds.last().is_none_or(|rounds| rounds.first != self.index) {
            self.rounds.push(Rounds::new(each, self.index));
        }
        let Some(rounds) = self.rounds.last_mut() else { return };
        rounds.number += 1;
        if each == Each::Quorum {
            self.tasks.attempts.names.set(QUORUM, rounds.quorum(&state.cluster.nodes()));
        }
    }

    /// Ends a round. Returns the index of the step that begins the next one, if there is one.
    pub(super) fn end_round(&mut self) -> Result<Option<usize>, String> {
        let is_violated = !self.course.violated.is_empty();
        match self.rounds.pop_if(|rounds| rounds.is_last || is_violated) {
            Some(ended) if ended.has_found_step == Some(false) && !is_violated => {
                Err("the operation had that step in no round".to_owned())
            }
            Some(_) => Ok(None),
            None => Ok(self.rounds.last().map(|rounds| rounds.first)),
        }
    }

    /// Lets the cluster learn what idle nodes send, in the second half of a wait. Returns when to ask again.
    pub(super) fn learn_routine(
        &mut self,
        began: Time,
        ends: Time,
        now: Time,
        state: &mut State<'_>,
    ) -> Time {
        let middle = began + ends.since(began) / 2;
        if !self.counts_steps || now < middle {
            return if self.counts_steps { middle } else { ends };
        }
        if now >= ends {
            state.cluster.count_steps(Counting::Off);
        } else if !std::mem::replace(&mut self.current.is_learning, true) {
            state.cluster.count_steps(Counting::Routine);
        }
        ends
    }

    /// Begins to count if the next step waits for the steps of what the present one begins.
    pub(super) fn begin_operation(&mut self, now: Time, state: &mut State<'_>) {
        if let Some([line, next]) = self.scenario.lines.get(self.index..self.index + 2)
            && let Step::Wait(Wait::Steps(wait)) = &next.step
            && (line.step.is_fault() || line.step.is_tried())
        {
            self.operation = Some(self.count(wait, now, state));
        }
    }

    fn count(&mut self, wait: &StepWait, now: Time, state: &mut State<'_>) -> Operation {
        let stop_at = match wait.until {
            Until::End => None,
            Until::Number(number) => Some(number),
            Until::Round => self.rounds_of_steps().map(|rounds| rounds.number),
        };
        let of =
            if wait.of == [ALL] { Vec::new() } else { self.tasks.attempts.names.resolve(&wait.of, state) };
        Operation::begin(of, stop_at, now, state)
    }

    fn rounds_of_steps(&mut self) -> Option<&mut Rounds> {
        self.rounds.iter_mut().rfind(|rounds| rounds.each == Each::Step)
    }

    pub(super) fn poll_steps(
        &mut self,
        line: &Line,
        wait: &StepWait,
        now: Time,
        state: &mut State<'_>,
    ) -> Poll {
        let is_answered = self.tasks.are_done_since(self.index.saturating_sub(1))
            && state.requests.calls.is_empty()
            && self.faults.is_idle();
        let limit = self.limits.of(line).limit;
        let mut operation = self.operation.take().unwrap_or_else(|| self.count(wait, now, state));
        // The length of a real operation varies, so a tick with a number comes also after the answers.
        let has_ticks = operation.has_ticks();
        let is_answered = is_answered && !(has_ticks && matches!(wait.until, Until::Number(_)));
        let reached = match operation.poll(is_answered, limit, now, state) {
            Ok(reached) => reached,
            Err(poll) => {
                self.operation = Some(operation);
                return poll;
            }
        };

        let is_found = matches!(reached, Reached::Step(_));
        let mut actor: Option<NodeId> = None;
        match reached {
            Reached::Step(stopped) => {
                self.tasks.interrupt();
                if let Some((node, doing)) = stopped {
                    actor = Some(node);
                    note(line, Some(node), &format!("is about to {doing}"), state);
                    let name = self.tasks.attempts.names.described_node(node);
                    self.course.seen.insert(line.number, format!("{name} was about to {doing}"));
                }
            }
            Reached::End(steps) => {
                if wait.until != Until::Round {
                    self.course.operation_steps = self.course.operation_steps.max(Some(steps));
                }
                self.course.has_ticks = has_ticks;
                if !has_ticks {
                    let seen = format!("the operation had {}", counted(steps, "step", "steps"));
                    self.course.seen.insert(line.number, seen);
                }
            }
        }

        match (wait.until, self.rounds_of_steps()) {
            (Until::Round, Some(rounds)) if !is_found && rounds.number == 1 => {
                return Poll::Stuck("the operation had no step on these nodes".to_owned());
            }
            (Until::Round, Some(rounds)) => rounds.is_last = !is_found,
            (Until::Number(_), Some(rounds)) => *rounds.has_found_step.get_or_insert_default() |= is_found,
            (Until::Number(_), None) if !is_found => {
                return Poll::Stuck("the operation ended before that step".to_owned());
            }
            _ => {}
        }
        if let Some(name) = &wait.name {
            let names = &mut self.tasks.attempts.names;
            let actor = actor.or_else(|| self.rng.pick(&names.resolve(&wait.of, state)).copied());
            names.set(name, actor.into_iter().collect());
        }
        Poll::Done
    }

    /// Polls a change of members that must complete. It is requested again until its limit is over.
    pub(super) fn poll_change(
        &mut self,
        line: &Line,
        limit: Duration,
        now: Time,
        state: &mut State<'_>,
    ) -> Poll {
        if self.faults.is_changing_members() {
            return Poll::Waiting(Time::NEVER, "");
        }
        let Some(why) = self.faults.unfinished_change.take() else { return Poll::Done };
        if why.contains(MembershipController::LEADER_STAYS) {
            return Poll::Stuck(why);
        }
        let waited = now.since(self.current.began.unwrap_or(now));
        if waited < limit {
            self.current.has_requested_faults = false;
            return Poll::Waiting(now, "");
        }

        let is_join = matches!(line.step, Step::Members { joins: true, .. });
        let failure = if is_join { JOIN_NEVER_COMPLETES } else { REMOVAL_NEVER_COMPLETES };
        let what = format!("{failure}, although it was requested for {waited:.0?}: {why}");
        let events = vec![note(line, None, &what, state)];
        self.course.violated.push(Remark { line: line.number, step: line.text.clone(), what, events });
        Poll::Stuck("the later steps need these members".to_owned())
    }
}
