//! # Nemesis: which faults to inject, and when
//!
//! A [`Plan`] is a list of steps, each a time and an [`Intent`] such as "isolate a leader". Intents name no
//! nodes, so a plan can be saved and followed on another cluster. When a step is due, [`Intent::resolve`]
//! chooses the nodes and returns the concrete [`Fault`](history::Fault). Plans are drawn at random from a
//! [`Schedule`], or written by hand.

// What a fault is, and which there are.
mod description;
mod durations;
mod faults;
mod intent;
mod parameters;
mod relative_nodes;
mod selector;
mod strike;

// From text to a plan.
mod files;
mod notation;
mod plan;
mod random;
mod request;
mod schedule;
mod stored;
mod toml_values;

// From a plan to faults.
mod corrupted_logs;
mod executor;

#[cfg(test)]
mod tests;

pub use description::{Effect, FaultType, Need, Variant};
pub use durations::{DurationRange, duration};
pub use executor::{Due, Executor, Snapshot};
pub use faults::describe;
pub use files::nemesis_file::NemesisFile;
pub use intent::Intent;
pub use notation::{AT_END, FaultError, FaultList, Registry, Selection};
pub use parameters::{NumberRange, Parameter, Setting, Unit};
pub use plan::{Action, Plan, Step};
pub use random::planner::MAX_STEPS;
pub use random::swarm::{swarm_interval, swarm_size};
pub use relative_nodes::{NamedEnd, RelativeNodes};
pub use request::Request;
pub use schedule::{Order, Schedule, Timing};
pub use selector::{ResolveContext, Selector};
pub use strike::Strike;
