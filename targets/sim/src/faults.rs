//! Injects and repairs faults in the simulation.

use crate::TRUE_RATE;
use crate::disk::CrashLoss;
use crate::simulation::Simulation;
use history::{Evidence, Fault, FaultKind, Injection, LinkFault, NodeId, Unsynced, fact};
use protocols::Protocol;

impl<P: Protocol> Simulation<P> {
    /// Injects or repairs a fault and returns the result. Terminations and membership changes take time, so
    /// they are not handled here.
    pub(crate) fn apply(&mut self, fault: &Fault) -> Injection {
        match fault {
            Fault::Cut { links, .. } => {
                self.network.cut(links);
                Injection::Installed(fact!("links-cut", "{links} links cut", links = links.len()))
            }
            Fault::Impair { links, trouble } => {
                let only = trouble.only.map(|kind| protocols::stored::message_kind(P::INFO.name, kind));
                self.network.impair(links, LinkFault { only, ..*trouble });
                Injection::Installed(fact!("links-impaired", "{links} links impaired", links = links.len()))
            }
            Fault::Kill { nodes } => self.inject_into_each(nodes, "is down already", Self::kill),
            Fault::Terminate { .. } => {
                Injection::Skipped("termination takes time and is handled separately".to_owned())
            }
            Fault::Crash { nodes, unsynced } => {
                self.inject_into_each(nodes, "is down already", |sim, node| sim.crash(node, *unsynced))
            }
            Fault::Start { nodes } => self.inject_into_each(nodes, "runs already", Self::start_if_down),
            Fault::Pause { nodes } => self.inject_into_each(nodes, "is down or paused already", Self::pause),
            Fault::Resume { nodes } => {
                self.inject_into_each(nodes, "is not paused", Self::resume_unless_frozen)
            }
            Fault::Skew { nodes, jump_ms, rate_ppm } => {
                // Protocols read a monotonic clock, which does not jump with the wall clock
                // (clock_gettime(2)).
                let jump = *jump_ms as f64 / 1e3;
                let rate = f64::from(*rate_ppm) / 1e6;
                let jumped = match jump_ms {
                    0 => String::new(),
                    _ => format!("; its wall clock, which protocols do not read, jumped by {jump:+.3} s"),
                };
                self.inject_into_each(nodes, "", |sim, node| {
                    let now = sim.now;
                    sim.machine(node).clock.skew(now, 0, *rate_ppm);
                    sim.reschedule_wake(node);
                    Some(fact!(
                        "clock-set",
                        "its clock runs at {rate:.3} of normal speed{jumped}",
                        rate,
                        jump_ms
                    ))
                })
            }
            Fault::Sicken { nodes, illness: disk_fault } => self.inject_into_each(nodes, "", |sim, node| {
                sim.machine(node).disk_fault = Some(*disk_fault);
                Some(fact!("disk-faulty", "its disk has a fault: {disk_fault}", disk_fault))
            }),
            Fault::Press { nodes, pressure } => self.inject_into_each(
                nodes,
                "is down or paused, or the fault limits its memory, which is not simulated",
                |sim, node| sim.limit_resource(node, *pressure),
            ),
            Fault::Damage { nodes, damage } => {
                self.inject_into_each(nodes, "has no record that can be damaged in this way", |sim, node| {
                    sim.corrupt(node, damage)
                })
            }
            Fault::Members { .. } => {
                Injection::Skipped("membership changes are handled separately".to_owned())
            }
            Fault::Connection { .. }
            | Fault::Request { .. }
            | Fault::Dns { .. }
            | Fault::Thread { .. }
            | Fault::Hold { .. }
            | Fault::Pod { .. }
            | Fault::Custom { .. }
            | Fault::RepairOne { .. } => unsupported(fault.kind()),
            Fault::Repair { kind } => self.repair(*kind),
        }
    }

    /// Injects a fault into each node with `act`, which returns the evidence, or `None` if it could not
    /// inject the fault. `otherwise` is the reason for that, in words that follow the node's name.
    fn inject_into_each(
        &mut self,
        nodes: &[NodeId],
        otherwise: &str,
        mut act: impl FnMut(&mut Self, NodeId) -> Option<Evidence>,
    ) -> Injection {
        inject_into_each(nodes, otherwise, &mut |node| act(self, node))
    }

    /// Kills the process of a node. Returns the evidence; `None` if the node is down already.
    pub(crate) fn kill(&mut self, node: NodeId) -> Option<Evidence> {
        let machine = &mut self.machines[usize::from(node.0 - 1)];
        if machine.is_down() {
            return None;
        }
        machine.disk.kill(&mut self.disk_rng);
        self.stop_process(node);
        Some(fact!("exited", "its process is gone"))
    }

    /// Stops a node that is no longer a member. It stays down unless it joins again.
    pub(crate) fn stop_member(&mut self, node: NodeId) {
        // If a disk fault had stopped it, the repair of disks must not restart it.
        self.machine(node).disk_failed = false;
        let _was_down = self.kill(node);
    }

    /// Simulates a power failure of a node. Returns the evidence; `None` if the node is down already.
    fn crash(&mut self, node: NodeId, unsynced: Option<Unsynced>) -> Option<Evidence> {
        let machine = &mut self.machines[usize::from(node.0 - 1)];
        if machine.is_down() {
            return None;
        }
        let CrashLoss { lost, torn, unreadable } = machine.disk.crash(unsynced, &mut self.disk_rng);
        self.stop_process(node);
        Some(fact!(
            "records-lost",
            "power failure: {lost} unsynced records lost, {torn} torn, {unreadable} unreadable",
            lost,
            torn,
            unreadable
        ))
    }

    /// Starts a node; one that is terminating starts afterwards. Returns the evidence; `None` if the node
    /// runs already.
    pub(crate) fn start_if_down(&mut self, node: NodeId) -> Option<Evidence> {
        let machine = self.machine(node);
        let records = machine.disk.len();
        if machine.terminating {
            machine.restart = true;
            return Some(fact!("started", "starts as soon as it has terminated"));
        }
        if machine.core.is_some() {
            return None;
        }
        self.start_node(node);
        Some(fact!("started", "starts with {records} records on its disk", records))
    }

    /// Pauses a node. Returns the evidence; `None` if the node is down or paused already.
    pub(crate) fn pause(&mut self, node: NodeId) -> Option<Evidence> {
        let machine = self.machine(node);
        if machine.is_down() || machine.paused.is_some() {
            return None;
        }
        machine.paused = Some(Vec::new());
        Some(fact!("paused", "it is paused"))
    }

    fn resume_unless_frozen(&mut self, node: NodeId) -> Option<Evidence> {
        let machine = self.machine(node);
        if machine.paused.is_none() || machine.frozen {
            return None;
        }
        self.resume(node);
        Some(fact!("resumed", "it is resumed"))
    }

    fn repair(&mut self, kind: FaultKind) -> Injection {
        let nodes = self.roster.members();
        match kind {
            FaultKind::Partition => {
                self.network.heal();
                Injection::Installed(fact!("repaired", "all links are restored"))
            }
            FaultKind::Packets => self.repair_links(),
            FaultKind::Kill | FaultKind::Crash => self.apply(&Fault::Start { nodes }),
            FaultKind::Pause => self.apply(&Fault::Resume { nodes }),
            FaultKind::Disk => self.repair_disks(),
            FaultKind::Pressure => self.release(),
            FaultKind::Damage => self.repair_data(),
            FaultKind::Members => Injection::Skipped("membership changes are handled separately".to_owned()),
            FaultKind::Clock => {
                let result = self.apply(&Fault::Skew { nodes, jump_ms: 0, rate_ppm: TRUE_RATE });
                self.restore_drift();
                result
            }
            FaultKind::Connection
            | FaultKind::Request
            | FaultKind::Dns
            | FaultKind::Thread
            | FaultKind::Hold
            | FaultKind::Pod
            | FaultKind::Custom(_) => unsupported(kind),
        }
    }

    /// Removes all disk faults, and starts the nodes that had exited because of them.
    fn repair_disks(&mut self) -> Injection {
        let mut seen = vec![fact!("repaired", "all disk faults are removed")];
        for node in self.ids.clone() {
            let machine = self.machine(node);
            machine.disk_fault = None;
            if machine.disk_failed
                && self.roster.has_member(node)
                && let Some(started) = self.start_if_down(node)
            {
                seen.push(fact!("started", "{node}, which had exited: {started}", node));
            }
        }
        Injection::Installed(Evidence::join(seen, ", "))
    }

    /// Reschedules the wake of a node after its clock was changed.
    pub(crate) fn reschedule_wake(&mut self, node: NodeId) {
        self.machine(node).wake = None;
        self.schedule_wake(node);
    }
}

fn unsupported(kind: FaultKind) -> Injection {
    Injection::Skipped(format!("simulated protocols have no fault {kind}"))
}

/// The part of [`Simulation::inject_into_each`] that is the same for all protocols and faults, so that it is
/// compiled once.
fn inject_into_each(
    nodes: &[NodeId],
    otherwise: &str,
    act: &mut dyn FnMut(NodeId) -> Option<Evidence>,
) -> Injection {
    let mut done = Vec::new();
    let mut skipped = Vec::new();
    for node in nodes {
        match act(*node) {
            Some(seen) => done.push(seen.of_node(*node)),
            None => skipped.push(format!("{node} {otherwise}")),
        }
    }
    if done.is_empty() {
        Injection::skipped(&skipped)
    } else {
        Injection::Installed(Evidence::join(done, ", "))
    }
}
