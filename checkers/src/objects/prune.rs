//! Removes operations with an unknown outcome that no other operation observed: they need not have taken
//! effect.

use crate::objects::register::Action;
use crate::{Item, NEVER};
use history::Value;
use rustc_hash::FxHashMap;

/// Removes every register change with an unknown outcome that no operation can have observed. Of equal
/// changes, keeps only as many as there are operations that could observe one. The rest is linearizable
/// exactly if everything was.
pub(crate) fn prune_register(items: Vec<Item<Action>>) -> Vec<Item<Action>> {
    if items.iter().all(|item| item.returned != NEVER) {
        return items;
    }
    let mut kept: Vec<bool> = items.iter().map(|item| item.returned != NEVER).collect();
    let mut observers = FxHashMap::default();
    for (item, _) in items.iter().zip(&kept).filter(|(_, kept)| **kept) {
        count_observer(item, &mut observers);
    }

    // A change that is kept may itself have observed another one.
    let mut grown = true;
    while grown {
        grown = false;
        for (item, kept) in items.iter().zip(&mut kept).filter(|(_, kept)| !**kept) {
            if observers
                .get(&item.action.written_value())
                .is_some_and(|observers| item.invoked < observers.last)
            {
                *kept = true;
                grown = true;
                count_observer(item, &mut observers);
            }
        }
    }

    // Each observer needs at most one change, so surplus copies of an unknown change are dropped.
    let mut equal: FxHashMap<Action, usize> = FxHashMap::default();
    let mut pruned = Vec::new();
    for (item, _) in items.iter().zip(kept).filter(|(_, kept)| *kept) {
        if item.returned == NEVER {
            let copies = equal.entry(item.action).or_default();
            *copies += 1;
            if observers.get(&item.action.written_value()).is_none_or(|observers| *copies > observers.count) {
                continue;
            }
        }
        pruned.push(*item);
    }
    pruned
}

/// Removes every change of a list or text with an unknown outcome that no operation can have observed. Lists
/// and texts are read as a whole and only grow until they are replaced, so the next read returns every piece
/// written, unless the piece was replaced before. `written` returns the piece that a change wrote, `saw`
/// the pieces that a read returned.
pub(crate) fn prune_sequence<A>(
    mut items: Vec<Item<A>>,
    written: impl Fn(&A) -> Option<Value>,
    saw: impl for<'a> Fn(&'a A) -> &'a [Value],
) -> Vec<Item<A>> {
    // For each piece of a change of unknown outcome, the last return of a read that found the piece.
    let unknown = items.iter().filter(|item| item.returned == NEVER);
    let mut read: FxHashMap<Value, u32> =
        unknown.filter_map(|item| written(&item.action)).map(|piece| (piece, 0)).collect();
    if !read.is_empty() {
        for item in &items {
            for piece in saw(&item.action) {
                if let Some(last) = read.get_mut(piece) {
                    *last = item.returned.max(*last);
                }
            }
        }
    }
    items.retain(|item| {
        item.returned != NEVER || written(&item.action).is_none_or(|piece| item.invoked < read[&piece])
    });
    items
}

/// The operations that may have observed a value: their number, and the last return among them.
#[derive(Default)]
struct Observers {
    count: usize,
    last: u32,
}

/// Counts an operation among the observers of the value that it saw.
fn count_observer(item: &Item<Action>, observers: &mut FxHashMap<Option<Value>, Observers>) {
    if let Some(saw) = item.action.saw() {
        let observers = observers.entry(saw).or_default();
        observers.count += 1;
        observers.last = observers.last.max(item.returned);
    }
}
