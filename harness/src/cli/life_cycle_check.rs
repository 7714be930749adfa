//! The part of `tribunal doctor SYSTEM` that tries the sections `[status]` and `[lifecycle]`.

use super::checklist::{Checklist, step};
use super::system_check::{CHANGE_TIMEOUT, try_fault};
use cluster::{AdminRequest, Cluster, Command, Ending, HarnessError, Manner, StartChange};
use history::{Fault, FaultKind, NodeId};
use std::time::Duration;
use systems::Definition;

const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Tries each operation that a definition has, on a cluster that runs.
pub fn try_all(
    cluster: &mut dyn Cluster,
    definition: &Definition,
    list: &mut Checklist,
) -> Result<(), HarnessError> {
    let mut try_one =
        |name: &str, is_there: bool, attempt: fn(&mut dyn Cluster) -> Result<(), HarnessError>| {
            if is_there {
                list.require(name);
                attempt(cluster)?;
                list.tick(name);
            }
            Ok(())
        };
    let has_followers = definition.reports_leader() && definition.nodes > 1;
    let [hand_over, promote] =
        [AdminRequest::HandOver, AdminRequest::Promote].map(|request| request(NodeId(1)));
    try_one("status", definition.status.is_some(), show_status)?;
    try_one("snapshot", definition.can_administer(AdminRequest::Snapshot), take_snapshot)?;
    try_one("hand_over", has_followers && definition.can_administer(hand_over), hand_over_to_follower)?;
    try_one("promote", definition.can_administer(promote), join_as_learner)?;
    try_one("rejoins_empty", has_followers && definition.lifecycle.rejoins_empty, come_back_empty)
}

fn show_status(cluster: &mut dyn Cluster) -> Result<(), HarnessError> {
    for (node, numbers) in cluster.readings().numbers {
        step("status", &format!("{node}: {}", serde_json::json!(numbers)));
    }
    Ok(())
}

fn take_snapshot(cluster: &mut dyn Cluster) -> Result<(), HarnessError> {
    let node = cluster.primaries().first().copied().unwrap_or(NodeId(1));
    request(cluster, node, AdminRequest::Snapshot)?;
    step("snapshot", &format!("{node} has accepted the request"));
    Ok(())
}

fn hand_over_to_follower(cluster: &mut dyn Cluster) -> Result<(), HarnessError> {
    let (leader, follower) = leader_and_follower(cluster)?;
    request(cluster, leader, AdminRequest::HandOver(follower))?;
    wait_for(cluster, &format!("see {follower} lead after the hand-over"), |cluster| {
        (cluster.primaries() == [follower]).then_some(())
    })?;
    step("hand_over", &format!("{leader} has handed over to {follower}"));
    Ok(())
}

fn join_as_learner(cluster: &mut dyn Cluster) -> Result<(), HarnessError> {
    let spare = cluster.view().spares.first().copied();
    let spare =
        spare.ok_or_else(|| HarnessError::new("add a learner", "the target has no room for another node"))?;
    cluster.set_manner(spare, Manner::JoinsAsLearner);
    let join = Fault::Members { join: vec![spare], leave: Vec::new() };
    try_fault(
        cluster,
        "promote",
        &format!("add {spare} as a learner, and promote it"),
        join,
        CHANGE_TIMEOUT,
    )?;
    let restore = Fault::Repair { kind: FaultKind::Members };
    try_fault(cluster, "promote", "restore the cluster's size", restore, CHANGE_TIMEOUT)
}

fn come_back_empty(cluster: &mut dyn Cluster) -> Result<(), HarnessError> {
    let (_, node) = leader_and_follower(cluster)?;
    let doing = format!("start {node} without its data");
    try_fault(cluster, "empty", &doing, Fault::Kill { nodes: vec![node] }, CHANGE_TIMEOUT)?;
    let wipe = StartChange { wipes: true, ..StartChange::default() };
    cluster.change_start(node, &wipe).map_err(|why| HarnessError::new(&doing, why))?;
    try_fault(cluster, "empty", &doing, Fault::Start { nodes: vec![node] }, 3 * CHANGE_TIMEOUT)
}

fn leader_and_follower(cluster: &mut dyn Cluster) -> Result<(NodeId, NodeId), HarnessError> {
    wait_for(cluster, "find one leader and a follower", |cluster| {
        let [leader] = cluster.primaries()[..] else { return None };
        Some((leader, cluster.nodes().into_iter().find(|node| *node != leader)?))
    })
}

fn request(cluster: &mut dyn Cluster, node: NodeId, request: AdminRequest) -> Result<(), HarnessError> {
    let doing = format!("let {node} {request}");
    let execution = cluster.execute(Command::Administer(node, request));
    match wait_for(cluster, &doing, |_| execution.answer.lock().ending.clone())? {
        Ending::Success => Ok(()),
        Ending::Failure => Err(HarnessError::new(doing, &execution.answer.lock().errors)),
        Ending::Unreachable(why) | Ending::Unknown(why) | Ending::Impossible(why) => {
            Err(HarnessError::new(doing, why))
        }
    }
}

/// Lets time pass until `look` finds something. `doing` completes "cannot …".
fn wait_for<T>(
    cluster: &mut dyn Cluster,
    doing: &str,
    look: impl Fn(&dyn Cluster) -> Option<T>,
) -> Result<T, HarnessError> {
    let end = cluster.now() + CHANGE_TIMEOUT;
    while cluster.now() < end {
        if let Some(found) = look(cluster) {
            return Ok(found);
        }
        cluster.next(cluster.now() + LOOK_INTERVAL)?;
    }
    Err(HarnessError::new(doing, format!("that has not happened within {CHANGE_TIMEOUT:?}")))
}
