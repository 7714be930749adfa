//! Membership changes in the simulation.
//!
//! A [`MembershipController`] decides the steps of a change: start a node, stop a node, or request the change
//! from the leaders. The simulation performs its steps every [`INTERVAL`] until the controller has a result.
//! Changes are numbered, so that the scheduled event of a superseded change is ignored.

use crate::machine::Event;
use crate::simulation::Simulation;
use cluster::{ClusterEvent, MembershipController, MembershipStep};
use history::{Fault, FaultKind};
use protocols::{Input, Protocol};
use std::time::Duration;

/// How often the membership controller takes its next steps.
const INTERVAL: Duration = Duration::from_millis(20);

impl<P: Protocol> Simulation<P> {
    /// Checks whether faults of this kind can be injected into this cluster.
    pub(crate) fn supports(&self, kind: FaultKind) -> Result<(), String> {
        if kind == FaultKind::Members && self.ids.len() == self.initial_members.len() {
            return Err("there is no spare node that could join".to_owned());
        }
        if matches!(kind, FaultKind::Partition | FaultKind::Packets) && self.ids.len() == 1 {
            return Err("a single node has no links".to_owned());
        }
        Ok(())
    }

    /// Starts a membership change or its repair. If another one is still in progress, it ends with the result
    /// that it has now.
    pub(crate) fn start_membership_change(&mut self, fault: &Fault) {
        self.read_members();
        if let Some(before) = self.controller.take() {
            let result =
                before.result(&self.roster, self.now).unwrap_or_else(|| before.superseded(&self.roster));
            self.report(ClusterEvent::Injected { fault: before.fault().clone(), result });
        }
        self.change_number += 1;
        self.controller = MembershipController::new(fault, self.initial_members.len(), self.now);
        self.continue_membership_change(self.change_number);
    }

    /// Takes the next steps of the current membership change, unless `change_number` is an earlier one.
    pub(crate) fn continue_membership_change(&mut self, change_number: u64) {
        if change_number != self.change_number {
            return;
        }
        self.read_members();
        let Some(controller) = self.controller.take() else { return };
        for step in controller.steps(&mut self.roster) {
            match step {
                MembershipStep::Start(node) => self.start_node(node),
                MembershipStep::Stop(node) => self.stop_member(node),
                MembershipStep::Request(change) => {
                    for leader in cluster::Cluster::primaries(self) {
                        self.drive(leader, Input::Change(change));
                    }
                }
            }
        }
        match controller.result(&self.roster, self.now) {
            Some(result) => self.report(ClusterEvent::Injected { fault: controller.fault().clone(), result }),
            None => {
                self.controller = Some(controller);
                self.events.schedule(self.now + INTERVAL, Event::ChangeMembers { change_number });
            }
        }
    }

    /// Records in the roster the membership that each running node reports. Paused nodes are left out.
    fn read_members(&mut self) {
        for machine in self.machines.iter().filter(|machine| machine.paused.is_none()) {
            if let Some(reported) = machine.core.as_ref().and_then(P::members) {
                self.roster.observe(reported);
            }
        }
    }
}
