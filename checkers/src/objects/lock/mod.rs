//! Models and checkers of locks: mutual exclusion, fencing tokens and leases.

pub(crate) mod clients;
pub(crate) mod holders;
pub(crate) mod leases;
pub mod mutex;
pub mod reentrant;

use crate::{Budget, FastPath, Interpretation, Item, Model, Object};
use clients::OwnedLock;
use history::{Call, History, IdInfo, Key, Op, Outcome, ProcessId, Reply, UnknownReason};
use std::collections::BTreeSet;

/// The model of a lock, initially free. [`Linearizable`](crate::Linearizable) checks histories against it.
///
/// A lock that was acquired with a lease may be lost without a release: from then on another process can
/// acquire it at any time, with a larger fencing token. This model does not check that a lease lasts as long
/// as requested, which is a guarantee about clocks (see [`Leases`](crate::Leases)).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Lock;

/// An operation that acquired or released a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    /// Acquired the lock.
    Acquire {
        /// The process that acquired it, or the first process of the same client, if the input file shows
        /// which processes belong to one client.
        by: ProcessId,
        /// The fencing token that the lock service returned, if it did: a number that grows with each
        /// acquisition.
        token: Option<u64>,
        /// Whether it was acquired with a lease: a time after which the lock service may give it to another
        /// process.
        leased: bool,
    },
    /// Released the lock.
    Release {
        /// The process that released it, or the first process of the same client.
        by: ProcessId,
    },
}

/// The state of a lock: free, or held by a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LockState {
    /// The process that acquired the lock last, unless it has released it; `None` if the lock is free. If
    /// `leased`, the process may have lost the lock since.
    pub by: Option<ProcessId>,
    /// Whether the lock was acquired with a lease, which may have expired.
    pub leased: bool,
    /// The largest fencing token returned so far, if any.
    pub token: Option<u64>,
}

impl Model for Lock {
    type State = LockState;
    type Action = Action;

    fn initial(&self) -> LockState {
        LockState { by: None, leased: false, token: None }
    }

    fn step(&self, state: &LockState, action: &Action) -> Option<LockState> {
        match action {
            Action::Acquire { by, token, leased } => {
                let free = state.by.is_none() || state.leased;
                let larger = token.is_none() || *token > state.token;
                let token = (*token).max(state.token);
                if free && larger { Some(LockState { by: Some(*by), leased: *leased, token }) } else { None }
            }
            Action::Release { by } if state.by != Some(*by) => None,
            Action::Release { .. } => Some(LockState { by: None, leased: false, ..*state }),
        }
    }

    fn observes(&self, _: &Action) -> bool {
        false
    }

    fn bounded(&self) -> bool {
        true
    }
}

/// Returns the process that stands for the client of an operation: the client's first process if `ids` shows
/// which processes belong to it, else the process of the call. If the outcome of a release names the earlier
/// process that acquired the lock, that process is used in place of the process of the call.
pub(crate) fn client_of(op: &Op<'_>, ids: &IdInfo) -> ProcessId {
    let process = match op.outcome {
        Outcome::Unknown(UnknownReason::AcquiredAs(holder)) => *holder,
        _ => op.process,
    };
    ids.clients.client(process).unwrap_or(process)
}

/// Returns the meaning of a call that may have acquired the lock.
fn acquisition(by: ProcessId, token: Option<u64>, lease_ms: Option<u64>) -> Interpretation<Action> {
    Interpretation::Action(Action::Acquire { by, token, leased: lease_ms.is_some() })
}

/// Returns whether an item is an acquisition that succeeded without returning a fencing token.
fn lacks_token(item: &Item<Action>) -> bool {
    matches!(item.action, Action::Acquire { token: None, .. }) && !holders::is_unknown_acquisition(item)
}

impl Object for Lock {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Action> {
        self.meaning_with_ids(op, &IdInfo::default())
    }

    fn meaning_with_ids(&self, op: &Op<'_>, ids: &IdInfo) -> Interpretation<Action> {
        let by = client_of(op, ids);
        let clients = &ids.clients;
        match (op.call, op.outcome) {
            (Call::Acquire { .. } | Call::Release { .. }, Outcome::Fail(_)) => Interpretation::Nothing,
            (Call::Acquire { lease_ms, .. }, Outcome::Ok(Reply::Held(token))) => {
                acquisition(by, *token, *lease_ms)
            }
            (Call::Acquire { lease_ms, .. }, Outcome::Ok(Reply::Done)) => acquisition(by, None, *lease_ms),
            // The client may release the lock as another process.
            (Call::Acquire { lease_ms, .. }, Outcome::Unknown(_)) if clients.client(op.process).is_some() => {
                acquisition(by, None, *lease_ms)
            }
            // The process makes no further calls, so it would never release the lock. The most lenient
            // assumption is that it did not acquire the lock.
            (Call::Acquire { .. }, Outcome::Unknown(_)) => Interpretation::Nothing,
            (Call::Release { .. }, Outcome::Ok(Reply::Done) | Outcome::Unknown(_)) => {
                Interpretation::Action(Action::Release { by })
            }
            _ => Interpretation::Unsupported,
        }
    }

    fn quick(&self, items: &[Item<Action>]) -> FastPath {
        if holders::any_overlaps(items) {
            return FastPath::Undecided;
        }
        let has_leases = items.iter().any(|item| matches!(item.action, Action::Acquire { leased: true, .. }));
        if has_leases && items.iter().any(lacks_token) {
            return FastPath::Undecided;
        }

        if has_leases {
            FastPath::of("tokens of a lock", Some(holders::by_tokens(items)))
        } else {
            FastPath::of("holders of a lock", Some(holders::check(items, false)))
        }
    }

    fn certain_violations(&self, history: &History, budget: &Budget) -> Option<BTreeSet<Key>> {
        clients::certain_violations(*self, history, budget)
    }

    fn beginning(&self) -> String {
        "free".to_owned()
    }
}

impl OwnedLock for Lock {
    fn holder(state: &LockState) -> Option<ProcessId> {
        state.by
    }

    fn may_be_lost(state: &LockState) -> bool {
        state.leased
    }
}
