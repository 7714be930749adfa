//! The main loop of a run.
//!
//! Each iteration records the due faults, then the new calls. It writes these records to the operating system
//! in one write, executes them, and waits for events of the cluster. A completion that is recorded late, or
//! an invocation that is recorded early, only widens an interval: it can hide an anomaly, but never create
//! one.

use super::part::{Notice, Part};
use super::state::{Action, CallRequest, POLL_INTERVAL, State};
use cluster::{ClusterEvent, HarnessError};
use history::{Call, Event, Fault, Injection, NodeId, Outcome, Phase, ProcessId, Rng, Time, UnknownReason};
use nemesis::{Due, Executor, Plan, Snapshot};
use std::time::Duration;
use workloads::{Context, GeneratorStep, Workload};

/// The longest wait between two checks of the events that trigger a fault.
const TRIGGER_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A run that is ready to begin, with [`Engine::run`].
pub struct Engine<'r> {
    pub state: State<'r>,
    pub workload: &'r mut Workload,
    /// Chooses the nodes of faults that the plan leaves open.
    pub rng: Rng,
    /// How long the final phase waits for its first success; `None` if its calls must not be paced.
    pub recovery: Option<Duration>,
    pub parts: Vec<Box<dyn Part + 'r>>,
}

impl Engine<'_> {
    /// Until the time `end`, sends the calls of this phase, and injects the faults of the plan if there is
    /// one. The end moves by the time that the plan waits for the system.
    pub(super) fn run_until(
        &mut self,
        mut end: Time,
        phase: Phase,
        mut plan: Option<&mut Executor>,
    ) -> Result<(), HarnessError> {
        while self.state.now() < end && self.goes_on(phase) {
            let mut wake_up = end;
            if let Some(executor) = plan.as_deref_mut() {
                let next_fault = self.record_due_faults(executor)?;
                let delay = std::mem::take(&mut self.state.service.delay);
                if !delay.is_zero() {
                    end = end + delay;
                    self.workload.main.postpone(delay);
                }
                wake_up = end.min(next_fault).min(self.state.requests.wake_up);
            }
            match self.record_due_calls(phase)? {
                GeneratorStep::Wait(next_call) => wake_up = wake_up.min(next_call),
                GeneratorStep::Done if phase == Phase::Final && self.state.clients.are_idle() => break,
                GeneratorStep::Done => self.notify(&Notice::WorkloadDone)?,
                GeneratorStep::Call { .. } => {}
            }
            if plan.is_some()
                && !self.state.outbox.is_empty()
                && self.parts.iter().any(|part| part.reacts_to_calls())
            {
                wake_up = self.state.now();
            }
            self.execute_outbox()?;
            self.receive_events(wake_up)?;
        }
        Ok(())
    }

    /// Returns whether nothing has ended this phase early.
    pub(super) fn goes_on(&self, phase: Phase) -> bool {
        if self.state.is_interrupted() || self.state.is_violated {
            return false;
        }
        phase != Phase::Main || !self.parts.iter().any(|part| part.ends_main_phase())
    }

    /// Records the faults that are due. Returns the earliest time at which further faults may be due.
    fn record_due_faults(&mut self, executor: &mut Executor) -> Result<Time, HarnessError> {
        let now = self.state.now();
        for part in &mut self.parts {
            part.replace_plan(executor, now, &mut self.state)?;
        }
        let now = self.state.now();
        for part in &mut self.parts {
            part.adjust_plan(executor, now, &mut self.state);
        }
        for note in std::mem::take(&mut self.state.requests.notes) {
            self.record(Event::Step(Box::new(note)))?;
        }
        for fault in std::mem::take(&mut self.state.faults.skipped) {
            executor.record_skipped(&fault);
        }

        // Most iterations end here. The executor is not optimised in the profile `release`, so they call it
        // as little as possible.
        let next_due = executor.next_due();
        let is_watching = executor.is_watching() || self.parts.iter().any(|part| !part.watched().is_empty());
        if !is_watching && next_due > now {
            return Ok(next_due);
        }

        let received = self.state.cluster.take_watched();
        let snapshot = Snapshot { now, cluster: self.state.cluster.view(), received };
        self.notify(&Notice::Observed { snapshot: &snapshot, elapsed: now.since(executor.start_time()) })?;
        let due = executor.due_actions(&snapshot);

        self.notify(&Notice::StepsTaken(executor))?;
        let mut awaited = executor.awaited_messages(now);
        for part in &self.parts {
            awaited.extend(part.watched());
        }
        self.state.cluster.watch(awaited);
        self.record_steps(due)?;

        if executor.is_waiting() {
            return Ok(executor.next_due().min(now + TRIGGER_POLL_INTERVAL));
        }
        Ok(executor.next_due())
    }

    /// Records what the plan has decided for the steps that are due.
    pub(super) fn record_steps(&mut self, steps: Vec<Due>) -> Result<(), HarnessError> {
        for step in steps {
            match step {
                Due::Noticed(trigger, node) => self.record(Event::noticed(trigger, node))?,
                Due::Inject(fault) => self.record_fault(fault)?,
                Due::Skip(fault, why) => self.record_result(fault, Injection::Skipped(why))?,
            }
        }
        Ok(())
    }

    /// Records a fault or a repair, and puts it into the outbox.
    pub(super) fn record_fault(&mut self, fault: Fault) -> Result<(), HarnessError> {
        self.record(Event::Inject(Box::new(fault.clone())))?;
        self.state.faults.request(&fault);
        if !matches!(fault, Fault::Repair { .. }) {
            self.notify(&Notice::FaultBegins)?;
        }
        self.state.outbox.push(Action::Fault(fault));
        Ok(())
    }

    /// Records the calls that are due, and puts them into the outbox. Returns the generator's last step.
    fn record_due_calls(&mut self, phase: Phase) -> Result<GeneratorStep, HarnessError> {
        for request in std::mem::take(&mut self.state.requests.calls) {
            self.record_call(request, phase)?;
        }
        let homes = if phase == Phase::Main { Default::default() } else { self.state.clients.homes() };
        let is_stopped = phase == Phase::Main && self.state.requests.is_load_stopped;
        while self.state.may_call() && !is_stopped {
            let context = Context {
                now: self.state.now(),
                free: &self.state.clients.free,
                workers: self.state.config.concurrency,
                nodes: &self.state.clients.nodes,
                homes: &homes,
            };
            let step = match phase {
                Phase::Main => self.workload.main.next(&context),
                _ => self.workload.finale.next(&context),
            };
            let GeneratorStep::Call { process, call, node } = step else { return Ok(step) };
            let State { service, requests, .. } = &mut self.state;
            for calls_left in [&mut service.calls_left, &mut requests.allowed_calls].into_iter().flatten() {
                *calls_left -= 1;
            }

            let State { clients, cluster, journal, config, .. } = &mut self.state;
            let node = node.unwrap_or_else(|| clients.choose_node(process, journal.tally.calls, *cluster));
            let timeout = config.timeout;
            self.record_call(CallRequest { process, node, call, timeout }, phase)?;
        }
        Ok(GeneratorStep::Wait(Time::NEVER))
    }

    fn record_call(&mut self, request: CallRequest, phase: Phase) -> Result<(), HarnessError> {
        let CallRequest { process, node, ref call, timeout } = request;
        if let Some(replaced) = self.state.clients.begin(process, call)? {
            self.state.cluster.retire(replaced);
        }
        self.record(Event::Invoke { process, node, call: call.clone() })?;
        self.record_step_before(call)?;

        // In the final phase a client waits for a late answer itself.
        if phase == Phase::Main {
            let times_out = self.state.now() + timeout;
            self.state.clients.late.begin(process, times_out);
        }
        self.state.outbox.push(Action::Call(request));
        Ok(())
    }

    /// Records the fault that a part wants to have injected just before this call, if there is one.
    fn record_step_before(&mut self, call: &Call) -> Result<(), HarnessError> {
        let Some(step) = self.parts.iter().find_map(|part| part.step_before(call)) else { return Ok(()) };
        let now = self.state.now();
        let snapshot = Snapshot { now, cluster: self.state.cluster.view(), received: Vec::new() };
        let mut executor = Executor::new(Plan(vec![step]), now, self.rng.clone());
        self.record_steps(executor.due_actions(&snapshot))
    }

    /// Writes the history, then passes everything in the outbox to the cluster, even if a part of that fails.
    /// If the history cannot be written, only repairs are passed on.
    pub(super) fn execute_outbox(&mut self) -> Result<(), HarnessError> {
        let State { cluster, clients, faults, journal, outbox, .. } = &mut self.state;
        let mut first_error = journal.events.flush();
        if outbox.is_empty() {
            return first_error;
        }

        let is_recorded = first_error.is_ok();
        for action in outbox.drain(..) {
            let result = match action {
                Action::Fault(fault) if is_recorded || matches!(fault, Fault::Repair { .. }) => {
                    let begun = cluster.inject(fault);
                    if begun.is_err() {
                        faults.in_progress -= 1;
                    }
                    begun
                }
                Action::Call(CallRequest { process, node, call, timeout }) if is_recorded => {
                    cluster.invoke(process, node, call, timeout + clients.late.patience)
                }
                _ => Ok(()),
            };
            first_error = first_error.and(result);
        }
        first_error
    }

    /// Waits until an event arrives or the time is over, then handles all events that are there.
    pub(super) fn receive_events(&mut self, until: Time) -> Result<(), HarnessError> {
        let now = self.state.now();
        self.notify(&Notice::Waiting { now })?;

        let mut until = until.min(now + POLL_INTERVAL);
        if let Some((timeout, _)) = self.state.clients.late.next_timeout() {
            until = until.min(timeout);
        }
        while let Some(event) = self.state.cluster.next(until)? {
            self.handle(event)?;
            until = self.state.now();
        }
        self.time_out_late_calls()
    }

    /// Frees the workers whose calls have timed out, but may still be answered.
    fn time_out_late_calls(&mut self) -> Result<(), HarnessError> {
        while let Some((timeout, process)) = self.state.clients.late.next_timeout()
            && timeout <= self.state.now()
        {
            let outcome = Outcome::Unknown(UnknownReason::Timeout);
            let name = self.state.clients.finish(process, &outcome)?;
            self.state.clients.late.time_out(process, name);
            // The generator of the final phase begins after the last answer, and observes that instead.
            self.workload.main.observe(&Event::Complete { process, outcome });
        }
        Ok(())
    }

    fn handle(&mut self, event: ClusterEvent) -> Result<(), HarnessError> {
        match event {
            ClusterEvent::Completed { process, outcome } => self.handle_completion(process, outcome),
            ClusterEvent::Injected { fault, result } => {
                self.state.faults.in_progress = self.state.faults.in_progress.saturating_sub(1);
                self.handle_fault_result(fault, result)
            }
            ClusterEvent::Triggered { fault, result } => {
                // The engine has not requested this fault, so it records the request just before the result.
                self.notify(&Notice::FaultBegins)?;
                self.record(Event::Inject(Box::new(fault.clone())))?;
                self.handle_fault_result(fault, result)
            }
            ClusterEvent::Exited { node, how } => self.handle_exit(node, how),
            // It only ends the wait, so that the scenario goes on.
            ClusterEvent::Progress => Ok(()),
            ClusterEvent::Violated(violation) => {
                self.state.is_violated = true;
                self.record(Event::Violated(Box::new(violation)))
            }
        }
    }

    fn handle_completion(&mut self, process: ProcessId, mut outcome: Outcome) -> Result<(), HarnessError> {
        if let Outcome::Ok(reply) = &outcome
            && let Some(why) = self.state.journal.large_results.refusal(reply)
        {
            outcome = Outcome::Unknown(UnknownReason::Other(why));
            self.state.cluster.retire(process);
        }
        let timed_out = self.state.clients.late.complete(process);
        let is_late = timed_out.is_some();
        let name = match timed_out {
            Some(name) => name,
            None => self.state.clients.finish(process, &outcome)?,
        };
        self.notify(&Notice::Completed { name: &name, outcome: &outcome })?;

        let event = Event::Complete { process, outcome };
        if !is_late {
            return self.record(event);
        }
        // The generator of the main phase has observed the timeout instead.
        self.state.cluster.retire(process);
        self.workload.finale.observe(&event);
        self.write(event)
    }

    fn handle_fault_result(&mut self, fault: Fault, mut result: Injection) -> Result<(), HarnessError> {
        // The members may have changed.
        self.state.clients.nodes = self.state.cluster.client_nodes();
        if matches!(result, Injection::Skipped(_)) {
            self.state.faults.skipped.push(fault.clone());
        }

        // A history has only the sentence of the evidence, in memory as in its file.
        let facts = match &mut result {
            Injection::Installed(evidence) => std::mem::take(&mut evidence.facts),
            Injection::Skipped(_) | Injection::Doubtful(_) => Vec::new(),
        };
        self.notify(&Notice::FaultResult { fault: &fault, result: &result, facts: &facts })?;
        self.record_result(fault, result)
    }

    fn handle_exit(&mut self, node: NodeId, how: String) -> Result<(), HarnessError> {
        self.record(Event::Died { node, how })?;
        if let Some(repair) = self.state.faults.note_exit(node) {
            self.record_fault(repair)?;
            self.execute_outbox()?;
        }
        Ok(())
    }

    fn record_result(&mut self, fault: Fault, result: Injection) -> Result<(), HarnessError> {
        self.record(Event::Injected { fault: Box::new(fault), result: Box::new(result) })
    }

    /// Passes an event to the generators, and adds it to the history.
    pub(super) fn record(&mut self, event: Event) -> Result<(), HarnessError> {
        self.workload.main.observe(&event);
        self.workload.finale.observe(&event);
        self.write(event)
    }

    fn write(&mut self, event: Event) -> Result<(), HarnessError> {
        let now = self.state.now();
        self.notify(&Notice::Recorded { now, event: &event })?;
        self.state.journal.add(now, event)
    }

    pub(super) fn notify(&mut self, notice: &Notice<'_>) -> Result<(), HarnessError> {
        for part in &mut self.parts {
            part.notice(notice, &self.state)?;
        }
        Ok(())
    }
}
