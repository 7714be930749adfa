//! Lets the plan wait until the system serves, so that no fault cures a deadlock or keeps a slow server from
//! starting.
//!
//! During a *wait*, no fault begins, repairs go on, and the main phase gets the time back. The load soon
//! slows down to a trickle, and the first suspect of the monitor is probed. The probes are calls of new
//! clients, and the history has them, because later reads see their effects. The wait ends when each suspect
//! has been served, or when the patience is over.

use crate::check::stalls::{FreshValues, Overdue, Watch};
use crate::run::engine::{CallRequest, Notice, Overtime, POLL_INTERVAL, Part, State};
use checkers::progress::{SUSPICION, Scope, Sensitivity, Subject, Suspect};
use cluster::HarnessError;
use history::{Event, NodeId, ProcessId, Time};
use nemesis::Executor;
use std::time::Duration;

/// How long the plan is postponed at a time. The engine wakes up that often anyway.
const STEP: Duration = POLL_INTERVAL;
/// How long the load alone may end a wait, and how long a fault may then take to begin.
const MOMENT: Duration = Duration::from_millis(500);
/// A system is still starting if a class of calls has failed for this long, and has never succeeded.
const SLOW_START: Duration = Duration::from_secs(1);
/// How long after the beginning of the main phase that is looked for.
const START: Duration = Duration::from_secs(5);
/// How long the load runs at most between a wait and its fault, which then has data to act on.
const LONGEST_RESPITE: Duration = Duration::from_secs(2);
/// The least number of calls that the load makes between two pauses of a wait.
const TRICKLE: u32 = 10;
/// The values of probes begin here, which no workload reaches. They fit into 32 bits with a sign.
const FIRST_VALUE: i64 = 1_000_000_000;

/// When the plan of a run waits, and what it may do meanwhile.
#[derive(Debug, Clone, Copy)]
pub struct Policy {
    /// What keeps a due fault waiting; `None` if faults must keep their times.
    pub sensitivity: Option<Sensitivity>,
    /// Whether the plan waits for the first success of each class of calls.
    pub awaits_start: bool,
    /// Whether a fault waits for a success after each restart.
    pub awaits_restarts: bool,
    /// Whether the times of the plan were drawn. Its extension then waits after each restart.
    pub is_drawn: bool,
    pub has_scenario: bool,
    /// Whether the checkers allow for further calls like those of the workload.
    pub may_probe: bool,
    /// Whether a workload draws the calls. It may then repeat a custom operation on one of its keys.
    pub has_load: bool,
    /// Whether a stall ends the main phase, so that the nodes can be examined as they are.
    pub ends_at_stall: bool,
}

/// The part that feeds the monitor of progress, and lets the plan wait for its suspects.
pub struct AwaitService<'r> {
    watch: &'r mut Watch,
    policy: Policy,
    wait: Option<Wait>,
    /// The fault of the last wait may begin until this time, whatever else has failed meanwhile.
    free_until: Time,
    /// When the suspects are next looked at without a due fault, and when that was first done.
    next_look: Time,
    first_look: Option<Time>,
    is_overtime: bool,
    values: FreshValues,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    DueFault,
    Start,
    /// The main phase would end, and the suspects cannot be tried afterwards.
    End,
}

struct Wait {
    reason: Reason,
    began: Time,
    /// The plan is postponed until this time.
    covered: Time,
    /// When the plan goes on, once the system has served.
    ends: Option<Time>,
    round: Option<Round>,
    /// The client of the last probe, and whether that has completed.
    probe: Option<(ProcessId, bool)>,
}

/// The probes of one subject, one for each node.
struct Round {
    subject: Subject,
    begins: Time,
    untried: Vec<NodeId>,
}

impl Wait {
    fn new(reason: Reason, began: Time) -> Wait {
        Wait { reason, began, covered: began, ends: None, round: None, probe: None }
    }
}

impl<'r> AwaitService<'r> {
    pub fn new(watch: &'r mut Watch, policy: Policy) -> AwaitService<'r> {
        AwaitService {
            watch,
            policy,
            wait: None,
            free_until: Time::ZERO,
            next_look: Time::ZERO,
            first_look: None,
            is_overtime: false,
            values: FreshValues::above(FIRST_VALUE),
        }
    }

    fn may_wait(&self) -> bool {
        self.policy.sensitivity.is_some() && self.watch.overdue.is_none()
    }

    /// Returns the wait that the moment calls for. It may turn out to have nothing to wait for.
    fn new_wait(&mut self, executor: &mut Executor, now: Time, state: &mut State<'_>) -> Option<Wait> {
        let is_requested = std::mem::take(&mut state.service.has_due_fault);
        if now < self.free_until {
            return None;
        }
        if is_requested {
            return Some(Wait::new(Reason::DueFault, now));
        }
        if executor.next_due() <= now {
            if self.policy.awaits_restarts {
                executor.part_fault_from_repairs(now);
            }
            if let Some(due) = executor.due_fault(now) {
                return Some(Wait { covered: due, ..Wait::new(Reason::DueFault, now) });
            }
        }

        // A scenario without load has few events, and its next step may follow a failure at once.
        if now < self.next_look && self.policy.sensitivity != Some(Sensitivity::Any) {
            return None;
        }
        self.next_look = now + POLL_INTERVAL;
        if self.policy.has_scenario {
            state.service.is_suspected = !self.suspects(Reason::DueFault, now, state).is_empty();
        }
        let first_look = *self.first_look.get_or_insert(now);
        if self.policy.awaits_start && now < first_look + START && self.watch.monitor.fault_kinds().is_empty()
        {
            return Some(Wait::new(Reason::Start, now));
        }
        let is_extended = self.is_overtime && self.policy.is_drawn;
        (is_extended && self.watch.monitor.unserved_restart().is_some())
            .then(|| Wait::new(Reason::DueFault, now))
    }

    /// Returns the suspects that are a reason to wait.
    fn suspects(&self, reason: Reason, now: Time, state: &State<'_>) -> Vec<Suspect> {
        let Watch { monitor, terms, .. } = &*self.watch;
        let sensitivity = match reason {
            Reason::DueFault => self.policy.sensitivity.unwrap_or(Sensitivity::Lasting),
            Reason::Start => Sensitivity::Any,
            Reason::End => Sensitivity::Lasting,
        };
        let mut suspects = monitor.suspects(now, sensitivity, &state.clients.nodes);
        suspects.retain(|suspect| match reason {
            Reason::DueFault => true,
            Reason::Start => {
                suspect.subject.scope == Scope::All
                    && suspect.last_success.is_none()
                    && now.since(suspect.first_failure.began) >= SLOW_START
            }
            Reason::End => !terms.can_decide(&suspect.subject.class),
        });
        suspects
    }

    fn can_probe(&self, subject: &Subject) -> bool {
        if subject.class.is_custom() {
            self.policy.has_load && subject.is_custom_key()
        } else {
            self.policy.may_probe
        }
    }

    /// Returns whether a wait must go on, and makes its next probe.
    fn is_unserved(
        &mut self,
        wait: &mut Wait,
        executor: &Executor,
        now: Time,
        state: &mut State<'_>,
    ) -> bool {
        if self.watch.has_lost_node(&*state.cluster) {
            return false;
        }
        let Watch { monitor, terms, .. } = &*self.watch;
        let waited = now.since(wait.began);
        // Waiting shows nothing about calls that are not made any more.
        let recently = now - (terms.timeout + SUSPICION + 4 * terms.pause(waited));
        // A system under load always has new failures, so later ones are left to the next wait.
        let latest = wait.began.max(monitor.calm_since()) + SLOW_START;
        let suspect = self.suspects(wait.reason, now, state).into_iter().find(|suspect| {
            // The workload for an API makes its own probes, because only it knows which data they may change.
            let is_tried = self.can_probe(&suspect.subject)
                || suspect.subject.class.is_of_api()
                || suspect.last_failure.ended >= recently;
            is_tried && suspect.first_failure.began <= latest
        });
        let is_too_long = waited >= 2 * terms.patience;

        let Some(suspect) = suspect else {
            state.service.calls_left = None;
            let is_repairing = state.faults.in_progress > 0;
            let awaits_restarts = self.policy.awaits_restarts || self.is_overtime && self.policy.is_drawn;
            return wait.reason == Reason::DueFault
                && awaits_restarts
                && !is_too_long
                && monitor.unserved_restart().is_some_and(|sign| is_repairing || sign >= recently)
                && (is_repairing || monitor.is_calm() || executor.has_repair_ahead());
        };

        let has_stalled = waited >= terms.least_wait()
            && monitor.has_stalled(&suspect.subject, terms.patience, &state.clients.nodes);
        if has_stalled || is_too_long {
            self.watch.overdue = Some(Overdue { suspect, has_stalled });
            state.service.has_given_up = has_stalled;
            // The main phase ends only after this iteration, in which the due fault must not begin.
            return self.ends_main_phase();
        }
        if waited >= SUSPICION {
            state.service.calls_left.get_or_insert(0);
        }
        if waited >= MOMENT {
            self.probe(wait, &suspect.subject, now, state);
        }
        true
    }

    /// Makes the next probe of a subject if it is due. After each round, the load may make a few calls.
    fn probe(&mut self, wait: &mut Wait, subject: &Subject, now: Time, state: &mut State<'_>) {
        match wait.probe {
            Some((_, false)) => return,
            Some((process, true)) => state.cluster.retire(process),
            None => {}
        }
        wait.probe = None;

        let waited = now.since(wait.began);
        let nodes = if self.can_probe(subject) { subject.nodes(&state.clients.nodes) } else { Vec::new() };
        wait.round.take_if(|round| round.subject != *subject);
        let round = wait.round.get_or_insert_with(|| Round {
            subject: subject.clone(),
            begins: now,
            untried: nodes.clone(),
        });
        if now < round.begins {
            return;
        }

        let (Some(node), Some(mut call)) =
            (round.untried.last().copied(), self.watch.monitor.sample(subject))
        else {
            round.untried = nodes;
            round.begins = now + self.watch.terms.pause(waited);
            if let Some(calls_left) = &mut state.service.calls_left {
                *calls_left = state.config.concurrency.max(TRICKLE);
            }
            return;
        };
        self.values.renew(&mut call);
        if let Some(operation) = self.watch.monitor.keyed_operation(&call) {
            self.values.renew_arguments(&mut call, &operation.unique);
        }
        if let Some(process) = state.clients.reserve_guest(&call) {
            let timeout = self.watch.terms.timeout_of_probe(waited);
            state.requests.calls.push(CallRequest { process, node, call, timeout });
            round.untried.pop();
            wait.probe = Some((process, false));
        }
    }

    /// Postpones the plan by another step, unless the wait is over. Returns whether it goes on.
    fn continue_wait(
        &mut self,
        wait: &mut Wait,
        executor: &mut Executor,
        now: Time,
        state: &mut State<'_>,
    ) -> bool {
        if wait.ends.is_none() && !self.is_unserved(wait, executor, now, state) {
            state.service.calls_left = None;
            let waited = now.since(wait.began);
            let needs_respite = waited >= SLOW_START && self.watch.overdue.is_none();
            wait.ends = Some(if needs_respite { now + (waited / 2).min(LONGEST_RESPITE) } else { now });
        }
        if wait.ends.is_some_and(|ends| now >= ends) {
            if wait.reason == Reason::DueFault {
                self.free_until = now + MOMENT;
                state.service.is_suspected = false;
            }
            return false;
        }

        let by = now.since(wait.covered) + STEP;
        executor.postpone_faults(by);
        state.service.delay += by;
        wait.covered = now + STEP;
        true
    }
}

impl Part for AwaitService<'_> {
    fn notice(&mut self, notice: &Notice<'_>, _: &State<'_>) -> Result<(), HarnessError> {
        match notice {
            Notice::Recorded { now, event } => {
                self.watch.observe(*now, event);
                if let Event::Complete { process, .. } = event
                    && let Some(Wait { probe: Some((prober, has_completed)), .. }) = &mut self.wait
                {
                    *has_completed |= prober == process;
                }
            }
            Notice::FaultBegins => self.free_until = Time::ZERO,
            _ => {}
        }
        Ok(())
    }

    fn adjust_plan(&mut self, executor: &mut Executor, now: Time, state: &mut State<'_>) {
        if !self.may_wait() {
            state.service.is_suspected = false;
            return;
        }
        let Some(mut wait) = self.wait.take().or_else(|| self.new_wait(executor, now, state)) else { return };
        state.service.is_awaited = now < wait.covered || self.continue_wait(&mut wait, executor, now, state);
        if state.service.is_awaited {
            self.wait = Some(wait);
        }
    }

    fn ends_main_phase(&self) -> bool {
        let overdue = self.watch.overdue.as_ref();
        self.policy.ends_at_stall
            && overdue.is_some_and(|overdue| overdue.has_stalled && overdue.suspect.must_work)
    }

    fn overtime(
        &mut self,
        _: &mut Executor,
        goes_on: bool,
        state: &mut State<'_>,
    ) -> Result<Overtime, HarnessError> {
        let is_first = !std::mem::replace(&mut self.is_overtime, true);
        if !goes_on || !self.may_wait() {
            return Ok(Overtime::Over);
        }
        // The time of the last look serves as the present, because reading the clock would change histories.
        if is_first && self.wait.is_none() && !self.suspects(Reason::End, self.next_look, state).is_empty() {
            self.wait = Some(Wait::new(Reason::End, state.now()));
        }
        Ok(if self.wait.is_some() { Overtime::Until(state.now() + POLL_INTERVAL) } else { Overtime::Over })
    }
}
