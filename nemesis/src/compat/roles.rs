//! Roles and names of nodes in lists of faults: translates `kill:db` and `partition:app/db` to the numbers of
//! nodes, and back.

use crate::{FaultVariant, Selector};
use cluster::Roles;
use history::{FaultKind, NodeId};

/// Returns a list for `--nemesis` with numbers in place of roles and names. A selector beside a role, as in
/// `kill:app:one`, applies within the role: the item becomes one for each choice of neighbouring nodes.
///
/// # Errors
/// If a selector matches no node of its role, or a word is ambiguous.
pub fn to_numbers(list: &str, roles: &Roles) -> Result<String, String> {
    if roles.is_empty() {
        return Ok(list.to_owned());
    }
    let mut expanded = Vec::new();
    for item in list.split(',').map(str::trim) {
        expanded.extend(expand(item, roles).map_err(|why| format!("{item}: {why}"))?);
    }
    Ok(expanded.join(","))
}

fn expand(item: &str, roles: &Roles) -> Result<Vec<String>, String> {
    let (words, event) = item.split_at(item.find('@').unwrap_or(item.len()));
    let mut words: Vec<String> = words.split(':').map(str::to_owned).collect();
    let kind = FaultKind::ALL.into_iter().find(|kind| kind.name() == words[0]);

    // The position of the last word that names nodes, and these nodes.
    let mut chosen: Option<(usize, Vec<NodeId>)> = None;
    for (at, word) in words.iter_mut().enumerate().skip(1) {
        let is_variant =
            kind.is_some_and(|kind| FaultVariant::of(kind).any(|(_, name, _)| name == word.as_str()));
        if let Some((left, right)) = word.split_once('/') {
            let left = nodes(left, roles).ok_or_else(|| unknown(left, roles))?;
            let right = nodes(right, roles).ok_or_else(|| unknown(right, roles))?;
            *word = format!("{}/{}", numbers(&left), numbers(&right));
        } else if let Some(nodes) = nodes(word, roles) {
            if is_variant {
                return Err(format!("{word} is both a variant of this fault and a role; rename the role"));
            }
            *word = numbers(&nodes);
            chosen = Some((at, nodes));
        } else if kind.is_some() && !is_variant && !word.contains('=') && word.parse::<Selector>().is_err() {
            return Err(unknown(word, roles));
        }
    }

    let Some((place, nodes)) = chosen else { return Ok(vec![words.join(":") + event]) };
    let size = nodes.len();
    let share = words
        .iter()
        .enumerate()
        .find_map(|(at, word)| Some((at, word.parse::<Selector>().ok()?.size_among(size)?)));
    let Some((selector, count)) = share else { return Ok(vec![words.join(":") + event]) };
    if count == 0 {
        return Err(format!("{size} nodes have no minority; use `one`"));
    }

    // A selector within a role becomes one item for each window of `count` consecutive nodes, which wraps
    // around.
    let starts = if count == size { 1 } else { size };
    let mut items = Vec::new();
    for first in 0..starts {
        let mut some: Vec<NodeId> = nodes.iter().cycle().skip(first).take(count).copied().collect();
        some.sort_unstable();
        let mut words = words.clone();
        words[place] = numbers(&some);
        words.remove(selector);
        items.push(words.join(":") + event);
    }
    Ok(items)
}

/// Returns the nodes of a word such as `db+app1+n4`; `None` if it is something else.
fn nodes(word: &str, roles: &Roles) -> Option<Vec<NodeId>> {
    let mut nodes = Vec::new();
    for part in word.split('+') {
        match roles.select(part) {
            Some(selected) => nodes.extend(selected),
            None => nodes.push(part.parse().ok()?),
        }
    }
    Some(nodes)
}

fn numbers(nodes: &[NodeId]) -> String {
    let names = nodes
        .iter()
        .map(|node| if *node == NodeId::CLIENTS { node.to_string() } else { format!("n{}", node.0) });
    names.collect::<Vec<_>>().join("+")
}

fn unknown(word: &str, roles: &Roles) -> String {
    let known: Vec<&str> = roles.iter().map(|(role, _)| role).collect();
    format!("{word:?} is no role, node, variant or selector; roles: {}", known.join(", "))
}

/// Returns a list for `--nemesis` with roles and names in place of the numbers of nodes.
pub fn to_names(list: &str, roles: &Roles) -> String {
    const SEPARATORS: [char; 4] = [',', ':', '@', '/'];
    let mut named = String::new();
    for piece in list.split_inclusive(SEPARATORS) {
        let (word, end) = piece.split_at(piece.trim_end_matches(SEPARATORS).len());
        match word.split('+').map(str::parse).collect::<Result<Vec<NodeId>, _>>() {
            Ok(nodes) => named.push_str(&names(&nodes, roles)),
            Err(_) => named.push_str(word),
        }
        named.push_str(end);
    }
    named
}

/// Returns the name of the role that has exactly these nodes, or else the name of each node.
fn names(nodes: &[NodeId], roles: &Roles) -> String {
    match roles.iter().find(|(_, all)| **all == *nodes) {
        Some((role, _)) => role.to_owned(),
        None => nodes.iter().map(|node| roles.name(*node)).collect::<Vec<_>>().join("+"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FaultSpec;
    use cluster::Abilities;

    fn roles() -> Roles {
        Roles::new(
            [("db", 3), ("cache", 1), ("app", 2), ("loop", 1)].map(|(role, count)| (role.to_owned(), count)),
        )
    }

    #[test]
    fn roles_and_names_stand_for_nodes_and_are_printed_again() {
        for (typed, numbers, printed) in [
            ("kill:db,pause:cache", "kill:n1+n2+n3,pause:n4", "kill:db,pause:cache"),
            ("kill:restart:app2+n1@started", "kill:restart:n6+n1@started", "kill:restart:app2+db1@started"),
            ("partition:app/db1", "partition:n5+n6/n1", "partition:db1/app"),
            ("partition:clients/app", "partition:clients/n5+n6", "partition:app/clients"),
            ("kill:app:one", "kill:n5,kill:n6", "kill:app1,kill:app2"),
            (
                "kill:majority:db",
                "kill:n1+n2,kill:n2+n3,kill:n1+n3",
                "kill:db1+db2,kill:db2+db3,kill:db1+db3",
            ),
            ("partition:ring,kill:minority", "partition:ring,kill:minority", "partition:ring,kill:minority"),
        ] {
            assert_eq!(to_numbers(typed, &roles()).unwrap(), numbers);
            let specs = FaultSpec::parse_list(numbers, &Abilities::default()).unwrap();
            let listed = specs.iter().map(FaultSpec::to_string).collect::<Vec<_>>().join(",");
            assert_eq!(to_names(&listed, &roles()), printed);
            assert_eq!(
                FaultSpec::parse_list(&to_numbers(printed, &roles()).unwrap(), &Abilities::default())
                    .unwrap(),
                specs
            );
        }
    }

    #[test]
    fn mistakes_are_refused_with_the_roles() {
        for (typed, expected) in [
            ("kill:bd", "roles: db, cache, app"),
            ("partition:app/bd", "\"bd\" is no role"),
            ("kill:app:minority", "2 nodes have no minority"),
            ("kill:loop", "rename the role"),
        ] {
            let error = to_numbers(typed, &roles()).unwrap_err();
            assert!(error.contains(expected), "{typed}: {error}");
        }
    }
}
