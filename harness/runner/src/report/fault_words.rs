//! Rewrites the descriptions of faults in the words of `--nemesis`.
//!
//! `verdict.json` and `--json` describe a fault as `cut isolate: n1→n2 n2→n1,n3 n3→n2`, and programs read
//! that. People get `partition:isolate (n2 is cut off from n1, n3)`.

use std::collections::{BTreeMap, BTreeSet};

/// The shapes of partitions, which tell a partition from a custom fault with the name `cut`.
const SHAPES: [&str; 9] =
    ["halves", "isolate", "apart", "bridge", "majorities-ring", "mute", "deaf", "grudge", "flap"];

/// Rewrites the description of one fault, whether it is complete or brief.
pub fn of_fault(text: &str) -> String {
    let (head, details) = text.split_once(": ").unwrap_or((text, ""));
    match head.split_once(' ') {
        Some(("cut", shape)) if SHAPES.contains(&shape) => {
            let name = format!("partition:{}", shape.trim_start_matches("majorities-"));
            if details.is_empty() { name } else { format!("{name} ({})", of_links(details)) }
        }
        Some(("impair", links)) if !details.is_empty() => format!("packets {links}: {details}"),
        Some(("skew", nodes)) if details.starts_with("jump ") => format!("clock {nodes}: {details}"),
        _ => text.to_owned(),
    }
}

/// Rewrites the description of an event, if it is the injection of a fault.
pub fn of_event(text: &str) -> String {
    match text.strip_prefix("inject ") {
        Some(fault) => format!("inject {}", of_fault(fault)),
        None => text.to_owned(),
    }
}

/// Rewrites the summary of a checker, if it ends with a list of active faults in brackets.
pub fn of_summary(text: &str) -> String {
    const LABEL: &str = "; active faults: ";
    if let Some((before, rest)) = text.split_once(LABEL)
        && let Some((list, after)) = rest.rsplit_once(')')
    {
        let faults: Vec<String> = list.split(", ").map(of_fault).collect();
        return format!("{before}{LABEL}{}){after}", faults.join(", "));
    }
    text.to_owned()
}

/// Describes links such as `n1→n2 n2→n1,n3` by their two sides. Links without two sides stay as they are.
fn of_links(links: &str) -> String {
    let mut senders_by_receivers = BTreeMap::<Vec<&str>, Vec<&str>>::new();
    for group in links.split(' ') {
        let Some((sender, receivers)) = group.split_once('→') else { return links.to_owned() };
        senders_by_receivers.entry(receivers.split(',').collect()).or_default().push(sender);
    }

    let mut groups: Vec<_> = senders_by_receivers.into_iter().collect();
    groups.sort_by_key(|(_, senders)| senders.len());
    match &groups[..] {
        [(receivers, senders)] => {
            format!("messages from {} to {} are dropped", senders.join(", "), receivers.join(", "))
        }
        [(larger, smaller), (receivers, senders)] if receivers == smaller && senders == larger => {
            let verb = if smaller.len() == 1 { "is" } else { "are" };
            format!("{} {verb} cut off from {}", smaller.join(", "), larger.join(", "))
        }
        _ => of_pairs(&groups).unwrap_or_else(|| links.to_owned()),
    }
}

/// Names each pair of nodes once, if all links are cut in both directions. Each group has receivers and their
/// senders.
fn of_pairs(groups: &[(Vec<&str>, Vec<&str>)]) -> Option<String> {
    let mut links = BTreeSet::new();
    for (receivers, senders) in groups {
        for sender in senders {
            links.extend(receivers.iter().map(|receiver| (*sender, *receiver)));
        }
    }
    if links.iter().any(|(sender, receiver)| !links.contains(&(*receiver, *sender))) {
        return None;
    }
    let pairs: Vec<String> = links
        .iter()
        .filter(|(one, other)| one < other)
        .map(|(one, other)| format!("{one}–{other}"))
        .collect();
    Some(format!("the links {} are cut", pairs.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Fault, Link, NodeId};

    fn partition(shape: &str, links: &[(u16, u16)]) -> String {
        let links = links.iter().map(|(from, to)| Link::between(NodeId(*from), NodeId(*to))).collect();
        of_fault(&Fault::Cut { shape: shape.to_owned(), links }.to_string())
    }

    #[test]
    fn a_partition_is_described_by_its_sides_if_it_has_two() {
        let isolated = partition("isolate", &[(1, 2), (2, 1), (2, 3), (3, 2)]);
        assert_eq!(isolated, "partition:isolate (n2 is cut off from n1, n3)");
        let muted = partition("mute", &[(1, 2), (1, 3)]);
        assert_eq!(muted, "partition:mute (messages from n1 to n2, n3 are dropped)");
        assert_eq!(partition("majorities-ring", &[(1, 2), (2, 3)]), "partition:ring (n1→n2 n2→n3)");
        let ring = partition("majorities-ring", &[(1, 3), (2, 4), (3, 1), (4, 2)]);
        assert_eq!(ring, "partition:ring (the links n1–n3, n2–n4 are cut)");
    }

    #[test]
    fn other_faults_get_the_name_of_their_kind_and_custom_faults_keep_theirs() {
        let skew = Fault::Skew { nodes: vec![NodeId(1)], jump_ms: 5, rate_ppm: 1_000_000 };
        assert_eq!(of_event(&format!("inject {skew}")), "inject clock n1: jump 5 ms, rate 1.000");
        for custom in ["cut web", "skew n1", "impair n1"] {
            assert_eq!(of_fault(custom), custom);
        }
    }
}
