//! Injects and repairs faults.

use crate::nodes::Stage;
use crate::programs::Programs;
use cluster::{Cluster, ClusterEvent, HarnessError};
use history::{Evidence, Fault, FaultKind, Injection, NodeId};

fn installed(seen: impl Into<String>) -> Injection {
    Injection::Installed(Evidence(seen.into()))
}

impl Programs {
    pub(crate) fn apply(&mut self, fault: Fault) -> Result<(), HarnessError> {
        let all = self.nodes();
        let result = match &fault {
            Fault::Start { nodes } => return self.start_nodes(&nodes.clone(), fault),
            Fault::Repair { kind: FaultKind::Kill } => return self.start_nodes(&all, fault),
            Fault::Cut { links, .. } => {
                self.routes.network.cut(links);
                installed(format!("{} links cut", links.len()))
            }
            Fault::Impair { links, trouble } => {
                self.routes.named.extend(trouble.only);
                self.routes.network.impair(links, *trouble);
                installed(format!("{} links impaired", links.len()))
            }
            Fault::Repair { kind: FaultKind::Partition } => {
                self.routes.network.heal();
                installed("all links are restored")
            }
            Fault::Repair { kind: FaultKind::Packets } => {
                let matched = self
                    .routes
                    .network
                    .matched_messages()
                    .map(|count| format!(", {count} messages matched them"));
                self.routes.network.clear().into_iter().for_each(|held| self.send(held));
                installed(format!("all link faults are removed{}", matched.unwrap_or_default()))
            }
            Fault::Kill { nodes } => self.for_each(nodes, "is gone", "is down already", Programs::kill),
            Fault::Terminate { nodes } => {
                self.for_each(nodes, "got SIGTERM", "is down already", Programs::terminate)
            }
            Fault::Pause { nodes } => {
                self.for_each(nodes, "is paused", "is down or paused already", |it, node| {
                    it.pause(node, true)
                })
            }
            Fault::Resume { nodes } => {
                self.for_each(nodes, "is resumed", "is not paused", |it, node| it.pause(node, false))
            }
            Fault::Repair { kind: FaultKind::Pause } => {
                self.for_each(&all, "is resumed", "is not paused", |it, node| it.pause(node, false))
            }
            Fault::Skew { nodes, jump_ms, rate_ppm } => {
                nodes.iter().for_each(|node| self.processes.skew(*node, Some((*jump_ms, *rate_ppm))));
                let rate = f64::from(*rate_ppm) / 1e6;
                installed(format!(
                    "the time of day has jumped by {jump_ms} ms, and the clocks run at {rate:.3} of normal speed"
                ))
            }
            Fault::Repair { kind: FaultKind::Clock } => {
                all.iter().for_each(|node| self.processes.skew(*node, None));
                installed("all clocks are correct")
            }
            _ => Injection::Skipped("these nodes do not support it".to_owned()),
        };
        self.reported.push_back(ClusterEvent::Injected { fault, result });
        Ok(())
    }

    /// Injects a fault into each node with `act`, which returns whether it could. `done` and `otherwise` follow the name of a node.
    fn for_each(
        &mut self,
        nodes: &[NodeId],
        done: &str,
        otherwise: &str,
        act: impl Fn(&mut Programs, NodeId) -> bool,
    ) -> Injection {
        let hit: Vec<NodeId> = nodes.iter().copied().filter(|node| act(self, *node)).collect();
        if hit.is_empty() {
            Injection::Skipped(self.each(nodes, otherwise))
        } else {
            installed(self.each(&hit, done))
        }
    }

    fn each(&self, nodes: &[NodeId], words: &str) -> String {
        nodes.iter().map(|node| format!("{} {words}", self.name(*node))).collect::<Vec<_>>().join(", ")
    }

    fn kill(&mut self, node: NodeId) -> bool {
        let was_up = self.node(node).stage != Stage::Down;
        self.processes.kill(node);
        self.enter(node, Stage::Down);
        was_up
    }

    fn terminate(&mut self, node: NodeId) -> bool {
        let is_up = !matches!(self.node(node).stage, Stage::Down | Stage::Terminating(_));
        if is_up {
            self.processes.terminate(node);
            self.enter(node, Stage::Terminating(false));
        }
        is_up
    }

    fn pause(&mut self, node: NodeId, is_paused: bool) -> bool {
        let state = self.node(node);
        let (stage, was_paused) = (state.stage.clone(), std::mem::replace(&mut state.is_paused, is_paused));
        if let Stage::Preparing(_) = stage {
            // Its time for the reply begins again.
            self.enter(node, stage.clone());
        }
        stage != Stage::Down && was_paused != is_paused && self.processes.set_paused(node, is_paused)
    }

    fn start_nodes(&mut self, nodes: &[NodeId], fault: Fault) -> Result<(), HarnessError> {
        let mut started = Vec::new();
        for node in nodes.iter().copied() {
            match &mut self.node(node).stage {
                Stage::Down => self.start_node(node)?,
                Stage::Terminating(restarts) => *restarts = true,
                _ => continue,
            }
            started.push(node);
        }
        self.starting.push((fault, started));
        self.report_starts();
        Ok(())
    }

    /// Reports the result of each start whose nodes serve, or have been stopped again.
    pub(crate) fn report_starts(&mut self) {
        for (fault, nodes) in std::mem::take(&mut self.starting) {
            let stage = |node: &NodeId| &self.nodes[usize::from(node.0 - 1)].stage;
            if nodes.iter().any(|node| {
                matches!(stage(node), Stage::Preparing(_) | Stage::Silent(_) | Stage::Terminating(true))
            }) {
                self.starting.push((fault, nodes));
                continue;
            }
            let result = match nodes.is_empty() {
                true => Injection::Skipped("no node is down".to_owned()),
                false => installed(self.each(&nodes, "was started with its data directory")),
            };
            self.reported.push_back(ClusterEvent::Injected { fault, result });
        }
    }
}
