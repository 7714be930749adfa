//! The fault that pauses one thread of a node, which only the simulator offers.
//!
//! The simulator holds one of the next threads that make a system call. The fault counts as installed once
//! such a thread is observed on at least one node. A repair resumes all paused threads.

use super::{Injector, PendingResult, Watched, at_once, conclusion, notes};
use history::{Injection, NodeId, fact};
use linux::virtual_time::PausedThread;
use std::sync::Arc;
use std::time::Duration;

/// How long it may take until a thread makes the call before which it is paused.
const OBSERVATION_TIMEOUT: Duration = Duration::from_secs(2);

pub fn inject(injector: &Arc<Injector>, nodes: Vec<NodeId>) -> PendingResult {
    if let Some(simulation) = injector.cluster.hosts.simulation() {
        for node in &nodes {
            simulation.pause_thread(*node);
        }
    }

    let injector = Arc::clone(injector);
    Box::pin(async move {
        let mut seen = Vec::new();
        let mut idle = Vec::new();
        let mut watched = Watched::default();
        for node in nodes {
            // `watched.0` is the time spent waiting so far. All nodes share one timeout.
            while paused_thread(&injector, node).is_none() && watched.0 < OBSERVATION_TIMEOUT {
                watched.pause(Duration::from_millis(10)).await;
            }
            match paused_thread(&injector, node) {
                Some(PausedThread { id, name, call }) => seen.push(fact!(
                    "thread-paused",
                    "{node}: thread {id} ({name}) is paused before {call}",
                    node,
                    id,
                    name,
                    call
                )),
                None => idle.push(format!(
                    "{node} made too few system calls within {} s",
                    OBSERVATION_TIMEOUT.as_secs()
                )),
            }
        }

        // One paused thread shows that the fault works.
        if seen.is_empty() {
            conclusion(seen, idle)
        } else {
            conclusion([seen, notes(idle)].concat(), Vec::new())
        }
    })
}

fn paused_thread(injector: &Injector, node: NodeId) -> Option<PausedThread> {
    injector.cluster.hosts.simulation()?.paused_thread(node)
}

pub fn repair(injector: &Arc<Injector>) -> PendingResult {
    let count = injector.cluster.hosts.simulation().map_or(0, |simulation| simulation.resume_threads());
    at_once(Injection::Installed(fact!("resumed", "no thread is paused any more; {count} went on", count)))
}
