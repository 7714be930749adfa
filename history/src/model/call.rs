//! The requests that a client can make.

use crate::wording::joined;
use crate::{CustomCall, Key, Value};
use serde::{Deserialize, Serialize};
use std::fmt;

/// One request of a client to the system under test, such as a read of a register. Workloads, systems and
/// checkers all use this list, so that those that support the same calls can be combined. Each key belongs to
/// one object, such as a register, a set or a queue, and the object is of the same kind in the whole history.
///
/// The log of the reference node numbers the variants, so a new one goes at the end.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// Reads a register.
    Read {
        /// The key of the register.
        key: Key,
    },
    /// Writes a register.
    Write {
        /// The key of the register.
        key: Key,
        /// The new value.
        value: Value,
    },
    /// Compares and sets: writes `new` if the register holds `expected`. Otherwise it changes nothing and
    /// returns what the register holds.
    Cas {
        /// The key of the register.
        key: Key,
        /// The value that the register must hold; `None` if it must be unwritten.
        expected: Option<Value>,
        /// The new value.
        new: Value,
    },
    /// Executes a transaction: all of its micro-operations, or none.
    Txn {
        /// The micro-operations, in order.
        mops: Vec<Mop>,
    },
    /// Adds an element to a set.
    Add {
        /// The key of the set.
        key: Key,
        /// The element to add.
        value: Value,
    },
    /// Removes an element from a set.
    Remove {
        /// The key of the set.
        key: Key,
        /// The element to remove.
        value: Value,
    },
    /// Returns whether a set contains an element.
    Contains {
        /// The key of the set.
        key: Key,
        /// The element to look for.
        value: Value,
    },
    /// Reads all elements of a set or a list.
    Elements {
        /// The key of the set or list.
        key: Key,
    },
    /// Appends to a list.
    Append {
        /// The key of the list.
        key: Key,
        /// The new last element.
        value: Value,
    },
    /// Adds to a counter.
    Increment {
        /// The key of the counter.
        key: Key,
        /// The amount to add; negative to subtract.
        by: i64,
    },
    /// Reads a counter.
    Count {
        /// The key of the counter.
        key: Key,
    },
    /// Puts an element into a queue. The checker's model defines the order in which elements come out: that
    /// of a queue, a stack or a priority queue.
    Enqueue {
        /// The key of the queue.
        key: Key,
        /// The element to put into the queue.
        value: Value,
    },
    /// Takes the next element out of a queue, if there is one.
    Dequeue {
        /// The key of the queue.
        key: Key,
    },
    /// Takes all elements out of a queue, in order.
    Drain {
        /// The key of the queue.
        key: Key,
    },
    /// Acquires a lock that no other client holds. The reply contains a fencing token if the system issues
    /// them.
    Acquire {
        /// The key of the lock.
        key: Key,
        /// The length of the lease in milliseconds, after which another client may acquire the lock. With
        /// `None` the client holds the lock until it releases it.
        #[serde(default)]
        lease_ms: Option<u64>,
    },
    /// Releases a lock.
    Release {
        /// The key of the lock.
        key: Key,
    },
    /// Writes a register as the holder of a lock. The system must refuse the write if the register was
    /// already written with a larger fencing token.
    Guarded {
        /// The key of the register.
        key: Key,
        /// The new value.
        value: Value,
        /// The fencing token that came with the lock.
        token: u64,
    },
    /// Returns a number that was never returned before.
    NextId {
        /// The key of the number generator. Different generators may return the same number.
        key: Key,
    },
    /// Moves money from one account to another.
    Transfer {
        /// The account that is debited.
        from: Key,
        /// The account that is credited.
        to: Key,
        /// The amount of money to move.
        amount: i64,
    },
    /// Reads the balances of all accounts, as of one instant.
    Balances,
    /// Returns the leader and its term, as the node that receives the call reports them.
    Leader,
    /// Returns every change of a register after a revision. Revisions are numbers that the system gives to
    /// changes.
    Watch {
        /// The key of the register.
        key: Key,
        /// The revision of the last change that the client has received; 0 for none.
        after: u64,
    },
    /// Reads the transaction log of the node that receives the call: its votes and decisions in atomic
    /// commitment.
    Ledger {
        /// The number of records to skip at the beginning of the log.
        after: u64,
    },
    /// Selects the logs (partitions in Kafka) from which the client's later polls read. They read from the
    /// offset that the client's consumer group committed last.
    Assign {
        /// The keys of the logs.
        keys: Vec<Key>,
        /// Whether the system may reassign the logs to other members of the consumer group, as in a
        /// subscription.
        shared: bool,
    },
    /// Makes an operation that the user has defined. [`Call::own`] creates it.
    #[serde(rename = "own")]
    Custom(Box<CustomCall>),
}

/// One micro-operation of a transaction, such as a read or a write of one object.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mop {
    /// Reads a register or a list.
    Read {
        /// The key of the register or list.
        key: Key,
    },
    /// Writes a register.
    Write {
        /// The key of the register.
        key: Key,
        /// The new value.
        value: Value,
    },
    /// Appends to a list.
    Append {
        /// The key of the list.
        key: Key,
        /// The new last element.
        value: Value,
    },
    /// Appends a message to a log and returns its offset.
    Send {
        /// The key of the log, which is a partition in Kafka.
        key: Key,
        /// The message to append.
        value: Value,
    },
    /// Reads the next messages of all logs that are assigned to this client, as a Kafka consumer does.
    Poll,
}

/// The kind of a [`Call`], without its arguments. Systems declare which kinds they support, and workloads
/// which they need.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CallKind {
    /// Reads a register.
    Read,
    /// Writes a register.
    Write,
    /// Compares and sets a register.
    Cas,
    /// Executes a transaction of several reads and writes.
    Txn,
    /// Adds an element to a set.
    Add,
    /// Removes an element from a set.
    Remove,
    /// Returns whether a set contains an element.
    Contains,
    /// Reads all elements of a set or a list.
    Elements,
    /// Appends to a list.
    Append,
    /// Adds to a counter.
    Increment,
    /// Reads a counter.
    Count,
    /// Puts an element into a queue.
    Enqueue,
    /// Takes the next element out of a queue.
    Dequeue,
    /// Takes all elements out of a queue.
    Drain,
    /// Acquires a lock.
    Acquire,
    /// Releases a lock.
    Release,
    /// Writes a register as the holder of a lock, with its fencing token.
    Guarded,
    /// Returns a number that was never returned before.
    NextId,
    /// Moves money from one account to another.
    Transfer,
    /// Reads the balances of all accounts.
    Balances,
    /// Returns the current leader and its term.
    Leader,
    /// Returns the changes of a register after a revision.
    Watch,
    /// Reads the transaction log of a node: its votes and decisions in atomic commitment.
    Ledger,
    /// Selects the logs from which a client polls messages.
    Assign,
    /// Makes an operation that the user has defined. Files name these operations, and never this kind.
    #[serde(skip_deserializing)]
    Custom,
}

impl Call {
    /// Returns the kind of this call, such as a read or a write, without its key and values.
    pub fn kind(&self) -> CallKind {
        match self {
            Call::Read { .. } => CallKind::Read,
            Call::Write { .. } => CallKind::Write,
            Call::Cas { .. } => CallKind::Cas,
            Call::Txn { .. } => CallKind::Txn,
            Call::Add { .. } => CallKind::Add,
            Call::Remove { .. } => CallKind::Remove,
            Call::Contains { .. } => CallKind::Contains,
            Call::Elements { .. } => CallKind::Elements,
            Call::Append { .. } => CallKind::Append,
            Call::Increment { .. } => CallKind::Increment,
            Call::Count { .. } => CallKind::Count,
            Call::Enqueue { .. } => CallKind::Enqueue,
            Call::Dequeue { .. } => CallKind::Dequeue,
            Call::Drain { .. } => CallKind::Drain,
            Call::Acquire { .. } => CallKind::Acquire,
            Call::Release { .. } => CallKind::Release,
            Call::Guarded { .. } => CallKind::Guarded,
            Call::NextId { .. } => CallKind::NextId,
            Call::Transfer { .. } => CallKind::Transfer,
            Call::Balances => CallKind::Balances,
            Call::Leader => CallKind::Leader,
            Call::Watch { .. } => CallKind::Watch,
            Call::Ledger { .. } => CallKind::Ledger,
            Call::Assign { .. } => CallKind::Assign,
            Call::Custom(_) => CallKind::Custom,
        }
    }

    /// Returns the key of the object that this call concerns. It is `None` for transactions, and for calls on
    /// several objects or none.
    pub fn key(&self) -> Option<Key> {
        match self {
            Call::Read { key }
            | Call::Write { key, .. }
            | Call::Cas { key, .. }
            | Call::Add { key, .. }
            | Call::Remove { key, .. }
            | Call::Contains { key, .. }
            | Call::Elements { key }
            | Call::Append { key, .. }
            | Call::Increment { key, .. }
            | Call::Count { key }
            | Call::Enqueue { key, .. }
            | Call::Dequeue { key }
            | Call::Drain { key }
            | Call::Acquire { key, .. }
            | Call::Release { key }
            | Call::Guarded { key, .. }
            | Call::NextId { key }
            | Call::Watch { key, .. } => Some(*key),
            Call::Txn { .. }
            | Call::Transfer { .. }
            | Call::Balances
            | Call::Leader
            | Call::Ledger { .. }
            | Call::Assign { .. }
            | Call::Custom(_) => None,
        }
    }

    /// Returns the key of a call on one object, or the key of each micro-operation of a transaction, with
    /// repetitions. Calls on accounts or logs, and those without an object, return no key.
    pub fn keys(&self) -> impl Iterator<Item = Key> + '_ {
        let mops = if let Call::Txn { mops } = self { mops.as_slice() } else { &[] };
        let of_mops = mops.iter().filter_map(|mop| match mop {
            Mop::Read { key } | Mop::Write { key, .. } | Mop::Append { key, .. } | Mop::Send { key, .. } => {
                Some(*key)
            }
            Mop::Poll => None,
        });
        self.key().into_iter().chain(of_mops)
    }

    /// Whether this call cannot change anything, whatever its outcome.
    pub fn is_read(&self) -> bool {
        match self {
            Call::Read { .. }
            | Call::Contains { .. }
            | Call::Elements { .. }
            | Call::Count { .. }
            | Call::Balances
            | Call::Leader
            | Call::Ledger { .. }
            | Call::Watch { .. } => true,
            Call::Txn { mops } => mops.iter().all(|mop| matches!(mop, Mop::Read { .. })),
            _ => false,
        }
    }

    /// Whether this call reads the state of the node that receives it, so that no other node can answer it.
    pub fn reads_node_state(&self) -> bool {
        matches!(self, Call::Leader | Call::Ledger { .. })
    }
}

impl CallKind {
    /// Returns the name of this kind of call in output, such as `read` or `cas`.
    pub fn name(self) -> &'static str {
        match self {
            CallKind::Read => "read",
            CallKind::Write => "write",
            CallKind::Cas => "cas",
            CallKind::Txn => "txn",
            CallKind::Add => "add",
            CallKind::Remove => "remove",
            CallKind::Contains => "contains",
            CallKind::Elements => "elements",
            CallKind::Append => "append",
            CallKind::Increment => "increment",
            CallKind::Count => "count",
            CallKind::Enqueue => "enqueue",
            CallKind::Dequeue => "dequeue",
            CallKind::Drain => "drain",
            CallKind::Acquire => "acquire",
            CallKind::Release => "release",
            CallKind::Guarded => "guarded",
            CallKind::NextId => "next id",
            CallKind::Transfer => "transfer",
            CallKind::Balances => "balances",
            CallKind::Leader => "leader",
            CallKind::Watch => "watch",
            CallKind::Ledger => "ledger",
            CallKind::Assign => "assign",
            CallKind::Custom => "custom",
        }
    }
}

impl fmt::Display for CallKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for Mop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mop::Read { key } => write!(f, "read {key}"),
            Mop::Write { key, value } => write!(f, "write {key} {value}"),
            Mop::Append { key, value } => write!(f, "append {key} {value}"),
            Mop::Send { key, value } => write!(f, "send {key} {value}"),
            Mop::Poll => f.write_str("poll"),
        }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind();
        match self {
            Call::Cas { key, expected: Some(expected), new } => write!(f, "cas {key} {expected}→{new}"),
            Call::Cas { key, expected: None, new } => write!(f, "cas {key} nil→{new}"),
            Call::Write { key, value }
            | Call::Add { key, value }
            | Call::Remove { key, value }
            | Call::Contains { key, value }
            | Call::Append { key, value }
            | Call::Enqueue { key, value } => write!(f, "{kind} {key} {value}"),
            Call::Increment { key, by } => write!(f, "{kind} {key} by {by}"),
            Call::Guarded { key, value, token } => write!(f, "write {key} {value} with token {token}"),
            Call::Acquire { key, lease_ms: Some(lease) } => write!(f, "{kind} {key} for {lease} ms"),
            Call::Transfer { from, to, amount } => write!(f, "{kind} {amount} from {from} to {to}"),
            Call::Watch { key, after } => write!(f, "{kind} {key} after {after}"),
            Call::Txn { mops } => write!(f, "txn [{}]", joined(mops, ", ")),
            Call::Assign { keys, shared: true } => write!(f, "subscribe {}", joined(keys, ", ")),
            Call::Assign { keys, shared: false } => write!(f, "assign {}", joined(keys, ", ")),
            Call::Custom(custom) => custom.fmt(f),
            Call::Ledger { after } => write!(f, "{kind} after {after}"),
            Call::Balances | Call::Leader => write!(f, "{kind}"),
            Call::Elements { key } => write!(f, "read {key}"),
            Call::Read { key }
            | Call::Count { key }
            | Call::Dequeue { key }
            | Call::Drain { key }
            | Call::Acquire { key, lease_ms: None }
            | Call::Release { key }
            | Call::NextId { key } => write!(f, "{kind} {key}"),
        }
    }
}
