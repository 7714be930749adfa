//! Decides linearizability of a text to which each piece is written or appended at most once, in O(n log n)
//! plus the length of all reads.
//!
//! A *piece* is the value of one put, which replaces the whole text, or of one append.
//!
//! Such a text is a register with unique values, because its last piece identifies its state: a put is a
//! write; an append that was read replaced the piece before it, so it is a compare-and-set; a read returns
//! the last piece. An append that was never read can be treated like a put, because its result was never read
//! either. It remains to check that all reads agree on the piece before each one; [`unique`] does the rest.

use crate::objects::register::Action as Access;
use crate::objects::register::unique::Zone;
use crate::objects::register::{RegisterViolation, ValueMap, unique};
use crate::objects::text::Action;
use crate::{Item, Violation};
use history::Value;

/// Decides whether the history of a text is linearizable. Returns `None` if a piece was written twice.
pub(crate) fn check(items: &[Item<Action>]) -> Option<Result<(), Violation>> {
    check_renamed(items, &|piece| piece)
}

/// Decides like [`check`] for pieces that stand for others. Explanations name the `original` ones.
pub(crate) fn check_renamed(items: &[Item<Action>], original: Original<'_>) -> Option<Result<(), Violation>> {
    let mut pieces = Pieces::of(items)?;
    if let Err(violation) = agree(items, &mut pieces, original) {
        return Some(Err(violation));
    }

    let register: Vec<Item<Access>> = items
        .iter()
        .map(|item| Item {
            action: pieces.access(&item.action),
            invoked: item.invoked,
            returned: item.returned,
        })
        .collect();
    let result = unique::check(None, &register)?;
    Some(result.map_err(|violation| describe(violation, items)))
}

/// Returns the piece of the history that a piece stands for.
type Original<'a> = &'a dyn Fn(Value) -> Value;

/// Stands for no index in the list of items.
const NONE: u32 = u32::MAX;

/// A piece with the operations on it, by their indexes in the list of items.
#[derive(Clone, Copy)]
struct Piece {
    /// The operation that wrote it, or [`NONE`].
    writer: u32,
    /// Whether it replaced the whole text.
    put: bool,
    /// For the piece of a put, the longest read that begins with the piece, or [`NONE`].
    longest: u32,
    /// A read that contains the piece, or [`NONE`].
    reader: u32,
    /// The previous piece in that read; `None` if this piece is the first.
    before: Option<Value>,
}

/// All pieces.
struct Pieces {
    by_value: ValueMap<Piece>,
    /// The longest read of a text that did not begin with a put, or [`NONE`].
    longest: u32,
}

impl Pieces {
    /// Returns `None` if a piece was written twice.
    fn of(items: &[Item<Action>]) -> Option<Pieces> {
        let blank = Piece { writer: NONE, put: false, longest: NONE, reader: NONE, before: None };
        let mut by_value =
            ValueMap::new(items.iter().filter_map(|item| item.action.written_value()), items.len(), blank);
        for (index, item) in (0..).zip(items) {
            let Some(value) = item.action.written_value() else { continue };
            let piece = by_value.known(value);
            if piece.writer != NONE {
                return None;
            }
            piece.writer = index;
            piece.put = item.action == Action::Put(value);
        }
        Some(Pieces { by_value, longest: NONE })
    }

    fn find(&mut self, value: Value) -> Option<&mut Piece> {
        self.by_value.find(value).filter(|piece| piece.writer != NONE)
    }

    /// Returns the longest read of the same text: since the put that it begins with, or since the beginning.
    fn longest(&mut self, all: &[Value]) -> &mut u32 {
        let put = all.first().copied().filter(|first| self.find(*first).is_some_and(|piece| piece.put));
        match put {
            Some(put) => &mut self.by_value.known(put).longest,
            None => &mut self.longest,
        }
    }

    /// Returns the piece before this one in the reads, if any read contains it. The result is `Some(None)` if
    /// the piece is the first of its text.
    fn before(&mut self, value: Value) -> Option<Option<Value>> {
        self.find(value).filter(|piece| piece.reader != NONE).map(|piece| piece.before)
    }

    /// Returns an operation on the text as one on a register that holds the last piece.
    fn access(&mut self, action: &Action) -> Access {
        match action {
            Action::Get(all) => Access::Read(all.last().copied()),
            Action::Put(value) => Access::Write(*value),
            Action::Append(value) => match self.before(*value) {
                Some(expected) => Access::Cas { expected, new: *value },
                None => Access::Write(*value),
            },
        }
    }
}

/// Returns the reads that returned at least one piece, each with its index in `items`.
fn nonempty_reads(items: &[Item<Action>]) -> impl Iterator<Item = (u32, &[Value])> {
    (0..items.len() as u32).map(|reader| (reader, read(items, reader))).filter(|(_, all)| !all.is_empty())
}

/// Returns what an item read.
fn read(items: &[Item<Action>], reader: u32) -> &[Value] {
    match items.get(reader as usize).map(|item| &item.action) {
        Some(Action::Get(all)) => all,
        _ => &[],
    }
}

/// Finds the piece before each piece, and checks that all reads agree on it.
fn agree(items: &[Item<Action>], pieces: &mut Pieces, original: Original<'_>) -> Result<(), Violation> {
    for (reader, all) in nonempty_reads(items) {
        let longest = pieces.longest(all);
        if read(items, *longest).len() < all.len() {
            *longest = reader;
        }
    }
    for (reader, all) in nonempty_reads(items) {
        let longest = *pieces.longest(all);
        if !read(items, longest).starts_with(all) {
            let both = [reader, longest].map(|reader| items[reader as usize].invoked);
            return Err(Violation::new("incompatible orders").ops(&both).with_text(
                ". Both texts begin with the same piece and grow only at the end, so the shorter of these two must be a \
                 prefix of the longer.",
            ));
        }
    }

    // Every read is a prefix of one of the longest reads, so these contain all pieces that were read.
    let longest = pieces.by_value.all().map(|(_, piece)| piece.longest).chain([pieces.longest]);
    let mut longest: Vec<u32> = longest.filter(|reader| *reader != NONE).collect();
    longest.sort_unstable();
    for reader in longest {
        follow(items, pieces, reader, original)?;
    }
    Ok(())
}

/// Records the piece before each piece of a read.
fn follow(
    items: &[Item<Action>],
    pieces: &mut Pieces,
    reader: u32,
    original: Original<'_>,
) -> Result<(), Violation> {
    let mut before = None;
    let invoked = items[reader as usize].invoked;
    for value in read(items, reader) {
        let Some(piece) = pieces.find(*value) else {
            return Err(Violation::phantom(invoked, *value));
        };
        if piece.reader != NONE {
            let also = Violation::new("duplicate element")
                .op(invoked)
                .with_text(format!(" returned {}", original(*value)));
            let also = if piece.reader == reader {
                also.with_text(" twice")
            } else {
                also.with_text(", and so did ").op(items[piece.reader as usize].invoked)
            };
            let also = also.with_text(" at another position. But it can only have been written by ");
            return Err(also.op(items[piece.writer as usize].invoked).with_text("."));
        }
        if piece.put && before.is_some() {
            return Err(Violation::new("surviving text")
                .op(invoked)
                .with_text(format!(
                    " returned a piece before {}. But the whole text was replaced by that, in ",
                    original(*value)
                ))
                .op(items[piece.writer as usize].invoked)
                .with_text("."));
        }
        piece.reader = reader;
        piece.before = before;
        before = Some(*value);
    }
    Ok(())
}

/// Returns the item that was invoked at this event.
fn item_at(items: &[Item<Action>], invoked: u32) -> Option<&Item<Action>> {
    items.get(items.partition_point(|item| item.invoked < invoked))
}

fn is_read(items: &[Item<Action>], invoked: u32) -> bool {
    item_at(items, invoked).is_some_and(|item| matches!(item.action, Action::Get(_)))
}

/// Begins the violation that the last operation of a zone saw a text that had been replaced.
fn stale(items: &[Item<Action>], zone: Zone) -> Violation {
    Violation::new(if is_read(items, zone.last) { "stale read" } else { "lost update" })
}

/// Adds a sentence about how long the text of a zone must have lasted. A text that began with a put, or was
/// initially empty, stays until the next put.
fn with_duration(violation: Violation, Zone { first, last, root, .. }: Zone) -> Violation {
    let violation = match root {
        Some(root) => violation
            .with_text("The text that began with ")
            .op(root)
            .with_text(" was there from ")
            .at(first)
            .with_text(" on"),
        None => violation.with_text("The initial text had not been replaced"),
    };
    violation.with_text(" until ").at(last).with_text(" at least, because of ").op(last).with_text(". ")
}

/// Explains a violation of the register in terms of the text.
fn describe(violation: RegisterViolation, items: &[Item<Action>]) -> Violation {
    match violation {
        RegisterViolation::Unwritten { seen_by } => {
            Violation::new("phantom value").op(seen_by).with_text(" returned a piece that was never written.")
        }
        RegisterViolation::ReplacedTwice { one, other } => {
            Violation::new("lost update").ops(&[one, other]).with_text(
                ". Both were appended directly after the same piece: the second should have come after the \
                 first.",
            )
        }
        RegisterViolation::Circular { at } => Violation::new("incompatible orders")
            .op(at)
            .with_text(" depends on itself through other operations."),
        RegisterViolation::Disordered { later, earlier } => {
            let (name, why) = if is_read(items, earlier) {
                ("stale read", ", and returned less, although nothing had been put in between.")
            } else {
                ("future read", ", but the piece that it wrote comes before that.")
            };
            let violation = Violation::new(name)
                .op(later)
                .with_text(" had returned by ")
                .at(later)
                .with_text(". After that ");
            violation.op(earlier).with_text(" was invoked").with_text(why)
        }
        RegisterViolation::Overlap { one, other } => {
            let violation = with_duration(stale(items, one), one);
            with_duration(violation, other).with_text("The text cannot have been both at the same time.")
        }
        RegisterViolation::Within { inner, outer } => {
            let violation = with_duration(stale(items, outer), outer);
            let violation =
                violation.with_text("Yet this took effect in between and replaced it: ").op(inner.last);
            let alone = item_at(items, inner.last).is_some_and(|item| item.returned == inner.first);
            if alone {
                violation.with_text(".")
            } else {
                violation.with_text("; ").op(inner.first).with_text(".")
            }
        }
    }
}
