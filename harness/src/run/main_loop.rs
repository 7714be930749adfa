//! The main loop of a run: sends operations, injects faults and records both. It is the same for simulated
//! and real clusters.
//!
//! Each iteration handles received events first, then due faults, then new operations. All of these are
//! recorded and written to the operating system in one write before any is executed. A completion recorded
//! late or an invocation recorded early only widens an interval: it can hide an anomaly, but never create
//! one.

use crate::check::claims::DataAcross;
use crate::check::rules::progress::ProgressChecks;
use crate::check::tally::Tally;
use crate::run::branch_points::BranchPoints;
use crate::run::by_hand::ByHand;
use crate::run::extension::Extension;
use crate::run::interruptions::Interruptions;
use crate::run::late_calls::LateCalls;
use crate::run::pace::Pace;
use crate::run::places::Places;
use crate::spec::faults::strikes;
use crate::store::observations::Observer;
use checkers::coverage::OutcomeCount;
use cluster::internal::Reported;
use cluster::{Cluster, ClusterEvent, HarnessError};
use history::internal::{CallName, Fact, Fault, Kind};
use history::jsonl::Writer;
use history::{
    Call, CallKind, Digest, Event, FaultKind, History, Injection, NodeId, Outcome, Phase, ProcessId, Rng,
    Time, UnknownReason,
};
use nemesis::ClusterView;
use nemesis::internal::{Due, Executor, Order, Plan, Step};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use systems::Balance;
use workloads::{Context, GeneratorStep, Workload};

/// The number of clients of a run, and the time limits of its phases.
#[derive(Debug, Clone, Copy)]
pub struct RunConfig {
    /// The number of clients, each with at most one open operation.
    pub concurrency: u32,
    /// The duration of the main phase.
    pub time: Duration,
    /// The time after which a client gives up on an operation.
    pub timeout: Duration,
    /// The time limit for repairs, and again for the election of a leader after them.
    pub heal: Duration,
    /// The time limit of the final phase.
    pub finale: Duration,
    /// Whether all faults are repaired before the final phase.
    pub healing: bool,
}

/// Why a run ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EndReason {
    /// All phases were completed.
    Complete,
    /// The user interrupted the run.
    Interrupted,
    /// The simulator found that a protocol violated an invariant; any further operation would be meaningless.
    Violated,
    /// The harness failed.
    Failed(HarnessError),
}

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
    plan: Plan,
    config: RunConfig,
    writer: Writer<W>,
    /// Receives the events instead of the writer.
    history: Option<&'r mut History>,
    on_progress: &'r mut dyn FnMut(Time, &Tally),
    stop: &'r AtomicBool,
    stop_main: Option<Arc<AtomicBool>>,
    rng: Rng,
    /// The nodes to which clients connect.
    nodes: Vec<NodeId>,
    balance: (Balance, Rng),
    workers: Vec<Worker>,
    free: Vec<ProcessId>,
    tally: Tally,
    actions: Vec<Action>,
    /// The number of faults and repairs that have no result yet.
    injecting: usize,
    /// The kinds of faults that were injected.
    injected: BTreeSet<Kind>,
    /// Those of them whose repair has not been requested since.
    unrepaired: BTreeSet<Kind>,
    /// Those of them that took effect.
    installed: BTreeSet<Kind>,
    /// Whether the faults that stop nodes have had data to act on, if the main phase can be extended for
    /// that.
    data: DataAcross,
    violated: bool,
    observer: Option<&'r mut Observer>,
    branch_points: Option<BranchPoints>,
    extension: Option<&'r mut Extension>,
    /// The number of test suites that have not ended once in the main phase.
    jobs: Arc<AtomicUsize>,
    by_hand: Option<ByHand>,
    interruptions: Option<Interruptions>,
    progress: Option<&'r mut ProgressChecks>,
    /// Whether the times of faults were drawn, so that they may wait for these checks.
    may_postpone: bool,
    late: LateCalls,
    pace: Option<Pace>,
    /// How long the final phase waits for its first success.
    recovery: Duration,
    places: Option<&'r mut Places>,
    /// How the calls of each kind have ended.
    outcomes: BTreeMap<CallName, OutcomeCount>,
    /// The faults that the cluster has skipped since the plan was last followed.
    skipped: Vec<Fault>,
    /// The nodes that had a disk fault. They may exit because of it even after its repair.
    faulty_disks: BTreeSet<NodeId>,
    /// Whether the last repairs have begun.
    is_healed: bool,
    /// Whether a node has exited without a fault that could explain it. No further round can make such a run
    /// valid.
    has_lost_node: bool,
}

struct Worker {
    process: ProcessId,
    /// The name of its open call, if it has one.
    open: Option<CallName>,
}

/// A recorded operation or fault that is executed once the record has been written.
enum Action {
    Call(ProcessId, NodeId, Call),
    Fault(Fault),
}

/// The longest wait between two checks of the stop flag.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest time for which faults are planned again while a job runs.
const SHORTEST_REPETITION: Duration = Duration::from_secs(30);
/// How many times [`RunConfig::heal`] a single fault or repair may take, such as a restart of all nodes one
/// by one.
const SLOWEST_INJECTION: u32 = 20;
/// The longest wait between two checks of the events that trigger a fault.
const TRIGGER_POLL_INTERVAL: Duration = Duration::from_millis(2);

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
        let processes = (0..config.concurrency).map(ProcessId);
        Ok(Run {
            nodes: cluster.client_nodes(),
            balance: (Balance::Sticky, rng.split("balance")),
            cluster,
            workload,
            plan: plan.into(),
            config,
            writer: Writer::new(sink).map_err(history_write_error)?,
            history: None,
            on_progress,
            stop,
            stop_main: None,
            rng,
            workers: processes.clone().map(|process| Worker { process, open: None }).collect(),
            free: processes.collect(),
            tally: Tally::default(),
            actions: Vec::new(),
            injecting: 0,
            injected: BTreeSet::new(),
            unrepaired: BTreeSet::new(),
            jobs: Arc::default(),
            by_hand: None,
            interruptions: None,
            progress: None,
            may_postpone: false,
            late: LateCalls::default(),
            pace: None,
            recovery: Duration::ZERO,
            places: None,
            installed: BTreeSet::new(),
            data: DataAcross::new([]),
            violated: false,
            observer: None,
            branch_points: None,
            extension: None,
            outcomes: BTreeMap::new(),
            skipped: Vec::new(),
            faulty_disks: BTreeSet::new(),
            is_healed: false,
            has_lost_node: false,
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

    /// Makes the main phase go on if a fault has not taken effect by its end, or too few operations have
    /// succeeded.
    pub(crate) fn extended_by(mut self, extension: Option<&'r mut Extension>) -> Run<'r, W> {
        let has_writes = self.workload.calls.iter().any(|kind| *kind != CallKind::Leader);
        if let Some(extension) = &extension
            && has_writes
        {
            self.data = DataAcross::new(extension.stopping_kinds());
        }
        (self.may_postpone, self.extension) = (extension.is_some(), extension);
        self
    }

    /// Makes the run follow this plan, which may have faults that the released type lacks.
    pub(super) fn planned(self, plan: Plan, places: &'r mut Places) -> Run<'r, W> {
        Run { plan, places: Some(places), ..self }
    }

    /// Makes the main phase go on while `jobs` is not zero, and take the faults that the user or the workload
    /// requests.
    pub(super) fn following(
        self,
        jobs: Arc<AtomicUsize>,
        by_hand: Option<ByHand>,
        interruptions: Option<Interruptions>,
    ) -> Run<'r, W> {
        Run { jobs, by_hand, interruptions, ..self }
    }

    /// Makes the main phase end with a time without faults, which lasts until these checks have their
    /// results.
    pub(super) fn awaiting(self, progress: Option<&'r mut ProgressChecks>) -> Run<'r, W> {
        Run { progress: progress.filter(|checks| !checks.is_empty()), ..self }
    }

    /// Keeps calls of the main phase open for `late_answers` after their timeout. If the order is paced,
    /// faults wait until the system has recovered. The final reads wait for that for the time `recovery`.
    pub(super) fn patient(self, late_answers: Duration, order: Order, recovery: Duration) -> Run<'r, W> {
        let has_replicas = !order.sparse && self.cluster.nodes().len() > 1;
        let pace = if order.paced { Some(Pace::new(self.config.heal, has_replicas)) } else { None };
        Run { late: LateCalls::new(late_answers), pace, recovery, ..self }
    }

    /// Sets how clients choose the node for an operation.
    pub(crate) fn balanced(mut self, balance: Balance) -> Run<'r, W> {
        self.balance.0 = balance;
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
        let end_reason = self.phases().unwrap_or_else(|error| {
            // Repair as many faults as possible before returning the error.
            let _ = self.heal(self.config.heal);
            EndReason::Failed(error)
        });
        let kept = self.writer.commit();
        let end_reason = match (end_reason, kept) {
            (EndReason::Failed(error), _) => EndReason::Failed(error),
            (_, Err(error)) => EndReason::Failed(history_write_error(error)),
            (end_reason, Ok(())) => end_reason,
        };
        RunSummary { end_reason, digest: self.writer.digest(), end: self.cluster.now(), tally: self.tally }
    }

    fn phases(&mut self) -> Result<EndReason, HarnessError> {
        self.main_phase()?;

        if !self.violated && self.config.healing {
            self.enter(Phase::Heal)?;
            self.heal(self.config.heal * SLOWEST_INJECTION)?;
        }
        self.await_open_calls()?;
        self.await_last_faults()?;

        if self.goes_on(Phase::Final) {
            self.final_phase()?;
        }
        self.drain()?;

        if self.violated {
            return Ok(EndReason::Violated);
        }
        if self.stopped() {
            return Ok(EndReason::Interrupted);
        }
        self.enter(Phase::Done)?;
        Ok(EndReason::Complete)
    }

    /// Runs the workload under the faults of the plan, for its time limit and for as much longer as is
    /// needed.
    fn main_phase(&mut self) -> Result<(), HarnessError> {
        self.enter(Phase::Main)?;
        self.record_usage();

        let begin = self.cluster.now();
        let mut executor = Executor::new(std::mem::take(&mut self.plan), begin, self.rng.clone());
        for places in self.places.iter() {
            places.begin()?;
        }
        self.run_phase(Phase::Main, Some(&mut executor), begin + self.config.time)?;
        for places in self.places.iter_mut() {
            places.end_given()?;
        }
        if let Some(extension) = self.extension.take() {
            self.outlast_jobs(&mut executor, extension)?;
            self.make_up_for_faults(&mut executor, extension)?;
        }
        self.finish_branches(&mut executor)?;

        if self.by_hand.take().is_some() {
            // Ctrl-C is how this phase ends.
            self.stop.store(false, Ordering::Relaxed);
        }
        self.record_usage();
        for act in executor.end() {
            self.apply_nemesis_action(act)?;
        }
        for places in self.places.iter_mut() {
            places.follow(&executor, begin).map(drop)?;
        }
        self.cluster.await_messages(Vec::new());

        if self.progress.is_some() && self.config.healing && self.goes_on(Phase::Main) {
            self.await_progress()?;
        }
        self.progress = None;
        Ok(())
    }

    /// Makes the final reads. While none has succeeded they get growing pauses, so that their attempts
    /// outlast a slow recovery.
    fn final_phase(&mut self) -> Result<(), HarnessError> {
        self.enter(Phase::Final)?;
        let begin = self.cluster.now();
        let calls = self.tally.calls;
        let successes = self.tally.ok;
        let mut end = begin + self.config.finale;

        let is_patient =
            !self.injected.is_empty() && !self.has_lost_node && !workloads::api::is_api(self.workload);
        let mut made = calls;
        while is_patient && self.cluster.now() < begin + self.recovery && self.goes_on(Phase::Final) {
            let attempt = if made == calls { 30 * POLL_INTERVAL } else { POLL_INTERVAL };
            self.run_phase(Phase::Final, None, self.cluster.now() + attempt)?;
            let pause = self.cluster.now().since(begin);
            let has_called = self.tally.calls > made;
            let next = self.cluster.now() + pause.min(self.recovery / 5);
            while has_called && self.tally.ok == successes && self.cluster.now() < next && !self.stopped() {
                self.receive_events(next)?;
                end = self.cluster.now() + self.config.finale;
            }
            if self.tally.ok > successes || !has_called && self.idle() {
                break;
            }
            made = self.tally.calls;
        }
        self.run_phase(Phase::Final, None, end)
    }

    /// Repairs all faults, and lets the clients go on until each node has shown its work or its time is over.
    fn await_progress(&mut self) -> Result<(), HarnessError> {
        for kind in self.injected.clone() {
            self.inject_fault(Fault::Repair(kind))?;
        }
        self.execute_actions()?;

        let limit = self.cluster.now() + self.config.heal * SLOWEST_INJECTION;
        while self.goes_on(Phase::Main) {
            let now = self.cluster.now();
            let goes_on = match self.injecting {
                0 => self.progress.as_mut().is_some_and(|progress| progress.is_waiting(now)),
                _ => now < limit,
            };
            if !goes_on {
                break;
            }
            self.run_phase(Phase::Main, None, now + POLL_INTERVAL)?;
        }
        Ok(())
    }

    /// Repeats the faults until each test suite has ended once.
    fn outlast_jobs(
        &mut self,
        executor: &mut Executor,
        extension: &mut Extension,
    ) -> Result<(), HarnessError> {
        let has_job = |run: &Self| {
            run.goes_on(Phase::Main) && !run.has_lost_node && run.jobs.load(Ordering::Relaxed) > 0
        };

        // Faults may come faster than a job recovers from them, so each repetition begins with a longer
        // pause.
        let duration = self.config.time.max(SHORTEST_REPETITION);
        let mut pause = Duration::ZERO;
        while has_job(self) {
            let at = self.plan_time(executor);
            let end = self.cluster.now() + pause + duration;
            executor.append(extension.repairs(at));
            executor.append(extension.repetition(at + pause, duration));
            pause += SHORTEST_REPETITION;

            while has_job(self) && self.cluster.now() < end {
                self.run_phase(Phase::Main, Some(executor), end.min(self.cluster.now() + POLL_INTERVAL))?;
            }
        }
        Ok(())
    }

    /// Adds rounds while a fault has not taken effect, or too few operations have succeeded. Clients go on
    /// with their operations.
    fn make_up_for_faults(
        &mut self,
        executor: &mut Executor,
        extension: &mut Extension,
    ) -> Result<(), HarnessError> {
        while self.goes_on(Phase::Main)
            && !self.has_lost_node
            && extension.is_needed(&self.tested_kinds(), self.is_starved(extension))
        {
            for act in executor.end() {
                self.apply_nemesis_action(act)?;
            }
            executor.append(extension.repairs(self.plan_time(executor)));

            let limit = self.cluster.now() + self.config.heal;
            loop {
                self.run_phase(Phase::Main, Some(executor), self.cluster.now() + POLL_INTERVAL)?;
                let has_recovered = self.injecting == 0 && !self.is_leaderless();
                if has_recovered || self.cluster.now() >= limit || !self.goes_on(Phase::Main) {
                    break;
                }
            }

            // The result of the last fault may have arrived meanwhile.
            if extension.is_needed(&self.tested_kinds(), self.is_starved(extension)) {
                let (plan, duration) = extension.faults(self.plan_time(executor), &self.tested_kinds());
                executor.append(plan);
                self.run_phase(Phase::Main, Some(executor), self.cluster.now() + duration)?;
            }
        }
        Ok(())
    }

    /// Returns the kinds of faults that took effect, except for those whose effect on the data no read can
    /// show any more.
    fn tested_kinds(&self) -> BTreeSet<Kind> {
        self.installed.iter().filter(|kind| !self.data.is_hopeless(kind.name())).cloned().collect()
    }

    /// Returns the current time as plans count it: from the beginning of the main phase.
    fn plan_time(&self, executor: &Executor) -> Time {
        Time::ZERO + self.cluster.now().since(executor.start_time())
    }

    /// Returns whether too few operations have succeeded for a valid verdict. Without faults, more time would
    /// not change that.
    fn is_starved(&self, extension: &Extension) -> bool {
        let has_few = self.tally.ok < checkers::coverage::MIN_SUCCESSES as u64
            && self.workload.name != workloads::own::NONE;
        let is_untested = |(name, count): (&CallName, &OutcomeCount)| {
            !count.has_success() || extension.needs_answers && count.is_too_few(name)
        };
        !self.tally.faults.is_empty() && (has_few || self.outcomes.iter().any(is_untested))
    }

    fn is_leaderless(&self) -> bool {
        self.cluster.has_leader() && self.cluster.primaries().is_empty()
    }

    /// Returns whether nothing has ended this phase early.
    fn goes_on(&self, phase: Phase) -> bool {
        !self.stopped() && !self.violated && !self.is_main_stopped(phase)
    }

    fn record_usage(&mut self) {
        if let Some(observer) = &mut self.observer {
            observer.record_usage(&*self.cluster);
        }
    }

    /// Sends the operations of this phase's generator and injects the faults of the plan, if there is one.
    fn run_phase(
        &mut self,
        phase: Phase,
        mut executor: Option<&mut Executor>,
        end: Time,
    ) -> Result<(), HarnessError> {
        while self.cluster.now() < end && self.goes_on(phase) {
            let mut until = end;
            if let Some(executor) = executor.as_deref_mut() {
                self.branch_if_due(executor)?;
                until = until.min(self.inject_due_faults(executor)?);
            }
            match self.invoke_due_calls(phase)? {
                GeneratorStep::Wait(time) => until = until.min(time),
                GeneratorStep::Done if self.idle() && phase == Phase::Final => break,
                // This workload ends early only if further faults would meet nothing.
                GeneratorStep::Done if workloads::api::is_api(self.workload) => {
                    self.stop_main = Some(Arc::new(true.into()))
                }
                GeneratorStep::Done | GeneratorStep::Call { .. } => {}
            }
            self.execute_actions()?;
            self.receive_events(until)?;
        }
        Ok(())
    }

    fn branch_if_due(&mut self, executor: &mut Executor) -> Result<(), HarnessError> {
        let now = self.cluster.now();
        let Some(points) = &mut self.branch_points else { return Ok(()) };
        if let Some((plan, from, rng)) = points.pass_due(now, executor.start_time())? {
            self.cluster.reseed(&rng.split("cluster"));
            executor.continue_with(plan, from, rng.split("nemesis"));
        }
        Ok(())
    }

    /// Takes the branches that fell into the last wait of the main phase, and refuses later ones, unless the
    /// phase ended early.
    fn finish_branches(&mut self, executor: &mut Executor) -> Result<(), HarnessError> {
        while self.goes_on(Phase::Main)
            && let Some(time) = self.branch_points.as_ref().and_then(BranchPoints::unreached)
        {
            let next = self.branch_points.as_ref().and_then(|it| it.due.first());
            if next.is_some_and(|(due, _)| *due > self.cluster.now()) {
                let why = format!("the main phase ended at {}", self.cluster.now());
                return Err(HarnessError::new(format!("continue with another seed at {time}"), why));
            }
            self.branch_if_due(executor)?;
        }
        Ok(())
    }

    /// Records the faults that are due. Returns when the next ones may be.
    fn inject_due_faults(&mut self, executor: &mut Executor) -> Result<Time, HarnessError> {
        let now = self.cluster.now();
        if let Some(by_hand) = &mut self.by_hand {
            let at = Time::ZERO + now.since(executor.start_time());
            let is_applied = self.actions.is_empty() && !self.cluster.has_pending_faults();
            executor.append(by_hand.next_request(at, &self.injected, is_applied));
        }
        if let Some(pace) = self.pace.as_ref().filter(|_| executor.next_due() <= now) {
            pace.hold(executor, now, self.is_leaderless());
        }
        if self.unrepaired.is_empty() && self.injecting == 0 {
            for progress in self.progress.iter_mut() {
                progress.watch(now);
            }
        }
        self.hold_for_progress(executor, now);

        if !self.skipped.is_empty() {
            for fault in self.skipped.drain(..) {
                executor.record_skipped(&fault);
            }
        }

        // Most iterations end here. The executor is not optimised in the profile `release`, so they call it
        // as little as possible.
        let next_due = executor.next_due();
        let is_waiting = executor.is_waiting() || self.places.as_ref().is_some_and(|it| it.is_waiting());
        if !is_waiting && next_due > now {
            return Ok(next_due);
        }

        let view = ClusterView { received: self.cluster.take_awaited_messages(), ..self.view(now) };
        for places in self.places.iter_mut() {
            places.strike(&view, executor);
        }
        let acts = executor.due_actions(&view);
        let of_places = self.places.as_mut().map_or(Ok(Vec::new()), |places| places.follow(executor, now))?;
        self.cluster.await_messages([executor.awaited_messages(), of_places].concat());
        for act in acts {
            self.apply_nemesis_action(act)?;
        }

        Ok(if executor.is_waiting() {
            executor.next_due().min(now + TRIGGER_POLL_INTERVAL)
        } else {
            executor.next_due()
        })
    }

    fn view(&self, now: Time) -> ClusterView {
        let nodes = self.cluster.nodes();
        let spares = self.cluster.spares();
        let primaries = self.cluster.primaries();
        let serving = self.cluster.serving();
        ClusterView {
            now,
            nodes,
            spares,
            primaries,
            serving,
            recovering: self.cluster.recovering(),
            received: Vec::new(),
        }
    }

    /// Postpones a fault that is due while all earlier ones are repaired, until each node has shown its work.
    /// The fault might restart a node that is stuck, and so hide that. It also waits until an orchestrator
    /// has brought back all nodes, or it would be skipped.
    fn hold_for_progress(&mut self, executor: &mut Executor, now: Time) {
        if self.may_postpone && (self.progress.is_some() || self.cluster.orchestration().is_some()) {
            executor.part_fault_from_repairs(now);
        }

        if !self.may_postpone || !self.unrepaired.is_empty() {
            return;
        }
        let is_due = |step: &&Step| step.at <= now && !step.action.is_repair();
        let Some(step) = executor.next_step().filter(is_due) else { return };

        let is_early = match self.progress.as_mut() {
            Some(progress) => self.injecting > 0 || progress.is_waiting(now) || progress.is_stuck(),
            None => self.injecting > 0 && self.cluster.orchestration().is_some(),
        };
        if is_early {
            executor.postpone(now.since(step.at) + POLL_INTERVAL);
        }
    }

    fn apply_nemesis_action(&mut self, act: Due) -> Result<(), HarnessError> {
        match act {
            Due::Noticed(trigger, node) => self.record(Event::Noticed { moment: trigger.into(), node }),
            Due::Inject(fault) => self.inject_fault(fault),
            Due::Skip(fault, why) => {
                let fault = Box::new(fault.into());
                let result = Box::new(Injection::Skipped(why));
                self.record(Event::Injected { fault, result })
            }
        }
    }

    /// Records the operations that are due. Returns the generator's last step.
    fn invoke_due_calls(&mut self, phase: Phase) -> Result<GeneratorStep, HarnessError> {
        while !self.free.is_empty() {
            let context = Context {
                now: self.cluster.now(),
                free: &self.free,
                workers: self.config.concurrency,
                nodes: &self.nodes,
            };
            let step = match phase {
                Phase::Main => self.workload.main.next(&context),
                _ => self.workload.finale.next(&context),
            };
            let GeneratorStep::Call { process, call, node } = step else { return Ok(step) };
            let Some(at) = self.free.iter().position(|free| *free == process) else {
                let why = "it still has an open operation; please report this bug";
                return Err(HarnessError::new(format!("send {call} from {process}"), why));
            };

            self.free.remove(at);
            let worker = process.0 % self.config.concurrency;
            self.workers[worker as usize].open = Some(CallName::of(&call));
            let node = node.unwrap_or_else(|| self.node_for(worker));
            self.record(Event::Invoke { process, node, call: call.clone() })?;

            if let Some(step) = self.interruptions.as_ref().and_then(|it| it.step(&call)) {
                let view = self.view(self.cluster.now());
                let acts = Executor::new(Plan(vec![step]), view.now, self.rng.clone()).due_actions(&view);
                for act in acts {
                    self.apply_nemesis_action(act)?;
                }
            }

            // In the final phase a client waits for a late answer itself.
            if phase == Phase::Main {
                self.late.begin(process, self.cluster.now() + self.config.timeout);
            }
            self.actions.push(Action::Call(process, node, call));
        }
        Ok(GeneratorStep::Wait(Time::NEVER))
    }

    /// Chooses the node for the next operation of a worker.
    fn node_for(&mut self, worker: u32) -> NodeId {
        let turn = match self.balance.0 {
            Balance::RoundRobin => self.tally.calls,
            Balance::Random => self.balance.1.bits(),
            _ => worker.into(),
        };
        if self.balance.0 == Balance::Leader
            && let Some(leader) = self.cluster.primaries().into_iter().find(|node| self.nodes.contains(node))
        {
            return leader;
        }
        self.nodes[(turn % self.nodes.len() as u64) as usize]
    }

    fn inject_fault(&mut self, fault: Fault) -> Result<(), HarnessError> {
        self.record(Event::Inject(Box::new(fault.clone().into())))?;

        self.injected.insert(fault.kind());
        if matches!(fault, Fault::Repair(_)) {
            self.unrepaired.remove(&fault.kind());
        } else {
            self.unrepaired.insert(fault.kind());
            for progress in self.progress.iter_mut() {
                progress.record_fault();
            }
        }
        if fault.kind() == FaultKind::Disk {
            self.faulty_disks.extend(fault.victims());
        }

        self.injecting += 1;
        self.actions.push(Action::Fault(fault));
        Ok(())
    }

    /// Writes the record, then executes all recorded actions, even if one of them fails. If the record cannot
    /// be written, only repairs are executed.
    fn execute_actions(&mut self) -> Result<(), HarnessError> {
        let mut done = self.writer.commit().map_err(history_write_error);
        if self.actions.is_empty() {
            return done;
        }

        let recorded = done.is_ok();
        for action in self.actions.drain(..) {
            let result = match action {
                Action::Fault(fault) if recorded || matches!(fault, Fault::Repair(_)) => {
                    let requested = self.cluster.inject(fault.into());
                    self.injecting -= usize::from(requested.is_err());
                    requested
                }
                Action::Call(process, node, call) if recorded => {
                    self.cluster.invoke(process, node, call, self.config.timeout + self.late.patience)
                }
                _ => Ok(()),
            };
            done = done.and(result);
        }
        done
    }

    /// Waits until an event arrives or the time is over, then handles all events that are there.
    fn receive_events(&mut self, until: Time) -> Result<(), HarnessError> {
        let now = self.cluster.now();
        (self.on_progress)(now, &self.tally);
        if let Some(observer) = &mut self.observer {
            observer.record(&*self.cluster)?;
        }

        let until = self.late.next_timeout().map_or(until, |(timeout, _)| until.min(timeout));
        let mut next = self.cluster.next_reported(until.min(now + POLL_INTERVAL))?;
        while let Some(event) = next {
            self.handle_event(event)?;
            next = self.cluster.next_reported(self.cluster.now())?;
        }

        // A call that may be answered late keeps its worker only until its timeout.
        while let Some((_, process)) =
            self.late.next_timeout().filter(|(time, _)| *time <= self.cluster.now())
        {
            let outcome = Outcome::Unknown(UnknownReason::Timeout);
            let name = self.free_worker(process, &outcome)?;
            self.late.time_out(process, name);
            // The generator of the final phase begins after the last answer, and observes that.
            self.workload.main.observe(&Event::Complete { process, outcome });
        }
        Ok(())
    }

    /// Waits for the calls that the final reads must follow: those that may be answered late, and the user's
    /// own operations. Tribunal's checkers allow for other calls that overlap a final read, but the user's
    /// checks need not.
    fn await_open_calls(&mut self) -> Result<(), HarnessError> {
        let limit = self.cluster.now() + self.config.timeout + self.late.patience + Duration::from_secs(1);
        let has_own_call = |worker: &Worker| matches!(worker.open, Some(CallName::Own(_)));
        let is_waiting = |run: &Self| !run.late.is_empty() || run.workers.iter().any(has_own_call);
        while is_waiting(self) && self.cluster.now() < limit && self.goes_on(Phase::Heal) {
            self.receive_events(limit)?;
        }
        Ok(())
    }

    fn handle_event(&mut self, Reported { event, facts }: Reported) -> Result<(), HarnessError> {
        match event {
            ClusterEvent::Completed { process, outcome } => self.handle_completion(process, outcome),
            ClusterEvent::Injected { fault, result } => self.handle_injection(fault.into(), result, &facts),
            ClusterEvent::Exited { node, how } => self.handle_exit(node, how),
            ClusterEvent::Violated(violation) => {
                self.violated = true;
                self.record(Event::Violated(Box::new(violation)))
            }
        }
    }

    fn handle_injection(
        &mut self,
        fault: Fault,
        result: Injection,
        facts: &[Fact],
    ) -> Result<(), HarnessError> {
        // A hold begins without a request, when a thread reaches its place.
        if let Some((strike, _, node)) =
            strikes::of_hold(&fault).filter(|_| matches!(result, Injection::Installed(_)))
        {
            for places in self.places.iter_mut() {
                places.add_hit(strike, node);
            }
            for progress in self.progress.iter_mut() {
                progress.record_fault();
            }
            self.record(Event::Inject(Box::new(fault.clone().into())))?;
        } else {
            self.injecting = self.injecting.saturating_sub(1);
        }
        // The members may have changed.
        self.nodes = self.cluster.client_nodes();

        match result {
            Injection::Skipped(_) => self.skipped.push(fault.clone()),
            Injection::Installed(_) if !fault.is_repair() => drop(self.installed.insert(fault.kind())),
            _ => {}
        }

        if let Some(evidence) = self.observer.as_mut().and_then(|observer| observer.evidence.as_mut()) {
            evidence.record(self.writer.written(), &fault, facts);
        }
        self.record(Event::Injected { fault: Box::new(fault.into()), result: Box::new(result) })
    }

    /// Records an exit. Once the disks are repaired, nothing might start a node that exits late because of an
    /// I/O error. So that repair is repeated, once for each fault of the node's disk.
    fn handle_exit(&mut self, node: NodeId, how: String) -> Result<(), HarnessError> {
        self.record(Event::Died { node, how })?;
        let explaining = [FaultKind::Disk, FaultKind::Damage, FaultKind::Pressure];
        self.has_lost_node |= !explaining.iter().any(|kind| self.injected.contains(&(*kind).into()));

        let is_repaired = self.is_healed || !self.unrepaired.contains(&FaultKind::Disk.into());
        if is_repaired && self.faulty_disks.remove(&node) {
            self.inject_fault(Fault::Repair(FaultKind::Disk.into()))?;
            self.execute_actions()?;
        }
        Ok(())
    }

    fn handle_completion(&mut self, process: ProcessId, outcome: Outcome) -> Result<(), HarnessError> {
        let late = self.late.complete(process);
        let is_late = late.is_some();
        let name = late.map_or_else(|| self.free_worker(process, &outcome), Ok)?;
        if let Some(progress) = self.progress.as_mut().filter(|_| outcome.is_ok()) {
            progress.record_success(&name);
        }
        self.outcomes.entry(name).or_default().count(&outcome);
        let event = Event::Complete { process, outcome };
        if !is_late {
            return self.record(event);
        }
        self.cluster.retire(process);
        self.workload.finale.observe(&event);
        self.write(event)
    }

    /// Lets the worker of `process` make its next call, and returns the name of the one that had this
    /// outcome.
    fn free_worker(&mut self, process: ProcessId, outcome: &Outcome) -> Result<CallName, HarnessError> {
        let worker = &mut self.workers[(process.0 % self.config.concurrency) as usize];
        let Some(name) = worker.open.take_if(|_| worker.process == process) else {
            let why = "it has no open operation; please report this bug";
            return Err(HarnessError::new(format!("record a result of {process}"), why));
        };
        if outcome.is_unknown() {
            // The operation may take effect at any later time, so this process id cannot be reused.
            worker.process = ProcessId(process.0 + self.config.concurrency);
        }
        self.free.push(worker.process);
        Ok(name)
    }

    /// Repairs every kind of fault that was injected, and waits until there is a leader, if the system has
    /// one. `patience` is how long to wait for the next result of a fault or repair.
    fn heal(&mut self, patience: Duration) -> Result<(), HarnessError> {
        self.is_healed = true;
        for kind in self.injected.clone() {
            self.inject_fault(Fault::Repair(kind))?;
        }
        let executed = self.execute_actions();
        self.await_injections(patience)?;
        executed?;

        let limit = self.cluster.now() + self.config.heal;
        while self.is_leaderless() && self.cluster.now() < limit && !self.violated {
            self.receive_events(limit.min(self.cluster.now() + POLL_INTERVAL))?;
        }
        Ok(())
    }

    /// Waits until all faults and repairs have their results, or none has arrived for the time `patience`. A
    /// cluster injects them one after the other, so a long queue needs more than any fixed time.
    fn await_injections(&mut self, patience: Duration) -> Result<(), HarnessError> {
        let begin = self.cluster.now();
        let mut open = self.injecting;
        let mut last_result = begin;
        while self.injecting > 0 && !self.violated {
            // After Ctrl-C there are no final reads that would have to wait.
            let limit = if self.stopped() { begin + self.config.heal } else { last_result + patience };
            if self.cluster.now() >= limit {
                break;
            }
            self.receive_events(limit)?;
            if std::mem::replace(&mut open, self.injecting) > self.injecting {
                last_result = self.cluster.now();
            }
        }
        Ok(())
    }

    /// Keeps the final reads from beginning while a fault or a repair is in progress: they would blame the
    /// system for its effects.
    fn await_last_faults(&mut self) -> Result<(), HarnessError> {
        if !self.goes_on(Phase::Heal) {
            return Ok(());
        }
        self.await_injections(self.config.heal)?;

        // Without repairs, the user expects faults during the final reads.
        if self.injecting == 0 || !self.config.healing || !self.goes_on(Phase::Heal) {
            return Ok(());
        }
        let why = format!("{} faults or repairs are still in progress, and make no headway", self.injecting);
        Err(HarnessError::new("begin the final reads", why).advise(
            "The end of history.jsonl shows which have no result. Look for a command or a host that hangs.",
        ))
    }

    /// Waits for open operations and faults.
    fn drain(&mut self) -> Result<(), HarnessError> {
        // After Ctrl-C, late answers are not worth the wait.
        let late = if self.stopped() { Duration::ZERO } else { self.late.patience };
        let limit = self.cluster.now() + self.config.timeout + late + Duration::from_secs(1);
        while !(self.idle() && self.injecting == 0) && self.cluster.now() < limit && !self.violated {
            self.receive_events(limit)?;
        }
        Ok(())
    }

    fn idle(&self) -> bool {
        self.free.len() == self.workers.len()
    }

    fn is_main_stopped(&self, phase: Phase) -> bool {
        let is_stopped = self.stop_main.as_ref().is_some_and(|stop_main| stop_main.load(Ordering::Relaxed));
        let is_stuck = self.progress.as_ref().is_some_and(|progress| progress.is_stuck());
        phase == Phase::Main && (is_stopped || is_stuck || self.by_hand.as_ref().is_some_and(ByHand::is_over))
    }

    fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn enter(&mut self, phase: Phase) -> Result<(), HarnessError> {
        self.record(Event::Phase(phase))?;
        self.writer.commit().map_err(history_write_error)
    }

    fn record(&mut self, event: Event) -> Result<(), HarnessError> {
        self.workload.main.observe(&event);
        self.workload.finale.observe(&event);
        self.write(event)
    }

    /// Records an event without passing it to the generators.
    fn write(&mut self, event: Event) -> Result<(), HarnessError> {
        let now = self.cluster.now();
        self.tally.count(&event);
        self.data.observe(now, &event);
        for by_hand in self.by_hand.iter_mut() {
            by_hand.observe(&event);
        }
        for pace in self.pace.iter_mut() {
            pace.observe(now, &event);
        }
        let Some(history) = &mut self.history else {
            return self.writer.add(now, event).map(drop).map_err(history_write_error);
        };
        // As in the writer, no two events have the same time.
        let time = history.entries().last().map_or(now, |last| now.max(Time(last.time.0 + 1)));
        history.push(time, event).map_err(|error| HarnessError::new("record an event", error))
    }
}

fn history_write_error(error: std::io::Error) -> HarnessError {
    HarnessError::new("write the history to the run directory", error)
        .advise("The events recorded so far are kept; check them with `tribunal check`. Is the disk full?")
}
