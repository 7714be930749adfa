//! Runs the tasks of the calls, commands and conditions of a scenario, and notes how they end.

use super::attempts::Attempts;
use super::task::{Outcome, Task, Times};
use crate::check::scenario::{Course, Remark};
use crate::run::engine::State;
use crate::spec::scenario::{End, Expectation, Line, QUORUM, Scenario, Step, Subject, Target};
use history::{NodeId, Time};
use std::collections::BTreeMap;

pub struct Tasks<'r> {
    pub attempts: Attempts<'r>,
    /// The tasks in the order of their beginnings, each with the index of its step.
    running: Vec<(usize, Task<'r>)>,
    /// How often each line was taken so far, by its number.
    counts: BTreeMap<usize, u64>,
    /// The custom operations that are reads.
    custom_reads: Vec<String>,
    /// Whether an optional step that changes data has not come about. Later expectations may rest on it, so
    /// they no longer count.
    has_lost_premise: bool,
}

impl<'r> Tasks<'r> {
    pub fn new(attempts: Attempts<'r>, custom_reads: Vec<String>) -> Tasks<'r> {
        Tasks {
            attempts,
            running: Vec::new(),
            counts: BTreeMap::new(),
            custom_reads,
            has_lost_premise: false,
        }
    }

    /// Returns whether the scenario is over only after a task that runs.
    pub fn are_awaited(&self) -> bool {
        self.running.iter().any(|(_, task)| task.is_awaited())
    }

    /// Returns whether all calls and commands in the background have their answers.
    pub fn are_answered(&self) -> bool {
        self.running.is_empty() && self.attempts.calls.are_answered()
    }

    /// Returns whether no task of the step with this index, or of a later one, runs.
    pub fn are_done_since(&self, index: usize) -> bool {
        self.running.iter().all(|(step, task)| *step < index || task.is_interrupted)
    }

    /// Notes that the operation in the background is interrupted. Only its `must` still counts.
    pub fn interrupt(&mut self) {
        for (_, task) in &mut self.running {
            task.is_interrupted |= !task.line.expectation().is_some_and(Expectation::is_required);
        }
    }

    /// Returns whether a task with this name runs.
    pub fn has(&self, name: &str) -> bool {
        self.running.iter().any(|(_, task)| task.line.result.as_deref() == Some(name))
    }

    /// Begins the next tasks of the step with this index. `begun` counts them. Returns whether the next step
    /// may follow.
    pub fn take_step(
        &mut self,
        index: usize,
        line: &'r Line,
        begun: &mut usize,
        now: Time,
        state: &State<'_>,
    ) -> bool {
        let nodes: Vec<Option<NodeId>> = match line.step.target() {
            Some(Target::Nodes(words)) => {
                self.attempts.names.resolve(words, state).into_iter().map(Some).collect()
            }
            _ => vec![None],
        };
        if *begun == 0 {
            // These are of an earlier round, and no longer hold this step up.
            for (step, _) in self.running.iter_mut().filter(|(step, _)| *step == index) {
                *step = 0;
            }
        }
        let total = nodes.len() * line.step.times().max(1) as usize;
        let is_custom_read = matches!(&line.step, Step::Call { call, .. }
            if call.shape().as_own().is_some_and(|custom| self.custom_reads.contains(&custom.name)));

        loop {
            let mut own = self.running.iter().filter(|(step, _)| *step == index);
            // What must hold for a time does so on all nodes at once.
            let must_wait = match line.lasting {
                Some(_) if *begun < total => false,
                _ => own.any(|(_, task)| !line.in_background || !task.has_begun()),
            };
            if must_wait || *begun == total {
                return !must_wait;
            }
            let count = self.counts.entry(line.number).or_default();
            *count += 1;
            self.running
                .push((index, Task::new(line, nodes[*begun % nodes.len()], *count, is_custom_read, now)));
            *begun += 1;
        }
    }

    /// Polls all tasks. Returns when that must be done again; `None` if one has begun its first attempt or
    /// has ended, so that the steps may go on.
    pub fn poll(
        &mut self,
        times_of: impl Fn(&Line) -> Times,
        now: Time,
        state: &mut State<'_>,
        course: &mut Course,
    ) -> Option<Time> {
        let mut wake_up = Some(Time::NEVER);
        for (step, mut task) in std::mem::take(&mut self.running) {
            let had_begun = task.has_begun();
            let polled = task.poll(times_of(task.line), &mut self.attempts, now, state);
            self.counts.entry(task.line.number).and_modify(|count| *count = task.count.max(*count));
            match polled {
                Ok(_) if task.is_interrupted => wake_up = None,
                Ok(outcome) => {
                    self.note(task.line, outcome, course);
                    wake_up = None;
                }
                Err(until) => {
                    let is_new = task.line.in_background && task.has_begun() && !had_begun;
                    wake_up = if is_new { None } else { wake_up.map(|earliest| earliest.min(until)) };
                    self.running.push((step, task));
                }
            }
        }
        wake_up
    }

    /// Ends the tasks with this name, and closes its session.
    pub fn stop(&mut self, name: &str, state: &mut State<'_>, course: &mut Course) {
        let named = self.running.extract_if(.., |(_, task)| task.line.result.as_deref() == Some(name));
        for (_, task) in named.collect::<Vec<_>>() {
            let line = task.line;
            if let Some(outcome) = task.stop(&mut self.attempts, state) {
                self.note(line, outcome, course);
            }
        }
        if let Some(named) = self.attempts.results.get_mut(name) {
            named.session = None;
        }
    }

    /// Returns how each command in the background has failed, unless a step asks how it ends.
    pub fn unexamined_failures(&self, scenario: &Scenario) -> Vec<Remark> {
        let mut remarks = Vec::new();
        for (name, named) in self.attempts.results.iter().filter(|(_, named)| named.has_ended()) {
            let is_examined = scenario.lines.iter().any(|line| {
                let is_about_it = line.result.as_ref() == Some(name)
                    || matches!(&line.step, Step::Condition { subject: Subject::Result(other), .. } if other == name);
                is_about_it && line.expectation().is_some_and(Expectation::is_about_end)
            });
            let line = scenario.lines.iter().rfind(|line| line.result.as_ref() == Some(name));
            let seen = named.seen();
            if let Some(line) =
                line.filter(|line| line.in_background && matches!(line.step, Step::Command { .. }))
                && !is_examined
                && seen.end != End::Success
            {
                remarks.push(Remark {
                    line: line.number,
                    step: line.text.clone(),
                    what: seen.summary,
                    events: Vec::new(),
                });
            }
        }
        remarks
    }

    /// Ends all commands and sessions, so that none holds a lock during the final reads.
    pub fn end_all(&mut self) {
        self.running.clear();
        self.attempts.results.clear();
        self.attempts.sessions.clear();
    }

    fn note(&mut self, line: &Line, mut outcome: Outcome, course: &mut Course) {
        if let Outcome::Violated(remark) | Outcome::Missed(remark) | Outcome::Impossible(remark) =
            &mut outcome
            && !line.meaning.is_empty()
        {
            let names = &self.attempts.names;
            let quorum = names.of_system(&names.get(QUORUM).unwrap_or_default());
            remark.what = format!("{}: {}", line.meaning.replace("{quorum}", &quorum), remark.what);
        }
        match outcome {
            Outcome::Met(what) => course.note_success(line, what),
            Outcome::Violated(remark) if !self.has_lost_premise => {
                // Each further part of `cluster must be whole` would only wait for its own limit.
                if !line.meaning.is_empty() {
                    let what = "the later steps need a whole cluster".to_owned();
                    course.stuck.get_or_insert(Remark { what, events: Vec::new(), ..remark.clone() });
                }
                course.violated.push(remark);
            }
            Outcome::Violated(_) | Outcome::Missed(_) if line.is_optional || self.has_lost_premise => {
                self.has_lost_premise |= match &line.step {
                    Step::Call { call, .. } => !call.shape().is_read(),
                    step => matches!(step, Step::Command { .. }),
                };
            }
            Outcome::Violated(remark) | Outcome::Missed(remark) | Outcome::Impossible(remark) => {
                course.stuck.get_or_insert(remark);
            }
        }
    }
}
