//! [`Run`], the stable public API that runs a workload on any [`Cluster`].
//!
//! It is an adapter: it turns its options into parts (plug-ins of the main loop), and passes them to the
//! internal `Engine`.

use super::engine::{
    Clients, EndReason, Engine, EventStore, Journal, Part, RunConfig, State, history_write_error,
};
use super::parts::branch_points::BranchPoints;
use super::parts::early_end::{EndOnFlag, EndWithWorkload};
use super::parts::observation::{Observation, ProgressLine};
use crate::check::tally::Tally;
use crate::store::observations::Observer;
use cluster::internal::Released;
use cluster::{Cluster, HarnessError};
use history::jsonl::Writer;
use history::{Digest, History, Rng, Time};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use workloads::Workload;

/// The result of a run, without its history.
#[derive(Debug, Clone)]
pub struct RunSummary {
    /// Why the run ended.
    pub end_reason: EndReason,
    /// The number of operations and faults.
    pub tally: Tally,
    /// The digest of the history, which is equal for equal histories.
    pub digest: Digest,
    /// The time at which the run ended, on the clock of the history.
    pub end: Time,
}

/// A run: sends the operations of a workload to a cluster, injects the faults of a plan, and records both.
pub struct Run<'r, W: Write> {
    cluster: &'r mut dyn Cluster,
    workload: &'r mut Workload,
    plan: nemesis::Plan,
    config: RunConfig,
    writer: Writer<W>,
    /// Receives the events instead of the writer.
    history: Option<&'r mut History>,
    stop: &'r AtomicBool,
    rng: Rng,
    on_progress: &'r mut dyn FnMut(Time, &Tally),
    stop_main: Option<Arc<AtomicBool>>,
    observer: Option<&'r mut Observer>,
    branch_points: Option<BranchPoints>,
}

impl<'r, W: Write> Run<'r, W> {
    /// Creates a run, which writes its history to `sink`. It calls `on_progress` regularly with the time and
    /// the counts so far, and ends early once `stop` is true. `rng` chooses the nodes of faults that the plan
    /// leaves open.
    ///
    /// # Errors
    /// If the history cannot be written.
    #[expect(clippy::too_many_arguments, reason = "it connects all parts of a test")]
    pub fn new(
        cluster: &'r mut dyn Cluster,
        workload: &'r mut Workload,
        plan: nemesis::Plan,
        config: RunConfig,
        sink: W,
        on_progress: &'r mut dyn FnMut(Time, &Tally),
        stop: &'r AtomicBool,
        rng: Rng,
    ) -> Result<Run<'r, W>, HarnessError> {
        Ok(Run {
            cluster,
            workload,
            plan,
            config,
            writer: Writer::new(sink).map_err(history_write_error)?,
            history: None,
            stop,
            rng,
            on_progress,
            stop_main: None,
            observer: None,
            branch_points: None,
        })
    }

    /// Makes the main phase end as soon as `stop_main` is true. The later phases are unaffected.
    #[must_use]
    pub fn stop_main_on(mut self, stop_main: Arc<AtomicBool>) -> Run<'r, W> {
        self.stop_main = Some(stop_main);
        self
    }

    /// Makes the run record leaders, terms and clocks of the cluster with `observer`.
    #[must_use]
    pub fn observed_by(mut self, observer: &'r mut Observer) -> Run<'r, W> {
        self.observer = Some(observer);
        self
    }

    /// Makes the main phase continue with another seed from each of these times on.
    #[must_use]
    pub fn branching_at(mut self, branch_points: Option<BranchPoints>) -> Run<'r, W> {
        self.branch_points = branch_points;
        self
    }

    /// Makes the run add its events to `history`, if there is one, and write none.
    pub(crate) fn kept_in(mut self, history: Option<&'r mut History>) -> Run<'r, W> {
        self.history = history;
        self
    }

    /// Runs all phases on a cluster that has been started. The events recorded so far are kept after any
    /// error.
    pub fn run(mut self) -> RunSummary {
        let is_api = workloads::api::is_api(self.workload);
        let mut parts: Vec<Box<dyn Part + '_>> = vec![Box::new(ProgressLine(self.on_progress))];
        if let Some(observer) = self.observer {
            parts.push(Box::new(Observation(observer)));
        }
        if let Some(flag) = self.stop_main {
            parts.push(Box::new(EndOnFlag(flag)));
        }
        if let Some(branch_points) = self.branch_points {
            parts.push(Box::new(branch_points));
        }
        if is_api {
            parts.push(Box::new(EndWithWorkload::default()));
        }

        let events: &mut dyn EventStore = match self.history {
            Some(history) => history,
            None => &mut self.writer,
        };
        let clients = Clients::new(self.config.concurrency, self.cluster.client_nodes(), &self.rng);
        let mut cluster = Released(self.cluster);
        let engine = Engine {
            state: State::new(&mut cluster, self.config, clients, Journal::new(events), self.stop),
            workload: self.workload,
            rng: self.rng,
            places: None,
            recovery: if is_api { None } else { Some(Duration::ZERO) },
            parts,
        };

        let ended = engine.run(self.plan.into());
        RunSummary {
            end_reason: ended.reason,
            tally: ended.tally,
            digest: self.writer.digest(),
            end: ended.time,
        }
    }
}
