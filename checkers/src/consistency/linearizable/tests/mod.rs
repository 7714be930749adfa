//! Tests that compare the algorithms with brute force, with each other, and with a table of named histories.

mod exhaustive;
mod explanations;
mod limits;
mod oracle;
mod random;
pub(crate) mod shapes;
mod table;

use super::search::{SearchResult, search};
use super::shared_budget::SharedBudget;
use super::{Linearizable, greedy, verify_order};
use crate::Item;
use crate::objects::prune::prune_register;
use crate::objects::register::{Action, Register};
use crate::objects::register::{sources, unique};
use crate::synthetic::registers::{NEVER_ROTATE, Shape};
use crate::testing::{is_accepted, shown};
use crate::{Budget, Checker};
use history::{History, Value};

/// One register, with equal shares of reads, writes and compare-and-sets. Each value is written once.
const ONE_KEY: Shape =
    Shape { ops: 1, clients: 1, keys: 1, rotate: NEVER_ROTATE, values: None, unknown: 0, mix: [1, 1, 1] };

/// Checks these items with every algorithm that applies; all must return `expected`. Returns whether the
/// values were unique.
fn check_all(initial: Option<Value>, items: &[Item<Action>], expected: bool) -> bool {
    let model = Register { initial };
    let shared = SharedBudget::new(&Budget::default());
    let unique = unique::check(initial, items).map(|result| result.is_ok());
    assert!(unique.is_none_or(|valid| valid == expected), "unique values, from {initial:?}: {items:?}");
    assert!(
        !expected || sources::check(initial, items).is_ok(),
        "unwritten values, from {initial:?}: {items:?}"
    );
    for items in [items, &prune_register(items.to_vec())] {
        let stuck = super::search::stuck(&model, items, &shared);
        assert!(!(stuck && expected), "the refuting search, from {initial:?}: {items:?}");
        let unknown = items.iter().any(|item| item.returned == crate::NEVER);
        assert!(unknown || stuck != expected, "the refuting search, from {initial:?}: {items:?}");
        if let Some(order) = greedy::order(&model, items, &shared) {
            assert!(expected, "greedy, from {initial:?}: {items:?}");
            assert!(verify_order::explains(&model, items, &order), "the greedy order is invalid: {items:?}");
        }
        let plain = super::search::plain_order(&model, items, &shared);
        assert_eq!(plain.is_some(), expected, "the plain search, from {initial:?}: {items:?}");
        assert!(
            plain.is_none_or(|order| verify_order::explains(&model, items, &order)),
            "the plain order is invalid"
        );
        match search(&model, items, &shared) {
            SearchResult::Order(order) => {
                assert!(expected, "search, from {initial:?}: {items:?}");
                assert!(verify_order::explains(&model, items, &order), "the order is invalid");
            }
            SearchResult::NoOrder { .. } => assert!(!expected, "search, from {initial:?}: {items:?}"),
            SearchResult::OutOfBudget { .. } => panic!("a minute was not enough"),
        }
    }
    unique.is_some()
}

/// Returns whether the whole checker finds the history valid.
fn is_valid(history: &History) -> bool {
    is_accepted(&Linearizable::default().report(history))
}
