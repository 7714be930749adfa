//! Reports holds. A *hold* stops a thread of a simulated node for some time when it reaches a *place*, a
//! chosen point in its program. The simulator begins and ends holds by itself, so this module injects
//! nothing: it records each hit of a place as a fault in the history.

use crate::cluster_state::ClusterState;
use cluster::ClusterEvent;
use history::{Fault, Injection, NodeId, StrikeHit, fact};
use linux::virtual_time::{Answer, PlaceHit, Request};

/// Starts a thread that reports each hit as `ClusterEvent::Triggered`. The thread ends with this process.
pub fn report(cluster: &ClusterState) {
    let events = cluster.events.clone();
    let calm = cluster.calm.clone();
    std::thread::spawn(move || {
        while let Ok(Answer::PlaceHits(hits)) = Request::AwaitHits.send() {
            calm.end();
            for hit in hits {
                drop(events.send(reported(hit)));
            }
        }
    });
}

/// Starts a thread that wakes the harness whenever the nodes stop at a step. It ends with this process.
pub fn report_steps(cluster: &ClusterState) {
    let events = cluster.events.clone();
    std::thread::spawn(move || {
        while Request::AwaitStep.send().is_ok() {
            drop(events.send(ClusterEvent::Progress));
        }
    });
}

/// Describes a hit. `ambush` is what has waited at the place: the length of the hold, and the text of its
/// fault. With a length of 0, the whole machine stands still for a moment instead.
fn reported(PlaceHit { ambush, host, place, location }: PlaceHit) -> ClusterEvent {
    let node = NodeId(host);
    let milliseconds = ambush.held.as_millis() as u64;
    let there = if location.is_empty() { place.clone() } else { format!("{place} ({location})") };
    let evidence = match milliseconds {
        0 => fact!("place", "{node} has reached {there}", node, place, location),
        _ => fact!(
            "held",
            "{node}: a thread is held for {milliseconds} ms at {there}",
            node,
            place,
            location,
            milliseconds
        ),
    };

    let fault = Fault::Hold { nodes: vec![node], hit: Some(StrikeHit { place, strike: ambush.fault }) };
    ClusterEvent::Triggered { fault, result: Injection::Installed(evidence) }
}
