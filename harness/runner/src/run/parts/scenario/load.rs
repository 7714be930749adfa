//! Follows the writes of the load, for the steps that wait for one.

use crate::run::engine::State;
use history::{Call, Event, NodeId, ProcessId, Time};
use protocols::commit::txn::owner;
use protocols::{commits_across_nodes, is_leaderless};
use std::collections::BTreeMap;
use systems::SystemSpec;

pub struct Load {
    /// Whether the node of a transaction's first key coordinates it, whichever node the client has called.
    is_coordinated_by_key: bool,
    /// Whether the lowest node with one of its keys does so instead.
    pub lowest_coordinates: bool,
    open: BTreeMap<ProcessId, OpenWrite>,
    /// The latest time at which a write began that has succeeded.
    last_success_began: Option<Time>,
}

struct OpenWrite {
    began: Time,
    /// The node that needs the votes or acknowledgements of others for it; `None` if none may be needed.
    coordinator: Option<NodeId>,
}

impl Load {
    pub fn new(system: &SystemSpec) -> Load {
        let is_coordinated_by_key = match system {
            SystemSpec::Protocol(info) => commits_across_nodes(info.name) && is_leaderless(info.name),
            _ => false,
        };
        Load {
            is_coordinated_by_key,
            lowest_coordinates: false,
            open: BTreeMap::new(),
            last_success_began: None,
        }
    }

    pub fn follow(&mut self, event: &Event, now: Time, state: &State<'_>) {
        match event {
            Event::Invoke { process, node, call } if !call.is_read() => {
                let coordinator = self.coordinator(call, *node, state);
                self.open.insert(*process, OpenWrite { began: now, coordinator });
            }
            Event::Complete { process, outcome } => {
                if let Some(write) = self.open.remove(process)
                    && outcome.is_ok()
                {
                    self.last_success_began = self.last_success_began.max(Some(write.began));
                }
            }
            _ => {}
        }
    }

    fn coordinator(&self, call: &Call, receiver: NodeId, state: &State<'_>) -> Option<NodeId> {
        // A compare-and-set may write nothing. One that expects no value is a proposal, and needs votes.
        if matches!(call, Call::Cas { expected: Some(_), .. }) {
            return None;
        }
        if !self.is_coordinated_by_key {
            return Some(receiver);
        }

        let nodes = state.cluster.nodes();
        let mut owners: Vec<NodeId> = call.keys().map(|key| owner(key, &nodes)).collect();
        if self.lowest_coordinates {
            owners.sort_unstable();
        }
        let (first, others) = owners.split_first()?;
        others.iter().any(|other| other != first).then_some(*first)
    }

    /// Returns whether a write has succeeded that began at this time or later.
    pub fn has_written_since(&self, time: Time) -> bool {
        self.last_success_began >= Some(time)
    }

    /// Returns whether the leader has not answered a write that began at this time or later. Of several
    /// leaders the first counts, as it does in a fault.
    pub fn has_request_since(&self, time: Time, state: &State<'_>) -> bool {
        let Some(leader) = state.cluster.primaries().into_iter().min() else { return false };
        self.open.values().any(|write| write.began >= time && write.coordinator == Some(leader))
    }
}
