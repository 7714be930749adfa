//! The behaviour that was released. It passes through the conversions in both directions, and so tests the
//! rest of the crate too.

mod draws;
mod executor;
mod lists;
mod nemesis_files;
mod planner;
mod plans;
mod resolve;
mod shapes;
mod swarms;

use crate::*;
use cluster::Abilities;
use history::{AwaitedEvent, Fault, FaultKind, NodeId, Rng, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Returns whether a swarm may choose this variant.
fn is_sure(kind: FaultKind, variant: FaultVariant) -> bool {
    faults::describe(&kind.into()).variant(variant.name()).unwrap().is_in_swarms
}
