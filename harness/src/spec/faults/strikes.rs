//! The strikes of a test: as `--strike` gives them, as a world takes them, and as a history records them.

use super::registry;
use crate::spec::TestSpec;
use cluster::HarnessError;
use history::internal::{Fault, HOLD, Kind, STRIKE};
use history::{Event, History, NodeId, Time};
use linux::virtual_time::internal::Ambush;
use nemesis::internal::{Registry, Strike};
use systems::internal::SystemSpec;

/// The value of `--strike` for a run without strikes that otherwise equals a run with them.
pub const NONE: &str = "none";

/// Returns whether a search leaves this seed to the swarm. It does so with a third of them, in case its
/// guidance is wrong. The others have fewer faults of their own, because strikes need servers that run and
/// have work.
pub fn is_blind(seed: u64) -> bool {
    // Multiples of the golden ratio spread them evenly, also over shards and over workloads that take turns.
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

/// Returns a strike as a simulated world takes it.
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
    let Fault::Open(hold) = fault else { return None };
    if hold.kind != Kind::built_in(HOLD) {
        return None;
    }
    let strike = hold.parameters.get(STRIKE)?.as_str()?;
    let place = hold.parameters.get("at")?.as_str()?;
    Some((strike, place, *hold.nodes.first()?))
}

/// Returns the strikes that have hit servers in a run, each with its time and the very place that it has met.
pub fn of_hits(history: &History) -> impl Iterator<Item = (Time, String, String)> {
    history.entries().iter().filter_map(|entry| {
        let Event::Inject(fault) = &entry.event else { return None };
        let fault = Fault::from((**fault).clone());
        let (strike, place, _) = of_hold(&fault)?;
        Some((entry.time, strike.to_owned(), place.to_owned()))
    })
}

/// Returns the strikes that repeat these hits.
pub fn recorded(history: &History) -> Vec<Strike> {
    of_hits(history).filter_map(|(_, strike, place)| at_place(&strike, &place)).collect()
}

/// Parses the text of a strike, with `place` instead of the place that it names.
fn at_place(strike: &str, place: &str) -> Option<Strike> {
    let (before_place, _) = strike.split_once('@')?;
    Strike::parse(&format!("{before_place}@{place}"), &Registry::of_any_definition()).ok()
}
