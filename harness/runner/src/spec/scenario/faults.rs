//! Turns the faults of a scenario into steps of a plan.

use super::Length;
use super::waits::parse_length;
use crate::spec::faults::with_hint;
use history::{NodeId, Rng};
use nemesis::{Plan, Registry, Step};
use std::time::Duration;

/// The characters between the words of a fault.
const SEPARATORS: [char; 5] = [':', '/', '+', '=', '@'];

/// Replaces the names and the failovers in the text of a fault. `nodes_of` returns the nodes that have a
/// name.
pub fn with_nodes_and_times(
    fault: &str,
    failover: Duration,
    mut nodes_of: impl FnMut(&str) -> Option<Vec<NodeId>>,
) -> String {
    let mut replaced = String::new();
    for piece in fault.split_inclusive(SEPARATORS) {
        let word = piece.trim_end_matches(SEPARATORS);
        let separator = &piece[word.len()..];
        // The first word is the kind, and that before `=` a parameter.
        let may_be_name = !replaced.is_empty() && separator != "=";

        if may_be_name && let Some(nodes) = nodes_of(word) {
            replaced.push_str(&joined(&nodes));
        } else if let Ok(length @ Length::Failovers(_)) = parse_length(word) {
            replaced.push_str(&format!("{}ms", length.duration(failover).as_millis().max(1)));
        } else {
            replaced.push_str(word);
        }
        replaced.push_str(separator);
    }
    replaced
}

fn joined(nodes: &[NodeId]) -> String {
    let words: Vec<String> = nodes.iter().map(|node| format!("n{}", node.0)).collect();
    words.join("+")
}

/// Reads a fault or a repair as a plan has it. `rng` draws what it leaves open.
pub fn fault_step(fault: &str, registry: &Registry, nodes: u16, rng: Rng) -> Result<Step, String> {
    if !fault.starts_with("repair:") {
        registry.parse(fault).map_err(|error| with_hint(&error))?;
    }
    let plan = serde_json::json!([[0, fault]]).to_string();
    let mut steps = Plan::read(&plan, registry, nodes, rng).map_err(|why| without_place(&why))?.0;
    steps.pop().ok_or_else(|| format!("{fault} is no fault"))
}

/// Removes from an error of a plan the number of its step or line, which is not that of the scenario.
fn without_place(why: &str) -> String {
    match why.split_once(": ") {
        Some((place, rest)) if place.starts_with("step ") || place.starts_with("line ") => {
            without_place(rest)
        }
        _ => why.to_owned(),
    }
}

/// Returns the faults after which only the nodes within each group reach each other.
pub fn connection_faults(groups: &[Vec<NodeId>], all: &[NodeId]) -> Vec<String> {
    let mut partition = String::new();
    for sender in all {
        let mut unreachable = all.to_vec();
        unreachable.retain(|receiver| {
            receiver != sender
                && !groups.iter().any(|group| group.contains(sender) && group.contains(receiver))
        });
        if !unreachable.is_empty() {
            partition.push_str(&format!(":drop=n{}/{}", sender.0, joined(&unreachable)));
        }
    }

    let mut faults = vec!["repair:partition".to_owned()];
    if !partition.is_empty() {
        faults.push(format!("partition{partition}"));
    }
    faults
}
