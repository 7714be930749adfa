//! Faults of pods, and the nodes that an orchestrator starts again by itself.
//!
//! The orchestrator (Kubernetes) executes the disruptions, which `platforms/kubernetes/disruptions.rs`
//! implements. This module runs them and their repairs one at a time, and waits until the replaced nodes
//! serve clients again. Until then, further faults that stop nodes are skipped.

use super::{Injector, PendingResult, conclusion};
use crate::node::ProcessState;
use crate::platform::Orchestrator;
use history::{Evidence, Injection, NodeId, PodFault, fact};
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

/// How often nodes that are down are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The faults of pods and their repairs take turns, in the order of their requests.
#[derive(Default)]
pub struct Turns {
    /// Is closed when the last request is done.
    last: Mutex<Option<oneshot::Receiver<()>>>,
    /// Each repair holds a clone until its nodes are back, so a reference count above 1 means that nodes are
    /// still coming back.
    settling: Arc<()>,
}

impl Turns {
    /// Whether the nodes of the last fault are not back yet. A fault that stops nodes is skipped then.
    /// Otherwise more nodes would be down than the plan says, and a system could be blamed for what it does
    /// not promise to survive.
    pub fn are_nodes_returning(&self) -> bool {
        Arc::strong_count(&self.settling) > 1
    }
}

pub fn inject(injector: &Arc<Injector>, nodes: Vec<NodeId>, variant: PodFault) -> PendingResult {
    let turn = take_turn(injector);
    let injector = Arc::clone(injector);
    Box::pin(async move {
        let _turn = turn.await;
        let result = on_thread(&injector, move |pods| pods.disrupt(variant, &nodes)).await;
        result.unwrap_or_else(|| Injection::Skipped("the nodes are no pods".to_owned()))
    })
}

pub fn repair(injector: &Arc<Injector>) -> PendingResult {
    let settling = Arc::clone(&injector.pod_turns.settling);
    let turn = take_turn(injector);
    let injector = Arc::clone(injector);

    Box::pin(async move {
        let _held = (turn.await, settling);
        match on_thread(&injector, |pods| pods.settle()).await.unwrap_or(Ok(Vec::new())) {
            Err(why) => Injection::Doubtful(why),
            Ok(seen) if seen.is_empty() => {
                Injection::Installed(fact!("nothing-to-do", "no pod was being replaced"))
            }
            Ok(seen) => {
                // Killed nodes are not awaited here, but by the repair of the kill.
                let nodes = injector.cluster.members_where(|state| !state.killed);
                let (_serving, doubts) = await_serving(&injector, &nodes).await;
                conclusion(seen, doubts)
            }
        }
    })
}

/// Returns a future that waits for all earlier requests. Later ones wait until its output is dropped.
fn take_turn(injector: &Injector) -> impl Future<Output = oneshot::Sender<()>> + use<> {
    let (turn, done) = oneshot::channel();
    let before = injector.pod_turns.last.lock().replace(done);
    async move {
        if let Some(before) = before {
            let _closed = before.await;
        }
        turn
    }
}

async fn on_thread<T: Send + 'static>(
    injector: &Injector,
    work: impl FnOnce(&dyn Orchestrator) -> T + Send + 'static,
) -> Option<T> {
    let hosts = Arc::clone(&injector.cluster.hosts);
    spawn_blocking(move || hosts.orchestrator().map(work)).await.ok().flatten()
}

/// Replaces the start of nodes where the orchestrator starts them: it only waits. The result is known when
/// they serve clients.
pub fn await_start(injector: &Arc<Injector>, nodes: &[NodeId]) -> PendingResult {
    let settling = Arc::clone(&injector.pod_turns.settling);
    let injector = Arc::clone(injector);
    let nodes = nodes.to_vec();
    Box::pin(async move {
        let _held = settling;
        let (seen, doubts) = await_serving(&injector, &nodes).await;
        conclusion(seen, doubts)
    })
}

/// Returns the evidence for each of these nodes that serves clients in time, and a doubt for each other.
async fn await_serving(injector: &Injector, nodes: &[NodeId]) -> (Vec<Evidence>, Vec<String>) {
    let patience = injector.cluster.hosts.orchestrator().map(Orchestrator::patience).unwrap_or_default();
    let deadline = Instant::now() + patience;
    let mut seen = Vec::new();
    let mut doubts = Vec::new();

    for (node, process) in nodes.iter().filter_map(|id| injector.cluster.nodes.get_key_value(id)) {
        while process.state(serving_pid).is_none() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        match process.state(serving_pid).map(|pid| pid.as_raw()) {
            Some(pid) => seen.push(fact!(
                "started",
                "Kubernetes has restarted {node}, and process {pid} is ready",
                node,
                pid
            )),
            None => doubts.push(format!("{node} is not ready after {} s", patience.as_secs())),
        }
    }
    (seen, doubts)
}

/// Returns the process of a node that runs and serves clients.
fn serving_pid(state: &ProcessState) -> Option<Pid> {
    if state.serving.is_some() { state.running_pid() } else { None }
}
