//! The faults and counts of a link that runs through a proxy.

use crate::link::{LinkCondition, LinkCounts};
use cluster::Framing;
use history::Rng;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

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
    /// Creates a link without faults. `framing` says how its streams are split into messages, and `rng`
    /// decides which messages an impairment affects.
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
        self.state.lock()
    }
}
