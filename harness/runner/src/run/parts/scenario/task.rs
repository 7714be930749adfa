//! Repeats the attempts of one call, command or condition at one node, until its expectation is decided.

use super::LOOK_INTERVAL;
use super::attempts::{Attempt, Attempts, Origin, Shown, note};
use crate::check::scenario::Remark;
use crate::run::engine::State;
use crate::spec::scenario::{CommandKind, End, Expectation, Expected, Line, Step, Strength, Subject, Target};
use cluster::{Attention, Ending};
use history::{NodeId, Time};
use std::time::Duration;

/// The timeout of a call in the background, which is meant to outlast the following steps.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest pause before a further attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The pause between two attempts while an expectation must hold.
const LASTING_PAUSE: Duration = Duration::from_millis(100);

/// The times of a step, with those in failovers worked out.
#[derive(Clone, Copy)]
pub struct Times {
    /// How long it may take until its expectation is met.
    pub limit: Duration,
    /// What its line says about that.
    pub within: Option<Duration>,
    /// For how long the expectation must then hold.
    pub lasting: Option<Duration>,
}

/// How a task has ended.
pub enum Outcome {
    /// The text says what was seen last.
    Met(String),
    /// What was seen contradicts a `must`.
    Violated(Remark),
    /// The expectation was not met, which is no anomaly.
    Missed(Remark),
    /// No attempt can be made.
    Impossible(Remark),
}

pub struct Task<'r> {
    pub line: &'r Line,
    /// Its node; `None` for the leader, and for a step without nodes.
    node: Option<NodeId>,
    /// How often its line was taken.
    pub count: u64,
    /// Whether its operation was interrupted on purpose. It then only awaits its open attempts.
    pub is_interrupted: bool,
    /// Whether a custom operation is a read.
    is_custom_read: bool,
    began: Time,
    /// The attempts without a result, each with its node.
    open: Vec<(Attempt, Option<NodeId>)>,
    /// Whether no node led when the last attempt was due, and how often it has tried a node all the same.
    lacks_leader: bool,
    guesses: usize,
    /// When the last attempt began.
    attempted: Option<Time>,
    /// When the next attempt is due.
    due: Time,
    /// The last result that has not met the expectation.
    missed: Option<Shown>,
    /// When the expectation was first met, if it must go on holding.
    met: Option<Time>,
    /// The last state that a condition has noted in the history, with the event.
    noted: Option<(String, usize)>,
}

/// A task ends, or is polled again at some time or after an earlier event.
pub type Polled = Result<Outcome, Time>;

impl<'r> Task<'r> {
    pub fn new(
        line: &'r Line,
        node: Option<NodeId>,
        count: u64,
        is_custom_read: bool,
        now: Time,
    ) -> Task<'r> {
        Task {
            line,
            node,
            count,
            is_interrupted: false,
            is_custom_read,
            began: now,
            open: Vec::new(),
            lacks_leader: false,
            guesses: 0,
            attempted: None,
            due: now,
            missed: None,
            met: None,
            noted: None,
        }
    }

    /// Returns whether its first attempt has begun.
    pub fn has_begun(&self) -> bool {
        self.attempted.is_some()
    }

    /// Returns whether the scenario is over only when this task is.
    pub fn is_awaited(&self) -> bool {
        !self.is_interrupted
            && self.line.expectation().is_some_and(|expected| {
                expected.strength != Strength::Implied && expected.expected != Expected::Any
            })
    }

    /// Ends the task as `stop NAME` does. Its command counts as a success, with the output so far.
    pub fn stop(mut self, attempts: &mut Attempts<'_>, state: &mut State<'_>) -> Option<Outcome> {
        if self.line.lasting.is_some() {
            let missed = self.missed.take()?;
            return self.met.is_none().then(|| self.give_up(missed, ""));
        }
        let (attempt, node) = self.open.pop()?;
        match attempts.result(self.origin(node), &attempt, Some(Ending::Success), state) {
            Ok(shown) => shown.filter(|shown| shown.is_met != Some(true)).map(|shown| self.conclude(shown)),
            Err(why) => Some(Outcome::Impossible(self.remark(why, Vec::new()))),
        }
    }

    pub fn poll(
        &mut self,
        times: Times,
        attempts: &mut Attempts<'_>,
        now: Time,
        state: &mut State<'_>,
    ) -> Polled {
        match self.advance(times, attempts, now, state) {
            Ok(polled) => polled,
            Err(why) => Ok(Outcome::Impossible(self.remark(why, Vec::new()))),
        }
    }

    fn origin(&self, node: Option<NodeId>) -> Origin<'r> {
        Origin { line: self.line, node, count: self.count }
    }

    fn remark(&self, what: String, events: Vec<usize>) -> Remark {
        Remark { line: self.line.number, step: self.line.text.clone(), what, events }
    }

    /// Returns when the task gives up, unless an attempt decides before.
    fn deadline(&self, times: Times) -> Time {
        match self.met {
            Some(_) => self.attempted.unwrap_or(self.began) + times.limit,
            None => self.began + times.limit,
        }
    }

    /// Takes the results of attempts, and begins the next one. The error says why none can be made.
    fn advance(
        &mut self,
        times: Times,
        attempts: &mut Attempts<'_>,
        now: Time,
        state: &mut State<'_>,
    ) -> Result<Polled, String> {
        // A command in the background may run for ever, as a lock or a watch does.
        let is_endless = self.line.in_background && times.within.is_none() && !self.is_awaited();
        let deadline = if is_endless && self.has_begun() { Time::NEVER } else { self.deadline(times) };
        for (attempt, node) in std::mem::take(&mut self.open) {
            let ending = (now >= deadline)
                .then(|| Ending::Unknown(format!("it had not ended after {:.1?}", times.limit)));
            match attempts.result(self.origin(node), &attempt, ending, state)? {
                None => self.open.push((attempt, node)),
                Some(shown) => {
                    if let Some(outcome) = self.judge(shown, times, now, state) {
                        return Ok(Ok(outcome));
                    }
                }
            }
        }

        if self.is_interrupted && self.open.is_empty() {
            return Ok(Ok(Outcome::Met(String::new())));
        }
        let due = if self.open.is_empty() { self.due } else { self.overlap(times, state) };
        let has_command = matches!(self.open.first(), Some((Attempt::Command(..), _)));
        let lacking = if now < due || now >= deadline && self.has_begun() && self.met.is_none() {
            None
        } else {
            match self.attempt(times, attempts, now, state)? {
                Begun::Attempt if matches!(self.line.step, Step::Condition { .. }) => return Ok(Err(now)),
                Begun::Attempt if matches!(self.line.step, Step::Call { .. }) => {
                    return Ok(Err(self.overlap(times, state)));
                }
                Begun::Attempt => return Ok(Err(self.deadline(times).min(self.overlap(times, state)))),
                Begun::Look(shown) => return Ok(self.judge(shown, times, now, state).ok_or(self.due)),
                Begun::Nothing(lacking) => Some(lacking),
            }
        };

        // A call ends by itself.
        if !self.open.is_empty() {
            let next = if lacking.is_some() || now >= deadline { Time::NEVER } else { due };
            return Ok(Err(if has_command { deadline.min(next) } else { next }));
        }
        if now < deadline {
            return Ok(Err(deadline.min(match lacking.as_deref() {
                Some(NO_LEADER) => attempts.names.next_look(now),
                Some(_) => now + LOOK_INTERVAL,
                None => due,
            })));
        }
        let limit = times.limit;
        Ok(Ok(match self.missed.take() {
            Some(missed) if matches!(self.line.step, Step::Condition { .. }) => {
                self.give_up(missed, &format!(" after {limit:.1?}"))
            }
            Some(missed) => {
                let leader = if self.lacks_leader { "; no node reported to lead" } else { "" };
                self.give_up(missed, &format!(", and no attempt did better within {limit:.1?}{leader}"))
            }
            None => self.without_attempt(&lacking.unwrap_or_default(), limit, attempts, state),
        }))
    }

    /// Returns the outcome of a task that could make no attempt in time.
    fn without_attempt(
        &self,
        lacking: &str,
        limit: Duration,
        attempts: &Attempts<'_>,
        state: &mut State<'_>,
    ) -> Outcome {
        if lacking != NO_LEADER {
            return Outcome::Impossible(self.remark(format!("{lacking} within {limit:.1?}"), Vec::new()));
        }
        let leaders = attempts.names.who_leads(&state.cluster.primaries(), state);
        let what = format!("{lacking} within {limit:.1?}; {leaders}");
        let remark = self.remark(what.clone(), vec![note(self.line, None, &what, state)]);
        if self.demands_result() { Outcome::Violated(remark) } else { Outcome::Impossible(remark) }
    }

    /// Returns when a further attempt begins beside those that are open. Otherwise one that hangs would use
    /// up the time of a `must`, although the system has recovered meanwhile.
    fn overlap(&self, times: Times, state: &State<'_>) -> Time {
        let Some(expectation) = self.line.expectation() else { return Time::NEVER };
        let is_repeatable = match &self.line.step {
            Step::Call { call, .. } => call.is_repeatable() || self.is_custom_read,
            Step::Command { to: Target::Session(_), .. } => false,
            // A program may need its time, and may not bear a second one beside it.
            Step::Command { command, .. } if matches!(command.kind, CommandKind::Line(_)) => {
                expectation.is_eventual
            }
            Step::Command { command, .. } if command.operation(None).is_some() => false,
            Step::Command { .. } => self.line.is_eventual() && !self.line.in_background,
            _ => false,
        };
        let may_overlap =
            is_repeatable && self.demands_result() && self.met.is_none() && expectation.needs_success();
        match self.attempted {
            Some(attempted) if may_overlap && matches!(self.line.step, Step::Call { .. }) => {
                attempted + self.further_timeout(attempted, state)
            }
            Some(attempted) if may_overlap => attempted + state.config.timeout.max(times.limit / 5),
            _ => Time::NEVER,
        }
    }

    /// Returns the timeout of a call that begins beside an open one. It must free its client for the next
    /// attempt, because a node has few clients.
    fn further_timeout(&self, begin: Time, state: &State<'_>) -> Duration {
        state.config.timeout.max(begin.since(self.began) / 4)
    }

    /// Begins an attempt, or looks at the subject of a condition.
    fn attempt(
        &mut self,
        times: Times,
        attempts: &mut Attempts<'_>,
        now: Time,
        state: &mut State<'_>,
    ) -> Result<Begun, String> {
        let mut node = self.node;
        match self.line.step.target() {
            Some(Target::Leader { of, except }) => {
                let among = attempts.names.resolve_except(of, except, state);
                let has_time = self.line.expectation().is_some_and(|expected| expected.is_eventual);
                let attention = if has_time { Attention::Soon } else { Attention::AtOnce };
                node = attempts.names.leader_among(&among, attention, now, state);
                self.lacks_leader = node.is_none();
                // A whole cluster must write, but its status page may hang. So the nodes are tried in turn.
                if node.is_none() && !self.line.meaning.is_empty() && now >= self.began + times.limit / 4 {
                    node = among.iter().copied().cycle().nth(self.guesses);
                    self.guesses += 1;
                }
                if node.is_none() {
                    return Ok(Begun::Nothing(NO_LEADER.to_owned()));
                }
            }
            Some(Target::Session(name)) => match attempts.results.get(name) {
                Some(named) if named.has_ended() => node = named.node,
                _ => return Ok(Begun::Nothing(format!("the last statement of {name} did not end"))),
            },
            _ => {}
        }

        let attempt = match (&self.line.step, node) {
            (Step::Call { call, .. }, Some(node)) => {
                if !state.clients.nodes.contains(&node) {
                    // A node that is still joining has no clients yet.
                    if self.line.expectation().is_none() && self.line.in_background {
                        return Ok(Begun::Look(Shown::of_state(None, "it served no clients".to_owned())));
                    }
                    if matches!(self.line.step.target(), Some(Target::Leader { .. })) {
                        return Ok(Begun::Nothing("the leader served no clients".to_owned()));
                    }
                    return Err(format!("{} serves no clients", attempts.names.described_node(node)));
                }
                let Some(number) =
                    attempts.calls.send(self.line.number, call, node, self.timeout(times, now, state), state)
                else {
                    return Ok(Begun::Nothing(
                        "no client of the node was free (raise --concurrency)".to_owned(),
                    ));
                };
                if let Some(name) = &self.line.result {
                    attempts.results.insert(name.clone(), self.origin(Some(node)).pending());
                }
                Attempt::Call(number)
            }
            (Step::Command { to, command, .. }, _) => {
                attempts.execute(self.origin(node), to, command, state)?
            }
            (Step::Condition { subject: Subject::Members, .. }, _) => Attempts::read_members(state),
            (Step::Condition { subject, expectation }, _) => {
                let Some(shown) = attempts.look(self.origin(node), (subject, expectation), now, state)?
                else {
                    return Ok(Begun::Nothing("the nodes did not report their state".to_owned()));
                };
                self.attempted = Some(now);
                return Ok(Begun::Look(shown));
            }
            _ => return Err("the step has no node".to_owned()),
        };
        self.attempted = Some(now);
        self.open.push((attempt, node));
        Ok(Begun::Attempt)
    }

    fn timeout(&self, times: Times, now: Time, state: &State<'_>) -> Duration {
        let is_single = self.line.in_background && times.lasting.is_none();
        let usual = if is_single { BACKGROUND_TIMEOUT } else { state.config.timeout };
        let limit = match times.within {
            _ if self.met.is_some() => return times.within.unwrap_or(usual) + self.line.patience,
            Some(within) => within + self.line.patience,
            None if self.line.is_eventual() => times.limit,
            None => return usual + self.line.patience,
        };
        let left = limit.saturating_sub(now.since(self.began)).max(RETRY_PAUSE);
        if self.open.is_empty() { left } else { left.min(self.further_timeout(now, state)) }
    }

    /// Decides what follows from a result. Returns `None` if the task goes on.
    fn judge(&mut self, mut shown: Shown, times: Times, now: Time, state: &mut State<'_>) -> Option<Outcome> {
        if matches!(self.line.step, Step::Condition { .. }) {
            let noted = self.noted.take().filter(|(what, _)| *what == shown.what);
            let (what, event) =
                noted.unwrap_or_else(|| (shown.what.clone(), note(self.line, None, &shown.what, state)));
            shown.events.push(event);
            self.noted = Some((what, event));
        }
        let Some(expectation) = self.line.expectation() else { return self.go_on_holding(shown, times, now) };
        // A command that only keeps running in the background may end with its node.
        let is_cut_off = expectation.strength == Strength::Implied
            && self.line.in_background
            && (shown.is_signalled || shown.end == End::Unknown);
        if shown.is_met == Some(true) || is_cut_off {
            return self.go_on_holding(shown, times, now);
        }

        if let Some(met) = self.met {
            let is_late = now >= met + times.lasting.unwrap_or_default() + times.limit;
            if shown.is_met.is_none() && expectation.is_negated && !is_late {
                self.due = now + LASTING_PAUSE;
                return None;
            }
            shown.what += &format!(", {:.1?} after the expectation was first met", now.since(met));
            return Some(self.conclude(shown));
        }
        if !self.may_retry(expectation, &shown) {
            return Some(self.conclude_early(shown, self.deadline(times) > now + RETRY_PAUSE));
        }
        // The pauses grow, so that a call that never succeeds does not fill the history.
        let pause = RETRY_PAUSE.max(now.since(self.began) / 10);
        // The last attempt of a `must` comes just before its limit.
        let latest = if self.demands_result() { self.deadline(times) - RETRY_PAUSE } else { Time::NEVER };
        self.due = if now < latest { latest.min(now + pause) } else { now + pause };
        self.missed = Some(shown);
        None
    }

    /// Ends the task after a result that meets the expectation, unless that must hold for longer.
    fn go_on_holding(&mut self, shown: Shown, times: Times, now: Time) -> Option<Outcome> {
        let Some(lasting) = times.lasting else { return Some(Outcome::Met(shown.what)) };
        let ends = *self.met.get_or_insert(now) + lasting;
        if now >= ends {
            return Some(Outcome::Met(shown.what));
        }
        // Earlier attempts that overlap this one are no part of the time in which it must hold.
        self.open.clear();
        self.count += 1;
        self.due = ends.min(now + LASTING_PAUSE);
        None
    }

    /// Returns whether a further attempt can meet the expectation, and does no harm.
    fn may_retry(&self, expectation: &Expectation, shown: &Shown) -> bool {
        let is_eventual = self.line.is_eventual();
        let is_contradicted = expectation.is_required() && shown.is_met == Some(false);
        match &self.line.step {
            Step::Condition { subject: Subject::Result(_), .. } if shown.end != End::Running => false,
            Step::Condition { .. } => is_eventual || !is_contradicted,
            Step::Command { .. }
                if is_eventual && !matches!(self.line.step.target(), Some(Target::Session(_))) =>
            {
                true
            }
            Step::Command { .. } => {
                shown.end == End::NoEffect && !is_contradicted && expectation.needs_success()
            }
            Step::Call { call, .. } => {
                // The word `eventually` asks for any custom operation to be repeated.
                let is_read = call.shape().is_read()
                    || self.is_custom_read
                    || expectation.is_eventual && call.shape().is_own();
                let is_harmless = match shown.end {
                    End::NoEffect => true,
                    End::Unknown => is_read || call.is_repeatable(),
                    _ => is_read || expectation.is_eventual && call.is_repeatable(),
                };
                let is_single =
                    self.line.in_background && self.line.lasting.is_none() && !expectation.is_eventual;
                // `within` alone is only the timeout of a call that must fail, or must not have some result.
                let is_wanted = expectation.is_eventual
                    || expectation.needs_success()
                        && (!is_contradicted || is_eventual && !expectation.is_negated);
                is_harmless && is_wanted && !is_single
            }
            _ => false,
        }
    }

    /// Returns whether it is an anomaly if no attempt decides about the expectation.
    fn demands_result(&self) -> bool {
        let is_observed = matches!(self.line.step, Step::Condition { subject: Subject::Leader { .. }, .. });
        let is_timed = self.line.is_eventual() || self.line.lasting.is_some();
        self.line.expectation().is_some_and(|expected| expected.is_required() && !expected.is_negated)
            && (is_timed || is_observed)
            && !self.line.is_optional
    }

    /// Concludes from a result after which no attempt is made. `has_time_left` is whether the limit would
    /// allow one.
    fn conclude_early(&self, mut shown: Shown, has_time_left: bool) -> Outcome {
        let is_open = has_time_left && shown.end == End::Unknown && !self.line.in_background;
        if is_open
            && self.line.is_eventual()
            && self.line.expectation().is_some_and(Expectation::needs_success)
        {
            shown.what +=
                ", so it may have taken effect and cannot be repeated; leave out the value of a write";
            return Outcome::Missed(self.remark(shown.what, shown.events));
        }
        self.conclude(shown)
    }

    fn give_up(&self, mut missed: Shown, when: &str) -> Outcome {
        missed.what += when;
        self.conclude(missed)
    }

    /// Returns the outcome for a last result that has not met the expectation.
    fn conclude(&self, shown: Shown) -> Outcome {
        let is_required = self.line.expectation().is_some_and(Expectation::is_required);
        let is_contradicted = shown.is_met == Some(false) || shown.end == End::Running;
        let remark = self.remark(shown.what, shown.events);
        if is_required && is_contradicted || self.demands_result() {
            Outcome::Violated(remark)
        } else {
            Outcome::Missed(remark)
        }
    }
}

const NO_LEADER: &str = "there was no leader";

/// What a task has done when its next attempt was due.
enum Begun {
    Attempt,
    Look(Shown),
    /// The text says what was lacking.
    Nothing(String),
}
