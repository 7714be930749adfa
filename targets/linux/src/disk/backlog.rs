//! Holds back the changes that reach a simulated disk while a slow sync is in progress.
//!
//! A sync raises a *barrier* when it begins. The *effects* of later requests (writes, truncations and so on)
//! wait in a queue until the barrier is dropped, and are then *released*. "The rules" are those of
//! `durability.rs`, which decide what survives a power cut.
//!
//! Programs see these changes at once, but the rules of durability get them only afterwards. So a sync ends
//! on the disk as it was at its beginning, and covers nothing later. Releasing changes early is always
//! correct, because a real sync may cover more than it must.

use super::durability::{COMMIT_INTERVAL, Event};
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

/// How many effects are held back at most. Each read goes through them, and a removed file keeps a descriptor
/// meanwhile.
const CAPACITY: usize = 256;

/// What a request does to a file.
#[derive(Debug)]
pub enum Effect {
    /// Data is written. If it `is_direct`, it is durable as far as it overwrites durable data.
    Write { offset: u64, data: Vec<u8>, is_direct: bool },
    /// The length is set.
    Resize(u64),
    /// Blocks are allocated up to this offset, and the file is at least so long.
    Allocate(u64),
    /// The rules get this event.
    Record(Event),
    /// The kernel drops this many references.
    Forget(u64),
}

/// The beginning of a request.
#[derive(Debug, Clone, Copy, Default)]
pub struct Moment {
    /// How many requests came before it.
    pub request: u64,
    /// How many changes of names came before it.
    pub names: u64,
    /// The time of the rules.
    pub time: Duration,
}

/// An effect on the file with the inode number `number`.
#[derive(Debug)]
pub struct Entry {
    pub number: u64,
    pub effect: Effect,
    pub moment: Moment,
    /// The time of the last write that the file shows afterwards, if this changes its data.
    pub changed: SystemTime,
}

/// Holds back the effects of the request with this number and of all later ones, until it is dropped.
#[derive(Debug)]
pub struct Barrier(Arc<u64>);

/// The effects that are held back, oldest first. Those of one request are released together.
#[derive(Debug, Default)]
pub struct Backlog {
    entries: VecDeque<Entry>,
    barriers: Vec<Weak<u64>>,
}

impl Backlog {
    /// Returns a barrier before the request with this number.
    pub fn raise(&mut self, request: u64) -> Barrier {
        let barrier = Arc::new(request);
        self.barriers.push(Arc::downgrade(&barrier));
        Barrier(barrier)
    }

    /// Returns the first request behind a barrier; `None` if it belongs to another backlog, such as that
    /// before a power cut.
    pub fn position(&self, Barrier(request): &Barrier) -> Option<u64> {
        let is_own = self.barriers.iter().any(|own| own.as_ptr() == Arc::as_ptr(request));
        is_own.then_some(**request)
    }

    /// Holds an entry back, or returns it if it need not wait.
    pub fn hold(&mut self, entry: Entry) -> Option<Entry> {
        if self.barriers.is_empty() && self.entries.is_empty() {
            return Some(entry);
        }
        self.entries.push_back(entry);
        None
    }

    /// Returns the number of the first request that must still be held back; `u64::MAX` if there is none.
    /// Entries older than `COMMIT_INTERVAL` are released even behind a barrier, so that a slow sync does not
    /// postpone the timers of the rules. So are the oldest entries beyond `CAPACITY`.
    pub fn first_held(&mut self, now: Duration) -> u64 {
        self.barriers.retain(|barrier| barrier.strong_count() > 0);
        let Some(barrier) = self.barriers.iter().find_map(Weak::upgrade) else { return u64::MAX };

        let old = self.entries.partition_point(|entry| entry.moment.time + COMMIT_INTERVAL <= now);
        let first = self.entries.get(old.max(self.entries.len().saturating_sub(CAPACITY)));
        first.map_or(u64::MAX, |entry| entry.moment.request.max(*barrier))
    }

    /// Removes the oldest entry, if it is older than the request with this number.
    pub fn release(&mut self, before: u64) -> Option<Entry> {
        self.entries.front().filter(|entry| entry.moment.request < before)?;
        self.entries.pop_front()
    }

    /// Returns how many changes of names came before the first one that is held back.
    pub fn released_names(&self) -> u64 {
        self.entries.front().map_or(u64::MAX, |entry| entry.moment.names)
    }

    /// Returns the entries that change data or lengths, each with the number of bytes that it writes.
    pub fn edits(&self) -> impl Iterator<Item = (&Entry, u64)> {
        self.entries.iter().filter_map(|entry| match &entry.effect {
            Effect::Write { data, .. } => Some((entry, data.len() as u64)),
            Effect::Resize(_) | Effect::Allocate(_) => Some((entry, 0)),
            Effect::Record(_) | Effect::Forget(_) => None,
        })
    }

    fn edits_of(&self, number: u64) -> impl Iterator<Item = &Entry> {
        self.edits().map(|(entry, _)| entry).filter(move |entry| entry.number == number)
    }

    /// Returns the length of a file that has the length `released` without the backlog.
    pub fn size(&self, number: u64, released: u64) -> u64 {
        self.edits_of(number).fold(released, |size, entry| match &entry.effect {
            Effect::Write { offset, data, .. } => size.max(offset + data.len() as u64),
            Effect::Resize(size) => *size,
            Effect::Allocate(end) => size.max(*end),
            Effect::Record(_) | Effect::Forget(_) => size,
        })
    }

    /// Returns the time of the last write to a file, if one is held back.
    pub fn changed(&self, number: u64) -> Option<SystemTime> {
        self.edits_of(number).last().map(|entry| entry.changed)
    }

    /// Replaces the time of the writes to a file that are held back.
    pub fn set_changed(&mut self, number: u64, time: SystemTime) {
        for entry in self.entries.iter_mut().filter(|entry| entry.number == number) {
            entry.changed = time;
        }
    }

    /// Updates `buffer`, the result of reading `length` bytes at `from` in a file without the backlog.
    pub fn overlay(&self, number: u64, from: u64, length: usize, buffer: &mut Vec<u8>) {
        for entry in self.edits_of(number) {
            match &entry.effect {
                Effect::Write { offset, data, .. } => {
                    let range = index_in_read(*offset, from, length)
                        ..index_in_read(offset + data.len() as u64, from, length);
                    let skipped = from.saturating_sub(*offset).min(data.len() as u64) as usize;
                    buffer.resize(buffer.len().max(range.end), 0);
                    buffer[range.clone()].copy_from_slice(&data[skipped..skipped + range.len()]);
                }
                Effect::Resize(size) => buffer.resize(index_in_read(*size, from, length), 0),
                Effect::Allocate(end) => {
                    buffer.resize(buffer.len().max(index_in_read(*end, from, length)), 0)
                }
                Effect::Record(_) | Effect::Forget(_) => {}
            }
        }
    }
}

/// Returns the index that an offset of a file has in a read of `length` bytes at `from`, or the nearest end.
fn index_in_read(offset: u64, from: u64, length: usize) -> usize {
    offset.saturating_sub(from).min(length as u64) as usize
}
