//! Converts a history to the operations that a check of linearizability must explain.
//!
//! The object defines the meaning of each operation. A change of unknown outcome may take effect at any time
//! after its invocation: its return is [`NEVER`]. If all calls on an object concern single parts of it, each
//! part becomes an object of its own.
//!
//! A long history is split into *pieces* of consecutive operations, which threads convert in parallel. The
//! pieces are then joined in order, so the items of each object stay sorted by invocation.

use crate::{Interpretation, Item, NEVER, Object, Violation, threads};
use history::{EventNumber, History, Key, Op, Value};
use rustc_hash::{FxHashMap, FxHashSet};

/// The operations of a history, grouped by object and translated to the actions of a model.
#[derive(Debug)]
pub(crate) struct Prepared<A> {
    /// Every object, in the order of first use, as its key and `None`. If the parts of an object, such as the
    /// elements of a set, are checked separately, each part has its own entry: the key and the part.
    pub objects: Vec<(Key, Option<Value>)>,
    /// The operations on each object, in the order of `objects`.
    pub items: Vec<Items<A>>,
    /// Results that no object could return, whatever else happened, each with the key of the object.
    pub impossible: Vec<(Key, Violation)>,
    /// The number of different keys.
    pub keys: usize,
    /// The number of operations, of every outcome.
    pub ops: usize,
    /// The number of operations of unknown outcome.
    pub unknown: usize,
    /// The number of operations that are known to have had an effect or a result.
    pub certain: usize,
}

/// Histories with at least this many operations are converted by several threads.
const MIN_PARALLEL_OPS: usize = 1 << 14;

/// The largest number of threads. Further ones would only wait for memory.
const MAX_THREADS: usize = 8;

/// The largest size of the table that is indexed by key. Larger keys are looked up in a hash map.
const MAX_TABLE_KEYS: usize = 1 << 20;

impl<A> Prepared<A> {
    /// Groups the operations of `history` by the object that they act on. `object` defines their meaning.
    /// Fails if it does not support a call or its result, or if the history is too long.
    pub fn of<O: Object<Action = A>>(object: &O, history: &History) -> Result<Prepared<A>, String>
    where
        A: Send,
    {
        if history.len() >= NEVER as usize / 2 {
            return Err(format!(
                "the history has {} events, which is more than can be checked",
                history.len()
            ));
        }
        let count = history.ops().len();
        let threads =
            if count < MIN_PARALLEL_OPS { 1 } else { threads::available_threads().min(MAX_THREADS) };
        let whole = find_whole(object, history);
        let size = count.div_ceil(threads);
        let mut prepared = Prepared::empty();
        let mut places = Places::up_to(count);
        let pieces =
            threads::each(threads, |number| Prepared::piece(object, history, &whole, number * size, size));
        for piece in pieces {
            prepared.add(piece?, &mut places);
        }
        // An object that is checked in parts has several entries, but its key counts once.
        let mut in_parts = FxHashSet::default();
        let keys = prepared.objects.iter().filter(|(key, part)| part.is_none() || in_parts.insert(*key));
        prepared.keys = keys.count();
        prepared.ops = count;
        Ok(prepared)
    }

    fn empty() -> Prepared<A> {
        Prepared {
            objects: Vec::new(),
            items: Vec::new(),
            impossible: Vec::new(),
            keys: 0,
            ops: 0,
            unknown: 0,
            certain: 0,
        }
    }

    /// Converts up to `size` operations, from the one with the index `begin`. The keys in `whole` are not
    /// split into parts. The fields `keys` and `ops` of the result are left at 0.
    fn piece<O: Object<Action = A>>(
        object: &O,
        history: &History,
        whole: &FxHashSet<Key>,
        begin: usize,
        size: usize,
    ) -> Result<Prepared<A>, String> {
        let mut places = Places::up_to(size);
        let mut piece = Prepared::empty();
        for op in (begin..begin + size).map_while(|number| history.nth_op(number)) {
            let key = object.key(op.call).ok_or_else(|| unsupported(&op))?;
            let mut part = object.part(op.call);
            if part.is_some() && whole.contains(&key) {
                part = None;
            }
            let place = places.of((key, part), piece.objects.len()).unwrap_or_else(|| {
                piece.objects.push((key, part));
                piece.items.push(Items::new());
                piece.items.len() - 1
            });
            let unknown = op.outcome.is_unknown();
            if unknown {
                piece.unknown += 1;
            }
            match object.meaning_with_ids(&op, history.id_info()) {
                Interpretation::Nothing => {}
                Interpretation::Unsupported => return Err(unsupported(&op)),
                Interpretation::Impossible(violation) => piece.impossible.push((key, violation)),
                Interpretation::Action(action) => {
                    let returned = match op.completed {
                        Some(at) if !unknown => at as u32,
                        _ => NEVER,
                    };
                    if returned != NEVER {
                        piece.certain += 1;
                    }
                    piece.items[place].push(Item { action, invoked: op.invoked as u32, returned });
                }
            }
        }
        Ok(piece)
    }

    /// Appends the next piece of the history.
    fn add(&mut self, piece: Prepared<A>, places: &mut Places) {
        for (object, items) in piece.objects.into_iter().zip(piece.items) {
            match places.of(object, self.objects.len()) {
                Some(place) => self.items[place].append(items),
                None => {
                    self.objects.push(object);
                    self.items.push(items);
                }
            }
        }
        self.impossible.extend(piece.impossible);
        self.unknown += piece.unknown;
        self.certain += piece.certain;
    }

    /// Returns the key of the object with the most items and the number of these items, or `None` if there
    /// are no objects. If several objects have the most, returns the first.
    pub fn largest(&self) -> Option<(Key, usize)> {
        let sizes = self.objects.iter().zip(&self.items).map(|((key, _), items)| (*key, items.len()));
        sizes.rev().max_by_key(|(_, len)| *len)
    }

    /// Returns the items of the object with the index `place` in `objects`.
    #[cfg(test)]
    pub fn items(&self, place: usize) -> Vec<Item<A>>
    where
        A: Clone,
    {
        let items = &self.items[place];
        items.full.iter().chain([&items.last]).flatten().cloned().collect()
    }
}

/// The items of one object, in the order of their invocation. They are stored in chunks: all objects grow at
/// the same time, and this keeps items close together that are added at about the same time.
#[derive(Debug)]
#[repr(align(64))]
pub(crate) struct Items<A> {
    /// Chunks that are full.
    full: Vec<Vec<Item<A>>>,
    /// The last chunk.
    last: Vec<Item<A>>,
    /// The number of items in the full chunks.
    before: usize,
}

/// The smallest capacity of a chunk. It is low because many objects are tiny.
const MIN_CHUNK: usize = 4;
/// The largest capacity of a chunk.
const MAX_CHUNK: usize = 32;

impl<A> Items<A> {
    fn new() -> Items<A> {
        Items { full: Vec::new(), last: Vec::with_capacity(MIN_CHUNK), before: 0 }
    }

    /// Returns the number of items.
    pub fn len(&self) -> usize {
        self.before + self.last.len()
    }

    /// Joins the chunks, and returns all items as one list.
    pub fn whole(mut self) -> Vec<Item<A>> {
        if self.full.is_empty() {
            return self.last;
        }
        let mut whole = Vec::with_capacity(self.len());
        for chunk in &mut self.full {
            whole.append(chunk);
        }
        whole.append(&mut self.last);
        whole
    }

    fn push(&mut self, item: Item<A>) {
        if self.last.len() == self.last.capacity() {
            self.start_chunk(Vec::with_capacity(self.len().clamp(MIN_CHUNK, MAX_CHUNK)));
        }
        self.last.push(item);
    }

    /// Adds the last chunk to the full ones, and continues with the chunk `next`.
    #[inline(never)]
    fn start_chunk(&mut self, next: Vec<Item<A>>) {
        self.before += self.last.len();
        self.full.push(std::mem::replace(&mut self.last, next));
    }

    fn append(&mut self, later: Items<A>) {
        for chunk in later.full.into_iter().chain([later.last]) {
            self.start_chunk(chunk);
        }
    }
}

/// Maps each object to its *place*: its index in the list of objects.
struct Places {
    /// For each key, 0 if it is new, else its place plus one. Keys are usually small numbers.
    keys: Vec<u32>,
    /// The place plus one of each part of an object, and of each key that is too large for `keys`.
    others: FxHashMap<(Key, Option<Value>), u32>,
}

impl Places {
    /// Creates an empty map for the objects of `count` operations.
    fn up_to(count: usize) -> Places {
        Places { keys: vec![0; count.min(MAX_TABLE_KEYS)], others: FxHashMap::default() }
    }

    /// Returns the place of an object. If it is new, records `new` as its place and returns `None`.
    fn of(&mut self, object: (Key, Option<Value>), new: usize) -> Option<usize> {
        let (Key(key), part) = object;
        let place = if part.is_none() && key < self.keys.len() as u64 {
            &mut self.keys[key as usize]
        } else {
            self.others.entry(object).or_insert(0)
        };
        if *place == 0 {
            *place = new as u32 + 1;
            return None;
        }
        Some(*place as usize - 1)
    }
}

/// Returns the keys with calls on the whole object, if the object has parts at all.
fn find_whole<O: Object>(object: &O, history: &History) -> FxHashSet<Key> {
    if !object.in_parts() {
        return FxHashSet::default();
    }
    let whole = history.ops().filter(|op| object.part(op.call).is_none());
    whole.filter_map(|op| object.key(op.call)).collect()
}

fn unsupported(op: &Op<'_>) -> String {
    format!(
        "event {}: this kind of object does not support \"{}\" with the outcome \"{}\"; choose another with --model",
        EventNumber(op.invoked),
        op.call,
        op.outcome
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::prune::prune_register;
    use crate::objects::{register::Register, text::Text};
    use history::text;

    fn kept(history: &str) -> Vec<u32> {
        let history = text::parse(history).unwrap();
        let prepared = Prepared::of(&Register::default(), &history).unwrap();
        prune_register(prepared.items(0)).iter().map(|item| item.invoked).collect()
    }

    #[test]
    fn an_unknown_change_that_no_operation_can_have_observed_is_dropped() {
        assert_eq!(kept("A:w1[0,?]; B:r1[1,2]"), [0, 1]);
        assert_eq!(kept("A:w1[0,?]; B:r2[1,2]"), [1]);
        assert_eq!(kept("B:r1[0,1]; A:w1[2,?]"), [0], "the read was over");
    }

    #[test]
    fn an_unknown_change_is_kept_if_a_kept_operation_may_have_observed_it() {
        assert_eq!(kept("A:w1[0,?]; B:cas(1,2)[1,?]; C:r2[2,3]"), [0, 1, 2]);
        assert_eq!(kept("A:w1[0,?]; B:cas(1,2)[1,?]; C:r3[2,3]"), [2]);
    }

    #[test]
    fn an_unknown_append_that_no_read_can_have_returned_is_dropped() {
        let kept = |history: &str| {
            let history = text::parse(history).unwrap();
            let prepared = Prepared::of(&Text, &history).unwrap();
            Text.prune(prepared.items(0)).iter().map(|item| item.invoked).collect::<Vec<_>>()
        };
        assert_eq!(kept("A:appx1[0,?]; B:rx{1}[1,2]; C:appx2[3,?]"), [0, 1]);
        assert_eq!(kept("A:appx1[0,?]; B:appx2[1,2]; C:rx{2}[3,4]"), [1, 3]);
        assert_eq!(kept("B:rx{1}[0,1]; A:appx1[2,?]"), [0], "the read was over");
    }

    #[test]
    fn no_more_equal_changes_are_kept_than_can_be_observed() {
        assert_eq!(kept("A:w1[0,?]; B:w1[1,?]; C:w1[2,?]; D:r1[3,5]; E:r1[4,6]"), [0, 1, 3, 4]);
    }
}
