//! Holds threads at places that the simulator draws. This needs no knowledge of the program, so it also
//! serves the first run.

use super::super::actions::{Action, only_at};
use super::super::aim::Draft;
use history::internal::ANY_PLACE;
use history::{NodeId, Rng};

pub fn add(draft: &mut Draft<'_>, rng: &mut Rng) {
    let count = rng.pick(&draft.tuning.hold_counts).copied().filter(|_| draft.promise.has_servers);
    let stock = draft.promise.nodes_of_stock();
    let mut own = NodeId::all(draft.promise.nodes);
    own.retain(|node| !stock.is_empty() && !stock.contains(node));

    for (slot, _) in draft.slots(count.unwrap_or(0).min(40)) {
        draft
            .add_free(draft.promise.strike((ANY_PLACE, Action::Hold), slot, rng).map(|it| only_at(it, &own)));
    }
}
