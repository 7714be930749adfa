//! The clients of a run, each with at most one open call.

use super::late_calls::LateCalls;
use cluster::{Cluster, HarnessError, Zones};
use history::{Call, CallName, NodeId, Outcome, ProcessId, Rng};
use std::sync::Arc;
use std::time::Duration;
use systems::Balance;

/// The clients of a run. As in Jepsen, a *worker* goes on as a new *process* after an unknown outcome.
pub struct Clients {
    /// The nodes to which clients connect.
    pub nodes: Vec<NodeId>,
    /// The processes without an open call.
    pub free: Vec<ProcessId>,
    pub late: LateCalls,
    workers: Vec<Worker>,
    /// How clients choose the node for a call.
    pub balance: Balance,
    balance_rng: Rng,
    /// The zones, if they say where the clients are.
    zones: Option<Arc<Zones>>,
    /// The last result of [`Clients::homes`], after the nodes for which it holds.
    homes: (Vec<NodeId>, Arc<[NodeId]>),
}

struct Worker {
    process: ProcessId,
    /// The name of its open call, if it has one.
    open: Option<CallName>,
    /// Whether its process ends with this call.
    is_guest: bool,
}

impl Clients {
    /// Creates clients that each stay with one node.
    pub fn new(count: u32, nodes: Vec<NodeId>, rng: &Rng) -> Clients {
        let free: Vec<ProcessId> = (0..count).map(ProcessId).collect();
        let workers =
            free.iter().map(|process| Worker { process: *process, open: None, is_guest: false }).collect();
        Clients {
            nodes,
            free,
            late: LateCalls::default(),
            workers,
            balance: Balance::Sticky,
            balance_rng: rng.split("balance"),
            zones: None,
            homes: Default::default(),
        }
    }

    /// Lets each client call the nodes that are closest to its zone, if it has one of its own.
    pub fn set_zones(&mut self, zones: Arc<Zones>) {
        if !zones.layout.clients.is_empty() {
            self.zones = Some(zones);
        }
    }

    /// Keeps the calls of the main phase open for this long after their timeout.
    pub fn accept_late_answers(&mut self, patience: Duration) {
        self.late = LateCalls::new(patience);
    }

    pub fn are_idle(&self) -> bool {
        self.free.len() == self.workers.len()
    }

    /// Returns whether a call is open that the final reads must follow: one that may be answered late, or a
    /// custom operation. Tribunal's checkers allow for calls that overlap a final read, but custom checks
    /// need not.
    pub fn must_finish_first(&self) -> bool {
        !self.late.is_empty()
            || self.workers.iter().any(|worker| matches!(worker.open, Some(CallName::Own(_))))
    }

    /// Notes that `process` makes a call. If it is the next process of a free worker, this returns the
    /// process that it replaces.
    pub fn begin(&mut self, process: ProcessId, call: &Call) -> Result<Option<ProcessId>, HarnessError> {
        let count = self.workers.len() as u32;
        let Some(index) = self.free.iter().position(|free| *free == process || free.0 + count == process.0)
        else {
            let why = "it still has an open operation; please report this bug";
            return Err(HarnessError::new(format!("send {call} from {process}"), why));
        };
        let earlier = self.free.remove(index);

        let worker = self.worker_of(process);
        self.workers[worker].process = process;
        self.workers[worker].open = Some(CallName::of(call));
        Ok(if earlier == process { None } else { Some(earlier) })
    }

    /// Reserves a free worker for one call of a new process, which may go to any node without breaking a
    /// session. Returns that process.
    pub fn reserve_guest(&mut self, call: &Call) -> Option<ProcessId> {
        let free = *self.free.iter().find(|free| self.workers[self.worker_of(**free)].open.is_none())?;
        let worker = self.worker_of(free);
        self.workers[worker].open = Some(CallName::of(call));
        self.workers[worker].is_guest = true;
        Some(ProcessId(free.0 + self.workers.len() as u32))
    }

    /// Lets the worker of `process` make its next call, and returns the name of the call that had this
    /// outcome.
    pub fn finish(&mut self, process: ProcessId, outcome: &Outcome) -> Result<CallName, HarnessError> {
        let count = self.workers.len() as u32;
        let index = self.worker_of(process);
        let worker = &mut self.workers[index];
        let name = if worker.process == process { worker.open.take() } else { None };
        let Some(name) = name else {
            let why = "it has no open operation; please report this bug";
            return Err(HarnessError::new(format!("record a result of {process}"), why));
        };

        // An operation of unknown outcome may take effect at any later time, so its process cannot go on.
        if std::mem::take(&mut worker.is_guest) || outcome.is_unknown() {
            worker.process = ProcessId(process.0 + count);
        }
        self.free.push(worker.process);
        Ok(name)
    }

    /// Chooses the node for the next call of `process`. `calls` is the number of all calls so far.
    pub fn choose_node(&mut self, process: ProcessId, calls: u64, cluster: &dyn Cluster) -> NodeId {
        if self.balance == Balance::Leader
            && let Some(leader) = cluster.primaries().into_iter().find(|node| self.nodes.contains(node))
        {
            return leader;
        }

        let turn = match self.balance {
            Balance::RoundRobin => calls,
            Balance::Random => self.balance_rng.bits(),
            _ => self.worker_of(process) as u64,
        };
        self.node_in_turn(process, turn)
    }

    /// Returns the usual node of each worker, or nothing if clients follow the leader.
    pub fn homes(&mut self) -> Arc<[NodeId]> {
        if self.balance == Balance::Leader || self.nodes.is_empty() {
            return Arc::default();
        }
        if self.homes.0 != self.nodes {
            let homes =
                self.workers.iter().zip(0..).map(|(worker, turn)| self.node_in_turn(worker.process, turn));
            self.homes = (self.nodes.clone(), homes.collect());
        }
        Arc::clone(&self.homes.1)
    }

    fn node_in_turn(&self, process: ProcessId, turn: u64) -> NodeId {
        if let Some(zones) = &self.zones {
            // The clients of one zone take turns among themselves.
            let nearest = zones.nearest(process, &self.nodes);
            return nearest[(turn / zones.layout.clients.len() as u64 % nearest.len() as u64) as usize];
        }
        self.nodes[(turn % self.nodes.len() as u64) as usize]
    }

    /// Returns the free processes that stay with this node, in the order of their workers.
    pub fn free_at(&self, node: NodeId) -> impl Iterator<Item = ProcessId> {
        let homes = self.nodes.iter().cycle();
        let at_node = self.workers.iter().zip(homes).filter(move |(_, home)| **home == node);
        at_node.filter(|(worker, _)| worker.open.is_none()).map(|(worker, _)| worker.process)
    }

    /// Returns the index of the worker of a process. With `n` workers, worker `i` has the processes `i`, `i +
    /// n`, `i + 2n` and so on.
    fn worker_of(&self, process: ProcessId) -> usize {
        process.0 as usize % self.workers.len()
    }
}
