//! Draws a plan at random from a schedule.
//!
//! The planner works like drawing from a bag: it shuffles all requested faults, takes them out one by one,
//! and refills the bag when it is empty. So every fault occurs before any is repeated. Each fault gets a
//! start time, a duration and a repair. A fault that conflicts with an active one waits for that repair. The
//! orders `rounds` and `duels` have their own planners.
//!
//! The main phase has up to three parts: the repeated faults, a tour in which each node leads once (a quarter
//! of the time), and the faults of `Schedule::last` (a sixth of the time).

use super::duels::draw_duels;
use super::rounds::draw_rounds;
use super::tour::add_tour;
use crate::description::{Effect, FaultType};
use crate::intent::Intent;
use crate::plan::{Action, Plan, Step};
use crate::request::Request;
use crate::schedule::Schedule;
use crate::{DurationRange, Selector};
use history::{FaultKind, Rng, Time, Trigger};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The largest number of steps in a plan that [`Schedule::plan`] draws.
pub const MAX_STEPS: usize = 200_000;

/// The shortest interval: faults in quicker succession would end before they take effect.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(10);

/// With the order `together`, the probability that the next fault begins at the same instant as this one.
const JOINED_SHARE: f64 = 0.4;

/// The largest number of times that a fault is repeated in a streak.
const LONGEST_STREAK: u64 = 5;

/// The error for a plan that would have more than [`MAX_STEPS`] steps.
#[derive(Debug, Clone, Copy)]
pub struct TooManySteps;

impl fmt::Display for TooManySteps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the plan would have more than {MAX_STEPS} faults and repairs")
    }
}

impl Schedule {
    /// Draws a plan for the requested faults at random, for a main phase of length `time_limit`.
    ///
    /// Unless the timing sets other times, the first fault begins after about half an interval
    /// ([`Schedule::interval`]); later ones follow about an interval apart, and each lasts about an interval,
    /// so that faults of different kinds often overlap and there are periods without faults too. A third of
    /// the faults come in quick succession instead, to find bugs that need several leader changes in a short
    /// time. No fault begins in the last half interval. A repair that would be due after the end is left to
    /// the heal phase, which repairs all faults.
    ///
    /// Faults of conflicting kinds never overlap. Each requested fault is injected once before any is
    /// repeated, then in proportion to its [`Request::weight`]; if the main phase is too short for all of
    /// them, the interval is shortened.
    ///
    /// With the order `together`, some faults of different kinds begin at the same instant and hit the
    /// leader: a leader that is isolated and paused at once behaves differently from one that is isolated and
    /// later paused.
    ///
    /// A step that waits for an event is followed by a step that is likely to trigger that event.
    ///
    /// # Errors
    /// If it would have too many steps.
    pub fn plan(&self, time_limit: Duration, rng: Rng) -> Result<Plan, TooManySteps> {
        let mut last_rng = rng.split("last faults");
        // The cluster recovers during the first half of this time, and has the last faults during the second.
        let reserved = if self.last.is_empty() { Duration::ZERO } else { time_limit / 6 };
        let tour = if self.order.tour { time_limit / 4 } else { Duration::ZERO };
        let end = Time::ZERO + (time_limit - reserved);

        // The limit has some slack, because the last repairs may be dropped as due after the end.
        let repeated = time_limit - reserved - tour;
        let mut plan = self.draw_repeated(repeated, rng, MAX_STEPS + 2 * self.faults.len());

        // Repair all repeated faults, and then add the tour and the last faults.
        if repeated < time_limit {
            let mut kinds: Vec<FaultKind> = self.faults.iter().map(|request| request.intent.kind).collect();
            kinds.dedup();
            plan.0.retain(|step| step.at <= Time::ZERO + repeated);
            plan.0.extend(kinds.into_iter().map(|kind| Step::repair(Time::ZERO + repeated, kind)));
            if self.order.tour {
                add_tour(&mut plan, self.nodes, Time::ZERO + repeated, tour);
            }

            let last = self.last.iter().map(|request| request.draw(true, reserved / 2, &mut last_rng));
            plan.0.extend(last.map(|intent| Step::inject(end + reserved / 2, intent)));
        }
        if plan.0.len() <= MAX_STEPS { Ok(plan) } else { Err(TooManySteps) }
    }

    /// Draws the faults that come again and again, but no further one once the plan has more than `most`
    /// steps.
    pub fn draw_repeated(&self, time_limit: Duration, rng: Rng, most: usize) -> Plan {
        let stop = self.timing.stop.unwrap_or(time_limit).min(time_limit);

        // Shorten the interval until every fault fits into the time once. At most 1.5 intervals pass from one
        // fault to the next, and less than one interval in total before the first and after the last.
        let window = stop.saturating_sub(self.timing.start);
        let fitting = window.div_f64(1.5 * self.faults.len() as f64 + 1.0);
        let interval = self.interval.clamp(SHORTEST_INTERVAL, fitting.max(SHORTEST_INTERVAL));
        if self.order.rounds {
            return draw_rounds(self, interval, Time::ZERO + stop, rng, most);
        }
        if self.order.duels {
            return draw_duels(self, interval, Time::ZERO + stop, rng, most);
        }

        let quiet_end = if self.timing.stop.is_some() { Duration::ZERO } else { interval / 2 };
        let last_start = Time::ZERO + stop.saturating_sub(quiet_end);
        let bag = Vec::new();
        let until = BTreeMap::new();
        let mut planner =
            Planner { schedule: self, interval, rng, bag, rounds: 0, until, is_joined: false, streak: None };

        let mut steps = Vec::new();
        let mut now = Time::ZERO + self.timing.start + planner.first_delay();
        while let Some((start, request)) = planner.next(now)
            && start < last_start
            && steps.len() <= most
        {
            now = start + planner.add(request, start, &mut steps);
        }

        steps.retain(|step| step.at < Time::ZERO + time_limit);
        steps.sort_by_key(|step| step.at);
        Plan(steps)
    }
}

/// Aims a fault at the leader, unless it has a selector or a trigger, or changes the membership.
fn aimed_at_leaders(request: &Request) -> Request {
    let intent = request.intent.clone();
    let is_open = intent.of.is_none() && request.when.is_none() && intent.effect() != Effect::Members;
    Request { intent: if is_open { intent.of(Selector::Primaries) } else { intent }, ..*request }
}

/// What decides, apart from their kinds, whether faults may overlap.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    /// A custom fault, which the user has defined. It may restart nodes.
    Custom,
    /// A fault that waits for a message, a log line or a place in the program. A custom fault may cause that
    /// event, so the two may overlap.
    Triggered,
    Other,
}

impl Origin {
    fn of(request: &Request) -> Origin {
        match request.when {
            Some(Trigger::Message(_) | Trigger::Log(_) | Trigger::Place(_)) => Origin::Triggered,
            _ if request.intent.effect() == Effect::Unknown => Origin::Custom,
            _ => Origin::Other,
        }
    }
}

/// The state of the planner that draws faults one by one.
struct Planner<'s> {
    schedule: &'s Schedule,
    interval: Duration,
    rng: Rng,
    /// The faults to inject before any is repeated, in random order.
    bag: Vec<&'s Request>,
    /// How often the bag was refilled.
    rounds: u32,
    /// When the last fault of each kind and origin is repaired.
    until: BTreeMap<(FaultKind, Origin), (&'static FaultType, Time)>,
    /// Whether the next fault begins together with the last one.
    is_joined: bool,
    /// The intent that is repeated, and how many more times.
    streak: Option<(Intent, u64)>,
}

impl<'s> Planner<'s> {
    /// Draws the time before the first fault: about half of the usual time between faults.
    fn first_delay(&mut self) -> Duration {
        let span = match self.schedule.timing.between {
            Some(between) => DurationRange { low: between.low / 2, high: between.high / 2 },
            None => DurationRange { low: self.interval / 4, high: self.interval * 3 / 4 },
        };
        span.draw(&mut self.rng)
    }

    /// Returns the next fault and when it can begin: `now`, or as soon as no conflicting fault is active.
    fn next(&mut self, now: Time) -> Option<(Time, &'s Request)> {
        if self.bag.is_empty() {
            for request in &self.schedule.faults {
                let copies = if self.rounds == 0 { 1 } else { request.weight as usize };
                self.bag.extend(std::iter::repeat_n(request, copies));
            }
            self.rng.shuffle(&mut self.bag);
            self.rounds += 1;
        }

        // The fault of a streak is the last one in the bag.
        let first = if self.streak.is_some() { self.bag.len() - 1 } else { 0 };
        let index = (first..self.bag.len()).min_by_key(|index| self.free_at(self.bag[*index], now))?;
        let request = self.bag.remove(index);
        Some((self.free_at(request, now), request))
    }

    /// Returns the earliest time from `now` on at which all conflicting faults are repaired. With the order
    /// `paced`, all faults count as conflicting, except for the second of a pair that begins together. A
    /// custom fault and a triggered fault of another kind never conflict, because the one may cause the event
    /// of the other.
    fn free_at(&self, request: &Request, now: Time) -> Time {
        let origin = Origin::of(request);
        let is_alone = self.schedule.order.paced && !self.is_joined;
        let mut free = now;
        for ((kind, other_origin), (description, until)) in &self.until {
            let origins = (origin.min(*other_origin), origin.max(*other_origin));
            let is_cause = origins == (Origin::Custom, Origin::Triggered) && *kind != request.intent.kind;
            if (is_alone || description.conflicts_with(request.intent.description)) && !is_cause {
                // Not at the instant of the repair: two steps at one instant have no defined order.
                free = free.max(Time(until.0 + 1));
            }
        }
        free
    }

    /// Adds a fault and its repair; returns how long to wait until the next fault.
    fn add(&mut self, request: &'s Request, start: Time, steps: &mut Vec<Step>) -> Duration {
        let order = self.schedule.order;
        let is_first = self.rounds == 1;
        // With the order `together`, faults may form pairs that begin at once and aim at the leader.
        let is_second = std::mem::take(&mut self.is_joined);
        self.is_joined = order.together && !is_first && !is_second && self.rng.coin(JOINED_SHARE);
        let aimed = if self.is_joined || is_second { Some(aimed_at_leaders(request)) } else { None };

        // The first fault of each request lasts long enough to be observed, and so do series and faults that
        // wait for an event.
        let needs_time = is_first
            || request.when.is_some()
            || request.intent.variant.is_some_and(|variant| variant.is_series);
        let is_quick = !needs_time && self.rng.below(3) == 0;
        let given = request.lasting.or(self.schedule.timing.lasting);
        let mut lasting = self.draw_duration(is_quick, given);
        if order.sparse && given.is_none() {
            lasting /= 2;
        }

        let intent = aimed.as_ref().unwrap_or(request).draw(is_first, lasting, &mut self.rng);
        let intent = if order.streaks && !is_first { self.in_streak(request, intent) } else { intent };
        let lasting = lasting.max(intent.span());

        let kind = request.intent.kind;
        let origin = Origin::of(request);
        self.until.insert((kind, origin), (intent.description, start + lasting));
        steps.push(Step { at: start, when: request.when, action: Action::Inject(intent) });
        if let Some(provocation) = request.provocation() {
            steps.push(Step::inject(start, provocation));
        }
        steps.push(Step::repair(start + lasting, kind));

        // A custom fault that may cause the awaited event follows at once.
        let is_cause_next =
            origin == Origin::Triggered && self.bag.iter().any(|other| Origin::of(other) == Origin::Custom);
        if self.is_joined || is_cause_next {
            // Two steps at one instant would have no defined order.
            Duration::from_nanos(1)
        } else if order.sparse {
            (self.interval * 3 / 2).max(2 * lasting)
        } else {
            self.draw_duration(is_quick, self.schedule.timing.between)
        }
    }

    /// Returns the intent of the current streak, or begins one with `drawn`. Puts its fault back into the bag
    /// if more are to follow.
    fn in_streak(&mut self, request: &'s Request, drawn: Intent) -> Intent {
        let (intent, more) = self.streak.take().unwrap_or_else(|| (drawn, self.rng.below(LONGEST_STREAK)));
        if more > 0 && !self.is_joined {
            self.bag.push(request);
            self.streak = Some((intent.clone(), more - 1));
        }
        intent
    }

    /// Draws a duration from the range `given`. Without a range, it is 1/2 to 3/2 of the interval, or 1/20 to
    /// 1/4 of the interval if `quick` is set.
    fn draw_duration(&mut self, quick: bool, given: Option<DurationRange>) -> Duration {
        let span = match (given, quick) {
            (Some(span), _) => span,
            (None, false) => DurationRange { low: self.interval / 2, high: self.interval * 3 / 2 },
            (None, true) => DurationRange { low: self.interval / 20, high: self.interval / 4 },
        };
        // At least one millisecond, or the plan would be infinite.
        span.draw(&mut self.rng).max(Duration::from_millis(1))
    }
}
