//! Clocks that jump, or run at a wrong rate.
//!
//! Jumps are in milliseconds, and rates in parts per million of the correct rate. A *strobe* is a series of
//! jumps: ahead, and back by the same amount, several times. `description.rs` explains the functions of a
//! `FaultType`.

use crate::ResolveContext;
use crate::description::{Draw, Effect, FaultType, Need, Series, Variant, resolve_once};
use crate::intent::Intent;
use crate::parameters::{NumberRange, Parameter, Unit};
use history::{Fault, FaultKind, NodeId, Rng};
use std::time::Duration;

pub const CLOCK: FaultType = FaultType {
    needs: &[Need::Clocks],
    variants: &[
        Variant::new("jump", "a clock jumps ahead").with(&BY),
        Variant::new("drift", "a clock runs fast or slow").with(&RATE),
        Variant::new("strobe", "a clock jumps ahead and back repeatedly").series(),
        // A swarm (a random subset of the faults) gains nothing from `skew`, which combines `jump` and
        // `drift`.
        Variant::new("skew", "a clock jumps ahead or back, and then runs fast or slow").not_in_swarms(),
    ],
    parameters: &[BY, RATE, EVERY, TIMES],
    check,
    draw,
    resolve,
    span: |intent| every(intent) * 2 * intent.parameters.number(&TIMES),
    is_in_all: true,
    ..FaultType::new(
        FaultKind::Clock,
        Effect::Clocks,
        |intent, nodes| skew(intent, nodes, intent.parameters.number(&BY)),
        "clocks jump, or run fast or slow",
    )
};

pub const BY: Parameter =
    Parameter::new("by", Unit::Milliseconds, "how far a clock jumps; negative to jump back")
        .within(i64::MIN, i64::MAX)
        .of(&["", "jump", "strobe", "skew"]);
pub const RATE: Parameter =
    Parameter::new("rate", Unit::Rate, "how many times as fast as it should a clock runs")
        .within(1, u32::MAX as i64)
        .of(&["", "drift", "skew"]);
pub const EVERY: Parameter =
    Parameter::new("every", Unit::Milliseconds, "how long a clock stays ahead, and then back")
        .within(1, 60_000)
        .of(&["strobe"]);
pub const TIMES: Parameter = super::TIMES.of(&["strobe"]);

/// The rate of a correct clock, in parts per million.
pub const CORRECT_RATE: i64 = 1_000_000;

/// Returns the given variant, or else the one that has exactly the given parameters. The name is empty if
/// there are none either.
fn meant_variant(intent: &Intent) -> &'static str {
    match (intent.variant, intent.parameters.get(&BY), intent.parameters.get(&RATE)) {
        (Some(given), _, _) => given.name,
        (None, Some(_), Some(_)) => "skew",
        (None, Some(_), None) => "jump",
        (None, None, Some(_)) => "drift",
        (None, None, None) => "",
    }
}

fn check(intent: &Intent) -> Result<(), String> {
    let has_no_jump = intent.parameters.range(&BY) == Some(NumberRange::new(0, 0));
    let has_correct_rate =
        intent.parameters.range(&RATE) == Some(NumberRange::new(CORRECT_RATE, CORRECT_RATE));
    match meant_variant(intent) {
        "jump" | "strobe" if has_no_jump => Err("a jump of 0ms changes no clock".to_owned()),
        "drift" if has_correct_rate => {
            Err("1 is no rate of a wrong clock: use another, such as 0.2 or 5".to_owned())
        }
        _ if has_no_jump && has_correct_rate => {
            Err("the clock does not change: set another jump or rate".to_owned())
        }
        _ => Ok(()),
    }
}

/// Draws a jump of 4 ms to 4 minutes (as Jepsen's `bump`), a rate of 0.8 to 1.25, both, or, if the fault
/// lasts long enough, a strobe. A backward jump is always combined with a rate: a node that reads only its
/// monotonic clock would not notice the jump.
fn draw(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    let given_jump = draw.given(&BY, rng);
    let forward = given_jump.unwrap_or_else(|| 1 << rng.between(2, 18));
    let either_way = if given_jump.is_some() || rng.coin(0.5) { forward } else { -forward };

    let usual = if rng.coin(0.5) { rng.between(800_000, 950_000) } else { rng.between(1_050_000, 1_250_000) };
    let rate_ppm = draw.given(&RATE, rng).unwrap_or(usual.cast_signed());

    let variant = match meant_variant(draw.given) {
        "" => ["jump", "drift", "skew", "strobe"][rng.below(if draw.may_repeat { 4 } else { 3 }) as usize],
        given => given,
    };
    let intent = draw.intent(variant);
    match variant {
        "jump" => intent.with(&BY, forward),
        "drift" => intent.with(&RATE, rate_ppm),
        "skew" => intent.with(&BY, either_way).with(&RATE, rate_ppm),
        _ => {
            // By default a strobe jumps every 50 to 500 ms, for 2 to 20 rounds, depending on how long the
            // fault lasts.
            let every_ms = draw.number(&EVERY, (50, draw.quarter(50, 500)), rng);
            let times = draw.number(&TIMES, (2, draw.rounds(every_ms.saturating_mul(2), 20)), rng);
            intent.with(&BY, forward).with(&EVERY, every_ms).with(&TIMES, times)
        }
    }
}

/// Returns the time between two jumps of a strobe.
fn every(intent: &Intent) -> Duration {
    Duration::from_millis(intent.parameters.number(&EVERY))
}

fn skew(intent: &Intent, nodes: Vec<NodeId>, jump_ms: i64) -> Fault {
    let rate_ppm = intent.parameters.range(&RATE).map_or(CORRECT_RATE, |range| range.low);
    Fault::Skew { nodes, jump_ms, rate_ppm: u32::try_from(rate_ppm).unwrap_or(u32::MAX) }
}

/// Chooses the nodes, and expands a strobe into its jumps ahead and back.
fn resolve(intent: &Intent, context: &ResolveContext<'_>, rng: &mut Rng) -> Result<Series, String> {
    if intent.variant_name() != "strobe" {
        return resolve_once(intent, context, rng);
    }

    let nodes = intent.nodes(context, rng)?;
    let jump_ms = intent.parameters.number::<i64>(&BY);
    let mut series = Vec::new();
    for number in 0..intent.parameters.number::<u32>(&TIMES) {
        let at = every(intent) * 2 * number;
        series.push((at, skew(intent, nodes.clone(), jump_ms)));
        series.push((at + every(intent), skew(intent, nodes.clone(), jump_ms.saturating_neg())));
    }
    Ok(series)
}
