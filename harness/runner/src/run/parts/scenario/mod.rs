//! Takes the steps of a scenario, one after the other.
//!
//! Each iteration of the engine polls the current step. A step that is not done within its limit has not come
//! about. That is no anomaly: the main phase ends, and the run has not tested the scenario.
//!
//! A call, a command or a condition becomes a *task* for each of its nodes. A task makes *attempts* until its
//! expectation is decided, and may go on in the background.

mod attempts;
mod calls;
mod faults;
mod life_cycle;
mod limits;
mod load;
mod logs;
mod names;
mod operation;
mod rereads;
mod results;
mod rounds;
mod task;
mod tasks;

use crate::check::scenario::{Course, Remark};
use crate::run::engine::{Notice, Overtime, POLL_INTERVAL, Part, State};
use crate::spec::faults::registry;
use crate::spec::rules::Rules;
use crate::spec::scenario::{Driver, Line, Scenario, Step, Wait};
use crate::spec::setup::documented_isolation;
use attempts::Attempts;
use calls::Calls;
use cluster::HarnessError;
use faults::Faults;
use history::{CallKind, Event, Rng, Time};
use limits::{FIRST_LIMIT, Limits};
use load::Load;
use logs::Logs;
use names::Names;
use nemesis::Executor;
use rereads::Rereads;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use systems::SystemSpec;
use tasks::Tasks;

/// How often a step looks at something that causes no event.
const LOOK_INTERVAL: Duration = Duration::from_millis(2);

/// The result of polling a step.
enum Poll {
    Done,
    /// The step is polled again at this time, or after an earlier event. The text says what it lacks, if its
    /// limit ends first.
    Waiting(Time, &'static str),
    /// The step cannot come about, for this reason.
    Stuck(String),
}

/// The part that follows a scenario, and notes its [`Course`].
pub struct ScenarioSteps<'r> {
    scenario: &'r Scenario,
    course: &'r mut Course,
    /// The index of the current step.
    index: usize,
    current: Current,
    /// The index of the last step of each line that has not been taken, by its number.
    last_indexes: BTreeMap<usize, usize>,
    /// The blocks around the current step that have rounds, with the innermost last.
    rounds: Vec<rounds::Rounds>,
    /// Whether a step waits for the steps of an operation, and the last such operation.
    counts_steps: bool,
    operation: Option<operation::Operation>,
    tasks: Tasks<'r>,
    /// It exists if the steps make transactions, and the system may show a part of one.
    rereads: Option<Rereads>,
    faults: Faults,
    load: Load,
    /// The index of the last step that waits for a write of the load.
    last_wait_for_load: Option<usize>,
    limits: Limits,
    rng: Rng,
}

/// What the current step has done so far.
#[derive(Default)]
struct Current {
    began: Option<Time>,
    /// The end of a wait for a time.
    ends: Option<Time>,
    /// Whether the cluster learns its routine during that wait.
    is_learning: bool,
    has_requested_faults: bool,
    /// The number of its tasks that have begun.
    tasks: usize,
    /// Whether the step waits for the load, and a call has begun since it was polled.
    has_new_call: bool,
}

impl<'r> ScenarioSteps<'r> {
    /// Lets the steps that wait for the load know how a protocol chooses its coordinators.
    #[must_use]
    pub fn with_variant(mut self, variant: protocols::Variant) -> ScenarioSteps<'r> {
        self.load.lowest_coordinates = variant.lowest_coordinates;
        self
    }

    /// `run` is the run directory, unless the run has no files.
    pub fn new(
        scenario: &'r Scenario,
        course: &'r mut Course,
        system: &'r SystemSpec,
        run: Option<&Path>,
        rng: Rng,
    ) -> ScenarioSteps<'r> {
        let last_indexes: BTreeMap<usize, usize> =
            scenario.lines.iter().enumerate().map(|(index, line)| (line.number, index)).collect();
        *course = Course {
            steps: last_indexes.len(),
            title: scenario.title.clone(),
            lines: scenario.written.clone(),
            keys: scenario.key_names.clone(),
            has_load: scenario.has_load,
            likely_mistake: scenario.likely_mistake.clone(),
            isolation: documented_isolation(system),
            ..Course::default()
        };
        let attempts = Attempts {
            names: Names::new(&system.application().roles),
            calls: Calls::new(scenario),
            logs: Logs::new(scenario, run),
            results: BTreeMap::new(),
            driver: Driver::of(system),
            sessions: BTreeMap::new(),
            hand_overs: BTreeMap::new(),
            current: None,
        };
        let workloads = Rules::of_system(system).unwrap_or_default().workloads;
        let custom_reads = workloads.values().flat_map(|workload| workload.reads()).collect();
        let needs_rereads = !scenario.has_load
            && scenario.call_kinds().contains(&CallKind::Txn)
            && Rereads::are_needed(course.isolation.as_deref());
        ScenarioSteps {
            scenario,
            course,
            index: 0,
            current: Current::default(),
            last_indexes,
            rounds: Vec::new(),
            counts_steps: scenario.counts_steps(),
            operation: None,
            tasks: Tasks::new(attempts, custom_reads),
            rereads: needs_rereads.then(Rereads::default),
            faults: Faults::new(
                registry(system),
                matches!(system, SystemSpec::Defined(_)),
                rng.split("faults"),
            ),
            load: Load::new(system),
            last_wait_for_load: scenario.lines.iter().rposition(|line| line.step.awaits_load()),
            limits: Limits::new(scenario, system),
            rng,
        }
    }

    /// Lets the steps name zones, each of which stands for its nodes.
    pub fn with_zones(mut self, zones: BTreeMap<String, Vec<history::NodeId>>) -> Self {
        self.tasks.attempts.names.given.extend(zones);
        self
    }

    /// Returns whether no further step is taken. The expectations of calls in the background belong to the
    /// last step.
    fn is_over(&self) -> bool {
        let is_complete = self.index == self.scenario.lines.len() && !self.tasks.are_awaited();
        is_complete || self.course.stuck.is_some()
    }

    /// Takes all steps that are possible now, and polls all tasks. Returns when that must be done again.
    fn advance(&mut self, executor: &mut Executor, now: Time, state: &mut State<'_>) -> Time {
        loop {
            let next_step = self.take_steps(executor, now, state);
            if self.course.stuck.is_some() {
                return now;
            }
            let limits = Limits {
                patience: state.service.is_suspected.then_some(state.service.patience),
                ..self.limits
            };
            if let Some(next_task) = self.tasks.poll(|line| limits.of(line), now, state, self.course) {
                return if self.is_over() { now } else { next_step.min(next_task) };
            }
        }
    }

    /// Takes the steps that need not wait. Returns when the next one may be possible.
    fn take_steps(&mut self, executor: &mut Executor, now: Time, state: &mut State<'_>) -> Time {
        while self.course.stuck.is_none()
            && let Some(line) = self.scenario.lines.get(self.index)
        {
            if self.current.began.is_none()
                && let Some(rereads) = &mut self.rereads
            {
                match rereads.poll(now, state) {
                    Poll::Done => {}
                    Poll::Waiting(until, _) => return until,
                    Poll::Stuck(what) => return self.get_stuck(line, what),
                }
            }
            let is_fault = matches!(line.step, Step::Fault(_) | Step::Connect(_));
            if is_fault && self.current.began.is_none() && state.service.is_suspected {
                state.service.has_due_fault = true;
                return now;
            }

            if self.current.began.is_none() {
                self.begin_operation(now, state);
            }
            let began = *self.current.began.get_or_insert(now);
            self.course.began.entry(line.number).or_insert(now);
            let patience = state.service.is_suspected.then_some(state.service.patience);
            let limit = Limits { patience, ..self.limits }.of(line).limit;
            // A wait for a time and a task end by themselves, so the limit does not apply.
            let has_limit = !line.step.is_tried()
                && !matches!(
                    line.step,
                    Step::Wait(Wait::Time { .. } | Wait::Steps(_))
                        | Step::Members { must_complete: true, .. }
                );
            match self.poll(line, executor, now, state) {
                Poll::Done if line.step == Step::EndRound => match self.end_round() {
                    Ok(None) => self.end_step(line),
                    Ok(Some(first)) => (self.index, self.current) = (first, Current::default()),
                    Err(what) => return self.get_stuck(line, what),
                },
                Poll::Done => self.end_step(line),
                Poll::Waiting(until, _) if !has_limit => return until,
                Poll::Waiting(until, _) if now < began + limit => return until.min(now + POLL_INTERVAL),
                Poll::Waiting(_, lacking) => {
                    let mut what = format!("{lacking} within {limit:.1?}");
                    if matches!(line.step, Step::Name { .. }) {
                        what += &format!(
                            "; {}",
                            self.tasks.attempts.names.who_leads(&state.cluster.primaries(), state)
                        );
                    }
                    return self.get_stuck(line, what);
                }
                Poll::Stuck(what) => return self.get_stuck(line, what),
            }
        }
        Time::NEVER
    }

    fn get_stuck(&mut self, line: &Line, what: String) -> Time {
        self.course.stuck =
            Some(Remark { line: line.number, step: line.text.clone(), what, events: Vec::new() });
        Time::NEVER
    }

    fn end_step(&mut self, line: &Line) {
        if self.last_indexes.get(&line.number) == Some(&self.index) {
            self.last_indexes.remove(&line.number);
            self.course.taken += 1;
        }
        self.index += 1;
        self.current = Current::default();
    }

    fn poll(&mut self, line: &'r Line, executor: &mut Executor, now: Time, state: &mut State<'_>) -> Poll {
        // The engine records faults before calls, so a fault must wait until the calls before it are sent.
        if line.step.is_fault() && !state.requests.calls.is_empty() {
            return Poll::Waiting(now, "an earlier call was not sent");
        }
        let names = &mut self.tasks.attempts.names;

        match &line.step {
            Step::Name { name, pick, of, except } => {
                let poll = names.give(name, *pick, of, except, now, state, &mut self.rng);
                if matches!(poll, Poll::Done) {
                    self.course
                        .seen
                        .insert(line.number, names.of_system(&names.get(name).unwrap_or_default()));
                    self.tasks.attempts.results.remove(name);
                    if line.step.awaits_new_leader() {
                        self.measure_failover(now);
                    }
                }
                poll
            }
            step if step.is_tried() => {
                match self.tasks.take_step(self.index, line, &mut self.current.tasks, now, state) {
                    true => Poll::Done,
                    false => Poll::Waiting(Time::NEVER, ""),
                }
            }
            Step::End(name) => {
                self.tasks.stop(name, state, self.course);
                Poll::Done
            }
            Step::Load(runs) => {
                state.requests.is_load_stopped = !runs;
                Poll::Done
            }
            Step::ChangeStart(words, change) => {
                faults::change_start(line, &names.resolve(words, state), change, state)
                    .map_or_else(Poll::Stuck, |()| Poll::Done)
            }
            Step::Manner(words, manner) => {
                for node in names.resolve(words, state) {
                    state.cluster.set_manner(node, *manner);
                }
                Poll::Done
            }
            Step::BeginRound(each) => {
                self.begin_round(*each, state);
                Poll::Done
            }
            Step::EndRound => Poll::Done,
            Step::Members { must_complete: true, .. } if self.current.has_requested_faults => {
                self.poll_change(line, self.limits.of(line).limit, now, state)
            }
            Step::Wait(wait) => self.poll_wait(line, wait, executor, now, state),
            _ if !self.current.has_requested_faults => {
                self.current.has_requested_faults = true;
                self.course.is_tested_after_faults = false;
                let failover = self.limits.failover.unwrap_or_default();
                if let Err(why) = self.faults.request(line, names, failover, executor, now, state) {
                    return Poll::Stuck(why);
                }
                // Changes of the network that follow each other reach the cluster together.
                let next = self.scenario.lines.get(self.index + 1);
                if !self.faults.needs_results() && next.is_some_and(|next| next.step.is_fault()) {
                    return Poll::Done;
                }
                Poll::Waiting(now, "the fault was not injected")
            }
            _ => self.faults.poll(line.in_background, executor, now, state),
        }
    }

    fn poll_wait(
        &mut self,
        line: &Line,
        wait: &Wait,
        executor: &Executor,
        now: Time,
        state: &mut State<'_>,
    ) -> Poll {
        let began = self.current.began.unwrap_or(now);
        self.current.has_new_call = false;
        match wait {
            Wait::Time { shortest, longest } => {
                let failover = self.limits.failover.unwrap_or_default();
                let ends = *self.current.ends.get_or_insert_with(|| {
                    now + self.rng.span(shortest.duration(failover), longest.duration(failover))
                });
                let next = self.learn_routine(began, ends, now, state);
                if now >= ends { Poll::Done } else { Poll::Waiting(next, "") }
            }
            Wait::Steps(wait) => self.poll_steps(line, wait, now, state),
            Wait::Answers if self.tasks.are_answered() && state.requests.calls.is_empty() => Poll::Done,
            Wait::Answers => Poll::Waiting(Time::NEVER, "a call or a command had no outcome"),
            Wait::Result(name) if self.tasks.has(name) => Poll::Waiting(Time::NEVER, "it had not ended"),
            Wait::Result(_) => Poll::Done,
            Wait::Faults => self.faults.poll_all(executor, now, state),
            Wait::Write if self.load.has_written_since(began) => Poll::Done,
            Wait::Write => Poll::Waiting(Time::NEVER, "no write succeeded"),
            Wait::Request if self.load.has_request_since(began, state) => Poll::Done,
            Wait::OpenRequest if self.load.has_request_since(Time::ZERO, state) => Poll::Done,
            Wait::Request | Wait::OpenRequest => {
                Poll::Waiting(Time::NEVER, "the leader got no write to coordinate")
            }
            Wait::Log { nodes, text } => {
                let Attempts { logs, names, .. } = &mut self.tasks.attempts;
                logs.poll(&names.resolve(nodes, state), text, now)
            }
        }
    }

    /// Notes the time from the last fault to the leader that was just seen, if that leader is new.
    fn measure_failover(&mut self, now: Time) {
        let Some(fault) = self.faults.last_request else { return };
        let took = now.since(fault);
        // If the leader was there at the first look, `took` is not the length of its election. Such a time
        // counts only if no other is known.
        let failover = match self.limits.failover {
            Some(known) if self.tasks.attempts.names.has_waited => known.min(took),
            Some(known) => known,
            None => took,
        };
        self.limits.failover = Some(failover);
        self.course.failover_ms = Some(failover.as_millis() as u64);
    }
}

impl Part for ScenarioSteps<'_> {
    fn notice(&mut self, notice: &Notice<'_>, state: &State<'_>) -> Result<(), HarnessError> {
        match notice {
            Notice::Recorded { event, now } if !self.is_over() => {
                if let Some(last) = self.last_wait_for_load
                    && self.index <= last
                {
                    self.load.follow(event, *now, state);
                    self.current.has_new_call |= matches!(event, Event::Invoke { .. })
                        && self.scenario.lines[self.index].step.awaits_load();
                }
                if matches!(event, Event::Invoke { .. } | Event::Inject(_)) {
                    self.tasks.attempts.logs.begin_step(self.index, state);
                }
                let index = state.journal.events.next_index() as usize;
                self.tasks.attempts.calls.follow(event, index);
                self.faults.follow(event);
                if let Some(rereads) = &mut self.rereads {
                    rereads.follow(event, *now);
                }
            }
            Notice::PlanEnds => {
                self.course.unexamined = self.tasks.unexamined_failures(self.scenario);
                self.tasks.end_all();
                self.course.calls = self.tasks.attempts.calls.lines.clone();
                let names = &mut self.tasks.attempts.names;
                names.stop_watching(state);
                self.course.names = names.all_described();
                self.course.node_names = names.of_single_nodes();
            }
            _ => {}
        }
        if let Notice::Recorded { event: Event::Injected { fault, result }, .. } = notice {
            self.faults.follow_result(fault, result, self.course);
        }
        Ok(())
    }

    fn adjust_plan(&mut self, executor: &mut Executor, now: Time, state: &mut State<'_>) {
        if self.index == 0 {
            state.requests.is_load_stopped = self.scenario.has_load && !self.scenario.begins_with_load;
        }
        if state.service.is_awaited {
            // The time that the run waits for its system is no part of a step.
            self.current.began = None;
            self.current.ends = None;
            state.requests.wake_up = Time::NEVER;
            return;
        }
        state.requests.wake_up = match self.current.ends {
            // Most iterations of a run with load end here.
            Some(ends) if now.0 < ends.0 && self.tasks.are_answered() && !self.counts_steps => ends,
            _ => self.advance(executor, now, state),
        };
    }

    fn reacts_to_calls(&self) -> bool {
        self.current.has_new_call
    }

    fn ends_main_phase(&self) -> bool {
        self.is_over()
    }

    /// The steps have their own limits, so the time limit of the test does not apply.
    fn overtime(
        &mut self,
        _: &mut Executor,
        goes_on: bool,
        state: &mut State<'_>,
    ) -> Result<Overtime, HarnessError> {
        Ok(if goes_on { Overtime::Until(state.now() + FIRST_LIMIT) } else { Overtime::Over })
    }
}
