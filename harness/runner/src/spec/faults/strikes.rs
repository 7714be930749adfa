//! Converts strikes between three forms: the text of `--strike`, the [`Ambush`] that the simulator takes, and
//! the events of a history.
//!
//! A *strike* is a fault that waits, from a given time on, until a thread reaches a *place* in a program, as
//! in `2.5s:kill:held=150ms@function:flush`. A *hold* only stops the thread there for a while. A *hit* is the
//! moment at which a strike meets its place; the history records it as a [`Fault::Hold`].

use super::registry;
use crate::spec::TestSpec;
use cluster::HarnessError;
use history::{Event, Fault, History, NodeId, Time};
use linux::virtual_time::Ambush;
use nemesis::{Registry, Strike};
use systems::SystemSpec;

/// The value of `--strike` for a run without strikes that otherwise equals a run with them.
pub const NONE: &str = "none";

/// Returns whether a guided search leaves this seed to the unguided swarm. It does so with a third of the
/// seeds, in case its guidance is wrong. The other seeds get fewer ordinary faults, because strikes need
/// servers that are running and have work.
pub fn is_blind(seed: u64) -> bool {
    // Fibonacci hashing: the constant is 2^64 divided by the golden ratio. Unlike `seed % 3`, it spreads the
    // chosen seeds evenly over shards and over workloads that take turns.
    seed.wrapping_sub(1).wrapping_mul(0x9e37_79b9_7f4a_7c15) < u64::MAX / 3
}

/// Returns the strikes of a test.
///
/// # Errors
/// If one is invalid.
pub fn parse(spec: &TestSpec, system: &SystemSpec) -> Result<Vec<Strike>, HarnessError> {
    let texts = spec.strikes.iter().filter(|text| text.trim() != NONE);
    texts.map(|text| Strike::parse(text, &registry(system)).map_err(refused)).collect()
}

/// Returns the error for a strike that is invalid or impossible.
pub(super) fn refused(why: impl std::fmt::Display) -> HarnessError {
    HarnessError::new("use --strike", why)
}

/// Converts a strike into the form that the simulator takes.
pub fn ambush(strike: &Strike) -> Ambush {
    Ambush {
        from: strike.from,
        place: strike.at.place.to_owned(),
        hosts: strike.nodes().iter().map(|node| node.0).collect(),
        nth: strike.at.nth.unwrap_or(1),
        held: strike.at.held.unwrap_or_default(),
        fault_after: if strike.is_hold() { None } else { Some(strike.at.after.unwrap_or_default()) },
        fault: strike.to_string(),
    }
}

/// Returns the text of the strike, the place and the node, if a fault is the record of a hit.
pub fn of_hold(fault: &Fault) -> Option<(&str, &str, NodeId)> {
    let Fault::Hold { nodes, hit: Some(hit) } = fault else { return None };
    Some((&hit.strike, &hit.place, *nodes.first()?))
}

/// Returns the time, the text of the strike and the exact place of each hit in a history.
pub fn of_hits(history: &History) -> impl Iterator<Item = (Time, String, String)> {
    history.entries().iter().filter_map(|entry| {
        let Event::Inject(fault) = &entry.event else { return None };
        let (strike, place, _) = of_hold(fault)?;
        Some((entry.time, strike.to_owned(), place.to_owned()))
    })
}

/// Returns the strikes that repeat the hits of a history, each at the exact place of its hit.
pub fn recorded(history: &History) -> Vec<Strike> {
    of_hits(history).filter_map(|(_, strike, place)| at_place(&strike, &place)).collect()
}

/// Parses the text of a strike, with `place` instead of the place that it names.
fn at_place(strike: &str, place: &str) -> Option<Strike> {
    let (before_place, _) = strike.split_once('@')?;
    Strike::parse(&format!("{before_place}@{place}"), &Registry::of_any_definition()).ok()
}
