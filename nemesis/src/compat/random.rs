//! Draws plans and swarms for a [`NemesisSpec`].

use crate::request::Request;
use crate::schedule::{Order, Schedule, Timing};
use crate::{FaultSpec, NemesisSpec, Plan, PlanStyle};
use history::{MessageKind, Rng};
use std::time::Duration;

/// Draws a plan for the requested faults at random, for a main phase of length `time_limit`.
///
/// Unless `specs` sets other times, the first fault begins after about half an interval
/// ([`NemesisSpec::interval`]); later ones follow about an interval apart, and each lasts about an interval,
/// so that faults of different kinds often overlap and there are periods without faults too. A third of the
/// faults come in quick succession instead, to find bugs that need several leader changes in a short time. No
/// fault begins in the last half interval. A repair that would be due after the end is left to the heal
/// phase, which repairs all faults.
///
/// Faults of conflicting kinds never overlap. Each requested fault is injected once before any is repeated,
/// then in proportion to its [`FaultSpec::weight`]; if the main phase is too short for all of them, the
/// interval is shortened.
///
/// With [`NemesisSpec::together`], some faults of different kinds begin at the same instant and hit the
/// leader: a leader that is isolated and paused at once behaves differently from one that is isolated and
/// later paused.
///
/// A step that waits for an event is followed by a step that is likely to trigger that event.
pub fn plan(specs: &NemesisSpec, time_limit: Duration, rng: Rng) -> Plan {
    schedule(specs, &PlanStyle::default()).draw_repeated(time_limit, rng, usize::MAX).into()
}

/// Draws a plan like [`plan`].
///
/// # Errors
/// If it would have more than [`MAX_STEPS`](crate::MAX_STEPS) steps.
pub fn limited_plan(specs: &NemesisSpec, time_limit: Duration, rng: Rng) -> Result<Plan, String> {
    styled_plan(specs, &PlanStyle::default(), time_limit, rng)
}

/// Draws a plan like [`limited_plan`], in a style.
///
/// # Errors
/// If it would have more than [`MAX_STEPS`](crate::MAX_STEPS) steps.
pub fn styled_plan(
    specs: &NemesisSpec,
    style: &PlanStyle,
    time_limit: Duration,
    rng: Rng,
) -> Result<Plan, String> {
    schedule(specs, style).plan(time_limit, rng).map(Plan::from).map_err(|error| error.to_string())
}

/// Draws the faults for a run with `--swarm`, which gives each seed other faults: about half of the requested
/// ones, at least one, and half of these limited to one variant. In half of the runs, one of them also hits
/// nodes at critical moments, such as an election, and in half, some faults begin at the same instant
/// ([`NemesisSpec::together`]). `messages` are the kinds of messages that the cluster distinguishes, if any:
/// their arrival is such a moment, too, and half of the link faults are accompanied by one that affects only
/// one kind.
pub fn swarm(specs: NemesisSpec, messages: &[MessageKind], rng: &Rng) -> NemesisSpec {
    let (swarm, _style) = split(&schedule(&specs, &PlanStyle::default()).swarm(messages, rng));
    swarm
}

/// Draws the faults for a run with `--swarm` like [`swarm`], and then makes some runs harsher: faults come in
/// rounds or streaks, new leaders are isolated, links flap, clocks run far too fast or slow, or all nodes
/// restart at the end. Only kinds that `requested` has without limits are added. `is_real` is whether the
/// nodes are real processes, which take seconds to recover.
pub fn swarm_races(
    requested: &NemesisSpec,
    style: PlanStyle,
    messages: &[MessageKind],
    is_real: bool,
    rng: &Rng,
) -> (NemesisSpec, PlanStyle) {
    split(&schedule(requested, &style).swarm_with_races(messages, is_real, rng))
}

fn schedule(specs: &NemesisSpec, style: &PlanStyle) -> Schedule {
    let NemesisSpec { interval, between, lasting, start, stop, together, .. } = *specs;
    let PlanStyle { streaks, paced, rounds, sparse, .. } = *style;
    Schedule {
        faults: specs.fault_specs.iter().map(Request::from).collect(),
        last: style.last.iter().map(Request::from).collect(),
        interval,
        timing: Timing { between, lasting, start, stop },
        order: Order { together, streaks, paced, rounds, sparse, ..Order::default() },
        nodes: 0,
    }
}

/// Returns a schedule as the two types that have its parts.
pub(crate) fn split(schedule: &Schedule) -> (NemesisSpec, PlanStyle) {
    let Timing { between, lasting, start, stop } = schedule.timing;
    let Order { together, streaks, paced, rounds, sparse, .. } = schedule.order;
    let fault_specs = schedule.faults.iter().map(FaultSpec::nearest).collect();
    let last = schedule.last.iter().map(FaultSpec::nearest).collect();
    (
        NemesisSpec { fault_specs, interval: schedule.interval, between, lasting, start, stop, together },
        PlanStyle { together, streaks, paced, rounds, sparse, last },
    )
}
