//! Tests that pass through several modules: from the notation to plans, and from plans to faults.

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
use history::{Fault, FaultKind, NodeId, Rng, Time, Trigger};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Parses a fault. A name that is no built-in kind is that of a custom fault.
fn request(text: &str) -> Request {
    Registry::of_any_definition().parse(text).unwrap().remove(0)
}

fn requests(list: &str) -> Vec<Request> {
    list.split(',').map(request).collect()
}

fn intent(text: &str) -> Intent {
    request(text).intent
}

/// Returns a step for a fault that leaves nothing open.
fn step(at: Time, text: &str) -> Step {
    let Request { intent, when, .. } = request(text);
    Step { at, when, action: Action::Inject(intent) }
}

fn printed(request: &Request) -> String {
    Registry::default().print(request)
}

/// Returns the kinds that a correct system survives.
fn survivable() -> impl Iterator<Item = FaultKind> {
    FaultKind::built_in().filter(|kind| describe(*kind).is_in_all)
}

/// Returns a cluster with these members and leaders, and with the spare node n9.
fn context<'c>(nodes: &'c [NodeId], primaries: &'c [NodeId]) -> ResolveContext<'c> {
    ResolveContext { nodes, spares: &[NodeId(9)], primaries, subject: None }
}
