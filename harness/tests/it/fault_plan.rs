//! Plans for real clusters in which every fault must take effect. In a random plan a fault can hide another
//! one, or aim at a leader while there is none, and on a busy machine that can happen to all faults of a
//! kind.

use std::fs;
use std::path::Path;

/// The name of each fault in a history, its intent, and the kind that repairs it. Those that need all nodes
/// come first, and the others hit different nodes, so that a slow restart does not matter.
const FAULTS: [(&str, &str, &str); 11] = [
    ("skew", r#"{"clock": {"of": "all", "jump_ms": 4096, "rate_ppm": 1000000}}"#, "clock"),
    ("impair", r#"{"packets": {"of": "all", "trouble": {"delay_ms": 5}}}"#, "packets"),
    ("sicken", r#"{"disk": {"of": "all", "illness": {"slow_syncs": {"delay_ms": 5}}}}"#, "disk"),
    ("cut", r#"{"partition": "halves"}"#, "partition"),
    ("press", r#"{"pressure": {"of": {"these": [2]}, "pressure": "freeze"}}"#, "pressure"),
    ("pause", r#"{"pause": {"these": [1]}}"#, "pause"),
    ("kill", r#"{"kill": {"these": [2]}}"#, "kill"),
    ("terminate", r#"{"terminate": {"these": [3]}}"#, "kill"),
    ("crash", r#"{"power_cut": {"of": {"these": [4]}, "unsynced": "lost"}}"#, "crash"),
    ("crash", r#"{"power_cut": {"of": {"these": [5]}, "unsynced": "torn"}}"#, "crash"),
    ("members", r#"{"members": "grow"}"#, "members"),
];

/// The time from one fault to the next one, and to its repair. A change of the members takes longer.
const SLOT_MS: u64 = 2_500;
const LASTS_MS: u64 = 2_000;
const MEMBERS_MS: u64 = 8_000;

/// Writes a plan into this directory that injects the faults with these names one at a time. Returns the
/// options that follow it.
pub fn one_at_a_time(names: &[&str], directory: &Path) -> [String; 2] {
    let mut steps = Vec::new();
    let mut at = 500;
    for (name, intent, kind) in FAULTS.iter().filter(|(name, ..)| names.contains(name)) {
        let longer = if *name == "members" { MEMBERS_MS - LASTS_MS } else { 0 };
        steps.push(format!(r#"["{at}ms", {intent}]"#));
        steps.push(format!(r#"["{}ms", {{"repair": "{kind}"}}]"#, at + LASTS_MS + longer));
        at += SLOT_MS + longer;
    }
    let plan = directory.join("one-at-a-time.json");
    fs::write(&plan, format!("[{}]", steps.join(",\n"))).expect("the directory is ours");
    [format!("--plan={}", plan.display()), format!("--time-limit={at}ms")]
}
