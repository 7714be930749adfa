//! The event queue of the simulation: what happens next, and at which virtual time.

use history::Time;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Scheduled events, ordered by time; events at the same time are ordered as they were scheduled.
pub struct EventQueue<T> {
    /// For each event its time, its sequence number, and its index in `slots`.
    heap: BinaryHeap<Reverse<(Time, u64, u32)>>,
    // The events are kept outside the heap, so that sorting moves only 24 bytes for each, whatever their
    // size.
    slots: Vec<Option<T>>,
    /// The indices of the empty slots.
    vacant: Vec<u32>,
    /// The number of all events so far, which is the next sequence number.
    scheduled: u64,
}

impl<T> Default for EventQueue<T> {
    fn default() -> EventQueue<T> {
        EventQueue { heap: BinaryHeap::new(), slots: Vec::new(), vacant: Vec::new(), scheduled: 0 }
    }
}

impl<T> EventQueue<T> {
    /// Adds an event to the queue, so that [`EventQueue::next`] returns it when the simulation reaches
    /// `time`.
    pub fn schedule(&mut self, time: Time, event: T) {
        let slot = match self.vacant.pop() {
            Some(slot) => {
                self.slots[slot as usize] = Some(event);
                slot
            }
            None => {
                self.slots.push(Some(event));
                (self.slots.len() - 1) as u32
            }
        };
        self.heap.push(Reverse((time, self.scheduled, slot)));
        self.scheduled += 1;
    }

    /// Removes the earliest event and returns it with its time; `None` if no event is scheduled at or before
    /// `until`.
    pub fn next(&mut self, until: Time) -> Option<(Time, T)> {
        let Reverse((time, _, slot)) = *self.heap.peek().filter(|Reverse((time, ..))| *time <= until)?;
        self.heap.pop();
        self.vacant.push(slot);
        self.slots[slot as usize].take().map(|event| (time, event))
    }

    /// Returns the time of the earliest event; [`Time::NEVER`] if there is none.
    pub fn next_time(&self) -> Time {
        self.heap.peek().map_or(Time::NEVER, |Reverse((time, ..))| *time)
    }

    /// Removes and returns the scheduled events for which `chosen` returns true, in the order in which they
    /// would have happened.
    pub fn remove(&mut self, chosen: impl Fn(&T) -> bool) -> Vec<T> {
        let slots = &mut self.slots;
        let scheduled = std::mem::take(&mut self.heap).into_sorted_vec().into_iter().rev();
        let (out, left): (Vec<_>, Vec<_>) =
            scheduled.partition(|Reverse((_, _, slot))| slots[*slot as usize].as_ref().is_some_and(&chosen));
        self.heap = left.into();
        self.vacant.extend(out.iter().map(|Reverse((_, _, slot))| *slot));
        out.into_iter().filter_map(|Reverse((_, _, slot))| slots[slot as usize].take()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_events_do_not_happen_and_the_others_do() {
        let mut events = EventQueue::default();
        for (time, event) in [(3, 'c'), (1, 'a'), (2, 'B'), (4, 'd'), (1, 'A')] {
            events.schedule(Time(time), event);
        }
        assert_eq!(events.remove(|event| event.is_uppercase()), ['A', 'B']);
        events.schedule(Time(2), 'b');
        let order: String = std::iter::from_fn(|| events.next(Time(9))).map(|(_, event)| event).collect();
        assert_eq!(order, "abcd");
    }

    #[test]
    fn events_are_ordered_by_time_and_then_as_scheduled() {
        let mut events = EventQueue::default();
        for (time, event) in [(2, 'c'), (1, 'a'), (2, 'd'), (1, 'b')] {
            events.schedule(Time(time), event);
        }
        assert_eq!(events.next(Time(0)), None);
        let order: String = std::iter::from_fn(|| events.next(Time(9))).map(|(_, event)| event).collect();
        assert_eq!(order, "abcd");
    }
}
