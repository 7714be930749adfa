//! Holds a thread for seconds where pauses are tolerated, so that it outlasts a lease or an election.

use super::super::aim::Draft;
use history::Rng;
use std::time::Duration;

pub fn add(draft: &mut Draft<'_>, rng: &mut Rng) {
    let Some(&held) = rng.pick(&draft.tuning.long_lengths) else { return };
    if !draft.promise.tolerates_any_pause() {
        return;
    }
    for (slot, length) in draft.slots(draft.promise.milliseconds / held.max(1)) {
        let Some(pair) = draft.holds.next(|_| true, rng) else { return };
        if let Some(mut strike) =
            draft.promise.strike(pair.name, pair.action, slot + rng.below(length) / 2, rng)
        {
            strike.at.held = Some(Duration::from_millis(held));
            draft.add(pair, Some(strike));
            draft.forbid_further_stops();
        }
    }
}
