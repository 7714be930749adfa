//! The outcome of each client's last call, so that a call that is sent twice is executed once (thesis 6.3).
//!
//! A client makes one call at a time, so only its last call can be retried. The table is part of the
//! replicated state: every node recognises the same retries. Sessions never expire, because runs are short.

use history::{CallId, Outcome, ProcessId, UnknownReason};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// For each client, the number and the outcome of its last call.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sessions {
    last: BTreeMap<ProcessId, (u64, Outcome)>,
}

impl Sessions {
    /// Returns the outcome of this call if it was executed before; otherwise `None`.
    pub(super) fn recall(&self, call_id: CallId) -> Option<Outcome> {
        let (number, outcome) = self.last.get(&call_id.process)?;
        match call_id.number.cmp(number) {
            Ordering::Greater => None,
            Ordering::Equal => Some(outcome.clone()),
            // The client has made another call since, so no client waits for this outcome.
            Ordering::Less => Some(Outcome::Unknown(UnknownReason::Other(
                "the outcome of this call is no longer stored".to_owned(),
            ))),
        }
    }

    pub(super) fn remember(&mut self, call_id: CallId, outcome: &Outcome) {
        self.last.insert(call_id.process, (call_id.number, outcome.clone()));
    }

    /// Planted bug retry-cache-full: forgets clients until no more than `most` remain.
    pub(super) fn forget_clients(&mut self, most: usize) {
        while self.last.len() > most {
            self.last.pop_first();
        }
    }
}
