//! From the faults that are requested, and a seed, to a plan.

mod duels;
pub(crate) mod planner;
mod races;
mod rounds;
pub(crate) mod swarm;
mod tour;
