//! Decides whether the operations of one object are linearizable, for callers that build the items themselves
//! instead of taking them from the [`Call`](history::Call)s of a history.
//!
//! There are no fast algorithms for such objects. The greedy method is tried first, and then the full search.
//! An order that is found is verified. If there is none, the operations are reduced to a *core*, a few that
//! rule out every order, and the core is checked again by separate code.

use super::search::{SearchResult, search};
use super::shared_budget::SharedBudget;
use super::{BYTES_PER_OP, greedy, recheck, shrink, verify_order};
use crate::{Budget, Item, NEVER, Object};

/// The memory for the search of an order of the operations before a violation, which only serves its
/// explanation.
const PREFIX_BYTES: usize = 64 << 20;

/// The result of checking whether the operations of one object are linearizable.
pub(crate) enum Linearized {
    /// An order of the operations explains all results.
    Valid,
    /// No order explains all results, as this evidence shows.
    Invalid(NoOrder),
    /// The check could not decide, because it reached its limits or contradicted itself. The text says why.
    Unknown(String),
}

/// The evidence that no order of the operations explains all results.
pub(crate) struct NoOrder {
    /// The event index of the first return that no order explains.
    pub stuck: u32,
    /// A few operations that together rule out every order, given by the event indexes of their invocations.
    pub core: Vec<u32>,
    /// An order of operations that explains all results before the return at `stuck`, as indexes in the list
    /// of items that was checked. `None` if the search for this order reached its limits.
    pub before: Option<Vec<u32>>,
}

/// Checks whether the operations of one object are linearizable. `items` must be sorted by invocation.
pub(crate) fn linearize<O: Object>(object: &O, items: &[Item<O::Action>], budget: &Budget) -> Linearized {
    linearize_reducing(object, items, usize::MAX, budget)
}

/// Checks like [`linearize`], but reduces a violation only if at most `most` operations had begun by then.
/// Otherwise its evidence consists of all of them.
pub(crate) fn linearize_reducing<O: Object>(
    object: &O,
    items: &[Item<O::Action>],
    most: usize,
    budget: &Budget,
) -> Linearized {
    let shared = SharedBudget::new(budget);
    if shared.reserve(items.len() * BYTES_PER_OP).is_err() {
        return Linearized::Unknown(format!(
            "{} operations do not fit in the memory budget of {} MiB (--memory-budget)",
            items.len(),
            budget.bytes >> 20
        ));
    }
    // Try the greedy method first, for a quarter of the time. The search stores every state that it reaches,
    // so it needs too much memory if states are large.
    let brief = SharedBudget::new(&budget.at_most(budget.left() / 4, budget.bytes));
    let result = greedy::order(object, items, &brief).map(SearchResult::Order);
    match result.unwrap_or_else(|| search(object, items, &shared)) {
        SearchResult::Order(order) if verify_order::explains(object, items, &order) => Linearized::Valid,
        SearchResult::Order(_) => contradiction(),
        SearchResult::NoOrder { stuck } => {
            let begun = &items[..items.partition_point(|item| item.invoked < stuck)];
            if begun.len() > most {
                let core = begun.iter().map(|item| item.invoked).collect();
                return Linearized::Invalid(NoOrder { stuck, core, before: None });
            }
            let core = budget.for_explanation(|limit| shrink::shrink(object, items, stuck, limit));
            if recheck::rules_out(object, &core, recheck::MANY, budget.bytes) == Some(false) {
                return contradiction();
            }
            let before = budget.for_explanation(|limit| order_before(object, items, stuck, limit));
            Linearized::Invalid(NoOrder { stuck, core: shrink::decisive(object, &core), before })
        }
        SearchResult::OutOfBudget { configurations, stop, .. } => Linearized::Unknown(format!(
            "the search for an order had tried {configurations} configurations when {stop}{}",
            stop.remedy()
        )),
    }
}

/// The result if one part of the checker refutes another.
fn contradiction() -> Linearized {
    Linearized::Unknown("the checker contradicts itself: please report this bug".to_owned())
}

/// Returns an order of the operations that had begun before the return at `stuck`.
fn order_before<O: Object>(
    object: &O,
    items: &[Item<O::Action>],
    stuck: u32,
    budget: &Budget,
) -> Option<Vec<u32>> {
    let mut begun: Vec<Item<O::Action>> =
        items.iter().take_while(|item| item.invoked < stuck).cloned().collect();
    for item in begun.iter_mut().filter(|item| item.returned >= stuck) {
        item.returned = NEVER;
    }
    match search(object, &begun, &SharedBudget::new(&budget.at_most(budget.left(), PREFIX_BYTES))) {
        SearchResult::Order(order) => Some(order),
        _ => None,
    }
}
