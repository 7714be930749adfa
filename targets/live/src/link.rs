//! A link: one direction between two nodes, with its faults and counts of its messages.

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

/// What a link has carried, dropped and impaired so far, as evidence of its faults: messages, packets, or chunks of a stream.
pub type LinkCounts = linux::net::FrameCounts;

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
    /// The source of each connection's seed.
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
}
