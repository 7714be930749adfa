//! The ways to choose strikes. Each has its own random stream, so that one can be left out without changing the draws of the others.

mod branches;
mod graceful_stops;
mod holds;
mod long_holds;
mod operations;
mod outages;
mod random_holds;
mod rare_code;
mod stops;

use super::aim::Draft;
use super::tuning::Tuning;
use history::Rng;

pub(super) struct Strategy {
    pub name: &'static str,
    /// Returns the share of the runs in which it takes part.
    pub share: fn(&Tuning) -> f64,
    /// Whether it also takes part in runs with many faults of the swarm.
    pub suits_storms: bool,
    pub add_strikes: fn(&mut Draft<'_>, &mut Rng),
}

/// Operations take a whole run, and a branch changes the seed, so these come first. Holds take all the room that is left.
pub(super) const ALL: &[Strategy] = &[
    Strategy {
        name: "operations",
        share: |it| it.operations,
        suits_storms: false,
        add_strikes: operations::add,
    },
    Strategy { name: "branches", share: |it| it.branches, suits_storms: true, add_strikes: branches::add },
    Strategy { name: "rare_code", share: |it| it.rare_code, suits_storms: true, add_strikes: rare_code::add },
    Strategy { name: "outages", share: |it| it.outages, suits_storms: false, add_strikes: outages::add },
    Strategy { name: "stops", share: |it| it.stops, suits_storms: false, add_strikes: stops::add },
    Strategy {
        name: "long_holds",
        share: |it| it.long_holds,
        suits_storms: true,
        add_strikes: long_holds::add,
    },
    Strategy {
        name: "graceful_stops",
        share: |it| it.graceful_stops,
        suits_storms: false,
        add_strikes: graceful_stops::add,
    },
    Strategy {
        name: "random_holds",
        share: |it| it.random_holds,
        suits_storms: true,
        add_strikes: random_holds::add,
    },
    Strategy { name: "holds", share: |it| it.holds, suits_storms: true, add_strikes: holds::add },
];
