//! The preparation of a search: the events of a history in order, with what the search needs for each.
//!
//! Each operation that returns gets a *slot*, which is reused after the return, so there are only as many
//! slots as concurrent calls. Operations of unknown outcome never return, so they get no slot. They are
//! grouped into *classes* of equal actions instead. The *lane* of an operation is its slot or its class.

use super::interned::Interned;
use super::state_cache::NumberedModel;
use crate::{Item, Model, NEVER};
use rustc_hash::FxHashMap;

/// The operations of one object, prepared for a search: their events in order, and their distinct actions.
pub(super) struct SearchInput<'a> {
    /// The model, with the distinct actions of the operations. An action is an operation with its result.
    pub model: NumberedModel<'a>,
    /// The operations, by invocation, each with the number of its action.
    pub items: Vec<Item<u32>>,
    /// The events in order: for an invocation, twice the number of the item; for a return, one more.
    pub events: Vec<u32>,
    /// For each item that returns, its slot: a number that no other item has while both are open. For each
    /// other item, the index of its class in `classes`.
    pub lanes: Vec<u32>,
    /// The number of slots: the largest number of calls that were open at once.
    pub slots: usize,
    /// The items of each class, by invocation. A class consists of equal actions of unknown outcome.
    pub classes: Vec<Vec<u32>>,
}

impl<'a> SearchInput<'a> {
    /// Prepares the operations of one object, which must be sorted by invocation.
    pub fn of<M: Model>(model: &'a M, items: &[Item<M::Action>]) -> SearchInput<'a> {
        let mut actions = Interned::new();
        let mut numbered = Vec::with_capacity(items.len());
        for item in items {
            let (action, _) = actions.number(item.action.clone());
            numbered.push(Item { action, invoked: item.invoked, returned: item.returned });
        }
        SearchInput::of_numbered(NumberedModel::new(model, actions.values), numbered)
    }

    fn of_numbered(model: NumberedModel<'a>, items: Vec<Item<u32>>) -> SearchInput<'a> {
        let events = events(&items);
        let lanes = vec![0; items.len()];
        let mut input = SearchInput { model, items, events, lanes, slots: 0, classes: Vec::new() };
        // Assign the lanes in the order of the events. An odd event is a return, which frees its slot.
        let mut free = Vec::new();
        let mut class_of_action = FxHashMap::default();
        for event in &input.events {
            let number = event / 2;
            let item = input.items[*event as usize / 2];
            let lane = &mut input.lanes[number as usize];
            if event % 2 == 1 {
                free.push(*lane);
            } else if item.returned == NEVER {
                *lane = *class_of_action.entry(item.action).or_insert(input.classes.len() as u32);
                if *lane as usize == input.classes.len() {
                    input.classes.push(Vec::new());
                }
                input.classes[*lane as usize].push(number);
            } else {
                *lane = free.pop().unwrap_or(input.slots as u32);
                input.slots = input.slots.max(*lane as usize + 1);
            }
        }
        input
    }

    /// Returns the index in the history of the event that `events[cursor]` stands for, or `NEVER` if `cursor`
    /// is after the last event.
    pub fn position(&self, cursor: usize) -> u32 {
        let Some(event) = self.events.get(cursor) else { return NEVER };
        let item = &self.items[*event as usize / 2];
        if event % 2 == 1 { item.returned } else { item.invoked }
    }
}

/// Returns the events in order: twice the number of an item for its invocation, and one more for its return.
fn events(items: &[Item<u32>]) -> Vec<u32> {
    let mut events = Vec::with_capacity(2 * items.len());
    // For each open item, the index of its return in the history and the encoded return event. The earliest
    // return is last. Few items are open at any time.
    let mut open: Vec<(u32, u32)> = Vec::new();
    for (number, item) in (0u32..).zip(items) {
        while let Some((_, event)) = open.pop_if(|(returned, _)| *returned <= item.invoked) {
            events.push(event);
        }
        events.push(2 * number);
        if item.returned != NEVER {
            let at = open.partition_point(|(returned, _)| *returned > item.returned);
            open.insert(at, (item.returned, 2 * number + 1));
        }
    }
    events.extend(open.into_iter().rev().map(|(_, event)| event));
    events
}
