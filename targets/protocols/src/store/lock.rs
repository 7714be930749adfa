//! A lock. Its holder loses it only by releasing it or when its lease has expired.
//!
//! Expiry is determined by the store's clock, and only when another client requests the lock: a late holder
//! keeps it until then. The real length of a lease depends on the leader's clock, and the holder may be
//! paused, or its writes in transit, when it expires. Exclusion is therefore ensured by fencing tokens: each
//! is larger than all before it, and a protected object rejects tokens smaller than the largest one that it
//! has received ([`super::register`]).

use history::{FailReason, ProcessId, Time};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A lock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Lock {
    holder: Option<Holder>,
    /// The last fencing token. Each holder's is larger than all before it.
    token: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Holder {
    process: ProcessId,
    /// When the lease expires, by the store's clock; `None` if it does not.
    until: Option<Time>,
}

impl Lock {
    /// Gives the lock to `process`, for the length of `lease` or without a limit, and returns a fencing
    /// token. Fails if it is held, even by `process` itself, which has received the result of its earlier
    /// call.
    pub(super) fn acquire(
        &mut self,
        process: ProcessId,
        lease: Option<Duration>,
        now: Time,
    ) -> Result<u64, FailReason> {
        if self.holder.is_some_and(|holder| holder.until.is_none_or(|until| now < until)) {
            return Err(FailReason::NotHeld);
        }
        self.holder = Some(Holder { process, until: lease.map(|lease| now + lease) });
        self.token += 1;
        Ok(self.token)
    }

    /// Planted bugs snapshot-forgets-tokens and token-goes-with-lock: forgets the last fencing token, so that
    /// tokens are issued again.
    pub(super) fn forget_token(&mut self) {
        self.token = 0;
    }

    /// Planted bug unlocked-by-anybody: makes `process` the holder, if the lock is held.
    pub(super) fn pass_to(&mut self, process: ProcessId) {
        if let Some(holder) = &mut self.holder {
            holder.process = process;
        }
    }

    /// Releases the lock. Fails if `process` does not hold it.
    pub(super) fn release(&mut self, process: ProcessId) -> Result<(), FailReason> {
        if self.holder.is_none_or(|holder| holder.process != process) {
            return Err(FailReason::NotHeld);
        }
        self.holder = None;
        Ok(())
    }
}
