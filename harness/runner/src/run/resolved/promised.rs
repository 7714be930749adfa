//! Lists what a test promises, before it runs.

use super::Resolved;
use crate::spec::faults::PlannedFaults;
use crate::spec::{guarantees, secrets};
use crate::store::run_directory::Promised;
use systems::SystemSpec;

impl Resolved {
    /// Returns what the test promises besides its checks and its planned faults.
    pub fn promised(&self, faults: &PlannedFaults) -> Promised {
        let secrets = secrets::known();
        let lines = self.scenario.iter().flat_map(|scenario| &scenario.lines);
        Promised {
            // The wait that `, 70s longer` adds has the number of the written step before it, which must win.
            steps: lines.rev().map(|line| (line.number, secrets.masked(line.text.trim()))).collect(),
            unplanned_faults: faults.unplanned.clone(),
            other_guarantees: self.other_guarantees(),
        }
    }

    /// Returns the other workloads for which the definition has a guarantee, unless the user has chosen what
    /// to run.
    fn other_guarantees(&self) -> Vec<String> {
        let spec = &self.test.spec;
        let SystemSpec::Defined(definition) = &self.system else { return Vec::new() };
        if spec.workload.is_some() || spec.swarm || spec.scenario.is_some() || !spec.command.is_empty() {
            return Vec::new();
        }
        let guarantees = guarantees::of(definition).unwrap_or_default();
        let workloads = guarantees.iter().map(|(workload, _)| workload.name);
        workloads.filter(|name| *name != self.workload.name).map(str::to_owned).collect()
    }
}
