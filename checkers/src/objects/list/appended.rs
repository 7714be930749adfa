//! Decides linearizability of a list to which unique values are appended, and which is read as a whole, in
//! O(n log n) plus the length of all reads.
//!
//! The longest read gives the order of the appends; every other read must be a prefix of it. The length of a
//! read is the version that it saw, so the order of all operations is known. Values that were appended and
//! never read come after all that were.

use crate::objects::list::Action;
use crate::objects::stages::{OrderViolation, Staged, check_order};
use crate::{Item, NEVER, Violation};
use history::Value;
use rustc_hash::FxHashMap;

/// Decides whether the history of a list is linearizable. Returns `None` if a value was appended twice.
pub(crate) fn check(items: &[Item<Action>]) -> Option<Result<(), Violation>> {
    let mut appends: FxHashMap<Value, usize> = FxHashMap::default();
    for (index, item) in items.iter().enumerate() {
        if let Action::Append(value) = &item.action
            && appends.insert(*value, index).is_some()
        {
            return None;
        }
    }
    Some(in_order(items, &appends))
}

/// Returns the reads, each with its elements.
fn reads(items: &[Item<Action>]) -> impl Iterator<Item = (&Item<Action>, &[Value])> {
    items.iter().filter_map(|item| match &item.action {
        Action::Elements(all) => Some((item, &**all)),
        Action::Append(_) => None,
    })
}

/// Gives each operation a *stage*, its position in the known order, and checks that order against real time.
/// The k-th append in the longest read has the stage `2 * k`, and a read of `k` elements has `2 * k + 1`.
/// `appends` has the index in `items` of the append of each value.
fn in_order(items: &[Item<Action>], appends: &FxHashMap<Value, usize>) -> Result<(), Violation> {
    let longest = reads(items).max_by_key(|(_, all)| all.len());
    let (reader, order) = longest.map_or((0, &[][..]), |(item, all)| (item.invoked, all));
    let mut stage: FxHashMap<usize, u64> = FxHashMap::default();
    for (at, value) in (1..).zip(order) {
        let Some(index) = appends.get(value) else { return Err(Violation::phantom(reader, *value)) };
        if stage.insert(*index, 2 * at).is_some() {
            return Err(Violation::new("duplicate element")
                .op(reader)
                .with_text(format!(" returned {value} more than once, but it was appended once, by "))
                .op(items[*index].invoked)
                .with_text("."));
        }
    }
    let mut stages = Vec::with_capacity(items.len());
    for (index, item) in items.iter().enumerate() {
        let stage = match &item.action {
            Action::Elements(all) if order.starts_with(all) => 2 * all.len() as u64 + 1,
            Action::Elements(_) => {
                return Err(Violation::new("incompatible orders").ops(&[item.invoked, reader]).with_text(
                    ". An append adds to the end, so the shorter of these two must be a prefix of \
                     the longer.",
                ));
            }
            Action::Append(_) => match stage.get(&index) {
                Some(stage) => *stage,
                // An append that was never read comes last, unless it need not have taken effect.
                None if item.returned == NEVER => continue,
                None => 2 * order.len() as u64 + 2,
            },
        };
        stages.push(Staged { invoked: item.invoked, returned: item.returned, stage });
    }
    check_order(&stages).map_err(|late| violation(&late, &stages))
}

fn future(reader: u32, returned: u32, append: u32) -> Violation {
    Violation::new("future read")
        .brief(reader)
        .with_text(" had returned by ")
        .at(returned)
        .with_text(", and returned what was appended only after that, by ")
        .op(append)
        .with_text(".")
}

fn is_read(stages: &[Staged], invoked: u32) -> bool {
    stages.iter().any(|staged| staged.invoked == invoked && !staged.stage.is_multiple_of(2))
}

fn violation(late: &OrderViolation, stages: &[Staged]) -> Violation {
    let (name, why) = match (is_read(stages, late.later), is_read(stages, late.earlier)) {
        (true, true) => ("stale read", "and returned less, although nothing is ever removed."),
        (false, true) => ("stale read", "and did not return what was appended before."),
        (true, false) => return future(late.later, late.returned, late.earlier),
        (false, false) => ("reordered appends", "but the value that it appended comes first."),
    };
    Violation::new(name)
        .brief(late.later)
        .with_text(" had returned by ")
        .at(late.returned)
        .with_text(". After that ")
        .op(late.earlier)
        .with_text(format!(" was invoked, {why}"))
}
