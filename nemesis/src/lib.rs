//! # Nemesis: which faults to inject, and when
//!
//! A [`Plan`] is a list of steps, each a time and an [`Intent`] such as "isolate a leader". Intents name no
//! nodes, so a plan can be saved and followed on another cluster. When a step is due, [`resolve()`] chooses
//! the nodes and returns the concrete [`Fault`](history::Fault). Plans are drawn at random from a
//! [`NemesisSpec`], or written by hand.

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

// From a plan to faults.
mod corrupted_logs;
mod executor;

mod compat;
#[doc(hidden)]
pub mod internal;

pub use compat::executor::{NemesisAction, PlanExecutor};
pub use compat::intent::{FLAP, Intent, Series, Shape, Turnover, resolve};
pub use compat::own_names::OwnNames;
pub use compat::plan::{Plan, PlanStep};
pub use compat::random::{limited_plan, plan, styled_plan, swarm, swarm_races};
pub use compat::roles;
pub use compat::spec::{FaultParameters, FaultSpec, NemesisSpec};
pub use compat::style::PlanStyle;
pub use compat::variant::FaultVariant;
pub use durations::{DurationRange, duration};
pub use executor::ClusterView;
pub use parameters::NumberRange;
pub use random::planner::MAX_STEPS;
pub use random::swarm::{swarm_interval, swarm_size};
pub use selector::{ResolveContext, Selector};
