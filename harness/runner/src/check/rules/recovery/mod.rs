//! Finds a system that never works again after its faults are repaired.
//!
//! This runs after the history has ended, so it changes no history. The end of the history and of the logs
//! shows which `Stall`s are possible. In the simulator, where time does not depend on the load, these are
//! then watched until they end or [`PATIENCE`] is over.

mod exits;
pub(super) mod logs;
mod probes;

pub use exits::late_exits;
pub use probes::{FreshValues, is_simple_write};

use super::finding;
use crate::store::node_logs::{self, panics};
use checkers::{Anomaly, Report};
use cluster::Cluster;
use history::wording::joined;
use history::{Event, History, NodeId, Phase};
use linux::virtual_time::{Answer, Request, is_inside};
use logs::{Log, TellingLine};
use probes::{Prober, Service};
use std::fmt::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The name of the report. Only runs that have not recovered have it.
pub const NAME: &str = "the system recovers";
/// How long a system may take, unless its nodes may take longer to start.
pub const PATIENCE: Duration = Duration::from_secs(300);
/// How long writes are tried where waiting cannot prove that they never succeed again.
const SHORT_PATIENCE: Duration = Duration::from_secs(30);
/// The first period for which a system is watched. Each further one is as long as all before it.
const FIRST_PERIOD: Duration = Duration::from_secs(5);

const ENDLESS_RETRIES: &str = "endless retries";
/// What precedes the repeated line of a log in an explanation.
const BEFORE_LINE: &str = " keeps logging:\n    ";
/// The number of nodes whose logs and threads an anomaly shows.
const SHOWN_NODES: usize = 3;

/// One way in which a system does not work.
enum Stall {
    NotReady(NodeId),
    Failing(Service),
    /// The node reports the failures with these patterns again and again.
    Retrying(NodeId, Vec<String>),
}

/// The check of one run, whose faults are all repaired.
pub struct RecoveryCheck<'r> {
    pub history: &'r History,
    pub run: &'r Path,
    /// How long to wait, or why waiting would prove nothing.
    pub patience: Result<Duration, String>,
    /// Whether no later check compares the data with the history.
    pub may_write: bool,
}

impl RecoveryCheck<'_> {
    /// Returns a report if the system does not work.
    pub fn run(&self, cluster: &mut dyn Cluster, stop: &AtomicBool) -> Option<Report> {
        // An exit has its own checker, and explains all that follows.
        if self.history.entries().iter().any(|entry| matches!(entry.event, Event::Died { .. })) {
            return None;
        }
        let mut prober = Prober::new(self.history);
        let stalled = match &self.patience {
            Ok(patience) => self.await_recovery(*patience, &mut prober, cluster, stop),
            Err(why) => self.without_final_reads(why),
        };
        stalled.or_else(|| self.without_writes(&mut prober, cluster, stop))
    }

    /// Returns a report if the system stalls for the time `patience`.
    fn await_recovery(
        &self,
        patience: Duration,
        prober: &mut Prober,
        cluster: &mut dyn Cluster,
        stop: &AtomicBool,
    ) -> Option<Report> {
        let begin = self.history.began(Phase::Final)?;
        let mut stalls = self.suspects(cluster);
        // The final reads count towards the patience. But the logs were not watched during them, so the
        // patience for retries counts from now.
        let watched = cluster.now();
        loop {
            stalls.retain_mut(|stall| match stall {
                Stall::NotReady(node) => !cluster.view().serving.contains(node),
                Stall::Failing(service) => !prober.works(service, cluster),
                Stall::Retrying(_, patterns) => !patterns.is_empty(),
            });
            let waited = cluster.now().since(begin);
            if stalls.is_empty() || stop.load(Ordering::Relaxed) {
                return None;
            }
            let period = cluster.now().since(watched);
            if waited >= patience && (period >= patience || !matches!(stalls[0], Stall::Retrying(..))) {
                // The later stalls mostly follow from the first.
                let anomaly = self.anomaly(&stalls[0], waited);
                let summary = format!("not within {} s after the last repair", waited.as_secs());
                return Some(Report::invalid(NAME, summary, vec![anomaly]));
            }
            self.watch(&mut stalls, period.clamp(FIRST_PERIOD, patience / 4), cluster, stop);
        }
    }

    /// Returns the stalls that are possible, of which most may already be over.
    fn suspects(&self, cluster: &dyn Cluster) -> Vec<Stall> {
        let failing = probes::suspects(self.history, &cluster.client_nodes(), self.may_write);
        let nodes = cluster.nodes();

        let mut stalls: Vec<Stall> = nodes.iter().copied().map(Stall::NotReady).collect();
        stalls.extend(failing.into_iter().map(Stall::Failing));
        for node in nodes {
            stalls.push(Stall::Retrying(node, Log::of(self.run, node).last_retries()));
        }
        stalls
    }

    /// Lets time pass, and keeps only the retries that are logged meanwhile.
    fn watch(&self, stalls: &mut [Stall], period: Duration, cluster: &mut dyn Cluster, stop: &AtomicBool) {
        let retries: Vec<_> = stalls
            .iter_mut()
            .filter_map(|stall| match stall {
                Stall::Retrying(node, patterns) => Some((Log::of(self.run, *node).at_end(), patterns)),
                _ => None,
            })
            .collect();

        let end = cluster.now() + period;
        while cluster.now() < end && !stop.load(Ordering::Relaxed) {
            if cluster.next(end).is_err() {
                break;
            }
        }

        for (log, patterns) in retries {
            let logged = log.patterns();
            patterns.retain(|pattern| logged.contains(pattern));
        }
    }

    fn anomaly(&self, stall: &Stall, waited: Duration) -> Anomaly {
        let mut events = finding::fault_requests(self.history);
        let (name, what, nodes) = match stall {
            Stall::NotReady(node) => {
                ("never ready again".to_owned(), format!("{node} is still not ready"), vec![*node])
            }
            Stall::Retrying(node, _) => {
                (ENDLESS_RETRIES.to_owned(), format!("{node} still retries in vain"), vec![*node])
            }
            Stall::Failing(service) => {
                events.extend(&service.events);
                (format!("{} never succeed again", service.class), service.to_string(), service.nodes.clone())
            }
        };

        let preferred = if let Stall::Retrying(_, patterns) = stall { &patterns[..] } else { &[] };
        let mut story = format!("{} s after all faults were repaired, {what}.", waited.as_secs());
        story += &self.traceback(&nodes).unwrap_or_default();
        let (shown, others) = nodes.split_at(nodes.len().min(SHOWN_NODES));
        for node in shown {
            story += &self.evidence(*node, preferred);
        }
        if !others.is_empty() {
            let _ = write!(
                story,
                "\nNot shown: {}. See the logs in the run directory.",
                joined(others.iter(), ", ")
            );
        }
        finding::anomaly(&name, story, events)
    }

    /// Quotes the traceback of a thread that has ended. The `stalled` nodes come first, but they may only be
    /// waiting for another node.
    fn traceback(&self, stalled: &[NodeId]) -> Option<String> {
        let mut nodes = node_logs::nodes(self.run);
        nodes.sort_by_key(|node| !stalled.contains(node));
        let found = nodes.into_iter().filter_map(|node| panics::of_dead_thread(self.run, node));
        let panic = found.min_by_key(|panic| !panic.has_ended_thread())?;
        Some(format!("\n{} has logged this {}:\n    {}", panic.node, panic.kind, panic.lines.join("\n    ")))
    }

    /// Describes what a node logs, and where its threads wait.
    fn evidence(&self, node: NodeId, preferred: &[String]) -> String {
        let mut text = match Log::of(self.run, node).telling_line(preferred) {
            Some(TellingLine::RepeatedFailure(line)) => format!("\n{node}{BEFORE_LINE}{line}"),
            Some(TellingLine::Last(line)) => format!("\nThe log of {node} ends with:\n    {line}"),
            None => String::new(),
        };
        if is_inside()
            && let Ok(Answer::Waits(threads)) = Request::Waits(node.0).send()
            && !threads.is_empty()
        {
            let _ = write!(text, "\nThe threads of {node} wait here:\n    {}", threads.join("\n    "));
        }
        text
    }

    /// Returns the evidence for a run that is unknown anyway, because none of its final reads has succeeded.
    fn without_final_reads(&self, why: &str) -> Option<Report> {
        let begin = self.history.began(Phase::Final)?;
        let reads: Vec<_> =
            self.history.ops().filter(|op| self.history.entries()[op.invoked].time >= begin).collect();
        if reads.iter().any(|op| op.outcome.is_ok() || op.call.is_own()) {
            return None;
        }
        let last = reads.last()?;

        let evidence = self.evidence(last.node, &[]).replace("\n    ", " ").replace('\n', ". ");
        let summary = format!(
            "the last read through {} ended with \"{}\", but {why}{evidence}",
            last.node, last.outcome
        );
        Some(Report::unknown(NAME, summary))
    }

    /// Reports that the recovery is unknown, if some writes have failed to the end and no node accepts one
    /// soon.
    fn without_writes(
        &self,
        prober: &mut Prober,
        cluster: &mut dyn Cluster,
        stop: &AtomicBool,
    ) -> Option<Report> {
        let clients = cluster.client_nodes();
        let mut failing = Vec::new();
        // With patience, `await_recovery` has just tried these writes.
        if self.patience.is_err() {
            failing = probes::suspects(self.history, &clients, self.may_write);
            failing.retain(|service| service.is_of_writes() && service.nodes == clients);
        }
        if self.may_write
            && let Some(service) = probes::unwritten_key(self.history, &clients)
        {
            failing.push(service);
        }

        let begin = cluster.now();
        for service in &mut failing {
            while !prober.works(service, cluster) && !stop.load(Ordering::Relaxed) {
                let waited = cluster.now().since(begin);
                if waited >= SHORT_PATIENCE {
                    let why = match &self.patience {
                        Ok(_) => "such a write has never succeeded",
                        Err(why) => why,
                    };
                    let summary =
                        format!("{} s after the final reads, {service}, but {why}", waited.as_secs());
                    return Some(Report::unknown(NAME, summary));
                }
                self.watch(&mut [], waited.clamp(SHORT_PATIENCE / 300, SHORT_PATIENCE / 10), cluster, stop);
            }
        }
        None
    }
}

/// Returns the repeated line of a log, if that is the only evidence of a report.
pub fn retried_line(report: &Report) -> Option<&str> {
    let anomaly = report.anomalies.first()?;
    if report.checker != NAME || anomaly.name != ENDLESS_RETRIES {
        return None;
    }
    let (_, rest) = anomaly.story.split_once(BEFORE_LINE)?;
    rest.lines().next()
}

/// Returns whether any of the `nodes` nodes has logged a line like `line` in the second half of a run, when
/// its start was long over.
pub fn is_logged_late(line: &str, run: &Path, history: &History, nodes: u16) -> bool {
    let (Some(first), Some(last)) = (history.entries().first(), history.entries().last()) else {
        return false;
    };
    let middle = first.time + last.time.since(first.time) / 2;
    NodeId::all(nodes)
        .into_iter()
        .any(|node| Log::of(run, node).after(middle).patterns().contains(&logs::pattern(line)))
}
