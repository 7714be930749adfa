//! Spreads holds of single threads over the run, at the places where they were tried least.

use super::super::aim::Draft;
use history::Rng;

pub fn add(draft: &mut Draft<'_>, rng: &mut Rng) {
    let queue = std::mem::take(&mut draft.holds);
    draft.fill_slots(&queue, rng.pick(&draft.tuning.hold_counts).copied().unwrap_or(0), rng);
}
