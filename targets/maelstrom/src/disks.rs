//! The disks of nodes in virtual time, and their faults: power cuts, errors, slow syncs and damaged files.
//!
//! A fault is reported as installed only with evidence of its effect. For errors and slow syncs, the counters
//! of the disks are polled until a request was affected. If none is affected in time, the result is doubtful.
//! Before files are damaged, their node is killed. The repair restores the files only of nodes that are down
//! and have not served clients since.

use crate::nodes::Stage;
use crate::programs::{Event, Programs};
use agent::DataDirectory;
use cluster::{Cluster, ClusterEvent, HarnessError};
use history::{
    DiskFault, Evidence, Fault, FaultKind, FileCorruption, Injection, NodeId, Rng, Time, Unsynced, fact,
};
use linux::disk::outside::Reach;
use linux::disk::{DiskCounters, DiskFaults, DiskModel, PowerCut};
use linux::virtual_time::{Answer, Disks, Request};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long it may take until a disk fault affects a request, and how often that is checked.
const OBSERVATION_TIMEOUT: Duration = Duration::from_secs(2);
const OBSERVATION_INTERVAL: Duration = Duration::from_millis(10);

/// The disks of all nodes.
pub struct NodeDisks {
    pub lossy: Disks,
    model: DiskModel,
    /// Decides what a power cut loses, and where files are damaged.
    rng: Rng,
    /// The nodes with disks that have had a fault.
    faulty: BTreeSet<NodeId>,
    /// The nodes that have not served clients since their files were damaged.
    pub damaged: BTreeSet<NodeId>,
}

/// A disk fault that has affected no request yet.
pub struct Observation {
    fault: Fault,
    /// The counters of each disk before it.
    before: Vec<(NodeId, DiskCounters)>,
    deadline: Time,
}

impl NodeDisks {
    pub fn new(model: DiskModel, rng: &Rng) -> Result<NodeDisks, String> {
        Ok(NodeDisks {
            lossy: Disks::new(rng)?,
            model,
            rng: rng.split("disk faults"),
            faulty: BTreeSet::new(),
            damaged: BTreeSet::new(),
        })
    }
}

/// Returns whether faults of a kind need [`NodeDisks`].
pub fn are_needed_by(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::Crash | FaultKind::Disk | FaultKind::Damage)
}

fn failure(why: String) -> HarnessError {
    HarnessError::new("simulate a disk", why)
        .advise("This is a failure of Tribunal, not of the system. Free space in the store and in /tmp.")
}

impl Programs {
    fn disks(&mut self) -> Result<&mut NodeDisks, HarnessError> {
        let now = self.now();
        let Some(disks) = &mut self.disks else { return Err(failure("the nodes have none".to_owned())) };
        disks.lossy.set_time(now.0);
        Ok(disks)
    }

    /// Gives a node that is down a disk, on which all its files are durable.
    pub(crate) fn mount_disk(&mut self, node: NodeId) -> Result<(), HarnessError> {
        let data = self.data_directory(node)?;
        let disks = self.disks()?;
        disks.lossy.mount(node.0, &data).map_err(failure)?;
        disks.lossy.execute(Request::SetDiskModel(node.0, disks.model)).map(drop).map_err(failure)
    }

    /// Replaces the faults of a disk, if some are given. Returns its counters.
    fn set_disk(&mut self, node: NodeId, faults: Option<DiskFaults>) -> Result<DiskCounters, HarnessError> {
        match self.disks()?.lossy.execute(Request::Disk(node.0, faults)).map_err(failure)? {
            Answer::Disk(counters) => Ok(counters),
            other => Err(failure(format!("it returned {other:?}"))),
        }
    }

    fn about(&self, node: NodeId, evidence: Evidence) -> Evidence {
        evidence.after(&format!("{}: ", self.name(node))).with("node", &node)
    }

    /// Kills these nodes, and discards their unsynced data: all, or a random part if there is a `tear` seed.
    /// `reach` notes whether each disk had files, because a cut that finds none may test nothing.
    pub(crate) fn cut_power(
        &mut self,
        nodes: &[NodeId],
        unsynced: Option<Unsynced>,
    ) -> Result<Injection, HarnessError> {
        let mut seen = Vec::new();
        let mut reach = Vec::new();
        for node in nodes.iter().copied() {
            if !self.kill(node) {
                continue;
            }
            let disks = self.disks()?;
            let tear = PowerCut::draw_tear(unsynced, &mut disks.rng);
            if let Answer::Cut(cut) = disks.lossy.execute(Request::CutPower(node.0, tear)).map_err(failure)? {
                seen.push(self.about(node, cut.evidence(tear.is_some())));
                reach.push((self.name(node).to_string(), Reach::of(&cut)));
            }
        }

        if seen.is_empty() {
            return Ok(Injection::Skipped("these nodes are down already".to_owned()));
        }
        Ok(Injection::conclude(seen, Reach::doubt(&reach).into_iter().collect(), "; "))
    }

    /// Injects a fault into the disks of these nodes. Its result is reported when it has affected a request.
    pub(crate) fn set_disk_faults(
        &mut self,
        nodes: &[NodeId],
        illness: DiskFault,
    ) -> Result<(), HarnessError> {
        let mut before = Vec::new();
        for node in nodes.iter().copied() {
            before.push((node, self.set_disk(node, Some(illness.into()))?));
            self.disks()?.faulty.insert(node);
        }

        let fault = Fault::Sicken { nodes: nodes.to_vec(), illness };
        self.observe_disks(Observation { fault, before, deadline: self.now() + OBSERVATION_TIMEOUT })
    }

    /// Reports the result of a disk fault if it is known, and otherwise looks again later.
    pub(crate) fn observe_disks(&mut self, observation: Observation) -> Result<(), HarnessError> {
        let mut seen = Vec::new();
        for (node, before) in &observation.before {
            let effect = self.set_disk(*node, None)?.effect_since(before);
            if let Some(effect) = effect {
                seen.push(self.about(*node, effect));
            }
        }

        let result = if !seen.is_empty() {
            Injection::Installed(Evidence::join(seen, "; "))
        } else if self.now() >= observation.deadline {
            Injection::Doubtful(format!(
                "no request was affected within {} ms",
                OBSERVATION_TIMEOUT.as_millis()
            ))
        } else {
            self.events
                .schedule(self.now() + OBSERVATION_INTERVAL, Event::ObserveDisks(Box::new(observation)));
            return Ok(());
        };
        self.reported.push_back(ClusterEvent::Injected { fault: observation.fault, result });
        Ok(())
    }

    /// Repairs all disks, and starts the nodes that have exited with a faulty one.
    pub(crate) fn repair_disks(&mut self, repair: Fault) -> Result<(), HarnessError> {
        // A node may exit because of an error only after the repair of its disk. Then the next repair starts
        // it.
        let mut faulty: Vec<_> = self.disks()?.faulty.iter().copied().collect();
        for node in &faulty {
            self.set_disk(*node, Some(DiskFaults::default()))?;
        }

        faulty.retain(|node| self.node(*node).has_exited);
        self.start_nodes(&faulty, repair, Some(fact!("repaired", "all disks work")))
    }

    /// Damages the files of these nodes. A rollback only copies them now, and continues later.
    pub(crate) fn begin_damage(
        &mut self,
        nodes: Vec<NodeId>,
        damage: FileCorruption,
    ) -> Result<(), HarnessError> {
        let FileCorruption::Rollback { after_ms } = damage else { return self.damage(nodes, damage) };
        for node in &nodes {
            DataDirectory::at(self.data_directory(*node)?).take_snapshot().map_err(failure)?;
        }
        self.events
            .schedule(self.now() + Duration::from_millis(after_ms.into()), Event::Damage(nodes, damage));
        Ok(())
    }

    /// Kills these nodes, damages their files, and starts them again.
    pub(crate) fn damage(&mut self, nodes: Vec<NodeId>, damage: FileCorruption) -> Result<(), HarnessError> {
        let mut seen = Vec::new();
        let mut is_damaged = false;
        for node in nodes.iter().copied() {
            self.kill(node);
            let data = DataDirectory::at(self.data_directory(node)?);
            let seed = self.disks()?.rng.bits();
            let change = data.corrupt(&damage, seed);
            self.mount_disk(node)?;

            // Bit rot is permanent, so it is never repaired.
            if change.is_ok() && !matches!(damage, FileCorruption::Rot { .. }) {
                self.disks()?.damaged.insert(node);
            }
            is_damaged |= change.is_ok();
            let evidence =
                change.map_or_else(Evidence::note, |change| fact!("files-damaged", "{change}", change));
            seen.push(self.about(node, evidence));
        }

        let fault = Fault::Damage { nodes: nodes.clone(), damage };
        if is_damaged {
            return self.start_nodes(&nodes, fault, Some(Evidence::join(seen, "; ")));
        }
        self.reported.push_back(ClusterEvent::Injected { fault, result: Injection::skipped(&seen) });
        for node in nodes {
            self.start_node(node)?;
        }
        Ok(())
    }

    /// Restores the files of the nodes that do not start with damaged ones, and starts them.
    pub(crate) fn repair_damage(&mut self, repair: Fault) -> Result<(), HarnessError> {
        let mut nodes: Vec<_> = self.disks()?.damaged.iter().copied().collect();
        nodes.retain(|node| self.node(*node).stage == Stage::Down);
        for node in nodes.iter().copied() {
            DataDirectory::at(self.data_directory(node)?).restore().map_err(failure)?;
            self.disks()?.damaged.remove(&node);
            self.mount_disk(node)?;
        }

        let count = nodes.len();
        self.start_nodes(
            &nodes,
            repair,
            Some(fact!("repaired", "the data of {count} nodes was restored", count)),
        )
    }
}
