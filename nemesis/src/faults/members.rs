//! Nodes that join and leave the cluster.

use crate::ResolveContext;
use crate::description::{Effect, FaultType, Need, Series, Variant};
use crate::intent::Intent;
use history::{Fault, FaultKind, Rng};
use std::time::Duration;

pub const MEMBERS: FaultType = FaultType {
    needs: &[Need::Spares],
    variants: &[
        Variant::new("grow", "a spare node joins").without_nodes(),
        // A cluster of three nodes cannot shrink.
        Variant::new("shrink", "a member leaves and is stopped").not_in_swarms(),
        Variant::new("replace", "a spare node joins and a member leaves"),
    ],
    resolve,
    is_in_all: true,
    ..FaultType::new(
        FaultKind::Members,
        Effect::Members,
        |_, _| Fault::Members { join: Vec::new(), leave: Vec::new() },
        "nodes join, leave and are replaced while the cluster runs",
    )
};

/// A cluster of fewer than three nodes survives no failure, so no node is removed from one of three.
const MIN_MEMBERS: usize = 3;

fn resolve(intent: &Intent, context: &ResolveContext<'_>, rng: &mut Rng) -> Result<Series, String> {
    let shrinks = intent.variant_name() == "shrink";
    let size = context.nodes.len();
    if shrinks && size <= MIN_MEMBERS {
        return Err(format!(
            "the cluster has only {size} nodes, and with fewer than {MIN_MEMBERS} it would survive no failure"
        ));
    }

    let mut join = Vec::new();
    if !shrinks {
        join.push(*context.spares.first().ok_or("no spare node is left to join")?);
    }

    // If the selector chooses several nodes, only the first one leaves.
    let mut leave = if intent.takes_nodes() { intent.nodes(context, rng)? } else { Vec::new() };
    leave.truncate(1);
    Ok(vec![(Duration::ZERO, Fault::Members { join, leave })])
}
