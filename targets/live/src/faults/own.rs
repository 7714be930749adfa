//! Faults that the user has defined: commands, rolling restarts, and restores from a backup. One counts as
//! installed when all its steps have succeeded.
//!
//! An injection runs these steps on its nodes: `Baseline`, `Inject`, a restart with `Reconfigure` if the
//! fault has one, and `Observe`. A repair runs `Repair`.
//!
//! Injections and repairs run one at a time. They form a chain of oneshot channels: each request waits until
//! the previous request drops its sender.

use super::{Injector, PendingResult, at_once, processes};
use crate::node::ProcessState;
use cluster::{OwnRestart, OwnStep};
use history::{Evidence, Injection, NodeId, fact};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::oneshot;

/// The faults of the user in a cluster. They and their repairs take turns, in the order of their requests.
#[derive(Default)]
pub struct OwnFaults {
    /// The nodes to repair, by the name of the fault.
    affected: BTreeMap<String, BTreeSet<NodeId>>,
    /// Is closed when the last request is done.
    last: Option<oneshot::Receiver<()>>,
    /// The names of the faults that are being injected, or wait for their turn.
    pending: BTreeSet<String>,
}

/// Injects the fault `name` on `nodes`, or repairs it if `nodes` is `None`. That may take long, so faults of
/// other kinds do not wait for it.
pub fn apply(injector: &Arc<Injector>, name: String, nodes: Option<Vec<NodeId>>) -> PendingResult {
    if nodes.is_some() && !injector.own_faults.lock().pending.insert(name.clone()) {
        return at_once(Injection::Skipped(format!("the last {name} is still in progress")));
    }

    let injector = Arc::clone(injector);
    let (turn, done) = oneshot::channel();
    let before = injector.own_faults.lock().last.replace(done);
    Box::pin(async move {
        let _turn = turn;
        if let Some(before) = before {
            let _closed = before.await;
        }

        let seen = match nodes {
            None => repair_nodes(&injector, &name).await,
            Some(nodes) => {
                injector.own_faults.lock().affected.entry(name.clone()).or_default().extend(&nodes);
                let seen = inject(&injector, &name, &nodes).await;
                injector.own_faults.lock().pending.remove(&name);
                seen
            }
        };
        match seen {
            Ok(seen) if seen.is_empty() => {
                Injection::Installed(fact!("nothing-to-do", "there was nothing to do"))
            }
            Ok(seen) => Injection::Installed(Evidence::join(seen, "; ")),
            Err(why) => Injection::Doubtful(why),
        }
    })
}

/// Repairs the faults that are still in force when the cluster stops, as after an error or with `--no-heal`.
/// They may have changed something that outlives the nodes.
pub async fn repair_all(injector: Arc<Injector>) {
    let last = injector.own_faults.lock().last.take();
    if let Some(last) = last {
        let _closed = last.await;
    }

    let names: Vec<String> = injector.own_faults.lock().affected.keys().cloned().collect();
    for name in names {
        if let Err(why) = repair_nodes(&injector, &name).await {
            tracing::warn!("the fault {name} may still be in force: {why}");
        }
    }
}

/// Repairs a fault on all its nodes, even if that fails on one. The next repair tries those again.
async fn repair_nodes(injector: &Injector, name: &str) -> Result<Vec<Evidence>, String> {
    let nodes = injector.own_faults.lock().affected.get(name).cloned().unwrap_or_default();
    let mut seen = Vec::new();
    let mut errors = Vec::new();
    for node in nodes {
        match steps(injector, name, OwnStep::Repair, &[node]).await {
            Ok(shown) => {
                seen.extend(shown);
                injector.own_faults.lock().affected.entry(name.to_owned()).or_default().remove(&node);
            }
            Err(why) => errors.push(why),
        }
    }
    if errors.is_empty() { Ok(seen) } else { Err(errors.join("; ")) }
}

async fn inject(injector: &Arc<Injector>, name: &str, nodes: &[NodeId]) -> Result<Vec<Evidence>, String> {
    // Take the baseline on all nodes first, because the injection on one node may show on the others.
    let _optional = steps(injector, name, OwnStep::Baseline, nodes).await;

    let mut seen = steps(injector, name, OwnStep::Inject, nodes).await?;
    let groups: Vec<Vec<NodeId>> = match injector.cluster.system.own_restart(name) {
        Some(OwnRestart::Roles(roles)) => {
            roles.into_iter().filter(|role| nodes.iter().any(|node| role.contains(node))).collect()
        }
        Some(_) => nodes.iter().map(|node| vec![*node]).collect(),
        None => Vec::new(),
    };
    for group in groups {
        seen.extend(restart(injector, name, &group).await?);
    }
    seen.extend(steps(injector, name, OwnStep::Observe, nodes).await?);
    Ok(seen)
}

/// Stops these nodes, and starts them as the fault says.
async fn restart(injector: &Arc<Injector>, name: &str, nodes: &[NodeId]) -> Result<Vec<Evidence>, String> {
    if injector.cluster.hosts.orchestrator().is_some() {
        return Err(
            "pods get their settings from their manifests: use pod:rollout to restart them".to_owned()
        );
    }

    let healthy = injector.cluster.members_where(|state: &ProcessState| state.runs() && !state.paused);
    // Restarting a node that is down or paused would end another fault.
    if let Some(node) = nodes.iter().find(|node| !healthy.contains(node)) {
        return Err(format!("{node} was not restarted, because it is down or paused"));
    }
    let is_rolling = injector.cluster.system.own_restart(name) == Some(OwnRestart::Rolling);
    // A node that ignores SIGTERM is killed. One that does not exit fails to start.
    let stopping =
        if is_rolling { processes::terminate(injector, nodes) } else { processes::kill(injector, nodes) };
    let _stopped = stopping.await;
    let changed = steps(injector, name, OwnStep::Reconfigure, nodes).await;
    match processes::start(injector, nodes).await.await {
        Injection::Installed(started) => Ok([changed?, vec![started]].concat()),
        Injection::Skipped(why) | Injection::Doubtful(why) => Err(why),
    }
}

/// Takes one step on each node. Returns what they show.
async fn steps(
    injector: &Injector,
    name: &str,
    step: OwnStep,
    nodes: &[NodeId],
) -> Result<Vec<Evidence>, String> {
    let mut seen = Vec::new();
    for node in nodes {
        let output = injector
            .cluster
            .system
            .own_step(name, step, *node)
            .await
            .map_err(|why| format!("{node}: {why}"))?;
        if !output.is_empty() {
            seen.push(fact!("printed", "{node}: {output}", node, output));
        }
    }
    Ok(seen)
}
