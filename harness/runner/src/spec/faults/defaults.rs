//! The faults of a test for which the user has chosen none.
//!
//! A definition gets all faults that it lists, and a built-in protocol those of [`DEFAULT_FAULTS`] that it
//! tolerates. A kill at a random time rarely meets a write that was acknowledged too early, so kills and
//! power cuts also come right after an acknowledgement.

use super::tolerated::{documented_faults, in_all, is_application, replaces_pods};
use super::{FaultPlanner, registry};
use crate::spec::{TestSpec, api};
use cluster::HarnessError;
use history::{CallKind, FaultKind, Trigger};
use nemesis::{Effect, Intent, Order, Request, Schedule, Selector};
use std::time::Duration;
use systems::SystemSpec;
use workloads::Workload;

/// The default faults of the built-in protocols. If a test of any system lacks one of them, it says why.
pub const DEFAULT_FAULTS: [FaultKind; 6] = [
    FaultKind::Partition,
    FaultKind::Kill,
    FaultKind::Crash,
    FaultKind::Pause,
    FaultKind::Clock,
    FaultKind::Packets,
];

/// The kinds of calls that change nothing.
const READS: [CallKind; 8] = [
    CallKind::Read,
    CallKind::Contains,
    CallKind::Elements,
    CallKind::Count,
    CallKind::Balances,
    CallKind::Leader,
    CallKind::Watch,
    CallKind::Ledger,
];

/// The default faults of a test, before it is known which of them its target has.
#[derive(Debug, Clone)]
pub struct DefaultFaults {
    /// The faults as the system lists them.
    pub listed: Vec<Request>,
    /// Whether the workload is one for any API, which has a plan of its own.
    pub is_for_api: bool,
    /// Whether the workload keeps making writes, for whose acknowledgements faults can wait.
    has_writes: bool,
}

impl DefaultFaults {
    /// Returns the default faults of a test. A mistake in the list of its system is reported when they are
    /// planned.
    pub fn of(spec: &TestSpec, system: &SystemSpec) -> DefaultFaults {
        let is_for_api = api::of_test(spec, system).is_some();
        let mut listed = match registry(system).parse_selection(&system.survives()) {
            Ok(selection) => selection.or_all(&in_all()).to_vec(),
            Err(_) => Vec::new(),
        };
        if matches!(system, SystemSpec::Protocol(_)) {
            listed.retain(|fault| DEFAULT_FAULTS.contains(&fault.intent.kind));
        } else if is_for_api && !lists_faults(system) {
            listed.retain(|fault| fault.intent.kind == FaultKind::Kill);
        }
        DefaultFaults { listed, is_for_api, has_writes: spec.operations.is_none() }
    }

    /// Leaves out the faults that wait for an acknowledgement, if the workload makes no writes.
    pub fn fit_to(&mut self, workload: &Workload) {
        // A workload of custom operations lists no kinds of calls.
        let only_reads = !workload.calls.is_empty() && workload.calls.iter().all(|kind| READS.contains(kind));
        self.has_writes &= workload.name != workloads::own::NONE && !only_reads;
    }

    /// Returns whether a fault of this kind is listed.
    pub fn has(&self, kind: FaultKind) -> bool {
        self.listed.iter().any(|fault| fault.intent.kind == kind)
    }
}

/// Returns whether a system says itself which faults it tolerates.
fn lists_faults(system: &SystemSpec) -> bool {
    match system {
        SystemSpec::Protocol(_) => true,
        SystemSpec::Defined(definition) => definition.has_guarantees(),
    }
}

impl FaultPlanner<'_> {
    /// Returns the schedule of the default faults.
    pub(super) fn default_schedule(
        self,
        defaults: &DefaultFaults,
        interval: Duration,
    ) -> Result<Schedule, HarnessError> {
        let is_application = is_application(self.system);
        let mut faults = documented_faults(self.system, self.support)?;
        if defaults.is_for_api {
            return Ok(Schedule::new(Vec::new(), interval));
        }
        faults.retain(|fault| {
            let kind = fault.intent.kind;
            let is_default =
                defaults.has(kind) || replaces_pods(&kind) || (is_application && !kind.is_basic());
            is_default && self.can_plan(fault)
        });

        if defaults.has_writes {
            for fault in after_acknowledgement(&faults, lists_faults(self.system)) {
                if !faults.contains(&fault) {
                    faults.push(fault);
                }
            }
        }
        // The list that repeats the run is read in this order.
        faults.sort_by_key(|fault| fault.intent.kind);
        // A correct node may stay down after damage, and would be missing for all later faults.
        let (last, faults) = faults.into_iter().partition(|fault| {
            fault.intent.effect() == Effect::Data && fault.when.is_none() && !fault.has_own_timing()
        });

        let sparse = self.lacks_replicas();
        let order = Order { sparse, paced: sparse && is_application, ..Order::default() };
        Ok(Schedule { last, order, ..Schedule::new(faults, interval) })
    }

    /// Returns whether one fault can stop a whole application, and its definition does not say which faults
    /// it tolerates.
    fn lacks_replicas(self) -> bool {
        let SystemSpec::Defined(definition) = self.system else { return false };
        let has_single_node =
            self.nodes == 1 || self.system.application().roles.iter().any(|(_, nodes)| nodes.len() == 1);
        !definition.speaks_maelstrom() && !definition.has_guarantees() && has_single_node
    }
}

/// Returns a power cut and a kill that wait for an acknowledgement, as far as `faults` has these kinds.
///
/// Only a fault of all nodes shows that a write is on no disk, and only one of the acknowledging node shows
/// that it is on no other node. So the first of the two hits all nodes, if `may_hit_all` and the listed fault
/// allow that, and the second does not.
pub(super) fn after_acknowledgement(faults: &[Request], mut may_hit_all: bool) -> Vec<Request> {
    let mut added = Vec::new();
    for kind in [FaultKind::Crash, FaultKind::Kill] {
        let of_kind = faults.iter().filter(|fault| fault.intent.kind == kind && fault.when.is_none());
        let widest = of_kind.min_by_key(|fault| {
            (!matches!(fault.intent.of, None | Some(Selector::All)), fault.intent.variant.is_some())
        });
        let Some(listed) = widest else { continue };

        // Without a selector, the fault hits the node that has acknowledged the write.
        let of = match &listed.intent.of {
            None if may_hit_all => Some(Selector::All),
            None | Some(Selector::One | Selector::Minority | Selector::MinorityThird) => None,
            given => given.clone(),
        };
        may_hit_all &= of != Some(Selector::All);
        let intent = without_luck(Intent { of, ..listed.intent.clone() });
        added.push(Request { lasting: listed.lasting, ..Request::from(intent).at(Trigger::Acknowledged) });
    }
    added
}

/// Lets a power cut lose all unsynced data, which a torn one could keep by luck. Other faults stay as they
/// are.
pub fn without_luck(intent: Intent) -> Intent {
    if intent.kind == FaultKind::Crash { intent.variant("lost") } else { intent }
}
