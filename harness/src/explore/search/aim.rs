//! Chooses the strikes of one run.

use super::actions::{Action, Promise};
use super::ledger::{Ledger, Place, functions_in};
use history::Rng;
use linux::virtual_time::internal::Depth;
use nemesis::internal::{Registry, Strike};
use std::collections::BTreeMap;
use std::time::Duration;

/// The numbers of faults that a run can have. Systems differ in how long they take to recover.
const FAULTS: [u64; 4] = [5, 10, 10, 16];
/// Holds cost nothing, so a run gets more of them.
const HOLDS: u64 = 24;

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

type Pair<'l> = (&'l str, &'l Place, Action);

/// The pairs by their urgency, and then by their classes.
#[derive(Default)]
struct Queue<'l>(BTreeMap<u32, BTreeMap<(&'l str, bool), Vec<Pair<'l>>>>);

impl<'l> Queue<'l> {
    fn add(&mut self, pair @ (name, place, action): Pair<'l>, is_changed: bool) {
        // Libraries have more code than a program, and more users who have tested it.
        let urgency = match (place.tries[action as usize], place.is_own) {
            (0, true) => u32::from(!is_changed),
            (tries, true) => 2 + tries,
            (tries, false) => 2 + 8 * tries,
        };
        let class = (name.split(':').next().unwrap_or_default(), place.is_steady());
        self.0.entry(urgency).or_default().entry(class).or_default().push(pair);
    }

    /// Takes one of the most urgent pairs. A small class gets more than its share, or a few renames would wait for thousands of
    /// functions.
    fn take(&mut self, rng: &mut Rng) -> Option<Pair<'l>> {
        let mut classes = self.0.first_entry()?;
        let lots =
            classes.get().iter().flat_map(|(class, pairs)| std::iter::repeat_n(*class, pairs.len().isqrt()));
        let class = *rng.pick(&Vec::from_iter(lots))?;
        let pairs = classes.get_mut().get_mut(&class)?;

        let pair = pairs.swap_remove(rng.below(pairs.len() as u64) as usize);
        if classes.get().values().all(Vec::is_empty) {
            classes.remove();
        }
        Some(pair)
    }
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
        let is_allowed = Action::ALL.map(|action| promise.allows(action));

        let (mut holds, mut faults) = (Queue::default(), Queue::default());
        for (name, place) in scope.places.iter().filter(|(_, place)| place.witness.is_some()) {
            let is_changed = changed.is_some_and(|changed| functions_in(name).any(|it| changed.contains(it)));
            for action in Action::at(name).iter().filter(|action| is_allowed[**action as usize]) {
                if *action == Action::Hold { &mut holds } else { &mut faults }
                    .add((name, place, *action), is_changed);
            }
        }

        // The first pair decides where the run comes from, so even the rarest place is reached when it has its turn.
        let (count, mut begin) = (*rng.pick(&FAULTS)?, 0);
        let first = if rng.coin(0.25) { holds.take(rng) } else { None }
            .or_else(|| faults.take(rng))
            .or_else(|| holds.take(rng))?;
        if let Some((run, time)) = first.1.witness.as_ref().filter(|_| rng.coin(0.5)) {
            promise = promise_of(run.seed)?;
            let earlier =
                run.strikes.iter().filter_map(|it| Strike::parse(it, &Registry::of_any_definition()).ok());
            let earlier = earlier.filter(|it| it.from <= Duration::from_millis(*time) && promise.covers(it));
            self.strikes.extend(earlier.map(|strike| strike.to_string()));

            (self.seed, self.target, begin) = (run.seed, Some(first.0.to_owned()), time.saturating_add(1));
            self.add(first, promise.strike((first.0, first.2), *time, promise.milliseconds / count, rng));
        }

        for (queue, count) in [(&mut faults, count), (&mut holds, HOLDS)] {
            // The last part of the main phase shows what the last strike has done.
            let gap = (promise.milliseconds * 9 / 10 / count).max(1);
            for slot in (0..count).map(|slot| slot * gap).filter(|slot| *slot >= begin) {
                self.fill_slot(queue, &promise, (slot, gap), rng);
            }
        }
        Some(())
    }

    /// Adds a strike that is likely to hit in this time. A place that comes only now and then may not, and so shares it with another.
    fn fill_slot(
        &mut self,
        queue: &mut Queue<'_>,
        promise: &Promise,
        (slot, gap): (u64, u64),
        rng: &mut Rng,
    ) {
        for _ in 0..2 {
            let Some(pair @ (name, place, action)) = queue.take(rng) else { return };
            let mut strike = promise.strike((name, action), slot + rng.between(gap / 2, gap), gap, rng);
            // The first visit is mostly that of the leader, or the first of several in a request.
            let nth = Some(rng.between(1, 4) as u16).filter(|nth| *nth > 1 && place.is_steady());
            strike.iter_mut().for_each(|strike| strike.at.nth = nth);

            self.add(pair, strike);
            if place.is_steady() {
                return;
            }
        }
    }

    fn add(&mut self, (place, _, action): Pair<'_>, strike: Option<Strike>) {
        let text = strike.map(|strike| strike.to_string());
        self.pairs.extend(text.clone().map(|text| (text, place.to_owned(), action)));
        self.strikes.extend(text);
    }
}
