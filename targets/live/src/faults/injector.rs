//! The state of the faults in a running cluster.

use super::clocks::ClockFaults;
use super::crash_points::CrashPoints;
use super::data_corruption::DataCorruption;
use super::disks::LossyDisks;
use super::lasting::LastingFaults;
use super::own::OwnFaults;
use super::pods::Turns;
use super::resource_limits::ResourceLimits;
use crate::cluster_state::ClusterState;
use cluster::HarnessError;
use history::{Link, Rng};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use tokio::task::spawn_blocking;

/// A cluster with the faults that are in force in it: what a repair must undo, and what a restarted node gets
/// again.
pub struct Injector {
    /// The nodes and hosts that the faults affect.
    pub cluster: Arc<ClusterState>,
    /// Changes the nodes' clocks, and records these faults.
    pub clock_faults: ClockFaults,
    /// The nodes' lossy disks, which lose unsynced data on a power cut, if the cluster was started with them.
    pub lossy_disks: LossyDisks,
    /// Corrupts and restores the nodes' data files.
    pub data_corruption: DataCorruption,
    /// Limits the nodes' resources.
    pub resource_limits: ResourceLimits,
    /// The links of clients that are cut.
    pub client_links: Mutex<BTreeSet<Link>>,
    /// The delays between zones, from the moment at which the nodes are in their zones.
    pub zone_delays: std::sync::OnceLock<crate::zones::Delays>,
    /// The faults of requests, connections and names that are in force.
    pub lasting: LastingFaults,
    /// The number of faults and repairs that were requested and are not in force yet.
    pub pending: AtomicUsize,
    /// The system calls for which faults wait.
    pub crash_points: CrashPoints,
    /// The faults of the user that are not repaired yet.
    pub own_faults: Mutex<OwnFaults>,
    /// The order of the faults of pods.
    pub pod_turns: Turns,
    /// Held from SIGSTOP or SIGCONT until the kernel shows its effect, so that the opposite signal cannot
    /// undo it before.
    pub pausing: Arc<tokio::sync::Mutex<()>>,
    /// How long a node may take to exit after SIGTERM, if that is not the usual time.
    pub stop_time: Option<std::time::Duration>,
}

impl Injector {
    /// Creates the state of a cluster without faults. Their random seeds come from `rng`.
    pub fn new(cluster: Arc<ClusterState>, rng: &Rng) -> Injector {
        let control = Arc::clone(&cluster.control);
        Injector {
            cluster,
            clock_faults: ClockFaults::new(Arc::clone(&control)),
            lossy_disks: LossyDisks::new(Arc::clone(&control), rng.split("disks")),
            data_corruption: DataCorruption::new(Arc::clone(&control), rng.split("damages")),
            resource_limits: ResourceLimits::new(control),
            client_links: Mutex::default(),
            zone_delays: std::sync::OnceLock::new(),
            lasting: LastingFaults::default(),
            pending: AtomicUsize::new(0),
            crash_points: CrashPoints::default(),
            own_faults: Mutex::default(),
            stop_time: None,
            pod_turns: Turns::default(),
            pausing: Arc::default(),
        }
    }

    /// Runs `action` outside of the asynchronous runtime's threads.
    ///
    /// # Errors
    /// Those of `action`, or if it panics.
    pub async fn run_blocking<T: Send + 'static>(
        self: &Arc<Self>,
        action: impl FnOnce(&Injector) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let injector = Arc::clone(self);
        let done = spawn_blocking(move || action(&injector)).await;
        done.unwrap_or_else(|panic| Err(format!("{panic}; please report this bug")))
    }

    /// Gives every node a lossy disk, which loses unsynced data on a power cut.
    ///
    /// # Errors
    /// If one cannot be mounted. Those that were are unmounted when the state is dropped.
    pub fn mount_disks(&self) -> Result<(), HarnessError> {
        for node in self.cluster.nodes.values() {
            self.lossy_disks.mount(node.id(), node.data_dir())?;
        }
        Ok(())
    }
}
