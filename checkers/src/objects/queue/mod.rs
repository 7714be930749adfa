//! The model of FIFO queues, stacks and priority queues, and checkers for queues alone.

mod drains;
mod fifo;
mod intervals;
mod priority;
mod segment_tree;
mod stack;
pub(crate) mod total;
pub(crate) mod unordered;

use crate::{FastPath, Interpretation, Item, Model, Object, Violation};
use history::{Call, IdInfo, Op, Outcome, Reply, Value};
use intervals::Intervals;

/// The order in which a queue returns its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Order {
    /// First in, first out: a queue.
    #[default]
    First,
    /// Last in, first out: a stack.
    Last,
    /// The largest value first: a priority queue.
    Largest,
}

/// The model of a queue, initially empty. [`Linearizable`](crate::Linearizable) checks histories against it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Queue {
    /// The order in which values are dequeued.
    pub order: Order,
}

/// An operation on a queue, with its result.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Action {
    /// Enqueued this value.
    Put(Value),
    /// Dequeued this value, or `None` if the queue was empty.
    Take(Option<Value>),
    /// Dequeued the next value, if there was any. It is unknown which value that was, such as after a
    /// timeout.
    TakeAny,
    /// Dequeued all values in a single call, which returned these.
    Drain(Box<[Value]>),
    /// Dequeued all values in a single call. It is unknown which values these were, such as after a timeout.
    DrainAny,
}

impl Queue {
    /// A FIFO queue: first in, first out.
    pub const FIFO: Queue = Queue { order: Order::First };
    /// A stack: last in, first out.
    pub const STACK: Queue = Queue { order: Order::Last };
    /// A priority queue: the largest value first.
    pub const PRIORITY: Queue = Queue { order: Order::Largest };

    fn take(&self, state: &mut Vec<Value>) -> Option<Value> {
        match self.order {
            Order::First if state.is_empty() => None,
            Order::First => Some(state.remove(0)),
            Order::Last | Order::Largest => state.pop(),
        }
    }

    /// Decides linearizability without a search. Returns `None` if a value was enqueued twice, or if the
    /// operations are beyond what the algorithm for this order decides.
    fn check_unique_values(&self, items: &[Item<Action>]) -> Option<Result<(), Violation>> {
        let queue_ops = drains::split_drains(items, self.order);
        let intervals = match Intervals::of(&queue_ops)? {
            Ok(intervals) => intervals,
            Err(violation) => return Some(Err(violation)),
        };
        let result = match self.order {
            Order::First => fifo::check(intervals),
            // Only the algorithm for FIFO queues handles dequeues of unknown outcome.
            _ if !intervals.crashed.is_empty() => return None,
            Order::Last => stack::check(&intervals),
            Order::Largest => priority::check(&intervals),
        };
        // Operations that are not exact allow more orders than the history, so only a violation is certain.
        (result.is_err() || queue_ops.exact).then_some(result)
    }
}

impl Model for Queue {
    /// The values in the order in which they were enqueued; in a priority queue, ascending.
    type State = Vec<Value>;
    type Action = Action;

    fn initial(&self) -> Vec<Value> {
        Vec::new()
    }

    fn step(&self, state: &Vec<Value>, action: &Action) -> Option<Vec<Value>> {
        let mut after = state.clone();
        match action {
            Action::Put(value) if self.order == Order::Largest => {
                after.insert(after.partition_point(|other| other <= value), *value);
            }
            Action::Put(value) => after.push(*value),
            Action::Take(expected) => {
                let taken = self.take(&mut after);
                if taken != *expected {
                    return None;
                }
            }
            Action::TakeAny => {
                self.take(&mut after);
            }
            Action::Drain(all) => {
                let same = match self.order {
                    Order::First => all.iter().eq(state),
                    Order::Last | Order::Largest => all.iter().eq(state.iter().rev()),
                };
                if !same {
                    return None;
                }
                after.clear();
            }
            Action::DrainAny => after.clear(),
        }
        Some(after)
    }

    fn observes(&self, action: &Action) -> bool {
        match action {
            Action::Take(None) => true,
            Action::Drain(all) => all.is_empty(),
            _ => false,
        }
    }

    fn weight(&self, state: &Vec<Value>) -> usize {
        size_of::<Vec<Value>>() + state.len() * size_of::<Value>()
    }
}

impl Object for Queue {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Action> {
        match (op.call, op.outcome) {
            (Call::Enqueue { .. } | Call::Dequeue { .. } | Call::Drain { .. }, Outcome::Fail(_)) => {
                Interpretation::Nothing
            }
            (Call::Enqueue { value, .. }, Outcome::Ok(Reply::Done) | Outcome::Unknown(_)) => {
                Interpretation::Action(Action::Put(*value))
            }
            (Call::Dequeue { .. }, Outcome::Ok(Reply::Read(value))) => {
                Interpretation::Action(Action::Take(*value))
            }
            (Call::Dequeue { .. }, Outcome::Unknown(_)) => Interpretation::Action(Action::TakeAny),
            (Call::Drain { .. }, Outcome::Ok(Reply::List(all))) => {
                Interpretation::Action(Action::Drain(all.clone().into()))
            }
            (Call::Drain { .. }, Outcome::Unknown(_)) => Interpretation::Action(Action::DrainAny),
            _ => Interpretation::Unsupported,
        }
    }

    fn meaning_with_ids(&self, op: &Op<'_>, ids: &IdInfo) -> Interpretation<Action> {
        match self.meaning(op) {
            // A value with a name was no integer in the input file, so it cannot be compared with others.
            Interpretation::Action(Action::Put(value))
                if self.order == Order::Largest && ids.has_name(value) =>
            {
                Interpretation::Unsupported
            }
            meaning => meaning,
        }
    }

    fn quick(&self, items: &[Item<Action>]) -> FastPath {
        let algorithm = match self.order {
            Order::First => "order of a queue",
            Order::Last => "order of a stack",
            Order::Largest => "order of priorities",
        };
        FastPath::of(algorithm, self.check_unique_values(items))
    }

    fn relax(&self, action: &Action) -> Option<Action> {
        match action {
            Action::Put(_) => Some(action.clone()),
            Action::Take(Some(_)) | Action::TakeAny => Some(Action::TakeAny),
            Action::Drain(_) | Action::DrainAny => Some(Action::DrainAny),
            Action::Take(None) => None,
        }
    }

    fn beginning(&self) -> String {
        "empty".to_owned()
    }
}
