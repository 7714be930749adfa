//! Faults that stop the processes of nodes: kills, power cuts and pauses.
//!
//! A plain kill leaves the node down until the repair. The variants `restart` and `loop` are series of kills
//! and starts. `description.rs` explains the functions of a `FaultType`.

use crate::description::{Draw, Effect, FaultType, Need, Series, Variant, resolve_once};
use crate::intent::Intent;
use crate::parameters::{Parameter, Unit};
use crate::{ResolveContext, Selector};
use history::{Fault, FaultKind, NodeId, Rng, Trigger, Unsynced};
use std::time::Duration;

pub const KILL: FaultType = FaultType {
    needs: &[Need::Majority],
    variants: &[
        Variant::new("restart", "killed and restarted once").series(),
        Variant::new("loop", "killed and restarted several times").series(),
        Variant::new("terminate", "graceful shutdown (SIGTERM)"),
    ],
    parameters: &[TIMES, DOWN, UP],
    swarm_triggers: &[Trigger::NewLeader, Trigger::Started],
    draw: draw_kill,
    resolve: resolve_kill,
    span: |intent| round(intent) * intent.parameters.number(&TIMES),
    provoke: provoke_by_kill,
    is_in_all: true,
    ..FaultType::new(
        FaultKind::Kill,
        Effect::Processes,
        kill,
        "processes are killed with SIGKILL, or terminated with SIGTERM, and started again later",
    )
};

pub const CRASH: FaultType = FaultType {
    needs: &[Need::Majority, Need::LossyDisks],
    variants: &[
        Variant::new("lost", "all unsynced data is lost"),
        Variant::new("torn", "any part of the unsynced data survives: torn writes"),
    ],
    swarm_triggers: &[Trigger::NewLeader],
    // Without a variant, the target chooses one for each node.
    draw: |draw, _| draw.intent(draw.given.variant_name()),
    provoke: hit_leaders,
    is_in_all: true,
    ..FaultType::new(
        FaultKind::Crash,
        Effect::Processes,
        crash,
        "nodes lose power: unsynced data is lost, torn or reordered",
    )
};

pub const PAUSE: FaultType = FaultType {
    swarm_triggers: &[Trigger::NewLeader],
    provoke: hit_leaders,
    is_in_all: true,
    ..FaultType::new(
        FaultKind::Pause,
        Effect::Processes,
        |_, nodes| Fault::Pause { nodes },
        "processes are frozen with SIGSTOP and resumed later",
    )
};

/// The variants of `kill` that start the node again by themselves.
const RESTARTS: &[&str] = &["restart", "loop"];
pub const TIMES: Parameter = super::TIMES.of(RESTARTS);
pub const DOWN: Parameter =
    Parameter::new("down", Unit::Milliseconds, "how long a node is down each time").of(RESTARTS);
pub const UP: Parameter =
    Parameter::new("up", Unit::Milliseconds, "how long it runs between two kills").of(RESTARTS);

/// Draws a kill or, if the variant is open and the fault lasts long enough, sometimes a crash loop.
fn draw_kill(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    let variant = match draw.given.variant_name() {
        "" if draw.may_repeat && rng.below(5) == 0 => "loop",
        given => given,
    };
    if !RESTARTS.contains(&variant) {
        return draw.intent(variant);
    }

    // By default a node is down for 20 to 200 ms and up for 50 to 500 ms, and a loop has 2 to 10 rounds. The
    // upper bounds shrink if the fault is short.
    let down_ms = draw.number(&DOWN, (20, draw.quarter(20, 200)), rng);
    let up_ms = draw.number(&UP, (50, draw.quarter(50, 500)), rng);
    let usual =
        if variant == "restart" { (1, 1) } else { (2, draw.rounds(down_ms.saturating_add(up_ms), 10)) };
    draw.intent(variant).with(&TIMES, draw.number(&TIMES, usual, rng)).with(&DOWN, down_ms).with(&UP, up_ms)
}

fn kill(intent: &Intent, nodes: Vec<NodeId>) -> Fault {
    match intent.variant_name() {
        "terminate" => Fault::Terminate { nodes },
        _ => Fault::Kill { nodes },
    }
}

/// Returns the time from one kill of a crash loop to the next.
fn round(intent: &Intent) -> Duration {
    Duration::from_millis(intent.parameters.number::<u64>(&DOWN) + intent.parameters.number::<u64>(&UP))
}

/// Chooses the nodes, and expands a restart or a crash loop into its kills and starts.
fn resolve_kill(intent: &Intent, context: &ResolveContext<'_>, rng: &mut Rng) -> Result<Series, String> {
    if !RESTARTS.contains(&intent.variant_name()) {
        return resolve_once(intent, context, rng);
    }

    let nodes = intent.nodes(context, rng)?;
    let down = Duration::from_millis(intent.parameters.number(&DOWN));
    let mut series = Vec::new();
    for number in 0..intent.parameters.number::<u32>(&TIMES) {
        let at = round(intent) * number;
        series.push((at, kill(intent, nodes.clone())));
        series.push((at + down, Fault::Start { nodes: nodes.clone() }));
    }
    Ok(series)
}

/// Returns a kill that makes `trigger` likely to fire: a quick restart of one node for `Started`, or a kill
/// of the leaders for `NewLeader`.
fn provoke_by_kill(intent: &Intent, trigger: Trigger) -> Option<Intent> {
    match trigger {
        Trigger::Started => {
            let restart = intent.bare().variant("restart").of(Selector::One);
            Some(restart.with(&TIMES, 1).with(&DOWN, 100).with(&UP, 100))
        }
        // The old leader has to stay down until there is a new one.
        _ if RESTARTS.contains(&intent.variant_name()) => hit_leaders(&intent.bare(), trigger),
        _ => hit_leaders(intent, trigger),
    }
}

/// Returns the same variant of the fault, aimed at the current leaders, to cause an election. Returns `None`
/// unless `trigger` waits for a new leader.
fn hit_leaders(intent: &Intent, trigger: Trigger) -> Option<Intent> {
    (trigger == Trigger::NewLeader)
        .then(|| intent.bare().variant(intent.variant_name()).of(Selector::Primaries))
}

fn crash(intent: &Intent, nodes: Vec<NodeId>) -> Fault {
    let unsynced = match intent.variant_name() {
        "lost" => Some(Unsynced::Lost),
        "torn" => Some(Unsynced::Torn),
        _ => None,
    };
    Fault::Crash { nodes, unsynced }
}
