//! Reads the keys of a transaction again if a read has shown only a part of it.
//!
//! Without isolation, a participant may return the old value until it has learnt the decision. The next step
//! might overwrite that value, and nothing could then tell a late write from a torn commit. So the next step
//! waits until the rest has arrived, or the checker's patience is over.

use super::Poll;
use crate::run::engine::{CallRequest, State};
use checkers::TornCommit;
use history::{Call, Event, History, Key, Mop, NodeId, ProcessId, Time};
use std::collections::BTreeMap;
use std::time::Duration;

/// The shortest pause between two rounds of reads.
const PAUSE: Duration = Duration::from_millis(50);
/// The isolation levels at which a read may return a part of a transaction.
const WEAK_LEVELS: [&str; 2] = ["read-committed", "read-uncommitted"];

#[derive(Default)]
pub struct Rereads {
    /// The events of the scenario so far.
    history: History,
    /// The reads of this round that were not sent yet.
    waiting: BTreeMap<Key, NodeId>,
    /// The process whose read is in progress.
    open: Option<ProcessId>,
    /// When the first round since the last step began.
    began: Option<Time>,
    next_round: Time,
}

impl Rereads {
    /// Returns whether a system with this documented isolation level needs them. At a stronger level, the
    /// first read is an anomaly already.
    pub fn are_needed(isolation: Option<&str>) -> bool {
        isolation.is_none_or(|level| WEAK_LEVELS.contains(&level))
    }

    pub fn follow(&mut self, event: &Event, now: Time) {
        if matches!(event, Event::Complete { process, .. } if self.open == Some(*process)) {
            self.open = None;
        }
        // An event that does not fit belongs to a call from before the first step.
        let _ignored = self.history.push(now, event.clone());
    }

    /// Makes the reads that must precede the next step.
    pub fn poll(&mut self, now: Time, state: &mut State<'_>) -> Poll {
        if self.open.is_some() {
            return Poll::Waiting(Time::NEVER, "");
        }
        if self.waiting.is_empty() {
            let keys = TornCommit::keys_to_read_again(&self.history);
            if keys.is_empty() {
                self.began = None;
                return Poll::Done;
            }
            if now < self.next_round {
                return Poll::Waiting(self.next_round, "");
            }
            let waited = now.since(*self.began.get_or_insert(now));
            if waited > 2 * TornCommit::PATIENCE {
                let why = "an earlier read has returned a part of a transaction, and its keys could not be read again";
                return Poll::Stuck(why.to_owned());
            }
            self.next_round = now + PAUSE.max(waited / 4);
            self.waiting = keys;
        }

        let Some((&key, &node)) = self.waiting.first_key_value() else { return Poll::Done };
        let requested = &state.requests.calls;
        let free =
            state.clients.free_at(node).find(|free| requested.iter().all(|call| call.process != *free));
        if let Some(process) = free {
            let call = Call::Txn { mops: vec![Mop::Read { key }] };
            state.requests.calls.push(CallRequest { process, node, call, timeout: state.config.timeout });
            self.waiting.remove(&key);
            self.open = Some(process);
        } else if state.clients.are_idle() && requested.is_empty() {
            return Poll::Stuck(format!("{node} has no client that could read {key} again"));
        }
        Poll::Waiting(Time::NEVER, "")
    }
}
