//! Injects faults and observes their effects.
//!
//! Faults are injected one after the other, in the order in which they were requested. Observing the effect of a
//! fault takes time and happens concurrently, so that later faults do not wait for it.

mod client_links;
mod clock_readings;
mod clocks;
mod data_corruption;
pub(crate) mod disks;
mod injector;
mod links;
mod members;
pub(crate) mod own;
pub mod processes;
pub(crate) mod resource_limits;
mod silence;
pub(crate) mod thread_delays;

pub use injector::Injector;

use cluster::ClusterEvent;
use history::{Evidence, Fault, FaultKind, Injection};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// The result of injecting or repairing a fault, as a future that waits until the effect was observed. Apart from membership
/// changes, the fault is already injected or repaired when a function returns this.
type PendingResult = Pin<Box<dyn Future<Output = Injection> + Send>>;

/// Injects the faults that arrive on `faults`, one after the other, and reports each result as an event of the cluster. It
/// runs until it is cancelled.
pub async fn serve(injector: Arc<Injector>, mut faults: mpsc::UnboundedReceiver<Fault>) {
    while let Some(fault) = faults.recv().await {
        let observation = inject(&injector, &fault).await;
        let events = injector.cluster.events.clone();
        tokio::spawn(async move {
            let result = observation.await;
            // If the receiver is gone, the run is over.
            let _over = events.send(ClusterEvent::Injected { fault, result });
        });
    }
}

/// Injects or repairs a fault.
async fn inject(injector: &Arc<Injector>, fault: &Fault) -> PendingResult {
    if let Some(fault) = fault.as_own() {
        return own::apply(injector, fault);
    }
    match fault {
        Fault::Cut { links, .. } => links::cut(injector, links),
        Fault::Impair { links, trouble } => links::impair(injector, links, *trouble),
        Fault::Kill { nodes } => processes::kill(injector, nodes),
        Fault::Terminate { nodes } => processes::terminate(injector, nodes),
        Fault::Start { nodes } => processes::start(injector, nodes).await,
        Fault::Pause { nodes } => processes::pause(injector, nodes).await,
        Fault::Resume { nodes } => processes::resume(injector, nodes).await,
        Fault::Repair { kind: FaultKind::Partition } => links::repair_cuts(injector),
        Fault::Repair { kind: FaultKind::Packets } => links::repair_impairments(injector),
        Fault::Repair { kind: FaultKind::Kill | FaultKind::Crash } => {
            let killed = injector.cluster.members_where(|state| state.killed || state.start_failed);
            if killed.is_empty() {
                at_once(installed("no node was down because of a fault"))
            } else {
                processes::start(injector, &killed).await
            }
        }
        Fault::Repair { kind: FaultKind::Pause } => {
            let paused = injector.cluster.members_where(|state| state.paused);
            if paused.is_empty() {
                at_once(installed("no node was paused"))
            } else {
                processes::resume(injector, &paused).await
            }
        }
        Fault::Repair { kind: FaultKind::Clock } => clocks::repair(injector).await,
        Fault::Repair { kind: FaultKind::Disk } => disks::repair(injector).await,
        Fault::Press { nodes, pressure } => resource_limits::limit_nodes(injector, nodes, *pressure).await,
        Fault::Repair { kind: FaultKind::Pressure } => resource_limits::repair(injector).await,
        Fault::Damage { nodes, damage } => data_corruption::corrupt(injector, nodes, damage).await,
        Fault::Repair { kind: FaultKind::Damage } => data_corruption::repair(injector).await,
        Fault::Members { .. } | Fault::Repair { kind: FaultKind::Members } => {
            members::start_change(injector, fault)
        }
        Fault::Crash { nodes, unsynced } => disks::crash(injector, nodes, *unsynced).await,
        Fault::Sicken { nodes, illness } => disks::set_disk_faults(injector, nodes, *illness).await,
        Fault::Skew { nodes, jump_ms, rate_ppm } => clocks::skew(injector, nodes, *jump_ms, *rate_ppm).await,
    }
}

/// Repairs all faults of external nodes, which this program did not start and which keep running after the test. Returns
/// what could not be repaired.
pub async fn repair_all(injector: &Arc<Injector>) -> Vec<String> {
    let mut left = Vec::new();
    for kind in [FaultKind::Pressure, FaultKind::Pause, FaultKind::Clock, FaultKind::Kill] {
        match inject(injector, &Fault::Repair { kind }).await.await {
            Injection::Doubtful(why) => left.push(why),
            Injection::Installed(_) | Injection::Skipped(_) => {}
        }
    }
    left
}

/// The time for which an effect has been watched. It is the sum of the pauses between readings, not the elapsed time, so that a
/// stall of the machine does not end an observation before the nodes could show anything.
#[derive(Default)]
struct Watched(Duration);

impl Watched {
    async fn pause(&mut self, time: Duration) {
        sleep(time).await;
        self.0 += time;
    }
}

fn installed(evidence: impl Into<String>) -> Injection {
    Injection::Installed(Evidence(evidence.into()))
}

/// Returns the result of a fault that affected no node, with a reason for each node that the fault names.
fn skipped(reasons: &[String]) -> Injection {
    let names_none = || "the fault names no nodes".to_owned();
    Injection::Skipped(if reasons.is_empty() { names_none() } else { reasons.join(", ") })
}

fn at_once(result: Injection) -> PendingResult {
    Box::pin(std::future::ready(result))
}

/// Returns the result of a fault: installed with the evidence `seen`, or doubtful if there are any `doubts`.
fn conclusion(seen: Vec<String>, doubts: Vec<String>) -> Injection {
    if doubts.is_empty() {
        installed(seen.join("; "))
    } else {
        Injection::Doubtful([doubts, seen].concat().join("; "))
    }
}
