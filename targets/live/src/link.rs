//! A link: one direction between two nodes, with its faults and counts of its messages.

use bytes::Bytes;
use cluster::Framing;
use history::{LinkFault, Rng};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// The current faults of a link, which is one direction between two nodes. A link without faults has the default values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkCondition {
    /// Whether the link is cut: it carries nothing.
    pub cut: bool,
    /// What happens to the messages that the link carries, such as delay or loss.
    pub impairment: LinkFault,
}

/// How many messages a link has carried, dropped and impaired so far, as evidence of its faults. Platforms that cannot
/// distinguish messages count packets, or chunks of a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkCounts {
    /// Messages that were delivered.
    pub passed: u64,
    /// The size of the delivered messages, in bytes.
    pub bytes: u64,
    /// Messages that were dropped because the link was cut.
    pub dropped: u64,
    /// Messages that arrived while the link was impaired, and so could be affected.
    pub met: u64,
    /// Messages that an impairment lost at random.
    pub lost: u64,
    /// Messages that were delivered later because of delay, jitter or the bandwidth limit.
    pub delayed: u64,
    /// Messages that were delivered twice.
    pub duplicated: u64,
    /// Messages that a later one overtook.
    pub reordered: u64,
    /// Messages that were corrupted, and therefore discarded.
    pub corrupted: u64,
    /// Messages that a fault held back. They are delivered after its repair.
    pub held: u64,
    /// Messages that were not delivered because the receiver was down.
    pub undelivered: u64,
}

/// A link that runs through a proxy: one direction between two nodes, over all its connections.
#[derive(Debug)]
pub struct ProxiedLink {
    framing: Framing,
    condition: watch::Sender<LinkCondition>,
    state: Mutex<TrafficState>,
}

/// The part of a link's state that changes with every message: random numbers and counts.
#[derive(Debug)]
pub struct TrafficState {
    /// Decides at random which messages an impairment affects.
    pub rng: Rng,
    /// How many messages the link has carried, dropped and impaired so far.
    pub counts: LinkCounts,
}

impl ProxiedLink {
    /// Creates a link without faults. `framing` says how its streams are split into messages, and `rng` decides which
    /// messages an impairment affects.
    pub fn new(framing: Framing, rng: Rng) -> ProxiedLink {
        let state = TrafficState { rng, counts: LinkCounts::default() };
        ProxiedLink { framing, condition: watch::Sender::default(), state: Mutex::new(state) }
    }

    /// Returns how the link's streams are split into messages.
    pub fn framing(&self) -> Framing {
        self.framing
    }

    /// Returns the link's current faults.
    pub fn condition(&self) -> LinkCondition {
        *self.condition.borrow()
    }

    /// Returns a receiver that is notified when the link's faults change.
    pub fn watch(&self) -> watch::Receiver<LinkCondition> {
        self.condition.subscribe()
    }

    /// Changes the link's faults with the function `change`, and returns whether they differ from before.
    pub fn change(&self, change: impl FnOnce(&mut LinkCondition)) -> bool {
        self.condition.send_if_modified(|condition| {
            let before = *condition;
            change(condition);
            before != *condition
        })
    }

    /// Returns how many messages the link has carried, dropped and impaired so far.
    pub fn counts(&self) -> LinkCounts {
        self.state().counts
    }

    /// Locks the link's random number generator and counts, and returns them.
    pub fn state(&self) -> MutexGuard<'_, TrafficState> {
        // A panic elsewhere cannot leave these in an invalid state.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts these messages as not delivered, because the receiver was down.
    pub fn undelivered(&self, messages: &[Bytes]) {
        self.state().counts.undelivered += messages.len() as u64;
    }
}

impl LinkCounts {
    /// Returns how many messages were lost, delayed, duplicated, reordered, corrupted or held by an impairment.
    pub fn affected(&self) -> u64 {
        self.lost + self.delayed + self.duplicated + self.reordered + self.corrupted + self.held
    }
}

impl std::ops::Sub for LinkCounts {
    type Output = LinkCounts;
    fn sub(self, before: LinkCounts) -> LinkCounts {
        LinkCounts {
            passed: self.passed - before.passed,
            bytes: self.bytes - before.bytes,
            dropped: self.dropped - before.dropped,
            met: self.met - before.met,
            lost: self.lost - before.lost,
            delayed: self.delayed - before.delayed,
            duplicated: self.duplicated - before.duplicated,
            reordered: self.reordered - before.reordered,
            corrupted: self.corrupted - before.corrupted,
            held: self.held - before.held,
            undelivered: self.undelivered - before.undelivered,
        }
    }
}

impl std::ops::Add for LinkCounts {
    type Output = LinkCounts;
    fn add(self, other: LinkCounts) -> LinkCounts {
        LinkCounts {
            passed: self.passed + other.passed,
            bytes: self.bytes + other.bytes,
            dropped: self.dropped + other.dropped,
            met: self.met + other.met,
            lost: self.lost + other.lost,
            delayed: self.delayed + other.delayed,
            duplicated: self.duplicated + other.duplicated,
            reordered: self.reordered + other.reordered,
            corrupted: self.corrupted + other.corrupted,
            held: self.held + other.held,
            undelivered: self.undelivered + other.undelivered,
        }
    }
}
