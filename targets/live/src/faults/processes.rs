//! Faults of processes: kill, terminate, start, pause and resume. One counts as installed when the kernel
//! reports the exit or state of the process.

use super::client_links::AllLinks;
use super::{Injector, PendingResult, at_once, clocks, conclusion, notes, pods, resource_limits, silence};
use crate::cluster_state::ClusterState;
use crate::node::{EXIT_TIMEOUT, Node, NodeProcess, ProcessState, exited_on_sigterm, was_killed};
use history::{Evidence, Injection, NodeId, fact};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep};

/// How long to wait until a process reacts to a signal other than SIGKILL.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for a node that was not ready in time: longer than any run.
const LATE_START_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// How often nodes with a restart policy are checked for an exit.
const RESTART_DELAY: Duration = Duration::from_millis(250);
/// The nodes that a signal was sent to, with their processes.
pub type SignalledNodes = Vec<(Arc<Node>, NodeProcess)>;

/// Sends SIGKILL to the processes of these nodes. The result is known when they have exited.
pub fn kill(injector: &Arc<Injector>, nodes: &[NodeId]) -> PendingResult {
    // A frozen process does not even react to SIGKILL.
    for id in nodes {
        injector.resource_limits.thaw(*id);
    }
    let (signalled, skipped) = signal_nodes(&injector.cluster, nodes, "already down", |node| node.kill());
    if signalled.is_empty() {
        return at_once(Injection::skipped(&skipped));
    }
    Box::pin(async move {
        let mut seen = notes(skipped);
        let mut doubts = Vec::new();
        for (node, process) in signalled {
            let subject = format!("{}, process {},", node.id(), process.pid);
            match process.clone().wait_for_exit(EXIT_TIMEOUT).await {
                Some(end) if was_killed(end) => {
                    seen.push(exit(&node, &process, end, format!("{subject} exited: {end}")))
                }
                Some(end) => doubts.push(format!("{subject} exited before it was killed: {end}")),
                None => doubts.push(format!("{subject} did not exit within {} s", EXIT_TIMEOUT.as_secs())),
            }
        }
        conclusion(seen, doubts)
    })
}

/// Terminates these nodes (SIGTERM), and kills those that have not exited in time.
pub fn terminate(injector: &Arc<Injector>, nodes: &[NodeId]) -> PendingResult {
    // A frozen process does not react to SIGTERM.
    for id in nodes {
        injector.resource_limits.thaw(*id);
    }
    let (signalled, skipped) =
        signal_nodes(&injector.cluster, nodes, "paused or already down", |node| node.terminate());
    if signalled.is_empty() {
        return at_once(Injection::skipped(&skipped));
    }
    let sent = Instant::now();
    let hosts = Arc::clone(&injector.cluster.hosts);
    let usual = (Signal::SIGTERM, injector.stop_time.unwrap_or(SIGNAL_TIMEOUT));
    Box::pin(async move {
        let mut seen = notes(skipped);
        let mut doubts = Vec::new();
        for (node, process) in signalled {
            let subject = format!("{}, process {},", node.id(), process.pid);
            let (signal, patience) = hosts.graceful_stop(node.id()).unwrap_or(usual);
            let end = process.clone().wait_for_exit(patience.saturating_sub(sent.elapsed())).await;
            match end {
                // By the convention of shells, a process that a signal has ended exits with 128 + its number.
                Some(end) if exited_on_sigterm(end) || end.code() == Some(128 + signal as i32) => {
                    let after_ms = sent.elapsed().as_millis();
                    let text = format!("{subject} exited within {after_ms} ms after {signal}: {end}");
                    seen.push(exit(&node, &process, end, text).with("after_ms", &after_ms));
                }
                Some(end) => doubts.push(format!("{subject} did not exit properly after {signal}: {end}")),
                None => {
                    node.kill_process(process.pid);
                    let exited = process.wait_for_exit(EXIT_TIMEOUT).await.is_some();
                    let outcome = if exited { "and was killed" } else { "nor after SIGKILL" };
                    doubts.push(format!(
                        "{subject} did not exit within {} s after {signal}, {outcome}",
                        patience.as_secs()
                    ));
                }
            }
        }
        conclusion(seen, doubts)
    })
}

/// Returns the evidence that the process of a node has ended with this status.
fn exit(node: &Node, process: &NodeProcess, end: ExitStatus, text: String) -> Evidence {
    let exited = Evidence::of("exited", text).with("node", &node.id()).with("pid", &process.pid.as_raw());
    exited.with("status", &end.code()).with("signal", &end.signal())
}

/// Starts those of these nodes that are down, and applies their clock faults and resource limits again. The
/// result is known when they serve clients. It is doubtful if that takes too long, but clients use such a
/// node as soon as it is ready.
pub async fn start(injector: &Arc<Injector>, nodes: &[NodeId]) -> PendingResult {
    match injector.cluster.hosts.orchestrator() {
        Some(_) => pods::await_start(injector, nodes),
        None => start_processes(injector, nodes).await,
    }
}

async fn start_processes(injector: &Arc<Injector>, nodes: &[NodeId]) -> PendingResult {
    let mut started = Vec::new();
    let mut doubts = Vec::new();
    let mut skipped = Vec::new();
    for node in nodes.iter().filter_map(|id| injector.cluster.nodes.get(id)) {
        if let Some(limit) = silence::end(&injector.cluster, node).await {
            skipped.push(limit);
        }
        match node.start(injector.cluster.members.joined_cluster(node.id())).await {
            Ok(None) => skipped.push(format!("{} was already running", node.id())),
            Ok(Some(pid)) => {
                if let Err(why) = AllLinks(injector).refresh(node.id()) {
                    doubts.push(why);
                }
                // The programs that a node starts do not run yet, so their clocks are changed when it is
                // ready.
                let clock_fault = if injector.cluster.system.starts_other_programs() {
                    None
                } else {
                    clocks::reapply(injector, node, pid).await
                };
                started.push((Arc::clone(node), pid, clock_fault));
            }
            Err(error) => {
                node.record_failed_start();
                doubts.push(format!("{} could not be started: {error}", node.id()));
            }
        }
    }
    if started.is_empty() && doubts.is_empty() {
        return at_once(Injection::skipped(&skipped));
    }
    let injector = Arc::clone(injector);
    Box::pin(async move {
        let mut seen = notes(skipped);
        for (node, pid, mut clock_fault) in started {
            match node.wait_until_serving(pid, injector.cluster.system.start_timeout()).await {
                Ok(status) => {
                    injector.data_corruption.record_serving(node.id());
                    let node = node.id();
                    let pid = pid.as_raw();
                    let term = status.numbers.term.unwrap_or_default();
                    let is_other = injector.cluster.system.starts_other_programs();
                    let state =
                        if is_other { "is ready".to_owned() } else { format!("serves in term {term}") };
                    seen.push(fact!("started", "{node}, process {pid}, {state}", node, pid, term));
                }
                Err(why) => {
                    doubts.push(format!("{}: {why}", node.id()));
                    tokio::spawn(wait_for_late_start(Arc::clone(&injector), Arc::clone(&node), pid));
                }
            }
            if injector.cluster.system.starts_other_programs() {
                clock_fault = clocks::reapply(&injector, &node, pid).await;
            }
            match resource_limits::reapply(&injector, &node).await {
                None => {}
                Some(Ok(how)) => seen.push(how),
                Some(Err(why)) => doubts.push(why),
            }
            match clock_fault {
                None => {}
                Some(Err(why)) => doubts.push(why),
                Some(Ok(skewed)) => match skewed.observe().await {
                    Ok(evidence) => seen.push(evidence),
                    Err(doubt) => doubts.push(doubt),
                },
            }
        }
        conclusion(seen, doubts)
    })
}

/// Restarts external nodes that have exited, as the restart policies of their containers would. The harness
/// does this itself, because those policies would also undo kill faults. With an orchestrator, it takes over
/// the new processes that the orchestrator has started. It runs until it is cancelled.
pub async fn restart_exited(injector: Arc<Injector>) {
    let hosts = &injector.cluster.hosts;
    while hosts.are_external() {
        sleep(RESTART_DELAY).await;

        for (id, node) in &injector.cluster.nodes {
            let (has_failed, is_killed) = node.state(|state| (last_process_failed(state), state.killed));
            let Some(has_failed) = has_failed else { continue };
            if hosts.orchestrator().is_some_and(|orchestrator| orchestrator.has_new_process(*id)) {
                // A node that needs a new helper must not hold up the other nodes.
                tokio::spawn(take_over(Arc::clone(&injector), Arc::clone(node)));
            } else if hosts.orchestrator().is_none() && !is_killed && hosts.restarts(*id, has_failed) {
                tokio::spawn(start(&injector, &[*id]).await);
            }
        }
    }
}

/// Returns whether the last process of a node has ended with an error or could not be started; `None` if it
/// has not ended.
fn last_process_failed(state: &ProcessState) -> Option<bool> {
    match state.exit_status {
        Some(status) => Some(!status.success()),
        None if state.start_failed => Some(true),
        None => None,
    }
}

/// Adopts the process that an orchestrator has started as the process of a node. A failure is only logged,
/// because it belongs to no fault.
async fn take_over(injector: Arc<Injector>, node: Arc<Node>) {
    let started = start_processes(&injector, &[node.id()]).await;
    let has_failed = node.state(|state| state.start_failed);
    if let Injection::Doubtful(why) = started.await
        && has_failed
    {
        tracing::warn!("{why}");
    }
}

/// Waits until a node that was not ready in time serves clients, or until its process `pid` exits or is
/// killed.
async fn wait_for_late_start(injector: Arc<Injector>, node: Arc<Node>, pid: Pid) {
    if node.wait_until_serving(pid, LATE_START_TIMEOUT).await.is_err() {
        return;
    }
    injector.data_corruption.record_serving(node.id());
    // Programs that were started since the time limit have true clocks.
    if injector.cluster.system.starts_other_programs()
        && let Some(Err(why)) = clocks::reapply(&injector, &node, pid).await
    {
        tracing::warn!("{why}");
    }
}

/// Ends a repair: starts these nodes, which are down because of the fault, and those whose last start failed.
/// `seen` and `doubts` are what the repair has shown so far.
pub async fn start_after_repair(
    injector: &Arc<Injector>,
    mut nodes: Vec<NodeId>,
    mut seen: Vec<Evidence>,
    mut doubts: Vec<String>,
) -> PendingResult {
    let mut not_started = injector.cluster.members_where(|state| state.start_failed);
    not_started.retain(|node| !nodes.contains(node));
    nodes.extend(not_started);
    if nodes.is_empty() {
        return at_once(conclusion(seen, doubts));
    }
    let started = start(injector, &nodes).await;
    Box::pin(async move {
        match started.await {
            Injection::Installed(evidence) => seen.push(evidence),
            Injection::Skipped(why) => seen.push(Evidence::note(why)),
            Injection::Doubtful(why) => doubts.push(why),
        }
        conclusion(seen, doubts)
    })
}

/// Stops the processes of these nodes with SIGSTOP. The result is known when the kernel reports them as
/// stopped.
pub async fn pause(injector: &Arc<Injector>, nodes: &[NodeId]) -> PendingResult {
    let turn = Arc::clone(&injector.pausing).lock_owned().await;
    let (signalled, skipped) =
        signal_nodes(&injector.cluster, nodes, "down, frozen or paused already", |node| {
            if injector.resource_limits.is_frozen(node.id()) {
                return Ok(None);
            }
            node.signal(Signal::SIGSTOP, |state| !state.killed && !std::mem::replace(&mut state.paused, true))
        });
    check_stopped(signalled, skipped, true, turn)
}

/// Resumes the paused processes of these nodes with SIGCONT. The result is known when the kernel reports them
/// as running.
pub async fn resume(injector: &Arc<Injector>, nodes: &[NodeId]) -> PendingResult {
    let turn = Arc::clone(&injector.pausing).lock_owned().await;
    let (signalled, skipped) = signal_nodes(&injector.cluster, nodes, "not paused", |node| {
        node.signal(Signal::SIGCONT, |state| std::mem::take(&mut state.paused))
    });
    check_stopped(signalled, skipped, false, turn)
}

/// Waits until the kernel reports the signalled processes as stopped, or as running if `stopped` is false.
/// `turn` is held until then, so that the next pause or resumption waits.
fn check_stopped(
    signalled: SignalledNodes,
    skipped: Vec<String>,
    stopped: bool,
    turn: OwnedMutexGuard<()>,
) -> PendingResult {
    if signalled.is_empty() {
        return at_once(Injection::skipped(&skipped));
    }
    Box::pin(async move {
        let mut seen = notes(skipped);
        let mut doubts = Vec::new();
        let deadline = Instant::now() + SIGNAL_TIMEOUT;
        for (node, NodeProcess { pid, .. }) in signalled {
            let mut is_stopped = node.is_stopped(pid).await;
            while is_stopped == Some(!stopped) && Instant::now() < deadline {
                sleep(Duration::from_millis(2)).await;
                is_stopped = node.is_stopped(pid).await;
            }

            let id = node.id();
            if let Some(is_stopped) = is_stopped {
                let state = if is_stopped {
                    fact!("paused", "every thread of {id}, process {pid}, is stopped (state T)")
                } else {
                    fact!("resumed", "{id}, process {pid}, is running")
                };
                seen.push(state.with("node", &id).with("pid", &pid.as_raw()));
            } else {
                doubts.push(format!("{id}, process {pid}, has exited"));
            }
            if is_stopped == Some(!stopped) {
                doubts
                    .push(format!("{id} did not react to the signal within {} s", SIGNAL_TIMEOUT.as_secs()));
                if !stopped {
                    node.record_paused(pid);
                }
            }
        }
        drop(turn);
        conclusion(seen, doubts)
    })
}

/// Calls `signal` for each of these nodes. `signal` returns the process that it sent a signal to; `None` if
/// the node's state ruled that out. Returns the nodes with these processes and, for each other node, the
/// reason: `None` becomes "n1 was {otherwise}".
pub fn signal_nodes(
    cluster: &ClusterState,
    nodes: &[NodeId],
    otherwise: &str,
    signal: impl Fn(&Node) -> Result<Option<NodeProcess>, String>,
) -> (SignalledNodes, Vec<String>) {
    let mut signalled = Vec::new();
    let mut skipped = Vec::new();
    for node in nodes.iter().filter_map(|id| cluster.nodes.get(id)) {
        match signal(node) {
            Ok(Some(process)) => signalled.push((Arc::clone(node), process)),
            Ok(None) => skipped.push(format!("{} was {otherwise}", node.id())),
            Err(why) => skipped.push(format!("{} was skipped: {why}", node.id())),
        }
    }
    (signalled, skipped)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{Bench, Sleeper};
    use tokio::time::timeout;

    #[test]
    fn a_node_that_was_not_ready_in_time_after_a_fault_serves_clients_later() {
        let system = Sleeper { start_timeout: Duration::ZERO, ..Sleeper::default() };
        let Bench { runtime, cluster, injector, .. } = &Bench::new(1, system);
        let (started, served) = runtime.block_on(async {
            let started = start(injector, &[NodeId(1)]).await.await;
            let serves = async {
                while cluster.serving().is_empty() {
                    sleep(Duration::from_millis(5)).await;
                }
            };
            (started, timeout(Duration::from_secs(10), serves).await)
        });
        assert!(matches!(started, Injection::Doubtful(_)), "{started:?}");
        assert!(served.is_ok(), "it was never contacted again");
    }
}
