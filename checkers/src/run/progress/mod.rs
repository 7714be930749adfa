//! The monitor of progress: a state machine that follows the events of a history, and knows since when
//! calls have failed without a success, and whether a fault accounts for that.
//!
//! A [`Subject`] is a [`Class`] of calls, such as the writes: all of them, those through one node, or those
//! on one key. Only failures in a *calm* time count against it, in which no fault is in force. After a few
//! seconds of them, which may be spread over many calm periods, it is a *suspect*. It has *stalled* if it
//! still fails on each node after one long calm period, the *patience*. The monitor makes no calls. A run
//! asks it for suspects, and tries them again.

mod calls;
mod calm;
mod lanes;
#[cfg(test)]
mod tests;

pub(crate) use calls::is_unanswered;
pub use calls::{Answer, Class, KeyedOperation};
pub use lanes::Attempt;

use calm::Calm;
use history::{
    Call, Event, FailReason, Fault, FaultKind, History, Key, NodeId, Outcome, Phase, ProcessId, Time,
};
use lanes::{Lane, Lanes};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};
use std::sync::Arc;
use std::time::Duration;

/// How long a subject must have failed to be a suspect.
pub const SUSPICION: Duration = Duration::from_secs(3);
/// The least number of failures of a stall.
const FAILURES_OF_STALL: u32 = 10;
/// A subject that has stopped working for this long is remembered if a fault comes before its verdict.
const CUT_SHORT: Duration = Duration::from_secs(10);
/// The largest number of keys that are tried again at the end of a run.
const RETRIED_KEYS: usize = 100;
/// Unanswered calls are no sign of overload for this long after a fault, nor if there are fewer calls.
const AFTERMATH: Duration = Duration::from_secs(5);
const CALLS_OF_OVERLOAD: usize = 20;

/// Which calls of a class are meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// All of them. A success through any node counts.
    All,
    /// Those through this node.
    Node(NodeId),
    /// Those on this key, through any node.
    Key(Key),
}

/// Calls whose progress is followed together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject {
    /// The class of the calls.
    pub class: Class,
    /// Which of them are meant.
    pub scope: Scope,
}

/// How little makes a subject a suspect. Each level includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sensitivity {
    /// It has failed again and again for the time [`SUSPICION`], or much longer with faults in between.
    Lasting,
    /// It has failed that long ago, and may not have been tried since, or that long with faults in between.
    Abandoned,
    /// It has not been served since the last fault, or its last call had no answer.
    Unsettled,
    /// Its last call has failed.
    Any,
}

/// A subject that fails, with the evidence.
#[derive(Debug, Clone)]
pub struct Suspect {
    /// The calls that fail.
    pub subject: Subject,
    /// The last of them that has succeeded.
    pub last_success: Option<Arc<Attempt>>,
    /// The first failure since then.
    pub first_failure: Arc<Attempt>,
    /// The latest failure.
    pub last_failure: Arc<Attempt>,
    /// Since when no fault has been in force; `None` if there has been no fault.
    pub repaired: Option<Time>,
    /// Whether a working system must serve these calls. If none has ever succeeded, the client may be wrong.
    pub must_work: bool,
}

/// A time of the main phase in which all calls of a class have failed.
#[derive(Debug, Clone)]
pub(crate) struct ClassOutage {
    pub class: Class,
    pub from: Time,
    pub to: Time,
}

/// Follows the progress of a system. The work for an event does not grow with the length of the history.
#[derive(Debug, Default)]
pub struct Monitor {
    follows_nodes: bool,
    follows_keys: bool,
    /// The custom operations whose keys are followed, by their names.
    keyed_operations: BTreeMap<String, KeyedOperation>,
    classes: BTreeMap<Class, Lanes>,
    /// The endpoints of an API, since their first success.
    endpoints: BTreeMap<Class, Lanes>,
    open: BTreeMap<ProcessId, OpenCall>,
    calm: Calm,
    phase: Option<Phase>,
    /// The number of events so far.
    events: usize,
    /// The nodes that have exited, or whose data was damaged. They may rightly stay away.
    excused: BTreeSet<NodeId>,
    has_exit: bool,
    /// When the latest call began that was served, and when the latest failure ended.
    last_served: Option<Time>,
    last_failed: Time,
    cut_short: Option<Suspect>,
    longest_outage: Option<ClassOutage>,
    /// The calls of the main phase that a recovered node got in a calm time, and those without an answer.
    quiet_calls: usize,
    unanswered_calls: usize,
}

#[derive(Debug)]
struct OpenCall {
    class: Class,
    call: Call,
    node: NodeId,
    began: Time,
    index: usize,
    period: Option<u32>,
    calm_clock: Duration,
}

impl Subject {
    /// Returns whether these are the calls of a custom operation on one key.
    pub fn is_custom_key(&self) -> bool {
        self.class.is_custom() && matches!(self.scope, Scope::Key(_))
    }

    /// Returns those of the nodes for `clients` that may serve it.
    pub fn nodes(&self, clients: &[NodeId]) -> Vec<NodeId> {
        match self.scope {
            Scope::Node(node) => vec![node],
            Scope::All | Scope::Key(_) => clients.to_vec(),
        }
    }
}

impl Display for Subject {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.scope {
            Scope::All => write!(f, "{}", self.class),
            Scope::Node(node) => write!(f, "{} through {node}", self.class),
            Scope::Key(key) => write!(f, "{} of {key}", self.class),
        }
    }
}

impl Monitor {
    /// Creates the monitor of a run. Clients that always call the leader show nothing about the other nodes,
    /// so `follows_nodes` must be false for them.
    pub fn new(follows_nodes: bool) -> Monitor {
        Monitor { follows_nodes, follows_keys: true, ..Monitor::default() }
    }

    /// Lets it also follow the keys of these custom operations.
    pub fn follow_custom_keys(&mut self, operations: BTreeMap<String, KeyedOperation>) {
        self.keyed_operations = operations;
    }

    /// Returns the arguments of a call, if it is a custom operation whose keys are followed.
    pub fn keyed_operation(&self, call: &Call) -> Option<&KeyedOperation> {
        self.keyed_operations.get(&call.as_own()?.name)
    }

    fn custom_key(&self, call: &Call) -> Option<Key> {
        let name = &self.keyed_operation(call)?.key;
        call.as_own()?.arguments.to_value().get(name)?.as_u64().map(Key)
    }

    /// Returns a monitor that has followed the classes of a whole history.
    pub(crate) fn of(history: &History) -> Monitor {
        let mut monitor = Monitor::default();
        for entry in history.entries() {
            monitor.observe(entry.time, &entry.event);
        }
        monitor
    }

    /// Follows the next event of the history.
    pub fn observe(&mut self, now: Time, event: &Event) {
        match event {
            Event::Invoke { process, node, call } => {
                if let Some(class) = Class::of(call) {
                    let period = self.is_calm().then_some(self.calm.period);
                    let call = call.clone();
                    let calm_clock = self.calm.clock(now);
                    let index = self.events;
                    let open = OpenCall { class, call, node: *node, began: now, index, period, calm_clock };
                    self.open.insert(*process, open);
                }
            }
            Event::Complete { process, outcome } => {
                if let Some(open) = self.open.remove(process) {
                    self.complete(open, outcome, now);
                }
            }
            Event::Inject(fault) => self.request(fault, now),
            Event::Injected { fault, result } => self.calm.conclude(fault, result, now),
            Event::Died { node, .. } => {
                self.has_exit = true;
                self.excused.insert(*node);
            }
            Event::Phase(phase) => {
                if self.phase == Some(Phase::Heal) {
                    self.calm.end_faults(now);
                }
                self.phase = Some(*phase);
            }
            _ => {}
        }
        self.events += 1;
    }

    fn request(&mut self, fault: &Fault, now: Time) {
        let may_cure = !fault.is_repair() && fault.kind() != FaultKind::Hold;
        let since = self.calm.only_holds_since;
        if may_cure && self.cut_short.is_none() && now.since(since) >= CUT_SHORT && self.calm.has_only_holds()
        {
            let nodes: BTreeSet<NodeId> =
                self.classes.values().flat_map(|lanes| lanes.nodes.keys().copied()).collect();
            let nodes: Vec<NodeId> = nodes.into_iter().collect();
            let stuck = self.select(&nodes, |scope, lane| {
                let has_worked = lane.last_success.as_ref().is_some_and(|last| last.began >= since);
                let tally = lane.failures.as_ref().map(|failures| &failures.across_faults);
                has_worked
                    && tally.is_some_and(|tally| tally.is_repeated(scope) && tally.calm_time() >= CUT_SHORT)
            });
            self.cut_short = stuck.iter().find_map(|subject| self.failing(subject));
        }
        if let Fault::Damage { nodes, .. } = fault {
            self.excused.extend(nodes);
        }
        self.calm.request(fault, now);
    }

    fn complete(&mut self, open: OpenCall, outcome: &Outcome, now: Time) {
        if *outcome == Outcome::Fail(FailReason::Unserved) {
            return;
        }
        let OpenCall { class, call, node, began, index, period, calm_clock } = open;
        let answer = class.answer(outcome);
        let attempt = Arc::new(Attempt {
            call,
            node,
            began,
            ended: now,
            events: [index, self.events],
            answer,
            failure: (answer != Answer::Served).then(|| outcome.clone()),
            period: period.filter(|period| *period == self.calm.period),
            calm_clock: calm_clock..self.calm.clock(now),
        });
        if answer == Answer::Served {
            self.last_served = self.last_served.max(Some(began));
        } else {
            self.last_failed = now;
        }

        if let Some(endpoint) = class.endpoint(&attempt.call)
            && (answer == Answer::Served || self.endpoints.contains_key(&endpoint))
        {
            self.endpoints.entry(endpoint).or_default().record(&attempt);
        }

        let custom_key = self.custom_key(&attempt.call);
        let lanes = self.classes.entry(class.clone()).or_default();
        lanes.record(&attempt);
        if let Some(key) = custom_key {
            if calls::is_server_error(outcome) {
                lanes.keys.remove(&key);
            } else {
                lanes.keys.entry(key).or_default().record(&attempt);
            }
        }
        if self.follows_keys {
            lanes.record_keys(&class, &attempt);
        }
        if self.phase != Some(Phase::Main) {
            return;
        }

        if let Some(period) = attempt.period
            && (period == 0 || began >= self.calm.since + AFTERMATH)
            && !self.excused.contains(&node)
            && lanes.nodes.get(&node).is_some_and(|lane| lane.has_served_in(period))
        {
            self.quiet_calls += 1;
            self.unanswered_calls += usize::from(answer == Answer::Silent);
        }
        if let Some(failures) = &lanes.all.failures {
            let from = failures.first.began;
            if self.longest_outage.as_ref().is_none_or(|other| other.to.since(other.from) < now.since(from)) {
                self.longest_outage = Some(ClassOutage { class, from, to: now });
            }
        }
    }

    /// Returns whether no fault is in force, and none is being injected or repaired.
    pub fn is_calm(&self) -> bool {
        self.calm.is_calm()
    }

    /// Returns when the last calm time began.
    pub fn calm_since(&self) -> Time {
        self.calm.since
    }

    /// Returns the kinds of all faults so far.
    pub fn fault_kinds(&self) -> &BTreeSet<FaultKind> {
        &self.calm.kinds
    }

    /// Returns whether a node has exited by itself.
    pub fn has_exit(&self) -> bool {
        self.has_exit
    }

    /// Returns whether a node may rightly stay away, because it has exited or its data was damaged.
    pub fn is_excused(&self, node: NodeId) -> bool {
        self.excused.contains(&node)
    }

    /// Returns the number of events so far.
    pub fn events(&self) -> usize {
        self.events
    }

    /// Returns the last sign of a restart that no success has followed: the restart, or a later failure.
    pub fn unserved_restart(&self) -> Option<Time> {
        let restarted = self.calm.restarted?;
        (self.last_served < Some(restarted)).then_some(restarted.max(self.last_failed))
    }

    /// Returns a subject that had stopped working for a long time when a fault came, which may have cured it.
    pub fn cut_short(&self) -> Option<&Suspect> {
        self.cut_short.as_ref()
    }

    /// Returns why a valid verdict would mean little, if most calls had no answer although no fault was
    /// active.
    pub(crate) fn overload(&self) -> Option<String> {
        let Monitor { quiet_calls, unanswered_calls, .. } = *self;
        if quiet_calls < CALLS_OF_OVERLOAD || 2 * unanswered_calls <= quiet_calls {
            return None;
        }
        Some(format!(
            "{unanswered_calls} of {quiet_calls} operations had no answer although no fault was active (raise --timeout or lower --rate)"
        ))
    }

    pub(crate) fn longest_outage(&self) -> Option<&ClassOutage> {
        self.longest_outage.as_ref()
    }

    /// Returns the lanes that `is_wanted` accepts: first those of whole classes, then of nodes, then of keys.
    /// Only the nodes for `clients` that must answer are among them.
    fn select(&self, clients: &[NodeId], is_wanted: impl Fn(Scope, &Lane) -> bool) -> Vec<Subject> {
        let mut subjects = Vec::new();
        for (class, lanes) in &self.classes {
            let of_nodes = lanes.nodes.iter().filter(|(node, _)| {
                self.follows_nodes
                    && clients.contains(node)
                    && !self.is_excused(**node)
                    && lanes.must_answer(**node, clients)
            });
            let of_nodes = of_nodes.map(|(node, lane)| (Scope::Node(*node), lane));
            let of_keys = lanes.keys.iter().map(|(key, lane)| (Scope::Key(*key), lane));
            for (scope, lane) in std::iter::once((Scope::All, &lanes.all)).chain(of_nodes).chain(of_keys) {
                if is_wanted(scope, lane) {
                    subjects.push(Subject { class: class.clone(), scope });
                }
            }
        }
        subjects.sort_by_key(|subject| subject.scope);
        subjects
    }

    fn lane(&self, subject: &Subject) -> Option<&Lane> {
        let lanes = self.classes.get(&subject.class).or_else(|| self.endpoints.get(&subject.class))?;
        match subject.scope {
            Scope::All => Some(&lanes.all),
            Scope::Node(node) => lanes.nodes.get(&node),
            Scope::Key(key) => lanes.keys.get(&key),
        }
    }

    /// Returns the evidence if the last call of a subject has failed. A node that may be a follower fails
    /// only by its silence.
    pub fn failing(&self, subject: &Subject) -> Option<Suspect> {
        let lane = self.lane(subject)?;
        let failures = lane.failures.as_ref()?;
        let last = &failures.last;
        if matches!(subject.scope, Scope::Node(_)) && !lane.is_peer && last.answer != Answer::Silent {
            return None;
        }

        // A wrong client gets refusals, or fails from the start.
        let is_broken = matches!(last.answer, Answer::Silent | Answer::Unavailable);
        let must_work = match subject.scope {
            _ if lane.last_success.is_some() => true,
            Scope::All => is_broken && self.last_served.is_some() && failures.first.period != Some(0),
            Scope::Node(_) => false,
            Scope::Key(_) => {
                let has_class_worked = self.classes[&subject.class].all.last_success.is_some();
                has_class_worked && (is_broken || matches!(last.call, Call::Txn { .. }))
            }
        };
        Some(Suspect {
            subject: subject.clone(),
            last_success: lane.last_success.clone(),
            first_failure: Arc::clone(&failures.first),
            last_failure: Arc::clone(last),
            repaired: (self.calm.period > 0).then_some(self.calm.since),
            must_work,
        })
    }

    /// Returns the subjects that fail although no fault accounts for that, the widest first. `clients` are
    /// the nodes that serve clients.
    pub fn suspects(&self, now: Time, sensitivity: Sensitivity, clients: &[NodeId]) -> Vec<Suspect> {
        let subjects = self.select(clients, |scope, lane| {
            let levels =
                [self.suspicion_in_period(now, scope, lane), self.suspicion_across_faults(now, scope, lane)];
            levels.into_iter().flatten().any(|needed| needed <= sensitivity)
        });
        subjects.iter().filter_map(|subject| self.failing(subject)).collect()
    }

    /// Returns the least sensitivity at which the failures of the present calm period make a suspect.
    fn suspicion_in_period(&self, now: Time, scope: Scope, lane: &Lane) -> Option<Sensitivity> {
        let last = &lane.failures.as_ref()?.last;
        let calm = lane.failures_in(self.calm.period)?;
        Some(if calm.tally.is_repeated(scope) && last.ended.since(calm.since) >= SUSPICION {
            Sensitivity::Lasting
        } else if matches!(scope, Scope::Key(_)) && !calm.tally.is_worth_a_probe(scope) {
            Sensitivity::Any
        } else if now.since(calm.since) >= SUSPICION {
            Sensitivity::Abandoned
        } else if !lane.has_served_in(self.calm.period) || last.answer == Answer::Silent {
            Sensitivity::Unsettled
        } else {
            Sensitivity::Any
        })
    }

    /// Returns the same for the failures of all calm periods. Another fault than a hold may last until a
    /// later one has begun, so nothing may wait for a suspect meanwhile.
    fn suspicion_across_faults(&self, now: Time, scope: Scope, lane: &Lane) -> Option<Sensitivity> {
        let tally = &lane.failures.as_ref()?.across_faults;
        if tally.calm_time() < SUSPICION || !tally.is_worth_a_probe(scope) || !self.calm.has_only_holds() {
            return None;
        }
        let goes_on = self.calm.clock(now) < tally.calm_clock.end + SUSPICION;
        let is_lasting = goes_on && tally.is_repeated(scope) && tally.calm_time() >= CUT_SHORT;
        Some(if is_lasting { Sensitivity::Lasting } else { Sensitivity::Abandoned })
    }

    /// Returns whether a subject has failed in a calm time for all of the `patience`, and after that once
    /// more on each node that may serve it.
    pub fn has_stalled(&self, subject: &Subject, patience: Duration, clients: &[NodeId]) -> bool {
        let Some(calm) = self.lane(subject).and_then(|lane| lane.failures_in(self.calm.period)) else {
            return false;
        };
        let end = calm.since + patience;
        calm.tally.count >= FAILURES_OF_STALL
            && subject.nodes(clients).iter().all(|node| calm.last_at.get(node).is_some_and(|at| *at >= end))
    }

    /// Returns the subjects that must still show at the end of a run that they work: each class, the nodes
    /// that have not served since the last fault, the keys whose last call has failed, and the endpoints that
    /// have failed after a success.
    pub fn unproven(&self, clients: &[NodeId]) -> Vec<Subject> {
        let period = self.calm.period;
        let mut subjects = self.select(clients, |scope, lane| match scope {
            Scope::All => true,
            Scope::Node(_) => lane.failures.is_some() || !lane.has_served_in(period),
            Scope::Key(_) => lane.failures.is_some(),
        });

        // A long run leaves many keys during its faults. Those that have failed longest are tried.
        let first_key = subjects.partition_point(|subject| !matches!(subject.scope, Scope::Key(_)));
        subjects[first_key..].sort_by_cached_key(|subject| {
            let failures = self.lane(subject).and_then(|lane| lane.failures.as_ref());
            std::cmp::Reverse(failures.map(|failures| failures.last.ended.since(failures.first.began)))
        });
        subjects.truncate(first_key + RETRIED_KEYS);

        // The failure of a class that need not work would prove least.
        subjects.sort_by_cached_key(|subject| {
            let whole = Subject { class: subject.class.clone(), scope: Scope::All };
            self.failing(&whole).is_some_and(|suspect| !suspect.must_work)
        });

        let endpoints = self.endpoints.iter().filter(|(_, lanes)| lanes.has_failed);
        subjects.extend(endpoints.map(|(class, _)| Subject { class: class.clone(), scope: Scope::All }));
        subjects
    }

    /// Returns the last call of a subject that has succeeded, or else one that has failed. For a key, it is
    /// the part of that call which uses the key.
    pub fn sample(&self, subject: &Subject) -> Option<Call> {
        let lane = self.lane(subject)?;
        let attempt = lane.last_success.as_ref().or(lane.failures.as_ref().map(|failures| &failures.last))?;
        Some(match subject.scope {
            Scope::Key(key) => calls::limited_to(&attempt.call, key),
            Scope::All | Scope::Node(_) => attempt.call.clone(),
        })
    }
}
