//! The strikes of one run, and what the strategies share while they choose them.
//!
//! An [`Aim`] is the result: a seed and a list of strikes. To build it, all pairs of a reached place and an
//! allowed action go into two queues, one for holds and one for other faults. Then each strategy takes part
//! with its own probability, and adds strikes to a shared `Draft`. Most strategies divide the run into equal
//! periods, called *slots*, to spread their strikes. The parent module defines the other terms.

use super::actions::{Action, Promise};
use super::ledger::{Ledger, functions_in};
use super::queue::{Frequency, Pair, Queue};
use super::strategies;
use super::tuning::Tuning;
use history::{NodeId, Rng};
use linux::virtual_time::Depth;
use nemesis::Strike;
use runner::spec::faults::strikes::is_blind;

/// The largest total size of the strikes of a run. They are passed as one command-line argument, which Linux
/// limits to 128 KiB (`MAX_ARG_STRLEN`).
const MAX_BYTES: usize = 64 << 10;
/// The largest number of strikes in one slot. A slot gets several if each is unlikely to hit.
const PER_SLOT: usize = 5;

/// A run of a search.
#[derive(Debug, Clone)]
pub struct Aim {
    pub seed: u64,
    pub strikes: Vec<String>,
    /// The origin of each strike.
    pub(super) chosen: Vec<Chosen>,
    pub depth: Depth,
}

#[derive(Debug, Clone)]
pub(super) struct Chosen {
    pub strike: String,
    pub strategy: &'static str,
    /// The place and the action of the strike, if the ledger counts a hit as a try of that pair.
    pub pair: Option<(String, Action)>,
}

/// A run whose strikes are being chosen.
pub(super) struct Draft<'d> {
    pub aim: Aim,
    pub tuning: &'d Tuning,
    /// The faults that this run may use: those of `whole_promise`, but only a random share of the custom
    /// ones.
    pub promise: Promise,
    /// All faults that the system tolerates.
    pub whole_promise: &'d Promise,
    /// The pairs whose action is a plain hold.
    pub holds: Queue<'d>,
    /// The pairs with any other action.
    pub faults: Queue<'d>,
    /// Whether a strategy has taken the whole run.
    pub is_complete: bool,
    /// Whether strategies that add many stops may still take part.
    may_stop: bool,
    /// The name of the strategy that is adding its strikes.
    strategy: &'static str,
}

impl Aim {
    /// Lets the strategies add their strikes.
    pub(super) fn with_strikes(
        self,
        ledger: &Ledger,
        scope: &str,
        tuning: &Tuning,
        whole_promise: &Promise,
    ) -> Aim {
        let mut promise = whole_promise.clone();
        let streams = Rng::new(self.seed).split("search");
        promise.keep_custom_faults(0.3, &mut streams.split("kept operations"));
        let has_stock = streams.split("stock").coin(tuning.stock_services);

        let roles = promise.roles.clone();
        // Queue each allowed action at each place that a run has reached. Most runs leave out the places of
        // stock services, which the user has not built.
        let mut holds = Queue::default();
        let mut faults = Queue::default();
        if let Some(scope) = ledger.scopes.get(scope) {
            let changed = ledger
                .systems
                .get(&scope.system)
                .map(|system| &system.changed)
                .filter(|functions| !functions.is_empty());
            let is_allowed = Action::ALL.map(|action| promise.allows(action));
            for (name, place) in scope.places.iter().filter(|(_, place)| place.is_reached) {
                let chance = scope.chance_of(place);
                let role = roles.of(NodeId(place.node));
                if !has_stock
                    && role.is_some_and(|role| promise.stock_roles.iter().any(|stock| stock == role))
                {
                    continue;
                }
                let is_changed = changed
                    .is_some_and(|changed| functions_in(name).any(|function| changed.contains(function)));
                for &action in Action::at(name).iter().filter(|action| is_allowed[**action as usize]) {
                    let queue = if action == Action::Hold { &mut holds } else { &mut faults };
                    queue.add(Pair { name, place, action, chance, is_changed, role });
                }
            }
        }

        // A third of the seeds are blind: their runs keep all random faults of the swarm. In a cluster, those
        // reach rare code, but leave no time for more stops.
        let may_stop = !is_blind(self.seed) || promise.nodes == 1;
        // While no pair in own code is known, as in the first run, every enabled strategy takes part.
        let is_first = holds.own_pairs() + faults.own_pairs() == 0;
        let mut draft = Draft {
            aim: self,
            tuning,
            promise,
            whole_promise,
            holds,
            faults,
            is_complete: false,
            may_stop,
            strategy: "",
        };
        for strategy in strategies::ALL {
            let mut rng = streams.split(strategy.name);
            let share = (strategy.share)(tuning);
            let has_room = !draft.is_complete && (draft.may_stop || !strategy.stops_often);
            if has_room && (rng.coin(share) || (is_first && share > 0.0)) {
                draft.strategy = strategy.name;
                (strategy.add_strikes)(&mut draft, &mut rng);
            }
        }
        draft.aim
    }
}

impl<'d> Draft<'d> {
    /// Adds a strike that the ledger does not count as a try of any pair.
    pub fn add_free(&mut self, strike: Option<Strike>) {
        self.push(strike, None);
    }

    /// Adds a strike that counts as a try of `pair` if it hits.
    pub fn add(&mut self, pair: Pair<'_>, strike: Option<Strike>) {
        self.push(strike, Some((pair.name.to_owned(), pair.action)));
    }

    /// Keeps later strategies from adding stops, which would end a long hold, a shutdown or a catch-up before
    /// it has had its effect.
    pub fn forbid_further_stops(&mut self) {
        self.may_stop = false;
    }

    fn push(&mut self, strike: Option<Strike>, pair: Option<(String, Action)>) {
        let Some(strike) = strike.map(|strike| strike.to_string()) else { return };
        let used: usize = self.aim.strikes.iter().map(String::len).sum();
        if used + strike.len() <= MAX_BYTES && !self.aim.strikes.contains(&strike) {
            self.aim.strikes.push(strike.clone());
            self.aim.chosen.push(Chosen { strike, strategy: self.strategy, pair });
        }
    }

    /// Divides the run into `count` periods, and returns the beginning and the length of each in
    /// milliseconds. The last tenth of the run shows what the last strike has done.
    pub fn slots(&self, count: u64) -> Vec<(u64, u64)> {
        let length = (self.promise.milliseconds * 9 / 10 / count.max(1)).max(1);
        (0..count).map(|slot| (slot * length, length)).collect()
    }

    /// Adds strikes at the pairs of a queue that were tried least, of which about one hits in each of `count`
    /// periods. A small program gets its pairs several times, because a strike meets another thread only now
    /// and then.
    pub fn fill_slots(&mut self, all: &Queue<'d>, count: u64, rng: &mut Rng) {
        let mut queue = all.clone();
        for (slot, length) in self.slots(count) {
            if queue.own_pairs() == 0 {
                queue = all.clone();
            }
            let Some(class) = queue.draw_class(|_| true, rng) else { return };

            // Add strikes until the expected number of hits in this slot exceeds one half.
            let mut expected_hits = 0.0;
            for _ in 0..PER_SLOT {
                let Some(pair) = queue.take(class, rng) else { break };
                // A place that is not steady may be reached only once, so its strike may begin to wait at any
                // time before the end of the slot.
                let is_steady = class.frequency == Frequency::Steady;
                let from = rng.between(if is_steady { slot + length / 2 } else { 0 }, slot + length);
                let Some(mut strike) = self.promise.strike(pair.name, pair.action, from, rng) else {
                    break;
                };

                // The first visit is mostly that of the leader, or the first of several in a request.
                let nth = rng.between(1, 4) as u16;
                strike.at.nth = if is_steady && nth > 1 { Some(nth) } else { None };
                if strike.is_hold() {
                    strike.at.held = strike.at.held.min(Some(std::time::Duration::from_millis(length)));
                }
                self.add(pair, Some(strike));

                expected_hits += if is_steady { pair.chance } else { pair.chance / 2.0 };
                if expected_hits > 0.5 {
                    break;
                }
            }
        }
    }
}
