//! The sections `[[scenario]]` of a definition: each is one promise of the system, with the settings, the
//! load and the faults that test it.

use super::Definition;
use crate::ranges::SettingRange;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// The setting that selects a scenario.
pub const SETTING: &str = "scenario";

/// A section `[[scenario]]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// Its name, by which `--set scenario=NAME` selects it.
    pub name: String,
    /// Whether sweeps run it in the simulator, and leave it out elsewhere.
    #[serde(default)]
    pub simulated: bool,
    /// The only one of the two commands that runs it; `None` for both.
    pub only: Option<ScenarioFor>,
    /// Its share of the time of a search; `None` for 1.
    pub weight: Option<std::num::NonZeroU8>,
    /// A command that must succeed on this machine, or sweeps leave the scenario out.
    #[serde(default)]
    pub needs: Vec<String>,
    /// Its faults, as for `--nemesis`; `None` for those of `[guarantees]`.
    pub faults: Option<Vec<String>>,
    /// The values of options of the test, by their names. The harness knows which there are.
    #[serde(default)]
    pub options: BTreeMap<String, SettingRange>,
    /// The values of settings.
    #[serde(default)]
    pub set: BTreeMap<String, SettingRange>,
    /// The values of options of the client.
    #[serde(default)]
    pub client: BTreeMap<String, SettingRange>,
}

/// A command that runs the scenarios of a system.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ScenarioFor {
    /// `tribunal sweep`.
    Sweep,
    /// `tribunal search`.
    Search,
}

impl Definition {
    /// Returns the scenario that the settings select, if they do.
    pub fn scenario(&self) -> Option<&Scenario> {
        let name = self.settings.get(SETTING)?.as_str()?;
        self.scenarios.iter().find(|scenario| scenario.name == name)
    }

    /// Returns whether a check or a fault applies that names these scenarios. One that names none always
    /// does.
    pub fn is_in(&self, scenarios: &[String]) -> bool {
        scenarios.is_empty() || self.scenario().is_some_and(|scenario| scenarios.contains(&scenario.name))
    }

    /// Checks that all names of scenarios and of their settings exist.
    pub(super) fn check_scenarios(&self) -> Result<(), String> {
        let mut names = BTreeSet::new();
        for Scenario { name, set, .. } in &self.scenarios {
            let is_plain = name.starts_with(|c: char| c.is_ascii_lowercase())
                && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-');
            if !is_plain || !names.insert(name.as_str()) {
                return Err(format!(
                    "[[scenario]] {name:?}: give each its own name of small letters, digits and hyphens"
                ));
            }
            if let Some(unknown) = set.keys().find(|key| !self.settings.contains_key(*key)) {
                return Err(format!(
                    "the scenario {name} sets {unknown:?}, which is no setting: give it a default in [settings]"
                ));
            }
        }

        // Without scenarios, a setting of this name is an ordinary one.
        let selected = match self.settings.get(SETTING) {
            Some(value) if !names.is_empty() => {
                Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
            }
            _ => None,
        };
        let of_checks = self.checks.iter().flat_map(|check| &check.scenarios);
        let mut named =
            of_checks.chain(self.faults.iter().flat_map(|fault| &fault.scenarios)).chain(&selected);
        match named.find(|name| !names.contains(name.as_str())) {
            Some(unknown) if names.is_empty() => {
                Err(format!("there is no scenario {unknown:?}; add a [[scenario]] with this name"))
            }
            Some(unknown) => Err(format!(
                "there is no scenario {unknown:?}; scenarios: {}",
                names.into_iter().collect::<Vec<_>>().join(", ")
            )),
            None => Ok(()),
        }
    }
}
