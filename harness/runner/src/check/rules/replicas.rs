//! Compares replicas: after the repairs, each member must be ready, and a command must print the same for all
//! of them.
//!
//! Clients seldom read each element through each node, so a replica that has lost or invented data can go
//! unnoticed until it leads.
//!
//! The check runs twice. Before the first operation, a trial confirms that the command works and that the
//! nodes agree. After the final reads, the command is repeated with exponential backoff until the replicas
//! agree or the time is up. Nodes whose files were damaged by a fault are not compared.

use super::{finding, look, undecided};
use crate::spec::rules::{Check, Method};
use checkers::{Report, fault_spans};
use cluster::{Cluster, HarnessError};
use history::wording::joined;
use history::{History, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread::sleep;
use std::time::{Duration, Instant};
use systems::{Definition, command};

/// The first pause before the replicas are read again. Each further one is twice as long, because a reading
/// may be expensive.
const PAUSE: Duration = Duration::from_millis(500);
/// The longest pause, as a multiple of the first one.
const MAX_PAUSE_FACTOR: u32 = 16;
/// How long the command is repeated before the first operation, if it fails.
const TRIAL: Duration = Duration::from_secs(10);
/// How many lines of a difference are shown.
const MAX_LINES: usize = 5;
/// How many characters of each line are shown.
const MAX_CHARACTERS: usize = 200;

/// A check that compares the replicas of a run.
pub struct ReplicaCheck {
    check: Check,
    definition: Definition,
    directory: PathBuf,
}

/// The result of running the command once for each replica.
#[derive(Default)]
struct Reading {
    /// Each distinct output of the command, with the nodes for which it was printed.
    states: BTreeMap<String, Vec<NodeId>>,
    /// The nodes that are not ready.
    absent: Vec<NodeId>,
    /// Why the command has failed for a node.
    error: Option<String>,
}

impl Reading {
    fn is_agreement(&self) -> bool {
        self.states.len() <= 1 && self.absent.is_empty() && self.error.is_none()
    }
}

impl ReplicaCheck {
    /// Tries a check on the nodes of the run in this directory.
    ///
    /// # Errors
    /// If its command fails, or the nodes differ although nothing has happened yet.
    pub fn start(
        check: &Check,
        definition: &Definition,
        directory: &Path,
        cluster: &dyn Cluster,
        stop: &AtomicBool,
    ) -> Result<ReplicaCheck, HarnessError> {
        let started = ReplicaCheck {
            check: check.clone(),
            definition: definition.clone(),
            directory: directory.to_owned(),
        };
        let reading = started.await_agreement(cluster, &BTreeSet::new(), TRIAL.min(check.within), stop);

        let why = match (reading.error, differences(&reading.states).first()) {
            (Some(why), _) => why,
            (None, Some((_, difference))) => format!("the nodes differ before any fault. {difference}"),
            (None, None) => return Ok(started),
        };
        let doing = format!("use the check {:?} in {}", check.name, check.place);
        let advice = "Its command must exit with 0, and print only what all replicas share (docs/reference/checks.md).";
        Err(HarnessError::new(doing, why).advise(advice))
    }

    /// Compares the replicas, and returns the report. If some faults were not repaired, `obstacle` says why,
    /// and the verdict is unknown.
    pub fn finish(
        &self,
        history: &History,
        obstacle: Option<&str>,
        cluster: &dyn Cluster,
        stop: &AtomicBool,
    ) -> Report {
        let check = &self.check;
        if let Some(why) = obstacle {
            return undecided(check, why);
        }

        // A node may refuse to work with damaged files.
        let mut damaged = BTreeSet::new();
        for span in fault_spans(history) {
            if !span.is_skipped() && span.fault.kind() == history::FaultKind::Damage {
                damaged.extend(span.fault.victims());
            }
        }

        let reading = self.await_agreement(cluster, &damaged, check.within, stop);
        if stop.load(Ordering::Relaxed) {
            return undecided(check, "the run was interrupted");
        }

        let mut found = differences(&reading.states);
        found.extend(reading.absent.iter().map(|node| (*node, format!("{node} is not ready again."))));
        if found.is_empty() {
            return self.report_without_differences(&reading, &damaged);
        }

        let seconds = check.within.as_secs();
        let faults = finding::fault_requests(history);
        let mut names = Vec::new();
        let mut anomalies = Vec::new();
        for (node, difference) in found {
            names.push(node.to_string());
            let story = format!("{seconds} s after the final reads, {difference}");
            anomalies.push(finding::anomaly(&check.name, story, faults.clone()));
        }
        Report::invalid(&check.name, format!("not like the others: {}", names.join(", ")), anomalies)
    }

    fn report_without_differences(&self, reading: &Reading, damaged: &BTreeSet<NodeId>) -> Report {
        if let Some(why) = &reading.error {
            return undecided(&self.check, why);
        }
        let count = reading.states.values().flatten().count();
        if count == 0 {
            return undecided(&self.check, "the files of every node were damaged");
        }

        let left_out: String =
            damaged.iter().map(|node| format!("; not compared: the damaged {node}")).collect();
        Report::valid(
            &self.check.name,
            format!("nodes with the same state after the repairs: {count}{left_out}"),
        )
    }

    /// Reads the replicas until they agree, but for no longer than `limit`. The `excused` nodes are left out.
    fn await_agreement(
        &self,
        cluster: &dyn Cluster,
        excused: &BTreeSet<NodeId>,
        limit: Duration,
        stop: &AtomicBool,
    ) -> Reading {
        let begin = Instant::now();
        let mut pause = PAUSE;
        loop {
            let is_last = begin.elapsed() >= limit || stop.load(Ordering::Relaxed);
            let reading = self.read(cluster, excused);
            if is_last || reading.is_agreement() {
                return reading;
            }
            sleep(pause.min(limit.saturating_sub(begin.elapsed())));
            pause = (2 * pause).min(MAX_PAUSE_FACTOR * PAUSE);
        }
    }

    /// Returns whether a node has the role whose replicas are compared. Without a role, all nodes are
    /// compared.
    fn is_replica(&self, node: NodeId) -> bool {
        match &self.check.method {
            Method::Replicas(Some(role)) => role.contains(&node),
            _ => true,
        }
    }

    /// Runs the command once for each replica.
    fn read(&self, cluster: &dyn Cluster, excused: &BTreeSet<NodeId>) -> Reading {
        let all = self.definition.cluster_variables(&cluster.addresses(), &self.directory);
        let mut reading = Reading::default();

        for node in
            cluster.nodes().into_iter().filter(|node| self.is_replica(*node) && !excused.contains(node))
        {
            let Some(variables) = all.iter().find(|variables| variables.node.id == node.0) else {
                reading.absent.push(node);
                continue;
            };

            let command = look::prepare(&self.check, &variables.clone().in_run(&self.directory), None);
            let timeout = self.check.timeout;
            let (report, result) = mpsc::channel();
            cluster.spawn_beside_clients(Box::new(move || {
                let output = command.and_then(|command| command::run(command, timeout, None)?.success());
                let _unwanted = report.send(output);
            }));
            match result.recv().unwrap_or_else(|_| Err("the cluster has stopped".to_owned())) {
                Ok(output) => reading.states.entry(output).or_default().push(node),
                Err(why) => reading.error = Some(format!("for {node}: {why}")),
            }
        }
        reading
    }
}

/// Describes how each node differs from the nodes with the most common output.
fn differences(states: &BTreeMap<String, Vec<NodeId>>) -> Vec<(NodeId, String)> {
    let Some((usual, majority)) = states.iter().max_by_key(|(_, nodes)| nodes.len()) else {
        return Vec::new();
    };
    let others = joined(majority.iter(), ", ");

    let mut found = Vec::new();
    for (output, nodes) in states {
        if output == usual {
            continue;
        }
        let mut details =
            lines_only_in(usual, output, "lacks") + &lines_only_in(output, usual, "has instead");
        if details.is_empty() {
            details = " It has the same lines, in another order or number.".to_owned();
        }
        for node in nodes {
            found.push((*node, format!("{node} differs from {others}.{details}")));
        }
    }
    found
}

/// Lists the lines of `output` that `other` lacks, under a heading with this verb. The text is empty if there
/// are none.
fn lines_only_in(output: &str, other: &str, verb: &str) -> String {
    let known: BTreeSet<_> = other.lines().collect();
    let lines: Vec<_> = output.lines().filter(|line| !known.contains(line)).collect();
    if lines.is_empty() {
        return String::new();
    }

    let mut text = format!("\nLines that it {verb} ({}):", lines.len());
    for line in lines.iter().take(MAX_LINES) {
        text.push_str("\n  ");
        text.extend(line.chars().take(MAX_CHARACTERS));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_described_by_how_it_differs_from_the_majority() {
        let of = |states: &[(&str, &[u16])]| {
            differences(
                &states
                    .iter()
                    .map(|(output, nodes)| (output.to_string(), nodes.iter().copied().map(NodeId).collect()))
                    .collect(),
            )
        };
        assert_eq!(of(&[("a\nb", &[1, 2, 3])]), []);

        let story =
            "n2 differs from n1, n3.\nLines that it lacks (1):\n  b\nLines that it has instead (1):\n  c";
        assert_eq!(of(&[("a\nb", &[1, 3]), ("a\nc", &[2])]), [(NodeId(2), story.to_owned())]);
        assert!(of(&[("a\nb", &[1, 3]), ("b\na", &[2])])[0].1.contains("another order"));
    }
}
