//! Spreads kills, power cuts and other faults over the run, at the places where they were tried least.

use super::super::aim::Draft;
use history::Rng;

pub fn add(draft: &mut Draft<'_>, rng: &mut Rng) {
    let count = rng.pick(&draft.tuning.stop_counts).map_or(0, |count| draft.promise.most_stops().min(*count));
    let queue = std::mem::take(&mut draft.faults);
    draft.fill_slots(&queue, count, rng);
}
