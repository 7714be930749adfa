//! Makes single attempts of calls and commands, and looks at the subjects of conditions.

use super::calls::{CallNumber, Calls};
use super::logs::Logs;
use super::names::Names;
use super::results::{Named, Progress, Results, Values};
use crate::run::engine::State;
use crate::spec::scenario::{
    CommandKind, CommandTemplate, Destination, Driver, End, Expectation, Expected, Finding, Line, Seen,
    Subject, Target,
};
use crate::spec::secrets::tokens;
use cluster::{Attention, Command, Ending, Execution, Session};
use history::wording::shortened;
use history::{NodeId, StepNote, Time};
use std::collections::BTreeMap;
use std::time::Duration;

/// The number of characters of a command that the history has.
const RECORDED: usize = 2_000;

/// How long after its request a hand-over may take, before it counts as failed.
const HAND_OVER_TIME: Duration = Duration::from_secs(3);

/// An attempt that has begun.
pub enum Attempt {
    Call(CallNumber),
    /// A command, with the event of its beginning. The members are read by a command without one.
    Command(Execution, Option<usize>),
}

/// What an attempt or a look has shown.
pub struct Shown {
    /// How it relates to the expectation of its line; `None` if that does not decide.
    pub is_met: Option<bool>,
    pub end: End,
    /// Whether a signal has ended its program, as one that stops its node does.
    pub is_signalled: bool,
    /// What was there, for a message.
    pub what: String,
    pub events: Vec<usize>,
}

/// What the attempts of all steps share.
pub struct Attempts<'r> {
    pub names: Names<'r>,
    pub calls: Calls,
    pub logs: Logs,
    pub results: Results,
    /// The driver of the clients, if it executes statements.
    pub driver: Option<Driver>,
    /// The connection for the statements in the foreground, by node, driver and port.
    pub sessions: BTreeMap<(NodeId, Option<Driver>, Option<String>), Session>,
    /// The next leader of each hand-over, and when it must lead, by the event of its request.
    pub hand_overs: BTreeMap<usize, (NodeId, Time)>,
    /// The index that the nodes must reach to be current, with the line and its count.
    pub current: Option<((usize, u64), u64)>,
}

/// The line of an attempt, its node, and how often the line was taken.
#[derive(Clone, Copy)]
pub struct Origin<'r> {
    pub line: &'r Line,
    pub node: Option<NodeId>,
    pub count: u64,
}

impl Origin<'_> {
    /// Returns its result before there is an outcome.
    pub fn pending(self) -> Named {
        Named { origin: (self.line.number, self.count), node: self.node, ..Named::default() }
    }
}

/// Adds a note to the history, and returns the index that its event will have.
pub fn note(line: &Line, node: Option<NodeId>, text: &str, state: &mut State<'_>) -> usize {
    let index = state.journal.events.next_index() as usize + state.requests.notes.len();
    state.requests.notes.push(StepNote { line: line.number, node, text: shortened(text, RECORDED) });
    index
}

impl Attempts<'_> {
    fn values<'v>(&'v self, of: Origin<'_>, state: &'v State<'_>) -> Values<'v> {
        Values {
            results: &self.results,
            names: &self.names,
            cluster: &*state.cluster,
            node: of.node,
            count: of.count,
        }
    }

    /// Begins a command.
    pub fn execute(
        &mut self,
        of: Origin<'_>,
        to: &Target,
        template: &CommandTemplate,
        state: &mut State<'_>,
    ) -> Result<Attempt, String> {
        let own_session = self.own_session(of.line, to, template);
        let (session, driver) = match (&own_session, &template.kind, of.node) {
            (Some(own), ..) => own.clone(),
            (None, CommandKind::Statement { driver, .. }, Some(node)) => {
                let key = (node, driver.or(self.driver), template.port.clone());
                (self.sessions.entry(key).or_default().clone(), self.driver)
            }
            _ => (Session::default(), None),
        };
        let subject = match &template.kind {
            CommandKind::HandOver(next) => match self.names.of_word(next).as_deref() {
                Some([next]) => Some(*next),
                _ => return Err(format!("{next} must stand for one node")),
            },
            _ => None,
        };
        let destination = Destination { node: of.node, subject, driver, session };
        let (command, text) = template.fill(destination, &mut |name| self.values(of, state).get(name))?;

        self.logs.skip_to_end(state);
        let event = note(of.line, of.node, &format!("→ {text}"), state);
        let execution = match subject {
            Some(next) if of.node == Some(next) => Execution::ended(Ending::Success, String::new()),
            _ => state.cluster.execute(command),
        };
        self.hand_overs.extend(subject.map(|next| (event, (next, state.now() + HAND_OVER_TIME))));
        if let Some(name) = &of.line.result {
            let state = Progress::Running(execution.answer.clone());
            self.results.insert(
                name.clone(),
                Named { state, session: own_session, events: vec![event], ..of.pending() },
            );
        }
        Ok(Attempt::Command(execution, Some(event)))
    }

    /// Returns the session of a statement in the background, or of one that goes to the name of such a one.
    fn own_session(
        &self,
        line: &Line,
        to: &Target,
        template: &CommandTemplate,
    ) -> Option<(Session, Option<Driver>)> {
        match (to, &template.kind) {
            (Target::Session(name), _) => {
                let (session, driver) = self.results.get(name)?.session.clone().unwrap_or_default();
                Some((Session { continues: true, ..session }, driver))
            }
            (_, CommandKind::Statement { driver, .. }) if line.in_background => {
                Some((Session::default(), driver.or(self.driver)))
            }
            _ => None,
        }
    }

    /// Returns what an attempt has shown, if it has ended. `ending` ends a command that still runs.
    ///
    /// # Errors
    /// If the step is impossible.
    pub fn result(
        &mut self,
        of: Origin<'_>,
        attempt: &Attempt,
        ending: Option<Ending>,
        state: &mut State<'_>,
    ) -> Result<Option<Shown>, String> {
        let (mut seen, events) = match attempt {
            Attempt::Call(number) => {
                let Some(completed) = self.calls.take(*number, state) else { return Ok(None) };
                (Seen::of_outcome(&completed.outcome), completed.events)
            }
            Attempt::Command(execution, began) => {
                let mut answer = execution.answer.lock();
                answer.ending = answer.ending.take().or(ending);
                if let Some(began) = *began
                    && answer.ending == Some(Ending::Success)
                {
                    match self.has_handed_over(began, state) {
                        None => return Ok(None),
                        Some(Ok(())) => {}
                        Some(Err(why)) => {
                            answer.ending = Some(Ending::Failure);
                            answer.errors = why;
                        }
                    }
                }
                let mut seen = match &answer.ending {
                    None => return Ok(None),
                    Some(Ending::Impossible(why)) => return Err(why.clone()),
                    Some(_) => Seen::of_answer(&answer),
                };
                drop(answer);
                let Some(began) = began else { return Ok(Some(self.members(of.line, &seen, state))) };
                for token in tokens::in_answer(&of.line.text, &seen.value) {
                    note(of.line, of.node, &format!("{}{token}", tokens::IN_NOTE), state);
                    seen.hide(&token);
                }
                let ended = note(of.line, of.node, &format!("← {}", seen.summary), state);
                (seen, vec![*began, ended])
            }
        };

        let place =
            of.node.map(|node| format!(" at {}", self.names.described_node(node))).unwrap_or_default();
        let shown = self.compare(of, &seen, &format!("the outcome{place}"), events.clone(), state)?;
        if let Some(name) = &of.line.result {
            seen.value =
                of.line.expectation().and_then(|expected| expected.captured(&seen)).unwrap_or(seen.value);
            let named = self.results.entry(name.clone()).or_insert_with(|| of.pending());
            // A later line may have given the name to something else.
            if named.origin == of.pending().origin {
                let session = named.session.take();
                *named = Named { state: Progress::Ended(seen), session, events, ..of.pending() };
            }
        }
        Ok(Some(shown))
    }

    /// Returns whether the command with this event has led to its next leader, if it is a hand-over. Returns
    /// `None` while that is open.
    fn has_handed_over(&mut self, began: usize, state: &State<'_>) -> Option<Result<(), String>> {
        let Some(&(next, deadline)) = self.hand_overs.get(&began) else { return Some(Ok(())) };
        let now = state.now();
        let leaders = self.names.leaders_among(&state.cluster.nodes(), Attention::AtOnce, now, state)?;
        if !leaders.contains(&next) && now < deadline {
            return None;
        }
        self.names.stop_watching(state);
        if leaders.contains(&next) {
            return Some(Ok(()));
        }
        Some(Err(format!(
            "it was accepted, but after {HAND_OVER_TIME:?} {}",
            self.names.who_leads(&leaders, state)
        )))
    }

    /// Compares these nodes with the progress that the leader had at the first look.
    fn look_at_progress(
        &mut self,
        of: Origin<'_>,
        nodes: &[NodeId],
        now: Time,
        state: &State<'_>,
    ) -> Option<(bool, String)> {
        let leaders = self.names.leaders_among(&state.cluster.nodes(), Attention::Soon, now, state)?;
        let numbers = state.cluster.readings().numbers.into_iter();
        let progress: BTreeMap<NodeId, u64> =
            numbers.filter_map(|(node, numbers)| Some((node, numbers.progress()?))).collect();
        let origin = of.pending().origin;
        let first = self.current.filter(|(known, _)| *known == origin).map(|(_, index)| index);
        let of_leader = if let [leader] = leaders[..] { progress.get(&leader).copied() } else { None };
        let index = match (first, of_leader) {
            _ if progress.is_empty() && leaders.len() == 1 => 0,
            // A later leader may know of less, until it commits an entry of its own.
            (Some(first), Some(of_leader)) => first.min(of_leader),
            (None, Some(of_leader)) => of_leader,
            (_, None) => return Some((false, self.names.who_leads(&leaders, state))),
        };
        self.current = Some((origin, index));

        let Some(node) = nodes.iter().find(|node| progress.get(node).copied().unwrap_or(0) < index) else {
            self.names.stop_watching(state);
            return Some((true, "all were current".to_owned()));
        };
        let own =
            progress.get(node).map_or("reported no index".to_owned(), |own| format!("was at index {own}"));
        Some((false, format!("{} {own}, and the leader at {index}", self.names.described_node(*node))))
    }

    /// Compares what was seen with the expectation of a line. `subject` begins the description.
    fn compare(
        &self,
        of: Origin<'_>,
        seen: &Seen,
        subject: &str,
        events: Vec<usize>,
        state: &State<'_>,
    ) -> Result<Shown, String> {
        let Finding { is_met, detail } = match of.line.expectation() {
            Some(expectation) => expectation.compare(seen, &mut |name| self.values(of, state).get(name))?,
            None => Finding { is_met: Some(true), detail: None },
        };
        let what = match detail {
            Some(detail) => format!("in {subject}, {detail}"),
            None => format!("{subject} was `{}`", seen.summary),
        };
        Ok(Shown { is_met, end: seen.end, is_signalled: seen.exit > Some(128), what, events })
    }

    /// Looks at the subject of a condition, other than the members. Returns `None` until its state is known.
    pub fn look(
        &mut self,
        of: Origin<'_>,
        (subject, expectation): (&Subject, &Expectation),
        now: Time,
        state: &State<'_>,
    ) -> Result<Option<Shown>, String> {
        Ok(Some(match subject {
            Subject::Result(name) => {
                let named = self.results.get(name).ok_or_else(|| format!("{name} was never begun"))?;
                self.compare(
                    of,
                    &named.seen(),
                    &format!("the outcome of {name}"),
                    named.events.clone(),
                    state,
                )?
            }
            Subject::Log(words) => self.look_at_logs(of, &self.names.resolve(words, state), state)?,
            Subject::Leader { of, except } => {
                let among = self.names.resolve_except(of, except, state);
                let Some(leaders) = self.names.leaders_among(&among, Attention::Soon, now, state) else {
                    return Ok(None);
                };
                self.names.stop_watching(state);
                self.leaders(&leaders, expectation, state)
            }
            Subject::Nodes(words) if expectation.expected == Expected::Current => {
                let nodes = self.names.resolve(words, state);
                let Some((is_current, what)) = self.look_at_progress(of, &nodes, now, state) else {
                    return Ok(None);
                };
                Shown::of_state(Some(is_current != expectation.is_negated), what)
            }
            Subject::Nodes(words) if expectation.expected == Expected::Ready => {
                let mut missing = self.names.resolve(words, state);
                missing.retain(|node| !state.cluster.view().serving.contains(node));
                let what = match &missing[..] {
                    [] => "all were ready".to_owned(),
                    _ => format!("{} did not serve", self.names.described(&missing)),
                };
                Shown::of_state(Some(missing.is_empty() != expectation.is_negated), what)
            }
            Subject::Nodes(words) => {
                self.nodes(&words.join("+"), &self.names.resolve(words, state), expectation, state)
            }
            Subject::Members => return Ok(None),
        }))
    }

    /// Begins to read the members.
    pub fn read_members(state: &mut State<'_>) -> Attempt {
        Attempt::Command(state.cluster.execute(Command::ReadMembers), None)
    }

    fn members(&self, line: &Line, answer: &Seen, state: &State<'_>) -> Shown {
        let (Some(expectation), true) = (line.expectation(), answer.has_result()) else {
            return Shown::of_state(None, format!("the members could not be read ({})", answer.summary));
        };
        let mut members: Vec<NodeId> =
            answer.text.split_whitespace().filter_map(|number| number.parse().ok().map(NodeId)).collect();
        members.sort_unstable();
        self.nodes("the members", &members, expectation, state)
    }

    /// Compares the nodes that `subject` stands for with those that are expected.
    fn nodes(&self, subject: &str, nodes: &[NodeId], expectation: &Expectation, state: &State<'_>) -> Shown {
        let matches = match &expectation.expected {
            Expected::Nodes(words) => self.names.resolve(words, state) == nodes,
            // None of them may be there, and not only one.
            Expected::SomeNodes(words) if expectation.is_negated => {
                self.names.resolve(words, state).iter().any(|node| nodes.contains(node))
            }
            Expected::SomeNodes(words) => {
                self.names.resolve(words, state).iter().all(|node| nodes.contains(node))
            }
            _ => false,
        };
        let verb = if nodes.len() == 1 { "was" } else { "were" };
        let what = format!("{subject} {verb} {}", self.names.of_system(nodes));
        Shown::of_state(Some(matches != expectation.is_negated), what)
    }

    fn leaders(&self, leaders: &[NodeId], expectation: &Expectation, state: &State<'_>) -> Shown {
        let allowed = match &expectation.expected {
            Expected::Nodes(words) => self.names.resolve(words, state),
            _ => state.cluster.nodes(),
        };
        let matches = match leaders {
            _ if expectation.expected == Expected::Nodes(Vec::new()) => leaders.is_empty(),
            _ if expectation.is_negated => leaders.iter().any(|leader| allowed.contains(leader)),
            [leader] => allowed.contains(leader),
            // An election may be going on.
            [] => return Shown::of_state(None, self.names.who_leads(leaders, state)),
            _ => false,
        };
        Shown::of_state(Some(matches != expectation.is_negated), self.names.who_leads(leaders, state))
    }

    /// Compares each log with the expectation. One log with the text decides.
    fn look_at_logs(&self, of: Origin<'_>, nodes: &[NodeId], state: &State<'_>) -> Result<Shown, String> {
        let is_negated = of.line.expectation().is_some_and(|expectation| expectation.is_negated);
        for node in nodes {
            let subject = format!("the log of {}", self.names.described_node(*node));
            let shown =
                self.compare(of, &Seen::of_log(self.logs.whole(*node)?), &subject, Vec::new(), state)?;
            if shown.is_met != Some(is_negated) {
                return Ok(shown);
            }
        }
        Ok(Shown::of_state(Some(is_negated), "no log had this text".to_owned()))
    }
}

impl Shown {
    pub fn of_state(is_met: Option<bool>, what: String) -> Shown {
        Shown { is_met, end: End::Success, is_signalled: false, what, events: Vec::new() }
    }
}
