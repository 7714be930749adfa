//! Schedules: all faults that a user has requested for a run, with their timing and order.

use crate::DurationRange;
use crate::request::Request;
use std::time::Duration;

/// The requested faults and their timing, from which a random plan is drawn.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Schedule {
    /// The faults that come again and again.
    pub faults: Vec<Request>,
    /// The faults that are injected once, shortly before the end of the main phase, after all others are
    /// repaired.
    pub last: Vec<Request>,
    /// The approximate duration of a fault, and the approximate time from one fault to the next.
    pub interval: Duration,
    /// Explicit times, which override those that follow from `interval`.
    pub timing: Timing,
    /// How the faults follow each other.
    pub order: Order,
    /// The number of nodes; 0 if it is not known. The order `tour` and the choice of a swarm (a random subset
    /// of the faults) depend on it.
    pub nodes: u16,
}

/// The times of faults, as far as the user has set them. They count from the beginning of the main phase.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Timing {
    /// The time from the beginning of one fault to that of the next.
    pub between: Option<DurationRange>,
    /// The duration of faults.
    pub lasting: Option<DurationRange>,
    /// The earliest time at which a fault may begin.
    pub start: Duration,
    /// The time from which on no fault begins. With `None`, none begins shortly before the end of the phase.
    pub stop: Option<Duration>,
}

/// How faults follow each other. By default they come in a random order, at times that do not depend on the
/// system. [`Order::WORDS`] explains each field.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the table of words has their descriptions")]
pub struct Order {
    pub together: bool,
    pub streaks: bool,
    pub paced: bool,
    pub rounds: bool,
    pub sparse: bool,
    pub duels: bool,
    pub tour: bool,
}

/// A word in a list of faults that sets a field of [`Order`].
pub struct OrderWord {
    /// The word.
    pub name: &'static str,
    /// What it does.
    pub help: &'static str,
    pub(crate) field: fn(&mut Order) -> &mut bool,
}

impl Order {
    /// The word for each field.
    pub const WORDS: [OrderWord; 7] = [
        OrderWord {
            name: "together",
            help: "some faults begin at the same instant and hit the leader",
            field: |order| &mut order.together,
        },
        OrderWord {
            name: "streaks",
            help: "a fault is repeated a few times before another follows",
            field: |order| &mut order.streaks,
        },
        OrderWord {
            name: "paced",
            help: "faults do not overlap, and wait until the system has recovered",
            field: |order| &mut order.paced,
        },
        OrderWord {
            name: "rounds",
            help: "faults of all kinds begin and end together, round after round",
            field: |order| &mut order.rounds,
        },
        OrderWord {
            name: "sparse",
            help: "faults come one at a time, and about two thirds of the time are free of them",
            field: |order| &mut order.sparse,
        },
        OrderWord {
            name: "duels",
            help: "faults hit a leader and its successor, and the older of the two returns first",
            field: |order| &mut order.duels,
        },
        OrderWord {
            name: "tour",
            help: "at the end, partitions make each node the leader in turn",
            field: |order| &mut order.tour,
        },
    ];

    /// Returns the words that request this order.
    pub fn words(mut self) -> Vec<&'static str> {
        Order::WORDS.iter().filter(|word| *(word.field)(&mut self)).map(|word| word.name).collect()
    }

    /// Refuses words that contradict each other.
    pub(crate) fn check(self) -> Result<(), &'static str> {
        if self.rounds && (self.together || self.streaks) {
            return Err(
                "together and streaks have no effect with rounds, in which all faults come together; remove them",
            );
        }
        if self.sparse && (self.rounds || self.together) {
            return Err("with sparse, faults come one at a time; remove it, or rounds and together");
        }
        if self.duels && (self.together || self.streaks || self.rounds || self.sparse) {
            return Err("duels have their own order; remove together, streaks, rounds and sparse");
        }
        Ok(())
    }
}

impl Schedule {
    /// Creates a schedule of these faults. Each lasts about `interval`, and as much time passes from one to
    /// the next.
    pub fn new(faults: Vec<Request>, interval: Duration) -> Schedule {
        Schedule { faults, interval, ..Schedule::default() }
    }

    /// Returns all requests, also the last ones.
    pub fn requests(&self) -> impl Iterator<Item = &Request> + Clone {
        self.faults.iter().chain(&self.last)
    }

    /// Keeps only the requests that `is_kept` accepts, also among the last ones.
    pub fn retain(&mut self, is_kept: impl Fn(&Request) -> bool) {
        self.faults.retain(&is_kept);
        self.last.retain(&is_kept);
    }
}

/// Sorts requests by kind, and removes duplicates. A swarm and the list of faults that repeats its run must
/// have the same requests in the same order.
pub(crate) fn normalized(mut requests: Vec<Request>) -> Vec<Request> {
    requests.sort_by_key(|request| request.intent.kind);

    let mut distinct = Vec::new();
    for request in requests {
        if !distinct.contains(&request) {
            distinct.push(request);
        }
    }
    distinct
}
