//! Fits the classic scenarios of the life cycle to what a definition says about its operations.

use super::Source;
use super::classics::Classic;
use super::template::plain;
use history::typed::shell_word;
use history::wording::joined;
use systems::SystemSpec;
use systems::life_cycle::{Action, LifeCycle};

/// The most writes that a scenario makes at once, so that a node takes a snapshot by itself.
const MAX_AT_ONCE: u32 = 50;

impl Classic {
    /// Checks that the system promises what only this scenario demands.
    pub(super) fn check_promised(&self, system: &SystemSpec) -> Result<(), String> {
        let of_raft = LifeCycle { removed_may_run: true, majority_writes: true, ..LifeCycle::default() };
        let promised = match system {
            SystemSpec::Defined(definition) => definition.lifecycle.clone(),
            SystemSpec::Protocol(info) if info.name == "raft" => of_raft,
            SystemSpec::Protocol(_) => LifeCycle::default(),
        };
        let key = match self.name {
            "promotion" if matches!(system, SystemSpec::Protocol(_)) => {
                return Err(format!("each node that joins {} begins as a learner", system.name()));
            }
            "come-back-empty" if !promised.rejoins_empty => "rejoins_empty",
            "removed-node-runs-on" if !promised.removed_may_run => "removed_may_run",
            "majority-writes" if !promised.majority_writes => "majority_writes",
            _ => return Ok(()),
        };
        Err(format!("{} does not promise `{key}` in [lifecycle]", system.name()))
    }
}

impl Source {
    /// Returns a classic scenario or a variation as it suits the life cycle of a system.
    pub(super) fn with_life_cycle_of(mut self, system: &SystemSpec) -> Source {
        let SystemSpec::Defined(definition) = system else { return self };
        // A system with a leader may never replace it. Unless it is known to be a replicated log, a failure
        // without an interruption shows only that the scenario does not suit it.
        let is_log = definition.reports_progress() || definition.has_life_cycle();
        if !is_log && self.text.contains("wait steps\n") {
            self.text = self.text.replace("cluster must be whole", "cluster -> whole");
        }

        if let Some(Action::Writes { writes, set }) = &definition.lifecycle.snapshot
            && self.text.contains(": snapshot")
            && !self.text.contains("actor: snapshot")
        {
            let settings =
                joined(set.iter().map(|(name, value)| shell_word(&format!("{name}={}", plain(value)))), " ");
            self.text = self.text.lines().map(|line| with_writes(line, *writes, &settings) + "\n").collect();
        }
        self
    }
}

/// Returns a line with writes in place of a request for a snapshot. Many systems keep a part of the log until
/// they restart.
fn with_writes(line: &str, writes: u32, settings: &str) -> String {
    match line.split_once(": snapshot") {
        None if line.starts_with("nodes ") && !settings.is_empty() => {
            format!("{line}\nkill:all\nstart all with {settings}")
        }
        Some((nodes, "")) => {
            format!(
                "leader of {nodes}: write z -> ok, {writes} times\nwait 500ms\nkill:{nodes}\nstart {nodes}"
            )
        }
        Some((nodes, " &")) if writes <= MAX_AT_ONCE => format!("{nodes}: write z, {writes} times &"),
        // That snapshot must come without a write.
        Some((_, " -> any")) => String::new(),
        _ => line.to_owned(),
    }
}
