//! The parts and settings of a workload.

use crate::{Generator, KeyDistribution, KeyUse};
use checkers::Checker;
use history::{Call, CallKind, Key, Mop};
use std::time::Duration;

/// The operations of a run, such as reads and writes of registers, and the checkers of the resulting history.
///
/// Both generators observe every event of the run from its beginning, so that `finale` can depend on the main
/// phase. When `main` is done, or the run is stopped, the harness waits for open calls, repairs all faults,
/// and then runs `finale` until it is done.
pub struct Workload {
    /// The name of the workload on the command line.
    pub name: &'static str,
    /// The kinds of calls that the workload makes: a system must support all of them.
    pub calls: Vec<CallKind>,
    /// The calls of the main phase, while the nemesis injects faults. This generator ends by itself after
    /// [`Settings::time_limit`].
    pub main: Box<dyn Generator>,
    /// The calls of the final phase, after all faults are repaired. They may depend on the main phase.
    pub finale: Box<dyn Generator>,
    /// The checkers of the workload. The harness adds the checkers of coverage and availability.
    pub checkers: Vec<Box<dyn Checker>>,
}

impl Workload {
    /// Returns a read of the first object that the workload uses; `None` if it has no such reads. In a system
    /// without data of an earlier run, it finds nothing.
    pub fn first_read(&self) -> Option<Call> {
        // Every workload begins with this key.
        let key = Key(0);
        self.calls.iter().find_map(|kind| match kind {
            CallKind::Read => Some(Call::Read { key }),
            CallKind::Elements => Some(Call::Elements { key }),
            CallKind::Count => Some(Call::Count { key }),
            CallKind::Txn => Some(Call::Txn { mops: vec![Mop::Read { key }] }),
            _ => None,
        })
    }
}

/// The user's settings for a workload, such as the rate of calls and the number of keys.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Settings {
    /// The rate of all clients together in the main phase, in calls per second. With `None` or zero, clients
    /// make calls as fast as they can.
    pub rate: Option<f64>,
    /// The duration of the main phase, from its first call.
    pub time_limit: Duration,
    /// The maximum number of calls in the main phase; `None` for no limit.
    pub ops: Option<u64>,
    /// The number of keys in use at a time; `None` for the default of the workload.
    pub keys: Option<u32>,
    /// The distribution of calls over the keys in use; `None` for the default of the workload.
    pub key_distribution: Option<KeyDistribution>,
    /// The number of calls on a key after which a new key replaces it; `None` for the default of the
    /// workload.
    pub calls_per_key: Option<u32>,
    /// The minimum and maximum number of micro-operations in a transaction; `None` for 1 to 4.
    pub txn_length: Option<(u32, u32)>,
    /// The duration of the leases of locks; `None` for half a second, zero for locks that are held until they
    /// are released.
    pub lease: Option<Duration>,
    /// Whether the system supports all edge cases ([`Edge`](crate::Edge)). If not, the workload leaves out
    /// the cases that existing clients often treat wrongly although the system is correct: empty
    /// transactions, negative transfers and transfers from an account to itself, additions of present
    /// elements, and releases of locks that the client does not hold.
    pub all_edges: bool,
}

impl Default for Settings {
    /// 30 seconds, as fast as possible, with all edge cases.
    fn default() -> Settings {
        Settings {
            rate: None,
            time_limit: Duration::from_secs(30),
            ops: None,
            keys: None,
            key_distribution: None,
            calls_per_key: None,
            txn_length: None,
            lease: None,
            all_edges: true,
        }
    }
}

impl Settings {
    /// Returns the settings for keys, with the defaults of `usual`.
    pub(crate) fn key_use(&self, usual: KeyUse) -> KeyUse {
        KeyUse {
            count: self.keys.or(usual.count),
            distribution: self.key_distribution.unwrap_or(usual.distribution),
            calls: self.calls_per_key.unwrap_or(usual.calls),
            unknowns: usual.unknowns,
        }
    }
}
