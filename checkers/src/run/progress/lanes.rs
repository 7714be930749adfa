//! The successes and failures of one class of calls: of all of them, through each node, and on each key.

use super::Scope;
use super::calls::{self, Answer, Class};
use history::{Call, Key, NodeId, Outcome, Time};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The number of failures in a row that are no accident. A key needs more if they were answered, because
/// contention aborts transactions.
const FAILURES: u32 = 3;
const REFUSALS_OF_KEY: u32 = 8;

/// A call that has completed.
#[derive(Debug)]
pub struct Attempt {
    /// The call.
    pub call: Call,
    /// The node that the client has contacted.
    pub node: NodeId,
    /// The time of its invocation.
    pub began: Time,
    /// The time of its completion.
    pub ended: Time,
    /// The indexes of these two events.
    pub events: [usize; 2],
    /// What its outcome shows.
    pub answer: Answer,
    /// Its outcome, unless it was served.
    pub failure: Option<Outcome>,
    /// The calm period in which it began and ended; `None` if it has met a fault.
    pub(super) period: Option<u32>,
    /// Its beginning and its end on the calm clock.
    pub(super) calm_clock: Range<Duration>,
}

impl Attempt {
    /// Returns whether the node has reported that it cannot work, in a way that cannot be a rejection.
    pub fn is_unavailable(&self) -> bool {
        self.answer == Answer::Unavailable && !self.failure.as_ref().is_some_and(calls::is_server_error)
    }
}

/// The attempts of one subject.
#[derive(Debug, Default)]
pub(super) struct Lane {
    pub last_success: Option<Arc<Attempt>>,
    /// The failures since that success.
    pub failures: Option<Failures>,
    /// Whether this is the lane of a node that has served at the same time as another. Leadership is then no
    /// reason for it to refuse.
    pub is_peer: bool,
}

/// Attempts that have failed, without a success in between.
#[derive(Debug)]
pub(super) struct Failures {
    pub first: Arc<Attempt>,
    pub last: Arc<Attempt>,
    /// Those of the last calm period that had any.
    pub calm: Option<CalmFailures>,
    /// Those that lie at least partly in any calm period. Frequent faults leave little evidence in each one.
    pub across_faults: Tally,
}

/// The numbers of some failures, and their extent.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub count: u32,
    silent: u32,
    unavailable: u32,
    /// From the beginning of the first to the end of the last, on the calm clock.
    pub calm_clock: Range<Duration>,
}

impl Tally {
    fn add(&mut self, attempt: &Attempt) {
        if self.count == 0 {
            self.calm_clock.start = attempt.calm_clock.start;
        }
        self.calm_clock.end = attempt.calm_clock.end;
        self.count += 1;
        self.silent += u32::from(attempt.answer == Answer::Silent);
        self.unavailable += u32::from(attempt.is_unavailable());
    }

    /// Returns whether they are too many to be an accident.
    pub fn is_repeated(&self, scope: Scope) -> bool {
        let enough = if matches!(scope, Scope::Key(_)) { REFUSALS_OF_KEY } else { FAILURES };
        self.silent >= FAILURES || self.count >= enough
    }

    /// Returns whether contention cannot explain them. They may still be the answers of followers.
    pub fn is_worth_a_probe(&self, scope: Scope) -> bool {
        self.is_repeated(scope) || self.silent + self.unavailable >= FAILURES
    }

    /// Returns for how much calm time they have gone on.
    pub fn calm_time(&self) -> Duration {
        self.calm_clock.end.saturating_sub(self.calm_clock.start)
    }
}

/// The failures within one calm period.
#[derive(Debug)]
pub(super) struct CalmFailures {
    pub period: u32,
    /// When the first of them began.
    pub since: Time,
    pub tally: Tally,
    /// When the last of them began at each node.
    pub last_at: BTreeMap<NodeId, Time>,
}

impl Lane {
    pub fn record(&mut self, attempt: &Arc<Attempt>) {
        if attempt.answer == Answer::Served {
            self.last_success = Some(Arc::clone(attempt));
            self.failures = None;
            return;
        }
        if attempt.answer == Answer::Rejected {
            self.failures = None;
            return;
        }
        // A call can time out after a later one has succeeded.
        if self.last_success.as_ref().is_some_and(|success| success.began > attempt.began) {
            return;
        }

        let failures = self.failures.get_or_insert_with(|| Failures {
            first: Arc::clone(attempt),
            last: Arc::clone(attempt),
            calm: None,
            across_faults: Tally::default(),
        });
        failures.last = Arc::clone(attempt);
        if attempt.period.is_some() || !attempt.calm_clock.is_empty() {
            failures.across_faults.add(attempt);
        }
        let Some(period) = attempt.period else { return };
        failures.calm.take_if(|calm| calm.period != period);
        let calm = failures.calm.get_or_insert_with(|| CalmFailures {
            period,
            since: attempt.began,
            tally: Tally::default(),
            last_at: BTreeMap::new(),
        });
        calm.tally.add(attempt);
        calm.last_at.insert(attempt.node, attempt.began);
    }

    /// Returns the failures that lie in this calm period.
    pub fn failures_in(&self, period: u32) -> Option<&CalmFailures> {
        self.failures.as_ref()?.calm.as_ref().filter(|calm| calm.period == period)
    }

    /// Returns whether its last success lies in this calm period.
    pub fn has_served_in(&self, period: u32) -> bool {
        self.last_success.as_ref().is_some_and(|success| success.period == Some(period))
    }
}

/// The lanes of one class.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    pub all: Lane,
    pub nodes: BTreeMap<NodeId, Lane>,
    pub keys: BTreeMap<Key, Lane>,
    pub has_failed: bool,
    /// Whether a node that has never served has answered all the same, as a follower does.
    do_followers_answer: bool,
}

impl Lanes {
    /// Adds an attempt to the lanes of the class and of its node.
    pub fn record(&mut self, attempt: &Arc<Attempt>) {
        if attempt.period == Some(0) {
            self.learn_roles(attempt);
        }
        self.has_failed |= !matches!(attempt.answer, Answer::Served | Answer::Rejected);
        self.all.record(attempt);

        let of_node = self.nodes.entry(attempt.node).or_default();
        if attempt.answer == Answer::Redirected {
            of_node.failures = None;
        } else {
            of_node.record(attempt);
        }
    }

    /// Adds an attempt to the lanes of its keys.
    pub fn record_keys(&mut self, class: &Class, attempt: &Arc<Attempt>) {
        for key in attempt.call.keys().filter(|key| calls::concerns(&attempt.call, class, *key)) {
            self.keys.entry(key).or_default().record(attempt);
        }
    }

    /// Learns from an attempt before the first fault whether all nodes serve, or only a leader.
    fn learn_roles(&mut self, attempt: &Attempt) {
        let Some(previous) = self.all.last_success.as_ref().map(|success| success.node) else { return };
        let lane = self.nodes.entry(attempt.node).or_default();
        let has_served = lane.last_success.is_some();
        match attempt.answer {
            Answer::Served => {
                // After a failure, the other node may be a leader that this one has replaced.
                let has_served_throughout = !self.has_failed || has_served && lane.failures.is_none();
                if previous != attempt.node && has_served_throughout {
                    lane.is_peer = true;
                    self.nodes.entry(previous).or_default().is_peer = true;
                }
            }
            Answer::Silent => {}
            _ => self.do_followers_answer |= !has_served,
        }
    }

    /// Returns whether a working node would at least answer these calls. `clients` are the nodes that serve
    /// clients.
    pub fn must_answer(&self, node: NodeId, clients: &[NodeId]) -> bool {
        let Some(lane) = self.nodes.get(&node) else { return false };
        let mut others = clients.iter().filter(|other| **other != node);
        lane.is_peer
            || lane.last_success.is_some() && self.do_followers_answer
            || clients.len() > 2 && others.all(|other| self.nodes.get(other).is_some_and(|lane| lane.is_peer))
    }
}
