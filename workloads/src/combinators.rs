//! Generators that wrap other generators, for example to limit their rate. They can be nested, and run in
//! virtual time.

use crate::generator::Visits;
use crate::{Context, Generator, GeneratorStep};
use history::{Call, Event, NodeId, ProcessId, Rng, Time};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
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

/// A generator that makes given calls, each until it succeeds or has failed several times on each node.
/// [`until_ok`] creates it.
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
    /// When `next` was last used.
    last_use: Time,
    visits: Visits,
}

/// A call with its attempts so far.
struct Attempts {
    call: Call,
    /// The number of attempts so far.
    number: u32,
    /// The workers that have made an attempt since all of them had made one.
    workers: Vec<u32>,
    /// The nodes that have received an attempt in this round. A round ends when all have received one.
    tried: BTreeSet<NodeId>,
}

/// The sender of an attempt, and its node; `None` leaves the node to the harness.
struct Route {
    process: ProcessId,
    node: Option<NodeId>,
}

/// So many attempts of a call, which take about 1.5 s, go to the usual node of any client. Most failures are
/// over by then. Later attempts wait for the nodes that are left.
const QUICK_ATTEMPTS: u32 = 6;
/// The maximum number of attempts of a call, for each node.
const ROUNDS: u32 = 4;
/// The number of nodes for which the pauses are meant. A larger cluster gets shorter pauses, so that a round
/// takes no longer. A smaller one gets as many attempts as a cluster of this size.
const USUAL_NODES: u32 = 5;
/// The pause after the first failure; it doubles with each further one, up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// When no call has succeeded for this long, the generator gives up: the cluster is unavailable.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);

/// Returns a generator that makes each of `calls` until it succeeds. If a call keeps failing, its attempts go
/// to all nodes in turn, also to those without a client, because only the leader may answer. It gives up a
/// call after four times as many attempts as there are nodes, but at least 20, and all calls after 30 seconds
/// without any success.
pub fn until_ok(calls: impl IntoIterator<Item = Call>) -> UntilOk {
    let mut generator = UntilOk {
        waiting: VecDeque::new(),
        open: BTreeMap::new(),
        failed: Vec::new(),
        last_worker: u32::MAX,
        succeeded: true,
        give_up: None,
        last_use: Time::ZERO,
        visits: Visits::default(),
    };
    for call in calls {
        generator.add(call);
    }
    generator
}

/// Returns the process whose worker comes first in a round of all `workers` that begins at `first`.
fn next_in_turn(processes: impl Iterator<Item = ProcessId>, first: u32, workers: u32) -> Option<ProcessId> {
    processes.min_by_key(|process| (process.0 % workers + workers - first) % workers)
}

impl UntilOk {
    /// Adds a call after those that are waiting.
    pub(crate) fn add(&mut self, call: Call) {
        self.waiting.push_back((
            Attempts { call, number: 0, workers: Vec::new(), tried: BTreeSet::new() },
            Time::ZERO,
        ));
    }

    /// Returns the route of the next attempt of a call, with workers in round-robin order; `None` if the
    /// clients of the untried nodes are busy. A node that is down or does not lead rejects calls at once, so
    /// its clients are free most of the time.
    fn next_route(&self, call: &Attempts, context: &Context<'_>) -> Option<Route> {
        let workers = context.workers;
        let first = call.workers.last().unwrap_or(&self.last_worker).wrapping_add(1) % workers.max(1);
        let free = context.free.iter().copied();
        if call.number < QUICK_ATTEMPTS || context.homes.is_empty() {
            let untried = free.filter(|process| !call.workers.contains(&(process.0 % workers)));
            return Some(Route { process: next_in_turn(untried, first, workers)?, node: None });
        }

        if context.homes.iter().any(|home| !call.tried.contains(home)) {
            let untried = free
                .filter(|process| context.home_of(*process).is_some_and(|home| !call.tried.contains(&home)));
            let process = next_in_turn(untried, first, workers)?;
            return Some(Route { process, node: context.home_of(process) });
        }
        let node = context.nodes.iter().copied().find(|node| !call.tried.contains(node));
        Some(Route { process: next_in_turn(free, first, workers)?, node })
    }

    /// Removes the first waiting call that is due and has a route, and returns both.
    fn take_due(&mut self, context: &Context<'_>) -> Option<(Attempts, Route)> {
        for (index, (call, not_before)) in self.waiting.iter().enumerate() {
            if *not_before <= context.now
                && let Some(route) = self.next_route(call, context)
            {
                let (call, _) = self.waiting.remove(index)?;
                return Some((call, route));
            }
        }
        None
    }

    /// Schedules the next attempt of each failed call with exponential backoff, unless it has had all its
    /// attempts.
    fn postpone_failed(&mut self, context: &Context<'_>) {
        let nodes = USUAL_NODES.max(context.nodes.len() as u32);
        for mut call in self.failed.drain(..).filter(|call| call.number < ROUNDS * nodes) {
            if context.nodes.iter().all(|node| call.tried.contains(node)) {
                call.tried.clear();
            }
            let pause =
                (FIRST_PAUSE * 2u32.pow(call.number.min(10) - 1)).min(LONGEST_PAUSE * USUAL_NODES / nodes);
            self.waiting.push_back((call, context.now + pause));
        }
    }
}

impl Generator for UntilOk {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        self.postpone_failed(context);
        // The harness pauses the calls while it waits for a slow recovery. That time does not count.
        let unused = context.now.since(std::mem::replace(&mut self.last_use, context.now));
        if unused > LONGEST_PAUSE && self.open.is_empty() {
            self.give_up = self.give_up.map(|give_up| give_up + unused);
        }
        if std::mem::take(&mut self.succeeded) {
            self.give_up = Some(context.now + GIVE_UP_AFTER);
        }
        let give_up = self.give_up.unwrap_or(Time::NEVER);
        if context.now >= give_up || (self.waiting.is_empty() && self.open.is_empty()) {
            return GeneratorStep::Done;
        }

        let Some((mut attempts, Route { process, node })) = self.take_due(context) else {
            // Calls that are due already wait for a process.
            let later = self.waiting.iter().map(|(_, not_before)| *not_before);
            let soonest = later.filter(|not_before| *not_before > context.now).min();
            return GeneratorStep::Wait(soonest.unwrap_or(Time::NEVER).min(give_up));
        };

        let worker = process.0 % context.workers;
        if attempts.number == 0 {
            self.last_worker = worker;
        }
        attempts.number += 1;
        attempts.workers.push(worker);
        if attempts.workers.len() >= context.workers as usize {
            attempts.workers.clear();
        }
        let call = attempts.call.clone();
        let process = self.visits.caller(process, node, context);
        self.open.insert(process, attempts);
        GeneratorStep::Call { process, call, node }
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke { process, node, .. } => {
                if let Some(call) = self.open.get_mut(process) {
                    call.tried.insert(*node);
                }
            }
            Event::Complete { process, outcome } => match self.open.remove(process) {
                Some(_) if outcome.is_ok() => self.succeeded = true,
                Some(call) => self.failed.push(call),
                None => {}
            },
            _ => {}
        }
    }
}
