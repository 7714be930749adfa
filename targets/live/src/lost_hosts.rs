//! Reconnects to hosts after a lost connection, and starts their nodes again with the faults that are in
//! force.

use crate::faults::{Injector, processes};
use crate::node::ProcessState;
use cluster::HarnessError;
use history::{Injection, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::Instant;

/// How long to keep trying if the connection to a host is lost again each time that it was restored.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(60);

/// Restores the hosts of a cluster to which the connection was lost.
pub struct LostHosts {
    injector: Arc<Injector>,
    /// For each node, a lock that is held while its lost host is restored.
    restoring: BTreeMap<NodeId, tokio::sync::Mutex<()>>,
    /// An error of the harness itself, until it is reported.
    harness_error: Mutex<Option<HarnessError>>,
}

impl LostHosts {
    /// Creates the state of a cluster in which all hosts are connected.
    pub fn new(injector: Arc<Injector>) -> LostHosts {
        let restoring =
            injector.cluster.nodes.keys().map(|id| (*id, tokio::sync::Mutex::default())).collect();
        LostHosts { injector, restoring, harness_error: Mutex::default() }
    }

    /// Reconnects to the host of each node that arrives on `lost`, and starts the node again, until the task
    /// is cancelled. Nodes that were killed or had exited before stay down.
    pub async fn reconnect(self: Arc<Self>, mut lost: UnboundedReceiver<NodeId>) {
        let mut restoring = JoinSet::new();
        while let Some(node) = lost.recv().await {
            let shared = Arc::clone(&self);
            restoring.spawn(async move {
                if let Err(error) = shared.restore(node).await {
                    *shared.harness_error.lock() = Some(error);
                }
            });
        }
    }

    /// Reconnects to the host of a node and starts the node again. If the connection is lost meanwhile, this
    /// begins again.
    ///
    /// # Errors
    /// If the host cannot be reached, the connection does not last, or the node does not start although it
    /// lasts.
    async fn restore(&self, id: NodeId) -> Result<(), HarnessError> {
        let cluster = &self.injector.cluster;
        let Some(restoring) = self.restoring.get(&id) else { return Ok(()) };
        let _alone = restoring.lock().await;
        if cluster.hosts.is_connected(id) {
            // An earlier call has noticed this loss as well.
            return Ok(());
        }

        let begin = Instant::now();
        let doing = format!("restart {id} after a lost connection");
        while !cluster.hosts.is_connected(id) {
            if begin.elapsed() > RESTORE_TIMEOUT {
                let limit = RESTORE_TIMEOUT.as_secs();
                let why = format!("for {limit} s, the connection was lost again and again");
                return Err(HarnessError::new(doing, why));
            }

            let hosts = Arc::clone(&cluster.hosts);
            let reached = spawn_blocking(move || hosts.reconnect(id)).await;
            reached.map_err(|why| HarnessError::new(&doing, why))??;

            // If the connection was lost again during the start, the next round restores it.
            if self.should_run(id)
                && let Injection::Doubtful(why) = processes::start(&self.injector, &[id]).await.await
                && cluster.hosts.is_connected(id)
            {
                return Err(HarnessError::new(doing, why));
            }
        }

        let outage = begin.elapsed().as_secs_f64();
        tracing::warn!(
            "{id}: reconnected to its host after {outage:.1} s; the node was down in the meantime, because \
             its agent kills it when the connection is lost"
        );
        Ok(())
    }

    /// Removes and returns the error because of which a node could not be restarted after the connection to
    /// its host was lost; `None` if there is none.
    pub fn harness_error(&self) -> Option<HarnessError> {
        self.harness_error.lock().take()
    }

    /// Whether a node would be running if the connection to its host had lasted.
    fn should_run(&self, id: NodeId) -> bool {
        let cluster = &self.injector.cluster;
        // The exit status is unknown if the agent has killed the node because of the lost connection.
        let was_down = |state: &ProcessState| state.killed || state.exit_status.is_some();
        let was_up = cluster.nodes.get(&id).is_some_and(|node| !node.state(was_down));
        was_up && cluster.members.roster(|roster| roster.has_member(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::Network;
    use crate::platform::{ChildProcess, Endpoint, Hosts, Placement};
    use crate::tests::{Bench, Sleeper};
    use std::io;
    use std::net::SocketAddr;
    use std::process::Command;
    use std::sync::atomic::{AtomicU32, Ordering};

    /// Hosts that are disconnected. After the first reconnect, the connection is lost again at once.
    struct FlappingHosts {
        hosts: Arc<dyn Hosts>,
        reconnects: AtomicU32,
        /// How often they will still report to be busy.
        busy: AtomicU32,
    }

    impl Hosts for FlappingHosts {
        fn placement(&self, node: NodeId) -> Placement {
            self.hosts.placement(node)
        }

        fn is_connected(&self, _: NodeId) -> bool {
            self.reconnects.load(Ordering::SeqCst) > 1
        }

        fn reconnect(&self, _: NodeId) -> Result<(), HarnessError> {
            self.reconnects.fetch_add(1, Ordering::SeqCst);
            Ok(())
        }

        fn is_busy(&self, _: NodeId) -> bool {
            let is_busy = self.busy.load(Ordering::SeqCst) > 0;
            self.busy.fetch_sub(u32::from(is_busy), Ordering::SeqCst);
            is_busy
        }

        fn spawn(&self, node: NodeId, command: Command) -> io::Result<Box<dyn ChildProcess>> {
            if self.is_connected(node) {
                self.hosts.spawn(node, command)
            } else {
                Err(io::Error::other("the host is disconnected"))
            }
        }

        fn set_peer_address(&self, node: NodeId, peers: Option<SocketAddr>) {
            self.hosts.set_peer_address(node, peers);
        }

        fn open_endpoint(&self, clients: SocketAddr) -> io::Result<Endpoint> {
            self.hosts.open_endpoint(clients)
        }

        fn network(&self) -> &dyn Network {
            self.hosts.network()
        }
    }

    /// Creates a cluster of one node that sleeps for this number of seconds, and returns it with its hosts.
    fn flapping(seconds: u32) -> (Bench, Arc<FlappingHosts>) {
        let mut wrapped = None;
        let bench = Bench::on_wrapped_hosts(1, Sleeper { seconds, ..Sleeper::default() }, |hosts| {
            let hosts = Arc::new(FlappingHosts { hosts, reconnects: 0.into(), busy: 0.into() });
            wrapped = Some(Arc::clone(&hosts));
            hosts
        });
        (bench, wrapped.unwrap())
    }

    fn restore(bench: &Bench) {
        let lost_hosts = LostHosts::new(Arc::clone(&bench.injector));
        bench.runtime.block_on(lost_hosts.restore(NodeId(1))).unwrap();
    }

    #[test]
    fn a_node_is_restarted_even_if_its_connection_is_lost_twice() {
        let (bench, _) = flapping(60);
        restore(&bench);
        assert!(bench.node.kill().unwrap().is_some(), "it runs");
    }

    #[test]
    fn a_node_that_exited_before_its_connection_was_lost_stays_down() {
        let (bench, hosts) = flapping(0);
        hosts.reconnects.store(2, Ordering::SeqCst);
        bench.start_node();
        bench.wait_for_exit(&bench.node);
        hosts.reconnects.store(0, Ordering::SeqCst);
        restore(&bench);
        bench.wait_for_exit(&bench.node);
        assert_eq!(bench.events.try_iter().count(), 1, "it was started once");
    }

    #[test]
    fn a_node_may_exit_late_while_its_host_is_busy() {
        let (bench, hosts) = flapping(60);
        let limit = Duration::from_millis(10);
        hosts.reconnects.store(2, Ordering::SeqCst);
        bench.start_node();
        hosts.busy.store(5, Ordering::SeqCst);
        let begin = Instant::now();
        assert!(bench.runtime.block_on(bench.node.wait_until_down(limit)).is_err(), "it was not killed");
        assert!(hosts.busy.load(Ordering::SeqCst) == 0 && begin.elapsed() >= 4 * limit);
    }
}
