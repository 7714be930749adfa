//! Decides linearizability of a set without removals that is read as a whole, in O(n log n) plus the size of
//! all reads.
//!
//! Of two reads, the smaller must come first, and the larger must contain all its elements. So the sizes give
//! the order of the reads. An element was added before the first read that contains it, and after the read
//! before that.

use super::element;
use crate::objects::set::Action;
use crate::objects::stages::{OrderViolation, Staged, check_order};
use crate::{Item, NEVER, Violation};
use history::Value;
use rustc_hash::FxHashMap;

/// Decides whether the history of a set is linearizable. Returns `None` if it contains other operations than
/// `Add` and `Elements`, unless `element::check` decides it.
pub(crate) fn check(items: &[Item<Action>]) -> Option<Result<(), Violation>> {
    if let Some(result) = element::check(items) {
        return Some(result);
    }
    let mut adds: FxHashMap<Value, Add> = FxHashMap::default();
    let mut reads: Vec<Read<'_>> = Vec::new();
    for item in items {
        match &item.action {
            Action::Add(value) => {
                let add =
                    adds.entry(*value).or_insert(Add { invoked: item.invoked, returned: NEVER, stage: None });
                // However often the element is added, it is new once: after the first invocation and before
                // the first return.
                add.invoked = add.invoked.min(item.invoked);
                add.returned = add.returned.min(item.returned);
            }
            Action::Elements(all) => reads.push(Read { all, invoked: item.invoked, returned: item.returned }),
            _ => return None,
        }
    }
    reads.sort_by_key(|read| read.all.len());
    Some(in_order(&mut adds, &reads))
}

/// All additions of one element.
struct Add {
    invoked: u32,
    returned: u32,
    /// The stage just before the smallest read that contains the element; `None` if no read does.
    stage: Option<u64>,
}

struct Read<'i> {
    all: &'i [Value],
    invoked: u32,
    returned: u32,
}

/// Gives each operation a *stage*, its position in the known order, and checks that order against real time.
/// The k-th smallest read has the stage `2 * k`, and the additions that are new in it have `2 * k - 1`.
fn in_order(adds: &mut FxHashMap<Value, Add>, reads: &[Read<'_>]) -> Result<(), Violation> {
    let mut stages = Vec::with_capacity(adds.len() + reads.len());
    let mut before: &[Value] = &[];
    for (rank, read) in (1..).zip(reads) {
        if let Some(missing) = first_missing(before, read.all) {
            return Err(incomparable(&reads[rank as usize - 2], read, missing));
        }
        for value in added(before, read.all) {
            let Some(add) = adds.get_mut(&value) else { return Err(Violation::phantom(read.invoked, value)) };
            add.stage = Some(2 * rank - 1);
        }
        stages.push(Staged { invoked: read.invoked, returned: read.returned, stage: 2 * rank });
        before = read.all;
    }
    // An element that no read contains was added after all reads, unless its addition need not have taken
    // effect.
    let last = 2 * reads.len() as u64 + 1;
    for add in adds.values().filter(|add| add.stage.is_some() || add.returned != NEVER) {
        let stage = add.stage.unwrap_or(last);
        stages.push(Staged { invoked: add.invoked, returned: add.returned, stage });
    }
    check_order(&stages).map_err(|late| violation(&late, &stages))
}

/// Returns the first value of `small` that is not in `large`. Both are sorted.
fn first_missing(small: &[Value], large: &[Value]) -> Option<Value> {
    let mut large = large.iter();
    small.iter().copied().find(|value| !large.by_ref().any(|other| other == value))
}

/// Returns the values of `large` that are not in `small`, a subset of it. Both are sorted.
fn added<'v>(small: &'v [Value], large: &'v [Value]) -> impl Iterator<Item = Value> + 'v {
    let mut small = small.iter().peekable();
    large.iter().copied().filter(move |value| small.next_if_eq(&value).is_none())
}

fn incomparable(one: &Read<'_>, other: &Read<'_>, missing: Value) -> Violation {
    let surplus = first_missing(other.all, one.all);
    let mut violation =
        Violation::new("incomparable reads").op(one.invoked).with_text(format!(" returned {missing}"));
    if let Some(surplus) = surplus {
        violation = violation.with_text(format!(" but not {surplus}"));
    }
    violation =
        violation.with_text(", and ").op(other.invoked).with_text(format!(" did not return {missing}"));
    if let Some(surplus) = surplus {
        violation = violation.with_text(format!(" but returned {surplus}"));
    }
    violation
        .with_text(". No element is ever removed, so one of the two must contain all elements of the other.")
}

fn is_read(stages: &[Staged], invoked: u32) -> bool {
    stages.iter().any(|staged| staged.invoked == invoked && staged.stage.is_multiple_of(2))
}

fn violation(late: &OrderViolation, stages: &[Staged]) -> Violation {
    let (name, why) = match (is_read(stages, late.later), is_read(stages, late.earlier)) {
        (true, true) => ("stale read", "and returned less, although no element is ever removed."),
        (false, true) => ("stale read", "and did not return that element, although none is ever removed."),
        (true, false) => ("future read", "although its element had been returned before."),
        (false, false) => ("reordered adds", "although a read returned its element without the other one."),
    };
    Violation::new(name)
        .brief(late.later)
        .with_text(" had returned by ")
        .at(late.returned)
        .with_text(". After that ")
        .op(late.earlier)
        .with_text(format!(" was invoked, {why}"))
}
