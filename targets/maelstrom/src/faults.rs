//! Injects and repairs faults.
//!
//! Each fault and each repair is reported with one result: installed (with evidence), skipped or doubtful.
//! Most results are known at once. If nodes are started, the result waits in `Programs::starting` until these
//! nodes serve or are down again.

use crate::disks;
use crate::nodes::Stage;
use crate::programs::Programs;
use cluster::{Cluster, ClusterEvent, HarnessError};
use history::{Evidence, Fault, FaultKind, Injection, NodeId, fact};

/// A fault or a repair whose result waits until its nodes have started.
pub struct PendingStart {
    fault: Fault,
    nodes: Vec<NodeId>,
    /// The evidence of its earlier steps.
    done: Option<Evidence>,
}

impl Programs {
    pub(crate) fn apply(&mut self, fault: Fault) -> Result<(), HarnessError> {
        let all = self.nodes();
        let result = match &fault {
            Fault::Start { nodes } => return self.start_nodes(&nodes.clone(), fault, None),
            Fault::Repair { kind: FaultKind::Kill } => return self.start_nodes(&all, fault, None),
            _ if disks::are_needed_by(fault.kind()) && self.disks.is_none() => {
                Injection::Skipped("these nodes have ordinary disks".to_owned())
            }
            Fault::Crash { nodes, unsynced } => self.cut_power(nodes, *unsynced)?,
            Fault::Repair { kind: FaultKind::Crash } => return self.start_nodes(&all, fault, None),
            Fault::Sicken { nodes, illness } => return self.set_disk_faults(nodes, *illness),
            Fault::Repair { kind: FaultKind::Disk } => return self.repair_disks(fault),
            Fault::Damage { nodes, damage } => return self.begin_damage(nodes.clone(), damage.clone()),
            Fault::Repair { kind: FaultKind::Damage } => return self.repair_damage(fault),
            Fault::Cut { links, .. } => {
                self.routes.network.cut(links);
                Injection::Installed(fact!("links-cut", "{links} links cut", links = links.len()))
            }
            Fault::Impair { links, trouble } => {
                self.routes.named.extend(trouble.only);
                self.routes.network.impair(links, *trouble);
                Injection::Installed(fact!("links-impaired", "{links} links impaired", links = links.len()))
            }
            Fault::Repair { kind: FaultKind::Partition } => {
                self.routes.network.heal();
                Injection::Installed(fact!("repaired", "all links are restored"))
            }
            Fault::Repair { kind: FaultKind::Packets } => self.repair_links(),
            Fault::Kill { nodes } => {
                self.hit_nodes(nodes, fact!("exited", "is gone"), "is down already", Programs::kill)
            }
            Fault::Terminate { nodes } => self.hit_nodes(
                nodes,
                fact!("terminating", "got SIGTERM"),
                "is down already",
                Programs::terminate,
            ),
            Fault::Pause { nodes } => self.hit_nodes(
                nodes,
                fact!("paused", "is paused"),
                "is down or paused already",
                Programs::pause,
            ),
            Fault::Resume { nodes } => self.resume_nodes(nodes),
            Fault::Repair { kind: FaultKind::Pause } => self.resume_nodes(&all),
            Fault::Skew { nodes, jump_ms, rate_ppm } => {
                for node in nodes {
                    self.processes.skew(*node, Some((*jump_ms, *rate_ppm)));
                }
                let rate = f64::from(*rate_ppm) / 1e6;
                Injection::Installed(fact!(
                    "clock-set",
                    "the time of day has jumped by {jump_ms} ms, and the clocks run at {rate:.3} of normal speed",
                    jump_ms,
                    rate
                ))
            }
            Fault::Repair { kind: FaultKind::Clock } => {
                for node in &all {
                    self.processes.skew(*node, None);
                }
                Injection::Installed(fact!("repaired", "all clocks are correct"))
            }
            Fault::Press { .. }
            | Fault::Members { .. }
            | Fault::Connection { .. }
            | Fault::Request { .. }
            | Fault::Dns { .. }
            | Fault::Thread { .. }
            | Fault::Hold { .. }
            | Fault::Pod { .. }
            | Fault::Custom { .. }
            | Fault::RepairOne { .. }
            | Fault::Repair {
                kind:
                    FaultKind::Pressure
                    | FaultKind::Members
                    | FaultKind::Connection
                    | FaultKind::Request
                    | FaultKind::Dns
                    | FaultKind::Thread
                    | FaultKind::Hold
                    | FaultKind::Pod
                    | FaultKind::Custom(_),
            } => Injection::Skipped("these nodes do not support it".to_owned()),
        };
        self.reported.push_back(ClusterEvent::Injected { fault, result });
        Ok(())
    }

    /// Removes all link faults except cuts, and sends the messages that links have held back.
    fn repair_links(&mut self) -> Injection {
        let matched = self.routes.network.matched_messages();
        for held in self.routes.network.clear() {
            self.send(held);
        }

        let removed = fact!("repaired", "all link faults are removed");
        Injection::Installed(match matched {
            Some(count) => removed.and(", ", fact!("matched", "{count} messages matched them", count)),
            None => removed,
        })
    }

    fn resume_nodes(&mut self, nodes: &[NodeId]) -> Injection {
        self.hit_nodes(nodes, fact!("resumed", "is resumed"), "is not paused", Programs::resume)
    }

    /// Applies `act` to each node; it returns whether it had an effect. `done` is the evidence for each
    /// affected node. If no node is affected, the fault is skipped, with `otherwise` as the reason for each
    /// node.
    fn hit_nodes(
        &mut self,
        nodes: &[NodeId],
        done: Evidence,
        otherwise: &str,
        act: impl Fn(&mut Programs, NodeId) -> bool,
    ) -> Injection {
        let hit: Vec<NodeId> = nodes.iter().copied().filter(|node| act(self, *node)).collect();
        if hit.is_empty() {
            let reasons = nodes.iter().map(|node| format!("{} {otherwise}", self.name(*node)));
            Injection::Skipped(reasons.collect::<Vec<_>>().join(", "))
        } else {
            Injection::Installed(self.each(&hit, &done))
        }
    }

    /// Returns the same observation for each of these nodes.
    fn each(&self, nodes: &[NodeId], seen: &Evidence) -> Evidence {
        let of_nodes =
            nodes.iter().map(|node| seen.clone().after(&format!("{} ", self.name(*node))).with("node", node));
        Evidence::join(of_nodes, ", ")
    }

    /// Kills a node. Returns whether it was up.
    pub(crate) fn kill(&mut self, node: NodeId) -> bool {
        let was_up = self.node(node).stage != Stage::Down;
        self.processes.kill(node);
        self.enter(node, Stage::Down);
        was_up
    }

    fn terminate(&mut self, node: NodeId) -> bool {
        let is_up = !matches!(self.node(node).stage, Stage::Down | Stage::Terminating { .. });
        if is_up {
            self.processes.terminate(node);
            self.enter(node, Stage::Terminating { restarts: false });
        }
        is_up
    }

    fn pause(&mut self, node: NodeId) -> bool {
        self.set_paused(node, true)
    }

    fn resume(&mut self, node: NodeId) -> bool {
        self.set_paused(node, false)
    }

    /// Returns whether this has changed the node.
    fn set_paused(&mut self, node: NodeId, is_paused: bool) -> bool {
        let state = self.node(node);
        let stage = state.stage.clone();
        let was_paused = std::mem::replace(&mut state.is_paused, is_paused);
        if let Stage::Preparing(_) = stage {
            // Its time for the reply begins again.
            self.enter(node, stage.clone());
        }
        stage != Stage::Down && was_paused != is_paused && self.processes.set_paused(node, is_paused)
    }

    /// Starts the given nodes that are down, as the last step of `fault`. A node that is terminating is
    /// started after its exit. `done` is the evidence of the earlier steps.
    pub(crate) fn start_nodes(
        &mut self,
        nodes: &[NodeId],
        fault: Fault,
        done: Option<Evidence>,
    ) -> Result<(), HarnessError> {
        let mut started = Vec::new();
        for node in nodes.iter().copied() {
            match &mut self.node(node).stage {
                Stage::Down => self.start_node(node)?,
                Stage::Terminating { restarts } => *restarts = true,
                _ => continue,
            }
            started.push(node);
        }
        self.starting.push(PendingStart { fault, nodes: started, done });
        self.report_starts();
        Ok(())
    }

    fn is_starting(&self, node: NodeId) -> bool {
        let stage = &self.nodes[usize::from(node.0 - 1)].stage;
        matches!(stage, Stage::Preparing(_) | Stage::Silent(_) | Stage::Terminating { restarts: true })
    }

    /// Reports the result of each start whose nodes serve, or have been stopped again.
    pub(crate) fn report_starts(&mut self) {
        for PendingStart { fault, nodes, done } in std::mem::take(&mut self.starting) {
            if nodes.iter().any(|node| self.is_starting(*node)) {
                self.starting.push(PendingStart { fault, nodes, done });
                continue;
            }

            let mut seen: Vec<Evidence> = done.into_iter().collect();
            if !nodes.is_empty() {
                seen.push(self.each(&nodes, &fact!("started", "was started with its data directory")));
            }
            let result = if seen.is_empty() {
                Injection::Skipped("no node is down".to_owned())
            } else {
                Injection::Installed(Evidence::join(seen, "; "))
            };
            self.reported.push_back(ClusterEvent::Injected { fault, result });
        }
    }
}
