//! The strikes of a test: as `--strike` gives them, as a world takes them, and as a history records them.

use super::registry;
use crate::spec::TestSpec;
use cluster::HarnessError;
use history::internal::{Fault, HOLD, Kind, STRIKE};
use history::{Event, History, NodeId, Time};
use linux::virtual_time::internal::Ambush;
use nemesis::internal::{Registry, Strike};
use systems::internal::SystemSpec;

/// The value of `--strike` for a run that is as one with strikes, until the first of those.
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
    texts
        .map(|text| {
            Strike::parse(text, &registry(system)).map_err(|why| HarnessError::new("use --strike", why))
        })
        .collect()
}

pub fn ambush(strike: &Strike) -> Ambush {
    Ambush {
        from: strike.from,
        place: strike.at.place.to_owned(),
        hosts: strike.nodes().iter().map(|node| node.0).collect(),
        nth: strike.at.nth.unwrap_or(1),
        held: strike.at.held.unwrap_or_default(),
        fault_after: (!strike.is_hold()).then(|| strike.at.after.unwrap_or_default()),
        fault: strike.to_string(),
    }
}

/// Returns the text of the strike, the place and the node, if a fault is the record of a hit.
pub fn of_hold(fault: &Fault) -> Option<(&str, &str, NodeId)> {
    let Fault::Open(hold) = fault else { return None };
    let text = |name: &str| hold.parameters.get(name).filter(|_| hold.kind == Kind::built_in(HOLD))?.as_str();
    Some((text(STRIKE)?, text("at")?, *hold.nodes.first()?))
}

/// Returns the strikes that have hit servers in a run, each with its time and the very place that it has met.
pub fn of_hits(history: &History) -> impl Iterator<Item = (Time, String, String)> {
    history.entries().iter().filter_map(|entry| {
        let Event::Inject(fault) = &entry.event else { return None };
        of_hold(&(**fault).clone().into())
            .map(|(strike, place, _)| (entry.time, strike.to_owned(), place.to_owned()))
    })
}

/// Returns the strikes that repeat these hits.
pub fn recorded(history: &History) -> Vec<Strike> {
    let at_place = |(_, strike, place): (Time, String, String)| {
        Strike::parse(&format!("{}@{place}", strike.split_once('@')?.0), &Registry::of_any_definition()).ok()
    };
    of_hits(history).filter_map(at_place).collect()
}
