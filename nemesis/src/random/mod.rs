//! From the faults that are requested, and a seed, to a plan.

pub(crate) mod planner;
mod races;
mod rounds;
pub(crate) mod swarm;
