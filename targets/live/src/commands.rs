//! Executes the commands of a scenario on a running cluster.
//!
//! A command line runs on its node: as a child of the node's supervisor, or by `exec` in the container of a
//! service. A node that is stopped has no supervisor, so an idle one is started for the command.

use crate::cluster_state::ClusterState;
use crate::faults::silence;
use crate::node::{Node, ProcessState};
use cluster::{
    ClusterEvent, Command, Commands, Ending, Execution, MembershipInterface, NodeConfig, SharedAnswer,
};
use history::wording::joined;
use history::{Membership, NodeId};
use std::sync::Arc;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

/// Begins a command.
pub fn execute(cluster: &Arc<ClusterState>, runtime: &Runtime, command: Command) -> Execution {
    let answer = SharedAnswer::default();
    let mut task = JoinSet::new();
    task.spawn_on(complete(Arc::clone(cluster), command, answer.clone()), runtime.handle());
    Execution { answer, task: Some(Box::new(task)) }
}

async fn complete(cluster: Arc<ClusterState>, command: Command, answer: SharedAnswer) {
    let ending = run(&cluster, command, answer.clone()).await.unwrap_or_else(Ending::Impossible);
    answer.lock().ending = Some(ending);
    // If the receiver is gone, the run is over.
    let _over = cluster.events.send(ClusterEvent::Progress);
}

async fn run(cluster: &ClusterState, command: Command, answer: SharedAnswer) -> Result<Ending, String> {
    Ok(match command {
        Command::OnNode(node, words) => run_on_node(cluster, node, words, answer).await?,
        Command::BesideClients(words) => of_system(cluster)?.run_here(words, answer).await,
        Command::Request(node, request) => {
            let ip = cluster.hosts.address_for_commands(node);
            of_system(cluster)?.send(&config(cluster, node)?, ip, request, answer).await
        }
        Command::Administer(id, request) => match node(cluster, id)?.control_address() {
            None => Ending::Unreachable("the node is not ready".to_owned()),
            Some(control) => match cluster.system.administer(control, request).await {
                Ok(()) => Ending::Success,
                Err(why) => answer.append("", &why).map_or_else(|ending| ending, |()| Ending::Failure),
            },
        },
        Command::ReadMembers => match read_members(cluster).await {
            Ok(members) => {
                answer.lock().output = joined(members.voters.iter().map(|node| node.0), " ");
                Ending::Success
            }
            Err(why) => Ending::Unreachable(why),
        },
    })
}

/// Returns what the system offers for commands.
pub fn of_system(cluster: &ClusterState) -> Result<&dyn Commands, String> {
    cluster.system.commands().ok_or_else(|| "that needs a system with a definition".to_owned())
}

/// Returns the configuration that a node would get if it were started now.
pub fn config(cluster: &ClusterState, id: NodeId) -> Result<NodeConfig, String> {
    Ok(node(cluster, id)?.config_on_host(cluster.members.joined_cluster(id)))
}

fn node(cluster: &ClusterState, id: NodeId) -> Result<&Arc<Node>, String> {
    cluster.nodes.get(&id).ok_or_else(|| format!("there is no node {id}"))
}

async fn run_on_node(
    cluster: &ClusterState,
    id: NodeId,
    words: Vec<String>,
    answer: SharedAnswer,
) -> Result<Ending, String> {
    let commands = of_system(cluster)?;
    let node = node(cluster, id)?;
    if node.state(|state| state.runs() && state.paused) {
        return Ok(Ending::Unreachable("the node is paused".to_owned()));
    }
    let is_running = node.state(ProcessState::runs);
    if let Some(exec) = cluster.hosts.exec_command(id) {
        if !is_running {
            return Ok(Ending::Unreachable("its container is stopped".to_owned()));
        }
        return Ok(commands.run_here([exec, words].concat(), answer).await);
    }

    if !is_running && !cluster.hosts.are_external() {
        silence::end(cluster, node).await;
        let started = node.start_idle(cluster.members.joined_cluster(id)).await;
        started.map_err(|why| format!("cannot reach the stopped node: {why}"))?;
    }
    Ok(commands.run_on_node(&config(cluster, id)?, words, answer).await)
}

/// Reads the members as the leader reports them, or any node in a system without leaders.
async fn read_members(cluster: &ClusterState) -> Result<Membership, String> {
    let is_reported = cluster.system.membership_interface()? == MembershipInterface::Nodes;
    let asked = if cluster.system.has_leader() { cluster.primaries() } else { cluster.serving() };

    let mut result = Err("no node that could report them leads or serves".to_owned());
    for node in asked.iter().filter_map(|id| cluster.nodes.get(id)) {
        if is_reported {
            result = node.reported_members().ok_or_else(|| format!("{} has not reported them", node.id()));
        } else if let Some(control) = node.control_address() {
            result = cluster.system.read_members(control).await;
        }
        if result.is_ok() {
            break;
        }
    }
    result
}
