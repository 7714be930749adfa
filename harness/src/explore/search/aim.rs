//! Chooses the strikes of one run.

use super::actions::{Action, Promise};
use super::ledger::{Ledger, functions_in};
use super::queue::{Frequency, Pair, Queue};
use history::{NodeId, Rng};
use linux::virtual_time::internal::Depth;
use nemesis::internal::{Registry, Strike};
use std::time::Duration;

/// The numbers of faults and of plain holds that a run can have. Systems differ in how long they take to recover. A hold costs
/// nothing, but many leave a system little time to work.
const MIXES: [(u64, u64); 6] = [(4, 120), (12, 40), (12, 2), (24, 12), (32, 2), (32, 2)];
/// The numbers of holds in a system that is never stopped.
const ONLY_HOLDS: [(u64, u64); 3] = [(2, 240), (2, 120), (6, 40)];
/// The share of the runs that repeat an earlier one up to a rare place.
const SHARE_OF_BRANCHES: f64 = 0.35;
/// The size of all strikes of a run. They are one argument of a command, which Linux limits to twice as much.
const MAX_BYTES: usize = 64 << 10;
/// So many further sets of faults wait for rare places all the time. A run that meets one by itself saves a branch.
const SLOTS_OF_RARE: u64 = 4;
/// The largest number of strikes that share a time, because each is unlikely to hit.
const PER_SLOT: usize = 5;
/// A role with no more usual places in its own code gets a hold at each of them in every run with strikes.
const PLACES_OF_SMALL_ROLE: usize = 100;

/// A run of a search.
#[derive(Debug, Clone)]
pub struct Aim {
    pub seed: u64,
    pub strikes: Vec<String>,
    /// The strikes that are not just repeated, each with its place and action.
    pub(super) pairs: Vec<(String, String, Action)>,
    /// The place at which it branches from an earlier run.
    pub(super) target: Option<String>,
    pub depth: Depth,
}

impl Aim {
    /// Adds strikes at the pairs that were tried least. `promise_of` returns what the system tolerates in the run with a seed.
    pub(super) fn add_strikes(
        &mut self,
        ledger: &Ledger,
        scope: &str,
        promise_of: &dyn Fn(u64) -> Option<Promise>,
        rng: &mut Rng,
    ) -> Option<()> {
        let (scope, mut promise) = (ledger.scopes.get(scope)?, promise_of(self.seed)?);
        let changed = ledger.systems.get(&scope.system).map(|it| &it.changed).filter(|it| !it.is_empty());
        promise.leave_out_operations(rng);
        let roles = promise.roles.clone();
        let is_allowed = Action::ALL.map(|action| promise.allows(action));

        let (mut holds, mut faults) = (Queue::default(), Queue::default());
        for (name, place) in scope.places.iter().filter(|(_, place)| place.witness.is_some()) {
            let is_changed = changed.is_some_and(|changed| functions_in(name).any(|it| changed.contains(it)));
            let (chance, role) = (scope.chance_of(place), roles.of(NodeId(place.node)));
            for &action in Action::at(name).iter().filter(|action| is_allowed[**action as usize]) {
                let queue = if action == Action::Hold { &mut holds } else { &mut faults };
                queue.add(Pair { name, place, action, chance, is_changed, role });
            }
        }

        // Even the rarest place is reached when it has its turn, because the run then comes from its witness.
        let queue = if faults.own_pairs() > 0 && rng.coin(0.9) { &mut faults } else { &mut holds };
        let rare = queue.draw_class(Some(Frequency::Rare), rng).filter(|_| rng.coin(SHARE_OF_BRANCHES));
        let mut begin = 0;
        let has_valid_witness =
            |pair: &Pair<'_>| pair.place.witness.as_ref().is_some_and(|(run, _)| !run.has_failed);
        if let Some(pair) = rare.and_then(|class| queue.take(class, rng)).filter(has_valid_witness) {
            promise = promise_of(pair.place.witness.as_ref()?.0.seed)?;
            begin = self.branch(pair, queue.around(pair.place), &promise, rng)?;
        }

        let is_stopped = promise.allows(Action::StopDuringHold) || holds.own_pairs() == 0;
        let (of_faults, of_holds) = *rng.pick(if is_stopped { &MIXES[..] } else { &ONLY_HOLDS })?;

        self.hold_small_roles(&mut holds, &promise, begin, rng);
        if of_faults <= 12 {
            self.strikes.extend(promise.outages(begin, rng).iter().map(Strike::to_string));
        }
        for _ in 0..of_faults.min(SLOTS_OF_RARE) {
            self.fill_slot(&mut faults, Some(Frequency::Rare), &promise, (begin, begin, 0), rng);
        }
        for (queue, count) in [(&mut faults, of_faults.min(promise.most_stops())), (&mut holds, of_holds)] {
            let count = count.min(queue.own_pairs().max(1) as u64);
            // The last part of the main phase shows what the last strike has done.
            let gap = (promise.milliseconds * 9 / 10 / count).max(1);
            for slot in (0..count).map(|slot| slot * gap).filter(|slot| *slot >= begin) {
                self.fill_slot(queue, None, &promise, (begin, slot, gap), rng);
            }
        }
        Some(())
    }

    /// Holds small roles at each of their places. They would wait for the thousands of functions of their database, and a hold
    /// meets another thread only now and then.
    fn hold_small_roles(&mut self, holds: &mut Queue<'_>, promise: &Promise, begin: u64, rng: &mut Rng) {
        let end = (promise.milliseconds * 9 / 10).max(begin);
        let mut all =
            Vec::from_iter(holds.take_of_small_roles(PLACES_OF_SMALL_ROLE).into_iter().filter_map(|pair| {
                let strike = promise.strike((pair.name, pair.action), rng.between(begin, end), rng)?;
                Some((strike.to_string().len(), pair, strike))
            }));

        // Half of the room stays for faults, however many such roles there are.
        let mut size: usize = all.iter().map(|it| it.0).sum();
        while size > self.room() / 2 {
            size -= all.swap_remove(rng.below(all.len() as u64) as usize).0;
        }
        all.into_iter().for_each(|(_, pair, strike)| self.add(pair, Some(strike)));
    }

    /// Repeats the witness of a pair up to its place, and strikes there. Returns the millisecond from which other strikes may come.
    fn branch(
        &mut self,
        pair: Pair<'_>,
        mut near: Queue<'_>,
        promise: &Promise,
        rng: &mut Rng,
    ) -> Option<u64> {
        let (run, time) = pair.place.witness.as_ref()?;
        let earlier =
            run.strikes.iter().filter_map(|it| Strike::parse(it, &Registry::of_any_definition()).ok());
        let earlier = earlier.filter(|it| it.from <= Duration::from_millis(*time) && promise.covers(it));
        self.strikes.extend(earlier.map(|strike| strike.to_string()));
        self.seed = run.seed;

        // What follows a rare event is often stored by common code, whose places were tried only with common data.
        let at_sync =
            promise.stop_at_next_sync(NodeId(pair.place.node), *time, rng).filter(|_| rng.coin(0.4));
        if let Some(strike) = at_sync {
            self.strikes.push(strike.to_string());
        } else {
            self.target = Some(pair.name.to_owned());
            self.add(pair, promise.strike((pair.name, pair.action), *time, rng));
        }

        // A system mostly tries again what a fault has interrupted.
        let begin = time.saturating_add(50);
        for _ in 0..PER_SLOT {
            let Some(next) = near.draw_class(None, rng).and_then(|class| near.take(class, rng)) else {
                break;
            };
            self.add(next, promise.strike((next.name, next.action), begin, rng));
        }
        Some(begin)
    }

    /// Adds strikes of which about one hits from this time on. One that waits in vain costs nothing.
    fn fill_slot(
        &mut self,
        queue: &mut Queue<'_>,
        only: Option<Frequency>,
        promise: &Promise,
        (begin, slot, gap): (u64, u64, u64),
        rng: &mut Rng,
    ) -> Option<()> {
        let (class, mut hits) = (queue.draw_class(only, rng)?, 0.0);
        for _ in 0..PER_SLOT {
            let pair = queue.take(class, rng)?;
            // Another place may come only once.
            let from = rng.between(if pair.place.is_steady { slot + gap / 2 } else { begin }, slot + gap);
            let mut strike = promise.strike((pair.name, pair.action), from, rng)?;
            // The first visit is mostly that of the leader, or the first of several in a request.
            strike.at.nth = Some(rng.between(1, 4) as u16).filter(|nth| *nth > 1 && pair.place.is_steady);
            if strike.is_hold() {
                strike.at.held = strike.at.held.min(Some(Duration::from_millis(gap)));
            }
            self.add(pair, Some(strike));

            hits += if pair.place.is_steady { pair.chance } else { pair.chance / 2.0 };
            if hits > 0.5 {
                break;
            }
        }
        Some(())
    }

    /// Returns how many bytes further strikes may have.
    fn room(&self) -> usize {
        MAX_BYTES.saturating_sub(self.strikes.iter().map(String::len).sum())
    }

    fn add(&mut self, Pair { name, action, .. }: Pair<'_>, strike: Option<Strike>) {
        let is_new = self.pairs.iter().all(|(_, place, it)| *it != action || place != name);
        let text = strike.map(|strike| strike.to_string()).filter(|text| is_new && text.len() <= self.room());
        self.pairs.extend(text.clone().map(|text| (text, name.to_owned(), action)));
        self.strikes.extend(text);
    }
}
