//! Plans in which the faults of all kinds come together, round after round: `--nemesis …,rounds`.
//!
//! A deposed leader does harm only if several faults meet: it is cut off, its clock is too slow to notice
//! that, and it gets a request or a change of members meanwhile. Faults that are drawn one by one seldom meet
//! so.

use crate::description::Effect;
use crate::plan::{Action, Plan, Step};
use crate::request::Request;
use crate::schedule::Schedule;
use history::{Rng, Time};
use std::time::Duration;

/// The mean pauses between rounds, in thousandths of the interval. Each plan draws one of them. The shortest
/// leaves the nodes no time to repair their logs.
const PAUSES: [u32; 4] = [20, 20, 150, 600];

/// The largest number of changes of members in a round.
const MOST_CHANGES: u64 = 3;

/// Draws rounds of about one `interval` each until `end`, but no further one once there are more than `most`
/// steps.
pub(super) fn draw_rounds(
    schedule: &Schedule,
    interval: Duration,
    end: Time,
    mut rng: Rng,
    most: usize,
) -> Plan {
    let pause = interval * rng.pick(&PAUSES).copied().unwrap_or_default() / 1000;
    let requests = &schedule.faults;
    let mut rounds = Rounds { requests, unused: requests.iter().collect(), rng, plan: Plan(Vec::new()) };

    let mut start = Time::ZERO + schedule.timing.start + interval;
    while start + interval * 2 < end && rounds.plan.0.len() <= most && !requests.is_empty() {
        let length = rounds.rng.span(interval / 2, interval * 3 / 2);
        let pause = rounds.rng.span(Duration::ZERO, pause * 2);
        start = rounds.add(start, length, pause);
    }
    rounds.plan
}

/// Whether a fault can be in one round with another.
fn can_join(request: &Request, other: &Request) -> bool {
    // A partition may grow at an event.
    let adds_to =
        other.intent.effect() == Effect::Partition && other.when.is_some() != request.when.is_some();
    adds_to || !other.intent.description.conflicts_with(request.intent.description)
}

/// Whether a fault takes part in every round.
fn is_regular(request: &Request) -> bool {
    request.when.is_none()
        && matches!(request.intent.effect(), Effect::Partition | Effect::Clocks | Effect::Members)
}

struct Rounds<'s> {
    requests: &'s [Request],
    /// The faults that were in no round yet.
    unused: Vec<&'s Request>,
    rng: Rng,
    plan: Plan,
}

impl<'s> Rounds<'s> {
    /// Chooses the faults of a round, of which none conflict. Partitions, clocks and members take part in
    /// every round. Other kinds stop or slow down nodes, so they take part in half of the rounds.
    fn choose(&mut self) -> Vec<&'s Request> {
        // Faults that were in no round yet come first, so they win conflicts.
        let mut order: Vec<&Request> = self.requests.iter().collect();
        self.rng.shuffle(&mut order);
        order.sort_by_key(|request| !self.unused.contains(request));

        let mut candidates: Vec<&Request> = Vec::new();
        for request in order {
            if candidates.iter().all(|other| can_join(request, other)) {
                candidates.push(request);
            }
        }

        let is_alone = candidates.len() == 1;
        candidates.retain(|request| {
            self.rng.coin(0.5) || is_alone || is_regular(request) || self.unused.contains(request)
        });
        candidates
    }

    /// Adds a round, and returns when the next one can begin.
    fn add(&mut self, start: Time, length: Duration, pause: Duration) -> Time {
        let chosen = self.choose();
        let mut steps = Vec::new();
        let mut end = start + length;
        let deposes_leader = chosen
            .iter()
            .any(|request| request.intent.effect() == Effect::Partition && request.when.is_none());
        for request in &chosen {
            end = end.max(self.add_fault(request, start, length, &mut steps));
            if !deposes_leader && let Some(intent) = request.provocation() {
                steps.push(Step::inject(start, intent));
            }
        }

        // Clocks are repaired last, so a deposed leader is back in the network before it notices anything.
        for request in &chosen {
            // Members may stay changed.
            if request.intent.effect() == Effect::Members && !self.rng.coin(0.5) {
                continue;
            }
            let at = if request.intent.effect() == Effect::Clocks { end + pause } else { end };
            let repair = Step::repair(at, request.intent.kind);
            if !steps.contains(&repair) {
                steps.push(repair);
            }
        }

        let of_clocks =
            chosen.iter().map(|request| &request.intent).find(|intent| intent.effect() == Effect::Clocks);
        // Among steps at the same time, clock faults come first: they must reach the leader before another
        // fault deposes it.
        steps.sort_by_key(|step| (step.at, of_clocks.is_none_or(|clocks| clocks.kind != step.action.kind())));
        for step in steps {
            self.plan.push_after_others(step);
        }
        end + pause
    }

    /// Adds the steps that inject one fault in a round, and returns when the last of them is done.
    fn add_fault(&mut self, request: &Request, start: Time, length: Duration, steps: &mut Vec<Step>) -> Time {
        let effect = request.intent.effect();
        // The first fault of each request is drawn in a form that takes effect in any cluster.
        let is_first = self.unused.contains(&request);
        self.unused.retain(|unused| *unused != request);

        let times = if effect == Effect::Members { self.rng.between(1, MOST_CHANGES) } else { 1 };
        let mut end = start;
        for _ in 0..times {
            // Membership changes, and most faults that stop nodes, come at a random time within the round.
            let is_later = request.when.is_none()
                && (effect == Effect::Members || effect.stops_nodes() && self.rng.coin(0.7));
            let delay = if is_later { self.rng.span(Duration::ZERO, length) } else { Duration::ZERO };

            let intent = request.draw(is_first, length - delay, &mut self.rng);
            end = end.max(start + delay + intent.span());
            steps.push(Step { at: start + delay, when: request.when, action: Action::Inject(intent) });
        }
        end
    }
}
