//! The compact text notation for histories, used in tests, examples and golden files.
//!
//! An operation is written as `process:call[invocation,completion]`; the numbers are the indexes of its two
//! events.
//!
//! ```text
//! p0:w k1 5[3,7]             p0 writes 5 to k1: invoked by event 3, completed by event 7
//! p1:r k1 nil[4,5]           p1 reads k1 and finds that it was never written
//! p2:w k1 6[6,?]             the outcome is unknown
//! p3:w k1 8[8,9]!            failed: the write had no effect
//! p3:cas k1 (5,8)[10,11]!6   failed: k1 held 6 instead of 5
//! A:wx1; B:rx1               short forms: A is p0, B is p1, x is k0
//! T1: ax1 rx1,2              a transaction: appends 1 to the list x, then reads x as [1, 2]
//! ```
//!
//! * Operations are separated by `;` or line ends. `#` begins a comment.
//! * `?` instead of a result means that it is unknown, as for every call that did not complete:
//!   `p1:r k1 ?[4,?]`.
//! * Only the order of the indexes matters, so they may have gaps. An operation without indexes is invoked
//!   and completed after all operations that are written before it.
//! * `add5` adds to a counter if the history also uses the key in `inc`, `count` or `r7`; otherwise it adds
//!   to a set.
//! * In a transaction, `rx1,2` and `rx` read a list (`rx` an empty one) and `rx=1` reads a register. `rx1`
//!   reads a register if the history uses x as one, or if it uses x as neither but another key as a register;
//!   otherwise a list.
//! * [`Call::Ledger`](crate::Call::Ledger) cannot be written in this notation.
//!
//! The grammar:
//!
//! ```text
//! history = op { (";" | newline) op }
//! op      = process ":" call [ "[" index "," (index | "?") "]" ] ["!" [held]]
//! process = "p" number | a capital letter (A is p0) | "T" number ["@" letter] (T1 is p101, T1@A is p0)
//! key     = " k" number " " (in a mop without spaces) | "x" | "y" | "z" (k0, k1, k2); k0 if left out
//! held    = value | "nil"
//!
//! call    = "w" key value                                    write
//!         | "r" key (held | "?")                             read a register or a counter
//!         | "cas" key "(" held "," value ")"                 compare and set
//!         | "[" mop { " " mop } "]"                          transaction; after T1: without the brackets
//!         | "add" key value | "rem" key value                add to a set or a counter; remove from a set
//!         | "has" key value (" yes" | " no" | "?")           contains
//!         | "r" key "{" (values | "?") "}"                   read all elements
//!         | "app" key value                                  append
//!         | "inc" key [number] | "count" key (number | "?")  increment (by 1), count
//!         | "enq" key value | "deq" key (value | "∅" | "?")  enqueue, dequeue
//!         | "drain" key ("[" values "]" | "?")               drain
//!         | "acq" key ["for " ms] ["@" token] | "rel" key    acquire (with a lease), release
//!         | "guard" key value "@" token                      write with a fencing token
//!         | "id" key (value | "?")                           next id
//!         | "move" key key number                            transfer from the first key to the second
//!         | "balances" ("{" key ":" (number | "nil"), … "}" | "?")
//!         | "leader " ((node | "nil") "@" term | "nil" | "?")
//!         | "watch" key "@" revision ("{" revision ":" value, … "}" | "?")
//!         | ("assign" | "subscribe") "[" key, … "]"
//! mop     = "r" key ("=" held | "[" values "]" | "?" | held | values)
//!         | "w" key ["="] value | "a" key ["="] value        write, append
//!         | "s" key ["="] value ["@" offset]                 send
//!         | "poll" ("{" key "@" offset ":" value, … "}" | "?")
//! ```

mod parser;
mod resolve;
mod show;

use crate::{Event, History, Malformed, NodeId, Time};
use std::collections::BTreeMap;

pub use show::show;

/// The reason why a text cannot be parsed as a history in the compact notation that [this module](self)
/// describes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// An operation cannot be parsed.
    #[error("cannot parse {op:?}: {why}")]
    Unreadable {
        /// The operation as written.
        op: String,
        /// What is wrong with the operation.
        why: &'static str,
    },
    /// The operations contradict one another.
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

/// Parses a history in the compact notation that [this module](self) describes. In
/// `p0:w k1 5[3,7]; p1:r k1 nil[4,5]`, for example, p0 writes 5 to k1 while p1 reads k1.
///
/// # Errors
/// If an operation cannot be parsed, or two of them contradict one another.
pub fn parse(text: &str) -> Result<History, TextError> {
    parse_lines(text).map_err(|(_, error)| error)
}

fn unreadable(line: usize, op: &str, why: &'static str) -> (usize, TextError) {
    (line, TextError::Unreadable { op: op.to_owned(), why })
}

/// Parses a history like [`parse`]. An error comes with the number of its line, from 1.
pub fn parse_lines(text: &str) -> Result<History, (usize, TextError)> {
    // The text of each operation, with its line.
    let mut written = Vec::new();
    for (text, line) in text.lines().zip(1..) {
        let without_comment = text.split('#').next().unwrap_or("");
        for op in without_comment.split(';').map(str::trim) {
            if !op.is_empty() && op != "(empty)" {
                written.push((line, op));
            }
        }
    }

    let parsed = written.iter().map(|(line, op)| parser::op(op).map_err(|why| unreadable(*line, op, why)));
    let mut parsed = parsed.collect::<Result<Vec<_>, _>>()?;
    resolve::resolve(&mut parsed);

    // Turn each operation into its invocation and completion. The map sorts the events by index.
    let mut events = BTreeMap::new();
    for (op, (line, text)) in parsed.into_iter().zip(written) {
        let next = events.last_key_value().map_or(0, |(at, _)| at + 1);
        let (invoked, completed) = op.interval.unwrap_or((next, Some(next + 1)));
        let outcome = op.outcome();
        // The notation names no nodes. That matters only for reads of a node's own state: each may reach
        // another node.
        let node = if op.call.reads_node_state() { NodeId(0) } else { NodeId(1) };
        let process = op.process;
        let mut op_events = vec![(invoked, Event::Invoke { process, node, call: op.call })];
        if let Some(completed) = completed {
            op_events.push((completed, Event::Complete { process, outcome }));
        }
        for (at, event) in op_events {
            if events.insert(at, (line, event)).is_some() {
                return Err(unreadable(line, text, "another event has the same index"));
            }
        }
    }

    let mut history = History::new();
    for (at, (line, event)) in events {
        history.push(Time(at), event).map_err(|error| (line, error.into()))?;
    }
    Ok(history)
}

#[cfg(test)]
mod tests;
