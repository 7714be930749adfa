//! Holds threads at places that the simulator draws. This needs no knowledge of the program, so it also
//! serves the first run.

use super::super::actions::{Action, only_at};
use super::super::aim::Draft;
use history::{ANY_PLACE, NodeId, Rng};

const MAX_HOLDS: u64 = 40;

pub fn add(draft: &mut Draft<'_>, rng: &mut Rng) {
    let Some(&count) = rng.pick(&draft.tuning.hold_counts) else { return };
    if !draft.promise.has_servers {
        return;
    }

    // If there are stock services, the holds wait only at the other nodes. An empty list means any node.
    let stock = draft.promise.nodes_of_stock();
    let mut nodes = NodeId::all(draft.promise.nodes);
    nodes.retain(|node| !stock.is_empty() && !stock.contains(node));

    for (slot, _) in draft.slots(count.min(MAX_HOLDS)) {
        let hold = draft.promise.strike(ANY_PLACE, Action::Hold, slot, rng);
        draft.add_free(hold.map(|strike| only_at(strike, &nodes)));
    }
}
