//! Faults of resources and stored data: CPU limits, frozen cgroups, corrupted logs.

use crate::Simulation;
use crate::throttle::Throttle;
use cluster::ClusterEvent;
use history::{
    DiskFault, Evidence, Fault, FileCorruption, Injection, LAST_LOG_LINE, NodeId, Pressure, Time, fact,
};
use protocols::Protocol;

impl<P: Protocol> Simulation<P> {
    /// Uses processor time for one step of a node. If the node's quota is exhausted, returns when the node
    /// can continue; otherwise `None`.
    pub(crate) fn throttled_until(&mut self, node: NodeId) -> Option<Time> {
        let now = self.now;
        self.machine(node).throttle.as_mut()?.step(now).err()
    }

    /// Limits the processor time of a node or freezes its control group. Returns the evidence; `None` if that
    /// is impossible, as for memory, which is not simulated.
    pub(crate) fn limit_resource(&mut self, node: NodeId, pressure: Pressure) -> Option<Evidence> {
        if pressure == Pressure::Freeze {
            self.pause(node)?;
            self.machine(node).frozen = true;
            return Some(fact!("frozen", "its cgroup is frozen"));
        }
        let Pressure::Cpu { permille } = pressure else { return None };
        self.machine(node).throttle = Some(Throttle::new(permille));
        Some(fact!("limited", "its CPU time is limited to {permille}‰", permille))
    }

    /// Removes all resource limits, resumes frozen nodes, and returns the result of this repair.
    pub(crate) fn release(&mut self) -> Injection {
        let mut seen = Vec::new();
        for node in self.ids.clone() {
            let machine = self.machine(node);
            if let Some(throttle) = machine.throttle.take() {
                let waited = throttle.waited;
                seen.push(fact!(
                    "repaired",
                    "{node} has no processor limit any more; it had to wait {waited} times",
                    node,
                    waited
                ));
            }
            if std::mem::take(&mut machine.frozen) {
                self.resume(node);
                seen.push(fact!("resumed", "{node} is resumed", node));
            }
        }
        if seen.is_empty() {
            seen.push(fact!("nothing-to-do", "no node had a resource limit"));
        }
        Injection::Installed(Evidence::join(seen, ", "))
    }

    /// Kills a node, corrupts its log and starts it again. Returns the evidence; `None` if the log has no
    /// record that can be damaged in this way.
    pub(crate) fn corrupt(&mut self, node: NodeId, damage: &FileCorruption) -> Option<Evidence> {
        if self.machine(node).disk.len() == 0 {
            return None;
        }
        if let FileCorruption::Rot { .. } = damage {
            return self.rot(node);
        }
        let _was_down = self.kill(node);
        let machine = &mut self.machines[usize::from(node.0 - 1)];
        // Counted now, because some unsynced records may have reached the disk before the kill.
        let records = machine.disk.len();
        let what = match damage {
            FileCorruption::FlipBit { .. } => {
                let at = machine.disk.flip_bit(&mut self.disk_rng)?;
                fact!("record-damaged", "a bit of record {at} of {records} flipped", at, records)
            }
            FileCorruption::Truncate { permille, .. } => {
                let cut = (records * usize::from(*permille)).div_ceil(1000);
                machine.disk.truncate(records.saturating_sub(cut));
                fact!("records-lost", "the last {lost} of its {records} records cut off", lost = cut, records)
            }
            // Handled by `rot` and `roll_back`.
            FileCorruption::Rot { .. } | FileCorruption::Rollback { .. } => return None,
        };
        self.start_node(node);
        Some(what)
    }

    /// Damages a record, then kills and restarts the node, so that it reads the damaged log.
    fn rot(&mut self, node: NodeId) -> Option<Evidence> {
        let machine = &mut self.machines[usize::from(node.0 - 1)];
        let at = machine.disk.rot(&mut self.disk_rng)?;
        let _was_down = self.kill(node);
        let records = self.machine(node).disk.len();
        self.start_node(node);
        Some(fact!("record-damaged", "bit rot in record {at} of {records}", at, records))
    }

    /// Kills nodes, replaces their disks with these earlier copies and starts them again. Reports the result
    /// of `fault`.
    pub(crate) fn roll_back(&mut self, copies: Vec<(NodeId, Vec<P::Record>)>, fault: Fault) {
        let mut seen = Vec::new();
        for (node, copy) in copies {
            let _was_down = self.kill(node);
            let machine = self.machine(node);
            let lost = machine.disk.restore(copy);
            self.start_node(node);
            seen.push(
                fact!("records-lost", "its last {lost} records removed by a rollback", lost).of_node(node),
            );
        }
        let result = match seen.is_empty() {
            true => Injection::skipped(&seen),
            false => Injection::Installed(Evidence::join(seen, ", ")),
        };
        self.report(ClusterEvent::Injected { fault, result });
    }

    /// Ends a node because its disk rejected a write. The reference node exits then, too, because it is
    /// unknown which records reached the disk.
    pub(crate) fn exit_on_disk_fault(&mut self, node: NodeId, disk_fault: DiskFault) {
        let machine = &mut self.machines[usize::from(node.0 - 1)];
        machine.disk.kill(&mut self.disk_rng);
        machine.disk_failed = true;
        self.stop_process(node);
        // 74 is `EX_IOERR` of sysexits.h.
        let how = format!("exit status: 74; {LAST_LOG_LINE}disk fault: {disk_fault}");
        self.report(ClusterEvent::Exited { node, how });
    }

    /// Ends a node that has found its log damaged at this record while booting.
    pub(crate) fn exit_on_damaged_log(&mut self, node: NodeId, record: usize) {
        self.machine(node).stop();
        // 65 is `EX_DATAERR` of sysexits.h.
        let how = format!("exit status: 65; {LAST_LOG_LINE}its log is damaged at record {record}");
        self.report(ClusterEvent::Exited { node, how });
    }

    /// Restores the flipped bit in the log of each node that is down, starts these nodes, and returns the
    /// result. A node that has started without some of its records cannot be repaired: it has acted on that
    /// state since.
    pub(crate) fn repair_data(&mut self) -> Injection {
        let mut seen = Vec::new();
        for node in self.ids.clone() {
            let machine = self.machine(node);
            if machine.core.is_none() && machine.disk.restore_bit() {
                self.start_node(node);
                seen.push(fact!("repaired", "{node} starts after its flipped bit was restored", node));
            }
        }
        if seen.is_empty() {
            seen.push(fact!("nothing-to-do", "no node has data that can be repaired"));
        }
        Injection::Installed(Evidence::join(seen, ", "))
    }
}
