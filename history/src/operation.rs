//! Operations with their start and end, as other programs log them.

use crate::{Call, Event, History, NodeId, Outcome, ProcessId, Time};
use std::collections::BTreeMap;

/// An operation with its start and end, as another program logged it, for [`History::of_operations`]. Any
/// clock will do, if it is the same for all operations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// The number of the client that made the call. Each client makes one call after the other.
    pub client: u32,
    /// What the client requested, with all arguments.
    pub call: Call,
    /// Whether the call took effect, failed or may have taken effect, with its result.
    pub outcome: Outcome,
    /// The time just before the request was sent.
    pub start: Time,
    /// The time just after the response was received; without a response, the time at which the client
    /// stopped waiting.
    pub end: Time,
}

/// The error for an operation that cannot have happened, such as one that ends before it starts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("operation {index} (counted from 0, as they were given) cannot have happened: {why}")]
pub struct MalformedOperation {
    /// The position of the operation among those given, from 0.
    pub index: usize,
    /// Why the operation is impossible.
    pub why: String,
}

/// An invocation or a completion, before the events of all operations are sorted.
struct UnsortedEvent {
    time: Time,
    is_completion: bool,
    /// The position of its operation among those given.
    index: usize,
    event: Event,
}

impl History {
    /// Returns the history of these operations, which may be in any order. Two operations count as concurrent
    /// if one ends at the time at which the other starts, because clocks are not exact. A client gets a new
    /// process ID for an operation that starts at the time at which its last one ended, or after an unknown
    /// outcome.
    ///
    /// # Errors
    /// If an operation ends before it starts, or overlaps another one of the same client.
    pub fn of_operations(
        operations: impl IntoIterator<Item = Operation>,
    ) -> Result<History, MalformedOperation> {
        let mut operations: Vec<(usize, Operation)> = operations.into_iter().enumerate().collect();
        operations.sort_by_key(|(_, operation)| (operation.start, operation.end));

        let mut processes = 0;
        let mut events = Vec::new();
        // The process of each client, and when its last operation ended.
        let mut clients: BTreeMap<u32, (ProcessId, Time)> = BTreeMap::new();
        for (index, operation) in operations {
            let Operation { client, call, outcome, start, end } = operation;
            if end < start {
                let why = format!(
                    "the call of client {client} ends at {} ns, before its start at {} ns",
                    end.0, start.0
                );
                return Err(MalformedOperation { index, why });
            }
            // A client keeps its process ID only if its previous operation ended strictly earlier, with a
            // known outcome.
            let process = match clients.remove(&client) {
                Some((_, previous_end)) if start < previous_end => {
                    let why = format!("client {client} started an operation before its last one had ended");
                    return Err(MalformedOperation { index, why });
                }
                Some((process, previous_end)) if start > previous_end => process,
                _ => {
                    processes += 1;
                    ProcessId(processes - 1)
                }
            };
            if !outcome.is_unknown() {
                clients.insert(client, (process, end));
            }
            let invocation = Event::Invoke { process, node: NodeId(0), call };
            events.push(UnsortedEvent { time: start, is_completion: false, index, event: invocation });
            let completion = Event::Complete { process, outcome };
            events.push(UnsortedEvent { time: end, is_completion: true, index, event: completion });
        }

        // At the same time, operations start before others end. Otherwise the stable sort keeps their order.
        events.sort_by_key(|event| (event.time, event.is_completion));
        let mut history = History::new();
        for UnsortedEvent { time, index, event, .. } in events {
            history
                .push(time, event)
                .map_err(|malformed| MalformedOperation { index, why: malformed.why })?;
        }
        Ok(history)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Key, Reply, UnknownReason, Value};

    fn operation(client: u32, value: i64, start: u64, end: u64) -> Operation {
        let call = Call::Write { key: Key(0), value: Value(value) };
        let outcome = Outcome::Ok(Reply::Done);
        Operation { client, call, outcome, start: Time(start), end: Time(end) }
    }

    fn shape(history: &History) -> Vec<(u32, usize, Option<usize>)> {
        history.ops().map(|op| (op.process.0, op.invoked, op.completed)).collect()
    }

    #[test]
    fn operations_in_any_order_become_a_history() {
        let history = History::of_operations([operation(9, 1, 20, 30), operation(4, 2, 10, 20)]).unwrap();
        // They touch, so they are concurrent.
        assert_eq!(shape(&history), [(0, 0, Some(2)), (1, 1, Some(3))]);
        assert_eq!(history.nth_op(0).unwrap().call, &Call::Write { key: Key(0), value: Value(2) });
    }

    #[test]
    fn a_client_continues_as_a_new_process_after_an_unknown_outcome_or_without_a_pause() {
        let mut first = operation(1, 1, 10, 20);
        first.outcome = Outcome::Unknown(UnknownReason::Timeout);
        let history = History::of_operations([first, operation(1, 2, 20, 30)]).unwrap();
        assert_eq!(shape(&history), [(0, 0, Some(2)), (1, 1, Some(3))]);
        let touching = [operation(1, 1, 10, 20), operation(1, 2, 20, 20), operation(1, 3, 30, 40)];
        let history = History::of_operations(touching).unwrap();
        assert_eq!(shape(&history), [(0, 0, Some(2)), (1, 1, Some(3)), (1, 4, Some(5))]);
    }

    #[test]
    fn impossible_times_are_refused() {
        for (operations, index, why) in [
            (vec![operation(2, 1, 30, 40), operation(1, 1, 20, 10)], 1, "ends at 10"),
            (vec![operation(1, 2, 20, 40), operation(2, 1, 0, 9), operation(1, 1, 10, 30)], 0, "client 1"),
        ] {
            let error = History::of_operations(operations).unwrap_err();
            assert_eq!(error.index, index, "{error}");
            assert!(error.to_string().contains(why) && error.to_string().contains("operation"), "{error}");
        }
    }
}
