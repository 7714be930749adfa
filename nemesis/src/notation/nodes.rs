//! Nodes and links in the notation: by their numbers, or by the roles and names of a definition.

use crate::parameters::{Links, Parameter};
use crate::relative_nodes::RelativeNodes;
use cluster::Roles;
use history::NodeId;
use history::internal::End;
use std::collections::BTreeSet;

/// Returns the ends that a word such as `db+app1+n4` lists; `None` if it is something else.
pub fn parse(word: &str, roles: &Roles) -> Option<Vec<End>> {
    let node =
        |name: String| RelativeNodes::parse(&name).map(RelativeNodes::id).or_else(|| name.parse().ok());
    let part = |part: &str| roles.select(part).or_else(|| Some(vec![node(history::typed::name(part))?]));
    let nodes = word.split('+').map(part).collect::<Option<Vec<Vec<NodeId>>>>()?;
    Some(nodes.into_iter().flatten().map(End::from).collect())
}

/// Writes ends as the name of their role if they are a whole one, and otherwise one by one.
pub fn print(ends: impl IntoIterator<Item = End>, roles: &Roles) -> String {
    let nodes: Vec<NodeId> = ends.into_iter().map(NodeId::from).collect();
    let name = |node: &NodeId| {
        RelativeNodes::of(*node).map_or_else(|| roles.name(*node), |relative| relative.to_string())
    };
    match roles.iter().find(|(_, all)| *all == nodes) {
        Some((role, _)) => role.to_owned(),
        None => nodes.iter().map(name).collect::<Vec<_>>().join("+"),
    }
}

/// Returns the error for a word that should name nodes.
pub fn unknown(word: &str, roles: &Roles) -> String {
    if roles.is_empty() {
        return format!("{word:?} is not a node: nodes are n1, n2, …");
    }
    let known: Vec<&str> = roles.iter().map(|(role, _)| role).collect();
    format!("{word:?} is no role, node, variant or selector; roles: {}", known.join(", "))
}

/// Returns each choice of `count` neighbours among some nodes.
pub fn choices(nodes: &[NodeId], count: usize) -> Result<Vec<Vec<NodeId>>, String> {
    if count == 0 {
        return Err(format!("{} nodes have no minority; use `one`", nodes.len()));
    }

    let choice = |first: usize| {
        let mut some: Vec<NodeId> = nodes.iter().cycle().skip(first).take(count).copied().collect();
        some.sort_unstable();
        some
    };
    Ok((0..if count == nodes.len() { 1 } else { nodes.len() }).map(choice).collect())
}

/// Reads `SENDERS/RECEIVERS`, and returns the links in this direction.
pub fn parse_links(text: &str, roles: &Roles) -> Result<Links, String> {
    let (senders, receivers) = text
        .split_once('/')
        .ok_or_else(|| format!("{text:?} names no links: write senders and receivers, as in n1/n2+n3"))?;
    let side = |side: &str| parse(side, roles).ok_or_else(|| unknown(side, roles));
    Ok(from_to(side(senders)?, &side(receivers)?))
}

fn from_to(senders: impl IntoIterator<Item = End>, receivers: &[End]) -> Links {
    senders.into_iter().flat_map(|from| receivers.iter().map(move |to| (from, *to))).collect()
}

/// Returns these links and their opposites.
pub fn both_ways(links: &Links) -> Links {
    links.iter().flat_map(|(from, to)| [(*from, *to), (*to, *from)]).collect()
}

/// Returns two sides, if the links are exactly those between them.
pub fn sides(links: &Links) -> Option<[Vec<End>; 2]> {
    let right: Vec<End> = senders(links, links.iter().map(|(_, to)| *to).min()?).collect();
    let left: Vec<End> = senders(links, *right.first()?).collect();

    let are_disjoint = left.iter().all(|end| !right.contains(end));
    if are_disjoint && both_ways(&from_to(left.clone(), &right)) == *links {
        Some([left, right])
    } else {
        None
    }
}

fn senders(links: &Links, receiver: End) -> impl Iterator<Item = End> {
    links.iter().filter(move |(_, to)| *to == receiver).map(|(from, _)| *from)
}

/// Writes links as two sides if possible, and otherwise as one word for each receiver.
pub fn print_links(parameter: &Parameter, links: &Links, roles: &Roles) -> String {
    if let Some([left, right]) = sides(links) {
        return format!("{}/{}", print(left, roles), print(right, roles));
    }

    let receivers: BTreeSet<End> = links.iter().map(|(_, to)| *to).collect();
    let word =
        |to: End| format!("{}={}/{}", parameter.name, print(senders(links, to), roles), print([to], roles));
    receivers.into_iter().map(word).collect::<Vec<_>>().join(":")
}
