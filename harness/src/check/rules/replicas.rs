//! Compares replicas: after the repairs, each member must be ready, and a command must print the same for all
//! of them.
//!
//! Clients seldom read each element through each node, so a replica that has lost or invented data can go
//! unnoticed until it leads.

use super::{finding, look, undecided};
use crate::spec::rules::{Check, Method};
use checkers::{Report, fault_spans};
use cluster::{Cluster, HarnessError};
use history::{History, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread::sleep;
use std::time::{Duration, Instant};
use systems::command;
use systems::internal::Description;

/// The first pause before the replicas are read again. Each further one is twice as long, because a reading
/// may be expensive.
const PAUSE: Duration = Duration::from_millis(500);
/// How long the command is repeated before the first operation, if it fails.
const TRIAL: Duration = Duration::from_secs(10);
/// How many lines of a difference are shown, and how many characters of each.
const MAX_LINES: usize = 5;
const MAX_CHARACTERS: usize = 200;

/// One such check of a run.
pub struct ReplicaCheck {
    check: Check,
    definition: Description,
    directory: PathBuf,
}

/// What the members show at one time.
#[derive(Default)]
struct Reading {
    /// The nodes by their outputs.
    states: BTreeMap<String, Vec<NodeId>>,
    /// The nodes that are not ready.
    absent: Vec<NodeId>,
    /// Why the command has failed for a node.
    error: Option<String>,
}

impl ReplicaCheck {
    /// Tries a check on the nodes of the run in this directory.
    ///
    /// # Errors
    /// If its command fails, or the nodes differ although nothing has happened yet.
    pub fn start(
        check: &Check,
        (definition, directory): (&Description, &Path),
        cluster: &dyn Cluster,
        stop: &AtomicBool,
    ) -> Result<ReplicaCheck, HarnessError> {
        let started = ReplicaCheck {
            check: check.clone(),
            definition: definition.clone(),
            directory: directory.to_owned(),
        };
        let reading = started.await_agreement(cluster, &BTreeSet::new(), TRIAL.min(check.within), stop);

        let differs = || {
            Some(format!("the nodes differ before any fault. {}", differences(&reading.states).first()?.1))
        };
        match reading.error.clone().or_else(differs) {
            Some(why) => Err(HarnessError::new(format!("use the check {:?} in {}", check.name, check.place), why)
                .advise("Its command must exit with 0, and print only what all replicas share (docs/reference/checks.md).")),
            None => Ok(started),
        }
    }

    /// Compares the replicas, and returns the report. `obstacle` is why not all faults were repaired.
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
        let damage =
            fault_spans(history).into_iter().filter(|it| !it.is_skipped() && it.fault.as_damage().is_some());
        let damaged: BTreeSet<_> = damage.flat_map(|it| it.fault.victims()).collect();
        let Reading { states, absent, error } = self.await_agreement(cluster, &damaged, check.within, stop);

        let seconds = check.within.as_secs();
        let mut found = differences(&states);
        found.extend(absent.iter().map(|node| (*node, format!("{node} is not ready again."))));
        if stop.load(Ordering::Relaxed) {
            return undecided(check, "the run was interrupted");
        }
        if found.is_empty() {
            let count = states.values().flatten().count();
            let left_out: String =
                damaged.iter().map(|it| format!("; not compared: the damaged {it}")).collect();
            let agree = || {
                Report::valid(
                    &check.name,
                    format!("nodes with the same state after the repairs: {count}{left_out}"),
                )
            };
            let error =
                error.or_else(|| (count == 0).then(|| "the files of every node were damaged".to_owned()));
            return error.map_or_else(agree, |why| undecided(check, &why));
        }

        let faults: Vec<_> = fault_spans(history)
            .into_iter()
            .filter(|fault| !fault.is_skipped())
            .map(|fault| fault.requested_at)
            .collect();
        let anomaly = |(_, story): &(NodeId, String)| {
            finding::anomaly(
                &check.name,
                format!("{seconds} s after the final reads, {story}"),
                faults.clone(),
            )
        };
        let names = found.iter().map(|(node, _)| node.to_string()).collect::<Vec<_>>().join(", ");
        Report::invalid(
            &check.name,
            format!("not like the others: {names}"),
            found.iter().map(anomaly).collect(),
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
            if is_last || reading.states.len() <= 1 && reading.absent.is_empty() && reading.error.is_none() {
                return reading;
            }
            sleep(pause.min(limit.saturating_sub(begin.elapsed())));
            pause = (2 * pause).min(16 * PAUSE);
        }
    }

    fn read(&self, cluster: &dyn Cluster, excused: &BTreeSet<NodeId>) -> Reading {
        let is_in_role = |node: &NodeId| !matches!(&self.check.method, Method::Replicas(Some(role)) if !role.contains(node));
        let all = self.definition.cluster_variables(&cluster.addresses(), &self.directory);
        let mut reading = Reading::default();

        for node in cluster.nodes().into_iter().filter(|node| is_in_role(node) && !excused.contains(node)) {
            let Some(variables) = all.iter().find(|variables| variables.node.id == node.0) else {
                reading.absent.push(node);
                continue;
            };

            let command = look::prepare(&self.check, &variables.clone().in_run(&self.directory), None);
            let timeout = self.check.timeout;
            let (report, result) = mpsc::channel();
            cluster.spawn_beside_clients(Box::new(move || {
                let _unwanted =
                    report.send(command.and_then(|command| command::run(command, timeout, None)?.success()));
            }));
            match result.recv().unwrap_or_else(|_| Err("the cluster has stopped".to_owned())) {
                Ok(output) => reading.states.entry(output).or_default().push(node),
                Err(why) => reading.error = Some(format!("for {node}: {why}")),
            }
        }
        reading
    }
}

/// Describes how each node differs from those with the most common output.
fn differences(states: &BTreeMap<String, Vec<NodeId>>) -> Vec<(NodeId, String)> {
    let Some((usual, majority)) = states.iter().max_by_key(|(_, nodes)| nodes.len()) else {
        return Vec::new();
    };
    let others = majority.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");

    let only_in = |one: &str, other: &str, verb: &str| {
        let known: BTreeSet<_> = other.lines().collect();
        let lines: Vec<_> = one.lines().filter(|line| !known.contains(line)).collect();
        let shown = lines
            .iter()
            .take(MAX_LINES)
            .map(|line| format!("\n  {}", String::from_iter(line.chars().take(MAX_CHARACTERS))));
        if !lines.is_empty() {
            Some(format!("\nLines that it {verb} ({}):{}", lines.len(), String::from_iter(shown)))
        } else {
            None
        }
    };
    let story = |node: &NodeId, output: &str| {
        let parts: String = [only_in(usual, output, "lacks"), only_in(output, usual, "has instead")]
            .into_iter()
            .flatten()
            .collect();
        let parts =
            if parts.is_empty() { " It has the same lines, in another order or number." } else { &parts };
        (*node, format!("{node} differs from {others}.{parts}"))
    };

    let unusual = states.iter().filter(|(output, _)| *output != usual);
    unusual.flat_map(|(output, nodes)| nodes.iter().map(|node| story(node, output))).collect()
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
