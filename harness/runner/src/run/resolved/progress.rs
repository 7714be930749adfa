//! Decides how the progress of a test's system is checked, and makes the inquiry at the end of its run.

use super::Resolved;
use crate::check::stalls::{self, Finding, Inquiry, Terms, Watch};
use crate::run::parts::service::Policy;
use crate::spec::faults::PlannedFaults;
use crate::spec::faults::promise::beyond_promise;
use crate::spec::rules::{Method, Rules};
use crate::spec::scenario::{Expected, Step};
use checkers::Report;
use checkers::progress::{Monitor, Sensitivity};
use cluster::Cluster;
use history::History;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use systems::{Balance, SystemSpec};

/// Faults that follow each other more quickly on average are meant to race with the recovery.
const RACE_INTERVAL: Duration = Duration::from_millis(250);

/// The workloads in which any client may repeat any call with new values, and reads return these values. The
/// checkers of the others rely on which calls there are, such as on one write for each key.
const REPEATABLE: [&str; 22] = [
    "register",
    "atomic",
    "consensus",
    "multi-register",
    "append",
    "rw",
    "commit",
    "bank",
    "set",
    "set-full",
    "set-remove",
    "list",
    "counter",
    "queue",
    "unique-ids",
    "maelstrom-lin-kv",
    "maelstrom-txn-list-append",
    "maelstrom-txn-rw-register",
    "maelstrom-broadcast",
    "maelstrom-g-set",
    "maelstrom-g-counter",
    "maelstrom-pn-counter",
];

impl Resolved {
    /// Returns what follows the progress of the system; `None` for a test suite, whose last pass shows that.
    pub(super) fn watch(&self) -> Option<Watch> {
        if self.workload.name == workloads::own::NONE
            || self.test.only_check.is_some()
            || self.checks.iter().any(|check| check.name == stalls::NAME)
        {
            return None;
        }

        let spec = &self.test.spec;
        let target = spec.on.properties();
        let is_simulated = target.is_simulated || linux::virtual_time::is_inside();
        let usual = if is_simulated { stalls::VIRTUAL_PATIENCE } else { stalls::REAL_PATIENCE };
        let start_seconds = match &self.system {
            SystemSpec::Defined(definition) => definition.cluster.start_seconds.unwrap_or(0),
            _ => 0,
        };
        let mut terms = Terms {
            patience: usual.max(Duration::from_secs(start_seconds)),
            timeout: spec.timeout(),
            is_simulated,
            is_local: !target.uses_infrastructure,
            is_healed: !spec.no_heal,
            // A write after the history would change the data that later commands of the user look at.
            may_write: self
                .checks
                .iter()
                .all(|check| check.is_live() || !matches!(check.method, Method::Output(..))),
            custom_reads: Vec::new(),
        };
        let mut monitor = Monitor::new(self.system.application().balance != Balance::Leader);
        if self.application.operations.is_some()
            && let Ok(rules) = Rules::of_system(&self.system)
            && let Some((_, workload)) = rules.workload(self.workload.name)
        {
            monitor.follow_custom_keys(workload.keyed_operations());
            terms.custom_reads = workload.reads();
        }
        Some(Watch::new(terms, monitor))
    }

    pub(super) fn is_defined(&self) -> bool {
        matches!(self.system, SystemSpec::Defined(_))
    }

    fn has_servers(&self) -> bool {
        matches!(&self.system, SystemSpec::Defined(definition) if !definition.speaks_maelstrom())
    }

    fn has_repeatable_calls(&self) -> bool {
        self.test.workload.is_none()
            && self.application.operations.is_none()
            && REPEATABLE.contains(&self.workload.name)
    }

    /// Returns whether a step of the scenario expects something that a further write could change.
    fn expects_results(&self) -> bool {
        self.scenario.iter().flat_map(|scenario| &scenario.lines).any(|line| match &line.step {
            Step::Call { expectation: Some(expectation), .. } => {
                expectation.expected != Expected::Ok || expectation.is_negated
            }
            Step::Command { command, .. } => command.operation(None).is_none(),
            _ => false,
        })
    }

    /// Returns when the plan waits for the system. `is_by_hand` is whether the user injects the faults.
    pub(super) fn policy(&self, faults: &PlannedFaults, is_by_hand: bool) -> Policy {
        let spec = &self.test.spec;
        let has_given_calls = spec.operations.is_some();
        let has_load = !has_given_calls && self.scenario.as_ref().is_none_or(|scenario| scenario.has_load);
        let may_probe = self.has_repeatable_calls() && !has_given_calls && !self.expects_results();
        let is_drawn = self.is_defined() && faults.extensible.is_some() && self.scenario.is_none();
        let is_exact = spec.on.properties().replays_exactly || linux::virtual_time::is_inside();
        let is_race = faults.order.duels || faults.interval < RACE_INTERVAL;

        // The built-in protocols wait only for a lasting failure, so that their sound runs keep their
        // histories.
        let sensitivity = if is_by_hand || has_given_calls && is_exact {
            None
        } else if !self.is_defined() || !has_load && !may_probe {
            Some(Sensitivity::Lasting)
        } else if !has_load {
            Some(Sensitivity::Any)
        } else if is_drawn && !is_race && self.has_servers() {
            Some(Sensitivity::Unsettled)
        } else {
            Some(Sensitivity::Abandoned)
        };
        Policy {
            sensitivity,
            awaits_start: self.is_defined() && has_load,
            awaits_restarts: is_drawn && !is_race,
            is_drawn,
            has_scenario: self.scenario.is_some(),
            may_probe,
            has_load,
            ends_at_stall: self.is_defined(),
        }
    }

    /// Tries whether the system works after a complete run. `logs` is the run directory, if a node that keeps
    /// logging a failure counts as stuck.
    pub fn inquire(
        &self,
        watch: Watch,
        cluster: &mut dyn Cluster,
        logs: Option<&Path>,
        stop: &AtomicBool,
    ) -> Option<Finding> {
        let has_faults = !watch.monitor.fault_kinds().is_empty();
        let mut inquiry = Inquiry::new(watch, cluster, stop);
        inquiry.awaits_nodes = self.is_defined() && has_faults;
        inquiry.reads_back = self.has_repeatable_calls();
        inquiry.logs = logs;
        if self.scenario.is_some() && self.has_repeatable_calls() {
            inquiry.spare_write = stalls::first_write(&self.workload);
        }
        inquiry.run()
    }

    /// Describes the first fault of a history from which the system need not recover.
    pub fn beyond_promise(&self, history: &History, cluster: &dyn Cluster) -> Option<String> {
        beyond_promise(history, &self.system, &cluster.abilities(), self.nodes)
    }

    /// Returns the report on a finding. `run` is the run directory, unless the run has no files.
    pub fn report_stall(
        &self,
        finding: Finding,
        history: &History,
        cluster: &dyn Cluster,
        run: Option<&Path>,
    ) -> Report {
        finding.report(history, self.beyond_promise(history, cluster), run)
    }
}
