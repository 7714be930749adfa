//! Checks that an order explains a history. Every positive result of a search is checked by this code, which
//! does not depend on how the order was found.

use crate::{Item, Model, NEVER};

/// Returns whether `items` can take effect in this order, each at most once, in agreement with real time, and
/// with all operations that certainly took effect.
pub(crate) fn explains<M: Model>(model: &M, items: &[Item<M::Action>], order: &[u32]) -> bool {
    let mut state = model.initial();
    // The latest invocation in the order so far. An item that had returned before it cannot come next.
    let mut latest = 0;
    let mut done = vec![false; items.len()];
    for number in order {
        let item = &items[*number as usize];
        if done[*number as usize] || item.returned < latest {
            return false;
        }
        done[*number as usize] = true;
        latest = latest.max(item.invoked);
        match model.step(&state, &item.action) {
            Some(after) => state = after,
            None => return false,
        }
    }
    items.iter().zip(done).all(|(item, done)| done || item.returned == NEVER)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::register::{Action, Register};
    use history::Value;

    #[test]
    fn only_a_valid_order_explains_the_items() {
        let item = |action, invoked, returned| Item { action, invoked, returned };
        let write = Action::Write(Value(1));
        let read = Action::Read(Some(Value(1)));
        let items = [item(write, 0, 1), item(read, 2, 3), item(write, 4, NEVER)];
        let is_valid = |order: &[u32]| explains(&Register::default(), &items, order);
        assert!(is_valid(&[0, 1]) && is_valid(&[0, 1, 2]));
        assert!(!is_valid(&[1, 0]), "the read comes before the write");
        assert!(!is_valid(&[0]), "an operation that took effect is missing");
        assert!(!is_valid(&[0, 1, 2, 2]), "an operation takes effect twice");
        assert!(!is_valid(&[2, 1, 0]), "the order contradicts real time");
    }
}
