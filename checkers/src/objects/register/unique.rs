//! Decides linearizability of a register to which every value is written at most once, in O(n log n) whatever
//! the concurrency.
//!
//! Gibbons and Korach (*Testing Shared Memories*, SIAM J. Comput. 26(4), 1997) decide reads and writes of
//! unique values by *zones*. This module extends that to chains of compare-and-set. Their theorem does not
//! cover the extension, so the tests compare it with brute force.
//!
//! Every value has one writer, so it is known which write each read returned. A write, the reads of its
//! value, the compare-and-set that replaced it, the reads of *its* value, and so on, form a **block**: no
//! other operation can take effect in between. Let `first` be the earliest return in a block and `last` its
//! latest invocation. If `first` is before `last`, the block certainly holds the register from `first` to
//! `last`: a **forward zone**. Otherwise all its operations were open together from `last` to `first`, and
//! may take effect at any instant in between: a **backward zone**. The history is linearizable exactly if
//! blocks keep their inner order, forward zones do not overlap, and no backward zone is within a forward one.

use super::value_map::ValueMap;
use crate::objects::register::Action;
use crate::{Item, NEVER};
use history::Value;

/// The time that belongs to a block, as event indexes. A *block* consists of operations that must take effect
/// directly after one another: a write, the reads of its value, the compare-and-set that replaced this value,
/// and so on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Zone {
    /// The earliest return in the block; 0 for the block of the initial value, which precedes all events.
    pub first: u32,
    /// The latest invocation in the block; 0 if there is none.
    pub last: u32,
    /// The invocation of the write that began the block; `None` for the initial value, and for a read of a
    /// value with several writes.
    pub root: Option<u32>,
}

/// Why the history of a register is not linearizable. Operations are given by the index of one of their
/// events, and blocks (see [`Zone`]) by their time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegisterViolation {
    /// An operation returned a value that was never written.
    Unwritten {
        /// The operation that returned it.
        seen_by: u32,
    },
    /// Two compare-and-sets replaced the value of the same write.
    ReplacedTwice {
        /// The first compare-and-set.
        one: u32,
        /// The second one.
        other: u32,
    },
    /// A compare-and-set depends on itself, through others.
    Circular {
        /// One of the operations in the cycle.
        at: u32,
    },
    /// Within a block, an operation returned before one that must precede it was invoked.
    Disordered {
        /// The return of the operation that must come later.
        later: u32,
        /// The invocation of the operation that must come earlier.
        earlier: u32,
    },
    /// Two blocks must hold the register at the same time.
    Overlap {
        /// The block that begins first.
        one: Zone,
        /// The block that begins while the first must still hold.
        other: Zone,
    },
    /// All of a block must take effect while another must hold the register.
    Within {
        /// The block that cannot take effect at any instant.
        inner: Zone,
        /// The block that surrounds it.
        outer: Zone,
    },
}

/// Decides whether the history of a register is linearizable. Returns `None` if a value was written twice, or
/// if the initial value was written.
pub(crate) fn check(initial: Option<Value>, items: &[Item<Action>]) -> Option<Result<(), RegisterViolation>> {
    let mut writers = Writers::of(initial, items)?;
    Some(Blocks::of(&mut writers, items).and_then(|blocks| check_zones(blocks.zones(items)?)))
}

/// The place of the initial value's writer. A *place* numbers an operation: `items[i]` has the place `i + 1`.
const INITIAL: u32 = 0;
/// Stands for no place.
const NONE: u32 = u32::MAX;

/// The number of first writes that are compared with one another before a table of all writes is built.
const EARLY_WRITES: usize = 8;

/// The place of the operation that wrote each value.
struct Writers {
    initial: Option<Value>,
    by_value: ValueMap<u32>,
}

impl Writers {
    /// Returns `None` if some value is not unique.
    fn of(initial: Option<Value>, items: &[Item<Action>]) -> Option<Writers> {
        let written_values = items.iter().filter_map(|item| item.action.written_value());
        // If values repeat, they usually do so early.
        for (at, value) in written_values.clone().take(EARLY_WRITES).enumerate() {
            if written_values.clone().take(at).any(|before| before == value) {
                return None;
            }
        }

        let mut by_value = ValueMap::new(written_values, items.len(), NONE);
        for (place, item) in (1..).zip(items) {
            let Some(value) = item.action.written_value() else { continue };
            let earlier = std::mem::replace(by_value.known(value), place);
            if earlier != NONE || Some(value) == initial {
                return None;
            }
        }
        Some(Writers { initial, by_value })
    }

    fn find(&mut self, seen: Option<Value>) -> Option<u32> {
        if seen == self.initial {
            return Some(INITIAL);
        }
        self.by_value.find(seen?).copied().filter(|place| *place != NONE)
    }
}

/// What happened to the value of one writer: when it was read, and which operation replaced it.
#[derive(Clone, Copy)]
struct Written {
    /// Whether the operation certainly took effect: it returned, or another operation observed its value.
    took_effect: bool,
    /// The place of the compare-and-set that replaced the value, or [`NONE`].
    replaced_by: u32,
    /// The earliest return of a read of the value.
    first: u32,
    /// The latest invocation of a read of the value.
    last: u32,
}

struct Blocks {
    /// By the place of the writer.
    written: Vec<Written>,
    /// The number of compare-and-sets that certainly took effect.
    replacing: usize,
}

impl Blocks {
    /// Finds the writer of every value that was read.
    fn of(writers: &mut Writers, items: &[Item<Action>]) -> Result<Blocks, RegisterViolation> {
        let blank = Written { took_effect: false, replaced_by: NONE, first: NEVER, last: 0 };
        let mut blocks = Blocks { written: vec![blank; items.len() + 1], replacing: 0 };
        blocks.written[INITIAL as usize].took_effect = true;
        // Compare-and-sets of unknown outcome that were observed: they took effect, so they found their
        // expected value.
        let mut proven = Vec::new();
        for (place, item) in (1..).zip(items).filter(|(_, item)| item.returned != NEVER) {
            blocks.written[place as usize].took_effect = true;
            let Some(saw) = item.action.saw() else { continue };
            let seen_by = item.invoked;
            let source = writers.find(saw).ok_or(RegisterViolation::Unwritten { seen_by })?;
            blocks.prove(source, items, &mut proven);
            match item.action {
                Action::Cas { .. } => blocks.replace(source, place, items)?,
                _ => {
                    let written = &mut blocks.written[source as usize];
                    written.first = written.first.min(item.returned);
                    written.last = written.last.max(item.invoked);
                }
            }
        }
        while let Some(place) = proven.pop() {
            let item = &items[place as usize - 1];
            let Some(saw) = item.action.saw() else { continue };
            let source = writers.find(saw).ok_or(RegisterViolation::Unwritten { seen_by: item.invoked })?;
            blocks.prove(source, items, &mut proven);
            blocks.replace(source, place, items)?;
        }
        Ok(blocks)
    }

    /// Records that the writer at `source` was observed. If its outcome is unknown and this is the first
    /// observation, adds it to `proven`.
    fn prove(&mut self, source: u32, items: &[Item<Action>], proven: &mut Vec<u32>) {
        if source != INITIAL && items[source as usize - 1].returned == NEVER {
            let took_effect = &mut self.written[source as usize].took_effect;
            if !*took_effect {
                proven.push(source);
            }
            *took_effect = true;
        }
    }

    /// Records that the compare-and-set at the place `by` replaced the value of the writer at `source`.
    fn replace(&mut self, source: u32, by: u32, items: &[Item<Action>]) -> Result<(), RegisterViolation> {
        self.replacing += 1;
        let replaced_by = &mut self.written[source as usize].replaced_by;
        if *replaced_by != NONE {
            let [one, other] = [*replaced_by, by].map(|place| items[place as usize - 1].invoked);
            return Err(RegisterViolation::ReplacedTwice { one: one.min(other), other: one.max(other) });
        }
        *replaced_by = by;
        Ok(())
    }

    /// Returns the zones of all blocks, if each keeps its inner order.
    fn zones(&self, items: &[Item<Action>]) -> Result<Zones, RegisterViolation> {
        let mut zones = Zones::default();
        let mut visited_cas = 0;
        zones.add(self.walk(Zone { first: 0, last: 0, root: None }, INITIAL, items, &mut visited_cas)?);
        for (place, item) in (1..).zip(items) {
            if self.written[place as usize].took_effect && matches!(item.action, Action::Write(_)) {
                let zone = Zone { first: item.returned, last: item.invoked, root: Some(item.invoked) };
                zones.add(self.walk(zone, place, items, &mut visited_cas)?);
            }
        }
        // A compare-and-set that no block has reached depends on a cycle.
        if visited_cas < self.replacing { Err(self.cycle(items)) } else { Ok(zones) }
    }

    /// Follows a block from its root: the reads of a value, then the compare-and-set that replaced it, and so
    /// on.
    fn walk(
        &self,
        mut zone: Zone,
        root: u32,
        items: &[Item<Action>],
        visited_cas: &mut usize,
    ) -> Result<Zone, RegisterViolation> {
        let mut place = root;
        loop {
            let written = &self.written[place as usize];
            zone.admit(written.first, written.last)?;
            if written.replaced_by == NONE {
                return Ok(zone);
            }
            *visited_cas += 1;
            place = written.replaced_by;
            let item = &items[place as usize - 1];
            zone.admit(item.returned, item.invoked)?;
        }
    }

    /// Finds a compare-and-set that no root leads to.
    fn cycle(&self, items: &[Item<Action>]) -> RegisterViolation {
        let mut rooted = vec![false; self.written.len()];
        let roots = (1..).zip(items).filter(|(_, item)| matches!(item.action, Action::Write(_)));
        for mut place in std::iter::once(INITIAL).chain(roots.map(|(place, _)| place)) {
            while place != NONE {
                rooted[place as usize] = true;
                place = self.written[place as usize].replaced_by;
            }
        }
        let at = (1..rooted.len()).find(|&place| {
            !rooted[place]
                && self.written[place].took_effect
                && items[place - 1].action.written_value().is_some()
        });
        RegisterViolation::Circular {
            at: items[at.expect("a compare-and-set that no root leads to") - 1].invoked,
        }
    }
}

impl Zone {
    /// Adds the next operations of the block: none may have returned before an earlier one was invoked.
    fn admit(&mut self, first: u32, last: u32) -> Result<(), RegisterViolation> {
        if first < self.last {
            return Err(RegisterViolation::Disordered { later: first, earlier: self.last });
        }
        self.first = self.first.min(first);
        self.last = self.last.max(last);
        Ok(())
    }
}

#[derive(Default)]
struct Zones {
    forward: Vec<Zone>,
    backward: Vec<Zone>,
}

impl Zones {
    fn add(&mut self, zone: Zone) {
        if zone.first < zone.last { self.forward.push(zone) } else { self.backward.push(zone) }
    }
}

/// Checks that forward zones do not overlap, and that no backward zone lies within a forward zone.
fn check_zones(mut zones: Zones) -> Result<(), RegisterViolation> {
    zones.forward.sort_unstable_by_key(|zone| zone.first);
    for pair in zones.forward.windows(2) {
        let [one, other] = [pair[0], pair[1]];
        if other.first < one.last {
            return Err(RegisterViolation::Overlap { one, other });
        }
    }
    for inner in zones.backward {
        // Returns and invocations have different indexes, but the initial value precedes event 0.
        let before = zones.forward.partition_point(|outer| outer.first <= inner.last);
        if before > 0 && inner.first < zones.forward[before - 1].last {
            return Err(RegisterViolation::Within { inner, outer: zones.forward[before - 1] });
        }
    }
    Ok(())
}
