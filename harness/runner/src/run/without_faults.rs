//! Runs a workload outside a test, to try a definition.

use super::engine::{Clients, EndReason, Engine, Journal, Part, RunConfig, State};
use super::parts::early_end::EndWithWorkload;
use cluster::{Cluster, HarnessError};
use history::{History, Rng};
use nemesis::Plan;
use std::sync::atomic::AtomicBool;
use workloads::Workload;

/// Runs the workload for an API on a cluster that has started, and returns the history.
///
/// # Errors
/// If the harness fails.
pub fn run_without_faults(
    cluster: &mut dyn Cluster,
    workload: &mut Workload,
    config: RunConfig,
) -> Result<History, HarnessError> {
    let rng = Rng::new(1);
    let mut history = History::new();
    let never_stop = AtomicBool::new(false);
    let clients = Clients::new(config.concurrency, cluster.client_nodes(), &rng);
    let state = State::new(cluster, config, clients, Journal::new(&mut history), &never_stop);

    let parts: Vec<Box<dyn Part>> = vec![Box::new(EndWithWorkload::default())];
    let engine = Engine { state, workload, rng, recovery: None, parts };
    match engine.run(Plan::default(), Vec::new()) {
        EndReason::Failed(error) => Err(error),
        _ => Ok(history),
    }
}
