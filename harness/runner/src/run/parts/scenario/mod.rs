//! Takes the steps of a scenario, one after the other.
//!
//! Each iteration of the engine polls the current step. A step that is not done within its limit has not come
//! about. That is no anomaly: the main phase ends, and the run has not tested the scenario.

mod calls;
mod faults;
mod load;
mod logs;
mod names;
mod rereads;

use crate::check::scenario::{Course, Remark};
use crate::run::engine::{Notice, Overtime, POLL_INTERVAL, Part, State};
use crate::spec::faults::registry;
use crate::spec::scenario::{Line, Pick, Scenario, Step, Wait};
use crate::spec::setup::documented_isolation;
use calls::{CallProgress, Calls};
use cluster::HarnessError;
use faults::Faults;
use history::{CallKind, Event, Rng, Time};
use load::Load;
use logs::Logs;
use names::Names;
use nemesis::Executor;
use rereads::Rereads;
use std::path::Path;
use std::time::Duration;
use systems::SystemSpec;

/// How long a step may take until a failover is measured.
const FIRST_LIMIT: Duration = Duration::from_secs(30);
/// How many failovers a step may take afterwards, and the least time that this gives it.
const FAILOVERS_OF_LIMIT: u32 = 20;
const SHORTEST_LIMIT: Duration = Duration::from_secs(5);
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
    current: Current,
    names: Names<'r>,
    calls: Calls<'r>,
    /// It exists if the steps make transactions, and the system may show a part of one.
    rereads: Option<Rereads>,
    faults: Faults,
    load: Load,
    /// The index of the last step that waits for a write of the load.
    last_wait_for_load: Option<usize>,
    logs: Logs,
    /// The least time that the system has taken to replace a leader.
    failover: Option<Duration>,
    /// The limit of steps that start nodes.
    start_limit: Duration,
    /// The time that the longer steps of the scenario add to each limit.
    added_time: Duration,
    rng: Rng,
}

/// What the current step has done so far.
#[derive(Default)]
struct Current {
    began: Option<Time>,
    /// The end of a wait for a time.
    ends: Option<Time>,
    has_requested_faults: bool,
    call: CallProgress,
    /// Whether the step waits for the load, and a call has begun since it was polled.
    has_new_call: bool,
}

impl<'r> ScenarioSteps<'r> {
    /// `run` is the run directory, unless the run has no files.
    pub fn new(
        scenario: &'r Scenario,
        course: &'r mut Course,
        system: &'r SystemSpec,
        run: Option<&Path>,
        rng: Rng,
    ) -> ScenarioSteps<'r> {
        *course = Course {
            steps: scenario.lines.len(),
            has_load: scenario.has_load,
            likely_mistake: scenario.likely_mistake.clone(),
            isolation: documented_isolation(system),
            ..Course::default()
        };
        let start_seconds = match system {
            SystemSpec::Defined(definition) => definition.cluster.start_seconds.unwrap_or(0),
            _ => 0,
        };
        let needs_rereads = !scenario.has_load
            && scenario.call_kinds().contains(&CallKind::Txn)
            && Rereads::are_needed(course.isolation.as_deref());
        ScenarioSteps {
            scenario,
            course,
            current: Current::default(),
            names: Names::new(&system.application().roles),
            calls: Calls::new(scenario),
            rereads: needs_rereads.then(Rereads::default),
            faults: Faults::new(
                registry(system),
                matches!(system, SystemSpec::Defined(_)),
                rng.split("faults"),
            ),
            load: Load::new(system),
            last_wait_for_load: scenario.lines.iter().rposition(|line| line.step.awaits_load()),
            logs: Logs::new(scenario, run),
            failover: None,
            start_limit: Duration::from_secs(start_seconds).max(FIRST_LIMIT),
            added_time: scenario.added_time(),
            rng,
        }
    }

    /// Lets the steps name zones, each of which stands for its nodes.
    pub fn with_zones(mut self, zones: std::collections::BTreeMap<String, Vec<history::NodeId>>) -> Self {
        self.names.given.extend(zones);
        self
    }

    /// Returns whether no further step is taken. The expectations of calls in the background belong to the
    /// last step.
    fn is_over(&self) -> bool {
        let is_complete = self.course.taken == self.course.steps && !self.calls.has_open_expectations();
        is_complete || self.course.stuck.is_some()
    }

    fn limit_of(&self, line: &Line) -> Duration {
        let failover = self.failover.unwrap_or_default();
        match (line.limit, self.failover) {
            (Some(limit), _) => limit.duration(failover) + self.added_time,
            // The measured failover may include a longer step.
            (None, _) if !self.added_time.is_zero() => self.start_limit + self.added_time,
            (None, Some(_)) if !line.step.is_fault() => (FAILOVERS_OF_LIMIT * failover).max(SHORTEST_LIMIT),
            (None, _) => self.start_limit,
        }
    }

    /// Takes all steps that are possible now. Returns when the next may be.
    fn advance(&mut self, executor: &mut Executor, now: Time, state: &mut State<'_>) -> Time {
        while self.course.stuck.is_none()
            && let Some(line) = self.scenario.lines.get(self.course.taken)
        {
            if self.current.began.is_none()
                && let Some(rereads) = &mut self.rereads
            {
                match rereads.poll(now, state) {
                    Poll::Done => {}
                    Poll::Waiting(until, _) => return until,
                    Poll::Stuck(what) => {
                        let step = line.text.clone();
                        self.course.stuck =
                            Some(Remark { line: line.number, step, what, events: Vec::new() });
                        break;
                    }
                }
            }
            let is_fault = matches!(line.step, Step::Fault(_) | Step::Connect(_));
            if is_fault && self.current.began.is_none() && state.service.is_suspected {
                state.service.has_due_fault = true;
                return now;
            }

            let began = *self.current.began.get_or_insert(now);
            let mut limit = self.limit_of(line);
            // A system that fails without a fault gets its whole patience, because it may only be starting.
            if line.limit.is_none() && state.service.is_suspected {
                limit = limit.max(state.service.patience);
            }
            // A wait for a time and a call in progress end by themselves, so the limit does not apply.
            let has_limit = !matches!(line.step, Step::Wait(Wait::Time { .. })) && !self.current.call.is_open;

            let what = match self.poll(line, executor, now, state) {
                Poll::Done => {
                    self.course.taken += 1;
                    self.current = Current::default();
                    continue;
                }
                Poll::Waiting(until, _) if !has_limit => return until,
                Poll::Waiting(until, _) if now < self.current.call.began.unwrap_or(began) + limit => {
                    return until.min(now + POLL_INTERVAL);
                }
                Poll::Waiting(_, lacking) => match self.current.call.last_attempt.take() {
                    Some(mut attempt) => {
                        attempt.what += &format!(", and no attempt did better within {limit:.1?}");
                        if self.calls.give_up(line, attempt, self.course) {
                            self.course.taken += 1;
                            self.current = Current::default();
                        }
                        continue;
                    }
                    None => format!("{lacking} within {limit:.1?}"),
                },
                Poll::Stuck(why) => why,
            };
            self.course.stuck =
                Some(Remark { line: line.number, step: line.text.clone(), what, events: Vec::new() });
        }
        if self.is_over() { now } else { Time::NEVER }
    }

    fn poll(&mut self, line: &'r Line, executor: &mut Executor, now: Time, state: &mut State<'_>) -> Poll {
        // The engine records faults before calls, so a fault must wait until the calls before it are sent.
        if line.step.is_fault() && !state.requests.calls.is_empty() {
            return Poll::Waiting(now, "an earlier call was not sent");
        }
        let failover = self.failover.unwrap_or_default();

        match &line.step {
            Step::Name { name, pick, of, except } => {
                let poll = self.names.give(name, *pick, of, except, now, state, &mut self.rng);
                if matches!(poll, Poll::Done) && *pick == Pick::Leader && line.step.awaits_new_leader() {
                    self.measure_failover(now);
                }
                poll
            }
            Step::Call { .. } => {
                let timeout = line.limit.map(|limit| limit.duration(failover));
                self.calls.poll(line, timeout, &mut self.current.call, &mut self.names, now, state)
            }
            Step::Wait(wait) => self.poll_wait(wait, executor, now, state),
            _ if !self.current.has_requested_faults => {
                self.current.has_requested_faults = true;
                if let Err(why) = self.faults.request(line, &self.names, failover, executor, now, state) {
                    return Poll::Stuck(why);
                }
                // Changes of the network that follow each other reach the cluster together.
                let next = self.scenario.lines.get(self.course.taken + 1);
                if !self.faults.needs_results() && next.is_some_and(|next| next.step.is_fault()) {
                    return Poll::Done;
                }
                Poll::Waiting(now, "the fault was not injected")
            }
            _ => self.faults.poll(line.in_background, executor, now, state),
        }
    }

    fn poll_wait(&mut self, wait: &Wait, executor: &Executor, now: Time, state: &State<'_>) -> Poll {
        let began = self.current.began.unwrap_or(now);
        self.current.has_new_call = false;
        match wait {
            Wait::Time { shortest, longest } => {
                let failover = self.failover.unwrap_or_default();
                let ends = *self.current.ends.get_or_insert_with(|| {
                    now + self.rng.span(shortest.duration(failover), longest.duration(failover))
                });
                if now >= ends { Poll::Done } else { Poll::Waiting(ends, "") }
            }
            Wait::Answers if self.calls.are_answered(state) => Poll::Done,
            Wait::Answers => Poll::Waiting(Time::NEVER, "a call had no outcome"),
            Wait::Faults => self.faults.poll_all(executor, now, state),
            Wait::Write if self.load.has_written_since(began) => Poll::Done,
            Wait::Write => Poll::Waiting(Time::NEVER, "no write succeeded"),
            Wait::Request if self.load.has_request_since(began, state) => Poll::Done,
            Wait::OpenRequest if self.load.has_request_since(Time::ZERO, state) => Poll::Done,
            Wait::Request | Wait::OpenRequest => {
                Poll::Waiting(Time::NEVER, "the leader got no write to coordinate")
            }
            Wait::Log { nodes, text } => self.logs.poll(&self.names.resolve(nodes, state), text, now),
        }
    }

    /// Notes the time from the last fault to the leader that was just seen, if that leader is new.
    fn measure_failover(&mut self, now: Time) {
        let Some(fault) = self.faults.last_request else { return };
        let took = now.since(fault);
        // If the leader was there at the first look, `took` is not the length of its election. Such a time
        // counts only if no other is known.
        let failover = match self.failover {
            Some(known) if self.names.has_waited => known.min(took),
            Some(known) => known,
            None => took,
        };
        self.failover = Some(failover);
        self.course.failover_ms = Some(failover.as_millis() as u64);
    }
}

impl Part for ScenarioSteps<'_> {
    fn notice(&mut self, notice: &Notice<'_>, state: &State<'_>) -> Result<(), HarnessError> {
        match notice {
            Notice::Recorded { event, now } if !self.is_over() => {
                if let Some(last) = self.last_wait_for_load
                    && self.course.taken <= last
                {
                    self.load.follow(event, *now, state);
                    self.current.has_new_call |= matches!(event, Event::Invoke { .. })
                        && self.scenario.lines[self.course.taken].step.awaits_load();
                }
                if matches!(event, Event::Invoke { .. } | Event::Inject(_)) {
                    self.logs.skip_to_end(self.course.taken, state);
                }
                let index = state.journal.events.next_index() as usize;
                self.calls.follow(event, index, &mut self.current.call, self.course);
                self.faults.follow(event);
                if let Some(rereads) = &mut self.rereads {
                    rereads.follow(event, *now);
                }
            }
            Notice::PlanEnds => {
                self.names.stop_watching(state);
                self.course.names = self.names.described();
            }
            _ => {}
        }
        if let Notice::Recorded { event: Event::Injected { fault, result }, .. } = notice {
            self.faults.follow_result(fault, result, self.course);
        }
        Ok(())
    }

    fn adjust_plan(&mut self, executor: &mut Executor, now: Time, state: &mut State<'_>) {
        if state.service.is_awaited {
            // The time that the run waits for its system is no part of a step.
            self.current.began = None;
            self.current.ends = None;
            state.requests.wake_up = Time::NEVER;
            return;
        }
        state.requests.wake_up = match self.current.ends {
            // Most iterations of a run with load end here.
            Some(ends) if now.0 < ends.0 => ends,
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
