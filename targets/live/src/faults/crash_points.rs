//! Crash points: system calls that trigger a fault, so that the fault hits a node just before it writes,
//! syncs, renames or sends. Only a simulator can stop a node at such a call.
//!
//! [`CrashPoints::set`] tells the simulator which calls to wait for, and [`CrashPoints::take`] returns those
//! that nodes have reached. The reached call is then added to the evidence of the next fault.

use crate::cluster_state::ClusterState;
use history::{Access, CrashPoint, Evidence, Fault, Injection, MessageKind, NodeId, fact};
use linux::virtual_time::Reached;
use parking_lot::Mutex;

#[derive(Default)]
pub struct CrashPoints(Mutex<State>);

#[derive(Default)]
struct State {
    awaited: Vec<CrashPoint>,
    /// The calls that were reached last, until their fault is injected.
    reached: Vec<Reached>,
}

impl CrashPoints {
    /// Makes the simulator wait for the triggers that are system calls. They replace the earlier ones.
    pub fn set(&self, cluster: &ClusterState, triggers: &[MessageKind]) {
        let Some(simulation) = cluster.hosts.simulation() else { return };
        let mut awaited: Vec<CrashPoint> =
            triggers.iter().filter_map(|trigger| cluster.system.crash_point(*trigger)).collect();
        awaited.dedup();

        if std::mem::replace(&mut self.0.lock().awaited, awaited.clone()) != awaited {
            simulation.await_calls(awaited);
        }
    }

    /// Returns the triggers that have happened since the last call, each with its node.
    pub fn take(&self, cluster: &ClusterState) -> Vec<(MessageKind, NodeId)> {
        let mut state = self.0.lock();
        let Some(simulation) = cluster.hosts.simulation() else { return Vec::new() };
        if state.awaited.is_empty() {
            return Vec::new();
        }
        let reached = simulation.take_reached();
        if reached.is_empty() {
            return Vec::new();
        }

        state.awaited.retain(|point| reached.iter().all(|call| call.name != point.name));
        state.reached = reached;
        state.reached.iter().filter_map(|call| Some((call.name.parse().ok()?, NodeId(call.host)))).collect()
    }

    /// Returns a function that adds the call which has triggered the next fault, if one has, to its result.
    pub fn of_next_fault(&self, fault: &Fault) -> impl FnOnce(Injection) -> Injection + use<> {
        let reached = self.0.lock().reached.pop();
        let call = if matches!(fault, Fault::Repair { .. }) { None } else { reached.map(evidence) };
        |result| match (result, call) {
            (Injection::Installed(effect), Some(call)) => Injection::Installed(call.and("; ", effect)),
            (result, _) => result,
        }
    }
}

fn evidence(Reached { host, access, subject, .. }: Reached) -> Evidence {
    let node = NodeId(host);
    let call = access.name();
    let doing = match access {
        Access::Write | Access::Send | Access::Rename => format!("{call} to {subject}"),
        Access::Sync if subject.is_empty() => "sync its data directory".to_owned(),
        Access::Sync => format!("sync {subject}"),
    };
    fact!("crash-point", "{node} was about to {doing}", node, call, subject)
}
