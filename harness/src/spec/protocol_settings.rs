//! The settings that `--set` changes for a protocol of the reference node, which has no definition.

use super::{Setting, TestSpec};
use cluster::HarnessError;
use protocols::Timing;
use sim::Conditions;
use std::time::Duration;
use systems::internal::SystemSpec;

/// The names of all settings. All but the first need the simulator.
const NAMES: [&str; 3] = ["election_timeout", "stragglers", "late_duplicates"];

/// The settings of a protocol; docs/guides/simulator.md explains them.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProtocolSettings {
    pub timing: Timing,
    pub conditions: Conditions,
}

impl ProtocolSettings {
    /// Reads the settings of a test. A system with a definition has the default ones.
    ///
    /// # Errors
    /// If one is unknown, out of range, or without effect on this target.
    pub fn of(spec: &TestSpec, system: &SystemSpec) -> Result<ProtocolSettings, HarnessError> {
        let mut settings = ProtocolSettings::default();
        for Setting(text) in spec.set.iter().filter(|_| matches!(system, SystemSpec::Protocol(_))) {
            let (name, value) = text.split_once('=').unwrap_or((text, ""));
            let name = &history::typed::name(name).replace('-', "_");
            let refused = |why| HarnessError::new(format!("set {name}"), why);
            settings.set(name, value.trim()).map_err(refused)?;
            if name != NAMES[0] && !spec.on.properties().is_simulated {
                return Err(refused("it requires --on sim".to_owned()));
            }
        }
        Ok(settings)
    }

    /// Returns whether messages can take longer than the timeouts of the protocol without any fault.
    pub fn may_miss_timeouts(&self) -> bool {
        self.conditions.stragglers > 0 || self.timing.election < Timing::default().election
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let permille = || {
            let number = value.parse().ok().filter(|number| *number <= 1000);
            number.ok_or_else(|| format!("use 0 to 1000 thousandths of the messages, not {value:?}"))
        };
        match name {
            "election_timeout" => {
                let ms = nemesis::duration(value)?.as_millis() as u64;
                if !(6..=10_000).contains(&ms) {
                    return Err(format!("use 6ms to 10s, not {value}"));
                }
                self.timing =
                    Timing { election: Duration::from_millis(ms), heartbeat: Duration::from_millis(ms / 6) };
            }
            "stragglers" => self.conditions.stragglers = permille()?,
            "late_duplicates" => self.conditions.late_duplicates = permille()?,
            _ => return Err(format!("protocols have no such setting; theirs: {}", NAMES.join(", "))),
        }
        Ok(())
    }
}
