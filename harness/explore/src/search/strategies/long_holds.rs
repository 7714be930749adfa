//! Suspends single threads for seconds, so that a hold outlasts a lease or an election. The system must claim
//! (`promise`) to tolerate a pause of any node. Each hold gets its own period (*slot*) of the run.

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
