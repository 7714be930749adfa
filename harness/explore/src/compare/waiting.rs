//! Counts the time that operations wait for a free client.
//!
//! The users of a service do not wait for each other, but a test has only so many clients. When all are busy,
//! further operations begin late, and their latencies would hide the overload. So they count as a queue that
//! fills at the planned rate.

use history::{Event, History, Time};
use std::collections::BTreeMap;
use std::time::Duration;

/// If a client has been free for longer than this, no operation has waited for it. It allows for the time
/// that the harness needs to notice a free client.
const REACTION: Duration = Duration::from_millis(20);

/// Returns how long each operation has waited, by the index of its invocation. Others have not waited.
pub fn times(history: &History, clients: u32, rate: f64) -> BTreeMap<usize, Duration> {
    let mut waited = BTreeMap::new();
    let Ok(gap) = Duration::try_from_secs_f64(1.0 / rate) else { return waited };

    let mut open = 0_u32;
    let mut last_without_free_client = None;
    // When the latest operation should have begun. While operations queue, each is due `gap` after the
    // previous one.
    let mut due = Time::ZERO;
    for (index, entry) in history.entries().iter().enumerate() {
        if open >= clients {
            last_without_free_client = Some(entry.time);
        }
        match entry.event {
            Event::Invoke { .. } => {
                let is_queued =
                    last_without_free_client.is_some_and(|time| entry.time.since(time) <= REACTION);
                due = if is_queued { entry.time.min(due + gap) } else { entry.time };
                if due < entry.time {
                    waited.insert(index, entry.time.since(due));
                }
                open += 1;
            }
            Event::Complete { .. } => open = open.saturating_sub(1),
            _ => {}
        }
    }
    waited
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Call, Key, NodeId, Outcome, ProcessId, Reply};

    #[test]
    fn a_queue_grows_while_the_only_client_is_slower_than_the_rate() {
        let mut history = History::new();
        let process = ProcessId(0);
        for (begin, end) in [(0, 300), (300, 600), (600, 610), (900, 910)] {
            let invocation = Event::Invoke { process, node: NodeId(1), call: Call::Read { key: Key(0) } };
            history.push(Time::from_millis(begin), invocation).unwrap();
            let outcome = Outcome::Ok(Reply::Read(None));
            history.push(Time::from_millis(end), Event::Complete { process, outcome }).unwrap();
        }

        let waits = |clients, rate| {
            times(&history, clients, rate).values().map(Duration::as_millis).collect::<Vec<_>>()
        };
        assert_eq!(waits(1, 10.0), [200, 400]);
        assert!(waits(2, 10.0).is_empty() && waits(1, 0.0).is_empty());
    }
}
