//! The plain search for an order: depth first, in the order of the invocations.
//!
//! This is Lowe's variant of the algorithm of Wing and Gong as Porcupine implements it. It uses none of the
//! rules of the other [search](super::search), and therefore enters far more configurations on most
//! histories. On some it is lucky: with many operations of unknown outcome, it lets them take effect at once
//! instead of only where they can be observed.
//!
//! Configurations are remembered by a hash of 128 bits. A collision could hide an order, so only an order
//! that is found counts.

use super::search_input::SearchInput;
use super::shared_budget::{ReservedMemory, SharedBudget};
use super::state_cache::{IMPOSSIBLE_STEP, StateCache};
use crate::NEVER;
use rustc_hash::FxHashSet;
use std::sync::atomic::{AtomicBool, Ordering};

/// The number of steps between two checks of the limits.
const CHECK_INTERVAL: usize = 1 << 12;
/// The memory for each configuration, including the free places of the hash table.
const BYTES_PER_CONFIGURATION: usize = 40;

/// The events that have not been explained yet, as a linked list. Position 0 is before the first event.
struct Events {
    next: Vec<u32>,
    previous: Vec<u32>,
}

impl Events {
    fn new(count: usize) -> Events {
        let count = count as u32;
        Events {
            next: (1..=count + 1).collect(),
            previous: (0..=count + 1).map(|at| at.saturating_sub(1)).collect(),
        }
    }

    fn remove(&mut self, at: u32) {
        let before = self.previous[at as usize];
        let after = self.next[at as usize];
        self.next[before as usize] = after;
        self.previous[after as usize] = before;
    }

    /// Inserts the event that was removed last.
    fn restore(&mut self, at: u32) {
        let before = self.previous[at as usize];
        let after = self.next[at as usize];
        self.next[before as usize] = at;
        self.previous[after as usize] = at;
    }
}

/// Returns an order that explains all items, if one is found in `most` steps, before `ended` is set and
/// before the time or a quarter of the memory is used up.
pub(super) fn order(
    input: &SearchInput<'_>,
    shared: &SharedBudget,
    most: usize,
    ended: &AtomicBool,
) -> Option<Vec<u32>> {
    let mut states = StateCache::new(&input.model, shared);
    let mut events = Events::new(input.events.len());
    // The position of the return of each item in the list, or 0 if it never returned.
    let mut returns = vec![0; input.items.len()];
    for (at, event) in (1..).zip(&input.events).filter(|(_, event)| *event % 2 == 1) {
        returns[*event as usize / 2] = at;
    }

    let mut missing = input.items.iter().filter(|item| item.returned != NEVER).count();
    let mut state = 0;
    // The hash of the set of items that have taken effect. It is an XOR, so adding an item again removes it.
    let mut hash = 0u128;
    let mut at = events.next[0];
    let mut rounds = 0usize;
    // The position of each invocation that has taken effect, and the state before.
    let mut steps: Vec<(u32, u32)> = Vec::new();
    // The hashes of the configurations that were entered.
    let mut visited: FxHashSet<u128> = FxHashSet::default();
    let mut memory = ReservedMemory::new(shared);
    while missing > 0 {
        rounds += 1;
        states.settle().ok()?;
        if rounds.is_multiple_of(CHECK_INTERVAL) {
            let stopped =
                rounds >= most || ended.load(Ordering::Relaxed) || shared.check_long_search().is_err();
            let bytes = visited.capacity() * BYTES_PER_CONFIGURATION;
            if stopped || bytes > shared.budget.bytes / 4 {
                return None;
            }
            memory.grow_to(bytes).ok()?;
        }

        let event = input.events[at as usize - 1];
        let number = event as usize / 2;
        if event % 2 == 1 {
            // An operation cannot return before it has taken effect, so the last step is undone.
            let (undone, before) = steps.pop()?;
            let number = input.events[undone as usize - 1] as usize / 2;
            if returns[number] != 0 {
                events.restore(returns[number]);
                missing += 1;
            }
            events.restore(undone);
            hash ^= mixed(number as u64);
            state = before;
            at = events.next[undone as usize];
            continue;
        }

        let after = states.step(state, input.items[number].action);
        let with = hash ^ mixed(number as u64);
        // Bit 32 keeps the hash of a state apart from the hash of an item with the same number.
        if after != IMPOSSIBLE_STEP && visited.insert(with ^ mixed(u64::from(after) | 1 << 32)) {
            steps.push((at, state));
            events.remove(at);
            if returns[number] != 0 {
                events.remove(returns[number]);
                missing -= 1;
            }
            state = after;
            hash = with;
            at = events.next[0];
        } else {
            at = events.next[at as usize];
        }
    }
    Some(steps.iter().map(|(at, _)| input.events[*at as usize - 1] / 2).collect())
}

/// Returns 128 bits that look random and are different for every number.
fn mixed(number: u64) -> u128 {
    let seed = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    u128::from(split_mix(seed)) << 64 | u128::from(split_mix(seed ^ 0xd1b5_4a32_d192_ed03))
}

/// Scrambles bits with the finalizer of SplitMix64.
fn split_mix(mut bits: u64) -> u64 {
    bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ bits >> 31
}
