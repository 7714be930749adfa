//! Spreads kills, power cuts and other faults over the run. Each waits until a node reaches a *place*, such
//! as a function or a sync, and the places with the fewest tries come first.

use super::super::aim::Draft;
use history::Rng;

/// Draws a number of stops, limited by `most_stops` so that the nodes still have time to serve. The run is
/// divided into that many periods (*slots*), and about one fault hits in each.
pub fn add(draft: &mut Draft<'_>, rng: &mut Rng) {
    let count = rng.pick(&draft.tuning.stop_counts).map_or(0, |count| draft.promise.most_stops().min(*count));
    let queue = std::mem::take(&mut draft.faults);
    draft.fill_slots(&queue, count, rng);
}
