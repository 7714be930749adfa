//! From the options of a test to its plan of faults.
//!
//! The options are parsed once, to [`RequestedFaults`], which say what the cluster needs. When the cluster
//! has reported what it supports, a [`FaultPlanner`] draws the [`PlannedFaults`].
//!
//! [`recorded_steps`] goes the other way, from a history to a plan. It leaves out strikes: single faults at a
//! point in a program, which a test lists apart from its plan.

mod defaults;
mod listed;
mod of_api;
mod planned;
pub mod promise;
mod requested;
pub mod steps;
pub mod strikes;
mod tolerated;

pub use defaults::{DefaultFaults, without_luck};
pub use listed::owes_listed_faults;
pub use of_api::last_writes;
pub use planned::{DEFAULT_INTERVAL, FaultPlanner, PlannedFaults, has_outside_load};
pub use requested::{RequestedFaults, with_hint};
pub use tolerated::{tolerated_faults, with_rate_of_applications};

use super::TestSpec;
use checkers::own_model;
use cluster::HarnessError;
use history::{ANY_PLACE, CallTrigger, Event, Fault, History, Phase, Rng, Time, Trigger};
use nemesis::{Registry, Request, Step};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use systems::SystemSpec;

/// The name of the file in the run directory with a copy of the nemesis file.
pub const NEMESIS_FILE: &str = "nemesis.toml";

/// The name of the file in the run directory with the plan.
pub const PLAN_FILE: &str = "plan.json";

/// The default number of nodes.
pub(super) const DEFAULT_NODES: u16 = 5;

/// Returns the number of nodes of a run: that of `--nodes`, or one that `rng` chooses with `--swarm`, or 5.
pub fn number_of_nodes(spec: &TestSpec, rng: &Rng) -> u16 {
    spec.nodes.unwrap_or_else(|| if spec.swarm { nemesis::swarm_size(rng) } else { DEFAULT_NODES })
}

/// Returns the registry that parses and prints the faults of a system, with its custom faults, triggers and
/// roles.
pub fn registry(system: &SystemSpec) -> Registry {
    let application = system.application();
    Registry::new(application.own.faults(), application.own.triggers(), application.roles.clone())
}

/// Returns whether `primaries` can select the leaders of a system. Otherwise it selects one node: the system
/// reports no leader, or each of its nodes coordinates some operations.
pub fn has_elected_leaders(system: &SystemSpec) -> bool {
    system.reports_leader()
        && !matches!(system, SystemSpec::Protocol(info) if protocols::is_leaderless(info.name))
}

/// Refuses faults that select the leader of a system that reports none.
///
/// # Errors
/// If there is such a fault.
pub fn check_leader<'r>(
    system: &SystemSpec,
    faults: impl IntoIterator<Item = &'r Request>,
) -> Result<(), HarnessError> {
    let Some(fault) = faults.into_iter().find(|fault| fault.needs_leader() && !system.reports_leader())
    else {
        return Ok(());
    };

    let why = format!("the nodes of {} do not report which of them is the leader", system.name());
    Err(HarnessError::new(format!("inject {}", registry(system).print(fault)), why).advise(
        "Select other nodes or moments, or add the probe `leader` to [cluster] in the definition (docs/reference/definitions.md).",
    ))
}

/// How long before its fault a repeated step begins to wait for its crash point: as long as the call may have
/// lasted, and the main loop may have taken to notice it.
const BEFORE_CRASH_POINT: Duration = Duration::from_millis(4);

/// Returns the faults and repairs of the main phase of a history, as steps of a plan that repeats them. Those
/// of [`strikes::recorded`] are left out.
pub fn recorded_steps(history: &History) -> Vec<Step> {
    let mut in_main_phase = false;
    let mut begin = Time::ZERO;
    let mut faults = Vec::new();
    // The system call for which the next fault has waited.
    let mut call = None;
    // Whether the next fault is that of a strike. A strike at a place in code leaves a hold in the history,
    // then a `Noticed` event with the name `ANY_PLACE`, and then its fault.
    let mut is_struck = false;
    let has_strikes = !strikes::recorded(history).is_empty();
    let mut unrepaired = BTreeSet::new();
    let mut open_writes = BTreeMap::new();
    // When the latest acknowledged write was invoked, and that time again if the next fault has waited for
    // it.
    let mut last_write = None;
    let mut awaited_write = None;
    for entry in history.entries() {
        match &entry.event {
            Event::Invoke { process, call, .. } if !call.is_read() => {
                open_writes.insert(*process, (entry.time, call));
            }
            Event::Complete { process, outcome } => {
                if let Some(write) = open_writes.remove(process)
                    && outcome.is_ok()
                {
                    last_write = Some(write);
                }
            }
            // In the plan of an API, a fault can wait only for the last writes, and not for any request.
            Event::Noticed { moment, .. } if **moment == Trigger::Acknowledged => {
                let repeatable = last_write.filter(|(_, call)| own_model::Request::of(call).is_none());
                awaited_write = repeatable.map(|(invoked, _)| invoked);
            }
            Event::Noticed { moment, .. } => {
                let Some(name) = moment.reported_as() else { continue };
                call = CallTrigger::named(&name.to_string());
                is_struck = has_strikes && name.to_string() == ANY_PLACE;
            }
            Event::Injected { .. } => {
                is_struck = false;
                awaited_write = None;
            }
            Event::Phase(phase) => {
                in_main_phase = *phase == Phase::Main;
                begin = entry.time;
            }
            Event::Inject(fault) if in_main_phase => {
                let fault = (**fault).clone();
                let is_of_strike = if let Fault::Repair { kind } = &fault {
                    // The faults of strikes are skipped below, so they are never among the unrepaired ones.
                    !unrepaired.remove(kind)
                } else {
                    let was_struck = std::mem::take(&mut is_struck);
                    was_struck || strikes::of_hold(&fault).is_some()
                };
                if has_strikes && is_of_strike {
                    continue;
                }
                if !fault.is_repair() {
                    unrepaired.insert(fault.kind());
                }

                // A repeated write may take another time, so a fault that followed one waits for it again.
                if let Some(invoked) = awaited_write.take() {
                    let earliest = faults.last().map_or(Time::ZERO, |step: &Step| step.at);
                    let at = earliest.max(Time::ZERO + invoked.since(begin));
                    faults.push(Step { when: Some(Trigger::Acknowledged), ..Step::exact(at, fault) });
                    continue;
                }

                // A time is not exact enough to hit the same point between two system calls again. So a fault
                // that waited for a system call waits for it again, starting a little earlier.
                let when = call.take().map(|call| Trigger::Call(CallTrigger { nth: Some(1), ..call }));
                let earlier = if when.is_some() { BEFORE_CRASH_POINT } else { Duration::ZERO };
                let at = Time::ZERO + entry.time.since(begin).saturating_sub(earlier);
                faults.push(Step { when, ..Step::exact(at, fault) });
            }
            _ => {}
        }
    }
    faults.sort_by_key(|step| step.at);
    faults
}

#[cfg(test)]
mod tests;
