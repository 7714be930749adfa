//! The strategies by which a search chooses the strikes of a run.
//!
//! A strike is a single fault at a place, that is, at a point in a program. A hold is a strike that pauses
//! one thread there. Each strategy takes part in a share of the runs, and adds its strikes to the `Draft` of
//! the run. Each has its own random stream, so that one can be left out without changing the draws of the
//! others.

mod custom_faults;
mod graceful_stops;
mod holds;
mod long_holds;
mod outages;
mod random_holds;
mod rare_code;
mod stops;

use super::aim::Draft;
use super::tuning::Tuning;
use history::Rng;

pub(super) struct Strategy {
    pub name: &'static str,
    /// Returns the share of the runs in which the strategy takes part.
    pub share: fn(&Tuning) -> f64,
    /// Whether the strategy stops nodes so often that it must stay out of runs in which an earlier strategy
    /// needs calm nodes.
    pub stops_often: bool,
    pub add_strikes: fn(&mut Draft<'_>, &mut Rng),
}

/// Each strategy can keep later ones out of its run, so those that need calm nodes come before `stops`.
pub(super) const ALL: &[Strategy] = &[
    Strategy {
        name: "custom_faults",
        share: |tuning| tuning.custom_faults,
        stops_often: true,
        add_strikes: custom_faults::add,
    },
    Strategy {
        name: "rare_code",
        share: |tuning| tuning.rare_code,
        stops_often: false,
        add_strikes: rare_code::add,
    },
    Strategy {
        name: "outages",
        share: |tuning| tuning.outages,
        stops_often: true,
        add_strikes: outages::add,
    },
    Strategy {
        name: "long_holds",
        share: |tuning| tuning.long_holds,
        stops_often: false,
        add_strikes: long_holds::add,
    },
    Strategy {
        name: "graceful_stops",
        share: |tuning| tuning.graceful_stops,
        stops_often: true,
        add_strikes: graceful_stops::add,
    },
    Strategy { name: "stops", share: |tuning| tuning.stops, stops_often: true, add_strikes: stops::add },
    Strategy {
        name: "random_holds",
        share: |tuning| tuning.random_holds,
        stops_often: false,
        add_strikes: random_holds::add,
    },
    Strategy { name: "holds", share: |tuning| tuning.holds, stops_often: false, add_strikes: holds::add },
];
