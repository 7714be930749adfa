//! The faults that users list in `[guarantees]` of their own definitions. A test owes each of them, unless an
//! option narrows its faults. Users have not written the lists of built-in systems, so a test of such a
//! system may leave a fault out.

use super::requested::faults_of_scenario;
use super::tolerated::obstacle;
use super::{FaultPlanner, RequestedFaults, registry};
use crate::spec::{TestSpec, manifests};
use history::FaultKind;
use nemesis::{Need, Selection};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use systems::SystemSpec;

/// Returns whether a test with the default faults owes those that its definition lists.
pub fn owes_listed_faults(spec: &TestSpec, system: &SystemSpec) -> bool {
    let SystemSpec::Defined(definition) = system else { return false };
    let is_narrowed = spec.swarm
        || spec.allow_missing
        || spec.scenario.is_some()
        || !spec.steps.is_empty()
        || faults_of_scenario(spec, system).is_some();
    !is_narrowed && definition.home.is_some() && definition.has_guarantees() && !names_manifests(spec)
}

/// Returns whether a test names manifests, for which Tribunal has written the definition.
fn names_manifests(spec: &TestSpec) -> bool {
    let path = Path::new(&spec.system);
    manifests::are_at(path) || manifests::is_file(path)
}

impl FaultPlanner<'_> {
    /// Returns the names of the kinds that the test owes, but that are not among the `planned` ones. Each has
    /// the reason and the remedy. A test that repeats a run owes what that run has owed.
    pub(super) fn unplanned(
        self,
        requested: &RequestedFaults,
        planned: &BTreeSet<FaultKind>,
    ) -> BTreeMap<String, String> {
        let wants_all = match requested {
            RequestedFaults::Default(_) => true,
            RequestedFaults::Listed(file) => file.list.faults == Selection::All,
            RequestedFaults::Tolerated | RequestedFaults::Plan(_) => false,
        };
        // A scenario has its own steps as promises, also if it was shrunk from a recorded run.
        let mut unplanned = match self.spec.scenario {
            Some(_) => BTreeMap::new(),
            None => self.spec.inherited.unplanned_faults.clone(),
        };
        if !wants_all || !owes_listed_faults(self.spec, self.system) {
            return unplanned;
        }
        let Ok(listed) = registry(self.system).parse_selection(&self.system.survives()) else {
            return unplanned;
        };

        for fault in listed.or_all(&[]) {
            let kind = fault.intent.kind;
            let has_no_links = self.nodes == 1 && fault.intent.description.needs.contains(&Need::Peers);
            if let Err(why) = self.check_parts(&kind, Some(&fault.intent), fault.when) {
                let name = registry(self.system).print(fault);
                unplanned.insert(name, format!("{why}; or test without it with --allow-missing"));
                continue;
            }
            if planned.contains(&kind) || has_no_links {
                continue;
            }
            let why = match self.support.check(&kind) {
                Err(why) => format!(
                    "the target lacks this fault ({why}); choose one that has it with --on, or test without it with --allow-missing"
                ),
                // A promise such as `kill:minority` says nothing about a cluster of two nodes.
                Ok(()) if obstacle(fault, self.system, self.nodes, self.support).is_some() => continue,
                Ok(()) => "the test has not planned this fault; name it in --nemesis".to_owned(),
            };
            unplanned.insert(kind.to_string(), why);
        }
        unplanned
    }
}
