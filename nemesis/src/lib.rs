//! # Nemesis: which faults to inject, and when
//!
//! A [`Plan`] is a list of steps, each a time and an [`Intent`] such as "isolate a leader". Intents name no nodes, so
//! a plan can be saved and followed on another cluster. When a step is due, [`resolve()`] chooses the nodes and returns
//! the concrete [`Fault`](history::Fault). Plans are drawn at random from a [`NemesisSpec`], or written by hand.

mod check;
mod corrupted_logs;
mod durations;
mod executor;
mod fault_variant;
mod file;
mod flap;
mod grudge;
mod intent;
mod own;
mod plan;
mod random;
mod resolve;
pub mod roles;
mod selector;
mod spec;
mod typed_json;

pub use durations::{DurationRange, duration};
pub use executor::{ClusterView, NemesisAction, PlanExecutor};
pub use fault_variant::FaultVariant;
pub use flap::FLAP;
pub use intent::{Intent, Selector, Shape, Turnover};
pub use own::OwnNames;
pub use plan::{Plan, PlanStep};
pub use random::planner::{MAX_STEPS, limited_plan, plan, styled_plan};
pub use random::races::swarm_races;
pub use random::style::PlanStyle;
pub use random::swarm::{swarm, swarm_interval, swarm_size};
pub use resolve::{ResolveContext, Series, resolve};
pub use spec::{FaultParameters, FaultSpec, NemesisSpec, NumberRange};
