//! Rewrites the history of a queue so that each operation concerns at most one value.
//!
//! A *drain* dequeues all values at once. The checks of queues handle only single dequeues, so a drain that
//! returned `[1, 2]` becomes three: of 1, of 2, and one that finds the queue empty. To order these between
//! two events, all event indexes are multiplied by a common scale.

use crate::objects::queue::{Action, Order};
use crate::{Item, NEVER};
use history::Value;

/// A point in time: the index of an event, multiplied so that the steps of a drain fit between two events; or
/// [`NOT_YET`].
pub(crate) type LogicalTime = u64;

/// The time of a return that is not in the history. It is after all events.
pub(crate) const NOT_YET: LogicalTime = u64::MAX;

/// The time in which an operation was open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    /// The time of the invocation. Unlike event indexes, such times also order the single dequeues of a
    /// drain.
    pub from: LogicalTime,
    /// The time of the return, or [`NOT_YET`] if the return is not known.
    pub to: LogicalTime,
    /// The index of the event that invoked the operation; for a dequeue that replaces a part of a drain, of
    /// that drain.
    pub invoked: u32,
    /// The index of the event in which the operation or the drain returned, or [`NEVER`] if the return is not
    /// known.
    pub returned: u32,
}

/// An operation on a queue that concerns at most one element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueueOp {
    /// Enqueued this value.
    Put(Value),
    /// Dequeued this value, or found the queue empty.
    Take(Option<Value>),
    /// May have dequeued some value.
    TakeAny,
}

/// Operations on a queue, without drains.
#[derive(Debug, Default)]
pub(crate) struct QueueOps {
    /// The operations with their times.
    pub all: Vec<(QueueOp, Span)>,
    /// Whether these operations allow exactly the orders that the history allows. If not, they may allow
    /// more, so a violation among them is certain, but finding none proves nothing.
    pub exact: bool,
}

/// Returns the operations on a queue with each drain replaced by dequeues of single values. These come one
/// after another if no other operation overlaps the drain; else they are concurrent, which allows more orders
/// than the drain did. The result is empty and not `exact` if a drain has an unknown outcome.
pub(crate) fn split_drains(items: &[Item<Action>], order: Order) -> QueueOps {
    // A drain of `n` values becomes `n + 1` dequeues. Number `k` is open from `from + 2k + 1` to
    // `from + 2k + 2`, and the last must end before the next event, at `from + scale`.
    let longest = items.iter().map(|item| match &item.action {
        Action::Drain(all) => 2 * all.len() as u64 + 4,
        _ => 1,
    });
    let scale = longest.max().unwrap_or(1);
    let alone = if scale > 1 { alone(items, order) } else { Vec::new() };
    let mut queue_ops = QueueOps { all: Vec::with_capacity(items.len()), exact: true };
    for (index, item) in items.iter().enumerate() {
        let from = u64::from(item.invoked) * scale;
        let to = if item.returned == NEVER { NOT_YET } else { u64::from(item.returned) * scale };
        let span = Span { from, to, invoked: item.invoked, returned: item.returned };
        match &item.action {
            Action::Put(value) => queue_ops.all.push((QueueOp::Put(*value), span)),
            // This dequeue need not have taken effect. As `TakeAny` it allows at least the same orders.
            Action::Take(_) if item.returned == NEVER => {
                queue_ops.exact = false;
                queue_ops.all.push((QueueOp::TakeAny, span));
            }
            Action::Drain(_) if item.returned == NEVER => return QueueOps { all: Vec::new(), exact: false },
            Action::Take(value) => queue_ops.all.push((QueueOp::Take(*value), span)),
            Action::TakeAny => queue_ops.all.push((QueueOp::TakeAny, span)),
            Action::Drain(all) => {
                let alone = alone[index];
                queue_ops.exact &= alone;
                let taken = all.iter().map(|value| Some(*value)).chain([None]);
                for (step, value) in (0..).zip(taken) {
                    let span = if alone {
                        Span { from: from + 1 + 2 * step, to: from + 2 + 2 * step, ..span }
                    } else {
                        span
                    };
                    queue_ops.all.push((QueueOp::Take(value), span));
                }
            }
            // This drain may have taken any values, so the rules for single dequeues do not apply.
            Action::DrainAny => return QueueOps { all: Vec::new(), exact: false },
        }
    }
    queue_ops
}

/// Returns for each item whether no operation overlaps it that could make a difference to a drain.
fn alone(items: &[Item<Action>], order: Order) -> Vec<bool> {
    let mut busy_until = 0;
    let mut alone = Vec::with_capacity(items.len());
    for (index, item) in items.iter().enumerate() {
        let ends_before_next = items.get(index + 1).is_none_or(|next| item.returned < next.invoked);
        alone.push(ends_before_next && (index == 0 || busy_until < item.invoked));
        // In a FIFO queue, an overlapping enqueue of unknown outcome makes no difference: if its value was
        // drained, it may have come before the drain.
        let is_harmless =
            order == Order::First && matches!(item.action, Action::Put(_)) && item.returned == NEVER;
        if !is_harmless {
            busy_until = busy_until.max(item.returned);
        }
    }
    alone
}
