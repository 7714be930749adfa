//! The latencies of a run, in which each zone of clients has its stated share.
//!
//! Only a client without an open call can make the next one. So clients near the leader make more calls than
//! distant ones, and plain quantiles would favour whichever zone has the leader.

use history::ProcessId;

/// Latencies in milliseconds. The item `clients` of `--environment` is a list of zones, whose entries the
/// clients take in turn, and `by_entry` has the latencies of each entry. A process belongs to the client
/// `process % clients`.
#[derive(Clone)]
pub struct Latencies {
    by_entry: Vec<Vec<f64>>,
    clients: u32,
}

impl Latencies {
    pub fn new(entries: usize, clients: u32) -> Latencies {
        Latencies { by_entry: vec![Vec::new(); entries.max(1)], clients: clients.max(1) }
    }

    pub fn add(&mut self, process: ProcessId, latency: f64) {
        let entry = (process.0 % self.clients) as usize % self.by_entry.len();
        self.by_entry[entry].push(latency);
    }

    /// Returns equally many latencies for each entry that has any. Shorter lists have some of theirs
    /// repeated.
    pub fn balanced(self) -> Vec<f64> {
        let longest = self.by_entry.iter().map(Vec::len).max().unwrap_or_default();
        let mut balanced = Vec::new();
        for latencies in self.by_entry.iter().filter(|latencies| !latencies.is_empty()) {
            for place in 0..longest {
                balanced.push(latencies[place * latencies.len() / longest]);
            }
        }
        balanced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_client_counts_as_much_as_each_other_one() {
        let mut latencies = Latencies::new(3, 3);
        // After an unknown outcome, client 1 has gone on as process 4.
        for (process, latency) in [(0, 1.0), (0, 2.0), (0, 3.0), (0, 4.0), (1, 50.0), (4, 60.0)] {
            latencies.add(ProcessId(process), latency);
        }
        assert_eq!(latencies.balanced(), [1.0, 2.0, 3.0, 4.0, 50.0, 50.0, 60.0, 60.0]);
    }
}
