//! Reduces a history without an order to the few operations that rule out every order.
//!
//! Only relaxations are used: dropping a read, or ignoring the outcome of a change, and with it what a
//! compare-and-set expected. Every order that explains a history also explains the relaxed one. So if no
//! order explains the result, none explains the history. Changes are not dropped, because that would be no
//! relaxation: reads of their values would become phantoms.

use super::search::PreparedSearch;
use super::shared_budget::SharedBudget;
use crate::{Budget, FastPath, Item, NEVER, Object};

/// The memory that one attempt to refute a relaxed history may use. A history that needs more could not be
/// explained in a few operations anyway.
const ATTEMPT_BYTES: usize = 16 << 20;
/// The number of configurations that one attempt may enter, in addition to two for each operation.
const CONFIGURATIONS: usize = 1 << 12;

/// Returns whether a fast algorithm or a short search shows that the items have no order.
fn is_refuted<O: Object>(object: &O, items: &[Item<O::Action>], shared: &SharedBudget) -> bool {
    match object.quick(items) {
        FastPath::Valid(_) => false,
        FastPath::Invalid(..) => true,
        FastPath::Undecided => {
            let most = CONFIGURATIONS + 2 * items.len();
            object.refute(items).is_some() || PreparedSearch::new(object, items, shared).refutes_within(most)
        }
    }
}

/// Reduces `items` to operations that have no linearizable order either, by dropping operations and ignoring
/// results. `stuck` is the event index of the first return in `items` that no order explains.
pub(crate) fn shrink<O: Object>(
    object: &O,
    items: &[Item<O::Action>],
    stuck: u32,
    budget: &Budget,
) -> Vec<Item<O::Action>> {
    let shared = SharedBudget::new(&budget.with_bytes(ATTEMPT_BYTES.min(budget.bytes)));
    // Cut the history off at the event `stuck`.
    let mut core = items.to_vec();
    core.retain_mut(|item| {
        // Operations that were still open may or may not have taken effect later.
        let open = item.returned > stuck;
        if open {
            item.returned = NEVER;
        }
        item.invoked < stuck && !(open && object.observes(&item.action))
    });
    core = object.prune(core);

    // Usually the last few operations are enough: relax all but the last 8, then all but the last 16, and so
    // on.
    let mut last = 8;
    while last < core.len() && shared.check_time().is_ok() {
        let smaller = relaxed(object, &core, 0..core.len() - last, budget);
        if is_refuted(object, &smaller, &shared) {
            core = smaller;
            break;
        }
        last *= 2;
    }

    // Relax ever smaller chunks, as in delta debugging.
    let mut chunk = core.len().div_ceil(2);
    while chunk > 0 {
        let mut end = core.len();
        while end > 0 && shared.check_time().is_ok() {
            let begin = end.saturating_sub(chunk);
            let smaller = relaxed(object, &core, begin..end, budget);
            if smaller != core && is_refuted(object, &smaller, &shared) {
                core = smaller;
            }
            end = begin.min(core.len());
        }
        chunk = if chunk == 1 { 0 } else { chunk.div_ceil(2) };
    }
    core
}

/// Returns the invocations of the operations that rule out every order in a `core` which [`shrink`] returned.
/// The others are changes whose results do not matter: no order exists, whether they took effect or not.
pub(crate) fn decisive<O: Object>(object: &O, core: &[Item<O::Action>]) -> Vec<u32> {
    // An operation that was open or has an unknown outcome may still matter by its result, such as the value
    // that a compare-and-set must have found.
    let decisive = core
        .iter()
        .filter(|item| item.returned != NEVER || object.relax(&item.action).as_ref() != Some(&item.action));
    decisive.map(|item| item.invoked).collect()
}

/// Returns a copy of `items` in which the items at the indexes `range` are relaxed, and which is then pruned.
fn relaxed<O: Object>(
    object: &O,
    items: &[Item<O::Action>],
    range: std::ops::Range<usize>,
    budget: &Budget,
) -> Vec<Item<O::Action>> {
    budget.spend(items.len());
    let mut relaxed = items.to_vec();
    let mut at = 0;
    relaxed.retain_mut(|item| {
        at += 1;
        !range.contains(&(at - 1)) || relax(object, item)
    });
    object.prune(relaxed)
}

/// Ignores the outcome of an operation and what it expected. Returns whether anything is left of it.
fn relax<O: Object>(object: &O, item: &mut Item<O::Action>) -> bool {
    item.returned = NEVER;
    let Some(action) = object.relax(&item.action) else { return false };
    item.action = action;
    true
}
