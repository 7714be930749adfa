//! Lists what a test promises, before it runs.

use super::Resolved;
use crate::spec::faults::PlannedFaults;
use crate::spec::scenario::variations;
use crate::spec::{guarantees, secrets};
use crate::store::run_directory::Promised;
use systems::SystemSpec;

impl Resolved {
    /// Returns what the test promises besides its checks and its planned faults.
    pub fn promised(&self, faults: &PlannedFaults) -> Promised {
        let secrets = secrets::known();
        let lines = self.scenario.iter().flat_map(|scenario| &scenario.lines);
        Promised {
            progress: self.watch().is_some() && !self.test.spec.no_heal,
            // The wait that `, 70s longer` adds has the number of the written step before it, which must win.
            steps: lines.rev().map(|line| (line.number, secrets.masked(line.text.trim()))).collect(),
            unplanned_faults: faults.unplanned.clone(),
            other_guarantees: self.other_guarantees(),
            nonblocking: self.owes_nonblocking(),
            whole_load: self.test.spec.inherited.whole_load,
        }
    }

    /// Returns whether the run must show that its commit protocol does not block. That needs a coordinator
    /// that fails at the right moment, so a run owes it only if the user has asked for it: with `--expect`,
    /// or in a definition. A classic scenario has its own subject.
    pub(super) fn owes_nonblocking(&self) -> bool {
        let spec = &self.test.spec;
        let name = spec.scenario.as_ref().and_then(|source| source.file.to_str());
        let is_classic = name.and_then(variations::find).is_some();
        let is_asked =
            spec.expect.is_some() || (matches!(self.system, SystemSpec::Defined(_)) && !is_classic);
        is_asked && self.level.as_deref().is_some_and(|level| level.starts_with("atomic-nonblocking"))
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
