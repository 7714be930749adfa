//! Tests with histories that are too long for brute force: valid ones must be found valid, and the fast
//! algorithms must agree with the search.

use super::random::corrupted;
use super::verdicts;
use crate::synthetic::objects::{Kind, Shape, simulate};
use history::Rng;

#[test]
fn fast_algorithms_and_search_agree_on_histories_of_sixty_operations() {
    let mut invalid = 0;
    for (kind, drains) in [
        (Kind::Fifo, false),
        (Kind::Fifo, true),
        (Kind::Stack, true),
        (Kind::PriorityQueue, true),
        (Kind::Elements, false),
        (Kind::GrowOnlySet, false),
        (Kind::List, false),
        (Kind::Counter, false),
        (Kind::Lock, false),
        (Kind::Leased, false),
    ] {
        let shape = Shape { kind, ops: 60, clients: 3, unknown: 0, looks: 500, elements: 8, drains };
        for seed in 0..tiers::scaled(6, 60) {
            let history = simulate(shape, seed);
            assert!(verdicts(kind, &history).valid);
            let mut rng = Rng::new(seed).split("wide");
            invalid += usize::from(!verdicts(kind, &corrupted(&history, &mut rng)).valid);
        }
    }
    assert!(invalid > tiers::scaled(10, 100), "only {invalid} were invalid");
}

#[test]
fn fast_algorithms_decide_valid_histories_of_ten_thousand_operations() {
    for kind in [
        Kind::Fifo,
        Kind::Stack,
        Kind::PriorityQueue,
        Kind::GrowOnlySet,
        Kind::List,
        Kind::Counter,
        Kind::Lock,
    ] {
        let looks = if matches!(kind, Kind::GrowOnlySet | Kind::List) { 10 } else { 500 };
        let shape =
            Shape { kind, ops: 10_000, clients: 20, unknown: 0, looks, elements: 5_000, drains: false };
        let history = simulate(shape, 5);
        assert!(super::decided_fast(kind, &history), "{kind:?}");
    }
}
