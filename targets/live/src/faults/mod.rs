//! Injects faults and observes their effects.
//!
//! Faults are injected one after the other, in the order in which they were requested. Observing the effect
//! of a fault takes time and happens concurrently, so that later faults do not wait for it.
//!
//! So each kind of fault has a function that makes the change and returns a [`PendingResult`], a future that
//! observes the effect. The result is *installed* with evidence of the effect, *skipped* if the fault did not
//! apply, or *doubtful* if the effect could not be confirmed. In these modules, `seen` collects the evidence,
//! and `doubts` the reasons for a doubtful result.

mod client_links;
mod clock_readings;
mod clocks;
mod connections;
mod crash_points;
mod data_corruption;
pub(crate) mod disks;
pub mod first_start;
pub(crate) mod holds;
mod injector;
mod lasting;
mod links;
mod members;
mod names;
mod namespaces;
pub(crate) mod own;
mod pods;
pub mod processes;
mod requests;
pub(crate) mod resource_limits;
pub(crate) mod silence;
mod tampering;
pub(crate) mod thread_delays;
mod thread_pauses;

pub use injector::Injector;
pub use requests::failure_of;

use crate::node::ProcessState;
use crate::platform::Platform;
use cluster::ClusterEvent;
use history::{Evidence, Fault, FaultKind, Injection, fact};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tracing::Instrument;

/// The result of injecting or repairing a fault, as a future that waits until the effect was observed. Apart
/// from membership changes, the fault is already injected or repaired when a function returns this.
type PendingResult = Pin<Box<dyn Future<Output = Injection> + Send>>;

const NEEDS_SIMULATOR: &str = "it needs --on sim and a system with a definition";

/// Checks what a kind of fault needs of a platform. The error says why it cannot have such faults, and what
/// to do.
pub fn check(kind: FaultKind, platform: &dyn Platform) -> Result<(), String> {
    match kind {
        FaultKind::Partition
        | FaultKind::Kill
        | FaultKind::Crash
        | FaultKind::Pause
        | FaultKind::Packets
        | FaultKind::Clock
        | FaultKind::Disk
        | FaultKind::Pressure
        | FaultKind::Damage
        | FaultKind::Members => platform.check_fault(kind),
        FaultKind::Connection | FaultKind::Dns => platform.check_node_namespaces(),
        FaultKind::Request => requests::check(platform),
        FaultKind::Thread | FaultKind::Hold if platform.is_simulated() => Ok(()),
        FaultKind::Thread => Err(format!("{NEEDS_SIMULATOR}; on other targets, use --delay-threads")),
        FaultKind::Hold => Err(NEEDS_SIMULATOR.to_owned()),
        FaultKind::Pod => platform.check_disruptions(),
        FaultKind::Custom(_) => Ok(()),
    }
}

/// Returns whether a fault of this kind can be repaired while others stay.
pub fn is_repaired_alone(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::Connection | FaultKind::Request)
}

/// Injects the faults that arrive on `faults`, one after the other, and reports each result as an event of
/// the cluster. It runs until it is cancelled.
pub async fn serve(injector: Arc<Injector>, mut faults: mpsc::UnboundedReceiver<Fault>) {
    while let Some(fault) = faults.recv().await {
        let with_crash_point = injector.crash_points.of_next_fault(&fault);
        let span = tracing::debug_span!("fault", %fault);
        let observation = inject(&injector, &fault).instrument(span.clone()).await;
        injector.pending.fetch_sub(1, Ordering::SeqCst);
        injector.cluster.calm.end();

        let events = injector.cluster.events.clone();
        tokio::spawn(async move {
            let result = with_crash_point(observation.instrument(span).await);
            // If the receiver is gone, the run is over.
            let _over = events.send(ClusterEvent::Injected { fault, result });
        });
    }
}

/// Injects or repairs a fault.
async fn inject(injector: &Arc<Injector>, fault: &Fault) -> PendingResult {
    tracing::debug!("injecting it");
    let stops_nodes = matches!(
        fault,
        Fault::Kill { .. } | Fault::Terminate { .. } | Fault::Pause { .. } | Fault::Pod { .. }
    );
    if stops_nodes && injector.pod_turns.are_nodes_returning() {
        let why = "Kubernetes has not yet brought back the nodes of the last fault";
        return at_once(Injection::Skipped(why.to_owned()));
    }

    match fault {
        Fault::Cut { links, .. } => links::cut(injector, links),
        Fault::Impair { links, trouble } => links::impair(injector, links, *trouble),
        Fault::Kill { nodes } => processes::kill(injector, nodes),
        Fault::Terminate { nodes } => processes::terminate(injector, nodes),
        Fault::Start { nodes } => processes::start(injector, nodes).await,
        Fault::Pause { nodes } => processes::pause(injector, nodes).await,
        Fault::Resume { nodes } => processes::resume(injector, nodes).await,
        Fault::Crash { nodes, unsynced } => disks::crash(injector, nodes, *unsynced).await,
        Fault::Sicken { nodes, illness } => disks::set_disk_faults(injector, nodes, *illness).await,
        Fault::Skew { nodes, jump_ms, rate_ppm } => clocks::skew(injector, nodes, *jump_ms, *rate_ppm).await,
        Fault::Press { nodes, pressure } => resource_limits::limit_nodes(injector, nodes, *pressure).await,
        Fault::Damage { nodes, damage } => data_corruption::corrupt(injector, nodes, damage).await,
        Fault::Members { .. } => members::start_change(injector, fault),
        Fault::Connection { variant, connections, .. } => {
            connections::inject(injector, fault, *variant, connections)
        }
        Fault::Request { variant, connections, requests, .. } => {
            requests::inject(injector, fault, variant, connections, requests)
        }
        Fault::Dns { variant, .. } => names::inject(injector, fault, *variant),
        Fault::Thread { nodes } => thread_pauses::inject(injector, nodes.clone()),
        Fault::Hold { .. } => at_once(Injection::Skipped("a hold needs a place".to_owned())),
        Fault::Pod { nodes, variant } => pods::inject(injector, nodes.clone(), *variant),
        Fault::Custom { name, nodes } => own::apply(injector, (*name).to_owned(), Some(nodes.clone())),
        Fault::RepairOne { fault } => lasting::repair_alone(injector, fault, requests::WHAT_IS_HIT),
        Fault::Repair { kind } => repair(injector, *kind).await,
    }
}

/// Repairs all faults of a kind.
async fn repair(injector: &Arc<Injector>, kind: FaultKind) -> PendingResult {
    match kind {
        FaultKind::Partition => links::repair_cuts(injector),
        FaultKind::Packets => links::repair_impairments(injector),
        FaultKind::Kill | FaultKind::Crash => {
            // An orchestrator may have started a killed node that is not ready yet.
            let is_orchestrated = injector.cluster.hosts.orchestrator().is_some();
            let down = injector.cluster.members_where(|state: &ProcessState| {
                state.killed || state.start_failed || is_orchestrated && state.serving.is_none()
            });
            match &down[..] {
                [] => nothing_to_do("no node was down because of a fault"),
                killed => processes::start(injector, killed).await,
            }
        }
        FaultKind::Pause => match &injector.cluster.members_where(|state| state.paused)[..] {
            [] => nothing_to_do("no node was paused"),
            paused => processes::resume(injector, paused).await,
        },
        FaultKind::Clock => clocks::repair(injector).await,
        FaultKind::Disk => disks::repair(injector).await,
        FaultKind::Pressure => resource_limits::repair(injector).await,
        FaultKind::Damage => data_corruption::repair(injector).await,
        FaultKind::Members => members::start_change(injector, &Fault::Repair { kind }),
        FaultKind::Connection | FaultKind::Request => lasting::repair(injector, kind, requests::WHAT_IS_HIT),
        FaultKind::Dns => lasting::repair(injector, kind, "lookups"),
        FaultKind::Thread => thread_pauses::repair(injector),
        FaultKind::Hold => at_once(Injection::Installed(fact!("released", "each hold ends by itself"))),
        FaultKind::Pod => pods::repair(injector),
        FaultKind::Custom(name) => own::apply(injector, name.to_owned(), None),
    }
}

/// Repairs all faults of external nodes, which this program did not start and which keep running after the
/// test. Returns what could not be repaired.
pub async fn repair_all(injector: &Arc<Injector>) -> Vec<String> {
    let mut left = Vec::new();
    // An orchestrator starts killed nodes also without the run.
    let kill = if injector.cluster.hosts.orchestrator().is_none() { Some(FaultKind::Kill) } else { None };
    for kind in [FaultKind::Pressure, FaultKind::Pause, FaultKind::Clock].into_iter().chain(kill) {
        if let Injection::Doubtful(why) = repair(injector, kind).await.await {
            left.push(why);
        }
    }
    left
}

/// The time for which an effect has been watched. It is the sum of the pauses between readings, not the
/// elapsed time, so that a stall of the machine does not end an observation before the nodes could show
/// anything.
#[derive(Default)]
struct Watched(Duration);

impl Watched {
    async fn pause(&mut self, time: Duration) {
        sleep(time).await;
        self.0 += time;
    }
}

/// Wraps a result that is already known.
fn at_once(result: Injection) -> PendingResult {
    Box::pin(std::future::ready(result))
}

/// Returns the result of a repair that has found nothing to undo.
fn nothing_to_do(why: &str) -> PendingResult {
    at_once(Injection::Installed(Evidence::of("nothing-to-do", why.to_owned())))
}

/// Returns the result of a fault: installed with the evidence `seen`, or doubtful if there are any `doubts`.
fn conclusion(seen: Vec<Evidence>, doubts: Vec<String>) -> Injection {
    Injection::conclude(seen, doubts, "; ")
}

/// Makes the reasons why nodes were left out a part of the evidence.
fn notes(reasons: Vec<String>) -> Vec<Evidence> {
    reasons.into_iter().map(Evidence::note).collect()
}
