//! Partitions: from a shape to the links that it cuts. Jepsen calls such a set of links a grudge.

use crate::description::{Draw, Effect, FaultType, Need, Series, Variant};
use crate::intent::Intent;
use crate::parameters::{NumberRange, Parameter, Unit};
use crate::selector::majority;
use crate::{ResolveContext, Selector};
use history::{End, Fault, FaultKind, Link, NodeId, Rng, Trigger};
use std::time::Duration;

pub const PARTITION: FaultType = FaultType {
    needs: &[Need::Peers],
    variants: &[
        Variant::new("halves", "two halves that cannot reach each other").without_nodes(),
        Variant::new("isolate", "some nodes, as a group, isolated from the others"),
        Variant::new("apart", "some nodes, each isolated from all others"),
        Variant::new("bridge", "two halves, connected by one node").without_nodes(),
        Variant::new("ring", "each node receives from a different majority").without_nodes(),
        Variant::new("one-way", "messages from or to some nodes are dropped"),
        Variant::new("mute", "messages from some nodes are dropped"),
        Variant::new("deaf", "messages to some nodes are dropped"),
        Variant::new("grudge", "the given links are cut").without_nodes().not_in_swarms(),
        // Swarms add it by a rule of their own, which fits its pace to the system.
        Variant::new("flap", "each directed link goes down and up by itself")
            .with(&EVERY)
            .without_nodes()
            .series()
            .not_in_swarms(),
    ],
    parameters: &[DROP, EVERY, TIMES],
    swarm_triggers: &[Trigger::NewLeader],
    check,
    draw,
    resolve,
    span: |intent| every(intent) * intent.parameters.number(&TIMES),
    provoke: |intent, trigger| {
        (trigger == Trigger::NewLeader).then(|| intent.bare().variant("isolate").of(Selector::Primaries))
    },
    is_in_all: true,
    ..FaultType::new(
        FaultKind::Partition,
        Effect::Partition,
        |intent, _| cut(intent, Vec::new()),
        "links between nodes are cut: halves, isolate, ring, bridge, one-way",
    )
};

pub const DROP: Parameter =
    Parameter::new("drop", Unit::Links, "the links to cut; it may be given several times").of(&["grudge"]);
pub const EVERY: Parameter = Parameter::new("every", Unit::Milliseconds, "the time until some links change")
    .within(1, 10_000)
    .of(&["flap"]);
pub const TIMES: Parameter = super::TIMES.of(&["flap"]);

/// The time between two changes of flapping links in milliseconds, unless the user sets it: around a usual
/// election timeout.
const USUAL_EVERY_MS: NumberRange = NumberRange::new(100, 1000);
/// The smallest number of partitions in a series of flapping links.
const FEWEST_FLAPS: i64 = 6;
/// The shares of flapping links that are cut at a time, in thousandths.
const FLAP_SHARES: [u16; 3] = [200, 350, 500];

fn check(intent: &Intent) -> Result<(), String> {
    let lacks_links = intent.variant_name() == "grudge" && intent.parameters.links().is_none();
    if lacks_links {
        return Err("the variant grudge needs a list of links, as in partition:drop=n1/n2+n3".to_owned());
    }
    Ok(())
}

/// Draws the shape and its nodes. Without a variant, nodes that are given (`!is_open`) are isolated, and a
/// fault that must take effect in any cluster (`is_sure`) cuts it into halves.
fn draw(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    // Isolating all nodes together, or making all of them deaf, would cut no link. Use a minority instead.
    let some = match &draw.of {
        Selector::All | Selector::Majority if draw.is_open => Selector::MinorityThird,
        selector => selector.clone(),
    };

    let (variant, of) = match draw.given.variant_name() {
        "flap" => return draw_flap(draw, rng),
        "one-way" => (if rng.coin(0.5) { "mute" } else { "deaf" }, some),
        "" if !draw.is_open => ("isolate", some),
        "" if draw.is_sure => ("halves", some),
        "" => match rng.below(12) {
            0..=1 => ("halves", some),
            2 => ("isolate", Selector::Minority),
            3..=4 => ("isolate", Selector::Primaries),
            5 => ("isolate", Selector::MinorityThird),
            6 => ("apart", Selector::Minority),
            7 => ("bridge", some),
            8..=9 => ("ring", some),
            10 => ("mute", Selector::Primaries),
            _ => ("deaf", Selector::Primaries),
        },
        given => (given, some),
    };
    Intent { parameters: draw.given.parameters.clone(), ..draw.intent(variant).of(of) }
}

fn draw_flap(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    let every_ms = draw.number(&EVERY, (USUAL_EVERY_MS.low, USUAL_EVERY_MS.high), rng);
    let fitting = draw.rounds(every_ms, TIMES.allowed.high).max(FEWEST_FLAPS);
    draw.intent("flap").with(&EVERY, every_ms).with(&TIMES, draw.number(&TIMES, (fitting, fitting), rng))
}

fn every(intent: &Intent) -> Duration {
    Duration::from_millis(intent.parameters.number(&EVERY))
}

/// Returns what histories and reports call the shape. They keep Jepsen's name for a ring.
fn shape(intent: &Intent) -> &'static str {
    match intent.variant_name() {
        "ring" => "majorities-ring",
        name => name,
    }
}

fn cut(intent: &Intent, links: Vec<Link>) -> Fault {
    Fault::Cut { shape: shape(intent).to_owned(), links }
}

fn resolve(intent: &Intent, context: &ResolveContext<'_>, rng: &mut Rng) -> Result<Series, String> {
    match intent.variant_name() {
        "flap" => flap(intent, context.nodes, rng),
        _ => Ok(vec![(Duration::ZERO, cut(intent, links(intent, context, rng)?))]),
    }
}

/// Returns cuts that each differ from the one before in some links, with a repair before each but the first.
/// The last one stays.
///
/// A partition of a fixed shape leaves one leader, which repairs all logs before the next fault. Flapping
/// links give several leaders in a row while logs still conflict.
fn flap(intent: &Intent, nodes: &[NodeId], rng: &mut Rng) -> Result<Series, String> {
    let share = rng.pick(&FLAP_SHARES).copied().unwrap_or_default();
    let mut links: Vec<(Link, bool)> =
        one_way(nodes, nodes).into_iter().map(|link| (link, rng.permille(share))).collect();

    let mut series = Series::new();
    let every = every(intent);
    for number in 0..intent.parameters.number::<u32>(&TIMES) {
        // A cut without links would be skipped, so one link is drawn to fall back on.
        let &(fallback, _) = rng.pick(&links).ok_or("a single node has no links")?;
        let mut down: Vec<Link> = links.iter().filter(|(_, is_cut)| *is_cut).map(|(link, _)| *link).collect();
        if down.is_empty() {
            down.push(fallback);
        }

        // Each change after the first is moved at random by up to half a period.
        let mut at = every * number;
        if number > 0 {
            at += rng.span(Duration::ZERO, every);
            at -= every / 2;
            series.push((at, Fault::Repair { kind: intent.kind }));
        }
        series.push((at, cut(intent, down)));

        // Draw the state of about half of the links again.
        for (_, is_cut) in &mut links {
            if rng.coin(0.5) {
                *is_cut = rng.permille(share);
            }
        }
    }
    Ok(series)
}

/// Returns the links that a partition of a fixed shape cuts, ascending.
///
/// # Errors
/// If it cuts none, with the reason: too few nodes, or its selector matches none.
pub fn links(intent: &Intent, context: &ResolveContext<'_>, rng: &mut Rng) -> Result<Vec<Link>, String> {
    let nodes = context.nodes;
    let mut order = nodes.to_vec();
    rng.shuffle(&mut order);
    let middle = order.len() / 2;

    let chosen = if intent.takes_nodes() { intent.nodes(context, rng)? } else { Vec::new() };
    let others: Vec<NodeId> = nodes.iter().copied().filter(|node| !chosen.contains(node)).collect();

    let mut links = match intent.variant_name() {
        "halves" => between(&order[..middle], &order[middle..]),
        // With an odd number of nodes, the bridge is the one in the middle; with an even number, one half is
        // larger by one.
        "bridge" => between(&order[..middle], order.get(middle + 1..).unwrap_or(&[])),
        "ring" => majorities_ring(&order),
        "isolate" => between(&chosen, &others),
        "apart" => between(&chosen, nodes),
        "mute" => one_way(&chosen, &others),
        "deaf" => one_way(&others, &chosen),
        _ => given_links(intent, nodes),
    };
    links.sort_unstable();
    links.dedup();

    if links.is_empty() {
        return Err(format!(
            "a partition of shape {} cuts no link among {} nodes",
            shape(intent),
            nodes.len()
        ));
    }
    Ok(links)
}

/// Returns those links of a grudge that exist among the current members.
fn given_links(intent: &Intent, nodes: &[NodeId]) -> Vec<Link> {
    let mut given = intent.parameters.fixed_links().unwrap_or_default();
    given.retain(|link| link.from != link.to && exists(link.from, nodes) && exists(link.to, nodes));
    given
}

/// Whether an end is the clients, or one of these nodes.
fn exists(end: End, nodes: &[NodeId]) -> bool {
    end.node().is_none_or(|node| nodes.contains(&node))
}

/// Returns the links from some nodes to others.
pub fn one_way(from: &[NodeId], to: &[NodeId]) -> Vec<Link> {
    let links = from.iter().flat_map(|from| to.iter().map(|to| Link::between(*from, *to)));
    links.filter(|link| link.from != link.to).collect()
}

fn between(left: &[NodeId], right: &[NodeId]) -> Vec<Link> {
    [one_way(left, right), one_way(right, left)].concat()
}

/// Each node receives from the majority of nodes that follows it on a ring, itself included. No two nodes
/// have the same successors, so no two receive from the same majority. Jepsen's `majorities-ring` keeps links
/// symmetric where possible; this one cuts single directions, which works for any number of nodes from three.
fn majorities_ring(ring: &[NodeId]) -> Vec<Link> {
    let size = ring.len();
    let mut cut = Vec::new();
    for receiver in 0..size {
        for step in majority(size)..size {
            cut.push(Link::between(ring[(receiver + step) % size], ring[receiver]));
        }
    }
    cut
}
