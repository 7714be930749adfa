//! Spreads *holds* over the run. A hold suspends the one thread that reaches a *place*, such as a function.
//! The run is divided into a drawn number of periods (*slots*), and about one hold hits in each. The places
//! with the fewest tries come first.

use super::super::aim::Draft;
use history::Rng;

pub fn add(draft: &mut Draft<'_>, rng: &mut Rng) {
    let queue = std::mem::take(&mut draft.holds);
    draft.fill_slots(&queue, rng.pick(&draft.tuning.hold_counts).copied().unwrap_or(0), rng);
}
