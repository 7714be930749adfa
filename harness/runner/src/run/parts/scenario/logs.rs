//! Looks for the texts in the logs of nodes for which a scenario waits.

use super::Poll;
use crate::run::engine::State;
use crate::spec::scenario::{Scenario, Step, Subject, Wait};
use crate::store::files;
use history::{NodeId, Time};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

const READ_INTERVAL: Duration = Duration::from_millis(10);
/// The most bytes that are read from a log at a time.
const CHUNK: u64 = 1 << 20;

pub struct Logs {
    /// The run directory; `None` if the scenario waits for no log.
    run: Option<PathBuf>,
    /// Where the search goes on in the log of each node.
    offsets: BTreeMap<NodeId, u64>,
    /// The step at whose beginning the offsets were set.
    skipped_at: Option<usize>,
}

impl Logs {
    pub fn new(scenario: &Scenario, run: Option<&Path>) -> Logs {
        let is_needed = scenario.lines.iter().any(|line| {
            matches!(
                line.step,
                Step::Wait(Wait::Log { .. }) | Step::Condition { subject: Subject::Log(_), .. }
            )
        });
        let run = if is_needed { run.map(Path::to_owned) } else { None };
        Logs { run, offsets: BTreeMap::new(), skipped_at: None }
    }

    fn open(&self, node: NodeId) -> Option<File> {
        files::optional(files::open(self.run.as_ref()?, format!("nodes/n{}/node.log", node.0)))
    }

    /// Returns the whole log of a node.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn whole(&self, node: NodeId) -> Result<String, String> {
        // A node that was never started has none.
        let Some(log) = self.open(node) else { return Ok(String::new()) };
        let bytes = files::read_all(&log).map_err(|why| format!("cannot read the log of {node}: {why}"))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Leaves out what the nodes have logged before the first call or fault of the step with this index.
    pub fn begin_step(&mut self, step: usize, state: &State<'_>) {
        if self.skipped_at.replace(step) != Some(step) {
            self.skip_to_end(state);
        }
    }

    /// Leaves out what the nodes have logged so far.
    pub fn skip_to_end(&mut self, state: &State<'_>) {
        if self.run.is_none() {
            return;
        }
        for node in state.cluster.nodes() {
            if let Some(metadata) = self.open(node).and_then(|log| log.metadata().ok()) {
                self.offsets.insert(node, metadata.len());
            }
        }
    }

    pub fn poll(&mut self, nodes: &[NodeId], text: &str, now: Time) -> Poll {
        if nodes.iter().any(|node| self.search(*node, text) == Some(true)) {
            return Poll::Done;
        }
        Poll::Waiting(now + READ_INTERVAL, "no log had this text")
    }

    /// Reads on in the log of a node, up to the end of the text if that is there. Returns whether it is;
    /// `None` if the log cannot be read.
    fn search(&mut self, node: NodeId, text: &str) -> Option<bool> {
        let mut log = self.open(node)?;
        let offset = self.offsets.entry(node).or_default();
        // A log that grows too large is shortened.
        if log.metadata().ok()?.len() < *offset {
            *offset = 0;
        }
        log.seek(SeekFrom::Start(*offset)).ok()?;
        let mut bytes = Vec::new();
        log.take(CHUNK).read_to_end(&mut bytes).ok()?;

        let found = bytes.windows(text.len()).position(|window| window == text.as_bytes());
        // The text may have been written only in part.
        let searched = found.map_or(bytes.len().saturating_sub(text.len()), |start| start + text.len());
        *offset += searched as u64;
        Some(found.is_some())
    }
}
