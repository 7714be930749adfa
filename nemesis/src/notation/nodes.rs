//! Nodes and links in the notation: by their numbers, or by the roles and names of a definition.
//!
//! An *end* of a link is a node, or the clients. A *role* is a named group of nodes in the system's
//! definition, such as `db`. `+` joins ends, and `/` separates senders from receivers: `n1/n2+n3` names the
//! links from n1 to n2 and from n1 to n3.

use crate::parameters::{Links, Parameter};
use crate::relative_nodes::{NamedEnd, RelativeNodes};
use cluster::Roles;
use history::{End, NodeId};
use std::collections::BTreeSet;

/// Returns the ends that a word such as `db+app1+n4` lists; `None` if it is something else.
pub fn parse(word: &str, roles: &Roles) -> Option<Vec<NamedEnd>> {
    let mut ends = Vec::new();
    for part in word.split('+') {
        if let Some(nodes) = roles.select(part) {
            ends.extend(nodes.into_iter().map(NamedEnd::Node));
            continue;
        }
        let name = history::typed::name(part);
        ends.push(match RelativeNodes::parse(&name) {
            Some(relative) => NamedEnd::Relative(relative),
            None => name.parse::<End>().ok()?.into(),
        });
    }
    Some(ends)
}

/// Writes ends as the name of their role if they are a whole one, and otherwise one by one.
pub fn print(ends: impl IntoIterator<Item = NamedEnd>, roles: &Roles) -> String {
    let ends: Vec<NamedEnd> = ends.into_iter().collect();
    let nodes: Option<Vec<NodeId>> = ends.iter().map(|end| end.node()).collect();
    if let Some((role, _)) = roles.iter().find(|(_, all)| nodes.as_deref() == Some(*all)) {
        return role.to_owned();
    }
    let names = ends.iter().map(|end| match end {
        NamedEnd::Node(node) => roles.name(*node),
        other => other.to_string(),
    });
    names.collect::<Vec<_>>().join("+")
}

/// Returns the error for a word that should name nodes.
pub fn unknown(word: &str, roles: &Roles) -> String {
    if roles.is_empty() {
        return format!("{word:?} is not a node: nodes are n1, n2, …");
    }
    let known: Vec<&str> = roles.iter().map(|(role, _)| role).collect();
    format!("{word:?} is no role, node, variant or selector; roles: {}", known.join(", "))
}

/// Returns each set of `count` consecutive nodes, wrapping around at the end. For n1, n2, n3 and a count of
/// 2, these are n1+n2, n2+n3 and n1+n3.
pub fn choices(nodes: &[NodeId], count: usize) -> Result<Vec<Vec<NodeId>>, String> {
    if count == 0 {
        return Err(format!("{} nodes have no minority; use `one`", nodes.len()));
    }

    let starts = if count == nodes.len() { 1 } else { nodes.len() };
    let mut choices = Vec::new();
    for first in 0..starts {
        let mut some: Vec<NodeId> = nodes.iter().cycle().skip(first).take(count).copied().collect();
        some.sort_unstable();
        choices.push(some);
    }
    Ok(choices)
}

/// Reads `SENDERS/RECEIVERS`, and returns the links in this direction.
pub fn parse_links(text: &str, roles: &Roles) -> Result<Links, String> {
    let (senders, receivers) = text
        .split_once('/')
        .ok_or_else(|| format!("{text:?} names no links: write senders and receivers, as in n1/n2+n3"))?;
    let senders = parse(senders, roles).ok_or_else(|| unknown(senders, roles))?;
    let receivers = parse(receivers, roles).ok_or_else(|| unknown(receivers, roles))?;
    Ok(from_to(senders, &receivers))
}

/// Returns the links from each sender to each receiver.
fn from_to(senders: impl IntoIterator<Item = NamedEnd>, receivers: &[NamedEnd]) -> Links {
    senders.into_iter().flat_map(|from| receivers.iter().map(move |to| (from, *to))).collect()
}

/// Returns these links and their opposites.
pub fn both_ways(links: &Links) -> Links {
    links.iter().flat_map(|(from, to)| [(*from, *to), (*to, *from)]).collect()
}

/// Returns two disjoint groups of ends, if `links` are exactly all links between the groups, in both
/// directions.
fn sides(links: &Links) -> Option<[Vec<NamedEnd>; 2]> {
    // If there are two such groups, the senders to any one end are the whole opposite group. Guess the groups
    // in this way, and then verify the guess.
    let right: Vec<NamedEnd> = senders(links, links.iter().map(|(_, to)| *to).min()?).collect();
    let left: Vec<NamedEnd> = senders(links, *right.first()?).collect();

    let are_disjoint = left.iter().all(|end| !right.contains(end));
    let is_complete = are_disjoint && both_ways(&from_to(left.clone(), &right)) == *links;
    is_complete.then_some([left, right])
}

fn senders(links: &Links, receiver: NamedEnd) -> impl Iterator<Item = NamedEnd> {
    links.iter().filter(move |(_, to)| *to == receiver).map(|(from, _)| *from)
}

/// Writes links as two sides if possible, and otherwise as one word for each receiver.
pub fn print_links(parameter: &Parameter, links: &Links, roles: &Roles) -> String {
    if let Some([left, right]) = sides(links) {
        return format!("{}/{}", print(left, roles), print(right, roles));
    }

    let receivers: BTreeSet<NamedEnd> = links.iter().map(|(_, to)| *to).collect();
    let words = receivers
        .into_iter()
        .map(|to| format!("{}={}/{}", parameter.name, print(senders(links, to), roles), print([to], roles)));
    words.collect::<Vec<_>>().join(":")
}
