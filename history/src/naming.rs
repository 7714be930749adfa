//! The names that explanations use for events, keys, values and processes: those of the input file.
//!
//! Inside a [`History`](crate::History) keys and values are numbers, and events are counted from 0. Users
//! look operations up in their own file, by its numbers and names. While [`within`] runs, everything that is
//! displayed on its thread uses those. Threads that it starts do not inherit them: pass them on with
//! [`current`] and [`within`].

use crate::{Key, NodeId, ProcessId, Value};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The names of keys, values and processes, and the numbers of events, that explanations show instead of the
/// numbers in the history.
pub trait DisplayNames: Send + Sync {
    /// Returns the name of a key; `None` to display its number.
    fn key(&self, key: Key) -> Option<&str>;
    /// Returns the name of a value; `None` to display its number.
    fn value(&self, value: Value) -> Option<&str>;
    /// Returns the name of a process; `None` to display its number.
    fn process(&self, process: ProcessId) -> Option<&str>;
    /// Returns the displayed number of the event with this index in the history.
    fn event(&self, index: usize) -> u64;
    /// Returns the name of a node; `None` to display its number.
    fn node(&self, _: NodeId) -> Option<&str> {
        None
    }
}

/// Adds the names of nodes and keys to the names that were in use before.
struct AddedNames {
    /// The names of nodes, in the order of their numbers.
    nodes: Vec<String>,
    keys: BTreeMap<Key, String>,
    /// The names of other keys, and of values, processes and events.
    others: Option<Arc<dyn DisplayNames>>,
}

impl DisplayNames for AddedNames {
    fn key(&self, key: Key) -> Option<&str> {
        self.keys.get(&key).map(String::as_str).or_else(|| self.others.as_ref()?.key(key))
    }

    fn value(&self, value: Value) -> Option<&str> {
        self.others.as_ref()?.value(value)
    }

    fn process(&self, process: ProcessId) -> Option<&str> {
        self.others.as_ref()?.process(process)
    }

    fn event(&self, index: usize) -> u64 {
        self.others.as_ref().map_or(index as u64, |others| others.event(index))
    }

    fn node(&self, node: NodeId) -> Option<&str> {
        self.nodes.get(usize::from(node.0).checked_sub(1)?).map(String::as_str)
    }
}

/// Runs `work` and returns its result. Meanwhile nodes are displayed on this thread by `names`, which begin
/// with the name of `n1`.
pub fn with_nodes<R>(names: &[String], work: impl FnOnce() -> R) -> R {
    with_nodes_and_keys(names, &BTreeMap::new(), work)
}

/// Like [`with_nodes`], and also displays some keys by names.
pub fn with_nodes_and_keys<R>(nodes: &[String], keys: &BTreeMap<Key, String>, work: impl FnOnce() -> R) -> R {
    if nodes.is_empty() && keys.is_empty() {
        return work();
    }
    within(Some(Arc::new(AddedNames { nodes: nodes.to_vec(), keys: keys.clone(), others: current() })), work)
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<dyn DisplayNames>>> = const { RefCell::new(None) };
}

/// Returns the names that are in use on this thread, to pass them on to a new thread; `None` if there are
/// none.
pub fn current() -> Option<Arc<dyn DisplayNames>> {
    CURRENT.with_borrow(Clone::clone)
}

/// Runs `work` and returns its result. Meanwhile keys, values, processes and events are displayed on this
/// thread by the names of `naming`, or with `None` by their numbers in the history.
pub fn within<R>(naming: Option<Arc<dyn DisplayNames>>, work: impl FnOnce() -> R) -> R {
    /// Restores the previous names, also after a panic.
    struct Restore(Option<Arc<dyn DisplayNames>>);
    impl Drop for Restore {
        fn drop(&mut self) {
            CURRENT.set(self.0.take());
        }
    }
    let _restore = Restore(CURRENT.replace(naming));
    work()
}

/// The index of an event in a history, displayed as its number in the input file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventNumber(pub usize);

impl EventNumber {
    /// Returns the number of the event in the input file, according to the names that are in use on this
    /// thread; its index in the history if there are none.
    pub fn number(self) -> u64 {
        CURRENT.with_borrow(|naming| match naming {
            Some(naming) => naming.event(self.0),
            None => self.0 as u64,
        })
    }
}

impl From<u32> for EventNumber {
    fn from(index: u32) -> EventNumber {
        EventNumber(index as usize)
    }
}

impl fmt::Display for EventNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number().fmt(f)
    }
}

/// Writes the name that `find` looks up in the names in use on this thread. If there is none, returns `None`
/// and writes nothing. A name with spaces is quoted.
pub(crate) fn write_name(
    f: &mut fmt::Formatter<'_>,
    find: impl FnOnce(&dyn DisplayNames) -> Option<&str>,
) -> Option<fmt::Result> {
    CURRENT.with_borrow(|naming| {
        let name = find(&**naming.as_ref()?)?;
        let plain = !name.is_empty() && !name.contains(|c: char| c.is_whitespace() || c.is_control());
        Some(if plain { f.write_str(name) } else { write!(f, "{name:?}") })
    })
}
