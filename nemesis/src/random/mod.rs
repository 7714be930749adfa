//! From the faults that are requested, and a seed, to a plan.

pub(crate) mod draw;
pub(crate) mod leaderless;
pub(crate) mod planner;
pub(crate) mod races;
mod rounds;
pub(crate) mod style;
pub(crate) mod swarm;
