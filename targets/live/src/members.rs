//! The members of the cluster, and changes to them.

use cluster::Roster;
use history::NodeId;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// The cluster that a node joins with its start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedCluster {
    /// The members according to the system, and the node itself.
    pub members: Vec<NodeId>,
    /// How often the node has joined the running cluster; 0 for an initial member.
    pub joins: u32,
}

/// Which nodes are members of the cluster, and which membership change is in progress.
#[derive(Debug)]
pub struct Members {
    /// How many members the cluster had at first. A repair restores this number.
    pub size: usize,
    roster: Mutex<Roster>,
    /// The number of membership changes that were started.
    changes: AtomicU64,
    /// Locked while a change is in progress, so that there is only one at a time.
    pub in_progress: tokio::sync::Mutex<()>,
}

impl Members {
    /// Creates the state of a cluster in which all of `nodes` are members, except `spares`, which may join
    /// later.
    pub fn new(nodes: &[NodeId], spares: &[NodeId]) -> Members {
        let initial_members: Vec<NodeId> =
            nodes.iter().copied().filter(|node| !spares.contains(node)).collect();
        Members {
            size: initial_members.len(),
            roster: Mutex::new(Roster::new(&initial_members, spares.to_vec())),
            changes: AtomicU64::new(0),
            in_progress: tokio::sync::Mutex::new(()),
        }
    }

    /// Calls `access` to read or change the list of members, and returns what `access` returns.
    pub fn roster<T>(&self, access: impl FnOnce(&mut Roster) -> T) -> T {
        access(&mut self.roster.lock())
    }

    /// Returns the cluster that `node` joins if it is started now.
    pub fn joined_cluster(&self, node: NodeId) -> JoinedCluster {
        self.roster(|roster| {
            let mut members = roster.reported_members();
            if let Err(position) = members.binary_search(&node) {
                members.insert(position, node);
            }
            JoinedCluster { members, joins: roster.joins(node) }
        })
    }

    /// Starts a membership change and returns its number. An earlier change that is still in progress is
    /// abandoned.
    pub fn start_change(&self) -> u64 {
        self.changes.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Whether the membership change with this number is the latest one. If not, it must be abandoned.
    pub fn is_latest(&self, number: u64) -> bool {
        self.changes.load(Ordering::SeqCst) == number
    }
}
