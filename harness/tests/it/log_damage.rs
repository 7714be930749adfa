//! Damaged log records on a minority: these nodes refuse to start, and the others keep all guarantees.

use crate::simulated::{TestOptions, each_seed, require_valid, stress_test};
use history::{Event, History, NodeId};
use protocols::catalog::PROTOCOLS;
use runner::run::Test;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

fn damaged_logs(protocol: &str, seed: u64) -> Test {
    // Both rare and frequent faults.
    let interval = if seed.is_multiple_of(2) { 500 } else { 3_000 };
    let test = stress_test(protocol, seed).nemesis("partition,kill,damage:rot").interval_ms(interval);
    test.seconds(30).rate(tiers::scaled(40.0, 200.0))
}

/// Returns the nodes that refused to start because of a damaged log.
fn refusing_nodes(history: &History) -> BTreeSet<NodeId> {
    let refused = |event: &Event| match event {
        Event::Died { node, how } if how.contains("its log is damaged at record") => Some(*node),
        _ => None,
    };
    history.entries().iter().filter_map(|entry| refused(&entry.event)).collect()
}

#[test]
fn damaged_logs_on_a_minority_stop_only_these_nodes() {
    let text = |entry: &&protocols::catalog::ProtocolInfo| entry.tolerates.contains(&"damage:rot");
    let seeds = tiers::scaled(1, 30);
    let runs: Vec<(&str, u64)> =
        PROTOCOLS.iter().filter(text).flat_map(|entry| (1..=seeds).map(|seed| (entry.name, seed))).collect();
    let one = AtomicUsize::new(0);
    let two = AtomicUsize::new(0);
    each_seed(0..runs.len() as u64, |number| {
        let (protocol, seed) = runs[number as usize];
        let result = damaged_logs(protocol, seed).simulated();
        require_valid(&result).map_err(|error| format!("{protocol}, seed {seed}: {error}"))?;
        let refusing_nodes = refusing_nodes(&result.history);
        match refusing_nodes.len() {
            1 => one.fetch_add(1, Ordering::Relaxed),
            2 => two.fetch_add(1, Ordering::Relaxed),
            _ => return Err(format!("{protocol}, seed {seed}: {refusing_nodes:?} of 5 refused their logs")),
        };
        let deaths = result.reports.iter().find(|report| report.checker == "deaths");
        let text = deaths.map_or("", |report| report.summary.as_str());
        let named = |node: &NodeId| {
            text.contains(&format!("{node} exited after its data was damaged: exit status: 65"))
        };
        if refusing_nodes.iter().all(named) {
            Ok(())
        } else {
            Err(format!("{refusing_nodes:?} refused, but: {text}"))
        }
    });
    let one = one.into_inner();
    let two = two.into_inner();
    println!("of {} runs one node refused its log in {one}, two in {two}", runs.len());
    assert!(runs.len() >= 6 * seeds as usize && two > one);
}
