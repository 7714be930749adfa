//! Chooses the strikes of one run.

use super::actions::{Action, Promise};
use super::ledger::{Ledger, Place, functions_in};
use cluster::Roles;
use history::{NodeId, Rng};
use linux::virtual_time::internal::Depth;
use nemesis::internal::{Registry, Strike};
use std::collections::BTreeMap;
use std::time::Duration;

/// The numbers of faults and of plain holds that a run can have. Systems differ in how long they take to recover. A hold costs
/// nothing, but many leave a system little time to work.
const MIXES: [(u64, u64); 6] = [(1, 100), (6, 50), (12, 12), (24, 4), (24, 24), (32, 4)];
/// The share of libraries once all own pairs were tried. They have more code than a program, and more users who have tested it.
const SHARE_OF_LIBRARIES: f64 = 0.15;
/// How much more often those functions get their turn that each request passes. Threads meet there, and a strike there is sure to hit.
const WEIGHT_OF_STEADY: usize = 4;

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

/// Pairs by their urgency, and then by the kind of their place, whether that is steady, and the role of its node.
type Ranks<'l> = BTreeMap<u32, BTreeMap<(&'l str, bool, Option<&'l str>), Vec<Pair<'l>>>>;

#[derive(Default)]
struct Queue<'l> {
    own: Ranks<'l>,
    libraries: Ranks<'l>,
}

impl<'l> Queue<'l> {
    fn add(&mut self, pair @ (name, place, action): Pair<'l>, is_changed: bool, roles: &'l Roles) {
        // A plain hold is often followed by some stop anyway, so a stop that aims at that can wait.
        let tries = place.tries[action as usize];
        let (rank, class) = (
            if tries == 0 && is_changed {
                0
            } else {
                2 * tries + 1 + u32::from(action == Action::StopAfterHold)
            },
            (name.split(':').next().unwrap_or_default(), place.is_steady(), roles.of(NodeId(place.node))),
        );
        let ranks = if place.is_own { &mut self.own } else { &mut self.libraries };
        ranks.entry(rank).or_default().entry(class).or_default().push(pair);
    }

    /// Takes one of the most urgent pairs. A small class gets more than its share, or a few renames would wait for thousands of
    /// functions.
    fn take(&mut self, rng: &mut Rng) -> Option<Pair<'l>> {
        let has_untried = self.own.first_key_value().is_some_and(|(rank, _)| *rank <= 2);
        let is_library = !has_untried && !self.libraries.is_empty() && rng.coin(SHARE_OF_LIBRARIES);
        let mut classes = if is_library { &mut self.libraries } else { &mut self.own }.first_entry()?;

        let weight =
            |class| if matches!(class, ("function" | "line", true, _)) { WEIGHT_OF_STEADY } else { 1 };
        let lots = classes.get().iter().flat_map(|(class, pairs)| {
            std::iter::repeat_n(*class, (pairs.len() + 1).ilog2() as usize * weight(*class))
        });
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
        let roles = promise.roles.clone();
        let is_allowed = Action::ALL.map(|action| promise.allows(action));

        let (mut holds, mut faults) = (Queue::default(), Queue::default());
        for (name, place) in scope.places.iter().filter(|(_, place)| place.witness.is_some()) {
            let is_changed = changed.is_some_and(|changed| functions_in(name).any(|it| changed.contains(it)));
            for action in Action::at(name).iter().filter(|action| is_allowed[**action as usize]) {
                if *action == Action::Hold { &mut holds } else { &mut faults }.add(
                    (name, place, *action),
                    is_changed,
                    &roles,
                );
            }
        }

        // The first pair decides where the run comes from, so even the rarest place is reached when it has its turn.
        let ((count, of_holds), mut begin) = (*rng.pick(&MIXES)?, 0);
        let first = if rng.coin(0.25) { holds.take(rng) } else { None }
            .or_else(|| faults.take(rng))
            .or_else(|| holds.take(rng))?;
        if let Some((run, time)) = first.1.witness.as_ref().filter(|_| !first.1.is_steady() && rng.coin(0.5))
        {
            promise = promise_of(run.seed)?;
            let earlier =
                run.strikes.iter().filter_map(|it| Strike::parse(it, &Registry::of_any_definition()).ok());
            let earlier = earlier.filter(|it| it.from <= Duration::from_millis(*time) && promise.covers(it));
            self.strikes.extend(earlier.map(|strike| strike.to_string()));

            (self.seed, self.target, begin) = (run.seed, Some(first.0.to_owned()), time.saturating_add(1));
            self.add(first, promise.strike((first.0, first.2), *time, rng));
        } else {
            if first.2 == Action::Hold { &mut holds } else { &mut faults }.add(first, true, &roles);
        }

        for (queue, count) in [(&mut faults, count), (&mut holds, of_holds)] {
            let count =
                count
                    .min(queue.own.values().flat_map(BTreeMap::values).map(Vec::len).sum::<usize>().max(1)
                        as u64);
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
            let mut strike = promise.strike((name, action), slot + rng.between(gap / 2, gap), rng);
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
