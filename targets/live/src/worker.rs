//! One client, which makes one call at a time.
//!
//! Each client is a task that keeps one connection to each node that it has called. It follows redirects and
//! retries until the deadline of a call. A call that certainly had no effect fails; a call that times out
//! after it may have been sent has an unknown outcome. A connection is dropped after an unknown outcome, and
//! replaced when its node has a new process.

use crate::cluster_state::ClusterState;
use cluster::{Client, ClusterEvent, Retry, Zones};
use history::{Call, CallId, FailReason, NodeId, Outcome, ProcessId, UnknownReason};
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// How long a client waits before it reports that a call was rejected. Without it, clients would send a
/// hundred thousand requests a second to a cluster without a leader.
const REJECTED_DELAY: Duration = Duration::from_millis(10);

/// A call that a client has to make.
#[derive(Debug)]
pub struct Job {
    /// The node to send the call to first. If it refuses the call, the client may try other nodes.
    pub node: NodeId,
    /// The call to make.
    pub call: Call,
    /// When the call times out.
    pub deadline: Instant,
}

/// What all clients of a cluster do besides sending their calls.
#[derive(Debug, Clone, Default)]
pub struct ClientOptions {
    pub retry: Retry,
    /// The zones whose distance a client waits for.
    pub zones: Option<Arc<Zones>>,
}

/// The client address of a node, and the process behind it.
type ProcessAddress = (SocketAddr, Pid);

/// A client's open connections, one for each node, with the processes that they lead to.
struct Connections {
    cluster: Arc<ClusterState>,
    options: ClientOptions,
    memory: cluster::Memory,
    open: BTreeMap<NodeId, (ProcessAddress, Box<dyn Client>)>,
}

/// Gets this many clients ready, spread evenly over the members that serve clients: 5 over 3 members are 2, 2
/// and 1. Unless `clients` is 0, each member gets at least one.
pub async fn start_clients(cluster: &ClusterState, clients: u32) {
    let mut members = cluster.members.roster(|roster| roster.members());
    members.retain(|node| cluster.system.serves_clients(*node));

    let mut nodes = Vec::new();
    for (index, id) in members.iter().enumerate() {
        let Some((address, _)) = cluster.nodes.get(id).and_then(|node| node.endpoint()) else { continue };
        if clients > 0 {
            let share = (clients as usize).saturating_sub(index).div_ceil(members.len());
            nodes.push((*id, address, share.max(1)));
        }
    }

    let limit = cluster.system.start_timeout();
    if timeout(limit, cluster.system.start_clients(nodes)).await.is_err() {
        tracing::warn!(
            "some client programs are still starting after {} s, and the run begins without them; a higher \
             `start_seconds` in the system's definition allows more time",
            limit.as_secs()
        );
    }
}

/// Runs the client `process`: makes the calls that arrive on `jobs` one after the other, and reports each
/// outcome as an event of the cluster. It ends when the sender of `jobs` is dropped, which happens after an
/// unknown outcome.
pub async fn run_client(
    process: ProcessId,
    mut jobs: mpsc::UnboundedReceiver<Job>,
    cluster: Arc<ClusterState>,
    options: ClientOptions,
) {
    let events = cluster.events.clone();
    let mut connections =
        Connections { cluster, options, memory: cluster::Memory::default(), open: BTreeMap::new() };
    let mut call_id = CallId { process, number: 0 };
    while let Some(job) = jobs.recv().await {
        let deadline = job.deadline;
        call_id.number += 1;
        let outcome = connections.make_call(call_id, job).await;
        if let Outcome::Fail(FailReason::Unreachable | FailReason::NotLeader { .. }) = outcome {
            sleep_until(deadline.min(Instant::now() + REJECTED_DELAY)).await;
        }
        if events.send(ClusterEvent::Completed { process, outcome }).is_err() {
            break;
        }
    }
}

/// Waits for as long as a message to or from another zone takes. Returns whether it arrives in time.
async fn travel(time: Duration, deadline: Instant) -> bool {
    if time.is_zero() {
        return true;
    }
    let arrival = Instant::now() + time;
    sleep_until(arrival.min(deadline)).await;
    arrival <= deadline
}

impl Connections {
    /// Sends a call, and follows redirects to the leader; or, if the test asks for that, retries it on
    /// other members.
    async fn make_call(&mut self, call_id: CallId, Job { node, call, deadline }: Job) -> Outcome {
        // A call about one node cannot be answered by another.
        let retry = if call.reads_node_state() { Retry::Never } else { self.options.retry };
        // Only between zones does the way to a node matter. Keys may decide who serves a transaction.
        let remembers = self.options.zones.is_some()
            && cluster::Memory::suits(retry)
            && !matches!(call, Call::Txn { .. });
        let first = node;
        let mut node = if remembers { self.memory.first_node(first) } else { first };
        let mut redirect = retry.begin(node, || self.cluster.members.roster(|roster| roster.members()));
        loop {
            let round_trip = match &self.options.zones {
                Some(zones) => zones.round_trip(zones.of_client(call_id.process, first), node),
                None => Duration::ZERO,
            };
            if !travel(round_trip / 2, deadline).await {
                return redirect.conclude(Outcome::Fail(FailReason::Unreachable));
            }
            let outcome = self.call_node(node, call_id, &call, deadline).await;
            if !travel(round_trip / 2, deadline).await {
                return Outcome::Unknown(UnknownReason::Timeout);
            }
            match redirect.next(&outcome) {
                Some((next, pause)) if Instant::now() + pause < deadline => {
                    node = next;
                    if !pause.is_zero() {
                        sleep_until(Instant::now() + pause).await;
                    }
                }
                _ => {
                    if remembers {
                        self.memory.learn(first, node, &outcome);
                    }
                    return redirect.conclude(outcome);
                }
            }
        }
    }

    /// Sends a call to one node, without redirects or retries.
    async fn call_node(&mut self, node: NodeId, call_id: CallId, call: &Call, deadline: Instant) -> Outcome {
        // `PermissionDenied` without an errno means that the node has refused the login.
        let address = match self.connect(call_id.process, node, deadline).await {
            Ok((address, _)) => address,
            Err(error)
                if error.kind() == io::ErrorKind::PermissionDenied && error.raw_os_error().is_none() =>
            {
                sleep_until(deadline.min(Instant::now() + REJECTED_DELAY)).await;
                return Outcome::Fail(FailReason::Other(error.to_string()));
            }
            Err(_) => return Outcome::Fail(FailReason::Unreachable),
        };
        let Some((_, client)) = self.open.get_mut(&node) else {
            return Outcome::Fail(FailReason::Unreachable);
        };
        let answered = timeout_at(deadline, client.call(call_id, call)).await;
        // After a timeout, the client may know that the call was never sent, or cannot have had an effect.
        let outcome = match answered.map_err(|_| client.why_unsent()) {
            Ok(outcome) => outcome,
            Err(Some(why)) => Outcome::Fail(FailReason::Other(why)),
            Err(None) if call.is_read() || client.may_have_effect() => {
                Outcome::Unknown(UnknownReason::Timeout)
            }
            Err(None) => Outcome::Fail(FailReason::Unreachable),
        };
        let is_lost = outcome.is_unknown() || matches!(outcome, Outcome::Fail(FailReason::Unreachable));
        if is_lost || !client.is_usable() {
            tracing::debug!("{node} at {address}: {call}: {outcome}");
            self.open.remove(&node);
        }
        outcome
    }

    /// Ensures that the client `process` has a connection to the node's current process. If this fails,
    /// nothing was sent.
    async fn connect(
        &mut self,
        process: ProcessId,
        id: NodeId,
        deadline: Instant,
    ) -> io::Result<ProcessAddress> {
        let endpoint = self.cluster.nodes.get(&id).and_then(|node| node.endpoint());
        // A server may close a connection that was idle for some seconds.
        if let Some((open, client)) = self.open.get(&id)
            && client.is_usable()
            && Some(*open) == endpoint
        {
            return Ok(*open);
        }
        self.open.remove(&id);
        let endpoint = endpoint.ok_or(io::ErrorKind::NotConnected)?;

        // A relay accepts every connection, so a call to a node that is down would get an unknown outcome.
        if self.cluster.hosts.orchestrator().is_some() {
            let hosts = Arc::clone(&self.cluster.hosts);
            let accepts = spawn_blocking(move || {
                hosts.orchestrator().is_some_and(|orchestrator| orchestrator.accepts_clients(id))
            });
            if !timeout_at(deadline, accepts).await?? {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
        }

        let (address, _) = endpoint;
        let client = timeout_at(deadline, self.cluster.system.connect(process, id, address)).await??;
        self.open.insert(id, (endpoint, client));
        Ok(endpoint)
    }
}
