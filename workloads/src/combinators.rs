//! Generators that wrap other generators, for example to limit their rate. They can be nested, and run in
//! virtual time.

use crate::{Context, Generator, GeneratorStep};
use history::{Call, Event, ProcessId, Rng, Time};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// A generator that makes the calls of another one for a limited time. [`time_limit`] creates it.
pub struct TimeLimit<G> {
    inner: G,
    span: Duration,
    end: Option<Time>,
}

/// Returns a generator that makes the calls of `inner` and ends after `span`, counted from the first use of
/// [`Generator::next`].
pub fn time_limit<G: Generator>(span: Duration, inner: G) -> TimeLimit<G> {
    TimeLimit { inner, span, end: None }
}

impl<G: Generator> Generator for TimeLimit<G> {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        let end = *self.end.get_or_insert(context.now + self.span);
        if context.now >= end {
            return GeneratorStep::Done;
        }
        match self.inner.next(context) {
            GeneratorStep::Wait(until) => GeneratorStep::Wait(until.min(end)),
            step => step,
        }
    }

    fn observe(&mut self, event: &Event) {
        self.inner.observe(event);
    }

    fn set_share_of_reads(&mut self, permille: u16) {
        self.inner.set_share_of_reads(permille);
    }
}

/// A generator that makes the calls of another one at a limited rate. [`stagger`] creates it.
pub struct Stagger<G> {
    inner: G,
    /// The longest pause between two calls, which is twice the mean.
    longest: Duration,
    due: Option<Time>,
    rng: Rng,
}

/// The maximum delay that is made up for. A late timer should not lower the rate, but after a cluster was
/// unavailable for a minute, it should not receive a minute's calls at once.
const CATCH_UP: Duration = Duration::from_millis(100);

/// Returns a generator that makes the calls of `inner` at `rate` calls per second over all clients, with
/// random pauses of up to twice the mean in between. Without a positive rate, it makes them as fast as
/// possible.
pub fn stagger<G: Generator>(rate: Option<f64>, rng: Rng, inner: G) -> Stagger<G> {
    // Rates below two calls a day are raised to it, because an unbounded duration cannot be added to a time.
    let longest = rate.filter(|rate| *rate > 0.0).map_or(0.0, |rate| (2.0 / rate).min(86_400.0));
    Stagger { inner, longest: Duration::from_secs_f64(longest), due: None, rng }
}

impl<G: Generator> Generator for Stagger<G> {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        let due = *self.due.get_or_insert(context.now);
        if context.now < due {
            return GeneratorStep::Wait(due);
        }
        let step = self.inner.next(context);
        if matches!(step, GeneratorStep::Call { .. }) {
            let pause = self.rng.span(Duration::ZERO, self.longest);
            self.due = Some(due.max(context.now - CATCH_UP) + pause);
        }
        step
    }

    fn observe(&mut self, event: &Event) {
        self.inner.observe(event);
    }

    fn set_share_of_reads(&mut self, permille: u16) {
        self.inner.set_share_of_reads(permille);
    }
}

/// A generator that makes given calls, each until it succeeds or 20 attempts have failed, and ends after 30
/// seconds without any success. [`until_ok`] creates it.
pub struct UntilOk {
    /// Calls to make, with the earliest time of the next attempt.
    waiting: VecDeque<(Attempts, Time)>,
    open: BTreeMap<ProcessId, Attempts>,
    /// Calls that did not succeed; their pause begins with the next call to `next`, which receives the time.
    failed: Vec<Attempts>,
    /// The worker that last made a first attempt. It starts at `u32::MAX`, whose successor wraps to worker 0.
    last_worker: u32,
    /// Whether a call has succeeded since the last use of `next`, which then moves `give_up` forward. It is
    /// `true` at first, so that the first use sets `give_up`.
    succeeded: bool,
    give_up: Option<Time>,
}

/// A call with its attempts so far.
struct Attempts {
    call: Call,
    /// The number of attempts so far.
    number: u32,
    /// The workers that have made an attempt since all of them had made one.
    tried: Vec<u32>,
}

/// The maximum number of attempts of a call.
const TRIES: u32 = 20;
/// The pause after the first failure; it doubles with each further one, up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// When no call has succeeded for this long, the generator gives up: the cluster is unavailable.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);

/// Returns a generator that makes each of `calls` until it succeeds, by all workers in turn, so that retries
/// reach every node. It gives up a call after 20 attempts, and all of them after 30 seconds without any
/// success.
pub fn until_ok(calls: impl IntoIterator<Item = Call>) -> UntilOk {
    let mut generator = UntilOk {
        waiting: VecDeque::new(),
        open: BTreeMap::new(),
        failed: Vec::new(),
        last_worker: u32::MAX,
        succeeded: true,
        give_up: None,
    };
    for call in calls {
        generator.add(call);
    }
    generator
}

impl UntilOk {
    /// Adds a call after those that are waiting.
    pub(crate) fn add(&mut self, call: Call) {
        self.waiting.push_back((Attempts { call, number: 0, tried: Vec::new() }, Time::ZERO));
    }

    /// Returns the next free process for a call, in round-robin order of workers; `None` if only workers are
    /// free that have failed to make the call. A node that is down rejects calls at once, so its clients are
    /// free most of the time.
    fn next_process(&self, call: &Attempts, context: &Context<'_>) -> Option<ProcessId> {
        let workers = context.workers;
        let first = call.tried.last().unwrap_or(&self.last_worker).wrapping_add(1) % workers.max(1);
        let untried = context.free.iter().filter(|process| !call.tried.contains(&(process.0 % workers)));
        untried.min_by_key(|process| (process.0 % workers + workers - first) % workers).copied()
    }

    /// Removes the first waiting call that is due and has a free process, and returns both.
    fn take_due(&mut self, context: &Context<'_>) -> Option<(Attempts, ProcessId)> {
        for (index, (call, not_before)) in self.waiting.iter().enumerate() {
            if *not_before <= context.now
                && let Some(process) = self.next_process(call, context)
            {
                let (call, _) = self.waiting.remove(index)?;
                return Some((call, process));
            }
        }
        None
    }

    /// Schedules the next attempt of each failed call with exponential backoff, unless it has had all its
    /// attempts.
    fn postpone_failed(&mut self, now: Time) {
        for call in self.failed.drain(..).filter(|call| call.number < TRIES) {
            let pause = (FIRST_PAUSE * 2u32.pow(call.number.min(10) - 1)).min(LONGEST_PAUSE);
            self.waiting.push_back((call, now + pause));
        }
    }
}

impl Generator for UntilOk {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        self.postpone_failed(context.now);
        if std::mem::take(&mut self.succeeded) {
            self.give_up = Some(context.now + GIVE_UP_AFTER);
        }
        let give_up = self.give_up.unwrap_or(Time::NEVER);
        if context.now >= give_up || (self.waiting.is_empty() && self.open.is_empty()) {
            return GeneratorStep::Done;
        }

        let Some((earlier, process)) = self.take_due(context) else {
            // Calls that are due already wait for a process.
            let later = self.waiting.iter().map(|(_, not_before)| *not_before);
            let soonest = later.filter(|not_before| *not_before > context.now).min();
            return GeneratorStep::Wait(soonest.unwrap_or(Time::NEVER).min(give_up));
        };

        let Attempts { call, number, mut tried } = earlier;
        let worker = process.0 % context.workers;
        if number == 0 {
            self.last_worker = worker;
        }
        tried.push(worker);
        if tried.len() >= context.workers as usize {
            tried.clear();
        }
        self.open.insert(process, Attempts { call: call.clone(), number: number + 1, tried });
        GeneratorStep::Call { process, call, node: None }
    }

    fn observe(&mut self, event: &Event) {
        if let Event::Complete { process, outcome } = event
            && let Some(call) = self.open.remove(process)
        {
            if outcome.is_ok() {
                self.succeeded = true;
            } else {
                self.failed.push(call);
            }
        }
    }
}
