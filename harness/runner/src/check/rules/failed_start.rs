//! Finds nodes that were ready, but have exited before the first operation or fault. That is a failed start
//! and no anomaly.

use cluster::{Cluster, HarnessError};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};
use systems::Definition;

/// How long the supervisor of a node may take to exit after one of its processes.
const EXIT_DELAY: Duration = Duration::from_millis(400);
/// How long a service of a Compose file or a pod may be down while its restart policy starts it again.
const RESTART: Duration = Duration::from_secs(30);
/// The number of log lines that the error shows.
const LINES: usize = 8;
/// The number of bytes that are read from the end of the log to find these lines.
const TAIL: u64 = 2_000;

/// If the definition has `init` steps, waits long enough that a node is seen as down if one of its processes
/// has exited during them.
pub fn await_exits(definition: &Definition) {
    if !definition.application().init.is_empty() {
        sleep(EXIT_DELAY);
    }
}

/// Checks that all nodes of the run in this directory still run.
///
/// # Errors
/// If one does not, with the end of its log.
pub fn check(definition: &Definition, cluster: &dyn Cluster, run: &Path) -> Result<(), HarnessError> {
    // Maelstrom nodes have no moment at which they are ready.
    if definition.speaks_maelstrom() {
        return Ok(());
    }

    let application = definition.application();
    let begin = Instant::now();
    let is_restarted = application.compose.is_some() || cluster.facts().orchestration.is_some();
    let node = loop {
        let serving = cluster.view().serving;
        match cluster.nodes().into_iter().find(|node| !serving.contains(node)) {
            None => return Ok(()),
            Some(_) if is_restarted && begin.elapsed() < RESTART => sleep(EXIT_DELAY),
            Some(node) => break node,
        }
    };

    let log = run.join(format!("nodes/n{}/node.log", node.0));
    let log = linux::log_file::tail(&log, TAIL).unwrap_or_default();
    let log = String::from_utf8_lossy(&log);
    let lines: Vec<&str> = log.lines().filter(|line| !line.trim().is_empty()).collect();
    let tail = lines[lines.len().saturating_sub(LINES)..].join("\n  ");
    let why = "it exited after it was ready, before the first operation or fault";
    Err(HarnessError::new(format!("start node {}", application.roles.name(node)), why).advise(format!(
        "If it needs what `init` or another node prepares, let it wait for that. Its log ends:\n  {tail}"
    )))
}
