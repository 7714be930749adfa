//! Reads the options of `tribunal test` that a comparison records in `compare.json`.

use runner::spec::command::has_option;
use runner::spec::{Target, programs};

/// The options that choose faults.
const FAULT_OPTIONS: [&str; 4] = ["--nemesis", "--nemesis-file", "--plan", "--swarm"];

/// Returns whether the options choose faults.
pub fn choose_faults(options: &[String]) -> bool {
    FAULT_OPTIONS.iter().any(|flag| has_option(options, flag))
}

/// Returns the target of a comparison of these systems whose options name none.
pub fn default_target(systems: &[String]) -> Target {
    let simulated = systems.iter().all(|name| programs::is_simulated(name.split(':').next().unwrap_or(name)));
    if simulated { Target::sim() } else { Target::Auto }
}
