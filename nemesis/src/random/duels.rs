//! Plans in which a deposed leader returns before its successor: `--nemesis …,duels`.
//!
//! When all faults end together, the newer leader reaches the other nodes as soon as the older one does, and
//! wins. What a node has forgotten in a restart, or a leader has not made durable, shows only if the older
//! one gets a second turn.
//!
//! A *duel* gives it that turn: the old leader loses its packets, a successor is elected and is hit by a
//! fault at an event (its election, or the arrival of a message), the old leader returns, and only then the
//! successor. `Duel` holds these times. A plan is a sequence of duels, which take turns among the events that
//! the requested faults wait for.

use crate::Selector;
use crate::description::Effect;
use crate::faults::clock::RATE;
use crate::faults::packets::LOSS;
use crate::faults::processes::{DOWN, UP};
use crate::faults::resources::DELAY;
use crate::intent::Intent;
use crate::plan::{Action, Plan, Step};
use crate::request::Request;
use crate::schedule::{Order, Schedule, normalized};
use history::{FaultKind, MessageKind, Rng, Time, Trigger};
use std::time::Duration;

/// The rates of the clock of a leader that is to miss its timeouts, in parts per million.
const SLOW_RATES: [i64; 2] = [50_000, 200_000];

/// The number of message kinds that trigger faults in one swarm.
const MESSAGES_IN_SWARMS: usize = 4;

/// The moments of one duel, ascending.
struct Duel {
    start: Time,
    /// Faults begin to wait for their event. The messages of the old leader have arrived by now, so an event
    /// concerns its successor.
    armed: Time,
    /// The successor has probably been elected.
    elected: Time,
    /// The old leader returns.
    returned: Time,
    /// Its successor returns.
    healed: Time,
    /// The remaining faults, such as slow clocks, are repaired.
    over: Time,
}

impl Duel {
    /// Draws the times of a duel, in sixths of `interval`. If no fault waits for an event (`has_event`), the
    /// successor stays connected, so `healed` equals `returned`.
    fn draw(start: Time, interval: Duration, has_event: bool, rng: &mut Rng) -> Duel {
        let sixth = interval / 6;
        let elected = start + rng.span(sixth * 5, sixth * 8);
        let returned = elected + rng.span(Duration::ZERO, sixth * 2);
        let healed = returned + rng.span(sixth * 4, sixth * 10) * u32::from(has_event);
        Duel { start, armed: start + sixth, elected, returned, healed, over: healed + sixth * 2 }
    }

    /// Returns when a fault begins, and when it is repaired. Packet faults cut off the old leader, so they
    /// end when it returns. Partitions cut off the successor, so they end at `healed`. A fault that stops
    /// nodes ends at `elected` if it waits for an event, and otherwise begins then.
    fn times(&self, request: &Request) -> (Time, Time) {
        let begin = if request.when.is_some() { self.armed } else { self.start };
        match request.intent.effect() {
            Effect::Network => (begin, self.returned),
            Effect::Partition => (begin, self.healed),
            effect if effect.stops_nodes() && request.when.is_some() => (begin, self.elected),
            effect if effect.stops_nodes() => (Time(self.elected.0 + 1), self.healed),
            _ => (begin, self.over),
        }
    }

    /// Returns the steps that ask each of the two leaders for another change of members. Each request is
    /// withdrawn at once: otherwise it would be repeated to the other leader, and a node that one of them has
    /// removed would be stopped.
    fn rival_changes(&self, request: &Request, is_first: bool, rng: &mut Rng) -> Vec<Step> {
        let mut steps = Vec::new();
        // The first change comes when the old leader is cut off.
        for at in [Time(self.start.0 + 1), self.elected] {
            steps.push(Step::inject(at, request.draw(is_first, Duration::ZERO, rng)));
            steps.push(Step::repair(at, request.intent.kind));
        }
        steps
    }
}

/// Draws duels until `end`, but no further one once there are more than `most` steps. An election should take
/// up to one `interval`.
pub(super) fn draw_duels(
    schedule: &Schedule,
    interval: Duration,
    end: Time,
    mut rng: Rng,
    most: usize,
) -> Plan {
    // Collect the distinct triggers of the faults. `None` stands for a duel without an event.
    let mut events = vec![None];
    for request in &schedule.faults {
        if !events.contains(&request.when) {
            events.push(request.when);
        }
    }
    rng.shuffle(&mut events);

    let mut plan = Plan(Vec::new());
    let mut start = Time::ZERO + schedule.timing.start + interval;
    for (number, event) in events.iter().cycle().enumerate() {
        if start + interval * 2 >= end || plan.0.len() > most || schedule.faults.is_empty() {
            break;
        }

        let duel = Duel::draw(start, interval, event.is_some(), &mut rng);
        let mut steps = Vec::new();
        // The first duel of each event has all faults that fit, so that each is tried. `is_first` also makes
        // `Request::draw` choose a form of the fault that takes effect in any cluster.
        let is_first = number < events.len();
        for request in choose(&schedule.faults, *event, is_first, &mut rng) {
            if request.intent.effect() == Effect::Members && request.when.is_none() {
                steps.extend(duel.rival_changes(request, is_first, &mut rng));
                steps.push(Step::repair(duel.over, request.intent.kind));
                continue;
            }

            let (at, until) = duel.times(request);
            let intent = request.draw(is_first, until.since(at), &mut rng);
            let repair = Step::repair(until.max(at + intent.span()), intent.kind);

            steps.push(Step { at, when: request.when, action: Action::Inject(intent) });
            if !steps.contains(&repair) {
                steps.push(repair);
            }
        }

        steps.sort_by_key(|step| step.at);
        for step in steps {
            plan.push_after_others(step);
        }
        start =
            plan.0.last().map_or(duel.over, |last| last.at.max(duel.over)) + rng.span(interval / 2, interval);
    }
    plan
}

/// Chooses the faults of a duel among those that wait for `event` or for no event. Of two conflicting faults
/// with the same trigger, only one is chosen. Unless `takes_all` is set, some optional faults are left out at
/// random.
fn choose<'s>(
    all: &'s [Request],
    event: Option<Trigger>,
    takes_all: bool,
    rng: &mut Rng,
) -> Vec<&'s Request> {
    let mut candidates: Vec<_> =
        all.iter().filter(|request| request.when.is_none() || request.when == event).collect();
    rng.shuffle(&mut candidates);

    let mut chosen: Vec<&Request> = Vec::new();
    for request in candidates {
        let conflicts = chosen.iter().any(|other| {
            other.when == request.when && other.intent.description.conflicts_with(request.intent.description)
        });
        let is_regular =
            request.when.is_some() || matches!(request.intent.effect(), Effect::Network | Effect::Members);
        if (takes_all || is_regular || rng.coin(0.7)) && !conflicts {
            chosen.push(request);
        }
    }
    chosen
}

impl Schedule {
    /// Draws a schedule of duels for `--swarm`. It has only kinds of faults that the user has requested.
    /// Returns `None` unless both packet faults and partitions are requested without restrictions.
    pub(super) fn swarm_of_duels(&self, messages: &[MessageKind], rng: &mut Rng) -> Option<Schedule> {
        let isolation = Request::from(Intent::new(FaultKind::Partition).variant("isolate"));
        let slow_clock = Intent::new(FaultKind::Clock).variant("drift").with(&RATE, *rng.pick(&SLOW_RATES)?);
        let slow_sync_ms = (self.interval.as_millis() as i64 / 8).max(1);

        let mut faults: Vec<Request> = vec![
            Intent::new(FaultKind::Packets).of(Selector::Primaries).with(&LOSS, 1000).into(),
            isolation.clone().at(Trigger::NewLeader),
            slow_clock.clone().of(Selector::Primaries).into(),
            Request::from(slow_clock).at(Trigger::NewLeader),
            Intent::new(FaultKind::Kill)
                .variant("restart")
                .of(Selector::One)
                .with(&DOWN, 1)
                .with(&UP, 1)
                .into(),
            Intent::new(FaultKind::Disk).variant("slow").of(Selector::All).with(&DELAY, slow_sync_ms).into(),
        ];

        // The sender of a message loses what it has not synced, and its only receiver is cut off.
        let mut messages = messages.to_vec();
        rng.shuffle(&mut messages);
        let crash = Request::from(Intent::new(FaultKind::Crash).of(Selector::Primaries).variant("lost"));
        for event in messages.into_iter().take(MESSAGES_IN_SWARMS).map(Trigger::Message) {
            faults.push(isolation.clone().at(event));
            faults.push(crash.clone().at(event));
        }

        // A system that tolerates the kill of only one node tolerates its restart, too.
        faults.retain(|Request { intent, .. }| {
            let of_one_node = Request::from(Intent::new(intent.kind).of(Selector::One));
            self.has_any(intent.kind)
                || intent.of == Some(Selector::One) && self.faults.contains(&of_one_node)
        });
        let order = Order { duels: true, ..Order::default() };
        let duels = Schedule { faults: normalized(faults), order, ..self.clone() };
        (self.has_any(FaultKind::Packets) && self.has_any(FaultKind::Partition)).then_some(duels)
    }
}
