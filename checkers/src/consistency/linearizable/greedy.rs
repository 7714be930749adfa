//! Looks for an order without a search: each operation takes effect when it returns, unless this is only
//! possible after another open operation.
//!
//! Nothing is ever undone, so some histories have an order that is not found. If few operations overlap, as
//! on each of many objects, there mostly is such an order, and finding it costs a fraction of preparing a
//! search. Takes at most a constant number of steps for each operation. Only two states are kept at once, so
//! there is enough memory even if a search would have to store too many large states.

use super::shared_budget::SharedBudget;
use crate::{Item, Model, NEVER};

/// Returns the indexes of `items` in an order that explains all results, or `None` if this method finds none
/// within the limits of `shared`. `items` must be sorted by invocation. Operations of unknown outcome do not
/// take effect.
pub(super) fn order<M: Model>(
    model: &M,
    items: &[Item<M::Action>],
    shared: &SharedBudget,
) -> Option<Vec<u32>> {
    let mut greedy = Greedy {
        model,
        items,
        shared,
        state: model.initial(),
        open: Vec::new(),
        earliest: NEVER,
        order: Vec::with_capacity(items.len()),
        left: STEPS_PER_OP * items.len(),
    };
    for (number, item) in (0u32..).zip(items) {
        greedy.settle(item.invoked)?;
        if item.returned != NEVER {
            greedy.open.push(number);
            greedy.earliest = greedy.earliest.min(item.returned);
        }
    }
    greedy.settle(NEVER)?;
    Some(greedy.order)
}

/// The number of steps that may be tried for each operation. If more are needed, many operations overlap.
const STEPS_PER_OP: usize = 4;

/// The number of steps between two checks of the limits.
const CHECK_INTERVAL: usize = 1 << 8;

struct Greedy<'a, M: Model> {
    model: &'a M,
    items: &'a [Item<M::Action>],
    shared: &'a SharedBudget,
    state: M::State,
    /// The operations that were invoked and have not taken effect yet.
    open: Vec<u32>,
    /// A lower bound for the event indexes at which the operations in `open` return. It saves a scan of
    /// `open` for each new operation.
    earliest: u32,
    /// The operations that have taken effect so far, as indexes in `items`.
    order: Vec<u32>,
    /// The number of steps that may still be tried.
    left: usize,
}

impl<M: Model> Greedy<'_, M> {
    /// Applies all open operations that return at or before the event `at`, in the order of their returns.
    /// Returns `None` if one of them cannot be applied.
    fn settle(&mut self, at: u32) -> Option<()> {
        while self.earliest <= at {
            let first = (0..self.open.len()).min_by_key(|index| self.item(self.open[*index]).returned);
            let Some(first) = first else { break };
            self.earliest = self.item(self.open[first]).returned;
            if self.earliest > at {
                break;
            }
            let first = self.open.swap_remove(first);
            self.apply_after_another(first)?;
        }
        Some(())
    }

    fn item(&self, number: u32) -> &Item<M::Action> {
        &self.items[number as usize]
    }

    /// Returns the state after an operation, or `None` if the operation is not possible now or a limit is
    /// reached.
    fn step(&mut self, number: u32) -> Option<M::State> {
        self.left = self.left.checked_sub(1)?;
        if self.left.is_multiple_of(CHECK_INTERVAL) {
            self.shared.check_time().ok()?;
            // A state that was just computed may have allocated up to twice what it needs.
            if 4 * self.model.weight(&self.state) > self.shared.budget.bytes {
                return None;
            }
        }
        self.model.step(&self.state, &self.item(number).action)
    }

    /// Appends an operation to the order. `after` is the state that it leads to.
    fn take(&mut self, number: u32, after: M::State) {
        self.order.push(number);
        self.state = after;
    }

    /// Applies an operation, if necessary after one other open operation. Returns `None` if that is
    /// impossible.
    fn apply_after_another(&mut self, number: u32) -> Option<()> {
        let alone = self.step(number);
        if self.model.observes(&self.item(number).action) && alone.is_some() {
            self.order.push(number);
            return Some(());
        }
        self.apply_observers();
        if let Some(after) = alone {
            self.take(number, after);
            return Some(());
        }

        // The operation is not possible now. Look for one open operation after which it is.
        for index in 0..self.open.len() {
            let Some(between) = self.step(self.open[index]) else { continue };
            let Some(after) = self.model.step(&between, &self.item(number).action) else { continue };
            let enabler = self.open.swap_remove(index);
            self.take(enabler, between);
            self.apply_observers();
            self.take(number, after);
            return Some(());
        }
        None
    }

    /// Applies all open operations that only observe and are possible now, because the state is about to
    /// change.
    fn apply_observers(&mut self) {
        let mut index = 0;
        while let Some(number) = self.open.get(index).copied() {
            let observes = self.model.observes(&self.item(number).action);
            if observes && self.step(number).is_some() {
                self.order.push(self.open.swap_remove(index));
            } else {
                index += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::verify_order::explains;
    use super::*;
    use crate::Budget;
    use crate::consistency::linearizable::Prepared;
    use crate::objects::register::Register;
    use history::text;

    /// Returns whether an order is found, and checks that order.
    fn finds(history: &str) -> bool {
        let model = Register::default();
        let history = text::parse(history).unwrap();
        let items = Prepared::of(&model, &history).unwrap().items(0);
        let order = order(&model, &items, &SharedBudget::new(&Budget::default()));
        assert!(order.as_ref().is_none_or(|order| explains(&model, &items, order)), "{order:?}");
        order.is_some()
    }

    #[test]
    fn operations_in_sequence_are_in_order() {
        assert!(finds("A:w1[0,1]; B:r1[2,3]; A:cas(1,2)[4,5]; B:r2[6,7]"));
        assert!(!finds("A:w1[0,1]; B:w2[2,3]; A:r1[4,5]"));
    }

    #[test]
    fn an_overlapping_operation_may_come_first() {
        assert!(finds("A:w1[0,3]; B:r1[1,2]"), "the write takes effect before it returns");
        assert!(finds("A:rnil[0,3]; B:w1[1,2]; C:r1[4,5]"), "the read takes effect before the state changes");
        assert!(
            finds("A:w1[0,5]; B:r1[1,4]; C:r1[2,3]; D:r1[6,7]"),
            "both reads take effect after the write"
        );
        assert!(finds("A:w1[0,?]; B:rnil[1,2]"), "a write of unknown outcome need not take effect");
    }

    #[test]
    fn no_step_is_undone() {
        assert!(
            !finds("A:w1[0,2]; B:w2[1,3]; C:r1[4,5]"),
            "only the opposite order of the writes is possible"
        );
        assert!(!finds("A:w1[0,?]; B:r1[1,2]"), "the write of unknown outcome took effect");
    }
}
