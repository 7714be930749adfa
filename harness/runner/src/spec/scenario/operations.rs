//! Fits the classic scenarios of the life cycle to what a definition says about its operations.

use super::Source;
use super::classics::Classic;
use super::fit::has_guarantee;
use super::life_cycle::with_sets;
use super::template::plain;
use crate::spec::TestSpec;
use crate::spec::protocol_settings::ProtocolSettings;
use history::typed::shell_word;
use history::wording::joined;
use systems::SystemSpec;
use systems::life_cycle::{Action, LifeCycle};

/// The most writes that a scenario makes at once, so that a node takes a snapshot by itself.
const MAX_AT_ONCE: u32 = 50;

/// The further steps that some classic scenarios have for a built-in protocol in the simulator. They make
/// more calls than a server's clients could afford.
const OF_PROTOCOLS: [(&str, &str); 2] = [
    ("figure-8", include_str!("../../../../scenarios/protocols/figure-8.steps")),
    ("new-leader-reads", include_str!("../../../../scenarios/protocols/new-leader-reads.steps")),
];

impl Classic {
    /// Checks that the system promises what only this scenario demands.
    pub(super) fn check_promised(&self, spec: &TestSpec, system: &SystemSpec) -> Result<(), String> {
        let variant = ProtocolSettings::of(spec, system).unwrap_or_default().variant;
        let majority_writes = variant.pre_vote && variant.check_quorum;
        let of_raft = LifeCycle { removed_may_run: true, majority_writes, ..LifeCycle::default() };
        let promised = match system {
            SystemSpec::Defined(definition) => definition.lifecycle.clone(),
            SystemSpec::Protocol(info) if info.name == "raft" => of_raft,
            SystemSpec::Protocol(_) => LifeCycle::default(),
        };
        let key = match self.name {
            "promotion" | "promotion-from-one" if matches!(system, SystemSpec::Protocol(_)) => {
                return Err(format!("each node that joins {} begins as a learner", system.name()));
            }
            "snapshot-edge" | "term-and-snapshot"
                if matches!(promised.snapshot, Some(Action::Writes { .. })) =>
            {
                return Err(format!("{} takes snapshots only by itself", system.name()));
            }
            "come-back-empty" | "empty-voter" if !promised.rejoins_empty => "rejoins_empty",
            "removed-node-runs-on" if !promised.removed_may_run => "removed_may_run",
            "majority-writes" | "stable-leader" if !promised.majority_writes => "majority_writes",
            _ => return Ok(()),
        };
        Err(format!("{} does not promise `{key}` in [lifecycle]", system.name()))
    }
}

impl Source {
    /// Returns a classic scenario or a variation as it suits the simulator.
    pub(super) fn for_simulator(mut self, system: &SystemSpec) -> Source {
        // Only where steps cannot be seen must a delay keep them apart.
        if self.text.contains("wait step ") {
            self.text = self.text.replace("packets:delay=20ms:all\n", "\n");
        }
        if let SystemSpec::Protocol(_) = system
            && let Some((_, steps)) = OF_PROTOCOLS.iter().find(|(name, _)| self.file.as_os_str() == *name)
        {
            self.text += steps;
        }
        self
    }

    /// Returns a classic scenario or a variation as it suits the life cycle and the calls of a system.
    pub(super) fn with_life_cycle_of(mut self, system: &SystemSpec) -> Source {
        let SystemSpec::Defined(definition) = system else { return self };
        // A system with a leader may never replace it. Unless it is known to be a replicated log, a failure
        // without an interruption shows only that the scenario does not suit it.
        let is_log = definition.reports_progress() || definition.has_life_cycle();
        if !is_log && !self.text.contains("actor = step ") {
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

        let has_any = |workloads: [&str; 2]| workloads.iter().any(|name| has_guarantee(system, name));
        if !has_any(["register", "atomic"]) && has_any(["set", "set-full"]) {
            self.text = with_sets(&self.text);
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
