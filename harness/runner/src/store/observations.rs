//! Records what is observed of a cluster besides its clients: clocks, leaders and messages between nodes.
//!
//! None of it is part of the history: no checker uses it, and it does not affect the digest.

use crate::store::clocks::ClockWriter;
use crate::store::evidence::EvidenceWriter;
use crate::store::files;
use crate::store::node_logs::sizes::SizeWriter;
use cluster::{Cluster, HarnessError, ResourceUsage, SentMessage};
use history::{MessageKind, NodeId, Time};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The name of the file with the observations, in the run directory.
pub const FILE: &str = "observations.json";

/// The pause between two clock readings.
const CLOCK_INTERVAL: Duration = Duration::from_millis(100);
/// The same for simulated servers, which report their clocks no more often.
const SIMULATED_CLOCK_INTERVAL: Duration = Duration::from_millis(500);

/// What was observed of a cluster besides its clients, as in `observations.json`: leaders, terms and
/// messages. The report page shows it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Observations {
    /// When the clock of the history was at zero, in nanoseconds since 1970; `None` for simulated protocols.
    pub epoch_ns: Option<i64>,
    /// The nodes that reported that they are the leader: none, one or several. Each entry is a change, with
    /// its time.
    pub leaders: Vec<(Time, Vec<NodeId>)>,
    /// Each change of the term, epoch or view that a node reported: its time, the node and the new value.
    #[serde(default)]
    pub terms: Vec<(Time, NodeId, u64)>,
    /// The same for the applied index, or else the commit index, at most every 100 ms.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub indexes: Vec<(Time, NodeId, u64)>,
    /// Messages between nodes, in the order in which they were sent, as far as they were observed.
    pub messages: Vec<Message>,
    /// The size of the messages between nodes in the main phase, in bytes; `None` if it was not measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_sent: Option<u64>,
    /// How often nodes synced a file to disk in the main phase; `None` if it was not counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub syncs: Option<u64>,
}

/// A message between nodes: when it was sent, when it was received (`None` if it was lost or held back), its
/// sender, its receiver and its kind.
pub type Message = (Time, Option<Time>, NodeId, NodeId, MessageKind);

/// Records the leaders, terms and clocks of a cluster during a run.
pub struct Observer {
    /// `None` if only leaders are recorded.
    clocks: Option<ClockWriter>,
    clocks_read_at: Time,
    /// `None` if only leaders are recorded.
    pub evidence: Option<EvidenceWriter>,
    /// `None` if the nodes have no logs.
    log_sizes: Option<SizeWriter>,
    leaders: Vec<(Time, Vec<NodeId>)>,
    terms: Vec<(Time, NodeId, u64)>,
    last_terms: BTreeMap<NodeId, u64>,
    indexes: Vec<(Time, NodeId, u64)>,
    last_indexes: BTreeMap<NodeId, u64>,
    /// Whether the cluster runs in real time, not in simulated time.
    real: bool,
    epoch_ns: Option<i64>,
    /// The resource usage of the nodes: one sample from the start of the main phase, and one from its end.
    usage: Vec<ResourceUsage>,
}

impl Observer {
    /// Creates an observer for the run in the directory `run`. `real` is false for simulated clusters, whose
    /// time has no relation to the time of day: then [`Observations::epoch_ns`] is `None`.
    pub fn of(run: &Path, real: bool) -> Observer {
        let log_sizes = if real { Some(SizeWriter::of(run)) } else { None };
        let clocks = Some(ClockWriter::of(run));
        let evidence = Some(EvidenceWriter::of(run));
        Observer { clocks, evidence, log_sizes, real, ..Observer::of_leaders() }
    }

    /// Creates an observer that records only the leaders of a simulated cluster, and writes no file.
    pub fn of_leaders() -> Observer {
        Observer {
            clocks: None,
            clocks_read_at: Time::ZERO,
            evidence: None,
            log_sizes: None,
            leaders: Vec::new(),
            terms: Vec::new(),
            last_terms: BTreeMap::new(),
            indexes: Vec::new(),
            last_indexes: BTreeMap::new(),
            real: false,
            epoch_ns: None,
            usage: Vec::new(),
        }
    }

    /// Records what the nodes have used so far. Call this at the begin and at the end of the main phase.
    pub fn record_usage(&mut self, cluster: &dyn Cluster) {
        self.usage.push(cluster.resource_usage());
    }

    /// Records the changes of leaders and terms since the last call, and the nodes' clocks at most every 100
    /// ms.
    ///
    /// # Errors
    /// If the clock readings cannot be written.
    pub fn record(&mut self, cluster: &dyn Cluster) -> Result<(), HarnessError> {
        let now = cluster.now();
        let leaders = cluster.primaries();
        if self.real && self.epoch_ns.is_none() {
            let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            self.epoch_ns = i64::try_from(since_1970.as_nanos()).ok().map(|wall| wall - now.0 as i64);
        }
        if self.leaders.last().is_none_or(|(_, last)| *last != leaders) {
            self.leaders.push((now, leaders));
        }
        let Some(clocks) = &mut self.clocks else { return Ok(()) };
        let readings = cluster.readings();
        for (node, numbers) in &readings.numbers {
            if let Some(term) = numbers.term
                && self.last_terms.insert(*node, term) != Some(term)
            {
                self.terms.push((now, *node, term));
            }
        }
        let interval =
            if linux::virtual_time::is_inside() { SIMULATED_CLOCK_INTERVAL } else { CLOCK_INTERVAL };
        if now >= self.clocks_read_at + interval {
            for (node, numbers) in &readings.numbers {
                if let Some(index) = numbers.progress()
                    && self.last_indexes.insert(*node, index) != Some(index)
                {
                    self.indexes.push((now, *node, index));
                }
            }
            self.clocks_read_at = now;
            clocks.record(&readings.clocks)?;
            if let Some(sizes) = &mut self.log_sizes {
                sizes.record(now, &cluster.nodes());
            }
        }
        Ok(())
    }

    /// Ends the recording, and returns the observations of the whole run together with these messages between
    /// nodes.
    pub fn finish(self, messages: Vec<SentMessage>) -> Observations {
        let messages = messages
            .into_iter()
            .map(|SentMessage { sent, arrives, from, to, kind }| (sent, arrives, from, to, kind))
            .collect();
        Observations {
            epoch_ns: self.epoch_ns,
            bytes_sent: self.used_in_main_phase(|usage| usage.bytes_sent),
            syncs: self.used_in_main_phase(|usage| usage.syncs),
            leaders: self.leaders,
            terms: self.terms,
            indexes: self.indexes,
            messages,
        }
    }

    /// Returns by how much a counter has grown in the main phase.
    fn used_in_main_phase(&self, counter: fn(&ResourceUsage) -> Option<u64>) -> Option<u64> {
        let [begin, end] = &self.usage[..] else { return None };
        // The byte counter is `None` until the first byte is sent. A protocol without a leader may have sent
        // nothing before the main phase.
        counter(end)?.checked_sub(counter(begin).unwrap_or(0))
    }
}

impl Observations {
    /// Returns the number of messages that nodes sent to each other in a period, as far as they were
    /// observed.
    pub fn messages_sent(&self, period: &Range<Time>) -> usize {
        self.messages.iter().filter(|(sent, ..)| period.contains(sent)).count()
    }

    /// Reads `observations.json` in the directory `run`. The result is empty if the file is missing or
    /// damaged, since it only illustrates the history.
    pub fn read(run: &Path) -> Observations {
        files::optional_json(run, FILE).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_when_they_are_sent() {
        let message = |sent| {
            let kind: MessageKind = "append".parse().unwrap();
            (Time::from_secs(sent), Some(Time::from_secs(sent + 2)), NodeId(1), NodeId(2), kind)
        };
        let messages = [1, 4, 5, 9].map(message).to_vec();
        let observations = Observations { messages, ..Observations::default() };
        assert_eq!(observations.messages_sent(&(Time::from_secs(4)..Time::from_secs(9))), 2);
    }
}
