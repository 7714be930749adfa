//! The final phase: after a pause in which the nodes can catch up, every worker reads.
//!
//! A [`Script`] defines the calls of one worker as a sequence of *parts*, such as one read, or the polls of
//! one batch of logs. [`EachWorker`] runs the script on every worker, and retries after failures.

use crate::{Context, Generator, GeneratorStep};
use history::{Call, Event, Outcome, ProcessId, Time};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long nodes have after the last repair until they must agree.
pub const SETTLING: Duration = Duration::from_secs(10);
/// The number of calls without success after which a worker gives up.
const ATTEMPTS: u32 = 5;
/// How long a worker pauses after a call without success.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The final calls of one worker.
pub trait Script: Send {
    /// Returns the call that follows the last one and its outcome, after `done` completed parts; `None` at
    /// the end.
    fn next(&self, done: usize, last: Option<&(Call, Outcome)>) -> Option<Call>;

    /// Returns whether an outcome completes a part.
    fn completes(&self, outcome: &Outcome) -> bool {
        outcome.is_ok()
    }

    /// Observes a call of the main phase.
    fn observe(&mut self, _: &Call) {}
}

/// One call, until it succeeds.
pub struct Once(pub Call);

impl Script for Once {
    fn next(&self, done: usize, _: Option<&(Call, Outcome)>) -> Option<Call> {
        if done == 0 { Some(self.0.clone()) } else { None }
    }
}

/// A generator that waits for `pause`, and then runs a script on every worker.
pub struct EachWorker<S> {
    script: S,
    pause: Duration,
    /// Each worker, from the beginning of the phase on.
    workers: Vec<Worker>,
    /// The number of the worker and the call, for each call that has not completed.
    open: BTreeMap<ProcessId, (usize, Call)>,
}

#[derive(Clone)]
struct Worker {
    /// When it may make its next call; `None` directly after a failure.
    due: Option<Time>,
    failures: u32,
    /// The number of completed parts of the script.
    done: usize,
    last: Option<(Call, Outcome)>,
}

impl<S> EachWorker<S> {
    pub fn new(pause: Duration, script: S) -> EachWorker<S> {
        EachWorker { script, pause, workers: Vec::new(), open: BTreeMap::new() }
    }
}

impl<S: Script> Generator for EachWorker<S> {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        self.workers.resize(
            context.workers as usize,
            Worker { due: Some(context.now + self.pause), failures: 0, done: 0, last: None },
        );
        let mut wait = if context.free.len() < self.workers.len() { Some(Time::NEVER) } else { None };
        for process in context.free.iter().copied() {
            let number = (process.0 % context.workers) as usize;
            let worker = &mut self.workers[number];
            let Some(call) = self.script.next(worker.done, worker.last.as_ref()) else { continue };
            if worker.failures >= ATTEMPTS {
                continue;
            }

            let due = *worker.due.get_or_insert(context.now + RETRY_PAUSE);
            if due <= context.now {
                self.open.insert(process, (number, call.clone()));
                return GeneratorStep::Call { process, call, node: None };
            }
            wait = Some(wait.map_or(due, |earlier| earlier.min(due)));
        }
        wait.map_or(GeneratorStep::Done, GeneratorStep::Wait)
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke { call, .. } if self.workers.is_empty() => self.script.observe(call),
            Event::Complete { process, outcome } => {
                let Some((number, call)) = self.open.remove(process) else { return };
                let worker = &mut self.workers[number];
                if !outcome.is_ok() {
                    worker.failures += 1;
                    worker.due = None;
                }
                if self.script.completes(outcome) {
                    worker.done += 1;
                }
                worker.last = Some((call, outcome.clone()));
            }
            _ => {}
        }
    }
}
