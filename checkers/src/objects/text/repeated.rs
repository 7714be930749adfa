//! Decides most histories of a text to which some pieces are written more than once, without a search.
//!
//! A *piece* is the value of one put or append. The times mostly show which write of a piece a read returned:
//! that write began before the read ended, was not replaced before the read began, and fits between the
//! writes of the pieces around it. Every write is renamed to a unique piece, and [`pieces`] decides.
//!
//! A read is *ambiguous* if several writes fit. If the history is invalid without the ambiguous reads, it is
//! invalid with them. If it is valid for one choice of writes, it is valid. Two choices are tried, and if
//! both fail, the history is left to the search.

use super::{Action, pieces};
use crate::{Item, NEVER, Violation};
use history::Value;
use rustc_hash::FxHashMap;

/// The most writes of one piece. With more, the times rarely single out one.
const MOST_WRITES: usize = 16;

/// Decides whether the history of a text is linearizable. Returns `None` if that needs a search.
pub(super) fn check(items: &[Item<Action>]) -> Option<Result<(), Violation>> {
    let writes = Writes::of(items)?;
    let mut certain = Vec::new();
    let mut ambiguous = Vec::new();
    let mut impossible = None;
    for (index, item) in items.iter().enumerate() {
        match &item.action {
            Action::Put(_) => certain.push(with_action(item, Action::Put(unique_piece(index)))),
            Action::Append(_) => certain.push(with_action(item, Action::Append(unique_piece(index)))),
            Action::Get(all) => match writes.sources(item, all) {
                Ok([first, last]) if first == last => certain.push(with_action(item, Action::Get(first))),
                Ok(choices) => ambiguous.push(choices.map(|choice| with_action(item, Action::Get(choice)))),
                Err(violation) => impossible = impossible.or(Some(violation)),
            },
        }
    }

    let result = pieces::check_renamed(&certain, &|piece| {
        items[piece.0 as usize].action.written_value().unwrap_or(piece)
    })?;
    // A violation among several operations shows more than one that is only about a read.
    if let Some(violation) = result.err().or(impossible) {
        return Some(Err(violation));
    }
    if ambiguous.is_empty() {
        return Some(Ok(()));
    }

    // Try the last write that fits each piece, and then the first.
    for choice in [1, 0] {
        let chosen = ambiguous.iter().map(|choices| &choices[choice]);
        let mut all: Vec<Item<Action>> = certain.iter().chain(chosen).cloned().collect();
        all.sort_unstable_by_key(|item| item.invoked);
        if pieces::check(&all) == Some(Ok(())) {
            return Some(Ok(()));
        }
    }
    None
}

fn with_action(item: &Item<Action>, action: Action) -> Item<Action> {
    Item { action, invoked: item.invoked, returned: item.returned }
}

/// Returns the piece that stands for the write at this index in the items.
fn unique_piece(index: usize) -> Value {
    Value(index as i64)
}

/// The puts and appends of a text.
struct Writes<'a> {
    items: &'a [Item<Action>],
    /// The indexes of the writes of each piece, in the order of their invocations.
    of_piece: FxHashMap<Value, Vec<usize>>,
    /// The return of each put, ascending, with the latest invocation of a put that had returned by then.
    replaced: Vec<(u32, u32)>,
}

impl<'a> Writes<'a> {
    /// Returns `None` if a piece was written too often.
    fn of(items: &'a [Item<Action>]) -> Option<Writes<'a>> {
        let mut of_piece: FxHashMap<Value, Vec<usize>> = FxHashMap::default();
        for (index, item) in items.iter().enumerate() {
            let Some(piece) = item.action.written_value() else { continue };
            let indexes = of_piece.entry(piece).or_default();
            indexes.push(index);
            if indexes.len() > MOST_WRITES {
                return None;
            }
        }
        let puts = items.iter().filter(|item| matches!(item.action, Action::Put(_)));
        let mut replaced: Vec<(u32, u32)> = puts.map(|put| (put.returned, put.invoked)).collect();
        replaced.sort_unstable();
        let mut latest = 0;
        for (_, invoked) in &mut replaced {
            latest = latest.max(*invoked);
            *invoked = latest;
        }
        Some(Writes { items, of_piece, replaced })
    }

    /// Returns the `writes` that can have left a piece at position `at` of a text, and were open at some time
    /// between two events. Only the first piece can be of a put.
    fn fitting(
        &self,
        writes: &[usize],
        at: usize,
        after: u32,
        before: u32,
    ) -> impl Iterator<Item = usize> + Clone {
        writes.iter().copied().filter(move |index| {
            let write = &self.items[*index];
            let is_append = matches!(write.action, Action::Append(_));
            (at == 0 || is_append) && write.returned > after && write.invoked < before
        })
    }

    /// Returns the result of a read twice: with the first write that fits each of its pieces, and with the
    /// last. Fails if none fits one of them.
    fn sources(&self, read: &Item<Action>, all: &[Value]) -> Result<[Box<[Value]>; 2], Violation> {
        let mut writes: Vec<&[usize]> = Vec::with_capacity(all.len());
        for piece in all {
            writes.push(self.of_piece.get(piece).ok_or_else(|| Violation::phantom(read.invoked, *piece))?);
        }
        if writes.iter().all(|indexes| indexes.len() == 1) {
            let only: Box<[Value]> = writes.iter().map(|indexes| unique_piece(indexes[0])).collect();
            return Ok([only.clone(), only]);
        }

        // Going forwards, find for each position the event after which its write must have taken effect. The
        // first bound is the latest invocation of a put that had returned before the read began.
        let puts = self.replaced.partition_point(|(returned, _)| *returned < read.invoked);
        let mut after = self.replaced[..puts].last().map_or(0, |(_, invoked)| *invoked);
        let mut earliest = Vec::with_capacity(all.len());
        for (at, piece) in all.iter().enumerate() {
            earliest.push(after);
            let first = self
                .fitting(writes[at], at, after, read.returned)
                .next()
                .ok_or_else(|| no_write_fits(read, *piece))?;
            after = after.max(self.items[first].invoked);
        }

        // Going backwards, also limit each write by the latest return of the writes that fit after it.
        let mut first = Box::<[Value]>::from(all);
        let mut last = Box::<[Value]>::from(all);
        let mut before = read.returned;
        for (at, piece) in all.iter().enumerate().rev() {
            let fit = self.fitting(writes[at], at, earliest[at], before);
            let (Some(one), Some(other)) = (fit.clone().min(), fit.clone().max()) else {
                return Err(no_write_fits(read, *piece));
            };
            first[at] = unique_piece(one);
            last[at] = unique_piece(other);
            before = before.min(fit.map(|index| self.items[index].returned).max().unwrap_or(NEVER));
        }
        Ok([first, last])
    }
}

fn no_write_fits(read: &Item<Action>, piece: Value) -> Violation {
    Violation::new("not linearizable").op(read.invoked).with_text(format!(
        " returned {piece} at a position where no write can have left it: each write of it began too late, was replaced \
         before the read began, or does not fit between the other pieces."
    ))
}
