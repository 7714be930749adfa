//! Checks again that no order exists for a few operations. Every negative result of a search is checked by
//! this code, which does not depend on how the result was found.
//!
//! It is a plain depth-first search. A configuration is the set of operations that have taken effect, as the
//! bits of a `u64`, with the state of the object. An operation may come next if it was invoked before every
//! remaining operation returned. An order exists once all operations that returned have taken effect.

use crate::{Budget, Item, Model, NEVER};
use rustc_hash::FxHashSet;
use std::time::Duration;

/// The largest number of steps for checking a violation that only a search found.
pub(crate) const MANY: usize = 200_000;

/// The largest number of steps for checking a violation that a fast algorithm has confirmed already.
pub(crate) const FEW: usize = 5_000;

/// The longest time for one check. It is not taken from the budget, which may be used up by now. A limit on
/// steps is not enough, because a step of a custom model can take any time.
const TIME: Duration = Duration::from_secs(2);

/// The bytes for each configuration, beside the state.
const BYTES: usize = 48;

/// Returns whether no order explains these items. Returns `None` if this takes more than `most` steps or this
/// many bytes, if the time is up, or if there are more than 64 items.
pub(crate) fn rules_out<M: Model>(
    model: &M,
    items: &[Item<M::Action>],
    most: usize,
    bytes: usize,
) -> Option<bool> {
    if items.len() > 64 {
        return None;
    }
    let budget = Budget::new(TIME, bytes);
    let mut used = 0;
    let certain = (0..items.len()).filter(|at| items[*at].returned != NEVER);
    let required = certain.fold(0u64, |all, at| all | 1 << at);
    let mut tried = FxHashSet::default();
    // The configurations to visit: a bit for each item that has taken effect, and the state.
    let mut open = vec![(0u64, model.initial())];
    while let Some((done, state)) = open.pop() {
        if done & required == required {
            return Some(false);
        }
        if tried.len() >= most || used > budget.bytes || budget.is_over() {
            return None;
        }
        if !tried.insert((done, state.clone())) {
            continue;
        }
        let left = (0..items.len()).filter(|at| done & (1 << at) == 0);
        let first_return = left.clone().map(|at| items[at].returned).min();
        for at in left {
            if first_return.is_none_or(|first| items[at].invoked < first)
                && let Some(after) = model.step(&state, &items[at].action)
            {
                used += BYTES + model.weight(&after);
                open.push((done | 1 << at, after));
            }
        }
    }
    Some(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::register::{Action, Register};
    use history::Value;

    #[test]
    fn only_impossible_histories_are_ruled_out() {
        let item = |action, invoked, returned| Item { action, invoked, returned };
        let write = Action::Write(Value(1));
        let read = |seen: Option<i64>| Action::Read(seen.map(Value));
        let ruled_out = |items: &[Item<Action>]| rules_out(&Register::default(), items, MANY, 1 << 20);
        assert_eq!(ruled_out(&[item(write, 0, 1), item(read(Some(1)), 2, 3)]), Some(false));
        assert_eq!(ruled_out(&[item(write, 0, 1), item(read(None), 2, 3)]), Some(true));
        assert_eq!(ruled_out(&[item(write, 0, 3), item(read(None), 1, 2)]), Some(false));
        assert_eq!(ruled_out(&[item(write, 0, NEVER), item(read(None), 2, 3)]), Some(false));
        assert_eq!(ruled_out(&vec![item(write, 0, 1); 65]), None);
        let impossible = [item(write, 0, 1), item(read(None), 2, 3)];
        assert_eq!(rules_out(&Register::default(), &impossible, 1, 1 << 20), None, "it takes two steps");
        assert_eq!(rules_out(&Register::default(), &impossible, MANY, 10), None, "a state takes more");
    }
}
