//! Suspends one thread of a node (a *hold*), and sends the node SIGTERM 1 ms later, so that the shutdown
//! overtakes work in progress. This happens once in each period (*slot*) of the run, if the system claims
//! (`promise`) to tolerate SIGTERM.

use super::super::actions::Action;
use super::super::aim::Draft;
use history::Rng;
use std::time::Duration;

pub fn add(draft: &mut Draft<'_>, rng: &mut Rng) {
    let Some(stop) = draft.promise.graceful_stop() else { return };
    // With a copy of the queue and `add_free`, these places still count as untried for plain holds.
    let mut queue = draft.holds.clone();
    for (slot, length) in draft.slots(draft.promise.most_stops().min(12)) {
        let Some(pair) = queue.next(|_| true, rng) else { return };
        if let Some(mut strike) =
            draft.promise.strike(pair.name, Action::StopDuringHold, slot + rng.below(length), rng)
        {
            strike.fault.intent = stop.clone();
            strike.at.after = Some(Duration::from_millis(1));
            draft.add_free(Some(strike));
            draft.forbid_further_stops();
        }
    }
}
